//! Keeps `milena.min.insync.racks` from being set while some brokers do not support it.
//!
//! Such a broker acknowledges writes regardless. It also drops the topic config from its metadata snapshots, so it
//! would still do that after its upgrade. A current controller [rejects the config itself](metadata::gate); this check
//! is for clusters whose controller is older.

use client::{
    Admin,
    admin::{AdminError, Refusal},
};
use metadata::racks::MIN_INSYNC_RACKS;
use protocol::ErrorCode;
use tools_common::human;

use crate::mirror::report::statuses;

/// Checks the names and values that a request sets. Brokers that do not report their status pass.
pub(crate) async fn check_support<'a>(
    admin: &Admin,
    configs: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<(), AdminError> {
    let is_above_one = |value: &str| value.trim().parse::<u32>().is_ok_and(|racks| racks > 1);
    if !configs.into_iter().any(|(name, value)| name == MIN_INSYNC_RACKS && is_above_one(value)) {
        return Ok(());
    }
    let brokers = admin.cluster().metadata(Some(&[]), false).await?.brokers;
    // One release added both mirrors and this config.
    let reports = statuses(admin, brokers.iter().map(|broker| broker.id)).await;
    let outdated = reports.iter().filter(|(_, report)| *report == Some(None)).map(|(id, _)| *id).collect::<Vec<_>>();
    if outdated.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{MIN_INSYNC_RACKS} is not supported by broker {}, which runs Apache Kafka or Milena 0.1.0",
        human::list(&outdated)
    );
    Err(Refusal { code: ErrorCode::INVALID_CONFIG, message }.into())
}
