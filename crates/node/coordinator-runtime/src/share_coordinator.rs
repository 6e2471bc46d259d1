//! The share coordinators of this broker. They store what share groups have read, in `__share_group_state`.
//!
//! Source: Kafka `ShareCoordinatorService`.

use coordinator::share_state::{Request, Response, ShareCoordinator, ShareStateConfig};
use metadata::{config::ServerConfig, topic_name::SHARE_GROUP_STATE};
use protocol::ErrorCode;

use super::{runtime::CoordinatorKind, static_config};

impl CoordinatorKind for ShareCoordinator {
    const TOPIC: &'static str = SHARE_GROUP_STATE;
    type Settings = ShareStateConfig;

    fn new(settings: &ShareStateConfig) -> Self {
        Self::new(settings.clone())
    }

    fn has_state_of(&self, other: &Self) -> bool {
        Self::has_state_of(self, other)
    }

    fn refuse(_: &Request<'_>, error: ErrorCode) -> Response {
        Response::error(error, Some(error.message()))
    }
}

/// The configs of share coordinators from the file.
pub(crate) fn share_config(config: &ServerConfig) -> ShareStateConfig {
    ShareStateConfig {
        updates_per_snapshot: static_config(config, "share.coordinator.snapshot.update.records.per.snapshot") as u32,
        write_timeout_ms: static_config(config, "share.coordinator.write.timeout.ms") as u64,
        cut_interval_ms: static_config(config, "share.coordinator.state.topic.prune.interval.ms") as u64,
        cold_interval_ms: static_config(config, "share.coordinator.cold.partition.snapshot.interval.ms") as u64,
    }
}
