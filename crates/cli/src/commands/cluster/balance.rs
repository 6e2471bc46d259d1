//! `milena cluster balance`: spreads replicas and leaders evenly over the brokers.

use anyhow::{Result, anyhow};
use clap::Args;
use client::Admin;
use metadata::balance::{self, Broker, Disk, Load, Plan, Role};
use serde_json::{Value, json};

use super::{
    limit::{self, Limit},
    moves::{self, End, Moves},
    survey::Survey,
    written::{Written, warn_of_busy},
};
use crate::{
    ask,
    context::Context,
    failure::Usage,
    text::{self, Table},
};

#[derive(Debug, Args)]
pub(super) struct Balance {
    /// Carry out the plan without asking
    #[arg(short, long)]
    yes: bool,
    /// How many bytes per second each broker may send and receive for this, such as 64MiB; it stays in force, also for
    /// runs in other terminals
    #[arg(long, value_name = "RATE", value_parser = text::parse_size)]
    max: Option<u64>,
    /// Cancel all moves in the cluster, also those that other tools have begun
    #[arg(long, conflicts_with_all = ["yes", "max"])]
    stop: bool,
}

/// Runs the command.
pub(super) async fn run(context: &mut Context, admin: &Admin, options: &Balance) -> Result<()> {
    if options.stop {
        return stop(context, admin).await;
    }
    if context.out.is_json() && (options.yes || options.max.is_some()) {
        let message = "--output json only prints the plan, so it does not go with --yes and --max";
        return Err(Usage(message.to_owned()).into());
    }
    let mut survey = Survey::take(admin, &[]).await?;
    let written = Written::take(admin, &survey.cluster).await?;
    written.add_to(&mut survey.cluster);
    let plan = balance::plan(&survey.cluster);
    if context.out.is_json() {
        return Ok(context.out.json(&plan_json(&plan))?);
    }
    let limit = match options.max {
        Some(max) => max,
        None => Limit::of_brokers().current(admin).await?,
    };
    show(context, &survey, &plan, limit)?;
    if plan.changes.is_empty() && survey.moving.is_empty() {
        return Ok(());
    }
    context.out.flush()?;
    warn_of_busy(&plan, &survey.cluster, limit);
    let (question, hint) = match plan.changes.is_empty() {
        true => ("Wait until they are in place?", "With --yes, this command waits until they are in place."),
        false => ("Carry it out?", "With --yes, this command carries it out."),
    };
    if !options.yes && !ask::is_anyone_there() {
        return Ok(context.out.line(hint)?);
    }
    if !options.yes && !ask::agrees(question)? {
        return Ok(());
    }
    Limit::of_brokers().set(admin, limit).await?;
    limit::clear_own(admin, &survey.up).await?;
    let needs_lists = limit::needs_lists(admin, &survey.up).await?;
    match Moves::new(admin, &[], needs_lists, written, limit).finish().await? {
        End::Interrupted { moving } => Err(interrupted(moving)),
        End::Done { replicas, bytes, took } => {
            let (replicas, bytes) = (text::counted(replicas as i64, "replica"), text::size(bytes as i64));
            let took = text::duration(took.as_millis() as u64);
            Ok(context.out.line(format!("Done: {replicas} with {bytes} moved in {took}."))?)
        }
    }
}

/// The end by Ctrl-C. It is a failure, or a shell would go on with the next command.
pub(super) fn interrupted(moving: usize) -> anyhow::Error {
    let goes_on = match moving {
        0 => "",
        _ => "what is being copied goes on, until `milena cluster balance --stop` cancels it; ",
    };
    anyhow!("interrupted; {goes_on}run the command again to do the rest")
}

async fn stop(context: &mut Context, admin: &Admin) -> Result<()> {
    let moving = admin.reassignments().await?;
    let cancelled = moves::cancel(admin, moving.keys()).await?;
    limit::clear_lists(admin).await?;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({ "cancelled_partitions": cancelled }))?);
    }
    let partitions = text::counted(cancelled as i64, "partition");
    Ok(context.out.line(match cancelled {
        0 => "Nothing is being moved.".to_owned(),
        _ => format!("Cancelled the moves of {partitions}. They stay where they were."),
    })?)
}

/// The file for `kafka-reassign-partitions`.
fn plan_json(plan: &Plan) -> Value {
    let partitions = plan.changes.iter().map(|(partition, change)| {
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "replicas": change.to.iter().map(|id| id.0).collect::<Vec<_>>(),
        })
    });
    json!({ "version": 1, "partitions": partitions.collect::<Vec<_>>() })
}

/// A figure now and after the plan.
fn change(before: &Load, after: &Load, figure: impl Fn(&Load) -> String) -> String {
    match (figure(before), figure(after)) {
        (before, after) if before == after => before,
        (before, after) => format!("{before} → {after}"),
    }
}

fn show(context: &mut Context, survey: &Survey, plan: &Plan, limit: u64) -> Result<()> {
    let out = &mut context.out;
    let (before, after) = (survey.cluster.loads(), survey.cluster.after(plan).loads());
    let mut table = Table::new(&[">BROKER", "RACK", ">DATA", ">WRITES", ">REPLICAS", ">LEADERS"]);
    for (id, broker) in survey.cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open) {
        let (before, after) = (&before[id], &after[id]);
        table.row([
            id.to_string(),
            text::or_dash(broker.rack.as_ref()),
            change(before, after, |load| text::size(load.bytes as i64)),
            change(before, after, |load| format!("{}/s", text::size(load.written as i64))),
            change(before, after, |load| text::count(load.replicas as i64)),
            change(before, after, |load| text::count(load.leaders as i64)),
        ]);
    }
    out.table(&table, 0)?;
    for (id, why) in &survey.closed {
        out.line(format!("Broker {id} {why}, so its partitions stay where they are."))?;
    }
    let is_full = |broker: &Broker| broker.role == Role::Open && broker.disk.is_some_and(Disk::is_full);
    let full = survey.cluster.brokers.iter().filter(|(_, broker)| is_full(broker)).map(|(id, _)| id);
    let full = full.collect::<Vec<_>>();
    if !full.is_empty() {
        out.line(format!("No large replicas go to disks that are more than 90 % full: broker {}.", text::list(full)))?;
    }
    if !survey.moving.is_empty() {
        let partitions = text::counted(survey.moving.len() as i64, "partition");
        let are = if survey.moving.len() == 1 { "is" } else { "are" };
        out.line(format!("{partitions} {are} being moved already, and count where they will be."))?;
    }
    let only_led = plan.changes.values().filter(|change| change.copies().next().is_none()).count();
    let led = || format!("changes the preferred leader of {}", text::counted(only_led as i64, "partition"));
    let costs = moves::cost(plan, &survey.cluster, limit);
    let line = match (plan.copies(), only_led) {
        (0, 0) => "There is nothing to move: the brokers are balanced, or no move would help.".to_owned(),
        (0, _) => format!("The plan only {}.", led()),
        (_, 0) => format!("The plan {costs}."),
        (..) => {
            out.line(format!("The plan {costs}."))?;
            format!("It also {}.", led())
        }
    };
    Ok(out.line(line)?)
}
