//! `milena table resume`: continues a table with a topic that was deleted and re-created.
//!
//! Each topic that feeds a table is one *generation*, counted from 0. Offsets restart with each generation, so the rows
//! of a partition are ordered by (`kafka_generation`, `kafka_offset`). Only a resumed table has that column, and null
//! means 0. [`Offsets::generation`] is the generation of the rows that are appended next.
//!
//! Resuming is an ordinary commit that changes the offsets. It therefore invalidates any append that is in flight, and
//! a rollback undoes it.

use std::io::{self, Write as _};

use anyhow::{Result, bail};
use client::{Cluster, cluster::Topic, escape};
use serde_json::json;
use tools_common::{human, target::Target};

use super::{
    Catalog, Columns, Manifests, Offsets, Table, TableError, cluster,
    commit::{Base, Change},
    list::{self, Consent},
    name_of,
};
use crate::sql;

/// How often the commit is planned again after a writer has changed the table.
const ATTEMPTS_MAX: usize = 20;

/// The columns and offsets of a table after resuming it.
#[derive(Debug)]
pub(crate) struct Resumed {
    pub(crate) columns: Columns,
    pub(crate) offsets: Offsets,
}

impl Resumed {
    /// `None` if the table already follows this topic. Pure.
    pub(crate) fn plan(table: &Table, topic: &Topic) -> Result<Option<Self>, TableError> {
        match table.check(topic) {
            Err(TableError::Recreated { .. }) => {}
            other => return other.map(|()| None),
        }
        // Its rows from before the truncate event would stay forever.
        table.check_not_stopped()?;
        let (before, id) = (Offsets::of(&table.metadata)?, topic.id.to_string());
        if table.topic_ids(&before).any(|earlier| earlier == id) {
            return Err(TableError::Invalid(format!(
                "table '{}' was already resumed from this topic '{}' to a newer one, and going back would duplicate \
                 rows; check that you are connected to the right cluster",
                table.name, topic.name
            )));
        }
        let offsets = before.next_generation(id);
        assert_eq!(offsets.generation(), before.generation() + 1);
        Ok(Some(Self { columns: Columns::of(&table.metadata)?.with_generation()?, offsets }))
    }
}

/// Resumes the table with this topic, unless another process does so first.
pub(super) async fn commit(
    catalog: &dyn Catalog,
    planned: &Table,
    topic: &Topic,
    cluster_id: &str,
) -> Result<(), TableError> {
    let (manifests, generation) = (Manifests::default(), Offsets::of(&planned.metadata)?.generation());
    for _ in 0..ATTEMPTS_MAX {
        let table = catalog.load(&planned.name).await?;
        let table = table.filter(|table| table.metadata.uuid() == planned.metadata.uuid()).ok_or(TableError::Gone)?;
        let Some(Resumed { columns, offsets }) = Resumed::plan(&table, topic)? else {
            return catalog.publish(&table).await;
        };
        // The other process may have seen a newer topic than this one.
        if offsets.generation() != generation + 1 {
            let why = "the table was resumed or rolled back by another process; run the command again";
            return Err(TableError::Invalid(why.to_owned()));
        }
        let properties = vec![cluster::property(topic, cluster_id)];
        let change = Change { columns: Some(columns), offsets: Some(offsets), properties, ..Change::default() };
        if let Some(table) = change.commit(Base { catalog, manifests: &manifests, table: &table }).await? {
            return catalog.publish(&table).await;
        }
    }
    Err(TableError::Invalid("other writers keep changing the table; stop them and run the command again".to_owned()))
}

/// The topic, and the ID of its cluster.
async fn current_topic(target: &Target, name: &str) -> Result<(Topic, String)> {
    let cluster = Cluster::connect(target.options.clone().with_failover()).await?;
    match sql::topic(&cluster, name).await? {
        Some(topic) => Ok((topic, sql::cluster_id(&cluster).await?)),
        None => bail!("topic '{name}' does not exist; create it before resuming its table"),
    }
}

pub(super) async fn run(
    catalog: &dyn Catalog,
    namespace: &str,
    typed: &str,
    target: &Target,
    consent: Consent,
) -> Result<()> {
    let name = name_of(typed);
    let table = if name.is_empty() { None } else { catalog.load(&name).await? };
    let Some(table) = table else {
        bail!("table '{name}' does not exist in namespace {namespace}{}", list::keyed_hint(catalog, typed).await)
    };
    let (topic, cluster_id) = match table.topic() {
        None => bail!("cannot resume table '{name}': it was not created by Milena"),
        Some(topic) if typed != name && typed != topic => {
            bail!("table '{name}' belongs to topic '{topic}', not to '{typed}'")
        }
        Some(topic) => current_topic(target, topic).await?,
    };
    let is_needed = Resumed::plan(&table, &topic)?.is_some();
    let generation = Offsets::of(&table.metadata)?.generation() + i32::from(is_needed);
    let mut described = json!({});
    list::describe(&table, &mut described).await?;
    if is_needed && !consent.is_json {
        let rows = described["rows"].as_i64().map_or("rows".to_owned(), |rows| human::counted(rows, "row"));
        let caveat = match table.mode()?.is_keyed() {
            true => "An old row stays until its key is written to the same partition of the new topic.",
            false => "If the new topic has copies of old records, the table will have them twice.",
        };
        writeln!(
            io::stdout(),
            "Table {name} keeps its {rows} and continues at the start of the new topic {}. New rows have \
             kafka_generation {generation} and count as newer. {caveat}",
            topic.name
        )?;
        if table.cluster_id().is_some_and(|own| own != cluster_id) {
            writeln!(io::stdout(), "The table belongs to another cluster, which can no longer use it afterward.")?;
        }
    }
    let is_done = is_needed && consent.is_given("Resume the table?")?;
    if is_done {
        // The prompt may have been open for a long time.
        if current_topic(target, &topic.name).await?.0.id != topic.id {
            bail!("no changes were made: topic '{}' was re-created again", topic.name);
        }
        commit(catalog, &table, &topic, &cluster_id).await?;
    }
    let output = if consent.is_json {
        json!({
            "name": name,
            "topic": topic.name,
            "location": table.location(),
            "rows": described["rows"],
            "generation": generation,
            "needed": is_needed,
            "done": is_done,
        })
        .to_string()
    } else if is_done {
        format!("Resumed table {name}.")
    } else if is_needed {
        "No changes were made.".to_owned()
    } else {
        format!("Table {name} already follows topic {}. No changes were made.", topic.name)
    };
    Ok(writeln!(io::stdout(), "{}", escape::controls(&output))?)
}
