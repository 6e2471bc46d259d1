//! Problems of applications: their groups and transactions.

use protocol::types::{ProducerId, Timestamp, TopicPartition};

use super::{Kind, Severity};
use crate::{Arrivals, ClusterSnapshot, LostRecords, SlowGroup, Uncommitted, beyond_end::BeyondEnd};

/// A problem with a transaction, or with at least one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientProblem {
    TransactionOpen {
        id: String,
        producer_id: ProducerId,
        started: Timestamp,
        age_ms: u64,
        blocked_groups: Vec<String>,
    },
    Lagging {
        groups: Vec<String>,
        consumers: Consumers,
        overdue_ms: i64,
    },
    NoCommits {
        groups: Vec<Uncommitted>,
        arrivals: Arrivals,
        overdue_ms: i64,
    },
    DeletedUnread {
        groups: Vec<LostRecords>,
        is_running: bool,
    },
    DeliveryLimitReached(Vec<LostRecords>),
    OffsetsBeyondEnd(Vec<BeyondEnd>),
    /// Groups with lag whose consumers are known to have stopped.
    Abandoned(Vec<String>),
    /// Groups with lag and no members, which may still be in use.
    WithoutMembers(Vec<String>),
}

/// What consumes on behalf of a lagging group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consumers {
    RebalancingMembers,
    StableMembers,
    /// Consumers that use `assign()`.
    Standalone,
    TableWriter,
}

/// What to do about a [`ClientProblem`]. A single group stands as the example for all affected ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientRemedy {
    TerminateTransaction { id: String },
    CheckMembers { group: String },
    CheckStandaloneConsumer { group: String },
    StartTableWriter { group: String },
    ResetUncommitted { group: Uncommitted, has_others: bool },
    AwaitFirstRecord { group: String },
    ExtendRetention,
    InspectDroppedRecords { group: String },
    ResetBeyondEnd { first: BeyondEnd, others: usize },
    StartOrDelete { groups: Vec<String> },
    WatchOffsets { group: String },
}

impl ClientProblem {
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::TransactionOpen { .. } => Kind::TransactionOpen,
            Self::Lagging { .. } => Kind::GroupsBehind,
            Self::NoCommits { .. } => Kind::GroupsWithoutCommits,
            Self::DeletedUnread { .. } => Kind::RecordsMissed,
            Self::DeliveryLimitReached(_) => Kind::DeliveryLimitReached,
            Self::OffsetsBeyondEnd(_) => Kind::OffsetsBeyondEnd,
            Self::Abandoned(_) => Kind::GroupsAbandoned,
            Self::WithoutMembers(_) => Kind::GroupsWithoutMembers,
        }
    }

    pub(crate) fn severity(&self) -> Severity {
        match self {
            Self::TransactionOpen { .. }
            | Self::Lagging { .. }
            | Self::NoCommits { arrivals: Arrivals::SinceAssignment, .. }
            | Self::DeletedUnread { is_running: true, .. }
            | Self::OffsetsBeyondEnd(_) => Severity::AtRisk,
            Self::NoCommits { .. }
            | Self::DeletedUnread { .. }
            | Self::DeliveryLimitReached(_)
            | Self::Abandoned(_)
            | Self::WithoutMembers(_) => Severity::Note,
        }
    }

    pub(crate) fn since(&self) -> Option<Timestamp> {
        match self {
            Self::TransactionOpen { started, .. } => Some(*started),
            _ => None,
        }
    }

    #[must_use]
    pub fn remedies(&self) -> Vec<ClientRemedy> {
        self.remedy().into_iter().collect()
    }

    fn remedy(&self) -> Option<ClientRemedy> {
        Some(match self {
            Self::TransactionOpen { id, .. } => ClientRemedy::TerminateTransaction { id: id.clone() },
            Self::Lagging { groups, consumers, .. } => {
                let group = groups.first()?.clone();
                match consumers {
                    Consumers::RebalancingMembers | Consumers::StableMembers => ClientRemedy::CheckMembers { group },
                    Consumers::Standalone => ClientRemedy::CheckStandaloneConsumer { group },
                    Consumers::TableWriter => ClientRemedy::StartTableWriter { group },
                }
            }
            Self::NoCommits { groups, arrivals: Arrivals::BeforeAssignment, .. } => {
                ClientRemedy::AwaitFirstRecord { group: groups.first()?.id.clone() }
            }
            Self::NoCommits { groups, .. } => {
                ClientRemedy::ResetUncommitted { group: groups.first()?.clone(), has_others: groups.len() > 1 }
            }
            Self::DeletedUnread { .. } => ClientRemedy::ExtendRetention,
            Self::DeliveryLimitReached(groups) => {
                ClientRemedy::InspectDroppedRecords { group: groups.first()?.id.clone() }
            }
            Self::OffsetsBeyondEnd(all) => {
                ClientRemedy::ResetBeyondEnd { first: all.first()?.clone(), others: all.len() - 1 }
            }
            Self::Abandoned(groups) => ClientRemedy::StartOrDelete { groups: groups.clone() },
            Self::WithoutMembers(groups) => ClientRemedy::WatchOffsets { group: groups.first()?.clone() },
        })
    }
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<ClientProblem> {
    let (found, overdue_ms) = (&snapshot.groups, snapshot.overdue_ms);
    let mut all = open_transactions(snapshot).collect::<Vec<_>>();
    all.extend(lagging(snapshot));
    for arrivals in [Arrivals::SinceAssignment, Arrivals::Unknown, Arrivals::BeforeAssignment] {
        let groups = non_empty(found.uncommitted.iter().filter(|group| group.arrivals == arrivals));
        all.extend(groups.map(|groups| ClientProblem::NoCommits { groups, arrivals, overdue_ms }));
    }
    for is_running in [true, false] {
        let groups = non_empty(found.missed.iter().filter(|group| group.is_running == is_running));
        all.extend(groups.map(|groups| ClientProblem::DeletedUnread { groups, is_running }));
    }
    all.extend(non_empty(&found.dropped).map(ClientProblem::DeliveryLimitReached));
    all.extend(non_empty(&found.ahead).map(ClientProblem::OffsetsBeyondEnd));
    all.extend(non_empty(&found.abandoned).map(ClientProblem::Abandoned));
    all.extend(non_empty(&found.without_members).map(ClientProblem::WithoutMembers));
    all
}

fn non_empty<'a, T: Clone + 'a>(items: impl IntoIterator<Item = &'a T>) -> Option<Vec<T>> {
    let items = items.into_iter().cloned().collect::<Vec<_>>();
    (!items.is_empty()).then_some(items)
}

fn open_transactions(snapshot: &ClusterSnapshot) -> impl Iterator<Item = ClientProblem> {
    snapshot.transactions.iter().filter_map(|transaction| {
        let started = transaction.started?;
        let is_blocked = |group: &&SlowGroup| group.partitions.iter().any(|name| transaction.partitions.contains(name));
        Some(ClientProblem::TransactionOpen {
            id: transaction.id.clone(),
            producer_id: transaction.producer_id,
            started,
            age_ms: snapshot.taken_at.0.abs_diff(started.0),
            blocked_groups: snapshot.groups.slow.iter().filter(is_blocked).map(|group| group.id.clone()).collect(),
        })
    })
}

/// Groups that wait for an offline partition or an open transaction are reported with that problem instead.
fn lagging(snapshot: &ClusterSnapshot) -> Vec<ClientProblem> {
    let offline = snapshot.offline();
    let is_blocked = |name: &TopicPartition| {
        offline.contains(name) || snapshot.transactions.iter().any(|transaction| transaction.partitions.contains(name))
    };
    let slow = snapshot.groups.slow.iter().filter(|group| !group.partitions.iter().any(is_blocked));
    let slow = slow.map(|group| match group.state.as_str() {
        _ if group.is_standalone => (Consumers::Standalone, &group.id),
        "Stable" => (Consumers::StableMembers, &group.id),
        _ => (Consumers::RebalancingMembers, &group.id),
    });
    let slow = slow.chain(snapshot.groups.tables.iter().map(|id| (Consumers::TableWriter, id))).collect::<Vec<_>>();
    let problem = |consumers| {
        let groups = non_empty(slow.iter().filter(|(of, _)| *of == consumers).map(|(_, id)| *id))?;
        Some(ClientProblem::Lagging { groups, consumers, overdue_ms: snapshot.overdue_ms })
    };
    let all = [Consumers::RebalancingMembers, Consumers::StableMembers, Consumers::Standalone, Consumers::TableWriter];
    all.into_iter().filter_map(problem).collect()
}
