//! Makes what was appended to many logs durable with a single sync: `milena.journal.0` and `milena.journal.1`.
//!
//! A sync costs about the same for a hundred bytes as for a hundred thousand, and every log has a file of its own. So
//! if little was appended to a log since its last sync, these bytes are also written to a journal, which all logs of
//! the directory share. One sync of the journal then makes the new records of all these logs durable. Its files keep
//! their size and are overwritten, so the file system has nothing else to write.
//!
//! ```text
//! milena.journal.1    milena.journal 1 <incarnation> 5 <crc>    the bytes at 4711 of orders-0/0.log are …
//! milena.journal.0    milena.journal 1 <incarnation> 6 <crc>    the bytes at 5210 of orders-0/0.log are …
//! ```
//!
//! After a crash, the next start copies all bytes to where they belong ([`replay`]), before it opens any log. So no
//! other module has to read the journal, and the segments alone hold the content of a log. After a power cut, the disk
//! may have no space left for these bytes in the segments, so the journal reserves it.
//!
//! The next group of entries can be written while one is being synced. So each group begins in its own block, and a
//! start looks at every block.
//!
//! When one file is full, the journal continues in the other. Before that, all segments that the other file names must
//! have been synced ([`Journal::release`], which runs in parallel). If they have not, segments are synced one by one.
//!
//! Replaying is only correct if the named segments have done nothing but grow since. Before you truncate or replace a
//! segment, or create a directory with the name of an earlier one, call [`Journal::settle`].

use std::{
    io::IoSlice,
    ops::{Range, RangeInclusive},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::{
    bugs,
    sorted::SortedMap,
    types::{Offset, Uuid},
};

use crate::{
    checksummed::{verified_lines, with_checksum},
    disk::{Disk, DiskError, DiskFile, Open, read_exact, read_file, wait_in_shortage},
    names::{DirName, Kind, parse_dir_name},
    shared::Shared,
};

const FILE_NAMES: [&str; 2] = crate::files::JOURNALS;
/// The size of a file. It starts at the minimum, and doubles each time the journal changes files.
const FILE_BYTES: RangeInclusive<u64> = 64 << 10..=8 << 20;
/// A file grows by this fraction of its size at once, in zeros, so that most writes need no new space.
const GROWTH: u64 = 16;
/// Tails are written in groups of about this size.
const GROUP_BYTES: u64 = 1 << 20;
/// Where groups of entries can begin.
const BLOCK: usize = 4096;
/// The most segments that a file may name, however many files the process may open.
pub(crate) const SEGMENTS_MAX: usize = 512;
/// The longest tail. Syncing the segment itself is cheaper than writing more than that.
pub(crate) const TAIL_BYTES_MAX: u64 = 32 << 10;
/// Length, checksum, base offset, position, and length of the directory's name.
const ENTRY_HEADER_SIZE: usize = 4 + 4 + 8 + 8 + 2;

/// The end of a segment that has not been synced.
#[derive(Clone, Debug)]
pub(crate) struct Tail {
    /// The name of the partition's directory.
    pub(crate) dir: Arc<str>,
    /// The base offset of the segment.
    pub(crate) base: Offset,
    pub(crate) positions: Range<u64>,
    pub(crate) file: Arc<dyn DiskFile>,
}

impl Tail {
    fn size(&self) -> u64 {
        ENTRY_HEADER_SIZE as u64 + self.dir.len() as u64 + (self.positions.end - self.positions.start)
    }
}

/// The journal of a log directory. See the [module](self).
#[derive(Debug)]
pub(crate) struct Journal {
    /// The most segments that a file may name, because they stay open until they are synced.
    segments_max: usize,
    state: Mutex<State>,
    /// Whether there was no room at the last write, and no file was released since.
    is_full: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The number of the current file; its last bit is the index in `files`.
    number: u64,
    /// Its [`key`].
    key: u64,
    files: [File; 2],
    /// How large the next file may become.
    limit: u64,
    buffer: Vec<u8>,
}

#[derive(Debug, Default)]
struct File {
    /// The number of the journal that the file has now; 0 before its first use.
    number: u64,
    /// Open handles that are not in use. Linux reports a lost write only once to each handle. So each sync needs its
    /// own handle, which was opened before the write.
    handles: Vec<Arc<dyn DiskFile>>,
    /// Whether its name survives a power cut.
    is_named: bool,
    /// Where the next group goes.
    end: u64,
    /// How much of the file has been written, with zeros or entries.
    size: u64,
    limit: u64,
    /// The segments that it names, by directory.
    segments: SortedMap<Arc<str>, Vec<Named>>,
    /// How many there are.
    count: usize,
}

#[derive(Debug)]
struct Named {
    base: Offset,
    /// A handle of the segment's file that has no other user, until the segment is synced.
    unsynced: Option<Arc<dyn DiskFile>>,
}

impl File {
    fn unsynced(&self) -> impl Iterator<Item = &Arc<dyn DiskFile>> {
        self.segments.values().flatten().filter_map(|named| named.unsynced.as_ref())
    }

    /// Records that the file names the segment of this tail. Call it before the write.
    ///
    /// Returns `false` if the segment cannot be opened. The log's own handle is no substitute: a sync of the journal
    /// would take the error of a lost write, and the log's next sync would succeed.
    fn note(&mut self, shared: &Shared, tail: &Tail) -> bool {
        let segments = match self.segments.get_mut(&tail.dir) {
            Some(segments) => segments,
            None => self.segments.entry(Arc::clone(&tail.dir)).or_default(),
        };
        if segments.iter().all(|named| named.base != tail.base) {
            let path = Kind::Log.path(&shared.root.join(&*tail.dir), tail.base);
            let Ok(file) = shared.disk.open(&path, Open::Existing) else { return false };
            segments.push(Named { base: tail.base, unsynced: Some(file) });
            self.count += 1;
        }
        true
    }

    /// A handle to write and sync with. Give it back after the sync.
    fn handle(&mut self, shared: &Shared, number: u64) -> Result<Arc<dyn DiskFile>, DiskError> {
        let open = || shared.disk.open(&shared.root.join(FILE_NAMES[State::index(number)]), Open::OrCreate);
        self.handles.pop().map_or_else(open, Ok)
    }

    /// Writes `bytes` at the end.
    fn append(&mut self, file: &dyn DiskFile, bytes: &mut Vec<u8>) -> Result<(), DiskError> {
        bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
        let end = self.end + bytes.len() as u64;
        if end > self.size {
            let size = (self.size + self.limit / GROWTH).min(self.limit).max(end);
            bytes.resize(usize::try_from(size - self.end).expect("it fits into memory"), 0);
        }
        file.write_at(self.end, &mut [IoSlice::new(bytes)])?;
        self.size = self.size.max(self.end + bytes.len() as u64);
        self.end = end;
        Ok(())
    }
}

impl Journal {
    pub(crate) fn new(segments_max: usize) -> Self {
        Self { segments_max: segments_max.max(1), state: Mutex::default(), is_full: AtomicBool::new(false) }
    }

    /// Makes the tails durable, in the journal if there is room.
    pub(crate) fn write(&self, shared: &Shared, mut tails: &[Tail]) -> Result<(), DiskError> {
        while !tails.is_empty() {
            let mut size = 0;
            let fits = |tail: &&Tail| {
                size += tail.size();
                size <= GROUP_BYTES
            };
            let (group, rest) = tails.split_at(tails.iter().take_while(fits).count().clamp(1, self.segments_max));
            // The next group can be written while this one is synced.
            let written = {
                let mut state = self.state.lock();
                let written = state.write(shared, group)?;
                if written.is_none() {
                    // Set it under the lock, or a release at the same time would be overlooked.
                    self.is_full.store(true, Ordering::Release);
                }
                written
            };
            match written {
                Some(_) if bugs::on("journal-not-synced") => {}
                Some(written) => {
                    written.file.sync()?;
                    self.state.lock().take_back(written);
                }
                None => group.iter().try_for_each(|tail| tail.file.sync())?,
            }
            tails = rest;
        }
        Ok(())
    }

    /// Whether there was room at the last write. If not, it is better to sync segments at once, on several threads.
    pub(crate) fn has_room(&self) -> bool {
        !self.is_full.load(Ordering::Acquire)
    }

    /// Syncs the segments that the other file names, so that the journal can continue there. Waits for the disk,
    /// without a lock.
    pub(crate) fn release(&self) -> Result<(), DiskError> {
        let (number, files) = {
            let state = self.state.lock();
            (state.number, state.other().unsynced().cloned().collect::<Vec<_>>())
        };
        files.iter().try_for_each(|file| file.sync())?;
        let mut state = self.state.lock();
        if state.number == number {
            let other = &mut state.files[1 - State::index(number)];
            other.segments.values_mut().flatten().for_each(|named| named.unsynced = None);
        }
        self.is_full.store(false, Ordering::Release);
        Ok(())
    }

    /// Whether [`release`](Self::release) has anything to do.
    pub(crate) fn is_turned(&self) -> bool {
        self.state.lock().other().unsynced().next().is_some()
    }

    /// Continues in the other file, unless this one is empty or the other is still needed. Call this now and then: it
    /// limits how much a start has to copy, and how long deleted segments stay open.
    pub(crate) fn turn(&self, shared: &Shared) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        if state.current().count == 0 || state.turn(shared, 0)? || state.must_stay(shared) {
            return Ok(());
        }
        // The disk is too full. Deleted segments must not stay open because of that, or they would keep their space.
        drop(state);
        self.sync_and_remove(shared)
    }

    /// Call this before a change to these segments other than an append. If the journal names one of them, this syncs
    /// all named segments and removes the journal. Waits for the disk.
    pub(crate) fn settle(&self, shared: &Shared, dir: &Path, bases: RangeInclusive<Offset>) -> Result<(), DiskError> {
        let dir = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_named = {
            let state = self.state.lock();
            let mut named = state.files.iter().filter_map(|file| file.segments.get(dir)).flatten();
            named.any(|named| bases.contains(&named.base))
        };
        if is_named && !bugs::on("journal-outlives-segment") { self.sync_and_remove(shared) } else { Ok(()) }
    }

    fn sync_and_remove(&self, shared: &Shared) -> Result<(), DiskError> {
        // Once the files have lost their names, nothing may be written to them.
        let _waiting = wait_in_shortage();
        let unsynced: Vec<_> = self.state.lock().files.iter().flat_map(File::unsynced).cloned().collect();
        // Without the lock, for which all small syncs wait. Then little is left to sync.
        unsynced.iter().try_for_each(|file| file.sync())?;
        let mut state = self.state.lock();
        state.files.iter().flat_map(File::unsynced).try_for_each(|file| file.sync())?;
        remove(&*shared.disk, &shared.root)?;
        state.files = Default::default();
        Ok(())
    }

    /// Removes the journal. All segments must have been synced.
    pub(crate) fn close(&self, shared: &Shared) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        if state.files.iter().any(|file| file.number > 0 || !file.handles.is_empty()) {
            remove(&*shared.disk, &shared.root)?;
            state.files = Default::default();
        }
        Ok(())
    }
}

/// A group of tails that was written but not synced yet.
#[derive(Debug)]
struct Written {
    /// The number of the journal's file.
    number: u64,
    file: Arc<dyn DiskFile>,
}

impl State {
    fn index(number: u64) -> usize {
        usize::from(number % 2 == 1)
    }

    fn current(&self) -> &File {
        &self.files[Self::index(self.number)]
    }

    fn other(&self) -> &File {
        &self.files[1 - Self::index(self.number)]
    }

    /// Writes the tails.
    ///
    /// # Returns
    /// What to sync; `None` if there is no room, or no descriptor.
    fn write(&mut self, shared: &Shared, tails: &[Tail]) -> Result<Option<Written>, DiskError> {
        let size = tails.iter().map(Tail::size).sum::<u64>().next_multiple_of(BLOCK as u64);
        let current = self.current();
        let fits = current.end + size <= current.limit && current.count + tails.len() <= shared.journal.segments_max;
        if !(current.number > 0 && fits || self.turn(shared, size)?) {
            return Ok(None);
        }
        let (number, key) = (self.number, self.key);
        let current = &mut self.files[Self::index(number)];
        let Ok(file) = current.handle(shared, number) else { return Ok(None) };
        if !tails.iter().all(|tail| current.note(shared, tail)) {
            self.take_back(Written { number, file });
            return Ok(None);
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        tails.iter().try_for_each(|tail| encode(&mut buffer, key, tail))?;
        let written = current.append(&*file, &mut buffer);
        self.buffer = buffer;
        match written {
            Ok(()) => Ok(Some(Written { number, file })),
            // The bytes that were written are correct, and the next write replaces them.
            Err(error) if error.is_full() => {
                self.take_back(Written { number, file });
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Keeps a handle for the next group, unless the file was removed or is in use for something else.
    fn take_back(&mut self, written: Written) {
        let file = &mut self.files[Self::index(written.number)];
        if file.number == written.number {
            file.handles.push(written.file);
        }
    }

    /// Whether the other file is still needed. If a sync has failed, it may have the only good copy.
    fn must_stay(&self, shared: &Shared) -> bool {
        self.other().unsynced().next().is_some() || shared.offline().is_some()
    }

    /// Continues in the other file, with room for at least `size` bytes. Returns `false` if that file is still needed,
    /// or if space or a descriptor is missing.
    fn turn(&mut self, shared: &Shared, size: u64) -> Result<bool, DiskError> {
        let Some(incarnation) = shared.incarnation() else { return Ok(false) };
        let room = (BLOCK as u64 + size).next_power_of_two();
        let limit = (2 * self.limit).max(room).clamp(*FILE_BYTES.start(), *FILE_BYTES.end());
        if self.must_stay(shared) || limit > self.other().limit && !shared.space.has_spare(2 * limit) {
            return Ok(false);
        }
        let number = self.number + 1;
        let next = &mut self.files[Self::index(number)];
        let Ok(file) = next.handle(shared, number) else { return Ok(false) };
        let mut header = with_checksum(&format!("milena.journal 1 {incarnation} {number}")).into_bytes();
        self.limit = limit;
        (next.end, next.limit) = (0, self.limit);
        // The second half is for the copy that a start makes. Errors other than a full disk are left to the write
        // below.
        if file.allocate(2 * self.limit).is_err_and(|error| error.is_full()) {
            // A part of the space may have been reserved.
            file.truncate(next.size)?;
            next.handles.push(file);
            return Ok(false);
        }
        let written = next.append(&*file, &mut header);
        next.handles.push(Arc::clone(&file));
        match written {
            Ok(()) => file.sync()?,
            Err(error) if error.is_full() => return Ok(false),
            Err(error) => return Err(error),
        }
        if !next.is_named {
            match shared.disk.sync_dir(&shared.root) {
                Err(error) if error.is_shortage() => return Ok(false),
                synced => synced?,
            }
            next.is_named = true;
        }
        // Not earlier: until the header is synced, a start would use the old content.
        next.segments.clear();
        (next.number, next.count) = (number, 0);
        (self.number, self.key) = (number, key(incarnation, number));
        Ok(true)
    }
}

/// The initial value of a file's checksums. With it, neither entries of earlier files nor records that imitate an entry
/// are valid.
fn key(incarnation: Uuid, number: u64) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = incarnation.0;
    u64::from_be_bytes([a, b, c, d, e, f, g, h]).wrapping_add(number)
}

fn encode(buffer: &mut Vec<u8>, key: u64, tail: &Tail) -> Result<(), DiskError> {
    let begin = buffer.len();
    let len = usize::try_from(tail.positions.end - tail.positions.start).expect("a tail is short");
    buffer.extend([0; 8]);
    buffer.extend(tail.base.0.to_be_bytes());
    buffer.extend(tail.positions.start.to_be_bytes());
    buffer.extend(u16::try_from(tail.dir.len()).expect("a name is short").to_be_bytes());
    buffer.extend(tail.dir.as_bytes());
    let content = buffer.len();
    buffer.resize(content + len, 0);
    read_exact(&*tail.file, tail.positions.start, &mut buffer[content..])?;
    let size = u32::try_from(buffer.len() - begin).expect("a tail is short");
    buffer[begin..begin + 4].copy_from_slice(&size.to_be_bytes());
    let crc = checksum(key, &buffer[begin + 8..]);
    buffer[begin + 4..begin + 8].copy_from_slice(&crc.to_be_bytes());
    Ok(())
}

fn checksum(key: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&key.to_be_bytes()), bytes)
}

/// An entry that was read.
struct Entry<'a> {
    dir: &'a str,
    base: Offset,
    position: u64,
    content: &'a [u8],
}

/// The first entry of `bytes`, and its size; `None` if it is not valid.
fn decode(key: u64, bytes: &[u8]) -> Option<(Entry<'_>, usize)> {
    let size = u32::from_be_bytes(*bytes.first_chunk()?) as usize;
    let entry = bytes.get(..size)?;
    let (crc, body) = entry.get(4..)?.split_first_chunk()?;
    if checksum(key, body) != u32::from_be_bytes(*crc) {
        return None;
    }
    let (base, body) = body.split_first_chunk()?;
    let (position, body) = body.split_first_chunk()?;
    let (len, body) = body.split_first_chunk()?;
    let (dir, content) = body.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
    let dir = std::str::from_utf8(dir).ok().filter(|dir| matches!(parse_dir_name(dir), DirName::Partition(_)))?;
    Some((
        Entry { dir, base: Offset(i64::from_be_bytes(*base)), position: u64::from_be_bytes(*position), content },
        size,
    ))
}

/// The number of a file; `None` if it is not of this incarnation.
fn parse(incarnation: Uuid, bytes: &[u8]) -> Option<u64> {
    let header = verified_lines(bytes).next()??;
    let words: Vec<_> = header.split(' ').collect();
    let ["milena.journal", "1", by, number] = words[..] else { return None };
    number.parse().ok().filter(|_| by.parse() == Ok(incarnation))
}

/// Copies everything in the journal to where it belongs, and removes the journal. Call this at a start, before any log
/// is opened.
///
/// # Arguments
/// - `incarnation`: the last one that used the directory; the journals of all others are outdated.
pub(crate) fn replay(disk: &dyn Disk, root: &Path, incarnation: Uuid) -> Result<(), DiskError> {
    let mut files = Vec::new();
    for name in FILE_NAMES {
        let path = root.join(name);
        match read_file(disk, &path, 2 * FILE_BYTES.end()) {
            Ok(bytes) => {
                // Frees the reserved space after its end, for the copies below.
                disk.open(&path, Open::Existing)?.truncate(bytes.len() as u64)?;
                files.push(bytes);
            }
            Err(error) if error.is_missing() => {}
            Err(error) => return Err(error),
        }
    }
    let mut parsed: Vec<_> = files.iter().filter_map(|bytes| Some((parse(incarnation, bytes)?, bytes))).collect();
    parsed.sort_unstable_by_key(|(number, _)| *number);
    let mut segments: SortedMap<_, Vec<_>> = SortedMap::new();
    for (number, bytes) in parsed {
        let mut at = BLOCK;
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            let Some((entry, size)) = decode(key(incarnation, number), rest) else {
                // This group was not synced, or the block is empty. Later groups may have been synced.
                at = (at / BLOCK + 1) * BLOCK;
                continue;
            };
            at += size;
            segments.entry((entry.dir, entry.base)).or_default().push((entry.position, entry.content));
        }
    }
    // Each segment stays open until it is synced: Linux may forget that a write has failed once nobody has it open.
    for ((dir, base), entries) in segments {
        let file = match disk.open(&Kind::Log.path(&root.join(dir), base), Open::Existing) {
            // The segment was deleted after the write.
            Err(error) if error.is_missing() => continue,
            opened => opened?,
        };
        for (position, content) in entries {
            if file.size()? >= position {
                protocol::mark!("recovery.replays-journal");
                file.write_at(position, &mut [IoSlice::new(content)])?;
            }
        }
        file.sync()?;
    }
    remove(disk, root)
}

/// Removes the journal, if there is one.
pub(crate) fn remove(disk: &dyn Disk, root: &Path) -> Result<(), DiskError> {
    let mut is_there = false;
    for name in FILE_NAMES {
        match disk.unlink(&root.join(name)) {
            Ok(()) => is_there = true,
            Err(error) if error.is_missing() => {}
            Err(error) => return Err(error),
        }
    }
    if is_there { disk.sync_dir(root) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{FaultDisk, FaultRule, write_file};

    #[test]
    fn only_entries_of_this_file_count_and_only_for_partitions() {
        let disk = FaultDisk::new(1);
        let file = write_file(&disk, Path::new("/content"), b"a record").unwrap();
        let entry = |dir: &str, key: u64| {
            let (dir, file) = (dir.into(), Arc::clone(&file));
            let mut buffer = Vec::new();
            encode(&mut buffer, key, &Tail { dir, base: Offset(0), positions: 0..8, file }).unwrap();
            buffer
        };
        let ours = key(Uuid([7; 16]), 1);
        assert!(decode(ours, &entry("orders-0", ours)).is_some_and(|(entry, _)| entry.content == b"a record"));
        for other in [1, key(Uuid([7; 16]), 2), key(Uuid([8; 16]), 1)] {
            assert!(decode(ours, &entry("orders-0", other)).is_none());
        }
        for dir in ["../orders-0", "/orders-0", "orders-0/..", ""] {
            assert!(decode(ours, &entry(dir, ours)).is_none(), "{dir}");
        }
    }

    /// A log directory, and the tails of a log's first segment in as many partitions.
    fn with_tails<const COUNT: usize>(disk: &FaultDisk) -> (Shared, [Tail; COUNT]) {
        let root = Path::new("/data");
        disk.create_dir(root).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let shared = Shared::new(Arc::new(disk.clone()), root.to_owned(), crate::LogDirLimits::default());
        shared.books.lock().manifest.incarnation = Uuid([7; 16]);
        let manifest = write_file(disk, &root.join("milena.manifest"), b"").unwrap();
        shared.books.lock().manifest_file = Some((manifest, 0));
        let tails = std::array::from_fn(|number| {
            let name = format!("orders-{number}");
            let dir = root.join(&name);
            disk.create_dir(&dir).unwrap();
            let path = Kind::Log.path(&dir, Offset(0));
            write_file(disk, &path, b"").unwrap().sync().unwrap();
            disk.sync_dir(&dir).unwrap();
            let file = write_file(disk, &path, b"a record").unwrap();
            Tail { dir: name.into(), base: Offset(0), positions: 0..8, file }
        });
        disk.sync_dir(root).unwrap();
        (shared, tails)
    }

    fn content(disk: &FaultDisk, number: usize) -> Vec<u8> {
        let path = Kind::Log.path(&Path::new("/data").join(format!("orders-{number}")), Offset(0));
        read_file(disk, &path, 100).unwrap()
    }

    fn fail_sync(disk: &FaultDisk, of: &str) {
        let path_contains = Some(of.to_owned());
        disk.fail(FaultRule { operation: Some("sync"), path_contains, times: 1, ..FaultRule::default() });
    }

    #[test]
    fn a_journal_that_found_no_room_at_first_is_there_after_a_power_cut() {
        let disk = FaultDisk::new(1);
        let (shared, tails) = with_tails::<2>(&disk);
        let journal = Journal::new(SEGMENTS_MAX);
        // There is room for the name, but not for the first block.
        disk.fill_after(1, 1);
        journal.write(&shared, &tails[..1]).unwrap();
        assert!(!journal.has_room());
        journal.release().unwrap();
        journal.write(&shared, &tails[1..]).unwrap();
        assert!(journal.has_room());
        disk.crash_by(&mut |_| 0);
        replay(&disk, &shared.root, Uuid([7; 16])).unwrap();
        assert_eq!([0, 1].map(|number| content(&disk, number)), [b"a record"; 2]);
    }

    #[test]
    fn a_write_that_was_lost_is_reported_to_all_who_rely_on_it() {
        let disk = FaultDisk::new(1);
        let (shared, tails) = with_tails::<2>(&disk);
        let journal = Journal::new(SEGMENTS_MAX);
        let write = |tail: &Tail| journal.state.lock().write(&shared, std::slice::from_ref(tail)).unwrap().unwrap();
        let [first, second] = tails.each_ref().map(write);
        fail_sync(&disk, "milena.journal");
        second.file.sync().unwrap_err();
        first.file.sync().expect_err("what it waits for was lost too");
    }

    #[test]
    fn the_journal_is_needed_as_long_as_a_segment_may_lack_something() {
        for is_log_first in [true, false] {
            let disk = FaultDisk::new(1);
            let (shared, [tail]) = with_tails::<1>(&disk);
            let journal = Journal::new(SEGMENTS_MAX);
            journal.write(&shared, std::slice::from_ref(&tail)).unwrap();
            journal.turn(&shared).unwrap();
            fail_sync(&disk, "orders-0");
            if is_log_first {
                tail.file.sync().unwrap_err();
                journal.release().unwrap_err();
            } else {
                journal.release().unwrap_err();
                tail.file.sync().expect_err("it must not take this for durable");
            }
            assert!(journal.is_turned());
        }
    }

    #[test]
    fn a_start_syncs_each_segment_with_the_handle_that_wrote_it() {
        let disk = FaultDisk::new(1);
        let (shared, tails) = with_tails::<20>(&disk);
        let journal = Journal::new(SEGMENTS_MAX);
        (0..2).for_each(|_| journal.write(&shared, &tails).unwrap());
        disk.crash_by(&mut |_| 0);
        disk.set_open_files_max(4);
        let path_contains = Some("orders-0".to_owned());
        disk.fail(FaultRule { operation: Some("open"), path_contains, skip: 1, times: 1 });
        replay(&disk, &shared.root, Uuid([7; 16])).unwrap();
        disk.crash_by(&mut |_| 0);
        (0..20).for_each(|number| assert_eq!(content(&disk, number), b"a record"));
    }

    #[test]
    fn without_a_handle_of_its_own_the_journal_leaves_a_segment_out() {
        let disk = FaultDisk::new(1);
        let (shared, tails) = with_tails::<2>(&disk);
        let journal = Journal::new(SEGMENTS_MAX);
        journal.write(&shared, &tails[..1]).unwrap();
        disk.run_short(0, 0);
        journal.write(&shared, &tails[1..]).unwrap();
        disk.end_shortage();
        journal.turn(&shared).unwrap();
        fail_sync(&disk, "orders-1");
        journal.release().expect("it must not take an error that the log has to see");
        disk.crash_by(&mut |_| 0);
        assert_eq!(content(&disk, 1), b"a record");
    }
}
