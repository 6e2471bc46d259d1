//! The requests to a source broker, and how its responses name partitions.

use protocol::{
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic},
    },
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp, Uuid},
};
use replication::mirror::Fetched;

use super::Key;

const LAST_FETCH_VERSION_BY_NAME: i16 = 12;

pub(super) fn metadata(topics: Vec<String>) -> MetadataRequest<'static> {
    let topics = topics.into_iter().map(|name| MetadataRequestTopic { topic_id: Uuid::ZERO, name: Some(name.into()) });
    MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..MetadataRequest::default() }
}

pub(super) fn records<'a>(data: &'a PartitionData<'_>) -> &'a [u8] {
    data.records.as_ref().map_or(&[], |records| records.as_bytes())
}

pub(super) fn fetched<'a>(data: &'a PartitionData<'_>) -> Fetched<'a> {
    Fetched {
        high_watermark: data.high_watermark,
        last_stable: data.last_stable_offset,
        log_start: data.log_start_offset,
        records: records(data),
    }
}

/// One partition of a Fetch request: the source's leader epoch, the offset, and the size limit.
pub(super) type Wanted = (Key, LeaderEpoch, Offset, usize);

/// Translates between local topic IDs and the source's names and IDs.
#[derive(Debug, Default)]
pub(super) struct Topics {
    by_local_id: SortedMap<Uuid, (String, Uuid)>,
    by_name: SortedMap<Vec<u8>, Uuid>,
    by_source_id: SortedMap<Uuid, Uuid>,
    /// How many have no ID at the source.
    unidentified: usize,
}

impl Topics {
    pub(super) fn insert(&mut self, local_id: Uuid, name: &str, source_id: Uuid) {
        self.remove(local_id);
        self.by_local_id.insert(local_id, (name.to_owned(), source_id));
        self.by_name.insert(name.into(), local_id);
        self.by_source_id.insert(source_id, local_id);
        self.unidentified += usize::from(source_id.is_zero());
    }

    pub(super) fn remove(&mut self, local_id: Uuid) {
        let Some((name, source_id)) = self.by_local_id.remove(&local_id) else { return };
        // A local topic may have been recreated.
        if self.by_name.get(name.as_bytes()) == Some(&local_id) {
            self.by_name.remove(name.as_bytes());
        }
        if self.by_source_id.get(&source_id) == Some(&local_id) {
            self.by_source_id.remove(&source_id);
        }
        self.unidentified -= usize::from(source_id.is_zero());
    }

    pub(super) fn max_fetch_version(&self) -> i16 {
        if self.unidentified == 0 { i16::MAX } else { LAST_FETCH_VERSION_BY_NAME }
    }

    /// The local ID of a topic; zero if it is unknown.
    pub(super) fn local_id(&self, name: &Str<'_>, source_id: Uuid) -> Uuid {
        let found = if name.is_empty() { self.by_source_id.get(&source_id) } else { self.by_name.get(name.as_bytes()) };
        found.copied().unwrap_or(Uuid::ZERO)
    }

    /// Groups adjacent partitions by topic.
    fn group<P, T>(
        &self,
        partitions: impl IntoIterator<Item = (Uuid, P)>,
        topic: impl Fn(Str<'static>, Uuid, Vec<P>) -> T,
    ) -> Vec<T> {
        let mut groups = Vec::<(Uuid, Vec<P>)>::new();
        for (id, partition) in partitions {
            match groups.last_mut().filter(|(last, _)| *last == id) {
                Some((_, partitions)) => partitions.push(partition),
                None => groups.push((id, vec![partition])),
            }
        }
        let named = groups.into_iter().filter_map(|(id, partitions)| Some((self.by_local_id.get(&id)?, partitions)));
        named.map(|((name, source_id), partitions)| topic(name.clone().into(), *source_id, partitions)).collect()
    }

    /// A consumer's request without a session. It reads uncommitted records, because markers are copied too.
    pub(super) fn fetch(&self, wanted: &[Wanted], forgotten: &[Key], max_bytes: usize) -> FetchRequest<'static> {
        let int = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        let partitions = wanted.iter().map(|&((id, partition), current_leader_epoch, fetch_offset, bytes)| {
            let (partition_max_bytes, rest) = (int(bytes), FetchPartition::default());
            (id, FetchPartition { partition, current_leader_epoch, fetch_offset, partition_max_bytes, ..rest })
        });
        FetchRequest {
            min_bytes: 1,
            max_bytes: int(max_bytes),
            topics: self.group(partitions, |topic, topic_id, partitions| FetchTopic { topic, topic_id, partitions }),
            forgotten_topics_data: self.group(forgotten.iter().copied(), |topic, topic_id, partitions| {
                ForgottenTopic { topic, topic_id, partitions }
            }),
            ..FetchRequest::default()
        }
    }

    pub(super) fn list_offsets(
        &self,
        partitions: impl Iterator<Item = (Key, LeaderEpoch)>,
        timestamp: Timestamp,
    ) -> ListOffsetsRequest<'static> {
        let partitions = partitions.map(|((id, partition_index), current_leader_epoch)| {
            (id, ListOffsetsPartition { partition_index, current_leader_epoch, timestamp, ..Default::default() })
        });
        let topics = self.group(partitions, |name, _, partitions| ListOffsetsTopic { name, partitions });
        ListOffsetsRequest { replica_id: BrokerId(-1), isolation_level: 0, topics, timeout_ms: 10_000 }
    }

    /// The partitions of a Fetch response.
    pub(super) fn by_key<'a, 'd>(&self, response: &'a FetchResponse<'d>) -> Vec<(Key, &'a PartitionData<'d>)> {
        let mut partitions = Vec::new();
        for topic in &response.responses {
            let id = self.local_id(&topic.topic, topic.topic_id);
            partitions.extend(topic.partitions.iter().map(|data| ((id, data.partition_index), data)));
        }
        partitions
    }
}
