//! Copies records out of a Fetch response, batch by batch, until a poll is full. The rest is fetched again.

use std::sync::Arc;

use budget::Lease;
use protocol::{
    messages::fetch::PartitionData,
    records::Record,
    types::{BrokerId, Offset, TopicPartition},
};

use super::{Batches, ConsumeError, ConsumedRecord, OffsetAndEpoch};

/// The memory of a record and of a header besides their bytes. An empty header takes only two bytes in a batch.
const RECORD_BYTES: usize = 2 * size_of::<ConsumedRecord>();
const HEADER_BYTES: usize = 112;

/// Each poll decompresses its batch again, so a poll takes at least this fraction of a huge one.
const POLLS_PER_BATCH: usize = 8;

/// The records of one poll.
pub(super) struct Polled {
    pub(super) records: Vec<ConsumedRecord>,
    pub(super) lease: Lease,
    bytes: usize,
    max_bytes: usize,
}

fn footprint(record: &Record<'_>) -> usize {
    let length = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
    let headers = record.headers.map(|header| HEADER_BYTES + header.key.len() + length(header.value));
    RECORD_BYTES + length(record.key) + length(record.value) + headers.sum::<usize>()
}

impl Polled {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { records: Vec::new(), lease: Lease::default(), bytes: 0, max_bytes }
    }

    /// Appends the records from `from` on, and returns the next position. A corrupt batch or an oversized record is an
    /// error only once all records before it have been returned.
    pub(super) fn read(
        &mut self,
        partition: &TopicPartition,
        broker: BrokerId,
        from: Offset,
        data: &PartitionData<'_>,
    ) -> Result<OffsetAndEpoch, ConsumeError> {
        let mut next = OffsetAndEpoch::from(from);
        match self.read_batches(partition, broker, data, &mut next) {
            Err(error) if next.offset == from => Err(error),
            _ => Ok(next),
        }
    }

    fn read_batches(
        &mut self,
        partition: &TopicPartition,
        broker: BrokerId,
        data: &PartitionData<'_>,
        next: &mut OffsetAndEpoch,
    ) -> Result<(), ConsumeError> {
        let from = next.offset;
        let topic: Arc<str> = partition.topic.as_str().into();
        let bytes = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        let mut batches =
            Batches::new((partition, broker), from, bytes, data.aborted_transactions.as_deref().unwrap_or_default());
        while self.bytes <= self.max_bytes
            && let Some(batch) = batches.next().transpose()?
        {
            let (count, start, epoch) = (self.records.len(), *next, batch.header.partition_leader_epoch);
            let max_bytes = self.max_bytes.max(batch.size() / POLLS_PER_BATCH);
            // A batch may begin before the requested offset.
            for record in batch.records(from..Offset(i64::MAX)) {
                let record = record.inspect_err(|_| {
                    self.records.truncate(count);
                    *next = start;
                })?;
                if self.bytes > max_bytes {
                    return Ok(());
                }
                let (bytes, offset) = (footprint(&record), record.offset);
                self.lease.grow(bytes).map_err(|error| ConsumeError::Memory {
                    partition: partition.clone(),
                    offset,
                    error,
                })?;
                self.bytes += bytes;
                self.records.push(ConsumedRecord {
                    topic: Arc::clone(&topic),
                    partition: partition.partition,
                    offset,
                    timestamp: record.timestamp,
                    timestamp_type: batch.header.attributes.timestamp_type(),
                    leader_epoch: epoch,
                    producer_id: batch.header.producer_id,
                    key: record.key.map(<[u8]>::to_vec),
                    value: record.value.map(<[u8]>::to_vec),
                    headers: record.headers.map(|h| (h.key.to_vec(), h.value.map(<[u8]>::to_vec))).collect(),
                });
                *next = OffsetAndEpoch { offset: offset.plus(1), epoch };
            }
            if batch.header.next_offset() > next.offset {
                *next = OffsetAndEpoch { offset: batch.header.next_offset(), epoch };
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use protocol::{
        codec::Records,
        records::{BatchBuilder, Compression, CompressionType},
        types::Timestamp,
    };

    use super::*;

    fn batch(base: i64, values: &[&str], compression: CompressionType) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::of(compression)).base_offset(Offset(base));
        for value in values {
            builder.append(Timestamp(7), None, Some(value.as_bytes()), &[]);
        }
        builder.build()
    }

    fn read(from: i64, bytes: Vec<u8>) -> Result<(Offset, Vec<String>), ConsumeError> {
        read_within(usize::MAX, from, bytes)
    }

    fn read_within(max_bytes: usize, from: i64, bytes: Vec<u8>) -> Result<(Offset, Vec<String>), ConsumeError> {
        let data = PartitionData { records: Some(Records::Bytes(bytes.into())), ..PartitionData::default() };
        let mut polled = Polled::new(max_bytes);
        let next = polled.read(&TopicPartition::new("t", 0), BrokerId(1), Offset(from), &data)?;
        let value = |r: ConsumedRecord| format!("{}={}", r.offset, String::from_utf8(r.value.unwrap()).unwrap());
        Ok((next.offset, polled.records.into_iter().map(value).collect()))
    }

    #[test]
    fn a_full_poll_ends_inside_a_batch_and_the_next_one_continues_there() {
        for compression in CompressionType::ALL {
            let bytes = [batch(0, &["a", "b"], compression), batch(2, &["c"], compression)].concat();
            for (from, record) in (0..).zip(["0=a", "1=b", "2=c"]) {
                assert_eq!(read_within(0, from, bytes.clone()).unwrap(), (Offset(from + 1), vec![record.to_owned()]));
            }
        }
    }

    #[test]
    fn a_record_beyond_the_budget_fails_after_those_before_it_and_can_be_skipped() {
        let budget = budget::Budget::new(budget::Limits { total: 4096, request: 4096, cache: 0, headroom: 0 });
        let bytes = batch(0, &["a", &"b".repeat(5000), "c"], CompressionType::None);
        let read = |from| budget.account().enter(|| read(from, bytes.clone()));
        assert_eq!(read(0).unwrap(), (Offset(1), vec!["0=a".to_owned()]));
        assert!(matches!(read(1), Err(ConsumeError::Memory { offset: Offset(1), .. })));
        assert_eq!(read(2).unwrap(), (Offset(3), vec!["2=c".to_owned()]));
    }

    #[test]
    fn a_batch_that_begins_before_the_position_gives_what_lies_behind_it() {
        for compression in CompressionType::ALL {
            let bytes = batch(10, &["a", "b", "c"], compression);
            assert_eq!(read(11, bytes).unwrap(), (Offset(13), vec!["11=b".to_owned(), "12=c".to_owned()]));
        }
    }

    #[test]
    fn a_batch_cut_at_the_end_of_an_answer_is_left_for_the_next() {
        let mut bytes = batch(0, &["a"], CompressionType::None);
        bytes.extend(&batch(1, &["b"], CompressionType::None)[..40]);
        assert_eq!(read(0, bytes).unwrap(), (Offset(1), vec!["0=a".to_owned()]));
        assert_eq!(read(5, Vec::new()).unwrap(), (Offset(5), vec![]));
    }

    #[test]
    fn a_batch_with_a_flipped_bit_is_not_passed_on() {
        let mut bytes = batch(3, &["a"], CompressionType::None);
        *bytes.last_mut().unwrap() ^= 1;
        let after_an_intact_one = [batch(2, &["b"], CompressionType::None), bytes.clone()].concat();
        assert_eq!(read(2, after_an_intact_one).unwrap(), (Offset(3), vec!["2=b".to_owned()]));
        let error = read(3, bytes).unwrap_err();
        assert!(matches!(error, ConsumeError::Unreadable { offset: Offset(3), .. }), "{error}");
    }
}
