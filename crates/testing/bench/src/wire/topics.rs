//! What the load generator asks between its passes: it creates, configures and deletes topics.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::{
    api::ApiKey,
    codec::Records,
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    types::{BrokerId, LeaderEpoch, Str, Timestamp, Uuid},
};

use super::{Connection, Partitions, TIMEOUT, Topic};

fn config((name, value): &(&str, &str)) -> CreatableTopicConfig<'static> {
    CreatableTopicConfig { name: Str::from((*name).to_owned()), value: Some(Str::from((*value).to_owned())) }
}

impl Connection {
    /// Creates topics with one replica and this many partitions each.
    pub(crate) fn create_topics(&mut self, names: &[String], partitions: i32) -> Result<Vec<Topic>> {
        self.create_configured(names, partitions, 1, &[])
    }

    /// Creates topics whose partitions have so many replicas. Does not wait until they can be used.
    pub(crate) fn create_replicated_topics(
        &mut self,
        names: &[String],
        partitions: i32,
        replicas: i16,
    ) -> Result<Vec<Topic>> {
        self.create_configured(names, partitions, replicas, &[])
    }

    /// Creates a topic whose partitions have their replicas on these brokers, the leader first, and waits until they
    /// can be used. The connection has to be one to their leader.
    pub(crate) fn create_placed_topic(&mut self, name: &str, places: &[Vec<i32>]) -> Result<Topic> {
        let topic = self.place_topic(name, places)?;
        self.wait_usable(&topic, topic.partitions)?;
        Ok(topic)
    }

    /// Like [`create_placed_topic`](Self::create_placed_topic), but does not wait.
    pub(crate) fn place_topic(&mut self, name: &str, places: &[Vec<i32>]) -> Result<Topic> {
        self.place_topic_with(name, places, &[])
    }

    /// Like `place_topic`, with topic configs.
    pub(crate) fn place_topic_with(
        &mut self,
        name: &str,
        places: &[Vec<i32>],
        configs: &[(&str, &str)],
    ) -> Result<Topic> {
        let assignment = |(partition_index, brokers): (i32, &Vec<i32>)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: brokers.iter().copied().map(BrokerId).collect(),
        };
        let topic = CreatableTopic {
            name: Str::from(name.to_owned()),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..).zip(places).map(assignment).collect(),
            configs: configs.iter().map(config).collect(),
        };
        let partitions = i32::try_from(places.len())?;
        Ok(self.create(vec![topic], partitions)?.remove(0))
    }

    /// Like [`create_replicated_topics`](Self::create_replicated_topics), with topic configs.
    pub(crate) fn create_configured(
        &mut self,
        names: &[String],
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) -> Result<Vec<Topic>> {
        let topic = |name: &'_ String| CreatableTopic {
            name: Str::from(name.clone()),
            num_partitions: partitions,
            replication_factor: replicas,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        self.create(names.iter().map(topic).collect(), partitions)
    }

    fn create(&mut self, topics: Vec<CreatableTopic<'static>>, partitions: i32) -> Result<Vec<Topic>> {
        let answer =
            self.call(&CreateTopicsRequest { topics, timeout_ms: 60_000, ..CreateTopicsRequest::default() })?;
        for topic in &answer.topics {
            ensure!(topic.error_code.is_none(), "CreateTopics {}: {}", topic.name, topic.error_code);
        }
        let created = answer.topics.iter();
        Ok(created.map(|t| Topic { name: t.name.to_string(), id: t.topic_id, partitions }).collect())
    }

    /// A topic that is there.
    pub(crate) fn find_topic(&mut self, name: &str) -> Result<Topic> {
        let wanted = MetadataRequestTopic { name: Some(Str::from(name.to_owned())), ..MetadataRequestTopic::default() };
        let answer = self.call(&MetadataRequest { topics: Some(vec![wanted]), ..MetadataRequest::default() })?;
        let topic = answer.topics.first().context("Metadata: the response lacks the topic")?;
        ensure!(topic.error_code.is_none(), "Metadata {name}: {}", topic.error_code);
        Ok(Topic { name: name.to_owned(), id: topic.topic_id, partitions: i32::try_from(topic.partitions.len())? })
    }

    /// Creates a topic and waits until all its partitions respond. Metadata names their leaders earlier.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32) -> Result<Topic> {
        self.create_topic_with(name, partitions, &[])
    }

    /// Like `create_topic`, with topic configs.
    pub(crate) fn create_topic_with(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Topic> {
        let topic = self.create_configured(&[name.to_owned()], partitions, 1, configs)?.remove(0);
        self.wait_usable(&topic, partitions)?;
        Ok(topic)
    }

    /// Waits until the first `partitions` partitions of a topic respond.
    pub(crate) fn wait_usable(&mut self, topic: &Topic, partitions: i32) -> Result<()> {
        let begin = Instant::now();
        while !self.unusable(&vec![(topic, (0..partitions).collect())])?.is_empty() {
            ensure!(begin.elapsed() < TIMEOUT, "{} still has partitions that do not respond", topic.name);
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Returns the partitions that cannot report the end of their log yet.
    pub(crate) fn unusable(&mut self, partitions: &Partitions<'_>) -> Result<Vec<(String, i32)>> {
        let partition = |&partition_index: &i32| ListOffsetsPartition {
            partition_index,
            current_leader_epoch: LeaderEpoch::NONE,
            timestamp: Timestamp(-1),
            ..Default::default()
        };
        let topic = |(topic, partitions): &(&Topic, Vec<i32>)| ListOffsetsTopic {
            name: Str::from(topic.name.clone()),
            partitions: partitions.iter().map(partition).collect(),
        };
        let topics = partitions.iter().map(topic).collect();
        let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..ListOffsetsRequest::default() };
        let answer = self.call(&request)?;
        let mut failed = Vec::new();
        for topic in &answer.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code.is_error()) {
                failed.push((topic.name.to_string(), partition.partition_index));
            }
        }
        Ok(failed)
    }

    /// Writes a batch with acks=all to each of these partitions in one request; returns the partitions that did not
    /// accept it.
    pub(crate) fn produce(&mut self, partitions: &Partitions<'_>, batch: &[u8]) -> Result<Vec<(String, i32)>> {
        let partition = |&index: &i32| PartitionProduceData { index, records: Some(Records::Bytes(batch.into())) };
        let topic = |(topic, partitions): &(&Topic, Vec<i32>)| TopicProduceData {
            name: Str::from(topic.name.clone()),
            topic_id: topic.id,
            partition_data: partitions.iter().map(partition).collect(),
        };
        let topic_data = partitions.iter().map(topic).collect();
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data };
        let answer = self.call(&request)?;
        let mut failed = Vec::new();
        for topic in &answer.responses {
            let asked = |known: &Topic| known.id == topic.topic_id || known.name == topic.name.to_text();
            let asked = partitions.iter().find(|(known, _)| asked(known));
            let name = &asked.context("Produce: the response has an unexpected topic")?.0.name;
            for partition in topic.partition_responses.iter().filter(|partition| partition.error_code.is_error()) {
                failed.push((name.clone(), partition.index));
            }
        }
        Ok(failed)
    }

    /// Sets a config of a topic, or of all brokers if `topic` is `None`.
    pub(crate) fn set_config(&mut self, topic: Option<&Topic>, name: &str, value: &str) -> Result<()> {
        const TOPIC: i8 = 2;
        const BROKER: i8 = 4;
        self.alter_config(topic.map_or((BROKER, ""), |topic| (TOPIC, &topic.name)), name, value)
    }

    pub(crate) fn set_group_config(&mut self, group: &str, name: &str, value: &str) -> Result<()> {
        const GROUP: i8 = 32;
        self.alter_config((GROUP, group), name, value)
    }

    fn alter_config(&mut self, (resource_type, resource): (i8, &str), name: &str, value: &str) -> Result<()> {
        let config = AlterableConfig {
            name: Str::from(name.to_owned()),
            config_operation: 0,
            value: Some(Str::from(value.to_owned())),
        };
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: Str::from(resource.to_owned()),
            configs: vec![config],
        };
        let answer = self.call(&IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })?;
        for resource in &answer.responses {
            ensure!(resource.error_code.is_none(), "IncrementalAlterConfigs {name}: {}", resource.error_code);
        }
        Ok(())
    }

    pub(crate) fn delete_topic(&mut self, topic: &Topic) -> Result<()> {
        let name = || Str::from(topic.name.clone());
        let state = DeleteTopicState { name: Some(name()), topic_id: Uuid::ZERO };
        // A request may only have the field of its version.
        let has_states = self.target.version(ApiKey::DELETE_TOPICS)? >= 6;
        let (topics, topic_names) = if has_states { (vec![state], Vec::new()) } else { (Vec::new(), vec![name()]) };
        let request = DeleteTopicsRequest { topics, topic_names, timeout_ms: 60_000 };
        let answer = self.call(&request)?;
        for topic in &answer.responses {
            ensure!(topic.error_code.is_none(), "DeleteTopics: {}", topic.error_code);
        }
        Ok(())
    }
}
