//! The settings of a topic that the log of a partition needs, as plain numbers.

use protocol::records::Compression;

/// The settings of a log. [`LogConfig::default`] has Kafka's defaults.
///
/// Source: Kafka `LogConfig`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: a new segment begins before a batch would make the current one larger than this.
    pub segment_bytes: u32,
    /// `segment.ms`: a new segment begins when a batch is this much younger than the first one in the segment.
    pub segment_ms: i64,
    /// How much earlier than `segment_ms` this log starts a new segment. The caller chooses it at random from
    /// `0..=segment.jitter.ms`, so that the logs of a node do not all roll at once.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: the minimum number of bytes between index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a new segment begins when an index has this size.
    pub index_bytes_max: u32,
    /// `cleanup.policy` contains `delete`: segments are deleted by age and size.
    pub delete_old_segments: bool,
    /// `cleanup.policy` contains `compact`: only the newest record of each key is kept.
    pub compact: bool,
    /// `delete.retention.ms`: how long tombstones, and markers of transactions without records, can still be read.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: a segment is not compacted before all of its records are this old.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: at this age, a segment of a compacted log is closed and then compacted at once.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: a log is compacted once this share of it has not been compacted yet.
    pub min_cleanable_ratio: f64,
    /// `compression.type` with its level, if it is a codec.
    pub compression: Option<Compression>,
    /// `retention.ms`; negative for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative for no limit.
    pub retention_bytes: i64,
    /// Set for a tiered topic: what stays on the disk of the segments that are also in the remote store.
    pub tiers: Option<LocalRetention>,
    /// `file.delete.delay.ms`: how long the files of a deleted segment stay as `*.deleted`.
    pub file_delete_delay_ms: u64,
    /// `flush.messages`: how many records may be unsynced.
    pub flush_messages: i64,
    /// `flush.ms`: how long a record may be unsynced.
    pub flush_ms: i64,
    /// `producer.id.expiration.ms`: how long an idle producer is remembered.
    pub producer_id_expiration_ms: i64,
    /// `preallocate`: whether the space for a new segment is reserved at once.
    pub preallocate: bool,
    /// Whether the log may use the space that is kept free on the disk ([`crate::space`]). Only the node's own logs
    /// may.
    pub headroom: bool,
}

/// How much of a tiered log stays on the disk. Negative numbers mean no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalRetention {
    /// `local.retention.ms`
    pub ms: i64,
    /// `local.retention.bytes`
    pub bytes: i64,
}

impl LogConfig {
    /// How much stays on the disk.
    #[must_use]
    pub fn local_retention(&self) -> LocalRetention {
        self.tiers.unwrap_or(LocalRetention { ms: self.retention_ms, bytes: self.retention_bytes })
    }

    /// The age at which a new segment begins, without jitter.
    ///
    /// Source: Kafka `LogConfig.maxSegmentMs`.
    #[must_use]
    pub fn segment_age_max_ms(&self) -> i64 {
        if self.compact && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            index_bytes_max: 10 << 20,
            delete_old_segments: true,
            compact: false,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_ratio: 0.5,
            compression: None,
            retention_ms: 604_800_000,
            retention_bytes: -1,
            tiers: None,
            file_delete_delay_ms: 60_000,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            producer_id_expiration_ms: 86_400_000,
            preallocate: false,
            headroom: false,
        }
    }
}
