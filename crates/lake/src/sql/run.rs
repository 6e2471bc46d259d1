//! One attempt to run a query: the ends that it has fixed, how far it has come, and what it has to warn of.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use client::{
    Cluster,
    admin::{OffsetSpec, list_offsets},
    cluster::Topic,
    consumer::{Chunk, ConsumeError, Isolation, OffsetAndEpoch, RangeReader},
};
use parking_lot::Mutex;
use protocol::types::{Offset, Timestamp, TopicPartition, Uuid};
use tools_common::human::counted;

use super::{Snapshot, SqlError, User, latest::AuditedScan, stored::Stored};
use crate::{
    rows::declared::Typing,
    table::{Offsets, Table},
};

/// An open transaction is worth a warning once all records up to its first are this old.
const OPEN_FOR: Duration = Duration::from_secs(60);

/// The committed records of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) partition: i32,
    pub(crate) offsets: Range<Offset>,
}

impl Log {
    /// Where a table with these offsets goes on. The log may have lost records, and have others with their offsets.
    pub(crate) async fn resume(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        offsets: &Offsets,
    ) -> Result<OffsetAndEpoch, SqlError> {
        let (mut next, leader_min) = (offsets.get(self.partition), offsets.leader_min(self.partition));
        while next.offset > self.offsets.start || leader_min.0 >= 0 && next.offset == self.offsets.start {
            let of = (TopicPartition::new(&topic.name, self.partition), topic.id);
            let mut reader = RangeReader::new(cluster, of, (next, next.offset), 1).not_before(leader_min);
            let to = match reader.next().await {
                Err(ConsumeError::Truncated { .. }) => {
                    reader.divergence().unwrap_or(self.offsets.end.min(next.offset).into())
                }
                answer => answer.map(|_| next).map_err(|error| SqlError::of_topic(&topic.name, error))?,
            };
            if std::mem::replace(&mut next, to).offset <= to.offset {
                break;
            }
        }
        Ok(next)
    }
}

/// How many offsets a query has to read, and has read.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    work: AtomicI64,
    done: AtomicI64,
    bytes: AtomicI64,
}

impl Progress {
    pub(super) fn reset(&self) {
        [&self.work, &self.done].into_iter().for_each(|count| count.store(0, Relaxed));
    }

    pub(super) fn add_work(&self, offsets: i64) {
        self.work.fetch_add(offsets, Relaxed);
    }

    pub(super) fn advance(&self, chunk: &Chunk) {
        self.add_done(chunk.offsets.end.0 - chunk.missed.start.0, chunk.bytes as i64);
    }

    pub(super) fn add_done(&self, offsets: i64, bytes: i64) {
        self.done.fetch_add(offsets, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// The percentage, and the bytes that it has read.
    pub(crate) fn get(&self) -> (i64, i64) {
        let done = i128::from(self.done.load(Relaxed)) * 100 / i128::from(self.work.load(Relaxed).max(1));
        (done.min(100) as i64, self.bytes.load(Relaxed))
    }
}

/// The records of a topic whose rows lack something.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Misfits {
    /// The partition and offset of the first, and its reason.
    pub(super) first: (i32, i64, String),
    pub(super) count: i64,
}

impl Misfits {
    pub(super) fn add(own: &mut Option<Self>, other: Self) {
        *own = Some(match own.take() {
            Some(own) => Self { first: own.first.min(other.first), count: own.count + other.count },
            None => other,
        });
    }
}

/// Something about a result that its rows do not show.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Warning {
    /// A clause, perhaps with a hint on a second line.
    pub(crate) text: String,
    /// Whether the text has a count, which may grow while more rows are read.
    pub(crate) is_count: bool,
}

/// The ranges of new records that one round of `--follow` reads.
#[derive(Clone, Debug)]
pub(super) struct Round {
    pub(super) topic: (String, Uuid),
    pub(super) logs: Vec<Log>,
}

/// The end of each range, by its partition and start. A log that is read several times must count only once.
type MissedRanges = BTreeMap<(i32, i64), i64>;

#[derive(Debug)]
pub(super) struct Run {
    pub(super) user: Arc<User>,
    pub(super) progress: Arc<Progress>,
    /// Columns from before this time do not count.
    pub(super) columns_since: Option<Instant>,
    pub(super) round: Option<Round>,
    /// For the topics that are read without a table.
    pub(super) typing: Typing,
    /// That of its transaction, if earlier queries may have fixed the ends.
    pub(super) snapshot: Option<Arc<Snapshot>>,
    /// The fewest rows that have filled the bytes of a batch.
    pub(super) rows_per_batch: tokio::sync::watch::Sender<usize>,
    /// All scans of a topic see the same records.
    logs: tokio::sync::Mutex<BTreeMap<(String, i32), Log>>,
    pub(super) tables: tokio::sync::Mutex<BTreeMap<String, Option<Arc<Stored>>>>,
    /// By topic, and by scan.
    misfits: Mutex<BTreeMap<(String, usize), Option<Misfits>>>,
    missed: Mutex<BTreeMap<String, MissedRanges>>,
    notes: Mutex<BTreeSet<String>>,
    scans: Mutex<Vec<Arc<AuditedScan>>>,
}

impl Run {
    pub(super) fn new(user: Arc<User>, progress: Arc<Progress>) -> Self {
        let (logs, tables, misfits, missed, notes, scans) = Default::default();
        let rows_per_batch = tokio::sync::watch::Sender::new(usize::MAX);
        Self {
            typing: user.engine.typing,
            user,
            progress,
            columns_since: None,
            round: None,
            snapshot: None,
            rows_per_batch,
            logs,
            tables,
            misfits,
            missed,
            notes,
            scans,
        }
    }

    /// Fixes the ends of these partitions, unless an earlier scan has done so.
    pub(super) async fn logs(&self, cluster: &Cluster, topic: &str, partitions: &[i32]) -> Result<Vec<Log>, SqlError> {
        if let Some(snapshot) = &self.snapshot {
            return snapshot.logs(self, cluster, topic, partitions).await;
        }
        let mut fixed = self.logs.lock().await;
        let key = |partition: &i32| (topic.to_owned(), *partition);
        let new = partitions.iter().copied().filter(|it| !fixed.contains_key(&key(it))).collect::<Vec<_>>();
        let found = logs(cluster, topic, &new).await?;
        self.note(held_back(cluster, topic, &found).await?);
        fixed.extend(found.into_iter().map(|log| (key(&log.partition), log)));
        Ok(partitions.iter().filter_map(|partition| fixed.get(&key(partition)).cloned()).collect())
    }

    /// The version of a table that this run has to read, given its current one.
    pub(super) fn table_version(&self, name: &str, current: Option<Table>) -> Option<Table> {
        match &self.snapshot {
            Some(snapshot) => snapshot.table(name, current),
            None => current,
        }
    }

    pub(super) fn note(&self, warning: Option<String>) {
        self.notes.lock().extend(warning);
    }

    pub(super) fn add_scan(&self, scan: AuditedScan) {
        self.scans.lock().push(Arc::new(scan));
    }

    /// `scan` tells the scans of one topic apart.
    pub(super) fn add_misfits(&self, topic: &str, scan: usize, misfits: Misfits) {
        Misfits::add(self.misfits.lock().entry((topic.to_owned(), scan)).or_default(), misfits);
    }

    pub(super) fn add_missed(&self, topic: &str, partition: i32, offsets: &Range<Offset>) {
        if !offsets.is_empty() {
            let mut missed = self.missed.lock();
            let end = missed.entry(topic.to_owned()).or_default().entry((partition, offsets.start.0)).or_default();
            *end = offsets.end.0.max(*end);
        }
    }

    pub(super) fn is_checked(&self) -> bool {
        self.scans.lock().iter().all(|scan| scan.is_checked())
    }

    pub(super) async fn warnings(self: &Arc<Self>) -> Vec<Warning> {
        let (scans, mut texts) = (self.scans.lock().clone(), Vec::new());
        for scan in scans {
            texts.extend(scan.warnings(self).await);
        }
        texts.extend(self.notes.lock().iter().cloned());
        let counts = self.counts().into_iter().map(|text| Warning { text, is_count: true });
        let all = texts.into_iter().map(|text| Warning { text, is_count: false }).chain(counts);
        all.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn counts(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for ((topic, _), misfits) in &*self.misfits.lock() {
            let Some(Misfits { first: (partition, offset, why), count }) = misfits else { continue };
            warnings.push(format!(
                "{} of topic '{topic}' did not fit the columns that the query uses. The first is offset {offset} of \
                 partition {partition}: {why}\nValues that do not fit are null, rounded or omitted. See kafka_error \
                 for the reason and kafka_value for the original value.",
                counted(*count, "record"),
            ));
        }
        for (topic, ranges) in &*self.missed.lock() {
            let count = counted(ranges.iter().map(|((_, start), end)| end - start).sum(), "offset");
            warnings.push(format!(
                "the result is missing {count} of topic '{topic}', deleted before the query reached \
                 that part of the log"
            ));
        }
        warnings
    }
}

/// The offset of each partition at a place. A time after the last record has none.
pub(super) async fn offsets(
    cluster: &Cluster,
    topic: &str,
    places: impl IntoIterator<Item = (i32, OffsetSpec)>,
    isolation: Isolation,
) -> Result<BTreeMap<i32, Offset>, SqlError> {
    let places = places.into_iter().map(|(index, place)| (TopicPartition::new(topic, index), place)).collect();
    let listed = list_offsets(cluster, &places, isolation).await.map_err(|error| SqlError::of_topic(topic, error))?;
    let mut found = BTreeMap::new();
    for partition in places.keys() {
        match listed.get(partition).copied().unwrap_or(Err(protocol::ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) {
            Ok(listed) => found.extend((listed.offset != Offset::NONE).then_some((partition.partition, listed.offset))),
            Err(code) => {
                return Err(SqlError::of_topic(topic, ConsumeError::Partition { partition: partition.clone(), code }));
            }
        }
    }
    Ok(found)
}

/// The first offset of each log from a time on, if it has one.
pub(super) async fn first_since(
    cluster: &Cluster,
    topic: &str,
    times: &[(&Log, Timestamp)],
) -> Result<BTreeMap<i32, Offset>, SqlError> {
    let places = times.iter().map(|(log, time)| (log.partition, OffsetSpec::Timestamp(*time))).collect::<Vec<_>>();
    let mut found = offsets(cluster, topic, places, Isolation::ReadCommitted).await?;
    // Apache Kafka looks into one segment, and finds nothing if its records of that time are deleted or compacted.
    let doubtful = times.iter().filter(|(log, _)| !log.offsets.is_empty() && !found.contains_key(&log.partition));
    let doubtful =
        doubtful.map(|(log, time)| (TopicPartition::new(topic, log.partition), log, time)).collect::<Vec<_>>();
    let places = doubtful.iter().map(|(partition, ..)| (partition.clone(), OffsetSpec::MaxTimestamp)).collect();
    let newest = list_offsets(cluster, &places, Isolation::ReadUncommitted).await.unwrap_or_default();
    for (partition, log, time) in doubtful {
        if !matches!(newest.get(&partition), Some(Ok(newest)) if (0..time.0).contains(&newest.timestamp.0)) {
            found.insert(log.partition, log.offsets.start);
        }
    }
    Ok(found)
}

fn all(partitions: &[i32], place: OffsetSpec) -> Vec<(i32, OffsetSpec)> {
    partitions.iter().map(|partition| (*partition, place)).collect()
}

/// From the first record to the last stable offset.
pub(crate) async fn logs(cluster: &Cluster, topic: &str, partitions: &[i32]) -> Result<Vec<Log>, SqlError> {
    let starts = offsets(cluster, topic, all(partitions, OffsetSpec::Earliest), Isolation::ReadCommitted).await?;
    let ends = offsets(cluster, topic, all(partitions, OffsetSpec::Latest), Isolation::ReadCommitted).await?;
    let log = |&partition: &i32| match (starts.get(&partition), ends.get(&partition)) {
        (Some(&start), Some(&end)) => Ok(Log { partition, offsets: start..end.max(start) }),
        _ => {
            let (partition, code) = (TopicPartition::new(topic, partition), protocol::ErrorCode::OFFSET_NOT_AVAILABLE);
            Err(SqlError::Read(ConsumeError::Partition { partition, code }))
        }
    };
    partitions.iter().map(log).collect()
}

/// The ends including the records of open transactions.
pub(crate) async fn high_watermarks(
    cluster: &Cluster,
    topic: &str,
    partitions: &[i32],
) -> Result<BTreeMap<i32, Offset>, SqlError> {
    offsets(cluster, topic, all(partitions, OffsetSpec::Latest), Isolation::ReadUncommitted).await
}

/// A warning if an old transaction hides the records behind its first.
pub(crate) async fn held_back(cluster: &Cluster, topic: &str, logs: &[Log]) -> Result<Option<String>, SqlError> {
    let partitions = logs.iter().map(|log| log.partition).collect::<Vec<_>>();
    let ends = high_watermarks(cluster, topic, &partitions).await?;
    let mut open = logs.iter().filter(|log| ends.get(&log.partition) > Some(&log.offsets.end)).collect::<Vec<_>>();
    // Records may also have come since the end was fixed.
    let partitions = open.iter().map(|log| log.partition).collect::<Vec<_>>();
    let stable = offsets(cluster, topic, all(&partitions, OffsetSpec::Latest), Isolation::ReadCommitted).await?;
    open.retain(|log| stable.get(&log.partition) == Some(&log.offsets.end));
    let partitions = open.iter().map(|log| log.partition).collect::<Vec<_>>();
    let recently = OffsetSpec::Timestamp(Timestamp(client::instant::now().0 - OPEN_FOR.as_millis() as i64));
    let recent = offsets(cluster, topic, all(&partitions, recently), Isolation::ReadUncommitted).await?;
    open.retain(|log| recent.get(&log.partition).is_none_or(|recent| *recent > log.offsets.end));
    let hidden = open.iter().map(|log| ends[&log.partition].0 - log.offsets.end.0).sum();
    Ok(open.first().map(|Log { partition, offsets }| {
        format!(
            "an open transaction hides {} of topic '{topic}', starting at offset {} of partition {partition}\nRun \
             `milena transaction open` to find its producer.",
            counted(hidden, "offset"),
            offsets.end,
        )
    }))
}
