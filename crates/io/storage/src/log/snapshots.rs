//! Makes a producer snapshot again that is lost or damaged, without the log's lock.
//!
//! Once the first records of a transaction are only in the remote store, the snapshot alone says where it began. So a
//! tiered log needs one for each copy, and for its first segment on the disk.

use std::{io, path::Path};

use protocol::{
    records::RecordBatch,
    types::{Offset, OffsetRange},
};

use super::{DiskError, Log, recovery::SMALL_FILE_MAX};
use crate::{
    disk::{Open, pass_missing, read_file, replace_file, temporary_path},
    names::{FileName, Kind, parse_file_name},
    producer_state::{Marker, ProducerStates},
    scan::{
        Flaw,
        anchors::{Anchors, Layout},
        chain::{Chain, Cursor, Expected, Hole, Link},
    },
    segment::Segment,
    shared::Shared,
    txn_index::AbortedTxn,
};

/// Applies the batches of a segment from the offset `from` on, and returns the transactions that they abort.
pub(super) fn replay(
    mut chain: Chain<'_>,
    from: Offset,
    producers: &mut ProducerStates,
    mut damaged: impl FnMut(Hole),
) -> Result<Vec<AbortedTxn>, DiskError> {
    let mut aborted = Vec::new();
    loop {
        let found = match chain.step()? {
            Link::Batch(found) => found,
            Link::Hole(hole) => {
                damaged(hole);
                continue;
            }
            Link::End | Link::Torn { .. } => return Ok(aborted),
        };
        if found.header.base_offset < from || !producers.depends_on(&found.header) {
            continue;
        }
        let mut marker = None;
        if found.header.attributes.is_control() {
            let bytes = chain.read(&found)?;
            // One bit makes a commit of an abort.
            let Some(batch) = RecordBatch::new(&bytes).filter(RecordBatch::crc_is_valid) else {
                let offsets = found.header.base_offset..found.header.next_offset();
                damaged(Hole { positions: found.position..found.end(), offsets, flaw: Flaw::Crc });
                continue;
            };
            marker = Marker::of(&batch);
        }
        aborted.extend(producers.apply(&found.header, marker));
    }
}

/// The content of the snapshot for the segment that begins at `base`; `None` if it is lost or damaged.
pub(super) fn read(shared: &Shared, dir: &Path, base: Offset) -> Result<Option<Vec<u8>>, DiskError> {
    match read_file(&*shared.disk, &Kind::Snapshot.path(dir, base), SMALL_FILE_MAX) {
        Ok(bytes) => Ok(ProducerStates::from_snapshot(&bytes).is_ok().then_some(bytes)),
        Err(error) if error.is_unreadable() => Ok(None),
        Err(error) => Err(error),
    }
}

/// What a log knows about its holes, for a [`rebuild`] without its lock. The files cannot tell a missing end from a gap.
#[derive(Clone, Debug, Default)]
pub(super) struct Holes {
    /// Holes below it are never repaired.
    log_start: Offset,
    offsets: Vec<OffsetRange>,
}

impl Holes {
    pub(super) fn of(log: &Log) -> Self {
        let holes = log.segments.iter().filter(|segment| segment.is_damaged()).flat_map(Segment::holes);
        Self { log_start: log.start, offsets: holes.map(|hole| hole.offsets).collect() }
    }
}

/// The snapshot for the segment that begins at `base`, from an earlier one and the segments in between.
///
/// Fails if those have a hole. It may hide a marker, and the producer's next marker would then decide that transaction.
pub(super) fn rebuild(shared: &Shared, dir: &Path, base: Offset, known: &Holes) -> Result<Vec<u8>, DiskError> {
    let disk = &*shared.disk;
    // The log may have been cut since the caller saw this segment.
    disk.size(&Kind::Log.path(dir, base))?;
    let names = disk.list(dir)?;
    let offsets = |wanted: Kind| {
        let offsets = names.iter().filter_map(|entry| match parse_file_name(&entry.name) {
            FileName::Segment(offset, kind) if kind == wanted && offset <= base => Some(offset),
            _ => None,
        });
        offsets.collect::<Vec<_>>()
    };
    let (mut from, mut producers) = (Offset::ZERO, ProducerStates::default());
    for offset in offsets(Kind::Snapshot).into_iter().rev() {
        let bytes = read_file(disk, &Kind::Snapshot.path(dir, offset), SMALL_FILE_MAX)?;
        if let Ok(states) = ProducerStates::from_snapshot(&bytes) {
            (from, producers) = (offset, states);
            break;
        }
    }
    let mut holes = known.offsets.clone();
    for &[base, next] in offsets(Kind::Log).array_windows().filter(|[_, next]| *next > from) {
        let file = disk.open(&Kind::Log.path(dir, base), Open::Existing)?;
        let known = Expected { checked_from: Expected::HEADERS_ONLY, ..Expected::sealed(base..next, true) };
        let (start, anchors) = (Cursor { position: 0, next: base }, Anchors::none(Layout::Unknown));
        let chain = Chain::new(&*file, start, file.size()?, known, anchors);
        replay(chain, from, &mut producers, |hole| holes.push(hole.offsets))?;
    }
    if holes.iter().any(|hole| hole.start < base && hole.end > from.max(known.log_start)) {
        let reason = io::Error::other("it cannot be rebuilt until earlier records are repaired");
        return Err(DiskError::new("read", &Kind::Snapshot.path(dir, base), reason));
    }
    Ok(producers.to_snapshot())
}

/// Saves what [`rebuild`] returned, unless the disk is full or the log is gone.
pub(super) fn save(shared: &Shared, dir: &Path, base: Offset, bytes: &[u8]) -> Result<(), DiskError> {
    let path = Kind::Snapshot.path(dir, base);
    match shared.with_reserve(|| replace_file(&*shared.disk, &path, bytes)) {
        Err(error) if error.is_full() => pass_missing(shared.disk.unlink(&temporary_path(&path))),
        saved => pass_missing(saved),
    }
}
