//! Test helpers: a controller whose records are written and read back before it replays them, as on another node.

use protocol::{
    ErrorCode,
    messages::{
        broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse},
        create_topics::*,
    },
    stored::metadata::{ConfigRecord, PartitionChangeRecord},
    types::{Monotonic, Str, Uuid},
};

use super::{
    brokers::{BrokerRegistrationRequest, Former},
    *,
};
use crate::{MetadataVersion, image::Listener};

mod alter_partition;
mod brokers;
mod configs;
mod elections;
mod gate;
mod impairments;
mod kafka;
mod known_bugs;
mod log_dirs;
mod mirrors;
mod racks;
mod reassignments;
mod sessions;
mod topics;
mod unclean_recovery;
mod update_features;

const NODE: BrokerId = BrokerId(1);
const DIRECTORY: Uuid = Uuid([0xd1; 16]);
const SESSION_MS: u64 = 9000;

struct World {
    controller: Controller,
    sessions: Sessions,
    now: Monotonic,
    log_end: i64,
    ids: u32,
    delta: Delta,
}

impl World {
    /// A controller with an empty log.
    fn empty() -> Self {
        Self::with_file(&[])
    }

    fn with_file(file: &[(&str, &str)]) -> Self {
        let file = file.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        let (controller, now) = (Controller::new(NODE.0, file), Monotonic::default());
        let sessions = Sessions::begin(SESSION_MS, controller.image(), now);
        Self { controller, sessions, now, log_end: 3, ids: 0, delta: Delta::default() }
    }

    /// One formatted node that is running.
    fn up() -> Self {
        Self::up_with_file(&[])
    }

    fn up_with_file(file: &[(&str, &str)]) -> Self {
        let mut world = Self::with_file(file);
        let activation = world.controller.activate(&bootstrap::default_records(), false).unwrap();
        world.apply(activation);
        world.start(1, -1);
        world
    }

    /// This many running brokers, with the ids from 1.
    fn of(count: i32) -> Self {
        let mut world = Self::up();
        (2..=count).for_each(|id| _ = world.join(id, 1));
        world
    }

    /// Starts a broker other than [`NODE`] after an unclean stop. Returns its epoch.
    fn join(&mut self, id: i32, incarnation: u8) -> i64 {
        let request = registration_of(id, incarnation);
        let outcome = self.controller.register_broker(&request, Former::Gone, Offset(self.log_end));
        let epoch = self.apply(outcome.unwrap());
        self.beat(id, false);
        epoch
    }

    /// A heartbeat of the registered incarnation of a broker, which has applied everything.
    fn beat(&mut self, id: i32, want_shut_down: bool) -> BrokerHeartbeatResponse {
        self.ask(&BrokerHeartbeatRequest { want_shut_down, ..self.heartbeat_of(id) })
    }

    fn heartbeat_of(&self, id: i32) -> BrokerHeartbeatRequest {
        BrokerHeartbeatRequest {
            broker_id: BrokerId(id),
            broker_epoch: self.epoch(id),
            current_metadata_offset: Offset(self.log_end - 1),
            cordoned_log_dirs: Some(Vec::new()),
            ..BrokerHeartbeatRequest::default()
        }
    }

    /// Asks the controller as a node does, and applies the decision.
    fn ask<Q: Decide>(&mut self, request: &Q) -> Q::Response {
        let around = Circumstances {
            mutations: &mut Mutations::default(),
            ids: &mut || unreachable!("nothing new is made"),
            log_end: Offset(self.log_end),
            now: self.now,
            incarnation_id: Uuid([0xff; 16]),
            sessions: &self.sessions,
        };
        let outcome = request.decide(&self.controller, around);
        let response = self.apply(outcome);
        request.note(&response, Offset(self.log_end), self.now, &mut self.sessions);
        response
    }

    /// Sets or deletes one config.
    fn set_config(&mut self, resource_type: i8, resource: &str, name: &str, value: Option<&str>) -> ErrorCode {
        use protocol::messages::incremental_alter_configs::*;
        let config = AlterableConfig {
            name: name.into(),
            config_operation: value.is_none().into(),
            value: value.map(Into::into),
        };
        let resources =
            vec![AlterConfigsResource { resource_type, resource_name: resource.into(), configs: vec![config] }];
        self.ask(&IncrementalAlterConfigsRequest { resources, validate_only: false }).responses[0].error_code
    }

    fn epoch(&self, id: i32) -> i64 {
        self.controller.image().cluster.broker(BrokerId(id)).unwrap().epoch
    }

    /// Creates a topic whose partitions are on these brokers, the first one leading.
    fn create_on(&mut self, name: &str, partitions: &[&[i32]]) -> Uuid {
        let assignments = (0..)
            .zip(partitions)
            .map(|(partition_index, brokers)| CreatableReplicaAssignment { partition_index, broker_ids: ids(brokers) });
        let assignments = assignments.collect();
        let result =
            self.create(CreatableTopic { num_partitions: -1, replication_factor: -1, assignments, ..topic(name) });
        assert_eq!(result.error_code, protocol::ErrorCode::NONE, "{:?}", result.error_message);
        result.topic_id
    }

    /// Changes a partition as a controller could.
    fn change(&mut self, topic: &str, partition_id: i32, change: PartitionChangeRecord) {
        let topic_id = self.controller.image().topics.id(topic).unwrap();
        self.apply(Outcome::atomic(vec![PartitionChangeRecord { topic_id, partition_id, ..change }.into()], ()));
    }

    /// Sets a config of a topic.
    fn set(&mut self, topic: &str, name: &'static str, value: &'static str) {
        let record = ConfigRecord {
            resource_type: crate::config::ResourceType::Topic.code(),
            resource_name: topic.to_owned().into(),
            name: name.into(),
            value: Some(value.into()),
        };
        self.apply(Outcome::atomic(vec![record.into()], ()));
    }

    /// Starts a broker: it registers and is unfenced. Returns its epoch.
    fn start(&mut self, incarnation: u8, previous_epoch: i64) -> i64 {
        let outcome = self.controller.register_broker(
            &registration(incarnation, previous_epoch),
            Former::Gone,
            Offset(self.log_end),
        );
        let epoch = self.apply(outcome.unwrap());
        assert!(!self.beat(NODE.0, false).is_fenced);
        epoch
    }

    fn apply<R>(&mut self, outcome: Outcome<R>) -> R {
        let level = self.controller.image().metadata_version();
        self.controller.note_time(self.now);
        for record in outcome.records {
            let value = record.encode(level).unwrap();
            let read = MetadataRecord::decode(&value).unwrap();
            assert_eq!(read, record);
            self.controller.replay(Offset(self.log_end), read, &mut self.delta).unwrap();
            self.log_end += 1;
        }
        assert_eq!(self.controller.replicas, ReplicaIndex::of(self.controller.image()));
        outcome.response
    }

    fn decide_topics(&mut self, request: &CreateTopicsRequest<'_>) -> Outcome<CreateTopicsResponse<'static>> {
        let ids = &mut self.ids;
        self.controller.create_topics(
            request,
            &mut || {
                *ids += 1;
                let mut id = [7; 16];
                id[..4].copy_from_slice(&ids.to_be_bytes());
                Uuid(id)
            },
            &mut Mutations::default(),
        )
    }

    fn create_topics(&mut self, request: &CreateTopicsRequest<'_>) -> Vec<CreatableTopicResult<'static>> {
        let outcome = self.decide_topics(request);
        self.apply(outcome).topics
    }

    /// Creates one topic and returns the result.
    fn create(&mut self, topic: CreatableTopic<'_>) -> CreatableTopicResult<'static> {
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let mut results = self.create_topics(&request);
        assert_eq!(results.len(), 1);
        results.remove(0)
    }

    fn partition(&self, topic: &str, partition: i32) -> crate::image::PartitionImage {
        self.controller.image().topics.by_name(topic).unwrap().partitions[&partition].clone()
    }
}

fn registration(incarnation: u8, previous_epoch: i64) -> BrokerRegistrationRequest {
    BrokerRegistrationRequest {
        id: NODE,
        incarnation_id: Uuid([incarnation; 16]),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: features::registered(false),
        rack: None,
        log_dirs: vec![DIRECTORY],
        previous_epoch,
    }
}

/// Each broker has a directory of its own.
fn registration_of(id: i32, incarnation: u8) -> BrokerRegistrationRequest {
    let log_dirs = vec![Uuid([id as u8 + 0xd0; 16])];
    BrokerRegistrationRequest { id: BrokerId(id), log_dirs, ..registration(incarnation, -1) }
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn topic(name: &str) -> CreatableTopic<'_> {
    CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() }
}

fn topic_of(name: &str, num_partitions: i32) -> CreatableTopic<'_> {
    CreatableTopic { num_partitions, ..topic(name) }
}

fn with_configs<'a>(name: &'a str, configs: &[(&'a str, Option<&'a str>)]) -> CreatableTopic<'a> {
    let config = |&(name, value): &(&'a str, Option<&'a str>)| CreatableTopicConfig {
        name: name.into(),
        value: value.map(Str::from),
    };
    CreatableTopic { configs: configs.iter().map(config).collect(), ..topic(name) }
}

fn names(records: &[MetadataRecord]) -> Vec<&'static str> {
    records.iter().map(MetadataRecord::name).collect()
}
