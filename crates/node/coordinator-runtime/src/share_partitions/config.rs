//! The configs of a share group.
//!
//! Source: Kafka `GroupConfig`, `ShareGroupConfigProvider`.

use metadata::{
    config::{Overrides, ResourceType, table, value::Value},
    dead_letters::DeadLetterQueue,
    image::ConfigResource,
};
use protocol::types::{Now, Offset, Timestamp};
use replica_manager::{FetchIsolation, Partition};
use replication::share_partition::Limits;
use server_common::MetadataCache;

/// The effective configs of a share group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ShareGroupConfig {
    /// Limits for record locks and deliveries.
    pub limits: Limits,
    /// `share.isolation.level`
    pub isolation: FetchIsolation,
    /// `share.auto.offset.reset`
    pub begin: AutoOffsetReset,
}

/// Where a new group begins to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// At the first record.
    Earliest,
    /// At the next record to come.
    Latest,
    /// At the first record that is at most this many milliseconds old.
    Since(i64),
}

impl ShareGroupConfig {
    /// Reads a group's configs. Numbers are clamped to the broker's limits, which may have changed since they were set.
    pub(super) fn of(metadata_cache: &MetadataCache, group: &str) -> Self {
        let image = metadata_cache.image();
        let layers = metadata_cache.config_layers(&image);
        let nothing = Overrides::new();
        let own = image.configs.get(&ConfigResource::new(ResourceType::Group, group));
        let own = own.map_or(&nothing, |own| &**own);
        let value = |name: &str| layers.effective(table::find(ResourceType::Group, name)?, own);
        let number = |name: &str| {
            let Some(Value::Int(value)) = value(&format!("share.{name}")) else { return 0 };
            let limits = ["min", "max"].map(|which| layers.int(&format!("group.share.{which}.{name}")));
            value.clamp(limits[0].min(limits[1]), limits[1])
        };
        let text = |name: &str| value(name).map(|value| value.to_string()).unwrap_or_default();
        Self {
            limits: Limits {
                deliveries: i16::try_from(number("delivery.count.limit")).unwrap_or(i16::MAX),
                locks: number("partition.max.record.locks").into(),
                lock_ms: u64::try_from(number("record.lock.duration.ms")).unwrap_or(0),
                may_renew: value("share.renew.acknowledge.enable") == Some(Value::Boolean(true)),
                has_dead_letters: image.features.has_dead_letters() && DeadLetterQueue::of(&image, group).is_some(),
            },
            isolation: match &*text("share.isolation.level") {
                "read_committed" => FetchIsolation::TxnCommitted,
                _ => FetchIsolation::HighWatermark,
            },
            begin: AutoOffsetReset::parse(&text("share.auto.offset.reset")),
        }
    }
}

impl AutoOffsetReset {
    fn parse(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        match text.strip_prefix("by_duration:p") {
            Some(duration) => Self::Since(milliseconds(duration)),
            None if text == "earliest" => Self::Earliest,
            None => Self::Latest,
        }
    }

    /// The offset at which to begin in a partition. `None` if it is not known yet.
    pub(super) fn offset(self, partition: &Partition, now: Now) -> Option<Offset> {
        let (end, is_certain) = partition.latest_offset(FetchIsolation::HighWatermark);
        match self {
            Self::Earliest => Some(partition.log_start()),
            _ if !is_certain => None,
            Self::Latest => Some(end),
            Self::Since(ms) => {
                let found = partition.offset_for_timestamp(Timestamp(now.wall.0.saturating_sub(ms).max(0))).ok()?;
                Some(found.map_or(end, |found| found.offset.min(end)))
            }
        }
    }
}

/// The milliseconds in an ISO 8601 duration, without its P. The text was validated when the config was set.
fn milliseconds(duration: &str) -> i64 {
    let (mut total, mut number) = (0.0, String::new());
    for outgoing in duration.chars() {
        let unit = match outgoing {
            'd' => 86_400_000.0,
            'h' => 3_600_000.0,
            'm' => 60_000.0,
            's' => 1_000.0,
            't' => continue,
            digit => {
                number.push(digit);
                continue;
            }
        };
        total += number.parse::<f64>().unwrap_or(0.0) * unit;
        number.clear();
    }
    total as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_begins_where_its_config_says() {
        assert_eq!(AutoOffsetReset::parse("earliest"), AutoOffsetReset::Earliest);
        assert_eq!(AutoOffsetReset::parse("latest"), AutoOffsetReset::Latest);
        assert_eq!(AutoOffsetReset::parse("by_duration:PT1H"), AutoOffsetReset::Since(3_600_000));
        assert_eq!(AutoOffsetReset::parse("by_duration:P2DT3H4M5.5S"), AutoOffsetReset::Since(183_845_500));
    }
}
