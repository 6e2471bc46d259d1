//! The end of a run: the cluster has to recover from the faults by itself, and everything is read once more.

use protocol::{
    ErrorCode,
    messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics},
};

use super::{Event, MS, RECOVERY_NS, World, requests::answer};
use crate::{
    history::History,
    outcome::{Check, Checked, Violation},
    plan::{Death, Workload},
};

/// How often the simulator checks whether the cluster has recovered.
const POLL_NS: u64 = 50 * MS;

/// After [`RECOVERY_NS`], replicas that still lag have to come closer to their leaders in each such interval.
const PROGRESS_NS: u64 = 10_000 * MS;

impl World {
    pub(crate) fn finish(&mut self) -> Result<(), Violation> {
        if self.restores.has_lost_records {
            // By now, the markers that ended the lost transactions may be in the remote store, too.
            self.replace_auditors();
        }
        self.await_recovery()?;
        self.await_coordinator_logs()?;
        self.check_repaired_coordinators().or_fail(Check::Coordinators)?;
        self.fetch_all_offsets()?;
        for death in self.plan.final_crashes.clone() {
            self.restart_all(death)?;
            self.await_recovery()?;
            self.fetch_all_offsets()?;
        }
        (0..self.hosts.len()).try_for_each(|host| self.compare_metadata(host, false)).or_fail(Check::Metadata)?;
        self.compare_replicas().or_fail(Check::Replication)?;
        self.read_all_replicas()?;
        self.read_all_again()?;
        self.check_backlog()?;
        self.history.verdict()
    }

    /// A segment that has lost only superseded records looks compacted, so it can still be waiting for the scrubber.
    fn await_coordinator_logs(&mut self) -> Result<(), Violation> {
        let until = self.time_ns + RECOVERY_NS;
        while self.time_ns < until && !self.are_coordinator_logs_readable() {
            self.await_recovery()?;
        }
        Ok(())
    }

    fn restart_all(&mut self, death: Death) -> Result<(), Violation> {
        (0..self.hosts.len()).try_for_each(|host| self.end(host, death))?;
        // These starts do not wait for responses to arrive. A late one could name records that are lost by then.
        drop(self.take_events(|event| matches!(event, Event::Answer { .. })));
        (0..self.hosts.len()).try_for_each(|host| self.start(host))?;
        self.call_workers();
        Ok(())
    }

    fn await_recovery(&mut self) -> Result<(), Violation> {
        let (mut until, mut was_draining, mut least_lag) = (self.time_ns + RECOVERY_NS, self.is_draining(), i64::MAX);
        loop {
            self.let_happen(POLL_NS)?;
            let Some(reason) = self.unrecovered() else { break };
            // Balancing begins when the last drain has ended, and may copy the same logs again.
            if was_draining && !self.is_draining() {
                (until, was_draining) = (self.time_ns + RECOVERY_NS, false);
            }
            // After several relapses, a broker stays out of the ISR for minutes.
            if self.time_ns > until && !self.is_any_recovering() {
                // A slow disk may need longer to copy a log, and a pipeline to work off its backlog.
                let lag = self.lag() - self.history.copies.count() as i64;
                if lag >= least_lag {
                    return Err(self.diagnose(reason));
                }
                (until, least_lag) = (self.time_ns + PROGRESS_NS, lag);
            }
        }
        self.note(format_args!("the cluster has recovered"));
        Ok(())
    }

    /// Why the cluster does not recover. `reason` may be only a consequence.
    fn diagnose(&mut self, reason: String) -> Violation {
        let History { transactions, copies, .. } = &self.history;
        let has = |is_wanted: fn(&Workload) -> bool| self.plan.workloads.iter().any(is_wanted);
        let missing = transactions.missing().filter(|_| has(|it| matches!(it, Workload::Audit { .. })));
        let missing =
            missing.or_else(|| copies.missing(transactions).filter(|_| has(|it| matches!(it, Workload::Copy { .. }))));
        match self.unrepaired().or_else(|| self.disagreement()).ok_or(missing) {
            Err(Some(missing)) => Check::Transactions.fails(missing),
            cause => Check::Liveness.fails(format_args!("the cluster does not recover: {}", cause.unwrap_or(reason))),
        }
    }

    /// Why the cluster has not recovered yet, if it has not.
    fn unrecovered(&mut self) -> Option<String> {
        let busy_client = || {
            let busy = self.clients.iter().find(|one| !one.client.is_done(&self.history))?;
            Some(format!("{} is not done", busy.client.name()))
        };
        let down = self.hosts.iter().position(|host| host.node.as_ref().is_none_or(|node| !node.is_up()));
        let down = down.or_else(|| (0..self.hosts.len()).find(|host| self.is_leaving(*host)));
        (self.disagreement())
            .or_else(|| down.map(|host| format!("host {host} is down")))
            .or_else(|| (!self.is_balanced()).then(|| "it is not balanced".to_owned()))
            .or_else(busy_client)
            .or_else(|| self.unsettled())
            .or_else(|| (self.lag() > 0).then(|| "replicas lag".to_owned()))
            .or_else(|| self.unrepaired())
    }

    /// Every group must know at least the offsets that were acknowledged.
    fn fetch_all_offsets(&mut self) -> Result<(), Violation> {
        let known = self.history.commits().map(|(group, topic, partition)| (group.to_owned(), topic, partition));
        for (group, topic, partition) in known.collect::<Vec<_>>() {
            let floor = self.history.committed_floor(&group, topic, partition);
            let offset = self.fetch_offset(&group, topic, partition)?;
            self.history.offset_fetched(&group, topic, partition, floor, offset);
        }
        self.history.verdict()
    }

    fn fetch_offset(&mut self, group: &str, topic: usize, partition: usize) -> Result<Option<i64>, Violation> {
        let topic = OffsetFetchRequestTopics {
            name: self.history.topics[topic].name.clone().into(),
            partition_indexes: vec![partition as i32],
            ..Default::default()
        };
        let asked = OffsetFetchRequestGroup { group_id: group.into(), topics: Some(vec![topic]), ..Default::default() };
        // A transaction is acknowledged before its offsets count.
        let request = OffsetFetchRequest { groups: vec![asked], require_stable: true, ..Default::default() };
        let until = self.time_ns + RECOVERY_NS;
        while self.time_ns < until {
            for host in 0..self.hosts.len() {
                let frame = self.ask(host, &request, 8)?;
                let response = answer::<OffsetFetchRequest<'_>>(&frame, 8).or_fail(Check::Responses)?.groups.remove(0);
                let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
                if response.error_code == ErrorCode::NONE && found.is_none_or(|it| it.error_code == ErrorCode::NONE) {
                    return Ok(found.map(|found| found.committed_offset.0).filter(|offset| *offset >= 0));
                }
            }
            self.call_workers();
            self.let_happen(POLL_NS)?;
        }
        Err(Check::Liveness.fails(format_args!("no node returns the offsets of group {group}")))
    }
}
