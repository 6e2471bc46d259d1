//! Reads and writes any message by its definition.
//!
//! This is the codec of all messages that are not `#[frequent]`. It takes a few times as long as generated code, and
//! copies strings and bytes, but it is compiled only once. For a frequent message it writes the same bytes, which a
//! test checks.

use super::{
    Decode, DecodeError, DecodeProblem, EncodeError, EncodeProblem, Format, Reader, Writer, fields, reader::Length,
};
use crate::{
    schema::{FieldSchema, Kind, Reflect, Scalar, Struct, Value},
    types::Uuid,
};

/// Decodes a struct into `value`, whose fields must all have their defaults.
///
/// # Errors
/// Malformed bytes.
pub fn read(value: &mut dyn Struct, reader: &mut Reader<'_>, format: Format) -> Result<(), DecodeError> {
    let schema = value.schema();
    let is_there = |field: &FieldSchema| field.versions.contains(format.version);
    for (i, field) in schema.fields.iter().enumerate() {
        if field.tag.is_none() && is_there(field) {
            read_field(value.field_mut(i), field, reader, format)?;
        }
    }
    if !format.flexible {
        return Ok(());
    }
    let read_tag = |tag, reader: &mut Reader<'_>| {
        let known = schema.fields.iter().position(|field| field.tag == Some(tag) && is_there(field));
        let Some(i) = known else { return Ok(()) };
        let (field, slot) = (&schema.fields[i], value.field_mut(i));
        // Here null is always a zero, even for a struct.
        if field.is_nullable(format.version) && reader.clone().take(1) == Ok(&[0]) {
            reader.take(1)?;
            set(slot, Scalar::Null);
            return Ok(());
        }
        read_field(slot, field, reader, format)
    };
    reader.tagged_fields(read_tag).map_err(|e| fields::named(e, schema.tags))
}

fn read_field(
    slot: &mut dyn Reflect,
    field: &FieldSchema,
    reader: &mut Reader<'_>,
    format: Format,
) -> Result<(), DecodeError> {
    let format = if field.flexible { format } else { format.inflexible() };
    read_value(slot, field.kind, field.is_nullable(format.version), reader, format)
        .map_err(|e| fields::named(e, field.label))
}

fn read_value(
    slot: &mut dyn Reflect,
    kind: Kind,
    is_nullable: bool,
    reader: &mut Reader<'_>,
    format: Format,
) -> Result<(), DecodeError> {
    let value = match kind {
        Kind::Struct(_) if is_nullable && i8::decode(reader, format)? < 0 => None,
        Kind::Struct(_) => return read(slot.struct_mut().expect("a struct is one"), reader, format),
        Kind::Array(element) => match reader.length(Length::Other, format)? {
            Some(count) => {
                let list = slot.list_mut().expect("an array is a list");
                list.clear();
                // As in the `Decode` of a vector: an element can be much larger in memory than encoded.
                list.reserve(count, reader.remaining() * 8);
                return (0..count).try_for_each(|_| read_value(list.push(), *element, false, reader, format));
            }
            None => None,
        },
        Kind::String => reader.nullable_bytes(Length::String, format)?.map(|bytes| Scalar::Bytes(bytes.to_vec())),
        Kind::Bytes | Kind::Records => {
            reader.nullable_bytes(Length::Other, format)?.map(|bytes| Scalar::Bytes(bytes.to_vec()))
        }
        Kind::Bool => Some(Scalar::Bool(bool::decode(reader, format)?)),
        Kind::Int8 => Some(Scalar::Int(i8::decode(reader, format)?.into())),
        Kind::Int16 => Some(Scalar::Int(i16::decode(reader, format)?.into())),
        Kind::Uint16 => Some(Scalar::Int(u16::decode(reader, format)?.into())),
        Kind::Int32 => Some(Scalar::Int(i32::decode(reader, format)?.into())),
        Kind::Uint32 => Some(Scalar::Int(u32::decode(reader, format)?.into())),
        Kind::Int64 => Some(Scalar::Int(i64::decode(reader, format)?)),
        Kind::Float64 => Some(Scalar::Float(f64::decode(reader, format)?)),
        Kind::Uuid => Some(Scalar::Uuid(Uuid::decode(reader, format)?)),
    };
    match value {
        Some(value) => set(slot, value),
        None if is_nullable => set(slot, Scalar::Null),
        None => return Err(reader.error(DecodeProblem::Null)),
    }
    Ok(())
}

fn set(slot: &mut dyn Reflect, value: Scalar) {
    slot.set(value).expect("a value of the field's own type");
}

/// Encodes a struct. It must not contain records that are elsewhere.
///
/// # Errors
/// The version does not support a value.
pub fn write(value: &dyn Struct, writer: &mut Writer, format: Format) -> Result<(), EncodeError> {
    let fields = value.schema().fields;
    let is_tagged = |i: usize, field: &FieldSchema| field.versions.contains(format.version) && !value.is_default(i);
    let mut tagged = 0;
    for (i, field) in fields.iter().enumerate() {
        if !field.versions.contains(format.version) {
            if !field.ignorable && !value.is_default(i) {
                let problem = EncodeProblem::NotInVersion { version: format.version };
                return Err(EncodeError { field: field.label, problem });
            }
        } else if field.tag.is_none() {
            write_field(value.field(i), field, writer, format)?;
        } else if is_tagged(i, field) {
            tagged += 1;
        }
    }
    if !format.flexible {
        return Ok(());
    }
    writer.unsigned_varint(tagged);
    // Tags have to rise, but may be in any order in the definition.
    let mut last = None;
    while tagged > 0 {
        let later = fields.iter().enumerate().filter_map(|(i, field)| Some((field.tag?, i, field)));
        let next = later.filter(|(tag, ..)| Some(*tag) > last).min_by_key(|(tag, ..)| *tag);
        let (tag, i, field) = next.expect("a field was counted");
        last = Some(tag);
        if is_tagged(i, field) {
            writer.tagged_field(tag, |writer| match value.field(i).get() {
                Value::Null if field.is_nullable(format.version) => {
                    writer.put(&[0]);
                    Ok(())
                }
                _ => write_field(value.field(i), field, writer, format),
            })?;
            tagged -= 1;
        }
    }
    Ok(())
}

fn write_field(
    value: &dyn Reflect,
    field: &FieldSchema,
    writer: &mut Writer,
    format: Format,
) -> Result<(), EncodeError> {
    let format = if field.flexible { format } else { format.inflexible() };
    let is_nullable = field.is_nullable(format.version);
    let written = match (value.get(), field.kind) {
        (Value::Null, _) if !is_nullable => Err(EncodeError { field: "", problem: EncodeProblem::Null }),
        (Value::Null, Kind::Struct(_)) => {
            writer.put(&(-1i8).to_be_bytes());
            Ok(())
        }
        (Value::Null, Kind::String) => {
            writer.null(Length::String, format);
            Ok(())
        }
        (Value::Null, _) => {
            writer.null(Length::Other, format);
            Ok(())
        }
        (value, kind) => {
            if is_nullable && matches!(kind, Kind::Struct(_)) {
                writer.put(&[1]);
            }
            write_value(&value, kind, writer, format)
        }
    };
    written.map_err(|e| if e.field.is_empty() { EncodeError { field: field.label, ..e } } else { e })
}

fn write_value(value: &Value<'_>, kind: Kind, writer: &mut Writer, format: Format) -> Result<(), EncodeError> {
    match (value, kind) {
        (Value::List(list), Kind::Array(element)) => {
            writer.length(list.len(), Length::Other, format)?;
            return (0..list.len()).try_for_each(|i| write_value(&list.item(i).get(), *element, writer, format));
        }
        (Value::Struct(value), _) => return value.write(writer, format),
        (Value::String(bytes), _) => {
            writer.length(bytes.len(), Length::String, format)?;
            writer.put(bytes);
        }
        (Value::Bytes(bytes), _) => {
            writer.length(bytes.len(), Length::Other, format)?;
            writer.put(bytes);
        }
        (Value::Bool(value), _) => writer.put(&[u8::from(*value)]),
        (Value::Float(value), _) => writer.put(&value.to_be_bytes()),
        (Value::Uuid(value), _) => writer.put(&value.0),
        // The value came from a field of this type, so nothing is cut off.
        (Value::Int(value), Kind::Int8) => writer.put(&(*value as i8).to_be_bytes()),
        (Value::Int(value), Kind::Int16 | Kind::Uint16) => writer.put(&(*value as i16).to_be_bytes()),
        (Value::Int(value), Kind::Int32 | Kind::Uint32) => writer.put(&(*value as i32).to_be_bytes()),
        (Value::Int(value), _) => writer.put(&value.to_be_bytes()),
        (Value::Null | Value::List(_), _) => unreachable!("an element is never null, and only an array is a list"),
    }
    Ok(())
}
