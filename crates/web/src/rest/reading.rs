//! Reads whole records from a place on.

use std::time::Duration;

use client::{
    Cluster,
    admin::OffsetSpec,
    consumer::{ConsumedRecord, Consumer, ConsumerOptions, Isolation},
    instant, search,
};
use protocol::types::{Offset, TopicPartition};
use tokio::time::Instant;
use tools::offsets;

use super::Problem;

/// An answer ends with the record that takes it beyond this.
const BYTES_MAX: usize = 4 << 20;

/// How long a partition that has records may return none.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Where reading begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Start {
    Offset(Offset),
    At(OffsetSpec),
}

impl Start {
    /// Reads an offset, `beginning`, `end` or a time.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        // People copy offsets from pages.
        Ok(match (text, text.replace(',', "").parse()) {
            ("" | "beginning", _) => Self::At(OffsetSpec::Earliest),
            ("end", _) => Self::At(OffsetSpec::Latest),
            (_, Ok(offset @ 0..)) => Self::Offset(Offset(offset)),
            _ => Self::At(OffsetSpec::Timestamp(instant::parse(text).map_err(|_| {
                "Write an offset, beginning, end, or a time such as -1h or 2026-11-25T08:00:00Z.".to_owned()
            })?)),
        })
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    pub(crate) topic: &'a str,
    /// `None` for all.
    pub(crate) partition: Option<i32>,
    pub(crate) start: Start,
    pub(crate) limit: usize,
    /// How long to wait for the first record.
    pub(crate) wait: Duration,
    pub(crate) isolation: Isolation,
}

impl Reading<'_> {
    pub(crate) async fn read(&self, cluster: &Cluster) -> Result<Vec<ConsumedRecord>, Problem> {
        let (Self { topic, partition, limit, isolation, .. }, began) = (*self, Instant::now());
        let all = cluster.topic(topic, false).await.map_err(|error| Problem::of(&error))?.partitions;
        let wanted = all.iter().filter(|own| partition.is_none_or(|index| index == own.index));
        let wanted = wanted.map(|own| TopicPartition::new(topic, own.index)).collect::<Vec<_>>();
        if let (Some(index), []) = (partition, &wanted[..]) {
            return Err(Problem::no_partition(topic, index));
        }
        let at = async |spec| offsets::at(cluster, &wanted, spec, isolation).await.map_err(|error| Problem::of(&error));
        let (ends, mut starts) = (at(OffsetSpec::Latest).await?, offsets::PartitionOffsets::new());
        let found = match self.start {
            Start::At(spec) => at(spec).await?,
            Start::Offset(_) if wanted.len() > 1 => return Err(Problem::invalid("An offset needs a partition.")),
            Start::Offset(offset) => wanted.iter().map(|own| (own.clone(), offset)).collect(),
        };
        for (own, end) in &ends {
            starts.insert(own.clone(), found.get(own).copied().filter(|at| *at != Offset::NONE).unwrap_or(*end));
        }
        let options = ConsumerOptions { isolation, max_bytes: 1 << 20, reset: None, ..ConsumerOptions::default() };
        let (mut consumer, mut records, mut bytes) = (Consumer::new(cluster.clone(), options), Vec::new(), 0);
        consumer.assign(starts);
        // Only a fetch tells whether an offset behind the end is out of range.
        let (mut moved, mut has_fetched) = (Instant::now(), false);
        loop {
            let before = consumer.positions().clone();
            let is_at_end = before.iter().all(|(own, at)| *at == ends[own] || *at > ends[own] && has_fetched);
            let left = self.wait.saturating_sub(began.elapsed());
            if is_at_end && (!records.is_empty() || left.is_zero()) {
                return Ok(records);
            }
            let wait = if is_at_end { left.min(STALL_TIMEOUT) } else { Duration::from_millis(500) };
            for record in consumer.poll(wait).await.map_err(|error| Problem::of(&error))? {
                bytes += search::size(&record);
                records.push(record);
                if records.len() >= limit || bytes >= BYTES_MAX {
                    return Ok(records);
                }
            }
            has_fetched = true;
            if is_at_end || *consumer.positions() != before {
                moved = Instant::now();
            } else if moved.elapsed() > STALL_TIMEOUT {
                return Err(Problem::unavailable("a leader returns no records"));
            }
        }
    }
}
