//! The broker config `cordoned.log.dirs`, which keeps new partitions out of log directories.

use std::fmt;

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigOp, ConfigSource},
};
use protocol::types::BrokerId;

use super::{log_dir_path, throttle::broker_resource};

const CORDONED: &str = "cordoned.log.dirs";
/// Also covers directories that are added later.
const ALL: &str = "*";

pub(super) async fn cordon_broker(admin: &Admin, id: BrokerId) -> Result<(), AdminError> {
    alter(admin, id, ConfigOp::Set, Some(ALL.to_owned())).await
}

/// Replaces the set of cordoned directories.
pub(super) async fn cordon_dirs(admin: &Admin, id: BrokerId, paths: &[&str]) -> Result<(), AdminError> {
    // Apache Kafka accepts the paths only as its own config spells them.
    let configs = admin.describe_configs(&broker_resource(Some(id)), Some(&["log.dir", "log.dirs"]), false).await?;
    let value = |name| configs.iter().find(|config| config.name == name).and_then(|config| config.value.as_deref());
    let spelled = value("log.dirs").filter(|dirs| !dirs.is_empty()).or(value("log.dir")).unwrap_or_default();
    let paths = paths.iter().map(|path| log_dir_path::find(path, spelled.split(',').map(str::trim)).unwrap_or(path));
    alter(admin, id, ConfigOp::Set, Some(paths.collect::<Vec<_>>().join(","))).await
}

/// Deletes the dynamic config. A [`StaticCordon`] may remain.
pub(super) async fn uncordon(admin: &Admin, id: BrokerId) -> Result<(), AdminError> {
    alter(admin, id, ConfigOp::Delete, None).await
}

/// The value in the broker's configuration file, which no request can change.
#[derive(Clone, Debug)]
pub struct StaticCordon(String);

impl StaticCordon {
    /// Call this after [`uncordon`], since a dynamic value hides the static one.
    pub(super) async fn fetch(admin: &Admin, id: BrokerId) -> Result<Option<Self>, AdminError> {
        let mut retry = admin.cluster().retry();
        loop {
            let config = admin.describe_configs(&broker_resource(Some(id)), Some(&[CORDONED]), false).await?.pop();
            // The broker learns of the change slightly later than the controller.
            let is_old = config.as_ref().is_some_and(|config| config.source == ConfigSource::DynamicBroker);
            if !is_old || !retry.again().await {
                let value =
                    config.filter(|config| config.source == ConfigSource::StaticBroker).and_then(|one| one.value);
                return Ok(value.filter(|value| !value.trim().is_empty()).map(Self));
            }
        }
    }

    pub(super) fn covers(&self, path: &str) -> bool {
        self.0.trim() == ALL || log_dir_path::find(path, self.0.split(',')).is_some()
    }
}

impl fmt::Display for StaticCordon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its configuration file has the line {CORDONED}={}; remove the line and restart the broker", self.0)
    }
}

async fn alter(admin: &Admin, id: BrokerId, op: ConfigOp, value: Option<String>) -> Result<(), AdminError> {
    let (broker, changes) = (broker_resource(Some(id)), [ConfigChange { name: CORDONED.to_owned(), op, value }]);
    admin.repeating(async || admin.alter_configs(&broker, &changes, false).await).await
}
