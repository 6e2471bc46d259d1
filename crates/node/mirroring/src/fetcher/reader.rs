//! Reads a partition for the comparison with its source.

use std::cell::{Cell, RefCell};

use protocol::{
    sorted::SortedMap,
    status::MirrorFault,
    types::{Monotonic, Offset},
};
use replica_manager::{IntactBatch, NotReady, Partition};
use replication::mirror::LocalLog;

/// The batches that a comparison has read from remote storage, by the offsets that it asked for.
///
/// It starts over after each download, and may need more remote segments than the node keeps open.
#[derive(Debug, Default)]
pub(super) struct Downloads(RefCell<SortedMap<Offset, Option<Vec<u8>>>>);

pub(super) struct Reader<'a> {
    partition: &'a Partition,
    downloads: &'a Downloads,
    now: Monotonic,
    is_downloading: Cell<bool>,
    has_skipped_repairable: Cell<bool>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(partition: &'a Partition, downloads: &'a Downloads, now: Monotonic) -> Self {
        Self { partition, downloads, now, is_downloading: Cell::new(false), has_skipped_repairable: Cell::new(false) }
    }
}

impl LocalLog for Reader<'_> {
    fn batch_from(&self, offset: Offset) -> Result<Option<Vec<u8>>, MirrorFault> {
        let mut downloads = self.downloads.0.borrow_mut();
        if let Some(batch) = downloads.get(&offset) {
            return Ok(batch.clone());
        }
        let read = self.partition.batch_from(offset, self.now);
        self.is_downloading.set(read == Err(NotReady::Downloading));
        let IntactBatch { bytes: batch, follows_repairable } = read?;
        self.has_skipped_repairable.update(|before| before || follows_repairable);
        if offset < self.partition.earliest_local_offset().0 {
            protocol::mark!("mirror.compares-remote-records");
            downloads.insert(offset, batch.clone());
        }
        Ok(batch)
    }

    fn is_downloading(&self) -> bool {
        self.is_downloading.get()
    }

    fn has_skipped_repairable(&self) -> bool {
        self.has_skipped_repairable.get()
    }
}
