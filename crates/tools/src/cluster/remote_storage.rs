//! What brokers say about their remote store, and in the same answer about certificates and compaction. Those of
//! Apache Kafka say nothing.

use client::{
    Admin,
    admin::{AdminError, ConfigResource, ResourceType},
    escape::operands,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Timestamp, TopicPartition},
};
use tls::{
    expiry::{self, Report},
    findings::Findings,
    stores::Look,
};

use super::{ClusterSnapshot, Kind, Part, Problem, Sentence, Severity, sentence::say};
use crate::{human, quota::Usage};

/// A broker has these only if it is asked for them, and all but the first four only while its store fails.
const NAMES: [&str; 8] = [
    crate::quota::METERS,
    expiry::CONFIG,
    "milena.log.cleaner.without.space",
    "milena.remote.storage.forgotten",
    "milena.remote.storage.failure",
    "milena.remote.storage.failure.ms",
    "milena.remote.storage.disks.last.ms",
    "milena.remote.storage.unreadable",
];

/// What is wrong with the remote store, as one broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFailure {
    pub reason: String,
    /// How long it has lasted.
    pub lasted_ms: u64,
    /// How long it takes until a disk of the broker is full; `None` if nothing is written.
    pub left_ms: Option<u64>,
    /// What consumers have failed to read from it.
    pub unreadable: Vec<Unreadable>,
}

/// The first records of a partition that the store does not give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    pub partition: TopicPartition,
    /// The offset behind them.
    pub end: Offset,
    /// Whether their copy is missing or damaged.
    pub is_lost: bool,
    pub reason: String,
}

impl Unreadable {
    fn parse(line: &str) -> Option<Self> {
        let [topic, index, end, is_lost, reason, ..] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
        let (partition, end) = (TopicPartition::new(topic, index.parse().ok()?), Offset(end.parse().ok()?));
        Some(Self { partition, end, is_lost: is_lost == "true", reason: reason.to_owned() })
    }
}

/// What only a broker of Milena can say.
#[derive(Debug)]
pub(super) struct Troubles {
    pub(super) store: Option<StoreFailure>,
    /// The partitions that it leads with copies that the cluster does not know, and how many these are.
    pub(super) forgotten: Vec<(TopicPartition, i64)>,
    /// The logs that it has too little space to compact.
    pub(super) uncompacted: Vec<TopicPartition>,
    /// When its certificates end, and those of some other nodes.
    pub(super) certificates: Vec<Report>,
    /// What it has found in its key stores and trust stores, and the controllers that are no brokers in theirs.
    pub(super) looks: Vec<Look>,
    /// What else it and these controllers have found.
    pub(super) findings: Vec<Findings>,
    /// What clients use of their quotas.
    pub(super) usage: Vec<Usage>,
}

impl Troubles {
    /// Asks a broker.
    pub(super) async fn of(admin: &Admin, id: BrokerId) -> Result<Self, AdminError> {
        let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
        let found = admin.describe_configs(&resource, Some(&NAMES), false).await?;
        let [_, certificates, uncompacted, forgotten, reason, lasted, left, unreadable] =
            NAMES.map(|name| found.iter().find(|entry| entry.name == name)?.value.clone());
        let ms = |value: Option<String>| value?.parse().ok();
        let (lasted_ms, left_ms) = (ms(lasted).unwrap_or(0), ms(left));
        let unreadable = unreadable.unwrap_or_default().lines().filter_map(Unreadable::parse).collect();
        let lines = certificates.unwrap_or_default();
        let copies = |line: &str| {
            let [topic, index, count, ..] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
            Some((TopicPartition::new(topic, index.parse().ok()?), count.parse().ok()?))
        };
        let log = |line: &str| {
            let [topic, index, ..] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
            Some(TopicPartition::new(topic, index.parse().ok()?))
        };
        let meters =
            found.iter().filter(|entry| entry.name == crate::quota::METERS).filter_map(|entry| entry.value.as_ref());
        Ok(Self {
            usage: meters.filter_map(|row| Usage::parse(id, &row.split('\t').collect::<Vec<_>>())).collect(),
            uncompacted: uncompacted.unwrap_or_default().lines().filter_map(log).collect(),
            forgotten: forgotten.unwrap_or_default().lines().filter_map(copies).collect(),
            store: reason.map(|reason| StoreFailure { reason, lasted_ms, left_ms, unreadable }),
            certificates: lines.lines().filter_map(Report::parse).collect(),
            looks: lines.lines().filter_map(Look::parse).collect(),
            findings: lines.lines().filter_map(Findings::parse).collect(),
        })
    }
}

type Failures<'a> = Vec<(BrokerId, &'a StoreFailure)>;

/// A problem for records that are lost, one for those that the store does not give, and one for each other reason.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut problems: Vec<_> = [true, false].into_iter().filter_map(|is_lost| of_reads(snapshot, is_lost)).collect();
    let mut by_reason = SortedMap::<&str, Failures<'_>>::new();
    for (id, failure) in &snapshot.stores {
        if failure.unreadable.iter().all(|records| records.reason != failure.reason) {
            by_reason.entry(&failure.reason).or_default().push((*id, failure));
        }
    }
    problems.extend(by_reason.into_iter().map(|(reason, failures)| {
        let mut what = say!["tiered storage fails on ", failures.iter().map(|(id, _)| *id).collect::<Vec<_>>()];
        what.add(say!["segments stay on the disks, and old records may be out of reach"]);
        what.add(forecast(&failures));
        Problem {
            severity: Severity::AtRisk,
            kind: Kind::RemoteStorageFails,
            what,
            why: say![format!("reason: {reason}")],
            helps: say!["remove the cause. Copying goes on by itself"],
            since: since(snapshot, &failures),
        }
    }));
    problems.extend(of_forgotten(&snapshot.forgotten));
    problems
}

fn of_forgotten(forgotten: &[(TopicPartition, i64)]) -> Option<Problem> {
    let (first, count) = forgotten.first()?;
    let topics: SortedSet<_> = forgotten.iter().map(|(partition, _)| partition.topic.clone()).collect();
    let copies = if *count == 1 { "1 copy".to_owned() } else { format!("{count} copies") };
    Some(Problem {
        severity: Severity::AtRisk,
        kind: Kind::RemoteStorageFails,
        what: say!["consumers do not get old records of ", Part::Topics(topics.iter().cloned().collect())],
        why: say![format!(
            "the remote store has {copies} of {first} that the cluster does not know, for example because \
             __remote_log_metadata has lost its disks"
        )],
        helps: say![
            "`milena storage check STORE -o json` lists them as unlisted. Move their files to another folder, with the \
             same paths. With a copy of milena.cluster, a new cluster can restore them from there"
        ],
        since: None,
    })
}

fn of_reads(snapshot: &ClusterSnapshot, is_lost: bool) -> Option<Problem> {
    let all = snapshot.stores.iter().flat_map(|(id, of)| of.unreadable.iter().map(move |records| (*id, of, records)));
    let all: Vec<_> = all.filter(|(.., records)| records.is_lost == is_lost).collect();
    let (id, _, Unreadable { partition, end, reason, .. }) = *all.first()?;
    let partitions: SortedSet<_> = all.iter().map(|(.., records)| &records.partition).collect();
    let topics: SortedSet<_> = partitions.iter().map(|partition| partition.topic.clone()).collect();
    let (count, topics) = (human::counted(partitions.len() as i64, "partition"), topics.iter().cloned().collect());
    let mut what = say!["consumers cannot read old records in ", count, " of ", Part::Topics(topics)];
    let same = all.iter().filter(|(_, failure, records)| failure.reason == records.reason);
    let same: Failures<'_> = same.map(|(id, failure, _)| (*id, *failure)).collect();
    what.add(forecast(&same));
    let helps = match is_lost {
        true => format!(
            "put the copy back. If it is lost for good, `milena topic trim --partition {} --before-offset {end} {}` \
             lets consumers go on: it deletes all records before that offset, also those that can be read",
            partition.partition,
            operands(&[&partition.topic])
        ),
        false => "remove the cause. Consumers keep their positions, and the broker tries again by itself".to_owned(),
    };
    Some(Problem {
        severity: Severity::Stopped,
        kind: Kind::RemoteStorageFails,
        what,
        why: say![id, format!(" does not get records of {partition} from the remote store: {reason}")],
        helps: say![helps],
        since: since(snapshot, &same),
    })
}

/// How long the disks last, if that is known.
fn forecast(failures: &Failures<'_>) -> Sentence {
    let first = failures.iter().filter_map(|(id, failure)| Some((failure.left_ms?, *id))).min();
    first.map_or_else(Sentence::default, |(left_ms, id)| {
        say!["at this rate, the disks of ", id, format!(" have room for {}", human::duration(left_ms))]
    })
}

fn since(snapshot: &ClusterSnapshot, failures: &Failures<'_>) -> Option<Timestamp> {
    let lasted_ms = failures.iter().map(|(_, failure)| failure.lasted_ms).max().filter(|ms| *ms > 0);
    lasted_ms.map(|ms| Timestamp(snapshot.taken_at.0.saturating_sub_unsigned(ms)))
}
