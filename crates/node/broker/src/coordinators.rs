//! The coordinators of this broker: state machines, each with a partition of an internal topic as its log.
//!
//! | file | |
//! |---|---|
//! | [`host`] | all coordinators of one kind: which partitions this node coordinates, and the way to the right one |
//! | `hosted` | one coordinator: its state, the callers that wait, and how it carries out decisions |
//! | [`groups`] | group coordinators |
//! | [`hanging`] | finds transactions that no coordinator knows |
//! | `loading` | loads a coordinator's state from its log |
//! | `metadata` | topics and group configs, as the group coordinators see them |
//! | [`markers`] | sends the markers that end transactions to the leaders of their partitions |
//! | `shares` | share coordinators: what share groups have read |
//! | [`transactions`] | transaction coordinators |
//! | [`verify`] | lets partition leaders ask transaction coordinators |
//! | [`waits`] | combines responses that arrive later |

use ::metadata::config::{BrokerLayers, ServerConfig};
use protocol::records::{Compression, CompressionType};

pub mod groups;
pub mod hanging;
pub mod host;
mod hosted;
mod lines;
mod loading;
pub mod markers;
mod metadata;
pub(crate) mod shares;
pub mod transactions;
pub mod verify;
pub mod waits;

/// The compression with which a coordinator writes.
pub(crate) fn compression_config(config: &ServerConfig, name: &str) -> Compression {
    let codec = u8::try_from(static_config(config, name)).ok().and_then(CompressionType::from_id);
    Compression::of(codec.unwrap_or_default())
}

/// A numeric config that can be set only in the file.
pub(crate) fn static_config(config: &ServerConfig, name: &str) -> usize {
    usize::try_from(BrokerLayers::of_file(&config.file).int(name)).unwrap_or(0)
}
