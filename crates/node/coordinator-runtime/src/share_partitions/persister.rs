//! Sends requests to share coordinators. Repeats them while the coordinator is unreachable or moving.
//!
//! Source: Kafka `PersisterStateManager`, `DefaultStatePersister`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator::{
    partition_for,
    share_state::{Body, Request, Response, ShareCoordinator, SharePartitionKey},
};
use metadata::topic_name::SHARE_GROUP_STATE;
use protocol::{
    ErrorCode,
    backoff::ExponentialBackoff,
    messages::{
        delete_share_group_state as delete, initialize_share_group_state as initialize, read_share_group_state as read,
        read_share_group_state_summary as summary, write_share_group_state as write,
    },
    types::{LeaderEpoch, Monotonic, Now, Offset, Str},
};
use server_common::{
    AutoTopicCreationManager, Destination, NoResponse, Outbox, PendingResponse, PendingResult, Promise, Purpose,
    RawResponse,
};

use super::{SharePartitionManager, share_partition::LeaderSharePartition};
use crate::runtime::CoordinatorRuntime;

const LOG_TARGET: &str = "milena_broker::shares::persister";

/// When to give up and return an error to the caller.
const RETRY_TIMEOUT_MS: u64 = 30_000;

/// How long one attempt may take.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;

const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(20, 1_000);

/// Where the response goes.
pub(super) enum Recipient {
    Promise(Promise<Response>),
    /// To this share partition, which has asked for its state.
    Opening(Arc<LeaderSharePartition>),
    /// To this share partition, which has stored a change.
    Writing(Arc<LeaderSharePartition>),
    /// To the check for pending dead letters in this leader epoch, which has asked whether there is any state.
    Finding(SharePartitionKey, LeaderEpoch),
    /// To that check, which has asked for the state.
    Checking(SharePartitionKey),
}

enum RequestState {
    /// Send it at this time, for the first time or again.
    Due(Monotonic),
    Own(PendingResult<Response>),
    Other(PendingResponse),
}

/// A request to a share coordinator, until its response arrives.
pub(super) struct StateRequest {
    key: SharePartitionKey,
    body: Body,
    to: Recipient,
    state: RequestState,
    backoff: ExponentialBackoff,
    give_up_at: Monotonic,
}

impl SharePartitionManager {
    /// Queues a request to a share coordinator for the worker.
    pub(super) fn send(&self, key: SharePartitionKey, body: Body, to: Recipient, now: Now) {
        let give_up_at = now.mono.plus_ms(RETRY_TIMEOUT_MS);
        let errand = StateRequest { key, body, to, state: RequestState::Due(now.mono), backoff: BACKOFF, give_up_at };
        self.errands.lock().push(errand);
        self.notify.notify_one();
    }
}

/// What it takes to reach share coordinators.
#[derive(Clone, Copy)]
pub struct PersisterContext<'a> {
    /// The share coordinators on this node.
    pub here: &'a CoordinatorRuntime<ShareCoordinator>,
    pub outbox: &'a Outbox,
    /// Creates the coordinators' topic if it does not exist.
    pub new_topics: &'a AutoTopicCreationManager,
}

impl SharePartitionManager {
    /// Continues with all requests to share coordinators.
    ///
    /// # Returns
    /// When to call it again if `notify` does not wake the worker first.
    pub(super) fn run_errands(&self, reach: PersisterContext<'_>, now: Now, waker: &Waker) -> Option<Monotonic> {
        let mut due = None::<Monotonic>;
        loop {
            let errands = std::mem::take(&mut *self.errands.lock());
            let (mut kept, mut completed) = (Vec::new(), Vec::new());
            for mut errand in errands {
                match errand.poll(self, reach, now, waker) {
                    Poll::Ready(response) => completed.push((errand.to, response)),
                    Poll::Pending => kept.push(errand),
                }
            }
            due = kept.iter().map(StateRequest::due).chain(due).min();
            self.errands.lock().extend(kept);
            if completed.is_empty() {
                return due;
            }
            for (to, response) in completed {
                self.handle_response(to, response, now);
            }
        }
    }

    fn handle_response(&self, to: Recipient, response: Response, now: Now) {
        let (led, result) = match to {
            Recipient::Promise(promise) => return promise.complete(response),
            Recipient::Finding(key, epoch) => return self.continue_check(key, epoch, &response, now),
            Recipient::Checking(key) => return self.finish_check(&key, &response, now),
            Recipient::Opening(led) => {
                let result = led.opened(&response, &self.settings(&led.key.group), now);
                (led, result)
            }
            Recipient::Writing(led) => {
                let settings = self.settings(&led.key.group);
                if let Some(write) = led.dropping_write().filter(|_| response.error.is_none()) {
                    self.dropped.record(&led, &write, settings.limits.deliveries, now.mono);
                }
                let result = led.written(&response, &settings, now);
                (led, result)
            }
        };
        match result {
            Ok(()) => self.go_on(&led, now),
            Err(error) => {
                protocol::mark!("share.unloads-partition");
                tracing::info!(
                    target: LOG_TARGET, ?led, %error,
                    "unloaded a share partition; it will be reloaded on the next fetch"
                );
                self.forget(&led, error);
            }
        }
    }
}

impl StateRequest {
    fn due(&self) -> Monotonic {
        match &self.state {
            RequestState::Due(at) => *at,
            RequestState::Own(_) => self.give_up_at,
            RequestState::Other(asked) => asked.deadline(),
        }
    }

    fn poll(
        &mut self,
        shares: &SharePartitionManager,
        reach: PersisterContext<'_>,
        now: Now,
        waker: &Waker,
    ) -> Poll<Response> {
        if !shares.is_stored {
            return Poll::Ready(Response::error(ErrorCode::NONE, None));
        }
        loop {
            let response = match &mut self.state {
                RequestState::Due(at) if *at > now.mono => return Poll::Pending,
                RequestState::Due(_) => match self.ask(shares, reach, now) {
                    Some(state) => {
                        self.state = state;
                        continue;
                    }
                    None => None,
                },
                RequestState::Own(pending) => match pending.poll(waker) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(result) => result.ok(),
                },
                RequestState::Other(asked) => match asked.poll(now.mono, waker) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(result) => result.and_then(|result| read_response(&self.body, &result)).ok(),
                },
            };
            let is_final = |error| {
                !matches!(
                    error,
                    ErrorCode::NOT_COORDINATOR
                        | ErrorCode::COORDINATOR_NOT_AVAILABLE
                        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                        | ErrorCode::REQUEST_TIMED_OUT
                )
            };
            match response {
                Some(response) if is_final(response.error) => return Poll::Ready(response),
                _ if now.mono >= self.give_up_at => {
                    let error = ErrorCode::COORDINATOR_NOT_AVAILABLE;
                    return Poll::Ready(Response::error(error, Some(error.message())));
                }
                _ => self.state = RequestState::Due(now.mono.plus_ms(self.backoff.next_ms())),
            }
        }
    }

    /// Sends the request to the current coordinator. `None` if there is none.
    fn ask(&self, shares: &SharePartitionManager, reach: PersisterContext<'_>, now: Now) -> Option<RequestState> {
        let image = shares.metadata_cache.image();
        let Some(topic) = image.topics.by_name(SHARE_GROUP_STATE) else {
            reach.new_topics.request_topic(shares.metadata_cache.config_layers(&image), SHARE_GROUP_STATE, None);
            return None;
        };
        let count = i32::try_from(topic.partitions.len()).ok()?;
        let index = partition_for(&Str::from(self.key.coordinator_key()), count);
        let leader = topic.partitions.get(&index)?.leader?;
        if leader == shares.metadata_cache.broker_id() {
            let exists = shares.exists(self.key.topic, self.key.partition);
            let request = Request::Partition { key: self.key.clone(), exists, body: self.body.clone() };
            return Some(RequestState::Own(reach.here.submit_to(index, request, now)));
        }
        let destination = Destination::Broker { id: leader, purpose: Purpose::ShareState };
        Some(RequestState::Other(self.ask_other(reach.outbox, destination, now.mono.plus_ms(RESPONSE_TIMEOUT_MS))))
    }

    fn ask_other(&self, outbox: &Outbox, destination: Destination, deadline: Monotonic) -> PendingResponse {
        let SharePartitionKey { group, topic: topic_id, partition } = self.key.clone();
        let group_id = Str::from(group.to_string());
        match self.body.clone() {
            Body::Initialize { state_epoch, start } => {
                let partitions = vec![initialize::PartitionData { partition, state_epoch, start_offset: start }];
                let topics = vec![initialize::InitializeStateData { topic_id, partitions }];
                outbox.send(destination, initialize::InitializeShareGroupStateRequest { group_id, topics }, deadline)
            }
            Body::Read { leader_epoch } => {
                let partitions = vec![read::PartitionData { partition, leader_epoch }];
                let topics = vec![read::ReadStateData { topic_id, partitions }];
                outbox.send(destination, read::ReadShareGroupStateRequest { group_id, topics }, deadline)
            }
            Body::ReadSummary => {
                let partitions = vec![summary::PartitionData { partition, leader_epoch: LeaderEpoch::NONE }];
                let topics = vec![summary::ReadStateSummaryData { topic_id, partitions }];
                let request = summary::ReadShareGroupStateSummaryRequest { group_id, topics, include_status: true };
                outbox.send(destination, request, deadline)
            }
            Body::Write { state_epoch, leader_epoch, start, finished, batches, dropped } => {
                let partitions = vec![write::PartitionData {
                    partition,
                    state_epoch,
                    leader_epoch,
                    start_offset: start,
                    delivery_complete_count: finished,
                    state_batches: batches,
                    dropped_records: dropped,
                }];
                let topics = vec![write::WriteStateData { topic_id, partitions }];
                outbox.send(destination, write::WriteShareGroupStateRequest { group_id, topics }, deadline)
            }
            Body::Delete => {
                let topics =
                    vec![delete::DeleteStateData { topic_id, partitions: vec![delete::PartitionData { partition }] }];
                outbox.send(destination, delete::DeleteShareGroupStateRequest { group_id, topics }, deadline)
            }
        }
    }
}

/// Reads another broker's response about a single partition.
fn read_response(body: &Body, response: &RawResponse) -> Result<Response, NoResponse> {
    let plain = |error: ErrorCode| Response::error(error, Some(error.message()));
    let found = match body {
        Body::Initialize { .. } => {
            let results = response.read::<initialize::InitializeShareGroupStateRequest<'_>>()?.results;
            results.first().and_then(|topic| topic.partitions.first()).map(|result| plain(result.error_code))
        }
        Body::Write { .. } => {
            let results = response.read::<write::WriteShareGroupStateRequest<'_>>()?.results;
            results.first().and_then(|topic| topic.partitions.first()).map(|result| plain(result.error_code))
        }
        Body::Delete => {
            let results = response.read::<delete::DeleteShareGroupStateRequest<'_>>()?.results;
            results.first().and_then(|topic| topic.partitions.first()).map(|result| plain(result.error_code))
        }
        Body::Read { leader_epoch } => {
            let results = response.read::<read::ReadShareGroupStateRequest<'_>>()?.results;
            results.first().and_then(|topic| topic.partitions.first()).map(|result| Response {
                state_epoch: result.state_epoch,
                leader_epoch: *leader_epoch,
                start: result.start_offset,
                batches: result
                    .state_batches
                    .iter()
                    .map(|batch| write::StateBatch {
                        first_offset: batch.first_offset,
                        last_offset: batch.last_offset,
                        delivery_state: batch.delivery_state,
                        delivery_count: batch.delivery_count,
                    })
                    .collect(),
                ..plain(result.error_code)
            })
        }
        Body::ReadSummary => {
            let results = response.read::<summary::ReadShareGroupStateSummaryRequest<'_>>()?.results;
            results.first().and_then(|topic| topic.partitions.first()).map(|result| Response {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                start: if result.error_code.is_none() { result.start_offset } else { Offset::NONE },
                finished: result.delivery_complete_count,
                status: Some(result.status),
                ..plain(result.error_code)
            })
        }
    };
    found.ok_or(NoResponse::Unreadable)
}
