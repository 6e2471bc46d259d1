//! Changes a topic's replication factor, or the assignment of one partition.
//!
//! Unlike a balance or drain, the plan is not recomputed: exactly the assignments that it shows are applied.

mod guard;
mod integrity;
mod placement;

use std::time::Duration;

use client::{Admin, admin::ElectionType};
use health::log_faults;
use metadata::balance::{Cluster, Plan as Moves};
use protocol::{
    ErrorCode,
    sorted::SortedSet,
    types::{BrokerId, TopicPartition, Uuid},
};
use tokio::time::Instant;
use tools_common::{Change, Error, Plan, Progress, Resource, ResultExt as _, Value, human, stale};

pub use self::guard::{ReplicasGuard, ReplicasWarning};
use self::integrity::Integrity;
use super::{
    Estimate, Event, ReassignmentGuard, Warning,
    estimate::keeps_coordinators,
    executor::{Executor, Goal},
    snapshot::Snapshot,
    throttle::Throttle,
    warn, with_acls,
    write_rates::WriteRates,
};
use crate::topic::select_one;

#[derive(Clone, Copy, Debug)]
pub enum Wanted<'a> {
    /// The replication factor of every partition.
    Factor(usize),
    /// The replicas of one partition, preferred leader first.
    Brokers {
        partition: i32,
        brokers: &'a [BrokerId],
        /// Whether to remove a broker that is down although a repair is waiting for it.
        force: bool,
    },
}

pub struct ReplicasPlan {
    pub topic: String,
    pub moves: Moves,
    /// The first broker of an explicit assignment, if it is not the leader yet.
    pub election: Option<(TopicPartition, BrokerId)>,
    pub warnings: Vec<ReplicasWarning>,
    pub(super) is_applied: bool,
    topic_id: Uuid,
    min_isr: usize,
    is_forced: bool,
    /// `None` if no assignment changes.
    execution: Option<Execution>,
}

struct Execution {
    snapshot: Snapshot,
    write_rates: WriteRates,
    throttle: Throttle,
}

impl ReplicasPlan {
    /// Without a `rate`, the configured throttle is kept.
    pub async fn new(
        admin: &Admin,
        topic: &str,
        wanted: Wanted<'_>,
        rate: Option<u64>,
        progress: &dyn Progress<Event>,
    ) -> Result<Self, Error> {
        with_acls(async {
            let mut snapshot = Snapshot::fetch(admin, &[]).await?;
            snapshot.unpin_unhealthy();
            let mut plan = Self::place(admin, &snapshot.cluster, topic, wanted).await.inspect_err(|_| {
                let warning = |broker| Warning::BrokerDown { broker, state: snapshot.exclusion(broker), blocked: None };
                warn(progress, snapshot.down().into_iter().map(warning));
            })?;
            warn(progress, snapshot.down_warnings(&SortedSet::new(), Some(&plan.moves)));
            if !plan.moves.changes.is_empty() {
                let write_rates = WriteRates::fetch(admin, &snapshot, progress).await?;
                write_rates.add_to(&mut snapshot.cluster);
                let throttle = Throttle::between_brokers(admin, rate, &plan.moves).await?;
                warn(progress, throttle.too_low_warning(&plan.moves, &snapshot.cluster));
                plan.execution = Some(Execution { snapshot, write_rates, throttle });
            }
            Ok(plan)
        })
        .await
    }

    async fn place(admin: &Admin, cluster: &Cluster, name: &str, wanted: Wanted<'_>) -> Result<Self, Error> {
        let rejected = |guard: ReplicasGuard| Error::from(guard).about(Resource::topic(name));
        let only = if let Wanted::Brokers { partition, .. } = wanted { Some(partition) } else { None };
        let topic = select_one(admin, name, only.as_slice()).await?;
        let min_isr = min_isr(admin, name).await?;
        let names = topic.partitions.iter().map(|one| TopicPartition::new(name, one.index)).collect::<Vec<_>>();
        let integrity = Integrity::fetch(admin, &topic, &integrity::brokers_to_check(cluster, &names, wanted)).await?;
        let moves = placement::plan(cluster, &names, wanted, min_isr, &integrity.defects).map_err(rejected)?;
        super::min_racks::check(admin, cluster, &moves).await?;
        integrity::check_logs_open(admin, cluster, &moves).await.map_err(rejected)?;
        let mut warnings = placement::warnings(cluster, name, &moves, min_isr);
        warnings.extend(integrity.check_remaining_replicas(&moves).map_err(rejected)?);
        let is_forced = matches!(wanted, Wanted::Brokers { force: true, .. });
        if !is_forced {
            integrity.check_awaited_brokers(&moves).map_err(rejected)?;
        }
        let election = match placement::election(cluster, name, wanted) {
            Ok(election) => election,
            Err(guard) if moves.changes.is_empty() => return Err(rejected(guard)),
            Err(guard) => {
                warnings.push(ReplicasWarning::NoElection(guard));
                None
            }
        };
        if let Some((name, id)) = &election {
            let faults = log_faults::of_new_leaders(admin, &[(name, *id)]).await;
            warnings.extend(faults.into_iter().map(ReplicasWarning::NewLeaderLog));
        }
        Ok(Self {
            topic: name.to_owned(),
            moves,
            election,
            warnings,
            is_applied: false,
            topic_id: topic.id,
            min_isr,
            is_forced,
            execution: None,
        })
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.moves.changes.is_empty() && self.election.is_none()
    }

    /// `None` if nothing is copied.
    #[must_use]
    pub fn estimate(&self) -> Option<Estimate> {
        let Execution { snapshot, throttle, .. } = self.execution.as_ref().filter(|_| self.moves.copies() > 0)?;
        Some(match keeps_coordinators(&self.moves, &snapshot.cluster) {
            true => Estimate::single_batch(&self.moves, &snapshot.cluster, throttle.rate),
            false => Estimate::between_brokers(&self.moves, &snapshot.cluster, throttle.rate),
        })
    }

    async fn elect(&self, admin: &Admin) -> Result<(), Error> {
        let Some((partition, broker)) = self.election.clone() else { return Ok(()) };
        let results = admin.repeating(async || admin.elect_leaders(ElectionType::Preferred, &[&partition]).await).await;
        let mut errors = results.about(Resource::topic(&self.topic))?.into_values().filter_map(Result::err);
        match errors.find(|error| error.code != ErrorCode::ELECTION_NOT_NEEDED) {
            Some(cause) => Err(ReassignmentGuard::ElectionFailed { broker, partition, cause }.into()),
            None => Ok(()),
        }
    }

    /// Fails if the guards that protect the remaining replicas no longer hold.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        let (topic, resource) = (select_one(admin, &self.topic, &[]).await?, Resource::topic(&self.topic));
        if topic.id != self.topic_id {
            return Err(stale(format!("the ID of {resource}")));
        }
        if min_isr(admin, &self.topic).await? != self.min_isr {
            return Err(stale(format!("min.insync.replicas of {resource}")));
        }
        let Some(Execution { snapshot, .. }) = &self.execution else { return Ok(()) };
        let shrinking = self.moves.changes.values().filter(|one| one.from.iter().any(|id| !one.to.contains(id)));
        let brokers = shrinking.flat_map(|one| one.from.iter().copied()).collect::<SortedSet<_>>();
        let brokers = brokers.into_iter().filter(|id| snapshot.up.contains(id)).collect::<Vec<_>>();
        let integrity = Integrity::fetch(admin, &topic, &brokers).await?;
        if !self.is_forced {
            integrity.check_awaited_brokers(&self.moves).about(Resource::topic(&self.topic))?;
        }
        integrity.check_remaining_replicas(&self.moves).map(drop).about(resource)
    }
}

async fn min_isr(admin: &Admin, topic: &str) -> Result<usize, Error> {
    let configs = admin.repeating(async || admin.describe_topic_configs(&[topic], ["min.insync.replicas"]).await).await;
    Ok(configs.about(Resource::topic(topic))?.get(topic).and_then(|[value]| value.trim().parse().ok()).unwrap_or(1))
}

impl Plan for &mut ReplicasPlan {
    type Warning = ReplicasWarning;
    type Event = Event;
    /// How long it took.
    type Outcome = Duration;

    fn changes(&self) -> Vec<Change> {
        let brokers = |list: &[BrokerId]| Value::Text(human::list(list));
        let moves =
            self.moves.changes.iter().map(|(name, one)| Change::new(name, brokers(&one.from), brokers(&one.to)));
        let election = self
            .election
            .iter()
            .map(|(name, id)| Change::new(format!("Leader of {name}"), Value::Unknown, brokers(&[*id])));
        moves.chain(election).collect()
    }

    fn warnings(&self) -> Vec<ReplicasWarning> {
        self.warnings.clone()
    }

    /// Staleness is checked per partition, just before it moves.
    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<Duration, Error> {
        self.is_applied = true;
        with_acls(async {
            let started = Instant::now();
            if let Some(Execution { snapshot, write_rates, throttle }) = &mut self.execution {
                let mut executor = Executor::new(admin, snapshot, Goal::Fixed(&self.moves), progress);
                executor.throttle(throttle, std::mem::take(write_rates), &snapshot.up).await?;
                executor.run().await?;
            }
            self.elect(admin).await?;
            Ok(started.elapsed())
        })
        .await
    }
}
