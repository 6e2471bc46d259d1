//! The values of Arrow's arrays as text and as JSON: numbers are exact, times follow RFC 3339, and what has parts is
//! JSON in both.

use std::sync::Arc;

use datafusion::arrow::{
    array::{
        Array, ArrayRef, AsArray as _, BinaryArray, BooleanArray, Float32Array, Float64Array, Int32Array, Int64Array,
        RecordBatch, StringArray,
    },
    buffer::{NullBuffer, OffsetBuffer},
    compute::{CastOptions, cast_with_options},
    datatypes::{
        DataType, Field, Fields, Int32Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
        TimeUnit,
    },
    error::ArrowError,
};
use schema::{PlainJson, Scalar, Sink as _, json::write_text};

use crate::rows::decode::write_hex;

/// An array in one of few types.
#[derive(Debug)]
pub(crate) struct Cells {
    nulls: Option<NullBuffer>,
    pub(crate) kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Bool(BooleanArray),
    Long(Int64Array),
    Float(Float32Array),
    Double(Float64Array),
    /// A decimal, as its digits.
    Number(StringArray),
    Text(StringArray),
    Bytes(BinaryArray),
    Date(Int32Array),
    /// In nanoseconds.
    Time(Int64Array),
    Timestamp {
        ticks: Int64Array,
        per_second: i64,
        is_local: bool,
    },
    Interval(datafusion::arrow::array::IntervalMonthDayNanoArray),
    List(OffsetBuffer<i32>, Box<Cells>),
    Map(OffsetBuffer<i32>, Box<[Cells; 2]>),
    Struct(Fields, Vec<Cells>),
    /// What `->` returns.
    Json(StringArray),
}

fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef, ArrowError> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
}

impl Cells {
    pub(crate) fn of_batch(batch: &RecordBatch) -> Result<Vec<Self>, ArrowError> {
        batch.columns().iter().map(Self::new).collect()
    }

    fn new(array: &ArrayRef) -> Result<Self, ArrowError> {
        let texts = || cast(array, &DataType::Utf8).map(|texts| texts.as_string().clone());
        let longs = |array: &ArrayRef| cast(array, &DataType::Int64).map(|it| it.as_primitive::<Int64Type>().clone());
        let kind = match array.data_type() {
            DataType::Dictionary(_, values) => return Self::new(&cast(array, values)?),
            DataType::LargeList(item) | DataType::FixedSizeList(item, _) | DataType::ListView(item) => {
                return Self::new(&cast(array, &DataType::List(Arc::clone(item)))?);
            }
            DataType::Union(..) => return Self::of_union(array),
            DataType::Boolean => Kind::Bool(array.as_boolean().clone()),
            DataType::Float32 => Kind::Float(array.as_primitive().clone()),
            of if of.is_floating() => Kind::Double(cast(array, &DataType::Float64)?.as_primitive().clone()),
            of if of.is_integer() && *of != DataType::UInt64 => Kind::Long(longs(array)?),
            of if of.is_numeric() => Kind::Number(texts()?),
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
                Kind::Bytes(cast(array, &DataType::Binary)?.as_binary().clone())
            }
            DataType::Date32 | DataType::Date64 => Kind::Date(
                cast(&cast(array, &DataType::Date32)?, &DataType::Int32)?.as_primitive::<Int32Type>().clone(),
            ),
            DataType::Time32(_) | DataType::Time64(_) => {
                Kind::Time(longs(&cast(array, &DataType::Time64(TimeUnit::Nanosecond))?)?)
            }
            DataType::Timestamp(unit, zone) => {
                let per_second = match unit {
                    TimeUnit::Second => 1,
                    TimeUnit::Millisecond => 1000,
                    TimeUnit::Microsecond => 1_000_000,
                    TimeUnit::Nanosecond => 1_000_000_000,
                };
                Kind::Timestamp { ticks: longs(array)?, per_second, is_local: zone.is_none() }
            }
            // A sum of durations can overflow the nanoseconds of an interval.
            DataType::Duration(TimeUnit::Microsecond) => Kind::Interval(longs(array)?.unary(|micros| {
                const DAY: i64 = 86_400_000_000;
                let days = if micros.checked_mul(1000).is_some() { 0 } else { micros / DAY };
                IntervalMonthDayNano::new(0, days as i32, (micros - days * DAY) * 1000)
            })),
            DataType::Duration(_) | DataType::Interval(_) => {
                let intervals = cast(array, &DataType::Interval(IntervalUnit::MonthDayNano))?;
                Kind::Interval(intervals.as_primitive::<IntervalMonthDayNanoType>().clone())
            }
            DataType::List(_) => {
                let lists = array.as_list::<i32>();
                Kind::List(lists.offsets().clone(), Box::new(Self::new(lists.values())?))
            }
            DataType::Map(..) => {
                let maps = array.as_map();
                Kind::Map(maps.offsets().clone(), Box::new([Self::new(maps.keys())?, Self::new(maps.values())?]))
            }
            DataType::Struct(fields) => Kind::Struct(
                fields.clone(),
                array.as_struct().columns().iter().map(Self::new).collect::<Result<_, _>>()?,
            ),
            _ => Kind::Text(texts()?),
        };
        Ok(Self { nulls: array.logical_nulls(), kind })
    }

    /// The functions for JSON keep lists and objects as text, in the arms of these names.
    fn of_union(array: &ArrayRef) -> Result<Self, ArrowError> {
        let (union, mut arms) = (array.as_union(), Vec::new());
        if let DataType::Union(fields, _) = array.data_type() {
            for (id, field) in fields.iter() {
                arms.push((id, matches!(field.name().as_str(), "array" | "object"), Self::new(union.child(id))?));
            }
        }
        let text = |row: usize| {
            let (_, is_json, cells) = arms.iter().find(|(id, ..)| *id == union.type_id(row))?;
            let (at, mut text) = (union.value_offset(row), String::new());
            if *is_json {
                _ = cells.write_text(at, &mut text)
            } else {
                cells.write_json(at, &mut text)
            }
            // JSON has line breaks only between its tokens.
            (!cells.is_null(at)).then(|| text.replace(['\n', '\r', '\t'], " "))
        };
        let texts = (0..array.len()).map(text).collect::<StringArray>();
        Ok(Self { nulls: texts.nulls().cloned(), kind: Kind::Json(texts) })
    }

    pub(crate) fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    /// `None` for what has parts, and for an interval.
    pub(crate) fn scalar(&self, row: usize) -> Option<Scalar<'_>> {
        Some(match &self.kind {
            _ if self.is_null(row) => Scalar::Null,
            Kind::Bool(values) => Scalar::Bool(values.value(row)),
            Kind::Long(values) => Scalar::Long(values.value(row)),
            Kind::Float(values) => Scalar::Float(values.value(row)),
            Kind::Double(values) => Scalar::Double(values.value(row)),
            Kind::Number(values) | Kind::Json(values) => Scalar::Number(values.value(row)),
            Kind::Text(values) => Scalar::Text(values.value(row)),
            Kind::Bytes(values) => Scalar::Bytes(values.value(row)),
            Kind::Date(values) => Scalar::Date(values.value(row)),
            Kind::Time(values) => Scalar::Time(values.value(row).unsigned_abs()),
            &Kind::Timestamp { ref ticks, per_second, is_local } => {
                let nanos = ticks.value(row).rem_euclid(per_second) * (1_000_000_000 / per_second);
                Scalar::Timestamp { seconds: ticks.value(row).div_euclid(per_second), nanos: nanos as u32, is_local }
            }
            Kind::Interval(_) | Kind::List(..) | Kind::Map(..) | Kind::Struct(..) => return None,
        })
    }

    /// Appends a value without quotes, and bytes as `\x` and hex. Returns `false` for null.
    pub(crate) fn write_text(&self, row: usize, out: &mut String) -> bool {
        match (self.scalar(row), &self.kind) {
            (Some(Scalar::Null), _) => return false,
            (Some(Scalar::Bytes(bytes)), _) => write_hex(bytes, out),
            (Some(scalar), _) => scalar.write(out),
            (None, Kind::Interval(values)) => {
                let value = values.value(row);
                write_interval(value.months, value.days, value.nanoseconds, out);
            }
            (None, _) => self.write_json(row, out),
        }
        true
    }

    pub(crate) fn write_json(&self, row: usize, out: &mut String) {
        let parts = |offsets: &OffsetBuffer<i32>| (offsets[row] as usize..offsets[row + 1] as usize).enumerate();
        match (self.scalar(row), &self.kind) {
            // It only fails after it has written more than any record has.
            (Some(scalar), _) => _ = PlainJson::new(out).scalar(scalar),
            (None, Kind::List(offsets, items)) => {
                out.push('[');
                for (index, item) in parts(offsets) {
                    out.extend((index > 0).then_some(','));
                    items.write_json(item, out);
                }
                out.push(']');
            }
            (None, Kind::Map(offsets, entries)) => {
                out.push('{');
                for (index, entry) in parts(offsets) {
                    out.extend((index > 0).then_some(','));
                    entries[0].write_quoted(entry, out);
                    out.push(':');
                    entries[1].write_json(entry, out);
                }
                out.push('}');
            }
            (None, Kind::Struct(fields, columns)) => write_object(fields, columns, row, out),
            (None, _) => self.write_quoted(row, out),
        }
    }

    fn write_quoted(&self, row: usize, out: &mut String) {
        let mut text = String::new();
        self.write_text(row, &mut text);
        write_text(&text, out);
    }
}

pub(crate) fn write_object(fields: &[Arc<Field>], columns: &[Cells], row: usize, out: &mut String) {
    out.push('{');
    for (index, (field, cells)) in fields.iter().zip(columns).enumerate() {
        out.extend((index > 0).then_some(','));
        write_text(field.name(), out);
        out.push(':');
        cells.write_json(row, out);
    }
    out.push('}');
}

/// As Postgres writes it: `1 mon 2 days 03:04:05.6`.
fn write_interval(months: i32, days: i32, nanos: i64, out: &mut String) {
    let mut parts = Vec::new();
    for (count, unit) in
        [(months / 12, "year"), (months % 12, "mon"), (days, "day")].into_iter().filter(|part| part.0 != 0)
    {
        parts.push(format!("{count} {unit}{}", if count == 1 { "" } else { "s" }));
    }
    if nanos != 0 || parts.is_empty() {
        let (sign, micros) = (if nanos < 0 { "-" } else { "" }, nanos.unsigned_abs() / 1000);
        let (seconds, fraction) = (micros / 1_000_000, micros % 1_000_000);
        let mut time = format!("{sign}{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
        write_fraction(fraction, &mut time);
        parts.push(time);
    }
    out.push_str(&parts.join(" "));
}

/// Appends the part of a second, without zeros at its end.
pub(crate) fn write_fraction(micros: u64, out: &mut String) {
    out.push_str(format!(".{micros:06}").trim_end_matches('0').trim_end_matches('.'));
}
