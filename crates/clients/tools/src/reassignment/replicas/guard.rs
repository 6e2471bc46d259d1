//! Why a change of a topic's replicas is rejected or risky.

use health::{NewLeaderWarning, Unverified, log_faults::SEE_DESCRIBE};
use protocol::types::{BrokerId, TopicPartition};
use tools_common::{Guard, human::ranges};

use crate::reassignment::{
    ReassignmentGuard,
    text::{counted, size},
};

const SEE_REMEDY: &str = "run `milena cluster describe` for next steps";

/// Its message follows the topic's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicasGuard {
    #[error("the topic just changed; run the command again")]
    TopicChanged,
    #[error(
        "partition {0} is already being reassigned; wait for that to finish, or run `milena cluster balance --stop`"
    )]
    BeingReassigned(i32),
    #[error("partition {0} has no leader; {SEE_REMEDY}")]
    Offline(i32),
    #[error(
        "{} would be below min.insync.replicas={min_isr}; lower that first",
        counted(*.replicas, "replica")
    )]
    BelowMinIsr { replicas: usize, min_isr: usize },
    #[error("replication factor {factor} is too high: only {} can accept new replicas", counted(*.available, "broker"))]
    TooFewBrokers { factor: usize, available: usize },
    #[error("no other broker has enough free disk space for partition {partition} ({})", size(*.bytes))]
    NoSpace { partition: i32, bytes: u64 },
    #[error("broker {0} is specified twice")]
    DuplicateBroker(BrokerId),
    #[error("{}", ReassignmentGuard::UnknownBroker(*.0))]
    UnknownBroker(BrokerId),
    #[error("broker {0} is cordoned; uncordon it with `milena cluster drain {0} --undo`")]
    BrokerCordoned(BrokerId),
    #[error("broker {broker} is down, so the reassignment of partition {partition} cannot complete")]
    BrokerDown { broker: BrokerId, partition: i32 },
    #[error(
        "broker {broker} is not in sync, so the reassignment of partition {partition} cannot complete; {SEE_REMEDY}"
    )]
    BrokerOutOfSync { broker: BrokerId, partition: i32 },
    #[error("partition {partition} requires {}, but broker {broker} has {} available", size(*.bytes), size(*.free))]
    BrokerFull { broker: BrokerId, partition: i32, bytes: u64, free: u64 },
    #[error("broker {broker} is not in sync, so it cannot lead partition {partition} now")]
    LeaderOutOfSync { broker: BrokerId, partition: i32 },
    #[error("broker {leader} cannot open the log of {partition}; {SEE_REMEDY}")]
    UnopenedLog { leader: BrokerId, partition: TopicPartition },
    #[error(
        "all remaining replicas of {0} would be missing records or unable to open their logs, and a removed replica \
         may have the only intact copy; {SEE_REMEDY}"
    )]
    OnlyCorruptReplicasRemain(TopicPartition),
    #[error(
        "a repair of partition {partition} is waiting for broker {broker}, which may have the only intact copy of \
         some records; start that broker, or give them up with `--partition {partition} --brokers IDS --force`"
    )]
    AwaitedByRepair { broker: BrokerId, partition: i32 },
}

impl Guard for ReplicasGuard {}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicasWarning {
    #[error("{} will have replicas that share a rack, while another rack has none", counted(*.partitions, "partition"))]
    SharedRack { partitions: usize },
    #[error("with one replica, a single disk failure loses records")]
    SingleReplica,
    #[error("with one replica, a single disk failure loses the cluster state in this topic")]
    SingleInternalReplica,
    #[error("with min.insync.replicas={min_isr}, writes with acks=all require every replica")]
    NoSpareReplica { min_isr: usize },
    #[error(
        "in partition {}, the replica on broker {broker} is kept, but is missing records or cannot open its log; \
         {SEE_DESCRIBE}",
        ranges(.partitions)
    )]
    KeepsCorrupt { broker: BrokerId, partitions: Vec<i32> },
    #[error(
        "in partition {}, the replica on broker {broker} is kept, but its disk is full, so writes may fail; \
         {SEE_DESCRIBE}",
        ranges(.partitions)
    )]
    KeepsFullDisk { broker: BrokerId, partitions: Vec<i32> },
    #[error(
        "in partition {}, no remaining replica is known to be intact, so the removed replicas may have the only copy \
         of some records; {reason}",
        ranges(.partitions)
    )]
    Unverified { partitions: Vec<i32>, reason: Unverified },
    /// The replicas change, but the leader does not.
    #[error("{0}")]
    NoElection(ReplicasGuard),
    /// The new leader's log is corrupt or unverified.
    #[error("{0}")]
    NewLeaderLog(NewLeaderWarning),
}
