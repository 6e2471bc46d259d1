//! Topics as Iceberg tables. The table is the only state: the commit that adds rows also moves its offsets.
//!
//! Pure:
//! - `offsets`: how far a table has come. `columns`: its schema. `reshape`: its arrays.
//! - `census`: the sample of its values. `growth`: how its types follow that sample.
//! - `partitioning`: the partition of each row. `merge`: which files become one.
//! - `locations`: the folders of its new files.
//! - `retention`: the retention settings of a table and its refs. `expire`: which snapshots and refs expire.
//!
//! Acting:
//! - `store`: folders and buckets. `catalog`: what makes a commit atomic, in a `warehouse` or by `rest`.
//! - `files` writes Parquet, with `statistics`, and `read` reads it. `manifests` lists the files of a snapshot.
//! - `deletes` reads and writes position delete files.
//! - `commit`: one change, whatever fails. `append`: from the log to files. `upkeep`: merges, expiry and the sweep.
//! - `keyed`: tables with one row for each key.
//! - `convert` reads files as if they had other columns, and `rewrite` stores the result.
//! - `writer`: one table. `sync`: all of them. `groups`: their lag. `repartition`: a new partition spec.
//! - `problems`: how a table differs from its source. `reporting` shows them, and `prune` ends them.
//! - `stored_rows`: which record each row came from.
//! - `cluster`: which cluster a table belongs to.
//! - `serve`: a read-only REST catalog. `list`: `table list` and `table delete`. `resume`: `table resume`.

mod append;
mod backfill;
mod catalog;
mod census;
mod cluster;
mod columns;
mod commit;
mod convert;
mod deletes;
mod error;
mod expire;
mod files;
mod groups;
mod growth;
mod keyed;
mod list;
mod locations;
mod manifests;
mod merge;
mod offsets;
mod partitioning;
mod preserve;
mod problems;
mod prune;
mod read;
mod repartition;
mod reporting;
mod reshape;
mod rest;
mod resume;
mod retention;
mod rewrite;
mod rollback;
mod serve;
mod statistics;
mod store;
mod stored_rows;
mod sync;
#[cfg(test)]
mod tests;
mod upkeep;
mod warehouse;
mod writer;

use std::{sync::Arc, time::Duration};

use anyhow::{Result, bail};
use objects::Timeouts;
use options::{Place, TableAction};
use tools_common::{error::Usage, target::Target};

pub(crate) use self::{
    catalog::{Catalog, Table, name_of},
    census::Census,
    columns::Columns,
    convert::{Conversion, Converter, Registry, has_envelopes},
    deletes::Deleted,
    error::TableError,
    keyed::{KeySource, SyncedKey, table_name},
    manifests::{Entry, Manifests},
    offsets::{DROPPED_BEFORE, Offsets},
    read::Reader,
    reshape::{Route, by_name},
    resume::Resumed,
    rewrite::command::NUMBERS_CHECKED,
    stored_rows::Locator,
};

pub(crate) async fn run(command: &options::Table, target: &Arc<Target>) -> Result<()> {
    let (TableAction::Sync(options::TableSync { place, .. })
    | TableAction::Rewrite(options::TableRewrite { place, .. })
    | TableAction::List { place }
    | TableAction::Resume { change: options::TableChange { place, .. }, .. }
    | TableAction::Prune { change: options::TableChange { place, .. }, .. }
    | TableAction::Dismiss(options::TableChange { place, .. })
    | TableAction::Delete(options::TableChange { place, .. })) = &command.action;
    let timeout = matches!(command.action, TableAction::List { .. }).then_some(target.options.retry_for);
    let Some(catalog) = open(place, timeout).await? else {
        bail!(Usage("specify the location of the tables with --warehouse DIRECTORY or --catalog FILE".to_owned()));
    };
    let (is_json, tables) = (command.shared.output.is_json(), (&*catalog, place.namespace.as_str()));
    let consent = |change: &options::TableChange| list::Consent { yes: change.yes, dry_run: change.dry_run, is_json };
    let find = async |change: &options::TableChange, verb| list::find(tables.0, tables.1, &change.name, verb).await;
    match &command.action {
        TableAction::Sync(options) => sync::run(options, catalog, target, is_json).await,
        TableAction::Rewrite(options) => rewrite::command::run(options, &*catalog, target, is_json).await,
        TableAction::List { .. } => {
            let folder =
                place.warehouse.as_deref().map(|it| format!("{}/{}", it.trim_end_matches('/'), place.namespace));
            let shown = folder.unwrap_or_else(|| format!("namespace {}", place.namespace));
            list::list((tables.0, &client::escape::controls(&shown)), target, is_json).await
        }
        TableAction::Resume { change, keep_offsets } => {
            resume::run(&*catalog, &find(change, "resume").await?, *keep_offsets, target, consent(change)).await
        }
        TableAction::Prune { change, single_source } => {
            prune::prune(&*catalog, &find(change, "prune").await?, *single_source, target, consent(change)).await
        }
        TableAction::Dismiss(change) => {
            prune::dismiss(&*catalog, &find(change, "change").await?, consent(change)).await
        }
        TableAction::Delete(change) => list::delete(tables, &change.name, target, consent(change)).await,
    }
}

/// The catalog that the options name, if they name one. With a `timeout`, a silent store fails after that time.
pub(crate) async fn open(place: &Place, timeout: Option<Duration>) -> Result<Option<Arc<dyn Catalog>>, TableError> {
    // The second try waits three times as long as the first.
    let within = |time: Duration| Timeouts { silence: time / 4, tries: 2, ..Timeouts::default() };
    let timeouts = timeout.map_or_else(Timeouts::default, within);
    Ok(match (&place.warehouse, &place.catalog) {
        (Some(warehouse), _) => {
            let stores = store::Stores::new(store::environment(), timeouts);
            let url = stores.url_of(warehouse)?;
            Some(Arc::new(warehouse::Warehouse::new(Arc::new(stores), format!("{url}/{}", place.namespace))))
        }
        (None, Some(file)) => Some(Arc::new(rest::Rest::connect(file, &place.namespace, timeouts).await?)),
        (None, None) => None,
    })
}

/// In milliseconds.
fn now() -> i64 {
    client::instant::now().0
}

fn random() -> Result<u64, TableError> {
    getrandom::u64().map_err(|error| std::io::Error::other(format!("cannot generate random bytes: {error}")).into())
}
