//! Finds out from the files of its copies what a partition's log was. The remote log metadata are lost.
//!
//! Only they said which copies have a `.txnindex`. If one has lost it, readers would take aborted records for
//! committed ones. So in a partition with transactions, the copies without that file are searched for abort markers.
//! One that has any is listed as having the file, and the node rebuilds it from the records.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use metadata::config::server::RemoteLayout;
use protocol::{
    records::{BatchHeader, HEADER_SIZE, RecordBatch},
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, ProducerId, Timestamp, Uuid},
};
use replication::remote_log::{Copies, Copy, Epochs, Record, State};
use storage::{
    Disk, DiskError,
    disk::{DiskFile, Open, read_exact},
    epochs::LeaderEpochs,
    index::SegmentIndex,
    producer_state::{Marker, SnapshotEntry, read_snapshot},
};

use super::{
    super::layout::{Layout, Part, PartitionDir},
    Partition, RestoreStage, StoreReader,
};

/// A control batch with more bytes is no marker.
const MARKER_MAX: usize = 1024;

/// The copies of one partition.
#[derive(Clone, Copy)]
struct Files<'a> {
    disk: &'a dyn Disk,
    layout: Layout,
    dir: &'a Path,
}

/// A copy that has its last file.
#[derive(Clone, Copy)]
struct Named {
    base: Offset,
    id: Uuid,
    has_txn_index: bool,
}

/// Reads what there is of each partition; `None` for one without a complete copy.
pub(super) fn read_partitions(
    disk: &dyn Disk,
    layout: Layout,
    dirs: &[PartitionDir],
    readers: &impl StoreReader,
    warnings: &mut Vec<String>,
) -> Result<Vec<Option<Partition>>, DiskError> {
    let files: Vec<_> = dirs.iter().map(|dir| Files { disk, layout, dir: &dir.path }).collect();
    let names = readers.read_all(RestoreStage::Names, &files, Files::complete)?.into_iter().enumerate();
    let names: Vec<_> = names.flat_map(|(at, names)| names.into_iter().map(move |named| (at, named))).collect();
    let copies = readers.read_all(RestoreStage::Copies, &names, |&(at, named)| {
        unless_damaged(files[at].copy(named), &files[at].stem(named.base, named.id))
    })?;
    let mut found: Vec<_> = files.iter().map(|files| (files, Vec::new())).collect();
    let mut transactional = SortedSet::new();
    for ((at, _), copy) in names.iter().zip(copies) {
        match copy {
            Ok((copy, shows_transactions)) => {
                found[*at].1.push(copy);
                transactional.extend(shows_transactions.then_some(*at));
            }
            Err(warning) => warnings.push(warning),
        }
    }
    // The producers of a copy may have expired before its end, so its own snapshot is not enough.
    let doubted = transactional.into_iter().flat_map(|at| (0..found[at].1.len()).map(move |index| (at, index)));
    let doubted: Vec<_> = doubted.filter(|&(at, index)| found[at].1[index].has_aborted == Some(false)).collect();
    let aborts = readers.read_all(RestoreStage::Markers, &doubted, |&(at, index)| {
        files[at].aborts(&found[at].1[index], &found[at].1)
    })?;
    for ((at, index), _) in doubted.into_iter().zip(aborts).filter(|(_, aborts)| *aborts) {
        let copy = &mut found[at].1[index];
        copy.has_aborted = Some(true);
        warnings.push(format!(
            "{} is missing or empty, but its remote segment has aborted transactions. Brokers rebuild the index \
             from the records whenever they open the segment, which delays reads",
            files[at].stem(copy.offsets.start, copy.id).with_extension("txnindex").display(),
        ));
    }
    let ends = readers.read_all(RestoreStage::Ends, &found, |(files, copies)| {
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
        Ok(read) => Ok(read.ok_or_else(|| format!("{} is corrupt and was skipped", stem.display()))),
        Err(error) if error.is_missing() || error.source.kind() == io::ErrorKind::InvalidData => {
            Ok(Err(format!("skipped a remote segment: {error}")))
        }
        Err(error) => Err(error),
    }
}

impl Files<'_> {
    /// The path of a copy's files, without the extension.
    fn stem(&self, base: Offset, id: Uuid) -> PathBuf {
        self.dir.join(format!("{:020}-{id}", base.0))
    }

    /// The copies that have their last file.
    fn complete(&self) -> Result<Vec<Named>, DiskError> {
        let entries = self.disk.list(self.dir)?;
        let names = || entries.iter().filter_map(|entry| self.layout.parse_file(&entry.name));
        let indexed: SortedSet<_> =
            names().filter(|(.., extension)| *extension == "txnindex").map(|(_, id, _)| id).collect();
        let last = names().filter(|(_, _, extension)| self.layout.files().last() == Some(extension));
        Ok(last.map(|(base, id, _)| Named { base, id, has_txn_index: indexed.contains(&id) }).collect())
    }

    /// Reads about a copy, and whether it is a reason to look for lost `.txnindex` files. `None` if it is damaged.
    fn copy(&self, Named { base, id, has_txn_index }: Named) -> Result<Option<(Copy, bool)>, DiskError> {
        let stem = self.stem(base, id);
        // A manifest says whether there are aborted transactions. Without one, only the snapshot can give a hint.
        let lacks_list = self.layout.0 == RemoteLayout::Local && !has_txn_index;
        let third = if lacks_list { Part::Producers } else { Part::Aborted };
        let parts = self.layout.read(self.disk, &stem, &[Part::Offsets, Part::Times, third, Part::Epochs])?;
        let [offsets, times, third, epochs] = [0, 1, 2, 3].map(|at| parts[at].as_deref().unwrap_or_default());
        let is_transactional = |of: &SnapshotEntry| of.coordinator_epoch >= 0 || of.transaction_start.is_some();
        let shows_transactions = has_txn_index
            || (lacks_list && read_snapshot(third).is_ok_and(|producers| producers.iter().any(is_transactional)));
        let file = self.disk.open(&stem.with_extension("log"), Open::ReadOnly)?;
        let size = file.size()?;
        let index = SegmentIndex::from_bytes(offsets, times, size).unwrap_or_default();
        // The index leads to one of the last batches.
        let position = index.offsets.last().map_or(0, |entry| u64::from(entry.position));
        let mut newest = index.times.last().map_or(Timestamp::NONE, |entry| entry.timestamp);
        let mut end = base;
        let is_whole = walk(&*file, position, size, |_, header| {
            (end, newest) = (header.next_offset(), newest.max(header.max_timestamp));
            Ok(())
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
            has_aborted: Some(!lacks_list && !third.is_empty()),
            checksums: None,
            state: State::Copying,
            changed_at: newest,
        };
        Ok((is_whole && end > base && !copy.epochs.is_empty()).then_some((copy, shows_transactions)))
    }

    fn open(&self, copy: &Copy) -> Result<Arc<dyn DiskFile>, DiskError> {
        self.disk.open(&self.stem(copy.offsets.start, copy.id).with_extension("log"), Open::ReadOnly)
    }

    /// Whether a marker in a copy aborts records. One of a producer without an open transaction is in no `.txnindex`.
    fn aborts(&self, copy: &Copy, all: &[Copy]) -> Result<bool, DiskError> {
        let file = self.open(copy)?;
        let (mut is_open, mut aborts) = (SortedMap::new(), false);
        walk(&*file, 0, copy.size.into(), |position, header| {
            if aborts || !header.attributes.is_transactional() {
                return Ok(());
            }
            let was_open = is_open.insert(header.producer_id, !header.attributes.is_control());
            if header.attributes.is_control() && was_open != Some(false) {
                let mut bytes = vec![0; header.size().min(MARKER_MAX)];
                read(&*file, position, &mut bytes)?;
                let commits =
                    RecordBatch::new(&bytes).as_ref().and_then(Marker::of).is_some_and(|marker| marker.commit);
                aborts = !commits && (was_open.is_some() || self.is_open_before(copy, header.producer_id, all)?);
            }
            Ok(())
        })?;
        Ok(aborts)
    }

    /// Whether earlier copies have records of a transaction of `producer` that is open where `copy` begins.
    fn is_open_before<'a>(&self, mut copy: &'a Copy, producer: ProducerId, all: &'a [Copy]) -> Result<bool, DiskError> {
        loop {
            let (at, first_epoch) = (copy.offsets.start, copy.epochs.first().map(|(epoch, _)| *epoch));
            let epoch = |of: &Copy| of.epochs.iter().rfind(|(_, start)| *start < at).map(|(epoch, _)| *epoch);
            let before = all.iter().filter(|of| of.offsets.contains(&at.plus(-1)) && epoch(of) <= first_epoch);
            let Some(before) = before.max_by_key(|of| (epoch(of), of.offsets.end == at)) else { return Ok(false) };
            if before.offsets.end == at
                && let Ok((_, producers)) = self.end(before)?
            {
                return Ok(producers.iter().any(|of| of.producer_id == producer && of.transaction_start.is_some()));
            }
            let mut is_open = None;
            walk(&*self.open(before)?, 0, before.size.into(), |_, header| {
                if header.producer_id == producer && header.base_offset < at {
                    is_open = Some(header.attributes.is_transactional() && !header.attributes.is_control());
                }
                Ok(())
            })?;
            if let Some(is_open) = is_open {
                return Ok(is_open);
            }
            copy = before;
        }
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
                "{}: the records from {end} to {start} are missing; earlier records are not restored, but remain in \
                 remote storage",
                self.dir.display()
            ));
        }
        let is_replaced =
            |copy: &&Copy| listed.get(copy.id).is_some_and(|copy| !copy.serves(&of_log, copy.offsets.end.plus(-1)));
        if let Some(first) = copies.iter().filter(is_replaced).min_by_key(|copy| copy.offsets.start) {
            warnings.push(format!(
                "{}: the log previously lost records and reused their offsets. The lost records are not restored, \
                 but are in {} and possibly in later segments; save these files before you start a node",
                self.dir.display(),
                self.stem(first.offsets.start, first.id).with_extension("log").display()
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
            walk(&*self.open(next.copy)?, 0, next.copy.size.into(), |_, header| {
                open.retain(|producer| header.base_offset < at || producer.producer_id != header.producer_id);
                Ok(())
            })?;
        }
        let warning = |producer: &SnapshotEntry| {
            Some(format!(
                "{}: an earlier restore left the transaction of producer {} from offset {} to {at} without a marker. \
                 Consumers with read_committed receive its records until you delete the records before {at}",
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

/// Calls `each` with the positions and headers of the batches from `position` on. Returns whether they end at `size`.
fn walk(
    file: &dyn DiskFile,
    mut position: u64,
    size: u64,
    mut each: impl FnMut(u64, &BatchHeader) -> Result<(), DiskError>,
) -> Result<bool, DiskError> {
    while position + HEADER_SIZE as u64 <= size {
        let mut bytes = [0; HEADER_SIZE];
        read(file, position, &mut bytes)?;
        let header = BatchHeader::read(&bytes).ok().filter(|header| position + header.size() as u64 <= size);
        let Some(header) = header else { return Ok(false) };
        each(position, &header)?;
        position += header.size() as u64;
    }
    Ok(position == size)
}

/// Reads bytes, and fetches them first if they are in an object store.
fn read(file: &dyn DiskFile, position: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
    // In a small cache, other readers may push the bytes out again before they are read.
    while let Err(error) = read_exact(file, position, bytes) {
        let far = error.missing_range().ok_or(error)?;
        file.bring_in(far.start, far.end - far.start)?;
    }
    Ok(())
}
