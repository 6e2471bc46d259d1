//! The messages between replicas of the metadata log, as plain values. A driver transports them. It knows the address
//! of the other replica, the cluster id, and which versions of Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and
//! FetchSnapshot the other replica supports.
//!
//! In KRaft, replicas pull: a leader never sends records by itself. A follower fetches from the end of its log, which
//! tells the leader how much it has, and the response contains the next records.
//!
//! Source: Kafka `RaftUtil`, `VoteRequest.json`, `FetchRequest.json`; KIP-595, KIP-853, KIP-996, KIP-1166.

use protocol::{
    ErrorCode,
    types::{BrokerId, LeaderEpoch, Offset},
};

use crate::{
    snapshot::SnapshotId,
    voters::{Endpoint, ReplicaKey, Voter},
};

/// Identifies a request of this replica until it has a response, fails or expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// Identifies a request of another replica, so that the driver can send the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub u64);

/// The receiver of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// A replica with a known controller listener, from the voters or from the leader's announcement: see
    /// [`Raft::endpoints_of`](crate::Raft::endpoints_of).
    Replica(BrokerId),
    /// One of `controller.quorum.bootstrap.servers`, by its position in the list.
    Bootstrap(usize),
}

/// A request from one replica to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Asks for a vote or a pre-vote.
    Vote(Vote),
    /// Announces that the sender leads this epoch. Repeated until the voter fetches.
    BeginQuorumEpoch {
        /// The leader.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The leader's addresses.
        endpoints: Vec<Endpoint>,
        /// The intended receiver.
        voter: ReplicaKey,
    },
    /// Announces that the sender no longer leads this epoch.
    EndQuorumEpoch {
        /// The former leader.
        leader: BrokerId,
        /// Its epoch.
        epoch: LeaderEpoch,
        /// The former leader's addresses.
        endpoints: Vec<Endpoint>,
        /// The other voters, longest log first. They become candidates in this order.
        successors: Vec<ReplicaKey>,
    },
    /// Asks for the records after the end of the replica's log.
    Fetch(Fetch),
    /// Asks for the next piece of a snapshot.
    FetchSnapshot(FetchSnapshot),
    /// Tells the leader that this voter has other addresses than the voters' record says, or supports other levels.
    UpdateVoter {
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The sender.
        voter: Voter,
    },
}

/// A request for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The epoch of the election; for a pre-vote, the current epoch.
    pub epoch: LeaderEpoch,
    /// The candidate.
    pub candidate: ReplicaKey,
    /// The voter.
    pub voter: ReplicaKey,
    /// The epoch of the last record in the candidate's log.
    pub last_epoch: LeaderEpoch,
    /// The end of the candidate's log.
    pub log_end: Offset,
    /// Whether this is a pre-vote, which has no consequences for the voter (KIP-996).
    pub is_pre_vote: bool,
}

/// A request for records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The replica that fetches.
    pub replica: ReplicaKey,
    /// The replica's current epoch.
    pub epoch: LeaderEpoch,
    /// The end of its log. A voter has synced everything below.
    pub offset: Offset,
    /// The epoch of the last record in its log.
    pub last_epoch: LeaderEpoch,
    /// The high watermark that it knows, or -1. A leader that knows a higher one responds at once.
    pub high_watermark: Offset,
    /// How long the leader may wait if there is nothing new.
    pub max_wait_ms: u64,
}

/// A request for a piece of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchSnapshot {
    /// The replica that fetches.
    pub replica: ReplicaKey,
    /// The replica's current epoch.
    pub epoch: LeaderEpoch,
    /// The snapshot.
    pub id: SnapshotId,
    /// The position of the piece in bytes.
    pub position: u64,
}

/// A response. It always contains the current leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// NONE, or the reason for the refusal.
    pub error: ErrorCode,
    /// The current epoch of the responding replica.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if known.
    pub leader: Option<BrokerId>,
    /// The leader's addresses, if known; otherwise empty.
    pub endpoints: Vec<Endpoint>,
    /// The content.
    pub answer: Answer,
}

/// The content of a response in addition to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Nothing: for BeginQuorumEpoch, EndQuorumEpoch and every refusal.
    Heard,
    /// The response to a vote request.
    Vote {
        /// Whether the vote is granted.
        is_granted: bool,
    },
    /// Complete batches from the requested offset on, or nothing if there are none.
    Records {
        /// If the sender's core leaves this empty, its driver reads the log from [`from`](Self::Records::from) on.
        bytes: Vec<u8>,
        /// The requested offset.
        from: Offset,
        /// The leader's high watermark, if it has one.
        high_watermark: Option<Offset>,
    },
    /// The disk has no room for the records or the piece of a snapshot in the response. The driver passes this on
    /// instead, and the replica asks the leader again later.
    NoRoom {
        /// The leader's high watermark, if it has one.
        high_watermark: Option<Offset>,
    },
    /// The logs have diverged. The replica must truncate its log and fetch again.
    Diverging {
        /// The leader's last epoch that is not above the replica's.
        epoch: LeaderEpoch,
        /// The end of that epoch in the leader's log.
        end: Offset,
    },
    /// The log no longer has the requested records. The replica must load this snapshot first.
    Snapshot(SnapshotId),
    /// A piece of a snapshot.
    Part {
        /// The snapshot.
        id: SnapshotId,
        /// The position of the piece in bytes.
        position: u64,
        /// The size of the complete snapshot. Like `bytes`, the leader's driver fills it in.
        size: u64,
        /// The piece.
        bytes: Vec<u8>,
    },
}
