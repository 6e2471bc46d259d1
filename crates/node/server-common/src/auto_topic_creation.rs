//! Automatic topic creation: asks the controller for topics that clients mention and that do not exist, many in one
//! request. The controller sees the name and address of the client, because it may not have the right to create them.
//!
//! Source: Kafka `AutoTopicCreationManager`.

use std::{collections::VecDeque, fmt, net::IpAddr, sync::Arc, task::Waker};

use metadata::{
    Image,
    config::BrokerLayers,
    controller::{create_topics::PARTITIONS_MAX, internal_topics::mentioned_topic},
    topic_name::has_state_of_brokers,
};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    internal_topic::InternalTopic,
    messages::{
        create_topics::{CreatableTopic, CreatableTopicConfig, CreatableTopicResult, CreateTopicsRequest},
        envelope::{EnvelopeRequest, EnvelopeResponse},
    },
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Str},
};

use self::{failures::Failures, reserved::ReservedNames};
use super::{controller_channel::ControllerChannel, forwarding::build_envelope};
use crate::{
    failures::{FailureTracker, has_brokers_for},
    logging::{AuditContext, Change},
    outbox::{NoResponse, RawResponse},
    request::{LogLimit, Principal},
    request_slot::RequestSlot,
    response::{PendingResult, Promise, promise},
};

mod failures;
mod reserved;

const LOG_TARGET: &str = "milena_broker::broker::new_topics";

/// The most topics that may wait to be created, and the most that clients may wait for. Beyond it, clients have to ask
/// again.
const TOPICS_MAX: usize = 10_000;

/// The client that the controller creates topics for. It may not have the right to do that.
#[derive(Clone, PartialEq, Eq)]
struct Client {
    principal: Arc<Principal>,
    address: IpAddr,
    /// Its quota may depend on it.
    id: Option<String>,
}

/// A topic to create.
struct QueuedTopic {
    topic: CreatableTopic<'static>,
    partitions: usize,
    /// `None` for topics that this broker needs itself.
    client: Option<Client>,
}

/// A client that waits for new topics.
struct WaitingClient {
    /// The topics that neither exist nor were refused yet.
    names: SortedSet<String>,
    /// The client gets a response by then in any case.
    deadline: Monotonic,
    promise: Promise<()>,
}

#[derive(Default)]
struct State {
    wanted: VecDeque<QueuedTopic>,
    /// The names in `wanted` and in the last request.
    known: SortedSet<String>,
    /// With whether the request is in an Envelope, on behalf of a client.
    slot: RequestSlot<bool>,
    /// The topics in the last request.
    names: Vec<String>,
    /// The internal topics among them that this broker needs itself, with their replication factors.
    internal: SortedMap<String, i16>,
    waiting: Vec<WaitingClient>,
    /// For internal topics of Kafka Streams: how long to wait before retrying after a failure.
    rests_ms: SortedMap<String, u64>,
    failures: Failures,
    /// The clients that have first mentioned topics of `known`, for the log.
    askers: SortedMap<String, AuditContext>,
}

impl State {
    /// Responds to clients whose topics all exist by now, were refused, or took too long.
    fn complete_waiting(&mut self, image: &Image, refused: &SortedSet<String>, now: Monotonic) {
        let is_over = |waiting: &mut WaitingClient| {
            waiting.names.retain(|name| image.topics.by_name(name).is_none() && !refused.contains(name));
            waiting.names.is_empty() || waiting.deadline <= now
        };
        self.waiting.extract_if(.., is_over).for_each(|waiting| waiting.promise.complete(()));
    }

    /// Forgets the topics of the last request, so that clients can mention them again.
    fn forget_asked(&mut self) {
        for name in self.names.drain(..) {
            self.known.remove(&name);
            self.rests_ms.remove(&name);
            self.askers.remove(&name);
        }
    }
}

/// Topics that clients have mentioned and that do not exist yet.
pub struct AutoTopicCreationManager {
    state: Mutex<State>,
    /// Wakes the worker that talks to the controller.
    waker: Waker,
    /// Clients ask for a topic again and again while it cannot be created.
    log_limit: LogLimit,
    pub reserved: ReservedNames,
}

impl fmt::Debug for AutoTopicCreationManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AutoTopicCreationManager").field("known", &self.state.lock().known).finish_non_exhaustive()
    }
}

impl AutoTopicCreationManager {
    pub fn new(waker: Waker) -> Self {
        let log_limit = LogLimit::per_minute(|topic, count| {
            tracing::info!(
                target: LOG_TARGET, topic, count,
                "suppressed log messages that exceeded the per-minute limit"
            );
        });
        Self { state: Mutex::default(), waker, log_limit, reserved: ReservedNames::default() }
    }

    /// Notes that a topic is needed and does not exist. Without `audit`, this broker itself needs it. Returns
    /// whether the controller will be asked to create it.
    pub fn request_topic(&self, layers: BrokerLayers<'_>, name: &str, audit: Option<AuditContext>) -> bool {
        let mut state = self.state.lock();
        if state.known.contains(name) {
            return true;
        }
        let has_room = state.known.len() < TOPICS_MAX;
        if has_room {
            let topic = mentioned_topic(layers, name);
            let count = if topic.num_partitions < 0 { layers.int("num.partitions") } else { topic.num_partitions };
            state.known.insert(name.to_owned());
            let client = |audit: &AuditContext| {
                Some(Client {
                    principal: audit.principal.clone()?,
                    address: audit.address.ip(),
                    id: audit.client_id.clone(),
                })
            };
            let partitions = usize::try_from(count).unwrap_or(0);
            state.wanted.push_back(QueuedTopic { topic, partitions, client: audit.as_ref().and_then(client) });
            state.askers.extend(audit.map(|audit| (name.to_owned(), audit)));
            self.waker.wake_by_ref();
        }
        has_room
    }

    /// Waits until each of `names`, [mentioned](Self::request_topic) before, exists or was refused, or until the
    /// deadline. `None` if clients wait for too many topics already.
    pub fn wait_for(&self, names: SortedSet<String>, deadline: Monotonic) -> Option<PendingResult<()>> {
        let mut state = self.state.lock();
        if state.waiting.iter().map(|waiting| waiting.names.len()).sum::<usize>() + names.len() > TOPICS_MAX {
            return None;
        }
        let (promise, pending) = promise();
        state.waiting.push(WaitingClient { names, deadline, promise });
        // The topics may exist by now.
        self.waker.wake_by_ref();
        Some(pending)
    }

    /// Why internal topics of Kafka Streams applications could not be created.
    #[must_use]
    pub fn failures(&self) -> Failures {
        self.state.lock().failures.clone()
    }

    /// Notes that a Kafka Streams application needs an internal topic. If the topic cannot be created, the controller
    /// is not asked again for `rest_ms`.
    pub fn request_internal_topic(&self, topic: &InternalTopic, rest_ms: u64, now: Monotonic) {
        let mut state = self.state.lock();
        if state.known.len() < TOPICS_MAX
            && !state.known.contains(&*topic.name)
            && !state.failures.is_resting(&topic.name, now)
        {
            let owned = |text: &str| Str::from(text.to_owned());
            let configs = topic.configs.iter();
            let new = CreatableTopic {
                name: owned(&topic.name),
                num_partitions: topic.partitions,
                replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
                configs: configs
                    .map(|(name, value)| CreatableTopicConfig { name: owned(name), value: Some(owned(value)) })
                    .collect(),
                ..CreatableTopic::default()
            };
            state.known.insert(topic.name.to_string());
            state.rests_ms.insert(topic.name.to_string(), rest_ms);
            let partitions = usize::try_from(topic.partitions).unwrap_or(0);
            state.wanted.push_back(QueuedTopic { topic: new, partitions, client: None });
            self.waker.wake_by_ref();
        }
    }

    pub fn retry_at(&self) -> Option<Monotonic> {
        self.state.lock().slot.next_deadline(false)
    }

    pub fn step(&self, channel: ControllerChannel<'_>, image: &Image, tracker: &FailureTracker) -> bool {
        let state = &mut *self.state.lock();
        self.log_limit.tick(channel.now());
        let response = channel.poll_response(&mut state.slot);
        let response =
            response.map(
                |(response, is_enclosed)| {
                    if is_enclosed { response.and_then(|response| unwrap(&response)) } else { response }
                },
            );
        let has_response = response.is_some();
        let mut refused = SortedSet::new();
        if let Some(response) = response {
            for result in tell_failures(&response, &self.log_limit, channel.now()) {
                if let Some(rest_ms) = state.rests_ms.get(&*result.name.to_text()) {
                    state.failures.note(&result, *rest_ms, channel.now());
                }
                if let Some(audit) = state.askers.get(&*result.name.to_text()).filter(|_| result.error_code.is_none()) {
                    audit.log_change(&Change::of("created a topic by using it", "topic", &result.name));
                }
                if let Some(&factor) = state.internal.get(&*result.name.to_text()) {
                    tracker.record_creation(
                        &result,
                        (!has_brokers_for(image, factor)).then_some(factor),
                        channel.now(),
                    );
                }
                if !is_there(&result) {
                    refused.insert(result.name.to_string());
                }
            }
            state.forget_asked();
        }
        state.complete_waiting(image, &refused, channel.now());
        if state.slot.is_in_flight() || state.wanted.is_empty() || channel.controller.is_none() {
            return has_response;
        }
        let (mut topics, mut partitions) = (Vec::new(), 0);
        let client = state.wanted.front().and_then(|wanted| wanted.client.clone());
        while let Some(next) = state.wanted.pop_front_if(|next| {
            next.client == client && (partitions == 0 || partitions + next.partitions <= PARTITIONS_MAX)
        }) {
            partitions += next.partitions;
            topics.push(next.topic);
        }
        state.names = topics.iter().map(|topic| topic.name.to_string()).collect();
        let internal = topics.iter().filter(|topic| client.is_none() && has_state_of_brokers(&topic.name.to_text()));
        state.internal = internal.map(|topic| (topic.name.to_string(), topic.replication_factor)).collect();
        tracing::debug!(
            target: LOG_TARGET, topics = state.names.join(", "),
            "auto-creating topics that clients requested"
        );
        let request = CreateTopicsRequest { topics, timeout_ms: 30_000, validate_only: false };
        let pending = match &client {
            Some(client) => channel.send(wrap(&request, client)),
            None => channel.send(request),
        };
        match pending {
            Some(pending) => state.slot.send(pending, client.is_some()),
            // Clients will ask again.
            None => state.forget_asked(),
        }
        has_response
    }
}

/// The version of CreateTopics in an Envelope. Every controller of Kafka 4 has it.
const VERSION: i16 = 7;

/// Puts a request into an Envelope, in the name of a client.
fn wrap(request: &CreateTopicsRequest<'_>, client: &Client) -> EnvelopeRequest<'static> {
    let frame = api::request_frame(request, VERSION, 0, client.id.as_deref().map(Into::into))
        .expect("names of topics are short");
    build_envelope(frame[FRAME_SIZE_LEN..].to_vec(), &client.principal, client.address)
}

/// Takes the response to such a request out of its Envelope.
fn unwrap(raw: &RawResponse) -> Result<RawResponse, NoResponse> {
    match raw.read::<EnvelopeRequest<'_>>()? {
        EnvelopeResponse { error_code: ErrorCode::NONE, response_data: Some(response) } => {
            Ok(RawResponse::new(response.into_owned(), 0, VERSION))
        }
        EnvelopeResponse { error_code: ErrorCode::NOT_CONTROLLER, .. } => Err(NoResponse::NoController),
        _ => Err(NoResponse::Unsupported),
    }
}

/// Whether the topic exists now. Another broker may have asked for the same topic first.
fn is_there(result: &CreatableTopicResult<'_>) -> bool {
    matches!(result.error_code, ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS)
}

/// Logs why topics could not be created. Returns the result for each topic.
fn tell_failures<'a>(
    raw: &'a Result<RawResponse, NoResponse>,
    limit: &LogLimit,
    now: Monotonic,
) -> Vec<CreatableTopicResult<'a>> {
    let response = raw.as_ref().map_err(|error| *error).and_then(|raw| raw.read::<CreateTopicsRequest<'_>>());
    let topics = match response {
        Ok(response) => response.topics,
        Err(error) => {
            tracing::warn!(target: LOG_TARGET, %error, "automatic topic creation may have failed");
            return Vec::new();
        }
    };
    for failed in topics.iter().filter(|topic| !is_there(topic) && limit.allows(&topic.name.to_text(), now)) {
        let reason = failed.error_message.as_ref().map(ToString::to_string).unwrap_or_default();
        tracing::warn!(target: LOG_TARGET, topic = %failed.name, reason, "cannot create a topic");
    }
    topics
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use metadata::config::Overrides;
    use protocol::{
        api::RequestHeader,
        codec::{self, Reader},
        types::{BrokerId, Offset},
    };

    use super::*;
    use crate::{
        forwarding,
        outbox::{Destination, NodeApiVersions, Outbox},
    };

    #[test]
    fn topics_are_asked_for_in_the_name_of_the_client_that_wants_them() {
        let (new_topics, outbox, file) =
            (AutoTopicCreationManager::new(Waker::noop().clone()), Outbox::default(), Overrides::new());
        let client = |name: &str, last: u8| {
            let principal = Principal { kind: "User".into(), name: name.into(), by_token: false };
            let address = SocketAddr::from(([10, 0, 0, last], 1));
            AuditContext { principal: Some(Arc::new(principal)), address, client_id: None, api: api::ApiKey::METADATA }
        };
        let (ann, bob) = (client("ann", 1), client("bob", 2));
        for (topic, peer) in [("a", Some(&ann)), ("b", Some(&ann)), ("c", Some(&bob)), ("d", None)] {
            assert!(new_topics.request_topic(BrokerLayers::of_file(&file), topic, peer.cloned()));
        }
        let (now, waker, epoch, applied) = (Monotonic::default(), Waker::noop(), 1, Offset(0));
        let (id, controller) = (BrokerId(1), Some(BrokerId(2)));
        let channel = ControllerChannel { outbox: &outbox, controller, id, epoch, applied, now, waker };
        let mut asked = Vec::new();
        for _ in 0..3 {
            new_topics.step(channel, &Image::default(), &FailureTracker::default());
            let outgoing = outbox.take(Destination::Controller(BrokerId(2))).expect("a request");
            let (frame, version) = outgoing.frame(NodeApiVersions::own()).expect("it can be asked");
            let who = (outgoing.api.name == "Envelope").then(|| {
                let mut reader = Reader::new(&frame[FRAME_SIZE_LEN..]);
                let mut header = RequestHeader::decode_start(&mut reader).unwrap();
                header.decode_rest(&mut reader, outgoing.api.request_header_version(version)).unwrap();
                let envelope = codec::decode_from::<EnvelopeRequest<'_>>(&mut reader, version).unwrap();
                forwarding::parse_envelope(&envelope)
                    .map(|(principal, from)| format!("{} {}", principal.name, from.ip()))
                    .unwrap()
            });
            asked.push((who, new_topics.state.lock().names.join(" ")));
            outbox.complete(outgoing.correlation_id, Err(NoResponse::Disconnected));
        }
        let of = |who: &str, topics: &str| (Some(who.to_owned()), topics.to_owned());
        assert_eq!(asked, [of("ann 10.0.0.1", "a b"), of("bob 10.0.0.2", "c"), (None, "d".to_owned())]);
    }
}
