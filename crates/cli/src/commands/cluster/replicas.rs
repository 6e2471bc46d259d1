//! `milena topic replicas`: changes which brokers hold the partitions of a topic. It is here because it moves them as
//! `balance` does.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use client::Admin;
use metadata::balance::Change;
use protocol::{sorted::SortedSet, types::BrokerId};
use tools::topic::replicas::{ReplicasPlan, Wanted};

use super::{
    limit::{self, Limit},
    moves::{self, Goal, Moves},
    survey::Survey,
    written::{Written, warn_of_busy},
};
use crate::{
    ask::Consent,
    context::Out,
    text::{self, Table},
};

/// How many partitions a plan shows. JSON has all of them.
const SHOWN_MAX: usize = 20;

/// Change the replication factor of a topic, or the brokers of one partition
///
/// New replicas go to other racks where possible, and only to brokers that are up, not drained, and have room. Clients
/// keep writing and reading. This also works for internal topics.
///
/// The command shows its plan and asks. You can interrupt it at any time: what is being copied goes on, and the next
/// run does the rest.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena topic replicas orders --replication-factor 3
  milena topic replicas __consumer_offsets -r 3 --max 200MB --yes
  milena topic replicas orders --partition 0 --brokers 3,1,2")]
#[command(group = clap::ArgGroup::new("wanted").required(true).args(["replication_factor", "brokers"]))]
pub(crate) struct ChangeReplicas {
    /// The name of the topic
    topic: String,
    /// The new number of replicas of each partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// The partition that --brokers is for
    #[arg(short, long, value_name = "N", requires = "brokers", conflicts_with = "replication_factor")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The brokers of that partition; the first one becomes its leader
    #[arg(long, value_name = "ID,ID,…", value_delimiter = ',', requires = "partition")]
    brokers: Vec<i32>,
    /// How many bytes per second each broker may send and receive for this, such as 100MB; it stays in force, also for
    /// runs in other terminals
    #[arg(long, value_name = "RATE", value_parser = limit::parse_rate)]
    max: Option<u64>,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub(crate) async fn run(out: &mut Out, admin: &Admin, options: &ChangeReplicas) -> Result<()> {
    let brokers = options.brokers.iter().copied().map(BrokerId).collect::<Vec<_>>();
    let wanted = match options.partition {
        Some(partition) => Wanted::Brokers { partition, brokers: &brokers },
        None => Wanted::Factor(options.replication_factor.map_or(1, usize::from)),
    };
    let mut survey = Survey::take(admin, &[]).await?;
    survey.let_unhealthy_ones_move();
    let plan = ReplicasPlan::new(admin, &survey.cluster, &options.topic, wanted).await;
    let mut plan = plan.inspect_err(|_| survey.name_down())?;
    survey.warn_of_down(&SortedSet::new(), Some(&plan.plan));
    if plan.plan.changes.is_empty() && plan.election.is_none() {
        return out.print(&plan, |out, plan| Ok(out.line(format!("{} has these replicas already.", plan.topic))?));
    }
    let written = Written::take(admin, &survey).await?;
    written.add_to(&mut survey.cluster);
    let limit = Limit::of_brokers(admin, options.max).await?.for_plan(&plan.plan)?;
    warn_of_busy(&plan.plan, &survey.cluster, limit.rate);
    let cost = moves::cost_of_planned(&plan.plan, &survey.cluster, limit.rate);
    if !options.consent.is_given(out, &plan, |out, plan| print_plan(out, plan, &cost), "Carry it out?")? {
        return Ok(());
    }
    plan.is_applied = true;
    let result = async {
        let mut took = Duration::ZERO;
        if !plan.plan.changes.is_empty() {
            let moves = Moves::begin(admin, &survey, written, &limit, Goal::Planned(&plan.plan), &out.program).await?;
            took = moves.finish().await?.took;
        }
        plan.elect(admin).await?;
        anyhow::Ok(took)
    };
    let result = result.await;
    out.print_outcome(&plan, result, |out, took| {
        if let Some((name, id)) = plan.election.as_ref().filter(|_| plan.plan.changes.is_empty()) {
            return Ok(out.line(format!("Broker {id} leads {name} now."))?);
        }
        let partitions = text::counted(plan.plan.changes.len() as i64, "partition");
        let took = text::duration(took.as_millis() as u64);
        Ok(out.line(format!("Changed the replicas of {partitions} of {} in {took}.", plan.topic))?)
    })
}

fn print_plan(out: &mut Out, ReplicasPlan { plan, election, warnings, .. }: &ReplicasPlan, cost: &str) -> Result<()> {
    if let Some((name, id)) = election.as_ref().filter(|_| plan.changes.is_empty()) {
        out.line(format!("{name} has these replicas already. The plan makes broker {id} its leader."))?;
        return print_warnings(out, warnings);
    }
    let mut table = Table::new(&[">PARTITION", "REPLICAS", "NEW REPLICAS", ">SIZE"]);
    for (name, Change { from, to, bytes }) in plan.changes.iter().take(SHOWN_MAX) {
        table.row([name.partition.to_string(), text::list(from), text::list(to), text::size(*bytes as i64)]);
    }
    out.table(&table, 0)?;
    if plan.changes.len() > SHOWN_MAX {
        let more = text::count((plan.changes.len() - SHOWN_MAX) as i64);
        out.line(format!("and {more} more; --dry-run --output json shows all"))?;
    }
    out.line("")?;
    if plan.copies() > 0 {
        out.line(format!("The plan {cost}."))?;
    }
    let deleted = plan.changes.values().map(|change| change.from.iter().filter(|id| !change.to.contains(id)).count());
    let deleted = deleted.sum::<usize>();
    if deleted > 0 {
        out.line(format!("The plan deletes {}.", text::counted(deleted as i64, "replica")))?;
    }
    let led = plan.changes.values().filter(|change| change.from[0] != change.to[0]).count();
    if led > 0 {
        out.line(format!("The plan changes the preferred leader of {}.", text::counted(led as i64, "partition")))?;
    }
    if let Some((_, id)) = election {
        out.line(format!("Broker {id} becomes the leader."))?;
    }
    print_warnings(out, warnings)
}

fn print_warnings(out: &mut Out, warnings: &[String]) -> Result<()> {
    Ok(warnings.iter().try_for_each(|warning| out.line(format!("Warning: {warning}.")))?)
}
