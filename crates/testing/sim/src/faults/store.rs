//! What goes wrong with the remote store: see [`Store`](crate::store::Store).

use std::path::Path;

use storage::disk::Disk;

use crate::{
    plan::{Death, StoreFault},
    random::pick,
    settings::ARCHIVE,
    store::Trouble,
    world::{Event, MS, World},
};

impl World {
    /// Something happens to the store, or between it and a host.
    pub(super) fn fail_store(&mut self, host: usize, fault: StoreFault, for_ns: u64) {
        let Some(store) = self.store.clone() else { return };
        self.history.the_store_failed = true;
        self.count("faults of the remote store");
        match fault {
            StoreFault::CorruptUpload => return store.corrupt_next_upload(),
            StoreFault::Flaky => store.suffer(Trouble::Flaky(pick(&mut self.faults, &[3, 20, 100]))),
            StoreFault::Unavailable => store.suffer(Trouble::Refuses),
            StoreFault::UnavailablePartitions => {
                let mut dirs = store.partitions();
                dirs.retain(|_| self.faults.bool());
                self.note(format_args!("the store refuses the partitions {dirs:?}"));
                store.suffer(Trouble::RefusesPartitions(dirs));
            }
            StoreFault::Full => {
                let (free, total) = store.disk.space(Path::new(ARCHIVE)).expect("a disk that runs");
                store.disk.set_capacity(total - free + pick(&mut self.faults, &[0, 1_000, 20_000]));
            }
            // Before the first copy, a node cannot know that the store should not be empty.
            StoreFault::Unmounted if !store.has_copies() => return,
            StoreFault::Unmounted => {
                let from = self.faults.u64(..30);
                let calls = from..pick(&mut self.faults, &[from + 1, from + 10, u64::MAX, u64::MAX]);
                self.note(format_args!("host {host}: the store is not mounted for the calls {calls:?}"));
                store.unmount(host, calls);
            }
            StoreFault::PowerCut => store.lose_power(),
            StoreFault::CrashDuringUpload if self.hosts[host].node.is_none() || self.hosts[host].dying.is_some() => {
                return;
            }
            StoreFault::CrashDuringUpload => {
                let death = if self.has_power_cuts && self.faults.bool() { Death::PowerCut } else { Death::Kill };
                store.die_after(host, self.faults.u64(..20));
                self.hosts[host].dying = Some((death, u64::MAX));
                self.after(2_000 * MS, Event::Overdue { host, life: self.hosts[host].life });
            }
        }
        self.after(for_ns, Event::MendStore { fault: store.next_fault() });
    }

    /// Counts what a node has done in the store. It is about to end.
    pub(crate) fn count_copies(&mut self, host: usize) {
        let Some(node) = self.hosts[host].node.clone() else { return };
        let activity = &node.remote.activity;
        for (what, counter) in [
            ("copies of segments", &activity.copies),
            ("copies that failed", &activity.copy_errors),
            ("copies deleted", &activity.deletions),
            ("reads from copies", &activity.reads),
            ("reads from copies that failed", &activity.read_errors),
        ] {
            self.count_many(what, counter.get());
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
