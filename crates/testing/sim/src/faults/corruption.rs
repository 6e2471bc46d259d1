//! Corrupts and deletes the files of replicas.
//!
//! It keeps to the limits of what a node can detect. Only batches below the saved recovery point are corrupted, because
//! anything above it counts as a torn write after a crash. A running node does not verify what it has just appended.
//!
//! A fault happens only if each offset that it destroys has a [source](sources) elsewhere, unless its purpose is
//! to destroy a batch on every host.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use crate::{
    plan::{Harm, PartitionName, Workload},
    random::pick,
    segments::{Batch, Replica, Segment, overlap},
    wires::Connection,
    world::World,
};

mod anchors;
mod detection;
mod old_peers;
mod segment_lists;
mod sources;

pub(crate) use anchors::SegmentFaults;

/// The age from which a running node verifies a batch: two seconds on the slowest clock.
const VERIFIED_AFTER_NS: u64 = 2_200_000_000;

/// Where the fields of a batch are that its checksum does not cover.
const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const LEADER_EPOCH: Range<usize> = 12..16;

const PAGE: usize = 4096;

/// What happens to a file.
#[derive(Clone, Debug)]
enum Change {
    Flip { byte: usize, bit: u8 },
    Zero(Range<usize>),
    BadSectors(Range<usize>),
    Truncate(usize),
    Delete,
}

impl Change {
    /// The bytes that a node may be unable to use afterward. It cannot tell how much of a file a failed read has hit.
    fn bytes(&self) -> Range<usize> {
        match self {
            Self::Flip { byte, .. } => *byte..byte + 1,
            Self::Zero(bytes) => bytes.clone(),
            Self::Truncate(size) => *size..usize::MAX,
            Self::BadSectors(_) | Self::Delete => 0..usize::MAX,
        }
    }

    /// The bytes that are really lost.
    fn written(&self) -> Range<usize> {
        match self {
            // The kernel fails the read of a whole page.
            Self::BadSectors(bytes) => bytes.start / PAGE * PAGE..bytes.end.next_multiple_of(PAGE),
            change => change.bytes(),
        }
    }
}

/// A change to a segment, and the batch that it aims at.
struct Target {
    /// An index of [`Replica::segments`].
    segment: usize,
    path: PathBuf,
    bytes: Range<usize>,
    offsets: Range<i64>,
    change: Change,
    what: &'static str,
}

impl World {
    /// Corrupts the replicas of a partition on some hosts, whether their nodes run or not.
    pub(super) fn corrupt(&mut self, hosts: &[usize], partition: &PartitionName, harm: Harm, offset: Option<i64>) {
        let Some(log) = self.log_named(partition) else { return };
        let mut hosts = hosts.to_vec();
        // The first ones use up the spare copies.
        self.faults.shuffle(&mut hosts);
        for host in hosts {
            let Some(dir) = self.refresh(host, log) else { continue };
            match harm {
                Harm::Index if self.replicas[log].hosts[host].lacks_checksums() => {}
                Harm::Index => self.corrupt_index(host, log, &dir),
                Harm::EpochCheckpoint => self.corrupt_epochs(host, log, &dir),
                Harm::SegmentList => self.corrupt_segment_list(host, log, &dir),
                Harm::DeleteDirectory => self.delete_directory(host, log, &dir),
                Harm::RestoreBackup => self.restore_backup(host, log),
                _ => self.corrupt_segment(host, log, harm, offset, false),
            }
        }
    }

    /// Corrupts one batch on all hosts, even if that destroys its last copy.
    pub(super) fn destroy_batch(&mut self, partition: &PartitionName, offset: Option<i64>) {
        use Harm::*;
        let Some(log) = self.log_named(partition) else { return };
        // The newest batches cannot be corrupted yet.
        let offset = offset.unwrap_or_else(|| self.faults.i64(0..=self.history.ledger.logs[log].end() * 2 / 3));
        let harms = [Payload, BaseOffset, Length, LeaderEpoch, Zeros, BadSectors, TruncateSegment, DeleteSegment];
        // A script that runs on all hosts leaves no trace of what a segment contained.
        let harms = if self.faults.u8(..4) == 0 { &[DeleteSegmentFiles] } else { &harms[..] };
        for host in 0..self.hosts.len() {
            let harm = pick(&mut self.faults, harms);
            if self.refresh(host, log).is_some() {
                self.corrupt_segment(host, log, harm, Some(offset), true);
            }
        }
    }

    /// `None` after a restore, which ends the ledger.
    fn log_named(&self, partition: &PartitionName) -> Option<usize> {
        let name = partition.to_string();
        self.history.ledger.logs.iter().position(|log| log.dir_name == name)
    }

    /// Brings the copies of a log up to date. Returns its directory on a host.
    fn refresh(&mut self, host: usize, log: usize) -> Option<PathBuf> {
        self.scan_disks();
        self.replicas[log].compare(&self.history.ledger.logs[log]);
        self.replicas[log].hosts[host].dir.clone()
    }

    pub(super) fn back_up_replica(&mut self, host: usize, partition: &PartitionName) {
        let Some(log) = self.log_named(partition) else { return };
        let Some(dir) = self.refresh(host, log) else { return };
        let files = self.hosts[host].disk.view(&dir);
        let readable = files.filter(|files| files.iter().all(|file| file.bad_sectors.is_empty()));
        let replica = &mut self.replicas[log].hosts[host];
        let faults = replica.segments.iter().map(|it| (it.file.name.to_string(), replica.faults_of(it)));
        replica.backup_faults = faults.collect();
        replica.backup_synced_to = replica.saved_recovery_point(&self.hosts[host].disk, &self.history.ledger.logs[log]);
        // A backup without its checksums could bring back corruption that nothing reveals.
        let listed = readable.filter(|files| files.iter().any(|file| &*file.name == segment_lists::LIST));
        replica.backup = listed.filter(|_| !replica.lacks_checksums());
    }

    /// Tells which batches of a replica may be corrupted. See the [module](self).
    fn may_corrupt(&self, host: usize, log: usize, harm: Harm) -> impl Fn(&Batch) -> bool + use<> {
        let (one, now_ns) = (&self.hosts[host], self.time_ns);
        let recovery_point =
            self.replicas[log].hosts[host].saved_recovery_point(&one.disk, &self.history.ledger.logs[log]);
        let started_ns = if one.node.is_some() { one.born_ns } else { u64::MAX };
        // A paused or stalled node does not notice that its tail gets older.
        let running_ns = if one.is_paused || one.stall.is_some() { now_ns } else { one.resumed_ns };
        let is_being_sent = self.may_hold_verified_records(host, log);
        // A node cannot tell an old disk from one that Kafka has used since, so it may ignore `milena.segments` there.
        let disk_changed_ns = one.disk_changed_ns.filter(|_| harm != Harm::Payload);
        move |batch| {
            let has_checksums = Some(batch.written_ns) > disk_changed_ns;
            let is_verified =
                batch.written_ns < started_ns || batch.written_ns.max(running_ns) + VERIFIED_AFTER_NS <= now_ns;
            batch.is_intact() && batch.offsets.end <= recovery_point && has_checksums && is_verified && !is_being_sent
        }
    }

    /// Records go from the file to the socket without a copy, so nothing verifies them again once they are part of a
    /// response. Only a ShareFetch response waits after that, until its acknowledgements are committed.
    fn may_hold_verified_records(&self, host: usize, log: usize) -> bool {
        let name = &self.history.ledger.logs[log].name;
        let is_shared =
            self.plan.workloads.iter().any(|it| matches!(it, Workload::Share { topic, .. } if topic == name));
        let workers = self.clients.iter().filter(|one| is_shared && one.client.name().starts_with("worker"));
        let mut connections = workers.filter_map(|one| self.connections.get(one.connections.get(&host)?));
        connections.any(Connection::has_pending_response)
    }

    /// Corrupts the batch at `offset`, or any. `is_lossy`: that may be the last copy.
    fn corrupt_segment(&mut self, host: usize, log: usize, kind: Harm, offset: Option<i64>, is_lossy: bool) {
        let Some(target) = self.draw_target(host, log, kind, offset) else { return };
        let Some(loss) = self.detectable_loss(host, log, &target) else { return };
        let last_copies = self.last_copies(host, log, loss.offsets.clone());
        let is_allowed = match loss.is_at_end {
            true => self.may_lose_end(host, log, loss.offsets.clone()),
            false => last_copies.is_empty() || is_lossy,
        };
        if !is_allowed || !self.history.ledger.logs[log].keeps_salvage_exact(loss.misplaced, &last_copies) {
            return;
        }
        if !last_copies.is_empty() {
            self.allow_loss(log, &last_copies);
        }
        if loss.is_at_end {
            // If nothing is left of its log, the replica starts over at the leader's log start.
            self.history.ledger.logs[log].lose_replica();
        }
        let (Target { path, change, what, segment, .. }, offsets) = (target, loss.offsets);
        let replica = &mut self.replicas[log].hosts[host];
        replica.faults.insert(replica.segments[segment].file.inode, loss.faults);
        replica.has_lost_end |= loss.is_at_end;
        self.harm(host, &path, &change);
        for index in ["index", "timeindex", "txnindex"].iter().filter(|_| kind == Harm::DeleteSegmentFiles) {
            self.hosts[host].disk.delete(&path.with_extension(index));
        }
        self.note_corruption(host, log, what, format_args!("{}, {change:?}, offsets {offsets:?}", path.display()));
    }

    fn draw_target(&mut self, host: usize, log: usize, kind: Harm, offset: Option<i64>) -> Option<Target> {
        let (may_corrupt, replica) = (self.may_corrupt(host, log, kind), &self.replicas[log].hosts[host]);
        let spares_last = matches!(kind, Harm::TruncateSegment | Harm::DeleteSegment | Harm::DeleteSegmentFiles);
        let segments = replica.segments.iter().take(replica.segments.len().saturating_sub(spares_last.into()));
        let batches = segments.enumerate().flat_map(|(i, one)| one.batches.iter().map(move |it| (i, it)));
        let is_target = |batch: &Batch| {
            may_corrupt(batch) && !batch.records().is_empty() && offset.is_none_or(|at| batch.offsets.contains(&at))
        };
        let (i, batch) = self.faults.choice(batches.filter(|(_, batch)| is_target(batch)).collect::<Vec<_>>())?;
        let segment = &replica.segments[i];
        let (change, what) = draw_change(&mut self.faults, kind, segment, batch, i == 0);
        let (path, written) = (replica.dir.as_ref()?.join(&*segment.file.name), change.written());
        let spares_others = segment.batches.iter().filter(|it| overlap(&it.bytes, &written)).all(&may_corrupt);
        let (bytes, offsets) = (batch.bytes.clone(), batch.offsets.clone());
        spares_others.then_some(Target { segment: i, path, bytes, offsets, change, what })
    }

    fn allow_loss(&mut self, log: usize, offsets: &[i64]) {
        self.count("last copies destroyed");
        self.note(format_args!("the offsets {offsets:?} may be lost"));
        let committed = &mut self.history.ledger.logs[log];
        offsets.iter().for_each(|offset| committed.allow_loss(*offset));
        // A replica may forget a producer with its batches.
        self.history.topics[committed.topic].partitions[committed.partition].losses += 1;
        let is_transactional =
            |it: &Workload| matches!(it, Workload::Transact { topic, .. } if *topic == committed.name);
        if self.plan.workloads.iter().any(is_transactional) {
            self.history.transactions.lose_records();
        }
    }

    fn corrupt_index(&mut self, host: usize, log: usize, dir: &Path) {
        let (may_corrupt, disk) = (self.may_corrupt(host, log, Harm::Index), self.hosts[host].disk.clone());
        let segments = &self.replicas[log].hosts[host].segments;
        // A running node has the indexes of the active segment in memory.
        let segments = segments.iter().rev().skip(usize::from(self.hosts[host].node.is_some()));
        let stems = segments.filter(|one| one.batches.iter().all(&may_corrupt)).map(|one| &one.file.name[..20]);
        let stems = stems.collect::<Vec<_>>();
        let mut files = disk.view(dir).unwrap_or_default();
        files.retain(|file| {
            file.name.ends_with("index") && !file.content.is_empty() && stems.iter().any(|it| file.name.starts_with(it))
        });
        if self.faults.bool() && files.iter().any(|file| file.name.ends_with(".txnindex")) {
            files.retain(|file| file.name.ends_with(".txnindex"));
        }
        let Some(file) = self.faults.choice(files) else { return };
        let replica = &self.replicas[log].hosts[host];
        let segment =
            replica.segments.iter().find(|one| one.file.name[..20] == file.name[..20]).expect("it has a stem");
        let (mut faults, inode) = (replica.faults_of(segment), segment.file.inode);
        faults.has_lost_index = true;
        let hole = hole_around(replica, segment, &[faults.unverifiable(&self.history.ledger.logs[log])]);
        let misplaced = faults.hides_move().then(|| offsets_of(replica, segment));
        if hole.is_some_and(|offsets| !self.last_copies(host, log, offsets).is_empty())
            || !self.history.ledger.logs[log].keeps_salvage_exact(misplaced, &[])
        {
            return;
        }
        self.replicas[log].hosts[host].faults.insert(inode, faults);
        let (path, harm) = (dir.join(&*file.name), draw_small_harm(&mut self.faults, &file.content));
        self.harm(host, &path, &harm);
        self.replicas[log].hosts[host].has_corrupt_hints = true;
        let left = disk.view(dir).unwrap_or_default().into_iter().find(|left| left.name == file.name);
        let known = &mut self.replicas[log].hosts[host].corrupt_indexes;
        // A second flip could undo the first.
        let is_first = known.iter().all(|(known, _)| *known != path);
        known.extend(left.filter(|_| is_first).map(|left| (path.clone(), left.content)));
        let what = if file.name.ends_with(".txnindex") { "corrupt transaction indexes" } else { "corrupt indexes" };
        self.note_corruption(host, log, what, format_args!("{}, {harm:?}", path.display()));
    }

    fn corrupt_epochs(&mut self, host: usize, log: usize, dir: &Path) {
        let files = self.hosts[host].disk.view(dir).unwrap_or_default();
        let file = files.iter().find(|file| &*file.name == "leader-epoch-checkpoint" && !file.content.is_empty());
        let Some(file) = file else { return };
        let (path, harm) = (dir.join(&*file.name), draw_small_harm(&mut self.faults, &file.content));
        self.harm(host, &path, &harm);
        self.replicas[log].hosts[host].has_corrupt_hints = true;
        self.note_corruption(
            host,
            log,
            "corrupt leader epoch checkpoints",
            format_args!("{}, {harm:?}", path.display()),
        );
    }

    fn delete_directory(&mut self, host: usize, log: usize, dir: &Path) {
        if self.may_lose_replica(host, log) {
            self.hosts[host].disk.delete(dir);
            self.replicas[log].hosts[host].has_lost_end = true;
            self.history.ledger.logs[log].lose_replica();
            self.note_corruption(host, log, "partition directories deleted", format_args!("{}", dir.display()));
        }
    }

    fn restore_backup(&mut self, host: usize, log: usize) {
        let replica = &self.replicas[log].hosts[host];
        let (Some(dir), Some(files)) = (replica.dir.clone(), replica.backup.clone()) else { return };
        let newer = replica.segments.iter().filter(|segment| !replica.backup_faults.contains_key(&*segment.file.name));
        let needs_list = newer.clone().any(|segment| replica.faults_of(segment).needs_list);
        let newer: Vec<_> = newer.map(|segment| segment.file.inode).collect();
        // Like any other fault, those in the backup have to stay below the recovery point, which may have fallen since.
        let recovery_point = replica.saved_recovery_point(&self.hosts[host].disk, &self.history.ledger.logs[log]);
        if recovery_point < replica.backup_synced_to && replica.backup_faults.values().any(SegmentFaults::hit_header) {
            return;
        }
        // The restored segments are outdated, so nothing verifies their offsets.
        let misplaced = replica.backup_faults.values().any(|faults| faults.needs_list).then_some(0..i64::MAX);
        if !self.may_lose_replica(host, log) || !self.history.ledger.logs[log].keeps_salvage_exact(misplaced, &[]) {
            return;
        }
        let replica = &mut self.replicas[log].hosts[host];
        let cleaned = replica.saved_cleaner_offset(&self.hosts[host].disk, &self.history.ledger.logs[log]);
        replica.cleaned_before_restore = replica.cleaned_before_restore.max(cleaned);
        let what = if needs_list || self.faults.bool() {
            self.hosts[host].disk.delete(&dir);
            "partition directories restored from a backup"
        } else {
            "backups copied over a partition directory"
        };
        self.hosts[host].disk.copy_into(&dir, &files);
        let (committed, replica) = (&self.history.ledger.logs[log], &mut self.replicas[log].hosts[host]);
        // The list may not have had the last sealed segment yet.
        let unlisted: Vec<_> = replica.backup_faults.keys().rev().take(2).collect();
        for file in self.hosts[host].disk.view(&dir).unwrap_or_default() {
            let faults = replica.faults.entry(file.inode).or_default();
            match replica.backup_faults.get(&*file.name) {
                Some(earlier) => *faults = earlier.clone(),
                None => faults.has_lost_index = true,
            }
            faults.has_lost_end |= unlisted.iter().any(|name| ***name == *file.name);
            faults.is_outdated |= faults.has_lost_end && !newer.is_empty();
            faults.is_outdated |=
                committed.is_compacted || !committed.discarded.is_empty() && committed.may_have_gaps();
        }
        replica.has_lost_end = true;
        replica.unlisted.extend(newer);
        self.history.ledger.logs[log].lose_replica();
        self.note_corruption(host, log, what, format_args!("{}", dir.display()));
    }

    fn harm(&self, host: usize, path: &Path, harm: &Change) {
        let disk = &self.hosts[host].disk;
        match harm {
            Change::Flip { byte, bit } => {
                let files = disk.view(path.parent().expect("a directory")).expect("a directory");
                let file = files.iter().find(|file| path.ends_with(&*file.name)).expect("a file");
                disk.overwrite(path, *byte, &[file.content[*byte] ^ (1u8 << *bit)]);
            }
            Change::Zero(bytes) => disk.overwrite(path, bytes.start, &vec![0; bytes.len()]),
            Change::BadSectors(bytes) => disk.add_bad_sectors(path, bytes.clone()),
            Change::Truncate(size) => disk.cut_off(path, *size),
            Change::Delete => disk.delete(path),
        }
    }

    fn note_corruption(&mut self, host: usize, log: usize, what: &'static str, detail: std::fmt::Arguments<'_>) {
        self.note(format_args!("host {host}: {what}: {detail}"));
        self.count(what);
        let is_running = self.hosts[host].node.is_some();
        self.count(if is_running { "corruptions on a running node" } else { "corruptions on a stopped node" });
        if self.replicas[log].hosts.iter().any(|replica| !replica.holes.is_empty()) {
            self.count("corruptions during a repair");
        }
        if self.topic_of(log).name.starts_with("__") {
            self.count("corruptions of an internal topic");
        }
        self.replicas[log].hosts[host].was_corrupted = true;
        self.history.ledger.was_corrupted = true;
        self.history.topics[self.history.ledger.logs[log].topic].survives_rack_loss = false;
    }
}

/// The offsets from the base of a segment to that of the next one.
fn offsets_of(replica: &Replica, segment: &Segment) -> Range<i64> {
    let next = replica.segments.iter().map(|next| next.base).find(|base| *base > segment.base);
    segment.base..next.unwrap_or(i64::MAX)
}

/// The offsets that a replica loses with these bytes. They include the gaps next to the batches.
fn hole_around(replica: &Replica, segment: &Segment, lost: &[Range<usize>]) -> Option<Range<i64>> {
    let is_hit = |batch: &&Batch| batch.is_intact() && lost.iter().any(|bytes| overlap(&batch.bytes, bytes));
    let (first, last) = (segment.batches.iter().find(is_hit)?, segment.batches.iter().rfind(is_hit)?);
    let before = replica.intact().map(|batch| batch.offsets.end).rfind(|end| *end <= first.offsets.start);
    let after = replica.intact().map(|batch| batch.offsets.start).find(|start| *start >= last.offsets.end);
    Some(before.unwrap_or(replica.segments[0].base)..after.unwrap_or(last.offsets.end))
}

/// A fault that hits this batch, and perhaps others.
fn draw_change(
    rng: &mut fastrand::Rng,
    kind: Harm,
    segment: &Segment,
    batch: &Batch,
    is_oldest: bool,
) -> (Change, &'static str) {
    let (start, position) = (batch.bytes.start, rng.usize(batch.bytes.clone()));
    let range = position..(position + pick(rng, &[8, 100, 512])).min(segment.file.content.len());
    // A flip in the last byte of a number leaves the most plausible value.
    let mut flip = |field: Range<usize>| {
        let byte = start + if rng.bool() { field.end - 1 } else { rng.usize(field) };
        Change::Flip { byte, bit: if rng.bool() { rng.u8(..2) } else { rng.u8(..8) } }
    };
    match kind {
        Harm::Payload => (flip(LEADER_EPOCH.end..batch.bytes.len()), "bits flipped in a payload"),
        Harm::BaseOffset => (flip(BASE_OFFSET), "bits flipped in a base offset"),
        Harm::Length => (flip(LENGTH), "bits flipped in a length"),
        Harm::LeaderEpoch => (flip(LEADER_EPOCH), "bits flipped in a leader epoch"),
        Harm::Zeros => (Change::Zero(range), "zeroed ranges"),
        Harm::BadSectors => (Change::BadSectors(range), "bad sectors"),
        Harm::TruncateSegment => (Change::Truncate(if rng.bool() { start } else { position }), "segments truncated"),
        _ => (Change::Delete, if is_oldest { "oldest segments deleted" } else { "middle segments deleted" }),
    }
}

/// A fault that changes a small file.
fn draw_small_harm(rng: &mut fastrand::Rng, content: &[u8]) -> Change {
    let position = rng.usize(..content.len());
    match rng.u8(..6) {
        0 => Change::Delete,
        1 => Change::Truncate(if rng.bool() { 0 } else { position }),
        2 if content[position..].iter().any(|byte| *byte != 0) => Change::Zero(position..content.len()),
        _ => Change::Flip { byte: position, bit: rng.u8(..4) },
    }
}
