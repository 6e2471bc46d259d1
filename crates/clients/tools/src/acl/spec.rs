//! The access that a user wants to allow or deny, and the ACLs that it expands to.

use std::fmt;

use client::escape::for_shell;
use metadata::authorizer::{ANY, CLUSTER, EVERYONE, Operation, PatternType, Permission, Resource, ResourceKind};
use tools_common::{AclExt as _, Usage, resource_type_name};

use super::{AclEntry, Host};

/// What precedes a user's name in its principal.
pub const USER_PREFIX: &str = "User:";

/// A principal with a type and a name, such as `User:app`. Case and whitespace are significant.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal(String);

impl Principal {
    pub fn parse(text: &str) -> Result<Self, Usage> {
        match text.split_once(':') {
            Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(Self(text.to_owned())),
            _ => Err(Usage(format!("specify the principal as {USER_PREFIX}{text}, not {text}"))),
        }
    }

    #[must_use]
    pub fn user(name: &str) -> Self {
        Self(format!("{USER_PREFIX}{name}"))
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.0 == EVERYONE
    }

    pub(super) fn type_and_name(&self) -> (&str, &str) {
        self.0.split_once(':').unwrap_or_default()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Accepts both `alter-configs` and Kafka's `ALTER_CONFIGS`.
pub fn parse_operation(text: &str) -> Result<Operation, Usage> {
    let name = text.to_ascii_lowercase().replace('_', "-");
    let known = Operation::ALL.iter().copied().find(|operation| operation.word() == name);
    known.ok_or_else(|| Usage(format!("unknown operation '{text}'; see `milena acl add --help`")))
}

/// Accepts both `transactional-id` and Kafka's `TRANSACTIONAL_ID`.
pub fn parse_resource_type(text: &str) -> Result<ResourceKind, Usage> {
    let name = text.to_ascii_lowercase().replace('_', "-");
    ResourceKind::ALL.iter().copied().find(|kind| resource_type_name(*kind) == name).ok_or_else(|| {
        let kinds = ResourceKind::ALL.iter().copied().map(resource_type_name).collect::<Vec<_>>().join(", ");
        Usage(format!("unknown resource type '{name}'; use one of {kinds}"))
    })
}

/// A single operation, or all operations that a producer or a consumer needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    Produce { topic: String, transactional_id: Option<String> },
    Consume { topic: String, group: Option<String> },
    Cluster(Operation),
    Resource(Operation, ResourceKind, String),
}

impl Access {
    pub(super) fn operations(&self) -> Vec<(Operation, Resource<'_>)> {
        use Operation::{Create, Describe, Read, Write};
        match self {
            Self::Produce { topic, transactional_id } => {
                let on_topic = [Write, Describe, Create].map(|operation| (operation, Resource::topic(topic)));
                let id = transactional_id.as_deref().map(Resource::transactional_id);
                on_topic.into_iter().chain(id.into_iter().flat_map(|id| [(Write, id), (Describe, id)])).collect()
            }
            Self::Consume { topic, group } => {
                let on_topic = [Read, Describe].map(|operation| (operation, Resource::topic(topic)));
                on_topic.into_iter().chain(group.as_deref().map(|group| (Read, Resource::group(group)))).collect()
            }
            Self::Cluster(operation) => vec![(*operation, Resource::CLUSTER)],
            Self::Resource(operation, kind, name) => vec![(*operation, Resource { kind: *kind, name })],
        }
    }

    /// The equivalent accesses that name one resource each.
    pub(super) fn per_resource(&self) -> Vec<Self> {
        let mut first = self.clone();
        let second = match &mut first {
            Self::Produce { transactional_id, .. } => {
                transactional_id.take().map(|id| Self::Resource(Operation::Write, ResourceKind::TransactionalId, id))
            }
            Self::Consume { group, .. } => {
                group.take().map(|group| Self::Resource(Operation::Read, ResourceKind::Group, group))
            }
            Self::Cluster(_) | Self::Resource(..) => None,
        };
        [first].into_iter().chain(second).collect()
    }

    /// The name of the first resource.
    pub(super) fn name_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Produce { topic, .. } | Self::Consume { topic, .. } => Some(topic),
            Self::Resource(_, _, name) => Some(name),
            Self::Cluster(_) => None,
        }
    }
}

/// The ACLs that allow or deny an [`Access`] to a principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclSpec {
    pub principal: Principal,
    /// `None` for any host.
    pub host: Option<Host>,
    pub access: Access,
    /// Applies to every resource name in `access`.
    pub is_prefixed: bool,
    pub is_deny: bool,
}

impl AclSpec {
    /// The spec that expands to exactly this ACL. Other tools can create ACLs that have none, such as with a host name.
    #[must_use]
    pub fn of_entry(acl: &AclEntry) -> Option<Self> {
        let operation = Operation::from_code(acl.operation)?;
        let spec = Self {
            principal: Principal::parse(&acl.principal).ok()?,
            host: acl.host.parse().ok(),
            access: match ResourceKind::from_code(acl.resource_type)? {
                ResourceKind::Cluster if acl.resource_name == CLUSTER => Access::Cluster(operation),
                kind => Access::Resource(operation, kind, acl.resource_name.clone()),
            },
            is_prefixed: acl.is_prefixed(),
            is_deny: acl.is_deny(),
        };
        spec.entries().contains(acl).then_some(spec)
    }

    #[must_use]
    pub fn entries(&self) -> Vec<AclEntry> {
        let entry = |(operation, resource): (Operation, Resource<'_>)| AclEntry {
            principal: self.principal.to_string(),
            resource_type: resource.kind.code(),
            pattern_type: match self.is_prefixed && resource.kind != ResourceKind::Cluster {
                true => PatternType::Prefixed.code(),
                false => PatternType::Literal.code(),
            },
            resource_name: resource.name.to_owned(),
            operation: operation.code(),
            permission: if self.is_deny { Permission::Deny.code() } else { Permission::Allow.code() },
            host: self.host.as_ref().map_or_else(|| ANY.to_owned(), Host::stored),
        };
        self.access.operations().into_iter().map(entry).collect()
    }

    /// The positional arguments of `milena acl add` and `milena acl remove`.
    #[must_use]
    pub fn operands(&self) -> Vec<String> {
        let access = match &self.access {
            Access::Produce { topic, .. } => vec!["produce".to_owned(), topic.clone()],
            Access::Consume { topic, .. } => vec!["consume".to_owned(), topic.clone()],
            Access::Cluster(operation) => vec![operation.word().to_owned(), "cluster".to_owned()],
            Access::Resource(operation, kind, name) => {
                vec![operation.word().to_owned(), resource_type_name(*kind), name.clone()]
            }
        };
        [self.principal.to_string()].into_iter().chain(access).collect()
    }

    /// The `acl add` command for a spec that names one resource, quoted for a shell.
    pub(super) fn add_command(&self, program: &str) -> String {
        let mut options = self.host.as_ref().map(|host| format!(" --from {host}")).unwrap_or_default();
        options.extend(self.is_prefixed.then_some(" --prefix"));
        options.extend(self.is_deny.then_some(" --deny"));
        let operands = self.operands();
        let quoted = operands.iter().map(|operand| for_shell(operand)).collect::<Vec<_>>().join(" ");
        match operands.iter().any(|operand| operand.starts_with('-')) {
            true => format!("{program} acl add{options} -- {quoted}"),
            false => format!("{program} acl add {quoted}{options}"),
        }
    }
}
