//! Disks of a cluster that are lost at the worst moments: just before their nodes start again, while others are down,
//! after all have died or were stopped one after the other. In place of each there is an empty one, newly formatted, or
//! an old copy.
//!
//! A disk is lost only if what nobody may lose is on another one, too. That is all committed metadata, and each
//! partition whose records are not compared with what clients know: offsets of groups, transactions, and whatever has
//! one replica. Voters that the log names also need a majority of disks that are not lost, because only that can
//! replace the others.
//!
//! An old copy cannot know what it has forgotten. So it is used only if a majority of the controllers still has all
//! committed metadata, and if its second vote in an epoch cannot elect a second leader.

use std::sync::Arc;

use protocol::types::{BrokerId, Timestamp, Uuid};
use quorum::{Formatter, InitialVoters, default_records, format};
use storage::disk::FaultDisk;

use crate::{
    history::{Held, Topic},
    host::{host_of, true_time},
    outcome::Violation,
    plan::Death,
    segments::Replica,
    wires::End,
    world::{Event, World, set_up::uuid},
};

/// A node that has not stopped after this time is killed.
const STOP_TIMEOUT_NS: u64 = 30_000_000_000;

/// A disk as it was at some time, and what it had in sync then, by the indexes that the history has.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(super) disk: FaultDisk,
    held: Vec<((usize, usize), Held)>,
}

/// What may take the place of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replacement {
    Empty,
    EmptyOrOldCopy,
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

    /// The hosts lose their power and their disks. Topics that [survive](Topic::survives_rack_loss) this by their
    /// config are not asked whether they have another copy.
    pub(super) fn destroy(&mut self, hosts: &[usize], down_ns: u64) {
        self.black_out(hosts, down_ns);
        if hosts.iter().filter(|host| self.try_to_change_disk(**host)).count() == hosts.len() {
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
        self.hosts[host].backup = Some(Backup { held: partitions.collect(), disk: self.hosts[host].disk.fork() });
    }

    /// Another disk takes the place of one whose node is down: an old copy, if there is one, or an empty one.
    pub(crate) fn change_disk(&mut self, host: usize) {
        // The ledger would have to know which faults the copy has.
        let backup = self.hosts[host].backup.take().filter(|_| self.replicas.is_empty() && self.faults.u8(..4) > 0);
        for log in 0..self.replicas.len() {
            let lost = std::mem::replace(&mut self.replicas[log].hosts[host], Replica::missing());
            self.replicas[log].hosts[host].was_corrupted = lost.was_corrupted;
            self.history.ledger.logs[log].lose_replica();
            self.set_holes(host, log, Vec::new());
        }
        let what = if backup.is_some() { "disks replaced by an old copy" } else { "disks replaced by an empty one" };
        self.count(what);
        self.note(format_args!("host {host}: {what}"));
        self.history.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|log| log.set_held(host, None));
        self.hosts[host].disk = match backup {
            Some(Backup { disk, held }) => {
                for ((i, p), held) in held {
                    self.history.topics[i].partitions[p].set_held(host, Some(held));
                }
                disk
            }
            None => {
                let disk = FaultDisk::new(self.faults.u64(..));
                let (cluster_id, voters) = (&*self.cluster_id, InitialVoters::Elsewhere);
                let what = Formatter { cluster_id, voters, records: default_records() };
                let (now, mut new_id) = (true_time(self.time_ns).wall, || uuid(&mut self.faults));
                format(&disk, &self.hosts[host].config, &what, false, &mut new_id, now).expect("an empty disk");
                disk
            }
        };
        self.hosts[host].disk.kill();
        self.hosts[host].has_other_disk = true;
    }

    /// The disk of a node that is about to start is gone, if the others have enough.
    pub(super) fn lose_disk(&mut self, host: usize) {
        if self.hosts[host].is_starting {
            self.end_rack_guarantees();
            self.try_to_change_disk(host);
        }
    }

    /// Returns whether the other disks have enough for that.
    fn try_to_change_disk(&mut self, host: usize) -> bool {
        let has_copies = self.hosts.len() > 2 && !self.is_metadata_corrupt() && self.may_lose_replicas(host);
        let Some(replacement) = has_copies.then(|| self.replacement(host)).flatten() else { return false };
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

    /// What may take the place of the disk of a host; `None` if it must not be lost. See the [module](self).
    fn replacement(&self, host: usize) -> Option<Replacement> {
        let image = self.checks.newest_image().map(Arc::clone)?;
        let logs = self.hosts.iter().map(|host| host.logs(&image)).collect::<Vec<_>>();
        let is_voter = |other: usize| {
            let directory = logs[other].directory().unwrap_or(Uuid::ZERO);
            !self.joins || self.voters.contains(&(self.hosts[other].id(), directory))
        };
        let voters = if self.joins { self.voters.len() } else { self.hosts.len() };
        let left = (0..self.hosts.len()).filter(|other| *other != host && is_voter(*other)).collect::<Vec<_>>();
        let majority = voters / 2 + 1;
        // The others may yet lose what they have not synced.
        let synced = self.hosts.iter().enumerate().map(|(other, one)| (other != host).then(|| one.synced_logs(&image)));
        let synced = synced.collect::<Vec<_>>();
        let sure = |other: usize| synced[other].as_ref().unwrap_or(&logs[host]);
        let reaches = (0..logs.len()).map(|other| sure(other).metadata_reach()).collect::<Vec<_>>();
        let mut of_voters =
            (0..logs.len()).filter(|host| is_voter(*host)).map(|host| reaches[host]).collect::<Vec<_>>();
        of_voters.sort_unstable();
        // What is committed, a majority has. What this one alone has may be committed by what it said before it died.
        let committed = of_voters.len().checked_sub(majority).map(|least| of_voters[least]);
        let needed = committed.into_iter().fold(reaches[host], Ord::max);
        let whole = left.iter().filter(|other| reaches[**other] >= needed).count();
        // An old copy may have a voter's directory, and still be as good as empty.
        let are_lost = left.iter().filter(|other| self.joins && logs[**other].is_recovering()).count();
        if left.len() - are_lost < majority || whole == 0 {
            return None;
        }
        // The longest log may name other voters than the last leader that was asked, and only its node can be elected.
        let longest = left.iter().max_by_key(|other| reaches[**other]).map(|other| &self.hosts[*other])?;
        let named = longest.node.as_ref().map_or_else(|| longest.voters.clone(), |node| node.quorum.voters());
        let is_left = |other: &usize| {
            let voter = (self.hosts[*other].id(), logs[*other].directory().unwrap_or(Uuid::ZERO));
            *other != host && named.contains(&voter) && !logs[*other].is_recovering()
        };
        if self.joins && (0..self.hosts.len()).filter(is_left).count() <= named.len() / 2 {
            return None;
        }
        // With its disk, a voter forgets for whom it has voted. Nobody may win by its second vote in that epoch, as
        // another candidate may have won by the first.
        let forgotten = logs[host].election().epoch;
        let known = left.iter().map(|other| logs[*other].election()).filter(|known| known.epoch <= forgotten);
        let choices = known.map(|known| {
            let voted = known.voted.map(|candidate| candidate.id);
            known.leader.or(voted).filter(|_| known.epoch == forgotten)
        });
        let choices = choices.collect::<Vec<_>>();
        let votes = |candidate| choices.iter().filter(|choice| **choice == candidate).count();
        let wins_by_it = |sure: usize| sure < majority && sure + votes(None) + 1 >= majority;
        let has_to_remember = voters - whole >= majority
            || wins_by_it(0)
            || choices.iter().flatten().any(|candidate| wins_by_it(votes(Some(*candidate))));
        let id = self.hosts[host].id();
        let is_judged = |topic: &&Topic| topic.is_replicated && !topic.skips_record_checks || topic.survives_rack_loss;
        let compared = self.history.topics.iter().filter(is_judged).map(|topic| topic.id).collect::<Vec<_>>();
        let topics = image.topics.iter().filter(|topic| !compared.contains(&topic.id));
        let mut partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |(p, one)| (topic, *p, one)));
        let is_spare = partitions.all(|(topic, p, one)| {
            let reach = |id: &BrokerId| {
                let of = if self.has_power_cuts { sure(host_of(*id)) } else { &logs[host_of(*id)] };
                of.reach(&topic.name, topic.id, p)
            };
            let own = if one.replicas.contains(&id) { reach(&id) } else { None };
            // The end of a move may be in the metadata log already, although no node has acted on it.
            let stays = |other: &&BrokerId| **other != id && !one.removing_replicas.contains(other);
            own.is_none() || one.replicas.iter().filter(stays).any(|other| reach(other) >= own)
        });
        is_spare.then_some(if has_to_remember { Replacement::Empty } else { Replacement::EmptyOrOldCopy })
    }
}
