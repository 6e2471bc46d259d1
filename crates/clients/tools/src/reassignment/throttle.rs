//! Replication throttles, between brokers and between a broker's log directories.
//!
//! These are Kafka's dynamic broker configs, so a new rate applies at once to every reassignment. Milena throttles only
//! replicas that are being added or that a topic lists, so a leftover rate is harmless. Apache Kafka throttles only the
//! [listed ones](super::throttled_replicas).

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigOp, ConfigResource, ConfigSource, ResourceType},
};
use metadata::balance::{Cluster, Plan as Moves};
use protocol::{sorted::SortedSet, types::BrokerId};
use tools_common::{Error, units};

use super::{ReassignmentGuard, Warning};

const REPLICATION_RATES: &[&str] = &["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const LOG_DIR_RATES: &[&str] = &["replica.alter.log.dirs.io.max.bytes.per.second"];
/// About half the throughput of a hard disk or a 1 Gbit/s network.
const DEFAULT_RATE: u64 = 64 << 20;
const MILENA_ONLY_CONFIG: &str = "milena.durability";

#[derive(Debug, thiserror::Error)]
pub enum InvalidRate {
    #[error(transparent)]
    Syntax(#[from] units::UnitError),
    #[error("the throttle must be greater than 0")]
    Zero,
    #[error("the throttle is too large")]
    TooLarge,
}

/// Parses bytes per second, such as `100MB` or `64MiB/s`.
pub fn parse_rate(text: &str) -> Result<u64, InvalidRate> {
    let text = text.trim();
    match units::size(text.strip_suffix("/s").unwrap_or(text), 1)? {
        0 => Err(InvalidRate::Zero),
        rate if i64::try_from(rate).is_err() => Err(InvalidRate::TooLarge),
        rate => Ok(rate),
    }
}

/// A throttle that may not have been applied yet.
pub(super) struct Throttle {
    /// Bytes per second.
    pub(super) rate: u64,
    resource: ConfigResource,
    names: &'static [&'static str],
    /// Whether the user gave the rate. If not, existing values are kept.
    is_explicit: bool,
}

impl Throttle {
    pub(super) async fn between_brokers(admin: &Admin, rate: Option<u64>, moves: &Moves) -> Result<Self, Error> {
        let throttle = Self::resolve(admin, broker_resource(None), REPLICATION_RATES, rate).await?;
        if throttle.blocks(moves) { Err(ReassignmentGuard::ZeroThrottle.into()) } else { Ok(throttle) }
    }

    pub(super) async fn between_dirs(
        admin: &Admin,
        id: BrokerId,
        rate: Option<u64>,
        moves: &Moves,
    ) -> Result<Self, Error> {
        let throttle = Self::resolve(admin, broker_resource(Some(id)), LOG_DIR_RATES, rate).await?;
        if throttle.blocks(moves) { Err(ReassignmentGuard::ZeroLogDirThrottle(id).into()) } else { Ok(throttle) }
    }

    /// Uses the given rate, else the lowest configured one, else the default.
    async fn resolve(
        admin: &Admin,
        resource: ConfigResource,
        names: &'static [&'static str],
        rate: Option<u64>,
    ) -> Result<Self, AdminError> {
        let is_explicit = rate.is_some();
        let rate = match rate {
            Some(rate) => rate,
            None => configured(admin, &resource, names).await?.0,
        };
        Ok(Self { rate, resource, names, is_explicit })
    }

    fn blocks(&self, moves: &Moves) -> bool {
        self.rate == 0 && moves.copies() > 0
    }

    /// Returns the throttle that is now in effect. Someone may have configured a rate since the plan was made.
    pub(super) async fn apply(&self, admin: &Admin) -> Result<Self, Error> {
        let (rate, names) = match self.is_explicit {
            true => (self.rate, self.names.to_vec()),
            false => configured(admin, &self.resource, self.names).await?,
        };
        let value = Some(rate.to_string());
        let set = |name: &&str| ConfigChange { name: (*name).to_owned(), op: ConfigOp::Set, value: value.clone() };
        let changes = names.iter().map(set).collect::<Vec<_>>();
        if !changes.is_empty() {
            admin.repeating(async || admin.alter_configs(&self.resource, &changes, false).await).await?;
        }
        Ok(Self { rate, resource: self.resource.clone(), ..*self })
    }

    /// Warns if a new replica might never catch up with producers.
    pub(super) fn too_low_warning(&self, moves: &Moves, cluster: &Cluster) -> Option<Warning> {
        let copied = moves.changes.iter().filter(|(_, change)| change.copies().next().is_some());
        let (write_rate, name) = copied.map(|(name, _)| (cluster.partitions[name].written, name)).max()?;
        (write_rate > self.rate / 2).then(|| Warning::ThrottleTooLow { partition: name.clone(), write_rate })
    }

    /// Warns of per-broker rates, which take precedence over this cluster-wide one.
    pub(super) async fn override_warnings(
        &self,
        admin: &Admin,
        brokers: &SortedSet<BrokerId>,
    ) -> Result<Vec<Warning>, AdminError> {
        let mut warnings = Vec::new();
        for &broker in brokers {
            let configs =
                match admin.describe_configs(&broker_resource(Some(broker)), Some(REPLICATION_RATES), false).await {
                    Err(error) if error.is_of_lost_broker() => continue,
                    configs => configs?,
                };
            for config in configs.into_iter().filter(|config| config.source == ConfigSource::DynamicBroker) {
                let rate = config.value.and_then(|value| value.parse().ok()).filter(|rate| *rate != self.rate);
                warnings.extend(rate.map(|rate| Warning::ThrottleOverridden { broker, config: config.name, rate }));
            }
        }
        Ok(warnings)
    }
}

/// The lowest rate in these configs or else the default, and the configs that are not set.
async fn configured(
    admin: &Admin,
    resource: &ConfigResource,
    names: &[&'static str],
) -> Result<(u64, Vec<&'static str>), AdminError> {
    let mut set = admin.repeating(async || admin.describe_configs(resource, Some(names), false).await).await?;
    set.retain(|config| config.source != ConfigSource::Default && config.value.is_some());
    let rate = set.iter().filter_map(|config| config.value.as_ref()?.parse().ok()).min().unwrap_or(DEFAULT_RATE);
    Ok((rate, names.iter().copied().filter(|name| !set.iter().any(|config| config.name == *name)).collect()))
}

/// `None` addresses the cluster-wide default.
pub(super) fn broker_resource(id: Option<BrokerId>) -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: id.map(|id| id.to_string()).unwrap_or_default() }
}

pub(super) async fn is_milena(admin: &Admin, id: BrokerId) -> Result<bool, AdminError> {
    Ok(!admin.describe_configs(&broker_resource(Some(id)), Some(&[MILENA_ONLY_CONFIG]), false).await?.is_empty())
}

/// Whether topics must list their throttled replicas, because one of the brokers runs Apache Kafka.
pub(super) async fn needs_replica_lists(admin: &Admin, brokers: &SortedSet<BrokerId>) -> Result<bool, AdminError> {
    for id in brokers {
        match is_milena(admin, *id).await {
            Ok(false) => return Ok(true),
            Err(error) if !error.is_of_lost_broker() => return Err(error),
            _ => {}
        }
    }
    Ok(false)
}
