//! Tracks the operations that a node keeps trying and failing to perform, so that its status can report them.
//!
//! A retry loop calls [`FailureTracker::record_failure`] after a failed attempt, and [`FailureTracker::clear`] when the
//! operation succeeds or is no longer needed. A failure is reported only once it has persisted, and expires when the
//! attempts stop. Causes that have a diagnosis of their own, such as a full disk or an unreachable node, are not
//! recorded.

use metadata::{
    Image,
    topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE},
};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::create_topics::CreatableTopicResult,
    sorted::SortedMap,
    status::{FailedOperation, RecurringFailure},
    types::{BrokerId, Monotonic, TopicPartition},
};

/// How long after the first failure it may be reported. The brokers of a new cluster do not all register at once.
const GRACE_MS: u64 = 10_000;

/// A failure is recurring after this many attempts, spread over at least this much time.
const ATTEMPTS_MIN: u64 = 3;
const SPAN_MIN_MS: u64 = 3000;

/// The limit applies to each kind of operation, so that many failing partitions cannot hide anything else.
const ENTRIES_PER_KIND_MAX: usize = 8;
const MESSAGE_CHARS_MAX: usize = 300;

/// Something that a node has to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    CreateInternalTopic(String),
    LoadCoordinator(TopicPartition),
    AllocateProducerIds,
    AlterPartition,
    AssignReplicasToDirs,
    WriteMetadataSnapshot,
    /// In this log directory.
    WriteCheckpoint(String),
    ReplicatePartition(TopicPartition),
}

impl Operation {
    fn kind(&self) -> FailedOperation {
        match self {
            Self::CreateInternalTopic(_) => FailedOperation::CreateInternalTopic,
            Self::LoadCoordinator(_) => FailedOperation::LoadCoordinator,
            Self::AllocateProducerIds => FailedOperation::AllocateProducerIds,
            Self::AlterPartition => FailedOperation::AlterPartition,
            Self::AssignReplicasToDirs => FailedOperation::AssignReplicasToDirs,
            Self::WriteMetadataSnapshot => FailedOperation::WriteMetadataSnapshot,
            Self::WriteCheckpoint(_) => FailedOperation::WriteCheckpoint,
            Self::ReplicatePartition(_) => FailedOperation::ReplicatePartition,
        }
    }

    fn resource(&self) -> String {
        match self {
            Self::CreateInternalTopic(name) | Self::WriteCheckpoint(name) => name.clone(),
            Self::LoadCoordinator(partition) | Self::ReplicatePartition(partition) => partition.to_string(),
            _ => String::new(),
        }
    }

    /// How long a failure counts without another attempt. `None` if the operation is not retried before the next
    /// leader election, so that a single failure persists.
    fn expiry_ms(&self) -> Option<u64> {
        match self {
            Self::LoadCoordinator(_) => None,
            // These are attempted rarely, or only for a client, which may give up before an operator investigates.
            Self::CreateInternalTopic(_) | Self::WriteMetadataSnapshot | Self::WriteCheckpoint(_) => Some(300_000),
            _ => Some(30_000),
        }
    }
}

/// Why an attempt failed.
#[derive(Debug)]
pub struct Cause {
    error: ErrorCode,
    message: Option<String>,
    /// The requested replication factor, if the cluster had fewer brokers than that.
    replication_factor: Option<i16>,
}

impl Cause {
    pub fn new(error: ErrorCode, message: &impl ToString) -> Self {
        Self { message: Some(message.to_string().chars().take(MESSAGE_CHARS_MAX).collect()), ..error.into() }
    }

    pub fn storage(error: &impl ToString) -> Self {
        Self::new(ErrorCode::KAFKA_STORAGE_ERROR, error)
    }
}

impl From<ErrorCode> for Cause {
    fn from(error: ErrorCode) -> Self {
        Self { error, message: None, replication_factor: None }
    }
}

/// Consecutive failures of one operation.
#[derive(Debug)]
struct Streak {
    first: Monotonic,
    last: Monotonic,
    attempts: u64,
    cause: Cause,
}

impl Streak {
    fn is_expired(&self, operation: &Operation, now: Monotonic) -> bool {
        operation.expiry_ms().is_some_and(|ms| self.last.plus_ms(ms) <= now)
    }

    fn is_persistent(&self, operation: &Operation, now: Monotonic) -> bool {
        let recurs = self.attempts >= ATTEMPTS_MIN && self.first.plus_ms(SPAN_MIN_MS) <= self.last;
        (recurs || operation.expiry_ms().is_none()) && self.first.plus_ms(GRACE_MS) <= now
    }

    /// Whether the metadata shows that the cause is gone. There may be no further attempt that would show it.
    fn is_resolved(&self, operation: &Operation, image: &Image, node: BrokerId) -> bool {
        match operation {
            Operation::CreateInternalTopic(name) => {
                image.topics.by_name(name).is_some()
                    || self.cause.replication_factor.is_some_and(|factor| has_brokers_for(image, factor))
            }
            Operation::LoadCoordinator(TopicPartition { topic, partition }) => {
                image.topics.by_name(topic).and_then(|topic| topic.partitions.get(partition)?.leader) != Some(node)
            }
            _ => false,
        }
    }

    fn report(&self, operation: &Operation, image: &Image, now: Monotonic) -> RecurringFailure {
        let (resource, replication_factor) = (operation.resource(), self.cause.replication_factor);
        let age_ms = |at| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX);
        RecurringFailure {
            operation: operation.kind(),
            partition: match operation {
                Operation::LoadCoordinator(name) | Operation::ReplicatePartition(name) => Some(name.clone()),
                _ => None,
            },
            error: self.cause.error,
            message: self.cause.message.clone(),
            config: replication_factor.and(replication_factor_config(&resource)).map(str::to_owned),
            replication_factor,
            available_brokers: replication_factor.map(|_| image.cluster.brokers.len()),
            attempts: self.attempts,
            duration_ms: age_ms(self.first),
            last_attempt_age_ms: age_ms(self.last),
            resource,
        }
    }
}

/// Fenced brokers count, because the controller also places replicas on them.
pub(crate) fn has_brokers_for(image: &Image, replication_factor: i16) -> bool {
    usize::try_from(replication_factor).unwrap_or(0) <= image.cluster.brokers.len()
}

/// The other internal topics adapt their replication factor to the size of the cluster.
fn replication_factor_config(topic: &str) -> Option<&'static str> {
    match topic {
        CONSUMER_OFFSETS => Some("offsets.topic.replication.factor"),
        TRANSACTION_STATE => Some("transaction.state.log.replication.factor"),
        SHARE_GROUP_STATE => Some("share.coordinator.state.topic.replication.factor"),
        _ => None,
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct FailureTracker(Mutex<SortedMap<Operation, Streak>>);

impl FailureTracker {
    pub fn record_failure(&self, operation: Operation, cause: Cause, now: Monotonic) {
        let mut streaks = self.0.lock();
        streaks.retain(|operation, streak| !streak.is_expired(operation, now));
        if let Some(streak) = streaks.get_mut(&operation) {
            (streak.last, streak.attempts, streak.cause) = (now, streak.attempts + 1, cause);
        } else if streaks.keys().filter(|other| other.kind() == operation.kind()).count() < ENTRIES_PER_KIND_MAX {
            streaks.insert(operation, Streak { first: now, last: now, attempts: 1, cause });
        }
    }

    /// Records that an operation has succeeded, or is no longer needed.
    pub fn clear(&self, operation: &Operation) {
        self.0.lock().remove(operation);
    }

    /// Records an attempt to create an internal topic. `excessive_factor` is the requested replication factor, if the
    /// cluster has fewer brokers than that.
    pub fn record_creation(&self, result: &CreatableTopicResult<'_>, excessive_factor: Option<i16>, now: Monotonic) {
        let operation = Operation::CreateInternalTopic(result.name.to_string());
        match result.error_code {
            ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS => self.clear(&operation),
            ErrorCode::NOT_CONTROLLER | ErrorCode::REQUEST_TIMED_OUT => {}
            error => {
                let cause = result.error_message.as_ref().map_or(error.into(), |message| Cause::new(error, message));
                let replication_factor = excessive_factor.filter(|_| error == ErrorCode::INVALID_REPLICATION_FACTOR);
                self.record_failure(operation, Cause { replication_factor, ..cause }, now);
            }
        }
    }

    /// The failures that have persisted on `node`, and whose cause is not known to be gone.
    #[must_use]
    pub fn report(&self, image: &Image, node: BrokerId, now: Monotonic) -> Vec<RecurringFailure> {
        let mut streaks = self.0.lock();
        streaks.retain(|operation, streak| {
            !streak.is_expired(operation, now) && !streak.is_resolved(operation, image, node)
        });
        let persistent = streaks.iter().filter(|(operation, streak)| streak.is_persistent(operation, now));
        persistent.map(|(operation, streak)| streak.report(operation, image, now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Monotonic {
        Monotonic::default().plus_ms(second * 1000)
    }

    fn fail(tracker: &FailureTracker, operation: &Operation, seconds: &[u64]) {
        for second in seconds {
            tracker.record_failure(operation.clone(), Cause::storage(&"é".repeat(1000)), at(*second));
        }
    }

    fn report(tracker: &FailureTracker, second: u64) -> Vec<RecurringFailure> {
        tracker.report(&Image::default(), BrokerId(1), at(second))
    }

    #[test]
    fn only_persistent_failures_are_reported() {
        let cases: [(&str, &[u64], u64, usize); 6] = [
            ("recurring", &[0, 1, 3], 10, 1),
            ("within the grace period", &[0, 1, 3], 9, 0),
            ("a short burst", &[0, 0, 1, 1, 2], 10, 0),
            ("too few attempts", &[0, 9], 10, 0),
            ("expired", &[0, 1, 3], 33, 0),
            ("unrelated incidents", &[0, 100, 200], 210, 0),
        ];
        for (case, seconds, now, expected) in cases {
            let tracker = FailureTracker::default();
            fail(&tracker, &Operation::AlterPartition, seconds);
            assert_eq!(report(&tracker, now).len(), expected, "{case}");
        }
    }

    #[test]
    fn a_success_ends_the_streak() {
        let tracker = FailureTracker::default();
        fail(&tracker, &Operation::AlterPartition, &[0, 5, 10]);
        tracker.clear(&Operation::AlterPartition);
        fail(&tracker, &Operation::AlterPartition, &[12]);
        assert_eq!(report(&tracker, 25), []);
    }

    #[test]
    fn many_failures_of_one_kind_are_bounded_and_hide_no_other_kind() {
        let tracker = FailureTracker::default();
        for partition in 0..100 {
            fail(&tracker, &Operation::ReplicatePartition(TopicPartition { topic: "t".into(), partition }), &[0, 1, 3]);
        }
        fail(&tracker, &Operation::AllocateProducerIds, &[3, 5, 10]);
        let failures = report(&tracker, 20);
        assert_eq!(failures.len(), ENTRIES_PER_KIND_MAX + 1);
        assert_eq!(failures[0].operation, FailedOperation::AllocateProducerIds);
        assert_eq!(failures[0].message, Some("é".repeat(MESSAGE_CHARS_MAX)));
    }
}
