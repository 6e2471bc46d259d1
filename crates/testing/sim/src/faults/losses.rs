//! Disks of a cluster that are lost at the worst moments: just before their nodes start again, while others are down,
//! after all have died or were stopped one after the other. In place of each there is an empty one, newly formatted, or
//! an old copy.

use protocol::types::{BrokerId, Timestamp, Uuid};
use quorum::{Formatter, InitialVoters, format};
use std::path::Path;

use storage::disk::{Disk, FaultDisk};

use crate::{
    history::Held,
    host::true_time,
    outcome::Violation,
    plan::Death,
    segments::Replica,
    wires::End,
    world::{Event, World, set_up::uuid},
};

mod survival;

use survival::{DiskLoss, Replacement};

/// A node that has not stopped after this time is killed.
const STOP_TIMEOUT_NS: u64 = 30_000_000_000;

/// A disk as it was at some time, and what it had in sync then, by the indexes that the history has.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(super) disk: FaultDisk,
    held: Vec<((usize, usize), Held)>,
    /// The voters that its metadata log names.
    voters: Vec<(BrokerId, Uuid)>,
    /// Whether it may have corrupt files. Such a replica comes back through `Harm::RestoreBackup`, which tracks them.
    is_corrupt: bool,
}

/// Nodes that stop one after the other, and stay down until the last one has.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    to_stop: Vec<usize>,
    since_ns: u64,
}

impl World {
    pub(super) fn stop_in_turn(&mut self) {
        if self.is_cluster() && !self.stays_down() {
            self.count("stops of all nodes in turn");
            let mut hosts = (0..self.hosts.len()).collect::<Vec<_>>();
            self.faults.shuffle(&mut hosts);
            self.note(format_args!("all nodes stop, the last of {hosts:?} first"));
            self.outage = Outage { to_stop: hosts, since_ns: self.time_ns };
        }
    }

    /// The hosts lose their power and their disks. Topics that [survive](crate::history::Topic::survives_rack_loss)
    /// this by their config are not asked whether they have another copy.
    pub(super) fn destroy(&mut self, hosts: &[usize], down_ns: u64) {
        self.black_out(hosts, down_ns);
        let covered = self.history.topics.iter().filter(|topic| topic.survives_rack_loss);
        let covered: Vec<_> = covered.map(|topic| topic.id).collect();
        if hosts.iter().filter(|host| self.try_to_change_disk(**host, &covered)).count() == hosts.len() {
            self.count("racks destroyed");
        }
    }

    /// No config covers the loss of a rack together with another loss.
    pub(super) fn end_rack_guarantees(&mut self) {
        self.history.topics.iter_mut().for_each(|topic| topic.survives_rack_loss = false);
    }

    /// Goes on with stopping all nodes.
    pub(crate) fn end_more(&mut self) -> Result<(), Violation> {
        let Some(&host) = self.outage.to_stop.last() else { return Ok(()) };
        if self.hosts[host].node.is_none() {
            self.outage.to_stop.pop();
        } else if self.time_ns > self.outage.since_ns + STOP_TIMEOUT_NS {
            // Without a majority of the controllers nobody lets it go.
            self.die(host, Death::Kill);
        } else if !self.expects(|event| matches!(event, Event::Leave { .. })) {
            return self.leave(host);
        }
        Ok(())
    }

    /// Whether a node may not start yet.
    pub(super) fn stays_down(&self) -> bool {
        !self.outage.to_stop.is_empty()
    }

    /// Copies a disk, for later.
    pub(super) fn back_up(&mut self, host: usize) {
        if self.hosts[host].node.is_none() || self.hosts[host].may_be_cut_short() || self.is_metadata_corrupt() {
            return;
        }
        let partitions = self.history.topics.iter().enumerate().flat_map(|(i, topic)| {
            topic.partitions.iter().enumerate().filter_map(move |(p, log)| Some(((i, p), log.held(host)?)))
        });
        // Records may still be only in the journal. Once its node has registered again, the copy looks like a disk that
        // Apache Kafka has used since, on which a replay would corrupt the logs.
        let has_replayed = self.hosts[host].node.as_ref().is_some_and(|node| node.is_up());
        let held = partitions.filter(|_| has_replayed).collect();
        let is_corrupt =
            self.hosts[host].has_lost_an_end || self.replicas.iter().any(|log| log.hosts[host].was_corrupted);
        let (disk, voters) = (self.hosts[host].disk.fork(), self.hosts[host].known_voters());
        self.hosts[host].backup = Some(Backup { disk, held, voters, is_corrupt });
    }

    /// Another disk takes the place of one whose node is down: an old copy, if there is one, or an empty one.
    pub(crate) fn change_disk(&mut self, host: usize) {
        let backup = self.hosts[host].backup.take().filter(|backup| !backup.is_corrupt && self.faults.u8(..4) > 0);
        for log in 0..self.replicas.len() {
            let lost = std::mem::replace(&mut self.replicas[log].hosts[host], Replica::missing());
            self.replicas[log].hosts[host].was_corrupted = lost.was_corrupted;
            self.history.ledger.logs[log].lose_replica();
            self.set_holes(host, log, Vec::new());
        }
        let what = if backup.is_some() { "disks replaced by an old copy" } else { "disks replaced by an empty one" };
        self.count(what);
        self.note(format_args!("host {host}: {what}"));
        // For other topics, this is set only once the host leads. The leaders of these are not tracked.
        let untracked = self.history.topics.iter_mut().filter(|topic| topic.skips_record_checks && backup.is_some());
        untracked.flat_map(|topic| &mut topic.partitions).for_each(|log| log.may_forget_batches = true);
        self.history.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|log| log.set_held(host, None));
        self.hosts[host].disk = match backup {
            Some(Backup { disk, held, .. }) => {
                for ((i, p), held) in held {
                    self.history.topics[i].partitions[p].set_held(host, Some(held));
                }
                disk
            }
            None => {
                let disk = FaultDisk::new(self.faults.u64(..));
                let (cluster_id, voters) = (&*self.cluster_id, InitialVoters::Elsewhere);
                let what = Formatter { cluster_id, voters, records: self.plan.bootstrap_records() };
                let (now, mut new_id) = (true_time(self.time_ns).wall, || uuid(&mut self.faults));
                format(&disk, &self.hosts[host].config, &what, false, &mut new_id, now).expect("an empty disk");
                disk
            }
        };
        self.hosts[host].disk.kill();
        // A copy has no page cache, so a power failure cannot take what the original had yet to sync.
        _ = self.hosts[host].disk.file_system(Path::new("/")).and_then(|all| all.sync());
        (self.hosts[host].has_other_disk, self.hosts[host].disk_changed_ns) = (true, Some(self.time_ns));
    }

    /// The disk of a node that is about to start is gone, if the others have enough.
    pub(super) fn lose_disk(&mut self, host: usize) {
        if self.hosts[host].is_starting && self.try_to_change_disk(host, &[]) {
            self.end_rack_guarantees();
        }
    }

    /// Returns whether the other disks have enough for that. The `covered` topics have to survive it anyway.
    fn try_to_change_disk(&mut self, host: usize, covered: &[Uuid]) -> bool {
        let has_copies = self.hosts.len() > 2 && !self.is_metadata_corrupt() && self.may_lose_replicas(host, covered);
        let loss = has_copies.then(|| DiskLoss::new(self, host)).flatten();
        let Some(replacement) = loss.and_then(|loss| loss.replacement(covered)) else { return false };
        if replacement == Replacement::Empty {
            self.count("disks lost whose voters must not count");
            self.hosts[host].backup = None;
        }
        self.change_disk(host);
        true
    }

    /// Remembers who the voters are, as long as somebody knows. The node of `dying` is about to end.
    pub(super) fn remember_voters(&mut self, dying: usize) {
        let dying = &mut self.hosts[dying];
        if let Some(node) = &dying.node {
            dying.voters = node.quorum.voters();
        }
        let is_asked = self.connections.values().any(|connection| connection.from == End::World);
        if let Some(leader) = self.hosts.iter().find(|host| host.decides()).and_then(|host| host.node.as_ref())
            && !is_asked
        {
            let voters = leader.quorum.describe(Timestamp(0)).0.current_voters;
            self.voters = voters.iter().map(|voter| (voter.replica_id, voter.replica_directory_id)).collect();
        }
    }
}
