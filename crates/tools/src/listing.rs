//! Reads a list that Milena's brokers show as read-only configs, because Kafka's protocol has no place for it.

use client::{
    Admin,
    admin::{AdminError, ConfigResource, ResourceType},
};
use protocol::types::BrokerId;

/// The rows of a list, each with its fields.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) rows: Vec<Vec<String>>,
    /// How many more the broker has.
    pub(crate) left_out: usize,
}

/// `None` if the broker has no such list, as those of Apache Kafka and of earlier releases.
pub(crate) async fn of(admin: &Admin, broker: BrokerId, name: &str) -> Result<Option<Listing>, AdminError> {
    let resource = ConfigResource { kind: ResourceType::Broker, name: broker.to_string() };
    let entries = admin.describe_configs(&resource, Some(&[name]), false).await?;
    let mut values = entries.into_iter().filter(|entry| entry.name == name).filter_map(|entry| entry.value);
    let Some(count) = values.next().and_then(|count| count.parse::<usize>().ok()) else { return Ok(None) };
    let rows = values.map(|row| row.split('\t').map(str::to_owned).collect()).collect::<Vec<_>>();
    Ok(Some(Listing { left_out: count.saturating_sub(rows.len()), rows }))
}
