//! The cluster's ACLs, in the order in which questions look for them.
//!
//! Source: Kafka `AclsImage`, `StandardAuthorizerData`.

use std::{ops::Bound, sync::Arc};

use protocol::{bugs, status::AclRanges, types::Uuid};

use super::PersistentMap;
use crate::{
    MetadataRecord,
    authorizer::{ANY, Acl, PatternType, Resource, ResourceKind, is_allow, range},
};

pub(crate) mod filter;
mod index;
#[cfg(test)]
mod tests;

pub use filter::AclFilter;
use index::FilterIndex;

pub(crate) type ById = PersistentMap<Uuid, Arc<Acl>>;

/// The ACLs of one principal, by resource kind, pattern type and name: see [`key`].
type ByResource = PersistentMap<Box<str>, ById>;

/// All ACLs.
#[derive(Clone, Debug, Default)]
pub struct AclsImage {
    by_id: ById,
    by_filter: FilterIndex,
    by_principal: PersistentMap<Box<str>, ByResource>,
    /// How many ACLs each resource has, by the same keys.
    counts: PersistentMap<Box<str>, usize>,
    /// How many topic ACLs apply to only one host.
    host_specific: usize,
    ranges: AclRanges,
    /// Whether `metadata.version` lets an ACL allow an address range.
    has_range_grants: bool,
}

impl PartialEq for AclsImage {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

/// Updating a nested map in place avoids copying its path for every record.
fn get_or_default<'a, K: Ord + Clone, V: Clone + Default>(map: &'a mut PersistentMap<K, V>, key: &K) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.clone(), V::default());
    }
    map.get_mut(key).expect("the key is present")
}

/// All names of a kind and type stand together, in their order.
fn key(kind: i8, pattern: PatternType, name: &str) -> String {
    let kind = char::from(b'A' + kind.unsigned_abs() % 26);
    let pattern = if pattern == PatternType::Prefixed { 'P' } else { 'L' };
    format!("{kind}{pattern}{name}")
}

/// How much of a key stands in front of the name.
const HEAD: usize = 2;

fn key_of(acl: &Acl) -> String {
    key(
        acl.resource_type,
        PatternType::from_code(acl.pattern_type).unwrap_or(PatternType::Literal),
        &acl.resource_name.to_text(),
    )
}

fn is_host_specific(acl: &Acl) -> bool {
    acl.resource_type == ResourceKind::Topic.code() && acl.host.to_text() != ANY
}

/// Calls `look` with the entry of the name, that of `*`, and those of its prefixes, the longest first, until it returns
/// `false`.
fn visit<V>(map: &PersistentMap<Box<str>, V>, resource: Resource<'_>, look: &mut dyn FnMut(&V) -> bool) {
    let kind = resource.kind.code();
    let names = if resource.name == ANY { &[ANY][..] } else { &[resource.name, ANY] };
    for name in names {
        if map.get(key(kind, PatternType::Literal, name).as_str()).is_some_and(|found| !look(found)) {
            return;
        }
    }
    let wanted = key(kind, PatternType::Prefixed, resource.name);
    let mut end = wanted.len();
    while end > HEAD {
        let range = (Bound::Unbounded, Bound::Included(&wanted[..end]));
        let Some((found, value)) = map.range::<str, _>(range).next_back() else { return };
        let common = found.char_indices().zip(wanted[..end].chars()).find(|((_, a), b)| a != b);
        let common = common.map_or(found.len().min(end), |((at, _), _)| at);
        if common < HEAD {
            return;
        }
        end = common;
        if common == found.len() {
            if !look(value) {
                return;
            }
            end = wanted[..common].char_indices().next_back().map_or(0, |(at, _)| at);
        }
    }
}

impl AclsImage {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether a principal's access to topics can depend on its host.
    #[must_use]
    pub fn topics_depend_on_host(&self) -> bool {
        self.host_specific > 0
    }

    /// How many ACLs name an address range.
    #[must_use]
    pub fn ranges(&self) -> AclRanges {
        AclRanges { ignored_grants: if self.has_range_grants { 0 } else { self.ranges.ignored_grants }, ..self.ranges }
    }

    pub(crate) fn has_range_grants(&self) -> bool {
        self.has_range_grants
    }

    /// Returns whether that changes the effect of any ACL.
    pub(super) fn set_range_grants(&mut self, are_enabled: bool) -> bool {
        std::mem::replace(&mut self.has_range_grants, are_enabled) != are_enabled && self.ranges.ignored_grants > 0
    }

    fn range_count(&mut self, acl: &Acl) -> &mut usize {
        if is_allow(acl) { &mut self.ranges.ignored_grants } else { &mut self.ranges.denials }
    }

    /// All ACLs, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.by_id.values()
    }

    /// Calls `look` with the ACLs of a principal that are about a resource, until it returns `false`.
    pub(crate) fn visit(&self, principal: &str, resource: Resource<'_>, look: &mut dyn FnMut(&ById) -> bool) {
        if let Some(acls) = self.by_principal.get(principal) {
            visit(acls, resource, look);
        }
    }

    /// The ACLs of a principal for one kind of resource.
    pub(crate) fn of_principal(&self, principal: &str, kind: ResourceKind) -> impl Iterator<Item = &Arc<Acl>> {
        self.all_of_principal(principal).filter(move |acl| acl.resource_type == kind.code())
    }

    pub(crate) fn all_of_principal(&self, principal: &str) -> impl Iterator<Item = &Arc<Acl>> {
        self.by_principal.get(principal).into_iter().flat_map(ByResource::values).flat_map(ById::values)
    }

    /// The ACL with this id.
    #[must_use]
    pub fn get(&self, id: Uuid) -> Option<&Arc<Acl>> {
        self.by_id.get(&id)
    }

    /// The ACLs that match a filter. The cost depends on how many the caller takes, not on how many others exist.
    pub fn matching<'a>(&'a self, filter: AclFilter<'a>) -> impl Iterator<Item = &'a Arc<Acl>> {
        self.by_filter.matching(filter)
    }

    /// Whether a principal has any ACL for this kind of resource.
    #[must_use]
    pub fn knows(&self, principal: &str, kind: ResourceKind) -> bool {
        let Some(acls) = self.by_principal.get(principal) else { return false };
        let (from, to) = (key(kind.code(), PatternType::Literal, ""), key(kind.code() + 1, PatternType::Literal, ""));
        acls.range::<str, _>((Bound::Included(&*from), Bound::Excluded(&*to))).next().is_some()
    }

    /// Whether any ACL is about a resource, for any principal.
    #[must_use]
    pub fn is_about(&self, resource: Resource<'_>) -> bool {
        let mut is_about = false;
        visit(&self.counts, resource, &mut |_| {
            is_about = true;
            false
        });
        is_about
    }

    pub(super) fn replay(&mut self, acl: Acl) {
        self.replay_remove(acl.id);
        let (key, acl) = (key_of(&acl).into_boxed_str(), Arc::new(acl));
        let principal = acl.principal.to_text().into_owned().into_boxed_str();
        get_or_default(get_or_default(&mut self.by_principal, &principal), &key).insert(acl.id, Arc::clone(&acl));
        self.by_filter.insert(&acl);
        *self.range_count(&acl) += usize::from(range(&acl).is_some());
        self.host_specific += usize::from(is_host_specific(&acl));
        let count = self.counts.get(&key).copied().unwrap_or(0);
        self.counts.insert(key, count + 1);
        self.by_id.insert(acl.id, acl);
    }

    pub(super) fn replay_remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.get(&id).cloned() else { return };
        self.by_id.remove(&id);
        self.by_filter.remove(&acl);
        *self.range_count(&acl) -= usize::from(range(&acl).is_some());
        self.host_specific -= usize::from(is_host_specific(&acl));
        let (key, principal) = (key_of(&acl), acl.principal.to_text());
        match self.counts.get(key.as_str()).copied() {
            Some(count) if count > 1 => self.counts.insert(key.as_str().into(), count - 1),
            _ => _ = self.counts.remove(key.as_str()),
        }
        if bugs::on("removed-acl-counts") {
            return;
        }
        let Some(of_principal) = self.by_principal.get_mut(&*principal) else { return };
        let Some(of_resource) = of_principal.get_mut(key.as_str()) else { return };
        of_resource.remove(&id);
        if of_resource.is_empty() {
            of_principal.remove(key.as_str());
        }
        if of_principal.is_empty() {
            self.by_principal.remove(&*principal);
        }
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.by_id.values().map(|acl| MetadataRecord::from(Acl::clone(acl))));
    }
}
