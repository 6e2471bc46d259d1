//! ACLs as values, and how their patterns relate to each other.

use std::{borrow::Cow, sync::Arc};

use metadata::{
    authorizer::{ANY, EVERYONE, Operation, PatternType, Permission, ResourceKind},
    topic_name::{SCHEMAS, SUBJECT_ACL_PREFIX},
};
use protocol::{sorted::SortedSet, types::Str};

/// An ACL without its ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Binding<'a> {
    pub(super) resource_type: i8,
    pub(super) resource_name: Str<'a>,
    pub(super) pattern_type: i8,
    pub(super) principal: Str<'a>,
    pub(super) host: Str<'a>,
    pub(super) operation: i8,
    pub(super) permission_type: i8,
}

impl Binding<'_> {
    pub(super) fn is_denial(&self) -> bool {
        self.permission_type != Permission::Allow.code()
    }

    pub(super) fn denies_everyone(&self) -> bool {
        self.is_denial() && self.principal == EVERYONE
    }

    pub(super) fn has_range(&self) -> bool {
        self.host.to_text().contains('/')
    }

    pub(super) fn is_on_topics(&self) -> bool {
        self.resource_type == ResourceKind::Topic.code()
    }

    /// Whether it is about subjects of the schema registry, which ACLs treat as topics.
    pub(super) fn is_on_subjects(&self) -> bool {
        self.is_on_topics() && self.resource_name.to_text().starts_with(SUBJECT_ACL_PREFIX)
    }

    /// The prefix of the names that it applies to, which is empty for a wildcard; `None` if it names one resource.
    pub(super) fn prefix(&self) -> Option<Cow<'_, str>> {
        let name = self.resource_name.to_text();
        if self.pattern_type == PatternType::Prefixed.code() { Some(name) } else { (name == ANY).then(Cow::default) }
    }

    /// What all the names that it applies to begin with.
    fn stem(&self) -> Cow<'_, str> {
        self.prefix().unwrap_or_else(|| self.resource_name.to_text())
    }

    /// Its resources, as in `Topic shop.*`.
    pub(super) fn pattern(&self) -> String {
        let kind = ResourceKind::from_code(self.resource_type).map_or("Unknown", ResourceKind::word);
        format!("{kind} {}{}", self.stem(), if self.prefix().is_some() { ANY } else { "" })
    }

    pub(super) fn applies_to_any(&self, topics: &SortedSet<Arc<str>>) -> bool {
        if self.is_on_subjects() {
            return topics.contains(SCHEMAS);
        }
        self.is_on_topics() && self.prefix().map_or_else(|| topics.contains(&*self.stem()), |it| covers(&it, topics))
    }

    /// Whether it applies to every resource that `other` applies to.
    pub(super) fn includes(&self, other: &Self) -> bool {
        self.resource_type == other.resource_type
            && match self.prefix() {
                Some(prefix) => other.stem().starts_with(&*prefix),
                None => other.prefix().is_none() && self.resource_name == other.resource_name,
            }
    }

    /// Whether it allows `operation`, if it is a grant.
    fn allows(&self, operation: i8) -> bool {
        let implies = || Some(Operation::from_code(self.operation)?.implies(Operation::from_code(operation)?));
        [Operation::All.code(), operation].contains(&self.operation) || implies() == Some(true)
    }

    fn shares_principal(&self, other: &Self) -> bool {
        self.principal == other.principal || self.principal == EVERYONE || other.principal == EVERYONE
    }

    /// The stem of its topics, or of its subjects without their context.
    fn unqualified(&self) -> String {
        let stem = self.stem();
        let Some(subject) = stem.strip_prefix(SUBJECT_ACL_PREFIX) else { return stem.into_owned() };
        // A prefix that ends within the context, which begins with `:.`, includes every name.
        let in_context = subject.strip_prefix(":.").or(self.prefix().filter(|_| subject == ":").map(|_| ""));
        in_context.map_or(subject, |rest| rest.split_once(':').map_or("", |(_, name)| name)).to_owned()
    }

    /// Whether `grant` reaches one of its subjects: through the registry's topic, the subject's topic or the subject.
    fn has_subject_of(&self, grant: &Self) -> bool {
        if !self.is_on_subjects() || !grant.is_on_topics() {
            return false;
        }
        let (subject, granted, is_wide) = (self.unqualified(), grant.unqualified(), grant.prefix().is_some());
        grant.prefix().map_or(grant.resource_name == SCHEMAS, |prefix| SCHEMAS.starts_with(&*prefix))
            || subject.strip_prefix(&granted).is_some_and(|rest| is_wide || rest.is_empty() || rest.starts_with('-'))
            || self.prefix().is_some() && granted.starts_with(&subject)
    }

    /// Whether this denial may override `grant` for some request. Hosts are assumed to overlap.
    pub(super) fn limits(&self, grant: &Self) -> bool {
        // `Write` on the registry's topic allows every operation on subjects.
        let is_implied = self.is_on_subjects() && grant.allows(Operation::Write.code());
        (self.includes(grant) || grant.includes(self) || self.has_subject_of(grant))
            && self.shares_principal(grant)
            && (self.operation == Operation::All.code() || grant.allows(self.operation) || is_implied)
    }

    /// Whether one request may match both denials.
    pub(super) fn meets(&self, other: &Self) -> bool {
        let has_subjects = self.is_on_subjects() || other.is_on_subjects();
        self.shares_principal(other) && (self.includes(other) || other.includes(self) || has_subjects)
    }

    /// Whether this grant allows every request in which `denial` overrides `grant`.
    pub(super) fn allows_overlap(&self, denial: &Self, grant: &Self) -> bool {
        // The registry has its own rules for subjects, so only the same grant is known to have the same effect.
        if denial.is_on_subjects() || grant.is_on_subjects() {
            return self == grant;
        }
        let operation = if denial.operation == Operation::All.code() { grant.operation } else { denial.operation };
        self.allows(operation)
            && (self.includes(denial) || self.includes(grant))
            && [&denial.principal, &grant.principal, &EVERYONE.into()].contains(&&self.principal)
            && [&denial.host, &grant.host, &ANY.into()].contains(&&self.host)
    }
}

pub(super) fn covers(prefix: &str, topics: &SortedSet<Arc<str>>) -> bool {
    topics.range(Arc::from(prefix)..).next().is_some_and(|topic| topic.starts_with(prefix))
}

/// Finds ACLs by their resources, so that a round does not compare every ACL with every other.
pub(super) struct Index<'b, 'a>(Vec<(i8, Cow<'b, str>, &'b Binding<'a>)>);

impl<'b, 'a> Index<'b, 'a> {
    pub(super) fn new(acls: impl IntoIterator<Item = &'b Binding<'a>>) -> Self {
        let mut entries = Vec::from_iter(acls.into_iter().map(|acl| (acl.resource_type, acl.stem(), acl)));
        entries.sort();
        Self(entries)
    }

    /// The ACLs that share a resource with `acl`. Between a subject's denial and a topic's grant, that is assumed.
    pub(super) fn overlapping(&self, acl: &Binding<'a>) -> Vec<&'b Binding<'a>> {
        let (kind, stem) = (acl.resource_type, acl.stem());
        let from = |stem: &str| {
            let entries = &self.0[self.0.partition_point(|(it, name, _)| (*it, &**name) < (kind, stem))..];
            entries.iter().take_while(|(it, ..)| *it == kind)
        };
        if acl.is_on_subjects() && acl.is_denial() {
            return from("").map(|entry| entry.2).collect();
        }
        let shorter = stem.char_indices().map(|(end, _)| &stem[..end]);
        let shorter = shorter.flat_map(|part| from(part).take_while(move |(_, name, _)| name == part));
        let is_wide = acl.prefix().is_some();
        let others = from(&stem).take_while(|(_, name, _)| *name == stem || is_wide && name.starts_with(&*stem));
        let shared = shorter.chain(others).map(|entry| entry.2).filter(|it| it.includes(acl) || acl.includes(it));
        let subjects = from(SUBJECT_ACL_PREFIX).map(|entry| entry.2).take_while(|it| it.is_on_subjects());
        shared.chain(subjects.filter(|it| it.is_denial() && !acl.is_denial())).collect()
    }
}
