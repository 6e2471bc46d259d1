//! A node's role as a broker: its requests to the controller. They are messages even where both roles share a node.
//!
//! Each part has a `step` that handles the response to its last request and sends the next one. The worker `metadata`
//! calls them, except that the worker `raft` drives [`membership`].
//!
//! | part | sends |
//! |---|---|
//! | [`membership`] | BrokerRegistration, BrokerHeartbeat |
//! | [`producer_ids`] | AllocateProducerIds |
//! | [`assignments`] | AssignReplicasToDirs |
//! | [`crate::auto_topic_creation`] | CreateTopics |
//! | [`isr`] | AlterPartition |
//! | [`crate::forwarding`] | Envelope |
//!
//! The worker `errands` handles requests from one broker to another where both are this node.
//!
//! Source: Kafka `BrokerServer`.

use std::{sync::Arc, task::Waker};

use metadata::Image;
use parking_lot::Mutex;
use protocol::types::Monotonic;

use crate::{
    auto_topic_creation::NewTopics, controller_channel::ControllerChannel, failures::FailureTracker,
    forwarding::Forwarding, outbox::OwnRequest,
};

pub mod assignments;
pub mod isr;
pub mod membership;
pub mod producer_ids;

use assignments::Assignments;
use isr::IsrChanges;
use membership::Membership;
use producer_ids::ProducerIds;

/// Everything that a node does as a broker.
#[derive(Debug)]
pub struct Broker {
    /// Its registration and its heartbeats.
    pub membership: Membership,
    /// The producer ids it hands out.
    pub producer_ids: ProducerIds,
    /// Reports to the controller which log directory each replica is in.
    pub assignments: Assignments,
    /// Topics to create because clients mentioned them.
    pub new_topics: NewTopics,
    /// The changes of ISRs that it proposes.
    pub isr: IsrChanges,
    /// Client requests that it forwards to the controller.
    pub forwarding: Arc<Forwarding>,
    /// Its requests to the controller on this same node.
    pub(crate) own: Mutex<Vec<OwnRequest>>,
    /// The same for heartbeats.
    pub(crate) own_heartbeats: Mutex<Vec<OwnRequest>>,
}

impl Broker {
    /// A broker that has not registered yet. `waker` wakes the worker that talks to the controller.
    #[must_use]
    pub fn new(membership: Membership, waker: &Waker) -> Self {
        Self {
            membership,
            producer_ids: ProducerIds::new(waker.clone()),
            assignments: Assignments::default(),
            new_topics: NewTopics::new(waker.clone()),
            isr: IsrChanges::default(),
            forwarding: Arc::new(Forwarding::new(waker.clone())),
            own: Mutex::default(),
            own_heartbeats: Mutex::default(),
        }
    }

    /// Calls `step` of every part but `membership`. Returns whether one of them had a response.
    pub(crate) fn step(&self, speaker: ControllerChannel<'_>, image: &Image, failures: &FailureTracker) -> bool {
        let has_directories = image.metadata_version().has_directories();
        let mut goes_on = false;
        // Without a registration, the controller would reject these requests.
        if speaker.epoch >= 0 {
            goes_on |= self.producer_ids.step(speaker, failures);
            goes_on |= has_directories && self.assignments.step(speaker, failures);
            goes_on |= self.new_topics.step(speaker, image, failures);
            goes_on |= self.isr.step(speaker, failures);
            goes_on |= self.forwarding.step(speaker);
        }
        goes_on
    }

    /// When to call [`step`](Self::step) again if nothing else happens first.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        let retries = [
            self.producer_ids.retry_at(),
            self.assignments.retry_at(),
            self.new_topics.retry_at(),
            self.isr.retry_at(),
            self.forwarding.retry_at(),
        ];
        retries.into_iter().flatten().min()
    }
}
