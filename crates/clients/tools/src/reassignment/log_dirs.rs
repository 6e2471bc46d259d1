//! Moves replicas between the log directories of one broker.
//!
//! Each directory is presented to the planner as a broker whose id is its index, so the same placement, guards and
//! batching apply as between brokers.

pub(super) mod drain;
mod executor;

use client::{
    Admin,
    admin::{AdminError, LogDir},
};
use metadata::balance::{self, Broker, Cluster, Partition, Plan as Moves, Role, drain::Refusal};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tools_common::{Error, Progress};

use super::{
    Event, Moved, ReassignmentGuard, Warning, log_dir_path,
    snapshot::{Snapshot, disk},
    throttle::Throttle,
};

pub(super) struct LogDirs {
    pub(super) broker: BrokerId,
    described: Vec<LogDir>,
    pub(super) cluster: Cluster,
    /// The partitions that are still in the drained directory.
    undrained: SortedSet<TopicPartition>,
}

pub(super) struct LogDirMoves {
    pub(super) dirs: LogDirs,
    pub(super) moves: Moves,
}

impl LogDirs {
    fn new(broker: BrokerId, described: Vec<LogDir>, drained: Option<&str>) -> Self {
        let replicas = described.iter().filter(|dir| Some(&*dir.path) == drained).flat_map(|dir| &dir.replicas);
        let undrained = replicas.map(|replica| replica.partition.clone()).collect();
        Self { broker, cluster: model(&described, drained), described, undrained }
    }

    pub(super) async fn fetch(admin: &Admin, broker: BrokerId, drained: Option<&str>) -> Result<Self, AdminError> {
        Ok(Self::new(broker, admin.describe_log_dirs(broker).await?, drained))
    }

    fn paths(&self) -> Vec<String> {
        self.described.iter().map(|dir| dir.path.clone()).collect()
    }

    pub(super) fn path(&self, planner_id: BrokerId) -> &str {
        &self.described[planner_id.0 as usize].path
    }

    /// The broker's spelling of a path.
    pub(super) fn resolve(&self, path: &str) -> Result<String, Error> {
        let found = log_dir_path::find(path, self.described.iter().map(|dir| &*dir.path));
        found.map(str::to_owned).ok_or_else(|| {
            ReassignmentGuard::UnknownLogDir { broker: self.broker, path: path.to_owned(), known: self.paths() }.into()
        })
    }

    pub(super) fn cordoned_except(&self, path: &str) -> Vec<&str> {
        self.described.iter().filter(|dir| dir.is_cordoned && dir.path != path).map(|dir| &*dir.path).collect()
    }

    fn plan_drain(&self) -> Result<Moves, Error> {
        balance::drain::drain(&self.cluster).map_err(|error| match error {
            Refusal::NoRoom { bytes: needed, without_room, .. } => {
                ReassignmentGuard::LogDirsFull { broker: self.broker, available: needed - without_room, needed }.into()
            }
            error => error.into(),
        })
    }
}

/// The moves for each broker whose directories are unbalanced. A broker with an offline directory moves nothing.
pub(super) fn plan_balance(snapshot: &Snapshot) -> Vec<LogDirMoves> {
    let healthy = snapshot.dirs.iter().filter(|(_, described)| described.iter().all(|dir| dir.error.is_none()));
    let all = healthy.map(|(broker, described)| {
        let dirs = LogDirs::new(*broker, described.clone(), None);
        LogDirMoves { moves: balance::plan(&dirs.cluster), dirs }
    });
    all.filter(|one| !one.moves.changes.is_empty()).collect()
}

pub(super) async fn balance(
    admin: &Admin,
    broker: BrokerId,
    throttle: &Throttle,
    moved: &mut Moved,
    progress: &dyn Progress<Event>,
) -> Result<(), Error> {
    let dirs = match LogDirs::fetch(admin, broker, None).await {
        Err(error) if error.is_of_lost_broker() => {
            progress.report(Warning::LogDirsNotBalanced(broker).into());
            return Ok(());
        }
        dirs => dirs?,
    };
    throttle.apply(admin).await?;
    executor::run(admin, &dirs, None, moved, progress).await
}

/// Whether AlterReplicaLogDirs failed only because the replica was deleted or reassigned meanwhile.
pub(super) fn is_replica_gone(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::REPLICA_NOT_AVAILABLE)
}

fn model(dirs: &[LogDir], drained: Option<&str>) -> Cluster {
    let (mut brokers, mut partitions) = (SortedMap::new(), SortedMap::<_, Partition>::new());
    for (id, dir) in (0..).map(BrokerId).zip(dirs) {
        let role = match () {
            () if Some(&*dir.path) == drained => Role::Drained,
            () if dir.error.is_some() => Role::Down,
            () if dir.is_cordoned => Role::Cordoned,
            () => Role::Open,
        };
        brokers.insert(id, Broker { role, rack: None, disk: disk(&[dir]) });
        for replica in dir.replicas.iter().filter(|replica| !replica.is_future) {
            let (all, bytes) = (vec![id], u64::try_from(replica.size).unwrap_or(0));
            let partition =
                Partition { replicas: all.clone(), in_sync: all, leader: Some(id), bytes, ..Partition::default() };
            partitions.insert(replica.partition.clone(), partition);
        }
    }
    for (id, dir) in (0..).map(BrokerId).zip(dirs) {
        for copy in dir.replicas.iter().filter(|replica| replica.is_future) {
            if let Some(partition) = partitions.get_mut(&copy.partition) {
                let lag = partition.bytes.saturating_sub(u64::try_from(copy.size).unwrap_or(0));
                (partition.replicas, partition.stays, partition.arriving) = (vec![id], true, vec![(id, lag)]);
            }
        }
    }
    Cluster { brokers, partitions }
}
