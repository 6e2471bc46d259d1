//! Calls the background workers of one node in turn.
//!
//! Every worker is polled for each simulated millisecond, and tests are not optimized. So the loop over idle workers
//! decides how long the tests take, and it avoids iterator adapters and trait calls.

use std::ptr;

use broker::{
    node::Node,
    work::{LIST, Step, Work, Worker},
};
use protocol::types::{Now, Offset};

#[derive(Default)]
pub(super) struct Workers {
    /// In the order of [`LIST`].
    slots: Vec<Slot>,
    /// Whether the node was up when its workers were last counted, and what metadata it had.
    counted: Option<(bool, Offset)>,
}

struct Slot {
    work: &'static Work,
    index: usize,
    worker: Box<dyn Worker>,
    /// The monotonic time of its next step.
    due_ms: u64,
}

impl Workers {
    /// Steps the workers that are notified or due, and whose name passes `may_run`. Returns whether one has more to do.
    pub(super) fn step(&mut self, node: &Node, now: Now, may_run: impl Fn(&str) -> bool) -> bool {
        self.add_missing(node);
        let (mut previous, mut is_notified, mut has_more) = (ptr::null(), false, false);
        for slot in &mut self.slots {
            let notify = (slot.work.notify)(node, slot.index);
            if slot.index == 0 || !ptr::eq(notify, previous) {
                (previous, is_notified) = (notify, notify.take());
            }
            if is_notified {
                slot.due_ms = 0;
            }
            if slot.due_ms <= now.mono.0 && may_run(slot.work.name) {
                let step = slot.worker.step(node, now, &mut |_, _, _| true);
                has_more |= step == Step::Again;
                slot.due_ms = match step {
                    Step::Again => 0,
                    Step::SleepUntil(until) => until.0,
                    Step::Idle | Step::Done => u64::MAX,
                };
            }
        }
        has_more
    }

    fn add_missing(&mut self, node: &Node) {
        let state = Some((node.is_up(), node.metadata_offset()));
        if std::mem::replace(&mut self.counted, state) == state {
            return;
        }
        let mut existing = std::mem::take(&mut self.slots).into_iter().peekable();
        for work in LIST {
            let first = self.slots.len();
            self.slots.extend(std::iter::from_fn(|| existing.next_if(|slot| slot.work.name == work.name)));
            let new = |index| Slot { work, index, worker: (work.new)(index), due_ms: 0 };
            self.slots.extend((self.slots.len() - first..work.workers(node)).map(new));
        }
    }

    pub(super) fn leave(mut self, node: &Node, now: Now) {
        self.slots.iter_mut().for_each(|slot| slot.worker.leave(node, now));
    }
}
