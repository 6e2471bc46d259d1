//! Gives access to values whose type is only known at run time.
//!
//! Every type of a field implements [`Reflect`]: you can read it ([`Value`]), set it ([`Scalar`]), or access its parts
//! as a [`List`] or a [`Struct`]. An `Option` is either null or the value inside.

use std::borrow::Cow;

use super::{Kind, StructSchema};
use crate::{
    api::ApiKey,
    codec::{Bytes, EncodeError, Format, Records, Writer},
    error::ErrorCode,
    types::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Str, Timestamp, Uuid},
};

/// A type that a field can have, with Kafka's name for it.
pub trait Described {
    /// Kafka's name for it.
    const KIND: Kind;
}

/// A value to read.
pub enum Value<'s> {
    /// Null.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer of any size.
    Int(i64),
    /// A floating point number.
    Float(f64),
    /// An id.
    Uuid(Uuid),
    /// A string, which may or may not be UTF-8.
    String(&'s [u8]),
    /// Bytes, or records.
    Bytes(&'s [u8]),
    /// An array.
    List(&'s dyn List),
    /// A struct.
    Struct(&'s dyn Struct),
}

/// Compares everything inside. NaN is equal to itself.
impl PartialEq for Value<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Bool(left), Self::Bool(right)) => left == right,
            (Self::Int(left), Self::Int(right)) => left == right,
            (Self::Float(left), Self::Float(right)) => left.to_bits() == right.to_bits(),
            (Self::Uuid(left), Self::Uuid(right)) => left == right,
            (Self::String(left), Self::String(right)) | (Self::Bytes(left), Self::Bytes(right)) => left == right,
            (Self::List(left), Self::List(right)) => {
                left.len() == right.len() && (0..left.len()).all(|i| left.item(i).get() == right.item(i).get())
            }
            (Self::Struct(left), Self::Struct(right)) => {
                let count = left.schema().fields.len();
                count == right.schema().fields.len() && (0..count).all(|i| left.field(i).get() == right.field(i).get())
            }
            _ => false,
        }
    }
}

/// A value to set. Arrays and structs are changed through their parts instead.
#[derive(Clone, Debug, PartialEq)]
pub enum Scalar {
    /// Null.
    Null,
    /// A boolean.
    Bool(bool),
    /// An integer of any size.
    Int(i64),
    /// A floating point number.
    Float(f64),
    /// An id.
    Uuid(Uuid),
    /// A string, bytes or records.
    Bytes(Vec<u8>),
}

/// The value has another type, or is a number that does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the value does not fit the type of the field")]
pub struct Misfit;

/// A field, or part of one.
pub trait Reflect {
    /// Its value.
    fn get(&self) -> Value<'_>;

    /// Sets the value. An `Option` changes between null and a value as needed.
    ///
    /// # Errors
    /// The type cannot hold the value. Arrays and structs only accept null, if they can be null.
    fn set(&mut self, value: Scalar) -> Result<(), Misfit> {
        let _ = value;
        Err(Misfit)
    }

    /// The value as an array; an empty one if it was null. `None` for other types.
    fn list_mut(&mut self) -> Option<&mut dyn List> {
        None
    }

    /// The value as a struct, with all fields at their defaults if it was null. `None` for other types.
    fn struct_mut(&mut self) -> Option<&mut dyn Struct> {
        None
    }
}

/// An array.
pub trait List {
    /// The number of elements.
    fn len(&self) -> usize;

    /// Whether it has none.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The element at `index`, from 0.
    ///
    /// # Panics
    /// If `index` is out of range.
    fn item(&self, index: usize) -> &dyn Reflect;

    /// Appends an element with its default, and returns it.
    fn push(&mut self) -> &mut dyn Reflect;

    /// Makes room for `count` elements, but only for one more than fit into `bytes`.
    fn reserve(&mut self, count: usize, bytes: usize);

    /// Removes all elements.
    fn clear(&mut self);
}

/// A struct whose fields are accessed by their index in [`StructSchema::fields`].
pub trait Struct: Reflect {
    /// Its definition.
    fn schema(&self) -> &'static StructSchema;

    /// The field at `index`, from 0.
    ///
    /// # Panics
    /// If `index` is out of range.
    fn field(&self, index: usize) -> &dyn Reflect;

    /// The field at `index`, from 0, to change it.
    ///
    /// # Panics
    /// If `index` is out of range.
    fn field_mut(&mut self, index: usize) -> &mut dyn Reflect;

    /// Whether the field at `index` has its default. Only for a field that some versions lack, or a tagged one.
    fn is_default(&self, index: usize) -> bool {
        let _ = index;
        true
    }

    /// Encodes it, like `Encode`.
    ///
    /// # Errors
    /// The version does not support a value.
    fn write(&self, writer: &mut Writer, format: Format) -> Result<(), EncodeError>;
}

/// Called by the derived code if a field does not exist.
#[doc(hidden)]
#[cold]
pub fn no_field(index: usize) -> ! {
    panic!("the struct has no field {index}")
}

/// Implements both traits for a type with a single value, read with `$get` and created with `$set`.
macro_rules! scalar {
    ($($type:ty: $kind:ident, $self:ident => $get:expr, $pattern:pat => $set:expr;)*) => {$(
        impl Described for $type {
            const KIND: Kind = Kind::$kind;
        }

        impl Reflect for $type {
            fn get(&self) -> Value<'_> {
                let $self = self;
                $get
            }

            fn set(&mut self, value: Scalar) -> Result<(), Misfit> {
                *self = match value {
                    $pattern => $set,
                    _ => return Err(Misfit),
                };
                Ok(())
            }
        }
    )*};
}

/// The same for integers, and for our own types that contain one.
macro_rules! number {
    ($($type:ty: $inner:ty, $kind:ident, $self:ident => $get:expr, $make:expr;)*) => {
        scalar!($($type: $kind, $self => Value::Int(i64::from($get)),
            Scalar::Int(n) => $make(<$inner>::try_from(n).map_err(|_| Misfit)?);)*);
    };
}

number! {
    i8: i8, Int8, v => *v, std::convert::identity;
    i16: i16, Int16, v => *v, std::convert::identity;
    u16: u16, Uint16, v => *v, std::convert::identity;
    i32: i32, Int32, v => *v, std::convert::identity;
    u32: u32, Uint32, v => *v, std::convert::identity;
    i64: i64, Int64, v => *v, std::convert::identity;
    Offset: i64, Int64, v => v.0, Offset;
    ProducerId: i64, Int64, v => v.0, ProducerId;
    Timestamp: i64, Int64, v => v.0, Timestamp;
    LeaderEpoch: i32, Int32, v => v.0, LeaderEpoch;
    BrokerId: i32, Int32, v => v.0, BrokerId;
    ProducerEpoch: i16, Int16, v => v.0, ProducerEpoch;
    ErrorCode: i16, Int16, v => v.0, ErrorCode;
    ApiKey: i16, Int16, v => v.0, ApiKey;
}

scalar! {
    bool: Bool, v => Value::Bool(*v), Scalar::Bool(v) => v;
    f64: Float64, v => Value::Float(*v), Scalar::Float(v) => v;
    Uuid: Uuid, v => Value::Uuid(*v), Scalar::Uuid(v) => v;
    Str<'_>: String, v => Value::String(v.as_bytes()), Scalar::Bytes(v) => Str::from_vec(v);
    Bytes<'_>: Bytes, v => Value::Bytes(v), Scalar::Bytes(v) => Cow::Owned(v);
    Records<'_>: Records, v => Value::Bytes(v.as_bytes()), Scalar::Bytes(v) => Records::Bytes(Cow::Owned(v));
}

impl<T: Described> Described for Vec<T> {
    const KIND: Kind = Kind::Array(&T::KIND);
}

impl<T: Described> Described for Option<T> {
    const KIND: Kind = T::KIND;
}

impl<T: Reflect + Default> Reflect for Option<T> {
    fn get(&self) -> Value<'_> {
        self.as_ref().map_or(Value::Null, T::get)
    }

    fn set(&mut self, value: Scalar) -> Result<(), Misfit> {
        if value == Scalar::Null {
            *self = None;
            return Ok(());
        }
        self.get_or_insert_default().set(value)
    }

    fn list_mut(&mut self) -> Option<&mut dyn List> {
        self.get_or_insert_default().list_mut()
    }

    fn struct_mut(&mut self) -> Option<&mut dyn Struct> {
        self.get_or_insert_default().struct_mut()
    }
}

impl<T: Reflect + Default> Reflect for Vec<T> {
    fn get(&self) -> Value<'_> {
        Value::List(self)
    }

    fn list_mut(&mut self) -> Option<&mut dyn List> {
        Some(self)
    }
}

impl<T: Reflect + Default> List for Vec<T> {
    fn len(&self) -> usize {
        self.len()
    }

    fn item(&self, index: usize) -> &dyn Reflect {
        &self[index]
    }

    fn push(&mut self) -> &mut dyn Reflect {
        self.push(T::default());
        self.last_mut().expect("it was just pushed")
    }

    fn reserve(&mut self, count: usize, bytes: usize) {
        self.reserve_exact(count.min(1 + bytes / size_of::<T>().max(1)));
    }

    fn clear(&mut self) {
        self.clear();
    }
}
