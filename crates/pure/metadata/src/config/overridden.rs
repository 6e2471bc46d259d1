//! Finds the lines of a node's file that have no effect, because a dynamic cluster default takes precedence.
//!
//! Nobody may have set that default: the first controller copies its own `min.insync.replicas` into the metadata.

use protocol::status::OverriddenConfig;

use super::{
    BrokerLayers, ConfigDef, ResourceType, table,
    value::{self, Value},
};

impl BrokerLayers<'_> {
    /// The configs in the file that a different cluster default overrides. Secrets are left out.
    #[must_use]
    pub fn overridden_by_default(&self) -> Vec<OverriddenConfig> {
        let defaults = self.cluster_default.keys().filter(|name| !self.per_broker.contains_key(*name));
        let defs = defaults.filter_map(|name| table::find(ResourceType::Broker, name));
        defs.filter(|def| !def.is_read_only() && !def.is_sensitive()).filter_map(|def| self.overridden(def)).collect()
    }

    fn overridden(&self, def: &'static ConfigDef) -> Option<OverriddenConfig> {
        let dynamic = value::parse(def, self.cluster_default.get(def.name)?).ok()?;
        let (static_name, factor) = spellings(def.name).find(|(name, _)| self.file.contains_key(*name))?;
        let in_file = match BrokerLayers::of_file(self.file).value(static_name)? {
            Value::Int(count) if factor != 1 => Value::Long(i64::from(count).saturating_mul(factor).max(-1)),
            value => value,
        };
        (in_file != dynamic).then(|| OverriddenConfig {
            name: def.name.to_owned(),
            static_name: static_name.to_owned(),
            static_value: in_file.to_string(),
            dynamic_value: dynamic.to_string(),
        })
    }
}

/// A broker config and its fallbacks in other units, such as `log.retention.hours`, each with the factor to convert it.
fn spellings(name: &'static str) -> impl Iterator<Item = (&'static str, i64)> {
    let of_topic = table::described(ResourceType::Topic).iter().map(|def| def.synonyms);
    let of_topic = of_topic.filter(move |synonyms| synonyms.first().is_some_and(|first| first.name == name)).flatten();
    let in_other_units = of_topic.filter(|synonym| synonym.factor != 1).map(|synonym| (synonym.name, synonym.factor));
    [(name, 1)].into_iter().chain(in_other_units)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Overrides;

    /// The name in the file, its value in the unit of the default, and that default.
    fn overridden(in_file: (&str, &str), default: (&str, &str)) -> Option<String> {
        let layer = |(name, value): (&str, &str)| Overrides::from_iter([(name.to_owned(), value.to_owned())]);
        let (file, cluster_default) = (layer(in_file), layer(default));
        let found = BrokerLayers { cluster_default: &cluster_default, ..BrokerLayers::of_file(&file) };
        let found = found.overridden_by_default().pop()?;
        Some(format!("{} {} {}", found.static_name, found.static_value, found.dynamic_value))
    }

    #[test]
    fn only_a_default_with_another_meaning_overrides_the_file() {
        let (min_isr, ms, hours) = ("min.insync.replicas", "log.retention.ms", "log.retention.hours");
        for (in_file, default, expected) in [
            ((min_isr, "2"), (min_isr, "1"), Some("min.insync.replicas 2 1")),
            ((min_isr, "2"), (min_isr, " 2"), None),
            (("num.io.threads", "2"), (min_isr, "2"), None),
            ((hours, "720"), (ms, "86400000"), Some("log.retention.hours 2592000000 86400000")),
            ((hours, "24"), (ms, "86400000"), None),
            ((hours, "-1"), (ms, "-1"), None),
            (("ssl.key.password", "one"), ("ssl.key.password", "other"), None),
        ] {
            assert_eq!(overridden(in_file, default).as_deref(), expected, "{in_file:?} {default:?}");
        }
    }
}
