//! From a request to a read or a change of the state.

use std::sync::OnceLock;

use schema::Undecodable;
use serde_json::{Value, json};

use crate::{
    ApiError, Caller, Code,
    error::excerpt,
    memory::{VALUE_BYTES, count_values},
    record::{Object, Record},
    state::{Change, Draft, Mode, State, Which},
    subject,
};

mod read;

pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

pub const REQUEST_BYTES_MAX: usize = 8 << 20;

/// How many values the JSON of a request may have; a schema in it is one. Each takes far more memory than text.
const VALUES_MAX: usize = 100_000;

/// The draft, the candidate, the record as JSON and as bytes, and the response each hold a copy of the body.
const BODY_COPIES: usize = 5;

/// The first parts of all paths.
const ROOTS: [&str; 10] = [
    "subjects",
    "schemas",
    "compatibility",
    "config",
    "mode",
    "contexts",
    "v1",
    "associations",
    "dek-registry",
    "exporters",
];

/// Whether a path other than `/` belongs to the registry.
#[must_use]
pub fn is_route(path: &str) -> bool {
    path.split('/').find(|part| !part.is_empty()).is_some_and(|first| ROOTS.contains(&first))
}

/// A request, as HTTP has brought it.
#[derive(Clone, Debug, Default)]
pub struct Call {
    pub method: String,
    /// As it was sent: a subject in it may have an encoded slash.
    pub path: String,
    pub query: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// Whether the client has sent a header that begins with `Confluent-`. Java clients up to 5.5 fail on fields that
    /// they do not know.
    pub takes_new_fields: bool,
}

impl Call {
    /// Whether it may change something.
    #[must_use]
    pub fn is_change(&self) -> bool {
        let request = Request::of(Self { method: self.method.clone(), path: self.path.clone(), ..Self::default() });
        request.is_ok_and(|request| request.kind() == Kind::Change)
    }
}

/// What answering a request takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Constant,
    ClusterId,
    /// What an id stands for never changes, so memory is enough if it is there.
    Id,
    /// The same, but the schema has to be parsed.
    PrintedId,
    Read,
    Change,
}

/// A call that has a route.
#[derive(Debug)]
pub(crate) struct Request {
    call: Call,
    /// From `/contexts/.name/…`.
    context: String,
    parts: Vec<String>,
    kind: Kind,
    /// Covers the parsed body. It is reserved once, so parsing it again after a write cannot fail.
    lease: OnceLock<budget::Lease>,
}

impl Request {
    /// # Errors
    /// There is no such route.
    pub(crate) fn of(call: Call) -> Result<Self, ApiError> {
        let parts = call.path.split('/').filter(|part| !part.is_empty()).map(http::decoded_segment);
        let parts = parts.collect::<Option<Vec<_>>>();
        let mut parts = parts.ok_or_else(|| Code::BAD_REQUEST.because("The path is not UTF-8."))?;
        let mut context = String::new();
        if parts.len() >= 2 && parts[0] == "contexts" {
            context = subject::context_in_path(&parts.drain(..2).next_back().unwrap_or_default());
        }
        let mut request = Self { call, context, parts, kind: Kind::Read, lease: OnceLock::new() };
        request.kind = request.route(request.method()).ok_or_else(|| {
            let (method, path) = (excerpt(&request.call.method), excerpt(&request.call.path));
            match ["GET", "POST", "PUT", "DELETE"].into_iter().any(|other| request.route(other).is_some()) {
                true => Code::METHOD_NOT_ALLOWED.because(format!("{path} does not support {method}.")),
                false => Code::NO_ROUTE.because(format!("Milena's registry has no endpoint {path}.")),
            }
        })?;
        Ok(request)
    }

    fn method(&self) -> &str {
        if self.call.method == "HEAD" { "GET" } else { &self.call.method }
    }

    fn parts(&self) -> Vec<&str> {
        self.parts.iter().map(String::as_str).collect()
    }

    fn route(&self, method: &str) -> Option<Kind> {
        Some(match (method, &self.parts()[..]) {
            ("GET" | "POST", []) | ("GET", ["schemas", "types"] | ["v1", "metadata", "version"]) => Kind::Constant,
            ("GET", ["v1", "metadata", "id"]) => Kind::ClusterId,
            ("GET", ["schemas", "ids" | "guids", _] | ["schemas", "ids", _, "schema"]) => match () {
                () if self.flag("fetchMaxId") => Kind::Read,
                () if self.get("format").is_empty() => Kind::Id,
                () => Kind::PrintedId,
            },
            ("GET", ["schemas"] | ["schemas", "ids", _, "subjects" | "versions"] | ["schemas", "guids", _, "ids"])
            | ("GET", ["subjects"] | ["subjects", _, "versions" | "metadata"] | ["subjects", _, "versions", _])
            | ("GET", ["subjects", _, "versions", _, "schema" | "referencedby"])
            | ("GET", ["config" | "mode" | "contexts"] | ["config" | "mode", _])
            | ("GET", ["associations", "subjects" | "resources", _] | ["associations", "resources", _, _])
            | ("POST", ["subjects", _] | ["compatibility", "subjects", _, "versions"])
            | ("POST", ["compatibility", "subjects", _, "versions", _]) => Kind::Read,
            ("POST", ["subjects", _, "versions"])
            | ("DELETE", ["subjects", _] | ["subjects", _, "versions", _])
            | ("PUT" | "DELETE", ["config" | "mode"] | ["config" | "mode", _]) => Kind::Change,
            _ => return None,
        })
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Milena's own: an export must not take the memory of a node for the topic, unless the operator wants that.
    pub(crate) fn reads_from(&self, source: &str) -> bool {
        self.get("readFrom") == source
    }

    pub(crate) fn is_registration(&self) -> bool {
        self.kind == Kind::Change && self.method() == "POST"
    }

    fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.call.query.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    fn get<'a>(&'a self, name: &'a str) -> &'a str {
        self.all(name).next().unwrap_or_default()
    }

    /// Python's clients write `True`.
    fn flag(&self, name: &str) -> bool {
        self.get(name).eq_ignore_ascii_case("true")
    }

    fn subject(&self, name: &str) -> String {
        subject::qualified(&self.context, name)
    }

    fn body(&self) -> Result<Object, ApiError> {
        let bad = |why: String| Code::BAD_REQUEST.because(why);
        let bytes = self.call.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.call.body);
        match count_values(bytes, VALUES_MAX) {
            Err(Undecodable::TooLarge) => return Err(bad(format!("The body has more than {VALUES_MAX} values."))),
            Err(why) => return Err(bad(format!("The body is invalid: {why}."))),
            Ok(_) if self.lease.get().is_some() => {}
            Ok(count) => _ = self.lease.set(budget::reserve(BODY_COPIES * (bytes.len() + count * VALUE_BYTES))?),
        }
        match serde_json::from_slice(bytes) {
            Ok(Value::Object(object)) => Ok(object),
            Ok(_) => Err(bad("The body must be a JSON object.".to_owned())),
            Err(why) => Err(bad(format!("The body is invalid: {why}."))),
        }
    }

    fn draft(&self) -> Result<Draft, ApiError> {
        let mut draft = Draft::of(self.body()?)?;
        (draft.normalizes, draft.is_forced) = (self.flag("normalize"), self.flag("force"));
        Ok(draft)
    }

    /// # Errors
    /// Its body or its version is invalid.
    pub(crate) fn change(&self) -> Result<Change, ApiError> {
        let (parts, is_put) = (self.parts(), self.method() == "PUT");
        let subject = self.subject(parts.get(1).unwrap_or(&""));
        Ok(match (parts[0], self.method()) {
            ("subjects", "POST") => Change::Register { subject, draft: Box::new(self.draft()?) },
            ("subjects", _) => {
                let version = parts.get(3).copied().map(which).transpose()?;
                Change::Delete { subject, version, is_permanent: self.flag("permanent") }
            }
            ("config", _) => Change::Config { subject, config: is_put.then(|| self.body()).transpose()? },
            _ => {
                let mode = is_put.then(|| self.mode()).transpose()?;
                Change::Mode { subject, mode, is_forced: self.flag("force"), max_id: self.max_id()? }
            }
        })
    }

    /// Milena's own: an import reserves its ids before it writes a schema.
    fn max_id(&self) -> Result<Option<i32>, ApiError> {
        let invalid = || Code::BAD_REQUEST.because("maxId must be a number from 1 to 2^31-1.");
        self.all("maxId").next().map(|text| text.parse().ok().filter(|id| *id > 0).ok_or_else(invalid)).transpose()
    }

    fn mode(&self) -> Result<Mode, ApiError> {
        let mode = self.body()?.get("mode").and_then(|mode| Mode::parse(mode.as_str()?));
        mode.ok_or_else(|| Code::INVALID_MODE.because("mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT."))
    }

    /// Answers from a state that no topic is behind, and changes that at once.
    pub(crate) fn apply(&self, state: &mut State, caller: &Caller) -> Result<(String, Vec<Record>), ApiError> {
        if self.kind != Kind::Change {
            return Ok((self.read(state)?, Vec::new()));
        }
        let decision = state.handle(&self.change()?, caller)?;
        decision.records.iter().for_each(|record| _ = state.replay(&record.key, record.value.as_deref()));
        Ok((self.changed(decision.answer), decision.records))
    }

    /// The answer to a change, as this client takes it.
    pub(crate) fn changed(&self, mut answer: Value) -> String {
        // Python's client keeps the schema of the answer, and its deserializer expects the descriptor that it has sent.
        if answer["schemaType"] == "PROTOBUF"
            && let Some(sent) = self.body().ok().and_then(|mut body| body.swap_remove("schema"))
            && sent.as_str().is_some_and(|text| !text.is_empty() && !text.contains([' ', ';', '{']))
        {
            answer["schema"] = sent;
        }
        match self.is_registration() && !self.call.takes_new_fields {
            true => json!({ "id": answer["id"] }).to_string(),
            false => answer.to_string(),
        }
    }
}

fn which(text: &str) -> Result<Which, ApiError> {
    match text.parse() {
        Ok(number @ 1..) => Ok(Which::Number(number)),
        Ok(-1) => Ok(Which::Latest),
        _ if text.eq_ignore_ascii_case("latest") => Ok(Which::Latest),
        _ => Err(Code::INVALID_VERSION
            .because(format!("Invalid version '{}': use a number from 1 to 2^31-1, or latest.", excerpt(text)))),
    }
}
