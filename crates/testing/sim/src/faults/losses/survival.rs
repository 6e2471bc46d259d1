//! Decides whether a correct cluster can survive the loss of a disk.
//!
//! A disk is lost only if what nobody may lose is on another one, too. That is all committed metadata, and each
//! partition whose records are not compared with what clients know: offsets of groups, transactions, and whatever has
//! one replica. Voters that the log names also need a majority of disks that are not lost, because only that can
//! replace the others.
//!
//! An old copy cannot know what it has forgotten. So it is used only if a majority of the controllers still has all
//! committed metadata, also among any earlier voters that a log names, and if its second vote in an epoch cannot
//! elect a second leader.

use metadata::{Image, topic_name::REMOTE_LOG_METADATA};
use protocol::types::{BrokerId, Uuid};

use crate::{disks::Logs, host::host_of, world::World};

/// What may take the place of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replacement {
    Empty,
    EmptyOrOldCopy,
}

/// All disks, just before one is lost.
pub(super) struct DiskLoss<'a> {
    world: &'a World,
    image: &'a Image,
    host: usize,
    /// By host.
    logs: Vec<Logs>,
    /// The same after a power failure, which the other hosts may yet have.
    durable: Vec<Logs>,
}

impl<'a> DiskLoss<'a> {
    pub(super) fn new(world: &'a World, host: usize) -> Option<Self> {
        let (image, hosts) = (world.checks.newest_image()?, world.hosts.iter().enumerate());
        // A restore writes logs before any node has the metadata that would show which of them are the only copies.
        if world.history.is_restored && image.topics.by_name(REMOTE_LOG_METADATA).is_none() {
            return None;
        }
        let durable = hosts.map(|(other, one)| if other == host { one.logs(image) } else { one.synced_logs(image) });
        let logs = world.hosts.iter().map(|one| one.logs(image)).collect();
        Some(Self { world, image, host, logs, durable: durable.collect() })
    }

    /// `None` if the disk must not be lost. The `covered` topics have to survive that anyway.
    pub(super) fn replacement(&self, covered: &[Uuid]) -> Option<Replacement> {
        let complete = self.complete_voters();
        if complete.is_empty() || !self.leaves_majority() || !self.leaves_partitions(covered) {
            return None;
        }
        let has_to_remember = self.voter_count() - complete.len() >= self.majority()
            || self.may_elect_among_old_voters(&complete)
            || self.may_elect_second_leader();
        Some(if has_to_remember { Replacement::Empty } else { Replacement::EmptyOrOldCopy })
    }

    fn voter_count(&self) -> usize {
        if self.world.joins { self.world.voters.len() } else { self.logs.len() }
    }

    fn majority(&self) -> usize {
        self.voter_count() / 2 + 1
    }

    fn identity(&self, host: usize) -> (BrokerId, Uuid) {
        (self.world.hosts[host].id(), self.logs[host].directory().unwrap_or(Uuid::ZERO))
    }

    fn voters(&self) -> impl Iterator<Item = usize> {
        (0..self.logs.len()).filter(|host| !self.world.joins || self.world.voters.contains(&self.identity(*host)))
    }

    fn other_voters(&self) -> impl Iterator<Item = usize> {
        self.voters().filter(|other| *other != self.host)
    }

    /// Whether the old copy or another outdated log names earlier voters, with a majority outside the `complete` ones.
    fn may_elect_among_old_voters(&self, complete: &[usize]) -> bool {
        let (hosts, current) = (&self.world.hosts, &self.world.voters);
        let Some(backup) = hosts[self.host].backup.as_ref().filter(|_| self.world.joins) else { return false };
        let outdated = (0..hosts.len()).filter(|host| !complete.contains(host));
        let mut named =
            outdated.map(|host| if host == self.host { backup.voters.clone() } else { hosts[host].known_voters() });
        named.any(|voters| {
            let has_changed = voters.len() != current.len() || voters.iter().any(|voter| !current.contains(voter));
            has_changed && voters.iter().filter(|(id, _)| !complete.contains(&host_of(*id))).count() > voters.len() / 2
        })
    }

    /// The other voters that have all metadata that may be committed.
    fn complete_voters(&self) -> Vec<usize> {
        let reach = |host: usize| self.durable[host].metadata_reach();
        let mut reaches: Vec<_> = self.voters().map(reach).collect();
        reaches.sort_unstable();
        // What is committed, a majority has. What this one alone has may be committed by what it said before it died.
        let committed = reaches.len().checked_sub(self.majority()).map(|least| reaches[least]);
        let needed = committed.into_iter().fold(reach(self.host), Ord::max);
        self.other_voters().filter(|other| reach(*other) >= needed).collect()
    }

    /// Whether the other disks can elect a controller.
    fn leaves_majority(&self) -> bool {
        if !self.world.joins {
            return self.other_voters().count() >= self.majority();
        }
        // An old copy may have a voter's directory, and still be as good as empty.
        let is_majority_of = |voters: &[(BrokerId, Uuid)]| {
            let others = (0..self.logs.len()).filter(|other| *other != self.host && !self.logs[*other].is_recovering());
            others.filter(|other| voters.contains(&self.identity(*other))).count() > voters.len() / 2
        };
        // The longest log may name other voters than the last leader that was asked, and only its node can be elected.
        let longest = self.other_voters().max_by_key(|other| self.durable[*other].metadata_reach());
        let named = longest.map(|longest| self.world.hosts[longest].known_voters());
        is_majority_of(&self.world.voters) && named.is_some_and(|named| is_majority_of(&named))
    }

    /// With its disk, a voter forgets for whom it has voted. Nobody may win by its second vote in that epoch, as
    /// another candidate may have won by the first.
    fn may_elect_second_leader(&self) -> bool {
        let epoch = self.logs[self.host].election().epoch;
        let states = self.other_voters().map(|other| self.logs[other].election()).filter(|state| state.epoch <= epoch);
        let choices =
            states.map(|it| it.leader.or(it.voted.map(|candidate| candidate.id)).filter(|_| it.epoch == epoch));
        let choices: Vec<_> = choices.collect();
        let votes = |candidate| choices.iter().filter(|choice| **choice == candidate).count();
        let needs_vote = |cast: usize| cast < self.majority() && cast + votes(None) + 1 >= self.majority();
        needs_vote(0) || choices.iter().flatten().any(|candidate| needs_vote(votes(Some(*candidate))))
    }

    /// Whether other replicas have all records of the topics whose losses the history cannot check.
    fn leaves_partitions(&self, covered: &[Uuid]) -> bool {
        let (id, known) = (self.world.hosts[self.host].id(), &self.world.history.topics);
        let is_checked = |id: Uuid| known.iter().any(|it| it.id == id && it.is_replicated && !it.skips_record_checks);
        let logs = if self.world.has_power_cuts { &self.durable } else { &self.logs };
        let topics = self.image.topics.iter().filter(|topic| !is_checked(topic.id) && !covered.contains(&topic.id));
        let mut partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |(p, one)| (topic, *p, one)));
        partitions.all(|(topic, p, one)| {
            let reach = |id: &BrokerId| logs[host_of(*id)].reach(&topic.name, topic.id, p);
            let own = if one.replicas.contains(&id) { reach(&id) } else { None };
            // The end of a move may be in the metadata log already, although no node has acted on it.
            let stays = |other: &&BrokerId| **other != id && !one.removing_replicas.contains(other);
            own.is_none() || one.replicas.iter().filter(stays).any(|other| reach(other) >= own)
        })
    }
}
