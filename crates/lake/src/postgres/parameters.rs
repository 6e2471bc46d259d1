//! Puts the values of `$1`, `$2` and so on into a parsed statement. They become nodes of its tree, and never text that
//! is parsed, so a value stays a value.

use std::{fmt::Write as _, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{self, Array, DataType, ExactNumberInfo, Expr, Interval, TimezoneInfo, Value};
use schema::Scalar;

use super::{
    error::{NOT_SUPPORTED, PgError, error},
    messages::{Fields, utf8},
    nodes::{array_of, cast, text, without_parentheses},
    types::{EPOCH_DAYS, EPOCH_MICROS, PgType},
};
use crate::rows::decode::parse_hex;
use crate::sql::walk;

/// The oids of other types whose values are text: `"char"`, `name`, `unknown`, `bpchar` and `varchar`.
const TEXTS: [i32; 5] = [18, 19, 705, 1042, 1043];
const VARCHAR_ARRAY: i32 = 1015;
pub(super) const OID: i32 = 26;
pub(super) const OID_ARRAY: i32 = 1028;
pub(super) const UUID: i32 = 2950;

/// The index of a placeholder.
pub(super) fn index(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

pub(super) fn count(statement: &ast::Statement) -> usize {
    let mut count = 0;
    _ = walk::expressions(statement, |expr| {
        count = index(expr).map_or(count, |index| count.max(index + 1));
        ControlFlow::<()>::Continue(())
    });
    count
}

/// The engine has no type for UUIDs, and columns have them as text.
pub(super) fn cast_uuids_to_text(statement: &mut ast::Statement) {
    _ = walk::expressions_mut(statement, |expr| {
        if let Expr::Cast { expr: value, data_type: of @ DataType::Uuid, .. } = expr
            && index(without_parentheses(value)).is_some()
        {
            *of = DataType::Text;
        }
        ControlFlow::<()>::Continue(())
    });
}

/// A value that is used often must not blow a statement up.
pub(super) fn substitute(statement: &mut ast::Statement, values: &[Expr]) -> Result<(), PgError> {
    cast_uuids_to_text(statement);
    let sizes = values.iter().map(|value| value.to_string().len()).collect::<Vec<_>>();
    let mut left = 4 * crate::sql::statement::BYTES_MAX;
    let done = walk::expressions_mut(statement, |expr| {
        if let Some(index) = index(expr).filter(|index| *index < values.len()) {
            let Some(rest) = left.checked_sub(sizes[index]) else { return ControlFlow::Break(()) };
            (*expr, left) = (values[index].clone(), rest);
        }
        // `$1::numeric` keeps the scale of its value, where the engine would choose a fixed one.
        if let Expr::Cast { expr: value, data_type: DataType::Numeric(ExactNumberInfo::None), .. } = expr
            && let Expr::Cast { data_type: DataType::Decimal(_), .. } = **value
        {
            *expr = (**value).clone();
        }
        ControlFlow::Continue(())
    });
    done.continue_value()
        .ok_or_else(|| error(super::error::LIMIT_EXCEEDED, "the statement is too large with its parameters"))
}

fn sql_type(of: PgType) -> DataType {
    match of {
        PgType::Bool => DataType::Boolean,
        PgType::Bytea => DataType::Bytea,
        // Drivers choose the narrowest type for each number, and a literal is a `bigint`.
        PgType::Int2 | PgType::Int4 | PgType::Int8 => DataType::BigInt(None),
        PgType::Text | PgType::Json => DataType::Text,
        PgType::Float4 => DataType::Real,
        PgType::Float8 => DataType::DoublePrecision,
        PgType::Date => DataType::Date,
        PgType::Time => DataType::Time(None, TimezoneInfo::None),
        PgType::Timestamp => DataType::Timestamp(Some(6), TimezoneInfo::None),
        PgType::Timestamptz => DataType::Timestamp(Some(6), TimezoneInfo::WithTimeZone),
        PgType::Interval => DataType::Interval { fields: None, precision: None },
        PgType::Numeric => DataType::Decimal(ExactNumberInfo::PrecisionAndScale(38, 10)),
    }
}

/// The type of an oid, and whether it is an array of that.
fn of_oid(oid: i32) -> Option<(PgType, bool)> {
    let own = PgType::ALL.into_iter().find(|(own, _, array)| *own as i32 == oid || *array == oid);
    own.map(|(own, _, array)| (own, array == oid)).or(match oid {
        OID => Some((PgType::Int8, false)),
        OID_ARRAY => Some((PgType::Int8, true)),
        VARCHAR_ARRAY => Some((PgType::Text, true)),
        _ => (oid == 0 || oid == UUID || TEXTS.contains(&oid)).then_some((PgType::Text, false)),
    })
}

/// The literal for a parameter. Without a type it is text, which the engine converts where it has to.
pub(super) fn literal(oid: i32, bytes: Option<&[u8]>, is_binary: bool) -> Result<Expr, PgError> {
    let unknown = || error(NOT_SUPPORTED, format!("the parameter type with OID {oid} is not supported"));
    let (of, is_array) = of_oid(oid).ok_or_else(unknown)?;
    let Some(bytes) = bytes else {
        let null = Expr::value(Value::Null);
        return Ok(if oid == 0 {
            null
        } else {
            cast(null, if is_array { array_of(sql_type(of)) } else { sql_type(of) })
        });
    };
    let invalid = || error("22P02", format!("a parameter is not a valid {}", of.name()));
    let item = |item: Option<String>| item.map_or(Some(Expr::value(Value::Null)), |item| of_text(of, &item));
    let items = match (is_array, is_binary) {
        (false, false) => return of_text(of, utf8(bytes)?).ok_or_else(invalid),
        (false, true) if oid == UUID => return uuid(bytes).map(text).ok_or_else(invalid),
        (false, true) => return binary_to_text(of, bytes).and_then(|text| of_text(of, &text)).ok_or_else(invalid),
        (true, false) => text_items(utf8(bytes)?),
        (true, true) => binary_items(of, Fields(bytes)),
    };
    let elem = items.and_then(|items| items.into_iter().map(item).collect()).ok_or_else(invalid)?;
    Ok(Expr::Array(Array { elem, named: true }))
}

fn of_text(of: PgType, value: &str) -> Option<Expr> {
    Some(match of {
        PgType::Text | PgType::Json => text(value),
        PgType::Int2 | PgType::Int4 | PgType::Int8 => match value.trim().parse::<i64>().ok()? {
            number @ 0.. => Expr::value(Value::Number(number.to_string(), false)),
            number => cast(text(number.to_string()), sql_type(of)),
        },
        PgType::Bytea => {
            let bytes = parse_hex(value).unwrap_or_else(|| value.into());
            Expr::value(Value::HexStringLiteral(hex(&bytes)))
        }
        PgType::Numeric if !value.contains(char::is_alphabetic) => {
            let scale = value.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            let precision = value.bytes().filter(u8::is_ascii_digit).count().max(1);
            cast(text(value), DataType::Decimal(ExactNumberInfo::PrecisionAndScale(precision as u64, scale as i64)))
        }
        PgType::Numeric => cast(text(value), DataType::DoublePrecision),
        PgType::Interval => Expr::Interval(Interval {
            value: Box::new(text(value.split(' ').map(in_units).collect::<Vec<_>>().join(" "))),
            leading_field: None,
            leading_precision: None,
            last_field: None,
            fractional_seconds_precision: None,
        }),
        // JDBC adds its zone, which Postgres ignores for these types.
        PgType::Timestamp | PgType::Time => {
            let time = value.find(':').unwrap_or(value.len());
            let end = value[time..].find(['+', '-', 'Z']).map_or(value.len(), |zone| time + zone);
            cast(text(value[..end].trim_end()), sql_type(of))
        }
        PgType::Date => cast(text(value.split(' ').next()?), sql_type(of)),
        _ => cast(text(value), sql_type(of)),
    })
}

/// The engine does not read the `03:04:05` of an interval.
fn in_units(word: &str) -> String {
    let (sign, time) = word.strip_prefix('-').map_or(("", word.trim_start_matches('+')), |time| ("-", time));
    let parts =
        time.split(':').zip(["hours", "minutes", "seconds"]).map(|(count, unit)| format!("{sign}{count} {unit}"));
    if word.contains(':') { parts.collect::<Vec<_>>().join(" ") } else { word.to_owned() }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    crate::rows::decode::write_hex(bytes, &mut text);
    text.split_off(2)
}

fn uuid(bytes: &[u8]) -> Option<String> {
    let hex = hex(<&[u8; 16]>::try_from(bytes).ok()?);
    Some([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}

fn binary_to_text(of: PgType, bytes: &[u8]) -> Option<String> {
    let long = || match *bytes {
        [a, b] => Some(i16::from_be_bytes([a, b]).into()),
        [a, b, c, d] => Some(i32::from_be_bytes([a, b, c, d]).into()),
        _ => bytes.try_into().ok().map(i64::from_be_bytes),
    };
    let scalar = match of {
        PgType::Text | PgType::Json => Scalar::Text(str::from_utf8(bytes).ok()?),
        PgType::Bytea => return Some(format!("\\x{}", hex(bytes))),
        PgType::Numeric => return numeric(Fields(bytes)),
        PgType::Interval => {
            let mut fields = Fields(bytes);
            let (micros, days, months) =
                (i64::from_be_bytes(fields.array().ok()?), fields.i32().ok()?, fields.i32().ok()?);
            return Some(format!("{months} months {days} days {micros} microseconds"));
        }
        PgType::Bool => Scalar::Bool(*bytes.first()? != 0),
        PgType::Int2 | PgType::Int4 | PgType::Int8 => Scalar::Long(long()?),
        PgType::Float4 => Scalar::Float(f32::from_be_bytes(bytes.try_into().ok()?)),
        PgType::Float8 => Scalar::Double(f64::from_be_bytes(bytes.try_into().ok()?)),
        PgType::Date => Scalar::Date(i32::try_from(long()?).ok()?.checked_add(EPOCH_DAYS)?),
        PgType::Time => Scalar::Time(u64::try_from(long()?).ok().filter(|micros| *micros < 86_400_000_000)? * 1000),
        PgType::Timestamp | PgType::Timestamptz => {
            let (micros, is_local) = (long()?.checked_add(EPOCH_MICROS)?, of == PgType::Timestamp);
            let nanos = micros.rem_euclid(1_000_000) as u32 * 1000;
            Scalar::Timestamp { seconds: micros.div_euclid(1_000_000), nanos, is_local }
        }
    };
    let mut text = String::new();
    scalar.write(&mut text);
    Some(text)
}

fn numeric(mut fields: Fields<'_>) -> Option<String> {
    let [count, weight, sign, scale] = [(); 4].map(|()| fields.u16().ok());
    let digits = (0..count?).map(|_| fields.u16().ok().filter(|digit| *digit < 10_000)).collect::<Option<Vec<_>>>()?;
    let (weight, scale) = (i32::from(weight? as i16), usize::from(scale?));
    if weight > 20 || scale > 80 || sign? & !0x4000 != 0 {
        return None;
    }
    let digit = |power: i32| usize::try_from(weight - power).ok().and_then(|at| digits.get(at)).copied().unwrap_or(0);
    let [mut whole, mut fraction] = [String::new(), String::new()];
    (0..=weight).rev().for_each(|power| _ = write!(whole, "{:04}", digit(power)));
    (1..=scale.div_ceil(4) as i32).for_each(|power| _ = write!(fraction, "{:04}", digit(-power)));
    let (sign, point) = (if sign? == 0 { "" } else { "-" }, if scale == 0 { "" } else { "." });
    Some(format!("{sign}{:0>1}{point}{}", whole.trim_start_matches('0'), &fraction[..scale]))
}

/// The items of an array of one dimension.
fn binary_items(of: PgType, mut fields: Fields<'_>) -> Option<Vec<Option<String>>> {
    let count = match [(); 3].map(|()| fields.i32().ok()) {
        [Some(0), ..] => 0,
        [Some(1), ..] => [fields.i32().ok()?, fields.i32().ok()?][0],
        _ => return None,
    };
    (0..count).map(|_| fields.value().ok()?.map_or(Some(None), |item| binary_to_text(of, item).map(Some))).collect()
}

/// The items of `{1,"a b",NULL}`.
fn text_items(text: &str) -> Option<Vec<Option<String>>> {
    let mut letters = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim().chars().peekable();
    let mut items = Vec::new();
    while letters.peek().is_some() {
        let (mut item, mut has_quotes, mut is_in_quotes) = (String::new(), false, false);
        while let Some(letter) = letters.next().filter(|letter| is_in_quotes || *letter != ',') {
            match letter {
                '"' => (has_quotes, is_in_quotes) = (true, !is_in_quotes),
                '\\' => item.push(letters.next()?),
                '{' if !is_in_quotes => return None,
                ' ' if !is_in_quotes && (has_quotes || item.is_empty()) => {}
                _ => item.push(letter),
            }
        }
        items.push(if has_quotes {
            Some(item)
        } else {
            Some(item.trim().to_owned()).filter(|it| !it.eq_ignore_ascii_case("null"))
        });
    }
    Some(items)
}
