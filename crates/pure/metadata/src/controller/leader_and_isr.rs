//! The changes to all partitions when a broker joins or leaves, or turns out to have died.
//!
//! Source: Kafka `ReplicationControlManager.generateLeaderAndIsrUpdates`.

use protocol::types::{BrokerId, Uuid};

use super::{
    Controller, Doubted, Impairments, Outcome,
    partition_change::PartitionChange,
    unclean_recovery::{has_elr, is_isr_in_doubt},
};
use crate::{
    MetadataRecord,
    config::{Overrides, ResourceType, table, value::Value},
    image::{Condition, PartitionImage, TopicImage},
    racks::{MIN_INSYNC_RACKS, rack_of},
};

/// What happened to a broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// It can lead from now on. Partitions without a leader get one.
    Joins(BrokerId),
    /// It leaves the ISR of its partitions and leads nothing.
    Leaves(BrokerId),
    /// It stopped uncleanly and may have lost the end of its logs. It is no longer in sync or eligible.
    Died(BrokerId),
    /// The same, and its disk may be a new one.
    ReturnsEmpty(BrokerId),
    /// It is removed from the cluster. Partitions that only waited for the end of its log may get another leader.
    Unregisters(BrokerId),
    /// It is doubted. Where another replica can lead, it leaves the ISR and no longer leads.
    Doubted(BrokerId),
    /// The directory of its replica is gone, and it has created an empty log in another one.
    Empties(BrokerId),
    /// One of its log directories failed. It leaves the ISR of the partitions in that directory and no longer leads
    /// them.
    LosesDirectory(BrokerId, Uuid),
}

/// The configs of a topic that elections depend on.
#[derive(Clone, Copy)]
pub(super) struct ElectionConfigs<'a> {
    /// `min.insync.replicas`, at most the number of replicas.
    pub(super) min_isr: usize,
    /// `milena.min.insync.racks`.
    pub(super) min_racks: usize,
    /// A broker whose rack changes right after the partition, and its new rack.
    pub(super) new_rack: Option<(BrokerId, Option<&'a str>)>,
    /// `unclean.leader.election.enable`.
    pub(super) unclean: bool,
    /// Brokers that get nothing new to lead.
    pub(super) doubted: &'a Doubted,
    pub(super) impairments: &'a Impairments,
}

impl Controller {
    /// Decides on a broker that has become doubted, or no longer is. Other brokers that are in sync lead instead of a
    /// doubted one. It is not fenced, and keeps a partition for which no other replica is in sync, so a false alarm
    /// loses no records.
    pub fn doubt_changed(&self, broker: BrokerId) -> Outcome<()> {
        let mut records = Vec::new();
        if self.doubted.contains_key(&broker) {
            self.partition_changes(Event::Doubted(broker), &mut records);
        } else if self.image().cluster.is_active(broker) {
            self.partition_changes(Event::Joins(broker), &mut records);
        }
        Outcome { atomic: false, ..Outcome::atomic(records, ()) }
    }

    /// Adds the changes to all partitions that the event affects.
    pub(super) fn partition_changes(&self, event: Event, records: &mut Vec<MetadataRecord>) {
        self.changes_for(event, None, records);
    }

    /// The same for an event after which `broker` is in `rack`. Another rack may let leaders commit again, which ends
    /// the eligibility of replicas outside their ISRs.
    pub(super) fn partition_changes_with_rack(
        &self,
        event: Event,
        broker: BrokerId,
        rack: Option<&str>,
        records: &mut Vec<MetadataRecord>,
    ) {
        self.changes_for(event, (rack_of(self.image(), broker) != rack).then_some((broker, rack)), records);
    }

    fn changes_for(&self, event: Event, new_rack: Option<(BrokerId, Option<&str>)>, records: &mut Vec<MetadataRecord>) {
        let may_resume = |partition: &PartitionImage| {
            new_rack.is_some() && partition.leader.is_some() && !partition.eligible_leader_replicas.is_empty()
        };
        let concerns = |partition: &PartitionImage| match event {
            Event::Joins(_) => partition.leader.is_none(),
            Event::Leaves(broker) => partition.isr.contains(&broker),
            Event::Died(broker) | Event::Unregisters(broker) => {
                partition.isr.contains(&broker) || partition.eligible_leader_replicas.contains(&broker)
            }
            Event::Doubted(broker) => {
                let can_lead = |other: &BrokerId| {
                    !self.doubted.contains_key(other) && self.image().cluster.is_online(*other, partition)
                };
                partition.isr.contains(&broker) && partition.isr.iter().any(can_lead)
            }
            Event::Empties(broker) | Event::ReturnsEmpty(broker) => partition.replicas.contains(&broker),
            Event::LosesDirectory(broker, directory) => partition.directory(broker) == Some(directory),
        };
        let candidates: &mut dyn Iterator<Item = (&TopicImage, i32, &PartitionImage)> = match event {
            Event::Joins(_) => &mut self.image().topics.partitions_in(Condition::Offline),
            Event::Leaves(broker)
            | Event::Died(broker)
            | Event::ReturnsEmpty(broker)
            | Event::Unregisters(broker)
            | Event::Doubted(broker)
            | Event::Empties(broker)
            | Event::LosesDirectory(broker, _) => &mut self.partitions_of(broker),
        };
        let affected = candidates.filter(|(_, _, partition)| concerns(partition) || may_resume(partition));
        for (topic, index, partition, configs) in self.with_configs(affected) {
            let configs = ElectionConfigs { new_rack, ..configs };
            records.extend(self.partition_change(topic.id, index, partition, configs, event));
        }
    }

    /// Adds the [`election_configs`](Self::election_configs) to each partition. Consecutive partitions of a topic share
    /// one lookup.
    pub(super) fn with_configs<'a>(
        &'a self,
        partitions: impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)>,
    ) -> impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage, ElectionConfigs<'a>)> {
        let mut last: Option<(Uuid, ElectionConfigs<'a>)> = None;
        partitions.map(move |(topic, index, partition)| {
            last.take_if(|(id, _)| *id != topic.id);
            let (_, configs) = *last.get_or_insert_with(|| (topic.id, self.election_configs(topic)));
            (topic, index, partition, configs)
        })
    }

    /// The change that the event makes to one partition of a topic with these
    /// [`election_configs`](Self::election_configs).
    pub(super) fn partition_change(
        &self,
        topic_id: Uuid,
        index: i32,
        partition: &PartitionImage,
        configs: ElectionConfigs<'_>,
        event: Event,
    ) -> Option<MetadataRecord> {
        let mut change = PartitionChange::new(self.image(), partition, configs);
        change.longest = self.longest_logs((topic_id, index), partition);
        match event {
            Event::Joins(broker) => change.joins = Some(broker),
            Event::ReturnsEmpty(broker) if partition.replicas.len() == 1 => {
                return self.partition_change(topic_id, index, partition, configs, Event::Died(broker));
            }
            Event::Empties(broker) | Event::ReturnsEmpty(broker) => {
                change.leaves = (event == Event::ReturnsEmpty(broker)).then_some(broker);
                change.emptied = Some(broker);
                change.isr.retain(|member| *member != broker);
                // The ISR cannot be empty without eligible replicas. Any of the others may have the most records.
                if change.isr.is_empty() && !has_elr(self.image(), partition) {
                    change.isr = partition.replicas.iter().copied().filter(|replica| *replica != broker).collect();
                }
            }
            // Such an ISR names the logs to compare, and the broker still has its log.
            Event::Leaves(broker) | Event::Died(broker) | Event::Doubted(broker) if is_isr_in_doubt(partition) => {
                change.leaves = Some(broker);
            }
            Event::Leaves(broker)
            | Event::Died(broker)
            | Event::Unregisters(broker)
            | Event::Doubted(broker)
            | Event::LosesDirectory(broker, _) => {
                change.leaves = Some(broker);
                change.is_unclean = event == Event::Died(broker);
                change.isr.retain(|member| *member != broker);
            }
        }
        change.record(topic_id, index).map(MetadataRecord::from)
    }

    /// The configs of a topic that elections depend on.
    pub(super) fn election_configs(&self, topic: &TopicImage) -> ElectionConfigs<'_> {
        let nothing = Overrides::new();
        let overrides = self.image().configs.topic(&topic.name).map_or(&nothing, |configs| &**configs);
        let effective = |name| {
            let def = table::find(ResourceType::Topic, name).expect("a config of topics");
            self.layers().effective(def, overrides)
        };
        let min_isr = match effective("min.insync.replicas") {
            Some(Value::Int(count)) => usize::try_from(count).unwrap_or(0),
            _ => 1,
        };
        // A topic cannot need more replicas in sync than it has.
        let replicas = topic.partitions.first_key_value().map_or(1, |(_, partition)| partition.replicas.len());
        // Leaders may have other files. A higher minimum than theirs would keep replicas eligible while they commit.
        let min_racks = overrides.get(MIN_INSYNC_RACKS).or_else(|| self.layers().cluster_default.get(MIN_INSYNC_RACKS));
        ElectionConfigs {
            min_isr: min_isr.min(replicas),
            min_racks: min_racks.and_then(|value| value.trim().parse().ok()).unwrap_or(1),
            new_rack: None,
            unclean: effective("unclean.leader.election.enable") == Some(Value::Boolean(true)),
            doubted: &self.doubted,
            impairments: &self.impairments,
        }
    }
}
