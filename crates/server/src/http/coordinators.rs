//! Metrics of the group and transaction coordinators on this broker. Besides Kafka's metrics, there are some that Kafka
//! lacks: why groups rebalance, how far they lag, and which transactions hold back `read_committed` consumers.
//!
//! Lag needs the partition itself, not only the coordinator. So these metrics cover the partitions that this broker
//! hosts, as leader or follower; `milena group describe` asks the leaders and covers all. The age of a record is read
//! from the log only when a group's position changes, so idle groups cost little.
//!
//! Source: Kafka `GroupCoordinatorMetrics`, `ReplicaManager.lateTransactionsCount`.

use std::{
    cmp::Reverse,
    fmt::{self, Write as _},
    sync::Arc,
};

use broker::{node::Node, replicas::partition::Partition, stall::LockTimeout};
use coordinator::transaction::Status;
use parking_lot::Mutex;
use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};
use protocol::{
    sorted::SortedMap,
    types::{Now, Offset, ProducerId, Timestamp, Uuid},
};

/// The most record ages to read from logs per scrape. The next scrape reads more.
const READS_MAX: usize = 100;

/// The most partitions of groups to report lag for. Clients decide how many offsets they commit, so there must be a
/// limit.
const LAGS_MAX: usize = 10_000;

/// How long a transaction must be open before it is reported.
const OPEN_MS: i64 = 10_000;

/// Kafka counts a transaction as late after `transaction.max.timeout.ms` and this time.
const LATE_MS: i64 = 300_000;

/// The timestamp of a record. If there was none, only markers of transactions, the end that was committed then.
type Found = Result<Timestamp, Offset>;

/// What groups read next, by topic id, partition and offset.
#[derive(Debug, Default)]
pub(super) struct Ages(Mutex<SortedMap<(Uuid, i32, Offset), Found>>);

/// How far a group lags in a partition.
struct Lag {
    group: Arc<str>,
    partition: Arc<Partition>,
    /// The offset that the group reads next.
    next: Offset,
    records: i64,
    ms: Option<i64>,
}

/// Writes all metrics of coordinators.
pub(super) fn encode(
    node: &Node,
    ages: &Ages,
    encoder: &mut DescriptorEncoder<'_>,
    now: Now,
) -> Result<(), fmt::Error> {
    encode_groups(node, encoder)?;
    encode_lag(&lags(node, ages, now), encoder)?;
    encode_transactions(node, encoder, now)
}

fn encode_groups(node: &Node, encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let (mut groups, mut offsets) = (SortedMap::<(&str, &str), i64>::new(), 0);
    node.groups.host.look(|coordinator| {
        for (kind, count) in coordinator.group_counts() {
            *groups.entry(kind).or_default() += count as i64;
        }
        offsets += coordinator.committed_offsets().count() as i64;
    });
    let count = |of_type: &str, state: Option<&str>| {
        let is_meant = |(kind, of): &(&str, &str)| *kind == of_type && state.is_none_or(|state| state == *of);
        groups.iter().filter(|(kind, _)| is_meant(kind)).map(|(_, count)| count).sum::<i64>()
    };
    let mut gauge = |name: &str, help: &str, value: i64| {
        let name = format!("kafka_coordinator_group_groupmetadatamanager_{name}");
        ConstGauge::new(value).encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)
    };
    gauge("numoffsets", "Committed offsets", offsets)?;
    gauge("numgroups", "Classic groups", count("classic", None))?;
    for state in ["PreparingRebalance", "CompletingRebalance", "Stable", "Empty", "Dead"] {
        let name = format!("numgroups{}", state.to_lowercase());
        gauge(&name, &format!("Classic groups in the state {state}"), count("classic", Some(state)))?;
    }
    let of = "kafka_server_groupcoordinatormetrics";
    let name = format!("{of}_group_count");
    let mut family = encoder.encode_descriptor(&name, "Groups", None, MetricType::Gauge)?;
    for kind in ["classic", "consumer", "share", "streams"] {
        ConstGauge::new(count(kind, None)).encode(family.encode_family(&[("protocol", kind)])?)?;
    }
    let states: [(&str, &[&str]); 3] = [
        ("consumer", &["Empty", "Assigning", "Reconciling", "Stable", "Dead"]),
        ("share", &["Empty", "Stable", "Dead"]),
        ("streams", &["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"]),
    ];
    for (kind, states) in states {
        let (name, help) = (format!("{of}_{kind}_group_count"), format!("Groups of the type {kind} by state"));
        let mut family = encoder.encode_descriptor(&name, &help, None, MetricType::Gauge)?;
        for state in states {
            ConstGauge::new(count(kind, Some(state))).encode(family.encode_family(&[("state", *state)])?)?;
        }
    }

    let rebalances = &node.groups.rebalances;
    let mut gauge = |name: &str, help: &str, value: u64| {
        let value = i64::try_from(value).unwrap_or(i64::MAX);
        let name = format!("{of}_{name}");
        ConstGauge::new(value).encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)
    };
    let help = "Rebalances that classic groups have completed";
    gauge("group_completed_rebalance_count", help, rebalances.completed_classic())?;
    for kind in ["consumer", "share", "streams"] {
        let begun = rebalances.begun().filter(|(of, ..)| *of == kind).map(|(.., count)| count).sum();
        gauge(&format!("{kind}_group_rebalance_count"), &format!("Rebalances of the type {kind}"), begun)?;
    }
    let help = "Rebalances by the type of the group and the cause";
    let mut family = encoder.encode_descriptor("milena_group_rebalances", help, None, MetricType::Counter)?;
    for (kind, cause, count) in rebalances.begun() {
        ConstCounter::new(count).encode(family.encode_family(&[("protocol", kind), ("cause", cause)])?)?;
    }
    Ok(())
}

/// The lag of groups in the partitions that this broker hosts. If there are too many, only the largest are included.
fn lags(node: &Node, ages: &Ages, now: Now) -> Vec<Lag> {
    let mut committed = Vec::new();
    node.groups.host.look(|coordinator| {
        let offsets = coordinator.committed_offsets();
        committed.extend(
            offsets.map(|(group, topic, partition, offset)| (Arc::clone(group), Arc::clone(topic), partition, offset)),
        );
    });
    let lag = |(group, topic, index, next): (Arc<str>, Arc<str>, i32, Offset)| {
        let held = node.replicas.topics.by_name(&topic)?;
        let is_known = |partition: &&Arc<Partition>| partition.is_open() && !partition.is_stalled(LockTimeout::Long);
        let partition = Arc::clone(held.partition(index).filter(is_known)?);
        let records = partition.high_watermark().0.saturating_sub(next.0).max(0);
        Some(Lag { group, partition, next, records, ms: (records == 0).then_some(0) })
    };
    let mut lags: Vec<Lag> = committed.into_iter().filter_map(lag).collect();
    if lags.len() > LAGS_MAX {
        lags.select_nth_unstable_by_key(LAGS_MAX, |lag| Reverse(lag.records));
        lags.truncate(LAGS_MAX);
    }

    let mut known = ages.0.lock();
    let before = std::mem::take(&mut *known);
    let mut reads = 0;
    for lag in lags.iter_mut().filter(|lag| lag.ms.is_none()) {
        let key = (lag.partition.topic_id(), lag.partition.index(), lag.next);
        let end = lag.partition.high_watermark();
        let found = known.get(&key).or_else(|| before.get(&key)).copied();
        let found = found.filter(|found| found.is_ok() || *found == Err(end)).or_else(|| {
            reads += 1;
            (reads <= READS_MAX).then(|| lag.partition.written_at(lag.next).ok_or(end))
        });
        if let Some(found) = found {
            known.insert(key, found);
            lag.ms = found.ok().map(|written| now.wall.0.saturating_sub(written.0).max(0));
        }
    }
    lags
}

fn encode_lag(lags: &[Lag], encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let labels = |lag: &Lag| [label(&lag.group), lag.partition.topic().to_owned(), lag.partition.index().to_string()];
    let named = |[group, topic, partition]: &[String; 3]| {
        [("group", group.clone()), ("topic", topic.clone()), ("partition", partition.clone())]
    };
    let help = "Committed records that a group has not read, in partitions that its coordinator holds";
    let mut family = encoder.encode_descriptor("milena_group_lag_records", help, None, MetricType::Gauge)?;
    for lag in lags {
        ConstGauge::new(lag.records).encode(family.encode_family(&named(&labels(lag)))?)?;
    }
    let help = "How long ago the record was written that a group reads next";
    let mut family = encoder.encode_descriptor("milena_group_lag_seconds", help, None, MetricType::Gauge)?;
    for (lag, ms) in lags.iter().filter_map(|lag| Some((lag, lag.ms?))) {
        ConstGauge::new(ms as f64 / 1000.0).encode(family.encode_family(&named(&labels(lag)))?)?;
    }
    Ok(())
}

fn encode_transactions(node: &Node, encoder: &mut DescriptorEncoder<'_>, now: Now) -> Result<(), fmt::Error> {
    let mut states = Status::ALL.map(|status| (status, 0));
    let (mut oldest, mut owners) = (None::<Timestamp>, SortedMap::<ProducerId, Arc<str>>::new());
    node.transactions.host.look(|coordinator| {
        for (id, transaction) in coordinator.state().iter() {
            states.iter_mut().filter(|(status, _)| *status == transaction.status).for_each(|(_, count)| *count += 1);
            if transaction.status == Status::Ongoing || transaction.status.is_ending() {
                oldest = Some(oldest.map_or(transaction.started, |oldest| oldest.min(transaction.started)));
                owners.insert(transaction.producer_id, Arc::clone(id));
            }
        }
    });
    let seconds = |since: Timestamp| now.wall.0.saturating_sub(since.0).max(0) as f64 / 1000.0;
    let help = "Transactional ids that this broker coordinates, by the state of their last transaction";
    let mut family = encoder.encode_descriptor("milena_transactions", help, None, MetricType::Gauge)?;
    for (status, count) in states {
        ConstGauge::new(count).encode(family.encode_family(&[("state", status.name())])?)?;
    }
    let ids = states.iter().map(|(_, count)| *count).sum::<i64>();
    let open_ms = oldest.map_or(0, |since| now.wall.0.saturating_sub(since.0).max(0));
    for (name, help, value) in [
        ("active_transaction_total_time_max", "Age of the oldest open transaction in milliseconds", open_ms),
        ("transactional_id_count", "Transactional ids that this broker coordinates", ids),
    ] {
        let name = format!("kafka_server_transaction_coordinator_metrics_{name}");
        ConstGauge::new(value).encode(encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?)?;
    }
    let help = "Age of the oldest open transaction that this broker coordinates; 0 if there is none";
    let descriptor = encoder.encode_descriptor("milena_transaction_oldest_seconds", help, None, MetricType::Gauge)?;
    ConstGauge::new(oldest.map_or(0.0, seconds)).encode(descriptor)?;

    let image = node.image();
    let late_ms = i64::from(node.published.layers(&image).int("transaction.max.timeout.ms")) + LATE_MS;
    let (mut late, mut held) = (0, Vec::new());
    for partition in node.replicas.topics.responsive() {
        // Only the first open transaction holds consumers back.
        let Some(open) = partition.open_transactions().into_iter().next() else { continue };
        let Some(began) = partition.written_at(open.start) else { continue };
        let age_ms = now.wall.0.saturating_sub(began.0);
        late += i64::from(age_ms > late_ms);
        if age_ms >= OPEN_MS {
            held.push((partition, open, began));
        }
    }
    let mut gauge = |name: &str, help: &str, value: i64| {
        ConstGauge::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
    };
    let name = "kafka_server_replicamanager_partitionswithlatetransactionscount";
    gauge(name, "Partitions with a transaction that should have timed out", late)?;
    let hanging = node.hanging.hanging(&node.replicas).len() as i64;
    gauge("milena_transactions_hanging", "Open transactions that no coordinator knows; the log names them", hanging)?;
    let help = "Age of the transaction at which readers of committed records stand still, and who holds it";
    let name = "milena_log_last_stable_offset_held_seconds";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (partition, open, began) in held {
        let labels = [
            ("topic", partition.topic().to_owned()),
            ("partition", partition.index().to_string()),
            ("offset", open.start.to_string()),
            ("producer_id", open.producer_id.to_string()),
            // Empty if another broker coordinates the transaction.
            ("transactional_id", owners.get(&open.producer_id).map(|id| label(id)).unwrap_or_default()),
        ];
        ConstGauge::new(seconds(began)).encode(family.encode_family(&labels)?)?;
    }
    Ok(())
}

/// Escapes a text for a label, because the encoder writes labels as they are.
pub(super) fn label(text: &str) -> String {
    text.chars().fold(String::with_capacity(text.len()), |mut label, char| {
        let written = match char {
            '\\' => label.write_str("\\\\"),
            '"' => label.write_str("\\\""),
            '\n' => label.write_str("\\n"),
            char => label.write_char(char),
        };
        written.expect("a string takes everything");
        label
    })
}

#[cfg(test)]
mod tests {
    use super::label;

    #[test]
    fn no_group_can_break_the_page() {
        assert_eq!(label("a\"} 1\nb\\"), r#"a\"} 1\nb\\"#);
        assert_eq!(label("größe-1"), "größe-1");
    }
}
