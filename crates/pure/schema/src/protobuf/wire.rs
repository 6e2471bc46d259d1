//! The binary format: a message is a row of fields, each a number, a wire type and a value.

use super::descriptor::Type;
use crate::{Scalar, VALUE_DEPTH_MAX};

/// Why bytes are not a message.
pub(super) type Fault = &'static str;

const SHORT: Fault = "it ends inside a field";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wire {
    Varint = 0,
    Fixed64 = 1,
    Sized = 2,
    Group = 3,
    GroupEnd = 4,
    Fixed32 = 5,
}

impl Wire {
    pub(super) fn of(kind: Type) -> Self {
        match kind {
            Type::Double | Type::Fixed64 | Type::Sfixed64 => Self::Fixed64,
            Type::Float | Type::Fixed32 | Type::Sfixed32 => Self::Fixed32,
            Type::String | Type::Bytes | Type::Message => Self::Sized,
            Type::Group => Self::Group,
            _ => Self::Varint,
        }
    }

    /// Whether a list of such values can be packed into one field.
    pub(super) fn is_number(self) -> bool {
        matches!(self, Self::Varint | Self::Fixed64 | Self::Fixed32)
    }
}

/// A number has `bits`, and anything else `bytes`. The default is that of every type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Value<'a> {
    pub(super) bits: u64,
    pub(super) bytes: &'a [u8],
}

impl<'a> Value<'a> {
    /// Enums are numbers here, and messages are bytes.
    #[inline(always)]
    pub(super) fn scalar(self, kind: Type) -> Result<Scalar<'a>, Fault> {
        let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        let (bits, low) = (self.bits, self.bits as u32);
        Ok(match kind {
            Type::Double => Scalar::Double(f64::from_bits(bits)),
            Type::Float => Scalar::Float(f32::from_bits(low)),
            Type::Int64 | Type::Sfixed64 => Scalar::Long(bits as i64),
            Type::Uint64 | Type::Fixed64 => Scalar::UnsignedLong(bits),
            Type::Int32 | Type::Sfixed32 | Type::Enum => Scalar::Long((low as i32).into()),
            Type::Uint32 | Type::Fixed32 => Scalar::Long(low.into()),
            Type::Sint32 => Scalar::Long(unzigzag(low.into())),
            Type::Sint64 => Scalar::Long(unzigzag(bits)),
            Type::Bool => Scalar::Bool(bits != 0),
            Type::String => Scalar::Text(str::from_utf8(self.bytes).map_err(|_| "the string is not UTF-8")?),
            Type::Bytes | Type::Message | Type::Group => Scalar::Bytes(self.bytes),
        })
    }
}

/// Most tags and lengths take one byte.
#[inline(always)]
fn read_varint(input: &mut &[u8]) -> Result<u64, Fault> {
    if let [byte @ ..0x80, rest @ ..] = *input {
        *input = rest;
        return Ok(u64::from(*byte));
    }
    let mut bits = 0;
    for (at, byte) in input.iter().take(10).enumerate() {
        bits |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            *input = &input[at + 1..];
            return Ok(bits);
        }
    }
    Err(if input.len() < 10 { SHORT } else { "a number has more than ten bytes" })
}

#[inline(always)]
fn read_tag(input: &mut &[u8]) -> Result<(u32, Wire), Fault> {
    const WIRES: [Wire; 6] = [Wire::Varint, Wire::Fixed64, Wire::Sized, Wire::Group, Wire::GroupEnd, Wire::Fixed32];
    let tag = u32::try_from(read_varint(input)?).ok().filter(|tag| *tag >= 8).ok_or("a field has an invalid number")?;
    Ok((tag >> 3, *WIRES.get(tag as usize & 7).ok_or("a field has an invalid wire type")?))
}

/// Reads a value that is not a group.
#[inline(always)]
pub(super) fn read_value<'a>(wire: Wire, input: &mut &'a [u8]) -> Result<Value<'a>, Fault> {
    fn chunk<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Fault> {
        input.split_off(..N).and_then(|bytes| bytes.try_into().ok()).ok_or(SHORT)
    }
    let bits = match wire {
        Wire::Varint => read_varint(input)?,
        Wire::Fixed64 => u64::from_le_bytes(chunk(input)?),
        Wire::Fixed32 => u32::from_le_bytes(chunk(input)?).into(),
        Wire::Sized => {
            let length = usize::try_from(read_varint(input)?).map_err(|_| SHORT)?;
            return Ok(Value { bits: 0, bytes: input.split_off(..length).ok_or(SHORT)? });
        }
        Wire::Group | Wire::GroupEnd => return Err("a group ends that has not begun"),
    };
    Ok(Value { bits, bytes: &[] })
}

#[inline(always)]
pub(super) fn read_field<'a>(input: &mut &'a [u8]) -> Result<(u32, Wire, Value<'a>), Fault> {
    let (number, wire) = read_tag(input)?;
    if wire != Wire::Group {
        return Ok((number, wire, read_value(wire, input)?));
    }
    // With a copy, `input` can stay in registers.
    let mut rest = *input;
    let value = read_group(number, &mut rest)?;
    *input = rest;
    Ok((number, wire, value))
}

/// A group has no length, so its end can be found only by reading all that is in it.
fn read_group<'a>(number: u32, input: &mut &'a [u8]) -> Result<Value<'a>, Fault> {
    let (all, mut inner) = (*input, Vec::new());
    loop {
        let length = all.len() - input.len();
        match read_tag(input)? {
            (_, Wire::Group) if inner.len() == VALUE_DEPTH_MAX => return Err("its groups nest too deep"),
            (begun, Wire::Group) => inner.push(begun),
            (ended, Wire::GroupEnd) if inner.last() == Some(&ended) => _ = inner.pop(),
            (ended, Wire::GroupEnd) if inner.is_empty() && ended == number => {
                return Ok(Value { bits: 0, bytes: &all[..length] });
            }
            (_, wire) => _ = read_value(wire, input)?,
        }
    }
}

/// The fields of a message, up to its first fault.
pub(super) fn fields(mut bytes: &[u8]) -> impl Iterator<Item = (u32, Wire, Value<'_>)> {
    std::iter::from_fn(move || read_field(&mut bytes).ok())
}

/// The last value of a field.
pub(super) fn find(bytes: &[u8], number: u32) -> Option<Value<'_>> {
    fields(bytes).filter(|field| field.0 == number).last().map(|field| field.2)
}

fn write_varint(mut bits: u64, out: &mut Vec<u8>) {
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

pub(super) fn write_tag(number: u32, wire: Wire, out: &mut Vec<u8>) {
    write_varint(u64::from(number) << 3 | wire as u64, out);
}

pub(super) fn write_number(wire: Wire, bits: u64, out: &mut Vec<u8>) {
    match wire {
        Wire::Fixed64 => out.extend(bits.to_le_bytes()),
        Wire::Fixed32 => out.extend((bits as u32).to_le_bytes()),
        _ => write_varint(bits, out),
    }
}

pub(super) fn write_field(number: u32, wire: Wire, value: Value<'_>, out: &mut Vec<u8>) {
    write_tag(number, wire, out);
    let start = out.len();
    if wire.is_number() {
        return write_number(wire, value.bits, out);
    }
    out.extend(value.bytes);
    close(number, wire, start, out);
}

/// Ends a group or a sized value that began at `start`, right after its tag.
pub(super) fn close(number: u32, wire: Wire, start: usize, out: &mut Vec<u8>) {
    if wire == Wire::Group {
        return write_tag(number, Wire::GroupEnd, out);
    }
    let end = out.len();
    write_varint((end - start) as u64, out);
    let prefix = out.len() - end;
    out[start..].rotate_right(prefix);
}
