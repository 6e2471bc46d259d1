//! Builds a batch of dead letters. Their headers, and the texts in them, are those of Apache Kafka.

use protocol::{
    records::{BatchBuilder, Compression, HEADER_SIZE, Header},
    sorted::SortedMap,
    types::{Now, Offset, Timestamp},
};
use replica_manager::{FetchIsolation, Partition, ReadError, ReadRequest};
use replication::share_partition::{Cause, DeadLetter};
use server_common::LockTimeout;

use crate::share_partitions::share_partition::LeaderSharePartition;

/// An upper bound for the lengths and deltas of a record with six headers.
const RECORD_OVERHEAD: usize = 48;

/// Only a batch with a single dead letter gets larger.
const BATCH_BYTES: usize = 1 << 20;

const DECOMPRESSED_MAX: usize = 100 << 20;

/// The key and value of a record.
#[derive(Default)]
struct Original(Option<Vec<u8>>, Option<Vec<u8>>);

impl Original {
    fn len(&self) -> usize {
        [&self.0, &self.1].into_iter().flatten().map(Vec::len).sum()
    }
}

/// Builds a batch of the first letters, and removes those that do not fit. A record that is deleted, or too large for
/// the topic, is not copied.
///
/// # Errors
/// The records cannot be read yet.
pub(super) fn build(
    share: &LeaderSharePartition,
    letters: &mut Vec<DeadLetter>,
    copies_records: bool,
    bytes_max: usize,
    timestamp: Timestamp,
    now: Now,
) -> Result<Vec<u8>, String> {
    let batch_bytes = bytes_max.min(BATCH_BYTES);
    let mut originals =
        if copies_records { read(&share.partition, letters, batch_bytes, now)? } else { SortedMap::new() };
    let (mut batch, mut count) = (BatchBuilder::new(Compression::NONE), 0);
    for letter in letters.iter() {
        let texts = header_texts(share, letter);
        let headers =
            texts.each_ref().map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        let size = RECORD_OVERHEAD + texts.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        let fits = |original: &Original| HEADER_SIZE + size + original.len() <= bytes_max;
        let original = originals.remove(&letter.offset).filter(fits).unwrap_or_default();
        if count > 0 && batch.uncompressed_size() + size + original.len() > batch_bytes {
            break;
        }
        batch.append(timestamp, original.0.as_deref(), original.1.as_deref(), &headers);
        count += 1;
    }
    letters.truncate(count);
    Ok(batch.build())
}

fn header_texts(share: &LeaderSharePartition, letter: &DeadLetter) -> [(&'static str, String); 6] {
    let message = match letter.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    };
    [
        ("__dlq.errors.topic", share.partition.topic().to_string()),
        ("__dlq.errors.partition", share.key.partition.to_string()),
        ("__dlq.errors.offset", letter.offset.to_string()),
        ("__dlq.errors.group", share.key.group.to_string()),
        ("__dlq.errors.delivery.count", letter.deliveries.to_string()),
        ("__dlq.errors.message", message.to_owned()),
    ]
}

/// Reads once from the first letter's offset on, and removes the letters that this does not reach.
fn read(
    partition: &Partition,
    letters: &mut Vec<DeadLetter>,
    bytes_max: usize,
    now: Now,
) -> Result<SortedMap<Offset, Original>, String> {
    let (first, mut originals) = (letters[0].offset, SortedMap::new());
    // The end of the offsets from `first` on that have no records any more.
    let mut gone_until = None;
    let read = |offset, max_bytes: u32| {
        let request = ReadRequest {
            offset,
            max_bytes: max_bytes.into(),
            min_one_batch: true,
            isolation: FetchIsolation::LogEnd,
            lock_timeout: Some(LockTimeout::Short),
            ..ReadRequest::default()
        };
        let read = partition.read(&request).inspect_err(|error| {
            if let ReadError::Log(storage::ReadError::OutOfRange { start, .. }) = error {
                gone_until = Some(first.plus(1).max(*start));
            }
        })?;
        if read.range.is_none() && !read.is_remote && !read.is_repairing {
            gone_until = Some(first.plus(1).max(read.readable_end));
        }
        if let (Some(missing), Some(remote)) = (read.download, &partition.config().remote) {
            remote.download(vec![(missing, request.max_bytes)], request.max_bytes, now.mono);
        }
        Ok::<_, ReadError>(read.range)
    };
    let (mut end, mut bytes) = (first, 0);
    let is_wanted = |offset: Offset| letters.binary_search_by_key(&offset, |letter| letter.offset).is_ok();
    let walked = storage::walk(first, first.plus(1), read, |batch| {
        let offsets = batch.base_offset..batch.next_offset();
        if bytes > bytes_max {
            return Ok(());
        }
        end = end.max(offsets.end);
        let next = letters.get(letters.partition_point(|letter| letter.offset < offsets.start));
        if batch.attributes.is_control() || next.is_none_or(|letter| letter.offset >= offsets.end) {
            return Ok(());
        }
        // A batch that its producer has corrupted must not block the queue, since it is why consumers gave up.
        let Ok(body) = batch.decompress(DECOMPRESSED_MAX) else { return Ok(()) };
        for record in batch.records(&body).map_while(Result::ok).filter(|record| is_wanted(record.offset)) {
            let original = Original(record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec));
            bytes += original.len();
            originals.insert(record.offset, original);
        }
        Ok(())
    });
    let end = end.max(gone_until.unwrap_or(first));
    if end == first {
        let reason = walked.err().map(|error| format!(": {error}")).unwrap_or_default();
        return Err(format!("the failed record cannot be read{reason}"));
    }
    letters.retain(|letter| letter.offset < end);
    Ok(originals)
}
