//! Protobuf: proto2 and proto3, as text or as a descriptor.
//!
//! ```text
//! text or base64 ─ source ─▶ descriptor ─ link ─▶ descriptor with full names ┬ print, options ─▶ the stored text
//!                                                                            └ types ─▶ decode, encode, compare, shape
//! ```
//!
//! Only `source` calls protox, and only `link` builds a pool of prost-reflect. Both libraries trust their input, so
//! these two check it first. Both are also stricter than Confluent's registry, which `rewrite`, `names` and `options`
//! make up for. `wire` is the binary format, `known` has the messages with a JSON of their own, and `builtin` the files
//! that need no reference.

use std::{fmt, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message as _;

use self::{
    link::{Imports, Linked},
    print::Style,
    source::Source,
    types::{MessageIn, Types},
};
use crate::{Direction, Invalid, Set, Shape, Sink, Undecodable, Unfit, change::Changes, json::Node};

mod builtin;
mod compare;
mod decode;
mod descriptor;
mod encode;
mod features;
mod footprint;
mod known;
mod link;
mod names;
mod options;
mod print;
mod rewrite;
mod shape;
mod source;
#[cfg(test)]
mod tests;
mod types;
mod wire;

/// One file. It shares the files that it imports with all others that import them.
pub(crate) struct Schema {
    text: String,
    normalized: String,
    /// Encoded, which takes a fraction of the memory.
    descriptor: Vec<u8>,
    imports: Imports,
    types: Types,
    /// Why protoc rejects the file, although its records can be decoded.
    conflict: Option<Invalid>,
}

pub(crate) fn imports(text: &str) -> Result<Vec<String>, Invalid> {
    let names: Set<_> = Source::read(text)?.file.imports.into_iter().filter(|name| !builtin::has(name)).collect();
    Ok(names.into_iter().collect())
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[(&str, &Arc<Self>)]) -> Result<Self, Invalid> {
        let mut given = Linked::new(Source::read(text)?, references)?;
        let printed = print::file(&given, Style::Stored);
        budget::charge(footprint::of_names(&given.file) + 4 * printed.len() + 128 * given.imports.visible.len())?;
        if printed == text {
            return Ok(Self::new(given, printed));
        }
        // A registry keeps only the printed text, so that is the schema. A descriptor can say more than a text can.
        let unprintable = |why: &str| Invalid::new(format!("it cannot be written as a .proto file: {why}"));
        let (outline, conflict) = (given.file.outline(), given.conflict.take());
        drop(given);
        let stored = Source::read(&printed).and_then(|source| Linked::new(source, references));
        let mut stored = stored.map_err(|invalid| unprintable(&invalid.why))?;
        if stored.file.outline() != outline {
            return Err(unprintable("its messages or fields would change"));
        }
        // Its line and column must refer to the text that the user has sent.
        stored.conflict = conflict;
        // The features of a descriptor have only now become text, which has another layout.
        let printed = print::file(&stored, Style::Stored);
        Ok(Self::new(stored, printed))
    }

    fn new(mut linked: Linked, text: String) -> Self {
        let normalized = print::file(&linked, Style::Normalized);
        features::apply_message_encoding(&mut linked.file);
        let types = Types::new(&linked.file, &linked.imports, &linked.explicit_entries);
        linked.prepare_for_clients();
        Self {
            text,
            normalized,
            descriptor: linked.file.encode_to_vec(),
            types,
            imports: linked.imports,
            conflict: linked.conflict,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Invalid> {
        self.conflict.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn normalized(&self) -> String {
        self.normalized.clone()
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(&self.descriptor)
    }

    pub(crate) fn has_explicit_entries(&self) -> bool {
        self.types.messages.values().any(|message| message.is_explicit_entry)
    }

    pub(crate) fn compare(&self, old: &Self, direction: Direction, changes: &mut Changes) {
        compare::files(old, self, direction, changes);
    }

    pub(crate) fn message(&self, name: &str) -> Option<Vec<u32>> {
        let (messages, full_name) = (&self.types.messages, name.strip_prefix('.').unwrap_or(name));
        let message = messages.get(full_name).or_else(|| messages.get(&descriptor::join(&self.types.package, name)))?;
        (!message.is_entry).then(|| message.indexes.clone())
    }

    pub(crate) fn name(&self, message: &[u32]) -> Option<String> {
        self.at(message).ok().map(|message| message.name.full.clone())
    }

    pub(crate) fn shape(&self, message: &[u32]) -> Option<Shape> {
        self.at(message).ok().map(shape::of)
    }

    pub(crate) fn decode<S: Sink + ?Sized>(
        &self,
        message: &[u32],
        bytes: &[u8],
        sink: &mut S,
    ) -> Result<(), Undecodable> {
        decode::record(self.at(message)?, bytes, sink)
    }

    pub(crate) fn encode(&self, message: &[u32], value: &Node, out: &mut Vec<u8>) -> Result<(), Unfit> {
        encode::record(self.at(message).map_err(|why| Unfit::new(why.to_string()))?, value, out)
    }

    /// The message with the indexes of a record. Of the hidden messages behind the maps in front of it, Python counts
    /// all, JavaScript none, and Go those that stood there in its own file. Java counts those that its text declares as
    /// messages. Any of them may use the id of another's text. Mostly only one message fits.
    fn at(&self, indexes: &[u32]) -> Result<MessageIn<'_>, Undecodable> {
        let (mut level, mut found) = (&self.types.top, None);
        for index in indexes.iter().map(|index| *index as usize) {
            let all = level.iter().map(|at| &self.types.messages[*at]).enumerate();
            let real = all.filter(|(_, message)| !message.is_entry).take(index.saturating_add(1));
            let mut fitting = real.filter(|(most, _)| index <= *most).map(|(_, message)| message);
            let message = found.insert(fitting.next().ok_or(Undecodable::NoMessage)?);
            if let Some(other) = fitting.next() {
                return Err(Undecodable::Malformed(format!(
                    "some clients mean {} by the index of this message, and others {}; send only messages \
                     from the top of a file",
                    message.name.full, other.name.full
                )));
            }
            level = &message.nested;
        }
        found.map(|message| MessageIn { file: self, message }).ok_or(Undecodable::NoMessage)
    }
}

/// Without the imports, which would repeat for each path that leads to them.
impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.text).finish()
    }
}

/// A long chain of imports must not take a stack frame for each file.
impl Drop for Schema {
    fn drop(&mut self) {
        let mut files: Vec<_> = self.imports.visible.drain(..).collect();
        while let Some((_, file)) = files.pop() {
            if let Some(mut file) = Arc::into_inner(file) {
                files.extend(file.imports.visible.drain(..));
            }
        }
    }
}
