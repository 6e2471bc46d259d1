//! Writes resume while a disk is stalled or a listener is blocked, and a stall of all disks together moves nothing.
//!
//! This applies to a fault that hits a healthy cluster and meets no other, because only then are enough healthy
//! replicas and controllers certain to remain.

use std::path::Path;

use metadata::{
    image::{PartitionImage, TopicImage},
    impairment::DETECTION_ENABLE,
};
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, Uuid},
};
use replica_manager::Partition;

use crate::{
    host::host_of,
    plan::{Fault, FaultKind},
    world::{Event, MS, World},
};

const MARK: &str = "controller.fails-over-impaired-broker";

/// How long a record may take to commit after the failover.
const COMMIT_MS: u64 = 1500;

/// When writes must have resumed: within 20 seconds with the default session timeout. Raft's timeouts do not scale.
pub(crate) const fn failover_ms(session_ms: u64) -> u64 {
    session_ms * 4 / 3 + 6000 + COMMIT_MS
}

#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// When the faults so far are over, with some time for their effects.
    calm_from_ns: u64,
    expected: Option<Expected>,
}

#[derive(Debug)]
struct Expected {
    /// `None` if the fault has hit all hosts.
    host: Option<usize>,
    due_ns: u64,
    earlier_failovers: u64,
    /// Where the leaders' logs ended [`COMMIT_MS`] before the deadline.
    ends: Option<SortedMap<(Uuid, i32), (LeaderEpoch, Offset)>>,
}

impl World {
    /// Call this before a fault is injected.
    pub(crate) fn expect_failover(&mut self, fault: &Fault, hosts: &[usize]) {
        let session_ms = self.hosts[0].config.quorum.broker_session_timeout_ms;
        let is_covered = fault.for_ms > failover_ms(session_ms)
            && match fault.kind {
                FaultKind::StallDisk { dir: None } => hosts.len() == 1 || hosts.len() == self.hosts.len(),
                // On all hosts, these may move leaders: a replica in another directory still works, and nobody tries
                // the listener of a broker that leads nothing.
                FaultKind::StallDisk { .. } | FaultKind::BlockListener => hosts.len() == 1,
                _ => false,
            };
        let is_alone = is_covered
            && self.checks.failover.calm_from_ns <= self.time_ns
            && self.can_spare_a_host()
            && self.disagreement().is_none();
        let due_ns = self.time_ns + (failover_ms(session_ms) - COMMIT_MS) * MS;
        let host = (hosts.len() == 1).then(|| hosts[0]);
        let expected = is_alone.then(|| Expected { host, due_ns, earlier_failovers: self.failovers(), ends: None });
        if expected.is_some() {
            self.at(due_ns, Event::Failover);
        }
        // Some faults have no end of their own.
        let calm_from_ns = if fault.for_ms == 0 { u64::MAX } else { self.time_ns + (fault.for_ms + session_ms) * MS };
        let calm_from_ns = calm_from_ns.max(self.checks.failover.calm_from_ns);
        self.checks.failover = Failover { calm_from_ns, expected };
    }

    /// The operators of mirrors and reassignments change the partitions, and a slow host may lag at any time.
    fn can_spare_a_host(&self) -> bool {
        self.hosts.len() >= 3
            && self.plan.nodes.iter().all(|node| !node.broker_only && !node.slow)
            && self.plan.configs.get(DETECTION_ENABLE).is_none_or(|value| value == "true")
            && !self.is_mirrored
            && self.balancing.is_none()
            && !self.is_any_recovering()
    }

    fn failovers(&self) -> u64 {
        self.summary.marks.get(MARK).copied().unwrap_or(0)
    }

    pub(crate) fn check_failover(&mut self) -> Result<(), String> {
        let Some(mut expected) = self.checks.failover.expected.take_if(|it| it.due_ns <= self.time_ns) else {
            return Ok(());
        };
        let Some(host) = expected.host else {
            self.count("faults on all hosts that moved no leader");
            return match self.failovers() == expected.earlier_failovers {
                true => Ok(()),
                false => Err("a fault on all hosts together has caused a failover".to_owned()),
            };
        };
        let Some(image) = self.checks.newest_image().cloned() else { return Ok(()) };
        let all = image.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |(i, it)| (topic, *i, it)));
        let mut ends = SortedMap::new();
        for (topic, index, placed) in all.filter(|(topic, _, placed)| self.can_do_without(host, topic, placed)) {
            let name = format!("{}-{index}", topic.name);
            let leader = placed.leader.map(host_of).ok_or_else(|| format!("{name} has no leader"))?;
            let replica = self.hosts[leader].node.as_ref().and_then(|node| node.replicas.topics.by_id(topic.id));
            let Some(replica) = replica.as_ref().and_then(|topic| topic.partition(index)).filter(|it| it.is_open())
            else {
                continue;
            };
            let key = (topic.id, index);
            let Some(earlier) = &expected.ends else {
                ends.insert(key, (placed.leader_epoch, replica.log_end()));
                continue;
            };
            let Some((_, end)) = earlier.get(&key).filter(|(epoch, _)| *epoch == placed.leader_epoch) else { continue };
            if leader == host && self.is_affected(host, replica) {
                return Err(format!("{name} is still led by the impaired host {host}"));
            }
            if replica.high_watermark() < *end {
                return Err(format!("{name} has not committed up to {end} with the ISR {:?}", placed.isr));
            }
        }
        if expected.ends.replace(ends).is_none() {
            expected.due_ns = self.time_ns + COMMIT_MS * MS;
            self.at(expected.due_ns, Event::Failover);
            self.checks.failover.expected = Some(expected);
            return Ok(());
        }
        self.count("failovers that were verified during their fault");
        Ok(())
    }

    /// An unreachable leader needs two followers to report it.
    fn can_do_without(&self, host: usize, topic: &TopicImage, placed: &PartitionImage) -> bool {
        let is_planned = topic.name.starts_with("__") || self.plan.topic(&topic.name).is_some();
        is_planned && placed.replicas.iter().filter(|id| host_of(**id) != host).count() >= 2
    }

    fn is_affected(&self, host: usize, replica: &Partition) -> bool {
        let is_in = |stalled: &Path| replica.dir().is_some_and(|dir| Path::new(&dir.name).starts_with(stalled));
        self.hosts[host].stall.as_ref().is_none_or(|stall| is_in(&stall.dir))
    }
}
