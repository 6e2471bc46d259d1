//! Checks changes of `milena.mirror.NAME.*`, as far as the cluster's defaults alone decide them.
//!
//! A broker runs the same checks before its trial connection, which must not send a stored secret to a new address.

use protocol::sorted::{SortedMap, SortedSet};
use security::{secret, settings::Jvm};

use super::{AlterError, VALUE_BYTES_MAX};
use crate::{
    config::{
        Overrides, ResourceType,
        access::{self, Verdict},
        providers::{has_reference, is_of_security},
        table, value,
    },
    mirror::{COPIED_CONFIGS, MirrorConfig, SourceSecurity, TOPIC_CONFIG, TopicMirror, keys, split_config_name},
};

const NAME_CHARS_MAX: usize = 64;
const CLUSTER_ID_BYTES_MAX: usize = 255;

const JAAS: &str = "sasl.jaas.config";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";

/// The secrets that let their holder authenticate to the source.
const CREDENTIALS: [&str; 5] = [JAAS, CLIENT_SECRET, "ssl.key.password", "ssl.keystore.key", "ssl.keystore.password"];

/// A mirror's keys, without their prefix, and their new values.
type Changes<'a> = SortedMap<&'a str, Option<&'a str>>;

/// Checks `changes` of the cluster's `defaults`. Returns the mirrors that are new or connect differently afterwards.
///
/// # Errors
/// A mirror would be invalid. The message contains no secret.
pub fn check_mirrors(
    defaults: &Overrides,
    changes: &[(String, Option<String>)],
) -> Result<Vec<MirrorConfig>, AlterError> {
    let mut by_mirror: SortedMap<&str, Changes<'_>> = SortedMap::new();
    for (name, value) in changes {
        if let Some((mirror, key)) = split_config_name(name) {
            by_mirror.entry(mirror).or_default().insert(key, value.as_deref());
        }
    }
    if by_mirror.is_empty() {
        return Ok(Vec::new());
    }
    let (mut stored, mut reconnected) = (MirrorConfig::grouped(defaults), Vec::new());
    for (&name, changes) in by_mirror.iter() {
        if changes.values().any(Option::is_some) && !is_valid_name(name) {
            let reason = format!("A mirror's name consists of 1 to {NAME_CHARS_MAX} letters, digits, '-' and '_'.");
            return Err(AlterError::Conflict { reason });
        }
        let checked = check_mirror(name, &stored.remove(name).unwrap_or_default(), changes);
        let conflict = |reason| AlterError::Conflict { reason: format!("Mirror '{}': {reason}", name.escape_debug()) };
        reconnected.extend(checked.map_err(conflict)?);
    }
    Ok(reconnected)
}

fn is_valid_name(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
}

fn check_mirror(name: &str, before: &Overrides, changes: &Changes<'_>) -> Result<Option<MirrorConfig>, String> {
    if changes.iter().any(|(key, value)| value.is_some_and(|value| is_aws_iam(key, value))) {
        return Err("IAM authentication of Amazon MSK is not supported; use its SCRAM or mutual TLS listener, or \
                    MirrorMaker 2 for MSK Serverless"
            .to_owned());
    }
    let mut after = before.clone();
    for (&key, &value) in changes.iter() {
        match value {
            Some(value) => {
                check_value(key, value)?;
                after.insert(key.to_owned(), value.to_owned())
            }
            None => after.remove(key),
        };
    }
    if after.is_empty() {
        return Ok(None);
    }
    let config = MirrorConfig::new(name, &after).map_err(|error| error.to_string())?;
    let is_changed = |key: &str| before.get(key) != after.get(key);
    if before.contains_key(keys::SOURCE_CLUSTER_ID) && is_changed(keys::SOURCE_CLUSTER_ID) {
        return Err(format!("{} cannot change; create another mirror for another cluster", keys::SOURCE_CLUSTER_ID));
    }
    let changed = changes.keys().copied().filter(|key| MirrorConfig::is_connection_key(key) && is_changed(key));
    let changed = changed.collect::<SortedSet<_>>();
    if changed.is_empty() {
        return Ok(None);
    }
    // A login module's options decide which identity provider is trusted with the client secret.
    let is_redirect = |key: &&str| match *key {
        JAAS => after.contains_key(CLIENT_SECRET),
        key => !CREDENTIALS.contains(&key) && !key.starts_with("ssl.keystore."),
    };
    let kept = CREDENTIALS.into_iter().filter(|key| after.contains_key(*key) && !changes.contains_key(key));
    let kept = kept.collect::<Vec<_>>();
    if let Some(key) = changed.iter().copied().find(is_redirect).filter(|_| !kept.is_empty()) {
        return Err(format!(
            "changing {key} could send the stored credentials to another server; set {} again in the same request",
            kept.join(" and ")
        ));
    }
    // Only a broker can resolve references. It runs the same checks on every connection.
    if !config.security.values().any(|value| has_reference(value)) {
        SourceSecurity::read(&config.security, &Jvm::default()).map_err(|error| error.to_string())?;
    }
    Ok(Some(config))
}

fn is_aws_iam(key: &str, value: &str) -> bool {
    key == "sasl.mechanism" && value.trim().eq_ignore_ascii_case("AWS_MSK_IAM")
        || key.starts_with("sasl.") && value.contains("software.amazon.msk.auth.iam.")
}

fn check_value(key: &str, text: &str) -> Result<(), String> {
    let Some(def) = table::find_mirror(key) else {
        // A syntax error in a properties file can turn a part of a secret into a key.
        return Err(format!("unknown setting {}", if secret::is_like_a_name(key) { key } else { "(not shown)" }));
    };
    let bytes_max = if key == keys::SOURCE_CLUSTER_ID { CLUSTER_ID_BYTES_MAX } else { VALUE_BYTES_MAX };
    if text.len() > bytes_max {
        return Err(format!("{key}: the value is longer than {bytes_max} bytes"));
    }
    if def.is_misplaced_secret(text) {
        return Err(format!("{key}: {}", secret::IN_A_VALUE));
    }
    if key.ends_with(".class") && access::verdict(key, text) != Some(Verdict::BuiltIn) {
        return Err(format!("{key}: Milena does not support plugins"));
    }
    if has_reference(text) {
        let only_security = || format!("{key}: only ssl.* and sasl.* support config provider references");
        return is_of_security(def).then_some(()).ok_or_else(only_security);
    }
    value::parse(def, text).map(drop).map_err(|error| error.to_string())
}

/// Whether AlterConfigs, which replaces all configs of a resource, leaves `name` as it is if the request omits it.
pub(super) fn is_preserved(resource: ResourceType, existing: &Overrides, name: &str) -> bool {
    let is_read_only = || TopicMirror::from_configs(existing).is_some_and(|mirror| mirror.is_read_only());
    is_managed(resource, name) || resource == ResourceType::Topic && COPIED_CONFIGS.contains(&name) && is_read_only()
}

/// Whether `name` is a mirror's setting or a topic's state in a mirror. Only IncrementalAlterConfigs changes those.
#[must_use]
pub fn is_managed(resource: ResourceType, name: &str) -> bool {
    match resource {
        ResourceType::Topic => name == TOPIC_CONFIG,
        ResourceType::Broker => split_config_name(name).is_some(),
        ResourceType::Group | ResourceType::ClientMetrics => false,
    }
}
