//! The rules of *Schema Resolution*, as Java's `SchemaCompatibility` applies them. Logical types do not count.

use super::types::{Field, Kind, Record, Ty};
use crate::{Map, Set};

/// Two cycles of types can form as many pairs as the product of their lengths. This is more than the fields, symbols
/// and branches of the largest schemas.
const STEPS_MAX: usize = 1 << 23;

/// A pair of types takes about 200 bytes, and at least eight steps.
const STEP_BYTES: usize = 24;

/// Whether the two are of one kind, and of one name if they have any, or the writer's is promoted to the reader's.
pub(super) fn matches(reader: Ty<'_>, writer: Ty<'_>) -> bool {
    match (&reader.named, reader.kind(), writer.kind()) {
        (Some(named), ours, theirs) => {
            ours.is_like(theirs)
                && (reader.short_name() == writer.short_name() || named.aliases.contains(writer.name()))
        }
        (_, Kind::Long, Kind::Int)
        | (_, Kind::Float, Kind::Int | Kind::Long)
        | (_, Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (_, Kind::Bytes, Kind::String)
        | (_, Kind::String, Kind::Bytes) => true,
        (_, ours, theirs) => ours.is_like(theirs),
    }
}

/// The fields of a record that have this field's name or one of its aliases. A reader needs at most one.
pub(super) fn sources<'a>(name: &'a String, field: &'a Field, record: &'a Record) -> impl Iterator<Item = usize> {
    let aliases = field.aliases.iter().filter(move |alias| *alias != name);
    std::iter::once(name).chain(aliases).filter_map(|name| record.fields.get_index_of(name))
}

/// The branches of the reader that may match a writer that is no union; the one with its name comes first.
pub(super) fn candidates<'a>(reader: Ty<'a>, writer: Ty<'a>) -> Box<dyn Iterator<Item = Ty<'a>> + 'a> {
    let Kind::Union(union) = reader.kind() else { return Box::new(std::iter::once(reader)) };
    let (name, short) = (writer.ty.name(), writer.ty.short_name());
    let same = union.branches.get(name);
    let namesakes = [short].into_iter().chain((name != short).then_some(name));
    let namesakes = namesakes.filter_map(|name| union.namesakes.get(name)).flatten();
    let wider = ["long", "float", "double", "string", "bytes"].into_iter().filter_map(|word| union.branches.get(word));
    let others = namesakes.chain(wider).filter(move |id| Some(*id) != same);
    Box::new(same.into_iter().chain(others).map(move |id| reader.part(*id)))
}

/// The comparison has used up its steps.
pub(super) struct Exhausted;

/// Decides whether a reader can read all values of a writer, and remembers that.
///
/// A pair fits until something shows that it does not, which settles recursive types. Such a failure then spreads to
/// all pairs that relied on it, except that a reader's union first tries its next branch.
#[derive(Default)]
pub(super) struct Resolver<'a> {
    pairs: Map<(Ty<'a>, Ty<'a>), Pair<'a>>,
    /// How many of them have been looked at.
    visited: usize,
    /// Pairs that relied on one that has failed.
    affected: Vec<usize>,
    steps: usize,
}

#[derive(Default)]
struct Pair<'a> {
    has_failed: bool,
    dependents: Vec<usize>,
    /// The branches that a reader's union has left.
    untried: Option<Box<dyn Iterator<Item = Ty<'a>> + 'a>>,
}

impl<'a> Resolver<'a> {
    pub(super) fn can_read(&mut self, reader: Ty<'a>, writer: Ty<'a>) -> Result<bool, Exhausted> {
        let asked = self.index_of(reader, writer);
        loop {
            if let Some(index) = self.affected.pop() {
                self.retry(index)?;
            } else if self.visited < self.pairs.len() {
                self.visited += 1;
                self.visit(self.visited - 1)?;
            } else {
                return Ok(!self.pairs[asked].has_failed);
            }
        }
    }

    /// Counts the work for a pair of types.
    pub(super) fn spend_on(&mut self, one: Ty<'_>, other: Ty<'_>) -> Result<(), Exhausted> {
        let width = |ty: Ty<'_>| match ty.kind() {
            Kind::Record(record) => record.fields.values().map(|field| 4 + field.aliases.len()).sum(),
            Kind::Enum(of) => of.symbols.len(),
            Kind::Union(union) => union.branches.len(),
            _ => 0,
        };
        self.spend(4 + if one.kind.is_like(&other.kind) { width(one) + width(other) } else { 0 })
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Exhausted> {
        self.steps += steps;
        if self.steps > STEPS_MAX || budget::charge(steps * STEP_BYTES).is_err() { Err(Exhausted) } else { Ok(()) }
    }

    fn index_of(&mut self, reader: Ty<'a>, writer: Ty<'a>) -> usize {
        let entry = self.pairs.entry((reader, writer));
        let index = entry.index();
        entry.or_default();
        index
    }

    fn visit(&mut self, index: usize) -> Result<(), Exhausted> {
        let Some((&(reader, writer), _)) = self.pairs.get_index(index) else { return Ok(()) };
        self.spend_on(reader, writer)?;
        let mut parts = Set::default();
        let fits = match (reader.kind(), writer.kind()) {
            (_, Kind::Union(_)) => {
                parts.extend(writer.branches().map(|branch| (reader, branch)));
                true
            }
            (Kind::Union(_), _) => {
                self.pairs[index].untried = Some(candidates(reader, writer));
                false
            }
            _ if !matches(reader, writer) => false,
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                parts.insert((reader.part(*ours), writer.part(*theirs)))
            }
            (Kind::Fixed(ours), Kind::Fixed(theirs)) => ours == theirs,
            (Kind::Enum(ours), Kind::Enum(theirs)) => ours.default.is_some() || theirs.symbols.is_subset(&ours.symbols),
            (Kind::Record(ours), Kind::Record(theirs)) => ours.fields.iter().all(|(name, field)| {
                let mut sources = sources(name, field, theirs);
                let Some(source) = sources.next() else { return field.default.is_some() };
                parts.insert((reader.part(field.ty), writer.part(theirs.fields[source].ty)));
                sources.next().is_none()
            }),
            _ => true,
        };
        if !fits {
            return self.retry(index);
        }
        parts.into_iter().try_for_each(|(reader, writer)| self.rely(index, reader, writer))
    }

    fn rely(&mut self, dependent: usize, reader: Ty<'a>, writer: Ty<'a>) -> Result<(), Exhausted> {
        let index = self.index_of(reader, writer);
        let pair = &mut self.pairs[index];
        if pair.has_failed { &mut self.affected } else { &mut pair.dependents }.push(dependent);
        self.spend(4)
    }

    /// Relies on the next branch, or fails if there is none.
    fn retry(&mut self, index: usize) -> Result<(), Exhausted> {
        let Some((&(_, writer), pair)) = self.pairs.get_index_mut(index) else { return Ok(()) };
        if let Some(branch) = pair.untried.as_mut().and_then(Iterator::next) {
            return self.rely(index, branch, writer);
        }
        (pair.has_failed, pair.untried) = (true, None);
        self.affected.append(&mut pair.dependents);
        Ok(())
    }
}
