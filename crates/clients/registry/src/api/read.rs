//! The requests that change nothing.

use std::{borrow::Cow, sync::Arc};

use protocol::sorted::SortedSet;
use schema::Format;
use serde_json::{Value, json};

use super::{Request, which};
use crate::{
    ApiError, Code,
    error::excerpt,
    memory::{compared, searched},
    record::Object,
    state::{Guid, State, Version, Which, no_subject},
    subject::ANY_CONTEXT,
};

/// Something of a version, for a list.
type Item = Result<Value, ApiError>;

impl Request {
    /// # Errors
    /// Those of the API.
    pub(crate) fn read(&self, state: &State) -> Result<String, ApiError> {
        let with_deleted = self.flag("deleted") || self.flag("deletedOnly");
        let is_listed = |version: &&Arc<Version>| match version.is_deleted {
            true => with_deleted,
            false => !self.flag("deletedOnly"),
        };
        let subject = |name: &str| state.aliased(&self.subject(name));
        // Clients get references this way, and an alias must not change what an id means.
        let numbered = |name: &str, which: Which| match state.version(&self.subject(name), which, true) {
            Ok(own) if which != Which::Latest && state.referrers(own).next().is_some() => self.subject(name),
            _ => subject(name),
        };
        let answer = match self.parts()[..] {
            [] => json!({}),
            ["schemas", "types"] => json!([Format::Json, Format::Protobuf, Format::Avro].map(Format::key)),
            ["v1", ..] => json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "milena" }),
            ["schemas"] => return self.schemas(state, with_deleted, is_listed),
            ["schemas", "ids", id] => self.by_id(state, self.with_id(state, id)?)?,
            ["schemas", "ids", id, "schema"] => return Ok(self.text(state, self.with_id(state, id)?)?.into_owned()),
            ["schemas", "ids", id, what] => {
                let found = self.with_id(state, id)?;
                let versions = state.with_id(found.context(), found.id).filter(is_listed);
                return match what {
                    "versions" => {
                        self.page(versions.map(|it| Ok(json!({ "subject": *it.subject, "version": it.number }))))
                    }
                    _ => self.names(versions.map(|version| &*version.subject)),
                };
            }
            ["schemas", "guids", guid, ref ids @ ..] => {
                let mut versions = Guid::parse(guid).into_iter().flat_map(|guid| state.with_guid(guid)).peekable();
                let found = *versions.peek().ok_or_else(|| no_schema(guid))?;
                if !ids.is_empty() {
                    let ids = versions.map(|version| (version.context(), version.id)).collect::<SortedSet<_>>();
                    return self
                        .page(ids.iter().map(|(context, id)| Ok(json!({ "context": shown(context), "id": id }))));
                }
                self.by_id(state, found)?
            }
            ["subjects"] => return self.subjects(state),
            ["subjects", name] => self.entity(state, state.look_up(&subject(name), &self.draft()?, with_deleted)?)?,
            ["subjects", name, "metadata"] => {
                self.entity(state, self.with_metadata(state, &subject(name), with_deleted)?)?
            }
            ["subjects", name, "versions"] => {
                let subject = subject(name);
                state.version(&subject, Which::Latest, with_deleted)?;
                return self.page(state.versions_of(&subject, true).filter(is_listed).map(|it| Ok(json!(it.number))));
            }
            ["subjects", name, "versions", version] => {
                self.entity(state, state.version(&numbered(name, which(version)?), which(version)?, with_deleted)?)?
            }
            ["subjects", name, "versions", version, "schema"] => {
                let version = state.version(&numbered(name, which(version)?), which(version)?, with_deleted)?;
                return Ok(self.text(state, version)?.into_owned());
            }
            ["subjects", name, "versions", version, _] => {
                let which = which(version)?;
                let version = state.version(&numbered(name, which), which, which != Which::Latest)?;
                let ids = state.referrers(version).filter(is_listed).map(|it| it.id).collect::<SortedSet<_>>();
                return self.page(ids.iter().map(|id| Ok(json!(id))));
            }
            ["compatibility", _, name, _, ref version @ ..] => {
                self.compatibility(state, &subject(name), version.first())?
            }
            [what @ ("config" | "mode"), ref name @ ..] => {
                let subject = self.subject(name.first().unwrap_or(&""));
                match (what, self.flag("defaultToGlobal")) {
                    ("config", true) => Value::Object(state.config(&subject)),
                    ("config", false) => Value::Object(state.own_config(&subject)?),
                    (_, true) => json!({ "mode": state.mode(&subject).key() }),
                    (_, false) => json!({ "mode": state.own_mode(&subject)?.key() }),
                }
            }
            // Milena's own: a context without schemas has no id to ask `fetchMaxId` with.
            ["contexts"] if self.flag("withMaxIds") => {
                state.check_whole()?;
                return self.page(state.contexts().map(|it| Ok(json!({ "context": it, "maxId": state.max_id(it) }))));
            }
            ["contexts"] => {
                let contexts = state.contexts().chain([""]).map(shown);
                return self.names(contexts.filter(|context| context.starts_with(self.get("contextPrefix"))));
            }
            ref path => return self.associations(state, path),
        };
        Ok(answer.to_string())
    }

    /// The items from `offset` on, up to `limit`, as JSON.
    fn page(&self, items: impl Iterator<Item = Item>) -> Result<String, ApiError> {
        let number = |name| match self.get(name) {
            "" => Ok(None),
            text => text
                .parse::<i64>()
                .map(|it| usize::try_from(it).ok())
                .map_err(|_| Code::BAD_REQUEST.because(format!("{name} must be a number, not '{}'.", excerpt(text)))),
        };
        let (offset, limit) = (number("offset")?.unwrap_or(0), number("limit")?.filter(|limit| *limit > 0));
        let mut text = budget::Text::default();
        let mut push = |part: &str| {
            text.push(part).map_err(|error| {
                let ApiError { code, message, .. } = error.into();
                code.because(format!("{message} Use offset and limit to list fewer items."))
            })
        };
        push("[")?;
        for (index, item) in items.skip(offset).take(limit.unwrap_or(usize::MAX)).enumerate() {
            push(if index > 0 { "," } else { "" })?;
            push(&item?.to_string())?;
        }
        push("]")?;
        Ok(text.into_string())
    }

    /// Each once, in order.
    fn names<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<String, ApiError> {
        self.page(names.collect::<SortedSet<_>>().iter().map(|name| Ok(json!(name))))
    }

    /// `subjectPrefix`. Without it and without a context in the path, `default`.
    fn prefix(&self, default: &str) -> String {
        match self.all("subjectPrefix").next() {
            Some(prefix) if prefix.starts_with(ANY_CONTEXT) => prefix.to_owned(),
            None if self.context.is_empty() => default.to_owned(),
            prefix => self.subject(prefix.unwrap_or_default()),
        }
    }

    fn subjects(&self, state: &State) -> Result<String, ApiError> {
        let prefix = self.prefix(ANY_CONTEXT);
        let names = |with_deleted: bool| {
            state.with_prefix(&prefix).filter(move |it| with_deleted || !it.is_deleted).map(|it| &*it.subject)
        };
        if self.flag("deletedOnly") {
            let live = names(false).collect::<SortedSet<_>>();
            return self.names(names(true).filter(|name| !live.contains(name)));
        }
        // Milena's own: an export would otherwise ask each subject, and lack aliases, which have no versions.
        if self.flag("settingsOnly") {
            return self.names(state.with_settings().filter(|name| !name.is_empty()));
        }
        self.names(names(self.flag("deleted")))
    }

    fn schemas(
        &self,
        state: &State,
        with_deleted: bool,
        is_listed: impl Fn(&&Arc<Version>) -> bool,
    ) -> Result<String, ApiError> {
        let prefix = self.prefix("");
        let is_latest = |version: &&Arc<Version>| {
            let latest = || state.versions_of(&version.subject, with_deleted).next_back();
            !self.flag("latestOnly") || latest().is_some_and(|latest| latest.number == version.number)
        };
        self.page(state.with_prefix(&prefix).filter(is_listed).filter(is_latest).map(|it| self.entity(state, it)))
    }

    /// Whether newer records cannot change which schema an id means. A subject without a context may get it in any.
    pub(crate) fn is_settled(&self, state: &State) -> bool {
        let subject = state.aliased(&self.subject(self.get("subject")));
        match self.parts()[..] {
            ["schemas", "ids", id, ..] if !subject.is_empty() && crate::subject::split(&subject).0.is_empty() => {
                self.with_id(state, id).is_ok_and(|found| *found.subject == subject)
            }
            _ => true,
        }
    }

    fn with_id<'a>(&self, state: &'a State, id: &str) -> Result<&'a Arc<Version>, ApiError> {
        let subject = state.aliased(&self.subject(self.get("subject")));
        let id = id.parse().map_err(|_| no_schema(id))?;
        state.find_id(id, &subject).ok_or_else(|| match state.with_id("", id).next() {
            Some(_) => ApiError::id_in_other_context(id),
            None => no_schema(&id.to_string()),
        })
    }

    /// The newest version whose metadata have all pairs of `key` and `value`.
    fn with_metadata<'a>(&self, state: &'a State, subject: &str, with_deleted: bool) -> Result<&'a Version, ApiError> {
        state.version(subject, Which::Latest, with_deleted)?;
        let has = |version: &Version, (key, value): (&str, &str)| {
            let is_number = key == "confluent:version" && value.parse() == Ok(version.number);
            version.content.property(key).map_or(is_number, |own| own == value)
        };
        let has_all = |version: &&Arc<Version>| self.all("key").zip(self.all("value")).all(|pair| has(version, pair));
        let found = state.versions_of(subject, with_deleted).rfind(has_all).map(|version| &**version);
        found.ok_or_else(|| Code::NO_SCHEMA.because(format!("Schema not found in subject '{subject}'.")))
    }

    /// The text in the `format` of the request.
    fn text<'a>(&self, state: &State, version: &'a Version) -> Result<Cow<'a, str>, ApiError> {
        let content = &version.content;
        match (Format::of_key(&content.kind), self.get("format")) {
            (Some(Format::Protobuf), "serialized") => {
                let parsed = state.parsed(version);
                let parsed = parsed.map_err(ApiError::invalid_schema)?;
                Ok(parsed.serialized().unwrap_or_default().into())
            }
            (Some(Format::Avro), "resolved") if content.references.is_empty() => Ok(content.text.as_str().into()),
            (Some(Format::Avro), format @ "resolved") | (Some(Format::Protobuf), format @ "ignore_extensions") => {
                Err(Code::BAD_REQUEST.because(format!("Milena does not support format={format} for this schema.")))
            }
            // Clients name a format before they know the type, and each type has its own.
            _ => Ok(content.text.as_str().into()),
        }
    }

    fn content(&self, state: &State, version: &Version, mut object: Object) -> Result<Object, ApiError> {
        object.extend(self.call.takes_new_fields.then(|| ("guid".to_owned(), json!(version.content.guid.to_string()))));
        object.extend(self.call.takes_new_fields.then(|| ("schemaType".to_owned(), json!(version.content.kind))));
        version.content.add_to(&mut object, &self.text(state, version)?);
        Ok(object)
    }

    fn entity(&self, state: &State, version: &Version) -> Item {
        let mut object = self.content(state, version, version.names())?;
        object.extend(self.call.takes_new_fields.then(|| ("deleted".to_owned(), json!(version.is_deleted))));
        Ok(Value::Object(object))
    }

    fn by_id(&self, state: &State, version: &Version) -> Item {
        let names = if self.call.takes_new_fields { version.names() } else { Object::new() };
        let mut object = self.content(state, version, names)?;
        object.extend(self.flag("fetchMaxId").then(|| ("maxId".to_owned(), json!(state.max_id(version.context())))));
        Ok(Value::Object(object))
    }

    /// Without a version, it judges as a registration would, but also in a subject whose mode takes none.
    fn compatibility(&self, state: &State, subject: &str, version: Option<&&str>) -> Item {
        let (draft, which) = (self.draft()?, version.copied().map(which).transpose()?);
        let named = match which.map(|which| (which, state.version(subject, which, false))) {
            Some((Which::Number(_), found)) => Some(vec![found.map_err(|it| Code::NO_VERSION.because(it.message))?]),
            Some((Which::Latest, found)) => Some(found.into_iter().collect()),
            None => None,
        };
        let judged = state.candidate(subject, &draft).and_then(|new| {
            let exists = || searched(|| state.has(subject, &draft, &new).then_some(())).map(|found| found.is_some());
            if let Err(error) = state.validate(subject, &new)
                && !exists()?
            {
                return Err(error);
            }
            match named {
                Some(versions) => compared(|| state.objections(subject, &new, &versions)),
                None if exists()? => Ok(Vec::new()),
                None => {
                    state.check_possible(subject, &new)?;
                    compared(|| state.objections(subject, &new, &state.rivals(subject, &new)))
                }
            }
        });
        let messages = match judged {
            Err(error) if self.flag("verbose") && error.code != Code::REQUEST_TOO_LARGE => vec![error.message],
            judged => judged?,
        };
        Ok(match self.flag("verbose") {
            true => json!({ "is_compatible": messages.is_empty(), "messages": messages }),
            false => json!({ "is_compatible": messages.is_empty() }),
        })
    }

    /// Serializers ask which subject belongs to a topic, and use the default one if none does.
    fn associations(&self, state: &State, path: &[&str]) -> Result<String, ApiError> {
        let named = match *path {
            [_, "subjects", name] => vec![("subject", name)],
            [_, _, id] => vec![("resourceId", id)],
            [_, _, "-", name] => vec![("resourceName", name)],
            [_, _, namespace, name] => vec![("resourceNamespace", namespace), ("resourceName", name)],
            _ => return Err(no_subject("")),
        };
        let fits = |one: &&Value| {
            let is_asked = |name| self.get(name).is_empty() || self.all(name).any(|value| one[name] == value);
            named.iter().all(|(name, value)| one[name] == *value)
                && ["resourceType", "associationType", "lifecycle"].into_iter().all(is_asked)
        };
        self.page(state.associations().filter(fits).cloned().map(Ok))
    }
}

fn no_schema(id: &str) -> ApiError {
    Code::NO_SCHEMA.because(format!("Schema {} not found.", excerpt(id)))
}

/// The default context is a dot.
fn shown(context: &str) -> &str {
    if context.is_empty() { "." } else { context }
}
