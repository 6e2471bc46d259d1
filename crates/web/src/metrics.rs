//! The whole cluster for Prometheus, in the names of kafka_exporter: its dashboards show one instance, whichever broker
//! the console asks.
//!
//! A node's own metrics are at `milena.http.listener`.

use std::sync::Arc;

use client::{admin::AdminError, cluster::Partition};
use http::{
    Response, Status,
    metrics::{Format, Writer},
};
use protocol::{sorted::SortedMap, types::Offset};
use tools::cluster::{ClusterSnapshot, Group, Offsets, Place};

use crate::state::State;

pub(crate) async fn answer(state: &Arc<State>) -> Response {
    page(state).await.unwrap_or_else(|error| Response::text(Status::ServiceUnavailable, format!("{error}\n")))
}

async fn page(state: &Arc<State>) -> Result<Response, AdminError> {
    let cached = state.snapshot().await?;
    let snapshot = &cached.report.snapshot;
    let starts = snapshot.starts(&state.admin().await?).await;
    let mut out = Writer::new(Format::Text);
    let nodes = &snapshot.cluster.nodes;
    let up = nodes.iter().filter(|node| snapshot.brokers.state(node.id) == "up");
    out.gauge("kafka_brokers", "Brokers that work", up.clone().count());
    let mut family = out.gauges("kafka_broker_info", "A broker's address");
    for node in up {
        family.series(&[("id", &node.id), ("address", &format!("{}:{}", node.host, node.port))], 1);
    }
    let mut family = out.gauges("kafka_topic_partitions", "Partitions of a topic");
    for topic in snapshot.topics.iter() {
        family.series(&[("topic", &topic.name)], topic.partitions.len());
    }
    partitions(snapshot, &starts, &mut out);
    groups(snapshot, &mut out);
    let (kind, text) = out.finish();
    Ok(Response::new(Status::Ok, kind, text))
}

fn partitions(snapshot: &ClusterSnapshot, starts: &Offsets, out: &mut Writer) {
    let mut of_each = |name: &str, help: &str, value: &dyn Fn(Place, &Partition) -> Option<i64>| {
        let mut family = out.gauges(&format!("kafka_topic_partition_{name}"), help);
        for (place, topic) in snapshot.topics.iter().enumerate() {
            for (at, partition) in topic.partitions.iter().enumerate() {
                if let Some(value) = value((place, at), partition) {
                    family.series(&[("topic", &topic.name), ("partition", &partition.index)], value);
                }
            }
        }
    };
    let known = |offset: Option<Offset>| offset.filter(|offset| offset.0 >= 0).map(|offset| offset.0);
    // Without a controller, the metadata go on naming dead brokers as leaders and as in sync.
    let leader = |partition: &Partition| partition.leader.filter(|id| snapshot.brokers.is_reachable(*id));
    let in_sync = |partition: &Partition| snapshot.brokers.in_sync(partition);
    of_each("current_offset", "Next offset to write", &|place, _| known(snapshot.ends.get(place)));
    of_each("oldest_offset", "First offset that can be read", &|place, _| known(starts.get(place)));
    of_each("leader", "Broker that leads it", &|_, partition| leader(partition).map(|id| id.0.into()));
    of_each("replicas", "Its replicas", &|_, partition| Some(partition.replicas.len() as i64));
    of_each("in_sync_replica", "Its replicas in sync", &|_, partition| Some(in_sync(partition) as i64));
    of_each("leader_is_preferred", "1 if its first replica leads", &|_, partition| {
        Some(i64::from(leader(partition).is_some_and(|id| Some(&id) == partition.replicas.first())))
    });
    of_each("under_replicated_partition", "1 if a replica is not in sync", &|_, partition| {
        Some(i64::from(in_sync(partition) < partition.replicas.len()))
    });
}

/// A number for each of some partitions, as far as it is known.
type Counts = Vec<(Place, Option<i64>)>;

fn groups(snapshot: &ClusterSnapshot, out: &mut Writer) {
    // Members of a share group do not read in order, so it has no current offset.
    let groups = || snapshot.groups.all.iter().filter(|group| !group.is_share());
    let mut of_each = |name: &str, help: &str, value: &dyn Fn((Place, Offset)) -> Option<i64>| {
        let (mut family, mut sums) = (out.gauges(name, help), SortedMap::<(&str, &str), Option<i64>>::new());
        for group in groups() {
            for ((place, at), value) in group.committed().map(|one| (one.0, value(one))) {
                let topic = &snapshot.topics[place];
                let index = topic.partitions[at].index;
                if let Some(value) = value {
                    family
                        .series(&[("consumergroup", &group.id), ("topic", &topic.name), ("partition", &index)], value);
                }
                // The sum of only some partitions would clear an alert in the middle of an outage.
                let sum = sums.entry((&group.id, &topic.name)).or_insert(group.is_known().then_some(0));
                *sum = sum.zip(value).map(|(sum, value)| sum + value);
            }
        }
        let mut family = out.gauges(&format!("{name}_sum"), &format!("{help}, in all partitions of a topic"));
        for ((group, topic), sum) in sums.into_iter().filter_map(|(of, sum)| Some((of, sum?))) {
            family.series(&[("consumergroup", &group), ("topic", &topic)], sum);
        }
    };
    of_each("kafka_consumergroup_current_offset", "Next offset that a group reads", &|(_, next)| Some(next.0));
    of_each("kafka_consumergroup_lag", "Records that a group has yet to read", &|(at, next)| snapshot.unread(at, next));
    // These have a series only for each topic, because they are nearly always 0.
    let mut of_topics = |name: &str, help: &str, values: &dyn Fn(&Group) -> Counts| {
        let mut family = out.gauges(name, help);
        for group in groups().filter(|group| group.is_known()) {
            let mut sums = SortedMap::<usize, Option<i64>>::new();
            for ((topic, _), value) in values(group) {
                let sum = sums.entry(topic).or_insert(Some(0));
                *sum = sum.zip(value).map(|(sum, value)| sum + value);
            }
            for (topic, sum) in sums.into_iter().filter_map(|(topic, sum)| Some((topic, sum?))) {
                family.series(&[("consumergroup", &group.id), ("topic", &snapshot.topics[topic].name)], sum);
            }
        }
    };
    of_topics("milena_consumergroup_missed_records", "Records that were deleted before a group read them", &|group| {
        group.committed().map(|(place, next)| (place, snapshot.deleted(place, next))).collect()
    });
    let help = "Records in the partitions that a group reads, and in which it has committed nothing";
    of_topics("milena_consumergroup_uncommitted_records", help, &|group| {
        let uncommitted = group.uncommitted().map(|place| (place, snapshot.unread(place, Offset(0))));
        uncommitted.chain(group.committed().map(|(place, _)| (place, Some(0)))).collect()
    });
}
