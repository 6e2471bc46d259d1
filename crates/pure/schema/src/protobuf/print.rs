//! Prints a linked descriptor as a `.proto` file, in the layout that Confluent's registry stores.
//!
//! Unlike there, a oneof stays between the fields around it, and a nested message precedes any map or group that came
//! after it. Maps and groups declare messages too, and records name a message by its position.

use prost_reflect::DescriptorPool;

use super::{
    descriptor::{self, Enum, Field, Label, Message, Options, Range, Service, Type, camel_case, flag, join, keyword},
    link::Linked,
    names::outwards,
    options::{self, block, quoted},
};
use crate::{Map, Set};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// Names are short, for people.
    Stored,
    /// Imports are sorted, names are complete, and explicit entries become maps.
    Normalized,
}

/// The name of a type must not begin with one of these.
const KEYWORDS: &str = "bool bytes double enum extend extensions fixed32 fixed64 float group int32 int64 map message \
    oneof option optional repeated required reserved sfixed32 sfixed64 sint32 sint64 stream string uint32 uint64";

/// Statements, with an empty line between those of different sorts.
#[derive(Default)]
struct Body {
    text: String,
    sort: &'static str,
}

impl Body {
    fn add(&mut self, sort: &'static str, statement: &str) {
        if std::mem::replace(&mut self.sort, sort) != sort && !self.text.is_empty() {
            self.text.push('\n');
        }
        self.text.extend([statement, "\n"]);
    }

    fn after(self, head: &str) -> String {
        let mut out = format!("{head} {{{}", if self.text.is_empty() { "" } else { "\n" });
        self.text.lines().for_each(|line| out.extend([if line.is_empty() { "" } else { "  " }, line, "\n"]));
        out + "}"
    }
}

/// The messages and extensions of a file or message, and how many of each are printed.
struct Scope<'a> {
    name: &'a str,
    messages: &'a [Message],
    extensions: &'a [Field],
    /// The names of the maps and groups, with the index of the message that each declares.
    declares: Map<&'a str, usize>,
    /// These messages, with the index of the field if that is an extension.
    declared: Map<usize, Option<usize>>,
    next_message: usize,
    next_extension: usize,
}

impl<'a> Scope<'a> {
    /// The entries in `explicit` stay messages.
    fn new(
        name: &'a str,
        messages: &'a [Message],
        extensions: &'a [Field],
        fields: &'a [Field],
        explicit: &Set<String>,
    ) -> Self {
        let by_name: Map<_, _> = messages.iter().map(|one| format!(".{}", join(name, &one.name))).zip(0..).collect();
        let (mut declares, mut declared, mut last) = (Map::default(), Map::default(), None);
        let of_extensions = extensions.iter().enumerate().map(|(at, field)| (Some(at), field));
        for (extension, field) in fields.iter().map(|field| (None, field)).chain(of_extensions) {
            let Some(&index) = by_name.get(&field.type_name) else { continue };
            // An entry that is out of order is printed as the message that it is, and so keeps its position.
            let is_map = extension.is_none()
                && last < Some(index)
                && is_map(field, &messages[index])
                && !explicit.contains(field.type_name.trim_start_matches('.'));
            if (is_map || field.kind() == Type::Group) && !declared.contains_key(&index) {
                declares.insert(&*field.name, index);
                declared.insert(index, extension);
                last = Some(index);
            }
        }
        Self { name, messages, extensions, declares, declared, next_message: 0, next_extension: 0 }
    }
}

/// Whether `map<…>` would declare exactly this field and this message.
fn is_map(field: &Field, entry: &Message) -> bool {
    let is_plain = |(field, name): (&Field, &str)| field.name == name && field.options.is_none();
    entry.is_entry()
        && (field.label(), field.kind()) == (Label::Repeated, Type::Message)
        && entry.name == camel_case(&field.name, true) + "Entry"
        && entry.fields.iter().zip(["key", "value"]).all(is_plain)
        && entry.messages.is_empty()
        && entry.enums.is_empty()
}

pub(super) fn file(linked: &Linked, style: Style) -> String {
    let Linked { file, pool, .. } = linked;
    let symbols = if style == Style::Stored { symbols(linked) } else { Set::default() };
    let explicit = if style == Style::Stored { linked.explicit_entries.clone() } else { Set::default() };
    let printer = Printer { pool, package: &file.package, is_proto3: file.is_proto3(), style, symbols, explicit };
    let mut body = Body::default();
    body.add("head", if file.is_proto3() { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
    if !file.package.is_empty() {
        body.add("head", &format!("package {};", file.package));
    }
    let mut imports: Map<_, _> = file.imports.iter().map(|name| (name, "")).collect();
    for (indexes, word) in [(&file.weak_imports, "weak "), (&file.public_imports, "public ")] {
        imports.extend(indexes.iter().map(|index| (&file.imports[*index as usize], word)));
    }
    if style == Style::Normalized {
        imports.sort_keys();
    }
    imports.iter().for_each(|(name, word)| body.add("import", &format!("import {word}{};", quoted(name))));
    printer.add_options(&file.package, "File", &file.options, &mut body);
    let scope = Scope::new(&file.package, &file.messages, &file.extensions, &[], &printer.explicit);
    printer.add_rest(scope, &file.enums, &mut body);
    file.services.iter().for_each(|service| body.add("service", &printer.service(service)));
    body.text
}

/// All names that can hide another.
fn symbols(Linked { file, pool, .. }: &Linked) -> Set<String> {
    let mut symbols = Set::default();
    file.each_name(|scope, name| _ = symbols.insert(join(scope, name)));
    symbols.extend(pool.all_messages().map(|one| one.full_name().to_owned()));
    symbols.extend(pool.all_enums().map(|one| one.full_name().to_owned()));
    symbols.extend(pool.all_extensions().map(|one| one.full_name().to_owned()));
    symbols.extend(pool.services().map(|one| one.full_name().to_owned()));
    pool.files().for_each(|file| symbols.extend(outwards(file.package_name()).map(str::to_owned)));
    symbols
}

struct Printer<'a> {
    pool: &'a DescriptorPool,
    package: &'a str,
    is_proto3: bool,
    style: Style,
    symbols: Set<String>,
    explicit: Set<String>,
}

impl Printer<'_> {
    /// How `scope` names a type: without what their names share within the package, if nothing hides it then.
    fn name(&self, scope: &str, full: &str) -> String {
        let full = full.trim_start_matches('.');
        let shared = outwards(scope).filter(|shared| shared.len() >= self.package.len());
        let mut short = shared.chain([""]).filter_map(|shared| {
            let rest = if shared.is_empty() { full } else { full.strip_prefix(shared)?.strip_prefix('.')? };
            let first = rest.split('.').next().filter(|first| !KEYWORDS.split(' ').any(|word| word == *first))?;
            (outwards(scope).find(|outer| self.symbols.contains(&join(outer, first)))? == shared).then_some(rest)
        });
        let short = if self.style == Style::Stored { short.next() } else { None };
        short.map_or_else(|| format!(".{full}"), str::to_owned)
    }

    fn options(&self, scope: &str, of: &str, options: &Options) -> Vec<String> {
        let settings = options::read(self.pool, of, options).into_iter().flat_map(|one| {
            let name = if one.is_extension { format!("({})", self.name(scope, &one.name)) } else { one.name };
            one.values.into_iter().map(move |value| format!("{name} = {value}"))
        });
        let mut unresolved: Vec<_> = options::unresolved(options).collect();
        if self.style == Style::Normalized {
            unresolved.sort_by_key(|(name, _)| *name);
        }
        settings.chain(unresolved.into_iter().map(|(name, value)| format!("{name} = {value}"))).collect()
    }

    fn add_options(&self, scope: &str, of: &str, options: &Options, body: &mut Body) {
        self.options(scope, of, options).iter().for_each(|option| body.add("option", &format!("option {option};")));
    }

    /// Adds the messages before `end` that no map or group declares.
    fn add_messages(&self, scope: &mut Scope<'_>, end: usize, body: &mut Body) {
        for index in scope.next_message..end {
            let message = &scope.messages[index];
            match scope.declared.get(&index) {
                None => {
                    body.add("type", &self.message(scope.name, message).after(&format!("message {}", message.name)))
                }
                Some(&Some(extension)) => self.add_extensions(scope, extension + 1, body),
                Some(None) => {}
            }
        }
        scope.next_message = scope.next_message.max(end);
    }

    fn add_extensions(&self, scope: &mut Scope<'_>, end: usize, body: &mut Body) {
        let extensions = scope.extensions.get(scope.next_extension..end).unwrap_or_default();
        for run in extensions.chunk_by(|a, b| a.extendee == b.extendee) {
            let mut fields = Body::default();
            run.iter().for_each(|field| fields.add("field", &self.field(scope, field)));
            body.add("extend", &fields.after(&format!("extend {}", self.name(scope.name, &run[0].extendee))));
        }
        scope.next_extension = scope.next_extension.max(end);
    }

    fn add_rest(&self, mut scope: Scope<'_>, enums: &[Enum], body: &mut Body) {
        let (messages, extensions) = (scope.messages.len(), scope.extensions.len());
        self.add_messages(&mut scope, messages, body);
        enums.iter().for_each(|one| body.add("type", &self.enumeration(scope.name, one)));
        self.add_extensions(&mut scope, extensions, body);
    }

    fn message(&self, outer: &str, message: &Message) -> Body {
        let (name, mut body) = (join(outer, &message.name), Body::default());
        let end = if flag(&message.options, descriptor::MESSAGE_SET) == Some(true) { i32::MAX } else { 1 << 29 };
        let range = |range: &Range| span(range.start(), range.end().saturating_sub(1), end - 1);
        add_reserved(message.reserved_ranges.iter().map(range).collect(), &message.reserved_names, &mut body);
        self.add_options(&name, "Message", &message.options, &mut body);

        // Each field alone, or all of a oneof together.
        let mut runs = Map::<Result<usize, usize>, Vec<&Field>>::default();
        message
            .fields
            .iter()
            .enumerate()
            .for_each(|(at, one)| runs.entry(one.oneof().ok_or(at)).or_default().push(one));
        let mut scope = Scope::new(&name, &message.messages, &message.extensions, &message.fields, &self.explicit);
        for (oneof, fields) in runs {
            if let Some(&index) = fields.iter().find_map(|field| scope.declares.get(&*field.name)) {
                self.add_messages(&mut scope, index, &mut body);
            }
            let Some(oneof) = oneof.ok().and_then(|index| message.oneofs.get(index)) else {
                body.add("field", &self.field(&scope, fields[0]));
                continue;
            };
            let mut members = Body::default();
            self.add_options(&name, "Oneof", &oneof.options, &mut members);
            fields.iter().for_each(|field| members.add("field", &self.field(&scope, field)));
            body.add("oneof", &members.after(&format!("oneof {}", oneof.name)));
        }
        for one in &message.extension_ranges {
            let options = bracketed(&self.options(&name, "ExtensionRange", &one.options));
            // Earlier versions of Milena can parse options only after a range with two ends.
            let numbers = range(one);
            let to =
                if options.is_empty() || numbers.contains("to") { String::new() } else { format!(" to {numbers}") };
            body.add("extensions", &format!("extensions {numbers}{to}{options};"));
        }
        self.add_rest(scope, &message.enums, &mut body);
        body
    }

    fn field(&self, scope: &Scope<'_>, field: &Field) -> String {
        let Field { name, number, .. } = field;
        let default = field.default_value.as_ref().map(|value| match field.kind() {
            Type::String => format!("default = {}", quoted(value)),
            Type::Bytes => format!("default = \"{value}\""),
            _ => format!("default = {value}"),
        });
        // protoc gives an extension such a name, but does not let a text set it.
        let is_own = |json_name: &&String| field.extendee.is_empty() && **json_name != camel_case(name, false);
        let json_name = field.json_name.as_ref().filter(is_own);
        let json_name = json_name.map(|json_name| format!("json_name = {}", quoted(json_name)));
        let options = default.into_iter().chain(json_name).chain(self.options(scope.name, "Field", &field.options));
        let options = bracketed(&options.collect::<Vec<_>>());
        let label = match field.label() {
            _ if field.oneof().is_some() => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !field.is_proto3_optional => "",
            Label::Optional => "optional ",
        };
        let type_of = |field: &Field| match &*field.type_name {
            "" => keyword(field.kind()),
            full => self.name(scope.name, full),
        };
        match scope.declares.get(&**name).map(|index| &scope.messages[*index]) {
            Some(group) if field.kind() == Type::Group => {
                self.message(scope.name, group).after(&format!("{label}group {} = {number}{options}", group.name))
            }
            Some(entry) => {
                let types: Vec<_> = entry.fields.iter().map(type_of).collect();
                format!("map<{}> {name} = {number}{options};", types.join(", "))
            }
            None => format!("{label}{} {name} = {number}{options};", type_of(field)),
        }
    }

    fn enumeration(&self, scope: &str, one: &Enum) -> String {
        let mut body = Body::default();
        let ranges = one.reserved_ranges.iter().map(|range| span(range.start(), range.end(), i32::MAX));
        add_reserved(ranges.collect(), &one.reserved_names, &mut body);
        self.add_options(scope, "Enum", &one.options, &mut body);
        for value in &one.values {
            let options = bracketed(&self.options(scope, "EnumValue", &value.options));
            body.add("value", &format!("{} = {}{options};", value.name, value.number()));
        }
        body.after(&format!("enum {}", one.name))
    }

    fn service(&self, service: &Service) -> String {
        let (scope, mut body) = (join(self.package, &service.name), Body::default());
        self.add_options(&scope, "Service", &service.options, &mut body);
        for method in &service.methods {
            let side = |streams, full| format!("{}{}", if streams { "stream " } else { "" }, self.name(&scope, full));
            let (input, output) =
                (side(method.streams_input, &method.input), side(method.streams_output, &method.output));
            let (head, mut options) = (format!("rpc {} ({input}) returns ({output})", method.name), Body::default());
            self.add_options(&scope, "Method", &method.options, &mut options);
            body.add("rpc", &if options.text.is_empty() { head + ";" } else { options.after(&head) });
        }
        body.after(&format!("service {}", service.name))
    }
}

fn span(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn add_reserved(numbers: Vec<String>, names: &[String], body: &mut Body) {
    for list in [numbers, names.iter().map(|name| quoted(name)).collect()] {
        if !list.is_empty() {
            body.add("reserved", &format!("reserved {};", list.join(", ")));
        }
    }
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [option] => format!(" [{option}]"),
        _ => format!(" {}", block('[', options, ']')),
    }
}
