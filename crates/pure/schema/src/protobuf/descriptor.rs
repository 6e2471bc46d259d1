//! `FileDescriptorProto` and its parts. Unlike the types of prost, these keep options as bytes, so custom ones survive.

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

use super::wire;

pub(super) type Options = Option<Vec<u8>>;

/// The numbers of the options that change what a schema means.
pub(super) const MESSAGE_SET: u32 = 1;
pub(super) const PACKED: u32 = 2;
pub(super) const MAP_ENTRY: u32 = 7;

/// Declares messages, with the number and the encoding of each field on its line.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = $tag:tt ($($how:tt)+),)+ })+) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub(super) struct $name {
            $(#[prost($($how)+, tag = $tag)] pub(super) $field: $type,)+
        }
    )+};
}

messages! {
    File {
        name: String = 1 (string),
        package: String = 2 (string),
        imports: Vec<String> = 3 (string, repeated),
        messages: Vec<Message> = 4 (message, repeated),
        enums: Vec<Enum> = 5 (message, repeated),
        services: Vec<Service> = 6 (message, repeated),
        extensions: Vec<Field> = 7 (message, repeated),
        options: Options = 8 (bytes = "vec", optional),
        public_imports: Vec<i32> = 10 (int32, repeated, packed = "false"),
        weak_imports: Vec<i32> = 11 (int32, repeated, packed = "false"),
        syntax: String = 12 (string),
    }
    Message {
        name: String = 1 (string),
        fields: Vec<Field> = 2 (message, repeated),
        messages: Vec<Message> = 3 (message, repeated),
        enums: Vec<Enum> = 4 (message, repeated),
        extension_ranges: Vec<Range> = 5 (message, repeated),
        extensions: Vec<Field> = 6 (message, repeated),
        options: Options = 7 (bytes = "vec", optional),
        oneofs: Vec<Oneof> = 8 (message, repeated),
        reserved_ranges: Vec<Range> = 9 (message, repeated),
        reserved_names: Vec<String> = 10 (string, repeated),
    }
    Range {
        start: Option<i32> = 1 (int32, optional),
        end: Option<i32> = 2 (int32, optional),
        options: Options = 3 (bytes = "vec", optional),
    }
    Field {
        name: String = 1 (string),
        extendee: String = 2 (string),
        number: i32 = 3 (int32),
        label: Option<i32> = 4 (enumeration = "Label", optional),
        kind: Option<i32> = 5 (enumeration = "Type", optional),
        type_name: String = 6 (string),
        default_value: Option<String> = 7 (string, optional),
        options: Options = 8 (bytes = "vec", optional),
        oneof_index: Option<i32> = 9 (int32, optional),
        json_name: Option<String> = 10 (string, optional),
        is_proto3_optional: bool = 17 (bool),
    }
    Oneof {
        name: String = 1 (string),
        options: Options = 2 (bytes = "vec", optional),
    }
    Enum {
        name: String = 1 (string),
        values: Vec<EnumValue> = 2 (message, repeated),
        options: Options = 3 (bytes = "vec", optional),
        reserved_ranges: Vec<Range> = 4 (message, repeated),
        reserved_names: Vec<String> = 5 (string, repeated),
    }
    EnumValue {
        name: String = 1 (string),
        number: Option<i32> = 2 (int32, optional),
        options: Options = 3 (bytes = "vec", optional),
    }
    Service {
        name: String = 1 (string),
        methods: Vec<Method> = 2 (message, repeated),
        options: Options = 3 (bytes = "vec", optional),
    }
    Method {
        name: String = 1 (string),
        input: String = 2 (string),
        output: String = 3 (string),
        options: Options = 4 (bytes = "vec", optional),
        streams_input: bool = 5 (bool),
        streams_output: bool = 6 (bool),
    }
}

pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// `unit_price` as `unitPrice`, or with `is_upper` as `UnitPrice`.
pub(super) fn camel_case(name: &str, mut is_upper: bool) -> String {
    let letters = name.chars().filter_map(|letter| {
        let was_upper = std::mem::replace(&mut is_upper, letter == '_');
        (letter != '_').then(|| if was_upper { letter.to_ascii_uppercase() } else { letter })
    });
    letters.collect()
}

/// The word for a type that has no name of its own.
pub(super) fn keyword(kind: Type) -> String {
    kind.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
}

pub(super) fn flag(options: &Options, number: u32) -> Option<bool> {
    wire::find(options.as_deref()?, number).map(|value| value.bits != 0)
}

impl Message {
    /// Whether it is the hidden message behind a map.
    pub(super) fn is_entry(&self) -> bool {
        flag(&self.options, MAP_ENTRY) == Some(true)
    }
}

impl Field {
    /// Without the oneof that protoc makes up for `optional` in proto3.
    pub(super) fn oneof(&self) -> Option<usize> {
        self.oneof_index.filter(|_| !self.is_proto3_optional).and_then(|index| index.try_into().ok())
    }
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == "proto3"
    }

    /// All messages with their full names, each before those inside it.
    pub(super) fn all_messages(&self) -> impl Iterator<Item = (String, &Message)> {
        let mut levels = vec![(self.package.clone(), self.messages.iter())];
        std::iter::from_fn(move || {
            loop {
                let (scope, rest) = levels.last_mut()?;
                let Some(message) = rest.next() else {
                    levels.pop();
                    continue;
                };
                let name = join(scope, &message.name);
                levels.push((name.clone(), message.messages.iter()));
                return Some((name, message));
            }
        })
    }

    /// Calls `visit` with the scope and the name of all that the file defines.
    pub(super) fn each_name(&self, mut visit: impl FnMut(&str, &str)) {
        let mut in_scope = |scope: &str, messages: &[Message], enums: &[Enum], extensions: &[Field]| {
            messages.iter().for_each(|message| visit(scope, &message.name));
            extensions.iter().for_each(|extension| visit(scope, &extension.name));
            for one in enums {
                visit(scope, &one.name);
                one.values.iter().for_each(|value| visit(scope, &value.name));
            }
        };
        in_scope(&self.package, &self.messages, &self.enums, &self.extensions);
        self.all_messages().for_each(|(name, one)| in_scope(&name, &one.messages, &one.enums, &one.extensions));
        for (name, message) in self.all_messages() {
            message.fields.iter().for_each(|field| visit(&name, &field.name));
            message.oneofs.iter().for_each(|oneof| visit(&name, &oneof.name));
        }
        for service in &self.services {
            visit(&self.package, &service.name);
            let name = join(&self.package, &service.name);
            service.methods.iter().for_each(|method| visit(&name, &method.name));
        }
    }

    pub(super) fn each_message_mut(&mut self, mut visit: impl FnMut(&str, &mut Message)) {
        fn walk(scope: &str, messages: &mut [Message], visit: &mut dyn FnMut(&str, &mut Message)) {
            for message in messages {
                let name = join(scope, &message.name);
                visit(&name, message);
                walk(&name, &mut message.messages, visit);
            }
        }
        walk(&self.package, &mut self.messages, &mut visit);
    }

    /// Calls `visit` with all options, their scope, and the word that precedes `Options` in the name of their message.
    pub(super) fn each_options_mut(&mut self, mut visit: impl FnMut(&str, &str, &mut Options)) {
        type Visit<'a> = dyn FnMut(&str, &str, &mut Options) + 'a;
        fn in_scope(scope: &str, enums: &mut [Enum], extensions: &mut [Field], visit: &mut Visit<'_>) {
            extensions.iter_mut().for_each(|extension| visit(scope, "Field", &mut extension.options));
            for one in enums {
                visit(scope, "Enum", &mut one.options);
                one.values.iter_mut().for_each(|value| visit(scope, "EnumValue", &mut value.options));
            }
        }
        visit(&self.package, "File", &mut self.options);
        in_scope(&self.package, &mut self.enums, &mut self.extensions, &mut visit);
        self.each_message_mut(|name, message| {
            visit(name, "Message", &mut message.options);
            message.fields.iter_mut().for_each(|field| visit(name, "Field", &mut field.options));
            message.oneofs.iter_mut().for_each(|oneof| visit(name, "Oneof", &mut oneof.options));
            message.extension_ranges.iter_mut().for_each(|range| visit(name, "ExtensionRange", &mut range.options));
            in_scope(name, &mut message.enums, &mut message.extensions, &mut visit);
        });
        for service in &mut self.services {
            visit(&self.package, "Service", &mut service.options);
            service.methods.iter_mut().for_each(|method| visit(&self.package, "Method", &mut method.options));
        }
    }

    pub(super) fn retain_imports(&mut self, keeps: impl Fn(&str) -> bool) {
        let mut kept = 0..;
        let new_indexes: Vec<_> = self.imports.iter().map(|name| keeps(name).then(|| kept.next()).flatten()).collect();
        for indexes in [&mut self.public_imports, &mut self.weak_imports] {
            *indexes = indexes.iter().filter_map(|index| *new_indexes.get(*index as usize)?).collect();
        }
        self.imports.retain(|name| keeps(name));
    }

    /// What records depend on: the order of the messages, and the numbers, names and types of their fields.
    pub(super) fn outline(&self) -> impl PartialEq + use<> {
        let messages = self.all_messages().map(|(name, message)| {
            let mut fields: Vec<_> = message
                .fields
                .iter()
                .map(|field| (field.number, field.name.clone(), field.label(), field.kind, field.type_name.clone()))
                .collect();
            fields.sort_unstable();
            (name, fields)
        });
        messages.collect::<Vec<_>>()
    }
}
