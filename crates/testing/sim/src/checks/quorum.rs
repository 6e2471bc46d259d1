//! The metadata of a cluster: what is committed never changes and is the same on all nodes, nobody acts on more than
//! that, and a quorum's epoch has one active controller at most.

use std::sync::Arc;

use broker::node::Node;
use metadata::Image;
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset},
};

/// So many images are kept to compare others with.
const IMAGES: usize = 100;

/// A batch of the metadata log: the offset behind it, its epoch, its checksum.
type Batch = (Offset, LeaderEpoch, u32);

/// What is known of the metadata log.
#[derive(Debug, Default)]
pub(super) struct Quorum {
    /// Committed batches by their first offset.
    committed: SortedMap<Offset, Batch>,
    /// The host that led in each epoch.
    leaders: SortedMap<LeaderEpoch, usize>,
    /// By host: up to where its log was compared, and the offset of its image.
    compared: SortedMap<usize, (Offset, Offset)>,
    /// By the offset at which they end.
    images: SortedMap<Offset, Arc<Image>>,
}

impl Quorum {
    pub(super) fn check(&mut self, host: usize, node: &Node, is_corrupt: bool) -> Result<(), String> {
        let status = node.quorum.status();
        if status.is_active && *self.leaders.entry(status.epoch).or_insert(host) != host {
            return Err(format!("hosts {host} and {} lead in epoch {}", self.leaders[&status.epoch], status.epoch));
        }
        let (compared, shown) = self.compared.entry(host).or_default();
        if status.high_watermark > *compared {
            let from = status.log_start.max(*compared);
            *compared = status.high_watermark;
            if from < status.high_watermark {
                let (committed, mut differs) = (&mut self.committed, false);
                let compare = |batch: &protocol::records::RecordBatch<'_>| {
                    let header = batch.header();
                    let found = (header.next_offset(), header.partition_leader_epoch, header.crc);
                    let known = committed.entry(header.base_offset).or_insert(found);
                    differs |= *known != found;
                    if *known == found { Ok(()) } else { Err(format!("{found:?} where {known:?} was committed")) }
                };
                match node.quorum.replay(from, status.high_watermark, compare) {
                    // A full disk delays the repair.
                    Err(_) if is_corrupt && !differs => *compared = from,
                    replayed => replayed.map_err(|error| format!("host {host}, metadata log: {error}"))?,
                }
            }
        }
        let offset = node.metadata_offset();
        if offset != *shown {
            *shown = offset;
            let end = self.committed.last_key_value().map(|(_, (end, ..))| *end);
            if end.is_none_or(|end| offset > end) {
                return Err(format!("host {host} acts on metadata up to {offset}, and only {end:?} is committed"));
            }
            let image = node.image();
            let known = self.images.entry(offset).or_insert_with(|| Arc::clone(&image));
            if !Arc::ptr_eq(known, &image) && **known != *image {
                return Err(format!("host {host} has other metadata at {offset}: {image:?}, and not {known:?}"));
            }
            if self.images.len() > IMAGES {
                self.images.pop_first();
            }
        }
        Ok(())
    }

    /// The newest metadata that any node has acted on, dead or alive.
    pub(super) fn newest(&self) -> Option<&Arc<Image>> {
        self.images.last_key_value().map(|(_, image)| image)
    }

    pub(super) fn forget(&mut self, host: usize) {
        self.compared.remove(&host);
    }
}
