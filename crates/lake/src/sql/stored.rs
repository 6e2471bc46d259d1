//! The part of a topic that is in its Iceberg table. A query reads that from Parquet, and the rest from the log.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use client::{Cluster, cluster::Topic, consumer::RangeReader, instant};
use datafusion::{
    arrow::{
        array::{ArrayRef, BooleanArray, RecordBatch},
        datatypes::{DataType, Fields, SchemaRef, TimeUnit},
    },
    catalog::Session,
    common::{Column, DFSchema, ScalarValue, pruning::PruningStatistics},
    logical_expr::{Expr, utils::conjunction},
    physical_optimizer::pruning::PruningPredicate,
};
use iceberg::spec::{DataContentType, Datum, PrimitiveLiteral, PrimitiveType};
use parking_lot::Mutex;
use protocol::types::{Offset, Timestamp, TopicPartition};
use tools_common::{human::counted, table_problem::Problem};

use super::{
    SqlError, User, View,
    deleted::{Listing, is_deleted},
    evolved::FileReader,
    run::{Log, Run},
    scan::{Output, Source},
};
use crate::{
    rows::{change::Mode, layout::Layout},
    table::{
        Catalog, Columns, Conversion, DROPPED_BEFORE, Deleted, Entry, Manifests, Offsets, Resumed, Route, Table,
        by_name, name_of, table_name,
    },
};

/// A larger file is shared among the threads, by its row groups.
const SHARED_BYTES: u64 = 2 << 20;

const LAYOUT_TTL: Duration = Duration::from_secs(60);

/// The tables of `--warehouse` or `--catalog`.
#[derive(Debug)]
pub(crate) struct Tables {
    pub(super) catalog: Arc<dyn Catalog>,
    pub(super) listing: tokio::sync::Mutex<Listing>,
    manifests: Mutex<BTreeMap<String, Arc<Manifests>>>,
}

/// A table as one run of a query sees it.
#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) table: Table,
    pub(super) manifests: Arc<Manifests>,
    pub(super) columns: Columns,
    pub(super) offsets: Offsets,
    /// If the files do not have these columns yet.
    pub(super) conversion: Option<Arc<Conversion>>,
}

/// Every `of`th row group of a file, from the one with the index `first` on.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) file: Entry,
    deleted: Arc<Deleted>,
    first: usize,
    of: usize,
}

impl Part {
    pub(super) fn rows(&self) -> i64 {
        self.file.rows as i64 / self.of as i64
    }
}

/// How some columns of a layout are read from a table.
pub(super) struct Projection {
    pub(super) stored: SchemaRef,
    route: Route,
    schema: SchemaRef,
}

impl Projection {
    pub(super) fn convert(&self, batch: &RecordBatch) -> Result<RecordBatch, SqlError> {
        Ok(self.route.batch(batch, &self.schema)?)
    }
}

impl Tables {
    pub(crate) fn new(catalog: Arc<dyn Catalog>) -> Self {
        Self { catalog, listing: tokio::sync::Mutex::default(), manifests: Mutex::default() }
    }

    /// `None` if the topic has no table.
    pub(super) async fn of(&self, run: &Run, topic: &Topic) -> Result<Option<Arc<Stored>>, SqlError> {
        let mut known = run.tables.lock().await;
        if let Some(stored) = known.get(&topic.name) {
            return Ok(stored.clone());
        }
        authorize(&run.user, topic).await?;
        let table = run.table_version(&topic.name, self.catalog.load(&name_of(&topic.name)).await?);
        let stored = match table.map(|table| (table.check_name(&topic.name), table)) {
            Some((Ok(()), table)) => self.open(run, topic, table).await?.map(Arc::new),
            other => {
                let why = other.and_then(|it| it.0.err()).map_or("it has no table".to_owned(), |why| why.to_string());
                run.note(Some(format!("reading topic '{}' from the log only: {why}", topic.name)));
                None
            }
        };
        Ok(known.entry(topic.name.clone()).or_insert(stored).clone())
    }

    /// `None` if the topic has no keyed table in this mode.
    pub(super) async fn of_mode(&self, run: &Run, topic: &Topic, mode: Mode) -> Result<Option<Arc<Stored>>, SqlError> {
        // No topic has a slash in its name.
        let (mut known, key) = (run.tables.lock().await, format!("{}/{}", topic.name, mode.name()));
        if let Some(stored) = known.get(&key) {
            return Ok(stored.clone());
        }
        authorize(&run.user, topic).await?;
        let stored = match run.table_version(&key, self.catalog.load(&table_name(&topic.name, mode)).await?) {
            Some(table) if table.check_name(&topic.name).is_ok() && Columns::of(&table.metadata)?.mode() == mode => {
                self.open(run, topic, table).await?.map(Arc::new)
            }
            _ => None,
        };
        Ok(known.entry(key).or_insert(stored).clone())
    }

    /// If the topic was re-created, the query sees the table as if it had been resumed. `None` if the table cannot be
    /// combined with this topic.
    async fn open(&self, run: &Run, topic: &Topic, table: Table) -> Result<Option<Stored>, SqlError> {
        let (mut columns, mut offsets) = (Columns::of(&table.metadata)?, Offsets::of(&table.metadata)?);
        // Without the table's own topic, the user's permission on the name counts only in the table's cluster.
        if (is_deleted(topic) || table.check(topic).is_err())
            && let Err(why) = table.check_cluster(&run.user.cluster_id().await?)
        {
            run.note((!is_deleted(topic)).then(|| format!("reading topic '{}' from the log only: {why}", topic.name)));
            return Ok(None);
        }
        if is_deleted(topic) {
            run.note(Some(format!("topic '{}' does not exist, so the result has only its table's rows", topic.name)));
        } else {
            match Resumed::plan(&table, topic) {
                Ok(None) => {}
                Ok(Some(resumed)) => {
                    run.note(Some(format!(
                        "table '{0}' contains records from an earlier topic '{1}', and is no longer updated; the \
                         result combines it with the current topic\nTo continue the table, run \
                         `milena table resume {0}`.",
                        table.name, topic.name
                    )));
                    (columns, offsets) = (resumed.columns, resumed.offsets);
                }
                Err(why) => {
                    run.note(Some(format!("reading topic '{}' from the log only: {why}", topic.name)));
                    return Ok(None);
                }
            }
        }
        let manifests = Arc::clone(self.manifests.lock().entry(table.name.clone()).or_default());
        Ok(Some(Stored { table, manifests, columns, offsets, conversion: None }))
    }
}

/// The columns that a user's queries get from tables, for PostgreSQL's catalog. A sample of the log would lack the
/// columns of the records that only the table still has.
#[derive(Debug, Default)]
pub(super) struct TableLayouts(Mutex<BTreeMap<String, CachedLayout>>);

#[derive(Debug)]
struct CachedLayout {
    /// For the views that read a table.
    layouts: BTreeMap<View, Arc<Layout>>,
    loaded_at: Instant,
}

impl TableLayouts {
    pub(super) fn get(&self, topic: &str, view: View) -> Option<Arc<Layout>> {
        self.0.lock().get(topic)?.layouts.get(&view).cloned()
    }

    /// Returns whether the topic's columns come from a table.
    pub(super) async fn refresh(&self, user: &Arc<User>, topic: &Topic) -> Result<bool, SqlError> {
        if user.engine.tables.is_none() {
            return Ok(false);
        }
        let is_fresh = self.0.lock().get(&topic.name).is_some_and(|cached| cached.loaded_at.elapsed() < LAYOUT_TTL);
        if !is_fresh {
            let run = Arc::new(Run::new(Arc::clone(user), Arc::default()));
            let mut layouts = BTreeMap::new();
            for view in [View::Public, View::Latest, View::Debezium] {
                match super::topics::Table::new(&run, topic.clone(), view).await {
                    Ok(table) if table.source.stored.is_some() => {
                        _ = layouts.insert(view, Arc::clone(&table.source.layout))
                    }
                    // A deleted topic may have a table for only some views.
                    Ok(_) | Err(SqlError::Refused(_)) => {}
                    Err(error) => {
                        // The user may have lost the permission.
                        self.0.lock().remove(&topic.name);
                        return Err(error);
                    }
                }
            }
            self.0.lock().insert(topic.name.clone(), CachedLayout { layouts, loaded_at: Instant::now() });
        }
        Ok(self.get(&topic.name, View::Public).is_some() || is_deleted(topic))
    }
}

/// The store does not know the user, so the broker has to confirm READ. For a topic that exists, a Fetch does.
async fn authorize(user: &User, topic: &Topic) -> Result<(), SqlError> {
    if is_deleted(topic) {
        let denied = || SqlError::Denied { topic: topic.name.clone() };
        return user.may_read_name(&topic.name).await?.then_some(()).ok_or_else(denied);
    }
    let lease = user.lease().await?;
    let cluster = &lease.cluster;
    let partition = topic.partitions.iter().find(|it| it.leader.is_some()).map_or(0, |it| it.index);
    for Log { offsets, .. } in super::run::logs(cluster, &topic.name, &[partition]).await? {
        let of = (TopicPartition::new(&topic.name, partition), topic.id);
        let mut reader = RangeReader::new(cluster, of, (offsets.end.into(), offsets.end), 1);
        reader.next().await.map_err(|error| SqlError::of_topic(&topic.name, error))?;
    }
    lease.end();
    Ok(())
}

impl Stored {
    pub(super) fn warning(&self, offsets: &Offsets, problem: Problem) -> String {
        let (topic, advice) = (self.table.topic().unwrap_or_default(), problem.advice(&self.table.name));
        format!("the table of topic '{topic}' {}\n{advice}", offsets.describe(problem))
    }

    /// The part of a log that comes after the table. Notes the wanted offsets that neither has.
    pub(super) async fn rest_of(
        &self,
        cluster: &Cluster,
        source: &Source,
        log: &Log,
        wanted: &Range<i64>,
    ) -> Result<Log, SqlError> {
        let Log { partition, offsets } = log.clone();
        let (own, resumed) = (self.offsets.get(partition), log.resume(cluster, &source.topic, &self.offsets).await?);
        source.run.note((resumed != own).then(|| {
            let what = match resumed.offset < own.offset {
                true => "lost records that its table contains",
                false => {
                    "is missing the leader epoch that was last synced to its table, possibly because of compaction"
                }
            };
            format!("{}-{partition} {what}, so the result may have missing or duplicate records", source.topic.name)
        }));
        let next = resumed.offset;
        source.run.add_missed(
            &source.topic.name,
            partition,
            &(Offset(next.0.max(wanted.start))..Offset(offsets.start.0.min(wanted.end))),
        );
        Ok(Log { partition, offsets: next.clamp(offsets.start, offsets.end)..offsets.end })
    }

    /// Shares the files that may meet the conditions out among threads, and notes what their rows lack.
    pub(super) async fn share(
        &self,
        source: &Source,
        (state, conditions): (&dyn Session, &[Expr]),
        (has_fields, workers): (bool, usize),
    ) -> Result<Vec<Vec<Part>>, SqlError> {
        let mut files = self.manifests.files(&self.table).await?;
        let deleted = Arc::new(Deleted::of(&self.table, &files).await?);
        files.retain(|file| file.content == DataContentType::Data);
        if let Some(mut verdicts) = self.prune(&files, &source.layout, state, conditions).map(Vec::into_iter) {
            files.retain(|_| verdicts.next().unwrap_or(true));
        }
        let (run, topic) = (&source.run, &source.topic.name);
        let errors = files.iter().filter_map(|file| file.rows_with_errors).sum::<u64>() as i64;
        run.note((has_fields && errors > 0 && self.conversion.is_none()).then(|| {
            format!(
                "{} in the table of topic '{topic}' did not fit its columns\nValues that do not fit are null, rounded \
                 or omitted. See kafka_error for the reason and kafka_value for the original value.",
                counted(errors, "record")
            )
        }));
        // The problems of a keyed table also depend on the rest of the log.
        for problem in self.offsets.problems(Mode::Append).into_iter().filter(|_| !self.columns.mode().is_keyed()) {
            run.note(Some(self.warning(&self.offsets, problem)));
        }
        let dropped = self.table.metadata.properties().get(DROPPED_BEFORE).and_then(|text| text.parse().ok());
        run.note(dropped.map(|time| {
            let effect = match source.layout.mode.is_keyed() {
                true => ", so keys that were last written before then may be missing or stale",
                false => "",
            };
            format!(
                "--keep dropped rows older than {} from the table of topic '{topic}'{effect}",
                instant::show(Timestamp(time))
            )
        }));
        let parts = files.into_iter().flat_map(|file| {
            let (of, deleted) = (if file.size > SHARED_BYTES { workers } else { 1 }, &deleted);
            (0..of).map(move |first| Part { file: file.clone(), deleted: Arc::clone(deleted), first, of })
        });
        let mut shares = vec![Vec::new(); workers];
        parts.enumerate().for_each(|(index, part)| shares[index % workers].push(part));
        Ok(shares)
    }

    /// Whether each file may have a row that meets the conditions. `None` if the engine cannot tell.
    fn prune(&self, files: &[Entry], layout: &Layout, state: &dyn Session, conditions: &[Expr]) -> Option<Vec<bool>> {
        let (schema, naming) = (layout.schema(), self.columns.naming(layout));
        let condition = conjunction(conditions.iter().cloned())?;
        let condition = state.create_physical_expr(condition, &DFSchema::try_from(Arc::clone(&schema)).ok()?).ok()?;
        let bounds = Bounds {
            files,
            columns: &self.columns,
            conversion: self.conversion.as_deref(),
            schema: &schema,
            naming: &naming,
        };
        PruningPredicate::try_new(condition, Arc::clone(&schema)).ok()?.prune(&bounds).ok()
    }

    pub(super) fn projection(&self, layout: &Layout, columns: &[usize]) -> Result<Projection, SqlError> {
        let (naming, all) = (self.columns.naming(layout), self.columns.arrow()?);
        let naming = columns.iter().map(|index| Arc::clone(&naming[*index])).collect::<Fields>();
        let wanted = naming.iter().filter_map(|field| all.index_of(field.name()).ok()).collect::<Vec<_>>();
        let stored = Arc::new(all.project(&wanted)?);
        let route = Route::new(stored.fields(), &naming, by_name);
        Ok(Projection { stored, route, schema: Arc::new(layout.schema().project(columns)?) })
    }

    /// Its batches have yet to be converted by the projection.
    pub(super) async fn reader(
        &self,
        source: &Source,
        part: &Part,
        projection: &Projection,
    ) -> Result<FileReader, SqlError> {
        let Part { file, deleted, first, of } = part;
        let positions = deleted.of_file(&self.table, file).await?;
        FileReader::open(source, self, (file, &positions), (*first, *of), &projection.stored).await
    }

    pub(super) async fn read(&self, parts: &[Part], projection: &[usize], out: &mut Output) -> Result<(), SqlError> {
        let source = Arc::clone(&out.source);
        let has_fields = projection.iter().any(|index| *index < source.layout.field_count());
        let projection = self.projection(&source.layout, projection)?;
        for part in parts {
            let mut reader = self.reader(&source, part, &projection).await?;
            while let Some(batch) = reader.next(&source).await? {
                if has_fields {
                    reader.report_misfits(out);
                }
                out.send(projection.convert(&batch)?, reader.batch_rows()).await;
                if out.is_done() {
                    return Ok(());
                }
            }
            source.run.progress.add_done(part.rows(), part.file.size as i64 / part.of as i64);
        }
        Ok(())
    }
}

/// What the manifests say about the columns of files.
struct Bounds<'a> {
    files: &'a [Entry],
    columns: &'a Columns,
    conversion: Option<&'a Conversion>,
    schema: &'a SchemaRef,
    naming: &'a Fields,
}

impl Bounds<'_> {
    fn of(&self, column: &Column, choose: fn(&(i32, Datum, Datum)) -> &Datum) -> Option<ArrayRef> {
        let (index, field) = self.schema.column_with_name(&column.name)?;
        let id = self.columns.schema.as_struct().field_by_name(self.naming[index].name())?.id;
        if self.conversion.is_some_and(|conversion| conversion.backfills(self.naming[index].name())) {
            return None;
        }
        let unknown = ScalarValue::try_from(field.data_type()).ok()?;
        let bound = |file: &Entry| {
            let datum = choose(file.bounds.iter().find(|bounds| bounds.0 == id)?);
            Some(match (datum.literal(), datum.data_type(), field.data_type()) {
                (&PrimitiveLiteral::Int(value), PrimitiveType::Int, DataType::Int32) => value.into(),
                (&PrimitiveLiteral::Int(days), _, DataType::Date32) => ScalarValue::Date32(Some(days)),
                (&PrimitiveLiteral::Long(value), PrimitiveType::Long, DataType::Int64) => value.into(),
                (&PrimitiveLiteral::Long(micros), _, DataType::Timestamp(TimeUnit::Microsecond, zone)) => {
                    ScalarValue::TimestampMicrosecond(Some(micros), zone.clone())
                }
                (PrimitiveLiteral::String(text), _, DataType::Utf8) => text.as_str().into(),
                _ => return None,
            })
        };
        ScalarValue::iter_to_array(self.files.iter().map(|file| bound(file).unwrap_or_else(|| unknown.clone()))).ok()
    }
}

impl PruningStatistics for Bounds<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column, |bounds| &bounds.1)
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column, |bounds| &bounds.2)
    }

    fn num_containers(&self) -> usize {
        self.files.len()
    }

    fn null_counts(&self, _: &Column) -> Option<ArrayRef> {
        None
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        None
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}
