//! Which copies of a partition's segments are in the remote store, and what follows from them for its log.
//!
//! The topic `__remote_log_metadata` says which copies exist. Each is described when copying begins, and counts once it
//! is complete:
//!
//! ```text
//!  (nothing) ──▶ Copying ──▶ Copied ──▶ Deleting ──▶ (forgotten)
//!                   └───────────────────────▲
//! ```
//!
//! A record may be written twice, if its response was lost, so a state may follow itself. Any other order is ignored: a
//! leader that was paused for hours may complete a copy that others are already deleting.
//!
//! Copies may overlap, because two leaders in a row can copy the same segment. A leader that lost its records to
//! another one has copies that are not part of the log. So a copy serves an offset only if both have the same leader
//! epoch there.
//!
//! The store may lack a copy that is listed. A node that has noticed this prefers other copies, and does not count it
//! when it decides what to copy and what to delete from its disk. The same holds for a copy with [`corruption`].
//!
//! Source: KIP-405; Kafka `RemoteLogMetadataCache`, `RemoteLogLeaderEpochState`, `RemoteLogManager.RLMExpirationTask`.

use protocol::{
    codec::{self, Reader},
    hash::murmur2,
    sorted::{SortedMap, SortedSet},
    stored::{
        self,
        remote_log::{
            RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord,
            SegmentLeaderEpochEntry, TopicIdPartitionEntry, UpdateRemoteLogSegmentIdEntry, UpdateTopicIdPartitionEntry,
        },
    },
    types::{LeaderEpoch, Offset, OffsetRange, ProducerId, Timestamp, Uuid},
};

mod copy_epochs;
mod corruption;
#[cfg(test)]
mod tests;

pub use copy_epochs::CopyEpochs;
use corruption::Corruption;

/// A partition, by the id of its topic.
pub type PartitionKey = (Uuid, i32);

/// Leader epochs, and where each begins. They are unknown before the first, and from a [`LeaderEpoch::NONE`] on.
pub type Epochs<'a> = &'a [(LeaderEpoch, Offset)];

/// The partition of `__remote_log_metadata` that has the records about a partition.
///
/// Source: Kafka `RemoteLogMetadataTopicPartitioner`.
#[must_use]
pub fn metadata_partition((topic_id, index): PartitionKey, count: i32) -> i32 {
    let half = |bytes: &[u8]| {
        let number = u64::from_be_bytes(bytes.try_into().expect("8 bytes"));
        (number ^ (number >> 32)) as i32
    };
    let (high, low) = topic_id.0.split_at(8);
    let hash = 31i32.wrapping_add(half(low)).wrapping_mul(31).wrapping_add(half(high));
    let hash = hash.wrapping_mul(31).wrapping_add(index);
    (murmur2(&hash.to_be_bytes()) & 0x7fff_ffff) as i32 % count.max(1)
}

/// The state of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Its files are being written.
    Copying,
    /// It is complete.
    Copied,
    /// Its files are being deleted, and must not be read any more.
    Deleting,
}

impl State {
    fn code(self) -> i8 {
        match self {
            Self::Copying => 0,
            Self::Copied => 1,
            Self::Deleting => 2,
        }
    }
}

/// The state with which a copy is forgotten.
const DELETED: i8 = 3;

/// A copy of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    pub id: Uuid,
    pub offsets: OffsetRange,
    /// The leader epochs of its records. The first begins at the first offset.
    pub epochs: CopyEpochs,
    /// Its largest timestamp.
    pub newest: Timestamp,
    /// In bytes. The remote log metadata have no room for larger numbers.
    pub size: u32,
    /// Whether it has markers of aborted transactions. `None` if only its files say so: see [`Record::written_by`].
    pub has_aborted: Option<bool>,
    /// Those of its offset index, time index, transaction index and leader epochs. Apache Kafka and earlier releases
    /// record none.
    pub checksums: Option<[u32; 4]>,
    pub state: State,
    /// When it got this state.
    pub changed_at: Timestamp,
}

fn epoch_at(epochs: Epochs<'_>, offset: Offset) -> Option<LeaderEpoch> {
    let after = epochs.partition_point(|(_, start)| *start <= offset);
    after.checked_sub(1).map(|last| epochs[last].0).filter(|epoch| *epoch != LeaderEpoch::NONE)
}

/// Epochs only grow, so this is the lowest one that `offset` can have.
fn last_known_epoch(epochs: Epochs<'_>, offset: Offset) -> Option<LeaderEpoch> {
    let earlier = epochs.iter().take_while(|(_, start)| *start <= offset);
    earlier.map(|(epoch, _)| *epoch).max().filter(|epoch| *epoch != LeaderEpoch::NONE)
}

impl Copy {
    /// Whether it has the record at `offset` of a log with these epochs.
    #[must_use]
    pub fn serves(&self, epochs: Epochs<'_>, offset: Offset) -> bool {
        // A log that had to rebuild its epochs knows only those of the segments on its disk.
        let is_same = || {
            let own = epoch_at(&self.epochs, offset);
            epoch_at(epochs, offset).map_or_else(|| own >= last_known_epoch(epochs, offset), |epoch| own == Some(epoch))
        };
        let is_complete = match self.state {
            State::Copied => true,
            State::Copying => protocol::bugs::on("incomplete-copies-count"),
            State::Deleting => false,
        };
        is_complete && self.offsets.contains(&offset) && is_same()
    }

    /// The first offset from `from` on whose epoch the log knows, if the copy has the same record there. All its
    /// earlier records are then the log's, too.
    fn confirmed_at(&self, epochs: Epochs<'_>, from: Offset) -> Option<Offset> {
        let later = epochs[epochs.partition_point(|(_, start)| *start <= from)..].iter().map(|(_, start)| *start);
        let known = std::iter::once(from).chain(later).find(|at| epoch_at(epochs, *at).is_some());
        known.filter(|at| self.serves(epochs, *at))
    }

    /// The first offset after `from` at which the copy has records of another epoch than the log, or its end.
    fn agrees_until(&self, epochs: Epochs<'_>, from: Offset) -> Offset {
        let behind = epochs.partition_point(|(_, start)| *start <= from);
        let of_log = epochs[behind..].iter().take_while(|(_, start)| *start < self.offsets.end);
        let starts = self.epochs.iter().filter(|(_, start)| *start > from).chain(of_log).map(|(_, start)| *start);
        starts.filter(|start| !self.serves(epochs, *start)).min().unwrap_or(self.offsets.end)
    }
}

/// A copy that has a record of the log.
#[derive(Clone, Copy, Debug)]
pub struct Serving<'a> {
    pub copy: &'a Copy,
    /// From this offset on, the copy has other records than the log, or none.
    pub until: Offset,
}

/// A record of `__remote_log_metadata`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Copying has begun.
    Began(Copy),
    /// A copy has another state; `None` if it was deleted.
    Changed { id: Uuid, to: Option<State>, at: Timestamp },
    /// A broker has found these records of a copy corrupt or missing. Consumers skip them if they are discarded.
    Corrupt { id: Uuid, offsets: OffsetRange, is_discarded: bool, at: Timestamp },
}

impl Record {
    /// Encodes the value of a record, written by `broker`.
    ///
    /// # Panics
    /// If the name of the topic is longer than names can be.
    #[must_use]
    pub fn encode(&self, topic: &str, (topic_id, partition): PartitionKey, broker: i32) -> Vec<u8> {
        let update = |id, state, at| RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: UpdateRemoteLogSegmentIdEntry {
                topic_id_partition: UpdateTopicIdPartitionEntry { name: topic.into(), id: topic_id, partition },
                id,
            },
            broker_id: broker,
            event_timestamp_ms: at,
            remote_log_segment_state: state,
            ..RemoteLogSegmentMetadataUpdateRecord::default()
        };
        let encoded = match self {
            Self::Began(copy) => {
                let topic = TopicIdPartitionEntry { name: topic.into(), id: topic_id, partition };
                let record = RemoteLogSegmentMetadataRecord {
                    remote_log_segment_id: RemoteLogSegmentIdEntry { topic_id_partition: topic, id: copy.id },
                    start_offset: copy.offsets.start,
                    end_offset: copy.offsets.end.plus(-1),
                    broker_id: broker,
                    max_timestamp_ms: copy.newest,
                    event_timestamp_ms: copy.changed_at,
                    segment_leader_epochs: copy
                        .epochs
                        .iter()
                        .map(|&(leader_epoch, offset)| SegmentLeaderEpochEntry { leader_epoch, offset })
                        .collect(),
                    segment_size_in_bytes: i32::try_from(copy.size).unwrap_or(i32::MAX),
                    custom_metadata: None,
                    remote_log_segment_state: copy.state.code(),
                    txn_index_empty: copy.has_aborted == Some(false),
                    index_checksums: copy.checksums.iter().flatten().map(|sum| sum.cast_signed()).collect(),
                };
                stored::metadata_value(&record, 0)
            }
            Self::Changed { id, to, at } => {
                stored::metadata_value(&update(*id, to.map_or(DELETED, State::code), *at), 0)
            }
            Self::Corrupt { id, offsets, is_discarded, at } => {
                // Apache Kafka fails on a record of an unknown type, but skips an update of an unknown segment.
                let record = RemoteLogSegmentMetadataUpdateRecord {
                    corrupt_segment_id: *id,
                    corrupt_start: offsets.start,
                    corrupt_end: offsets.end,
                    is_discarded: *is_discarded,
                    ..update(Uuid::ZERO, State::Copied.code(), *at)
                };
                stored::metadata_value(&record, 0)
            }
        };
        encoded.expect("names of topics are short")
    }

    /// Decodes the value of a record, with the partition that it is about and the name of its topic. `None` for kinds
    /// that no broker writes, or if the value makes no sense. Pass the result through [`written_by`](Self::written_by).
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<(PartitionKey, String, Self)> {
        let mut reader = Reader::new(value);
        let frame = stored::read_metadata_frame(&mut reader).ok()?;
        let state = |code| match code {
            0 => Some(Some(State::Copying)),
            1 => Some(Some(State::Copied)),
            2 => Some(Some(State::Deleting)),
            DELETED => Some(None),
            _ => None,
        };
        match frame.key {
            0 => {
                let record: RemoteLogSegmentMetadataRecord<'_> = codec::decode_from(&mut reader, frame.version).ok()?;
                let of = &record.remote_log_segment_id.topic_id_partition;
                let epochs = record.segment_leader_epochs.iter().map(|entry| (entry.leader_epoch, entry.offset));
                let copy = Copy {
                    id: record.remote_log_segment_id.id,
                    offsets: record.start_offset..Offset(record.end_offset.0.checked_add(1)?),
                    epochs: epochs.collect(),
                    newest: record.max_timestamp_ms,
                    size: u32::try_from(record.segment_size_in_bytes).ok()?,
                    has_aborted: Some(!record.txn_index_empty),
                    checksums: record.index_checksums.first_chunk().map(|sums| sums.map(i32::cast_unsigned)),
                    state: state(record.remote_log_segment_state)??,
                    changed_at: record.event_timestamp_ms,
                };
                let is_valid = copy.offsets.start >= Offset::ZERO && !copy.offsets.is_empty();
                is_valid.then(|| ((of.id, of.partition), of.name.to_text().into_owned(), Self::Began(copy)))
            }
            1 => {
                let record: RemoteLogSegmentMetadataUpdateRecord<'_> =
                    codec::decode_from(&mut reader, frame.version).ok()?;
                let of = &record.remote_log_segment_id.topic_id_partition;
                let (id, at) = (record.remote_log_segment_id.id, record.event_timestamp_ms);
                let change = match record.corrupt_segment_id {
                    Uuid::ZERO => Self::Changed { id, to: state(record.remote_log_segment_state)?, at },
                    id => {
                        let offsets = record.corrupt_start..record.corrupt_end;
                        Self::Corrupt { id, offsets, is_discarded: record.is_discarded, at }
                    }
                };
                Some(((of.id, of.partition), of.name.to_text().into_owned(), change))
            }
            _ => None,
        }
    }

    /// What a decoded record means in a batch of this producer.
    ///
    /// `TxnIndexEmpty` is a tagged field, which is left out if it is false. Apache Kafka before 4.0 always leaves it
    /// out, so in a record of Apache Kafka, false says nothing. Its brokers write the topic with an idempotent
    /// producer, and Milena without one.
    ///
    /// Source: KIP-1058; Kafka `TopicBasedRemoteLogMetadataManagerConfig`, `RemoteLogManager.getTransactionIndex`.
    #[must_use]
    pub fn written_by(mut self, producer: ProducerId) -> Self {
        if let Self::Began(copy) = &mut self
            && producer.0 >= 0
        {
            copy.has_aborted = copy.has_aborted.filter(|has| !has);
        }
        self
    }
}

/// A segment on the disk, for [`Copies::expired`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub offsets: OffsetRange,
    pub size: u64,
    pub newest: Timestamp,
}

/// How much of a log is kept. Negative numbers mean no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `retention.ms`
    pub ms: i64,
    /// `retention.bytes`
    pub bytes: i64,
}

/// The copies of one partition's segments.
#[derive(Clone, Debug, Default)]
pub struct Copies {
    /// By first offset and id.
    copies: SortedMap<(Offset, Uuid), Copy>,
    /// The first offset of each copy, and that of the metadata record that began it.
    starts: SortedMap<Uuid, (Offset, Offset)>,
    /// The most offsets that one copy has had. It limits the search for one that serves an offset.
    longest: i64,
    /// The end of the last complete copy that was deleted.
    deleted: Offset,
    /// The metadata record that began that copy, and when its deletion began.
    last_deletion: Option<(Offset, Timestamp)>,
    /// The copies that may have markers of aborted transactions. Most have none.
    with_aborted: SortedSet<(Offset, Uuid)>,
    /// The copies that this node did not find in the store when it last looked.
    missing: SortedSet<Uuid>,
    corruption: SortedMap<Uuid, Corruption>,
    /// Offsets in which [`first_gap`](Self::first_gap) has found none, and the last epoch of that log.
    whole: (OffsetRange, Option<(LeaderEpoch, Offset)>),
}

impl Copies {
    /// Applies the record that is at `listed` in `__remote_log_metadata`. Returns whether it changed anything.
    pub fn replay(&mut self, record: Record, listed: Offset) -> bool {
        match record {
            Record::Began(copy) => {
                if copy.state != State::Copying || self.starts.contains_key(&copy.id) {
                    return false;
                }
                self.longest = self.longest.max(copy.offsets.end.0 - copy.offsets.start.0);
                self.starts.insert(copy.id, (copy.offsets.start, listed));
                if copy.has_aborted != Some(false) {
                    self.with_aborted.insert((copy.offsets.start, copy.id));
                }
                self.copies.insert((copy.offsets.start, copy.id), copy);
                true
            }
            Record::Changed { id, to, at } => {
                let Some((start, began)) = self.starts.get(&id).copied() else { return false };
                let Some(copy) = self.copies.get_mut(&(start, id)) else { return false };
                match (copy.state, to) {
                    // It may dispute what other copies have served.
                    (State::Copying, Some(State::Copied)) => self.whole.0.end = self.whole.0.end.min(start),
                    (State::Copying, Some(State::Deleting)) => {}
                    (State::Copied, Some(State::Deleting)) => {
                        if copy.offsets.end > self.deleted {
                            (self.deleted, self.last_deletion) = (copy.offsets.end, Some((began, at)));
                        }
                        self.whole.0.start = self.whole.0.start.max(copy.offsets.end);
                    }
                    (State::Deleting, None) => {
                        self.copies.remove(&(start, id));
                        self.starts.remove(&id);
                        self.with_aborted.remove(&(start, id));
                        self.missing.remove(&id);
                        self.corruption.remove(&id);
                        return true;
                    }
                    _ => return false,
                }
                (copy.state, copy.changed_at) = (to.expect("only a deleted copy has no state"), at);
                true
            }
            Record::Corrupt { id, offsets, is_discarded: true, .. } => self.discard(id, &offsets),
            Record::Corrupt { id, offsets, is_discarded: false, .. } => self.add_corrupt(id, &offsets),
        }
    }

    /// Notes whether the store lacks a copy. Returns whether that is news.
    pub fn set_missing(&mut self, id: Uuid, is_missing: bool) -> bool {
        if is_missing { self.starts.contains_key(&id) && self.missing.insert(id) } else { self.missing.remove(&id) }
    }

    /// Notes whether the files of a copy have aborted transactions, if its metadata do not say it.
    pub fn set_aborted(&mut self, id: Uuid, has_aborted: bool) {
        let Some(key) = self.starts.get(&id).map(|(start, _)| (*start, id)) else { return };
        if self.copies.get_mut(&key).is_some_and(|copy| !*copy.has_aborted.get_or_insert(has_aborted)) {
            self.with_aborted.remove(&key);
        }
    }

    fn is_missing(&self, copy: &Copy) -> bool {
        self.missing.contains(&copy.id)
    }

    /// Whether a copy is neither missing nor corrupt, as far as this node knows.
    fn is_healthy(&self, copy: &Copy) -> bool {
        !self.is_missing(copy) && self.corrupt_in(copy).is_empty()
    }

    /// A copy that the store lacks, and that no other one replaces in this part of the log.
    #[must_use]
    pub fn lost(&self, epochs: Epochs<'_>, offsets: OffsetRange) -> Option<&Copy> {
        let is_needed = |copy: &&Copy| {
            let mut others =
                self.serving_all(epochs, copy.offsets.start.max(offsets.start)..copy.offsets.end.min(offsets.end));
            !self.is_discarded(copy.id, &copy.offsets)
                && others.any(|serving| serving.is_some_and(|copy| self.is_missing(copy)))
        };
        self.missing.iter().filter_map(|id| self.get(*id)).filter(|copy| copy.state == State::Copied).find(is_needed)
    }

    /// Whether other copies have all that the log needs of an incomplete one, so that it can be deleted.
    ///
    /// Its age is not enough. Its leader may still complete it, right before the record that deletes it, and replicas
    /// would then delete their segments.
    #[must_use]
    pub fn is_replaced(&self, epochs: Epochs<'_>, start: Offset, copy: &Copy) -> bool {
        let mut others = self.serving_all(epochs, copy.offsets.start.max(start)..copy.offsets.end);
        others.all(|serving| serving.is_some_and(|copy| self.is_healthy(copy)))
    }

    /// The first of these offsets that no copy serves. Each read of a consumer asks, so this remembers what it has
    /// seen.
    pub fn first_gap(&mut self, epochs: Epochs<'_>, offsets: OffsetRange) -> Option<Offset> {
        let (known, last) = (self.whole.0.clone(), epochs.last().copied());
        let known = if self.whole.1 == last { known } else { OffsetRange::default() };
        let mut at = offsets.start;
        while at < offsets.end {
            at = match known.contains(&at) {
                true => known.end,
                false => match self.serving(epochs, at) {
                    Some(serving) => serving.until,
                    None => break,
                },
            };
        }
        let start = if known.contains(&offsets.start) { known.start } else { offsets.start };
        self.whole = (start..at, last);
        (at < offsets.end).then_some(at)
    }

    /// The copies that serve these offsets, one after the other. The last is `None` if there is a gap.
    fn serving_all(&self, epochs: Epochs<'_>, offsets: OffsetRange) -> impl Iterator<Item = Option<&Copy>> {
        let mut at = offsets.start;
        std::iter::from_fn(move || {
            let serving = (at < offsets.end).then(|| self.serving(epochs, at))?;
            at = serving.map_or(offsets.end, |serving| serving.until);
            Some(serving.map(|serving| serving.copy))
        })
    }

    /// All copies, by their first offsets.
    pub fn iter(&self) -> impl Iterator<Item = &Copy> {
        self.copies.values()
    }

    /// The copy with this id.
    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Copy> {
        self.copies.get(&(self.starts.get(&id)?.0, id))
    }

    /// The first record of `__remote_log_metadata` that is still needed.
    ///
    /// That includes the last deleted copy, if it was deleted after `settled`. Until the followers have saved the new
    /// log start offset, only its records tell a new leader that these offsets have expired and are not lost.
    #[must_use]
    pub fn listed_from(&self, settled: Timestamp) -> Option<Offset> {
        let deleted = self.last_deletion.filter(|(_, at)| *at > settled).map(|(listed, _)| listed);
        self.starts.values().map(|(_, listed)| *listed).chain(deleted).min()
    }

    /// The copy that has the record at `offset` of a log with these epochs. Of several, the one that reaches furthest.
    /// `None` also if the offset [is disputed](Self::is_disputed).
    #[must_use]
    pub fn serving(&self, epochs: Epochs<'_>, offset: Offset) -> Option<Serving<'_>> {
        self.undisputed(epochs, offset).or_else(|| {
            self.candidates(epochs, offset).next()?;
            let traced = self.trace(epochs, offset)?;
            let Serving { copy, until } = self.undisputed(&traced.copy.epochs, offset)?;
            Some(Serving { copy, until: until.min(traced.until) })
        })
    }

    /// Follows the log's history back from its next known epoch to `offset`, and returns a copy that is part of it.
    ///
    /// If a copy has the record before one of the log, and both have the same epoch, that copy is the log's, because a
    /// leader writes each offset once. Having no rival proves nothing, because the log's record may be only local.
    fn trace(&self, epochs: Epochs<'_>, offset: Offset) -> Option<Serving<'_>> {
        let (mut epoch, mut until) =
            *epochs.iter().find(|(epoch, start)| *start > offset && *epoch != LeaderEpoch::NONE)?;
        loop {
            let last = until.plus(-1);
            let is_own = |copy: &&Copy| copy.serves(epochs, last) && epoch_at(&copy.epochs, last) == Some(epoch);
            let start = |copy: &&Copy| copy.epochs[0].1.max(copy.offsets.start);
            let copy = self.around(last).filter(is_own).min_by_key(start)?;
            let from = start(&copy);
            if from <= offset {
                return Some(Serving { copy, until });
            }
            (epoch, until) = (epoch_at(&copy.epochs, from)?, from);
        }
    }

    fn undisputed(&self, epochs: Epochs<'_>, offset: Offset) -> Option<Serving<'_>> {
        let Serving { copy, until } = self.candidates(epochs, offset).max_by_key(|Serving { copy, until }| {
            let history = (copy.confirmed_at(epochs, offset).is_some(), epoch_at(&copy.epochs, offset));
            (history, !self.is_corrupt_at(copy, offset), !self.is_missing(copy), self.is_healthy(copy), *until)
        })?;
        let unconfirmed = copy.confirmed_at(epochs, offset).unwrap_or(offset).min(until)..until;
        let until = self.first_dispute(epochs, copy, unconfirmed).unwrap_or(until);
        (until > offset).then_some(Serving { copy, until })
    }

    /// Whether copies of different leaders have a record at `offset`, and neither the log's epochs nor the later copies
    /// show which one is its own. The latest leader's need not be: a second unclean election can restore the other.
    #[must_use]
    pub fn is_disputed(&self, epochs: Epochs<'_>, offset: Offset) -> bool {
        self.candidates(epochs, offset).next().is_some() && self.serving(epochs, offset).is_none()
    }

    fn candidates(&self, epochs: Epochs<'_>, offset: Offset) -> impl Iterator<Item = Serving<'_>> {
        let serving = self.around(offset).filter(move |copy| copy.serves(epochs, offset));
        serving.map(move |copy| Serving { copy, until: copy.agrees_until(epochs, offset) })
    }

    /// The first of `offsets`, which `copy` serves, that another copy serves with a different epoch.
    fn first_dispute(&self, epochs: Epochs<'_>, copy: &Copy, offsets: OffsetRange) -> Option<Offset> {
        let unknown = || epochs.iter().filter(|(epoch, _)| *epoch == LeaderEpoch::NONE);
        if epoch_at(epochs, offsets.start).is_some() && unknown().next().is_none() {
            return None;
        }
        let later = self.copies.range((offsets.start, Uuid([0; 16]))..(offsets.end, Uuid([0; 16])));
        let others = self.around(offsets.start).chain(later.map(|(_, other)| other));
        let disputes = others.flat_map(|other| {
            let changes = other.epochs.iter().chain(copy.epochs.iter()).chain(unknown());
            let changes = changes.map(|(_, start)| offsets.start.max(*start));
            // A copy has no epochs below what was the log start at its upload.
            let differs = |at| epoch_at(&other.epochs, at).zip(epoch_at(&copy.epochs, at)).is_some_and(|(a, b)| a != b);
            changes.filter(move |at| other.serves(epochs, *at) && differs(*at))
        });
        disputes.min().filter(|at| *at < offsets.end)
    }

    /// A copy that can stand in for the disk from `offset` on, in a log that ends at `end`. All its records from there
    /// on must be those of the log, because a new replica continues at the end of a copy.
    #[must_use]
    pub fn covering(&self, epochs: Epochs<'_>, offset: Offset, end: Offset) -> Option<&Copy> {
        let is_whole = |copy: &&Copy| copy.offsets.end <= end && copy.agrees_until(epochs, offset) == copy.offsets.end;
        let covering = self.around(offset).filter(|copy| copy.serves(epochs, offset)).filter(is_whole);
        covering.max_by_key(|copy| (self.is_healthy(copy), copy.offsets.end))
    }

    /// Every copy from which a reader could get one of these offsets, with the part of them that it serves.
    pub fn overlapping(&self, epochs: Epochs<'_>, offsets: OffsetRange) -> impl Iterator<Item = (&Copy, OffsetRange)> {
        let from = (Offset(offsets.start.0.saturating_sub(self.longest)), Uuid([0; 16]));
        self.copies.range(from..(offsets.end, Uuid([0; 16]))).filter_map(move |(_, copy)| {
            let start = copy.offsets.start.max(offsets.start);
            copy.serves(epochs, start).then(|| (copy, start..copy.agrees_until(epochs, start).min(offsets.end)))
        })
    }

    /// The copy with the record before `offset`, which is of `epoch`. Of several, the one that ends first: a copy that
    /// ends later may have other records than the log there.
    #[must_use]
    pub fn last_before(&self, epoch: LeaderEpoch, offset: Offset) -> Option<&Copy> {
        let last = offset.plus(-1);
        let serving = self.around(last).filter(|copy| copy.serves(&[(epoch, Offset::ZERO)], last));
        serving.min_by_key(|copy| (self.is_missing(copy), copy.offsets.end))
    }

    /// The copies that may have the record before `copy` in a log with these epochs, the healthy ones first. Without
    /// `epochs`, they may be of different logs.
    #[must_use]
    pub fn predecessors(&self, epochs: Epochs<'_>, copy: &Copy) -> Vec<(&Copy, Option<LeaderEpoch>)> {
        let (last, first_epoch) = (copy.offsets.start.plus(-1), copy.epochs.first().map(|(epoch, _)| *epoch));
        let serving = self.around(last).filter(|other| other.serves(epochs, last));
        let serving = serving.map(|other| (other, epoch_at(&other.epochs, last)));
        let mut found: Vec<_> = serving.filter(|(_, epoch)| *epoch <= first_epoch).collect();
        found.sort_by_key(|(other, _)| (!self.is_healthy(other), other.offsets.end));
        found
    }

    /// The complete copy with the last record of the newest leader epoch, among those that `is_valid`.
    #[must_use]
    pub fn newest(&self, is_valid: impl Fn(&Copy) -> bool) -> Option<&Copy> {
        let complete = self.copies.values().filter(|copy| copy.state == State::Copied && is_valid(copy));
        complete.max_by_key(|copy| (copy.epochs.last().map(|(epoch, _)| *epoch), copy.offsets.end))
    }

    /// The first offset from which the complete copies have everything up to `last`.
    #[must_use]
    pub fn start(&self, epochs: Epochs<'_>, last: Offset) -> Offset {
        let before = self.copies.range(..(last, Uuid([0; 16]))).map(|((start, _), _)| *start);
        before.rev().fold(last, |start, at| {
            // Disputed records belong to the log, too.
            let reaches = self.candidates(epochs, at).any(|serving| serving.until >= start);
            if reaches { at } else { start }
        })
    }

    /// Those that may have the record at `offset`.
    fn around(&self, offset: Offset) -> impl Iterator<Item = &Copy> {
        let from = (Offset(offset.0.saturating_sub(self.longest)), Uuid([0; 16]));
        let until = (offset, Uuid([u8::MAX; 16]));
        self.copies.range(from..=until).map(|(_, copy)| copy)
    }

    /// The first of these offsets of a log that no copy [covers](Self::covering), or their end.
    #[must_use]
    pub fn copied(&self, epochs: Epochs<'_>, offsets: OffsetRange) -> Offset {
        let mut at = offsets.start;
        while let Some(copy) = self.covering(epochs, at, offsets.end).filter(|copy| self.is_healthy(copy)) {
            at = copy.offsets.end;
        }
        at
    }

    /// The last offset of the log that is in a complete copy, or was in one if all have been deleted.
    #[must_use]
    pub fn last(&self, epochs: Epochs<'_>) -> Option<Offset> {
        let serving = self.copies.values().filter(|copy| copy.serves(epochs, copy.offsets.start));
        let end = serving.map(|copy| copy.agrees_until(epochs, copy.offsets.start)).max();
        Some(end.unwrap_or(self.deleted)).filter(|end| *end > Offset::ZERO).map(|end| end.plus(-1))
    }

    /// Whether retention has deleted the copy of an offset that none [serves](Self::serving). The log start offset is
    /// then about to pass it: this replica may have become the leader before it heard of the new one.
    #[must_use]
    pub fn is_expired(&self, offset: Offset) -> bool {
        offset < self.deleted
    }

    /// Where the log should begin, because older records exceed its retention.
    ///
    /// # Arguments
    /// - `start`: where it begins now.
    /// - `local`: the segments on the disk, oldest first.
    /// - `until`: the high watermark. Uncommitted records stay.
    #[must_use]
    pub fn expired(
        &self,
        epochs: Epochs<'_>,
        start: Offset,
        local: &[Segment],
        retention: Retention,
        until: Offset,
        now: Timestamp,
    ) -> Offset {
        let pieces_from = |at| Pieces { copies: self, epochs, local, at };
        // A former leader may have died before it had announced all deletions, which are recorded in any order.
        let early = pieces_from(start).take_while(|piece| piece.offsets.end <= self.deleted.min(until));
        let last_deleted = early.filter(|piece| matches!(piece.content, Content::Deleted)).last();
        let start = last_deleted.map_or(start, |piece| piece.offsets.end);
        let pieces = || pieces_from(start);
        let mut excess = match u64::try_from(retention.bytes) {
            Ok(most) => pieces().map(|piece| piece.size).sum::<u64>().saturating_sub(most),
            Err(_) => 0,
        };
        let mut kept_from = start;
        for piece in pieces() {
            let is_expired = match piece.content {
                Content::Records { newest } => {
                    let is_old = retention.ms >= 0 && now.0.saturating_sub(newest.0) > retention.ms;
                    is_old || piece.size > 0 && piece.size <= excess
                }
                Content::Deleted => true,
                Content::Unknown => continue,
            };
            if piece.offsets.end > until || !is_expired {
                break;
            }
            excess = excess.saturating_sub(piece.size);
            kept_from = piece.offsets.end;
        }
        kept_from
    }

    /// The copies that serve a part of the log and may have markers of aborted transactions, each with the offsets that
    /// it serves. Markers outside of these are in another copy, too, or are not part of the log.
    pub fn with_aborted(&self, epochs: Epochs<'_>, offsets: OffsetRange) -> impl Iterator<Item = (&Copy, OffsetRange)> {
        let mut at = offsets.start;
        std::iter::from_fn(move || {
            while at < offsets.end {
                // Skip what no copy with such markers has.
                let from = (Offset(at.0.saturating_sub(self.longest)), Uuid([0; 16]));
                let mut candidates = self.with_aborted.range(from..).filter_map(|key| self.copies.get(key));
                let next = candidates.find(|copy| copy.offsets.end > at)?;
                let from = at.max(next.offsets.start);
                let Some(Serving { copy, until }) = self.serving(epochs, from) else {
                    // That one is incomplete, or of another log.
                    let later = self.copies.range((from.plus(1), Uuid([0; 16]))..).next()?;
                    at = later.1.offsets.start;
                    continue;
                };
                at = until;
                if copy.has_aborted != Some(false) && from < offsets.end {
                    return Some((copy, from..until.min(offsets.end)));
                }
            }
            None
        })
    }
}

/// A part of a log, for retention.
struct Piece {
    offsets: OffsetRange,
    size: u64,
    content: Content,
}

enum Content {
    Records {
        newest: Timestamp,
    },
    /// Its copies were deleted, but a start that was not saved went back.
    Deleted,
    /// No copy is known, as when retention deleted a segment before its upload. It expires with the next records.
    Unknown,
}

/// The parts of a log: the copies that serve it, and then the segments that have no copy.
struct Pieces<'a> {
    copies: &'a Copies,
    epochs: Epochs<'a>,
    local: &'a [Segment],
    at: Offset,
}

impl Iterator for Pieces<'_> {
    type Item = Piece;

    fn next(&mut self) -> Option<Piece> {
        let at = self.at;
        // Disputed records expire with the newest of their copies.
        let disputed = || self.copies.candidates(self.epochs, at).max_by_key(|serving| serving.copy.newest);
        let piece = if let Some(Serving { copy, until }) = self.copies.serving(self.epochs, at).or_else(disputed) {
            Piece { offsets: at..until, size: copy.size.into(), content: Content::Records { newest: copy.newest } }
        } else if let Some(segment) = self.local.iter().find(|segment| segment.offsets.contains(&at)) {
            Piece {
                offsets: at..segment.offsets.end,
                size: segment.size,
                content: Content::Records { newest: segment.newest },
            }
        } else {
            let mut later = self.copies.copies.range((at.plus(1), Uuid([0; 16]))..);
            let next_copy = later.find(|(_, copy)| copy.state == State::Copied).map(|((start, _), _)| *start);
            let next = next_copy.into_iter().chain(self.local.first().map(|first| first.offsets.start)).min();
            let deleted_to = next.map_or(self.copies.deleted, |next| next.min(self.copies.deleted));
            if deleted_to > at {
                Piece { offsets: at..deleted_to, size: 0, content: Content::Deleted }
            } else {
                Piece { offsets: at..next?, size: 0, content: Content::Unknown }
            }
        };
        (piece.offsets.end > at).then(|| {
            self.at = piece.offsets.end;
            piece
        })
    }
}
