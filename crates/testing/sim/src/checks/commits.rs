//! Keeps the [ledger](crate::history::Ledger) up to date. The nodes say how much is committed, and their disks what.

use std::ops::Range;

use metadata::mirror::Truncation;
use metadata::topic_name::{REMOTE_LOG_METADATA, SHARE_GROUP_STATE};
use protocol::{
    records::RecordBatch,
    types::{LeaderEpoch, Offset},
};
use replica_manager::Partition;

use crate::{history::CommittedLog, segments::Replica, world::World};

impl World {
    /// Adds what an open replica has committed, trimmed or truncated since the last call.
    pub(super) fn follow(&mut self, host: usize, log: usize, partition: &Partition) -> Result<(), String> {
        let (committed, epoch) = (&mut self.history.ledger.logs[log], partition.leader_epoch());
        let previous_epoch = committed.leader_epochs.insert(self.nodes[host], epoch);
        let leads = partition.check_leader(LeaderEpoch::NONE).is_ok();
        if leads && committed.last_leader_epoch < Some(epoch) {
            (committed.last_leader_epoch, committed.last_leader) = (Some(epoch), host);
            self.follow_election(host, log, partition)?;
        } else if leads && committed.last_leader_epoch == Some(epoch) && committed.last_leader != host {
            return Err(format!("host {} also leads in epoch {epoch}", committed.last_leader));
        }
        self.follow_truncation(log, partition);
        let committed = &self.history.ledger.logs[log];
        // After a clean election, the replaced leader can only commit records that its successor has.
        let is_clean = !committed.allows_unclean_elections && !committed.is_being_truncated();
        let may_commit = if leads {
            is_clean || committed.last_leader_epoch == Some(epoch)
        } else {
            // One step can apply a smaller ISR, which commits records, and then the next leader.
            let has_resigned = previous_epoch == committed.last_leader_epoch && previous_epoch < Some(epoch);
            has_resigned && committed.last_leader == host && !committed.is_being_truncated()
        };
        if !committed.may_be_truncated() || may_commit {
            self.follow_commits(host, log, partition)?;
        }
        let committed = &mut self.history.ledger.logs[log];
        // The log of a replaced leader may start beyond the end to which an operator has since truncated a mirror.
        let is_replaced = committed.is_mirrored && committed.last_leader_epoch > Some(epoch);
        // A mirror's skip to the start of its source is lost if no follower repeats it.
        let is_unconfirmed = is_replaced || committed.is_mirrored && partition.log_start() > partition.high_watermark();
        // The leaders of these trim their logs without a request. `mirrors::ledger` checks that of a mirror.
        if leads && (committed.is_mirrored || [REMOTE_LOG_METADATA, SHARE_GROUP_STATE].contains(&&*committed.name)) {
            committed.start_at(partition.log_start().0.min(if is_unconfirmed { committed.end() } else { i64::MAX }));
        } else if committed.is_size_limited {
            // Each replica applies `retention.bytes` to its own segments.
            committed.start_at(partition.log_start().0.min(committed.end()));
        }
        Ok(())
    }

    /// Adds what `retention.bytes` has deleted in the step in which a node dies.
    pub(crate) fn follow_last_retention(&mut self, host: usize) {
        for log in 0..self.replicas.len() {
            let Some(partition) = self.partition_on(host, log).filter(|partition| partition.is_open()) else {
                continue;
            };
            let committed = &mut self.history.ledger.logs[log];
            if committed.is_size_limited {
                committed.start_at(partition.log_start().0.min(committed.end()));
            }
        }
    }

    /// Takes back what the winner of an unclean election lacks.
    fn follow_election(&mut self, host: usize, log: usize, leader: &Partition) -> Result<(), String> {
        let (committed, replica) = (&self.history.ledger.logs[log], &self.replicas[log].hosts[host]);
        if !committed.allows_unclean_elections {
            return Ok(());
        }
        let (epochs, end) = (leader.tiering_view().epochs, leader.log_end().0);
        let is_lost = |offset: &i64| {
            let (epoch, known) = (epoch_at(&epochs, *offset), committed.record(*offset));
            *offset >= end || epoch.is_some_and(|epoch| epoch != known.batch.epoch) && !known.may_be_lost
        };
        let Some(offset) = (0..committed.end()).find(is_lost) else { return Ok(()) };
        if offset < replica.in_sync_to && !replica.was_corrupted && !replica.has_lost_end {
            return Err(format!("it leads without offset {offset}, which it had in sync"));
        }
        self.truncate(log, offset, "committed records lost in unclean elections");
        Ok(())
    }

    fn truncate(&mut self, log: usize, offset: i64, what: &'static str) {
        self.history.ledger.logs[log].truncate(offset);
        self.replicas[log].truncate(offset);
        self.note(format_args!("{what}, from offset {offset} on"));
        self.count(what);
    }

    /// Takes back what an operator has allowed a mirror to truncate, once its leader has done so.
    fn follow_truncation(&mut self, log: usize, partition: &Partition) {
        let (committed, end) = (&self.history.ledger.logs[log], partition.log_end().0);
        let Some(truncation) = allowed_truncation(partition).filter(|it| it.offset.0 < committed.end()) else { return };
        let allowed = truncation.offset.0;
        // It may not serve yet, as it waits for the remote log metadata.
        let leads = partition.is_leader() && Some(partition.leader_epoch()) >= committed.last_leader_epoch;
        let batch = &committed.record(allowed).batch;
        // A leader that is stopping the mirror appends to its log in the same step.
        let epochs = partition.tiering_view().epochs;
        let is_cut = |offset: &i64| (batch.offsets.start..=allowed).contains(offset);
        let new_epoch = epochs.last().filter(|(epoch, _)| *epoch > batch.epoch && batch.epoch != LeaderEpoch::NONE);
        let cut = Some(end).filter(is_cut).or(new_epoch.map(|(_, start)| start.0).filter(is_cut));
        // A crash may have interrupted the truncation.
        let is_partial = |end: &i64| {
            (allowed..committed.end()).contains(end) && committed.record(*end).batch.epoch < truncation.leader_epoch
        };
        if let Some(cut) = cut.or(Some(end).filter(is_partial)).filter(|_| leads) {
            self.truncate(log, cut, "committed records truncated for a mirror");
        }
    }

    /// The truncation that a mirror's leader may have begun when a full disk closed its log. The ledger follows it only
    /// once the log is open again.
    pub(super) fn interrupted_truncation(&self, log: usize) -> Option<Truncation> {
        let committed = &self.history.ledger.logs[log];
        let leader = committed.is_mirrored.then(|| self.partition_on(committed.last_leader, log)).flatten();
        leader.filter(|leader| !leader.is_open()).as_deref().and_then(allowed_truncation)
    }

    /// Adds the batches below a replica's high watermark.
    fn follow_commits(&mut self, host: usize, log: usize, partition: &Partition) -> Result<(), String> {
        let (high_watermark, copies) = (partition.high_watermark().0, &self.replicas[log]);
        let replicas = &copies.hosts;
        loop {
            let committed = &mut self.history.ledger.logs[log];
            if committed.end() >= high_watermark {
                return Ok(());
            }
            // If its directory was deleted, a follower has the same batch: an epoch has one leader.
            let in_same_epoch = |batch: &RecordBatch<'_>| batch.partition_leader_epoch == partition.leader_epoch();
            let found = next_batch(&replicas[host], committed)
                .or_else(|| replicas.iter().filter_map(|other| next_batch(other, committed)).find(in_same_epoch))
                .or_else(|| next_remote_batch(&copies.store, committed, partition));
            // The broker may have rejected the discard, and then it still has a hole there or has lost more files.
            let is_gap = || {
                let mut batches = replicas[host].segments.iter().flat_map(|segment| &segment.batches);
                batches.any(|batch| batch.offsets.end > committed.end())
                    && !partition.damage().iter().any(|hole| hole.offsets.contains(&Offset(committed.end())))
            };
            if found.as_ref().is_none_or(|batch| batch.record_count == 0) && is_gap() && committed.skip_abandoned() {
                continue;
            }
            let Some(batch) = found.filter(|batch| batch.next_offset().0 <= high_watermark) else { return Ok(()) };
            committed.commit(&batch)?;
            let (topic, index) = (committed.topic, committed.partition);
            if self.history.lanes.iter().any(|lane| lane.topic == topic) {
                // This finds duplicates, which a replica writes if corruption has made it forget a producer.
                for record in batch.records(batch.body()).flatten() {
                    self.history.was_read(topic, index, record.offset.0, record.value.unwrap_or_default());
                }
            }
        }
    }
}

fn allowed_truncation(partition: &Partition) -> Option<Truncation> {
    partition.config().topic.mirror.as_ref()?.truncations.get(&partition.index()).copied()
}

/// The batch of a replica that continues a log.
fn next_batch<'a>(replica: &'a Replica, log: &CommittedLog) -> Option<RecordBatch<'a>> {
    // Newest first, because the corrupt base offset of an older batch may be the same.
    let segments = replica.segments.iter().rev();
    let batches = segments.flat_map(|segment| segment.batches.iter().rev().map(move |batch| (segment, batch)));
    let end = log.end();
    // The source of a mirror may start inside a batch, or have compacted the next ones.
    let starts_inside = log.is_mirrored && log.trim_requested == end;
    let continues = |offsets: &Range<i64>| offsets.start == end || starts_inside && offsets.contains(&end);
    if let Some((segment, batch)) = batches.clone().find(|(_, batch)| continues(&batch.offsets)) {
        return Some(segment.parse(batch));
    }
    let candidates = batches.take_while(|(_, batch)| log.is_mirrored && log.is_compacted && batch.offsets.start > end);
    candidates.map(|(segment, batch)| segment.parse(batch)).filter(|batch| !log.has_batch(batch.crc)).last()
}

/// The remote batch that continues a log in the history of `partition`. An unclean election can bring back records that
/// an earlier one took from the ledger, and their leader may have deleted its local segments by then.
fn next_remote_batch<'a>(store: &'a Replica, log: &CommittedLog, partition: &Partition) -> Option<RecordBatch<'a>> {
    if !log.allows_unclean_elections || log.end() >= partition.earliest_local_offset().0.0 {
        return None;
    }
    let epoch = epoch_at(&partition.tiering_view().epochs, log.end())?;
    let mut batches = store.segments.iter().flat_map(|segment| segment.batches.iter().map(|it| segment.parse(it)));
    batches.find(|batch| (batch.base_offset.0, batch.partition_leader_epoch) == (log.end(), epoch))
}

fn epoch_at(epochs: &[(LeaderEpoch, Offset)], offset: i64) -> Option<LeaderEpoch> {
    epochs.iter().rfind(|(_, start)| start.0 <= offset).map(|(epoch, _)| *epoch)
}
