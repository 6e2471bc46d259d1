//! The settings of a topic's partitions.
//!
//! Source: Kafka `LogConfig`.

use std::sync::Arc;

use protocol::records::schema_ids::SubjectNameStrategy;

use super::def::{ConfigDef, ResourceType};
use super::layers::{BrokerLayers, Overrides};
use super::table;
use super::value::Value;
use crate::mirror::TopicMirror;
use protocol::sorted::SortedSet;

/// The default of `max.decompressed.message.bytes`, which means no limit.
const JAVA_ARRAY_MAX: u32 = i32::MAX as u32 - 8;

/// All settings of a topic that a log or a leader uses. Created again whenever a config changes.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `retention.ms`: how long records are kept, -1 for forever.
    pub retention_ms: i64,
    /// `retention.bytes`: bytes kept per partition, -1 for no limit.
    pub retention_bytes: i64,
    /// `segment.bytes`: size at which a segment is closed.
    pub segment_bytes: u32,
    /// `segment.ms`: age at which a segment is closed.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: how much may be subtracted from that age.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: bytes between two index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: the largest size of an index.
    pub segment_index_bytes: u32,
    /// `max.message.bytes`: the largest batch.
    pub max_message_bytes: u32,
    /// `max.decompressed.message.bytes`: the largest record in a compressed batch; `None` for the default.
    pub max_decompressed_bytes: Option<u32>,
    /// `compression.type` with its level.
    pub compression: Compression,
    /// `message.timestamp.type`: who sets the timestamps of records.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`: how old a producer's timestamp may be.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far ahead a producer's timestamp may be.
    pub timestamp_after_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: u32,
    /// `milena.min.insync.racks`.
    pub min_insync_racks: u32,
    /// `cleanup.policy` has `delete`.
    pub cleanup_delete: bool,
    /// `cleanup.policy` has `compact`.
    pub cleanup_compact: bool,
    /// `delete.retention.ms`: how long tombstones stay in a compacted log.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: the age before which compaction keeps a record.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the age at which a record has to be compacted, `i64::MAX` for none.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: a log is compacted once this share of it is not compacted yet, from 0 to 1.
    pub min_cleanable_ratio: f64,
    /// `preallocate`: whether the file of a new segment is allocated at its full size.
    pub preallocate: bool,
    /// `flush.messages`: records between two syncs, `i64::MAX` for no limit.
    pub flush_messages: i64,
    /// `flush.ms`: milliseconds between two syncs, `i64::MAX` for no limit.
    pub flush_ms: i64,
    /// `file.delete.delay.ms`: how long the files of a deleted segment stay.
    pub file_delete_delay_ms: i64,
    /// `leader.replication.throttled.replicas`: the replicas that are throttled while they lead.
    pub throttled_leaders: ThrottledReplicas,
    /// `follower.replication.throttled.replicas`: the replicas that are throttled while they follow.
    pub throttled_followers: ThrottledReplicas,
    /// `remote.storage.enable`: whether old segments go to the remote store.
    pub remote_storage: bool,
    /// `remote.log.copy.disable`: whether no more segments are copied there.
    pub copy_disabled: bool,
    /// `remote.log.delete.on.disable`
    pub delete_on_disable: bool,
    /// `local.retention.ms`, -2 for as long as `retention_ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`, -2 for as many as `retention_bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`, -1 for the local retention.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`, -1 for the local retention.
    pub copy_lag_bytes: i64,
    /// `milena.durability`.
    pub durability: Durability,
    /// `milena.mirror`.
    pub mirror: Option<Arc<TopicMirror>>,
    /// `milena.record.validation`.
    pub record_validation: RecordValidation,
    /// For keys and for values: `confluent.….subject.name.strategy`, if `confluent.….schema.validation` is on.
    pub schema_validation: [Option<SubjectNameStrategy>; 2],
}

/// The codec in which batches are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// As the producer sent them.
    Producer,
    /// Not compressed.
    Uncompressed,
    /// gzip at this level, -1 for its own default.
    Gzip(i32),
    /// Snappy, which has no levels.
    Snappy,
    /// LZ4 at this level.
    Lz4(i32),
    /// Zstandard at this level.
    Zstd(i32),
}

/// Who sets the timestamps of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer.
    CreateTime,
    /// The broker.
    LogAppendTime,
}

/// Replicas whose traffic between brokers is limited.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThrottledReplicas {
    is_everywhere: bool,
    /// Partitions, each with a broker.
    named: SortedSet<(i32, i32)>,
}

impl ThrottledReplicas {
    /// Reads a list of `partition:broker`, or `*`.
    fn of(list: &[String]) -> Self {
        let pair = |entry: &String| {
            let (partition, broker) = entry.split_once(':')?;
            Some((partition.parse().ok()?, broker.parse().ok()?))
        };
        Self { is_everywhere: list.iter().any(|entry| entry == "*"), named: list.iter().filter_map(pair).collect() }
    }

    /// Whether the replica of a partition on this broker is one of them.
    #[must_use]
    pub fn contains(&self, partition: i32, broker: i32) -> bool {
        self.is_everywhere || self.named.contains(&(partition, broker))
    }
}

/// What an acknowledged record survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// `MachineCrash` for a partition with several replicas, `ProcessCrash` for one with a single replica.
    Auto,
    /// A crash of the process. The record is in the page cache.
    ProcessCrash,
    /// The crash of any one machine. While a replica is alone in sync, the record is on its disk.
    MachineCrash,
    /// A power cut. The record is on disk.
    PowerLoss,
}

/// What the broker checks in batches from producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordValidation {
    /// Lengths and checksum.
    Header,
    /// Also the bounds of every record in uncompressed batches.
    Walk,
    /// The same after decompressing compressed batches.
    Full,
}

impl TopicConfig {
    /// How many unsynced records a follower may have when it asks for more; `i64::MAX` for no limit.
    #[must_use]
    pub fn unsynced_max(&self) -> i64 {
        match (self.durability, self.flush_messages) {
            (Durability::PowerLoss, _) => 0,
            (_, i64::MAX) => i64::MAX,
            (_, count) => count.max(1) - 1,
        }
    }

    /// How long segments that are in the remote store stay on the disk, and how many bytes of them; negative numbers
    /// mean no limit.
    #[must_use]
    pub fn local_retention(&self) -> (i64, i64) {
        self.local_retention_within(self.retention_ms, self.retention_bytes)
    }

    /// The same, if the total retention is `ms` and `bytes`.
    #[must_use]
    pub fn local_retention_within(&self, ms: i64, bytes: i64) -> (i64, i64) {
        let of = |local, total| if local == -2 { total } else { local };
        (of(self.local_retention_ms, ms), of(self.local_retention_bytes, bytes))
    }

    /// Whether a closed segment is due for its upload, given its age and the size of the log after it.
    #[must_use]
    pub fn is_upload_due(&self, age_ms: i64, newer_bytes: u64) -> bool {
        // Local retention cannot delete a segment before its upload, so it also limits the lag.
        let reaches = |value: i64, limits: [i64; 2]| limits.iter().any(|limit| (0..=value).contains(limit));
        let (local_ms, local_bytes) = self.local_retention();
        // A record from the future would otherwise hold back all later segments.
        age_ms < 0
            || reaches(age_ms, [self.copy_lag_ms, local_ms])
            || reaches(newer_bytes.try_into().unwrap_or(i64::MAX), [self.copy_lag_bytes, local_bytes])
    }

    /// The settings of a topic with these overrides, on a broker with these layers.
    pub fn new(broker: BrokerLayers<'_>, overrides: &Overrides) -> Self {
        let read = Reader { broker, overrides };
        let policies = read.list("cleanup.policy");
        let policy = |name: &str| policies.iter().any(|policy| policy == name);
        Self {
            retention_ms: read.long("retention.ms"),
            retention_bytes: read.long("retention.bytes"),
            segment_bytes: read.size_if_set("internal.segment.bytes").unwrap_or_else(|| read.size("segment.bytes")),
            segment_ms: read.long("segment.ms"),
            segment_jitter_ms: read.long("segment.jitter.ms"),
            index_interval_bytes: read.size("index.interval.bytes"),
            segment_index_bytes: read.size("segment.index.bytes"),
            max_message_bytes: read.size("max.message.bytes"),
            max_decompressed_bytes: Some(read.size("max.decompressed.message.bytes"))
                .filter(|max| *max < JAVA_ARRAY_MAX),
            compression: match read.text("compression.type").as_str() {
                "uncompressed" => Compression::Uncompressed,
                "gzip" => Compression::Gzip(read.int("compression.gzip.level")),
                "snappy" => Compression::Snappy,
                "lz4" => Compression::Lz4(read.int("compression.lz4.level")),
                "zstd" => Compression::Zstd(read.int("compression.zstd.level")),
                _ => Compression::Producer,
            },
            timestamp_type: match read.text("message.timestamp.type").as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: read.long("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: read.long("message.timestamp.after.max.ms"),
            min_insync_replicas: read.size("min.insync.replicas"),
            min_insync_racks: read.size(crate::racks::MIN_INSYNC_RACKS),
            cleanup_delete: policy("delete"),
            cleanup_compact: policy("compact"),
            delete_retention_ms: read.long("delete.retention.ms"),
            min_compaction_lag_ms: read.long("min.compaction.lag.ms"),
            max_compaction_lag_ms: read.long("max.compaction.lag.ms"),
            min_cleanable_ratio: read.double("min.cleanable.dirty.ratio"),
            preallocate: read.boolean("preallocate"),
            flush_messages: read.long("flush.messages"),
            flush_ms: read.long("flush.ms"),
            file_delete_delay_ms: read.long("file.delete.delay.ms"),
            remote_storage: read.boolean("remote.storage.enable"),
            copy_disabled: read.boolean("remote.log.copy.disable"),
            delete_on_disable: read.boolean("remote.log.delete.on.disable"),
            local_retention_ms: read.long("local.retention.ms"),
            local_retention_bytes: read.long("local.retention.bytes"),
            copy_lag_ms: read.long("remote.copy.lag.ms"),
            copy_lag_bytes: read.long("remote.copy.lag.bytes"),
            throttled_leaders: ThrottledReplicas::of(&read.list("leader.replication.throttled.replicas")),
            throttled_followers: ThrottledReplicas::of(&read.list("follower.replication.throttled.replicas")),
            durability: match read.text("milena.durability").as_str() {
                "process-crash" => Durability::ProcessCrash,
                "machine-crash" => Durability::MachineCrash,
                "power-loss" => Durability::PowerLoss,
                _ => Durability::Auto,
            },
            mirror: TopicMirror::from_configs(overrides).map(Arc::new),
            record_validation: match read.text("milena.record.validation").as_str() {
                "header" => RecordValidation::Header,
                "full" => RecordValidation::Full,
                _ => RecordValidation::Walk,
            },
            schema_validation: [
                ("confluent.key.schema.validation", "confluent.key.subject.name.strategy"),
                ("confluent.value.schema.validation", "confluent.value.subject.name.strategy"),
            ]
            .map(|(is_on, strategy)| {
                read.boolean(is_on).then(|| match read.text(strategy).rsplit('.').next() {
                    Some("RecordNameStrategy") => SubjectNameStrategy::RecordName,
                    Some("TopicRecordNameStrategy") => SubjectNameStrategy::TopicRecordName,
                    _ => SubjectNameStrategy::TopicName,
                })
            }),
        }
    }
}

/// Reads effective values by name and type. Every topic config except the internal one has a default in the table, so
/// none of them can be unset.
struct Reader<'a> {
    broker: BrokerLayers<'a>,
    overrides: &'a Overrides,
}

impl Reader<'_> {
    fn value_if_set(&self, name: &str) -> Option<Value> {
        let def: &ConfigDef =
            table::find(ResourceType::Topic, name).unwrap_or_else(|| panic!("there is no topic config {name}"));
        self.broker.effective(def, self.overrides)
    }

    fn value(&self, name: &str) -> Value {
        self.value_if_set(name).unwrap_or_else(|| panic!("{name} has no default"))
    }

    fn long(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Long(value) => value,
            other => panic!("{name} is no long: {other}"),
        }
    }

    fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Value::Double(value) => value,
            other => panic!("{name} is no double: {other}"),
        }
    }

    fn boolean(&self, name: &str) -> bool {
        match self.value(name) {
            Value::Boolean(value) => value,
            other => panic!("{name} is no boolean: {other}"),
        }
    }

    fn int(&self, name: &str) -> i32 {
        match self.value(name) {
            Value::Int(value) => value,
            other => panic!("{name} is no int: {other}"),
        }
    }

    /// The value of an int that cannot be negative.
    fn size(&self, name: &str) -> u32 {
        self.int(name).unsigned_abs()
    }

    /// The same for a config without a default.
    fn size_if_set(&self, name: &str) -> Option<u32> {
        self.value_if_set(name).map(|_| self.size(name))
    }

    fn text(&self, name: &str) -> String {
        match self.value(name) {
            Value::Text(value) => value,
            other => panic!("{name} is no text: {other}"),
        }
    }

    fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Value::List(value) => value,
            other => panic!("{name} is no list: {other}"),
        }
    }
}
