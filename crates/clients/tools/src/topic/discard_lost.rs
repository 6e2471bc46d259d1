//! Gives up offsets of which no replica and no remote segment has an intact copy, so that consumers can pass them.
//!
//! Every replica decides for itself: it asks all sources once more, and gives up only what none of them has. So a stale
//! plan cannot destroy records, and a response does not mean that the work is done. Only the replica's status does.

use std::{fmt, ops::Range, time::Duration};

use client::{Admin, admin::AdminError, cluster::Topic};
use health::{Faults, holes, json::offset_ranges};
use metadata::topic_name::has_state_of_brokers;
use protocol::{
    ErrorCode,
    sorted::SortedSet,
    status::{LogFault, Sections, UnreadableRecords},
    types::{BrokerId, Offset, TopicPartition, Uuid},
};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tools_common::{
    Change, Error, Fingerprint, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson, Value,
    cancellable, human,
};

use super::{TopicGuard, select::select_one};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A broker forgets a request if it restarts, or if a source fails to respond once more.
const RESEND_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for the next replica to finish.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The lost offsets of one replica.
#[derive(Debug)]
pub struct Loss {
    pub partition: TopicPartition,
    pub broker: BrokerId,
    pub offsets: Vec<Range<i64>>,
    /// Whether they are in a remote segment, rather than in the local log.
    is_remote: bool,
    /// `None` if a request was sent, but the broker has not reported the result.
    pub is_discarded: Option<bool>,
}

impl Loss {
    /// Whether the broker is known to have no hole in these offsets.
    fn is_gone(&self, faults: &Faults) -> bool {
        let Some(check) = faults.logs(self.broker).filter(|check| check.is_complete) else { return false };
        if self.is_remote {
            // A broker lists only the first range, and forgets it in a restart.
            let is_later = |records: &UnreadableRecords| self.offsets.iter().all(|range| range.end < records.end.0);
            return self.is_discarded.is_none() && faults.unreadable(self.broker, &self.partition).is_none_or(is_later);
        }
        match faults.get(self.broker, &self.partition.topic, self.partition.partition) {
            Some(fault) => self.remaining(fault).next().is_none(),
            None => check.repairs.is_some(),
        }
    }

    /// Why the broker has rejected the last request, if it has.
    fn rejection(&self, faults: &Faults) -> Option<TopicGuard> {
        let TopicPartition { topic, partition } = &self.partition;
        let fault = faults.get(self.broker, topic, *partition).filter(|_| self.is_discarded.is_none())?;
        let first_offsets = fault.repair.as_ref()?.ambiguous_transactions.clone()?;
        Some(TopicGuard::AmbiguousTransactions { partition: *partition, first_offsets })
    }

    /// Whether the broker still reports exactly the planned holes.
    fn is_whole(&self, faults: &Faults) -> bool {
        let fault = faults.get(self.broker, &self.partition.topic, self.partition.partition);
        fault.and_then(|fault| fault.repair.as_ref()).is_some_and(|repair| repair.holes.items == self.offsets)
    }

    /// The planned ranges that may still be holes.
    fn remaining<'a>(&'a self, fault: &'a LogFault) -> impl Iterator<Item = &'a Range<i64>> {
        self.offsets.iter().filter(|range| {
            fault.repair.as_ref().is_none_or(|repair| {
                let (listed, is_cut) = (&repair.holes.items, repair.holes.omitted > 0);
                listed.iter().any(|hole| holes::overlap(hole, range))
                    || is_cut && listed.last().is_none_or(|last| last.end < range.end)
            })
        })
    }
}

/// What giving up records does beyond losing them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiscardWarning {
    Compacted,
    /// The user may not see the topic's configs.
    MayBeCompacted,
    Internal,
    Schemas,
    Transactions,
    Forced,
    /// The offsets may never have been lost.
    Unexplained,
    SetAside {
        broker: BrokerId,
        path: String,
    },
    SetAsideUnknown(BrokerId),
}

impl fmt::Display for DiscardWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const OLDER_VALUES: &str = "older values of the lost keys may reappear, including keys that were deleted";
        match self {
            Self::Compacted => write!(f, "the topic is compacted, so {OLDER_VALUES}"),
            Self::MayBeCompacted => write!(f, "if the topic is compacted, {OLDER_VALUES}"),
            Self::Internal => f.write_str(
                "the brokers store their own state in this topic. Older values may reappear, such as earlier committed \
                 offsets or transaction states, and entries without an older value are lost",
            ),
            Self::Schemas => f.write_str(
                "the schema registry stores its schemas in this topic. Records that use a lost schema cannot be decoded",
            ),
            Self::Transactions => f.write_str("transactions with records at these offsets will be incomplete"),
            Self::Forced => f.write_str(
                "with --force, read_committed consumers may receive records of transactions that were aborted at these \
                 offsets",
            ),
            Self::Unexplained => f.write_str(holes::UNEXPLAINED),
            Self::SetAside { broker, path } => {
                write!(f, "broker {broker} has set aside {path}, which may still have these records")
            }
            Self::SetAsideUnknown(broker) => {
                write!(f, "broker {broker} did not report whether it has set aside files with these records")
            }
        }
    }
}

/// The lost offsets of a topic, for each replica that reports some.
#[derive(Debug)]
pub struct DiscardPlan {
    pub topic: String,
    id: Uuid,
    /// In the order of their partitions.
    pub losses: Vec<Loss>,
    /// The brokers that do not report whether they have lost offsets.
    pub unverified: Vec<BrokerId>,
    /// Whether a broker has more lost offsets than it lists.
    pub has_more: bool,
    pub warnings: Vec<DiscardWarning>,
    is_forced: bool,
    is_applied: bool,
}

impl DiscardPlan {
    /// Finds the lost offsets in these partitions, or in all. Fails if one of them has a hole that is not lost.
    ///
    /// Unless `is_forced`, the brokers reject a discard that could commit an aborted transaction.
    pub async fn new(admin: &Admin, name: &str, partitions: &[i32], is_forced: bool) -> Result<Self, Error> {
        let plan = async {
            let topic = select_one(admin, name, partitions).await?;
            let faults = Faults::authorized(admin, &replicas(&topic)).await?;
            let mut plan = Self { is_forced, ..Self::of(&topic, &faults).about(Resource::topic(name))? };
            if !plan.losses.is_empty() {
                plan.warnings = warnings(admin, name).await;
                let fault = |loss: &Loss| faults.get(loss.broker, name, loss.partition.partition);
                let is_unexplained = plan.losses.iter().filter_map(fault).any(holes::is_unexplained);
                plan.warnings.extend(is_unexplained.then_some(DiscardWarning::Unexplained));
                plan.warnings.extend(is_forced.then_some(DiscardWarning::Forced));
                plan.warnings.extend(plan.set_aside_files(admin, &topic).await);
            }
            Ok::<_, Error>(plan)
        };
        plan.await.requires(acls(name))
    }

    fn of(topic: &Topic, faults: &Faults) -> Result<Self, TopicGuard> {
        let (mut losses, mut blocked, mut has_more) = (Vec::new(), None, false);
        for partition in &topic.partitions {
            let reported = |id: &BrokerId| Some((*id, faults.get(*id, &topic.name, partition.index)?));
            let reported = partition.replicas.iter().filter_map(reported).collect::<Vec<_>>();
            let name = TopicPartition::new(&*topic.name, partition.index);
            let remote = partition.replicas.iter().filter_map(|&broker| {
                let records = faults.unreadable(broker, &name)?;
                let offsets = std::iter::once(records.discardable_from?.0..records.end.0).collect();
                Some(Loss { partition: name.clone(), broker, offsets, is_remote: true, is_discarded: Some(false) })
            });
            let remote = remote.collect::<Vec<_>>();
            if reported.is_empty() && remote.is_empty() {
                continue;
            }
            if let Some(obstacle) = faults.discard_obstacle(&topic.name, partition) {
                blocked.get_or_insert((partition.index, obstacle));
                continue;
            }
            losses.extend(remote);
            for (broker, repair) in reported.into_iter().filter_map(|(id, fault)| Some((id, fault.repair.as_ref()?))) {
                has_more |= repair.holes.omitted > 0;
                let (partition, offsets) = (name.clone(), repair.holes.items.clone());
                losses.push(Loss { partition, broker, offsets, is_remote: false, is_discarded: Some(false) });
            }
        }
        if let Some((partition, obstacle)) = blocked {
            let others = losses.iter().map(|loss| loss.partition.partition).collect::<SortedSet<_>>();
            return Err(TopicGuard::NotLost { partition, obstacle, others: others.into_iter().collect() });
        }
        let is_verified = |id: &BrokerId| {
            faults.logs(*id).is_some_and(|it| it.is_complete && it.repairs.is_some() && it.faults.omitted == 0)
        };
        let unverified = replicas(topic).into_iter().filter(|id| !is_verified(id)).collect();
        let (topic, id) = (topic.name.clone(), topic.id);
        Ok(Self { topic, id, losses, unverified, has_more, warnings: Vec::new(), is_forced: false, is_applied: false })
    }

    /// An operator may be able to recover records from these files that a discard does not find.
    async fn set_aside_files(&self, admin: &Admin, topic: &Topic) -> Vec<DiscardWarning> {
        let lost = self.losses.iter().map(|loss| &loss.partition).collect::<SortedSet<_>>();
        let affected =
            topic.partitions.iter().filter(|it| lost.contains(&&TopicPartition::new(&*topic.name, it.index)));
        let brokers = affected.flat_map(|partition| partition.replicas.iter().copied()).collect::<SortedSet<_>>();
        let mut warnings = Vec::new();
        for broker in brokers {
            let files = admin.node_status(broker, Sections::SET_ASIDE).await.ok().and_then(|it| it.node.set_aside);
            if files.as_ref().is_none_or(|files| files.omitted > 0) {
                warnings.push(DiscardWarning::SetAsideUnknown(broker));
            }
            let files = files.unwrap_or_default().items.into_iter().filter(|it| lost.contains(&&it.partition));
            warnings.extend(files.map(|it| DiscardWarning::SetAside { broker, path: it.path }));
        }
        warnings
    }

    /// The number of lost offsets. One that several replicas report counts once.
    #[must_use]
    pub fn offset_count(&self) -> i64 {
        let of_partition = |losses: &[Loss]| {
            let mut ranges = losses.iter().flat_map(|loss| &loss.offsets).collect::<Vec<_>>();
            ranges.sort_by_key(|range| range.start);
            let add = |(count, end): (i64, i64), range: &Range<i64>| {
                let new = range.end.saturating_sub(range.start.max(end)).max(0);
                (count.saturating_add(new), end.max(range.end))
            };
            ranges.into_iter().fold((0, i64::MIN), add).0
        };
        self.losses.chunk_by(|a, b| a.partition == b.partition).map(of_partition).fold(0, i64::saturating_add)
    }

    async fn discard(&mut self, admin: &Admin, progress: &dyn Progress<ReplicasLeft>) -> Result<(), Error> {
        let partitions = self.losses.iter().map(|loss| loss.partition.partition).collect::<Vec<_>>();
        if partitions.is_empty() {
            return Ok(());
        }
        let topic = select_one(admin, &self.topic, &partitions).await?;
        if topic.id != self.id {
            let why = format!("topic '{}' was deleted and recreated since the plan was made", self.topic);
            return Err(Error::stale_plan(why));
        }
        let brokers = replicas(&topic);
        let mut faults = Faults::authorized(admin, &brokers).await?;
        // A replica may have gone down while the user reviewed the plan.
        Self::of(&topic, &faults).about(Resource::topic(&self.topic))?;
        self.is_applied = true;
        let (mut sent_at, mut progressed_at) = (None::<Instant>, Instant::now());
        loop {
            for loss in self.losses.iter_mut().filter(|loss| loss.is_discarded != Some(true) && loss.is_gone(&faults)) {
                (loss.is_discarded, progressed_at) = (Some(true), Instant::now());
            }
            let left = self.losses.iter_mut().filter(|loss| loss.is_discarded != Some(true)).collect::<Vec<_>>();
            let Some(first) = left.first() else { break };
            let (broker, partition) = (first.broker, first.partition.partition);
            let is_stalled = progressed_at.elapsed() >= STALL_TIMEOUT;
            // A replica that knows more about the transactions discards the offsets, and the others then copy it.
            let is_rejected = !self.is_forced
                && sent_at.is_some_and(|at| at >= progressed_at)
                && left.iter().all(|loss| loss.rejection(&faults).is_some());
            if is_rejected || is_stalled {
                let rejection = left.iter().find_map(|loss| loss.rejection(&faults));
                for loss in left.into_iter().filter(|loss| is_rejected && loss.is_whole(&faults)) {
                    loss.is_discarded = Some(false);
                }
                let guard = rejection.unwrap_or(TopicGuard::NotDiscarded { broker, partition });
                return Err(guard).about(Resource::topic(&self.topic));
            }
            progress.report(ReplicasLeft(left.len()));
            if sent_at.is_none_or(|at| at.elapsed() >= RESEND_INTERVAL) {
                for loss in left {
                    send(admin, loss, &faults, self.is_forced).await?;
                }
                sent_at = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
            faults = Faults::authorized(admin, &brokers).await?;
        }
        if self.has_more { Err(TopicGuard::MoreLostOffsets).about(Resource::topic(&self.topic)) } else { Ok(()) }
    }
}

fn replicas(topic: &Topic) -> SortedSet<BrokerId> {
    topic.partitions.iter().flat_map(|partition| partition.replicas.iter().copied()).collect()
}

fn acls(topic: &str) -> [RequiredAcl; 2] {
    [RequiredAcl::topic(Operation::Delete, topic), RequiredAcl::cluster(Operation::DescribeConfigs)]
}

async fn warnings(admin: &Admin, name: &str) -> Vec<DiscardWarning> {
    if has_state_of_brokers(name) {
        return vec![DiscardWarning::Internal];
    }
    let configs = admin.describe_topic_configs(&[name], ["cleanup.policy"]).await.unwrap_or_default();
    let compaction = match configs.get(name) {
        Some([policy]) => policy.contains("compact").then_some(DiscardWarning::Compacted),
        None => Some(DiscardWarning::MayBeCompacted),
    };
    let contents = if name == registry::TOPIC { DiscardWarning::Schemas } else { DiscardWarning::Transactions };
    compaction.into_iter().chain([contents]).collect()
}

/// Fails only if repeating the request cannot help.
async fn send(admin: &Admin, loss: &mut Loss, faults: &Faults, is_forced: bool) -> Result<(), Error> {
    let fault = faults.get(loss.broker, &loss.partition.topic, loss.partition.partition);
    let ranges = match fault.filter(|fault| holes::is_lost(fault)) {
        _ if loss.is_remote && faults.unreadable(loss.broker, &loss.partition).is_some() => loss.offsets.clone(),
        Some(fault) if !loss.is_remote => loss.remaining(fault).cloned().collect(),
        _ => return Ok(()),
    };
    for range in ranges {
        let before = loss.is_discarded.take();
        match admin.discard_lost(loss.broker, &loss.partition, Offset(range.start)..Offset(range.end), is_forced).await
        {
            Ok(()) => {}
            Err(AdminError::Cluster(_)) => break,
            Err(AdminError::Refused(refusal)) => {
                loss.is_discarded = before;
                // INVALID_REQUEST means that the broker is querying its sources again.
                if refusal.code != ErrorCode::INVALID_REQUEST && !refusal.code.is_retriable() {
                    return Err(refusal).about(Resource::topic(&loss.partition.topic));
                }
                break;
            }
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
pub struct ReplicasLeft(pub usize);

impl Plan for &mut DiscardPlan {
    type Warning = DiscardWarning;
    type Event = ReplicasLeft;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let change = |Loss { partition, broker, offsets, .. }: &Loss| {
            let subject = format!("{} of {partition} on broker {broker}", human::offsets(offsets));
            Change::new(subject, Value::State("lost"), Value::State("discarded"))
        };
        self.losses.iter().map(change).collect()
    }

    fn warnings(&self) -> Vec<DiscardWarning> {
        self.warnings.clone()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.id, self.changes(), self.is_forced))
    }

    /// Succeeds once no replica reports these offsets any longer. The losses say what was done, at any time.
    async fn apply(self, admin: &Admin, progress: &dyn Progress<ReplicasLeft>) -> Result<(), Error> {
        cancellable(progress, self.discard(admin, progress)).await.requires(acls(&self.topic))
    }
}

impl ToJson for DiscardPlan {
    fn to_json(&self) -> serde_json::Value {
        let replicas = self.losses.iter().map(|loss| {
            json!({
                "partition": loss.partition.partition,
                "broker": loss.broker.0,
                "offsets": offset_ranges(&loss.offsets),
                "discarded": loss.is_discarded,
            })
        });
        json!({
            "topic": self.topic,
            "executed": self.is_applied,
            "lost_offsets": self.offset_count(),
            "has_more": self.has_more,
            "replicas": replicas.collect::<Vec<_>>(),
            "unverified_brokers": self.unverified.to_json(),
            "warnings": self.warnings.iter().map(ToString::to_string).collect::<Vec<_>>(),
        })
    }
}
