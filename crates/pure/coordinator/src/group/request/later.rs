//! Errors for requests to consumer, share and streams groups.

use protocol::{
    ErrorCode,
    messages::{
        consumer_group_describe as consumer, consumer_group_heartbeat::ConsumerGroupHeartbeatResponse,
        share_group_describe as share, share_group_heartbeat::ShareGroupHeartbeatResponse,
        streams_group_describe as streams, streams_group_heartbeat::StreamsGroupHeartbeatResponse,
    },
    types::Str,
};

use super::Response;

/// A heartbeat to a consumer group failed.
pub(in crate::group) fn consumer_heartbeat(error_code: ErrorCode) -> Response {
    Response::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() })
}

/// A heartbeat to a share group failed.
pub(in crate::group) fn share_heartbeat(error_code: ErrorCode) -> Response {
    Response::ShareGroupHeartbeat(ShareGroupHeartbeatResponse { error_code, ..Default::default() })
}

/// A heartbeat to a streams group failed.
pub(in crate::group) fn streams_heartbeat(error_code: ErrorCode) -> Response {
    let response = StreamsGroupHeartbeatResponse { error_code, ..StreamsGroupHeartbeatResponse::default() };
    Response::StreamsGroupHeartbeat(Box::new(response), Vec::new())
}

/// Consumer groups cannot be described.
pub(in crate::group) fn consumer_describe(ids: &[Str<'_>], error_code: ErrorCode) -> Response {
    let group = |id: &Str<'_>| consumer::DescribedGroup {
        error_code,
        group_id: id.clone().into_owned(),
        ..consumer::DescribedGroup::default()
    };
    Response::ConsumerGroupDescribe(ids.iter().map(group).collect())
}

/// Share groups cannot be described.
pub(in crate::group) fn share_describe(ids: &[Str<'_>], error_code: ErrorCode) -> Response {
    let group = |id: &Str<'_>| share::DescribedGroup {
        error_code,
        group_id: id.clone().into_owned(),
        ..share::DescribedGroup::default()
    };
    Response::ShareGroupDescribe(ids.iter().map(group).collect())
}

/// Streams groups cannot be described.
pub(in crate::group) fn streams_describe(ids: &[Str<'_>], error_code: ErrorCode) -> Response {
    let group = |id: &Str<'_>| streams::DescribedGroup {
        error_code,
        group_id: id.clone().into_owned(),
        ..streams::DescribedGroup::default()
    };
    Response::StreamsGroupDescribe(ids.iter().map(group).collect())
}
