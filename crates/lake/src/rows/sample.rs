//! Finds the columns of a topic from its schemas and from some of its records.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use registry::codec::Part;
use schema::{Format, Full, Nested, Scalar, Schema, Sink, framing::SchemaId};

use super::{
    Headers,
    change::Mode,
    columns::{DEPTH_MAX, FIELDS_MAX, Type},
    debezium::After,
    decode::{Decoder, Record, is_like_an_object, text_of},
    layout::Values,
    numbers,
};

/// An object inside a value with more different keys is a map, and becomes JSON text.
pub(crate) const KEYS_MAX: usize = 200;
/// How many places a sample keeps apart. Maps of maps would have no end.
const PLACES_MAX: usize = 100_000;

/// What one place of the values has held, and how often.
#[derive(Default)]
struct Place {
    booleans: u64,
    numbers: u64,
    texts: u64,
    lists: u64,
    objects: u64,
    number: Option<Type>,
    items: Option<usize>,
    fields: IndexMap<String, usize, foldhash::fast::FixedState>,
    has_more_keys: bool,
}

/// The places of JSON values. The first is the value itself.
struct Places {
    all: Vec<Place>,
    /// The lists and objects around the next value. `None` where nothing is kept.
    open: Vec<(Nested, Option<usize>)>,
    field: Option<usize>,
}

impl Places {
    fn add(&mut self) -> Option<usize> {
        (self.all.len() < PLACES_MAX && self.open.len() <= DEPTH_MAX).then(|| {
            self.all.push(Place::default());
            self.all.len() - 1
        })
    }

    fn next(&mut self) -> Option<usize> {
        match self.open.last() {
            None => Some(0),
            Some(&(Nested::List, list)) => {
                let list = list?;
                self.all[list].items = self.all[list].items.or_else(|| self.add());
                self.all[list].has_more_keys |= self.all[list].items.is_none();
                self.all[list].items
            }
            Some(_) => self.field,
        }
    }

    /// Among mixed kinds, the most frequent wins.
    fn type_of(&self, id: usize) -> Type {
        let place = &self.all[id];
        let most = [place.booleans, place.numbers, place.texts, place.lists, place.objects].into_iter().max();
        match most.unwrap_or(0) {
            0 => Type::Unknown,
            most if place.has_more_keys && id != 0 && (most == place.objects || most == place.lists) => Type::Json,
            most if most == place.objects => {
                Type::Struct(place.fields.iter().map(|(name, id)| (name.clone(), self.type_of(*id))).collect())
            }
            most if most == place.lists => {
                Type::List(Box::new(place.items.map_or(Type::Unknown, |id| self.type_of(id))))
            }
            most if most == place.numbers => place.number.clone().unwrap_or(Type::Long),
            most if most == place.texts => Type::Text,
            _ => Type::Bool,
        }
    }
}

impl Sink for Places {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        let Some(place) = self.next().map(|id| &mut self.all[id]) else { return Ok(()) };
        match value {
            Scalar::Bool(_) => place.booleans += 1,
            Scalar::Text(_) => place.texts += 1,
            Scalar::Number(text) => {
                place.numbers += 1;
                place.number = Some(place.number.take().unwrap_or(Type::Long).unite(numbers::type_of(text)));
            }
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        let id = self.next();
        if let Some(place) = id.map(|id| &mut self.all[id]) {
            *(if nested == Nested::List { &mut place.lists } else { &mut place.objects }) += 1;
        }
        self.open.push((nested, id));
        Ok(())
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        let Some(&(_, Some(id))) = self.open.last() else { return Ok(false) };
        self.field = self.all[id].fields.get(name).copied();
        if self.field.is_none() {
            let has_room = self.all[id].fields.len() < if id == 0 { FIELDS_MAX } else { KEYS_MAX };
            self.field = has_room.then(|| self.add()).flatten();
            self.all[id].fields.extend(self.field.map(|field| (name.to_owned(), field)));
            self.all[id].has_more_keys |= self.field.is_none();
        }
        Ok(self.field.is_some())
    }

    fn end(&mut self, _: Nested) -> Result<(), Full> {
        self.open.pop();
        Ok(())
    }
}

/// Takes the schemas and records of a topic.
pub(crate) struct Sample {
    /// The types of all schemas that are records, and of all others.
    records: Type,
    others: Type,
    seen: BTreeSet<(SchemaId, Vec<u32>)>,
    json: Places,
    decoded: u64,
    texts: u64,
    binaries: u64,
    has_json_schema: bool,
    mode: Mode,
}

impl Sample {
    /// `versions` are those of the subject of the values, the oldest first.
    pub(crate) fn new(versions: &[Schema]) -> Self {
        Self::for_mode(Mode::Append, versions)
    }

    /// In Debezium mode, it finds the fields of `after`.
    pub(crate) fn for_mode(mode: Mode, versions: &[Schema]) -> Self {
        let mut sample = Self {
            mode,
            records: Type::Unknown,
            others: Type::Unknown,
            seen: BTreeSet::new(),
            json: Places { all: vec![Place::default()], open: Vec::new(), field: None },
            decoded: 0,
            texts: 0,
            binaries: 0,
            has_json_schema: versions.last().is_some_and(|last| last.format() == Format::Json),
        };
        versions.iter().for_each(|schema| sample.declare(schema, &[0]));
        sample
    }

    fn declare(&mut self, schema: &Schema, message: &[u32]) {
        let Some(of) = schema.shape(message).as_ref().map(Type::of_shape) else { return };
        let united = if matches!(of, Type::Struct(_)) { &mut self.records } else { &mut self.others };
        *united = std::mem::replace(united, Type::Unknown).unite(of);
    }

    /// The decoder has to know the schema that the value names.
    pub(crate) fn push<'a>(&mut self, record: &Record<'a, impl Headers<'a>>, decoder: &mut Decoder) {
        let Some(bytes) = record.value else { return };
        let framed = record.framed(Part::Value);
        if let Some((id, Ok((schema, message, payload)))) = framed.map(|it| (it.id, decoder.open(Part::Value, it))) {
            if self.seen.len() < FIELDS_MAX && self.seen.insert((id, message.to_vec())) {
                self.declare(schema, message);
            }
            if schema.format() == Format::Json {
                self.push_json(payload);
            }
            self.decoded += 1;
        } else if self.push_json(bytes) || decoder.fits_last(bytes) {
            self.decoded += 1;
        } else if text_of(bytes).is_some() {
            self.texts += 1;
        } else {
            self.binaries += 1;
        }
    }

    /// Returns whether it is JSON that makes a row.
    fn push_json(&mut self, bytes: &[u8]) -> bool {
        // A damaged value must not add columns.
        let is_json = || schema::json::decode(bytes, &mut schema::Discard).is_ok();
        if is_like_an_object(bytes) {
            if self.mode == Mode::Debezium {
                let mut buffer = String::new();
                return is_json() && schema::json::decode(bytes, &mut After::new(&mut self.json, &mut buffer)).is_ok();
            }
            return is_json() && schema::json::decode(bytes, &mut self.json).is_ok();
        }
        self.has_json_schema && is_json()
    }

    /// Whether it has seen neither a schema nor a value.
    pub(crate) fn is_empty(&self) -> bool {
        self.decoded + self.texts + self.binaries == 0 && self.records == Type::Unknown && self.others == Type::Unknown
    }

    pub(crate) fn finish(self) -> Values {
        if self.decoded < self.texts + self.binaries && self.mode != Mode::Debezium {
            return if self.texts >= self.binaries { Values::Text } else { Values::Bytes };
        }
        let (records, others) = (self.mode.row_type(self.records), self.mode.row_type(self.others));
        let whole = match (records.complete(self.json.type_of(0)), others) {
            (Type::Unknown, Type::Unknown) => Type::Struct(IndexMap::default()),
            (Type::Unknown, other) | (other, _) => other,
        };
        Values::Decoded(whole.bounded())
    }
}
