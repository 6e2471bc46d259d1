//! Which files become one. A row is written again once for each size class that it passes.
//!
//! Pure: no IO, no clock, no randomness.

use iceberg::spec::DataContentType;
use indexmap::IndexMap;

use super::{Entry, deletes::DeleteFiles};

/// The size of a merged file, at most.
pub(super) const BYTES_MAX: u64 = 256 << 20;

/// So many files of a class become one of the next. The first class ends at `SMALLEST`.
const FILES: usize = 8;
const SMALLEST: u64 = 64 << 10;

/// How many files one merge opens.
const FILES_MAX: usize = 1000;

/// A finished partition leaves a larger file alone, unless the others add an eighth to it. Late records would
/// otherwise cost that whole file each time.
const CHEAP_BYTES: u64 = 4 << 20;

/// A file is rewritten once one in this many rows is deleted, so a table stores at most 1.25 times its live rows.
const DELETED_ONE_IN: u64 = 5;

/// The data files of each partition, the oldest first.
pub(super) fn by_partition(files: &[Entry]) -> Vec<Vec<&Entry>> {
    let mut partitions = IndexMap::<_, Vec<_>>::new();
    let mut files = files.iter().filter(|file| file.content == DataContentType::Data).collect::<Vec<_>>();
    files.sort_by_key(|file| file.sequence);
    files.into_iter().for_each(|file| partitions.entry((file.spec, &file.partition)).or_default().push(file));
    partitions.into_values().collect()
}

/// Groups of files, each for one new file. `is_finished` tells whether the partition of a file expects no more rows.
pub(super) fn plan(files: &[Entry], is_finished: impl Fn(&Entry) -> bool) -> Vec<Vec<&Entry>> {
    plan_up_to(files, u64::MAX, is_finished)
}

/// The same, but a file with more than `rows_max` rows is rewritten only because of its deletes.
pub(super) fn plan_up_to(files: &[Entry], rows_max: u64, is_finished: impl Fn(&Entry) -> bool) -> Vec<Vec<&Entry>> {
    let (deletes, mut groups) = (DeleteFiles::new(files), rewrites(files, DELETED_ONE_IN));
    for mut own in by_partition(files) {
        own.retain(|file| {
            file.size < BYTES_MAX / 2
                && file.rows <= rows_max
                && !deletes.has_equality_deletes(file)
                && !is_due(file, &deletes, DELETED_ONE_IN)
        });
        let classes = (0..=class(BYTES_MAX))
            .map(|at| own.iter().copied().filter(|file| class(file.size) == at).collect::<Vec<_>>());
        let due = match own.first().is_some_and(|file| is_finished(file)) {
            true => vec![worth_merging(own.clone())],
            false => classes.filter(|files| files.len() >= FILES).collect(),
        };
        groups.extend(due.into_iter().flat_map(packed).filter(|group| group.len() > 1));
    }
    groups
}

/// Groups of the files in which at least one in `one_in` rows is deleted, each for one new file.
pub(super) fn rewrites(files: &[Entry], one_in: u64) -> Vec<Vec<&Entry>> {
    let (deletes, mut groups) = (DeleteFiles::new(files), Vec::new());
    for mut own in by_partition(files) {
        own.retain(|file| is_due(file, &deletes, one_in) && !deletes.has_equality_deletes(file));
        groups.extend(packed(own));
    }
    groups
}

fn is_due(file: &Entry, deletes: &DeleteFiles, one_in: u64) -> bool {
    deletes.deleted_rows(file).saturating_mul(one_in) >= file.rows.max(1)
}

fn class(size: u64) -> u32 {
    (size / SMALLEST).checked_ilog(FILES as u64).map_or(0, |log| log + 1)
}

fn worth_merging(mut files: Vec<&Entry>) -> Vec<&Entry> {
    while let Some((index, largest)) = files.iter().map(|file| file.size).enumerate().max_by_key(|(_, size)| *size)
        && largest > CHEAP_BYTES
        && largest > FILES as u64 * (files.iter().map(|file| file.size).sum::<u64>() - largest)
    {
        files.remove(index);
    }
    files
}

/// Neighbours together, so that the rows stay in order.
pub(super) fn packed(files: Vec<&Entry>) -> Vec<Vec<&Entry>> {
    let (mut groups, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for file in files {
        bytes += file.size;
        match groups.last_mut().filter(|group| bytes <= BYTES_MAX && group.len() < FILES_MAX) {
            Some(group) => group.push(file),
            None => {
                groups.push(vec![file]);
                bytes = file.size;
            }
        }
    }
    groups
}
