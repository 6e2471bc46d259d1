//! JSON Schema, drafts 4 to 2020-12. A text without a known `$schema` is draft 7.
//!
//! `compile` turns a text and its references into a flat list of `rule`s, and `resolve` finds what a `$ref` means.
//! `validate`, `compare` and `shape` look only at rules.

use std::{fmt, sync::Arc};

use self::{resolve::Document, rule::Rules};
use crate::{Direction, Invalid, Policy, Shape, Unfit, change::Changes, json::Node};

mod compare;
mod compile;
mod pattern;
mod resolve;
mod rule;
mod shape;
#[cfg(test)]
mod tests;
mod uri;
mod validate;

pub(crate) struct Schema {
    text: String,
    document: Arc<Document>,
    rules: Rules,
}

pub(crate) fn imports(text: &str) -> Result<Vec<String>, Invalid> {
    compile::imports(text, &Document { root: Node::parse(text)?, references: Vec::new() })
}

impl Schema {
    pub(crate) fn parse(text: &str, references: &[(&str, &Arc<Self>)]) -> Result<Self, Invalid> {
        let references = references.iter().map(|(name, schema)| ((*name).to_owned(), Arc::clone(&schema.document)));
        let document = Arc::new(Document { root: Node::parse(text)?, references: references.collect() });
        let rules = compile::rules(text, &document)?;
        Ok(Self { text: document.root.to_string(), document, rules })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn normalized(&self) -> String {
        let mut out = String::new();
        self.document.root.write(true, &mut out);
        out
    }

    pub(crate) fn compare(&self, old: &Self, direction: Direction, policy: Policy, changes: &mut Changes) {
        compare::compare(&old.rules, &self.rules, direction, policy, changes);
    }

    pub(crate) fn has_patterns(&self) -> bool {
        self.rules.list.iter().any(|rule| {
            rule.checks.pattern.is_some() || rule.object.as_ref().is_some_and(|object| !object.patterns.is_empty())
        })
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.document.root.get("title")?.text().map(str::to_owned)
    }

    pub(crate) fn shape(&self) -> Shape {
        shape::of(&self.rules)
    }

    pub(crate) fn encode(&self, value: &Node, out: &mut Vec<u8>) -> Result<(), Unfit> {
        let text = value.to_string();
        validate::record(&self.rules, value, text.len())?;
        out.extend_from_slice(text.as_bytes());
        Ok(())
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
