//! What must be true of the logs in the ledger after each event.
//!
//! - Every [required](crate::history::CommittedLog::is_required) record is intact on some disk or in the remote store.
//! - No log starts after a required record, and nothing is offline unless its disk has failed.
//! - An in-sync replica does not end before the committed records do.
//! - Only a replica whose files were corrupted reports a hole, and a repair fills it with what was committed there.

use std::{
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use metadata::image::PartitionImage;
use protocol::types::{BrokerId, Uuid};
use replica_manager::Partition;

use super::partitions::is_skipping;
use crate::{
    history::{Hole, Topic},
    host::{Host, Look, host_of},
    segments::overlap,
    settings::ARCHIVE,
    store::COPIES,
    world::World,
};

impl World {
    pub(crate) fn check_intact_copies(&mut self) -> Result<(), String> {
        if self.replicas.is_empty() {
            return Ok(());
        }
        let fastest = self.hosts.iter().map(|host| host.now(self.time_ns).wall).max().unwrap_or_default();
        self.history.ledger.logs.iter_mut().for_each(|log| log.expire(fastest));
        let changed = self.scan_disks();
        for host in 0..self.hosts.len() {
            let has_changed = self.hosts[host].has_changed_since(Look::Intact);
            let Some(node) = self.hosts[host].node.clone().filter(|_| has_changed) else { continue };
            let a_disk_failed = self.hosts[host].a_disk_failed;
            if let Some(dir) = node.replicas.dirs.all().find(|dir| dir.is_offline() && !a_disk_failed) {
                return Err(format!("host {host}: the log directory {} is offline", dir.log_dir.path().display()));
            }
            for topic in self.history.topics.iter_mut().filter(|topic| topic.id == Uuid::ZERO) {
                topic.id = node.image().topics.by_name(&topic.name).map_or(Uuid::ZERO, |created| created.id);
            }
            for log in 0..self.replicas.len() {
                match self.partition_on(host, log) {
                    Some(partition) if partition.is_offline() && a_disk_failed => {}
                    Some(partition) => {
                        let (ambiguous_on, id) =
                            (&mut self.history.ledger.logs[log].ambiguous_on, self.hosts[host].id());
                        if node.replicas.repairs.has_ambiguous_transactions(&partition) {
                            ambiguous_on.insert(id);
                        } else {
                            ambiguous_on.remove(&id);
                        }
                        let checked = self.check_replica(host, log, &partition);
                        checked.map_err(|problem| format!("host {host}, {partition:?}: {problem}"))?;
                    }
                    None if node.is_up() => self.set_holes(host, log, Vec::new()),
                    None => {}
                }
            }
        }
        changed.into_iter().try_for_each(|log| self.check_last_copies(log))
    }

    pub(crate) fn topic_of(&self, log: usize) -> &Topic {
        &self.history.topics[self.history.ledger.logs[log].topic]
    }

    /// The replica of a log that a running node has.
    pub(crate) fn partition_on(&self, host: usize, log: usize) -> Option<Arc<Partition>> {
        let topic = self.hosts[host].node.as_ref()?.replicas.topics.by_id(self.topic_of(log).id)?;
        topic.partition(self.history.ledger.logs[log].partition as i32).cloned()
    }

    /// The hosts to which a log is assigned.
    pub(crate) fn assigned_hosts(&self, log: usize) -> Vec<usize> {
        self.hosts_of(log, |_, _| true)
    }

    /// Those of them that keep it, whether a reassignment completes or is canceled.
    pub(crate) fn lasting_hosts(&self, log: usize) -> Vec<usize> {
        self.hosts_of(log, |placed, id| !placed.adding_replicas.contains(id) && !placed.removing_replicas.contains(id))
    }

    fn hosts_of(&self, log: usize, is_wanted: impl Fn(&PartitionImage, &BrokerId) -> bool) -> Vec<usize> {
        if !self.is_cluster() {
            return vec![0];
        }
        let topic = self.checks.newest_image().and_then(|image| image.topics.by_id(self.topic_of(log).id));
        let placed = topic.and_then(|topic| topic.partitions.get(&(self.history.ledger.logs[log].partition as i32)));
        let Some(placed) = placed else { return Vec::new() };
        placed.replicas.iter().filter(|id| is_wanted(placed, id)).map(|id| host_of(*id)).collect()
    }

    /// Reads the segment files that have changed. Returns their logs.
    pub(crate) fn scan_disks(&mut self) -> Vec<usize> {
        let mut changed = Vec::new();
        for (i, host) in self.hosts.iter().enumerate() {
            let paths = host.disk.take_changed_paths();
            for (log, committed) in self.history.ledger.logs.iter().enumerate() {
                if may_affect(paths.as_deref(), &committed.dir_name) {
                    let assigned = self.assigned_hosts(log);
                    let replica = &mut self.replicas[log].hosts[i];
                    replica.scan(&host.disk, &host.config.log_dirs, committed, self.time_ns);
                    // If it is assigned to this host again, it starts empty.
                    replica.has_lost_end |= replica.dir.is_none() && !assigned.is_empty() && !assigned.contains(&i);
                    self.trace.line(self.time_ns, format_args!("host {i} stores {} as {replica}", committed.dir_name));
                    changed.push(log);
                }
            }
        }
        if let Some(store) = &self.store {
            let paths = store.disk.take_changed_paths();
            for (log, committed) in self.history.ledger.logs.iter().enumerate() {
                if committed.is_tiered && paths.as_ref().is_none_or(|paths| !paths.is_empty()) {
                    let name = format!("{}-{}", committed.dir_name, self.history.topics[committed.topic].id);
                    self.replicas[log].store.scan_store(&store.disk, &Path::new(ARCHIVE).join(COPIES).join(name));
                    changed.push(log);
                }
            }
        }
        changed.sort_unstable();
        changed.dedup();
        changed
    }

    pub(crate) fn check_last_copies(&mut self, log: usize) -> Result<(), String> {
        let truncation = self.interrupted_truncation(log);
        let (committed, copies) = (&self.history.ledger.logs[log], &mut self.replicas[log]);
        copies.compare(committed);
        let mut is_present = vec![false; committed.end() as usize];
        copies.hosts.iter().chain([&copies.store]).for_each(|replica| replica.mark_records(&mut is_present));
        // After a power cut, a batch may be only in the journal, until its log directory is open again.
        let is_in_journal = |offset: i64| {
            let may_replay = |host: &Host| host.a_disk_failed || host.node.as_ref().is_none_or(|node| !node.is_up());
            let mut stopped = self.hosts.iter().zip(&copies.hosts).filter(|(host, _)| may_replay(host));
            stopped.any(|(host, replica)| replica.saved_recovery_point(&host.disk, committed) <= offset)
        };
        let is_truncated = |offset: i64| {
            let batch = &committed.record(offset).batch;
            truncation.is_some_and(|it| it.offset.0 < batch.offsets.end && batch.epoch < it.leader_epoch)
        };
        let is_gone = |offset: i64| {
            !is_present[offset as usize]
                && committed.is_required(offset)
                && !is_in_journal(offset)
                && !is_truncated(offset)
        };
        match (0..committed.end()).find(|offset| is_gone(*offset)) {
            Some(offset) => Err(format!("{}: the last intact copy of offset {offset} is gone", committed.dir_name)),
            None => Ok(()),
        }
    }

    fn check_replica(&mut self, host: usize, log: usize, partition: &Partition) -> Result<(), String> {
        if partition.is_offline() && !partition.has_lost_end() {
            return Err("the partition is offline".to_owned());
        }
        if !partition.is_open() {
            return Ok(());
        }
        let (start, high_watermark, end) = (partition.log_start(), partition.high_watermark(), partition.log_end());
        if start > high_watermark && !is_skipping(partition) || high_watermark > end {
            return Err(format!("it is not true that {start} <= {high_watermark} <= {end}"));
        }
        self.follow(host, log, partition)?;
        self.check_end(host, log, partition)?;
        let (committed, copies) = (&self.history.ledger.logs[log], &mut self.replicas[log]);
        if committed.is_tiered {
            copies.uploaded = copies.uploaded.max(partition.first_uncopied_offset().0);
        }
        let replica = &mut copies.hosts[host];
        // An old disk has the log start of the history before a truncation, until it has followed that.
        if self.hosts[host].disk_changed_ns.is_some() && start.0 <= committed.truncated_trim {
            return self.note_holes(host, log, partition);
        }
        let mut skipped = replica.checked_start..start.0.min(committed.end());
        if let Some(offset) = skipped.find(|offset| !committed.may_be_skipped(*offset)) {
            return Err(format!("the log starts at {start}, although offset {offset} was not deleted"));
        }
        replica.checked_start = replica.checked_start.max(start.0);
        self.note_holes(host, log, partition)
    }

    fn check_end(&mut self, host: usize, log: usize, partition: &Partition) -> Result<(), String> {
        let (committed, one) = (&self.history.ledger.logs[log], &self.hosts[host]);
        let is_up = one.node.as_ref().is_some_and(|node| node.is_up()) && one.is_dead().is_none();
        // The ledger learns what an unclean election has lost only when the winner takes over.
        let is_current = |placed: &PartitionImage| {
            !committed.allows_unclean_elections || committed.last_leader_epoch == Some(placed.leader_epoch)
        };
        let is_in_sync = self.hosts_of(log, |placed, id| placed.isr.contains(id) && is_current(placed)).contains(&host);
        if !is_up || !is_in_sync || partition.has_lost_end() {
            return Ok(());
        }
        self.replicas[log].hosts[host].in_sync_to = committed.end();
        // A follower that truncates into its remote segments starts over, and skips them with its next fetch. A leader
        // that has lost its directory skips them before it serves anything.
        let skips_remote = committed.is_being_truncated() || partition.lacks_records();
        let remote_end = if skips_remote { self.replicas[log].uploaded } else { 0 };
        match (partition.log_end().0.max(remote_end)..committed.end()).find(|offset| committed.is_required(*offset)) {
            Some(offset) => Err(format!("it is in sync, and ends before the committed offset {offset}")),
            None => Ok(()),
        }
    }

    fn note_holes(&mut self, host: usize, log: usize, partition: &Partition) -> Result<(), String> {
        let damage = partition.damage();
        let holes = damage.iter().map(|hole| hole.offsets.start.0..hole.offsets.end.0).collect::<Vec<_>>();
        let replica = &mut self.replicas[log].hosts[host];
        if holes == replica.holes {
            return Ok(());
        }
        if let Some(hole) = damage.first().filter(|_| !replica.was_corrupted && !self.hosts[host].a_disk_failed) {
            return Err(format!("no file was corrupted, but it reports that {hole}"));
        }
        let before = replica.holes.clone();
        let committed = &self.history.ledger.logs[log];
        replica.compare(committed);
        let is_in = |holes: &[Range<i64>], batch: &Range<i64>| holes.iter().any(|hole| overlap(hole, batch));
        if let Some(batch) = replica.foreign_batches(committed).find(|it| is_in(&before, it) && !is_in(&holes, it)) {
            return Err(format!("a repair has added the batch {batch:?} of another history"));
        }
        let is_gone = |old: &&Range<i64>| !holes.iter().any(|hole| overlap(old, hole));
        for hole in before.iter().filter(is_gone) {
            let committed = &self.history.ledger.logs[log];
            let is_lost = (hole.start.max(0)..hole.end.min(committed.end())).any(|at| committed.record(at).may_be_lost);
            self.count(if is_lost { "holes closed that may have lost records" } else { "holes repaired" });
        }
        self.note(format_args!("host {host}, {partition:?} has the holes {holes:?}"));
        self.set_holes(host, log, holes);
        Ok(())
    }

    pub(crate) fn set_holes(&mut self, host: usize, log: usize, holes: Vec<Range<i64>>) {
        self.replicas[log].hosts[host].holes.clone_from(&holes);
        let broker = self.hosts[host].id();
        let reported = &mut self.history.ledger.holes;
        reported.retain(|hole| (hole.broker, hole.log) != (broker, log));
        reported.extend(holes.into_iter().map(|offsets| Hole { broker, log, offsets }));
    }
}

/// Whether these changes of a disk may have changed the segments of a partition. `None` stands for any change.
fn may_affect(paths: Option<&[PathBuf]>, dir_name: &str) -> bool {
    paths.is_none_or(|paths| {
        paths.iter().filter_map(|path| path.to_str()?.split_once(dir_name)).any(|(_, rest)| {
            let file = rest.split_once('/');
            file.is_none_or(|(_, name)| name.contains(".log"))
        })
    })
}
