//! The components through which a broker sends requests to the controller, even if both roles share a node.
//!
//! Each has a `step` that handles the response to its last request and sends the next one. The `metadata` worker calls
//! them, except that the `raft` worker drives the lifecycle manager, so that heartbeats never wait.

use std::{sync::Arc, task::Waker};

use metadata::Image;
use parking_lot::Mutex;
use protocol::types::Monotonic;
use server_common::{AutoTopicCreationManager, ControllerChannel, FailureTracker, ForwardingManager, LoopbackRequest};

use crate::{
    alter_partition::AlterPartitionManager, dir_assignments::AssignmentsManager, lifecycle::BrokerLifecycleManager,
    producer_ids::ProducerIdManager, read_barrier::ReadBarrier,
};

/// See the [module](self).
#[derive(Debug)]
pub struct ControllerClients {
    /// BrokerRegistration and BrokerHeartbeat.
    pub lifecycle: BrokerLifecycleManager,
    /// AlterPartition.
    pub alter_partition: AlterPartitionManager,
    /// AllocateProducerIds.
    pub(crate) producer_ids: ProducerIdManager,
    /// AllocateProducerIds, for the sake of its record.
    pub(crate) read_barrier: ReadBarrier,
    /// AssignReplicasToDirs.
    pub(crate) assignments: AssignmentsManager,
    /// CreateTopics.
    pub(crate) auto_topic_creation: AutoTopicCreationManager,
    /// Envelope.
    pub(crate) forwarding: Arc<ForwardingManager>,
    /// Requests that wait for the controller on this same node.
    pub(crate) loopback: Mutex<Vec<LoopbackRequest>>,
    /// The same for heartbeats.
    pub(crate) loopback_heartbeats: Mutex<Vec<LoopbackRequest>>,
}

impl ControllerClients {
    /// A broker that has not registered yet. `waker` wakes the worker that talks to the controller.
    pub(crate) fn new(lifecycle: BrokerLifecycleManager, waker: &Waker) -> Self {
        Self {
            lifecycle,
            producer_ids: ProducerIdManager::new(waker.clone()),
            read_barrier: ReadBarrier::new(waker.clone()),
            assignments: AssignmentsManager::default(),
            auto_topic_creation: AutoTopicCreationManager::new(waker.clone()),
            alter_partition: AlterPartitionManager::default(),
            forwarding: Arc::new(ForwardingManager::new(waker.clone())),
            loopback: Mutex::default(),
            loopback_heartbeats: Mutex::default(),
        }
    }

    /// Calls `step` of every component but `lifecycle`. Returns whether one of them had a response.
    pub(crate) fn step(&self, channel: ControllerChannel<'_>, image: &Image, failures: &FailureTracker) -> bool {
        let has_directories = image.metadata_version().has_directories();
        let mut has_response = false;
        // Without a registration, the controller would reject these requests.
        if channel.epoch >= 0 {
            has_response |= self.producer_ids.step(channel, failures);
            has_response |= self.read_barrier.step(channel);
            has_response |= has_directories && self.assignments.step(channel, failures);
            has_response |= self.auto_topic_creation.step(channel, image, failures);
            has_response |= self.alter_partition.step(channel, failures);
            has_response |= self.forwarding.step(channel);
        }
        has_response
    }

    /// When to call [`step`](Self::step) again if nothing else happens first.
    pub(crate) fn poll_timeout(&self) -> Option<Monotonic> {
        let retries = [
            self.producer_ids.retry_at(),
            self.read_barrier.retry_at(),
            self.assignments.retry_at(),
            self.auto_topic_creation.retry_at(),
            self.alter_partition.retry_at(),
            self.forwarding.retry_at(),
        ];
        retries.into_iter().flatten().min()
    }
}
