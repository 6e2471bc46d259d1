//! Groups: what it costs a broker when many members join one, when one of them leaves, and to commit offsets.
//!
//! Each member has a connection and a thread of its own, and behaves like a client, except that it sends heartbeats
//! more often. A group with a single member exists before the others join, so nobody waits for
//! `group.initial.rebalance.delay.ms`.

use std::{
    path::Path,
    sync::{
        Condvar, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use protocol::{
    ErrorCode,
    messages::{
        consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, RequestTopicPartitions},
        find_coordinator::FindCoordinatorRequest,
        heartbeat::HeartbeatRequest,
        join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
        leave_group::{LeaveGroupRequest, MemberIdentity},
        sync_group::{SyncGroupRequest, SyncGroupRequestAssignment},
    },
    stored::{consumer_protocol::ConsumerProtocolSubscription, prefixed},
    types::{Str, Uuid},
};

use crate::{
    commits::Commits,
    rows::turns,
    system::{Floor, Launch, System},
    table::{self, Better, Column, Measured},
    usage::{Meter, sync_disk},
    wire::{Connection, Target, Topic},
};

const MEMBERS: [usize; 3] = [10, 100, 1000];
/// How often a member sends a heartbeat if nothing happens.
const HEARTBEAT: Duration = Duration::from_millis(500);
const REBALANCE_MS: i32 = 300_000;
const SESSION_MS: i32 = 60_000;
/// A group that takes longer to settle has failed.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Members only wait, so a small stack is enough.
const STACK: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Classic,
    Consumer,
}

/// Measures the brokers in alternating passes and prints the results. The floor only commits offsets.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, floor: Option<&Path>) -> Result<()> {
    let systems = launches.iter_mut().map(System::start).collect::<Result<Vec<_>>>()?;
    let floor = floor.map(|home| System::floor(&home.join("groups"), Floor::Commits)).transpose()?;
    let synced =
        launches.iter_mut().filter_map(|launch| start_synced(launch).transpose()).collect::<Result<Vec<_>>>()?;
    let committing = systems.iter().chain(&synced).chain(&floor).collect::<Vec<_>>();
    let unmeasured = || systems.iter().map(|system| (system.name.clone(), Vec::new())).collect::<Vec<Measured>>();
    let mut protocols = [("classic", Kind::Classic, unmeasured()), ("consumer", Kind::Consumer, unmeasured())];
    let mut commits = Commits::of(&committing);
    for round in 0..=rounds {
        for (name, kind, measured) in &mut protocols {
            for at in turns(round, systems.len()) {
                let system = &systems[at];
                let mut pass = Vec::new();
                for members in MEMBERS {
                    let id = format!("{name}-{round}-{members}");
                    let costs = group(system, *kind, &id, members);
                    pass.extend(costs.with_context(|| format!("{members} members on {}", system.name))?);
                }
                eprintln!("Groups {round}/{rounds} {}, {name}: {pass:.2?}", system.name);
                // The first pass only warms the broker up.
                if round > 0 {
                    measured[at].1.push(pass);
                }
            }
        }
        commits.round(&committing, round, rounds)?;
    }
    for (name, _, measured) in protocols.iter().filter(|_| !systems.is_empty()) {
        let heads = MEMBERS.map(|members| {
            [format!("{members} join, s"), format!("of {members} one leaves, s"), format!("{members}: broker CPU, s")]
        });
        let columns = heads.iter().flatten().map(|head| Column { head, digits: 2, better: Better::Less });
        let title = format!("Groups with the {name} protocol: until all members have their partitions");
        table::compare(&title, &columns.collect::<Vec<_>>(), measured)?;
    }
    commits.print()
}

/// What a member has at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Has {
    /// Its generation or epoch.
    generation: i32,
    /// How many partitions it owns. In classic groups the leader has all, because nobody looks at assignments.
    partitions: usize,
}

struct Group<'a> {
    target: &'a Target,
    id: &'a str,
    topic: &'a Topic,
    members: Mutex<Vec<Option<Has>>>,
    changed: Condvar,
    /// The member that is to leave.
    leaves: AtomicBool,
    ends: AtomicBool,
}

impl Group<'_> {
    fn report(&self, member: usize, has: Option<Has>) {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)[member] = has;
        self.changed.notify_all();
    }

    /// Waits until the group has `count` members that agree on a generation after `last`, and that own all partitions.
    /// Returns that generation.
    fn wait_settled(&self, count: usize, last: i32) -> Result<i32> {
        let begin = Instant::now();
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let has = members.iter().flatten().collect::<Vec<_>>();
            let owned = has.iter().map(|has| has.partitions).sum::<usize>();
            let generation = has.first().map_or(last, |one| one.generation);
            let agree = generation > last && has.iter().all(|one| one.generation == generation);
            if has.len() == count && agree && owned == self.topic.partitions as usize {
                return Ok(generation);
            }
            let left = TIMEOUT.checked_sub(begin.elapsed());
            let left = left.with_context(|| format!("{} of {count} members, who own {owned} partitions", has.len()))?;
            (members, _) = self.changed.wait_timeout(members, left).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn is_to_leave(&self, member: usize) -> bool {
        member + 1 == self.members.lock().unwrap_or_else(PoisonError::into_inner).len()
            && self.leaves.load(Ordering::Relaxed)
    }
}

/// Lets members join a group and one leave it; returns the seconds that each took, and the broker's CPU seconds.
fn group(system: &System, kind: Kind, id: &str, members: usize) -> Result<[f64; 3]> {
    let mut connection = Connection::open(&system.target)?;
    find_coordinator(&mut connection, id, 0)?;
    let topic = connection.create_topic(id, i32::try_from(members)?)?;
    let group = Group {
        target: &system.target,
        id,
        topic: &topic,
        members: Mutex::new(vec![None; members]),
        changed: Condvar::new(),
        leaves: AtomicBool::new(false),
        ends: AtomicBool::new(false),
    };
    let group = &group;
    let costs = thread::scope(|scope| {
        let member = |at| {
            let run = move || match kind {
                Kind::Classic => classic(group, at),
                Kind::Consumer => consumer(group, at),
            };
            thread::Builder::new().stack_size(STACK).spawn_scoped(scope, run)
        };
        let measure = |threads: &mut Vec<_>| {
            threads.push(member(0)?);
            let first = group.wait_settled(1, 0)?;
            sync_disk();
            let meter = Meter::start(system.pid)?;
            for at in 1..members {
                threads.push(member(at)?);
            }
            let all = group.wait_settled(members, first)?;
            let joined = meter.stop()?;
            group.leaves.store(true, Ordering::Relaxed);
            group.wait_settled(members - 1, all)?;
            let left = meter.stop()?;
            Ok([joined.wall, left.wall - joined.wall, left.broker])
        };
        let mut threads = Vec::new();
        let costs: Result<_> = measure(&mut threads);
        group.ends.store(true, Ordering::Relaxed);
        // What went wrong with a member explains why the group did not settle.
        for thread in threads {
            thread.join().expect("no panic")?;
        }
        costs
    })?;
    connection.delete_topic(&topic)?;
    Ok(costs)
}

/// Whether a coordinator will serve this request later.
fn is_later(error: ErrorCode) -> bool {
    let later = [
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::CONCURRENT_TRANSACTIONS,
    ];
    later.contains(&error)
}

/// The topics that hold the offsets and the decisions of transactions, with the type of the keys that make them.
const INTERNAL: [(&str, i8); 2] = [("__consumer_offsets", 0), ("__transaction_state", 1)];

/// Starts Apache Kafka once more, so that it syncs what its coordinators write before it acknowledges it, as Milena
/// does.
pub(crate) fn start_synced(launch: &mut Launch) -> Result<Option<System>> {
    if !launch.is_kafka() {
        return Ok(None);
    }
    let mut system = System::start(launch)?;
    system.name.push_str(", synced");
    let mut connection = Connection::open(&system.target)?;
    for (name, key_type) in INTERNAL {
        find_coordinator(&mut connection, "bench", key_type)?;
        let topic = Topic { name: name.to_owned(), id: Uuid::ZERO, partitions: 0 };
        connection.set_config(Some(&topic), "flush.messages", "1")?;
    }
    Ok(Some(system))
}

/// Waits until a group (type 0) or a transactional id (type 1) has a coordinator.
pub(crate) fn find_coordinator(connection: &mut Connection, key: &str, key_type: i8) -> Result<()> {
    let begin = Instant::now();
    loop {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec![Str::from(key)],
            ..FindCoordinatorRequest::default()
        };
        let response = connection.call(&request)?;
        let found = response.coordinators.first().context("FindCoordinator: an empty response")?;
        if found.error_code.is_none() {
            return Ok(());
        }
        ensure!(is_later(found.error_code) && begin.elapsed() < TIMEOUT, "FindCoordinator: {}", found.error_code);
        thread::sleep(Duration::from_millis(50));
    }
}

/// A member of a classic group, until the group ends or it is to leave.
fn classic(group: &Group<'_>, at: usize) -> Result<()> {
    let mut connection = Connection::open(group.target)?;
    let subscription =
        ConsumerProtocolSubscription { topics: vec![Str::from(&*group.topic.name)], ..Default::default() };
    let metadata = prefixed(0, &subscription, 0)?;
    let mut id = String::new();
    while !group.ends.load(Ordering::Relaxed) {
        let Some((generation, is_leader, members)) = join(&mut connection, group, &mut id, &metadata)? else {
            continue;
        };
        let assignments = members.iter().map(|member| SyncGroupRequestAssignment {
            member_id: Str::from(&**member),
            assignment: metadata.as_slice().into(),
        });
        let response = connection.call(&SyncGroupRequest {
            group_id: Str::from(group.id),
            generation_id: generation,
            member_id: Str::from(&*id),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        })?;
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION => continue,
            error => bail!("SyncGroup: {error}"),
        }
        let all = group.topic.partitions as usize;
        group.report(at, Some(Has { generation, partitions: if is_leader { all } else { 0 } }));
        while !group.ends.load(Ordering::Relaxed) {
            thread::sleep(HEARTBEAT);
            if group.is_to_leave(at) {
                let member = MemberIdentity { member_id: Str::from(&*id), ..MemberIdentity::default() };
                let request = LeaveGroupRequest {
                    group_id: Str::from(group.id),
                    members: vec![member],
                    ..LeaveGroupRequest::default()
                };
                ensure!(connection.call(&request)?.error_code.is_none(), "LeaveGroup failed");
                group.report(at, None);
                return Ok(());
            }
            let request = HeartbeatRequest {
                group_id: Str::from(group.id),
                generation_id: generation,
                member_id: Str::from(&*id),
                group_instance_id: None,
            };
            match connection.call(&request)?.error_code {
                ErrorCode::NONE => {}
                ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::ILLEGAL_GENERATION => break,
                error => bail!("Heartbeat: {error}"),
            }
        }
    }
    Ok(())
}

/// Joins; returns the generation, whether this member leads, and the members if it does. `None`: try again.
fn join(
    connection: &mut Connection,
    group: &Group<'_>,
    id: &mut String,
    metadata: &[u8],
) -> Result<Option<(i32, bool, Vec<String>)>> {
    let response = connection.call(&JoinGroupRequest {
        group_id: Str::from(group.id),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        member_id: Str::from(&**id),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: metadata.into() }],
        ..JoinGroupRequest::default()
    })?;
    match response.error_code {
        ErrorCode::NONE => {
            let members = response.members.iter().map(|member| member.member_id.to_string()).collect();
            Ok(Some((response.generation_id, response.leader == response.member_id, members)))
        }
        ErrorCode::MEMBER_ID_REQUIRED => {
            *id = response.member_id.to_string();
            Ok(None)
        }
        error if is_later(error) => {
            thread::sleep(Duration::from_millis(20));
            Ok(None)
        }
        error => bail!("JoinGroup: {error}"),
    }
}

/// A member of a group of KIP-848, until the group ends or it is to leave.
fn consumer(group: &Group<'_>, at: usize) -> Result<()> {
    let mut connection = Connection::open(group.target)?;
    let id = format!("{}-{at}", group.id);
    let mut epoch = 0;
    let mut owned: Vec<i32> = Vec::new();
    let mut has_news = true;
    while !group.ends.load(Ordering::Relaxed) {
        let leaves = group.is_to_leave(at) && epoch > 0;
        let joins = epoch == 0;
        let owns = RequestTopicPartitions { topic_id: group.topic.id, partitions: owned.clone() };
        let response = connection.call(&ConsumerGroupHeartbeatRequest {
            group_id: Str::from(group.id),
            member_id: Str::from(&*id),
            member_epoch: if leaves { -1 } else { epoch },
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            subscribed_topic_names: joins.then(|| vec![Str::from(&*group.topic.name)]),
            topic_partitions: has_news.then(|| if owned.is_empty() { Vec::new() } else { vec![owns] }),
            ..ConsumerGroupHeartbeatRequest::default()
        })?;
        match response.error_code {
            ErrorCode::NONE => {}
            error if is_later(error) => {
                thread::sleep(Duration::from_millis(20));
                continue;
            }
            error => bail!("ConsumerGroupHeartbeat: {error}"),
        }
        if leaves {
            group.report(at, None);
            return Ok(());
        }
        epoch = response.member_epoch;
        has_news = response.assignment.is_some();
        if let Some(assignment) = response.assignment {
            owned = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        group.report(at, Some(Has { generation: epoch, partitions: owned.len() }));
        if !has_news {
            thread::sleep(HEARTBEAT);
        }
    }
    Ok(())
}
