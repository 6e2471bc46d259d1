//! Writes the records of several callers with one producer, and tells each what has become of its own.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use client::{
    Admin, Cluster, Producer,
    admin::{ConfigResource, ResourceType},
    partitioner::partition_of,
    producer::{NewRecord, ProduceError, ProducerOptions},
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, Uuid},
};

pub mod rest_proxy;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);

/// A record, and its partition unless the key or the writer decides.
pub type Placed = (Option<i32>, NewRecord);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// A broker that has recognized a retry may name no offset.
    Written {
        partition: i32,
        offset: Option<Offset>,
    },
    NotWritten,
    /// It was sent, but not confirmed.
    Unknown,
}

/// A producer for one topic, which has to exist. After a failure, it is of no use.
#[derive(Debug)]
pub struct Writer {
    producer: Producer,
    cluster: Cluster,
    topic: String,
    id: Uuid,
    /// When it has last seen that the topic is the same.
    checked: Instant,
    partitions: i32,
    leaderless: Vec<i32>,
    /// Where the next caller's records go if they have no key.
    turn: i32,
}

impl Writer {
    pub async fn new(cluster: Cluster, topic: &str) -> Result<Self, ProduceError> {
        let (admin, resource) =
            (Admin::new(cluster.clone()), ConfigResource { kind: ResourceType::Topic, name: topic.into() });
        // With the topic in the cache, the next call does not wait until all partitions have leaders.
        _ = cluster.metadata(Some(&[topic]), false).await;
        let found = cluster.topic(topic, false).await?;
        let (id, partitions) = (found.id, found.partitions.len().max(1) as i32);
        let options = ProducerOptions { create_topics: false, delivery_timeout: DELIVERY_TIMEOUT, ..<_>::default() };
        let mut producer = Producer::new(cluster.clone(), options).await?;
        // A user who may write need not have the right to see configs.
        let limit = admin.describe_configs(&resource, Some(&["max.message.bytes"]), false).await.unwrap_or_default();
        if let Some(limit) = limit.first().and_then(|entry| entry.value.as_ref()?.parse().ok()) {
            producer.limit_batches(limit);
        }
        let turn = (client::instant::now().0 % i64::from(partitions)) as i32;
        let (topic, leaderless) = (topic.to_owned(), leaderless(&found.partitions));
        Ok(Self { producer, cluster, topic, id, checked: Instant::now(), partitions, leaderless, turn })
    }

    /// Whether the topic has neither been created again, nor got more partitions. It asks once a second at most.
    pub async fn is_current(&mut self) -> bool {
        if self.checked.elapsed() < Duration::from_secs(1) {
            return true;
        }
        self.checked = Instant::now();
        let found = self.cluster.metadata(Some(&[&self.topic]), false).await.map(|all| all.topics).unwrap_or_default();
        self.leaderless = found.first().map(|topic| leaderless(&topic.partitions)).unwrap_or_default();
        found.first().is_some_and(|topic| (topic.id, topic.partitions.len()) == (self.id, self.partitions as usize))
    }

    /// A partition of these records that the topic does not have.
    #[must_use]
    pub fn lacks(&self, records: &[Placed]) -> Option<i32> {
        records.iter().filter_map(|(partition, _)| *partition).find(|index| !(0..self.partitions).contains(index))
    }

    /// Whether one of these records belongs into a partition that has had no leader at the last look.
    #[must_use]
    pub fn awaits_leader(&self, records: &[Placed]) -> bool {
        let is_leaderless = |index| self.leaderless.contains(&index);
        !self.leaderless.is_empty() && records.iter().filter_map(|record| self.place(record)).any(is_leaderless)
    }

    fn place(&self, (partition, record): &Placed) -> Option<i32> {
        partition.or_else(|| record.key.as_ref().map(|key| partition_of(key, self.partitions)))
    }

    /// Returns the fate of each record, in their order, once all replicas in sync have them.
    pub async fn write(&mut self, callers: &[&[Placed]]) -> (Vec<Fate>, Option<ProduceError>) {
        let (mut fates, collected) = self.collect(callers);
        let flushed = match collected {
            Ok(()) => self.producer.flush().await,
            Err(error) => Err(error),
        };
        let (deliveries, error) = match flushed {
            Ok(deliveries) => (deliveries, None),
            Err(error) => (self.producer.take_delivered(), Some(error)),
        };
        let unwritten = self.producer.unwritten();
        for (numbers, fate) in [(unwritten.certainly, Fate::NotWritten), (unwritten.perhaps, Fate::Unknown)] {
            numbers.into_iter().for_each(|Range { start, end }| fates[start as usize..end as usize].fill(fate));
        }
        let batches =
            deliveries.into_iter().map(|it| (it.partition.partition, it.count, it.offsets.map(|it| it.start)));
        add_offsets(&mut fates, batches.collect());
        (fates, error)
    }

    fn collect(&mut self, callers: &[&[Placed]]) -> (Vec<Fate>, Result<(), ProduceError>) {
        let (mut fates, mut result) = (Vec::new(), Ok(()));
        for records in callers {
            let mut next = (1..=self.partitions).map(|step| (self.turn + step) % self.partitions);
            self.turn = next.find(|index| !self.leaderless.contains(index)).unwrap_or(self.turn);
            for placed @ (_, record) in *records {
                let (partition, number) = (self.place(placed).unwrap_or(self.turn), fates.len() as u64);
                result = result.and_then(|()| {
                    self.producer.collect(&self.topic, self.partitions, Some(partition), record, number).map(drop)
                });
                fates.push(if result.is_ok() { Fate::Written { partition, offset: None } } else { Fate::NotWritten });
            }
        }
        (fates, result)
    }
}

fn leaderless(partitions: &[client::cluster::Partition]) -> Vec<i32> {
    partitions.iter().filter(|one| one.leader.is_none()).map(|one| one.index).collect()
}

/// The batches of a partition have its written records in their order. Each has its partition, count and first offset.
fn add_offsets(fates: &mut [Fate], batches: Vec<(i32, i32, Option<Offset>)>) {
    let mut offsets = SortedMap::<i32, Vec<_>>::new();
    for (partition, count, first) in batches.into_iter().rev() {
        let own = (0..i64::from(count)).rev().map(|at| first.map(|first| Offset(first.0 + at)));
        offsets.entry(partition).or_default().extend(own);
    }
    for fate in fates {
        if let Fate::Written { partition, offset } = fate {
            match offsets.get_mut(partition).and_then(Vec::pop) {
                Some(own) => *offset = own,
                None => *fate = Fate::Unknown,
            }
        }
    }
}

/// At most how many values a JSON text has. Each takes about a hundred bytes once it is parsed.
#[must_use]
pub fn values_in(json: &[u8]) -> usize {
    let (mut count, mut is_text, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if is_text => _ = bytes.next(),
            b'"' => is_text = !is_text,
            b',' | b'[' | b'{' if !is_text => count += 1,
            _ => {}
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_gets_its_own_offset_and_none_counts_as_written_without_a_batch() {
        let at = |partition, offset: Option<i64>| Fate::Written { partition, offset: offset.map(Offset) };
        let mut fates = [at(0, None), at(1, None), Fate::NotWritten, at(0, None), at(0, None), at(1, None)];
        add_offsets(&mut fates, vec![(0, 2, Some(Offset(10))), (1, 1, None), (0, 1, Some(Offset(20)))]);
        let expected =
            [at(0, Some(10)), at(1, None), Fate::NotWritten, at(0, Some(11)), at(0, Some(20)), Fate::Unknown];
        assert_eq!(fates, expected);
    }
}
