//! Runs the [health checks](replica_manager) at their interval.

use protocol::types::{Monotonic, Now};
use replica_manager::{HEALTH_CHECK_INTERVAL_MS, ReplicaManager};

use super::{Step, ThrottleFn, Worker};
use crate::node::Node;

struct Periodic<C> {
    checker: C,
    check: fn(&mut C, &ReplicaManager, Monotonic),
    due: Monotonic,
}

pub(super) fn worker<C: Default + Send + 'static>(check: fn(&mut C, &ReplicaManager, Monotonic)) -> Box<dyn Worker> {
    Box::new(Periodic { checker: C::default(), check, due: Monotonic::default() })
}

impl<C: Send> Worker for Periodic<C> {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        if self.due <= now.mono {
            (self.check)(&mut self.checker, &node.replicas, now.mono);
            self.due = now.mono.plus_ms(HEALTH_CHECK_INTERVAL_MS);
        }
        Step::SleepUntil(self.due)
    }
}
