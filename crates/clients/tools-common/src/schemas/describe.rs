//! Subjects, their versions, and how two schemas differ.

use protocol::sorted::SortedSet;
use registry::{ApiError, Client, client::Stored};
use schema::{Direction, Format, Policy, Schema, Shape};
use serde_json::{Value, json};

use crate::{List, ToJson};

/// A subject in a list.
#[derive(Debug)]
pub struct Listing {
    pub latest: Stored,
    pub versions: usize,
    /// Whether all its versions are soft-deleted.
    pub is_deleted: bool,
}

/// The versions of all contexts whose subjects begin with a prefix, by subject and number, and whether each is deleted.
pub(super) async fn versions(
    client: &Client,
    prefix: &str,
    with_deleted: bool,
) -> Result<Vec<(Stored, bool)>, ApiError> {
    let ask = async |deleted| {
        let any = if prefix.starts_with(':') { prefix.to_owned() } else { format!(":*:{prefix}") };
        let mut all = client.list(&["schemas"], &[("subjectPrefix", &any), ("deleted", deleted)]).await?;
        // Not all registries have contexts.
        if all.is_empty() && client.is_remote() {
            all = client.list(&["schemas"], &[("deleted", deleted)]).await?;
            all.retain(|one| one["subject"].as_str().is_some_and(|subject| subject.starts_with(prefix)));
        }
        Ok::<_, ApiError>(all.into_iter().map(Stored).collect::<Vec<_>>())
    };
    let mut all = ask(if with_deleted { "true" } else { "false" }).await?;
    all.sort_by(|a, b| (a.subject(), a.version()).cmp(&(b.subject(), b.version())));
    // Nor do all say which versions are deleted.
    let is_told = !with_deleted || all.iter().all(|one| one.0["deleted"].is_boolean());
    let live = if is_told { Vec::new() } else { ask("false").await? };
    let live = live.iter().map(|one| (one.subject(), one.version())).collect::<SortedSet<_>>();
    let is_deleted =
        |one: &Stored| if is_told { one.0["deleted"] == true } else { !live.contains(&(one.subject(), one.version())) };
    Ok(all.into_iter().map(|one| (is_deleted(&one), one)).map(|(is_deleted, one)| (one, is_deleted)).collect())
}

/// # Errors
/// The registry does not answer.
pub async fn list(client: &Client, prefix: &str, with_deleted: bool) -> Result<List<Listing>, ApiError> {
    let all = versions(client, prefix, with_deleted).await?;
    let listing = |own: &[(Stored, bool)]| {
        let (latest, is_deleted) = own.iter().rfind(|(_, is_deleted)| !is_deleted).unwrap_or(&own[own.len() - 1]);
        Listing { latest: latest.clone(), versions: own.len(), is_deleted: *is_deleted }
    };
    Ok(List::new("subjects", all.chunk_by(|a, b| a.0.subject() == b.0.subject()).map(listing).collect()))
}

impl ToJson for Listing {
    fn to_json(&self) -> Value {
        let Self { latest, versions, is_deleted } = self;
        json!({
            "subject": latest.subject(),
            "format": latest.kind(),
            "versions": versions,
            "latest_version": latest.version(),
            "latest_id": latest.id(),
            "deleted": is_deleted,
        })
    }
}

/// A subject, and one of its versions in full.
#[derive(Debug)]
pub struct Description {
    /// With the soft-deleted ones, which are marked.
    pub versions: Vec<(Stored, bool)>,
    pub shown: Stored,
    /// Or why Milena cannot parse it.
    pub schema: Result<Schema, String>,
    /// The config that holds for the subject.
    pub config: Value,
    pub mode: Option<String>,
    /// The subjects and versions that refer to the one that is shown.
    pub referrers: Vec<(String, i32)>,
}

/// Describes a version of a subject: a number, or `latest`.
///
/// # Errors
/// There is no such version, or the registry does not answer.
pub async fn describe(client: &Client, subject: &str, version: &str) -> Result<Description, ApiError> {
    let shown = match client.version(subject, version, false).await {
        Err(error) if error.is_absent() => client.version(subject, version, true).await?,
        shown => shown?,
    };
    // The name may be an alias.
    let subject = shown.subject();
    let mut versions = versions(client, subject, true).await?;
    versions.retain(|(one, _)| one.subject() == subject);
    let schema = match client.parse(&shown).await {
        Err(error) if error.code != registry::Code::INVALID_SCHEMA && !error.is_absent() => return Err(error),
        schema => schema.map_err(|error| super::as_clause(&error.message)),
    };
    let inherited = [("defaultToGlobal", "true")];
    let config = client.get(&["config", subject], &inherited).await?;
    let mode = client.find(&["mode", subject], &inherited).await?.and_then(|it| Some(it["mode"].as_str()?.to_owned()));
    let ids =
        client.find(&["subjects", subject, "versions", &shown.version().to_string(), "referencedby"], &[]).await?;
    // The ids lack their contexts, so only the references tell which versions are meant.
    let has_referrers = ids.as_ref().and_then(Value::as_array).is_some_and(|ids| !ids.is_empty());
    let all = if has_referrers { self::versions(client, "", false).await? } else { Vec::new() };
    let place = (subject.to_owned(), shown.version());
    let referrers = all.iter().filter(|(one, _)| one.references().any(|(_, target)| target == place));
    let referrers = referrers.map(|(one, _)| (one.subject().to_owned(), one.version())).collect();
    Ok(Description { versions, shown, schema, config, mode, referrers })
}

impl Description {
    #[must_use]
    pub fn level(&self) -> &str {
        self.config["compatibilityLevel"].as_str().unwrap_or("unknown")
    }

    #[must_use]
    pub fn policy(&self) -> Policy {
        if self.config["compatibilityPolicy"] == "LENIENT" { Policy::Lenient } else { Policy::Strict }
    }

    /// The schema for people.
    #[must_use]
    pub fn text(&self) -> String {
        self.schema.as_ref().map_or_else(|_| self.shown.text().to_owned(), Schema::indented)
    }

    /// The format of the version that is shown, for people.
    #[must_use]
    pub fn format(&self) -> String {
        Format::of_key(self.shown.kind()).map_or_else(|| self.shown.kind().to_owned(), |format| format.to_string())
    }
}

impl ToJson for Description {
    fn to_json(&self) -> Value {
        let Self { versions, shown, config, mode, referrers, .. } = self;
        let version = |(one, is_deleted): &(Stored, bool)| json!({ "version": one.version(), "id": one.id(), "format": one.kind(), "deleted": is_deleted });
        json!({
            "subject": shown.subject(),
            "version": shown.version(),
            "id": shown.id(),
            "guid": shown.0["guid"],
            "format": shown.kind(),
            "schema": shown.text(),
            "references": shown.0.get("references").unwrap_or(&json!([])),
            "metadata": shown.0["metadata"],
            "rule_set": shown.0["ruleSet"],
            "referenced_by": referrers.iter().map(|it| json!({ "subject": it.0, "version": it.1 })).collect::<Value>(),
            "level": config["compatibilityLevel"],
            "config": config,
            "mode": mode,
            "versions": versions.iter().map(version).collect::<Value>(),
        })
    }
}

/// The paths of the fields of a schema's first type, as `where` names them, with their types in plain JSON.
#[must_use]
pub fn fields(schema: &Schema) -> Vec<(String, String)> {
    fn named(shape: &Shape) -> String {
        match shape {
            Shape::List(item) => format!("list of {}", named(item)),
            Shape::Map(value) => format!("map of {}", named(value)),
            Shape::Annotated(inner, _) => named(inner),
            Shape::Record(_) => "record".to_owned(),
            Shape::Decimal { precision, scale } => format!("decimal({precision},{scale})"),
            Shape::Timestamp { is_local } => if *is_local { "local timestamp" } else { "timestamp" }.to_owned(),
            Shape::UnsignedLong => "unsigned long".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        }
    }
    fn add(path: &str, shape: &Shape, all: &mut Vec<(String, String)>) {
        match shape {
            Shape::List(item) | Shape::Annotated(item, _) => add(path, item, all),
            Shape::Record(fields) => {
                for field in fields {
                    let own = format!("{path}{}", field.name);
                    all.push((own.clone(), named(&field.shape) + if field.is_optional { ", optional" } else { "" }));
                    add(&(own + "."), &field.shape, all);
                }
            }
            _ => {}
        }
    }
    let mut all = Vec::new();
    schema.shape(&[0]).iter().for_each(|shape| add("", shape, &mut all));
    all
}

/// A change between two schemas, and what helps in each direction in which it breaks readers.
#[derive(Debug)]
pub struct Difference {
    pub path: String,
    pub kind: &'static str,
    pub what: String,
    pub backward: Option<String>,
    pub forward: Option<String>,
}

#[must_use]
pub fn differences(old: &Schema, new: &Schema, policy: Policy) -> List<Difference> {
    let mut all = Vec::<Difference>::new();
    for direction in [Direction::Backward, Direction::Forward] {
        for change in new.changes_since(old, direction, policy) {
            let at = all.iter().position(|known| known.what == change.what).unwrap_or_else(|| {
                all.push(Difference {
                    path: change.path,
                    kind: change.kind,
                    what: change.what,
                    backward: None,
                    forward: None,
                });
                all.len() - 1
            });
            *if direction == Direction::Backward { &mut all[at].backward } else { &mut all[at].forward } = change.helps;
        }
    }
    List::new("changes", all)
}

impl Difference {
    /// Whom it breaks.
    #[must_use]
    pub fn effect(&self) -> &'static str {
        match (&self.backward, &self.forward) {
            (None, None) => "compatible",
            (Some(_), None) => "breaks new readers",
            (None, Some(_)) => "breaks old readers",
            (Some(_), Some(_)) => "breaks all readers",
        }
    }
}

impl ToJson for Difference {
    fn to_json(&self) -> Value {
        let Self { path, kind, what, backward, forward } = self;
        json!({
            "path": path,
            "kind": kind,
            "change": what,
            "breaks_backward": backward.is_some(),
            "breaks_forward": forward.is_some(),
            "helps": backward.as_ref().or(forward.as_ref()),
        })
    }
}
