//! Finds the ACLs that match a filter without visiting any others.
//!
//! ACLs are grouped by their four enum fields, which have only a few hundred combinations. Each group is sorted three
//! ways, by the rotations of (resource name, principal, host). Every subset of these three is a prefix of one rotation,
//! so a filter's matches in a group are one contiguous range. A MATCH filter takes one range for each applicable name.

use std::{cmp::Ordering, sync::Arc};

use protocol::types::{Str, Uuid};
use rpds::RedBlackTreeSetSync;

use super::filter::{ANY_CODE, AclFilter, MATCH};
use crate::{
    authorizer::{ANY, Acl, PatternType},
    image::PersistentMap,
};

/// Resource type, pattern type, operation and permission type.
type Codes = [i8; 4];

fn codes(acl: &Acl) -> Codes {
    [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type]
}

/// The resource name, principal and host to look for. `None` matches anything.
type Wanted<'a> = [Option<&'a [u8]>; 3];

/// An ACL in one of the three sort orders.
#[derive(Clone, Debug)]
struct Entry {
    rotation: usize,
    acl: Arc<Acl>,
}

impl Entry {
    /// The lower bound of the entries that match `wanted`.
    fn lower_bound(rotation: usize, wanted: Wanted<'_>) -> Self {
        let [resource_name, principal, host] = wanted.map(|text| Str::from_vec(text.unwrap_or_default().to_vec()));
        Self { rotation, acl: Arc::new(Acl { id: Uuid::ZERO, resource_name, principal, host, ..Acl::default() }) }
    }

    /// The resource name (0), principal (1) or host (2).
    fn field(&self, index: usize) -> &[u8] {
        #[cfg(test)]
        super::tests::count_read();
        [&self.acl.resource_name, &self.acl.principal, &self.acl.host][index % 3].as_bytes()
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        let by = |nth| self.field(self.rotation + nth).cmp(other.field(self.rotation + nth));
        by(0).then_with(|| by(1)).then_with(|| by(2)).then_with(|| self.acl.id.0.cmp(&other.acl.id.0))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Entry {}

/// The ACLs with the same [`Codes`], once for each rotation.
#[derive(Clone, Debug, Default)]
struct Group([RedBlackTreeSetSync<Entry>; 3]);

impl Group {
    fn matching<'a>(&'a self, wanted: Wanted<'a>) -> impl Iterator<Item = &'a Arc<Acl>> {
        let rotation = match wanted {
            [None, Some(_), _] => 1,
            [_, None, Some(_)] => 2,
            _ => 0,
        };
        let matches = move |entry: &&Entry| (0..3).all(|at| wanted[at].is_none_or(|text| entry.field(at) == text));
        let entries = self.0[rotation].range(Entry::lower_bound(rotation, wanted)..);
        entries.inspect(|_| protocol::visits::add(1)).take_while(matches).map(|entry| &entry.acl)
    }

    /// The resource names in this group that are prefixes of `name`.
    fn prefixes<'a>(&self, name: &'a [u8]) -> Vec<Option<&'a [u8]>> {
        let (mut prefixes, mut len) = (Vec::new(), 0);
        while let Some(prefix) = name.get(..len)
            && let Some(next) = self.0[0].range(Entry::lower_bound(0, [Some(prefix), None, None])..).next()
            && next.field(0) <= name
        {
            // A shorter prefix than the part that both share would have sorted before `next`.
            let shared = next.field(0).iter().zip(name).take_while(|(a, b)| a == b).count();
            if shared == next.field(0).len() {
                prefixes.push(Some(&name[..shared]));
            }
            len = shared + 1;
        }
        prefixes
    }
}

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct FilterIndex(PersistentMap<Codes, Group>);

impl FilterIndex {
    pub(super) fn insert(&mut self, acl: &Arc<Acl>) {
        for (rotation, entries) in super::get_or_default(&mut self.0, &codes(acl)).0.iter_mut().enumerate() {
            entries.insert_mut(Entry { rotation, acl: Arc::clone(acl) });
        }
    }

    pub(super) fn remove(&mut self, acl: &Arc<Acl>) {
        let Some(Group(rotations)) = self.0.get_mut(&codes(acl)) else { return };
        for (rotation, entries) in rotations.iter_mut().enumerate() {
            entries.remove_mut(&Entry { rotation, acl: Arc::clone(acl) });
        }
        if rotations[0].is_empty() {
            self.0.remove(&codes(acl));
        }
    }

    pub(super) fn matching<'a>(&'a self, filter: AclFilter<'a>) -> impl Iterator<Item = &'a Arc<Acl>> {
        let is_match = filter.pattern_type == MATCH;
        let pattern_type = if is_match { ANY_CODE } else { filter.pattern_type };
        let wanted = [filter.resource_type, pattern_type, filter.operation, filter.permission_type];
        let [name, principal, host] =
            [filter.resource_name, filter.principal, filter.host].map(|text| text.map(Str::as_bytes));
        let groups =
            self.0.iter().filter(move |(codes, _)| (0..4).all(|at| [ANY_CODE, codes[at]].contains(&wanted[at])));
        groups.flat_map(move |(&[_, pattern_type, ..], group)| {
            let names = match name.filter(|_| is_match) {
                Some(name) if pattern_type == PatternType::Prefixed.code() => group.prefixes(name),
                Some(name) if name != ANY.as_bytes() => vec![Some(name), Some(ANY.as_bytes())],
                _ => vec![name],
            };
            names.into_iter().flat_map(move |name| group.matching([name, principal, host]))
        })
    }
}
