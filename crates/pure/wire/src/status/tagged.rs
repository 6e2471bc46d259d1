//! An encoding in which every field is a tagged field (KIP-482), so that it can grow without versions.
//!
//! The `Message` derive is limited to what Kafka's schemas can express: no enums with data, no optional numbers, no
//! owned strings. Using it would take a second copy of every status type, and conversions between the two.
//!
//! - A struct is a section of tagged fields. `None` is an absent field, and any other absent field is an error.
//! - An enum is the number of its variant as an unsigned varint, followed by such a section.
//! - A list or string is its length as an unsigned varint, followed by its items.

use crate::{
    Decode, DecodeError, Encode, ErrorCode, Reader, Writer,
    codec::{DecodeProblem, Format},
    types::{BrokerId, Offset},
};

const FORMAT: Format = Format { version: 0, flexible: true };

/// Ten times the longest list that a node sends. An item can take far more memory than the bytes that encode it.
pub(super) const ITEMS_MAX: usize = 50_000;

/// A value in this encoding. Each takes at least one byte.
pub(super) trait Value: Sized {
    fn write(&self, writer: &mut Writer);

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Whether a field with this value is written at all.
    fn is_present(&self) -> bool {
        true
    }

    /// The value of a field that was not sent; `None` if it is required.
    fn absent() -> Option<Self> {
        None
    }
}

macro_rules! fixed_width {
    ($($type:ty),*) => {$(
        impl Value for $type {
            fn write(&self, writer: &mut Writer) {
                self.encode(writer, FORMAT).expect("every number can be encoded");
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Self::decode(reader, FORMAT)
            }
        }
    )*};
}

fixed_width!(bool, i16, u16, i32, i64, f64, BrokerId, ErrorCode, Offset);

impl Value for u8 {
    fn write(&self, writer: &mut Writer) {
        writer.put(&[*self]);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(reader.take(1)?[0])
    }
}

impl Value for u64 {
    fn write(&self, writer: &mut Writer) {
        writer.varlong(*self as i64);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(reader.varlong()? as Self)
    }
}

impl Value for usize {
    fn write(&self, writer: &mut Writer) {
        (*self as u64).write(writer);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(u64::read(reader)?.try_into().unwrap_or(Self::MAX))
    }
}

impl Value for String {
    fn write(&self, writer: &mut Writer) {
        writer.unsigned_varint(self.len() as u32);
        writer.put(self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let length = reader.unsigned_varint()? as usize;
        Ok(Self::from_utf8_lossy(reader.take(length)?).into_owned())
    }
}

impl<T: Value> Value for Vec<T> {
    fn write(&self, writer: &mut Writer) {
        writer.unsigned_varint(self.len() as u32);
        self.iter().for_each(|item| item.write(writer));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        // The count comes from a peer, so nothing is allocated in advance.
        let (count, mut items) = (reader.unsigned_varint()?, Self::new());
        if count as usize > ITEMS_MAX {
            return Err(reader.error(DecodeProblem::Length { length: count.into(), remaining: reader.remaining() }));
        }
        for _ in 0..count {
            items.push(T::read(reader)?);
        }
        Ok(items)
    }
}

/// Only for fields, not for the items of a list.
impl<T: Value> Value for Option<T> {
    fn write(&self, writer: &mut Writer) {
        if let Some(value) = self {
            value.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        T::read(reader).map(Some)
    }

    fn is_present(&self) -> bool {
        self.is_some()
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

pub(super) fn write_field(writer: &mut Writer, tag: u32, value: &impl Value) {
    if value.is_present() {
        writer.unsigned_varint(tag);
        let start = writer.len();
        value.write(writer);
        writer.precede(start, |writer, size| writer.unsigned_varint(size as u32));
    }
}

/// Finds and decodes one field of the section at which `section` stands.
pub(super) fn read_field<T: Value>(section: &Reader<'_>, tag: u32, field: &'static str) -> Result<T, DecodeError> {
    let mut value = T::absent();
    section.clone().tagged_fields(|found, reader| {
        if found == tag {
            value = Some(T::read(reader)?);
        }
        Ok(())
    })?;
    value.ok_or_else(|| DecodeError { field, ..section.error(DecodeProblem::Null) })
}

/// Implements [`Value`] for structs, from the tag of each field. Omitting a field is a compile error.
macro_rules! structs {
    ($($name:ident $(<$item:ident>)? { $($tag:literal: $field:ident),* $(,)? })*) => {$(
        impl$(<$item: Value>)? Value for $name$(<$item>)? {
            fn write(&self, writer: &mut Writer) {
                writer.unsigned_varint(0 $(+ u32::from(self.$field.is_present()))*);
                $(write_field(writer, $tag, &self.$field);)*
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let value = Self { $($field: read_field(reader, $tag, stringify!($field))?),* };
                reader.skip_tagged_fields()?;
                Ok(value)
            }
        }
    )*};
}

/// The same for enums. Variants are numbered from 1, and any other number is decoded as `Unknown`.
macro_rules! enums {
    ($($name:ident { $($number:literal: $variant:ident $({ $($tag:literal: $field:ident),* })?),* $(,)? })*) => {$(
        impl Value for $name {
            fn write(&self, writer: &mut Writer) {
                match self {
                    $(Self::$variant $({ $($field),* })? => {
                        writer.unsigned_varint($number);
                        writer.unsigned_varint(0 $($(+ u32::from($field.is_present()))*)?);
                        $($(write_field(writer, $tag, $field);)*)?
                    })*
                    Self::Unknown => writer.put(&[0, 0]),
                }
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let value = match reader.unsigned_varint()? {
                    $($number => Self::$variant $({ $($field: read_field(reader, $tag, stringify!($field))?),* })?,)*
                    _ => Self::Unknown,
                };
                reader.skip_tagged_fields()?;
                Ok(value)
            }
        }
    )*};
}

pub(super) use {enums, structs};
