//! The points of the charts. Nothing here outlasts the process.
//!
//! Topic charts are derived from offsets and record timestamps, so they count transaction markers and omit deleted
//! records. Lag and throughput charts come from the console's snapshots.

use std::{collections::VecDeque, ops::Range};

use client::{Admin, admin::OffsetSpec};
use health::Total;
use protocol::{
    sorted::SortedMap,
    types::{Offset, Timestamp, TopicPartition, Uuid},
};
use tools::topic::TopicDescription;

use crate::state::{CachedSnapshot, State, lock};

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const BARS: i64 = 30;

/// The least time between two points of a group.
const POINTS_APART_MS: i64 = 25_000;

/// Nothing is known between points that are further apart.
pub(crate) const GAP_MS: i64 = 150_000;

/// An hour of snapshots, unless forms cause additional ones.
const RATES_MAX: usize = 720;

/// Beyond these, groups get no line, and offsets are asked for again.
const GROUPS_MAX: usize = 2000;
const OFFSETS_MAX: usize = 4096;

/// A broker may read its disk for each partition and bar.
pub(crate) const PARTITIONS_MAX: usize = 500;

/// A record may reach its log some time after it was made.
const SETTLED_MS: i64 = 10_000;

#[derive(Default)]
pub(crate) struct History {
    /// The unread records of groups in the last hour, each with its time.
    pub(crate) lags: SortedMap<String, VecDeque<(i64, i64)>>,
    /// The records per second of all topics between two snapshots, in the last hour.
    pub(crate) rates: VecDeque<(Range<i64>, f64)>,
    /// By topic and time: the sum of its offsets, and whether records from then on may be gone.
    offsets: SortedMap<(Uuid, String, i64), (i64, bool)>,
}

impl History {
    pub(crate) fn add(&mut self, cached: &CachedSnapshot) {
        let snapshot = &cached.report.snapshot;
        let now = snapshot.taken_at.0;
        if let (Some(interval @ 1..=GAP_MS), (rate, true)) = (cached.interval_ms, cached.throughput()) {
            self.rates.push_back((now - interval..now, rate));
        }
        while self.rates.len() > RATES_MAX || self.rates.front().is_some_and(|(span, _)| span.start < now - HOUR_MS) {
            self.rates.pop_front();
        }
        self.lags.retain(|_, points| {
            points.retain(|(at, _)| *at > now - HOUR_MS);
            !points.is_empty()
        });
        for group in &snapshot.groups.all {
            let last = self.lags.get(&group.id).and_then(VecDeque::back);
            if last.map_or(self.lags.len() < GROUPS_MAX, |(at, _)| now - at >= POINTS_APART_MS)
                && let Some(Total { known, is_whole: true }) = snapshot.lag(group, |_| true)
            {
                self.lags.entry(group.id.clone()).or_default().push_back((now, known));
            }
        }
    }
}

/// How many records a topic has got in each of the last steps, the current one included. `None` if a leader is silent.
pub(crate) async fn written(state: &State, admin: &Admin, of: &TopicDescription, step_ms: i64) -> Option<Vec<Total>> {
    let (topic, now) = (&of.topic, client::instant::now().0);
    let place = |index| TopicPartition::new(&topic.name, index);
    let logs = of.iter().map(|(partition, one)| Some((place(partition.index), (one.start?, one.end?))));
    let logs = logs.collect::<Option<SortedMap<_, _>>>()?;
    let mut marks = Vec::new();
    for time in (1 - BARS..=0).map(|step| (now / step_ms + step) * step_ms) {
        let key = (topic.id, topic.name.clone(), time);
        let known = lock(&state.history).offsets.get(&key).copied();
        if let Some(mark) = known {
            marks.push(mark);
            continue;
        }
        let places = logs.keys().map(|partition| (partition.clone(), OffsetSpec::Timestamp(Timestamp(time)))).collect();
        let (found, mut mark) = (admin.list_offsets(&places).await.ok()?, (0, false));
        for (partition, (start, end)) in &logs {
            let at = Some(found.get(partition)?.as_ref().ok()?.offset).filter(|at| *at != Offset::NONE);
            let at = at.map_or(*end, |at| at.min(*end));
            mark = (mark.0 + at.0, mark.1 || at <= *start && start.0 > 0);
        }
        marks.push(mark);
        let offsets = &mut lock(&state.history).offsets;
        if offsets.len() >= OFFSETS_MAX {
            offsets.clear();
        }
        offsets.extend((time < now - SETTLED_MS).then_some((key, mark)));
    }
    marks.push((logs.values().map(|(_, end)| end.0).sum(), false));
    Some(marks.windows(2).map(|two| Total { known: (two[1].0 - two[0].0).max(0), is_whole: !two[0].1 }).collect())
}
