//! Several nodes in one process, on simulated disks, with one clock and a network that a test can cut.
//!
//! Time goes on by a millisecond once every node has done what there is to do and every request has arrived. Workers
//! and answers that wait are called once their bell rings or their time comes, as in the real world, and not before.

mod network;
mod source;
mod workers;

use std::{path::Path, sync::Arc};

use broker::node::Node;
use metadata::{
    MetadataRecord, MetadataVersion,
    config::{
        ServerConfig,
        server::Roles,
        value::{Address, Voter},
    },
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Now, Timestamp},
};
use quorum::{Formatter, InitialVoters};
use storage::disk::{Disk, FaultDisk, MountedDisk};

pub(crate) use network::Asked;
use network::{Call, Unread};
use workers::Workers;

use crate::requests::{CLUSTER, START, Settings, config};

/// How long anything may take that a test waits for.
const WAIT_TIMEOUT_MS: u64 = 30_000;

/// One node, running or not.
pub(crate) struct Member {
    pub(crate) id: BrokerId,
    pub(crate) disk: FaultDisk,
    /// What it has in `/archive` from its next start on, if not the same as the others.
    pub(crate) archive: Option<FaultDisk>,
    /// How far the wall clock of its workers is ahead.
    pub(crate) ahead_ms: i64,
    pub(crate) config: ServerConfig,
    running: Option<Running>,
}

struct Running {
    node: Arc<Node>,
    workers: Workers,
}

/// See the [module](self).
pub(crate) struct Cluster {
    pub(crate) members: Vec<Member>,
    /// What is in `/archive`, for all nodes.
    pub(crate) archive: FaultDisk,
    pub(crate) now: Now,
    /// A worker that is stuck in a step: its node and its name.
    pub(crate) blocked: Option<(BrokerId, &'static str)>,
    /// A node on which only the worker `raft` runs.
    pub(crate) only_raft: Option<BrokerId>,
    /// Ways that nothing goes.
    cut: SortedSet<(usize, usize)>,
    /// Nodes whose processes do not run.
    paused: SortedSet<usize>,
    /// The node whose machine refuses connections, although its process lives.
    behind_firewall: Option<usize>,
    /// The node that a test expects to stop by itself.
    may_stop: Option<BrokerId>,
    unread: Vec<Unread>,
    calls: Vec<Call>,
    answers: Vec<(u64, Vec<u8>)>,
    last: u64,
    /// What new nodes are formatted with.
    formatted: Vec<MetadataRecord>,
    id: &'static str,
    source: Option<Box<source::Source>>,
}

impl Cluster {
    /// Nodes 1 to `count`, all of them voters, that have just been started.
    pub(crate) fn new(count: i32, settings: &[(&'static str, &'static str)]) -> Self {
        Self::of_level(MetadataVersion::DEFAULT, count, settings)
    }

    /// The same, of a cluster that was formatted with this `metadata.version`.
    pub(crate) fn of_level(level: MetadataVersion, count: i32, settings: &[(&'static str, &'static str)]) -> Self {
        let voters = (1..=count).map(voter).collect::<Vec<_>>();
        let mut cluster = Self::empty();
        cluster.formatted = quorum::records_of(level, &SortedMap::new()).expect("they fit together");
        (1..=count).for_each(|id| cluster.add(id, settings, &voters, false));
        (0..count as usize).for_each(|at| cluster.start(at));
        cluster
    }

    /// A node that is the only voter, of a quorum that can grow.
    pub(crate) fn of_one() -> Self {
        let mut cluster = Self::empty();
        cluster.add(1, &[], &[], true);
        cluster.start(0);
        cluster
    }

    /// Nodes 1 to 3 are only controllers, 4 and 5 only brokers.
    pub(crate) fn of_single_roles() -> Self {
        let mut cluster = Self::new(3, &[]);
        let voters = cluster.members[0].config.quorum_voters.clone();
        for at in 0..3 {
            let config = &mut cluster.members[at].config;
            config.roles = Roles { broker: false, controller: true };
            config.listeners.clear();
            config.advertised_listeners.clear();
            cluster.kill(at);
            cluster.start(at);
        }
        for id in [4, 5] {
            cluster.add(id, &[], &voters, false);
            let config = &mut cluster.members[id as usize - 1].config;
            config.roles = Roles { broker: true, controller: false };
            config.controller_listeners.clear();
            config.advertised_controller_listeners.clear();
            cluster.start(id as usize - 1);
        }
        cluster
    }

    fn empty() -> Self {
        Self {
            members: Vec::new(),
            archive: FaultDisk::new(0),
            now: START,
            blocked: None,
            only_raft: None,
            cut: SortedSet::new(),
            paused: SortedSet::new(),
            behind_firewall: None,
            may_stop: None,
            unread: Vec::new(),
            calls: Vec::new(),
            answers: Vec::new(),
            last: 0,
            formatted: quorum::default_records(),
            id: CLUSTER,
            source: None,
        }
    }

    /// Starts a node that is no voter, and knows the address of node 1.
    pub(crate) fn join(&mut self, id: i32) {
        self.add(id, &[], &[], false);
        self.start(self.members.len() - 1);
    }

    pub(crate) fn add(
        &mut self,
        id: i32,
        settings: &[(&'static str, &'static str)],
        voters: &[Voter],
        standalone: bool,
    ) {
        let mut config = config(&settings.iter().copied().collect::<Settings>());
        config.node_id = id;
        config.quorum_voters = voters.to_vec();
        config.quorum_bootstrap_servers.clear();
        if voters.is_empty() {
            config.quorum_bootstrap_servers.push(Address { host: "127.0.0.1".to_owned(), port: port(1) + 1 });
        }
        for listener in config.listeners.iter_mut().chain(&mut config.advertised_listeners) {
            listener.port = port(id);
        }
        for listener in config.controller_listeners.iter_mut().chain(&mut config.advertised_controller_listeners) {
            listener.port = port(id) + 1;
        }
        let voters = if standalone { InitialVoters::Standalone } else { InitialVoters::Elsewhere };
        let disk = FaultDisk::new(id as u64);
        self.format(&disk, &config, voters);
        self.members.push(Member { id: BrokerId(id), disk, archive: None, ahead_ms: 0, config, running: None });
    }

    fn format(&self, disk: &FaultDisk, config: &ServerConfig, voters: InitialVoters) {
        let format = Formatter { cluster_id: self.id, voters, records: self.formatted.clone() };
        quorum::format(disk, config, &format, true, &mut crate::requests::new_id, START.wall)
            .expect("it can be formatted");
    }

    /// Gives a node that does not run a new disk, which an operator has formatted.
    pub(crate) fn replace_disk(&mut self, at: usize) {
        let disk = FaultDisk::new(100 + at as u64);
        self.format(&disk, &self.members[at].config, InitialVoters::Elsewhere);
        // `start` takes its seed from the changes, and must not draw the ids of the node's first start again.
        disk.create_dir(Path::new("/lost+found")).expect("a disk");
        self.members[at].disk = disk;
    }

    /// Takes the metadata log from a node that does not run, and names the nodes as voters in its configuration.
    pub(crate) fn remove_metadata_log(&mut self, at: usize) {
        let voters = self.members.iter().map(|member| voter(member.id.0)).collect();
        let Member { disk, config, .. } = &mut self.members[at];
        config.quorum_voters = voters;
        let dir = Path::new(&config.metadata_log_dir).join("__cluster_metadata-0");
        for entry in disk.list(&dir).expect("a directory") {
            disk.unlink(&dir.join(entry.name)).expect("a file");
        }
        disk.remove_dir(&dir).expect("an empty directory");
    }

    /// Changes `log.dirs` of a node that does not run. Directories that are new are formatted.
    pub(crate) fn set_log_dirs(&mut self, at: usize, dirs: &[&str]) {
        self.members[at].config.log_dirs = dirs.iter().map(|&dir| dir.to_owned()).collect();
        self.format(&self.members[at].disk, &self.members[at].config, InitialVoters::Elsewhere);
    }

    /// Adds a node with a copy of another one's disk and configuration. Requests to its id go to the original.
    pub(crate) fn copy(&mut self, at: usize) -> usize {
        let Member { id, disk, config, .. } = &self.members[at];
        let disk = disk.fork();
        disk.kill();
        self.members.push(Member { id: *id, disk, archive: None, ahead_ms: 0, config: config.clone(), running: None });
        self.members.len() - 1
    }

    /// Starts a node on what its disk has.
    pub(crate) fn start(&mut self, at: usize) {
        self.try_to_start(at).expect("a node starts");
    }

    pub(crate) fn try_to_start(&mut self, at: usize) -> Result<(), broker::node::OpenError> {
        let member = &mut self.members[at];
        let seed = member.disk.changes() * 10 + at as u64;
        let archive = Arc::new(member.archive.as_ref().unwrap_or(&self.archive).clone());
        let own = Arc::new(member.disk.clone());
        let disk = Arc::new(MountedDisk::new(own, Path::new("/archive"), archive));
        let node = Arc::new(Node::open(member.config.clone(), disk, seed, self.now)?);
        member.running = Some(Running { node, workers: Workers::default() });
        Ok(())
    }

    /// Stops a node and starts it again with another configuration.
    pub(crate) fn reconfigure(&mut self, at: usize, change: impl FnOnce(&mut ServerConfig)) {
        self.stop(at);
        change(&mut self.members[at].config);
        self.start(at);
    }

    /// Ends a node from one moment to the next.
    pub(crate) fn kill(&mut self, at: usize) {
        self.members[at].running = None;
        self.members[at].disk.kill();
        self.forget(at);
    }

    /// Ends a node by a power cut: its disk may lose what was not synced.
    pub(crate) fn lose_power(&mut self, at: usize) {
        self.kill(at);
        self.members[at].disk.crash();
    }

    /// Stops a node as an operator does, and returns how many milliseconds it took to leave.
    pub(crate) fn stop(&mut self, at: usize) -> u64 {
        let asked_at = self.now.mono;
        self.until("it may leave", |cluster| cluster.node(at).leave(cluster.now));
        let Running { node, workers } = self.members[at].running.take().expect("it runs");
        workers.leave(&node, self.now);
        node.close(self.now).expect("a clean stop");
        self.forget(at);
        self.now.mono.since(asked_at).as_millis() as u64
    }

    /// Lets every controller see that the ports of all brokers are open. Only then does it believe that one refuses
    /// because it is dead.
    pub(crate) fn meet(&mut self) {
        (0..100).for_each(|_| self.step());
    }

    /// Stops the process of a node as SIGSTOP does, or lets it go on: first with what is due, then with what has
    /// arrived.
    pub(crate) fn pause(&mut self, at: usize, is_paused: bool) {
        _ = if is_paused { self.paused.insert(at) } else { self.paused.remove(&at) };
    }

    /// A node that runs.
    pub(crate) fn node(&self, at: usize) -> &Arc<Node> {
        &self.members[at].running.as_ref().expect("it runs").node
    }

    /// All nodes that run.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Arc<Node>)> {
        let running = self.members.iter().enumerate();
        running.filter_map(|(at, member)| Some((at, &member.running.as_ref()?.node)))
    }

    /// The node whose controller is active, if there is exactly one.
    pub(crate) fn controller(&self) -> Option<usize> {
        let mut active = self.running().filter(|(_, node)| node.quorum.status().is_active).map(|(at, _)| at);
        active.next().filter(|_| active.next().is_none())
    }

    /// What a person wants to know of the nodes when a test fails.
    fn tell(&self) -> String {
        let line = |(_, node): (_, &Arc<Node>)| {
            let (status, membership) = (node.quorum.status(), &node.controller_clients.lifecycle);
            format!(
                "{}: {}, leader {:?}, registered as {} ({:?}), sees {} of {} metadata records, {status:?}\n",
                node.broker_id,
                if node.is_up() { "up" } else { "starting" },
                node.quorum.leader(),
                membership.epoch(),
                membership.refusal(),
                node.metadata_offset(),
                status.log_end,
            )
        };
        self.running().map(line).collect()
    }

    /// Lets everything happen that can happen now, and time go on by a millisecond.
    pub(crate) fn step(&mut self) {
        for _ in 0..1000 {
            if !self.work() & !self.carry() {
                break;
            }
        }
        self.step_source();
        self.now = Now { mono: self.now.mono.plus_ms(1), wall: Timestamp(self.now.wall.0 + 1) };
    }

    /// Lets some time pass.
    pub(crate) fn pass(&mut self, ms: u64) {
        (0..ms).for_each(|_| self.step());
    }

    /// Lets time pass until something is true.
    pub(crate) fn until(&mut self, what: &str, is_true: impl Fn(&Self) -> bool) {
        let end = self.now.mono.plus_ms(WAIT_TIMEOUT_MS);
        while !is_true(self) {
            assert!(self.now.mono < end, "in vain: {what}\n{}", self.tell());
            self.step();
        }
    }

    /// Lets time pass until a node has to stop, and returns why.
    pub(crate) fn until_trouble(&mut self, at: usize) -> String {
        self.may_stop = Some(self.members[at].id);
        self.until("the node stops", |cluster| cluster.node(at).trouble().is_some());
        self.may_stop = None;
        self.node(at).trouble().expect("it has some")
    }

    fn work(&mut self) -> bool {
        let mut is_any = false;
        let members = self.members.iter_mut().enumerate().filter(|(at, _)| !self.paused.contains(at));
        for (running, ahead_ms) in members.filter_map(|(_, member)| Some((member.running.as_mut()?, member.ahead_ms))) {
            let now = Now { wall: Timestamp(self.now.wall.0 + ahead_ms), ..self.now };
            let Running { node, workers } = running;
            let blocked = self.blocked.filter(|(id, _)| *id == node.broker_id).map(|(_, name)| name);
            let is_only_raft = self.only_raft == Some(node.broker_id);
            is_any |= workers.step(node, now, |name| blocked != Some(name) && (!is_only_raft || name == "raft"));
            if self.may_stop != Some(node.broker_id) {
                assert_eq!(node.trouble(), None, "{node:?}");
            }
        }
        is_any
    }
}

fn voter(id: i32) -> Voter {
    Voter { id, address: Address { host: "127.0.0.1".to_owned(), port: port(id) + 1 } }
}

/// The port for clients and brokers. The controller has the next one.
pub(crate) fn port(id: i32) -> u16 {
    9092 + 10 * id as u16
}

/// Whether all that run are up, know each other, and follow one controller.
pub(crate) fn is_agreed(cluster: &Cluster) -> bool {
    let Some(controller) = cluster.controller() else { return false };
    let leader = cluster.node(controller).broker_id;
    cluster.running().all(|(_, node)| {
        let image = node.image();
        let mut brokers = cluster.running().filter(|(_, one)| one.config.roles.broker);
        let knows_all = brokers.all(|(_, one)| image.cluster.is_active(one.broker_id));
        node.is_up() && node.quorum.leader() == Some(leader) && knows_all
    })
}
