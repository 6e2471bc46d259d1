//! Problems of the metadata quorum and its members.

use client::admin::{Quorum, QuorumReplica};
use protocol::types::BrokerId;

use super::{Kind, Problem, Severity, if_running, partitions, topics_of, verb};
use crate::{
    cluster::{ClusterSnapshot, DiskTrouble, Sentence, sentence::say, snapshot::SILENT_MS},
    human,
};

/// A voter that has not fetched for so long is down. Voters fetch twice a second.
const VOTER_SILENT_MS: i64 = 10_000;

fn is_broker(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.cluster.nodes.iter().any(|node| node.id == id)
}

fn is_full(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.brokers.trouble_of_voter(id) == Some(DiskTrouble::Full)
}

/// Whether we know that a node does not vote.
pub(super) fn is_no_voter(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.quorum.as_ref().is_some_and(|quorum| quorum.voters.iter().all(|voter| voter.id != id))
}

/// Whether the metadata log names the voters, so that they can change.
fn is_dynamic(snapshot: &ClusterSnapshot) -> bool {
    snapshot.cluster.features.iter().any(|feature| feature.name == "kraft.version" && feature.level > 0)
}

/// The time at the active controller, which counts as having just fetched.
fn now(quorum: &Quorum) -> i64 {
    quorum.voters.iter().map(|voter| voter.last_fetch.0).max().unwrap_or(0)
}

/// Such as `nodes 2 and 3`.
fn named(noun: &str, ids: &[BrokerId]) -> String {
    let ids = ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    match ids.split_last() {
        Some((last, others @ [_, ..])) => format!("{noun}s {} and {last}", others.join(", ")),
        _ => format!("{noun} {}", ids.concat()),
    }
}

pub(super) fn no_controller(snapshot: &ClusterSnapshot) -> Option<Problem> {
    if snapshot.has_controller() {
        return None;
    }
    let mut what = say!["topics, configs and leaders cannot change, because the cluster has no controller"];
    // Only a controller can take a replica out of those in sync.
    let all = snapshot.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let waiting = all.filter(|(_, one)| snapshot.waits_for_silent_replica(one)).map(|(topic, _)| topic.name.as_str());
    let waiting = waiting.collect::<Vec<_>>();
    if !waiting.is_empty() {
        what.add(say!["producers with acks=all time out in ", partitions(waiting.len()), " of ", topics_of(waiting)]);
    }

    let voters = match &snapshot.quorum {
        Some(quorum) => quorum.voters.iter().map(|voter| voter.id).collect(),
        None if is_dynamic(snapshot) => Vec::new(),
        None => snapshot.settings.voters.clone(),
    };
    let full = snapshot.cluster.nodes.iter().map(|node| node.id).filter(|id| is_full(snapshot, *id));
    let full = full.filter(|id| voters.is_empty() || voters.contains(id)).collect::<Vec<_>>();
    let silent = snapshot.cluster.nodes.iter().map(|node| node.id).filter(|id| snapshot.brokers.state(*id) != "up");
    let silent = silent.filter(|id| voters.is_empty() || voters.contains(id)).collect::<Vec<_>>();
    let unasked = voters.iter().copied().filter(|id| !is_broker(snapshot, *id)).collect::<Vec<_>>();
    let mut why = Sentence::default();
    // Fenced brokers were not asked, so they may well answer.
    let (down, unreachable) = silent.iter().partition::<Vec<BrokerId>, _>(|id| snapshot.brokers.state(**id) == "down");
    for (ids, one, several) in
        [(down, " counts as down", " count as down"), (unreachable, " does not answer", " do not answer")]
    {
        if !ids.is_empty() {
            let verb = verb(&ids, one, several);
            why.add(say![ids, verb]);
        }
    }
    if !full.is_empty() {
        let so =
            verb(&full, " is full, so it may fail to store metadata", " are full, so they may fail to store metadata");
        why.add(say![verb(&full, "a disk of ", "disks of "), full.clone(), so]);
    }
    if let Some(leader) = snapshot.quorum.as_ref().and_then(|quorum| quorum.leader) {
        why.add(say![format!("node {leader} was elected, but too few voters store its records")]);
    } else if silent.is_empty() || !unasked.is_empty() {
        why.add(say!["no controller answers the brokers"]);
    }
    const NEW_DISK: &str = "to run, and all if one has a new disk";
    const ROOM: &str = "more than half of the controllers have to run and have free space";
    let helps = if !full.is_empty() && !silent.is_empty() {
        say!["free space on ", full, ", or start ", silent, ": ", ROOM]
    } else if !full.is_empty() {
        say!["free space on ", full, ", or start the controllers that are down: ", ROOM]
    } else if voters.is_empty() || silent.is_empty() || !unasked.is_empty() {
        say![format!(
            "start the controllers that are down: more than half of them have {NEW_DISK}. If they run, check \
             their free space, and read their logs"
        )]
    } else {
        let most = voters.len() / 2 + 1;
        say!["start ", silent, format!(": {most} of the {} controllers have {NEW_DISK}", voters.len())]
    };
    Some(Problem { severity: Severity::Stopped, kind: Kind::NoController, what, why, helps, since: None })
}

/// Voters of the quorum that do not fetch, unless they are brokers that are down, which have a problem of their own.
pub(super) fn silent_voters(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    // A leader that is not active has just been elected, and has not heard from all who run.
    let Some(quorum) = snapshot.quorum.as_ref().filter(|_| snapshot.has_controller()) else { return Vec::new() };
    let silent = quorum.voters.iter().filter(|voter| {
        let is_late = now(quorum) - voter.last_fetch.0 > VOTER_SILENT_MS;
        let is_reported = is_broker(snapshot, voter.id) && snapshot.brokers.state(voter.id) != "up";
        is_late && quorum.leader != Some(voter.id) && !is_reported
    });
    silent.map(|voter| silent_voter(snapshot, quorum, voter)).collect()
}

fn silent_voter(snapshot: &ClusterSnapshot, quorum: &Quorum, voter: &QuorumReplica) -> Problem {
    let (id, now) = (voter.id, now(quorum));
    let since = Some(voter.last_fetch).filter(|at| at.0 >= 0);
    let observes = quorum.observers.iter().any(|one| one.id == id && now - one.last_fetch.0 <= VOTER_SILENT_MS);
    let (what, why, helps) = if !observes && is_full(snapshot, id) {
        let why = "its disk is full, and the active controller does not see it fetch".to_owned();
        (format!("controller {id} does not count in the quorum"), why, "free space on its disk".to_owned())
    } else if observes || is_broker(snapshot, id) {
        let helps = match observes && is_dynamic(snapshot) {
            true => format!("replace the voter with its new disk: `milena controller add {id}`"),
            false => "read its log. With a new disk, it counts once all other controllers run".to_owned(),
        };
        let why = "it runs, but the active controller does not see it fetch as a voter".to_owned();
        (format!("controller {id} does not count in the quorum"), why, helps)
    } else {
        let why = match since {
            Some(at) => format!("its last fetch was {} ago", human::duration((now - at.0).unsigned_abs())),
            None => "it has not fetched since the active controller was elected".to_owned(),
        };
        let all = quorum.voters.len();
        let mut helps = format!(
            "start it: {} of the {all} controllers have to run. With a new disk, it counts once all others run",
            all / 2 + 1
        );
        if is_dynamic(snapshot) {
            helps = format!("start it. If it is gone for good, run `milena controller remove {id}`");
        }
        (format!("controller {id} is down"), why, format!("{helps}. {}", if_running(&[id])))
    };
    let (what, why, helps) = (say![what], say![why], say![helps]);
    Problem { severity: Severity::AtRisk, kind: Kind::ControllerDown, what, why, helps, since }
}

/// Nodes that follow the metadata and may be meant as brokers, but have never registered. The cluster does not know the
/// roles of such a node, so it counts only if other voters are brokers, or if it does not vote.
pub(super) fn missing_brokers(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let quorum = snapshot.quorum.as_ref()?;
    let is_combined = quorum.voters.iter().any(|voter| is_broker(snapshot, voter.id));
    let observers = quorum.observers.iter().filter(|one| is_no_voter(snapshot, one.id));
    let fetching = quorum.voters.iter().filter(|_| is_combined).chain(observers);
    let fetching = fetching.filter(|one| now(quorum) - one.last_fetch.0 < SILENT_MS).map(|one| one.id);
    let ids = fetching.filter(|id| !is_broker(snapshot, *id)).collect::<Vec<_>>();
    if ids.is_empty() {
        return None;
    }
    let brokers = snapshot.cluster.nodes.len();
    let has = format!("the cluster has {}", human::counted(brokers as i64, "broker"));
    let (severity, why) = match snapshot.settings.factor.filter(|(factor, _)| *factor > brokers) {
        Some((factor, name)) => (Severity::AtRisk, format!("{has}, and {name} asks for {factor}")),
        None => (Severity::Note, has),
    };
    let (what, helps) = match ids.len() {
        1 => (
            " follows the metadata, but has not joined as a broker",
            "if it is meant to be one, check its process.roles, and read its log",
        ),
        _ => (
            " follow the metadata, but have not joined as brokers",
            "if they are meant to be brokers, check their process.roles, and read their logs",
        ),
    };
    let (what, why, helps) = (say![named("node", &ids), what], say![why], say![helps]);
    Some(Problem { severity, kind: Kind::BrokerMissing, what, why, helps, since: None })
}
