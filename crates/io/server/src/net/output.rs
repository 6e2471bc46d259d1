//! Writes responses to a connection.
//!
//! Everything that is ready goes out together: many small responses in one call, and the bytes before a file range with
//! a hint that more follows, so that both leave in one segment. On Linux, large file ranges go from the page cache to
//! the socket without a copy. Small ones are copied into the response, because that costs less than the extra calls.
//!
//! Data outside the page cache are read into it first, on another thread: that costs less than a thread of
//! the pool that has to be replaced. The same holds for a file in an object store. It has no descriptor, so its bytes
//! are copied, a few at a time.
//!
//! Data evicted from the cache of an object store or file server is downloaded again on dedicated threads.

use std::{
    cell::Cell,
    collections::VecDeque,
    io::{self, IoSlice},
    os::fd::{AsFd as _, BorrowedFd},
};

use rustix::io::{Errno, pread, retry_on_intr};
use server_common::ResponseFrame;
use storage::{
    blocking,
    disk::{FileRange, read_exact},
};
use tokio::{runtime::Handle, task::JoinHandle};

use super::{
    buffers::{Buffer, BufferPool},
    pool::Socket,
    tls::{ENCRYPTED_AT_ONCE, Tls},
};
use crate::platform;

/// The most pieces that one call writes.
const IOVECS_MAX: usize = 64;

/// File ranges up to this size are copied into the response.
const COPIED_RANGE_MAX: u64 = 64 * 1024;

/// How much of a larger range to check in the page cache and send at a time.
const CACHE_CHECK_WINDOW: u64 = 1024 * 1024;

/// Smaller responses are not worth keeping.
const SPARE_MIN: usize = 4 * 1024;

/// The most copied bytes that may wait to be sent. It limits the memory of a client that asks for much and reads
/// little.
const COPIED_MAX: usize = 256 * 1024;

thread_local! {
    /// The memory of the largest response that this thread has sent. New memory would have to be zeroed.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

enum Chunk {
    /// Those from this position on.
    Bytes(Vec<u8>, usize),
    File(FileRange),
}

/// The responses that are still to be written to a connection.
#[derive(Default)]
pub(super) struct Output {
    chunks: VecDeque<Chunk>,
    /// Bytes copied from file ranges since the output was last empty.
    copied_bytes: usize,
    /// The file position up to which the next range is in the page cache, as far as this task knows.
    cached_until: u64,
}

/// The result of writing.
#[derive(Debug)]
pub(super) enum WriteStatus {
    /// Everything is written.
    Done,
    /// The socket accepts no more for now.
    WouldBlock,
    /// [`load_into_page_cache`] must first read this range into the page cache. After that, `write_some` does not check
    /// it again.
    NotCached(FileRange),
}

impl Output {
    /// Whether it has to read files in order to send everything.
    pub(super) fn has_files(&self) -> bool {
        self.chunks.iter().any(|chunk| matches!(chunk, Chunk::File(_)))
    }

    /// Adds a response.
    ///
    /// # Errors
    /// A file is unreadable, or ends before its range does. Close the connection then.
    pub(super) fn push(&mut self, response: ResponseFrame) -> io::Result<()> {
        let ResponseFrame { bytes, ranges, .. } = response;
        let length = ranges.iter().map(|(_, range)| range.len).sum::<u64>();
        // Followers fetch small ranges of many partitions at once.
        let are_small = !ranges.is_empty()
            && ranges.iter().all(|(_, range)| range.len <= COPIED_RANGE_MAX)
            && ranges.iter().all(|(_, range)| range.file.fd().is_some() || loaded(range).is_some())
            && self.copied_bytes + length as usize <= COPIED_MAX;
        match if are_small { inline_file_ranges(&bytes, &ranges, length as usize)? } else { None } {
            Some(whole) => {
                self.copied_bytes += length as usize;
                self.chunks.push_back(whole);
            }
            None => self.push_spliced(bytes, ranges),
        }
        Ok(())
    }

    fn push_bytes(&mut self, bytes: Vec<u8>) {
        if !bytes.is_empty() {
            self.chunks.push_back(Chunk::Bytes(bytes, 0));
        }
    }

    fn push_spliced(&mut self, mut bytes: Vec<u8>, ranges: Vec<(usize, FileRange)>) {
        // Go from the last range to the first, so that positions before the cut stay valid.
        let mut tail = VecDeque::new();
        for (position, range) in ranges.into_iter().rev() {
            let behind = bytes.split_off(position);
            if !behind.is_empty() {
                tail.push_front(Chunk::Bytes(behind, 0));
            }
            if range.len > 0 {
                tail.push_front(Chunk::File(range));
            }
        }
        self.push_bytes(bytes);
        self.chunks.append(&mut tail);
    }

    /// Writes as much as the socket accepts.
    ///
    /// # Errors
    /// The connection failed, or a file ends before its range does. Close the connection then.
    pub(super) fn write_some(&mut self, socket: &Socket) -> io::Result<WriteStatus> {
        while let Some(front) = self.chunks.front_mut() {
            let written = match front {
                Chunk::Bytes(..) => self.send_bytes(socket),
                Chunk::File(range) if range.file.fd().is_none() => match self.copy_front()? {
                    Some(cold) => return Ok(WriteStatus::NotCached(cold)),
                    None => continue,
                },
                Chunk::File(range) => {
                    if self.cached_until <= range.position {
                        let window = FileRange { len: range.len.min(CACHE_CHECK_WINDOW), ..range.clone() };
                        self.cached_until = window.position + window.len;
                        if !is_cached(&window)? {
                            return Ok(WriteStatus::NotCached(window));
                        }
                    }
                    send_file(socket, range, self.cached_until - range.position)
                }
            };
            match written {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.advance(count),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(WriteStatus::WouldBlock),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.copied_bytes = 0;
        Ok(WriteStatus::Done)
    }

    /// The same over TLS.
    ///
    /// # Errors
    /// The same.
    pub(super) fn write_encrypted(
        &mut self,
        tls: &mut Tls,
        socket: &Socket,
        buffers: &BufferPool,
    ) -> io::Result<WriteStatus> {
        loop {
            while tls.encrypted_len() < ENCRYPTED_AT_ONCE
                && let Some(front) = self.chunks.front_mut()
            {
                let count = match front {
                    Chunk::Bytes(bytes, from) => tls.encrypt(&bytes[*from..], buffers)?,
                    Chunk::File(range) if let Some(bytes) = loaded(range) => tls.encrypt(bytes, buffers)?,
                    Chunk::File(range) if range.file.fd().is_none() => match self.copy_front()? {
                        Some(cold) => return Ok(WriteStatus::NotCached(cold)),
                        None => continue,
                    },
                    Chunk::File(range) => {
                        let len = range.len.min(ENCRYPTED_AT_ONCE as u64) as usize;
                        let mut plain = Buffer::default();
                        buffers.grow(&mut plain, len);
                        let read = read_cached(descriptor(range)?, &mut plain.spare_mut()[..len], range.position);
                        let encrypted: io::Result<usize> = match read {
                            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                            Ok(count) => tls.encrypt(&plain.spare_mut()[..count], buffers).map_err(Into::into),
                            Err(Errno::AGAIN) => Ok(0),
                            Err(error) => Err(error.into()),
                        };
                        buffers.release(&mut plain);
                        match encrypted? {
                            0 => {
                                return Ok(WriteStatus::NotCached(FileRange {
                                    len: range.len.min(CACHE_CHECK_WINDOW),
                                    ..range.clone()
                                }));
                            }
                            count => count,
                        }
                    }
                };
                self.advance(count);
            }
            if !tls.send(socket, buffers)? {
                return Ok(WriteStatus::WouldBlock);
            }
            if self.chunks.is_empty() {
                self.copied_bytes = 0;
                return Ok(WriteStatus::Done);
            }
        }
    }

    /// Replaces the start of the range at the front by its bytes. Returns that start if it has to be fetched first.
    fn copy_front(&mut self) -> io::Result<Option<FileRange>> {
        let Some(Chunk::File(range)) = self.chunks.front() else { return Ok(None) };
        let mut bytes = vec![0; range.len.min(COPIED_MAX as u64) as usize];
        match read_exact(&*range.file, range.position, &mut bytes) {
            Ok(()) => {
                self.advance(bytes.len());
                self.chunks.push_front(Chunk::Bytes(bytes, 0));
                Ok(None)
            }
            Err(error) if error.missing_range().is_some() => {
                Ok(Some(FileRange { len: bytes.len() as u64, ..range.clone() }))
            }
            Err(error) => Err(io::Error::other(error)),
        }
    }

    fn send_bytes(&self, socket: &Socket) -> io::Result<usize> {
        let mut pieces = Vec::with_capacity(self.chunks.len().min(IOVECS_MAX));
        for chunk in &self.chunks {
            match chunk {
                Chunk::Bytes(bytes, from) if pieces.len() < IOVECS_MAX => pieces.push(IoSlice::new(&bytes[*from..])),
                _ => break,
            }
        }
        Ok(platform::send_vectored(socket.as_fd(), &pieces, pieces.len() < self.chunks.len())?)
    }

    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let Some(front) = self.chunks.front_mut() else { return };
            let left = match front {
                Chunk::Bytes(bytes, from) => {
                    let step = count.min(bytes.len() - *from);
                    *from += step;
                    count -= step;
                    bytes.len() - *from
                }
                Chunk::File(range) => {
                    let step = count.min(range.len as usize);
                    range.position += step as u64;
                    range.len -= step as u64;
                    count -= step;
                    range.len as usize
                }
            };
            if left == 0 {
                if let Some(Chunk::Bytes(bytes, _)) = self.chunks.pop_front()
                    && (SPARE_MIN..=COPIED_MAX).contains(&bytes.capacity())
                {
                    SPARE.set(std::cmp::max_by_key(SPARE.take(), bytes, Vec::len));
                }
                self.cached_until = 0;
            }
        }
    }
}

/// The bytes of a range that its verification has left in memory.
fn loaded(range: &FileRange) -> Option<&[u8]> {
    range.file.loaded(range.position).get(..range.len as usize)
}

fn descriptor(range: &FileRange) -> io::Result<BorrowedFd<'_>> {
    range.file.fd().ok_or_else(|| io::ErrorKind::Unsupported.into())
}

/// Reads from the page cache without waiting for the disk. If the system does not support that, it may wait.
fn read_cached(file: BorrowedFd<'_>, into: &mut [u8], position: u64) -> rustix::io::Result<usize> {
    let _call = blocking::announce();
    retry_on_intr(|| platform::read_cached(file, into, position))
}

/// Whether a range seems to be in the page cache. Checks only its last byte, because sequential reads bring in
/// everything before it.
fn is_cached(range: &FileRange) -> io::Result<bool> {
    match read_cached(descriptor(range)?, &mut [0], range.position + range.len - 1) {
        Ok(_) => Ok(true),
        Err(Errno::AGAIN) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Reads a range into the page cache, or fetches it from an object store, on another thread. A silent store holds that
/// thread for minutes, so it gets one of `downloads` and none of those that read disks.
pub(super) fn load_into_page_cache(range: FileRange, downloads: &Handle) -> JoinHandle<io::Result<()>> {
    match range.file.fd() {
        Some(_) => tokio::task::spawn_blocking(move || read_into_cache(&range)),
        None => {
            downloads.spawn_blocking(move || range.file.bring_in(range.position, range.len).map_err(io::Error::other))
        }
    }
}

fn read_into_cache(range: &FileRange) -> io::Result<()> {
    let file = descriptor(range)?;
    platform::read_ahead(file, range.position, range.len)?;
    let mut last = [0];
    retry_on_intr(|| pread(file, &mut last, range.position + range.len - 1))?;
    Ok(())
}

/// A response with its file ranges copied in, which have `length` bytes together. `None` if some of them are not in the
/// page cache.
fn inline_file_ranges(bytes: &[u8], ranges: &[(usize, FileRange)], length: usize) -> io::Result<Option<Chunk>> {
    let size = bytes.len() + length;
    let spare = (size >= SPARE_MIN).then(|| SPARE.take()).filter(|spare| spare.len() >= size);
    let mut whole = spare.unwrap_or_else(|| vec![0; size]);
    // What lies before this is from another response, and is never sent.
    let start = whole.len() - size;
    let (mut from, mut end) = (0, start);
    for (position, range) in ranges {
        let head = &bytes[from..*position];
        whole[end..end + head.len()].copy_from_slice(head);
        (from, end) = (*position, end + head.len());
        let loaded = loaded(range).unwrap_or_default();
        whole[end..end + loaded.len()].copy_from_slice(loaded);
        let mut read = loaded.len();
        while read < range.len as usize {
            let into = &mut whole[end + read..end + range.len as usize];
            match read_cached(descriptor(range)?, into, range.position + read as u64) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => read += count,
                Err(Errno::AGAIN) => return Ok(None),
                Err(error) => return Err(error.into()),
            }
        }
        end += read;
    }
    whole[end..].copy_from_slice(&bytes[from..]);
    Ok(Some(Chunk::Bytes(whole, start)))
}

fn send_file(socket: &Socket, range: &FileRange, most: u64) -> io::Result<usize> {
    let file = descriptor(range)?;
    let _call = blocking::announce();
    Ok(platform::send_file(socket.as_fd(), file, range.position, range.len.min(most) as usize)?)
}

#[cfg(test)]
mod tests {
    use std::{ops::Range, path::Path, sync::Arc};

    use parking_lot::Mutex;
    use storage::disk::{self, Disk as _, DiskError, DiskFile, Open, OsDisk};

    use super::*;
    use crate::{net::pool::Pool, runtime::Clock};

    /// A response of four bytes with a range of `len` bytes after the third, and the bytes that a client should
    /// receive.
    fn file_response(dir: &tempfile::TempDir, len: usize) -> (ResponseFrame, Vec<u8>) {
        let content: Vec<u8> = (0..len + 100).map(|i| (i % 251) as u8).collect();
        let path = dir.path().join("file");
        std::fs::write(&path, &content).unwrap();
        let file = OsDisk.open(&path, Open::Existing).unwrap();
        let range = FileRange { file, position: 50, len: len as u64 };
        let seen = [b"abc", &content[50..50 + len], b"d"].concat();
        (ResponseFrame { bytes: b"abcd".to_vec(), ranges: vec![(3, range)], ..ResponseFrame::default() }, seen)
    }

    #[test]
    fn a_small_range_becomes_part_of_its_answer() {
        let dir = tempfile::tempdir().unwrap();
        // The last one gets the memory of the one before.
        for len in [0, 1, 61, COPIED_RANGE_MAX as usize, 40_000] {
            let (response, seen) = file_response(&dir, len);
            let mut output = Output::default();
            output.push(response).unwrap();
            assert!(matches!(&output.chunks[0], Chunk::Bytes(bytes, from) if bytes[*from..] == seen), "{len} bytes");
            assert_eq!(output.chunks.len(), 1);
            output.advance(seen.len());
            assert!(output.chunks.is_empty());
        }
    }

    #[test]
    fn memory_does_not_grow_with_what_a_client_does_not_take() {
        let dir = tempfile::tempdir().unwrap();
        let mut output = Output::default();
        for _ in 0..100 {
            output.push(file_response(&dir, COPIED_RANGE_MAX as usize).0).unwrap();
        }
        output.push(file_response(&dir, COPIED_RANGE_MAX as usize + 1).0).unwrap();
        let bytes = |chunk: &Chunk| if let Chunk::Bytes(bytes, _) = chunk { bytes.len() } else { 0 };
        assert!(output.chunks.iter().map(bytes).sum::<usize>() < COPIED_MAX + 1000);
        let files = output.chunks.iter().filter(|chunk| matches!(chunk, Chunk::File(_))).count();
        assert_eq!(files, 101 - COPIED_MAX / COPIED_RANGE_MAX as usize);
    }

    #[test]
    fn what_is_not_in_the_page_cache_is_brought_in_before_it_is_sent() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let _entered = runtime.enter();
        // The kernel may keep a page that it should drop, for example because it is still writing it.
        let found_cold = (0..50).any(|_| {
            let dir = tempfile::tempdir().unwrap();
            [1, COPIED_RANGE_MAX as usize, 3 * CACHE_CHECK_WINDOW as usize + 4711]
                .map(|len| send_after_eviction(&runtime, file_response(&dir, len)))
                .contains(&true)
        });
        assert!(found_cold || !can_evict(), "everything was sent as if it were in the page cache");
    }

    /// A file in an object store, of which only the bytes are here that were fetched last.
    #[derive(Debug)]
    struct FarFile(Arc<dyn DiskFile>, Mutex<Range<u64>>);

    impl DiskFile for FarFile {
        fn read_at(&self, position: u64, buffer: &mut [u8]) -> disk::Result<usize> {
            let (here, end) = (self.1.lock(), position + buffer.len() as u64);
            match here.start <= position && end <= here.end {
                true => self.0.read_at(position, buffer),
                false => Err(DiskError::far(self.path(), position..end)),
            }
        }
        fn bring_in(&self, position: u64, len: u64) -> disk::Result<()> {
            *self.1.lock() = position..position + len;
            Ok(())
        }
        fn fd(&self) -> Option<BorrowedFd<'_>> {
            None
        }
        fn path(&self) -> &Path {
            self.0.path()
        }
        fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
            unreachable!()
        }
        fn write_at(&self, _: u64, _: &mut [IoSlice<'_>]) -> disk::Result<()> {
            unreachable!()
        }
        fn size(&self) -> disk::Result<u64> {
            unreachable!()
        }
        fn sync(&self) -> disk::Result<()> {
            unreachable!()
        }
        fn truncate(&self, _: u64) -> disk::Result<()> {
            unreachable!()
        }
        fn allocate(&self, _: u64) -> disk::Result<()> {
            unreachable!()
        }
    }

    #[test]
    fn what_has_left_the_cache_of_an_object_store_is_fetched_again_before_it_is_sent() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let (_entered, dir) = (runtime.enter(), tempfile::tempdir().unwrap());
        for len in [1, COPIED_MAX, 3 * COPIED_MAX + 4711] {
            let (mut response, seen) = file_response(&dir, len);
            let file = &mut response.ranges[0].1.file;
            *file = Arc::new(FarFile(Arc::clone(file), Mutex::default()));
            assert!(send(&runtime, (response, seen)), "{len} bytes");
        }
    }

    #[test]
    fn a_silent_object_store_holds_up_no_read_of_a_disk() {
        let [runtime, downloads] = [(); 2].map(|()| {
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_time().build().unwrap()
        });
        let (_entered, dir) = (runtime.enter(), tempfile::tempdir().unwrap());
        let local = file_response(&dir, 1).0.ranges.remove(0).1;
        let far = Arc::new(FarFile(Arc::clone(&local.file), Mutex::default()));
        let silence = far.1.lock();
        let download =
            load_into_page_cache(FileRange { file: Arc::<FarFile>::clone(&far), ..local.clone() }, downloads.handle());
        let read =
            tokio::time::timeout(std::time::Duration::from_secs(120), load_into_page_cache(local, downloads.handle()));
        runtime.block_on(read).expect("it waits for the store").unwrap().unwrap();
        drop(silence);
        runtime.block_on(download).unwrap().unwrap();
    }

    /// Whether a range was found not to be in the page cache.
    fn send_after_eviction(runtime: &tokio::runtime::Runtime, response: (ResponseFrame, Vec<u8>)) -> bool {
        evict(&response.0.ranges[0].1);
        send(runtime, response)
    }

    /// Checks what a client receives. Returns whether a range had to be brought in.
    fn send(runtime: &tokio::runtime::Runtime, (response, seen): (ResponseFrame, Vec<u8>)) -> bool {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let server = listener.accept().unwrap().0;
        server.set_nonblocking(true).unwrap();
        let pool = Pool::start("test", 1, Clock::start(), runtime.handle().clone()).unwrap();
        let server = Socket::new(server, &pool).unwrap();
        let reader = std::thread::spawn(move || {
            let mut bytes = Vec::new();
            io::Read::read_to_end(&mut &client, &mut bytes).map(|_| bytes)
        });
        let mut output = Output::default();
        output.push(response).unwrap();
        let mut found_cold = false;
        loop {
            match output.write_some(&server).unwrap() {
                WriteStatus::Done => break,
                WriteStatus::WouldBlock => runtime.block_on(server.writable()).unwrap(),
                WriteStatus::NotCached(window) => {
                    found_cold = true;
                    runtime.block_on(load_into_page_cache(window, runtime.handle())).unwrap().unwrap();
                }
            }
        }
        drop(server);
        pool.stop(std::time::Duration::ZERO);
        assert!(reader.join().unwrap().unwrap() == seen);
        found_cold
    }

    fn evict(range: &FileRange) {
        range.file.sync().unwrap();
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(descriptor(range).unwrap(), 0, None, rustix::fs::Advice::DontNeed).unwrap();
    }

    /// A file system in memory has nothing to evict, and the portable implementation cannot detect an eviction.
    fn can_evict() -> bool {
        let dir = tempfile::tempdir().unwrap();
        (0..50).any(|_| {
            let (response, _) = file_response(&dir, CACHE_CHECK_WINDOW as usize);
            let range = &response.ranges[0].1;
            evict(range);
            read_cached(descriptor(range).unwrap(), &mut [0], range.position) == Err(Errno::AGAIN)
        })
    }

    #[test]
    fn a_file_that_is_too_short_ends_the_connection() {
        let dir = tempfile::tempdir().unwrap();
        let (response, _) = file_response(&dir, 1000);
        std::fs::write(dir.path().join("file"), b"short").unwrap();
        let error = Output::default().push(response).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
