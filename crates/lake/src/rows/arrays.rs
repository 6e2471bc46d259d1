//! Arrays that grow, and can take values back. Arrow's own builders cannot, and a record may fail after half of its
//! fields, or have a key twice.
//!
//! The arrays of a type and of all its parts are nodes in one list. A field gets its nulls only before its next value,
//! so a record costs no time for the fields that it lacks.

use std::sync::Arc;

use datafusion::arrow::{
    array::{
        ArrayData, ArrayRef, BinaryArray, BooleanArray, ListArray, MapArray, StringArray, StructArray, make_array,
    },
    buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer},
    datatypes::{ArrowNativeType, DataType},
    error::ArrowError,
};
use indexmap::IndexMap;

use super::columns::{Fields, Type};

/// The index of a node.
pub(super) type Id = usize;

pub(super) enum Data {
    Bool(Vec<bool>),
    I32(Vec<i32>),
    I64(Vec<i64>),
    I128(Vec<i128>),
    F32(Vec<f32>),
    F64(Vec<f64>),
    /// `ends` begins with 0.
    Bytes {
        ends: Vec<i32>,
        bytes: Vec<u8>,
    },
    List {
        ends: Vec<i32>,
        items: Id,
    },
    Map {
        ends: Vec<i32>,
        keys: Id,
        values: Id,
    },
    /// `None` for a field that nobody wants.
    Struct(IndexMap<String, Option<Id>, foldhash::fast::FixedState>),
}

pub(super) struct Node {
    pub(super) of: Type,
    /// As in a [`Widening`](super::columns::Widening).
    pub(super) path: Vec<String>,
    /// The memory of one value, without its text and its items.
    pub(super) width: usize,
    pub(super) is_valid: Vec<bool>,
    pub(super) data: Data,
}

#[derive(Default)]
pub(super) struct Arrays(pub(super) Vec<Node>);

impl Arrays {
    /// Adds the nodes of a type, and returns the outermost.
    pub(super) fn add(&mut self, of: &Type, path: &[String]) -> Id {
        let (width, data) = match of {
            Type::Struct(fields) => return self.add_struct(fields, path, &|_| true),
            Type::Bool => (1, Data::Bool(Vec::new())),
            Type::Int | Type::Date => (4, Data::I32(Vec::new())),
            Type::Long | Type::Time | Type::Timestamp { .. } => (8, Data::I64(Vec::new())),
            Type::Decimal { .. } => (16, Data::I128(Vec::new())),
            Type::Float => (4, Data::F32(Vec::new())),
            Type::Double => (8, Data::F64(Vec::new())),
            Type::Unknown | Type::Text | Type::Bytes | Type::Json => (4, Data::Bytes { ends: vec![0], bytes: vec![] }),
            Type::List(items) => (4, Data::List { ends: vec![0], items: self.add(items, path) }),
            Type::Map(values) => {
                (4, Data::Map { ends: vec![0], keys: self.add(&Type::Text, path), values: self.add(values, path) })
            }
        };
        self.0.push(Node { of: of.clone(), path: path.to_vec(), width: width + 1, is_valid: Vec::new(), data });
        self.0.len() - 1
    }

    pub(super) fn add_struct(&mut self, fields: &Fields, path: &[String], is_wanted: &dyn Fn(usize) -> bool) -> Id {
        let field = |(index, (name, of)): (usize, (&String, &Type))| {
            (name.clone(), is_wanted(index).then(|| self.add(of, &[path, std::slice::from_ref(name)].concat())))
        };
        let nodes = fields.iter().enumerate().map(field).collect::<IndexMap<_, _, _>>();
        let width = 1 + nodes.values().flatten().map(|field| self.0[*field].width).sum::<usize>();
        let (of, path) = (Type::Struct(fields.clone()), path.to_vec());
        self.0.push(Node { of, path, width, is_valid: Vec::new(), data: Data::Struct(nodes) });
        self.0.len() - 1
    }

    #[inline]
    pub(super) fn len(&self, id: Id) -> usize {
        self.0[id].is_valid.len()
    }

    /// Takes values back, or adds nulls.
    #[inline]
    pub(super) fn resize(&mut self, id: Id, len: usize) {
        if self.len(id) != len {
            self.change_len(id, len);
        }
    }

    fn change_len(&mut self, id: Id, len: usize) {
        let node = &mut self.0[id];
        let is_cut = len < node.is_valid.len();
        node.is_valid.resize(len, false);
        let resize = |ends: &mut Vec<i32>| {
            ends.resize(len + 1, ends[ends.len() - 1]);
            ends[len] as usize
        };
        let parts = match &mut node.data {
            Data::Bool(values) => return values.resize(len, false),
            Data::I32(values) => return values.resize(len, 0),
            Data::I64(values) => return values.resize(len, 0),
            Data::I128(values) => return values.resize(len, 0),
            Data::F32(values) => return values.resize(len, 0.0),
            Data::F64(values) => return values.resize(len, 0.0),
            Data::Bytes { ends, bytes } => return bytes.truncate(resize(ends)),
            Data::List { ends, .. } | Data::Map { ends, .. } if !is_cut => {
                resize(ends);
                return;
            }
            Data::Struct(_) if !is_cut => return,
            Data::List { ends, items } => vec![(*items, resize(ends))],
            Data::Map { ends, keys, values } => [*keys, *values].map(|part| (part, resize(ends))).into(),
            Data::Struct(fields) => fields.values().flatten().map(|field| (*field, len)).collect(),
        };
        for (part, len) in parts {
            self.resize(part, len.min(self.len(part)));
        }
    }

    /// Of the values from `first` on, keeps those that `is_kept` marks.
    pub(super) fn retain(&mut self, id: Id, first: usize, is_kept: &[bool]) {
        fn retain<T>(values: &mut Vec<T>, first: usize, is_kept: &[bool]) {
            let rest = values.split_off(first);
            values.extend(rest.into_iter().zip(is_kept).filter(|(_, is_kept)| **is_kept).map(|(value, _)| value));
        }
        // Returns the same arguments for the parts.
        let retain_ends = |ends: &mut Vec<i32>| {
            let (old, mut parts) = (ends.split_off(first + 1), Vec::new());
            let (start, mut previous) = (ends[first], ends[first]);
            for (end, is_kept) in old.into_iter().zip(is_kept) {
                let len = end - std::mem::replace(&mut previous, end);
                parts.extend(std::iter::repeat_n(*is_kept, len as usize));
                ends.extend(is_kept.then_some(ends[ends.len() - 1] + len));
            }
            (start as usize, parts)
        };
        self.resize(id, first + is_kept.len());
        let node = &mut self.0[id];
        retain(&mut node.is_valid, first, is_kept);
        let (parts, (first, is_kept)) = match &mut node.data {
            Data::Bool(values) => return retain(values, first, is_kept),
            Data::I32(values) => return retain(values, first, is_kept),
            Data::I64(values) => return retain(values, first, is_kept),
            Data::I128(values) => return retain(values, first, is_kept),
            Data::F32(values) => return retain(values, first, is_kept),
            Data::F64(values) => return retain(values, first, is_kept),
            Data::Bytes { ends, bytes } => {
                let (first, is_kept) = retain_ends(ends);
                return retain(bytes, first, &is_kept);
            }
            Data::List { ends, items } => (vec![*items], retain_ends(ends)),
            Data::Map { ends, keys, values } => (vec![*keys, *values], retain_ends(ends)),
            Data::Struct(fields) => (fields.values().flatten().copied().collect(), (first, is_kept.to_vec())),
        };
        parts.into_iter().for_each(|part| self.retain(part, first, &is_kept));
    }

    /// Returns the first `len` values of a node, which is then empty.
    pub(super) fn finish(&mut self, id: Id, len: usize) -> Result<ArrayRef, ArrowError> {
        self.resize(id, len);
        let node = &mut self.0[id];
        let data_type = node.of.arrow();
        let nulls = Some(NullBuffer::new(bits(&mut node.is_valid))).filter(|nulls| nulls.null_count() > 0);
        let offsets = |ends: &mut Vec<i32>| {
            let offsets = OffsetBuffer::new(buffer(ends).into());
            ends.push(0);
            (offsets[len] as usize, offsets)
        };
        let values = match (&mut node.data, data_type.clone()) {
            (Data::I32(values), _) => buffer(values),
            (Data::I64(values), _) => buffer(values),
            (Data::I128(values), _) => buffer(values),
            (Data::F32(values), _) => buffer(values),
            (Data::F64(values), _) => buffer(values),
            (Data::Bool(values), _) => return Ok(Arc::new(BooleanArray::new(bits(values), nulls))),
            (Data::Bytes { ends, bytes }, DataType::Binary) => {
                return Ok(Arc::new(BinaryArray::try_new(offsets(ends).1, buffer(bytes), nulls)?));
            }
            (Data::Bytes { ends, bytes }, _) => {
                return Ok(Arc::new(StringArray::try_new(offsets(ends).1, buffer(bytes), nulls)?));
            }
            (Data::List { ends, items }, DataType::List(field)) => {
                let ((count, offsets), items) = (offsets(ends), *items);
                return Ok(Arc::new(ListArray::try_new(field, offsets, self.finish(items, count)?, nulls)?));
            }
            (Data::Map { ends, keys, values }, DataType::Map(ref field, _))
                if let DataType::Struct(entry) = field.data_type() =>
            {
                let ((count, offsets), parts) = (offsets(ends), [*keys, *values]);
                let parts = parts.into_iter().map(|part| self.finish(part, count)).collect::<Result<_, _>>()?;
                let entries = StructArray::try_new(entry.clone(), parts, None)?;
                return Ok(Arc::new(MapArray::try_new(Arc::clone(field), offsets, entries, nulls, false)?));
            }
            (Data::Struct(_), DataType::Struct(fields)) => {
                let arrays = self.finish_fields(id, len)?.into_iter().flatten().collect();
                return Ok(Arc::new(StructArray::try_new_with_length(fields, arrays, nulls, len)?));
            }
            _ => unreachable!("`add` gives each type its data"),
        };
        Ok(make_array(ArrayData::builder(data_type).len(len).nulls(nulls).add_buffer(values).build()?))
    }

    /// The same for each field of a struct. Another type is its own only field.
    pub(super) fn finish_fields(&mut self, id: Id, len: usize) -> Result<Vec<Option<ArrayRef>>, ArrowError> {
        let node = &mut self.0[id];
        let Data::Struct(fields) = &node.data else { return Ok(vec![Some(self.finish(id, len)?)]) };
        let fields = fields.values().copied().collect::<Vec<_>>();
        node.is_valid.clear();
        fields.into_iter().map(|field| field.map(|field| self.finish(field, len)).transpose()).collect()
    }
}

fn bits(values: &mut Vec<bool>) -> BooleanBuffer {
    let bits = BooleanBuffer::collect_bool(values.len(), |index| values[index]);
    values.clear();
    bits
}

/// The engine counts the capacity of a buffer, so it gets none to spare.
fn buffer<T: ArrowNativeType>(values: &mut Vec<T>) -> Buffer {
    let mut full = std::mem::replace(values, Vec::with_capacity(values.len() + values.len() / 8));
    full.shrink_to_fit();
    Buffer::from_vec(full)
}
