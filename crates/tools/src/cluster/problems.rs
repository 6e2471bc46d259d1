//! Decides what is wrong with a cluster. What has the same cause is one problem.

use std::fmt;

use client::{admin::LogDir, escape::operands};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{
    ClusterSnapshot, Part, Sentence, SlowGroup,
    brokers::{CROWDED_PERCENT, is_crowded},
    health::{State, UnhealthyPartition, Why, reason},
    remote_storage,
    replica_lag::Lag,
    sentence::say,
};
use crate::human;

/// How bad a problem is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work.
    Stopped,
    /// Everything works, but perhaps not for long.
    AtRisk,
    /// Good to know.
    Note,
}

impl Severity {
    /// The severity in JSON.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::AtRisk => "at_risk",
            Self::Note => "note",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stopped => "■ stopped",
            Self::AtRisk => "▲ at risk",
            Self::Note => "○ note",
        })
    }
}

/// What kind of problem it is, for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    NoController,
    ControllerDown,
    SharedAddress,
    PartitionsOffline,
    ProducersRefused,
    BrokerDown,
    ReplicasMissing,
    DiskFailed,
    DiskFull,
    RemoteStorageFails,
    GroupsBehind,
    TransactionOpen,
    GroupsAbandoned,
}

impl Kind {
    /// The kind in JSON.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::NoController => "no_controller",
            Self::ControllerDown => "controller_down",
            Self::SharedAddress => "shared_address",
            Self::PartitionsOffline => "partitions_offline",
            Self::ProducersRefused => "producers_refused",
            Self::BrokerDown => "broker_down",
            Self::ReplicasMissing => "replicas_missing",
            Self::DiskFailed => "disk_failed",
            Self::DiskFull => "disk_full",
            Self::RemoteStorageFails => "remote_storage_fails",
            Self::GroupsBehind => "groups_behind",
            Self::TransactionOpen => "transaction_open",
            Self::GroupsAbandoned => "groups_abandoned",
        }
    }
}

/// A problem, for people and programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub severity: Severity,
    pub kind: Kind,
    /// What suffers.
    pub what: Sentence,
    pub why: Sentence,
    /// What to do about it.
    pub helps: Sentence,
    /// Since when, if known.
    pub since: Option<Timestamp>,
}

/// A voter that has not fetched for so long is down. Voters fetch twice a second.
const VOTER_SILENT_MS: i64 = 10_000;

/// The problems of a cluster, the worst first.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut all = Vec::new();
    all.extend(no_controller(snapshot));
    all.extend(shared_addresses(snapshot));
    let mut reported = SortedSet::new();
    for cause in causes(&snapshot.unhealthy) {
        reported.extend(cause.brokers.iter().copied());
        all.push(suffering(snapshot, &cause));
    }
    all.extend(silent_brokers(snapshot, &reported));
    all.extend(silent_voters(snapshot));
    all.extend(disks(snapshot, &reported));
    all.extend(remote_storage::problems(snapshot));
    all.extend(transactions(snapshot));
    all.extend(slow_groups(snapshot));
    all.extend(abandoned_groups(snapshot));
    all.sort_by_key(|problem| problem.severity);
    all
}

fn no_controller(snapshot: &ClusterSnapshot) -> Option<Problem> {
    if snapshot.cluster.controller.is_some() || snapshot.quorum.is_some() {
        return None;
    }
    let silent = snapshot.brokers.unreachable.iter().copied().collect::<Vec<_>>();
    let why = match &silent[..] {
        [] => say!["no controller answers"],
        _ => say![silent.clone(), verb(&silent, " does not answer", " do not answer")],
    };
    Some(Problem {
        severity: Severity::Stopped,
        kind: Kind::NoController,
        what: say!["topics, configs and leaders cannot change, because the cluster has no controller"],
        why,
        helps: say![
            "start the controllers: more than half of them have to run, and all if one has a new disk. What has a leader still works"
        ],
        since: None,
    })
}

fn shared_addresses(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.clashes.iter().map(|clash| Problem {
        severity: Severity::Stopped,
        kind: Kind::SharedAddress,
        what: say!["clients reach only one of ", clash.brokers.clone()],
        why: say![format!("they all advertise {}", clash.address)],
        helps: say!["set advertised.listeners to an address of its own on each of them"],
        since: None,
    })
}

/// The partitions that suffer from the same brokers.
struct Cause<'a> {
    /// Why replicas on these brokers are missing.
    why: Why,
    brokers: SortedSet<BrokerId>,
    unhealthy: Vec<&'a UnhealthyPartition>,
}

/// Finds the causes. The worst reason of a partition counts: while a broker is down, it hardly matters that another one
/// lags behind.
fn causes(unhealthy: &[UnhealthyPartition]) -> Vec<Cause<'_>> {
    let mut roots = SortedMap::<(Why, SortedSet<BrokerId>), Vec<&UnhealthyPartition>>::new();
    for one in unhealthy.iter().filter(|one| one.health.state != State::Moving) {
        let Some(&worst) = one.health.missing.values().min().filter(|why| **why != Why::CaughtUp) else { continue };
        let brokers = one.health.missing.iter().filter(|(_, why)| **why == worst).map(|(id, _)| *id);
        roots.entry((worst, brokers.collect())).or_default().push(one);
    }
    let mut causes = Vec::<Cause<'_>>::new();
    for ((why, brokers), unhealthy) in roots {
        let mut cause = Cause { why, brokers, unhealthy };
        // A broker belongs to one cause only.
        let (same, others) = causes.into_iter().partition::<Vec<_>, _>(|other| {
            other.why == cause.why && other.brokers.iter().any(|id| cause.brokers.contains(id))
        });
        for other in same {
            cause.brokers.extend(other.brokers.iter().copied());
            cause.unhealthy.extend(other.unhealthy);
        }
        causes = others;
        causes.push(cause);
    }
    causes
}

/// What suffers from a cause.
fn suffering(snapshot: &ClusterSnapshot, cause: &Cause<'_>) -> Problem {
    let in_state = |states: &[State]| {
        cause.unhealthy.iter().copied().filter(|one| states.contains(&one.health.state)).collect::<Vec<_>>()
    };
    let (offline, refused) = (in_state(&[State::Offline]), in_state(&[State::UnderMinIsr]));
    let at_limit = in_state(&[State::AtMinIsr]).len();
    let brokers = cause.brokers.iter().copied().collect::<Vec<_>>();
    let mut what = Sentence::default();
    if !offline.is_empty() {
        what.add(say![partitions(offline.len()), " of ", topics(&offline), " can be neither read nor written"]);
        let is_offline = |topic: &str| offline.iter().any(|one| one.partition.topic == topic);
        if is_offline("__consumer_offsets") {
            what.add(say!["some groups cannot commit"]);
        }
        if is_offline("__transaction_state") {
            what.add(say!["some transactions cannot begin or end"]);
        }
        let lost = offline.iter().map(|one| &one.partition).collect::<SortedSet<_>>();
        let waiting = snapshot.groups.slow.iter().filter(|group| group.partitions.iter().any(|p| lost.contains(p)));
        let waiting = waiting.map(|group| group.id.clone()).collect::<Vec<_>>();
        if !waiting.is_empty() {
            what.add(say!["groups that wait: ", Part::Groups(waiting)]);
        }
    }
    if !refused.is_empty() {
        let count = partitions(refused.len());
        what.add(say!["producers with acks=all are refused in ", count, " of ", topics(&refused)]);
    }
    let (severity, kind) = match (offline.len(), refused.len(), cause.why) {
        (1.., _, _) => (Severity::Stopped, Kind::PartitionsOffline),
        (0, 1.., _) => (Severity::Stopped, Kind::ProducersRefused),
        (0, 0, Why::Down | Why::Unreachable) => (Severity::AtRisk, Kind::BrokerDown),
        (0, 0, _) => (Severity::AtRisk, Kind::ReplicasMissing),
    };
    if severity == Severity::AtRisk {
        let all = partitions(cause.unhealthy.len());
        what.add(say![
            all,
            " of ",
            topics(&cause.unhealthy),
            verb(&cause.unhealthy, " has", " have"),
            " fewer replicas than planned"
        ]);
        if at_limit > 0 {
            what.add(say![format!("if another broker fails, {} may refuse producers", partitions(at_limit))]);
        }
    }
    let (mut why, mut since) = (Sentence::default(), None);
    let mut lags = SortedMap::<(Why, BrokerId), Lag>::new();
    for health in cause.unhealthy.iter().map(|one| &one.health) {
        for (id, why) in health.missing.iter().filter(|(_, why)| **why != Why::CaughtUp) {
            let lag = lags.entry((*why, *id)).or_default();
            health.lags.get(id).into_iter().for_each(|one| lag.add(one));
        }
    }
    let mut plain = SortedMap::<Why, Vec<BrokerId>>::new();
    for ((reason_of, id), lag) in &lags {
        let down_ms = snapshot.brokers.down_ms(*id).filter(|_| *reason_of == Why::Down);
        if let Some(ms) = down_ms.and_then(|ms| u64::try_from(ms).ok()) {
            since = since.into_iter().chain([Timestamp(snapshot.taken_at.0 - ms as i64)]).min();
            why.add(say![*id, format!(" has been down for {}", human::duration(ms))]);
        } else if lag.records > 0 {
            why.add(reason(*reason_of, &[*id], Some(lag)));
        } else {
            plain.entry(*reason_of).or_default().push(*id);
        }
    }
    plain.iter().for_each(|(reason_of, ids)| why.add(reason(*reason_of, ids, None)));
    let failed = brokers.iter().flat_map(|id| snapshot.brokers.dirs(*id)).filter_map(dir_failure);
    failed.for_each(|failure| why.add(say![failure]));
    Problem { severity, kind, what, why, helps: remedy(cause, &brokers, &offline), since }
}

/// What helps against a cause.
fn remedy(cause: &Cause<'_>, brokers: &[BrokerId], offline: &[&UnhealthyPartition]) -> Sentence {
    let awaited = offline.iter().flat_map(|one| &one.health.awaited).copied().collect::<SortedSet<_>>();
    let awaited = awaited.iter().copied().collect::<Vec<_>>();
    if !awaited.is_empty() {
        let have = verb(&awaited, "it may have", "they may have");
        return say![
            "start ",
            awaited,
            format!(
                ": {have} records that the others lack. If that is impossible, `kafka-leader-election --election-type \
                 unclean` gives up these records"
            )
        ];
    }
    let brokers = brokers.to_vec();
    match cause.why {
        Why::Down => say!["start ", brokers],
        Why::Unreachable => reconnect(brokers),
        Why::DiskFailed => say!["replace the disk, and restart ", brokers],
        Why::LogOffline => say!["look for \"open a log\" in the server log of ", brokers, ", which has the reason"],
        Why::DiskFull => say!["free space on ", brokers, ", for example with a shorter retention.ms"],
        Why::Throttled => say!["raise the limit with kafka-reassign-partitions --throttle, or remove it with --verify"],
        Why::Behind | Why::Stuck | Why::CaughtUp => {
            say!["wait until ", brokers, " has copied the rest. If the lag does not shrink, look at its log"]
        }
    }
}

/// What helps against brokers that are up, as far as the cluster knows, and do not answer.
fn reconnect(brokers: Vec<BrokerId>) -> Sentence {
    let (they_are, them) = if brokers.len() == 1 { ("it is", "it") } else { ("they are", "them") };
    let otherwise = format!(" if {they_are} down. Otherwise, find out why this machine cannot connect to {them}");
    say!["start ", brokers, otherwise]
}

/// Brokers that are down or silent, but whose absence no partition shows.
fn silent_brokers(snapshot: &ClusterSnapshot, reported: &SortedSet<BrokerId>) -> impl Iterator<Item = Problem> {
    let ids = snapshot.cluster.nodes.iter().map(|node| node.id);
    let silent = ids.filter(|id| !reported.contains(id) && snapshot.brokers.state(*id) != "up");
    silent.map(|id| {
        let down_ms = snapshot.brokers.down_ms(id).and_then(|ms| u64::try_from(ms).ok());
        let holds = snapshot.partitions().any(|p| p.replicas.contains(&id));
        let (what, helps) = match snapshot.brokers.state(id) {
            "down" => (say![id, " is down"], say!["start ", id]),
            _ => (say![id, " does not answer"], reconnect(vec![id])),
        };
        let mut why = Sentence::default();
        if let Some(ms) = down_ms {
            why.add(say![format!("it has been down for {}", human::duration(ms))]);
        }
        if let Some(missing) = snapshot.missing.iter().find(|missing| missing.broker == Some(id)) {
            why.add(say![missing.error.as_str()]);
        }
        why.add(say![if holds { "its partitions still work" } else { "it has no partitions" }]);
        let since = down_ms.map(|ms| Timestamp(snapshot.taken_at.0 - ms as i64));
        Problem { severity: Severity::AtRisk, kind: Kind::BrokerDown, what, why, helps, since }
    })
}

/// Voters of the quorum that do not fetch, unless they are brokers that are down, which have a problem of their own.
fn silent_voters(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    let quorum = snapshot.quorum.iter();
    let now = quorum.clone().flat_map(|quorum| &quorum.voters).map(|voter| voter.last_fetch.0).max().unwrap_or(0);
    let is_broker = |id: BrokerId| snapshot.cluster.nodes.iter().any(|node| node.id == id);
    let voters = quorum.flat_map(move |quorum| quorum.voters.iter().map(move |voter| (quorum, voter)));
    let silent = voters.filter(move |(quorum, voter)| {
        let is_late = now - voter.last_fetch.0 > VOTER_SILENT_MS;
        is_late && quorum.leader != Some(voter.id) && (!is_broker(voter.id) || snapshot.brokers.state(voter.id) == "up")
    });
    silent.map(move |(quorum, voter)| {
        let id = voter.id;
        let since = Some(voter.last_fetch).filter(|at| at.0 >= 0);
        let why = match since {
            _ if is_broker(id) => "the active controller does not see it fetch as a voter".to_owned(),
            Some(at) => format!("its last fetch was {} ago", human::duration((now - at.0).unsigned_abs())),
            None => "it has not fetched since the active controller was elected".to_owned(),
        };
        let most = quorum.voters.len() / 2 + 1;
        let all = quorum.voters.len();
        let empty = "With a new disk, it counts once all other controllers run, or once it is added as a voter again";
        let (what, helps) = match is_broker(id) {
            true => (format!("controller {id} does not count in the quorum"), format!("read its log. {empty}")),
            false => (
                format!("controller {id} is down"),
                format!("start it: {most} of {all} controllers have to run. {empty}"),
            ),
        };
        let (what, why, helps) = (say![what], say![why], say![helps]);
        Problem { severity: Severity::AtRisk, kind: Kind::ControllerDown, what, why, helps, since }
    })
}

fn dir_failure(dir: &LogDir) -> Option<String> {
    Some(format!("{} is offline: {}", dir.path, dir.error.as_ref()?))
}

/// Log directories that failed or are full. `reported` are brokers that have a problem already.
fn disks(snapshot: &ClusterSnapshot, reported: &SortedSet<BrokerId>) -> Vec<Problem> {
    let all = || snapshot.brokers.dirs.iter().flat_map(|(id, dirs)| dirs.iter().map(move |dir| (*id, dir)));
    let failed = all().filter(|(id, _)| !reported.contains(id)).filter_map(|(id, dir)| {
        Some(Problem {
            severity: Severity::Stopped,
            kind: Kind::DiskFailed,
            what: say![id, " has lost a log directory"],
            why: say![dir_failure(dir)?],
            helps: say!["replace the disk, and restart ", id],
            since: None,
        })
    });
    let mut problems = failed.collect::<Vec<_>>();
    let is_full = |id: BrokerId, dir: &LogDir| {
        dir.usable_bytes == Some(0) || snapshot.limits.get(&id).is_some_and(|limits| limits.is_full(dir))
    };
    let (full, crowded) =
        all().filter(|(_, dir)| is_crowded(dir)).partition::<Vec<_>, _>(|(id, dir)| is_full(*id, dir));
    for (severity, mut dirs) in [(Severity::Stopped, full), (Severity::AtRisk, crowded)] {
        dirs.sort_by_key(|(_, dir)| dir.usable_bytes);
        let Some((id, fullest)) = dirs.first() else { continue };
        let brokers = dirs.iter().map(|(id, _)| *id).collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
        let is = match severity {
            Severity::Stopped => " full: producers are refused there".to_owned(),
            _ => format!(" more than {CROWDED_PERCENT} % full"),
        };
        let disks = verb(&brokers, "a disk of ", "disks of ");
        let are = verb(&brokers, " is", " are");
        let free = human::size(fullest.usable_bytes.unwrap_or(0));
        let mut why = say![format!("{} on ", fullest.path), *id, format!(" has {free} left")];
        let largest = largest_topics(fullest);
        if !largest.is_empty() {
            why.add(say!["its largest topics are ", Part::Topics(largest)]);
        }
        problems.push(Problem {
            severity,
            kind: Kind::DiskFull,
            what: say![disks, brokers, are, is],
            why,
            helps: say!["delete records, for example with a shorter retention.ms, or add space"],
            since: None,
        });
    }
    problems
}

/// The topics that take most of a log directory.
fn largest_topics(dir: &LogDir) -> Vec<String> {
    const SHOWN: usize = 3;
    let mut sizes = SortedMap::<&str, i64>::new();
    for replica in &dir.replicas {
        *sizes.entry(&replica.partition.topic).or_default() += replica.size;
    }
    let mut sizes = sizes.into_iter().filter(|(_, size)| *size > 0).collect::<Vec<_>>();
    sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes.into_iter().take(SHOWN).map(|(topic, _)| topic.to_owned()).collect()
}

/// The groups that wait for a transaction: they are behind in its partitions.
fn waiting<'a>(snapshot: &'a ClusterSnapshot, partitions: &'a [TopicPartition]) -> impl Iterator<Item = &'a SlowGroup> {
    snapshot.groups.slow.iter().filter(|group| group.partitions.iter().any(|partition| partitions.contains(partition)))
}

fn transactions(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.transactions.iter().map(|transaction| {
        let age = transaction.started.map(|began| (snapshot.taken_at.0 - began.0).unsigned_abs());
        let groups = waiting(snapshot, &transaction.partitions).map(|group| group.id.clone()).collect::<Vec<_>>();
        let mut what = say![
            "transaction ",
            Part::Name(transaction.id.clone()),
            " has been open for ",
            human::duration(age.unwrap_or(0))
        ];
        what.add(match groups.is_empty() {
            true => say!["consumers with read_committed get no further"],
            false => say!["groups that wait for it: ", Part::Groups(groups)],
        });
        Problem {
            severity: Severity::AtRisk,
            kind: Kind::TransactionOpen,
            what,
            why: say![format!("its producer {} has not ended it", transaction.producer_id)],
            helps: say![format!(
                "if the producer is gone: `milena transaction terminate {}`",
                operands(&[&transaction.id])
            )],
            since: transaction.started,
        }
    })
}

/// Groups that are behind for no reason that is a problem by itself.
fn slow_groups(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let offline = snapshot.offline();
    let has_other_cause = |group: &SlowGroup| {
        let is_open = |partition| snapshot.transactions.iter().any(|one| one.partitions.contains(partition));
        group.partitions.iter().any(|partition| offline.contains(partition) || is_open(partition))
    };
    let slow = snapshot.groups.slow.iter().filter(|group| !has_other_cause(group));
    let (stable, rebalancing) = slow.partition::<Vec<_>, _>(|group| group.state == "Stable");
    let reasons = [
        (rebalancing, "the members are not done with a rebalance, and read nothing meanwhile"),
        (stable, "the members read too slowly, or one of them has stopped reading"),
    ];
    let some = reasons.into_iter().filter(|(groups, _)| !groups.is_empty());
    let problem = |(groups, why): (Vec<&SlowGroup>, &str)| {
        let first = operands(&[&groups[0].id]);
        let ids = groups.iter().map(|group| group.id.clone()).collect::<Vec<_>>();
        let (group, are) = if ids.len() == 1 { ("group ", " is") } else { ("groups ", " are") };
        Problem {
            severity: Severity::AtRisk,
            kind: Kind::GroupsBehind,
            what: say![group, Part::Groups(ids), are, " more than 10 minutes behind"],
            why: say![why],
            helps: say![format!("`milena group describe {first}` shows what each member reads")],
            since: None,
        }
    };
    some.map(problem).collect()
}

fn abandoned_groups(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let ids = snapshot.groups.abandoned.clone();
    let counted = match ids.len() {
        0 => return None,
        1 => "1 group has unread records, but no members".to_owned(),
        count => format!("{} groups have unread records, but no members", human::count(count as i64)),
    };
    Some(Problem {
        severity: Severity::Note,
        kind: Kind::GroupsAbandoned,
        what: say![counted],
        why: say!["their consumers are stopped, or gone for good: ", Part::Groups(ids)],
        helps: say!["start the consumers, or delete what nobody needs with `milena group delete`"],
        since: None,
    })
}

fn partitions(count: usize) -> String {
    human::counted(count as i64, "partition")
}

fn topics(unhealthy: &[&UnhealthyPartition]) -> Part {
    let names = unhealthy.iter().map(|one| one.partition.topic.as_str()).collect::<SortedSet<_>>();
    Part::Topics(names.iter().map(|name| (*name).to_owned()).collect())
}

/// The form for one thing, or for several.
fn verb<T>(things: &[T], one: &'static str, several: &'static str) -> &'static str {
    if things.len() == 1 { one } else { several }
}

#[cfg(test)]
mod tests;
