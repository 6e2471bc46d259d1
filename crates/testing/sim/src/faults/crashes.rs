//! Nodes that pause, stop, die and start again.
//!
//! A node dies at the end of an event or, with [`FaultDisk::stop_after`], at any write to its disk, also while it
//! starts or stops. Responses in flight may or may not arrive. After its next start, it is [compared](crate::checks)
//! with what the clients know.
//!
//! [`FaultDisk::stop_after`]: storage::disk::FaultDisk::stop_after

use broker::node::CloseError;
use protocol::{sorted::SortedMap, types::Offset};

use crate::{
    host::Host,
    outcome::{Check, Checked, Violation},
    plan::{Death, RESTART},
    wires::{End, WIRE_NS},
    world::{Event, MS, World},
};

/// The longest downtime of a node, unless a fault says otherwise.
const DOWNTIME_NS: u64 = 100 * MS;

/// A node that is to die during a write dies after this time, even if it has written nothing.
const WRITE_TIMEOUT_NS: u64 = 200 * MS;

impl World {
    pub(super) fn crash(
        &mut self,
        hosts: &[usize],
        death: Death,
        after_writes: Option<u64>,
        down_ns: u64,
    ) -> Result<(), Violation> {
        for &host in hosts {
            let one = &mut self.hosts[host];
            if one.node.is_none() {
                one.crash_during_start = after_writes.map(|writes| (death.max(Death::Kill), writes));
                continue;
            }
            if one.dying.is_some() {
                continue;
            }
            one.downtime_ns = Some(if hosts.len() > 1 { self.faults.u64(..=down_ns) } else { down_ns });
            match (death, after_writes) {
                (Death::Stop, Some(writes)) => {
                    one.disk.stop_after(writes);
                    drop(self.stop(host));
                    self.die(host, Death::Kill);
                }
                (_, Some(writes)) => {
                    one.dying = Some((death, one.disk.changes() + writes));
                    one.disk.stop_after(writes);
                    let life = one.life;
                    self.after(WRITE_TIMEOUT_NS, Event::Overdue { host, life });
                }
                // A controlled shutdown needs other nodes that keep running.
                (Death::Stop, None) if hosts.len() < self.hosts.len() => self.leave(host)?,
                (_, None) => self.end(host, death)?,
            }
        }
        Ok(())
    }

    /// Ends a node at once.
    pub(crate) fn end(&mut self, host: usize, death: Death) -> Result<(), Violation> {
        if death == Death::Stop
            && let Err(error) = self.stop(host)
            && !self.hosts[host].may_be_cut_short()
        {
            return Err(Check::Node.fails(format_args!("host {host}: a clean stop failed: {error}")));
        }
        self.die(host, death);
        Ok(())
    }

    fn stop(&mut self, host: usize) -> Result<(), CloseError> {
        if self.is_cluster() {
            self.remember_voters(host);
        }
        self.follow_last_retention(host);
        self.hosts[host].stop(self.time_ns)
    }

    /// A controlled shutdown: the node stops once the controller has moved its partitions.
    pub(crate) fn leave(&mut self, host: usize) -> Result<(), Violation> {
        let one = &mut self.hosts[host];
        one.acts();
        let now = one.now(self.time_ns);
        match one.node.as_ref().map(|node| !one.is_paused && node.leave(now)) {
            Some(true) => return self.end(host, Death::Stop),
            Some(false) => self.after(10 * MS, Event::Leave { host, life: self.hosts[host].life }),
            None => {}
        }
        Ok(())
    }

    pub(crate) fn is_leaving(&self, host: usize) -> bool {
        let current = self.hosts[host].life;
        self.expects(|event| matches!(event, Event::Leave { host: at, life } if (*at, *life) == (host, current)))
    }

    /// The hosts lose their power, and stay down for a while.
    pub(crate) fn black_out(&mut self, hosts: &[usize], for_ns: u64) {
        for &host in hosts {
            if self.hosts[host].node.is_some() {
                self.die(host, Death::PowerCut);
            }
            self.schedule_start(host, for_ns);
        }
    }

    /// Lets a host recover soon from whatever has happened to it.
    pub(super) fn bring_back(&mut self, host: usize) {
        let one = &mut self.hosts[host];
        (one.downtime_ns, one.crash_during_start) = (None, None);
        match one.dying {
            _ if one.node.is_none() => {
                let downtime_ns = one.rng.u64(..DOWNTIME_NS);
                self.schedule_start(host, downtime_ns);
            }
            Some((death, _)) => self.die(host, death),
            None if one.a_disk_failed => self.die(host, Death::PowerCut),
            None => {}
        }
    }

    fn schedule_start(&mut self, host: usize, after_ns: u64) {
        self.cancel_start(host);
        self.after(WIRE_NS + after_ns, Event::Start { host });
    }

    fn cancel_start(&mut self, host: usize) {
        drop(self.take_events(|event| matches!(event, Event::Start { host: at } if *at == host)));
    }

    /// A node is gone, from one moment to the next.
    pub(crate) fn die(&mut self, host: usize, death: Death) {
        // A failed disk is mounted again, which loses whatever could not be written.
        let death = if self.hosts[host].a_disk_failed { Death::PowerCut } else { death };
        self.note(format_args!("host {host} dies: {death:?}"));
        self.count(match death {
            Death::Stop => "clean stops",
            Death::Kill => "kills",
            Death::PowerCut => "power cuts",
        });
        if self.is_cluster() {
            self.remember_voters(host);
        }
        self.distrust(host, death);
        self.count_copies(host);
        self.follow_last_retention(host);
        self.hosts[host].die(death);
        if death == Death::PowerCut && self.is_cluster() {
            let Host { disk, config, .. } = &self.hosts[host];
            let mut names = config.log_dirs.iter().flat_map(|root| disk.names(root.as_ref()));
            let is_in_ledger = |name: &str| self.history.ledger.logs.iter().any(|log| name.starts_with(&log.dir_name));
            self.history.a_deletion_was_cut_short |= names.any(|name| name.ends_with("-delete") && is_in_ledger(&name));
        }
        self.checks.forget(host);
        self.forget_links(host);
        self.late.retain(|event| !matches!(event, Event::Work { host: at, .. } if *at == host));
        let connections = std::mem::take(&mut self.connections);
        let (cut, kept) = connections.into_iter().partition::<SortedMap<_, _>, _>(|(_, one)| one.host == host);
        self.connections = kept;
        drop(self.take_events(|event| match event {
            Event::Work { host: at, .. } => *at == host,
            Event::Request { connection, .. } | Event::Look { connection } => cut.contains_key(connection),
            _ => false,
        }));
        for (id, connection) in cut.into_iter().filter(|(_, connection)| connection.is_open) {
            if self.hosts[host].rng.bool() {
                drop(self.take_events(|event| matches!(event, Event::Answer { connection, .. } if *connection == id)));
            }
            // A host without power resets no connection.
            if death != Death::PowerCut || !matches!(connection.from, End::Node { .. }) {
                let at = connection.last_arrival_ns.max(self.time_ns);
                self.at(at, Event::Lost { connection: id, to: connection.from });
            }
        }
        let one = &mut self.hosts[host];
        let downtime_ns = one.downtime_ns.take().unwrap_or_else(|| one.rng.u64(..DOWNTIME_NS));
        self.schedule_start(host, downtime_ns);
    }

    /// Starts a node on what is left, after the faults that wait for that.
    pub(crate) fn start(&mut self, host: usize) -> Result<(), Violation> {
        if self.stays_down() {
            let delay_ns = self.hosts[host].rng.u64(..1000 * MS);
            self.schedule_start(host, delay_ns);
            return Ok(());
        }
        self.set_a_disk_failed(host, false);
        self.hosts[host].is_starting = true;
        self.trigger(host, RESTART)?;
        self.cancel_start(host);
        let one = &mut self.hosts[host];
        one.is_starting = false;
        let crash = one.crash_during_start.take().map(|(death, writes)| {
            one.disk.stop_after(writes);
            (death, one.disk.changes() + writes)
        });
        let started = one.start(self.time_ns);
        let is_cut_short = one.is_full || crash.is_some_and(|(_, stop_at)| one.disk.changes() >= stop_at);
        match (started, crash) {
            (Err(error), _) if !is_cut_short => return Err(Check::Node.fails(format_args!("host {host}: {error}"))),
            (Ok(()), None) => {}
            (started, crash) => {
                self.note(format_args!("host {host}: the start is cut short: {started:?}"));
                self.die(host, crash.map_or(Death::Kill, |(death, _)| death));
                return Ok(());
            }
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
        self.compare_metadata(host, true).or_fail(Check::Metadata)?;
        self.compare_logs(host).or_fail(Check::Durability)
    }

    pub(super) fn pause(&mut self, host: usize, for_ns: u64) {
        let one = &mut self.hosts[host];
        if one.node.is_some() && !std::mem::replace(&mut one.is_paused, true) {
            self.count("paused processes");
            self.history.a_node_was_paused = true;
            self.after(for_ns, Event::Resume { host, life: self.hosts[host].life });
        }
    }

    pub(crate) fn resume(&mut self, host: usize) {
        if std::mem::take(&mut self.hosts[host].is_paused) {
            self.note(format_args!("host {host} resumes"));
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
}
