//! Restores tiered topics from the remote store, if nothing else is left of a cluster.
//!
//! This happens before the first start of each new node, while it is formatted. So the node finds what it would find
//! after a restart, and needs no code of its own for it:
//!
//! ```text
//! bootstrap.checkpoint          the topics with their old ids, up to three replicas, and no retention limit
//! log-start-offset-checkpoint   where the copies of each partition begin
//! orders-0/                     an empty segment where they end, with their leader epochs and open transactions
//! __remote_log_metadata-7/      which copies are complete
//! ```
//!
//! Any controller may become the first active one, so all of them get the same records. But each log is written on one
//! broker only, the first leader. The other replicas begin empty and copy it, as after the loss of a disk. Two nodes
//! that are formatted at different times may find different copies, and would otherwise never notice that their logs
//! differ.
//!
//! Records that were never copied are lost, and so are other configs and groups. Producers that are still running go on
//! as if nothing was known of them: the sequence numbers of the lost records would only stop them.
//!
//! The last copy may end inside transactions. Their producers are the only ones in the snapshot of the new log, and its
//! first leader [aborts them](super::super::tier_state).
//!
//! A partition without copies is not in the store. So the topic has no partitions behind the last one with a copy.

use std::{fmt, path::Path};

use metadata::{
    MetadataRecord,
    config::{ResourceType, server::RemoteLayout},
    image::directory,
    topic_name::REMOTE_LOG_METADATA,
};
use protocol::{
    bugs,
    hash::murmur2,
    records::{BatchBuilder, Compression},
    sorted::SortedMap,
    stored::metadata::{ConfigRecord, PartitionRecord, ProducerIdsRecord, TopicRecord},
    types::{BrokerId, LeaderEpoch, Offset, OffsetRange, ProducerId, Timestamp, TopicPartition, Uuid},
};
use replication::remote_log::{Copy, PartitionKey, Record, State, metadata_partition};
use storage::{
    Checkpoint, Disk, DiskError, PARTITION_METADATA,
    checkpoint::format_offsets,
    disk::replace_file,
    epochs::{self, LeaderEpochs},
    log_dir::{NewPartitionDirs, make_dirs},
    partition_metadata,
    producer_state::{SnapshotEntry, snapshot_bytes},
};

use super::{
    StoreError,
    layout::{Layout, PartitionDir},
    owner::{OWNER, Owner},
};

mod copies;

/// How many partitions `__remote_log_metadata` gets, as in Apache Kafka.
const METADATA_PARTITIONS: i32 = 50;
/// The most replicas that a restored partition gets.
const REPLICAS: usize = 3;
/// How many records a batch of that topic has.
const BATCH: usize = 1000;
/// The lost records may have had later producer ids than the copies.
const SKIPPED_PRODUCER_IDS: i64 = 1_000_000;

/// More producer ids than a cluster uses in a millisecond: one block.
const PRODUCER_IDS_PER_MS: i64 = 1000;

/// Why nothing can be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The store has no `milena.cluster`.
    #[error(
        "there is no {OWNER} in remote storage: check that the location is correct and its disk is mounted. For \
         remote storage written by Apache Kafka, use `milena format --restore` with --cluster-id"
    )]
    NoOwner,
    /// There is no complete copy.
    #[error("remote storage has no complete segments")]
    Nothing,
    #[error("{0}")]
    Store(StoreError),
}

impl From<DiskError> for RestoreError {
    fn from(error: DiskError) -> Self {
        Self::Store(error.into())
    }
}

/// What is being read from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStage {
    /// The names of the files of each partition.
    Names,
    /// The indexes of each copy.
    Copies,
    /// The records of the copies that may have lost their `.txnindex`.
    Markers,
    /// The epochs and producers at the end of each partition.
    Ends,
}

/// Reads many things from a store. Each takes a few requests to an object store, so a command brings threads.
pub trait StoreReader {
    /// Calls `read` for each of `items`, and returns the results in their order.
    ///
    /// # Errors
    /// One of the errors of `read`.
    fn read_all<T: Sync, R: Send>(
        &self,
        stage: RestoreStage,
        items: &[T],
        read: impl Fn(&T) -> Result<R, DiskError> + Sync,
    ) -> Result<Vec<R>, DiskError>;
}

/// Reads one thing after the other.
#[derive(Clone, Copy, Debug)]
pub struct SequentialReader;

impl StoreReader for SequentialReader {
    fn read_all<T: Sync, R: Send>(
        &self,
        _: RestoreStage,
        items: &[T],
        read: impl Fn(&T) -> Result<R, DiskError> + Sync,
    ) -> Result<Vec<R>, DiskError> {
        items.iter().map(read).collect()
    }
}

/// What a store has of a partition.
struct Partition {
    copies: Vec<Copy>,
    /// Without gaps.
    offsets: OffsetRange,
    epochs: LeaderEpochs,
    /// The highest leader epoch of any copy, also of one that is left out. New records must not pass for its records.
    last_epoch: LeaderEpoch,
    /// The highest producer id at the end, if there is one.
    last_producer: Option<ProducerId>,
    /// The producers with an open transaction at the end.
    open: Vec<SnapshotEntry>,
}

/// What a store has of a topic.
struct Topic {
    id: Uuid,
    partitions: SortedMap<i32, Partition>,
}

/// A topic that can be restored, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorableTopic {
    pub name: String,
    pub partitions: i32,
    /// How many offsets its copies have.
    pub records: i64,
    /// The transactions inside which the copies end. They will be aborted.
    pub aborted: Vec<AbortedTransaction>,
}

/// A transaction whose end is in no copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub partition: i32,
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub start: Offset,
}

/// Everything that can be restored from a store.
pub struct Restorable {
    /// The cluster that wrote the copies. Only a cluster with the same id can use them.
    pub cluster_id: String,
    /// What cannot be restored, and why.
    pub warnings: Vec<String>,
    topics: SortedMap<String, Topic>,
}

impl fmt::Debug for Restorable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restorable").field("cluster_id", &self.cluster_id).field("topics", &self.topics()).finish()
    }
}

impl Restorable {
    /// Reads the store. It reads all records only of partitions with transactions.
    ///
    /// # Arguments
    /// - `cluster_id`: counts if the store names no owner, as that of Apache Kafka.
    ///
    /// # Errors
    /// [`RestoreError`]
    pub fn find(
        disk: &dyn Disk,
        root: &Path,
        layout: RemoteLayout,
        cluster_id: Option<&str>,
        readers: &impl StoreReader,
    ) -> Result<Self, RestoreError> {
        let cluster_id = match Owner::read(disk, root)? {
            Owner::Cluster(id, its, _) if its == layout => id,
            Owner::Cluster(_, layout, _) => {
                return Err(RestoreError::Store(StoreError::OtherLayout { root: root.to_owned(), layout }));
            }
            Owner::Unfinished | Owner::Nobody => cluster_id.ok_or(RestoreError::NoOwner)?.to_owned(),
        };
        let mut found = Self { cluster_id, warnings: Vec::new(), topics: SortedMap::new() };
        let dirs = Layout(layout).partitions(disk, root)?;
        let partitions = copies::read_partitions(disk, Layout(layout), &dirs, readers, &mut found.warnings)?;
        for (PartitionDir { topic: name, topic_id: id, index, .. }, partition) in dirs.into_iter().zip(partitions) {
            let Some(partition) = partition else { continue };
            let topic = found.topics.entry(name.clone()).or_insert_with(|| Topic { id, partitions: SortedMap::new() });
            if topic.id != id {
                // The topic was deleted and created again, and the copies of the first one were not deleted yet.
                let newest = |partitions: &SortedMap<i32, Partition>| partitions.values().map(Partition::newest).max();
                let is_newer = Some(partition.newest()) > newest(&topic.partitions);
                let older = if is_newer { topic.id } else { id };
                found.warnings.push(format!("an older topic {name} ({older}) is not restored"));
                if !is_newer {
                    continue;
                }
                *topic = Topic { id, partitions: SortedMap::new() };
            }
            topic.partitions.insert(index, partition);
        }
        if found.topics.is_empty() { Err(RestoreError::Nothing) } else { Ok(found) }
    }

    /// The topics by name.
    #[must_use]
    pub fn topics(&self) -> Vec<RestorableTopic> {
        let summary = |(name, topic): (&String, &Topic)| RestorableTopic {
            name: name.clone(),
            partitions: topic.count(),
            records: topic.partitions.values().map(|of| of.offsets.end.0 - of.offsets.start.0).sum(),
            aborted: topic.partitions.iter().flat_map(|(index, of)| of.aborted(*index)).collect(),
        };
        self.topics.iter().map(summary).collect()
    }

    /// The metadata of the topics, which are spread over `brokers`.
    ///
    /// # Panics
    /// Without a broker.
    #[must_use]
    pub fn records(&self, brokers: &[BrokerId], now: Timestamp) -> Vec<MetadataRecord> {
        let keep = [("retention.ms", "-1"), ("retention.bytes", "-1")];
        let mut records = Vec::new();
        for (at, (name, topic)) in self.topics.iter().enumerate() {
            let epoch = |index| topic.partitions.get(&index).map(|partition| partition.last_epoch);
            let epochs = (0..topic.count()).map(|index| epoch(index).unwrap_or(LeaderEpoch(0)));
            let configs = [("remote.storage.enable", "true")].into_iter().chain(keep);
            records.extend(topic_records(name, topic.id, epochs, |index| replicas(brokers, at, index), configs));
        }
        let epochs = (0..METADATA_PARTITIONS).map(|_| LeaderEpoch(0));
        let min_isr = if brokers.len() > 1 { "2" } else { "1" };
        let configs = [("cleanup.policy", "delete"), ("flush.messages", "1"), ("min.insync.replicas", min_isr)];
        let configs = configs.into_iter().chain(keep);
        let of_metadata = |index| replicas(brokers, 0, index);
        records.extend(topic_records(REMOTE_LOG_METADATA, self.metadata_topic_id(), epochs, of_metadata, configs));
        let partitions = self.topics.values().flat_map(|topic| topic.partitions.values());
        let last = partitions.filter_map(|partition| partition.last_producer).max();
        // A new producer must not get the id of one that is still running. No copy may have the ids that were given out
        // since an earlier restore, so the clock decides, unless it is behind the copies.
        let by_clock = now.0.saturating_mul(PRODUCER_IDS_PER_MS);
        let next_producer_id = match last.filter(|last| last.0 >= by_clock) {
            Some(last) => last.0.saturating_add(SKIPPED_PRODUCER_IDS),
            None => by_clock,
        };
        records.push(ProducerIdsRecord { broker_id: brokers[0], broker_epoch: -1, next_producer_id }.into());
        records
    }

    /// The id of `__remote_log_metadata`. All nodes have to choose the same.
    fn metadata_topic_id(&self) -> Uuid {
        let mut id = [0; 16];
        for (at, part) in (0u8..).zip(id.chunks_mut(4)) {
            part.copy_from_slice(&murmur2(&[self.cluster_id.as_bytes(), &[at]].concat()).to_be_bytes());
        }
        Uuid(id)
    }

    /// Writes the logs that `node` leads at first into a directory that is not formatted yet.
    ///
    /// # Arguments
    /// - `brokers`: as for [`records`](Self::records).
    ///
    /// # Errors
    /// The disk failed, or is case-insensitive and two topic names differ only in case. The next try writes the
    /// same files again.
    pub fn write(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        node: BrokerId,
        brokers: &[BrokerId],
        now: Timestamp,
    ) -> Result<(), DiskError> {
        make_dirs(disk, dir)?;
        let is_ours = |topic, index| replicas(brokers, topic, index).first() == Some(&node);
        let (mut starts, mut homes) = (SortedMap::new(), NewPartitionDirs::default());
        let mut metadata: SortedMap<i32, Vec<Vec<u8>>> = SortedMap::new();
        for (at, (name, topic)) in self.topics.iter().enumerate() {
            for (&index, partition) in &topic.partitions {
                let key = (topic.id, index);
                let metadata_index = metadata_partition(key, METADATA_PARTITIONS);
                if is_ours(0, metadata_index) {
                    let told = partition.copies.iter().flat_map(|copy| tell(copy, name, key, node, now));
                    metadata.entry(metadata_index).or_default().extend(told);
                }
                if !is_ours(at, index) {
                    continue;
                }
                let id = TopicPartition::new(name.as_str(), index);
                let home = homes.make(disk, dir, &id)?;
                let OffsetRange { start, end } = partition.offsets;
                replace_file(disk, &home.join(PARTITION_METADATA), &partition_metadata(topic.id))?;
                replace_file(disk, &home.join(epochs::FILE_NAME), &partition.epochs.to_bytes())?;
                let open = if bugs::on("restore-forgets-transactions") { &[][..] } else { &partition.open };
                replace_file(
                    disk,
                    &home.join(format!("{:020}.snapshot", end.0)),
                    &snapshot_bytes(open.iter().copied()),
                )?;
                replace_file(disk, &home.join(format!("{:020}.log", end.0)), b"")?;
                starts.insert(id, start);
            }
        }
        for (index, values) in metadata {
            let home = dir.join(format!("{REMOTE_LOG_METADATA}-{index}"));
            make_dirs(disk, &home)?;
            replace_file(disk, &home.join(PARTITION_METADATA), &partition_metadata(self.metadata_topic_id()))?;
            replace_file(disk, &home.join(format!("{:020}.log", 0)), &log_of(&values, now))?;
        }
        replace_file(disk, &dir.join(Checkpoint::LogStart.file_name()), &format_offsets(&starts))
    }
}

impl Topic {
    fn count(&self) -> i32 {
        self.partitions.keys().max().map_or(0, |last| last + 1)
    }
}

impl Partition {
    fn newest(&self) -> Timestamp {
        self.copies.iter().map(|copy| copy.newest).max().unwrap_or(Timestamp::NONE)
    }

    fn aborted(&self, partition: i32) -> impl Iterator<Item = AbortedTransaction> {
        let aborted = move |of: &SnapshotEntry| {
            Some(AbortedTransaction { partition, producer_id: of.producer_id, start: of.transaction_start? })
        };
        self.open.iter().filter_map(aborted)
    }
}

/// The replicas of a partition, its first leader first.
///
/// # Arguments
/// - `topic`: the position of its topic among all, so that topics with one partition have different leaders.
fn replicas(brokers: &[BrokerId], topic: usize, index: i32) -> Vec<BrokerId> {
    let first = (topic + index as usize) % brokers.len();
    brokers.iter().cycle().skip(first).take(brokers.len().min(REPLICAS)).copied().collect()
}

/// The metadata records of a topic. Its partitions get a leader when the first of their replicas starts.
fn topic_records<'a>(
    name: &str,
    topic_id: Uuid,
    epochs: impl Iterator<Item = LeaderEpoch>,
    replicas: impl Fn(i32) -> Vec<BrokerId>,
    configs: impl Iterator<Item = (&'a str, &'a str)>,
) -> Vec<MetadataRecord> {
    let partition = |(partition_id, leader_epoch): (i32, LeaderEpoch)| {
        let replicas = replicas(partition_id);
        PartitionRecord {
            partition_id,
            topic_id,
            isr: vec![replicas[0].0],
            leader_epoch,
            partition_epoch: 0,
            directories: vec![directory::UNASSIGNED; replicas.len()],
            replicas,
            ..PartitionRecord::default()
        }
    };
    let config = |(config, value): (&str, &str)| ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: name.to_owned().into(),
        name: config.to_owned().into(),
        value: Some(value.to_owned().into()),
    };
    let topic = TopicRecord { name: name.to_owned().into(), topic_id };
    let records = std::iter::once(topic.into()).chain((0..).zip(epochs).map(|of| partition(of).into()));
    records.chain(configs.map(|of| config(of).into())).collect()
}

/// The records that say that a copy is complete.
fn tell(copy: &Copy, topic: &str, key: PartitionKey, node: BrokerId, now: Timestamp) -> [Vec<u8>; 2] {
    let began = Record::Began(Copy { changed_at: now, ..copy.clone() });
    [began, Record::Changed { id: copy.id, to: Some(State::Copied), at: now }]
        .map(|record| record.encode(topic, key, node.0))
}

/// A segment with these records.
fn log_of(values: &[Vec<u8>], now: Timestamp) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (at, values) in (0..).step_by(BATCH).zip(values.chunks(BATCH)) {
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(Offset(at)).leader_epoch(LeaderEpoch(0));
        values.iter().for_each(|value| batch.append(now, None, Some(value), &[]));
        bytes.extend(batch.build());
    }
    bytes
}
