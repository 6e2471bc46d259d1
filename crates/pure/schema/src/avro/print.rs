//! From types to text, with the keys in the order of Java's `Schema.toString()`.
//!
//! Like Java, it defines a type where that is first used. If this would nest deeper than the parser allows, all
//! definitions stay where they were written.

use super::{
    Imported, Schema, imported,
    types::{Attributes, Field, Id, Kind, Link, Named, Type, qualify, split},
};
use crate::{
    SCHEMA_DEPTH_MAX, Set,
    json::{Node, write_text},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Stored,
    /// Full names; attributes, aliases and the keys of values in order.
    Normalized,
    /// The same, but only what Java compares when a type is defined twice, and the types in it only by name.
    Outline,
}

impl Schema {
    pub(crate) fn normalized(&self) -> String {
        text(self, &imported(&self.references), Style::Normalized)
    }
}

pub(super) fn text(schema: &Schema, imported: &Imported<'_>, style: Style) -> String {
    let mut printer = Printer::new(schema, imported, style);
    printer.any(schema.root, "", 0);
    // A default that moves inwards with its definition can also be too deep.
    if printer.is_too_deep || printer.has_moved && Node::parse(&printer.out).is_err() {
        printer = Printer { may_move: false, ..Printer::new(schema, imported, style) };
        printer.any(schema.root, "", 0);
    }
    printer.out
}

pub(super) fn outline(schema: &Schema, definition: &Type) -> String {
    let none = Imported::default();
    let mut printer = Printer::new(schema, &none, Style::Outline);
    printer.in_full(definition, "", 0);
    printer.out
}

struct Printer<'a> {
    schema: &'a Schema,
    imported: &'a Imported<'a>,
    style: Style,
    may_move: bool,
    has_moved: bool,
    is_too_deep: bool,
    /// The names whose definition has begun.
    printed: Set<&'a str>,
    out: String,
}

impl<'a> Printer<'a> {
    fn new(schema: &'a Schema, imported: &'a Imported<'a>, style: Style) -> Self {
        let (printed, out) = Default::default();
        Self { schema, imported, style, may_move: true, has_moved: false, is_too_deep: false, printed, out }
    }

    fn any(&mut self, id: Id, namespace: &str, depth: usize) {
        let (written, ty) = (&self.schema.types[id], self.schema.get(id).ty);
        let Some(Named { name, .. }) = ty.named.as_deref() else { return self.in_full(ty, namespace, depth) };
        let is_here = if self.may_move { !self.printed.contains(&**name) } else { written.named.is_some() };
        if is_here && self.style != Style::Outline && !matches!(written.link, Some(Link::Imported(..))) {
            self.printed.insert(name);
            self.has_moved |= written.link.is_some();
            self.in_full(if self.may_move { ty } else { written }, namespace, depth);
        } else {
            write_text(&self.usage(name, namespace), &mut self.out);
        }
    }

    /// How to write a name so that the parser finds the same type again.
    fn usage(&self, name: &str, namespace: &str) -> String {
        let is_known = |name: &str| self.printed.contains(name) || self.imported.contains_key(name);
        let is_bare = !name.contains('.') && is_known(name) && !is_known(&qualify(name, namespace));
        if is_bare { name.to_owned() } else { relative(name, namespace, self.style == Style::Stored && is_known(name)) }
    }

    fn in_full(&mut self, ty: &'a Type, outer: &str, depth: usize) {
        let has_parts = matches!(ty.kind, Kind::Record(_) | Kind::Array(_) | Kind::Map(_) | Kind::Union(_));
        if has_parts && depth == SCHEMA_DEPTH_MAX {
            self.is_too_deep = true;
            return;
        }
        let word = match &ty.kind {
            Kind::Union(union) => {
                return self.list(union.branches.values(), |this, id| this.any(*id, outer, depth + 1));
            }
            Kind::Record(record) if record.is_error && self.style != Style::Outline => "error",
            kind if !has_parts && ty.named.is_none() && ty.attributes.is_empty() => {
                return write_text(kind.word(), &mut self.out);
            }
            kind => kind.word(),
        };
        self.out.push_str("{\"type\":");
        write_text(word, &mut self.out);
        let namespace = ty.named.as_ref().map_or(outer, |named| self.heading(named, outer));
        match &ty.kind {
            Kind::Fixed(size) => self.key("size").out.push_str(&size.to_string()),
            Kind::Enum(enumeration) => {
                self.key("symbols").list(&enumeration.symbols, |this, symbol| write_text(symbol, &mut this.out));
                self.remark("default", enumeration.default.as_deref());
            }
            Kind::Record(record) => {
                self.key("fields")
                    .list(&record.fields, |this, (name, field)| this.field(name, field, namespace, depth));
            }
            Kind::Array(items) => self.key("items").any(*items, namespace, depth + 1),
            Kind::Map(values) => self.key("values").any(*values, namespace, depth + 1),
            _ => {}
        }
        self.attributes(&ty.attributes);
        if let Some(named) = &ty.named {
            let is_short = self.style == Style::Stored;
            self.aliases(named.aliases.iter().map(|alias| relative(alias, namespace, is_short)).collect());
        }
        self.out.push('}');
    }

    /// Returns the namespace of the type.
    fn heading(&mut self, named: &'a Named, outer: &str) -> &'a str {
        let (namespace, short) = split(&named.name);
        let is_short = self.style == Style::Stored || namespace.is_empty();
        self.member("name", Some(if is_short { short } else { &named.name }));
        self.member("namespace", (is_short && namespace != outer).then_some(namespace));
        self.remark("doc", named.doc.as_deref());
        namespace
    }

    fn field(&mut self, name: &str, field: &Field, namespace: &str, depth: usize) {
        self.out.push_str("{\"name\":");
        write_text(name, &mut self.out);
        self.key("type").any(field.ty, namespace, depth + 1);
        self.remark("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            self.value("default", default);
        }
        self.member("order", field.order);
        self.aliases(field.aliases.iter().cloned().collect());
        self.attributes(&field.attributes);
        self.out.push('}');
    }

    fn attributes(&mut self, attributes: &Attributes) {
        let mut attributes: Vec<_> = attributes.iter().collect();
        if self.style != Style::Stored {
            attributes.sort_by_key(|(key, _)| key);
        }
        for (key, value) in attributes {
            self.value(key, value);
        }
    }

    fn aliases(&mut self, mut aliases: Vec<String>) {
        if self.style == Style::Normalized {
            aliases.sort();
        }
        if !aliases.is_empty() && self.style != Style::Outline {
            self.key("aliases").list(&aliases, |this, alias| write_text(alias, &mut this.out));
        }
    }

    /// A member that outlines lack.
    fn remark(&mut self, key: &str, text: Option<&str>) {
        self.member(key, text.filter(|_| self.style != Style::Outline));
    }

    fn member(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            write_text(text, &mut self.key(key).out);
        }
    }

    fn value(&mut self, key: &str, value: &Node) {
        value.write(self.style != Style::Stored, &mut self.key(key).out);
    }

    /// Begins any member but the first.
    fn key(&mut self, key: &str) -> &mut Self {
        self.out.push(',');
        write_text(key, &mut self.out);
        self.out.push(':');
        self
    }

    fn list<T>(&mut self, items: impl IntoIterator<Item = T>, mut write: impl FnMut(&mut Self, T)) {
        self.out.push('[');
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            write(self, item);
        }
        self.out.push(']');
    }
}

/// The inverse of [`qualify`].
fn relative(name: &str, namespace: &str, may_shorten: bool) -> String {
    let is_keyword = |short| {
        Kind::primitive(short).is_some() || ["record", "enum", "fixed", "array", "map", "union"].contains(&short)
    };
    match split(name) {
        ("", short) if !namespace.is_empty() => format!(".{short}"),
        (own, short) if may_shorten && own == namespace && !is_keyword(short) => short.to_owned(),
        _ => name.to_owned(),
    }
}
