//! The transaction coordinators of this broker, and how handlers call them.
//!
//! Source: Kafka `TransactionCoordinator`, `TransactionStateManager`.

use std::sync::Arc;

use coordinator::transaction::{Features, Request, Response, TransactionConfig, TransactionCoordinator};
use metadata::{Delta, config::BrokerLayers, topic_name::TRANSACTION_STATE};
use protocol::{
    ErrorCode,
    types::{Monotonic, Now, ProducerEpoch, Str},
};
use replica_manager::ReplicaManager;
use server_common::{MetadataCache, Outbox, PendingResult, logging::AuditContext};

use super::{
    runtime::{CoordinatorKind, CoordinatorRuntime, WorkerNotifiers},
    transaction_markers::MarkerSender,
};

/// The feature levels in the current metadata.
#[derive(Debug)]
struct CurrentFeatures(Arc<MetadataCache>);

impl Features for CurrentFeatures {
    fn transaction_version(&self) -> i16 {
        self.0.image().features.level("transaction.version")
    }
}

impl CoordinatorKind for TransactionCoordinator {
    const TOPIC: &'static str = TRANSACTION_STATE;
    type Settings = (TransactionConfig, Arc<MetadataCache>);

    fn new((config, metadata_cache): &(TransactionConfig, Arc<MetadataCache>)) -> Self {
        Self::new(config.clone(), Arc::new(CurrentFeatures(Arc::clone(metadata_cache))))
    }

    fn has_state_of(&self, other: &Self) -> bool {
        self.state() == other.state()
    }

    fn refuse(request: &Request<'_>, error: ErrorCode) -> Response {
        request.refuse(error)
    }
}

/// The transaction coordinators of this broker, and the sender of their markers.
#[derive(Debug)]
pub struct TransactionCoordinatorService {
    /// One coordinator for each partition of `__transaction_state` that this broker leads.
    pub runtime: CoordinatorRuntime<TransactionCoordinator>,
    /// Sends the markers that end transactions in other partitions.
    pub markers: MarkerSender,
    metadata_cache: Arc<MetadataCache>,
    epoch_max: ProducerEpoch,
}

impl TransactionCoordinatorService {
    /// Starts without coordinators.
    pub(crate) fn new(
        config: TransactionConfig,
        metadata_cache: Arc<MetadataCache>,
        replicas: Arc<ReplicaManager>,
        notifies: &WorkerNotifiers,
    ) -> Self {
        let markers = MarkerSender::default();
        let notifies = WorkerNotifiers { effects: Arc::clone(&markers.notify), ..notifies.clone() };
        let epoch_max = config.epoch_max;
        let settings = (config, Arc::clone(&metadata_cache));
        let runtime = CoordinatorRuntime::new(settings, Arc::clone(&metadata_cache), replicas, notifies);
        Self { runtime, markers, metadata_cache, epoch_max }
    }

    /// Whether the epochs of a producer id are used up, so that the producer needs a new id for its next transaction.
    #[must_use]
    pub fn is_last_epoch(&self, epoch: ProducerEpoch) -> bool {
        epoch.0 >= self.epoch_max.0 - 1
    }

    /// Applies a change of the metadata. This node's partitions have applied it already.
    pub fn apply(&self, delta: &Delta) {
        self.runtime.apply(delta);
        if !delta.partitions_changed.is_empty() || !delta.topics_deleted.is_empty() {
            self.markers.metadata_changed(delta, &self.metadata_cache.image());
        }
    }

    /// Asks the coordinator of a transactional id. The result may be ready at once.
    pub fn submit(&self, request: Request<'_>, now: Now) -> PendingResult<Response> {
        let id = request.transactional_id().unwrap_or_default().to_owned();
        self.runtime.submit(&Str::from(id), request, now)
    }

    /// The same for a request whose changes the log names with their `audit`.
    pub fn submit_audited(&self, audit: &AuditContext, request: Request<'_>, now: Now) -> PendingResult<Response> {
        let id = request.transactional_id().unwrap_or_default().to_owned();
        self.runtime.submit_audited(audit, &Str::from(id), request, now)
    }

    /// Sends markers, and handles the responses.
    ///
    /// # Returns
    /// When to call it again if [`MarkerSender::notify`] does not wake the worker first.
    pub fn send_markers(&self, outbox: &Outbox, now: Now) -> Option<Monotonic> {
        self.markers.step(&self.runtime, &self.metadata_cache, outbox, now)
    }
}

/// The configs of transaction coordinators.
#[must_use]
pub(crate) fn transaction_config(layers: BrokerLayers<'_>, epoch_max: ProducerEpoch) -> TransactionConfig {
    let ms = |name| u64::try_from(layers.int(name)).unwrap_or(0);
    TransactionConfig {
        max_timeout_ms: layers.int("transaction.max.timeout.ms"),
        id_expiration_ms: ms("transactional.id.expiration.ms"),
        abort_interval_ms: ms("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
        expiry_interval_ms: ms("transaction.remove.expired.transaction.cleanup.interval.ms"),
        two_phase_commit: layers.boolean("transaction.two.phase.commit.enable"),
        epoch_max,
    }
}
