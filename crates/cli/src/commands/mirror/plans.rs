//! The text of the plans of `milena mirror`, and of their outcomes.

use anyhow::Result;
use tools::mirror::{
    recover::{Cut, RecoverPlan},
    settings::DeletePlan,
    start::StartPlan,
    stop::{StopPlan, StopPoint},
};
use tools_common::human;

use crate::{
    context::Out,
    text::{self, Table},
};

/// How many rows a plan shows. JSON has all of them.
const ROWS_MAX: usize = 100;

fn print_rows(out: &mut Out, columns: &[&str], mut rows: impl Iterator<Item = Vec<String>>) -> Result<()> {
    let mut table = Table::new(columns);
    rows.by_ref().take(ROWS_MAX).for_each(|row| table.row(row));
    out.table(&table, 0)?;
    if let more @ 1.. = rows.count() {
        out.line(format!("and {} more; --dry-run --output json lists them all", text::count(more as i64)))?;
    }
    Ok(())
}

fn topics(names: &[&String]) -> String {
    match names {
        [] => "no topics".to_owned(),
        _ => format!("{} ({})", text::counted(names.len() as i64, "topic"), human::abridged(names)),
    }
}

pub(super) fn print_start(out: &mut Out, plan: &StartPlan) -> Result<()> {
    out.line(format!(
        "This makes {} read-only, so producers get errors.",
        topics(&plan.topics.iter().collect::<Vec<_>>())
    ))?;
    if !plan.orphans.is_empty() {
        out.line(format!(
            "It leaves out {}, which the source did not have.",
            topics(&plan.orphans.iter().collect::<Vec<_>>())
        ))?;
    }
    out.line(format!("Once the logs match, records, configs and deletions are copied from {}.", plan.source))?;
    Ok(out.line(format!("New topics there are copied if they match {}", plan.include))?)
}

pub(super) fn print_started(out: &mut Out, plan: &StartPlan) -> Result<()> {
    print_not_at_source(out, &plan.mirror, &plan.not_at_source)?;
    if !plan.unchecked.is_empty() {
        let topics = topics(&plan.unchecked.iter().collect::<Vec<_>>());
        out.line(format!("The source has not confirmed yet that it has {topics}."))?;
    }
    let mirror = &plan.mirror;
    Ok(out.advice(format!("The topics are read-only. `milena mirror describe {mirror}` shows their progress."))?)
}

fn print_not_at_source(out: &mut Out, mirror: &str, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let topics = topics(&names.iter().collect::<Vec<_>>());
    out.line(format!("The source lacks {topics}. These records exist only here, and no cluster accepts new ones."))?;
    Ok(out.advice(format!(
        "If a topic is still in use, make it writable here with `milena mirror stop {mirror} --topics NAME`."
    ))?)
}

pub(super) fn print_stop(out: &mut Out, plan: &StopPlan) -> Result<()> {
    let topics = topics(&plan.topics.iter().collect::<Vec<_>>());
    if plan.is_forced {
        let is_affected = |point: &&StopPoint| point.lag != Some(0) || point.open_transactions != Some(0);
        let rows = plan.points.iter().filter(is_affected).map(|point| {
            let [lag, open] = [point.lag, point.open_transactions.map(|count| count as i64)]
                .map(|count| count.map_or("unknown".to_owned(), text::count));
            vec![point.partition.to_string(), lag, open]
        });
        print_rows(out, &["PARTITION", ">LAST KNOWN LAG", ">TRANSACTIONS TO ABORT"], rows)?;
        out.line(format!("This makes {topics} writable now, without the source."))?;
        let lag = text::total(plan.points.iter().map(|point| point.lag), text::count, "unknown");
        let age = plan.points.iter().filter_map(|point| point.lag.and(point.lag_age_ms)).max();
        let age = age.map(|ms| format!(", {} ago", text::duration(ms))).unwrap_or_default();
        out.line(format!(
            "The last known lag was {lag}{age}. Anything written at the source since then is missing too."
        ))?;
        out.line("A transaction over several partitions may be committed in some and aborted in others.")?;
        out.line("Groups resume at older offsets, so even exactly-once jobs can repeat input.")?;
    } else {
        out.line(format!("This makes {topics} writable, once everything has been copied."))?;
    }
    if plan.ends_mirror {
        out.line("New topics and ACLs are no longer copied.")?;
    }
    print_not_copied(out, plan.not_copied.iter())
}

fn print_not_copied<'a>(out: &mut Out, mut lines: impl Iterator<Item = &'a String>) -> Result<()> {
    Ok(lines.try_for_each(|line| out.line(format!("Not copied: {line}")))?)
}

/// `shown` are the omissions that the plan has listed.
pub(super) fn print_stopped(out: &mut Out, plan: &StopPlan, shown: &[String]) -> Result<()> {
    out.line(match plan.topics.len() {
        0 if plan.ends_mirror => "Stopped the mirror. It had no read-only topics.".to_owned(),
        0 => "The topics had already stopped. The mirror has released their names.".to_owned(),
        count => format!("Stopped mirroring {}. Clients can now write here.", text::counted(count as i64, "topic")),
    })?;
    // The list may have grown while a planned stop was waiting.
    print_not_copied(out, plan.not_copied.iter().filter(|line| !plan.is_forced && !shown.contains(line)))
}

pub(super) fn print_recover(out: &mut Out, plan: &RecoverPlan) -> Result<()> {
    let rows = plan.cuts.iter().map(|Cut { partition, from, end, .. }| {
        vec![partition.to_string(), from.to_string(), end.to_string(), text::count(end.0 - from.0)]
    });
    print_rows(out, &["PARTITION", ">DIVERGED AT", ">END", ">TO DELETE"], rows)?;
    if let Some(Cut { partition, from, .. }) = plan.cuts.first() {
        let records = text::counted(plan.cuts.iter().map(|cut| cut.end.0 - cut.from.0).sum(), "record");
        out.line(format!("This permanently deletes up to {records} that the source does not have."))?;
        out.advice(format!(
            "Save them first, for example with `milena consume {} --partition {} --offset {from} --output json`.",
            partition.topic, partition.partition
        ))?;
    }
    for recopy in &plan.recopies {
        out.line(format!("Topic {} is deleted and copied again, because {}.", recopy.topic, recopy.reason))?;
        for (partition, from) in recopy.diverged.iter().take(ROWS_MAX) {
            let command =
                format!("milena consume {} --partition {partition} --offset {from} --output json", recopy.topic);
            out.advice(format!("  Save what the source does not have with `{command}`."))?;
        }
    }
    for group in &plan.groups {
        let partitions = text::counted(group.offsets.len() as i64, "partition");
        out.line(format!("The offsets of group {} are lowered in {partitions}.", group.id))?;
    }
    print_not_at_source(out, &plan.mirror, &plan.not_at_source)
}

pub(super) fn print_recovered(out: &mut Out, plan: &RecoverPlan) -> Result<()> {
    if plan.is_empty() {
        out.line("No partition has diverged from the source.")?;
        print_not_at_source(out, &plan.mirror, &plan.not_at_source)?;
    }
    if !plan.cuts.is_empty() {
        out.line(format!("Truncated {}.", text::counted(plan.cuts.len() as i64, "partition")))?;
    }
    if !plan.recopies.is_empty() {
        out.line(format!("Copying {} again.", text::counted(plan.recopies.len() as i64, "topic")))?;
    }
    Ok(plan.remaining.iter().try_for_each(|line| out.line(format!("Still failed: {line}")))?)
}

pub(super) fn print_delete(out: &mut Out, plan: &DeletePlan) -> Result<()> {
    let mirror = &plan.mirror;
    out.line(format!("This deletes mirror {} from {}, with its credentials.", mirror.name(), mirror.source()))?;
    let kept = mirror.topics.iter().map(|topic| &topic.name).collect::<Vec<_>>();
    Ok(out.line(format!("It keeps {}.", topics(&kept)))?)
}
