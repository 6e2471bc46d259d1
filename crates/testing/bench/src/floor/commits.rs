//! The floor for commits of offsets and for transactions: what no broker can avoid.
//!
//! One thread serves all connections. It reads what has arrived from everybody, writes all that has to survive a power
//! cut to one file, syncs that once, and answers. So it needs the fewest system calls and switches of threads.
//!
//! | request | what is done |
//! |---|---|
//! | OffsetCommit | store the request |
//! | Produce | check the CRC, write the batch to its partition |
//! | EndTxn | store the request and the marker, then write the marker to the partition of the transaction |
//!
//! There is no group, no coordinator and no state of a transaction, and a transaction has a single partition.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    net::TcpListener,
    os::{fd::AsRawFd, unix::fs::FileExt},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result};
use mio::{Events, Interest, Poll, Token, unix::SourceFd};
use parking_lot::Mutex;
use protocol::{
    ErrorCode, Writer,
    api::{ApiKey, write_response},
    messages::{
        end_txn::{EndTxnRequest, EndTxnResponse},
        find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse},
        init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
        offset_commit::{
            OffsetCommitRequest, OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
        },
        produce::ProduceRequest,
    },
    records::{BatchBuilder, Compression, ControlRecordType, RecordBatch, batch::NO_SEQUENCE},
    stored::{control::EndTxnMarker, prefixed},
    types::{ProducerEpoch, ProducerId, Timestamp},
};

use super::{Partition, SERVED, Server, opened, request, versions};
use crate::wire::{Connection, Target};

/// The size of the file for what has to survive a power cut. It is overwritten again and again, so that a sync writes
/// nothing but the data.
const JOURNAL_SIZE: u64 = 8 << 20;
/// A write begins and ends where a page does, so that nothing has to be read.
const PAGE: usize = 4096;
const LISTENER: Token = Token(usize::MAX);

struct Journal {
    file: File,
    end: u64,
    /// What is not written yet.
    bytes: Vec<u8>,
}

impl Journal {
    fn create(home: &Path) -> Result<Self> {
        let file = File::create(home.join("journal"))?;
        file.write_all_at(&vec![0; JOURNAL_SIZE as usize], 0)?;
        file.sync_all()?;
        Ok(Self { file, end: 0, bytes: Vec::new() })
    }

    fn sync(&mut self) -> Result<()> {
        self.bytes.resize(self.bytes.len().next_multiple_of(PAGE), 0);
        if self.end + self.bytes.len() as u64 > JOURNAL_SIZE {
            self.end = 0;
        }
        self.file.write_all_at(&self.bytes, self.end)?;
        self.file.sync_data()?;
        self.end += self.bytes.len() as u64;
        self.bytes.clear();
        Ok(())
    }
}

struct Committer {
    server: Server,
    journal: Journal,
    last_id: i64,
    /// The partition that each producer wrote to last.
    written: BTreeMap<ProducerId, Arc<Mutex<Partition>>>,
    /// Markers to be written once they are in the journal.
    markers: Vec<(Arc<Mutex<Partition>>, Vec<u8>)>,
}

/// Serves on a free loopback port, and prints it. Runs until killed.
pub(crate) fn serve(home: &Path) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    println!("{}", listener.local_addr()?);
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    poll.registry().register(&mut SourceFd(&listener.as_raw_fd()), LISTENER, Interest::READABLE)?;
    let mut committer = Committer {
        server: Server { home: home.to_owned(), topics: Mutex::default() },
        journal: Journal::create(home)?,
        last_id: 0,
        written: BTreeMap::new(),
        markers: Vec::new(),
    };
    let mut connections = Vec::<Option<Connection>>::new();
    let mut waiting = Vec::new();
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            polled => polled?,
        }
        for event in &events {
            if event.token() == LISTENER {
                while let Ok((stream, _)) = listener.accept() {
                    let connection = Connection::over(stream, Target::default())?;
                    connection.register(&poll, Token(connections.len()))?;
                    connections.push(Some(connection));
                }
                continue;
            }
            let Token(at) = event.token();
            let Some(connection) = &mut connections[at] else { continue };
            // A client that is gone may have closed or reset the connection.
            if !connection.read_arrived().unwrap_or(false) {
                connections[at] = None;
                continue;
            }
            while connection.has_frame() {
                let mut writer = Writer::new();
                if committer.answer(connection.receive()?, &mut writer)? {
                    waiting.push((at, writer.into_bytes()));
                } else {
                    connection.send_bytes(&writer.into_bytes())?;
                }
            }
        }
        if !waiting.is_empty() {
            committer.sync()?;
        }
        for (at, answer) in waiting.drain(..) {
            if let Some(connection) = &mut connections[at] {
                connection.send_bytes(&answer)?;
            }
        }
    }
}

impl Committer {
    /// Writes the response to a frame. Returns whether it has to wait for [`sync`](Self::sync).
    fn answer(&mut self, frame: &[u8], writer: &mut Writer) -> Result<bool> {
        let (mut reader, api, header) = opened(frame)?;
        let (version, id) = (header.api_version, header.correlation_id);
        match header.api_key {
            ApiKey::OFFSET_COMMIT => {
                let request = request::<OffsetCommitRequest<'_>>(&mut reader, version)?;
                self.journal.bytes.extend_from_slice(frame);
                write_response(writer, api, version, id, &committed(&request))?;
                return Ok(true);
            }
            ApiKey::END_TXN => {
                let request = request::<EndTxnRequest<'_>>(&mut reader, version)?;
                self.journal.bytes.extend_from_slice(frame);
                self.end(&request)?;
                let answer = EndTxnResponse {
                    producer_id: request.producer_id,
                    producer_epoch: ProducerEpoch(request.producer_epoch.0.wrapping_add(1).max(0)),
                    ..EndTxnResponse::default()
                };
                write_response(writer, api, version, id, &answer)?;
                return Ok(true);
            }
            ApiKey::PRODUCE => {
                let request = request::<ProduceRequest<'_>>(&mut reader, version)?;
                let answer = self.server.produce(&request)?;
                self.note(&request)?;
                write_response(writer, api, version, id, &answer)?;
            }
            ApiKey::INIT_PRODUCER_ID => {
                request::<InitProducerIdRequest<'_>>(&mut reader, version)?;
                self.last_id += 1;
                let answer = InitProducerIdResponse { producer_id: ProducerId(self.last_id), ..Default::default() };
                write_response(writer, api, version, id, &answer)?;
            }
            ApiKey::FIND_COORDINATOR => {
                let request = request::<FindCoordinatorRequest<'_>>(&mut reader, version)?;
                let coordinator = |key: &protocol::types::Str<'_>| Coordinator {
                    key: key.clone().into_owned(),
                    error_code: ErrorCode::NONE,
                    ..Coordinator::default()
                };
                let coordinators = request.coordinator_keys.iter().map(coordinator).collect();
                let answer = FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() };
                write_response(writer, api, version, id, &answer)?;
            }
            ApiKey::API_VERSIONS => {
                let ours = [ApiKey::OFFSET_COMMIT, ApiKey::END_TXN, ApiKey::INIT_PRODUCER_ID, ApiKey::FIND_COORDINATOR];
                write_response(writer, api, version, id, &versions(&[&SERVED[..], &ours].concat()))?;
            }
            _ => self.server.administer(&header, &mut reader, writer)?,
        }
        Ok(false)
    }

    /// Remembers where the producer of a batch wrote.
    fn note(&mut self, request: &ProduceRequest<'_>) -> Result<()> {
        let topic = request.topic_data.first().context("Produce without a topic")?;
        let data = topic.partition_data.first().context("Produce without a partition")?;
        let records = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        let producer = RecordBatch::new(records).context("Produce without a batch")?.producer_id;
        self.written.insert(producer, self.server.partition(topic.topic_id, data.index)?);
        Ok(())
    }

    /// Ends a transaction.
    fn end(&mut self, request: &EndTxnRequest<'_>) -> Result<()> {
        let partition = self.written.get(&request.producer_id).context("EndTxn without a transaction")?;
        let batch = BatchBuilder::new(Compression::NONE);
        let batch = batch.producer(request.producer_id, request.producer_epoch, NO_SEQUENCE);
        let mut batch = batch.transactional().control();
        let value = prefixed(0, &EndTxnMarker { coordinator_epoch: 0 }, 0)?;
        batch.append_control(Timestamp(0), ControlRecordType::Commit, &value);
        let marker = batch.build();
        self.journal.bytes.extend_from_slice(&marker);
        self.markers.push((Arc::clone(partition), marker));
        Ok(())
    }

    /// Makes everything durable that has gathered.
    fn sync(&mut self) -> Result<()> {
        self.journal.sync()?;
        for (partition, marker) in self.markers.drain(..) {
            partition.lock().append(&RecordBatch::new(&marker).context("a marker is a batch")?)?;
        }
        Ok(())
    }
}

fn committed(request: &OffsetCommitRequest<'_>) -> OffsetCommitResponse<'static> {
    let topics = request.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: topic.name.clone().into_owned(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: ErrorCode::NONE,
            })
            .collect(),
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}
