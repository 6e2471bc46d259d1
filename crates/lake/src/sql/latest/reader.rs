//! Reads the current entries of one thread's logs, from kept maps or in passes, and reports the events to the audit.

use client::{Cluster, consumer::ConsumeError};

use super::{
    Share,
    kept::Kept,
    map::{Entry, Hashes, Map},
    partition::{Coverage, Outcome, Partition, catch_up},
};
use crate::{
    rows::{change::Mode, decode::Decoder},
    sql::{SqlError, panics::ResetOnPanic, run::Log, scan::Source},
};

/// The entries of a partition, or of a share of its keys.
pub(super) struct Pass<'a> {
    pub(super) log: &'a Log,
    pub(super) entries: Vec<Entry>,
    pub(super) coverage: Coverage,
    pub(super) is_truncated: bool,
}

pub(super) struct Reader<'a> {
    cluster: &'a Cluster,
    source: &'a Source,
    share: &'a Share,
    /// Whether a table has rows that come before these logs.
    follows_table: bool,
    started_logs: usize,
    /// The keys of the current log that are left for further passes.
    remaining: Vec<Hashes>,
    /// The map of the last pass, unless it is kept. It accounts for the memory of that pass's entries.
    map: Option<Partition>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(cluster: &'a Cluster, source: &'a Source, share: &'a Share) -> Self {
        let follows_table = share.logs.iter().any(|log| super::follows_table(source, log));
        Self { cluster, source, share, follows_table, started_logs: 0, remaining: Vec::new(), map: None }
    }

    /// The caller must have passed all entries of the previous pass to [`Share::check_record`].
    pub(super) async fn next(&mut self, decoder: &mut Decoder) -> Result<Option<Pass<'a>>, SqlError> {
        self.map = None;
        if let Some(log) = self.share.logs[..self.started_logs].last() {
            match self.remaining.pop() {
                Some(hashes) => return self.read_pass(log, hashes, decoder).await.map(Some),
                // The table's rows come last, and the scan may end before them.
                None if self.share.has_append_table() => {}
                None => self.share.audit.set_checked(log.partition),
            }
        }
        let Some(log) = self.share.logs.get(self.started_logs) else { return Ok(None) };
        self.started_logs += 1;
        if let Some(kept) = self.source.run.user.engine.kept.as_ref().filter(|_| !self.follows_table)
            && let Some(pass) = self.read_kept(kept, log, decoder).await?
        {
            return Ok(Some(pass));
        }
        self.read_pass(log, Hashes::ALL, decoder).await.map(Some)
    }

    /// `None` if the topic is too large to keep.
    async fn read_kept(&self, kept: &Kept, log: &'a Log, decoder: &mut Decoder) -> Result<Option<Pass<'a>>, SqlError> {
        let source = self.source;
        let Some(partition) = kept.partition(source, log.partition) else { return Ok(None) };
        let mut partition = ResetOnPanic::new(partition.lock().await, Partition::clear);
        let reserve = |partition: &mut Partition| loop {
            if partition.account(source.run.user.engine.limits.map_bytes) {
                return true;
            }
            if !kept.evict(source) {
                return false;
            }
        };
        // Only a Fetch shows that this user may read what another has left in a map.
        let must_fetch = self.started_logs == 1;
        while must_fetch || partition.position.is_none_or(|position| position.offset != log.offsets.end) {
            let is_new = partition.position.is_none();
            partition.map.keeps_deletes = self.share.moved_keys.is_some();
            match catch_up((self.cluster, source, self.share), log, &mut partition, None, reserve, decoder).await {
                Ok(Outcome::Current) => break,
                Ok(Outcome::TooLarge) if is_new => {
                    partition.clear();
                    kept.give_up(source);
                    return Ok(None);
                }
                // A new map is smaller if compaction has removed tombstones.
                Ok(Outcome::TooLarge) => partition.clear(),
                Ok(Outcome::Outdated) | Err(SqlError::Read(ConsumeError::Truncated { .. })) if !is_new => {
                    partition.clear();
                }
                Ok(Outcome::Outdated) => unreachable!("a new map has missed nothing"),
                Err(error) => return Err(error),
            }
        }
        partition.map.drop_below(log.offsets.start.0);
        let pass = self.finish(log, &partition);
        if partition.is_provisional {
            partition.clear();
        }
        Ok(Some(pass))
    }

    /// Leaves the keys that do not fit in memory for further passes.
    async fn read_pass(&mut self, log: &'a Log, hashes: Hashes, decoder: &mut Decoder) -> Result<Pass<'a>, SqlError> {
        let Self { cluster, source, share, .. } = *self;
        let memory = source.run.user.engine.reservation("latest");
        let mut partition = Partition::new(Map::of(hashes, self.follows_table), memory, None);
        if share.mode == Mode::Debezium {
            partition.tracker = share.audit.tracker();
        }
        let reserve = |partition: &mut Partition| loop {
            if partition.account(share.bytes_max) {
                return true;
            }
            match partition.map.halve() {
                Some(other) => self.remaining.push(other),
                None => return false,
            }
        };
        let keys = share.keys.as_deref();
        let Outcome::Current = catch_up((cluster, source, share), log, &mut partition, keys, reserve, decoder).await?
        else {
            return Err(SqlError::Memory);
        };
        let pass = self.finish(log, &partition);
        self.map = Some(partition);
        Ok(pass)
    }

    fn finish(&self, log: &'a Log, partition: &Partition) -> Pass<'a> {
        let Partition { map, coverage, tracker, .. } = partition;
        let Share { audit, moved_keys, keys, mode, .. } = self.share;
        if *mode == Mode::Debezium {
            audit.merge(tracker, log.partition);
            let start = log.offsets.start.0.max(coverage.missed_until);
            if self.source.stored.is_none() && start > 0 && !map.is_truncated {
                audit.mark_incomplete(log.partition, start);
            }
            // Every pass sees all events, so the rest of the partition only matters if keys have to be compared.
            if moved_keys.is_none() && (self.remaining.is_empty() || tracker.key_check_start(log.partition).is_none()) {
                audit.set_checked(log.partition);
            }
        }
        Pass { log, entries: map.entries(keys.as_deref()), coverage: *coverage, is_truncated: map.is_truncated }
    }
}
