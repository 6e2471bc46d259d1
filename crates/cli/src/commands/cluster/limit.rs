//! The limit for replicas that are moved: how many bytes per second each broker may send and fetch, or copy from one
//! log directory to another.
//!
//! These are Kafka's own configs, so a new limit holds at once and for every move. Between brokers, they are set for
//! all. Milena applies them only to replicas that a reassignment adds, and to those that topics list. So a limit that
//! stays behind does no harm. Apache Kafka applies them only to what topics list, so there [these lists](super::lists)
//! are needed, too.

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigOp, ConfigResource, ConfigSource, ResourceType},
};
use metadata::balance::Plan;
use protocol::{sorted::SortedSet, types::BrokerId};

use crate::{terminal::note, text};

/// For what leaders send, and for what followers fetch.
const RATES: &[&str] = &["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// For what a broker copies from one log directory to another.
const DIRS_RATE: &[&str] = &["replica.alter.log.dirs.io.max.bytes.per.second"];
/// The limit if there is none: about half of what a disk or a network of 1 Gbit/s does.
const DEFAULT: u64 = 64 << 20;
/// A config that only brokers of Milena have.
const OURS: &str = "milena.durability";

/// Reads the value of `--max`, such as `100MB` or `64MiB/s`.
pub(super) fn parse_rate(text: &str) -> Result<u64, String> {
    let text = text.trim();
    match tools::units::size(text.strip_suffix("/s").unwrap_or(text), 1).map_err(|error| error.to_string())? {
        0 => Err("with 0, nothing would ever move".to_owned()),
        rate if i64::try_from(rate).is_err() => Err("it is too large".to_owned()),
        rate => Ok(rate),
    }
}

/// A limit that may not be in force yet.
pub(super) struct Limit {
    /// In bytes per second.
    pub(super) rate: u64,
    resource: ConfigResource,
    /// The configs to set. Without `--max`, those that have a value keep it.
    names: Vec<&'static str>,
}

impl Limit {
    /// The limit of all brokers for what they send to each other.
    pub(super) async fn of_brokers(admin: &Admin, max: Option<u64>) -> Result<Self> {
        Self::of(admin, broker(String::new()), RATES, max).await
    }

    /// The limit of one broker for what it copies from one log directory to another.
    pub(super) async fn of_dirs(admin: &Admin, id: BrokerId, max: Option<u64>) -> Result<Self> {
        Self::of(admin, broker(id.to_string()), DIRS_RATE, max).await
    }

    /// `max`, or else the lowest of the configs, or else the default.
    async fn of(admin: &Admin, resource: ConfigResource, names: &[&'static str], max: Option<u64>) -> Result<Self> {
        if let Some(rate) = max {
            return Ok(Self { rate, resource, names: names.to_vec() });
        }
        let mut set = admin.repeating(async || admin.describe_configs(&resource, Some(names), false).await).await?;
        set.retain(|config| config.source != ConfigSource::Default && config.value.is_some());
        let rate = set.iter().filter_map(|config| config.value.as_ref()?.parse().ok()).min().unwrap_or(DEFAULT);
        let names = names.iter().copied().filter(|name| !set.iter().any(|config| config.name == *name)).collect();
        Ok(Self { rate, resource, names })
    }

    /// Refuses a stored limit with which the copies of this plan would never end.
    pub(super) fn for_plan(self, plan: &Plan) -> Result<Self> {
        if self.rate == 0 && plan.copies() > 0 {
            let limit = match &*self.resource.name {
                "" => "the cluster limits copies between brokers".to_owned(),
                id => format!("broker {id} limits copies between its log directories"),
            };
            bail!("{limit} to 0 bytes per second, so nothing would move; set another limit, as in --max 64MiB");
        }
        Ok(self)
    }

    /// Puts it in force.
    pub(super) async fn set(&self, admin: &Admin) -> Result<()> {
        let value = Some(self.rate.to_string());
        let set = |name: &&str| ConfigChange { name: (*name).to_owned(), op: ConfigOp::Set, value: value.clone() };
        let changes = self.names.iter().map(set).collect::<Vec<_>>();
        if !changes.is_empty() {
            admin.repeating(async || admin.alter_configs(&self.resource, &changes, false).await).await?;
        }
        Ok(())
    }
}

pub(super) fn broker(name: String) -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name }
}

/// Warns of the limits of single brokers, which count instead of the limit of all.
pub(super) async fn warn_of_own(admin: &Admin, brokers: &SortedSet<BrokerId>, rate: u64, program: &str) -> Result<()> {
    for id in brokers {
        let configs = match admin.describe_configs(&broker(id.to_string()), Some(RATES), false).await {
            Err(error) if error.is_of_lost_broker() => continue,
            configs => configs?,
        };
        for config in configs.into_iter().filter(|config| config.source == ConfigSource::DynamicBroker) {
            let own = config.value.and_then(|value| value.parse::<i64>().ok());
            if let Some(own) = own.filter(|own| own.unsigned_abs() != rate) {
                let (name, own) = (config.name, text::size(own));
                note!("Warning: broker {id} has its own limit of {own}/s, which counts instead of --max.");
                note!("To remove it, run `{program} config alter broker {id} --unset {name}`.");
            }
        }
    }
    Ok(())
}

/// Whether a broker runs Milena, and not Apache Kafka.
pub(super) async fn is_ours(admin: &Admin, id: BrokerId) -> Result<bool, AdminError> {
    Ok(!admin.describe_configs(&broker(id.to_string()), Some(&[OURS]), false).await?.is_empty())
}

/// Whether topics have to list the replicas that are limited, because one of these brokers runs Apache Kafka.
pub(super) async fn needs_lists(admin: &Admin, brokers: &SortedSet<BrokerId>) -> Result<bool> {
    for id in brokers {
        match is_ours(admin, *id).await {
            Ok(false) => return Ok(true),
            Err(error) if !error.is_of_lost_broker() => return Err(error.into()),
            _ => {}
        }
    }
    Ok(false)
}
