//! Configs: their names, their values, and which value wins.
//!
//! ```text
//! a topic's value        the broker's value
//!
//! topic override    ┐    per-broker override   ┐ in the metadata log,
//!                   │    cluster-wide default  ┘ changed at run time
//!                   └──▶ file                    `server.properties`, read at start
//!                        default                 [`table`]
//! ```
//!
//! The highest layer that has a value wins. A topic config often has another name on the broker, and may fall back to
//! several broker configs ([`def::Synonym`]). The same is true of a group config.
//!
//! - [`table`] lists every config of Kafka 4.3 and our own, and says whether Milena supports it;
//! - [`value`] parses and checks a single value, [`properties`] a file;
//! - [`server`] turns a file into the settings of a node, or lists everything that is wrong with it;
//! - [`providers`] finds references such as `${file:…}`, and [`resolved`] has the values that they name;
//! - [`access`] refuses the configs that decide who gets in, and that Milena cannot follow;
//! - [`describe`] answers DescribeConfigs, and [`topic`] gives a partition its settings;
//! - [`retention`] delays a change that would delete records;
//! - [`alter`] decides what AlterConfigs and IncrementalAlterConfigs change.
//!
//! Milena never ignores a config silently: [`def::Status`] says what happens to a config that has no effect yet.
//! `docs/reference/configuration.md` is generated from the table.

pub mod access;
pub mod alter;
pub mod client_metrics;
pub mod def;
pub mod describe;
pub mod layers;
mod log_dir_path;
mod overridden;
pub mod per_address;
pub mod properties;
pub mod providers;
pub mod resolved;
pub mod retention;
pub mod server;
pub mod suggestion;
pub mod table;
pub mod topic;
pub mod topic_rules;
pub mod unit;
pub mod value;

pub use alter::{AlterError, Altered, Change, Standing};
pub use def::{ConfigDef, Kind, ResourceType};
pub use describe::{Entry, Source};
pub use layers::{BrokerLayers, Overrides};
pub use log_dir_path::normalized_dir;
pub use server::{Notice, ServerConfig, cordoned_log_dirs, remote_storage};
pub use topic::TopicConfig;

#[cfg(test)]
mod tests;
