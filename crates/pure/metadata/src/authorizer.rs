//! Decides who may do what, by the cluster's ACLs.
//!
//! An ACL allows or denies a principal one operation on a resource, from a host. It names the resource itself, all of a
//! kind (`*`), or a prefix of their names. One that denies beats all that allow. Some operations imply others: the
//! right to read a topic includes the right to describe it.
//!
//! The host can be an address range. Such denials always apply. Such grants need `metadata.version` 4.4-IV1, because
//! earlier releases stored and ignored them, and upgrading a node must not grant access.
//!
//! A question looks only at the ACLs of the principal and of `User:*`: at the name, at `*`, and at the prefixes of the
//! name, the longest first. So it takes microseconds, however many ACLs there are.
//!
//! Source: KIP-11, KIP-290, KIP-1276; Kafka `StandardAuthorizerData`, `AclEntry`.

use std::{fmt, net::IpAddr, sync::Arc};

use protocol::stored::metadata::AccessControlEntryRecord;

use crate::{image::acls::AclsImage, network::Network};

/// An ACL, as it is stored.
pub type Acl = AccessControlEntryRecord<'static>;

/// Stands for all principals, all hosts and all names.
pub const EVERYONE: &str = "User:*";
pub const ANY: &str = "*";

/// The only name of the cluster in ACLs.
pub const CLUSTER: &str = "kafka-cluster";

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal, $text:literal, $word:literal;)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($variant = $code,)+
        }

        impl $name {
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// The one with this code in requests and records.
            #[must_use]
            pub fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)+
                    _ => None,
                }
            }

            /// The code in requests and records.
            #[must_use]
            pub fn code(self) -> i8 {
                self as i8
            }

            /// Kafka's name in capitals.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }

            /// The name in Kafka's log of denials, and in commands.
            #[must_use]
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }
        }
    };
}

codes! {
    /// What somebody may do.
    Operation {
        All = 2, "ALL", "all";
        Read = 3, "READ", "read";
        Write = 4, "WRITE", "write";
        Create = 5, "CREATE", "create";
        Delete = 6, "DELETE", "delete";
        Alter = 7, "ALTER", "alter";
        Describe = 8, "DESCRIBE", "describe";
        ClusterAction = 9, "CLUSTER_ACTION", "cluster-action";
        DescribeConfigs = 10, "DESCRIBE_CONFIGS", "describe-configs";
        AlterConfigs = 11, "ALTER_CONFIGS", "alter-configs";
        IdempotentWrite = 12, "IDEMPOTENT_WRITE", "idempotent-write";
        CreateTokens = 13, "CREATE_TOKENS", "create-tokens";
        DescribeTokens = 14, "DESCRIBE_TOKENS", "describe-tokens";
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT", "two-phase-commit";
    }
}

codes! {
    /// What it is done to.
    ResourceKind {
        Topic = 2, "TOPIC", "Topic";
        Group = 3, "GROUP", "Group";
        Cluster = 4, "CLUSTER", "Cluster";
        TransactionalId = 5, "TRANSACTIONAL_ID", "TransactionalId";
        DelegationToken = 6, "DELEGATION_TOKEN", "DelegationToken";
        User = 7, "USER", "User";
    }
}

codes! {
    /// How an ACL names its resources.
    PatternType {
        Literal = 3, "LITERAL", "literal";
        Prefixed = 4, "PREFIXED", "prefixed";
    }
}

codes! {
    /// Whether an ACL allows or denies.
    Permission {
        Deny = 2, "DENY", "deny";
        Allow = 3, "ALLOW", "allow";
    }
}

/// A resource by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    pub kind: ResourceKind,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    /// The cluster itself.
    pub const CLUSTER: Resource<'static> = Resource { kind: ResourceKind::Cluster, name: CLUSTER };

    #[must_use]
    pub fn topic(name: &'a str) -> Self {
        Self { kind: ResourceKind::Topic, name }
    }

    #[must_use]
    pub fn group(name: &'a str) -> Self {
        Self { kind: ResourceKind::Group, name }
    }

    #[must_use]
    pub fn transactional_id(name: &'a str) -> Self {
        Self { kind: ResourceKind::TransactionalId, name }
    }
}

/// Who asks: a principal such as `User:ann`, and its [address](host).
#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    pub principal: &'a str,
    pub host: &'a str,
}

/// An address as Java writes it, and so as ACLs have it: an IPv6 address has all its numbers.
#[must_use]
pub fn host(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|number| format!("{number:x}")).join(":"),
    }
}

/// Whether a new ACL may have this host. As in Kafka, only a range has to be well formed.
#[must_use]
pub fn is_valid_host(host: &str) -> bool {
    if host.contains('/') { Network::of_acl_host(host).is_some() } else { !host.is_empty() }
}

/// Why something is allowed or denied.
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// The principal is in `super.users`.
    SuperUser,
    /// This ACL decides.
    Acl(Arc<Acl>),
    /// No ACL is about the resource, and `allow.everyone.if.no.acl.found` is set.
    NoAcl,
    /// No ACL allows it.
    Default,
}

/// An answer.
#[derive(Clone, Debug, PartialEq)]
pub struct Verdict {
    pub is_allowed: bool,
    pub rule: Rule,
}

/// In the words of Apache Kafka's log, which tools search.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("SuperUser"),
            Self::NoAcl => f.write_str("DefaultAllow"),
            Self::Default => f.write_str("DefaultDeny"),
            Self::Acl(acl) => write!(
                f,
                "MatchingAcl(acl=StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
                 operation={}, permissionType={}])",
                ResourceKind::from_code(acl.resource_type).map_or("UNKNOWN", ResourceKind::name),
                acl.resource_name,
                PatternType::from_code(acl.pattern_type).map_or("UNKNOWN", PatternType::name),
                acl.principal,
                acl.host,
                Operation::from_code(acl.operation).map_or("UNKNOWN", Operation::name),
                Permission::from_code(acl.permission_type).map_or("UNKNOWN", Permission::name),
            ),
        }
    }
}

impl Operation {
    /// Whether a grant of this operation also allows `other`, as `Read` does `Describe`.
    #[must_use]
    pub fn implies(self, other: Self) -> bool {
        match other {
            Self::Describe => [Self::Read, Self::Write, Self::Delete, Self::Alter].contains(&self),
            Self::DescribeConfigs => self == Self::AlterConfigs,
            _ => false,
        }
    }
}

/// Whether an ACL is about an operation.
fn covers(acl: &Acl, operation: Operation) -> bool {
    let Some(of_acl) = Operation::from_code(acl.operation) else { return false };
    of_acl == Operation::All || of_acl == operation || is_allow(acl) && of_acl.implies(operation)
}

pub(crate) fn is_allow(acl: &Acl) -> bool {
    acl.permission_type == Permission::Allow.code()
}

pub(crate) fn range(acl: &Acl) -> Option<Network> {
    Network::of_acl_host(&acl.host.to_text())
}

impl AclsImage {
    fn is_from(&self, acl: &Acl, host: &str) -> bool {
        let is_in_range = || range(acl).is_some_and(|range| host.parse().is_ok_and(|address| range.contains(address)));
        acl.host == *ANY || acl.host == *host || (self.has_range_grants() || !is_allow(acl)) && is_in_range()
    }

    /// Whether `asker` may do something. `by_default`: `allow.everyone.if.no.acl.found`.
    #[must_use]
    pub fn decide(&self, asker: Asker<'_>, operation: Operation, resource: Resource<'_>, by_default: bool) -> Verdict {
        self.decide_within("", asker, operation, resource).unwrap_or_else(|| {
            match by_default && !self.is_about(resource) {
                true => Verdict { is_allowed: true, rule: Rule::NoAcl },
                false => Verdict { is_allowed: false, rule: Rule::Default },
            }
        })
    }

    /// Decides by only those ACLs whose resource name begins with `namespace`. `None` if none of them applies.
    #[must_use]
    pub fn decide_within(
        &self,
        namespace: &str,
        asker: Asker<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<Verdict> {
        let applies = |acl: &&Arc<Acl>| {
            self.is_from(acl, asker.host)
                && covers(acl, operation)
                && acl.resource_name.as_bytes().starts_with(namespace.as_bytes())
        };
        let (mut allowed, mut denied) = (None, None);
        for principal in [asker.principal, EVERYONE] {
            self.visit(principal, resource, &mut |acls| {
                for acl in acls.values().filter(applies) {
                    let found = if is_allow(acl) { &mut allowed } else { &mut denied };
                    found.get_or_insert_with(|| Arc::clone(acl));
                }
                denied.is_none()
            });
            if let Some(acl) = denied {
                return Some(Verdict { is_allowed: false, rule: Rule::Acl(acl) });
            }
        }
        allowed.map(|acl| Verdict { is_allowed: true, rule: Rule::Acl(acl) })
    }

    /// Whether `asker` may describe every topic, whatever its name.
    #[must_use]
    pub fn hides_no_topic(&self, asker: Asker<'_>) -> bool {
        let denies =
            |acl: &Arc<Acl>| !is_allow(acl) && self.is_from(acl, asker.host) && covers(acl, Operation::Describe);
        let is_denied = |principal| self.of_principal(principal, ResourceKind::Topic).any(denies);
        // Only the wildcard matches an empty name.
        self.decide(asker, Operation::Describe, Resource::topic(""), false).is_allowed
            && ![asker.principal, EVERYONE].into_iter().any(is_denied)
    }

    /// An ACL because of which the principal could gain a permission by connecting from another host than `asker`.
    #[must_use]
    pub fn host_restriction(&self, asker: Asker<'_>) -> Option<&Arc<Acl>> {
        fn grant(acl: &Acl) -> (i8, i8, &[u8], i8) {
            (acl.resource_type, acl.pattern_type, acl.resource_name.as_bytes(), acl.operation)
        }
        let all = || [asker.principal, EVERYONE].into_iter().flat_map(|principal| self.all_of_principal(principal));
        let granted_here = all().filter(|acl| is_allow(acl) && self.is_from(acl, asker.host)).map(|acl| grant(acl));
        let granted_here = granted_here.collect::<protocol::sorted::SortedSet<_>>();
        let is_host_denial = |acl: &Acl| acl.host != *ANY && self.is_from(acl, asker.host);
        all().find(|acl| if is_allow(acl) { !granted_here.contains(&grant(acl)) } else { is_host_denial(acl) })
    }

    /// Whether `asker` may write to some topic. Idempotent producers need no other right.
    ///
    /// Source: Kafka `Authorizer.authorizeByResourceType`.
    #[must_use]
    pub fn may_write_anywhere(&self, asker: Asker<'_>, by_default: bool) -> bool {
        // Apache Kafka asks for a topic of this name. It stands for one that no ACL names.
        if self.decide(asker, Operation::Write, Resource::topic("hardcode"), by_default).is_allowed {
            return true;
        }
        let operations = [Operation::Write.code(), Operation::All.code()];
        let principals = if asker.principal == EVERYONE { vec![EVERYONE] } else { vec![asker.principal, EVERYONE] };
        let fitting = principals.iter().flat_map(|principal| self.of_principal(principal, ResourceKind::Topic));
        let fitting = fitting.filter(|acl| self.is_from(acl, asker.host) && operations.contains(&acl.operation));
        let (allowing, denying): (Vec<_>, Vec<_>) = fitting.partition(|acl| is_allow(acl));
        let is_prefixed = |acl: &Acl| acl.pattern_type == PatternType::Prefixed.code();
        let is_any = |acl: &&Arc<Acl>| !is_prefixed(acl) && acl.resource_name == *ANY;
        if denying.iter().any(is_any) || allowing.iter().any(is_any) {
            return !denying.iter().any(is_any);
        }
        let covers = |denied: &Acl, allowed: &Acl| match is_prefixed(denied) {
            true => allowed.resource_name.as_bytes().starts_with(denied.resource_name.as_bytes()),
            false => !is_prefixed(allowed) && denied.resource_name == allowed.resource_name,
        };
        allowing.iter().any(|allowed| !denying.iter().any(|denied| covers(denied, allowed)))
    }
}

#[cfg(test)]
mod tests;
