//! Quotas, and how much of them clients use.

use client::escape::for_shell;
use metadata::image::quotas::{Entity, QuotaType};
use protocol::{
    status::{QuotaEntityPart, QuotaUsage},
    types::BrokerId,
};
use serde_json::{Value, json};
use tools_common::{ToJson, human};

/// A limit or a rate, as in `10.0 MiB/s`.
#[must_use]
pub fn amount(of: QuotaType, value: f64) -> String {
    let digits = format!("{value:.3e}").parse().unwrap_or(value);
    let number = if value >= 1000.0 { value.round() } else { digits };
    match of {
        QuotaType::Produce | QuotaType::Fetch => format!("{}/s", human::size(value as i64)),
        QuotaType::Request => format!("{number} % of a thread"),
        QuotaType::Mutation => format!("{number} partitions/s"),
        QuotaType::Connection => format!("{number} connections/s"),
    }
}

/// The option of `milena quota` for a type.
#[must_use]
pub fn option(of: QuotaType) -> &'static str {
    match of {
        QuotaType::Produce => "--produce",
        QuotaType::Fetch => "--consume",
        QuotaType::Request => "--request-time",
        QuotaType::Mutation => "--partitions",
        QuotaType::Connection => "--connections",
    }
}

/// The options of `milena quota` for an entity.
#[must_use]
pub fn options(entity: &Entity) -> String {
    let option = |(of, name): (&str, Option<&str>)| match name {
        Some(name) => format!("--{of}={}", for_shell(name)),
        None => format!("--default-{of}"),
    };
    entity.parts().map(option).collect::<Vec<_>>().join(" ")
}

/// An entity as an object, such as `{"user": "etl", "client-id": null}`. Null is the default.
#[must_use]
pub fn entity_json(entity: &Entity) -> Value {
    entity.parts().collect()
}

/// A limit, and whose it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    pub entity: Entity,
    pub of: QuotaType,
    pub limit: f64,
}

impl ToJson for Quota {
    fn to_json(&self) -> Value {
        json!({ "entity": entity_json(&self.entity), "key": self.of.key(), "limit": self.limit })
    }
}

/// What the clients that share a meter have used at one broker, in the last minute.
#[derive(Clone, Debug, PartialEq)]
pub struct Usage {
    pub broker: BrokerId,
    /// Who they are, as far as their quota tells them apart.
    pub client: Entity,
    pub quota: Quota,
    pub rate: f64,
    /// The share of the time in which they had to wait.
    pub waiting: f64,
    /// Whether they had to wait in the last few seconds. `None` if the broker does not report that.
    pub is_throttled_now: Option<bool>,
}

impl Usage {
    /// `None` for a type of quota that this release does not know.
    pub fn from_status(broker: BrokerId, usage: &QuotaUsage) -> Option<Self> {
        let entity =
            |parts: &[QuotaEntityPart]| Entity::new(parts.iter().map(|part| (&part.entity_type, part.name.as_ref())));
        let quota = Quota { entity: entity(&usage.entity), of: QuotaType::from_key(&usage.key)?, limit: usage.limit };
        let QuotaUsage { rate, throttled: waiting, is_throttled_now, .. } = *usage;
        Some(Self { broker, client: entity(&usage.client), quota, rate, waiting, is_throttled_now })
    }

    /// Such as `62 %`.
    #[must_use]
    pub fn waits(&self) -> String {
        format!("{:.0} %", self.waiting * 100.0)
    }
}

impl ToJson for Usage {
    fn to_json(&self) -> Value {
        json!({
            "broker": self.broker.0,
            "client": entity_json(&self.client),
            "quota": self.quota.to_json(),
            "rate": self.rate,
            "waiting": self.waiting,
        })
    }
}
