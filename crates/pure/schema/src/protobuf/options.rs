//! Converts options and other constants between their text and their binary form.
//!
//! An option that is not declared, or whose value does not fit its declaration, stays text. It is part of the stored
//! schema, but not of the descriptor that clients get. Confluent's registry does the same.

use std::fmt::{self, Write as _};

use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor};

use super::{
    descriptor::{Label, Options, Type},
    names::candidates,
    source::{DEPTH_MAX, shortened},
    wire::{self, Value, Wire},
};
use crate::{Invalid, Scalar};

/// The field of all options messages for unresolved options. Here, each of its values is the text `name = value`.
pub(super) const UNINTERPRETED: u32 = 999;

/// A field or extension that is set.
pub(super) struct Setting {
    /// The full name, if it is an extension.
    pub(super) name: String,
    pub(super) is_extension: bool,
    is_list: bool,
    /// Each may have several lines.
    pub(super) values: Vec<String>,
}

/// The message of the options of a `Field`, an `Enum` and so on.
fn message_of(pool: &DescriptorPool, of: &str) -> Option<MessageDescriptor> {
    let name = format!("google.protobuf.{of}Options");
    pool.get_message_by_name(&name).or_else(|| DescriptorPool::global().get_message_by_name(&name))
}

/// A field or extension without values, and its type.
fn declared(message: &MessageDescriptor, number: u32) -> Option<(Setting, Type, Kind)> {
    let (name, is_extension, proto, kind) = match message.get_field(number) {
        Some(field) => (field.name().to_owned(), false, field.field_descriptor_proto().clone(), field.kind()),
        None => {
            let field = message.get_extension(number)?;
            (field.full_name().to_owned(), true, field.field_descriptor_proto().clone(), field.kind())
        }
    };
    let name = match &kind {
        Kind::Message(group) if proto.r#type() == Type::Group && !is_extension => group.name().to_owned(),
        _ => name,
    };
    let is_list = proto.label() == Label::Repeated;
    Some((Setting { name, is_extension, is_list, values: Vec::new() }, proto.r#type(), kind))
}

/// Separates the options in binary form from the unresolved ones.
pub(super) fn split(bytes: &[u8]) -> (Vec<u8>, Vec<&[u8]>) {
    let (mut binary, mut unresolved) = (Vec::new(), Vec::new());
    for (number, wire, value) in wire::fields(bytes) {
        match number {
            UNINTERPRETED => unresolved.push(value.bytes),
            _ => wire::write_field(number, wire, value, &mut binary),
        }
    }
    (binary, unresolved)
}

pub(super) fn append_text(text: &str, out: &mut Vec<u8>) {
    wire::write_field(UNINTERPRETED, Wire::Sized, Value { bits: 0, bytes: text.as_bytes() }, out);
}

/// The names and values of the unresolved options.
pub(super) fn unresolved(options: &Options) -> impl Iterator<Item = (&str, &str)> {
    let fields = wire::fields(options.as_deref().unwrap_or_default()).filter(|field| field.0 == UNINTERPRETED);
    fields.filter_map(|field| str::from_utf8(field.2.bytes).ok()?.split_once(" = "))
}

pub(super) fn remove_unresolved(options: &mut Options) {
    *options = options.as_deref().map(|bytes| split(bytes).0).filter(|bytes| !bytes.is_empty());
}

/// Converts the options that `pool` declares to their binary form.
pub(super) fn resolve(pool: &DescriptorPool, scope: &str, of: &str, options: &mut Options) {
    let Some(bytes) = options.as_deref() else { return };
    let (message, mut out) = (message_of(pool, of), split(bytes).0);
    for (name, value) in unresolved(options) {
        // Protobuf merges concatenated messages: lists grow, and the last value of anything else wins.
        match message.as_ref().and_then(|message| encoded(message, scope, name, value)) {
            Some(bytes) => out.extend(bytes),
            None => append_text(&format!("{name} = {value}"), &mut out),
        }
    }
    *options = Some(out);
}

/// Parses `(a).b = 1` as `[full.name.of.a] { b: 1 }` in Protobuf's text format.
fn encoded(message: &MessageDescriptor, scope: &str, name: &str, value: &str) -> Option<Vec<u8>> {
    // Clients reject features in a file without an edition.
    if matches!(name.split('.').next(), Some("features" | "uninterpreted_option")) {
        return None;
    }
    let (mut parts, mut rest) = (Vec::new(), name);
    loop {
        let (part, after) = match rest.strip_prefix('(') {
            Some(inner) => {
                let (name, after) = inner.split_once(')')?;
                let found = candidates(scope, name).find_map(|full| message.parent_pool().get_extension_by_name(&full));
                (format!("[{}]", found?.full_name()), after)
            }
            None => {
                let (name, after) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
                (name.to_owned(), after)
            }
        };
        parts.push(part);
        if after.is_empty() {
            break;
        }
        rest = after.strip_prefix('.')?;
    }
    // The parser of the text format recurses for each part.
    if parts.len() > DEPTH_MAX + 1 {
        return None;
    }
    let text = format!("{}: {value}{}", parts.join(" { "), " }".repeat(parts.len() - 1));
    DynamicMessage::parse_text_format(message.clone(), &text).ok().map(|options| options.encode_to_vec())
}

/// Merges and sorts the options in binary form. Removes those that no import declares: a text cannot express them.
pub(super) fn tidy(pool: &DescriptorPool, of: &str, options: &mut Options) -> Result<(), Invalid> {
    let (Some(bytes), Some(message)) = (options.as_deref(), options.as_ref().and_then(|_| message_of(pool, of))) else {
        return Ok(());
    };
    let merged = DynamicMessage::decode(message.clone(), &*split(bytes).0);
    let merged = merged.map_err(|error| Invalid::new(format!("an option is malformed: {}", shortened(&error))))?;
    let mut out = in_order(&message, &merged.encode_to_vec());
    unresolved(options).for_each(|(name, value)| append_text(&format!("{name} = {value}"), &mut out));
    *options = Some(out).filter(|bytes| !bytes.is_empty());
    Ok(())
}

/// prost-reflect writes the entries of a map in a random order.
fn in_order(message: &MessageDescriptor, bytes: &[u8]) -> Vec<u8> {
    let mut fields = Vec::new();
    for (number, wire, value) in wire::fields(bytes) {
        let Some((_, _, kind)) = declared(message, number) else { continue };
        let inner = kind.as_message();
        let key = inner.filter(|inner| inner.is_map_entry()).and_then(|_| wire::find(value.bytes, 1));
        let bytes = inner.map_or_else(|| value.bytes.to_vec(), |inner| in_order(inner, value.bytes));
        fields.push(((number, key), wire, value.bits, bytes));
    }
    fields.sort_by_key(|field| field.0);
    let mut out = Vec::new();
    for ((number, _), wire, bits, bytes) in &fields {
        wire::write_field(*number, *wire, Value { bits: *bits, bytes }, &mut out);
    }
    out
}

pub(super) fn read(pool: &DescriptorPool, of: &str, options: &Options) -> Vec<Setting> {
    options.as_ref().and_then(|bytes| Some(settings(&message_of(pool, of)?, &split(bytes).0))).unwrap_or_default()
}

fn settings(message: &MessageDescriptor, bytes: &[u8]) -> Vec<Setting> {
    let fields: Vec<_> = wire::fields(bytes).collect();
    let settings = fields.chunk_by(|a, b| a.0 == b.0).filter_map(|run| {
        let (mut setting, of, kind) = declared(message, run[0].0)?;
        // One byte can print as a long enum symbol, and each value may repeat the option's name.
        let mut add = |value| {
            let text = constant(of, &kind, value);
            budget::charge(64 + 4 * (setting.name.len() + text.len())).ok().map(|()| setting.values.push(text))
        };
        for &(_, wire, mut value) in run {
            if wire == Wire::of(of) {
                add(value)?;
                continue;
            }
            while let Ok(item) = wire::read_value(Wire::of(of), &mut value.bytes) {
                add(item)?;
            }
        }
        Some(setting)
    });
    settings.collect()
}

fn constant(of: Type, kind: &Kind, value: Value<'_>) -> String {
    if let Kind::Message(message) = kind {
        let members =
            settings(message, value.bytes).into_iter().map(|Setting { name, is_extension, is_list, values }| {
                let value = if is_list { block('[', &values, ']') } else { values.concat() };
                if is_extension { format!("[{name}]: {value}") } else { format!("{name}: {value}") }
            });
        return block('{', &members.collect::<Vec<_>>(), '}');
    }
    if let Some(symbol) = kind.as_enum().and_then(|symbols| symbols.get_value(value.bits as i32)) {
        return symbol.name().to_owned();
    }
    match value.scalar(of) {
        Ok(Scalar::Float(number)) => float(number),
        Ok(Scalar::Double(number)) => float(number),
        Ok(Scalar::Text(text)) => quoted(text),
        Ok(Scalar::Bytes(_)) | Err(_) => format!("\"{}\"", escaped(value.bytes)),
        Ok(other) => {
            let mut text = String::new();
            other.write(&mut text);
            text
        }
    }
}

/// One item on each line.
pub(super) fn block(open: char, items: &[String], close: char) -> String {
    if items.is_empty() {
        return format!("{open}{close}");
    }
    format!("{open}\n  {}\n{close}", items.join(",\n").replace('\n', "\n  "))
}

pub(super) fn float(number: impl fmt::Debug) -> String {
    let text = format!("{number:?}").to_ascii_lowercase();
    text.strip_suffix(".0").filter(|whole| *whole != "-0").unwrap_or(&text).to_owned()
}

/// As protoc does it. An octal escape has three digits at most, whereas a hexadecimal one may swallow what follows.
pub(super) fn escaped(bytes: &[u8]) -> String {
    let mut out = String::new();
    for byte in bytes {
        match byte {
            b' '..=b'~' | b'\n' | b'\r' | b'\t' => out.extend(byte.escape_ascii().map(char::from)),
            _ => _ = write!(out, "\\{byte:03o}"),
        }
    }
    out
}

pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for letter in text.chars() {
        if letter.is_ascii_control() || matches!(letter, '"' | '\\') {
            out.push_str(&escaped(&[letter as u8]));
        } else {
            out.push(letter);
        }
    }
    out + "\""
}
