//! Whether a schema may follow the versions of a subject.
//!
//! A stored schema that Milena cannot parse is still served, but registering its next version needs the level `NONE`.

use std::sync::Arc;

use schema::{Direction, Policy};

use super::{State, Version, register::Candidate};
use crate::record::Object;

/// How many changes a refusal names.
const NAMED_MAX: usize = 20;

impl State {
    /// The versions that the level of a subject compares a new schema with, the newest first.
    pub(crate) fn rivals(&self, subject: &str, new: &Candidate) -> Vec<&Arc<Version>> {
        let config = self.config(subject);
        let group = config.get("compatibilityGroup").and_then(|name| name.as_str());
        let is_alike =
            |old: &&Arc<Version>| group.is_none_or(|it| old.content.property(it) == new.content.property(it));
        let count = if level(&config).ends_with("_TRANSITIVE") { usize::MAX } else { 1 };
        self.versions_of(subject, false).rev().filter(is_alike).take(count).collect()
    }

    /// Why it cannot follow the first of these versions that it breaks: a line that says who cannot read, and one for
    /// each cause. Empty if it breaks none.
    pub(crate) fn objections(&self, subject: &str, new: &Candidate, versions: &[&Arc<Version>]) -> Vec<String> {
        let config = self.config(subject);
        let level = level(&config);
        let directions = match level.trim_end_matches("_TRANSITIVE") {
            "NONE" => return Vec::new(),
            "BACKWARD" => &[Direction::Backward][..],
            "FORWARD" => &[Direction::Forward],
            _ => &[Direction::Backward, Direction::Forward],
        };
        let is_lenient = config.get("compatibilityPolicy").is_some_and(|policy| policy == "LENIENT");
        let policy = if is_lenient { Policy::Lenient } else { Policy::Strict };
        let against = |version: &&Arc<Version>| {
            let number = version.number;
            let old = match self.parsed(version) {
                Ok(old) => old,
                Err(why) => {
                    return vec![
                        format!("Milena cannot compare this schema with version {number} (the level is {level})."),
                        format!("That version is invalid: {why}. Delete it, or set the compatibility level to NONE."),
                    ];
                }
            };
            let mut lines = Vec::new();
            for direction in directions {
                let changes = new.schema.changes_since(&old, *direction, policy);
                let causes = changes.iter().filter_map(|it| Some(format!("{}. {}.", it.what, it.helps.as_ref()?)));
                let mut causes = causes.collect::<Vec<_>>();
                if causes.len() > NAMED_MAX {
                    causes.truncate(NAMED_MAX);
                    causes.push("Further incompatible changes are not shown.".to_owned());
                }
                let who = match direction {
                    Direction::Backward => format!("Readers with this schema cannot read version {number}"),
                    Direction::Forward => format!("Readers with version {number} cannot read this schema"),
                };
                lines.extend((!causes.is_empty()).then(|| format!("{who} (the level is {level}).")));
                lines.extend(causes);
            }
            lines
        };
        versions.iter().map(against).find(|lines| !lines.is_empty()).unwrap_or_default()
    }
}

fn level(config: &Object) -> &str {
    config["compatibilityLevel"].as_str().unwrap_or_default()
}
