//! The seals on both sides of a [swap](crate::compaction::swap), until it is known which segments are in place.

use std::path::Path;

use protocol::{sorted::SortedMap, types::Offset};

use crate::{
    disk::DiskError,
    names::Kind,
    segment::{Digest, Seal},
    shared::Shared,
};

type Seals = SortedMap<Offset, Seal>;

/// Empty unless a swap is in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PendingSwap {
    pub(crate) old: Seals,
    pub(crate) new: Seals,
}

impl PendingSwap {
    /// The side that a crash has left, given the base offsets of the segment files.
    ///
    /// Neither may match exactly, because a repair replaces corrupt segments. The files are verified against the result
    /// like any others, so choosing the closer side cannot hide damage.
    pub(crate) fn resolve(self, shared: &Shared, dir: &Path, bases: &[Offset]) -> Result<Seals, DiskError> {
        let distance = |seals: &Seals, others: &Seals| {
            let mismatches = seals.iter().map(|(base, seal)| count_mismatches(shared, dir, *base, seal));
            let extra_files = others.keys().filter(|base| !seals.contains_key(*base) && bases.contains(base)).count();
            mismatches.sum::<Result<usize, _>>().map(|mismatches| (mismatches, extra_files))
        };
        Ok(if distance(&self.new, &self.old)? <= distance(&self.old, &self.new)? { self.new } else { self.old })
    }
}

/// How many of a segment's size, indexes and digest differ from `seal`. A missing segment counts once.
fn count_mismatches(shared: &Shared, dir: &Path, base: Offset, seal: &Seal) -> Result<usize, DiskError> {
    let file = match shared.open_segment(&Kind::Log.path(dir, base)) {
        Err(error) if error.is_missing() => return Ok(1),
        opened => opened?,
    };
    let size = file.size()?;
    let Some(checksums) = seal.checksums else { return Ok(usize::from(size != seal.size)) };
    let matches = [
        size == seal.size,
        checksums.match_files(&*shared.disk, dir, base)?,
        checksums.digest.is_none() || Digest::of(&*file, size).is_ok_and(|digest| digest == checksums.digest),
    ];
    Ok(matches.into_iter().filter(|is_match| !is_match).count())
}
