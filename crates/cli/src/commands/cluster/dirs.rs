//! `milena cluster drain BROKER --dir DIR`: empties a log directory of a broker onto its others.
//!
//! The planner takes each log directory for a broker, whose id is its place in the list. So it checks, chooses and
//! batches as it does when all replicas leave a broker.

use std::time::Duration;

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{AdminError, LogDir},
};
use metadata::{
    balance::{Broker, Cluster, Partition, Plan, Role, batch, drain},
    topic_name::is_internal,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use serde_json::json;
use tokio::time::Instant;

use super::{
    cordon,
    drain::Drain,
    limit::Limit,
    moves::{cost_in_turns, name_unmoved, until_done},
    progress::{Progress, STANDS_STILL},
    survey::disk,
};
use crate::{context::Context, terminal::note, text};

/// A replica may be listed in its old directory for a moment after the copy has replaced it.
const LISTED_FOR: Duration = Duration::from_secs(5);

/// Runs the command.
pub(super) async fn run(
    context: &mut Context,
    admin: &Admin,
    broker: BrokerId,
    path: &str,
    options: &Drain,
) -> Result<()> {
    let dirs = Dirs::take(admin, broker, path).await?;
    let cordoned = dirs.found.iter().filter(|dir| dir.is_cordoned && dir.path != path);
    let mut cordoned = cordoned.map(|dir| &*dir.path).collect::<Vec<_>>();
    if options.undo {
        match &cordoned[..] {
            [] => cordon::lift(admin, broker).await?,
            others => cordon::close_dirs(admin, broker, others).await?,
        }
        if context.out.is_json() {
            return Ok(context.out.json(&json!({ "broker": broker.0, "returned_dir": path }))?);
        }
        return Ok(context.out.line(format!("Broker {broker} can put new partitions into {path} again."))?);
    }

    if let Some(failed) = dirs.found.iter().find(|dir| dir.error.is_some()) {
        let dir = &failed.path;
        bail!("log directory {dir} of broker {broker} has failed, and until that is mended, the broker moves nothing");
    }
    if dirs.cluster.brokers.values().all(|dir| dir.role != Role::Open) {
        bail!("broker {broker} has no other log directory that gets partitions");
    }
    let (plan, limit) = (dirs.plan(broker)?, Limit::of_dirs(broker));
    let rate = match options.max {
        Some(max) => max,
        None => limit.current(admin).await?,
    };
    if !context.out.is_json() && plan.copies() > 0 {
        context.out.line(format!("This {}.", cost_in_turns(&plan, &dirs.cluster, rate, 1)))?;
        context.out.flush()?;
    }
    limit.set(admin, rate).await?;
    cordoned.push(path);
    match cordon::close_dirs(admin, broker, &cordoned).await {
        Err(AdminError::Refused(refusal)) => {
            note!("Warning: {path} can still get new partitions, until you stop the broker: {refusal}");
        }
        result => result?,
    }

    let names = (0..).map(BrokerId).zip(&dirs.found).map(|(id, dir)| (id, dir.path.clone()));
    let progress = Progress::start(names.collect());
    let mut moves = Moves { admin, broker, path, progress, started: SortedMap::new(), moved: (0, 0) };
    let left = until_done(async || moves.look().await).await;
    moves.progress.clear();
    if left?.is_some() {
        bail!("interrupted; what is being copied goes on, and the next run does the rest");
    }
    let (replicas, bytes) = moves.moved;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({
            "broker": broker.0,
            "drained_dir": path,
            "moved_replicas": replicas,
            "moved_bytes": bytes,
        }))?);
    }
    context.out.line(format!("{path} has no partitions of broker {broker} now."))?;
    let path = client::escape::for_shell(path);
    context.out.advice(format!("To use it again, run `milena cluster drain {broker} --dir {path} --undo`."))?;
    Ok(())
}

/// The log directories of a broker, of which one is to be emptied.
struct Dirs {
    found: Vec<LogDir>,
    /// The same as the planner sees it.
    cluster: Cluster,
    /// The partitions in that directory.
    left: SortedSet<TopicPartition>,
}

impl Dirs {
    async fn take(admin: &Admin, broker: BrokerId, path: &str) -> Result<Self> {
        let found = admin.describe_log_dirs(broker).await?;
        let Some(drained) = found.iter().find(|dir| dir.path == path) else {
            let all = found.iter().map(|dir| &*dir.path).collect::<Vec<_>>().join(", ");
            bail!("broker {broker} has no log directory {path}; it has {all}");
        };
        let left = drained.replicas.iter().map(|replica| replica.partition.clone()).collect();
        let cluster = planned(&found, path);
        Ok(Self { found, cluster, left })
    }

    fn plan(&self, broker: BrokerId) -> Result<Plan> {
        match drain::drain(&self.cluster) {
            Err(drain::Refusal::NoRoom { bytes, without_room, .. }) => {
                let (fits, all) = (text::size((bytes - without_room) as i64), text::size(bytes as i64));
                bail!("the other log directories of broker {broker} have room for {fits} of {all}");
            }
            plan => Ok(plan?),
        }
    }
}

fn planned(found: &[LogDir], drained: &str) -> Cluster {
    let (mut brokers, mut partitions) = (SortedMap::new(), SortedMap::<_, Partition>::new());
    for (id, dir) in (0..).map(BrokerId).zip(found) {
        let role = match () {
            () if dir.path == drained => Role::Drained,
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
    for (id, dir) in (0..).map(BrokerId).zip(found) {
        for copy in dir.replicas.iter().filter(|replica| replica.is_future) {
            if let Some(partition) = partitions.get_mut(&copy.partition) {
                let left = partition.bytes.saturating_sub(u64::try_from(copy.size).unwrap_or(0));
                (partition.replicas, partition.stays, partition.arriving) = (vec![id], true, vec![(id, left)]);
            }
        }
    }
    Cluster { brokers, partitions }
}

struct Moves<'a> {
    admin: &'a Admin,
    broker: BrokerId,
    path: &'a str,
    progress: Progress,
    /// The partitions that have to move. For those that are neither being copied nor gone: since when.
    started: SortedMap<TopicPartition, Option<Instant>>,
    /// How many replicas have moved, and their bytes.
    moved: (u64, u64),
}

impl Moves<'_> {
    /// Starts what should move now. Returns how many partitions are left.
    async fn look(&mut self) -> Result<usize> {
        let mut dirs = Dirs::take(self.admin, self.broker, self.path).await?;
        let mut unmoved = SortedMap::new();
        self.started.retain(|name, astray| {
            let Some(partition) = dirs.cluster.partitions.get_mut(name).filter(|_| dirs.left.contains(name)) else {
                return false;
            };
            if partition.arriving.is_empty() {
                partition.stays = true;
                if astray.get_or_insert_with(Instant::now).elapsed() > LISTED_FOR {
                    unmoved.insert(name.clone(), "the broker has given up the copy, and its log says why".to_owned());
                }
            }
            true
        });
        // Apache Kafka copies one partition after the other. While any of them grows, the others only wait.
        let copies = dirs.cluster.partitions.values().filter(|partition| !partition.arriving.is_empty()).count();
        let hopeless = Some(self.progress.hopeless(&dirs.cluster)).filter(|hopeless| hopeless.len() == copies);
        for (name, _) in hopeless.into_iter().flatten() {
            unmoved.insert(name, format!("the copy has come no closer for {}", text::duration(STANDS_STILL)));
        }
        name_unmoved(&unmoved)?;
        let plan = dirs.plan(self.broker)?;
        self.progress.show(&dirs.cluster, &plan);
        let mut started = batch::next(&dirs.cluster, &plan, u64::MAX);
        if plan.changes.keys().all(|name| is_internal(&name.topic)) {
            // Coordinators keep their state, so they need not move one by one.
            started = plan.changes.iter().map(|(name, change)| (name.clone(), change.to.clone())).collect();
        }
        self.start(&dirs, started).await?;
        Ok(dirs.left.len())
    }

    async fn start(&mut self, dirs: &Dirs, lists: SortedMap<TopicPartition, Vec<BrokerId>>) -> Result<()> {
        if lists.is_empty() {
            return Ok(());
        }
        let path = |to: &[BrokerId]| dirs.found[to[0].0 as usize].path.clone();
        let request = lists.iter().map(|(name, to)| (name.clone(), path(to))).collect();
        let refused = self.admin.alter_log_dirs(self.broker, &request).await?;
        let is_gone = |code| matches!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::REPLICA_NOT_AVAILABLE);
        let refused = refused.into_iter().filter(|(_, refusal)| !is_gone(refusal.code));
        name_unmoved(&refused.map(|(name, refusal)| (name, refusal.to_string())).collect())?;
        for name in lists.into_keys() {
            self.moved = (self.moved.0 + 1, self.moved.1 + dirs.cluster.partitions[&name].bytes);
            self.started.insert(name, None);
        }
        Ok(())
    }
}
