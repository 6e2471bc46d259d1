//! Cancels reassignments and moves between log directories.
//!
//! This is an emergency stop, so it is not a plan: it cancels whatever is active, and is never stale.

use client::{
    Admin,
    admin::{AdminError, Refusal},
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tools_common::{Error, Progress};

use super::{
    CancelFailure, Event, ReassignmentGuard, Warning, log_dirs::is_replica_gone, snapshot::Snapshot, throttle,
    throttled_replicas::ThrottledReplicas, warn, with_acls,
};

/// What [`cancel_all`] would cancel.
#[derive(Debug)]
pub struct ActiveMoves {
    pub reassignments: Vec<TopicPartition>,
    pub log_dir_moves: usize,
}

impl ActiveMoves {
    pub async fn fetch(admin: &Admin, progress: &dyn Progress<Event>) -> Result<Self, Error> {
        let snapshot = with_acls(Snapshot::fetch(admin, &[])).await?;
        warn(progress, snapshot.down_warnings(&SortedSet::new(), None));
        let replicas = snapshot.dirs.values().flatten().flat_map(|dir| &dir.replicas);
        let log_dir_moves = replicas.filter(|replica| replica.is_future).count();
        Ok(Self { reassignments: snapshot.moving.into_iter().collect(), log_dir_moves })
    }
}

#[derive(Debug, Default)]
pub struct Cancelled {
    pub had_reassignments: bool,
    pub reassignments: usize,
    pub log_dir_moves: usize,
    pub unreachable: Vec<BrokerId>,
    pub failures: Vec<CancelFailure>,
}

impl Cancelled {
    /// Fails if some moves continue.
    pub fn into_result(self) -> Result<(), Error> {
        if self.failures.is_empty() { Ok(()) } else { Err(ReassignmentGuard::NotCancelled(self.failures).into()) }
    }
}

/// Cancels as much as possible, including moves that other tools started.
pub async fn cancel_all(admin: &Admin, progress: &dyn Progress<Event>) -> Result<Cancelled, Error> {
    with_acls(async {
        let active = admin.reassignments().await?;
        let up = admin.describe_cluster().await?.nodes.iter().filter(|node| !node.fenced).map(|node| node.id).collect();
        // Where the lists are not needed, any entries are the operator's own.
        let throttled = match !active.is_empty() && throttle::needs_replica_lists(admin, &up).await? {
            true => ThrottledReplicas::adopt_active(admin).await?,
            false => ThrottledReplicas::default(),
        };
        let (reassignments, rejected) = cancel_reassignments(admin, active.keys()).await?;
        throttled.clear(admin).await?;
        let mut outcome = Cancelled { had_reassignments: !active.is_empty(), reassignments, ..Cancelled::default() };
        if let Some((_, cause)) = rejected.first() {
            let partitions = rejected.iter().map(|(name, _)| name.clone()).collect();
            outcome.failures.push(CancelFailure::Reassignments { partitions, cause: cause.clone() });
        }
        for &id in &up {
            match cancel_log_dir_moves(admin, id, &mut outcome).await {
                Ok(()) => {}
                Err(error) if error.is_of_lost_broker() => {
                    progress.report(Warning::LogDirMovesNotCancelled(id).into());
                    outcome.unreachable.push(id);
                }
                Err(error) => outcome.failures.push(CancelFailure::Broker(id, error)),
            }
        }
        Ok(outcome)
    })
    .await
}

/// Checks the user's permission without cancelling anything.
pub async fn check_may_cancel(admin: &Admin) -> Result<(), Error> {
    // The topic name is invalid, so the controller stops after authorization.
    let request = [(TopicPartition::new("?", 0), None)].into();
    with_acls(async { Ok(admin.reassign(&request, false).await.map(drop)?) }).await
}

/// Returns how many were cancelled, and which continue. Those that had already completed count as neither.
pub(super) async fn cancel_reassignments(
    admin: &Admin,
    names: impl Iterator<Item = &TopicPartition>,
) -> Result<(usize, Vec<(TopicPartition, Refusal)>), AdminError> {
    let request = names.map(|name| (name.clone(), None)).collect::<SortedMap<_, _>>();
    if request.is_empty() {
        return Ok((0, Vec::new()));
    }
    let rejected = admin.reassign(&request, false).await?;
    let has_ended =
        |code| matches!(code, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let cancelled = request.len().saturating_sub(rejected.len());
    Ok((cancelled, rejected.into_iter().filter(|(_, error)| !has_ended(error.code)).collect()))
}

/// Moving a replica to its current directory discards the future replica.
async fn cancel_log_dir_moves(admin: &Admin, broker: BrokerId, outcome: &mut Cancelled) -> Result<(), AdminError> {
    let dirs = admin.describe_log_dirs(broker).await?;
    let replicas = || dirs.iter().flat_map(|dir| dir.replicas.iter().map(move |replica| (replica, &dir.path)));
    let moving = replicas().filter(|(replica, _)| replica.is_future).map(|(replica, _)| &replica.partition);
    let moving = moving.collect::<SortedSet<_>>();
    let current = replicas().filter(|(replica, _)| !replica.is_future && moving.contains(&replica.partition));
    let request = current.map(|(replica, path)| (replica.partition.clone(), path.clone())).collect::<SortedMap<_, _>>();
    if request.is_empty() {
        return Ok(());
    }
    let rejected = admin.alter_log_dirs(broker, &request).await?;
    outcome.log_dir_moves += request.len().saturating_sub(rejected.len());
    for (partition, cause) in rejected.into_iter().filter(|(_, error)| !is_replica_gone(error.code)) {
        let cordoned = dirs.iter().find(|dir| dir.is_cordoned && request.get(&partition) == Some(&dir.path));
        outcome.failures.push(match (cause.code, cordoned) {
            (ErrorCode::INVALID_REPLICA_ASSIGNMENT, Some(dir)) => {
                CancelFailure::CordonedLogDir { broker, path: dir.path.clone() }
            }
            _ => CancelFailure::LogDirMove { broker, partition, cause },
        });
    }
    Ok(())
}
