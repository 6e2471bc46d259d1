//! Decides whether a replica may lose offsets, because a repair can get them elsewhere.
//!
//! A *source* of an offset has its batch intact and synced, or can show that compaction has removed it.

use std::ops::Range;

use protocol::types::Uuid;

use crate::{segments::overlap, world::World};

impl World {
    /// Those of these offsets that have no source but this host, and are still needed.
    pub(super) fn last_copies(&self, host: usize, log: usize, offsets: Range<i64>) -> Vec<i64> {
        let committed = &self.history.ledger.logs[log];
        let starts = self.lasting_hosts(log).into_iter().map(|host| self.replicas[log].hosts[host].checked_start);
        let expired = starts.min().filter(|_| committed.retention_ms.is_some() || committed.is_mirrored).unwrap_or(0);
        // A mirror may have started over at a lower offset since.
        let expired = expired.min(committed.trim_requested);
        let needed = offsets.start.max(committed.trim_acknowledged).max(expired)..offsets.end;
        self.without_source(host, log, needed, self.provided_by_store(log))
    }

    /// Whether a host may lose these offsets at the end of its log. They would be assigned again, so they need a source
    /// even if their records were deleted. If all replicas lose their ends, only an operator may elect one: the store
    /// cannot tell whether later records were acknowledged.
    pub(super) fn may_lose_end(&self, host: usize, log: usize, offsets: Range<i64>) -> bool {
        let store = if self.topic_of(log).is_replicated { Vec::new() } else { self.provided_by_store(log) };
        self.without_source(host, log, offsets, store).is_empty()
    }

    /// Those of these offsets that neither another host nor `sources` provide.
    fn without_source(&self, host: usize, log: usize, offsets: Range<i64>, mut sources: Vec<Range<i64>>) -> Vec<i64> {
        let committed = &self.history.ledger.logs[log];
        let others = self.lasting_hosts(log).into_iter().filter(|other| *other != host);
        sources.extend(others.flat_map(|other| self.provided_by_host(other, log)));
        let offsets = offsets.start..offsets.end.min(committed.end());
        let has_source = |offset: &i64| sources.iter().any(|source| source.contains(offset));
        offsets.filter(|offset| !committed.record(*offset).may_be_lost && !has_source(offset)).collect()
    }

    /// Whether a host may lose its replicas of all logs in the ledger. The `covered` topics have to survive that.
    pub(crate) fn may_lose_replicas(&mut self, host: usize, covered: &[Uuid]) -> bool {
        (0..self.replicas.len()).all(|log| {
            covered.contains(&self.topic_of(log).id)
                || self.refresh(host, log).is_none()
                || self.may_lose_replica(host, log)
        })
    }

    /// Whether a host may lose its whole replica.
    pub(super) fn may_lose_replica(&mut self, host: usize, log: usize) -> bool {
        let others = self.lasting_hosts(log).into_iter().filter(|other| *other != host).collect::<Vec<_>>();
        if others.is_empty() {
            return false;
        }
        for &other in &others {
            let replicas = &self.replicas[log].hosts;
            // Even without required records, some replica has to know where the log ends.
            let is_behind = || replicas[other].end() < replicas[host].end() || self.flaw(other, log).is_some();
            // Under a backup, its files may look complete although it cannot verify the last records.
            let is_open = || self.partition_on(other, log).is_some_and(|partition| partition.is_open());
            let may_be_unverified = || replicas[other].backup.is_some() && !is_open();
            let has_lost_end = replicas[other].has_lost_end && (is_behind() || may_be_unverified());
            self.replicas[log].hosts[other].has_lost_end = has_lost_end;
            if has_lost_end {
                return false;
            }
        }
        // Two replicas have each committed batch, and it cannot have been corrupted above their recovery points.
        let committed = &self.history.ledger.logs[log];
        let recovery_point =
            |other: &usize| self.replicas[log].hosts[*other].saved_recovery_point(&self.hosts[*other].disk, committed);
        let tail = others.iter().map(recovery_point).max().unwrap_or(0);
        let mut is_present = vec![false; committed.end() as usize];
        let segments = others.iter().flat_map(|other| self.replicas[log].hosts[*other].segments_and_replacements());
        segments.filter(|segment| segment.is_readable()).for_each(|segment| segment.mark_records(&mut is_present));
        self.last_copies(host, log, 0..committed.end())
            .iter()
            .all(|offset| *offset >= tail && is_present[*offset as usize])
    }

    /// Whether a replica has yet to compact as far as the others have. Only its segment list then tells its copy from a
    /// backup with deleted keys.
    pub(super) fn is_copying_compacted(&self, host: usize, log: usize) -> bool {
        let (committed, replicas) = (&self.history.ledger.logs[log], &self.replicas[log].hosts);
        let cleaned = |host: usize| replicas[host].saved_cleaner_offset(&self.hosts[host].disk, committed);
        committed.is_compacted
            && replicas[host].has_lost_end
            && (0..replicas.len()).any(|other| cleaned(other) > cleaned(host))
    }

    fn provided_by_host(&self, host: usize, log: usize) -> Vec<Range<i64>> {
        let replica = &self.replicas[log].hosts[host];
        if replica.is_being_replaced() {
            // After a power failure, the files that will count may have faults that the visible ones lack.
            return Vec::new();
        }
        let (disk, committed) = (&self.hosts[host].disk, &self.history.ledger.logs[log]);
        if replica.saved_cleaner_offset(disk, committed) < replica.cleaned_before_restore {
            // It has values whose tombstones the others have purged. If it loses those too, nothing shows which.
            return Vec::new();
        }
        if replica.lacks_checksums() && self.is_copying_compacted(host, log) {
            return Vec::new();
        }
        let recovery_point = replica.saved_recovery_point(disk, committed);
        let (mut provided, mut offset) = (Vec::new(), None);
        for (at, segment) in replica.segments.iter().enumerate().filter(|(_, segment)| segment.is_readable()) {
            // A backup may have brought back a segment that overlaps the next ones. The list decides which of them
            // counts there, and the node sets the other aside.
            if replica.segments[..at].iter().any(|earlier| earlier.end() > segment.base) {
                continue;
            }
            let limit = replica.segments.get(at + 1).map_or(recovery_point, |next| next.base.min(recovery_point));
            let unverifiable = replica.faults_of(segment).unverifiable(committed);
            let batches = segment.batches.iter().filter(|batch| !overlap(&batch.bytes, &unverifiable));
            // The offsets before a segment may have been in a file that was deleted.
            let mut end = (0, offset.filter(|_| !replica.was_corrupted).unwrap_or(segment.base));
            for batch in batches.filter(|it| it.is_intact() && it.offsets.end <= limit) {
                let gap = end.1..batch.offsets.start;
                let is_compacted = end.0 == batch.bytes.start && !replica.holes.iter().any(|hole| overlap(hole, &gap));
                provided.push(if is_compacted { gap.start } else { gap.end }..batch.offsets.end);
                end = (batch.bytes.end, batch.offsets.end);
            }
            offset = Some(end.1);
        }
        provided
    }

    fn provided_by_store(&self, log: usize) -> Vec<Range<i64>> {
        let (committed, copies) = (&self.history.ledger.logs[log], &self.replicas[log]);
        // The nodes may know only the corrupt one of two uploads.
        if copies.store.segments.iter().any(|segment| segment.first_flaw(committed).is_some()) {
            return Vec::new();
        }
        copies
            .store
            .intact()
            .map(|batch| batch.offsets.clone())
            .filter(|offsets| offsets.end <= copies.uploaded)
            .collect()
    }
}
