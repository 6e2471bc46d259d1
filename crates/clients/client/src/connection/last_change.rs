//! Remembers whether the last request that changes a cluster has got an answer.
//!
//! A broker does not drop a request when its client gives up. It waits for a controller, and passes the change on.
//!
//! A change without a response must never be reported as failed. Add every new API that changes the cluster to
//! `CHANGES`.

use std::sync::{Arc, Mutex, PoisonError};

use protocol::api::ApiKey;

/// The requests by which an administrator changes something.
const CHANGES: &[ApiKey] = &[
    ApiKey::ADD_RAFT_VOTER,
    ApiKey::ALTER_CLIENT_QUOTAS,
    ApiKey::ALTER_CONFIGS,
    ApiKey::ALTER_PARTITION_REASSIGNMENTS,
    ApiKey::ALTER_REPLICA_LOG_DIRS,
    ApiKey::ALTER_SHARE_GROUP_OFFSETS,
    ApiKey::ALTER_USER_SCRAM_CREDENTIALS,
    ApiKey::CREATE_ACLS,
    ApiKey::CREATE_PARTITIONS,
    ApiKey::CREATE_TOPICS,
    ApiKey::DELETE_ACLS,
    ApiKey::DELETE_GROUPS,
    ApiKey::DELETE_RECORDS,
    ApiKey::DELETE_SHARE_GROUP_OFFSETS,
    ApiKey::DELETE_TOPICS,
    ApiKey::ELECT_LEADERS,
    ApiKey::INCREMENTAL_ALTER_CONFIGS,
    ApiKey::INIT_PRODUCER_ID,
    ApiKey::OFFSET_COMMIT,
    ApiKey::OFFSET_DELETE,
    ApiKey::REMOVE_RAFT_VOTER,
    ApiKey::UNREGISTER_BROKER,
    ApiKey::UNREGISTER_CONTROLLER,
    ApiKey::UPDATE_FEATURES,
    ApiKey::WRITE_TXN_MARKERS,
];

/// The last change on some connections. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LastChange(Arc<Mutex<Option<bool>>>);

impl LastChange {
    /// Whether it has got an answer; `None` if no change was sent.
    #[must_use]
    pub fn is_answered(&self) -> Option<bool> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&self, api: ApiKey, is_answered: bool) {
        if CHANGES.contains(&api) {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(is_answered);
        }
    }
}
