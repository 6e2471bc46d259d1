//! Which topic names are valid, and which topics are internal.
//!
//! A name has 1 to 249 letters, digits, `.`, `_` and `-`. The names of metrics cannot contain dots, so `a.b` and `a_b`
//! would have the same metrics. Therefore a topic cannot be created if its name differs from an existing one only in
//! these two characters.
//!
//! Source: Kafka `Topic`.

use std::borrow::Cow;

/// The longest valid name.
pub const LENGTH_MAX: usize = 249;
/// The topic with consumer groups and their offsets.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// The topic with transactions.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// The topic with the state of share groups.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// The topic that says which segments are in the remote store.
pub const REMOTE_LOG_METADATA: &str = "__remote_log_metadata";
/// The topic of the schema registry, which creates it with the settings that it needs.
pub const SCHEMAS: &str = "_schemas";
/// ACLs for a subject are on the topic resource `_schemas:SUBJECT`, a name that no topic can have. Kafka's protocol
/// and tools have no resource type for subjects.
pub const SUBJECT_ACL_PREFIX: &str = "_schemas:";
/// The metadata log, which clients cannot create or see.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Whether only brokers write to the topic.
#[must_use]
pub fn is_internal(name: &str) -> bool {
    [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE].contains(&name)
}

/// Whether the topic has the state of brokers. Lost records would be worse than those of users, and on a full disk the
/// brokers still have to write them. `__remote_log_metadata` is not internal, because plugins of Apache Kafka's brokers
/// read and write it as clients.
#[must_use]
pub fn has_state_of_brokers(name: &str) -> bool {
    is_internal(name) || name == REMOTE_LOG_METADATA
}

/// Checks a name.
///
/// # Errors
/// What is wrong with it.
pub fn check(name: &str) -> Result<(), InvalidTopicName> {
    if name.is_empty() {
        Err(InvalidTopicName::Empty)
    } else if name == "." || name == ".." {
        Err(InvalidTopicName::Dots { name: name.to_owned() })
    } else if name.chars().count() > LENGTH_MAX {
        Err(InvalidTopicName::TooLong { name: name.to_owned() })
    } else if !name.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-')) {
        Err(InvalidTopicName::Character { name: name.to_owned() })
    } else {
        Ok(())
    }
}

/// A name for an error message, shortened if no topic can have it: it may be as long as the request allows.
#[must_use]
pub fn shown(name: &str) -> Cow<'_, str> {
    match name.char_indices().nth(LENGTH_MAX) {
        Some((end, _)) => Cow::Owned(format!("{}…", &name[..end])),
        None => Cow::Borrowed(name),
    }
}

/// A key that names have in common if they collide; `None` if a name cannot collide.
#[must_use]
pub fn collision_key(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

/// Why a topic name is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTopicName {
    /// It is empty.
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    /// It is `.` or `..`, which have a special meaning as a directory.
    #[error("Topic name is invalid: '{name}' is not allowed")]
    Dots {
        /// The name.
        name: String,
    },
    /// It has more than [`LENGTH_MAX`] characters.
    #[error("Topic name is invalid: the length of '{name}' is longer than the max allowed length {LENGTH_MAX}")]
    TooLong {
        /// The name.
        name: String,
    },
    /// It has a character that is not allowed.
    #[error(
        "Topic name is invalid: '{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
         and '-'"
    )]
    Character {
        /// The name.
        name: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_letters_digits_dots_underscores_and_dashes_are_fine() {
        for name in ["a", "A-1_b.c", "...", "__consumer_offsets", &"x".repeat(249)] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn other_names_are_refused_with_the_reason() {
        let long = "x".repeat(250);
        for (name, reason) in [
            ("", "empty"),
            (".", "'.'"),
            ("..", "'..'"),
            (long.as_str(), "longer than"),
            ("a b", "characters"),
            ("ä", "characters"),
            ("a/b", "characters"),
            ("a\u{fffd}", "characters"),
            ("a\n", "characters"),
        ] {
            let error = check(name).unwrap_err().to_string();
            assert!(error.contains(reason), "{name:?}: {error}");
        }
    }

    #[test]
    fn names_that_differ_in_dots_and_underscores_only_collide() {
        assert_eq!(collision_key("a.b_c"), collision_key("a_b.c"));
        assert_eq!(collision_key("ab"), None);
        assert_ne!(collision_key("a.b"), collision_key("a.c"));
    }
}
