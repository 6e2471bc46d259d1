//! What all tools share: errors and their hints, plans, JSON, client configuration and schemas.
//!
//! `milena-lake` needs only this part of the tools.

pub mod acl_entry;
pub mod base64;
pub mod command_config;
pub mod config_units;
pub mod data_type;
pub mod error;
pub mod failure;
pub mod hidden;
pub mod human;
mod json;
pub mod jvm_options;
pub mod plan;
pub mod profile;
pub mod schemas;
pub mod small_file;
pub mod target;

pub use client::units;
pub use error::Error;
pub use json::{List, ToJson};

/// The prefix of the groups in which `milena table sync` publishes its offsets.
pub const TABLE_GROUPS: &str = "milena-table-";
