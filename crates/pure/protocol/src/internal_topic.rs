//! Topics that brokers create on demand.

use std::sync::Arc;

/// An internal topic of a Kafka Streams application or of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopic {
    /// Its name.
    pub name: Arc<str>,
    /// How many partitions it has; 0 if that depends on other topics.
    pub partitions: i32,
    /// How many replicas; 0 for the default.
    pub replication_factor: i16,
    /// Its configs.
    pub configs: Vec<(Arc<str>, Arc<str>)>,
}
