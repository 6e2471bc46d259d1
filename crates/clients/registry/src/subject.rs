//! The names of subjects.
//!
//! A subject of the context `.eu` is `:.eu:orders-value`, and one of the default context has no prefix. `:.eu:` stands
//! for the context itself in configs and modes, and the empty name for the whole registry.

use crate::{ApiError, Code, error::excerpt};

/// Stands for all contexts in front of a prefix.
pub(crate) const ANY_CONTEXT: &str = ":*:";

/// Longer names are no use to anybody, and each costs memory on all nodes.
const BYTES_MAX: usize = 1000;

/// The context, which is empty or begins with a dot, and the name in it.
#[must_use]
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        None => ("", subject),
        Some(rest) => match rest.split_once(':').unwrap_or((rest, "")) {
            (".", name) => ("", name),
            parts => parts,
        },
    }
}

/// The context that `/contexts/NAME` means.
pub(crate) fn context_in_path(name: &str) -> String {
    let name = name.trim_matches(':');
    split(&format!(":.{}:", name.strip_prefix('.').unwrap_or(name))).0.to_owned()
}

pub(crate) fn join(context: &str, name: &str) -> String {
    if context.is_empty() { name.to_owned() } else { format!(":{context}:{name}") }
}

/// The one spelling of a subject. Without a context of its own, it is in `context`.
#[must_use]
pub fn qualified(context: &str, subject: &str) -> String {
    match split(subject) {
        (".__GLOBAL", "") => String::new(),
        _ if !subject.starts_with(":.") => join(context, subject),
        (own, name) => join(own, name),
    }
}

/// Refuses a name for something new. `may_be_context` admits `:.eu:`.
pub(crate) fn check(subject: &str, may_be_context: bool) -> Result<(), ApiError> {
    let (context, name) = split(subject);
    let why = match () {
        () if subject.len() > BYTES_MAX => format!("it is longer than {BYTES_MAX} bytes"),
        () if subject.contains(char::is_control) => "it contains a control character".to_owned(),
        () if name.is_empty() && !may_be_context => "the name is empty".to_owned(),
        () if ["__GLOBAL", "__EMPTY"].contains(&name) || context == ".__GLOBAL" => "the name is reserved".to_owned(),
        // A record with another spelling would be read back as that of another subject.
        () if name.starts_with(":.") || name.starts_with(ANY_CONTEXT) || qualified("", subject) != subject => {
            "it can have only one context".to_owned()
        }
        () => return Ok(()),
    };
    Err(Code::INVALID_SUBJECT.because(format!("{:?} is not a valid subject: {why}", excerpt(subject))))
}

/// The subject that serializers use for the keys or values of a topic by default.
#[must_use]
pub fn of_topic(topic: &str, is_key: bool) -> String {
    format!("{topic}-{}", if is_key { "key" } else { "value" })
}

/// The reverse.
#[must_use]
pub fn topic_of(subject: &str) -> Option<&str> {
    let (_, name) = split(subject);
    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"))?;
    let is_topic = !topic.is_empty() && topic.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c));
    is_topic.then_some(topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_has_one_spelling() {
        for (context, typed, meant) in [
            ("", "a:b", "a:b"),
            ("", ":.:a", "a"),
            (".eu", "a", ":.eu:a"),
            (".eu", ":.:a", "a"),
            (".eu", ":.us:a:b", ":.us:a:b"),
            ("", ":.eu", ":.eu:"),
            (".eu", "", ":.eu:"),
            ("", ":.__GLOBAL:", ""),
        ] {
            assert_eq!(qualified(context, typed), meant, "{typed}");
        }
        assert!(check(&qualified("", ":.::.eu:a"), false).is_ok(), "it is checked as what it has become");
        assert!(check(&qualified("", ":.::.:a"), false).is_err(), "it would be read back as a");
        assert!(check(":.eu::.us:a", false).is_err() && check(":.eu:", false).is_err() && check("a\n", true).is_err());
    }
}
