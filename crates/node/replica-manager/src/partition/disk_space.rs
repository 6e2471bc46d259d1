//! Lets a replica without disk space leave leadership and the ISR to others, until there is room.
//!
//! [`giving_way`](crate::log_manager::withdrawal) decides when, and informs the controller.

use std::sync::atomic::Ordering;

use metadata::{Image, racks::ReplicaRacks};
use protocol::types::BrokerId;

use super::{Partition, State};

impl Partition {
    pub(super) fn note_refusal(&self) {
        self.has_refused.store(true, Ordering::Release);
        if let Some(dir) = &*self.dir.load() {
            dir.space.note_refusal();
        }
    }

    /// Whether this node's replica should leave its place: since the last call it had no space for records, or it has
    /// none to open its log. The other replicas in sync have everything that it has, and are enough for
    /// `min.insync.replicas` and `milena.min.insync.racks`.
    pub(crate) fn should_withdraw(&self, broker: BrokerId, image: &Image) -> bool {
        if !self.has_refused.swap(false, Ordering::AcqRel) && !self.needs_space() || self.is_withdrawn() {
            return false;
        }
        let mut state = self.lock();
        let term = match &mut *state {
            State::Pending(_, term) => &*term,
            State::Open(inner) => {
                let end = inner.log.end();
                let has_all =
                    |isr: &replication::isr::Isr| isr.in_sync().all(|follower| isr.has_fetched_at(follower, end));
                // Followers cannot catch up with a suspended log.
                if !inner.log.is_suspended() && inner.role.leader().is_some_and(|leader| !has_all(leader.isr())) {
                    return false;
                }
                &inner.state
            }
            State::Failed => return false,
        };
        let config = self.config.load();
        let enough = usize::try_from(config.topic.min_insync_replicas).unwrap_or(1).max(1);
        let racks = ReplicaRacks::new(&term.replicas, &term.adding, |id| image.cluster.broker(id)?.rack.as_deref());
        term.isr.contains(&broker)
            && term.isr.len() > enough
            && racks.satisfy(config.topic.min_insync_racks as usize, |id| id != broker && term.isr.contains(&id))
    }

    /// Whether the replica has left its place. It then does not fetch from its leader either, or it would count as in
    /// sync as long as no records arrive.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        self.gives_way.load(Ordering::Acquire)
    }

    /// Lets the replica leave its place, or return.
    pub(crate) fn set_withdrawn(&self, gives_way: bool) {
        self.gives_way.store(gives_way, Ordering::Release);
    }
}
