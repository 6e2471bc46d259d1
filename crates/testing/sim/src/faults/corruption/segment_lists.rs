//! Deletes, corrupts and outdates `milena.segments`, and deletes segments with it.
//!
//! The list has the only checksums of base offsets and indexes. Nothing can reveal corruption there without it, so a
//! replica never suffers both.

use std::{ops::Range, path::Path};

use super::draw_small_harm;
use crate::{plan::Harm, segments::Segment, world::World};

pub(super) const LIST: &str = "milena.segments";

impl World {
    pub(super) fn corrupt_segment_list(&mut self, host: usize, log: usize, dir: &Path) {
        let (disk, is_running) = (self.hosts[host].disk.clone(), self.hosts[host].node.is_some());
        let files = disk.view(dir).unwrap_or_default();
        let Some(list) = files.iter().find(|file| &*file.name == LIST && !file.content.is_empty()) else { return };
        let Some(deleted) = self.draw_deleted_segments(host, log) else { return };
        if self.is_copying_compacted(host, log) && !self.may_lose_replica(host, log) {
            return;
        }
        let replica = &self.replicas[log].hosts[host];
        let loses_hints = replica.has_corrupt_hints || !is_running && self.faults.bool();
        if loses_hints && is_running {
            return;
        }
        let outdated = replica.backup.iter().flatten().find(|file| &*file.name == LIST).cloned();
        let outdated = outdated.filter(|_| !is_running && self.faults.bool() && self.may_lose_replica(host, log));

        let replica = &mut self.replicas[log].hosts[host];
        let inodes: Vec<_> = replica.segments.iter().map(|segment| segment.file.inode).collect();
        replica.unlisted.extend(&inodes);
        for inode in &inodes {
            // Nothing records where a segment ends if the next one is deleted too.
            let faults = replica.faults.entry(*inode).or_default();
            (faults.has_lost_index, faults.has_lost_end) = (true, true);
        }
        for file in &files {
            let is_hint = file.name.ends_with("index") || &*file.name == "leader-epoch-checkpoint";
            let base = file.name.get(..20).and_then(|digits| digits.parse::<i64>().ok());
            if loses_hints && is_hint || base.is_some_and(|base| deleted.contains(&base)) {
                disk.delete(&dir.join(&*file.name));
            }
        }
        let what = if let Some(outdated) = outdated {
            // The node cannot tell this from a backup of the whole directory.
            replica.has_lost_end = true;
            inodes.into_iter().for_each(|inode| replica.faults.entry(inode).or_default().is_outdated = true);
            disk.copy_into(dir, &[outdated]);
            "outdated segment lists"
        } else if self.faults.bool() {
            disk.delete(&dir.join(LIST));
            "segment lists deleted"
        } else {
            let harm = draw_small_harm(&mut self.faults, &list.content);
            self.harm(host, &dir.join(LIST), &harm);
            "corrupt segment lists"
        };
        let detail = format!("{}, with the offsets {deleted:?}, indexes and epochs: {loses_hints}", dir.display());
        self.note_corruption(host, log, what, format_args!("{detail}"));
    }

    /// The offsets of some consecutive segments, often the oldest. `None` if the replica must keep its list.
    fn draw_deleted_segments(&mut self, host: usize, log: usize) -> Option<Range<i64>> {
        let (may_corrupt, committed) = (self.may_corrupt(host, log, Harm::SegmentList), &self.history.ledger.logs[log]);
        let replica = &self.replicas[log].hosts[host];
        let segments = &replica.segments;
        // Nothing else tells the only replica of a compacted log that a deleted segment is no gap of compaction.
        let is_lost = |offset| committed.record(offset).may_be_lost && !committed.may_be_skipped(offset);
        let hides_loss =
            committed.is_compacted && !self.topic_of(log).is_replicated && (0..committed.end()).any(is_lost);
        if hides_loss || segments.iter().any(|segment| replica.faults_of(segment).is_harmed()) {
            return None;
        }
        let recovery_point = replica.saved_recovery_point(&self.hosts[host].disk, committed);
        let is_settled = |pair: &&[Segment]| pair[1].base < recovery_point && pair[0].batches.iter().all(&may_corrupt);
        let end = self.faults.usize(..=segments.windows(2).take_while(is_settled).count());
        let start = if self.faults.bool() { 0 } else { self.faults.usize(..=end) };
        let deleted = segments.get(start)?.base..segments[end].base;
        // The gaps that compaction has left between segments become holes too.
        let gaps = segments
            .windows(2)
            .map(|pair| pair[0].batches.last().map_or(pair[0].base, |last| last.offsets.end)..pair[1].base);
        gaps.chain([deleted.clone()]).all(|offsets| self.last_copies(host, log, offsets).is_empty()).then_some(deleted)
    }
}
