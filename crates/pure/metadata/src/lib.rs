//! The cluster's metadata: the state that the records of `__cluster_metadata` describe, and the controller that decides
//! on new records.
//!
//! - [`record`]: decodes and encodes a record.
//! - [`image`]: the state after all records, which is cheap to share, and the changes from one state to the next.
//! - [`controller`]: requests decide on records, and records change the state.
//! - [`config`]: every config that Kafka has, with its type, default and range.
//! - [`balance`]: plans how to spread replicas and leaders evenly over the brokers.
//! - [`mirror`]: cluster mirrors and the states of their topics.
//! - [`racks`]: how many racks the in-sync replicas of a partition must span.
//! - [`authorizer`]: who may do what.
//! - [`topic_name`]: which topic names are valid; [`authorized_operations`]: what clients may do without an authorizer.
//!
//! This crate does not use clocks, files or sockets.

pub mod authorized_operations;
pub mod authorizer;
pub mod balance;
pub mod config;
pub mod controller;
pub mod dead_letters;
pub mod gate;
pub mod image;
pub mod impairment;
pub mod metadata_version;
pub mod mirror;
pub mod network;
pub mod racks;
pub mod record;
pub mod topic_name;

pub use authorized_operations::{CLUSTER as AUTHORIZED_CLUSTER, GROUP as AUTHORIZED_GROUP, TOPIC as AUTHORIZED_TOPIC};
pub use controller::{Controller, Outcome};
pub use image::{Delta, Image};
pub use metadata_version::MetadataVersion;
pub use record::{MetadataRecord, RecordError};
