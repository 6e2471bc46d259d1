//! What the records of `_schemas` add up to.
//!
//! [`State::handle`] decides on a change, and returns its records. Only [`State::replay`] changes the state, once they
//! are in the topic. A clone shares all that stays the same, so a request keeps one state while the next is made.
//!
//! No IO, no clock, no randomness.

use std::{ops::Bound, sync::Arc};

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use serde_json::{Value, json};

use crate::{
    ApiError, Caller, Code, Right,
    error::excerpt,
    record::{Key, Object, Record, int},
    subject,
};

mod cache;
mod compatibility;
mod content;
mod contract;
mod delete;
mod ids;
mod references;
mod register;
mod settings;

pub(crate) use content::{Content, Guid, Reference};
pub(crate) use references::REFERENCES_MAX;
pub(crate) use register::Draft;
pub(crate) use settings::Mode;

/// A subject with its context, and the number of a version.
type Place = (Arc<str>, i32);

/// A context, and an id in it.
type Id = (Arc<str>, i32);

#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) content: Arc<Content>,
    /// Soft-deleted: its id still answers.
    pub(crate) is_deleted: bool,
    /// What another registry has stored with it. It stays when the record is written again.
    others: Option<Box<Object>>,
}

impl Version {
    pub(crate) fn context(&self) -> &str {
        subject::split(&self.subject).0
    }

    fn key(&self) -> Key {
        Key::Schema(self.subject.to_string(), self.number)
    }

    fn place(&self) -> Place {
        (Arc::clone(&self.subject), self.number)
    }

    /// Its subject, version and id.
    pub(crate) fn names(&self) -> Object {
        let names = [("subject", json!(*self.subject)), ("version", json!(self.number)), ("id", json!(self.id))];
        names.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    fn record(&self, is_deleted: bool) -> Record {
        let mut value = self.names();
        value.extend(self.content.has_own_guid().then(|| ("guid".to_owned(), json!(self.content.guid.to_string()))));
        self.content.add_to(&mut value, &self.content.text);
        value.extend(self.others.as_deref().cloned().unwrap_or_default());
        value.insert("deleted".to_owned(), json!(is_deleted));
        self.key().with(&Value::Object(value))
    }

    fn deleted(&self) -> Self {
        let (subject, content) = (Arc::clone(&self.subject), Arc::clone(&self.content));
        Self { subject, content, is_deleted: true, others: self.others.clone(), ..*self }
    }
}

/// The number of a version, or the newest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    Number(i32),
    Latest,
}

/// What a request may change.
#[derive(Debug)]
pub(crate) enum Change {
    Register {
        subject: String,
        draft: Box<Draft>,
    },
    /// Without a version, the whole subject.
    Delete {
        subject: String,
        version: Option<Which>,
        is_permanent: bool,
    },
    /// Without a config, it removes that of the subject.
    Config {
        subject: String,
        config: Option<Object>,
    },
    Mode {
        subject: String,
        mode: Option<Mode>,
        is_forced: bool,
        /// The highest id that an import will bring.
        max_id: Option<i32>,
    },
}

/// What follows from a change. Without records, all is as it was asked for already.
#[derive(Debug)]
pub(crate) struct Decision {
    pub(crate) records: Vec<Record>,
    pub(crate) answer: Value,
    pub(crate) event: Option<Event>,
}

/// A change, for the log.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) what: &'static str,
    pub(crate) subject: String,
    pub(crate) old: String,
    pub(crate) new: String,
}

impl Decision {
    fn nothing(answer: Value) -> Self {
        Self { records: Vec::new(), answer, event: None }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    versions: Map<Place, Arc<Version>>,
    /// The same by their ids.
    by_id: Map<(Id, Place), Arc<Version>>,
    /// The same by the digest and the GUID of their content.
    by_hash: Map<(Guid, Id, Place), Arc<Version>>,
    /// Each version that is referred to, with one that does.
    referrers: Set<(Place, Place)>,
    /// The fingerprints of ids whose last version is gone, and the same by their GUIDs.
    retired: Map<Id, Guid>,
    retired_guids: Map<Guid, Guid>,
    /// Subjects with the ids of their permanently deleted versions.
    former_ids: Set<(String, i32)>,
    /// The largest id that each context has had, or that an import has reserved.
    max_ids: Map<Arc<str>, i32>,
    configs: Map<String, Object>,
    modes: Map<String, Mode>,
    associations: Map<Key, Value>,
    /// The spellings of keys that differ from ours. Each needs a tombstone of its own.
    spellings: Set<(Key, Vec<u8>)>,
    /// The producer ids that have written a claim, and are not fenced.
    pub(crate) claimants: Set<i64>,
    /// How many records have changed what a decision looks at.
    pub(crate) changes: u64,
    /// Whether records in front of these were deleted.
    pub(crate) is_trimmed: bool,
    /// Shared by all clones.
    cache: Arc<cache::Cache>,
}

impl State {
    /// Decides on a change.
    ///
    /// # Errors
    /// It is refused.
    pub(crate) fn handle(&self, change: &Change, caller: &Caller) -> Result<Decision, ApiError> {
        // An import restores the versions that a subject had itself, whatever its name stands for now.
        let meant = |subject: &str, is_of_import: bool| match is_of_import || self.mode(subject) == Mode::Import {
            true => subject.to_owned(),
            false => self.aliased(subject),
        };
        match change {
            Change::Register { subject, draft } => self.register(&meant(subject, draft.id.is_some()), draft, caller),
            Change::Delete { subject, version, is_permanent } => {
                let other = meant(subject, false);
                let scopes = [&*other, &subject::join(subject::split(subject).0, ""), ""];
                let may_be_import = scopes.iter().any(|scope| self.mode(scope) == Mode::Import);
                if other != *subject && (may_be_import || self.is_referred_to(subject)) {
                    caller.check(Some((Right::Write, subject)))?;
                    let why = format!("'{subject}' is an alias of '{other}', so the request is ambiguous.");
                    return Err(Code::NOT_PERMITTED.because(why));
                }
                self.delete(&other, *version, *is_permanent, caller)
            }
            Change::Config { subject, config } => self.configure(subject, config.as_ref(), caller),
            Change::Mode { subject, mode, is_forced, max_id } => {
                self.set_mode(subject, *mode, *is_forced, *max_id, caller)
            }
        }
    }

    /// Applies a record. Returns `false` if it is one of a registry, but cannot be read.
    pub(crate) fn replay(&mut self, spelling: &[u8], value: Option<&[u8]>) -> bool {
        let Some(key) = Key::parse(spelling) else { return true };
        // Karapace's tombstones are empty.
        let value = match value.filter(|value| !value.is_empty()).map(serde_json::from_slice::<Object>) {
            Some(Err(_)) => return key == Key::Noop,
            value => value.and_then(Result::ok),
        };
        if key != Key::Noop && spelling != key.spelled() {
            match value {
                Some(_) => self.spellings.insert_mut((key.clone(), spelling.to_vec())),
                None => _ = self.spellings.remove_mut(&(key.clone(), spelling.to_vec())),
            }
        }
        self.changes += u64::from(key != Key::Noop);
        self.apply(key, value).is_some()
    }

    fn apply(&mut self, key: Key, value: Option<Object>) -> Option<()> {
        match (key, value) {
            (Key::Schema(subject, number), Some(mut value)) => {
                let id = int(value.get("id")?)?;
                // Records may have the id even if its schema cannot be read.
                self.note_id(subject::split(&subject).0, id);
                let content = Content::take(&mut value)?;
                let is_deleted = value.get("deleted") == Some(&Value::Bool(true));
                value.retain(|key, _| !["subject", "version", "id", "deleted"].contains(&key.as_str()));
                let others = (!value.is_empty()).then(|| Box::new(value));
                let known = self.with_id(subject::split(&subject).0, id).next().map(|one| &one.content);
                let known = known.filter(|known| known.is_same(&content) && known.guid == content.guid).cloned();
                let content = known.unwrap_or_else(|| Arc::new(content));
                self.insert(Version { subject: subject.into(), number, id, content, is_deleted, others });
            }
            (Key::Schema(subject, number), None) => self.remove(&(subject.into(), number)),
            (Key::DeleteSubject(subject), Some(value)) => {
                let last = int(value.get("version")?)?;
                let live = self.versions_of(&subject, false).filter(|version| version.number <= last);
                live.map(|version| version.deleted()).collect::<Vec<_>>().into_iter().for_each(|one| self.insert(one));
            }
            (Key::Config(subject), Some(mut value)) => {
                value.retain(|key, value| !value.is_null() && !["subject", "offset", "ts"].contains(&key.as_str()));
                self.configs.insert_mut(subject, value);
            }
            (Key::Config(subject), None) => _ = self.configs.remove_mut(&subject),
            (Key::Mode(subject), Some(value)) => {
                // Such a mode is not known to allow changes.
                let mode = Mode::parse(value.get("mode")?.as_str()?).unwrap_or(Mode::ReadOnly);
                self.modes.insert_mut(subject, mode);
            }
            (Key::Mode(subject), None) => _ = self.modes.remove_mut(&subject),
            (key @ Key::Association(_), Some(value)) => self.associations.insert_mut(key, Value::Object(value)),
            (key @ Key::Association(_), None) => _ = self.associations.remove_mut(&key),
            (Key::Noop, Some(value)) => self.apply_own(&Value::Object(value)),
            (Key::Noop | Key::DeleteSubject(_), None) => {}
        }
        Some(())
    }

    fn apply_own(&mut self, value: &Value) {
        match value["producerId"].as_i64() {
            Some(id) if value["fenced"] == true => _ = self.claimants.remove_mut(&id),
            Some(id) => self.claimants.insert_mut(id),
            None => {}
        }
        if let Some((id, subject)) = int(&value["formerId"]).zip(value["subject"].as_str()) {
            self.note_id(subject::split(subject).0, id);
            self.former_ids.insert_mut((subject.to_owned(), id));
        }
        if let Some((id, context)) = int(&value["reservedId"]).zip(value["context"].as_str()) {
            self.note_id(context, id);
        }
        let Some((id, context)) = int(&value["retiredId"]).zip(value["context"].as_str()) else { return };
        let hash = |key| value[key].as_str().and_then(Guid::parse).unwrap_or_default();
        let context = self.note_id(context, id);
        self.retired.insert_mut((context, id), hash("fingerprint"));
        self.retired_guids.insert_mut(hash("guid"), hash("fingerprint"));
    }

    fn note_id(&mut self, context: &str, id: i32) -> Arc<str> {
        let known = self.max_ids.get_key_value(context).map(|(context, max)| (Arc::clone(context), id.max(*max)));
        let (context, max) = known.unwrap_or_else(|| (context.into(), id));
        self.max_ids.insert_mut(Arc::clone(&context), max);
        context
    }

    fn insert(&mut self, version: Version) {
        let (place, version) = (version.place(), Arc::new(version));
        self.remove(&place);
        let id = (self.note_id(version.context(), version.id), version.id);
        self.by_hash.insert_mut((version.content.digest, id.clone(), place.clone()), Arc::clone(&version));
        if version.content.guid != version.content.digest {
            self.by_hash.insert_mut((version.content.guid, id.clone(), place.clone()), Arc::clone(&version));
        }
        self.by_id.insert_mut((id, place.clone()), Arc::clone(&version));
        for reference in &version.content.references {
            self.referrers.insert_mut((reference.place(version.context()), place.clone()));
        }
        self.versions.insert_mut(place, version);
    }

    fn remove(&mut self, place: &Place) {
        let Some(version) = self.versions.get(place).cloned() else { return };
        let id = (Arc::from(version.context()), version.id);
        for hash in [version.content.digest, version.content.guid] {
            self.by_hash.remove_mut(&(hash, id.clone(), place.clone()));
        }
        self.by_id.remove_mut(&(id, place.clone()));
        for reference in &version.content.references {
            self.referrers.remove_mut(&(reference.place(version.context()), place.clone()));
        }
        self.versions.remove_mut(place);
    }

    /// A tombstone for each spelling of a key.
    fn tombstones(&self, key: &Key) -> Vec<Record> {
        let others = self.spellings.range((key.clone(), Vec::new())..).take_while(|(other, _)| other == key);
        let keys = others.map(|(_, spelling)| spelling.clone()).chain([key.spelled()]);
        keys.map(|key| Record { key, value: None }).collect()
    }

    /// The versions of a subject, the oldest first.
    pub(crate) fn versions_of(
        &self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &Arc<Version>> + use<'_> {
        let subject = Arc::<str>::from(subject);
        let all = self.versions.range((Arc::clone(&subject), i32::MIN)..=(subject, i32::MAX));
        all.map(|(_, version)| version).filter(move |version| with_deleted || !version.is_deleted)
    }

    /// The versions of all subjects that begin with a prefix, in order. `:*:` in front of it stands for any context.
    pub(crate) fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Version>> {
        let any = prefix.strip_prefix(subject::ANY_CONTEXT);
        let start = if any.is_some() { "" } else { prefix };
        let all = self.versions.range((Bound::Included((Arc::from(start), i32::MIN)), Bound::Unbounded));
        all.map(|(_, version)| version).take_while(move |one| one.subject.starts_with(start)).filter(move |one| {
            let (context, name) = subject::split(&one.subject);
            any.map_or(context == subject::split(prefix).0, |prefix| name.starts_with(prefix))
        })
    }

    /// # Errors
    /// The subject has no version, or not this one.
    pub(crate) fn version(&self, subject: &str, which: Which, with_deleted: bool) -> Result<&Arc<Version>, ApiError> {
        let latest = self.versions_of(subject, with_deleted).next_back().ok_or_else(|| no_subject(subject))?;
        let Which::Number(number) = which else { return Ok(latest) };
        let found = self.versions.get(&(subject.into(), number)).filter(|one| with_deleted || !one.is_deleted);
        found.ok_or_else(|| Code::NO_VERSION.because(format!("Version {number} not found in subject '{subject}'.")))
    }

    /// The versions that refer to one.
    pub(crate) fn referrers(&self, to: &Version) -> impl Iterator<Item = &Arc<Version>> {
        let to = to.place();
        let all = self.referrers.range((to.clone(), first_place())..).take_while(move |(other, _)| *other == to);
        all.filter_map(|(_, from)| self.versions.get(from))
    }

    fn is_referred_to(&self, subject: &str) -> bool {
        self.versions_of(subject, true).any(|version| self.referrers(version).next().is_some())
    }

    /// The contexts that have had a schema.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        self.max_ids.keys().map(|context| &**context)
    }

    pub(crate) fn max_id(&self, context: &str) -> Option<i32> {
        self.max_ids.get(context).copied()
    }

    pub(crate) fn associations(&self) -> impl Iterator<Item = &Value> {
        self.associations.values()
    }
}

fn first_place() -> Place {
    (Arc::default(), i32::MIN)
}

/// Tools recognise the words of this message, and of those for versions and schemas.
pub(crate) fn no_subject(subject: &str) -> ApiError {
    Code::NO_SUBJECT.because(format!("Subject '{}' not found.", excerpt(subject)))
}

#[cfg(test)]
pub(crate) mod tests;
