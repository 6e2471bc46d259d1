//! Keeps a log's [segment list](crate::segment_list) up to date, and compares the files with it when the log is opened.
//!
//! A listed segment whose file is missing gets an empty file, so that it is handled like any other short segment. If
//! the list itself is lost, the [`unlisted`] segments are searched for gaps. Only a log that is not known to have had a
//! list is trusted as it is.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{
    bugs,
    types::{Offset, OffsetRange},
};

use super::{
    DiskError, Log, OpenInput, OpenWarning,
    preserve::corrupt_path,
    recovery::{EpochConflict, Listing, SMALL_FILE_MAX},
    transactions::union,
};
use crate::{
    checkpoint::Checkpoint,
    checksummed::verified_lines,
    disk::{Open, pass_missing, read_file},
    epochs::{EpochTrust, LeaderEpochs},
    log_dir::is_metadata,
    names::{Kind, START_PREFIX},
    scan::{
        Flaw,
        chain::{Cursor, Hole},
    },
    segment::{Seal, Segment},
    segment_list::{self, Found, Listed, SegmentList},
    shared::Shared,
};

mod unlisted;

/// Where earlier releases listed the holes.
pub(super) const QUARANTINE_FILE: &str = "milena.quarantine";

/// What the directory of a log should contain.
#[derive(Debug, Default)]
pub(super) struct Expectation {
    pub(super) listed: Listed,
    /// The content of the file, if it is valid and current.
    saved: Option<Listed>,
    /// Set if a backup was copied over the directory: the base offset of the last segment in it.
    restored_to: Option<Offset>,
    /// Whether all sealed segments should have been listed, so that a gap after an unlisted one may be a loss.
    is_complete: bool,
    pub(super) conflict: EpochConflict,
}

impl Log {
    /// Reads the list, and makes `listing` agree with it. Raises the recovery point to the end of the listed segments.
    pub(super) fn load_list(
        &mut self,
        input: &mut OpenInput,
        listing: &mut Listing,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<Expectation, DiskError> {
        self.epoch_trust = EpochTrust::starting_at(Offset(i64::MAX));
        if is_metadata(&self.partition) {
            return Ok(Expectation::default());
        }
        let is_ignored = bugs::on("segment-list-is-ignored");
        let bounds = self.shared.list_bounds(&self.partition).filter(|_| !is_ignored);
        let first = bounds.map(|bounds| bounds.first);
        input.expects_list = bounds.is_some_and(|bounds| bounds.has_list);
        let found = if is_ignored { Found::Nothing } else { self.read_list(listing, input.expects_list, warnings)? };
        let cleaned = self.shared.checkpoint(Checkpoint::Cleaner, &self.partition).unwrap_or_default();
        let purged = bounds.filter(|bounds| bounds.has_list).map_or(cleaned, |bounds| bounds.purged);
        let truncations = self.shared.truncations(&self.partition);
        let stale = bounds.and_then(|bounds| bounds.stale).map(|(start, end)| start..end);
        let unverified_start = bounds.filter(|bounds| bounds.is_unverified).map(|bounds| bounds.first);
        let listed = Listed { purged, truncations, unverified_start, stale: stale.clone(), ..Listed::default() };
        let mut expected = Expectation { listed, is_complete: input.expects_list, ..Expectation::default() };
        let oldest = listing.bases.first().copied().unwrap_or_default();
        let Found::List(found) = found else {
            expected.conflict = self.choose_epochs(None, true, oldest, input);
            expected.is_complete |= self.set_truncated_aside(&expected.conflict, input, &mut listing.bases)?;
            match bounds {
                // An empty first segment is then the result of a power cut.
                Some(bounds) if !bounds.has_list && oldest <= bounds.first.max(self.start) => {}
                Some(bounds) => {
                    if !bounds.has_list {
                        // The empty segment that replaces the missing one must not pass for that after another crash.
                        self.expect_list(bounds)?;
                    }
                    self.restore_first_segment(bounds.first, input, &mut listing.bases)?;
                    expected.is_complete = true;
                }
                None => self.read_legacy_files(input, listing, &mut expected.listed)?,
            }
            return Ok(expected);
        };
        // A segment is listed before the recovery point passes its end. And a list from before a truncation describes
        // another log than the one that later segments continue.
        let listed_below = if found.truncations < truncations { Offset(i64::MAX) } else { input.recovery_point };
        let is_overdue = |base: &Offset| found.sealed_to < *base && *base < listed_below;
        let is_deferred = listing.deferred_list.is_some();
        let lacks_segments = !is_deferred && listing.bases.iter().any(is_overdue);
        // A deferred list is only known to have the right epochs for its own segments.
        let with_epochs = Some(&*found).filter(|found| !is_deferred || found.sealed_to > input.recovery_point);
        expected.conflict = self.choose_epochs(with_epochs, lacks_segments, oldest, input);
        let diverges_at = expected.conflict.diverges_at();
        if lacks_segments || diverges_at.is_some() {
            self.set_truncated_aside(&expected.conflict, input, &mut listing.bases)?;
            (expected.restored_to, expected.is_complete) = (Some(found.sealed_to), true);
            // The list is still right about the records of the backup.
            expected.listed.cleaned = Some(found.cleaned.unwrap_or_default());
            expected.listed.stale = union(stale, found.stale.clone());
            if !self.may_have_gaps() {
                let restored = found.segments.range(listing.bases[0]..);
                let valid = restored.filter(|(_, seal)| diverges_at.is_none_or(|at| seal.next <= at));
                valid.for_each(|(base, seal)| expected.listed.add(*base, *seal));
            }
            if let Some(first) = first.or(self.config.tiers.is_none().then(|| found.first.max(self.start))) {
                self.restore_first_segment(first, input, &mut listing.bases)?;
            }
            return Ok(expected);
        }

        expected.listed = Listed { truncations: truncations.max(found.truncations), ..(*found).clone() };
        let listed = &mut expected.listed;
        listed.stale = union(listed.stale.take(), stale);
        for (base, seal) in std::mem::take(&mut listed.swap).resolve(&self.shared, &self.dir, &listing.bases)? {
            listed.add(base, seal);
        }
        // The list may be older than the last retention, and than a repair that has split the first segment.
        let listed_base = |first: Offset| {
            let around = listed.segments.range(..first).next_back().filter(|(_, seal)| first < seal.next);
            around.filter(|_| first < oldest).map_or(first, |(base, _)| *base)
        };
        let first = first.map(listed_base).min(listing.bases.first().copied());
        listed.retire(first.max(listing.deferred_list).unwrap_or_default());
        if listed.epochs.latest().is_some() {
            (listed.epochs, listed.epoch_trust) = (self.epochs.clone(), self.epoch_trust);
        }
        // Compaction does not update it for the sealed segments.
        listed.gapless_from = listed.gapless_from.map(|from| from.max(listed.sealed_to)).filter(|_| !is_deferred);
        if is_deferred {
            (listed.active, listed.purged) = (None, listed.purged.max(purged));
            (listed.cleaned, listed.source_cleaned, expected.is_complete) = (None, Offset::ZERO, false);
        } else {
            expected.saved = Some(*found);
            if bounds.is_some() && self.config.compact {
                // The files may be a backup from before the first compaction, which the checkpoint does not show.
                listed.cleaned.get_or_insert_default();
            }
        }
        if input.is_shortened && listed.sealed_to > input.recovery_point {
            listed.truncate(input.recovery_point);
        } else if !input.checks_everything && !expected.conflict.is_divergent {
            input.recovery_point = input.recovery_point.max(listed.sealed_to);
        }
        self.match_files(listed, &mut listing.bases)?;
        Ok(expected)
    }

    /// Reads the list, or else the deferred one. A deferred list stays in `listing` only if it is returned.
    fn read_list(
        &self,
        listing: &mut Listing,
        is_expected: bool,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<Found, DiskError> {
        let path = segment_list::path(&self.dir, None);
        let found = segment_list::read(&self.shared, &path)?;
        if listing.deferred_list.is_some() {
            let path = segment_list::path(&self.dir, listing.deferred_list);
            // If no list is expected, a release that ignores this file may have changed the segments.
            if is_expected
                && matches!(found, Found::Nothing)
                && !listing.bases.is_empty()
                && let deferred @ Found::List(_) = segment_list::read(&self.shared, &path)?
            {
                return Ok(deferred);
            }
            self.shared.disk.unlink(&path)?;
            listing.deferred_list = None;
        }
        match found {
            Found::Corrupt => warnings.push(OpenWarning::Ignored { path, reason: "checksum mismatch".to_owned() }),
            Found::Nothing if is_expected => warnings.push(OpenWarning::MissingList { path }),
            Found::Nothing | Found::List(_) => {}
        }
        Ok(found)
    }

    /// Removes the segments that should not exist, and creates the missing ones.
    fn match_files(&self, listed: &mut Listed, bases: &mut Vec<Offset>) -> Result<(), DiskError> {
        let Some(&last) = bases.last().filter(|last| **last >= listed.first) else { return Ok(()) };
        let (disk, mut is_changed) = (&*self.shared.disk, false);
        for base in std::mem::take(bases) {
            let path = Kind::Log.path(&self.dir, base);
            listed.split_missing(base);
            let is_inside = |(_, seal): (&Offset, &Seal)| base < seal.next;
            if base < listed.first {
                // Retention was interrupted.
                disk.unlink(&path)?;
            } else if base < last && listed.segments.range(..base).next_back().is_some_and(is_inside) {
                // Compaction has merged it into another segment, so it comes from a backup.
                disk.rename(&path, &corrupt_path(&self.dir, base))?;
            } else {
                bases.push(base);
                continue;
            }
            is_changed = true;
        }
        let expected = listed.segments.keys().copied().chain([listed.sealed_to]);
        for base in expected.filter(|base| (listed.first..last).contains(base)).collect::<Vec<_>>() {
            if !listed.segments.contains_key(&base) {
                listed.holes.extend(missing_segment(bases, base));
            }
            is_changed |= self.create_missing(bases, base)?;
        }
        // If the later segments are lost, this one would become active, and lose its checksums.
        if let Some(seal) = listed.segments.get(&last).filter(|seal| seal.checksums.is_some())
            && disk.size(&Kind::Log.path(&self.dir, last))? == seal.size
        {
            is_changed |= self.create_missing(bases, seal.next)?;
        }
        if is_changed { disk.sync_dir(&self.dir) } else { Ok(()) }
    }

    /// Returns whether the segment was missing.
    fn create_missing(&self, bases: &mut Vec<Offset>, base: Offset) -> Result<bool, DiskError> {
        let Err(at) = bases.binary_search(&base) else { return Ok(false) };
        self.shared.disk.open(&Kind::Log.path(&self.dir, base), Open::OrCreate)?;
        bases.insert(at, base);
        Ok(true)
    }

    /// Takes over the holes that an earlier release has recorded.
    fn read_legacy_files(
        &self,
        input: &OpenInput,
        listing: &mut Listing,
        listed: &mut Listed,
    ) -> Result<(), DiskError> {
        if listing.has_quarantine {
            let bytes = read_file(&*self.shared.disk, &self.dir.join(QUARANTINE_FILE), SMALL_FILE_MAX)?;
            listed.holes.extend(verified_lines(&bytes).flatten().filter_map(parse_quarantine_line));
        }
        // Releases before the start file removed segments without renaming it, so the epochs have to agree.
        let marked = listing.starts.iter().max().zip(self.epochs.entries().first());
        let from = marked.map(|(marked, epoch)| epoch.start.max(*marked).max(self.start));
        let is_known = input.lineage.is_some() && self.config.tiers.is_none();
        let is_lost =
            |from: &Offset| listing.bases.first().is_some_and(|first| *from < input.recovery_point.min(*first));
        if let Some(from) = from.filter(|from| is_known && is_lost(from)) {
            listed.holes.extend(missing_segment(&listing.bases, from));
            self.create_missing(&mut listing.bases, from)?;
        }
        Ok(())
    }

    pub(super) fn remove_legacy_files(&self, listing: &Listing) -> Result<(), DiskError> {
        let starts = listing.starts.iter().map(|offset| format!("{START_PREFIX}{offset}"));
        let mut names = starts.chain(listing.has_quarantine.then(|| QUARANTINE_FILE.to_owned())).peekable();
        if names.peek().is_some() && self.needs_repair() {
            self.list_update().save()?;
        }
        names.try_for_each(|name| pass_missing(self.shared.disk.unlink(&self.dir.join(name))))
    }

    /// Finds the holes in the segments that were just loaded, and starts the list of the open log.
    pub(super) fn compare_with_list(
        &mut self,
        expected: Expectation,
        input: &OpenInput,
        listing: &Listing,
        warnings: &mut Vec<OpenWarning>,
    ) -> Result<(), DiskError> {
        let Expectation { mut listed, saved, restored_to, is_complete, .. } = expected;
        self.epoch_trust.limit_to(self.end);
        if is_metadata(&self.partition) {
            return Ok(());
        }
        let (active, sealed) = self.segments.split_last().expect("a log was loaded");
        // A backup may have values whose tombstones are gone, also in segments that were too new for its list.
        let is_outdated = |segment: &Segment| {
            restored_to.is_some_and(|last| segment.base <= last || input.is_replicated && segment.base < listed.purged)
        };
        for segment in sealed {
            match listed.segments.get(&segment.base).filter(|seal| seal.next == segment.next_offset) {
                Some(seal) => self.compare_segment(segment, seal)?,
                None if segment.size > 0 && segment.may_have_gaps && is_outdated(segment) => self.add_replaced(segment),
                None if is_complete || listed.segments.contains_key(&segment.base) => {
                    self.verify_unlisted(segment, input, warnings)?;
                    if segment.is_stored() && segment.size > 0 {
                        // Whatever lost the checksums of its indexes may have hit those too.
                        listed.stale = union(listed.stale.take(), Some(segment.base..segment.next_offset));
                    }
                }
                None => {}
            }
        }
        if restored_to.is_some() && active.may_have_gaps {
            // The outdated segments are holes now, so they no longer keep the log from being clean.
            let first_valid = sealed.iter().find(|segment| !is_outdated(segment)).unwrap_or(active);
            listed.cleaned = listed.cleaned.max(Some(first_valid.base));
        }
        // Missing offsets at the end of a segment are the anchor of the batches before them, so they come first.
        for (base, hole) in listed.holes.iter().rev() {
            let segment = self.segment_of(*base).map(|at| &self.segments[at]);
            if let Some(segment) = segment.filter(|it| it.base == *base && hole.offsets.end <= it.next_offset) {
                self.verify_listed_hole(segment, listed.segments.get(base), hole)?;
                // The batches of a compacted segment do not show whether the hole also stood for a deleted segment.
                let has_digest = listed.segments.get(base).is_some_and(|seal| seal.digest().is_some());
                let is_restored = has_digest && !segment.is_damaged();
                if segment.may_have_gaps
                    && segment.base < active.base
                    && hole.offsets.end == segment.next_offset
                    && !is_restored
                {
                    self.verify_unlisted(segment, input, warnings)?;
                }
            }
        }
        let sealed_to = saved.as_ref().map_or(listed.sealed_to, |saved| saved.sealed_to);
        if self.gapless_from > self.end || active.base < listed.sealed_to || active.is_damaged() {
            self.gapless_from = self.gapless_tail();
        }
        // A log of an earlier release gets this line with its next list. A first start stays cheap that way.
        listed.gapless_from = listed.gapless_from.and(Some(self.gapless_from));
        listed.forget(&(active.base..Offset(i64::MAX)));
        listed.sealed_to = listed.sealed_to.min(active.base);
        let must_save = sealed_to > listed.sealed_to || restored_to.is_some() || input.is_shortened;
        for segment in sealed.iter().filter(|segment| segment.is_stored()) {
            let is_listed =
                |seal: &Seal| seal.next == segment.next_offset && (seal.size == segment.size || segment.is_damaged());
            if !listed.segments.get(&segment.base).is_some_and(is_listed) {
                listed.add(segment.base, segment.listed());
            }
        }
        listed.holes = self.holes().collect();
        for (_, hole) in listed.holes.iter().filter(|(_, hole)| hole.offsets.end > input.recovery_point) {
            self.epoch_trust.doubt(hole.offsets.start.max(input.recovery_point)..hole.offsets.end);
            self.sync.epochs_changed = true;
        }
        if saved.is_none() {
            (listed.first, listed.unlisted_to) = (self.segments[0].base, self.end);
            listed.sealed_to = listed.sealed_to.max(listed.first);
            // A log that ends below that offset may be a backup with keys whose tombstones are gone.
            listed.purged = listed.purged.min(self.end);
            (listed.epochs, listed.epoch_trust) = (self.epochs.clone(), self.epoch_trust);
        }
        let active = (active.base, active.size);
        for segment in self.segments.iter_mut().filter(|segment| segment.is_damaged()) {
            let largest = listed.segments.get(&segment.base).and_then(|seal| seal.checksums?.largest);
            largest.into_iter().for_each(|(timestamp, _)| segment.note_largest_in_hole(timestamp));
        }
        self.sync.clean &= listed.active.is_some_and(|(base, seal)| (base, seal.size) == active);
        if self.shared.list_bounds(&self.partition).is_none() && self.config.tiers.is_none() {
            // Whatever last ran here may have taken deleted segments for retention.
            let first = self.segments[0].base;
            listed.unverified_start = (first >= self.start && first > Offset::ZERO).then_some(first);
        }
        (self.purged, self.unverified_start) = (listed.purged, listed.unverified_start);
        self.skipped_hole = listed.skipped_hole.min(self.end);
        self.cleaning.source_cleaned = listed.source_cleaned;
        // An operator deletes the checkpoint to compact everything again.
        let checkpoint = self.shared.checkpoint(Checkpoint::Cleaner, &self.partition);
        listed.cleaned = listed.cleaned.min(checkpoint.and(Some(self.end)));
        if listed.cleaned.is_some() {
            self.shared.set_checkpoint(Checkpoint::Cleaner, &self.partition, listed.cleaned);
        }
        listed.stale.iter().for_each(|stale| self.stale.add(stale.clone()));
        let is_saved = saved.as_ref() == Some(&listed);
        // A log with one segment gets its list with its next leader epoch. A first start stays cheap that way.
        self.sync.list_changed |= !is_saved && (saved.is_some() || is_complete || self.segments.len() > 1);
        // The manifest must not get ahead of the list, which may be only in the page cache after a kill.
        if let Some(saved) = saved.filter(|saved| saved.unverified_start == listed.unverified_start) {
            self.shared.set_list_bounds(&self.partition, saved.bounds().and(listed.bounds()))?;
        }
        self.list = Arc::new(SegmentList::new(self.partition.clone(), listed, is_saved, listing.deferred_list));
        if must_save { self.list.revoke(&self.shared, &self.dir, |_| {}) } else { Ok(()) }
    }

    fn compare_segment(&self, segment: &Segment, seal: &Seal) -> Result<(), DiskError> {
        if segment.size == seal.size {
            let digests = segment.digest().zip(seal.digest());
            if digests.is_some_and(|(found, listed)| found != listed) {
                let scrub = self.scrub_of(segment, Cursor { position: 0, next: segment.base })?.verified_to(u64::MAX);
                match scrub.deleted_batches().filter(|_| scrub.is_clean()) {
                    Some(hole) => _ = segment.add_hole(&self.shared, &self.dir, hole),
                    None => self.add_replaced(segment),
                }
            }
            return Ok(());
        }
        let (view, file) = (segment.view(Offset::ZERO), segment.file(&self.shared, &self.dir)?);
        if let Some(from) = view.find_other_version(&self.shared, &self.dir, &file, seal)? {
            self.add_replaced_from(segment, from);
            return Ok(());
        }
        let mut scrub = self.scrub_of(segment, Cursor { position: 0, next: segment.base })?;
        scrub.view.known.is_truncated = segment.size < seal.size;
        scrub.verify_batches(u64::MAX);
        self.apply_scrub(&scrub);
        if segment.may_have_gaps && !segment.is_damaged() {
            self.add_replaced(segment);
        }
        Ok(())
    }

    fn add_replaced(&self, segment: &Segment) {
        self.add_replaced_from(segment, Cursor { position: 0, next: segment.base });
    }

    fn add_replaced_from(&self, segment: &Segment, from: Cursor) {
        let (positions, offsets) = (from.position..segment.size, from.next..segment.next_offset);
        segment.add_hole(&self.shared, &self.dir, Hole { positions, offsets, flaw: Flaw::Replaced });
    }

    /// Adds a hole from the list, unless it has been repaired, for example by restoring the file from a backup.
    fn verify_listed_hole(&self, segment: &Segment, seal: Option<&Seal>, hole: &Hole) -> Result<(), DiskError> {
        if hole.flaw == Flaw::Replaced {
            // A seal of the unverified file itself cannot verify what is left of that file.
            let lacks_seal = seal.is_none_or(|seal| seal.size == hole.positions.end);
            if hole.positions.end == segment.size || lacks_seal && hole.positions.start < segment.size {
                self.add_replaced_from(segment, Cursor { position: hole.positions.start, next: hole.offsets.start });
            }
            return Ok(());
        }
        // A search would lack this hole as its anchor.
        let is_at_end = hole.positions.start == segment.size && hole.offsets.end == segment.next_offset;
        let place = if is_at_end { None } else { segment.locate(&self.shared, &self.dir, hole.offsets.start)? };
        match place {
            None if hole.positions.end >= segment.size && !hole.offsets.is_empty() => {
                let positions = segment.size..segment.size;
                segment.add_hole(&self.shared, &self.dir, Hole { positions, ..hole.clone() });
            }
            Some(place) if place.position < hole.positions.end => {
                let scrub = self.scrub_of(segment, place.into())?;
                self.apply_scrub(&scrub.verified_to(hole.positions.end));
            }
            _ => {}
        }
        Ok(())
    }

    /// What a sync that begins now has to record.
    pub(super) fn list_sync(&self) -> Option<ListSync> {
        let unstored = self.segments.iter().rev().skip(1).take_while(|segment| !segment.is_stored());
        Some(ListSync {
            list: Arc::clone(&self.list),
            segments: self.segments.first()?.base..self.segments.last()?.base,
            purged: self.purged,
            gapless_from: self.gapless_from,
            source_cleaned: self.cleaning.source_cleaned,
            skipped_hole: self.skipped_hole,
            unverified_start: self.unverified_start,
            cleaned: Some(self.first_dirty())
                .filter(|to| *to > self.start && *to >= self.purged && self.future.is_none()),
            epochs: self.epochs.clone(),
            epoch_trust: self.epoch_trust,
            holes: unstored.flat_map(holes_of).collect(),
            stale: self.stale_on_disk(),
        })
    }

    /// The content of the list once the index files of all segments are on disk.
    pub(super) fn list_at_shutdown(&self) -> Option<Vec<u8>> {
        let (sync, (active, sealed)) = (self.list_sync()?, self.segments.split_last()?);
        self.list.take_bytes(&self.shared, |listed| {
            let unstored = sealed.iter().filter(|segment| !segment.is_stored());
            sync.apply(listed, unstored.map(|segment| (segment.base, segment.listed())));
            self.list_update().apply(listed);
            listed.active = Some((active.base, active.listed()));
        })
    }

    /// What a swap that installs these segments has to record.
    pub(super) fn list_swap<'a>(
        &self,
        segments: impl Iterator<Item = &'a Segment> + Clone,
        lost_batches: Vec<(Offset, u32)>,
    ) -> ListSwap {
        ListSwap {
            list: Arc::clone(&self.list),
            holes: segments.clone().flat_map(holes_of).collect(),
            lost_batches,
            seals: segments.map(|segment| (segment.base, segment.listed())).collect(),
            purged: self.purged,
            cleaned: self.config.compact.then(|| self.first_dirty()),
            source_cleaned: self.cleaning.source_cleaned,
            stale: self.stale.get(),
        }
    }

    /// The known holes and the checksums of new index files, to save without the log's lock.
    pub fn list_update(&self) -> ListUpdate {
        let stored = self.segments.iter().filter(|segment| segment.checksums().is_some());
        ListUpdate {
            shared: Arc::clone(&self.shared),
            dir: self.dir.clone(),
            list: Arc::clone(&self.list),
            seals: stored.map(|segment| (segment.base, segment.listed())).collect(),
            holes: self.segments.iter().filter(|segment| segment.is_damaged()).flat_map(holes_of).collect(),
            stale: self.stale_on_disk(),
        }
    }
}

fn holes_of(segment: &Segment) -> impl Iterator<Item = (Offset, Hole)> {
    segment.listed_holes().into_iter().map(|hole| (segment.base, hole))
}

/// The hole in place of an unlisted segment that should begin at `base`, if there is none.
fn missing_segment(bases: &[Offset], base: Offset) -> Option<(Offset, Hole)> {
    let next = *bases.get(bases.binary_search(&base).err()?)?;
    Some((base, Hole { positions: 0..0, offsets: base..next, flaw: Flaw::Missing }))
}

/// Parses `! <base> <from byte> <to byte> <from offset> <to offset>`.
fn parse_quarantine_line(line: &str) -> Option<(Offset, Hole)> {
    let numbers = line.strip_prefix("! ")?.split(' ').map(|word| word.parse().ok().filter(|number: &i64| *number >= 0));
    let [base, from, to, first, end] = numbers.collect::<Option<Vec<_>>>()?[..] else { return None };
    let hole = Hole { positions: from as u64..to as u64, offsets: Offset(first)..Offset(end), flaw: Flaw::Missing };
    (base <= first && first < end && from <= to).then_some((Offset(base), hole))
}

/// The part of a sync that updates the list.
#[derive(Debug)]
pub(super) struct ListSync {
    list: Arc<SegmentList>,
    /// From the base offset of the first segment to that of the active one.
    segments: OffsetRange,
    purged: Offset,
    gapless_from: Offset,
    source_cleaned: Offset,
    skipped_hole: Offset,
    unverified_start: Option<Offset>,
    /// For a list that has no such offset yet, because the log was copied or moved here.
    cleaned: Option<Offset>,
    epochs: LeaderEpochs,
    epoch_trust: EpochTrust,
    /// Those of the segments that it seals.
    holes: Vec<(Offset, Hole)>,
    stale: Option<OffsetRange>,
}

impl ListSync {
    pub(super) fn save(
        &self,
        shared: &Shared,
        dir: &Path,
        sealed: impl Iterator<Item = (Offset, Seal)>,
    ) -> Result<(), DiskError> {
        // Acknowledgments must not wait for space for the list.
        self.list.release(shared, dir, |listed| self.apply(listed, sealed))
    }

    /// Other jobs may have changed the list since the sync began, so this only adds to it.
    fn apply(&self, listed: &mut Listed, sealed: impl Iterator<Item = (Offset, Seal)>) {
        let is_unsealed = listed.segments.is_empty();
        if listed.sealed_to == Offset::ZERO {
            listed.first = self.segments.start;
        }
        for (base, seal) in sealed {
            listed.add(base, seal);
            listed.holes.retain(|(of, _)| *of != base);
            listed.holes.extend(self.holes.iter().filter(|(of, _)| *of == base).cloned());
        }
        listed.sealed_to = listed.sealed_to.max(self.segments.end);
        listed.purged = listed.purged.max(self.purged);
        listed.cleaned = listed.cleaned.or(self.cleaned);
        // A repair may have lowered it since, and only a log without sealed segments has had none.
        listed.source_cleaned =
            if is_unsealed { self.source_cleaned } else { listed.source_cleaned.min(self.source_cleaned) };
        listed.gapless_from = Some(self.gapless_from.max(listed.sealed_to));
        (listed.unverified_start, listed.skipped_hole) = (self.unverified_start, self.skipped_hole);
        (listed.epochs, listed.epoch_trust) = (self.epochs.clone(), self.epoch_trust);
        listed.stale = union(listed.stale.take(), self.stale.clone());
    }
}

/// The part of a swap that updates the list.
#[derive(Debug)]
pub(crate) struct ListSwap {
    list: Arc<SegmentList>,
    /// The new segments, oldest first.
    seals: Vec<(Offset, Seal)>,
    holes: Vec<(Offset, Hole)>,
    lost_batches: Vec<(Offset, u32)>,
    purged: Offset,
    /// A repair may have lowered these.
    cleaned: Option<Offset>,
    source_cleaned: Offset,
    stale: Option<OffsetRange>,
}

impl ListSwap {
    fn offsets(&self) -> OffsetRange {
        let ends = self.seals.first().zip(self.seals.last());
        ends.map_or_else(OffsetRange::default, |((base, _), (_, last))| *base..last.next)
    }

    /// Makes the list accept both the old and the new segments.
    pub(crate) fn begin(&self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        self.list.revoke(shared, dir, |listed| {
            listed.begin_swap(&self.offsets(), &self.seals);
            listed.holes.extend(self.holes.iter().cloned());
            listed.lost_batches.extend(&self.lost_batches);
            (listed.purged, listed.cleaned) = (listed.purged.max(self.purged), self.cleaned);
            listed.source_cleaned = self.source_cleaned;
            listed.stale = union(listed.stale.take(), self.stale.clone());
        })
    }

    pub(crate) fn end(&self, shared: &Shared, dir: &Path) -> Result<(), DiskError> {
        self.list.release(shared, dir, |listed| {
            listed.swap = Default::default();
            self.seals.iter().for_each(|(base, seal)| listed.add(*base, *seal));
            listed.holes.retain(|(base, _)| !self.offsets().contains(base));
            listed.holes.extend(self.holes.iter().cloned());
        })
    }
}

/// See [`Log::list_update`].
#[derive(Debug)]
#[must_use = "nothing is remembered until it is saved"]
pub struct ListUpdate {
    shared: Arc<Shared>,
    dir: PathBuf,
    list: Arc<SegmentList>,
    seals: Vec<(Offset, Seal)>,
    holes: Vec<(Offset, Hole)>,
    stale: Option<OffsetRange>,
}

impl ListUpdate {
    /// Writes the list, if that changes it.
    ///
    /// # Errors
    /// The disk failed or is full. Nothing is lost: a later verification finds the holes again.
    pub fn save(self) -> Result<(), DiskError> {
        self.list.update(&self.shared, &self.dir, |listed| self.apply(listed))
    }

    /// Offsets may only stop being stale together with the checksums of their rebuilt indexes.
    fn apply(&self, listed: &mut Listed) {
        for (base, seal) in &self.seals {
            let is_same = |known: &&mut Seal| (known.next, known.size) == (seal.next, seal.size);
            listed.segments.get_mut(base).filter(is_same).into_iter().for_each(|known| *known = *seal);
        }
        (listed.holes, listed.stale) = (self.holes.clone(), self.stale.clone());
    }
}
