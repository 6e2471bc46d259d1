//! Changes of the voters that a client waits for.
//!
//! Before a node becomes a voter, the leader [asks](Quorum::greet) it, at the address that all others will use: a voter
//! that no node can reach counts for the majority, but never votes. Apache Kafka asks for its versions. Here, the
//! leader announces that it leads, which also shows that the address belongs to that node and not, like `localhost`, to
//! every node that connects to it. Before the log names the voters for the first time, the leader does the same for
//! each address that differs from `controller.quorum.voters`.
//!
//! Before a voter is removed, the leader [waits](Quorum::call_roll) until a majority of the others has fetched again.
//!
//! Source: Kafka `KafkaRaftClient.handleAddVoterRequest`, `handleRemoveVoterRequest`, `handleUpdateVoterRequest`,
//! `AddVoterHandler`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::config::value::Address;
use protocol::{
    ErrorCode,
    types::{BrokerId, Monotonic, Now, Offset},
};
use raft::{Endpoint, ReplicaKey, RollCall, Voter, VoterChange, VoterChangeError, message::Request};
use server_common::{BrokenPromise, DelayedOperation, Destination, PendingResponse, PendingResult, Promise, promise};

use super::{Quorum, Replica, contacts::Contact};

const LOG_TARGET: &str = "milena_broker::quorum::voters";

/// A change in the log, with the promise to keep once it is committed.
pub(super) struct PendingVoterChange {
    end: Offset,
    promise: Promise<Result<(), VoterChangeError>>,
}

/// Why a node cannot become a voter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddVoterError {
    /// The rules forbid it, or do not allow it yet.
    #[error("{0}")]
    Refused(VoterChangeError),
    /// The node does not respond at the address that it is supposed to listen on.
    #[error("the voters cannot reach the node: {address} {contact}")]
    Unreachable {
        address: String,
        /// The result of the request.
        contact: Contact,
    },
}

impl AddVoterError {
    /// The error code for Kafka's clients.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Refused(error) => error.code(),
            Self::Unreachable { .. } => ErrorCode::REQUEST_TIMED_OUT,
        }
    }
}

impl From<VoterChangeError> for AddVoterError {
    fn from(error: VoterChangeError) -> Self {
        Self::Refused(error)
    }
}

/// A request that finds out whether a future voter can be reached.
pub struct VoterProbe {
    quorum: Arc<Quorum>,
    voter: Voter,
    address: String,
    request: Request,
    asked: PendingResponse,
}

impl VoterProbe {
    /// The node that is asked.
    pub fn id(&self) -> BrokerId {
        self.voter.key.id
    }
}

impl DelayedOperation for VoterProbe {
    type Output = Result<Voter, AddVoterError>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        let Poll::Ready(raw) = self.asked.poll(now.mono, waker) else { return Poll::Pending };
        let here = &self.quorum.here;
        let contact = match raw.and_then(|raw| here.read(&self.request, &raw)) {
            Ok(response) if response.error == ErrorCode::NONE => return Poll::Ready(Ok(Ok(self.voter.clone()))),
            Ok(response) => Contact::of(&response, here),
            Err(why) => Contact::Silent(why),
        };
        Poll::Ready(Ok(Err(AddVoterError::Unreachable { address: self.address.clone(), contact })))
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.asked.deadline())
    }
}

impl Drop for VoterProbe {
    fn drop(&mut self) {
        self.quorum.greeted.lock().remove(&self.voter.key.id);
    }
}

/// How often to look whether the voters have fetched.
const ROLL_CALL_POLL_MS: u64 = 10;

/// Finds out whether the quorum can do without a voter.
pub struct RemovalCheck {
    quorum: Arc<Quorum>,
    voter: ReplicaKey,
    roll_call: RollCall,
    poll_at: Monotonic,
    until: Monotonic,
}

impl DelayedOperation for RemovalCheck {
    type Output = Result<(), VoterChangeError>;

    fn poll(&mut self, now: Now, _: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        match self.quorum.replica.lock().raft.may_remove(now, self.voter, self.roll_call) {
            Err(VoterChangeError::NoMajority(_)) if now.mono < self.until => {
                self.poll_at = now.mono.plus_ms(ROLL_CALL_POLL_MS);
                Poll::Pending
            }
            checked => Poll::Ready(Ok(checked)),
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.poll_at)
    }
}

impl Quorum {
    /// Waits until a majority of the voters without `voter` has shown that it runs, and has the whole log.
    pub fn call_roll(self: &Arc<Self>, voter: ReplicaKey, now: Now) -> RemovalCheck {
        let (mut exchange, mut effects) = (self.exchange.lock(), Vec::new());
        let roll_call = self.replica.lock().raft.roll_call(now, &mut effects);
        self.follow_effects(&mut exchange, effects, now);
        let until = now.mono.plus_ms(self.request_timeout_ms);
        RemovalCheck { quorum: Arc::clone(self), voter, roll_call, poll_at: now.mono, until }
    }

    /// Asks a future voter whether it is there, at the endpoint `at`.
    ///
    /// # Errors
    /// The node cannot become a voter, whatever its address.
    pub fn greet(self: &Arc<Self>, voter: Voter, at: Endpoint, now: Now) -> Result<VoterProbe, AddVoterError> {
        let request = self.replica.lock().raft.may_add(now, &voter)?;
        self.send_greeting(voter, at, request, now)
    }

    /// Asks the configured voters whether they are at the addresses that they advertise, if these were never used.
    ///
    /// # Errors
    /// `kraft.version` cannot rise, whatever their addresses.
    pub fn greet_untried(self: &Arc<Self>, now: Now) -> Result<Vec<VoterProbe>, AddVoterError> {
        let untried = self.replica.lock().raft.may_upgrade(now)?;
        let greet = |(voter, request): (Voter, Request)| {
            let at = voter.endpoints.iter().find(|endpoint| endpoint.name == self.here.listener).cloned();
            let at = at.ok_or(VoterChangeError::NotYet("not all voters advertise the controller listener"))?;
            self.send_greeting(voter, at, request, now)
        };
        untried.into_iter().map(greet).collect()
    }

    fn send_greeting(
        self: &Arc<Self>,
        voter: Voter,
        at: Endpoint,
        request: Request,
        now: Now,
    ) -> Result<VoterProbe, AddVoterError> {
        let (id, address) = (voter.key.id, (at.host, at.port));
        {
            let mut greeted = self.greeted.lock();
            if greeted.contains_key(&id) {
                return Err(VoterChangeError::NotYet("another request for this voter is in progress").into());
            }
            greeted.insert(id, address.clone());
        }
        let deadline = now.mono.plus_ms(self.request_timeout_ms);
        let asked = self.here.ask(&self.outbox, Destination::Voters(id), &request, deadline);
        let (host, port) = address;
        let address = Address { host, port }.to_string();
        Ok(VoterProbe { quorum: Arc::clone(self), voter, address, request, asked })
    }

    /// Changes the voters. The result is ready once the change is committed, or once this node no longer leads: then it
    /// is unknown whether the change will be committed.
    ///
    /// # Errors
    /// Nothing has changed.
    pub fn change_voters(
        &self,
        change: VoterChange,
        now: Now,
    ) -> Result<PendingResult<Result<(), VoterChangeError>>, VoterChangeError> {
        let what = match &change {
            VoterChange::Add(voter) => format!("add node {}", voter.key.id),
            VoterChange::Remove(key) => format!("remove node {}", key.id),
            VoterChange::Update(voter) => format!("update node {}", voter.key.id),
            VoterChange::Upgrade => "store the voters in the metadata log".to_owned(),
        };
        let mut exchange = self.exchange.lock();
        let (promise, pending) = promise();
        let mut effects = Vec::new();
        {
            let replica = &mut *self.replica.lock();
            if !replica.has_room(now) {
                return Err(VoterChangeError::NotYet("the leader's disk is full"));
            }
            let end = replica.raft.change_voters(now, change, &mut effects)?;
            replica.changing = Some(PendingVoterChange { end, promise });
        }
        protocol::mark!("quorum.changes-voters");
        tracing::info!(target: LOG_TARGET, what, "changing the voters of the metadata quorum");
        self.follow_effects(&mut exchange, effects, now);
        Ok(pending)
    }
}

impl Replica {
    /// Responds to the client that waits for a change, if that is below `high_watermark` and thus committed.
    pub(super) fn end_change(&mut self, high_watermark: Offset) {
        if let Some(changing) = self.changing.take_if(|changing| changing.end <= high_watermark) {
            changing.promise.complete(Ok(()));
        }
    }

    /// Responds to the client that waits for a change, because this node no longer leads.
    pub(super) fn give_up_change(&mut self) {
        if let Some(changing) = self.changing.take() {
            changing.promise.complete(Err(VoterChangeError::NotLeader));
        }
    }
}
