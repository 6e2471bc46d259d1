//! Compares an existing topic with a request to create it.

use std::fmt;

use client::{
    Admin,
    admin::{ConfigResource, NewTopic, ResourceType},
    cluster::Topic,
};
use protocol::types::BrokerId;
use serde_json::{Value, json};
use tools_common::{Error, ToJson};

use super::{replication_factors, select_one};
use crate::config::is_secret;

/// A setting that does not have the requested value.
#[derive(Debug)]
pub struct Difference {
    /// `partitions`, `replication_factor`, `replica_assignment` or the name of a config.
    name: String,
    /// `None` if the topic has no such config.
    current: Option<String>,
    requested: String,
}

/// Compares only what the request specifies. An inherited config with the requested value is no difference.
pub(super) async fn find(admin: &Admin, new: &NewTopic) -> Result<Vec<Difference>, Error> {
    let mut differences = Vec::new();
    if new.partitions.is_some() || new.replication_factor.is_some() || !new.assignment.is_empty() {
        let topic = select_one(admin, &new.name, &[]).await?;
        differences = of_layout(&topic, new);
    }
    if !new.configs.is_empty() {
        let resource = ConfigResource { kind: ResourceType::Topic, name: new.name.clone() };
        let entries = admin.describe_configs(&resource, None, false).await?;
        for (name, value) in &new.configs {
            let current = entries.iter().find(|entry| entry.name == *name).and_then(|entry| entry.value.clone());
            if !current.as_deref().is_some_and(|current| is_same(current, value)) {
                let requested = if is_secret(name, value) { "(hidden)".to_owned() } else { value.clone() };
                differences.push(Difference { name: name.clone(), current, requested });
            }
        }
    }
    Ok(differences)
}

fn of_layout(topic: &Topic, new: &NewTopic) -> Vec<Difference> {
    let least = topic.partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
    // A negative number selects the broker's default.
    let partitions = new.partitions.filter(|count| *count > 0).map(|count| count.to_string());
    let factor = new.replication_factor.filter(|count| *count > 0).map(|count| count.to_string());
    let replicas = (!new.assignment.is_empty()).then(|| assignment(new.assignment.values()));
    let settings = [
        ("partitions", topic.partitions.len().to_string(), partitions),
        ("replication_factor", replication_factors(topic, least), factor),
        ("replica_assignment", assignment(topic.partitions.iter().map(|partition| &partition.replicas)), replicas),
    ];
    let mut differences = Vec::new();
    for (name, current, requested) in settings {
        if let Some(requested) = requested.filter(|requested| *requested != current) {
            differences.push(Difference { name: name.to_owned(), current: Some(current), requested });
        }
    }
    differences
}

/// In the syntax of `--replica-assignment`.
fn assignment<'a>(partitions: impl Iterator<Item = &'a Vec<BrokerId>>) -> String {
    let ids = partitions.map(|replicas| replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(":"));
    ids.collect::<Vec<_>>().join(",")
}

/// Brokers may describe a value in another spelling, such as `0.5` for `0.50`, or a list without its spaces.
fn is_same(current: &str, requested: &str) -> bool {
    match (current.parse::<f64>(), requested.parse::<f64>()) {
        (Ok(a), Ok(b)) if current.contains('.') => a.total_cmp(&b).is_eq(),
        _ => current.replace(' ', "").eq_ignore_ascii_case(&requested.replace(' ', "")),
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {}, not {}", self.name, self.current.as_deref().unwrap_or("unset"), self.requested)
    }
}

impl ToJson for Difference {
    fn to_json(&self) -> Value {
        json!({ "name": self.name, "current": self.current, "requested": self.requested })
    }
}
