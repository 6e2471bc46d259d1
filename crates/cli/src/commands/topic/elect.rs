//! `milena topic elect`: elects the leaders of partitions.

use anyhow::{Result, bail};
use clap::Args;
use client::{Admin, admin::ElectionType};
use protocol::types::Offset;
use tools::topic::elect::{ElectPlan, Election, Loss, Outcome};

use crate::{
    ask::Consent,
    commands::strs,
    context::{Out, until_stopped},
    failure::Listed,
    terminal::note,
    text::{self, Table},
};

/// How many partitions to name that got no new leader. JSON has all of them.
const NAMED_MAX: usize = 10;

/// Run a preferred or unclean leader election
///
/// Without --unclean, each partition's first replica becomes the leader if it is in sync. No records are deleted, so
/// the command does not prompt. It warns if that replica has corrupt or missing records; use --dry-run to check first.
///
/// With --unclean, offline partitions get a leader that may be missing records. The command shows what would be lost
/// and prompts for confirmation. Use it only if the brokers that have those records cannot be recovered.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena topic elect
  milena topic elect orders --partition 3
  milena topic elect orders --unclean --dry-run")]
pub(super) struct Elect {
    /// The topics; defaults to all topics, including internal ones
    #[arg(value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Elect only the leader of this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', requires = "topics")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Run an unclean leader election for offline partitions, which may lose records
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub(super) async fn run(out: &mut Out, admin: &Admin, command: &Elect) -> Result<()> {
    let kind = if command.unclean { ElectionType::Unclean } else { ElectionType::Preferred };
    let names = strs(&command.topics);
    let mut plan = ElectPlan::new(admin, kind, &names, &command.partitions).await?;
    if plan.planned().next().is_none() {
        let none = if command.unclean { "a leader" } else { "its preferred leader" };
        let whole = plan.check_is_whole(admin, &names).await;
        out.print(&plan, |out, plan| match plan.elections.is_empty() && whole.is_ok() {
            true => Ok(out.line(format!("No election is needed: each partition has {none}."))?),
            false => Ok(()),
        })?;
        return conclude(&plan, whole);
    }
    plan.warnings.iter().for_each(|warning| note!("Warning: {warning}."));
    let goes_on = match kind {
        ElectionType::Unclean => {
            command.consent.is_given(out, &plan, print_losses, "Accept the loss of these records?")?
        }
        ElectionType::Preferred => !command.consent.only_shows(out, &plan, print_preferred)?,
    };
    if goes_on {
        let result = until_stopped(&mut plan, admin, drop).await;
        out.print(&plan, print_result)?;
        result?;
    }
    conclude(&plan, plan.check_is_whole(admin, &names).await)
}

/// Fails if a partition may still need an election.
fn conclude(plan: &ElectPlan, whole: Result<(), tools_common::Error>) -> Result<()> {
    let impossible = plan.elections.iter().filter_map(|election| match &election.outcome {
        Outcome::Impossible(why) => Some(format!("{}: {why}", election.partition)),
        _ => None,
    });
    let mut items = impossible.collect::<Vec<_>>();
    if items.is_empty() {
        return Ok(whole?);
    }
    let doubt = whole.err().map(|doubt| format!("{doubt}. ")).unwrap_or_default();
    let title = format!("{doubt}{} cannot get a new leader:", text::counted(items.len() as i64, "partition"));
    if items.len() > NAMED_MAX {
        let more = items.drain(NAMED_MAX..).count();
        items.push(format!("and {} more; --output json lists them all", text::count(more as i64)));
    }
    bail!(Listed { title, items })
}

fn row(election: &Election, new_leader: String) -> [String; 4] {
    let old_leader = election.old_leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
    [election.partition.topic.clone(), election.partition.partition.to_string(), old_leader, new_leader]
}

fn print_preferred(out: &mut Out, plan: &ElectPlan) -> Result<()> {
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">LEADER", ">NEW LEADER"]);
    plan.planned().for_each(|election| table.row(row(election, text::list(&election.candidates))));
    out.table(&table, 0)?;
    Ok(out.line("")?)
}

fn print_losses(out: &mut Out, plan: &ElectPlan) -> Result<()> {
    let losses = || plan.planned().filter_map(|election| Some((election, election.loss.as_ref()?)));
    let unknown = || "unknown".to_owned();
    let mut table =
        Table::new(&["TOPIC", ">PARTITION", "CANDIDATES", "WAITING FOR", ">LOSES FROM OFFSET", ">RECORDS LOST"]);
    for (Election { partition, candidates, .. }, loss) in losses() {
        table.row([
            partition.topic.clone(),
            partition.partition.to_string(),
            text::list(candidates),
            loss.awaited.as_ref().map_or_else(unknown, text::list),
            match loss.end() {
                Some((_, Offset::ZERO)) if loss.is_tiered => "remote log end".to_owned(),
                Some(_) if loss.may_keep_copies() => unknown(),
                Some((least, most)) if least == most => least.to_string(),
                Some((least, most)) => format!("{least} to {most}"),
                None => unknown(),
            },
            loss.at_least().map_or_else(unknown, |least| format!("at least {}", text::count(least))),
        ]);
    }
    out.table(&table, 0)?;
    out.line("")?;
    out.line("All records from these offsets on will be lost, including acknowledged ones. There")?;
    out.line("may be more than shown. Brokers that are down truncate their logs if they return.")?;
    out.line("If the new leader was the leader before, the loss may begin earlier.")?;
    out.line("Records that were trimmed in the meantime may reappear.")?;
    if losses().any(|(_, loss)| loss.is_tiered && loss.ends.iter().any(|end| *end != Some(Offset::ZERO))) {
        out.line("A tiered topic also loses later remote segments, unless its row shows \"remote log end\".")?;
        out.line("To keep them, see docs/guides/tiered-storage.md#unclean-leader-election")?;
    }
    out.line("A committed transaction may lose some of its records, and an aborted one may be")?;
    out.line("committed with its producer's next transaction. Stop transactional producers first,")?;
    out.line("and run `milena transaction find-hanging` before you restart them.")?;
    for (Election { partition, .. }, Loss { groups, .. }) in losses() {
        for (group, offset) in groups {
            out.line(format!(
                "Group {group} has consumed {partition} up to offset {offset} and may skip new records."
            ))?;
        }
    }
    print_unknown(out, plan)?;
    Ok(out.line("")?)
}

fn print_unknown(out: &mut Out, plan: &ElectPlan) -> Result<()> {
    for why in &plan.unknown {
        out.line(format!("Cannot determine whether other groups consumed lost records: {why}."))?;
    }
    Ok(())
}

fn print_result(out: &mut Out, plan: &ElectPlan) -> Result<()> {
    let (mut table, mut elected) = (Table::new(&["TOPIC", ">PARTITION", ">OLD LEADER", ">NEW LEADER"]), 0);
    for election in &plan.elections {
        if let Outcome::Elected(leader) = election.outcome {
            table.row(row(election, leader.map_or_else(|| "unknown".to_owned(), |id| id.to_string())));
            elected += 1;
        }
    }
    out.table(&table, 0)?;
    if elected > 0 {
        out.line("")?;
    }
    out.line(format!("Elected {}.", text::counted(elected, "leader")))?;
    for (outcome, what) in [
        (Outcome::NotNeeded, "An election was no longer needed for"),
        (Outcome::Unknown, "The election result is unknown for"),
        (Outcome::Planned, "No election was held for"),
    ] {
        let count = plan.elections.iter().filter(|election| election.outcome == outcome).count();
        if count > 0 {
            out.line(format!("{what} {}.", text::counted(count as i64, "partition")))?;
        }
    }
    for ahead in plan.elections.iter().flat_map(|election| &election.groups_ahead) {
        out.line("")?;
        let (group, partition) = (&ahead.group, &ahead.partition);
        out.line(format!("Group {group} may skip new records in {partition}. Stop its members and run:"))?;
        out.advice(format!("  `{}`", ahead.command()))?;
        if ahead.diverged.is_none() {
            out.line("The first lost offset is unknown, so this resets the group to the earliest offset.")?;
        }
    }
    print_unknown(out, plan)
}
