//! The floor: the least work that any broker must do, measured as cost per GiB.
//!
//! This server knows just enough of the Kafka protocol for the rows that move data. It checks the CRC of each batch,
//! assigns an offset, writes the batch to its partition's file and acknowledges it. It answers a fetch with a header
//! and a range of the file. It has no producer state, no index and no high watermark, and accepts one batch per
//! request. It runs as a separate process, so that we can measure its CPU time apart from the load generator's.
//!
//! - [`leader`]: the sockets, and who waits for whom.
//! - [`follower`]: a copy in another process.
//! - [`commits`]: another floor, for offsets and transactions.
//!
//! The cost of the floor depends on the machine and on the minute, so compare a broker only with a floor from the same
//! run.

pub(crate) mod commits;
pub(crate) mod follower;
pub(crate) mod leader;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{IoSlice, Write},
    net::TcpStream,
    ops::Range,
    path::PathBuf,
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use protocol::{
    Decode, Writer,
    api::{Api, ApiKey, Request, RequestHeader, write_response},
    codec::{self, Reader, Records},
    messages::{
        api_versions::{ApiVersion, ApiVersionsResponse},
        create_topics::{CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse},
        delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse},
        fetch::{FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData},
        list_offsets::{
            ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
        },
        produce::{PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse},
    },
    records::{
        RecordBatch,
        batch::{HEADER_PREFIX_SIZE, header_prefix},
    },
    types::{LeaderEpoch, Offset, Uuid},
};
use rustix::{fs::sendfile, io::pwritev};

/// We copy ranges up to this size into the response, because a system call of their own would cost more.
const COPY_MAX: usize = 64 << 10;
const SERVED: [ApiKey; 6] = [
    ApiKey::PRODUCE,
    ApiKey::FETCH,
    ApiKey::LIST_OFFSETS,
    ApiKey::API_VERSIONS,
    ApiKey::CREATE_TOPICS,
    ApiKey::DELETE_TOPICS,
];

#[derive(Debug)]
struct Partition {
    path: PathBuf,
    file: File,
    next: i64,
    size: u64,
    /// Base offset and position of each batch.
    batches: Vec<(i64, u64)>,
}

impl Partition {
    fn append(&mut self, batch: &RecordBatch<'_>) -> Result<i64> {
        ensure!(batch.crc_is_valid(), "a batch has the wrong CRC");
        let (base, bytes) = (self.next, batch.bytes());
        let placed = header_prefix(Offset(base), LeaderEpoch(0), bytes);
        let slices = [IoSlice::new(&placed), IoSlice::new(&bytes[HEADER_PREFIX_SIZE..])];
        ensure!(pwritev(&self.file, &slices, self.size)? == bytes.len(), "the disk is full");
        self.batches.push((base, self.size));
        self.size += bytes.len() as u64;
        self.next += i64::from(batch.last_offset_delta) + 1;
        Ok(base)
    }

    fn position(&self, offset: i64) -> u64 {
        self.batches.get(self.batches.partition_point(|(base, _)| *base < offset)).map_or(self.size, |(_, at)| *at)
    }
}

type Topics = BTreeMap<Uuid, (String, Vec<Arc<Mutex<Partition>>>)>;

#[derive(Debug)]
struct Server {
    home: PathBuf,
    topics: Mutex<Topics>,
}

/// The header of a request, its API, and what is left to read.
fn opened(frame: &[u8]) -> Result<(Reader<'_>, &'static Api, RequestHeader<'_>)> {
    let mut reader = Reader::new(frame);
    let mut header = RequestHeader::decode_start(&mut reader)?;
    let api = Api::of(header.api_key).context("unknown API")?;
    header.decode_rest(&mut reader, api.request_header_version(header.api_version))?;
    Ok((reader, api, header))
}

/// Writes the response to a frame into `writer`. Before we send a range of a file, we send what `writer` holds and
/// return it empty.
fn answer(server: &Server, stream: &TcpStream, mut writer: Writer, frame: &[u8]) -> Result<Writer> {
    let (mut reader, api, header) = opened(frame)?;
    let (version, id) = (header.api_version, header.correlation_id);
    match header.api_key {
        ApiKey::PRODUCE => {
            let answer = server.produce(&request::<ProduceRequest<'_>>(&mut reader, version)?)?;
            write_response(&mut writer, api, version, id, &answer)?;
        }
        ApiKey::FETCH => {
            let fetch = request::<FetchRequest<'_>>(&mut reader, version)?;
            return server
                .fetch(&fetch, stream, writer, |writer, answer| Ok(write_response(writer, api, version, id, answer)?));
        }
        ApiKey::API_VERSIONS => {
            write_response(&mut writer, api, version, id, &versions(&SERVED))?;
        }
        _ => server.administer(&header, &mut reader, &mut writer)?,
    }
    Ok(writer)
}

fn send_range(stream: &TcpStream, file: &File, mut range: Range<u64>) -> Result<()> {
    while !range.is_empty() {
        let left = (range.end - range.start) as usize;
        ensure!(sendfile(stream, file, Some(&mut range.start), left)? > 0, "the file is too short");
    }
    Ok(())
}

fn versions(served: &[ApiKey]) -> ApiVersionsResponse<'static> {
    let served = served.iter().filter_map(|key| Api::of(*key));
    let served = served.map(|api| ApiVersion { api_key: api.key.0, min_version: api.max, max_version: api.max });
    ApiVersionsResponse { api_keys: served.collect(), ..ApiVersionsResponse::default() }
}

fn request<'f, R: Request<'f> + Decode<'f>>(reader: &mut Reader<'f>, version: i16) -> Result<R> {
    Ok(codec::decode_from(reader, version)?)
}

fn list_offsets(request: &ListOffsetsRequest<'_>) -> ListOffsetsResponse<'static> {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| ListOffsetsPartitionResponse {
            partition_index: partition.partition_index,
            ..ListOffsetsPartitionResponse::default()
        });
        ListOffsetsTopicResponse { name: topic.name.clone().into_owned(), partitions: partitions.collect() }
    });
    ListOffsetsResponse { topics: topics.collect(), ..ListOffsetsResponse::default() }
}

impl Server {
    /// Answers what the load generator asks between its passes.
    fn administer(&self, header: &RequestHeader<'_>, reader: &mut Reader<'_>, writer: &mut Writer) -> Result<()> {
        let api = Api::of(header.api_key).context("unknown API")?;
        let (version, id) = (header.api_version, header.correlation_id);
        match header.api_key {
            ApiKey::LIST_OFFSETS => {
                let answer = list_offsets(&request::<ListOffsetsRequest<'_>>(reader, version)?);
                write_response(writer, api, version, id, &answer)?;
            }
            ApiKey::CREATE_TOPICS => {
                let answer = self.create(&request::<CreateTopicsRequest<'_>>(reader, version)?)?;
                write_response(writer, api, version, id, &answer)?;
            }
            ApiKey::DELETE_TOPICS => {
                let answer = self.delete(&request::<DeleteTopicsRequest<'_>>(reader, version)?)?;
                write_response(writer, api, version, id, &answer)?;
            }
            other => anyhow::bail!("{other} is not supported"),
        }
        Ok(())
    }

    fn partition(&self, topic: Uuid, index: i32) -> Result<Arc<Mutex<Partition>>> {
        let topics = self.topics.lock();
        let (_, partitions) = topics.get(&topic).context("unknown topic")?;
        Ok(Arc::clone(partitions.get(index as usize).context("unknown partition")?))
    }

    fn produce(&self, request: &ProduceRequest<'_>) -> Result<ProduceResponse<'static>> {
        let topic = request.topic_data.first().context("Produce without a topic")?;
        let data = topic.partition_data.first().context("Produce without a partition")?;
        let bytes = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        let batch = RecordBatch::new(bytes).context("Produce without a batch")?;
        let base_offset = Offset(self.partition(topic.topic_id, data.index)?.lock().append(&batch)?);
        let partition =
            PartitionProduceResponse { index: data.index, base_offset, ..PartitionProduceResponse::default() };
        let topic = TopicProduceResponse {
            topic_id: topic.topic_id,
            partition_responses: vec![partition],
            ..TopicProduceResponse::default()
        };
        Ok(ProduceResponse { responses: vec![topic], ..ProduceResponse::default() })
    }

    fn fetch(
        &self,
        request: &FetchRequest<'_>,
        mut stream: &TcpStream,
        mut writer: Writer,
        write: impl FnOnce(&mut Writer, &FetchResponse<'_>) -> Result<()>,
    ) -> Result<Writer> {
        let topic = request.topics.first().context("Fetch without a topic")?;
        let asked = topic.partitions.first().context("Fetch without a partition")?;
        let partition = self.partition(topic.topic_id, asked.partition)?;
        let partition = partition.lock();
        let position = partition.position(asked.fetch_offset.0);
        let length = (partition.size - position).min(asked.partition_max_bytes as u64) as usize;
        let (file, end) = (partition.file.try_clone()?, Offset(partition.next));
        drop(partition);
        let copied = length <= COPY_MAX;
        let mut bytes = Vec::new();
        let records = if copied {
            bytes.resize(length, 0);
            rustix::io::pread(&file, &mut bytes[..], position)?;
            Records::Bytes((&bytes[..]).into())
        } else {
            Records::Elsewhere(length)
        };
        let answer = PartitionData {
            partition_index: asked.partition,
            high_watermark: end,
            last_stable_offset: end,
            records: Some(records),
            ..PartitionData::default()
        };
        let topic = FetchableTopicResponse {
            topic_id: topic.topic_id,
            partitions: vec![answer],
            ..FetchableTopicResponse::default()
        };
        write(&mut writer, &FetchResponse { responses: vec![topic], ..FetchResponse::default() })?;
        if copied {
            return Ok(writer);
        }
        let (bytes, splices) = writer.into_parts();
        let at = splices.first().context("no place for the range")?.position;
        stream.write_all(&bytes[..at])?;
        send_range(stream, &file, position..position + length as u64)?;
        stream.write_all(&bytes[at..])?;
        Ok(Writer::new())
    }

    fn create(&self, request: &CreateTopicsRequest<'_>) -> Result<CreateTopicsResponse<'static>> {
        let mut answers = Vec::new();
        for topic in &request.topics {
            let mut topics = self.topics.lock();
            let number = topics.last_key_value().map_or(1, |(last, _)| u128::from_be_bytes(last.0) + 1);
            let partition = |index: i32| -> Result<_> {
                let path = self.home.join(format!("{number}-{index}.log"));
                let file = File::options().create_new(true).read(true).write(true).open(&path)?;
                Ok(Arc::new(Mutex::new(Partition { path, file, next: 0, size: 0, batches: Vec::new() })))
            };
            let count = topic.num_partitions.max(i32::try_from(topic.assignments.len())?);
            let partitions = (0..count).map(partition).collect::<Result<_>>()?;
            let topic_id = Uuid(number.to_be_bytes());
            topics.insert(topic_id, (topic.name.to_string(), partitions));
            let name = topic.name.clone().into_owned();
            answers.push(CreatableTopicResult { name, topic_id, ..CreatableTopicResult::default() });
        }
        Ok(CreateTopicsResponse { topics: answers, ..CreateTopicsResponse::default() })
    }

    fn delete(&self, request: &DeleteTopicsRequest<'_>) -> Result<DeleteTopicsResponse<'static>> {
        let mut answers = Vec::new();
        for topic in &request.topics {
            let name = topic.name.as_ref().context("DeleteTopics without a topic name")?.to_string();
            let mut topics = self.topics.lock();
            let id = topics.iter().find(|(_, (known, _))| *known == name).map(|(id, _)| *id);
            let (_, partitions) = id.and_then(|id| topics.remove(&id)).context("unknown topic")?;
            for partition in partitions {
                fs::remove_file(&partition.lock().path)?;
            }
            answers.push(DeletableTopicResult { name: Some(name.into()), ..DeletableTopicResult::default() });
        }
        Ok(DeleteTopicsResponse { responses: answers, ..DeleteTopicsResponse::default() })
    }
}
