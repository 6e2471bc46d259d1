//! Reads records and passes them on as rows. Each thread has its own share, and its own connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use client::{Cluster, cluster::Topic, consumer::RangeReader};
use datafusion::{
    arrow::array::RecordBatch,
    common::{Result, Statistics, stats::Precision},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::EquivalenceProperties,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter},
    },
};
use futures::StreamExt as _;
use protocol::types::{Offset, TopicPartition};
use registry::codec::Part;
use tokio::sync::{mpsc, oneshot};

use super::{
    SqlError,
    engine::BATCH_ROWS,
    latest,
    ranges::Piece,
    run::{Misfits, Run},
    schemas::Access,
    stored::{self, Stored},
};
use crate::rows::{
    Headers, Pushed, Rows,
    change::Mode,
    debezium::AFTER,
    decode::{Decoder, Record},
    layout::Layout,
};

/// How many partitions `EXPLAIN` lists.
const EXPLAINED_MAX: usize = 20;

/// A query starts again when this figure has halved, so it needs a floor.
const BATCH_ROWS_MIN: usize = 2;

/// A topic as one run of a query sees it.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) run: Arc<Run>,
    pub(super) topic: Topic,
    pub(super) layout: Arc<Layout>,
    pub(super) decoder: Decoder,
    pub(super) access: Access,
    pub(super) stored: Option<Arc<Stored>>,
}

impl Source {
    pub(super) fn failed(&self, error: client::consumer::ConsumeError) -> SqlError {
        SqlError::of_topic(&self.topic.name, error)
    }

    pub(super) fn partition(&self, index: i32) -> (TopicPartition, protocol::types::Uuid) {
        (TopicPartition::new(&self.topic.name, index), self.topic.id)
    }

    pub(super) async fn prepare<'a>(
        &self,
        record: &Record<'a, impl Headers<'a>>,
        part: Part,
        decoder: &mut Decoder,
    ) -> Result<(), SqlError> {
        self.run.user.schemas.prepare((self.access, &self.topic.name), record, part, decoder).await
    }
}

/// The share of one thread.
#[derive(Clone, Debug)]
pub(super) enum Work {
    /// Files of the topic's table, if it has one, and then ranges of its log.
    Ranges(Vec<stored::Part>, Vec<Piece>),
    Latest(latest::Share),
}

impl Work {
    fn parts(&self) -> &[stored::Part] {
        match self {
            Self::Ranges(parts, _) => parts,
            Self::Latest(share) => share.files.as_ref().map_or(&[], |files| &files.parts),
        }
    }

    fn pieces(&self) -> Vec<Piece> {
        match self {
            Self::Ranges(_, pieces) => pieces.clone(),
            Self::Latest(share) => {
                share.logs.iter().map(|log| (log.partition, log.offsets.start.0..log.offsets.end.0)).collect()
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Scan {
    /// Tells it from other scans of its topic.
    id: usize,
    source: Arc<Source>,
    projection: Arc<[usize]>,
    shares: Vec<Work>,
    limit: Option<usize>,
    properties: Arc<PlanProperties>,
}

impl Scan {
    pub(super) fn new(
        source: Arc<Source>,
        projection: Vec<usize>,
        shares: Vec<Work>,
        limit: Option<usize>,
    ) -> Result<Self> {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(source.layout.schema().project(&projection)?)),
            Partitioning::UnknownPartitioning(shares.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        Ok(Self {
            id: COUNT.fetch_add(1, Ordering::Relaxed),
            source,
            projection: projection.into(),
            shares,
            limit,
            properties,
        })
    }
}

fn offsets_in(shares: &[Work]) -> i64 {
    let stored = shares.iter().flat_map(Work::parts).map(stored::Part::rows).sum::<i64>();
    shares.iter().flat_map(Work::pieces).fold(stored, |sum, (_, range)| sum.saturating_add(range.end - range.start))
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut whole = BTreeMap::new();
        for (partition, range) in self.shares.iter().flat_map(Work::pieces) {
            let (start, end) = whole.entry(partition).or_insert((range.start, range.end));
            (*start, *end) = (range.start.min(*start), range.end.max(*end));
        }
        let ranges =
            whole.iter().take(EXPLAINED_MAX).map(|(partition, (start, end))| format!("{partition}: {start}..{end}"));
        let ranges = ranges.chain((whole.len() > EXPLAINED_MAX).then(|| "…".to_owned())).collect::<Vec<_>>().join(", ");
        let schema = self.schema();
        let columns = schema.fields().iter().map(|field| field.name().as_str()).collect::<Vec<_>>().join(", ");
        let (name, topic, threads) = (self.name(), &self.source.topic.name, self.shares.len());
        write!(f, "{name}: topic={topic}, offsets=[{ranges}], threads={threads}, columns=[{columns}]")?;
        if let Some(Work::Latest(latest::Share { keys: Some(keys), .. })) = self.shares.first() {
            write!(f, ", keys={}", keys.len())?;
        }
        if self.source.stored.is_some() {
            let files = self.shares.iter().flat_map(Work::parts).map(|part| &part.file.path);
            write!(f, ", files={}", files.collect::<BTreeSet<_>>().len())?;
        }
        self.limit.map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl ExecutionPlan for Scan {
    fn name(&self) -> &str {
        if matches!(self.shares.first(), Some(Work::Latest(_))) { "LatestScan" } else { "TopicScan" }
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    /// A join keeps its smaller side in memory. Offsets only estimate the rows: markers and gaps have some, too.
    fn partition_statistics(&self, share: Option<usize>) -> Result<Arc<Statistics>> {
        let rows = offsets_in(share.map_or(&self.shares[..], |share| &self.shares[share..=share]));
        let rows = Precision::Inexact(usize::try_from(rows).unwrap_or(usize::MAX));
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(rows)))
    }

    fn execute(&self, share: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut stream = RecordBatchReceiverStream::builder(self.schema(), 1);
        let (source, work, projection) =
            (Arc::clone(&self.source), self.shares[share].clone(), Arc::clone(&self.projection));
        let mut out = Output {
            rows: Rows::new(Arc::clone(&source.layout), &self.projection)?,
            decoder: source.decoder.clone(),
            source: Arc::clone(&source),
            projection: Arc::clone(&projection),
            scan: self.id,
            left: self.limit.unwrap_or(usize::MAX),
            misfits: None,
            batches: stream.tx(),
        };
        if let Work::Ranges(..) = work {
            source.run.progress.add_work(offsets_in(std::slice::from_ref(&work)));
        }
        // DataFusion executes all scans at once, but a join reads its second input only after its first. A scan that
        // started early would hold its buffers and connections until then.
        let (start, first_poll) = oneshot::channel();
        stream.spawn(async move {
            if first_poll.await.is_err() {
                return Ok(());
            }
            let (user, limits) = (&source.run.user, source.run.user.engine.limits);
            // Two answers, and a batch each here, in the queue and at the reader.
            let buffers = user.engine.reservation("scan");
            buffers.grow(2 * limits.fetch_bytes + 3 * limits.batch_bytes);
            if let (Some(stored), Work::Ranges(parts, _)) = (&source.stored, &work) {
                stored.read(parts, &projection, &mut out).await?;
            }
            let lease = user.lease().await?;
            match &work {
                Work::Ranges(..) if out.is_done() => {}
                Work::Ranges(_, pieces) => read(&lease.cluster, pieces, &mut out).await?,
                Work::Latest(share) => latest::read(&lease.cluster, share, &mut out).await?,
            }
            lease.end();
            Ok(out.flush().await?)
        });
        let batches = stream.build();
        let on_demand = futures::stream::once(async move {
            _ = start.send(());
            batches
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), on_demand.flatten())))
    }
}

async fn read(cluster: &Cluster, pieces: &[Piece], out: &mut Output) -> Result<(), SqlError> {
    let source = Arc::clone(&out.source);
    let (run, failed) = (&source.run, |error| source.failed(error));
    for (partition, range) in pieces {
        let range = (Offset(range.start).into(), Offset(range.end));
        let mut reader =
            RangeReader::new(cluster, source.partition(*partition), range, run.user.engine.limits.fetch_bytes);
        while let Some(chunk) = reader.next().await.map_err(failed)? {
            run.add_missed(&source.topic.name, *partition, &chunk.missed);
            for batch in chunk.batches().map_err(failed)? {
                let batch = batch.map_err(failed)?;
                for record in batch.records(chunk.offsets.clone()) {
                    let record = Record::new(*partition, &record.map_err(failed)?);
                    if !out.try_push(&record)? {
                        out.push(&record).await?;
                    }
                    if out.is_done() {
                        return Ok(());
                    }
                }
            }
            run.progress.advance(&chunk);
        }
    }
    Ok(())
}

/// Turns records into batches, and sends these to the engine.
pub(super) struct Output {
    pub(super) source: Arc<Source>,
    pub(super) decoder: Decoder,
    pub(super) projection: Arc<[usize]>,
    rows: Rows,
    /// Tells this scan from the others of its query.
    scan: usize,
    /// How many more rows are wanted.
    left: usize,
    misfits: Option<Misfits>,
    batches: mpsc::Sender<Result<RecordBatch>>,
}

impl Output {
    pub(super) fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Takes a record, unless it has to wait for something first.
    #[inline]
    fn try_push<'a>(&mut self, record: &Record<'a, impl Headers<'a>>) -> Result<bool, SqlError> {
        let lacks = |part| self.rows.decodes(part) && self.decoder.lacks(record, part).is_some();
        if self.is_full() || lacks(Part::Value) || lacks(Part::Key) {
            return Ok(false);
        }
        self.add(record).map(|()| true)
    }

    pub(super) async fn push<'a>(&mut self, record: &Record<'a, impl Headers<'a>>) -> Result<(), SqlError> {
        if self.is_full() {
            self.source.run.rows_per_batch.send_modify(|rows| *rows = self.rows.len().clamp(BATCH_ROWS_MIN, *rows));
            self.flush().await?;
        }
        for part in Part::BOTH {
            if self.rows.decodes(part) {
                self.source.prepare(record, part, &mut self.decoder).await?;
            }
        }
        self.add(record)
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= BATCH_ROWS || self.rows.bytes() >= self.source.run.user.engine.limits.batch_bytes
    }

    #[inline]
    fn add<'a>(&mut self, record: &Record<'a, impl Headers<'a>>) -> Result<(), SqlError> {
        self.left = self.left.saturating_sub(1);
        let mut pushed = self.rows.push(record, &mut self.decoder);
        if pushed != Pushed::Fits
            && let Some(widening) = self.decoder.take_new_envelope().and_then(|of| self.source.layout.widening_for(of))
        {
            pushed = Pushed::Needs(widening);
        }
        match pushed {
            Pushed::Fits => {}
            Pushed::Misfit(why) => self.add_misfit(record.partition, record.offset, why),
            Pushed::Needs(mut widening) => {
                // All views of a topic share its columns, so the path starts at the whole value.
                if self.source.layout.mode == Mode::Debezium {
                    widening.path.insert(0, AFTER.to_owned());
                }
                return Err(SqlError::Narrow { topic: self.source.topic.name.clone(), widening });
            }
        }
        Ok(())
    }

    pub(super) fn add_misfit(&mut self, partition: i32, offset: i64, why: String) {
        Misfits::add(&mut self.misfits, Misfits { first: (partition, offset, why), count: 1 });
    }

    /// Passes on rows that are built already. `fitting` such rows fill the bytes of a batch.
    pub(super) async fn send(&mut self, batch: RecordBatch, fitting: usize) {
        self.source
            .run
            .rows_per_batch
            .send_if_modified(|rows| std::mem::replace(rows, fitting.clamp(BATCH_ROWS_MIN, *rows)) != *rows);
        self.left = self.left.saturating_sub(batch.num_rows());
        if self.batches.send(Ok(batch)).await.is_err() {
            self.left = 0;
        }
    }

    async fn flush(&mut self) -> Result<(), SqlError> {
        if let Some(misfits) = self.misfits.take() {
            self.source.run.add_misfits(&self.source.topic.name, self.scan, misfits);
        }
        if self.rows.len() > 0 && self.batches.send(Ok(self.rows.finish()?)).await.is_err() {
            self.left = 0;
        }
        Ok(())
    }
}
