//! Moves replicas: starts a few copies, waits until some have ended, plans again, and starts the next ones.
//!
//! The cluster does the work, and this only decides when each copy begins. It stores nothing, so it may end at any
//! time: copies under way continue, and the next run has what is left. Another command may move partitions at the same
//! time.

use std::{pin::pin, time::Duration};

use anyhow::{Result, bail};
use client::{Admin, admin::AdminError};
use metadata::{
    balance::{
        self, Change, Cluster, Plan, batch,
        drain::{Refusal, drain},
    },
    topic_name::is_internal,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tokio::time::{Instant, sleep};

use super::{
    limit,
    progress::{Progress, STANDS_STILL},
    survey::Survey,
    written::Written,
};
use crate::text;

/// The least time between two looks at the cluster.
const PAUSE: Duration = Duration::from_millis(200);
/// A look at a large cluster takes a while. Then the pause is this many times as long.
const PAUSE_PER_LOOK: u32 = 4;
/// How long to go on without answers, for example while the cluster elects a controller.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Brokers hear of a change a little later than the controller. Only after this time, a partition that is not where it
/// should be counts as changed by somebody else.
const HEARD_AFTER: Duration = Duration::from_secs(5);
/// How long a move takes at least, for estimates.
const EACH_MS: u64 = 1000;
/// How many partitions to name that could not be moved.
const NAMED_MAX: usize = 10;

/// A partition that was told to move.
struct Started {
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    bytes: u64,
    /// Since when it is neither being moved nor where it should be.
    astray: Option<Instant>,
}

/// Replicas that move to other brokers.
pub(super) struct Moves<'a> {
    admin: &'a Admin,
    /// The brokers to empty. If there are none, all are to be balanced.
    drained: &'a [BrokerId],
    /// Whether topics have to list the replicas that are limited.
    needs_lists: bool,
    /// How much producers wrote when this began.
    written: Written,
    /// How many bytes per second each broker may send and receive.
    limit: u64,
    started: SortedMap<TopicPartition, Started>,
    moves: batch::Moved,
    /// The partitions whose first replica was asked to lead, and does not yet.
    asked: SortedSet<TopicPartition>,
    /// Since when partitions on drained brokers have had no leader.
    offline: SortedMap<TopicPartition, Instant>,
    /// The partitions that stay where they are, and why.
    given_up: SortedMap<TopicPartition, String>,
    progress: Progress,
    /// How many replicas have moved, and their bytes.
    moved: (u64, u64),
}

/// How it ended.
pub(super) enum End {
    /// Everything is where it should be.
    Done { replicas: u64, bytes: u64, took: Duration },
    /// Ctrl-C; this many partitions are still being moved.
    Interrupted { moving: usize },
}

impl<'a> Moves<'a> {
    pub(super) fn new(
        admin: &'a Admin,
        drained: &'a [BrokerId],
        needs_lists: bool,
        written: Written,
        limit: u64,
    ) -> Self {
        Self {
            admin,
            drained,
            needs_lists,
            written,
            limit,
            started: SortedMap::new(),
            moves: batch::Moved::default(),
            asked: SortedSet::new(),
            offline: SortedMap::new(),
            given_up: SortedMap::new(),
            progress: Progress::start(SortedMap::new()),
            moved: (0, 0),
        }
    }

    /// Moves replicas until all are where they should be, or until Ctrl-C.
    pub(super) async fn finish(mut self) -> Result<End> {
        let ended = until_done(async || self.look().await).await;
        self.progress.clear();
        if let Some(moving) = ended? {
            return Ok(End::Interrupted { moving });
        }
        if self.needs_lists {
            limit::clear_lists(self.admin).await?;
        }
        name_unmoved(&self.given_up)?;
        let (replicas, bytes) = self.moved;
        Ok(End::Done { replicas, bytes, took: self.progress.took() })
    }

    /// Looks at the cluster, and starts what should move now. Returns how many partitions are not in place yet.
    async fn look(&mut self) -> Result<usize> {
        let mut survey = Survey::take(self.admin, self.drained).await?;
        self.written.add_to(&mut survey.cluster);
        let is_doubtful = self.settle(&mut survey)?;
        let unled = self.elect_leaders(&survey.cluster).await?;
        self.give_up(&survey.cluster).await?;
        self.note_offline(&mut survey.cluster);
        for name in self.given_up.keys() {
            if let Some(partition) = survey.cluster.partitions.get_mut(name) {
                partition.stays = true;
            }
        }
        let plan = match self.drained {
            [] => {
                self.moves.settle(&mut survey.cluster);
                balance::rest(&survey.cluster)
            }
            _ => drain(&survey.cluster)?,
        };
        self.progress.show(&survey.cluster, &plan);
        let started = if is_doubtful { SortedMap::new() } else { batch::next(&survey.cluster, &plan, self.limit) };
        self.moves.add(started.keys());
        if self.needs_lists {
            limit::add_to_lists(self.admin, &survey.cluster, &started).await?;
        }
        self.start(&survey.cluster, started).await?;
        let waiting = plan.changes.keys().filter(|name| !self.started.contains_key(*name));
        let elsewhere = survey.moving.iter().filter(|name| !self.started.contains_key(*name));
        Ok(self.started.len() + waiting.count() + elsewhere.count() + self.offline.len() + unled)
    }

    /// Partitions on drained brokers may be without a leader while another one is elected. Until then they stay.
    fn note_offline(&mut self, cluster: &mut Cluster) {
        let before = std::mem::take(&mut self.offline);
        for (name, partition) in &mut cluster.partitions {
            let is_on = |id| partition.replicas.contains(id);
            if partition.leader.is_some() || !self.drained.iter().any(is_on) || self.given_up.contains_key(name) {
                continue;
            }
            partition.stays = true;
            let since = before.get(name).copied().unwrap_or_else(Instant::now);
            if since.elapsed() < SILENCE_MAX {
                self.offline.insert(name.clone(), since);
            } else {
                self.given_up.insert(name.clone(), "it has no leader to copy from".to_owned());
            }
        }
    }

    /// Gives partitions their new replicas.
    pub(super) async fn start(
        &mut self,
        cluster: &Cluster,
        lists: SortedMap<TopicPartition, Vec<BrokerId>>,
    ) -> Result<()> {
        if lists.is_empty() {
            return Ok(());
        }
        let request = lists.iter().map(|(name, to)| (name.clone(), Some(to.clone()))).collect();
        let refused = self.admin.reassign(&request).await?;
        for (name, to) in lists {
            let partition = &cluster.partitions[&name];
            let (from, bytes) = (partition.replicas.clone(), partition.bytes);
            self.started.insert(name, Started { from, to, bytes, astray: None });
        }
        for (name, refusal) in refused {
            self.started.remove(&name);
            if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                self.given_up.insert(name, refusal.to_string());
            }
        }
        Ok(())
    }

    /// Notes which partitions are where they should be. Returns whether some may have been sent back, so that nothing
    /// new should start.
    fn settle(&mut self, survey: &mut Survey) -> Result<bool> {
        let (mut cancelled, mut is_doubtful, moved) = (0, false, &mut self.moved);
        self.started.retain(|name, one| {
            let Some(partition) = survey.cluster.partitions.get_mut(name) else { return false };
            if survey.moving.contains(name) {
                return true;
            }
            if partition.replicas == one.to {
                let copies = one.to.iter().filter(|id| !one.from.contains(id)).count() as u64;
                *moved = (moved.0 + copies, moved.1 + copies * one.bytes);
                return false;
            }
            let is_back = partition.is_back(&one.from, &one.to);
            if one.astray.get_or_insert_with(Instant::now).elapsed() < HEARD_AFTER {
                is_doubtful |= is_back;
                partition.stays = true;
                partition.replicas.clone_from(&one.to);
                return true;
            }
            cancelled += i64::from(is_back);
            false
        });
        if cancelled > 0 {
            bail!("another command has cancelled the moves of {}", text::counted(cancelled, "partition"));
        }
        Ok(is_doubtful)
    }

    /// Lets the first replicas lead where others do, in a few partitions at a time. Of brokers to empty, only their own
    /// partitions are concerned. Returns how many are left.
    async fn elect_leaders(&mut self, cluster: &Cluster) -> Result<usize> {
        let is_concerned = |leader| self.drained.is_empty() || self.drained.contains(&leader);
        let others = cluster.partitions.iter().filter(|(_, partition)| {
            let (first, leader) = (partition.replicas.first(), partition.leader);
            first != leader.as_ref()
                && leader.is_some_and(is_concerned)
                && first.is_some_and(|id| partition.in_sync.contains(id))
        });
        let others = others.map(|(name, _)| name).collect::<SortedSet<_>>();
        self.asked.retain(|name| others.contains(name));
        let waiting = others.into_iter().filter(|name| !self.asked.contains(*name)).collect::<Vec<_>>();
        let (now, later) = waiting.split_at(waiting.len().min(batch::LEADERS_MAX));
        if !now.is_empty() {
            self.admin.elect_preferred_leaders(now.to_vec()).await?;
            self.asked.extend(now.iter().map(|name| (*name).clone()));
        }
        Ok(later.len())
    }

    /// Cancels copies that cannot end.
    async fn give_up(&mut self, cluster: &Cluster) -> Result<()> {
        let full = batch::without_room(cluster).into_iter().map(|name| (name, "the disk of its new broker is full"));
        let mut hopeless = full.map(|(name, why)| (name.clone(), why.to_owned())).collect::<SortedMap<_, _>>();
        for (name, id) in self.progress.hopeless(cluster) {
            let why = format!("the copy on broker {id} has come no closer for {}", text::duration(STANDS_STILL));
            hopeless.insert(name, format!("{why}. A higher --max helps if producers are faster"));
        }
        cancel(self.admin, hopeless.keys()).await?;
        for (name, why) in hopeless {
            self.started.remove(&name);
            self.given_up.insert(name, why);
        }
        Ok(())
    }
}

/// Looks at the cluster until nothing is left to do, or until Ctrl-C. Then it returns how many partitions were left.
///
/// # Arguments
/// - `look` starts what should move now, and returns how many partitions are not in place yet.
pub(super) async fn until_done(mut look: impl AsyncFnMut() -> Result<usize>) -> Result<Option<usize>> {
    let mut interrupt = pin!(tokio::signal::ctrl_c());
    let (mut answered_at, mut left) = (Instant::now(), 0);
    loop {
        let began = Instant::now();
        let looked = async {
            match look().await {
                Ok(0) => return Ok(true),
                Ok(count) => (answered_at, left) = (Instant::now(), count),
                Err(error) => {
                    // Without a broker that is being restarted, too few may be left.
                    let may_pass =
                        error.is::<Refusal>() || matches!(error.downcast_ref(), Some(AdminError::Cluster(_)));
                    if !may_pass || answered_at.elapsed() > SILENCE_MAX {
                        return Err(error);
                    }
                }
            }
            sleep(PAUSE.max(began.elapsed() * PAUSE_PER_LOOK)).await;
            Ok(false)
        };
        tokio::select! {
            is_done = looked => if is_done? {
                return Ok(None);
            },
            interrupted = &mut interrupt => {
                interrupted?;
                return Ok(Some(left));
            }
        }
    }
}

/// Fails if partitions could not be moved, and says why.
pub(super) fn name_unmoved(unmoved: &SortedMap<TopicPartition, String>) -> Result<()> {
    if unmoved.is_empty() {
        return Ok(());
    }
    let named = unmoved.iter().take(NAMED_MAX).map(|(name, why)| format!("{name}: {why}"));
    let count = text::counted(unmoved.len() as i64, "partition");
    bail!(crate::failure::Listed { title: format!("{count} could not be moved:"), items: named.collect() });
}

/// Stops moving these partitions. Returns how many had not ended by themselves.
pub(super) async fn cancel(admin: &Admin, names: impl Iterator<Item = &TopicPartition>) -> Result<usize> {
    let request = names.map(|name| (name.clone(), None)).collect::<SortedMap<_, _>>();
    if request.is_empty() {
        return Ok(0);
    }
    let refused = admin.reassign(&request).await?;
    let has_ended =
        |code| matches!(code, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    if let Some((name, refusal)) = refused.iter().find(|(_, refusal)| !has_ended(refusal.code)) {
        return Err(anyhow::Error::from(refusal.clone()).context(format!("{name} is still being moved")));
    }
    Ok(request.len() - refused.len())
}

/// How many partitions of coordinators get a copy. Between brokers, they move one by one.
fn coordinators(plan: &Plan) -> usize {
    let copied =
        |(name, change): &(&TopicPartition, &Change)| is_internal(&name.topic) && change.copies().next().is_some();
    plan.changes.iter().filter(copied).count()
}

/// What it costs to carry out a plan.
pub(super) fn cost(plan: &Plan, cluster: &Cluster, limit: u64) -> String {
    cost_in_turns(plan, cluster, limit, 1 + coordinators(plan))
}

/// The same if moves begin one after the other this many times:
/// `moves 8 replicas with 3.0 GiB. At 64 MiB/s for each broker (--max), it takes about 25.0 s`.
pub(super) fn cost_in_turns(plan: &Plan, cluster: &Cluster, limit: u64, turns: usize) -> String {
    let copies = text::counted(plan.copies() as i64, "replica");
    let copied = plan.bytes_of_busiest(cluster) as f64 / limit as f64 * 1000.0;
    let takes = text::duration(copied as u64 + turns as u64 * EACH_MS);
    let (bytes, limit) = (text::size(plan.bytes() as i64), text::size(limit as i64));
    format!("moves {copies} with {bytes}. At {limit}/s for each broker (--max), it takes about {takes}")
}
