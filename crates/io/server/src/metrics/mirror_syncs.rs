//! Metrics of the recurring tasks that copy a mirror's topics, ACLs and committed offsets.

use broker::node::Node;
use http::metrics::Writer;
use protocol::{status::SyncTask, types::Monotonic};

pub(super) fn write(node: &Node, now: Monotonic, out: &mut Writer) {
    let help =
        "Topics, principals or groups that a mirror task's last round could not copy; a failed round counts as 1";
    let mut failures = out.gauges("milena_mirror_sync_failures", help);
    if !node.config.roles.broker {
        return;
    }
    for (mirror, syncs) in node.mirroring.tasks.statuses(&node.image(), now) {
        // Before its first round has ended, a task's outcome is unknown.
        for sync in syncs.iter().filter(|sync| sync.last_round_age_ms.is_some() || sync.faults.total() > 0) {
            let task = match sync.task {
                SyncTask::Topics => "topics",
                SyncTask::Acls => "acls",
                SyncTask::Offsets => "offsets",
                SyncTask::Unknown => continue,
            };
            failures.series(&[("mirror", &mirror), ("task", &task)], sync.faults.total() as i64);
        }
    }
}
