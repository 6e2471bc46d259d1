//! The response to DescribeQuorum, from the leader.
//!
//! Source: Kafka `KafkaRaftClient.handleDescribeQuorumRequest`, `RaftUtil`; KIP-595, KIP-836, KIP-853.

use protocol::{
    ErrorCode,
    messages::describe_quorum::{Listener, Node, ReplicaState, ResponsePartitionData},
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp},
};

use super::Raft;
use crate::{progress::Progress, role::Role, voters::ReplicaKey};

/// The progress of another replica; unknown if it has not fetched in this epoch.
fn state(key: ReplicaKey, progress: Option<&Progress>) -> ReplicaState {
    ReplicaState {
        replica_id: key.id,
        replica_directory_id: key.directory_id_or_zero(),
        log_end_offset: progress.map_or(Offset::NONE, |progress| progress.end),
        last_fetch_timestamp: progress.map_or(Timestamp::NONE, |progress| progress.fetched),
        last_caught_up_timestamp: progress.map_or(Timestamp::NONE, |progress| progress.caught_up),
    }
}

impl Raft {
    /// The state of partition 0 of `__cluster_metadata`, or NOT_LEADER_OR_FOLLOWER if this node is not the leader. The
    /// leader always counts as having just fetched.
    #[must_use]
    pub fn describe(&self, now: Timestamp) -> ResponsePartitionData<'static> {
        let Role::Leader(leader) = &self.role else {
            return ResponsePartitionData {
                error_code: ErrorCode::NOT_LEADER_OR_FOLLOWER,
                error_message: Some(Str::EMPTY),
                leader_id: BrokerId(0),
                leader_epoch: LeaderEpoch(0),
                partition_index: 0,
                high_watermark: Offset(0),
                current_voters: Vec::new(),
                observers: Vec::new(),
            };
        };
        let voters = self.voters().iter().map(|voter| match Self::progress_of(leader, voter.key) {
            _ if voter.key.id == self.local().id => ReplicaState {
                replica_id: voter.key.id,
                replica_directory_id: voter.key.directory_id_or_zero(),
                log_end_offset: self.log_end(),
                last_fetch_timestamp: now,
                last_caught_up_timestamp: now,
            },
            progress => state(voter.key, progress),
        });
        let observers = leader.progress.iter().filter(|(key, _)| !self.voters().is_voter(**key));
        ResponsePartitionData {
            partition_index: 0,
            error_code: ErrorCode::NONE,
            error_message: Some(Str::EMPTY),
            leader_id: self.local().id,
            leader_epoch: self.epoch(),
            high_watermark: self.high_watermark().unwrap_or(Offset::NONE),
            current_voters: voters.collect(),
            observers: observers.map(|(key, progress)| state(*key, Some(progress))).collect(),
        }
    }

    /// The voters and their listeners, which DescribeQuorum returns from version 2 on.
    #[must_use]
    pub fn describe_nodes(&self) -> Vec<Node<'static>> {
        let listeners = |voter: &crate::Voter| {
            let endpoints = voter.endpoints.iter();
            let listener = endpoints.map(|e| Listener {
                name: Str::from(e.name.clone()),
                host: Str::from(e.host.clone()),
                port: e.port,
            });
            listener.collect()
        };
        self.voters().iter().map(|voter| Node { node_id: voter.key.id, listeners: listeners(voter) }).collect()
    }
}
