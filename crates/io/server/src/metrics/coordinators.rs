//! Metrics of the group and transaction coordinators on this broker. Besides Kafka's metrics, there are some that Kafka
//! lacks: why groups rebalance, and which transactions hold back `read_committed` consumers.
//!
//! Source: Kafka `GroupCoordinatorMetrics`, `ReplicaManager.lateTransactionsCount`.

use std::sync::Arc;

use broker::node::Node;
use coordinator::transaction::Status;
use coordinator_runtime::DeadLetterCounts;
use http::metrics::Writer;
use protocol::{
    sorted::SortedMap,
    types::{Now, ProducerId, Timestamp},
};
use replica_manager::Partition;

/// How long a transaction must be open before it is reported.
const OPEN_MS: i64 = 10_000;

/// Kafka counts a transaction as late after `transaction.max.timeout.ms` and this time.
const LATE_MS: i64 = 300_000;

/// Writes all metrics of coordinators.
pub(super) fn write(node: &Node, responsive: &[Arc<Partition>], now: Now, out: &mut Writer) {
    write_groups(node, out);
    write_transactions(node, responsive, now, out);
}

fn write_groups(node: &Node, out: &mut Writer) {
    let (mut groups, mut offsets) = (SortedMap::<(&str, &str), i64>::new(), 0);
    node.coordinators.groups.runtime.for_each_loaded(|coordinator| {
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
        out.gauge(&format!("kafka_coordinator_group_groupmetadatamanager_{name}"), help, value);
    };
    gauge("numoffsets", "Committed offsets", offsets);
    gauge("numgroups", "Classic groups", count("classic", None));
    for state in ["PreparingRebalance", "CompletingRebalance", "Stable", "Empty", "Dead"] {
        let name = format!("numgroups{}", state.to_lowercase());
        gauge(&name, &format!("Classic groups in state {state}"), count("classic", Some(state)));
    }
    let of = "kafka_server_groupcoordinatormetrics";
    out.gauge(&format!("{of}_offset_count"), "Committed offsets", offsets);
    let name = format!("{of}_group_count");
    let mut family = out.gauges(&name, "Groups");
    for kind in ["classic", "consumer", "share", "streams"] {
        family.series(&[("protocol", &kind)], count(kind, None));
    }
    let states: [(&str, &[&str]); 4] = [
        ("classic", &["PreparingRebalance", "CompletingRebalance", "Stable", "Empty", "Dead"]),
        ("consumer", &["Empty", "Assigning", "Reconciling", "Stable", "Dead"]),
        ("share", &["Empty", "Stable", "Dead"]),
        ("streams", &["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"]),
    ];
    for (kind, states) in states {
        let (name, help) = (format!("{of}_{kind}_group_count"), format!("Groups of type {kind} by state"));
        let mut family = out.gauges(&name, &help);
        for state in states {
            family.series(&[("state", state)], count(kind, Some(state)));
        }
    }

    let dead_letters = node.coordinators.share_partitions.dead_letters.counts();
    let mut counter = |name: &str, help: &str, count: fn(&DeadLetterCounts) -> u64| {
        let name = format!("kafka_server_sharegroupmetrics_deadletterqueue{name}");
        let mut family = out.counters(&name, help);
        dead_letters.iter().for_each(|(group, counts)| family.series(&[("group", group)], count(counts)));
    };
    counter("recordcount", "Dead letters written", |it| it.records);
    counter("totalproducerequests", "Requests that write dead letters", |it| it.requests);
    counter("failedproducerequests", "Failed requests that write dead letters", |it| it.failed_requests);
    let help = "Records that share groups dropped without a dead letter, in partitions that this broker led";
    out.counter("milena_share_dropped_records", help, node.coordinators.share_partitions.dropped.total());

    let rebalances = &node.coordinators.groups.rebalances;
    let mut gauge = |name: &str, help: &str, value: u64| out.gauge(&format!("{of}_{name}"), help, value);
    let help = "Completed rebalances of classic groups";
    gauge("group_completed_rebalance_count", help, rebalances.completed_classic());
    for kind in ["consumer", "share", "streams"] {
        let begun = rebalances.begun().filter(|(of, ..)| *of == kind).map(|(.., count)| count).sum();
        gauge(&format!("{kind}_group_rebalance_count"), &format!("Rebalances of {kind} groups"), begun);
    }
    let help = "Rebalances by group type and cause";
    let mut family = out.counters("milena_group_rebalances", help);
    for (kind, cause, count) in rebalances.begun() {
        family.series(&[("protocol", &kind), ("cause", &cause)], count);
    }
}

fn write_transactions(node: &Node, responsive: &[Arc<Partition>], now: Now, out: &mut Writer) {
    let mut states = Status::ALL.map(|status| (status, 0));
    let (mut oldest, mut owners) = (None::<Timestamp>, SortedMap::<ProducerId, Arc<str>>::new());
    node.coordinators.transactions.runtime.for_each_loaded(|coordinator| {
        for (id, transaction) in coordinator.state().iter() {
            states.iter_mut().filter(|(status, _)| *status == transaction.status).for_each(|(_, count)| *count += 1);
            if transaction.status == Status::Ongoing || transaction.status.is_ending() {
                oldest = Some(oldest.map_or(transaction.started, |oldest| oldest.min(transaction.started)));
                owners.insert(transaction.producer_id, Arc::clone(id));
            }
        }
    });
    let seconds = |since: Timestamp| now.wall.0.saturating_sub(since.0).max(0) as f64 / 1000.0;
    let help = "Transactional IDs that this broker coordinates, by the state of their last transaction";
    let mut family = out.gauges("milena_transactions", help);
    for (status, count) in states {
        family.series(&[("state", &status.name())], count);
    }
    let ids = states.iter().map(|(_, count)| *count).sum::<i64>();
    let open_ms = oldest.map_or(0, |since| now.wall.0.saturating_sub(since.0).max(0));
    for (name, help, value) in [
        ("active_transaction_total_time_max", "Age of the oldest open transaction in milliseconds", open_ms),
        ("transactional_id_count", "Transactional IDs that this broker coordinates", ids),
    ] {
        let name = format!("kafka_server_transaction_coordinator_metrics_{name}");
        out.gauge(&name, help, value);
    }
    let help = "Age of the oldest open transaction that this broker coordinates; 0 if there is none";
    out.gauge("milena_transaction_oldest_seconds", help, oldest.map_or(0.0, seconds));

    let image = node.image();
    let late_ms = i64::from(node.metadata_cache.config_layers(&image).int("transaction.max.timeout.ms")) + LATE_MS;
    let (mut late, mut held) = (0, Vec::new());
    for partition in responsive {
        // Only the first open transaction holds consumers back.
        let open = partition.open_transactions().into_iter().next();
        let Some(open) = open.filter(|_| !partition.is_in_stalled_dir()) else { continue };
        let Some(began) = partition.batch_timestamp_at(open.start) else { continue };
        let age_ms = now.wall.0.saturating_sub(began.0);
        late += i64::from(age_ms > late_ms);
        if age_ms >= OPEN_MS {
            held.push((partition, open, began));
        }
    }
    let name = "kafka_server_replicamanager_partitionswithlatetransactionscount";
    out.gauge(name, "Partitions with a transaction that should have timed out", late);
    let hanging = node.coordinators.hanging_transactions.hanging(&node.replicas).len();
    let help = "Hanging transactions, which no coordinator tracks; the server log lists them";
    out.gauge("milena_transactions_hanging", help, hanging);
    let help = "Age of the open transaction that blocks read_committed consumers, labeled with its producer";
    let name = "milena_log_last_stable_offset_held_seconds";
    let mut family = out.gauges(name, help);
    for (partition, open, began) in held {
        family.series(
            &[
                ("topic", &partition.topic()),
                ("partition", &partition.index()),
                ("offset", &open.start),
                ("producer_id", &open.producer_id),
                // Empty if another broker coordinates the transaction.
                ("transactional_id", &owners.get(&open.producer_id).map_or("", |id| id)),
            ],
            seconds(began),
        );
    }
}
