//! Committed offsets that a mirror copies from its source cluster.
//!
//! A copy never exceeds what the source's group has committed, nor what this cluster has of the partition, so no group
//! skips a record. It only advances to a [safe](MirroredOffset::safe) offset. The topics that a group's members here
//! subscribe to are left alone. Otherwise:
//!
//! | stored offset | replaced |
//! |---|---|
//! | none | always |
//! | an earlier copy | if it is out of range; deleted with the source's |
//! | committed by a client here | if the source's offset has since advanced beyond it, or has gone back below it |
//! | the same, but by the writer of an Iceberg table | never, because it describes this cluster's table |
//! | committed here before the topic joined the mirror | always |
//!
//! The log records which offsets are copies, so they follow the source across a failover. The source's previous offset
//! is soft state: without it, a client's commit stays until the source's offset changes again.

use std::sync::Arc;

use protocol::{
    TABLE_GROUPS, bugs,
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Now, Offset, Str, Timestamp, Uuid},
};

use super::{
    Change, ClusterMetadata, Found, GroupCoordinator, Outcome,
    offsets::CommittedOffset,
    records,
    request::Response,
    state::{LaterGroup, share},
    too_long,
};
use crate::runtime::{Record, Token};

/// The approximate size of one write that clears flags, well below the default `message.max.bytes`.
const CLEAR_BYTES: usize = 256 << 10;

/// A group's offset at the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredOffset {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    /// `None` if the source has confirmed that it has none.
    pub offset: Option<Offset>,
    /// This cluster has everything that the group's application had written when it was at this offset.
    pub safe: Offset,
    /// Whether that promise has exceptions, because the mirror has not waited for some topic. This is stored with the
    /// copy, so that the warning survives a failover, and stays until the mirror reports that it has caught up.
    pub may_be_ahead: bool,
    /// What was committed with `safe`.
    pub metadata: Box<str>,
    /// The topic's ID here.
    pub topic_id: Uuid,
    /// The partition's high watermark here.
    pub high_watermark: Offset,
    /// The revision of the topic's mirror state in which the leader reported that high watermark.
    pub revision: u64,
    /// The leader epoch of the partition's last truncation, which may have lowered the group's offset here.
    pub truncated_in: Option<LeaderEpoch>,
    /// Earlier commits of clients yield even to a lower offset. In a failback, their output may have been truncated.
    pub replaces_before: Option<Timestamp>,
}

impl MirroredOffset {
    /// The offset that follows an `earlier` copy; `None` if the source has none.
    ///
    /// A copy beyond the source's offset is from before a reset, and says nothing about the output since then.
    #[must_use]
    pub fn after(&self, earlier: Option<Offset>) -> Option<Offset> {
        let limit = if bugs::on("mirror-without-clamp") { self.offset? } else { self.offset?.min(self.high_watermark) };
        let earlier = earlier.filter(|earlier| Some(*earlier) <= self.offset);
        Some(earlier.map_or(self.safe, |earlier| earlier.max(self.safe)).min(limit))
    }

    /// Read `topics` under the shard's lock, so that a round that began before a stop writes nothing after it.
    pub(super) fn is_current(&self, topics: &dyn ClusterMetadata) -> bool {
        (topics.topic_id(&self.topic), topics.mirroring_revision(&self.topic))
            == (Some(self.topic_id), Some(self.revision))
    }
}

/// Why an offset that should have been copied was not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotMirrored {
    /// The topic's mirror state has changed since its leader reported the high watermark.
    StateChanged,
    /// An open transaction here has committed an offset for the partition.
    PendingTransaction,
    /// A group of another type has the same ID here.
    OtherType,
    /// The metadata or the group ID is too long.
    TooLarge,
    /// The group's members here subscribe to the topic, and are behind the source's.
    Subscribed,
    /// A client here has committed a lower offset than the source has.
    CommittedHere,
}

/// A group and a topic, and why some of their offsets were not copied.
pub type Skipped = (Arc<str>, Arc<str>, NotMirrored);

/// A group, a topic and a partition.
pub type OffsetKey = (Arc<str>, Arc<str>, i32);

/// What a coordinator has in a mirror's topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    pub offsets: Vec<OffsetKey>,
    /// The share groups without members, each with a topic in which it has start offsets. These may be copies.
    pub idle_shares: Vec<(Arc<str>, Arc<str>)>,
    /// Whether any copy was stored with [`MirroredOffset::may_be_ahead`].
    pub may_be_ahead: bool,
}

/// The source's offset when it was last compared with ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceOffset {
    offset: Offset,
    truncated_in: Option<LeaderEpoch>,
}

/// By topic and partition.
pub(super) type SourceOffsets = SortedMap<(Arc<str>, i32), SourceOffset>;

impl GroupCoordinator {
    /// Lists the copies in `topics`, so that a mirror can find those that the source has deleted.
    pub(super) fn mirrored_offsets(&self, token: Token, topics: &[Arc<str>]) -> Outcome {
        let copies = topics.iter().flat_map(|topic| self.state.offsets.of_topic(topic)).filter(|it| it.3.is_mirrored);
        let copies = copies.collect::<Vec<_>>();
        let mut may_be_ahead = copies.iter().any(|it| it.3.may_be_ahead);
        let keys =
            copies.into_iter().map(|(group, topic, partition, _)| (Arc::clone(group), Arc::clone(topic), partition));
        let (metadata, mut idle_shares) = (self.metadata.now(), Vec::new());
        for (topic, topic_id) in topics.iter().filter_map(|topic| Some((topic, metadata.topic_id(topic)?))) {
            for id in self.state.share_groups_of(topic_id) {
                let Found::Later(LaterGroup::Share(group)) = self.find(id) else { continue };
                idle_shares.extend(group.is_empty().then(|| (Arc::clone(id), Arc::clone(topic))));
                let mut origins =
                    group.tracked.iter().flat_map(|it| it.origins.range((topic_id, 0)..=(topic_id, i32::MAX)));
                may_be_ahead |= origins.any(|(_, origin)| origin.may_be_ahead);
            }
        }
        let copies = Copies { offsets: keys.collect(), idle_shares, may_be_ahead };
        Outcome::answer(token, Response::MirroredOffsets(Ok(copies)))
    }

    /// Copies that exceed one write, or that an open transaction may replace, keep their flag until a later round.
    pub(super) fn mirror_caught_up(&self, token: Token, topics: &[Arc<str>]) -> Outcome {
        let (offsets, metadata) = (&self.state.offsets, self.metadata.now());
        let copies = topics.iter().flat_map(|topic| offsets.of_topic(topic));
        let copies = copies.filter(|it| it.3.may_be_ahead && !offsets.is_pending(it.0, it.1, it.2));
        let commits = copies.map(|(group, topic, partition, copy)| {
            records::offset_commit(group, topic, partition, &CommittedOffset { may_be_ahead: false, ..copy.clone() })
        });
        let ids = topics.iter().filter_map(|topic| metadata.topic_id(topic)).collect::<SortedSet<_>>();
        let groups = ids.iter().flat_map(|id| self.state.share_groups_of(*id)).collect::<SortedSet<_>>();
        let shares = groups.iter().filter_map(|id| {
            let Found::Later(LaterGroup::Share(group)) = self.find(id) else { return None };
            let mut tracked = group.tracked.clone()?;
            tracked.origins.iter_mut().for_each(|(key, origin)| origin.may_be_ahead &= !ids.contains(&key.0));
            (group.tracked.as_ref() != Some(&tracked)).then(|| share::tracked(id, &tracked))
        });
        let (mut outcome, mut bytes) = (Outcome::answer(token, Response::MirrorOffsets(Ok(Vec::new()))), 0);
        for record in commits.chain(shares) {
            bytes += record.key.len() + record.value.as_ref().map_or(0, Vec::len);
            outcome.records.push(record);
            if bytes >= CLEAR_BYTES {
                break;
            }
        }
        outcome
    }

    pub(super) fn mirror_offsets(&self, now: Now, token: Token, offsets: &[MirroredOffset]) -> Outcome {
        let topics = self.metadata.now();
        let mut is_current = SortedMap::new();
        let (mut outcome, mut skipped) = (Outcome::nothing(), Vec::new());
        for source in offsets {
            let result = match is_current.entry(&*source.topic).or_insert_with(|| source.is_current(&*topics)) {
                true => self.mirror_offset(now, source, &mut outcome),
                false => Err(NotMirrored::StateChanged),
            };
            skipped.extend(result.err().map(|reason| (Arc::clone(&source.group), Arc::clone(&source.topic), reason)));
        }
        skipped.dedup();
        outcome.answer_also(token, Response::MirrorOffsets(Ok(skipped)));
        outcome
    }

    fn mirror_offset(&self, now: Now, source: &MirroredOffset, outcome: &mut Outcome) -> Result<(), NotMirrored> {
        let MirroredOffset { group, topic, partition, .. } = source;
        // The offset of a deleted topic survives if the group had no coordinator at the time.
        let stored = self.state.offsets.get(group, topic, *partition);
        let stored = stored.filter(|stored| [Uuid::ZERO, source.topic_id].contains(&stored.topic_id));
        let is_behind = stored.map(|stored| stored.offset) < source.offset;
        if !self.is_deserted(group) {
            match self.find(group) {
                Found::Later(LaterGroup::Share(_)) => return Err(NotMirrored::OtherType),
                found if found.is_subscribed_to(topic) && is_behind => return Err(NotMirrored::Subscribed),
                found if found.is_subscribed_to(topic) => return Ok(()),
                _ => {}
            }
        }
        let Some(offset) = source.offset else {
            if stored.is_some_and(|it| it.is_mirrored) && !self.state.offsets.is_pending(group, topic, *partition) {
                outcome.records.push(records::offset_tombstone(group, topic, *partition));
            }
            return Ok(());
        };
        let (key, current) =
            ((Arc::clone(topic), *partition), SourceOffset { offset, truncated_in: source.truncated_in });
        let previous = self.soft.source_offsets.get(group).and_then(|offsets| offsets.get(&key)).copied();
        let changed_from = previous.filter(|previous| *previous != current);
        let is_outdated = |stored: &CommittedOffset| source.replaces_before.is_some_and(|at| stored.committed < at);
        let may_be_ahead = source.may_be_ahead || stored.is_some_and(|stored| stored.may_be_ahead);
        let copy = match stored {
            Some(stored) if stored.is_mirrored => source.after(Some(stored.offset)).filter(|copy| {
                (*copy, may_be_ahead) != (stored.offset, stored.may_be_ahead)
                    || *copy == source.safe && stored.metadata != source.metadata
            }),
            Some(stored) if !is_outdated(stored) && group.starts_with(TABLE_GROUPS) => return Ok(()),
            Some(stored) if !is_outdated(stored) => changed_from.and_then(|previous| {
                let went_back = offset < previous.offset && offset < stored.offset;
                source.after(Some(stored.offset)).filter(|copy| went_back || *copy > stored.offset)
            }),
            _ => source.after(None),
        };
        if let Some(copy) = copy {
            let kept = stored.filter(|stored| stored.offset == copy && copy != source.safe);
            let metadata = kept.map_or(&source.metadata, |stored| &stored.metadata);
            outcome.records.push(self.copy_record(now, source, copy, metadata, may_be_ahead)?);
        }
        let stays_behind = copy.is_none() && is_behind && stored.is_some_and(|stored| !stored.is_mirrored);
        // A change that is not safe yet has to count in a later round.
        if previous != Some(current) && !(stays_behind && changed_from.is_some()) {
            outcome.changes.push(Change::SourceOffset(Arc::clone(group), key, current));
        }
        if stays_behind && changed_from.is_none() { Err(NotMirrored::CommittedHere) } else { Ok(()) }
    }

    fn copy_record(
        &self,
        now: Now,
        source: &MirroredOffset,
        offset: Offset,
        metadata: &str,
        may_be_ahead: bool,
    ) -> Result<Record, NotMirrored> {
        let MirroredOffset { group, topic, partition, .. } = source;
        if self.state.offsets.is_pending(group, topic, *partition) {
            return Err(NotMirrored::PendingTransaction);
        }
        let metadata = self.metadata_to_store(Some(&Str::from(metadata))).ok();
        let copy = CommittedOffset {
            record: Offset::NONE,
            offset,
            // The source's epochs mean nothing here, and a higher one would stall a Java consumer.
            leader_epoch: LeaderEpoch::NONE,
            metadata: metadata.filter(|_| !too_long(&Str::from(&**group))).ok_or(NotMirrored::TooLarge)?,
            committed: now.wall,
            expires: None,
            topic_id: source.topic_id,
            is_mirrored: true,
            may_be_ahead,
        };
        Ok(records::offset_commit(group, topic, *partition, &copy))
    }
}
