//! A subscription to the metrics of clients.
//!
//! Source: KIP-714; Kafka `ClientMetricsConfigs`.

use security::pattern::Pattern;

use super::{Overrides, ResourceType, table, value, value::Value};

/// What the patterns of `match` can look at.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The index in [`SELECTORS`] and the pattern of a `selector=pattern`.
pub(super) fn selector(text: &str) -> Option<(usize, Pattern)> {
    let (selector, pattern) = text.split_once('=')?;
    let at = SELECTORS.iter().position(|known| *known == selector.trim())?;
    let pattern = Some(pattern.trim()).filter(|pattern| !pattern.is_empty() && !pattern.contains('='))?;
    Some((at, Pattern::new(pattern).ok()?))
}

#[derive(Debug)]
pub struct Subscription {
    /// Prefixes of names, or `*`.
    pub metrics: Vec<String>,
    pub interval_ms: i32,
    /// One that cannot be read matches nobody.
    patterns: Vec<Option<(usize, Pattern)>>,
}

impl Subscription {
    /// The interval of a subscription that sets none, and of a client without one.
    pub const INTERVAL_MS: i32 = 300_000;

    #[must_use]
    pub fn of(configs: &Overrides) -> Self {
        let get = |name| value::parse(table::find(ResourceType::ClientMetrics, name)?, configs.get(name)?).ok();
        let list = |name| if let Some(Value::List(list)) = get(name) { list } else { Vec::new() };
        // Of two patterns for one selector, the last counts.
        let mut patterns = list("match").iter().rev().map(|text| selector(text)).collect::<Vec<_>>();
        patterns.sort_by_key(|one| one.as_ref().map(|(at, _)| *at));
        patterns.dedup_by_key(|one| one.as_ref().map(|(at, _)| *at));
        Self {
            metrics: list("metrics"),
            interval_ms: if let Some(Value::Int(ms)) = get("interval.ms") { ms } else { Self::INTERVAL_MS },
            patterns,
        }
    }

    /// Whether it is for a client with these values of the [`SELECTORS`].
    #[must_use]
    pub fn matches(&self, client: &[String; 6]) -> bool {
        let matches = |(at, pattern): &(usize, Pattern)| pattern.matches(&client[*at]) == Ok(true);
        self.patterns.iter().all(|one| one.as_ref().is_some_and(matches))
    }
}
