//! `milena.synced` says how far the metadata log is synced, so that a start can [tell corruption from a
//! crash](raft::start).
//!
//! A controller overwrites and syncs the file after each sync of the log, before raft learns of that. A broker
//! acknowledges nothing, so it syncs the file only when the mark falls.
//!
//! The file has two [sealed](super::marks::seal) copies of: version (1 byte), flags (1), offset (8) and epoch (4). One
//! of them survives a torn write or a flipped bit.

use std::{io::IoSlice, path::PathBuf, sync::Arc};

use protocol::types::Offset;
use raft::start::SyncMark;
use storage::{
    DiskError,
    disk::{Disk, DiskFile, Open, wait_in_shortage},
    files,
};

use super::{AppendFailed, Quorum, marks, raft_client::Exchange};

const VERSION: u8 = 1;
const HAS_OTHER_VOTERS: u8 = 1;
const IS_CLOSED: u8 = 2;
const COPY_BYTES: usize = 28;

pub(super) fn parse(bytes: &[u8]) -> Option<SyncMark> {
    bytes.chunks(COPY_BYTES).take(2).find_map(|copy| {
        let [VERSION, flags, end @ ..] = marks::unseal(copy)? else { return None };
        let (has_other_voters, is_closed) = (flags & HAS_OTHER_VOTERS != 0, flags & IS_CLOSED != 0);
        Some(SyncMark { end: marks::decode_end(end)?, has_other_voters, is_closed })
    })
}

fn encode(mark: SyncMark) -> Vec<u8> {
    let flags = u8::from(mark.has_other_voters) * HAS_OTHER_VOTERS + u8::from(mark.is_closed) * IS_CLOSED;
    marks::seal(&[&[VERSION, flags][..], &marks::encode_end(mark.end)].concat()).repeat(2)
}

/// Writes `milena.synced`.
#[derive(Debug, Default)]
pub(super) struct SyncMarkFile {
    dir: PathBuf,
    is_controller: bool,
    /// The open file and its content.
    written: Option<(Arc<dyn DiskFile>, SyncMark)>,
}

impl SyncMarkFile {
    pub(super) fn new(dir: PathBuf, is_controller: bool) -> Self {
        Self { dir, is_controller, written: None }
    }

    pub(super) fn write(&mut self, disk: &dyn Disk, mark: SyncMark) -> Result<(), DiskError> {
        let (file, old) = match self.written.take() {
            Some((file, old)) => (file, Some(old)),
            None => (self.open(disk)?, None),
        };
        if old != Some(mark) {
            file.write_at(0, &mut [IoSlice::new(&encode(mark))])?;
            if self.is_controller || old.is_none_or(|old| mark.end < old.end) {
                file.sync()?;
            }
        }
        self.written = Some((file, mark));
        if old.is_none() && marks::exists(disk, &self.dir, files::SYNCED_OUTDATED)? {
            marks::remove(disk, &self.dir, files::SYNCED_OUTDATED)?;
        }
        Ok(())
    }

    /// Withdraws a mark that cannot be updated. Under its other name, it still shows that there are other voters.
    fn set_aside(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        let _waiting = wait_in_shortage();
        let path = self.dir.join(files::SYNCED);
        // A failed attempt to create the file again must not replace the last mark.
        let is_valid = marks::read_mark(disk, &path, parse)?.valid().is_some();
        if is_valid && disk.rename(&path, &self.dir.join(files::SYNCED_OUTDATED)).is_ok() {
            return disk.sync_dir(&self.dir);
        }
        marks::remove(disk, &self.dir, files::SYNCED)
    }

    /// Writes the last mark again by path, in case the file was deleted or corrupted.
    pub(super) fn rewrite(&mut self, disk: &dyn Disk) -> Result<(), DiskError> {
        let Some((_, mark)) = self.written else { return Ok(()) };
        let mut new = Self::new(self.dir.clone(), self.is_controller);
        new.write(disk, mark)?;
        *self = new;
        Ok(())
    }

    fn open(&self, disk: &dyn Disk) -> Result<Arc<dyn DiskFile>, DiskError> {
        let _waiting = wait_in_shortage();
        // In this order, because a mark without `milena.committed` means that an operator accepts a loss.
        disk.open(&self.dir.join(files::COMMITTED), Open::OrCreate)?;
        disk.sync_dir(&self.dir)?;
        let file = disk.open(&self.dir.join(files::SYNCED), Open::OrCreate)?;
        disk.sync_dir(&self.dir).map(|()| file)
    }
}

impl Quorum {
    /// Records that the log is synced up to `offset`, and no further.
    pub(super) fn mark_synced(&self, exchange: &mut Exchange, offset: Offset) -> Result<(), AppendFailed> {
        let mark = self.replica.lock().raft.sync_mark(offset);
        self.write_sync_mark(exchange, mark)?;
        let replica = &mut *self.replica.lock();
        if std::mem::replace(&mut replica.marked, offset) < replica.high_watermark {
            self.mark_committed(replica);
        }
        Ok(())
    }

    pub(super) fn write_sync_mark(&self, exchange: &mut Exchange, mark: SyncMark) -> Result<(), AppendFailed> {
        let written = match exchange.sync_mark.write(&*self.disk, mark) {
            // A full disk must not stop the node, and without a mark the next start assumes the worst.
            Err(error) if error.is_full() => exchange.sync_mark.set_aside(&*self.disk),
            written => written,
        };
        written.map_err(|error| AppendFailed::broken(&error))
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::LeaderEpoch;

    use super::*;

    #[test]
    fn a_mark_survives_a_flipped_byte_and_a_torn_write() {
        let old = SyncMark { end: (LeaderEpoch(3), Offset(255)), has_other_voters: false, is_closed: true };
        let new = SyncMark { end: (LeaderEpoch(4), Offset(256)), has_other_voters: true, is_closed: false };
        for at in 0..2 * COPY_BYTES {
            let mut flipped = encode(new);
            flipped[at] ^= 0xff;
            assert_eq!(parse(&flipped), Some(new));
            let torn = [&encode(new)[..at], &encode(old)[at..]].concat();
            assert!([Some(old), Some(new)].contains(&parse(&torn)));
        }
    }
}
