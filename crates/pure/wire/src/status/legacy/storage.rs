//! The configs for tiered storage and compaction. Each exists only while there is something to report.

use super::{
    DISK_FULL_MS, FAILURE, FAILURE_MS, UNCOMPACTED, UNREADABLE, UNTRACKED, escape, fields, first_lines, unless_empty,
};
use crate::{
    status::{RemoteStorageFailure, StorageStatus, UnreadableRecords, UntrackedSegments},
    types::{Offset, TopicPartition},
};

pub(super) fn format(status: &StorageStatus, name: &str) -> Vec<Option<String>> {
    let partition = |one: &TopicPartition| format!("{}\t{}", one.topic, one.partition);
    let untracked = |one: &UntrackedSegments| format!("{}\t{}", partition(&one.partition), one.count);
    let unreadable = |one: &UnreadableRecords| {
        format!("{}\t{}\t{}\t{}", partition(&one.partition), one.end, one.is_lost, escape(&one.reason))
    };
    match (name, &status.remote_failure) {
        (FAILURE, Some(failure)) => vec![Some(failure.reason.clone())],
        (FAILURE_MS, Some(failure)) => vec![Some(failure.duration_ms.to_string())],
        (DISK_FULL_MS, Some(failure)) => vec![failure.disk_full_in_ms.map(|ms| ms.to_string())],
        (UNREADABLE, Some(failure)) => vec![Some(first_lines(failure.unreadable.iter().map(unreadable)))],
        (UNTRACKED, _) => unless_empty(first_lines(status.untracked_segments.iter().map(untracked))),
        (UNCOMPACTED, _) => unless_empty(first_lines(status.uncompacted.items.iter().map(partition))),
        _ => Vec::new(),
    }
}

pub(super) fn parse(value: impl Fn(&'static str) -> Option<String>) -> StorageStatus {
    let millis = |name| value(name)?.parse::<u64>().ok();
    let remote_failure = value(FAILURE).map(|reason| RemoteStorageFailure {
        reason,
        duration_ms: millis(FAILURE_MS).unwrap_or(0),
        disk_full_in_ms: millis(DISK_FULL_MS),
        unreadable: parse_lines(value(UNREADABLE), |partition, rest| {
            let [end, is_lost, reason, ..] = *rest else { return None };
            let end = Offset(end.parse().ok()?);
            let (is_lost, reason) = (is_lost == "true", reason.to_owned());
            Some(UnreadableRecords { partition, end, is_lost, reason, discardable_from: None })
        }),
    });
    StorageStatus {
        remote_failure,
        untracked_segments: parse_lines(value(UNTRACKED), |partition, rest| {
            Some(UntrackedSegments { partition, count: rest.first()?.parse().ok()? })
        }),
        uncompacted: parse_lines(value(UNCOMPACTED), |partition, _| Some(partition)).into(),
    }
}

/// Parses lines that start with a topic and a partition index.
fn parse_lines<T>(value: Option<String>, parse: impl Fn(TopicPartition, &[&str]) -> Option<T>) -> Vec<T> {
    let line = |line: &str| match &fields(line)[..] {
        [topic, index, rest @ ..] => parse(TopicPartition::new(*topic, index.parse().ok()?), rest),
        _ => None,
    };
    value.unwrap_or_default().lines().filter_map(line).collect()
}
