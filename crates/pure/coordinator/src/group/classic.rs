//! A live classic group: its phase, its members, and their parked requests.
//!
//! ```text
//!              first join                 all have joined, or time is up           the leader's sync
//!     Empty ─────────────► PreparingRebalance ─────────────────► CompletingRebalance ─────────► Stable
//!       ▲                      │        ▲                               │                          │
//!       └── no member is left ─┘        └── a join, a leave, a death ───┴──────────────────────────┘
//! ```
//!
//! In PreparingRebalance, a JoinGroup is parked until every known member has sent one. Then all are answered, and the
//! generation increases. In CompletingRebalance, a SyncGroup is parked until the leader's one brings the assignments. A
//! *pending* member got an id (MEMBER_ID_REQUIRED, KIP-394) and has not joined with it yet. A rebalance waits for it,
//! but it is not a member.
//!
//! Source: Kafka `ClassicGroup`, `ClassicGroupMember`, `ClassicGroupState`; KIP-62, KIP-134, KIP-345, KIP-394.

use std::sync::Arc;

use protocol::{
    ErrorCode, bugs, codec,
    messages::{
        join_group::{JoinGroupRequestProtocol, JoinGroupResponse, JoinGroupResponseMember},
        sync_group::SyncGroupResponse,
    },
    persistent::PersistentSet,
    sorted::{SortedMap, SortedSet},
    stored::{consumer_protocol::ConsumerProtocolSubscription, split_prefix},
    types::{Monotonic, Now, Str, Timestamp},
};

use super::{
    error::GroupError,
    request::Response,
    sent,
    state::{StoredClassic, StoredMember},
    text,
};
use crate::runtime::{Completion, Token};

mod members;

use members::Members;

/// The protocol type of consumers. The coordinator can read their subscriptions.
pub(super) const CONSUMER: &str = "consumer";

/// A classic group.
#[derive(Clone, Debug)]
pub(super) struct ClassicGroup {
    pub id: Arc<str>,
    pub phase: Phase,
    /// When the current phase began.
    pub state_since: Timestamp,
    /// Increases with each completed rebalance.
    pub generation: i32,
    /// `None` until a member has joined. The same for all members.
    pub protocol_type: Option<Arc<str>>,
    /// The protocol of this generation, which every member supports.
    pub protocol: Option<Arc<str>>,
    /// The member that computes the assignment.
    pub leader: Option<Arc<str>>,
    pub members: Members,
    /// The topics that the members of this generation read, if known.
    pub subscribed_topics: Option<Arc<SortedSet<Box<str>>>>,
    /// The entry in the coordinator's timers, never later than [`next_deadline`](Self::next_deadline).
    pub wakeup: Option<Monotonic>,
}

/// The phase of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No members.
    Empty,
    /// Members have to join.
    PreparingRebalance(Joining),
    /// Members have joined and have to sync.
    CompletingRebalance(Syncing),
    /// The members have assignments. Some may not have fetched theirs yet.
    Stable(Option<Syncing>),
}

/// How long members may take to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Joining {
    pub deadline: Monotonic,
    /// Set if the group was empty before. Then it also waits for new members.
    pub initial: Option<InitialDelay>,
}

/// The first rebalance waits for more members, and longer if more arrive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InitialDelay {
    /// The current delay.
    pub delay_ms: u64,
    /// How much longer it can be extended after that.
    pub remaining_ms: u64,
    /// Whether a member joined during the current delay.
    pub member_added: bool,
}

/// The members that still have to sync, and their deadline. Never empty: the leader is among them until the group is
/// stable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Syncing {
    pub deadline: Monotonic,
    pub missing: PersistentSet<Arc<str>>,
}

/// A parked request, and what its response depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Waiter {
    pub token: Token,
    pub version: i16,
}

/// A protocol that a member supports, with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Protocol {
    pub name: Arc<str>,
    pub metadata: Arc<[u8]>,
}

/// The protocols that a member supports, in order of preference and indexed by name. A request may list many thousands.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Protocols {
    listed: Box<[Protocol]>,
    /// Indexes into `listed`, sorted by name. Entries with the same name keep their order.
    by_name: Box<[usize]>,
}

impl FromIterator<Protocol> for Protocols {
    fn from_iter<I: IntoIterator<Item = Protocol>>(protocols: I) -> Self {
        let listed: Box<[Protocol]> = protocols.into_iter().collect();
        let mut by_name: Box<[usize]> = (0..listed.len()).collect();
        by_name.sort_by_key(|i| &listed[*i].name);
        Self { listed, by_name }
    }
}

impl Protocols {
    /// The metadata of a protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Arc<[u8]>> {
        let at = self.by_name.partition_point(|i| *self.listed[*i].name < *protocol);
        let found = &self.listed[*self.by_name.get(at)?];
        (*found.name == *protocol).then_some(&found.metadata)
    }

    /// All protocols, the preferred first.
    pub(super) fn iter(&self) -> std::slice::Iter<'_, Protocol> {
        self.listed.iter()
    }

    /// Their names, the preferred first.
    fn names(&self) -> impl DoubleEndedIterator<Item = &Arc<str>> {
        self.listed.iter().map(|protocol| &protocol.name)
    }

    /// Their names, sorted and without duplicates.
    pub(super) fn distinct_names(&self) -> impl Iterator<Item = &Arc<str>> {
        let mut last = None;
        let names = self.by_name.iter().map(|i| &self.listed[*i].name);
        names.filter(move |name| last.replace(*name) != Some(*name))
    }
}

/// A member of a classic group.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub id: Arc<str>,
    /// Set for a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// The value from the client. Negative values count as 0.
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// Shared, because they are large and rarely change.
    pub protocols: Arc<Protocols>,
    pub assignment: Arc<[u8]>,
    /// Whether its first join has not been answered yet, so that it cannot send heartbeats.
    pub is_new: bool,
    /// The parked JoinGroup.
    pub joining: Option<Waiter>,
    /// The parked SyncGroup.
    pub syncing: Option<Waiter>,
    /// The deadline for its next heartbeat; `None` if the last one has passed while one of its requests was parked.
    pub deadline: Option<Monotonic>,
}

/// Converts the protocols of a request.
pub(super) fn protocols(of: &[JoinGroupRequestProtocol<'_>]) -> Arc<Protocols> {
    Arc::new(of.iter().map(|p| Protocol { name: text(&p.name), metadata: Arc::from(&*p.metadata) }).collect())
}

/// Converts a client's timeout. Negative values count as 0.
pub(super) fn span_ms(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}

impl Phase {
    /// The name in DescribeGroups and ListGroups.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance(_) => "PreparingRebalance",
            Self::CompletingRebalance(_) => "CompletingRebalance",
            Self::Stable(_) => "Stable",
        }
    }
}

impl Member {
    /// The member's metadata for a protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Arc<[u8]>> {
        self.protocols.metadata(protocol)
    }

    /// Restarts the session timeout, because the member is alive.
    pub(super) fn heard(&mut self, now: Now) {
        self.deadline = Some(now.mono.plus_ms(span_ms(self.session_timeout_ms)));
    }

    /// Whether it cannot time out, because one of its requests is parked.
    pub(super) const fn is_excused(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    fn stored(stored: &StoredMember, protocol: Option<&Arc<str>>) -> Self {
        let protocols =
            protocol.map(|name| Protocol { name: Arc::clone(name), metadata: Arc::clone(&stored.subscription) });
        Self {
            id: Arc::clone(&stored.id),
            instance_id: stored.instance_id.clone(),
            client_id: Arc::clone(&stored.client_id),
            client_host: Arc::clone(&stored.client_host),
            rebalance_timeout_ms: stored.rebalance_timeout_ms,
            session_timeout_ms: stored.session_timeout_ms,
            protocols: Arc::new(protocols.into_iter().collect()),
            assignment: Arc::clone(&stored.assignment),
            is_new: false,
            joining: None,
            syncing: None,
            deadline: None,
        }
    }
}

impl ClassicGroup {
    /// A new group without members.
    pub(super) fn new(id: Arc<str>, now: Now) -> Self {
        let stored = StoredClassic { state_since: Some(now.wall), ..StoredClassic::default() };
        Self::stored(&id, &stored)
    }

    /// The group as in the log, without any live state.
    pub(super) fn stored(id: &Arc<str>, stored: &StoredClassic) -> Self {
        let mut group = Self {
            id: Arc::clone(id),
            phase: if stored.members.is_empty() { Phase::Empty } else { Phase::Stable(None) },
            state_since: stored.state_since.unwrap_or(Timestamp::NONE),
            generation: stored.generation,
            protocol_type: stored.protocol_type.clone(),
            protocol: stored.protocol.clone(),
            leader: None,
            members: Members::default(),
            subscribed_topics: None,
            wakeup: None,
        };
        for member in &stored.members {
            group.insert(Member::stored(member, stored.protocol.as_ref()));
        }
        if let Some(leader) = stored.leader.as_ref().filter(|leader| group.members.contains_key(*leader)) {
            group.leader = Some(Arc::clone(leader));
        }
        group.subscribed_topics = group.read_subscriptions();
        group
    }

    /// The group as in the log. Each member has its whole session timeout left.
    pub(super) fn resume(id: &Arc<str>, stored: &StoredClassic, now: Now) -> Self {
        let mut group = Self::stored(id, stored);
        for id in group.member_ids() {
            group.members.change(&id, |member| member.heard(now));
        }
        group
    }

    /// Whether the log has its complete state.
    pub(super) fn is_as_stored(&self) -> bool {
        self.phase == Phase::Empty && self.members.pending().is_empty()
    }

    /// Adds a member. The first one becomes the leader.
    pub(super) fn insert(&mut self, member: Member) {
        self.leader.get_or_insert_with(|| Arc::clone(&member.id));
        self.members.insert(member);
    }

    /// Removes a member. If it was the leader, another one takes over.
    pub(super) fn remove(&mut self, id: &str) -> Option<Arc<Member>> {
        let removed = self.members.remove(id)?;
        self.has_synced(id);
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(removed)
    }

    /// Stops waiting for this member's sync.
    pub(super) fn has_synced(&mut self, id: &str) {
        match &mut self.phase {
            Phase::CompletingRebalance(syncing) => {
                syncing.missing.remove(id);
            }
            Phase::Stable(syncing) => {
                if let Some(Syncing { missing, .. }) = syncing {
                    missing.remove(id);
                    if missing.is_empty() {
                        *syncing = None;
                    }
                }
            }
            Phase::Empty | Phase::PreparingRebalance(_) => {}
        }
    }

    pub(super) fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// The ids of all members.
    pub(super) fn member_ids(&self) -> Vec<Arc<str>> {
        self.members.keys().cloned().collect()
    }

    /// Whether all members have joined.
    pub(super) fn all_have_joined(&self) -> bool {
        self.members.pending().is_empty() && self.members.joining_count() == self.members.len()
    }

    /// How long members may take to join: the longest timeout among them. Only a new rebalance looks at all of them.
    pub(super) fn rebalance_timeout_ms(&self) -> u64 {
        self.members.values().map(|member| span_ms(member.rebalance_timeout_ms)).max().unwrap_or(0)
    }

    /// Whether a client with these protocols can join the group.
    pub(super) fn supports(&self, protocol_type: &str, protocols: &Protocols) -> bool {
        if self.phase == Phase::Empty {
            return !protocol_type.is_empty() && !protocols.listed.is_empty();
        }
        self.protocol_type.as_deref() == Some(protocol_type) && protocols.names().any(|name| self.members.share(name))
    }

    /// The protocol for the next generation: among those that all members support, the one that most of them prefer.
    /// With a tie, the leader's preference decides; in Kafka that is random.
    ///
    /// `None` if there are no members, or if they share no protocol, which cannot happen through joins.
    pub(super) fn elect_protocol(&self) -> Option<Arc<str>> {
        let leader = self.members.get(self.leader.as_ref()?)?;
        let mut votes: SortedMap<&Arc<str>, usize> =
            leader.protocols.names().filter(|name| self.members.share(name)).map(|name| (name, 0)).collect();
        if votes.len() == 1 {
            return votes.into_keys().next().cloned();
        }
        for member in self.members.values() {
            if let Some(preferred) = member.protocols.names().find(|name| votes.contains_key(name)) {
                *votes.entry(preferred).or_default() += 1;
            }
        }
        // `max_by_key` returns the last of several equal elements.
        leader.protocols.names().rev().filter(|name| votes.contains_key(name)).max_by_key(|name| votes[name]).cloned()
    }

    /// The member's metadata for the chosen protocol.
    pub(super) fn metadata_of<'a>(&self, member: &'a Member) -> &'a [u8] {
        self.protocol.as_deref().and_then(|protocol| member.metadata(protocol)).map_or(&[], |metadata| metadata)
    }

    /// The topics that the members read, if they are consumers with readable subscriptions.
    pub(super) fn read_subscriptions(&self) -> Option<Arc<SortedSet<Box<str>>>> {
        if !self.is_of_consumers() {
            return None;
        }
        let (mut topics, mut last) = (SortedSet::new(), None);
        for member in self.members.values() {
            let metadata = self.metadata_of(member);
            // Most members subscribe alike.
            if last.replace(metadata) == Some(metadata) {
                continue;
            }
            topics.extend(topics_in(metadata)?);
        }
        Some(Arc::new(topics))
    }

    /// Whether a consumer that has returned reads other topics than before. `false` if a subscription cannot be read.
    pub(super) fn reads_otherwise(&self, before: &Member, now: &Member) -> bool {
        let (before, now) = (self.metadata_of(before), self.metadata_of(now));
        self.is_of_consumers()
            && before != now
            && topics_in(before).zip(topics_in(now)).is_some_and(|(before, now)| before != now)
    }

    pub(super) fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    /// Whether a member may be reading a topic. If subscriptions are not readable, that could be any topic.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed_topics.as_ref().map_or(self.is_of_consumers(), |topics| topics.contains(topic))
    }

    /// Checks that `id`, with its instance id if there is one, is a member.
    pub(super) fn check_member(&self, id: &str, instance: Option<&str>) -> Result<(), GroupError> {
        if let Some(instance) = instance {
            let by = self.members.with_instance(instance).ok_or(GroupError::UnknownMember)?;
            if **by != *id {
                return Err(GroupError::Fenced { by: Arc::clone(by) });
            }
        }
        if self.members.contains_key(id) { Ok(()) } else { Err(GroupError::UnknownMember) }
    }

    /// Checks that a request is for the current generation.
    pub(super) fn check_generation(&self, generation: i32) -> Result<(), GroupError> {
        if generation == self.generation {
            return Ok(());
        }
        Err(GroupError::IllegalGeneration { current: self.generation })
    }

    /// The next deadline.
    pub(super) fn next_deadline(&self) -> Option<Monotonic> {
        let phase = match &self.phase {
            Phase::PreparingRebalance(joining) => Some(joining.deadline),
            Phase::CompletingRebalance(syncing) | Phase::Stable(Some(syncing)) => {
                (!bugs::on("no-timer-for-sync")).then_some(syncing.deadline)
            }
            Phase::Empty | Phase::Stable(None) => None,
        };
        self.members.next_deadline().map(|(at, _)| *at).into_iter().chain(phase).min()
    }

    /// The response to a JoinGroup of a member in this generation. Only the leader gets the list of members.
    pub(super) fn joined(&self, version: i16, id: &str) -> JoinGroupResponse<'static> {
        let members = if self.is_leader(id) { self.described() } else { Vec::new() };
        let protocol = self.protocol.as_deref().map(sent);
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.as_deref().map(sent),
            protocol_name: if version < 7 { Some(protocol.unwrap_or_default()) } else { protocol },
            leader: self.leader.as_deref().map(sent).unwrap_or_default(),
            member_id: sent(id),
            members,
            ..JoinGroupResponse::default()
        }
    }

    fn described(&self) -> Vec<JoinGroupResponseMember<'static>> {
        let describe = |member: &Arc<Member>| JoinGroupResponseMember {
            member_id: sent(&member.id),
            group_instance_id: member.instance_id.as_deref().map(sent),
            metadata: self.metadata_of(member).to_vec().into(),
        };
        self.members.values().map(describe).collect()
    }

    /// The response to a SyncGroup of a member in this generation.
    pub(super) fn synced(&self, member: &Member) -> SyncGroupResponse<'static> {
        SyncGroupResponse {
            protocol_type: self.protocol_type.as_deref().map(sent),
            protocol_name: self.protocol.as_deref().map(sent),
            assignment: member.assignment.to_vec().into(),
            ..SyncGroupResponse::default()
        }
    }

    /// The responses to all parked requests when the coordinator is unloaded.
    pub(super) fn abandon(&self, error: ErrorCode) -> Vec<Completion<Response>> {
        let mut completions = Vec::new();
        for member in self.members.values() {
            if let Some(waiter) = member.joining {
                let response = join_refused(waiter.version, &member.id, error);
                completions.push(Completion { token: waiter.token, response });
            }
            if let Some(waiter) = member.syncing {
                completions.push(Completion { token: waiter.token, response: sync_refused(error) });
            }
        }
        completions
    }
}

/// The topics in the subscription of a consumer, if it can be read.
fn topics_in(metadata: &[u8]) -> Option<SortedSet<Box<str>>> {
    let (version, rest) = split_prefix(metadata).ok()?;
    if version < 0 {
        return None;
    }
    // The topics have been the first field since the first version.
    let subscription = codec::decode::<ConsumerProtocolSubscription<'_>>(rest, 0);
    assert!(subscription.is_ok() || !bugs::on("metadata-must-parse"), "a subscription is malformed");
    Some(subscription.ok()?.topics.iter().map(|topic| Box::from(&*topic.to_text())).collect())
}

/// The response to a JoinGroup with this error.
pub(super) fn join_refused(version: i16, member_id: &str, error: ErrorCode) -> Response {
    Response::JoinGroup(JoinGroupResponse {
        error_code: error,
        // Before the name could be null, an empty one meant none.
        protocol_name: (version < 7).then_some(Str::EMPTY),
        member_id: sent(member_id),
        ..JoinGroupResponse::default()
    })
}

/// The response to a SyncGroup with this error.
pub(super) fn sync_refused(error: ErrorCode) -> Response {
    Response::SyncGroup(SyncGroupResponse { error_code: error, ..SyncGroupResponse::default() })
}
