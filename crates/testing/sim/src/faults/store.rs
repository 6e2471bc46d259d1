//! What goes wrong with the remote store: see [`Store`](crate::store::Store).

use std::path::Path;

use storage::disk::Disk;

use super::{Death, World, cluster::DURATIONS_NS, pick};
use crate::{settings::ARCHIVE, store::Trouble, world::Event};

/// Longer than most runs.
const HOURS_NS: u64 = 3 * 3_600_000_000_000;

impl World {
    /// Something happens to the store, or between it and a host. Returns whether it was chosen.
    pub(super) fn store_fault(&mut self, host: usize) -> bool {
        let Some(store) = self.store.clone().filter(|_| self.faults.u8(..3) == 0) else { return false };
        self.history.the_store_failed = true;
        // A restore has nothing but the store, so it would lose those records.
        if !self.options.restores && self.faults.u8(..4) == 0 && store.corrupt_next_upload() {
            self.note(format_args!("the store corrupts the next upload"));
            self.count("times that the store corrupts an upload");
            return true;
        }
        let limit = if self.faults.u8(..5) == 0 { HOURS_NS } else { pick(&mut self.faults, &DURATIONS_NS) };
        let duration = self.faults.u64(..limit);
        match self.faults.u8(..8) {
            0 => {
                let one_in = pick(&mut self.faults, &[3, 20, 100]);
                self.note(format_args!("of {one_in} calls of the store, one fails"));
                self.count("times that the store fails now and then");
                store.suffer(Trouble::Flaky(one_in));
            }
            kind @ (1 | 5) => {
                self.note(format_args!("the store refuses everything"));
                self.count("times that the store refuses everything");
                store.suffer(Trouble::Refuses);
                if kind == 5 && self.options.full_disks {
                    // The store may be back before there is room.
                    let [_, _, limit, _] = DURATIONS_NS;
                    let for_ns = duration.min(limit) + self.faults.u64(..limit);
                    self.fill_disks(host..host + 1, for_ns);
                }
            }
            6 => {
                let mut dirs = store.partitions();
                dirs.retain(|_| self.faults.bool());
                self.note(format_args!("the store refuses the partitions {dirs:?}"));
                self.count("times that the store refuses some partitions");
                store.suffer(Trouble::RefusesPartitions(dirs));
            }
            2 => {
                let left = pick(&mut self.faults, &[0, 1_000, 20_000]);
                let (free, total) = store.disk.space(Path::new(ARCHIVE)).expect("a disk that runs");
                self.note(format_args!("the store is full but for {left} bytes"));
                self.count("times that the store is full");
                store.disk.set_capacity(total - free + left);
            }
            // Before the first copy, a node cannot know that the store should not be empty.
            3 if store.has_copies() => {
                let from = self.faults.u64(..30);
                let calls = from..pick(&mut self.faults, &[from + 1, from + 10, u64::MAX, u64::MAX]);
                self.note(format_args!("host {host}: the store is not mounted for the calls {calls:?}"));
                self.count("times that the store is not mounted");
                store.unmount(host, calls);
            }
            3 | 4 => {
                self.note(format_args!("the store loses its power"));
                self.count("power cuts of the store");
                store.lose_power();
            }
            _ => {
                let changes = self.faults.u64(..20);
                let death =
                    if self.faults.u8(..100) < self.weather.power_percent { Death::PowerCut } else { Death::Kill };
                self.note(format_args!("host {host}: {death:?} after {changes} changes of the store"));
                self.count("deaths in the middle of a change of the store");
                store.die_after(host, changes);
                self.hosts[host].dying = Some((death, u64::MAX));
                self.after(2_000_000_000, Event::Overdue { host, life: self.hosts[host].life });
            }
        }
        self.after(duration, Event::MendStore { fault: store.next_fault() });
        true
    }

    /// Counts what a node has done in the store. It is about to end.
    pub(super) fn count_copies(&mut self, host: usize) {
        let Some(node) = self.hosts[host].node.clone().filter(|_| self.options.tiers) else { return };
        let activity = &node.remote.activity;
        for (what, counter) in [
            ("copies of segments", &activity.copies),
            ("copies that failed", &activity.copy_errors),
            ("copies deleted", &activity.deletions),
            ("reads from copies", &activity.reads),
            ("reads from copies that failed", &activity.read_errors),
        ] {
            *self.happened.entry(what).or_default() += counter.get();
        }
    }

    /// What the last of so many faults has done to the store is over.
    pub(crate) fn end_store_fault(&mut self, fault: u64) {
        if self.store.as_ref().is_some_and(|store| store.faults() == fault) {
            self.mend_store();
        }
    }

    /// Nothing is wrong with the store any more. What callers that have died had begun has happened by now.
    pub(crate) fn mend_store(&mut self) {
        let Some(store) = &self.store else { return };
        store.suffer(Trouble::None);
        store.disk.set_capacity(u64::MAX);
        (0..self.hosts.len()).for_each(|host| store.unmount(host, 0..0));
        store.catch_up();
        self.note(format_args!("the store works"));
    }
}
