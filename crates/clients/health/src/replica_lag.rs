//! Finds out how far replicas are behind, and what slows them down.

use client::{
    Admin,
    admin::{AdminError, ConfigResource, LogDir, ResourceType},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use super::{
    Brokers, ages_ms, join_all,
    lost_ends::{self, LostEnd},
    partitions::{Health, Why},
};

/// For at most this many partitions of a broker, we look up the age of the missing records, because that means reading
/// them.
const AGES_MAX: usize = 100;

/// A replica in sync is slow if it lacks a record that is older than this.
const SLOW_MS: i64 = 1000;

/// The records that a replica lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    pub records: i64,
    /// `None` if the size of a replica is not known, or may include deleted records.
    pub bytes: Option<i64>,
    /// How long ago the first of these records was written.
    pub age_ms: Option<i64>,
}

impl Lag {
    pub fn add(&mut self, other: &Self) {
        self.bytes = if self.records == 0 { other.bytes } else { self.bytes.zip(other.bytes).map(|(a, b)| a + b) };
        self.records += other.records;
        self.age_ms = self.age_ms.max(other.age_ms);
    }
}

/// A partition whose replicas may lag. [`explain`] writes what it finds into `health`.
pub struct LagQuery<'a> {
    pub partition: TopicPartition,
    pub leader: Option<BrokerId>,
    /// Replicas that are in sync, but may be slow.
    pub in_sync: Vec<BrokerId>,
    pub health: &'a mut Health,
}

impl LagQuery<'_> {
    /// The replicas that may be behind.
    fn followers(&self) -> Vec<BrokerId> {
        let missing = self.health.missing.iter().filter(|(_, why)| **why == Why::Behind).map(|(id, _)| *id);
        missing.chain(self.in_sync.iter().copied().filter(|id| Some(*id) != self.leader)).collect()
    }
}

/// Finds out how far replicas are behind, and whether a full disk or a throttle is the reason; and which brokers
/// partitions without a leader wait for. Details that are still unknown at `by` are omitted.
pub async fn explain(admin: &Admin, brokers: &mut Brokers, mut queries: Vec<LagQuery<'_>>, by: Instant) {
    let behind = queries.iter().flat_map(|query| &query.health.missing).filter(|(_, why)| **why == Why::Behind);
    let behind = behind.map(|(id, _)| *id).collect();
    brokers.request_statuses(admin, &behind, by).await;
    measure(admin, brokers, &mut queries, by).await;
    for LagQuery { leader, health, .. } in queries {
        for (id, why) in health.missing.iter_mut() {
            let is_vague = matches!(why, Why::Behind | Why::Throttled | Why::CaughtUp);
            if is_vague && leader.is_some_and(|leader| brokers.is_cut_off(*id, leader)) {
                *why = Why::CutOff;
            }
        }
    }
}

/// The part of [`explain`] that needs no node status.
async fn measure(admin: &Admin, brokers: &mut Brokers, queries: &mut [LagQuery<'_>], by: Instant) {
    let can_tell = |query: &LagQuery<'_>| query.leader.is_some() && !query.followers().is_empty();
    // The logs to look at, by broker.
    let mut logs = SortedMap::<BrokerId, SortedSet<TopicPartition>>::new();
    for query in queries.iter().filter(|query| can_tell(query)) {
        for id in query.followers().into_iter().chain(query.leader) {
            logs.entry(id).or_default().insert(query.partition.clone());
        }
    }
    brokers.look_at(admin, logs.keys().copied()).await;
    let brokers = &*brokers;
    logs.retain(|id, _| brokers.is_reachable(*id));
    let topics = logs.values().flat_map(SortedSet::iter).map(|partition| partition.topic.as_str());
    let topics = topics.collect::<SortedSet<_>>();
    let ((awaited, mut lost), ends, slowness) = tokio::join!(
        why_leaderless(admin, brokers, queries, by),
        log_ends(admin, &logs, queries, by),
        Slowness::find(admin, logs.keys().copied(), &topics, by),
    );
    for query in queries.iter_mut().filter(|query| query.leader.is_none()) {
        query.health.awaited = awaited.get(&query.partition).cloned().unwrap_or_default();
        if let Some(LostEnd { offsets, brokers }) = lost.remove(&query.partition) {
            query.health.lost_offsets = Some(offsets.start.0..offsets.end.0);
            query.health.missing.extend(brokers.into_iter().map(|id| (id, Why::LostEnd)));
        }
    }
    let is_led = |query: &LagQuery<'_>| query.leader.is_some_and(|leader| brokers.is_reachable(leader));
    let mut queries = queries.iter_mut().filter(|query| can_tell(query) && is_led(query)).collect::<Vec<_>>();
    let mut next = SortedMap::<BrokerId, SortedMap<TopicPartition, Offset>>::new();
    for query in &mut queries {
        let Some(leader) = query.leader else { continue };
        let end_of = |id: BrokerId| ends.get(&id)?.get(&query.partition).copied();
        for id in query.followers() {
            // A replica that we cannot reach has no end here. Its leader may well hear from it.
            let (Some(all), Some(end)) = (end_of(leader), end_of(id)) else { continue };
            let health = &mut *query.health;
            let is_missing = health.missing.contains_key(&id);
            let records = (all.0 - end.0).max(0);
            if records == 0 {
                if is_missing {
                    health.missing.insert(id, Why::CaughtUp);
                }
                continue;
            }
            let why = slowness.why(&query.partition, leader, (id, brokers.dirs(id)));
            if is_missing { &mut health.missing } else { &mut health.slow }.insert(id, why);
            let size = |id| brokers.replica_size(id, &query.partition);
            let bytes = size(leader).zip(size(id)).map(|(all, copied)| (all - copied).max(0));
            health.lags.insert(id, Lag { records, bytes, age_ms: None });
            let next = next.entry(id).or_default();
            if next.len() < AGES_MAX {
                next.insert(query.partition.clone(), end);
            }
        }
    }
    let read = next.into_iter().map(async |(id, next)| (id, ages_ms(admin.cluster().clone(), next, by).await));
    let (ages, whole) = tokio::join!(join_all(read), whole_logs(admin, &queries, by));
    let ages = ages.into_iter().collect::<SortedMap<_, _>>();
    for LagQuery { partition, health, .. } in queries {
        let Health { slow, lags, .. } = &mut **health;
        for (id, lag) in lags.iter_mut() {
            lag.age_ms = ages.get(id).and_then(|ages| ages.get(&*partition).copied());
            lag.bytes = lag.bytes.filter(|_| whole.contains(&*partition));
        }
        // A younger record is still on its way.
        slow.retain(|id, _| lags.get(id).is_some_and(|lag| lag.age_ms >= Some(SLOW_MS)));
    }
}

/// The partitions with a lag whose leader has deleted no records. Deleted ones stay on its disk for a while and count
/// in the size of its log, but no follower copies them.
async fn whole_logs(admin: &Admin, queries: &[&mut LagQuery<'_>], by: Instant) -> SortedSet<TopicPartition> {
    let mut led = SortedMap::<BrokerId, SortedSet<TopicPartition>>::new();
    for query in queries.iter().filter(|query| !query.health.lags.is_empty()) {
        if let Some(leader) = query.leader {
            led.entry(leader).or_default().insert(query.partition.clone());
        }
    }
    let asked = led.into_iter().map(async |(id, partitions)| {
        timeout_at(by, admin.log_starts(id, &partitions)).await.ok().and_then(Result::ok).unwrap_or_default()
    });
    let starts = join_all(asked).await.into_iter().flatten();
    starts.filter(|(_, start)| *start == Offset(0)).map(|(partition, _)| partition).collect()
}

/// The brokers that have to come back before partitions can have a leader, and what the other replicas have lost.
async fn why_leaderless(
    admin: &Admin,
    brokers: &Brokers,
    queries: &[LagQuery<'_>],
    by: Instant,
) -> (SortedMap<TopicPartition, Vec<BrokerId>>, SortedMap<TopicPartition, LostEnd>) {
    let leaderless = queries.iter().filter(|query| query.leader.is_none());
    let topics = leaderless.map(|query| query.partition.topic.as_str()).collect::<SortedSet<_>>();
    if topics.is_empty() {
        return Default::default();
    }
    let topics = topics.iter().copied().collect::<Vec<_>>();
    let is_available = |id| brokers.is_available(id);
    let (awaited, lost) = tokio::join!(
        timeout_at(by, admin.awaited(&topics, is_available)),
        timeout_at(by, lost_ends::find(admin, &topics, is_available)),
    );
    (awaited.ok().and_then(Result::ok).unwrap_or_default(), lost.unwrap_or_default())
}

/// The ends of the logs, by broker. Followers are asked first: otherwise records that are written meanwhile could make
/// a lag negative.
async fn log_ends(
    admin: &Admin,
    logs: &SortedMap<BrokerId, SortedSet<TopicPartition>>,
    queries: &[LagQuery<'_>],
    by: Instant,
) -> SortedMap<BrokerId, SortedMap<TopicPartition, Offset>> {
    let leaders = queries.iter().filter_map(|query| query.leader).collect::<SortedSet<_>>();
    let (led, copied) = logs.iter().partition::<Vec<_>, _>(|(id, _)| leaders.contains(id));
    let mut ends = SortedMap::new();
    for logs in [copied, led] {
        let asked = logs.into_iter().map(async |(id, partitions)| {
            let ends = timeout_at(by, admin.log_ends(*id, partitions)).await;
            Some((*id, ends.ok()?.ok()?))
        });
        ends.extend(join_all(asked).await.into_iter().flatten());
    }
    ends
}

/// The settings that may slow replicas down.
struct Slowness {
    limits: SortedMap<BrokerId, Limits>,
    /// The throttled replicas of each topic: first for leaders, then for followers.
    throttled: SortedMap<String, [String; 2]>,
}

impl Slowness {
    async fn find(admin: &Admin, ids: impl Iterator<Item = BrokerId>, topics: &SortedSet<&str>, by: Instant) -> Self {
        const NAMES: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
        let topics = topics.iter().copied().collect::<Vec<_>>();
        let limits = ids.map(async |id| Some((id, timeout_at(by, Limits::of(admin, id)).await.ok()?.ok()?)));
        let (limits, throttled) =
            tokio::join!(join_all(limits), timeout_at(by, admin.describe_topic_configs(&topics, NAMES)));
        Self {
            limits: limits.into_iter().flatten().collect(),
            throttled: throttled.ok().and_then(Result::ok).unwrap_or_default(),
        }
    }

    /// The reason why a follower is behind.
    fn why(&self, partition: &TopicPartition, leader: BrokerId, (id, dirs): (BrokerId, &[LogDir])) -> Why {
        let limits = |id| self.limits.get(&id);
        let is_listed = |list: usize, id| {
            self.throttled.get(&partition.topic).is_some_and(|lists| is_listed(&lists[list], partition.partition, id))
        };
        match () {
            () if limits(id)
                .is_some_and(|limits| holder(dirs, partition).is_some_and(|(dir, _)| limits.is_full(dir))) =>
            {
                Why::DiskFull
            }
            () if limits(id).is_some_and(|limits| limits.follower) && is_listed(1, id) => Why::Throttled,
            () if limits(leader).is_some_and(|limits| limits.leader) && is_listed(0, leader) => Why::Throttled,
            () => Why::Behind,
        }
    }
}

/// The directory that contains a replica, and the replica's size.
pub(crate) fn holder<'a>(dirs: &'a [LogDir], partition: &TopicPartition) -> Option<(&'a LogDir, i64)> {
    let size = |dir: &LogDir| {
        // They are sorted. A replica that moves to another directory is in both.
        let first = dir.replicas.partition_point(|replica| replica.partition < *partition);
        let found = dir.replicas[first..].iter().take_while(|replica| replica.partition == *partition);
        found.filter(|replica| !replica.is_future).map(|replica| replica.size).next()
    };
    dirs.iter().find_map(|dir| Some((dir, size(dir)?)))
}

/// The limits of a broker.
#[derive(Debug, Default)]
pub struct Limits {
    /// Whether its replication traffic is limited, as a leader and as a follower.
    leader: bool,
    follower: bool,
    /// How many bytes have to stay free on its disks.
    reserve: i64,
    /// Where its metadata log is.
    pub(crate) metadata_dir: Option<String>,
}

impl Limits {
    /// The defaults, for a broker that does not tell us its configs.
    pub(crate) const ASSUMED: Self = Self { leader: false, follower: false, reserve: 64 << 20, metadata_dir: None };

    pub(crate) async fn of(admin: &Admin, id: BrokerId) -> Result<Self, AdminError> {
        const NAMES: [&str; 3] =
            ["leader.replication.throttled.rate", "follower.replication.throttled.rate", "milena.disk.reserve.bytes"];
        // The first of these that is set counts.
        const DIRS: [&str; 3] = ["metadata.log.dir", "log.dirs", "log.dir"];
        let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
        let found = admin.describe_configs(&resource, Some(&[NAMES, DIRS].concat()), false).await?;
        let value = |name: &str| found.iter().find(|entry| entry.name == name)?.value.as_deref();
        let [leader, follower, reserve] = NAMES.map(|name| value(name)?.parse::<i64>().ok());
        let dirs = DIRS.into_iter().filter_map(value).find(|dirs| !dirs.is_empty());
        let metadata_dir = dirs.and_then(|dirs| dirs.split(',').next()).map(|dir| dir.trim().to_owned());
        let is_limit = |rate: Option<i64>| rate.is_some_and(|rate| rate < i64::MAX);
        Ok(Self { leader: is_limit(leader), follower: is_limit(follower), reserve: reserve.unwrap_or(0), metadata_dir })
    }

    /// Whether replicas in a directory have no room to grow. On a small disk, the broker keeps only a fraction of it
    /// free. It accepts records again only when there is somewhat more free space than that.
    pub(crate) fn is_full(&self, dir: &LogDir) -> bool {
        let reserve = self.reserve_in(dir);
        dir.usable_bytes.zip(reserve).is_some_and(|(free, reserve)| free < reserve + reserve / 4)
    }

    /// How many bytes the broker keeps free in a directory.
    pub(crate) fn reserve_in(&self, dir: &LogDir) -> Option<i64> {
        Some(self.reserve.min(dir.total_bytes? / 32))
    }
}

/// Whether a replica is in a list such as `0:1,0:2`, or in `*`.
fn is_listed(list: &str, partition: i32, id: BrokerId) -> bool {
    let replica = format!("{partition}:{id}");
    list.split(',').map(str::trim).any(|one| one == "*" || one == replica)
}
