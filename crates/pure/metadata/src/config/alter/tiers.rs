//! Which configs a tiered topic can have.
//!
//! Source: Kafka `LogConfig.validateTopicLogConfigValues`.

use super::{AlterError, Standing};
use crate::config::{layers::Overrides, topic::TopicConfig};

/// Checks a change of a topic's configs.
pub(super) fn check(before: &Overrides, after: &Overrides, standing: Standing<'_>) -> Result<(), AlterError> {
    let refuse = |reason: &str| Err(AlterError::Conflict { reason: reason.to_owned() });
    // Most topics have nothing to do with it.
    let is_concerned = |name: &String| name.starts_with("remote.") || name.starts_with("local.");
    if !before.keys().chain(after.keys()).any(is_concerned) {
        return Ok(());
    }
    let own_configs = after;
    let (before, after) = (TopicConfig::new(standing.broker, before), TopicConfig::new(standing.broker, after));
    if !after.remote_storage {
        if before.remote_storage && !after.delete_on_disable {
            return refuse(
                "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote \
                 data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If \
                 you want to disable remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            );
        }
        return Ok(());
    }
    if !standing.has_remote_storage {
        return refuse(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log \
             storage. Set milena.remote.storage in server.properties on every node.",
        );
    }
    if after.cleanup_compact {
        return refuse("Remote log storage is unsupported for the compacted topics");
    }
    let pairs = [
        ("retention.ms", after.retention_ms, after.local_retention_ms),
        ("retention.bytes", after.retention_bytes, after.local_retention_bytes),
    ];
    for (name, total, local) in pairs {
        if after.copy_disabled && local != -2 && local != total {
            return refuse(&format!(
                "When `remote.log.copy.disable` is set to true, the `local.{name}` and `{name}` must be set to the \
                 identical value because there will be no more logs copied to the remote storage."
            ));
        }
        if total >= 0 && local != -2 && (local < 0 || local > total) {
            let reason = match local {
                ..0 => format!("not be -1 as {name} value is set as {total}."),
                _ => format!("not be more than {name} property value: {total}"),
            };
            return refuse(&format!("Invalid value {local} for configuration local.{name}: Value must {reason}"));
        }
    }
    let (local_ms, local_bytes) = after.local_retention();
    for (unit, lag, local) in [("ms", after.copy_lag_ms, local_ms), ("bytes", after.copy_lag_bytes, local_bytes)] {
        // Uploads cap an inherited lag at the local retention.
        if (0..lag).contains(&local) && own_configs.contains_key(&format!("remote.copy.lag.{unit}")) {
            return refuse(&format!(
                "Invalid value {lag} for configuration remote.copy.lag.{unit}: Value must not exceed \
                 local.retention.{unit} (effective value: {local})"
            ));
        }
    }
    Ok(())
}
