//! The inputs and effects of a replica.

use std::ops::Range;

use protocol::types::{LeaderEpoch, Offset};

use crate::{
    message::{Peer, Request, RequestId, Response, Token},
    snapshot::SnapshotId,
};

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The time of [`Raft::poll_timeout`](super::Raft::poll_timeout) has come. Has no effect at any other time.
    Timeout,
    /// Everything below `next` is synced to disk. This can be less than the last [`Effect::Sync`] asked for, or repeat
    /// an earlier value.
    Synced {
        /// The offset after the last synced record.
        next: Offset,
    },
    /// The controller cannot continue to lead. Ignored if this node no longer leads in `epoch`.
    Resign {
        /// The epoch in which it gave up.
        epoch: LeaderEpoch,
    },
    /// The node is stopping: resign, and do not become a candidate again.
    Shutdown,
    /// A snapshot is complete, has its final name, and is synced.
    Snapshotted {
        /// The snapshot.
        id: SnapshotId,
    },
    /// The start of the log was deleted, because a snapshot covers it.
    Cleaned {
        /// The first remaining offset.
        start: Offset,
    },
    /// A request from another replica. Exactly one [`Effect::Reply`] with this token follows, now or later.
    Asked {
        /// Identifies the request.
        token: Token,
        /// The request.
        request: Request,
    },
    /// The response to an [`Effect::Send`]. A late or repeated one is harmless.
    Answered {
        /// Identifies the request.
        id: RequestId,
        /// The answer.
        response: Response,
    },
    /// An [`Effect::Send`] will get no response, because the connection was lost, or could not be made.
    Unanswered {
        /// Identifies the request.
        id: RequestId,
    },
    /// An [`Effect::Send`] will get no response, because the machine of the other replica refuses connections: the
    /// machine is up, but the process is not.
    Refused {
        /// Identifies the request.
        id: RequestId,
    },
}

/// What to do, in the given order. If an effect fails, the process must end, because the next ones depend on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Replace the content of the file `quorum-state` with this text: write a new file, sync it, rename it, and sync
    /// the directory. Until that is done, do nothing else, and send nothing to other nodes.
    PersistQuorumState(String),
    /// Append these batches to the log. They already have offsets, and the log must keep them. The controller may
    /// replay them once they are written, and may tell others about them once they are committed.
    Append {
        /// The batches' offsets.
        offsets: Range<Offset>,
        /// One record batch or, from a leader, several.
        bytes: Vec<u8>,
    },
    /// Truncate the log; this is the first offset to remove. Undo everything that was replayed from there on.
    Truncate {
        /// The new end of the log.
        to: Offset,
    },
    /// Sync the log at least up to this offset, and confirm it with [`Input::Synced`]. This may happen after later
    /// effects, and one sync may serve several of these.
    Sync {
        /// The offset after the last record to sync.
        next: Offset,
    },
    /// Everything below the high watermark is committed: it cannot be lost, and may be returned to clients.
    Committed {
        /// The offset after the last committed record. Never decreases within an epoch.
        high_watermark: Offset,
    },
    /// This node leads, and everything from earlier epochs is committed. The controller can start once it has replayed
    /// the log up to the start of this epoch. Sent once per epoch, right after the first [`Effect::Committed`].
    BecameLeader {
        /// The epoch for proposals.
        epoch: LeaderEpoch,
    },
    /// This node no longer leads. Records that it appended but that were not committed may or may not survive. So the
    /// controller must discard its state, and load it again before it leads again.
    Resigned {
        /// The epoch that ended.
        epoch: LeaderEpoch,
    },
    /// The log is no longer [partly read](crate::ControlState::on_partly_read), also at the next start.
    WhollyRead,
    /// This replica has [recovered](crate::start), and counts like any other from its next start on.
    Recovered,
    /// The records that this replica had [lost](super::Loss) are replaced and synced: delete the salvage.
    Repaired,
    /// Write a snapshot of the committed records soon ([`Raft::snapshot`](super::Raft::snapshot)), and then send
    /// [`Input::Snapshotted`]. This is not repeated until the same amount has been written again.
    SnapshotNeeded,
    /// Send a request to another replica, and return [`Input::Answered`] or [`Input::Unanswered`].
    Send {
        /// Identifies the request.
        id: RequestId,
        /// The receiver.
        to: Peer,
        /// The request.
        request: Request,
    },
    /// Respond to another replica. If the response contains records or a piece of a snapshot, read the bytes now.
    Reply {
        /// Identifies the request.
        token: Token,
        /// The response.
        response: Response,
    },
    /// Write a piece of a snapshot from the leader to the temporary file.
    SnapshotPart {
        /// The snapshot.
        id: SnapshotId,
        /// The position of the piece in bytes.
        position: u64,
        /// The piece.
        bytes: Vec<u8>,
    },
    /// The snapshot is complete: give it its final name, start the log again at its end, and call
    /// [`Raft::install`](super::Raft::install). The replica fetches nothing until then.
    SnapshotComplete {
        /// The snapshot.
        id: SnapshotId,
    },
    /// Stop the node, and do not start it again on this log: it was formatted to found a cluster that exists already.
    ClusterExists,
    /// Stop the node: a leader and this replica disagree about committed records. Continuing would hide that records
    /// are lost.
    Halt {
        /// An explanation for people.
        reason: String,
    },
}
