//! From the binary encoding to the events of a [`Sink`].

use super::{
    Schema,
    types::{Kind, Ty},
    union::{Sort, Union},
};
use crate::{DECODED_BYTES_MAX, Full, Nested, Scalar, Sink, Undecodable, Unfit, VALUE_DEPTH_MAX};

/// Null and empty records take no bytes, so the length of a record does not bound its values. These two do.
const VALUES_FREE: usize = 1 << 20;
const VALUES_PER_BYTE: usize = 64;

impl Schema {
    pub(crate) fn decode<S: Sink + ?Sized>(&self, bytes: &[u8], sink: &mut S) -> Result<(), Undecodable> {
        value(self.root(), bytes, sink)
    }
}

#[inline]
pub(super) fn value<S: Sink + ?Sized>(ty: Ty<'_>, bytes: &[u8], sink: &mut S) -> Result<(), Undecodable> {
    let values_left = bytes.len().saturating_mul(VALUES_PER_BYTE).saturating_add(VALUES_FREE);
    let mut decoder = Decoder { input: Input(bytes), sink, values_left, text: String::new() };
    let decoded = decoder.value(ty, 0).and_then(|()| match decoder.input.0 {
        [] => Ok(()),
        _ => Err("the value ends before the record does".into()),
    });
    decoded.map_err(|fault| match *fault.0 {
        Cause::Malformed(unfit) => {
            let read = bytes.len() - decoder.input.0.len();
            Undecodable::Malformed(format!("{unfit}, after {read} of {} bytes", bytes.len()))
        }
        Cause::Limit(limit) => limit,
    })
}

/// Boxed, so that a result fits into registers.
pub(super) struct Fault(Box<Cause>);

enum Cause {
    Malformed(Unfit),
    Limit(Undecodable),
}

impl Fault {
    #[cold]
    fn limit(limit: Undecodable) -> Self {
        Self(Box::new(Cause::Limit(limit)))
    }

    #[cold]
    fn within(self, place: impl FnOnce(Unfit) -> Unfit) -> Self {
        match *self.0 {
            Cause::Malformed(unfit) => Self(Box::new(Cause::Malformed(place(unfit)))),
            Cause::Limit(limit) => Self::limit(limit),
        }
    }
}

impl From<&str> for Fault {
    #[cold]
    fn from(why: &str) -> Self {
        Self(Box::new(Cause::Malformed(Unfit::new(why))))
    }
}

impl From<Full> for Fault {
    fn from(full: Full) -> Self {
        Self::limit(full.into())
    }
}

const TOO_SHORT: &str = "the record ends before the value does";

/// The bytes that are left.
#[derive(Clone, Copy)]
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    #[inline(always)]
    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        let bits = match self.0 {
            [byte @ ..0x80, rest @ ..] => {
                self.0 = rest;
                u64::from(*byte)
            }
            _ => self.varint()?,
        };
        Ok((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
    }

    #[inline(always)]
    fn int(&mut self) -> Result<i64, Fault> {
        Ok(i32::try_from(self.long()?).map_err(|_| "an int has more than 32 bits")?.into())
    }

    fn varint(&mut self) -> Result<u64, Fault> {
        let mut bits = 0;
        for (index, byte) in self.0.iter().enumerate() {
            if index == 9 && *byte > 1 {
                return Err("a number has more than 64 bits".into());
            }
            bits |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(bits);
            }
        }
        Err(TOO_SHORT.into())
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        Ok(self.0.split_off(..length).ok_or(TOO_SHORT)?)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        Ok(self.take(N)?.try_into().map_err(|_| TOO_SHORT)?)
    }

    #[inline(always)]
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = usize::try_from(self.long()?).map_err(|_| "a length is negative")?;
        self.take(length)
    }

    #[inline(always)]
    fn text(&mut self) -> Result<&'a str, Fault> {
        Ok(str::from_utf8(self.bytes()?).map_err(|_| "a string is not UTF-8")?)
    }

    /// The place of a symbol or a branch. A negative one becomes one that nothing has.
    #[inline]
    fn index(&mut self) -> Result<usize, Fault> {
        Ok(usize::try_from(self.long()?).unwrap_or(usize::MAX))
    }

    #[inline(always)]
    fn branch<'s>(&mut self, ty: Ty<'s>, union: &Union) -> Result<(usize, Ty<'s>), Fault> {
        let index = self.index()?;
        let (_, id) = union.branches.get_index(index).ok_or("the union has no such branch")?;
        Ok((index, ty.part(*id)))
    }

    /// The items in the next block of an array or a map. After a negative count comes the block's size in bytes.
    #[inline]
    fn block(&mut self) -> Result<usize, Fault> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        let count = usize::try_from(count.unsigned_abs()).ok();
        count.filter(|count| *count <= DECODED_BYTES_MAX).ok_or_else(|| Fault::limit(Undecodable::TooLarge))
    }

    /// Reads nothing if the type has parts. `text` is room that the result may use.
    #[inline(always)]
    fn scalar<'s>(&mut self, ty: Ty<'s>, text: &'s mut String) -> Result<Option<Scalar<'s>>, Fault>
    where
        'a: 's,
    {
        let of_number = |number| ty.logical.map_or(Scalar::Long(number), |logical| logical.show_number(number));
        let of_bytes = |bytes, text| ty.logical.map_or(Scalar::Bytes(bytes), |logical| logical.show_bytes(bytes, text));
        Ok(Some(match ty.kind() {
            Kind::Null => Scalar::Null,
            Kind::Boolean => match self.array()? {
                [byte @ (0 | 1)] => Scalar::Bool(byte == 1),
                _ => return Err("a boolean is neither 0 nor 1".into()),
            },
            Kind::Int => of_number(self.int()?),
            Kind::Long => of_number(self.long()?),
            Kind::Float => Scalar::Float(f32::from_le_bytes(self.array()?)),
            Kind::Double => Scalar::Double(f64::from_le_bytes(self.array()?)),
            Kind::String => Scalar::Text(self.text()?),
            Kind::Bytes => of_bytes(self.bytes()?, text),
            Kind::Fixed(size) => of_bytes(self.take(*size)?, text),
            Kind::Enum(of) => Scalar::Text(of.symbols.get_index(self.index()?).ok_or("the enum has no such symbol")?),
            Kind::Record(_) | Kind::Array(_) | Kind::Map(_) | Kind::Union(_) => return Ok(None),
        }))
    }

    /// The key that an object has if it could pass for a wrapper.
    fn lone_key<'s>(mut self, ty: Ty<'s>) -> Option<&'s str>
    where
        'a: 's,
    {
        match ty.kind() {
            Kind::Record(record) if record.fields.len() == 1 => record.fields.keys().next().map(String::as_str),
            // Any first key: the others may only repeat it, and counting them would read the map twice.
            Kind::Map(_) if self.block().ok()? > 0 => self.text().ok(),
            _ => None,
        }
    }
}

struct Decoder<'a, S: ?Sized> {
    input: Input<'a>,
    sink: &'a mut S,
    values_left: usize,
    text: String,
}

impl<S: Sink + ?Sized> Decoder<'_, S> {
    /// The most common types are inlined into the loop over a record's fields, because a call costs more than they do.
    #[inline(always)]
    fn value(&mut self, ty: Ty<'_>, depth: usize) -> Result<(), Fault> {
        self.count()?;
        let ty = match ty.kind() {
            Kind::Union(union) if union.wraps => return self.wrappable(ty, union, depth),
            Kind::Union(union) => self.input.branch(ty, union)?.1,
            _ => ty,
        };
        let scalar = match (ty.kind(), &ty.logical) {
            (Kind::String, _) => Scalar::Text(self.input.text()?),
            (Kind::Long, None) => Scalar::Long(self.input.long()?),
            (Kind::Int, None) => Scalar::Long(self.input.int()?),
            (Kind::Record(_) | Kind::Array(_) | Kind::Map(_), _) => return self.parts(ty, depth),
            _ => return self.other(ty, depth),
        };
        Ok(self.sink.scalar(scalar)?)
    }

    #[inline(never)]
    fn other(&mut self, ty: Ty<'_>, depth: usize) -> Result<(), Fault> {
        match self.input.scalar(ty, &mut self.text)? {
            Some(scalar) => Ok(self.sink.scalar(scalar)?),
            None => self.parts(ty, depth),
        }
    }

    /// A value of a union that has several branches besides null.
    #[inline(never)]
    fn wrappable(&mut self, ty: Ty<'_>, union: &Union, depth: usize) -> Result<(), Fault> {
        let (index, ty) = self.input.branch(ty, union)?;
        let scalar = self.input.scalar(ty, &mut self.text)?;
        let is_wrapped = union.owner(scalar.as_ref().map_or_else(|| Sort::usual(&ty), Sort::of_scalar)) != Some(index)
            || self.input.lone_key(ty).is_some_and(|key| union.branches.contains_key(key));
        if !is_wrapped {
            return if let Some(scalar) = scalar { Ok(self.sink.scalar(scalar)?) } else { self.parts(ty, depth) };
        }
        let depth = deeper(depth)?;
        self.sink.begin(Nested::Record)?;
        match (scalar, self.sink.field(ty.name())?) {
            (Some(scalar), true) => self.sink.scalar(scalar)?,
            (Some(_), false) => {}
            (None, true) => self.parts(ty, depth)?,
            (None, false) => self.skip(ty, depth)?,
        }
        Ok(self.sink.end(Nested::Record)?)
    }

    fn parts(&mut self, ty: Ty<'_>, depth: usize) -> Result<(), Fault> {
        let depth = deeper(depth)?;
        let nested = match ty.kind() {
            Kind::Array(_) => Nested::List,
            Kind::Map(_) => Nested::Map,
            _ => Nested::Record,
        };
        self.sink.begin(nested)?;
        match ty.kind() {
            Kind::Record(record) => record.fields.iter().try_for_each(|(name, field)| {
                let is_wanted = self.sink.declared_field(name, &field.key)?;
                self.member(name, is_wanted, ty.part(field.ty), depth)
            })?,
            Kind::Array(items) => self.blocks(|this, index| {
                this.value(ty.part(*items), depth).map_err(|fault| fault.within(|unfit| unfit.in_item(index)))
            })?,
            Kind::Map(values) => self.blocks(|this, _| {
                let key = this.input.text()?;
                let is_wanted = this.sink.field(key)?;
                this.member(key, is_wanted, ty.part(*values), depth)
            })?,
            _ => {}
        }
        Ok(self.sink.end(nested)?)
    }

    #[inline(always)]
    fn member(&mut self, name: &str, is_wanted: bool, ty: Ty<'_>, depth: usize) -> Result<(), Fault> {
        let read = if is_wanted { self.value(ty, depth) } else { self.skip(ty, depth) };
        read.map_err(|fault| fault.within(|unfit| unfit.in_field(name)))
    }

    /// Checks only what it needs to find the end of the value.
    fn skip(&mut self, ty: Ty<'_>, depth: usize) -> Result<(), Fault> {
        self.count()?;
        match ty.kind() {
            Kind::Null => Ok(()),
            Kind::Int | Kind::Long | Kind::Enum(_) => self.input.long().map(drop),
            Kind::Bytes | Kind::String => self.input.bytes().map(drop),
            Kind::Boolean => self.input.take(1).map(drop),
            Kind::Float => self.input.take(4).map(drop),
            Kind::Double => self.input.take(8).map(drop),
            Kind::Fixed(size) => self.input.take(*size).map(drop),
            Kind::Union(union) => self.input.branch(ty, union).and_then(|(_, branch)| self.skip(branch, depth)),
            Kind::Record(record) => {
                let depth = deeper(depth)?;
                record.fields.values().try_for_each(|field| self.skip(ty.part(field.ty), depth))
            }
            Kind::Array(part) | Kind::Map(part) => {
                let (depth, has_keys) = (deeper(depth)?, matches!(ty.kind, Kind::Map(_)));
                self.blocks(|this, _| {
                    if has_keys {
                        this.input.bytes()?;
                    }
                    this.skip(ty.part(*part), depth)
                })
            }
        }
    }

    fn blocks(&mut self, mut item: impl FnMut(&mut Self, usize) -> Result<(), Fault>) -> Result<(), Fault> {
        let mut start = 0;
        while let count @ 1.. = self.input.block()? {
            for index in start..start + count {
                item(self, index)?;
            }
            start += count;
        }
        Ok(())
    }

    #[inline]
    fn count(&mut self) -> Result<(), Fault> {
        self.values_left = self.values_left.checked_sub(1).ok_or("the record has too many values for its size")?;
        Ok(())
    }
}

#[inline]
fn deeper(depth: usize) -> Result<usize, Fault> {
    if depth < VALUE_DEPTH_MAX { Ok(depth + 1) } else { Err(Fault::limit(Undecodable::TooDeep)) }
}
