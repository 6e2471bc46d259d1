//! Partitions that cannot be read for now, so that they do not hold up the others.
//!
//! A partition that is set aside keeps its position, which is [`Offset::NONE`] until its leader has named the start.
//! The consumer looks for its leader from time to time, and then takes it up again.

use std::time::Duration;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, TopicPartition, Uuid},
};
use tokio::time::Instant;

use super::{ConsumeError, Consumer, ConsumerOptions};
use crate::{admin::OffsetSpec, cluster::Node};

const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Aside {
    /// The partitions that it does not fetch, and where each continues.
    waiting: SortedMap<TopicPartition, Option<OffsetSpec>>,
    /// Only a successful fetch ends these: a leader may be there, and still refuse.
    troubles: SortedMap<TopicPartition, Trouble>,
    next_try: Option<Instant>,
}

#[derive(Debug)]
struct Trouble {
    since: Instant,
    error: ConsumeError,
    /// Whether it has failed again after the time for retries.
    is_overdue: bool,
}

impl Aside {
    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        self.waiting.contains_key(partition)
    }

    pub(super) fn next_try(&self) -> Option<Instant> {
        self.next_try.filter(|_| !self.waiting.is_empty())
    }

    /// Sets a partition aside, or returns the error if that is not wanted or would not help.
    pub(super) fn put(
        &mut self,
        partition: &TopicPartition,
        error: ConsumeError,
        options: &ConsumerOptions,
    ) -> Result<(), ConsumeError> {
        if !options.reads_what_it_can || !error.is_retriable() {
            return Err(error);
        }
        let now = Instant::now();
        let since = self.troubles.get(partition).map_or(now, |trouble| trouble.since);
        let is_overdue = now - since >= options.retry_for;
        self.troubles.insert(partition.clone(), Trouble { since, error, is_overdue });
        self.waiting.entry(partition.clone()).or_default();
        let next = now + (now - since).clamp(PAUSE_MIN, PAUSE_MAX);
        self.next_try = Some(self.next_try.filter(|planned| (now..next).contains(planned)).unwrap_or(next));
        Ok(())
    }

    /// Lets a partition wait until its leader has named this start.
    pub(super) fn begin_at(&mut self, partition: TopicPartition, start: OffsetSpec) {
        self.waiting.insert(partition, Some(start));
        self.next_try = Some(Instant::now());
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.waiting.remove(partition);
        self.troubles.remove(partition);
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&TopicPartition) -> bool) {
        self.waiting.retain(|partition, _| is_kept(partition));
        self.troubles.retain(|partition, _| is_kept(partition));
    }
}

impl Consumer {
    /// Whether it waits for the leader of this partition.
    #[must_use]
    pub fn has_set_aside(&self, partition: &TopicPartition) -> bool {
        self.aside.has(partition)
    }

    /// Why a partition cannot be read, if that has lasted for longer than the time for retries.
    #[must_use]
    pub fn unavailable(&self, partition: &TopicPartition) -> Option<&ConsumeError> {
        self.aside.troubles.get(partition).filter(|trouble| trouble.is_overdue).map(|trouble| &trouble.error)
    }

    /// Sets aside the partitions of a fetch that has failed.
    pub(super) fn set_aside(
        &mut self,
        asked: &[(TopicPartition, Uuid, Offset)],
        error: &ConsumeError,
    ) -> Result<(), ConsumeError> {
        for (partition, ..) in asked {
            if self.positions.contains_key(partition) || !self.options.reads_what_it_can {
                self.aside.put(partition, error.clone(), &self.options)?;
            }
        }
        Ok(())
    }

    /// Assigns partitions, and leaves those aside that have no leader who answers.
    pub(super) async fn assign_aside(
        &mut self,
        starts: &SortedMap<TopicPartition, OffsetSpec>,
    ) -> Result<(), ConsumeError> {
        let known = |start: &OffsetSpec| if let OffsetSpec::Offset(offset) = start { Some(*offset) } else { None };
        let position =
            |(partition, start): (&TopicPartition, _)| (partition.clone(), known(start).unwrap_or(Offset::NONE));
        self.assign(starts.iter().map(position).collect());
        for (partition, start) in starts {
            self.aside.waiting.entry(partition.clone()).or_insert(known(start).is_none().then_some(*start));
        }
        self.aside.next_try = Some(Instant::now());
        self.take_up().await.map(drop)
    }

    /// If it is time for that, takes up the partitions whose leaders answer. Returns whether there were any.
    pub(super) async fn take_up(&mut self) -> Result<bool, ConsumeError> {
        if self.aside.next_try().is_none_or(|next| Instant::now() < next) {
            return Ok(false);
        }
        let waiting: Vec<TopicPartition> = self.aside.waiting.keys().cloned().collect();
        let troubled: SortedSet<&String> = self.aside.troubles.keys().map(|partition| &partition.topic).collect();
        troubled.iter().for_each(|topic| self.cluster.forget_topic(topic));
        let mut by_leader: SortedMap<BrokerId, Vec<TopicPartition>> = SortedMap::new();
        for partition in waiting {
            let leader = self.cluster.leader_at_once(&partition).await;
            self.topic_ids.check(&self.cluster, &partition.topic)?;
            match leader {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(error) => self.aside.put(&partition, error.into(), &self.options)?,
            }
        }
        let mut is_any = false;
        for (leader, partitions) in by_leader {
            match self.starts_at(leader, &partitions).await {
                Ok(starts) => {
                    self.positions.extend(starts);
                    for partition in &partitions {
                        self.aside.waiting.remove(partition);
                    }
                    is_any = true;
                }
                Err(error) => {
                    partitions.iter().try_for_each(|one| self.aside.put(one, error.clone(), &self.options))?
                }
            }
        }
        Ok(is_any)
    }

    /// Connects to a leader, and asks it for the positions that are not known yet.
    async fn starts_at(
        &self,
        leader: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<SortedMap<TopicPartition, Offset>, ConsumeError> {
        self.cluster.connection(Node::Broker(leader)).await?;
        let start = |partition: &TopicPartition| Some((partition.clone(), (*self.aside.waiting.get(partition)?)?));
        self.locate(&partitions.iter().filter_map(start).collect()).await
    }
}
