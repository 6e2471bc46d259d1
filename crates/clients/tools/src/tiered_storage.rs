//! Advice about tiered topics, whose old segments are also in the remote store (KIP-405).

use client::{
    Admin,
    admin::{ConfigChange, ConfigOp, ConfigResource, ConfigSource, ResourceType},
    cluster::Topic,
};
use metadata::topic_name::REMOTE_LOG_METADATA;
use protocol::sorted::SortedMap;
use tools_common::human;

/// How many replicas `__remote_log_metadata` gets, if there are so many brokers.
const REPLICAS: usize = 3;

/// The configs that decide whether records leave the disk before they leave the store.
const DECISIVE: [&str; 4] =
    ["remote.storage.enable", "remote.log.copy.disable", "local.retention.ms", "local.retention.bytes"];

/// The value of `local.retention.ms` and `local.retention.bytes` if they are the same as without `local.`.
const SAME: &str = "-2";

const NOTE: &str = "Note: uploaded segments also remain on local disk. To use less disk space, set \
     local.retention.ms or local.retention.bytes.";

/// Whether a topic with these configs is tiered.
pub(crate) fn is_tiered<'a>(value: impl Fn(&str) -> Option<&'a str>) -> bool {
    value(DECISIVE[0]).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// What a user may not expect of a tiered topic with these configs: by itself, it takes no less room on the disk.
pub(crate) fn note(configs: &SortedMap<String, String>) -> Option<&'static str> {
    let value = |name: &str| configs.get(name).map(|value| value.trim());
    let [_, copy_disabled, local @ ..] = DECISIVE;
    let keeps_all = local.iter().all(|name| value(name).is_none_or(|value| value == SAME));
    // Without new copies, the two retentions have to be the same.
    let copies = !value(copy_disabled).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    (is_tiered(value) && keeps_all && copies).then_some(NOTE)
}

/// What to do if `__remote_log_metadata` has fewer replicas than it could. It gets as many as there are brokers when
/// the first topic is tiered, up to three. It gets no more later.
#[must_use]
pub fn replicas_hint(topics: &[Topic], brokers: usize) -> Option<String> {
    let metadata = topics.iter().find(|topic| topic.name == REMOTE_LOG_METADATA)?;
    let fewest = metadata.partitions.iter().map(|partition| partition.replicas.len()).min()?;
    let possible = brokers.min(REPLICAS);
    let replicas = human::counted(fewest as i64, "replica");
    (fewest < possible).then(|| {
        format!(
            "{REMOTE_LOG_METADATA} has {replicas} and could have {possible}: it is the only record of what is in \
             remote storage, so run `milena topic replicas {REMOTE_LOG_METADATA} --replication-factor {possible}`"
        )
    })
}

/// The [`note`] after a change, if the change concerns it.
pub(crate) async fn note_after(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Option<&'static str> {
    let is_concerned = |name: &str| DECISIVE.contains(&name) || name.starts_with("retention.");
    if resource.kind != ResourceType::Topic || !changes.iter().any(|change| is_concerned(&change.name)) {
        return None;
    }
    // The change was successful, so the operation must not fail here.
    let entries = admin.describe_configs(resource, Some(&DECISIVE), false).await.ok()?;
    let mut configs = SortedMap::new();
    for entry in entries {
        // The broker that answers may not know the change yet, and after a dry run there is none.
        let change = changes.iter().rev().find(|change| change.name == entry.name);
        let value = match change {
            Some(ConfigChange { op: ConfigOp::Set, value, .. }) => value.clone(),
            Some(ConfigChange { op: ConfigOp::Delete, .. }) if entry.source == ConfigSource::Topic => None,
            _ => entry.value,
        };
        configs.extend(value.map(|value| (entry.name, value)));
    }
    note(&configs)
}

#[cfg(test)]
mod tests {
    use client::cluster::Partition;
    use protocol::{
        ErrorCode,
        types::{BrokerId, LeaderEpoch, Uuid},
    };

    use super::*;

    #[test]
    fn a_hint_tells_of_a_metadata_topic_that_could_have_more_replicas() {
        let hint = |name: &str, replicas: i32, brokers| {
            let partition = Partition {
                index: 0,
                leader: None,
                leader_epoch: LeaderEpoch(0),
                replicas: (0..replicas).map(BrokerId).collect(),
                isr: Vec::new(),
                offline: Vec::new(),
                error: ErrorCode::NONE,
            };
            let (name, partitions) = (name.to_owned(), vec![partition]);
            let topic = Topic { name, id: Uuid::ZERO, internal: false, error: ErrorCode::NONE, partitions };
            replicas_hint(&[topic], brokers).unwrap_or_default()
        };
        assert!(hint(REMOTE_LOG_METADATA, 1, 5).contains("has 1 replica and could have 3"));
        assert!(hint(REMOTE_LOG_METADATA, 1, 2).contains("could have 2"));
        assert_eq!(
            [hint(REMOTE_LOG_METADATA, 3, 5), hint(REMOTE_LOG_METADATA, 1, 1), hint("orders", 1, 5)],
            ["", "", ""]
        );
    }

    #[test]
    fn a_note_tells_of_tiered_topics_that_free_no_room_on_the_disk() {
        let is_noted = |configs: &[(&str, &str)]| {
            let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            note(&configs.collect()).is_some()
        };
        let tiered = ("remote.storage.enable", "TRUE");
        assert!(is_noted(&[tiered, ("local.retention.ms", "-2"), ("local.retention.bytes", "-2")]));
        assert!(is_noted(&[tiered, ("retention.ms", "1000")]));
        assert!(!is_noted(&[tiered, ("local.retention.ms", "-2"), ("local.retention.bytes", "0")]));
        assert!(!is_noted(&[tiered, ("remote.log.copy.disable", "true")]));
        assert!(!is_noted(&[("remote.storage.enable", "false")]) && !is_noted(&[]));
    }
}
