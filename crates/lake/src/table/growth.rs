//! How the types of a table grow with its records. What they cannot take goes to `kafka_value`.
//!
//! An integer column is not replaced if the table is too large, has delete files or is partitioned by that column, or
//! if a double would round one of its values. A column that another engine drops or renames returns with its next
//! value.
//!
//! Pure: no IO, no clock, no randomness.

use std::collections::BTreeSet;

use crate::rows::{
    Headers,
    change::Mode,
    columns::{DEPTH_MAX, FIELDS_MAX, Type},
    decode::{Decoder, Record},
    layout::Values,
    sample::{KEYS_MAX, Sample},
};

/// A field with a longer name gets no column.
const NAME_MAX: usize = 255;

/// What may not change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The types of these fields at the top, because the table is partitioned by them, or would be rounded.
    pub(crate) fixed: BTreeSet<String>,
    /// Integers stay integers, because the table cannot be written again.
    pub(crate) keeps_integers: bool,
}

/// Lets types take those of a record or a schema, as far as they can. Returns whether they have changed.
pub(crate) fn grow(values: &mut Values, seen: Values, bounds: &Bounds) -> bool {
    let (Values::Decoded(own), Values::Decoded(seen)) = (values, seen) else { return false };
    // A value without fields is one column, and stays one.
    if matches!(own, Type::Struct(_)) != matches!(seen, Type::Struct(_)) {
        return false;
    }
    let mut growth = Growth { bounds, room: FIELDS_MAX.saturating_sub(count(own)), has_changed: false };
    let is_fixed = !matches!(own, Type::Struct(_)) && bounds.fixed.contains(super::columns::VALUE);
    growth.take(own, seen, 0, is_fixed);
    growth.has_changed
}

/// Leaves the fields with long names out of the types of a sample.
pub(super) fn bound(values: &mut Values) {
    if let Values::Decoded(whole) = values {
        shorten(whole);
    }
}

fn shorten(of: &mut Type) {
    match of {
        Type::List(inner) | Type::Map(inner) => shorten(inner),
        Type::Struct(fields) => {
            fields.retain(|name, _| name.len() <= NAME_MAX);
            fields.values_mut().for_each(shorten);
        }
        _ => {}
    }
}

fn count(of: &Type) -> usize {
    match of {
        Type::List(inner) | Type::Map(inner) => count(inner),
        Type::Struct(fields) => fields.len() + fields.values().map(count).sum::<usize>(),
        _ => 0,
    }
}

struct Growth<'a> {
    bounds: &'a Bounds,
    /// How many more fields there may be.
    room: usize,
    has_changed: bool,
}

impl Growth<'_> {
    fn take(&mut self, own: &mut Type, seen: Type, depth: usize, is_fixed: bool) {
        let new = match (&mut *own, seen) {
            (_, Type::Unknown) => return,
            (Type::List(own), Type::List(seen)) | (Type::Map(own), Type::Map(seen)) => {
                return self.take(own, *seen, depth + 1, is_fixed);
            }
            (Type::Struct(fields), Type::Struct(seen)) => {
                for (name, seen) in seen {
                    let has_room = self.room > 0 && (depth == 0 || fields.len() < KEYS_MAX) && name.len() <= NAME_MAX;
                    if has_room && !fields.contains_key(&name) {
                        (self.room, self.has_changed) = (self.room - 1, true);
                        fields.insert(name.clone(), Type::Unknown);
                    }
                    let is_fixed = is_fixed || depth == 0 && self.bounds.fixed.contains(&name);
                    fields
                        .get_mut(&name)
                        .into_iter()
                        .zip([seen])
                        .for_each(|(own, seen)| self.take(own, seen, depth + 1, is_fixed));
                }
                return;
            }
            (Type::Unknown, seen) if count(&seen) > self.room || depth > DEPTH_MAX => Type::Json,
            (Type::Unknown, mut seen) => {
                shorten(&mut seen);
                self.room -= count(&seen);
                seen
            }
            _ if is_fixed => return,
            (Type::Int, Type::Long) => Type::Long,
            (Type::Float, Type::Double) => Type::Double,
            (&mut Type::Decimal { precision, scale }, Type::Decimal { precision: seen, scale: other })
                if scale == other =>
            {
                Type::Decimal { precision: precision.max(seen), scale }
            }
            (
                Type::Int | Type::Long | Type::Decimal { scale: 0, .. },
                seen @ (Type::Float | Type::Double | Type::Decimal { .. }),
            ) if !self.bounds.keeps_integers => {
                Some(own.clone().unite(seen)).filter(|wider| *wider != Type::Json).unwrap_or_else(|| own.clone())
            }
            _ => return,
        };
        self.has_changed |= new != *own;
        *own = new;
    }
}

/// The types of the table, with what some records have added.
#[derive(Default)]
pub(super) struct Types {
    pub(super) values: Option<Values>,
    pub(super) has_grown: bool,
}

impl Types {
    pub(super) fn learn<'a>(
        &mut self,
        record: &Record<'a, impl Headers<'a>>,
        decoder: &mut Decoder,
        (own, bounds): (&Values, &Bounds),
        mode: Mode,
    ) {
        if !matches!(own, Values::Decoded(_)) {
            return;
        }
        let mut sample = Sample::for_mode(mode, &[]);
        sample.push(record, decoder);
        self.has_grown |= grow(self.values.get_or_insert_with(|| own.clone()), sample.finish(), bounds);
    }
}
