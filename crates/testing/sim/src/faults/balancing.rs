//! A command that balances the cluster and empties brokers, with [`Options::moves`]. The plans are those of
//! `milena cluster balance` and `drain`, made from what some node knows, which may be old.
//!
//! Each look at the cluster starts what should move now. Nothing is stored, so the command may die at any moment, and
//! the next one may want something else. Once the faults have ended, one more broker is emptied. Then all may have
//! partitions again, and the cluster has to become balanced: a new plan is empty.
//!
//! [`Options::moves`]: crate::Options::moves

use metadata::{
    Image,
    balance::{self, Broker, Cluster, Described, Plan, Role, batch, drain},
    config::ResourceType,
};
use protocol::{
    Encode,
    api::{self, Request},
    messages::{
        alter_partition_reassignments::{AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

use super::{World, pick};
use crate::{
    host::host_of,
    wires::{Connection, End},
    world::Event,
};

/// How long the command waits before it looks at the cluster again.
const PAUSES_NS: [u64; 3] = [1_000_000, 20_000_000, 200_000_000];

/// What the command is at.
#[derive(Debug, Default)]
pub(crate) struct Balancing {
    /// The broker to empty. If there is none, all are to be balanced.
    drained: Option<BrokerId>,
    /// Whether the command has begun to move replicas, and does the rest.
    has_begun: bool,
    /// The connection on which it waits for an answer.
    asked: Option<u64>,
    /// Whether a new plan was empty after the faults.
    is_done: bool,
}

impl Balancing {
    /// A command that empties a broker.
    pub(crate) fn draining(id: BrokerId) -> Self {
        Self { drained: Some(id), ..Self::default() }
    }
}

impl World {
    /// Whether nothing is left to balance.
    pub(crate) fn is_balanced(&self) -> bool {
        !self.options.moves || self.balancing.is_done
    }

    /// Whether the command is emptying a broker.
    pub(crate) fn is_draining(&self) -> bool {
        self.options.moves && self.balancing.drained.is_some()
    }

    /// The command looks at the cluster, and goes on.
    pub(crate) fn balance(&mut self) -> Result<(), String> {
        if self.balancing.is_done {
            return Ok(());
        }
        let pause = pick(&mut self.faults, &PAUSES_NS);
        self.after(pause, Event::Balance);
        if !self.is_ending && self.faults.u8(..20) == 0 {
            let id = self.nodes[self.faults.usize(..self.nodes.len())];
            self.balancing = if self.faults.bool() { Balancing::draining(id) } else { Balancing::default() };
            let drained = self.balancing.drained;
            self.note(format_args!("a new command begins, to empty {drained:?}"));
        }
        let known_to = self.faults.usize(..self.hosts.len());
        let Some(node) = self.hosts[known_to].node.as_ref().filter(|node| node.is_up()) else { return Ok(()) };
        if self.balancing.asked.is_some() || self.work.needs_calm() {
            return Ok(());
        }
        let image = node.image();
        let cordoned = image.cluster.brokers.values().filter(|broker| !broker.has_uncordoned_dirs());
        let cordoned = cordoned.map(|broker| broker.id).collect::<Vec<_>>();
        let drained = self.balancing.drained;
        // Partitions cannot leave a broker while they are on another one that is cordoned.
        let is_lifted = drained.is_some() || self.is_ending || self.faults.u8(..4) == 0;
        if let Some(id) = cordoned.iter().find(|id| is_lifted && drained != Some(**id)) {
            return self.cordon(*id, false);
        }
        let cluster = cluster(&image, drained);
        match drained {
            Some(id) => self.drain(known_to, &cluster, id, cordoned.contains(&id)),
            None => self.level(known_to, &cluster),
        }
    }

    fn level(&mut self, host: usize, cluster: &Cluster) -> Result<(), String> {
        let plan = if self.balancing.has_begun { balance::rest(cluster) } else { balance::plan(cluster) };
        let is_moving = cluster.partitions.values().any(|partition| partition.stays);
        if !plan.changes.is_empty() || is_moving {
            self.balancing.has_begun = true;
            return self.reassign(host, batch::next(cluster, &plan, u64::MAX));
        }
        if std::mem::take(&mut self.balancing.has_begun) {
            self.count("times that the cluster was balanced");
        } else {
            self.balancing.is_done = self.is_ending;
        }
        Ok(())
    }

    fn drain(&mut self, host: usize, cluster: &Cluster, id: BrokerId, is_cordoned: bool) -> Result<(), String> {
        if !is_cordoned {
            // Leaders go first, because Kafka refuses lists that name a cordoned broker.
            let Plan { changes: led } = cluster.without_drained_leaders();
            if led.is_empty() {
                return self.cordon(id, true);
            }
            return self.reassign(host, led.into_iter().map(|(name, change)| (name, change.to)).collect());
        }
        // It may be refused for a while, for example because another broker is down.
        let Ok(plan) = drain::drain(cluster) else { return Ok(()) };
        if plan.changes.is_empty() && cluster.partitions.values().all(|one| !one.replicas.contains(&id) && !one.stays) {
            self.count("brokers that were emptied");
            self.balancing = Balancing::default();
            return Ok(());
        }
        self.reassign(host, batch::next(cluster, &plan, u64::MAX))
    }

    /// Asks for other replicas.
    fn reassign(&mut self, host: usize, lists: SortedMap<TopicPartition, Vec<BrokerId>>) -> Result<(), String> {
        if lists.is_empty() {
            return Ok(());
        }
        self.note(format_args!("replicas are to be on {lists:?}"));
        let mut topics = SortedMap::<_, Vec<_>>::new();
        for (TopicPartition { topic, partition }, to) in lists {
            let one = ReassignablePartition { partition_index: partition, replicas: Some(to) };
            topics.entry(topic).or_default().push(one);
        }
        let topics = topics.iter().map(|(name, partitions)| {
            let partitions = partitions.clone();
            ReassignableTopic { name: (&**name).into(), partitions }
        });
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: false,
            topics: topics.collect(),
            ..Default::default()
        };
        self.request(host, &request)
    }

    /// Keeps new partitions away from a broker, or lets them return.
    fn cordon(&mut self, id: BrokerId, is_cordoned: bool) -> Result<(), String> {
        let host = host_of(id);
        if self.hosts[host].node.as_ref().is_none_or(|node| !node.is_up()) {
            return Ok(());
        }
        self.note(format_args!("broker {id} is to be cordoned: {is_cordoned}"));
        let config = AlterableConfig {
            name: "cordoned.log.dirs".into(),
            config_operation: i8::from(!is_cordoned),
            value: is_cordoned.then(|| "*".into()),
        };
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Broker.code(),
            resource_name: id.to_string().into(),
            configs: vec![config],
        };
        self.request(host, &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })
    }

    fn request<'r, R: Request<'r> + Encode>(&mut self, host: usize, request: &R) -> Result<(), String> {
        let frame = api::request_frame(request, 1, 0, None).map_err(|error| format!("{error:?}"))?;
        let mut connection = Connection::new(host, End::Balancing);
        connection.receive(frame);
        self.next_connection += 1;
        self.connections.insert(self.next_connection, connection);
        self.balancing.asked = Some(self.next_connection);
        Ok(())
    }

    /// The command has an answer, or learns that there will be none. What came of it is in the metadata.
    pub(crate) fn balancing_answered(&mut self, connection: u64) {
        self.balancing.asked.take_if(|asked| *asked == connection);
        self.connections.remove(&connection);
    }
}

/// The cluster as a planner wants it.
fn cluster(image: &Image, drained: Option<BrokerId>) -> Cluster {
    let brokers = image.cluster.brokers.iter().map(|(id, broker)| {
        let role = match () {
            () if drained == Some(*id) => Role::Drained,
            () if broker.fenced => Role::Down,
            () if !broker.has_uncordoned_dirs() => Role::Cordoned,
            () => Role::Open,
        };
        (*id, Broker { role, ..Broker::default() })
    });
    let partitions = image.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|(index, partition)| {
            let described = Described {
                replicas: &partition.replicas,
                in_sync: &partition.isr,
                leader: partition.leader,
                adding: &partition.adding_replicas,
                removing: &partition.removing_replicas,
                sizes: &[],
            };
            (TopicPartition::new(&*topic.name, *index), described.planned(drained.is_some()))
        })
    });
    Cluster { brokers: brokers.collect(), partitions: partitions.collect() }
}
