//! Requests of producers with transactions, and about them.

use metadata::{
    authorizer::{
        Operation::{Alter, ClusterAction, Describe, IdempotentWrite, Read, TwoPhaseCommit, Write},
        Resource,
    },
    topic_name,
};
use protocol::{
    ErrorCode,
    messages::{
        add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse},
        add_partitions_to_txn::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
            AddPartitionsToTxnTopicResult,
        },
        describe_transactions::{DescribeTransactionsRequest, DescribeTransactionsResponse, TransactionState},
        end_txn::{EndTxnRequest, EndTxnResponse},
        init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
        list_transactions::{ListTransactionsRequest, ListTransactionsResponse},
        txn_offset_commit::{
            TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
        write_txn_markers::{
            WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
            WriteTxnMarkersRequest, WriteTxnMarkersResponse,
        },
    },
};

use super::{Authorization, AuthorizationContext, Authorize, part, take_failed, take_refused, whole};
use crate::handlers::init_producer_id;

const REFUSED: ErrorCode = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;

impl Authorize<InitProducerIdResponse> for InitProducerIdRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, InitProducerIdResponse> {
        let refused = |error_code| Authorization::Denied(init_producer_id::refused(error_code));
        match &self.transactional_id {
            Some(id) if !by.may_transact(Write, id) => refused(REFUSED),
            Some(id) if self.enable2_pc && !by.may_transact(TwoPhaseCommit, id) => refused(REFUSED),
            // Apache Kafka does not log this denial. We do, so that operators can find it.
            None if !by.is_authorized(IdempotentWrite, Resource::CLUSTER)
                && !by.may_write_anywhere()
                && !by.authorize(Write, Resource::topic("*")) =>
            {
                refused(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
            }
            _ => Authorization::Allowed(self),
        }
    }
}

impl Authorize<AddPartitionsToTxnResponse<'static>> for AddPartitionsToTxnRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, AddPartitionsToTxnResponse<'static>> {
        if by.version >= 4 {
            if by.may_cluster(ClusterAction) {
                return Authorization::Allowed(self);
            }
            let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
            return Authorization::Denied(AddPartitionsToTxnResponse { error_code, ..Default::default() });
        }
        let may_transact = by.may_transact(Write, &self.v3_and_below_transactional_id);
        let may = |name| !topic_name::is_internal(&protocol::types::Str::to_text(name)) && by.may_topic(Write, name);
        let topics = &self.v3_and_below_topics;
        let allowed: Vec<bool> = topics.iter().map(|topic| may_transact && may(&topic.name)).collect();
        if allowed.iter().all(|allowed| *allowed) {
            return Authorization::Allowed(self);
        }
        // If one topic is refused, none is added.
        let results = topics.iter().zip(allowed).map(|(topic, is_allowed)| {
            let partition_error_code = match (may_transact, is_allowed) {
                (false, _) => REFUSED,
                (true, true) => ErrorCode::OPERATION_NOT_ATTEMPTED,
                (true, false) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            };
            let partitions = topic.partitions.iter();
            let result = |&partition_index| AddPartitionsToTxnPartitionResult { partition_index, partition_error_code };
            AddPartitionsToTxnTopicResult {
                name: topic.name.clone().into_owned(),
                results_by_partition: partitions.map(result).collect(),
            }
        });
        let results_by_topic_v3_and_below = results.collect();
        Authorization::Denied(AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() })
    }
}

impl Authorize<AddOffsetsToTxnResponse> for AddOffsetsToTxnRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, AddOffsetsToTxnResponse> {
        let refused = |error_code| Authorization::Denied(AddOffsetsToTxnResponse { error_code, throttle_time_ms: 0 });
        if !by.may_transact(Write, &self.transactional_id) {
            return refused(REFUSED);
        }
        match by.may_group(Read, &self.group_id) {
            true => Authorization::Allowed(self),
            false => refused(ErrorCode::GROUP_AUTHORIZATION_FAILED),
        }
    }
}

whole! {
    EndTxnRequest<'_> => EndTxnResponse: TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        |request, by| by.may_transact(Write, &request.transactional_id);
}

impl Authorize<WriteTxnMarkersResponse<'static>> for WriteTxnMarkersRequest<'_> {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, WriteTxnMarkersResponse<'static>> {
        if by.is_authorized(Alter, Resource::CLUSTER) || by.may_cluster(ClusterAction) {
            return Authorization::Allowed(self);
        }
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        let markers = self.markers.iter().map(|marker| WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: marker
                .topics
                .iter()
                .map(|topic| WritableTxnMarkerTopicResult {
                    name: topic.name.clone().into_owned(),
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|&partition_index| WritableTxnMarkerPartitionResult { partition_index, error_code })
                        .collect(),
                })
                .collect(),
        });
        Authorization::Denied(WriteTxnMarkersResponse { markers: markers.collect() })
    }
}

impl Authorize<TxnOffsetCommitResponse<'static>> for TxnOffsetCommitRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, TxnOffsetCommitResponse<'static>> {
        let code = if !by.may_transact(Write, &self.transactional_id) {
            Some(REFUSED)
        } else if !by.may_group(Read, &self.group_id) {
            Some(ErrorCode::GROUP_AUTHORIZATION_FAILED)
        } else {
            None
        };
        let check = |topic: &TxnOffsetCommitRequestTopic<'_>| match code {
            Some(code) => Err(code),
            None => by.check_named(Read, &topic.name, topic.topic_id, coordinator::group::TXN_TOPIC_IDS_SINCE),
        };
        let refused = take_failed(&mut self.topics, check);
        let refused = refused.into_iter().map(|(topic, error_code)| TxnOffsetCommitResponseTopic {
            topic_id: topic.topic_id,
            name: topic.name.into_owned(),
            partitions: topic
                .partitions
                .iter()
                .map(|partition| TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code,
                })
                .collect(),
        });
        let refused: Vec<_> = refused.collect();
        if code.is_some() {
            return Authorization::Denied(TxnOffsetCommitResponse { topics: refused, ..Default::default() });
        }
        part(self, refused, |response| &mut response.topics)
    }
}

impl Authorize<DescribeTransactionsResponse<'static>> for DescribeTransactionsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DescribeTransactionsResponse<'static>> {
        let refused = take_refused(&mut self.transactional_ids, |id| by.may_transact(Describe, id));
        let refused = refused.into_iter().map(|id| TransactionState {
            error_code: REFUSED,
            transactional_id: id.into_owned(),
            ..TransactionState::default()
        });
        let (refused, permissions) = (refused.collect::<Vec<_>>(), by.permissions.clone());
        let add = move |mut response: DescribeTransactionsResponse<'static>| {
            for state in &mut response.transaction_states {
                state.topics.retain(|topic| permissions.authorize(Describe, Resource::topic(&topic.topic.to_text())));
            }
            response.transaction_states.extend(refused);
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}

impl Authorize<ListTransactionsResponse<'static>> for ListTransactionsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, ListTransactionsResponse<'static>> {
        self.include_hidden = self.include_hidden && by.is_node();
        if self.include_hidden {
            return Authorization::Allowed(self);
        }
        let permissions = by.permissions.clone();
        let add = move |mut response: ListTransactionsResponse<'static>| {
            response.transaction_states.retain(|state| {
                permissions.authorize(Describe, Resource::transactional_id(&state.transactional_id.to_text()))
            });
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}
