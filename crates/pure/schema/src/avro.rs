//! Avro, by version 1.12 of its specification. Where that leaves a choice, this does what Java's library does.
//!
//! - `types`: the parsed form. `parse` builds it, and `print` makes text of it again.
//! - `validate`: the stricter rules for new schemas.
//! - `resolution`: whether one type can read another. `compare` says why not, and what else has changed.
//! - `decode`, `encode` and `shape`: values. `logical` and `union` hold the rules that they share.

use std::{fmt, sync::Arc};

use self::types::{Id, Link, Ty, Type};
use crate::{Map, Set};

mod compare;
mod decode;
mod encode;
mod logical;
mod parse;
mod print;
mod resolution;
mod shape;
#[cfg(test)]
mod tests;
mod types;
mod union;
mod validate;

pub(crate) use parse::imports;

#[derive(Default)]
pub(crate) struct Schema {
    /// Types refer to each other by their place in this list, so a chain of any length needs no recursion.
    types: Vec<Type>,
    root: Id,
    /// The types that this text defines and no reference does, by full name.
    defined: Map<String, Id>,
    references: Vec<Arc<Self>>,
    text: String,
}

/// The named types of all references, by full name.
type Imported<'a> = Map<&'a str, (&'a Arc<Schema>, Id)>;

impl Schema {
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.root().named.as_ref().map(|named| named.name.clone())
    }

    fn root(&self) -> Ty<'_> {
        self.get(self.root)
    }

    /// The type at a place, or the definition that it stands for.
    #[inline]
    fn get(&self, id: Id) -> Ty<'_> {
        let ty = &self.types[id];
        match &ty.link {
            None => Ty { schema: self, ty },
            Some(Link::Own(id)) => Ty { schema: self, ty: &self.types[*id] },
            Some(Link::Imported(schema, id)) => Ty { schema, ty: &schema.types[*id] },
        }
    }
}

/// Visits each reference once. If two define a name, as two versions of one subject do, the nearer one counts.
fn imported(references: &[Arc<Schema>]) -> Imported<'_> {
    let (mut names, mut seen) = (Imported::default(), Set::default());
    let mut waiting: std::collections::VecDeque<_> = references.iter().collect();
    while let Some(schema) = waiting.pop_front() {
        if seen.insert(Arc::as_ptr(schema)) {
            for (name, id) in &schema.defined {
                names.entry(name).or_insert((schema, *id));
            }
            waiting.extend(&schema.references);
        }
    }
    names
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A loop instead of the usual recursion, which would take a frame for each schema in a chain of references.
impl Drop for Schema {
    fn drop(&mut self) {
        self.types.clear();
        while let Some(reference) = self.references.pop() {
            if let Some(mut last) = Arc::into_inner(reference) {
                self.references.append(&mut last.references);
            }
        }
    }
}
