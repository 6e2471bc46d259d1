//! One connection to a source broker, with a fetch session for the partitions that are being copied.
//!
//! A new connection first proves that it leads to the right cluster. The partitions then compare their logs over the
//! same connection, with [queries], so the process that passed the comparison is the one that sends the records.
//!
//! The next fetch leaves before the last response is appended, so that the network and the disk work at the same time.

use std::{sync::Arc, task::Poll};

use parking_lot::Mutex;
use protocol::{
    Encode, ErrorCode,
    api::{ApiKey, Request},
    messages::{
        fetch::{FetchRequest, FetchResponse, PartitionData},
        metadata::MetadataRequest,
    },
    sorted::SortedSet,
    status::{MirrorFault, MirrorFaultKind},
    types::{BrokerId, LeaderEpoch, Monotonic, Offset, Uuid},
};
use replication::{
    follower::{
        Position,
        session::{FetchSession, Wanted},
    },
    mirror::{Append, Need, Query},
};
use server_common::{RawResponse, SourceId, TokenBucket};

use super::{
    Context, Key,
    fetch_size::{self, FetchSize},
    keys_of,
    messages::{self, Topics},
    routes::unreachable,
    slot::{Slot, Slots},
    status::Heartbeat,
};
use crate::source_client::{SourceClient, SourceRequest, Target, decode, rejected, require_version};

mod queries;

use queries::Queries;

const TIMEOUT_MS: u64 = 30_000;
const HANDSHAKE_TIMEOUT_MS: u64 = 10_000;
const MAX_WAIT_MS: i32 = 500;

/// Keeps a source that ignores the wait time from causing a busy loop.
const MIN_EMPTY_INTERVAL_MS: u64 = 20;

/// Bounds the effect of an absurd throttle time.
const MAX_THROTTLE_MS: u64 = 60_000;

/// How often a link polls the source's log ends, and its high watermarks while a rate limit keeps it from fetching.
const POLL_MS: u64 = 3_000;

/// What the links of one mirror share.
pub(super) struct Shared<'a> {
    pub(super) client: &'a mut SourceClient,
    pub(super) slots: &'a mut Slots,
    /// With `max.bytes.per.second`.
    pub(super) rate: Option<(&'a Mutex<TokenBucket>, u64)>,
    pub(super) context: &'a Context<'a>,
}

impl Shared<'_> {
    fn now(&self) -> Monotonic {
        self.context.now.mono
    }

    /// Counts `bytes` against the rate limit. Returns when more may be fetched.
    fn pay(&self, bytes: usize) -> Monotonic {
        let Some((bucket, rate)) = self.rate else { return self.now() };
        let mut bucket = bucket.lock();
        bucket.fill(rate as f64, 1.0, self.now());
        bucket.take(bytes as f64);
        self.now() + bucket.wait(rate as f64)
    }
}

enum Connection {
    Closed,
    Verifying(SourceRequest),
    Open(Option<SourceId>),
}

struct PendingFetch {
    request: SourceRequest,
    sent_at: Monotonic,
    limit: usize,
    waits: bool,
}

pub(super) struct Link {
    target: Target,
    connection: Connection,
    members: SortedSet<Key>,
    topics: Topics,
    session: FetchSession,
    /// Partitions whose place in the session may have to change. It must not while a fetch is in flight.
    changed: SortedSet<Key>,
    /// Partitions of which the source has more.
    behind: SortedSet<Key>,
    fetch: Option<PendingFetch>,
    queries: Queries,
    size: FetchSize,
    heartbeat: Arc<Heartbeat>,
    throttled_until: Monotonic,
    next_fetch_at: Monotonic,
    next_poll_at: Monotonic,
    next_log_end_at: Monotonic,
}

impl Link {
    pub(super) fn new(broker: BrokerId, context: &Context<'_>) -> Self {
        let now = context.now.mono;
        Self {
            target: Target::Broker(broker),
            connection: Connection::Closed,
            members: SortedSet::new(),
            topics: Topics::default(),
            session: FetchSession::default(),
            changed: SortedSet::new(),
            behind: SortedSet::new(),
            fetch: None,
            queries: Queries::default(),
            size: FetchSize::new(&context.copiers.demand),
            heartbeat: Arc::default(),
            throttled_until: now,
            next_fetch_at: now,
            next_poll_at: now,
            next_log_end_at: now.plus_ms(POLL_MS),
        }
    }

    pub(super) fn insert(&mut self, key: Key, topic: &str, source_id: Uuid) {
        self.members.insert(key);
        self.topics.insert(key.0, topic, source_id);
    }

    /// Returns whether that was the last partition.
    pub(super) fn remove(&mut self, key: Key) -> bool {
        self.members.remove(&key);
        self.update(key, Need::Nothing, false);
        if self.members.range(keys_of(key.0)).next().is_none() {
            self.topics.remove(key.0);
        }
        self.members.is_empty()
    }

    /// Notes what a partition needs.
    pub(super) fn update(&mut self, key: Key, need: Need, is_behind: bool) {
        self.changed.insert(key);
        self.queries.set(key, matches!(need, Need::Query(_)));
        _ = if is_behind { self.behind.insert(key) } else { self.behind.remove(&key) };
    }

    /// Handles the responses that have arrived.
    pub(super) fn receive(&mut self, shared: &mut Shared<'_>) {
        if let Err(fault) = self.try_receive(shared) {
            self.fail(&fault, shared);
        }
    }

    /// Sends the requests that are due. Returns when to be called again.
    pub(super) fn send(&mut self, shared: &mut Shared<'_>) -> Option<Monotonic> {
        self.try_send(shared).unwrap_or_else(|fault| {
            self.fail(&fault, shared);
            None
        })
    }

    /// Closes the connection. All partitions compare their logs again, because the source may have restarted.
    fn fail(&mut self, fault: &MirrorFault, shared: &mut Shared<'_>) {
        shared.client.disconnect(self.target);
        (self.connection, self.fetch, self.queries) = (Connection::Closed, None, Queries::default());
        self.session.lost();
        self.size.reset();
        let now = shared.now();
        for &key in self.members.iter() {
            if let Some(slot) = shared.slots.change(key) {
                slot.fail(fault.clone(), now);
            }
        }
    }

    fn try_receive(&mut self, shared: &mut Shared<'_>) -> Result<(), MirrorFault> {
        let (now, waker) = (shared.now(), shared.context.waker);
        if let Connection::Verifying(request) = &mut self.connection
            && let Poll::Ready(raw) = shared.client.poll(request, now, waker)
        {
            let raw = raw?;
            shared.client.update(&decode::<MetadataRequest<'_>>(&raw)?)?;
            self.connection = Connection::Open(request.connection());
        }
        if let Some(Poll::Ready(raw)) = self.fetch.as_mut().map(|it| shared.client.poll(&mut it.request, now, waker)) {
            let fetch = self.fetch.take().expect("it was polled");
            self.take_fetch(&fetch, &raw?, shared)?;
        }
        self.receive_query(shared)
    }

    /// Sends a request on the verified connection.
    fn request<R>(&self, request: R, max_version: i16, shared: &mut Shared<'_>) -> Result<SourceRequest, MirrorFault>
    where
        R: Request<'static> + Encode + Send + 'static,
    {
        let deadline = shared.now().plus_ms(TIMEOUT_MS);
        let request = shared.client.send(shared.context.outbox, self.target, request, max_version, deadline);
        match self.connection {
            Connection::Open(id) if id == request.connection() => Ok(request),
            _ => Err(unreachable("the connection to a source broker was closed")),
        }
    }

    fn try_send(&mut self, shared: &mut Shared<'_>) -> Result<Option<Monotonic>, MirrorFault> {
        let now = shared.now();
        match &self.connection {
            // Copying starts with a query.
            Connection::Closed if self.queries.is_idle() => return Ok(None),
            Connection::Closed => {
                let (request, deadline) = (messages::metadata(Vec::new()), now.plus_ms(HANDSHAKE_TIMEOUT_MS));
                let request = shared.client.send(shared.context.outbox, self.target, request, i16::MAX, deadline);
                self.connection = Connection::Verifying(request);
                return Ok(Some(now));
            }
            Connection::Verifying(request) => return Ok(Some(request.deadline())),
            Connection::Open(_) if now < self.throttled_until => return Ok(Some(self.throttled_until)),
            Connection::Open(_) => {}
        }
        let paid_at = shared.pay(0);
        let query = self.send_query(paid_at, shared)?;
        Ok(query.into_iter().chain(self.send_fetch(paid_at, shared)?).min())
    }

    fn send_fetch(&mut self, paid_at: Monotonic, shared: &mut Shared<'_>) -> Result<Option<Monotonic>, MirrorFault> {
        if let Some(fetch) = &self.fetch {
            return Ok(Some(fetch.request.deadline()));
        }
        self.update_session(shared.slots);
        let (now, due) = (shared.now(), paid_at.max(self.next_fetch_at));
        if self.session.is_empty() {
            return Ok(None);
        }
        if now < due {
            if self.next_poll_at <= now {
                self.next_poll_at = now.plus_ms(POLL_MS);
                self.queries.poll_all(Query::End);
                return Ok(Some(now));
            }
            return Ok(Some(due.min(self.next_poll_at)));
        }
        if self.next_log_end_at <= now {
            self.next_log_end_at = now.plus_ms(POLL_MS);
            self.queries.poll_all(Query::LogEnd);
        }
        let (data, limit) = (self.session.request(), self.limit(shared));
        let partitions =
            data.partitions.iter().map(|(key, it)| (*key, it.position.epoch, it.position.offset, fetch_size::MAX));
        // The source handles one request of a connection at a time, so a waiting fetch would delay the next query.
        let waits = self.queries.is_idle();
        let request = FetchRequest {
            max_wait_ms: if waits { MAX_WAIT_MS } else { 0 },
            session_id: data.id,
            session_epoch: data.epoch,
            ..self.topics.fetch(&partitions.collect::<Vec<_>>(), &data.forgotten, limit)
        };
        let request = self.request(request, self.topics.max_fetch_version(), shared)?;
        self.fetch = Some(PendingFetch { request, sent_at: now, limit, waits });
        Ok(Some(now))
    }

    fn limit(&self, shared: &Shared<'_>) -> usize {
        let rate = shared.rate.map_or(usize::MAX, |(_, rate)| usize::try_from(rate / 4).unwrap_or(usize::MAX));
        self.size.limit().min(rate.max(fetch_size::MIN))
    }

    fn update_session(&mut self, slots: &mut Slots) {
        for &key in std::mem::take(&mut self.changed).iter() {
            let Some(slot) = slots.get_mut(key).filter(|_| self.members.contains(&key)) else {
                // The request could no longer name the topic to forget.
                if self.session.asked(key).is_some() {
                    self.session.lost();
                }
                self.session.leave(key);
                continue;
            };
            let Some(position) = position(slot) else {
                self.session.leave(key);
                continue;
            };
            // Only a full response is certain to report the partition's offsets.
            if !std::mem::replace(&mut slot.is_in_session, true) {
                self.session.lost();
            }
            self.session.want(
                key,
                Wanted { position, log_start: Offset::NONE, cleaned_offset: Offset::NONE, compaction_basis: None },
            );
        }
    }

    /// Decodes the response to a fetch or a probe, and obeys its throttle time.
    fn decode_fetch<'a>(&mut self, raw: &'a RawResponse, now: Monotonic) -> Result<FetchResponse<'a>, MirrorFault> {
        require_version(ApiKey::FETCH, Some(raw.version()))?;
        let response = decode::<FetchRequest<'_>>(raw)?;
        self.throttle(response.throttle_time_ms, now);
        Ok(response)
    }

    fn throttle(&mut self, ms: i32, now: Monotonic) {
        let ms = u64::try_from(ms).unwrap_or(0).min(MAX_THROTTLE_MS);
        self.throttled_until = self.throttled_until.max(now.plus_ms(ms));
    }

    fn take_fetch(
        &mut self,
        fetch: &PendingFetch,
        raw: &RawResponse,
        shared: &mut Shared<'_>,
    ) -> Result<(), MirrorFault> {
        let now = shared.now();
        let response = self.decode_fetch(raw, now)?;
        let partitions = self.topics.by_key(&response);
        let bytes = partitions.iter().map(|(_, data)| messages::records(data).len()).sum();
        let is_throttled = response.throttle_time_ms > 0;
        shared.pay(bytes);
        let named = partitions.iter().map(|(key, data)| (*key, !messages::records(data).is_empty()));
        if !self.session.answered(response.error_code, response.session_id, named) {
            self.next_fetch_at = now.plus_ms(MIN_EMPTY_INTERVAL_MS);
            return match response.error_code {
                ErrorCode::NONE
                | ErrorCode::FETCH_SESSION_ID_NOT_FOUND
                | ErrorCode::INVALID_FETCH_SESSION_EPOCH
                | ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR => Ok(()),
                error => Err(rejected("Fetch", error)),
            };
        }
        if bytes == 0 && fetch.waits {
            self.next_fetch_at = fetch.sent_at.plus_ms(MIN_EMPTY_INTERVAL_MS);
        }
        // Kafka throttles with an empty response, which says nothing about the partitions.
        if is_throttled && partitions.is_empty() {
            self.size.adapt(0, fetch.limit, now.since(fetch.sent_at));
            return Ok(());
        }
        self.size.adapt(bytes, fetch.limit, now.since(fetch.sent_at));
        self.next_poll_at = now.plus_ms(POLL_MS);
        let mut appends = Vec::with_capacity(partitions.len());
        for (key, data) in partitions {
            let requested = self.session.asked(key).map(|wanted| wanted.position);
            let Some(slot) = shared.slots.change(key).filter(|_| self.members.contains(&key)) else { continue };
            self.changed.insert(key);
            if slot.copier.position().is_some() && slot.copier.position() == requested.map(|it| it.offset) {
                slot.confirm_progress();
                slot.heartbeat = slot.is_in_session.then(|| Arc::clone(&self.heartbeat));
                appends.extend(take_partition(slot, data, now).map(|append| (key, append)));
            }
        }
        let sent = if bytes > 0 { self.try_send(shared).map(drop) } else { Ok(()) };
        if self.fetch.is_some() {
            // A response wakes the worker only after its request has been polled, which the next step does.
            shared.context.waker.wake_by_ref();
        }
        for (key, append) in &appends {
            if let Some(slot) = shared.slots.get_mut(*key) {
                slot.append(append, shared.context);
                // The heartbeat must not vouch for an outdated report.
                slot.publish(shared.context);
            }
        }
        self.heartbeat.set(now);
        if bytes < fetch.limit / 2 && !is_throttled {
            for &key in self.behind.iter().filter(|key| self.session.asked(**key).is_some()) {
                shared.slots.change(key).into_iter().for_each(|slot| slot.copier.starved(now));
            }
        }
        sent
    }
}

/// Where a partition fetches, if it does.
fn position(slot: &Slot) -> Option<Position> {
    Some(Position { epoch: slot.route?.epoch, offset: slot.copier.fetch_offset()?, last_epoch: LeaderEpoch::NONE })
}

/// Passes one partition of a Fetch response to its copier.
fn take_partition<'a>(slot: &mut Slot, data: &'a PartitionData<'_>, now: Monotonic) -> Option<Append<'a>> {
    let (copier, log) = slot.with_log(now);
    match data.error_code {
        ErrorCode::NONE => return copier.fetched(&messages::fetched(data), &log, now),
        ErrorCode::OFFSET_OUT_OF_RANGE => copier.out_of_range(&log, now),
        ErrorCode::CORRUPT_MESSAGE => {
            copier.fail(MirrorFault { kind: MirrorFaultKind::Corrupt, ..rejected("Fetch", data.error_code) }, now);
        }
        error => slot.fail(rejected("Fetch", error), now),
    }
    None
}
