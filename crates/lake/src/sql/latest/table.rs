//! The rows that an Iceberg table adds to those from the log: those of the keys that the log does not change.
//!
//! A keyed table has one row for each key, and the log is read from the table's offsets. An append table has every
//! record, so the last row of each key is derived first. It only supplies rows from before the start of the log:
//! `--keep` may have removed rows that the log still has, and the table may have missed a tombstone.

use std::{collections::BTreeSet, sync::Arc};

use client::{Admin, Cluster};
use datafusion::{
    arrow::{
        array::{Array as _, ArrayRef, AsArray as _, BooleanArray, RecordBatch, RecordBatchOptions},
        compute::filter_record_batch,
        datatypes::{Int32Type, Int64Type},
    },
    execution::memory_pool::MemoryReservation,
};
use registry::codec::Part;

use super::{
    Share,
    duplicates::Sighting,
    map::Hashes,
    moved_keys::MovedKeys,
    nulls,
    reader::Pass,
    superseded::{ChangedKeys, KeyHash, LastRows, Overlap, Place, StoredKeys, Superseded, bare_record, sighting},
    unread,
};
use crate::{
    rows::{
        change::{Mode, Operation},
        columns::Type,
        debezium::{self, AFTER},
        layout::{Layout, Meta, Values},
    },
    sql::{
        SqlError,
        deleted::is_deleted,
        evolved::FileReader,
        run::Run,
        scan::{Output, Source},
        stored::{self, Projection, Stored, Tables},
    },
    table::Locator,
};

/// The table that a keyed view reads: the keyed table of its mode, or else the append table.
pub(in crate::sql) async fn find(
    tables: &Tables,
    run: &Run,
    topic: &client::cluster::Topic,
    mode: Mode,
) -> Result<Option<Arc<Stored>>, SqlError> {
    if let Some(keyed) = tables.of_mode(run, topic, mode).await? {
        return Ok(Some(keyed));
    }
    let append = tables.of(run, topic).await?;
    if mode == Mode::Debezium && append.as_ref().is_some_and(|table| !has_events(&table.columns.values)) {
        run.note(Some(format!(
            "reading topic '{}' from the log only: its table does not have the columns 'op' and '{AFTER}' of \
             Debezium's change events",
            topic.name
        )));
        return Ok(None);
    }
    Ok(append)
}

fn has_events(values: &Values) -> bool {
    let Values::Decoded(Type::Struct(fields)) = values else { return false };
    fields.get(Operation::FIELD) == Some(&Type::Text)
        && matches!(fields.get(AFTER), None | Some(Type::Struct(_) | Type::Text))
}

/// What one scan reads from a table.
#[derive(Debug)]
pub(in crate::sql) struct Files {
    pub(super) stored: Arc<Stored>,
    pub(in crate::sql) parts: Vec<stored::Part>,
    /// The partitions that the query does not need, or reads only from the log.
    pub(super) ignored: BTreeSet<i32>,
}

pub(super) struct TableRows<'a> {
    source: Arc<Source>,
    share: &'a Share,
    files: &'a Files,
    /// `None` if the rows need no check.
    moved_keys: Option<&'a MovedKeys>,
    superseded: Superseded,
    /// The changed keys whose rows are not in `superseded` yet.
    changed: ChangedKeys,
    /// Empty for a keyed table.
    overlap: Overlap,
    has_log_gaps: bool,
    is_truncated: bool,
    memory: MemoryReservation,
}

impl<'a> TableRows<'a> {
    pub(super) async fn new(share: &'a Share, files: &'a Files, out: &mut Output) -> Result<Self, SqlError> {
        let (source, (superseded, changed)) = (Arc::clone(&out.source), Default::default());
        let memory = source.run.user.engine.reservation("latest");
        let overlap = Overlap::new(if share.has_append_table() { files.stored.offsets.generation() } else { 0 });
        let mut rows = Self {
            source,
            share,
            files,
            moved_keys: share.moved_keys.as_deref(),
            superseded,
            changed,
            overlap,
            has_log_gaps: false,
            is_truncated: false,
            memory,
        };
        if !files.stored.columns.mode().is_keyed() {
            let mut passes = vec![Hashes::ALL];
            while let Some(hashes) = passes.pop() {
                rows.derive(hashes, &mut passes, out).await?;
            }
            rows.reserve(0);
        }
        Ok(rows)
    }

    /// Returns whether there is memory for the bitmaps and this much more.
    fn reserve(&mut self, bytes: usize) -> bool {
        let total = self.superseded.bytes() + bytes;
        total <= self.share.bytes_max && self.memory.try_resize(total).is_ok()
    }

    fn key_column(&self) -> Meta {
        if self.files.stored.columns.mode().is_keyed() { Meta::KeyBytes } else { Meta::Key }
    }

    fn scan(&self, layout: &Layout, names: &[&str]) -> Result<FileScan<'a>, SqlError> {
        let schema = layout.schema();
        let columns = names.iter().map(|name| schema.index_of(name)).collect::<Result<BTreeSet<_>, _>>()?;
        let projection = self.files.stored.projection(layout, &Vec::from_iter(columns))?;
        self.source.run.progress.add_work(self.files.parts.iter().map(stored::Part::rows).sum());
        let (source, next) = (Arc::clone(&self.source), Place { file: 0, row: 0 });
        Ok(FileScan { source, files: self.files, projection, reader: None, next })
    }

    /// One pass over an append table. It adds the passes for the keys that do not fit.
    async fn derive(&mut self, hashes: Hashes, passes: &mut Vec<Hashes>, out: &mut Output) -> Result<(), SqlError> {
        let (layout, names) = LastRows::columns(self.share.mode, self.files.stored.offsets.generation());
        let (mut scan, mut last) = (self.scan(&layout, &names)?, LastRows::new(self.share.mode, hashes));
        while let Some((batch, first)) = scan.next(|_| true).await? {
            for original in batch[Meta::Value.name()].as_binary::<i32>().iter().flatten() {
                self.source.prepare(&bare_record(None, Some(original)), Part::Value, &mut out.decoder).await?;
            }
            let mut keys = StoredKeys::new(&batch, Meta::Key, self.share.mode);
            let deletes = last.add(&batch, first, &mut out.decoder, &mut self.superseded);
            // Every pass sees all deletes.
            for row in deletes.into_iter().filter(|_| hashes == Hashes::ALL) {
                if let Some(key) = keys.key(row, &mut out.decoder) {
                    self.check_key(key, sighting(&batch, row, false));
                }
            }
            while !self.reserve(last.bytes()) {
                passes.push(last.halve().ok_or(SqlError::Memory)?);
            }
        }
        if let Some(((_, offset), partition)) = last.truncate
            && (last.has_other_partitions || self.source.topic.partitions.len() > 1)
        {
            return Err(super::ambiguous_truncate(&self.source, partition, offset));
        }
        if last.has_skipped && self.share.mode == Mode::Debezium {
            super::warn_of_skipped(&self.source);
        }
        last.finish(&mut self.superseded);
        Ok(())
    }

    /// Takes what a pass has shown about its log.
    pub(super) fn cover(&mut self, Pass { log, coverage, is_truncated, .. }: &Pass<'_>) {
        if !self.files.stored.columns.mode().is_keyed() {
            self.overlap.add(log.partition, log.offsets.start.0.max(coverage.missed_until));
            self.has_log_gaps |= coverage.has_gaps;
        }
        // A truncate event in the log is newer than any row that only the table has.
        self.is_truncated |= is_truncated;
    }

    /// The log has a change of this key, so its row in the table is not current.
    pub(super) async fn supersede(&mut self, key: KeyHash, out: &mut Output) -> Result<(), SqlError> {
        let before = self.changed.bytes();
        self.changed.insert(key);
        if self.changed.bytes() == before || self.reserve(self.changed.bytes()) {
            return Ok(());
        }
        // The keys no longer fit, so they are exchanged for the places of their rows.
        let layout = Layout::of_table(self.files.stored.columns.mode(), Values::Bytes);
        let mut scan = self.scan(&layout, &[Meta::Partition.name(), self.key_column().name()])?;
        while let Some((batch, first)) = scan.next(|_| true).await? {
            let mut keys = StoredKeys::new(&batch, self.key_column(), self.share.mode);
            for row in 0..batch.num_rows() {
                let partition = keys.partition(row);
                if keys.key(row, &mut out.decoder).is_some_and(|key| self.changed.contains(partition, key)) {
                    self.superseded.insert(Place { file: first.file, row: first.row + row });
                }
            }
        }
        self.changed = ChangedKeys::default();
        if self.reserve(0) { Ok(()) } else { Err(SqlError::Memory) }
    }

    /// Sends the rows that are still current.
    pub(super) async fn send(mut self, cluster: &Cluster, out: &mut Output) -> Result<(), SqlError> {
        if self.is_truncated {
            return Ok(());
        }
        let (mode, generation) = (self.files.stored.columns.mode(), self.files.stored.offsets.generation());
        if mode.is_keyed() {
            unread::check(&self.source, self.share).await;
            if self.moved_keys.is_some_and(MovedKeys::has_spilled) {
                self.check_keys_first(out).await?;
            }
        }
        let columns = ViewColumns::new(&self.source.layout, &out.projection, &self.files.stored);
        let own = [Meta::Partition, Meta::Offset, Meta::Timestamp, Meta::Error, self.key_column()].into_iter();
        let own = own.chain((generation > 0).then_some(Meta::Generation)).map(Meta::name).collect::<Vec<_>>();
        let mut may_be_stale = !mode.is_keyed();
        let names = columns.names.iter().map(String::as_str).chain(own).collect::<Vec<_>>();
        let nullable = nulls::columns(&columns.layout, self.share.mode, &self.files.stored.columns);
        let names = names.into_iter().chain(nullable.iter().map(String::as_str)).collect::<Vec<_>>();
        let mut scan = self.scan(&columns.layout, &names)?;
        let has_current_rows = |file: usize| self.superseded.count(file) < self.files.parts[file].file.rows;
        let is_audited = self.share.audit.needs_table_rows();
        while !out.is_done()
            && let Some((batch, first)) = scan.next(has_current_rows).await?
        {
            let batch = filter_record_batch(&batch, &self.current(&batch, first, out))?;
            if is_audited {
                let rows = Locator::new(&self.files.stored.offsets, &batch);
                self.share
                    .audit
                    .add_rows((0..batch.num_rows()).filter_map(|row| Some(rows.get(row)?.in_current_topic())));
            }
            let (rows, errors) = columns.convert(&batch, &self.source.topic.name)?;
            nulls::check(&self.source, &batch, &nullable);
            if columns.has_fields {
                let partitions = batch[Meta::Partition.name()].as_primitive::<Int32Type>();
                let offsets = batch[Meta::Offset.name()].as_primitive::<Int64Type>();
                for row in (0..errors.len()).filter(|row| errors.is_valid(*row)) {
                    let why = errors.as_string::<i32>().value(row).to_owned();
                    out.add_misfit(partitions.value(row), offsets.value(row), why);
                }
            }
            if rows.num_rows() > 0 {
                if std::mem::take(&mut may_be_stale) {
                    self.warn_of_append_table(cluster).await;
                }
                out.send(rows, scan.batch_rows()).await;
            }
        }
        Ok(())
    }

    /// An append table does not record its events' schemas, and does not notice a tombstone that was compacted away
    /// before its writer came to it.
    async fn warn_of_append_table(&self, cluster: &Cluster) {
        let (topic, mode) = (&self.source.topic.name, self.share.mode);
        let warning = if self.is_compacted(cluster).await {
            format!(
                "topic '{topic}' is compacted, so the rows that only its append table has may be stale\nThat table \
                 misses the records that are compacted away while it is not synced."
            )
        } else if mode == Mode::Debezium {
            format!(
                "the rows that only the append table of topic '{topic}' has may be stale\nThat table does not track \
                 the source's schema changes and snapshots."
            )
        } else {
            return;
        };
        let advice =
            format!("Run `milena table sync` with --mode {} to keep a table of the current rows.", mode.name());
        self.source.run.note(Some(format!("{warning} {advice}")));
    }

    async fn is_compacted(&self, cluster: &Cluster) -> bool {
        if is_deleted(&self.source.topic) {
            return false;
        }
        let topic = self.source.topic.name.as_str();
        match Admin::new(cluster.clone()).describe_topic_configs(&[topic], ["cleanup.policy"]).await {
            Ok(configs) => configs.get(topic).is_some_and(|[policy]| policy.contains("compact")),
            // A query does not need the permission to describe configs.
            Err(_) => self.has_log_gaps,
        }
    }

    /// Keys that did not fit in memory can only be compared all at once, and the client may stop reading at any row. So
    /// the table's keys are then compared before any of its rows is sent.
    async fn check_keys_first(&mut self, out: &mut Output) -> Result<(), SqlError> {
        let layout = Layout::of_table(self.files.stored.columns.mode(), Values::Bytes);
        let mut scan =
            self.scan(&layout, &[Meta::Partition, Meta::Offset, Meta::Timestamp, Meta::KeyBytes].map(Meta::name))?;
        while let Some((batch, first)) = scan.next(|_| true).await? {
            self.current(&batch, first, out);
        }
        unread::check(&self.source, self.share).await;
        self.moved_keys = None;
        Ok(())
    }

    fn check_key(&self, key: &[u8], sighting: Sighting) {
        match self.moved_keys {
            Some(moved_keys) if self.share.has_append_table() => moved_keys.add(&self.source, key, sighting),
            Some(moved_keys) => moved_keys.add_synced(&self.source, key, sighting),
            None => {}
        }
    }

    /// Also passes the current rows to [`MovedKeys`].
    fn current(&self, batch: &RecordBatch, first: Place, out: &mut Output) -> BooleanArray {
        let mut keys = StoredKeys::new(batch, self.key_column(), self.share.mode);
        let is_in_log = self.overlap.rows(batch);
        let is_current = |row| {
            let partition = keys.partition(row);
            if self.files.ignored.contains(&partition)
                || is_in_log(row)
                || self.superseded.contains(Place { file: first.file, row: first.row + row })
            {
                return false;
            }
            let key = keys.key(row, &mut out.decoder).filter(|key| !self.changed.contains(partition, key));
            key.inspect(|key| self.check_key(key, sighting(batch, row, true))).is_some()
        };
        (0..batch.num_rows()).map(is_current).collect::<Vec<_>>().into()
    }
}

/// Reads some columns of all files.
struct FileScan<'a> {
    source: Arc<Source>,
    files: &'a Files,
    projection: Projection,
    reader: Option<FileReader>,
    next: Place,
}

impl FileScan<'_> {
    /// The next batch of the files that are wanted, and the place of its first row.
    async fn next(&mut self, is_wanted: impl Fn(usize) -> bool) -> Result<Option<(RecordBatch, Place)>, SqlError> {
        let run = &self.source.run;
        while let Some(part) = self.files.parts.get(self.next.file) {
            if self.reader.is_none() && is_wanted(self.next.file) {
                self.reader = Some(self.files.stored.reader(&self.source, part, &self.projection).await?);
            }
            if let Some(reader) = &mut self.reader
                && let Some(batch) = reader.next(&self.source).await?
            {
                let first = self.next;
                self.next.row += batch.num_rows();
                return Ok(Some((self.projection.convert(&batch)?, first)));
            }
            run.progress.add_done(part.rows(), part.file.size as i64);
            (self.reader, self.next) = (None, Place { file: self.next.file + 1, row: 0 });
        }
        Ok(None)
    }

    fn batch_rows(&self) -> usize {
        self.reader.as_ref().map_or(usize::MAX, FileReader::batch_rows)
    }
}

/// Where a table has the columns that a query selects from a view.
struct ViewColumns<'a> {
    view: &'a Layout,
    projection: Vec<usize>,
    /// The layout in which the table is read, and the columns of it that are needed.
    layout: Layout,
    names: Vec<String>,
    /// Whether the table has whole change events, with the view's fields inside `after`.
    is_nested: bool,
    has_fields: bool,
}

impl<'a> ViewColumns<'a> {
    fn new(view: &'a Layout, projection: &[usize], stored: &Stored) -> Self {
        let (table_mode, generation) = (stored.columns.mode(), stored.offsets.generation());
        let is_nested = view.mode == Mode::Debezium && !table_mode.is_keyed();
        let layout = match is_nested {
            true if stored.has_documents() => Layout::new(debezium::events_of(Values::Decoded(Type::Text))),
            true => Layout::new(debezium::events_of(view.values.clone())),
            false => Layout::of_table(table_mode, view.values.clone()),
        };
        let layout = layout.with_generation(generation);
        let has_fields = projection.iter().any(|index| *index < view.field_count());
        let mut columns =
            Self { view, projection: projection.to_vec(), layout, names: Vec::new(), is_nested, has_fields };
        columns.names = projection.iter().map(|index| columns.name(*index)).collect();
        // The error depends on all fields.
        if is_nested && view.field_count() > 0 && columns.names.iter().any(|name| name == Meta::Error.name()) {
            columns.names.push(AFTER.to_owned());
        }
        columns
    }

    /// The column of the table that has a column of the view.
    fn name(&self, index: usize) -> String {
        match index < self.view.field_count() {
            true if self.is_nested => AFTER.to_owned(),
            true => self.layout.schema().field(index).name().clone(),
            false => self.view.schema().field(index).name().clone(),
        }
    }

    /// Returns the rows of the view, and their `kafka_error`.
    fn convert(&self, batch: &RecordBatch, topic: &str) -> Result<(RecordBatch, ArrayRef), SqlError> {
        let (mut fields, mut errors) = (Vec::new(), Arc::clone(&batch[Meta::Error.name()]));
        if let Some(after) = batch.column_by_name(AFTER).filter(|_| self.is_nested) {
            let unnested = match (after.as_string_opt(), &self.view.values) {
                (Some(documents), Values::Decoded(row)) => {
                    let unnested = debezium::unnest_documents(documents, errors.as_string(), row)?;
                    if let Some(mut widening) = unnested.widening {
                        widening.path.insert(0, AFTER.to_owned());
                        return Err(SqlError::Narrow { topic: topic.to_owned(), widening });
                    }
                    (unnested.fields, unnested.errors)
                }
                _ => debezium::unnest(after.as_struct(), errors.as_string())?,
            };
            (fields, errors) = (unnested.0, Arc::new(unnested.1));
        }
        let column = |(index, name): (&usize, &String)| {
            let stored = if name == Meta::Error.name() { &errors } else { &batch[name.as_str()] };
            Arc::clone(fields.get(*index).unwrap_or(stored))
        };
        let columns = self.projection.iter().zip(&self.names).map(column).collect();
        let schema = Arc::new(self.view.schema().project(&self.projection)?);
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok((RecordBatch::try_new_with_options(schema, columns, &options)?, errors))
    }
}
