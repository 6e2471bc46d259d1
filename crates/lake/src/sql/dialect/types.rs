//! The types in which numbers are compared and combined.
//!
//! Where a float meets a decimal, PostgreSQL computes with doubles. DataFusion would cast the float to a decimal with
//! 15 decimal places, which fails for NaN and large values, and turns small values into zero.
//!
//! A decimal is *unconstrained* if the user has not chosen its precision: it derives from a literal, or from a quotient
//! in PostgreSQL's dialect. Its type grows with the result, so that no operation fails for lack of digits.
//!
//! Pure: no IO, no clock, no randomness.

use std::sync::Arc;

use datafusion::{
    arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, FieldRef, Fields},
    logical_expr::{Operator, binary::type_union_coercion},
};
use indexmap::IndexSet;

const NARROW_DIGITS: i16 = DECIMAL128_MAX_PRECISION as i16;
const WIDE_DIGITS: i16 = DECIMAL256_MAX_PRECISION as i16;

/// More decimal places would leave too few digits before the point. Such results are doubles.
const SCALE_MAX: i16 = 50;

/// With more decimal places, as from two `decimal(38, 20)`, ordinary products would overflow the narrow type.
const PRODUCT_SCALE_MAX: i16 = 28;

/// The digits of an exact number type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Digits {
    /// Before the point.
    pub(super) whole: i16,
    pub(super) scale: i16,
}

impl Digits {
    pub(super) fn of(data_type: &DataType) -> Option<Self> {
        let (precision, scale) = match data_type {
            DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => (*precision, *scale),
            DataType::Int8 | DataType::UInt8 => (3, 0),
            DataType::Int16 | DataType::UInt16 => (5, 0),
            DataType::Int32 | DataType::UInt32 => (10, 0),
            DataType::Int64 | DataType::UInt64 => (20, 0),
            _ => return None,
        };
        Some(Self { whole: i16::from(precision) - i16::from(scale), scale: scale.into() })
    }

    /// The digits that hold the values of both.
    fn union(self, other: Self) -> Self {
        Self { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    fn precision(self) -> i16 {
        self.whole + self.scale
    }

    /// The smallest decimal type with these digits. Beyond the largest type, only the values that fit are valid.
    pub(super) fn decimal(self) -> DataType {
        match self.precision() {
            precision @ ..=NARROW_DIGITS => DataType::Decimal128(precision.max(1) as u8, self.scale as i8),
            _ => self.wide_decimal(),
        }
    }

    pub(super) fn wide_decimal(self) -> DataType {
        DataType::Decimal256(self.precision().clamp(1, WIDE_DIGITS) as u8, self.scale as i8)
    }
}

fn is_wide(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Decimal256(..))
}

fn item_of(data_type: &DataType) -> Option<&FieldRef> {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item),
        _ => None,
    }
}

/// Whether the type, or a type nested in it, passes the test.
pub(super) fn contains(data_type: &DataType, test: fn(&DataType) -> bool) -> bool {
    match (data_type, item_of(data_type)) {
        (DataType::Struct(fields), _) => fields.iter().any(|field| contains(field.data_type(), test)),
        (_, Some(item)) => contains(item.data_type(), test),
        _ => test(data_type),
    }
}

/// The type of the innermost items of a list, or the type itself.
pub(super) fn items_of(data_type: &DataType) -> &DataType {
    item_of(data_type).map_or(data_type, |item| items_of(item.data_type()))
}

/// Replaces the type that [`items_of`] returns, if that is a number.
pub(super) fn with_items(data_type: &DataType, items: &DataType) -> DataType {
    match data_type {
        DataType::List(item) => DataType::List(retyped(item, with_items(item.data_type(), items))),
        number if number.is_numeric() => items.clone(),
        other => other.clone(),
    }
}

pub(super) fn retyped(field: &FieldRef, data_type: DataType) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(data_type))
}

/// Arrow matches the fields of two structs by name, or else by position.
fn counterpart<'a>(field: &FieldRef, index: usize, others: &'a Fields) -> &'a DataType {
    others.find(field.name()).map_or(&others[index], |(_, other)| other).data_type()
}

/// The type `to`, with text wherever a decimal becomes a double. Arrow's direct cast may miss the nearest double.
pub(super) fn text_between(from: &DataType, to: &DataType) -> DataType {
    match (from, to) {
        (DataType::List(from), DataType::List(to)) => {
            DataType::List(retyped(to, text_between(from.data_type(), to.data_type())))
        }
        (DataType::Struct(from), DataType::Struct(to)) if from.len() == to.len() => {
            let fields = to.iter().enumerate();
            let fields =
                fields.map(|(index, to)| retyped(to, text_between(counterpart(to, index, from), to.data_type())));
            DataType::Struct(fields.collect())
        }
        (_, DataType::Float64) if from.is_decimal() => DataType::Utf8,
        _ => to.clone(),
    }
}

/// Replaces each decimal in `own` with a double, if the corresponding part of `other` passes the test. The items of a
/// list also correspond to a single value, as in `array_has(list, value)`.
fn with_doubles(own: &DataType, other: &DataType, test: fn(&DataType) -> bool) -> DataType {
    let field_with_doubles =
        |field: &FieldRef, other: &DataType| retyped(field, with_doubles(field.data_type(), other, test));
    if let Some(item) = item_of(other) {
        return with_doubles(own, item.data_type(), test);
    }
    match (own, other) {
        (DataType::List(item), _) => DataType::List(field_with_doubles(item, other)),
        (DataType::Struct(fields), DataType::Struct(others)) if fields.len() == others.len() => {
            let fields = fields.iter().enumerate();
            let fields = fields.map(|(index, field)| field_with_doubles(field, counterpart(field, index, others)));
            DataType::Struct(fields.collect())
        }
        _ if own.is_decimal() && test(other) => DataType::Float64,
        _ => own.clone(),
    }
}

/// Changes the types of values that are compared or merged, so that DataFusion finds a common type that holds them all.
pub(super) fn align(types: &mut [DataType], is_unconstrained: bool) {
    // The digits of a literal say nothing about those of a text, such as the result of `->>`.
    let needs_double: fn(&DataType) -> bool =
        if is_unconstrained { |other| other.is_floating() || other.is_string() } else { DataType::is_floating };
    let others = types.iter().filter(|other| contains(other, needs_double)).cloned().collect::<IndexSet<_>>();
    for own in types.iter_mut().filter(|own| contains(own, DataType::is_decimal)) {
        *own = others.iter().fold(own.clone(), |own, other| with_doubles(&own, other, needs_double));
    }
    let needed = types.iter().filter_map(Digits::of).reduce(Digits::union);
    let exceeds_narrow = needed.is_some_and(|needed| needed.precision() > NARROW_DIGITS);
    if is_unconstrained && exceeds_narrow || types.iter().any(is_wide) {
        for own in types.iter_mut().filter(|own| own.is_decimal()) {
            *own = Digits::of(own).map_or_else(|| own.clone(), Digits::wide_decimal);
        }
    }
}

/// The type of a `CASE`, `UNION` or `VALUES` of numbers. `None` for other types, which are left to DataFusion.
pub(super) fn common(types: &[DataType], is_unconstrained: bool) -> Option<DataType> {
    let mut types = types.iter().filter(|own| !own.is_null()).cloned().collect::<Vec<_>>();
    if !types.iter().all(|own| contains(own, DataType::is_numeric)) {
        return None;
    }
    align(&mut types, is_unconstrained);
    types.iter().try_fold(types.first()?.clone(), |common, next| type_union_coercion(&common, next))
}

/// The operand types for `+`, `-`, `*` and `%`. `None` if they need no change.
pub(super) fn arithmetic(
    left: &DataType,
    operator: Operator,
    right: &DataType,
    is_unconstrained: bool,
) -> Option<[DataType; 2]> {
    if !left.is_decimal() && !right.is_decimal() {
        return None;
    }
    if left.is_floating() || right.is_floating() {
        return Some([DataType::Float64, DataType::Float64]);
    }
    let (left_digits, right_digits) = (Digits::of(left)?, Digits::of(right)?);
    let result = match operator {
        Operator::Multiply => {
            Digits { whole: left_digits.whole + right_digits.whole, scale: left_digits.scale + right_digits.scale }
        }
        _ => left_digits.union(right_digits),
    };
    if is_unconstrained && result.scale > SCALE_MAX {
        return Some([DataType::Float64, DataType::Float64]);
    }
    let has_wide = is_wide(left) || is_wide(right);
    // Arrow adds a digit for the carry.
    let widens = is_unconstrained && (has_wide || result.precision() >= NARROW_DIGITS)
        || result.scale > NARROW_DIGITS
        || operator == Operator::Multiply && result.precision() > NARROW_DIGITS && result.scale > PRODUCT_SCALE_MAX
        || has_wide && left_digits.union(right_digits).precision() > WIDE_DIGITS;
    widens.then(|| [left_digits.wide_decimal(), right_digits.wide_decimal()])
}

/// The type of a quotient in PostgreSQL's dialect. `None` unless the operands are numbers.
/// A decimal has at least this many decimal places.
pub(super) fn quotient(dividend: &DataType, divisor: &DataType, places: i16) -> Option<DataType> {
    let (dividend, divisor) = match (dividend, divisor) {
        (DataType::Null, other) | (other, DataType::Null) => (other, other),
        both => both,
    };
    if !dividend.is_numeric() || !divisor.is_numeric() {
        return None;
    }
    let (Some(dividend_digits), Some(divisor_digits)) = (Digits::of(dividend), Digits::of(divisor)) else {
        return Some(if dividend == divisor { dividend.clone() } else { DataType::Float64 });
    };
    if dividend.is_integer() && divisor.is_integer() {
        let is_small = |operand: &DataType| matches!(operand, DataType::Int8 | DataType::Int16 | DataType::Int32);
        return Some(if is_small(dividend) && is_small(divisor) { DataType::Int32 } else { DataType::Int64 });
    }
    let scale = places.max(dividend_digits.scale).max(divisor_digits.scale);
    if scale + divisor_digits.scale > SCALE_MAX {
        return Some(DataType::Float64);
    }
    Some(Digits { whole: dividend_digits.whole + divisor_digits.scale, scale }.decimal())
}
