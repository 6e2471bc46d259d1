//! A `read_committed` consumer without state: it fetches the group's offset, reads from there, and commits.
//!
//! It also fetches the group's offset in the cluster where it does not consume, because the group could move there at
//! any time.

use metadata::mirror::TopicState;
use protocol::{
    ErrorCode,
    messages::{
        fetch::FetchRequest,
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestTopic},
    },
    types::{LeaderEpoch, Offset},
};

use super::{
    GROUP, MS, NAMES, PARTITIONS, Regions, Side, TOPIC,
    actor::{Action, Actor, Input, Target, is_retriable},
};
use crate::{
    clients::auditor::{FETCH, fetch_committed, read_committed},
    world::requests::answer,
};

const PACE_NS: u64 = 1500 * MS;
const OFFSET_FETCH: i16 = 7;
const OFFSET_COMMIT: i16 = 8;

/// A group, a topic and a partition.
pub(super) type Position = (&'static str, &'static str, usize);

pub(super) const fn group_in(partition: usize) -> Position {
    (GROUP, TOPIC, partition)
}

/// Like `read_committed` consumers and `milena mirror recover`, it asks for a stable offset.
pub(super) fn fetch_offset(side: Side, (group, topic, partition): Position) -> Action {
    let topics = Some(vec![OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![partition as i32] }]);
    let request = OffsetFetchRequest { group_id: group.into(), topics, require_stable: true, ..Default::default() };
    Action::send(side, Target::GroupCoordinator(group), &request, OFFSET_FETCH)
}

/// The committed offset, which is -1 if there is none. `None` after a retriable error.
pub(super) fn fetched_offset(frame: &[u8]) -> Result<Option<i64>, String> {
    let response = answer::<OffsetFetchRequest<'_>>(frame, OFFSET_FETCH)?;
    if !succeeded("OffsetFetch", response.error_code)? {
        return Ok(None);
    }
    let partition = &response.topics[0].partitions[0];
    Ok(succeeded("OffsetFetch", partition.error_code)?.then_some(partition.committed_offset.0))
}

pub(super) fn commit_offset(side: Side, (group, topic, partition): Position, offset: i64) -> Action {
    let partitions = vec![OffsetCommitRequestPartition {
        partition_index: partition as i32,
        committed_offset: Offset(offset),
        ..Default::default()
    }];
    let topics = vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    Action::send(side, Target::GroupCoordinator(group), &request, OFFSET_COMMIT)
}

pub(super) fn is_committed(frame: &[u8]) -> Result<bool, String> {
    let response = answer::<OffsetCommitRequest<'_>>(frame, OFFSET_COMMIT)?;
    succeeded("OffsetCommit", response.topics[0].partitions[0].error_code)
}

pub(super) fn succeeded(api: &str, code: ErrorCode) -> Result<bool, String> {
    if code.is_none() || is_retriable(code) { Ok(code.is_none()) } else { Err(format!("{api} fails with {code:?}")) }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    FetchOffset,
    Fetch(i64),
    Commit(i64),
}

#[derive(Debug, Default)]
pub(super) struct Consumer {
    side: Side,
    partition: usize,
    stage: Stage,
    /// The partitions of each cluster whose committed offset was verified after the faults.
    is_verified: [[bool; PARTITIONS]; 2],
}

impl Consumer {
    fn begin(&mut self, regions: &mut Regions) -> Option<Action> {
        let anywhere = regions.rng.usize(..2);
        self.side = regions.consumer_side.filter(|_| !regions.is_ending && regions.rng.bool()).unwrap_or(anywhere);
        self.partition = regions.rng.usize(..PARTITIONS);
        if regions.is_ending {
            let mut all = (0..2).flat_map(|side| (0..PARTITIONS).map(move |partition| (side, partition)));
            (self.side, self.partition) = all.find(|(side, partition)| !self.is_verified[*side][*partition])?;
        }
        self.stage = Stage::FetchOffset;
        regions.clusters[self.side].has_topic().then(|| fetch_offset(self.side, group_in(self.partition)))
    }

    /// Returns the next request, if the cycle continues.
    fn accept(&mut self, frame: &[u8], regions: &mut Regions) -> Result<Option<Action>, String> {
        let Self { side, partition, .. } = *self;
        // `recover` lowers the group's offsets, which needs the group to be stopped.
        let is_active =
            regions.consumer_side == Some(side) && regions.clusters[side].state() != Some(TopicState::LogAlignment);
        match self.stage {
            Stage::FetchOffset => {
                let Some(offset) = fetched_offset(frame)? else { return Ok(None) };
                regions.note(side, format_args!("the group's offset in {TOPIC}-{partition} is {offset}"));
                regions.ledger.check_committed_offset(side, partition, offset)?;
                self.is_verified[side][partition] = regions.is_ending;
                let position = offset.max(regions.ledger.log(side, partition).start);
                self.stage = Stage::Fetch(position);
                let request = fetch_committed(TOPIC, partition, LeaderEpoch::NONE, position);
                Ok(is_active.then(|| Action::send(side, Target::Leader(TOPIC, partition), &request, FETCH)))
            }
            Stage::Fetch(from) => {
                let response = answer::<FetchRequest<'_>>(frame, FETCH)?;
                let (data, mut position) = (&response.responses[0].partitions[0], from);
                if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE || !succeeded("Fetch", data.error_code)? {
                    return Ok(None);
                }
                read_committed(&mut position, data, |offset, value| {
                    regions.ledger.consume(side, partition, offset, value)
                })?;
                self.stage = Stage::Commit(position);
                Ok((is_active && position > from).then(|| commit_offset(side, group_in(partition), position)))
            }
            Stage::Commit(offset) => {
                if is_committed(frame)? {
                    regions.note(side, format_args!("the group commits {TOPIC}-{partition}:{offset}"));
                }
                Ok(None)
            }
        }
    }
}

impl Actor for Consumer {
    fn step(&mut self, input: Input, regions: &mut Regions) -> Result<Action, String> {
        let request = match input {
            Input::Timer => self.begin(regions),
            Input::NoResponse => None,
            Input::Response(frame) => self
                .accept(&frame, regions)
                .map_err(|what| format!("{}, {TOPIC}-{}: {what}", NAMES[self.side], self.partition))?,
        };
        regions.is_consuming = request.is_some() && self.stage != Stage::FetchOffset;
        Ok(request.unwrap_or(Action::Sleep(PACE_NS)))
    }

    fn pending(&self, _: &Regions) -> Option<String> {
        self.is_verified.as_flattened().contains(&false).then(|| "the group's offsets are unavailable".to_owned())
    }
}
