//! Answers requests that the controller refuses as a whole: everything that a request names gets the same error.
//!
//! Source: Kafka `AbstractRequest.getErrorResponse`.

use protocol::{
    ErrorCode,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse},
        allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
        alter_configs::{AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse},
        alter_partition::{AlterPartitionRequest, AlterPartitionResponse},
        alter_partition_reassignments::{
            AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartitionResponse,
            ReassignableTopicResponse,
        },
        assign_replicas_to_dirs::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse},
        broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
        broker_registration::{BrokerRegistrationRequest, BrokerRegistrationResponse},
        controller_registration::{ControllerRegistrationRequest, ControllerRegistrationResponse},
        create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult},
        create_topics::{CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse},
        delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse},
        describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse},
        elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult},
        incremental_alter_configs::{self, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
        list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse},
        remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse},
        unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse},
        unregister_controller::{UnregisterControllerRequest, UnregisterControllerResponse},
        update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse},
    },
    types::{Str, Uuid},
};

use super::Outcome;

/// A request that can be refused as a whole.
pub trait Refuse {
    /// Its response.
    type Response;

    /// The answer with this error for everything that the request names. Responses between nodes only have the code.
    fn refuse(&self, error: ErrorCode, message: &str) -> Self::Response;

    /// A decision that changes nothing, with this answer.
    fn refused(&self, error: ErrorCode, message: &str) -> Outcome<Self::Response> {
        Outcome::atomic(Vec::new(), self.refuse(error, message))
    }
}

pub(super) fn text(message: &str) -> Option<Str<'static>> {
    Some(message.to_owned().into())
}

impl Refuse for CreateTopicsRequest<'_> {
    type Response = CreateTopicsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let topics = self.topics.iter().map(|topic| CreatableTopicResult {
            name: topic.name.clone().into_owned(),
            error_code,
            error_message: text(message),
            ..CreatableTopicResult::default()
        });
        CreateTopicsResponse { topics: topics.collect(), ..CreateTopicsResponse::default() }
    }
}

impl Refuse for DeleteTopicsRequest<'_> {
    type Response = DeleteTopicsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let refused = |name: Option<&Str<'_>>, topic_id| DeletableTopicResult {
            name: name.map(|name| name.clone().into_owned()),
            topic_id,
            error_code,
            error_message: text(message),
        };
        let names = self.topic_names.iter().map(|name| refused(Some(name), Uuid::ZERO));
        let topics = self.topics.iter().map(|topic| refused(topic.name.as_ref(), topic.topic_id));
        DeleteTopicsResponse { responses: names.chain(topics).collect(), ..DeleteTopicsResponse::default() }
    }
}

impl Refuse for CreatePartitionsRequest<'_> {
    type Response = CreatePartitionsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let results = self.topics.iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name.clone().into_owned(),
            error_code,
            error_message: text(message),
        });
        CreatePartitionsResponse { results: results.collect(), ..CreatePartitionsResponse::default() }
    }
}

impl Refuse for AlterConfigsRequest<'_> {
    type Response = AlterConfigsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let responses = self.resources.iter().map(|resource| AlterConfigsResourceResponse {
            error_code,
            error_message: text(message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone().into_owned(),
        });
        AlterConfigsResponse { responses: responses.collect(), ..AlterConfigsResponse::default() }
    }
}

impl Refuse for IncrementalAlterConfigsRequest<'_> {
    type Response = IncrementalAlterConfigsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let responses = self.resources.iter().map(|resource| incremental_alter_configs::AlterConfigsResourceResponse {
            error_code,
            error_message: text(message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone().into_owned(),
        });
        IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }
}

impl Refuse for AlterPartitionReassignmentsRequest<'_> {
    type Response = AlterPartitionReassignmentsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let responses = self.topics.iter().map(|topic| ReassignableTopicResponse {
            name: topic.name.clone().into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code,
                    error_message: text(message),
                })
                .collect(),
        });
        AlterPartitionReassignmentsResponse {
            error_code,
            error_message: text(message),
            responses: responses.collect(),
            ..AlterPartitionReassignmentsResponse::default()
        }
    }
}

impl Refuse for ElectLeadersRequest<'_> {
    type Response = ElectLeadersResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let topics = self.topic_partitions.iter().flatten().map(|topic| ReplicaElectionResult {
            topic: topic.topic.clone().into_owned(),
            partition_result: topic
                .partitions
                .iter()
                .map(|&partition_id| PartitionResult { partition_id, error_code, error_message: text(message) })
                .collect(),
        });
        ElectLeadersResponse { error_code, replica_election_results: topics.collect(), throttle_time_ms: 0 }
    }
}

impl Refuse for UnregisterBrokerRequest {
    type Response = UnregisterBrokerResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        UnregisterBrokerResponse { error_code, error_message: text(message), throttle_time_ms: 0 }
    }
}

impl Refuse for UnregisterControllerRequest {
    type Response = UnregisterControllerResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        UnregisterControllerResponse { error_code, error_message: text(message), throttle_time_ms: 0 }
    }
}

impl Refuse for UpdateFeaturesRequest<'_> {
    type Response = UpdateFeaturesResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        UpdateFeaturesResponse { error_code, error_message: text(message), ..UpdateFeaturesResponse::default() }
    }
}

impl Refuse for ControllerRegistrationRequest<'_> {
    type Response = ControllerRegistrationResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        ControllerRegistrationResponse { error_code, error_message: text(message), throttle_time_ms: 0 }
    }
}

impl Refuse for ListPartitionReassignmentsRequest<'_> {
    type Response = ListPartitionReassignmentsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        ListPartitionReassignmentsResponse {
            error_code,
            error_message: text(message),
            ..ListPartitionReassignmentsResponse::default()
        }
    }
}

impl Refuse for DescribeQuorumRequest<'_> {
    type Response = DescribeQuorumResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        DescribeQuorumResponse { error_code, error_message: text(message), ..DescribeQuorumResponse::default() }
    }
}

impl Refuse for AddRaftVoterRequest<'_> {
    type Response = AddRaftVoterResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        AddRaftVoterResponse { error_code, error_message: text(message), throttle_time_ms: 0 }
    }
}

impl Refuse for RemoveRaftVoterRequest<'_> {
    type Response = RemoveRaftVoterResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        RemoveRaftVoterResponse { error_code, error_message: text(message), throttle_time_ms: 0 }
    }
}

impl Refuse for BrokerRegistrationRequest<'_> {
    type Response = BrokerRegistrationResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        BrokerRegistrationResponse { error_code, ..BrokerRegistrationResponse::default() }
    }
}

impl Refuse for BrokerHeartbeatRequest {
    type Response = BrokerHeartbeatResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        BrokerHeartbeatResponse { error_code, ..BrokerHeartbeatResponse::default() }
    }
}

impl Refuse for AlterPartitionRequest {
    type Response = AlterPartitionResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        AlterPartitionResponse { error_code, ..AlterPartitionResponse::default() }
    }
}

impl Refuse for AllocateProducerIdsRequest {
    type Response = AllocateProducerIdsResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        AllocateProducerIdsResponse { error_code, ..AllocateProducerIdsResponse::default() }
    }
}

impl Refuse for AssignReplicasToDirsRequest {
    type Response = AssignReplicasToDirsResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        AssignReplicasToDirsResponse { error_code, ..AssignReplicasToDirsResponse::default() }
    }
}
