//! The functions that the derived code calls once for each field. They exist to keep that code small.

use super::{Decode, DecodeError, Encode, EncodeError, EncodeProblem, Format, Reader, Writer};

/// Decodes a field. An error contains the field's name.
#[doc(hidden)]
pub fn read_field<'a, T: Decode<'a>>(
    reader: &mut Reader<'a>,
    format: Format,
    field: &'static str,
) -> Result<T, DecodeError> {
    T::decode(reader, format).map_err(|e| named(e, field))
}

/// The same for an `Option`; `nullable` says whether this version allows null.
#[doc(hidden)]
pub fn read_optional_field<'a, T: Decode<'a>>(
    reader: &mut Reader<'a>,
    format: Format,
    field: &'static str,
    nullable: bool,
) -> Result<Option<T>, DecodeError> {
    if nullable { T::decode_nullable(reader, format) } else { T::decode(reader, format).map(Some) }
        .map_err(|e| named(e, field))
}

/// The same for a tagged field. Here null is always a zero, even for a struct.
#[doc(hidden)]
pub fn read_optional_tag<'a, T: Decode<'a>>(
    reader: &mut Reader<'a>,
    format: Format,
    field: &'static str,
    nullable: bool,
) -> Result<Option<T>, DecodeError> {
    if nullable && reader.clone().take(1) == Ok(&[0]) {
        reader.take(1).map(|_| None)
    } else {
        read_optional_field(reader, format, field, nullable)
    }
}

/// Decodes the section of tagged fields; `known` decodes those that the struct has.
#[doc(hidden)]
pub fn read_tags<'a>(
    reader: &mut Reader<'a>,
    section: &'static str,
    known: impl FnMut(u32, &mut Reader<'a>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    reader.tagged_fields(known).map_err(|e| named(e, section))
}

/// The same for a struct without tagged fields.
#[doc(hidden)]
pub fn skip_tags(reader: &mut Reader<'_>, section: &'static str) -> Result<(), DecodeError> {
    reader.skip_tagged_fields().map_err(|e| named(e, section))
}

/// Handles a field that the version lacks; `is_default` says that nothing is lost.
#[doc(hidden)]
pub fn absent_field(is_default: bool, format: Format, field: &'static str) -> Result<(), EncodeError> {
    if is_default {
        return Ok(());
    }
    Err(EncodeError { field, problem: EncodeProblem::NotInVersion { version: format.version } })
}

#[cold]
pub(super) fn named(error: DecodeError, field: &'static str) -> DecodeError {
    if error.field.is_empty() { DecodeError { field, ..error } } else { error }
}

/// Encodes a field.
#[doc(hidden)]
pub fn write_field<T: Encode>(
    value: &T,
    writer: &mut Writer,
    format: Format,
    field: &'static str,
) -> Result<(), EncodeError> {
    value.encode(writer, format).map_err(|e| if e.field.is_empty() { EncodeError { field, ..e } } else { e })
}

/// The same for an `Option`; `nullable` says whether this version allows null.
#[doc(hidden)]
pub fn write_optional_field<T: Encode>(
    value: &Option<T>,
    writer: &mut Writer,
    format: Format,
    field: &'static str,
    nullable: bool,
) -> Result<(), EncodeError> {
    let written = match value {
        None if nullable => {
            T::encode_null(writer, format);
            Ok(())
        }
        None => Err(EncodeError { field, problem: EncodeProblem::Null }),
        Some(value) if nullable => value.encode_some(writer, format),
        Some(value) => value.encode(writer, format),
    };
    written.map_err(|e| if e.field.is_empty() { EncodeError { field, ..e } } else { e })
}

/// The same for a tagged field; see [`read_optional_tag`].
#[doc(hidden)]
pub fn write_optional_tag<T: Encode>(
    value: &Option<T>,
    writer: &mut Writer,
    format: Format,
    field: &'static str,
    nullable: bool,
) -> Result<(), EncodeError> {
    if nullable && value.is_none() {
        writer.put(&[0]);
        return Ok(());
    }
    write_optional_field(value, writer, format, field, nullable)
}
