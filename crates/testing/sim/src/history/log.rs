//! What is known about a partition's log.

use protocol::{sorted::SortedMap, types::LeaderEpoch};

use super::Records;
use crate::wires::WIRE_NS;

/// What a record must survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kept {
    /// A crash of the process.
    Memory,
    /// A crash, and a power cut.
    Disk,
}

/// The contents of a log at one moment.
#[derive(Debug)]
pub(crate) struct Seen {
    /// The first offset.
    pub(crate) start: i64,
    /// The first offset on the disk. Records before it are only in the remote store.
    pub(crate) local_start: i64,
    /// The offset after the last record.
    pub(crate) end: i64,
    pub(crate) high_watermark: i64,
    /// Offsets and values of the records on the disk, in ascending order.
    pub(crate) records: Vec<(i64, u64)>,
}

/// A record that a client has seen, or knows to be written.
#[derive(Clone, Copy, Debug)]
struct Known {
    value: u64,
    kept: Kept,
}

/// What a host's disk had in sync, and what may have destroyed it since.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    /// The disk had all records below this offset.
    end: i64,
    /// Whether the host has lost its power since.
    lost_power: bool,
    /// The log's losses when this was taken for a backup.
    losses: u32,
}

/// What is known about a log.
#[derive(Debug, Default)]
pub(crate) struct PartitionLog {
    by_offset: SortedMap<i64, Known>,
    by_value: SortedMap<u64, i64>,
    /// The highest offset known to be committed.
    pub(crate) high_watermark: i64,
    /// The highest acknowledged deletion: all records below this offset are gone.
    pub(crate) start_acked: i64,
    /// The highest requested deletion: no record from this offset on may be deleted.
    pub(crate) start_tried: i64,
    /// How many times records were lost in an allowed way: in a power cut, in a `process-crash` topic.
    pub(crate) losses: u32,
    /// Whether a leader may have resumed after its remote segments. Their producer snapshots have only the last batch
    /// of each producer, so retries of earlier ones are written again, as in Apache Kafka.
    pub(crate) may_have_duplicates: bool,
    /// Whether a leader has had another disk, and may have loaded such a snapshot, or has discarded a retried batch.
    pub(crate) may_forget_batches: bool,
    /// Where the log ended when each leader took over.
    pub(crate) takeovers: Vec<(LeaderEpoch, i64)>,
    /// By host: what its disk must still have.
    held: SortedMap<usize, Held>,
    /// Until when clients may get responses from a leader that an unclean election has replaced.
    forked_until_ns: Option<u64>,
}

impl PartitionLog {
    /// Notes that `value` is at `offset`.
    ///
    /// # Errors
    /// That contradicts what is known.
    pub(crate) fn learn(&mut self, offset: i64, value: u64, kept: Kept, is_ordered: bool) -> Result<(), String> {
        if self.is_forked() {
            return Ok(());
        }
        if let Some(known) = self.by_offset.get_mut(&offset) {
            if known.value != value {
                return Err(format!("value {value:#x}, where {:#x} was before", known.value));
            }
            known.kept = kept.max(known.kept);
            return Ok(());
        }
        if let Some(other) = self.by_value.get(&value).filter(|_| !self.may_have_duplicates) {
            return Err(format!("value {value:#x}, which is at offset {other} too: a duplicate"));
        }
        if is_ordered && !self.may_have_duplicates {
            let before = self.by_value.range(..value).next_back().filter(|(other, _)| *other >> 32 == value >> 32);
            let after = self.by_value.range(value..).next().filter(|(other, _)| *other >> 32 == value >> 32);
            if before.is_some_and(|(_, &at)| at > offset) || after.is_some_and(|(_, &at)| at < offset) {
                return Err(format!("value {value:#x} is out of order: {before:x?} before, {after:x?} behind it"));
            }
        }
        self.by_offset.insert(offset, Known { value, kept });
        self.by_value.insert(value, offset);
        Ok(())
    }

    /// Whether two leaders commit different records at the same offsets. Clients then learn nothing reliable.
    pub(crate) fn is_forked(&self) -> bool {
        self.forked_until_ns.is_some()
    }

    /// A fork lasts until the last responses of the replaced leader have arrived.
    pub(crate) fn track_fork(&mut self, now_ns: u64, has_replaced_leader: bool) {
        // A client that changes from one leader to the other finds records missing.
        self.losses += u32::from(self.is_forked() || has_replaced_leader);
        self.forked_until_ns = match has_replaced_leader {
            true => Some(u64::MAX),
            false => self.forked_until_ns.filter(|until_ns| *until_ns >= now_ns).min(Some(now_ns + WIRE_NS)),
        };
    }

    /// Allows the loss of the records that only other hosts had in sync.
    pub(crate) fn excuse_all_but(&mut self, host: usize) {
        self.held.retain(|other, _| *other == host);
    }

    pub(crate) fn value_at(&self, offset: i64) -> Option<u64> {
        self.by_offset.get(&offset).map(|known| known.value)
    }

    /// Checks the log after a restart, and forgets records that were lost in an allowed way.
    ///
    /// # Errors
    /// The first record that must not have been lost, or another contradiction.
    pub(crate) fn compare(&mut self, seen: &Seen, power: bool, is_power_loss: bool) -> Result<(), String> {
        let Seen { start, local_start, end, high_watermark, records } = seen;
        let offsets = records.iter().map(|(offset, _)| *offset);
        if !offsets.eq(*local_start..*end) {
            return Err(format!("the log says {local_start}..{end} and holds {records:x?}"));
        }
        // An unacknowledged deletion may or may not have happened.
        if *start < self.start_acked || *start > self.start_tried.max(self.start_acked) {
            let (acked, tried) = (self.start_acked, self.start_tried);
            return Err(format!(
                "the log starts at {start}; deletion up to {acked} was acknowledged, {tried} asked for"
            ));
        }
        let may_lose = power && !is_power_loss;
        if high_watermark < &self.high_watermark && !may_lose {
            return Err(format!("the high watermark fell from {} to {high_watermark}", self.high_watermark));
        }
        let lost = self.by_offset.split_off(end);
        if let Some((offset, known)) = lost.iter().find(|(_, known)| !power || known.kept == Kept::Disk) {
            return Err(format!("a lost write: value {:#x} at {offset} is gone, the log ends at {end}", known.value));
        }
        for known in lost.values() {
            self.by_value.remove(&known.value);
        }
        if self.high_watermark > *end || !lost.is_empty() {
            self.losses += 1;
        }
        self.high_watermark = self.high_watermark.min(*end);
        Ok(())
    }

    /// The known records that are missing in the log of a new leader.
    ///
    /// # Errors
    /// The log begins too late.
    pub(crate) fn missing(&self, seen: &Seen) -> Result<Vec<(i64, u64)>, String> {
        let Seen { start, local_start, records, .. } = seen;
        if *start > self.start_tried.max(self.start_acked) {
            return Err(format!("the log starts at {start}; deletion up to {} was asked for", self.start_tried));
        }
        let there = records.iter().copied().collect::<SortedMap<_, _>>();
        // Before that, the records are in the remote store, which is read in the end.
        let known = self.by_offset.range(start.max(local_start)..).map(|(offset, known)| (*offset, known.value));
        Ok(known.filter(|(offset, value)| there.get(offset) != Some(value)).collect())
    }

    /// Forgets the remote records that an earlier new leader has written. After an unclean election, the remote
    /// segments of `seen` may have those that they had replaced.
    pub(crate) fn doubt_remote_records(&mut self, seen: &Seen) {
        let fork = self.takeovers.iter().skip(1).map(|(_, end)| *end).min();
        if let Some(fork) = fork.filter(|fork| *fork < seen.local_start) {
            let known = self.by_offset.range(fork..seen.local_start).map(|(offset, known)| (*offset, known.value));
            self.forget(&known.collect::<Vec<_>>(), seen.end);
        }
    }

    /// Forgets records that were lost in an allowed way. The log now ends at `end`.
    fn forget(&mut self, lost: &[(i64, u64)], end: i64) {
        for (offset, value) in lost {
            self.by_offset.remove(offset);
            self.by_value.remove(value);
        }
        if !lost.is_empty() || self.high_watermark > end {
            self.losses += 1;
            self.high_watermark = lost.first().map_or(end, |(offset, _)| *offset).min(end);
        }
    }

    /// Notes that the replica on a host is in sync, and has all records below `end`, which are committed.
    pub(crate) fn is_held(&mut self, host: usize, end: i64) {
        let held = self.held.entry(host).or_insert(Held { end, lost_power: false, losses: self.losses });
        *held = Held { end: held.end.max(end), lost_power: false, ..*held };
    }

    /// What a host's disk must still have.
    #[must_use]
    pub(crate) fn held(&self, host: usize) -> Option<Held> {
        self.held.get(&host).map(|held| Held { losses: self.losses, ..*held })
    }

    /// Notes that a host has a different disk now, which had `held` in sync.
    pub(crate) fn set_held(&mut self, host: usize, held: Option<Held>) {
        // After a loss, other records may have taken the offsets that a backup has.
        match held.filter(|held| held.losses == self.losses) {
            Some(held) => drop(self.held.insert(host, held)),
            None => drop(self.held.remove(&host)),
        }
    }

    /// Notes that a host has lost its power.
    pub(crate) fn lost_power(&mut self, host: usize) {
        self.held.get_mut(&host).into_iter().for_each(|held| held.lost_power = true);
    }

    /// Checks the log of a new leader on `host`, and forgets records that were lost in an allowed way. These are
    /// records that no disk has any more: each disk that had them in sync was lost or reset, or lost them in a power
    /// cut, in a `process-crash` topic.
    ///
    /// # Arguments
    /// - `elsewhere`: the records on the disks of other hosts.
    ///
    /// # Errors
    /// A record that must not have been lost.
    pub(crate) fn succeed(
        &mut self,
        host: usize,
        seen: &Seen,
        is_power_loss: bool,
        elsewhere: &Records,
    ) -> Result<(), String> {
        let lost = self.missing(seen)?;
        for (offset, value) in &lost {
            let had = self.held.iter().filter(|(_, held)| held.end > *offset);
            for (other, held) in had {
                let has_it = elsewhere.get(other).is_some_and(|records| records.get(offset) == Some(value));
                let why = match () {
                    () if has_it => "still has it",
                    () if is_power_loss => "had it in sync, and nothing may take it from there",
                    () if !held.lost_power => "had it in sync, and has not lost its power since",
                    () => continue,
                };
                let end = seen.end;
                return Err(format!(
                    "a lost write: host {host} leads without {value:#x} at {offset}, its log ends at {end}; host {other} {why}"
                ));
            }
        }
        self.forget(&lost, seen.end);
        // Later offsets will hold new records, which these disks never had.
        let end = lost.first().map_or(seen.end, |(offset, _)| *offset);
        self.held.values_mut().for_each(|held| held.end = held.end.min(end));
        Ok(())
    }

    /// Whether a reader at `offset` may get OFFSET_OUT_OF_RANGE.
    #[must_use]
    pub(crate) fn may_be_out_of_range(&self, offset: i64) -> bool {
        offset < self.start_tried || offset > self.high_watermark || self.is_forked()
    }
}
