//! `milena cluster drain BROKER --dir DIR`: empties a log directory of a broker onto its others. This also balances
//! the log directories of a broker, for `milena cluster balance`.
//!
//! The planner takes each log directory for a broker, whose id is its place in the list. So it checks, chooses and
//! batches as it does when all replicas leave a broker.

use std::time::Duration;

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{AdminError, LogDir},
    escape::for_shell,
};
use metadata::{
    balance::{self, Broker, Cluster, Partition, Plan, Role, batch, drain},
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
    balance::plan_json,
    cordon, dir_names,
    drain::Drain,
    limit::Limit,
    moves::{after_moving, cost_in_turns, name_unmoved, until_done},
    progress::{Progress, STANDS_STILL},
    show_only,
    survey::{Survey, disk},
    waits::some_of,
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
    let found = admin.describe_log_dirs(broker).await?;
    let paths = || found.iter().map(|dir| &*dir.path);
    // From here on, the directory has the name that the broker gives it.
    let Some(path) = dir_names::find(path, paths()) else {
        bail!("broker {broker} has no log directory {path}; it has {}", paths().collect::<Vec<_>>().join(", "));
    };
    let dirs = Dirs::of(found.clone(), Some(path));
    let cordoned = dirs.found.iter().filter(|dir| dir.is_cordoned && dir.path != path);
    let mut cordoned = cordoned.map(|dir| &*dir.path).collect::<Vec<_>>();
    if options.undo && options.dry_run {
        let plan = format!("Broker {broker} would put new partitions into {path} again.");
        return show_only(&mut context.out, &plan, json!({ "broker": broker.0, "dir": path }));
    }
    if options.undo {
        match &cordoned[..] {
            [] => {
                cordon::lift(admin, broker).await?;
                if let Some(line) = cordon::Line::of(admin, broker).await?.filter(|line| line.closes(path)) {
                    bail!("{path} of broker {broker} still gets no new partitions: {}", line.remedy());
                }
            }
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
        let first = match cordoned.first().map(|dir| for_shell(dir)) {
            Some(dir) => format!("open one with `milena cluster drain {broker} --dir {dir} --undo`"),
            None => "add one to its log.dirs".to_owned(),
        };
        bail!(
            "broker {broker} has no other log directory that gets partitions; {first}, or empty the whole broker with \
             `milena cluster drain {broker}`"
        );
    }
    let plan = dirs.plan(broker)?;
    if plan.copies() == 0 {
        refuse_closed_logs(admin, broker, path).await?;
    }
    let limit = Limit::of_dirs(admin, broker, options.max).await?.for_plan(&plan)?;
    if options.dry_run {
        let cost = cost_in_turns(&plan, &dirs.cluster, limit.rate, 1);
        let first = if plan.copies() > 0 { format!("This {cost}.") } else { "This starts no moves.".to_owned() };
        let within = DirsPlan { broker, paths: paths().map(str::to_owned).collect(), cluster: dirs.cluster, plan };
        let object = plan_json(&Plan::default(), &[within]);
        return show_only(&mut context.out, &format!("{first} {path} would get no new partitions."), object);
    }
    if !context.out.is_json() && plan.copies() > 0 {
        context.out.line(format!("This {}.", cost_in_turns(&plan, &dirs.cluster, limit.rate, 1)))?;
        context.out.flush()?;
    }
    limit.set(admin).await?;
    cordoned.push(path);
    match cordon::close_dirs(admin, broker, &cordoned).await {
        Err(AdminError::Refused(refusal)) => {
            note!("Warning: {path} can still get new partitions, until you stop the broker: {refusal}");
        }
        result => result?,
    }

    let (replicas, bytes) = Moves::new(admin, broker, &dirs.found, Some(path), (0, 0)).finish().await?;
    after_moving((replicas, bytes), confirm_empty(admin, broker, path).await)?;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({
            "broker": broker.0,
            "drained_dir": path,
            "moved_replicas": replicas,
            "moved_bytes": bytes,
        }))?);
    }
    context.out.line(format!("{path} has no partitions of broker {broker} now."))?;
    let path = for_shell(path);
    context.out.advice(format!("To use it again, run `milena cluster drain {broker} --dir {path} --undo`."))?;
    Ok(())
}

/// Fails unless the directory has neither closed nor open logs. In this order, because the moves may have freed the
/// space for a log to open.
async fn confirm_empty(admin: &Admin, broker: BrokerId, path: &str) -> Result<()> {
    refuse_closed_logs(admin, broker, path).await?;
    if !Dirs::of(admin.describe_log_dirs(broker).await?, Some(path)).left.is_empty() {
        bail!("{path} is not empty yet: broker {broker} has just opened a log there. Run this command again");
    }
    Ok(())
}

/// Fails if the broker has logs that it cannot open. No directory lists them, so they may be in this one.
///
/// Moves may free the space that they wait for, so the other logs move first.
async fn refuse_closed_logs(admin: &Admin, broker: BrokerId, path: &str) -> Result<()> {
    let dirs = admin.describe_log_dirs(broker).await?;
    let listed = dirs.iter().flat_map(|dir| &dir.replicas).map(|replica| &replica.partition).collect::<SortedSet<_>>();
    let topics = admin.topics(None).await?;
    let held = topics.iter().flat_map(|topic| {
        let own = topic.partitions.iter().filter(|partition| partition.replicas.contains(&broker));
        own.map(|partition| TopicPartition::new(topic.name.as_str(), partition.index))
    });
    let unlisted = held.filter(|name| !listed.contains(name)).collect::<SortedSet<_>>();
    let closed = if unlisted.is_empty() { Vec::new() } else { admin.closed_logs(broker, &unlisted).await? };
    if !closed.is_empty() {
        let names = some_of(&closed.iter().map(|(name, _)| name).collect::<Vec<_>>());
        bail!(
            "{path} may not be empty: broker {broker} cannot open {names}, and moves only open logs. Do what `milena \
             cluster describe` says, and run this command again"
        );
    }
    Ok(())
}

/// How to balance the log directories of a broker.
pub(super) struct DirsPlan {
    pub(super) broker: BrokerId,
    /// The directories, by the ids that the plan has for them.
    pub(super) paths: Vec<String>,
    pub(super) cluster: Cluster,
    pub(super) plan: Plan,
}

/// The plans for the brokers whose log directories are uneven. One with a failed directory moves nothing.
pub(super) fn plans(survey: &Survey) -> Vec<DirsPlan> {
    let working = survey.dirs.iter().filter(|(_, found)| found.iter().all(|dir| dir.error.is_none()));
    let plans = working.map(|(broker, found)| {
        let (paths, cluster) = (found.iter().map(|dir| dir.path.clone()).collect(), planned(found, None));
        DirsPlan { broker: *broker, paths, plan: balance::plan(&cluster), cluster }
    });
    plans.filter(|one| !one.plan.changes.is_empty()).collect()
}

/// Balances the log directories of a broker. Adds the replicas that have moved, and their bytes, to `moved`.
pub(super) async fn balance(admin: &Admin, broker: BrokerId, limit: &Limit, moved: (u64, u64)) -> Result<(u64, u64)> {
    let found = match admin.describe_log_dirs(broker).await {
        Err(error) if error.is_of_lost_broker() => {
            note!("Warning: broker {broker} cannot be reached, so its log directories stay as they are.");
            return Ok(moved);
        }
        found => after_moving(moved, found.map_err(Into::into))?,
    };
    after_moving(moved, limit.set(admin).await)?;
    Moves::new(admin, broker, &found, None, moved).finish().await
}

/// The log directories of a broker, of which one may have to be emptied.
struct Dirs {
    found: Vec<LogDir>,
    /// The same as the planner sees it.
    cluster: Cluster,
    /// The partitions in that directory.
    left: SortedSet<TopicPartition>,
}

impl Dirs {
    fn of(found: Vec<LogDir>, drained: Option<&str>) -> Self {
        let left = found.iter().filter(|dir| Some(&*dir.path) == drained).flat_map(|dir| &dir.replicas);
        let left = left.map(|replica| replica.partition.clone()).collect();
        Self { cluster: planned(&found, drained), found, left }
    }

    fn plan(&self, broker: BrokerId) -> Result<Plan> {
        match drain::drain(&self.cluster) {
            Err(drain::Refusal::NoRoom { bytes, without_room, .. }) => {
                let (fits, all) = (text::size((bytes - without_room) as i64), text::size(bytes as i64));
                bail!(
                    "the other log directories of broker {broker} have room for {fits} of {all}; add space, delete old \
                     records with `milena topic trim TOPIC --before TIME`, or empty the whole broker with `milena \
                     cluster drain {broker}`"
                );
            }
            plan => Ok(plan?),
        }
    }
}

fn planned(found: &[LogDir], drained: Option<&str>) -> Cluster {
    let (mut brokers, mut partitions) = (SortedMap::new(), SortedMap::<_, Partition>::new());
    for (id, dir) in (0..).map(BrokerId).zip(found) {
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
    /// The directory to empty. Without one, all are to be balanced.
    drained: Option<&'a str>,
    progress: Progress,
    started: SortedMap<TopicPartition, Started>,
    moves: batch::Moved,
    /// How many replicas have moved, and their bytes.
    moved: (u64, u64),
}

/// A partition that was told to move.
struct Started {
    to: Vec<BrokerId>,
    /// Since when it is neither being copied nor where it should be.
    astray: Option<Instant>,
}

impl<'a> Moves<'a> {
    fn new(admin: &'a Admin, broker: BrokerId, found: &[LogDir], drained: Option<&'a str>, moved: (u64, u64)) -> Self {
        let progress =
            Progress::start((0..).map(BrokerId).zip(found).map(|(id, dir)| (id, dir.path.clone())).collect());
        Self { admin, broker, drained, progress, started: SortedMap::new(), moves: batch::Moved::default(), moved }
    }

    async fn finish(mut self) -> Result<(u64, u64)> {
        let left = until_done(async || self.look().await).await;
        self.progress.clear();
        let ended = left.and_then(|left| match left {
            Some(_) => bail!("interrupted; what is being copied goes on, and the next run does the rest"),
            None => Ok(self.moved),
        });
        after_moving(self.moved, ended)
    }

    /// Starts what should move now. Returns how many partitions are left.
    async fn look(&mut self) -> Result<usize> {
        let mut dirs = Dirs::of(self.admin.describe_log_dirs(self.broker).await?, self.drained);
        let (mut unmoved, moved) = (SortedMap::new(), &mut self.moved);
        let mut may_be_cancelled = false;
        self.started.retain(|name, Started { to, astray }| {
            let Some(partition) = dirs.cluster.partitions.get_mut(name) else { return false };
            if partition.replicas == *to && partition.arriving.is_empty() && !dirs.left.contains(name) {
                *moved = (moved.0 + 1, moved.1 + partition.bytes);
                return false;
            }
            if partition.arriving.is_empty() {
                may_be_cancelled = true;
                partition.stays = true;
                partition.replicas.clone_from(to);
                if astray.get_or_insert_with(Instant::now).elapsed() > LISTED_FOR {
                    unmoved.insert(
                        name.clone(),
                        "the copy was cancelled or has failed; the broker's log says which".to_owned(),
                    );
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
        let plan = match self.drained {
            Some(_) => dirs.plan(self.broker)?,
            None => {
                self.moves.settle(&mut dirs.cluster);
                balance::rest(&dirs.cluster)
            }
        };
        self.progress.show(&dirs.cluster, &plan, u64::MAX);
        let mut started = batch::next(&dirs.cluster, &plan, u64::MAX);
        if plan.changes.keys().all(|name| is_internal(&name.topic)) {
            // Coordinators keep their state, so they need not move one by one.
            started = plan.changes.iter().map(|(name, change)| (name.clone(), change.to.clone())).collect();
        }
        if may_be_cancelled {
            started.clear();
        }
        self.moves.add(started.keys());
        self.start(&dirs, started).await?;
        Ok(dirs.left.len().max(self.started.len()).max(plan.changes.len()).max(copies))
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
        self.started.extend(lists.into_iter().map(|(name, to)| (name, Started { to, astray: None })));
        Ok(())
    }
}
