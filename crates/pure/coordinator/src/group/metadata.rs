//! What coordinators need to know about the rest of the cluster.

use std::{fmt::Debug, sync::Arc};

use protocol::{
    sorted::SortedSet,
    types::{Now, Timestamp, Uuid},
};

/// The topics, and the settings of groups, at one moment.
pub trait ClusterMetadata {
    /// A number that changes with the topics, their partitions, and the racks of their replicas. As long as it is the
    /// same, nothing derived from them has to be computed again.
    fn version(&self) -> u64;
    /// A number that changes when a topic is created or deleted, or its ACLs change.
    fn names_version(&self) -> u64;
    /// The names that may have become [visible](Self::is_visible) or invisible since an earlier
    /// [`names_version`](Self::names_version); `None` if any name may have.
    fn changed_names(&self, _since: u64) -> Option<SortedSet<Arc<str>>> {
        None
    }
    /// Whether a topic exists, and the sender of the request may see it.
    fn is_visible(&self, name: &str) -> bool {
        self.topic_id(name).is_some()
    }
    /// Identifies the sender of the request, if ACLs restrict what it sees. Equal viewers see the same topics.
    fn viewer(&self) -> Option<String> {
        None
    }
    /// The end of the metadata log, as far as this node knows it.
    fn offset(&self) -> i64;
    /// The id of a topic.
    fn topic_id(&self, name: &str) -> Option<Uuid>;
    /// The name of a topic.
    fn topic_name(&self, id: Uuid) -> Option<String>;
    /// Whether a topic has this partition.
    fn has_partition(&self, name: &str, partition: i32) -> bool;
    /// The number of partitions of a topic; 0 if there is no such topic.
    fn partition_count(&self, id: Uuid) -> i32;
    /// The racks of the brokers that have a replica of this partition, sorted. A broker without a rack does not count.
    fn racks(&self, id: Uuid, partition: i32) -> Vec<String>;
    /// The names of all topics that the sender of the request may see, sorted.
    fn topic_names(&self) -> Vec<Arc<str>>;
    /// Whether patterns can be matched now. If members may see only some topics, that takes a request of one.
    fn may_match(&self) -> bool {
        true
    }
    /// Whether the sender of the request may create this topic.
    fn may_create(&self, _topic: &str) -> bool {
        true
    }
    /// The revision of a topic's mirror state; `None` unless that state is `MIRRORING`.
    fn mirroring_revision(&self, _topic: &str) -> Option<u64> {
        None
    }
    /// Whether a mirror keeps clients from writing to a topic.
    fn is_read_only(&self, _topic: &str) -> bool {
        false
    }
    /// The value of a group's numeric config, such as `consumer.session.timeout.ms`, within the limits of the broker.
    fn group_setting(&self, group: &str, name: &str) -> i32;
    /// The value of any other config of a group, as DescribeConfigs shows it.
    fn group_text(&self, _group: &str, _name: &str) -> String {
        String::new()
    }
}

/// Gives a coordinator the metadata when it acts because time has passed, without a request that brings them.
pub trait MetadataSource: Debug + Send + Sync {
    /// The metadata as they are now.
    fn now(&self) -> Arc<dyn ClusterMetadata>;
    /// The time by which the age of offsets is measured: that of the wall clock, unless it has jumped ahead.
    fn steady_now(&self, now: Now) -> Timestamp;
}
