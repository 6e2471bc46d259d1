//! Compares the maps and sets with those of the standard library, under random operations.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use proptest::prelude::*;

use super::{CHUNK, Entry, SortedMap, SortedSet};

/// Few enough keys that operations hit the same ones, and enough for several chunks.
const KEYS: i32 = 6 * CHUNK as i32;

#[derive(Debug, Clone)]
enum Step {
    Insert(i32, i32),
    /// Inserts many consecutive keys, as most maps grow.
    InsertAll(i32, i32),
    Remove(i32),
    Entry(i32),
    PopFirst,
    PopLast,
    Retain(i32),
    SplitOff(i32),
    Append(i32),
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0..KEYS;
    prop_oneof![
        8 => (key(), any::<i32>()).prop_map(|(key, value)| Step::Insert(key, value)),
        2 => (key(), key()).prop_map(|(from, to)| Step::InsertAll(from, to)),
        8 => key().prop_map(Step::Remove),
        2 => key().prop_map(Step::Entry),
        2 => Just(Step::PopFirst),
        2 => Just(Step::PopLast),
        1 => (2..9).prop_map(Step::Retain),
        1 => key().prop_map(Step::SplitOff),
        1 => key().prop_map(Step::Append),
    ]
}

fn apply(step: Step, map: &mut SortedMap<i32, i32>, model: &mut BTreeMap<i32, i32>) {
    match step {
        Step::Insert(key, value) => assert_eq!(map.insert(key, value), model.insert(key, value)),
        Step::InsertAll(from, to) => {
            map.extend((from..to).map(|key| (key, -key)));
            model.extend((from..to).map(|key| (key, -key)));
        }
        Step::Remove(key) => assert_eq!(map.remove(&key), model.remove(&key)),
        Step::Entry(key) => {
            match map.entry(key) {
                Entry::Occupied(entry) if key % 2 == 0 => assert_eq!(Some(entry.remove()), model.remove(&key)),
                entry => {
                    *entry.and_modify(|value| *value /= 2).or_insert(7) += 1;
                    *model.entry(key).and_modify(|value| *value /= 2).or_insert(7) += 1;
                }
            };
        }
        Step::PopFirst => assert_eq!(map.pop_first(), model.pop_first()),
        Step::PopLast => assert_eq!(map.pop_last(), model.pop_last()),
        Step::Retain(divisor) => {
            map.retain(|key, _| key % divisor == 0);
            model.retain(|key, _| key % divisor == 0);
        }
        Step::SplitOff(key) => assert!(map.split_off(&key).iter().eq(&model.split_off(&key))),
        Step::Append(key) => {
            let (mut rest, mut rest_of_model) = (map.split_off(&key), model.split_off(&key));
            rest.extend([(0, 1), (KEYS, 2)]);
            rest_of_model.extend([(0, 1), (KEYS, 2)]);
            map.append(&mut rest);
            model.append(&mut rest_of_model);
            assert!(rest.is_empty());
        }
    }
}

/// The chunks are neither empty nor too long, and their lengths add up.
fn check_chunks(map: &SortedMap<i32, i32>) {
    assert!(map.chunks.iter().all(|chunk| (1..=CHUNK).contains(&chunk.len())));
    assert_eq!(map.chunks.iter().map(Vec::len).sum::<usize>(), map.len());
}

proptest! {
    #[test]
    fn a_map_does_what_the_standard_one_does(steps in prop::collection::vec(step(), 0..200), a in 0..KEYS, b in 0..KEYS) {
        let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
        for step in steps {
            apply(step, &mut map, &mut model);
            check_chunks(&map);
            prop_assert!(map.iter().eq(&model));
        }
        prop_assert!(map.iter().rev().eq(model.iter().rev()));
        prop_assert_eq!(map.first_key_value(), model.first_key_value());
        prop_assert_eq!(map.last_key_value(), model.last_key_value());
        prop_assert_eq!(map.get(&a), model.get(&a));
        let (from, to) = (a.min(b), a.max(b) + 1);
        prop_assert!(map.range(from..to).eq(model.range(from..to)));
        prop_assert!(map.range(..=to).rev().eq(model.range(..=to).rev()));
        let after = (Bound::Excluded(from), Bound::Unbounded);
        prop_assert!(map.range(after).eq(model.range(after)));
        prop_assert!(map.range_mut(from..to).rev().eq(model.range_mut(from..to).rev()));
        prop_assert_eq!(map.range(to..from).count(), 0);
        prop_assert_eq!(map.range_mut(to..from).count(), 0);
        prop_assert!(map.clone().into_iter().eq(model));
    }

    #[test]
    fn a_set_does_what_the_standard_one_does(
        a in prop::collection::btree_set(0..KEYS, 0..200),
        b in prop::collection::btree_set(0..KEYS, 0..200),
    ) {
        let ours = |set: &BTreeSet<i32>| set.iter().rev().copied().collect::<SortedSet<_>>();
        let (x, y) = (ours(&a), ours(&b));
        prop_assert!(x.iter().eq(&a));
        prop_assert!(x.union(&y).eq(a.union(&b)));
        prop_assert!(x.difference(&y).eq(a.difference(&b)));
        prop_assert!(x.intersection(&y).eq(a.intersection(&b)));
        prop_assert_eq!(x.is_subset(&y), a.is_subset(&b));
        prop_assert_eq!(x.is_disjoint(&y), a.is_disjoint(&b));
        prop_assert_eq!(x.cmp(&y), a.cmp(&b));
        prop_assert_eq!(x == y, a == b);
    }
}

/// A map that is emptied one entry at a time frees its memory.
#[test]
fn a_map_that_shrinks_has_few_chunks() {
    let mut map = (0..10_000).map(|key| (key, ())).collect::<SortedMap<_, _>>();
    for key in (0..10_000).filter(|key| key % 100 != 0) {
        map.remove(&key);
    }
    assert_eq!(map.len(), 100);
    assert!(map.chunks.len() <= 100 / (CHUNK / 8), "{} chunks", map.chunks.len());
}
