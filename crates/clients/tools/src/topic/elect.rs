//! Elects the leaders of partitions, as Kafka's `LeaderElectionCommand` does.
//!
//! An unclean election loses the records that only the brokers have that are down. These cannot be asked, so the number
//! is unknown. But a group that has read beyond the logs that are left shows how many offsets are lost at least.

use std::convert::Infallible;

use client::{
    Admin,
    admin::{AdminError, ElectionType},
    cluster::{Partition, Topic},
};
use health::{Brokers, NewLeaderWarning, beyond_end::BeyondEnd, log_faults, lost_ends};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Offset, TopicPartition},
};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Operation, Plan, Progress, RequiredAcl, ResultExt as _, ToJson, Value as PlanValue, cancellable,
    may_hide_topics,
};

use super::{
    TopicGuard,
    readers::Readers,
    select::{select, tiered_among},
};

mod groups;

/// One request elects so many leaders. Their producers have to find the new ones, and wait meanwhile.
const ELECTIONS_MAX: usize = metadata::balance::batch::LEADERS_MAX;

/// The election in one partition.
#[derive(Debug)]
pub struct Election {
    pub partition: TopicPartition,
    pub old_leader: Option<BrokerId>,
    /// The replicas that can become the leader. In an unclean election, the controller chooses one of them.
    pub candidates: Vec<BrokerId>,
    /// What an unclean election loses.
    pub loss: Option<Loss>,
    pub outcome: Outcome,
    /// The groups that have read records which the new leader lacks.
    pub groups_ahead: Vec<BeyondEnd>,
    /// The leader epoch before the election.
    epoch: LeaderEpoch,
}

/// What is known of the records that an unclean election gives up.
#[derive(Debug, Default)]
pub struct Loss {
    /// Where the log of each candidate ends; `None` if unknown. All later records are lost. So are earlier ones
    /// if the candidate has once led, and has kept records that no other replica got.
    pub ends: Vec<Option<Offset>>,
    /// The brokers that are down and may have later records; `None` if unknown.
    pub awaited: Option<Vec<BrokerId>>,
    /// The groups that have read beyond one of these ends, and their offsets.
    pub groups: Vec<(String, Offset)>,
    /// Whether the remote store may have later records than the candidates, and an empty one would keep them. A broker
    /// of Apache Kafka does not.
    pub is_tiered: bool,
    /// Where the committed records ended, according to the candidates that have lost some.
    committed: Option<Offset>,
    /// The same as `groups`, for all that read the partition.
    readers: Vec<(String, Offset)>,
}

impl Loss {
    /// The earliest and the latest end of a candidate's log, if all are known.
    #[must_use]
    pub fn end(&self) -> Option<(Offset, Offset)> {
        let ends = self.ends.iter().copied().collect::<Option<Vec<_>>>()?;
        ends.iter().copied().min().zip(ends.iter().copied().max())
    }

    /// Whether the new leader may be empty, and so continue behind the last copy in the remote store.
    #[must_use]
    pub fn may_keep_copies(&self) -> bool {
        self.is_tiered && self.ends.contains(&Some(Offset::ZERO))
    }

    /// How many offsets are lost at least, if a group or a candidate shows that any are.
    #[must_use]
    pub fn at_least(&self) -> Option<i64> {
        let read = self.groups.iter().map(|(_, offset)| *offset);
        let committed = read.chain(self.committed).max().filter(|_| !self.may_keep_copies())?;
        Some(committed.0 - self.end()?.1.0).filter(|lost| *lost > 0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The election has not been asked for.
    Planned,
    /// With the new leader, if the brokers name it already.
    Elected(Option<BrokerId>),
    /// The partition got its leader by itself, after the plan was made.
    NotNeeded,
    /// No replica can lead, or the controller has refused, for this reason.
    Impossible(String),
    /// The request got no answer.
    Unknown,
}

/// The partitions that need an election.
#[derive(Debug)]
pub struct ElectPlan {
    pub kind: ElectionType,
    pub elections: Vec<Election>,
    /// Why more groups may have read records that are lost.
    pub unknown: Vec<String>,
    /// About replicas that may lead, and lack records or are not known to be intact.
    pub warnings: Vec<NewLeaderWarning>,
    is_applied: bool,
    acls: Vec<RequiredAcl>,
}

impl ElectPlan {
    /// Looks at these partitions of these topics. An empty list stands for all.
    pub async fn new(admin: &Admin, kind: ElectionType, names: &[&str], partitions: &[i32]) -> Result<Self, Error> {
        let acls =
            [vec![RequiredAcl::cluster(Operation::Alter)], RequiredAcl::topics(Operation::Describe, names)].concat();
        let topics = select(admin, names, partitions).await.requires(acls.clone())?;
        let up = brokers_up(admin).await.requires(acls.clone())?;
        let elections = all(&topics).filter_map(|(name, partition)| election(kind, name, partition, &up));
        let elections = elections.collect::<Vec<_>>();
        let leaders = elections.iter().flat_map(|one| one.candidates.iter().map(|id| (&one.partition, *id)));
        let warnings = log_faults::of_new_leaders(admin, &leaders.collect::<Vec<_>>()).await;
        let mut plan = Self { kind, elections, unknown: Vec::new(), warnings, is_applied: false, acls };
        if kind == ElectionType::Unclean && plan.planned().next().is_some() {
            plan.find_losses(admin, &up).await;
        }
        plan.add_useless_leaders(admin, &topics).await;
        Ok(plan)
    }

    /// Adds the partitions that only seem to need no election. The metadata name a dead leader until the controller
    /// notices it, and for ever without a controller. They also name one that cannot open its log.
    async fn add_useless_leaders(&mut self, admin: &Admin, topics: &[Topic]) {
        let is_settled =
            |one: &Partition| self.kind == ElectionType::Unclean || one.leader == one.replicas.first().copied();
        let led = all(topics)
            .filter(|(_, one)| is_settled(one))
            .filter_map(|(name, one)| Some((name, one.leader?, one.leader_epoch)));
        let led = led.collect::<Vec<_>>();
        let leaders = led.iter().map(|(_, id, _)| *id).collect::<SortedSet<_>>();
        let mut brokers = Brokers::with_up(leaders.clone());
        brokers.probe(admin, leaders.iter().copied()).await;
        brokers.probe_logs(admin, &leaders, topics).await;
        for (partition, id, epoch) in led {
            let why = if !brokers.is_reachable(id) {
                format!("its leader, broker {id}, is not responding, but has not been fenced")
            } else if brokers.offline_logs(&partition.topic, partition.partition).contains(&id) {
                format!("its leader, broker {id}, cannot open the log; run `milena cluster describe` for next steps")
            } else {
                continue;
            };
            let (old_leader, outcome) = (Some(id), Outcome::Impossible(why));
            let (candidates, groups_ahead) = (Vec::new(), Vec::new());
            self.elections.push(Election {
                partition,
                old_leader,
                candidates,
                loss: None,
                outcome,
                groups_ahead,
                epoch,
            });
        }
        self.elections.sort_by(|a, b| a.partition.cmp(&b.partition));
    }

    /// Fails if more partitions may need an election than the plan has. `names` are those that it was made for.
    pub async fn check_is_whole(&self, admin: &Admin, names: &[&str]) -> Result<(), Error> {
        if !self.is_applied && !Brokers::default().look_for_moves(admin).await {
            Err(TopicGuard::NoController.into())
        } else if names.is_empty() && may_hide_topics(admin).await {
            Err(TopicGuard::HiddenTopics.into())
        } else {
            Ok(())
        }
    }

    /// The elections that are possible, and have not been asked for.
    pub fn planned(&self) -> impl Iterator<Item = &Election> {
        self.elections.iter().filter(|election| election.outcome == Outcome::Planned)
    }

    fn topics(&self) -> Vec<String> {
        let mut names = self.planned().map(|election| election.partition.topic.clone()).collect::<Vec<_>>();
        names.dedup();
        names
    }

    async fn find_losses(&mut self, admin: &Admin, up: &SortedSet<BrokerId>) {
        let topics = self.topics();
        let topics = topics.iter().map(String::as_str).collect::<Vec<_>>();
        let awaited = admin.awaited(&topics, |id| up.contains(&id)).await.unwrap_or_default();
        let lost = lost_ends::find(admin, &topics, |id| up.contains(&id)).await;
        let tiered = tiered_among(admin, &topics).await;
        let (mut ends, mut of_milena) = (SortedMap::new(), Vec::new());
        for id in up.iter() {
            let held = self.planned().filter(|election| election.candidates.contains(id));
            let held = held.map(|election| election.partition.clone()).collect::<SortedSet<_>>();
            if !held.is_empty() {
                ends.insert(*id, admin.log_ends(*id, &held).await.unwrap_or_default());
                if !tiered.is_empty() && log_faults::is_milena(admin, *id).await {
                    of_milena.push(*id);
                }
            }
        }
        let readers = Readers::of(admin, &topics).await;
        for election in self.elections.iter_mut().filter(|election| election.outcome == Outcome::Planned) {
            let name = &election.partition;
            let ends = election.candidates.iter().map(|id| ends.get(id)?.get(name).copied()).collect();
            let read = readers.groups.iter().filter_map(|(id, offsets)| Some((id.clone(), *offsets.get(name)?)));
            let is_tiered = tiered.contains(&name.topic) && election.candidates.iter().all(|id| of_milena.contains(id));
            let awaited = awaited.get(name).cloned();
            let committed = lost.get(name).map(|lost| lost.offsets.end);
            let mut loss = Loss { ends, awaited, is_tiered, committed, groups: Vec::new(), readers: read.collect() };
            if let Some((end, _)) = loss.end() {
                loss.groups = loss.readers.iter().filter(|(_, offset)| *offset > end).cloned().collect();
            }
            election.loss = Some(loss);
        }
        self.unknown = readers.unknown;
        if self.planned().any(|election| election.loss.as_ref().and_then(Loss::end).is_none()) {
            self.unknown.push("a broker did not report its log end offset".to_owned());
        }
    }

    async fn elect(&mut self, admin: &Admin) -> Result<(), Error> {
        let topics = self.topics();
        let topics = topics.iter().map(String::as_str).collect::<Vec<_>>();
        if topics.is_empty() {
            return Ok(());
        }
        if self.kind == ElectionType::Unclean {
            self.check_candidates(admin, &topics).await?;
        }
        self.is_applied = true;
        let kind = self.kind;
        let planned = self.elections.iter_mut().filter(|election| election.outcome == Outcome::Planned);
        for some in planned.collect::<Vec<_>>().chunks_mut(ELECTIONS_MAX) {
            some.iter_mut().for_each(|election| election.outcome = Outcome::Unknown);
            let names = some.iter().map(|election| &election.partition).collect::<Vec<_>>();
            // A second attempt would not show whether the first one has lost records.
            let results = match kind {
                ElectionType::Unclean => admin.elect_leaders(kind, &names).await,
                ElectionType::Preferred => admin.repeating(async || admin.elect_leaders(kind, &names).await).await,
            };
            if let Err(AdminError::Refused(refusal)) = &results
                && !refusal.code.is_retriable()
            {
                some.iter_mut().for_each(|election| election.outcome = Outcome::Planned);
            }
            let (results, mut late) = (results?, None);
            for election in some {
                election.outcome = match &results[&election.partition] {
                    Ok(()) => Outcome::Elected(None),
                    Err(refusal) if refusal.code == ErrorCode::ELECTION_NOT_NEEDED => Outcome::NotNeeded,
                    Err(refusal) if refusal.code == ErrorCode::REQUEST_TIMED_OUT => {
                        late = Some(AdminError::from(refusal.clone()));
                        Outcome::Unknown
                    }
                    Err(refusal) => Outcome::Impossible(refusal.to_string()),
                };
            }
            late.map_or(Ok(()), Err)?;
        }
        self.find_leaders(admin, &topics).await;
        let unknown = groups::find(admin, &mut self.elections).await;
        self.unknown.extend(unknown);
        Ok(())
    }

    /// With other candidates, an election would lose other records than the plan says.
    async fn check_candidates(&self, admin: &Admin, topics: &[&str]) -> Result<(), Error> {
        let (topics, up) = (select(admin, topics, &[]).await?, brokers_up(admin).await?);
        let now = all(&topics).filter_map(|(name, partition)| election(self.kind, name, partition, &up));
        let now = now.map(|election| (election.partition, election.candidates)).collect::<SortedMap<_, _>>();
        match self.planned().find(|old| now.get(&old.partition).is_some_and(|now| *now != old.candidates)) {
            Some(Election { partition, .. }) => Err(Error::stale_plan(format!(
                "a broker hosting {partition} has started or stopped since the plan was made"
            ))),
            None => Ok(()),
        }
    }

    /// Brokers hear of an election a little later than the controller.
    async fn find_leaders(&mut self, admin: &Admin, topics: &[&str]) {
        let mut retry = admin.cluster().retry();
        loop {
            let topics = admin.topics(Some(topics)).await.unwrap_or_default();
            let leaders = all(&topics).map(|(name, partition)| (name, partition.leader)).collect::<SortedMap<_, _>>();
            let mut is_any_unknown = false;
            for election in self.elections.iter_mut().filter(|one| one.outcome == Outcome::Elected(None)) {
                let leader = leaders.get(&election.partition).copied().flatten();
                let leader = leader.filter(|id| Some(*id) != election.old_leader);
                election.outcome = Outcome::Elected(leader);
                is_any_unknown |= leader.is_none();
            }
            if !is_any_unknown || !retry.again().await {
                return;
            }
        }
    }
}

impl Plan for &mut ElectPlan {
    type Warning = NewLeaderWarning;
    type Event = Infallible;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let change = |election: &Election| {
            let old = election.old_leader.map_or(PlanValue::None, |id| PlanValue::Brokers(vec![id]));
            Change::new(&election.partition, old, PlanValue::Brokers(election.candidates.clone()))
        };
        self.planned().map(change).collect()
    }

    fn warnings(&self) -> Vec<NewLeaderWarning> {
        self.warnings.clone()
    }

    /// Waits until the brokers report the new leaders. Each election has its own outcome, also after an error.
    async fn apply(self, admin: &Admin, progress: &dyn Progress<Infallible>) -> Result<(), Error> {
        cancellable(progress, self.elect(admin)).await.requires(self.acls.clone())
    }
}

async fn brokers_up(admin: &Admin) -> Result<SortedSet<BrokerId>, Error> {
    let nodes = admin.repeating(async || admin.describe_cluster().await).await?.nodes;
    Ok(nodes.iter().filter(|node| !node.fenced).map(|node| node.id).collect())
}

fn all(topics: &[Topic]) -> impl Iterator<Item = (TopicPartition, &Partition)> {
    topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (TopicPartition::new(&*topic.name, partition.index), partition))
    })
}

/// `None` if the partition needs no election.
fn election(
    kind: ElectionType,
    name: TopicPartition,
    partition: &Partition,
    up: &SortedSet<BrokerId>,
) -> Option<Election> {
    let (first, old_leader) = (*partition.replicas.first()?, partition.leader);
    let runs = |id: &BrokerId| up.contains(id) && !partition.offline.contains(id);
    let candidates = match kind {
        ElectionType::Preferred if old_leader == Some(first) => return None,
        ElectionType::Preferred if !up.contains(&first) => {
            Err(format!("its preferred leader, broker {first}, is down"))
        }
        ElectionType::Preferred if !partition.isr.contains(&first) => {
            Err(format!("its preferred leader, broker {first}, is not in sync"))
        }
        ElectionType::Preferred => Ok(vec![first]),
        ElectionType::Unclean if old_leader.is_some() => return None,
        ElectionType::Unclean if partition.replicas.iter().any(runs) => {
            Ok(partition.replicas.iter().copied().filter(runs).collect())
        }
        ElectionType::Unclean => {
            let ids = partition.replicas.iter().map(ToString::to_string).collect::<Vec<_>>();
            Err(format!(
                "none of its replicas is online; start broker {}, or restart it if it is hung",
                ids.join(" or ")
            ))
        }
    };
    let (candidates, outcome) = match candidates {
        Ok(candidates) => (candidates, Outcome::Planned),
        Err(why) => (Vec::new(), Outcome::Impossible(why)),
    };
    let (groups_ahead, epoch) = (Vec::new(), partition.leader_epoch);
    Some(Election { partition: name, old_leader, candidates, loss: None, outcome, groups_ahead, epoch })
}

impl ToJson for ElectPlan {
    fn to_json(&self) -> Value {
        let kind = if self.kind == ElectionType::Unclean { "unclean" } else { "preferred" };
        json!({
            "election_type": kind,
            "executed": self.is_applied,
            "partitions": self.elections.to_json(),
            "groups_may_be_incomplete": !self.unknown.is_empty(),
            "warnings": self.warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
        })
    }
}

impl ToJson for Election {
    fn to_json(&self) -> Value {
        let (outcome, leader, error) = match &self.outcome {
            Outcome::Planned => ("planned", None, None),
            Outcome::Elected(leader) => ("elected", *leader, None),
            Outcome::NotNeeded => ("not_needed", None, None),
            Outcome::Impossible(why) => ("impossible", None, Some(why)),
            Outcome::Unknown => ("unknown", None, None),
        };
        let to_reset = |one: &BeyondEnd| {
            let to = one.diverged.map(|offset| offset.0);
            json!({ "group": one.group, "offset": one.offset.0, "new_offset": to, "command": one.command() })
        };
        let loss = self.loss.as_ref().map(|loss| {
            let groups = loss.groups.iter().map(|(group, offset)| json!({ "group": group, "offset": offset.0 }));
            json!({
                "log_end_offsets": loss.ends.iter().map(|end| end.map(|end| end.0)).collect::<Vec<_>>(),
                "awaited_brokers": loss.awaited.as_ref().map(|ids| ids.to_json()),
                "may_keep_copies": loss.may_keep_copies(),
                "offsets_at_least": loss.at_least(),
                "groups_ahead": groups.collect::<Value>(),
            })
        });
        json!({
            "topic": self.partition.topic,
            "partition": self.partition.partition,
            "old_leader": self.old_leader.map(|id| id.0),
            "candidates": self.candidates.to_json(),
            "loss": loss,
            "groups_to_reset": self.groups_ahead.iter().map(to_reset).collect::<Value>(),
            "outcome": outcome,
            "new_leader": leader.map(|id| id.0),
            "error": error,
        })
    }
}
