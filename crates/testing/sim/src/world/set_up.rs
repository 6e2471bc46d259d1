//! The beginning of a run and its end, when nothing goes wrong: the node is formatted, topics and clients are made; and
//! when everybody has been answered, everything is asked for once more, over a kill and a power cut.

use fastrand::Rng;
use protocol::{
    Decode, Encode, ErrorCode,
    api::{self, FRAME_SIZE_LEN, Request},
    messages::{
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics},
    },
    sorted::SortedMap,
    types::Uuid,
};
use quorum::{Formatter, InitialVoters, default_records, format};

use super::{Event, Participant, World};
use crate::{
    checks::BACKLOG,
    client::Client,
    clients::{Admin, Auditor, Copier, Guard, Guest, Member, Producer, Reader, Transactor},
    faults::Balancing,
    history::TopicFact,
    host::{Death, Host, true_time},
    settings::pick,
    store::Store,
    wires::{Connection, End},
};

/// Within so much time the nodes of a cluster agree if nothing goes wrong.
const AGREED_NS: u64 = 60_000_000_000;

impl World {
    pub(crate) fn set_up(&mut self) -> Result<(), String> {
        self.cluster_id = uuid(&mut self.people).to_string();
        let is_first_alone = self.hosts.len() == 1 || self.joins;
        // A single host may have the remote store on its own disk.
        if self.options.tiers && (self.is_cluster() || self.options.restores || self.people.u8(..4) > 0) {
            let store = Store::new(self.people.fork(), self.hosts.len());
            self.hosts.iter_mut().enumerate().for_each(|(i, host)| host.store = Some((store.clone(), i)));
            self.store = Some(store);
        }
        for (i, host) in self.hosts.iter_mut().enumerate() {
            let voters = if i == 0 && is_first_alone { InitialVoters::Standalone } else { InitialVoters::Elsewhere };
            let what = Formatter { cluster_id: &self.cluster_id, voters, records: default_records() };
            let (now, mut new_id) = (true_time(self.time_ns).wall, || uuid(&mut self.people));
            format(&host.disk, &host.config, &what, false, &mut new_id, now).map_err(|error| error.to_string())?;
            host.start(self.time_ns)?;
        }
        self.history.is_cluster = self.is_cluster();
        self.history.has_tiers = self.options.tiers;
        self.agree()?;
        if self.options.mirrors {
            return Ok(());
        }
        let (mut stable, mut rng) = (Vec::new(), self.people.fork());
        if let Some(racks) = self.options.racks {
            let clients = self.set_up_racks(racks, &mut rng)?;
            self.let_in(clients, &mut rng);
            return Ok(());
        }
        if self.options.restores {
            let clients = self.set_up_restores(&mut rng)?;
            self.let_in(clients, &mut rng);
            return Ok(());
        }
        if self.options.corruption.is_some() {
            let clients = self.set_up_corruption(&mut rng)?;
            self.let_in(clients, &mut rng);
            return self.warm_up();
        }
        if self.options.pipelines {
            return self.set_up_pipelines(&mut rng);
        }
        // What compaction does to them is to write them again: no two records have one key.
        for (name, partitions, durability, policy) in [
            ("power-a", 2, "power-loss", "delete"),
            ("power-b", 1, "power-loss", "compact,delete"),
            ("crash", 2, "process-crash", "compact,delete"),
        ] {
            stable.push(self.create_topic(name, partitions, durability, policy)?);
        }
        let log_dirs = self.hosts.iter().map(|host| host.config.log_dirs.clone()).collect();
        let history = &mut self.history;
        let mut clients = Vec::<Box<dyn Client>>::new();
        for i in 0..rng.usize(1..=3) {
            let name = format!("producer-{i}");
            clients.push(Box::new(Producer::new(name, true, &stable, history, &mut rng)));
        }
        // Records with acks=1 may be lost when the only replica moves, as in Apache Kafka.
        if !self.options.moves {
            clients.push(Box::new(Producer::new("careless".to_owned(), false, &stable, history, &mut rng)));
        }
        for i in 0..rng.usize(1..=2) {
            clients.push(Box::new(Reader::new(format!("reader-{i}"), &stable, history, &mut rng)));
        }
        for i in 0..rng.usize(1..=3) {
            let topic = stable[0];
            clients.push(Box::new(Member::new(format!("member-{i}"), "group", topic, true, history, &mut rng)));
        }
        // No two of the others' records may be apart, and markers are between those of transactions.
        let transactional = self.create_topic("transactional", 3, "power-loss", "delete")?;
        let history = &mut self.history;
        history.topics[transactional].is_going = true;
        for i in 0..rng.usize(1..=2) {
            clients.push(Box::new(Transactor::new(format!("transactor-{i}"), transactional, i == 0)));
        }
        clients.push(Box::new(Auditor::new("auditor".to_owned(), transactional, false, history)));
        let topic = stable[2];
        clients.push(Box::new(Member::new("loner".to_owned(), "alone", topic, false, history, &mut rng)));
        clients.push(Box::new(Admin::new("admin".to_owned(), stable, log_dirs, history, &mut rng)));
        if self.options.acls {
            let guarded = self.create_topic("guarded", 1, "power-loss", "delete")?;
            let history = &mut self.history;
            history.topics[guarded].is_going = true;
            clients.push(Box::new(Guard::new(guarded, history)));
            clients.push(Box::new(Guest::new(guarded)));
        }
        self.let_in(clients, &mut rng);
        Ok(())
    }

    /// Some write transactions, and others copy what is in them.
    fn set_up_pipelines(&mut self, rng: &mut Rng) -> Result<(), String> {
        let from = self.create_topic("transactional", 3, "power-loss", "delete")?;
        let to = self.create_topic("copies", 3, "power-loss", "delete")?;
        let history = &mut self.history;
        [from, to].into_iter().for_each(|topic| history.topics[topic].is_going = true);
        let mut clients = Vec::<Box<dyn Client>>::new();
        for i in 0..rng.usize(1..=2) {
            clients.push(Box::new(Transactor::new(format!("transactor-{i}"), from, rng.bool())));
        }
        for i in 0..rng.usize(2..=4) {
            clients.push(Box::new(Copier::new(format!("copier-{i}"), from, to, rng.u8(..3) > 0)));
        }
        clients.push(Box::new(Auditor::new("auditor".to_owned(), from, false, history)));
        clients.push(Box::new(Auditor::new("auditor-of-copies".to_owned(), to, true, history)));
        self.let_in(clients, rng);
        Ok(())
    }

    fn let_in(&mut self, clients: Vec<Box<dyn Client>>, rng: &mut Rng) {
        if self.options.moves {
            self.balancing = Balancing::draining(self.nodes[0]);
            self.after(0, Event::Balance);
        }
        for client in clients {
            self.clients.push(Participant { client, rng: rng.fork(), connections: SortedMap::new() });
            let i = self.clients.len() - 1;
            self.after(0, Event::Wake { client: i });
        }
    }

    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        durability: &str,
        policy: &str,
    ) -> Result<usize, String> {
        let min_isr = self.is_replicated(name).then(|| pick(&mut self.people, &[1, 2]));
        let mut configs = vec![
            topic_config("milena.durability", durability),
            topic_config("cleanup.policy", policy),
            topic_config("internal.segment.bytes", self.hosts[0].segment_bytes),
        ];
        configs.extend(min_isr.map(|min_isr| topic_config("min.insync.replicas", &min_isr.to_string())));
        if self.options.tiers && policy == "delete" {
            let local = if name == BACKLOG { "0" } else { pick(&mut self.people, &["0", "0", "3000", "-2"]) };
            configs
                .extend([topic_config("remote.storage.enable", "true"), topic_config("local.retention.bytes", local)]);
        }
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: if min_isr.is_some() { 3 } else { 1 },
            configs,
            ..Default::default()
        };
        let id = self.send_create_topic(topic)?;
        self.history.facts.topics.insert(name.to_owned(), TopicFact::Present(Some(id)));
        let topic = self.history.add_topic(name, id, partitions as usize, durability == "power-loss");
        self.history.topics[topic].min_isr = min_isr;
        // Who leads it is to be compared with what is known from now on.
        self.hosts.iter_mut().for_each(Host::acts);
        Ok(topic)
    }

    /// Creates a topic without adding it to the history. Returns its ID.
    pub(crate) fn send_create_topic(&mut self, topic: CreatableTopic<'_>) -> Result<Uuid, String> {
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let controller = self.hosts.iter().position(|host| host.decides()).ok_or("there is no controller")?;
        let frame = self.ask(controller, &request, 7)?;
        let answer = answer::<CreateTopicsRequest<'_>>(&frame, 7)?;
        if answer.topics[0].error_code != ErrorCode::NONE {
            return Err(format!("a topic cannot be created: {answer:?}"));
        }
        Ok(answer.topics[0].topic_id)
    }

    /// Whether a topic has three replicas. One has not, so that this is seen in clusters, too.
    fn is_replicated(&self, name: &str) -> bool {
        self.hosts.len() >= 3 && name != "power-b"
    }

    /// Lets the nodes of a cluster find each other.
    fn agree(&mut self) -> Result<(), String> {
        let until = self.time_ns + AGREED_NS;
        if self.is_cluster() {
            // Nothing else may happen that would do it.
            self.call_workers();
        }
        while let Some(reason) = self.disagreement() {
            if self.time_ns > until {
                return Err(format!("the nodes do not agree: {reason}"));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Lets nothing happen for a millisecond but what an answer needs.
    pub(crate) fn let_answer(&mut self) -> Result<(), String> {
        if self.is_cluster() {
            return self.let_happen(1_000_000);
        }
        self.let_work(1_000_000);
        Ok(())
    }

    /// Asks a node on a connection of its own, and lets workers work until it is answered. Only where no faults are.
    pub(crate) fn ask<'r, R: Request<'r> + Encode>(
        &mut self,
        host: usize,
        request: &R,
        version: i16,
    ) -> Result<Vec<u8>, String> {
        let mut connection = Connection::new(host, End::World);
        connection.receive(api::request_frame(request, version, 0, None).map_err(|error| format!("{error:?}"))?);
        for _ in 0..10_000 {
            let host = &mut self.hosts[connection.host];
            host.acts();
            let node = host.node.as_ref().ok_or("there is no node")?;
            if let Some(frame) = connection.step(node, host.now(self.time_ns))?.pop() {
                return Ok(frame);
            }
            self.let_answer()?;
        }
        Err(format!("a request of API {} is not answered", R::KEY))
    }

    /// Every group is asked for every offset, and must know at least what was acknowledged.
    pub(super) fn fetch_all_offsets(&mut self) -> Result<(), String> {
        let known = self.history.commits().map(|(group, topic, partition)| (group.to_owned(), topic, partition));
        for (group, topic, partition) in known.collect::<Vec<_>>() {
            let floor = self.history.committed_floor(&group, topic, partition);
            let asked = OffsetFetchRequestTopics {
                name: self.history.topics[topic].name.clone().into(),
                partition_indexes: vec![partition as i32],
                ..Default::default()
            };
            let asked = OffsetFetchRequestGroup {
                group_id: group.clone().into(),
                topics: Some(vec![asked]),
                ..Default::default()
            };
            // A transaction is acknowledged before its offsets count.
            let request = OffsetFetchRequest { groups: vec![asked], require_stable: true, ..Default::default() };
            let mut frame = self.ask(0, &request, 8)?;
            for i in 1..=1000 {
                let answer = answer::<OffsetFetchRequest<'_>>(&frame, 8)?;
                let of_partitions = answer.groups[0].topics.iter().flat_map(|found| &found.partitions);
                let mut codes = of_partitions.map(|found| found.error_code).chain([answer.groups[0].error_code]);
                if codes.all(|code| code == ErrorCode::NONE) {
                    break;
                }
                // After a start the groups are loaded first. In a cluster another node may have them.
                self.let_answer()?;
                frame = self.ask(i % self.hosts.len(), &request, 8)?;
            }
            let answer = answer::<OffsetFetchRequest<'_>>(&frame, 8)?;
            let found = answer.groups[0].topics.iter().flat_map(|found| &found.partitions).next();
            let offset = found.map(|found| found.committed_offset.0).filter(|offset| *offset >= 0);
            self.history.offset_fetched(&group, topic, partition, floor, offset);
        }
        self.history.violation().map_or(Ok(()), |violation| Err(violation.to_owned()))
    }

    /// Once everybody has been answered, nothing may depend on the node that is running.
    pub(super) fn look_at_the_end(&mut self) -> Result<(), String> {
        let missing = self.history.transactions.missing();
        let is_copied = || self.history.copies.missing(&self.history.transactions).filter(|_| self.options.pipelines);
        if let Some(missing) = missing.or_else(is_copied) {
            return Err(missing);
        }
        let deaths: &[Death] =
            if self.options.power_cuts { &[Death::Kill, Death::PowerCut] } else { &[Death::Kill, Death::Stop] };
        for &death in deaths {
            self.fetch_all_offsets()?;
            if death == Death::Stop && !self.is_cluster() {
                self.hosts[0].stop(self.time_ns).map_err(|error| format!("a clean stop failed: {error}"))?;
            }
            // All at once: one after the other is what happened until now.
            (0..self.hosts.len()).for_each(|host| self.die(host, death));
            // These starts do not wait for answers to arrive. A late one could name records that are lost by then.
            drop(self.take_events(|event| matches!(event, Event::Answer { .. })));
            (0..self.hosts.len()).try_for_each(|host| self.start(host))?;
            self.agree()?;
        }
        if self.is_cluster() {
            (0..self.hosts.len()).try_for_each(|host| self.compare_metadata(host))?;
            self.compare_replicas()?;
        }
        self.fetch_all_offsets()?;
        if self.options.tiers {
            self.read_all_again()?;
        }
        self.check_backlog()
    }
}

pub(crate) fn topic_config(name: &str, value: &str) -> CreatableTopicConfig<'static> {
    CreatableTopicConfig { name: name.to_owned().into(), value: Some(value.to_owned().into()) }
}

/// Sets configs, or deletes those without a value. Without a `topic`, they are the cluster's defaults.
pub(crate) fn alter_configs(
    topic: Option<&'static str>,
    configs: impl IntoIterator<Item = (String, Option<String>)>,
) -> IncrementalAlterConfigsRequest<'static> {
    let configs = configs.into_iter().map(|(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
    });
    let resource = AlterConfigsResource {
        resource_type: if topic.is_some() { 2 } else { 4 },
        resource_name: topic.unwrap_or_default().into(),
        configs: configs.collect(),
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

pub(crate) fn uuid(rng: &mut Rng) -> Uuid {
    loop {
        if let Some(id) = Uuid::random_from(rng.u128(..).to_be_bytes()) {
            return id;
        }
    }
}

/// Reads a frame, with its size in front, as the answer to `R`.
pub(crate) fn answer<'a, R>(frame: &'a [u8], version: i16) -> Result<R::Response, String>
where
    R: Request<'a>,
    R::Response: Decode<'a>,
{
    let decoded = api::decode_response::<R>(&frame[FRAME_SIZE_LEN..], version);
    decoded.map(|(_, answer)| answer).map_err(|error| format!("{error:?}"))
}
