//! Elects the leader of a partition after all replicas that were in sync have stopped uncleanly.
//!
//! Each of them may have lost the end of its log in a power cut, or all of it with its disk, and none knows what the
//! others have. Whichever leads, the others cut their logs to its length. So the controller asks every replica where
//! its log ends, and the longest one leads:
//!
//! ```text
//! 1 ══════════════╪═══╡ epoch 7, offset 300     stopped uncleanly
//! 2 ══════════════╪═══════╡ epoch 7, offset 320     stopped uncleanly ──▶ leads
//! 3 ╡ no records                                has a new disk
//! ```
//!
//! [`LogEnd`] defines which log is the longest.
//!
//! A replica that lost the end of its log also reports its last committed record. If the longest log lacks that
//! record, nobody is elected until the records are restored, or an unclean election accepts the loss. Crashes and
//! power failures never cause such a report, because their torn writes do not count as a lost end.
//!
//! The partition waits for each replica that was in sync ([`PartitionImage::last_known_elr`]), because only that one
//! may have the last acknowledged records. It does not wait for a replica whose disk was replaced, or whose broker was
//! unregistered. (One that is unregistered while it is eligible stays so, as in Apache Kafka.) If all that were in sync
//! are gone like that, any other replica may have the most records, so it waits for all of them. It also does so if the
//! last one is gone, and there are two more replicas than `min.insync.replicas`: the others may be long outdated.
//!
//! Replicas on active brokers are always asked, because an in-sync replica may have come back from an old copy of its
//! disk. That includes a replica that has left its place because its disk is full. If it has the longest log, the
//! partition waits until it has returned.
//!
//! In a power cut, an in-sync replica loses records that were not on its disk yet. A replica that had fallen behind
//! may still have them. An operating system writes records to the disk after half a minute. So the partition also waits
//! for a replica whose broker was heard from less than [`recent_ms`] before the partition lost its leader, and
//! for one whose broker has lost a log directory in that time.
//!
//! After a power cut, the controller is new and has heard from nobody. It reads in the log which brokers had been
//! fenced for that long, or had kept their directories. An idle cluster writes nothing, so the controller
//! [notes the time](super::Timetable) in the log at that interval while a broker or a directory is away. That
//! says nothing about a partition that had lost its leader before the new controller came, so that one waits for all.
//!
//! Without eligible leader replicas, an ISR cannot become empty. The last members stay in it, and
//! [`LeaderRecoveryState::Recovering`] says that their logs have to be compared.
//!
//! An answer counts only if the broker knew that the partition has no leader. One that lags may still lead later, in an
//! epoch that is over for the controller, and acknowledge more records.
//!
//! The answers of the replicas are not in the log. A new controller asks again.
//!
//! Source: KIP-966 (Unclean Recovery Manager), which Apache Kafka 4.3 does not have yet: there, the last leader leads
//! again, whatever it has.

use std::{cmp::Reverse, ops::Bound, sync::Arc};

use protocol::{
    bugs,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic, Offset, OffsetRange, Uuid},
};

use super::{
    Controller, Outcome, Sessions,
    elections::ELECTIONS_MAX,
    log_dirs::is_gone,
    partition_change::{Election, PartitionChange},
};
use crate::{
    Image, MetadataRecord,
    image::{BrokerRegistration, Condition, LeaderRecoveryState, PartitionImage, directory},
};

mod log_end;

pub use log_end::{LogEnd, LostCommit};

/// After this time, even unsynced records are on the disk. Every 5 s, Linux writes what has been in memory for 30 s,
/// and a broker may have got its last records after its last heartbeat.
pub const UNWRITTEN_MS: u64 = 40_000;

/// How long before a partition loses its leader a replica must have gone, to have nothing that the leader's disk lacks.
/// The leader may have died a whole session earlier.
#[must_use]
pub const fn recent_ms(session_timeout_ms: u64) -> u64 {
    UNWRITTEN_MS.saturating_add(session_timeout_ms)
}

/// A partition, by the id of its topic.
pub type PartitionKey = (Uuid, i32);

/// The question where the log of a replica ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    pub key: PartitionKey,
    /// An epoch in which the partition has no leader. A broker must not answer before it knows this epoch.
    pub leader_epoch: LeaderEpoch,
}

/// Where a log ends.
#[derive(Clone, Debug)]
struct Answer {
    /// The broker epoch in which the broker was asked.
    epoch: i64,
    /// `None` if the broker cannot open the log.
    end: Option<LogEnd>,
}

type Answers = SortedMap<BrokerId, Answer>;

/// What is known of a partition without a leader.
#[derive(Clone, Debug)]
struct Leaderless {
    /// When it lost its leader, or an earlier time; `None` under an earlier controller.
    since: Option<Monotonic>,
    /// The leader epoch for which the answers hold.
    leader_epoch: LeaderEpoch,
    answers: Answers,
}

/// The log directories of a broker.
#[derive(Clone, Debug, Default)]
struct Directories {
    online: Vec<Uuid>,
    /// When it last lost one; `None` if that was long before this controller became active, or never.
    lost_at: Option<Monotonic>,
    /// Since when the broker is fenced, or a later time. A directory that fails now has got no records since.
    fenced_at: Option<Monotonic>,
}

/// What is known of partitions that have several replicas, but no leader.
#[derive(Clone, Debug, Default)]
pub(super) struct UncleanRecovery {
    leaderless: SortedMap<PartitionKey, Leaderless>,
    /// Fenced brokers that fell silent [`recent_ms`] before this controller became active, or earlier.
    long_gone: SortedSet<BrokerId>,
    directories: SortedMap<BrokerId, Directories>,
    /// How often a broker, a doubt about it, or one of these partitions has changed.
    version: u64,
    /// The last time that the controller was given.
    now: Monotonic,
}

impl Leaderless {
    fn since(since: Option<Monotonic>, partition: &PartitionImage) -> Self {
        Self { since, leader_epoch: partition.leader_epoch, answers: Answers::new() }
    }

    /// Forgets the answers of an earlier epoch, also those that are on their way. A broker may have given up its
    /// replica and got an empty one, and the epoch in an answer of Apache Kafka would pass for that of a record.
    fn follow(&mut self, partition: &PartitionImage) {
        if self.leader_epoch != partition.leader_epoch {
            *self = Self::since(self.since, partition);
        }
    }
}

impl UncleanRecovery {
    /// The leaderless partitions of an image.
    pub(super) fn resume(image: &Image) -> Self {
        let offline = image.topics.partitions_in(Condition::Offline);
        let leaderless = offline.filter(|(_, _, partition)| is_leaderless(partition));
        let partitions =
            leaderless.map(|(topic, index, partition)| ((topic.id, index), Leaderless::since(None, partition)));
        let mut recovery = Self { leaderless: partitions.collect(), ..Self::default() };
        recovery.compare_directories(image);
        recovery
    }

    /// Notes which brokers have lost a log directory.
    fn compare_directories(&mut self, image: &Image) {
        self.directories.retain(|id, _| image.cluster.broker(*id).is_some());
        for broker in image.cluster.brokers.values() {
            let known = self.directories.entry(broker.id).or_default();
            if broker.has_lost_log_dir(&known.online) && !self.long_gone.contains(&broker.id) {
                known.lost_at = known.fenced_at.or(Some(self.now));
            }
            known.fenced_at = broker.fenced.then(|| known.fenced_at.unwrap_or(self.now));
            known.online.clone_from(&broker.log_dirs);
        }
    }

    /// Notes that a broker is doubted now, or no longer. A doubted broker is not elected, even with the longest log.
    pub(super) fn doubt_changed(&mut self) {
        self.version += 1;
    }

    /// Takes note of a record that was replayed.
    pub(super) fn replayed(&mut self, changed: &Changed, image: &Image) {
        match *changed {
            Changed::Partition(key) => {
                let partition = image.topics.by_id(key.0).and_then(|topic| topic.partitions.get(&key.1));
                if let Some(partition) = partition.filter(|partition| is_leaderless(partition)) {
                    let known = self.leaderless.entry(key);
                    known.or_insert_with(|| Leaderless::since(Some(self.now), partition)).follow(partition);
                } else if self.leaderless.remove(&key).is_none() {
                    return;
                }
            }
            Changed::TopicRemoved(id) => {
                let keys: Vec<_> = self.leaderless.range((id, 0)..=(id, i32::MAX)).map(|(key, _)| *key).collect();
                keys.iter().for_each(|key| _ = self.leaderless.remove(key));
            }
            Changed::Broker => {
                self.long_gone.retain(|id| image.cluster.broker(*id).is_some_and(|broker| broker.fenced));
                self.compare_directories(image);
            }
            Changed::Nothing => return,
        }
        self.version += 1;
    }
}

/// A change that matters to elections without a clean candidate.
pub(super) enum Changed {
    Partition(PartitionKey),
    TopicRemoved(Uuid),
    Broker,
    Nothing,
}

impl Changed {
    pub(super) fn by(record: &MetadataRecord) -> Self {
        match record {
            MetadataRecord::Partition(record) => Self::Partition((record.topic_id, record.partition_id)),
            MetadataRecord::PartitionChange(record) => Self::Partition((record.topic_id, record.partition_id)),
            MetadataRecord::RemoveTopic(record) => Self::TopicRemoved(record.topic_id),
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker(_)
            | MetadataRecord::BrokerRegistrationChange(_) => Self::Broker,
            _ => Self::Nothing,
        }
    }
}

fn is_leaderless(partition: &PartitionImage) -> bool {
    partition.leader.is_none() && partition.replicas.len() > 1
}

/// Whether the members of the ISR may have lost records. Only without eligible leader replicas do the last members stay
/// in the ISR.
pub(super) fn is_isr_in_doubt(partition: &PartitionImage) -> bool {
    !partition.isr.is_empty()
        && is_leaderless(partition)
        && partition.leader_recovery_state == LeaderRecoveryState::Recovering
}

/// Whether the rules of eligible leader replicas apply to a partition. If the feature is switched while the partition
/// has no leader, the rules that left it so apply until it has one: the others would misread its state.
pub(super) fn has_elr(image: &Image, partition: &PartitionImage) -> bool {
    partition.isr.is_empty() || image.features.has_elr() && !is_isr_in_doubt(partition)
}

impl Controller {
    /// Increases with every change in the metadata on which [`logs_to_compare`](Self::logs_to_compare) or
    /// [`elect_longest_logs`](Self::elect_longest_logs) depend.
    #[must_use]
    pub fn unclean_recovery_version(&self) -> u64 {
        self.recovery.version
    }

    /// The partitions without a leader for which a broker has not reported the end of its log yet, with the name of
    /// each topic.
    ///
    /// # Arguments
    /// - `after`: where the last call ended.
    /// - `max`: how many to return. If there are fewer, these are the last.
    #[must_use]
    pub fn logs_to_compare(
        &self,
        broker: BrokerId,
        after: Option<PartitionKey>,
        max: usize,
    ) -> Vec<(Question, Arc<str>)> {
        let Some(registration) = self.image().cluster.broker(broker).filter(|broker| broker.is_active()) else {
            return Vec::new();
        };
        let rest = self.recovery.leaderless.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let unknown = rest.filter_map(|(key, leaderless)| {
            let topic = self.image().topics.by_id(key.0)?;
            let partition = topic.partitions.get(&key.1)?;
            let is_wanted = partition.replicas.contains(&broker)
                && may_have_log(registration, partition)
                && log_end(&leaderless.answers, registration).is_none();
            is_wanted.then(|| (Question { key: *key, leader_epoch: partition.leader_epoch }, Arc::clone(&topic.name)))
        });
        unknown.take(max).collect()
    }

    /// Notes the time. Until the next call, partitions that lose their leaders count as leaderless since this time.
    pub fn note_time(&mut self, now: Monotonic) {
        self.recovery.now = now;
    }

    /// Notes what the log says about the [`recent_ms`] before this controller became active, which is `now`.
    ///
    /// # Arguments
    /// - `long_gone`: the brokers that were fenced for [`UNWRITTEN_MS`]. One that died was silent for a session before.
    /// - `kept`: the brokers that lost no log directory in that time.
    pub fn take_over(&mut self, long_gone: &[BrokerId], kept: &[BrokerId], now: Monotonic) {
        self.recovery.long_gone.extend(long_gone);
        self.recovery.leaderless.values_mut().for_each(|leaderless| leaderless.since = None);
        for (id, directories) in &mut self.recovery.directories {
            directories.lost_at = (!kept.contains(id) && !long_gone.contains(id)).then_some(now);
            directories.fenced_at = directories.fenced_at.and(Some(now));
        }
    }

    /// Whether a replica is in a log directory that its broker no longer has.
    pub(super) fn is_directory_away(&self) -> bool {
        self.replicas.directories().any(|(broker, id)| {
            id != directory::LOST && self.image().cluster.broker(broker).is_some_and(|broker| is_gone(broker, id))
        })
    }

    /// Notes where the logs of a broker end; `None` for one that it cannot open.
    ///
    /// # Arguments
    /// - `epoch`: the broker epoch in which it was asked.
    pub fn note_log_ends(&mut self, broker: BrokerId, epoch: i64, ends: &[(Question, Option<LogEnd>)]) {
        for (question, end) in ends {
            // The partition may have had a leader since the question.
            if let Some(leaderless) = self.recovery.leaderless.get_mut(&question.key)
                && leaderless.leader_epoch <= question.leader_epoch
            {
                leaderless.answers.insert(broker, Answer { epoch, end: end.clone() });
            }
        }
    }

    /// Notes that a broker has answered without knowing these partitions. It may only be behind, so that counts only
    /// for replicas that it has called lost.
    pub fn note_unknown_logs(&mut self, broker: BrokerId, epoch: i64, questions: &[Question]) {
        let is_lost = |Question { key, .. }: &&Question| {
            let partition = self.image().topics.by_id(key.0).and_then(|topic| topic.partitions.get(&key.1));
            partition.is_some_and(|partition| partition.directory(broker) == Some(directory::LOST))
        };
        let ends: Vec<_> = questions.iter().filter(is_lost).map(|question| (*question, None)).collect();
        self.note_log_ends(broker, epoch, &ends);
    }

    /// Elects leaders for those of these partitions whose logs have to be compared, if all logs that matter are known.
    /// Returns how many partitions get a leader.
    pub fn elect_longest_logs<'k>(
        &self,
        among: impl IntoIterator<Item = &'k PartitionKey>,
        sessions: &Sessions,
    ) -> Outcome<usize> {
        let mut records = Vec::new();
        for key in among {
            let Some(leaderless) = self.recovery.leaderless.get(key) else { continue };
            let Some(topic) = self.image().topics.by_id(key.0) else { continue };
            let Some(partition) = topic.partitions.get(&key.1) else { continue };
            let is_lossy =
                || self.lost_offsets(*key, partition).is_some() && !bugs::on("recovery-ignores-committed-offsets");
            if !self.are_comparable(leaderless, partition, sessions) || is_lossy() {
                continue;
            }
            let change = PartitionChange {
                election: Election::Longest,
                longest: self.longest_logs(*key, partition),
                ..PartitionChange::new(self.image(), partition, self.election_configs(topic))
            };
            records.extend(change.record(key.0, key.1).map(MetadataRecord::from));
            if records.len() == ELECTIONS_MAX {
                // The changes of these cause another comparison, which includes the rest.
                break;
            }
        }
        let elected = records.len();
        Outcome { atomic: false, ..Outcome::atomic(records, elected) }
    }

    /// The same, among all partitions.
    pub(super) fn elect_all_longest_logs(&self, sessions: &Sessions) -> Outcome<usize> {
        self.elect_longest_logs(self.recovery.leaderless.keys(), sessions)
    }

    /// The partitions that have no leader only because the longest log lacks these committed offsets.
    #[must_use]
    pub fn blocked_recoveries(&self, sessions: &Sessions) -> Vec<(PartitionKey, OffsetRange)> {
        let blocked = self.recovery.leaderless.iter().filter_map(|(key, leaderless)| {
            let partition = self.image().topics.by_id(key.0)?.partitions.get(&key.1)?;
            let lost = self.lost_offsets(*key, partition)?;
            self.are_comparable(leaderless, partition, sessions).then_some((*key, lost))
        });
        blocked.collect()
    }

    fn lost_offsets(&self, key: PartitionKey, partition: &PartitionImage) -> Option<OffsetRange> {
        let ends = self.ranked_ends(key, partition);
        ends.first()?.1.lost_offsets(&ends)
    }

    /// Whether the logs of a leaderless partition have to be compared, and all logs that matter are known.
    fn are_comparable(
        &self,
        Leaderless { since, answers, .. }: &Leaderless,
        partition: &PartitionImage,
        sessions: &Sessions,
    ) -> bool {
        let has_elr = has_elr(self.image(), partition);
        let nobody_is_eligible = partition.isr.is_empty() && partition.eligible_leader_replicas.is_empty();
        if !(has_elr && nobody_is_eligible || is_isr_in_doubt(partition)) {
            return false;
        }
        let cluster = &self.image().cluster;
        let registered = |brokers: &[BrokerId]| -> Vec<&BrokerRegistration> {
            brokers.iter().filter_map(|id| cluster.broker(*id)).map(|broker| &**broker).collect()
        };
        // An unregistered broker will not return.
        let mut needed = registered(if has_elr { &partition.last_known_elr } else { &partition.isr });
        if needed.is_empty() {
            needed = registered(&partition.replicas);
        }
        if needed.is_empty() || needed.iter().any(|broker| log_end(answers, broker).is_none()) {
            return false;
        }
        let is_recent = |at: Option<Monotonic>| {
            since.is_none_or(|since| at.is_some_and(|at| since < at.plus_ms(sessions.recent_ms())))
        };
        let is_silent = |broker: &&BrokerRegistration| {
            let lost_at = self.recovery.directories.get(&broker.id).and_then(|known| known.lost_at);
            match answer(answers, broker) {
                Some(Answer { end: Some(_), .. }) => false,
                _ if !may_have_log(broker, partition) => is_recent(lost_at),
                // It has left its place, so the metadata do not say in which directory it is.
                Some(Answer { end: None, .. }) => !broker.holds_online(partition) && is_recent(lost_at),
                None => true,
            }
        };
        let may_have_more = |broker: &BrokerRegistration| {
            let is_at_work = broker.is_active() && !self.doubted.contains_key(&broker.id);
            is_at_work
                || is_recent((!self.recovery.long_gone.contains(&broker.id)).then(|| sessions.last_heard(broker.id)))
        };
        !registered(&partition.replicas).into_iter().filter(is_silent).any(may_have_more)
    }

    /// The replicas that have answered, the one with the longest log first.
    pub(super) fn longest_logs(&self, key: PartitionKey, partition: &PartitionImage) -> Vec<BrokerId> {
        self.ranked_ends(key, partition).into_iter().map(|(broker, _)| broker).collect()
    }

    fn ranked_ends(&self, key: PartitionKey, partition: &PartitionImage) -> Vec<(BrokerId, LogEnd)> {
        let Some(Leaderless { answers, .. }) = self.recovery.leaderless.get(&key) else { return Vec::new() };
        let brokers = partition.replicas.iter().filter_map(|id| self.image().cluster.broker(*id));
        let ends = brokers.filter_map(|broker| Some((broker.id, log_end(answers, broker)?.clone())));
        let ends: Vec<(BrokerId, LogEnd)> = ends.collect();
        let length = LogEnd::length_among(&ends, partition.leader_epoch);
        let was_in_sync = |broker| partition.last_known_elr.contains(&broker) || partition.isr.contains(&broker);
        let in_sync = ends.iter().filter(|(broker, _)| was_in_sync(*broker)).map(|(_, end)| end);
        let longest_in_sync = in_sync.max_by_key(|end| length(end));
        let agrees = |end: &LogEnd| {
            end.agrees_with_commits(&ends) && longest_in_sync.is_none_or(|it| !end.diverges_from(it.epoch, it.offset))
        };
        // Without the epochs, a replica that had fallen behind may seem longer, with records of an earlier leader.
        // Without eligible replicas, the ISR may only stand in for a replica whose disk is gone, so it does not count.
        let has_kafka = ends.iter().any(|(_, end)| end.epoch >= partition.leader_epoch);
        let is_safer =
            |broker, end: &LogEnd| has_kafka && end.offset > Offset::ZERO && partition.last_known_elr.contains(&broker);
        let can_lead =
            |broker| !self.doubted.contains_key(&broker) && self.image().cluster.is_online(broker, partition);
        // Among equal logs, prefer one that can lead now, and then one that cannot have missed a deletion of records.
        // The sort is stable, so the order of the replicas decides the rest.
        let mut ranked = ends.clone();
        ranked.sort_by_key(|(id, end)| {
            let kept = end.unavoidable_loss_from(&ends);
            Reverse((is_safer(*id, end), kept, agrees(end), length(end), can_lead(*id), was_in_sync(*id)))
        });
        ranked
    }
}

/// Whether a broker may be able to read its replica. It also calls a replica lost that only lacks space.
fn may_have_log(broker: &BrokerRegistration, partition: &PartitionImage) -> bool {
    broker.holds_online(partition) || partition.directory(broker.id) == Some(directory::LOST)
}

/// Where the log of a broker ends, if that is known.
fn log_end<'a>(answers: &'a Answers, broker: &BrokerRegistration) -> Option<&'a LogEnd> {
    answer(answers, broker)?.end.as_ref()
}

/// What the current incarnation of a broker has answered.
fn answer<'a>(answers: &'a Answers, broker: &BrokerRegistration) -> Option<&'a Answer> {
    answers.get(&broker.id).filter(|answer| answer.epoch == broker.epoch && broker.is_active())
}
