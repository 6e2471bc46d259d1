//! `milena cluster balance`: spreads replicas and leaders evenly over the brokers.

use anyhow::Result;
use clap::Args;
use client::Admin;
use metadata::balance::Load;
use tools::reassignment::{ActiveMoves, BalancePlan, BalanceProposal, BrokerLoad, cancel_all, parse_rate};
use tools_common::{Plan as _, ToJson as _};

use super::reporter::{Reporter, UNCHANGED, print_dry_run, print_summary};
use crate::{
    ask,
    context::Out,
    failure::Usage,
    text::{self, Table},
};

#[derive(Debug, Args)]
pub(super) struct Balance {
    /// Execute the plan without prompting
    #[arg(short, long)]
    yes: bool,
    /// Show the plan without executing it
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// The replication throttle in bytes per second per broker, such as 100MB; it stays in effect and also applies to
    /// other runs
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    max: Option<u64>,
    /// Cancel all reassignments and log directory moves, including those started by other tools
    #[arg(long, conflicts_with = "max")]
    stop: bool,
}

pub(super) async fn run(out: &mut Out, admin: &Admin, options: &Balance) -> Result<()> {
    let reporter = Reporter::new(out);
    if options.stop && options.dry_run {
        return print_dry_run(out, &ActiveMoves::fetch(admin, &reporter).await?);
    }
    if options.stop {
        let cancelled = cancel_all(admin, &reporter).await?;
        out.print(&cancelled, print_summary)?;
        return Ok(cancelled.into_result()?);
    }
    if out.is_json() {
        return print_json(out, admin, options, &reporter).await;
    }
    let plan = BalancePlan::new(admin, options.max, &reporter).await?;
    out.table(&load_table(&plan.proposal.loads), 0)?;
    print_summary(out, &plan)?;
    if plan.proposal.is_empty() && !plan.proposal.has_active_reassignments() {
        return Ok(());
    }
    out.flush()?;
    reporter.warn(plan.warnings());
    if options.dry_run {
        return Ok(out.line(UNCHANGED)?);
    }
    let (question, hint) = match plan.proposal.is_empty() {
        true => ("Wait for the reassignments to finish?", "Use --yes to wait for the reassignments to finish."),
        false => ("Execute the plan?", "Use --yes to execute the plan."),
    };
    if !options.yes && !ask::is_anyone_there() {
        return Ok(out.line(hint)?);
    }
    if !options.yes {
        if !ask::agrees(question)? {
            return Ok(());
        }
        plan.verify(admin).await?;
    }
    print_summary(out, &reporter.apply(admin, plan).await?)
}

async fn print_json(out: &mut Out, admin: &Admin, options: &Balance, reporter: &Reporter) -> Result<()> {
    if options.yes || options.max.is_some() {
        let message = "--output json only prints the plan, so it cannot be used with --yes or --max";
        return Err(Usage(message.to_owned()).into());
    }
    let proposal = BalanceProposal::new(admin, reporter).await?;
    reporter.warn(proposal.down_brokers());
    reporter.note(&proposal.skipped_summary());
    let mut json = proposal.to_json();
    if options.dry_run {
        json["executed"] = false.into();
    }
    Ok(out.json(&json)?)
}

fn load_table(loads: &[BrokerLoad]) -> Table {
    let mut table = Table::new(&[">BROKER", "RACK", ">DATA", ">WRITES", ">REPLICAS", ">LEADERS"]);
    for broker in loads {
        let cell = |figure: fn(Load) -> String| match (figure(broker.before), figure(broker.after)) {
            (before, after) if before == after => before,
            (before, after) => format!("{before} → {after}"),
        };
        table.row([
            broker.id.to_string(),
            text::or_dash(broker.rack.as_ref()),
            cell(|load| text::size(load.bytes as i64)),
            match broker.has_write_rates {
                true => cell(|load| format!("{}/s", text::size(load.written as i64))),
                false => "unknown".to_owned(),
            },
            cell(|load| text::count(load.replicas as i64)),
            cell(|load| text::count(load.leaders as i64)),
        ]);
    }
    table
}
