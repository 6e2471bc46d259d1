use protocol::types::OffsetRange;

use super::*;
use crate::{
    kept,
    runtime::{Shard, Step},
};

fn now(ms: i64) -> Now {
    Now { mono: Monotonic::default().plus_ms(ms as u64), wall: Timestamp(ms) }
}

fn key(partition: i32) -> SharePartitionKey {
    SharePartitionKey { group: "g".into(), topic: Uuid([1; 16]), partition }
}

fn batch(first: i64, last: i64, delivery_state: i8, delivery_count: i16) -> StateBatch {
    StateBatch { first_offset: Offset(first), last_offset: Offset(last), delivery_state, delivery_count }
}

struct Fixture {
    shard: Shard<ShareCoordinator>,
    log: Vec<Record>,
    config: ShareStateConfig,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let state = || self.loaded(0).partitions.iter().map(shown).collect();
        kept::keep("__share_group_state", &self.log, Some(&state));
    }
}

/// A share partition in the words of `Load.java`.
fn shown((key, it): (&SharePartitionKey, &Stored)) -> String {
    let batches = it.batches.iter().map(|batch| {
        let (first, last) = (batch.first_offset.0, batch.last_offset.0);
        format!("{first}-{last} {} x{}", batch.delivery_state, batch.delivery_count)
    });
    format!(
        "{}: snapshot {}, state {}, leader {} fences below {}; starts at {}, {} finished; created {}, written {}; {:?}",
        key.coordinator_key(),
        it.snapshot_epoch,
        it.state_epoch,
        it.leader_epoch,
        it.leader_fence,
        it.start,
        it.finished,
        it.created.0,
        it.written.0,
        batches.collect::<Vec<_>>(),
    )
}

impl Fixture {
    fn new(updates_per_snapshot: u32) -> Self {
        let config = ShareStateConfig { updates_per_snapshot, ..ShareStateConfig::default() };
        let mut shard = Shard::new(ShareCoordinator::new(config.clone()), Offset::ZERO, Offset::ZERO);
        let _ = shard.begin(now(0));
        Self { shard, log: Vec::new(), config }
    }

    fn take(&mut self, step: Step<ShareCoordinator>) -> (Vec<Response>, Vec<Effect>) {
        let released = match step {
            Step::Done(released) => released,
            Step::Append(append) => {
                let start = Offset(self.log.len() as i64);
                self.log.extend(append.records().iter().cloned());
                let end = Offset(self.log.len() as i64);
                self.shard.appended(append, OffsetRange { start, end });
                self.shard.committed(end)
            }
        };
        (released.complete.into_iter().map(|completion| completion.response).collect(), released.effects)
    }

    fn ask(&mut self, partition: i32, body: Body) -> Response {
        let request = Request::Partition { key: key(partition), exists: partition < 50, body };
        let step = self.shard.handle(now(7), Token(1), request);
        self.take(step).0.remove(0)
    }

    fn write(&mut self, leader: i32, state_epoch: i32, start: i64, batches: &[StateBatch]) -> ErrorCode {
        let body = Body::Write {
            state_epoch,
            leader_epoch: LeaderEpoch(leader),
            start: Offset(start),
            finished: 2,
            batches: batches.to_vec(),
            dropped: 0,
        };
        self.ask(0, body).error
    }

    fn read(&mut self, leader: i32) -> Response {
        self.ask(0, Body::Read { leader_epoch: LeaderEpoch(leader) })
    }

    /// A coordinator that begins with the log from `start` on.
    fn loaded(&self, start: usize) -> ShareCoordinator {
        let mut loaded = ShareCoordinator::new(self.config.clone());
        for (offset, record) in self.log.iter().enumerate().skip(start) {
            let at = Position { offset: Offset(offset as i64), transaction: None };
            loaded.replay(at, &record.key, record.value.as_deref());
        }
        loaded
    }
}

fn initialize(state_epoch: i32, start: i64) -> Body {
    Body::Initialize { state_epoch, start: Offset(start) }
}

#[test]
fn what_was_written_can_be_read() {
    let mut f = Fixture::new(500);
    assert_eq!(f.read(0).error, ErrorCode::INVALID_REQUEST, "it is not initialized");
    assert_eq!(f.ask(0, Body::ReadSummary).start, Offset::NONE);
    assert_eq!(f.ask(0, initialize(2, -1)).error, ErrorCode::NONE);
    assert_eq!((f.read(0).start, f.read(0).state_epoch), (Offset::NONE, 2));
    assert_eq!(f.write(0, 2, 5, &[batch(5, 9, 0, 1), batch(7, 8, 2, 1)]), ErrorCode::NONE);
    let read = f.read(0);
    assert_eq!((read.start, read.batches), (Offset(5), vec![batch(5, 6, 0, 1), batch(7, 8, 2, 1), batch(9, 9, 0, 1)]));
    assert_eq!(f.ask(0, Body::ReadSummary).finished, 2);
    assert_eq!(f.ask(0, Body::Delete).error, ErrorCode::NONE);
    assert_eq!(f.read(0).error, ErrorCode::INVALID_REQUEST);
    assert_eq!(f.ask(50, initialize(2, -1)).error, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn a_new_leader_and_a_new_state_keep_old_writers_out() {
    let mut f = Fixture::new(500);
    f.ask(0, initialize(1, 0));
    f.read(4);
    assert_eq!(f.write(3, 1, 0, &[]), ErrorCode::FENCED_LEADER_EPOCH);
    assert_eq!(f.read(3).error, ErrorCode::FENCED_LEADER_EPOCH);
    f.ask(0, initialize(2, 100));
    assert_eq!(f.write(4, 1, 0, &[]), ErrorCode::FENCED_STATE_EPOCH);
    assert_eq!(f.ask(0, initialize(1, 0)).error, ErrorCode::FENCED_STATE_EPOCH);
    assert_eq!(f.write(4, 2, 101, &[]), ErrorCode::NONE);
    assert_eq!(f.loaded(0).partitions[&key(0)].leader_fence, LeaderEpoch(4));
}

#[test]
fn the_log_can_be_cut_at_the_first_snapshot_that_is_needed() {
    let mut f = Fixture::new(3);
    f.ask(0, initialize(1, 0));
    f.ask(1, initialize(1, 0));
    for at in 0..6 {
        assert_eq!(f.write(0, 1, at, &[batch(at, at + 3, 0, 1)]), ErrorCode::NONE);
    }
    let kinds = f.log.iter().map(|record| record.key[1]).collect::<Vec<_>>();
    assert_eq!(kinds, [0, 0, 1, 1, 1, 0, 1, 1], "a snapshot after three updates");
    let step = f.shard.tick(now(300_000));
    assert_eq!(f.take(step).1, [Effect::CutLog(Offset(1))][..1], "the other partition holds it back");
    f.ask(1, Body::Delete);
    let step = f.shard.tick(now(600_000));
    assert_eq!(f.take(step).1, [Effect::CutLog(Offset(5))]);
    assert_eq!(f.loaded(5).partitions, f.shard.core().partitions);
}

#[test]
fn a_partition_that_nobody_reads_does_not_hold_the_log_back_for_ever() {
    let mut f = Fixture::new(10);
    f.ask(1, initialize(1, 0));
    f.ask(0, initialize(1, 0));
    (0..2000).for_each(|at| assert_eq!(f.write(0, 1, at, &[]), ErrorCode::NONE));
    let step = f.shard.tick(now(400_000));
    assert_eq!(f.take(step).1, [], "nothing can be cut yet");
    let step = f.shard.tick(now(800_000));
    assert!(matches!(f.take(step).1[..], [Effect::CutLog(Offset(1900..))]));
    let step = f.shard.tick(now(1_200_000));
    assert!(f.take(step).1.is_empty(), "and then there is nothing left to do");
}

#[test]
fn records_have_the_bytes_that_kafka_writes() {
    let mut f = Fixture::new(500);
    f.ask(3, initialize(2, 10));
    let key = [&[0, 0, 0, 1, b'g'][..], &[1; 16], &[0, 0, 0, 3]].concat();
    assert_eq!(f.log[0].key, key);
    // Version; snapshot, state and leader epoch; start; both times; no batches; one tag, the count of finished records.
    let value = [
        &[0, 0][..],
        &[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0],
        &10i64.to_be_bytes(),
        &7i64.to_be_bytes(),
        &7i64.to_be_bytes(),
        &[1, 1, 0, 4, 0, 0, 0, 0],
    ]
    .concat();
    assert_eq!(f.log[0].value.as_deref(), Some(&*value));
}

#[test]
fn a_coordinator_is_found_by_group_topic_and_partition() {
    let key = SharePartitionKey { group: "a:b".into(), ..key(3) };
    assert_eq!(SharePartitionKey::parse(&key.coordinator_key()), Some(key));
    for wrong in ["", "g", "g:1", "g:AQEBAQEBAQEBAQEBAQEBAQ:x", ":AQEBAQEBAQEBAQEBAQEBAQ:1"] {
        assert_eq!(SharePartitionKey::parse(wrong), None, "{wrong}");
    }
}

#[test]
fn a_delayed_write_does_not_change_the_reported_progress() {
    for updates_per_snapshot in [0, 500] {
        let mut f = Fixture::new(updates_per_snapshot);
        f.ask(0, initialize(1, 0));
        // The start offset and the count of finished records: as written, and as reported afterwards.
        for ((start, finished), expected) in
            [((10, 4), (10, 4)), ((10, 3), (10, 4)), ((0, 9), (10, 4)), ((-1, 5), (10, 5)), ((15, 1), (15, 1))]
        {
            let (leader_epoch, start) = (LeaderEpoch(0), Offset(start));
            f.ask(0, Body::Write { state_epoch: 1, leader_epoch, start, finished, batches: Vec::new(), dropped: 0 });
            let summary = f.ask(0, Body::ReadSummary);
            assert_eq!((summary.start.0, summary.finished), expected);
        }
    }
}

#[test]
fn the_status_has_the_exact_start_and_counts_dropped_records_once() {
    let mut f = Fixture::new(500);
    f.ask(0, Body::Initialize { state_epoch: 1, start: Offset(0) });
    let batches = vec![batch(0, 2, 2, 1), batch(3, 4, 4, 5), batch(5, 5, 0, 1), batch(6, 7, 2, 1)];
    let write = Body::Write {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(0),
        start: Offset(0),
        finished: 7,
        batches,
        dropped: 2,
    };
    let expected = SharePartitionStatus {
        start_offset: Offset(5),
        completed_after_start: 2,
        last_acknowledged: Timestamp(7),
        dropped_records: 2,
        last_dropped: Timestamp(7),
    };
    for _attempt in 0..2 {
        f.ask(0, write.clone());
        let summary = f.ask(0, Body::ReadSummary);
        assert_eq!((summary.start, summary.status), (Offset(0), Some(expected)));
    }
    f.ask(0, Body::Initialize { state_epoch: 2, start: Offset(3) });
    let reset = SharePartitionStatus { start_offset: Offset(3), ..Default::default() };
    assert_eq!(f.ask(0, Body::ReadSummary).status, Some(reset));
}
