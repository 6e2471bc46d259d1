//! The `findings` line of `milena.certificates`: a node id, an age, and a field for each fault of a directory, log or
//! peer. A field consists of words, the first of which is its kind.

use std::collections::BTreeMap;

use super::escape;
use crate::{
    status::{
        ConnectCause, ConnectStage, DirectoryCheck, DirectoryFault, LogCheck, LogFault, LogFaultKind, NodeStatus,
        PeerFailure,
    },
    types::BrokerId,
};

/// How many peer failures keep their reason. The lines of several nodes have to fit into 32 KiB.
const REASONS_MAX: usize = 10;
const OMITTED_REASON: &str = "the reason is in the log";

/// How much of the line the log faults may take.
const LOGS_BYTES_MAX: usize = 4 << 10;

/// The age of a check that has not completed yet. An older `cluster can-stop` then waits for a more recent one, whereas
/// it would ignore an age of 30 seconds or more.
const UNCHECKED_AGE_MS: u64 = 20_000;

pub(super) fn format(node: &NodeStatus) -> Option<String> {
    let directories = node.directories.as_ref()?;
    let mut fields = vec!["findings".to_owned(), node.node_id.to_string()];
    fields.push(directories.age_ms.unwrap_or(UNCHECKED_AGE_MS).to_string());
    fields.extend(format_directories(&directories.faults));
    fields.extend(node.logs.iter().flat_map(format_logs));
    fields.extend(format_peers(node.peer_failures.as_deref().unwrap_or_default()));
    Some(fields.iter().map(|field| escape(field)).collect::<Vec<_>>().join("\t"))
}

fn format_directories(faults: &[DirectoryFault]) -> Vec<String> {
    let (mut lost, mut obstacles, mut inodes) = (Vec::new(), Vec::new(), Vec::new());
    for fault in faults {
        match fault {
            DirectoryFault::MetaPropertiesMissing { dir } => lost.push(format!("lost {dir}")),
            DirectoryFault::Inaccessible { path, error } => obstacles.push(format!("obstacle {path}: {error}")),
            DirectoryFault::LowInodes { dir, free } => inodes.push(format!("inodes {free} {dir}")),
            _ => obstacles.push(format!("obstacle a log directory: {OMITTED_REASON}")),
        }
    }
    obstacles.truncate(1);
    [lost, obstacles, inodes].concat()
}

fn format_logs(logs: &LogCheck) -> Vec<String> {
    let mut bytes = 0;
    let fits = |field: &String| {
        bytes += 1 + field.len();
        bytes <= LOGS_BYTES_MAX
    };
    let mut fields: Vec<_> = logs.faults.items.iter().filter_map(format_log).take_while(fits).collect();
    let omitted = logs.faults.total() - fields.len();
    fields.extend((omitted > 0).then(|| format!("flawed {omitted}")));
    fields.extend((!logs.is_complete).then(|| "unchecked logs".to_owned()));
    fields
}

fn format_log(fault: &LogFault) -> Option<String> {
    let (kind, offsets) = match fault.kind {
        LogFaultKind::Corrupt { first, end, is_copied: true } => ("copied", format!(" {first} {end}")),
        LogFaultKind::Corrupt { first, end, .. } => ("damaged", format!(" {first} {end}")),
        LogFaultKind::Missing { first, end, is_skipped: true, .. } => ("skipped", format!(" {first} {end}")),
        LogFaultKind::Missing { first, end, is_copied: true, .. } => ("stored", format!(" {first} {end}")),
        LogFaultKind::Missing { first, end, .. } => ("missing", format!(" {first} {end}")),
        LogFaultKind::Deleted { open_from } => ("deleted", open_from.map(|at| format!(" {at}")).unwrap_or_default()),
        LogFaultKind::Inaccessible => ("unusable", String::new()),
        _ => return None,
    };
    Some(format!("{kind} {} {}{offsets}", fault.topic, fault.partition))
}

fn format_peers(failures: &[PeerFailure]) -> Vec<String> {
    let (mut fields, mut more) = (Vec::new(), BTreeMap::<_, Vec<String>>::new());
    for PeerFailure { peer, is_controller, listener, stage, reason, .. } in failures {
        let role = if *is_controller { "controller" } else { "broker" };
        let stage = match stage {
            ConnectStage::Tls => "tls",
            ConnectStage::Authentication => "login",
            _ => "network",
        };
        if fields.len() < REASONS_MAX {
            fields.push(format!("{role} {peer} {stage} {listener} {reason}"));
        } else {
            more.entry((role, stage, listener)).or_default().push(peer.to_string());
        }
    }
    for ((role, stage, listener), peers) in more {
        fields.push(format!("more {role} {stage} {} {listener}", peers.join(",")));
    }
    fields
}

/// Parses the fields after the node id.
pub(super) fn parse_into(node: &mut NodeStatus, fields: &[&str]) {
    let [age_ms, fields @ ..] = fields else { return };
    let Ok(age_ms) = age_ms.parse::<u64>() else { return };
    let directories = node.directories.insert(DirectoryCheck { age_ms: Some(age_ms), faults: Vec::new() });
    let logs = node.logs.insert(LogCheck { is_complete: true, ..LogCheck::default() });
    let peers = node.peer_failures.insert(Vec::new());
    for (kind, rest) in fields.iter().filter_map(|field| field.split_once(' ')) {
        match kind {
            "lost" | "obstacle" | "inodes" => directories.faults.extend(parse_directory(kind, rest)),
            "unchecked" if rest == "logs" => logs.is_complete = false,
            "flawed" => logs.faults.omitted = rest.parse().unwrap_or_default(),
            "broker" | "controller" => {
                let [peer, stage, listener, reason] = rest.splitn(4, ' ').collect::<Vec<_>>()[..] else { continue };
                peers.extend(parse_peer(kind, peer, stage, listener, reason));
            }
            "more" => {
                let [role, stage, ids, listener] = rest.splitn(4, ' ').collect::<Vec<_>>()[..] else { continue };
                peers.extend(ids.split(',').filter_map(|id| parse_peer(role, id, stage, listener, OMITTED_REASON)));
            }
            _ => logs.faults.items.extend(parse_log(kind, rest)),
        }
    }
}

fn parse_directory(kind: &str, rest: &str) -> Option<DirectoryFault> {
    Some(match kind {
        "lost" => DirectoryFault::MetaPropertiesMissing { dir: rest.to_owned() },
        "obstacle" => {
            let (path, error) = rest.split_once(": ").unwrap_or((rest, OMITTED_REASON));
            DirectoryFault::Inaccessible { path: path.to_owned(), error: error.to_owned() }
        }
        _ => {
            let (free, dir) = rest.split_once(' ')?;
            DirectoryFault::LowInodes { dir: dir.to_owned(), free: free.parse().ok()? }
        }
    })
}

fn parse_log(kind: &str, rest: &str) -> Option<LogFault> {
    let mut words = rest.split(' ');
    let (topic, partition) = (words.next()?.to_owned(), words.next()?.parse().ok()?);
    let mut offset = || words.next()?.parse::<i64>().ok();
    let kind = match kind {
        "damaged" | "copied" => LogFaultKind::Corrupt { first: offset()?, end: offset()?, is_copied: kind == "copied" },
        "missing" | "skipped" | "stored" => {
            let (is_skipped, is_copied) = (kind == "skipped", kind == "stored");
            LogFaultKind::Missing { first: offset()?, end: offset()?, is_skipped, is_copied }
        }
        "deleted" => LogFaultKind::Deleted { open_from: offset() },
        "unusable" => LogFaultKind::Inaccessible,
        _ => return None,
    };
    Some(LogFault { topic, partition, kind, repair: None })
}

fn parse_peer(role: &str, peer: &str, stage: &str, listener: &str, reason: &str) -> Option<PeerFailure> {
    let stage = match stage {
        "tls" => ConnectStage::Tls,
        "login" => ConnectStage::Authentication,
        "network" => ConnectStage::Network,
        _ => return None,
    };
    Some(PeerFailure {
        peer: BrokerId(peer.parse().ok()?),
        is_controller: role == "controller",
        listener: listener.to_owned(),
        stage,
        cause: cause(stage, reason),
        reason: reason.to_owned(),
    })
}

/// Older nodes send no cause. Their messages can no longer change, so it is safe to match them.
fn cause(stage: ConnectStage, reason: &str) -> Option<ConnectCause> {
    let mentions = |words: [&str; 3]| words.iter().any(|word| reason.contains(word));
    match stage {
        ConnectStage::Tls => {
            let (_, names) = reason.split_once("the certificate is for ")?;
            (!names.starts_with("another purpose")).then_some(ConnectCause::HostnameMismatch)
        }
        ConnectStage::Authentication if mentions(["GSSAPI", "ticket", "KDC"]) => Some(ConnectCause::Kerberos),
        ConnectStage::Authentication if mentions(["gives no token", "invalid_token", "identity provider"]) => {
            Some(ConnectCause::OAuthToken)
        }
        _ => None,
    }
}
