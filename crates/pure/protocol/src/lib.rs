//! Kafka's protocol: messages, stored records, record batches and error codes.
//!
//! - [`records`]: record batches and their compression.
//! - [`backoff`]: delays between retries.
//! - [`hash`]: the hash that assigns keys to partitions.
//! - [`internal_topic`]: topics that brokers create on demand.
//! - [`otlp`]: the metrics that clients push.
//! - [`text`]: the encodings of text files.
//! - Everything else is re-exported from [`wire`], [`collections`] and [`bug_switches`].
//!
//! Pure: no IO, no clock, no randomness. Memory is only allocated for bytes that have actually arrived, whatever size a
//! peer announces.

pub mod backoff;
pub mod hash;
pub mod internal_topic;
pub mod otlp;
pub mod records;
pub mod text;

pub use bug_switches::{self as bugs, mark};
pub use collections::{persistent, sorted, visits};
pub use wire::*;

/// The prefix of the groups in which `milena table sync` publishes its offsets.
pub const TABLE_GROUPS: &str = "milena-table-";
