//! The records of `__share_group_state`: the delivery state of records in share groups.
//!
//! They are framed as in [`groups`](super::groups). A snapshot holds the complete state of a share partition; the
//! updates that follow it, until the next snapshot, what has changed.
//!
//! Source: KIP-932; KIP-1226.

use crate::{
    Message,
    types::{LeaderEpoch, Offset, Str, Timestamp, Uuid},
};

/// Type 0: the complete state of a share partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 0, versions = "0")]
pub struct ShareSnapshotKey<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
}

/// The value of [`ShareSnapshotKey`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 0, versions = "0", flexible = "0+")]
pub struct ShareSnapshotValue {
    /// The number of the snapshot; an update belongs to the snapshot of its epoch.
    pub snapshot_epoch: i32,
    /// How often the state was initialized.
    pub state_epoch: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// Where delivery starts.
    pub start_offset: Offset,
    /// How many records from the start offset on are finished; -1 if unknown.
    #[field(tag = 0, default = -1)]
    pub delivery_complete_count: i32,
    /// When the state was created, in milliseconds since 1970.
    pub create_timestamp: Timestamp,
    /// When the snapshot was written, in milliseconds since 1970.
    pub write_timestamp: Timestamp,
    /// The states of offsets from the start offset on, in ranges.
    pub state_batches: Vec<ShareSnapshotStateBatch>,
}

/// A range of offsets in the same state.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ShareSnapshotStateBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// 0 available, 2 acknowledged, 4 archived.
    pub delivery_state: i8,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}

/// Type 1: a change to the state of a share partition.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 1, versions = "0")]
pub struct ShareUpdateKey<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
}

/// The value of [`ShareUpdateKey`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 1, versions = "0", flexible = "0+")]
pub struct ShareUpdateValue {
    /// The number of the snapshot; an update belongs to the snapshot of its epoch.
    pub snapshot_epoch: i32,
    /// The leader epoch; -1 if unknown.
    pub leader_epoch: LeaderEpoch,
    /// Where delivery starts; -1 if unchanged.
    pub start_offset: Offset,
    /// How many records from the start offset on are finished; -1 if unknown.
    #[field(tag = 0, default = -1)]
    pub delivery_complete_count: i32,
    /// The states of offsets from the start offset on, in ranges.
    pub state_batches: Vec<ShareUpdateStateBatch>,
}

/// A range of offsets in the same state.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ShareUpdateStateBatch {
    /// The first offset.
    pub first_offset: Offset,
    /// The last offset, inclusive.
    pub last_offset: Offset,
    /// 0 available, 2 acknowledged, 4 archived.
    pub delivery_state: i8,
    /// How often the records have been delivered.
    pub delivery_count: i16,
}
