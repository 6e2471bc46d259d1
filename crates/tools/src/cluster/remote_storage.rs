//! What brokers say about their remote store. Those of Apache Kafka say nothing.

use client::{
    Admin,
    admin::{ConfigResource, ResourceType},
};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, Timestamp},
};

use super::{ClusterSnapshot, Kind, Problem, Severity, sentence::say};
use crate::human;

/// A broker has these only while its store fails, and only if it is asked for them.
const NAMES: [&str; 3] =
    ["milena.remote.storage.failure", "milena.remote.storage.failure.ms", "milena.remote.storage.disks.last.ms"];

/// What is wrong with the remote store, as one broker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFailure {
    pub reason: String,
    /// How long it has lasted.
    pub lasted_ms: u64,
    /// How long it takes until a disk of the broker is full; `None` if nothing is written.
    pub left_ms: Option<u64>,
}

impl StoreFailure {
    /// Asks a broker. `None` if nothing is wrong, or if we may not ask.
    pub(super) async fn of(admin: &Admin, id: BrokerId) -> Option<Self> {
        let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
        let found = admin.describe_configs(&resource, Some(&NAMES), false).await.ok()?;
        let [reason, lasted, left] = NAMES.map(|name| found.iter().find(|entry| entry.name == name)?.value.clone());
        let ms = |value: Option<String>| value?.parse().ok();
        Some(Self { reason: reason?, lasted_ms: ms(lasted).unwrap_or(0), left_ms: ms(left) })
    }
}

/// A problem for each reason.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut by_reason = SortedMap::<&str, Vec<(BrokerId, &StoreFailure)>>::new();
    for (id, failure) in &snapshot.stores {
        by_reason.entry(&failure.reason).or_default().push((*id, failure));
    }
    let problem = |(reason, failures): (&str, Vec<(BrokerId, &StoreFailure)>)| {
        let brokers = failures.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        let mut what = say!["tiered storage fails on ", brokers];
        what.add(say!["segments stay on the disks, and old records may be out of reach"]);
        if let Some((left_ms, id)) = failures.iter().filter_map(|(id, failure)| Some((failure.left_ms?, *id))).min() {
            what.add(say!["at this rate, the disks of ", id, format!(" have room for {}", human::duration(left_ms))]);
        }
        let lasted_ms = failures.iter().map(|(_, failure)| failure.lasted_ms).max().filter(|ms| *ms > 0);
        Problem {
            severity: Severity::AtRisk,
            kind: Kind::RemoteStorageFails,
            what,
            why: say![format!("reason: {reason}")],
            helps: say!["remove the cause. Copying goes on by itself"],
            since: lasted_ms.map(|ms| Timestamp(snapshot.taken_at.0.saturating_sub_unsigned(ms))),
        }
    };
    by_reason.into_iter().map(problem).collect()
}
