//! `milena cluster drain`: empties brokers, and lets them return.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use client::{Admin, admin::AdminError};
use metadata::balance::{Plan, batch::LEADERS_MAX, drain::drain};
use protocol::types::BrokerId;
use serde_json::json;

use super::{
    balance::interrupted,
    cordon, dirs,
    limit::{self, Limit},
    moves::{self, End, Moves},
    survey::Survey,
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
    /// How many bytes per second each broker may send and receive for this, such as 64MiB; it stays in force, also for
    /// runs in other terminals
    #[arg(long, value_name = "RATE", value_parser = text::parse_size, conflicts_with = "undo")]
    pub(super) max: Option<u64>,
    /// Go on without asking if partitions lose a rack
    #[arg(short, long, conflicts_with_all = ["undo", "dir"])]
    yes: bool,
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
    if options.undo {
        for id in &ids {
            cordon::lift(admin, *id).await.with_context(|| format!("broker {id}"))?;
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
    let written = Written::take(admin, &survey.cluster).await?;
    written.add_to(&mut survey.cluster);
    let plan = drain(&survey.cluster)?;
    let crowded = plan.with_fewer_racks(&survey.cluster);
    if crowded > 0 {
        let partitions = text::counted(crowded as i64, "partition");
        let racks = format!("After this, {partitions} would have replicas in fewer racks than now.");
        if !options.yes && !ask::is_anyone_there() {
            return Err(Usage(format!("{racks} Use --yes if that is what you want")).into());
        }
        if !options.yes && !ask::agrees(&format!("{racks} Go on?"))? {
            bail!("nothing was moved");
        }
    }
    let limit = match options.max {
        Some(max) => max,
        None => Limit::of_brokers().current(admin).await?,
    };
    if !context.out.is_json() && plan.copies() > 0 {
        context.out.line(format!("This {}.", moves::cost(&plan, &survey.cluster, limit)))?;
        context.out.flush()?;
    }
    warn_of_busy(&plan, &survey.cluster, limit);
    Limit::of_brokers().set(admin, limit).await?;
    limit::clear_own(admin, &survey.up).await?;

    let needs_lists = limit::needs_lists(admin, &survey.up).await?;
    let mut moves = Moves::new(admin, &ids, needs_lists, written, limit);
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
    let (replicas, bytes) = match moves.finish().await? {
        End::Interrupted { moving } => return Err(interrupted(moving)),
        End::Done { replicas, bytes, .. } => (replicas, bytes),
    };
    if context.out.is_json() {
        let drained = json!({ "drained_brokers": numbers(&ids), "moved_replicas": replicas, "moved_bytes": bytes });
        return Ok(context.out.json(&drained)?);
    }
    let (have, it) = if ids.len() == 1 { ("has", "it") } else { ("have", "them") };
    context.out.line(format!("{brokers} {have} no partitions now."))?;
    let stop = if ids.iter().any(|id| survey.up.contains(id)) { format!("stop {it} and ") } else { String::new() };
    context.out.advice(format!("To remove {it} for good, {stop}run `milena cluster remove {}`.", ids[0]))?;
    Ok(context
        .out
        .advice(format!("To use {it} again, run `milena cluster drain {} --undo`.", list.replace(',', " ")))?)
}

fn numbers(ids: &[BrokerId]) -> Vec<i32> {
    ids.iter().map(|id| id.0).collect()
}
