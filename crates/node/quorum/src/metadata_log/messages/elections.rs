//! The requests that settle who leads the metadata log: Vote, BeginQuorumEpoch and EndQuorumEpoch.

use metadata::topic_name::CLUSTER_METADATA;
use protocol::{
    ErrorCode,
    messages::{
        begin_quorum_epoch::{self, BeginQuorumEpochRequest, BeginQuorumEpochResponse},
        end_quorum_epoch::{self, EndQuorumEpochRequest, EndQuorumEpochResponse},
        vote,
    },
    types::{BrokerId, LeaderEpoch, Str, Uuid},
};
use raft::{
    Endpoint, ReplicaKey,
    message::{Answer, Request, Response, Vote},
};

use super::{LocalReplica, RequestOrigin, leader_id, only, refused};

/// The partition in a request or response, if it is the metadata log's, and the only one.
macro_rules! metadata_partition {
    ($message:ident) => {
        only(&$message.topics)
            .filter(|topic| topic.topic_name == CLUSTER_METADATA)
            .and_then(|topic| only(&topic.partitions))
            .filter(|partition| partition.partition_index == 0)
    };
}

/// The responses of the three APIs differ only in the vote. From version 1 on, they contain the leader's address.
macro_rules! responses {
    ($module:ident: $response:ident, $write:ident, $read:ident, $($answer:tt)*) => {
        impl RequestOrigin {
            /// Converts the response.
            #[must_use]
            pub fn $write(&self, response: &Response) -> $module::$response<'static> {
                let partition = responses!(@write response, $module::ResponsePartitionData {
                    partition_index: 0,
                    error_code: response.error,
                    leader_id: leader_id(response),
                    leader_epoch: response.epoch,
                }, $($answer)*);
                let topic = $module::ResponseTopicData {
                    topic_name: CLUSTER_METADATA.into(),
                    partitions: vec![partition],
                };
                let address = self.leader_address(response, 1);
                let node = address.map(|(node_id, host, port)| $module::NodeEndpoint { node_id, host, port });
                $module::$response {
                    error_code: ErrorCode::NONE,
                    topics: vec![topic],
                    node_endpoints: node.into_iter().collect(),
                }
            }
        }

        impl LocalReplica {
            /// Reads a response. `None` if it is about something else.
            pub(super) fn $read(&self, response: &$module::$response<'_>) -> Option<Response> {
                if response.error_code != ErrorCode::NONE {
                    return Some(refused(response.error_code));
                }
                let partition = metadata_partition!(response)?;
                let nodes = response.node_endpoints.iter();
                let nodes = nodes.map(|node| (node.node_id, node.host.to_text().into_owned(), node.port));
                let answer = match partition.error_code {
                    ErrorCode::NONE => responses!(@read partition, $($answer)*),
                    _ => Answer::Heard,
                };
                let leader = (partition.leader_id, partition.leader_epoch);
                Some(self.response(partition.error_code, leader, nodes, answer))
            }
        }
    };
    (@write $response:ident, $module:ident::$data:ident { $($fields:tt)* }, heard) => {
        $module::$data { $($fields)* }
    };
    (@write $response:ident, $module:ident::$data:ident { $($fields:tt)* }, vote) => {
        $module::$data { vote_granted: $response.answer == Answer::Vote { is_granted: true }, $($fields)* }
    };
    (@read $partition:ident, heard) => { Answer::Heard };
    (@read $partition:ident, vote) => { Answer::Vote { is_granted: $partition.vote_granted } };
}

responses!(vote: VoteResponse, vote, read_vote_response, vote);
responses!(begin_quorum_epoch: BeginQuorumEpochResponse, begin_quorum_epoch, read_begin_quorum_epoch_response, heard);
responses!(end_quorum_epoch: EndQuorumEpochResponse, end_quorum_epoch, read_end_quorum_epoch_response, heard);

pub(super) fn read_endpoint(name: &Str<'_>, host: &Str<'_>, port: u16) -> Endpoint {
    Endpoint { name: name.to_text().into_owned(), host: host.to_text().into_owned(), port }
}

impl LocalReplica {
    /// The node that a request is meant for.
    fn receiver(&self, id: BrokerId, directory_id: Uuid) -> ReplicaKey {
        if id.0 < 0 { ReplicaKey { id: self.node_id, directory_id: None } } else { ReplicaKey::new(id, directory_id) }
    }

    pub(super) fn vote(&self, vote: &Vote) -> vote::VoteRequest<'static> {
        let partition = vote::RequestPartitionData {
            partition_index: 0,
            replica_epoch: vote.epoch.0,
            replica_id: vote.candidate.id,
            replica_directory_id: vote.candidate.directory_id_or_zero(),
            voter_directory_id: vote.voter.directory_id_or_zero(),
            last_offset_epoch: vote.last_epoch.0,
            last_offset: vote.log_end,
            pre_vote: vote.is_pre_vote,
        };
        let topic = vote::RequestTopicData { topic_name: CLUSTER_METADATA.into(), partitions: vec![partition] };
        vote::VoteRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            voter_id: vote.voter.id,
            topics: vec![topic],
        }
    }

    /// Reads a Vote.
    ///
    /// # Errors
    /// The response that refuses it.
    pub fn read_vote(&self, request: &vote::VoteRequest<'_>) -> Result<Request, vote::VoteResponse<'static>> {
        let refuse = |error_code| vote::VoteResponse { error_code, ..Default::default() };
        let partition = self.check(request.cluster_id.as_ref(), metadata_partition!(request)).map_err(refuse)?;
        Ok(Request::Vote(Vote {
            epoch: LeaderEpoch(partition.replica_epoch),
            candidate: ReplicaKey::new(partition.replica_id, partition.replica_directory_id),
            voter: self.receiver(request.voter_id, partition.voter_directory_id),
            last_epoch: LeaderEpoch(partition.last_offset_epoch),
            log_end: partition.last_offset,
            is_pre_vote: partition.pre_vote,
        }))
    }

    pub(super) fn begin_quorum_epoch(
        &self,
        leader_id: BrokerId,
        leader_epoch: LeaderEpoch,
        endpoints: &[Endpoint],
        voter: ReplicaKey,
    ) -> BeginQuorumEpochRequest<'static> {
        let partition = begin_quorum_epoch::RequestPartitionData {
            partition_index: 0,
            voter_directory_id: voter.directory_id_or_zero(),
            leader_id,
            leader_epoch,
        };
        let endpoint = |endpoint: &Endpoint| begin_quorum_epoch::LeaderEndpoint {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
        };
        BeginQuorumEpochRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            voter_id: voter.id,
            topics: vec![begin_quorum_epoch::RequestTopicData {
                topic_name: CLUSTER_METADATA.into(),
                partitions: vec![partition],
            }],
            leader_endpoints: endpoints.iter().map(endpoint).collect(),
        }
    }

    /// Reads a BeginQuorumEpoch.
    ///
    /// # Errors
    /// The response that refuses it.
    pub fn read_begin_quorum_epoch(
        &self,
        request: &BeginQuorumEpochRequest<'_>,
    ) -> Result<Request, BeginQuorumEpochResponse<'static>> {
        let refuse = |error_code| BeginQuorumEpochResponse { error_code, ..Default::default() };
        let partition = self.check(request.cluster_id.as_ref(), metadata_partition!(request)).map_err(refuse)?;
        let endpoints = request.leader_endpoints.iter();
        Ok(Request::BeginQuorumEpoch {
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            endpoints: endpoints.map(|endpoint| read_endpoint(&endpoint.name, &endpoint.host, endpoint.port)).collect(),
            voter: self.receiver(request.voter_id, partition.voter_directory_id),
        })
    }

    pub(super) fn end_quorum_epoch(
        &self,
        leader_id: BrokerId,
        leader_epoch: LeaderEpoch,
        endpoints: &[Endpoint],
        successors: &[ReplicaKey],
    ) -> EndQuorumEpochRequest<'static> {
        let candidate = |key: &ReplicaKey| end_quorum_epoch::ReplicaInfo {
            candidate_id: key.id,
            candidate_directory_id: key.directory_id_or_zero(),
        };
        let partition = end_quorum_epoch::RequestPartitionData {
            partition_index: 0,
            leader_id,
            leader_epoch,
            preferred_successors: successors.iter().map(|key| key.id.0).collect(),
            preferred_candidates: successors.iter().map(candidate).collect(),
        };
        let endpoint = |endpoint: &Endpoint| end_quorum_epoch::LeaderEndpoint {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
        };
        EndQuorumEpochRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            topics: vec![end_quorum_epoch::RequestTopicData {
                topic_name: CLUSTER_METADATA.into(),
                partitions: vec![partition],
            }],
            leader_endpoints: endpoints.iter().map(endpoint).collect(),
        }
    }

    /// Reads an EndQuorumEpoch.
    ///
    /// # Errors
    /// The response that refuses it.
    pub fn read_end_quorum_epoch(
        &self,
        request: &EndQuorumEpochRequest<'_>,
    ) -> Result<Request, EndQuorumEpochResponse<'static>> {
        let refuse = |error_code| EndQuorumEpochResponse { error_code, ..Default::default() };
        let partition = self.check(request.cluster_id.as_ref(), metadata_partition!(request)).map_err(refuse)?;
        // Version 0 names the successors only by their node ids.
        let by_node = partition.preferred_successors.iter();
        let by_node = by_node.map(|id| ReplicaKey { id: BrokerId(*id), directory_id: None });
        let by_directory = partition.preferred_candidates.iter();
        let by_directory = by_directory.map(|key| ReplicaKey::new(key.candidate_id, key.candidate_directory_id));
        let endpoints = request.leader_endpoints.iter();
        Ok(Request::EndQuorumEpoch {
            leader: partition.leader_id,
            epoch: partition.leader_epoch,
            endpoints: endpoints.map(|endpoint| read_endpoint(&endpoint.name, &endpoint.host, endpoint.port)).collect(),
            successors: if partition.preferred_candidates.is_empty() {
                by_node.collect()
            } else {
                by_directory.collect()
            },
        })
    }
}
