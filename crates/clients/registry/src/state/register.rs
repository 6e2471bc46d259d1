//! Finds a schema in a subject, or gives it a version and an id.
//!
//! Within a subject, schemas are compared parsed, so that a text finds the id that another registry has given to its
//! own print of it. Across the subjects of a context, equal stored texts share an id.

use std::sync::Arc;

use schema::{Format, Schema};
use serde_json::{Value, json};

use super::{
    Content, Decision, Event, Guid, Mode, Reference, State, Version, Which,
    contract::{self, VERSION, merged, pruned},
    settings::VALIDATE,
};
use crate::{
    ApiError, Caller, Code, Right,
    error::excerpt,
    memory::{compared, searched},
    record::{Object, int},
    subject,
};

/// A schema as a request has it.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    /// Without a text, only the metadata or the rules of the latest version change.
    text: Option<String>,
    kind: Option<String>,
    references: Vec<Reference>,
    metadata: Value,
    rule_set: Value,
    pub(super) id: Option<i32>,
    version: Option<i32>,
    guid: Option<Guid>,
    pub(crate) normalizes: bool,
    /// Lets an import keep a text that Milena cannot parse.
    pub(crate) is_forced: bool,
}

fn invalid(why: impl std::fmt::Display) -> ApiError {
    ApiError::invalid_schema(why)
}

impl Draft {
    /// # Errors
    /// A field has the wrong type, or asks for something that Milena lacks.
    pub(crate) fn of(mut body: Object) -> Result<Self, ApiError> {
        let mut take = |key, is_right: fn(&Value) -> bool, expected| match body.swap_remove(key).unwrap_or_default() {
            value if value.is_null() || is_right(&value) => Ok(value),
            _ => Err(invalid(format!("\"{key}\" must be {expected}"))),
        };
        let is_empty = |value: &Value| value.as_array().is_some_and(Vec::is_empty);
        for key in ["schemaTagsToAdd", "schemaTagsToRemove"] {
            take(key, is_empty, "omitted: Milena does not modify schema text")?;
        }
        let text = |value| if let Value::String(text) = value { Some(text) } else { None };
        let is_int = |value: &Value| int(value).is_some();
        let references = take("references", Value::is_array, "a list")?;
        Ok(Self {
            text: text(take("schema", Value::is_string, "the schema text, as a single JSON string")?),
            kind: text(take("schemaType", Value::is_string, "a string")?).filter(|kind| !kind.is_empty()),
            references: Reference::list(&references)
                .ok_or_else(|| invalid("each reference requires a name, a subject and a version"))?,
            metadata: take("metadata", contract::is_metadata, contract::METADATA)?,
            rule_set: take("ruleSet", contract::is_rule_set, contract::RULE_SET)?,
            // Clients send -1 or 0 for none.
            id: int(&take("id", is_int, "a 32-bit integer")?).filter(|id| *id > 0),
            version: int(&take("version", is_int, "a 32-bit integer")?).filter(|version| *version > 0),
            guid: take("guid", Value::is_string, "a string")?.as_str().and_then(Guid::parse),
            ..Self::default()
        })
    }

    /// The version that its metadata ask for.
    fn numbered(&self) -> Option<i32> {
        self.metadata["properties"][VERSION].as_str()?.parse().ok().filter(|number| *number > 0)
    }
}

/// A draft as it would be stored.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(super) content: Content,
    pub(super) schema: Schema,
    normalizes: bool,
}

/// The hashes of the printed and the normalized text. Two schemas can only match if they share one.
fn prints(content: &Content, schema: &Schema) -> [Guid; 2] {
    *content.prints.get_or_init(|| [schema.text(), &schema.normalized()].map(|text| Guid::of([text.as_bytes()])))
}

impl State {
    fn last_number(&self, subject: &str) -> i32 {
        self.versions_of(subject, true).next_back().map_or(0, |version| version.number)
    }

    /// The content of a draft, with its own text and what it inherits.
    fn completed(&self, subject: &str, draft: &Draft) -> Result<Content, ApiError> {
        let (context, config) = (subject::split(subject).0, self.config(subject));
        let is_import = self.mode(subject) == Mode::Import;
        let latest =
            self.versions_of(subject, false).next_back().map(|version| &version.content).filter(|_| !is_import);
        let mut content = match (draft.text.as_ref().filter(|text| !text.trim().is_empty()), latest) {
            (Some(text), _) => Content {
                kind: draft.kind.as_deref().unwrap_or(Format::Avro.key()).to_owned(),
                text: text.clone(),
                references: draft.references.clone(),
                ..Content::default()
            },
            (None, Some(latest)) if !draft.metadata.is_null() || !draft.rule_set.is_null() => {
                Content { parsed: <_>::default(), prints: <_>::default(), ..Content::clone(latest) }
            }
            (None, _) => return Err(invalid("it is empty")),
        };
        if Format::of_key(&content.kind).is_none() && !draft.is_forced {
            return Err(invalid(format!("schemaType must be AVRO, JSON or PROTOBUF, not {}", excerpt(&content.kind))));
        }
        for reference in content.references.iter_mut().filter(|reference| reference.version == -1) {
            let latest = self.version(&reference.place(context).0, Which::Latest, false);
            reference.version = latest.map_err(invalid)?.number;
        }
        let inherited = |own: &Value, old: Option<&Value>, name: &str| {
            let of = |kind: &str| config.get(&format!("{kind}{name}")).filter(|_| !is_import).unwrap_or(&Value::Null);
            let own = if own.is_null() { old.unwrap_or(own) } else { own };
            pruned(merged(merged(of("default").clone(), own), of("override")))
        };
        content.metadata = inherited(&draft.metadata, latest.map(|it| &it.metadata), "Metadata");
        if !is_import && let Some(number) = content.metadata.pointer_mut(&format!("/properties/{VERSION}")) {
            *number = json!((i64::from(self.last_number(subject)) + 1).to_string());
        }
        content.rule_set = inherited(&draft.rule_set, latest.map(|it| &it.rule_set), "RuleSet");
        Ok(content)
    }

    /// # Errors
    /// The draft is not a schema.
    pub(crate) fn candidate(&self, subject: &str, draft: &Draft) -> Result<Candidate, ApiError> {
        let mut content = self.completed(subject, draft)?;
        let schema = self.parse(&content, subject::split(subject).0).map_err(invalid)?;
        // A serializer does not know the config, and counts the entries of the text that it has sent.
        let is_configured = self.config(subject).get("normalize").is_some_and(|value| *value == true);
        let normalizes = draft.normalizes || is_configured && !schema.has_explicit_entries();
        content.text = if normalizes { schema.normalized() } else { schema.text().to_owned() };
        if normalizes {
            content.references.sort();
            content.references.dedup();
        }
        Ok(Candidate { content: content.sealed(None), schema, normalizes })
    }

    /// Whether a version is the schema of a draft. What the draft leaves out may be anything.
    fn matches(&self, version: &Version, draft: &Draft, new: &Candidate) -> bool {
        let (old, context) = (&version.content, version.context());
        let references = |content: &Content| {
            let mut all = content.references.iter().map(|it| (it.name.clone(), it.place(context))).collect::<Vec<_>>();
            // Some serializers take them out of a map, in any order.
            all.sort();
            all.dedup();
            all
        };
        let is_alike = |own: &Value, old: &Value, new: &Value| own.is_null() || contract::is_same(old, new);
        let is_descriptor = || draft.text.as_ref().is_some_and(|text| !text.contains('{'));
        let prints_alike = |old: Schema| match new.normalizes {
            // A descriptor has explicit entries itself, and other registries have printed them so.
            _ if old.has_explicit_entries() && is_descriptor() => old.normalized() == new.schema.normalized(),
            // A serializer that normalizes counts no entries, and the readers of that version do.
            true => !old.has_explicit_entries() && old.normalized() == new.content.text,
            // Karapace stores JSON Schema with sorted keys.
            false if new.content.kind == Format::Json.key() && old.text() == new.schema.normalized() => true,
            false => old.text() == new.content.text,
        };
        let may_match =
            || old.prints.get().is_none_or(|old| prints(&new.content, &new.schema).iter().any(|new| old.contains(new)));
        let parsed = || self.parsed(version).inspect(|schema| _ = prints(old, schema));
        old.kind == new.content.kind
            && draft.numbered().is_none_or(|number| number == version.number)
            && is_alike(&draft.metadata, &old.metadata, &new.content.metadata)
            && is_alike(&draft.rule_set, &old.rule_set, &new.content.rule_set)
            && references(old) == references(&new.content)
            && (old.text == new.content.text || may_match() && parsed().is_ok_and(prints_alike))
    }

    /// The newest version of a subject that is the schema of a draft.
    ///
    /// # Errors
    /// There is none, or the draft is not a schema.
    pub(crate) fn look_up(&self, subject: &str, draft: &Draft, with_deleted: bool) -> Result<&Arc<Version>, ApiError> {
        self.version(subject, Which::Latest, with_deleted)?;
        let found = match self.candidate(subject, draft) {
            Ok(new) => searched(|| {
                self.versions_of(subject, with_deleted).rfind(|version| self.matches(version, draft, &new))
            })?,
            Err(_) if draft.text.as_ref().is_none_or(|text| text.trim().is_empty()) => None,
            Err(error) => Some(self.with_text(subject, draft, with_deleted).ok_or(error)?),
        };
        found.ok_or_else(|| Code::NO_SCHEMA.because(format!("Schema not found in subject '{subject}'.")))
    }

    /// Finds even what only another registry could parse.
    fn with_text(&self, subject: &str, draft: &Draft, with_deleted: bool) -> Option<&Arc<Version>> {
        let content = self.completed(subject, draft).ok()?;
        self.versions_of(subject, with_deleted).rfind(|version| {
            let old = &version.content;
            (&old.kind, &old.text, &old.references) == (&content.kind, &content.text, &content.references)
        })
    }

    /// Whether a subject has the schema already.
    pub(crate) fn has(&self, subject: &str, draft: &Draft, new: &Candidate) -> bool {
        self.versions_of(subject, false).any(|version| self.matches(version, draft, new))
    }

    pub(super) fn register(&self, subject: &str, draft: &Draft, caller: &Caller) -> Result<Decision, ApiError> {
        subject::check(subject, false)?;
        let new = self.candidate(subject, draft);
        let is_it = |version: &&Arc<Version>| {
            draft.id.is_none_or(|id| id == version.id) && draft.version.is_none_or(|number| number == version.number)
        };
        let known = match &new {
            Ok(new) => {
                searched(|| self.versions_of(subject, false).filter(is_it).rfind(|one| self.matches(one, draft, new)))?
            }
            Err(_) => self.with_text(subject, draft, false).filter(is_it),
        };
        if let Some(version) = known {
            return Ok(Decision::nothing(answer(version)));
        }
        // Up to here, this is a lookup, which anyone may do. Protobuf serializers register each import at every start.
        caller.check(Some((Right::Write, subject)))?;
        let next = self
            .last_number(subject)
            .checked_add(1)
            .ok_or_else(|| Code::NOT_PERMITTED.because("The subject has run out of version numbers."));
        let (number, id, content) = match (self.check_writable(subject)?, draft.id) {
            (Mode::Import, Some(id)) => {
                caller.check(None)?;
                let number = draft.version.map_or(next, Ok)?;
                (number, id, self.imported(subject, (number, id), draft, new)?)
            }
            (Mode::Import, None) => {
                let why = format!(
                    "Subject '{subject}' is in IMPORT mode, so the request requires an ID. If an import was \
                     interrupted, run it again."
                );
                return Err(Code::NOT_PERMITTED.because(why));
            }
            (_, Some(_)) => {
                let why = format!("Subject '{subject}' is not in IMPORT mode, so the request cannot specify an ID.");
                return Err(Code::NOT_PERMITTED.because(why));
            }
            (_, None) => {
                let (new, number) = (new?, next?);
                self.check_new(subject, number, draft, &new)?;
                let (id, content) = self.identified(subject::split(subject).0, new.content)?;
                (number, id, content)
            }
        };
        let version = Version { subject: subject.into(), number, id, content, is_deleted: false, others: None };
        let (old, new) = (String::new(), format!("version {number}, id {id}"));
        let event = Event { what: "registered a schema", subject: subject.to_owned(), old, new };
        Ok(Decision { records: vec![version.record(false)], answer: answer(&version), event: Some(event) })
    }

    /// Refuses a new version for what neither the level nor the mode of its subject shows.
    pub(crate) fn check_possible(&self, subject: &str, new: &Candidate) -> Result<(), ApiError> {
        subject::check(subject, false)?;
        self.check_whole()?;
        let context = subject::split(subject).0;
        // All subjects of a context draw from the same ids.
        if self.mode(subject) == Mode::ReadWrite && self.mode(&subject::join(context, "")) == Mode::Import {
            let scope = if context.is_empty() { "The registry" } else { "The subject's context" };
            return Err(Code::NOT_PERMITTED.because(format!(
                "{scope} is in IMPORT mode, so '{subject}' could take an ID that has yet to be imported. If an import \
                 was interrupted, run it again."
            )));
        }
        for reference in &new.content.references {
            let named = reference.place(context).0;
            let other = self.aliased(&named);
            if other != *named {
                return Err(invalid(format!("'{named}' is an alias, so the reference must specify '{other}'")));
            }
            let target = self.target(reference, context).map_err(invalid)?;
            if target.is_deleted {
                return Err(invalid(format!("version {} of '{}' is deleted", target.number, target.subject)));
            }
        }
        Ok(())
    }

    /// Only for a schema that would become a new version. Existing and imported ones are in use, valid or not.
    pub(crate) fn validate(&self, subject: &str, new: &Candidate) -> Result<(), ApiError> {
        if self.config(subject).get(VALIDATE).is_some_and(|value| *value == false) {
            return Ok(());
        }
        if new.schema.validate().is_ok() {
            return Ok(());
        }
        let latest = self.versions_of(subject, false).next_back().and_then(|version| self.parsed(version).ok());
        new.schema
            .validate_after(latest.as_ref())
            .map_err(|why| invalid(format!("{why}. To skip this check, set the config {VALIDATE}=false")))
    }

    fn check_new(&self, subject: &str, number: i32, draft: &Draft, new: &Candidate) -> Result<(), ApiError> {
        self.validate(subject, new)?;
        self.check_possible(subject, new)?;
        if let Some(asked) = draft.version.into_iter().chain(draft.numbered()).find(|asked| *asked != number) {
            return Err(invalid(format!("the next version is {number}, not {asked}")));
        }
        match compared(|| self.objections(subject, new, &self.rivals(subject, new)))? {
            lines if lines.is_empty() => Ok(()),
            lines => Err(ApiError::incompatible(subject, lines)),
        }
    }

    /// The id that a content has in a context, or the next one.
    fn identified(&self, context: &str, content: Content) -> Result<(i32, Arc<Content>), ApiError> {
        let mut alike = self.with_hash(content.digest).filter(|version| version.context() == context);
        if let Some(version) = alike.find(|version| version.content.is_same(&content)) {
            return Ok((version.id, Arc::clone(&version.content)));
        }
        let id = self.max_ids.get(context).map_or(Some(1), |max| max.checked_add(1));
        let id = id.ok_or_else(|| Code::NOT_PERMITTED.because("The context has run out of schema IDs."))?;
        Ok((id.max(1), Arc::new(self.with_free_guid(context, content, None))))
    }

    /// The GUIDs of what a content refers to. The same subject and version may be another schema in another context, or
    /// after a permanent delete.
    fn targets(&self, content: &Content, context: &str) -> Vec<Guid> {
        let targets = content.references.iter().filter_map(|reference| self.target(reference, context).ok());
        targets.map(|target| target.content.guid).collect()
    }

    /// A hash of all that decides how records are read.
    pub(super) fn fingerprint(&self, content: &Content, context: &str) -> Guid {
        let targets = self.targets(content, context);
        let hashes = [&content.digest].into_iter().chain(&targets).map(|guid| &guid.0[..]);
        Guid::of(hashes.chain([content.kind.as_bytes()]))
    }

    /// Gives a content a GUID that has never stood for anything else, in any context.
    fn with_free_guid(&self, context: &str, mut content: Content, wanted: Option<Guid>) -> Content {
        let (own, fingerprint) = (self.targets(&content, context), self.fingerprint(&content, context));
        content.guid = match wanted {
            Some(guid) => guid,
            None if own.is_empty() => content.digest,
            None => Guid::of([&content.digest].into_iter().chain(&own).map(|guid| &guid.0[..])),
        };
        let is_other = |one: &Arc<Version>, new: &Content| {
            !one.content.is_same(new) || self.targets(&one.content, one.context()) != own
        };
        while self.with_guid(content.guid).any(|version| is_other(version, &content))
            || self.retired_guids.get(&content.guid).is_some_and(|old| *old != fingerprint)
        {
            content.guid = Guid::of([&content.guid.0[..], content.kind.as_bytes()]);
        }
        content
    }

    /// What to store for a version and an id that a request has chosen.
    fn imported(
        &self,
        subject: &str,
        (number, id): (i32, i32),
        draft: &Draft,
        new: Result<Candidate, ApiError>,
    ) -> Result<Arc<Content>, ApiError> {
        let (context, verbatim) = (subject::split(subject).0, self.completed(subject, draft)?.sealed(None));
        let new = match new {
            Err(error) if !draft.is_forced => return Err(error),
            new => new.ok(),
        };
        let refused = |why: String| Err(Code::NOT_PERMITTED.because(why));
        if let Some(other) = self.versions.get(&(subject.into(), number)).filter(|other| other.id != id) {
            return refused(format!("Version {number} of '{subject}' already exists with ID {}.", other.id));
        }
        if let Some(known) = self.with_id(context, id).next() {
            let is_it = known.content.is_same(&verbatim)
                || compared(|| new.is_some_and(|new| self.matches(known, draft, &new)))?;
            return match is_it {
                true => Ok(Arc::clone(&known.content)),
                false => refused(format!("ID {id} belongs to another schema, in subject '{}'.", known.subject)),
            };
        }
        let retired = self.retired.get(&(context.into(), id));
        // A text that is as another registry has stored it keeps its GUID.
        let is_stored = retired == Some(&self.fingerprint(&verbatim, context)) || draft.guid == Some(verbatim.digest);
        let content = new.filter(|_| !is_stored).map_or(verbatim, |new| new.content);
        if retired.is_some_and(|old| *old != self.fingerprint(&content, context)) {
            return refused(format!("ID {id} belonged to another schema, and records may still use it."));
        }
        Ok(Arc::new(self.with_free_guid(context, content, draft.guid)))
    }
}

/// All about a version. Clients that know no more than the id get only that.
fn answer(version: &Version) -> Value {
    let mut answer = Object::from_iter([("id".to_owned(), json!(version.id))]);
    answer.insert("version".to_owned(), json!(version.number));
    answer.insert("guid".to_owned(), json!(version.content.guid.to_string()));
    version.content.add_to(&mut answer, &version.content.text);
    Value::Object(answer)
}
