//! Several replicas with their disks and connections on one thread. This does the work of a driver, without a driver.
//!
//! After every event, this checks the guarantees of a quorum: an epoch has one leader, an offset and an epoch identify
//! only one batch, and a committed record stays in its place forever.

use std::fmt::Write;

use protocol::{
    ErrorCode,
    records::next_batch,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Uuid},
};

use super::super::*;
use crate::{
    KRAFT_VERSIONS, Snapshot, Voter,
    message::{Answer, Fetch, FetchSnapshot, Peer, Request, RequestId, Response, Token, Vote},
};

/// The most batches in one answer.
const BATCHES_MAX: usize = 4;

/// More events than this at the same time mean that a replica never rests.
const AT_ONCE_MAX: u32 = 1000;

/// The bytes of a snapshot in one answer.
const PART_BYTES: usize = 100;

#[derive(Default)]
struct Machine {
    // The content of the disk. Batches and snapshots survive a kill; a power cut removes everything that was not
    // synced.
    quorum_state: Option<String>,
    snapshot: Option<(SnapshotId, Vec<u8>)>,
    part: Vec<u8>,
    batches: Vec<Vec<u8>>,
    synced: Offset,
    /// Whether the disk is new, and the replica has not recovered yet.
    is_recovering: bool,
    /// Whether it has yet to read the whole log onto that disk.
    is_reading: bool,
    /// Whether it has a new port.
    has_moved: bool,
    /// Whether it advertises `localhost`.
    is_at_localhost: bool,
    /// Whether the machine has no power either, so that it does not even refuse connections.
    is_off: bool,
    // The state in memory.
    raft: Option<Raft>,
    life: u64,
    /// The next time the replica wants to be called.
    timeout: Option<(u64, u64)>,
}

fn header(batch: &[u8]) -> RecordBatch<'_> {
    RecordBatch::new(batch).unwrap()
}

impl Machine {
    fn start_offset(&self) -> Offset {
        self.snapshot.as_ref().map_or(Offset::ZERO, |(id, _)| id.end_offset)
    }

    fn end(&self) -> Offset {
        self.batches.last().map_or(self.start_offset(), |batch| header(batch).next_offset())
    }
}

#[derive(Debug)]
enum Event {
    Request { from: i32, life: u64, to: i32, id: RequestId, request: Request },
    Response { to: i32, life: u64, id: RequestId, response: Response },
    Lost { to: i32, life: u64, id: RequestId, is_refused: bool },
    Synced { node: i32, life: u64, next: Offset },
    Timeout { node: i32, life: u64 },
}

/// How much a transcript shows.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Told {
    Everything,
    Milestones,
}

pub(super) struct Quorum {
    machines: SortedMap<i32, Machine>,
    voters: VoterSet,
    /// The voters of `controller.quorum.voters`, if the quorum uses that.
    configured: VoterSet,
    now_us: u64,
    events: SortedMap<(u64, u64), Event>,
    next_event: u64,
    /// How many events have happened since time last passed.
    at_once: u32,
    /// No messages pass from the first node to the second.
    cut: SortedSet<(i32, i32)>,
    asked: SortedMap<Token, (i32, u64, i32, RequestId)>,
    next_token: u64,
    /// The latency of messages in microseconds; a random time up to the same length is added.
    pub(super) latency_us: u64,
    /// The duration of a sync, in the same way.
    pub(super) sync_us: u64,
    pub(super) timers: Timers,
    chance: fastrand::Rng,
    pub(super) story: String,
    pub(super) told: Told,
    pub(super) snapshots: bool,
    leaders: SortedMap<LeaderEpoch, i32>,
    written: SortedMap<(Offset, LeaderEpoch), Vec<u8>>,
    committed: SortedMap<Offset, Vec<u8>>,
}

fn directory(id: i32) -> Uuid {
    Uuid([id as u8; 16])
}

pub(super) fn voter(id: i32) -> Voter {
    Voter {
        key: ReplicaKey::new(BrokerId(id), directory(id)),
        endpoints: vec![Endpoint { name: "CONTROLLER".into(), host: format!("host-{id}"), port: 9093 }],
        kraft_versions: KRAFT_VERSIONS,
    }
}

impl Quorum {
    pub(super) fn new(ids: &[i32], seed: u64) -> Self {
        let voters = ids.iter().map(|id| format!("{id}@host-{id}:9093")).collect::<Vec<_>>().join(",");
        let voters = VoterSet::from_static(&voters, "CONTROLLER").unwrap();
        let mut record = voters.to_record();
        for described in &mut record.voters {
            described.voter_directory_id = directory(described.voter_id.0);
            described.kraft_version_feature.max_supported_version = 1;
        }
        let voters = VoterSet::from_record(&record);
        let mut quorum = Self {
            machines: SortedMap::new(),
            voters,
            configured: VoterSet::default(),
            now_us: 0,
            events: SortedMap::new(),
            next_event: 0,
            at_once: 0,
            cut: SortedSet::new(),
            asked: SortedMap::new(),
            next_token: 0,
            latency_us: 1000,
            sync_us: 200,
            timers: Timers::default(),
            chance: fastrand::Rng::with_seed(seed),
            story: String::new(),
            told: Told::Milestones,
            snapshots: false,
            leaders: SortedMap::new(),
            written: SortedMap::new(),
            committed: SortedMap::new(),
        };
        let bootstrap = SnapshotWriter::new(SnapshotId::BOOTSTRAP, Timestamp(0), 1, Some(&quorum.voters), Timestamp(0));
        let bootstrap = bootstrap.finish();
        for &id in ids {
            let machine = Machine { snapshot: Some((SnapshotId::BOOTSTRAP, bootstrap.clone())), ..Machine::default() };
            quorum.machines.insert(id, machine);
            quorum.start(id);
        }
        quorum
    }

    /// A quorum whose voters come from the configuration: kraft.version 0.
    pub(super) fn configured(ids: &[i32], seed: u64) -> Self {
        let mut quorum = Self::new(&[], seed);
        let voters = ids.iter().map(|id| format!("{id}@host-{id}:9093")).collect::<Vec<_>>().join(",");
        quorum.configured = VoterSet::from_static(&voters, "CONTROLLER").unwrap();
        ids.iter().for_each(|id| quorum.join(*id));
        quorum
    }

    /// A quorum that began with one voter, and took the others one by one. New disks are formatted with all of them.
    pub(super) fn grown(ids: &[i32], seed: u64) -> Self {
        let mut quorum = Self::new(&ids[..1], seed);
        for &id in &ids[1..] {
            quorum.join(id);
            // No answer to a fetch has two sets of voters.
            (0..BATCHES_MAX).for_each(|_| assert!(quorum.propose(ids[0], "x")));
            quorum.run(3000);
            quorum.change(VoterChange::Add(voter(id)));
        }
        quorum.run(3000);
        quorum.voters = quorum.machines[&ids[0]].raft.as_ref().unwrap().voters().clone();
        assert_eq!(quorum.voters.iter().count(), ids.len(), "{}", quorum.story);
        quorum
    }

    fn now(&self) -> Now {
        Now { mono: Monotonic(self.now_us * 1000), wall: Timestamp((self.now_us / 1000) as i64) }
    }

    fn after(&mut self, delay_us: u64, event: Event) -> (u64, u64) {
        self.next_event += 1;
        let key = (self.now_us + delay_us, self.next_event);
        self.events.insert(key, event);
        key
    }

    fn tell(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.story, "{:>6} ms  {line}", self.now_us / 1000).unwrap();
    }

    /// Starts a node that was formatted without voters, and finds the others by itself.
    pub(super) fn join(&mut self, id: i32) {
        self.machines.insert(id, Machine::default());
        self.start(id);
    }

    /// Ends a node, and formats a new disk for it in the same way as its first one, with the same directory id.
    pub(super) fn replace_disk(&mut self, id: i32) {
        self.kill(id, false);
        let bootstrap = SnapshotWriter::new(SnapshotId::BOOTSTRAP, Timestamp(0), 1, Some(&self.voters), Timestamp(0));
        let snapshot = self.configured.is_empty().then(|| (SnapshotId::BOOTSTRAP, bootstrap.finish()));
        let machine = self.machines.get_mut(&id).unwrap();
        *machine =
            Machine { snapshot, is_recovering: true, is_reading: true, life: machine.life, ..Machine::default() };
        // An epoch that no disk knows of has left no trace, and may begin again.
        let states = self.machines.values().filter_map(|machine| machine.quorum_state.as_deref());
        let known = states.map(|text| ElectionState::parse(text).unwrap().epoch).max();
        self.written.retain(|(_, epoch), _| Some(*epoch) <= known);
    }

    /// Whether another node has synced everything that a node has.
    pub(super) fn is_spare(&self, id: i32) -> bool {
        let end = |machine: &Machine, below: Offset| {
            let mut batches = machine.batches.iter().rev().map(|batch| header(batch));
            let last = batches.find(|batch| batch.next_offset() <= below);
            let snapshot = machine.snapshot.as_ref().map(|(id, _)| (id.epoch, id.end_offset));
            last.map(|batch| (batch.partition_leader_epoch, batch.next_offset())).max(snapshot)
        };
        let own = end(&self.machines[&id], Offset(i64::MAX));
        self.machines.iter().any(|(other, machine)| *other != id && end(machine, machine.synced) >= own)
    }

    /// Starts a node again, with another port.
    pub(super) fn move_away(&mut self, id: i32) {
        self.kill(id, false);
        self.machines.get_mut(&id).unwrap().has_moved = true;
        self.start(id);
    }

    /// Starts a node again, which advertises `localhost` from now on.
    pub(super) fn advertise_localhost(&mut self, id: i32) {
        self.kill(id, false);
        self.machines.get_mut(&id).unwrap().is_at_localhost = true;
        self.start(id);
    }

    /// Lists the addresses of the voters according to each node.
    pub(super) fn addresses(&mut self) {
        for (id, machine) in &self.machines {
            let Some(raft) = &machine.raft else { continue };
            let address = |voter: &Voter| format!("{}:{}", voter.endpoints[0].host, voter.endpoints[0].port);
            let addresses = raft.voters().iter().map(address).collect::<Vec<_>>().join(" ");
            writeln!(self.story, "  {id} knows {addresses}").unwrap();
        }
    }

    /// Lets the leader change the voters.
    pub(super) fn change(&mut self, change: VoterChange) {
        let (leader, now) = (self.leader().expect("somebody leads"), self.now());
        let raft = self.machines.get_mut(&leader).unwrap().raft.as_mut().unwrap();
        let mut effects = Vec::new();
        match raft.change_voters(now, change, &mut effects) {
            Ok(end) => self.tell(format_args!("done once everything below {end} is committed")),
            Err(error) => self.tell(format_args!("refused: {error}")),
        }
        self.act(leader, effects);
    }

    /// Starts a node from the content of its disk.
    pub(super) fn start(&mut self, id: i32) {
        let now = self.now();
        let machine = self.machines.get_mut(&id).unwrap();
        let mut log = ControlState::new(self.configured.clone());
        if let Some((snapshot, bytes)) = &machine.snapshot {
            log.on_snapshot(*snapshot, &Snapshot::read(bytes).unwrap()).unwrap();
        }
        machine.batches.iter().for_each(|batch| log.on_loaded(&header(batch)).unwrap());
        if machine.is_reading {
            log.on_partly_read(self.configured.is_empty().then(|| self.voters.clone()));
        }
        let Voter { key, mut endpoints, .. } = voter(id);
        endpoints[0].port += u16::from(machine.has_moved);
        if machine.is_at_localhost {
            endpoints[0].host = "localhost".into();
        }
        let mut config = Config {
            local: key,
            endpoints,
            bootstrap_servers: usize::from(log.voters().is_empty()),
            knows_others: false,
            timers: self.timers,
            seed: self.chance.u64(..),
            snapshot_bytes: if self.snapshots { 150 } else { u64::MAX },
            snapshot_interval_ms: 0,
            is_recovering: false,
            loss: None,
        };
        let election = machine.quorum_state.as_deref().map(|text| ElectionState::parse(text).unwrap());
        // Most stories are about something else, so the first disks count at once.
        let disk = crate::start::DurableState { was_recovering: true, ..Default::default() };
        config.is_recovering =
            machine.is_recovering && crate::start::decide_start(&disk, &log, &config).unwrap().recovery.is_some();
        let mut effects = Vec::new();
        machine.raft = Some(Raft::start(config, log, election, now, &mut effects));
        self.act(id, effects);
    }

    /// Ends a process. With a power cut, everything that was not synced is lost too.
    pub(super) fn kill(&mut self, id: i32, loses_power: bool) {
        let machine = self.machines.get_mut(&id).unwrap();
        (machine.raft, machine.timeout) = (None, None);
        machine.life += 1;
        machine.is_off = loses_power;
        machine.part.clear();
        if loses_power {
            let synced = machine.synced;
            machine.batches.retain(|batch| header(batch).next_offset() <= synced);
        }
        // The replicas that wait for its responses learn that the connection is gone.
        let lost = self.asked.iter().filter(|(_, (_, _, to, _))| *to == id).map(|(token, _)| *token);
        for token in lost.collect::<Vec<_>>() {
            let (from, life, _, request) = self.asked.remove(&token).unwrap();
            self.after(100, Event::Lost { to: from, life, id: request, is_refused: false });
        }
    }

    pub(super) fn is_up(&self, id: i32) -> bool {
        self.machines[&id].raft.is_some()
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn cut(&mut self, from: i32, to: i32) {
        self.cut.insert((from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
    }

    /// The leader of the latest epoch, if it has committed a record in it.
    pub(super) fn leader(&self) -> Option<i32> {
        let leads = |machine: &Machine| machine.raft.as_ref().is_some_and(|raft| raft.high_watermark().is_some());
        let leaders = self
            .machines
            .iter()
            .filter(|(_, machine)| machine.raft.as_ref().is_some_and(Raft::is_leader) && leads(machine));
        leaders.max_by_key(|(_, machine)| machine.raft.as_ref().map(Raft::epoch)).map(|(id, _)| *id)
    }

    pub(super) fn propose(&mut self, id: i32, text: &str) -> bool {
        let now = self.now();
        let Some(raft) = self.machines.get_mut(&id).unwrap().raft.as_mut() else { return false };
        let (epoch, mut effects) = (raft.epoch(), Vec::new());
        let is_taken = raft.propose(now, epoch, &[text.as_bytes().to_vec()], &mut effects).is_ok();
        self.act(id, effects);
        is_taken
    }

    pub(super) fn say(&mut self, id: i32, input: Input) {
        let now = self.now();
        let Some(raft) = self.machines.get_mut(&id).unwrap().raft.as_mut() else { return };
        let mut effects = Vec::new();
        raft.step(now, input, &mut effects);
        self.act(id, effects);
    }

    /// Whether all nodes are up, follow one leader, and have all its records, committed.
    pub(super) fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let end = self.machines[&leader].end();
        self.machines.values().all(|machine| {
            let Some(raft) = &machine.raft else { return false };
            let has_all = machine.end() == end && raft.high_watermark() == Some(end);
            raft.leader() == Some(BrokerId(leader)) && has_all && raft.awaited_voters().is_none()
        })
    }

    /// Lets time pass.
    pub(super) fn run(&mut self, ms: u64) {
        let until = self.now_us + ms * 1000;
        while let Some((&(at, _), _)) = self.events.first_key_value()
            && at <= until
        {
            let ((at, _), event) = self.events.pop_first().unwrap();
            self.at_once = if at > self.now_us { 0 } else { self.at_once + 1 };
            assert!(self.at_once < AT_ONCE_MAX, "replicas want to be called again and again: {event:?}");
            self.now_us = self.now_us.max(at);
            self.happen(event);
        }
        self.now_us = until;
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Request { from, life, to, id, request } => {
                let is_lost = self.cut.contains(&(from, to));
                if is_lost {
                    return;
                }
                if !self.is_up(to) {
                    let is_refused = !self.machines[&to].is_off;
                    self.after(100, Event::Lost { to: from, life, id, is_refused });
                    return;
                }
                if self.told == Told::Everything {
                    self.tell(format_args!("{from} → {to}  {}", asks(&request)));
                }
                self.next_token += 1;
                let token = Token(self.next_token);
                self.asked.insert(token, (from, life, to, id));
                self.say(to, Input::Asked { token, request });
            }
            Event::Response { to, life, id, response } => {
                if self.machines[&to].life == life {
                    self.say(to, Input::Answered { id, response });
                }
            }
            Event::Lost { to, life, id, is_refused } => {
                if self.machines[&to].life == life {
                    self.say(to, if is_refused { Input::Refused { id } } else { Input::Unanswered { id } });
                }
            }
            Event::Synced { node, life, next } => {
                let machine = self.machines.get_mut(&node).unwrap();
                if machine.life == life {
                    machine.synced = machine.synced.max(next.min(machine.end()));
                    let next = machine.synced;
                    self.say(node, Input::Synced { next });
                }
            }
            Event::Timeout { node, life } => {
                if self.machines[&node].life == life {
                    self.machines.get_mut(&node).unwrap().timeout = None;
                    self.say(node, Input::Timeout);
                }
            }
        }
    }

    /// Carries out the effects of a replica.
    fn act(&mut self, id: i32, effects: Vec<Effect>) {
        let life = self.machines[&id].life;
        for effect in effects {
            let machine = self.machines.get_mut(&id).unwrap();
            match effect {
                Effect::PersistQuorumState(text) => machine.quorum_state = Some(text),
                Effect::Append { offsets, bytes } => {
                    assert_eq!(machine.end(), offsets.start, "node {id} leaves a gap");
                    let mut rest = &bytes[..];
                    while let Some((batch, behind)) = next_batch(rest).unwrap() {
                        let place = (batch.base_offset, batch.partition_leader_epoch);
                        let known = self.written.entry(place).or_insert_with(|| batch.bytes().to_vec());
                        assert_eq!(
                            &known[..],
                            batch.bytes(),
                            "offset {} and epoch {} name two batches",
                            place.0,
                            place.1
                        );
                        machine.batches.push(batch.bytes().to_vec());
                        rest = behind;
                    }
                    assert_eq!(machine.end(), offsets.end);
                }
                Effect::Truncate { to } => {
                    machine.batches.retain(|batch| header(batch).base_offset < to);
                    machine.synced = machine.synced.min(to);
                    assert_eq!(machine.end(), to, "node {id} is cut inside a batch");
                    self.tell(format_args!("{id} cuts its log at {to}"));
                }
                Effect::Sync { next } => {
                    let delay = self.sync_us + self.chance.u64(..=self.sync_us);
                    self.after(delay, Event::Synced { node: id, life, next });
                }
                Effect::Committed { high_watermark } => self.has_committed(id, high_watermark),
                Effect::BecameLeader { epoch } => {
                    let first = *self.leaders.entry(epoch).or_insert(id);
                    assert_eq!(first, id, "epoch {epoch} has two leaders");
                    self.tell(format_args!("{id} leads epoch {epoch}"));
                }
                Effect::Resigned { epoch } => self.tell(format_args!("{id} no longer leads epoch {epoch}")),
                Effect::Repaired => unreachable!("these disks corrupt nothing"),
                Effect::WhollyRead => machine.is_reading = false,
                Effect::Recovered => {
                    machine.is_recovering = false;
                    self.tell(format_args!("{id} has recovered"));
                }
                Effect::SnapshotNeeded => self.write_snapshot(id),
                Effect::Send { id: request_id, to, request } => {
                    let to = match to {
                        Peer::Replica(BrokerId(to)) => to,
                        // The first node of the quorum.
                        Peer::Bootstrap(_) => *self.machines.first_key_value().unwrap().0,
                    };
                    let delay = self.latency_us / 2 + self.chance.u64(..=self.latency_us);
                    self.after(delay, Event::Request { from: id, life, to, id: request_id, request });
                }
                Effect::Reply { token, response } => {
                    let response = self.fill_in(id, response);
                    if let Some((to, life, _, request_id)) = self.asked.remove(&token)
                        && !self.cut.contains(&(id, to))
                    {
                        if self.told == Told::Everything {
                            self.tell(format_args!("{id} → {to}  {}", answers(&response)));
                        }
                        let delay = self.latency_us / 2 + self.chance.u64(..=self.latency_us);
                        self.after(delay, Event::Response { to, life, id: request_id, response });
                    }
                }
                Effect::SnapshotPart { position, bytes, .. } => {
                    machine.part.truncate(position as usize);
                    machine.part.extend(bytes);
                }
                Effect::SnapshotComplete { id: snapshot_id } => {
                    let bytes = std::mem::take(&mut machine.part);
                    machine.batches.clear();
                    machine.synced = snapshot_id.end_offset;
                    machine.snapshot = Some((snapshot_id, bytes.clone()));
                    self.tell(format_args!("{id} begins again with the snapshot at {}", snapshot_id.end_offset));
                    let (now, mut effects) = (self.now(), Vec::new());
                    let raft = self.machines.get_mut(&id).unwrap().raft.as_mut().unwrap();
                    raft.install(now, snapshot_id, &Snapshot::read(&bytes).unwrap(), &mut effects).unwrap();
                    self.act(id, effects);
                }
                Effect::ClusterExists => panic!("node {id} has no other node to ask"),
                Effect::Halt { reason } => panic!("node {id} stops: {reason}"),
            }
        }
        let machine = self.machines.get_mut(&id).unwrap();
        let Some(raft) = &machine.raft else { return };
        if let Some(at) = raft.poll_timeout() {
            let at_us = at.0.div_ceil(1000).max(self.now_us);
            if machine.timeout.is_none_or(|(known, _)| at_us < known) {
                let old = machine.timeout.take();
                if let Some(old) = old {
                    self.events.remove(&old);
                }
                let key = self.after(at_us - self.now_us, Event::Timeout { node: id, life });
                self.machines.get_mut(&id).unwrap().timeout = Some(key);
            }
        }
    }

    fn has_committed(&mut self, id: i32, high_watermark: Offset) {
        let machine = &self.machines[&id];
        for batch in machine.batches.iter().filter(|batch| header(batch).next_offset() <= high_watermark) {
            let place = header(batch).base_offset;
            let known = self.committed.entry(place).or_insert_with(|| batch.clone());
            assert_eq!(known, batch, "node {id} has something else at {place}, where another batch was committed");
        }
        let is_leader = machine.raft.as_ref().is_some_and(Raft::is_leader);
        if is_leader || self.told == Told::Everything {
            self.tell(format_args!("{id} knows that everything below {high_watermark} is committed"));
        }
    }

    fn write_snapshot(&mut self, id: i32) {
        let now = self.now();
        let machine = self.machines.get_mut(&id).unwrap();
        let raft = machine.raft.as_ref().unwrap();
        // The leader may have resigned meanwhile.
        let Some(end) = raft.high_watermark() else { return };
        let Ok(writer) = raft.snapshot(end, Timestamp(0), now) else { return };
        let snapshot_id = writer.id();
        machine.snapshot = Some((snapshot_id, writer.finish()));
        machine.batches.retain(|batch| header(batch).base_offset >= end);
        self.tell(format_args!("{id} writes a snapshot at {end}, and its log begins there"));
        self.say(id, Input::Snapshotted { id: snapshot_id });
        self.say(id, Input::Cleaned { start: end });
    }

    /// Adds the content from the leader's disk to a response.
    fn fill_in(&self, id: i32, mut response: Response) -> Response {
        let machine = &self.machines[&id];
        match &mut response.answer {
            // A snapshot has replaced the records meanwhile.
            Answer::Records { from, .. } if *from < machine.start_offset() => {
                (response.error, response.answer) = (ErrorCode::KAFKA_STORAGE_ERROR, Answer::Heard);
            }
            Answer::Records { bytes, from, .. } => {
                let next = machine.batches.iter().filter(|batch| header(batch).base_offset >= *from);
                *bytes = next.take(BATCHES_MAX).flatten().copied().collect();
            }
            Answer::Part { id: snapshot_id, position, size, bytes } => match &machine.snapshot {
                Some((known, content)) if known == snapshot_id => {
                    let rest = &content[*position as usize..];
                    (*size, *bytes) = (content.len() as u64, rest[..rest.len().min(PART_BYTES)].to_vec());
                }
                _ => (response.error, response.answer) = (ErrorCode::SNAPSHOT_NOT_FOUND, Answer::Heard),
            },
            _ => {}
        }
        response
    }

    /// A line for each node.
    pub(super) fn table(&mut self) {
        for (id, machine) in &self.machines {
            let logs = machine.batches.iter().map(|batch| {
                let header = header(batch);
                let records = header.records(header.body());
                let data = records.filter_map(|record| record.ok().and_then(|record| record.value.map(<[u8]>::to_vec)));
                let what = if header.attributes.is_control() {
                    "·".to_owned()
                } else {
                    data.map(|value| String::from_utf8_lossy(&value).into_owned()).collect()
                };
                format!("{}:{what}", header.partition_leader_epoch)
            });
            let log = logs.collect::<Vec<_>>().join(" ");
            let role = match machine.raft.as_ref() {
                None => "down".to_owned(),
                Some(raft) => {
                    let role = match raft.role {
                        Role::Unattached { .. } => "unattached",
                        Role::Prospective(_) => "prospective",
                        Role::Candidate(_) => "candidate",
                        Role::Follower(_) => "follower",
                        Role::Leader(_) => "leader",
                        Role::Resigned { .. } => "resigned",
                    };
                    let committed = raft.high_watermark().unwrap_or(Offset::NONE);
                    format!("{role} in epoch {}, committed {committed}", raft.epoch())
                }
            };
            writeln!(self.story, "           {id}  {role:<36} [{log}]").unwrap();
        }
    }
}

fn asks(request: &Request) -> String {
    match request {
        Request::Vote(Vote { epoch, last_epoch, log_end, is_pre_vote, .. }) => {
            let what = if *is_pre_vote { "would you vote for me after" } else { "vote for me in" };
            format!("{what} epoch {epoch}? my log ends at {log_end} in epoch {last_epoch}")
        }
        Request::BeginQuorumEpoch { epoch, .. } => format!("I lead epoch {epoch}"),
        Request::EndQuorumEpoch { epoch, successors, .. } => {
            let successors = successors.iter().map(|key| key.id.to_string()).collect::<Vec<_>>().join(", then ");
            format!("I lead epoch {epoch} no more; next is {successors}")
        }
        Request::Fetch(Fetch { offset, last_epoch, .. }) => format!("what follows {offset}, after epoch {last_epoch}?"),
        Request::UpdateVoter { voter, .. } => format!("my port is {}", voter.endpoints[0].port),
        Request::FetchSnapshot(FetchSnapshot { id, position, .. }) => {
            format!("the snapshot at {} from byte {position}?", id.end_offset)
        }
    }
}

fn answers(response: &Response) -> String {
    match &response.answer {
        _ if response.error != ErrorCode::NONE => format!("{} (epoch {})", response.error, response.epoch),
        Answer::Heard => "heard".to_owned(),
        Answer::Vote { is_granted } => if *is_granted { "yes" } else { "no" }.to_owned(),
        Answer::Records { bytes, high_watermark, .. } => {
            let mut count = 0;
            let mut rest = &bytes[..];
            while let Ok(Some((_, behind))) = next_batch(rest) {
                (count, rest) = (count + 1, behind);
            }
            format!("{count} batches; committed {}", high_watermark.unwrap_or(Offset::NONE))
        }
        Answer::Diverging { epoch, end } => format!("my epoch {epoch} ends at {end}"),
        Answer::NoRoom { .. } => unreachable!("a driver makes it of another"),
        Answer::Snapshot(id) => format!("begin with the snapshot at {}", id.end_offset),
        Answer::Part { position, bytes, size, .. } => {
            format!("bytes {position}..{} of {size}", position + bytes.len() as u64)
        }
    }
}
