//! Adds or removes a voter. A voter is a node together with its directory id, so one with a new disk is first removed
//! and then added.
//!
//! The leader remembers nodes for minutes after their last fetch. So a node counts as running only once it has fetched
//! again since the operation began.

use std::{convert::Infallible, time::Duration};

use client::{
    Admin,
    admin::{Endpoint, Quorum, QuorumReplica},
    cluster::Retry,
};
use health::Brokers;
use protocol::types::{BrokerId, Uuid};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Operation, Plan, Progress, RequiredAcl, ResultExt as _, ToJson, Value as PlanValue, cancellable,
};

use super::{QuorumGuard, endpoints, is_dynamic, quorum, time_of};

/// A node that runs fetches twice a second. After this time without a fetch, it counts as down.
pub(super) const SILENT_FOR: Duration = Duration::from_secs(3);

/// One change of the voters.
#[derive(Debug)]
pub struct Step {
    pub directory_id: Uuid,
    /// `None` if a request has got no clear answer.
    pub is_done: Option<bool>,
}

/// The removal of a controller's registration, which lets it act as a node of the cluster.
#[derive(Debug)]
pub struct Unregistration {
    /// `None` if the request has got no clear answer.
    pub is_done: Option<bool>,
}

/// What changes for one node. Without any step, it is a voter already.
#[derive(Debug)]
pub struct VoterPlan {
    pub id: BrokerId,
    pub removal: Option<Step>,
    pub addition: Option<Step>,
    pub unregistration: Option<Unregistration>,
    /// The listeners of the voter that is added.
    pub endpoints: Vec<Endpoint>,
    /// The voters in the end.
    pub voters: Vec<BrokerId>,
    /// Whether the node runs.
    pub is_running: bool,
    /// Whether a removed voter could be unregistered, if it were not running.
    pub stays_registered: bool,
}

impl VoterPlan {
    /// Plans to make a running controller a voter. If `listeners` is empty, they are looked up.
    pub async fn add(admin: &Admin, id: BrokerId, listeners: &[Endpoint]) -> Result<Self, Error> {
        Self::plan_addition(admin, id, listeners).await.requires([RequiredAcl::cluster(Operation::Alter)])
    }

    async fn plan_addition(admin: &Admin, id: BrokerId, listeners: &[Endpoint]) -> Result<Self, Error> {
        check_is_dynamic(admin).await?;
        let (mut now, mut retry) = (quorum(admin).await?, admin.cluster().retry());
        let began = time_of(&now).0;
        let (old, new) = loop {
            let is_running = |replica: &&QuorumReplica| replica.id == id && replica.last_fetch.0 >= began;
            let voter = now.voters.iter().find(|voter| voter.id == id);
            if voter.filter(is_running).is_some() {
                break (None, None);
            }
            let has_gone = |voter: &QuorumReplica| {
                time_of(&now).0.saturating_sub(voter.last_fetch.0) >= SILENT_FOR.as_millis() as i64
            };
            if let Some(observer) = now.observers.iter().find(is_running).filter(|_| voter.is_none_or(has_gone)) {
                break (voter.map(|voter| voter.directory_id), Some(observer.directory_id));
            }
            if !retry.again().await {
                return Err(match voter {
                    Some(_) => QuorumGuard::VoterNotFetching(id).into(),
                    None => QuorumGuard::ObserverNotFetching(id).into(),
                });
            }
            now = quorum(admin).await?;
        };
        if listeners.iter().any(|listener| listener.host.is_empty()) {
            return Err(QuorumGuard::ListenerWithoutHost.into());
        }
        let endpoints = match new {
            Some(_) if listeners.is_empty() => endpoints::find(admin, id).await?,
            Some(_) => listeners.to_vec(),
            None => Vec::new(),
        };
        if old.is_some() {
            check_majority(admin, id).await?;
        }
        let mut voters = others(&now, id).map(|voter| voter.id).chain([id]).collect::<Vec<_>>();
        voters.sort_unstable();
        let (removal, addition) = (old.map(step), new.map(step));
        Ok(Self {
            id,
            removal,
            addition,
            unregistration: None,
            endpoints,
            voters,
            is_running: true,
            stays_registered: false,
        })
    }

    /// Plans to remove a voter, which may be down, or to unregister a controller that is no voter.
    pub async fn remove(admin: &Admin, id: BrokerId) -> Result<Self, Error> {
        Self::plan_removal(admin, id).await.requires([RequiredAcl::cluster(Operation::Alter)])
    }

    async fn plan_removal(admin: &Admin, id: BrokerId) -> Result<Self, Error> {
        let now = quorum(admin).await?;
        let voter = now.voters.iter().find(|voter| voter.id == id);
        let version = admin.repeating(async || crate::feature::metadata_version(admin).await).await?;
        let can_unregister = version.has_controller_unregistration();
        if voter.is_some() {
            check_is_dynamic(admin).await?;
            check_majority(admin, id).await?;
            check_disks(admin, &now, id).await?;
        } else if !(can_unregister && endpoints::registered(admin).await.is_some_and(|all| all.contains_key(&id))) {
            return Err(QuorumGuard::NotAVoter(id).into());
        }
        let mut voters = others(&now, id).map(|voter| voter.id).collect::<Vec<_>>();
        voters.sort_unstable();
        let is_running = voter
            .or_else(|| now.observers.iter().filter(|it| it.id == id).max_by_key(|it| it.last_fetch.0))
            .is_some_and(|node| time_of(&now).0.saturating_sub(node.last_fetch.0) < SILENT_FOR.as_millis() as i64);
        // A running voter would register again at once. An observer may be only a broker by now.
        let stays_registered = can_unregister && is_running && voter.is_some();
        Ok(Self {
            id,
            removal: voter.map(|voter| step(voter.directory_id)),
            addition: None,
            unregistration: (can_unregister && !stays_registered).then_some(Unregistration { is_done: Some(false) }),
            endpoints: Vec::new(),
            voters,
            is_running,
            stays_registered,
        })
    }

    async fn change_voters(&mut self, admin: &Admin) -> Result<(), Error> {
        let (id, endpoints) = (self.id, &self.endpoints);
        if let Some(step) = &mut self.removal {
            check_majority(admin, id).await?;
            let directory_id = step.directory_id;
            step.is_done = None;
            let result = admin.repeating(async || admin.remove_voter(id, directory_id).await).await;
            step.is_done = if result.is_ok() { Some(true) } else { votes(admin, id, directory_id).await.map(|is| !is) };
            if let (Err(error), None | Some(false)) = (result, step.is_done) {
                return Err(Error::request(format!("cannot remove voter {id}"), error));
            }
        }
        if let Some(step) = &mut self.addition {
            let directory_id = step.directory_id;
            step.is_done = None;
            let result = admin.repeating(async || admin.add_voter(id, directory_id, endpoints).await).await;
            step.is_done = if result.is_ok() { Some(true) } else { votes(admin, id, directory_id).await };
            if let (Err(error), None | Some(false)) = (result, step.is_done) {
                return Err(Error::request(format!("cannot add voter {id}"), error));
            }
        }
        if let Some(step) = &mut self.unregistration {
            step.is_done = None;
            let result = admin.repeating(async || admin.unregister_controller(id).await).await;
            result.map_err(|error| Error::request(format!("cannot unregister controller {id}"), error))?;
            step.is_done = Some(true);
        }
        Ok(())
    }
}

impl Plan for &mut VoterPlan {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let directory = |step: &Option<Step>| {
            step.as_ref().map_or(PlanValue::None, |step| PlanValue::Text(step.directory_id.to_string()))
        };
        let (old, new) = (directory(&self.removal), directory(&self.addition));
        let voter = (old != new).then(|| Change::new(format!("voter {}", self.id), old, new));
        let registered = || PlanValue::Text("registered".to_owned());
        let unregistration = self.unregistration.iter();
        let unregistration =
            unregistration.map(|_| Change::new(format!("controller {}", self.id), registered(), PlanValue::None));
        voter.into_iter().chain(unregistration).collect()
    }

    /// The steps say what was done, also after an error.
    async fn apply(self, admin: &Admin, progress: &dyn Progress<Infallible>) -> Result<(), Error> {
        cancellable(progress, self.change_voters(admin)).await.requires([RequiredAcl::cluster(Operation::Alter)])
    }
}

fn step(directory_id: Uuid) -> Step {
    Step { directory_id, is_done: Some(false) }
}

fn others(quorum: &Quorum, id: BrokerId) -> impl Iterator<Item = &QuorumReplica> {
    quorum.voters.iter().filter(move |voter| voter.id != id)
}

/// Whether a node is a voter; `None` if unknown. A request that has failed may have been carried out before, for
/// example by a leader that has removed itself.
async fn votes(admin: &Admin, id: BrokerId, directory_id: Uuid) -> Option<bool> {
    let voters = quorum(admin).await.ok()?.voters;
    Some(voters.iter().any(|voter| voter.id == id && voter.directory_id == directory_id))
}

async fn check_is_dynamic(admin: &Admin) -> Result<(), Error> {
    if is_dynamic(admin).await? {
        return Ok(());
    }
    Err(QuorumGuard::StaticQuorum.into())
}

/// Checks that a majority of the other voters runs. A leader of Apache Kafka would remove the voter anyway, and then
/// the quorum could commit nothing any more.
async fn check_majority(admin: &Admin, id: BrokerId) -> Result<(), Error> {
    let (mut now, mut retry) = (quorum(admin).await?, Retry::within(SILENT_FOR * 2));
    let began = time_of(&now).0;
    loop {
        let count = others(&now, id).count();
        if count == 0 {
            return Err(QuorumGuard::OnlyVoter(id).into());
        }
        let silent = others(&now, id).filter(|voter| voter.last_fetch.0 < began);
        let silent = silent.map(|voter| voter.id).collect::<Vec<_>>();
        if count - silent.len() > count / 2 {
            return Ok(());
        }
        if !retry.again().await {
            let has_new_disk = |one: &&QuorumReplica| silent.contains(&one.id) && one.last_fetch.0 >= began;
            return Err(match now.observers.iter().find(has_new_disk) {
                Some(one) => QuorumGuard::VoterDiskReplaced { id, other: one.id }.into(),
                None => QuorumGuard::VotersDown { id, down: silent }.into(),
            });
        }
        now = quorum(admin).await?;
    }
}

/// Checks that this majority does not depend on a full disk. Such a voter keeps up until its reserve is used up.
async fn check_disks(admin: &Admin, quorum: &Quorum, id: BrokerId) -> Result<(), Error> {
    let is_running =
        |voter: &&QuorumReplica| time_of(quorum).0.saturating_sub(voter.last_fetch.0) < SILENT_FOR.as_millis() as i64;
    let running = others(quorum, id).filter(is_running).map(|voter| voter.id).collect::<Vec<_>>();
    let mut brokers = Brokers::of(&admin.describe_cluster().await?.nodes, time_of(quorum));
    brokers.look_at_disks(admin, &running, &[]).await;
    let unfit = running.iter().filter_map(|other| Some((other, brokers.trouble_of_voter(*other)?))).collect::<Vec<_>>();
    match unfit.first() {
        Some((other, trouble)) if running.len() - unfit.len() <= others(quorum, id).count() / 2 => {
            Err(QuorumGuard::VoterDiskUnhealthy { id, other: **other, trouble: *trouble }.into())
        }
        _ => Ok(()),
    }
}

impl ToJson for VoterPlan {
    fn to_json(&self) -> Value {
        let step = |step: &Step| json!({ "directory_id": step.directory_id.to_string(), "done": step.is_done });
        let results = self.removal.iter().chain(&self.addition).map(|step| step.is_done);
        let mut results = results.chain(self.unregistration.iter().map(|step| step.is_done));
        json!({
            "controller": self.id.0,
            "executed": results.any(|is_done| is_done != Some(false)),
            "remove": self.removal.as_ref().map(step),
            "add": self.addition.as_ref().map(step),
            "unregister": self.unregistration.as_ref().map(|step| json!({ "done": step.is_done })),
            "endpoints": self.endpoints.iter().map(ToString::to_string).collect::<Value>(),
            "new_voters": self.voters.to_json(),
        })
    }
}
