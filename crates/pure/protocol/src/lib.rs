//! Kafka's protocol: messages, stored records, record batches and error codes.
//!
//! - [`records`]: record batches and their compression.
//! - [`backoff`]: delays between retries.
//! - [`hash`]: the hash that assigns keys to partitions.
//! - [`internal_topic`]: topics that brokers create on demand.
//! - [`otlp`]: the metrics that clients push.
//! - [`bugs`]: known bugs of other systems, which tests switch on.
//! - [`sorted`]: maps and sets that compile quickly.
//! - [`visits`]: counts the work of an operation, for tests.
//! - Everything else is in the crate [`wire`], and is available here under the same names.
//!
//! Pure: no IO, no clock, no randomness. Memory is only allocated for bytes that have actually arrived, whatever size a
//! peer announces.

pub mod backoff;
pub mod bugs;
pub mod hash;
pub mod internal_topic;
pub mod otlp;
pub mod records;
pub mod sorted;
pub mod visits;

pub use wire::*;
