//! All combinations of what a disk can hold, against one property: a voter that may have forgotten does not vote.

use protocol::{
    records::RecordBatch,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Timestamp},
};

use super::{Stored::*, *};
use crate::{
    Effect, Input, Loss, Raft, ReplicaKey, Salvage, Timers, VoterSet,
    batches::{Place, data_batch},
    message::{Answer, Request, Token, Vote},
};

const EPOCH: LeaderEpoch = LeaderEpoch(1);
const NOW: Now = Now { mono: Monotonic(0), wall: Timestamp(0) };
const INTACT: LogEnd = (EPOCH, Offset(1));
const LONGER: LogEnd = (EPOCH, Offset(5));

fn vary<T: Copy>(disks: &mut Vec<DurableState>, values: &[T], field: impl Fn(&mut DurableState) -> &mut T) {
    for mut disk in std::mem::take(disks) {
        for value in values {
            *field(&mut disk) = *value;
            disks.push(disk);
        }
    }
}

fn all_disks(has_other_voters: bool) -> Vec<DurableState> {
    let mut all = vec![DurableState::default()];
    let mark = |end, is_closed| Valid(SyncMark { end, has_other_voters, is_closed });
    let marks = [Absent, Corrupt, mark(INTACT, false), mark(INTACT, true), mark(LONGER, false), mark(LONGER, true)];
    let election = ElectionState { epoch: EPOCH, leader: None, voted: None };
    vary(&mut all, &marks, |disk| &mut disk.synced);
    vary(&mut all, &[Absent, Corrupt, Valid(election)], |disk| &mut disk.election);
    vary(&mut all, &[Absent, Corrupt, Valid(INTACT), Valid(LONGER)], |disk| &mut disk.committed);
    vary(&mut all, &[None, Some(LONGER.1)], |disk| &mut disk.recovery_point);
    vary(&mut all, &[false, true], |disk| &mut disk.has_invalid_tail);
    vary(&mut all, &[None, Some(LONGER)], |disk| &mut disk.salvage_end);
    vary(&mut all, &[None, Some(LONGER.1)], |disk| &mut disk.detached_start);
    vary(&mut all, &[None, Some(LONGER)], |disk| &mut disk.corrupt_snapshot);
    vary(&mut all, &[false, true], |disk| &mut disk.was_recovering);
    vary(&mut all, &[false, true], |disk| &mut disk.was_refused);
    vary(&mut all, &[false, true], |disk| &mut disk.had_metadata);
    let lists = [StaticVoters::Unchanged, StaticVoters::Changed, StaticVoters::Unconfirmed];
    vary(&mut all, &lists, |disk| &mut disk.static_voters);
    all
}

/// Node 1, with a log that is empty or ends at [`INTACT`].
fn replica(voters: &str, is_empty: bool) -> (ControlState, Config) {
    let mut log = ControlState::new(VoterSet::from_static(voters, "CONTROLLER").unwrap());
    if !is_empty {
        let batch = data_batch(Place { base_offset: Offset(0), epoch: EPOCH, timestamp: NOW.wall }, &["x"]);
        log.on_loaded(&RecordBatch::new(&batch).unwrap()).unwrap();
    }
    let local = log.voters().get(BrokerId(1)).unwrap().clone();
    let config = Config {
        local: local.key,
        endpoints: local.endpoints,
        bootstrap_servers: 0,
        knows_others: false,
        timers: Timers::default(),
        seed: 1,
        snapshot_bytes: u64::MAX,
        snapshot_interval_ms: 0,
        is_recovering: false,
        loss: None,
    };
    (log, config)
}

fn start(disk: &DurableState, (log, config): &(ControlState, Config)) -> Option<Raft> {
    let mode = decide_start(disk, log, config).ok()?;
    let loss = mode.repair_until.map(|until| Loss { until, committed: None, salvage: Salvage::default() });
    let config = Config { is_recovering: mode.recovery.is_some(), loss, ..config.clone() };
    Some(Raft::start(config, log.clone(), mode.election, NOW, &mut Vec::new()))
}

fn votes_for(mut raft: Raft, (last_epoch, log_end): LogEnd) -> bool {
    let (candidate, voter) = (ReplicaKey { id: BrokerId(2), directory_id: None }, raft.local());
    let vote = Vote { epoch: LeaderEpoch(2), candidate, voter, last_epoch, log_end, is_pre_vote: false };
    let mut effects = Vec::new();
    raft.step(NOW, Input::Asked { token: Token(1), request: Request::Vote(vote) }, &mut effects);
    let granted = Answer::Vote { is_granted: true };
    effects.iter().any(|effect| matches!(effect, Effect::Reply { response, .. } if response.answer == granted))
}

fn proves_loss(disk: &DurableState) -> bool {
    disk.synced.valid().is_some_and(|mark| mark.end == LONGER)
        || disk.committed == Valid(LONGER)
        || disk.detached_start.is_some()
        || disk.corrupt_snapshot.is_some()
}

#[test]
fn a_voter_votes_exactly_if_it_cannot_have_forgotten() {
    for is_empty in [false, true] {
        let replica = replica("1@a:1,2@b:1,3@c:1", is_empty);
        for disk in all_disks(true) {
            let has_crashed = disk.synced.valid().is_some_and(|mark| !mark.is_closed);
            let may_have_forgotten = is_empty
                || proves_loss(&disk)
                || disk.recovery_point.is_some()
                || disk.has_invalid_tail && !has_crashed
                || disk.election.valid().is_none()
                || disk.was_recovering
                || disk.static_voters != StaticVoters::Unchanged;
            let raft = start(&disk, &replica);
            assert_eq!(raft.is_none(), disk.static_voters == StaticVoters::Unconfirmed, "{disk:?}");
            assert_eq!(raft.is_some_and(|raft| votes_for(raft, replica.0.end())), !may_have_forgotten, "{disk:?}");
        }
    }
}

#[test]
fn the_only_voter_starts_after_a_loss_only_if_an_operator_accepts_it() {
    let (log, config) = replica("1@a:1", false);
    for disk in all_disks(false).into_iter().filter(proves_loss) {
        if let Ok(mode) = decide_start(&disk, &log, &config) {
            assert!(disk.committed == Absent && disk.synced != Absent && mode.discards, "{disk:?}");
        }
    }
}

#[test]
fn a_voter_that_has_lost_the_records_which_added_the_others_does_not_elect_itself() {
    let replica = replica("1@a:1", false);
    let synced = Valid(SyncMark { end: LONGER, has_other_voters: true, is_closed: false });
    for disk in all_disks(true) {
        if disk.synced == synced && disk.static_voters == StaticVoters::Unchanged {
            let mode = decide_start(&disk, &replica.0, &replica.1).unwrap();
            assert_eq!(mode.cannot_accept_loss, disk.committed == Absent, "{disk:?}");
            let raft = start(&disk, &replica).unwrap();
            assert!(!raft.is_leader() && !raft.is_sole_voter(), "{disk:?}");
        }
    }
}

#[test]
fn a_gap_is_no_torn_write_if_an_epoch_or_a_snapshot_lies_beyond_the_mark() {
    let end = (EPOCH, Offset::ZERO);
    for (epoch, snapshot_end, is_torn) in [(1, 0, true), (2, 0, false), (1, 1, false)] {
        let decide = |voters: &str, has_other_voters| {
            let disk = DurableState {
                election: Valid(ElectionState { epoch: LeaderEpoch(epoch), leader: None, voted: None }),
                synced: Valid(SyncMark { end, has_other_voters, is_closed: false }),
                committed: Valid(end),
                has_invalid_tail: true,
                salvage_end: Some((LeaderEpoch(epoch), LONGER.1)),
                snapshot_end: Offset(snapshot_end),
                ..DurableState::default()
            };
            let (log, config) = replica(voters, false);
            decide_start(&disk, &log, &config)
        };
        assert_eq!(decide("1@a:1", false).is_ok(), is_torn);
        let mode = decide("1@a:1,2@b:1,3@c:1", true).unwrap();
        assert_eq!((mode.recovery.is_none(), mode.repair_until, mode.discards), (is_torn, None, true));
    }
}

#[test]
fn a_voter_without_a_sync_mark_waits_for_a_repair_only_if_something_suggests_other_voters() {
    for (bootstrap_servers, is_empty, has_salvaged_voters, waits) in
        [(3, true, false, true), (1, true, false, false), (1, false, true, true), (3, false, false, false)]
    {
        let committed = Valid(LONGER);
        let disk = DurableState { committed, has_invalid_tail: true, has_salvaged_voters, ..DurableState::default() };
        let (log, config) = replica("1@a:1", is_empty);
        let mode = decide_start(&disk, &log, &Config { bootstrap_servers, ..config });
        assert_eq!(mode.ok().and_then(|mode| mode.repair_until), waits.then_some(LONGER));
    }
}

#[test]
fn a_first_voter_whose_outdated_mark_shows_other_voters_does_not_start_alone() {
    for is_empty in [false, true] {
        for (has_other_voters, waits) in [(true, true), (false, false)] {
            let outdated_mark = Some(SyncMark { end: LONGER, has_other_voters, is_closed: false });
            let (log, config) = replica("1@a:1", is_empty);
            let mode = decide_start(&DurableState { outdated_mark, ..DurableState::default() }, &log, &config);
            assert_eq!(mode.ok().and_then(|mode| mode.repair_until), waits.then_some(LONGER), "empty: {is_empty}");
        }
    }
}
