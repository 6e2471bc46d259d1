//! Reads the offsets of groups from the source. A broker lists exactly the groups that it coordinates, so no
//! FindCoordinator is needed. The few requests about other groups go to every broker.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use coordinator::{group::OffsetKey, partition_for};
use metadata::{
    authorizer::Operation,
    mirror::{Expression, TopicState},
    topic_name::CONSUMER_OFFSETS,
};
use protocol::{
    ErrorCode,
    api::ApiKey,
    messages::{
        api_versions::ApiVersionsRequest,
        describe_cluster::DescribeClusterRequest,
        list_groups::{ListGroupsRequest, ListedGroup},
        metadata::MetadataRequest,
    },
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission},
    types::{BrokerId, Offset, Str},
};
use server_common::RawResponse;

use self::fetch::{Fetch, FetchedGroup, Query};
use crate::{
    manager::{
        MirrorContext, coverage, fault, omission, omission_in, omission_of,
        requests::{Requests, request_metadata},
        require_cluster_id,
        rounds::Scope,
    },
    source_client::{self, Target},
};

mod fetch;

/// The most groups that wait for responses.
const GROUPS_IN_FLIGHT: usize = 400;

/// The most memory for the offsets of one round, and roughly what each takes besides its metadata.
const BYTES_MAX: usize = 128 << 20;
const BYTES_PER_OFFSET: usize = 96;

/// A group's ID, and whether it is a share group.
pub(super) type Group = (Arc<str>, bool);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) offset: Offset,
    pub(super) metadata: Box<str>,
}

/// What the source's groups have in the topics that are mirroring here.
#[derive(Debug, Default)]
pub(in crate::manager) struct SourceGroups {
    /// For a share group, its start offsets.
    pub(super) commits: SortedMap<OffsetKey, Commit>,
    /// The groups that their coordinator has described. Only their missing offsets are known not to exist.
    pub(super) described: SortedSet<Group>,
    /// Offsets that may exist, although the source has not returned them.
    pub(super) unknown: SortedSet<OffsetKey>,
    /// The groups whose type has configs.
    pub(super) configurable: SortedSet<Arc<str>>,
    /// Whether every broker has listed its groups.
    pub(super) has_all_listings: bool,
}

impl SourceGroups {
    /// Whether a group has offsets in a topic, or may have.
    pub(super) fn has_offsets(&self, group: &Arc<str>, topic: &Arc<str>) -> bool {
        let keys = (Arc::clone(group), Arc::clone(topic), i32::MIN)..=(Arc::clone(group), Arc::clone(topic), i32::MAX);
        self.commits.range(keys.clone()).next().is_some() || self.unknown.range(keys).next().is_some()
    }
}

enum Purpose {
    Brokers,
    Versions(BrokerId),
    Listing(BrokerId),
    Fetch(Fetch),
    /// Whether the listings are complete although a probe was denied.
    Permissions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Listing,
    Fetching,
    Explaining,
}

pub(in crate::manager) struct GroupReader {
    stage: Stage,
    requests: Requests<Purpose>,
    /// Of OffsetFetch, by broker. It has to be known first, because it determines the request's structure.
    versions: SortedMap<BrokerId, i16>,
    /// The groups with copies here that no broker has listed yet.
    unlisted: SortedSet<Group>,
    /// Each with whether a listed group matches.
    expressions: Vec<(Expression, bool)>,
    denied_probes: SortedSet<Arc<str>>,
    /// The listed groups whose type has configs.
    with_configs: SortedSet<Arc<str>>,
    unsent: SortedMap<(BrokerId, Query), Vec<Arc<str>>>,
    in_flight: usize,
    groups: SourceGroups,
    bytes: usize,
}

impl GroupReader {
    /// `copied` are the groups that have copies here.
    pub(super) fn new(cx: &MirrorContext<'_>, scope: &mut Scope, mut copied: SortedSet<Group>) -> Self {
        let (mut requests, topics) = (Requests::default(), Some(vec![CONSUMER_OFFSETS.to_owned()]));
        requests.push(Purpose::Brokers, request_metadata(cx, &mut scope.client, Target::Any, topics));
        copied.retain(|(id, _)| scope.mirror.groups_include.matches(id));
        Self {
            stage: Stage::Listing,
            requests,
            versions: SortedMap::new(),
            unlisted: copied,
            expressions: scope.mirror.groups_include.iter().map(|expression| (expression.clone(), false)).collect(),
            denied_probes: SortedSet::new(),
            with_configs: SortedSet::new(),
            unsent: SortedMap::new(),
            in_flight: 0,
            groups: SourceGroups { has_all_listings: true, ..SourceGroups::default() },
            bytes: 0,
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
    ) -> Poll<Result<SourceGroups, MirrorFault>> {
        loop {
            if self.stage == Stage::Fetching {
                self.send_fetches(cx, scope);
            }
            match (ready!(self.requests.poll(cx, &mut scope.client)), self.stage) {
                (Some((Purpose::Brokers, response)), _) => self.list(cx, scope, &response?)?,
                (Some((purpose, response)), _) => self.take(cx, scope, purpose, response)?,
                (None, Stage::Listing) => self.plan_unlisted(),
                (None, Stage::Fetching) if !self.denied_probes.is_empty() => {
                    let request =
                        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
                    self.requests.send(cx, &mut scope.client, Target::Any, Purpose::Permissions, request);
                    self.stage = Stage::Explaining;
                }
                (None, Stage::Fetching | Stage::Explaining) => break,
            }
        }
        for (expression, has_match) in self.expressions.iter().filter(|_| self.groups.has_all_listings) {
            let is_denied = self.denied_probes.contains(&*expression.probe());
            scope.omissions.extend(coverage::check(expression, "group", *has_match, is_denied));
        }
        Poll::Ready(Ok(std::mem::take(&mut self.groups)))
    }

    fn list(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope, response: &RawResponse) -> Result<(), MirrorFault> {
        let metadata = source_client::decode::<MetadataRequest<'_>>(response)?;
        scope.client.update(&metadata)?;
        require_cluster_id(&scope.mirror)?;
        let brokers = scope.client.brokers().collect::<Vec<_>>();
        // No broker lists the groups of an offline partition. The topic is visible only with permission to describe it.
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        if brokers.is_empty() || partitions.any(|partition| !brokers.contains(&partition.leader_id)) {
            let fault = fault(MirrorFaultKind::Unreachable, "a group coordinator of the source is offline");
            scope.omissions.push(omission(fault));
            self.groups.has_all_listings = false;
        }
        for id in brokers {
            let (client, to) = (&mut scope.client, Target::Broker(id));
            self.requests.push(Purpose::Versions(id), cx.send(client, to, ApiVersionsRequest::default(), 0));
            self.requests.send(cx, client, to, Purpose::Listing(id), ListGroupsRequest::default());
        }
        Ok(())
    }

    /// A failure of one broker does not keep the groups of the others from being copied.
    fn take(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        purpose: Purpose,
        response: Result<RawResponse, MirrorFault>,
    ) -> Result<(), MirrorFault> {
        let taken = match &purpose {
            Purpose::Brokers => Ok(()),
            Purpose::Versions(id) => response.and_then(|response| {
                let versions = source_client::decode::<ApiVersionsRequest<'_>>(&response)?;
                self.versions.insert(*id, source_client::max_version(&versions, ApiKey::OFFSET_FETCH).unwrap_or(0));
                Ok(())
            }),
            Purpose::Listing(id) => response.and_then(|response| {
                let listing = source_client::decode::<ListGroupsRequest<'_>>(&response)?;
                if listing.error_code.is_error() {
                    return Err(source_client::rejected("ListGroups", listing.error_code));
                }
                listing.groups.iter().try_for_each(|group| self.take_listed(cx, scope, *id, group))
            }),
            Purpose::Fetch(fetch) => {
                self.in_flight -= fetch.groups.len();
                response.and_then(|response| fetch.read(&response, |group| self.take_group(cx, scope, fetch, group)))
            }
            Purpose::Permissions => {
                // Before Kafka 2.8, there is no way to tell.
                let cluster = response.as_ref().ok().and_then(|it| it.read::<DescribeClusterRequest>().ok());
                let operations = cluster.map_or(0, |cluster| cluster.cluster_authorized_operations.max(0));
                if operations & 1 << Operation::Describe.code() != 0 {
                    self.denied_probes.clear();
                }
                Ok(())
            }
        };
        self.groups.has_all_listings &= taken.is_ok() || matches!(purpose, Purpose::Fetch(_));
        scope.omissions.extend(taken.err().map(omission));
        let detail = "the source has too many committed offsets; narrow groups.include";
        if self.bytes > BYTES_MAX { Err(fault(MirrorFaultKind::Unsupported, detail)) } else { Ok(()) }
    }

    /// Queues a listed group if the mirror selects it, and this broker coordinates it.
    fn take_listed(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        broker: BrokerId,
        group: &ListedGroup<'_>,
    ) -> Result<(), MirrorFault> {
        let (id, mut is_selected) = (Arc::<str>::from(group.group_id.to_text()), false);
        for (_, has_match) in self.expressions.iter_mut().filter(|(expression, _)| expression.matches(&id)) {
            (*has_match, is_selected) = (true, true);
        }
        if !is_selected {
            return Ok(());
        }
        let Some(topic) = cx.image.topics.by_name(CONSUMER_OFFSETS) else {
            cx.new_topics.request_topic(cx.metadata_cache.config_layers(cx.image), CONSUMER_OFFSETS, None);
            return Err(fault(MirrorFaultKind::Destination, format!("{CONSUMER_OFFSETS} does not exist here yet")));
        };
        let partition = partition_for(&group.group_id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
        let (leader, is_share) =
            (topic.partitions.get(&partition).and_then(|it| it.leader), group.protocol_type == "share");
        self.unlisted.remove(&(Arc::clone(&id), is_share));
        if leader == Some(cx.channel.id) {
            if is_share || !(group.group_type.is_empty() || group.group_type.to_text().eq_ignore_ascii_case("classic"))
            {
                self.with_configs.insert(Arc::clone(&id));
            }
            self.unsent.entry((broker, Query::of_listed(is_share))).or_default().push(id);
        } else if leader.is_none() {
            // Otherwise every broker would report success without it.
            scope.omissions.push(omission_of(&id, fault(MirrorFaultKind::Destination, "it has no coordinator here")));
        }
        Ok(())
    }

    /// A listing that lacks a group proves nothing, because it also lacks those that ACLs hide.
    fn plan_unlisted(&mut self) {
        self.stage = Stage::Fetching;
        let (true, Some((&first, _))) = (self.groups.has_all_listings, self.versions.first_key_value()) else { return };
        for (id, is_share) in &self.unlisted {
            for broker in self.versions.keys() {
                self.unsent.entry((*broker, Query::Unlisted { is_share: *is_share })).or_default().push(Arc::clone(id));
            }
        }
        let probed = self.expressions.iter().filter(|(it, has_match)| coverage::needs_probe(it, *has_match));
        let probes = probed.map(|(expression, _)| Arc::from(expression.probe())).collect::<SortedSet<_>>();
        self.unsent.entry((first, Query::Probe)).or_default().extend(probes);
    }

    fn send_fetches(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) {
        self.unsent.retain(|&(broker, query), groups| {
            let Some(&version) = self.versions.get(&broker) else { return false };
            while !groups.is_empty() && self.in_flight < GROUPS_IN_FLIGHT {
                let fetch = Fetch::take_from(groups, broker, query, version);
                let request = fetch.send(cx, &mut scope.client);
                self.in_flight += fetch.groups.len();
                self.requests.push(Purpose::Fetch(fetch), request);
            }
            !groups.is_empty()
        });
    }

    fn take_group(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope, fetch: &Fetch, group: FetchedGroup<'_>) {
        let (id, query) = (group.id, fetch.query);
        match (group.error, query) {
            (ErrorCode::GROUP_AUTHORIZATION_FAILED, Query::Probe) => {
                self.denied_probes.insert(id);
                return;
            }
            (_, Query::Probe) | (ErrorCode::NOT_COORDINATOR, Query::Unlisted { .. }) => return,
            (ErrorCode::NONE | ErrorCode::GROUP_ID_NOT_FOUND, _) => {}
            (error, _) => return scope.omissions.push(omission_of(&id, source_client::rejected(query.api(), error))),
        }
        self.groups.described.insert((Arc::clone(&id), query.is_share()));
        let mut is_pending = false;
        for (name, partitions) in group.topics {
            let Some(topic) = mirroring_topic(cx, scope, &name) else { continue };
            if self.with_configs.remove(&id) {
                self.groups.configurable.insert(Arc::clone(&id));
            }
            let mut omitted = None;
            for (partition, error, offset, metadata) in partitions {
                let key = (Arc::clone(&id), Arc::clone(&topic), partition);
                if error.is_none() && offset >= Offset::ZERO {
                    let metadata = Box::<str>::from(metadata.unwrap_or_default().to_text());
                    self.bytes += BYTES_PER_OFFSET + metadata.len();
                    self.groups.commits.insert(key, Commit { offset, metadata });
                } else if error.is_error() || query.is_share() {
                    is_pending |= error == ErrorCode::UNSTABLE_OFFSET_COMMIT;
                    self.bytes += BYTES_PER_OFFSET;
                    self.groups.unknown.insert(key);
                    omitted = omitted.filter(|known: &ErrorCode| known.is_error()).or(Some(error));
                }
            }
            scope.omissions.extend(omitted.map(|error| missing_offset(&id, &topic, query, error)));
        }
        if is_pending && query == Query::Stable {
            self.unsent.entry((fetch.broker, Query::Committed)).or_default().push(id);
        }
    }
}

fn mirroring_topic(cx: &MirrorContext<'_>, scope: &Scope, name: &Str<'_>) -> Option<Arc<str>> {
    let name = name.to_text();
    cx.member(&scope.mirror, &name).filter(|member| member.state == TopicState::Mirroring)?;
    Some(Arc::clone(&cx.image.topics.by_name(&name)?.name))
}

fn missing_offset(group: &str, topic: &str, query: Query, error: ErrorCode) -> Omission {
    match error {
        // The previous offset is copied meanwhile, so this never counts as overdue.
        ErrorCode::UNSTABLE_OFFSET_COMMIT => {
            let detail = format!("a transaction with its offsets in {topic} is open at the source");
            Omission { duration_ms: Some(0), ..omission_in(topic, group, fault(MirrorFaultKind::Pending, detail)) }
        }
        ErrorCode::NONE => {
            let detail =
                format!("it has no start offset in some partitions of {topic}, so share.auto.offset.reset applies");
            omission_in(topic, group, fault(MirrorFaultKind::Differs, detail))
        }
        error => omission_in(topic, group, source_client::rejected(query.api(), error)),
    }
}
