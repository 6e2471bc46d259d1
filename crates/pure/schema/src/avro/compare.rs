//! How two versions differ, and which of that breaks the reader by the rules of `resolution`.
//!
//! A change that breaks has the kind that Java gives it. But where Java only says that a union lacks a branch, because
//! something within that branch does not fit, this names what does not.

use std::collections::VecDeque;

use super::{
    Schema,
    logical::Logical,
    resolution::{Exhausted, Resolver, candidates, matches, sources},
    types::{Enum, Field, Kind, Record, Ty},
};
use crate::{Change, Direction, Set, change::Changes, error::excerpt, json::Node};

impl Schema {
    pub(crate) fn compare(&self, old: &Self, direction: Direction, changes: &mut Changes) {
        let (resolver, seen, waiting) = Default::default();
        let mut comparison = Comparison { direction, changes, resolver, seen, waiting };
        let (reader, writer) = comparison.swap(self.root(), old.root());
        let path = self.root().named.as_ref().map(|_| excerpt(self.root().short_name()));
        comparison.add(path.unwrap_or_default(), reader, writer);
        if comparison.run().is_err() {
            let helps = Some("Use fewer types that differ only in their namespace");
            comparison.note("", "TOO_COMPLEX", "has too many pairs of types to compare", helps);
        }
    }
}

struct Comparison<'a, 'c> {
    direction: Direction,
    changes: &'c mut Changes,
    resolver: Resolver<'a>,
    /// Pairs of the reader's and the writer's type.
    seen: Set<(Ty<'a>, Ty<'a>)>,
    waiting: VecDeque<(String, Ty<'a>, Ty<'a>)>,
}

impl<'a> Comparison<'a, '_> {
    /// Turns the reader's and the writer's into the new and the old, and back.
    fn swap<T>(&self, one: T, other: T) -> (T, T) {
        if self.direction == Direction::Backward { (one, other) } else { (other, one) }
    }

    /// The first if the reader is the new schema, else the second.
    fn either<T>(&self, backward: T, forward: T) -> T {
        self.swap(backward, forward).0
    }

    fn add(&mut self, path: String, reader: Ty<'a>, writer: Ty<'a>) {
        // The same type is in both if they share a reference. Another kind of type is a change at each place.
        if reader != writer && (!reader.kind.is_like(&writer.kind) || self.seen.insert((reader, writer))) {
            self.waiting.push_back((path, reader, writer));
        }
    }

    fn note(&mut self, path: &str, kind: &'static str, predicate: &str, helps: Option<&str>) {
        let what = format!("{} {predicate}", if path.is_empty() { "The value" } else { path });
        self.changes.add(Change { path: path.to_owned(), kind, what, helps: helps.map(str::to_owned) });
    }

    fn run(&mut self) -> Result<(), Exhausted> {
        while let Some((path, reader, writer)) = self.waiting.pop_front() {
            self.resolver.spend_on(reader, writer)?;
            let (new, old) = self.swap(reader, writer);
            match (reader.kind(), writer.kind()) {
                (Kind::Union(_), _) | (_, Kind::Union(_)) => self.unions(&path, reader, writer)?,
                (ours, theirs) if !ours.is_like(theirs) => {
                    let (was, is) = (label(old), label(new));
                    let helps = (!matches(reader, writer)).then(|| format!("Keep {was}, or use a new field for {is}"));
                    let kind = if helps.is_some() { "TYPE_MISMATCH" } else { "TYPE_PROMOTED" };
                    self.note(&path, kind, &format!("was {was}, and is now {is}"), helps.as_deref());
                }
                (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                    self.attributes(&path, new, old);
                    let path = format!("{}[]", if path.is_empty() { "The value" } else { &path });
                    self.add(path, reader.part(*ours), writer.part(*theirs));
                }
                _ if reader.named.is_some() => self.named(reader, writer),
                _ => self.attributes(&path, new, old),
            }
        }
        Ok(())
    }

    fn unions(&mut self, path: &str, reader: Ty<'a>, writer: Ty<'a>) -> Result<(), Exhausted> {
        let gained = ("BRANCH_ADDED", "can now be");
        let (of_reader, of_writer) = self.swap(gained, ("BRANCH_REMOVED", "can no longer be"));
        let mut used = Set::default();
        for branch in writer.branches() {
            let choice = self.choose(reader, branch)?;
            if let Some(choice) = choice.filter(|choice| choice.kind.is_like(&branch.kind)) {
                used.insert(choice);
                self.add(path.to_owned(), choice, branch);
                continue;
            }
            let kind = match reader.kind() {
                _ if choice.is_some() => of_writer.0,
                Kind::Union(_) => "MISSING_UNION_BRANCH",
                kind if kind.is_like(&branch.kind) => "NAME_MISMATCH",
                _ => "TYPE_MISMATCH",
            };
            let helps = choice.is_none().then(|| self.either("Keep it in a union", "Use a new field for that"));
            self.note(path, kind, &format!("{} {}", of_writer.1, label(branch)), helps);
        }
        for branch in reader.branches().filter(|branch| !used.contains(branch)) {
            self.resolver.spend(1)?;
            self.note(path, of_reader.0, &format!("{} {}", of_reader.1, label(branch)), None);
        }
        Ok(())
    }

    /// The reader's branch for one of the writer: the first that can read it, else the first that matches.
    fn choose(&mut self, reader: Ty<'a>, branch: Ty<'a>) -> Result<Option<Ty<'a>>, Exhausted> {
        let (mut first, mut previous) = (None, None);
        for candidate in candidates(reader, branch) {
            self.resolver.spend(1)?;
            // Nearly always only one matches, and then the resolver has nothing to decide.
            if matches(candidate, branch) {
                first = first.or(Some(candidate));
                if let Some(previous) = previous.replace(candidate)
                    && self.resolver.can_read(previous, branch)?
                {
                    return Ok(Some(previous));
                }
            }
        }
        match previous {
            Some(last) if previous != first && self.resolver.can_read(last, branch)? => Ok(previous),
            _ => Ok(first),
        }
    }

    fn named(&mut self, reader: Ty<'a>, writer: Ty<'a>) {
        let (new, old) = self.swap(reader, writer);
        let path = excerpt(new.short_name());
        if new.name() != old.name() {
            let (was, is) = (excerpt(old.name()), excerpt(new.name()));
            let helps = self.either(format!("Add \"{was}\" to its aliases"), "Keep the old name".to_owned());
            let helps = (!matches(reader, writer)).then_some(helps);
            let kind = if helps.is_some() { "NAME_MISMATCH" } else { "TYPE_RENAMED" };
            self.changes.add(Change { path: path.clone(), kind, what: format!("{was} was renamed to {is}"), helps });
        }
        if let (Some(new), Some(old)) = (&new.named, &old.named) {
            self.remarks(&path, new.doc != old.doc, new.aliases != old.aliases && new.name == old.name);
        }
        self.attributes(&path, new, old);
        match (new.kind(), old.kind()) {
            (Kind::Fixed(is), Kind::Fixed(was)) if is != was => {
                let predicate = format!("changed size from {was} to {is} bytes");
                self.note(&path, "FIXED_SIZE_MISMATCH", &predicate, Some("Keep the size"));
            }
            (Kind::Enum(new), Kind::Enum(old)) => self.symbols(&path, new, old),
            _ => {}
        }
        if let (Kind::Record(ours), Kind::Record(theirs)) = (reader.kind(), writer.kind()) {
            self.fields(&path, (reader, ours), (writer, theirs));
        }
    }

    fn symbols(&mut self, path: &str, new: &Enum, old: &Enum) {
        let (reader, writer) = self.swap(new, old);
        let gained = ("SYMBOL_ADDED", "has the new symbol");
        let (of_reader, of_writer) = self.swap(gained, ("SYMBOL_REMOVED", "no longer has the symbol"));
        let helps =
            self.either("Keep it, or give the enum a default", "Give the enum a default before adding the symbol");
        let helps = reader.default.is_none().then_some(helps);
        for symbol in writer.symbols.difference(&reader.symbols) {
            let kind = if helps.is_some() { "MISSING_ENUM_SYMBOLS" } else { of_writer.0 };
            self.note(path, kind, &format!("{} {}", of_writer.1, excerpt(symbol)), helps);
        }
        for symbol in reader.symbols.difference(&writer.symbols) {
            self.note(path, of_reader.0, &format!("{} {}", of_reader.1, excerpt(symbol)), None);
        }
        if !new.symbols.intersection(&old.symbols).eq(old.symbols.intersection(&new.symbols)) {
            self.note(path, "ORDER_CHANGED", "has reordered symbols", None);
        }
        self.default(path, new.default.clone(), old.default.clone());
    }

    fn fields(&mut self, record: &str, (reader, ours): (Ty<'a>, &Record), (writer, theirs): (Ty<'a>, &Record)) {
        let path_of = |name: &str| format!("{record}.{}", excerpt(name));
        // Only the reader's aliases count. The writer's still show that a field was renamed.
        let mut aliased = vec![None; ours.fields.len()];
        for (index, (name, field)) in theirs.fields.iter().enumerate() {
            if !ours.fields.contains_key(name) {
                sources(name, field, ours).for_each(|ours| aliased[ours] = Some(index));
            }
        }
        let (mut is_used, mut order) = (vec![false; theirs.fields.len()], Vec::new());
        for ((name, field), aliased) in ours.fields.iter().zip(aliased) {
            let found: Vec<_> = sources(name, field, theirs).collect();
            let Some(index) = found.first().copied().or(aliased) else {
                self.lone_field(&path_of(name), field, true);
                continue;
            };
            let Some((their_name, their_field)) = theirs.fields.get_index(index) else { continue };
            let ((is, new), (was, old)) = self.swap((name, field), (their_name, their_field));
            let path = path_of(is);
            is_used[index] = true;
            order.push(index);
            if found.len() > 1 {
                let helps = Some("Keep only one field for its name and its aliases");
                self.note(&path, "AMBIGUOUS_ALIAS", "matches several fields through aliases", helps);
            }
            if is != was {
                let helps = self.either("Add the old name as an alias", "Keep the old name");
                let helps = (found.is_empty() && field.default.is_none()).then_some(helps);
                let kind = if helps.is_some() { MISSING_DEFAULT } else { "FIELD_RENAMED" };
                self.note(&path, kind, &format!("was renamed from {}", excerpt(was)), helps);
            }
            self.remarks(&path, new.doc != old.doc, new.aliases != old.aliases && is == was);
            self.default(&path, new.default.as_ref().map(sorted), old.default.as_ref().map(sorted));
            if new.order != old.order || !are_alike(&new.attributes, &old.attributes) {
                self.note(&path, "ATTRIBUTES_CHANGED", "has different attributes", None);
            }
            if !found.is_empty() {
                self.add(path, reader.part(field.ty), writer.part(their_field.ty));
            }
        }
        for ((name, field), _) in theirs.fields.iter().zip(is_used).filter(|(_, is_used)| !is_used) {
            self.lone_field(&path_of(name), field, false);
        }
        if !order.is_sorted() {
            self.note(record, "ORDER_CHANGED", "has reordered fields", None);
        }
    }

    /// A field that only one side has.
    fn lone_field(&mut self, path: &str, field: &Field, is_readers: bool) {
        let (kind, predicate, helps) = match (self.either(is_readers, !is_readers), field.default.is_some()) {
            (true, true) => ("FIELD_ADDED", "is new and has a default", None),
            (true, false) => ("FIELD_ADDED", "is new and has no default", Some("Add a default")),
            (false, true) => ("FIELD_REMOVED", "was removed and had a default", None),
            (false, false) => {
                ("FIELD_REMOVED", "was removed and had no default", Some("Keep it, or add a default first"))
            }
        };
        let helps = helps.filter(|_| is_readers);
        self.note(path, if helps.is_some() { MISSING_DEFAULT } else { kind }, predicate, helps);
    }

    fn default(&mut self, path: &str, new: Option<String>, old: Option<String>) {
        let predicate = match (&new, &old) {
            (Some(new), None) => format!("now has the default {}", excerpt(new)),
            (None, Some(old)) => format!("no longer has the default {}", excerpt(old)),
            (Some(new), Some(old)) if new != old => {
                format!("had the default {}, and now has {}", excerpt(old), excerpt(new))
            }
            _ => return,
        };
        self.note(path, "DEFAULT_CHANGED", &predicate, None);
    }

    fn remarks(&mut self, path: &str, has_other_doc: bool, has_other_aliases: bool) {
        if has_other_doc {
            self.note(path, "DOC_CHANGED", "has a different doc", None);
        }
        if has_other_aliases {
            self.note(path, "ALIASES_CHANGED", "has different aliases", None);
        }
    }

    fn attributes(&mut self, path: &str, new: Ty<'_>, old: Ty<'_>) {
        if new.logical != old.logical {
            let predicate = format!("was {}, and is now {}, but old values are not converted", label(old), label(new));
            self.note(path, "LOGICAL_TYPE_CHANGED", &predicate, None);
        } else if !are_alike(&new.attributes, &old.attributes) {
            self.note(path, "ATTRIBUTES_CHANGED", "has different attributes", None);
        }
    }
}

const MISSING_DEFAULT: &str = "READER_FIELD_MISSING_DEFAULT_VALUE";

/// How a sentence names a type.
fn label(ty: Ty<'_>) -> String {
    let name = excerpt(ty.name());
    let logical = ty.logical.and_then(|_| ty.attributes.iter().find(|(key, _)| key == "logicalType")?.1.text());
    match (ty.logical, logical, ty.kind()) {
        (Some(Logical::Decimal { precision, scale }), ..) => {
            format!("{name} (decimal {precision}, {scale})")
        }
        (_, Some(logical), _) => format!("{name} ({logical})"),
        (.., Kind::Array(_)) => "an array".to_owned(),
        (.., Kind::Map(_)) => "a map".to_owned(),
        (.., kind) if ty.named.is_some() => format!("the {} {name}", kind.word()),
        _ => name,
    }
}

fn sorted(value: &Node) -> String {
    let mut text = String::new();
    value.write(true, &mut text);
    text
}

fn are_alike(one: &[(String, Node)], other: &[(String, Node)]) -> bool {
    let set = |members: &[(String, Node)]| -> Set<_> {
        members.iter().map(|(key, value)| (key.clone(), sorted(value))).collect()
    };
    one.len() == other.len() && set(one) == set(other)
}
