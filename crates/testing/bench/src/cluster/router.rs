//! A client for a cluster whose nodes fail: it finds leaders and coordinators, reconnects, and retries.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        find_coordinator::FindCoordinatorRequest,
        metadata::MetadataResponsePartition,
    },
    types::{BrokerId, Str},
};

use super::nodes::Seen;
use crate::wire::{
    Connection, Target, Topic,
    requests::{self, check},
};

/// An operation that fails for this long will never succeed.
pub(crate) const RETRY_LIMIT: Duration = Duration::from_secs(300);

/// The key types of FindCoordinator.
pub(crate) const GROUP: i8 = 0;
pub(crate) const TRANSACTION: i8 = 1;

/// Repeats an operation until it succeeds, or returns its last error after [`RETRY_LIMIT`].
pub(crate) fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let begin = Instant::now();
    let mut logged = begin;
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if begin.elapsed() > RETRY_LIMIT => return Err(error.context(what.to_owned())),
            Err(error) if logged.elapsed() > Duration::from_secs(15) => {
                logged = Instant::now();
                eprintln!("Still {what} after {:.0?}: {error:#}", begin.elapsed());
            }
            Err(_) => {}
        }
        thread::sleep((begin.elapsed() / 4).clamp(Duration::from_millis(5), Duration::from_millis(500)));
    }
}

/// The place of a broker in its cluster.
pub(crate) fn place(id: BrokerId) -> Result<usize> {
    usize::try_from(id.0 - 1).ok().context("there is no leader")
}

#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) targets: Vec<Target>,
    connections: Vec<Option<Connection>>,
    /// The node that got the last request that any node can serve.
    turn: usize,
}

impl Router {
    pub(crate) fn new(targets: &[Target]) -> Self {
        Self { targets: targets.to_vec(), connections: targets.iter().map(|_| None).collect(), turn: 0 }
    }

    /// Uses the connection to a node. An error closes it, because a response may still be pending.
    pub(crate) fn on<T>(&mut self, place: usize, call: impl FnOnce(&mut Connection) -> Result<T>) -> Result<T> {
        let mut connection = match self.connections.get_mut(place).context("an unknown broker")?.take() {
            Some(connection) => connection,
            None => Connection::open(&self.targets[place])?,
        };
        let value = call(&mut connection).with_context(|| format!("node {}", place + 1))?;
        self.connections[place] = Some(connection);
        Ok(value)
    }

    /// Uses the nodes in turn, so that a retry avoids a dead node or stale metadata.
    pub(crate) fn on_any<T>(&mut self, call: impl FnOnce(&mut Connection) -> Result<T>) -> Result<T> {
        self.turn = (self.turn + 1) % self.targets.len();
        self.on(self.turn, call)
    }

    /// The metadata of a topic's partitions, by index.
    pub(crate) fn partitions(&mut self, topic: &Topic) -> Result<Vec<MetadataResponsePartition>> {
        let mut partitions = self.on_any(|connection| Seen::ask(connection, Some(topic)))?.partitions;
        ensure!(partitions.len() == topic.partitions as usize, "Metadata: {} is unknown", topic.name);
        partitions.sort_by_key(|partition| partition.partition_index);
        Ok(partitions)
    }

    pub(crate) fn leader(&mut self, topic: &Topic, partition: i32) -> Result<usize> {
        place(self.partitions(topic)?[partition as usize].leader_id)
    }

    pub(crate) fn coordinator(&mut self, key_type: i8, key: &str) -> Result<usize> {
        let request = FindCoordinatorRequest { key_type, coordinator_keys: vec![key.into()], ..Default::default() };
        self.on_any(|connection| {
            let response = connection.call(&request)?;
            let found = response.coordinators.first().context("FindCoordinator: an empty response")?;
            check("FindCoordinator", found.error_code)?;
            place(found.node_id)
        })
    }

    /// Creates topics, with up to three replicas. An attempt whose response was lost may have created some already.
    pub(crate) fn create_topics(
        &mut self,
        names: &[String],
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<Vec<Topic>> {
        let configs =
            configs.iter().map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
        let topics = names.iter().map(|name| CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: self.targets.len().min(3) as i16,
            configs: configs.clone().collect(),
            ..CreatableTopic::default()
        });
        let request = CreateTopicsRequest { topics: topics.collect(), timeout_ms: 60_000, ..Default::default() };
        let create = |connection: &mut Connection| {
            let mut errors = connection.call(&request)?.topics.into_iter().map(|topic| topic.error_code);
            let error = errors.find(|error| error.is_error() && *error != ErrorCode::TOPIC_ALREADY_EXISTS);
            check("CreateTopics", error.unwrap_or_default())
        };
        retry("creating topics", || self.on_any(create))?;
        let request = requests::metadata(Some(names.iter().map(String::as_str).collect()));
        let describe = |connection: &mut Connection| {
            let mut topics = Vec::new();
            for topic in connection.call(&request)?.topics {
                check("Metadata", topic.error_code)?;
                topics.push(Topic { name: topic.name.unwrap_or_default().to_string(), id: topic.topic_id, partitions });
            }
            Ok(topics)
        };
        retry("describing new topics", || self.on_any(describe))
    }
}
