//! Explains whether the ACLs allow an operation.

use std::{fmt, net::IpAddr};

use client::Admin;
use metadata::MetadataVersion;
use metadata::authorizer::{self, ANY, Asker, Operation, Resource, ResourceKind};
use serde_json::{Value, json};
use tools_common::{AclExt as _, Error, ToJson, host_clause, resource_type_name};

use super::{Access, AclEntry, AclGuard, Host, Principal, authorizer::Authorizer, list};

/// What a [`Decision`] cannot take into account.
pub const CHECK_CAVEAT: &str = "(this check ignores the broker configs super.users and allow.everyone.if.no.acl.found)";

/// Whether a principal may perform one operation on one resource.
#[derive(Debug)]
pub struct Decision {
    principal: Principal,
    /// `*` if no host was given. Only ACLs for any host match that.
    host: String,
    operation: Operation,
    kind: ResourceKind,
    name: String,
    pub reason: Reason,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Reason {
    /// This ACL allows or denies the operation.
    Acl(AclEntry),
    /// No ACL matches. The closest one often reveals a typo.
    NoMatch { closest: Option<AclEntry> },
    /// No ACL matches, and the closest one allows an address range, which `metadata.version` does not support.
    InactiveGrant(AclEntry),
}

/// One decision for each operation that `access` consists of.
pub async fn check(
    admin: &Admin,
    principal: &Principal,
    host: Option<&Host>,
    access: &Access,
) -> Result<Vec<Decision>, Error> {
    let host = host.map(Host::address).transpose()?;
    let version = crate::feature::metadata_version(admin).await?;
    Ok(decide(&list(admin, None).await?, version, principal, host, access)?)
}

pub(super) fn decide(
    acls: &[AclEntry],
    version: MetadataVersion,
    principal: &Principal,
    host: Option<IpAddr>,
    access: &Access,
) -> Result<Vec<Decision>, AclGuard> {
    let host = host.map_or_else(|| ANY.to_owned(), authorizer::host);
    let (authorizer, client) = (Authorizer::new(acls, version)?, Asker { principal: principal.as_str(), host: &host });
    let decisions = access.operations().into_iter().map(|(operation, resource)| Decision {
        principal: principal.clone(),
        host: host.clone(),
        operation,
        kind: resource.kind,
        name: resource.name.to_owned(),
        reason: match authorizer.deciding_acl(client, operation, resource) {
            Some(acl) => Reason::Acl(acl.clone()),
            None => match closest(acls, principal, operation, resource).cloned() {
                Some(acl) if has_range(&acl) && version < MetadataVersion::ACL_RANGES => Reason::InactiveGrant(acl),
                closest => Reason::NoMatch { closest },
            },
        },
    });
    Ok(decisions.collect())
}

pub(crate) fn has_range(acl: &AclEntry) -> bool {
    matches!(acl.host.parse(), Ok(Host::Range(_)))
}

/// The ACL that comes closest to allowing the operation. A matching name counts more than a matching operation.
fn closest<'a>(
    acls: &'a [AclEntry],
    principal: &Principal,
    operation: Operation,
    resource: Resource<'_>,
) -> Option<&'a AclEntry> {
    let candidates = acls.iter().filter(|acl| {
        acl.is_allow() && acl.matches_principal(principal.as_str()) && acl.resource_type == resource.kind.code()
    });
    candidates.min_by_key(|acl| {
        let has_name = acl.resource_name == resource.name || acl.resource_name == ANY;
        let has_operation = [operation.code(), Operation::All.code()].contains(&acl.operation);
        (!has_name, !has_operation, acl.host == ANY)
    })
}

impl Decision {
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        matches!(&self.reason, Reason::Acl(acl) if acl.is_allow())
    }

    fn resource(&self) -> String {
        match self.kind {
            ResourceKind::Cluster => "the cluster".to_owned(),
            kind => format!("{} {}", resource_type_name(kind), self.name),
        }
    }

    /// Whether the ACL spells out the question, which then need not be repeated.
    fn is_exact_match(&self, acl: &AclEntry) -> bool {
        acl.principal == self.principal.as_str()
            && acl.operation == self.operation.code()
            && (self.kind == ResourceKind::Cluster || !acl.is_prefixed() && acl.resource_name == self.name)
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, operation, reason, .. } = self;
        let (answer, verb) = if self.is_allowed() { ("yes", "may") } else { ("no", "may not") };
        let verdict = format!("{principal} {verb} {} {}{}", operation.word(), self.resource(), host_clause(host));
        match reason {
            Reason::Acl(acl) if self.is_exact_match(acl) => write!(f, "{answer}: an ACL states that {reason}"),
            Reason::Acl(_) => write!(f, "{answer}: {verdict}, because an ACL states that {reason}"),
            Reason::NoMatch { .. } | Reason::InactiveGrant(_) => write!(f, "{answer}: {verdict}: {reason}"),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acl(acl) if has_range(acl) => {
                write!(f, "{} (older Milena releases and Apache Kafka before 4.4 ignore ranges)", acl.sentence())
            }
            Self::Acl(acl) => f.write_str(&acl.sentence()),
            Self::NoMatch { closest: None } => f.write_str("no ACL allows it"),
            Self::InactiveGrant(acl) => {
                write!(
                    f,
                    "no ACL allows it. This grant to an address range requires metadata.version 4.4-IV1: {}",
                    acl.sentence()
                )
            }
            Self::NoMatch { closest: Some(acl) } => write!(f, "no ACL allows it. Closest match: {}", acl.sentence()),
        }
    }
}

impl ToJson for Decision {
    fn to_json(&self) -> Value {
        json!({
            "allowed": self.is_allowed(),
            "operation": self.operation.word(),
            "on": self.resource(),
            "why": self.reason.to_string(),
        })
    }
}
