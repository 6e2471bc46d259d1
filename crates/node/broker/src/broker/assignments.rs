//! Reports to the controller which log directory each replica is in. Repeats the report until the controller accepts
//! it.
//!
//! Source: KIP-858; Kafka `AssignmentsManager`.

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::assign_replicas_to_dirs::{
        AssignReplicasToDirsRequest, RequestDirectoryData, RequestPartitionData, RequestTopicData,
    },
    sorted::SortedMap,
    types::{Monotonic, Uuid},
};

use crate::{
    controller_channel::{ControllerChannel, RETRY_MS},
    failures::{FailureTracker, Operation},
    outbox::PendingResponse,
};

/// The most replicas in one request.
const REPLICAS_MAX: usize = 10_000;

/// Log directories, by topic id and partition index.
type Places = SortedMap<(Uuid, i32), Uuid>;

#[derive(Debug, Default)]
struct State {
    /// Replicas that the controller does not know about yet.
    placed: Places,
    /// The replicas in the last request, until the controller confirms them.
    told: Places,
    asked: Option<PendingResponse>,
    retry_at: Option<Monotonic>,
}

/// The log directories that the controller has yet to learn.
#[derive(Debug, Default)]
pub struct Assignments(Mutex<State>);

impl Assignments {
    /// Notes that the controller must learn the directory of a partition.
    pub fn placed(&self, dir: Uuid, topic_id: Uuid, index: i32) {
        self.0.lock().placed.insert((topic_id, index), dir);
    }

    pub(super) fn retry_at(&self) -> Option<Monotonic> {
        let state = self.0.lock();
        state.asked.as_ref().map(PendingResponse::deadline).or(state.retry_at.filter(|_| !state.placed.is_empty()))
    }

    pub(super) fn step(&self, speaker: ControllerChannel<'_>, failures: &FailureTracker) -> bool {
        let state = &mut *self.0.lock();
        let answer = speaker.answer(&mut state.asked);
        let has_answer = answer.is_some();
        if let Some(answer) = answer {
            let told = std::mem::take(&mut state.told);
            let result = answer.and_then(|answer| Ok(answer.read::<AssignReplicasToDirsRequest>()?.error_code));
            if let Ok(error) = result {
                failures.record_response(Operation::AssignReplicasToDirs, error, speaker.now);
            }
            match result {
                // The controller ignores partitions that it does not know: they were deleted, or will be reported
                // again.
                Ok(ErrorCode::NONE) => {}
                refused => {
                    tracing::warn!(
                        ?refused,
                        replicas = told.len(),
                        "failed to report log directory assignments to the controller"
                    );
                    told.into_iter().for_each(|(partition, dir)| _ = state.placed.entry(partition).or_insert(dir));
                    state.retry_at = Some(speaker.now.plus_ms(RETRY_MS));
                }
            }
        }
        let may_ask = state.asked.is_none() && state.retry_at.is_none_or(|at| at <= speaker.now);
        if may_ask && !state.placed.is_empty() {
            let later = state.placed.keys().nth(REPLICAS_MAX).copied();
            let later = later.map_or_else(Places::new, |first| state.placed.split_off(&first));
            let told = std::mem::replace(&mut state.placed, later);
            let directories = by_directory(&told);
            state.asked = speaker.ask(AssignReplicasToDirsRequest {
                broker_id: speaker.id,
                broker_epoch: speaker.epoch,
                directories,
            });
            if state.asked.is_some() {
                (state.told, state.retry_at) = (told, None);
            } else {
                state.placed.extend(told);
                state.retry_at = Some(speaker.now.plus_ms(RETRY_MS));
            }
        }
        has_answer
    }
}

fn by_directory(places: &Places) -> Vec<RequestDirectoryData> {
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
