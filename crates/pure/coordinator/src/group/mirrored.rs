//! Committed offsets that a mirror copies from its source cluster.
//!
//! A copy never exceeds what the source's group has committed, nor what this cluster has of the partition, so no group
//! skips a record. Groups with members here are left alone. Otherwise:
//!
//! | stored offset | replaced |
//! |---|---|
//! | none | always |
//! | an earlier copy | if it differs, or is halfway to expiration |
//! | committed by a client here | if the source's offset has advanced beyond it, or has gone back |
//! | the same, but before the topic joined the mirror | always |
//!
//! The log records which offsets are copies, so they follow the source across a failover. The source's previous offset
//! is soft state: without it, a client's commit only moves forward.

use std::sync::Arc;

use protocol::{
    bugs,
    sorted::SortedMap,
    types::{LeaderEpoch, Now, Offset, Str, Timestamp, Uuid},
};

use super::{
    Change, Found, GroupCoordinator, Outcome, offsets::CommittedOffset, records, request::Response, state::LaterGroup,
    too_long,
};
use crate::runtime::Token;

/// An offset that a group has committed at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredOffset {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: Offset,
    pub metadata: Box<str>,
    /// The topic's ID here.
    pub topic_id: Uuid,
    /// The partition's high watermark here.
    pub high_watermark: Offset,
    /// The revision of the topic's mirror state in which the leader reported that high watermark.
    pub revision: u64,
    /// Earlier commits of clients yield even to a lower offset. In a failback, their output may have been truncated.
    pub replaces_before: Option<Timestamp>,
}

/// Why an offset that should have been copied was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotMirrored {
    /// The topic's mirror state has changed since its leader reported the high watermark.
    StateChanged,
    /// An open transaction here has committed an offset for the partition.
    PendingTransaction,
    /// A share group here has the same ID.
    ShareGroup,
    /// The metadata or the group ID is too long.
    TooLarge,
}

/// The source's offset when it was last compared with ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceOffset {
    offset: Offset,
    /// After a truncation, which comes with a new revision, the same offset has to be compared again.
    revision: u64,
}

/// By topic and partition.
pub(super) type SourceOffsets = SortedMap<(Arc<str>, i32), SourceOffset>;

impl GroupCoordinator {
    pub(super) fn mirror_offsets(&self, now: Now, token: Token, offsets: &[MirroredOffset]) -> Outcome {
        // Read under the shard's lock, so that a round that began before a stop writes nothing after it.
        let topics = self.metadata.now();
        let mut states = SortedMap::new();
        let (mut outcome, mut skipped) = (Outcome::nothing(), Vec::new());
        for source in offsets {
            let state = states
                .entry(&*source.topic)
                .or_insert_with(|| (topics.topic_id(&source.topic), topics.mirroring_revision(&source.topic)));
            let result = if *state == (Some(source.topic_id), Some(source.revision)) {
                self.mirror_offset(now, source, &mut outcome)
            } else {
                Err(NotMirrored::StateChanged)
            };
            skipped.extend(result.err().map(|reason| (Arc::clone(&source.group), reason)));
        }
        skipped.dedup();
        outcome.answer_also(token, Response::MirrorOffsets(Ok(skipped)));
        outcome
    }

    fn mirror_offset(&self, now: Now, source: &MirroredOffset, outcome: &mut Outcome) -> Result<(), NotMirrored> {
        let MirroredOffset { group, topic, partition, .. } = source;
        let has_members = !self.is_deserted(group)
            && match self.find(group) {
                Found::Later(LaterGroup::Share(_)) => return Err(NotMirrored::ShareGroup),
                Found::Later(group) => !group.is_empty(),
                Found::None | Found::Classic(_) => true,
            };
        if has_members {
            return Ok(());
        }
        let metadata = self.metadata_to_store(Some(&Str::from(&*source.metadata))).ok();
        let metadata = metadata.filter(|_| !too_long(&Str::from(&**group))).ok_or(NotMirrored::TooLarge)?;
        let offset = source.offset.min(source.high_watermark);
        let copy = CommittedOffset {
            record: Offset::NONE,
            offset: if bugs::on("mirror-without-clamp") { source.offset } else { offset },
            // The source's epochs mean nothing here, and a higher one would stall a Java consumer.
            leader_epoch: LeaderEpoch::NONE,
            metadata,
            committed: now.wall,
            expires: None,
            topic_id: source.topic_id,
            is_mirrored: true,
        };
        let key = (Arc::clone(topic), *partition);
        let current = SourceOffset { offset: source.offset, revision: source.revision };
        let previous = self.soft.source_offsets.get(group).and_then(|offsets| offsets.get(&key)).copied();
        // The offset of a deleted topic survives if the group had no coordinator at the time.
        let stored = self.state.offsets.get(group, topic, *partition);
        let stored = stored.filter(|stored| [Uuid::ZERO, source.topic_id].contains(&stored.topic_id));
        let is_replaced = stored.is_none_or(|stored| {
            if stored.is_mirrored {
                let age_ms = now.wall.0.saturating_sub(stored.committed.0);
                (stored.offset, &stored.metadata) != (copy.offset, &copy.metadata)
                    || age_ms > self.config.offsets_retention_ms / 2
            } else {
                let went_back = previous.is_some_and(|previous| current.offset < previous.offset);
                let is_outdated = source.replaces_before.is_some_and(|at| stored.committed < at);
                is_outdated || went_back || previous != Some(current) && copy.offset >= stored.offset
            }
        });
        if is_replaced {
            if self.state.offsets.is_pending(group, topic, *partition) {
                return Err(NotMirrored::PendingTransaction);
            }
            outcome.records.push(records::offset_commit(group, topic, *partition, &copy));
        }
        // While the clamp holds a copy below a client's commit, the source's offset has yet to be applied.
        let is_deferred = !is_replaced && stored.is_some_and(|it| !it.is_mirrored && it.offset < source.offset);
        if previous != Some(current) && !is_deferred {
            outcome.changes.push(Change::SourceOffset(Arc::clone(group), key, current));
        }
        Ok(())
    }
}
