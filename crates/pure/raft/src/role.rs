//! The current role of a replica. Each role has the fields that only it needs. Everything that outlives it (epoch,
//! leader, vote, high watermark) is in [`Raft`](crate::Raft).

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Monotonic, Offset},
};

use crate::{
    message::{Fetch, Token},
    progress::Progress,
    snapshot::SnapshotId,
    voters::{ReplicaKey, Voter, VoterSet},
};

#[derive(Clone, Debug)]
pub(crate) enum Role {
    /// There is no known leader to follow.
    Unattached {
        /// When a voter becomes a candidate.
        until: Monotonic,
    },
    /// Asks whether it would win an election. This is not written to disk and has no consequences for the voters.
    Prospective(Nominee),
    /// Has started an election and voted for itself.
    Candidate(Nominee),
    /// Fetches from a leader.
    Follower(Follower),
    Leader(Leader),
    /// Led this epoch, and no longer leads or votes in it.
    Resigned {
        /// When to become a candidate again; `None` after Shutdown.
        until: Option<Monotonic>,
        /// The voters that still have to learn of the resignation, longest log first.
        unheard: Vec<ReplicaKey>,
        /// All other voters, in the same order.
        successors: Vec<ReplicaKey>,
    },
}

/// A replica that collects votes, including its own.
#[derive(Clone, Debug)]
pub(crate) struct Nominee {
    /// The votes so far.
    pub(crate) votes: SortedMap<BrokerId, bool>,
    /// When it gives up.
    pub(crate) until: Monotonic,
}

impl Nominee {
    pub(crate) fn new(local: BrokerId, until: Monotonic) -> Self {
        Self { votes: SortedMap::from([(local, true)]), until }
    }

    fn count(&self, voters: &VoterSet, is_granted: bool) -> usize {
        voters.iter().filter(|voter| self.votes.get(&voter.key.id) == Some(&is_granted)).count()
    }

    /// Whether a majority has granted its vote.
    pub(crate) fn has_won(&self, voters: &VoterSet) -> bool {
        self.count(voters, true) >= voters.majority()
    }

    /// Whether so many voters have refused that a majority is no longer possible.
    pub(crate) fn has_lost(&self, voters: &VoterSet) -> bool {
        voters.len() - self.count(voters, false) < voters.majority()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Follower {
    /// When a voter without news from the leader assumes that it is dead. From then on, an observer asks other replicas
    /// for the leader.
    pub(crate) until: Monotonic,
    /// When to fetch again after a pause, because the last records did not fit on the disk or were damaged.
    pub(crate) rests_until: Option<Monotonic>,
    /// Whether this leader has answered a fetch in this epoch. Until then, others may have good reasons to ask for a
    /// pre-vote.
    pub(crate) has_fetched: bool,
    /// Whether the leader has announced its resignation.
    pub(crate) has_resigned: bool,
    /// Whether the leader's machine refuses connections: the process has died.
    pub(crate) is_refused: bool,
    /// Whether its log has reached the high watermark of this leader.
    pub(crate) has_caught_up: bool,
    /// When this voter may next send its description to the leader.
    pub(crate) describe_at: Monotonic,
    /// Whether the leader has that description. This matters for configured voters, which the log does not describe:
    /// the leader only keeps their descriptions in memory.
    pub(crate) is_described: bool,
    /// The snapshot that it is fetching.
    pub(crate) snapshot: Option<Download>,
}

/// A snapshot that is being fetched.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Download {
    pub(crate) id: SnapshotId,
    /// The number of bytes received.
    pub(crate) position: u64,
    /// Whether it is complete and only has to be installed.
    pub(crate) is_whole: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// The offset of this epoch's LeaderChange record.
    pub(crate) epoch_start: Offset,
    /// `None` until a record of this epoch is committed; after that, always beyond `epoch_start`.
    pub(crate) high_watermark: Option<Offset>,
    /// The progress of each replica that has fetched in this epoch.
    pub(crate) progress: SortedMap<ReplicaKey, Progress>,
    /// The voters that have fetched since `quorum_until` was last set.
    pub(crate) heard: SortedSet<BrokerId>,
    /// When to resign, unless a majority fetches before that.
    pub(crate) quorum_until: Monotonic,
    /// When to repeat the announcement to voters that do not fetch.
    pub(crate) announce_at: Monotonic,
    /// Fetches that wait for news, and their time limits.
    pub(crate) parked: Vec<Parked>,
    /// How configured voters have described themselves in this epoch. The log can only contain the voters once all of
    /// them have done so.
    pub(crate) described: SortedMap<BrokerId, Voter>,
}

#[derive(Clone, Debug)]
pub(crate) struct Parked {
    pub(crate) token: Token,
    pub(crate) fetch: Fetch,
    pub(crate) until: Monotonic,
}
