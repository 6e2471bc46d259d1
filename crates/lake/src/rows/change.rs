//! What a record does to a table that has one row for each key.
//!
//! The writer of keyed tables and the SQL schemas `latest` and `debezium` all use [`Classifier`], so they agree. The
//! result depends only on the record and its schemas, never on the columns of a table.

use registry::codec::Part;

use super::{
    Headers,
    columns::Type,
    debezium::AFTER,
    decode::{Decoder, Record, RowSink as _},
    event::{Details, Event, OLD_KEY_HEADER, Probe, RUN_ID_HEADER},
    keys,
};

/// How the records of a topic become rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    /// Each record is a row.
    #[default]
    Append,
    /// The last value of each key is a row.
    Upsert,
    /// The field `after` of the last change event of each key is a row.
    Debezium,
}

impl Mode {
    pub(crate) const ALL: [Self; 3] = [Self::Append, Self::Upsert, Self::Debezium];

    /// Its name in `--mode` and in the table property `milena.mode`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Upsert => "upsert",
            Self::Debezium => "debezium",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }

    pub(crate) fn is_keyed(self) -> bool {
        self != Self::Append
    }

    /// The type of a row, given the type of a whole value.
    pub(crate) fn row_type(self, value: Type) -> Type {
        match (self, value) {
            (Self::Debezium, Type::Struct(mut fields)) => {
                fields.swap_remove(AFTER).filter(|row| matches!(row, Type::Struct(_))).unwrap_or(Type::Unknown)
            }
            (Self::Debezium, _) => Type::Unknown,
            (_, value) => value,
        }
    }

    /// The identity of a record within its partition, or `None` if it has no key.
    ///
    /// Debezium changes the schema of a key when the primary key gets a wider type, so that mode leaves the schema out.
    pub(super) fn key<'a: 'b, 'b>(
        self,
        record: &Record<'a, impl Headers<'a>>,
        decoder: &mut Decoder,
        text: &'b mut String,
    ) -> Option<Key<'b>> {
        let bytes = record.key?;
        if self != Self::Debezium {
            return Some(Key { bytes, is_undecodable: false });
        }
        let is_decoded = decoder.decoded_key(record, text).is_some();
        let is_undecodable = !is_decoded && record.framed(Part::Key).is_some();
        Some(Key { bytes: self.normalized((!is_decoded).then_some(bytes), text), is_undecodable })
    }

    /// The form in which a key is compared. `undecoded` is `None` if the key has been decoded into `text`.
    pub(crate) fn normalized<'a>(self, undecoded: Option<&'a [u8]>, text: &'a mut String) -> &'a [u8] {
        if self == Self::Debezium
            && let Some(normalized) = keys::normalized(undecoded.unwrap_or(text.as_bytes()))
        {
            *text = normalized;
            return text.as_bytes();
        }
        undecoded.unwrap_or(text.as_bytes())
    }
}

pub(super) struct Key<'a> {
    /// What `kafka_key_bytes` stores.
    pub(super) bytes: &'a [u8],
    /// It names a schema that does not decode it, so it only matches keys with exactly the same bytes.
    pub(super) is_undecodable: bool,
}

/// The `kafka_error` of a row whose key cannot be decoded.
pub(crate) const UNDECODABLE_KEY: &str =
    "the key cannot be decoded with the schema that it names, so an older row of the same key may remain";

/// The effect of a record. A key is what `kafka_key_bytes` stores, and is unique within its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change<'a> {
    /// The row of this record replaces the row of the key. A value that cannot be decoded does so too, with
    /// `kafka_error`, because the old row is no longer current.
    Upsert(&'a [u8]),
    Delete(&'a [u8]),
    /// All earlier rows are deleted. Debezium sends one such event, without a key, to an arbitrary partition, so it
    /// can only be applied if the topic has a single partition.
    Truncate,
    /// The record has no key, or is not a change event.
    Skip,
}

/// The field `op` of a Debezium event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Upsert,
    Delete,
    Truncate,
    /// A logical decoding message, or no change event at all.
    Other,
}

impl Operation {
    pub(crate) const FIELD: &str = "op";

    pub(crate) fn parse(code: &str) -> Self {
        match code {
            "c" | "r" | "u" => Self::Upsert,
            "d" => Self::Delete,
            "t" => Self::Truncate,
            _ => Self::Other,
        }
    }

    fn on(self, key: Option<&[u8]>) -> Change<'_> {
        match (self, key) {
            (Self::Upsert, Some(key)) => Change::Upsert(key),
            (Self::Delete, Some(key)) => Change::Delete(key),
            (Self::Truncate, _) => Change::Truncate,
            _ => Change::Skip,
        }
    }
}

/// Classifies the records of a topic in a keyed mode.
#[derive(Debug)]
pub(crate) struct Classifier {
    mode: Mode,
    text: String,
    key_fields: String,
    details: Details,
}

impl Classifier {
    pub(crate) fn new(mode: Mode) -> Self {
        assert!(mode.is_keyed(), "in append mode, every record is a row");
        Self { mode, text: String::new(), key_fields: String::new(), details: Details::default() }
    }

    /// Whether [`Self::classify`] decodes this part of the record. If so, the decoder must know its schema first.
    #[inline]
    pub(crate) fn decodes<'a>(&self, record: &Record<'a, impl Headers<'a>>, part: Part) -> bool {
        self.mode == Mode::Debezium || part == Part::Value && record.value.is_some_and(may_be_null)
    }

    /// The effect of a record. The event is empty unless the mode is Debezium.
    #[inline]
    pub(crate) fn classify<'a: 'b, 'b>(
        &'b mut self,
        record: &Record<'a, impl Headers<'a>>,
        decoder: &mut Decoder,
    ) -> (Change<'b>, Event<'b>) {
        if self.mode == Mode::Upsert {
            return (self.operation(record, decoder).on(record.key), Event::default());
        }
        let operation = self.read_event(record, decoder);
        let key = self.mode.key(record, decoder, &mut self.text);
        let change = operation.on(key.as_ref().map(|key| key.bytes));
        let mut event = self.details.event();
        if let Some(snapshot) = &mut event.snapshot {
            let header = record.headers.clone().find(|it| it.key == RUN_ID_HEADER);
            snapshot.connector_run = header.and_then(|it| it.value).map(protocol::hash::murmur2);
        }
        if let (Change::Upsert(_) | Change::Delete(_), Some(key)) = (change, key) {
            event.is_key_undecodable = key.is_undecodable;
            event.key_fields = keys::field_names(key.bytes, &mut self.key_fields).then_some(&self.key_fields);
            event.has_old_key =
                operation == Operation::Upsert && record.headers.clone().any(|it| it.key == OLD_KEY_HEADER);
        }
        (change, event)
    }

    fn read_event<'a>(&mut self, record: &Record<'a, impl Headers<'a>>, decoder: &mut Decoder) -> Operation {
        let mut probe = Probe::with_details(&mut self.details);
        let operation = event_operation(record, decoder, &mut probe);
        if !probe.is_read {
            self.details.forget_snapshot();
        }
        operation
    }

    /// The effect of the value alone.
    pub(crate) fn operation<'a>(&self, record: &Record<'a, impl Headers<'a>>, decoder: &mut Decoder) -> Operation {
        match self.mode {
            Mode::Debezium => event_operation(record, decoder, &mut Probe::default()),
            _ if record.value.is_none() || is_json_null(record, decoder) => Operation::Delete,
            _ => Operation::Upsert,
        }
    }
}

fn event_operation<'a>(
    record: &Record<'a, impl Headers<'a>>,
    decoder: &mut Decoder,
    probe: &mut Probe<'_>,
) -> Operation {
    let Some(bytes) = record.value.filter(|_| !is_json_null(record, decoder)) else { return Operation::Delete };
    if decoder.value(bytes, record, probe).is_err() {
        probe.undo_row();
        Operation::Upsert
    } else if probe.is_null {
        Operation::Delete
    } else {
        probe.operation.unwrap_or(Operation::Other)
    }
}

const NULL: &[u8] = b"null";

/// Whether the value is JSON's `null`: bare, behind a schema ID, or as the payload of Connect's envelope.
pub(super) fn is_json_null<'a>(record: &Record<'a, impl Headers<'a>>, decoder: &mut Decoder) -> bool {
    let Some(bytes) = record.value.filter(|bytes| may_be_null(bytes)) else { return false };
    let mut probe = Probe::default();
    bytes.trim_ascii() == NULL
        || decoder.is_null_envelope(bytes)
        || decoder.value(bytes, record, &mut probe).is_ok() && probe.is_null
}

/// Rules out nearly all values by their first and last bytes, so that `upsert` rarely decodes anything.
#[inline]
fn may_be_null(bytes: &[u8]) -> bool {
    const PAYLOAD: &[u8] = b"\"payload\"";
    let bytes = bytes.trim_ascii();
    let Some(members) = bytes.strip_suffix(b"}") else { return bytes.ends_with(NULL) };
    let last_name =
        members.trim_ascii_end().strip_suffix(NULL).and_then(|rest| rest.trim_ascii_end().strip_suffix(b":"));
    last_name.is_some_and(|name| name.trim_ascii_end().ends_with(PAYLOAD))
        || members.strip_prefix(b"{").is_some_and(|first| first.trim_ascii_start().starts_with(PAYLOAD))
}

#[cfg(test)]
mod tests;
