//! Notices that a log has lost records which the consumer has read, as after an unclean election (KIP-320).
//!
//! A Fetch names the leader epoch of the last record that was read. If that epoch ends before the position, the leader
//! answers with the place where it ends. This also works after the log has grown past the position again.

use protocol::{
    messages::fetch::PartitionData,
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, TopicPartition},
};

use super::Consumer;

/// The first version of Fetch that has the epoch of the last record.
pub(super) const FETCH_VERSION_MIN: i16 = 12;

/// A position of a consumer, and the leader epoch of the record before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetAndEpoch {
    /// The offset of the next record to read.
    pub offset: Offset,
    /// -1 if it is not known.
    pub epoch: LeaderEpoch,
}

impl From<Offset> for OffsetAndEpoch {
    fn from(offset: Offset) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE }
    }
}

/// A position that the consumer has moved back, because the log has lost records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewound {
    /// Its partition.
    pub partition: TopicPartition,
    /// The old position.
    pub from: Offset,
    /// The new position.
    pub to: Offset,
    /// Whether the loss began there. Otherwise, the consumer may skip records or read them twice.
    pub is_exact: bool,
}

/// An epoch counts only while the position is the one that it came with.
pub(super) type Epochs = SortedMap<TopicPartition, OffsetAndEpoch>;

impl Consumer {
    /// An offset of a partition, with its epoch if that is known.
    #[must_use]
    pub fn with_epoch(&self, partition: &TopicPartition, offset: Offset) -> OffsetAndEpoch {
        self.epochs.get(partition).copied().filter(|known| known.offset == offset).unwrap_or(offset.into())
    }

    /// Notes the epoch of a position.
    pub(crate) fn note_epoch(&mut self, partition: &TopicPartition, position: OffsetAndEpoch) {
        if self.options.reads_what_it_can {
            self.epochs.insert(partition.clone(), position);
        }
    }

    /// Goes back if the leader says that its log is another than the one that was read. Returns whether it says so.
    pub(super) fn follow_divergence(
        &mut self,
        partition: &TopicPartition,
        from: Offset,
        data: &PartitionData<'_>,
    ) -> bool {
        let (epoch, to) = (LeaderEpoch(data.diverging_epoch.epoch), data.diverging_epoch.end_offset);
        if epoch < LeaderEpoch(0) {
            return false;
        }
        // If the log lacks the epoch, the end of an earlier one may lie behind records that were never read.
        let is_exact = self.epochs.remove(partition).is_some_and(|known| known.epoch == epoch);
        if (Offset::ZERO..from).contains(&to) {
            self.positions.insert(partition.clone(), to);
            self.note_epoch(partition, OffsetAndEpoch { offset: to, epoch });
            self.rewound.push(Rewound { partition: partition.clone(), from, to, is_exact });
        }
        true
    }
}
