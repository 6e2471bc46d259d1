//! How far a table has come in its topic. Each snapshot says so, so the offsets follow a rollback.
//!
//! Pure: no IO, no clock, no randomness.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use client::consumer::OffsetAndEpoch;
use iceberg::spec::{SnapshotRef, TableMetadata};
use protocol::types::{LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};
use tools_common::table_problem::Cause;

use super::{
    TableError,
    keyed::{Progress, mode_of},
};
use crate::{
    drift::{Drift, Position},
    rows::change::Mode,
};

/// Keys in the summary of a snapshot, and in the properties of the table. The first two are lists by partition.
pub(super) const OFFSETS: &str = "milena.offsets";
const EPOCHS: &str = "milena.epochs";
const MISSED: &str = "milena.missed";
const LEADERS: &str = "milena.leaders";
const DRIFT: &str = "milena.drift";
const MIRRORS: &str = "milena.mirrors";

/// Properties: the sequence number and the id of the snapshot that has the same offsets.
pub(super) const SEQUENCE: &str = "milena.sequence";
pub(super) const SNAPSHOT: &str = "milena.snapshot";

/// A property: the sequence number of the last snapshot that has a drift.
pub(super) const DRIFT_SEQUENCE: &str = "milena.drift.sequence";

/// A property: `--keep` has dropped rows from before this time, in milliseconds.
pub(crate) const DROPPED_BEFORE: &str = "milena.dropped.before";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Offsets {
    /// The next offset of each partition. Its epoch shows whether the log is still the one that was read.
    next: Vec<OffsetAndEpoch>,
    /// By partition: the epoch of the last leader whose log had lost or deleted records.
    leaders: BTreeMap<i32, i32>,
    /// How many offsets were deleted before they were read.
    pub(crate) missed: i64,
    /// The IDs of the topics that started each generation after the first.
    resumed_topics: Vec<String>,
    /// Only in keyed tables.
    pub(crate) keyed: Option<Progress>,
    pub(crate) drift: Drift,
    mirrors: Mirrors,
}

/// What a table needs in order to continue with a mirror of its topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Mirrors {
    /// The ID of the mirror that replaced the topic of the current generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// By the generation that each one started.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    failovers: BTreeMap<i32, Failover>,
    /// By partition: the offset and timestamp of the last producer reset that the table has read.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    resets: BTreeMap<i32, (i64, i64)>,
}

/// A move to a mirror that lacked some of the table's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Failover {
    /// By partition: the offset up to which the mirror had them.
    common_ends: Vec<i64>,
    is_dismissed: bool,
}

/// Which topic has had the record of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    CurrentTopic,
    EarlierTopic,
    /// An earlier topic, whose mirror lacks it. The row may also have been produced again.
    LostInFailover,
}

/// The value of [`OFFSETS`].
#[derive(Deserialize)]
#[serde(untagged)]
enum Encoded {
    FirstGeneration(Vec<i64>),
    /// Earlier releases cannot parse this, on purpose: any commit of theirs would drop the generation, or append to a
    /// keyed table.
    Extended {
        topics: Vec<String>,
        offsets: Vec<i64>,
        keyed: Option<Box<Progress>>,
    },
}

/// The snapshots of `main`, the newest first.
pub(super) fn ancestry(metadata: &TableMetadata) -> impl Iterator<Item = &SnapshotRef> {
    ancestors(metadata, metadata.current_snapshot())
}

/// A snapshot and its ancestors, the newest first.
pub(super) fn ancestors<'a>(
    metadata: &'a TableMetadata,
    head: Option<&'a SnapshotRef>,
) -> impl Iterator<Item = &'a SnapshotRef> {
    let parent = |snapshot: &&SnapshotRef| metadata.snapshot_by_id(snapshot.parent_snapshot_id()?);
    std::iter::successors(head, parent).take(metadata.snapshots().len())
}

impl Offsets {
    /// Those of the newest snapshot that has any. Other engines write none, and may remove the snapshots that have.
    pub(crate) fn of(metadata: &TableMetadata) -> Result<Self, TableError> {
        let mut summaries = ancestry(metadata).map(|snapshot| &snapshot.summary().additional_properties);
        let found = summaries.find(|texts| texts.contains_key(OFFSETS));
        let noted = |key| metadata.properties().get(key).and_then(|text| text.parse::<i64>().ok());
        // Behind more expired snapshots, or if expiry clears the parent, a rollback leaves no trace.
        let bypasses = |(oldest, sequence): (&SnapshotRef, i64)| match oldest.sequence_number().saturating_sub(sequence)
        {
            1 => oldest.parent_snapshot_id().zip(noted(SNAPSHOT)).is_some_and(|(parent, own)| parent != own),
            distance => distance < 0,
        };
        if found.is_none() && ancestry(metadata).last().zip(noted(SEQUENCE)).is_some_and(bypasses) {
            let why =
                "the table was rolled back to a snapshot whose offsets are unknown; roll it forward, or delete it";
            return Err(TableError::Invalid(why.to_owned()));
        }
        let properties = metadata.properties();
        let texts = found.unwrap_or(properties);
        let mut offsets = Self::parse(texts)
            .ok_or_else(|| TableError::Invalid(format!("the table's {OFFSETS} property is missing or corrupt")))?;
        // An earlier release leaves the drift out of its snapshots, and leaves that of the properties as it was.
        if !texts.contains_key(DRIFT) || found.is_none() && noted(DRIFT_SEQUENCE) != noted(SEQUENCE) {
            let outdated = properties.get(DRIFT).and_then(|text| serde_json::from_str(text).ok());
            offsets.drift = offsets.assumed_drift(mode_of(metadata)?, &outdated.unwrap_or_default());
            offsets.mirrors = Mirrors::default();
        }
        Ok(offsets)
    }

    /// The URLs of the files of deleted keys that the table's properties or any of its snapshots list.
    pub(super) fn key_files(metadata: &TableMetadata) -> BTreeSet<String> {
        let summaries = metadata.snapshots().map(|snapshot| &snapshot.summary().additional_properties);
        let progress = summaries.chain([metadata.properties()]).filter_map(|texts| Self::parse(texts)?.keyed);
        progress.flat_map(|progress| progress.deleted_keys.paths().map(str::to_owned).collect::<Vec<_>>()).collect()
    }

    fn parse(texts: &HashMap<String, String>) -> Option<Self> {
        let (resumed_topics, offsets, keyed) = match serde_json::from_str(texts.get(OFFSETS)?).ok()? {
            Encoded::FirstGeneration(offsets) => (Vec::new(), offsets, None),
            Encoded::Extended { topics, offsets, keyed } => (topics, offsets, keyed.map(|progress| *progress)),
        };
        let epochs = texts.get(EPOCHS).map_or(Ok(Vec::new()), |text| serde_json::from_str::<Vec<i32>>(text)).ok()?;
        let epochs = epochs.into_iter().map(LeaderEpoch).chain(std::iter::repeat(LeaderEpoch::NONE));
        let next = offsets.iter().zip(epochs).map(|(offset, epoch)| OffsetAndEpoch { offset: Offset(*offset), epoch });
        let missed = texts.get(MISSED).map_or(Ok(0), |text| text.parse()).ok()?;
        let leaders = texts.get(LEADERS).map_or(Ok(BTreeMap::new()), |text| serde_json::from_str(text)).ok()?;
        let mirrors = texts.get(MIRRORS).map_or(Ok(Mirrors::default()), |text| serde_json::from_str(text)).ok()?;
        let drift = texts.get(DRIFT).map_or(Ok(Drift::default()), |text| serde_json::from_str(text)).ok()?;
        let parsed = Self { next: next.collect(), leaders, missed, resumed_topics, keyed, drift, mirrors };
        offsets.iter().all(|offset| *offset >= 0).then_some(parsed)
    }

    /// Earlier releases recorded some causes, but not where they occurred. `outdated` is the drift before a downgrade.
    fn assumed_drift(&self, mode: Mode, outdated: &Drift) -> Drift {
        let keyed = self.keyed.as_ref();
        let recorded = [
            (Cause::MissedRecords, self.missed > 0),
            (Cause::IncompleteTopic, keyed.is_some() && self.missed == 0 && !self.leaders.is_empty()),
            (Cause::SkippedRecords, keyed.is_some_and(|progress| progress.skipped > 0)),
            (Cause::KeyChanged, keyed.is_some_and(|progress| progress.key_fields.len() > 1)),
            (Cause::TopicReplaced, keyed.is_some() && self.generation() > 0),
        ];
        let inherited = outdated.problems(mode, self.partitions()).into_iter().map(|problem| match problem.cause {
            // The table no longer knows which rows to prune.
            Cause::Failover => Cause::LostRecords,
            cause => cause,
        });
        let has_events = mode == Mode::Debezium && (self.generation() > 0 || self.ends().any(|(_, end)| end.0 > 0));
        let mut drift = Drift::unobserved(self.ends().map(|(partition, _)| partition).filter(|_| has_events));
        for cause in recorded.into_iter().filter_map(|(cause, applies)| applies.then_some(cause)).chain(inherited) {
            let timestamp = keyed.map_or(0, |progress| progress.current_at);
            for (partition, end) in self.ends() {
                // Rows of the current topic are newer than its predecessor's.
                let offset = if cause == Cause::TopicReplaced { 0 } else { end.0 };
                drift.mark_rows(cause, Position { partition, offset, timestamp });
            }
        }
        drift
    }

    pub(super) fn texts(&self) -> [(String, String); 6] {
        let list = |of: fn(&OffsetAndEpoch) -> i64| self.next.iter().map(of).collect::<serde_json::Value>();
        let mut offsets = list(|it| it.offset.0);
        if !self.resumed_topics.is_empty() || self.keyed.is_some() {
            offsets = serde_json::json!({ "topics": self.resumed_topics, "offsets": offsets });
        }
        if let Some(progress) = &self.keyed {
            offsets["keyed"] = serde_json::json!(progress);
        }
        let texts = [
            (OFFSETS, offsets.to_string()),
            (EPOCHS, list(|it| it.epoch.0.into()).to_string()),
            (LEADERS, serde_json::json!(self.leaders).to_string()),
            (MISSED, self.missed.to_string()),
            (DRIFT, serde_json::json!(self.drift).to_string()),
            (MIRRORS, serde_json::json!(self.mirrors).to_string()),
        ];
        texts.map(|(key, text)| (key.to_owned(), text))
    }

    /// How often the table was resumed. These offsets say nothing about rows with a lower `kafka_generation`: those
    /// come from an earlier topic, and are older than every record of the current one.
    pub(crate) fn generation(&self) -> i32 {
        self.resumed_topics.len() as i32
    }

    /// The IDs of the topics that the table was resumed with, oldest first. The offsets belong to the last one.
    pub(super) fn later_topics(&self) -> impl Iterator<Item = &String> {
        self.resumed_topics.iter().chain(&self.mirrors.topic)
    }

    #[inline]
    pub(super) fn origin(&self, generation: i32, partition: i32, offset: i64) -> Origin {
        for later in generation.max(0).saturating_add(1)..=self.generation() {
            let Some(failover) = self.mirrors.failovers.get(&later) else { return Origin::EarlierTopic };
            if failover.common_ends.get(partition as usize).is_none_or(|end| offset >= *end) {
                return if failover.is_dismissed { Origin::EarlierTopic } else { Origin::LostInFailover };
            }
        }
        Origin::CurrentTopic
    }

    /// Starts at offset 0 of another topic, so that records it has already deleted count as missed.
    pub(super) fn next_generation(&self, topic_id: String) -> Self {
        let resumed_topics = self.resumed_topics.iter().cloned().chain([topic_id]).collect();
        Self {
            resumed_topics,
            missed: self.missed,
            keyed: self.keyed.as_ref().map(Progress::resumed),
            drift: self.drift.for_new_topic(),
            mirrors: Mirrors { failovers: self.mirrors.failovers.clone(), ..Mirrors::default() },
            ..Self::default()
        }
    }

    /// Continues at these offsets of a mirror, whose leader epochs are its own. If they go backward, the table has rows
    /// whose offsets will be reused, so a new generation starts.
    pub(super) fn in_mirror(&self, topic_id: String, common_ends: &[i64]) -> Self {
        let own = self.all();
        assert!(own.len() == common_ends.len() && own.iter().zip(common_ends).all(|(own, end)| end <= own));
        let next = common_ends.iter().map(|end| Offset(*end).into()).collect();
        let mut moved = Self { next, leaders: BTreeMap::new(), ..self.clone() };
        moved.mirrors.resets.retain(|partition, (offset, _)| common_ends.get(*partition as usize) > Some(&*offset));
        moved.mirrors.topic = Some(topic_id);
        if own != common_ends {
            moved.resumed_topics.extend(moved.mirrors.topic.take());
            let failover = Failover { common_ends: common_ends.to_vec(), is_dismissed: false };
            moved.mirrors.failovers.insert(moved.generation(), failover);
        }
        moved
    }

    pub(super) fn add_producer_reset(&mut self, at: Position) {
        self.mirrors.resets.insert(at.partition, (at.offset, at.timestamp));
    }

    pub(super) fn producer_resets(&self) -> impl Iterator<Item = (i32, (i64, i64))> {
        self.mirrors.resets.iter().map(|(partition, reset)| (*partition, *reset))
    }

    pub(super) fn dismiss_problems(&mut self) {
        self.drift.dismiss();
        self.mirrors.failovers.values_mut().for_each(|failover| failover.is_dismissed = true);
    }

    /// How many partitions the table knows. The topic may have more.
    pub(super) fn partitions(&self) -> usize {
        self.next.len()
    }

    /// The next offset of each partition.
    pub(super) fn all(&self) -> Vec<i64> {
        self.next.iter().map(|next| next.offset.0).collect()
    }

    /// Each partition and its next offset. It includes the first, even if nothing was read since the table was resumed.
    pub(super) fn ends(&self) -> impl Iterator<Item = (i32, Offset)> + use<> {
        let ends = (0..self.next.len().max(1) as i32).map(|partition| (partition, self.get(partition).offset));
        ends.collect::<Vec<_>>().into_iter()
    }

    /// A partition that is newer than the table begins at 0.
    pub(crate) fn get(&self, partition: i32) -> OffsetAndEpoch {
        self.next.get(partition as usize).copied().unwrap_or(Offset::ZERO.into())
    }

    /// The log of an older leader lacks records of the table, or has those that were lost.
    pub(crate) fn leader_min(&self, partition: i32) -> LeaderEpoch {
        self.leaders
            .get(&partition)
            .map_or(LeaderEpoch::NONE, |epoch| LeaderEpoch(*epoch))
            .max(self.get(partition).epoch)
    }

    /// Goes to a place in the log of a leader that it has not come to by reading.
    pub(super) fn seek(&mut self, partition: i32, to: OffsetAndEpoch, leader: LeaderEpoch) {
        self.leaders.insert(partition, leader.max(self.leader_min(partition)).0);
        self.set(partition, to);
    }

    pub(super) fn set(&mut self, partition: i32, next: OffsetAndEpoch) {
        let Ok(index) = usize::try_from(partition) else { return };
        if index >= self.next.len() {
            self.next.resize(index + 1, Offset::ZERO.into());
        }
        self.next[index] = next;
    }
}
