//! Kafka's messages, stored records and error codes.
//!
//! A message is a plain Rust struct, and the struct *is* the schema. Its attributes say which versions have a field,
//! whether it can be null, and whether it is a tagged field. The [`Message`] derive macro generates the codec from
//! that.
//!
//! - [`types`]: separate types for offsets, epochs and other numbers that are easy to confuse.
//! - [`codec`]: Kafka's primitive encodings, and the two traits that the macro implements.
//! - [`messages`]: requests and responses, one file per API.
//! - [`stored`]: the records in Kafka's logs, snapshots and internal topics.
//! - [`api`]: API keys, the versions of Kafka 4.3, request and response headers, frames.
//! - [`schema`]: the definition of a message as data, for tools; [`registry`]: all messages by name.
//! - [`status`]: what a Milena node reports about itself.
//! - [`error`]: Kafka's error codes.
//! - [`calendar`]: timestamps as dates.
//!
//! Other crates use all of this as `protocol::…`. It is a crate of its own so that it compiles while a C compiler is
//! busy with zstd, which only record batches need.
//!
//! Pure: no IO, no clock, no randomness. Memory is only allocated for bytes that have actually arrived, whatever a peer
//! announces.

// The macro refers to its traits by the path that they have in other crates.
extern crate self as protocol;

pub mod api;
pub mod calendar;
pub mod codec;
pub mod error;
pub mod group_status;
pub mod messages;
pub mod registry;
pub mod schema;
pub mod status;
pub mod stored;
pub mod types;

pub use codec::{Decode, DecodeError, Encode, EncodeError, Reader, Writer};
pub use error::ErrorCode;
pub use protocol_derive::Message;
