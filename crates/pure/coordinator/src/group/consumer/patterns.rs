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
    /// A hash of the client whose permissions applied.
    viewer: Option<u64>,
}

impl Draft<'_> {
    /// Updates the topics of the group's patterns if the visible names have changed.
    ///
    /// # Returns
    /// The view that the patterns reflect now, and whether the group needs another assignment.
    pub(super) fn match_again(&mut self) -> (Option<NamesView>, bool) {
        let (before, version) = (self.checked.and_then(|checked| checked.names), self.topics.names_version());
        let viewer = || self.topics.viewer().map(|name| XxHash3_64::oneshot(name.as_bytes()));
        if !self.topics.may_match() || before.is_some_and(|before| before.version == version) {
            // If another client has just added a pattern, the matches no longer reflect a single view.
            let has_matched = self.patterns.values().any(Option::is_some);
            return (before.filter(|before| !has_matched || before.viewer == viewer()), false);
        }
        let viewer = viewer();
        let view = Some(NamesView { version, viewer });
        if self.group.patterns().is_empty() {
            return (view, false);
        }
        // Another client may see other names, even among those that have not changed.
        let before = before.filter(|before| before.viewer == viewer);
        let changed = before.and_then(|before| self.topics.changed_names(before.version));
        let mut updated = Vec::new();
        for (text, known) in self.group.patterns().iter().filter(|(text, _)| !self.patterns.contains_key(*text)) {
            let topics = match &changed {
                Some(changed) => self.match_changed(text, &known.topics, changed),
                None => self.match_all(text).map(|topics| (topics != *known.topics).then_some(topics)),
            };
            // Apache Kafka may have accepted a pattern that we reject. Then the group keeps its topics.
            if let Ok(Some(topics)) = topics {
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
        matching(&Pattern::for_topics(pattern)?, self.topics.topic_names())
    }

    /// The same, given the topics that it matched before the `changed` names changed. `None` if they are unaffected.
    fn match_changed(
        &self,
        pattern: &str,
        before: &TopicNames,
        changed: &TopicNames,
    ) -> Result<Option<TopicNames>, PatternError> {
        let candidates = changed.iter().filter(|name| before.contains(*name) != self.topics.is_visible(name));
        let (gone, new): (Vec<_>, Vec<_>) = candidates.cloned().partition(|name| before.contains(name));
        let mut topics =
            if new.is_empty() { TopicNames::new() } else { matching(&Pattern::for_topics(pattern)?, new)? };
        if gone.is_empty() && topics.is_empty() {
            return Ok(None);
        }
        topics.append(&mut before.clone());
        gone.iter().for_each(|name| _ = topics.remove(name));
        Ok(Some(topics))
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
