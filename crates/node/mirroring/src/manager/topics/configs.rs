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

/// The configs to request from the source.
pub(super) fn source_keys() -> impl Iterator<Item = &'static str> {
    let others = [TIMESTAMP_DIFFERENCE, TIERED, TOPIC_CONFIG];
    COPIED_CONFIGS.iter().copied().chain(others).chain(LOCAL_RETENTION.map(|(local, _)| local))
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
    Some(text.trim().parse::<i128>().ok()?.clamp(min.into(), max.into()).to_string())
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
