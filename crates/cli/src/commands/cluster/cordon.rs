//! The config that keeps new partitions away from the log directories of a broker.

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigOp, ConfigSource},
};
use protocol::types::BrokerId;

use super::{dir_names, limit::broker};

const CORDONED: &str = "cordoned.log.dirs";
/// Means all log directories, also later ones.
const ALL: &str = "*";

/// Keeps new partitions away from a broker.
pub(super) async fn close(admin: &Admin, id: BrokerId) -> Result<(), AdminError> {
    alter(admin, id, ConfigOp::Set, Some(ALL.to_owned())).await
}

/// Keeps new partitions away from these log directories, and from no others.
pub(super) async fn close_dirs(admin: &Admin, id: BrokerId, paths: &[&str]) -> Result<(), AdminError> {
    // Apache Kafka accepts them only as its own config spells them.
    let configs = admin.describe_configs(&broker(id.to_string()), Some(&["log.dir", "log.dirs"]), false).await?;
    let value = |name| configs.iter().find(|config| config.name == name).and_then(|config| config.value.as_deref());
    let spelled = value("log.dirs").filter(|dirs| !dirs.is_empty()).or(value("log.dir")).unwrap_or_default();
    let paths = paths.iter().map(|path| dir_names::find(path, spelled.split(',').map(str::trim)).unwrap_or(path));
    alter(admin, id, ConfigOp::Set, Some(paths.collect::<Vec<_>>().join(","))).await
}

/// Lets a broker get new partitions in all its log directories.
pub(super) async fn lift(admin: &Admin, id: BrokerId) -> Result<(), AdminError> {
    alter(admin, id, ConfigOp::Delete, None).await
}

/// The line in the file of a broker that keeps new partitions away, once the cordon has been lifted.
pub(super) struct Line(String);

impl Line {
    /// `None` if the file has none.
    pub(super) async fn of(admin: &Admin, id: BrokerId) -> Result<Option<Self>, AdminError> {
        let mut retry = admin.cluster().retry();
        loop {
            let config = admin.describe_configs(&broker(id.to_string()), Some(&[CORDONED]), false).await?.pop();
            // The broker hears of the change a little later than the controller.
            let is_old = config.as_ref().is_some_and(|config| config.source == ConfigSource::DynamicBroker);
            if !is_old || !retry.again().await {
                let value =
                    config.filter(|config| config.source == ConfigSource::StaticBroker).and_then(|one| one.value);
                return Ok(value.filter(|value| !value.trim().is_empty()).map(Self));
            }
        }
    }

    /// Whether it keeps new partitions away from a log directory.
    pub(super) fn closes(&self, path: &str) -> bool {
        self.0.trim() == ALL || dir_names::find(path, self.0.split(',')).is_some()
    }

    /// What to do about it.
    pub(super) fn remedy(&self) -> String {
        format!("its configuration file has the line {CORDONED}={}; delete that, and restart the broker", self.0)
    }
}

async fn alter(admin: &Admin, id: BrokerId, op: ConfigOp, value: Option<String>) -> Result<(), AdminError> {
    let (broker, changes) = (broker(id.to_string()), [ConfigChange { name: CORDONED.to_owned(), op, value }]);
    admin.repeating(async || admin.alter_configs(&broker, &changes, false).await).await
}
