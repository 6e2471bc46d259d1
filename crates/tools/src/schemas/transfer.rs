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

/// # Errors
/// The registry does not answer.
pub async fn export(client: &Client) -> Result<Value, ApiError> {
    // One state, however long it takes.
    let client = &if client.is_remote() { client.clone() } else { client.scratch().await? };
    let mut versions = describe::versions(client, "", true).await?;
    let subjects = client.list(&["subjects"], &[("deleted", "true"), ("withSettings", "true")]).await?;
    let of_contexts = versions.iter().map(|(one, _)| (scope_of(one.subject()), one.id())).collect::<SortedMap<_, _>>();
    let scopes = subjects.iter().filter_map(Value::as_str).chain(of_contexts.keys().map(String::as_str)).chain([""]);
    let (mut configs, mut modes, mut max_ids) = (Map::new(), Map::new(), Map::new());
    for scope in scopes.collect::<SortedSet<_>>() {
        configs.extend(client.find(&["config", scope], &[]).await?.map(|config| (scope.to_owned(), config)));
        modes.extend(client.find(&["mode", scope], &[]).await?.map(|mode| (scope.to_owned(), mode["mode"].clone())));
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
    let schemas = versions.into_iter().map(|(Stored(mut one), is_deleted)| {
        one.as_object_mut().map(|one| one.insert("deleted".to_owned(), json!(is_deleted)));
        one
    });
    Ok(json!({ "schemas": schemas.collect::<Value>(), "configs": configs, "modes": modes, "max_ids": max_ids }))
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
/// After any other error, it can be run again.
pub async fn import(
    client: &Client,
    export: &Value,
    progress: &mut dyn FnMut(usize, usize),
) -> Result<Imported, SchemaError> {
    let scratch = client.scratch().await?;
    // What a remote registry does not tell, such as its retired ids, shows only in the real run.
    if client.is_remote()
        && let Ok(there) = self::export(client).await
    {
        _ = restore(&scratch, &there["schemas"], &mut |_, _| {}).await;
    }
    let tried = restore(&scratch, export, &mut |_, _| {}).await;
    tried.map_err(|why| SchemaError::Input(format!("nothing has changed: {why}")))?;
    let hint = how_to_go_on(&scopes(export, &ordered(export)?));
    restore(client, export, progress).await.map_err(|why| SchemaError::Input(format!("{why}\n{hint}")))
}

fn how_to_go_on(scopes: &SortedSet<String>) -> String {
    let names = scopes.iter().map(String::as_str).filter(|scope| !scope.is_empty()).collect::<Vec<_>>().join(", ");
    let more = if names.is_empty() {
        names
    } else {
        format!(". These may stay in that mode too, and need the same with their name in place of --global: {names}")
    };
    format!(
        "The registry may stay in the mode IMPORT, and then takes no new schemas. Run this again, or give up with \
         `milena schema alter --global --mode READWRITE`{more}"
    )
}

/// All that an import puts into the mode IMPORT: the registry, the contexts, and the subjects with a mode of their own.
fn scopes(export: &Value, versions: &[Stored]) -> SortedSet<String> {
    let named = ["modes", "max_ids"].into_iter().filter_map(|key| export.get(key)?.as_object()).flat_map(Map::keys);
    versions.iter().map(|one| scope_of(one.subject())).chain([String::new()]).chain(named.cloned()).collect()
}

/// Each behind those that it refers to.
fn ordered(export: &Value) -> Result<Vec<Stored>, SchemaError> {
    let invalid = |why: &str| SchemaError::Input(format!("this is not what `milena schema export` prints: {why}"));
    // The answer to `GET /schemas` will do, too.
    let all = export.as_array().or(export["schemas"].as_array()).ok_or_else(|| invalid("it has no list of schemas"))?;
    let mut waiting = all.iter().cloned().map(Stored).collect::<Vec<_>>();
    if waiting.iter().any(|one| one.subject().is_empty() || one.id() < 1 || one.version() < 1 || one.text().is_empty())
    {
        return Err(invalid("each schema needs a subject, a version, an id and its text"));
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
            return Err(invalid("its references form a circle"));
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

pub(super) async fn restore(
    client: &Client,
    export: &Value,
    progress: &mut dyn FnMut(usize, usize),
) -> Result<Imported, SchemaError> {
    let versions = ordered(export)?;
    let entries = |key| export.get(key).and_then(Value::as_object).into_iter().flatten();
    // In that mode nobody else registers, and takes an id that is still to come.
    let mut before = SortedMap::new();
    let written = async {
        for scope in scopes(export, &versions) {
            // An import that has failed may have left that mode behind.
            let mode = client.find(&["mode", &scope], &[]).await?.map(|it| it["mode"].clone());
            before.insert(scope.clone(), mode.filter(|mode| mode != "IMPORT"));
            set_mode(client, &scope, Some(&json!("IMPORT"))).await?;
        }
        let known = write(client, &versions, progress).await?;
        for (scope, max) in entries("max_ids") {
            retire(client, scope, max).await?;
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
            client.call("POST", address, Some(&body)).await.map_err(|error| about(one, error))?;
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

/// Keeps a context from giving out the ids of schemas that were deleted permanently, by using the last one up.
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
        let hint = how_to_go_on(&scopes(&export, &ordered(&export).unwrap()));
        assert!(hint.ends_with("--global: :.eu:, b"), "{hint}");
    }
}
