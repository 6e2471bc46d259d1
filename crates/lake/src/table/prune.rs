//! `milena table prune` and `milena table dismiss`, which end a table's problems by deleting or by keeping its rows.

use std::io::{self, Write as _};

use anyhow::{Result, bail};
use client::{Cluster, cluster::Topic};
use roaring::RoaringBitmap;
use serde_json::{Value, json};
use tools_common::{
    human::{self, counted},
    table_problem::{Cause, Kind, Problem},
    target::Target,
};

use super::{
    Catalog, Entry, Manifests, Offsets, Table, TableError,
    commit::{Base, Change},
    keyed::{Keyed, Resources, Selection},
    list::{self, Consent},
    problems::{self, Report},
    upkeep::Sizes,
};
use crate::{rows::change::Mode, sql};

/// How often a change is planned again after a writer has committed first.
const ATTEMPTS_MAX: usize = 50;

/// It only deletes rows, for which these sizes do not matter.
const MEMORY_BYTES: usize = 256 << 20;

/// The rows to delete, and for a snapshot, the timestamp of its last event.
fn selection(table: &Table, offsets: &Offsets, partitions: usize) -> Result<(Selection, Option<i64>), TableError> {
    let why = match table.mode()? {
        Mode::Debezium => match offsets.drift.prunable(partitions) {
            Ok((boundary, ended_at)) => return Ok((Selection::Within(boundary), Some(ended_at))),
            Err(why) => why.to_string(),
        },
        Mode::Append => return Ok((Selection::LostInFailover, None)),
        Mode::Upsert => "only a Debezium snapshot shows which keys the source still has".to_owned(),
    };
    Err(TableError::Invalid(format!("cannot prune table '{}': {why}", table.name)))
}

/// The rows to delete, and the number of partitions for which that holds.
async fn plan(table: &Table, offsets: &Offsets, target: &Target) -> Result<(Selection, usize)> {
    let (planned, ended_at) = selection(table, offsets, offsets.partitions())?;
    let Some(ended_at) = ended_at else { return Ok((planned, offsets.partitions())) };
    let cluster = Cluster::connect(target.options.clone().with_failover()).await?;
    let topic = list::topic_of(table, &cluster).await?;
    table.check_not_stopped()?;
    table.check(&topic)?;
    check_synced(&table.name, offsets, ended_at, &cluster, &topic).await?;
    Ok((selection(table, offsets, topic.partitions.len())?.0, topic.partitions.len()))
}

/// The last event of a snapshot says nothing about the events in other partitions.
async fn check_synced(name: &str, offsets: &Offsets, ended_at: i64, cluster: &Cluster, topic: &Topic) -> Result<()> {
    if topic.partitions.len() == 1 || offsets.keyed.as_ref().is_some_and(|progress| progress.current_at > ended_at) {
        return Ok(());
    }
    let logs = sql::logs(cluster, &topic.name, &topic.partitions.iter().map(|it| it.index).collect::<Vec<_>>()).await?;
    if let Some(log) = logs.iter().find(|log| offsets.get(log.partition).offset < log.offsets.end) {
        bail!(
            "cannot prune table '{name}': partition {} may have snapshot events that are not synced; wait until \
             `milena table sync` has caught up",
            log.partition
        );
    }
    Ok(())
}

/// Commits the change that `plan` makes for the current table, and returns it. `None` if there is nothing to do.
async fn commit(
    base: Base<'_>,
    mut plan: impl AsyncFnMut(Base<'_>, Offsets) -> Result<Option<Change>, TableError>,
) -> Result<Option<Change>, TableError> {
    let Base { catalog, table: planned, .. } = base;
    for _ in 0..ATTEMPTS_MAX {
        let table = catalog.load(&planned.name).await?;
        let table = table.filter(|table| table.metadata.uuid() == planned.metadata.uuid()).ok_or(TableError::Gone)?;
        let base = Base { table: &table, ..base };
        let Some(change) = plan(base, Offsets::of(&table.metadata)?).await? else { return Ok(None) };
        if let Some(table) = change.commit(base).await? {
            return catalog.publish(&table).await.map(|()| Some(change));
        }
    }
    Err(TableError::Invalid("other writers keep changing the table; stop them and run the command again".to_owned()))
}

fn changed_meanwhile() -> TableError {
    TableError::Invalid("no changes were made: the table's problems have changed; run the command again".to_owned())
}

fn count(rows: &[(Entry, RoaringBitmap)]) -> u64 {
    rows.iter().map(|(_, rows)| rows.len()).sum()
}

/// Deletes the planned rows that are still live. `None` if there are none, and no problem either.
async fn delete(
    base: Base<'_>,
    keyed: &mut Keyed,
    planned: &Selection,
    partitions: usize,
) -> Result<Option<Change>, TableError> {
    let generation = Offsets::of(&base.table.metadata)?.generation();
    commit(base, async |base, mut offsets| {
        if !may_have_rows(base.table, &offsets)? {
            return Ok(None);
        }
        if selection(base.table, &offsets, partitions.max(offsets.partitions()))?.0 != *planned
            || offsets.generation() != generation
        {
            return Err(changed_meanwhile());
        }
        let rows = keyed.select(base, planned, usize::MAX).await?;
        let (mode, stale) = (base.table.mode()?, Selection::Within(offsets.drift.boundary()));
        let has_others = mode.is_keyed() && count(&keyed.select(base, &stale, usize::MAX).await?) > count(&rows);
        offsets.drift.pruned(mode, has_others);
        keyed.delete_rows(base, rows, offsets).await.map(Some)
    })
    .await
}

fn may_have_rows(table: &Table, offsets: &Offsets) -> Result<bool, TableError> {
    Ok(if table.mode()?.is_keyed() { offsets.drift.has_stale_rows } else { offsets.drift.has(Cause::Failover) })
}

pub(super) async fn prune(
    catalog: &dyn Catalog,
    table: &Table,
    is_single_source: bool,
    target: &Target,
    consent: Consent,
) -> Result<()> {
    let (name, offsets, manifests) = (&table.name, Offsets::of(&table.metadata)?, Manifests::default());
    let result = |rows: u64, needed: bool, done: bool| {
        let topic = table.topic();
        json!({ "name": name, "topic": topic, "stale_rows": rows, "needed": needed, "done": done })
    };
    if !may_have_rows(table, &offsets)? {
        let text = format!("Table {name} has no rows to prune. No changes were made.");
        return consent.print(&result(0, false, false), &text);
    }
    let (planned, partitions) = plan(table, &offsets, target).await?;
    // The topic cannot tell either, because the events of a quiet source table expire.
    if offsets.drift.has_unobserved_rows && !is_single_source {
        bail!(
            "cannot prune table '{name}': Milena 0.2.0 did not record whether its topic combines several source \
             tables, of which a snapshot may include only some. If there is only one, add --single-source"
        );
    }
    let base = Base { catalog, manifests: &manifests, table };
    let mut keyed = Keyed::new(Resources::new(Sizes::new(MEMORY_BYTES)));
    let rows = count(&keyed.select(base, &planned, usize::MAX).await?);
    if !consent.is_json && rows == 0 {
        writeln!(io::stdout(), "Table {name} has no rows to prune, so this only updates its problems.")?;
    } else if !consent.is_json {
        let mut described = json!({});
        list::describe(table, &mut described).await?;
        let total = described["rows"].as_i64().map(|all| format!(" of {}", counted(all, "row")));
        let what = match planned {
            Selection::Within(_) => {
                "that the latest Debezium snapshot did not replace. If it was filtered, the source may still have them"
            }
            Selection::LostInFailover => "whose records never reached the mirror. The table may have their only copy",
        };
        let count =
            total.map_or_else(|| counted(rows as i64, "row"), |total| format!("{}{total}", human::count(rows as i64)));
        writeln!(io::stdout(), "This deletes {count} from table {name}: those {what}.")?;
    }
    if !consent.is_given("Prune the table?")? {
        return consent.print(&result(rows, true, false), "No changes were made.");
    }
    let change = delete(base, &mut keyed, &planned, partitions).await?.unwrap_or_default();
    let (deleted, mode) = (change.deleted_rows, table.mode()?);
    let mut text = format!("Deleted {} from table {name}.", counted(deleted as i64, "row"));
    for problem in change.offsets.iter().flat_map(|it| it.drift.problems(mode, partitions)) {
        text += &format!("\nThe table still {}.\n{}", problem.describe(), problem.advice(name));
    }
    consent.print(&result(deleted, true, true), &text)
}

/// A stopped table and a pending rewrite cannot be accepted, because they affect future records too.
async fn dismissible(base: Base<'_>, offsets: &Offsets) -> Result<Vec<Problem>, TableError> {
    let mut all = offsets.drift.problems(base.table.mode()?, offsets.partitions());
    all.extend(problems::of_files(base).await?.into_iter().filter(|problem| problem.cause != Cause::RewritePending));
    Ok(all)
}

pub(super) async fn dismiss(catalog: &dyn Catalog, table: &Table, consent: Consent) -> Result<()> {
    let (name, offsets) = (&table.name, Offsets::of(&table.metadata)?);
    let base = Base { catalog, manifests: &Manifests::default(), table };
    let planned = dismissible(base, &offsets).await?;
    let reports = planned.iter().map(|problem| Report::new(name, &offsets, *problem)).collect::<Vec<_>>();
    for report in reports.iter().filter(|_| !consent.is_json) {
        writeln!(io::stdout(), "Table {name} {}.", report.message)?;
    }
    let is_done = !planned.is_empty() && consent.is_given("Keep the rows as they are, and stop reporting this?")?;
    if is_done {
        let dismissed = commit(base, async |base, mut offsets| {
            let current = dismissible(base, &offsets).await?;
            if current.iter().any(|problem| !planned.contains(problem)) {
                return Err(changed_meanwhile());
            }
            offsets.dismiss_problems();
            let of_columns = current.iter().filter(|problem| problem.kind == Kind::WrongColumn);
            offsets.drift.accepted.extend(of_columns.map(|problem| problem.cause));
            if base.table.mode()? == Mode::Debezium {
                let errors = problems::rows_with_errors(base, u64::MAX).await?;
                offsets.drift.accepted_errors = (errors > 0).then_some(errors);
            }
            Ok(Some(Change { offsets: Some(offsets), ..Change::default() }))
        });
        dismissed.await?;
    }
    let problems = reports.iter().map(Report::to_json).collect::<Value>();
    let text = match (planned.len(), is_done) {
        (0, _) => format!("Table {name} has no problems that can be dismissed. No changes were made."),
        (count, true) => format!("Dismissed {} of table {name}.", counted(count as i64, "problem")),
        (_, false) => "No changes were made.".to_owned(),
    };
    consent.print(&json!({ "name": name, "topic": table.topic(), "problems": problems, "done": is_done }), &text)
}
