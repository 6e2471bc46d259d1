//! Earlier releases stored declared numbers as JSON text if no column type was sure to hold them all, such as decimals
//! of more than 38 digits. These columns stay as they are until `milena table rewrite` turns them into numbers.
//!
//! A table does not record why a column is JSON text, and Kafka Connect's envelopes are gone once their rows are
//! stored. So the rewrite decides by the subject if there is one, and otherwise by the stored values.

use datafusion::arrow::array::{ArrayRef, AsArray as _};

use super::Sample;
use crate::rows::{
    columns::{PRECISION_MAX, Type},
    decode::Decoder,
    layout::Values,
    stored::StoredRows,
};

/// The types of a table, in which a column of JSON text has the type of its values if they are all numbers.
pub(crate) struct StoredNumbers(Type);

impl StoredNumbers {
    pub(crate) fn new() -> Self {
        Self(Type::Unknown)
    }

    pub(crate) fn add(&mut self, rows: &StoredRows) {
        self.add_columns(&rows.values, &rows.fields);
    }

    pub(crate) fn add_columns(&mut self, values: &Values, columns: &[ArrayRef]) {
        let found = match values {
            Values::Decoded(Type::Struct(fields)) => {
                let fields = fields.iter().zip(columns);
                Type::Struct(fields.map(|((name, of), array)| (name.clone(), stored_type(of, array))).collect())
            }
            Values::Decoded(whole) => stored_type(whole, &columns[0]),
            _ => return,
        };
        self.0 = std::mem::replace(&mut self.0, Type::Unknown).unite(found);
    }
}

fn stored_type(of: &Type, array: &ArrayRef) -> Type {
    match of {
        Type::Json => array.as_string::<i32>().iter().flatten().map(number_type).fold(Type::Unknown, Type::unite),
        Type::List(items) => Type::List(Box::new(stored_type(items, array.as_list::<i32>().values()))),
        Type::Map(values) => Type::Map(Box::new(stored_type(values, array.as_map().values()))),
        Type::Struct(fields) => {
            let fields = fields.iter().zip(array.as_struct().columns());
            Type::Struct(fields.map(|((name, of), array)| (name.clone(), stored_type(of, array))).collect())
        }
        other => other.clone(),
    }
}

fn number_type(json: &str) -> Type {
    let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    match json.split_once('.') {
        _ if !is_number => Type::Json,
        // A decimal is never printed with an exponent.
        _ if json.contains(['e', 'E']) => Type::Double,
        point => Type::decimal(PRECISION_MAX.into(), point.map_or(0, |(_, fraction)| fraction.len() as u32)),
    }
}

/// Calls `visit` for each scalar place of a type, with the same place of the other types if they have it.
fn visit_scalars<const N: usize>(of: &mut Type, others: [&Type; N], visit: &mut impl FnMut(&mut Type, [&Type; N])) {
    match of {
        Type::List(inner) | Type::Map(inner) => {
            let others = others.map(|other| match other {
                Type::List(inner) | Type::Map(inner) => &**inner,
                _ => &Type::Unknown,
            });
            visit_scalars(inner, others, visit);
        }
        Type::Struct(fields) => {
            for (name, field) in fields {
                let others = others.map(|other| match other {
                    Type::Struct(fields) => fields.get(name).unwrap_or(&Type::Unknown),
                    _ => &Type::Unknown,
                });
                visit_scalars(field, others, visit);
            }
        }
        _ => visit(of, others),
    }
}

impl Values {
    /// Only the fields that have JSON text anywhere.
    pub(crate) fn with_only_json(&self) -> Self {
        let Self::Decoded(Type::Struct(fields)) = self else { return self.clone() };
        let has_json = |of: &Type| {
            let mut is_found = false;
            visit_scalars(&mut of.clone(), [], &mut |of, []| is_found |= *of == Type::Json);
            is_found
        };
        let mut fields = fields.clone();
        fields.retain(|_, of| has_json(of));
        Self::Decoded(Type::Struct(fields))
    }
}

impl Sample {
    /// Keeps the JSON text columns of a table for which its schemas now declare a number.
    pub(crate) fn keep_json_numbers(&mut self, values: &Values) {
        let Values::Decoded(own) = values else { return };
        for declared in [&mut self.records, &mut self.others] {
            visit_scalars(declared, [own], &mut |declared, [own]| {
                if declared.is_number() && *own == Type::Json {
                    *declared = Type::Json;
                }
            });
        }
    }

    /// Whether [`Self::redeclare_json_numbers`] could change anything.
    pub(crate) fn may_have_json_numbers(&self, decoder: &Decoder) -> bool {
        let (subject, mut is_possible) = (Self::for_mode(self.mode, decoder.declared()), false);
        for (declared, subject) in [(&self.records, &subject.records), (&self.others, &subject.others)] {
            visit_scalars(&mut declared.clone(), [subject], &mut |declared, [subject]| {
                is_possible |= *declared == Type::Json && (subject.is_number() || *subject == Type::Unknown);
            });
        }
        is_possible
    }

    /// Declares a number in place of JSON text wherever neither the subject nor the stored values contradict that.
    /// Returns whether there was such a place.
    pub(crate) fn redeclare_json_numbers(&mut self, stored: &StoredNumbers, decoder: &Decoder) -> bool {
        let (subject, mut is_changed) = (Self::for_mode(self.mode, decoder.declared()), false);
        for (declared, subject) in [(&mut self.records, &subject.records), (&mut self.others, &subject.others)] {
            visit_scalars(declared, [subject, &stored.0], &mut |declared, [subject, stored]| {
                let number = if *subject == Type::Unknown { stored } else { subject };
                if *declared == Type::Json && number.is_number() && (stored.is_number() || *stored == Type::Unknown) {
                    (*declared, is_changed) = (number.clone(), true);
                }
            });
        }
        self.last_declared = Type::Unknown;
        is_changed
    }
}
