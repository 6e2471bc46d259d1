//! Keeps the state in step with `_schemas`, and writes changes to it.
//!
//! There is no leader among the nodes, and no transaction: other registries would read aborted records. Instead, the
//! partition itself refuses a producer epoch once it has seen a later one.
//!
//! ```text
//! InitProducerId ─▶ write a claim ─▶ read up to it ─▶ decide ─▶ write one batch ─▶ read it ─▶ answer
//!        ▲                                              ▲              │                        │
//!        │                                              └──────────────│── for ten seconds ─────┘
//!        └──────────────── refused, or no answer ──────────────────────┘
//! ```
//!
//! A batch is either in front of the next claim, so that the next writer sees it, or refused. That also settles one
//! whose answer was lost: the node claims again, and looks whether it is there.
//!
//! - `reader`, `writer`: the two tasks. They know the topic only as a [`Topic`], so tests can put faults into it.
//! - `kafka`: the requests to a real one.

use std::sync::Mutex;

use arc_swap::ArcSwap;
use protocol::types::{LeaderEpoch, Offset, Uuid};

use crate::{ApiError, record::Record, state::State};

mod kafka;
mod reader;
mod writer;

pub(crate) use kafka::{Kafka, policy_trouble};
pub(crate) use reader::{Reader, Waiter, follow};
pub(crate) use writer::{Job, Writer};

/// What other threads see.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    pub(crate) state: ArcSwap<State>,
    pub(crate) status: Mutex<Status>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// Whether the state has ever been that of the whole topic.
    pub(crate) is_loaded: bool,
    /// Why the last read has failed, and the last write.
    pub(crate) unread: Option<String>,
    pub(crate) unwritten: Option<String>,
    /// What has happened to records that were read.
    pub(crate) loss: Option<&'static str>,
}

impl Shared {
    pub(crate) fn status(&self) -> std::sync::MutexGuard<'_, Status> {
        self.status.lock().expect("nothing panics while it holds this lock")
    }
}

/// Why a step has failed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// It may work soon. A write may have happened.
    Again(String),
    /// It will not work until someone acts. A write has not happened.
    Final(ApiError),
    /// The log lacks records that were read, or has deleted any.
    Shrunk,
}

/// How far the topic is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) topic_id: Uuid,
    pub(crate) offset: Offset,
    /// That of the last batch.
    pub(crate) epoch: LeaderEpoch,
}

/// Where the committed records end.
#[derive(Clone, Debug)]
pub(crate) struct End {
    pub(crate) topic_id: Uuid,
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    /// Whether the log began after offset 0 when it was first read.
    pub(crate) is_trimmed: bool,
}

/// What tells one batch from all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) sequence: i32,
}

#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(crate) stamp: Stamp,
    pub(crate) records: Vec<Record>,
    pub(crate) next: Offset,
    pub(crate) leader_epoch: LeaderEpoch,
    /// Whether a mirror has stopped here, so that the earlier producer IDs are those of another cluster.
    pub(crate) resets_producers: bool,
}

/// The first partition of `_schemas`, and what is around it.
pub(crate) trait Topic {
    /// The end, which is behind all that was acknowledged before the call; `None` if there is no such topic. With
    /// `is_thorough`, all brokers are asked before it says that.
    async fn end(&mut self, read: Position, is_thorough: bool) -> Result<Option<End>, Failure>;

    /// Whether the topic is, or was, a mirror's copy of another cluster's.
    async fn is_mirrored(&mut self) -> Result<bool, Failure>;

    /// Some batches from a position on, and the high watermark.
    async fn fetch(&mut self, from: Position) -> Result<(Vec<Batch>, Offset), Failure>;

    /// Creates the topic if need be, and checks that it may be written. Returns its `max.message.bytes`.
    async fn prepare(&mut self) -> Result<usize, Failure>;

    /// The producer id of the transactional id, with an epoch that nobody has had, and the first sequence.
    async fn init(&mut self) -> Result<Stamp, Failure>;

    /// Writes one batch, and returns its base offset once it is committed.
    async fn append(&mut self, stamp: Stamp, records: &[Record]) -> Result<Offset, Failure>;
}

#[cfg(test)]
mod tests;
