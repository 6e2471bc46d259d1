//! Cordons brokers and moves all their replicas to the other brokers.

use std::time::Duration;

use client::{Admin, admin::AdminError};
use health::{Faults, holes, log_faults::partition_of};
use metadata::balance::{
    Plan as Moves, Role,
    batch::LEADERS_MAX,
    drain::{Refusal, drain},
};
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, TopicPartition},
};
use tools_common::{Change, Error, Fingerprint, Plan, Progress, Value};

use super::{
    Estimate, Event, Moved, ReassignmentGuard, Warning, cordon,
    executor::{Executor, Goal},
    min_racks,
    poll::run_planner,
    snapshot::Snapshot,
    text::abridged,
    throttle::Throttle,
    warn, with_acls,
    write_rates::WriteRates,
};

/// Lets brokers serve clients between two batches of leader changes.
const LEADER_BATCH_PAUSE: Duration = Duration::from_millis(100);

/// The goal of empty, cordoned brokers.
pub struct DrainPlan {
    pub(super) brokers: Vec<BrokerId>,
    snapshot: Snapshot,
    write_rates: WriteRates,
    pub(super) moves: Moves,
    throttle: Throttle,
}

/// Partitions would span fewer racks, which needs the user's consent.
#[derive(Clone, Copy, Debug)]
pub struct RackLoss {
    pub partitions: usize,
}

#[derive(Debug)]
pub struct Drained {
    pub brokers: Vec<BrokerId>,
    pub is_any_running: bool,
    pub moved: Moved,
}

impl DrainPlan {
    /// Without a `rate`, the configured throttle is kept.
    pub async fn new(
        admin: &Admin,
        brokers: Vec<BrokerId>,
        rate: Option<u64>,
        progress: &dyn Progress<Event>,
    ) -> Result<Self, Error> {
        with_acls(async {
            let mut snapshot = Snapshot::fetch(admin, &brokers).await?;
            if let Some(unknown) = brokers.iter().find(|id| !snapshot.cluster.brokers.contains_key(*id)) {
                return Err(ReassignmentGuard::UnknownBroker(*unknown).into());
            }
            warn(progress, snapshot.down_warnings(&SortedSet::new(), None));
            warn(progress, snapshot.unopened_warning());
            let faults = Faults::of(admin, &snapshot.up).await;
            warn(progress, remote_storage_warning(&faults));
            warn(progress, unrepaired_warning(&faults, &snapshot, &brokers));
            let write_rates = WriteRates::fetch(admin, &snapshot, progress).await?;
            write_rates.add_to(&mut snapshot.cluster);
            let (snapshot, moves) = run_planner(snapshot, plan_drain).await;
            let moves = moves?;
            min_racks::check(admin, &snapshot.cluster, &moves).await?;
            let throttle = Throttle::between_brokers(admin, rate, &moves).await?;
            Ok(Self { brokers, snapshot, write_rates, moves, throttle })
        })
        .await
    }

    #[must_use]
    pub fn estimate(&self) -> Estimate {
        Estimate::between_brokers(&self.moves, &self.snapshot.cluster, self.throttle.rate)
    }

    #[must_use]
    pub fn rack_loss(&self) -> Option<RackLoss> {
        let partitions = self.moves.with_fewer_racks(&self.snapshot.cluster);
        (partitions > 0).then_some(RackLoss { partitions })
    }

    #[must_use]
    pub fn throttle_warning(&self) -> Option<Warning> {
        self.throttle.too_low_warning(&self.moves, &self.snapshot.cluster)
    }

    /// Reruns the guards on a new snapshot, since the user may have taken a long time to confirm.
    async fn revalidate(&self, admin: &Admin) -> Result<Snapshot, Error> {
        let mut current = Snapshot::fetch(admin, &self.brokers).await?;
        self.write_rates.add_to(&mut current.cluster);
        let (current, moves) = run_planner(current, plan_drain).await;
        if moves?.with_fewer_racks(&current.cluster) > 0 && self.rack_loss().is_none() {
            return Err(Error::stale_plan("partitions would now span fewer racks than the plan showed"));
        }
        Ok(current)
    }

    /// Fails if brokers were added or removed since the plan was made.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        Snapshot::fetch(admin, &self.brokers).await?.check_same_brokers(&self.snapshot)
    }
}

impl Plan for DrainPlan {
    type Warning = Warning;
    type Event = Event;
    type Outcome = Drained;

    fn changes(&self) -> Vec<Change> {
        let change = |id: &BrokerId| {
            let replicas = self.snapshot.replica_counts.get(id).map_or(0, |count| *count as i64);
            Change::new(format!("Replicas on broker {id}"), Value::Count(replicas), Value::Count(0))
        };
        self.brokers.iter().map(change).collect()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.rack_loss().map(Warning::RackLoss).into_iter().chain(self.throttle_warning()).collect()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.snapshot.topology(), self.throttle.rate, self.rack_loss().is_some()))
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<Drained, Error> {
        with_acls(async {
            let current = self.revalidate(admin).await?;
            let Self { brokers, snapshot, write_rates, throttle, .. } = self;
            let mut executor = Executor::new(admin, &snapshot, Goal::Drain(&brokers), progress);
            executor.throttle(&throttle, write_rates, &current.up).await?;
            // Demote before cordoning, because Kafka rejects an assignment that includes a cordoned broker.
            let current = demote(&mut executor, current).await?;
            for &id in brokers.iter().filter(|id| !current.cordoned.contains(*id)) {
                match cordon::cordon_broker(admin, id).await {
                    Err(AdminError::Refused(error)) => progress.report(Warning::BrokerNotCordoned(id, error).into()),
                    result => result?,
                }
            }
            let moved = executor.run().await?;
            // The brokers are empty by now, so the drain has succeeded either way.
            if let Err(error) = promote_replacements(admin, formerly_led(&current, &brokers), progress).await {
                progress.report(Warning::LeadersUneven(error).into());
            }
            Ok(Drained { is_any_running: brokers.iter().any(|id| current.up.contains(id)), brokers, moved })
        })
        .await
    }
}

/// If too few brokers would remain, the error lists the affected topics and the brokers that are down.
pub(super) fn plan_drain(snapshot: &Snapshot) -> Result<Moves, Error> {
    let cluster = &snapshot.cluster;
    let (cause, replicas, left) = match drain(cluster) {
        Err(cause @ Refusal::TooFewBrokers { replicas, left, .. }) => (cause, replicas, left),
        moves => return Ok(moves?),
    };
    let with = |role| cluster.brokers.iter().filter(move |(_, broker)| broker.role == role).map(|(id, _)| id);
    let affected = cluster.partitions.iter().filter(|(_, one)| {
        let candidates = with(Role::Open).filter(|id| !one.replicas.contains(id)).count();
        !one.stays && candidates < with(Role::Drained).filter(|id| one.replicas.contains(id)).count()
    });
    let mut topics = affected.map(|(name, _)| name.topic.as_str()).collect::<Vec<_>>();
    topics.dedup();
    let down = snapshot.down().difference(&snapshot.up).copied().collect::<Vec<_>>();
    let missing = replicas.saturating_sub(left + down.len());
    let error = match down.is_empty() {
        true => Error::from(cause),
        false => ReassignmentGuard::TooFewLiveBrokers { cause, down, missing }.into(),
    };
    Err(error.prefixed(format!("cannot move {}", abridged(&topics))))
}

/// A new replica of a tiered topic copies only the leader's local log, and needs remote storage for the rest.
fn remote_storage_warning(faults: &Faults) -> Option<Warning> {
    let stores = &faults.stores;
    let (&broker, failure) = stores.iter().next()?;
    Some(Warning::RemoteStorageFailing { broker, other_brokers: stores.len() - 1, reason: failure.reason.clone() })
}

/// A drained replica is deleted only once its replacement has the whole log, so no repair loses its source. The user
/// must not take the disk away before then.
fn unrepaired_warning(faults: &Faults, snapshot: &Snapshot, drained: &[BrokerId]) -> Option<Warning> {
    let is_drained = |name: &TopicPartition| {
        snapshot.cluster.partitions.get(name).is_some_and(|one| one.replicas.iter().any(|id| drained.contains(id)))
    };
    let of_others = faults.all().filter(|(id, fault)| !drained.contains(id) && !holes::is_lost(fault));
    let names = of_others.map(|(_, fault)| partition_of(fault)).filter(is_drained).collect::<SortedSet<_>>();
    (!names.is_empty()).then(|| Warning::Unrepaired(names.into_iter().collect()))
}

/// Reorders replicas so that no drained broker is a preferred leader.
async fn demote(executor: &mut Executor<'_>, snapshot: Snapshot) -> Result<Snapshot, Error> {
    let (snapshot, mut moves) = run_planner(snapshot, |snapshot| snapshot.cluster.without_drained_leaders()).await;
    moves.changes.retain(|_, change| !change.from.iter().any(|id| snapshot.cordoned.contains(id)));
    let mut assignments = moves.changes.into_iter().map(|(name, change)| (name, change.to)).peekable();
    while assignments.peek().is_some() {
        executor.submit(&snapshot.cluster, assignments.by_ref().take(LEADERS_MAX).collect()).await?;
        tokio::time::sleep(LEADER_BATCH_PAUSE).await;
    }
    Ok(snapshot)
}

/// The partitions that the brokers led. An interrupted run has already demoted a cordoned broker, so any of that
/// broker's partitions may be among them.
fn formerly_led(snapshot: &Snapshot, brokers: &[BrokerId]) -> SortedSet<TopicPartition> {
    let is_resumed = |id: &BrokerId| brokers.contains(id) && snapshot.cordoned.contains(id);
    let led = snapshot.cluster.partitions.iter().filter(|(_, one)| {
        one.replicas.first().is_some_and(|id| brokers.contains(id)) || one.replicas.iter().any(is_resumed)
    });
    led.map(|(name, _)| name.clone()).collect()
}

/// Passes leadership to the new replicas, or the interim leaders would keep it all.
async fn promote_replacements(
    admin: &Admin,
    partitions: SortedSet<TopicPartition>,
    progress: &dyn Progress<Event>,
) -> Result<(), Error> {
    let snapshot = Snapshot::fetch(admin, &[]).await?;
    let (snapshot, moves) = run_planner(snapshot, move |snapshot| snapshot.cluster.with_successors(&partitions)).await;
    if !moves.changes.is_empty() {
        Executor::new(admin, &snapshot, Goal::Fixed(&moves), progress).run().await?;
    }
    Ok(())
}
