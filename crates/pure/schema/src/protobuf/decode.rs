//! Passes a record to a sink.
//!
//! A sink gets each field once and in the declared order, but a record may have them in any order and any number of
//! times. So each message is first split into items, on one stack for the whole record, which are then sorted.

use std::ops::Range;

use super::{
    descriptor::{Label, Type},
    known::{self, Known, Parts},
    types::{Field, MessageIn, Target},
    wire::{self, Fault, Value, Wire},
};
use crate::{DECODED_BYTES_MAX, Nested, Scalar, Sink, Undecodable, VALUE_DEPTH_MAX};

/// Two bytes can stand for a message with thousands of defaults, and a sink that skips them never gets full. In JSON,
/// this many fields would be too large.
const FIELDS_MAX: usize = DECODED_BYTES_MAX / 4;

type Decoded<T = ()> = Result<T, Undecodable>;

/// One occurrence of a field.
#[derive(Clone, Copy)]
struct Item<'a> {
    /// The index of the field, or of the first one of its oneof.
    slot: u32,
    field: u32,
    is_packed: bool,
    /// A later entry of its map has the same key.
    is_replaced: bool,
    value: Value<'a>,
}

impl<'a> Item<'a> {
    fn whole(value: Value<'a>) -> Self {
        Self { slot: 0, field: 0, is_packed: false, is_replaced: false, value }
    }
}

struct Decoder<'a, 's, S: ?Sized> {
    sink: &'s mut S,
    items: Vec<Item<'a>>,
    /// The keys of a map, each with the index of its item.
    keys: Vec<(Value<'a>, usize)>,
    text: String,
    depth: usize,
    fields_left: usize,
    lease: budget::Lease,
}

pub(super) fn record(message: MessageIn<'_>, bytes: &[u8], sink: &mut (impl Sink + ?Sized)) -> Decoded {
    // Allocators cache blocks of up to 1 KiB per thread.
    let mut items = Vec::with_capacity(16);
    items.push(Item::whole(Value { bits: 0, bytes }));
    Decoder {
        sink,
        items,
        keys: Vec::new(),
        text: String::new(),
        depth: 0,
        fields_left: FIELDS_MAX,
        lease: <_>::default(),
    }
    .message(message, 0..1)
}

#[cold]
fn malformed(message: MessageIn<'_>, field: Option<&Field>, fault: Fault) -> Undecodable {
    let field = field.map(|field| format!(".{}", field.name)).unwrap_or_default();
    Undecodable::Malformed(format!("{}{field}: {fault}", message.name.local()))
}

impl<'a, S: Sink + ?Sized> Decoder<'a, '_, S> {
    /// Pushes the fields of the message in these items, sorted by slot. Several items merge, as if they were one.
    fn split(&mut self, message: MessageIn<'_>, parts: Range<usize>) -> Decoded<Range<usize>> {
        let start = self.items.len();
        for part in parts {
            let mut input = self.items[part].value.bytes;
            while !input.is_empty() {
                let (number, wire, value) =
                    wire::read_field(&mut input).map_err(|fault| malformed(message, None, fault))?;
                let Some(index) = message.index_of(number) else { continue };
                let field = &message.fields[index];
                let is_packed = wire == Wire::Sized && field.is_repeated() && field.wire.is_number();
                // With another wire type, it is an unknown field.
                if wire == field.wire || is_packed {
                    let slot = field.oneof.map_or(index, |oneof| message.oneofs[oneof].fields.start) as u32;
                    if self.items.len() == self.items.capacity() {
                        // The list doubles, and sorting it or the keys of a map takes as much again.
                        self.lease.grow_to(4 * size_of_val(&self.items[..])).map_err(|_| Undecodable::TooLarge)?;
                    }
                    self.items.push(Item { slot, field: index as u32, is_packed, is_replaced: false, value });
                }
            }
        }
        let items = &mut self.items[start..];
        if !items.is_sorted_by_key(|item| item.slot) {
            items.sort_by_key(|item| item.slot);
        }
        Ok(start..self.items.len())
    }

    /// Takes the items of a slot from the front of `items`.
    fn take(&self, items: &mut Range<usize>, slot: usize) -> Range<usize> {
        let start = items.start;
        while items.start < items.end && self.items[items.start].slot as usize == slot {
            items.start += 1;
        }
        start..items.start
    }

    /// The member of a oneof that came last, and its items since any other member.
    fn chosen(&self, items: Range<usize>) -> Option<(usize, Range<usize>)> {
        let last = self.items[items.clone()].chunk_by(|a, b| a.field == b.field).next_back()?;
        Some((last[0].field as usize, items.end - last.len()..items.end))
    }

    fn last(&self, items: Range<usize>) -> Value<'a> {
        if items.is_empty() { Value::default() } else { self.items[items.end - 1].value }
    }

    fn begin(&mut self, nested: Nested) -> Decoded {
        self.depth += 1;
        if self.depth > VALUE_DEPTH_MAX { Err(Undecodable::TooDeep) } else { Ok(self.sink.begin(nested)?) }
    }

    fn end(&mut self, nested: Nested) -> Decoded {
        self.depth -= 1;
        Ok(self.sink.end(nested)?)
    }

    fn message(&mut self, message: MessageIn<'_>, parts: Range<usize>) -> Decoded {
        let items = self.split(message, parts)?;
        let start = items.start;
        match message.known {
            Some(Known::Wrapper) => self.field(message, &message.fields[0], items)?,
            Some(Known::Value) => match self.chosen(items) {
                Some((index, items)) => self.field(message, &message.fields[index], items)?,
                None => self.sink.scalar(Scalar::Null)?,
            },
            Some(known) if self.known(known, items.clone())? => {}
            _ => self.fields(message, items)?,
        }
        self.items.truncate(start);
        Ok(())
    }

    /// Passes on a message as a scalar, if it is a valid one.
    fn known(&mut self, known: Known, items: Range<usize>) -> Decoded<bool> {
        let (items, mut parts, mask) = (&self.items[items], Parts::default(), known == Known::FieldMask);
        items.iter().for_each(|item| parts[item.field as usize] = item.value);
        self.text.clear();
        let mask = mask.then(|| known::field_mask(items.iter().map(|item| item.value.bytes))).flatten();
        let Some(scalar) = mask.as_deref().map(Scalar::Text).or_else(|| known.scalar(&parts, &mut self.text)) else {
            return Ok(false);
        };
        self.sink.scalar(scalar)?;
        Ok(true)
    }

    fn fields(&mut self, message: MessageIn<'_>, mut items: Range<usize>) -> Decoded {
        self.begin(Nested::Record)?;
        let mut slot = 0;
        while let Some(mut field) = message.message.fields.get(slot) {
            self.fields_left = self.fields_left.checked_sub(1).ok_or(Undecodable::TooLarge)?;
            let mut own = self.take(&mut items, slot);
            slot += 1;
            if let Some(oneof) = field.oneof {
                slot = message.oneofs[oneof].fields.end;
                let Some((index, chosen)) = self.chosen(own) else { continue };
                (field, own) = (&message.message.fields[index], chosen);
            }
            if own.is_empty() && field.label == Label::Required {
                return Err(malformed(message, Some(field), "it is required, and missing"));
            }
            // Null would say that it is set.
            if own.is_empty() && field.has_presence && message.holds_null(field) {
                continue;
            }
            match self.sink.declared_field(&field.name, &field.key)? {
                true if own.is_empty() && field.has_presence => self.sink.scalar(Scalar::Null)?,
                true => self.field(message, field, own)?,
                false => {}
            }
        }
        self.end(Nested::Record)
    }

    /// Without items, the field has its default.
    #[inline(always)]
    fn field(&mut self, message: MessageIn<'_>, field: &Field, items: Range<usize>) -> Decoded {
        match message.target(field) {
            Target::Map(entry) => self.map(entry, items),
            _ if field.is_repeated() => self.list(message, field, items),
            Target::Message(inner) => self.message(inner, items),
            _ => self.scalar(message, field, self.last(items)),
        }
    }

    /// The most common types are inlined into the loop over a message's fields, because a call costs more than they do.
    #[inline(always)]
    fn scalar(&mut self, message: MessageIn<'_>, field: &Field, value: Value<'_>) -> Decoded {
        let scalar = match field.kind {
            Type::String => value.scalar(Type::String),
            Type::Int64 => value.scalar(Type::Int64),
            Type::Int32 => value.scalar(Type::Int32),
            _ => return self.other_scalar(message, field, value),
        };
        Ok(self.sink.scalar(scalar.map_err(|fault| malformed(message, Some(field), fault))?)?)
    }

    #[inline(never)]
    fn other_scalar(&mut self, message: MessageIn<'_>, field: &Field, value: Value<'_>) -> Decoded {
        let scalar = value.scalar(field.kind).map_err(|fault| malformed(message, Some(field), fault))?;
        Ok(self.sink.scalar(match message.target(field) {
            Target::Enum(symbols) if symbols.is_null => Scalar::Null,
            Target::Enum(symbols) => {
                symbols.by_number.get(&(value.bits as i32)).map_or(scalar, |name| Scalar::Text(name))
            }
            _ => scalar,
        })?)
    }

    #[inline(never)]
    fn list(&mut self, message: MessageIn<'_>, field: &Field, items: Range<usize>) -> Decoded {
        self.begin(Nested::List)?;
        for at in items {
            let Item { is_packed, mut value, .. } = self.items[at];
            match message.target(field) {
                Target::Message(inner) => self.message(inner, at..at + 1)?,
                _ if !is_packed => self.scalar(message, field, value)?,
                _ => {
                    while !value.bytes.is_empty() {
                        let one = wire::read_value(field.wire, &mut value.bytes);
                        self.scalar(message, field, one.map_err(|fault| malformed(message, Some(field), fault))?)?;
                    }
                }
            }
        }
        self.end(Nested::List)
    }

    #[inline(never)]
    fn map(&mut self, entry: MessageIn<'_>, items: Range<usize>) -> Decoded {
        if items.len() > 1 {
            self.mark_replaced(entry, items.clone())?;
        }
        self.begin(Nested::Map)?;
        for at in items {
            if self.items[at].is_replaced {
                continue;
            }
            let mut parts = self.split(entry, at..at + 1)?;
            let key = self.take(&mut parts, 0);
            if self.key(entry, self.last(key.clone()))? {
                self.field(entry, &entry.fields[1], parts)?;
            }
            self.items.truncate(key.start);
        }
        self.end(Nested::Map)
    }

    /// Returns whether the sink wants the value.
    fn key(&mut self, entry: MessageIn<'_>, key: Value<'_>) -> Decoded<bool> {
        let field = &entry.fields[0];
        let text = match key.scalar(field.kind).map_err(|fault| malformed(entry, Some(field), fault))? {
            Scalar::Text(text) => text,
            other => {
                self.text.clear();
                other.write(&mut self.text);
                &self.text
            }
        };
        Ok(self.sink.field(text)?)
    }

    fn mark_replaced(&mut self, entry: MessageIn<'_>, items: Range<usize>) -> Decoded {
        self.keys.clear();
        for at in items {
            let mut parts = self.split(entry, at..at + 1)?;
            let own = self.take(&mut parts, 0);
            let mut key = self.last(own.clone());
            // Bits that the type does not have make no other key.
            match entry.fields[0].kind {
                Type::Bool => key.bits = key.bits.min(1),
                Type::Int32 | Type::Uint32 | Type::Sint32 => key.bits &= u64::from(u32::MAX),
                _ => {}
            }
            self.keys.push((key, at));
            self.items.truncate(own.start);
        }
        self.keys.sort_unstable();
        for pair in self.keys.windows(2) {
            self.items[pair[0].1].is_replaced = pair[0].0 == pair[1].0;
        }
        Ok(())
    }
}
