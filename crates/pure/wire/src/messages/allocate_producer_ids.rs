//! AllocateProducerIds: a broker gets a block of producer ids.
//!
//! Source: KIP-730.

use crate::{
    ErrorCode, Message,
    types::{BrokerId, ProducerId},
};

/// AllocateProducerIds (key 67): a broker gets a block of producer ids.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 67, versions = "0", flexible = "0+", listeners = "controller")]
pub struct AllocateProducerIdsRequest {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration; -1 if unknown.
    #[field(default = -1)]
    pub broker_epoch: i64,
}

/// The answer to [`AllocateProducerIdsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 67, versions = "0", flexible = "0+")]
pub struct AllocateProducerIdsResponse {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The first assigned producer id.
    pub producer_id_start: ProducerId,
    /// The number of assigned producer ids.
    pub producer_id_len: i32,
}
