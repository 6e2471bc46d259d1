//! `milena.segments`: what a partition's directory should contain.
//!
//! The segment files alone cannot show that one of them is missing or short, because retention and compaction leave
//! gaps too. Index files and the leader epoch checkpoint have no checksums. This file records all of that:
//!
//! ```text
//! milena.segments 1 <generation> <first> <sealed to> <purged>
//! epochs <bounded from> <exact from> <epoch>:<start> …
//! segment <base> <next> <size> [<.index> <.timeindex> <.txnindex> <digest> <largest timestamp>:<offset>]
//! active <base> <next> <size> …                       the active segment at the last clean shutdown
//! hole <base> <from byte> <to byte> <from offset> <to offset> [replaced]
//! hole 9223372036854775807 0 0 0 0 old|new <base> …   a segment on either side of a swap in progress
//! hole 9223372036854775807 0 0 0 0 cleaned <offset>   how far these segments are compacted
//! hole 9223372036854775807 0 0 0 0 copied <offset>    how far the logs were compacted that they come from
//! hole 9223372036854775807 0 0 0 0 gapless <offset>   no gap begins between here and the recovery point
//! hole 9223372036854775807 0 0 0 0 skipped <offset>   the last hole that the producer state has skipped
//! hole 9223372036854775807 0 0 0 0 lost <base> <crc>  a batch in a hole, whose header a partial repair has removed
//! hole 9223372036854775807 0 0 0 0 unverified <start> a log start that may hide a loss
//! hole 9223372036854775807 0 0 0 0 unlisted <offset>  the log ended here when it was last opened without a list
//! hole 9223372036854775807 0 0 0 0 truncated <count>  how often the log was truncated
//! hole 9223372036854775807 0 0 0 0 trust <bounded from> <exact from> <from> <to>
//!                                                     replaces the first two numbers of `epochs`, except in that range
//! stale <from offset> <to offset>                     transaction state that has to be rebuilt
//! end <checksum of everything above>
//! ```
//!
//! The list never promises more than the disk has, and never forgets a file that stays. A segment is added after it is
//! synced, and is removed before its files are deleted or truncated. The manifest records that the list exists, so a
//! missing list is damage too.
//!
//! If even the reserve has no space for a new list, the update is *deferred*: the old list is renamed to
//! `milena.segments.from-<first>`. Its seals still hold from that offset on, but it may lack segments and epochs.
//!
//! Apache Kafka and earlier releases do not maintain the list. It is ignored after they have run, because the
//! [generation](crate::manifest) changes.

use std::{
    fmt::Write as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, OffsetRange, Timestamp, TopicPartition, Uuid},
};

use crate::{
    disk::{DiskError, pass_missing, read_file, replace_file, temporary_path},
    epochs::{self, EpochTrust, LeaderEpochs},
    manifest::ListBounds,
    names::DEFERRED_LIST_PREFIX,
    scan::{Flaw, anchors::Layout, chain::Hole},
    segment::{Checksums, Seal},
    shared::Shared,
};

mod swap;

use swap::PendingSwap;

pub(crate) const FILE_NAME: &str = "milena.segments";

const FILE_BYTES_MAX: u64 = 256 << 20;

/// Precedes the lines that the first release with segment lists does not know. That release rejects a list with unknown
/// lines, but ignores a hole in a segment that does not exist, and drops it with its next update.
const EXTENSION_PREFIX: &str = "hole 9223372036854775807 0 0 0 0 ";

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed {
    /// Retention has removed the segments below this offset.
    pub(crate) first: Offset,
    /// The end of the last sealed segment. Everything below is synced.
    pub(crate) sealed_to: Offset,
    /// See [`Log::purged`](crate::Log::purged).
    pub(crate) purged: Offset,
    /// See [`Log::first_dirty`](crate::Log::first_dirty). Unlike the checkpoint, it is restored along with a backup.
    pub(crate) cleaned: Option<Offset>,
    /// See [`Log::clean_to`](crate::Log::clean_to).
    pub(crate) source_cleaned: Offset,
    /// No unsealed segment has a gap between this offset and the recovery point. The list is saved before the recovery
    /// point passes a new gap, so recovery can verify the offsets after the last index entry.
    pub(crate) gapless_from: Option<Offset>,
    /// Kept after the repair, because the snapshots that were saved meanwhile may lack the markers in it.
    pub(crate) skipped_hole: Offset,
    /// See [`Log::verified_start`](crate::Log::verified_start).
    pub(crate) unverified_start: Option<Offset>,
    /// The segments below were listed as they were found, so nothing shows why offsets were missing from them.
    pub(crate) unlisted_to: Offset,
    /// See [`Manifest::truncations`](crate::manifest::Manifest::truncations).
    pub(crate) truncations: u64,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) epoch_trust: EpochTrust,
    /// The sealed segments, by base offset.
    pub(crate) segments: SortedMap<Offset, Seal>,
    pub(crate) active: Option<(Offset, Seal)>,
    /// These are not in `segments`.
    pub(crate) swap: PendingSwap,
    /// Each with the base offset of its segment.
    pub(crate) holes: Vec<(Offset, Hole)>,
    /// See [`Repair::lost_batches`](crate::Repair::lost_batches).
    pub(crate) lost_batches: SortedSet<(Offset, u32)>,
    pub(crate) stale: Option<OffsetRange>,
}

impl Listed {
    /// Adds a sealed segment, in place of any that it overlaps.
    pub(crate) fn add(&mut self, base: Offset, seal: Seal) {
        self.forget(&(base..seal.next));
        self.sealed_to = self.sealed_to.max(seal.next);
        self.segments.insert(base, seal);
    }

    /// Stops expecting the segments that overlap `offsets`.
    pub(crate) fn forget(&mut self, offsets: &OffsetRange) {
        if offsets.start < self.sealed_to {
            self.segments.retain(|base, seal| seal.next <= offsets.start || *base >= offsets.end);
        }
    }

    /// Expects a restored segment at `base`, if that is among missing offsets that were never sealed on their
    /// own. After the loss of a list, one hole stands for all segments that were deleted with it.
    pub(crate) fn split_missing(&mut self, base: Offset) {
        let Some((&before, &seal)) = self.segments.range(..base).next_back() else { return };
        let is_around = |(of, hole): &&mut (Offset, Hole)| {
            *of == before
                && hole.positions.is_empty()
                && hole.positions.start >= seal.size
                && hole.offsets.contains(&base)
        };
        let Some((_, hole)) = self.holes.iter_mut().find(is_around) else { return };
        hole.offsets.end = base;
        self.segments.insert(before, Seal { next: base, ..seal });
        self.segments.insert(base, Seal { next: seal.next, size: 0, checksums: None });
        self.holes.push((base, Hole { positions: 0..0, offsets: base..seal.next, flaw: Flaw::Missing }));
    }

    /// Prepares the replacement of the segments in `offsets` by `new` ones.
    pub(crate) fn begin_swap(&mut self, offsets: &OffsetRange, new: &[(Offset, Seal)]) {
        let old = self.segments.range(offsets.clone()).map(|(base, seal)| (*base, *seal)).collect();
        self.swap = PendingSwap { old, new: new.iter().copied().collect() };
        self.forget(offsets);
    }

    /// What the manifest has to record; `None` until a sync has begun the list.
    pub(crate) fn bounds(&self) -> Option<ListBounds> {
        let is_begun = self.sealed_to > Offset::ZERO || self.epochs.latest().is_some();
        let stale = self.stale.as_ref().map(|stale| (stale.start, stale.end));
        is_begun.then_some(ListBounds { has_list: true, purged: self.purged, stale, ..self.unlisted_bounds() })
    }

    /// What the manifest has to record while no list is saved.
    fn unlisted_bounds(&self) -> ListBounds {
        ListBounds { is_unverified: self.unverified_start == Some(self.first), ..ListBounds::unlisted(self.first) }
    }

    /// Prepares the removal of the segments below `first`.
    pub(crate) fn retire(&mut self, first: Offset) {
        self.segments.retain(|base, _| *base >= first);
        self.holes.retain(|(base, _)| *base >= first);
        self.first = self.first.max(first);
        self.sealed_to = self.sealed_to.max(first);
    }

    /// Prepares a truncation to `to`. A segment that ends there stays sealed.
    pub(crate) fn truncate(&mut self, to: Offset) {
        let unsealed = self.segments.iter().find(|(_, seal)| seal.next > to).map_or(to, |(base, _)| to.min(*base));
        self.segments.retain(|base, _| *base < unsealed);
        self.holes.retain(|(_, hole)| hole.offsets.start < to);
        (self.active, self.gapless_from) = (None, None);
        self.truncations += 1;
        self.sealed_to = self.sealed_to.min(unsealed).max(self.first);
        (self.purged, self.unlisted_to) = (self.purged.min(to), self.unlisted_to.min(to));
        self.cleaned = self.cleaned.min(Some(to));
        self.source_cleaned = self.source_cleaned.min(to);
    }

    /// Once its hole is filled, compaction may change a batch, and its old version must not come back.
    fn forget_found_batches(&mut self) {
        let holes = || self.holes.iter().map(|(_, hole)| hole).filter(|hole| hole.flaw != Flaw::Replaced);
        self.lost_batches.retain(|(base, _)| holes().any(|hole| hole.offsets.contains(base)));
    }

    fn to_bytes(&self, generation: Uuid) -> Vec<u8> {
        let Self { first, sealed_to, purged, epoch_trust, .. } = self;
        let mut text = format!("milena.segments 1 {generation} {first} {sealed_to} {purged}\n");
        let widened = epoch_trust.widened();
        _ = write!(text, "epochs {} {}", widened.bounded_from, widened.exact_from);
        self.epochs.entries().iter().for_each(|entry| _ = write!(text, " {}:{}", entry.epoch, entry.start));
        let sealed = self.segments.iter().map(|(base, seal)| ("segment", base, seal));
        let active = self.active.iter().map(|(base, seal)| ("active", base, seal));
        let old = self.swap.old.iter().map(|(base, seal)| ("old", base, seal));
        let new = self.swap.new.iter().map(|(base, seal)| ("new", base, seal));
        for (kind, base, seal) in sealed.chain(active).chain(old).chain(new) {
            let prefix = if matches!(kind, "old" | "new") { EXTENSION_PREFIX } else { "" };
            _ = write!(text, "\n{prefix}{kind} {base} {} {}", seal.next, seal.size);
            if let Some(Checksums { indexes: [offsets, times, aborted], digest, largest, layout }) = seal.checksums {
                let digest = digest.map_or_else(|| "-".to_owned(), |digest| format!("{digest:x}"));
                let largest = largest.map_or_else(|| "-".to_owned(), |(time, offset)| format!("{}:{offset}", time.0));
                let [indexed, contiguous] =
                    [Layout::Indexed, Layout::Contiguous].map(|it| if it == layout { "+" } else { "" });
                _ = write!(text, " {indexed}{offsets:x} {contiguous}{times:x} {aborted:x} {digest} {largest}");
            }
        }
        for (base, Hole { positions, offsets, flaw }) in &self.holes {
            _ = write!(text, "\nhole {base} {} {} {} {}", positions.start, positions.end, offsets.start, offsets.end);
            if *flaw == Flaw::Replaced {
                text += " replaced";
            }
        }
        for (base, crc) in &self.lost_batches {
            _ = write!(text, "\n{EXTENSION_PREFIX}lost {base} {crc}");
        }
        if let Some(cleaned) = self.cleaned {
            _ = write!(text, "\n{EXTENSION_PREFIX}cleaned {cleaned}");
        }
        if self.source_cleaned > Offset::ZERO {
            _ = write!(text, "\n{EXTENSION_PREFIX}copied {}", self.source_cleaned);
        }
        if let Some(from) = self.gapless_from {
            _ = write!(text, "\n{EXTENSION_PREFIX}gapless {from}");
        }
        if self.skipped_hole > Offset::ZERO {
            _ = write!(text, "\n{EXTENSION_PREFIX}skipped {}", self.skipped_hole);
        }
        if let Some(start) = self.unverified_start {
            _ = write!(text, "\n{EXTENSION_PREFIX}unverified {start}");
        }
        if self.unlisted_to > Offset::ZERO {
            _ = write!(text, "\n{EXTENSION_PREFIX}unlisted {}", self.unlisted_to);
        }
        if self.truncations > 0 {
            _ = write!(text, "\n{EXTENSION_PREFIX}truncated {}", self.truncations);
        }
        if let EpochTrust { bounded_from, exact_from, unrecorded: Some((from, to)) } = epoch_trust {
            _ = write!(text, "\n{EXTENSION_PREFIX}trust {bounded_from} {exact_from} {from} {to}");
        }
        if let Some(stale) = &self.stale {
            _ = write!(text, "\nstale {} {}", stale.start, stale.end);
        }
        let checksum = crc32c::crc32c(text.as_bytes());
        _ = writeln!(text, "\nend {checksum:08x}");
        text.into_bytes()
    }

    /// The list and its generation; `None` if the file is corrupt.
    fn parse(bytes: &[u8]) -> Option<(Uuid, Self)> {
        let (text, checksum) = std::str::from_utf8(bytes).ok()?.rsplit_once("\nend ")?;
        if checksum != format!("{:08x}\n", crc32c::crc32c(text.as_bytes())) {
            return None;
        }
        let (mut generation, mut listed) = (None, Self::default());
        for line in text.lines() {
            let extension = line.strip_prefix(EXTENSION_PREFIX);
            match extension.unwrap_or(line).split(' ').collect::<Vec<_>>()[..] {
                ["milena.segments", "1", id, first, sealed_to, purged] => {
                    generation = Some(id.parse().ok()?);
                    (listed.first, listed.sealed_to) = (offset(first)?, offset(sealed_to)?);
                    listed.purged = offset(purged)?;
                }
                ["epochs", bounded, exact, ref entries @ ..] => {
                    listed.epoch_trust = parse_trust(bounded, exact, None)?;
                    for entry in entries {
                        let (epoch, start) = entry.split_once(':')?;
                        listed.epochs.assign(LeaderEpoch(epoch.parse().ok()?), offset(start)?);
                    }
                }
                ["segment", base, ref seal @ ..] => _ = listed.segments.insert(offset(base)?, parse_seal(seal)?),
                ["active", base, ref seal @ ..] => listed.active = Some((offset(base)?, parse_seal(seal)?)),
                ["hole", base, from, to, first, end, ref flaw @ ..] => {
                    let (positions, offsets) = (from.parse().ok()?..to.parse().ok()?, offset(first)?..offset(end)?);
                    let flaw = if flaw == ["replaced"] { Flaw::Replaced } else { Flaw::Missing };
                    listed.holes.push((offset(base)?, Hole { positions, offsets, flaw }));
                }
                ["lost", base, crc] => _ = listed.lost_batches.insert((offset(base)?, crc.parse().ok()?)),
                ["cleaned", to] => listed.cleaned = Some(offset(to)?),
                ["copied", to] => listed.source_cleaned = offset(to)?,
                ["gapless", from] => listed.gapless_from = Some(offset(from)?),
                ["skipped", hole] => listed.skipped_hole = offset(hole)?,
                ["unverified", start] => listed.unverified_start = Some(offset(start)?),
                ["unlisted", to] => listed.unlisted_to = offset(to)?,
                ["truncated", count] => listed.truncations = count.parse().ok()?,
                ["trust", bounded, exact, from, to] => {
                    listed.epoch_trust = parse_trust(bounded, exact, Some((offset(from)?, offset(to)?)))?;
                }
                ["stale", from, to] => listed.stale = Some(offset(from)?..offset(to)?),
                ["old", base, ref seal @ ..] => _ = listed.swap.old.insert(offset(base)?, parse_seal(seal)?),
                ["new", base, ref seal @ ..] => _ = listed.swap.new.insert(offset(base)?, parse_seal(seal)?),
                _ if extension.is_some() => {}
                _ => return None,
            }
        }
        Some((generation?, listed))
    }
}

fn offset(word: &str) -> Option<Offset> {
    word.parse().ok().filter(|offset| *offset >= 0).map(Offset)
}

fn parse_trust(bounded: &str, exact: &str, unrecorded: Option<(Offset, Offset)>) -> Option<EpochTrust> {
    Some(EpochTrust { bounded_from: offset(bounded)?, exact_from: offset(exact)?, unrecorded })
}

/// A plus sign before an index checksum records the [`Layout`]. The previous release accepts the sign and drops it, so
/// the claim never outlives an index that it has rewritten.
fn parse_seal(words: &[&str]) -> Option<Seal> {
    let [next, size, rest @ ..] = words else { return None };
    let checksums = match *rest {
        [] => None,
        [offsets, times, aborted, digest, largest] => {
            let checksum = |word| u32::from_str_radix(word, 16).ok();
            Some(Checksums {
                indexes: [checksum(offsets)?, checksum(times)?, checksum(aborted)?],
                digest: if digest == "-" { None } else { Some(u64::from_str_radix(digest, 16).ok()?) },
                largest: match largest.split_once(':') {
                    Some((time, at)) => Some((Timestamp(time.parse().ok()?), offset(at)?)),
                    None => None,
                },
                layout: match (offsets.starts_with('+'), times.starts_with('+')) {
                    (true, _) => Layout::Indexed,
                    (_, true) => Layout::Contiguous,
                    _ => Layout::Unknown,
                },
            })
        }
        _ => return None,
    };
    Some(Seal { next: offset(next)?, size: size.parse().ok()?, checksums })
}

/// What [`read`] found.
pub(crate) enum Found {
    /// There is no list of this generation.
    Nothing,
    Corrupt,
    List(Box<Listed>),
}

/// The path of the list, or of the one that was `deferred` with this first offset.
pub(crate) fn path(dir: &Path, deferred: Option<Offset>) -> PathBuf {
    deferred.map_or_else(|| dir.join(FILE_NAME), |first| dir.join(format!("{DEFERRED_LIST_PREFIX}{first}")))
}

pub(crate) fn read(shared: &Shared, path: &Path) -> Result<Found, DiskError> {
    let bytes = match read_file(&*shared.disk, path, FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.is_missing() => return Ok(Found::Nothing),
        Err(error) if error.is_unreadable() => return Ok(Found::Corrupt),
        Err(error) => return Err(error),
    };
    Ok(match Listed::parse(&bytes) {
        Some((generation, listed)) if Some(generation) == shared.generation() => Found::List(Box::new(listed)),
        Some(_) => Found::Nothing,
        None => Found::Corrupt,
    })
}

/// The list of an open log, which jobs change without the log's lock. Its own lock is held while the file is written.
#[derive(Debug)]
pub(crate) struct SegmentList {
    state: Mutex<Option<State>>,
    is_deferred: AtomicBool,
    is_corrupt: AtomicBool,
}

#[derive(Debug)]
struct State {
    partition: TopicPartition,
    listed: Listed,
    /// Whether the file is known to match `listed`.
    is_saved: bool,
    /// The offset in the file's name, while an update is deferred.
    deferred: Option<Offset>,
}

impl SegmentList {
    pub(crate) fn new(partition: TopicPartition, listed: Listed, is_saved: bool, deferred: Option<Offset>) -> Self {
        Self {
            state: Mutex::new(Some(State { partition, listed, is_saved, deferred })),
            is_deferred: AtomicBool::new(false),
            is_corrupt: AtomicBool::new(false),
        }
    }

    /// For the metadata log, which has no list because it is repaired in another way.
    pub(crate) fn closed() -> Self {
        Self { state: Mutex::new(None), is_deferred: AtomicBool::new(false), is_corrupt: AtomicBool::new(false) }
    }

    /// Stops all writes, because another log may get the directory's name.
    pub(crate) fn close(&self) {
        *self.state.lock() = None;
    }

    /// Changes the list, and saves it.
    pub(crate) fn update(
        &self,
        shared: &Shared,
        dir: &Path,
        change: impl FnOnce(&mut Listed),
    ) -> Result<(), DiskError> {
        self.state.lock().as_mut().map_or(Ok(()), |state| state.update(shared, dir, change))
    }

    /// Like [`update`](Self::update), but defers the update if the disk is full. The saved seals must still hold after
    /// `change`, except for those that it retires.
    pub(crate) fn release(
        &self,
        shared: &Shared,
        dir: &Path,
        change: impl FnOnce(&mut Listed),
    ) -> Result<(), DiskError> {
        self.update_or(shared, dir, change, State::defer)
    }

    /// Like [`update`](Self::update), before sealed segments change. Gives up the saved list if the disk is full.
    pub(crate) fn revoke(
        &self,
        shared: &Shared,
        dir: &Path,
        change: impl FnOnce(&mut Listed),
    ) -> Result<(), DiskError> {
        self.update_or(shared, dir, change, State::remove_and_save)
    }

    fn update_or(
        &self,
        shared: &Shared,
        dir: &Path,
        change: impl FnOnce(&mut Listed),
        last_resort: fn(&mut State, &Shared, &Path) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return Ok(()) };
        let mut saved = state.update(shared, dir, change);
        if lacks_space(&saved) {
            shared.release_reserve();
            saved = state.save(shared, dir);
        }
        if lacks_space(&saved) {
            self.is_deferred.store(true, Ordering::Relaxed);
            saved = remove_temporary(shared, dir).and_then(|()| last_resort(state, shared, dir));
        }
        pass_missing(saved)
    }

    /// Records how far a compaction has come, unless the log has changed under it. A full disk leaves the old offset.
    pub(crate) fn note_cleaned(
        &self,
        shared: &Shared,
        dir: &Path,
        to: Offset,
        is_cancelled: &AtomicBool,
    ) -> Result<(), DiskError> {
        let saved = self.update(shared, dir, |listed| {
            if !is_cancelled.load(Ordering::Acquire) {
                listed.cleaned = Some(to);
            }
        });
        if lacks_space(&saved) { remove_temporary(shared, dir) } else { pass_missing(saved) }
    }

    /// See [`Listed::bounds`].
    pub(crate) fn bounds(&self) -> Option<ListBounds> {
        self.state.lock().as_ref()?.listed.bounds()
    }

    /// See [`Listed::truncations`].
    pub(crate) fn truncations(&self) -> u64 {
        self.state.lock().as_ref().map_or(0, |state| state.listed.truncations)
    }

    /// See [`Listed::unlisted_to`].
    pub(crate) fn unlisted_to(&self) -> Offset {
        self.state.lock().as_ref().map_or(Offset::ZERO, |state| state.listed.unlisted_to)
    }

    /// Continues the count of the log that this one replaces. The next update saves it.
    pub(crate) fn inherit_truncations(&self, count: u64) {
        if let Some(state) = self.state.lock().as_mut().filter(|state| state.listed.truncations < count) {
            (state.listed.truncations, state.is_saved) = (count, false);
        }
    }

    /// See [`Listed::lost_batches`].
    pub(crate) fn lost_batches(&self, offsets: &OffsetRange) -> SortedSet<(Offset, u32)> {
        let within =
            |state: &State| state.listed.lost_batches.range((offsets.start, 0)..(offsets.end, 0)).copied().collect();
        self.state.lock().as_ref().map(within).unwrap_or_default()
    }

    /// Checks that the file is intact, and that the leader epoch checkpoint agrees with it.
    pub(crate) fn verify_files(&self, shared: &Shared, dir: &Path) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut().filter(|state| state.is_saved) else { return };
        let Some(generation) = shared.generation() else { return };
        let differs = |name: &str, expected: Vec<u8>| match read_file(&*shared.disk, &dir.join(name), FILE_BYTES_MAX) {
            Ok(bytes) => bytes != expected,
            Err(error) => error.is_unreadable(),
        };
        // A sync that is running may have written only one of the two. Writing both again does no harm.
        if differs(FILE_NAME, state.listed.to_bytes(generation))
            || differs(epochs::FILE_NAME, state.listed.epochs.to_bytes())
        {
            state.is_saved = false;
            self.is_corrupt.store(true, Ordering::Relaxed);
        }
    }

    /// Like [`take_corrupt`](Self::take_corrupt), without resetting the flag.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.is_corrupt.load(Ordering::Relaxed)
    }

    /// Whether [`verify_files`](Self::verify_files) has found a difference since the last call.
    pub(crate) fn take_corrupt(&self) -> bool {
        self.is_corrupt.swap(false, Ordering::Relaxed)
    }

    /// Whether an update has been put off for lack of space since the last call.
    pub(crate) fn take_deferred(&self) -> bool {
        self.is_deferred.swap(false, Ordering::Relaxed)
    }

    /// Changes the list, and returns the bytes for the caller to save.
    pub(crate) fn take_bytes(&self, shared: &Shared, change: impl FnOnce(&mut Listed)) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        let state = state.as_mut()?;
        change(&mut state.listed);
        state.listed.forget_found_batches();
        state.is_saved = false;
        Some(state.listed.to_bytes(shared.generation()?))
    }

    /// Makes the next update write the file, because it may have been deleted or corrupted.
    pub(crate) fn distrust_file(&self) {
        self.state.lock().iter_mut().for_each(|state| state.is_saved = false);
    }

    /// Empties the list and deletes its file, before the log starts over.
    pub(crate) fn reset(&self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return Ok(()) };
        // Otherwise a list from before the reset, which a backup may bring back, would not look outdated.
        let truncations = state.listed.truncations;
        (state.listed, state.is_saved) = (Listed { truncations, ..Listed::default() }, false);
        state.remove(shared, dir, None)
    }
}

impl State {
    fn update(&mut self, shared: &Shared, dir: &Path, change: impl FnOnce(&mut Listed)) -> Result<(), DiskError> {
        let before = self.listed.clone();
        change(&mut self.listed);
        self.listed.forget_found_batches();
        self.is_saved &= self.listed == before;
        self.save(shared, dir)
    }

    fn save(&mut self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        if let Some(generation) = shared.generation().filter(|_| self.listed.bounds().is_some() && !self.is_saved) {
            replace_file(&*shared.disk, &dir.join(FILE_NAME), &self.listed.to_bytes(generation))?;
            self.is_saved = true;
            if self.deferred.is_some() {
                pass_missing(shared.disk.unlink(&path(dir, self.deferred.take())))?;
            }
            shared.set_list_bounds(&self.partition, self.listed.bounds())?;
            shared.set_truncations(&self.partition, self.listed.truncations)?;
        }
        Ok(())
    }

    /// Renames the file, which usually needs no space.
    fn defer(&mut self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        let first = Some(self.listed.first);
        if self.deferred == first {
            return Ok(());
        }
        match shared.disk.rename(&path(dir, self.deferred), &path(dir, first)) {
            Err(error) if error.is_missing() && shared.list_bounds(&self.partition).is_some_and(|it| !it.has_list) => {
                return shared.set_list_bounds(&self.partition, Some(self.listed.unlisted_bounds()));
            }
            Err(error) if error.is_full() => return self.remove_and_save(shared, dir),
            renamed => renamed?,
        }
        self.deferred = first;
        shared.disk.sync_dir(dir)?;
        shared.set_list_bounds(&self.partition, self.listed.bounds())
    }

    /// The old file's space is usually enough for the new one. If not, the next start only knows the first offset.
    fn remove_and_save(&mut self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        self.remove(shared, dir, Some(self.listed.unlisted_bounds()))?;
        let saved = self.save(shared, dir);
        if lacks_space(&saved) { remove_temporary(shared, dir) } else { saved }
    }

    fn remove(&mut self, shared: &Shared, dir: &Path, bounds: Option<ListBounds>) -> Result<(), DiskError> {
        shared.set_list_bounds(&self.partition, bounds)?;
        pass_missing(shared.disk.unlink(&path(dir, self.deferred.take())).and_then(|()| shared.disk.sync_dir(dir)))?;
        // The manifest may have needed the space that is free now.
        shared.set_list_bounds(&self.partition, bounds)?;
        shared.set_truncations(&self.partition, self.listed.truncations)
    }
}

fn lacks_space(saved: &Result<(), DiskError>) -> bool {
    saved.as_ref().is_err_and(|error| error.is_full() && error.operation != "sync")
}

fn remove_temporary(shared: &Shared, dir: &Path) -> Result<(), DiskError> {
    pass_missing(shared.disk.unlink(&temporary_path(&dir.join(FILE_NAME))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed() -> Listed {
        let checksums = Checksums {
            indexes: [1, 0xffff_ffff, 0],
            digest: Some(7),
            largest: Some((Timestamp(5), Offset(9))),
            layout: Layout::Indexed,
        };
        let seal = |next, checksums| Seal { next: Offset(next), size: 100, checksums };
        let hole = |flaw| Hole { positions: 10..20, offsets: Offset(11)..Offset(13), flaw };
        let mut listed = Listed {
            purged: Offset(15),
            cleaned: Some(Offset(20)),
            source_cleaned: Offset(40),
            skipped_hole: Offset(11),
            unlisted_to: Offset(12),
            gapless_from: Some(Offset(31)),
            active: Some((
                Offset(30),
                seal(33, Some(Checksums { digest: None, largest: None, layout: Layout::Contiguous, ..checksums })),
            )),
            holes: vec![(Offset(10), hole(Flaw::Missing)), (Offset(10), hole(Flaw::Replaced))],
            lost_batches: [(Offset(11), u32::MAX)].into_iter().collect(),
            stale: Some(Offset(11)..Offset(i64::MAX)),
            ..Listed::default()
        };
        listed.epoch_trust.doubt(Offset(11)..Offset(13));
        listed.epochs.assign(LeaderEpoch(3), Offset(0));
        for (base, checksums) in [(0, Some(checksums)), (10, None), (20, None)] {
            listed.add(Offset(base), seal(base + 10, checksums));
        }
        listed
    }

    #[test]
    fn a_list_reads_back_unless_a_bit_is_flipped_or_it_is_truncated() {
        let generation = Uuid([4; 16]);
        let mut listed = listed();
        let merged = Seal { next: Offset(30), size: 50, checksums: None };
        listed.begin_swap(&(Offset(10)..Offset(30)), &[(Offset(10), merged)]);
        let bytes = listed.to_bytes(generation);
        assert_eq!(Listed::parse(&bytes), Some((generation, listed)));
        for at in 0..bytes.len() {
            assert_eq!(Listed::parse(&bytes[..at]), None, "truncated at {at}");
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert_eq!(Listed::parse(&flipped), None, "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn a_truncation_unlists_the_segment_that_becomes_active() {
        for (to, sealed_to) in [(31, 30), (30, 30), (25, 20), (20, 20), (0, 0)] {
            let mut listed = listed();
            listed.truncate(Offset(to));
            assert_eq!(listed.sealed_to, Offset(sealed_to), "{to}");
            assert_eq!(listed.segments.len() as i64, sealed_to / 10, "{to}");
        }
    }
}
