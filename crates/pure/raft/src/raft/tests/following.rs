//! Tests how a follower handles unexpected responses.

use protocol::ErrorCode;

use super::{super::*, at, config, fetches, local};
use crate::{
    Snapshot,
    message::{Answer, RequestId, Response},
};

/// A broker that follows node 2, and has just asked it for records.
fn observer(log: ControlState) -> (Raft, Vec<Effect>) {
    let timers = Timers { fetch_timeout_ms: 1000, ..Timers::default() };
    let config = Config { endpoints: Vec::new(), bootstrap_servers: 1, timers, ..config() };
    let mut effects = Vec::new();
    let mut raft = Raft::start(config, log, None, at(0), &mut effects);
    raft.become_follower(at(0), LeaderEpoch(5), BrokerId(2), local().endpoints, &mut effects);
    effects.clear();
    raft.step(at(0), Input::Timeout, &mut effects);
    (raft, effects)
}

fn others() -> VoterSet {
    VoterSet::from_static("2@b:1,3@c:1", "CONTROLLER").unwrap()
}

fn answer(raft: &mut Raft, ms: u64, id: RequestId, answer: Answer) -> Vec<Effect> {
    let (leader, endpoints) = (Some(BrokerId(2)), local().endpoints);
    let response = Response { error: ErrorCode::NONE, epoch: LeaderEpoch(5), leader, endpoints, answer };
    let mut effects = Vec::new();
    raft.step(at(ms), Input::Answered { id, response }, &mut effects);
    effects
}

fn records(offsets: Range<i64>) -> Vec<u8> {
    let batch = |offset| {
        let place = Place { base_offset: Offset(offset), epoch: LeaderEpoch(5), timestamp: Timestamp(0) };
        batches::data_batch(place, &["a"])
    };
    offsets.flat_map(batch).collect()
}

#[test]
fn a_leader_that_was_silent_may_answer_twice() {
    let (mut raft, mut effects) = observer(ControlState::new(others()));
    let [(first, _)] = fetches(&mut effects)[..] else { panic!("one fetch is under way") };
    raft.step(at(1000), Input::Timeout, &mut effects);
    let [(second, _)] = fetches(&mut effects)[..] else { panic!("it asks others who leads") };
    let high_watermark = Some(Offset(2));
    let effects = [(first, 0..2), (second, 0..3)].map(|(id, offsets)| {
        answer(&mut raft, 1001, id, Answer::Records { bytes: records(offsets), from: Offset(0), high_watermark })
    });
    for effect in effects.iter().flatten() {
        let Effect::Append { offsets, bytes } = effect else { continue };
        assert_eq!(*bytes, records(offsets.start.0..offsets.end.0), "the log would get records again");
    }
}

#[test]
fn what_a_leader_has_damaged_is_not_asked_for_again_and_again() {
    let (mut raft, mut effects) = observer(ControlState::new(others()));
    let [(id, _)] = fetches(&mut effects)[..] else { panic!("one fetch is under way") };
    let mut bytes = records(0..1);
    *bytes.last_mut().unwrap() ^= 1;
    let mut effects = answer(&mut raft, 1, id, Answer::Records { bytes, from: Offset(0), high_watermark: None });
    assert_eq!(fetches(&mut effects), []);
    let due = raft.poll_timeout().unwrap();
    assert!(due >= at(100).mono, "it asks again after {due:?}");
    raft.step(Now { mono: due, ..at(1) }, Input::Timeout, &mut effects);
    assert_eq!(fetches(&mut effects).len(), 1);
}

#[test]
fn a_replica_that_has_just_started_stops_rather_than_lose_what_its_snapshot_has() {
    let id = SnapshotId { end_offset: Offset(9), epoch: LeaderEpoch(4) };
    let bytes = SnapshotWriter::new(id, Timestamp(0), 0, None, Timestamp(0)).finish();
    let mut log = ControlState::new(others());
    log.on_snapshot(id, &Snapshot::read(&bytes).unwrap()).unwrap();
    let older = SnapshotId { end_offset: Offset(8), ..id };
    for lost in [Answer::Diverging { epoch: LeaderEpoch(4), end: Offset(8) }, Answer::Snapshot(older)] {
        let (mut raft, mut effects) = observer(log.clone());
        let [(id, _)] = fetches(&mut effects)[..] else { panic!("one fetch is under way") };
        let effects = answer(&mut raft, 1, id, lost);
        assert!(matches!(effects[..], [Effect::Halt { .. }, ..]), "{effects:?}");
    }
}

#[test]
fn a_voter_takes_no_snapshot_whose_voters_are_all_strangers() {
    let voter = |id, directory| {
        let key = ReplicaKey { id: BrokerId(id), directory_id: Some(protocol::types::Uuid([directory; 16])) };
        Voter { key, ..local() }
    };
    let id = SnapshotId { end_offset: Offset(9), epoch: LeaderEpoch(4) };
    let snapshot = |voters: VoterSet| SnapshotWriter::new(id, Timestamp(0), 1, Some(&voters), Timestamp(0)).finish();
    let takes = |own: VoterSet, other| {
        let mut log = ControlState::new(VoterSet::default());
        log.on_snapshot(id, &Snapshot::read(&snapshot(own)).unwrap()).unwrap();
        let raft = Raft::start(config(), log, None, at(0), &mut Vec::new());
        raft.check_origin(&Snapshot::read(&snapshot(VoterSet::of(other))).unwrap()).is_ok()
    };
    let both = || VoterSet::of(local()).with(voter(2, 2));
    assert!(!takes(both(), voter(2, 3)), "node 2 has founded a cluster on a new disk");
    assert!(takes(both(), voter(2, 2)), "this voter was removed");
    assert!(takes(VoterSet::of(voter(2, 2)), voter(3, 3)), "an observer may have missed any changes");
}
