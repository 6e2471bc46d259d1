//! An operator who issues whichever commands of `milena mirror` the states of both topics allow, as the
//! IncrementalAlterConfigs requests that the CLI sends. After the faults, it resumes and recovers what it can.

use std::collections::VecDeque;

use metadata::mirror::{
    MirrorConfig, TOPIC_CONFIG, TopicMirror, TopicState, Truncation, config_name, keys,
    readiness::{Next, PlannedStop},
};
use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        fetch::FetchRequest,
        incremental_alter_configs::IncrementalAlterConfigsRequest,
    },
    types::{LeaderEpoch, Offset},
};

use super::{
    A, B, Cleanup, GROUP, MIRRORS, MS, NAMES, PARTITIONS, Regions, SECOND, Side, TOPIC,
    actor::{Action, Actor, BACKOFF_NS, Input, Target},
    consumer::{commit_offset, fetch_offset, fetched_offset, group_in, is_committed},
    other,
};
use crate::{
    clients::auditor::{FETCH, fetch_committed},
    random::pick,
    world::requests::{alter_configs, answer},
};

const POLL_NS: u64 = 600 * MS;
const PACE_NS: u64 = 4 * SECOND;

/// A throttled mirror is left alone for so long at first. Otherwise it would hardly ever copy offsets while it lags.
const LAGGING_NS: u64 = 14 * SECOND;

/// `--timeout` of a planned stop, while there are faults.
const STOP_TIMEOUT_NS: u64 = 25 * SECOND;

/// A step of a command.
#[expect(clippy::large_enum_variant, reason = "an operator has a handful of them")]
#[derive(Clone, Debug)]
enum Step {
    /// Creates the mirror unless it exists, or removes its rate limit once the faults have ended.
    Configure,
    /// Changes `milena.mirror` from one value to another.
    Change(Option<TopicMirror>, Option<TopicMirror>),
    /// Stops the source's producers, unless its topic is read-only, and the group.
    StopClients,
    /// Reads the group's offset at the source.
    NoteOffset(usize),
    /// Waits until a planned stop is safe.
    CatchUp {
        deadline_ns: u64,
        stop: PlannedStop,
    },
    /// Waits for the end of a planned stop, and checks that it has left no record behind.
    VerifyRecords,
    /// Checks that the group resumes where it had stopped.
    VerifyOffset(usize),
    /// Finds the aborted transactions that a cut reopens. The source may have committed them. If a hole keeps it
    /// from reading at `offset`, it steps back as far as `earliest`.
    FindReopened {
        partition: usize,
        offset: Offset,
        earliest: Option<Offset>,
    },
    /// Reads the group's offset, to see whether it is above a cut.
    CompareOffset(usize, Offset),
    LowerOffset(usize, Offset),
    DeleteRecords(usize),
}

#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The cluster that the current command goes to.
    side: Side,
    steps: VecDeque<Step>,
    /// The group's offsets at the source before a planned stop.
    offsets: [i64; PARTITIONS],
    /// Whether the group may resume before those offsets.
    may_repeat_input: bool,
    /// Whether it has decided about a last planned stop after the faults.
    has_ended: bool,
}

fn has_config(regions: &Regions, side: Side, key: &str) -> bool {
    let defaults = MirrorConfig::defaults(&regions.clusters[side].image.1);
    defaults.is_some_and(|defaults| defaults.get(config_name(MIRRORS[side], key).as_str()).is_some())
}

fn needs_config(regions: &Regions, side: Side) -> bool {
    !has_config(regions, side, keys::BOOTSTRAP_SERVERS)
        || regions.is_ending && has_config(regions, side, keys::MAX_BYTES_PER_SECOND)
}

fn transition(regions: &Regions, side: Side, state: TopicState) -> Step {
    let current = regions.clusters[side].mirror.clone();
    let next = match &current {
        Some(current) if state == TopicState::Stopping => current.stopping(),
        Some(current) if state != TopicState::LogAlignment => current.next(state),
        current => TopicMirror::joining(current.as_ref(), MIRRORS[side]),
    };
    Step::Change(current, Some(next))
}

/// Whether the topic has moved on from `known` without a command.
fn has_moved_on(regions: &Regions, side: Side, known: &TopicMirror) -> bool {
    regions.clusters[side].mirror.as_ref().is_some_and(|now| {
        now.revision != known.revision && (now.state, &now.truncations) == (known.state, &known.truncations)
    })
}

impl Operator {
    fn plan(
        &mut self,
        regions: &mut Regions,
        side: Side,
        command: &'static str,
        steps: impl IntoIterator<Item = Step>,
    ) {
        regions.count(side, command);
        (self.side, self.steps) = (side, steps.into_iter().collect());
    }

    fn choose(&mut self, regions: &mut Regions) -> Result<(), String> {
        regions.clusters.iter_mut().for_each(|cluster| cluster.is_halted = false);
        let is_lagging = regions.scenario.max_bytes_per_second.is_some() && regions.time_ns < LAGGING_NS;
        if is_lagging && !regions.is_ending && !needs_config(regions, B) {
            return Ok(());
        }
        let first = regions.rng.usize(..2);
        if regions.consumer_side.is_none_or(|side| !regions.clusters[side].is_writable()) || regions.rng.u8(..8) == 0 {
            let writable = [first, other(first)].into_iter().find(|side| regions.clusters[*side].is_writable());
            // Consumers may move before the producers.
            regions.consumer_side = writable.filter(|_| regions.rng.u8(..5) > 0).or(Some(first));
        }
        if needs_config(regions, B) {
            self.plan(regions, B, "commands: create or alter", [Step::Configure]);
        } else if has_config(regions, A, keys::BOOTSTRAP_SERVERS) && needs_config(regions, A) {
            self.plan(regions, A, "commands: create or alter", [Step::Configure]);
        }
        for side in [first, other(first)] {
            if self.steps.is_empty() && regions.clusters[B].has_topic() {
                self.choose_for(regions, side)?;
            }
        }
        Ok(())
    }

    fn choose_for(&mut self, regions: &mut Regions, side: Side) -> Result<(), String> {
        use TopicState::{LogAlignment, Mirroring, Paused, Stopped, Stopping};
        let (state, at_source) = (regions.clusters[side].state(), regions.clusters[other(side)].state());
        let roll = regions.rng.u8(..100);
        let may_recover = match regions.is_ending {
            true => regions.scenario.is_recoverable(),
            false => regions.scenario.cleanup != Cleanup::Compaction && roll < 85,
        };
        if may_recover && matches!(state, Some(LogAlignment | Mirroring)) && self.recover(regions, side)? {
            return Ok(());
        }
        // The other cluster has begun a switchover.
        let is_fenced = at_source == Some(LogAlignment);
        let stop = transition(regions, side, Stopping);
        match (state, roll) {
            (Some(Paused), _) if regions.is_ending || roll < 70 => {
                self.plan(regions, side, "commands: resume", [transition(regions, side, Mirroring)]);
            }
            (Some(Mirroring), _) if regions.is_ending => {
                let had_ended = std::mem::replace(&mut self.has_ended, true);
                if !had_ended && (is_fenced || roll < 15) {
                    self.plan_stop(regions, side);
                }
            }
            _ if regions.is_ending => {}
            (Some(Mirroring), ..85) if is_fenced => self.plan_stop(regions, side),
            (Some(Mirroring), ..10) => self.plan_stop(regions, side),
            (Some(Mirroring), 10..20) => {
                self.plan(regions, side, "commands: pause", [transition(regions, side, Paused)])
            }
            (Some(Mirroring), 20..35) => {
                regions.lose_cluster(other(side));
                self.plan(regions, side, "commands: failover", [stop]);
            }
            (Some(Mirroring | Paused | LogAlignment), 88..) => {
                self.plan(regions, side, "commands: forced stop", [stop])
            }
            (None | Some(Stopped), 60..) if regions.scenario.cleanup == Cleanup::DeleteRecords => {
                let partition = regions.rng.usize(..PARTITIONS);
                self.plan(regions, side, "commands: delete records", [Step::DeleteRecords(partition)]);
            }
            (None | Some(Stopped), _) if roll < if regions.clusters[other(side)].is_writable() { 45 } else { 15 } => {
                self.plan(regions, side, "commands: start", [Step::Configure, transition(regions, side, LogAlignment)]);
            }
            (Some(Stopped), 55..60) => {
                let current = regions.clusters[side].mirror.clone();
                self.plan(regions, side, "commands: delete", [Step::Change(current, None)]);
            }
            _ => {}
        }
        Ok(())
    }

    fn plan_stop(&mut self, regions: &mut Regions, side: Side) {
        let catch_up = Step::CatchUp { deadline_ns: regions.time_ns + STOP_TIMEOUT_NS, stop: PlannedStop::new(None) };
        let steps = [Step::StopClients].into_iter().chain((0..PARTITIONS).map(Step::NoteOffset)).chain([catch_up]);
        self.plan(regions, side, "commands: planned stop", steps);
    }

    /// Plans to truncate the diverged partitions. Returns whether there are any.
    fn recover(&mut self, regions: &mut Regions, side: Side) -> Result<bool, String> {
        let status = regions.status(side)?;
        let cluster = &regions.clusters[side];
        let (Some(current), Some(topic)) = (&cluster.mirror, cluster.image.1.topics.by_name(TOPIC)) else {
            return Ok(false);
        };
        let (mut next, mut steps) = (current.next(current.state), Vec::new());
        for partition in 0..PARTITIONS {
            let is_current = status.partitions[partition].as_ref().is_some_and(|it| it.revision == current.revision);
            // Otherwise, the command would delete the topic and copy it again, at the latest after a failover.
            let is_local = |offset: &Offset| {
                let hosts = || cluster.world.hosts.iter();
                let mut replicas = hosts().filter_map(|host| host.replica(partition));
                hosts().all(|host| host.node.as_ref().is_some_and(|node| node.is_up()))
                    && hosts().any(|host| host.led(partition).is_some())
                    && replicas.all(|replica| replica.earliest_local_offset().0 < *offset)
            };
            let offset = status.diverged_at(partition).filter(|it| !regions.scenario.is_tiered || is_local(it));
            if let Some(offset) = offset.filter(|_| is_current) {
                let leader_epoch = LeaderEpoch(topic.partitions[&(partition as i32)].leader_epoch.0 + 1);
                next.truncate(partition as i32, Truncation { offset, leader_epoch });
                let with_holes = status.partitions[partition].as_ref().filter(|it| it.has_holes == Some(true));
                let earliest = with_holes.and_then(|it| Some(it.stable_offsets.as_ref()?.start));
                steps.push(Step::FindReopened { partition, offset, earliest });
            }
        }
        if steps.is_empty() {
            return Ok(false);
        }
        steps.push(Step::Change(Some(current.clone()), Some(next)));
        regions.consumer_side = None;
        self.plan(regions, side, "commands: recover", steps);
        Ok(true)
    }

    /// Works on the first step. Returns `None` if that is done, or has been replaced.
    fn work(&mut self, step: Step, regions: &mut Regions) -> Result<Option<Action>, String> {
        let (side, source, wait) = (self.side, other(self.side), Some(Action::Sleep(POLL_NS)));
        let action = match step {
            Step::Configure => needs_config(regions, side).then(|| configure(regions, side)),
            // The brokers record findings and topic IDs, which leave the command as valid as it was.
            Step::Change(Some(from), Some(to)) if has_moved_on(regions, side, &from) => {
                let now = regions.clusters[side].mirror.clone().expect("it has a state");
                let mut to = TopicMirror { revision: now.revision + 1, findings: now.findings.clone(), ..to };
                to.source_topic_id = to.source_topic_id.or(now.source_topic_id).filter(|_| from.is_read_only());
                for (partition, truncation) in to.truncations.clone() {
                    if from.truncations.get(&partition) != Some(&truncation) {
                        to.truncate(partition, truncation);
                    }
                }
                self.steps[0] = Step::Change(Some(now), Some(to));
                return Ok(None);
            }
            Step::Change(from, to) => (regions.clusters[side].mirror == from).then(|| {
                regions.mark_command();
                let request = alter_configs(Some(TOPIC), [(TOPIC_CONFIG.to_owned(), to.map(|to| to.to_string()))]);
                Action::send(side, Target::AnyBroker, &request, 1)
            }),
            Step::StopClients => {
                regions.consumer_side = None;
                let is_writable = regions.clusters[source].is_writable();
                regions.clusters[source].is_halted = is_writable;
                wait.filter(|_| regions.is_consuming || is_writable && regions.is_producing(source))
            }
            Step::NoteOffset(partition) => Some(fetch_offset(source, group_in(partition))),
            Step::CatchUp { deadline_ns, stop } => return self.catch_up(regions, deadline_ns, stop),
            Step::VerifyRecords if !regions.clusters[side].is_writable() => wait,
            Step::VerifyRecords => {
                let missing = (0..PARTITIONS).find_map(|partition| regions.ledger.first_missing(side, partition));
                if let Some(record) = missing.filter(|_| !regions.scenario.is_lossy) {
                    return Err(format!("{}: a planned stop has left {record:?} behind", NAMES[side]));
                }
                let is_switchover = !regions.clusters[source].is_writable();
                regions.count(side, if is_switchover { "switchovers completed" } else { "migrations completed" });
                None
            }
            Step::FindReopened { partition, offset, .. } => {
                let request = fetch_committed(TOPIC, partition, LeaderEpoch::NONE, offset.0);
                Some(Action::send(side, Target::Leader(TOPIC, partition), &request, FETCH))
            }
            Step::CompareOffset(..) if regions.is_consuming => wait,
            Step::VerifyOffset(partition) | Step::CompareOffset(partition, _) => {
                Some(fetch_offset(side, group_in(partition)))
            }
            Step::LowerOffset(partition, offset) => Some(commit_offset(side, group_in(partition), offset.0)),
            Step::DeleteRecords(partition) => {
                self.steps.pop_front();
                return Ok(Some(delete_records(regions, side, partition)));
            }
        };
        if action.is_none() {
            self.steps.pop_front();
        }
        Ok(action)
    }

    fn catch_up(
        &mut self,
        regions: &mut Regions,
        deadline_ns: u64,
        mut stop: PlannedStop,
    ) -> Result<Option<Action>, String> {
        let (side, reports) = (self.side, regions.status(self.side)?.reports);
        let member = regions.clusters[side].mirror.clone().ok_or("the topic has left its mirror")?;
        let config = regions.config(side, MIRRORS[side]).ok_or("the mirror is gone")?;
        let next = stop.next(&reports.observation(&config, &[(TOPIC, member)]));
        // Without faults, a stop has to succeed, though not at a trickle.
        let may_time_out = !regions.is_ending || needs_config(regions, side) || regions.scenario.is_lossy;
        if next == Next::Reject || may_time_out && regions.time_ns > deadline_ns {
            regions.count(side, "planned stops that gave up");
            self.steps.clear();
            return Ok(Some(Action::Sleep(POLL_NS)));
        }
        if next != Next::Stop {
            regions.note(side, format_args!("the stop has to {next:?}: {:?}", reports.omissions()));
            self.steps[0] = Step::CatchUp { deadline_ns, stop };
            return Ok(Some(Action::Sleep(2 * POLL_NS)));
        }
        self.may_repeat_input = reports.omissions().iter().any(|(_, it)| it.resource.as_deref() == Some(GROUP));
        if !regions.clusters[other(side)].is_writable() {
            regions.ledger.fence(other(side));
        }
        self.steps = [transition(regions, side, TopicState::Stopping), Step::VerifyRecords].into();
        self.steps.extend((0..PARTITIONS).map(Step::VerifyOffset));
        Ok(None)
    }

    fn accept(&mut self, frame: &[u8], regions: &mut Regions) -> Result<(), String> {
        let Some(step) = self.steps.front().cloned() else { return Ok(()) };
        let is_done = match step {
            Step::Configure | Step::Change(..) => {
                let response = answer::<IncrementalAlterConfigsRequest<'_>>(frame, 1)?.responses.remove(0);
                let (code, message) = (response.error_code, response.error_message);
                regions.note(self.side, format_args!("{step:?}: {code:?} {message:?}"));
                // A stale leader epoch or an unreachable source. Only a new plan helps.
                let may_fail = matches!(&step, Step::Change(Some(from), Some(to)) if from.state == to.state)
                    || matches!(step, Step::Configure);
                if code != ErrorCode::NONE && may_fail {
                    self.steps.clear();
                }
                // The step is done once the metadata has changed.
                false
            }
            Step::NoteOffset(partition) => fetched_offset(frame)?.map(|it| self.offsets[partition] = it).is_some(),
            Step::VerifyOffset(partition) => {
                let (offset, at_source) = (fetched_offset(frame)?, self.offsets[partition]);
                if let Some(offset) =
                    offset.filter(|it| *it < at_source && !regions.scenario.is_lossy && !self.may_repeat_input)
                {
                    let name = NAMES[self.side];
                    return Err(format!("{name}: the group resumes {TOPIC}-{partition} at {offset}, not {at_source}"));
                }
                offset.is_some()
            }
            Step::FindReopened { partition, offset, earliest } => {
                let response = answer::<FetchRequest<'_>>(frame, FETCH)?;
                let data = &response.responses[0].partitions[0];
                if matches!(data.error_code, ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE) {
                    let starts = data.aborted_transactions.iter().flatten().map(|it| it.first_offset);
                    self.steps[0] = Step::CompareOffset(partition, starts.fold(offset, Offset::min));
                } else if let Some(earliest) = earliest.filter(|_| data.error_code == ErrorCode::KAFKA_STORAGE_ERROR) {
                    self.steps[0] = match offset > earliest {
                        true => Step::FindReopened { partition, offset: offset.plus(-1), earliest: Some(earliest) },
                        false => Step::CompareOffset(partition, offset),
                    };
                }
                false
            }
            Step::CompareOffset(partition, cut) => match fetched_offset(frame)? {
                Some(offset) if offset > cut.0 => {
                    self.steps[0] = Step::LowerOffset(partition, cut);
                    false
                }
                offset => offset.is_some(),
            },
            Step::LowerOffset(..) => is_committed(frame)?,
            _ => false,
        };
        if is_done {
            self.steps.pop_front();
        }
        Ok(())
    }
}

fn configure(regions: &Regions, side: Side) -> Action {
    let servers = regions.clusters[other(side)].world.nodes.iter().map(|id| format!("127.0.0.{}:9092", id.0));
    let rate = regions.scenario.max_bytes_per_second.filter(|_| !regions.is_ending);
    let configs = [
        (keys::BOOTSTRAP_SERVERS, Some(servers.collect::<Vec<_>>().join(","))),
        (keys::TOPICS_INCLUDE, Some(TOPIC.to_owned())),
        (keys::MAX_BYTES_PER_SECOND, rate.map(|rate| rate.to_string())),
    ];
    let request = alter_configs(None, configs.map(|(key, value)| (config_name(MIRRORS[side], key), value)));
    Action::send(side, Target::AnyBroker, &request, 1)
}

fn delete_records(regions: &mut Regions, side: Side, partition: usize) -> Action {
    let end = regions.ledger.log(side, partition).end;
    let anywhere = regions.rng.i64(0..=end);
    let offset = pick(&mut regions.rng, &[anywhere, anywhere, end]);
    regions.ledger.allow_deletion(side, partition, offset);
    let partitions = vec![DeleteRecordsPartition::before(partition as i32, Offset(offset))];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions }];
    Action::send(side, Target::Leader(TOPIC, partition), &DeleteRecordsRequest { topics, timeout_ms: 1000 }, 2)
}

impl Actor for Operator {
    fn step(&mut self, input: Input, regions: &mut Regions) -> Result<Action, String> {
        match input {
            Input::Timer => {}
            Input::NoResponse => return Ok(Action::Sleep(BACKOFF_NS)),
            Input::Response(frame) => return self.accept(&frame, regions).map(|()| Action::Sleep(200 * MS)),
        }
        if self.steps.is_empty() {
            self.choose(regions)?;
        }
        while let Some(step) = self.steps.front().cloned() {
            if let Some(action) = self.work(step, regions)? {
                return Ok(action);
            }
        }
        Ok(Action::Sleep(if regions.is_ending { POLL_NS } else { PACE_NS }))
    }

    fn pending(&self, _: &Regions) -> Option<String> {
        self.steps.front().map(|step| format!("{}: the operator is stuck at {step:?}", NAMES[self.side]))
    }
}
