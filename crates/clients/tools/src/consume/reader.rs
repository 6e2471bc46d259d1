//! Reads a span of the partitions of some topics, without a group.
//!
//! The start and the end of a partition are looked up once its leader answers, so one without a leader does not hold up
//! the others.

use std::time::Instant;

use client::{
    Cluster, Consumer,
    admin::OffsetSpec,
    cluster::Topic,
    consumer::{ConsumeError, ConsumedRecord, ConsumerOptions, Isolation},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition, Uuid},
};
use tools_common::{Usage, human};

use super::{
    End, LOOK_INTERVAL, POLL, Printer, ReadError, Span, Start, Topics, by_partition, has_reached, last, recreated,
    rewound,
};
use crate::offsets::PartitionOffsets;

/// What to read.
#[derive(Debug)]
pub struct Selection {
    pub topics: Topics,
    /// All partitions if this is empty.
    pub partitions: Vec<i32>,
    pub span: Span,
    /// The records that this would print count for [`Start::Last`].
    pub filter: Printer,
    /// Whether to go on after the end.
    pub follows: bool,
}

#[derive(Debug)]
pub struct Reader {
    cluster: Cluster,
    options: ConsumerOptions,
    consumer: Consumer,
    selection: Selection,
    /// The partitions whose start and end are not known yet.
    unplanned: SortedSet<TopicPartition>,
    ends: PartitionOffsets,
    /// The starts that lay beyond the ends of their partitions. A broker would refuse to fetch from there.
    late_starts: PartitionOffsets,
    looked: Instant,
    /// The latest id of each topic that it has read.
    ids: SortedMap<String, Uuid>,
    warnings: Vec<String>,
}

impl Reader {
    /// Finds the partitions, and where to start in those that have a leader.
    ///
    /// # Errors
    /// A topic, a partition or the start does not exist.
    pub async fn new(cluster: Cluster, options: ConsumerOptions, selection: Selection) -> Result<Self, ReadError> {
        let (topics, warnings) = match selection.topics.find(&cluster).await {
            Err(ReadError::NoMatch(_)) if selection.follows => (Vec::new(), vec![selection.topics.no_match_yet()]),
            topics => (topics?, Vec::new()),
        };
        topics.iter().try_for_each(|topic| selection.check_partitions(topic))?;
        let ids = topics.iter().map(|topic| (topic.name.clone(), topic.id)).collect();
        let unplanned = selection.partitions_of(&topics);
        let mut consumer = Consumer::new(cluster.clone(), options.clone());
        // `plan` replaces these positions before the first fetch.
        consumer.assign_at(&all_at(&unplanned, OffsetSpec::Offset(Offset(0)))).await?;
        let (ends, late_starts, looked) = (SortedMap::new(), SortedMap::new(), Instant::now());
        let mut reader =
            Self { cluster, options, consumer, selection, unplanned, ends, late_starts, looked, ids, warnings };
        reader.plan().await?;
        Ok(reader)
    }

    /// Whether it reads all its partitions.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        !self.consumer.positions().keys().any(|partition| self.consumer.has_set_aside(partition))
    }

    /// What the user should know, since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    async fn poll(&mut self) -> Result<Vec<ConsumedRecord>, ReadError> {
        let records = self.consumer.poll(POLL).await?;
        for one in self.consumer.take_rewound() {
            self.warnings.push(rewound("this command", &one));
            // The log may never reach its old end again. What it has beyond this place is newer than the command.
            if let Some(end) = self.ends.get_mut(&one.partition) {
                *end = one.to.min(*end);
            }
        }
        Ok(records)
    }

    /// The next records, perhaps none yet; `None` at the end.
    ///
    /// # Errors
    /// Records cannot be read. A partition that is unavailable is an error only after the others are read.
    pub async fn next(&mut self) -> Result<Option<Vec<ConsumedRecord>>, ReadError> {
        match self.read().await {
            Err(ReadError::Consume(ConsumeError::Recreated { topic })) if self.selection.follows => {
                self.start_again(&topic).await.map(|()| Some(Vec::new()))
            }
            result => result,
        }
    }

    /// Reads a topic that was deleted and created again, which may have other partitions now.
    async fn start_again(&mut self, name: &str) -> Result<(), ReadError> {
        let topic = self.cluster.topic(name, false).await?;
        if !self.selection.topics.is_pattern() {
            self.selection.check_partitions(&topic)?;
        }
        self.note_id(&topic);
        let wanted = self.selection.partitions_of(&[topic]);
        self.unplanned.retain(|partition| partition.topic != name);
        self.ends.extend(wanted.iter().map(|partition| (partition.clone(), Offset(0))));
        self.consumer.start_again(name, wanted);
        Ok(())
    }

    fn note_id(&mut self, topic: &Topic) {
        if topic.id != Uuid::ZERO && self.ids.insert(topic.name.clone(), topic.id).is_some_and(|old| old != topic.id) {
            self.warnings.push(recreated(&topic.name));
            self.late_starts.retain(|partition, _| partition.topic != topic.name);
        }
    }

    async fn read(&mut self) -> Result<Option<Vec<ConsumedRecord>>, ReadError> {
        let follows = self.selection.follows;
        if follows && self.looked.elapsed() >= LOOK_INTERVAL {
            self.look_for_topics().await?;
        }
        self.plan().await?;
        if has_reached(&self.consumer, &self.ends, follows)? && !follows {
            return Ok(None);
        }
        if follows {
            let records = self.poll().await?;
            return Ok(Some(self.after_the_starts(records)));
        }
        self.drop_finished();
        let records = self.poll().await?;
        Ok(Some(self.before_the_ends(records)))
    }

    fn drop_finished(&mut self) {
        for (partition, end) in &self.ends {
            if self.consumer.positions().get(partition).is_some_and(|at| at >= end) {
                self.consumer.unassign(partition);
            }
        }
    }

    fn after_the_starts(&self, mut records: Vec<ConsumedRecord>) -> Vec<ConsumedRecord> {
        let mut first = records.len();
        let mut early = Vec::new();
        for (partition, run) in by_partition(&records).into_iter().rev() {
            first -= run.len();
            if let Some(start) = self.late_starts.get(&partition) {
                early.push(first..first + run.partition_point(|record| record.offset < *start));
            }
        }
        early.into_iter().for_each(|range| drop(records.drain(range)));
        records
    }

    fn before_the_ends(&self, mut records: Vec<ConsumedRecord>) -> Vec<ConsumedRecord> {
        let mut first = records.len();
        let mut beyond = Vec::new();
        for (partition, run) in by_partition(&records).into_iter().rev() {
            first -= run.len();
            beyond.push(first + run.partition_point(|record| record.offset < self.ends[&partition])..first + run.len());
        }
        beyond.into_iter().for_each(|range| drop(records.drain(range)));
        records
    }

    /// Finds the start and the end of the partitions that have a leader by now.
    async fn plan(&mut self) -> Result<(), ReadError> {
        let ready: SortedSet<_> =
            self.unplanned.iter().filter(|one| !self.consumer.has_set_aside(one)).cloned().collect();
        if ready.is_empty() {
            return Ok(());
        }
        let consumer = &self.consumer;
        let at = async |spec| consumer.locate(&all_at(&ready, spec)).await;
        // First, or records that are written in between would seem to be held back.
        let high_watermarks = self.high_watermarks(&ready).await?;
        let latest = at(OffsetSpec::Latest).await?;
        let mut ends = latest.clone();
        if let Some(End(spec)) = self.selection.span.end {
            ends.extend(at(spec).await?.into_iter().filter(|(partition, end)| *end < latest[partition]));
        }
        let starts = match self.selection.span.start {
            Start::At(spec) => at(spec).await?,
            Start::Last(count) => {
                let firsts = at(OffsetSpec::Earliest).await?;
                last::starts(&self.cluster, &self.options, &mut self.selection.filter, count, [&firsts, &ends]).await?
            }
        };
        // A short partition beside longer ones has no such records. An offset that none has is a mistake.
        if let (Start::At(OffsetSpec::Offset(offset)), Some(partition)) = (self.selection.span.start, ready.first())
            && self.ends.is_empty()
            && ready.len() == self.unplanned.len()
            && latest.values().all(|end| *end < offset)
        {
            let holds = at(OffsetSpec::Earliest).await?[partition]..latest[partition];
            return Err(ConsumeError::OutOfRange { partition: partition.clone(), offset, holds }.into());
        }
        let is_held = |(one, end): &(&TopicPartition, &Offset)| ends[*one] == latest[*one] && latest[*one] < **end;
        let mut held = high_watermarks.iter().filter(is_held).map(|(partition, _)| partition);
        if let Some(first) = held.next() {
            let others = match held.count() {
                0 => String::new(),
                more => format!(", as well as {}", human::counted(more as i64, "other partition")),
            };
            self.warnings.push(format!(
                "an open transaction blocks reading {first} from offset {} onward{others}",
                latest[first]
            ));
        }
        for (partition, start) in starts {
            let end = latest.get(&partition).copied().filter(|end| self.selection.follows && *end < start);
            if end.is_some() {
                self.late_starts.insert(partition.clone(), start);
            }
            self.consumer.seek(partition, end.unwrap_or(start));
        }
        self.ends.extend(ends);
        self.unplanned.retain(|partition| !ready.contains(partition));
        Ok(())
    }

    /// Where the partitions end, if an open transaction may end the reading earlier.
    async fn high_watermarks(&self, partitions: &SortedSet<TopicPartition>) -> Result<PartitionOffsets, ConsumeError> {
        if self.selection.follows || self.options.isolation == Isolation::ReadUncommitted {
            return Ok(PartitionOffsets::new());
        }
        let options = ConsumerOptions { isolation: Isolation::ReadUncommitted, ..self.options.clone() };
        Consumer::new(self.cluster.clone(), options).locate(&all_at(partitions, OffsetSpec::Latest)).await
    }

    /// Reads new topics and partitions from their first record on, and forgets those that were deleted.
    async fn look_for_topics(&mut self) -> Result<(), ReadError> {
        self.looked = Instant::now();
        let topics = match self.selection.topics.matches(&self.cluster).await {
            Err(ReadError::Consume(error)) if error.is_retriable() => return Ok(()),
            topics => topics?,
        };
        // A fetch says what has become of a topic that was named.
        let is_same = |topic: &Topic| topic.error.is_none() && self.ids.get(&topic.name) == Some(&topic.id);
        if !self.selection.topics.is_pattern() && !topics.iter().all(is_same) {
            return Ok(());
        }
        topics.iter().for_each(|topic| self.note_id(topic));
        let (wanted, positions) = (self.selection.partitions_of(&topics), self.consumer.positions());
        if wanted.iter().eq(positions.keys()) {
            return Ok(());
        }
        let start = |partition: &TopicPartition| {
            (partition.clone(), positions.get(partition).map_or(OffsetSpec::Earliest, |at| OffsetSpec::Offset(*at)))
        };
        let starts = wanted.iter().map(start).collect();
        self.ends.extend(wanted.iter().filter(|one| !positions.contains_key(*one)).map(|one| (one.clone(), Offset(0))));
        self.unplanned.retain(|partition| wanted.contains(partition));
        Ok(self.consumer.assign_at(&starts).await?)
    }
}

impl Selection {
    fn check_partitions(&self, Topic { name, partitions, .. }: &Topic) -> Result<(), ReadError> {
        let Some(absent) = self.partitions.iter().find(|&&index| index as usize >= partitions.len()) else {
            return Ok(());
        };
        let last = partitions.len().saturating_sub(1);
        Err(ReadError::Usage(Usage(format!("topic '{name}' has no partition {absent}, only 0 to {last}"))))
    }

    fn partitions_of(&self, topics: &[Topic]) -> SortedSet<TopicPartition> {
        let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (&topic.name, one.index)));
        let wanted = all.filter(|(_, index)| self.partitions.is_empty() || self.partitions.contains(index));
        wanted.map(|(name, index)| TopicPartition::new(name.clone(), index)).collect()
    }
}

fn all_at(partitions: &SortedSet<TopicPartition>, spec: OffsetSpec) -> SortedMap<TopicPartition, OffsetSpec> {
    partitions.iter().map(|partition| (partition.clone(), spec)).collect()
}
