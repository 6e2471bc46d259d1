//! Finds out whether a change of `cleanup.policy` lets retention delete what compaction has kept.
//!
//! A compacted topic has a retention too, 7 days by default, which has no effect until the policy has `delete`.

use client::{
    Admin,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, ResourceType},
};

const POLICY: &str = "cleanup.policy";
const LIMITS: [&str; 2] = ["retention.ms", "retention.bytes"];

/// What the changes would lose. Call this before they are made: retention acts within seconds.
pub async fn warning(admin: &Admin, resource: &ConfigResource, changes: &[ConfigChange]) -> Option<String> {
    if resource.kind != ResourceType::Topic || changes.iter().all(|change| change.name != POLICY) {
        return None;
    }
    // The right to change configs includes reading them, so the change meets the same error, and reports it.
    let entries = admin.describe_configs(resource, Some(&[POLICY, LIMITS[0], LIMITS[1]]), false).await.ok()?;
    let entry = |name: &str| entries.iter().find(|entry| entry.name == name);
    let change = |name: &str| changes.iter().rev().find(|change| change.name == name);
    let has = |list: Option<&str>, word: &str| list.is_some_and(|list| list.split(',').any(|one| one.trim() == word));
    let ConfigEntry { value: old, source, .. } = entry(POLICY)?;
    if !has(old.as_deref(), "compact") || has(old.as_deref(), "delete") {
        return None;
    }
    let ConfigChange { op, value: new, .. } = change(POLICY)?;
    let condition = match op {
        ConfigOp::Set | ConfigOp::Append if has(new.as_deref(), "delete") => "with delete in cleanup.policy",
        ConfigOp::Delete if *source == ConfigSource::Topic => "if log.cleanup.policy has delete, as it does by default",
        _ => return None,
    };
    let limit = |name: &&str| {
        let value = change(name).map_or_else(|| entry(name)?.value.as_deref(), |change| change.value.as_deref());
        match value {
            Some(value) if value.starts_with('-') => None,
            Some(value) => Some(format!("{name}={value}")),
            None => Some(format!("the default of {name}")),
        }
    };
    let limits = LIMITS.iter().filter_map(limit).collect::<Vec<_>>().join(" and ");
    (!limits.is_empty()).then(|| {
        format!(
            "{condition}, retention deletes old records of {} within seconds, also the last value of a key. It \
             applies {limits}. To keep all records, set retention.ms=-1 and retention.bytes=-1 in the same command",
            resource.name
        )
    })
}
