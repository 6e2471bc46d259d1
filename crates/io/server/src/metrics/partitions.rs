//! The health of the cluster's partitions and brokers, under the names of Kafka's metrics.
//!
//! As in Apache Kafka, each broker reports the partitions that it leads, and each controller reports the whole cluster.
//! All values come from the metadata.
//!
//! Source: Kafka `ReplicaManager`, `Partition.isUnderReplicated`, `ControllerMetadataMetrics`.

use std::ops::Deref;

use broker::node::Node;
use http::metrics::Writer;
use metadata::{
    Image,
    config::{BrokerLayers, Overrides, ResourceType, table, value::Value},
    image::PartitionImage,
    racks::{MIN_INSYNC_RACKS, ReplicaRacks},
};
use protocol::types::BrokerId;

/// Numbers of partitions, by what is wrong with them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Partitions {
    all: i64,
    /// Without a leader.
    offline: i64,
    /// Not led by their preferred leader, which is the first replica.
    imbalanced: i64,
    /// Led by this broker, with replicas out of sync.
    under_replicated: i64,
    /// Led by this broker, with too few replicas or racks in sync: producers with acks=all get errors.
    under_min_isr: i64,
    /// Led by this broker, and one failure away from that.
    at_min_isr: i64,
}

impl Partitions {
    fn of(image: &Image, layers: BrokerLayers<'_>, broker: BrokerId) -> Self {
        let (mut counts, nothing) = (Self::default(), Overrides::new());
        let default = min_isr(layers, &nothing);
        for topic in image.topics.iter() {
            let min_isr = image.configs.topic(&topic.name).map_or(default, |overrides| min_isr(layers, overrides));
            counts.add(image, topic.partitions.values(), broker, min_isr);
        }
        counts
    }

    fn add<P>(&mut self, image: &Image, partitions: impl IntoIterator<Item = P>, broker: BrokerId, min: MinIsr)
    where
        P: Deref<Target = PartitionImage>,
    {
        for partition in partitions {
            self.all += 1;
            self.offline += i64::from(partition.leader.is_none());
            self.imbalanced += i64::from(partition.leader != partition.replicas.first().copied());
            if partition.leader == Some(broker) {
                // Replicas that a reassignment adds do not count as missing yet.
                let replicas = partition.replicas.iter().filter(|id| !partition.adding_replicas.contains(id)).count();
                let in_sync = partition.isr.len();
                // If `min.insync.replicas` exceeds the number of replicas, that number is enough.
                let least = min.replicas.min(replicas);
                let racks = if min.racks > 1 { ReplicaRacks::of(image, &partition) } else { ReplicaRacks::default() };
                let is_under = in_sync < least || !racks.satisfy(min.racks, |id| partition.isr.contains(&id));
                let has_spare = in_sync > least && racks.tolerate_a_failure(min.racks, &partition.isr);
                self.under_replicated += i64::from(in_sync < replicas);
                self.under_min_isr += i64::from(is_under);
                self.at_min_isr += i64::from(!is_under && !has_spare);
            }
        }
    }
}

#[derive(Clone, Copy)]
struct MinIsr {
    replicas: usize,
    racks: usize,
}

fn min_isr(layers: BrokerLayers<'_>, overrides: &Overrides) -> MinIsr {
    let [replicas, racks] = ["min.insync.replicas", MIN_INSYNC_RACKS].map(|name| {
        let def = table::find(ResourceType::Topic, name).expect("it is a config of topics");
        match layers.effective(def, overrides) {
            Some(Value::Int(least)) => usize::try_from(least).unwrap_or(1),
            _ => 1,
        }
    });
    MinIsr { replicas, racks }
}

/// Writes all metrics of partitions and brokers.
pub(super) fn write(node: &Node, per_partition: bool, out: &mut Writer) {
    let image = node.image();
    let partitions = Partitions::of(&image, node.metadata_cache.config_layers(&image), node.broker_id);
    let fenced = image.cluster.brokers.values().filter(|broker| broker.fenced).count();
    let active = image.cluster.brokers.len() - fenced;
    let of_broker = [
        (
            "underreplicatedpartitions",
            "Under-replicated partitions that this broker leads",
            partitions.under_replicated,
        ),
        (
            "underminisrpartitioncount",
            "Partitions below min.insync.replicas that this broker leads",
            partitions.under_min_isr,
        ),
        ("atminisrpartitioncount", "Partitions at min.insync.replicas that this broker leads", partitions.at_min_isr),
    ];
    for (name, help, value) in of_broker {
        out.gauge(&format!("kafka_server_replicamanager_{name}"), help, value);
    }
    let of_controller = [
        ("globaltopiccount", "Topics", image.topics.len() as i64),
        ("globalpartitioncount", "Partitions", partitions.all),
        ("offlinepartitionscount", "Offline partitions, which have no leader", partitions.offline),
        ("preferredreplicaimbalancecount", "Partitions not led by their preferred leader", partitions.imbalanced),
        ("activebrokercount", "Active (unfenced) brokers", active as i64),
        ("fencedbrokercount", "Fenced brokers, which are down or not ready yet", fenced as i64),
    ];
    for (name, help, value) in of_controller {
        out.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, value);
    }
    write_led(node, per_partition, out);
}

/// A metric of a partition: its name, what it says, and its value.
type OfPartition = (&'static str, &'static str, fn(&PartitionImage, &Partitions) -> i64);

/// Writes the replicas of each partition that this broker leads.
fn write_led(node: &Node, per_partition: bool, out: &mut Writer) {
    let image = node.image();
    let mut led = Vec::new();
    if per_partition {
        let layers = node.metadata_cache.config_layers(&image);
        let default = min_isr(layers, &Overrides::new());
        for topic in image.topics.iter() {
            let min_isr = image.configs.topic(&topic.name).map_or(default, |overrides| min_isr(layers, overrides));
            for (index, partition) in topic.partitions.iter() {
                if partition.leader == Some(node.broker_id) {
                    let mut counts = Partitions::default();
                    counts.add(&image, [partition], node.broker_id, min_isr);
                    led.push((out.labels(&[("topic", &topic.name), ("partition", index)]), partition, counts));
                }
            }
        }
    }
    let values: [OfPartition; 5] = [
        ("replicascount", "Replicas of a partition", |partition, _| partition.replicas.len() as i64),
        ("insyncreplicascount", "In-sync replicas of a partition", |partition, _| partition.isr.len() as i64),
        ("underreplicated", "1 if the partition is under-replicated", |_, counts| counts.under_replicated),
        ("underminisr", "1 if fewer than min.insync.replicas are in sync", |_, counts| counts.under_min_isr),
        ("atminisr", "1 if exactly min.insync.replicas are in sync", |_, counts| counts.at_min_isr),
    ];
    for (name, help, value) in values {
        let name = format!("kafka_cluster_partition_{name}");
        let mut family = out.gauges(&name, help);
        for (labels, partition, counts) in &led {
            family.labeled(labels, value(partition, counts));
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::LeaderEpoch;

    use super::*;

    fn partition(leader: Option<i32>, isr: &[i32]) -> PartitionImage {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        PartitionImage {
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(1),
            replicas: ids(&[1, 2, 3]),
            isr: ids(isr),
            ..PartitionImage::default()
        }
    }

    #[test]
    fn a_broker_counts_what_it_leads_and_a_controller_everything() {
        let partitions = [
            partition(Some(1), &[1, 2, 3]),
            partition(Some(1), &[1, 2]),
            partition(Some(1), &[1]),
            partition(Some(2), &[2]),
            partition(None, &[3]),
            PartitionImage { adding_replicas: vec![BrokerId(3)], ..partition(Some(1), &[1, 2]) },
        ];
        let mut counts = Partitions::default();
        counts.add(&Image::default(), &partitions, BrokerId(1), MinIsr { replicas: 2, racks: 1 });
        let expected =
            Partitions { all: 6, offline: 1, imbalanced: 2, under_replicated: 2, under_min_isr: 1, at_min_isr: 2 };
        assert_eq!(counts, expected);
    }
}
