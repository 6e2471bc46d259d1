//! The replicas of this node that lost the end of their logs, until they may be opened.
//!
//! [`replication::lost_end`] has the rules. This module sends its reports to the controller, and retries the open.

use std::sync::Arc;

use metadata::{
    controller::unclean_recovery::{LogEnd, LostCommit},
    image::{LeaderRecoveryState, directory},
};
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    status::{Bounded, LogCheck, SetAside},
    types::LeaderEpoch,
};
use replication::{
    lost_end::{Leadership, ReplicaView, Report, Resolution, Withdrawal},
    remote_log::PartitionKey,
};
use server_common::{LockTimeout, MetadataCache};
use storage::LostEnd;

use crate::{ReplicaManager, partition::Partition};

/// See the [module](self). No other lock is taken while this one is held.
#[derive(Debug, Default)]
pub(crate) struct LostEnds(Mutex<SortedMap<PartitionKey, Entry>>);

#[derive(Clone, Copy, Debug)]
struct Entry {
    lost: LostEnd,
    withdrawal: Withdrawal,
    /// The last epoch whose leader has responded.
    confirmed: Option<LeaderEpoch>,
    /// Whether that leader tells its followers how far it has purged tombstones.
    leader_reports_purged: bool,
}

impl LostEnds {
    pub(crate) fn contains(&self, key: PartitionKey) -> bool {
        self.0.lock().contains_key(&key)
    }

    /// Begins a withdrawal if the loss [is new](Self::is_new), and returns whether it is.
    pub(crate) fn insert(&self, key: PartitionKey, lost: LostEnd) -> bool {
        let is_new = self.is_new(key, lost);
        if is_new {
            let entry = Entry { lost, withdrawal: Withdrawal::Detected, confirmed: None, leader_reports_purged: false };
            self.0.lock().insert(key, entry);
        }
        is_new
    }

    /// Whether the log is shorter than the controller may have been told.
    pub(crate) fn is_new(&self, key: PartitionKey, lost: LostEnd) -> bool {
        self.get(key).is_none_or(|known| lost.end < known.end)
    }

    pub(crate) fn get(&self, key: PartitionKey) -> Option<LostEnd> {
        self.0.lock().get(&key).map(|entry| entry.lost)
    }

    pub(crate) fn remove(&self, key: PartitionKey) {
        self.0.lock().remove(&key);
    }

    /// Notes that the leader of `epoch` has served a request, so its log is open.
    pub(crate) fn confirm_leader(&self, key: PartitionKey, epoch: LeaderEpoch, reports_purged: bool) {
        if let Some(entry) = self.0.lock().get_mut(&key) {
            (entry.confirmed, entry.leader_reports_purged) = (Some(epoch), reports_purged);
        }
    }

    pub(crate) fn leader_reports_purged(&self, key: PartitionKey) -> bool {
        self.0.lock().get(&key).is_some_and(|entry| entry.leader_reports_purged)
    }

    /// How a log may be opened in the role that it has in `epoch`. An image is published before partitions apply it, so
    /// that may be an earlier one.
    pub(crate) fn resolution(
        &self,
        metadata_cache: &MetadataCache,
        key: PartitionKey,
        epoch: LeaderEpoch,
    ) -> Option<Resolution> {
        let entry = *self.0.lock().get(&key)?;
        entry.withdrawal.resolution(entry.view(metadata_cache, key).filter(|view| view.epoch == epoch)?)
    }

    fn advance(&self, metadata_cache: &MetadataCache, key: PartitionKey) -> Option<Report> {
        let mut all = self.0.lock();
        let entry = all.get_mut(&key)?;
        let view = entry.view(metadata_cache, key)?;
        entry.withdrawal.advance(view)
    }
}

impl Entry {
    /// What the metadata says about this node's replica; `None` if it has none.
    fn view(&self, metadata_cache: &MetadataCache, (topic_id, index): PartitionKey) -> Option<ReplicaView> {
        let (image, broker) = (metadata_cache.image(), metadata_cache.broker_id());
        let partition = image.topics.by_id(topic_id)?.partitions.get(&index)?;
        let leadership = match partition.leader {
            None => Leadership::None,
            Some(leader) if leader != broker && self.confirmed == Some(partition.leader_epoch) => Leadership::Other,
            Some(leader) if leader != broker => Leadership::Unconfirmed,
            Some(_) if partition.leader_recovery_state == LeaderRecoveryState::Recovering => Leadership::Unclean,
            Some(_) => Leadership::Clean,
        };
        let is_marked_lost = partition.directory(broker) == Some(directory::LOST);
        partition.replicas.contains(&broker).then(|| ReplicaView {
            epoch: partition.leader_epoch,
            leadership,
            is_only_replica: partition.replicas.len() == 1,
            is_eligible: partition.isr.contains(&broker) || partition.eligible_leader_replicas.contains(&broker),
            is_last_known: partition.last_known_elr.contains(&broker),
            is_marked_lost: image.metadata_version().has_directories().then_some(is_marked_lost),
        })
    }
}

impl ReplicaManager {
    /// Where the closed log of a partition really ends, once unclean recovery may know that.
    pub fn reportable_end(&self, partition: &Partition) -> Option<LogEnd> {
        let key @ (topic_id, index) = partition.key();
        let lost = self.lost_ends.0.lock().get(&key).filter(|entry| entry.withdrawal.is_complete())?.lost;
        let image = self.metadata_cache.image();
        let superseded = &image.topics.by_id(topic_id)?.partitions.get(&index)?.superseded_replicas;
        let is_superseded = superseded.contains(&self.metadata_cache.broker_id());
        let (config, dir, name) = (partition.config(), partition.dir()?, partition.name());
        let (epoch, offset) = dir.log_dir.committed_before(&name, lost);
        // `mirror recover` may have deleted the lost records on the other replicas, while this one was closed.
        let (epoch, offset) = match config.truncation(index).filter(|it| it.surely_shortens(epoch, offset)) {
            Some(truncation) => (dir.log_dir.epoch_before(&name, truncation.offset), truncation.offset),
            None => (epoch, offset),
        };
        let lost_commit = (lost.end < offset && !is_superseded).then_some(LostCommit { epoch, offset });
        let local = LogEnd { lost_commit, ..LogEnd::new(lost.epoch, lost.end) };
        let Some((remote, commit)) = config.remote.as_ref().zip(lost_commit) else { return Some(local) };
        // As the leader, this replica would continue after the remote segments, which may have all that it lost.
        let (epoch, offset) = remote.remote_end(key, config.truncation(index))?;
        Some(if epoch >= lost.epoch && offset >= commit.offset { LogEnd { epoch, offset, ..local } } else { local })
    }

    /// Whether the controller still relies on a replica that has withdrawn, so that an operator has to step in.
    pub fn is_withdrawal_ignored(&self, partition: &Partition) -> bool {
        let entry = self.lost_ends.0.lock().get(&partition.key()).copied();
        entry.filter(|entry| entry.withdrawal.is_complete()).is_some_and(|entry| {
            let view = entry.view(&self.metadata_cache, partition.key());
            view.is_some_and(|view| view.is_eligible && entry.withdrawal.resolution(view).is_none())
        })
    }

    /// What replicas kept when they started over; `None` if a disk does not respond or fails.
    pub fn set_aside_files(&self) -> Option<Bounded<SetAside>> {
        let mut all = Vec::new();
        for dir in self.dirs.online() {
            all.extend(storage::blocking::during(|| dir.log_dir.stray_dirs()).ok()?);
        }
        for partition in self.topics.all_partitions().into_iter().filter(|partition| partition.is_open()) {
            if partition.is_stalled(LockTimeout::Long) {
                return None;
            }
            all.extend(partition.with_log(|log| Ok(log.outdated_files())).ok()?.map(|path| (partition.name(), path)));
        }
        let all = all.into_iter().map(|(partition, path)| SetAside { partition, path: path.display().to_string() });
        Some(Bounded::first(LogCheck::FAULTS_MAX, all))
    }

    /// The partitions whose logs are closed because they lost their ends.
    pub(crate) fn with_lost_ends(&self) -> Vec<Arc<Partition>> {
        let keys: Vec<_> = self.lost_ends.0.lock().keys().copied().collect();
        let held = keys.into_iter().filter_map(|(id, index)| self.topics.by_id(id)?.partition(index).cloned());
        held.filter(|partition| partition.has_lost_end()).collect()
    }

    /// Advances each withdrawal, and opens the logs that may be opened. Returns whether any was opened.
    pub fn resolve_lost_ends(&self) -> bool {
        let mut is_any_open = false;
        for partition in self.with_lost_ends() {
            let (key @ (topic_id, index), Some(dir)) = (partition.key(), partition.dir()) else { continue };
            let epoch = partition.with_assigned_state(|term| term.epoch);
            match self.lost_ends.advance(&self.metadata_cache, key) {
                Some(Report::Lost) => self.dir_assignments.add(topic_id, index, directory::LOST),
                Some(Report::RealDirectory) => self.placed(&dir, topic_id, index),
                None if self.lost_ends.resolution(&self.metadata_cache, key, epoch).is_some()
                    && partition.open_again() =>
                {
                    self.fetchers.follow(&partition, self.fetch_fanout(&self.metadata_cache.image()));
                    is_any_open = true;
                }
                None => {}
            }
        }
        is_any_open
    }
}
