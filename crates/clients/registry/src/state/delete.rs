//! Deletes versions: first softly, so that their ids still answer, and then for good.

use std::sync::Arc;

use protocol::sorted::{SortedMap, SortedSet};
use serde_json::json;

use super::{Decision, Event, State, Version, Which};
use crate::{
    ApiError, Caller, Code, Right,
    record::{Key, Record},
};

impl State {
    pub(super) fn delete(
        &self,
        subject: &str,
        which: Option<Which>,
        is_permanent: bool,
        caller: &Caller,
    ) -> Result<Decision, ApiError> {
        caller.check(Some((Right::AlterConfigs, subject)))?;
        let versions = self.to_delete(subject, which, is_permanent)?;
        self.check_writable(subject)?;
        let numbers = versions.iter().map(|version| version.number).collect::<SortedSet<_>>();
        let goes = |version: &Version| *version.subject == *subject && numbers.contains(&version.number);
        for version in &versions {
            // The id of a soft-deleted schema still answers, and cannot be decoded without its references.
            let mut needing = self.referrers(version).filter(|one| !goes(one) && (is_permanent || !one.is_deleted));
            if let Some(other) = needing.next() {
                let how = if other.is_deleted { " permanently" } else { "" };
                return Err(Code::REFERENCED.because(format!(
                    "Version {} of '{}' references version {} of '{subject}'. Delete the referencing \
                     version{how} first.",
                    other.number, other.subject, version.number
                )));
            }
        }
        let mut records = match which {
            _ if is_permanent => self.removals(&versions, goes),
            Some(_) => vec![versions[0].record(true)],
            None => {
                // After compaction, this record also stands for the earlier ones with its key.
                let last = self.version(subject, Which::Latest, true)?.number;
                vec![Key::DeleteSubject(subject.to_owned()).with(&json!({ "subject": subject, "version": last }))]
            }
        };
        // A subject that is only soft-deleted keeps its settings for its next version.
        if is_permanent && self.versions_of(subject, true).all(|version| goes(version)) {
            let config = self.configs.contains_key(subject).then(|| Key::Config(subject.to_owned()));
            let mode = self.modes.contains_key(subject).then(|| Key::Mode(subject.to_owned()));
            records.extend(config.iter().chain(&mode).flat_map(|key| self.tombstones(key)));
        }
        let (first, last) = (versions[0].number, versions[versions.len() - 1].number);
        let event = Event {
            what: if is_permanent { "deleted schemas permanently" } else { "deleted schemas" },
            subject: subject.to_owned(),
            old: if first == last { format!("version {first}") } else { format!("versions {first} to {last}") },
            new: String::new(),
        };
        let answer = if which.is_some() { json!(first) } else { numbers.iter().copied().collect() };
        Ok(Decision { records, answer, event: Some(event) })
    }

    /// At least one version.
    fn to_delete(
        &self,
        subject: &str,
        which: Option<Which>,
        is_permanent: bool,
    ) -> Result<Vec<&Arc<Version>>, ApiError> {
        let Some(which) = which else {
            self.version(subject, Which::Latest, true)?;
            return match (self.versions_of(subject, false).next().is_some(), is_permanent) {
                (true, true) => Err(Code::SUBJECT_NOT_DELETED.because(format!(
                    "Subject '{subject}' must be soft-deleted before it can be permanently deleted."
                ))),
                (false, false) => Err(Code::SUBJECT_DELETED.because(format!(
                    "Subject '{subject}' is already soft-deleted. Set permanent=true to delete it permanently."
                ))),
                _ => Ok(self.versions_of(subject, is_permanent).collect()),
            };
        };
        let version = self.version(subject, which, is_permanent || which != Which::Latest)?;
        let named = format!("Version {} of '{subject}'", version.number);
        match (version.is_deleted, is_permanent) {
            (false, true) => Err(Code::VERSION_NOT_DELETED
                .because(format!("{named} must be soft-deleted before it can be permanently deleted."))),
            (true, false) => Err(Code::VERSION_DELETED
                .because(format!("{named} is already soft-deleted. Set permanent=true to delete it permanently."))),
            _ => Ok(vec![version]),
        }
    }

    /// The tombstones of versions, behind what has to be remembered of the ids that go with them.
    fn removals(&self, versions: &[&Arc<Version>], goes: impl Fn(&Version) -> bool) -> Vec<Record> {
        let by_id = versions.iter().map(|version| (version.id, version)).collect::<SortedMap<_, _>>();
        let mut records = Vec::new();
        for one in by_id.into_values() {
            let context = one.context();
            let is_last = self.with_id(context, one.id).all(|other| goes(other));
            if is_last {
                records.push(Record::retired(
                    one.id,
                    context,
                    one.content.guid,
                    self.fingerprint(&one.content, context),
                ));
            }
            records.push(Record::former(one.id, &one.subject));
        }
        records.extend(versions.iter().flat_map(|version| self.tombstones(&version.key())));
        records
    }
}
