//! Looks up offsets in thousands of partitions, with one request for each leader.

use client::{
    Admin, Connection,
    cluster::{ClusterError, Node, Topic},
    connection::Answer,
};
use protocol::{
    Encode, ErrorCode,
    api::Request,
    messages::list_offsets::{
        ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Str, Timestamp, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use crate::{Brokers, join_all};

pub(super) const END: Timestamp = Timestamp(-1);
pub(super) const START: Timestamp = Timestamp(-2);

/// The most partitions that one request has a broker check for trailing markers. Each check reads from the log.
const DATA_ENDS_MAX: usize = 5000;

/// A partition, by the places of its topic and of itself in the metadata.
pub type Place = (usize, usize);

/// Where a partition ends.
pub(crate) type End = (Place, Offset);

/// Sends a request to a broker, which has until `by` to answer.
pub(crate) async fn call<'r, R: Request<'r> + Encode>(
    connection: &Connection,
    request: &R,
    version: i16,
    by: Instant,
) -> Result<Answer, ClusterError> {
    Ok(connection.call_at(request, version, by.saturating_duration_since(Instant::now())).await?)
}

/// Finds a partition in the metadata, which is sorted.
pub(crate) fn place(topics: &[Topic], name: &Str<'_>, partition: i32) -> Option<Place> {
    let name = name.to_text();
    let topic = topics.binary_search_by(|topic| topic.name.as_str().cmp(&name)).ok()?;
    let partitions = &topics[topic].partitions;
    Some((topic, partitions.binary_search_by_key(&partition, |partition| partition.index).ok()?))
}

pub(super) fn locate(topics: &[Topic], name: &TopicPartition) -> Option<Place> {
    place(topics, &name.topic.as_str().into(), name.partition)
}

pub(super) fn partition((topic, partition): Place, topics: &[Topic]) -> TopicPartition {
    TopicPartition::new(topics[topic].name.as_str(), topics[topic].partitions[partition].index)
}

/// An offset for each partition, by its place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets(Vec<Vec<Option<Offset>>>);

impl Offsets {
    pub(crate) fn none(topics: &[Topic]) -> Self {
        Self(topics.iter().map(|topic| vec![None; topic.partitions.len()]).collect())
    }

    /// The offset of a partition; `None` if it is not known.
    #[must_use]
    pub fn get(&self, (topic, partition): Place) -> Option<Offset> {
        *self.0.get(topic)?.get(partition)?
    }

    pub(crate) fn extend(&mut self, found: Vec<(Place, Offset)>) {
        found.into_iter().for_each(|((topic, partition), offset)| self.0[topic][partition] = Some(offset));
    }
}

/// The partitions of each leader, in the order of the metadata.
pub(crate) fn by_leader(topics: &[Topic]) -> SortedMap<BrokerId, Vec<Place>> {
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

/// The end offsets of partitions that a broker leads.
pub(crate) async fn ends(
    connection: &Connection,
    places: &[Place],
    topics: &[Topic],
    by: Instant,
) -> Result<Vec<End>, ClusterError> {
    let found = list(connection, places, END, &SortedSet::new(), topics, by).await?;
    Ok(found.into_iter().map(|(place, found)| (place, found.offset)).collect())
}

/// The start offsets of all partitions whose leaders respond by the deadline.
pub(crate) async fn starts(admin: &Admin, topics: &[Topic], brokers: &Brokers, by: Instant) -> Offsets {
    let reachable = by_leader(topics).into_iter().filter(|(leader, _)| brokers.is_reachable(*leader));
    let places = reachable.flat_map(|(_, led)| led).collect();
    let found = Leaders { admin, topics, by }.offsets(&places, START).await;
    let mut starts = Offsets::none(topics);
    starts.extend(found.into_iter().collect());
    starts
}

/// Sends ListOffsets to partition leaders. Results omit the partitions whose leader does not respond by the deadline.
#[derive(Clone, Copy)]
pub(super) struct Leaders<'a> {
    pub(super) admin: &'a Admin,
    pub(super) topics: &'a [Topic],
    pub(super) by: Instant,
}

impl Leaders<'_> {
    /// The first offset from a time on; -1 if there is no such record.
    pub(super) async fn offsets(self, places: &SortedSet<Place>, at: Timestamp) -> SortedMap<Place, Offset> {
        let found = self.list(places, at, &SortedSet::new()).await;
        found.into_iter().map(|(place, found)| (place, found.offset)).collect()
    }

    /// The whole responses. For the partitions in `with_data_end`, Milena's brokers add where trailing markers begin.
    pub(super) async fn list(
        self,
        places: &SortedSet<Place>,
        at: Timestamp,
        with_data_end: &SortedSet<Place>,
    ) -> Vec<(Place, ListOffsetsPartitionResponse)> {
        let Self { admin, topics, by } = self;
        let mut led = SortedMap::<BrokerId, Vec<Place>>::new();
        for &place in places.iter() {
            if let Some(leader) = topics[place.0].partitions[place.1].leader {
                led.entry(leader).or_default().push(place);
            }
        }
        let requests = led.into_iter().map(async |(leader, places)| {
            let connection = timeout_at(by, admin.cluster().connection(Node::Broker(leader))).await.ok()?.ok()?;
            list(&connection, &places, at, with_data_end, topics, by).await.ok()
        });
        join_all(requests).await.into_iter().flatten().flatten().collect()
    }
}

/// One request to one broker. Partitions that it no longer leads are omitted.
async fn list(
    connection: &Connection,
    places: &[Place],
    at: Timestamp,
    with_data_end: &SortedSet<Place>,
    topics: &[Topic],
    by: Instant,
) -> Result<Vec<(Place, ListOffsetsPartitionResponse)>, ClusterError> {
    if places.is_empty() {
        return Ok(Vec::new());
    }
    let checked = places.iter().copied().filter(|place| with_data_end.contains(place));
    let checked = checked.take(DATA_ENDS_MAX).collect::<SortedSet<_>>();
    let of_topic = |places: &[Place]| {
        let topic = &topics[places[0].0];
        let asked = places.iter().map(|place| ListOffsetsPartition {
            partition_index: topic.partitions[place.1].index,
            include_data_end: checked.contains(place),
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
        found.extend(known.filter_map(|p| Some((place(topics, &topic.name, p.partition_index)?, p.clone()))));
    }
    Ok(found)
}
