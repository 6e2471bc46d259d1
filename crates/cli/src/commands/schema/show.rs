//! `milena schema list`, `describe` and `diff`.

use std::path::Path;

use anyhow::{Result, bail};
use registry::{Client, client::Stored};
use schema::{Format, Schema};
use tools_common::schemas::{self, Addition, Description, SchemaError};

use super::{Reading, print_or};
use crate::{
    context::Out,
    text::{self, Table},
};

/// How many versions and fields `describe` lists.
const ROWS_MAX: usize = 50;

pub(super) async fn list(out: &mut Out, client: &Client, prefix: &str, with_deleted: bool) -> Result<()> {
    let if_none = match prefix {
        _ if prefix.starts_with(":.") && prefix.ends_with(':') && prefix.matches(':').count() == 2 => {
            "That context has no schemas."
        }
        "" => "There are no schemas. Register one with `milena schema add SUBJECT FILE`.",
        _ => "No subjects match that prefix.",
    };
    let if_none = &client.advice(if_none);
    out.print(&schemas::list(client, prefix, with_deleted).await.map_err(SchemaError::from)?, |out, list| {
        print_or(out, list, if_none, |all| {
            let mut table = Table::new(&["SUBJECT", "FORMAT", ">VERSIONS", ">LATEST", ">ID", ""]);
            for schemas::Listing { latest, versions, is_deleted } in all {
                let format = Format::of_key(latest.kind()).map_or_else(|| latest.kind().into(), |it| it.to_string());
                let [versions, version, id] =
                    [*versions as i32, latest.version(), latest.id()].map(|it| it.to_string());
                table.row([latest.subject().into(), format, versions, version, id, deleted(*is_deleted)]);
            }
            table
        })
    })
}

fn deleted(is_deleted: bool) -> String {
    if is_deleted { "deleted" } else { "" }.to_owned()
}

pub(super) async fn describe(
    out: &mut Out,
    client: &Client,
    (subject, version): (Option<&str>, &str),
    id: Option<i32>,
    is_schema_only: bool,
) -> Result<()> {
    let described = async {
        let Some(id) = id else {
            return schemas::describe(client, &client.qualified(subject.unwrap_or_default()), version).await;
        };
        let users = client.in_context(&["schemas", "ids", &id.to_string(), "versions"], &[("deleted", "true")]).await?;
        let first = Stored(users[0].clone());
        schemas::describe(client, first.subject(), &first.version().to_string()).await
    };
    out.print(&described.await.map_err(SchemaError::from)?, |out, described| {
        if !is_schema_only {
            print_subject(out, described)?;
        }
        Ok(described.text().lines().try_for_each(|line| out.line_keeping(line, &['\t']))?)
    })
}

fn print_subject(out: &mut Out, described: &Description) -> Result<()> {
    let Description { versions, shown, schema, config, mode, referrers } = described;
    out.title(shown.subject())?;
    let others = config.as_object().into_iter().flatten().filter(|(name, _)| *name != "compatibilityLevel");
    let others = others.map(|(name, value)| format!("{name}={}", value.as_str().map_or(value.to_string(), Into::into)));
    let places = |all: &[(String, i32)]| all.iter().map(|(name, number)| format!("{name} version {number}")).collect();
    let references = shown.references().map(|(_, place)| place).collect::<Vec<_>>();
    let json = |key| shown.0.get(key).iter().map(ToString::to_string).collect();
    let facts: [(_, Vec<_>); 8] = [
        ("format", vec![described.format()]),
        ("level", vec![described.level().to_owned()]),
        ("mode", vec![mode.clone().unwrap_or_else(|| "unknown".to_owned())]),
        ("configs", others.collect()),
        ("references", places(&references)),
        ("used by", places(referrers)),
        ("metadata", json("metadata")),
        ("rules", json("ruleSet")),
    ];
    for (name, values) in facts.iter().filter(|(_, values)| !values.is_empty()) {
        out.line(format!("  {name:<11}{}", values.join(", ")))?;
    }
    let mut table = Table::new(&[">VERSION", ">ID", ""]);
    let earlier = versions.len().saturating_sub(ROWS_MAX);
    versions[earlier..]
        .iter()
        .for_each(|(one, is)| table.row([one.version().to_string(), one.id().to_string(), deleted(*is)]));
    out.line("")?;
    out.table(&table, 2)?;
    if earlier > 0 {
        out.line(format!("  and {}", text::counted(earlier as i64, "earlier version")))?;
    }
    out.line("")?;
    out.title(&format!("Version {}, ID {}", shown.version(), shown.id()))?;
    match schema.as_ref().map(schemas::fields) {
        Ok(fields) if (1..=ROWS_MAX).contains(&fields.len()) => {
            let mut table = Table::new(&["FIELD", "TYPE"]);
            fields.into_iter().for_each(|(path, kind)| table.row([path, kind]));
            out.table(&table, 2)?;
        }
        Ok(_) => {}
        Err(why) => out.line(format!("  Milena serves this schema, but cannot parse it: {why}."))?,
    }
    Ok(out.line("")?)
}

/// A version or a file, with how to call it.
async fn side(client: &Client, subject: &str, name: &str, reading: &Reading) -> Result<(Schema, String), SchemaError> {
    if name == "latest" || name.parse::<i32>().is_ok() {
        let stored = client.version(subject, name, name != "latest").await?;
        return Ok((client.parse(&stored).await?, format!("version {}", stored.version())));
    }
    let files = reading.read(Path::new(name))?;
    Ok((Addition { subject, files: &files, normalizes: false }.parse(client).await?, name.to_owned()))
}

pub(super) async fn diff(
    out: &mut Out,
    client: &Client,
    subject: &str,
    (old, new): (Option<&str>, &str),
    reading: &Reading,
) -> Result<()> {
    let described = schemas::describe(client, subject, "latest").await.map_err(SchemaError::from)?;
    let before = described.versions.iter().filter(|(_, is_deleted)| !is_deleted).nth_back(1);
    let before = before.map(|(one, _)| one.version().to_string());
    let is_file = |name: &str| name != "latest" && name.parse::<i32>().is_err();
    let (old, new) = match (old, &before) {
        // A file alone is what may come next.
        (Some(file), _) if is_file(file) && new == "latest" => (new, file),
        (Some(old), _) => (old, new),
        (None, Some(before)) => (before.as_str(), new),
        (None, None) => bail!("{subject} has only one version; specify a file to compare it with"),
    };
    let (old, new) = (side(client, subject, old, reading).await?, side(client, subject, new, reading).await?);
    out.print(&schemas::differences(&old.0, &new.0, described.policy()), |out, changes| {
        let same = if old.0.text() == new.0.text() {
            "The schemas are identical."
        } else {
            "The schema texts differ, but readers are not affected."
        };
        out.title(&format!("From {} to {}", old.1, new.1))?;
        print_or(out, changes, same, |all| {
            let mut table = Table::new(&["EFFECT", "CHANGE"]);
            all.iter().for_each(|one| table.row([one.effect().to_owned(), one.what.clone()]));
            table
        })
    })
}
