//! `milena table list` and `milena table delete`.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal as _, Write as _},
    sync::Arc,
};

use anyhow::{Result, bail};
use client::{Admin, Cluster, cluster::Topic, escape, instant};
use protocol::types::Timestamp;
use serde_json::{Value, json};
use tools_common::{error::Usage, failure::Failure, human, table_problem::Kind, target::Target};

use super::{
    Catalog, Deleted, Entry, Manifests, Offsets, Table, TableError,
    commit::Base,
    name_of,
    problems::{self, Report},
    table_name,
};
use crate::{
    output::Printer,
    rows::change::Mode,
    shell::{note, warn},
    sql::{self, Answer, SqlError},
};

/// The keys in JSON, in their order.
const KEYS: [&str; 14] = [
    "name",
    "topic",
    "location",
    "rows",
    "rows_with_errors",
    "files",
    "bytes",
    "committed",
    "behind",
    "missed",
    "mode",
    "skipped",
    "deleted_rows",
    "problems",
];

/// What the table itself tells. What is not known is null.
pub(super) async fn describe(table: &Table, into: &mut Value) -> Result<(), TableError> {
    (into["topic"], into["location"]) = (json!(table.topic()), json!(table.location()));
    into["committed"] = json!(table.metadata.current_snapshot().map(|it| instant::show(Timestamp(it.timestamp_ms()))));
    let mode = table.mode()?;
    into["mode"] = json!(mode.name());
    into["skipped"] = match mode.is_keyed() {
        true => json!(Offsets::of(&table.metadata)?.keyed.map(|progress| progress.skipped)),
        false => json!(0),
    };
    let files = Manifests::default().files(table).await?;
    (into["files"], into["bytes"]) = (json!(files.len()), json!(files.iter().map(|file| file.size).sum::<u64>()));
    // Milena deletes each row once. Only a query knows how many rows the deletes of other engines leave.
    let ((data, deletes), mark) = (files.iter().partition::<Vec<_>, _>(|file| file.is_data()), table.mark());
    if deletes.iter().all(|file| file.path.contains(&mark)) {
        let paths = data.iter().map(|file| &file.path).collect::<BTreeSet<_>>();
        let applies = |file: &&Entry| file.target.as_ref().is_some_and(|target| paths.contains(target));
        let deleted_rows = deletes.into_iter().filter(applies).map(|file| file.rows).sum::<u64>();
        into["rows"] = json!(data.iter().map(|file| file.rows).sum::<u64>().saturating_sub(deleted_rows));
        into["deleted_rows"] = json!(deleted_rows);
        let (deleted, mut errors) = (Deleted::of(table, &files).await?, Vec::new());
        for file in data {
            errors.push(deleted.rows_with_errors(table, file).await?);
        }
        into["rows_with_errors"] = json!(errors.into_iter().sum::<Option<u64>>());
    }
    Ok(())
}

pub(super) async fn topic_of(table: &Table, cluster: &Cluster) -> Result<Topic, SqlError> {
    let name = table.topic().unwrap_or_default();
    sql::topic(cluster, name).await?.ok_or_else(|| SqlError::NoTopic { name: name.to_owned(), like: None })
}

/// The problems that the table itself tells.
async fn problems(catalog: &dyn Catalog, table: &Table) -> Result<Vec<Report>, TableError> {
    let offsets = Offsets::of(&table.metadata)?;
    let mut all = offsets.problems(table.mode()?);
    all.extend(problems::of_files(Base { catalog, manifests: &Manifests::default(), table }).await?);
    Ok(all.into_iter().map(|problem| Report::new(&table.name, &offsets, problem)).collect())
}

/// How many offsets of the topic are still to come, and how many never will.
async fn compare(table: &Table, cluster: &Cluster, into: &mut Value) -> Result<(), TableError> {
    let (name, offsets) = (table.topic().unwrap_or_default(), Offsets::of(&table.metadata)?);
    let topic = topic_of(table, cluster).await?;
    table.check_not_stopped()?;
    table.check(&topic)?;
    let logs = sql::logs(cluster, name, &topic.partitions.iter().map(|it| it.index).collect::<Vec<_>>()).await?;
    let (mut behind, mut missed) = (0, offsets.missed);
    for log in &logs {
        let next = log.resume(cluster, &topic, &offsets).await?.offset;
        behind += (log.offsets.end.0 - next.max(log.offsets.start).0).max(0);
        missed += (log.offsets.start.0 - next.0).max(0);
    }
    (into["behind"], into["missed"]) = (json!(behind), json!(missed));
    Ok(())
}

fn blank(name: &str) -> Value {
    let mut one = KEYS.into_iter().map(|key| (key, Value::Null)).collect::<Value>();
    one["name"] = json!(name);
    one
}

fn why(error: &(dyn std::error::Error + 'static)) -> String {
    Failure::of(error).message
}

pub(super) async fn list((catalog, place): (&dyn Catalog, &str), target: &Target, is_json: bool) -> Result<()> {
    let (names, mut tables, mut failed) = (catalog.names().await?, Vec::new(), 0);
    let mut cluster = None;
    if !names.is_empty() {
        let connected = Cluster::connect(target.options.clone().with_failover()).await;
        cluster =
            connected.map_err(|error| warn(format!("cannot determine the lag of the tables: {}", why(&error)))).ok();
    }
    let mut warnings = Vec::new();
    for name in &names {
        let mut one = blank(name);
        let inspected = async {
            let Some(table) = catalog.load(name).await?.filter(|table| table.topic().is_some()) else {
                return Ok(None);
            };
            describe(&table, &mut one).await?;
            Ok::<_, TableError>(Some((problems(catalog, &table).await?, table)))
        };
        match inspected.await {
            Ok(None) => continue,
            Ok(Some((mut reports, table))) => {
                if let Some(cluster) = &cluster
                    && let Err(error) = compare(&table, cluster, &mut one).await
                {
                    if let TableError::Recreated { .. } = error {
                        reports.insert(0, Report::new(name, &Offsets::default(), problems::TOPIC_REPLACED));
                    }
                    let hint = error.hint().map(|hint| format!("\n{}", escape::with_program(&hint, &target.program())));
                    warn(format!("cannot determine the lag of {name}: {}{}", why(&error), hint.unwrap_or_default()));
                }
                one["problems"] = reports.iter().map(Report::to_json).collect();
                // The warning about its lag has explained why a table is stopped.
                let unexplained = reports.iter().filter(|it| it.problem.kind != Kind::Stopped || cluster.is_none());
                warnings.extend(unexplained.map(|it| format!("table {name} {}\n{}", it.message, it.advice)));
            }
            Err(error) => {
                failed += 1;
                warn(format!("cannot read {name}: {}", why(&error)));
            }
        }
        tables.push(one);
    }
    match (is_json, &tables[..]) {
        (true, _) => writeln!(io::stdout(), "{}", escape::controls(&json!({ "tables": tables }).to_string()))?,
        (false, []) => {
            writeln!(io::stdout(), "There are no tables in {place}. Create one with `milena table sync TOPIC`.")?
        }
        (false, _) => {
            print(&tables).await?;
            warnings.iter().for_each(|warning| warn(escape::with_program(warning, &target.program())));
            if !warnings.is_empty() {
                note("Give those commands the same --warehouse or --catalog, and the same --namespace.");
            }
        }
    }
    if failed > 0 {
        bail!("{} cannot be read", human::counted(failed, "table"));
    }
    Ok(())
}

async fn print(tables: &[Value]) -> Result<()> {
    let column = |key: &str| {
        let cell = |table: &Value| match &table[key] {
            Value::Number(number) if key == "bytes" => human::size(number.as_i64().unwrap_or(i64::MAX)),
            Value::Number(number) => human::count(number.as_i64().unwrap_or(i64::MAX)),
            Value::String(text) => text.clone(),
            // Only the cluster shows whether the topic has been replaced.
            Value::Array(problems) if problems.is_empty() && table["behind"].is_null() => "?".to_owned(),
            Value::Array(problems) => problems.len().to_string(),
            _ if key == "committed" && !table["files"].is_null() => "never".to_owned(),
            _ => "?".to_owned(),
        };
        tables.iter().map(cell).collect()
    };
    let mut answer = Answer::of_texts([
        ("TABLE", column("name")),
        ("TOPIC", column("topic")),
        ("MODE", column("mode")),
        ("ROWS", column("rows")),
        ("WITH ERRORS", column("rows_with_errors")),
        ("FILES", column("files")),
        ("SIZE", column("bytes")),
        ("LAG", column("behind")),
        ("MISSED", column("missed")),
        ("SKIPPED", column("skipped")),
        ("COMMITTED", column("committed")),
        ("PROBLEMS", column("problems")),
    ])?;
    let mut printer = Printer::new(false);
    printer.begin(&answer, &mut io::stdout())?;
    while let Some(batch) = answer.next().await? {
        printer.print(&batch, &mut io::stdout())?;
    }
    Ok(())
}

pub(super) struct Consent {
    pub(super) yes: bool,
    pub(super) dry_run: bool,
    pub(super) is_json: bool,
}

impl Consent {
    /// Prints the outcome in the chosen format.
    pub(super) fn print(&self, json: &Value, text: &str) -> Result<()> {
        let output = if self.is_json { json.to_string() } else { text.to_owned() };
        Ok(writeln!(io::stdout(), "{}", escape::controls(&output))?)
    }

    pub(super) fn is_given(&self, prompt: &str) -> Result<bool> {
        if self.yes || self.dry_run {
            return Ok(self.yes);
        }
        if self.is_json {
            bail!(Usage(
                "no changes were made: --output json requires --dry-run to show the plan, or --yes to apply it"
                    .to_owned()
            ));
        }
        if !io::stdin().is_terminal() {
            bail!(Usage("no changes were made: --yes is required without a terminal".to_owned()));
        }
        write!(io::stderr(), "{prompt} [y/N] ")?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        if !matches!(answer.trim().to_lowercase().as_str(), "y" | "yes") {
            bail!("no changes were made");
        }
        Ok(true)
    }
}

/// Names the keyed table of a topic, if it has one. The topic's name never selects that table, because repeating a
/// command would then affect a second table.
pub(super) async fn keyed_hint(catalog: &dyn Catalog, topic: &str) -> String {
    let name = table_name(topic, Mode::Upsert);
    match catalog.load(&name).await {
        Ok(Some(table)) if table.topic() == Some(topic) => format!("; did you mean '{name}'?"),
        _ => String::new(),
    }
}

/// Finds a table by its name, or by that of its topic, for a command that will `verb` it.
pub(super) async fn find(catalog: &dyn Catalog, namespace: &str, typed: &str, verb: &str) -> Result<Table> {
    let name = name_of(typed);
    let table = if name.is_empty() { None } else { catalog.load(&name).await? };
    let Some(table) = table else {
        bail!("table '{name}' does not exist in namespace {namespace}{}", keyed_hint(catalog, typed).await)
    };
    check_owner(&table, typed, verb).map(|()| table)
}

fn check_owner(table: &Table, typed: &str, verb: &str) -> Result<()> {
    let name = &table.name;
    match table.topic() {
        None => bail!("cannot {verb} table '{name}': it was not created by Milena"),
        Some(topic) if typed != name && typed != topic => {
            bail!("table '{name}' belongs to topic '{topic}', not to '{typed}'")
        }
        Some(_) => Ok(()),
    }
}

pub(super) async fn delete(
    (catalog, namespace): (&dyn Catalog, &str),
    typed: &str,
    target: &Arc<Target>,
    consent: Consent,
) -> Result<()> {
    let name = name_of(typed);
    let table = if name.is_empty() { None } else { catalog.load(&name).await? };
    let Some(table) = table else {
        let rest = if consent.yes && !name.is_empty() { catalog.delete_rest(&name).await? as i64 } else { 0 };
        let rest = if rest > 0 {
            format!("; deleted {} that it left behind", human::counted(rest, "file"))
        } else {
            String::new()
        };
        bail!("table '{name}' does not exist in namespace {namespace}{rest}{}", keyed_hint(catalog, typed).await);
    };
    check_owner(&table, typed, "delete")?;
    // A damaged table can be deleted too.
    let mut plan = blank(&name);
    _ = describe(&table, &mut plan).await;
    if !consent.is_json {
        let rows = plan["rows"].as_i64().map_or("its rows".to_owned(), |rows| human::counted(rows, "row"));
        let place = escape::controls(table.location());
        writeln!(
            io::stdout(),
            "This deletes table {name} with {rows}, at {place}. Records that are no longer in the topic will be lost."
        )?;
    }
    let is_done = consent.is_given("Delete the table?")?;
    if is_done {
        if let Some(why) = catalog.delete(&table).await? {
            warn(format!("the table's files remain at {}: {why}", table.location()));
        }
        let group = super::groups::group_of(namespace, &name);
        let deleted = async {
            anyhow::Ok(Admin::new(Cluster::connect(target.options.clone()).await?).delete_group(&group).await?)
        };
        if let Err(error) = deleted.await
            && !tools_common::Error::from_chain(error.as_ref()).is_not_found()
        {
            warn(format!("group '{group}' may still report the table's lag: {}", why(error.as_ref())));
        }
    }
    plan.as_object_mut()
        .iter_mut()
        .for_each(|plan| plan.retain(|key, _| !["behind", "missed", "problems"].contains(&key.as_str())));
    plan["done"] = json!(is_done);
    consent.print(&plan, &if is_done { format!("Deleted table {name}.") } else { "No changes were made.".to_owned() })
}
