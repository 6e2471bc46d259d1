//! Lets drained brokers and log directories receive new partitions again.

use std::convert::Infallible;

use client::Admin;
use protocol::types::BrokerId;
use tools_common::{Change, Error, Plan, Progress, ResultExt as _, Value};

use super::{Event, ReassignmentGuard, StaticCordon, Warning, cordon, log_dirs::LogDirs, with_acls};

#[derive(Debug)]
pub struct UncordonPlan {
    pub brokers: Vec<BrokerId>,
}

#[derive(Debug)]
pub struct UncordonDirPlan {
    pub(super) broker: BrokerId,
    pub(super) path: String,
}

#[derive(Debug)]
pub enum Uncordoned {
    Brokers(Vec<BrokerId>),
    LogDir { broker: BrokerId, path: String },
}

impl UncordonPlan {
    /// For previews. `apply` leaves this to the controller, since Apache Kafka before 4.0 does not list fenced brokers.
    pub async fn check_listed(&self, admin: &Admin) -> Result<(), Error> {
        let nodes = with_acls(async { Ok(admin.describe_cluster().await?.nodes) }).await?;
        match self.brokers.iter().find(|id| nodes.iter().all(|node| node.id != **id)) {
            Some(unknown) => Err(ReassignmentGuard::UnknownBroker(*unknown).into()),
            None => Ok(()),
        }
    }
}

impl Plan for UncordonPlan {
    type Warning = Infallible;
    type Event = Event;
    type Outcome = Uncordoned;

    fn changes(&self) -> Vec<Change> {
        self.brokers.iter().map(|id| change(format!("Broker {id}"))).collect()
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Event>) -> Result<Uncordoned, Error> {
        with_acls(async {
            for id in &self.brokers {
                cordon::uncordon(admin, *id).await.prefixed(format!("broker {id}"))?;
            }
            for id in &self.brokers {
                check_static_cordon(admin, *id, progress).await?;
            }
            Ok(Uncordoned::Brokers(self.brokers))
        })
        .await
    }
}

impl UncordonDirPlan {
    pub async fn new(admin: &Admin, broker: BrokerId, path: &str) -> Result<Self, Error> {
        let path = with_acls(async { LogDirs::fetch(admin, broker, None).await?.resolve(path) }).await?;
        Ok(Self { broker, path })
    }
}

impl Plan for UncordonDirPlan {
    type Warning = Infallible;
    type Event = Event;
    type Outcome = Uncordoned;

    fn changes(&self) -> Vec<Change> {
        vec![change(format!("{} on broker {}", self.path, self.broker))]
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Event>) -> Result<Uncordoned, Error> {
        let Self { broker, path } = self;
        with_acls(async {
            let dirs = LogDirs::fetch(admin, broker, None).await?;
            let others = dirs.cordoned_except(&path);
            if others.is_empty() {
                cordon::uncordon(admin, broker).await?;
                if let Some(cordon) = StaticCordon::fetch(admin, broker).await?.filter(|cordon| cordon.covers(&path)) {
                    return Err(ReassignmentGuard::LogDirStillCordoned { broker, path, cordon }.into());
                }
            } else {
                cordon::cordon_dirs(admin, broker, &others).await?;
            }
            Ok(Uncordoned::LogDir { broker, path })
        })
        .await
    }
}

/// The old state is not read: uncordoning is idempotent, and has to work while a broker is down.
fn change(subject: String) -> Change {
    Change::new(subject, Value::Unknown, Value::State("uncordoned"))
}

/// Fails if the broker's configuration file cordons all its log directories.
async fn check_static_cordon(admin: &Admin, id: BrokerId, progress: &dyn Progress<Event>) -> Result<(), Error> {
    match StaticCordon::fetch(admin, id).await {
        Ok(None) => {}
        Ok(Some(cordon)) => {
            if admin.describe_log_dirs(id).await?.iter().all(|dir| cordon.covers(&dir.path)) {
                return Err(ReassignmentGuard::BrokerStillCordoned(id, cordon).into());
            }
            progress.report(Warning::PartlyCordoned(id, cordon).into());
        }
        Err(error) => progress.report(Warning::StaticCordonUnknown(id, error).into()),
    }
    Ok(())
}
