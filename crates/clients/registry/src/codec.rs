//! Decodes and encodes the keys and values of records with the schemas of a registry.

use std::{
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use budget::Exceeded;
use client::{consumer::ConsumedRecord, producer::NewRecord};
use protocol::sorted::SortedMap;
use schema::{
    Dialect, Format, Schema, Sink, Undecodable, Unfit,
    framing::{self, KEY_HEADER, SchemaId, VALUE_HEADER},
};

use crate::{
    ApiError, Client, Code,
    client::Stored,
    memory::{footprint, watched},
    state::Guid,
    subject,
};

mod filter;

pub use filter::{Filter, FilterError};

/// After so long, an id that was unknown is asked for again.
const UNKNOWN_FOR: Duration = Duration::from_secs(10);

/// How many ids are kept. Bytes that begin like an id by chance can name millions.
const IDS_MAX: usize = 10_000;

/// Under a memory budget, the schemas are dropped once they take this much, unless there are only two.
const SCHEMA_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    #[must_use]
    pub fn name(self) -> &'static str {
        if self == Self::Key { "key" } else { "value" }
    }

    /// The name of the header that may have its id.
    #[must_use]
    pub fn header(self) -> &'static [u8] {
        (if self == Self::Key { KEY_HEADER } else { VALUE_HEADER }).as_bytes()
    }

    #[must_use]
    pub fn of(self, record: &ConsumedRecord) -> Option<&[u8]> {
        if self == Self::Key { record.key.as_deref() } else { record.value.as_deref() }
    }
}

/// A key or value that names a schema.
#[derive(Clone, Copy, Debug)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// What follows the id in its header, if it is in one.
    in_header: Option<&'a [u8]>,
    bytes: &'a [u8],
}

impl<'a> Framed<'a> {
    fn of(record: &'a ConsumedRecord, part: Part) -> Option<Self> {
        let header = record.headers.iter().rfind(|(name, _)| name == part.header());
        Self::new(part.of(record)?, header.and_then(|(_, value)| value.as_deref()))
    }

    /// `header` is the value of the last [`Part::header`] of the record.
    #[must_use]
    pub fn new(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        match header.and_then(SchemaId::read) {
            Some((id, rest)) => Some(Self { id, in_header: Some(rest), bytes }),
            // No registry gives out the id 0, and small numbers of eight bytes begin with it.
            None => {
                let (id, bytes) = SchemaId::read(bytes).filter(|(id, _)| !matches!(id, SchemaId::Id(..=0)))?;
                Some(Self { id, in_header: None, bytes })
            }
        }
    }

    /// What its schema decodes. For Protobuf, `indexes` gets the path to the message; `None` if it has none.
    pub fn payload(&self, format: Format, indexes: &mut Vec<u32>) -> Option<&'a [u8]> {
        match (format, self.in_header) {
            (Format::Protobuf, None) => framing::read_indexes(self.bytes, indexes),
            (Format::Protobuf, Some(rest)) => {
                framing::read_indexes(if rest.is_empty() { &[0] } else { rest }, indexes).map(|_| self.bytes)
            }
            _ => Some(self.bytes),
        }
    }
}

/// The schema of a record.
#[derive(Clone, Debug)]
pub struct Known {
    pub stored: Stored,
    pub schema: Schema,
}

/// An id as people see it.
#[must_use]
pub fn shown(id: SchemaId) -> String {
    match id {
        SchemaId::Id(id) => id.to_string(),
        SchemaId::Guid(guid) => Guid(guid).to_string(),
    }
}

/// What has become of a key or value that names a schema.
#[derive(Debug)]
pub struct Decoded {
    pub id: SchemaId,
    /// Its schema, or why it cannot be decoded.
    pub result: Result<Rc<Known>, String>,
}

/// The same id may be another schema in the context of another topic.
type Name = (SchemaId, Part, Arc<str>);

/// Why a schema is not available.
#[derive(Debug)]
struct Failure {
    why: String,
    retry_at: Instant,
    memory: Option<Exceeded>,
}

#[derive(Debug)]
pub struct Decoder {
    client: Option<Client>,
    known: SortedMap<Name, Result<Rc<Known>, Failure>>,
    /// The last schema of a key and of a value. The next record usually has the same.
    last: [Option<(Name, Rc<Known>)>; 2],
    indexes: Vec<u32>,
    /// Covers the responses in `known`. The parsed schemas have leases of their own.
    lease: budget::Lease,
    parsed_bytes: usize,
}

impl Decoder {
    /// Without a registry, it knows no schema.
    #[must_use]
    pub fn new(client: Option<Client>) -> Self {
        Self {
            client,
            known: SortedMap::new(),
            last: [None, None],
            indexes: Vec::new(),
            lease: <_>::default(),
            parsed_bytes: 0,
        }
    }

    /// Makes a decoder on another thread, with copies of the prepared schemas. `None` if they are too many to copy.
    #[must_use]
    pub fn fork(&self) -> Option<impl FnOnce() -> Self + Send + use<>> {
        const SCHEMAS_MAX: usize = 64;
        const TEXT_BYTES_MAX: usize = 1 << 20;
        let prepared = || self.known.iter().filter_map(|(name, known)| Some((name, &**known.as_ref().ok()?)));
        if self.known.len() > SCHEMAS_MAX
            || prepared().map(|(_, it)| it.stored.text().len()).sum::<usize>() > TEXT_BYTES_MAX
        {
            return None;
        }
        let copies = prepared().map(|(name, known)| (name.clone(), known.clone())).collect::<Vec<_>>();
        Some(move || Self {
            known: copies.into_iter().map(|(name, known)| (name, Ok(Rc::new(known)))).collect(),
            ..Self::new(None)
        })
    }

    /// Gets the schemas that these records name.
    ///
    /// # Errors
    /// The registry has not said whether it has one. Those records, and perhaps others, cannot be decoded for now.
    pub async fn prepare(&mut self, records: &[ConsumedRecord]) -> Result<(), ApiError> {
        let now = Instant::now();
        let is_large = self.known.len() > Part::BOTH.len() && self.lease.bytes() + self.parsed_bytes > SCHEMA_BYTES_MAX;
        if self.known.len() > IDS_MAX || is_large {
            self.known.clear();
            (self.last, self.lease, self.parsed_bytes) = Default::default();
        }
        let mut failure = None::<ApiError>;
        for part in Part::BOTH {
            let mut last = None;
            for (record, id) in records.iter().filter_map(|one| Some((one, Framed::of(one, part)?.id))) {
                if last.replace((id, &record.topic)) == Some((id, &record.topic)) {
                    continue;
                }
                let name = (id, part, Arc::clone(&record.topic));
                if self.known.get(&name).is_none_or(|known| known.as_ref().is_err_and(|it| it.retry_at <= now)) {
                    let (known, memory) = match &failure {
                        None => watched(self.look_up(&name)).await,
                        Some(error) => (Err(error.clone()), None),
                    };
                    let is_answer = |error: &ApiError| error.is_absent() || error.code == Code::INVALID_SCHEMA;
                    failure = known.as_ref().err().filter(|error| !is_answer(error)).cloned();
                    let why = |error: ApiError| Failure {
                        why: error.message.trim_end_matches('.').to_owned(),
                        retry_at: if error.code == Code::BUSY { now } else { now + UNKNOWN_FOR },
                        memory,
                    };
                    self.known.insert(name, known.map_err(why));
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Whether [`Self::prepare`] lacked the memory for a schema of this record.
    #[must_use]
    pub fn memory_failure(&self, record: &ConsumedRecord) -> Option<Exceeded> {
        Part::BOTH.into_iter().find_map(|part| {
            let name = (Framed::of(record, part)?.id, part, Arc::clone(&record.topic));
            self.known.get(&name)?.as_ref().err()?.memory
        })
    }

    async fn look_up(&mut self, (id, part, topic): &Name) -> Result<Rc<Known>, ApiError> {
        let client = self.client.as_ref().ok_or_else(|| Code::NO_SCHEMA.because("Schemas are not shown here"))?;
        let stored = client.by_id(*id, &subject::of_topic(topic, *part == Part::Key)).await?;
        client.forget_references();
        let schema = client.parse(&stored).await?;
        self.lease.grow(footprint(&stored.0))?;
        self.parsed_bytes += schema.reserved_bytes() + client.referenced_bytes();
        Ok(Rc::new(Known { schema, stored }))
    }

    /// Passes a key or value to a sink, after [`Self::prepare`]. `None` if it names no schema.
    pub fn decode(&mut self, record: &ConsumedRecord, part: Part, sink: &mut dyn Sink) -> Option<Decoded> {
        self.decode_with(record, part, |schema, message, bytes| schema.decode(message, bytes, sink))
    }

    /// Appends it as plain JSON, or nothing.
    pub fn to_json(&mut self, record: &ConsumedRecord, part: Part, out: &mut String) -> Option<Decoded> {
        let length = out.len();
        let decoded =
            self.decode_with(record, part, |schema, message, bytes| schema.decode_to_json(message, bytes, out))?;
        if decoded.result.is_err() {
            out.truncate(length);
        }
        Some(decoded)
    }

    fn decode_with(
        &mut self,
        record: &ConsumedRecord,
        part: Part,
        decode: impl FnOnce(&Schema, &[u32], &[u8]) -> Result<(), Undecodable>,
    ) -> Option<Decoded> {
        let framed @ Framed { id, .. } = Framed::of(record, part)?;
        let known = match self.schema(id, part, &record.topic) {
            Ok(known) => known,
            Err(why) => return Some(Decoded { id, result: Err(why) }),
        };
        let bytes = framed.payload(known.schema.format(), &mut self.indexes);
        let (decoded, failure) = budget::watch(|| bytes.map(|bytes| decode(&known.schema, &self.indexes, bytes)));
        let result = match decoded {
            _ if let Some(error) = failure => Err(error.to_string()),
            Some(Ok(())) => Ok(known),
            Some(Err(why)) => Err(format!("it does not fit schema {}: {why}", shown(id))),
            None => Err(format!("its message index does not exist in schema {}", shown(id))),
        };
        Some(Decoded { id, result })
    }

    /// A prepared schema, or why it is not available.
    #[inline]
    fn schema(&mut self, id: SchemaId, part: Part, topic: &Arc<str>) -> Result<Rc<Known>, String> {
        if let Some(((last_id, _, last_topic), known)) = &self.last[part as usize]
            && *last_id == id
            && Arc::ptr_eq(last_topic, topic)
        {
            return Ok(Rc::clone(known));
        }
        let name = (id, part, Arc::clone(topic));
        let known = self.known.get(&name).ok_or("its schema was not fetched")?;
        let known = known.as_ref().map_err(|failure| failure.why.clone())?;
        self.last[part as usize] = Some((name, Rc::clone(known)));
        Ok(Rc::clone(known))
    }
}

/// Turns the JSON of a key or value into a record of a schema.
#[derive(Clone, Debug)]
pub struct Encoder {
    part: Part,
    schema: Schema,
    message: Vec<u32>,
    /// The id, and for Protobuf the indexes.
    frame: Vec<u8>,
    is_in_header: bool,
    dialect: Dialect,
}

impl Encoder {
    /// In a header, serializers expect the GUID.
    #[must_use]
    pub fn new(part: Part, Known { stored, schema }: Known, message: Vec<u32>, is_in_header: bool) -> Self {
        let mut frame = Vec::new();
        stored.guid().filter(|_| is_in_header).unwrap_or(SchemaId::Id(stored.id())).write(&mut frame);
        if schema.format() == Format::Protobuf {
            framing::write_indexes(&message, &mut frame);
        }
        Self { part, schema, message, frame, is_in_header, dialect: Dialect::Plain }
    }

    /// Makes it read Avro's own JSON in place of plain JSON. Returns `false` if its schema is not Avro.
    pub fn take_avro_json(&mut self) -> bool {
        let is_avro = self.schema.format() == Format::Avro;
        self.dialect = if is_avro { Dialect::Avro } else { Dialect::Plain };
        is_avro
    }

    /// Tells it that its plain JSON is made from CSV cells.
    pub fn take_csv(&mut self) {
        if self.dialect == Dialect::Plain {
            self.dialect = Dialect::Csv;
        }
    }

    #[must_use]
    pub fn part(&self) -> Part {
        self.part
    }

    /// The fields and types of the plain JSON that it accepts; `None` if it reads Avro's JSON encoding instead.
    #[must_use]
    pub fn shape(&self) -> Option<schema::Shape> {
        self.schema.shape(&self.message).filter(|_| self.dialect != Dialect::Avro)
    }

    /// Replaces its part of a record, unless that is null.
    ///
    /// # Errors
    /// It is not JSON, or does not fit the schema.
    pub fn encode(&self, record: &mut NewRecord) -> Result<(), Unfit> {
        let Some(bytes) = (if self.part == Part::Key { &mut record.key } else { &mut record.value }) else {
            return Ok(());
        };
        // Keys are typed without quotes. In Avro's JSON, that would turn the number 2 into the bytes of another
        // decimal.
        let is_bare = self.part == Part::Key && self.dialect == Dialect::Plain && !bytes.starts_with(b"\"");
        let not_text = |_| Unfit::new("not JSON: it is not UTF-8");
        let mut out = if self.is_in_header { Vec::new() } else { self.frame.clone() };
        let text = str::from_utf8(bytes).map_err(not_text)?;
        self.schema.encode_from(self.dialect, &self.message, text, &mut out).or_else(|unfit| {
            let mut quoted = String::new();
            schema::json::write_text(text, &mut quoted);
            let is_bare =
                is_bare && !(text.starts_with(['[', '{']) && serde_json::from_str::<serde_json::Value>(text).is_ok());
            if is_bare { self.schema.encode(&self.message, &quoted, &mut out).map_err(|_| unfit) } else { Err(unfit) }
        })?;
        *bytes = out;
        // An old header would count before the new id.
        record.headers.retain(|(name, _)| name != self.part.header());
        record.headers.extend(self.is_in_header.then(|| (self.part.header().to_vec(), Some(self.frame.clone()))));
        Ok(())
    }
}
