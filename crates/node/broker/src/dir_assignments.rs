//! Reports to the controller which log directory each replica is in. Repeats the report until the controller accepts
//! it.
//!
//! Source: KIP-858; Kafka `AssignmentsManager`.

use parking_lot::Mutex;
use protocol::{
    messages::assign_replicas_to_dirs::{
        AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
    },
    sorted::SortedMap,
    types::{Monotonic, Uuid},
};
use server_common::{ControllerChannel, FailureTracker, Operation, RequestError, RequestSlot};

const LOG_TARGET: &str = "milena_broker::broker::assignments";

/// The most replicas in one request.
const REPLICAS_MAX: usize = 10_000;

/// Log directories, by topic id and partition index.
type Assignments = SortedMap<(Uuid, i32), Uuid>;

#[derive(Debug, Default)]
struct State {
    /// Replicas that the controller does not know about yet.
    placed: Assignments,
    /// With the replicas in the request.
    slot: RequestSlot<Assignments>,
}

/// The log directories that the controller has yet to learn.
#[derive(Debug, Default)]
pub(crate) struct AssignmentsManager(Mutex<State>);

impl AssignmentsManager {
    /// Notes that the controller must learn the directory of a partition.
    pub(crate) fn placed(&self, dir: Uuid, topic_id: Uuid, index: i32) {
        self.0.lock().placed.insert((topic_id, index), dir);
    }

    pub(crate) fn retry_at(&self) -> Option<Monotonic> {
        let state = self.0.lock();
        state.slot.next_deadline(!state.placed.is_empty())
    }

    pub(crate) fn step(&self, channel: ControllerChannel<'_>, failures: &FailureTracker) -> bool {
        let state = &mut *self.0.lock();
        let response = channel.poll_response(&mut state.slot);
        let has_response = response.is_some();
        if let Some((response, sent)) = response {
            // The controller ignores partitions that it does not know: they were deleted, or will be reported again.
            let code = response.and_then(|response| Ok(response.read::<AssignReplicasToDirsRequest>()?.error_code));
            let result = code.map_err(Into::into).and_then(RequestError::check);
            if let Some(error) = state.slot.record(result, (failures, Operation::AssignReplicasToDirs), channel.now) {
                tracing::warn!(
                    target: LOG_TARGET, refused = %error, replicas = sent.len(),
                    "failed to report log directory assignments to the controller"
                );
            }
            if result.is_err() {
                sent.into_iter().for_each(|(partition, dir)| _ = state.placed.entry(partition).or_insert(dir));
            }
        }
        if state.slot.is_ready(channel.now) && !state.placed.is_empty() {
            let later = state.placed.keys().nth(REPLICAS_MAX).copied();
            let later = later.map_or_else(Assignments::new, |first| state.placed.split_off(&first));
            let batch = std::mem::replace(&mut state.placed, later);
            let directories = by_directory(&batch);
            match channel.send(AssignReplicasToDirsRequest {
                broker_id: channel.id,
                broker_epoch: channel.epoch,
                directories,
            }) {
                Some(pending) => state.slot.send(pending, batch),
                None => {
                    state.placed.extend(batch);
                    state.slot.back_off(channel.now);
                }
            }
        }
        has_response
    }
}

fn by_directory(places: &Assignments) -> Vec<RequestDirectoryData> {
    let mut directories = SortedMap::<Uuid, SortedMap<Uuid, Vec<RequestPartitionData>>>::new();
    for (&(topic_id, partition_index), &dir) in places {
        let topics = directories.entry(dir).or_default();
        topics.entry(topic_id).or_default().push(RequestPartitionData { partition_index });
    }
    let topics = |topics: SortedMap<Uuid, Vec<RequestPartitionData>>| {
        topics.into_iter().map(|(topic_id, partitions)| RequestTopicData { topic_id, partitions }).collect()
    };
    directories.into_iter().map(|(id, of)| RequestDirectoryData { id, topics: topics(of) }).collect()
}
