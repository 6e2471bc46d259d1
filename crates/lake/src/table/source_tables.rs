//! Reads a Debezium topic to find out whether it combines several source tables. Release 0.2.0 did not record that.

use std::time::{Duration, Instant};

use anyhow::Result;
use client::{cluster::Topic, consumer::RangeReader};
use protocol::types::TopicPartition;
use registry::codec::Part;

use super::sync::log;
use crate::{
    rows::{
        change::{Classifier, Mode},
        decode::{Decoder, Record},
    },
    sql::{self, SqlError, User},
};

const FETCH_BYTES: usize = 1 << 20;
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceTables {
    AtMostOne,
    Several,
    /// The events have schema IDs, but none of them could be decoded.
    Unknown,
}

/// `name` is the table's, for the progress messages.
pub(super) async fn count(user: &User, topic: &Topic, name: &str) -> Result<SourceTables> {
    let lease = user.lease().await?;
    let (cluster, failed) = (&lease.cluster, |error| SqlError::of_topic(&topic.name, error));
    let access = user.schemas.access(cluster).await?;
    let logs = sql::logs(cluster, &topic.name, &topic.partitions.iter().map(|it| it.index).collect::<Vec<_>>()).await?;
    let (mut classifier, mut decoder) = (Classifier::new(Mode::Debezium), Decoder::default());
    let (mut first, mut has_schema_ids, mut reported_at) = (None, false, Instant::now());
    for sql::Log { partition, offsets } in logs {
        let source = (TopicPartition::new(&topic.name, partition), topic.id);
        let mut reader = RangeReader::new(cluster, source, (offsets.start.into(), offsets.end), FETCH_BYTES);
        while let Some(chunk) = reader.next().await.map_err(failed)? {
            for batch in chunk.batches().map_err(failed)? {
                let batch = batch.map_err(failed)?;
                for record in batch.records(chunk.offsets.clone()) {
                    let record = Record::new(partition, &record.map_err(failed)?);
                    user.schemas.prepare((access, &topic.name), &record, Part::Value, &mut decoder).await?;
                    has_schema_ids |= record.framed(Part::Value).is_some();
                    let table = classifier.classify(&record, &mut decoder).1.table_name;
                    if !table.is_empty() && first.get_or_insert_with(|| table.to_owned()) != table {
                        return Ok(SourceTables::Several);
                    }
                }
            }
            if reported_at.elapsed() >= PROGRESS_EVERY {
                reported_at = Instant::now();
                let (done, end) = (chunk.offsets.end, offsets.end);
                log(name, &format!("checking the source tables of partition {partition}: offset {done} of {end}"));
            }
        }
    }
    Ok(if first.is_none() && has_schema_ids { SourceTables::Unknown } else { SourceTables::AtMostOne })
}
