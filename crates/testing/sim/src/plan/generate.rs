//! Turns a seed into a plan. Every plan has its own mixture of sizes and intervals, so that what is rare in one is
//! common in another: tiny segments, slow fsyncs, a metadata snapshot every few records.

use fastrand::Rng;
use metadata::{
    dead_letters,
    mirror::COPIED_CONFIGS,
    topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE},
};
use protocol::sorted::SortedSet;

use super::{
    Cluster, ConstraintError, Constraints, Death,
    Feature::{self, *},
    MIN_INSYNC_RACKS, Mirror, Node, Plan, RemoteStore, Topic, UNCLEAN_ELECTIONS, Workload,
    features::{Aim, Features},
};
use crate::{
    mirrors,
    random::{Streams, chance, pick},
    settings::SESSION_MS,
};

mod aims;
mod configs;
mod faults;

/// A topic with one replica, even in a cluster.
const UNREPLICATED: &str = "single";

/// A topic with two replicas, so that a majority of the controllers is left when only its follower runs.
const UNCLEAN: &str = "unclean";

const UNCLEAN_TRANSACTIONS: &str = "unclean-transactions";

/// Like [`UNCLEAN`], but with a third replica.
const UNCLEAN_REPAIRED: &str = "unclean-repaired";

const KEYED: &str = "keyed";

const DEAD_LETTERS: &str = "dlq.queue";
const EXPIRING: &str = "expiring";

impl Plan {
    /// The plan of a seed, and its features.
    ///
    /// # Errors
    /// The constraints contradict each other.
    pub fn generate(seed: u64, constraints: &Constraints) -> Result<(Self, SortedSet<Feature>), ConstraintError> {
        let streams = Streams::new(seed);
        let rng = &mut streams.stream("plan");
        let features = Features::draw(rng, constraints)?;
        let duration_ms = (duration_ms(&features, rng) * constraints.duration_percent.unwrap_or(100) / 100).max(1);
        let mut used: SortedSet<_> = features.enabled.iter().copied().filter(|feature| !feature.is_fault()).collect();
        let mut cluster = |name: &str, features: &Features, source: Option<&Cluster>| {
            let mut generator = Generator {
                rng: streams.stream(name),
                features,
                min_insync_racks: constraints.min_insync_racks.unwrap_or(2),
                duration_ms,
                cluster: Cluster::default(),
            };
            generator.add_nodes();
            generator.add_configs();
            if features.has(Mirrors) {
                generator.add_mirrored_topic(source);
            }
            generator.add_workloads();
            used.extend(generator.add_faults());
            generator.add_ending();
            generator.cluster
        };
        let first = cluster("cluster", &features, None);
        let mirror = features.has(Mirrors).then(|| {
            // Three hosts cost about ten times as much as one.
            let hosts = pick(rng, &[1, 1, 1, 1, 1, 3, features.hosts, features.hosts]);
            let is_cleaned = |topic: &Topic| topic.is_compacted() || topic.config("retention.bytes").is_some();
            Mirror {
                deletes_records: !first.topic(mirrors::TOPIC).is_some_and(is_cleaned) && chance(rng, 25),
                max_bytes_per_second: chance(rng, 30).then(|| pick(rng, &[30, 150])),
                round_trip_ms: pick(rng, &[1, 70]),
                // Their topics are not in the ledger, so these faults could destroy the last copy of a record.
                applications: ![LostDisks, LostEnds, FailedDirs, Racks, UncleanElections]
                    .into_iter()
                    .any(|it| features.has(it))
                    && chance(rng, 60),
                cluster: cluster("second cluster", &features.for_hosts(hosts), Some(&first)),
            }
        });
        let cluster = first;
        // The last faults get time to outlast a session, too.
        let ends_ms = cluster.faults.iter().filter(|_| features.hosts > 1).map(|fault| fault.at_ms + fault.for_ms);
        let extra_ms = if features.has(BlockedListeners) || features.has(StalledDisks) { 11_000 } else { 5_000 };
        let duration_ms = ends_ms.max().unwrap_or(0).clamp(duration_ms, duration_ms + extra_ms);
        Ok((
            Self { detects: None, reaches: Vec::new(), schedule: rng.u32(..1_000_000), duration_ms, cluster, mirror },
            used,
        ))
    }
}

fn duration_ms(features: &Features, rng: &mut Rng) -> u64 {
    match () {
        () if features.has(Mirrors) => 45_000,
        () if features.aim == Some(Aim::RepairFromFormerLeader) => 21_000,
        () if features.has(Racks) => 15_000,
        // Only records that are a few seconds old expire, or can be corrupted under a running node.
        () if features.has(Corruption) || features.has(Retention) => pick(rng, &[6_000, 10_000]),
        () if features.aim == Some(Aim::OutdatedFollower) => 10_000,
        () if features.aim == Some(Aim::FullDiskAfterDiskLoss) => 6_000,
        () if features.aim == Some(Aim::MarkerLostInElection) => 1_000,
        () if features.hosts == 1 => pick(rng, &[1_500, 4_000]),
        () if features.is_single_fault => 2_000,
        () => pick(rng, &[4_000, 10_000]),
    }
}

/// A member of a group that pauses for longer than its session never gets anything done.
fn member_pace_ms(pace_ms: u64) -> u64 {
    pace_ms.min(SESSION_MS / 2)
}

/// Builds one cluster.
struct Generator<'a> {
    rng: Rng,
    features: &'a Features,
    min_insync_racks: u8,
    duration_ms: u64,
    cluster: Cluster,
}

impl Generator<'_> {
    fn has(&self, feature: Feature) -> bool {
        self.features.has(feature)
    }

    fn hosts(&self) -> usize {
        self.features.hosts.into()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        pick(&mut self.rng, choices)
    }

    fn chance(&mut self, percent: u8) -> bool {
        chance(&mut self.rng, percent)
    }

    fn add_nodes(&mut self) {
        self.cluster.latency_us = self.pick(&[1, 500, 5_000]);
        self.cluster.scheduling_delay_us = self.pick(&[1, 2_000, 30_000]);
        self.cluster.dynamic_quorum = self.has(DynamicQuorum);
        let may_be_local =
            self.hosts() == 1 && !self.has_any(&[Mirrors, Restores, StoreFaults, Corruption, Retention, ShareGroups]);
        let store = if may_be_local && self.rng.bool() { RemoteStore::Local } else { RemoteStore::Shared };
        self.cluster.remote_store = self.has(Tiers).then_some(store);
        let needs_peers = self.features.enabled.iter().any(|feature| feature.needs_peers());
        let has_one_controller = self.has(Restores) && !needs_peers;
        for host in 0..self.features.hosts {
            let (offsets, drifts): (&[i64], &[i64]) = match self.has(Clocks) {
                true => (&[0, 30, -700, 3_600_000], &[0, 200, 50_000, -50_000]),
                false => (&[0], &[0]),
            };
            let node = Node {
                broker_only: has_one_controller && host > 0,
                rack: self.has(Racks).then_some(host / 2),
                extra_dirs: if self.has(LogDirs) { self.rng.u8(1..=2) } else { 0 },
                open_files_max: self.has(OpenFiles).then(|| self.pick(&[64, 128, 1024])),
                clock_offset_ms: self.pick(offsets),
                clock_drift_ppm: self.pick(drifts),
                slow: self.hosts() > 1 && self.chance(15),
            };
            self.cluster.nodes.push(node);
        }
    }

    fn has_any(&self, features: &[Feature]) -> bool {
        features.iter().any(|feature| self.has(*feature))
    }

    /// Whether all other hosts can [get new disks](super::FaultKind::ReplaceReplicas) while the first one survives.
    fn has_one_controller(&self) -> bool {
        self.cluster.nodes.iter().any(|node| node.broker_only)
    }

    /// A pace at which a client does a few dozen operations while the faults last.
    fn pace_ms(&mut self) -> u64 {
        let operations = if self.hosts() == 1 { [25, 60, 120] } else { [15, 30, 60] };
        2 * self.duration_ms.max(1_500) / self.pick(&operations)
    }

    fn add(&mut self, workload: impl FnOnce(u64) -> Workload) {
        let pace_ms = self.pace_ms();
        self.cluster.workloads.push(workload(pace_ms));
    }

    fn add_workloads(&mut self) {
        self.add_internal_topics();
        if self.has(Producers) {
            self.add_producers();
        }
        if self.has(Transactions) {
            self.add_transactions();
        }
        if self.has(Groups) {
            let (topic, members) = (self.add_topic("consumed", 3, false, &[]), self.pick(&[0, 0, 1, 2, 3]));
            self.add(|pace_ms| Workload::Commit { topic, members, pace_ms: member_pace_ms(pace_ms) });
        }
        if self.has(ShareGroups) {
            let topic = self.add_deleting_topic("queue", 1, true, &[("internal.segment.bytes", "800")]);
            let members = self.rng.u8(1..=3);
            self.add(|pace_ms| Workload::Update { topic: topic.clone(), pace_ms });
            let dead_letters =
                self.rng.bool().then(|| self.add_topic(DEAD_LETTERS, 1, true, &[(dead_letters::ENABLE, "true")]));
            self.add(|pace_ms| Workload::Share { topic, dead_letters, members, pace_ms: member_pace_ms(pace_ms) });
        }
        if self.has(Compaction) {
            let topic = self.add_compacted_topic(KEYED, true);
            self.add(|pace_ms| Workload::Update { topic, pace_ms });
        }
        if self.has(Retention) {
            let retention_ms = self.pick(&["1000", "3000"]);
            let segment_bytes = self.pick(&["400", "800"]);
            let configs = [("retention.ms", retention_ms), ("internal.segment.bytes", segment_bytes)];
            let topic = self.add_deleting_topic(EXPIRING, 1, true, &configs);
            self.add(|pace_ms| Workload::Update { topic, pace_ms });
        }
        if self.has(Admin) {
            let consumed = self.cluster.workloads.iter().find(|it| matches!(it, Workload::Consume { .. }));
            let topics = consumed.map(|workload| workload.topics().into_iter().map(str::to_owned).collect());
            let topics = topics.unwrap_or_else(|| vec![self.add_plain_topic("idle", false)]);
            self.add(|pace_ms| Workload::Administer { topics, pace_ms });
        }
        if self.has(Acls) {
            let topic = self.add_topic("guarded", 1, false, &[]);
            self.add(|pace_ms| Workload::Authorize { topic, pace_ms });
        }
        if self.has(Reassignments) {
            self.cluster.workloads.push(Workload::Balance);
        }
        if self.cluster.topics.iter().any(|topic| topic.ledger) {
            self.add_ledger_clients();
        }
        if self.has(Quotas) {
            // A consumer has to catch up with two producers in the time that a cluster gets to recover.
            let quotas = [("producer_byte_rate", [2_000, 6_000]), ("consumer_byte_rate", [6_000, 20_000])];
            self.cluster.quotas = quotas.map(|(name, rates)| (name.to_owned(), self.pick(&rates))).into();
        }
    }

    /// The nodes create these by themselves, unless they need particular replicas or configs.
    fn add_internal_topics(&mut self) {
        if !self.has_any(&[Corruption, Racks, Restores]) {
            return;
        }
        let ledger = self.has(Corruption);
        if self.has(Tiers) {
            self.add_topic(
                REMOTE_LOG_METADATA,
                1,
                ledger,
                &[("retention.ms", "-1"), ("internal.segment.bytes", "2000")],
            );
        }
        if self.has_any(&[Transactions, Mirrors]) {
            self.add_compacted_topic(TRANSACTION_STATE, ledger);
        }
        if self.has(ShareGroups) {
            self.add_topic(SHARE_GROUP_STATE, 1, ledger, &[("retention.ms", "-1"), ("internal.segment.bytes", "2000")]);
        }
        if self.has_any(&[Groups, Pipelines, ShareGroups, Mirrors]) {
            self.add_compacted_topic(CONSUMER_OFFSETS, ledger);
        }
    }

    /// `source`: the first cluster, if this is the second one.
    fn add_mirrored_topic(&mut self, source: Option<&Cluster>) {
        if let Some(topic) = source.and_then(|source| source.topic(mirrors::TOPIC)) {
            let replicas = vec![Vec::new(); mirrors::PARTITIONS];
            let mut topic = Topic { replicas, ..topic.clone() };
            topic.configs.retain(|name, _| COPIED_CONFIGS.contains(&name.as_str()) || name == "remote.storage.enable");
            return self.cluster.topics.push(topic);
        }
        let cleanup = [None, None, None, None, Some(("cleanup.policy", "compact")), Some(("retention.bytes", "1000"))];
        let cleanup = self.pick(&cleanup);
        let mut configs = Vec::from_iter(cleanup);
        if cleanup.is_some() || self.has_any(&[Corruption, Tiers]) {
            // Unlike `internal.segment.bytes`, this is copied to the mirror.
            configs.push(("segment.ms", "3000"));
        }
        let is_lossy = self.chance(if self.has_any(&[Corruption, Tiers]) { 5 } else { 25 });
        if is_lossy {
            configs.push(("milena.durability", "process-crash"));
            configs.extend([(UNCLEAN_ELECTIONS, "true"), ("min.insync.replicas", "1")]);
        }
        if is_lossy || cleanup.is_some_and(|(name, _)| name == "cleanup.policy") {
            self.add_topic(mirrors::TOPIC, mirrors::PARTITIONS, !is_lossy, &configs);
        } else {
            self.add_deleting_topic(mirrors::TOPIC, mirrors::PARTITIONS, true, &configs);
        }
    }

    fn add_producers(&mut self) {
        let mut topics = vec![self.add_plain_topic("plain", self.has(Corruption))];
        // Outside the ledger, a topic can lose records in ways that only its clients can judge.
        if self.has(Corruption) && self.has_any(&[LostEnds, Admin]) {
            topics.push(self.add_plain_topic("unprotected", false));
        } else if !self.has(Racks) && self.chance(25) {
            topics.push(self.add_plain_topic(UNREPLICATED, false));
        }
        if self.has(UncleanElections) && self.has(Corruption) {
            let topic = self.add_plain_topic(UNCLEAN, true);
            self.add(|pace_ms| Workload::Update { topic, pace_ms });
        } else if self.has(UncleanElections) {
            topics.push(self.add_plain_topic(UNCLEAN, false));
        }
        for i in 0..self.pick(&[1, 1, 2]) {
            // Records with acks=1 may be lost when the only replica moves, as in Apache Kafka. Corruption needs
            // the ledger, which cannot follow acknowledged records that are lost and replaced.
            let idempotent = i == 0 || self.has_any(&[Corruption, Reassignments]) || self.rng.bool();
            self.add(|pace_ms| Workload::Produce { topics: topics.clone(), idempotent, pace_ms });
        }
        topics.drain(..usize::from(self.has(Corruption)));
        if !topics.is_empty() {
            self.add(|pace_ms| Workload::Consume { topics, pace_ms });
        }
    }

    fn add_plain_topic(&mut self, name: &str, ledger: bool) -> String {
        let is_small = ledger || self.has(Tiers);
        let sizes: &[&str] = if is_small { &["1500", "3000"] } else { &["1500", "20000", "1073741824"] };
        let mut configs = vec![("internal.segment.bytes", self.pick(sizes))];
        let must_sync = ledger || self.has(Racks) && self.has(PowerCuts);
        if !must_sync && self.chance(40) {
            configs.push(("milena.durability", "process-crash"));
        }
        let partitions = self.pick(&[1, 1, 2]);
        if is_small || self.chance(60) {
            return self.add_deleting_topic(name, partitions, ledger, &configs);
        }
        // No two records have the same key, so compaction only rewrites them.
        configs.push(("cleanup.policy", "compact,delete"));
        self.add_topic(name, partitions, ledger, &configs)
    }

    fn add_transactions(&mut self) {
        // The ledger sees only a shared store.
        let may_be_in_ledger =
            !self.has_any(&[Pipelines, Restores]) && self.cluster.remote_store != Some(RemoteStore::Local);
        let ledger = self.has(Corruption) || may_be_in_ledger && self.chance(20);
        // A batch has about 100 bytes, so most segments end inside a transaction.
        let configs = [("internal.segment.bytes", self.pick(&["200", "400", "800"]))];
        let partitions = if self.has(Restores) { 2 } else { self.rng.usize(1..=if ledger { 2 } else { 3 }) };
        // Without an auditor, the topic can be compacted, trimmed and lose batches.
        let is_audited = self.has_any(&[Pipelines, Restores]) || !ledger;
        let topic = match !is_audited && self.chance(30) {
            true => self.add_compacted_topic("transactional", ledger),
            false => self.add_deleting_topic("transactional", partitions, ledger, &configs),
        };
        for _ in 0..self.pick(&[1, 1, 2]) {
            let (topic, version) = (topic.clone(), self.rng.u8(1..=2));
            // A transaction takes many requests, and as many again if it is copied.
            let cost = if self.has(Pipelines) { 4 } else { 2 };
            self.add(|pace_ms| Workload::Transact { topic, version, pace_ms: cost * pace_ms });
        }
        if self.has(Pipelines) {
            let (from, to) = (topic.clone(), self.add_deleting_topic("copies", partitions, ledger, &configs));
            let members = self.rng.u8(1..=3);
            self.add(|pace_ms| Workload::Copy { from, to, members, pace_ms: member_pace_ms(2 * pace_ms) });
        }
        if is_audited {
            self.add(|pace_ms| Workload::Audit { topic, pace_ms });
        }
    }

    fn add_ledger_clients(&mut self) {
        let slowdown = self.pick(&[1, 1, 10]);
        self.add(|pace_ms| Workload::Verify { pace_ms: pace_ms * slowdown });
        if self.has(Corruption) && self.chance(70) {
            let is_trimmed = |topic: &&Topic| self.is_expendable(topic) && topic.config("cleanup.policy").is_none();
            let topics = self.cluster.topics.iter().filter(is_trimmed).map(|topic| topic.name.clone()).collect();
            self.cluster.workloads.push(Workload::Maintain { topics, pace_ms: 600 });
        }
        // Without tagged fields, a source cannot show that it lacks a record, or that it has removed it.
        let loses_records = self.has_any(&[
            LostBatches,
            Compaction,
            Retention,
            Groups,
            ShareGroups,
            Transactions,
            Mirrors,
            UncleanElections,
        ]);
        if self.has(Corruption) && !loses_records && self.hosts() > 1 && self.rng.bool() {
            self.cluster.old_peer = Some(self.node_id());
        }
    }

    /// Whether the clients can continue after a topic of the ledger has lost records.
    fn is_expendable(&self, topic: &Topic) -> bool {
        let is_vital = match &*topic.name {
            TRANSACTION_STATE | REMOTE_LOG_METADATA | SHARE_GROUP_STATE => true,
            "queue" | DEAD_LETTERS | UNCLEAN | mirrors::TOPIC => true,
            CONSUMER_OFFSETS => self.has_any(&[Pipelines, ShareGroups, Mirrors]),
            "transactional" | "copies" => self.has_any(&[Pipelines, Restores]),
            _ => false,
        };
        topic.ledger && !is_vital
    }

    fn node_id(&mut self) -> i32 {
        self.rng.i32(1..=self.features.hosts.into())
    }

    fn add_compacted_topic(&mut self, name: &str, ledger: bool) -> String {
        let configs = [
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", self.pick(&["400", "800"])),
            ("delete.retention.ms", self.pick(&["200", "2000"])),
        ];
        self.add_topic(name, 1, ledger, &configs)
    }

    /// A topic with `cleanup.policy=delete`, which is the only kind that can be tiered.
    fn add_deleting_topic(&mut self, name: &str, partitions: usize, ledger: bool, configs: &[(&str, &str)]) -> String {
        let tiering =
            [("remote.storage.enable", "true"), ("local.retention.bytes", self.pick(&["0", "0", "1000", "-2"]))];
        let configs = [configs, if self.has(Tiers) { &tiering } else { &[] }].concat();
        self.add_topic(name, partitions, ledger, &configs)
    }

    fn add_topic(&mut self, name: &str, partitions: usize, ledger: bool, configs: &[(&str, &str)]) -> String {
        let mut topic = Topic { name: name.to_owned(), ledger, ..Topic::default() };
        let all = 1..=i32::from(self.features.hosts);
        let (mut brokers, replicas): (Vec<_>, _) = match () {
            () if name == UNCLEAN_REPAIRED => (all.collect(), 3),
            () if name.starts_with(UNCLEAN) => (all.collect(), 2),
            // Two replicas in each of the first two racks.
            () if self.has(Racks) => ((1..=4).collect(), 4),
            // The first host survives when all replicas get new disks.
            () if self.has_one_controller() && topic.is_internal() => (vec![1], 1),
            () if self.has_one_controller() => (all.skip(1).collect(), self.rng.usize(1..self.hosts())),
            () if name == UNREPLICATED => (all.collect(), 1),
            () => (all.collect(), self.hosts().min(3)),
        };
        for _ in 0..partitions {
            self.rng.shuffle(&mut brokers);
            topic.replicas.push(brokers[..replicas].to_vec());
        }
        let mut set = |name: &str, value: &str| topic.configs.insert(name.to_owned(), value.to_owned());
        // The ledger cannot follow a log whose committed records are lost and replaced.
        if !ledger || self.has_any(&[PowerCuts, Mirrors, Racks]) {
            set("milena.durability", "power-loss");
        }
        if replicas > 1 {
            set("min.insync.replicas", if ledger || self.rng.bool() { "2" } else { "1" });
        }
        if self.has(Racks) && self.cluster.dynamic_configs.is_empty() {
            set(MIN_INSYNC_RACKS, &self.min_insync_racks.to_string());
        }
        if name.starts_with(UNCLEAN) {
            set(UNCLEAN_ELECTIONS, "true");
            set("min.insync.replicas", "1");
            set(MIN_INSYNC_RACKS, "1");
        }
        configs.iter().for_each(|(name, value)| drop(set(name, value)));
        self.cluster.topics.push(topic);
        name.to_owned()
    }

    fn add_ending(&mut self) {
        // A restart of a cluster costs as much as the rest of a short run.
        if self.chance(if self.hosts() == 1 { 70 } else { 20 }) {
            // The second one finds a recovery that exposes records without syncing them.
            let second = if self.has(PowerCuts) { Death::PowerCut } else { Death::Stop };
            self.cluster.final_crashes = vec![Death::Kill, second];
        }
        // Moves need free space.
        let may_back_up = self.has(FullDisks) && !self.has_any(&[Reassignments, Restores]);
        self.cluster.final_backlog =
            may_back_up && self.cluster.remote_store == Some(RemoteStore::Shared) && self.chance(30);
    }
}
