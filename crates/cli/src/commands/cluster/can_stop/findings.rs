//! What the findings of nodes mean for a stop: new connections that fail, and directories that are gone.

use client::cluster::Topic;
use protocol::{sorted::SortedSet, types::BrokerId};
use tls::findings::{Failure, Step};
use tools::cluster::{Handshakes, cannot, failures};

fn in_words(from: BrokerId, Failure { to, step, listener, reason, .. }: &Failure) -> String {
    format!("node {from}{}node {to} at listener {listener}: {reason}", cannot(*step))
}

/// The failures that a restart of node `id` would meet, each with the node that reports it. `topics` are its topics.
fn in_the_way<'a>(
    handshakes: &'a Handshakes,
    topics: &'a [Topic],
    id: BrokerId,
    is_voter: bool,
) -> impl Iterator<Item = (BrokerId, &'a Failure)> {
    failures(&handshakes.findings).filter(move |(from, failure)| {
        let all = [id, *from, BrokerId(failure.to)];
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        match failure.is_to_controller {
            // Any voter may be elected next.
            true => is_voter || *from == id,
            false => partitions.any(|partition| all.iter().all(|one| partition.replicas.contains(one))),
        }
    })
}

/// Why node `id` has to wait, and what else an operator has to know before it stops.
///
/// Its own logins and addresses do not hold it back, because it may take this restart to correct them.
pub(super) fn of_connections(
    handshakes: &Handshakes,
    topics: &[Topic],
    id: BrokerId,
    is_voter: bool,
) -> (Option<String>, Option<String>) {
    let is_own = |from: BrokerId, failure: &Failure| failure.step != Step::Tls && (from == id || failure.to == id.0);
    let first = |own: bool| {
        let mut all = in_the_way(handshakes, topics, id, is_voter);
        all.find(|(from, failure)| is_own(*from, failure) == own).map(|(from, failure)| in_words(from, failure))
    };
    (first(false), first(true).map(|words| format!("It may not work after a restart, because {words}")))
}

/// The nodes with a directory that is gone. They do not count.
pub(super) fn with_lost_dirs(handshakes: &Handshakes) -> SortedSet<BrokerId> {
    handshakes.findings.iter().filter(|(_, found)| !found.lost_dirs.is_empty()).map(|(id, _)| *id).collect()
}

/// Says which directory a node has lost, if it has.
pub(super) fn lost_dir(handshakes: &Handshakes, id: BrokerId) -> Option<String> {
    let dir = handshakes.findings.get(&id)?.lost_dirs.first()?;
    Some(format!("directory {dir} is gone, or has lost its meta.properties"))
}
