//! Snapshots of any connector, of which one suffers a fault, while an operator follows the table's advice.

use std::collections::BTreeSet;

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
    /// The row is deleted without an event.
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
    let (put, lose) = ((0..6).prop_map(Step::Put), (1..6).prop_map(Step::Lose));
    let rest = prop_oneof![Just(Step::Snapshot), (0..3).prop_map(Step::Race), Just(Step::Sync), Just(Step::Prune)];
    let step = prop_oneof![1 => put, 1 => lose, 6 => rest];
    prop::collection::vec(step, 0..8)
}

struct World {
    source: Source,
    rows: BTreeSet<i32>,
    table: Table,
}

impl World {
    fn ids(&self) -> Vec<i32> {
        self.rows.iter().copied().collect()
    }

    fn suffer(&mut self, fault: Fault) {
        let (ids, source) = (self.ids(), &mut self.source);
        match fault {
            Fault::Crash(counts) => {
                let partitions = source.partitions;
                source.snapshot_of(&ids, |index, id| index < counts[(id % partitions) as usize]);
                source.restarts += 1;
            }
            Fault::Retry(count) => {
                let start = source.log.len();
                source.snapshot(&ids);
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
            }
            Step::Lose(id) => _ = self.rows.remove(&id),
            Step::Snapshot => self.source.snapshot(&self.ids()),
            Step::Race(partition) => {
                let start = self.source.log.len();
                self.source.snapshot(&self.ids());
                let mut visible = self.source.clone();
                let events = visible.log.split_off(start);
                visible.log.extend(events.into_iter().filter(|it| it.at.partition != partition));
                visible.sync(&mut self.table);
            }
            Step::Sync => self.source.sync(&mut self.table),
            Step::Prune => {
                self.source.sync(&mut self.table);
                if let Ok(kept) = self.table.prune() {
                    assert!(self.rows.iter().all(|id| kept.contains(&i64::from(*id))), "a live row was pruned");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases * 4, ..ProptestConfig::default() })]

    #[test]
    fn pruning_keeps_every_live_row_and_the_advice_repairs_the_table(
        (partitions, is_mongodb) in (1..4, any::<bool>()),
        (before, fault, after) in (steps(), faults(), steps()),
    ) {
        let source = Source { name: (if is_mongodb { "collection" } else { "table" }, "t"), ..Source::new(partitions) };
        let mut world = World { source, rows: (0..6).collect(), table: Table::default() };
        world.apply(&Step::Snapshot);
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
        prop_assert_eq!(world.table.keys(), Vec::from_iter(world.rows.iter().map(|id| i64::from(*id))));
    }
}
