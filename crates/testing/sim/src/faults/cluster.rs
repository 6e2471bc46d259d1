//! What goes wrong between the hosts of a cluster, and to all of them at once.

use std::{ops::Range, path::Path};

use storage::{disk::Disk, space::RESERVE_FILE};

use super::{Balancing, Death, Operators, Outage, World, pick};
use crate::{wires::WIRE_NS, world::Event};

/// How long it takes: from less than anybody notices to longer than a broker's session.
pub(super) const DURATIONS_NS: [u64; 4] = [20_000_000, 1_000_000_000, 4_000_000_000, 20_000_000_000];

/// No batch that a coordinator writes for the simulator's clients is larger.
const COMMIT_BYTES_MAX: u64 = 1000;

impl World {
    /// Something happens that needs several hosts. Returns whether it was chosen.
    pub(super) fn cluster_fault(&mut self, host: usize) -> bool {
        if self.options.lost_disks {
            match self.faults.u8(..12) {
                0 if !self.stays_down() => {
                    self.end_all();
                    return true;
                }
                1 if self.hosts[host].can_be_backed_up() => self.back_up(host),
                2 | 3 if self.corrupt_other_voters(host) => return true,
                _ => {}
            }
        }
        let limit = pick(&mut self.faults, &DURATIONS_NS).min(self.options.outage_ns_max());
        let duration = self.faults.u64(..limit);
        let others = (0..self.hosts.len()).filter(|other| *other != host).collect::<Vec<_>>();
        let other = others[self.faults.usize(..others.len())];
        match self.faults.u8(..16) {
            0 => self.cut(host, other, duration),
            1 => {
                self.cut(host, other, duration);
                self.cut(other, host, duration);
            }
            2 => others.iter().for_each(|other| self.cut(host, *other, duration)),
            3 => {
                for other in others {
                    self.cut(host, other, duration);
                    self.cut(other, host, duration);
                }
            }
            4 => {
                self.note(format_args!("host {host} pauses"));
                self.count("paused processes");
                self.hosts[host].is_paused = true;
                self.after(duration, Event::Resume { host, life: self.hosts[host].life });
            }
            5 => {
                let death =
                    if self.faults.u8(..100) < self.weather.power_percent { Death::PowerCut } else { Death::Kill };
                self.count("deaths of all nodes at once");
                for host in 0..self.hosts.len() {
                    if self.hosts[host].node.is_some() {
                        self.die(host, death);
                    }
                }
            }
            6 if self.options.full_disks => {
                let hosts = if self.faults.bool() { 0..self.hosts.len() } else { host..host + 1 };
                self.fill_disks(hosts, duration);
            }
            7..10 if !self.options.restores && self.options.corruption.is_none() && self.options.racks.is_none() => {
                return self.operate(host);
            }
            _ => return false,
        }
        true
    }

    /// The hosts lose their power, and stay down for a while.
    pub(crate) fn black_out(&mut self, hosts: &[usize], for_ns: u64) {
        for &host in hosts {
            if self.hosts[host].node.is_some() {
                self.die(host, Death::PowerCut);
            }
            drop(self.take_events(|event| matches!(event, Event::Start { host: at } if *at == host)));
            self.after(WIRE_NS + for_ns, Event::Start { host });
        }
    }

    /// Something else takes all the room on the disks of some hosts, for a while.
    pub(super) fn fill_disks(&mut self, hosts: Range<usize>, for_ns: u64) {
        self.count(if hosts.len() > 1 { "times that all disks are full" } else { "times that a disk is full" });
        self.history.a_disk_was_full = true;
        for host in hosts.clone() {
            let left = pick(&mut self.faults, &[0, 1_000, 20_000]);
            let disk = &self.hosts[host].disk;
            let (free, total) = disk.space(Path::new("/")).expect("a disk that runs");
            disk.set_capacity(total - free + left);
            self.hosts[host].is_full = true;
            self.note(format_args!("host {host}: the disk is full but for {left} bytes"));
        }
        self.after(for_ns, Event::Room { hosts });
    }

    /// Notes when the only host has no byte left, and no reserve that it could give up.
    pub(crate) fn watch_reserves(&mut self) {
        let [host] = &self.hosts[..] else { return };
        let has_reserve = |dir: &String| host.disk.size(&Path::new(dir).join(RESERVE_FILE)).is_ok();
        self.history.a_reserve_ran_out |= host.is_full
            && host.disk.space(Path::new("/")).is_ok_and(|(free, _)| free < COMMIT_BYTES_MAX)
            && !host.config.log_dirs.iter().all(has_reserve);
    }

    /// There is room on a disk.
    pub(crate) fn make_room(&mut self, host: usize) {
        if std::mem::take(&mut self.hosts[host].is_full) {
            self.note(format_args!("host {host}: the disk has room again"));
            self.hosts[host].disk.set_capacity(u64::MAX);
        }
    }

    /// A node leaves the others before it stops, and asks every few milliseconds whether it may.
    pub(crate) fn leave(&mut self, host: usize) -> Result<(), String> {
        let now = self.hosts[host].now(self.time_ns);
        let Some(node) = self.hosts[host].node.clone() else { return Ok(()) };
        self.hosts[host].acts();
        if self.hosts[host].is_paused || !node.leave(now) {
            self.after(5_000_000, Event::Leave { host, life: self.hosts[host].life });
            return Ok(());
        }
        drop(node);
        match self.hosts[host].stop(self.time_ns) {
            Err(error) if !self.hosts[host].may_be_cut_short() => Err(format!("a clean stop failed: {error}")),
            _ => {
                self.die(host, Death::Stop);
                Ok(())
            }
        }
    }

    /// A process that was paused goes on where it was.
    pub(crate) fn resume(&mut self, host: usize) {
        if std::mem::take(&mut self.hosts[host].is_paused) {
            self.note(format_args!("host {host} goes on"));
            self.hosts[host].resumed_ns = self.time_ns;
            self.hosts[host].acts();
            for event in std::mem::take(&mut self.late) {
                match event {
                    Event::Work { host: at, .. } if at != host => self.late.push(event),
                    event => self.after(0, event),
                }
            }
        }
    }

    /// From now on nothing is wrong between hosts.
    pub(crate) fn end_faults(&mut self) -> Result<(), String> {
        (self.work, self.outage) = (Operators::default(), Outage::default());
        // Three replicas need three other brokers.
        let can_drain = self.nodes.len() > 3;
        self.balancing = if can_drain { Balancing::draining(self.nodes[0]) } else { Balancing::default() };
        self.mend_store();
        for host in 0..self.hosts.len() {
            self.resume(host);
            self.make_room(host);
            self.end_shortage(host);
        }
        while let Some(&(from, to)) = self.cuts.first() {
            self.mend(from, to)?;
        }
        Ok(())
    }
}
