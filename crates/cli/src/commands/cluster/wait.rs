//! `milena cluster wait`: waits until the cluster is healthy.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use client::admin::AdminError;
use health::{Criteria, Fact, Kind, ProblemText, Verdict, wait_until_healthy};
use tools_common::ToJson as _;

use super::{Overdue, print_problems};
use crate::{context::Context, terminal::note, text};

#[derive(Debug, Args)]
pub(super) struct Wait {
    /// Ignore problems of this kind; may be repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = kinds())]
    ignore: Vec<Kind>,
    /// Also wait for notes and advisory problems of this kind; may be repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = kinds(), hide_possible_values = true)]
    fail_on: Vec<Kind>,
    /// How long to wait, such as 90s or 1h; a plain number means seconds
    // It replaces the option of all commands, so it needs the same name and type.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = crate::units::limit)]
    timeout: Duration,
    #[command(flatten)]
    overdue: Overdue,
}

fn kinds() -> impl TypedValueParser<Value = Kind> {
    let kind = |key: String| *Kind::ALL.iter().find(|kind| kind.key() == key).expect("it is one of these keys");
    PossibleValuesParser::new(Kind::ALL.iter().map(|kind| kind.key())).map(kind)
}

/// Runs the command.
pub(super) async fn run(context: &mut Context, wait: &Wait) -> Result<()> {
    let (began, options, mut shown) = (Instant::now(), context.options().clone(), Vec::new());
    let on_retry = |found: &Result<Verdict, AdminError>| {
        let awaited = awaited(found);
        for (_, line) in awaited.iter().filter(|(key, _)| !shown.contains(key)) {
            note!("Waiting: {line}.");
        }
        shown = awaited.into_iter().map(|(key, _)| key).collect();
    };
    let criteria = Criteria { ignore: wait.ignore.clone(), fail_on: wait.fail_on.clone() };
    let last = wait_until_healthy(&options, &criteria, wait.overdue.overdue, wait.timeout, on_retry).await;
    let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let verdict = last.context("cannot determine whether the cluster is healthy")?;
    if context.out.is_json() {
        let mut json = verdict.to_json();
        json["waited_ms"] = waited_ms.into();
        context.out.json(&json)?;
    } else if verdict.is_healthy() {
        let ignoring = if wait.ignore.is_empty() { "" } else { ", apart from any ignored problems" };
        context.out.line(format!("The cluster is healthy{ignoring}."))?;
    } else if verdict.problems.is_empty() && verdict.missing.is_empty() {
        context.out.line(format!("{}. {IF_IT_LASTS}", catching_up(verdict.catching_up)))?;
    } else {
        print_problems(&mut context.out, &verdict.problems, &verdict.missing, &options)?;
    }
    if verdict.lacks_only_permissions() {
        bail!("cannot determine whether the cluster is healthy, because this user is not authorized to see all of it");
    }
    if !verdict.is_healthy() {
        bail!("the cluster is not healthy after {}", text::duration(waited_ms));
    }
    Ok(())
}

/// Identifies a progress line, so that it is not repeated when only its numbers change.
#[derive(PartialEq)]
enum Awaited {
    Cluster,
    Problem(Kind),
    Fact(Fact),
    CatchUp,
}

/// What the command waits for.
fn awaited(found: &Result<Verdict, AdminError>) -> Vec<(Awaited, String)> {
    let verdict = match found {
        Ok(verdict) => verdict,
        Err(error) => return vec![(Awaited::Cluster, format!("The cluster is unreachable: {error}"))],
    };
    let problems = verdict.problems.iter().map(|problem| {
        let ProblemText { what, why, .. } = problem.text();
        (Awaited::Problem(problem.kind()), format!("{what}. {why}"))
    });
    let missing =
        verdict.missing.iter().map(|one| (Awaited::Fact(one.what), format!("Could not check: {}", one.subject())));
    let catching_up = (verdict.catching_up > 0).then(|| (Awaited::CatchUp, catching_up(verdict.catching_up)));
    problems.chain(missing).chain(catching_up).collect()
}

/// A follower that cannot fetch looks the same, as long as its partition gets no records.
pub(super) const IF_IT_LASTS: &str =
    "If this persists, the followers cannot fetch from their leaders: check their server logs.";

pub(super) fn catching_up(partitions: usize) -> String {
    let partitions = text::counted(partitions as i64, "partition");
    format!("Replicas of {partitions} have caught up but are not in the ISR")
}
