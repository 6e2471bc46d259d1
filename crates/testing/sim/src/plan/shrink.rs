//! Shrinks a failing plan: removes parts of it for as long as the same check fails.
//!
//! Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input" (2002).

use super::{Cluster, Node, Plan};
use crate::{outcome::Check, run};

/// How many schedules a smaller plan gets. Removing anything shifts the races, so one pass proves little.
const SCHEDULES: u32 = 3;

impl Plan {
    /// Returns a small plan that still fails `check`. `on_progress` receives each smaller plan.
    #[must_use]
    pub fn shrink(self, check: Check, on_progress: impl FnMut(&Self)) -> Self {
        self.shrink_while(|plan| run(plan).is_err_and(|violation| violation.check == check), on_progress)
    }

    pub(super) fn shrink_while(self, fails: impl FnMut(&Self) -> bool, on_progress: impl FnMut(&Self)) -> Self {
        let mut shrinker = Shrinker { plan: self, fails, on_progress };
        for cluster in 0..shrinker.plan.clusters().count() {
            shrinker.attempt(cluster, |cluster| cluster.final_backlog = false);
            shrinker.remove_items(cluster, |cluster| &mut cluster.final_crashes);
            shrinker.remove_items(cluster, |cluster| &mut cluster.faults);
            shrinker.remove_items(cluster, |cluster| &mut cluster.workloads);
            shrinker.remove_items(cluster, |cluster| &mut cluster.topics);
            shrinker.attempt(cluster, |cluster| cluster.quotas.clear());
            shrinker.attempt(cluster, |cluster| cluster.old_peer = None);
            shrinker.attempt(cluster, |cluster| cluster.dynamic_quorum = false);
            shrinker.attempt(cluster, |cluster| cluster.nodes.iter_mut().for_each(Node::make_ordinary));
        }
        let faults = shrinker.plan.clusters().flat_map(|cluster| &cluster.faults);
        let duration_ms = faults.map(|fault| fault.at_ms + fault.for_ms + 100).max().unwrap_or(100);
        shrinker.accept(Self { duration_ms: duration_ms.min(shrinker.plan.duration_ms), ..shrinker.plan.clone() });
        shrinker.plan
    }

    /// How many faults, workloads and topics it has.
    #[must_use]
    pub fn size(&self) -> usize {
        self.clusters().map(|cluster| cluster.faults.len() + cluster.workloads.len() + cluster.topics.len()).sum()
    }
}

impl Node {
    fn make_ordinary(&mut self) {
        *self = Self { broker_only: self.broker_only, rack: self.rack, ..Self::default() };
    }
}

struct Shrinker<F, P> {
    plan: Plan,
    fails: F,
    on_progress: P,
}

impl<F: FnMut(&Plan) -> bool, P: FnMut(&Plan)> Shrinker<F, P> {
    /// Keeps a plan if it fails under one of a few schedules.
    fn accept(&mut self, mut smaller: Plan) -> bool {
        if smaller == self.plan || smaller.validate().is_err() {
            return false;
        }
        for _ in 0..SCHEDULES {
            if (self.fails)(&smaller) {
                (self.on_progress)(&smaller);
                self.plan = smaller;
                return true;
            }
            smaller.schedule = smaller.schedule.wrapping_add(1);
        }
        false
    }

    fn attempt(&mut self, cluster: usize, change: impl FnOnce(&mut Cluster)) -> bool {
        let mut smaller = self.plan.clone();
        change(smaller.clusters_mut().nth(cluster).expect("a cluster of the plan"));
        self.accept(smaller)
    }

    /// Removes ever shorter runs of items. It begins at the end, because faults after the failure cannot matter.
    fn remove_items<T>(&mut self, cluster: usize, items: impl Fn(&mut Cluster) -> &mut Vec<T>) {
        let count = |plan: &mut Plan| plan.clusters_mut().nth(cluster).map_or(0, |cluster| items(cluster).len());
        let mut length = count(&mut self.plan).next_power_of_two();
        while length > 0 {
            let mut end = count(&mut self.plan);
            while end > 0 {
                let start = end.saturating_sub(length);
                self.attempt(cluster, |cluster| drop(items(cluster).drain(start..end)));
                end = start;
            }
            length /= 2;
        }
    }
}
