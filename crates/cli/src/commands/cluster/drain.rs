//! `milena cluster drain`: empties brokers, and lets them return.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use client::{Admin, admin::AdminError};
use metadata::balance::{Plan, batch::LEADERS_MAX};
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, TopicPartition},
};
use serde_json::json;
use tools::cluster::Faults;

use super::{
    balance::plan_json,
    cordon, dirs,
    limit::{self, Limit},
    moves::{self, Done, Goal, Moves},
    show_only,
    survey::Survey,
    too_few,
    written::{Written, warn_of_busy},
};
use crate::{ask, context::Context, failure::Usage, terminal::note, text};

/// Between two changes of many partitions, clients have the brokers to themselves.
const BREATH: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(super) struct Drain {
    /// The ids of the brokers
    #[arg(required = true, value_name = "BROKER")]
    brokers: Vec<i32>,
    /// Empty only this log directory of a broker, onto its others
    #[arg(long, value_name = "DIR")]
    dir: Option<String>,
    /// Let the brokers get partitions again
    #[arg(long)]
    pub(super) undo: bool,
    /// How many bytes per second each broker may send and receive for this, such as 100MB; it stays in force, also for
    /// runs in other terminals
    #[arg(long, value_name = "RATE", value_parser = limit::parse_rate, conflicts_with = "undo")]
    pub(super) max: Option<u64>,
    /// Go on without asking if partitions lose a rack
    #[arg(short, long)]
    yes: bool,
    /// Only show the plan
    #[arg(long, conflicts_with = "yes")]
    pub(super) dry_run: bool,
}

/// Runs the command.
pub(super) async fn run(context: &mut Context, admin: &Admin, options: &Drain) -> Result<()> {
    let mut ids = options.brokers.iter().copied().map(BrokerId).collect::<Vec<_>>();
    ids.sort_unstable();
    ids.dedup();
    if let Some(dir) = &options.dir {
        let [id] = ids[..] else {
            return Err(Usage("--dir is for one broker; run the command once for each".to_owned()).into());
        };
        return dirs::run(context, admin, id, dir, options).await;
    }
    let list = text::list(&ids);
    let brokers = if ids.len() == 1 { format!("Broker {list}") } else { format!("Brokers {list}") };
    if options.undo && options.dry_run {
        let known = admin.describe_cluster().await?.nodes;
        if let Some(unknown) = ids.iter().find(|id| known.iter().all(|node| node.id != **id)) {
            bail!("there is no broker {unknown}; `milena cluster describe` shows all");
        }
        let plan = format!("{brokers} would get new partitions again.");
        return show_only(&mut context.out, &plan, json!({ "brokers": numbers(&ids) }));
    }
    if options.undo {
        for id in &ids {
            cordon::lift(admin, *id).await.with_context(|| format!("broker {id}"))?;
        }
        for id in &ids {
            check_file(admin, *id).await?;
        }
        if context.out.is_json() {
            return Ok(context.out.json(&json!({ "returned_brokers": numbers(&ids) }))?);
        }
        context.out.line(format!("{brokers} can get new partitions again."))?;
        return Ok(context.out.advice("`milena cluster balance` moves replicas there.")?);
    }

    let mut survey = Survey::take(admin, &ids).await?;
    if let Some(unknown) = ids.iter().find(|id| !survey.cluster.brokers.contains_key(*id)) {
        bail!("there is no broker {unknown}; `milena cluster describe` shows all");
    }
    survey.warn_of_down(&SortedSet::new(), None);
    survey.warn_of_unopened();
    warn_of_stores(admin, &survey, &context.out.program).await;
    let written = Written::take(admin, &survey).await?;
    written.add_to(&mut survey.cluster);
    let plan = too_few::plan(&survey)?;
    let crowded = plan.with_fewer_racks(&survey.cluster);
    if crowded > 0 {
        let partitions = text::counted(crowded as i64, "partition");
        let racks = format!("After this, {partitions} would have replicas in fewer racks than now.");
        if options.dry_run {
            note!("{racks}");
        } else if !options.yes && !ask::is_anyone_there() {
            return Err(Usage(format!("{racks} Use --yes if that is what you want")).into());
        } else if !options.yes && !ask::agrees(&format!("{racks} Go on?"))? {
            bail!("nothing was moved");
        }
    }
    let limit = Limit::of_brokers(admin, options.max).await?.for_plan(&plan)?;
    if options.dry_run {
        let cost = moves::cost(&plan, &survey.cluster, limit.rate);
        let first = if plan.copies() > 0 { format!("This {cost}.") } else { "This starts no moves.".to_owned() };
        let shown = format!("{first} {brokers} would get no new partitions.");
        return show_only(&mut context.out, &shown, plan_json(&plan, &[]));
    }
    if !context.out.is_json() && plan.copies() > 0 {
        context.out.line(format!("This {}.", moves::cost(&plan, &survey.cluster, limit.rate)))?;
        context.out.flush()?;
    }
    warn_of_busy(&plan, &survey.cluster, limit.rate);

    let mut moves = Moves::begin(admin, &survey, written, &limit, Goal::Drained(&ids), &context.out.program).await?;
    // An earlier run has left no trace of which partitions the brokers led, except that it has cordoned them.
    let has_led = |replicas: &[BrokerId]| {
        let is_resumed = |id: &BrokerId| ids.contains(id) && survey.cordoned.contains(id);
        replicas.first().is_some_and(|id| ids.contains(id)) || replicas.iter().any(is_resumed)
    };
    let orphans = survey.cluster.partitions.iter().filter(|(_, partition)| has_led(&partition.replicas));
    let orphans = orphans.map(|(name, _)| name.clone()).collect::<SortedSet<_>>();
    // Leaders go before the cordon, because Kafka refuses lists that name a cordoned broker.
    let Plan { changes: led } = survey.cluster.without_drained_leaders();
    let may_change = |of: &[BrokerId]| !of.iter().any(|id| survey.cordoned.contains(id));
    let led = led.into_iter().filter(|(_, change)| may_change(&change.from));
    let mut led = led.map(|(name, change)| (name, change.to)).peekable();
    while led.peek().is_some() {
        moves.start(&survey.cluster, led.by_ref().take(LEADERS_MAX).collect()).await?;
        tokio::time::sleep(BREATH).await;
    }
    for id in ids.iter().filter(|id| !survey.cordoned.contains(*id)) {
        match cordon::close(admin, *id).await {
            Err(AdminError::Refused(refusal)) => {
                note!("Warning: broker {id} can still get new partitions, until you stop it: {refusal}");
            }
            result => result?,
        }
    }
    let Done { replicas, bytes, .. } = moves.finish().await?;
    // The brokers are empty, so this is no reason to fail.
    if let Err(error) = hand_over(admin, &orphans).await {
        let program = &context.out.program;
        note!("Warning: the leaders may be uneven, until you run `{program} cluster balance`: {error:#}");
    }
    if context.out.is_json() {
        let drained = json!({ "drained_brokers": numbers(&ids), "moved_replicas": replicas, "moved_bytes": bytes });
        return Ok(context.out.json(&drained)?);
    }
    let (have, it) = if ids.len() == 1 { ("has", "it") } else { ("have", "them") };
    context.out.line(format!("{brokers} {have} no partitions now."))?;
    let stop = if ids.iter().any(|id| survey.up.contains(id)) { format!("stop {it} and ") } else { String::new() };
    let removals = ids.iter().map(|id| format!("`milena cluster remove {id}`")).collect::<Vec<_>>();
    context.out.advice(format!("To remove {it} for good, {stop}run {}.", removals.join(" and ")))?;
    Ok(context
        .out
        .advice(format!("To use {it} again, run `milena cluster drain {} --undo`.", list.replace(',', " ")))?)
}

/// A new replica of a tiered topic copies only what its leader has on the disk, and relies on the store for the rest.
async fn warn_of_stores(admin: &Admin, survey: &Survey, program: &str) {
    let stores = Faults::of(admin, &survey.up).await.stores;
    let Some((id, failure)) = stores.iter().next() else { return };
    let others = match stores.len() - 1 {
        0 => String::new(),
        more => format!(" and {}", text::counted(more as i64, "other broker")),
    };
    note!("Warning: tiered storage fails on broker {id}{others}: {}.", failure.reason.trim_end_matches('.'));
    note!("Moves of tiered topics may stand still until it works. `{program} cluster describe` says what helps.");
}

/// Lets the new replicas lead partitions that other brokers have only stood in for.
async fn hand_over(admin: &Admin, partitions: &SortedSet<TopicPartition>) -> Result<()> {
    let survey = Survey::take(admin, &[]).await?;
    let plan = survey.cluster.with_successors(partitions);
    if !plan.changes.is_empty() {
        Moves::without_copies(admin, &survey, Goal::Planned(&plan)).finish().await?;
    }
    Ok(())
}

/// Fails if the file of a broker keeps all new partitions away, which no command can change.
async fn check_file(admin: &Admin, id: BrokerId) -> Result<()> {
    let line = match cordon::Line::of(admin, id).await {
        Ok(Some(line)) => line,
        Ok(None) => return Ok(()),
        Err(error) => {
            note!("Warning: it is not known whether the file of broker {id} has cordoned.log.dirs: {error}");
            return Ok(());
        }
    };
    if admin.describe_log_dirs(id).await?.iter().all(|dir| line.closes(&dir.path)) {
        bail!("broker {id} still gets no new partitions: {}", line.remedy());
    }
    note!("Warning: some log directories of broker {id} still get no new partitions: {}.", line.remedy());
    Ok(())
}

fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
