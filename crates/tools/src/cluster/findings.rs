//! What nodes have found out by themselves: other nodes that they cannot connect to, and directories that are gone.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::BrokerId,
};
use tls::findings::{Failure, Findings, Step};

use super::{
    ClusterSnapshot, Kind, Part, Problem, Sentence, Severity,
    certificates::{around, nodes},
    sentence::say,
};
use crate::human;

/// For how many nodes a problem says where they fail, and how many reasons it gives.
const NAMED_MAX: usize = 4;

/// The newest findings of each node. Several brokers tell those of a controller.
pub(super) fn newest(told: impl IntoIterator<Item = Findings>) -> SortedMap<BrokerId, Findings> {
    let mut all = SortedMap::<BrokerId, Findings>::new();
    for found in told {
        if all.get(&BrokerId(found.node)).is_none_or(|known| found.age_ms < known.age_ms) {
            all.insert(BrokerId(found.node), found);
        }
    }
    all
}

/// Each failure, with the node that reports it.
pub fn failures(findings: &SortedMap<BrokerId, Findings>) -> impl Iterator<Item = (BrokerId, &Failure)> {
    findings.iter().flat_map(|(id, found)| found.failures.iter().map(move |failure| (*id, failure)))
}

pub(super) fn has_failing_logins(snapshot: &ClusterSnapshot) -> bool {
    failures(&snapshot.brokers.findings).any(|(_, failure)| failure.step == Step::Login)
}

/// What a node cannot do, before the name of the other one.
#[must_use]
pub fn cannot(step: Step) -> &'static str {
    match step {
        Step::Tls => " cannot use TLS with ",
        Step::Login => " cannot log in to ",
        Step::Network => " cannot reach ",
    }
}

/// A problem for each step at which new connections fail.
pub(super) fn of_connections(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let (now, reports) = (snapshot.taken_at.0, || snapshot.certificates.values().flatten());
    let has_expired = |id: BrokerId| reports().any(|report| report.node == id.0 && report.cuts_off(now));
    let is_silent = |id| snapshot.cluster.nodes.iter().any(|node| node.id == id) && snapshot.brokers.state(id) != "up";
    let mut by_step = SortedMap::<Step, Vec<(BrokerId, &Failure)>>::new();
    for (from, failure) in failures(&snapshot.brokers.findings) {
        let to = BrokerId(failure.to);
        // These are problems of their own.
        let is_explained = match failure.step {
            Step::Tls => has_expired(from) || has_expired(to),
            Step::Login => false,
            Step::Network => is_silent(to),
        };
        if !is_explained {
            by_step.entry(failure.step).or_default().push((from, failure));
        }
    }
    by_step.into_iter().map(|(step, failures)| problem(snapshot, step, &failures)).collect()
}

fn problem(snapshot: &ClusterSnapshot, step: Step, failures: &[(BrokerId, &Failure)]) -> Problem {
    let named = |ids: &SortedSet<BrokerId>| nodes(snapshot, &ids.iter().copied().collect::<Vec<_>>());
    let mut targets = SortedMap::<BrokerId, SortedSet<BrokerId>>::new();
    let mut reasons = SortedMap::<&str, (SortedSet<BrokerId>, SortedSet<&str>)>::new();
    for (from, failure) in failures {
        targets.entry(*from).or_default().insert(BrokerId(failure.to));
        let (ids, listeners) = reasons.entry(&failure.reason).or_default();
        ids.insert(*from);
        listeners.insert(&failure.listener);
    }
    let (mut what, mut why) = (Sentence::default(), Sentence::default());
    for (from, to) in targets.iter().take(NAMED_MAX) {
        what.add(Sentence([nodes(snapshot, &[*from]), vec![cannot(step).into()], named(to)].concat()));
    }
    if let more @ 1.. = targets.len().saturating_sub(NAMED_MAX) {
        what.add(say![format!("this leaves out {}", human::counted(more as i64, "node"))]);
    }
    let is_all_about = |words: &[&str]| reasons.keys().all(|why| words.iter().any(|word| why.contains(word)));
    let is_of_tokens = step == Step::Login && is_all_about(&["gives no token", "invalid_token", "identity provider"]);
    if is_of_tokens {
        what.add(say![
            "an old connection works only until its token expires, so writes with acks=all may fail already"
        ]);
    } else if step != Step::Network {
        what.add(say!["an old connection may still work, but only until one of its nodes restarts"]);
    }
    for (reason, (ids, listeners)) in reasons.iter().take(NAMED_MAX) {
        let s = if listeners.len() == 1 { "" } else { "s" };
        let listeners = listeners.iter().copied().collect::<Vec<_>>().join(" and ");
        why.add(around("on ", named(ids), &format!(", for listener{s} {listeners}: ")));
        why.0.push(Part::Name((*reason).to_owned()));
    }
    let helps = match step {
        Step::Login if is_all_about(&["GSSAPI", "ticket", "KDC"]) => {
            "read the logs of both nodes. The keytab of each needs the newest key of its principal, and the KDC has to \
             be up; restart no node until it is. A new keytab needs no restart"
        }
        Step::Login if is_of_tokens => {
            "if the identity provider is down, bring it back, and restart no node until then. If it refuses a node, \
             correct the id and the secret in that node's server.properties, and restart it. If the other node refuses \
             the token, its log says why"
        }
        Step::Tls => {
            "give each node a certificate for its host, and a trust store with the CAs of all nodes. An old CA has to \
             stay there until no node has a certificate of it. A node reads its files again within 5 seconds"
        }
        Step::Login => {
            "give the node that cannot log in a user, a password and a mechanism that the other one accepts: see \
             sasl.jaas.config of that listener on both. A broker takes a new one without a restart: `milena config \
             alter broker ID --set 'listener.name.LISTENER.MECHANISM.sasl.jaas.config=…'`, with both names in lower \
             case. A change of server.properties takes a restart"
        }
        Step::Network => {
            "check that this address is right and open between the two machines: see advertised.listeners of the \
             other node, and the security protocol of that listener on both"
        }
    };
    Problem { severity: Severity::AtRisk, kind: Kind::ConnectionsFail, what, why, helps: say![helps], since: None }
}

/// A problem for each node that could not open one of its own files.
pub(super) fn of_obstacles(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.brokers.findings.iter().filter_map(|(id, found)| {
        let mut what = Sentence(nodes(snapshot, &[*id]));
        what.0.push(" cannot use one of its files, and may stop once it needs it".into());
        let why = say!["it cannot open ", Part::Name(found.obstacle.clone()?)];
        let helps = say![
            "remove the cause, such as a wrong owner, or a directory in the place of a file. No \
             restart is needed, unless the file system is read-only or the disk has failed"
        ];
        Some(Problem { severity: Severity::AtRisk, kind: Kind::DiskFailed, what, why, helps, since: None })
    })
}

/// A problem for each node with a directory that was deleted or moved, and has not failed yet.
pub(super) fn of_dirs(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.brokers.findings.iter().filter(|(_, found)| !found.lost_dirs.is_empty()).map(|(id, found)| {
        let mut what = Sentence(nodes(snapshot, &[*id]));
        what.0.push(" runs on files that may be deleted".into());
        let mut why = Sentence::default();
        for dir in &found.lost_dirs {
            why.add(say![Part::Name(dir.clone()), " is gone, or has lost its meta.properties"]);
        }
        let mut helps = say![format!(
            "if only meta.properties is gone, keep the directory and leave the node running: it writes that file \
             again within seconds, if all partitions there still have segments. If the files were moved, put them \
             back. If the disk is not mounted, mount it, and restart the node. Otherwise, \
             run `milena cluster can-stop {id}`: partitions there without another replica lose their \
             records"
        )];
        let others = snapshot.quorum.iter().flat_map(|quorum| &quorum.voters).filter(|voter| voter.id != *id);
        let last = if others.count() == 0 {
            helps.add(say![format!(
                "the directory of the only controller's __cluster_metadata-0 needs more care. If that log is gone, a \
                 stop loses all topics, users and ACLs of the cluster: copy what you need while the node runs, and \
                 restore the log from a backup. If it is there, stop the node, leave that in place, and move all else \
                 aside. Write meta.properties with the lines version=1, node.id={id}, and the cluster.id and \
                 directory.id from the server log, and start the node"
            )]);
            "for any other directory,"
        } else {
            "then"
        };
        helps.add(say![format!(
            "{last} stop the node, move what is left aside, and start the node with an empty directory in that place. \
             It prints the command that formats the directory"
        )]);
        Problem { severity: Severity::AtRisk, kind: Kind::DiskFailed, what, why, helps, since: None }
    })
}
