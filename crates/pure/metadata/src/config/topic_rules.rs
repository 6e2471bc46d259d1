//! The rules for the names and limits of topics. They take the place of Apache Kafka's two policy plugins.
//!
//! A new topic is judged with its defaults, and a change by what it changes. So older topics go on working.

use std::fmt;

use security::pattern::Pattern;

use super::{BrokerLayers, Kind, Overrides, ResourceType, table, value::Value};
use crate::topic_name;

const NAME_PATTERN: &str = "milena.topic.name.pattern";
const LIMITS: &str = "milena.topic.limits";

/// The configs of the rules. Only the active controller reads them.
pub(super) const CONFIGS: [&str; 2] = [NAME_PATTERN, LIMITS];

/// What has a limit, beside the numeric configs of a topic.
pub const PARTITIONS: &str = "partitions";
pub const REPLICATION_FACTOR: &str = "replication.factor";

/// A topic breaks a rule. The text says which.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Violation(String);

/// Such as `partitions=..64`. Both ends belong to it.
#[derive(Debug)]
struct Limit {
    text: String,
    name: String,
    least: f64,
    most: f64,
}

impl Limit {
    fn parse(text: &str) -> Result<Self, String> {
        let unreadable =
            || format!("{LIMITS}: specify each limit as NAME=MIN..MAX, NAME=MIN.. or NAME=..MAX, without units");
        let (name, range) = text.split_once('=').ok_or_else(unreadable)?;
        let (name, (least, most)) = (name.trim(), range.split_once("..").ok_or_else(unreadable)?);
        let is_number = |kind| matches!(kind, Kind::Int | Kind::Short | Kind::Long | Kind::Double);
        let is_config = table::find(ResourceType::Topic, name).is_some_and(|def| is_number(def.kind));
        if !is_config && ![PARTITIONS, REPLICATION_FACTOR].contains(&name) {
            return Err(format!(
                "{LIMITS}: {} is not {PARTITIONS}, {REPLICATION_FACTOR} or a numeric topic config",
                topic_name::shown(name)
            ));
        }
        let end = |text: &str, open: f64| match text.trim() {
            "" => Ok(open),
            text => text.parse::<f64>().ok().filter(|it| it.is_finite()).ok_or_else(unreadable),
        };
        if [least, most].iter().all(|end| end.trim().is_empty()) {
            return Err(unreadable());
        }
        let (least, most) = (end(least, f64::NEG_INFINITY)?, end(most, f64::INFINITY)?);
        if least > most || most < 0.0 {
            return Err(format!("{LIMITS}: the range for {name} is empty; omit a bound for no limit"));
        }
        Ok(Self { text: text.to_owned(), name: name.to_owned(), least, most })
    }

    fn check(&self, value: f64, shown: impl fmt::Display) -> Result<(), Violation> {
        if (self.least..=self.most).contains(&value) {
            return Ok(());
        }
        Err(Violation(format!("{} would be {shown}, but {LIMITS} requires '{}'.", self.name, self.text)))
    }
}

/// The rules that hold.
#[derive(Debug, Default)]
pub struct TopicRules {
    pattern: Option<(Pattern, String)>,
    limits: Vec<Limit>,
    unreadable: Option<String>,
}

impl TopicRules {
    /// # Errors
    /// Why a config cannot be used.
    pub fn of(layers: BrokerLayers<'_>) -> Result<Self, String> {
        let pattern = match layers.string(NAME_PATTERN).filter(|text| !text.is_empty()) {
            Some(text) => Some((Pattern::new(&text).map_err(|reason| format!("{NAME_PATTERN}: {reason}"))?, text)),
            None => None,
        };
        let limits = layers.list(LIMITS).unwrap_or_default();
        Ok(Self {
            pattern,
            limits: limits.iter().map(|text| Limit::parse(text)).collect::<Result<_, _>>()?,
            unreadable: None,
        })
    }

    /// The same, but rules that cannot be read refuse every change. A controller of Apache Kafka stores any text.
    #[must_use]
    pub fn or_refusing(layers: BrokerLayers<'_>) -> Self {
        Self::of(layers).unwrap_or_else(|why| Self { unreadable: Some(why), ..Self::default() })
    }

    fn is_exempt(topic: &str) -> bool {
        topic_name::has_state_of_brokers(topic) || topic == topic_name::SCHEMAS
    }

    fn limits(&self, topic: &str) -> Result<&[Limit], Violation> {
        match &self.unreadable {
            _ if Self::is_exempt(topic) => Ok(&[]),
            Some(why) => Err(Violation(format!("The topic rules are invalid: {why}"))),
            None => Ok(&self.limits),
        }
    }

    /// # Errors
    /// A new topic cannot have this name.
    pub fn check_name(&self, topic: &str) -> Result<(), Violation> {
        match &self.pattern {
            Some((pattern, text)) if !Self::is_exempt(topic) && pattern.matches(topic) != Ok(true) => {
                Err(Violation(format!("The name does not match {NAME_PATTERN}, which is '{text}'.")))
            }
            _ => Ok(()),
        }
    }

    /// Checks [`PARTITIONS`] or [`REPLICATION_FACTOR`].
    ///
    /// # Errors
    /// The number is outside its limit.
    pub fn check_count(&self, topic: &str, name: &str, count: usize) -> Result<(), Violation> {
        self.limits(topic)?
            .iter()
            .filter(|limit| limit.name == name)
            .try_for_each(|limit| limit.check(count as f64, count))
    }

    /// Checks the configs that a topic would have. `before` is `None` for a new one.
    ///
    /// # Errors
    /// A value that changes is outside its limit.
    pub fn check_configs(
        &self,
        topic: &str,
        layers: BrokerLayers<'_>,
        before: Option<&Overrides>,
        after: &Overrides,
    ) -> Result<(), Violation> {
        for limit in self.limits(topic)? {
            let Some(value) = number(layers, after, &limit.name) else { continue };
            if before.is_none_or(|before| number(layers, before, &limit.name) != Some(value)) {
                let shown = if value.is_finite() { value.to_string() } else { "unlimited".to_owned() };
                let why = match after.contains_key(&limit.name) {
                    _ if is_never_deleted(layers, after, &limit.name) => " without a cleanup.policy",
                    true => "",
                    false => " by the controller's default",
                };
                limit.check(value, shown + why)?;
            }
        }
        Ok(())
    }
}

/// Whether this is a retention, and an empty `cleanup.policy` makes it endless.
fn is_never_deleted(layers: BrokerLayers<'_>, configs: &Overrides, name: &str) -> bool {
    let policy = || layers.effective(table::find(ResourceType::Topic, "cleanup.policy")?, configs);
    name.starts_with("retention.") && matches!(policy(), Some(Value::List(list)) if list.is_empty())
}

/// The value of a topic's config. A negative retention is endless, but -2 stands for that of the whole log.
fn number(layers: BrokerLayers<'_>, configs: &Overrides, name: &str) -> Option<f64> {
    let value = match layers.effective(table::find(ResourceType::Topic, name)?, configs)? {
        Value::Int(value) => value.into(),
        Value::Short(value) => value.into(),
        Value::Long(i64::MAX) => f64::INFINITY,
        Value::Long(value) => value as f64,
        Value::Double(value) => value,
        _ => return None,
    };
    match name.strip_prefix("local.") {
        Some(whole) if value == -2.0 => number(layers, configs, whole),
        _ if value < 0.0 && name.contains("retention") || is_never_deleted(layers, configs, name) => {
            Some(f64::INFINITY)
        }
        _ => Some(value),
    }
}
