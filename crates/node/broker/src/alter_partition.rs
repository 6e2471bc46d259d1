//! Proposes changes of the ISR to the controller, for all partitions that this broker leads. One request carries all
//! proposals; each is repeated until the controller has responded to it.
//!
//! Source: KIP-497; Kafka `AlterPartitionManager`.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::alter_partition::{
        AlterPartitionRequest, BrokerState, RequestPartitionData, RequestTopicData, ResponsePartitionData,
    },
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Uuid},
};
use replica_manager::{Partition, PartitionEffects};
use replication::isr::{AlterPartitionResult, IsrProposal};
use server_common::{ControllerChannel, FailureTracker, NoResponse, Operation, RawResponse, RequestError, RequestSlot};

const LOG_TARGET: &str = "milena_broker::broker::isr";

/// The most partitions in one request.
const PARTITIONS_MAX: usize = 10_000;

type Key = (Uuid, i32);

#[derive(Debug, Default)]
struct State {
    /// Partitions whose proposals have yet to be sent.
    proposing: SortedMap<Key, Arc<Partition>>,
    /// The proposals in the last request, until the response arrives, each with the size of the ISR at that time.
    sent: SortedMap<Key, (Arc<Partition>, IsrProposal, usize)>,
    slot: RequestSlot,
    /// Effects of the controller's responses, for the caller to apply.
    effects: Vec<(Arc<Partition>, PartitionEffects)>,
    /// How many times an ISR shrank, and how many times one grew.
    shrinks: u64,
    expands: u64,
}

/// Changes of the ISR that this broker proposes to the controller.
#[derive(Debug, Default)]
pub struct AlterPartitionManager(Mutex<State>);

impl AlterPartitionManager {
    /// Notes that these partitions have proposals.
    pub(crate) fn propose(&self, partitions: Vec<Arc<Partition>>) {
        let partitions = partitions.into_iter().map(|partition| ((partition.topic_id(), partition.index()), partition));
        self.0.lock().proposing.extend(partitions);
    }

    /// How many times the ISR of a partition that this broker leads has shrunk, and how many times one has grown.
    #[must_use]
    pub fn changes(&self) -> (u64, u64) {
        let state = self.0.lock();
        (state.shrinks, state.expands)
    }

    /// Takes the effects of the controller's responses since the last call.
    #[must_use]
    pub(crate) fn take_effects(&self) -> Vec<(Arc<Partition>, PartitionEffects)> {
        std::mem::take(&mut self.0.lock().effects)
    }

    pub(crate) fn retry_at(&self) -> Option<Monotonic> {
        let state = self.0.lock();
        state.slot.next_deadline(!state.proposing.is_empty())
    }

    pub(crate) fn step(&self, channel: ControllerChannel<'_>, failures: &FailureTracker) -> bool {
        let state = &mut *self.0.lock();
        let response = channel.poll_response(&mut state.slot);
        let has_response = response.is_some();
        if let Some((response, ())) = response {
            state.handle_response(response, failures, channel.now);
        }
        if state.slot.is_ready(channel.now) {
            state.ask(channel);
        }
        if state.slot.is_failing() && state.sent.is_empty() && state.proposing.is_empty() {
            // The rejected proposals are obsolete.
            failures.clear(&Operation::AlterPartition);
        }
        has_response
    }
}

impl State {
    fn ask(&mut self, channel: ControllerChannel<'_>) {
        let mut stalled = Vec::new();
        while self.sent.len() < PARTITIONS_MAX
            && let Some((key, partition)) = self.proposing.pop_first()
        {
            match partition.try_isr_proposal() {
                Some(Some((proposal, in_sync))) => _ = self.sent.insert(key, (partition, proposal, in_sync)),
                // New metadata were quicker, or another node leads.
                Some(None) => {}
                None => stalled.push((key, partition)),
            }
        }
        if !stalled.is_empty() {
            self.proposing.extend(stalled);
            self.slot.back_off(channel.now);
        }
        if self.sent.is_empty() {
            return;
        }
        let mut topics = SortedMap::<Uuid, Vec<RequestPartitionData>>::new();
        for ((topic_id, index), (_, proposal, _)) in &self.sent {
            topics.entry(*topic_id).or_default().push(request_partition(*index, proposal, channel));
        }
        let topics = topics.into_iter().map(|(topic_id, partitions)| RequestTopicData { topic_id, partitions });
        let request =
            AlterPartitionRequest { broker_id: channel.id, broker_epoch: channel.epoch, topics: topics.collect() };
        if let Some(pending) = channel.send(request) {
            self.slot.send(pending, ());
        } else {
            self.requeue(channel.now);
        }
    }

    /// Queues everything that was sent, to retry it after a backoff.
    fn requeue(&mut self, now: Monotonic) {
        let sent = std::mem::take(&mut self.sent);
        self.proposing.extend(sent.into_iter().map(|(key, (partition, ..))| (key, partition)));
        self.slot.back_off(now);
    }

    fn handle_response(
        &mut self,
        response: Result<RawResponse, NoResponse>,
        failures: &FailureTracker,
        now: Monotonic,
    ) {
        let response = response.and_then(|response| response.read::<AlterPartitionRequest>()).map_err(Into::into);
        let response = response.and_then(|response| RequestError::check(response.error_code).map(|()| response));
        let result = response.as_ref().map(drop).map_err(|error| *error);
        if let Some(error) = self.slot.record(result, (failures, Operation::AlterPartition), now) {
            protocol::mark!("replication.isr-change-fails");
            tracing::warn!(
                target: LOG_TARGET, refused = error.to_string(), partitions = self.sent.len(),
                "the controller did not apply an ISR change"
            );
        }
        let Ok(response) = response else { return self.requeue(now) };
        for topic in response.topics {
            for result in topic.partitions {
                let key = (topic.topic_id, result.partition_index);
                let Some((partition, proposal, in_sync)) = self.sent.remove(&key) else { continue };
                let verdict = verdict(result);
                if let AlterPartitionResult::Agreed { isr, .. } = &verdict {
                    self.shrinks += u64::from(isr.len() < in_sync);
                    self.expands += u64::from(isr.len() > in_sync);
                }
                let (effects, again) = partition.handle_alter_partition_result(&proposal, &verdict);
                self.effects.push((Arc::clone(&partition), effects));
                if again {
                    self.proposing.insert(key, partition);
                    self.slot.back_off(now);
                }
            }
        }
        if !self.sent.is_empty() {
            self.requeue(now);
        }
    }
}

fn request_partition(
    partition_index: i32,
    proposal: &IsrProposal,
    channel: ControllerChannel<'_>,
) -> RequestPartitionData {
    let state = |(broker_id, broker_epoch): (BrokerId, i64)| BrokerState { broker_id, broker_epoch };
    let isr = [(channel.id, channel.epoch)].into_iter().chain(proposal.followers.iter().copied());
    RequestPartitionData {
        partition_index,
        leader_epoch: proposal.leader_epoch,
        new_isr: Vec::new(),
        new_isr_with_epochs: isr.map(state).collect(),
        // A leader has always recovered. Kafka sends the same.
        leader_recovery_state: 0,
        partition_epoch: proposal.partition_epoch,
    }
}

fn verdict(result: ResponsePartitionData) -> AlterPartitionResult {
    match result.error_code {
        ErrorCode::NONE => AlterPartitionResult::Agreed {
            leader_epoch: result.leader_epoch,
            partition_epoch: result.partition_epoch,
            isr: result.isr,
        },
        code => AlterPartitionResult::Refused(code),
    }
}
