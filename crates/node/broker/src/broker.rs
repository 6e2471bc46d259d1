//! A node's role as a broker: its requests to the controller. They are messages even where both roles share a node.
//!
//! Each part has a `step` that handles the response to its last request and sends the next one. The worker `metadata`
//! calls them, except that the worker `raft` drives [`lifecycle`].
//!
//! | part | sends |
//! |---|---|
//! | [`lifecycle`] | BrokerRegistration, BrokerHeartbeat |
//! | [`producer_ids`] | AllocateProducerIds |
//! | [`assignments`] | AssignReplicasToDirs |
//! | [`server_common::auto_topic_creation`] | CreateTopics |
//! | [`alter_partition`] | AlterPartition |
//! | [`server_common::forwarding`] | Envelope |
//!
//! The worker `errands` handles requests from one broker to another where both are this node.
//!
//! Source: Kafka `BrokerServer`.

use std::{sync::Arc, task::Waker};

use metadata::Image;
use parking_lot::Mutex;
use protocol::types::Monotonic;
use server_common::{
    auto_topic_creation::AutoTopicCreationManager, controller_channel::ControllerChannel, failures::FailureTracker,
    forwarding::ForwardingManager, outbox::LoopbackRequest,
};

pub mod assignments;
pub mod isr;
pub mod membership;
pub mod producer_ids;

use assignments::AssignmentsManager;
use isr::AlterPartitionManager;
use membership::BrokerLifecycleManager;
use producer_ids::ProducerIdManager;

/// Everything that a node does as a broker.
#[derive(Debug)]
pub struct ControllerClients {
    /// Its registration and its heartbeats.
    pub lifecycle: BrokerLifecycleManager,
    /// The producer ids it hands out.
    pub producer_ids: ProducerIdManager,
    /// Reports to the controller which log directory each replica is in.
    pub assignments: AssignmentsManager,
    /// Topics to create because clients mentioned them.
    pub auto_topic_creation: AutoTopicCreationManager,
    /// The changes of ISRs that it proposes.
    pub alter_partition: AlterPartitionManager,
    /// Client requests that it forwards to the controller.
    pub forwarding: Arc<ForwardingManager>,
    /// Its requests to the controller on this same node.
    pub(crate) loopback: Mutex<Vec<LoopbackRequest>>,
    /// The same for heartbeats.
    pub(crate) loopback_heartbeats: Mutex<Vec<LoopbackRequest>>,
}

impl ControllerClients {
    /// A broker that has not registered yet. `waker` wakes the worker that talks to the controller.
    #[must_use]
    pub fn new(membership: BrokerLifecycleManager, waker: &Waker) -> Self {
        Self {
            lifecycle: membership,
            producer_ids: ProducerIdManager::new(waker.clone()),
            assignments: AssignmentsManager::default(),
            auto_topic_creation: AutoTopicCreationManager::new(waker.clone()),
            alter_partition: AlterPartitionManager::default(),
            forwarding: Arc::new(ForwardingManager::new(waker.clone())),
            loopback: Mutex::default(),
            loopback_heartbeats: Mutex::default(),
        }
    }

    /// Calls `step` of every part but `membership`. Returns whether one of them had a response.
    pub(crate) fn step(&self, channel: ControllerChannel<'_>, image: &Image, failures: &FailureTracker) -> bool {
        let has_directories = image.metadata_version().has_directories();
        let mut goes_on = false;
        // Without a registration, the controller would reject these requests.
        if channel.epoch >= 0 {
            goes_on |= self.producer_ids.step(channel, failures);
            goes_on |= has_directories && self.assignments.step(channel, failures);
            goes_on |= self.auto_topic_creation.step(channel, image, failures);
            goes_on |= self.alter_partition.step(channel, failures);
            goes_on |= self.forwarding.step(channel);
        }
        goes_on
    }

    /// When to call [`step`](Self::step) again if nothing else happens first.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        let retries = [
            self.producer_ids.retry_at(),
            self.assignments.retry_at(),
            self.auto_topic_creation.retry_at(),
            self.alter_partition.retry_at(),
            self.forwarding.retry_at(),
        ];
        retries.into_iter().flatten().min()
    }
}
