//! The records of classic groups.
//!
//! Source: Kafka `GroupMetadataManager.replay` of `GroupMetadataValue`.

use std::sync::Arc;

use protocol::{stored::groups::GroupMetadataValue, types::Timestamp};

use crate::group::text;

/// A classic group: its last synced generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct StoredClassic {
    pub generation: i32,
    pub protocol_type: Option<Arc<str>>,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<Arc<str>>,
    /// When its state last changed; `None` in records from before Kafka 2.1.
    pub state_since: Option<Timestamp>,
    pub members: Vec<StoredMember>,
}

/// A member of the last synced generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct StoredMember {
    pub id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// Its metadata for the chosen protocol.
    pub subscription: Arc<[u8]>,
    pub assignment: Arc<[u8]>,
}

impl From<GroupMetadataValue<'_>> for StoredClassic {
    fn from(value: GroupMetadataValue<'_>) -> Self {
        let members = value.members.into_iter().map(|member| StoredMember {
            id: text(&member.member_id),
            instance_id: member.group_instance_id.as_ref().map(text),
            client_id: text(&member.client_id),
            client_host: text(&member.client_host),
            rebalance_timeout_ms: match member.rebalance_timeout {
                -1 => member.session_timeout,
                rebalance_timeout => rebalance_timeout,
            },
            session_timeout_ms: member.session_timeout,
            subscription: member.subscription.into(),
            assignment: member.assignment.into(),
        });
        Self {
            generation: value.generation,
            protocol_type: (!value.protocol_type.is_empty()).then(|| text(&value.protocol_type)),
            protocol: value.protocol.as_ref().map(text),
            leader: value.leader.as_ref().map(text),
            state_since: (value.current_state_timestamp != Timestamp::NONE).then_some(value.current_state_timestamp),
            members: members.collect(),
        }
    }
}
