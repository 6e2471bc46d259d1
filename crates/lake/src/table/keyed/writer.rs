//! The steps that a keyed table adds to a sync.
//!
//! Files are merged between appends, not beside them: the deletes of a busy table would invalidate every merge. A
//! writer does not append again until no merge is due, so a second writer cannot starve the merges either.

use std::collections::BTreeMap;

use client::{Cluster, cluster::Topic};
use protocol::types::Offset;
use tools_common::{human::counted, table_problem::Cause};

use super::{Changes, Keyed, Retained, Verification, deleted_keys::Hidden, tombstones};
use crate::{
    drift::Tracker,
    rows::change::Mode,
    sql::{Log, high_watermarks, logs},
    table::{
        Offsets, Table, TableError,
        append::noticed,
        commit::{Base, Change},
        merge, now,
        sync::log,
        upkeep,
        writer::{STEPS_MAX, Writer},
    },
};

/// While more records are waiting, a file is rewritten only once half of it is deleted.
const BACKLOG_DELETED_ONE_IN: u64 = 2;

/// A file with this many rows is not merged just for being small, because it would also have to be indexed again.
const LARGE_ROWS: u64 = 500_000;

/// The ends of a topic that one round of a sync reads up to.
#[derive(Debug)]
pub(in crate::table) struct Round<'a> {
    pub(in crate::table) cluster: &'a Cluster,
    pub(in crate::table) topic: &'a Topic,
    /// A partition without a leader is missing.
    pub(in crate::table) logs: Vec<Log>,
    /// At a time before the ends were fetched. Only a keyed table of several partitions looks for hidden records.
    hidden: Hidden,
}

impl<'a> Round<'a> {
    pub(in crate::table) async fn start(
        cluster: &'a Cluster,
        topic: &'a Topic,
        mode: Mode,
    ) -> Result<Self, TableError> {
        let at = now();
        let led = topic.partitions.iter().filter(|it| it.leader.is_some()).map(|it| it.index).collect::<Vec<_>>();
        let keeps_deletes = mode.is_keyed() && topic.partitions.len() > 1;
        // Before the ends, so that only an open transaction puts one beyond its end.
        let watermarks =
            if keeps_deletes { high_watermarks(cluster, &topic.name, &led).await? } else { BTreeMap::new() };
        let logs = logs(cluster, &topic.name, &led).await?;
        let ends = logs.iter().filter_map(|log| {
            watermarks.get(&log.partition).filter(|end| **end > log.offsets.end).map(|end| (log.partition, end.0))
        });
        let hidden = Hidden { at, ends: ends.collect() };
        Ok(Self { cluster, topic, logs, hidden })
    }

    fn is_complete(&self, offsets: &Offsets) -> bool {
        self.logs.len() == self.topic.partitions.len()
            && self.logs.iter().all(|log| offsets.get(log.partition).offset >= log.offsets.end)
    }
}

fn mark_all_rows(offsets: &mut Offsets, cause: Cause) {
    for (partition, end) in offsets.ends() {
        offsets.drift.mark_rows(cause, noticed(partition, end));
    }
}

impl Keyed {
    /// The next merge, with its files written. `None` if none is due.
    pub(in crate::table) async fn merge(
        &self,
        base: Base<'_>,
        has_backlog: bool,
    ) -> Result<Option<Change>, TableError> {
        let now = now();
        upkeep::merge_with(base, self.resources.sizes, |files| {
            if has_backlog {
                return merge::rewrites(files, BACKLOG_DELETED_ONE_IN);
            }
            merge::plan_up_to(files, LARGE_ROWS, |file| upkeep::is_finished(base.table, file, now))
        })
        .await
    }
}

impl Writer {
    /// Completes a change that has the new rows, or discards it.
    pub(in crate::table) async fn add_deletes(
        &self,
        keyed: &mut Keyed,
        round: &Round<'_>,
        table: &Table,
        (changes, mut tracker): (Changes, Tracker),
        change: &mut Change,
    ) -> Result<(), TableError> {
        let offsets = change.offsets.as_mut().expect("an append has offsets");
        let (before, is_complete) = (Offsets::of(&table.metadata)?, round.is_complete(offsets));
        let progress = offsets.keyed.get_or_insert_default();
        if let Some((time, _)) = keyed.caught_up.as_ref().filter(|(_, synced)| *synced == before.all()) {
            progress.current_at = progress.current_at.max(*time);
        }
        progress.skipped += changes.skipped();
        if !changes.gaps.is_subset(&progress.unverified) || keyed.verification.is_some() && !changes.gaps.is_empty() {
            let (retention, failure) = tombstones::retention_ms(round.cluster, &round.topic.name).await;
            if let Some(why) = failure.filter(|_| !keyed.has_warned_of_configs) {
                let text =
                    format!("warning: cannot read the topic's delete.retention.ms, so one day is assumed: {why}");
                log(&self.name, &text);
                keyed.has_warned_of_configs = true;
            }
            if retention.is_some_and(|retention| now() - progress.current_at > retention) {
                progress.unverified.extend(&changes.gaps);
                if let Some(verification) = &mut keyed.verification {
                    verification.outdated.extend(&changes.gaps);
                }
            }
        }
        if is_complete {
            progress.current_at = round.hidden.at;
        }
        let partitions = round.topic.partitions.len();
        // A table is created with an offset for each partition, but resumed with none.
        let known = if before.generation() == 0 { before.partitions() } else { partitions };
        let has_grown = partitions > *progress.first_partition_count.get_or_insert(known);
        // A verification finds the rows that compaction has removed, but a tombstone removes none in other partitions.
        let is_unverifiable = has_grown && !progress.unverified.is_empty();
        let earlier = offsets.drift.clone();
        let conflicts = match keyed.apply(self.base(table), changes, &mut tracker, change).await {
            Ok(conflicts) => conflicts,
            Err(error) => {
                change.discard(table).await;
                return Err(error);
            }
        };
        for (partition, offset) in conflicts.reused_keys.0 {
            tracker.mark(Cause::KeyReused, noticed(partition, Offset(offset + 1)));
        }
        change.record(tracker, self.shared.mode);
        let offsets = change.offsets.as_mut().expect("an append has offsets");
        let causes = [
            (conflicts.has_duplicates, Cause::KeyInTwoPartitions),
            (conflicts.has_lost_deletes, Cause::UncheckedKeys),
            (is_unverifiable, Cause::MissedTombstones),
        ];
        if let Some((_, cause)) = causes.into_iter().find(|(applies, _)| *applies) {
            mark_all_rows(offsets, cause);
        }
        if is_complete {
            offsets.drift.caught_up(&earlier);
            let synced = offsets.all();
            let synced = |partition| synced.get(partition as usize).copied().unwrap_or(0);
            offsets.keyed.get_or_insert_default().deleted_keys.expire(&round.hidden, synced);
        }
        Ok(())
    }

    /// Merges files until no merge is due.
    pub(in crate::table) async fn compact(
        &self,
        keyed: &Keyed,
        topic: &Topic,
        table: &mut Table,
        has_backlog: bool,
    ) -> Result<(), TableError> {
        if !self.shared.has_upkeep {
            return Ok(());
        }
        for _ in 0..STEPS_MAX {
            let Some(change) = keyed.merge(self.base(table), has_backlog).await? else { return Ok(()) };
            if self.advance(topic, table, &change).await? {
                self.log_removal(&change);
            }
        }
        Err(TableError::Invalid("cannot merge files, because other writers keep changing the table".to_owned()))
    }

    /// Commits a change, or reloads the table if another change came first. Returns whether it has committed.
    async fn advance(&self, topic: &Topic, table: &mut Table, change: &Change) -> Result<bool, TableError> {
        let committed = self.commit(table, change).await?;
        let is_committed = committed.is_some();
        *table = match committed {
            Some(table) => table,
            None => self.load(topic).await?.ok_or(TableError::Gone)?,
        };
        table.check(topic).map(|()| is_committed)
    }

    /// Runs after the last append of a round.
    pub(in crate::table) async fn finish_round(
        &self,
        keyed: &mut Keyed,
        round: &Round<'_>,
        table: &mut Table,
    ) -> Result<(), TableError> {
        let offsets = Offsets::of(&table.metadata)?;
        keyed.caught_up = round.is_complete(&offsets).then(|| (round.hidden.at, offsets.all()));
        let verified = self.finish_verification(keyed, round.topic, table).await;
        let verified = verified.and(self.check_earlier_rows(keyed, round.topic, table).await);
        if keyed.maintained == table.metadata.current_snapshot_id() {
            return verified;
        }
        if let Some(change) = keyed.recheck(self.base(table)).await?
            && !self.advance(round.topic, table, &change).await?
        {
            // Another commit came first, so the next round checks again.
            return verified;
        }
        self.compact(keyed, round.topic, table, false).await?;
        if !self.shared.is_once {
            // Now rather than during the next commit, which would delay its records.
            keyed.index(table, &self.manifests.files(table).await?).await?;
        }
        keyed.maintained = table.metadata.current_snapshot_id();
        verified
    }

    /// Looks for keys in two partitions among the rows of an earlier release, once.
    async fn check_earlier_rows(&self, keyed: &mut Keyed, topic: &Topic, table: &mut Table) -> Result<(), TableError> {
        let mut offsets = Offsets::of(&table.metadata)?;
        let progress = offsets.keyed.get_or_insert_default();
        if progress.has_checked_keys || topic.partitions.len() == 1 {
            return Ok(());
        }
        progress.has_checked_keys = true;
        if keyed.has_duplicate_rows(self.base(table)).await? {
            mark_all_rows(&mut offsets, Cause::KeyInTwoPartitions);
        }
        self.advance(topic, table, &Change { offsets: Some(offsets), ..Change::default() }).await.map(drop)
    }

    /// Reads the partitions whose tombstones the writer may have missed, at most once in a round. Returns the ends that
    /// the table must reach before [`Self::finish_round`] can apply the deletes.
    pub(in crate::table) async fn start_verification(
        &self,
        keyed: &mut Keyed,
        round: &Round<'_>,
        offsets: &Offsets,
    ) -> Result<Vec<Log>, TableError> {
        let unverified = offsets.keyed.clone().unwrap_or_default().unverified;
        if unverified.is_empty() || keyed.verification.is_some() || !round.is_complete(offsets) {
            return Ok(Vec::new());
        }
        let partitions = counted(unverified.len() as i64, "partition");
        log(&self.name, &format!("compaction may have removed unread tombstones; reading {partitions} again"));
        let mut retained = BTreeMap::new();
        for log in round.logs.iter().filter(|log| unverified.contains(&log.partition)) {
            let read = Retained::read(round.cluster, round.topic, log, offsets, self.shared.sizes.batch).await?;
            retained.insert(log.partition, read);
        }
        let ends = logs(round.cluster, &round.topic.name, &Vec::from_iter(retained.keys().copied())).await?;
        keyed.verification = Some(Verification::new(retained, ends.clone()));
        Ok(ends)
    }

    /// Applies the deletes that the round's verification has found, if it has one.
    async fn finish_verification(&self, keyed: &mut Keyed, topic: &Topic, table: &mut Table) -> Result<(), TableError> {
        let Some(verification) = keyed.verification.take() else { return Ok(()) };
        let Some(change) = keyed.drop_compacted(self.base(table), &verification).await? else { return Ok(()) };
        if self.advance(topic, table, &change).await? {
            let deleted = counted(change.deleted_rows as i64, "row");
            log(&self.name, &format!("deleted {deleted} that compaction removed from the topic"));
        }
        Ok(())
    }
}
