//! The part of a topic that is in its Iceberg table. A query reads that from Parquet, and the rest from the log.

use std::{
    collections::{BTreeMap, HashSet},
    ops::Range,
    sync::Arc,
};

use client::{Cluster, cluster::Topic, consumer::RangeReader, instant};
use datafusion::{
    arrow::{
        array::{ArrayRef, BooleanArray},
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
use tools::human::counted;

use super::{
    SqlError,
    run::{Log, Run},
    scan::{Output, Source},
};
use crate::{
    rows::layout::Layout,
    table::{
        Catalog, Columns, DROPPED_BEFORE, Deleted, Entry, Manifests, Offsets, Reader, Resumed, Route, Table, by_name,
        name_of,
    },
};

/// A larger file is shared among the threads, by its row groups.
const SHARED_BYTES: u64 = 2 << 20;

/// The tables of `--warehouse` or `--catalog`.
#[derive(Debug)]
pub(crate) struct Tables {
    catalog: Arc<dyn Catalog>,
    manifests: Mutex<BTreeMap<String, Arc<Manifests>>>,
}

/// A table as one run of a query sees it.
#[derive(Debug)]
pub(super) struct Stored {
    table: Table,
    manifests: Arc<Manifests>,
    pub(super) columns: Columns,
    pub(super) offsets: Offsets,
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

impl Tables {
    pub(crate) fn new(catalog: Arc<dyn Catalog>) -> Self {
        Self { catalog, manifests: Mutex::default() }
    }

    /// `None` if the topic has no table.
    pub(super) async fn of(&self, run: &Run, topic: &Topic) -> Result<Option<Arc<Stored>>, SqlError> {
        let mut known = run.tables.lock().await;
        if let Some(stored) = known.get(&topic.name) {
            return Ok(stored.clone());
        }
        let lease = run.user.lease().await?;
        check_right(&lease.cluster, topic).await?;
        lease.end();
        let table = self.catalog.load(&name_of(&topic.name)).await?;
        let stored = match table.map(|table| (table.check_name(&topic.name), table)) {
            Some((Ok(()), table)) => Some(Arc::new(self.open(run, topic, table)?)),
            other => {
                let why = other.and_then(|it| it.0.err()).map_or("it has no table".to_owned(), |why| why.to_string());
                run.note(Some(format!("reading topic '{}' from the log only: {why}", topic.name)));
                None
            }
        };
        Ok(known.entry(topic.name.clone()).or_insert(stored).clone())
    }

    /// If the topic was re-created, the query sees the table as if it had been resumed.
    fn open(&self, run: &Run, topic: &Topic, table: Table) -> Result<Stored, SqlError> {
        let (columns, offsets) = match Resumed::plan(&table, topic)? {
            Some(Resumed { columns, offsets }) => {
                run.note(Some(format!(
                    "table '{}' contains records from an earlier topic '{}' or from another cluster, and is no longer \
                     updated; the result combines it with the current topic\nTo continue the table, run `milena table \
                     resume {}`.",
                    table.name, topic.name, table.name
                )));
                (columns, offsets)
            }
            None => (Columns::of(&table.metadata)?, Offsets::of(&table.metadata)?),
        };
        let manifests = Arc::clone(self.manifests.lock().entry(table.name.clone()).or_default());
        Ok(Stored { table, manifests, columns, offsets })
    }
}

/// The store does not know the user, and only a Fetch needs READ.
async fn check_right(cluster: &Cluster, topic: &Topic) -> Result<(), SqlError> {
    let partition = topic.partitions.iter().find(|it| it.leader.is_some()).map_or(0, |it| it.index);
    for Log { offsets, .. } in super::run::logs(cluster, &topic.name, &[partition]).await? {
        let of = (TopicPartition::new(&topic.name, partition), topic.id);
        let mut reader = RangeReader::new(cluster, of, (offsets.end.into(), offsets.end), 1);
        reader.next().await.map_err(|error| SqlError::of_topic(&topic.name, error))?;
    }
    Ok(())
}

impl Stored {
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
        run.note((has_fields && errors > 0).then(|| {
            format!(
                "{} in the table of topic '{topic}' did not fit its columns\nValues that do not fit are null, rounded \
                 or omitted. See kafka_error for the reason and kafka_value for the original value.",
                counted(errors, "record")
            )
        }));
        run.note((self.offsets.missed > 0).then(|| {
            let missed = counted(self.offsets.missed, "offset");
            format!("the table of topic '{topic}' is missing {missed}, deleted from the topic before being synced")
        }));
        let dropped = self.table.metadata.properties().get(DROPPED_BEFORE).and_then(|text| text.parse().ok());
        run.note(dropped.map(|time| {
            format!(
                "--keep dropped rows older than {} from the table of topic '{topic}'",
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
        let bounds = Bounds { files, table: &self.table, schema: &schema, naming: &naming };
        PruningPredicate::try_new(condition, Arc::clone(&schema)).ok()?.prune(&bounds).ok()
    }

    pub(super) async fn read(&self, parts: &[Part], projection: &[usize], out: &mut Output) -> Result<(), SqlError> {
        let (source, schema) = (Arc::clone(&out.source), Arc::new(out.source.layout.schema().project(projection)?));
        let (naming, all) = (self.columns.naming(&source.layout), self.columns.arrow()?);
        let naming = projection.iter().map(|index| Arc::clone(&naming[*index])).collect::<Fields>();
        let wanted = naming.iter().filter_map(|field| all.index_of(field.name()).ok()).collect::<Vec<_>>();
        let stored = Arc::new(all.project(&wanted)?);
        let (route, bytes) = (Route::new(stored.fields(), &naming, by_name), source.run.user.engine.limits.batch_bytes);
        source.run.progress.add_work(parts.iter().map(Part::rows).sum());
        for part @ Part { file, deleted, first, of } in parts {
            let mut reader =
                Reader::open(&self.table, (file, deleted.of_file(file)), (*first, *of), (&stored, bytes)).await?;
            while let Some(batch) = reader.next().await? {
                out.send(route.batch(&batch, &schema)?, reader.batch_rows).await;
                if out.is_done() {
                    return Ok(());
                }
            }
            source.run.progress.add_done(part.rows(), file.size as i64 / *of as i64);
        }
        Ok(())
    }
}

/// What the manifests say about the columns of files.
struct Bounds<'a> {
    files: &'a [Entry],
    table: &'a Table,
    schema: &'a SchemaRef,
    naming: &'a Fields,
}

impl Bounds<'_> {
    fn of(&self, column: &Column, choose: fn(&(i32, Datum, Datum)) -> &Datum) -> Option<ArrayRef> {
        let (index, field) = self.schema.column_with_name(&column.name)?;
        let id = self.table.metadata.current_schema().as_struct().field_by_name(self.naming[index].name())?.id;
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
