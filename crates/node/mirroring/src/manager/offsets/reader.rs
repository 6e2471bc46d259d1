//! Reads committed offsets from one source broker. A broker lists exactly the groups that it coordinates, so no
//! FindCoordinator is needed.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Poll, ready},
};

use coordinator::partition_for;
use metadata::{mirror::TopicState, topic_name::CONSUMER_OFFSETS};
use protocol::{
    ErrorCode,
    api::ApiKey,
    messages::{
        api_versions::ApiVersionsRequest,
        list_groups::{ListGroupsRequest, ListedGroup},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
    },
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
    types::{BrokerId, Offset, Str},
};
use server_common::RawResponse;

use crate::{
    manager::{MirrorContext, fault, fault_of, rounds::Scope},
    source_client::{self, SourceClient, SourceRequest, Target},
};

type CommitsByGroup = SortedMap<Arc<str>, SourceCommit>;

/// From this version of OffsetFetch on, the source reports offsets with a pending transaction.
const STABLE_SINCE: i16 = 7;
/// From this version on, a request has several groups.
const BATCHED_SINCE: i16 = 8;
/// The next version identifies topics by the source's IDs.
const VERSION_MAX: i16 = 9;

const GROUPS_PER_REQUEST: usize = 100;
/// The most groups that wait for one broker's responses.
const GROUPS_IN_FLIGHT: usize = 400;

/// The most memory for the offsets of one round, and roughly what each takes besides its metadata.
const BYTES_MAX: usize = 128 << 20;
const BYTES_PER_OFFSET: usize = 64;

pub(in crate::manager) struct SourceCommit {
    pub(super) offset: Offset,
    pub(super) metadata: Box<str>,
}

/// The source's offsets for partitions that are mirroring here.
#[derive(Default)]
pub(in crate::manager) struct SourceOffsets {
    /// By topic, partition and group.
    pub(super) by_topic: SortedMap<Arc<str>, SortedMap<i32, CommitsByGroup>>,
    bytes: usize,
}

/// One partition of an OffsetFetch response, in any version.
type Fetched<'a> = (i32, ErrorCode, Offset, Option<Str<'a>>);

impl SourceOffsets {
    fn add<'a>(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        group: &Arc<str>,
        topic: &Str<'_>,
        partitions: impl Iterator<Item = Fetched<'a>>,
    ) -> Result<(), MirrorFault> {
        let name = topic.to_text();
        let is_mirroring = self.by_topic.contains_key(&*name)
            || cx.member(&scope.mirror, &name).is_some_and(|member| member.state == TopicState::Mirroring);
        let Some(topic) = cx.image.topics.by_name(&name).filter(|_| is_mirroring) else { return Ok(()) };
        for (partition, error, offset, metadata) in partitions {
            if !error.is_none() {
                scope.faults.push(fault_of(group, source_client::rejected("OffsetFetch", error)));
                scope.faults.dedup_by(|a, b| a == b);
            } else if offset >= Offset::ZERO && topic.partitions.contains_key(&partition) {
                let metadata = Box::<str>::from(metadata.unwrap_or_default().to_text());
                self.bytes += BYTES_PER_OFFSET + metadata.len();
                if self.bytes > BYTES_MAX {
                    let detail = "the source has too many committed offsets; narrow groups.include";
                    return Err(fault(MirrorFaultKind::Unsupported, detail));
                }
                let commits = self.by_topic.entry(Arc::clone(&topic.name)).or_default().entry(partition).or_default();
                commits.insert(Arc::clone(group), SourceCommit { offset, metadata });
            }
        }
        Ok(())
    }
}

pub(in crate::manager) struct BrokerReader {
    target: Target,
    versions: Option<SourceRequest>,
    listing: Option<SourceRequest>,
    /// Of OffsetFetch. It has to be known first, because it determines the request's structure.
    version: i16,
    unsent: Vec<Arc<str>>,
    in_flight: VecDeque<(Vec<Arc<str>>, SourceRequest)>,
}

impl BrokerReader {
    pub(super) fn new(cx: &MirrorContext<'_>, client: &mut SourceClient, id: BrokerId) -> Self {
        let target = Target::Broker(id);
        Self {
            target,
            versions: Some(cx.send(client, target, ApiVersionsRequest::default(), 0)),
            listing: Some(cx.send(client, target, ListGroupsRequest::default(), i16::MAX)),
            version: 0,
            unsent: Vec::new(),
            in_flight: VecDeque::new(),
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        offsets: &mut SourceOffsets,
    ) -> Poll<Result<(), MirrorFault>> {
        if let Some(request) = &mut self.versions {
            let response = ready!(cx.receive(&mut scope.client, request))?;
            let apis = source_client::decode::<ApiVersionsRequest<'_>>(&response)?.api_keys;
            let api = apis.iter().find(|api| api.api_key == ApiKey::OFFSET_FETCH.0);
            (self.version, self.versions) = (api.map_or(0, |api| api.max_version.min(VERSION_MAX)), None);
        }
        if let Some(request) = &mut self.listing {
            let response = ready!(cx.receive(&mut scope.client, request))?;
            let listing = source_client::decode::<ListGroupsRequest<'_>>(&response)?;
            if !listing.error_code.is_none() {
                return Poll::Ready(Err(source_client::rejected("ListGroups", listing.error_code)));
            }
            (self.unsent, self.listing) = (own_groups(cx, scope, &listing.groups)?, None);
        }
        let per_request = if self.version >= BATCHED_SINCE { GROUPS_PER_REQUEST } else { 1 };
        loop {
            while !self.unsent.is_empty() && self.in_flight.len() * per_request < GROUPS_IN_FLIGHT {
                let groups = self.unsent.split_off(self.unsent.len().saturating_sub(per_request));
                let request = cx.send(&mut scope.client, self.target, request(&groups, self.version), self.version);
                self.in_flight.push_back((groups, request));
            }
            let Some((groups, request)) = self.in_flight.front_mut() else { return Poll::Ready(Ok(())) };
            let response = ready!(cx.receive(&mut scope.client, request))?;
            read(cx, scope, groups, &response, offsets)?;
            self.in_flight.pop_front();
        }
    }
}

/// The listed groups that the mirror selects and this broker coordinates.
fn own_groups(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    listed: &[ListedGroup<'_>],
) -> Result<Vec<Arc<str>>, MirrorFault> {
    let mut own = Vec::new();
    for group in listed.iter().filter(|group| group.protocol_type != "share") {
        let id = group.group_id.to_text();
        if !scope.mirror.groups_include.matches(&id) {
            continue;
        }
        let Some(topic) = cx.image.topics.by_name(CONSUMER_OFFSETS) else {
            cx.new_topics.request_topic(cx.metadata_cache.config_layers(cx.image), CONSUMER_OFFSETS, None);
            return Err(fault(MirrorFaultKind::Destination, format!("{CONSUMER_OFFSETS} does not exist here yet")));
        };
        let partition = partition_for(&group.group_id, i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX));
        match topic.partitions.get(&partition).and_then(|partition| partition.leader) {
            Some(leader) if leader == cx.channel.id => own.push(Arc::from(id)),
            Some(_) => {}
            // Otherwise every broker would report success without it.
            None => scope.faults.push(fault_of(&id, fault(MirrorFaultKind::Destination, "it has no coordinator here"))),
        }
    }
    Ok(own)
}

fn request(groups: &[Arc<str>], version: i16) -> OffsetFetchRequest<'static> {
    let mut ids = groups.iter().map(|id| Str::from(id.to_string()));
    let request = OffsetFetchRequest { require_stable: version >= STABLE_SINCE, ..OffsetFetchRequest::default() };
    if version < BATCHED_SINCE {
        return OffsetFetchRequest { group_id: ids.next().unwrap_or_default(), topics: None, ..request };
    }
    let groups = ids.map(|group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() });
    OffsetFetchRequest { groups: groups.collect(), ..request }
}

fn read(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    groups: &[Arc<str>],
    response: &RawResponse,
    offsets: &mut SourceOffsets,
) -> Result<(), MirrorFault> {
    let is_batched = response.version() >= BATCHED_SINCE;
    let response = source_client::decode::<OffsetFetchRequest<'_>>(response)?;
    for id in groups {
        let group = response.groups.iter().find(|group| group.group_id == **id);
        let missing = ErrorCode::UNKNOWN_SERVER_ERROR;
        match if is_batched { group.map_or(missing, |group| group.error_code) } else { response.error_code } {
            ErrorCode::NONE => {}
            // It was deleted after the listing.
            ErrorCode::GROUP_ID_NOT_FOUND => continue,
            error => {
                scope.faults.push(fault_of(id, source_client::rejected("OffsetFetch", error)));
                continue;
            }
        }
        for topic in group.into_iter().flat_map(|group| &group.topics) {
            let partitions = topic.partitions.iter();
            let partitions =
                partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset, it.metadata.clone()));
            offsets.add(cx, scope, id, &topic.name, partitions)?;
        }
        for topic in &response.topics {
            let partitions = topic.partitions.iter();
            let partitions =
                partitions.map(|it| (it.partition_index, it.error_code, it.committed_offset, it.metadata.clone()));
            offsets.add(cx, scope, id, &topic.name, partitions)?;
        }
    }
    Ok(())
}
