//! `milena cluster wait`: waits until the cluster is healthy.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::{
    Args,
    builder::{PossibleValuesParser, TypedValueParser},
};
use client::{Admin, Cluster, ClusterOptions, admin::AdminError, cluster::ClusterError, connection::ConnectError};
use tokio::time::sleep;
use tools::{
    ToJson as _,
    cluster::{Kind, Verdict, describe_with},
};

use super::{Overdue, print_problems};
use crate::{context::Context, terminal::note, text};

/// How long one look waits for a silent broker, so that the next can try another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause between two looks.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct Wait {
    /// Do not wait for problems of this kind; may be repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = kinds())]
    ignore: Vec<Kind>,
    /// How long to wait, such as 90s or 1h; a number alone means seconds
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
    let (began, limit) = (Instant::now(), wait.timeout);
    let mut options = context.options().clone();
    let patience = limit.clamp(Duration::from_secs(1), REQUEST_TIMEOUT);
    options.retry_for = patience;
    (options.connect.connect_timeout, options.connect.request_timeout) = (patience, patience);
    let mut shown = Vec::new();
    let last = loop {
        let asked = Instant::now();
        let found = look(&options, wait).await;
        let is_final = match &found {
            Ok(verdict) => verdict.is_healthy() || verdict.lacks_only_rights(),
            Err(error) => is_refused_login(error),
        };
        let left = limit.saturating_sub(began.elapsed());
        if is_final || left.is_zero() {
            break found;
        }
        let awaited = awaited(&found);
        for (_, line) in awaited.iter().filter(|(key, _)| !shown.contains(key)) {
            note!("Waiting: {line}.");
        }
        shown = awaited.into_iter().map(|(key, _)| key).collect();
        // A large cluster spends at most half of its time on our questions.
        sleep(asked.elapsed().max(PAUSE).min(left)).await;
    };
    let waited_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let verdict = last.context("cannot tell whether the cluster is healthy")?;
    if context.out.is_json() {
        let mut json = verdict.to_json();
        json["waited_ms"] = waited_ms.into();
        context.out.json(&json)?;
    } else if verdict.is_healthy() {
        let ignoring = if wait.ignore.is_empty() { "" } else { ", apart from what --ignore names" };
        context.out.line(format!("The cluster is healthy{ignoring}."))?;
    } else if verdict.problems.is_empty() && verdict.missing.is_empty() {
        context.out.line(format!("{}. {IF_IT_LASTS}", catching_up(verdict.catching_up)))?;
    } else {
        print_problems(&mut context.out, &verdict.problems, &verdict.missing, &options)?;
    }
    if verdict.lacks_only_rights() {
        bail!("cannot tell whether the cluster is healthy, because this user may not see all of it");
    }
    if !verdict.is_healthy() {
        bail!("the cluster is not healthy after {}", text::duration(waited_ms));
    }
    Ok(())
}

/// Asks over new connections, as a client would that starts now.
async fn look(options: &ClusterOptions, wait: &Wait) -> Result<Verdict, AdminError> {
    let admin = Admin::new(Cluster::connect(options.clone()).await?);
    let report = describe_with(&admin, wait.overdue.overdue).await?;
    let verdict = Verdict::of(&report, &wait.ignore);
    Ok(if wait.ignore.contains(&Kind::RecordsDamaged) { verdict } else { verdict.once_logs_are_checked(&report) })
}

/// Whether all bootstrap servers have refused the user, which waiting does not change.
fn is_refused_login(error: &AdminError) -> bool {
    let is_login = |error: &ConnectError| matches!(error, ConnectError::Login { .. });
    matches!(error, AdminError::Cluster(ClusterError::Unreachable { tried }) if tried.iter().all(is_login))
}

/// What the command waits for. Each line has a key that stays the same while the numbers in it change.
fn awaited(found: &Result<Verdict, AdminError>) -> Vec<(&'static str, String)> {
    let verdict = match found {
        Ok(verdict) => verdict,
        Err(error) => return vec![("cluster", format!("The cluster does not answer: {error}"))],
    };
    let problems = verdict.problems.iter().map(|one| (one.kind.key(), format!("{}. {}", one.what, one.why)));
    let missing = verdict.missing.iter().map(|one| {
        let of = one.broker.map(|id| format!(" of broker {id}")).unwrap_or_default();
        (one.what, format!("Not known: {}{of}", one.what))
    });
    let catching_up = (verdict.catching_up > 0).then(|| ("catching up", catching_up(verdict.catching_up)));
    problems.chain(missing).chain(catching_up).collect()
}

/// A follower that cannot fetch looks the same, as long as its partition gets no records.
pub(super) const IF_IT_LASTS: &str = "If that lasts, their brokers cannot fetch from the leaders: read their logs.";

pub(super) fn catching_up(partitions: usize) -> String {
    let partitions = text::counted(partitions as i64, "partition");
    format!("Replicas of {partitions} have all records, but are not in sync")
}
