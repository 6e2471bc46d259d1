//! The beginning of a run: the nodes are formatted and find each other, and the plan's topics and clients are created.

use fastrand::Rng;
use metadata::{config::ResourceType, dead_letters};
use protocol::{
    ErrorCode,
    messages::{
        alter_client_quotas::{AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData},
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        incremental_alter_configs::{AlterConfigsResource, IncrementalAlterConfigsRequest},
    },
    types::{BrokerId, Uuid},
};
use quorum::{Formatter, InitialVoters, format};

use super::{
    Event, MS, World,
    requests::{alter_configs, answer},
};
use crate::{
    clients::share_consumer,
    history::{CommittedLog, TopicFact},
    host::{Host, true_time},
    mirrors,
    outcome::{Check, Checked, Violation},
    plan::{FaultKind, MIN_INSYNC_RACKS, RemoteStore, Topic, Workload},
    segments::{Copies, Replica},
    store::Store,
};

/// Within this time the nodes of a cluster agree if nothing goes wrong.
const AGREED_NS: u64 = 60_000 * MS;

impl World {
    pub(crate) fn set_up(&mut self) -> Result<(), Violation> {
        self.history.is_cluster = self.is_cluster();
        self.history.has_mirror = self.is_mirrored;
        self.history.has_tiers = self.plan.remote_store.is_some();
        self.history.files_are_scarce = self.plan.nodes.iter().any(|node| node.open_files_max.is_some())
            || self.plan.has_fault(|kind| matches!(kind, FaultKind::ExhaustFiles { .. }));
        self.start_nodes().or_fail(Check::Setup)?;
        let until = self.time_ns + AGREED_NS;
        self.call_workers();
        while let Some(reason) = self.disagreement() {
            if self.time_ns > until {
                return Err(Check::Setup.fails(format_args!("the nodes do not agree: {reason}")));
            }
            self.let_happen(10 * MS)?;
        }
        self.set_dynamic_configs()?;
        let (copied, own): (Vec<_>, Vec<_>) = self.plan.topics.iter().cloned().partition(Topic::is_created_by_mirror);
        self.create_topics(&own)?;
        copied.iter().for_each(|topic| self.track(topic, Uuid::ZERO));
        self.add_clients();
        self.set_quotas()
    }

    /// Lets the clients and the plan's clock start.
    pub(crate) fn begin(&mut self) {
        (0..self.clients.len()).for_each(|client| self.after(0, Event::Wake { client }));
        self.after(0, Event::Agenda);
    }

    fn start_nodes(&mut self) -> Result<(), String> {
        let rng = &mut self.streams.stream("format");
        self.cluster_id = uuid(rng).to_string();
        if self.plan.remote_store == Some(RemoteStore::Shared) {
            let store = Store::new(self.streams.stream("store"), self.hosts.len());
            self.hosts.iter_mut().enumerate().for_each(|(i, host)| host.store = Some((store.clone(), i)));
            self.store = Some(store);
        }
        for i in 0..self.hosts.len() {
            let (voters, host) = (self.initial_voters(i), &mut self.hosts[i]);
            let what = Formatter { cluster_id: &self.cluster_id, voters, records: self.plan.bootstrap_records() };
            let (now, mut new_id) = (true_time(self.time_ns).wall, || uuid(rng));
            format(&host.disk, &host.config, &what, false, &mut new_id, now).map_err(|error| error.to_string())?;
            host.start(self.time_ns)?;
        }
        Ok(())
    }

    /// How a host of a new cluster is formatted.
    pub(crate) fn initial_voters(&self, host: usize) -> InitialVoters {
        if host == 0 && (self.joins || !self.is_cluster()) {
            InitialVoters::Standalone
        } else {
            InitialVoters::Elsewhere
        }
    }

    /// Creates topics, and adds them to the history.
    pub(crate) fn create_topics(&mut self, topics: &[Topic]) -> Result<(), Violation> {
        let creatable = topics.iter().map(|topic| {
            let assignments = (0..).zip(&topic.replicas).map(|(partition_index, ids)| CreatableReplicaAssignment {
                partition_index,
                broker_ids: ids.iter().copied().map(BrokerId).collect(),
            });
            CreatableTopic {
                name: topic.name.clone().into(),
                num_partitions: -1,
                replication_factor: -1,
                assignments: assignments.collect(),
                configs: topic.configs.iter().map(|(name, value)| topic_config(name, value)).collect(),
            }
        });
        let ids = self.send_create_topics(creatable.collect())?;
        topics.iter().zip(ids).for_each(|(topic, id)| self.track(topic, id));
        // Their leaders are compared with the history from now on.
        self.hosts.iter_mut().for_each(Host::acts);
        Ok(())
    }

    /// Returns their IDs.
    fn send_create_topics(&mut self, topics: Vec<CreatableTopic<'_>>) -> Result<Vec<Uuid>, Violation> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let names: Vec<_> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let frame = self.ask_controller(&CreateTopicsRequest { topics, ..Default::default() }, 7)?;
        let response = answer::<CreateTopicsRequest<'_>>(&frame, 7).or_fail(Check::Setup)?;
        let id_of = |name: &String| {
            let found = response.topics.iter().find(|it| it.name == **name && it.error_code == ErrorCode::NONE);
            found.map(|found| found.topic_id).ok_or_else(|| Check::Setup.fails(format_args!("{name}: {response:?}")))
        };
        names.iter().map(id_of).collect()
    }

    /// `id` is zero for a topic that does not exist yet.
    fn track(&mut self, planned: &Topic, id: Uuid) {
        let is_mirrored = self.is_mirrored && planned.name == mirrors::TOPIC;
        if !planned.is_internal() {
            let fact = if planned.is_created_by_mirror() { TopicFact::Mirrored } else { TopicFact::Present(Some(id)) };
            self.history.facts.topics.insert(planned.name.clone(), fact);
        }
        let is_power_loss = planned.config("milena.durability") == Some("power-loss");
        let index = self.history.add_topic(&planned.name, id, planned.replicas.len(), is_power_loss);
        let has_lanes = self.plan.workloads.iter().any(|workload| {
            matches!(workload, Workload::Produce { .. } | Workload::Administer { .. })
                && workload.topics().contains(&&*planned.name)
        });
        let topic = &mut self.history.topics[index];
        topic.is_replicated =
            planned.replicas.iter().any(|ids| ids.len() > 1 || ids.is_empty() && self.nodes.len() > 1);
        topic.allows_unclean_elections = planned.allows_unclean_elections();
        topic.survives_rack_loss = !topic.allows_unclean_elections
            && [&planned.configs, &self.plan.dynamic_configs].iter().any(|it| it.contains_key(MIN_INSYNC_RACKS));
        // These checks read through the nodes, which would show them the corruption in a log of the ledger.
        topic.skips_record_checks = planned.ledger || !has_lanes;
        for (partition, ids) in planned.replicas.iter().enumerate().filter(|_| planned.ledger) {
            self.history.ledger.logs.push(CommittedLog::new(index, partition, planned, is_mirrored));
            let replica = |id: &BrokerId| if ids.contains(&id.0) { Replica::default() } else { Replica::missing() };
            self.replicas.push(Copies { hosts: self.nodes.iter().map(replica).collect(), ..Copies::default() });
        }
    }

    fn set_dynamic_configs(&mut self) -> Result<(), Violation> {
        let configs = self.plan.dynamic_configs.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        let mut request = alter_configs(None, configs);
        if self.plan.workloads.iter().any(|workload| matches!(workload, Workload::Share { .. })) {
            let dead_letters = self.plan.dead_letter_topic().map(|topic| (dead_letters::TOPIC_NAME, topic));
            let copies = dead_letters.map(|_| (dead_letters::COPY_RECORDS, "true"));
            let configs = [("share.auto.offset.reset", "earliest")].into_iter().chain(dead_letters).chain(copies);
            let group = alter_configs(None, configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))));
            request.resources.extend(group.resources.into_iter().map(|resource| AlterConfigsResource {
                resource_type: ResourceType::Group.code(),
                resource_name: share_consumer::GROUP.into(),
                ..resource
            }));
        }
        request.resources.retain(|resource| !resource.configs.is_empty());
        if request.resources.is_empty() {
            return Ok(());
        }
        let frame = self.ask_controller(&request, 1)?;
        let response = answer::<IncrementalAlterConfigsRequest<'_>>(&frame, 1).or_fail(Check::Setup)?;
        match response.responses.iter().find(|resource| resource.error_code != ErrorCode::NONE) {
            Some(resource) => Err(Check::Setup.fails(format_args!("a config cannot be set: {resource:?}"))),
            None => Ok(()),
        }
    }

    fn set_quotas(&mut self) -> Result<(), Violation> {
        if self.plan.quotas.is_empty() || self.clients.is_empty() {
            return Ok(());
        }
        let quota =
            |(key, value): (&String, &u32)| OpData { key: key.clone().into(), value: (*value).into(), remove: false };
        let entries = self.clients.iter().map(|one| RequestEntryData {
            entity: vec![RequestEntityData {
                entity_type: "client-id".into(),
                entity_name: Some(one.client.name().to_owned().into()),
            }],
            ops: self.plan.quotas.iter().map(quota).collect(),
        });
        let request = AlterClientQuotasRequest { entries: entries.collect(), validate_only: false };
        let frame = self.ask_controller(&request, 1)?;
        let response = answer::<AlterClientQuotasRequest<'_>>(&frame, 1).or_fail(Check::Setup)?;
        match response.entries.iter().find(|entry| entry.error_code != ErrorCode::NONE) {
            Some(entry) => Err(Check::Setup.fails(format_args!("a quota cannot be set: {entry:?}"))),
            None => Ok(()),
        }
    }
}

fn topic_config(name: &str, value: &str) -> CreatableTopicConfig<'static> {
    CreatableTopicConfig { name: name.to_owned().into(), value: Some(value.to_owned().into()) }
}

pub(crate) fn uuid(rng: &mut Rng) -> Uuid {
    loop {
        if let Some(id) = Uuid::random_from(rng.u128(..).to_be_bytes()) {
            return id;
        }
    }
}
