//! Detects that the process of a broker is dead before its session expires, and lets others lead its partitions.
//!
//! ```text
//! the connection with its last heartbeat ends ─┐
//!                                              ├─▶ ask it ── refused ── 20 ms ──▶ ask again ── refused ──▶ others lead
//! this controller becomes active ──────────────┘      any response ──▶ it is alive   silence ──▶ its session decides
//! ```
//!
//! Apache Kafka's controllers wait for the end of the session, nine seconds. A refused connection alone proves little:
//! a broker of Apache Kafka is unfenced before it opens its port, and a firewall may refuse connections to a live
//! broker. So every controller, active or not, asks each broker once after it was unfenced, and believes a refusal only
//! if that broker has responded before.
//!
//! A process that registers with the id and a log directory of another broker is usually its successor on the same
//! machine, after a `kill -9`: a broker opens its port once it is unfenced, so the address refuses connections. But the
//! directory may be a copy, with the original still at work. So the controller asks the registered broker, and accepts
//! the new one at once only if no process responds there. Otherwise it waits for the end of the session, as Apache
//! Kafka does.
//!
//! A false alarm loses no records: the broker is not fenced, and loses leadership only where another replica is in
//! sync. After a false alarm, the broker is left alone until it registers again.

use std::net::SocketAddr;

use metadata::{Image, image::BrokerRegistration};
use parking_lot::Mutex;
use protocol::{
    backoff::ExponentialBackoff,
    messages::{api_versions::ApiVersionsRequest, broker_registration::BrokerRegistrationRequest},
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now, Offset},
};
use server_common::{Destination, MetadataCache, NoResponse, Outbox, Purpose, RequestSlot};

use super::QuorumController;

/// How long a broker may take to respond.
const RESPONSE_TIMEOUT_MS: u64 = 1000;

/// The pause between two questions to a broker that may be dead.
const AGAIN_MS: u64 = 20;

/// How many refusals in a row count as proof.
const REFUSALS: u8 = 2;

/// How long to ask a broker that neither responds nor refuses connections. After that, its session decides.
const SUSPICION_MS: u64 = 1000;

/// The delay between probes of a broker that has never responded.
const UNKNOWN_BACKOFF: ExponentialBackoff = ExponentialBackoff::new(50, 60_000);

/// What the controller thinks of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Opinion {
    #[default]
    Lives,
    /// It may be dead, since this time and after this many refusals in a row.
    Suspected {
        since: Monotonic,
        refusals: u8,
    },
    Dead,
    /// It was thought dead, but is alive.
    Exempt,
}

/// What is known of a broker since it was unfenced.
#[derive(Debug)]
struct Known {
    /// Its registration, and where it listens.
    epoch: i64,
    address: (String, u16),
    /// Whether that address has responded to this process.
    has_responded: bool,
    opinion: Opinion,
    probe: RequestSlot,
    /// Whether another process wants to register in its place.
    is_claimed: bool,
}

impl Known {
    fn new(epoch: i64, address: (String, u16)) -> Self {
        let probe = RequestSlot::new(UNKNOWN_BACKOFF);
        Self { epoch, address, has_responded: false, opinion: Opinion::Lives, probe, is_claimed: false }
    }

    fn suspect(&mut self, now: Monotonic) {
        if self.has_responded && self.opinion == Opinion::Lives {
            self.opinion = Opinion::Suspected { since: now, refusals: 0 };
            self.probe.back_off_until(now);
        }
    }

    /// Suspects the broker, because another process wants its place. Refusals then count even if it has never
    /// responded.
    fn claim(&mut self, now: Monotonic) {
        self.is_claimed = true;
        if self.opinion == Opinion::Lives {
            self.opinion = Opinion::Suspected { since: now, refusals: 0 };
            self.probe.back_off_until(now);
        }
    }

    /// Whether the broker has responded, and is not suspected.
    fn is_well(&self) -> bool {
        self.has_responded && self.opinion == Opinion::Lives
    }

    /// Whether there is something to ask.
    fn is_in_question(&self) -> bool {
        match self.opinion {
            Opinion::Suspected { .. } => true,
            Opinion::Lives => !self.has_responded,
            Opinion::Dead | Opinion::Exempt => false,
        }
    }

    /// Takes the result of the last question.
    fn hear(&mut self, response: Result<(), NoResponse>, now: Monotonic) {
        self.probe.back_off(now);
        if self.has_responded || self.is_claimed {
            self.probe.back_off_until(now.plus_ms(AGAIN_MS));
        }
        let responses = !matches!(
            response,
            Err(NoResponse::Refused
                | NoResponse::Disconnected
                | NoResponse::TimedOut
                | NoResponse::Unresolved
                | NoResponse::Full)
        );
        self.has_responded |= responses;
        let Opinion::Suspected { since, refusals } = self.opinion else { return };
        self.opinion = match response {
            _ if responses => Opinion::Lives,
            Err(NoResponse::Refused) if refusals + 1 >= REFUSALS => Opinion::Dead,
            Err(NoResponse::Refused) => Opinion::Suspected { since, refusals: refusals + 1 },
            _ if now.since(since).as_millis() >= u128::from(SUSPICION_MS) => Opinion::Lives,
            _ => Opinion::Suspected { since, refusals: 0 },
        };
    }
}

#[derive(Debug, Default)]
struct State {
    /// Whether this controller was active at the last step.
    is_active: bool,
    /// The end of the metadata that `brokers` reflects.
    seen: Offset,
    brokers: SortedMap<BrokerId, Known>,
    /// The address that the last heartbeat of each registered broker came from, while this controller is active.
    heard_from: SortedMap<BrokerId, SocketAddr>,
}

impl State {
    /// Notes whether this controller is active. Returns whether it has just become active.
    fn note_active(&mut self, is_active: bool) -> bool {
        let was_active = std::mem::replace(&mut self.is_active, is_active);
        is_active && !was_active
    }

    /// Adds brokers that were unfenced, and forgets those that are no longer active.
    fn follow(&mut self, own: BrokerId, listener: &str, image: &Image) {
        self.brokers.retain(|id, known| {
            let broker = image.cluster.broker(*id).filter(|broker| broker.epoch == known.epoch);
            let broker = broker.filter(|broker| broker.is_active() || known.is_claimed);
            broker.and_then(|broker| address(broker, listener)).is_some_and(|address| address == known.address)
        });
        self.heard_from.retain(|id, _| image.cluster.broker(*id).is_some());
        for (id, broker) in image.cluster.brokers.iter().filter(|(id, _)| **id != own) {
            if let Some(address) = address(broker, listener).filter(|_| broker.is_active()) {
                self.brokers.entry(*id).or_insert_with(|| Known::new(broker.epoch, address));
            }
        }
    }
}

/// Where a broker listens for others.
fn address(broker: &BrokerRegistration, listener: &str) -> Option<(String, u16)> {
    let listener = broker.listener(listener)?;
    Some((listener.host.clone(), listener.port))
}

/// Detects brokers whose processes are dead. See the [module](self).
#[derive(Debug)]
pub struct FailureDetector {
    /// The listener that brokers use among themselves.
    listener: String,
    state: Mutex<State>,
}

impl FailureDetector {
    pub(super) fn new(listener: &str) -> Self {
        Self { listener: listener.to_owned(), state: Mutex::default() }
    }

    /// Notes a heartbeat of the registered incarnation of a broker, and the address it came from. Returns whether the
    /// broker was thought dead.
    pub(crate) fn heard(&self, broker: BrokerId, from: SocketAddr) -> bool {
        let mut state = self.state.lock();
        state.heard_from.insert(broker, from);
        let Some(known) = state.brokers.get_mut(&broker) else { return false };
        let was_dead = known.opinion == Opinion::Dead;
        known.opinion = match known.opinion {
            Opinion::Dead | Opinion::Exempt => Opinion::Exempt,
            Opinion::Lives | Opinion::Suspected { .. } => Opinion::Lives,
        };
        was_dead
    }

    /// Notes that a connection has ended. Returns whether a broker may be dead.
    fn connection_ended(&self, from: SocketAddr, now: Monotonic) -> bool {
        let state = &mut *self.state.lock();
        let Some(id) = state.heard_from.iter().find_map(|(&id, heard)| (*heard == from).then_some(id)) else {
            return false;
        };
        state.heard_from.remove(&id);
        let Some(known) = state.brokers.get_mut(&id) else { return false };
        known.suspect(now);
        known.is_in_question()
    }

    /// When the next probe is due, or one in flight times out.
    pub fn due(&self) -> Option<Monotonic> {
        self.state.lock().brokers.values().filter_map(|known| known.probe.next_deadline(known.is_in_question())).min()
    }
}

impl QuorumController {
    /// Asks brokers that may be dead, and moves leadership away from those that are.
    pub fn notice_deaths(&self, metadata_cache: &MetadataCache, outbox: &Outbox, now: Now) {
        let (waker, (mark, image)) = (self.quorum.waker(), metadata_cache.latest());
        // Every closing connection locks `state`, so it is never held while waiting for the controller.
        let (is_active, mut refusing, mut vacated) = (self.is_active(), Vec::new(), Vec::new());
        let mut state = self.failure_detector.state.lock();
        if std::mem::replace(&mut state.seen, mark.end) != mark.end {
            state.follow(metadata_cache.broker_id(), &self.failure_detector.listener, &image);
        }
        let becomes_active = state.note_active(is_active);
        // If no broker is well, this machine itself may be cut off.
        let is_connected =
            image.cluster.is_active(metadata_cache.broker_id()) || state.brokers.values().any(Known::is_well);
        if !is_active {
            state.heard_from.clear();
        }
        for (&id, known) in &mut state.brokers {
            if !is_active && known.opinion != Opinion::Exempt {
                known.opinion = Opinion::Lives;
            }
            if becomes_active {
                known.suspect(now.mono);
            }
            if let Some((response, ())) = known.probe.poll(now.mono, &waker) {
                known.hear(response.map(drop), now.mono);
                match known.opinion {
                    Opinion::Dead if is_connected && known.has_responded => refusing.push((id, known.epoch)),
                    Opinion::Dead if known.is_claimed => vacated.push((id, known.epoch)),
                    Opinion::Dead => known.opinion = Opinion::Lives,
                    _ => {}
                }
            }
            if known.is_in_question() && known.probe.is_ready(now.mono) {
                let question = ApiVersionsRequest {
                    client_software_name: "milena".into(),
                    client_software_version: env!("CARGO_PKG_VERSION").into(),
                    ..ApiVersionsRequest::default()
                };
                let destination = Destination::Broker { id, purpose: Purpose::Liveness };
                let mut asked = outbox.send(destination, question, now.mono.plus_ms(RESPONSE_TIMEOUT_MS));
                known.probe.back_off_until(now.mono.plus_ms(AGAIN_MS));
                // Poll once, so that the response wakes the caller.
                if asked.poll(now.mono, &waker).is_pending() {
                    known.probe.send(asked, ());
                }
            }
        }
        drop(state);
        refusing.into_iter().for_each(|(id, epoch)| self.note_refusing(id, epoch, true, now));
        vacated.into_iter().for_each(|(id, epoch)| self.note_vacated(id, epoch));
    }

    /// Handles a process that wants to register as a broker that is registered already. Asks whether that broker is
    /// alive, unless the new process could not take its place anyway. If its heartbeats come over a connection that is
    /// still open, it is alive.
    pub fn notice_claim(&self, claim: &BrokerRegistrationRequest<'_>, image: &Image, now: Monotonic) {
        let id = claim.broker_id;
        let Some(former) = image.cluster.broker(id).filter(|former| former.incarnation_id != claim.incarnation_id)
        else {
            return;
        };
        let state = &mut *self.failure_detector.state.lock();
        if state.heard_from.contains_key(&id) || !former.shares_log_dir(&claim.log_dirs) {
            return;
        }
        if let Some(address) = address(former, &self.failure_detector.listener) {
            let known = state.brokers.entry(id).or_insert_with(|| Known::new(former.epoch, address));
            known.claim(now);
            self.quorum.wake();
        }
    }

    /// Notes that a connection to this node's controller has ended.
    pub fn connection_ended(&self, from: SocketAddr, now: Monotonic) {
        self.heartbeats.connection_ended(from);
        if self.failure_detector.connection_ended(from, now) {
            self.quorum.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    /// A broker that responded after it was unfenced, or not.
    fn known(has_responded: bool) -> Known {
        Known { has_responded, ..Known::new(1, ("b2".to_owned(), 9092)) }
    }

    /// What the controller thinks of a suspected broker after these responses.
    fn after(mut known: Known, responses: &[Result<(), NoResponse>]) -> Opinion {
        known.suspect(at(0));
        for (response, ms) in responses.iter().zip((0..).step_by(600)) {
            known.hear(*response, at(ms));
        }
        known.opinion
    }

    #[test]
    fn two_refusals_in_a_row_mean_death_if_the_broker_has_answered_before() {
        let (refused, lost) = (Err(NoResponse::Refused), Err(NoResponse::Disconnected));
        assert_eq!(after(known(true), &[refused, refused]), Opinion::Dead);
        assert_eq!(after(known(true), &[refused, Ok(())]), Opinion::Lives);
        assert_eq!(after(known(true), &[refused, lost, refused]), Opinion::Suspected { since: at(0), refusals: 1 });
        assert_eq!(after(known(true), &[lost, lost, lost]), Opinion::Lives, "its session decides");
    }

    #[test]
    fn a_broker_that_has_never_answered_may_refuse_because_its_port_is_not_open_yet() {
        let refused = Err(NoResponse::Refused);
        assert_eq!(after(known(false), &[refused; 5]), Opinion::Lives);
        let mut known = known(false);
        known.hear(refused, at(0));
        assert!(known.is_in_question() && known.probe.next_deadline(true) == Some(at(50)), "it is asked again");
        known.hear(Ok(()), at(50));
        assert!(known.is_well() && !known.is_in_question());
    }

    #[test]
    fn a_refusal_is_believed_if_another_process_wants_the_place() {
        let refused = Err(NoResponse::Refused);
        let after = |responses: &[Result<(), NoResponse>]| {
            let mut known = known(false);
            known.claim(at(0));
            responses.iter().for_each(|response| known.hear(*response, at(0)));
            known.opinion
        };
        assert_eq!(after(&[refused, refused]), Opinion::Dead);
        assert_eq!(after(&[refused, Ok(())]), Opinion::Lives);
    }

    #[test]
    fn a_controller_asks_everybody_each_time_it_becomes_active() {
        let mut state = State::default();
        let steps = [true, true, false, false, true];
        assert_eq!(steps.map(|is_active| state.note_active(is_active)), [true, false, false, false, true]);
    }

    #[test]
    fn a_broker_that_was_wrongly_thought_dead_is_left_alone_until_it_registers_again() {
        let (failure_detector, id, from) =
            (FailureDetector::new("PLAINTEXT"), BrokerId(2), SocketAddr::from(([127, 0, 0, 1], 50_000)));
        let dead = Known { opinion: Opinion::Dead, ..known(true) };
        failure_detector.state.lock().brokers.insert(id, dead);
        assert!(failure_detector.heard(id, from), "a false alarm");
        assert!(!failure_detector.connection_ended(from, at(0)));
        assert_eq!(failure_detector.due(), None);
        failure_detector.state.lock().brokers.insert(id, known(true));
        assert!(!failure_detector.heard(id, from));
        assert!(failure_detector.connection_ended(from, at(0)));
        assert_eq!(failure_detector.due(), Some(at(0)));
    }
}
