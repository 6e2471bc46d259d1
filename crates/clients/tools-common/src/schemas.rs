//! What `milena schema` and the console do with a schema registry. All of it goes through the registry's API.
//!
//! - `files`: a schema file with those that it imports. `add` registers them.
//! - `describe`: subjects, their versions, and what each has changed.
//! - `transfer`: all of a registry as one JSON value, and back.
//! - `search`: selects records by their decoded text and fields.

use std::{fmt, str::FromStr};

use client::{ClusterOptions, escape};
pub use registry::codec::{Decoder, Encoder, Filter, Part};
use registry::{
    ApiError, Client, Code, Options, Registry,
    client::{Access, Remote, Stored, Url},
    codec::Known,
    subject,
};
use schema::{Format, framing::SchemaId};

use crate::JvmOptions;

mod add;
mod describe;
mod files;
mod search;
mod transfer;

pub use add::{Added, Addition, Verdict, copy};
pub use describe::{Description, Difference, Listing, describe, differences, fields, list};
pub use files::{Files, Reference, read_text};
pub use search::{Counts, Selector};
pub use transfer::{Imported, export, import};

/// Why an operation on schemas has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SchemaError {
    #[error("{}", as_clause(&.0.message))]
    Api(ApiError),
    /// What is wrong with a file or an option.
    #[error("{0}")]
    Input(String),
}

impl From<ApiError> for SchemaError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

impl SchemaError {
    /// Whether it is one of these errors of the API.
    #[must_use]
    pub fn is(&self, codes: &[Code]) -> bool {
        matches!(self, Self::Api(error) if codes.contains(&error.code))
    }
}

/// The API has sentences, and our messages follow a colon.
fn as_clause(sentence: &str) -> String {
    let mut clause = sentence.trim_end_matches('.').to_owned();
    if clause.get(1..2).is_some_and(|second| second == second.to_lowercase())
        && !clause.starts_with("Milena")
        && !clause.starts_with("User:")
    {
        clause[..1].make_ascii_lowercase();
    }
    clause
}

/// The URLs of a registry's nodes, separated by commas.
#[derive(Clone, Debug)]
pub struct Urls(Vec<Url>);

impl FromStr for Urls {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let urls = text.split(',').map(str::parse).collect::<Result<Vec<Url>, _>>()?;
        let has_one_context = urls.iter().all(|url| url.context() == urls[0].context());
        if has_one_context { Ok(Self(urls)) } else { Err("all URLs must have the same context") }
    }
}

/// Without their logins.
impl fmt::Display for Urls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(Url::to_string).collect::<Vec<_>>().join(","))
    }
}

/// The registry at `urls`, else the one that the client's file names. `None` if there is neither.
///
/// # Errors
/// The file's settings for it are invalid.
pub fn remote(options: &ClusterOptions, urls: Option<&Urls>) -> Result<Option<Client>, SchemaError> {
    let invalid = |name: &str, why: &str| SchemaError::Input(format!("{name}: {why}"));
    let of_file = options.registry.urls.as_ref().map(|urls| urls.reveal().parse::<Urls>());
    let of_file = of_file.transpose().map_err(|why| invalid("schema.registry.url", why))?;
    let option = urls.map(|urls| escape::for_shell(&urls.to_string()));
    let Some(Urls(urls)) = urls.or(of_file.as_ref()) else { return Ok(None) };
    // The file's credentials and proxy are only for the registry that it names.
    let is_named = urls.iter().all(|url| of_file.iter().all(|named| named.0.iter().any(|it| it.is_at(url))));
    let login = options.registry.login.clone().filter(|_| is_named);
    let proxy = options.registry.proxy.clone().filter(|_| is_named);
    let proxy = proxy.transpose().map_err(|why| SchemaError::Input(why.to_owned()))?;
    let tls = options.registry.tls.clone().filter(|_| urls.iter().any(Url::has_tls));
    let tls = tls.transpose().map_err(|why| invalid("schema.registry.ssl", &why))?.or(options.connect.tls.clone());
    let (cluster_login, jvm) = (options.connect.login.clone(), JvmOptions::of_tool().of_logins());
    let remote = Remote::new(urls.clone(), Access { login, cluster_login, tls, proxy, jvm }, options.retry_for);
    Ok(Some(Client::at(remote.named_by(option))))
}

/// A registry in this process, which uses `_schemas` with the login of the command.
#[must_use]
pub fn own(options: &ClusterOptions) -> Client {
    let (timeout, mut options) = (Some(options.retry_for), options.clone());
    // Its errors say themselves whether a change may still take effect.
    options.connect.last_change = client::connection::LastChange::default();
    Client::here(Registry::new(move || Ok(options.clone()), Options { is_eager: false, timeout }))
}

/// Whether readers get this schema for its id. Each context counts its own ids, and a reader knows only the subject of
/// its topic.
async fn is_found_by_id(client: &Client, stored: &Stored, of_topic: &str) -> Result<bool, ApiError> {
    let found = match client.by_id(SchemaId::Id(stored.id()), of_topic).await {
        Err(error) if error.is_absent() => return Ok(false),
        found => found?,
    };
    let (context, name) = subject::split(stored.subject());
    Ok(match found.subject() {
        // Other registries do not tell where they have found it.
        "" => found.text() == stored.text() && (context.is_empty() || name == of_topic),
        other => subject::split(other).0 == context,
    })
}

/// Encodes keys or values with a version of a subject.
///
/// # Errors
/// There is no such version or message, it cannot be parsed, or readers would get another schema for its id.
pub async fn encoder(
    client: &Client,
    part: Part,
    (topic, subject, version): (&str, &str, &str),
    message: Option<&str>,
    is_in_header: bool,
) -> Result<Encoder, SchemaError> {
    let stored = client.version(&client.qualified(subject), version, false).await?;
    // Without a GUID, a header has the id too.
    let has_guid = is_in_header && stored.guid().is_some();
    if !has_guid && !is_found_by_id(client, &stored, &subject::of_topic(topic, part == Part::Key)).await? {
        let helps = if stored.guid().is_some() { "add --id-in header" } else { "use the topic's subject" };
        return Err(SchemaError::Input(format!(
            "consumers of {topic} may resolve ID {} to a schema in another context; {helps}",
            stored.id()
        )));
    }
    let schema = client.parse(&stored).await?;
    let indexes = match message {
        Some(_) if schema.format() != Format::Protobuf => {
            return Err(SchemaError::Input(format!(
                "only Protobuf has messages, but {subject} is {}",
                schema.format()
            )));
        }
        Some(name) => schema.message(name),
        None => Some(vec![0]),
    };
    if let (Some(indexes), Some(name)) = (&indexes, message)
        && schema.name(indexes).is_none()
    {
        let why = "is declared after a map, so clients would disagree on its message index; declare it before the map";
        return Err(SchemaError::Input(format!("{name} {why}")));
    }
    let indexes = indexes.filter(|indexes| schema.format() != Format::Protobuf || schema.name(indexes).is_some());
    let lacks = || format!("version {} of {subject} has no message {}", stored.version(), message.unwrap_or("at all"));
    let indexes = indexes.ok_or_else(|| SchemaError::Input(lacks()))?;
    Ok(Encoder::new(part, Known { stored, schema }, indexes, is_in_header))
}
