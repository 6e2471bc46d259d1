//! Brokers report the log directory of each replica, and the directories that have failed.
//!
//! A broker chooses the directory of a new partition and then reports it ([`Controller::assign_replicas_to_dirs`]). If
//! the broker has only one directory, the controller knows it in advance. When a directory fails, only the partitions
//! in it lose this broker.
//!
//! Source: KIP-858; Kafka `ReplicationControlManager.handleAssignReplicasToDirs`, `handleDirectoriesOffline`.

use protocol::{
    ErrorCode,
    messages::assign_replicas_to_dirs::{
        AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, ResponseDirectoryData, ResponsePartitionData,
        ResponseTopicData,
    },
    stored::metadata::{BrokerRegistrationChangeRecord, PartitionChangeRecord},
    types::Uuid,
};

use super::{
    Controller, Outcome,
    brokers::{StaleBrokerEpoch, unchanged},
    leader_and_isr::Event,
};
use crate::{
    MetadataRecord,
    image::{BrokerRegistration, TopicImage, directory},
};

impl Controller {
    /// Decides on AssignReplicasToDirs.
    ///
    /// # Errors
    /// The broker is not registered with this epoch.
    pub fn assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
    ) -> Result<Outcome<AssignReplicasToDirsResponse>, StaleBrokerEpoch> {
        let broker = self.check_epoch(request.broker_id, request.broker_epoch)?;
        let response = AssignReplicasToDirsResponse::default();
        let mut outcome = Outcome { atomic: false, ..Outcome::atomic(Vec::new(), response) };
        for directory in &request.directories {
            let mut topics = Vec::with_capacity(directory.topics.len());
            for asked in &directory.topics {
                let topic = self.image().topics.by_id(asked.topic_id);
                let partitions = asked.partitions.iter().map(|asked| asked.partition_index).map(|partition_index| {
                    let assigned = topic.ok_or(ErrorCode::UNKNOWN_TOPIC_ID).and_then(|topic| {
                        self.assign(broker, topic, partition_index, directory.id, &mut outcome.records)
                    });
                    ResponsePartitionData { partition_index, error_code: assigned.err().unwrap_or(ErrorCode::NONE) }
                });
                topics.push(ResponseTopicData { topic_id: asked.topic_id, partitions: partitions.collect() });
            }
            outcome.response.directories.push(ResponseDirectoryData { id: directory.id, topics });
        }
        Ok(outcome)
    }

    fn assign(
        &self,
        broker: &BrokerRegistration,
        topic: &TopicImage,
        index: i32,
        assigned: Uuid,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), ErrorCode> {
        let partition = topic.partitions.get(&index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let replica = partition.replicas.iter().position(|&replica| replica == broker.id);
        let replica = replica.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let mut partition = partition.clone();
        partition.directories.resize(partition.replicas.len(), directory::MIGRATING);
        let is_gone = is_gone(broker, partition.directories[replica]);
        if std::mem::replace(&mut partition.directories[replica], assigned) != assigned {
            let change = PartitionChangeRecord {
                partition_id: index,
                topic_id: topic.id,
                directories: Some(partition.directories.clone()),
                ..PartitionChangeRecord::default()
            };
            records.push(change.into());
        }
        // The directory may have failed since the broker put the replica there. Or the replica was in a directory that
        // is gone. Then its log is most likely empty, and the other replicas must not cut their logs to its length. If
        // an operator has moved the log here by hand, a comparison finds that out.
        let event = match broker.holds_online(&partition) {
            false => Event::LosesDirectory(broker.id, assigned),
            true if is_gone && partition.replicas.len() > 1 && partition.leader != Some(broker.id) => {
                Event::Empties(broker.id)
            }
            true if partition.leader.is_none() && broker.is_active() => Event::Joins(broker.id),
            true => return Ok(()),
        };
        records.extend(self.partition_change(topic.id, index, &partition, self.election_configs(topic), event));
        Ok(())
    }

    /// The changes that follow when a broker reports that these of its log directories have failed.
    pub(super) fn directories_offline(
        &self,
        broker: &BrokerRegistration,
        failed: &[Uuid],
        records: &mut Vec<MetadataRecord>,
    ) {
        let (lost, left): (Vec<Uuid>, Vec<Uuid>) = broker.log_dirs.iter().partition(|dir| failed.contains(dir));
        if lost.is_empty() {
            return;
        }
        lost.iter().for_each(|dir| self.partition_changes(Event::LosesDirectory(broker.id, *dir), records));
        records.push(BrokerRegistrationChangeRecord { log_dirs: left, ..unchanged(broker) }.into());
    }
}

/// Whether a replica was in a directory that its broker no longer has.
pub(super) fn is_gone(broker: &BrokerRegistration, directory: Uuid) -> bool {
    let is_known = !matches!(directory, directory::MIGRATING | directory::UNASSIGNED);
    is_known && !broker.log_dirs.is_empty() && !broker.log_dirs.contains(&directory)
}
