//! A node's log directories on a simulated disk over several starts, batches to write, and everything that is visible.

use std::{path::Path, path::PathBuf, sync::Arc};

use protocol::{
    records::{BatchBuilder, Compression, ControlRecordType, RecordBatch, batch::patch_placement, next_batch},
    stored::control::EndTxnMarker,
    types::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition, Uuid},
};
use storage::{
    AppendError, AppendOrigin, Appended, Assigned, Holding, Log, LogConfig, LogDir, LogDirLimits, MetaProperties,
    OpenError, OpenWarning, StoppedLog, UnfinishedMove,
    disk::{Disk, FaultDisk},
    log_dir::format,
    settle_moves,
};

/// The log directories; most nodes use only the first.
pub(crate) const ROOTS: [&str; 2] = ["/data", "/other"];
pub(crate) const NOW: Timestamp = Timestamp(1_000_000);
pub(crate) const TOPIC_ID: Uuid = Uuid([7; 16]);

/// Random numbers from a seed (SplitMix64).
#[derive(Clone, Debug)]
pub(crate) struct Chance(pub(crate) u64);

impl Chance {
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % limit
    }
}

/// Appends batches like a leader that has asked the coordinator of their transactions. Batches after a marker are
/// appended with a separate call.
pub(crate) fn append_as_leader(
    log: &mut Log,
    batches: &[RecordBatch<'_>],
    epoch: LeaderEpoch,
) -> Vec<Result<Appended, AppendError>> {
    let mut outcomes = Vec::with_capacity(batches.len());
    for batches in batches.split_inclusive(|batch| batch.attributes.is_control()) {
        let is_data = |batch: &&RecordBatch<'_>| batch.attributes.is_transactional() && !batch.attributes.is_control();
        let begin = |first: &RecordBatch<'_>| {
            log.begin_transaction(first.producer_id, first.producer_epoch, first.base_sequence, false, NOW)
        };
        let guard = batches.iter().find(is_data).map(begin).and_then(Result::ok).flatten();
        outcomes.extend(log.append_as_leader(batches, AppendOrigin::Client(guard.as_ref()), epoch, NOW));
    }
    outcomes
}

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

pub(crate) struct Node {
    pub(crate) disk: FaultDisk,
    /// The last registered incarnation; 0 for none.
    registered: u8,
    /// The next incarnation.
    next: u8,
    /// The directories in use.
    pub(crate) dirs: Vec<LogDir>,
    /// The directory that contains the log.
    pub(crate) at: usize,
    /// The directory according to the metadata.
    pub(crate) assigned: Option<usize>,
    /// The unfinished moves that the last start found.
    pub(crate) unfinished: Vec<UnfinishedMove>,
}

impl Node {
    pub(crate) fn new(disk: &FaultDisk, dirs: usize) -> Self {
        for (at, root) in ROOTS.iter().enumerate().take(dirs) {
            let directory_id = Some(Uuid([9 + at as u8; 16]));
            let meta = MetaProperties { cluster_id: "c".into(), node_id: BrokerId(1), directory_id };
            format(disk, Path::new(root), &meta).unwrap();
        }
        disk.sync_dir(Path::new("/")).unwrap();
        Self { next: 1, ..Self::dead(disk.clone(), 0) }
    }

    /// The node that ran on `disk` and last registered as `registered`, ready to start again.
    pub(crate) fn dead(disk: FaultDisk, registered: u8) -> Self {
        Self { disk, registered, next: 200, dirs: Vec::new(), at: 0, assigned: None, unfinished: Vec::new() }
    }

    pub(crate) fn registered(&self) -> u8 {
        self.registered
    }

    pub(crate) fn open(&mut self, config: LogConfig) -> Result<(Log, Vec<OpenWarning>), String> {
        self.dirs.clear();
        let last = (self.registered > 0).then_some(Uuid([self.registered; 16]));
        let limits = LogDirLimits { open_files: 2, index_bytes: 1, ..LogDirLimits::default() };
        let incarnation = self.next;
        self.next += 1;
        for root in ROOTS.iter().map(Path::new).filter(|root| self.disk.list(root).is_ok()) {
            let dir = LogDir::open(Arc::new(self.disk.clone()), root, BrokerId(1), Some("c"), limits);
            let dir = dir.map_err(|error| error.to_string())?;
            let begun = match self.dirs.first() {
                None => dir.begin(last, Uuid([incarnation; 16])),
                Some(first) => dir.begin_beside(first),
            };
            begun.map_err(|error| error.to_string())?;
            self.dirs.push(dir);
        }
        self.registered = incarnation;
        let directory_id = self.assigned.map_or(Uuid::ZERO, |at| self.dirs[at].directory_id());
        let settled = settle_moves(&self.dirs.iter().collect::<Vec<_>>(), true, |_| {
            Some(Assigned { topic_id: TOPIC_ID, directory_id })
        });
        if !settled.stale.is_empty() {
            return Err("a copy of this very topic is called stale".into());
        }
        self.unfinished = settled.unfinished;
        let found: Vec<_> = (0..self.dirs.len())
            .filter(|at| self.dirs[*at].holding(&partition(), TOPIC_ID) != Holding::Nothing)
            .collect();
        if found.len() > 1 {
            return Err("the log is there twice".into());
        }
        // A log without records is created in the directory from the metadata, not in the target of an unfinished move.
        let is_going = |at: &usize| self.dirs[*at].has_future(&partition());
        let without_records = || self.assigned.or_else(|| (0..self.dirs.len()).find(|at| !is_going(at)));
        self.at = found.first().copied().or_else(without_records).unwrap_or(0);
        let dir = &self.dirs[self.at];
        let open = || dir.open_log(&partition(), TOPIC_ID, config, NOW);
        let opened = open().or_else(|error| match error {
            // A power cut came before the first sync.
            OpenError::OtherTopic { found: None } => {
                dir.set_aside(&partition(), Uuid([self.next; 16]))?;
                open()
            }
            other => Err(other),
        });
        opened.map_err(|error| error.to_string())
    }

    /// The directory that contains the log.
    pub(crate) fn dir(&self) -> &LogDir {
        &self.dirs[self.at]
    }

    /// Stops cleanly if the disk allows it; returns whether it did.
    pub(crate) fn stop(&mut self, mut log: Log) -> bool {
        log.stop().is_ok_and(|stopped| self.close(stopped, None).is_ok())
    }

    /// Like `stop`, for logs that have already stopped: the node's own, and a copy in the other directory.
    pub(crate) fn close(&mut self, log: StoppedLog, future: Option<StoppedLog>) -> Result<(), String> {
        let (mut log, mut future) = (Some(log), future);
        for (at, dir) in self.dirs.drain(..).enumerate() {
            let stopped = if at == self.at { log.take() } else { future.take() };
            dir.close(stopped.into_iter().collect(), 13).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn partition_dir(&self) -> PathBuf {
        Path::new(ROOTS[self.at]).join(partition().to_string())
    }

    /// The files in the partition's directory; empty if there is no directory.
    pub(crate) fn files(&self) -> Vec<String> {
        let entries = self.disk.list(&self.partition_dir()).unwrap_or_default();
        entries.into_iter().map(|entry| entry.name).collect()
    }
}

/// A batch that is in the log, or will be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) base: i64,
    pub(crate) next: i64,
    pub(crate) epoch: i32,
    /// Producer id, epoch and first sequence number.
    pub(crate) producer: Option<(i64, i16, i32)>,
    pub(crate) is_transactional: bool,
    /// For a marker, whether it commits.
    pub(crate) marker: Option<bool>,
    /// Key and value of each record; a tombstone has no value.
    pub(crate) records: Vec<(u8, Option<u32>)>,
    pub(crate) timestamp: i64,
    /// The encoded batch.
    pub(crate) bytes: Vec<u8>,
}

/// The content of a new batch.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) producer: Option<(i64, i16, i32)>,
    pub(crate) is_transactional: bool,
    pub(crate) records: Vec<(u8, Option<u32>)>,
}

impl Written {
    pub(crate) fn new(base: i64, epoch: i32, timestamp: i64, content: Content) -> Self {
        let mut builder = BatchBuilder::new(Compression::NONE);
        if let Some((id, producer_epoch, sequence)) = content.producer {
            builder = builder.producer(ProducerId(id), ProducerEpoch(producer_epoch), sequence);
        }
        if content.is_transactional {
            builder = builder.transactional();
        }
        for (key, value) in &content.records {
            let text = value.map(|value| format!("{value:0width$}", width = 8 + (value % 40) as usize));
            builder.append(Timestamp(timestamp), Some(&[*key]), text.as_deref().map(str::as_bytes), &[]);
        }
        let mut bytes = builder.build();
        patch_placement(&mut bytes, Offset(base), LeaderEpoch(epoch));
        let Content { producer, is_transactional, records } = content;
        let next = base + records.len() as i64;
        Self { base, next, epoch, producer, is_transactional, marker: None, records, timestamp, bytes }
    }

    pub(crate) fn marker(base: i64, epoch: i32, timestamp: i64, producer: (i64, i16), commit: bool) -> Self {
        let kind = if commit { ControlRecordType::Commit } else { ControlRecordType::Abort };
        let mut value = protocol::codec::Writer::over(vec![0, 0]);
        protocol::codec::encode(&EndTxnMarker::default(), &mut value, 0).unwrap();
        let (id, producer_epoch) = producer;
        let builder = BatchBuilder::new(Compression::NONE);
        let builder = builder.producer(ProducerId(id), ProducerEpoch(producer_epoch), -1);
        let mut builder = builder.transactional().control();
        builder.append_control(Timestamp(timestamp), kind, &value.into_bytes());
        let mut bytes = builder.build();
        patch_placement(&mut bytes, Offset(base), LeaderEpoch(epoch));
        Self {
            base,
            next: base + 1,
            epoch,
            producer: Some((id, producer_epoch, -1)),
            is_transactional: true,
            marker: Some(commit),
            records: Vec::new(),
            timestamp,
            bytes,
        }
    }

    pub(crate) fn batch(&self) -> RecordBatch<'_> {
        RecordBatch::new(&self.bytes).expect("it was built as one")
    }
}

/// A batch that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) base: i64,
    pub(crate) next: i64,
    pub(crate) epoch: i32,
    pub(crate) bytes: Vec<u8>,
}

/// What a log knows about a producer: epoch, open transaction, and the first sequence number and first offset of each
/// remembered batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Known {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    pub(crate) transaction_start: Option<i64>,
    pub(crate) batches: Vec<(i32, i64)>,
}

/// Everything that is visible of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) durable: i64,
    pub(crate) stable: i64,
    pub(crate) batches: Vec<Found>,
    pub(crate) epochs: Vec<(i32, i64)>,
    pub(crate) producers: Vec<Known>,
}

/// Reads a log from start to end, like a consumer.
pub(crate) fn see(log: &mut Log) -> Result<Seen, String> {
    let mut batches = Vec::new();
    let mut offset = log.start();
    loop {
        let read = log.read(offset, 400, log.end(), true).map_err(|error| format!("reading at {offset}: {error:?}"))?;
        let Some(read) = read else { break };
        let bytes = read.range.read().map_err(|error| error.to_string())?;
        let (mut rest, before) = (&bytes[..], offset);
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            if !batch.crc_is_valid() || batch.next_offset() <= offset {
                return Err(format!("a batch at {} that is no batch, or not the next", batch.base_offset));
            }
            batches.push(Found {
                base: batch.base_offset.0,
                next: batch.next_offset().0,
                epoch: batch.partition_leader_epoch.0,
                bytes: batch.bytes().to_vec(),
            });
            offset = batch.next_offset();
            rest = behind;
        }
        if offset == before {
            return Err(format!("what is read at {offset} is no batch"));
        }
    }
    let known = |(id, producer): (&ProducerId, &storage::producer_state::Producer)| Known {
        id: id.0,
        epoch: producer.epoch.0,
        transaction_start: producer.transaction_start.map(|start| start.0),
        batches: producer.batches().iter().map(|batch| (batch.first_sequence(), batch.first_offset().0)).collect(),
    };
    Ok(Seen {
        start: log.start().0,
        end: log.end().0,
        durable: log.durable().0,
        stable: log.last_stable_offset(log.end()).0,
        batches,
        epochs: log.epochs().entries().iter().map(|entry| (entry.epoch.0, entry.start.0)).collect(),
        producers: log.producers().producers().iter().map(known).collect(),
    })
}
