//! Lists, adds and removes the voters of the metadata quorum, as Kafka's `MetadataQuorumCommand` does.
//!
//! That tool reads the files of a new controller. This asks the cluster instead: the leader knows the directory id of
//! every node that fetches from it, and [`endpoints`] finds the listeners.

use client::{
    Admin,
    admin::{Endpoint, Quorum, QuorumReplica},
    cluster::Retry,
};
use protocol::types::{BrokerId, Timestamp, Uuid};
use serde_json::{Value, json};
use tools_common::{Error, ToJson};

mod change;
mod endpoints;
mod guard;

pub use health::active_controller::{active, after_election};

pub use change::{Step, Unregistration, VoterPlan};
pub use guard::QuorumGuard;

/// A node that follows the metadata log.
#[derive(Debug)]
pub struct Controller {
    pub id: BrokerId,
    /// `leader`, `voter` or `observer`; `elected` for a leader that cannot commit.
    pub role: &'static str,
    pub directory_id: Option<Uuid>,
    /// Empty if unknown.
    pub endpoints: Vec<Endpoint>,
    /// How many records it lacks. This and the next one are unknown until it has fetched from this leader.
    pub lag: Option<i64>,
    pub last_fetch_ms_ago: Option<i64>,
}

/// The voters, and the running controllers that could become voters.
#[derive(Debug)]
pub struct Controllers {
    pub items: Vec<Controller>,
    /// Whether voters can be added and removed. Otherwise `controller.quorum.voters` names them.
    pub is_dynamic: bool,
    /// Whether the observers include brokers, because the cluster does not say which nodes are controllers.
    pub may_have_brokers: bool,
}

/// Asks the active controller.
pub async fn list(admin: &Admin) -> Result<Controllers, Error> {
    let first = quorum(admin).await?;
    let of_voters = admin.repeating(async || admin.voter_endpoints().await).await?;
    let registered = endpoints::registered(admin).await;
    let is_dynamic = is_dynamic(admin).await?;
    // This comes last, because it may leave a request without an answer, which holds up later ones.
    let mut quorum = after_election(admin, first).await;
    let is_listed = |id| registered.as_ref().is_none_or(|registered| registered.contains_key(&id));
    keep_running_observers(admin, &mut quorum, is_listed).await;
    let end = quorum.voters.iter().map(|voter| voter.log_end_offset.0).max().unwrap_or(0);
    let now = time_of(&quorum);
    let controller = |replica: &QuorumReplica, role, endpoints: Option<&Vec<Endpoint>>| Controller {
        id: replica.id,
        role,
        directory_id: Some(replica.directory_id).filter(|id| !id.is_zero()),
        endpoints: endpoints.cloned().unwrap_or_default(),
        lag: (replica.log_end_offset.0 >= 0).then(|| (end - replica.log_end_offset.0).max(0)),
        last_fetch_ms_ago: (replica.last_fetch.0 >= 0).then(|| (now.0 - replica.last_fetch.0).max(0)),
    };
    let mut items = Vec::new();
    for voter in &quorum.voters {
        let role = match Some(voter.id) {
            id if id == active(&quorum) => "leader",
            id if id == quorum.leader => "elected",
            _ => "voter",
        };
        items.push(controller(voter, role, of_voters.get(&voter.id)));
    }
    for observer in &quorum.observers {
        // The leader remembers the earlier disk of a node for some minutes.
        let mut all = quorum.voters.iter().chain(&quorum.observers);
        let is_replaced = all.any(|other| other.id == observer.id && other.last_fetch.0 > observer.last_fetch.0);
        let endpoints = registered.as_ref().map(|registered| registered.get(&observer.id));
        if !is_replaced && endpoints != Some(None) {
            items.push(controller(observer, "observer", endpoints.flatten()));
        }
    }
    items.sort_by_key(|controller| controller.id);
    let may_have_brokers = registered.is_none() && !quorum.observers.is_empty();
    Ok(Controllers { items, is_dynamic, may_have_brokers })
}

/// Drops the observers that have stopped. The leader remembers them for minutes, such as a dead voter that was removed.
/// So it waits for the next fetch of those that are listed.
async fn keep_running_observers(admin: &Admin, quorum: &mut Quorum, is_listed: impl Fn(BrokerId) -> bool) {
    let (began, mut retry) = (time_of(quorum).0, Retry::within(change::SILENT_FOR));
    let has_fetched = |observer: &QuorumReplica| observer.last_fetch.0 >= began;
    let is_recent = |observer: &QuorumReplica| began - observer.last_fetch.0 < change::SILENT_FOR.as_millis() as i64;
    let is_awaited = |observer: &QuorumReplica| is_listed(observer.id) && is_recent(observer) && !has_fetched(observer);
    while active(quorum).is_some() && quorum.observers.iter().any(is_awaited) {
        if !retry.again().await {
            quorum.observers.retain(has_fetched);
            break;
        }
        let Ok(Some(newer)) = admin.describe_quorum().await else { break };
        *quorum = newer;
    }
    quorum.observers.retain(is_recent);
}

async fn quorum(admin: &Admin) -> Result<Quorum, Error> {
    let quorum = admin.repeating(async || admin.describe_quorum().await).await;
    let quorum = quorum.map_err(|error| Error::request("cannot query the active controller", error))?;
    quorum.ok_or_else(|| QuorumGuard::NoQuorum.into())
}

/// The time on the clock of the leader, which counts as having just fetched.
fn time_of(quorum: &Quorum) -> Timestamp {
    Timestamp(quorum.voters.iter().map(|voter| voter.last_fetch.0).max().unwrap_or(0))
}

async fn is_dynamic(admin: &Admin) -> Result<bool, Error> {
    let features = admin.features().await?;
    Ok(features.iter().any(|feature| feature.name == crate::feature::KRAFT_VERSION && feature.level > 0))
}

impl ToJson for Controllers {
    fn to_json(&self) -> Value {
        let controllers = self.items.iter().map(|one| {
            json!({
                "id": one.id.0,
                "role": one.role,
                "directory_id": one.directory_id.map(|id| id.to_string()),
                "endpoints": one.endpoints.iter().map(ToString::to_string).collect::<Value>(),
                "lag": one.lag,
                "last_fetch_ms_ago": one.last_fetch_ms_ago,
            })
        });
        json!({
            "controllers": controllers.collect::<Value>(),
            "voters_can_change": self.is_dynamic,
            "observers_may_be_brokers": self.may_have_brokers,
        })
    }
}
