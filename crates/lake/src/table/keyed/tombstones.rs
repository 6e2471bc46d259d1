//! Finds the deletes that compaction has hidden from a table.
//!
//! A compacted topic keeps a tombstone for at least `delete.retention.ms`. A writer that is away for longer finds only
//! a gap. But compaction has then also removed the record that the tombstone deleted, so the table drops the rows whose
//! offsets have disappeared from the log.

use std::{collections::BTreeMap, ops::Range};

use client::{Admin, Cluster, cluster::Topic, consumer::RangeReader};
use protocol::types::TopicPartition;
use roaring::RoaringTreemap;

use super::{Keyed, positions_where};
use crate::{
    sql::{Log, SqlError},
    table::{
        Offsets, TableError,
        commit::{Base, Change},
        deletes::DeleteFiles,
    },
};

/// Kafka's default for `delete.retention.ms`.
const DEFAULT_RETENTION_MS: i64 = 86_400_000;

/// How long the topic keeps its tombstones, or `None` if it is not compacted. If the configs cannot be read, it
/// assumes a compacted topic with the default, and returns why.
pub(super) async fn retention_ms(cluster: &Cluster, topic: &str) -> (Option<i64>, Option<String>) {
    let names = ["cleanup.policy", "delete.retention.ms"];
    match Admin::new(cluster.clone()).describe_topic_configs(&[topic], names).await {
        Ok(configs) => {
            let compacted = configs.get(topic).filter(|[policy, _]| policy.contains("compact"));
            (compacted.map(|[_, retention]| retention.parse().unwrap_or(DEFAULT_RETENTION_MS)), None)
        }
        Err(error) => (Some(DEFAULT_RETENTION_MS), Some(tools::failure::Failure::of(&error).message)),
    }
}

/// The offsets that still have a record, within a range of one partition.
#[derive(Debug)]
pub(in crate::table) struct Retained {
    pub(in crate::table) range: Range<i64>,
    pub(in crate::table) offsets: RoaringTreemap,
}

impl Retained {
    /// Reads a log from its start up to the table's offset.
    pub(super) async fn read(
        cluster: &Cluster,
        topic: &Topic,
        log: &Log,
        table: &Offsets,
        bytes: usize,
    ) -> Result<Self, SqlError> {
        let failed = |error| SqlError::of_topic(&topic.name, error);
        let (start, end) = (log.offsets.start, table.get(log.partition).offset);
        let mut retained = Self { range: start.0..end.0, offsets: RoaringTreemap::new() };
        if retained.range.is_empty() {
            return Ok(retained);
        }
        let partition = (TopicPartition::new(&topic.name, log.partition), topic.id);
        let mut reader = RangeReader::new(cluster, partition, (start.into(), end), bytes)
            .not_before(table.leader_min(log.partition));
        while let Some(chunk) = reader.next().await.map_err(failed)? {
            // Rows outlive retention, which may advance meanwhile.
            if !chunk.missed.is_empty() {
                retained.range.start = chunk.missed.end.0;
            }
            for batch in chunk.batches().map_err(failed)? {
                let batch = batch.map_err(failed)?;
                for record in batch.records(chunk.offsets.clone()) {
                    retained.offsets.insert(record.map_err(failed)?.offset.0.cast_unsigned());
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(retained)
    }

    fn is_compacted(&self, offset: i64) -> bool {
        self.range.contains(&offset) && !self.offsets.contains(offset.cast_unsigned())
    }
}

impl Keyed {
    /// The change that deletes the rows whose records were compacted away, and marks these partitions as verified.
    pub(in crate::table) async fn drop_compacted(
        &mut self,
        base: Base<'_>,
        partitions: &BTreeMap<i32, Retained>,
    ) -> Result<Change, TableError> {
        let (table, files) = (base.table, base.manifests.files(base.table).await?);
        let (mut offsets, mut stale) = (Offsets::of(&table.metadata)?, Vec::new());
        let is_compacted = |partition, offset| partitions.get(&partition).is_some_and(|log| log.is_compacted(offset));
        for file in files.iter().filter(|file| file.is_data()) {
            stale.push((file.clone(), positions_where(table, file, offsets.generation(), is_compacted).await?));
        }
        offsets.keyed.get_or_insert_default().unverified.retain(|partition| !partitions.contains_key(partition));
        let mut change = Change { offsets: Some(offsets), begun: crate::table::now(), ..Change::default() };
        if let Err(error) = self.delete(table, &DeleteFiles::new(&files), stale, &mut change).await {
            change.discard(table).await;
            return Err(error);
        }
        Ok(change)
    }
}
