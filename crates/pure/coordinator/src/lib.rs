//! The decisions of coordinators: who is in a group, what it has read, and how a transaction ends.
//!
//! - [`runtime`]: what all coordinators have in common. Requests lead to decisions, records change the state, and
//!   responses wait for the log.
//! - [`group`]: classic groups and the offsets of all groups, for one partition of `__consumer_offsets`.
//! - [`share_state`]: what share groups have read, for one partition of `__share_group_state`.
//! - [`metadata_hash`]: whether the topics of a group have changed.
//! - [`transaction`]: which transactions are open, and how they end, for one partition of `__transaction_state`.
//! - [`pattern`]: regular expressions in subscriptions.
//! - [`event`]: what has happened, for the log of the node.
//!
//! The state of a coordinator is the result of replaying its log. So a leader, a follower, a restarted node and the
//! simulator get the same state from the same records. Anything else, such as parked joins, is lost when the
//! coordinator moves; clients can handle that.
//!
//! Pure: no IO, no clock, no randomness. Time and random numbers are arguments.

pub mod event;
pub mod group;
#[cfg(test)]
mod kept;
pub mod metadata_hash;
mod partition_for;
pub mod pattern;
pub mod runtime;
mod schedule;
pub mod share_state;
pub mod transaction;

pub use partition_for::{KeyHash, partition_for};
