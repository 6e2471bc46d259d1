//! The text of `mirror create`, `list` and `describe`.

use anyhow::Result;
use tools::mirror::{Mirror, MirrorPartition, PartitionState};
use tools_common::{List, human};

use crate::{
    context::Out,
    terminal::note,
    text::{self, Table},
};

pub(super) fn print_created(out: &mut Out, mirror: &Mirror) -> Result<()> {
    let name = mirror.name();
    out.line(format!("Created mirror {name} from {}.", mirror.source()))?;
    mirror.omitted().iter().try_for_each(|line| out.line(format!("Not copied: {line}")))?;
    Ok(out.advice(match mirror.config.topics_include.is_empty() {
        true => format!(
            "It copies nothing yet. Add new topics with `milena mirror alter {name} --topics PATTERNS`, or existing ones \
             with `milena mirror start {name} --topics PATTERNS`."
        ),
        false => format!("`milena mirror describe {name}` shows its progress."),
    })?)
}

fn print_none(out: &mut Out) -> Result<()> {
    out.line("The cluster has no mirrors.")?;
    Ok(out.advice(
        "`milena mirror create NAME --source HOST:PORT --topics PATTERNS` copies topics from another cluster.",
    )?)
}

pub(super) fn print_list(out: &mut Out, mirrors: &List<Mirror>) -> Result<()> {
    if mirrors.items.is_empty() {
        return print_none(out);
    }
    let mut table = Table::new(&["MIRROR", "SOURCE", ">TOPICS", ">LAG", "PARTITIONS"]);
    for mirror in &mirrors.items {
        let lag = lag(mirror.topics.iter().any(|topic| topic.is_copying()), mirror.lag().map(text::count));
        let topics = text::count(mirror.topics.len() as i64);
        table.row([mirror.name().to_owned(), text::shortened(mirror.source(), 40), topics, lag, mirror.summary()]);
    }
    Ok(out.table(&table, 0)?)
}

fn lag(is_copying: bool, value: Option<String>) -> String {
    value.unwrap_or_else(|| if is_copying { "unknown" } else { "-" }.to_owned())
}

pub(super) fn print_all(out: &mut Out, mirrors: &List<Mirror>, shows_partitions: bool) -> Result<()> {
    if mirrors.items.is_empty() {
        return print_none(out);
    }
    for (index, mirror) in mirrors.items.iter().enumerate() {
        if index > 0 {
            out.line("")?;
        }
        print_one(out, mirror, shows_partitions)?;
    }
    Ok(())
}

fn print_one(out: &mut Out, mirror: &Mirror, shows_partitions: bool) -> Result<()> {
    let name = mirror.name();
    out.title(&format!("Mirror {name} from {}: {}", mirror.source(), mirror.config.phase.name()))?;
    for (key, value) in mirror.shown_settings() {
        out.line(format!("  {key}={}", text::shortened(value, 100)))?;
    }
    out.line("")?;
    if mirror.topics.is_empty() {
        out.line("It has no topics.")?;
    }
    out.table(&if shows_partitions { partitions(mirror) } else { topics(mirror) }, 0)?;
    let problems = mirror.problems();
    if !problems.is_empty() {
        out.line("")?;
        out.title("Not copied")?;
        problems.iter().try_for_each(|line| out.line(format!("  {line}")))?;
    }
    if mirror.partitions().any(|(_, partition)| partition.state == PartitionState::Failed && partition.is_recoverable())
    {
        out.line("")?;
        out.advice(format!(
            "`milena mirror recover {name} --dry-run` shows what has to be deleted for copying to continue."
        ))?;
    }
    let silent = mirror.syncs.iter().filter(|(_, syncs)| syncs.is_none()).map(|(id, _)| id).collect::<Vec<_>>();
    if !silent.is_empty() {
        note!("warning: no status from broker {}", human::list(silent));
    }
    Ok(())
}

fn topics(mirror: &Mirror) -> Table {
    let mut table = Table::new(&["TOPIC", "STATE", ">PARTITIONS", ">LAG", ">TIME LAG"]);
    for topic in &mirror.topics {
        table.row([
            topic.name.clone(),
            topic.state().to_string(),
            topic.partitions.len().to_string(),
            lag(topic.is_copying(), topic.lag().map(text::count)),
            lag(topic.is_copying(), topic.lag_ms().map(text::duration)),
        ]);
    }
    table
}

fn partitions(mirror: &Mirror) -> Table {
    let columns = ["TOPIC", ">PARTITION", "STATE", ">SOURCE OFFSET", ">DESTINATION OFFSET", ">LAG", ">TIME LAG"];
    let mut table = Table::new(&columns);
    for (topic, partition @ MirrorPartition { index, state, status, .. }) in mirror.partitions() {
        table.row([
            topic.name.clone(),
            index.to_string(),
            state.to_string(),
            text::or_dash(status.as_ref().and_then(|status| status.source_offset)),
            text::or_dash(status.as_ref().map(|status| status.destination_offset)),
            lag(topic.is_copying(), partition.lag().map(text::count)),
            lag(topic.is_copying(), partition.lag_ms().map(text::duration)),
        ]);
    }
    table
}
