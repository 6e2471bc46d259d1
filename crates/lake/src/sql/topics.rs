//! Each topic is a table in four schemas.

use std::sync::Arc;

use async_trait::async_trait;
use client::cluster::Topic;
use datafusion::{
    arrow::datatypes::{DataType, SchemaRef},
    catalog::{Session, TableProvider},
    common::Result,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::ExecutionPlan,
    sql::sqlparser::keywords,
};
use protocol::types::Timestamp;

use super::{
    SqlError,
    evolved::of_records,
    ranges::{self, Piece},
    run::{Run, first_since},
    scan::{Scan, Source, Work},
    schemas::Access,
};
use crate::rows::{
    change::Mode,
    debezium::has_row_as_json,
    declared::Typing,
    decode::Decoder,
    layout::{Layout, Values},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum View {
    /// All records.
    Public,
    /// The last record of each key.
    Latest,
    /// The current rows of a Debezium change stream.
    Debezium,
    /// All records, as bytes.
    Raw,
}

impl View {
    pub(crate) const ALL: [Self; 4] = [Self::Public, Self::Latest, Self::Debezium, Self::Raw];

    /// The name of its schema.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Public => "public",
            Self::Latest => "latest",
            Self::Debezium => "debezium",
            Self::Raw => "raw",
        }
    }

    pub(super) fn mode(self) -> Mode {
        match self {
            Self::Public | Self::Raw => Mode::Append,
            Self::Latest => Mode::Upsert,
            Self::Debezium => Mode::Debezium,
        }
    }

    /// The schema `debezium` has always decoded envelopes, whichever typing is requested.
    pub(super) fn typing(self, requested: Typing) -> Typing {
        if self == Self::Debezium { Typing::Declared } else { requested }
    }

    /// Its columns, given those of the topic's records.
    pub(super) fn layout(self, records: Arc<Layout>) -> Arc<Layout> {
        match self {
            Self::Public => records,
            Self::Latest | Self::Debezium => Arc::new(records.keyed_view(self.mode())),
            Self::Raw => Arc::new(Layout::new(Values::Raw)),
        }
    }

    pub(crate) fn of(schema: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|view| view.name().eq_ignore_ascii_case(schema))
    }
}

/// A name as it has to be written in SQL.
pub(crate) fn quoted(name: &str) -> String {
    let is_word = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let keyword = keywords::ALL_KEYWORDS.binary_search(&name.to_ascii_uppercase().as_str());
    let is_reserved =
        keyword.is_ok_and(|at| keywords::RESERVED_FOR_COLUMN_ALIAS.contains(&keywords::ALL_KEYWORDS_INDEX[at]));
    if is_word && !is_reserved { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// A type in the words of SQL.
pub(crate) fn type_name(of: &DataType) -> String {
    match of {
        DataType::Boolean => "boolean".to_owned(),
        DataType::Int32 => "int".to_owned(),
        DataType::Int64 => "bigint".to_owned(),
        DataType::Float32 => "real".to_owned(),
        DataType::Float64 => "double".to_owned(),
        DataType::Decimal128(precision, scale) => format!("decimal({precision}, {scale})"),
        DataType::Utf8 => "text".to_owned(),
        DataType::Binary => "bytea".to_owned(),
        DataType::Date32 => "date".to_owned(),
        DataType::Time64(_) => "time".to_owned(),
        DataType::Timestamp(_, zone) => (if zone.is_some() { "timestamptz" } else { "timestamp" }).to_owned(),
        DataType::List(item) => format!("{}[]", type_name(item.data_type())),
        DataType::Map(entry, _) if let DataType::Struct(parts) = entry.data_type() => {
            format!("map({})", parts.iter().map(|part| type_name(part.data_type())).collect::<Vec<_>>().join(", "))
        }
        DataType::Struct(fields) => {
            let fields =
                fields.iter().map(|field| format!("{} {}", quoted(field.name()), type_name(field.data_type())));
            format!("struct({})", fields.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

#[derive(Debug)]
pub(super) struct Table {
    pub(super) view: View,
    pub(super) source: Arc<Source>,
}

impl Table {
    pub(super) async fn new(run: &Arc<Run>, topic: Topic, view: View) -> Result<Self, SqlError> {
        let user = &run.user;
        let mut stored = match &user.engine.tables {
            Some(tables) if view == View::Public => tables.of(run, &topic).await?,
            Some(tables) if view != View::Raw => super::latest::find_table(tables, run, &topic, view.mode()).await?,
            _ => None,
        };
        super::deleted::check_view(&topic, view, stored.is_some())?;
        if view.typing(user.engine.typing) == Typing::Legacy
            && stored.as_ref().is_some_and(|stored| stored.columns.typing == Typing::Declared)
        {
            run.note(Some(super::envelopes::table_warning(&topic.name)));
        }
        let (layout, decoder, access) =
            match (view, &mut stored) {
                (View::Raw, _) => (Arc::new(Layout::new(Values::Raw)), Decoder::default(), Access::None),
                (_, Some(stored)) => {
                    let lease = user.lease().await?;
                    let access = user.schemas.access(&lease.cluster).await?;
                    lease.end();
                    let versions = user.schemas.versions(access, &topic.name).await?;
                    let decoder = Decoder::new(&versions, stored.columns.typing);
                    *stored = Arc::new(stored.evolved(run, &topic, access, &decoder).await?);
                    let layout = Layout::new(of_records(stored.columns.mode(), stored.columns.values.clone()));
                    let layout = layout.with_generation(stored.offsets.generation());
                    (Arc::new(layout), decoder, access)
                }
                _ => {
                    let sampled = match view.typing(run.typing) {
                        Typing::Legacy => user.sampled_legacy(&topic, run.columns_since, &run.progress).await?,
                        Typing::Declared => user.sampled(&topic, run.columns_since, &run.progress).await?,
                    };
                    let name = &topic.name;
                    run.note(sampled.doubt.map(|why| {
                        format!("most values of topic '{name}' cannot be decoded; one failed because {why}")
                    }));
                    (sampled.layout, sampled.decoder, sampled.access)
                }
            };
        let layout = view.layout(match &stored {
            _ if view != View::Debezium || !has_row_as_json(&layout.values) => layout,
            None => Arc::new(user.sampled_rows(&topic, run.columns_since, &run.progress).await?),
            Some(stored) if stored.has_documents() => {
                Arc::new(stored.sampled_documents(run, &topic, access, &decoder).await?)
            }
            Some(_) => layout,
        });
        Ok(Self { view, source: Arc::new(Source { run: Arc::clone(run), topic, layout, decoder, access, stored }) })
    }

    /// Fixes the ends, and leaves out what cannot meet the conditions.
    async fn work(
        &self,
        (state, conditions): (&dyn Session, &[Expr]),
        projection: &[usize],
        limit: Option<usize>,
    ) -> Result<Vec<Work>, SqlError> {
        let Source { run, topic, stored, .. } = &*self.source;
        let bounds = |partition| ranges::bounds(conditions, partition);
        let wanted = topic.partitions.iter().map(|it| it.index).filter(|index| bounds(*index).is_some());
        let (mut wanted, lease) = (wanted.collect::<Vec<_>>(), run.user.lease().await?);
        wanted.sort_unstable();
        let round = run.round.as_ref().filter(|_| !self.view.mode().is_keyed());
        let logs = match round {
            Some(round) if round.topic.1 != topic.id => {
                return Err(SqlError::Read(client::consumer::ConsumeError::Recreated { topic: topic.name.clone() }));
            }
            Some(round) => round.logs.clone(),
            None => run.logs(&lease.cluster, &topic.name, &wanted).await?,
        };
        // One thread keeps the order of a partition, and finds the first rows with the least reading.
        let is_short = limit.is_some_and(|limit| limit <= super::engine::BATCH_ROWS);
        let workers = if is_short || run.round.is_some() { 1 } else { run.user.engine.limits.workers };
        if self.view.mode().is_keyed() {
            let work = super::latest::share(&lease.cluster, &self.source, logs, (state, conditions), workers).await?;
            lease.end();
            return Ok(work);
        }
        let bounded = logs.iter().filter_map(|log| Some((log, bounds(log.partition)?))).collect::<Vec<_>>();
        let mut rests = Vec::new();
        for (log, bounds) in bounded {
            let rest = match stored {
                Some(stored) => stored.rest_of(&lease.cluster, &self.source, log, &bounds.offsets).await?,
                None => log.clone(),
            };
            rests.push((rest, bounds));
        }
        let bounded = rests.iter().map(|(log, bounds)| (log, bounds.clone())).collect::<Vec<_>>();
        // Times below 0 have other meanings in a request.
        let times = bounded.iter().filter(|(_, bounds)| bounds.since > 0);
        let times = times.map(|(log, bounds)| (*log, Timestamp(bounds.since))).collect::<Vec<_>>();
        let firsts = first_since(&lease.cluster, &topic.name, &times).await?;
        lease.end();
        let piece = |(log, bounds): (&super::run::Log, ranges::Bounds)| -> Option<Piece> {
            let first = if bounds.since > 0 { *firsts.get(&log.partition)? } else { log.offsets.start };
            let start = first.0.max(log.offsets.start.0).max(bounds.offsets.start);
            Some((log.partition, start..log.offsets.end.0.min(bounds.offsets.end))).filter(|piece| !piece.1.is_empty())
        };
        let pieces = bounded.into_iter().filter_map(piece).collect::<Vec<_>>();
        let (mut pieces, mut parts) = (ranges::share(&pieces, workers), Vec::new());
        if let Some(stored) = stored {
            let has_fields = projection.iter().any(|index| *index < self.source.layout.field_count());
            parts = stored.share(&self.source, (state, conditions), (has_fields, workers)).await?;
            parts.retain(|parts| !parts.is_empty());
        }
        let threads = pieces.len().max(parts.len());
        pieces.resize(threads, Vec::new());
        parts.resize(threads, Vec::new());
        Ok(parts.into_iter().zip(pieces).map(|(parts, pieces)| Work::Ranges(parts, pieces)).collect())
    }
}

#[async_trait]
impl TableProvider for Table {
    fn schema(&self) -> SchemaRef {
        self.source.layout.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let projection: Vec<_> = projection.cloned().unwrap_or_else(|| (0..self.schema().fields().len()).collect());
        let limit = limit.filter(|_| filters.is_empty());
        let work = self.work((state, filters), &projection, limit).await?;
        Ok(Arc::new(Scan::new(Arc::clone(&self.source), projection, work, limit)?))
    }
}
