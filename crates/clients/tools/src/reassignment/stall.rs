//! Diagnoses stalled reassignments, and reports each cause once.

use std::time::Duration;

use metadata::balance::Role;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;

use super::{Exclusion, Warning, snapshot::Snapshot};

/// Leader elections and ISR changes cause shorter stalls, which resolve themselves.
const REPORT_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum StallCause {
    #[error("broker {0} cannot open the log (see its server log)")]
    UnopenedLog(BrokerId),
    /// A killed broker is first unreachable and then fenced. One cause covers both, so it is reported once.
    #[error("broker {0} is down or unreachable")]
    BrokerDown(BrokerId),
    #[error("broker {0} {1}")]
    BrokerExcluded(BrokerId, Exclusion),
    #[error("broker {0} is not in sync")]
    OutOfSync(BrokerId),
    #[error(
        "the leader, broker {0}, has corrupt, missing or unusable files. Run `milena cluster describe` for next steps"
    )]
    CorruptLeader(BrokerId),
    #[error("the throttle is 0; raise it with --max")]
    ZeroThrottle,
    #[error("there is no leader to replicate from")]
    NoLeader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stall {
    pub cause: StallCause,
    /// Only copies time out. A reassignment that just removes replicas waits for the ISR indefinitely.
    pub is_copy: bool,
}

/// When each stall was first seen; `None` once it has been reported.
#[derive(Default)]
pub(super) struct StallReporter(SortedMap<Stall, Option<Instant>>);

impl StallReporter {
    /// Takes all current stalls, and returns warnings for those that have now lasted long enough.
    pub(super) fn update(&mut self, stalls: Vec<(&TopicPartition, Stall)>, now: Instant) -> Vec<Warning> {
        let mut grouped = SortedMap::<Stall, Vec<TopicPartition>>::new();
        for (name, stall) in stalls {
            grouped.entry(stall).or_default().push(name.clone());
        }
        self.0.retain(|stall, _| grouped.contains_key(stall));
        let due = grouped.into_iter().filter(|(stall, _)| {
            self.0.entry(*stall).or_insert(Some(now)).take_if(|since| now - *since >= REPORT_AFTER).is_some()
        });
        due.map(|(stall, partitions)| Warning::Stalled { stall, partitions }).collect()
    }
}

/// Why an active reassignment cannot progress, if the snapshot shows a reason.
pub(super) fn diagnose(snapshot: &Snapshot, name: &TopicPartition, rate: u64) -> Option<Stall> {
    let partition = snapshot.cluster.partitions.get(name)?;
    let is_copy = !partition.arriving.is_empty();
    let down = |id: &BrokerId| {
        let is_down = snapshot.cluster.brokers.get(id).is_none_or(|broker| broker.role == Role::Down);
        is_down.then(|| match snapshot.excluded.get(id).filter(|_| snapshot.up.contains(id)) {
            Some(exclusion) => StallCause::BrokerExcluded(*id, *exclusion),
            None => StallCause::BrokerDown(*id),
        })
    };
    let cause = if partition.leader.is_none() {
        StallCause::NoLeader
    } else if let Some(id) = snapshot.unopened.get(name) {
        StallCause::UnopenedLog(*id)
    } else if is_copy {
        partition.arriving.iter().find_map(|(id, _)| down(id)).or((rate == 0).then_some(StallCause::ZeroThrottle))?
    } else {
        let lagging = partition.replicas.iter().find(|id| !partition.in_sync.contains(id))?;
        down(lagging).unwrap_or(StallCause::OutOfSync(*lagging))
    };
    Some(Stall { cause, is_copy })
}
