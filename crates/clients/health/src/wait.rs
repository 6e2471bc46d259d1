//! Takes snapshots until a cluster is healthy, or until it can spare a node.

use std::time::Duration;

use client::{Admin, Cluster, ClusterOptions, admin::AdminError, cluster::ClusterError, connection::ConnectError};
use protocol::types::BrokerId;
use tokio::time::{Instant, sleep, sleep_until};
use tools_common::Error;

use super::{Blocker, ClusterSnapshot, Criteria, Impact, Kind, Verdict, can_stop, describe_with};

/// How long one attempt waits for a silent broker, so that the next can try another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause between two snapshots.
const PAUSE: Duration = Duration::from_millis(500);

/// Waits until the cluster is healthy, waiting cannot help, or `timeout` has passed, and returns the last result.
/// Passes each earlier result to `on_retry`.
///
/// # Errors
/// The last attempt could not describe the cluster.
pub async fn wait_until_healthy(
    options: &ClusterOptions,
    criteria: &Criteria,
    overdue: Duration,
    timeout: Duration,
    mut on_retry: impl FnMut(&Result<Verdict, AdminError>),
) -> Result<Verdict, AdminError> {
    let (started, mut options) = (Instant::now(), options.clone());
    let patience = timeout.clamp(Duration::from_secs(1), REQUEST_TIMEOUT);
    (options.retry_for, options.health_timeout) = (patience, ClusterOptions::HEALTH_TIMEOUT);
    (options.connect.connect_timeout, options.connect.request_timeout) = (patience, patience);
    loop {
        let attempt = Instant::now();
        let result = verdict(&options, criteria, overdue).await;
        let is_final = match &result {
            Ok(verdict) => verdict.is_healthy() || verdict.lacks_only_permissions(),
            Err(error) => is_authentication_failure(error),
        };
        let left = timeout.saturating_sub(started.elapsed());
        if is_final || left.is_zero() {
            return result;
        }
        on_retry(&result);
        // A large cluster spends at most half of its time on these requests.
        sleep(attempt.elapsed().max(PAUSE).min(left)).await;
    }
}

/// Uses new connections, like a client that starts now.
async fn verdict(options: &ClusterOptions, criteria: &Criteria, overdue: Duration) -> Result<Verdict, AdminError> {
    let admin = Admin::new(Cluster::connect(options.clone()).await?);
    let report = describe_with(&admin, overdue).await?;
    let verdict = Verdict::of(&report, criteria);
    Ok(if criteria.ignore.contains(&Kind::RecordsDamaged) { verdict } else { verdict.once_logs_are_checked(&report) })
}

/// Whether all bootstrap servers have rejected the credentials.
fn is_authentication_failure(error: &AdminError) -> bool {
    let is_login = |error: &ConnectError| matches!(error, ConnectError::Login { .. });
    matches!(error, AdminError::Cluster(ClusterError::Unreachable { tried }) if tried.iter().all(is_login))
}

/// Checks whether a node can stop. With `wait`, passes any blockers to `on_blocked` and retries until none is left.
///
/// Nodes check their files only every few seconds, and a script may just have replaced a key store. So a positive
/// result counts only once it rests on checks that began after this call.
///
/// # Errors
/// A snapshot failed. With `wait`: access was denied, or snapshots kept failing for the client's retry timeout.
pub async fn check_stop(
    admin: &Admin,
    node: BrokerId,
    wait: bool,
    mut on_blocked: impl FnMut(&[Blocker]),
) -> Result<Result<Impact, Vec<Blocker>>, Error> {
    let (started, timeout) = (Instant::now(), admin.cluster().options().retry_for);
    let mut retry_until = started + timeout;
    loop {
        let attempt = Instant::now();
        let result = ClusterSnapshot::for_stop(admin, node, wait).await.map(|snapshot| match snapshot {
            Some(snapshot) => can_stop(&snapshot, node),
            None => Err(vec![Blocker::NoActiveController]),
        });
        // In a large cluster, these requests are expensive for the brokers.
        let next_attempt = Instant::now() + PAUSE.max(attempt.elapsed() * 4);
        match result {
            Ok(Ok(impact)) if impact.oldest_check.is_some_and(|age| age > attempt - started) => {}
            Ok(Err(blockers)) if wait => {
                retry_until = next_attempt + timeout;
                on_blocked(&blockers);
            }
            // A broker may be restarting.
            Err(error) if wait && !error.is_denied() && Instant::now() <= retry_until => {}
            result => return result,
        }
        sleep_until(next_attempt).await;
    }
}
