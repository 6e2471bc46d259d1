//! Requests about the cluster as a whole, and those that are open to all.

use metadata::{
    authorizer::{
        Operation::{Alter, AlterConfigs, Describe, DescribeConfigs},
        Resource,
    },
    controller::Refuse,
};
use protocol::{
    ErrorCode,
    messages::{
        alter_client_quotas::{AlterClientQuotasRequest, AlterClientQuotasResponse},
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse},
        alter_replica_log_dirs::{
            AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
            AlterReplicaLogDirsResponse,
        },
        alter_user_scram_credentials::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse},
        api_versions::{ApiVersionsRequest, ApiVersionsResponse},
        create_acls::{CreateAclsRequest, CreateAclsResponse},
        create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse},
        delete_acls::{DeleteAclsRequest, DeleteAclsResponse},
        describe_acls::{DescribeAclsRequest, DescribeAclsResponse},
        describe_client_quotas::{DescribeClientQuotasRequest, DescribeClientQuotasResponse},
        describe_cluster::{DescribeClusterRequest, DescribeClusterResponse},
        describe_configs::DescribeConfigsRequest,
        describe_delegation_token::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse},
        describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse},
        describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse},
        describe_topic_partitions::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse},
        describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse},
        elect_leaders::{ElectLeadersRequest, ElectLeadersResponse},
        expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse},
        get_telemetry_subscriptions::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse},
        list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse},
        list_partition_reassignments::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse},
        metadata::{MetadataRequest, MetadataResponse},
        push_telemetry::{PushTelemetryRequest, PushTelemetryResponse},
        renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse},
        sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse},
        sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse},
        unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse},
        unregister_controller::{UnregisterControllerRequest, UnregisterControllerResponse},
        update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse},
    },
};
use server_common::EncodedList;

use super::{Authorization, AuthorizationContext, Authorize, open, whole};

const REFUSED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;

open! {
    ApiVersionsRequest<'_> => ApiVersionsResponse<'static>;
    SaslHandshakeRequest<'_> => SaslHandshakeResponse<'static>;
    SaslAuthenticateRequest<'_> => SaslAuthenticateResponse<'static>;
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse<'static>;
    PushTelemetryRequest<'_> => PushTelemetryResponse;
    // These depend on the login first.
    CreateDelegationTokenRequest<'_> => CreateDelegationTokenResponse<'static>;
    RenewDelegationTokenRequest<'_> => RenewDelegationTokenResponse;
    ExpireDelegationTokenRequest<'_> => ExpireDelegationTokenResponse;
    DescribeDelegationTokenRequest<'_> => DescribeDelegationTokenResponse<'static>;
    // These report on each topic or resource, or for all that the client may see.
    MetadataRequest<'_> => MetadataResponse<'static>;
    DescribeTopicPartitionsRequest<'_> => DescribeTopicPartitionsResponse<'static>;
    DescribeConfigsRequest<'_> => EncodedList;
}

whole! {
    DescribeAclsRequest<'_> => DescribeAclsResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(Describe);
    DescribeUserScramCredentialsRequest<'_> => DescribeUserScramCredentialsResponse<'static>:
        CLUSTER_AUTHORIZATION_FAILED, |_, by| by.may_cluster(Describe);
    ListConfigResourcesRequest => ListConfigResourcesResponse<'static>: CLUSTER_AUTHORIZATION_FAILED,
        |_, by| by.may_cluster(DescribeConfigs);
}

impl Authorize<DescribeClientQuotasResponse<'static>> for DescribeClientQuotasRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, DescribeClientQuotasResponse<'static>> {
        match by.may_cluster(DescribeConfigs) {
            true => Authorization::Allowed(self),
            false => Authorization::Denied(DescribeClientQuotasResponse {
                error_code: REFUSED,
                error_message: Some(REFUSED.message().into()),
                entries: None,
                throttle_time_ms: 0,
            }),
        }
    }
}

/// Requests to the active controller that change or show the whole cluster.
macro_rules! forwarded {
    ($($request:ty => $response:ty: $operation:ident;)*) => {$(
        impl Authorize<$response> for $request {
            fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, $response> {
                match by.may_cluster($operation) {
                    true => Authorization::Allowed(self),
                    false => Authorization::Denied(self.refuse(REFUSED, REFUSED.message())),
                }
            }
        }
    )*};
}

forwarded! {
    AlterClientQuotasRequest<'_> => AlterClientQuotasResponse<'static>: AlterConfigs;
    AlterPartitionReassignmentsRequest<'_> => AlterPartitionReassignmentsResponse<'static>: Alter;
    AlterUserScramCredentialsRequest<'_> => AlterUserScramCredentialsResponse<'static>: Alter;
    CreateAclsRequest<'_> => CreateAclsResponse<'static>: Alter;
    DeleteAclsRequest<'_> => DeleteAclsResponse<'static>: Alter;
    DescribeQuorumRequest<'_> => DescribeQuorumResponse<'static>: Describe;
    ListPartitionReassignmentsRequest<'_> => ListPartitionReassignmentsResponse<'static>: Describe;
    UnregisterBrokerRequest => UnregisterBrokerResponse<'static>: Alter;
    UnregisterControllerRequest => UnregisterControllerResponse<'static>: Alter;
    UpdateFeaturesRequest<'_> => UpdateFeaturesResponse<'static>: Alter;
}

impl Authorize<ElectLeadersResponse<'static>> for ElectLeadersRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, ElectLeadersResponse<'static>> {
        if by.may_cluster(Alter) {
            return Authorization::Allowed(self);
        }
        let mut response = self.refuse(REFUSED, REFUSED.message());
        // Version 0 has no error for the whole response.
        if by.version == 0 {
            response.error_code = ErrorCode::NONE;
        }
        Authorization::Denied(response)
    }
}

impl Authorize<DescribeClusterResponse<'static>> for DescribeClusterRequest {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, DescribeClusterResponse<'static>> {
        if by.is_controller && !by.may_cluster(Alter) {
            let error_message = Some(REFUSED.message().into());
            return Authorization::Denied(DescribeClusterResponse {
                error_code: REFUSED,
                error_message,
                ..Default::default()
            });
        }
        if !self.include_cluster_authorized_operations {
            return Authorization::Allowed(self);
        }
        let (permissions, may_describe) = (by.permissions.clone(), by.may_cluster(Describe));
        let add = move |mut response: DescribeClusterResponse<'static>| {
            let all = if may_describe { response.cluster_authorized_operations } else { 0 };
            response.cluster_authorized_operations = permissions.operations(Resource::CLUSTER, all);
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}

impl Authorize<DescribeLogDirsResponse<'static>> for DescribeLogDirsRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, DescribeLogDirsResponse<'static>> {
        if by.may_cluster(Describe) {
            return Authorization::Allowed(self);
        }
        // Before version 3, an empty response has to signal the error.
        let error_code = if by.version >= 3 { REFUSED } else { ErrorCode::NONE };
        Authorization::Denied(DescribeLogDirsResponse { error_code, ..DescribeLogDirsResponse::default() })
    }
}

impl Authorize<AlterReplicaLogDirsResponse<'static>> for AlterReplicaLogDirsRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, AlterReplicaLogDirsResponse<'static>> {
        if by.may_cluster(Alter) {
            return Authorization::Allowed(self);
        }
        let topics = self.dirs.iter().flat_map(|dir| &dir.topics);
        let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
            topic_name: topic.name.clone().into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|&partition_index| AlterReplicaLogDirPartitionResult { partition_index, error_code: REFUSED })
                .collect(),
        });
        Authorization::Denied(AlterReplicaLogDirsResponse { results: results.collect(), throttle_time_ms: 0 })
    }
}
