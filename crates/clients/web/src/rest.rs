//! Records over HTTP, for programs without a Kafka client. It also takes what Confluent's REST Proxy v2 writes.

use std::time::Duration;

use budget::Exceeded;
use client::{
    admin::AdminError,
    consumer::{ConsumeError, Isolation},
    producer::{NewRecord, ProduceError},
};
use http::{Request, Response, Status};
use registry::{
    ApiError,
    codec::{Decoder, Encoder, Known, Part},
};
use schema::{framing::SchemaId, json::Node};
use serde_json::json;
use tools::{
    consume::Printer,
    writer::{Fate, Placed, rest_proxy, values_in},
};
use tools_common::{ErrorKind, schemas::SchemaError};

use crate::{console::schemas::register, memory, site::Visit, state::State};

mod lines;
mod reading;
mod writers;

pub(crate) use lines::Lines;
pub(crate) use reading::{Reading, Start};
pub(crate) use writers::{Writers, write};

const JSON: &str = "application/json";

/// How many records an answer has unless the request says otherwise, and at most.
const LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;

const VALUES_MAX: usize = 500_000;

/// The memory of a record besides its bytes, including its entry in the response.
const RECORD_BYTES: usize = 512;

/// A record is copied into a batch, and that into a Produce request.
const RECORD_COPIES: usize = 3;

const WAIT_MAX: Duration = Duration::from_secs(30);

/// Why a request has failed. The codes are those of Confluent's REST Proxy: the status, and two more digits.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: Status,
    detail: u32,
    pub(crate) message: String,
    /// The partition and offset at which a reader can continue after a record that is too large.
    resume: Option<(i32, i64)>,
}

impl Problem {
    fn new(status: Status, detail: u32, message: impl Into<String>) -> Self {
        Self { status, detail, message: message.into(), resume: None }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Status::UnprocessableContent, 3, message)
    }

    fn unavailable(message: &str) -> Self {
        Self::new(Status::ServiceUnavailable, 1, message)
    }

    fn no_partition(topic: &str, partition: i32) -> Self {
        Self::new(Status::NotFound, 2, format!("topic '{topic}' has no partition {partition}"))
    }

    fn of(error: impl Into<tools_common::Error>) -> Self {
        let error: tools_common::Error = error.into();
        let status = match error.kind() {
            ErrorKind::Denied | ErrorKind::NotFound => Status::of_error(error.http_status()),
            _ => Status::ServiceUnavailable,
        };
        Self::new(status, 1, error.to_string())
    }

    fn response(&self) -> Response {
        let mut json = json!({ "error_code": self.status as u32 * 100 + self.detail, "message": self.message });
        if let Some((partition, offset)) = self.resume {
            json["partition"] = json!(partition);
            json["next_offset"] = json!(offset);
        }
        Response::new(self.status, JSON, format!("{}\n", client::escape::controls(&json.to_string())))
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        Self::of(error)
    }
}

impl From<ConsumeError> for Problem {
    fn from(error: ConsumeError) -> Self {
        match &error {
            ConsumeError::Memory { partition, offset, error: cause } => {
                let resume = (*cause != Exceeded::Busy).then_some((partition.partition, offset.0 + 1));
                Self { message: error.to_string(), resume, ..(*cause).into() }
            }
            ConsumeError::OutOfRange { .. } => Self::new(Status::NotFound, 3, error.to_string()),
            _ => Self::of(error),
        }
    }
}

impl From<ProduceError> for Problem {
    fn from(error: ProduceError) -> Self {
        let error = tools_common::Error::from(error);
        match Status::of_error(error.http_status()) {
            Status::UnprocessableContent => Self::invalid(error.to_string()),
            // Without it on any topic, brokers reject the producer before it names one.
            Status::Forbidden => {
                Self::new(Status::Forbidden, 1, format!("{error}; producing requires WRITE on the topic"))
            }
            status => Self::new(status, 1, error.to_string()),
        }
    }
}

/// A record cannot be decoded, which is never the fault of the request.
impl From<SchemaError> for Problem {
    fn from(error: SchemaError) -> Self {
        let is_denied = matches!(&error, SchemaError::Api(error) if error.lacks_right());
        Self::new(if is_denied { Status::Forbidden } else { Status::ServiceUnavailable }, 1, error.to_string())
    }
}

impl From<Exceeded> for Problem {
    fn from(error: Exceeded) -> Self {
        let (status, why) = memory::rejection(error);
        Self::new(status, 1, why)
    }
}

impl From<ApiError> for Problem {
    fn from(error: ApiError) -> Self {
        match () {
            () if error.code == registry::Code::BUSY => Exceeded::Busy.into(),
            () if error.lacks_right() => Self::new(Status::Forbidden, 1, error.message),
            () if error.is_absent() => Self::new(Status::UnprocessableContent, 5, error.message),
            () => Self::new(Status::of_error(error.code.status()), 5, error.message),
        }
    }
}

pub(crate) fn refusal(status: Status, why: &str) -> Response {
    Problem::new(status, 1, why).response()
}

pub(crate) async fn answer(mut visit: Visit) -> Response {
    let (body, request) = (std::mem::take(&mut visit.body), &visit.request);
    let parts = request.path.trim_end_matches('/').split('/').skip(2).map(http::decoded_segment);
    let parts = parts.map(Option::unwrap_or_default).collect::<Vec<_>>();
    let (parts, is_post) = (parts.iter().map(String::as_str).collect::<Vec<_>>(), request.method() == "POST");
    let may_log_in = !visit.state.has_user() && visit.site.options.authority.is_some();
    let closed = if may_log_in && !visit.site.options.is_readonly { Status::Unauthorized } else { Status::Forbidden };
    let answer = match (is_post, &parts[..]) {
        (true, _) if let Some(why) = visit.why_no_changes() => Err(Problem::new(closed, 1, why)),
        (false, _) if let Some(why) = visit.why_no_records() => Err(Problem::new(closed, 1, why)),
        (true, [topic]) => post(&visit, topic, request.trimmed("partition"), body).await,
        (true, [topic, "partitions", partition]) => post(&visit, topic, partition, body).await,
        (false, [topic, "records"]) => get(&visit, topic).await,
        _ => Err(Problem::new(Status::NotFound, 0, "Use POST /topics/TOPIC, or GET /topics/TOPIC/records.")),
    };
    Response { keeps_connection: true, ..answer.unwrap_or_else(|problem| problem.response()) }
}

/// A misspelt parameter would write or read something else.
fn check_names(request: &Request, known: &[&str]) -> Result<(), Problem> {
    match request.query.iter().find(|(name, _)| !known.contains(&&**name)) {
        Some((name, _)) => Err(Problem::invalid(format!("Unknown parameter '{name}'; use {}.", known.join(", ")))),
        None => Ok(()),
    }
}

pub(crate) fn number<T: std::str::FromStr>(name: &str, text: &str) -> Result<Option<T>, Problem> {
    let parse = || text.parse().map_err(|_| Problem::invalid(format!("The {name} must be an integer.")));
    (!text.is_empty()).then(parse).transpose()
}

async fn get(Visit { state, request, arrived, .. }: &Visit, topic: &str) -> Result<Response, Problem> {
    check_names(request, &["partition", "offset", "limit", "wait", "decode"])?;
    let limit = number("limit", request.trimmed("limit"))?.unwrap_or(LIMIT);
    let wait = Some(request.trimmed("wait")).filter(|it| !it.is_empty()).unwrap_or("0");
    let wait = tools_common::units::duration(wait, Duration::from_secs(1)).ok().filter(|wait| *wait <= WAIT_MAX);
    let (Some(wait), 1..=LIMIT_MAX) = (wait, limit) else {
        let most = WAIT_MAX.as_secs();
        return Err(Problem::invalid(format!(
            "The limit must be between 1 and {LIMIT_MAX}, and wait must not exceed {most}s."
        )));
    };
    let (partition, start) =
        (number("partition", request.trimmed("partition"))?, Start::parse(request.trimmed("offset")));
    let (start, isolation) = (start.map_err(Problem::invalid)?, Isolation::ReadCommitted);
    // The request may have waited behind the user's other reads.
    let wait = wait.saturating_sub(arrived.elapsed());
    let reading = Reading { topic, partition, start, limit, wait, isolation };
    let mut printer = Printer::new(None, <_>::default(), None);
    if request.has("decode") && request.trimmed("decode") != "false" {
        printer.decode_with(Decoder::new(Some(registry(state)?)));
    }
    let mut lines = Lines::new(printer);
    state.reading(async |cluster| reading.read(cluster, async |records| lines.add(&records).await).await).await?;
    Ok(Response::new(Status::Ok, "application/x-ndjson", lines.into_text()))
}

fn registry(state: &State) -> Result<registry::Client, Problem> {
    let needed = metadata::config::server::Anonymous { schemas: true, ..state.options.anonymous };
    let why = || format!("Access to schemas is disabled. {} enables it.", (state.options.anonymous_setting)(needed));
    state.registry().ok_or_else(|| Problem::new(Status::Forbidden, 1, why()))
}

/// Encodes plain JSON with a version of the topic's subject.
pub(crate) async fn encoder(state: &State, topic: &str, part: Part, version: &str) -> Result<Encoder, Problem> {
    let subject = registry::subject::of_topic(topic, part == Part::Key);
    let encoder =
        tools_common::schemas::encoder(&registry(state)?, part, (topic, &subject, version), None, false).await;
    encoder.map_err(|error| match error {
        SchemaError::Api(error) if error.lacks_right() || error.code == registry::Code::BUSY => error.into(),
        error => Problem::new(Status::UnprocessableContent, 5, tools_common::error::message(&error)),
    })
}

/// Parsed JSON takes many times the memory of its text.
fn check_size(json: &[u8]) -> Result<(), Problem> {
    let why = || format!("A request can contain at most {VALUES_MAX} JSON values.");
    if json.len() > VALUES_MAX && values_in(json) > VALUES_MAX {
        Err(Problem::new(Status::ContentTooLarge, 1, why()))
    } else {
        Ok(())
    }
}

/// Encodes a record, and reserves memory for the result until it is written.
pub(crate) fn encode(encoders: &[Encoder], record: &mut NewRecord) -> Result<(), Problem> {
    for encoder in encoders {
        let (part, text) =
            (encoder.part().name(), if encoder.part() == Part::Key { &record.key } else { &record.value });
        check_size(text.as_deref().unwrap_or_default())?;
        let (encoded, failure) = budget::watch(|| encoder.encode(record));
        failure.map_or(Ok(()), Err)?;
        encoded.map_err(|unfit| Problem::invalid(format!("the {part} does not match its schema: {unfit}")))?;
    }
    let mut bytes = 0;
    for part in [&mut record.key, &mut record.value].into_iter().flatten() {
        part.shrink_to_fit();
        bytes += part.len();
    }
    Ok(budget::hold(RECORD_BYTES + RECORD_COPIES * bytes)?)
}

/// Writes one record. Returns its partition and offset.
pub(crate) async fn write_one(visit: &Visit, topic: &str, record: Placed) -> Result<(i32, Option<i64>), Problem> {
    let (fates, problem) = write(&visit.state, topic, vec![record]).await;
    let problem = || problem.unwrap_or_else(|| Problem::unavailable("no broker acknowledged the write"));
    match fates[..] {
        [Fate::Written { partition, offset }] => Ok((partition, offset.map(|offset| offset.0))),
        [Fate::NotWritten] => Err(problem()),
        _ => Err(Problem::new(
            Status::ServiceUnavailable,
            2,
            format!(
                "the record may or may not have been written: {}; a broker may be down, or a quota may be delaying \
                 this user",
                problem().message
            ),
        )),
    }
}

async fn post(visit: &Visit, topic: &str, partition: &str, body: Vec<u8>) -> Result<Response, Problem> {
    let (Visit { state, request, .. }, partition) = (visit, number("partition", partition)?);
    let kind = request.header("content-type").and_then(|kind| kind.split(';').next()).unwrap_or_default();
    if let Some(format) = kind.trim().to_ascii_lowercase().strip_prefix("application/vnd.kafka.") {
        check_names(request, &["partition"])?;
        return post_many(visit, topic, partition, format, &body).await;
    }
    check_names(request, &["key", "partition", "header", "schema", "key-schema"])?;
    let all = |name: &'static str| request.query.iter().filter(move |(own, _)| own == name).map(|(_, value)| value);
    if all("key").chain(all("header")).any(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
        return Err(Problem::invalid(
            "Keys and headers in the URL must be UTF-8. Use the binary format for other keys.",
        ));
    }
    let headers = all("header").map(|text| header(text)).collect();
    let key = all("key").next().map(|key| key.clone().into_bytes());
    let (mut record, mut encoders) = (NewRecord { key, value: Some(body), headers, timestamp: None }, Vec::new());
    for (name, part) in [("key-schema", Part::Key), ("schema", Part::Value)].into_iter().filter(|it| request.has(it.0))
    {
        encoders.push(encoder(state, topic, part, request.trimmed(name)).await?);
    }
    encode(&encoders, &mut record)?;
    let (partition, offset) = write_one(visit, topic, (partition, record)).await?;
    Ok(Response::new(Status::Ok, JSON, format!("{}\n", json!({ "partition": partition, "offset": offset }))))
}

/// Reads `name=value`. Without `=`, the value is null.
pub(crate) fn header(text: &str) -> (Vec<u8>, Option<Vec<u8>>) {
    text.split_once('=').map_or_else(|| (text.into(), None), |(name, value)| (name.into(), Some(value.into())))
}

async fn post_many(
    visit: &Visit,
    topic: &str,
    partition: Option<i32>,
    format: &str,
    body: &[u8],
) -> Result<Response, Problem> {
    let (is_binary, kind) = match format.strip_suffix("v2+json") {
        Some("binary." | "") => (true, None),
        Some("json.") => (false, None),
        Some("avro.") => (false, Some("AVRO")),
        Some("jsonschema.") => (false, Some("JSON")),
        Some("protobuf.") => (false, Some("PROTOBUF")),
        _ => {
            let why =
                "Use application/vnd.kafka.FORMAT.v2+json, where FORMAT is json, binary, avro, jsonschema or protobuf.";
            return Err(Problem::new(Status::UnsupportedMediaType, 0, why));
        }
    };
    check_size(body)?;
    let malformed = |why: String| Problem::new(Status::BadRequest, 0, format!("The body is not valid JSON: {why}"));
    let text = str::from_utf8(body).map_err(|error| malformed(error.to_string()))?;
    let copies = budget::reserve(2 * text.len())?;
    let (request, parsed) = budget::measure(|| rest_proxy::ProduceRequest::parse(text, is_binary))?;
    let request = request.map_err(|error| malformed(error.to_string()))?;
    let mut records = request.records.map_err(Problem::invalid)?;
    let (mut encoders, mut ids) = (Vec::new(), [None, None]);
    for (part, kind) in Part::BOTH.into_iter().zip([kind, kind]).filter_map(|(part, kind)| Some((part, kind?))) {
        let has = |(_, record): &Placed| if part == Part::Key { record.key.is_some() } else { record.value.is_some() };
        if records.iter().any(has) {
            let (id, encoder) = named_schema(visit, topic, &request.schemas, part, kind).await?;
            ids[part as usize] = Some(id);
            encoders.push(encoder);
        }
    }
    drop((request.schemas, parsed, copies));
    for (at, (own, record)) in records.iter_mut().enumerate() {
        *own = partition.or(*own);
        encode(&encoders, record).map_err(|it| Problem { message: format!("records[{at}]: {}", it.message), ..it })?;
    }
    drop(encoders);
    let (fates, problem) = write(&visit.state, topic, records).await;
    if let Some(problem) = problem.as_ref().filter(|_| fates.iter().all(|fate| *fate == Fate::NotWritten)) {
        return Err(problem.clone());
    }
    let text = rest_proxy::response(&fates, &problem.map(|problem| problem.message).unwrap_or_default(), ids);
    Ok(Response::new(Status::Ok, "application/vnd.kafka.v2+json", text))
}

/// The schema that a request names by its id, or brings along.
async fn named_schema(
    visit: &Visit,
    topic: &str,
    request: &Node,
    part: Part,
    kind: &str,
) -> Result<(i32, Encoder), Problem> {
    let (name, subject) = (part.name(), registry::subject::of_topic(topic, part == Part::Key));
    let id = request.get(&format!("{name}_schema_id")).and_then(Node::number).and_then(|id| id.parse().ok());
    let id = match (id, request.get(&format!("{name}_schema")).and_then(Node::text)) {
        (Some(id), _) => id,
        (None, Some(text)) => register(visit, &subject, &json!({ "schemaType": kind, "schema": text })).await?,
        (None, None) => {
            let why = format!("The request requires {name}_schema or {name}_schema_id.");
            return Err(Problem::new(Status::UnprocessableContent, part as u32 + 1, why));
        }
    };
    let client = registry(&visit.state)?;
    let stored = client.by_id(SchemaId::Id(id), &subject).await?;
    if stored.kind() != kind {
        return Err(Problem::invalid(format!("Schema {id} is {}, not {kind}.", stored.kind())));
    }
    let mut encoder = Encoder::new(part, Known { schema: client.parse(&stored).await?, stored }, vec![0], false);
    encoder.take_avro_json();
    Ok((id, encoder))
}
