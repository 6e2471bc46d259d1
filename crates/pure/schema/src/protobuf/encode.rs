//! Writes a record from plain JSON or from Protobuf's own JSON. Fields go in the order of their numbers.

use std::ops::RangeInclusive;

use super::{
    Schema,
    descriptor::{Type, keyword},
    known::Known,
    types::{Enum, Field, MessageIn, Target},
    wire::{self, Value, Wire},
};
use crate::{
    Map, Unfit, VALUE_DEPTH_MAX,
    decimal::Decimal,
    error::excerpt,
    json::{Json, Node},
    plain::{parse_bytes, parse_not_finite},
};

type Encoded<T = ()> = Result<T, Unfit>;

/// The key by which Protobuf's JSON names the message in an `Any`.
const TYPE_KEY: &str = "@type";

struct Encoder<'a> {
    /// The types in an `Any` are those that this file sees.
    root: &'a Schema,
    out: &'a mut Vec<u8>,
    depth: usize,
}

pub(super) fn record(message: MessageIn<'_>, value: &Node, out: &mut Vec<u8>) -> Encoded {
    Encoder { root: message.file, out, depth: 0 }.message(message, None, value)
}

fn expected(what: &str, found: &Node) -> Unfit {
    Unfit::new(format!("expected {what}, found {}", found.described()))
}

impl Encoder<'_> {
    /// Writes the parts of an object or array.
    fn deeper(&mut self, write: impl FnOnce(&mut Self) -> Encoded) -> Encoded {
        if self.depth == VALUE_DEPTH_MAX {
            return Err(Unfit::new(format!("the value has more than {VALUE_DEPTH_MAX} levels")));
        }
        self.depth += 1;
        write(self).map(|()| self.depth -= 1)
    }

    /// Writes a field that is a group or has a length.
    fn enclosed(&mut self, number: u32, wire: Wire, write: impl FnOnce(&mut Self) -> Encoded) -> Encoded {
        wire::write_tag(number, wire, self.out);
        let start = self.out.len();
        write(self).map(|()| wire::close(number, wire, start, self.out))
    }

    fn message(&mut self, message: MessageIn<'_>, digits: Option<(u32, u32)>, node: &Node) -> Encoded {
        match (message.known, &node.value) {
            (Some(Known::Wrapper), _) => self.field(message, &message.fields[0], node),
            (Some(Known::Value), json) => {
                let index = match json {
                    Json::Null => 0,
                    Json::Number(_) => 1,
                    Json::Text(_) => 2,
                    Json::Bool(_) => 3,
                    Json::Object(_) => 4,
                    Json::List(_) => 5,
                };
                self.field(message, &message.fields[index], node)
            }
            (Some(Known::Any), _) if node.get(TYPE_KEY).is_some() => self.deeper(|this| this.any(node)),
            (_, Json::Object(members)) => self.deeper(|this| this.fields(message, members.iter())),
            (Some(known), _) => {
                let text = node.text().or(node.number().filter(|_| known == Known::Decimal));
                // The five bytes of `1e999` are a decimal of 415.
                budget::charge(if known == Known::Decimal { 512 } else { 0 })?;
                text.and_then(|text| known.encode(text, digits, self.out))
                    .ok_or_else(|| expected(known.expected(), node))
            }
            (None, _) => Err(expected("an object", node)),
        }
    }

    fn any(&mut self, node: &Node) -> Encoded {
        let url = node.get(TYPE_KEY).and_then(Node::text).unwrap_or_default();
        let name = url.rsplit('/').next().unwrap_or_default();
        let mut files = [self.root].into_iter().chain(self.root.imports.visible.values().map(|file| &**file));
        let inner = files.find_map(|file| Some(MessageIn { file, message: file.types.messages.get(name)? }));
        let unknown = || Unfit::new(format!("the schema has no message \"{}\"", excerpt(name))).in_field(TYPE_KEY);
        let inner = inner.ok_or_else(unknown)?;
        wire::write_field(1, Wire::Sized, Value { bits: 0, bytes: url.as_bytes() }, self.out);
        let members = node.members().unwrap_or_default();
        self.enclosed(2, Wire::Sized, |this| match node.get("value") {
            Some(value) if inner.known.is_some() && inner.known != Some(Known::Decimal) && members.len() == 2 => {
                this.message(inner, None, value).map_err(|unfit| unfit.in_field("value"))
            }
            _ => this.fields(inner, members.iter().filter(|(key, _)| key != TYPE_KEY)),
        })
    }

    fn fields<'n>(&mut self, message: MessageIn<'_>, members: impl Iterator<Item = &'n (String, Node)>) -> Encoded {
        for (field, key, node) in given(message, members)? {
            self.field(message, field, node).map_err(|unfit| unfit.in_field(key))?;
        }
        Ok(())
    }

    fn field(&mut self, message: MessageIn<'_>, field: &Field, node: &Node) -> Encoded {
        match message.target(field) {
            Target::Map(entry) => self.deeper(|this| this.map(field.number, entry, node)),
            target if field.is_repeated() => self.deeper(|this| this.list(field, target, node)),
            target => self.one(field, target, node, field.has_presence),
        }
    }

    fn list(&mut self, field: &Field, target: Target<'_>, node: &Node) -> Encoded {
        let items = node.items().ok_or_else(|| expected("an array", node))?;
        if field.is_packed && !items.is_empty() {
            return self.enclosed(field.number, Wire::Sized, |this| {
                for (index, item) in items.iter().enumerate() {
                    let bits = bits(field.kind, target, item).map_err(|unfit| unfit.in_item(index))?;
                    wire::write_number(field.wire, bits, this.out);
                }
                Ok(())
            });
        }
        for (index, item) in items.iter().enumerate() {
            self.one(field, target, item, true).map_err(|unfit| unfit.in_item(index))?;
        }
        Ok(())
    }

    fn map(&mut self, number: u32, entry: MessageIn<'_>, node: &Node) -> Encoded {
        let (key_field, value_field) = (&entry.fields[0], &entry.fields[1]);
        for (key, value) in node.members().ok_or_else(|| expected("an object", node))? {
            let json = match key.parse() {
                Ok(flag) if key_field.kind == Type::Bool => Json::Bool(flag),
                _ => Json::Text(key.clone()),
            };
            let written = self.enclosed(number, Wire::Sized, |this| {
                this.one(key_field, Target::Scalar, &Node { at: 0, value: json }, true)?;
                this.one(value_field, entry.target(value_field), value, true)
            });
            written.map_err(|unfit| unfit.in_field(key))?;
        }
        Ok(())
    }

    /// Writes one value with its tag. Only with `keeps_default` does it write a zero or an empty string.
    fn one(&mut self, field: &Field, target: Target<'_>, node: &Node, keeps_default: bool) -> Encoded {
        if let Target::Message(inner) = target {
            return self.enclosed(field.number, field.wire, |this| this.message(inner, field.digits, node));
        }
        let decoded;
        let value = match field.kind {
            Type::String => Value { bits: 0, bytes: node.text().ok_or_else(|| expected("a string", node))?.as_bytes() },
            Type::Bytes => {
                decoded = node.text().and_then(parse_bytes).ok_or_else(|| expected("bytes in base64", node))?;
                Value { bits: 0, bytes: &decoded }
            }
            kind => Value { bits: bits(kind, target, node)?, bytes: &[] },
        };
        if keeps_default || value != Value::default() {
            wire::write_field(field.number, field.wire, value, self.out);
        }
        Ok(())
    }
}

/// The fields that the members of an object set, in the order of their numbers.
fn given<'m, 'n>(
    message: MessageIn<'m>,
    members: impl Iterator<Item = &'n (String, Node)>,
) -> Encoded<Vec<(&'m Field, &'n str, &'n Node)>> {
    let (mut given, mut chosen) = (Vec::new(), Map::default());
    for (key, node) in members {
        let unfit = |why: String| Unfit::new(why).in_field(key);
        let index =
            message.by_name.get(key).ok_or_else(|| unfit(format!("{} has no such field", message.name.local())))?;
        let field = &message.message.fields[*index];
        if matches!(node.value, Json::Null) && !message.holds_null(field) {
            continue;
        }
        if let Some(oneof) = field.oneof
            && let Some(other) = chosen.insert(oneof, key)
        {
            return Err(unfit(format!(
                "{other} is also set, but the oneof {} allows only one field",
                message.oneofs[oneof].name
            )));
        }
        given.push((field, &**key, node));
    }
    given.sort_by_key(|(field, ..)| field.number);
    if let Some([(_, first, _), (_, second, _)]) = given.windows(2).find(|pair| pair[0].0.number == pair[1].0.number) {
        return Err(Unfit::new(format!("it is the same field as {first}")).in_field(second));
    }
    let mut required = message.required.iter().map(|index| &message.fields[*index]);
    match required.find(|field| given.binary_search_by_key(&field.number, |(one, ..)| one.number).is_err()) {
        Some(missing) => Err(Unfit::new("it is required, and missing").in_field(&missing.name)),
        None => Ok(given),
    }
}

/// The bits of a number, a bool or an enum.
fn bits(kind: Type, target: Target<'_>, node: &Node) -> Encoded<u64> {
    let within = |range: RangeInclusive<i128>| {
        let number = integer(node).filter(|number| range.contains(number));
        number.ok_or_else(|| expected(&format!("an integer from {} to {}", range.start(), range.end()), node))
    };
    let number = match (kind, target, &node.value) {
        (_, Target::Enum(symbols), _) => symbol(symbols, node)?.into(),
        (Type::Bool, _, Json::Bool(flag)) => (*flag).into(),
        (Type::Bool, ..) => return Err(expected("true or false", node)),
        (Type::Float | Type::Double, ..) => {
            return float(kind, node).ok_or_else(|| expected(&format!("a number that fits a {}", keyword(kind)), node));
        }
        (Type::Int32 | Type::Sint32 | Type::Sfixed32, ..) => within(i32::MIN.into()..=i32::MAX.into())?,
        (Type::Uint32 | Type::Fixed32, ..) => within(0..=u32::MAX.into())?,
        (Type::Uint64 | Type::Fixed64, ..) => within(0..=u64::MAX.into())?,
        _ => within(i64::MIN.into()..=i64::MAX.into())?,
    };
    Ok(if matches!(kind, Type::Sint32 | Type::Sint64) { (number << 1) ^ (number >> 127) } else { number } as u64)
}

/// Also in quotes, and as `1.0` or `1e3`.
fn integer(node: &Node) -> Option<i128> {
    let text = node.number().or(node.text())?;
    text.parse().ok().or_else(|| {
        let Decimal { is_negative, digits, exponent } = Decimal::parse(text)?;
        let digits: i128 = format!("{}0{digits}", if is_negative { "-" } else { "" }).parse().ok()?;
        digits.checked_mul(10_i128.checked_pow(exponent.try_into().ok()?)?)
    })
}

fn float(kind: Type, node: &Node) -> Option<u64> {
    let text = node.number().or(node.text())?;
    let named = parse_not_finite(text);
    if kind == Type::Double {
        return named.or_else(|| text.parse().ok().filter(|number: &f64| number.is_finite())).map(f64::to_bits);
    }
    let number =
        named.map(|number| number as f32).or_else(|| text.parse().ok().filter(|number: &f32| number.is_finite()));
    number.map(|number| number.to_bits().into())
}

fn symbol(symbols: &Enum, node: &Node) -> Encoded<i32> {
    let named = match &node.value {
        Json::Null if symbols.is_null => Some(0),
        Json::Text(name) => symbols.by_name.get(name).copied(),
        _ => None,
    };
    named.or_else(|| integer(node)?.try_into().ok()).ok_or_else(|| {
        let names: Vec<_> = symbols.by_name.keys().take(50).map(String::as_str).collect();
        expected(&format!("one of {}", excerpt(&names.join(", "))), node)
    })
}
