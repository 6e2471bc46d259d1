//! SQL over topics, by DataFusion.
//!
//! - [`Engine`]: the memory and the functions of the process. [`User`]: a login, and what it has learned about topics.
//! - [`statement`]: parses, and lets through only what reads. `spelling`: puts it into the engine's words.
//! - [`Answer`]: plans a statement and runs it. A [`run::Run`] is one attempt, with its fixed ends and its warnings.
//! - `topics`: topics as tables. `sampling` finds their columns, `ranges` what a condition needs, and `scan` reads
//!   that.
//! - `latest`: the current row of each key. `stored`: what an Iceberg table has. `deleted`: tables that have
//!   outlived their topic.
//! - `dialect`: decimals, casts, the case of names, and PostgreSQL's rules.
//! - `doubles`, `envelopes`: fallbacks for queries that were written for earlier releases.
//! - [`follow`]: a query on each range of new records.
//! - `exact`: Milena's dialect, and guards against wrong results. `workaround` names those that DataFusion's bugs need.
//! - [`walk`]: traverses a statement.
//! - `memory`: the share of each operator. `yielding`: their turns. `panics`: they fail only their statement.

mod answer;
mod deleted;
mod dialect;
mod doubles;
mod engine;
mod envelopes;
mod error;
mod evolved;
mod exact;
pub(crate) mod follow;
mod latest;
mod memory;
mod names;
mod panics;
mod ranges;
mod run;
mod sampling;
mod scan;
mod schemas;
mod snapshot;
mod spelling;
pub(crate) mod statement;
mod stored;
#[cfg(test)]
mod tests;
mod topics;
mod user;
pub(crate) mod walk;
mod workaround;
mod yielding;

pub(crate) use answer::{Answer, plan};
pub(crate) use engine::{DATABASE, Engine};
pub(crate) use error::SqlError;
pub(crate) use names::named;
pub(crate) use panics::isolated;
pub(crate) use run::{Log, Progress, Warning, held_back, high_watermarks, logs};
pub(crate) use schemas::Access;
pub(crate) use snapshot::Snapshot;
pub(crate) use topics::{View, quoted, type_name};
pub(crate) use user::{User, cluster_id, topic};
use workaround::Workaround;
