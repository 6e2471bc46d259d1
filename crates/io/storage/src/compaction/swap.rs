//! Replaces segments with others, so that after a power cut at any moment either all the old or all the new ones exist.
//!
//! ```text
//! before     0.log  42.log  70.log                  0.log.cleaned         written, synced; a start removes it
//! 1          0.log  42.log  70.log                  0.log.swap            decided: a start continues from here
//! 2          0.log  42.log.deleted  70.log.deleted  0.log.swap
//! 3          0.log                                                        the new segment, which replaced the old
//! 0.log
//! ```
//!
//! The directory is synced between the steps, so that no step can survive without the earlier ones. The indexes of a
//! segment become `.swap` before its log does, and get their final names after it; the old segments are removed in
//! between. So the files that a start finds always say what to do, even if Apache Kafka left them ([`recover`]):
//!
//! - A `.cleaned` file, or a `.swap` file if there is a `.cleaned` file with the same or a lower offset: the swap was
//!   not decided. They are deleted.
//! - Any other `.swap` file: the swap was decided. The old segments in its range are deleted, and it gets its final
//!   name.
//!
//! The segment list has the seals of both the old and the new segments during these steps.
//!
//! If several segments replace the old ones, the one with the lowest offset becomes `.swap` last.
//!
//! In memory the change happens before the first step: readers use the open files of the new segments, whatever their
//! names. Retention ignores these segments until the last step is done. To truncate or move the log before that,
//! complete the steps, or cancel them ([`Swap::cancel`]).
//!
//! Source: Kafka `LocalLog.replaceSegments`, `LogLoader.removeTempFilesAndCollectSwapFiles`.

use std::{
    ffi::OsString,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use protocol::{bugs, types::Offset};

use crate::{
    disk::{Disk, DiskError, Open, pass_missing, wait_in_shortage},
    log::{ListSwap, RetiredSegments},
    names::{FileName, Kind, parse_file_name},
    scan::{Step, Walk},
    shared::Shared,
};

pub(crate) const CLEANED: &str = ".cleaned";
pub(crate) const SWAP: &str = ".swap";

/// The path with a suffix.
pub(crate) fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    name.into()
}

#[derive(Debug)]
enum Stage {
    /// Nothing has been done yet.
    Decided,
    /// It has stopped halfway, and only recovery can continue.
    Interrupted,
    Done,
    Cancelled,
}

/// New segments that have to get their final names; see the [module](self). Clones are the same swap.
#[derive(Clone, Debug)]
#[must_use = "the files keep their names until it is run"]
pub struct Swap(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    shared: Arc<Shared>,
    dir: PathBuf,
    /// The segments to remove.
    old: Vec<Offset>,
    /// The new segments, oldest first, with the files they have in addition to the log.
    new: Vec<(Offset, Vec<Kind>)>,
    delete_delay_ms: u64,
    list: ListSwap,
    stage: Mutex<Stage>,
}

impl Swap {
    pub(crate) fn new(
        shared: Arc<Shared>,
        dir: PathBuf,
        old: Vec<Offset>,
        new: Vec<(Offset, Vec<Kind>)>,
        delete_delay_ms: u64,
        list: ListSwap,
    ) -> Self {
        let stage = Mutex::new(Stage::Decided);
        Self(Arc::new(Inner { shared, dir, old, new, delete_delay_ms, list, stage }))
    }

    /// The base offsets of the new segments.
    pub(crate) fn new_bases(&self) -> impl Iterator<Item = Offset> {
        self.0.new.iter().map(|(base, _)| *base)
    }

    /// Performs all the steps, unless that has been done or cancelled. Needs no lock, and waits for the disk.
    ///
    /// # Returns
    /// The segments that have to be deleted later.
    ///
    /// # Errors
    /// Pass them to [`Log::swapped`](crate::Log::swapped), and never try again.
    pub fn run(&self) -> Result<Option<RetiredSegments>, DiskError> {
        let Inner { shared, dir, old, new, delete_delay_ms, list, stage } = &*self.0;
        let mut stage = stage.lock();
        match *stage {
            Stage::Decided => *stage = Stage::Interrupted,
            // If the cause was not a full disk, the first caller takes the directory offline.
            Stage::Interrupted => return Err(DiskError::new("replace segments in", dir, ErrorKind::StorageFull)),
            Stage::Done | Stage::Cancelled => return Ok(None),
        }
        let (disk, _waiting) = (&*shared.disk, wait_in_shortage());
        let rename = |kind: Kind, base: Offset, from: &str, to: &str| {
            let path = kind.path(dir, base);
            // On a full disk, the directory may have no space for a longer name.
            shared.with_reserve(|| disk.rename(&suffixed(&path, from), &suffixed(&path, to)))
        };
        if let (Some(first), Some(last)) = (old.first(), old.last()) {
            shared.journal.settle(shared, dir, *first..=*last)?;
        }
        list.begin(shared, dir)?;
        for (at, (base, kinds)) in new.iter().enumerate().rev() {
            kinds.iter().try_for_each(|kind| rename(*kind, *base, CLEANED, SWAP))?;
            if at == 0 && new.len() > 1 {
                disk.sync_dir(dir)?;
            }
            rename(Kind::Log, *base, CLEANED, SWAP)?;
        }
        disk.sync_dir(dir)?;

        let gone: Vec<_> = old.iter().copied().filter(|base| new.iter().all(|(new, _)| new != base)).collect();
        let retired =
            (!gone.is_empty()).then(|| RetiredSegments::new(Arc::clone(shared), dir.clone(), gone, *delete_delay_ms));
        if let Some(retired) = &retired {
            retired.rename()?;
        }
        for (base, kinds) in new {
            for kind in [Kind::Index, Kind::TimeIndex, Kind::TxnIndex] {
                pass_missing(disk.unlink(&kind.path(dir, *base)))?;
            }
            rename(Kind::Log, *base, SWAP, "")?;
            kinds.iter().try_for_each(|kind| rename(*kind, *base, SWAP, ""))?;
        }
        disk.sync_dir(dir)?;
        list.end(shared, dir)?;
        *stage = Stage::Done;
        Ok(retired)
    }

    /// Cancels the swap if it has not begun, because the directory is about to be deleted. Waits for a swap in
    /// progress.
    pub(crate) fn cancel(&self) {
        let mut stage = self.0.stage.lock();
        if matches!(*stage, Stage::Decided) {
            *stage = Stage::Cancelled;
        }
    }
}

/// Completes or undoes an interrupted swap in `dir`. Does nothing if there was none.
///
/// # Returns
/// The base offsets of the new segments.
pub(crate) fn recover(disk: &dyn Disk, dir: &Path) -> Result<Vec<Offset>, DiskError> {
    let (mut cleaned, mut swaps) = (Vec::new(), Vec::new());
    for entry in disk.list(dir)? {
        match parse_file_name(&entry.name) {
            FileName::Cleaned(base) => cleaned.push((base, dir.join(entry.name))),
            FileName::Swap(base, kind) => swaps.push((base, kind)),
            _ => {}
        }
    }
    if cleaned.is_empty() && swaps.is_empty() || bugs::on("swap-not-resumed") {
        return Ok(Vec::new());
    }
    protocol::mark!("recovery.resumes-swap");
    let undecided = cleaned.iter().map(|(base, _)| *base).min();
    let is_decided = |base: Offset| undecided.is_none_or(|undecided| base < undecided);
    let swap_path = |(base, kind): (Offset, Kind)| suffixed(&kind.path(dir, base), SWAP);
    // Delete these first, or the next start would consider them decided.
    for &swap in swaps.iter().filter(|(base, _)| !is_decided(*base)) {
        disk.unlink(&swap_path(swap))?;
    }
    disk.sync_dir(dir)?;
    cleaned.iter().try_for_each(|(_, path)| disk.unlink(path))?;
    swaps.retain(|(base, _)| is_decided(*base));

    let mut bases: Vec<_> = swaps.iter().filter(|(_, kind)| *kind == Kind::Log).map(|(base, _)| *base).collect();
    bases.sort_unstable();
    if let (Some(&first), Some(&last)) = (bases.first(), bases.last()) {
        let end = end_of(disk, &swap_path((last, Kind::Log)), last)?;
        for entry in disk.list(dir)? {
            // A producer snapshot can only be rebuilt from all records before it.
            if let FileName::Segment(base, kind) = parse_file_name(&entry.name)
                && base >= first
                && base < end
                && kind != Kind::Snapshot
            {
                disk.unlink(&dir.join(entry.name))?;
            }
        }
        disk.sync_dir(dir)?;
        bases.iter().try_for_each(|base| disk.rename(&swap_path((*base, Kind::Log)), &Kind::Log.path(dir, *base)))?;
    }
    for &(base, kind) in swaps.iter().filter(|(_, kind)| *kind != Kind::Log) {
        disk.rename(&swap_path((base, kind)), &kind.path(dir, base))?;
    }
    disk.sync_dir(dir)?;
    Ok(bases)
}

/// Where the batches of a segment without a final name end. If it is damaged, this returns the part that is known to be
/// intact, and the rest of the old segments stays.
fn end_of(disk: &dyn Disk, path: &Path, base: Offset) -> Result<Offset, DiskError> {
    let file = disk.open(path, Open::Existing)?;
    let mut walk = Walk::headers(&*file, 0, file.size()?);
    // A segment without batches still covers its own base offset.
    let mut end = base.plus(1);
    while let Step::Batch(found) = walk.step()? {
        end = found.header.next_offset().max(end);
    }
    Ok(end)
}
