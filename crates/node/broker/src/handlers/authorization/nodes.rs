//! Requests that only other nodes send: they need the right for cluster actions.

use metadata::{
    authorizer::Operation::{Alter, ClusterAction},
    controller::Refuse,
};
use protocol::{
    ErrorCode,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse},
        allocate_producer_ids::{AllocateProducerIdsRequest, AllocateProducerIdsResponse},
        alter_partition::{AlterPartitionRequest, AlterPartitionResponse},
        assign_replicas_to_dirs::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse},
        begin_quorum_epoch::{BeginQuorumEpochRequest, BeginQuorumEpochResponse},
        broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
        broker_registration::{BrokerRegistrationRequest, BrokerRegistrationResponse},
        controller_registration::{ControllerRegistrationRequest, ControllerRegistrationResponse},
        delete_share_group_state as delete,
        end_quorum_epoch::{EndQuorumEpochRequest, EndQuorumEpochResponse},
        fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse},
        initialize_share_group_state as initialize, read_share_group_state as read,
        read_share_group_state_summary as summary,
        remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse},
        update_raft_voter::{UpdateRaftVoterRequest, UpdateRaftVoterResponse},
        vote::{VoteRequest, VoteResponse},
        write_share_group_state as write,
    },
};

use super::{Authorization, AuthorizationContext, Authorize, whole};

const REFUSED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;

whole! {
    VoteRequest<'_> => VoteResponse<'static>: CLUSTER_AUTHORIZATION_FAILED, |_, by| by.may_cluster(ClusterAction);
    BeginQuorumEpochRequest<'_> => BeginQuorumEpochResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    EndQuorumEpochRequest<'_> => EndQuorumEpochResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    FetchSnapshotRequest<'_> => FetchSnapshotResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    UpdateRaftVoterRequest<'_> => UpdateRaftVoterResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    AllocateProducerIdsRequest => AllocateProducerIdsResponse: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    AlterPartitionRequest => AlterPartitionResponse: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    AssignReplicasToDirsRequest => AssignReplicasToDirsResponse: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    BrokerHeartbeatRequest => BrokerHeartbeatResponse: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    BrokerRegistrationRequest<'_> => BrokerRegistrationResponse: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
    ControllerRegistrationRequest<'_> => ControllerRegistrationResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(ClusterAction);
}

/// A controller that joins the quorum by itself asks for that in its own name.
macro_rules! voters {
    ($($request:ident => $response:ident;)*) => {$(
        impl Authorize<$response<'static>> for $request<'_> {
            fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, $response<'static>> {
                match by.is_controller && by.is_node() || by.may_cluster(Alter) {
                    true => Authorization::Allowed(self),
                    false => Authorization::Denied(self.refuse(REFUSED, REFUSED.message())),
                }
            }
        }
    )*};
}

voters! {
    AddRaftVoterRequest => AddRaftVoterResponse;
    RemoveRaftVoterRequest => RemoveRaftVoterResponse;
}

macro_rules! share_states {
    ($($module:ident: $request:ident => $response:ident, $result:ident;)*) => {$(
        // Results to reading have more fields than those to writing.
        #[allow(clippy::needless_update)]
        impl Authorize<$module::$response<'static>> for $module::$request<'_> {
            fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, $module::$response<'static>> {
                if by.may_cluster(ClusterAction) {
                    return Authorization::Allowed(self);
                }
                let results = self.topics.iter().map(|topic| $module::$result {
                    topic_id: topic.topic_id,
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|of| $module::PartitionResult {
                            partition: of.partition,
                            error_code: REFUSED,
                            error_message: Some(REFUSED.message().into()),
                            ..Default::default()
                        })
                        .collect(),
                });
                Authorization::Denied($module::$response { results: results.collect() })
            }
        }
    )*};
}

share_states! {
    initialize: InitializeShareGroupStateRequest => InitializeShareGroupStateResponse, InitializeStateResult;
    read: ReadShareGroupStateRequest => ReadShareGroupStateResponse, ReadStateResult;
    write: WriteShareGroupStateRequest => WriteShareGroupStateResponse, WriteStateResult;
    delete: DeleteShareGroupStateRequest => DeleteShareGroupStateResponse, DeleteStateResult;
    summary: ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, ReadStateSummaryResult;
}
