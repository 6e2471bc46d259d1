//! Failures of tiered storage.

use protocol::{
    sorted::SortedMap,
    status::{RemoteStorageFailure, UnreadableRecords, UntrackedSegments},
    types::{BrokerId, Offset, Timestamp, TopicPartition},
};

use super::{Detail, Partitions, Problem, Remedy, Severity, distinct};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteStorageProblem {
    Failing {
        brokers: Vec<BrokerId>,
        reason: String,
        forecast: Option<DiskForecast>,
    },
    /// `broker` reports the `example`.
    Unreadable {
        partitions: Partitions,
        broker: BrokerId,
        example: UnreadableRecords,
        forecast: Option<DiskForecast>,
    },
    Untracked {
        topics: Vec<String>,
        example: UntrackedSegments,
    },
}

/// The broker whose disks fill up first while segments cannot be uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskForecast {
    pub full_in_ms: u64,
    pub broker: BrokerId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteStorageRemedy {
    FixUploads,
    FixReads,
    RestoreOrTrim { partition: TopicPartition, end: Offset },
    RestoreOrDiscard { partition: TopicPartition, start: Offset, end: Offset },
    RecoverUntracked,
}

type Failures<'a> = Vec<(BrokerId, &'a RemoteStorageFailure)>;

/// Whether a broker's failure only repeats that of one of its reads.
pub(super) fn is_read_failure(failure: &RemoteStorageFailure) -> bool {
    failure.unreadable.iter().any(|records| records.reason == failure.reason)
}

/// One problem for lost segments, one for other failed reads, one for each other error, and one for untracked segments.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let mut all: Vec<_> = [true, false].into_iter().filter_map(|is_lost| failed_reads(snapshot, is_lost)).collect();
    let mut by_reason = SortedMap::<String, Failures<'_>>::new();
    for (id, failure) in snapshot.statuses().remote_failures().filter(|(_, failure)| !is_read_failure(failure)) {
        by_reason.entry(failure.reason.clone()).or_default().push((id, failure));
    }
    all.extend(by_reason.into_iter().map(|(reason, failures)| {
        let brokers = failures.iter().map(|(id, _)| *id).collect();
        let detail = RemoteStorageProblem::Failing { brokers, reason, forecast: forecast(&failures) };
        problem(Severity::AtRisk, detail, RemoteStorageRemedy::FixUploads).since(since(snapshot, &failures))
    }));
    all.extend(untracked(snapshot));
    all
}

fn problem(severity: Severity, detail: RemoteStorageProblem, remedy: RemoteStorageRemedy) -> Problem {
    Problem::new(severity, Detail::RemoteStorage(detail), [Remedy::RemoteStorage(remedy)])
}

fn untracked(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let all = || snapshot.statuses().each(|status| Some(&status.storage.as_ref()?.untracked_segments));
    let topics = distinct(all().map(|(_, segments)| segments.partition.topic.clone()));
    let detail = RemoteStorageProblem::Untracked { topics, example: all().next()?.1.clone() };
    Some(problem(Severity::AtRisk, detail, RemoteStorageRemedy::RecoverUntracked))
}

fn failed_reads(snapshot: &ClusterSnapshot, is_lost: bool) -> Option<Problem> {
    let all = snapshot.statuses().remote_failures();
    let all = all.flat_map(|(id, failure)| failure.unreadable.iter().map(move |records| (id, failure, records)));
    let all: Vec<_> = all.filter(|(.., records)| records.is_lost == is_lost).collect();
    let (broker, _, example) = *all.first()?;
    let names = distinct(all.iter().map(|(.., records)| &records.partition));
    let partitions = Partitions::of(names.into_iter().map(|name| &name.topic))?;
    let same = all.iter().filter(|(_, failure, records)| failure.reason == records.reason);
    let same: Failures<'_> = same.map(|(id, failure, _)| (*id, *failure)).collect();
    let (partition, end) = (example.partition.clone(), example.end);
    let remedy = match example.discardable_from {
        _ if !is_lost => RemoteStorageRemedy::FixReads,
        Some(start) => RemoteStorageRemedy::RestoreOrDiscard { partition, start, end },
        None => RemoteStorageRemedy::RestoreOrTrim { partition, end },
    };
    let detail =
        RemoteStorageProblem::Unreadable { partitions, broker, example: example.clone(), forecast: forecast(&same) };
    Some(problem(Severity::Stopped, detail, remedy).since(since(snapshot, &same)))
}

fn forecast(failures: &Failures<'_>) -> Option<DiskForecast> {
    failures.iter().filter_map(|&(broker, one)| Some(DiskForecast { full_in_ms: one.disk_full_in_ms?, broker })).min()
}

fn since(snapshot: &ClusterSnapshot, failures: &Failures<'_>) -> Option<Timestamp> {
    failures.iter().map(|(_, failure)| failure.duration_ms).max().filter(|ms| *ms > 0).map(|ms| snapshot.ago(ms))
}
