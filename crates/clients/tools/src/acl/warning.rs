//! Detects ACL changes that succeed without having the effect that their user probably expects.

use std::fmt;

use client::{Admin, admin::AdminError};
use health::NodeStatuses;
use metadata::{
    authorizer::{ANY, Asker, EVERYONE, Operation, Resource, ResourceKind},
    metadata_version::MetadataVersion,
};
use protocol::types::BrokerId;
use tools_common::{AclExt as _, human};

use super::{AclEntry, AclGuard, AclSpec, Host, Principal, authorizer::Authorizer};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AclWarning {
    /// The principal differs from that of a user only in case or whitespace.
    MisspelledPrincipal {
        given: Principal,
        intended: Principal,
    },
    AsteriskInPrincipal(Principal),
    /// The resource name was probably meant as a prefix, or as the wildcard.
    TrailingAsterisk {
        name: String,
        is_prefixed: bool,
    },
    AsteriskInName(String),
    RangeGrantIgnored,
    /// These nodes have not confirmed that they enforce the denial of an address range.
    RangeDenialUnconfirmed(Vec<BrokerId>),
    /// This remaining ACL allows some of what a removed ACL allowed.
    StillAllowed(AclEntry),
    /// This removed ACL was the last one on its resource.
    Unprotected(AclEntry),
    /// The principal has no ACLs left, but those of the wildcard principal still apply.
    WildcardPrincipalRemains(Principal),
}

impl AclWarning {
    fn duplicates(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unprotected(a), Self::Unprotected(b)) => {
                (a.resource_type, a.pattern_type, &a.resource_name)
                    == (b.resource_type, b.pattern_type, &b.resource_name)
            }
            _ => self == other,
        }
    }
}

impl fmt::Display for AclWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MisspelledPrincipal { given, intended } => {
                write!(f, "'{given}' does not match {intended}: case and whitespace are significant")
            }
            Self::AsteriskInPrincipal(principal) => {
                write!(f, "the * in '{principal}' is not a wildcard: only {EVERYONE} matches multiple users")
            }
            Self::TrailingAsterisk { name, is_prefixed } => {
                let matches = if *is_prefixed { "names that begin with" } else { "the name" };
                write!(f, "the * is not a wildcard here: this matches only {matches} '{name}'")
            }
            Self::AsteriskInName(name) => {
                write!(f, "the * in '{name}' is not a wildcard: ACLs match literal names unless you use --prefix")
            }
            Self::RangeGrantIgnored => f.write_str(
                "this ACL grants nothing, because allowing an address range requires metadata.version 4.4-IV1; run \
                 `milena feature upgrade`, or allow each address",
            ),
            Self::RangeDenialUnconfirmed(nodes) => write!(
                f,
                "cannot confirm that this denial is enforced on node {}: older Milena releases and Apache Kafka before \
                 4.4 ignore address ranges",
                human::list(nodes)
            ),
            Self::StillAllowed(acl) => {
                write!(f, "another ACL still allows some or all of this access: {}", acl.sentence())
            }
            Self::Unprotected(acl) => write!(
                f,
                "no ACLs remain on {}: with allow.everyone.if.no.acl.found=true, all users can access it",
                acl.pattern()
            ),
            Self::WildcardPrincipalRemains(principal) => {
                write!(f, "{principal} still has the permissions granted to {EVERYONE}")
            }
        }
    }
}

/// Warnings about names that will not match the intended clients or resources, and the specs to add instead.
pub(super) fn lint(spec: &AclSpec) -> (Vec<AclWarning>, Vec<AclSpec>) {
    let (mut warnings, mut suggestions) = (Vec::new(), Vec::new());
    let (given, (kind, name)) = (&spec.principal, spec.principal.type_and_name());
    let principal = if kind.trim().eq_ignore_ascii_case("User") { Principal::user(name.trim()) } else { given.clone() };
    if principal != *given {
        warnings.push(AclWarning::MisspelledPrincipal { given: given.clone(), intended: principal.clone() });
    }
    if has_literal_asterisk(name) {
        warnings.push(AclWarning::AsteriskInPrincipal(given.clone()));
    }
    // A spec has one pattern type for all its names, so each name needs a suggestion of its own.
    for access in spec.access.per_resource() {
        let original = AclSpec { access, ..spec.clone() };
        let mut intended = AclSpec { principal: principal.clone(), ..original.clone() };
        if let Some(name) = intended.access.name_mut() {
            let (corrected, is_prefixed) = match name.trim_end_matches('*') {
                "" => (ANY.to_owned(), false),
                stem => (stem.to_owned(), spec.is_prefixed || name.ends_with('*')),
            };
            if corrected != *name || is_prefixed != spec.is_prefixed {
                warnings.push(AclWarning::TrailingAsterisk { name: name.clone(), is_prefixed: spec.is_prefixed });
            } else if has_literal_asterisk(name) {
                warnings.push(AclWarning::AsteriskInName(name.clone()));
            }
            (*name, intended.is_prefixed) = (corrected, is_prefixed);
        }
        if intended != original {
            suggestions.push(intended);
        }
    }
    (warnings, suggestions)
}

/// A warning if the spec has an address range that the cluster would accept but ignore.
pub(super) async fn range_support(admin: &Admin, spec: &AclSpec) -> Result<Option<AclWarning>, AdminError> {
    let Some(Host::Range(_)) = spec.host else { return Ok(None) };
    let cluster = admin.describe_cluster().await?;
    let version = cluster.features.iter().find(|feature| feature.name == MetadataVersion::FEATURE);
    if version.is_some_and(|version| MetadataVersion(version.level) >= MetadataVersion::ACL_RANGES) {
        return Ok(None);
    }
    if !spec.is_deny {
        return Ok(Some(AclWarning::RangeGrantIgnored));
    }
    let brokers = cluster.nodes.iter().map(|node| node.id);
    let statuses = NodeStatuses::of(admin, brokers.clone().collect()).await;
    // Controllers authorize forwarded requests.
    let voters = admin.describe_quorum().await?.into_iter().flat_map(|quorum| quorum.voters).map(|voter| voter.id);
    let nodes = statuses.without_acl_ranges(brokers.chain(voters));
    Ok((!nodes.is_empty()).then_some(AclWarning::RangeDenialUnconfirmed(nodes)))
}

fn has_literal_asterisk(name: &str) -> bool {
    name != ANY && name.contains('*')
}

/// The access that the `removed` ACLs granted, and that remains possible without them.
pub(super) fn remaining_access(removed: &[AclEntry], remaining: &[AclEntry]) -> Result<Vec<AclWarning>, AclGuard> {
    let authorizer = Authorizer::new(remaining, MetadataVersion::LATEST)?;
    let mut warnings = Vec::new();
    for acl in removed.iter().filter(|acl| acl.is_allow()) {
        let Some(kind) = ResourceKind::from_code(acl.resource_type) else { continue };
        let related = remaining.iter().filter(|other| {
            other.is_allow() && other.matches_principal(&acl.principal) && other.resource_type == acl.resource_type
        });
        // Evaluate the removed ACL itself, then its intersection with each ACL that may be narrower.
        for other in std::iter::once(acl).chain(related) {
            let [own, narrower] = [acl, other].map(|acl| Resource { kind, name: &acl.resource_name });
            let resource = if acl.matches_resource(narrower) { narrower } else { own };
            let host = if acl.host == ANY { &other.host } else { &acl.host };
            let operation = if acl.operation == Operation::All.code() { other.operation } else { acl.operation };
            let Some(operation) = Operation::from_code(operation) else { continue };
            let warning = match authorizer.deciding_acl(Asker { principal: &acl.principal, host }, operation, resource)
            {
                Some(deciding) if deciding.is_allow() => AclWarning::StillAllowed(deciding.clone()),
                None if !authorizer.protects(resource) => AclWarning::Unprotected(acl.clone()),
                _ => continue,
            };
            if !warnings.iter().any(|earlier| warning.duplicates(earlier)) {
                warnings.push(warning);
            }
        }
    }
    Ok(warnings)
}
