//! Speaks the API: to a [`Registry`] in this process, or to any registry at a URL.

use std::{cell::RefCell, rc::Rc};

use protocol::sorted::{SortedMap, SortedSet};
use schema::{Format, Schema, framing::SchemaId};
use serde_json::{Value, json};

use crate::{
    ApiError, Call, Caller, Code, Detail, Registry,
    api::Request,
    memory::{VALUE_BYTES, count_values, footprint, unless_busy},
    state::{Guid, REFERENCES_MAX, State},
    subject,
};

mod remote;
mod url;

pub use remote::{Access, REALM, Remote};
pub use url::Url;

/// Clones share its connection, and the schemas that it has parsed.
#[derive(Clone, Debug)]
pub struct Client {
    place: Rc<Place>,
    /// By subject and version.
    referenced: Rc<RefCell<SortedMap<(String, i32), Schema>>>,
    /// The value of Milena's parameter `readFrom`.
    source: Option<&'static str>,
}

#[derive(Debug)]
enum Place {
    Here(Registry),
    At(Box<Remote>),
    /// Changes stay in memory.
    Copy(Box<RefCell<State>>),
}

/// A schema as the API has it. What an answer lacks is empty, or 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored(pub Value);

impl Stored {
    #[must_use]
    pub fn subject(&self) -> &str {
        self.0["subject"].as_str().unwrap_or_default()
    }

    #[must_use]
    pub fn version(&self) -> i32 {
        crate::record::int(&self.0["version"]).unwrap_or(0)
    }

    #[must_use]
    pub fn id(&self) -> i32 {
        crate::record::int(&self.0["id"]).unwrap_or(0)
    }

    #[must_use]
    pub fn guid(&self) -> Option<SchemaId> {
        Guid::parse(self.0["guid"].as_str()?).map(|guid| SchemaId::Guid(guid.0))
    }

    /// The `schemaType`.
    #[must_use]
    pub fn kind(&self) -> &str {
        self.0["schemaType"].as_str().unwrap_or(Format::Avro.key())
    }

    #[must_use]
    pub fn text(&self) -> &str {
        self.0["schema"].as_str().unwrap_or_default()
    }

    /// The name of each reference, with its subject in full and its version.
    pub fn references(&self) -> impl Iterator<Item = (&str, (String, i32))> {
        self.0["references"].as_array().into_iter().flatten().map(|one| {
            let text = |key| one[key].as_str().unwrap_or_default();
            let subject = subject::qualified(subject::split(self.subject()).0, text("subject"));
            (text("name"), (subject, crate::record::int(&one["version"]).unwrap_or(0)))
        })
    }
}

/// A path, and the parameters after it.
type Address<'a> = (&'a [&'a str], &'a [(&'a str, &'a str)]);

impl Client {
    /// The registry's own login decides what it may do.
    #[must_use]
    pub fn here(registry: Registry) -> Self {
        Self::new(Place::Here(registry))
    }

    #[must_use]
    pub fn at(remote: Remote) -> Self {
        Self::new(Place::At(Box::new(remote)))
    }

    #[must_use]
    pub fn is_remote(&self) -> bool {
        matches!(*self.place, Place::At(_))
    }

    /// A registry in memory, on which changes can be tried. It begins as this one is now, or empty if this is remote.
    ///
    /// # Errors
    /// The topic cannot be read.
    pub async fn scratch(&self) -> Result<Self, ApiError> {
        let state = match &*self.place {
            Place::Here(registry) => registry.current().await?,
            Place::At(_) => State::default(),
            Place::Copy(state) => state.borrow().clone(),
        };
        Ok(Self::new(Place::Copy(Box::new(RefCell::new(state)))))
    }

    fn new(place: Place) -> Self {
        Self { place: Rc::new(place), referenced: Rc::default(), source: None }
    }

    /// The same, but a remote registry of Milena fails if it cannot read its topic, and does not answer from memory.
    #[must_use]
    pub fn reading_topic(&self) -> Self {
        Self { source: Some("topic"), ..self.clone() }
    }

    /// The same, but a remote registry of Milena answers from its memory alone, also that something does not exist.
    #[must_use]
    pub fn reading_memory(&self) -> Self {
        Self { source: Some("memory"), ..self.clone() }
    }

    /// Lets the commands `milena schema` that a text suggests between backticks reach this registry.
    #[must_use]
    pub fn advice(&self, text: &str) -> String {
        match &*self.place {
            Place::At(remote) => remote.advice(text),
            Place::Here(_) | Place::Copy(_) => text.to_owned(),
        }
    }

    /// The context that the registry's URL names; empty for the default one.
    #[must_use]
    pub fn context(&self) -> &str {
        if let Place::At(remote) = &*self.place { remote.context() } else { "" }
    }

    /// A subject as a user has named it, in that context. All methods but [`Self::by_id`] take subjects in this form.
    #[must_use]
    pub fn qualified(&self, name: &str) -> String {
        if self.context().is_empty() || name.starts_with(subject::ANY_CONTEXT) {
            name.to_owned()
        } else {
            subject::qualified(self.context(), name)
        }
    }

    /// Sends a request. The parts of its path are not encoded yet, and empty ones are left out.
    ///
    /// # Errors
    /// Those of the API, or there is no answer.
    pub async fn call(
        &self,
        method: &str,
        (path, query): Address<'_>,
        body: Option<&Value>,
    ) -> Result<Value, ApiError> {
        let path = path.iter().filter(|part| !part.is_empty()).map(|part| format!("/{}", http::encoded(part)));
        let (path, body) = (path.collect::<String>(), body.map(Value::to_string).unwrap_or_default());
        let call = |path, body: String| {
            let query = query.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            Call { method: method.to_owned(), path, query, body: body.into(), takes_new_fields: true }
        };
        let caller = Caller::trusted("", "");
        let text = match &*self.place {
            Place::At(remote) => {
                let query = query.iter().copied().chain(self.source.map(|source| ("readFrom", source)));
                return remote.call(method, &path, &query.collect::<Vec<_>>(), body).await;
            }
            Place::Here(registry) => registry.call(call(path, body), &caller).await?,
            Place::Copy(state) => Request::of(call(path, body))?.apply(&mut state.borrow_mut(), &caller)?.0,
        };
        let values = if budget::is_metered() { count_values(text.as_bytes(), usize::MAX).unwrap_or(0) } else { 0 };
        let _lease = budget::reserve(2 * text.len() + values * VALUE_BYTES)?;
        serde_json::from_str(&text).map_err(|error| Code::STORE.because(error.to_string()))
    }

    /// # Errors
    /// As for [`Self::call`].
    pub async fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, ApiError> {
        self.call("GET", (path, query), None).await
    }

    /// The same for a path with an id, which belongs to the context of the URL.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub async fn in_context(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Value, ApiError> {
        let context = self.qualified("");
        let named = [("subject", context.as_str())].into_iter().filter(|_| !context.is_empty());
        self.get(path, &named.chain(query.iter().copied()).collect::<Vec<_>>()).await
    }

    /// As [`Self::get`], with `None` for what does not exist.
    ///
    /// # Errors
    /// Any other.
    pub async fn find(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Option<Value>, ApiError> {
        match self.get(path, query).await {
            Err(error) if error.is_absent() => Ok(None),
            found => found.map(Some),
        }
    }

    /// All items of a list. Confluent's registry returns at most a thousand at a time.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub async fn list(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Vec<Value>, ApiError> {
        let mut all = Vec::new();
        loop {
            let offset = all.len().to_string();
            let more = [("offset", offset.as_str())].into_iter().filter(|_| !all.is_empty());
            let page = self.get(path, &query.iter().copied().chain(more).collect::<Vec<_>>()).await?;
            budget::hold(footprint(&page))?;
            let Value::Array(page) = page else { return Err(Code::UNREACHABLE.because("The response is not a list.")) };
            // Some registries know no offset.
            if page.is_empty() || page.first() == all.first() {
                return Ok(all);
            }
            all.extend(page);
            if !self.is_remote() {
                return Ok(all);
            }
        }
    }

    /// A version by its number, or `latest`.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub async fn version(&self, subject: &str, version: &str, with_deleted: bool) -> Result<Stored, ApiError> {
        let query = [("deleted", "true")].into_iter().filter(|_| with_deleted).collect::<Vec<_>>();
        self.get(&["subjects", subject, "versions", version], &query).await.map(Stored)
    }

    /// The schema that a record of a subject names.
    ///
    /// # Errors
    /// As for [`Self::call`].
    pub async fn by_id(&self, id: SchemaId, subject: &str) -> Result<Stored, ApiError> {
        match id {
            SchemaId::Guid(guid) => self.get(&["schemas", "guids", &Guid(guid).to_string()], &[]).await.map(Stored),
            SchemaId::Id(id) => {
                let path = ["schemas", "ids", &id.to_string()];
                let mut found = match self.get(&path, &[("subject", &self.qualified(subject))]).await {
                    // Other registries want the id to be one of that subject.
                    Err(error)
                        if error.is_absent() && self.is_remote() && error.detail != Some(Detail::IdInOtherContext) =>
                    {
                        self.in_context(&path, &[]).await?
                    }
                    found => found?,
                };
                found.as_object_mut().map(|found| found.insert("id".to_owned(), json!(id)));
                // Older registries do not name the subject, whose context is that of the references.
                let lacks_subject = found["subject"].is_null();
                let references = found.get_mut("references").and_then(Value::as_array_mut).filter(|_| lacks_subject);
                for name in references.into_iter().flatten().filter_map(|one| one.get_mut("subject")) {
                    *name = json!(self.qualified(name.as_str().unwrap_or_default()));
                }
                Ok(Stored(found))
            }
        }
    }

    /// After a permanent delete, a subject and version may be another schema.
    pub fn forget_references(&self) {
        self.referenced.borrow_mut().clear();
    }

    /// The memory reserved for the references that it has parsed.
    pub(crate) fn referenced_bytes(&self) -> usize {
        self.referenced.borrow().values().map(Schema::reserved_bytes).sum()
    }

    /// Parses a schema, and gets those that it refers to.
    ///
    /// # Errors
    /// As for [`Self::call`], or it is invalid.
    pub async fn parse(&self, stored: &Stored) -> Result<Schema, ApiError> {
        let invalid = |why: String| ApiError::invalid_schema(why);
        // The schemas that wait for their references, and all that have ever done so.
        let (mut stack, mut seen) = (vec![(None, stored.clone())], SortedSet::new());
        let mut lease = budget::reserve(2 * footprint(&stored.0))?;
        while let Some((_, last)) = stack.last() {
            let places = last.references().map(|(_, place)| place);
            let lacking = places.into_iter().find(|place| !self.referenced.borrow().contains_key(place));
            if let Some(place) = lacking {
                if !seen.insert(place.clone()) || seen.len() > REFERENCES_MAX {
                    return Err(invalid("it has circular references or too many references".to_owned()));
                }
                let found = self.version(&place.0, &place.1.to_string(), true).await?;
                lease.grow(footprint(&found.0))?;
                stack.push((Some(place), found));
                continue;
            }
            let format =
                Format::of_key(last.kind()).ok_or_else(|| invalid(format!("unknown schema type {}", last.kind())))?;
            let mut known = self.referenced.borrow_mut();
            let references = last.references().map(|(name, place)| (name, &known[&place])).collect::<Vec<_>>();
            let parsed = unless_busy(&budget::Account::current(), || Schema::parse(format, last.text(), &references))?;
            let schema = parsed.map_err(|why| invalid(why.to_string()))?;
            match stack.pop().and_then(|(place, _)| place) {
                Some(place) => _ = known.insert(place, schema),
                None => return Ok(schema),
            }
        }
        unreachable!("the last one on the stack returns")
    }
}
