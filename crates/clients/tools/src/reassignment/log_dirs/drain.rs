//! Cordons a log directory and moves its replicas to the broker's other directories.

use std::convert::Infallible;

use client::{Admin, admin::AdminError};
use metadata::balance::Role;
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, TopicPartition},
};
use tools_common::{Change, Error, Fingerprint, Plan, Progress, Value};

use super::{LogDirMoves, LogDirs, executor};
use crate::reassignment::{
    Estimate, Event, Moved, ReassignmentGuard, Warning, cordon, poll::run_planner, throttle::Throttle, with_acls,
};

/// The goal of an empty, cordoned log directory.
pub struct DrainDirPlan {
    /// As the broker spells it.
    pub path: String,
    pub(in crate::reassignment) planned: LogDirMoves,
    throttle: Throttle,
}

#[derive(Debug)]
pub struct DirDrained {
    pub broker: BrokerId,
    pub path: String,
    pub moved: Moved,
}

impl DrainDirPlan {
    /// Without a `rate`, the configured throttle is kept.
    pub async fn new(admin: &Admin, broker: BrokerId, path: &str, rate: Option<u64>) -> Result<Self, Error> {
        with_acls(async {
            let dirs = LogDirs::fetch(admin, broker, None).await?;
            let path = dirs.resolve(path)?;
            let dirs = LogDirs::new(broker, dirs.described, Some(&path));
            check_destinations(&dirs, &path)?;
            let (dirs, moves) = run_planner(dirs, LogDirs::plan_drain).await;
            let moves = moves?;
            // Otherwise check afterwards, since the moves may free the space that a log needs to open.
            if moves.copies() == 0 {
                check_no_unopened_logs(admin, broker, &path).await?;
            }
            let throttle = Throttle::between_dirs(admin, broker, rate, &moves).await?;
            Ok(Self { path, planned: LogDirMoves { dirs, moves }, throttle })
        })
        .await
    }

    #[must_use]
    pub fn estimate(&self) -> Estimate {
        Estimate::single_batch(&self.planned.moves, &self.planned.dirs.cluster, self.throttle.rate)
    }
}

impl Plan for DrainDirPlan {
    type Warning = Infallible;
    type Event = Event;
    type Outcome = DirDrained;

    fn changes(&self) -> Vec<Change> {
        let replicas = Value::Count(self.planned.dirs.undrained.len() as i64);
        vec![Change::new(format!("Replicas in {}", self.path), replicas, Value::Count(0))]
    }

    fn fingerprint(&self) -> Fingerprint {
        let dirs = &self.planned.dirs;
        Fingerprint::of(&(dirs.broker.0, &self.path, path_set(dirs), self.throttle.rate))
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<DirDrained, Error> {
        let (broker, path) = (self.planned.dirs.broker, self.path);
        with_acls(async {
            let dirs = LogDirs::fetch(admin, broker, Some(&path)).await?;
            if path_set(&dirs) != path_set(&self.planned.dirs) {
                return Err(Error::stale_plan(format!("broker {broker} has different log directories now")));
            }
            check_destinations(&dirs, &path)?;
            self.throttle.apply(admin).await?;
            let mut cordoned = dirs.cordoned_except(&path);
            cordoned.push(&path);
            match cordon::cordon_dirs(admin, broker, &cordoned).await {
                Err(AdminError::Refused(error)) => {
                    progress.report(Warning::LogDirNotCordoned(path.clone(), error).into())
                }
                result => result?,
            }
            let mut moved = Moved::default();
            let result = executor::run(admin, &dirs, Some(&path), &mut moved, progress).await;
            result.map_err(|error| moved.annotate(error))?;
            check_empty(admin, broker, &path).await.map_err(|error| moved.annotate(error))?;
            Ok(DirDrained { broker, path, moved })
        })
        .await
    }
}

fn path_set(dirs: &LogDirs) -> Vec<String> {
    let mut paths = dirs.paths();
    paths.sort_unstable();
    paths
}

fn check_destinations(dirs: &LogDirs, drained: &str) -> Result<(), ReassignmentGuard> {
    let broker = dirs.broker;
    if let Some(offline) = dirs.described.iter().find(|dir| dir.error.is_some()) {
        return Err(ReassignmentGuard::LogDirOffline { broker, path: offline.path.clone() });
    }
    if dirs.cluster.brokers.values().all(|dir| dir.role != Role::Open) {
        let cordoned = dirs.cordoned_except(drained).first().map(|path| (*path).to_owned());
        return Err(ReassignmentGuard::NoOtherLogDir { broker, cordoned });
    }
    Ok(())
}

/// Checks unopened logs first, so that a log that opens between the two checks is not missed.
async fn check_empty(admin: &Admin, broker: BrokerId, path: &str) -> Result<(), Error> {
    check_no_unopened_logs(admin, broker, path).await?;
    if !LogDirs::fetch(admin, broker, Some(path)).await?.undrained.is_empty() {
        return Err(ReassignmentGuard::LogDirNotEmpty { broker, path: path.to_owned() }.into());
    }
    Ok(())
}

/// DescribeLogDirs omits logs that the broker cannot open, so any of them may be in the drained directory.
async fn check_no_unopened_logs(admin: &Admin, broker: BrokerId, path: &str) -> Result<(), Error> {
    let dirs = admin.describe_log_dirs(broker).await?;
    let listed = dirs.iter().flat_map(|dir| &dir.replicas).map(|replica| &replica.partition).collect::<SortedSet<_>>();
    let topics = admin.topics(None).await?;
    let assigned = topics.iter().flat_map(|topic| {
        let own = topic.partitions.iter().filter(|partition| partition.replicas.contains(&broker));
        own.map(|partition| TopicPartition::new(topic.name.as_str(), partition.index))
    });
    let unlisted = assigned.filter(|name| !listed.contains(name)).collect::<SortedSet<_>>();
    let unopened = if unlisted.is_empty() { Vec::new() } else { admin.closed_logs(broker, &unlisted).await? };
    if unopened.is_empty() {
        return Ok(());
    }
    let partitions = unopened.into_iter().map(|(name, _)| name).collect();
    Err(ReassignmentGuard::UnopenedLogs { broker, path: path.to_owned(), partitions }.into())
}
