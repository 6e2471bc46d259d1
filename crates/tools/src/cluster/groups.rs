//! Finds the groups that are behind, with few requests for thousands of groups.
//!
//! If the committed offset of a group is below the offset of ten minutes ago, the group is more than ten minutes
//! behind. So the brokers look up that time once for each partition, not once for each group, and no record has to be
//! read.
//!
//! Two kinds of groups would be false alarms: those whose unread records have expired, and those that have read a topic
//! once and do not any more. So this also asks where the logs begin, and what the members of slow groups read now.

use std::time::Duration;

use client::{
    Admin, Connection,
    admin::{AdminError, NAMES_MAX, Refusal, describe_groups},
    cluster::{ClusterError, Node, Topic, owned},
    connection::Answer,
};
use protocol::{
    Encode, ErrorCode,
    api::Request,
    messages::{
        describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup},
        list_groups::ListGroupsRequest,
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Str, Timestamp, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use super::{join_all, record_ages::last_records};

/// How far behind a group has to be to count as a problem.
pub(super) const SLOW_MS: i64 = 10 * 60 * 1000;

/// How many groups one request is about.
const GROUPS_MAX: usize = 1000;

/// If a group lacks more offsets than this, there are records among them.
const MARKERS_MAX: i64 = 100;

/// How many partitions to read in order to tell records from markers, and for how long.
const READ_MAX: usize = 200;
const READING_TIME: Duration = Duration::from_millis(500);

/// From this version on, OffsetFetch can be about several groups.
const SEVERAL_MIN: i16 = 8;

const END: Timestamp = Timestamp(-1);
const START: Timestamp = Timestamp(-2);

/// A partition, by the places of its topic and of itself in the metadata.
pub type Place = (usize, usize);

/// Where a partition ends.
pub(super) type End = (Place, Offset);

/// A group, as its coordinator knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its id.
    pub id: String,
    /// Its type, in the broker's words. Old brokers do not say it.
    pub kind: String,
    /// Its state, in the broker's words.
    pub state: String,
    coordinator: BrokerId,
    committed: Vec<(Place, Offset)>,
}

impl Group {
    /// Whether it shares the records of a partition among its members.
    #[must_use]
    pub fn is_share(&self) -> bool {
        self.kind.eq_ignore_ascii_case("share")
    }

    /// The next offset that it reads in each partition, by the places of the topic and the partition in the snapshot.
    /// Of a share group, only partitions with unfinished records.
    pub fn committed(&self) -> impl Iterator<Item = (Place, Offset)> {
        self.committed.iter().copied()
    }

    fn has_members(&self) -> bool {
        !["Empty", "Dead", ""].contains(&self.state.as_str())
    }
}

/// A group whose members are more than ten minutes behind, or cannot read a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlowGroup {
    /// Its id.
    pub id: String,
    /// Its state, in the broker's words.
    pub state: String,
    /// The partitions that it reads too late.
    pub partitions: Vec<TopicPartition>,
}

/// What there is to say about all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// All of them.
    pub all: Vec<Group>,
    /// Those with members that are behind.
    pub slow: Vec<SlowGroup>,
    /// Those without members that have unread records.
    pub abandoned: Vec<String>,
}

/// Sends a request to a broker, which has until `by` to answer.
pub(super) async fn call<'r, R: Request<'r> + Encode>(
    connection: &Connection,
    request: &R,
    version: i16,
    by: Instant,
) -> Result<Answer, ClusterError> {
    Ok(connection.call_at(request, version, by.saturating_duration_since(Instant::now())).await?)
}

/// The groups that a broker coordinates, and what they have committed.
pub(super) async fn coordinated(
    connection: &Connection,
    coordinator: BrokerId,
    topics: &[Topic],
    by: Instant,
) -> Result<Vec<Group>, AdminError> {
    let version = connection.version::<ListGroupsRequest<'_>>().map_err(ClusterError::from)?;
    let answer = call(connection, &ListGroupsRequest::default(), version, by).await?;
    let response = answer.read::<ListGroupsRequest<'_>>().map_err(ClusterError::from)?;
    if response.error_code.is_error() {
        return Err(Refusal { code: response.error_code, message: String::new() }.into());
    }
    let listed = response.groups.iter().map(|group| Group {
        id: owned(&group.group_id),
        kind: owned(&group.group_type),
        state: owned(&group.group_state),
        coordinator,
        committed: Vec::new(),
    });
    let (mut shared, mut groups) = listed.partition::<Vec<_>, _>(Group::is_share);
    let version = connection.version::<OffsetFetchRequest<'_>>().map_err(ClusterError::from)?;
    let len = if version < SEVERAL_MIN { 1 } else { GROUPS_MAX };
    let committed = groups.chunks_mut(len).map(|groups| read_committed(connection, groups, topics, by));
    let started = shared.chunks_mut(GROUPS_MAX).map(|groups| read_starts(connection, groups, topics, by));
    let (committed, started) = tokio::join!(join_all(committed), join_all(started));
    committed.into_iter().chain(started).collect::<Result<(), ClusterError>>()?;
    groups.append(&mut shared);
    Ok(groups)
}

/// Adds what these groups have committed.
async fn read_committed(
    connection: &Connection,
    groups: &mut [Group],
    topics: &[Topic],
    by: Instant,
) -> Result<(), ClusterError> {
    let version = connection.version_up_to::<OffsetFetchRequest<'_>>(NAMES_MAX)?;
    let request = match (version, &*groups) {
        (..SEVERAL_MIN, [group]) => {
            OffsetFetchRequest { group_id: (&group.id).into(), topics: None, ..OffsetFetchRequest::default() }
        }
        _ => {
            let asked = groups.iter().map(|group| OffsetFetchRequestGroup {
                group_id: (&group.id).into(),
                topics: None,
                ..OffsetFetchRequestGroup::default()
            });
            OffsetFetchRequest { groups: asked.collect(), ..OffsetFetchRequest::default() }
        }
    };
    let answer = call(connection, &request, version, by).await?;
    drop(request);
    let response = answer.read::<OffsetFetchRequest<'_>>()?;
    let place = |topic: &Str<'_>, partition, offset: Offset| {
        Some((place(topics, topic, partition)?, offset)).filter(|_| offset.0 >= 0)
    };
    if let ([group], ..SEVERAL_MIN) = (&mut *groups, version) {
        for topic in &response.topics {
            let of_topic = topic.partitions.iter();
            group.committed.extend(of_topic.filter_map(|p| place(&topic.name, p.partition_index, p.committed_offset)));
        }
    }
    let mut groups = groups.iter_mut().map(|group| (group.id.clone(), group)).collect::<SortedMap<_, _>>();
    for found in &response.groups {
        let Some(group) = groups.get_mut(&owned(&found.group_id)) else { continue };
        for topic in &found.topics {
            let of_topic = topic.partitions.iter();
            group.committed.extend(of_topic.filter_map(|p| place(&topic.name, p.partition_index, p.committed_offset)));
        }
    }
    Ok(())
}

/// Adds the first records that these share groups have not finished.
async fn read_starts(
    connection: &Connection,
    groups: &mut [Group],
    topics: &[Topic],
    by: Instant,
) -> Result<(), ClusterError> {
    let version = connection.version::<DescribeShareGroupOffsetsRequest<'_>>()?;
    let asked =
        groups.iter().map(|group| DescribeShareGroupOffsetsRequestGroup { group_id: (&group.id).into(), topics: None });
    let answer = call(connection, &DescribeShareGroupOffsetsRequest { groups: asked.collect() }, version, by).await?;
    let response = answer.read::<DescribeShareGroupOffsetsRequest<'_>>()?;
    let mut groups = groups.iter_mut().map(|group| (group.id.clone(), group)).collect::<SortedMap<_, _>>();
    for found in &response.groups {
        let Some(group) = groups.get_mut(&owned(&found.group_id)) else { continue };
        for topic in &found.topics {
            // The group may have finished records after that offset.
            let unfinished = topic.partitions.iter().filter(|p| p.start_offset.0 >= 0 && p.lag != 0);
            group.committed.extend(
                unfinished.filter_map(|p| Some((place(topics, &topic.topic_name, p.partition_index)?, p.start_offset))),
            );
        }
    }
    Ok(())
}

/// Finds a partition in the metadata, which is sorted.
fn place(topics: &[Topic], name: &Str<'_>, partition: i32) -> Option<Place> {
    let name = name.to_text();
    let topic = topics.binary_search_by(|topic| topic.name.as_str().cmp(&name)).ok()?;
    let partitions = &topics[topic].partitions;
    Some((topic, partitions.binary_search_by_key(&partition, |partition| partition.index).ok()?))
}

fn partition((topic, partition): Place, topics: &[Topic]) -> TopicPartition {
    TopicPartition::new(topics[topic].name.as_str(), topics[topic].partitions[partition].index)
}

/// An offset for each partition, by its place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets(Vec<Vec<Option<Offset>>>);

impl Offsets {
    pub(super) fn none(topics: &[Topic]) -> Self {
        Self(topics.iter().map(|topic| vec![None; topic.partitions.len()]).collect())
    }

    /// The offset of a partition; `None` if it is not known.
    #[must_use]
    pub fn get(&self, (topic, partition): Place) -> Option<Offset> {
        *self.0.get(topic)?.get(partition)?
    }

    pub(super) fn extend(&mut self, found: Vec<(Place, Offset)>) {
        found.into_iter().for_each(|((topic, partition), offset)| self.0[topic][partition] = Some(offset));
    }
}

/// The partitions of each leader, in the order of the metadata.
pub(super) fn by_leader(topics: &[Topic]) -> SortedMap<BrokerId, Vec<Place>> {
    let mut led = SortedMap::<BrokerId, Vec<Place>>::new();
    for (i, topic) in topics.iter().enumerate() {
        for (j, partition) in topic.partitions.iter().enumerate() {
            if let Some(leader) = partition.leader {
                led.entry(leader).or_default().push((i, j));
            }
        }
    }
    led
}

/// The ends of partitions that a broker leads.
pub(super) async fn ends(
    connection: &Connection,
    places: &[Place],
    topics: &[Topic],
    by: Instant,
) -> Result<Vec<(Place, Offset)>, ClusterError> {
    offsets(connection, places, END, topics, by).await
}

/// Where the partitions begin, as far as their leaders answer until `by`.
pub(super) async fn starts(admin: &Admin, topics: &[Topic], by: Instant) -> Offsets {
    let asked = by_leader(topics).into_iter().map(async |(leader, led)| {
        let connection = timeout_at(by, admin.cluster().connection(Node::Broker(leader))).await.ok()?.ok()?;
        offsets(&connection, &led, START, topics, by).await.ok()
    });
    let mut starts = Offsets::none(topics);
    join_all(asked).await.into_iter().flatten().for_each(|found| starts.extend(found));
    starts
}

/// The offsets at a time in partitions that a broker leads; -1 if there is no later record. Partitions that it does not
/// lead any more are omitted.
async fn offsets(
    connection: &Connection,
    places: &[Place],
    at: Timestamp,
    topics: &[Topic],
    by: Instant,
) -> Result<Vec<(Place, Offset)>, ClusterError> {
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let of_topic = |places: &[Place]| {
        let topic = &topics[places[0].0];
        let asked = places.iter().map(|&(_, partition)| ListOffsetsPartition {
            partition_index: topic.partitions[partition].index,
            timestamp: at,
            ..ListOffsetsPartition::default()
        });
        ListOffsetsTopic { name: (&topic.name).into(), partitions: asked.collect() }
    };
    let request = ListOffsetsRequest {
        replica_id: BrokerId(-1),
        isolation_level: 0,
        topics: places.chunk_by(|a, b| a.0 == b.0).map(of_topic).collect(),
        timeout_ms: i32::try_from(by.saturating_duration_since(Instant::now()).as_millis()).unwrap_or(i32::MAX),
    };
    let answer = call(connection, &request, connection.version::<ListOffsetsRequest<'_>>()?, by).await?;
    let response = answer.read::<ListOffsetsRequest<'_>>()?;
    let mut found = Vec::with_capacity(places.len());
    for topic in &response.topics {
        let known = topic.partitions.iter().filter(|partition| partition.error_code == ErrorCode::NONE);
        found.extend(known.filter_map(|p| Some((place(topics, &topic.name, p.partition_index)?, p.offset))));
    }
    Ok(found)
}

/// Finds the groups that are behind. Brokers have until `by` to answer.
pub(super) async fn judge(
    admin: &Admin,
    groups: Vec<Group>,
    ends: &Offsets,
    topics: &[Topic],
    now: Timestamp,
    by: Instant,
) -> Groups {
    // Only partitions in which somebody has something to read.
    let (mut unread, mut awaited) = (SortedSet::new(), SortedSet::new());
    for group in &groups {
        for &(place, offset) in &group.committed {
            if ends.get(place).is_some_and(|end| offset < end) {
                unread.insert(place);
                if group.has_members() {
                    awaited.insert(place);
                }
            }
        }
    }
    let asked = by_leader(topics).into_iter().map(async |(leader, led)| {
        let of =
            |places: &SortedSet<Place>| led.iter().copied().filter(|place| places.contains(place)).collect::<Vec<_>>();
        let (unread, awaited) = (of(&unread), of(&awaited));
        if unread.is_empty() {
            return (Vec::new(), Vec::new());
        }
        let Ok(Ok(connection)) = timeout_at(by, admin.cluster().connection(Node::Broker(leader))).await else {
            return (Vec::new(), Vec::new());
        };
        let (starts, times) = tokio::join!(
            offsets(&connection, &unread, START, topics, by),
            offsets(&connection, &awaited, Timestamp(now.0 - SLOW_MS), topics, by)
        );
        (starts.unwrap_or_default(), times.unwrap_or_default())
    });
    let (mut starts, mut times) = (Offsets::none(topics), Offsets::none(topics));
    for (found_starts, found_times) in join_all(asked).await {
        starts.extend(found_starts);
        times.extend(found_times);
    }
    let is_before =
        |place: Place, offset: Offset, limit: Offset| starts.get(place).is_some_and(|start| offset.max(start) < limit);
    let is_behind = |group: &Group, &(place, offset): &(Place, Offset)| {
        let Some(end) = ends.get(place) else {
            return group.has_members() && topics[place.0].partitions[place.1].leader.is_none();
        };
        if !group.has_members() {
            return is_before(place, offset, end);
        }
        // Without later records, the last one is older.
        let limit = times.get(place).map(|found| if found.0 < 0 { end } else { found });
        limit.is_some_and(|limit| is_before(place, offset, limit))
    };
    let behind = groups.iter().map(|group| {
        let places = group.committed.iter().filter(|one| is_behind(group, one)).copied();
        (group, places.collect::<Vec<_>>())
    });
    let mut behind = behind.filter(|(_, places)| !places.is_empty()).collect::<Vec<_>>();
    omit_markers(admin, &mut behind, ends, topics, by).await;
    let (slow, abandoned) = behind.into_iter().partition::<Vec<_>, _>(|(group, _)| group.has_members());
    let abandoned = abandoned.into_iter().map(|(group, _)| group.id.clone()).collect();
    let slow = slow.into_iter().map(|(group, places)| (group, places.into_iter().map(|(place, _)| place).collect()));
    let slow = still_read(admin, slow.collect(), topics, by).await;
    Groups { all: groups, slow, abandoned }
}

/// Omits the partitions in which a group lacks no record, only the marker that ends a transaction. Many clients commit
/// the offset behind the last record, and not the one behind its marker.
async fn omit_markers(
    admin: &Admin,
    behind: &mut Vec<(&Group, Vec<(Place, Offset)>)>,
    ends: &Offsets,
    topics: &[Topic],
    by: Instant,
) {
    let mut few = SortedMap::<Place, (Offset, Offset)>::new();
    for &(place, offset) in behind.iter().flat_map(|(_, places)| places) {
        if let Some(end) = ends.get(place).filter(|end| end.0 - offset.0 <= MARKERS_MAX)
            && (few.len() < READ_MAX || few.contains_key(&place))
        {
            let range = few.entry(place).or_insert((offset, end));
            range.0 = range.0.min(offset);
        }
    }
    let ranges = few.iter().map(|(place, range)| (partition(*place, topics), *range)).collect();
    let last = last_records(admin.cluster().clone(), ranges, by.min(Instant::now() + READING_TIME)).await;
    let last = few.into_keys().filter_map(|place| Some((place, *last.get(&partition(place, topics))?)));
    let last = last.collect::<SortedMap<_, _>>();
    for (_, places) in &mut *behind {
        places.retain(|(place, offset)| last.get(place).is_none_or(|last| last >= offset));
    }
    behind.retain(|(_, places)| !places.is_empty());
}

/// Omits the partitions that no member reads any more. While a group rebalances, its members have none, so all count.
async fn still_read(admin: &Admin, slow: Vec<(&Group, Vec<Place>)>, topics: &[Topic], by: Instant) -> Vec<SlowGroup> {
    let mut asked = SortedMap::<(BrokerId, &str), Vec<&str>>::new();
    for (group, _) in &slow {
        asked.entry((group.coordinator, &group.kind)).or_default().push(&group.id);
    }
    let described = asked.iter().flat_map(|(about, ids)| ids.chunks(GROUPS_MAX).map(move |ids| (*about, ids)));
    let described = described.map(async |((coordinator, kind), ids)| {
        let described = async {
            let connection = admin.cluster().connection(Node::Broker(coordinator)).await?;
            describe_groups(&connection, kind, ids).await
        };
        timeout_at(by, described).await.ok().and_then(Result::ok).unwrap_or_default()
    });
    let described = join_all(described).await.into_iter().flatten().map(|group| (group.id.clone(), group));
    let described = described.collect::<SortedMap<_, _>>();
    let slow = slow.into_iter().filter_map(|(group, late)| {
        let found = described.get(&group.id);
        let state = found.map_or(&group.state, |found| &found.state);
        let is_read = |partition: &TopicPartition| {
            let Some(found) = found.filter(|found| found.state == "Stable") else { return true };
            found.members.iter().any(|member| member.assignment.contains(partition))
        };
        let partitions = late.into_iter().map(|place| partition(place, topics)).filter(is_read).collect::<Vec<_>>();
        (!partitions.is_empty()).then(|| SlowGroup { id: group.id.clone(), state: state.clone(), partitions })
    });
    slow.collect()
}
