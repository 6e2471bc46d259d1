//! The members of a classic group, and *pending* ids, with which no client has joined yet.
//!
//! Requests need facts about all members: how many have joined, which protocols they share, whose deadline is next.
//! Each change updates these counts, so a request costs about the same in a group of ten as in one of ten thousand.
//! Only a new generation looks at every member, because it has to notify each of them anyway.

use std::{ops::Deref, sync::Arc};

use protocol::{
    persistent::{PersistentMap, PersistentSet},
    types::Monotonic,
};

use super::{Member, Protocols};

/// See the [module](self). Reads like a map of the members by their ids.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Members {
    by_id: PersistentMap<Arc<str>, Arc<Member>>,
    /// The member with each instance id.
    by_instance: PersistentMap<Arc<str>, Arc<str>>,
    /// Ids that were assigned but not used yet, with the time at which they expire.
    pending: PersistentMap<Arc<str>, Monotonic>,
    /// The deadlines of all members and pending ids.
    deadlines: PersistentSet<(Monotonic, Arc<str>)>,
    /// How many have a parked join.
    joining: usize,
    /// How many support each protocol.
    supporting: PersistentMap<Arc<str>, usize>,
}

impl Deref for Members {
    type Target = PersistentMap<Arc<str>, Arc<Member>>;

    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Members {
    /// Adds a member. Its id is not pending any more.
    pub(in crate::group) fn insert(&mut self, member: Member) {
        self.forget_pending(&member.id);
        self.remove(&member.id);
        if let Some(instance) = &member.instance_id {
            self.by_instance.insert(Arc::clone(instance), Arc::clone(&member.id));
        }
        if let Some(deadline) = member.deadline {
            self.deadlines.insert((deadline, Arc::clone(&member.id)), ());
        }
        self.joining += usize::from(member.joining.is_some());
        support(&mut self.supporting, &member.protocols);
        self.by_id.insert(Arc::clone(&member.id), Arc::new(member));
    }

    /// Removes a member.
    pub(in crate::group) fn remove(&mut self, id: &str) -> Option<Arc<Member>> {
        let member = self.by_id.take(id)?;
        if let Some(instance) = &member.instance_id {
            self.by_instance.remove(instance);
        }
        if let Some(deadline) = member.deadline {
            self.deadlines.remove(&(deadline, Arc::clone(&member.id)));
        }
        self.joining -= usize::from(member.joining.is_some());
        abandon(&mut self.supporting, &member.protocols);
        Some(member)
    }

    /// Changes a member, but not its ids.
    ///
    /// # Panics
    /// If there is no member with this id.
    pub(in crate::group) fn change(&mut self, id: &str, change: impl FnOnce(&mut Member)) {
        let member = Arc::make_mut(self.by_id.get_mut(id).expect("the caller has seen the member"));
        let (deadline, joined, protocols) = (member.deadline, member.joining.is_some(), Arc::clone(&member.protocols));
        change(member);
        self.joining = self.joining + usize::from(member.joining.is_some()) - usize::from(joined);
        if member.deadline != deadline {
            let mut entry = (Monotonic(0), Arc::clone(&member.id));
            if let Some(before) = deadline {
                entry.0 = before;
                self.deadlines.remove(&entry);
            }
            if let Some(now) = member.deadline {
                entry.0 = now;
                self.deadlines.insert(entry, ());
            }
        }
        if !Arc::ptr_eq(&member.protocols, &protocols) {
            support(&mut self.supporting, &member.protocols);
            abandon(&mut self.supporting, &protocols);
        }
    }

    /// The id of the member with this instance id.
    pub(in crate::group) fn with_instance(&self, instance: &str) -> Option<&Arc<str>> {
        self.by_instance.get(instance)
    }

    /// Waits until this deadline for a client to join with a new id.
    pub(in crate::group) fn await_pending(&mut self, id: Arc<str>, deadline: Monotonic) {
        self.forget_pending(&id);
        self.pending.insert(Arc::clone(&id), deadline);
        self.deadlines.insert((deadline, id), ());
    }

    /// Stops waiting for a client to join with this id. Returns whether the id was pending.
    pub(in crate::group) fn forget_pending(&mut self, id: &str) -> bool {
        let deadline = self.pending.take(id);
        deadline.is_some_and(|deadline| self.deadlines.remove(&(deadline, Arc::from(id))))
    }

    /// Whether a member has this id, or it is pending.
    pub(in crate::group) fn knows(&self, id: &str) -> bool {
        self.by_id.contains_key(id) || self.pending.contains_key(id)
    }

    /// The ids with which no client has joined yet.
    pub(in crate::group) const fn pending(&self) -> &PersistentMap<Arc<str>, Monotonic> {
        &self.pending
    }

    /// The next deadline, and the member or pending id that has it.
    pub(in crate::group) fn next_deadline(&self) -> Option<&(Monotonic, Arc<str>)> {
        self.deadlines.first_key_value().map(|(key, ())| key)
    }

    /// The number of members with a parked join.
    pub(in crate::group) const fn joining_count(&self) -> usize {
        self.joining
    }

    /// Whether all members support a protocol.
    pub(in crate::group) fn share(&self, protocol: &str) -> bool {
        self.supporting.get(protocol).copied().unwrap_or(0) == self.by_id.len()
    }
}

fn support(supporting: &mut PersistentMap<Arc<str>, usize>, protocols: &Protocols) {
    for name in protocols.distinct_names() {
        match supporting.get_mut(name) {
            Some(count) => *count += 1,
            None => supporting.insert(Arc::clone(name), 1),
        }
    }
}

fn abandon(supporting: &mut PersistentMap<Arc<str>, usize>, protocols: &Protocols) {
    for name in protocols.distinct_names() {
        match supporting.get_mut(name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = supporting.remove(name),
        }
    }
}
