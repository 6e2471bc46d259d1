//! The [`Shape`] of what the decoder passes on.

use super::{
    Schema,
    logical::Logical,
    types::{Kind, Record, Ty},
};
use crate::{Field, Shape, VALUE_DEPTH_MAX, shape::FIELDS_MAX};

impl Schema {
    pub(crate) fn shape(&self) -> Shape {
        Shaper { open: Vec::new(), fields_left: FIELDS_MAX }.any(self.root())
    }
}

struct Shaper<'a> {
    /// The types around the current one.
    open: Vec<Ty<'a>>,
    fields_left: usize,
}

impl<'a> Shaper<'a> {
    fn any(&mut self, ty: Ty<'a>) -> Shape {
        let not_null = only(ty.branches().filter(|branch| !matches!(branch.kind, Kind::Null)));
        let Some(ty) = not_null.or_else(|| only(ty.branches())) else { return Shape::Any };
        if self.open.len() == VALUE_DEPTH_MAX || self.open.contains(&ty) {
            return Shape::Any;
        }
        self.open.push(ty);
        let shape = match (ty.kind(), ty.logical) {
            (_, Some(Logical::Decimal { precision, scale })) => Shape::Decimal { precision, scale },
            // Each of its values has its own scale.
            (_, Some(Logical::BigDecimal)) | (Kind::Union(_), _) => Shape::Any,
            (_, Some(Logical::Uuid | Logical::Duration)) | (Kind::String | Kind::Enum(_), _) => Shape::Text,
            (_, Some(Logical::Date)) => Shape::Date,
            (_, Some(Logical::Time { .. })) => Shape::Time,
            (_, Some(Logical::Timestamp { is_local, .. })) => Shape::Timestamp { is_local },
            (Kind::Null, _) => Shape::Null,
            (Kind::Boolean, _) => Shape::Bool,
            (Kind::Int, _) => Shape::Int,
            (Kind::Long, _) => Shape::Long,
            (Kind::Float, _) => Shape::Float,
            (Kind::Double, _) => Shape::Double,
            (Kind::Bytes | Kind::Fixed(_), _) => Shape::Bytes,
            (Kind::Array(items), _) => Shape::List(Box::new(self.any(ty.part(*items)))),
            (Kind::Map(values), _) => Shape::Map(Box::new(self.any(ty.part(*values)))),
            (Kind::Record(record), _) => self.record(ty, record),
        };
        self.open.pop();
        shape
    }

    fn record(&mut self, ty: Ty<'a>, record: &Record) -> Shape {
        let Some(left) = self.fields_left.checked_sub(record.fields.len()) else { return Shape::Any };
        self.fields_left = left;
        let fields = record.fields.iter().map(|(name, field)| {
            let ty = ty.part(field.ty);
            let is_optional = match ty.kind() {
                Kind::Union(union) => union.branches.contains_key("null"),
                kind => matches!(kind, Kind::Null),
            };
            Field { name: name.clone(), shape: self.any(ty), is_optional }
        });
        Shape::Record(fields.collect())
    }
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}
