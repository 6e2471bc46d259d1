//! `milena schema alter` and `delete`.

use anyhow::{Result, bail};
use registry::{Client, Code};
use serde_json::{Map, Value, json};
use tools_common::{
    ToJson,
    schemas::{self, SchemaError},
};

use crate::{
    ask::Consent,
    commands::config::Assignment,
    context::{Context, Out},
    text,
};

/// Confluent's registry takes these, and Milena's does not.
const FOREIGN_CONFIGS: [&str; 3] = ["validateFields", "validateRules", "aliasForDeks"];

/// Whether it is not a registry of Milena.
async fn is_foreign(client: &Client) -> bool {
    client.is_remote()
        && !client.get(&["v1", "metadata", "version"], &[]).await.is_ok_and(|it| it["commitId"] == "milena")
}

pub(super) struct Alter<'a> {
    pub(super) level: Option<&'a str>,
    pub(super) mode: Option<&'a str>,
    pub(super) configs: &'a [Assignment],
    pub(super) resets: bool,
    pub(super) is_forced: bool,
}

impl Alter<'_> {
    /// An empty subject is the whole registry.
    pub(super) async fn run(&self, context: &mut Context, client: &Client, subject: &str) -> Result<()> {
        // A mode that only reads would refuse the configs, so it comes last, and any other first.
        let is_last = self.mode.is_some_and(|mode| mode.to_ascii_uppercase().starts_with("READONLY"));
        let mode = self.mode.map(|mode| ("PUT", "mode", Some(json!({ "mode": mode }))));
        let value = |text: &str| serde_json::from_str(text).ok().filter(|it: &Value| it.is_boolean() || it.is_object());
        let configs = self.configs.iter().map(|one| (one.name.clone(), value(&one.value).unwrap_or(json!(one.value))));
        let config =
            configs.chain(self.level.map(|level| ("compatibility".to_owned(), json!(level)))).collect::<Map<_, _>>();
        let config = (!config.is_empty()).then_some(("PUT", "config", Some(Value::Object(config))));
        let (mut last, mut first) = if is_last { (mode, None) } else { (None, mode) };
        let (is_foreign, mut before) = (self.resets && is_foreign(client).await, Vec::new());
        for what in ["config", "mode"].into_iter().filter(|_| self.resets) {
            before.push(client.find(&[what, subject], &[]).await.map_err(SchemaError::from)?);
        }
        // Without a mode of its own, the user needs no right to modes.
        if let (None, Some(Some(own))) = (&first, before.last()) {
            // The configs change under that mode, unless it only reads.
            let only_reads = own["mode"].as_str().is_some_and(|mode| mode.starts_with("READONLY"));
            let step = match (is_foreign && subject.is_empty(), own["mode"] == "READWRITE") {
                (false, _) => Some(("DELETE", "mode", None)),
                // Not all registries can delete their own mode.
                (true, false) => Some(("PUT", "mode", Some(json!({ "mode": "READWRITE" })))),
                (true, true) => None,
            };
            let place = if only_reads { &mut first } else { &mut last };
            *place = place.take().or(step);
        }
        let reset = self.resets.then_some(("DELETE", "config", None));
        let steps = [first, reset, config, last].into_iter().flatten().collect::<Vec<_>>();
        let query = [("force", if self.is_forced { "true" } else { "false" })];
        let apply = async |client: &Client, without: &[&str], done: &mut Vec<&str>| {
            for (method, what, body) in &steps {
                let mut body = body.clone();
                let all = body.as_mut().and_then(Value::as_object_mut);
                all.into_iter().for_each(|all| all.retain(|name, _| !without.contains(&name.as_str())));
                match client.call(method, (&[what, subject], &query), body.as_ref()).await {
                    Err(error) if *method == "DELETE" && error.is_absent() => {}
                    result => done.push(result.map(|_| if *what == "mode" { "mode" } else { "config" })?),
                }
            }
            Ok::<_, SchemaError>(())
        };
        // Another registry may have more than a copy can hold, and take more configs.
        if steps.len() > 1 && (self.resets || !client.is_remote()) {
            let copy = match schemas::copy(client).await {
                Err(_) if client.is_remote() => client.scratch().await.map_err(SchemaError::from)?,
                copy => copy?,
            };
            apply(&copy, if is_foreign { &FOREIGN_CONFIGS } else { &[] }, &mut Vec::new()).await?;
        }
        let mut done = Vec::new();
        if let Err(error) = apply(client, &[], &mut done).await {
            done.dedup();
            context
                .epilogue
                .extend(done.iter().map(|what| format!("The {what} was changed before the error occurred.")));
            let had = before.iter().flatten().filter(|_| !done.is_empty());
            context.epilogue.extend(had.map(|own| format!("The previous value was {own}.")));
            bail!(error);
        }
        let get =
            async |what| client.find(&[what, subject], &[("defaultToGlobal", "true")]).await.map_err(SchemaError::from);
        let (config, mode) = (get("config").await?.unwrap_or_default(), get("mode").await?.unwrap_or_default());
        let (level, mode, out) = (&config["compatibilityLevel"], &mode["mode"], &mut context.out);
        if out.is_json() {
            let subject = Some(subject).filter(|subject| !subject.is_empty());
            return Ok(out.json(&json!({ "subject": subject, "level": level, "mode": mode, "config": config }))?);
        }
        let [level, mode] = [level, mode].map(|value| value.as_str().unwrap_or("(unknown)"));
        let name = if subject.is_empty() { "The registry" } else { subject };
        out.line(format!("{name} has compatibility level {level} and mode {mode}."))?;
        Ok(self.configs.iter().try_for_each(|one| out.line(format!("  {}={}", one.name, one.value)))?)
    }
}

/// The versions that go, with their ids.
struct Deletion<'a> {
    subject: &'a str,
    versions: Vec<(i32, i32)>,
    is_permanent: bool,
    is_done: bool,
}

impl ToJson for Deletion<'_> {
    fn to_json(&self) -> Value {
        let versions = self.versions.iter().map(|(version, id)| json!({ "version": version, "id": id }));
        let Self { subject, is_permanent, is_done, .. } = self;
        json!({ "subject": subject, "versions": versions.collect::<Value>(), "permanent": is_permanent, "done": is_done })
    }
}

impl Deletion<'_> {
    fn named(&self) -> String {
        let numbers = self.versions.iter().map(|(version, _)| *version).collect::<Vec<_>>();
        format!(
            "version{} {} of {}",
            if numbers.len() == 1 { "" } else { "s" },
            tools_common::human::ranges(&numbers),
            self.subject
        )
    }
}

pub(super) async fn delete(
    out: &mut Out,
    client: &Client,
    (subject, version): (&str, Option<&str>),
    is_permanent: bool,
    consent: &Consent,
) -> Result<()> {
    let described = schemas::describe(client, subject, version.unwrap_or("latest")).await.map_err(SchemaError::from)?;
    let is_meant = |number| version.is_none() || number == described.shown.version();
    let meant =
        described.versions.iter().filter(|(one, is_deleted)| is_meant(one.version()) && (is_permanent || !is_deleted));
    let versions = meant.map(|(one, _)| (one.version(), one.id())).collect::<Vec<_>>();
    let mut plan = Deletion { subject: described.shown.subject(), versions, is_permanent, is_done: false };
    if plan.versions.is_empty() {
        bail!("the subject or version is already soft-deleted; use --permanent to delete it permanently");
    }
    // The registry would follow this alias too, and delete other versions than the plan shows.
    let config = client.find(&["config", plan.subject], &[]).await.ok().flatten().unwrap_or_default();
    if let Some(other) = config["alias"]
        .as_str()
        .filter(|alias| !["", plan.subject, registry::subject::split(plan.subject).1].contains(alias))
    {
        bail!("{} is an alias of {other}; delete that subject, or remove the alias first", plan.subject);
    }
    let apply = async |client: &Client, plan: &Deletion<'_>| {
        let number = described.shown.version().to_string();
        let path = ["subjects", plan.subject, "versions", &number];
        let path = &path[..if version.is_some() { 4 } else { 2 }];
        match client.call("DELETE", (path, &[]), None).await {
            Err(error) if is_permanent && [Code::SUBJECT_DELETED, Code::VERSION_DELETED].contains(&error.code) => {}
            deleted => _ = deleted?,
        }
        if is_permanent {
            client.call("DELETE", (path, &[("permanent", "true")]), None).await?;
        }
        Ok::<_, SchemaError>(())
    };
    if !client.is_remote() {
        apply(&client.scratch().await.map_err(SchemaError::from)?, &plan).await?;
    }
    let show = |out: &mut Out, plan: &Deletion<'_>| {
        let ids = text::shortened(&text::list(plan.versions.iter().map(|(_, id)| id)), 60);
        Ok(out.line(match is_permanent {
            true => format!(
                "This permanently deletes {}. Records with these schema IDs can no longer be decoded, \
                 unless another subject uses the same IDs: {ids}.",
                plan.named()
            ),
            false => format!("This soft-deletes {}. These schema IDs will still resolve: {ids}.", plan.named()),
        })?)
    };
    if !consent.is_given(out, &plan, show, "Delete it?")? {
        return Ok(());
    }
    let newest = schemas::describe(client, plan.subject, "latest").await.map_err(SchemaError::from)?.versions;
    if version.is_none() && newest.len() != described.versions.len() {
        bail!("no changes were made, because the versions of {subject} changed in the meantime");
    }
    apply(client, &plan).await?;
    plan.is_done = true;
    out.print(&plan, |out, plan| Ok(out.line(format!("Deleted {}.", plan.named()))?))
}
