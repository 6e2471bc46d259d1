//! A schema registry with the API of Confluent's. It is a Kafka client that keeps the same records in `_schemas`, so it
//! also serves Apache Kafka, and a team can change between the two.
//!
//! - `record`, [`subject`]: the records of `_schemas`, and the names in them.
//! - `state`: what these records add up to. `handle` decides, and only `replay` changes it.
//! - `store`: reads `_schemas`, and writes to it so that no two nodes decide at once.
//! - `api`: from a request to a read or a change of the state.
//! - [`Registry`]: all of that on a thread of its own.
//! - [`Client`]: speaks the API, to a `Registry` in this process or to a URL. [`codec`] uses it for records.

mod api;
mod caller;
pub mod client;
pub mod codec;
mod error;
mod memory;
mod record;
mod registry;
mod state;
mod store;
pub mod subject;

pub use api::{CONTENT_TYPE, Call, REQUEST_BYTES_MAX, is_route};
pub use caller::{Caller, Right, SUBJECT_ACL_PREFIX};
pub use client::Client;
pub use error::{ApiError, Code, Detail};
pub use registry::{Connect, Options, Registry, Trouble};

/// The topic with all schemas.
pub const TOPIC: &str = "_schemas";

/// The transactional id whose epochs decide who may write.
pub const TRANSACTIONAL_ID: &str = "milena-schema-registry";

/// The group in which the nodes of other registries elect their leader.
pub const GROUP: &str = "schema-registry";
