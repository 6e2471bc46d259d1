//! `milena cluster balance`: spreads replicas and leaders evenly over the brokers.

use anyhow::Result;
use clap::Args;
use client::Admin;
use metadata::balance::{self, Broker, Disk, Load, Plan, Role};
use protocol::{sorted::SortedSet, types::BrokerId};
use serde_json::{Value, json};

use super::{
    UNCHANGED,
    dirs::{self, DirsPlan},
    limit::{self, Limit},
    moves::{self, Done, Goal, Moves},
    stop,
    survey::Survey,
    written::{Written, warn_of_busy},
};
use crate::{
    ask,
    context::Context,
    failure::Usage,
    terminal::note,
    text::{self, Table},
};

/// With the default reserve, a replica that has given way to a full disk waits until this much is free.
const NO_ROOM_BYTES: u64 = 80 << 20;

#[derive(Debug, Args)]
pub(super) struct Balance {
    /// Carry out the plan without asking
    #[arg(short, long)]
    yes: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// How many bytes per second each broker may send and receive for this, such as 100MB; it stays in force, also for
    /// runs in other terminals
    #[arg(long, value_name = "RATE", value_parser = limit::parse_rate)]
    max: Option<u64>,
    /// Cancel all moves between brokers and between log directories, also those that other tools have begun
    #[arg(long, conflicts_with = "max")]
    stop: bool,
}

/// Runs the command.
pub(super) async fn run(context: &mut Context, admin: &Admin, options: &Balance) -> Result<()> {
    if options.stop && options.dry_run {
        return stop::show(&mut context.out, admin).await;
    }
    if options.stop {
        return stop::run(&mut context.out, admin).await;
    }
    if context.out.is_json() && (options.yes || options.max.is_some()) {
        let message = "--output json only prints the plan, so it does not go with --yes and --max";
        return Err(Usage(message.to_owned()).into());
    }
    let mut survey = Survey::take(admin, &[]).await?;
    survey.warn_of_unopened();
    let written = Written::take(admin, &survey).await?;
    written.add_to(&mut survey.cluster);
    let plan = balance::plan(&survey.cluster);
    let dirs_plans = dirs::plans(&survey);
    if context.out.is_json() {
        survey.warn_of_down(&SortedSet::new(), None);
        about_unhealthy(&survey, &context.out.program).iter().for_each(|line| note!("{line}"));
        let mut shown = plan_json(&plan, &dirs_plans);
        if options.dry_run {
            shown["executed"] = false.into();
        }
        return Ok(context.out.json(&shown)?);
    }
    let limit = Limit::of_brokers(admin, options.max).await?.for_plan(&plan)?;
    show(context, &survey, &plan, limit.rate, written.is_known(), dirs_plans.is_empty())?;
    let mut dirs_limits = Vec::new();
    for DirsPlan { broker, cluster, plan, .. } in &dirs_plans {
        let limit = Limit::of_dirs(admin, *broker, options.max).await?.for_plan(plan)?;
        let cost = moves::cost_in_turns(plan, cluster, limit.rate, 1);
        context.out.line(format!("Between the log directories of broker {broker}, the plan {cost}."))?;
        dirs_limits.push((*broker, limit));
    }
    let is_empty = plan.changes.is_empty() && dirs_plans.is_empty();
    if is_empty && survey.moving.is_empty() {
        return Ok(());
    }
    context.out.flush()?;
    warn_of_busy(&plan, &survey.cluster, limit.rate);
    if options.dry_run {
        return Ok(context.out.line(UNCHANGED)?);
    }
    let (question, hint) = match is_empty {
        true => ("Wait until they are in place?", "With --yes, this command waits until they are in place."),
        false => ("Carry it out?", "With --yes, this command carries it out."),
    };
    if !options.yes && !ask::is_anyone_there() {
        return Ok(context.out.line(hint)?);
    }
    if !options.yes && !ask::agrees(question)? {
        return Ok(());
    }
    let began = tokio::time::Instant::now();
    let mut moved = (0, 0);
    if !(plan.changes.is_empty() && survey.moving.is_empty()) {
        let moves = Moves::begin(admin, &survey, written, &limit, Goal::Balanced, &context.out.program).await?;
        let Done { replicas, bytes, .. } = moves.finish().await?;
        moved = (replicas, bytes);
    }
    // Replicas that have come and gone change what is left to do within a broker, so that comes last.
    for (broker, limit) in dirs_limits {
        moved = dirs::balance(admin, broker, &limit, moved).await?;
    }
    let (replicas, bytes) = (text::counted(moved.0 as i64, "replica"), text::size(moved.1 as i64));
    let took = text::duration(began.elapsed().as_millis() as u64);
    Ok(context.out.line(format!("Done: {replicas} with {bytes} moved in {took}."))?)
}

/// The plan in the format of Kafka's reassignment files. Their readers ignore the moves between log directories.
pub(super) fn plan_json(plan: &Plan, dirs_plans: &[DirsPlan]) -> Value {
    let partitions = plan.changes.iter().map(|(partition, change)| {
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "replicas": change.to.iter().map(|id| id.0).collect::<Vec<_>>(),
        })
    });
    let dirs = dirs_plans.iter().flat_map(|one| {
        one.plan.changes.iter().map(|(name, change)| {
            let path = &one.paths[change.to[0].0 as usize];
            json!({ "broker": one.broker.0, "topic": name.topic, "partition": name.partition, "log_dir": path })
        })
    });
    json!({ "version": 1, "partitions": partitions.collect::<Value>(), "log_dir_moves": dirs.collect::<Value>() })
}

/// A figure now and after the plan.
fn change(before: &Load, after: &Load, figure: impl Fn(&Load) -> String) -> String {
    match (figure(before), figure(after)) {
        (before, after) if before == after => before,
        (before, after) => format!("{before} → {after}"),
    }
}

/// What to know about the partitions that a plan leaves out because they lack replicas in sync.
fn about_unhealthy(survey: &Survey, program: &str) -> Vec<String> {
    let unhealthy = survey.unhealthy();
    if unhealthy.is_empty() {
        return Vec::new();
    }
    let partitions = text::counted(unhealthy.len() as i64, "partition");
    let mut lines = vec![format!(
        "The plan leaves out {partitions} with replicas that are not in sync, and counts these as complete: see \
         `{program} cluster describe`."
    )];
    for (id, broker) in survey.cluster.brokers.iter().filter(|(_, broker)| is_full(broker)) {
        let is_behind = unhealthy.iter().any(|one| one.replicas.contains(id) && !one.in_sync.contains(id));
        if is_behind && broker.disk.is_some_and(|disk| disk.free < NO_ROOM_BYTES) && can_drain(survey, *id) {
            lines.push(format!("Broker {id} may be too full to catch up: `{program} cluster drain {id}` empties it."));
        }
    }
    lines
}

/// Whether the other brokers can take all replicas of this one.
fn can_drain(survey: &Survey, id: BrokerId) -> bool {
    let mut cluster = survey.cluster.clone();
    cluster.partitions.iter_mut().for_each(|(name, partition)| partition.stays = survey.moving.contains(name));
    cluster.brokers.get_mut(&id).into_iter().for_each(|broker| broker.role = Role::Drained);
    let has_unopened = survey.unopened.keys().any(|name| cluster.partitions[name].replicas.contains(&id));
    !has_unopened && balance::drain::drain(&cluster).is_ok()
}

fn is_full(broker: &Broker) -> bool {
    broker.role == Role::Open && broker.disk.is_some_and(Disk::is_full)
}

fn show(
    context: &mut Context,
    survey: &Survey,
    plan: &Plan,
    limit: u64,
    are_writes_known: bool,
    are_dirs_even: bool,
) -> Result<()> {
    let out = &mut context.out;
    let (before, after) = (survey.cluster.loads(), survey.cluster.after(plan).loads());
    let mut table = Table::new(&[">BROKER", "RACK", ">DATA", ">WRITES", ">REPLICAS", ">LEADERS"]);
    for (id, broker) in survey.cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open) {
        let (before, after) = (&before[id], &after[id]);
        table.row([
            id.to_string(),
            text::or_dash(broker.rack.as_ref()),
            change(before, after, |load| text::size(load.bytes as i64)),
            change(before, after, |load| match are_writes_known {
                true => format!("{}/s", text::size(load.written as i64)),
                false => "unknown".to_owned(),
            }),
            change(before, after, |load| text::count(load.replicas as i64)),
            change(before, after, |load| text::count(load.leaders as i64)),
        ]);
    }
    out.table(&table, 0)?;
    for (id, why) in &survey.closed {
        out.line(format!("Broker {id} {why}, so its partitions stay where they are."))?;
    }
    let full = survey.cluster.brokers.iter().filter(|(_, broker)| is_full(broker)).map(|(id, _)| id);
    let full = full.collect::<Vec<_>>();
    if !full.is_empty() {
        out.line(format!("No large replicas go to disks that are more than 90 % full: broker {}.", text::list(full)))?;
    }
    let unhealthy = about_unhealthy(survey, &out.program);
    unhealthy.iter().try_for_each(|line| out.line(line))?;
    if !survey.moving.is_empty() {
        let partitions = text::counted(survey.moving.len() as i64, "partition");
        let are = if survey.moving.len() == 1 { "is" } else { "are" };
        out.line(format!("{partitions} {are} being moved already, and count where they will be."))?;
    }
    let only_led = plan.changes.values().filter(|change| change.copies().next().is_none()).count();
    let led = || format!("changes the preferred leader of {}", text::counted(only_led as i64, "partition"));
    let costs = moves::cost(plan, &survey.cluster, limit);
    let line = match (plan.copies(), only_led) {
        (0, 0) if !(unhealthy.is_empty() && survey.closed.is_empty()) => {
            "Apart from these, there is nothing to move between brokers.".to_owned()
        }
        (0, 0) if !are_dirs_even => "There is nothing to move between brokers.".to_owned(),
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
