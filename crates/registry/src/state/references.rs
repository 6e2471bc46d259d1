//! Parses a schema together with those that it refers to. Each is parsed once, when it is first needed.

use std::sync::Arc;

use protocol::sorted::SortedSet;
use schema::{Format, Schema};

use super::{Content, Place, Reference, State, Version};
use crate::{error::excerpt, subject};

/// How many schemas one may refer to, also through others, and how much text these may have.
pub(crate) const REFERENCES_MAX: usize = 1000;
const REFERENCED_BYTES_MAX: usize = 16 << 20;

impl Reference {
    pub(super) fn place(&self, context: &str) -> Place {
        (subject::qualified(context, &self.subject).into(), self.version)
    }
}

impl State {
    /// # Errors
    /// Another registry has stored what Milena cannot parse, or a reference is gone.
    pub(crate) fn parsed(&self, version: &Version) -> Result<Schema, String> {
        if let Some(schema) = version.content.parsed.get() {
            return Ok(schema.clone());
        }
        let schema = self.parse(&version.content, version.context())?;
        Ok(version.content.parsed.get_or_init(|| schema).clone())
    }

    pub(super) fn parse(&self, content: &Content, context: &str) -> Result<Schema, String> {
        for version in self.referenced(content, context)? {
            if version.content.parsed.get().is_none() {
                let schema = self.parse_last(&version.content, version.context()).map_err(|why| {
                    format!("it refers to version {} of '{}', which is invalid: {why}", version.number, version.subject)
                })?;
                _ = version.content.parsed.set(schema);
            }
        }
        self.parse_last(content, context)
    }

    /// Parses a schema whose references are parsed.
    fn parse_last(&self, content: &Content, context: &str) -> Result<Schema, String> {
        let format = Format::of_key(&content.kind).ok_or_else(|| format!("there is no type {}", content.kind))?;
        let references = content.references.iter().map(|reference| {
            let parsed = self.target(reference, context)?.content.parsed.get();
            Ok((reference.name.as_str(), parsed.ok_or("its references form a circle")?))
        });
        let references = references.collect::<Result<Vec<_>, String>>()?;
        Schema::parse(format, &content.text, &references).map_err(|error| error.to_string())
    }

    pub(super) fn target(&self, reference: &Reference, context: &str) -> Result<&Arc<Version>, String> {
        self.versions.get(&reference.place(context)).ok_or_else(|| {
            let (name, subject) = (excerpt(&reference.name), excerpt(&reference.subject));
            format!("the reference '{name}' needs version {} of '{subject}', which does not exist", reference.version)
        })
    }

    /// All that a schema refers to, each behind its own references.
    fn referenced(&self, content: &Content, context: &str) -> Result<Vec<&Arc<Version>>, String> {
        let (mut all, mut seen, mut bytes) = (Vec::new(), SortedSet::new(), 0);
        // Each with whether its references are on the stack or done.
        let mut stack = Vec::new();
        for reference in &content.references {
            stack.push((self.target(reference, context)?, false));
        }
        while let Some((version, is_expanded)) = stack.pop() {
            if is_expanded {
                all.push(version);
            } else if seen.insert(version.place()) {
                bytes += version.content.text.len();
                if seen.len() > REFERENCES_MAX || bytes > REFERENCED_BYTES_MAX {
                    let mib = REFERENCED_BYTES_MAX >> 20;
                    return Err(format!("it refers to more than {REFERENCES_MAX} schemas, or more than {mib} MiB"));
                }
                stack.push((version, true));
                for reference in &version.content.references {
                    stack.push((self.target(reference, version.context())?, false));
                }
            }
        }
        Ok(all)
    }
}
