//! Interprets and prints the ACLs that brokers list.

use client::admin::AclEntry;
use metadata::authorizer::{ANY, EVERYONE, Operation, PatternType, Permission, Resource, ResourceKind};

/// A resource type as commands and JSON spell it, such as `transactional-id`.
pub fn resource_type_name(kind: ResourceKind) -> String {
    kind.name().to_ascii_lowercase().replace('_', "-")
}

/// Interprets the protocol codes of an [`AclEntry`]. A newer broker may use codes that are displayed as `unknown`.
pub trait AclExt {
    fn is_allow(&self) -> bool;
    fn is_deny(&self) -> bool;
    fn is_prefixed(&self) -> bool;
    /// Whether the ACL names this principal or the wildcard principal.
    fn matches_principal(&self, principal: &str) -> bool;
    fn matches_resource(&self, resource: Resource<'_>) -> bool;
    fn permission_name(&self) -> &'static str;
    fn operation_name(&self) -> &'static str;
    /// Such as `topic orders…` for a prefix.
    fn pattern(&self) -> String;
    /// Such as `read on topic orders from 10.0.0.5`.
    fn action(&self) -> String;
    /// Such as `allow read on topic orders`.
    fn summary(&self) -> String;
    /// Such as `User:app may read topic orders`.
    fn sentence(&self) -> String;
}

impl AclExt for AclEntry {
    fn is_allow(&self) -> bool {
        self.permission == Permission::Allow.code()
    }

    fn is_deny(&self) -> bool {
        self.permission == Permission::Deny.code()
    }

    fn is_prefixed(&self) -> bool {
        self.pattern_type == PatternType::Prefixed.code()
    }

    fn matches_principal(&self, principal: &str) -> bool {
        self.principal == principal || self.principal == EVERYONE
    }

    fn matches_resource(&self, Resource { kind, name }: Resource<'_>) -> bool {
        let matches_name = match self.is_prefixed() {
            true => name.starts_with(&self.resource_name),
            false => self.resource_name == ANY || self.resource_name == name,
        };
        self.resource_type == kind.code() && matches_name
    }

    fn permission_name(&self) -> &'static str {
        Permission::from_code(self.permission).map_or("unknown", Permission::word)
    }

    fn operation_name(&self) -> &'static str {
        Operation::from_code(self.operation).map_or("unknown", Operation::word)
    }

    fn pattern(&self) -> String {
        let kind = match ResourceKind::from_code(self.resource_type) {
            Some(ResourceKind::Cluster) => return "cluster".to_owned(),
            Some(kind) => resource_type_name(kind),
            None => "unknown".to_owned(),
        };
        format!("{kind} {}{}", self.resource_name, if self.is_prefixed() { "…" } else { "" })
    }

    fn action(&self) -> String {
        format!("{} on {}{}", self.operation_name(), self.pattern(), host_clause(&self.host))
    }

    fn summary(&self) -> String {
        format!("{} {}", self.permission_name(), self.action())
    }

    fn sentence(&self) -> String {
        let verb = if self.is_deny() { "may not" } else { "may" };
        format!("{} {verb} {} {}{}", self.principal, self.operation_name(), self.pattern(), host_clause(&self.host))
    }
}

pub fn host_clause(host: &str) -> String {
    if host == ANY { String::new() } else { format!(" from {host}") }
}
