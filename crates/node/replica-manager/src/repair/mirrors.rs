//! Passes the requests of repairs to the mirror fetchers, which own the connections to the source clusters.

use std::task::Waker;

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Offset};

use super::PartitionKey;
use crate::partition::Partition;

/// What a mirror's source has returned for a hole.
#[derive(Debug)]
pub enum MirrorRead {
    /// Unverified batches, from the one that contains the requested offset.
    Records(Vec<u8>),
    /// The source has deleted the offset, or is itself waiting for this log.
    Missing,
    /// The source does not respond, or its log is not known to match this one.
    Unavailable,
}

#[derive(Debug)]
struct Pending {
    offset: Offset,
    waker: Waker,
    response: Option<MirrorRead>,
}

/// At most one request for each partition.
#[derive(Debug, Default)]
pub struct MirrorReads(Mutex<SortedMap<PartitionKey, Pending>>);

impl MirrorReads {
    /// The offset for which a repair of `partition` is waiting.
    #[must_use]
    pub fn wanted(&self, partition: &Partition) -> Option<Offset> {
        self.0.lock().get(&partition.key()).filter(|it| it.response.is_none()).map(|it| it.offset)
    }

    /// Does nothing if the repair no longer waits for `offset`.
    pub fn complete(&self, partition: &Partition, offset: Offset, response: MirrorRead) {
        if let Some(pending) = self.0.lock().get_mut(&partition.key()).filter(|it| it.offset == offset) {
            pending.response = Some(response);
            pending.waker.wake_by_ref();
        }
    }

    pub(super) fn request(&self, partition: &Partition, offset: Offset, waker: Waker) {
        self.0.lock().insert(partition.key(), Pending { offset, waker, response: None });
    }

    /// Ends the request if it has a response, or has timed out.
    pub(super) fn take(&self, partition: &Partition, has_timed_out: bool) -> Option<MirrorRead> {
        let mut all = self.0.lock();
        if !has_timed_out && all.get(&partition.key()).is_some_and(|it| it.response.is_none()) {
            return None;
        }
        Some(all.remove(&partition.key()).and_then(|it| it.response).unwrap_or(MirrorRead::Unavailable))
    }
}
