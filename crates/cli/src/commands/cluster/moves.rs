//! Moves replicas: starts a few copies, waits until some have ended, plans again, and starts the next ones.
//!
//! The cluster does the work, and this only decides when each copy begins. It stores nothing, so it may end at any
//! time: copies under way continue, and the next run has what is left. Another command may move partitions at the same
//! time.

use std::{pin::pin, time::Duration};

use anyhow::{Result, anyhow, bail};
use client::{
    Admin,
    admin::{AdminError, ElectionType},
};
use metadata::{
    balance::{self, Change, Cluster, Plan, Role, batch, drain::Refusal},
    topic_name::is_internal,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tokio::time::{Instant, sleep};
use tools::cluster::Faults;

use super::{
    limit::{self, Limit},
    lists::Lists,
    progress::{Progress, STANDS_STILL},
    survey::Survey,
    too_few::{self, BrokersDown},
    waits::{self, Waits},
    written::Written,
};
use crate::{terminal::note, text};

/// The least time between two looks at the cluster.
const PAUSE: Duration = Duration::from_millis(200);
/// A look at a large cluster takes a while. Then the pause is this many times as long.
const PAUSE_PER_LOOK: u32 = 4;

/// A look that has only waited for a frozen broker must not hold up all moves for a minute.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long to go on without answers, for example while the cluster elects a controller.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Brokers hear of a change a little later than the controller. Only after this time, a partition that is not where it
/// should be counts as changed by somebody else.
const HEARD_AFTER: Duration = Duration::from_secs(5);
/// After this time without progress, the leader of a copy is asked whether its log is intact.
const ASKED_AFTER: Duration = Duration::from_secs(2);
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

/// Where replicas should be in the end.
#[derive(Clone, Copy)]
pub(super) enum Goal<'a> {
    Balanced,
    /// Away from these brokers.
    Drained(&'a [BrokerId]),
    /// Where a plan says. No other partition is touched or waited for.
    Planned(&'a Plan),
}

/// Replicas that move to other brokers.
pub(super) struct Moves<'a> {
    admin: &'a Admin,
    goal: Goal<'a>,
    /// The brokers to empty.
    drained: &'a [BrokerId],
    /// The brokers that the command has named as down.
    down: SortedSet<BrokerId>,
    /// `None` if topics need not list the replicas that are limited.
    lists: Option<Lists>,
    /// The last replicas that each partition was given. They may be a step towards those of a plan.
    given: SortedMap<TopicPartition, Vec<BrokerId>>,
    /// How many partitions of a plan have their new replicas.
    in_place: usize,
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
    waits: Waits,
    /// Whether the last look has found that the drain cannot go on.
    is_refused: bool,
    /// How the commands begin that warnings suggest.
    program: String,
    /// How many replicas have moved, and their bytes.
    moved: (u64, u64),
}

/// What has moved, once everything is where it should be.
pub(super) struct Done {
    pub(super) replicas: u64,
    pub(super) bytes: u64,
    pub(super) took: Duration,
}

impl<'a> Moves<'a> {
    /// Puts the limit in force. The commands that warnings suggest begin with `program`.
    pub(super) async fn begin(
        admin: &'a Admin,
        survey: &Survey,
        written: Written,
        limit: &Limit,
        goal: Goal<'a>,
        program: &str,
    ) -> Result<Self> {
        limit.set(admin).await?;
        limit::warn_of_own(admin, &survey.up, limit.rate, program).await?;
        let lists = match (limit::needs_lists(admin, &survey.up).await?, goal) {
            (false, _) => None,
            (true, Goal::Planned(plan)) => Some(Lists::of_moves(admin).await?.only_of(plan)),
            (true, _) => Some(Lists::of_moves(admin).await?),
        };
        Ok(Self {
            lists,
            written,
            limit: limit.rate,
            program: program.to_owned(),
            ..Self::without_copies(admin, survey, goal)
        })
    }

    /// For a goal that only changes leaders, and so needs no limit.
    pub(super) fn without_copies(admin: &'a Admin, survey: &Survey, goal: Goal<'a>) -> Self {
        // A plan may include moves that an earlier run has begun. They may be only a step towards its replicas.
        let begun = survey.moving.iter().filter_map(|name| {
            let Goal::Planned(plan) = goal else { return None };
            let Change { from, bytes, .. } = plan.changes.get(name)?.clone();
            let to = survey.cluster.partitions.get(name)?.replicas.clone();
            Some((name.clone(), Started { from, to, bytes, astray: None }))
        });
        let started = begun.collect::<SortedMap<_, _>>();
        Self {
            admin,
            goal,
            drained: if let Goal::Drained(ids) = goal { ids } else { &[] },
            down: survey.down(),
            lists: None,
            given: started.iter().map(|(name, one)| (name.clone(), one.to.clone())).collect(),
            in_place: 0,
            written: Written::default(),
            limit: u64::MAX,
            started,
            moves: batch::Moved::default(),
            asked: SortedSet::new(),
            offline: SortedMap::new(),
            given_up: SortedMap::new(),
            progress: Progress::start(SortedMap::new()),
            waits: Waits::default(),
            is_refused: false,
            program: "milena".to_owned(),
            moved: (0, 0),
        }
    }

    /// Moves replicas until all are where they should be. Ctrl-C is a failure, or a shell would go on with the next
    /// command.
    pub(super) async fn finish(mut self) -> Result<Done> {
        let ended = until_done(async || self.look().await).await;
        self.progress.clear();
        let ended = ended.and_then(|moving| match moving {
            None => name_unmoved(&self.given_up),
            Some(0) => Err(anyhow!("interrupted; run the command again to do the rest")),
            Some(_) => Err(anyhow!(
                "interrupted; what is being copied goes on, until `milena cluster balance --stop` cancels it; run the \
                 command again to do the rest"
            )),
        });
        let cleared = match self.lists.take() {
            Some(lists) => lists.clear(self.admin).await,
            None => Ok(()),
        };
        let (replicas, bytes) = self.moved;
        match (self.goal, ended.and(cleared)) {
            (Goal::Planned(plan), Err(error)) if self.in_place > 0 => {
                let all = text::counted(plan.changes.len() as i64, "partition");
                return Err(error.context(format!("after changing {} of {all}", self.in_place)));
            }
            (_, ended) => after_moving(self.moved, ended)?,
        }
        Ok(Done { replicas, bytes, took: self.progress.took() })
    }

    /// Whether a partition is any business of this command.
    fn is_concerned(&self, name: &TopicPartition) -> bool {
        match self.goal {
            Goal::Planned(plan) => plan.changes.contains_key(name) && !self.given_up.contains_key(name),
            _ => true,
        }
    }

    /// Looks at the cluster, and starts what should move now. Returns how many partitions are not in place yet.
    async fn look(&mut self) -> Result<usize> {
        let mut survey = Survey::take(self.admin, self.drained).await?;
        if !survey.down().is_subset(&self.down) {
            self.progress.clear();
            survey.warn_of_down(&self.down, if let Goal::Planned(plan) = self.goal { Some(plan) } else { None });
            self.down.append(&mut survey.down());
        }
        if let Goal::Planned(_) = self.goal {
            survey.let_unhealthy_ones_move();
            // No step on the way may name a cordoned broker, so their replicas leave together.
            let cordoned = survey.cluster.brokers.values_mut().filter(|broker| broker.role == Role::Cordoned);
            cordoned.for_each(|broker| broker.role = Role::Drained);
        }
        self.written.add_to(&mut survey.cluster);
        let flawed = self.with_flawed_leader(&survey).await;
        self.explain_waits(&survey, &flawed);
        let is_doubtful = self.settle(&mut survey)?;
        let unled = self.elect_leaders(&survey.cluster).await?;
        self.give_up(&survey.cluster, &flawed).await?;
        self.note_offline(&mut survey.cluster);
        for name in self.given_up.keys() {
            if let Some(partition) = survey.cluster.partitions.get_mut(name) {
                partition.stays = true;
            }
        }
        let plan = match self.goal {
            Goal::Balanced => {
                self.moves.settle(&mut survey.cluster);
                balance::rest(&survey.cluster)
            }
            Goal::Drained(_) => self.rest_of_drain(&survey)?,
            Goal::Planned(plan) => self.rest_of(plan, &survey.cluster),
        };
        self.progress.show(&survey.cluster, &plan, self.limit);
        let started = match self.goal {
            _ if is_doubtful => SortedMap::new(),
            Goal::Planned(_) if keeps_coordinators(&plan, &survey.cluster) => {
                plan.changes.iter().map(|(name, change)| (name.clone(), change.to.clone())).collect()
            }
            _ => batch::next(&survey.cluster, &plan, self.limit),
        };
        self.moves.add(started.keys());
        if let Some(lists) = &mut self.lists {
            lists.add(self.admin, &survey.cluster, &started).await?;
        }
        self.start(&survey.cluster, started).await?;
        let waiting = plan.changes.keys().filter(|name| !self.started.contains_key(*name));
        let elsewhere =
            survey.moving.iter().filter(|name| self.is_concerned(name) && !self.started.contains_key(*name));
        Ok(self.started.len() + waiting.count() + elsewhere.count() + self.offline.len() + unled)
    }

    /// The partitions whose copy stands still, and whose leader reports damaged, missing or unusable files. Some such
    /// logs can still be copied, so the report alone is no reason for a warning.
    async fn with_flawed_leader(&self, survey: &Survey) -> SortedMap<TopicPartition, BrokerId> {
        let standing = self.progress.standing(ASKED_AFTER).filter(|(name, _)| self.is_concerned(name));
        let led = standing.filter_map(|(name, _)| Some((name.clone(), survey.cluster.partitions.get(name)?.leader?)));
        let mut led = led.filter(|(_, leader)| survey.up.contains(leader)).collect::<SortedMap<_, _>>();
        let faults = Faults::of(self.admin, &led.values().copied().collect()).await;
        led.retain(|name, leader| faults.is_flawed(*leader, name));
        led
    }

    fn explain_waits(&mut self, survey: &Survey, flawed: &SortedMap<TopicPartition, BrokerId>) {
        let moving = survey.moving.iter().filter(|name| self.is_concerned(name)).collect::<Vec<_>>();
        for line in self.waits.news(survey, &moving, flawed, self.limit, &self.program) {
            self.progress.clear();
            note!("{line}");
        }
    }

    /// What is left of a drain. [`until_done`] bears a refusal for a while, which must not look like a hang.
    fn rest_of_drain(&mut self, survey: &Survey) -> Result<Plan> {
        let plan = too_few::plan(survey);
        if let (Err(error), false) = (&plan, self.is_refused) {
            self.progress.clear();
            note!("Warning: {error:#}.");
            note!("The command gives up if that lasts for {}.", text::duration(SILENCE_MAX.as_millis() as u64));
        }
        self.is_refused = plan.is_err();
        plan
    }

    /// The changes of a plan that have yet to start. It gives up those whose partition is not as the plan has found it.
    fn rest_of(&mut self, plan: &Plan, cluster: &Cluster) -> Plan {
        let mut changes = SortedMap::new();
        self.in_place = 0;
        for (name, change) in &plan.changes {
            if self.started.contains_key(name) || self.given_up.contains_key(name) {
                continue;
            }
            let from = self.given.get(name).unwrap_or(&change.from);
            match cluster.partitions.get(name) {
                Some(partition) if partition.replicas == change.to => self.in_place += usize::from(!partition.stays),
                Some(partition) if partition.replicas == *from && !partition.stays => {
                    changes.insert(name.clone(), Change { from: from.clone(), ..change.clone() });
                }
                Some(_) => _ = self.given_up.insert(name.clone(), "another command has changed it".to_owned()),
                None => _ = self.given_up.insert(name.clone(), "its topic has been deleted".to_owned()),
            }
        }
        Plan { changes }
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
        let (admin, may_resize) = (self.admin, matches!(self.goal, Goal::Planned(_)));
        let refused = admin.repeating(async || admin.reassign(&request, may_resize).await).await?;
        for (name, to) in lists {
            self.given.insert(name.clone(), to.clone());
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
    /// partitions are concerned, and of a plan, those that it gives another first replica. Returns how many are left.
    async fn elect_leaders(&mut self, cluster: &Cluster) -> Result<usize> {
        let goal = self.goal;
        let others = cluster.partitions.iter().filter(|(name, partition)| {
            let is_concerned = |leader| match goal {
                Goal::Balanced => true,
                Goal::Drained(ids) => ids.contains(&leader),
                Goal::Planned(plan) => {
                    plan.changes.get(*name).is_some_and(|one| one.to == partition.replicas && one.to[0] != one.from[0])
                }
            };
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
            self.admin.elect_leaders(ElectionType::Preferred, now).await?;
            self.asked.extend(now.iter().map(|name| (*name).clone()));
        }
        Ok(later.len())
    }

    /// Cancels copies that cannot end.
    async fn give_up(&mut self, cluster: &Cluster, flawed: &SortedMap<TopicPartition, BrokerId>) -> Result<()> {
        let full = batch::without_room(cluster).into_iter().map(|name| (name, "the disk of its new broker is full"));
        let mut hopeless = full.map(|(name, why)| (name.clone(), why.to_owned())).collect::<SortedMap<_, _>>();
        for (name, id) in self.progress.hopeless(cluster) {
            let why = format!("the copy on broker {id} has come no closer for {}", text::duration(STANDS_STILL));
            let is_down = cluster.brokers.get(&id).is_none_or(|broker| broker.role == Role::Down);
            let why = match flawed.get(&name) {
                _ if is_down => format!("{why}. That broker is down; run the command again"),
                Some(leader) => format!("{why}: {}", waits::of_flawed_leader(*leader, &self.program)),
                None => format!("{why}. A higher --max helps if producers are faster"),
            };
            hopeless.insert(name, why);
        }
        hopeless.retain(|name, _| self.is_concerned(name));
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
    let mut interrupt = pin!(crate::embedded::interrupted());
    let (mut answered_at, mut left) = (Instant::now(), 0);
    loop {
        let began = Instant::now();
        let looked = async {
            match look().await {
                Ok(0) => return Ok(true),
                Ok(count) => (answered_at, left) = (Instant::now(), count),
                Err(error) => {
                    // Without a broker that is being restarted, too few may be left.
                    let may_pass = error.is::<Refusal>()
                        || error.is::<BrokersDown>()
                        || matches!(error.downcast_ref(), Some(AdminError::Cluster(_)));
                    if !may_pass || answered_at.elapsed() > SILENCE_MAX {
                        return Err(error);
                    }
                }
            }
            sleep((began.elapsed() * PAUSE_PER_LOOK).clamp(PAUSE, PAUSE_MAX)).await;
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

/// Lets an error say how many replicas have moved before it, and their bytes.
pub(super) fn after_moving<T>((replicas, bytes): (u64, u64), result: Result<T>) -> Result<T> {
    let (count, bytes) = (text::counted(replicas as i64, "replica"), text::size(bytes as i64));
    result.map_err(
        |error| if replicas == 0 { error } else { error.context(format!("after moving {count} with {bytes}")) },
    )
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
    let (cancelled, refused) = try_to_cancel(admin, names).await?;
    match refused.into_iter().next() {
        Some((name, refusal)) => Err(anyhow::Error::from(refusal).context(format!("{name} is still being moved"))),
        None => Ok(cancelled),
    }
}

/// The same, and returns the moves that the controller does not cancel.
pub(super) async fn try_to_cancel(
    admin: &Admin,
    names: impl Iterator<Item = &TopicPartition>,
) -> Result<(usize, Vec<(TopicPartition, client::admin::Refusal)>)> {
    let request = names.map(|name| (name.clone(), None)).collect::<SortedMap<_, _>>();
    if request.is_empty() {
        return Ok((0, Vec::new()));
    }
    let refused = admin.reassign(&request, false).await?;
    let has_ended =
        |code| matches!(code, ErrorCode::NO_REASSIGNMENT_IN_PROGRESS | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let cancelled = request.len() - refused.len();
    Ok((cancelled, refused.into_iter().filter(|(_, refusal)| !has_ended(refusal.code)).collect()))
}

/// How many partitions of coordinators get a copy. Between brokers, they move one by one.
fn coordinators(plan: &Plan) -> usize {
    let copied =
        |(name, change): &(&TopicPartition, &Change)| is_internal(&name.topic) && change.copies().next().is_some();
    plan.changes.iter().filter(copied).count()
}

/// Whether a plan is only about the partitions of coordinators, and leaves their leaders as they are. Then none has to
/// load its state again, so they need not move one by one.
fn keeps_coordinators(plan: &Plan, cluster: &Cluster) -> bool {
    plan.changes.iter().all(|(name, Change { from, to, .. })| {
        let leader_stays = cluster.partitions[name].leader.is_some_and(|leader| to.contains(&leader));
        is_internal(&name.topic) && leader_stays && from[0] == to[0]
    })
}

/// What it costs to reach [`Goal::Planned`].
pub(super) fn cost_of_planned(plan: &Plan, cluster: &Cluster, limit: u64) -> String {
    if keeps_coordinators(plan, cluster) { cost_in_turns(plan, cluster, limit, 1) } else { cost(plan, cluster, limit) }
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
    let takes = text::duration((copied as u64).saturating_add(turns as u64 * EACH_MS));
    let (bytes, limit) = (text::size(plan.bytes() as i64), text::size(limit as i64));
    format!("moves {copies} with {bytes}. At {limit}/s for each broker (--max), it takes about {takes}")
}
