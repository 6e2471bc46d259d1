//! What goes wrong, and where: broken connections, log directories that fail, and the three ways in which a node ends.
//!
//! A death takes a node at an event's end or, with [`FaultDisk::stop_after`], at any change of its disk, also while it
//! starts or stops. Answers under way at that moment arrive or do not. Then the node starts again on what is left, and
//! is [compared](crate::checks) with what the clients know.
//!
//! [`FaultDisk::stop_after`]: storage::disk::FaultDisk::stop_after

use protocol::{sorted::SortedMap, types::Offset};
use storage::disk::FaultRule;

use crate::{
    host::Death,
    settings::pick,
    wires::{End, WIRE_NS},
    world::{Event, World},
};

mod balancing;
mod cluster;
mod corrupt_metadata;
mod corruption;
mod losses;
mod lost_ends;
mod open_files;
mod operators;
mod store;

pub(crate) use corruption::SegmentFaults;
mod unclean_elections;

pub(crate) use balancing::Balancing;
pub(crate) use losses::{Backup, Outage};
pub(crate) use operators::Operators;

impl World {
    /// Something goes wrong.
    pub(crate) fn fault(&mut self) -> Result<(), String> {
        if self.work.needs_calm() {
            return Ok(());
        }
        if self.options.corruption.is_some() && self.faults.u8(..5) > 0 {
            if self.faults.u8(..8) == 0 {
                self.corrupt_running_metadata()
            } else {
                self.corrupt()
            }
            return Ok(());
        }
        let host = self.faults.usize(..self.hosts.len());
        if self.hosts[host].node.is_none() || self.hosts[host].dying.is_some() {
            return Ok(());
        }
        if self.open_files_fault(host) || self.may_restore_during_downtime()? {
            return Ok(());
        }
        if self.store_fault(host) || self.is_cluster() && (self.hosts[host].is_paused || self.cluster_fault(host)) {
            return Ok(());
        }
        if self.faults.u8(..3) == 0 {
            self.break_connection();
            return Ok(());
        }
        if self.faults.u8(..4) == 0 && self.fail_disk(host) {
            return Ok(());
        }
        let death = match self.faults.u8(..100) {
            roll if roll < self.weather.power_percent => Death::PowerCut,
            roll if roll % 5 == 0 => Death::Stop,
            _ => Death::Kill,
        };
        if self.faults.u8(..100) < self.weather.torn_percent {
            let limit = pick(&mut self.faults, &[1, 8, 40]);
            let changes = self.faults.u64(..=limit);
            self.note(format_args!("host {host}: {death:?} after {changes} changes of the disk"));
            let stop_at = self.hosts[host].disk.changes() + changes;
            self.hosts[host].disk.stop_after(changes);
            if death == Death::Stop {
                // It is stopped, and dies while it stops.
                let closed = self.hosts[host].stop(self.time_ns);
                self.note(format_args!("a stop that is cut short: {}", closed.is_ok()));
                self.die(host, Death::Kill);
                return Ok(());
            }
            self.hosts[host].dying = Some((death, stop_at));
            self.after(200_000_000, Event::Overdue { host, life: self.hosts[host].life });
            return Ok(());
        }
        if self.is_cluster() && death == Death::Stop {
            return self.leave(host);
        }
        if death == Death::Stop
            && let Err(error) = self.hosts[host].stop(self.time_ns)
            && !self.hosts[host].may_be_cut_short()
        {
            return Err(format!("a clean stop failed: {error}"));
        }
        self.die(host, death);
        Ok(())
    }

    /// One of several log directories fails, and stays so until the node starts again. Whether that can be.
    fn fail_disk(&mut self, host: usize) -> bool {
        let dirs = &self.hosts[host].config.log_dirs;
        // With corruption, no directory may go offline.
        let is_allowed = self.options.power_cuts && self.options.corruption.is_none();
        if dirs.len() == 1 || !is_allowed || self.hosts[host].a_disk_failed {
            return false;
        }
        let dir = dirs[self.faults.usize(1..dirs.len())].clone();
        let operation = pick(&mut self.faults, &[None, Some("sync"), Some("write")]);
        let skip = self.faults.u64(..10);
        self.count("log directories that fail");
        self.note(format_args!("{dir} fails to {}, after {skip} times", operation.unwrap_or("do anything")));
        self.hosts[host].disk.fail(FaultRule { operation, path_contains: Some(dir), skip, times: u64::MAX });
        self.set_a_disk_failed(host, true);
        true
    }

    fn set_a_disk_failed(&mut self, host: usize, failed: bool) {
        self.hosts[host].a_disk_failed = failed;
        self.history.a_disk_failed = self.hosts.iter().any(|host| host.a_disk_failed);
    }

    /// A connection breaks. What the client sent arrives or does not, what the node answers is lost.
    fn break_connection(&mut self) {
        let open = self.connections.iter().filter(|(_, connection)| connection.is_open);
        let open = open.map(|(id, connection)| (*id, connection.from)).collect::<Vec<_>>();
        if open.is_empty() {
            return;
        }
        let (id, to) = open[self.faults.usize(..open.len())];
        let arrives = self.faults.bool();
        self.count("broken connections");
        self.note(format_args!("#{id} breaks; what was sent {}", if arrives { "arrives" } else { "is lost" }));
        if matches!(to, End::Node { .. }) && arrives && self.faults.bool() {
            // Later than what is sent over the next connection, perhaps.
            return self.lose(id, to);
        }
        let frames = self.take_events(|event| matches!(event, Event::Request { connection, .. } if *connection == id));
        if let Some(connection) = self.connections.get_mut(&id) {
            (connection.is_open, connection.arriving) = (false, 0);
            for event in frames {
                if let (Event::Request { frame, .. }, true) = (event, arrives) {
                    connection.receive(frame);
                }
            }
        }
        self.after(0, Event::Lost { connection: id, to });
    }

    /// A node is gone, from one moment to the next.
    pub(crate) fn die(&mut self, host: usize, death: Death) {
        // A disk that failed is mounted again: what was in memory and could not be written is gone.
        let death = if self.hosts[host].a_disk_failed { Death::PowerCut } else { death };
        self.note(format_args!("host {host} dies: {death:?}"));
        self.deaths[death as usize] += 1;
        if self.options.lost_disks {
            self.remember_voters(host);
        }
        self.distrust(host, death);
        self.count_copies(host);
        self.hosts[host].die(death);
        self.checks.forget(host);
        self.forget_links(host);
        self.late.retain(|event| !matches!(event, Event::Work { host: at, .. } if *at == host));
        let connections = std::mem::take(&mut self.connections);
        let (cut, kept) = connections.into_iter().partition::<SortedMap<_, _>, _>(|(_, one)| one.host == host);
        self.connections = kept;
        drop(self.take_events(|event| match event {
            Event::Work { host: at, .. } | Event::Start { host: at } => *at == host,
            Event::Request { connection, .. } | Event::Look { connection } => cut.contains_key(connection),
            _ => false,
        }));
        // Each client still hears what was under way, or only a part of it.
        for (id, connection) in cut {
            if !connection.is_open {
                continue;
            }
            let under_way = |event: &Event| matches!(event, Event::Answer { connection, .. } if *connection == id);
            if self.network.bool() {
                drop(self.take_events(under_way));
            }
            if death == Death::PowerCut && matches!(connection.from, End::Node { .. }) {
                // Nobody says so before there is power again.
                continue;
            }
            let at = connection.last_arrival_ns.max(self.time_ns);
            self.at(at, Event::Lost { connection: id, to: connection.from });
        }
        let limits = [1_000_000, 100_000_000, if self.work.needs_calm() { 100_000_000 } else { 10_000_000_000 }];
        let limit = pick(&mut self.faults, &limits).min(self.options.outage_ns_max());
        let pause = WIRE_NS + self.faults.u64(..limit);
        self.after(pause, Event::Start { host });
    }

    /// A node starts on what is left; sometimes it dies again while it does.
    pub(crate) fn start(&mut self, host: usize) -> Result<(), String> {
        // At the end of a run the event may still be there.
        drop(self.take_events(|event| matches!(event, Event::Start { host: at } if *at == host)));
        if self.stays_down() {
            let pause = self.faults.u64(..1_000_000_000);
            self.after(pause, Event::Start { host });
            return Ok(());
        }
        self.set_a_disk_failed(host, false);
        let may_fail = !self.is_ending && !self.work.needs_calm();
        if may_fail && self.options.lost_disks {
            self.may_lose_disk(host);
            self.may_lose_log_ends(host);
            self.may_corrupt_metadata(host);
        }
        if may_fail && self.options.corruption.is_some() {
            self.corrupt_stopped(host);
        }
        if may_fail && self.faults.u8(..4) == 0 {
            let limit = pick(&mut self.faults, &[3, 20]);
            let changes = self.faults.u64(..=limit);
            let death = if self.faults.u8(..100) < self.weather.power_percent { Death::PowerCut } else { Death::Kill };
            self.note(format_args!("host {host}: a start that is cut short after {changes} changes"));
            let stop_at = self.hosts[host].disk.changes() + changes;
            self.hosts[host].disk.stop_after(changes);
            let started = self.hosts[host].start(self.time_ns);
            if self.hosts[host].disk.changes() < stop_at && !self.hosts[host].is_full {
                started?;
            }
            self.die(host, death);
            return Ok(());
        }
        if may_fail && self.faults.u8(..8) == 0 {
            self.fail_disk(host);
        }
        if let Err(error) = self.hosts[host].start(self.time_ns) {
            if !self.hosts[host].is_full {
                return Err(error);
            }
            self.note(format_args!("host {host}: {error}"));
            self.die(host, Death::Kill);
            return Ok(());
        }
        self.note(format_args!("host {host} starts"));
        if self.hosts[host].log_began_at > Offset::ZERO {
            self.count("starts with a metadata log that begins with a snapshot");
        }
        if self.is_cluster() {
            // It is compared once it is up.
            self.reset_links(host);
            return Ok(());
        }
        self.compare(host)
    }
}
