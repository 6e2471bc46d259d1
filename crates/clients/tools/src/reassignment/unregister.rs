//! Unregisters a broker that has been drained and stopped.

use std::{convert::Infallible, time::Duration};

use client::{Admin, admin::AdminError};
use protocol::{ErrorCode, types::BrokerId};
use tokio::time::{Instant, sleep};
use tools_common::{Change, Error, Operation, Plan, Progress, RequiredAcl, ResultExt as _, Value};

use super::{Event, ReassignmentGuard, Warning, cordon, snapshot::Snapshot};

/// A killed broker is fenced when its session expires, after 9 seconds by default.
const FENCE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct UnregisterPlan {
    pub(super) broker: BrokerId,
    /// Apache Kafka before 4.0 does not list fenced brokers, so an unlisted broker may still be registered.
    is_listed: bool,
}

impl UnregisterPlan {
    pub async fn new(admin: &Admin, broker: BrokerId) -> Result<Self, Error> {
        let snapshot = Snapshot::fetch(admin, &[broker]).await.requires(acls())?;
        let is_listed = snapshot.cluster.brokers.contains_key(&broker);
        if is_listed {
            check_removable(admin, &snapshot, broker).await.requires(acls())?;
        }
        Ok(Self { broker, is_listed })
    }

    /// For previews, which cannot find out whether an unlisted broker exists.
    pub fn check_listed(&self) -> Result<(), Error> {
        if self.is_listed { Ok(()) } else { Err(ReassignmentGuard::BrokerNotListed(self.broker).into()) }
    }

    async fn unregister(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<(), Error> {
        let Self { broker, is_listed } = self;
        // A new broker with this id would inherit the cordon, which cannot be removed once the id is unregistered.
        if is_listed {
            match cordon::uncordon(admin, broker).await {
                Err(AdminError::Refused(error)) => progress.report(Warning::CordonLeftBehind(broker, error).into()),
                result => result?,
            }
        }
        match admin.unregister_broker(broker).await {
            Err(AdminError::Refused(error)) if !is_listed && error.code == ErrorCode::BROKER_ID_NOT_REGISTERED => {
                Err(ReassignmentGuard::UnknownBroker(broker).into())
            }
            result => result.prefixed(format!("broker {broker}")),
        }
    }
}

impl Plan for UnregisterPlan {
    type Warning = Infallible;
    type Event = Event;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        vec![Change::new(format!("Broker {}", self.broker), Value::State("registered"), Value::None)]
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<(), Error> {
        self.unregister(admin, progress).await.requires(acls())
    }
}

fn acls() -> [RequiredAcl; 2] {
    [RequiredAcl::cluster(Operation::Alter), RequiredAcl::topic(Operation::Describe, "*")]
}

async fn check_removable(admin: &Admin, snapshot: &Snapshot, broker: BrokerId) -> Result<(), Error> {
    if let Some(&replicas) = snapshot.replica_counts.get(&broker) {
        return Err(ReassignmentGuard::BrokerNotEmpty { broker, replicas }.into());
    }
    if snapshot.up.contains(&broker) {
        return Err(ReassignmentGuard::BrokerRunning(broker).into());
    }
    if admin.describe_quorum().await?.is_some_and(|quorum| quorum.voters.iter().any(|voter| voter.id == broker)) {
        let features = admin.describe_cluster().await?.features;
        return Err(match features.iter().any(|feature| feature.name == "kraft.version" && feature.level > 0) {
            true => ReassignmentGuard::DynamicVoter(broker).into(),
            false => ReassignmentGuard::StaticVoter(broker).into(),
        });
    }
    let started = Instant::now();
    while is_unfenced(admin, broker).await? {
        if started.elapsed() > FENCE_TIMEOUT {
            return Err(ReassignmentGuard::BrokerNotFenced(broker).into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn is_unfenced(admin: &Admin, broker: BrokerId) -> Result<bool, AdminError> {
    Ok(admin.describe_cluster().await?.nodes.iter().any(|node| node.id == broker && !node.fenced))
}
