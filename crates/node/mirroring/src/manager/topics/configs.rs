//! Translates the effective configs of a source's topic into values that this cluster accepts.

use metadata::{
    config::{Kind, ResourceType, def::Valid, table, value},
    image::Configs,
    mirror::{COPIED_CONFIGS, TOPIC_CONFIG},
};
use protocol::status::{MirrorFault, MirrorFaultKind};

use crate::manager::fault;

/// Without these, we cannot know which records the topic has to keep.
const REQUIRED: [&str; 2] = ["cleanup.policy", "retention.ms"];

/// What a source means by omitting a limit, where our own default might delete or compact more.
const UNLIMITED: [(&str, &str); 2] = [("retention.bytes", "-1"), ("max.compaction.lag.ms", "9223372036854775807")];

/// Kafka 3.6 split this config in two, and uses it until 4.0 for whichever of them is unlimited.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];

const TIERED: &str = "remote.storage.enable";
/// Each with the limit that it must not exceed.
const LOCAL_RETENTION: [(&str, &str); 2] =
    [("local.retention.bytes", "retention.bytes"), ("local.retention.ms", "retention.ms")];
/// A local retention that equals the total one.
const SAME_AS_TOTAL: i64 = -2;

/// Redpanda's names for the configs of tiered storage.
const SYNONYMS: [(&str, &str); 3] = [
    ("redpanda.remote.write", TIERED),
    ("retention.local.target.bytes", "local.retention.bytes"),
    ("retention.local.target.ms", "local.retention.ms"),
];

/// Copied only where they differ from the default, because a controller of an earlier release would reject them.
const SINCE_KAFKA_4_4: [&str; 2] = ["errors.deadletterqueue.group.enable", "max.decompressed.message.bytes"];

/// The limits that have no value for "unlimited" here, and that other products disable with -1.
const DISABLED_BY_MINUS_ONE: [&str; 9] = [
    "delete.retention.ms",
    "flush.messages",
    "flush.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "segment.bytes",
    "segment.ms",
];

/// The configs to request from the source.
pub(super) fn source_keys() -> impl Iterator<Item = &'static str> {
    let others = [TIMESTAMP_DIFFERENCE, TIERED, TOPIC_CONFIG, "min.insync.replicas"].into_iter().chain(SINCE_KAFKA_4_4);
    let tiering = LOCAL_RETENTION.map(|(local, _)| local).into_iter().chain(SYNONYMS.map(|(other, _)| other));
    COPIED_CONFIGS.iter().copied().chain(others).chain(tiering)
}

/// The configs of a new topic. `own` are the mirror's `topic.configs`.
pub(super) fn initial(source: &Configs, own: &Configs, has_store: bool) -> Result<Configs, MirrorFault> {
    let mut source = source.clone();
    for (other, key) in SYNONYMS {
        if let Some(value) = source.get(other).cloned() {
            source.entry(key.to_owned()).or_insert(value);
        }
    }
    // Tiering has to fit the topic's cleanup policy and retention, even if the mirror sets it.
    let is_tiering = |key: &str| key == TIERED || LOCAL_RETENTION.iter().any(|(local, _)| *local == key);
    let (tiering, others): (Vec<_>, Vec<_>) = own.clone().into_iter().partition(|(key, _)| is_tiering(key));
    source.extend(tiering);
    // Without a store, the controller's rejection tells the operator why the mirror's setting cannot work.
    let mut configs = changes(&source, &Configs::new(), has_store || own.contains_key(TIERED))?;
    configs.extend(others);
    Ok(configs)
}

/// The values that a topic with the dynamic configs `current` needs in order to match `source`.
///
/// Tiering is enabled with the source's local retention. After that it is this cluster's own business: disabling it
/// would delete records.
pub(super) fn changes(source: &Configs, current: &Configs, has_store: bool) -> Result<Configs, MirrorFault> {
    let copied = |key: &str| accepted(key, source.get(key)?);
    let mut wanted = UNLIMITED.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect::<Configs>();
    wanted.extend(COPIED_CONFIGS.iter().filter_map(|key| Some(((*key).to_owned(), copied(key)?))));
    if let Some(key) = REQUIRED.into_iter().find(|key| !wanted.contains_key(*key)) {
        return Err(fault(MirrorFaultKind::Unsupported, format!("the source reports no valid value for {key}")));
    }
    for key in SINCE_KAFKA_4_4 {
        let default = table::find(ResourceType::Topic, key).and_then(|def| def.default);
        let value = copied(key).filter(|value| current.contains_key(key) || default != Some(value));
        wanted.extend(value.map(|value| (key.to_owned(), value)));
    }
    for key in TIMESTAMP_LIMITS {
        if number(&wanted, key).is_none_or(|limit| limit == i64::MAX) {
            let difference = source.get(TIMESTAMP_DIFFERENCE).and_then(|text| accepted(key, text));
            wanted.extend(difference.map(|value| (key.to_owned(), value)));
        }
    }
    let is_tiered = |configs: &Configs| configs.get(TIERED).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
    let enables =
        has_store && is_tiered(source) && !is_tiered(current) && !wanted["cleanup.policy"].contains("compact");
    if enables {
        wanted.insert(TIERED.to_owned(), "true".to_owned());
    }
    for (key, total) in LOCAL_RETENTION {
        let local = if enables { number(source, key).or(Some(SAME_AS_TOTAL)) } else { number(current, key) };
        let Some(local) = local.filter(|_| enables || is_tiered(current)) else { continue };
        let fits =
            number(&wanted, total).is_some_and(|total| (total < 0 && local >= -1) || (0..=total).contains(&local));
        wanted.insert(key.to_owned(), if fits { local } else { SAME_AS_TOTAL }.to_string());
    }
    wanted.retain(|key, value| current.get(key) != Some(value));
    Ok(wanted)
}

fn number(configs: &Configs, key: &str) -> Option<i64> {
    configs.get(key)?.trim().parse().ok()
}

/// The nearest valid value. Older Kafka releases and other products have wider ranges.
fn accepted(key: &str, text: &str) -> Option<String> {
    let def = table::find(ResourceType::Topic, key)?;
    let (min, max) = match def.kind {
        Kind::Int => (i64::from(i32::MIN), i64::from(i32::MAX)),
        Kind::Long => (i64::MIN, i64::MAX),
        _ => return value::parse(def, text).ok().map(|value| value.to_string()),
    };
    let min = if let Valid::AtLeast(least) = def.valid { least } else { min };
    Some(match text.trim().parse::<i128>().ok()? {
        -1 if DISABLED_BY_MINUS_ONE.contains(&key) => max.to_string(),
        number => number.clamp(min.into(), max.into()).to_string(),
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::manager::topics) fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn changed(source: &[(&str, &str)], current: &[(&str, &str)], has_store: bool) -> Configs {
        let source = [&[("cleanup.policy", "delete"), ("retention.ms", "100")], source].concat();
        changes(&configs(&source), &configs(current), has_store).unwrap()
    }

    #[test]
    fn values_of_other_releases_become_valid_here() {
        let max = "9223372036854775807";
        for (key, source, expected) in [
            ("segment.bytes", "14", "1048576"),
            ("retention.ms", "-5", "-1"),
            ("delete.retention.ms", "-1", max),
            ("segment.ms", "-1", max),
            ("min.compaction.lag.ms", "-1", "0"),
            ("errors.deadletterqueue.group.enable", "true", "true"),
            ("flush.messages", "0", "1"),
            ("flush.ms", "18446744073709551615", max),
            ("max.message.bytes", "4294967295", "2147483647"),
            ("cleanup.policy", "compact, delete", "compact,delete"),
        ] {
            assert_eq!(changed(&[(key, source)], &[], false)[key], expected);
        }
        let [after, before] = TIMESTAMP_LIMITS;
        let limits = |source: &[(&str, &str)]| TIMESTAMP_LIMITS.map(|key| changed(source, &[], false)[key].clone());
        assert_eq!(limits(&[(TIMESTAMP_DIFFERENCE, max)]), [max, max], "Kafka 2.1");
        assert_eq!(limits(&[(TIMESTAMP_DIFFERENCE, "7"), (after, "3"), (before, max)]), ["3", "7"], "Kafka 3.9");
        assert!(!changed(&[("min.insync.replicas", "3")], &[], false).contains_key("min.insync.replicas"));
    }

    #[test]
    fn a_new_topic_is_tiered_if_redpanda_or_the_mirror_says_so() {
        let tiering = |policy, source: &[(&str, &str)], own: &[(&str, &str)]| {
            let source = configs(&[&[("cleanup.policy", policy), ("retention.ms", "100")], source].concat());
            let initial = initial(&source, &configs(own), true).unwrap();
            initial.contains_key(TIERED).then(|| initial["local.retention.ms"].clone())
        };
        let redpanda = [("redpanda.remote.write", "true"), ("retention.local.target.ms", "7")];
        assert_eq!(tiering("delete", &redpanda, &[]).as_deref(), Some("7"));
        let own = [(TIERED, "true"), ("local.retention.ms", "9")];
        assert_eq!(tiering("delete", &[], &own).as_deref(), Some("9"));
        assert_eq!(tiering("compact", &[], &own), None);
    }

    #[test]
    fn tiering_is_enabled_with_a_store_and_never_disabled() {
        let tiered = [(TIERED, "true"), ("local.retention.ms", "10")];
        let enabled = changed(&tiered, &[], true);
        assert_eq!((&*enabled[TIERED], &*enabled["local.retention.ms"]), ("true", "10"));
        assert!(!changed(&tiered, &[], false).contains_key(TIERED));
        let kept = changed(&[(TIERED, "false")], &tiered, true);
        assert!(!kept.contains_key(TIERED) && !kept.contains_key("local.retention.ms"));
        assert_eq!(changed(&[("retention.ms", "5")], &tiered, true)["local.retention.ms"], "-2");
    }
}
