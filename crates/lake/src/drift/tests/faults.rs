//! Snapshots of any connector, of which one suffers a fault, while an operator follows the table's advice.

use super::*;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The connector crashes, and each partition has received only this many of the first events.
    Crash([usize; 3]),
    /// The producer sends this many of the last partition's events again.
    Retry(usize),
}

#[derive(Clone, Debug)]
enum Step {
    Put(i32),
    /// The row is deleted without an event, unless it is the last: the snapshot of an empty table has no events.
    Lose(i32),
    Snapshot,
    /// A round of the writer takes its end offsets before a new snapshot's events have reached this partition.
    Race(i32),
    Sync,
    Prune,
}

fn faults() -> impl Strategy<Value = Fault> {
    prop_oneof![3 => [0..9_usize, 0..9, 0..9].prop_map(Fault::Crash), 1 => (1..4_usize).prop_map(Fault::Retry)]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let (put, lose) = ((0..6).prop_map(Step::Put), (0..6).prop_map(Step::Lose));
    let rest = prop_oneof![Just(Step::Snapshot), (0..3).prop_map(Step::Race), Just(Step::Sync), Just(Step::Prune)];
    let step = prop_oneof![1 => put, 2 => lose, 5 => rest];
    prop::collection::vec(step, 0..8)
}

struct World {
    source: Source,
    rows: BTreeSet<i32>,
    /// The rows that the events show to exist: those of the latest snapshot, and those that were streamed since.
    /// `None` after an interrupted snapshot.
    revealed: Option<BTreeSet<i32>>,
    /// The keys of the latest snapshot, if it was interrupted and no run ID shows that.
    unmarked: BTreeSet<i32>,
    /// Whether that snapshot's first marker has arrived.
    has_first_marker: bool,
    /// Those keys, if the next snapshot has repeated neither one of them nor that marker, so that both look like one.
    ambiguous: BTreeSet<i32>,
    table: Table,
}

impl World {
    /// The source has taken its initial snapshot.
    fn new(partitions: i32, is_mongodb: bool, sends_run_id: bool, rows: i32) -> Self {
        let name = (if is_mongodb { "collection" } else { "table" }, "t");
        let source = Source { name, sends_run_id, ..Source::new(partitions) };
        let (revealed, unmarked, has_first_marker, ambiguous, table) = Default::default();
        let rows = (0..rows).collect();
        let mut world = Self { source, rows, revealed, unmarked, has_first_marker, ambiguous, table };
        world.snapshot();
        world
    }

    fn snapshot(&mut self) {
        self.source.snapshot(&self.ids());
        self.revealed = Some(self.rows.clone());
        let unmarked = std::mem::take(&mut self.unmarked);
        let is_revealed = !unmarked.is_disjoint(&self.rows) || self.has_first_marker && self.marks_first();
        self.ambiguous = if is_revealed { BTreeSet::new() } else { unmarked };
    }

    fn marks_first(&self) -> bool {
        self.source.name.0 == "table" && self.rows.len() > 1
    }

    fn assert_right_or_flagged(&self) {
        let Some(revealed) = &self.revealed else { return };
        let keys = BTreeSet::from_iter(self.table.keys().into_iter().map(|key| key as i32));
        let is_right = keys.is_superset(revealed) && keys.difference(revealed).all(|id| self.ambiguous.contains(id));
        assert!(is_right || !self.table.problems().is_empty(), "silently wrong");
    }

    fn ids(&self) -> Vec<i32> {
        self.rows.iter().copied().collect()
    }

    fn suffer(&mut self, fault: Fault) {
        match fault {
            Fault::Crash(counts) => {
                let partitions = self.source.partitions;
                let arrives = |index: usize, id: i32| index < counts[(id % partitions) as usize];
                self.source.snapshot_of(&self.ids(), arrives);
                if !self.source.sends_run_id {
                    self.unmarked = (0..).zip(self.ids()).filter(|(i, id)| arrives(*i, *id)).map(|it| it.1).collect();
                    self.has_first_marker = self.marks_first() && arrives(0, self.ids()[0]);
                }
                self.source.restarts += 1;
                self.revealed = None;
            }
            Fault::Retry(count) => {
                let start = self.source.log.len();
                self.snapshot();
                let source = &mut self.source;
                let last = source.log.last().unwrap().at;
                let own = source.log[start..].iter().filter(|it| it.at.partition == last.partition);
                let mut batch = own.cloned().collect::<Vec<_>>();
                batch.drain(..batch.len().saturating_sub(count));
                (last.offset + 1..).zip(&mut batch).for_each(|(offset, logged)| logged.at.offset = offset);
                source.log.extend(batch);
            }
        }
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Put(id) => {
                self.source.stream("u", &[id]);
                self.rows.insert(id);
                self.revealed.iter_mut().for_each(|revealed| _ = revealed.insert(id));
            }
            Step::Lose(id) => _ = self.rows.len() > 1 && self.rows.remove(&id),
            Step::Snapshot => self.snapshot(),
            Step::Race(partition) => {
                let start = self.source.log.len();
                self.snapshot();
                let mut visible = self.source.clone();
                let events = visible.log.split_off(start);
                visible.log.extend(events.into_iter().filter(|it| it.at.partition != partition));
                visible.sync(&mut self.table);
            }
            Step::Sync => {
                self.source.sync(&mut self.table);
                self.assert_right_or_flagged();
            }
            Step::Prune => {
                self.source.sync(&mut self.table);
                if let Ok(kept) = self.table.prune() {
                    assert!(self.rows.iter().all(|id| kept.contains(&i64::from(*id))), "a live row was pruned");
                }
                self.assert_right_or_flagged();
            }
        }
    }
}

#[test]
fn a_deleted_row_is_flagged_when_a_partition_cannot_tell_two_snapshots_apart() {
    use self::Step::{Lose, Put, Snapshot};
    for is_mongodb in [false, true] {
        for (partitions, rows, before, fault, after) in [
            (2, 2, &[Lose(1), Snapshot][..], None, &[][..]),
            (2, 2, &[Put(1), Lose(1), Snapshot], None, &[]),
            (2, 2, &[], Some(Fault::Crash([1, 0, 0])), &[Lose(0), Snapshot]),
            (3, 6, &[Lose(1)], Some(Fault::Retry(2)), &[]),
        ] {
            let mut world = World::new(partitions, is_mongodb, true, rows);
            before.iter().for_each(|step| world.apply(step));
            fault.into_iter().for_each(|fault| world.suffer(fault));
            after.iter().for_each(|step| world.apply(step));
            assert_ne!(world.source.synced().problems(), [], "{before:?}, {fault:?}, {after:?}");
        }
    }
}

#[test]
fn a_deleted_row_is_flagged_when_only_a_first_marker_shows_a_restart() {
    for (partitions, arrived, deleted) in [(2, [1, 2, 0], 1), (3, [1, 2, 3], 1), (2, [1, 0, 0], 0)] {
        let mut world = World::new(partitions, false, false, 6);
        world.suffer(Fault::Crash(arrived));
        [Step::Lose(deleted), Step::Snapshot].iter().for_each(|step| world.apply(step));
        assert_ne!(world.source.synced().problems(), [], "{partitions}, {arrived:?}");
    }
}

#[test]
fn a_restart_raises_no_alarm_in_a_single_partition() {
    let mut world = World::new(1, false, false, 6);
    world.suffer(Fault::Crash([3, 0, 0]));
    world.apply(&Step::Snapshot);
    assert_eq!(world.source.synced().problems(), []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases * 4, ..ProptestConfig::default() })]

    #[test]
    fn a_table_is_right_or_flagged_and_the_advice_repairs_it_without_losing_a_row(
        (partitions, is_mongodb, sends_run_id, rows) in (1..4, any::<bool>(), any::<bool>(), 2..7),
        (before, fault, after) in (steps(), faults(), steps()),
    ) {
        let mut world = World::new(partitions, is_mongodb, sends_run_id, rows);
        before.iter().for_each(|step| world.apply(step));
        world.suffer(fault);
        after.iter().for_each(|step| world.apply(step));

        for _ in 0..3 {
            world.apply(&Step::Snapshot);
            world.apply(&Step::Prune);
            if world.table.problems().is_empty() {
                break;
            }
        }
        prop_assert_eq!(world.table.problems(), []);
        world.assert_right_or_flagged();
    }
}
