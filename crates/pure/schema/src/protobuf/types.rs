//! The messages and enums of a file, as tables for reading and writing records.

use std::ops::Deref;

use super::{
    Schema,
    descriptor::{self, File, Label, Type, camel_case, flag, join},
    features::Features,
    known::{self, Known},
    link::Imports,
    wire::Wire,
};
use crate::{JsonKey, Map, Set};

/// By their full names.
pub(super) struct Types {
    pub(super) package: String,
    pub(super) messages: Map<String, Message>,
    pub(super) enums: Map<String, Enum>,
    /// The messages that are in no other.
    pub(super) top: Vec<usize>,
    pub(super) has_extensions: bool,
}

pub(super) struct Name {
    pub(super) full: String,
    package_length: usize,
}

impl Name {
    /// Without the package.
    pub(super) fn local(&self) -> &str {
        self.full[self.package_length..].trim_start_matches('.')
    }
}

pub(super) struct Message {
    pub(super) name: Name,
    pub(super) indexes: Vec<u32>,
    pub(super) nested: Vec<usize>,
    /// In the order of their declaration.
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    by_number: Map<u32, usize>,
    /// Also by the names in Protobuf's JSON.
    pub(super) by_name: Map<String, usize>,
    pub(super) required: Vec<usize>,
    pub(super) is_entry: bool,
    /// Whether it is the entry of a map that the text declares as a message, in front of another message.
    pub(super) is_explicit_entry: bool,
    pub(super) known: Option<Known>,
}

pub(super) struct Oneof {
    pub(super) name: String,
    /// A text declares them in a row.
    pub(super) fields: std::ops::Range<usize>,
}

pub(super) struct Field {
    pub(super) name: String,
    pub(super) key: JsonKey,
    pub(super) number: u32,
    pub(super) label: Label,
    pub(super) kind: Type,
    pub(super) wire: Wire,
    /// For a message, group or enum: the index of its file among the imports, unless it is this one, and its own there.
    target: Option<(Option<usize>, usize)>,
    pub(super) oneof: Option<usize>,
    /// Whether being absent differs from having the default.
    pub(super) has_presence: bool,
    /// Whether the encoder demands it. The decoder goes by the label, because earlier releases wrote records without a
    /// field that only a feature requires.
    is_required: bool,
    pub(super) is_packed: bool,
    /// The precision and scale that the options of a decimal declare.
    pub(super) digits: Option<(u32, u32)>,
}

pub(super) struct Enum {
    pub(super) name: Name,
    /// Of several names for a number, the first.
    pub(super) by_number: Map<i32, String>,
    pub(super) by_name: Map<String, i32>,
    pub(super) is_null: bool,
}

impl Message {
    /// The index of the field with this number.
    #[inline]
    pub(super) fn index_of(&self, number: u32) -> Option<usize> {
        // Most messages number their fields from 1, without gaps.
        let usual = (number as usize).wrapping_sub(1);
        if self.fields.get(usual).is_some_and(|field| field.number == number) {
            return Some(usual);
        }
        self.by_number.get(&number).copied()
    }
}

impl Field {
    pub(super) fn is_repeated(&self) -> bool {
        self.label == Label::Repeated
    }
}

/// A message with its file, through which the types of its fields are found.
#[derive(Clone, Copy)]
pub(super) struct MessageIn<'a> {
    pub(super) file: &'a Schema,
    pub(super) message: &'a Message,
}

impl Deref for MessageIn<'_> {
    type Target = Message;

    fn deref(&self) -> &Message {
        self.message
    }
}

/// The type of a field, or of its items.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Scalar,
    Enum(&'a Enum),
    Message(MessageIn<'a>),
    /// With its entry, whose fields are the key and the value.
    Map(MessageIn<'a>),
}

impl<'a> MessageIn<'a> {
    /// Whether null is a value of a field, and so cannot say that the field is absent.
    pub(super) fn holds_null(self, field: &Field) -> bool {
        match self.target(field) {
            _ if field.is_repeated() => false,
            Target::Enum(symbols) => symbols.is_null,
            Target::Message(inner) => inner.known == Some(Known::Value),
            _ => false,
        }
    }

    #[inline(always)]
    pub(super) fn target(self, field: &Field) -> Target<'a> {
        let Some((import, index)) = field.target else { return Target::Scalar };
        let file = import.map_or(self.file, |import| &self.file.imports.visible[import]);
        if field.kind == Type::Enum {
            return Target::Enum(&file.types.enums[index]);
        }
        let inner = Self { file, message: &file.types.messages[index] };
        let is_map = inner.is_entry && field.is_repeated() && field.kind == Type::Message;
        if is_map { Target::Map(inner) } else { Target::Message(inner) }
    }
}

impl Types {
    pub(super) fn new(file: &File, imports: &Imports, explicit_entries: &Set<String>) -> Self {
        let name = |full: &str| Name { full: full.to_owned(), package_length: file.package.len() };
        let declared: Map<_, _> = file.all_messages().collect();
        let scopes = declared.iter().map(|(name, message)| (name, &message.enums));
        let mut enums = Map::default();
        for (scope, list) in [(&file.package, &file.enums)].into_iter().chain(scopes) {
            let named = list.iter().map(|one| (join(scope, &one.name), one));
            enums.extend(named.map(|(full, one)| (full.clone(), Enum::new(name(&full), one))));
        }

        let mut targets = Map::<&str, _>::default();
        for (import, other) in imports.visible.values().enumerate() {
            let names = other.types.messages.keys().enumerate().chain(other.types.enums.keys().enumerate());
            targets.extend(names.map(|(index, name)| (&**name, (Some(import), index))));
        }
        let names = declared.keys().enumerate().chain(enums.keys().enumerate());
        targets.extend(names.map(|(index, name)| (&**name, (None, index))));

        let inside = |scope: &str, list: &[descriptor::Message]| -> Vec<usize> {
            list.iter().filter_map(|one| declared.get_index_of(&join(scope, &one.name))).collect()
        };
        let (mut messages, features) = (Map::default(), Features::of(file));
        for (full, one) in &declared {
            let fields = one.fields.iter().map(|field| {
                Field::new(field, targets.get(field.type_name.trim_start_matches('.')).copied(), &features)
            });
            let mut message = Message::new(name(full), one, fields.collect(), inside(full, &one.messages));
            message.is_explicit_entry = explicit_entries.contains(full);
            messages.insert(full.clone(), message);
        }

        let top = inside(&file.package, &file.messages);
        let mut levels = vec![(Vec::new(), top.clone())];
        while let Some((outer, level)) = levels.pop() {
            for (index, at) in (0..).zip(level) {
                messages[at].indexes = [&outer[..], &[index]].concat();
                levels.push((messages[at].indexes.clone(), messages[at].nested.clone()));
            }
        }
        let has_extensions = !file.extensions.is_empty() || declared.values().any(|one| !one.extensions.is_empty());
        Self { package: file.package.clone(), messages, enums, top, has_extensions }
    }
}

impl Message {
    fn new(name: Name, declared: &descriptor::Message, fields: Vec<Field>, nested: Vec<usize>) -> Self {
        let mut oneofs: Vec<_> =
            declared.oneofs.iter().map(|one| Oneof { name: one.name.clone(), fields: 0..0 }).collect();
        for (index, field) in fields.iter().enumerate() {
            if let Some(Oneof { fields, .. }) = field.oneof.map(|oneof| &mut oneofs[oneof]) {
                *fields = if fields.end == 0 { index } else { fields.start }..index + 1;
            }
        }
        let indexed = || declared.fields.iter().zip(0..);
        // A name of Protobuf's JSON that two fields share means neither.
        let mut json_names = Map::<_, Option<usize>>::default();
        for (field, index) in indexed() {
            let name = field.json_name.clone().unwrap_or_else(|| camel_case(&field.name, false));
            json_names.entry(name).and_modify(|shared| *shared = None).or_insert(Some(index));
        }
        // The names that the decoder prints come last, and so replace equal ones.
        let by_name = (json_names.into_iter().filter_map(|(name, index)| Some((name, index?))))
            .chain(indexed().map(|(field, index)| (field.name.clone(), index)));
        Self {
            known: Known::of(&name.full, declared),
            name,
            indexes: Vec::new(),
            nested,
            oneofs,
            by_number: fields.iter().map(|field| field.number).zip(0..).collect(),
            by_name: by_name.collect(),
            required: (0..fields.len()).filter(|index| fields[*index].is_required).collect(),
            is_entry: declared.is_entry(),
            is_explicit_entry: false,
            fields,
        }
    }
}

impl Field {
    fn new(declared: &descriptor::Field, target: Option<(Option<usize>, usize)>, features: &Features<'_>) -> Self {
        let (kind, label, wire) = (declared.kind(), declared.label(), Wire::of(declared.kind()));
        let is_repeated = label == Label::Repeated;
        let is_plain = label == Label::Optional && declared.oneof_index.is_none();
        let is_implicit = is_plain && !matches!(kind, Type::Message | Type::Group) && features.is_implicit(declared);
        Self {
            name: declared.name.clone(),
            key: JsonKey::new(&declared.name),
            number: declared.number as u32,
            label,
            kind,
            wire,
            target,
            oneof: declared.oneof(),
            has_presence: !is_repeated && !is_implicit,
            is_required: label == Label::Required || is_plain && features.is_required(declared),
            is_packed: is_repeated
                && wire.is_number()
                && flag(&declared.options, descriptor::PACKED).unwrap_or_else(|| features.is_packed(declared)),
            digits: known::declared_digits(&declared.options),
        }
    }
}

impl Enum {
    fn new(name: Name, declared: &descriptor::Enum) -> Self {
        let mut by_number = Map::default();
        declared.values.iter().for_each(|value| _ = by_number.entry(value.number()).or_insert(value.name.clone()));
        let by_name = declared.values.iter().map(|value| (value.name.clone(), value.number())).collect();
        Self { is_null: name.full == "google.protobuf.NullValue", name, by_number, by_name }
    }
}
