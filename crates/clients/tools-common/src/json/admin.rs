//! The JSON of what the admin client returns.

use client::{
    admin::{AclEntry, DelegationToken, GroupListing, ScramUser, TransactionDescription, TransactionListing},
    connection::Feature,
};
use metadata::authorizer::{PatternType, ResourceKind};
use serde_json::{Value, json};

use super::ToJson;
use crate::acl_entry::{AclExt, resource_type_name};

impl ToJson for AclEntry {
    fn to_json(&self) -> Value {
        json!({
            "principal": self.principal,
            "permission": self.permission_name(),
            "operation": self.operation_name(),
            "resource_type": ResourceKind::from_code(self.resource_type).map(resource_type_name),
            "resource_name": self.resource_name,
            "pattern_type": PatternType::from_code(self.pattern_type).map(PatternType::word),
            "host": self.host,
        })
    }
}

/// Without the password.
impl ToJson for DelegationToken {
    fn to_json(&self) -> Value {
        json!({
            "id": self.id,
            "owner": self.owner,
            "renewers": self.renewers,
            "issued_ms": self.issued.0,
            "expires_ms": self.expires.0,
            "renewable_until_ms": self.expires_at_most.0,
        })
    }
}

impl ToJson for Feature {
    fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "level": self.level,
            "supported_min": self.supported_min,
            "supported_max": self.supported_max,
        })
    }
}

impl ToJson for GroupListing {
    fn to_json(&self) -> Value {
        json!({ "group": self.id, "state": self.state, "type": self.kind, "protocol_type": self.protocol_type })
    }
}

impl ToJson for ScramUser {
    fn to_json(&self) -> Value {
        json!({ "user": self.name, "mechanism": self.mechanism.mechanism(), "rounds": self.rounds })
    }
}

impl ToJson for TransactionListing {
    fn to_json(&self) -> Value {
        json!({
            "transactional_id": self.id,
            "state": self.state,
            "producer_id": self.producer_id.0,
            "coordinator": self.coordinator.0,
        })
    }
}

impl ToJson for TransactionDescription {
    fn to_json(&self) -> Value {
        json!({
            "transactional_id": self.id,
            "state": self.state,
            "producer_id": self.producer_id.0,
            "producer_epoch": self.producer_epoch.0,
            "coordinator": self.coordinator.0,
            "timeout_ms": self.timeout_ms,
            "started_at_ms": self.started.map(|time| time.0),
            "partitions": self.partitions.to_json(),
        })
    }
}
