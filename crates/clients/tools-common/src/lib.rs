//! What all tools share: errors and their hints, plans, JSON, client configuration and schemas.
//!
//! `milena-lake` needs only this part of the tools.

mod acl_entry;
pub mod base64;
pub mod command_config;
pub mod config_units;
mod data_type;
pub mod error;
pub mod failure;
mod hidden;
pub mod human;
mod json;
mod jvm_options;
mod plan;
pub mod profile;
pub mod schemas;
pub mod small_file;
pub mod table_problem;
pub mod target;

pub use acl_entry::{AclExt, host_clause, resource_type_name};
pub use client::units;
pub use data_type::{DataType, RecordTypes, hex};
pub use error::{
    Activity, Batch, BatchError, Error, ErrorKind, Guard, Listed, Operation, RequiredAcl, Resource, ResultExt, Usage,
};
pub use hidden::{acls_hide_topics, check_transactions, may_hide_groups, may_hide_topics, may_hide_transactions};
pub use json::{List, ToJson};
pub use jvm_options::{JvmOptions, Uses};
pub use plan::{Change, Fingerprint, Plan, Progress, TopicIds, Unattended, Value, cancellable, stale};
pub use protocol::TABLE_GROUPS;
