//! What people do to a cluster: they restart all nodes in turn, set clocks, take controllers out of the quorum, and
//! replace a disk, by an empty one or by an old copy.
//!
//! Kafka promises nothing if another machine fails while a node still has less than it had. So a disk is replaced only
//! when all replicas are in sync, and nothing else goes wrong until they are again. The same is true of restarts in
//! turn: with other faults they would be only some stops among many. Meanwhile topics stay as they are, and producers
//! rest, but not those of transactions.

use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    messages::remove_raft_voter::RemoveRaftVoterRequest,
    types::{BrokerId, Timestamp},
};

use crate::{
    host::Host,
    outcome::{Check, Violation},
    plan::{Death, FaultKind},
    wires::{Connection, End},
    world::{Event, RECOVERY_NS, World},
};

/// What people are at.
#[derive(Debug, Default)]
pub(crate) struct Operators {
    /// The nodes that have yet to be restarted.
    to_restart: Vec<usize>,
    /// The one that was restarted last, and how often it had ended before.
    restarted: Option<(usize, u64)>,
    /// The host that is to get another disk as soon as all is well.
    to_replace: Option<usize>,
    /// A node has lost its disk, and does not have everything again yet.
    is_mending: bool,
    /// Since when they have waited for all to be well.
    since_ns: Option<u64>,
}

impl Operators {
    /// Whether nothing may go wrong now.
    pub(crate) fn needs_calm(&self) -> bool {
        self.is_mending || self.to_replace.is_some() || !self.to_restart.is_empty()
    }
}

impl World {
    pub(super) fn set_clock(&mut self, host: usize, offset_ms: i64) {
        self.hosts[host].clock_offset_ms = offset_ms;
        self.count("clocks set");
    }

    pub(super) fn plan_rolling_restart(&mut self) {
        (self.work.to_restart, self.work.restarted) = ((0..self.hosts.len()).collect(), None);
        self.calm_down();
    }

    pub(super) fn plan_disk_replacement(&mut self, host: usize) {
        if self.hosts.len() > 2 {
            self.work.to_replace = Some(host);
            self.calm_down();
        }
    }

    /// Ends the faults that do not end by themselves soon.
    fn calm_down(&mut self) {
        // A replica without records may need a remote segment to begin.
        self.mend_store();
        (0..self.hosts.len()).for_each(|host| self.bring_back(host));
    }

    /// Goes on with what people are at, if all is well.
    pub(crate) fn operate_on(&mut self) -> Result<(), Violation> {
        if !self.is_calm() {
            let since = *self.work.since_ns.get_or_insert(self.time_ns);
            if self.time_ns > since + RECOVERY_NS {
                let reason = self.disagreement().unwrap_or_default();
                return Err(Check::Liveness.fails(format_args!("the operator waits for a healthy cluster: {reason}")));
            }
            return Ok(());
        }
        (self.work.is_mending, self.work.since_ns) = (false, None);
        if let Some(host) = self.work.to_restart.pop() {
            if self.work.to_restart.is_empty() {
                self.count("restarts of all nodes in turn");
            }
            self.work.restarted = Some((host, self.hosts[host].life));
            return self.leave(host);
        }
        self.work.to_replace.take().into_iter().for_each(|host| self.replace_disk(host));
        Ok(())
    }

    /// Whether nothing is wrong, and the last node that was to restart has done so.
    fn is_calm(&self) -> bool {
        let is_back = self.work.restarted.is_none_or(|(host, life)| self.hosts[host].life > life);
        let is_good = |host: &Host| !host.may_be_cut_short() && !host.is_paused;
        let is_quiet = is_back && !self.has_stall_or_cut() && self.hosts.iter().all(is_good);
        // A voter that is to leave may do so at any moment.
        let is_asked = || self.connections.values().any(|connection| connection.from == End::World);
        // Nor may the only copy of a change be on the disk that goes: the leader counts a voter before that is
        // committed.
        let has_all = |node: &broker::node::Node| {
            let status = node.quorum.status();
            status.log_end == status.high_watermark
        };
        let are_whole = || self.hosts.iter().all(|host| host.node.as_ref().is_some_and(|node| has_all(node)));
        is_quiet
            && are_whole()
            && !is_asked()
            && self.disagreement().is_none()
            && !self.expects(|e| matches!(e, Event::Leave { .. }))
    }

    /// Takes a controller out of the quorum. It comes back by itself.
    pub(super) fn remove_voter(&mut self, host: usize) {
        let leader = self.hosts.iter().position(Host::decides);
        let (Some(leader), Some(node)) = (leader, self.hosts[host].node.as_ref()) else { return };
        let loses_disks = self.plan.has_fault(|kind| matches!(kind, FaultKind::LoseDisk | FaultKind::ReplaceDisk));
        if !self.joins || loses_disks && self.missing_voter().is_some() {
            // Nobody takes a good voter away before one whose disk is gone has joined again: too few could be left.
            return;
        }
        let voter_directory_id = node.replicas.dirs.metadata().id;
        let voter_id = self.hosts[host].id().0;
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id, voter_directory_id };
        let Ok(frame) = api::request_frame(&request, 0, 0, None) else { return };
        self.note(format_args!("node {voter_id} is to leave the quorum"));
        let mut connection = Connection::new(leader, End::World);
        connection.receive(frame);
        self.next_connection += 1;
        self.connections.insert(self.next_connection, connection);
        // Until somebody knows what came of it.
        self.voters.clear();
    }

    /// The answer to whoever wanted a controller to leave the quorum.
    pub(crate) fn voter_left(&mut self, connection: u64, frame: &[u8]) {
        self.connections.remove(&connection);
        let answer = api::decode_response::<RemoveRaftVoterRequest<'_>>(&frame[FRAME_SIZE_LEN..], 0);
        let code = answer.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, answer)| answer.error_code);
        self.note(format_args!("a voter was to leave: {code:?}"));
        if code == ErrorCode::NONE {
            self.count("voters that leave, and join again");
        }
    }

    /// A controller that is no voter with the directory it has now, as the leader of the quorum knows them. Its node
    /// may be down.
    pub(crate) fn missing_voter(&self) -> Option<BrokerId> {
        let leader = self.hosts.iter().find(|host| host.decides())?.node.as_ref()?;
        let voters = leader.quorum.describe(Timestamp(0)).0.current_voters;
        let is_voter = |host: &Host| {
            let directory = match &host.node {
                Some(node) => Some(node.replicas.dirs.metadata().id),
                None => host.logs(&leader.image()).directory(),
            };
            voters.iter().any(|voter| (voter.replica_id, Some(voter.replica_directory_id)) == (host.id(), directory))
        };
        self.hosts.iter().find(|host| !is_voter(host)).map(Host::id)
    }

    /// Whether a host has the only replica of a partition, as far as its node knows.
    fn is_alone_somewhere(&self, host: usize) -> bool {
        let Some(node) = &self.hosts[host].node else { return true };
        let image = node.image();
        let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
        partitions.any(|partition| partition.replicas == [node.broker_id])
    }

    /// The disk of a host breaks, and another one takes its place.
    fn replace_disk(&mut self, host: usize) {
        if self.is_alone_somewhere(host) || self.is_metadata_corrupt() || !self.may_lose_replicas(host, &[]) {
            return;
        }
        self.die(host, Death::PowerCut);
        self.change_disk(host);
        self.end_rack_guarantees();
        self.work.is_mending = true;
    }
}
