//! The configs that a plan depends on, as they were when a person reviewed it.

use client::{
    Admin,
    admin::{ConfigResource, ResourceType},
};
use protocol::sorted::SortedMap;
use tools_common::{Error, TopicIds, Value, stale};

use super::{is_secret, label, own_source};

#[derive(Default, Hash)]
pub(super) struct Baseline {
    topic: TopicIds,
    /// Brokers never reveal a secret, so replacing one goes unnoticed.
    values: SortedMap<String, Value>,
}

impl Baseline {
    /// What cannot be read stays unknown, because an operator must be able to change configs during an outage.
    pub(super) async fn read(admin: &Admin, resource: &ConfigResource, names: &[&str]) -> Self {
        let topic = (resource.kind == ResourceType::Topic).then_some(resource.name.as_str());
        Self {
            topic: TopicIds::read(admin, topic).await.unwrap_or_default(),
            values: own_values(admin, resource, names).await.unwrap_or_default(),
        }
    }

    pub(super) fn value(&self, name: &str) -> Value {
        self.values.get(name).cloned().unwrap_or(Value::Unknown)
    }

    pub(super) async fn verify(&self, admin: &Admin, resource: &ConfigResource) -> Result<(), Error> {
        self.topic.verify(admin).await?;
        let names = self.values.keys().map(String::as_str).collect::<Vec<_>>();
        let now = own_values(admin, resource, &names).await?;
        match names.into_iter().find(|name| now.get(*name) != self.values.get(*name)) {
            Some(name) => Err(stale(format!("{name} of {}", label(resource)))),
            None => Ok(()),
        }
    }
}

async fn own_values(
    admin: &Admin,
    resource: &ConfigResource,
    names: &[&str],
) -> Result<SortedMap<String, Value>, Error> {
    let mut values = names.iter().map(|name| ((*name).to_owned(), Value::Unset)).collect::<SortedMap<_, _>>();
    if names.is_empty() {
        return Ok(values);
    }
    let entries = admin.repeating(async || admin.describe_configs(resource, Some(names), false).await).await;
    for entry in entries.map_err(|error| Error::request(label(resource), error))? {
        if let Some(value) = values.get_mut(&entry.name).filter(|_| entry.source == own_source(resource)) {
            let visible = entry.value.filter(|text| !entry.sensitive && !is_secret(&entry.name, text));
            *value = visible.map_or(Value::Hidden, Value::Text);
        }
    }
    Ok(values)
}
