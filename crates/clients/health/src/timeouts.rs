//! How long a health check waits for brokers.
//!
//! A silent broker must not delay the check for long, but a large cluster must not be mistaken for a silent one. A
//! broker builds a whole response before it sends any of it, so there is no progress to watch. Timeouts therefore grow
//! with the amount of data requested, at about ten times the cost on an idle machine.

use std::time::Duration;

use client::{Admin, cluster::Topic};

/// The time for a broker's first responses in a small cluster.
pub fn response_timeout(admin: &Admin) -> Duration {
    admin.cluster().options().health_timeout
}

/// The least time for the requests that depend on the first responses.
pub(crate) fn follow_up_timeout(admin: &Admin) -> Duration {
    response_timeout(admin) / 3
}

/// The additional time for requests that cover every replica of `topics`.
pub(crate) fn for_replicas(topics: &[Topic]) -> Duration {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    Duration::from_micros(50 * partitions.map(|partition| partition.replicas.len() as u64).sum::<u64>())
}

/// The additional time for requests that cover the offsets and members of `groups` groups.
pub(crate) fn for_groups(groups: usize) -> Duration {
    Duration::from_micros(500 * groups as u64)
}
