use proptest::{
    prelude::*,
    test_runner::{RngAlgorithm, TestRng, TestRunner},
};
use protocol::sorted::{SortedMap, SortedSet};

use super::*;

/// A replica of a partition. Two records with the same offset and epoch are the same record.
#[derive(Clone, Debug, Default)]
struct Replica {
    start: i64,
    end: i64,
    /// The epoch of each record.
    records: SortedMap<i64, i32>,
    /// The epochs that it knows and where they began, including those without records.
    epochs: Vec<(i32, i64)>,
    high_watermark: i64,
}

impl Replica {
    fn begin(&mut self, epoch: i32, start: i64) {
        if self.epochs.last().is_none_or(|last| last.0 != epoch) {
            self.epochs.retain(|known| known.0 < epoch && known.1 < start);
            self.epochs.push((epoch, start));
        }
    }

    fn append(&mut self, offset: i64, epoch: i32) {
        assert_eq!(offset, self.end);
        self.begin(epoch, offset);
        self.records.insert(offset, epoch);
        self.end = offset + 1;
    }

    fn truncate(&mut self, to: i64) {
        self.records.split_off(&to);
        self.end = self.end.min(to);
        self.epochs.retain(|known| known.1 < self.end);
        self.high_watermark = self.high_watermark.min(self.end);
        self.start = self.start.min(self.end);
    }

    fn advance_start(&mut self, to: i64) {
        self.start = self.start.max(to);
        self.records = self.records.split_off(&self.start);
        let last_before = self.epochs.iter().rposition(|known| known.1 <= self.start);
        if let Some(first) = last_before {
            self.epochs.drain(..first);
            self.epochs[0].1 = self.start;
        }
    }

    fn end_of(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        let latest = self.epochs.last()?;
        if epoch.0 > latest.0 {
            return None;
        }
        let above = self.epochs.partition_point(|known| known.0 <= epoch.0);
        let end = self.epochs.get(above).map_or(self.end, |next| next.1);
        let floor = above.checked_sub(1).map_or(epoch.0, |floor| self.epochs[floor].0);
        Some(EpochEnd { epoch: LeaderEpoch(floor), end: Offset(end) })
    }

    /// Answers as a leader: an error, the point of divergence, or whether there are records.
    fn answer(&self, asked: Position) -> (ErrorCode, Option<EpochEnd>) {
        if asked.last_epoch >= LeaderEpoch(0) {
            let Some(end) = self.end_of(asked.last_epoch) else { return (ErrorCode::OFFSET_OUT_OF_RANGE, None) };
            if asked.offset.0 >= self.start && (end.epoch < asked.last_epoch || end.end < asked.offset) {
                return (ErrorCode::NONE, Some(end));
            }
        }
        let is_there = (self.start..=self.end).contains(&asked.offset.0);
        (if is_there { ErrorCode::NONE } else { ErrorCode::OFFSET_OUT_OF_RANGE }, None)
    }
}

/// Three replicas, and a controller that is always right.
#[derive(Debug)]
struct Cluster {
    replicas: [Replica; 3],
    epoch: i32,
    leader: usize,
    /// Where the leader's log ended when the epoch began.
    epoch_start: i64,
    isr: SortedSet<usize>,
    /// How far each follower has come in this epoch, as the leader knows it.
    fetched: [Option<i64>; 3],
    committed: SortedMap<i64, i32>,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            replicas: Default::default(),
            epoch: 0,
            leader: 0,
            epoch_start: 0,
            isr: (0..3).collect(),
            fetched: [None; 3],
            committed: SortedMap::new(),
        };
        cluster.elect(0);
        cluster
    }

    fn elect(&mut self, who: usize) {
        self.epoch += 1;
        self.leader = who;
        self.fetched = [None; 3];
        self.epoch_start = self.replicas[who].end;
        self.replicas[who].begin(self.epoch, self.epoch_start);
    }

    fn commit(&mut self) {
        let leader = self.replicas[self.leader].end;
        let ends = self.isr.iter().map(|&who| if who == self.leader { leader } else { self.fetched[who].unwrap_or(0) });
        let committed = ends.min().unwrap();
        let leader = &mut self.replicas[self.leader];
        leader.high_watermark = leader.high_watermark.max(committed);
        let up_to = leader.high_watermark;
        self.committed.extend(leader.records.range(..up_to).map(|(&offset, &epoch)| (offset, epoch)));
    }

    /// Sends one request of a follower, which gets at most `count` records. Returns whether anything changed.
    fn fetch(&mut self, who: usize, count: i64) -> Result<bool, TestCaseError> {
        let leader = self.replicas[self.leader].clone();
        let follower = &self.replicas[who];
        let last_epoch = follower.epochs.last().map_or(LeaderEpoch::NONE, |last| LeaderEpoch(last.0));
        let position = Position { epoch: LeaderEpoch(self.epoch), offset: Offset(follower.end), last_epoch };
        let (error, diverging) = leader.answer(position);
        let mut next = fetched(position, error, diverging, |epoch| follower.end_of(epoch));
        if next == Next::AskForOffsets {
            next = out_of_range(position, Offset(leader.start), Offset(leader.end));
        }
        let before = (follower.start, follower.end, follower.epochs.clone(), follower.high_watermark);
        let is_here = |offset: i64| follower.records.get(&offset) == leader.records.get(&offset);
        let follower_end = follower.end;
        match next {
            Next::Append => {
                if self.fetched[who] < Some(position.offset.0) {
                    self.fetched[who] = Some(position.offset.0);
                }
                // A new leader may not know the high watermark yet, but has all committed records in its log.
                if position.offset.0 >= leader.high_watermark.max(self.epoch_start) {
                    self.isr.insert(who);
                }
                self.commit();
                let leader = &self.replicas[self.leader].clone();
                let follower = &mut self.replicas[who];
                for (&offset, &epoch) in leader.records.range(follower.end..).take(count as usize) {
                    follower.append(offset, epoch);
                }
                let (known, end) = (Offset(follower.high_watermark), Offset(follower.end));
                follower.high_watermark = high_watermark(known, Offset(leader.high_watermark), end).0;
                follower.advance_start(leader.start.min(follower.high_watermark));
            }
            Next::Truncate(to) => {
                prop_assert!(to.0 <= follower_end);
                prop_assert!((to.0..follower_end).all(|offset| !is_here(offset)), "a common record was truncated");
                self.replicas[who].truncate(to.0);
            }
            Next::StartAt(at) | Next::CopyAgain(at) => {
                prop_assert!(at.0 > follower_end);
                self.replicas[who] = Replica { start: at.0, end: at.0, high_watermark: at.0, ..Replica::default() };
            }
            Next::BeginBehindCopies | Next::BackOff => {}
            Next::AskForOffsets => unreachable!("it was answered"),
        }
        let after = &self.replicas[who];
        Ok(before != (after.start, after.end, after.epochs.clone(), after.high_watermark))
    }

    fn check(&self) -> Result<(), TestCaseError> {
        for &who in &self.isr {
            let replica = &self.replicas[who];
            for (offset, epoch) in self.committed.range(replica.start..) {
                prop_assert_eq!(replica.records.get(offset), Some(epoch), "replica {} lost the record {}", who, offset);
            }
        }
        Ok(())
    }
}

/// One history of elections, appends and fetches. At the end, the logs have to agree.
fn live(steps: Vec<(i32, usize, i64)>) -> Result<(), TestCaseError> {
    let mut cluster = Cluster::new();
    for (step, who, count) in steps {
        match step {
            0 if cluster.isr.contains(&who) => cluster.elect(who),
            1 if who != cluster.leader => _ = cluster.isr.remove(&who),
            2 => {
                let leader = &mut cluster.replicas[cluster.leader];
                let to = leader.start + count;
                leader.advance_start(to.min(leader.high_watermark));
            }
            3..6 => {
                for _ in 0..count {
                    let (epoch, leader) = (cluster.epoch, &mut cluster.replicas[cluster.leader]);
                    leader.append(leader.end, epoch);
                }
                cluster.commit();
            }
            _ if who != cluster.leader => _ = cluster.fetch(who, count)?,
            _ => {}
        }
        cluster.check()?;
    }
    let followers = (0..3).filter(|who| *who != cluster.leader).collect::<Vec<_>>();
    let mut quiet = 0;
    for round in 0.. {
        prop_assert!(round < 200, "they never agree: {cluster:?}");
        let mut is_any = false;
        for &who in &followers {
            is_any |= cluster.fetch(who, 3)?;
            cluster.check()?;
        }
        // The high watermark needs one more round.
        quiet = if is_any { 0 } else { quiet + 1 };
        if quiet == 2 {
            break;
        }
    }
    let leader = &cluster.replicas[cluster.leader];
    for who in followers {
        let follower = &cluster.replicas[who];
        // The follower may know of a DeleteRecords that the new leader has missed.
        prop_assert!(follower.start >= leader.start);
        prop_assert_eq!(follower.end, leader.end);
        prop_assert!(follower.records.iter().eq(leader.records.range(follower.start..)));
        prop_assert_eq!(follower.high_watermark, leader.end);
    }
    Ok(())
}

fn steps() -> impl Strategy<Value = Vec<(i32, usize, i64)>> {
    proptest::collection::vec((0..10, 0..3_usize, 1..4_i64), 0..80)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Whatever their histories, all logs become equal to the leader's, and committed records are never truncated.
    #[test]
    fn logs_converge_and_keep_what_was_committed(steps in steps()) {
        live(steps)?;
    }
}

/// The same histories each time.
pub(crate) fn logs_converge() {
    let config = ProptestConfig { cases: 500, max_shrink_iters: 0, failure_persistence: None, ..Default::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    runner.run(&steps(), live).unwrap();
}

fn at(offset: i64, last_epoch: i32) -> Position {
    Position { epoch: LeaderEpoch(9), offset: Offset(offset), last_epoch: LeaderEpoch(last_epoch) }
}

fn end(epoch: i32, end: i64) -> Option<EpochEnd> {
    Some(EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) })
}

#[test]
fn an_answer_that_would_change_nothing_is_not_asked_for_again_at_once() {
    assert_eq!(fetched(at(8, 3), ErrorCode::NONE, end(3, 8), |_| end(3, 8)), Next::BackOff);
    assert_eq!(fetched(at(8, 3), ErrorCode::NONE, end(2, -1), |_| end(2, 8)), Next::BackOff);
    assert_eq!(out_of_range(at(8, 3), Offset(0), Offset(8)), Next::BackOff);
    assert_eq!(out_of_range(at(8, 3), Offset(-1), Offset(-1)), Next::BackOff);
}

#[test]
fn a_follower_without_epochs_truncates_to_where_the_leader_says() {
    assert_eq!(fetched(at(8, 3), ErrorCode::NONE, end(2, 6), |_| None), Next::Truncate(Offset(6)));
}
