//! The keys that a table has deleted recently, and how long it remembers them.
//!
//! Adding partitions moves keys, so a key's row and its delete can be in different partitions. A commit compares its
//! changes with all rows, and so notices that if the row comes first. But the delete comes first if a backlog takes
//! several commits, or if the row is delayed by an open transaction, an offline partition or a producer's retries. So
//! each commit stores the keys of its deletes in a [file](super::key_files), and later rows are compared with them.
//!
//! Pure: no IO, no clock, no randomness.

use serde::{Deserialize, Serialize};

use crate::drift::{Position, delete_time};

/// How long after a delete an older row may still reach the topic. It is the default of `delete.retention.ms`.
const RETENTION_MS: i64 = 86_400_000;

/// A file with this many keys is not merged again, because that would delay a commit.
const LARGE_ROWS: u64 = 2_000_000;

/// The deletes of one commit, as the columns of a key file.
#[derive(Debug, Default)]
pub(super) struct NewDeletes {
    pub(super) partitions: Vec<i32>,
    pub(super) timestamps: Vec<i64>,
    /// All keys back to back, and where each one ends.
    pub(super) keys: Vec<u8>,
    pub(super) key_ends: Vec<usize>,
}

impl NewDeletes {
    /// Debezium follows each delete event with a tombstone, so a repeated key is stored once. The first `confirmed`
    /// deletes stay unchanged.
    pub(super) fn push(&mut self, at: Position, key: &[u8], confirmed: usize) {
        let timestamp = delete_time(at.timestamp);
        let last_start = self.key_ends.iter().nth_back(1).copied().unwrap_or(0);
        if self.partitions[confirmed..].last() == Some(&at.partition)
            && self.keys[last_start..] == *key
            && let Some(last) = self.timestamps.last_mut()
        {
            *last = timestamp.max(*last);
            return;
        }
        self.partitions.push(at.partition);
        self.timestamps.push(timestamp);
        self.keys.extend_from_slice(key);
        self.key_ends.push(self.keys.len());
    }

    pub(super) fn len(&self) -> usize {
        self.key_ends.len()
    }

    pub(super) fn truncate(&mut self, count: usize) {
        self.partitions.truncate(count);
        self.timestamps.truncate(count);
        self.key_ends.truncate(count);
        self.keys.truncate(self.key_ends.last().copied().unwrap_or(0));
    }

    pub(super) fn bytes(&self) -> usize {
        self.keys.len() + self.len() * (size_of::<i32>() + size_of::<i64>() + size_of::<usize>())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyFile {
    pub(super) path: String,
    pub(super) size: u64,
    pub(super) rows: u64,
    /// That of its newest delete.
    pub(super) max_timestamp: i64,
    /// By the writer's clock, because producers can choose any timestamp.
    pub(super) written_at: i64,
}

impl KeyFile {
    pub(super) fn is_expired(&self, time: i64) -> bool {
        time.saturating_sub(self.written_at) > RETENTION_MS
    }
}

/// The records that open transactions were hiding at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hidden {
    pub(super) at: i64,
    /// The affected partitions, and their high watermarks.
    pub(super) ends: Vec<(i32, i64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::table) struct DeletedKeys {
    /// The newest is last. Every snapshot lists them, so they are merged to keep the list short.
    pub(super) files: Vec<KeyFile>,
    /// From an earlier round, because a topic may never be without an open transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    awaited: Option<Hidden>,
}

impl DeletedKeys {
    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(in crate::table) fn paths(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|file| file.path.as_str())
    }

    /// The files that may have the delete of a row with this timestamp.
    pub(super) fn since(&self, timestamp: i64) -> impl Iterator<Item = &KeyFile> {
        self.files.iter().filter(move |file| file.max_timestamp >= timestamp)
    }

    /// Removes the files that should be merged with this many new deletes. A file is only merged with at least half as
    /// many keys, so each key is rewritten a logarithmic number of times.
    pub(super) fn take_mergeable(&mut self, mut rows: u64, now: i64) -> Vec<KeyFile> {
        let mut merged = Vec::new();
        while let Some(file) =
            self.files.pop_if(|it| it.rows <= 2 * rows && it.rows < LARGE_ROWS && !it.is_expired(now))
        {
            rows += file.rows;
            merged.push(file);
        }
        merged
    }

    /// Forgets the deletes that no unsynced row can be older than. Apart from `hidden`, the table has all records that
    /// the topic had at that time. `synced` returns its offset in a partition.
    pub(super) fn expire(&mut self, hidden: &Hidden, synced: impl Fn(i32) -> i64) {
        let is_synced = |hidden: &&Hidden| hidden.ends.iter().all(|(partition, end)| synced(*partition) >= *end);
        let current_at = [hidden].into_iter().chain(&self.awaited).find(is_synced).map(|synced| synced.at);
        if let Some(time) = current_at {
            self.files.retain(|file| !file.is_expired(time));
            self.awaited = None;
        }
        self.awaited = self.awaited.take().or_else(|| (!is_synced(&hidden)).then(|| hidden.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_expires_only_once_the_records_that_were_hidden_a_day_later_are_synced() {
        let file = KeyFile { path: String::new(), size: 0, rows: 1, max_timestamp: 0, written_at: 0 };
        let mut keys = DeletedKeys { files: vec![file], awaited: None };
        // The time in days, the synced offset, and the high watermark. A transaction is always open.
        for (day, synced, end, files) in [(0, 0, 5, 1), (9, 0, 6, 1), (10, 5, 8, 1), (11, 7, 9, 1), (12, 8, 10, 0)] {
            keys.expire(&Hidden { at: day * RETENTION_MS, ends: vec![(0, end)] }, |_| synced);
            assert_eq!(keys.files.len(), files, "on day {day}");
        }
    }

    #[test]
    fn a_day_of_deletes_stays_in_a_few_files_that_are_rarely_rewritten() {
        const COMMIT_MS: i64 = 60_000;
        let rates: [fn(u64) -> u64; 4] = [|_| 1, |_| 10_000, |commit| 15_000 - commit, |commit| commit * 7919 % 97 + 1];
        for rate in rates {
            let (mut keys, mut totals, mut written) = (DeletedKeys::default(), vec![0], 0);
            for commit in 0..10 * RETENTION_MS / COMMIT_MS {
                let (now, new) = (commit * COMMIT_MS, rate(commit as u64));
                let rows = new + keys.take_mergeable(new, now).iter().map(|file| file.rows).sum::<u64>();
                keys.files.push(KeyFile { path: String::new(), size: 0, rows, max_timestamp: now, written_at: now });
                keys.expire(&Hidden { at: now, ends: Vec::new() }, |_| 0);
                totals.push(totals[commit as usize] + new);
                written += rows;

                let last_days = |days: i64| {
                    let first = (commit - days * RETENTION_MS / COMMIT_MS).max(0);
                    totals[commit as usize + 1] - totals[first as usize]
                };
                assert!((last_days(1)..=last_days(4)).contains(&keys.files.iter().map(|file| file.rows).sum()));
                assert!(keys.files.len() <= 16, "{keys:?}");
            }
            assert!(written <= 10 * totals.last().unwrap());
        }
    }
}
