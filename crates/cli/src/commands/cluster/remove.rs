//! `milena cluster remove`: unregisters a broker that will not return.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use client::{Admin, admin::AdminError};
use protocol::{ErrorCode, types::BrokerId};
use serde_json::json;
use tokio::time::sleep;

use super::{cordon, show_only, survey::Survey};
use crate::{context::Context, terminal::note, text};

/// The cluster counts a broker that was killed as up until its session ends. That takes 9 seconds by default.
const SESSION_MAX: Duration = Duration::from_secs(30);
/// How often to look whether it has ended.
const PAUSE: Duration = Duration::from_millis(200);

/// Runs the command.
pub(super) async fn run(context: &mut Context, admin: &Admin, id: BrokerId, dry_run: bool) -> Result<()> {
    let survey = Survey::take(admin, &[id]).await?;
    if !survey.cluster.brokers.contains_key(&id) {
        if dry_run {
            bail!("the cluster lists no broker {id}; `milena cluster describe` shows all");
        }
        // Apache Kafka before 4.0 does not list brokers that are down, but knows them.
        return match admin.unregister_broker(id).await {
            Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::BROKER_ID_NOT_REGISTERED => {
                bail!("there is no broker {id}; `milena cluster describe` shows all")
            }
            result => removed(context, id, result),
        };
    }
    if let Some(held) = survey.held.get(&id) {
        let replicas = text::counted(*held as i64, "replica");
        bail!("broker {id} still has {replicas}; `milena cluster drain {id}` moves them to others");
    }
    if survey.up.contains(&id) {
        bail!("broker {id} is running; stop it first");
    }
    let quorum = admin.describe_quorum().await?;
    if quorum.is_some_and(|quorum| quorum.voters.iter().any(|voter| voter.id == id)) {
        let features = admin.describe_cluster().await?.features;
        if features.iter().any(|feature| feature.name == "kraft.version" && feature.level > 0) {
            bail!("node {id} votes in the metadata quorum; first run `milena controller remove {id}`");
        }
        bail!(
            "node {id} votes in the metadata quorum, and controller.quorum.voters names the voters; start a new node \
             with the id {id} instead, or let the voters change with `milena feature upgrade kraft.version=1`"
        );
    }
    wait_for_session(admin, id).await?;
    if dry_run {
        return show_only(&mut context.out, &format!("This removes broker {id}."), json!({ "broker": id.0 }));
    }
    // A later broker with the same id would inherit it, and it cannot be changed without one.
    if let Err(error) = cordon::lift(admin, id).await {
        let AdminError::Refused(refusal) = error else { return Err(error.into()) };
        let program = &context.out.program;
        note!("Warning: if a new broker gets the id {id}, it first needs `{program} cluster drain {id} --undo`,");
        note!("because the config that keeps partitions away could not be deleted: {refusal}");
    }
    let result = admin.unregister_broker(id).await;
    removed(context, id, result)
}

fn removed(context: &mut Context, id: BrokerId, result: Result<(), AdminError>) -> Result<()> {
    result.with_context(|| format!("broker {id}"))?;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({ "removed_broker": id.0 }))?);
    }
    Ok(context.out.line(format!("Removed broker {id}."))?)
}

/// Waits until the cluster counts a broker as down that cannot be reached.
async fn wait_for_session(admin: &Admin, id: BrokerId) -> Result<()> {
    let began = Instant::now();
    while admin.describe_cluster().await?.nodes.iter().any(|node| node.id == id && !node.fenced) {
        if began.elapsed() > SESSION_MAX {
            bail!("broker {id} cannot be reached from here, but runs; stop it first");
        }
        sleep(PAUSE).await;
    }
    Ok(())
}
