//! Lets replicas that have [left their places](super::withdrawal) delete what their leaders have deleted.
//!
//! A follower learns the start of its leader's log from its fetches. One without space does not fetch, so neither
//! DeleteRecords nor the leader's retention would ever make room for it. It asks with ListOffsets instead.
//!
//! A replica that [lost its end](crate::repair::lost_ends) sends the same request, to confirm that its leader's log is
//! open.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use protocol::{
    messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Now, Offset, Timestamp},
};
use server_common::{Destination, LockTimeout, Outbox, PendingResponse, Purpose};

use crate::{ReplicaManager, partition::Partition};

/// The timestamp that asks for the start of a log.
const EARLIEST: Timestamp = Timestamp(-2);

/// How long a leader has to respond.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;

/// Replicas, each with the epoch of its leader.
type Followers = Vec<(Arc<Partition>, LeaderEpoch)>;

/// The questions that are under way, by leader.
#[derive(Debug, Default)]
pub struct LeaderLogStarts(SortedMap<BrokerId, (PendingResponse, Followers)>);

impl LeaderLogStarts {
    /// Handles the responses, and sends new requests. Call this every second.
    pub fn step(&mut self, replicas: &ReplicaManager, outbox: &Outbox, now: Now) {
        self.0.retain(|_, (asked, followers)| {
            let Poll::Ready(raw) = asked.poll(now.mono, Waker::noop()) else { return true };
            let response = raw.as_ref().ok().and_then(|raw| raw.read::<ListOffsetsRequest<'_>>().ok());
            let mut starts = SortedMap::new();
            for topic in response.iter().flat_map(|response| &response.topics) {
                let found = topic.partitions.iter().filter(|found| found.error_code.is_none());
                starts.extend(found.map(|found| ((topic.name.as_bytes(), found.partition_index), found)));
            }
            for (partition, epoch) in followers.iter() {
                let Some(found) = starts.get(&(partition.topic().as_bytes(), partition.index())) else { continue };
                replicas.lost_ends.confirm_leader(partition.key(), *epoch, found.purged_offset >= Offset::ZERO);
                if partition.is_open() && !partition.is_stalled(LockTimeout::Long) {
                    replicas.apply_effects(partition, partition.take_start(found.offset, *epoch, now));
                }
            }
            false
        });
        let (image, broker) = (replicas.metadata_cache.image(), replicas.metadata_cache.broker_id());
        let mut by_leader = SortedMap::<BrokerId, Followers>::new();
        for partition in replicas.long_away(now.mono).into_iter().chain(replicas.with_lost_ends()) {
            let topic = image.topics.by_id(partition.topic_id());
            let Some(known) = topic.and_then(|topic| topic.partitions.get(&partition.index())) else { continue };
            if let Some(leader) = known.leader.filter(|leader| *leader != broker && !self.0.contains_key(leader)) {
                by_leader.entry(leader).or_default().push((partition, known.leader_epoch));
            }
        }
        for (id, followers) in by_leader {
            let topics = followers.chunk_by(|(one, _), (next, _)| one.topic_id() == next.topic_id()).map(|of_topic| {
                let partitions = of_topic.iter().map(|(partition, epoch)| ListOffsetsPartition {
                    partition_index: partition.index(),
                    current_leader_epoch: *epoch,
                    timestamp: EARLIEST,
                    include_purged: true,
                    ..Default::default()
                });
                ListOffsetsTopic { name: of_topic[0].0.topic().to_owned().into(), partitions: partitions.collect() }
            });
            // With this isolation level, a leader of an earlier release ignores deleted segments.
            let request =
                ListOffsetsRequest { replica_id: broker, isolation_level: 1, topics: topics.collect(), timeout_ms: 0 };
            let destination = Destination::Broker { id, purpose: Purpose::LogEnds };
            self.0.insert(id, (outbox.send(destination, request, now.mono.plus_ms(RESPONSE_TIMEOUT_MS)), followers));
        }
    }
}
