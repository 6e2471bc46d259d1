//! The mirror partitions that this node leads, by topic. Stopped topics have no series.

use broker::node::Node;
use http::metrics::Writer;
use metadata::mirror::TopicMirror;
use protocol::{
    status::{MirrorFaultKind, MirrorPartitionStatus},
    types::Monotonic,
};

type Partitions<'a> = &'a [MirrorPartitionStatus];

fn lag_records(partitions: Partitions<'_>) -> Option<f64> {
    // Without `lag_ms`, the logs have diverged, and their offsets say nothing.
    let lag = |it: &MirrorPartitionStatus| Some((it.lag_ms.and(it.source_offset)?.0 - it.destination_offset.0).max(0));
    partitions.iter().map(|partition| Some(lag(partition)? as f64)).sum()
}

fn lag_seconds(partitions: Partitions<'_>) -> Option<f64> {
    partitions.iter().try_fold(0, |max, partition| Some(partition.lag_ms?.max(max))).map(|ms| ms as f64 / 1000.0)
}

fn count(partitions: Partitions<'_>, matches: fn(MirrorFaultKind) -> bool) -> Option<f64> {
    Some(partitions.iter().filter(|it| it.fault.as_ref().is_some_and(|fault| matches(fault.kind))).count() as f64)
}

pub(super) fn write(node: &Node, now: Monotonic, out: &mut Writer) {
    let (image, mirrors) = (node.image(), node.mirroring.fetchers.mirror_topics(now));
    let all = mirrors.iter().flat_map(|(mirror, topics)| topics.iter().map(move |topic| (mirror, topic)));
    let is_active = |topic: &str| TopicMirror::of_topic(&image, topic).is_some_and(|mirror| mirror.is_copying());
    let topics: Vec<_> = all.filter(|(_, topic)| is_active(&topic.topic)).collect();
    let mut gauge = |name: &str, help: &str, value: fn(Partitions<'_>) -> Option<f64>| {
        let mut family = out.gauges(name, help);
        for (mirror, topic) in &topics {
            if let Some(value) = value(&topic.partitions) {
                family.series(&[("mirror", mirror), ("topic", &topic.topic)], value);
            }
        }
    };
    let help = "Offsets that are committed at the source but not here; absent while unknown";
    gauge("milena_mirror_lag_records", help, lag_records);
    let help = "Longest time since a partition was last caught up with its source; absent while unknown";
    gauge("milena_mirror_lag_seconds", help, lag_seconds);
    let help = "Mirror partitions that need an operator, for example because they have diverged";
    gauge("milena_mirror_failed_partitions", help, |partitions| count(partitions, MirrorFaultKind::needs_operator));
    let help = "Mirror partitions whose source does not respond or has no leader";
    gauge("milena_mirror_unreachable_partitions", help, |partitions| {
        count(partitions, |kind| kind == MirrorFaultKind::Unreachable)
    });

    let traffic = node.mirroring.fetchers.mirror_traffic();
    let counted = || topics.iter().filter_map(|(mirror, it)| Some((*mirror, &it.topic, traffic.get(&it.topic)?)));
    let mut family = out.counters("milena_mirror_bytes", "Bytes of record batches copied from the source");
    for (mirror, topic, traffic) in counted() {
        family.series(&[("mirror", mirror), ("topic", topic)], traffic.bytes.get());
    }
    let help = "Offsets that the source deleted before they were copied";
    let mut family = out.counters("milena_mirror_skipped_offsets", help);
    for (mirror, topic, traffic) in counted() {
        family.series(&[("mirror", mirror), ("topic", topic)], traffic.skipped_offsets.get());
    }
}
