//! Merges files, drops old partitions, removes old snapshots, and deletes the files that none has.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Once},
};

use futures::{StreamExt as _, TryStreamExt as _};
use iceberg::{
    TableUpdate,
    spec::{DataContentType, Operation},
};

use super::{
    Columns, DROPPED_BEFORE, Deleted, Entry, Offsets, Reader, Table, TableError,
    catalog::{CommitError, DATA, METADATA},
    commit::{Base, Change},
    deletes::DeleteFiles,
    expire::{self, Expired},
    files::{Files, Written},
    manifests, merge, partitioning,
    retention::{self, GC_ENABLED},
    store::Store,
};

/// A younger file may be one that a writer has yet to commit.
pub(super) const SWEPT_AFTER_MS: i64 = 24 * 3_600_000;

/// Records with a time in a partition still come for a while after its end.
const FINISHED_AFTER_MS: i64 = 3_600_000;

/// More small manifests than this become one.
const MANIFESTS_MAX: usize = 32;
const SMALL_MANIFEST_BYTES: i64 = 512 << 10;

/// How many files one commit merges, roughly.
const MERGED_FILES_MAX: usize = 2000;

const DELETES_AT_A_TIME: usize = 8;

/// The memory of one piece of work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) batch: usize,
    pub(super) row_group: usize,
}

impl Sizes {
    /// For a process with this much memory.
    pub(super) fn new(memory: usize) -> Self {
        Self { batch: (memory / 512).min(2 << 20), row_group: (memory / 32).min(32 << 20) }
    }
}

pub(super) async fn delete_all(store: &dyn Store, urls: &[String]) -> io::Result<()> {
    let deletes = urls.iter().map(|url| store.delete(url)).collect::<Vec<_>>();
    futures::stream::iter(deletes).buffer_unordered(DELETES_AT_A_TIME).try_collect().await
}

fn end_of(table: &Table, file: &Entry) -> Option<i64> {
    partitioning::end_of(table.metadata.partition_spec_by_id(file.spec)?, &file.partition)
}

pub(super) fn is_finished(table: &Table, file: &Entry, now: i64) -> bool {
    end_of(table, file).is_some_and(|end| end + FINISHED_AFTER_MS < now)
}

/// The next merge of files or manifests, with its files written. `None` if none is due.
pub(super) async fn merge(base: Base<'_>, now: i64, sizes: Sizes) -> Result<Option<Change>, TableError> {
    merge_with(base, sizes, |files| merge::plan(files, |file| is_finished(base.table, file, now))).await
}

/// The same, with `plan` choosing the groups of files.
pub(super) async fn merge_with(
    base: Base<'_>,
    sizes: Sizes,
    plan: impl FnOnce(&[Entry]) -> Vec<Vec<&Entry>>,
) -> Result<Option<Change>, TableError> {
    let (table, listing) = (base.table, base.manifests.current(base.table).await?);
    let mut files = listing.iter().flat_map(|(_, files)| files.iter().cloned()).collect::<Vec<_>>();
    let data = files.iter().filter(|file| file.is_data()).collect::<Vec<_>>();
    let has_dangling = !DeleteFiles::new(&files).dangling(&data).is_empty();
    // Those of other engines may have any format.
    let mark = table.mark();
    files.retain(|file| file.content != DataContentType::Data || file.path.contains(&mark));
    let mut groups = plan(&files);
    let (mut bytes, mut count) = (0, 0);
    groups.retain(|group| {
        let has_room = bytes < merge::BYTES_MAX && count < MERGED_FILES_MAX;
        (bytes, count) = (bytes + group.iter().map(|file| file.size).sum::<u64>(), count + group.len());
        has_room
    });
    let small = listing.iter().map(|(manifest, _)| manifest).filter(|manifest| {
        manifest.manifest_length < SMALL_MANIFEST_BYTES
            && manifest.partition_spec_id == table.metadata.default_partition_spec_id()
    });
    let joined =
        Some(small.map(|it| it.manifest_path.clone()).collect::<BTreeSet<_>>()).filter(|all| all.len() > MANIFESTS_MAX);
    if groups.is_empty() && joined.is_none() && !has_dangling {
        return Ok(None);
    }
    let columns = Columns::of(&table.metadata)?;
    let change = rewritten(table, &files, &groups, &columns, sizes).await?;
    Ok(Some(Change { joined: joined.unwrap_or_default(), ..change }))
}

async fn rewritten(
    table: &Table,
    files: &[Entry],
    groups: &[Vec<&Entry>],
    columns: &Columns,
    sizes: Sizes,
) -> Result<Change, TableError> {
    let deleted = Deleted::of(table, files).await?;
    let removed = groups.iter().flatten().map(|file| Arc::clone(&file.path)).collect();
    let mut change = Change { operation: Operation::Replace, removed, begun: super::now(), ..Change::default() };
    for group in groups {
        if let Err(error) = rewrite(table, group, &deleted, columns, sizes, &mut change.added).await {
            change.discard(table).await;
            return Err(error);
        }
    }
    Ok(change)
}

async fn rewrite(
    table: &Table,
    group: &[&Entry],
    deleted: &Deleted,
    columns: &Columns,
    sizes: Sizes,
    written: &mut Written,
) -> Result<(), TableError> {
    let (spec, schema) = (Arc::clone(table.spec(group[0].spec)?), columns.arrow()?);
    let mut files = Files::new(table, columns, sizes.row_group)?.of_partition(spec, group[0].partition.clone());
    for file in group {
        let positions = deleted.of_file(table, file).await?;
        let mut reader = Reader::open(table, (file, &positions), (0, 1), (&schema, sizes.batch)).await?;
        while let Some(batch) = reader.next().await? {
            files.write(batch).await?;
        }
    }
    files.finish(written).await
}

/// Drops the partitions that have ended before a time, if there are any.
pub(super) async fn drop_before(base: Base<'_>, time: i64) -> Result<Option<Change>, TableError> {
    if !partitioning::has_time(base.table.metadata.default_partition_spec()) {
        return Err(TableError::Invalid("--keep requires a table that is partitioned by time".to_owned()));
    }
    let files = base.manifests.files(base.table).await?;
    let data = files.iter().filter(|file| file.content == DataContentType::Data);
    let old =
        data.filter_map(|file| Some((file, end_of(base.table, file).filter(|end| *end <= time)?))).collect::<Vec<_>>();
    let earlier = base.table.metadata.properties().get(DROPPED_BEFORE).and_then(|text| text.parse().ok());
    Ok(old.iter().map(|(_, end)| *end).max().map(|end| Change {
        operation: Operation::Delete,
        removed: old.iter().map(|(file, _)| Arc::clone(&file.path)).collect(),
        properties: vec![(DROPPED_BEFORE.to_owned(), end.max(earlier.unwrap_or(end)).to_string())],
        ..Change::default()
    }))
}

/// Removes the refs and snapshots that have expired. Returns whether there were any.
pub(super) async fn expire(base: Base<'_>, now: i64) -> Result<bool, TableError> {
    let table = base.table;
    // The snapshots that could repair the table must stay.
    super::rollback::check(&table.metadata)?;
    let Some(Expired { refs, snapshots }) = expire::plan(&table.metadata, now)? else { return Ok(false) };
    let mut updates = refs.into_iter().map(|ref_name| TableUpdate::RemoveSnapshotRef { ref_name }).collect::<Vec<_>>();
    if table.listed.is_none() {
        updates.extend(expire::rest_updates(&table.metadata, &snapshots));
    } else {
        updates.push(TableUpdate::RemoveSnapshots { snapshot_ids: snapshots.iter().copied().collect() });
        updates.push(TableUpdate::RemoveSchemas { schema_ids: expire::unused_schemas(&table.metadata, &snapshots) });
    }
    match base.catalog.commit(table, updates).await {
        Ok(()) => Ok(true),
        // The next round tries again.
        Err(CommitError::Conflict(_)) => Ok(false),
        Err(CommitError::Refused(error) | CommitError::Unknown(error)) => Err(error),
    }
}

/// Deletes the old files that Milena has written for this table, and that no snapshot has. Returns how many these were.
/// It deletes nothing unless it can read all manifests.
pub(super) async fn sweep(base: Base<'_>, now: i64) -> Result<usize, TableError> {
    let (store, mark, mut old) = (&*base.table.store, base.table.mark(), Vec::new());
    // The default folders have the files from before others were configured.
    let folders = [DATA, METADATA].map(|it| [base.table.folder(it), format!("{}/{it}", base.table.location())]);
    let folders = folders.into_iter().flatten().collect::<BTreeSet<_>>();
    for folder in &folders {
        let files = match store.files(folder, &mark).await {
            // S3 Tables deletes unreferenced files itself.
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                static NOTED: Once = Once::new();
                let text = "skipping orphan file cleanup, because the object store does not allow listing";
                NOTED.call_once(|| super::sync::log(&base.table.name, text));
                continue;
            }
            files => files?.into_iter(),
        };
        old.extend(files.filter(|file| now - file.modified > SWEPT_AFTER_MS).map(|file| (folder, file)));
    }
    if old.is_empty() {
        return Ok(0);
    }
    // The table has to be newer than the listing.
    let table = base.catalog.load(&base.table.name).await?;
    let Some(table) = table.filter(|table| table.mark() == mark && retention::is_enabled(&table.metadata, GC_ENABLED))
    else {
        return Ok(0);
    };
    let name = |url: &str| url.rsplit('/').next().unwrap_or(url).to_owned();
    let mut used = Offsets::key_files(&table.metadata).iter().map(|url| name(url)).collect::<BTreeSet<_>>();
    for snapshot in table.metadata.snapshots() {
        used.insert(name(snapshot.manifest_list()));
        for manifest in manifests::list(&table, snapshot).await? {
            if used.insert(name(&manifest.manifest_path)) {
                used.extend(base.manifests.with_files(&table, manifest).await?.1.iter().map(|file| name(&file.path)));
            }
        }
    }
    old.retain(|(_, file)| !used.contains(&file.name));
    if old.is_empty() {
        return Ok(0);
    }
    // The clock of this machine may be days ahead of the store's.
    let probe = table.new_file(METADATA, "tmp")?;
    store.write(&probe, Box::new(io::empty())).await?;
    let now =
        store.files(&table.folder(METADATA), &name(&probe)).await?.first().map_or(i64::MIN, |probe| probe.modified);
    old.retain(|(_, file)| now.saturating_sub(file.modified) > SWEPT_AFTER_MS);
    let urls = old.iter().map(|(folder, file)| format!("{folder}/{}", file.name)).chain([probe]).collect::<Vec<_>>();
    delete_all(store, &urls).await?;
    Ok(old.len())
}
