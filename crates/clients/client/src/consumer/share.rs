//! A member of a share group (KIP-932).
//!
//! Every acquisition counts toward a record's delivery limit, after which the group drops the record. To acquire no
//! more than the caller wants, each poll fetches from only one leader, in record-limit mode (KIP-1206).

use std::{ops::Range, time::Duration};

use protocol::{
    ErrorCode,
    messages::{
        fetch,
        share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest},
        share_fetch::{FetchPartition, FetchTopic, PartitionData, ShareFetchRequest},
        share_group_heartbeat::ShareGroupHeartbeatRequest,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, TopicPartition, Uuid},
};
use tokio::time::{Instant, sleep, timeout};

use super::{ConsumeError, ConsumedRecord, ConsumerOptions, Polled};
use crate::{
    cluster::{Cluster, ClusterError, Node},
    group::{GroupError, GroupRequest, new_member_id},
};

/// The member epoch that joins a group, and the session epoch that opens a share session.
const OPEN: i32 = 0;
/// The epoch that leaves the group, or closes the session and releases its records.
const CLOSE: i32 = -1;

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const RECORD_LIMIT_MODE: i8 = 1;

/// The pause after a failure, and between heartbeats while the member has no partitions.
const BACKOFF: Duration = Duration::from_millis(200);
/// How long a fetch waits while other leaders have records.
const BUSY_WAIT: Duration = Duration::from_millis(10);
/// Brokers release records after a timeout anyway, so an unresponsive one must not delay the exit for long.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A topic ID and a partition index.
type PartitionId = (Uuid, i32);

#[derive(Debug, Default)]
struct Session {
    epoch: i32,
    partitions: SortedMap<PartitionId, TopicPartition>,
}

/// What the last poll acquired in one partition.
#[derive(Debug)]
struct Acquired {
    id: PartitionId,
    ranges: Vec<Range<Offset>>,
    /// The offsets of the records that the poll returned.
    returned: Vec<Offset>,
    /// Other offsets below this one have no record. Later ones were not decoded.
    decoded_end: Offset,
}

#[derive(Debug)]
pub struct ShareConsumer {
    cluster: Cluster,
    options: ConsumerOptions,
    group: String,
    topics: Vec<String>,
    member_id: String,
    member_epoch: i32,
    heartbeat_due: Instant,
    assignment: SortedSet<PartitionId>,
    /// Whether `sessions` must be rebuilt from the assignment and fresh metadata.
    is_stale: bool,
    sessions: SortedMap<BrokerId, Session>,
    /// The leader of the last fetch.
    leader: BrokerId,
    /// The number of consecutive fetches without records.
    empty_fetches: usize,
    acquired: Vec<Acquired>,
    failing_since: SortedMap<PartitionId, Instant>,
}

impl ShareConsumer {
    /// The first poll joins the group. The group's configs determine the start offset and the isolation level.
    #[must_use]
    pub fn new(cluster: Cluster, group: &str, topics: Vec<String>, options: ConsumerOptions) -> Self {
        Self {
            cluster,
            options,
            group: group.to_owned(),
            topics,
            member_id: new_member_id(),
            member_epoch: OPEN,
            heartbeat_due: Instant::now(),
            assignment: SortedSet::new(),
            is_stale: false,
            sessions: SortedMap::new(),
            leader: BrokerId(-1),
            empty_fetches: 0,
            acquired: Vec::new(),
            failing_since: SortedMap::new(),
        }
    }

    /// Whether it has partitions, and all of them are available.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        !self.sessions.is_empty() && self.failing_since.is_empty()
    }

    /// Acquires up to `max_records`; brokers before Kafka 4.2 round up to whole batches. Call [`Self::acknowledge`]
    /// before the next poll. If the future is dropped, only [`Self::close`] may follow.
    ///
    /// # Errors
    /// The group rejects the member, or a partition stays unavailable or is corrupt.
    pub async fn poll(&mut self, max_records: i32) -> Result<Vec<ConsumedRecord>, GroupError> {
        assert!(self.acquired.is_empty(), "the previous poll was acknowledged");
        if Instant::now() >= self.heartbeat_due {
            self.heartbeat().await?;
        }
        if self.is_stale {
            self.find_leaders().await?;
        }
        let mut leaders = self.sessions.keys().copied();
        let Some(leader) = self.sessions.keys().copied().find(|id| *id > self.leader).or_else(|| leaders.next()) else {
            sleep(BACKOFF).await;
            return Ok(Vec::new());
        };
        self.leader = leader;
        let records = match self.fetch(max_records).await {
            Ok(records) => records,
            Err(error) => {
                self.acquired.clear();
                let session = self.session();
                session.epoch = OPEN;
                let partitions = session.partitions.keys().copied().collect::<Vec<_>>();
                partitions.into_iter().try_for_each(|id| self.note_failure(id, error.clone()))?;
                Vec::new()
            }
        };
        self.empty_fetches = if records.is_empty() { self.empty_fetches + 1 } else { 0 };
        if self.is_stale && records.is_empty() {
            sleep(BACKOFF).await;
        }
        Ok(records)
    }

    /// Accepts the first `count` records of the last poll, and releases the others.
    ///
    /// # Errors
    /// The leader did not confirm it, so the records may be delivered again. The consumer remains usable.
    pub async fn acknowledge(&mut self, mut count: usize) -> Result<(), ConsumeError> {
        let mut topics = SortedMap::<Uuid, Vec<AcknowledgePartition>>::new();
        for acquired in std::mem::take(&mut self.acquired) {
            let (topic_id, partition_index) = acquired.id;
            let acknowledgement_batches = acquired.acknowledgements(count);
            topics.entry(topic_id).or_default().push(AcknowledgePartition { partition_index, acknowledgement_batches });
            count = count.saturating_sub(acquired.returned.len());
        }
        if topics.is_empty() {
            return Ok(());
        }
        let topics = topics.into_iter().map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions });
        let epoch = self.session().epoch;
        let result = self.send_acknowledgements(self.leader, epoch, topics.collect()).await;
        self.session().epoch = if result.is_ok() { next_epoch(epoch) } else { OPEN };
        result
    }

    /// Releases all unacknowledged records, and leaves the group.
    pub async fn close(self) {
        for leader in self.sessions.keys() {
            _ = timeout(CLOSE_TIMEOUT, self.send_acknowledgements(*leader, CLOSE, Vec::new())).await;
        }
        let request = self.heartbeat_request(CLOSE);
        _ = timeout(CLOSE_TIMEOUT, self.cluster.call(Node::Coordinator(&self.group), &request)).await;
    }

    fn session(&mut self) -> &mut Session {
        self.sessions.entry(self.leader).or_default()
    }

    fn heartbeat_request(&self, member_epoch: i32) -> ShareGroupHeartbeatRequest<'_> {
        ShareGroupHeartbeatRequest {
            group_id: (&self.group).into(),
            member_id: (&self.member_id).into(),
            member_epoch,
            rack_id: None,
            // Repeating the subscription makes the coordinator repeat the assignment, so a lost response is harmless.
            subscribed_topic_names: (member_epoch != CLOSE).then(|| self.topics.iter().map(Into::into).collect()),
        }
    }

    async fn heartbeat(&mut self) -> Result<(), GroupError> {
        let mut retry = self.cluster.retry();
        loop {
            let request = self.heartbeat_request(self.member_epoch);
            let answer = match self.cluster.call(Node::Coordinator(&self.group), &request).await {
                Err(error) if error.is_retriable() && retry.again().await => {
                    self.cluster.forget_coordinator(&self.group);
                    continue;
                }
                answer => answer?,
            };
            let response = answer.read::<ShareGroupHeartbeatRequest<'_>>().map_err(ClusterError::from)?;
            let code = response.error_code;
            if code.is_none() {
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.iter();
                    let ids = topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
                    self.assignment = ids.collect();
                    self.failing_since.retain(|id, _| self.assignment.contains(id));
                    self.is_stale = true;
                }
                let interval = Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
                self.heartbeat_due = Instant::now() + if self.assignment.is_empty() { BACKOFF } else { interval };
                self.member_epoch = response.member_epoch;
                return Ok(());
            }
            let is_fenced = matches!(code, ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH);
            if !((is_fenced || code.is_retriable()) && retry.again().await) {
                let what = if self.member_epoch == OPEN { GroupRequest::Join } else { GroupRequest::Heartbeat };
                return Err(GroupError::Refused { group: self.group.clone(), what, code });
            }
            if is_fenced {
                self.member_epoch = OPEN;
            }
            self.cluster.forget_coordinator(&self.group);
        }
    }

    async fn find_leaders(&mut self) -> Result<(), ConsumeError> {
        let names = self.topics.iter().map(String::as_str).collect::<Vec<_>>();
        let topics = match self.cluster.metadata(Some(&names), false).await {
            Ok(metadata) => metadata.topics,
            Err(error) => {
                let assigned = self.assignment.clone();
                return assigned.into_iter().try_for_each(|id| self.note_failure(id, error.clone().into()));
            }
        };
        self.is_stale = false;
        let mut sessions = SortedMap::<BrokerId, Session>::new();
        for (topic, one) in topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one))) {
            let (id, partition) = ((topic.id, one.index), TopicPartition::new(topic.name.as_str(), one.index));
            match one.leader {
                _ if !self.assignment.contains(&id) => {}
                Some(leader) => _ = sessions.entry(leader).or_default().partitions.insert(id, partition),
                None => self.note_failure(id, ClusterError::NoLeader { partition, code: one.error }.into())?,
            }
        }
        // Nothing is acquired between polls, so a session whose partitions have changed can simply be reopened.
        for (leader, session) in &mut sessions {
            let same = self.sessions.get(leader).filter(|old| old.partitions == session.partitions);
            session.epoch = same.map_or(OPEN, |old| old.epoch);
        }
        self.sessions = sessions;
        Ok(())
    }

    /// Returns the error if it is permanent, or if the partition has been failing for too long.
    fn note_failure(&mut self, id: PartitionId, error: ConsumeError) -> Result<(), ConsumeError> {
        self.is_stale = true;
        let since = *self.failing_since.entry(id).or_insert_with(Instant::now);
        let may_recover = error.is_retriable() || error.is_unreachable();
        if may_recover && since.elapsed() < self.options.retry_for { Ok(()) } else { Err(error) }
    }

    async fn fetch(&mut self, max_records: i32) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let (leader, leaders) = (self.leader, self.sessions.len());
        let wait = if self.empty_fetches < leaders { BUSY_WAIT } else { self.options.max_wait / leaders as u32 };
        let Session { epoch, partitions } = &self.sessions[&leader];
        let ids = partitions.keys().copied().collect::<Vec<_>>();
        let topics = ids.chunk_by(|a, b| a.0 == b.0).map(|ids| {
            let partition = |id: &PartitionId| FetchPartition { partition_index: id.1, ..<_>::default() };
            FetchTopic { topic_id: ids[0].0, partitions: ids.iter().map(partition).collect() }
        });
        let request = ShareFetchRequest {
            group_id: Some((&self.group).into()),
            member_id: Some((&self.member_id).into()),
            share_session_epoch: *epoch,
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: self.options.max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT_MODE,
            topics: topics.collect(),
            ..ShareFetchRequest::default()
        };
        let answer = self.cluster.call(Node::Broker(leader), &request).await?;
        let response = answer.read::<ShareFetchRequest<'_>>().map_err(ClusterError::from)?;
        if response.error_code.is_error() {
            return Err(ConsumeError::Fetch { code: response.error_code });
        }
        let session = self.session();
        session.epoch = next_epoch(session.epoch);
        let (mut polled, mut healthy) = (Polled::new(self.options.poll_max_bytes), SortedSet::from_iter(ids));
        for topic in response.responses {
            for data in topic.partitions {
                let (id, code) = ((topic.topic_id, data.partition_index), data.error_code);
                let Some(partition) = self.session().partitions.get(&id).cloned() else { continue };
                if code.is_error() {
                    healthy.remove(&id);
                    self.note_failure(id, ConsumeError::Partition { partition, code })?;
                } else {
                    self.acquired.extend(Acquired::read(&mut polled, (id, &partition), leader, data)?);
                }
            }
        }
        self.failing_since.retain(|id, _| !healthy.contains(id));
        Ok(polled.records)
    }

    async fn send_acknowledgements(
        &self,
        leader: BrokerId,
        share_session_epoch: i32,
        topics: Vec<AcknowledgeTopic>,
    ) -> Result<(), ConsumeError> {
        let (group_id, member_id) = (Some((&self.group).into()), Some((&self.member_id).into()));
        let request = ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack: false, topics };
        let answer = self.cluster.call(Node::Broker(leader), &request).await?;
        let response = answer.read::<ShareAcknowledgeRequest<'_>>().map_err(ClusterError::from)?;
        let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
        match codes.chain([response.error_code]).find(|code| code.is_error()) {
            Some(code) => Err(ConsumeError::Acknowledge { code }),
            None => Ok(()),
        }
    }
}

fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

impl Acquired {
    /// Appends the acquired records to `polled`. Their batches may also contain records that belong to other members.
    fn read(
        polled: &mut Polled,
        (id, partition): (PartitionId, &TopicPartition),
        leader: BrokerId,
        data: PartitionData<'_>,
    ) -> Result<Option<Self>, ConsumeError> {
        let ranges = data.acquired_records.iter().map(|it| it.first_offset..Offset(it.last_offset.0.saturating_add(1)));
        let mut ranges = ranges.filter(|range| !range.is_empty()).collect::<Vec<_>>();
        ranges.sort_by_key(|range| range.start);
        let Some(first) = ranges.first() else { return Ok(None) };
        let batches = fetch::PartitionData { records: Some(data.records), ..<_>::default() };
        let earlier = polled.records.len();
        let decoded_end = polled.read(partition, leader, first.start, &batches)?.offset;
        let mut records = polled.records.split_off(earlier);
        records.retain(|record| {
            let range = ranges.get(ranges.partition_point(|range| range.end <= record.offset));
            range.is_some_and(|range| range.contains(&record.offset))
        });
        let returned = records.iter().map(|record| record.offset).collect();
        polled.records.append(&mut records);
        Ok(Some(Self { id, ranges, returned, decoded_end }))
    }

    /// Covers every acquired offset. Only offsets that are known to have no record count as gaps.
    fn acknowledgements(&self, accepted: usize) -> Vec<AcknowledgementBatch> {
        let mut batches = Vec::<AcknowledgementBatch>::new();
        let mut push = |offsets: Range<Offset>, kind: i8| match batches.last_mut() {
            _ if offsets.is_empty() => {}
            Some(last) if last.acknowledge_types == [kind] && last.last_offset.plus(1) == offsets.start => {
                last.last_offset = Offset(offsets.end.0 - 1);
            }
            _ => batches.push(AcknowledgementBatch {
                first_offset: offsets.start,
                last_offset: Offset(offsets.end.0 - 1),
                acknowledge_types: vec![kind],
            }),
        };
        let mut returned = self.returned.iter().copied().enumerate().peekable();
        for range in &self.ranges {
            let mut next = range.start;
            while let Some((index, offset)) = returned.next_if(|(_, offset)| *offset < range.end) {
                push(next..offset, GAP);
                next = offset.plus(1);
                push(offset..next, if index < accepted { ACCEPT } else { RELEASE });
            }
            let gap_end = self.decoded_end.max(next).min(range.end);
            push(next..gap_end, GAP);
            push(gap_end..range.end, RELEASE);
        }
        batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processed_records_are_accepted_and_undecoded_offsets_are_never_gaps() {
        let acquired = Acquired {
            id: (Uuid::ZERO, 0),
            ranges: vec![Offset(0)..Offset(5), Offset(7)..Offset(12)],
            returned: [1, 2, 3, 7].map(Offset).to_vec(),
            decoded_end: Offset(9),
        };
        let batches = acquired.acknowledgements(2).into_iter();
        let batches = batches.map(|it| (it.first_offset.0, it.last_offset.0, it.acknowledge_types[0]));
        let expected =
            [(0, 0, GAP), (1, 2, ACCEPT), (3, 3, RELEASE), (4, 4, GAP), (7, 7, RELEASE), (8, 8, GAP), (9, 11, RELEASE)];
        assert_eq!(batches.collect::<Vec<_>>(), expected);
    }
}
