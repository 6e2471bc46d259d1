//! A log's start is never above its high watermark, which is never above its end and never falls while the node leads;
//! no partition is offline or damaged whose directory has not failed.

use broker::node::Node;
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, Uuid},
};
use replica_manager::{FetchIsolation, Partition};

/// What is known of each partition of each host.
#[derive(Debug, Default)]
pub(super) struct Partitions {
    high_watermarks: SortedMap<(usize, Uuid, i32), (LeaderEpoch, Offset)>,
}

impl Partitions {
    pub(super) fn check(
        &mut self,
        host: usize,
        node: &Node,
        may_have_holes: bool,
        corrupted: &[Uuid],
    ) -> Result<(), String> {
        for partition in node.replicas.topics.partitions() {
            let (start, end, high_watermark) = (partition.log_start(), partition.log_end(), partition.high_watermark());
            if partition.dir().is_some_and(|dir| dir.is_offline()) {
                continue;
            }
            let is_corrupted = corrupted.contains(&partition.topic_id());
            if is_corrupted && partition.is_offline() {
                continue;
            }
            if start > high_watermark && !is_skipping(&partition) || high_watermark > end || partition.is_offline() {
                let state = if partition.is_offline() { "offline" } else { "impossible" };
                return Err(format!("{partition:?} is {state}: {start} <= {high_watermark} <= {end}"));
            }
            if let Some(damage) = partition.damage().first().filter(|_| !may_have_holes && !is_corrupted) {
                return Err(format!("{partition:?} is damaged: {damage}"));
            }
            let key = (host, partition.topic_id(), partition.index());
            let epoch = partition.leader_epoch();
            let known = self.high_watermarks.insert(key, (epoch, high_watermark));
            let leads = !partition.is_open() || partition.check_leader(LeaderEpoch::NONE).is_ok();
            // `recover` truncates within an epoch, and `mirrors::ledger` checks that.
            let leads = leads && partition.config().topic.mirror.is_none();
            if let Some((_, before)) = known.filter(|known| leads && known.0 == epoch && high_watermark < known.1) {
                return Err(format!("{partition:?}: the high watermark fell from {before} to {high_watermark}"));
            }
        }
        Ok(())
    }

    pub(super) fn forget(&mut self, host: usize) {
        self.high_watermarks.retain(|(known, ..), _| *known != host);
    }
}

/// A mirror skips to its source's log start before its followers do, and lists no latest offset meanwhile. If it
/// is replaced then, it keeps that start until it has truncated its log, even if the mirror has stopped.
pub(super) fn is_skipping(partition: &Partition) -> bool {
    let may_skip =
        partition.config().topic.mirror.as_ref().is_some_and(|mirror| mirror.is_read_only() || !partition.is_leader());
    may_skip && !partition.latest_offset(FetchIsolation::HighWatermark).1
}
