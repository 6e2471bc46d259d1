//! Stalled followers and recurring failures.

use metadata::topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE};
use protocol::status::{FailedOperation, RecurringFailure};
use tools_common::human;

use super::{counted, name, partitions};
use crate::{
    Part, Sentence,
    problems::operations::{OperationProblem, OperationRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &OperationProblem) -> (Sentence, Sentence) {
    match problem {
        OperationProblem::FollowerStalled { follower, leaders, partitions: count, topics, stalled_ms } => {
            let affected = say!["affected topics include ", Part::Topics(topics.clone())];
            let time = human::duration(*stalled_ms);
            (
                say!["writes with acks=all are blocked in ", partitions(*count)].then_if(!topics.is_empty(), affected),
                say![*follower, " is still in the ISR, but has not fetched from ", leaders, " for ", time],
            )
        }
        OperationProblem::RecurringFailure { nodes, oldest, other_resources } => {
            let resource = match other_resources {
                0 => say![name(&oldest.resource)],
                more => say![name(&oldest.resource), format!(" and {more} more")],
            };
            (say![nodes, " cannot ", operation(oldest, resource)], cause(oldest))
        }
    }
}

/// What fails, and what that means for clients.
fn operation(failure: &RecurringFailure, resource: Sentence) -> Sentence {
    match failure.operation {
        FailedOperation::CreateInternalTopic => say!["create ", resource].then(match failure.resource.as_str() {
            CONSUMER_OFFSETS => "consumers cannot join groups or commit offsets",
            TRANSACTION_STATE => "transactional producers cannot start",
            SHARE_GROUP_STATE => "share groups cannot consume",
            REMOTE_LOG_METADATA => "tiered storage cannot upload segments",
            _ => "requests that need this internal topic fail",
        }),
        FailedOperation::LoadCoordinator => say!["load the coordinator state in ", resource]
            .then("the groups or transactions stored there are unavailable"),
        FailedOperation::AllocateProducerIds => {
            say!["allocate producer IDs"].then("new idempotent and transactional producers may fail to start")
        }
        FailedOperation::AlterPartition => say!["shrink or expand the ISR of some partitions"],
        FailedOperation::AssignReplicasToDirs => say!["report log directory assignments to the controller"],
        FailedOperation::WriteMetadataSnapshot => {
            say!["write a metadata snapshot"].then("the metadata log keeps growing")
        }
        FailedOperation::WriteCheckpoint => say!["write checkpoints in ", resource],
        FailedOperation::ReplicatePartition => say!["replicate ", resource],
        FailedOperation::Unknown => say!["complete an internal operation"],
    }
}

fn cause(failure: &RecurringFailure) -> Sentence {
    let RecurringFailure { config, replication_factor, available_brokers, error, message, .. } = failure;
    let (attempts, time) = (human::counted(failure.attempts as i64, "attempt"), human::duration(failure.duration_ms));
    let failed = format!("{attempts} in {time} failed with {error}");
    match (config, replication_factor.zip(*available_brokers), message) {
        // The count includes cordoned brokers, so it does not always explain the error.
        (Some(config), Some((factor, available)), _) if i64::from(factor) > available as i64 => {
            let brokers = counted(available, "broker");
            say![name(config), format!(" is {factor}, but the cluster has only {brokers}")].then(failed)
        }
        (.., Some(message)) => say![failed, ": ", name(message.trim_end_matches('.'))],
        (.., None) => say![failed],
    }
}

pub(super) fn advise(remedy: &OperationRemedy) -> Sentence {
    match remedy {
        OperationRemedy::CheckFollower { follower, leaders } => {
            say!["check the network from ", *follower, " to ", leaders, ", and the follower's disks and server log"]
                .then(
                    "after replica.lag.time.max.ms, the follower is removed from the ISR, and writes resume if \
                 min.insync.replicas is still met",
                )
        }
        OperationRemedy::RestoreBrokers { needed } => {
            say!["start or uncordon brokers until the cluster has ", counted(*needed, "available broker")]
        }
        OperationRemedy::AddBrokersOrLowerFactor { config, needed, registered } => {
            say!["start ", counted(needed.saturating_sub(*registered), "more broker")].then(format!(
                "if the cluster is meant to be this small, set `{config}={registered}` in the configuration of every \
                 broker instead, and restart them"
            ))
        }
        OperationRemedy::ReadServerLog { nodes, config } => {
            let check = config.as_ref().map(|config| say!["check ", name(config)]).unwrap_or_default();
            check
                .then(say!["find the cause in the server log of ", nodes])
                .then("the operation is retried automatically")
        }
    }
}
