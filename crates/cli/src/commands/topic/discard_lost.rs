//! `milena topic discard-lost`: gives up offsets of which no intact copy is left.

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::Args;
use client::Admin;
use health::Part;
use tools::topic::discard_lost::{DiscardPlan, ReplicasLeft};
use tools_common::human;

use crate::{
    ask::Consent,
    context::{Out, until_stopped},
    terminal::note,
    text::{self, Table},
};

/// The least time between two lines of progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(5);

/// Discard offsets that have no intact copy left; this cannot be undone
///
/// Brokers repair corrupt and missing records from other replicas and remote storage. If no copy is left, consumers get
/// an error at those offsets until you discard them. All other records are kept. The command shows the exact offsets
/// and prompts for confirmation. It fails while a repair is still possible, for example if a replica is down.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena topic discard-lost orders --dry-run
  milena topic discard-lost orders --partition 3")]
pub(super) struct DiscardLost {
    /// The topic name
    topic: String,
    /// Discard offsets only in this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Discard even if that may commit transactions that were aborted at these offsets
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub(super) async fn run(out: &mut Out, admin: &Admin, command: &DiscardLost) -> Result<()> {
    let mut plan = DiscardPlan::new(admin, &command.topic, &command.partitions, command.force).await?;
    if plan.losses.is_empty() {
        return out.print(&plan, |out, plan| {
            out.line(format!("No broker reports lost offsets in {}.", plan.topic))?;
            print_unverified(out, plan)
        });
    }
    if !command.consent.is_given(out, &plan, print_plan, "Discard them?")? {
        return Ok(());
    }
    let mut told = Instant::now();
    let progress = |ReplicasLeft(left)| {
        if told.elapsed() >= PROGRESS_PAUSE {
            note!("Discarding: {} left.", text::counted(left as i64, "replica"));
            told = Instant::now();
        }
    };
    let result = until_stopped(&mut plan, admin, progress).await;
    out.print(&plan, print_result)?;
    result
}

fn print_plan(out: &mut Out, plan: &DiscardPlan) -> Result<()> {
    let mut table = Table::new(&[">PARTITION", "BROKERS", "LOST OFFSETS"]);
    for alike in plan.losses.chunk_by(|a, b| (&a.partition, &a.offsets) == (&b.partition, &b.offsets)) {
        let brokers = text::list(alike.iter().map(|loss| loss.broker));
        table.row([alike[0].partition.partition.to_string(), brokers, human::offset_ranges(&alike[0].offsets)]);
    }
    out.table(&table, 0)?;
    out.line("")?;
    let count = text::counted(plan.offset_count(), "offset");
    out.line(format!("This permanently discards {count} in {}, which consumers will skip.", plan.topic))?;
    out.line("If you have a backup of these segments, restore it instead.")?;
    if plan.has_more {
        out.line("More offsets are lost than the brokers can list, so another run will be required.")?;
    }
    print_unverified(out, plan)?;
    for warning in &plan.warnings {
        text::wrap(&format!("Warning: {warning}."), 80).iter().try_for_each(|line| out.line(line))?;
    }
    Ok(())
}

fn print_unverified(out: &mut Out, plan: &DiscardPlan) -> Result<()> {
    if !plan.unverified.is_empty() {
        out.line(format!("Could not check all replicas on {}.", Part::from(&plan.unverified)))?;
    }
    Ok(())
}

fn print_result(out: &mut Out, plan: &DiscardPlan) -> Result<()> {
    for alike in plan.losses.chunk_by(|a, b| (&a.partition, a.is_discarded) == (&b.partition, b.is_discarded)) {
        let (name, brokers) = (&alike[0].partition, Part::Brokers(alike.iter().map(|loss| loss.broker).collect()));
        out.line(match alike[0].is_discarded {
            Some(true) => format!("Discarded the lost offsets of {name} on {brokers}."),
            Some(false) => format!("Nothing was discarded in {name} on {brokers}."),
            None => format!("The lost offsets of {name} may or may not have been discarded on {brokers}."),
        })?;
    }
    Ok(())
}
