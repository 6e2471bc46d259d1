//! Parses a schema together with those that it refers to. Stored schemas are parsed on demand, and cached.

use std::sync::Arc;

use protocol::sorted::{SortedMap, SortedSet};
use schema::{Format, Schema};

use super::{Content, Place, Reference, State, Version};
use crate::{error::excerpt, subject};

/// How many schemas one may refer to, also through others, and how much text these may have.
pub(crate) const REFERENCES_MAX: usize = 1000;
const REFERENCED_BYTES_MAX: usize = 16 << 20;

/// The memory of a new schema once it is parsed. A request must be able to hold two, to compare them. A stored schema
/// only has to fit into the request.
const PARSED_BYTES_MAX: usize = 128 << 20;

/// Parsed references, and whether each is in the cache's part of the budget.
type Parsed = SortedMap<Place, (Schema, bool)>;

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
            return Ok(schema);
        }
        let references = self.parse_references(&version.content, version.context())?;
        self.parse_stored(version, &references).map(|(schema, _)| schema)
    }

    /// Parses the schema of a request.
    pub(super) fn parse(&self, content: &Content, context: &str) -> Result<Schema, String> {
        Self::parse_last(content, context, &self.parse_references(content, context)?, PARSED_BYTES_MAX)
    }

    fn parse_references(&self, content: &Content, context: &str) -> Result<Parsed, String> {
        let mut parsed = Parsed::new();
        for version in self.referenced(content, context)? {
            let entry = self.parse_stored(version, &parsed).map_err(|why| {
                format!("it refers to version {} of '{}', which is invalid: {why}", version.number, version.subject)
            })?;
            parsed.insert(version.place(), entry);
        }
        Ok(parsed)
    }

    fn parse_stored(&self, version: &Version, parsed: &Parsed) -> Result<(Schema, bool), String> {
        let (content, context) = (&version.content, version.context());
        if let Some(schema) = content.parsed.get() {
            return Ok((schema, true));
        }
        let schema = Self::parse_last(content, context, parsed, usize::MAX)?;
        let is_cached = content.references.iter().all(|reference| parsed[&reference.place(context)].1)
            && self.cache.insert(&content.parsed, &schema);
        Ok((schema, is_cached))
    }

    /// Parses a schema whose references are parsed.
    fn parse_last(content: &Content, context: &str, parsed: &Parsed, limit: usize) -> Result<Schema, String> {
        let format = Format::of_key(&content.kind).ok_or_else(|| format!("unknown schema type {}", content.kind))?;
        let references = content.references.iter().map(|reference| {
            let (schema, _) = parsed.get(&reference.place(context)).ok_or("it has circular references")?;
            Ok((reference.name.as_str(), schema))
        });
        let references = references.collect::<Result<Vec<_>, String>>()?;
        Schema::parse_within(limit, format, &content.text, &references).map_err(|error| error.to_string())
    }

    pub(super) fn target(&self, reference: &Reference, context: &str) -> Result<&Arc<Version>, String> {
        self.versions.get(&reference.place(context)).ok_or_else(|| {
            let (name, subject) = (excerpt(&reference.name), excerpt(&reference.subject));
            format!(
                "the reference '{name}' requires version {} of '{subject}', which does not exist",
                reference.version
            )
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
