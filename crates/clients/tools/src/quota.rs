//! The quotas of a cluster, which of them counts for a client, and how much of them is used.
//!
//! IP quotas match addresses and `localhost`. A quota that Apache Kafka stored for another hostname has no effect.

use std::net::IpAddr;

use client::{Admin, admin::AdminError};
pub use health::quota_usage::{Quota, Usage, amount, entity_json, option, options};
use metadata::image::QuotasImage;
pub use metadata::image::quotas::{CLIENT_ID, Entity, IP, QuotaType, USER};

use health::join_all;
use protocol::{status::Sections, types::BrokerId};
use serde_json::{Value, json};
use tools_common::{Error, Operation, RequiredAcl, ResultExt as _, ToJson, human};

mod alter;
mod limit;

pub use alter::{AlterQuotas, AlteredQuotas, QuotaEdit, QuotaGuard};
pub use limit::{format_limit, parse_limit};

/// All quotas, and their use.
#[derive(Debug)]
pub struct Quotas {
    pub quotas: Vec<Quota>,
    /// Those that wait most come first.
    pub usage: Vec<Usage>,
    /// The brokers whose use is missing, and why.
    pub unanswered: Vec<(BrokerId, String)>,
}

impl Quotas {
    /// Says which use may be missing, although all brokers have answered.
    #[must_use]
    pub fn caveat(&self) -> Option<&'static str> {
        let is_mutation = |quota: &Quota| quota.of == QuotaType::Mutation;
        (self.quotas.iter().any(is_mutation) && !self.usage.iter().any(|usage| is_mutation(&usage.quota))).then_some(
            "The active controller enforces controller_mutation_rate. If it is not also a broker, usage appears only \
             in its log and metrics.",
        )
    }
}

impl ToJson for Quotas {
    fn to_json(&self) -> Value {
        let unanswered = self.unanswered.iter().map(|(id, why)| json!({ "broker": id.0, "error": why }));
        json!({
            "quotas": self.quotas.iter().map(ToJson::to_json).collect::<Value>(),
            "usage": self.usage.iter().map(ToJson::to_json).collect::<Value>(),
            "unanswered": unanswered.collect::<Value>(),
        })
    }
}

#[must_use]
pub fn all(image: &QuotasImage) -> Vec<Quota> {
    let known = |(entity, key, limit): (&Entity, _, _)| {
        Some(Quota { entity: entity.clone(), of: QuotaType::from_key(key)?, limit })
    };
    image.iter().filter_map(known).collect()
}

/// The quotas as the brokers have them.
pub async fn image(admin: &Admin) -> Result<QuotasImage, AdminError> {
    let mut image = QuotasImage::default();
    for one in admin.repeating(async || admin.quotas().await).await? {
        let entity = Entity::new(one.entity);
        one.values.iter().for_each(|(key, value)| image.set(entity.clone(), key, Some(*value)));
    }
    Ok(image)
}

/// Asks for the quotas, and each broker for their use.
pub async fn list(admin: &Admin) -> Result<Quotas, Error> {
    let image = image(admin).await.requires([RequiredAcl::cluster(Operation::DescribeConfigs)])?;
    let mut all = Quotas { quotas: all(&image), usage: Vec::new(), unanswered: Vec::new() };
    if all.quotas.is_empty() {
        return Ok(all);
    }
    let nodes = admin.repeating(async || admin.describe_cluster().await).await?.nodes;
    let asked = nodes.iter().filter(|node| !node.fenced).map(async |node| {
        let usage = async { admin.node_status(node.id, Sections::QUOTAS).await.map(|report| report.node.quota_usage) };
        (node.id, tokio::time::timeout(health::response_timeout(admin), usage).await)
    });
    for (id, answer) in join_all(asked).await {
        let missing = match answer {
            Ok(Ok(Some(listing))) => {
                all.usage.extend(listing.items.iter().filter_map(|row| Usage::from_status(id, row)));
                let more = human::counted(listing.omitted as i64, "more client");
                (listing.omitted > 0).then(|| format!("the broker omitted {more}"))
            }
            Ok(Ok(None)) => Some("the broker runs Apache Kafka or an older Milena version".to_owned()),
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the broker did not respond".to_owned()),
        };
        all.unanswered.extend(missing.map(|why| (id, why)));
    }
    let share = |usage: &Usage| usage.rate / usage.quota.limit;
    all.usage.sort_by(|one, other| other.waiting.total_cmp(&one.waiting).then(share(other).total_cmp(&share(one))));
    Ok(all)
}

/// Which quota of a type counts for a client.
#[derive(Debug)]
pub struct Check {
    pub of: QuotaType,
    /// All that would fit, the strongest first. Only that one counts.
    pub fitting: Vec<Quota>,
}

impl ToJson for Check {
    fn to_json(&self) -> Value {
        let mut fitting = self.fitting.iter().map(ToJson::to_json);
        json!({ "key": self.of.key(), "quota": fitting.next(), "overridden": fitting.collect::<Value>() })
    }
}

/// The quotas of a user with a client id, and those of an address.
pub async fn check(
    admin: &Admin,
    user: Option<&str>,
    client_id: Option<&str>,
    address: Option<IpAddr>,
) -> Result<Vec<Check>, Error> {
    let image = image(admin).await.requires([RequiredAcl::cluster(Operation::DescribeConfigs)])?;
    let client = user.or(client_id).map(|_| (user.unwrap_or("ANONYMOUS"), client_id.unwrap_or_default()));
    let of_type = |of: QuotaType| {
        let levels = match of {
            QuotaType::Connection => image.levels_of_address(address?),
            _ => client.map(|(user, client_id)| Entity::levels(user, client_id).into())?,
        };
        let quota = |entity| Some(Quota { limit: image.get(&entity, of.key())?, entity, of });
        Some(Check { of, fitting: levels.into_iter().filter_map(quota).collect() })
    };
    Ok(QuotaType::ALL.into_iter().filter_map(of_type).collect())
}
