//! The memory for incoming requests.
//!
//! A connection holds a buffer only while it has unhandled bytes: ten thousand idle connections hold none. A buffer
//! grows with the bytes received, never with the size that a client announces, and a client that stalls after a few
//! bytes ties up only those few. Used buffers are kept for the next connection that needs one, because fresh memory
//! costs as much as receiving into it.
//!
//! Memory that no [reservation](super::request_budget) covers has a limit of its own. Once that is reached, a
//! connection can still read 1 KiB, which is enough for heartbeats and most fetches.

use std::{
    ops::RangeInclusive,
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;

use crate::platform;

/// The size of a new buffer, and of most reads.
pub const READ_SIZE: usize = 64 * 1024;

/// Up to this many bytes move to a small buffer of their own while the connection waits for more.
const LITTLE_MAX: usize = 1024;

/// Reading ahead stops at this many unhandled bytes. They are then still in the CPU's cache for the checksum and for
/// the copy into the page cache.
const READ_AHEAD_MAX: usize = 128 * 1024;

/// The largest buffer that is kept for reuse. Larger ones are freed.
const KEPT_SIZE_MAX: usize = 4 * 1024 * 1024;

/// The most buffers kept for each group of CPUs.
const KEPT_COUNT_MAX: usize = 4;

/// The number of groups. Reusing a buffer on the same CPUs saves cache misses.
const CPU_GROUPS: usize = 4;

/// The bytes that a connection has received but not handled.
#[derive(Debug, Default)]
pub struct Buffer {
    /// Initialised memory, of which `start..end` holds received bytes.
    memory: Vec<u8>,
    start: usize,
    end: usize,
    /// How much of the memory a reservation covers.
    reserved: usize,
}

impl Buffer {
    /// The received bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.memory[self.start..self.end]
    }

    /// The number of received bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.end - self.start
    }

    /// Whether there are no received bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// The size of its memory.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.memory.len()
    }

    /// Drops the first `count` bytes, which have been handled.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn consume(&mut self, count: usize) {
        assert!(count <= self.len(), "no more than there is");
        self.start += count;
        if self.is_empty() {
            (self.start, self.end) = (0, 0);
        }
    }

    /// The free space for the next bytes.
    pub fn spare_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.end..]
    }

    /// Notes that `count` bytes were written to the [`spare_mut`](Self::spare_mut).
    ///
    /// # Panics
    /// If the free space is smaller.
    pub fn filled(&mut self, count: usize) {
        assert!(count <= self.memory.len() - self.end, "no more than there was room for");
        self.end += count;
    }

    /// Whether there is room for `additional` bytes, perhaps after the received ones have moved to the front.
    pub fn ensure_spare(&mut self, additional: usize) -> bool {
        if self.memory.len() - self.end >= additional {
            return true;
        }
        if self.memory.len() - self.len() < additional {
            return false;
        }
        self.memory.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.len());
        true
    }

    /// The received bytes, to change them in place.
    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..self.end]
    }

    /// The parts of its memory that a reservation covers and does not cover.
    fn usage(&self) -> [usize; 2] {
        [self.capacity().min(self.reserved), self.capacity().saturating_sub(self.reserved)]
    }
}

/// The buffers of a node.
#[derive(Debug)]
pub struct BufferPool {
    kept: [Mutex<Vec<Vec<u8>>>; CPU_GROUPS],
    reserved: AtomicUsize,
    unreserved: AtomicUsize,
    unreserved_max: usize,
}

impl BufferPool {
    /// `unreserved_max`: how much memory without a reservation stops connections from reading ahead.
    #[must_use]
    pub fn new(unreserved_max: usize) -> Self {
        Self {
            kept: Default::default(),
            reserved: AtomicUsize::new(0),
            unreserved: AtomicUsize::new(0),
            unreserved_max,
        }
    }

    /// Counts a buffer that `from` has counted so far.
    pub fn transfer_from(&self, buffer: &Buffer, from: &Self) {
        self.count([0; 2], buffer.usage());
        from.count(buffer.usage(), [0; 2]);
    }

    /// The number of bytes that connections hold.
    #[must_use]
    pub fn used(&self) -> usize {
        self.reserved.load(Ordering::Relaxed) + self.unreserved.load(Ordering::Relaxed)
    }

    fn headroom(&self) -> usize {
        self.unreserved_max.saturating_sub(self.unreserved.load(Ordering::Relaxed))
    }

    /// Whether the memory without a reservation has reached its limit.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.headroom() < READ_SIZE
    }

    /// How many more bytes may be read into `buffer` without a reservation.
    #[must_use]
    pub fn read_ahead(&self, buffer: &Buffer) -> usize {
        match () {
            () if buffer.len() >= READ_AHEAD_MAX => 0,
            () if self.is_exhausted() => LITTLE_MAX.saturating_sub(buffer.len()),
            () => READ_SIZE,
        }
    }

    /// Notes that a reservation covers `bytes` of the buffer.
    pub fn set_reserved(&self, buffer: &mut Buffer, bytes: usize) {
        let before = buffer.usage();
        buffer.reserved = bytes;
        self.count(before, buffer.usage());
    }

    /// Makes [`spare_mut`](Buffer::spare_mut) for at least `additional` bytes. The caller is responsible for the
    /// budget.
    pub fn grow(&self, buffer: &mut Buffer, additional: usize) {
        if buffer.ensure_spare(additional) {
            return;
        }
        let wanted = buffer.len() + additional;
        let largest = buffer.reserved.saturating_add(self.headroom()).max(wanted);
        let kept = if wanted > LITTLE_MAX { self.reuse(&(wanted..=largest)) } else { None };
        // Allocate exactly this much. `Vec` would add more, which the budget would not count.
        self.replace(buffer, kept.unwrap_or_else(|| vec![0; wanted]));
    }

    /// Shrinks a buffer that is much too large for what its connection is waiting for.
    pub fn shrink_idle(&self, buffer: &mut Buffer) {
        let justified = match buffer.len() {
            0 => 0,
            1..=LITTLE_MAX => LITTLE_MAX,
            len => 2 * len.max(buffer.reserved).max(READ_SIZE),
        };
        if buffer.capacity() > justified {
            self.replace(buffer, vec![0; buffer.len()]);
        }
    }

    /// Takes back a buffer's memory and leaves it empty.
    pub fn release(&self, buffer: &mut Buffer) {
        buffer.consume(buffer.len());
        self.replace(buffer, Vec::new());
    }

    /// Moves the received bytes to `memory`.
    fn replace(&self, buffer: &mut Buffer, mut memory: Vec<u8>) {
        let (before, end) = (buffer.usage(), buffer.len());
        memory[..end].copy_from_slice(buffer.bytes());
        let moved = Buffer { memory, start: 0, end, reserved: buffer.reserved };
        let old = std::mem::replace(buffer, moved);
        self.count(before, buffer.usage());
        self.keep(old.memory);
    }

    /// Replaces the [usage](Buffer::usage) of a buffer in the totals.
    fn count(&self, before: [usize; 2], after: [usize; 2]) {
        for ((total, before), after) in [&self.reserved, &self.unreserved].into_iter().zip(before).zip(after) {
            if before != after {
                total.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
            }
        }
    }

    /// Keeps memory for reuse, in place of the smallest buffer if there are enough.
    fn keep(&self, mut memory: Vec<u8>) {
        if (READ_SIZE..=KEPT_SIZE_MAX).contains(&memory.len()) {
            let mut kept = self.kept().lock();
            if kept.len() < KEPT_COUNT_MAX {
                kept.push(memory);
            } else if let Some(smallest) = kept.iter_mut().min_by_key(|other| other.len())
                && smallest.len() < memory.len()
            {
                std::mem::swap(smallest, &mut memory);
            }
        }
    }

    /// A buffer kept for reuse, preferably from this group of CPUs. Even one from another group is better than fresh
    /// memory.
    fn reuse(&self, sizes: &RangeInclusive<usize>) -> Option<Vec<u8>> {
        std::iter::once(self.kept()).chain(&self.kept).find_map(|kept| {
            let mut kept = kept.lock();
            let newest = kept.iter().rposition(|memory| sizes.contains(&memory.len()))?;
            Some(kept.remove(newest))
        })
    }

    fn kept(&self) -> &Mutex<Vec<Vec<u8>>> {
        &self.kept[platform::current_cpu().map_or(0, |cpu| cpu % CPU_GROUPS)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(buffer: &mut Buffer, bytes: &[u8]) {
        buffer.spare_mut()[..bytes.len()].copy_from_slice(bytes);
        buffer.filled(bytes.len());
    }

    #[test]
    fn only_memory_without_a_reservation_limits_reading_ahead() {
        let buffers = BufferPool::new(2 * READ_SIZE);
        let (mut a, mut b) = (Buffer::default(), Buffer::default());
        buffers.grow(&mut a, READ_SIZE);
        assert_eq!(buffers.read_ahead(&b), READ_SIZE);
        buffers.grow(&mut b, READ_SIZE);
        put(&mut b, &[0; LITTLE_MAX]);
        assert_eq!((buffers.read_ahead(&a), buffers.read_ahead(&b)), (LITTLE_MAX, 0));
        buffers.set_reserved(&mut a, 4 * READ_SIZE);
        buffers.grow(&mut a, 4 * READ_SIZE);
        assert_eq!(buffers.read_ahead(&b), READ_SIZE);
        assert_eq!(buffers.used(), a.capacity() + b.capacity());
        buffers.release(&mut a);
        buffers.release(&mut b);
        assert_eq!((buffers.used(), a.capacity()), (0, 0));
    }

    #[test]
    fn who_waits_with_little_holds_little() {
        let buffers = BufferPool::new(usize::MAX);
        let mut a = Buffer::default();
        buffers.grow(&mut a, READ_SIZE);
        put(&mut a, b"a request, half a request");
        a.consume(b"a request, ".len());
        buffers.shrink_idle(&mut a);
        assert_eq!((a.bytes(), buffers.used()), (&b"half a request"[..], a.capacity()));
        assert!(a.capacity() <= LITTLE_MAX);
        buffers.grow(&mut a, READ_SIZE);
        assert_eq!((a.bytes(), buffers.used()), (&b"half a request"[..], a.capacity()));
        a.consume(a.len());
        buffers.shrink_idle(&mut a);
        assert_eq!((a.capacity(), buffers.used()), (0, 0));
    }

    #[test]
    fn what_was_received_stays_while_room_is_made_behind_it() {
        let buffers = BufferPool::new(usize::MAX);
        let mut a = Buffer::default();
        buffers.grow(&mut a, READ_SIZE);
        let bytes: Vec<u8> = (0..READ_SIZE).map(|i| (i % 251) as u8).collect();
        put(&mut a, &bytes);
        a.consume(READ_SIZE - 5000);
        buffers.grow(&mut a, READ_SIZE - 5000);
        assert_eq!((a.bytes(), a.capacity()), (&bytes[READ_SIZE - 5000..], READ_SIZE), "moved to the front");
        buffers.grow(&mut a, READ_SIZE);
        assert_eq!((a.bytes(), a.capacity()), (&bytes[READ_SIZE - 5000..], READ_SIZE + 5000), "more memory");
        assert_eq!(buffers.used(), a.capacity());
    }

    #[test]
    fn memory_given_back_is_used_again() {
        let buffers = BufferPool::new(usize::MAX);
        // A different CPU may not find it, but each CPU keeps what it is given, so that does not last.
        let used_again = (0..1000).any(|_| {
            let mut a = Buffer::default();
            buffers.grow(&mut a, READ_SIZE);
            let place = a.memory.as_ptr();
            buffers.release(&mut a);
            buffers.grow(&mut a, LITTLE_MAX + 1);
            assert_eq!(buffers.used(), a.capacity());
            let found = a.memory.as_ptr() == place;
            buffers.release(&mut a);
            found
        });
        assert!(used_again);
    }
}
