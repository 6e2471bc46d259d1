//! ConsumerGroupDescribe.
//!
//! Source: Kafka `ConsumerGroup.asDescribedGroup`, `ConsumerGroupMember.asConsumerGroupDescribeMember`.

use protocol::{
    messages::consumer_group_describe::{Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions},
    sorted::SortedMap,
    types::{Str, Uuid},
};

use super::target::preferred;
use crate::{
    group::{
        Caller, Found, GroupCoordinator, Outcome,
        admin::no_room,
        request::Response,
        sent,
        state::{
            LaterGroup,
            consumer::{ConsumerGroup, Member},
        },
    },
    runtime::Token,
};

impl GroupCoordinator {
    /// Describes groups.
    pub(in crate::group) fn consumer_describe(&self, token: Token, caller: &Caller<'_>, ids: Vec<Str<'_>>) -> Outcome {
        let describe = |id: &Str<'_>| {
            let described = match self.find(&id.to_text()) {
                Found::Later(LaterGroup::Consumer(group)) => self.described(caller, id, group).ok_or_else(no_room),
                _ => Err(self.undescribed(id, "consumer")),
            };
            described.unwrap_or_else(|(error_code, error_message)| DescribedGroup {
                error_code,
                error_message,
                group_id: id.clone().into_owned(),
                ..DescribedGroup::default()
            })
        };
        Outcome::answer(token, Response::ConsumerGroupDescribe(ids.iter().map(describe).collect()))
    }

    /// Describes a group. `None` if the description would exceed the memory limit.
    fn described(&self, caller: &Caller<'_>, id: &Str<'_>, group: &ConsumerGroup) -> Option<DescribedGroup<'static>> {
        let assignor = preferred(group.members().values().map(|member| &**member));
        let mut members = Vec::with_capacity(group.members().len());
        // Kafka promises no order. Its own test expects this one.
        for member in group.members().values().rev() {
            let described = described_member(caller, group, member);
            if !(caller.room)(size(&described)) {
                return None;
            }
            members.push(described);
        }
        let (rebalances, error_message) = self.rebalance_history(caller, &id.to_text());
        Some(DescribedGroup {
            error_message,
            rebalances,
            group_id: id.clone().into_owned(),
            group_state: group.state().into(),
            group_epoch: group.epoch(),
            assignment_epoch: group.target_epoch(),
            assignor_name: assignor.unwrap_or(self.config.consumer.assignors[0]).name().into(),
            members,
            ..DescribedGroup::default()
        })
    }
}

fn described_member(caller: &Caller<'_>, group: &ConsumerGroup, member: &Member) -> DescribedMember<'static> {
    let target = group.targets().get(&member.id);
    DescribedMember {
        member_id: sent(&member.id),
        instance_id: member.instance_id.as_deref().map(sent),
        rack_id: member.rack_id.as_deref().map(sent),
        member_epoch: member.epoch,
        client_id: sent(&member.client_id),
        client_host: sent(&member.client_host),
        subscribed_topic_names: member.topics.iter().map(|name| sent(name)).collect(),
        subscribed_topic_regex: member.pattern.as_deref().map(sent),
        // Until the member has given up the partitions that it loses, it still reads them.
        assignment: assignment(caller, member.assigned.keys().chain(member.revoked.keys())),
        target_assignment: assignment(caller, target.into_iter().flat_map(|target| target.iter())),
        member_type: if member.classic.is_some() { 0 } else { 1 },
    }
}

fn assignment<'a>(caller: &Caller<'_>, partitions: impl Iterator<Item = &'a (Uuid, i32)>) -> Assignment<'static> {
    let mut topics: SortedMap<Uuid, Vec<i32>> = SortedMap::new();
    for (topic, partition) in partitions {
        topics.entry(*topic).or_default().push(*partition);
    }
    let topic_partitions = topics.into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = caller.topics.topic_name(topic_id)?.into();
        Some(TopicPartitions { topic_id, topic_name, partitions })
    });
    Assignment { topic_partitions: topic_partitions.collect() }
}

/// The memory that the description of a member takes.
fn size(member: &DescribedMember<'_>) -> usize {
    let topics = member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
    let partitions = topics.map(|topic| size_of_val(topic) + topic.topic_name.len() + 4 * topic.partitions.len());
    let names = member.subscribed_topic_names.iter().map(|name| size_of_val(name) + name.len());
    let texts = [&member.member_id, &member.client_id, &member.client_host].map(Str::len);
    size_of_val(member) + texts.iter().sum::<usize>() + partitions.sum::<usize>() + names.sum::<usize>()
}
