//! Checks the configs that a resource would have after a change.

use security::{Mechanism, jaas::Module, secret};

use super::{AlterError, Altered, Standing, VALUE_BYTES_MAX, groups, mirrors, tiers};
use crate::config::access::{self, Verdict};
use crate::config::def::{ConfigDef, Mode, ResourceType, Status};
use crate::config::layers::{BrokerLayers, Overrides};
use crate::config::providers::{PROVIDERS, has_reference, is_of_security};
use crate::config::resolved::ONLY_SECURITY;
use crate::config::server;
use crate::config::table::{self, LISTENER_PREFIX};
use crate::config::value::{self, Value};
use crate::config::{client_metrics, topic_rules};

/// The only config of a single broker that can change while it runs.
const CORDONED: &str = "cordoned.log.dirs";

/// Checks the name of the resource. Whether a topic name is valid is checked when the topic is looked up.
pub(super) fn resource_name(resource: ResourceType, name: &str) -> Result<(), AlterError> {
    let wrong = |reason: String| Err(AlterError::ResourceName { reason });
    match resource {
        ResourceType::Broker if name.is_empty() => Ok(()),
        // Whether there is such a broker is checked when it is looked up.
        ResourceType::Broker if name.parse::<i32>().is_err() => {
            wrong(format!("Node id must be an integer, but it is: {name}"))
        }
        ResourceType::Topic if name.is_empty() => wrong("Default topic resources are not allowed.".to_owned()),
        ResourceType::Group if name.is_empty() => wrong("Default group resources are not allowed.".to_owned()),
        ResourceType::ClientMetrics if name.is_empty() => wrong("Subscription name can't be empty".to_owned()),
        _ => Ok(()),
    }
}

/// Checks the changes, and all configs that the resource would have afterwards.
pub(super) fn changes(
    resource: ResourceType,
    resource_name: &str,
    existing: &Overrides,
    changes: Vec<(String, Option<String>)>,
    standing: Standing<'_>,
) -> Result<Altered, AlterError> {
    let mut after = existing.clone();
    for (name, value) in &changes {
        match value {
            Some(value) if value.len() > VALUE_BYTES_MAX => return Err(AlterError::TooLong),
            Some(value) => after.insert(name.clone(), value.clone()),
            None => after.remove(name),
        };
    }
    if resource == ResourceType::Broker {
        let is_default = resource_name.is_empty();
        if is_default {
            mirrors::check_mirrors(existing, &changes)?;
        }
        for (name, value) in &changes {
            // Any config may be removed, even one that could not be set.
            if let Some(value) = value {
                broker_config(name, value, is_default, standing)?;
            }
        }
        min_isr(&changes, is_default, standing)?;
        if !standing.has_cordoned_dirs && changes.iter().any(|(name, _)| name == CORDONED) {
            return Err(AlterError::CordonNeedsVersion);
        }
        let layers = match is_default {
            true => BrokerLayers { cluster_default: &after, ..standing.broker },
            false => BrokerLayers { per_broker: &after, ..standing.broker },
        };
        server::check_dynamic(layers).map_err(|error| AlterError::BrokerRule { reason: error.to_string() })?;
    } else {
        // Another version may have stored configs that this one does not know. They must not block changes.
        let is_foreign = |name: &str, value| table::find(resource, name).is_none() && existing.get(name) == Some(value);
        for (name, value) in after.iter().filter(|(name, value)| !is_foreign(name, *value)) {
            resource_config(resource, name, value)?;
        }
        for (name, value) in &changes {
            if let (Some(value), Some(def)) = (value, table::find(resource, name)) {
                supported(def, name, value)?;
            }
        }
    }
    match resource {
        ResourceType::Topic => {
            compaction_lags(standing.broker, &after)?;
            tiers::check(existing, &after, standing)?;
        }
        ResourceType::Group => groups::check(standing.broker, &after)?,
        ResourceType::Broker | ResourceType::ClientMetrics => {}
    }
    Ok(Altered { changes, restated: Vec::new() })
}

/// A config of a topic, group or subscription.
fn resource_config(resource: ResourceType, name: &str, text: &str) -> Result<(), AlterError> {
    let Some(def) = table::find(resource, name) else {
        return Err(AlterError::UnknownName { resource, name: name.to_owned() });
    };
    match value::parse(def, text) {
        Err(_) if def.is_misplaced_secret(text) => Err(refused(name, secret::IN_A_VALUE)),
        Ok(Value::List(patterns)) if resource == ResourceType::ClientMetrics && name == "match" => {
            match patterns.into_iter().find(|pattern| client_metrics::selector(pattern).is_none()) {
                Some(pattern) => Err(AlterError::MetricsPattern { pattern }),
                None => Ok(()),
            }
        }
        Ok(_) => Ok(()),
        Err(_) if resource == ResourceType::ClientMetrics && text.trim().parse::<i32>().is_ok() => {
            Err(AlterError::MetricsInterval { value: text.to_owned() })
        }
        Err(error) => Err(AlterError::Invalid { resource, error }),
    }
}

/// A config that Milena does not support can only be set to its default, however that is written.
fn supported(def: &ConfigDef, name: &str, text: &str) -> Result<(), AlterError> {
    let default = def.default.and_then(|default| value::parse(def, default).ok());
    let is_fine = matches!(def.status, Status::Works | Status::NotNeeded);
    if is_fine || default.is_some() && value::parse(def, text).ok() == default {
        return Ok(());
    }
    Err(AlterError::NotSupportedYet { name: name.to_owned(), default: def.default })
}

fn refused(name: &str, reason: &str) -> AlterError {
    AlterError::Conflict { reason: format!("{name}: {reason}") }
}

/// Checks a config of one broker, or of all brokers if `is_default`.
fn broker_config(name: &str, text: &str, is_default: bool, standing: Standing<'_>) -> Result<(), AlterError> {
    let owned = || name.to_owned();
    if mirrors::is_managed(ResourceType::Broker, name) {
        let reason = "Mirrors apply to the whole cluster; set them as defaults for all brokers.".to_owned();
        return if is_default { Ok(()) } else { Err(AlterError::Conflict { reason }) };
    }
    // With a provider of its own, a client could make the node read any file.
    if name.starts_with(PROVIDERS) && !text.trim().is_empty() {
        return Err(AlterError::BrokerRule {
            reason: format!("{name}: config providers can only be set in the node's config file"),
        });
    }
    let verdict = match access::verdict(name, text) {
        Some(Verdict::Ignored(reason) | Verdict::Refused(reason)) => Err(refused(name, &reason)),
        Some(Verdict::BuiltIn) | None => Ok(()),
    };
    let Some(def) = table::find_broker(name) else {
        if ["allow.everyone.if.no.acl.found", "super.users"].contains(&name) {
            return Err(AlterError::ReadOnly { name: owned() });
        }
        // We know all of our own configs. Only a plugin can have others.
        return match name.starts_with("milena.") {
            true => Err(AlterError::UnknownName { resource: ResourceType::Broker, name: owned() }),
            false => verdict,
        };
    };
    let of_a_listener = name.starts_with(LISTENER_PREFIX);
    if def.mode == Mode::ReadOnly {
        return Err(AlterError::ReadOnly { name: owned() });
    }
    if def.mode == Mode::PerListener && !of_a_listener {
        return Err(AlterError::ListenerPrefixMissing { name: owned() });
    }
    if def.is_misplaced_secret(text) {
        return Err(refused(name, secret::IN_A_VALUE));
    }
    let resource = ResourceType::Broker;
    let value = value::parse(def, text).map_err(|error| AlterError::Invalid { resource, error })?;
    if is_default && (of_a_listener || matches!(def.mode, Mode::PerBroker | Mode::PerListener)) {
        return Err(AlterError::PerBroker { name: owned() });
    }
    if !is_default && topic_rules::CONFIGS.contains(&name) {
        return Err(refused(name, "this config applies to the whole cluster; set it as the default for all brokers"));
    }
    threads(def, &value, standing.broker)?;
    if has_reference(text) && !is_of_security(def) {
        return Err(AlterError::BrokerRule { reason: format!("{name}: {ONLY_SECURITY}") });
    }
    if def.name == "sasl.jaas.config" {
        let reason = |error| AlterError::BrokerRule { reason: format!("{name}: {error}") };
        match Module::parse(text) {
            // Only the node itself knows what references name.
            Err(_) if has_reference(text) => {}
            module => module.map_err(|it| it.to_string()).and_then(|it| access::dynamic_module(&it)).map_err(reason)?,
        }
    }
    verdict?;
    if let ("sasl.enabled.mechanisms", Value::List(names)) = (def.name, &value)
        && let Some(lacking) = names.iter().find(|name| Mechanism::from_name(name).is_none())
        && of_a_listener
        && !has_reference(text)
    {
        return Err(refused(name, &format!("Milena does not support {lacking}")));
    }
    if of_a_listener && table::works_for_a_listener(def) {
        return Ok(());
    }
    // Listeners cannot be changed while the node runs, even if they have an effect at startup.
    if of_a_listener || def.mode == Mode::PerBroker && name != CORDONED {
        let same = !of_a_listener && standing.broker.value(def.name) == Some(value);
        let reason = "Milena reads this config only at startup; change the node's file and restart it";
        return if same { Ok(()) } else { Err(refused(name, reason)) };
    }
    supported(def, name, text)
}

/// A thread pool can at most double or halve in one step.
fn threads(def: &ConfigDef, value: &Value, broker: BrokerLayers<'_>) -> Result<(), AlterError> {
    const POOLS: [&str; 9] = [
        "num.io.threads",
        "num.network.threads",
        "num.replica.fetchers",
        "num.recovery.threads.per.data.dir",
        "background.threads",
        "remote.log.reader.threads",
        "remote.log.manager.copier.thread.pool.size",
        "remote.log.manager.expiration.thread.pool.size",
        "remote.log.manager.follower.thread.pool.size",
    ];
    let (true, &Value::Int(new)) = (POOLS.contains(&def.name), value) else { return Ok(()) };
    let old = broker.int(def.name);
    let wrong = |limit: &str| {
        let name = def.name;
        let reason = format!(
            "Dynamic thread count update validation failed for {name}={new}, value should {limit} the current value \
             {old}"
        );
        Err(AlterError::Threads { reason })
    };
    match new {
        new if new < old / 2 => wrong("be at least half"),
        new if i64::from(new) > i64::from(old) * 2 => wrong("not be greater than double"),
        _ => Ok(()),
    }
}

fn min_isr(changes: &[(String, Option<String>)], is_default: bool, standing: Standing<'_>) -> Result<(), AlterError> {
    let sets_racks = changes.iter().any(|(name, value)| name == crate::racks::MIN_INSYNC_RACKS && value.is_some());
    if sets_racks && !is_default {
        return Err(AlterError::MinRacksOfBroker);
    }
    let change = changes.iter().find(|(name, _)| name == "min.insync.replicas").filter(|_| standing.elr_enabled);
    match change {
        Some(_) if !is_default => Err(AlterError::MinIsrOfBroker),
        Some((_, None)) => Err(AlterError::MinIsrRemoval),
        _ => Ok(()),
    }
}

fn compaction_lags(broker: BrokerLayers<'_>, overrides: &Overrides) -> Result<(), AlterError> {
    let lag = |name| {
        let def = table::find(ResourceType::Topic, name)?;
        match broker.effective(def, overrides)? {
            Value::Long(ms) => Some(ms),
            _ => None,
        }
    };
    match (lag("min.compaction.lag.ms"), lag("max.compaction.lag.ms")) {
        (Some(min), Some(max)) if min > max => Err(AlterError::Conflict {
            reason: format!(
                "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
            ),
        }),
        _ => Ok(()),
    }
}
