//! The batches in the segment files of all disks, compared with the [ledger](crate::history::Ledger).
//!
//! The simulator parses the files itself. Reading through a node would show it the corruption, and would trust the code
//! under test.

use std::{
    fmt,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{
    records::{RecordBatch, next_batch},
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use storage::{
    Checkpoint,
    checkpoint::parse_offsets,
    disk::{Disk, FaultDisk, FileView},
};

use crate::{faults::SegmentFaults, history::CommittedLog};

/// For each log of the ledger, its copies.
pub(crate) type Replicas = Vec<Copies>;

/// All copies of one log.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    pub(crate) hosts: Vec<Replica>,
    pub(crate) store: Replica,
    /// The highest offset up to which any node has known the log to be in the remote store.
    pub(crate) uploaded: i64,
}

/// The files of one log on one disk.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// The partition's directory, unless it is missing.
    pub(crate) dir: Option<PathBuf>,
    /// Sorted by offset.
    pub(crate) segments: Vec<Segment>,
    /// Files that are about to replace segments, after compaction, a repair or a move to another log directory.
    replacements: Vec<Segment>,
    /// The holes that its node reported last.
    pub(crate) holes: Vec<Range<i64>>,
    /// The highest log start offset that was checked.
    pub(crate) checked_start: i64,
    /// How much was committed when it was last seen in sync.
    pub(crate) in_sync_to: i64,
    /// Whether any of its files was ever corrupted.
    pub(crate) was_corrupted: bool,
    /// Whether its directory was deleted or restored, and it has not been seen complete since.
    pub(crate) has_lost_end: bool,
    /// The index files that were corrupted, with what was left of them.
    pub(crate) corrupt_indexes: Vec<(PathBuf, Arc<Vec<u8>>)>,
    /// By the inode of the segment.
    pub(crate) faults: SortedMap<u64, SegmentFaults>,
    /// The inodes of the segments whose checksums were lost with the segment list, or are newer than a restored one.
    pub(crate) unlisted: Vec<u64>,
    /// Whether an index or the leader epoch checkpoint was ever corrupted.
    pub(crate) has_corrupt_hints: bool,
    /// An earlier state of its directory.
    pub(crate) backup: Option<Vec<FileView>>,
    /// How far it was compacted before a backup was restored. The other replicas may have purged tombstones up to
    /// there.
    pub(crate) cleaned_before_restore: i64,
    /// The faults that the segments of the backup had, by file name.
    pub(crate) backup_faults: SortedMap<String, SegmentFaults>,
    /// The recovery point at the time of that backup, below which those faults are.
    pub(crate) backup_synced_to: i64,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) base: i64,
    pub(crate) file: FileView,
    /// Everything in the file that has a valid checksum.
    pub(crate) batches: Vec<Batch>,
}

#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) bytes: Range<usize>,
    pub(crate) offsets: Range<i64>,
    /// When it appeared in the file.
    pub(crate) written_ns: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    Uncommitted,
    /// With the offsets of its records.
    Intact(Vec<i64>),
    Altered,
}

impl Batch {
    pub(crate) fn is_intact(&self) -> bool {
        matches!(self.state, State::Intact(_))
    }

    /// The offsets of its records, if it is intact.
    pub(crate) fn records(&self) -> &[i64] {
        match &self.state {
            State::Intact(offsets) => offsets,
            State::Uncommitted | State::Altered => &[],
        }
    }
}

impl Segment {
    /// Parses a file. `known` is its last state.
    fn new(file: FileView, known: Option<Self>, now_ns: u64) -> Self {
        let (mut batches, mut earlier) = (Vec::new(), Vec::new());
        match known {
            Some(known)
                if known.file.bad_sectors == file.bad_sectors && file.content.starts_with(&known.file.content) =>
            {
                batches = known.batches;
            }
            Some(known) => earlier = known.batches,
            None => {}
        }
        let mut position = batches.last().map_or(0, |batch| batch.bytes.end);
        while position < file.content.len() {
            let found = next_batch(&file.content[position..]).ok().flatten().map(|(batch, _)| batch);
            let Some(batch) = found.filter(RecordBatch::crc_is_valid) else {
                position += 1;
                continue;
            };
            let bytes = position..position + batch.size();
            position = bytes.end;
            if overlap(&bytes, &file.bad_sectors) {
                continue;
            }
            let offsets =
                batch.base_offset.0..batch.base_offset.0.saturating_add(1 + i64::from(batch.last_offset_delta));
            let same = earlier.iter().find(|known| known.bytes == bytes && known.offsets == offsets);
            let written_ns = same.map_or(now_ns, |known| known.written_ns);
            batches.push(Batch { bytes, offsets, written_ns, state: State::Uncommitted });
        }
        let base = file.name.get(..20).and_then(|digits| digits.parse().ok()).unwrap_or(0);
        Self { base, file, batches }
    }

    pub(crate) fn parse(&self, batch: &Batch) -> RecordBatch<'_> {
        RecordBatch::new(&self.file.content[batch.bytes.clone()]).expect("it was parsed before")
    }

    /// The offset after its last batch that is intact or uncommitted, or else its base.
    pub(crate) fn end(&self) -> i64 {
        let last = self.batches.iter().rfind(|batch| !matches!(batch.state, State::Altered));
        last.map_or(self.base, |batch| batch.offsets.end)
    }

    /// A read fails for a whole page, so a bad sector also hides batches that were appended next to it.
    pub(crate) fn is_readable(&self) -> bool {
        self.file.bad_sectors.is_empty()
    }

    pub(crate) fn mark_records(&self, is_present: &mut [bool]) {
        self.batches.iter().flat_map(Batch::records).for_each(|offset| is_present[*offset as usize] = true);
    }

    /// The first byte that is in no intact batch. Batches that were deleted with DeleteRecords need no repair.
    pub(crate) fn first_flaw(&self, log: &CommittedLog) -> Option<usize> {
        let mut position = 0;
        for batch in self.batches.iter().filter(|batch| batch.is_intact()) {
            if batch.bytes.start > position && batch.offsets.start > log.first_undeleted() {
                return Some(position);
            }
            position = batch.bytes.end;
        }
        (position < self.file.content.len()).then_some(position)
    }
}

impl Replica {
    /// One that would have to copy the whole log.
    pub(crate) fn missing() -> Self {
        Self { has_lost_end: true, ..Self::default() }
    }

    /// Reads the directories of a log on a host again.
    pub(crate) fn scan(&mut self, disk: &FaultDisk, log_dirs: &[String], log: &CommittedLog, now_ns: u64) {
        let (name, mut known) = (&log.dir_name, std::mem::take(&mut self.segments));
        let last_dir = self.dir.take();
        self.replacements.clear();
        for root in log_dirs.iter().map(Path::new) {
            let dir = root.join(name);
            let Some(files) = disk.view(&dir) else { continue };
            if self.dir.is_none() && last_dir.as_ref() != Some(&dir) {
                // A move has just written these files.
                known.clear();
            }
            for file in files {
                if file.name.ends_with(".log") && self.dir.is_none() {
                    let earlier = known.iter().position(|known| known.file.name == file.name);
                    self.segments.push(Segment::new(file, earlier.map(|at| known.swap_remove(at)), now_ns));
                } else if file.name.ends_with(".log.swap") || file.name.ends_with(".log") {
                    self.replacements.push(Segment::new(file, None, now_ns));
                }
            }
            self.dir.get_or_insert(dir);
        }
        if self.dir.is_none() {
            // A move renames the old directory first.
            for root in log_dirs.iter().map(Path::new) {
                let entries = disk.inspector().and_then(|disk| disk.entries(root).ok()).unwrap_or_default();
                let futures = entries.iter().filter(|dir| dir.name.starts_with(name) && dir.name.ends_with("-future"));
                let files = futures.flat_map(|dir| disk.view(&root.join(&dir.name)).unwrap_or_default());
                let segments = files.filter(|file| file.name.ends_with(".log"));
                self.replacements.extend(segments.map(|file| Segment::new(file, None, now_ns)));
            }
        }
    }

    /// Reads the complete remote segments in a directory of the store again.
    pub(crate) fn scan_store(&mut self, store: &FaultDisk, dir: &Path) {
        let (files, mut known) = (store.view(dir).unwrap_or_default(), std::mem::take(&mut self.segments));
        for file in &files {
            let Some(stem) = file.name.strip_suffix(".log") else { continue };
            if files.iter().any(|other| other.name.strip_suffix(".snapshot") == Some(stem)) {
                let earlier = known.iter().position(|known| known.file.name == file.name);
                self.segments.push(Segment::new(file.clone(), earlier.map(|at| known.swap_remove(at)), 0));
            }
        }
    }

    /// Compares the batches that have been committed since the last call with the ledger.
    pub(crate) fn compare(&mut self, log: &CommittedLog) {
        for Segment { file, batches, .. } in self.segments.iter_mut().chain(&mut self.replacements) {
            for batch in batches {
                if matches!(batch.state, State::Uncommitted) && batch.offsets.end <= log.end() {
                    let parsed = RecordBatch::new(&file.content[batch.bytes.clone()]).expect("it was parsed before");
                    batch.state = log.compare(&parsed).map_or(State::Altered, State::Intact);
                }
            }
        }
    }

    /// Whether any segment may be without checksums, because the segment list was lost.
    pub(crate) fn lacks_checksums(&self) -> bool {
        self.segments.iter().any(|segment| self.unlisted.contains(&segment.file.inode))
    }

    /// Whether other files are about to take the place of some segments.
    pub(crate) fn is_being_replaced(&self) -> bool {
        !self.replacements.is_empty()
    }

    pub(crate) fn faults_of(&self, segment: &Segment) -> SegmentFaults {
        self.faults.get(&segment.file.inode).cloned().unwrap_or_default()
    }

    pub(crate) fn end(&self) -> i64 {
        self.segments.last().map_or(0, Segment::end)
    }

    /// The intact batches of its segments, in order.
    pub(crate) fn intact(&self) -> impl DoubleEndedIterator<Item = &Batch> {
        self.segments.iter().flat_map(|segment| &segment.batches).filter(|batch| batch.is_intact())
    }

    /// The offsets of the valid batches that are not in the ledger at all, although later ones are.
    pub(crate) fn foreign_batches(&self, log: &CommittedLog) -> impl Iterator<Item = Range<i64>> {
        // Compaction changes the checksum, so a batch with a corrupt header would look the same.
        let end = self.intact().next_back().filter(|_| !log.is_compacted).map_or(0, |last| last.offsets.start);
        let batches = self.segments.iter().flat_map(|segment| segment.batches.iter().map(move |it| (segment, it)));
        let altered = batches.filter(move |(_, it)| matches!(it.state, State::Altered) && it.offsets.end <= end);
        // A replica that has not learned of a trim may discard those offsets, and write new markers there.
        let is_foreign = |(segment, it): &(&Segment, &Batch)| {
            let batch = segment.parse(it);
            let may_be_replacement = batch.attributes.is_control() && it.offsets.end <= log.trim_requested;
            !log.has_batch(batch.crc) && !may_be_replacement
        };
        altered.filter(is_foreign).map(|(_, it)| it.offsets.clone())
    }

    /// Marks the offsets of which it has an intact record.
    pub(crate) fn mark_records(&self, is_present: &mut [bool]) {
        self.segments_and_replacements().for_each(|segment| segment.mark_records(is_present));
    }

    pub(crate) fn segments_and_replacements(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().chain(&self.replacements)
    }

    /// The recovery point that the node will find after any kind of death.
    pub(crate) fn saved_recovery_point(&self, disk: &FaultDisk, log: &CommittedLog) -> i64 {
        let read = |name| self.saved_offset(disk, name, log);
        read(Checkpoint::RecoveryPoint.file_name()).min(read("milena.recovery-points"))
    }

    /// How far the log is compacted, according to its saved checkpoint.
    pub(crate) fn saved_cleaner_offset(&self, disk: &FaultDisk, log: &CommittedLog) -> i64 {
        self.saved_offset(disk, Checkpoint::Cleaner.file_name(), log)
    }

    fn saved_offset(&self, disk: &FaultDisk, checkpoint: &str, log: &CommittedLog) -> i64 {
        let read = || {
            let text = disk.synced_content(&self.dir.as_ref()?.parent()?.join(checkpoint))?;
            // Milena's own copy ends with a checksum.
            let offsets = parse_offsets(text.split(|byte| *byte == b'#').next()?).ok()?;
            let is_ours = |name: &TopicPartition| *name.topic == *log.name && name.partition as usize == log.partition;
            offsets.into_iter().find(|(name, _)| is_ours(name)).map(|(_, offset)| offset)
        };
        read().unwrap_or(Offset::ZERO).0
    }
}

/// Its segments and their batches, as in `0: 0..2 2..5 | 5: 5..6`.
impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, segment) in self.segments.iter().enumerate() {
            write!(f, "{}{}:", if i == 0 { "" } else { " | " }, segment.base)?;
            segment.batches.iter().try_for_each(|batch| write!(f, " {:?}", batch.offsets))?;
        }
        Ok(())
    }
}

impl Copies {
    pub(crate) fn was_corrupted(&self) -> bool {
        self.hosts.iter().any(|replica| replica.was_corrupted)
    }

    /// Forgets what it knew of the batches from an offset on, because the ledger has taken them back.
    pub(crate) fn truncate(&mut self, offset: i64) {
        for replica in self.hosts.iter_mut().chain([&mut self.store]) {
            let batches = replica.segments.iter_mut().chain(&mut replica.replacements).flat_map(|it| &mut it.batches);
            batches.filter(|batch| batch.offsets.end > offset).for_each(|batch| batch.state = State::Uncommitted);
            replica.in_sync_to = replica.in_sync_to.min(offset);
        }
        self.uploaded = self.uploaded.min(offset);
    }

    pub(crate) fn compare(&mut self, log: &CommittedLog) {
        self.hosts.iter_mut().chain([&mut self.store]).for_each(|replica| replica.compare(log));
    }
}

pub(crate) fn overlap<T: Ord + Copy>(one: &Range<T>, other: &Range<T>) -> bool {
    one.start.max(other.start) < one.end.min(other.end)
}
