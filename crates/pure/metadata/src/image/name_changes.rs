//! The latest changes to the topic names that clients can see: created and deleted topics, and topic ACLs.
//!
//! A regex subscription remembers the version at which it was last matched, and then matches only the names that have
//! changed since. Versions are local to a node, and are not part of snapshots.

use std::sync::Arc;

use super::PersistentMap;
use crate::authorizer::{Acl, ResourceKind};

/// How many changes are kept. A reader that is further behind has to examine all topics.
const KEPT: usize = 10_000;

/// A change to the visible topic names.
#[derive(Clone, Debug)]
pub enum NameChange {
    /// This topic was created or deleted.
    Topic(Arc<str>),
    /// This topic ACL was created or deleted.
    Acl(Arc<Acl>),
}

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub struct NameChanges {
    version: u64,
    /// Each change, by the version that preceded it.
    latest: PersistentMap<u64, NameChange>,
}

/// Images are equal regardless of their history.
impl PartialEq for NameChanges {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl NameChanges {
    /// The history for an image that replaces the one with this history by way of a snapshot, which does not say what
    /// has changed.
    #[must_use]
    pub fn after_gap(&self) -> Self {
        Self { version: self.version + 1, latest: PersistentMap::default() }
    }

    /// Increases with every change.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The changes since `version`; `None` if some of them are unknown.
    #[must_use]
    pub fn since(&self, version: u64) -> Option<impl Iterator<Item = &NameChange>> {
        let is_complete = version == self.version || self.latest.contains_key(&version);
        is_complete.then(|| self.latest.range(version..).map(|(_, change)| change))
    }

    pub(super) fn topic_changed(&mut self, name: &Arc<str>) {
        self.push(NameChange::Topic(Arc::clone(name)));
    }

    pub(super) fn acl_changed(&mut self, acl: Option<&Arc<Acl>>) {
        if let Some(acl) = acl.filter(|acl| acl.resource_type == ResourceKind::Topic.code()) {
            self.push(NameChange::Acl(Arc::clone(acl)));
        }
    }

    fn push(&mut self, change: NameChange) {
        if self.latest.len() == KEPT {
            self.latest.remove(&(self.version - KEPT as u64));
        }
        self.latest.insert(self.version, change);
        self.version += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_all_changes_or_none() {
        let (mut changes, name) = (NameChanges::default(), Arc::from("orders"));
        (0..KEPT + 2).for_each(|_| changes.topic_changed(&name));
        let count = |changes: &NameChanges, version| changes.since(version).map(Iterator::count);
        let end = changes.version();
        let counts = [1, 2, end - 1, end, end + 1].map(|version| count(&changes, version));
        assert_eq!(counts, [None, Some(KEPT), Some(1), Some(0), None]);
        let mut loaded = changes.after_gap();
        loaded.topic_changed(&name);
        assert_eq!([end, end + 1].map(|version| count(&loaded, version)), [None, Some(1)]);
    }
}
