//! The part of a topic's configuration that its partitions act on.
//!
//! Source: Kafka `LogConfig`.

use std::{sync::Arc, time::Duration};

use metadata::{
    config::{
        TopicConfig,
        retention::{RetentionPolicy, RetentionSchedule},
        topic,
    },
    racks::ReplicaRacks,
    topic_name::has_state_of_brokers,
};
use protocol::{
    records::{Compression, CompressionType, Rules, TimestampType, ValidationPolicy},
    types::{BrokerId, Monotonic, Offset},
};
use replication::{
    isr::Isr,
    leader::{Durability, IsrRule, Leader},
};
use storage::{LocalRetention, Log, LogConfig};

use super::{OpenPartition, Partition, PartitionState};
use crate::{log_manager::retention::GraceClock, remote_log::RemoteLog};

/// The limit on the decompressed size of a batch, where the broker has to look inside.
const DECOMPRESSED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The configuration of a partition: that of its topic, and some settings of the broker.
#[derive(Clone, Debug)]
pub struct PartitionConfig {
    /// The topic's configuration.
    pub topic: TopicConfig,
    /// Which records may be deleted. During a grace period, this is looser than `topic`.
    pub retention: RetentionSchedule,
    grace_clock: Arc<GraceClock>,
    /// The rules for produced batches.
    pub rules: Rules,
    /// After how long a silent producer is forgotten: `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// How long a follower may lag and stay in sync: `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// `milena.read.verification`.
    pub verifies_consumer_reads: bool,
    /// The remote store, if the topic is tiered.
    pub remote: Option<Arc<dyn RemoteLog>>,
}

impl PartitionConfig {
    /// Combines a topic's configuration with settings of the broker.
    #[must_use]
    pub(crate) fn new(
        topic: TopicConfig,
        retention: RetentionSchedule,
        grace_clock: Arc<GraceClock>,
        producer_id_expiration_ms: i64,
        lag_max: Duration,
        verifies_consumer_reads: bool,
        remote: Option<Arc<dyn RemoteLog>>,
    ) -> Self {
        let codec = |compression: &topic::Compression| -> Option<Compression> {
            let at = |codec, level: i32| Some(Compression::at_level(codec, level).unwrap_or(Compression::of(codec)));
            match *compression {
                topic::Compression::Producer => None,
                topic::Compression::Uncompressed => Some(Compression::NONE),
                topic::Compression::Gzip(level) => at(CompressionType::Gzip, level),
                topic::Compression::Snappy => at(CompressionType::Snappy, 0),
                topic::Compression::Lz4(level) => at(CompressionType::Lz4, level),
                topic::Compression::Zstd(level) => at(CompressionType::Zstd, level),
            }
        };
        let rules = Rules {
            max_message_bytes: topic.max_message_bytes as usize,
            compacted: topic.cleanup_compact,
            compression: codec(&topic.compression),
            timestamp_type: match topic.timestamp_type {
                topic::TimestampType::CreateTime => TimestampType::CreateTime,
                topic::TimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: topic.timestamp_before_max_ms,
            timestamp_after_max_ms: topic.timestamp_after_max_ms,
            policy: match topic.record_validation {
                topic::RecordValidation::Header => ValidationPolicy::Header,
                topic::RecordValidation::Walk => ValidationPolicy::Walk,
                topic::RecordValidation::Full => ValidationPolicy::Full,
            },
            compressed_record_bytes_max: topic.max_decompressed_bytes.map(|bytes| bytes as usize),
            decompressed_bytes_max: DECOMPRESSED_BYTES_MAX,
        };
        Self {
            topic,
            retention,
            grace_clock,
            rules,
            producer_id_expiration_ms,
            lag_max,
            verifies_consumer_reads,
            remote,
        }
    }

    /// Whether a grace period delays a part of the configured retention.
    pub(crate) fn is_in_grace_period(&self, now: Monotonic) -> bool {
        self.retention.is_delayed(self.grace_clock.at(now))
    }

    /// Whether the log start offset follows a mirror's source instead of `retention.ms` and `retention.bytes`.
    fn follows_source(&self) -> bool {
        self.topic.mirror.as_ref().is_some_and(|mirror| mirror.is_read_only())
    }

    /// Whether segments are copied to the remote store.
    #[must_use]
    pub fn copies(&self) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.is_enabled()) && !self.topic.copy_disabled
    }

    /// The settings for the log of one partition. `draw` is any number: it varies the time at which logs begin a new
    /// segment.
    pub(crate) fn log(&self, draw: u64) -> LogConfig {
        let topic = &self.topic;
        let jitter = topic.segment_jitter_ms.max(0) as u64;
        LogConfig {
            segment_bytes: topic.segment_bytes,
            segment_ms: topic.segment_ms,
            segment_jitter_ms: if jitter == 0 { 0 } else { (draw % jitter) as i64 },
            index_interval_bytes: topic.index_interval_bytes,
            index_bytes_max: topic.segment_index_bytes,
            delete_old_segments: topic.cleanup_delete,
            compact: topic.cleanup_compact,
            delete_retention_ms: topic.delete_retention_ms,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            min_cleanable_ratio: topic.min_cleanable_ratio,
            compression: self.rules.compression,
            retention_ms: if self.follows_source() { -1 } else { topic.retention_ms },
            retention_bytes: if self.follows_source() { -1 } else { topic.retention_bytes },
            tiers: self.remote.as_ref().map(|_| {
                let (ms, bytes) = topic.local_retention();
                LocalRetention { ms, bytes }
            }),
            file_delete_delay_ms: topic.file_delete_delay_ms.max(0) as u64,
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            producer_id_expiration_ms: self.producer_id_expiration_ms,
            preallocate: topic.preallocate,
            headroom: false,
        }
    }

    /// A new leader of `log`, which knows that everything below `high_watermark` is committed.
    pub(super) fn leader<W>(&self, topic: &str, term: &PartitionState, log: &Log, high_watermark: Offset) -> Leader<W> {
        let isr = Isr::new(&term.followers(), &term.isr, term.partition_epoch);
        let mut leader = Leader::of(isr, term.epoch, log.end(), log.durable(), high_watermark);
        self.set(&mut leader, topic, term);
        leader
    }

    /// Applies these settings to the leader of a partition. Returns whether the high watermark has moved.
    pub(super) fn set<W>(&self, leader: &mut Leader<W>, topic: &str, term: &PartitionState) -> bool {
        let durability = match self.topic.durability {
            _ if has_state_of_brokers(topic) => Durability::PowerLoss,
            topic::Durability::PowerLoss => Durability::PowerLoss,
            topic::Durability::MachineCrash => Durability::MachineCrash,
            topic::Durability::Auto if leader.isr().replicas() > 1 => Durability::MachineCrash,
            topic::Durability::Auto | topic::Durability::ProcessCrash => Durability::ProcessCrash,
        };
        leader.set_durability(durability, self.topic.flush_messages);
        leader.set_min_isr(self.topic.min_insync_replicas as usize);
        let is_under_min_isr = term.isr.len() < term.replicas.len().min(self.topic.min_insync_replicas as usize);
        let last_known = if is_under_min_isr { &term.last_known_elr[..] } else { &[] };
        leader.set_elr(&term.elr, last_known);
        leader.set_rule(self.rack_rule(term));
        leader.advance()
    }

    /// What `milena.min.insync.racks` requires of the ISR in `term`, if anything.
    pub(super) fn rack_rule(&self, term: &PartitionState) -> Option<Box<dyn IsrRule>> {
        let min_racks = self.topic.min_insync_racks as usize;
        let leader = term.leader.filter(|_| min_racks > 1)?;
        Some(Box::new(RackRule { min_racks, racks: term.racks.clone(), leader }))
    }
}

#[derive(Debug)]
struct RackRule {
    min_racks: usize,
    racks: ReplicaRacks,
    leader: BrokerId,
}

impl IsrRule for RackRule {
    fn is_met(&self, isr: &Isr) -> bool {
        self.racks.satisfy(self.min_racks, |id| id == self.leader || isr.is_in_sync(id))
    }
}

impl Partition {
    /// The retention policy that this replica enforces now.
    pub(crate) fn retention_policy(&self, now: Monotonic) -> RetentionPolicy {
        let config = self.config.load();
        let policy = self.scheduled_policy(&config, now);
        if config.follows_source() { RetentionPolicy { ms: None, bytes: None, ..policy } } else { policy }
    }

    fn scheduled_policy(&self, config: &PartitionConfig, now: Monotonic) -> RetentionPolicy {
        let is_nearly_full = self.dir().is_some_and(|dir| dir.space.is_nearly_full());
        config.retention.enforced(config.grace_clock.at(now), is_nearly_full)
    }

    /// Gives the log the limits of that policy. Call this before deleting or compacting, under the same lock.
    ///
    /// The log's `compact` flag stays as configured, because a leader whose grace period ends first sends offset gaps.
    pub(super) fn apply_retention_policy(&self, inner: &mut OpenPartition, now: Monotonic) -> RetentionPolicy {
        let (policy, config) = (self.retention_policy(now), self.config.load());
        let (retention_ms, retention_bytes) = (policy.ms.unwrap_or(-1), policy.bytes.unwrap_or(-1));
        // Local retention deletes no records, so it also applies to mirror topics.
        let total = self.scheduled_policy(&config, now);
        let (ms, bytes) = match inner.may_need_truncation() {
            // Only local segments can be truncated. The log does not grow in the meantime.
            true => (-1, -1),
            false => config.topic.local_retention_within(total.ms.unwrap_or(-1), total.bytes.unwrap_or(-1)),
        };
        let log = *inner.log.config();
        inner.log.set_config(LogConfig {
            retention_ms,
            retention_bytes,
            tiers: log.tiers.map(|_| LocalRetention { ms, bytes }),
            min_compaction_lag_ms: policy.compaction_lag_ms.unwrap_or(log.min_compaction_lag_ms),
            delete_retention_ms: policy.tombstone_ms.unwrap_or(log.delete_retention_ms),
            ..log
        });
        policy
    }
}
