//! Follows the log of each leader, and checks every record that it commits or removes.

use metadata::mirror::TopicState;
use protocol::types::LeaderEpoch;

use super::{Entry, Kind, Ledger, Record, Stored};
use crate::mirrors::{Cleanup, Side, other};

/// A leader, and the bounds of its log.
#[derive(Clone, Copy, Debug)]
pub(in crate::mirrors) struct Term {
    pub(in crate::mirrors) side: Side,
    pub(in crate::mirrors) partition: usize,
    pub(in crate::mirrors) host: usize,
    /// The leader epoch, and the life of the host.
    pub(in crate::mirrors) id: (LeaderEpoch, u64),
    pub(in crate::mirrors) start: i64,
    pub(in crate::mirrors) high_watermark: i64,
    pub(in crate::mirrors) end: i64,
}

/// The committed part of a leader's log.
#[derive(Clone, Debug, Default)]
pub(in crate::mirrors) struct Log {
    term: Option<(LeaderEpoch, u64)>,
    pub(in crate::mirrors) start: i64,
    pub(in crate::mirrors) end: i64,
    /// Entries of the tree with the leader epochs of their batches, including those below `start`.
    pub(super) entries: Vec<(usize, LeaderEpoch)>,
}

impl Ledger {
    /// The ID of the newest term, if `host` is its leader.
    pub(in crate::mirrors) fn newest_term_of(
        &self,
        side: Side,
        partition: usize,
        host: usize,
    ) -> Option<(LeaderEpoch, u64)> {
        let replicas = &self.partitions[partition].sides[side];
        replicas.current.term.filter(|term| replicas.logs.get(&host).is_some_and(|log| log.term == Some(*term)))
    }

    /// The offset from which [`update`](Self::update) needs the leader's records; `None` if nothing has changed.
    pub(in crate::mirrors) fn wanted_from(&self, term: Term) -> Option<i64> {
        match self.partitions[term.partition].sides[term.side].logs.get(&term.host) {
            Some(log) if log.term == Some(term.id) && log.start == term.start && log.end <= term.end => {
                (term.high_watermark > log.end).then_some(log.end)
            }
            _ => Some(term.start),
        }
    }

    /// `stored` has the leader's records from the offset `from` on, committed or not.
    pub(in crate::mirrors) fn update(&mut self, term: Term, from: i64, stored: &[Stored]) -> Result<(), String> {
        let replicas = &mut self.partitions[term.partition].sides[term.side];
        replicas.is_unreadable = false;
        let is_newest = replicas.current.term.is_none_or(|(epoch, _)| epoch <= term.id.0);
        let known = replicas.logs.remove(&term.host).filter(|log| log.term == Some(term.id));
        let mut log = known.unwrap_or_else(|| replicas.current.clone());
        if from == term.start {
            self.move_start(term, &log)?;
            self.find_removed(term, &mut log, stored, is_newest)?;
        }
        (log.term, log.start) = (Some(term.id), term.start);
        for &(record, epoch) in stored {
            if (log.end.max(term.start)..term.high_watermark).contains(&record.offset) {
                let entry = self.commit(term, &log, record)?;
                log.entries.push((entry, epoch));
            }
        }
        log.end = log.end.max(term.high_watermark);
        let replicas = &mut self.partitions[term.partition].sides[term.side];
        if is_newest {
            replicas.current = log.clone();
        }
        replicas.logs.insert(term.host, log);
        Ok(())
    }

    fn may_truncate(&self, term: Term, (entry, epoch): (usize, LeaderEpoch)) -> bool {
        let partition = &self.partitions[term.partition];
        let offset = partition.entries[entry].record.offset;
        let mut truncations = partition.sides[term.side].truncations.iter();
        self.scenario.may_lose(term.side)
            || truncations.any(|truncation| truncation.offset.0 <= offset && epoch < truncation.leader_epoch)
    }

    /// Checks that the log start offset has a reason, and that following the source's deletes no stranded record.
    fn move_start(&mut self, term: Term, log: &Log) -> Result<(), String> {
        let Term { side, start, .. } = term;
        let state = self.partitions[term.partition].sides[side].state;
        let is_mirroring = matches!(state, Some(TopicState::Mirroring | TopicState::Paused));
        if self.scenario.cleanup == Cleanup::Retention && !is_mirroring {
            self.allow_deletion(side, term.partition, start);
        }
        let partition = &self.partitions[term.partition];
        let (own_start, at_source) = (partition.sides[side].own_start, partition.sides[other(side)].max_start);
        if start > own_start.max(at_source) {
            return Err(format!("the log starts at {start}, and the other cluster's only at {at_source}"));
        }
        for &(entry, epoch) in &log.entries {
            let Entry { record, is_committed_in, .. } = partition.entries[entry];
            let is_deleted = (log.start.max(own_start)..start).contains(&record.offset);
            let is_stranded = !is_committed_in[other(side)] && matches!(record.kind, Kind::Data(_));
            if is_deleted && is_stranded && !self.may_truncate(term, (entry, epoch)) {
                return Err(format!("the log start {start} deletes {record:?}, which the other cluster never had"));
            }
        }
        let max_start = &mut self.partitions[term.partition].sides[side].max_start;
        *max_start = start.max(*max_start);
        Ok(())
    }

    /// Cuts `log` where the leader's records stop matching it. A deposed leader may lack anything.
    fn find_removed(&self, term: Term, log: &mut Log, stored: &[Stored], is_newest: bool) -> Result<(), String> {
        let record_of = |entry: usize| self.partitions[term.partition].entries[entry].record;
        let is_removed = |record: Record| match stored.binary_search_by_key(&record.offset, |(one, _)| one.offset) {
            Ok(index) => stored[index].0 != record,
            Err(_) => record.offset >= term.end || record.offset >= term.start && !self.may_be_compacted(record),
        };
        log.end = log.end.min(term.end);
        let Some(first) = log.entries.iter().position(|(entry, _)| is_removed(record_of(*entry))) else {
            return Ok(());
        };
        log.end = log.end.min(record_of(log.entries[first].0).offset);
        // Records below the previous log start were deleted already.
        let start = log.start;
        let mut removed = log.entries.drain(first..).filter(|(entry, _)| record_of(*entry).offset >= start);
        match removed.find(|removed| is_newest && !self.may_truncate(term, *removed)) {
            Some((entry, _)) => Err(format!("{:?} was committed, and is gone", record_of(entry))),
            None => Ok(()),
        }
    }

    /// Finds or creates the entry for the next committed record of `log`.
    fn commit(&mut self, term: Term, log: &Log, record: Record) -> Result<usize, String> {
        let partition = &self.partitions[term.partition];
        let offset_of = |entry: usize| partition.entries[entry].record.offset;
        let last = log.entries.last().map(|(entry, _)| *entry);
        let previous = last.filter(|last| offset_of(*last) >= term.start);
        let follows = |entry: &usize| {
            let before = partition.history(partition.entries[*entry].parent);
            let mut before = before.take_while(|entry| offset_of(*entry) >= term.start);
            let is_kept = |entry: usize| !self.may_be_compacted(partition.entries[entry].record);
            before.find(|entry| Some(*entry) == previous || is_kept(*entry)) == previous
        };
        let same = partition.by_offset.get(&record.offset).into_iter().flatten().copied();
        let same: Vec<_> = same.filter(|entry| partition.entries[*entry].record == record).collect();
        let is_stopped = matches!(partition.sides[term.side].state, None | Some(TopicState::Stopped));
        // Both clusters may abort a transaction in the same millisecond, which can give them equal markers.
        let may_be_own = is_stopped && matches!(record.kind, Kind::Abort { .. });
        if let Some(entry) = same.iter().copied().find(follows) {
            let is_copied = !may_be_own && !partition.entries[entry].is_committed_in[term.side];
            if is_stopped && is_copied && !self.scenario.may_lose(term.side) {
                return Err(format!("{record:?} is copied after the stop"));
            }
            self.partitions[term.partition].entries[entry].is_committed_in[term.side] = true;
            return Ok(entry);
        }
        let is_foreign = match record.kind {
            Kind::Data(value) => self.values[value].side != term.side,
            _ => !may_be_own && same.iter().any(|entry| !partition.entries[*entry].is_committed_in[term.side]),
        };
        if is_foreign && same.is_empty() {
            return Err(format!("{record:?} was never committed in the source"));
        }
        if is_foreign {
            let previous = previous.map(|entry| partition.entries[entry].record);
            return Err(format!("the log mixes two histories: {record:?} does not follow {previous:?}"));
        }
        self.check_own_write(term, log, record)?;
        // The records just before this one may have been compacted away before they were copied.
        let at_source = partition.sides[other(term.side)].current.entries.iter().map(|(entry, _)| *entry);
        let at_source = at_source.take_while(|entry| offset_of(*entry) < record.offset).last();
        // Without compaction, a gap within the log is an own record that was discarded before its commit.
        let may_skip = previous.is_none() || self.scenario.cleanup == Cleanup::Compaction;
        let continues = previous.is_none() && last.is_none_or(|last| offset_of(last) + 1 < record.offset)
            || may_skip && partition.history(at_source).any(|entry| Some(entry) == last);
        let parent = at_source.filter(|_| continues).or(last);
        let partition = &mut self.partitions[term.partition];
        partition.by_offset.entry(record.offset).or_default().push(partition.entries.len());
        partition.entries.push(Entry { record, parent, is_committed_in: [0, 1].map(|side| side == term.side) });
        Ok(partition.entries.len() - 1)
    }

    /// Checks a record that was not copied.
    fn check_own_write(&self, term: Term, log: &Log, record: Record) -> Result<(), String> {
        let is_data = matches!(record.kind, Kind::Data(_));
        let replicas = &self.partitions[term.partition].sides[term.side];
        let is_mirroring = matches!(replicas.state, Some(TopicState::Mirroring | TopicState::Paused));
        // An unclean leader commits whatever it had appended long ago.
        let may_be_late = replicas.may_commit_late || self.scenario.may_lose(term.side);
        if (is_mirroring || is_data && replicas.is_fenced) && !may_be_late {
            return Err(format!("{record:?} is written to a read-only topic"));
        }
        // A producer reset ends deduplication.
        let before = log.entries.iter().rev().map(|(entry, _)| self.partitions[term.partition].entries[*entry].record);
        let mut before = before.take_while(|before| before.kind != Kind::ProducerReset);
        match before.find(|before| is_data && before.kind == record.kind) {
            Some(first) => Err(format!("{record:?} is a duplicate of offset {}", first.offset)),
            None => Ok(()),
        }
    }
}
