//! Keeps the topics of regex subscriptions up to date.
//!
//! A pattern is matched against all topic names once. Afterward it sees only the names that were created or deleted,
//! or whose ACLs have changed.
//!
//! Source: Kafka `GroupMetadataManager.maybeUpdateRegularExpressions`, `TopicRegexResolver`.

use std::sync::Arc;

use twox_hash::XxHash3_64;

use super::{draft::Draft, records};
use crate::{
    group::state::consumer::{Matched, TopicNames},
    pattern::{Pattern, PatternError},
};

/// The view of the topic names against which the patterns of a group were matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NamesView {
    version: u64,
    /// A hash of the principal whose permissions applied.
    principal: Option<u64>,
}

impl Draft<'_> {
    /// Updates the topics of the group's patterns if the visible names have changed.
    ///
    /// # Returns
    /// The view that the patterns reflect now, and whether the group needs another assignment.
    pub(super) fn match_again(&mut self) -> (Option<NamesView>, bool) {
        let (before, version) = (self.checked.and_then(|checked| checked.names), self.topics.names_version());
        if !self.topics.may_match() || before.is_some_and(|before| before.version == version) {
            return (before, false);
        }
        let principal = self.topics.principal().map(|name| XxHash3_64::oneshot(name.as_bytes()));
        let view = Some(NamesView { version, principal });
        if self.group.patterns().is_empty() {
            return (view, false);
        }
        // Another principal may see other names, even among those that have not changed.
        let before = before.filter(|before| before.principal == principal);
        let changed = before.and_then(|before| self.topics.changed_names(before.version));
        let mut updated = Vec::new();
        for (text, known) in self.group.patterns().iter().filter(|(text, _)| !self.patterns.contains_key(*text)) {
            let topics = match &changed {
                Some(changed) => self.match_changed(text, &known.topics, changed),
                None => self.match_all(text),
            };
            // Apache Kafka may have accepted a pattern that we reject. Then the group keeps its topics.
            if let Some(topics) = topics.ok().filter(|topics| *topics != *known.topics) {
                updated.push((Arc::clone(text), topics));
            }
        }
        let needs_assignment = !updated.is_empty();
        updated.into_iter().for_each(|(text, topics)| self.set_matches(text, topics));
        (view, needs_assignment)
    }

    /// Records the topics that a pattern matches.
    pub(super) fn set_matches(&mut self, pattern: Arc<str>, topics: TopicNames) {
        let matched = Matched { topics: Arc::new(topics), version: self.topics.offset(), at: self.now.wall };
        self.outcome.records.push(records::pattern(&self.id, &pattern, &matched));
        self.patterns.insert(pattern, Some(matched));
    }

    /// The visible topics that a pattern matches.
    pub(super) fn match_all(&self, pattern: &str) -> Result<TopicNames, PatternError> {
        matching(&Pattern::new(pattern)?, self.topics.topic_names())
    }

    /// The same, given the topics that it matched before the `changed` names changed.
    fn match_changed(
        &self,
        pattern: &str,
        before: &TopicNames,
        changed: &TopicNames,
    ) -> Result<TopicNames, PatternError> {
        // Earlier matches are authorized again, because ACLs may treat the hosts of the members differently.
        let is_visible = |name: &&Arc<str>| self.topics.is_visible(name);
        let mut topics: TopicNames = before.iter().filter(is_visible).cloned().collect();
        let new: Vec<_> = changed.difference(before).filter(is_visible).cloned().collect();
        if !new.is_empty() {
            topics.append(&mut matching(&Pattern::new(pattern)?, new)?);
        }
        Ok(topics)
    }
}

fn matching(pattern: &Pattern, names: Vec<Arc<str>>) -> Result<TopicNames, PatternError> {
    let (mut matcher, mut topics) = (pattern.matcher(), TopicNames::new());
    for name in names {
        if matcher.matches(&name)? {
            topics.insert(name);
        }
    }
    Ok(topics)
}
