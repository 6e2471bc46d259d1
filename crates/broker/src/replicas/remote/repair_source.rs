//! The remote store as a source for the repair of local logs.

use protocol::types::{Now, Offset};
use replication::remote_log::State;
use storage::RemoteSegmentError;

use super::{RemoteLogManager, Wanted};
use crate::replicas::partition::Partition;

/// What the store has at an offset.
#[derive(Debug)]
#[allow(dead_code)]
pub(in crate::replicas) enum StoreRead {
    /// Whole batches, at least one, from the one that contains the offset.
    Records(Vec<u8>),
    /// A worker is opening or downloading a remote segment. Call again shortly.
    Pending,
    /// The store has no intact copy of the records before `until`.
    Lacks { until: Offset },
    /// The remote log metadata is still loading, or the store fails.
    Unavailable,
}

impl RemoteLogManager {
    /// Reads about `max_bytes` from `offset` on, also above the local log start. It never waits for the network. The
    /// caller must not hold the partition's lock.
    #[allow(dead_code)]
    pub(in crate::replicas) fn read_for_repair(
        &self,
        partition: &Partition,
        offset: Offset,
        max_bytes: u32,
        now: Now,
    ) -> StoreRead {
        let (key, view) = (partition.key(), partition.view());
        let (copy, until) = {
            let cache = self.metadata_cache.lock();
            if !cache.is_loaded(key) {
                return StoreRead::Unavailable;
            }
            let copies = cache.copies.get(&key);
            let Some(serving) = copies.and_then(|copies| copies.serving(&view.epochs, offset)) else {
                let all = copies.into_iter().flat_map(|copies| copies.iter());
                let starts = all.filter(|copy| copy.state == State::Copied).map(|copy| copy.offsets.start);
                let until = starts.filter(|start| *start > offset).min().unwrap_or(Offset(i64::MAX));
                return StoreRead::Lacks { until };
            };
            (cache.name(key, serving.copy), serving.until)
        };
        let ask = |wanted| {
            self.download([(Box::new(wanted), max_bytes.into())], max_bytes.into(), now.mono);
            StoreRead::Pending
        };
        let segment = match self.segment(&copy) {
            Ok(Some(segment)) => segment,
            Ok(None) => return ask(Wanted { copy, bytes: None }),
            Err(_) => return StoreRead::Unavailable,
        };
        match segment.read(offset, until, max_bytes.into()).and_then(|read| Ok(read.range.read()?)) {
            Ok(mut bytes) => {
                let mut rest = &bytes[..];
                while let Ok(Some((batch, behind))) = protocol::records::next_stored(rest)
                    && batch.crc_is_valid()
                {
                    rest = behind;
                }
                bytes.truncate(bytes.len() - rest.len());
                if bytes.is_empty() { StoreRead::Unavailable } else { StoreRead::Records(bytes) }
            }
            Err(RemoteSegmentError::Far(bytes)) => ask(Wanted { copy, bytes: Some((segment, bytes)) }),
            Err(_) => StoreRead::Unavailable,
        }
    }
}
