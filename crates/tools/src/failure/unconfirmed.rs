//! Tells a change that has failed from one that is only not confirmed.

use std::error::Error;

use client::connection::LastChange;
use protocol::ErrorCode;

use super::{first, refused_with};

/// Whether the change of an operation that ended with this error may still take effect.
#[must_use]
pub fn may_take_effect(change: &LastChange, error: &(dyn Error + 'static)) -> bool {
    // A node also gives these answers if it has written the change, and cannot wait for its replicas any longer.
    let is_open = matches!(
        refused_with(first(error)),
        Some(
            ErrorCode::REQUEST_TIMED_OUT
                | ErrorCode::NOT_CONTROLLER
                | ErrorCode::NOT_COORDINATOR
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        )
    );
    change.is_answered().is_some_and(|is_answered| !is_answered || is_open)
}
