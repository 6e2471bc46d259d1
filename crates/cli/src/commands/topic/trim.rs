//! `milena topic trim`: deletes the first records of partitions.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use client::Admin;
use protocol::types::{BrokerId, Offset, Timestamp};
use tools::topic::trim::{Before, Cut, PartitionsLeft, TrimPlan};
use tools_common::ErrorKind;

use crate::{
    ask::Consent,
    context::{Out, until_stopped},
    instant,
    terminal::note,
    text::{self, Table},
};

/// About how many characters a list of partitions takes.
const NAMED_LEN: usize = 60;
/// How many partitions the plan shows. JSON has all of them.
const ROWS_MAX: usize = 100;
/// The least time between two lines of progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

/// Delete the oldest records of a topic; this cannot be undone
///
/// The command shows how many records it will delete and which groups have not consumed them, and prompts for
/// confirmation. Records produced in the meantime are kept. The count includes transaction markers and offsets removed
/// by compaction.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena topic trim orders --before 2026-11-25T08:00:00Z
  milena topic trim orders --partition 3 --before-offset 1200
  milena topic trim orders --all --yes")]
pub(super) struct Trim {
    /// The topic name
    topic: String,
    #[command(flatten)]
    which: Which,
    /// Trim only this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Which {
    /// Delete the records before this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<i64>,
    /// Delete the records before the first one with a timestamp at or after this time
    #[arg(long, value_name = "TIME", value_parser = instant::parse, allow_hyphen_values = true)]
    before: Option<Timestamp>,
    /// Delete all records
    #[arg(long)]
    all: bool,
}

/// Runs the command.
pub(super) async fn run(out: &mut Out, admin: &Admin, command: &Trim) -> Result<()> {
    let before = match command.which {
        Which { before_offset: Some(offset), .. } => Before::Offset(Offset(offset)),
        Which { before: Some(time), .. } => Before::Time(time),
        _ => Before::End,
    };
    // Before the plan, because the refusal of a compacted topic says how to get around it.
    if command.topic == registry::TOPIC {
        note!(
            "warning: {} belongs to the schema registry; if its records are deleted, {}",
            command.topic,
            tools::topic::SCHEMAS_LOST
        );
    }
    let is_json = out.is_json();
    let mut plan = TrimPlan::new(admin, &command.topic, &command.partitions, before).await.inspect_err(|error| {
        if !is_json && !matches!(error.kind(), ErrorKind::Guard | ErrorKind::Denied) {
            note!("Nothing was deleted.");
        }
    })?;
    if plan.records() == 0 {
        return out
            .print(&plan, |out, plan| Ok(out.line(format!("{} has no matching records to delete.", plan.topic))?));
    }
    if !command.consent.is_given(out, &plan, |out, plan| print_plan(out, plan, before), "Delete them?")? {
        return Ok(());
    }
    let mut told = Instant::now();
    let progress = |PartitionsLeft(left)| {
        if told.elapsed() >= PROGRESS_PAUSE {
            note!("Trimming: {} left.", text::counted(left as i64, "partition"));
            told = Instant::now();
        }
    };
    let named = plan.absent.clone();
    let result = until_stopped(&mut plan, admin, progress).await;
    plan.look_for_absent(admin).await;
    out.print(&plan, |out, plan| print_result(out, plan).and_then(|()| print_absent(out, plan, &named)))?;
    result
}

fn print_plan(out: &mut Out, plan: &TrimPlan, before: Before) -> Result<()> {
    let mut table = Table::new(&[">PARTITION", ">START", ">NEW START", ">END", ">TO DELETE"]);
    let mut cuts = plan.cuts.iter().filter(|cut| cut.records() > 0);
    for cut @ Cut { partition, start, new_start, end, .. } in cuts.by_ref().take(ROWS_MAX) {
        let index = partition.partition.to_string();
        table.row([index, start.to_string(), new_start.to_string(), end.to_string(), text::count(cut.records())]);
    }
    out.table(&table, 0)?;
    if let more @ 1.. = cuts.count() {
        out.line(format!("and {} more; --dry-run --output json lists them all", text::count(more as i64)))?;
    }
    out.line("")?;
    let from =
        if let Before::Time(time) = before { format!(" older than {}", instant::show(time)) } else { String::new() };
    out.line(format!(
        "This permanently deletes up to {} in {}{from}.",
        text::counted(plan.records(), "record"),
        plan.topic
    ))?;
    if plan.is_compacted {
        out.line("The topic is compacted, so a key without a later record loses its last value.")?;
    }
    let is_left = |cut: &Cut| cut.records() > 0 && cut.new_start < cut.end;
    out.line(match plan.cuts.iter().any(is_left) {
        true => "Only segments with no remaining records are removed, so this may not free disk space.",
        false => "A segment that receives a new record in the meantime stays on disk.",
    })?;
    out.line("Disk space is freed after log.retention.check.interval.ms and file.delete.delay.ms,")?;
    out.line("by default within 6 minutes. On a nearly full disk, Milena frees it sooner.")?;
    if plan.is_tiered {
        out.line("A remote segment is kept until all of its records are deleted. Its deleted records")?;
        out.line("reappear after a restore, or if a partition loses all of its disks.")?;
    }
    if let Some(warning) = plan.transaction_warning() {
        out.line(warning)?;
    }
    print_absent(out, plan, &[])?;
    for (group, records) in &plan.unread {
        out.line(format!("Group {group} has not consumed {} of them.", text::count(*records)))?;
    }
    for why in &plan.unknown {
        out.line(format!("Cannot determine whether all other groups have consumed them: {why}."))?;
    }
    if plan.unread.is_empty() && plan.unknown.is_empty() {
        out.line("No group is waiting to consume them.")?;
    }
    Ok(())
}

/// Names the brokers that may miss the trim, apart from those that are `named` already.
fn print_absent(out: &mut Out, plan: &TrimPlan, named: &[BrokerId]) -> Result<()> {
    for id in plan.absent.iter().filter(|id| !named.contains(id)) {
        out.line(format!(
            "Broker {id} is not in sync. Until it is, a trim may time out, and records may reappear if it leads."
        ))?;
    }
    Ok(())
}

fn print_result(out: &mut Out, plan: &TrimPlan) -> Result<()> {
    let cuts = |is_deleted| plan.cuts.iter().filter(move |cut| cut.records() > 0 && cut.is_deleted == is_deleted);
    let partitions = |is_deleted| {
        let indexes = cuts(is_deleted).map(|cut| cut.partition.partition).collect::<Vec<_>>();
        let s = if indexes.len() == 1 { "" } else { "s" };
        (!indexes.is_empty()).then(|| format!("partition{s} {}", text::first_ranges(&indexes, NAMED_LEN)))
    };
    if let Some(partitions) = partitions(Some(true)) {
        let records = text::counted(cuts(Some(true)).map(Cut::records).sum(), "record");
        out.line(format!("Deleted up to {records} in {partitions} of {}.", plan.topic))?;
    }
    if let Some(partitions) = partitions(None) {
        out.line(format!("The records in {partitions} may or may not have been deleted."))?;
    }
    if let Some(partitions) = partitions(Some(false)) {
        out.line(format!("Nothing was deleted in {partitions}."))?;
    }
    if cuts(None).next().is_some() || cuts(Some(true)).next().and(cuts(Some(false)).next()).is_some() {
        out.line("Run the command with --dry-run to see what is left.")?;
    }
    Ok(())
}
