//! How the types of a table follow those of its sample.
//!
//! The sample alone decides the types, as it does for a query on the log. This module only adds what is peculiar to
//! tables: columns keep their order, partition columns keep their type, and some changes need a rewrite. A column that
//! another engine drops or renames returns with its next value.
//!
//! Pure: no IO, no clock, no randomness.

use std::collections::BTreeSet;

use super::columns::VALUE;
use crate::rows::{
    columns::{DEPTH_MAX, FIELDS_MAX, NAME_MAX, Type},
    layout::Values,
};

/// What may change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds<'a> {
    /// The top-level fields that keep their type, because the table is partitioned by them.
    pub(super) fixed: &'a BTreeSet<String>,
    /// Otherwise, only changes that leave existing files valid are made.
    pub(super) may_rewrite: bool,
    /// JSON text quotes its strings, which would break the queries on a table of an earlier release.
    pub(super) may_become_json: bool,
}

/// What has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Grown {
    pub(super) has_changed: bool,
    /// A place that had no column got one of another kind, so earlier misfits may fit now.
    pub(super) frees_misfits: bool,
    /// A column got a type that also holds its old values, but Iceberg cannot promote it.
    pub(super) widens: bool,
    /// A column got an unrelated type.
    pub(super) replaces: bool,
}

/// Moves the types of a table toward those of a sample.
pub(super) fn grow(values: &mut Values, sampled: Values, bounds: Bounds<'_>) -> Grown {
    let mut sampled = match (&mut *values, sampled) {
        (Values::Decoded(own), Values::Decoded(seen)) if has_fields(own) == has_fields(&seen) => {
            let fields_left = FIELDS_MAX.saturating_sub(own.field_count());
            let mut growth = Growth { bounds, fields_left, grown: Grown::default() };
            let is_fixed = !has_fields(own) && bounds.fixed.contains(VALUE);
            growth.take(own, seen, 0, is_fixed);
            return growth.grown;
        }
        (_, other) => other,
    };
    // All columns are replaced.
    if *values == sampled || !bounds.may_rewrite || !bounds.fixed.is_empty() {
        return Grown::default();
    }
    bound(&mut sampled);
    *values = sampled;
    Grown { has_changed: true, replaces: true, ..Grown::default() }
}

fn has_fields(of: &Type) -> bool {
    matches!(of, Type::Struct(_))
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

/// Whether Iceberg lets a column go from one type to the other without a rewrite.
pub(super) fn is_promotion(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Decimal { precision, scale }, Type::Decimal { precision: new_precision, scale: new_scale }) => {
            scale == new_scale && precision <= new_precision
        }
        _ => from == to || matches!((from, to), (Type::Int, Type::Long) | (Type::Float, Type::Double)),
    }
}

struct Growth<'a> {
    bounds: Bounds<'a>,
    fields_left: usize,
    grown: Grown,
}

impl Growth<'_> {
    fn take(&mut self, own: &mut Type, seen: Type, depth: usize, is_fixed: bool) {
        match (&mut *own, seen) {
            (_, Type::Unknown) => {}
            (Type::List(own), Type::List(seen)) | (Type::Map(own), Type::Map(seen)) => {
                self.take(own, *seen, depth + 1, is_fixed);
            }
            (Type::Struct(fields), Type::Struct(seen)) => {
                for (name, seen) in seen {
                    if self.fields_left > 0 && name.len() <= NAME_MAX && !fields.contains_key(&name) {
                        self.fields_left -= 1;
                        self.grown.has_changed = true;
                        fields.insert(name.clone(), Type::Unknown);
                    }
                    let is_fixed = is_fixed || depth == 0 && self.bounds.fixed.contains(&name);
                    if let Some(own) = fields.get_mut(&name) {
                        self.take(own, seen, depth + 1, is_fixed);
                    }
                }
            }
            (own, seen) if !is_fixed || *own == Type::Unknown => self.replace(own, seen, depth),
            _ => {}
        }
    }

    fn replace(&mut self, own: &mut Type, mut new: Type, depth: usize) {
        shorten(&mut new);
        let available = self.fields_left + own.field_count();
        if new.field_count() > available || depth > DEPTH_MAX {
            new = Type::Json;
        }
        if is_promotion(&new, own) {
            return;
        }
        if *own == Type::Unknown || is_promotion(own, &new) {
            // Existing files stay valid.
        } else if !own.has_column() && new.has_column() {
            self.grown.frees_misfits = true;
        } else if !self.bounds.may_rewrite || new == Type::Json && !self.bounds.may_become_json {
            return;
        } else if own.clone().unite(new.clone()) == new {
            self.grown.widens = true;
        } else {
            self.grown.replaces = true;
        }
        self.fields_left = available - new.field_count();
        self.grown.has_changed = true;
        *own = new;
    }
}
