//! `milena table rewrite`: a rewrite of a table of any size, which also applies all declared types.

use std::{
    collections::HashMap,
    convert::Infallible,
    io::{self, Write as _},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Result, bail};
use client::escape;
use iceberg::TableUpdate;
use options::{TableRewrite, TableTimes};
use serde_json::json;
use tools_common::{human::counted, target::Target};

use super::{PAUSE_MS, PAUSED_UNTIL, Progress, Rewrite};
use crate::{
    rows::{declared::Typing, decode::Decoder},
    sql::{Engine, User},
    table::{
        Catalog, Columns, Manifests, Table, TableError, catalog::CommitError, commit::Base, convert::Registry, list,
        name_of, now, sync::log, upkeep::Sizes,
    },
};

/// A property: the command has read every row, so the remaining columns of JSON text have other values than numbers.
pub(crate) const NUMBERS_CHECKED: &str = "milena.numbers.checked";

const PROGRESS_EVERY: Duration = Duration::from_secs(5);
const RENEWED_EVERY: Duration = Duration::from_millis(PAUSE_MS as u64 / 4);

/// Writers of earlier releases and other engines do not pause.
const ATTEMPTS_MAX: usize = 3;
const PAUSE_ATTEMPTS_MAX: usize = 20;

/// What a rewrite has done, or would do.
pub(in crate::table) struct Outcome {
    pub(in crate::table) table: Table,
    changes: Vec<String>,
    pub(in crate::table) is_needed: bool,
}

/// Everything but the table that a rewrite needs.
pub(in crate::table) struct Job<'a> {
    pub(in crate::table) catalog: &'a dyn Catalog,
    pub(in crate::table) registry: Registry<'a>,
    pub(in crate::table) sizes: Sizes,
    /// `None` keeps the table's form.
    pub(in crate::table) times: Option<TableTimes>,
    pub(in crate::table) is_dry_run: bool,
    pub(in crate::table) progress: Progress,
}

impl Job<'_> {
    /// Returns `None` if another commit came first.
    pub(in crate::table) async fn attempt(
        &self,
        table: &Table,
        decoder: Decoder,
    ) -> Result<Option<Outcome>, TableError> {
        let manifests = Manifests::default();
        let base = Base { catalog: self.catalog, manifests: &manifests, table };
        let mut rewrite = Rewrite::new(base, self.registry, decoder, self.sizes, &self.progress).await?;
        rewrite.times = self.times.unwrap_or(rewrite.times);
        rewrite.redeclare_json_numbers().await?;
        rewrite.count().await?;
        let (old, target) = (Columns::of(&table.metadata)?, rewrite.target()?);
        let is_needed = rewrite.is_useful(&target);
        if self.is_dry_run {
            return Ok(Some(Outcome { table: table.clone(), changes: old.changes(&target.columns), is_needed }));
        }
        // Without the new counts, the writer might undo what this has found.
        let mut change = if is_needed { rewrite.write().await? } else { rewrite.save_count() };
        change.properties.push((NUMBERS_CHECKED.to_owned(), true.to_string()));
        let Some(table) = change.commit(base).await? else { return Ok(None) };
        self.catalog.publish(&table).await?;
        Ok(Some(Outcome { changes: old.changes(&Columns::of(&table.metadata)?), table, is_needed }))
    }

    async fn reload(&self, table: &Table) -> Result<Table, TableError> {
        let now = self.catalog.load(&table.name).await?;
        now.filter(|now| now.metadata.uuid() == table.metadata.uuid()).ok_or(TableError::Gone)
    }

    /// Makes writers wait for a while, or lets them continue. Returns the table as it is afterward.
    pub(in crate::table) async fn pause(&self, table: &Table, pauses: bool) -> Result<Table, TableError> {
        let mut attempts = 0;
        loop {
            let update = match pauses {
                true => TableUpdate::SetProperties {
                    updates: HashMap::from([(PAUSED_UNTIL.to_owned(), (now() + PAUSE_MS).to_string())]),
                },
                false => TableUpdate::RemoveProperties { removals: vec![PAUSED_UNTIL.to_owned()] },
            };
            attempts += 1;
            match self.catalog.commit(&self.reload(table).await?, vec![update]).await {
                Ok(()) => return self.reload(table).await,
                Err(CommitError::Conflict(_)) if attempts < PAUSE_ATTEMPTS_MAX => {}
                Err(CommitError::Conflict(error) | CommitError::Refused(error) | CommitError::Unknown(error)) => {
                    return Err(error);
                }
            }
        }
    }

    async fn run(&self, user: &User, table: &Table) -> Result<Outcome> {
        for _ in 0..ATTEMPTS_MAX {
            let table = if self.is_dry_run { table.clone() } else { self.pause(table, true).await? };
            // The table no longer changes, so these are the schemas of all its rows.
            let versions = user.schemas.versions(self.registry.access, self.registry.topic).await?;
            if let Some(outcome) = self.attempt(&table, Decoder::new(&versions, Typing::Declared)).await? {
                return Ok(outcome);
            }
            log(&table.name, "the table was changed during the rewrite");
        }
        bail!(
            "no changes were made: the rewrite took more than 12 hours, or other programs keep changing the table; \
             stop them and try again"
        )
    }

    async fn renew_pause(&self, table: &Table) -> Infallible {
        loop {
            tokio::time::sleep(RENEWED_EVERY).await;
            if !self.is_dry_run
                && let Err(error) = self.pause(table, true).await
            {
                log(&table.name, &format!("warning: cannot keep the table's writers paused: {error}"));
            }
        }
    }

    async fn show_progress(&self, name: &str) -> Infallible {
        loop {
            tokio::time::sleep(PROGRESS_EVERY).await;
            let Progress { done, total, is_writing } = &self.progress;
            let (done, total) = (done.load(Relaxed), total.load(Relaxed));
            let step = if is_writing.load(Relaxed) { "rewriting" } else { "checking the types of" };
            let percent = u128::from(done) * 100 / u128::from(total.max(1));
            log(name, &format!("{step} {}: {percent}%", counted(total as i64, "row")));
        }
    }
}

pub(in crate::table) async fn run(
    options: &TableRewrite,
    catalog: &dyn Catalog,
    target: &Target,
    is_json: bool,
) -> Result<()> {
    let (stop, registry) = (crate::stopped()?, crate::registry(options.registry.as_deref())?);
    let (typed, name) = (&options.name, name_of(&options.name));
    let table = if name.is_empty() { None } else { catalog.load(&name).await? };
    let Some(table) = table else {
        let (namespace, hint) = (&options.place.namespace, list::keyed_hint(catalog, typed).await);
        bail!("table '{name}' does not exist in namespace {namespace}{hint}")
    };
    let topic = match table.topic() {
        None => bail!("cannot rewrite table '{name}': it was not created by Milena"),
        Some(topic) if *typed != name && typed != topic => {
            bail!("table '{name}' belongs to topic '{topic}', not to '{typed}'")
        }
        Some(topic) => topic,
    };
    table.check_name(topic)?;
    let engine = Arc::new(Engine::new(options.memory, options::Sample::Ends, false)?.for_tables());
    let user = User::connect(engine, target.options.clone(), registry).await?;
    let is_followed = user.topic(topic).await?.is_some_and(|topic| table.check(&topic).is_ok());
    let lease = user.lease().await?;
    if !is_followed {
        // Another cluster's registry would decode the rows with unrelated schemas.
        table.check_cluster(&crate::sql::cluster_id(&lease.cluster).await?)?;
    }
    let access = user.schemas.access(&lease.cluster).await?;
    lease.end();
    let job = Job {
        catalog,
        registry: Registry { user: Some(&user), access, topic },
        sizes: Sizes::new(usize::try_from(options.memory).unwrap_or(usize::MAX)),
        times: options.times,
        is_dry_run: options.dry_run,
        progress: Progress::default(),
    };
    let outcome = tokio::select! {
        outcome = job.run(&user, &table) => outcome,
        never = job.renew_pause(&table) => match never {},
        never = job.show_progress(&name) => match never {},
        () = stop => Err(anyhow::anyhow!("interrupted; the table has either its old or its new columns")),
    };
    if !options.dry_run {
        match job.pause(&table, false).await {
            Ok(table) => catalog.publish(&table).await?,
            Err(error) => log(&name, &format!("warning: the table's writers may stay paused for two minutes: {error}")),
        }
    }
    report(&outcome?, options.dry_run, is_json).await
}

async fn report(outcome: &Outcome, is_dry_run: bool, is_json: bool) -> Result<()> {
    let Outcome { table, changes, is_needed } = outcome;
    let (name, mut described) = (&table.name, json!({}));
    list::describe(table, &mut described).await?;
    let lines = if is_json {
        let output = json!({
            "name": name,
            "topic": table.topic(),
            "location": table.location(),
            "rows": described["rows"],
            "rows_with_errors": described["rows_with_errors"],
            "changes": changes,
            "needed": is_needed,
            "done": *is_needed && !is_dry_run,
        });
        vec![output.to_string()]
    } else {
        let rows = described["rows"].as_i64().map_or("its rows".to_owned(), |rows| counted(rows, "row"));
        let errors = described["rows_with_errors"].as_i64().filter(|count| *count > 0);
        let errors =
            errors.map(|count| format!(", {} with errors", tools_common::human::count(count))).unwrap_or_default();
        let summary = match (is_needed, is_dry_run) {
            (false, _) => format!("Table {name} already has the right columns, so it needs no rewrite."),
            (true, true) => format!("This would rewrite table {name} with {rows}{errors}. No changes were made."),
            (true, false) => format!("Rewrote table {name} with {rows}{errors}."),
        };
        std::iter::once(summary).chain(changes.iter().map(|change| format!("  {change}"))).collect()
    };
    Ok(lines.iter().try_for_each(|line| writeln!(io::stdout(), "{}", escape::controls(line)))?)
}
