//! The [`Sink`] that applies a [`Plan`]: it converts logical types, renames fields and fills in defaults.
//!
//! Whatever does not match the plan is passed on unchanged, so the next sink decides whether it fits.

use schema::{Full, Nested, Scalar, Sink, Undecodable};

use super::{
    Field, Plan, Record, UsesDefault,
    logical::{self, Logical},
};
use crate::rows::numbers;

/// Bounds the work for the defaults of one value. A short list of empty objects can stand for very many of them.
const DEFAULTS_WORK_MAX: usize = 16 << 20;

const MALFORMED_DECIMAL: &str = "a VariableScaleDecimal must have exactly an integer 'scale' and the bytes 'value'";

/// A value with parts that has begun.
enum Open<'a> {
    /// A list or map, or anything that has no plan.
    Items(Option<&'a Plan>),
    /// `next` is the index of the field that usually comes next. Its columns start at `seen[first_seen]`.
    Record {
        record: &'a Record,
        next: usize,
        first_seen: usize,
    },
    Tuple {
        record: &'a Record,
        next: usize,
    },
    /// A variable-scale decimal. The bytes of its value are in `buffer`.
    Decimal {
        scale: Option<i32>,
        has_value: bool,
        is_at_scale: bool,
    },
}

pub(super) struct Converter<'a, S> {
    sink: &'a mut S,
    open: Vec<Open<'a>>,
    /// The plan of the whole value, and later that of the current field of a record.
    plan: Option<&'a Plan>,
    /// What replaces null in the current field.
    null_default: Option<&'a str>,
    /// For each column of the open records that track their fields, the index of the field that has filled it.
    seen: Vec<Option<usize>>,
    /// The depth within an item of a tuple that the sink does not want.
    skipped: usize,
    buffer: Vec<u8>,
    work_left: usize,
    error: Option<&'static str>,
}

enum Next<'a> {
    Wanted(Option<&'a Plan>),
    Unwanted,
}

impl<'a, S: Sink> Converter<'a, S> {
    pub(super) fn new(plan: &'a Plan, sink: &'a mut S) -> Self {
        Self {
            sink,
            open: Vec::new(),
            plan: Some(plan),
            null_default: None,
            seen: Vec::new(),
            skipped: 0,
            buffer: Vec::new(),
            work_left: DEFAULTS_WORK_MAX,
            error: None,
        }
    }

    /// A sink can only report that it is full, so this supplies the real reason if there is another.
    pub(super) fn explain(&self, error: Undecodable) -> Undecodable {
        self.error.map_or(error, |why| Undecodable::Malformed(why.to_owned()))
    }

    fn fail(&mut self, why: &'static str) -> Full {
        self.error = Some(why);
        Full
    }

    fn spend(&mut self, work: usize) -> Result<(), Full> {
        let left = self.work_left.checked_sub(work);
        self.work_left = left.ok_or_else(|| self.fail("the value has too many absent fields"))?;
        Ok(())
    }

    /// Moves on to the next value.
    #[inline]
    fn next(&mut self) -> Result<Next<'a>, Full> {
        match self.open.last_mut() {
            Some(Open::Items(plan)) => Ok(Next::Wanted(*plan)),
            None | Some(Open::Record { .. }) => Ok(Next::Wanted(self.plan)),
            Some(Open::Tuple { record, next }) => {
                let (record, index) = (*record, *next);
                *next += 1;
                let Some((_, field)) = record.fields.get_index(index) else {
                    return Err(self.fail("an entry of a map has more than a key and a value"));
                };
                Ok(if self.sink.field(&field.column)? { Next::Wanted(Some(&field.plan)) } else { Next::Unwanted })
            }
            Some(Open::Decimal { .. }) => Err(self.fail(MALFORMED_DECIMAL)),
        }
    }

    fn push_default(&mut self, json: &str) -> Result<(), Full> {
        self.spend(json.len())?;
        schema::json::decode(json.as_bytes(), self).map_err(|_| Full)
    }

    fn fill_defaults(&mut self, record: &'a Record, first_seen: usize) -> Result<(), Full> {
        for (index, field) in record.fields.values().enumerate() {
            if let Some(json) = &field.default
                && field.uses_default != UsesDefault::Never
                && self.seen[first_seen + index].is_none()
                && self.sink.field(&field.column)?
            {
                (self.plan, self.null_default) = (Some(&field.plan), None);
                self.push_default(json)?;
            }
        }
        self.seen.truncate(first_seen);
        Ok(())
    }

    fn push_decimal(&mut self, scale: i32) -> Result<(), Full> {
        if logical::is_decimal(&self.buffer, scale) {
            return logical::decimal(&self.buffer, scale, self.sink);
        }
        // It has too many digits to be printed, so it stays a record.
        self.sink.begin(Nested::Record)?;
        for (name, value) in [("scale", Scalar::Long(scale.into())), ("value", Scalar::Bytes(&self.buffer))] {
            if self.sink.field(name)? {
                self.sink.scalar(value)?;
            }
        }
        self.sink.end(Nested::Record)
    }
}

impl<'a, S: Sink> Sink for Converter<'a, S> {
    fn scalar(&mut self, value: Scalar<'_>) -> Result<(), Full> {
        if self.skipped > 0 {
            return Ok(());
        }
        if let Some(Open::Decimal { scale, has_value, is_at_scale }) = self.open.last_mut() {
            if *is_at_scale {
                *scale = numbers::long(value).and_then(|scale| scale.try_into().ok());
            } else if let Scalar::Bytes(bytes) = value {
                bytes.clone_into(&mut self.buffer);
                *has_value = true;
            } else {
                *has_value = logical::bytes(value, &mut self.buffer).is_some();
            }
            return Ok(());
        }
        if let (Some(json), Scalar::Null) = (self.null_default.take(), value) {
            return self.push_default(json);
        }
        match self.next()? {
            Next::Wanted(Some(Plan::Logical { logical, .. })) => logical.convert(value, &mut self.buffer, self.sink),
            Next::Wanted(_) => self.sink.scalar(value),
            Next::Unwanted => Ok(()),
        }
    }

    fn begin(&mut self, nested: Nested) -> Result<(), Full> {
        self.null_default = None;
        let next = if self.skipped > 0 { Next::Unwanted } else { self.next()? };
        let Next::Wanted(plan) = next else {
            self.skipped += 1;
            return Ok(());
        };
        let is_list = nested == Nested::List;
        let open = match plan {
            Some(Plan::Logical { logical: Logical::VariableScaleDecimal, .. }) if !is_list => {
                self.open.push(Open::Decimal { scale: None, has_value: false, is_at_scale: false });
                return Ok(());
            }
            Some(Plan::Tuple(record)) if is_list => {
                self.open.push(Open::Tuple { record, next: 0 });
                return self.sink.begin(Nested::Record);
            }
            Some(Plan::Record(record)) if !is_list => {
                let first_seen = self.seen.len();
                if record.tracks_fields {
                    self.spend(record.fields.len())?;
                    self.seen.resize(first_seen + record.fields.len(), None);
                }
                Open::Record { record, next: 0, first_seen }
            }
            Some(Plan::List(items)) if is_list => Open::Items(Some(items)),
            Some(Plan::Map(values)) if !is_list => Open::Items(Some(values)),
            _ => Open::Items(None),
        };
        self.open.push(open);
        self.sink.begin(nested)
    }

    fn field(&mut self, name: &str) -> Result<bool, Full> {
        if self.skipped > 0 {
            return Ok(false);
        }
        let field: Option<&'a Field> = match self.open.last_mut() {
            Some(Open::Record { record, next, first_seen }) => {
                let record: &'a Record = record;
                let is_expected = record.fields.get_index(*next).is_some_and(|(expected, _)| expected == name);
                let index = if is_expected { Some(*next) } else { record.fields.get_index_of(name) };
                if let Some(index) = index {
                    *next = index + 1;
                    let column = *first_seen + record.fields[index].shares_column_of.unwrap_or(index);
                    if record.tracks_fields && self.seen[column].replace(index).is_some_and(|other| other != index) {
                        return Err(self.fail("the value has a renamed field under two of its names"));
                    }
                }
                index.map(|index| &record.fields[index])
            }
            Some(Open::Decimal { is_at_scale, .. }) if name == "scale" || name == "value" => {
                *is_at_scale = name == "scale";
                return Ok(true);
            }
            Some(Open::Decimal { .. }) => return Err(self.fail(MALFORMED_DECIMAL)),
            _ => None,
        };
        let is_wanted = self.sink.field(field.map_or(name, |field| &field.column))?;
        self.plan = field.map(|field| &field.plan);
        let replaces_null = field.filter(|field| is_wanted && field.uses_default == UsesDefault::IfAbsentOrNull);
        self.null_default = replaces_null.and_then(|field| field.default.as_deref());
        Ok(is_wanted)
    }

    fn end(&mut self, nested: Nested) -> Result<(), Full> {
        if self.skipped > 0 {
            self.skipped -= 1;
            return Ok(());
        }
        if let Some(&Open::Record { record, first_seen, .. }) = self.open.last()
            && record.tracks_fields
        {
            self.fill_defaults(record, first_seen)?;
        }
        match self.open.pop() {
            Some(Open::Decimal { scale: Some(scale), has_value: true, .. }) => self.push_decimal(scale),
            Some(Open::Decimal { .. }) => Err(self.fail(MALFORMED_DECIMAL)),
            Some(Open::Tuple { .. }) => self.sink.end(Nested::Record),
            _ => self.sink.end(nested),
        }
    }
}
