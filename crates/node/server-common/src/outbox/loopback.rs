//! Requests of a node to itself.

use std::{
    fmt,
    task::{Poll, Waker},
};

use protocol::{api, types::Now};

use super::{NoResponse, Outbox, RawResponse};
use crate::response::{DelayedResponse, ResponseFrame};

/// A request of this node to itself that has no response yet.
pub struct LoopbackRequest {
    pub correlation_id: i32,
    pub version: i16,
    pub delayed: Box<dyn DelayedResponse>,
}

impl fmt::Debug for LoopbackRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoopbackRequest").field("correlation_id", &self.correlation_id).finish_non_exhaustive()
    }
}

impl LoopbackRequest {
    /// Hands the response to the caller, if it is ready.
    pub fn end(&mut self, outbox: &Outbox, now: Now, waker: &Waker) -> bool {
        let Poll::Ready(result) = self.delayed.poll(now, waker) else { return false };
        let result = result.map_err(|_| NoResponse::Disconnected);
        outbox.complete(self.correlation_id, result.and_then(|response| RawResponse::own(response, self.version)));
        true
    }
}

impl RawResponse {
    /// Encodes a response of this node to itself.
    pub fn own(response: ResponseFrame, version: i16) -> Result<Self, NoResponse> {
        let bytes = response.into_bytes().map_err(|_| NoResponse::Unreadable)?;
        Ok(Self::new(bytes, api::FRAME_SIZE_LEN, version))
    }
}
