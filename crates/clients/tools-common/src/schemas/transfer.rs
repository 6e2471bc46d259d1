//! All of a registry as one JSON value, and back with the same ids.
//!
//! ```text
//! {"schemas":[{"subject":"a","version":1,"id":7,"schema":"…","deleted":false}],
//!  "configs":{"":{"compatibilityLevel":"FULL"}}, "modes":{"":"READWRITE"}, "max_ids":{"":9}}
//! ```
//!
//! The keys are subjects, `:.name:` for a context, and empty for the whole registry.

use protocol::sorted::{SortedMap, SortedSet};
use registry::{ApiError, Client, Code, client::Stored, subject};
use serde_json::{Map, Value, json};

use super::{SchemaError, describe};
use crate::ToJson;

const INHERITED: [(&str, &str); 1] = [("defaultToGlobal", "true")];

/// `progress` gets how many subjects it has asked for their settings, and of how many.
///
/// # Errors
/// The registry does not answer.
pub async fn export(client: &Client, progress: &mut dyn FnMut(usize, usize)) -> Result<Value, ApiError> {
    // One state, however long it takes.
    let client = &if client.is_remote() { client.clone() } else { client.scratch().await? };
    let mut versions = describe::versions(client, "", true).await?;
    // Other registries ignore the last parameter, and list all subjects.
    let subjects = client.list(&["subjects"], &[("deleted", "true"), ("settingsOnly", "true")]).await?;
    let of_contexts = versions.iter().map(|(one, _)| (scope_of(one.subject()), one.id())).collect::<SortedMap<_, _>>();
    let scopes = subjects.iter().filter_map(Value::as_str).chain(of_contexts.keys().map(String::as_str)).chain([""]);
    let (mut configs, mut modes, mut max_ids) = (Map::new(), Map::new(), Map::new());
    let scopes = scopes.collect::<SortedSet<_>>();
    for (index, &scope) in scopes.iter().enumerate() {
        progress(index, scopes.len());
        for (what, all) in [("config", &mut configs), ("mode", &mut modes)] {
            let of = |answer: Value| if what == "mode" { answer["mode"].clone() } else { answer };
            let mut found = setting(client, what, scope).await?.map(of);
            // A context of Confluent's registry inherits from a scope above the default context.
            if found.is_none() && client.is_remote() && of_contexts.contains_key(scope) {
                found = client.find(&[what, scope], &INHERITED).await?.map(of).filter(|it| Some(it) != all.get(""));
            }
            all.extend(found.map(|it| (scope.to_owned(), it)));
        }
    }
    for (scope, id) in &of_contexts {
        let query = [("fetchMaxId", "true"), ("subject", scope)];
        let found =
            client.get(&["schemas", "ids", &id.to_string()], &query[..1 + usize::from(!scope.is_empty())]).await?;
        max_ids.extend(found.get("maxId").map(|max| (scope.clone(), max.clone())));
    }
    let contexts = client.find(&["contexts"], &[("withMaxIds", "true")]).await?.unwrap_or_default();
    for one in contexts.as_array().into_iter().flatten() {
        let scope = one["context"].as_str().map(|it| if it.is_empty() { String::new() } else { format!(":{it}:") });
        max_ids.extend(scope.map(|scope| (scope, one["maxId"].clone())));
    }
    // Else an import would retire the id of a schema that was registered in between, and refuse it from then on.
    if client.is_remote() {
        versions = describe::versions(client, "", true).await?;
    }
    Ok(json!({ "schemas": listed(versions), "configs": configs, "modes": modes, "max_ids": max_ids }))
}

/// The own config or mode of a scope. Confluent's registry may have those of the default context in a scope above it.
async fn setting(client: &Client, what: &str, scope: &str) -> Result<Option<Value>, ApiError> {
    client.find(&[what, scope], if scope.is_empty() && client.is_remote() { &INHERITED } else { &[] }).await
}

fn listed(versions: Vec<(Stored, bool)>) -> Value {
    let with_flag = |(Stored(mut one), is_deleted): (Stored, bool)| {
        one.as_object_mut().map(|one| one.insert("deleted".to_owned(), json!(is_deleted)));
        one
    };
    versions.into_iter().map(with_flag).collect()
}

/// The name under which the context of a subject has its settings.
pub(super) fn scope_of(subject: &str) -> String {
    match subject::split(subject).0 {
        "" => String::new(),
        context => format!(":{context}:"),
    }
}

#[derive(Clone, Debug, Default)]
pub struct Imported {
    pub versions: usize,
    /// How many of them the registry had already.
    pub known: usize,
    /// The mode of the whole registry afterwards.
    pub mode: String,
}

impl ToJson for Imported {
    fn to_json(&self) -> Value {
        json!({ "versions": self.versions, "known": self.known, "mode": self.mode })
    }
}

/// Restores an export. What it lacks stays as it is. `progress` gets how many versions are done, and of how many.
///
/// # Errors
/// It is no export, or an id or version stands for another schema. Nothing has changed then.
/// After any other error, it can be run again. So it can if `stop` ends before the import.
pub async fn import(
    client: &Client,
    export: &Value,
    progress: &mut dyn FnMut(usize, usize),
    stop: impl Future<Output = ()>,
) -> Result<Imported, SchemaError> {
    let scratch = client.scratch().await?;
    // What a remote registry does not tell, such as its retired ids, shows only in the real run.
    if client.is_remote() {
        if let Err(error) = client.reading_topic().get(&["mode"], &[]).await
            && error.code == Code::TOPIC_LOST
        {
            let why = format!(
                "no changes were made: {} That node is read-only and may have schemas that are not in this file. Save \
                 them with {}, import them without --registry or schema.registry.url, and then restart the node",
                error.message,
                client.advice("`milena schema export`")
            );
            return Err(SchemaError::Input(why));
        }
        let there = match self::export(client, &mut |_, _| {}).await {
            Err(_) => describe::versions(client, "", true).await.map(listed),
            there => there,
        };
        if let Ok(there) = there {
            _ = restore(&scratch, &there).await;
        }
    }
    check_locks(client, export).await?;
    let tried = restore(&scratch, export).await;
    tried.map_err(|why| SchemaError::Input(client.advice(&format!("no changes were made: {why}"))))?;
    let (scopes, mut stage) = (scopes(export, &ordered(export)?), Stage::Untouched);
    let restored = tokio::select! {
        // `stop` has to listen before the first change.
        biased;
        () = stop => Err(SchemaError::Input("interrupted before the import finished".to_owned())),
        restored = restore_and_tell(client, export, progress, &mut stage) => restored,
    };
    restored.map_err(|why| match stage {
        Stage::Untouched => why,
        _ => SchemaError::Input(format!("{why}. {}", client.advice(&how_to_go_on(&scopes, stage == Stage::Reserved)))),
    })
}

/// How far an import has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Untouched,
    Begun,
    /// No new schema can take an id of the export.
    Reserved,
}

/// An import replaces modes while it runs. After an interruption, nothing would remember one that the export lacks.
async fn check_locks(client: &Client, export: &Value) -> Result<(), SchemaError> {
    let aliases = aliases(export).cloned();
    for scope in scopes(export, &ordered(export)?).into_iter().chain(aliases).filter(|it| export["modes"][it].is_null())
    {
        if let Some(Value::String(mode)) = mode_before(client, &scope).await?.filter(|mode| mode != "READWRITE") {
            let name = if scope.is_empty() { "the registry" } else { &scope };
            return Err(SchemaError::Input(format!(
                "no changes were made: {name} is in {mode} mode, and the file has no mode for it; set READWRITE for \
                 the import"
            )));
        }
    }
    Ok(())
}

fn aliases(export: &Value) -> impl Iterator<Item = &String> {
    let configs = export.get("configs").and_then(Value::as_object).into_iter().flatten();
    configs.filter(|(_, config)| config["alias"].is_string()).map(|(name, _)| name)
}

fn how_to_go_on(scopes: &SortedSet<String>, is_reserved: bool) -> String {
    let names = scopes.iter().map(String::as_str).filter(|scope| !scope.is_empty()).collect::<Vec<_>>().join(", ");
    let more = if names.is_empty() {
        names
    } else {
        format!(
            ". The following may also remain in IMPORT mode; run the same command with each name instead of \
             --global: {names}"
        )
    };
    let risk = if is_reserved {
        "The file's IDs are reserved, but its versions are not: a new version of one of its subjects may prevent the \
         import from finishing"
    } else {
        "The file's IDs are not reserved: a new schema may reuse one, and old records would then be decoded with the \
         wrong schema"
    };
    format!(
        "The registry may remain in IMPORT mode, in which it rejects new schemas. Run this command again. {risk}. To \
         abandon the import anyway, run `milena schema alter --global --mode READWRITE`{more}"
    )
}

/// All that an import puts into the mode IMPORT: the registry, the contexts, and the subjects with a mode of their own.
fn scopes(export: &Value, versions: &[Stored]) -> SortedSet<String> {
    let named = ["modes", "max_ids"].into_iter().filter_map(|key| export.get(key)?.as_object()).flat_map(Map::keys);
    versions.iter().map(|one| scope_of(one.subject())).chain([String::new()]).chain(named.cloned()).collect()
}

fn invalid(why: &str) -> SchemaError {
    SchemaError::Input(format!("the file is not valid output of `milena schema export`: {why}"))
}

/// The highest id of each context. A file may lack `max_ids`.
fn highest_ids(export: &Value, versions: &[Stored]) -> Result<SortedMap<String, i32>, SchemaError> {
    let mut highest = SortedMap::new();
    for (scope, max) in export.get("max_ids").and_then(Value::as_object).into_iter().flatten() {
        let max = max.as_i64().and_then(|max| i32::try_from(max).ok());
        highest.insert(scope.clone(), max.ok_or_else(|| invalid("each value in max_ids must be a 32-bit integer"))?);
    }
    for one in versions {
        let max = highest.entry(scope_of(one.subject())).or_insert(0);
        *max = one.id().max(*max);
    }
    highest.retain(|_, max| *max > 0);
    Ok(highest)
}

/// Each behind those that it refers to.
fn ordered(export: &Value) -> Result<Vec<Stored>, SchemaError> {
    // The answer to `GET /schemas` will do, too.
    let all = export.as_array().or(export["schemas"].as_array()).ok_or_else(|| invalid("it has no list of schemas"))?;
    let mut waiting = all.iter().cloned().map(Stored).collect::<Vec<_>>();
    if waiting.iter().any(|one| one.subject().is_empty() || one.id() < 1 || one.version() < 1 || one.text().is_empty())
    {
        return Err(invalid("each schema requires a subject, a version, an ID and its text"));
    }
    waiting.sort_by_key(Stored::id);
    let place = |one: &Stored| (one.subject().to_owned(), one.version());
    let (mut ordered, mut lacking) = (Vec::new(), waiting.iter().map(place).collect::<SortedSet<_>>());
    while !waiting.is_empty() {
        let count = ordered.len();
        ordered.extend(waiting.extract_if(.., |one| {
            let is_ready = one.references().all(|(_, needed)| !lacking.contains(&needed));
            if is_ready {
                lacking.remove(&place(one));
            }
            is_ready
        }));
        if ordered.len() == count {
            return Err(invalid("it has circular references"));
        }
    }
    Ok(ordered)
}

async fn set_mode(client: &Client, scope: &str, mode: Option<&Value>) -> Result<(), ApiError> {
    // Not all registries can delete their own mode.
    let body = mode.cloned().or(scope.is_empty().then(|| json!("READWRITE"))).map(|mode| json!({ "mode": mode }));
    let method = if body.is_some() { "PUT" } else { "DELETE" };
    client.call(method, (&["mode", scope], &[("force", "true")]), body.as_ref()).await.map(drop)
}

/// Sets the mode IMPORT. Returns whether the registry has also promised to give new schemas ids above `max_id`.
async fn begin(client: &Client, scope: &str, max_id: Option<i32>) -> Result<bool, ApiError> {
    let text = max_id.map(|id| id.to_string());
    let query = [("force", "true")].into_iter().chain(text.as_deref().map(|id| ("maxId", id))).collect::<Vec<_>>();
    let answer = client.call("PUT", (&["mode", scope], &query), Some(&json!({ "mode": "IMPORT" }))).await?;
    Ok(max_id.is_none_or(|id| answer["maxId"] == id))
}

pub(super) async fn restore(client: &Client, export: &Value) -> Result<Imported, SchemaError> {
    restore_and_tell(client, export, &mut |_, _| {}, &mut Stage::Untouched).await
}

async fn restore_and_tell(
    client: &Client,
    export: &Value,
    progress: &mut dyn FnMut(usize, usize),
    stage: &mut Stage,
) -> Result<Imported, SchemaError> {
    let versions = ordered(export)?;
    let highest = highest_ids(export, &versions)?;
    let entries = |key| export.get(key).and_then(Value::as_object).into_iter().flatten();
    // In that mode nobody else registers, and takes an id that is still to come.
    let mut before = SortedMap::new();
    let written = async {
        let mut has_all = true;
        for scope in scopes(export, &versions) {
            before.insert(scope.clone(), mode_before(client, &scope).await?);
            let earlier = std::mem::replace(stage, Stage::Begun);
            let begun = begin(client, &scope, highest.get(&scope).copied()).await;
            let is_refusal =
                |error: &ApiError| (error.code.status() < 500 || !client.is_remote()) && !error.may_have_applied;
            if begun.as_ref().is_err_and(is_refusal) {
                *stage = earlier;
            }
            has_all &= begun?;
        }
        *stage = if has_all { Stage::Reserved } else { Stage::Begun };
        let known = write(client, &versions, progress).await?;
        for (scope, max) in entries("max_ids").filter(|_| !has_all) {
            retire(client, scope, max).await?;
        }
        let aliases = aliases(export).filter(|name| before.get(*name).is_none()).collect::<Vec<_>>();
        for name in &aliases {
            before.insert((*name).clone(), mode_before(client, name).await?);
        }
        for name in unused(client, aliases, &versions).await? {
            // In its own mode IMPORT, it gets the alias that the other registry has accepted.
            set_mode(client, name, Some(&json!("IMPORT"))).await?;
        }
        for (scope, config) in entries("configs") {
            configure(client, scope, config).await?;
        }
        Ok::<_, SchemaError>(known)
    };
    let written = written.await;
    // After a failure, a new schema could take an id that is still to come.
    let mut modes = before;
    modes.retain(|scope, _| written.is_ok() || !subject::split(scope).1.is_empty());
    modes.extend(entries("modes").filter(|_| written.is_ok()).map(|(scope, mode)| (scope.clone(), Some(mode.clone()))));
    let mut reset = Ok(());
    for (scope, mode) in modes.iter().rev() {
        reset =
            set_mode(client, scope, mode.as_ref()).await.or_else(|it| if it.is_absent() { Ok(()) } else { Err(it) });
        if reset.is_err() {
            break;
        }
    }
    let mode = modes.get("").and_then(|mode| mode.as_ref()?.as_str()).unwrap_or("READWRITE").to_owned();
    let known = written?;
    reset?;
    Ok(Imported { versions: versions.len(), known, mode })
}

/// The own mode of a scope, unless it is IMPORT: an import that has failed may have left that behind.
async fn mode_before(client: &Client, scope: &str) -> Result<Option<Value>, ApiError> {
    Ok(setting(client, "mode", scope).await?.map(|it| it["mode"].clone()).filter(|mode| mode != "IMPORT"))
}

/// The subjects whose records can have no other ids than the export knows: the registry has no alias for them, and no
/// further version of that name.
async fn unused<'a>(
    client: &Client,
    subjects: Vec<&'a String>,
    exported: &[Stored],
) -> Result<Vec<&'a String>, SchemaError> {
    if subjects.is_empty() {
        return Ok(subjects);
    }
    let exported = exported.iter().map(|one| (one.subject(), one.version())).collect::<SortedSet<_>>();
    let there = describe::versions(client, "", true).await?;
    let further = there.iter().map(|(one, _)| (one.subject(), one.version())).filter(|one| !exported.contains(one));
    let used = further.map(|(name, _)| subject::split(name).1).collect::<SortedSet<_>>();
    let mut unused = Vec::new();
    for name in subjects.into_iter().filter(|name| !used.contains(&subject::split(name).1)) {
        let config = client.find(&["config", name], &[]).await?.unwrap_or_default();
        unused.extend(config["alias"].as_str().is_none_or(str::is_empty).then_some(name));
    }
    Ok(unused)
}

fn is_same(a: &Stored, b: &Stored) -> bool {
    (a.id(), a.kind(), a.text()) == (b.id(), b.kind(), b.text())
        && a.references().eq(b.references())
        && ["metadata", "ruleSet"].iter().all(|key| a.0[key] == b.0[key])
}

/// Returns how many were there already.
async fn write(
    client: &Client,
    versions: &[Stored],
    progress: &mut dyn FnMut(usize, usize),
) -> Result<usize, SchemaError> {
    let there = describe::versions(client, "", true).await?;
    let there = there.iter().map(|(one, is_deleted)| ((one.subject(), one.version()), (one, *is_deleted)));
    let (there, mut known, mut to_delete) = (there.collect::<SortedMap<_, _>>(), 0, Vec::new());
    let about = |one: &Stored, error: ApiError| {
        SchemaError::Input(format!("version {} of {}: {}", one.version(), one.subject(), SchemaError::from(error)))
    };
    for (index, one) in versions.iter().enumerate() {
        progress(index, versions.len());
        let is_deleted = one.0["deleted"] == true;
        let old = there.get(&(one.subject(), one.version()));
        let old = old.filter(|(old, _)| is_same(old, one)).map(|(_, is_deleted)| *is_deleted);
        known += usize::from(old == Some(is_deleted));
        to_delete.extend((is_deleted && old != Some(true)).then_some(one));
        if old.is_none() || old == Some(true) && !is_deleted {
            let mut body = one.0.clone();
            body.as_object_mut()
                .iter_mut()
                .for_each(|body| body.retain(|key, _| !["subject", "deleted", "ts"].contains(&key.as_str())));
            let address = (&["subjects", one.subject(), "versions"][..], &[("force", "true")][..]);
            if let Err(mut error) = client.call("POST", address, Some(&body)).await {
                if error.code == Code::NOT_PERMITTED
                    && let Ok(Some(mode)) = mode_before(client, one.subject()).await
                {
                    let entry = format!("{}: {mode}", json!(one.subject()));
                    error.message +=
                        &format!(" The subject has a mode override, so the file's modes must include {entry}.");
                }
                return Err(about(one, error));
            }
        }
    }
    for one in to_delete.into_iter().rev() {
        let path = ["subjects", one.subject(), "versions", &one.version().to_string()];
        match client.call("DELETE", (&path, &[]), None).await {
            // Another registry may have allowed it. A schema that is needed had better stay.
            Err(error) if error.code == Code::REFERENCED => {}
            deleted => _ = deleted.map_err(|error| about(one, error))?,
        }
    }
    Ok(known)
}

/// Keeps a context from giving out the ids of schemas that were deleted permanently, by using the last one up. That is
/// for other registries, which cannot reserve ids.
async fn retire(client: &Client, scope: &str, max: &Value) -> Result<(), ApiError> {
    let subject = format!("{scope}milena-import");
    let body = json!({ "id": max, "schema": r#"{"type":"fixed","name":"Retired","size":1}"# });
    match client.call("POST", (&["subjects", &subject, "versions"], &[]), Some(&body)).await {
        // The id is in use, or was.
        Err(error) if error.code == Code::NOT_PERMITTED => return Ok(()),
        registered => _ = registered?,
    }
    client.call("DELETE", (&["subjects", &subject], &[]), None).await?;
    client.call("DELETE", (&["subjects", &subject], &[("permanent", "true")]), None).await.map(drop)
}

async fn configure(client: &Client, scope: &str, config: &Value) -> Result<(), SchemaError> {
    let renamed = |(name, value): (&String, &Value)| {
        (if name == "compatibilityLevel" { "compatibility" } else { name }.to_owned(), value.clone())
    };
    let body = config.as_object().into_iter().flatten().map(renamed).collect::<Map<_, _>>();
    let configured = client.call("PUT", (&["config", scope], &[]), Some(&Value::Object(body))).await;
    let name = if scope.is_empty() { "the registry" } else { scope };
    configured
        .map(drop)
        .map_err(|error| SchemaError::Input(format!("the config of {name}: {}", SchemaError::from(error))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_for_giving_up_names_all_that_may_stay_in_the_mode_import() {
        let schemas = json!([{ "subject": ":.eu:a", "version": 1, "id": 1, "schema": "\"int\"" }]);
        let export = json!({ "schemas": schemas, "modes": { "": "READWRITE", "b": "READONLY" } });
        let hint = how_to_go_on(&scopes(&export, &ordered(&export).unwrap()), true);
        assert!(hint.ends_with("--global: :.eu:, b"), "{hint}");
    }
}
