//! Spreads replicas and leaders evenly over the brokers, and each broker's replicas over its log directories.

use std::time::Duration;

use client::Admin;
use metadata::balance::{self, Disk, Load, Plan as Moves, Role};
use protocol::{sorted::SortedSet, types::BrokerId};
use tokio::time::Instant;
use tools_common::{Change, Error, Fingerprint, Plan, Progress};

use super::{
    Event, Moved, Warning,
    executor::{Executor, Goal},
    log_dirs::{self, LogDirMoves},
    poll::run_planner,
    snapshot::Snapshot,
    throttle::Throttle,
    warn, with_acls,
    write_rates::WriteRates,
};

/// With the default disk reserve, a follower that paused on a full disk resumes once this much is free.
const RESUME_BYTES: u64 = 80 << 20;

/// A broker's load before and after a plan.
#[derive(Debug)]
pub struct BrokerLoad {
    pub id: BrokerId,
    pub rack: Option<String>,
    pub before: Load,
    pub after: Load,
    /// If false, the loads' write rates are unknown rather than 0.
    pub has_write_rates: bool,
}

/// The moves that would balance the cluster now. Unlike a [`BalancePlan`], it needs no permission to read configs.
pub struct BalanceProposal {
    pub(super) snapshot: Snapshot,
    write_rates: WriteRates,
    pub(super) moves: Moves,
    pub(super) log_dirs: Vec<LogDirMoves>,
    /// Brokers whose followers cannot catch up for lack of disk space, and that could be drained.
    pub(super) drain_candidates: Vec<BrokerId>,
    pub loads: Vec<BrokerLoad>,
}

impl BalanceProposal {
    pub async fn new(admin: &Admin, progress: &dyn Progress<Event>) -> Result<Self, Error> {
        with_acls(async {
            let mut snapshot = Snapshot::fetch(admin, &[]).await?;
            warn(progress, snapshot.unopened_warning());
            let write_rates = WriteRates::fetch(admin, &snapshot, progress).await?;
            write_rates.add_to(&mut snapshot.cluster);
            let has_write_rates = write_rates.is_known();
            let planner = move |snapshot: &Snapshot| {
                let moves = balance::plan(&snapshot.cluster);
                let loads = loads(snapshot, &moves, has_write_rates);
                (moves, loads, log_dirs::plan_balance(snapshot), drain_candidates(snapshot))
            };
            let (snapshot, (moves, loads, log_dirs, drain_candidates)) = run_planner(snapshot, planner).await;
            Ok(Self { snapshot, write_rates, moves, log_dirs, drain_candidates, loads })
        })
        .await
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.moves.changes.is_empty() && self.log_dirs.is_empty()
    }

    /// Even an empty plan waits for these when it is applied.
    #[must_use]
    pub fn has_active_reassignments(&self) -> bool {
        !self.snapshot.moving.is_empty()
    }

    #[must_use]
    pub fn down_brokers(&self) -> Vec<Warning> {
        self.snapshot.down_warnings(&SortedSet::new(), None)
    }
}

/// The goal of a balanced cluster, and the throttles to reach it with.
pub struct BalancePlan {
    pub proposal: BalanceProposal,
    pub(super) throttle: Throttle,
    /// One for each of the proposal's `log_dirs`.
    pub(super) log_dir_throttles: Vec<Throttle>,
}

#[derive(Debug)]
pub struct Balanced {
    pub moved: Moved,
    pub elapsed: Duration,
}

impl BalancePlan {
    /// Without a `rate`, the configured throttles are kept.
    pub async fn new(admin: &Admin, rate: Option<u64>, progress: &dyn Progress<Event>) -> Result<Self, Error> {
        with_acls(async {
            let proposal = BalanceProposal::new(admin, progress).await?;
            let throttle = Throttle::between_brokers(admin, rate, &proposal.moves).await?;
            let mut log_dir_throttles = Vec::new();
            for LogDirMoves { dirs, moves } in &proposal.log_dirs {
                log_dir_throttles.push(Throttle::between_dirs(admin, dirs.broker, rate, moves).await?);
            }
            Ok(Self { proposal, throttle, log_dir_throttles })
        })
        .await
    }

    /// Fails if brokers were added or removed since the plan was made.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        Snapshot::fetch(admin, &[]).await?.check_same_brokers(&self.proposal.snapshot)
    }
}

impl Plan for BalancePlan {
    type Warning = Warning;
    type Event = Event;
    type Outcome = Balanced;

    fn changes(&self) -> Vec<Change> {
        self.proposal.loads.iter().map(BrokerLoad::change).collect()
    }

    fn warnings(&self) -> Vec<Warning> {
        self.throttle.too_low_warning(&self.proposal.moves, &self.proposal.snapshot.cluster).into_iter().collect()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.proposal.snapshot.topology(), self.throttle.rate, self.proposal.is_empty()))
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<Balanced, Error> {
        with_acls(async {
            let BalanceProposal { snapshot, write_rates, moves, log_dirs, .. } = self.proposal;
            let (started, mut moved) = (Instant::now(), Moved::default());
            if !(moves.changes.is_empty() && snapshot.moving.is_empty()) {
                let mut executor = Executor::new(admin, &snapshot, Goal::Balance, progress);
                executor.throttle(&self.throttle, write_rates, &snapshot.up).await?;
                moved = executor.run().await?;
            }
            // Log directories come last, because reassignments change their contents.
            for (LogDirMoves { dirs, .. }, throttle) in log_dirs.iter().zip(&self.log_dir_throttles) {
                let result = log_dirs::balance(admin, dirs.broker, throttle, &mut moved, progress).await;
                result.map_err(|error| moved.annotate(error))?;
            }
            Ok(Balanced { moved, elapsed: started.elapsed() })
        })
        .await
    }
}

fn loads(Snapshot { cluster, .. }: &Snapshot, moves: &Moves, has_write_rates: bool) -> Vec<BrokerLoad> {
    let (before, after) = (cluster.loads(), cluster.after(moves).loads());
    let open = cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open);
    open.map(|(id, broker)| BrokerLoad {
        id: *id,
        rack: broker.rack.clone(),
        before: before[id],
        after: after[id],
        has_write_rates,
    })
    .collect()
}

pub(super) fn full_brokers(snapshot: &Snapshot) -> impl Iterator<Item = (BrokerId, Disk)> {
    let open = snapshot.cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open);
    open.filter_map(|(id, broker)| Some((*id, broker.disk.filter(|disk| disk.is_full())?)))
}

fn drain_candidates(snapshot: &Snapshot) -> Vec<BrokerId> {
    let unhealthy = snapshot.unhealthy();
    let lags = |id: &BrokerId| unhealthy.iter().any(|one| one.replicas.contains(id) && !one.in_sync.contains(id));
    let stuck = full_brokers(snapshot).filter(|(id, disk)| disk.free < RESUME_BYTES && lags(id));
    stuck.map(|(id, _)| id).filter(|id| can_drain(snapshot, *id)).collect()
}

fn can_drain(snapshot: &Snapshot, id: BrokerId) -> bool {
    let mut cluster = snapshot.cluster.clone();
    cluster.partitions.iter_mut().for_each(|(name, partition)| partition.stays = snapshot.moving.contains(name));
    cluster.brokers.get_mut(&id).into_iter().for_each(|broker| broker.role = Role::Drained);
    let has_unopened = snapshot.unopened.keys().any(|name| cluster.partitions[name].replicas.contains(&id));
    !has_unopened && balance::drain::drain(&cluster).is_ok()
}
