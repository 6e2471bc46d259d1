//! The protocol of KIP-848: the coordinator assigns the partitions, and a member only sends heartbeats.
//!
//! The response to a heartbeat may contain a new assignment. The member then commits what it has processed, stops
//! reading the partitions that it lost, and only then confirms that in the next heartbeat. Now another member can begin
//! there, after the committed offsets. It keeps reading all other partitions meanwhile.
//!
//! Source: Kafka `ConsumerHeartbeatRequestManager`, `AbstractMembershipManager`; KIP-848, KIP-1082 (members choose
//! their id).

use std::hash::{BuildHasher as _, RandomState};

use protocol::{
    messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, RequestTopicPartitions},
    sorted::{SortedMap, SortedSet},
};

use super::*;

/// The epochs with which a member leaves, and with which a static member stops for a while.
const LEAVE: i32 = -1;
const PAUSE: i32 = -2;

/// The state of a member in this protocol, in addition to its epoch.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// The assignment that it has not applied yet, by topic id.
    target: Option<Vec<(Uuid, Vec<i32>)>>,
    /// The last assignment that it has looked at.
    last: SortedSet<(Uuid, i32)>,
    /// Whether the coordinator knows which partitions it reads.
    is_known: bool,
    /// The ids of the topics that it reads.
    topic_ids: SortedMap<String, Uuid>,
    /// How long a member without partitions may still expect some: other members first have to learn that they must
    /// give them up.
    may_get_until: Option<Instant>,
}

impl Heartbeats {
    /// Whether the member probably has its final assignment.
    pub(super) fn is_settled(&self, has_partitions: bool) -> bool {
        self.target.is_none() && (has_partitions || self.may_get_until.is_none_or(|until| Instant::now() >= until))
    }
}

impl GroupConsumer {
    /// Joins if necessary, sends a heartbeat if it is due, and takes over a new assignment.
    pub(super) async fn keep_up(&mut self) -> Result<(), GroupError> {
        while self.generation < 0 || Instant::now() >= self.heartbeat_due {
            self.beat().await?;
            if let Some(target) = self.heartbeats.target.take()
                && !self.take_over(&target).await?
                && self.generation >= 0
            {
                self.heartbeats.target = Some(target);
            }
        }
        Ok(())
    }

    /// Leaves the group. The partitions of a static member stay assigned to it until its session ends.
    pub(super) async fn say_goodbye(&self) -> Result<(), GroupError> {
        let epoch = if self.options.instance_id.is_some() { PAUSE } else { LEAVE };
        let answer = self.cluster.call(self.coordinator(), &self.message(epoch, false)).await?;
        let response = answer.read::<ConsumerGroupHeartbeatRequest<'_>>().map_err(ClusterError::from)?;
        match response.error_code {
            ErrorCode::NONE | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => Ok(()),
            code => Err(self.refused(GroupRequest::Leave, code)),
        }
    }

    /// A heartbeat, with all fields or only as a sign of life.
    fn message(&self, epoch: i32, with_all: bool) -> ConsumerGroupHeartbeatRequest<'_> {
        let mut held: SortedMap<Uuid, Vec<i32>> = SortedMap::new();
        for partition in self.held() {
            let id = self.heartbeats.topic_ids.get(&partition.topic).copied().unwrap_or_default();
            held.entry(id).or_default().push(partition.partition);
        }
        let held = held.into_iter().map(|(topic_id, partitions)| RequestTopicPartitions { topic_id, partitions });
        let rebalance_timeout_ms = i32::try_from(self.options.rebalance_timeout.as_millis()).unwrap_or(i32::MAX);
        ConsumerGroupHeartbeatRequest {
            group_id: (&self.options.group).into(),
            member_id: (&self.member_id).into(),
            member_epoch: epoch,
            instance_id: self.options.instance_id.as_ref().map(Into::into),
            rack_id: None,
            rebalance_timeout_ms: if with_all { rebalance_timeout_ms } else { -1 },
            subscribed_topic_names: with_all.then(|| self.options.topics.iter().map(Into::into).collect()),
            subscribed_topic_regex: None,
            server_assignor: None,
            topic_partitions: with_all.then(|| held.collect()),
        }
    }

    /// The partitions that this member owns.
    fn held(&self) -> SortedSet<TopicPartition> {
        self.consumer.positions().keys().chain(&self.unstable).cloned().collect()
    }

    async fn beat(&mut self) -> Result<(), GroupError> {
        let mut retry = self.cluster.retry();
        loop {
            let joins = self.generation < 0;
            if joins {
                // Other members may read its partitions by now.
                self.consumer.assign(SortedMap::new());
                self.unstable.clear();
                self.committed.clear();
                self.processed.clear();
                self.heartbeats = Heartbeats::default();
                if self.member_id.is_empty() {
                    self.member_id = new_member_id();
                }
            }
            let request = self.message(self.generation.max(0), joins || !self.heartbeats.is_known);
            let answer = match self.cluster.call(self.coordinator(), &request).await {
                Err(error) if error.is_retriable() && retry.again().await => {
                    self.cluster.forget_coordinator(&self.options.group);
                    self.heartbeats.is_known = false;
                    continue;
                }
                answer => answer?,
            };
            let response = answer.read::<ConsumerGroupHeartbeatRequest<'_>>().map_err(ClusterError::from)?;
            match response.error_code {
                ErrorCode::NONE => {
                    let interval = Duration::from_millis(response.heartbeat_interval_ms.max(1).unsigned_abs().into());
                    let now = Instant::now();
                    if let Some(id) = response.member_id.as_ref().map(owned).filter(|id| !id.is_empty()) {
                        self.member_id = id;
                    }
                    self.generation = response.member_epoch;
                    self.heartbeat_due = now + interval;
                    self.heartbeats.is_known = true;
                    if joins {
                        self.heartbeats.may_get_until = Some(now + 2 * interval);
                    }
                    if let Some(assignment) = response.assignment {
                        let topics = assignment.topic_partitions.into_iter();
                        self.heartbeats.target = Some(topics.map(|topic| (topic.topic_id, topic.partitions)).collect());
                    }
                    return Ok(());
                }
                code if place_is_lost(code) && retry.again().await => self.lose_place(code),
                // The previous instance of a static member may not be gone yet.
                code if (code.is_retriable() || code == ErrorCode::UNRELEASED_INSTANCE_ID) && retry.again().await => {
                    self.cluster.forget_coordinator(&self.options.group);
                    self.heartbeats.is_known = false;
                }
                code => {
                    return Err(self.refused(if joins { GroupRequest::Join } else { GroupRequest::Heartbeat }, code));
                }
            }
        }
    }

    /// Gives up and takes partitions according to the assignment. Returns whether that is done; if not, try again after
    /// the next heartbeat.
    async fn take_over(&mut self, target: &[(Uuid, Vec<i32>)]) -> Result<bool, GroupError> {
        let names: Vec<&str> = self.options.topics.iter().map(String::as_str).collect();
        let metadata = match self.cluster.metadata(Some(&names), false).await {
            Err(error) if error.is_retriable() => {
                self.heartbeat_due = Instant::now() + UNSTABLE_DELAY;
                return Ok(false);
            }
            metadata => metadata?,
        };
        self.compare_ids(&metadata.topics);
        let mut wanted = SortedSet::new();
        let mut are_known = true;
        for (id, partitions) in target {
            // The broker may not know a new topic yet.
            let Some(topic) = metadata.topics.iter().find(|topic| topic.id == *id) else {
                are_known = false;
                continue;
            };
            self.heartbeats.topic_ids.insert(topic.name.clone(), *id);
            wanted.extend(partitions.iter().map(|&partition| TopicPartition::new(topic.name.clone(), partition)));
        }
        let held = self.held();
        let assigned = target.iter().flat_map(|(id, partitions)| partitions.iter().map(|partition| (*id, *partition)));
        let before = std::mem::replace(&mut self.heartbeats.last, assigned.collect());
        if held == wanted {
            // The coordinator also waits for a confirmation if the member has given up partitions by itself.
            if before != self.heartbeats.last {
                self.report_partitions();
            }
            return Ok(are_known);
        }
        let lost: Vec<&TopicPartition> = held.difference(&wanted).collect();
        if !lost.is_empty() && !self.commit().await? {
            self.heartbeat_due = Instant::now() + UNSTABLE_DELAY;
            return Ok(false);
        }
        for partition in lost {
            self.consumer.unassign(partition);
            self.unstable.remove(partition);
            self.committed.remove(partition);
            self.processed.remove(partition);
        }
        self.unstable.extend(wanted.difference(&held).cloned());
        self.report_partitions();
        Ok(are_known)
    }

    /// Makes a heartbeat due that tells the coordinator which partitions it owns now.
    pub(super) fn report_partitions(&mut self) {
        self.heartbeats.is_known = false;
        self.heartbeat_due = Instant::now();
    }
}

/// A random id. The standard library takes its keys from the system's random numbers.
pub(crate) fn new_member_id() -> String {
    loop {
        let half = || RandomState::new().hash_one(std::process::id()).to_be_bytes();
        let (first, second) = (half(), half());
        let bytes = std::array::from_fn(|i| if i < 8 { first[i] } else { second[i - 8] });
        if let Some(id) = Uuid::random_from(bytes) {
            return id.to_string();
        }
    }
}
