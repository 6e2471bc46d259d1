//! A Kafka client for the command line, the tests and the load generator.
//!
//! It works with any Kafka broker: each connection finds out which versions the broker supports, and uses the newest
//! common one. From the bottom to the top:
//!
//! - [`connection`]: a socket. Requests are sent without waiting, and responses are matched by their correlation id.
//! - [`cluster`]: bootstrap, metadata, leaders, and retries when the cluster answers "not yet".
//! - [`producer`]: batches per partition, idempotent if requested; [`partitioner`] chooses partitions as the Java
//!   client does.
//! - [`consumer`]: reads partitions from given positions; [`group`] shares them with other members of a group.
//! - [`admin`]: topics, configs, groups, offsets and the cluster.
//! - [`search`]: selects records by their text.
//!
//! Nothing is cached on disk, and nothing is retried forever: every operation has a deadline and its own errors.

pub mod admin;
pub mod cluster;
pub mod connection;
pub mod consumer;
pub mod error_detail;
pub mod escape;
pub mod group;
pub mod http_login;
pub mod instant;
pub mod partitioner;
pub mod producer;
pub mod search;
pub mod units;

pub use admin::Admin;
pub use cluster::{Cluster, ClusterOptions};
pub use connection::Connection;
pub use consumer::Consumer;
pub use group::GroupConsumer;
pub use producer::Producer;
