//! A group changes between the classic and the consumer protocol while it has members.
//!
//! ```text
//!           a consumer heartbeat joins                  the last member of the new protocol leaves
//! classic ──────────────────────────────▶ consumer ──────────────────────────────────────────────▶ classic,
//! rebalancing its members stay, in the same                its members stay, with their targets generation and with
//! their partitions
//! ```
//!
//! Each way is one batch: first the tombstones of the old group, then the whole new one. Members of the classic
//! protocol go on in a consumer group: see [`classic_members`](super::classic_members).
//!
//! Source: Kafka `GroupMetadataManager.convertToConsumerGroup`, `convertToClassicGroup`, `validateOnlineUpgrade`,
//! `validateOnlineDowngradeWithFencedMembers`; KIP-848.

use std::{borrow::Cow, sync::Arc};

use protocol::{
    ErrorCode, codec,
    sorted::{SortedMap, SortedSet},
    stored::{
        consumer_protocol::{AssignmentTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription},
        prefixed, split_prefix,
    },
    types::{Now, Str},
};

use super::{draft::Draft, error::ConsumerError, records};
use crate::group::{
    Change, ClusterMetadata, Due, GroupCoordinator, Outcome,
    assignor::Partitions,
    classic::{self, CONSUMER, ClassicGroup, Phase, span_ms},
    history::{Cause, name},
    records as classic_records,
    state::consumer::{ClassicPart, ConsumerGroup, Member, Owned},
    text,
};

/// The directions in which groups with members may change: `group.consumer.migration.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    /// From the classic protocol to the new one.
    pub upgrade: bool,
    /// Back to the classic protocol.
    pub downgrade: bool,
}

/// The latest version of the subscriptions and assignments that consumers of the classic protocol exchange.
const VERSION_MAX: i16 = 3;

/// A subscription of the classic protocol, and its version.
pub(super) fn subscription(bytes: &[u8]) -> Result<(i16, ConsumerProtocolSubscription<'_>), ConsumerError> {
    let (version, rest) = split_prefix(bytes).map_err(|_| ConsumerError::Inconsistent)?;
    let version = if version < 0 { return Err(ConsumerError::Inconsistent) } else { version.min(VERSION_MAX) };
    let subscription = codec::decode(rest, version).map_err(|_| ConsumerError::Inconsistent)?;
    Ok((version, subscription))
}

/// An assignment, as consumers of the classic protocol read it.
pub(super) fn encoded<'a>(
    partitions: impl Iterator<Item = &'a (protocol::types::Uuid, i32)>,
    version: i16,
    topics: &dyn ClusterMetadata,
) -> Arc<[u8]> {
    let mut by_topic: SortedMap<_, Vec<i32>> = SortedMap::new();
    for (topic, partition) in partitions {
        by_topic.entry(*topic).or_default().push(*partition);
    }
    let assigned = by_topic.into_iter().filter_map(|(topic, partitions)| {
        Some(AssignmentTopicPartition { topic: Str::from(topics.topic_name(topic)?), partitions })
    });
    let assignment = ConsumerProtocolAssignment { assigned_partitions: assigned.collect(), user_data: None };
    prefixed(version, &assignment, version).expect("names of topics are short").into()
}

fn decoded(assignment: &[u8], topics: &dyn ClusterMetadata) -> Result<Partitions, ConsumerError> {
    // A member that has just joined has no assignment yet.
    if assignment.is_empty() {
        return Ok(Partitions::new());
    }
    let malformed = ConsumerError::NoSuchGroup("the group cannot change its protocol: an assignment is malformed");
    let (version, rest) = split_prefix(assignment).map_err(|_| malformed.clone())?;
    let value: ConsumerProtocolAssignment<'_> =
        codec::decode(rest, version.clamp(0, VERSION_MAX)).map_err(|_| malformed)?;
    if value.user_data.is_some_and(|data| !data.is_empty()) {
        let reason = "the group cannot change its protocol: its assignor uses custom user data, which would be lost";
        return Err(ConsumerError::NoSuchGroup(reason));
    }
    let topics = value.assigned_partitions.iter().filter_map(|of| Some((topics.topic_id(&of.topic.to_text())?, of)));
    Ok(topics.flat_map(|(id, of)| of.partitions.iter().map(move |partition| (id, *partition))).collect())
}

impl GroupCoordinator {
    /// Converts a classic group with members to a consumer group.
    pub(super) fn upgrade<'a>(
        &'a self,
        now: Now,
        topics: &'a dyn ClusterMetadata,
        classic: &ClassicGroup,
    ) -> Result<Draft<'a>, ConsumerError> {
        let refuse = |reason| Err(ConsumerError::NoSuchGroup(reason));
        if !self.config.consumer.migration.upgrade {
            return refuse(
                "the group is a classic group, and group.consumer.migration.policy does not allow upgrading it",
            );
        }
        if !classic.is_of_consumers() {
            return refuse("the members of the group are not consumers");
        }
        if classic.members.len() > self.config.consumer.max_size {
            return refuse("the group is larger than group.consumer.max.size");
        }
        let protocol = classic.protocol.clone().or_else(|| classic.elect_protocol());
        let members = classic.members.values().map(|member| {
            let metadata = protocol.as_deref().and_then(|protocol| member.metadata(protocol));
            // In a rebalance, a new member need not know the protocol of the last generation.
            let metadata = metadata.or_else(|| member.protocols.iter().next().map(|first| &first.metadata));
            let malformed =
                ConsumerError::NoSuchGroup("the group cannot change its protocol: a subscription is malformed");
            let (_, said) = subscription(metadata.ok_or_else(|| malformed.clone())?).map_err(|_| malformed)?;
            let target = decoded(&member.assignment, topics)?;
            let assigned: Owned = target.iter().map(|partition| (*partition, classic.generation)).collect();
            let part =
                ClassicPart { session_timeout_ms: member.session_timeout_ms, protocols: Arc::clone(&member.protocols) };
            let member = Member {
                instance_id: member.instance_id.clone(),
                rack_id: said.rack_id.as_ref().filter(|rack| !rack.is_empty()).map(text),
                client_id: Arc::clone(&member.client_id),
                client_host: Arc::clone(&member.client_host),
                topics: Arc::new(said.topics.iter().map(text).collect()),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                classic: Some(Arc::new(part)),
                epoch: classic.generation,
                previous_epoch: classic.generation,
                assigned: Arc::new(assigned),
                ..Member::new(Arc::clone(&member.id))
            };
            Ok((member, target))
        });
        let group = ConsumerGroup::converted(classic.generation, members.collect::<Result<_, _>>()?);
        let mut draft = self.draft(&classic.id, Cow::Owned(group), topics, now);
        let hash = draft.hash(&[], None);
        draft.group.to_mut().metadata_hash = hash;
        draft.outcome.complete = classic.abandon(ErrorCode::REBALANCE_IN_PROGRESS);
        draft.outcome.changes.push(Change::Gone(Arc::clone(&classic.id)));
        draft.outcome.records.push(classic_records::group_tombstone(&classic.id));
        draft.outcome.records.extend(records::whole_group(&classic.id, &draft.group));
        for member in classic.members.values() {
            draft.alarm(&member.id, Due::Heartbeat, Some(member.session_timeout_ms));
        }
        Ok(draft)
    }

    /// Members leave. If only members of the classic protocol are left, the group becomes a classic one.
    pub(super) fn depart(&self, mut draft: Draft<'_>, leaving: &[Arc<Member>], why: fn(String) -> Cause) -> Outcome {
        if leaving.is_empty() {
            return draft.outcome;
        }
        if self.is_classic_without(&draft.group, leaving) {
            let group = self.classic_group(&draft, leaving, None);
            return self.downgrade(draft, group, Some(why(name(&leaving[0].client_id, &leaving[0].id))));
        }
        draft.remove(leaving, why);
        draft.outcome
    }

    /// Whether a group may become a classic one without these members.
    pub(super) fn is_classic_without(&self, group: &ConsumerGroup, leaving: &[Arc<Member>]) -> bool {
        let count = group.members().len() - leaving.len();
        let classic_count = group.classic_count() - leaving.iter().filter(|member| member.classic.is_some()).count();
        count > 0 && self.config.consumer.migration.downgrade && count <= self.config.max_size && count == classic_count
    }

    /// The classic group with the members that stay, and perhaps one that takes the place of another. Each has its
    /// target.
    pub(super) fn classic_group(
        &self,
        draft: &Draft<'_>,
        leaving: &[Arc<Member>],
        joining: Option<(&Member, &Arc<str>)>,
    ) -> ClassicGroup {
        let mut group = ClassicGroup::new(Arc::clone(&draft.id), draft.now);
        group.phase = Phase::Stable(None);
        group.generation = draft.group.epoch();
        group.protocol_type = Some(CONSUMER.into());
        let leaving: SortedSet<&Arc<str>> = leaving.iter().map(|member| &member.id).collect();
        let staying = draft.group.members().values().filter(|member| !leaving.contains(&member.id));
        let staying = staying.map(|member| (&**member, &member.id));
        let mut targets = SortedMap::new();
        for (member, has_target_of) in staying.chain(joining) {
            let Some(part) = &member.classic else { continue };
            targets
                .insert(Arc::clone(&member.id), draft.group.targets().get(has_target_of).cloned().unwrap_or_default());
            group.insert(classic::Member {
                id: Arc::clone(&member.id),
                instance_id: member.instance_id.clone(),
                client_id: Arc::clone(&member.client_id),
                client_host: Arc::clone(&member.client_host),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: part.session_timeout_ms,
                protocols: Arc::clone(&part.protocols),
                assignment: Arc::default(),
                is_new: false,
                joining: None,
                syncing: None,
                deadline: Some(draft.now.mono.plus_ms(span_ms(part.session_timeout_ms))),
            });
        }
        group.protocol = group.elect_protocol();
        group.subscribed_topics = group.read_subscriptions();
        for (id, target) in targets {
            let version = subscription(group.metadata_of(&group.members[&id])).map_or(0, |(version, _)| version);
            let assignment = encoded(target.iter(), version, draft.topics);
            group.members.change(&id, |member| member.assignment = assignment);
        }
        group
    }

    /// Writes the classic group in place of the consumer group.
    pub(super) fn downgrade(&self, draft: Draft<'_>, group: ClassicGroup, rebalance: Option<Cause>) -> Outcome {
        let mut decision = self.decide(group, draft.now);
        decision.outcome.changes.push(Change::Gone(Arc::clone(&draft.id)));
        decision.outcome.records.extend(records::without_group(&draft.id, &draft.group));
        decision.outcome.records.push(classic_records::group_metadata(&decision.group));
        if rebalance.is_some() {
            decision.cause = rebalance;
            decision.prepare_rebalance();
        }
        decision.done()
    }
}
