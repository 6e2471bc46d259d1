//! Finds out from the files of its copies what a partition's log was. The list of copies is lost.

use std::{
    io,
    path::{Path, PathBuf},
};

use protocol::{
    records::{BatchHeader, HEADER_SIZE},
    sorted::SortedSet,
    types::{LeaderEpoch, Offset, Timestamp, Uuid},
};
use replication::remote_log::{Copies, Copy, Epochs, Record, State};
use storage::{
    Disk, DiskError,
    disk::{DiskFile, Open, read_exact},
    epochs::LeaderEpochs,
    index::SegmentIndex,
    producer_state::{SnapshotEntry, read_snapshot},
};

use super::{
    super::layout::{Layout, Part, PartitionDir},
    Partition, Readers, Stage,
};

/// The copies of one partition.
#[derive(Clone, Copy)]
struct Files<'a> {
    disk: &'a dyn Disk,
    layout: Layout,
    dir: &'a Path,
}

/// Reads what there is of each partition; `None` for one without a complete copy.
pub(super) fn read_partitions(
    disk: &dyn Disk,
    layout: Layout,
    dirs: &[PartitionDir],
    readers: &impl Readers,
    warnings: &mut Vec<String>,
) -> Result<Vec<Option<Partition>>, DiskError> {
    let files: Vec<_> = dirs.iter().map(|dir| Files { disk, layout, dir: &dir.path }).collect();
    let names = readers.read_all(Stage::Names, &files, Files::complete)?.into_iter().enumerate();
    let names: Vec<_> = names.flat_map(|(at, names)| names.into_iter().map(move |(base, id)| (at, base, id))).collect();
    let copies = readers.read_all(Stage::Copies, &names, |&(at, base, id)| {
        unless_damaged(files[at].copy(base, id), &files[at].stem(base, id))
    })?;
    let mut found: Vec<_> = files.iter().map(|files| (files, Vec::new())).collect();
    for ((at, ..), copy) in names.iter().zip(copies) {
        match copy {
            Ok(copy) => found[*at].1.push(copy),
            Err(warning) => warnings.push(warning),
        }
    }
    let ends = readers.read_all(Stage::Ends, &found, |(files, copies)| {
        let mut warnings = Vec::new();
        Ok((files.partition(copies.clone(), &mut warnings)?, warnings))
    })?;
    let (partitions, more): (Vec<_>, Vec<_>) = ends.into_iter().unzip();
    warnings.extend(more.into_iter().flatten());
    Ok(partitions)
}

/// What was read of the copy at `stem`, or the warning that it is left out. Fails only if the store does.
fn unless_damaged<T>(read: Result<Option<T>, DiskError>, stem: &Path) -> Result<Result<T, String>, DiskError> {
    match read {
        Ok(read) => Ok(read.ok_or_else(|| format!("{} is damaged and is left out", stem.display()))),
        Err(error) if error.is_missing() || error.source.kind() == io::ErrorKind::InvalidData => {
            Ok(Err(format!("a copy is left out: {error}")))
        }
        Err(error) => Err(error),
    }
}

impl Files<'_> {
    /// The path of a copy's files, without the extension.
    fn stem(&self, base: Offset, id: Uuid) -> PathBuf {
        self.dir.join(format!("{:020}-{id}", base.0))
    }

    /// The first offsets and the ids of the copies that have their last file.
    fn complete(&self) -> Result<Vec<(Offset, Uuid)>, DiskError> {
        let names = self.disk.list(self.dir)?.into_iter().filter_map(|entry| self.layout.parse_file(&entry.name));
        let last = names.filter(|(_, _, extension)| self.layout.files().last() == Some(extension));
        Ok(last.map(|(base, id, _)| (base, id)).collect())
    }

    /// Reads about a copy. `None` if it is damaged.
    fn copy(&self, base: Offset, id: Uuid) -> Result<Option<Copy>, DiskError> {
        let stem = self.stem(base, id);
        let parts = self.layout.read(self.disk, &stem, &[Part::Offsets, Part::Times, Part::Aborted, Part::Epochs])?;
        let [offsets, times, aborted, epochs] = [0, 1, 2, 3].map(|at| parts[at].as_deref().unwrap_or_default());
        let file = self.disk.open(&stem.with_extension("log"), Open::ReadOnly)?;
        let size = file.size()?;
        let index = SegmentIndex::from_bytes(offsets, times, size).unwrap_or_default();
        // The index leads to one of the last batches.
        let position = index.offsets.last().map_or(0, |entry| u64::from(entry.position));
        let mut newest = index.times.last().map_or(Timestamp::NONE, |entry| entry.timestamp);
        let mut end = base;
        let is_whole = walk(&*file, position, size, |header| {
            (end, newest) = (header.next_offset(), newest.max(header.max_timestamp));
        })?;
        let Ok(epochs) = LeaderEpochs::from_bytes(epochs) else { return Ok(None) };
        let entries = epochs.entries();
        let first = entries.partition_point(|entry| entry.start <= base).saturating_sub(1);
        let copy = Copy {
            id,
            offsets: base..end,
            epochs: entries[first..].iter().map(|entry| (entry.epoch, entry.start.max(base))).collect(),
            newest,
            size: u32::try_from(size).unwrap_or(u32::MAX),
            has_aborted: Some(!aborted.is_empty()),
            state: State::Copying,
            changed_at: newest,
        };
        Ok((is_whole && end > base && !copy.epochs.is_empty()).then_some(copy))
    }

    /// The epochs and the producers of the log at the end of a copy, or the warning that it is left out.
    fn end(&self, copy: &Copy) -> Result<Result<(LeaderEpochs, Vec<SnapshotEntry>), String>, DiskError> {
        let stem = self.stem(copy.offsets.start, copy.id);
        let parts = self.layout.read(self.disk, &stem, &[Part::Epochs, Part::Producers]);
        let parts = parts.and_then(|parts| parts.into_iter().collect::<Result<Vec<_>, _>>());
        let end = parts.map(|parts| LeaderEpochs::from_bytes(&parts[0]).ok().zip(read_snapshot(&parts[1]).ok()));
        unless_damaged(end, &stem)
    }

    /// Puts a log together from its copies.
    fn partition(&self, mut copies: Vec<Copy>, warnings: &mut Vec<String>) -> Result<Option<Partition>, DiskError> {
        let epoch = |copy: &Copy| copy.epochs.last().map_or(LeaderEpoch(0), |(epoch, _)| *epoch);
        // A leader that lost its records to another one may have copied them before.
        copies.sort_by_key(|copy| (epoch(copy), copy.offsets.end));
        let Some(last_epoch) = copies.last().map(epoch) else { return Ok(None) };
        // The log can only continue where it is known which transactions are open. The snapshot is written last, so
        // the crash that ended the old cluster may have torn it.
        let (last, (epochs, producers)) = loop {
            let Some(last) = copies.last() else { return Ok(None) };
            match self.end(last)? {
                Ok(end) => break (last.offsets.clone(), end),
                Err(warning) => warnings.push(warning),
            }
            copies.pop();
        };
        let of_log: Vec<_> = epochs.entries().iter().map(|entry| (entry.epoch, entry.start)).collect();
        let listed = listed(&copies);
        let start = listed.start(&of_log, last.start);
        // A log has no gaps. Copies before a gap are not listed, because the node would delete them.
        let (copies, before): (Vec<Copy>, Vec<Copy>) = copies.into_iter().partition(|copy| copy.offsets.end > start);
        if let Some(end) = before.iter().map(|copy| copy.offsets.end).max() {
            warnings.push(format!(
                "{}: the records from {end} to {start} are missing; those before them are not restored, but stay in \
                 the folder",
                self.dir.display()
            ));
        }
        for (_, at) in of_log.iter().filter(|(_, at)| start < *at && *at < last.end) {
            warnings.extend(self.forgotten(&listed, &of_log, *at)?);
        }
        let last_producer = producers.iter().map(|producer| producer.producer_id).max();
        let open = producers.into_iter().filter(|producer| producer.transaction_start.is_some()).collect();
        Ok(Some(Partition { copies, offsets: start..last.end, epochs, last_epoch, last_producer, open }))
    }

    /// Warns of transactions that the log forgot at `at`, where a leader epoch begins. Earlier releases restored a log
    /// without its open transactions. A marker cannot hide their records any more: the indexes of later copies say that
    /// these are stable, and readers look no further.
    fn forgotten(&self, listed: &Copies, epochs: Epochs<'_>, at: Offset) -> Result<Vec<String>, DiskError> {
        let before = listed.serving(epochs, at.plus(-1)).filter(|before| before.copy.offsets.end == at);
        let (Some(before), Some(next)) = (before, listed.serving(epochs, at)) else { return Ok(Vec::new()) };
        let Ok((_, mut open)) = self.end(before.copy)? else { return Ok(Vec::new()) };
        open.retain(|producer| producer.transaction_start.is_some());
        if !open.is_empty()
            && let Ok((_, later)) = self.end(next.copy)?
        {
            let known: SortedSet<_> = later.iter().map(|producer| producer.producer_id).collect();
            open.retain(|producer| !known.contains(&producer.producer_id));
        }
        if !open.is_empty() {
            // The producer may have ended its transaction, and have expired since.
            let path = self.stem(next.copy.offsets.start, next.copy.id).with_extension("log");
            walk(&*self.disk.open(&path, Open::ReadOnly)?, 0, next.copy.size.into(), |header| {
                open.retain(|producer| header.base_offset < at || producer.producer_id != header.producer_id);
            })?;
        }
        let warning = |producer: &SnapshotEntry| {
            Some(format!(
                "{}: an earlier restore left the transaction of producer {} from offset {} to {at} without an end. \
                 Consumers with read_committed get its records, until you delete the records before {at}",
                self.dir.display(),
                producer.producer_id,
                producer.transaction_start?
            ))
        };
        Ok(open.iter().filter_map(warning).collect())
    }
}

/// These copies, as a node will know them.
fn listed(found: &[Copy]) -> Copies {
    let mut copies = Copies::default();
    for copy in found {
        copies.replay(Record::Began(copy.clone()), Offset::ZERO);
        let copied = Record::Changed { id: copy.id, to: Some(State::Copied), at: copy.changed_at };
        copies.replay(copied, Offset::ZERO);
    }
    copies
}

/// Calls `each` with the headers of the batches from `position` on. Returns whether the last one ends at `size`.
fn walk(
    file: &dyn DiskFile,
    mut position: u64,
    size: u64,
    mut each: impl FnMut(&BatchHeader),
) -> Result<bool, DiskError> {
    while position + HEADER_SIZE as u64 <= size {
        let mut bytes = [0; HEADER_SIZE];
        // In a small cache, other readers may push the bytes out again before they are read.
        while let Err(error) = read_exact(file, position, &mut bytes) {
            let far = error.far_bytes().ok_or(error)?;
            file.bring_in(far.start, far.end - far.start)?;
        }
        let Ok(header) = BatchHeader::read(&bytes) else { return Ok(false) };
        each(&header);
        position += header.size() as u64;
    }
    Ok(position == size)
}
