//! Lets a group read records again, or skip them. The new offsets always stay within the range of the partition.

use std::{convert::Infallible, fmt, ops::RangeInclusive};

use client::{Admin, admin::OffsetSpec, instant};
use protocol::{
    sorted::SortedSet,
    types::{Offset, Timestamp, TopicPartition},
};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Fingerprint, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson, TopicIds,
    Value as PlanValue, failure::LOOKUP_TIMEOUT, may_hide_topics,
};

use super::{GroupGuard, StandaloneConsumer, is_share, positions};
use crate::{offsets::PartitionOffsets, topic::TopicGuard};

/// The partitions whose offsets move.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// All that the group has an offset for, or all that offsets are copied for.
    AllTopics,
    /// These partitions of each topic; all of them if the list is empty.
    Topics { names: &'a [&'a str], partitions: &'a [i32] },
    /// The same, with a separate list for each topic.
    PerTopic(&'a [(&'a str, Vec<i32>)]),
}

impl<'a> Scope<'a> {
    /// The named topics with their partitions; `None` for all topics.
    fn named(self) -> Option<Vec<(&'a str, &'a [i32])>> {
        match self {
            Self::AllTopics => None,
            Self::Topics { names, partitions } => Some(names.iter().map(|name| (*name, partitions)).collect()),
            Self::PerTopic(topics) => Some(topics.iter().map(|(name, partitions)| (*name, &partitions[..])).collect()),
        }
    }
}

/// Where the offsets move.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    Earliest,
    Latest,
    Offset(Offset),
    /// The first record at or after this time.
    Datetime(Timestamp),
    /// Forward by so many records, or back.
    ShiftBy(i64),
    /// To those of another group or of a file: see [`ResetPlan::copy`].
    Copied,
}

/// The old and the new offset of a group in a partition.
#[derive(Debug)]
pub struct Move {
    pub partition: TopicPartition,
    pub from: Option<Offset>,
    pub to: Offset,
    /// The lag at the new offset.
    pub lag: i64,
    /// The offset that was to be copied, if it is beyond the end.
    pub beyond_end: Option<Offset>,
    /// From the log start offset to the high watermark.
    range: RangeInclusive<Offset>,
}

/// The new offsets of a group.
#[derive(Debug)]
pub struct ResetPlan {
    pub group: String,
    pub target: Target,
    pub moves: Vec<Move>,
    pub is_applied: bool,
    /// Whether the group has members, which have to stop before the offsets can move.
    pub has_members: bool,
    pub standalone: Option<StandaloneConsumer>,
    /// Whether it is meant for all topics of a group, and ACLs may hide some.
    pub may_be_incomplete: bool,
    is_share: bool,
    topic_ids: TopicIds,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetWarning {
    HasMembers,
    Standalone(StandaloneConsumer),
    HiddenTopics,
}

impl fmt::Display for ResetWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HasMembers => "The group has active members. Stop them first, or the reset will be rejected.",
            Self::Standalone(consumer) => return consumer.fmt(f),
            Self::HiddenTopics => "ACLs may hide some of this group's topics. Offsets in those topics are not reset.",
        })
    }
}

impl ResetPlan {
    /// Finds the new offsets.
    pub async fn new(admin: &Admin, group: &str, scope: Scope<'_>, target: Target) -> Result<Self, Error> {
        match Self::with(admin, group, scope, target, &PartitionOffsets::new()).await {
            Err(error) if error.is_denied() => Err(error.requires(look_up_acls(admin, group, scope, group).await)),
            plan => plan,
        }
    }

    /// Takes the new offsets from another group.
    pub async fn copy_group(admin: &Admin, group: &str, scope: Scope<'_>, source: &str) -> Result<Self, Error> {
        let plan = async { Self::copy(admin, group, scope, &offsets_of(admin, source).await?).await };
        match plan.await {
            Err(error) if error.is_denied() => {
                let acls = look_up_acls(admin, group, scope, source).await;
                Err(error.requires(acls.into_iter().chain([RequiredAcl::group(Operation::Describe, source)])))
            }
            plan => plan,
        }
    }

    /// Takes the new offsets from a list. Partitions that it lacks stay as they are.
    pub async fn copy(admin: &Admin, group: &str, scope: Scope<'_>, offsets: &PartitionOffsets) -> Result<Self, Error> {
        Self::with(admin, group, scope, Target::Copied, offsets).await.requires(acls(group, scope, offsets.keys()))
    }

    async fn with(
        admin: &Admin,
        group: &str,
        scope: Scope<'_>,
        target: Target,
        copied: &PartitionOffsets,
    ) -> Result<Self, Error> {
        // A group that does not exist yet becomes a consumer group.
        let described = admin.describe_group(group).await;
        let is_share = described.as_ref().is_ok_and(is_share);
        let has_members = described.is_ok_and(|group| !group.members.is_empty());
        let (positions, standalone) = positions(admin, group, is_share).await.about(Resource::group(group))?;
        let is_of_all = matches!(scope, Scope::AllTopics) && !matches!(target, Target::Copied);
        let may_be_incomplete = is_of_all && may_hide_topics(admin).await;
        let partitions = match scope.named() {
            _ if matches!(target, Target::Copied) => select_copied(admin, scope, copied).await?,
            None if positions.is_empty() => {
                return Err(
                    GroupGuard::NoOffsets { group: group.to_owned(), may_hide_topics: may_be_incomplete }.into()
                );
            }
            None => positions.keys().cloned().collect(),
            Some(named) => select(admin, &named).await?,
        };
        let topic_ids = TopicIds::read(admin, partitions.iter().map(|partition| partition.topic.as_str())).await?;
        let starts = offsets(admin, &partitions, OffsetSpec::Earliest).await?;
        let ends = offsets(admin, &partitions, OffsetSpec::Latest).await?;
        let times = match target {
            Target::Datetime(time) => offsets(admin, &partitions, OffsetSpec::Timestamp(time)).await?,
            _ => PartitionOffsets::new(),
        };
        let mut moves = Vec::new();
        for partition in partitions.iter() {
            let (start, end) = (starts[partition], ends[partition]);
            let from = positions.get(partition).map(|position| position.offset);
            let to = match (target, from) {
                (Target::Earliest, _) => start,
                (Target::Latest, _) => end,
                (Target::Copied, _) => copied[partition],
                (Target::Offset(offset), _) => offset,
                // After the last record there is only the end.
                (Target::Datetime(_), _) => {
                    times.get(partition).copied().filter(|at| *at != Offset::NONE).unwrap_or(end)
                }
                (Target::ShiftBy(by), Some(from)) => Offset(from.0.saturating_add(by)),
                (Target::ShiftBy(_), None) => {
                    return Err(GroupGuard::NoOffsetToShift(partition.clone()).into());
                }
            };
            let beyond_end = Some(to).filter(|to| matches!(target, Target::Copied) && *to > end);
            let to = to.clamp(start, end.max(start));
            moves.push(Move {
                partition: partition.clone(),
                from,
                to,
                lag: end.0 - to.0,
                beyond_end,
                range: start..=end,
            });
        }
        Ok(Self {
            group: group.to_owned(),
            target,
            moves,
            is_applied: false,
            has_members,
            standalone,
            may_be_incomplete,
            is_share,
            topic_ids,
        })
    }

    /// Takes the new offsets that an earlier plan has shown, in the order of its moves. The caller then compares the
    /// fingerprints. They differ if an offset is out of range by now: committing it would trigger `auto.offset.reset`.
    pub fn restore(&mut self, offsets: impl IntoIterator<Item = Offset>) {
        for (one, offset) in self.moves.iter_mut().zip(offsets).filter(|(one, offset)| one.range.contains(offset)) {
            (one.to, one.lag) = (offset, one.range.end().0 - offset.0);
        }
    }
}

impl Plan for ResetPlan {
    type Warning = ResetWarning;
    type Event = Infallible;
    type Outcome = Self;

    fn changes(&self) -> Vec<Change> {
        let change = |one: &Move| {
            let new = PlanValue::Offset { offset: one.to, lag: Some(one.lag) };
            Change::new(&one.partition, one.from.map_or(PlanValue::None, Into::into), new)
        };
        self.moves.iter().map(change).collect()
    }

    fn warnings(&self) -> Vec<ResetWarning> {
        let members = self.has_members.then_some(ResetWarning::HasMembers);
        let hidden = self.may_be_incomplete.then_some(ResetWarning::HiddenTopics);
        [members, self.standalone.clone().map(ResetWarning::Standalone), hidden].into_iter().flatten().collect()
    }

    fn fingerprint(&self) -> Fingerprint {
        let moves = self.moves.iter().map(|one| (&one.partition, one.from, one.to)).collect::<Vec<_>>();
        Fingerprint::of(&(&self.group, self.is_share, &self.topic_ids, moves))
    }

    /// The coordinator rejects this while the group has members.
    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Self, Error> {
        let offsets = self.moves.iter().map(|one| (one.partition.clone(), one.to));
        let set = match self.is_share {
            true => admin.set_share_offsets(&self.group, &offsets.collect()).await,
            // Without leader epochs: Sarama would commit them again with each later offset, when they are outdated.
            false => admin.set_offsets(&self.group, &offsets.map(|(name, to)| (name, to.into())).collect()).await,
        };
        let acls = acls(&self.group, Scope::AllTopics, self.moves.iter().map(|one| &one.partition));
        set.about(Resource::group(&self.group)).requires(acls)?;
        Ok(Self { is_applied: true, ..self })
    }
}

/// The ACLs to commit offsets. `all` are the partitions that [`Scope::AllTopics`] stands for.
fn acls<'a>(group: &str, scope: Scope<'_>, all: impl Iterator<Item = &'a TopicPartition>) -> Vec<RequiredAcl> {
    if let Some(named) = scope.named() {
        return RequiredAcl::consumer(&named.iter().map(|(name, _)| *name).collect::<Vec<_>>(), Some(group));
    }
    let topics = all.map(|partition| partition.topic.as_str()).collect::<SortedSet<_>>();
    let listed = if topics.len() <= RequiredAcl::TOPICS_MAX { topics.iter().copied().collect() } else { Vec::new() };
    RequiredAcl::consumer(&listed, Some(group))
}

/// The same if [`Scope::AllTopics`] stands for the committed offsets of the group `source`.
async fn look_up_acls(admin: &Admin, group: &str, scope: Scope<'_>, source: &str) -> Vec<RequiredAcl> {
    let committed = tokio::time::timeout(LOOKUP_TIMEOUT, admin.committed_offsets(source, None)).await;
    acls(group, scope, committed.iter().flatten().flat_map(|offsets| offsets.keys()))
}

/// The offsets of a group, for [`ResetPlan::copy`].
async fn offsets_of(admin: &Admin, group: &str) -> Result<PartitionOffsets, Error> {
    let is_share = admin.describe_group(group).await.is_ok_and(|group| is_share(&group));
    let (positions, _) = positions(admin, group, is_share).await.about(Resource::group(group))?;
    if positions.is_empty() {
        let may_hide_topics = may_hide_topics(admin).await;
        return Err(GroupGuard::NothingToCopy { group: group.to_owned(), may_hide_topics }.into());
    }
    Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
}

async fn select_copied(
    admin: &Admin,
    scope: Scope<'_>,
    copied: &PartitionOffsets,
) -> Result<SortedSet<TopicPartition>, Error> {
    let Some(named) = scope.named() else { return Ok(copied.keys().cloned().collect()) };
    let mut selected = select(admin, &named).await?;
    let mut explicit =
        named.iter().flat_map(|(topic, all)| all.iter().map(|index| TopicPartition::new(*topic, *index)));
    if let Some(name) = explicit.find(|name| !copied.contains_key(name)) {
        return Err(GroupGuard::NothingToCopyForPartition(name).into());
    }
    selected.retain(|name| copied.contains_key(name));
    match named.iter().find(|(topic, _)| !selected.iter().any(|name| name.topic == *topic)) {
        Some((topic, _)) => Err(GroupGuard::NothingToCopyForTopic((*topic).to_owned()).into()),
        None => Ok(selected),
    }
}

async fn select(admin: &Admin, topics: &[(&str, &[i32])]) -> Result<SortedSet<TopicPartition>, Error> {
    let mut partitions = SortedSet::new();
    for &(name, wanted) in topics {
        let topic = admin.cluster().topic(name, false).await?;
        let indexes = topic.partitions.iter().map(|partition| partition.index).collect::<Vec<_>>();
        if let Some(absent) = wanted.iter().find(|index| !indexes.contains(index)) {
            return Err(TopicGuard::UnknownPartition { topic: name.to_owned(), partition: *absent }.into());
        }
        let indexes = if wanted.is_empty() { &indexes } else { wanted };
        partitions.extend(indexes.iter().map(|index| TopicPartition::new(name, *index)));
    }
    Ok(partitions)
}

/// The offsets at a position. A plan needs all of them.
async fn offsets(
    admin: &Admin,
    partitions: &SortedSet<TopicPartition>,
    spec: OffsetSpec,
) -> Result<PartitionOffsets, Error> {
    let places = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let listed = admin.list_offsets(&places).await?.into_iter().map(|(partition, listed)| match listed {
        Ok(listed) => Ok((partition, listed.offset)),
        Err(code) => Err(Error::request(format!("cannot get the offsets of {partition}"), code)),
    });
    listed.collect()
}

impl ToJson for ResetPlan {
    fn to_json(&self) -> Value {
        let offsets = self.moves.iter().map(|Move { partition, from, to, lag, beyond_end, .. }| {
            json!({
                "topic": partition.topic,
                "partition": partition.partition,
                "old_offset": from.map(|offset| offset.0),
                "new_offset": to.0,
                "lag": lag,
                "offset_beyond_end": beyond_end.map(|offset| offset.0),
            })
        });
        json!({
            "group": self.group,
            "executed": self.is_applied,
            "may_be_incomplete": self.may_be_incomplete,
            "to_datetime": if let Target::Datetime(time) = self.target { Some(instant::show(time)) } else { None },
            "offsets": offsets.collect::<Value>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A reset to the end of partitions that all have this range.
    fn to_latest(partitions: i32, start: i64, end: i64) -> ResetPlan {
        let one = |index| Move {
            partition: TopicPartition::new("t", index),
            from: None,
            to: Offset(end),
            lag: 0,
            beyond_end: None,
            range: Offset(start)..=Offset(end),
        };
        ResetPlan {
            group: "g".to_owned(),
            target: Target::Latest,
            moves: (0..partitions).map(one).collect(),
            is_applied: false,
            has_members: false,
            standalone: None,
            may_be_incomplete: false,
            is_share: false,
            topic_ids: TopicIds::default(),
        }
    }

    #[test]
    fn a_plan_is_restored_while_its_partitions_are_the_same_and_its_offsets_in_range() {
        let shown = to_latest(10_000, 0, 10);
        for (partitions, start, end, is_same) in [
            (10_000, 0, 15, true),
            (10_000, 10, 15, true),
            (10_000, 11, 15, false),
            (10_000, 0, 9, false),
            (10_001, 0, 10, false),
            (9_999, 0, 10, false),
        ] {
            let mut now = to_latest(partitions, start, end);
            now.restore(shown.moves.iter().map(|one| one.to));
            assert_eq!(now.fingerprint() == shown.fingerprint(), is_same, "{partitions} {start}..{end}");
        }
    }
}
