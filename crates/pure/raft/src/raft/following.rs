//! A follower fetches from the end of its log, appends the records that it gets, and truncates records that the leader
//! does not have. If the leader's log no longer has the next records, the follower starts again with a snapshot.
//!
//! The offset of a voter's fetch tells the leader that everything below it is on disk. So a voter syncs before it
//! fetches. A controller that is not a voter does the same, because the leader may count it as a voter before it learns
//! that it is one. Other observers are never counted, and do not wait for their disks.
//!
//! Source: Kafka `KafkaRaftClient.handleFetchResponse`, `pollFollower`.

use protocol::{
    bugs,
    records::next_batch,
    types::{BrokerId, LeaderEpoch, Now, Offset},
};

use super::{Effect, Raft};
use crate::{
    control::LoadError,
    message::{Answer, Fetch, FetchSnapshot, Peer, Request},
    role::{Download, Role},
    snapshot::{Snapshot, SnapshotId},
    voters::ReplicaKey,
};

/// How long a leader may hold a fetch if there is nothing new.
///
/// Source: Kafka `KafkaRaftClient.MAX_FETCH_WAIT_MS`.
const FETCH_WAIT_MS: u64 = 500;

/// After the leader has died, how much later each voter becomes a candidate than the one before it.
const SUCCESSION_MS: u64 = 50;

impl Raft {
    /// Fetches from the leader. If the leader cannot be reached, looks for another one.
    pub(super) fn fetch(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let (Role::Follower(follower), Some(leader)) = (&mut self.role, self.election.leader) else { return };
        if follower.rests_until.is_some_and(|until| now.mono < until) {
            return;
        }
        follower.rests_until = None;
        let leader = Peer::Replica(leader);
        // A voter becomes a candidate after that time. An observer has to ask, because no node tells it about a new
        // leader, and a machine without power does not even close its connections.
        let is_silent = follower.until <= now.mono;
        if is_silent || self.lines.is_paused(leader) {
            return self.look_for_leader(now, effects);
        }
        let request = match follower.snapshot {
            Some(Download { is_whole: true, .. }) => return,
            Some(Download { id, position, .. }) => Request::FetchSnapshot(FetchSnapshot {
                replica: self.config.local,
                epoch: self.election.epoch,
                id,
                position,
            }),
            None => match self.next_fetch(effects) {
                Some(fetch) => Request::Fetch(fetch),
                None => return,
            },
        };
        if !self.lines.is_any_busy(None) {
            let request = self.update_of_voter(now).unwrap_or(request);
            self.send(now, leader, request, effects);
        }
    }

    /// A request that corrects the description of this voter at the leader, for example after its address has changed.
    /// If the log does not contain the voters, each leader needs the description once.
    fn update_of_voter(&mut self, now: Now) -> Option<Request> {
        let voter = self.description();
        let known = self.log.voters().get(voter.key.id)?;
        let Role::Follower(follower) = &mut self.role else { return None };
        let is_known = match self.log.kraft_version() {
            0 => follower.is_described,
            _ => known.key != voter.key || *known == voter,
        };
        if is_known || !follower.has_fetched || now.mono < follower.describe_at {
            return None;
        }
        // The leader may have to finish another change first.
        follower.describe_at = now.mono.plus_ms(self.config.timers.fetch_timeout_ms * 3);
        Some(Request::UpdateVoter { epoch: self.election.epoch, voter })
    }

    /// Whether the leader may count this replica for the high watermark.
    fn may_count(&self) -> bool {
        self.is_voter() || !self.config.endpoints.is_empty()
    }

    /// The next fetch; `None` while a voter's log is not completely synced.
    fn next_fetch(&mut self, effects: &mut Vec<Effect>) -> Option<Fetch> {
        let offset = self.log.next_offset();
        if self.may_count() && self.synced < offset {
            self.ask_for_sync(effects);
            return None;
        }
        Some(self.while_recovering(Fetch {
            replica: self.config.local,
            epoch: self.election.epoch,
            offset,
            last_epoch: self.log.last_epoch(),
            high_watermark: self.high_watermark.unwrap_or(Offset::NONE),
            max_wait_ms: FETCH_WAIT_MS,
        }))
    }

    /// Asks one replica after the other for the leader, with a fetch, because a leader answers that with records. Also
    /// sends the fetch to the last known leader, but does not wait for the response: other replicas may still follow
    /// that leader if it is silent only for this one.
    pub(super) fn look_for_leader(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let known = self.election.leader.map(Peer::Replica);
        if self.lines.is_any_busy(known) {
            return;
        }
        let Some(fetch) = self.next_fetch(effects) else { return };
        // The only bootstrap server may be this replica itself. If it is no longer a voter, only the voters know the
        // leader.
        let others = self.voters().iter().map(|voter| voter.key.id).filter(|id| *id != self.config.local.id);
        let others = others.map(Peer::Replica).filter(|peer| Some(*peer) != known);
        let mut peers = (0..self.config.bootstrap_servers).map(Peer::Bootstrap).chain(others).collect::<Vec<_>>();
        if !peers.is_empty() {
            let first = self.draw(peers.len() as u64) as usize;
            peers.rotate_left(first);
        }
        let _ = peers.into_iter().any(|peer| self.send(now, peer, Request::Fetch(fetch), effects));
        if let Some(known) = known.filter(|_| matches!(self.role, Role::Follower(_))) {
            self.send(now, known, Request::Fetch(fetch), effects);
        }
    }

    /// Handles the leader's response to a fetch.
    pub(super) fn fetched(&mut self, now: Now, answer: Answer, effects: &mut Vec<Effect>) {
        let until = now.mono.plus_ms(self.config.timers.fetch_timeout_ms.max(1));
        let contradicted = match &answer {
            Answer::Records { bytes, .. } => self.contradicted_commit(bytes),
            Answer::Snapshot(id) => self.commit_contradicted_by(id.epoch, id.end_offset.plus(-1)),
            _ => None,
        };
        if let Some(committed) = contradicted {
            return effects.push(lost(committed, "the leader lacks records that this node needs to repair its log"));
        }
        let committed = self.committed_end();
        let Role::Follower(follower) = &mut self.role else { return };
        // A silent leader may still answer an older request. That response no longer fits this log.
        self.lines.reset();
        (follower.has_fetched, follower.is_refused) = (true, false);
        // A response that the leader sent before its resignation may arrive after it.
        if !follower.has_resigned {
            follower.until = until;
        }
        match answer {
            Answer::Records { bytes, high_watermark, .. } => {
                let (has_records, end) = (!bytes.is_empty(), self.log.next_offset());
                self.append_fetched(bytes, effects);
                if has_records && self.log.next_offset() == end {
                    // The records are damaged, and will be damaged the next time too.
                    self.rest(now);
                }
                self.learn_committed(now, high_watermark, effects);
                self.recover_from_leader(has_records, high_watermark);
            }
            Answer::NoRoom { high_watermark } => {
                // As if the leader had no news: the pause is short enough that the leader still considers this replica
                // alive.
                self.rest(now);
                self.learn_committed(now, high_watermark, effects);
            }
            Answer::Diverging { epoch, end } => self.truncate(epoch, end, effects),
            Answer::Snapshot(id) if id.end_offset < committed => {
                effects.push(lost(committed, &format!("the leader's snapshot ends at {}", id.end_offset)));
            }
            Answer::Snapshot(id) => follower.snapshot = Some(Download { id, position: 0, is_whole: false }),
            Answer::Part { id, position, size, bytes } => {
                let Some(download) = &mut follower.snapshot else { return };
                if download.id != id || download.position != position || download.is_whole {
                    return;
                }
                download.position += bytes.len() as u64;
                download.is_whole = download.position >= size;
                effects.push(Effect::SnapshotPart { id, position, bytes });
                if download.is_whole {
                    effects.push(Effect::SnapshotComplete { id });
                }
            }
            Answer::Heard | Answer::Vote { .. } => {}
        }
    }

    /// Pauses the fetches.
    fn rest(&mut self, now: Now) {
        if let Role::Follower(follower) = &mut self.role {
            follower.rests_until = Some(now.mono.plus_ms(FETCH_WAIT_MS));
        }
    }

    /// The end of the records that this replica knows to be committed.
    pub(super) fn committed_end(&self) -> Offset {
        self.high_watermark.unwrap_or(Offset::ZERO).max(self.log.known_committed())
    }

    /// Learns the high watermark of the leader.
    fn learn_committed(&mut self, now: Now, high_watermark: Option<Offset>, effects: &mut Vec<Effect>) {
        if let Role::Follower(follower) = &mut self.role {
            follower.has_caught_up |= high_watermark.is_some_and(|end| end <= self.log.next_offset());
        }
        let committed = high_watermark.map(|high_watermark| high_watermark.min(self.log.next_offset()));
        if let Some(committed) = committed.filter(|committed| self.high_watermark < Some(*committed)) {
            self.committed(now, committed, false, effects);
        }
    }

    /// Appends the batches that continue the log, up to the first one that is damaged or out of place. The next fetch
    /// asks for that one again.
    pub(super) fn append_fetched(&mut self, mut bytes: Vec<u8>, effects: &mut Vec<Effect>) {
        let (base, mut taken) = (self.log.next_offset(), 0);
        while let Ok(Some((batch, _))) = next_batch(&bytes[taken..]) {
            // No batch can have a later epoch than the leader's.
            if batch.partition_leader_epoch > self.election.epoch || self.log.on_loaded(&batch).is_err() {
                break;
            }
            taken += batch.bytes().len();
        }
        let next = self.log.next_offset();
        if next > base {
            bytes.truncate(taken);
            effects.push(Effect::Append { offsets: base..next, bytes });
            if self.may_count() {
                self.ask_for_sync(effects);
            }
        }
    }

    /// Truncates the log, because the leader's `epoch` ends at `end` and this log differs from there on.
    fn truncate(&mut self, epoch: LeaderEpoch, end: Offset, effects: &mut Vec<Effect>) {
        let to = self.log.common_end(epoch, end);
        let committed = self.committed_end();
        if to < committed && !bugs::on("truncates-committed-metadata") {
            effects.push(lost(committed, &format!("the leader's log ends epoch {epoch} at {end}")));
            return;
        }
        self.log.truncate_to(to);
        (self.synced, self.sync_asked) = (self.synced.min(to), self.sync_asked.min(to));
        effects.push(Effect::Truncate { to });
    }

    /// Checks that a voter does not replace its log with the snapshot of another quorum, before that is stored. Offsets
    /// and epochs do not show that, but all voters are then strangers.
    ///
    /// # Errors
    /// Why the node must stop.
    pub fn check_origin(&self, snapshot: &Snapshot<'_>) -> Result<(), String> {
        let own = self.voters();
        let is_named = own.get(self.config.local.id).is_some_and(|voter| voter.key.directory_id.is_some());
        let Some(other) = snapshot.voters.as_ref().filter(|_| is_named && self.is_voter()) else { return Ok(()) };
        // The voters of an empty log are those of the formatter, which may be long gone.
        if self.log.next_offset() == Offset::ZERO || other.iter().any(|voter| own.is_voter(voter.key)) {
            return Ok(());
        }
        Err("the leader's snapshot lists none of the voters known to this node: the leader may belong to a second \
             cluster, if it was formatted with --standalone again. This node keeps its log: \
             docs/guides/data-recovery.md#lost-controller-disks explains how to recover. If you replaced all voters \
             while this node was down, move its __cluster_metadata-0 away"
            .to_owned())
    }

    /// Starts the log again at the end of a snapshot. Call this once [`Effect::SnapshotComplete`] is done and synced.
    ///
    /// # Errors
    /// This version does not support the content of the snapshot. Nothing has changed, and the node must stop.
    pub fn install(
        &mut self,
        now: Now,
        id: SnapshotId,
        snapshot: &Snapshot<'_>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), LoadError> {
        self.log.install(id, snapshot)?;
        (self.synced, self.sync_asked) = (id.end_offset, id.end_offset);
        if let Role::Follower(follower) = &mut self.role {
            follower.snapshot = None;
        }
        if self.high_watermark < Some(id.end_offset) {
            self.committed(now, id.end_offset, false, effects);
        }
        self.go_on(now, effects);
        Ok(())
    }

    /// Call this instead of [`install`](Self::install) if the snapshot is corrupt. The replica fetches it again.
    pub fn discard_download(&mut self, now: Now) {
        if let Role::Follower(follower) = &mut self.role {
            follower.snapshot = None;
        }
        self.rest(now);
    }

    /// Call this if the machine of a peer refuses connections. If the peer is the leader, its process is dead, and the
    /// voters become candidates one after the other without waiting for the fetch timeout. If the leader is alive after
    /// all, the other voters still hear from it, and refuse their votes.
    pub(super) fn refused(&mut self, now: Now, peer: Peer) {
        let Role::Follower(follower) = &mut self.role else { return };
        let Some(leader) = self.election.leader.filter(|leader| peer == Peer::Replica(*leader)) else { return };
        if !follower.is_refused {
            follower.is_refused = true;
            let others = self.log.voters().iter().map(|voter| voter.key.id).filter(|id| *id != leader);
            let before = others.take_while(|id| *id != self.config.local.id).count() as u64;
            follower.until = follower.until.min(now.mono.plus_ms(before * SUCCESSION_MS));
        }
    }

    /// Handles the resignation of the leader: the voters become candidates one after the other, longest log first.
    pub(super) fn leader_has_resigned(&mut self, now: Now, leader: BrokerId, successors: &[ReplicaKey]) -> Answer {
        let place = successors.iter().position(|key| self.is_local(*key));
        let backoff_ms = backoff_ms(self.config.timers.election_backoff_max_ms, place, successors.len());
        if let Role::Follower(follower) = &mut self.role
            && self.election.leader == Some(leader)
        {
            (follower.until, follower.has_resigned) = (now.mono.plus_ms(backoff_ms), true);
        }
        Answer::Heard
    }
}

/// Stops the node, because the leader does not have everything below `committed`.
fn lost(committed: Offset, what: &str) -> Effect {
    let reason = format!(
        "{what}, but everything below {committed} was committed: committed metadata is lost in one of the logs. This \
         happens if a controller starts from an old copy of its disk, was formatted with --standalone again, or ran \
         with a different controller.quorum.voters than the other controllers. This node keeps its log: \
         docs/guides/data-recovery.md#lost-controller-disks explains how to recover with or without it"
    );
    Effect::Halt { reason }
}

/// How long the successor at `place` of `count` waits for the ones before it: not at all for the first, then twice as
/// long for each, up to `max_ms`.
///
/// Source: Kafka `KafkaRaftClient.strictExponentialElectionBackoffMs`.
fn backoff_ms(max_ms: u64, place: Option<usize>, count: usize) -> u64 {
    match place {
        Some(0) => 0,
        Some(place) => {
            let first = max_ms.checked_shr(count as u32 - 1).unwrap_or(0);
            first.checked_shl(place as u32 - 1).unwrap_or(max_ms).min(max_ms)
        }
        None => max_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::backoff_ms;

    #[test]
    fn successors_stand_one_after_the_other() {
        let backoffs = |count| (0..count).map(|place| backoff_ms(1000, Some(place), count)).collect::<Vec<_>>();
        assert_eq!(backoffs(2), [0, 500]);
        assert_eq!(backoffs(4), [0, 125, 250, 500]);
        assert_eq!(backoff_ms(1000, None, 4), 1000, "a voter that the leader does not know goes last");
    }
}
