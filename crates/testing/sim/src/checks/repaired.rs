//! What must be true of the logs in the ledger at the end of a run: every replica has all required records and no
//! corrupt byte, reports no fault, and gives a consumer exactly what was committed.

use std::sync::Arc;

use protocol::{
    messages::{fetch::FetchRequest, list_offsets::ListOffsetsRequest},
    types::LeaderEpoch,
};

use crate::{
    clients::verifier::{FETCH, LIST_OFFSETS, Lookup, Read},
    host::Host,
    outcome::{Check, Checked, Violation},
    world::{World, requests::answer},
};

/// How long a repaired replica may return nothing: a follower learns the high watermark with its next fetch.
const STALL_NS: u64 = 20_000_000_000;

/// How many timestamps are looked up in each log.
const LOOKUPS: usize = 4;

impl World {
    /// Why the cluster is not repaired yet, if it is not.
    pub(crate) fn unrepaired(&mut self) -> Option<String> {
        for log in 0..self.replicas.len() {
            self.replicas[log].compare(&self.history.ledger.logs[log]);
            for host in self.assigned_hosts(log) {
                let holes = &self.replicas[log].hosts[host].holes;
                let reported = (!holes.is_empty()).then(|| format!("it reports the holes {holes:?}"));
                let flaw = reported.or_else(|| self.flaw(host, log)).or_else(|| self.stale_index(host, log));
                if let Some(flaw) = flaw.or_else(|| self.overdue_record(host, log)) {
                    return Some(format!("host {host}, {}: {flaw}", self.history.ledger.logs[log].dir_name));
                }
            }
        }
        self.hosts.iter().enumerate().find_map(|(i, host)| {
            let fault = host.node.as_ref()?.replicas.log_check().faults.items.first()?.clone();
            Some(format!("host {i} reports {fault:?}"))
        })
    }

    /// What is wrong with the segments of a replica.
    pub(crate) fn flaw(&self, host: usize, log: usize) -> Option<String> {
        let (committed, copies) = (&self.history.ledger.logs[log], &self.replicas[log]);
        let replica = &copies.hosts[host];
        for (i, segment) in replica.segments.iter().enumerate() {
            let end = replica.segments.get(i + 1).map_or(committed.end(), |next| next.base);
            if let Some(position) = segment.first_flaw(committed).filter(|_| end > committed.first_undeleted()) {
                return Some(format!("{} is corrupt at byte {position}", segment.file.name));
            }
        }
        let mut is_present = vec![false; committed.end() as usize];
        if committed.is_tiered {
            copies.store.mark_records(&mut is_present);
            let local_start = replica.segments.first().map_or(0, |first| first.base);
            is_present.iter_mut().skip(local_start as usize).for_each(|is_present| *is_present = false);
        }
        replica.mark_records(&mut is_present);
        let missing =
            (0..committed.end()).find(|offset| !is_present[*offset as usize] && !committed.may_be_skipped(*offset));
        if let Some(offset) = missing {
            return Some(format!("offset {offset} is missing"));
        }
        let (value, tombstone) = committed.find_undeleted(&is_present)?;
        Some(format!("it has the value at {value}, but not its tombstone at {tombstone}"))
    }

    /// A record that retention should have deleted by every clock.
    fn overdue_record(&self, host: usize, log: usize) -> Option<String> {
        let (committed, start) = (&self.history.ledger.logs[log], self.replicas[log].hosts[host].checked_start);
        // Retention ignores a forward jump for an hour, even one that corrects the clock.
        let ignored_ms = |host: &Host| host.node.as_ref().map_or(0, |node| node.replicas.clock_ahead_ms());
        let slowest_ms = self.hosts.iter().map(|host| host.now(self.time_ns).wall.0 - ignored_ms(host)).min()?;
        // A segment expires with its newest record.
        let newest = (start..committed.end()).map(|offset| committed.record(offset).timestamp).max()?;
        (newest.0 + committed.retention_ms? < slowest_ms).then(|| format!("offset {start} has expired"))
    }

    /// An index of a sealed segment that is still as the simulator left it.
    fn stale_index(&self, host: usize, log: usize) -> Option<String> {
        let replica = &self.replicas[log].hosts[host];
        let dir = replica.dir.as_ref().filter(|_| !replica.corrupt_indexes.is_empty())?;
        let files = self.hosts[host].disk.view(dir)?;
        let (path, _) = replica.corrupt_indexes.iter().find(|(path, corrupt)| {
            let file = files.iter().find(|file| dir.join(&*file.name) == *path);
            let mut sealed = replica.segments.iter().rev().skip(1);
            let is_needed = sealed.any(|segment| dir.join(&*segment.file.name) == path.with_extension("log"));
            is_needed && file.is_some_and(|file| Arc::ptr_eq(&file.content, corrupt))
        })?;
        Some(format!("{} was not rebuilt", path.display()))
    }

    /// Reads every log from each of its replicas, and looks up some timestamps.
    pub(crate) fn read_all_replicas(&mut self) -> Result<(), Violation> {
        for log in 0..self.replicas.len() {
            self.history.ledger.logs[log].settle();
            for host in self.assigned_hosts(log) {
                let read = self.read_replica(host, log).and_then(|()| self.look_up_timestamps(host, log));
                let name = &self.history.ledger.logs[log].dir_name;
                read.map_err(|violation| violation.within(format_args!("host {host}, {name}, at the end")))?;
            }
        }
        Ok(())
    }

    fn read_replica(&mut self, host: usize, log: usize) -> Result<(), Violation> {
        let committed = &self.history.ledger.logs[log];
        // A mirror that has stopped copying may end inside a transaction. An unclean election may leave one hanging.
        let end = if committed.may_be_truncated() { committed.last_stable_offset() } else { committed.end() };
        let mut offset = committed.trim_requested;
        let mut progress_ns = self.time_ns;
        // Compaction and discarded offsets may leave nothing at the end of a log.
        while (offset..end).any(|offset| self.history.ledger.logs[log].is_required(offset)) {
            // Retention goes on.
            offset = offset.max(self.history.ledger.logs[log].trim_requested);
            let read = Read { offset, is_read_committed: true, max_bytes: 1 << 20 };
            let frame = self.ask(host, &read.request(&self.history.ledger.logs[log]), FETCH)?;
            let response = answer::<FetchRequest<'_>>(&frame, FETCH).or_fail(Check::Responses)?;
            let next = read.check(&response, log, &self.history).or_fail(Check::Reads)?;
            if next > offset {
                (offset, progress_ns) = (next, self.time_ns);
            } else if self.time_ns > progress_ns + STALL_NS {
                return Err(
                    Check::Liveness.fails(format_args!("a consumer is stuck at {offset} of {end}: {response:?}"))
                );
            } else {
                self.let_happen(50_000_000)?;
            }
        }
        Ok(())
    }

    fn look_up_timestamps(&mut self, host: usize, log: usize) -> Result<(), Violation> {
        let leads =
            self.partition_on(host, log).is_some_and(|it| it.is_open() && it.check_leader(LeaderEpoch::NONE).is_ok());
        let rng = &mut self.streams.stream("lookups");
        for _ in 0..if leads { LOOKUPS } else { 0 } {
            let committed = &self.history.ledger.logs[log];
            let Some(lookup) = Lookup::draw(committed, rng) else { break };
            let request = lookup.request(committed);
            let frame = self.ask(host, &request, LIST_OFFSETS)?;
            let response = answer::<ListOffsetsRequest<'_>>(&frame, LIST_OFFSETS).or_fail(Check::Responses)?;
            lookup.check(&response, log, &self.history).or_fail(Check::Reads)?;
        }
        Ok(())
    }
}
