//! Decides how far copied offsets may advance.
//!
//! A job's commit implies that its output was written, to topics that we cannot know. A checkpoint therefore has the
//! groups' offsets together with the source's end offsets from just after that. Its offsets are *safe* once the last
//! stable offsets here have passed all those ends: after a forced stop, a job then repeats input, but skips none.
//!
//! Every round reads a new checkpoint. One that is not passed at once is held for later rounds, so that the offsets of
//! a lagging mirror still advance. Until then, a group without a copy gets the log start offset.
//!
//! Two kinds of topics are not waited for. Those that have failed would hold up all offsets indefinitely, and are
//! reported until they have caught up. The copies record that, for later coordinators. And the topics that a partial
//! stop has released wait only for each other, because the source remains.

use std::sync::Arc;

use coordinator::group::{Copies, MirroredOffset, OffsetKey};
use metadata::mirror::{MirrorConfig, TopicMirror, TopicState};
use protocol::{
    bugs,
    sorted::{SortedMap, SortedSet},
    status::{MirrorFaultKind, MirrorPartitionStatus, Omission},
    types::{LeaderEpoch, Monotonic, Offset, Timestamp, Uuid},
};

use super::reader::{Commit, SourceGroups};
use crate::manager::{MirrorContext, elapsed_ms, fault, leaders::LeaderPoll, omission, omission_in};

#[cfg(test)]
mod tests;

/// How long a topic or partition that does not exist here is waited for. After that, the manager lists why.
const CREATION_MS: u64 = 15_000;

/// Offsets mean the same records only while this stays the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct History(Uuid, Option<Timestamp>, Option<LeaderEpoch>);

impl History {
    pub(super) fn of(topic_id: Uuid, member: &TopicMirror) -> Self {
        Self(topic_id, member.aligned_at, member.truncations.values().map(|it| it.leader_epoch).max())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct TopicEnds {
    /// `None` if the topic did not exist here.
    pub(super) history: Option<History>,
    /// `None` if the source did not tell.
    pub(super) partitions: SortedMap<i32, Option<Offset>>,
}

pub(super) type Ends = SortedMap<Arc<str>, TopicEnds>;

#[derive(Debug, Default)]
pub(in crate::manager) struct Checkpoint {
    /// Between the two reads.
    pub(super) read_at: Monotonic,
    pub(super) groups: SourceGroups,
    pub(super) ends: Ends,
}

impl Checkpoint {
    /// Whether the source still had the topic after the groups' offsets were read.
    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.ends.get(topic).is_some_and(|ends| ends.partitions.values().any(Option::is_some))
    }
}

#[derive(Debug)]
struct TopicPosition {
    id: Uuid,
    member: TopicMirror,
    /// `None` if the leader has not reported.
    partitions: SortedMap<i32, Option<MirrorPartitionStatus>>,
}

/// What the leaders here have.
#[derive(Debug, Default)]
pub(super) struct Positions {
    topics: SortedMap<Arc<str>, TopicPosition>,
    /// The time from the newest checkpoint to the requests for the statuses.
    elapsed_ms: u64,
}

/// How a partition stands against an end offset, the most hindering last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Passed,
    Failed,
    Absent,
    Behind,
    /// The end is unknown, so no later status can pass it.
    Unbounded,
}

impl Positions {
    pub(super) fn of(cx: &MirrorContext<'_>, mirror: &MirrorConfig, leaders: &LeaderPoll, read_at: Monotonic) -> Self {
        let topics = cx.members(mirror).into_iter().filter_map(|(name, member)| {
            let topic = cx.image.topics.by_name(&name)?;
            let statuses =
                topic.partitions.keys().map(|index| (*index, leaders.status(topic, *index, &member).cloned()));
            Some((name, TopicPosition { id: topic.id, partitions: statuses.collect(), member }))
        });
        Self { topics: topics.collect(), elapsed_ms: elapsed_ms(read_at, leaders.sent_at) }
    }

    fn standing(&self, topic: &str, ends: &TopicEnds, partition: i32, end: Option<Offset>) -> Standing {
        let Some(TopicPosition { member, partitions, .. }) = self.topics.get(topic) else {
            // A topic with a history has since been stopped or deleted.
            return if ends.history.is_some() || end == Some(Offset::ZERO) {
                Standing::Passed
            } else {
                Standing::Absent
            };
        };
        let status = partitions.get(&partition).map(Option::as_ref);
        let fault = status.flatten().and_then(|status| status.fault.as_ref()).map(|fault| fault.kind);
        // These have nothing that this cluster lacks, unless a longer log shows that the fault is outdated.
        let is_longer = status.flatten().zip(end).is_some_and(|(status, end)| end > status.destination_offset);
        let is_irrelevant =
            matches!(fault, Some(MirrorFaultKind::SourceIsMirror | MirrorFaultKind::TopicDeleted)) && !is_longer;
        match (status, end) {
            _ if member.is_orphan || !member.is_copying() || is_irrelevant => Standing::Passed,
            _ if fault.is_some_and(MirrorFaultKind::needs_operator) => Standing::Failed,
            (_, Some(Offset::ZERO)) => Standing::Passed,
            (None, _) => Standing::Absent,
            (_, None) => Standing::Unbounded,
            (Some(Some(status)), Some(end)) if member.state != TopicState::LogAlignment && stable(status) >= end => {
                Standing::Passed
            }
            _ => Standing::Behind,
        }
    }

    /// A topic that was just deleted here has not, because it will be copied again.
    fn has_passed(&self, topic: &str, ends: &TopicEnds) -> bool {
        let mut standings = ends.partitions.iter().map(|(partition, end)| self.standing(topic, ends, *partition, *end));
        self.topics.contains_key(topic) && standings.all(|standing| standing == Standing::Passed)
    }

    /// The topics of a checkpoint that have not simply passed it.
    fn standings<'a>(&'a self, checkpoint: &'a Checkpoint) -> impl Iterator<Item = (&'a Arc<str>, Standing)> {
        checkpoint.ends.iter().filter_map(|(topic, ends)| {
            let all = ends.partitions.iter().map(|(partition, end)| self.standing(topic, ends, *partition, *end));
            Some((topic, all.max().filter(|standing| *standing != Standing::Passed)?))
        })
    }

    /// An offset means the same record here only while our log is a prefix of the source's. An older response of the
    /// source could not rule out that it diverged before the commit.
    fn confirmed(
        &self,
        checkpoint: &Checkpoint,
        topic: &str,
        partition: i32,
    ) -> Option<(&TopicPosition, &MirrorPartitionStatus)> {
        let position = self.topics.get(topic).filter(|it| it.member.state == TopicState::Mirroring)?;
        let (status, ends) = (position.partitions.get(&partition)?.as_ref()?, checkpoint.ends.get(topic)?);
        let is_prefix = status.is_settled
            && status.fault.is_none()
            && status.source_age_ms.is_some_and(|age_ms| age_ms <= self.elapsed_ms)
            && status.source_offset.is_some_and(|end| end >= status.destination_offset);
        let is_same_log = ends.history == Some(History::of(position.id, &position.member))
            && ends.partitions.get(&partition).is_some_and(Option::is_some);
        (is_prefix && is_same_log).then_some((position, status))
    }
}

/// The last stable offset. A leader of an earlier release only tells whether any transaction is open.
fn stable(status: &MirrorPartitionStatus) -> Offset {
    let fallback = if status.open_transactions == 0 { status.destination_offset } else { Offset::ZERO };
    status.stable_offsets.as_ref().map_or(fallback, |offsets| offsets.end)
}

#[derive(Debug, Default)]
pub(super) struct Decision {
    /// The topics whose offsets in the newest checkpoint are safe.
    safe: SortedSet<Arc<str>>,
    is_held_safe: bool,
    /// Whether the held checkpoint is no longer worth waiting for.
    is_held_done: bool,
    omissions: Vec<Omission>,
    /// Whether a later status could allow more.
    pub(super) is_waiting: bool,
}

/// What rounds pass on to each other.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    held: Option<Checkpoint>,
    /// Since when the newest checkpoint has not been passed, nor any held one.
    stalled_since: Option<Monotonic>,
    absent_since: SortedMap<Arc<str>, Monotonic>,
    /// The topics that copied offsets may be ahead of, each with the ends that it has to pass to catch up with them.
    overtaken: Ends,
    /// Whether `overtaken` already accounts for the stored [`Copies::may_be_ahead`].
    has_seen_flag: bool,
}

impl Checkpoints {
    pub(super) fn decide(
        &mut self,
        mirror: &MirrorConfig,
        newest: &Checkpoint,
        positions: &Positions,
        copies: &Copies,
        now: Monotonic,
    ) -> Decision {
        let standings = positions.standings(newest).collect::<SortedMap<_, _>>();
        let absent = standings.iter().filter(|(_, standing)| **standing == Standing::Absent);
        let since = |topic: &Arc<str>| self.absent_since.get(topic).copied().unwrap_or(now);
        self.absent_since = absent.map(|(topic, _)| (Arc::clone(topic), since(topic))).collect();
        let is_awaited = |topic: &Arc<str>, standing| match standing {
            Standing::Absent => self.absent_since.get(topic).is_none_or(|since| elapsed_ms(*since, now) < CREATION_MS),
            standing => standing >= Standing::Behind,
        };
        let awaited = standings.iter().filter(|(topic, standing)| is_awaited(topic, **standing));
        let awaited = awaited.map(|(topic, _)| *topic).collect::<Vec<_>>();
        let is_released = |topic: &str| mirror.topics_released.contains(topic);
        let has_released = !awaited.iter().any(|topic| is_released(topic));
        // A checkpoint would hide the missing clamp.
        let never_waits = bugs::on("mirror-without-checkpoint") || bugs::on("mirror-without-clamp");
        let is_safe = |topic: &&Arc<str>| awaited.is_empty() || never_waits || has_released && is_released(topic);
        let mut decision =
            Decision { safe: newest.ends.keys().filter(is_safe).cloned().collect(), ..Decision::default() };
        // Another coordinator may have left out any topic.
        let suspects_all = copies.may_be_ahead && !self.has_seen_flag;
        let left_out = standings.iter().filter(|(topic, standing)| suspects_all || !is_awaited(topic, **standing));
        let mut left_out = left_out.map(|(topic, _)| Arc::clone(topic)).collect::<Vec<_>>();
        if let Some(held) = &mut self.held {
            // A job that was reset writes its output again.
            let SourceGroups { commits, unknown, .. } = &newest.groups;
            held.groups.commits.retain(|key, before| {
                unknown.contains(key) || commits.get(key).is_some_and(|now| now.offset >= before.offset)
            });
            let open = positions.standings(held).collect::<SortedMap<_, _>>();
            let hindrance = open.iter().filter(|(topic, it)| is_awaited(topic, **it)).map(|(_, it)| *it).max();
            let is_valid =
                held.ends.iter().all(|(topic, before)| newest.ends.get(topic).is_none_or(|now| continues(before, now)));
            decision.is_held_safe = is_valid && hindrance.is_none();
            decision.is_held_done = !is_valid || matches!(hindrance, None | Some(Standing::Unbounded));
            left_out.extend(open.keys().filter(|_| decision.is_held_safe).map(|topic| Arc::clone(topic)));
        }
        self.has_seen_flag = copies.may_be_ahead;
        self.update_overtaken(&left_out, newest, positions);
        if awaited.is_empty() || decision.is_held_safe {
            self.stalled_since = None;
        }
        if let Some(topic) = awaited.first() {
            let detail =
                format!("committed offsets wait until {topic} has caught up, because it may have their jobs' output");
            decision.omissions.push(Omission {
                // A partial stop has nothing to wait for once its own topics are safe.
                topic: (!decision.safe.is_empty()).then(|| topic.to_string()),
                duration_ms: Some(elapsed_ms(*self.stalled_since.get_or_insert(now), now)),
                ..omission(fault(MirrorFaultKind::Pending, detail))
            });
        }
        let with_offsets = newest.groups.commits.keys().map(|(_, topic, partition)| (topic, *partition));
        let unconfirmed = with_offsets.filter(|(topic, partition)| {
            let is_left_out = standings.get(topic) == Some(&Standing::Failed)
                || positions
                    .topics
                    .get(*topic)
                    .is_none_or(|it| it.member.is_orphan || it.member.state != TopicState::Mirroring);
            !is_left_out && decision.safe.contains(*topic) && positions.confirmed(newest, topic, *partition).is_none()
        });
        for topic in unconfirmed.map(|(topic, _)| topic).collect::<SortedSet<_>>() {
            let detail = "its committed offsets wait until its leaders have compared their logs with the source's";
            decision.omissions.push(omission_in(topic, topic, fault(MirrorFaultKind::Pending, detail)));
        }
        decision.is_waiting = !decision.omissions.is_empty();
        for topic in self.overtaken.keys() {
            let detail = "committed offsets may be ahead of this topic, because they do not wait for one that has \
                          failed or is missing here; after a forced stop, reset the jobs that write to it";
            decision.omissions.push(omission_in(topic, topic, fault(MirrorFaultKind::Unverified, detail)));
        }
        decision
    }

    /// `left_out` are the topics that this round's offsets do not wait for.
    fn update_overtaken(&mut self, left_out: &[Arc<str>], newest: &Checkpoint, positions: &Positions) {
        self.overtaken.retain(|topic, ends| {
            let Some(now) = newest.ends.get(topic) else { return false };
            if !continues(ends, now) || ends.partitions.values().any(Option::is_none) {
                now.clone_into(ends);
            }
            !positions.has_passed(topic, ends)
        });
        let with_ends = |topic: &Arc<str>| Some((Arc::clone(topic), newest.ends.get(topic)?.clone()));
        self.overtaken.extend(left_out.iter().filter_map(with_ends));
    }

    /// What to offer the coordinators. `copies` are the offsets that they have from earlier rounds.
    pub(super) fn offsets(
        &self,
        newest: &Checkpoint,
        positions: &Positions,
        decision: &Decision,
        copies: &[OffsetKey],
    ) -> Vec<MirroredOffset> {
        let SourceGroups { commits, described, unknown, .. } = &newest.groups;
        let is_deleted = |key: &&OffsetKey| {
            described.contains(&(Arc::clone(&key.0), false)) && !commits.contains_key(*key) && !unknown.contains(*key)
        };
        let all = commits
            .iter()
            .map(|(key, commit)| (key, Some(commit)))
            .chain(copies.iter().filter(is_deleted).map(|key| (key, None)));
        let offsets = all.filter_map(|(key, commit)| {
            let (group, topic, partition) = key;
            let (position, status) = positions.confirmed(newest, topic, *partition)?;
            let held =
                self.held.as_ref().filter(|_| decision.is_held_safe).and_then(|held| held.groups.commits.get(key));
            let start = status.stable_offsets.as_ref().map_or(Offset::ZERO, |offsets| offsets.start);
            let safe = commit.filter(|_| decision.safe.contains(topic)).or(held.filter(|held| held.offset >= start));
            let Commit { offset: safe, metadata } =
                safe.cloned().unwrap_or(Commit { offset: start, metadata: Box::default() });
            Some(MirroredOffset {
                group: Arc::clone(group),
                topic: Arc::clone(topic),
                partition: *partition,
                offset: commit.map(|commit| commit.offset),
                safe,
                may_be_ahead: !self.overtaken.is_empty(),
                metadata,
                topic_id: position.id,
                high_watermark: status.destination_offset,
                revision: position.member.revision,
                truncated_in: position.member.truncations.get(partition).map(|it| it.leader_epoch),
                replaces_before: position.member.aligned_at,
            })
        });
        offsets.collect()
    }

    /// Whether the stored warning is outdated. That holds for every copy, even one that the source no longer offers,
    /// because each topic has since passed a later checkpoint.
    pub(super) fn has_caught_up(&self) -> bool {
        self.has_seen_flag && self.overtaken.is_empty()
    }

    /// Holds `newest` if it is the one to wait for. Returns the round's omissions.
    pub(super) fn conclude(&mut self, newest: Checkpoint, decision: Decision) -> Vec<Omission> {
        if decision.is_held_safe && decision.safe.len() < newest.ends.len() {
            protocol::mark!("mirror.applies-held-checkpoint");
        }
        if decision.safe.len() == newest.ends.len() {
            self.held = None;
        } else if self.held.is_none() || decision.is_held_done {
            self.held = Some(newest);
        }
        decision.omissions
    }
}

/// Whether the same logs have only grown between two checkpoints.
fn continues(before: &TopicEnds, now: &TopicEnds) -> bool {
    let has_grown = |(partition, end): (&i32, &Option<Offset>)| {
        now.partitions.get(partition).is_none_or(|now| now.is_none() || now >= end)
    };
    (before.history.is_none() || before.history == now.history) && before.partitions.iter().all(has_grown)
}
