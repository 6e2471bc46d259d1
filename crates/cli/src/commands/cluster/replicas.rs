//! `milena topic replicas`: changes which brokers hold the partitions of a topic. It is here because it moves them as
//! `balance` does.

use anyhow::Result;
use clap::Args;
use client::Admin;
use metadata::balance::Change;
use protocol::types::BrokerId;
use tools::reassignment::{ReplicasPlan, ReplicasWarning, Wanted, parse_rate};

use super::reporter::Reporter;
use crate::{
    ask::Consent,
    context::Out,
    text::{self, Table},
};

/// How many partitions a plan shows. JSON has all of them.
const SHOWN_MAX: usize = 20;

/// Change a topic's replication factor, or reassign one partition
///
/// New replicas are placed in other racks where possible, and only on brokers that are online, are not cordoned and
/// have enough free disk space. Clients can keep producing and consuming. This also works for internal topics.
///
/// The command shows its plan and prompts for confirmation. You can interrupt it safely: reassignments in progress
/// continue, and the next run does the rest.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena topic replicas orders --replication-factor 3
  milena topic replicas __consumer_offsets -r 3 --max 200MB --yes
  milena topic replicas orders --partition 0 --brokers 3,1,2")]
#[command(group = clap::ArgGroup::new("wanted").required(true).args(["replication_factor", "brokers"]))]
pub(crate) struct ChangeReplicas {
    /// The topic name
    topic: String,
    /// The new replication factor
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// The partition that --brokers applies to
    #[arg(short, long, value_name = "N", requires = "brokers", conflicts_with = "replication_factor")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The partition's new replicas; the first broker becomes the leader
    #[arg(long, value_name = "ID,ID,…", value_delimiter = ',', requires = "partition")]
    brokers: Vec<i32>,
    /// Remove a broker that is down even if a repair is waiting for it; records that only it has are lost
    #[arg(long, requires = "brokers", conflicts_with = "replication_factor")]
    force: bool,
    /// The replication throttle in bytes per second per broker, such as 100MB; it stays in effect and also applies to
    /// other runs
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    max: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub(crate) async fn run(out: &mut Out, admin: &Admin, options: &ChangeReplicas) -> Result<()> {
    let brokers = options.brokers.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let wanted = match options.partition {
        Some(partition) => Wanted::Brokers { partition, brokers: &brokers, force: options.force },
        None => Wanted::Factor(options.replication_factor.map_or(1, usize::from)),
    };
    let reporter = Reporter::new(out);
    let mut plan = ReplicasPlan::new(admin, &options.topic, wanted, options.max, &reporter).await?;
    if plan.is_empty() {
        return out.print(&plan, |out, plan| Ok(out.line(format!("{} already has these replicas.", plan.topic))?));
    }
    if !options.consent.is_given(out, &plan, print_plan, "Execute the plan?")? {
        return Ok(());
    }
    if options.consent.is_interactive() {
        plan.verify(admin).await?;
    }
    let result = reporter.apply(admin, &mut plan).await;
    out.print_outcome(&plan, result, |out, took| {
        if let Some((name, id)) = plan.election.as_ref().filter(|_| plan.moves.changes.is_empty()) {
            return Ok(out.line(format!("Broker {id} is now the leader of {name}."))?);
        }
        let partitions = text::counted(plan.moves.changes.len() as i64, "partition");
        let took = text::duration(took.as_millis() as u64);
        Ok(out.line(format!("Reassigned {partitions} of {} in {took}.", plan.topic))?)
    })
}

fn print_plan(out: &mut Out, plan @ ReplicasPlan { moves, election, warnings, .. }: &ReplicasPlan) -> Result<()> {
    if let Some((name, id)) = election.as_ref().filter(|_| moves.changes.is_empty()) {
        out.line(format!("{name} already has these replicas. The plan makes broker {id} its leader."))?;
        return print_warnings(out, warnings);
    }
    let mut table = Table::new(&[">PARTITION", "REPLICAS", "NEW REPLICAS", ">SIZE"]);
    for (name, Change { from, to, bytes }) in moves.changes.iter().take(SHOWN_MAX) {
        table.row([name.partition.to_string(), text::list(from), text::list(to), text::size(*bytes as i64)]);
    }
    out.table(&table, 0)?;
    if moves.changes.len() > SHOWN_MAX {
        let more = text::count((moves.changes.len() - SHOWN_MAX) as i64);
        out.line(format!("and {more} more; --dry-run --output json lists them all"))?;
    }
    out.line("")?;
    if let Some(estimate) = plan.estimate() {
        out.line(format!("The plan {estimate}."))?;
    }
    let deleted = moves.changes.values().map(|change| change.from.iter().filter(|id| !change.to.contains(id)).count());
    let deleted = deleted.sum::<usize>();
    if deleted > 0 {
        out.line(format!("The plan deletes {}.", text::counted(deleted as i64, "replica")))?;
    }
    let led = moves.changes.values().filter(|change| change.from[0] != change.to[0]).count();
    if led > 0 {
        out.line(format!("The plan changes the preferred leader of {}.", text::counted(led as i64, "partition")))?;
    }
    if let Some((_, id)) = election {
        out.line(format!("Broker {id} becomes the leader."))?;
    }
    print_warnings(out, warnings)
}

fn print_warnings(out: &mut Out, warnings: &[ReplicasWarning]) -> Result<()> {
    Ok(warnings.iter().try_for_each(|warning| out.line(format!("Warning: {warning}.")))?)
}
