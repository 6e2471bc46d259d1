//! A command that balances the cluster and empties brokers. The plans are those of `milena cluster balance` and
//! `drain`, made from what some node knows, which may be old.
//!
//! Each look at the cluster starts what should move now. Nothing is stored, so the command may die at any moment, and
//! the next one may want something else. Once the faults have ended, one more broker is emptied. Then all may have
//! partitions again, and the cluster has to become balanced: a new plan is empty.

use fastrand::Rng;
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

use crate::{
    host::host_of,
    random::pick,
    wires::{Connection, End},
    world::{Event, World},
};

/// How long the command waits before it looks at the cluster again.
const PAUSES_NS: [u64; 3] = [5_000_000, 50_000_000, 300_000_000];

/// The state of the command.
#[derive(Debug)]
pub(crate) struct Balancing {
    goal: Goal,
    /// The connection on which it waits for a response.
    asked: Option<u64>,
    rng: Rng,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Drain(BrokerId),
    Balance,
    /// The command has begun to move replicas, and does the rest.
    FinishBalancing,
    /// A new plan was empty after the faults.
    Reached,
}

impl World {
    pub(crate) fn begin_balancing(&mut self) {
        self.balancing = Some(Balancing { goal: Goal::Balance, asked: None, rng: self.streams.stream("balancing") });
        self.finish_balancing();
        self.after(0, Event::Balance);
    }

    /// Starts the last command.
    pub(super) fn finish_balancing(&mut self) {
        // A partition needs somewhere to go.
        let replicas = self.plan.topics.iter().flat_map(|topic| &topic.replicas).map(Vec::len).fold(3, usize::max);
        self.set_goal(if self.nodes.len() > replicas { Goal::Drain(self.nodes[0]) } else { Goal::Balance });
    }

    fn goal(&self) -> Goal {
        self.balancing.as_ref().map_or(Goal::Reached, |balancing| balancing.goal)
    }

    fn set_goal(&mut self, goal: Goal) {
        self.balancing.iter_mut().for_each(|balancing| balancing.goal = goal);
    }

    /// Whether nothing is left to balance.
    pub(crate) fn is_balanced(&self) -> bool {
        self.goal() == Goal::Reached
    }

    /// Whether the command is emptying a broker.
    pub(crate) fn is_draining(&self) -> bool {
        matches!(self.goal(), Goal::Drain(_))
    }

    /// The command looks at the cluster, and goes on.
    pub(crate) fn balance(&mut self) {
        let Some(Balancing { goal, asked, rng }) = self.balancing.as_mut().filter(|it| it.goal != Goal::Reached) else {
            return;
        };
        if !self.is_ending && rng.u8(..20) == 0 {
            *goal = if rng.bool() { Goal::Drain(pick(rng, &self.nodes)) } else { Goal::Balance };
            *asked = None;
        }
        let (goal, is_waiting, pause) = (*goal, asked.is_some(), pick(rng, &PAUSES_NS));
        let (known_to, lifts_cordons) = (rng.usize(..self.hosts.len()), rng.u8(..4) == 0);
        self.after(pause, Event::Balance);
        let Some(node) = self.hosts[known_to].node.as_ref().filter(|node| node.is_up()) else { return };
        if is_waiting || self.work.needs_calm() {
            return;
        }
        let image = node.image();
        let cordoned = image.cluster.brokers.values().filter(|broker| !broker.has_uncordoned_dirs());
        let cordoned = cordoned.map(|broker| broker.id).collect::<Vec<_>>();
        let drained = if let Goal::Drain(id) = goal { Some(id) } else { None };
        // Partitions cannot leave a broker while they are on another one that is cordoned.
        let is_lifted = drained.is_some() || self.is_ending || lifts_cordons;
        if let Some(id) = cordoned.iter().find(|id| is_lifted && drained != Some(**id)) {
            return self.cordon(*id, false);
        }
        let cluster = cluster(&image, drained);
        match drained {
            Some(id) => self.drain(known_to, &cluster, id, cordoned.contains(&id)),
            None => self.level(known_to, &cluster),
        }
    }

    fn level(&mut self, host: usize, cluster: &Cluster) {
        let has_begun = self.goal() == Goal::FinishBalancing;
        let plan = if has_begun { balance::rest(cluster) } else { balance::plan(cluster) };
        if !plan.changes.is_empty() || cluster.partitions.values().any(|partition| partition.stays) {
            self.set_goal(Goal::FinishBalancing);
            self.reassign(host, batch::next(cluster, &plan, u64::MAX));
        } else if has_begun {
            self.count("times that the cluster was balanced");
            self.set_goal(Goal::Balance);
        } else if self.is_ending {
            self.set_goal(Goal::Reached);
        }
    }

    fn drain(&mut self, host: usize, cluster: &Cluster, id: BrokerId, is_cordoned: bool) {
        if !is_cordoned {
            // Leaders go first, because Kafka refuses lists that name a cordoned broker.
            let Plan { changes: led } = cluster.without_drained_leaders();
            if led.is_empty() {
                return self.cordon(id, true);
            }
            return self.reassign(host, led.into_iter().map(|(name, change)| (name, change.to)).collect());
        }
        // It may be refused for a while, for example because another broker is down.
        let Ok(plan) = drain::drain(cluster) else { return };
        if plan.changes.is_empty() && cluster.partitions.values().all(|one| !one.replicas.contains(&id) && !one.stays) {
            self.count("brokers that were emptied");
            return self.set_goal(Goal::Balance);
        }
        self.reassign(host, batch::next(cluster, &plan, u64::MAX));
    }

    /// Asks for other replicas.
    fn reassign(&mut self, host: usize, lists: SortedMap<TopicPartition, Vec<BrokerId>>) {
        if lists.is_empty() {
            return;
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
    fn cordon(&mut self, id: BrokerId, is_cordoned: bool) {
        let host = host_of(id);
        if self.hosts[host].node.as_ref().is_none_or(|node| !node.is_up()) {
            return;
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

    fn request<'r, R: Request<'r> + Encode>(&mut self, host: usize, request: &R) {
        let frame = api::request_frame(request, 1, 0, None).expect("the version can express the request");
        let mut connection = Connection::new(host, End::Balancing);
        connection.receive(frame);
        self.next_connection += 1;
        self.connections.insert(self.next_connection, connection);
        self.balancing.iter_mut().for_each(|balancing| balancing.asked = Some(self.next_connection));
    }

    /// The command has an answer, or learns that there will be none. What came of it is in the metadata.
    pub(crate) fn balancing_answered(&mut self, connection: u64) {
        self.balancing.as_mut().and_then(|balancing| balancing.asked.take_if(|asked| *asked == connection));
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
        (*id, Broker { role, rack: broker.rack.as_ref().map(ToString::to_string), disk: None })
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
