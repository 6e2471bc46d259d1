//! Topics whose old segments are in the remote store: what a disk no longer has, the store has for sure, and consumers
//! read every record.

use std::path::Path;

use protocol::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic},
    records::next_batch,
    sorted::SortedMap,
    types::{Offset, Uuid},
};
use replica_manager::Partition;
use storage::disk::{Disk, FaultDisk, read_file};

use crate::{
    host::{Host, Look},
    outcome::{Check, Checked, Violation},
    settings::ARCHIVE,
    store::COPIES,
    world::{World, requests::answer},
};

/// More than any batch in the simulator has.
const DECOMPRESSED_MAX: usize = 1 << 20;

/// So often a fetch may return nothing before it counts as stuck: the node opens one copy after another.
const EMPTY_FETCHES_MAX: usize = 10_000;

/// What is known of tiered partitions, by topic and index.
#[derive(Debug, Default)]
pub(super) struct Tiers {
    /// The highest start of the log on any host. Others hear of it later, when the copies below may be gone.
    starts: SortedMap<(Uuid, i32), Offset>,
    /// By host: up to which offset the store was seen to have everything, and its losses then.
    checked: SortedMap<(usize, Uuid, i32), (Offset, u64)>,
}

impl World {
    /// What is missing on a disk must be in the store, even if that loses its power now.
    pub(crate) fn check_copies(&mut self, corrupted: &[Uuid]) -> Result<(), String> {
        let Some(store) = &self.store else { return Ok(()) };
        let losses = store.losses();
        let Tiers { starts, checked } = &mut self.checks.tiers;
        let mut synced = None;
        for (i, host) in self.hosts.iter_mut().enumerate() {
            let has_changed = host.has_changed_since(Look::Store);
            let Some(node) = host.node.as_ref().filter(|_| has_changed && host.is_dead().is_none()) else { continue };
            for partition in node.replicas.topics.partitions().iter().filter(|it| !corrupted.contains(&it.topic_id())) {
                let (topic, index) = partition.key();
                let start = starts.entry((topic, index)).or_default();
                *start = partition.log_start().max(*start);
                let until = partition.earliest_local_offset().0;
                if until <= *start || checked.get(&(i, topic, index)) == Some(&(until, losses)) {
                    continue;
                }
                let synced = synced.get_or_insert_with(|| {
                    let disk = store.disk.fork();
                    disk.crash_by(&mut |_| 0);
                    disk
                });
                let copied = copied(synced, partition, *start)?;
                if copied < until {
                    return Err(format!(
                        "{partition:?} begins at {start}, its disk at {until}, and the store ends at {copied}"
                    ));
                }
                checked.insert((i, topic, index), (until, losses));
            }
        }
        Ok(())
    }

    /// Reads all topics from their starts to their ends. Only where no faults are.
    pub(crate) fn read_all_again(&mut self) -> Result<(), Violation> {
        for topic in 0..self.history.topics.len() {
            for partition in 0..self.history.topics[topic].partitions.len() {
                if !self.history.topics[topic].skips_record_checks {
                    let name = self.history.topics[topic].name.clone();
                    let read = self.read_again(topic, partition);
                    read.map_err(|violation| violation.within(format_args!("{name}-{partition}, read to its end")))?;
                }
            }
        }
        Ok(())
    }

    fn read_again(&mut self, topic: usize, partition: usize) -> Result<(), Violation> {
        let (id, name) = (self.history.topics[topic].id, self.history.topics[topic].name.clone());
        let leads = |host: &Host| {
            let image = host.node.as_ref()?.image();
            let leader = image.topics.by_id(id)?.partitions.get(&(partition as i32))?.leader;
            Some(leader? == host.id())
        };
        let Some(at) = self.hosts.iter().position(|host| leads(host) == Some(true)) else { return Ok(()) };
        let Some(node) = self.hosts[at].node.clone() else { return Ok(()) };
        let held = node.replicas.topics.by_id(id).and_then(|topic| topic.partition(partition as i32).cloned());
        let Some(held) = held.filter(|held| held.is_open()) else { return Ok(()) };
        let (mut position, end) = (held.log_start().0, held.high_watermark().0);
        let mut waited = 0;
        while position < end {
            let partition_data = FetchPartition {
                partition: partition as i32,
                fetch_offset: Offset(position),
                partition_max_bytes: 5_000,
                ..Default::default()
            };
            let topics =
                vec![FetchTopic { topic: name.clone().into(), partitions: vec![partition_data], ..Default::default() }];
            let request =
                FetchRequest { max_wait_ms: 100, min_bytes: 1, max_bytes: 5_000, topics, ..Default::default() };
            let frame = self.ask(at, &request, 12)?;
            let next = self.take_records(&frame, topic, partition, position).or_fail(Check::Reads)?;
            (waited, position) = (if next > position { 0 } else { waited + 1 }, next);
            if waited > EMPTY_FETCHES_MAX {
                return Err(Check::Liveness.fails(format_args!("nothing comes at {position}, before the end {end}")));
            }
        }
        Ok(())
    }

    /// Adds the records of a response to the history. Returns the next position.
    fn take_records(&mut self, frame: &[u8], topic: usize, partition: usize, mut position: i64) -> Result<i64, String> {
        let answer = answer::<FetchRequest<'_>>(frame, 12)?;
        let data = answer.responses.first().and_then(|topic| topic.partitions.first()).ok_or("no answer")?;
        match data.error_code {
            ErrorCode::NONE => {}
            // A node finds out by a read that an earlier fault of the store has invalidated its open file.
            ErrorCode::KAFKA_STORAGE_ERROR if self.store.is_some() => return Ok(position),
            code => return Err(format!("at {position}: {code:?}")),
        }
        let mut rest = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            rest = behind;
            let body = batch.decompress(DECOMPRESSED_MAX).map_err(|error| format!("{error:?}"))?;
            for record in batch.records(&body) {
                let record = record.map_err(|error| format!("{error:?}"))?;
                if record.offset.0 < position {
                    continue;
                }
                if record.offset.0 > position {
                    return Err(format!("{} follows after {position}", record.offset));
                }
                self.history.was_read(topic, partition, position, record.value.unwrap_or_default());
                position += 1;
            }
        }
        Ok(position)
    }
}

/// The first offset from `from` on that is intact in no complete copy.
fn copied(store: &FaultDisk, partition: &Partition, from: Offset) -> Result<Offset, String> {
    let name = format!("{}-{}-{}", partition.topic(), partition.index(), partition.topic_id());
    let dir = Path::new(ARCHIVE).join(COPIES).join(name);
    let mut copies = Vec::new();
    for entry in store.list(&dir).unwrap_or_default() {
        let Some(stem) = entry.name.strip_suffix(".snapshot") else { continue };
        let bytes = read_file(store, &dir.join(stem).with_extension("log"), u64::MAX).unwrap_or_default();
        let Some(base) = stem.get(..20).and_then(|base| base.parse().ok()).map(Offset) else { continue };
        let (mut rest, mut end) = (&bytes[..], base);
        // A discard leaves a gap, but never at the end of a segment.
        while let Ok(Some((batch, behind))) = next_batch(rest)
            && batch.crc_is_valid()
            && end <= batch.base_offset
        {
            (rest, end) = (behind, batch.next_offset());
        }
        copies.push((base, end));
    }
    copies.sort_unstable();
    Ok(copies.into_iter().fold(from, |at, (base, end)| if base <= at { at.max(end) } else { at }))
}
