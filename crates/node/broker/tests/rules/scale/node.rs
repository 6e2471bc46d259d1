//! A node whose request handlers and workers are measured separately.
//!
//! As in production, a worker runs only when it is due or has been notified.

use std::{
    net::SocketAddr,
    path::Path,
    sync::Arc,
    task::{Poll, Waker},
};

use broker::{
    dispatch::dispatch,
    node::Node,
    work::{LIST, Step, Worker},
};
use protocol::{
    api::{Api, ApiKey, FRAME_SIZE_LEN},
    messages::join_group::JoinGroupRequest,
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now, Timestamp, Uuid},
};
use server_common::{Peer, Principal, ResponseAction, ResponseFrame, is_served};
use storage::Disk;

use super::meter::{MeteredDisk, Work};
use crate::{
    permissions::{AUTHORIZER, table},
    requests::{CLUSTER, DIR, START, config, decode_frame, format_dirs},
};

const SETTINGS: &[(&str, &str)] = &[
    AUTHORIZER,
    ("super.users", "User:root"),
    ("delegation.token.secret.key", "dummy"),
    ("milena.remote.storage", "/archive"),
    // With one partition, each coordinator holds all the state of its kind.
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    // Periodic checks run at least once a minute.
    ("leader.imbalance.check.interval.seconds", "60"),
    ("unclean.leader.election.interval.ms", "60000"),
    ("delegation.token.expiry.check.interval.ms", "60000"),
    ("log.retention.check.interval.ms", "60000"),
    ("offsets.retention.check.interval.ms", "60000"),
    ("transaction.remove.expired.transaction.cleanup.interval.ms", "60000"),
    ("share.coordinator.state.topic.prune.interval.ms", "60000"),
];

/// The name under which the work of request handlers is reported.
const HANDLER: &str = "the handler";

/// The workers of one entry in [`LIST`], each with the result of its last step.
type Workers = Vec<(Box<dyn Worker>, Step)>;

/// See the [module](self).
pub(super) struct MeteredNode {
    pub(super) node: Node,
    /// Replaces `%` in requests.
    pub(super) round: usize,
    disk: Arc<MeteredDisk>,
    now: Now,
    workers: Vec<Workers>,
    work: SortedMap<&'static str, Work>,
    user: &'static str,
    /// The member ID from the last JoinGroup response.
    member_id: String,
}

impl MeteredNode {
    /// A node with the topics `orders` and `bills`, and all coordinators. Requests come from `ann`, whom ACLs allow
    /// everything.
    pub(super) fn new(settings: &[(&'static str, &'static str)]) -> Self {
        let (config, disk) =
            (config(&SETTINGS.iter().chain(settings).copied().collect()), Arc::new(MeteredDisk::new()));
        format_dirs(&*disk, &config);
        let node = Node::open(config, Arc::<MeteredDisk>::clone(&disk), 1, START).expect("a new node opens");
        // Workers that only run on demand must be cheap, too, when there is nothing to do.
        let workers = LIST.iter().map(|work| (0..work.workers(&node).max(1)).map(|n| ((work.new)(n), Step::Again)));
        let workers = workers.map(Iterator::collect).collect();
        let (work, member_id) = (SortedMap::new(), String::new());
        let mut node = Self { node, round: 0, disk, now: START, workers, work, user: "root", member_id };
        for request in [
            "CreateAcls 3 creations: {resourceType: 2/3/4/5, resourceName: */*/kafka-cluster/*, \
             principal: \"User:ann\", host: *, operation: 2, permissionType: 3}",
            "CreateTopics 7 topics: {name: orders/bills, numPartitions: 1, replicationFactor: 1}",
            "FindCoordinator 6 keyType: 0, coordinatorKeys: g",
            "FindCoordinator 6 keyType: 1, coordinatorKeys: tx",
            "FindCoordinator 6 keyType: 2, coordinatorKeys: \"g:BwcHBwcHBwcHBwcHBwcHBw:0\"",
            "InitProducerId 4 transactionalId: null",
        ] {
            node.send(request);
        }
        node.user = "ann";
        node
    }

    /// The work since the last call.
    pub(super) fn take_work(&mut self) -> SortedMap<&'static str, Work> {
        let names = LIST.iter().map(|work| work.name).chain([HANDLER]);
        std::mem::replace(&mut self.work, names.map(|name| (name, Work::default())).collect())
    }

    pub(super) fn segment_count(&self, partition: &str) -> usize {
        let files = self.disk.list(&Path::new(DIR).join(partition)).expect("the partition's directory");
        files.iter().filter(|file| file.name.ends_with(".log")).count()
    }

    /// Sends a request in the notation of `scenarios.txt`, and returns the error codes in its response.
    pub(super) fn send(&mut self, request: &str) -> SortedSet<i16> {
        let (api, version, frame) = self.encode(request);
        let response = self.exchange(vec![frame], !is_served(api.key, false)).remove(0);
        let errors = errors(api, version, &response);
        if api.key == ApiKey::JOIN_GROUP {
            self.member_id = decode_frame::<JoinGroupRequest<'_>>(version, response).member_id.to_string();
        }
        errors
    }

    /// Sends several requests at once. All must succeed.
    pub(super) fn prepare(&mut self, requests: &[String]) {
        let encoded = requests.iter().map(|request| self.encode(request));
        let (kinds, frames): (Vec<_>, Vec<_>) = encoded.map(|(api, version, frame)| ((api, version), frame)).unzip();
        for ((api, version), response) in kinds.into_iter().zip(self.exchange(frames, false)) {
            assert_eq!(errors(api, version, &response), SortedSet::new(), "{}", api.name);
        }
    }

    fn encode(&self, request: &str) -> (&'static Api, i16, Vec<u8>) {
        let image = self.node.image();
        let epochs = || image.cluster.brokers.values().map(|broker| broker.epoch);
        let mut producer_id = -1;
        self.node.coordinators.transactions.runtime.for_each_loaded(|coordinator| {
            let known = coordinator.state().get(&format!("tx-{}", self.round));
            producer_id = known.map_or(-1, |(_, transaction)| transaction.producer_id.0);
        });
        let request = request
            .replace('%', &self.round.to_string())
            .replace("$cluster", CLUSTER)
            .replace("$member", &self.member_id)
            .replace("$producer", &producer_id.to_string())
            .replace("$own-epoch", &epochs().min().unwrap_or(-1).to_string())
            .replace("$last-epoch", &epochs().max().unwrap_or(-1).to_string());
        let id_of = |name: &str| match name {
            "__cluster_metadata" => Uuid::ONE,
            "own-directory" => image.cluster.brokers[&self.node.broker_id].log_dirs[0],
            name => {
                let unique = Uuid((u128::MAX / 3 + self.round as u128).to_be_bytes());
                image.topics.id(name).unwrap_or(unique)
            }
        };
        let mut words = request.splitn(3, ' ');
        let api = table::api(words.next().expect("an API"));
        let version = words.next().and_then(|version| version.parse().ok()).expect("a version");
        (api, version, table::frame(api, version, words.next().unwrap_or_default(), &id_of))
    }

    /// Sends frames, and lets time pass until all have a response.
    pub(super) fn exchange(&mut self, frames: Vec<Vec<u8>>, is_controller: bool) -> Vec<Vec<u8>> {
        let listener = if is_controller { "CONTROLLER" } else { "PLAINTEXT" };
        let peer = Peer::new(SocketAddr::from(([127, 0, 0, 1], 50_000)), listener.into(), is_controller);
        let peer = peer.with_principal(Principal::user(self.user));
        let mut answers = Vec::new();
        for frame in frames {
            let handle = || dispatch(&self.node, &peer, &frame[FRAME_SIZE_LEN..], self.now);
            answers.push(self.disk.measure(self.work.entry(HANDLER).or_default(), handle));
        }
        let responses = answers.into_iter().map(|answer| self.finish(answer).into_bytes().expect("the disk works"));
        let responses = responses.collect();
        self.run_workers();
        responses
    }

    fn finish(&mut self, answer: ResponseAction) -> ResponseFrame {
        let mut pending = match answer {
            ResponseAction::Send(response) => return response,
            ResponseAction::Delay(pending) | ResponseAction::SendAndClose(pending, _) => pending,
            ResponseAction::NoResponse => panic!("there is no response"),
            ResponseAction::Close(reason) => panic!("the connection was closed: {reason}"),
        };
        for polls in 0..10_000 {
            let poll = || pending.poll(self.now, Waker::noop());
            if let Poll::Ready(response) = self.disk.measure(self.work.entry(HANDLER).or_default(), poll) {
                return response.unwrap_or_else(|reason| panic!("the connection was closed: {reason}"));
            }
            // A response may take several rounds between its handler and the workers before it needs time.
            self.wait(if polls < 10 { 0 } else { 10 });
        }
        panic!("there is no response");
    }

    /// Lets time pass.
    pub(super) fn wait(&mut self, ms: u64) {
        let end = self.now.mono.plus_ms(ms);
        loop {
            let due = self.run_workers();
            if self.now.mono >= end {
                return;
            }
            let ms = due.min(end).since(self.now.mono).as_millis().max(1) as u64;
            self.now = Now { mono: self.now.mono.plus_ms(ms), wall: Timestamp(self.now.wall.0 + ms as i64) };
        }
    }

    /// Runs the workers until none has anything to do now. Returns when the next one is due.
    fn run_workers(&mut self) -> Monotonic {
        loop {
            let (mut has_run, mut due) = (false, Monotonic(u64::MAX));
            for (work, workers) in LIST.iter().zip(&mut self.workers) {
                // With one log directory, all workers of a kind share their notification.
                let is_notified = (work.notify)(&self.node, 0).take();
                for (worker, last) in workers {
                    let is_due = match *last {
                        Step::Again => true,
                        Step::SleepUntil(until) => is_notified || until <= self.now.mono,
                        Step::Idle => is_notified,
                        Step::Done => false,
                    };
                    if is_due {
                        let step = || worker.step(&self.node, self.now, &mut |_, _, _| true);
                        *last = self.disk.measure(self.work.entry(work.name).or_default(), step);
                        has_run |= is_notified || !matches!(*last, Step::SleepUntil(until) if until <= self.now.mono);
                    }
                    if let Step::SleepUntil(until) = *last {
                        due = due.min(until);
                    }
                }
            }
            if !has_run {
                return due;
            }
        }
    }
}

fn errors(api: &Api, version: i16, response: &[u8]) -> SortedSet<i16> {
    let shown = table::show(api, version, &response[FRAME_SIZE_LEN..], &|_| "topic".to_owned());
    let parts = shown.split(", ").filter(|part| !part.contains("may "));
    parts.filter_map(|part| part.rsplit(' ').next()?.parse().ok()).filter(|code| *code != 0).collect()
}
