//! How two versions differ, by the rules of Confluent's *Schema Evolution*.
//!
//! Messages and enums are matched by their names without the package, fields by their numbers. The kind of a change
//! leads from the writer to the reader, as in Confluent's messages: forward, a new message is `MESSAGE_REMOVED`.

use std::ptr;

use super::{
    Schema,
    descriptor::{Label, Type, join, keyword},
    types::{Enum, Field, Message, MessageIn, Name, Target},
};
use crate::{Change, Direction, Set, change::Changes};

const RENUMBER: &str = "Give the new field a different number";

pub(super) fn files(old: &Schema, new: &Schema, direction: Direction, changes: &mut Changes) {
    let is_backward = direction == Direction::Backward;
    let mut comparison = Comparison { is_backward, changes, seen: Set::default(), waiting: Vec::new() };
    comparison.declarations(old, new);
    let mut next = 0;
    while let Some(&(old, new)) = comparison.waiting.get(next) {
        comparison.fields(old, new);
        next += 1;
    }
}

struct Comparison<'a> {
    is_backward: bool,
    changes: &'a mut Changes,
    /// The addresses of the pairs of types that were met.
    seen: Set<(usize, usize)>,
    waiting: Vec<(MessageIn<'a>, MessageIn<'a>)>,
}

/// A field, with the message that has it.
type FieldIn<'a> = (MessageIn<'a>, &'a Field);

impl<'a> Comparison<'a> {
    fn add(&mut self, path: &str, kind: &'static str, what: String, helps: Option<&str>) {
        self.changes.add(Change { path: path.to_owned(), kind, what, helps: helps.map(str::to_owned) });
    }

    /// Of what is only in the old version, or only in the new one: whether it is the reader that lacks it.
    fn reader_lacks(&self, is_new: bool) -> bool {
        is_new != self.is_backward
    }

    fn is_first<T>(&mut self, old: &T, new: &T) -> bool {
        !ptr::eq(old, new) && self.seen.insert((ptr::from_ref(old).addr(), ptr::from_ref(new).addr()))
    }

    fn meet(&mut self, old: MessageIn<'a>, new: MessageIn<'a>) {
        if self.is_first(old.message, new.message) {
            self.waiting.push((old, new));
        }
    }

    fn declarations(&mut self, old: &'a Schema, new: &'a Schema) {
        let (was, is) = (&old.types.package, &new.types.package);
        if was != is {
            let [was, is] = [was, is].map(|name| if name.is_empty() { "not set" } else { name });
            let what = format!("The package was {was}, and is now {is}");
            self.add("", "PACKAGE_CHANGED", what, Some("Keep the package, or use another subject"));
        }
        for (file, other, is_new) in [(old, new, false), (new, old, true)] {
            let (name_there, lacks) =
                (|name: &Name| join(&other.types.package, name.local()), self.reader_lacks(is_new));
            for message in file.types.messages.values().filter(|message| !message.is_entry) {
                let path = message.name.local();
                match other.types.messages.get(&name_there(&message.name)) {
                    Some(_) if is_new => {}
                    Some(same) => {
                        if same.indexes.last() != message.indexes.last() {
                            self.add(path, "MESSAGE_MOVED", format!("The message {path} changed position"), None);
                        }
                        self.meet(MessageIn { file, message }, MessageIn { file: other, message: same });
                    }
                    None => {
                        let kind = if lacks { "MESSAGE_REMOVED" } else { "MESSAGE_ADDED" };
                        let helps = if is_new { "Put it into a file that this one imports" } else { "Keep it" };
                        self.add(path, kind, format!("The message {path} {}", fate(is_new)), lacks.then_some(helps));
                    }
                }
            }
            for symbols in file.types.enums.values() {
                let (path, kind) = (symbols.name.local(), if lacks { "ENUM_REMOVED" } else { "ENUM_ADDED" });
                match other.types.enums.get(&name_there(&symbols.name)) {
                    Some(_) if is_new => {}
                    Some(same) => self.symbols(symbols, same),
                    None => self.add(path, kind, format!("The enum {path} {}", fate(is_new)), None),
                }
            }
        }
    }

    fn symbols(&mut self, old: &Enum, new: &Enum) {
        if !self.is_first(old, new) {
            return;
        }
        for (symbols, other, is_new) in [(old, new, false), (new, old, true)] {
            for (number, name) in &symbols.by_number {
                let path = join(new.name.local(), name);
                let (kind, what) = match other.by_number.get(number) {
                    Some(was) if is_new && was != name => ("ENUM_CONST_CHANGED", format!("was renamed from {was}")),
                    Some(_) => continue,
                    None if self.reader_lacks(is_new) => ("ENUM_CONST_REMOVED", fate(is_new).to_owned()),
                    None => ("ENUM_CONST_ADDED", fate(is_new).to_owned()),
                };
                self.add(&path, kind, format!("{path} ({number}) {what}"), None);
            }
        }
    }

    fn note(&mut self, (message, field): FieldIn<'_>, kind: &'static str, what: &str, helps: Option<&str>) {
        let path = join(message.name.local(), &field.name);
        self.add(&path, kind, format!("{path} ({}) {what}", field.number), helps);
    }

    fn fields(&mut self, old: MessageIn<'a>, new: MessageIn<'a>) {
        let oneofs = Oneofs::of(&old, &new);
        for field in &old.message.fields {
            match new.index_of(field.number).map(|index| &new.message.fields[index]) {
                Some(same) => {
                    self.field((old, field), (new, same));
                    self.membership((old, field), (new, same), &oneofs);
                }
                None => self.lone((old, field), false, &oneofs[0]),
            }
        }
        for field in new.fields.iter().filter(|field| old.index_of(field.number).is_none()) {
            self.lone((new, field), true, &oneofs[1]);
        }
    }

    /// A field whose number the other version does not have.
    fn lone(&mut self, (message, field): FieldIn<'_>, is_new: bool, oneofs: &Oneofs) {
        let (lacks, fate) = (self.reader_lacks(is_new), fate(is_new));
        let (kinds, what, helps) = match field.oneof {
            _ if field.label == Label::Required => {
                let (verb, helps) = if is_new { ("is", "Make it optional") } else { ("was", "Keep it") };
                (["REQUIRED_FIELD_ADDED", "REQUIRED_FIELD_REMOVED"], format!("{fate} and {verb} required"), Some(helps))
            }
            Some(oneof) if oneofs.partners[oneof].is_some() || oneofs.shares_fields[oneof] => {
                let (word, helps) = if is_new { ("in", "Put it outside the oneof") } else { ("from", "Keep it") };
                let what = format!("{fate} {word} the oneof {}", message.oneofs[oneof].name);
                (["ONEOF_FIELD_ADDED", "ONEOF_FIELD_REMOVED"], what, lacks.then_some(helps))
            }
            _ => (["FIELD_ADDED", "FIELD_REMOVED"], fate.to_owned(), None),
        };
        self.note((message, field), kinds[usize::from(lacks)], &what, helps);
    }

    fn field(&mut self, old: FieldIn<'a>, new: FieldIn<'a>) {
        if old.1.name != new.1.name {
            self.note(new, "FIELD_NAME_CHANGED", &format!("was renamed from {}", old.1.name), None);
        }
        let (writer, reader) = if self.is_backward { (old.1, new.1) } else { (new.1, old.1) };
        let (was, is) = (described(old), described(new));
        let (kind, helps) = match self.types(old, new) {
            Some(kind) => (kind, Some(RENUMBER)),
            None if writer.is_repeated() != reader.is_repeated() && reader.wire.is_number() => {
                ("FIELD_NUMERIC_LABEL_CHANGED", Some(RENUMBER))
            }
            None if reader.label == Label::Required && writer.label != Label::Required => {
                ("REQUIRED_FIELD_ADDED", Some("Keep its label"))
            }
            None if was == is => return,
            None if writer.label != reader.label
                || writer.kind == reader.kind && writer.has_presence != reader.has_presence =>
            {
                ("FIELD_LABEL_CHANGED", None)
            }
            None => ("FIELD_TYPE_CHANGED", None),
        };
        self.note(new, kind, &format!("was {was}, and is now {is}"), helps);
    }

    /// The kind of the change, if one type cannot be read as the other.
    fn types(&mut self, old: FieldIn<'a>, new: FieldIn<'a>) -> Option<&'static str> {
        let is_same = |old: &Name, new: &Name| old.local() == new.local() || old.full == new.full;
        match (old.0.target(old.1), new.0.target(new.1)) {
            (Target::Map(old), Target::Map(new)) => {
                let mut pairs = old.message.fields.iter().zip(&new.message.fields);
                pairs.find_map(|(was, is)| self.types((old, was), (new, is)))
            }
            (Target::Message(was), Target::Message(is)) if old.1.kind == new.1.kind => {
                if !is_same(&was.name, &is.name) {
                    return Some("FIELD_NAMED_TYPE_CHANGED");
                }
                self.meet(was, is);
                None
            }
            (Target::Map(_) | Target::Message(_), _) | (_, Target::Map(_) | Target::Message(_)) => {
                Some("FIELD_KIND_CHANGED")
            }
            (Target::Enum(was), Target::Enum(is)) if is_same(&was.name, &is.name) => {
                self.symbols(was, is);
                None
            }
            _ => (family(old.1.kind) != family(new.1.kind)).then_some("FIELD_SCALAR_KIND_CHANGED"),
        }
    }

    fn membership(&mut self, old: FieldIn<'_>, new: FieldIn<'_>, oneofs: &[Oneofs; 2]) {
        if old.1.oneof.map(|oneof| oneofs[0].partners[oneof]) == new.1.oneof.map(Some) {
            return;
        }
        let mut sides = [(old.1.oneof, &oneofs[0]), (new.1.oneof, &oneofs[1])];
        sides.rotate_left(usize::from(!self.is_backward));
        let [(left, of_writer), (joined, of_reader)] = sides;
        // Leaving a oneof loses nothing. Joining one does, if the writer can set several of its fields.
        let breaks = joined.filter(|oneof| of_reader.is_mixed[*oneof]).map(|oneof| {
            of_reader.partners[oneof].map_or("MULTIPLE_FIELDS_MOVED_TO_ONEOF", |_| "FIELD_MOVED_TO_EXISTING_ONEOF")
        });
        let [was, is] = [old, new].map(|(message, field)| match field.oneof {
            Some(oneof) => format!("in the oneof {}", message.oneofs[oneof].name),
            None => "in no oneof".to_owned(),
        });
        let kind = breaks.unwrap_or(match (left.and_then(|oneof| of_writer.partners[oneof]), joined) {
            (_, Some(_)) => "ONEOF_ADDED",
            (Some(_), None) => "ONEOF_FIELD_MOVED_TO_TOP_LEVEL",
            (None, None) => "ONEOF_REMOVED",
        });
        let helps = breaks.map(|_| "Leave it where it was, and add a field with another number");
        self.note(new, kind, &format!("was {was}, and is now {is}"), helps);
    }
}

/// What the oneofs of a message are in its other version.
struct Oneofs {
    /// The oneof with the same name, or else a renamed one that shares a field.
    partners: Vec<Option<usize>>,
    /// Whether any of its fields exists there.
    shares_fields: Vec<bool>,
    /// Whether it has fields that can be set together there.
    is_mixed: Vec<bool>,
}

impl Oneofs {
    /// Those of the old version, and those of the new one.
    fn of(old: &Message, new: &Message) -> [Self; 2] {
        let mut both = [(old, new), (new, old)].map(|(message, other)| {
            let origins = message.oneofs.iter().map(|oneof| {
                let shared = message.fields[oneof.fields.clone()].iter().filter_map(|one| other.index_of(one.number));
                shared.map(|index| other.fields[index].oneof.ok_or(index)).collect::<Set<_>>().len()
            });
            let (shares_fields, is_mixed) = origins.map(|count| (count > 0, count > 1)).unzip();
            Self { partners: vec![None; message.oneofs.len()], shares_fields, is_mixed }
        });
        let names: Set<_> = new.oneofs.iter().map(|oneof| &oneof.name).collect();
        let named = old.oneofs.iter().enumerate().filter_map(|(was, one)| Some((was, names.get_index_of(&one.name)?)));
        let sharing = old.fields.iter().filter_map(|one| one.oneof.zip(new.fields[new.index_of(one.number)?].oneof));
        for (was, is) in named.chain(sharing) {
            if both[0].partners[was].is_none() && both[1].partners[is].is_none() {
                (both[0].partners[was], both[1].partners[is]) = (Some(is), Some(was));
            }
        }
        both
    }
}

fn fate(is_new: bool) -> &'static str {
    if is_new { "is new" } else { "was removed" }
}

/// One of the scalar types that can be read as each other.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::String => Type::Bytes,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        other => other,
    }
}

/// Its label and type, much as a text has them.
fn described((message, field): FieldIn<'_>) -> String {
    let named = |name: &Name| match name.full.strip_suffix(name.local()).unwrap_or_default().trim_end_matches('.') {
        package if package == message.file.types.package => name.local().to_owned(),
        _ => name.full.clone(),
    };
    let name = match message.target(field) {
        Target::Map(entry) => {
            let [key, value] = [0, 1].map(|index| described((entry, &entry.message.fields[index])));
            return format!("map<{key}, {value}>");
        }
        Target::Message(inner) if field.kind == Type::Group => format!("group {}", named(&inner.name)),
        Target::Message(inner) => named(&inner.name),
        Target::Enum(symbols) => format!("enum {}", named(&symbols.name)),
        Target::Scalar => keyword(field.kind),
    };
    let is_optional = field.has_presence && field.oneof.is_none() && field.kind != Type::Message && !message.is_entry;
    match field.label {
        Label::Repeated => format!("repeated {name}"),
        Label::Required => format!("required {name}"),
        Label::Optional if is_optional => format!("optional {name}"),
        Label::Optional => name,
    }
}
