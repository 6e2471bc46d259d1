//! The result of `can-stop`. In these messages, "it" and "this node" are the node that is to stop.

use std::fmt;

use protocol::{
    status::{ConnectStage, PeerFailure},
    types::{BrokerId, TopicPartition},
};
use tools_common::human;

use super::{UNKNOWN_FAULT, connections::cannot, partitions, verb, when};
use crate::{Blocker, FileFault, Impact, Renewal, StopWarning, UnfitReplica};

const SEE_DESCRIBE: &str = "Run `milena cluster describe` to see how to fix this";

/// How many partitions a message lists, and how many if their records are at risk.
const LISTED_MAX: usize = 3;
const AT_RISK_LISTED_MAX: usize = 5;

impl Impact {
    /// The result for people, line by line.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let Self { node, offline, under_min_isr, unknown_disks, .. } = self;
        let mut lines = vec![format!("Node {node} can stop.")];
        if !offline.is_empty() {
            lines.push(format!(
                "While it is down, {} with no other replica will be offline: {}",
                partitions(offline.len()),
                list(offline, LISTED_MAX)
            ));
        }
        if !under_min_isr.is_empty() {
            lines.push(format!(
                "While it is down, {} will reject writes with acks=all, because min.insync.replicas requires every \
                 replica, or milena.min.insync.racks this one: {}",
                partitions(under_min_isr.len()),
                list(under_min_isr, LISTED_MAX)
            ));
        }
        if self.loses_quorum {
            let lost = "While it is down, there will be no active controller, so cluster metadata cannot change.";
            lines.extend([lost, "Tolerating the loss of one controller requires at least three."].map(str::to_owned));
        }
        if !unknown_disks.is_empty() {
            lines.push(format!(
                "Could not verify that {} {} {} free disk space: not all disks are visible from this machine.",
                verb(unknown_disks, "node", "nodes"),
                unknown_disks.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
                verb(unknown_disks, "has", "have")
            ));
        }
        if self.has_unknown_key_stores {
            let unknown =
                "Could not verify that the node can restart with its certificates: run `milena server --check` on it.";
            lines.push(unknown.to_owned());
        }
        lines.extend(self.warnings.iter().map(|warning| format!("{warning}.")));
        lines
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongScope => f.write_str("the snapshot was not collected for stopping this node"),
            Self::NoActiveController => {
                f.write_str("no active controller responds. Run `milena cluster describe` for details")
            }
            // With an expired certificate, a node may be unable to report that its files have been replaced.
            Self::OwnCertificateExpired { node, renewal } => write!(
                f,
                "the certificate of node {node} has expired, so the node would fail to restart: {}. If that is already \
                 done, verify it with `milena server --check` on that node",
                renew(*node, renewal)
            ),
            Self::PeerCertificateExpired { node, renewal } => write!(
                f,
                "the certificate of node {node} has expired, so this node could not reconnect to it: {}",
                renew(*node, renewal)
            ),
            Self::OwnKeyStores(fault) => write!(
                f,
                "its keystore or truststore would be unusable after a restart: {}. On the node, {}",
                fault.reason, fault.remedy
            ),
            Self::OwnFiles(fault) => write!(f, "it may fail to restart because its {fault}. {SEE_DESCRIBE}"),
            Self::PeerUnreachable { node, error } => {
                write!(f, "it depends on node {node}, which is not accepting new connections: {error}")
            }
            Self::ConnectionFails { from, failure } if failure.stage == ConnectStage::Authentication => {
                write!(f, "{}. {SEE_DESCRIBE}", connection(*from, failure))
            }
            Self::ConnectionFails { from, failure } => f.write_str(&connection(*from, failure)),
            Self::PeerFiles { node, fault } => write!(f, "it depends on node {node}, whose {fault}"),
            Self::VoterDisk { node, trouble, is_certain } => {
                let would = if *is_certain { "would" } else { "may" };
                write!(f, "the controllers {would} lose their majority, because a disk on node {node} {trouble}")
            }
            Self::UncleanElection(partition) => write!(
                f,
                "it cannot open the log of {partition}, and an unclean leader election would lose its records. Set \
                 unclean.leader.election.enable=false for the topic until the replica is back"
            ),
            Self::RepairsInProgress(partitions) => write!(
                f,
                "it may have the only intact copy of records that another broker is still repairing in {}",
                list(partitions, LISTED_MAX)
            ),
            Self::QuorumMajority => {
                f.write_str("the controllers would lose their majority, because another controller is down or lagging")
            }
            Self::TooFewInSync { partitions: all, cause } => {
                let (count, have) = (partitions(all.len()), verb(all, "has", "have"));
                write!(f, "{count} {have} too few other in-sync replicas: {}", list(all, LISTED_MAX))?;
                match cause {
                    Some(UnfitReplica::Disk(node, trouble)) => write!(f, ". A disk on node {node} {trouble}"),
                    Some(UnfitReplica::Stalled(node)) => {
                        write!(f, ". Node {node} is in the ISR, but has stopped replicating")
                    }
                    None => Ok(()),
                }
            }
        }
    }
}

impl fmt::Display for StopWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ConnectionFails { from, failure } => {
                write!(f, "The node may not work after a restart because {}", connection(*from, failure))
            }
            Self::CertificateExpiresSoon { node, renewal } => write!(
                f,
                "The certificate of node {node} expires within an hour, after which this node cannot rejoin: {}",
                renew(*node, renewal)
            ),
            Self::LastIntactReplica { partitions, is_certain } => write!(
                f,
                "The node {} the only intact copy of some records in {}. Keep its disk. While it is down, consumers \
                 cannot read these records. {SEE_DESCRIBE}",
                if *is_certain { "has" } else { "may have" },
                list(partitions, AT_RISK_LISTED_MAX)
            ),
            Self::FailedLogs(partitions) => write!(
                f,
                "The node cannot open the log of {}. If another replica takes over, records written with acks=1 that \
                 exist only on this node will be lost",
                list(partitions, LISTED_MAX)
            ),
            Self::OwnFiles(fault) => {
                write!(f, "The node may lose its records when it stops: its {fault}. {SEE_DESCRIBE}")
            }
            Self::DeletedLogs { partitions, has_more } => write!(
                f,
                "The node will lose its records of {} when it stops, because their files were deleted{}",
                list(partitions, AT_RISK_LISTED_MAX),
                when(*has_more, ". Its server log lists more affected partitions")
            ),
        }
    }
}

/// Follows "its" or "whose".
impl fmt::Display for FileFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LostDir(dir) => write!(f, "directory {dir} is missing or has no meta.properties"),
            Self::Inaccessible { path, error } => write!(f, "files cannot be opened: {path}: {error}"),
            Self::InaccessibleLog(partition) => write!(f, "files for {partition} cannot be opened"),
            Self::Unknown => write!(f, "files have {UNKNOWN_FAULT}"),
        }
    }
}

fn renew(node: BrokerId, renewal: &Renewal) -> String {
    match renewal {
        Renewal::Replace { location } => format!("replace {location}"),
        Renewal::ReplaceKeyStore => "replace its keystore".to_owned(),
        Renewal::Restart => {
            format!("node {node} has a new certificate with a different subject or SANs, which requires a restart")
        }
    }
}

fn connection(from: BrokerId, PeerFailure { peer, stage, listener, reason, .. }: &PeerFailure) -> String {
    format!("node {from}{}node {peer} on listener {listener}: {reason}", cannot(*stage))
}

fn list(partitions: &[TopicPartition], max: usize) -> String {
    let names = partitions.iter().take(max).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(max) {
        0 => names,
        more => format!("{names} and {} more", human::count(more as i64)),
    }
}
