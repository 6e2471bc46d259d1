//! Checks the configs of groups against the limits that the broker sets.
//!
//! Source: Kafka `GroupConfig.validateValues`.

use super::AlterError;
use crate::config::def::ResourceType;
use crate::config::layers::{BrokerLayers, Overrides};
use crate::config::table;
use crate::config::value::Value;

/// Group configs with limits: `x.y` is limited by the broker configs `group.x.min.y` and `group.x.max.y`.
const BOUNDED: [(&str, &str); 12] = [
    ("consumer", "heartbeat.interval.ms"),
    ("consumer", "session.timeout.ms"),
    ("consumer", "assignment.interval.ms"),
    ("share", "heartbeat.interval.ms"),
    ("share", "session.timeout.ms"),
    ("share", "record.lock.duration.ms"),
    ("share", "delivery.count.limit"),
    ("share", "partition.max.record.locks"),
    ("share", "assignment.interval.ms"),
    ("streams", "heartbeat.interval.ms"),
    ("streams", "session.timeout.ms"),
    ("streams", "assignment.interval.ms"),
];

/// Checks the configs of a group against the broker's limits, and each session timeout against its heartbeat interval.
pub(super) fn check(broker: BrokerLayers<'_>, overrides: &Overrides) -> Result<(), AlterError> {
    let conflict = |reason: String| Err(AlterError::Conflict { reason });
    let value = |name: &str| match broker.effective(table::find(ResourceType::Group, name)?, overrides)? {
        Value::Int(value) => Some(value),
        _ => None,
    };
    for (kind, setting) in BOUNDED {
        let name = format!("{kind}.{setting}");
        let [min, max] = ["min", "max"].map(|end| broker.int(&format!("group.{kind}.{end}.{setting}")));
        if value(&name).is_some_and(|value| !(min..=max).contains(&value)) {
            return conflict(format!("{name} must be in the range {min} to {max} inclusive."));
        }
    }
    if overrides.get(crate::dead_letters::TOPIC_NAME).is_some_and(|topic| topic.trim().starts_with("__")) {
        return conflict(format!("{}: the name must not start with '__'", crate::dead_letters::TOPIC_NAME));
    }
    for role in ["standby", "warmup"] {
        let (name, max) = (format!("streams.num.{role}.replicas"), format!("group.streams.max.{role}.replicas"));
        if value(&name).is_some_and(|value| value > broker.int(&max)) {
            return conflict(format!("{name} must be less than or equal to {} ({max})", broker.int(&max)));
        }
    }
    let (name, min) = ("streams.task.offset.interval.ms", "group.streams.min.task.offset.interval.ms");
    if value(name).is_some_and(|value| value < broker.int(min)) {
        return conflict(format!("{name} must be greater than or equal to {} ({min})", broker.int(min)));
    }
    for kind in ["consumer", "share", "streams"] {
        let (session, heartbeat) = (format!("{kind}.session.timeout.ms"), format!("{kind}.heartbeat.interval.ms"));
        if value(&session) <= value(&heartbeat) {
            return conflict(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}
