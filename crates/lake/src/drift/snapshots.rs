//! Finds the start and the end of Debezium's latest snapshot in each partition.
//!
//! Debezium marks a table's first and last event, but a table with a single row gets only one of the two markers. The
//! position in the database's log is only a hint: two snapshots can share one, and the threads of a parallel snapshot
//! can each have their own. In doubt, a snapshot is taken to start earlier and not to have ended, so that pruning
//! deletes fewer rows.
//!
//! Some snapshots follow each other without any marker. Only a repeated key reveals them, because a snapshot has each
//! key once. The caller has the rows, so it finds the repeated keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Mark, Position};
use crate::rows::event::{Marker, SnapshotEvent};

/// Consecutive snapshot events in one partition. It spans several snapshots if their markers went to other partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    /// The offsets of its first and its latest event.
    start: i64,
    #[serde(default)]
    latest: i64,
    /// The database position of its latest event, and the offset from which all events have had it.
    source_position: String,
    position_start: i64,
    /// No snapshot survives a restart of the connector, so an event with another value starts a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    connector_run: Option<u32>,
    /// The timestamps of its first and its latest event.
    started_at: i64,
    ended_at: i64,
    /// When the snapshot before it ended, as far as its partition shows.
    previous_end: Option<i64>,
    first_marker: Marker,
    /// Whether its latest event has the last marker.
    has_last: bool,
    /// Why the records directly before it are unknown, if they are.
    gap: Option<Gap>,
    /// Whether another kind of record has followed.
    is_closed: bool,
    /// The timestamp of the first streamed event that has followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    streamed_at: Option<i64>,
    /// Whether the next snapshot could pass for the rest of this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    may_end_unnoticed: bool,
    /// The timestamp of the latest event that must belong to an earlier snapshot whose end may be unknown: its key came
    /// again, or a first marker followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    superseded: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Gap {
    /// The topic no longer had them, and a [`Mark`] tells since when.
    Missing,
    /// An earlier release has synced them.
    Unobserved,
}

impl Run {
    /// Whether its snapshot has finished, or was interrupted before the given run of the connector.
    fn is_over(&self, connector_run: Option<u32>) -> bool {
        self.has_last || self.connector_run != connector_run
    }

    /// When its partition's latest snapshots ended, given the timestamp of the topic's `latest` snapshot event.
    fn ends(&self, connector_run: Option<u32>, latest: i64) -> impl Iterator<Item = i64> {
        // MongoDB's connector may mark no end, but it streams only between snapshots. The snapshot events that share
        // a streamed event's millisecond can be on either side, so they count as the later snapshot's.
        let streamed = self.streamed_at.filter(|at| self.first_marker == Marker::Unmarked && *at < latest);
        let end = self.is_over(connector_run).then_some(self.ended_at).or(streamed.map(|at| at.saturating_sub(1)));
        self.previous_end.into_iter().chain(end)
    }

    fn extend(&mut self, at: Position, event: SnapshotEvent<'_>) {
        if self.source_position != event.position {
            (self.source_position, self.position_start) = (event.position.to_owned(), at.offset);
        }
        (self.latest, self.ended_at, self.has_last) = (at.offset, at.timestamp, event.marker == Marker::Last);
        // MongoDB's connector marks only the end of its last collection, and only the run ID shows a restart.
        self.may_end_unnoticed |= event.marker == Marker::Unmarked || event.connector_run.is_none();
    }

    /// Whether its snapshot may have ended with its latest event, although nothing shows that.
    fn is_open_ended(&self) -> bool {
        self.may_end_unnoticed && !self.has_last && !self.is_closed
    }

    fn close(&mut self, streamed_at: Option<i64>) {
        self.is_closed = true;
        self.streamed_at = self.streamed_at.or(streamed_at);
    }

    /// Without the first marker, an event can only start a snapshot if it is known not to continue one.
    fn may_start_snapshot(&self) -> bool {
        self.first_marker == Marker::First || self.first_marker != Marker::Middle && self.gap != Some(Gap::Unobserved)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Snapshots {
    /// The latest of each partition.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    runs: BTreeMap<i32, Run>,
    /// The partitions that have had no event since a gap.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    gaps: BTreeMap<i32, Gap>,
    /// The source table of the latest event.
    #[serde(skip_serializing_if = "Option::is_none")]
    table: Option<String>,
    /// It is never cleared, because pruning could then delete the rows of the other tables.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) combines_tables: bool,
}

impl Snapshots {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `table` is empty if the record does not name one, and `event` is `None` outside of snapshots.
    pub(super) fn observe(&mut self, at: Position, table: &str, event: Option<SnapshotEvent<'_>>) {
        let (is_next_table, gap) = (self.note_table(table), self.gaps.remove(&at.partition));
        let run = self.runs.get_mut(&at.partition);
        let Some(event @ SnapshotEvent { marker, position, connector_run }) = event else {
            // An undecodable record names no table, and may be a snapshot event.
            return run.into_iter().for_each(|run| run.close((!table.is_empty()).then_some(at.timestamp)));
        };
        // A retried batch repeats earlier timestamps, and its originals are not a previous snapshot.
        let ends = run.iter().flat_map(|run| run.ends(connector_run, at.timestamp));
        let previous_end = ends.filter(|end| *end < at.timestamp).max();
        let is_over = run.as_ref().is_some_and(|run| run.is_over(connector_run));
        let starts_snapshot = (marker == Marker::First || is_over) && !is_next_table;
        if let Some(run) = run.filter(|run| !run.is_closed && !starts_snapshot) {
            return run.extend(at, event);
        }
        // If nothing has ended the previous run, those of other partitions may continue across this start.
        let open = self.runs.get(&at.partition).filter(|run| run.is_open_ended() && !self.combines_tables);
        let superseded = open.map(|run| run.ended_at).filter(|end| *end < at.timestamp);
        let mut run = Run {
            start: at.offset,
            latest: at.offset,
            source_position: position.to_owned(),
            position_start: at.offset,
            connector_run,
            started_at: at.timestamp,
            ended_at: at.timestamp,
            previous_end,
            first_marker: marker,
            has_last: false,
            gap,
            is_closed: false,
            streamed_at: None,
            may_end_unnoticed: false,
            superseded,
        };
        run.extend(at, event);
        self.runs.insert(at.partition, run);
    }

    /// Whether the record that was just observed is in a run that only a repeated key may show to span two snapshots.
    pub(super) fn needs_key_check(&self, at: Position) -> bool {
        self.runs.get(&at.partition).is_some_and(|run| run.may_end_unnoticed && run.latest == at.offset)
    }

    /// No record with a lower timestamp matters to [`Self::observe_repeated_key`].
    pub(super) fn key_check_start(&self, partition: i32) -> Option<i64> {
        let run = self.runs.get(&partition).filter(|run| run.may_end_unnoticed)?;
        Some(run.superseded.map_or(run.started_at, |known| run.started_at.max(known.saturating_add(1))))
    }

    /// A snapshot event with this timestamp has the key of an `earlier` record in its partition.
    pub(super) fn observe_repeated_key(&mut self, earlier: Position, timestamp: i64) {
        // A producer's retry keeps the timestamp. The offset alone may be that of a record that the log has lost.
        if let Some(run) = self.runs.get_mut(&earlier.partition).filter(|run| run.may_end_unnoticed)
            && earlier.offset >= run.start
            && (run.started_at..timestamp).contains(&earlier.timestamp)
        {
            run.superseded = run.superseded.max(Some(earlier.timestamp));
        }
    }

    /// Assumes that the events that have continued a run of an `earlier` state repeat its keys.
    pub(super) fn assume_repeated_keys(&mut self, earlier: &Self, partition: i32) {
        if let Some(known) = earlier.runs.get(&partition).filter(|run| run.is_open_ended())
            && let Some(run) = self.runs.get_mut(&partition)
            && run.start == known.start
            && run.latest > known.latest
        {
            run.superseded = run.superseded.max(Some(known.ended_at));
        }
    }

    /// Returns whether it differs from the previous one.
    fn note_table(&mut self, table: &str) -> bool {
        if table.is_empty() || self.table.as_deref() == Some(table) {
            return false;
        }
        let is_next = self.table.replace(table.to_owned()).is_some();
        self.combines_tables |= is_next;
        is_next
    }

    /// Records are missing before this position, so a run that started earlier does not continue.
    pub(super) fn interrupt(&mut self, at: Position) {
        if self.runs.get(&at.partition).is_none_or(|run| run.start < at.offset) {
            self.forget_partition(at.partition);
            self.gaps.entry(at.partition).or_insert(Gap::Missing);
        }
    }

    pub(super) fn set_unobserved(&mut self, partition: i32) {
        self.gaps.insert(partition, Gap::Unobserved);
    }

    pub(super) fn forget_partition(&mut self, partition: i32) {
        self.runs.remove(&partition);
    }

    /// Keeps only what is known about the source tables.
    pub(super) fn forget(&mut self) {
        (self.runs, self.gaps) = Default::default();
    }

    /// Adopts what another instance has observed in one partition. The two may have checked different keys.
    pub(super) fn merge(&mut self, other: &Self, partition: i32) {
        let own = self.runs.remove(&partition);
        if let Some(run) = other.runs.get(&partition) {
            let superseded = own.filter(|own| own.start == run.start).and_then(|own| own.superseded);
            self.runs.insert(partition, Run { superseded: superseded.max(run.superseded), ..run.clone() });
        }
        self.combines_tables |= other.combines_tables;
        other.table.iter().for_each(|table| _ = self.note_table(table));
    }

    pub(super) fn latest(&self) -> Option<Snapshot<'_>> {
        let all = || self.runs.iter().map(|(partition, run)| (*partition, run));
        let (partition, newest) = all().max_by_key(|(_, run)| run.started_at)?;
        let latest = self.runs.values().map(|run| run.ended_at).max()?;
        let others = || all().filter(move |(other, _)| *other != partition).map(|(_, run)| run);
        // The last marker alone is the snapshot of a single row, unless it may end what another partition has begun.
        let earlier_end =
            others().flat_map(|run| run.ends(newest.connector_run, latest)).chain(newest.previous_end).max();
        let is_alone = earlier_end <= Some(newest.started_at) && others().all(|run| Some(run.ended_at) <= earlier_end);
        if newest.first_marker == Marker::Last && is_alone {
            let (runs, has_both_ends) = ([(partition, newest)].into(), newest.may_start_snapshot() && newest.has_last);
            let (started_at, previous_end) = (newest.started_at, earlier_end.filter(|end| *end < newest.started_at));
            return Some(Snapshot { runs, started_at, previous_end, has_both_ends, has_first_marker: false });
        }
        let may_be_first = |run: &&Run| run.first_marker != Marker::Last && run.may_start_snapshot();
        let first = self.runs.values().filter(may_be_first).max_by_key(|run| run.started_at);
        let start = first.or_else(|| self.runs.values().min_by_key(|run| run.started_at))?;
        // The run may have begun in an earlier snapshot, which ended in another partition. If the connector marks first
        // events, only another marker shows that, because `LogAppendTime` can put an event after its last marker.
        let ends = || self.runs.values().flat_map(|run| run.ends(newest.connector_run, latest));
        let limit = match start.first_marker {
            Marker::First => ends().fold(start.started_at, i64::max),
            _ => latest,
        };
        let previous_end = ends().filter(|end| *end < limit).max();
        let has_first_marker = start.first_marker == Marker::First && previous_end < Some(start.started_at);
        let started_at = previous_end.map_or(start.started_at, |end| start.started_at.max(end + 1));
        let is_alike =
            |run: &Run| (&run.source_position, run.connector_run) == (&start.source_position, start.connector_run);
        let is_part =
            |run: &Run| Some(run.ended_at) > previous_end && (run.ended_at >= start.started_at || is_alike(run));
        let is_end = |run: &Run| run.has_last && run.ended_at >= newest.started_at.max(started_at);
        // Whatever came before it, a run that continues after an end has the start of the next snapshot.
        let has_start = first.is_some() || start.first_marker == Marker::Unmarked && started_at > start.started_at;
        let has_both_ends = has_start && self.runs.values().any(is_end);
        let runs = all().filter(|(_, run)| is_part(run)).collect();
        let snapshot = Snapshot { runs, started_at, previous_end, has_both_ends, has_first_marker };
        let is_merged = snapshot.spans_superseded_events() || snapshot.spans_first_markers() && !self.combines_tables;
        Some(if is_merged { snapshot.in_doubt() } else { snapshot })
    }
}

/// The runs that may belong to the latest snapshot. One of an earlier snapshot only makes fewer rows stale.
#[derive(Debug)]
pub(super) struct Snapshot<'a> {
    runs: BTreeMap<i32, &'a Run>,
    /// The timestamp of its first event. Without a first marker, that of the partition that started last.
    pub(super) started_at: i64,
    /// The timestamp of an earlier snapshot's last event. It divides a run that spans both.
    pub(super) previous_end: Option<i64>,
    pub(super) has_both_ends: bool,
    /// Without it, the events may be only the end of a snapshot, which a producer's retry has repeated.
    pub(super) has_first_marker: bool,
}

impl Snapshot<'_> {
    /// Whether it has events from both sides of a start that one partition has revealed, and no known end explains.
    fn spans_superseded_events(&self) -> bool {
        let start = self.earliest_time();
        let starts_within = |run: &Run| run.superseded >= Some(start) || run.started_at > start;
        self.runs.values().any(|run| run.superseded > self.previous_end && starts_within(run))
    }

    /// Whether several partitions have had a first marker since the last known end.
    fn spans_first_markers(&self) -> bool {
        let is_first = |run: &&&Run| run.first_marker == Marker::First && Some(run.started_at) > self.previous_end;
        self.runs.values().filter(is_first).count() > 1
    }

    /// For runs that span several snapshots. Nothing shows where the latest one starts in each partition, so all of
    /// their rows are in doubt until the next one.
    fn in_doubt(self) -> Self {
        Self { previous_end: Some(self.latest_time()), has_both_ends: false, ..self }
    }

    /// Whether all of the snapshot came after a mark.
    pub(super) fn follows(&self, mark: Mark) -> bool {
        let is_later = mark.at.timestamp < self.started_at;
        match self.runs.get(&mark.at.partition).filter(|run| run.ended_at >= self.started_at) {
            Some(run) if run.start < mark.at.offset => is_later && mark.at.offset <= run.position_start,
            Some(run) if mark.is_gap() && (run.gap.is_some() || run.start == mark.at.offset) => {
                run.first_marker == Marker::First || is_later
            }
            Some(_) => true,
            None => is_later,
        }
    }

    /// By partition: the rows below the first offset are older than the snapshot, and those from the second on are not.
    pub(super) fn starts(&self) -> impl Iterator<Item = (i32, i64, i64)> {
        self.runs.iter().map(|(partition, run)| {
            let is_start = run.first_marker == Marker::First && run.started_at == self.started_at;
            (*partition, run.start, if is_start { run.start } else { run.position_start })
        })
    }

    /// No event of the snapshot is older. With `LogAppendTime`, even the first marker need not be the oldest.
    pub(super) fn earliest_time(&self) -> i64 {
        let earliest = self.runs.values().map(|run| run.started_at).fold(self.started_at, i64::min);
        self.previous_end.map_or(earliest, |end| earliest.max(end + 1))
    }

    /// A streamed event before this time precedes all of the snapshot, during which the connector does not stream.
    pub(super) fn streamed_before(&self) -> i64 {
        let is_start_known = self.runs.values().any(|run| run.started_at == self.started_at);
        let end = self.runs.values().filter(|run| run.has_last).map(|run| run.ended_at).max();
        end.filter(|_| !is_start_known).unwrap_or(self.started_at)
    }

    pub(super) fn latest_time(&self) -> i64 {
        self.runs.values().map(|run| run.ended_at).fold(self.started_at, i64::max)
    }
}
