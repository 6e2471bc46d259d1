//! Injects the [faults of a plan](crate::plan::Fault) when they are due.

use std::collections::VecDeque;

use metadata::image::PartitionImage;

use crate::{
    host::{Host, host_of},
    outcome::{Check, Checked, Violation},
    plan::{Fault, FaultKind, PartitionName, RESTART, Target},
    world::{Event, MS, World},
};

mod balancing;
mod corrupt_metadata;
mod corruption;
mod crashes;
mod disks;
mod impairments;
mod losses;
mod lost_ends;
mod network;
mod open_files;
mod operators;
mod store;
mod unclean_elections;

pub(crate) use balancing::Balancing;
pub(crate) use corruption::SegmentFaults;
pub(crate) use impairments::Stall;
pub(crate) use losses::{Backup, Outage};
pub(crate) use operators::Operators;

/// How often an operator checks whether the cluster is healthy.
const POLL_NS: u64 = 20 * MS;

/// The faults that have yet to happen.
#[derive(Debug)]
pub(crate) struct Agenda {
    pending: VecDeque<Fault>,
    /// Those that wait for a mark, with their hosts.
    armed: Vec<(Fault, Vec<usize>)>,
    /// The plan's clock. It stands still while an operator waits for a healthy cluster.
    now_ms: u64,
    end_ms: u64,
    pub(crate) is_over: bool,
}

impl Agenda {
    pub(crate) fn new(faults: &[Fault], end_ms: u64) -> Self {
        let mut pending: Vec<_> = faults.iter().filter(|fault| fault.at_ms <= end_ms).cloned().collect();
        pending.sort_by_key(|fault| fault.at_ms);
        Self { pending: pending.into(), armed: Vec::new(), now_ms: 0, end_ms, is_over: false }
    }
}

impl World {
    /// Injects or arms a fault that is due, and schedules the next call.
    pub(crate) fn advance_agenda(&mut self) -> Result<(), Violation> {
        if self.work.needs_calm() {
            self.after(POLL_NS, Event::Agenda);
            return self.operate_on();
        }
        if self.agenda.pending.is_empty() && self.agenda.now_ms == self.agenda.end_ms {
            self.agenda.is_over = !self.awaits_restart();
            if !self.agenda.is_over {
                self.after(POLL_NS, Event::Agenda);
            }
            return Ok(());
        }
        let Agenda { pending, now_ms, end_ms, .. } = &mut self.agenda;
        let due = pending.pop_front_if(|fault| fault.at_ms <= *now_ms);
        let next_ms = if due.is_some() { *now_ms } else { pending.front().map_or(*end_ms, |next| next.at_ms) };
        let delay_ms = next_ms - std::mem::replace(now_ms, next_ms);
        self.after(delay_ms * MS, Event::Agenda);
        let Some(fault) = due else { return Ok(()) };
        let hosts = self.resolve(fault.host.as_ref());
        if fault.trigger().is_some() {
            self.agenda.armed.push((fault, hosts));
            return Ok(());
        }
        self.inject(&fault, &hosts)
    }

    /// Whether an outage is still going on, for whose end a fault waits.
    fn awaits_restart(&self) -> bool {
        let is_ending = |host: &usize| self.hosts[*host].node.is_none() || self.is_leaving(*host);
        let mut waiting = self.agenda.armed.iter().filter(|(fault, _)| fault.trigger() == Some(RESTART));
        self.stays_down() || waiting.any(|(_, hosts)| hosts.iter().any(is_ending))
    }

    /// Counts the marks that the nodes have reached, and injects the faults that wait for them.
    pub(crate) fn react_to_marks(&mut self) -> Result<(), Violation> {
        for host in 0..self.hosts.len() {
            for mark in std::mem::take(&mut self.hosts[host].marks) {
                *self.summary.marks.entry(mark).or_default() += 1;
                self.trigger(host, mark)?;
            }
        }
        Ok(())
    }

    fn trigger(&mut self, host: usize, mark: &str) -> Result<(), Violation> {
        let is_triggered = |(fault, hosts): &(Fault, Vec<usize>)| {
            hosts.contains(&host) && fault.trigger().is_some_and(|prefix| mark.starts_with(prefix))
        };
        while let Some(at) = self.agenda.armed.iter().position(is_triggered).filter(|_| !self.work.needs_calm()) {
            match self.agenda.armed.remove(at).0 {
                fault if fault.delay_ms == 0 => self.inject(&fault, &[host])?,
                fault => self.after(fault.delay_ms * MS, Event::Fault { fault: Box::new(fault), host }),
            }
        }
        Ok(())
    }

    fn resolve(&self, target: Option<&Target>) -> Vec<usize> {
        let all = 0..self.hosts.len();
        let placed = |name: &PartitionName| -> Option<&PartitionImage> {
            self.checks.newest_image()?.topics.by_name(&name.topic)?.partitions.get(&(name.index as i32))
        };
        let host = match target {
            Some(Target::Rack(rack)) => return all.filter(|host| self.plan.nodes[*host].rack == Some(*rack)).collect(),
            Some(_) if !self.is_cluster() => Some(0),
            Some(Target::Node(id)) => Some(*id as usize - 1),
            Some(Target::Controller) => self.hosts.iter().position(Host::decides),
            Some(Target::Leader(name)) => placed(name).and_then(|placed| placed.leader).map(host_of),
            Some(Target::Follower(name)) => placed(name)
                .and_then(|placed| placed.replicas.iter().copied().find(|id| placed.leader != Some(*id)))
                .map(host_of),
            None => return all.collect(),
        };
        host.into_iter().collect()
    }

    pub(crate) fn inject(&mut self, fault: &Fault, hosts: &[usize]) -> Result<(), Violation> {
        if self.agenda.is_over || self.work.needs_calm() || hosts.is_empty() {
            return Ok(());
        }
        self.note(format_args!("fault on the hosts {hosts:?}: {fault:?}"));
        self.faults = self.streams.stream(format_args!("{fault:?}"));
        let for_ns = fault.for_ms * MS;
        let counted = |world: &Self| world.summary.happened.values().sum::<u64>();
        self.expect_failover(fault, hosts);
        let counted_before = counted(self);
        let mut each = |inject: &dyn Fn(&mut Self, usize)| hosts.iter().for_each(|host| inject(self, *host));
        match &fault.kind {
            FaultKind::Crash { how, after_writes } => self.crash(hosts, *how, *after_writes, for_ns)?,
            FaultKind::StopInTurn => self.stop_in_turn(),
            FaultKind::Pause => each(&|world, host| world.pause(host, for_ns)),
            FaultKind::Disconnect => each(&Self::break_connection),
            FaultKind::Isolate { from, one_way } => self.isolate(hosts, *from, *one_way, for_ns),
            FaultKind::BlockListener => each(&|world, host| world.block_listener(host, for_ns)),
            FaultKind::StallDisk { dir } => each(&|world, host| world.stall_disk(host, *dir, for_ns)),
            FaultKind::SetClock { offset_ms } => each(&|world, host| world.set_clock(host, *offset_ms)),
            FaultKind::FillDisk { free_bytes } => each(&|world, host| world.fill_disk(host, *free_bytes, for_ns)),
            FaultKind::ExceedQuota { after_writes } => {
                each(&|world, host| world.exceed_quota(host, *after_writes, for_ns))
            }
            FaultKind::FailDir => each(&Self::fail_dir),
            FaultKind::ExhaustFiles { left } => each(&|world, host| world.exhaust_files(host, *left, for_ns)),
            FaultKind::BackUp => each(&Self::back_up),
            FaultKind::LoseDisk => each(&Self::lose_disk),
            FaultKind::LoseLogEnds => each(&Self::lose_log_ends),
            FaultKind::Destroy => self.destroy(hosts, for_ns),
            FaultKind::ReplaceDisk => self.plan_disk_replacement(hosts[0]),
            FaultKind::RollingRestart => self.plan_rolling_restart(),
            FaultKind::RemoveVoter => self.remove_voter(hosts[0]),
            FaultKind::Corrupt { partition, harm, offset } => self.corrupt(hosts, partition, *harm, *offset),
            FaultKind::BackUpReplica { partition } => each(&|world, host| world.back_up_replica(host, partition)),
            FaultKind::DestroyBatch { partition, offset } => self.destroy_batch(partition, *offset),
            FaultKind::CorruptMetadata => each(&Self::corrupt_stopped_metadata),
            FaultKind::DeleteMetadataSegment => each(&Self::delete_metadata_segment),
            FaultKind::CorruptOtherVoters => self.corrupt_other_voters(hosts[0], for_ns),
            FaultKind::Store { trouble } => self.fail_store(hosts[0], *trouble, for_ns),
            FaultKind::Restore => self.restore().or_fail(Check::Restore)?,
            FaultKind::ReplaceReplicas => self.replace_replicas().or_fail(Check::Restore)?,
            FaultKind::CutMirror => self.border.cuts.push(for_ns),
        }
        if fault.kind.may_be_skipped() && counted(self) == counted_before {
            self.note(format_args!("skipped that fault: it is impossible now, or no system could survive it"));
            self.count("faults skipped");
        } else {
            self.summary.injected.extend(fault.kind.feature());
        }
        Ok(())
    }

    /// Ends every fault that still lasts.
    pub(crate) fn end_faults(&mut self) -> Result<(), Violation> {
        self.note(format_args!("the faults end"));
        for (fault, _) in self.agenda.armed.clone() {
            self.note(format_args!("still waiting for {:?}: {fault:?}", fault.trigger().unwrap_or_default()));
            self.count("faults that waited in vain for a mark or a restart");
        }
        (self.is_ending, self.work, self.outage) = (true, Operators::default(), Outage::default());
        self.checks.failover = Default::default();
        self.finish_balancing();
        self.mend_store();
        for host in 0..self.hosts.len() {
            self.resume(host);
            self.end_stall(host);
            self.unblock_listener(host)?;
            self.make_room(host);
            self.end_shortage(host);
            self.bring_back(host);
        }
        while let Some(&(from, to)) = self.cuts.first() {
            self.mend(from, to)?;
        }
        Ok(())
    }
}
