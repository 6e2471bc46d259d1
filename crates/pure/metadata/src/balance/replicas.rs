//! Moves replicas from brokers that hold more than their share to those that hold less.
//!
//! Large replicas move first, as long as neither end passes its share, so that few bytes are copied. Then those to
//! which producers write much even out the writes, and small ones the number of replicas. What is left are replicas
//! that are larger than any difference. They move if that still makes the cluster more even.
//!
//! Each partition offers one of its replicas first, and the others only when the first ones of all partitions are not
//! enough. Otherwise whole partitions would move to new brokers, with three copies of the same records at a time.

use std::cmp::Reverse;

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

use super::{
    Broker, Cluster, Disk, NEARLY_DONE, Partition, Role,
    figure::{Figure, GAIN_MIN},
    shares,
};

/// What is evened out, as indexes of [`Placed::figures`].
const BYTES: usize = 0;
const REPLICAS: usize = 1;
const WRITES: usize = 2;
/// The least shares in which differences are measured: a few megabytes more are never worth a copy, and neither is one
/// replica more.
const LEAST: [f64; 3] = [(1 << 30) as f64, 10.0, (1 << 20) as f64];
/// How often to repeat all [`PASSES`]. Twice is usual.
const ROUNDS_MAX: usize = 20;

/// A number that looks random. Neighbours often have their replicas in turn, so their own numbers would all choose the
/// same broker.
fn mixed(index: usize) -> usize {
    ((index as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize
}

/// Looks at all replicas once, to even out one figure.
#[derive(Clone, Copy)]
struct Pass {
    figure: usize,
    /// Whether only replicas may move with which neither end passes its share.
    must_fit: bool,
}

const PASSES: [Pass; 6] = [
    Pass { figure: BYTES, must_fit: true },
    Pass { figure: WRITES, must_fit: true },
    Pass { figure: REPLICAS, must_fit: true },
    Pass { figure: BYTES, must_fit: false },
    Pass { figure: WRITES, must_fit: false },
    Pass { figure: REPLICAS, must_fit: false },
];

/// What a replica adds to each figure.
fn amounts(partition: &Partition) -> [f64; 3] {
    [partition.bytes as f64, 1.0, partition.written as f64]
}

/// A partition that may move. Brokers are indexes.
#[derive(Debug)]
struct Movable<'a> {
    name: &'a TopicPartition,
    before: Vec<usize>,
    now: Vec<usize>,
    bytes: u64,
    amounts: [f64; 3],
}

/// Where the replicas are.
#[derive(Debug)]
pub(super) struct Placed<'a> {
    ids: Vec<BrokerId>,
    /// Brokers with the same number share a rack. Drained ones have a number of their own, because their replicas leave
    /// the rack.
    racks: Vec<usize>,
    /// How many bytes may still arrive at each broker; `None` if it gets no replicas. What leaves it does not count,
    /// because both copies exist until the new one is complete.
    room: Vec<Option<u64>>,
    figures: [Figure; 3],
    partitions: Vec<Movable<'a>>,
}

impl<'a> Placed<'a> {
    /// The replicas as they are. Only partitions that `may_move` accepts can change, and only if they need not stay.
    pub(super) fn of(cluster: &'a Cluster, may_move: impl Fn(&Partition) -> bool) -> Self {
        let ids = cluster.brokers.keys().copied().collect::<Vec<_>>();
        let roles = cluster.brokers.values().map(|broker| broker.role).collect::<Vec<_>>();
        let open = || cluster.brokers.values().filter(|broker| broker.role == Role::Open);
        let names = open().map(|broker| (&broker.rack, ())).collect::<SortedMap<_, _>>();
        let names = names.keys().copied().collect::<Vec<_>>();
        let rack = |(index, broker): (usize, &Broker)| {
            let known = names.binary_search(&&broker.rack).ok().filter(|_| broker.role != Role::Drained);
            known.unwrap_or(names.len() + index)
        };
        let racks = cluster.brokers.values().enumerate().map(rack).collect::<Vec<_>>();
        let disks = open().map(|broker| broker.disk).collect::<Option<Vec<Disk>>>();
        let smallest = disks.and_then(|disks| disks.iter().map(|disk| disk.total).min()).filter(|total| *total > 0);
        let is_weighed = smallest.is_some();
        // A few megabytes do matter on a tiny disk.
        let least_bytes = smallest.map_or(LEAST[BYTES], |total| LEAST[BYTES].min(total as f64 / 4.0));
        let weight = |broker: &Broker| broker.disk.filter(|_| is_weighed).map_or(1.0, |disk| disk.total as f64);
        let open = cluster.brokers.values().enumerate().filter(|(_, broker)| broker.role == Role::Open);
        let open = open.map(|(index, broker)| (index, (racks[index], weight(broker)))).collect::<Vec<_>>();
        let weighed = open.iter().map(|(_, weighed)| *weighed).collect::<Vec<_>>();

        let mut loads = LEAST.map(|_| vec![0.0; ids.len()]);
        let mut totals = LEAST.map(|_| SortedMap::new());
        let mut partitions = Vec::new();
        for (name, partition) in &cluster.partitions {
            let held = partition.replicas.iter().filter_map(|id| ids.binary_search(id).ok()).collect::<Vec<_>>();
            let shared = held.iter().filter(|broker| matches!(roles[**broker], Role::Open | Role::Drained));
            let shared = shared.copied().collect::<Vec<_>>();
            let amounts = amounts(partition);
            for (figure, amount) in amounts.into_iter().enumerate().filter(|_| !shared.is_empty()) {
                shared.iter().for_each(|broker| loads[figure][*broker] += amount);
                *totals[figure].entry(shared.len()).or_insert(0.0) += amount;
            }
            if !partition.stays && held.len() == partition.replicas.len() && may_move(partition) {
                partitions.push(Movable { name, before: held.clone(), now: held, bytes: partition.bytes, amounts });
            }
        }
        let mut loads = loads.into_iter();
        let figures = [BYTES, REPLICAS, WRITES].map(|figure| {
            let load = loads.next().expect("there is one for each figure");
            let mut share = vec![0.0; ids.len()];
            let shares = shares::of(&weighed, &totals[figure]);
            open.iter().zip(shares).for_each(|((broker, _), fair)| share[*broker] = fair);
            Figure::new(load, share, if figure == BYTES { least_bytes } else { LEAST[figure] })
        });
        let room = cluster.room();
        Self { room: ids.iter().map(|id| room.get(id).copied()).collect(), ids, racks, figures, partitions }
    }

    /// How many replicas of a partition are in the rack of a broker.
    fn in_rack_of(&self, broker: usize, partition: usize) -> usize {
        self.partitions[partition].now.iter().filter(|other| self.racks[**other] == self.racks[broker]).count()
    }

    /// Whether a replica may move: the other broker has none and has room.
    fn may_move(&self, partition: usize, to: usize) -> bool {
        let Movable { before, now, bytes, .. } = &self.partitions[partition];
        self.room[to].is_some_and(|room| !now.contains(&to) && (before.contains(&to) || room >= *bytes))
    }

    fn move_replica(&mut self, partition: usize, from: usize, to: usize) {
        let Movable { before, now, bytes, amounts, .. } = &mut self.partitions[partition];
        let replica = now.iter_mut().find(|replica| **replica == from).expect("the replica is there");
        *replica = to;
        // A replica that returns, or moves on, is copied at most once.
        if let Some(room) = self.room[to].as_mut().filter(|_| !before.contains(&to)) {
            *room -= *bytes;
        }
        if let Some(room) = self.room[from].as_mut().filter(|_| !before.contains(&from)) {
            *room += *bytes;
        }
        for (figure, amount) in self.figures.iter_mut().zip(amounts) {
            figure.pass_on(*amount, from, to);
        }
    }

    /// Whether a move would be for the sake of this figure, and not only because of small differences of others.
    fn is_for(&self, figure: usize, partition: usize, from: usize, to: usize) -> bool {
        let own = self.figures[figure].change(self.partitions[partition].amounts[figure], from, to);
        own <= self.change(partition, from, to) / 2.0
    }

    /// By how much the sum of squares changes if a replica moves.
    fn change(&self, partition: usize, from: usize, to: usize) -> f64 {
        let amounts = self.partitions[partition].amounts;
        self.figures.iter().zip(amounts).map(|(figure, amount)| figure.change(amount, from, to)).sum()
    }

    /// Moves replicas to racks that have fewer of the same partition, the largest first.
    pub(super) fn spread_over_racks(&mut self) {
        let crowded = |partition: &usize| {
            let now = &self.partitions[*partition].now;
            now.iter().any(|broker| self.in_rack_of(*broker, *partition) > 1)
        };
        let mut crowded = (0..self.partitions.len()).filter(crowded).collect::<Vec<_>>();
        crowded.sort_by_key(|partition| Reverse(self.partitions[*partition].bytes));
        for partition in crowded {
            while let Some((from, to)) = self.to_another_rack(partition) {
                self.move_replica(partition, from, to);
            }
        }
    }

    fn to_another_rack(&self, partition: usize) -> Option<(usize, usize)> {
        let Movable { now, .. } = &self.partitions[partition];
        let mut best = None;
        for to in (0..self.ids.len()).filter(|to| self.may_move(partition, *to)) {
            for &from in now {
                let (left, there) = (self.in_rack_of(from, partition), self.in_rack_of(to, partition));
                if left >= there + 2 {
                    let rank = (there, self.change(partition, from, to));
                    if best.is_none_or(|(least, _)| rank < least) {
                        best = Some((rank, (from, to)));
                    }
                }
            }
        }
        best.map(|(_, ends)| ends)
    }

    /// Moves the replicas of drained brokers to others: each to a rack that has the fewest of its partition, and there
    /// to the broker that is furthest below its share. The largest go first. Returns how many bytes had no room.
    pub(super) fn evacuate(&mut self, is_drained: impl Fn(BrokerId) -> bool) -> u64 {
        let mut all = (0..self.partitions.len()).collect::<Vec<_>>();
        all.sort_by_key(|partition| Reverse(self.partitions[*partition].bytes));
        let mut without_room = 0;
        for partition in all {
            for from in self.partitions[partition].now.clone() {
                if !is_drained(self.ids[from]) {
                    continue;
                }
                let bytes = self.partitions[partition].bytes;
                let rank = |to: usize| (self.in_rack_of(to, partition), self.change(partition, from, to));
                let targets = (0..self.ids.len()).filter(|to| self.may_move(partition, *to));
                let best = targets.map(|to| (rank(to), to)).reduce(|a, b| if b.0 < a.0 { b } else { a });
                match best {
                    Some((_, to)) => self.move_replica(partition, from, to),
                    None => without_room += bytes,
                }
            }
        }
        without_room
    }

    /// Moves replicas until all brokers are close to their shares, if one is off by the part `worth_it`.
    pub(super) fn level(&mut self, worth_it: f64) {
        let is_off = |figure: &Figure| (0..self.ids.len()).any(|broker| figure.is_off(broker, worth_it));
        if !self.figures.iter().any(is_off) {
            return;
        }
        for _ in 0..ROUNDS_MAX {
            let moved = PASSES.map(|pass| self.pass(pass));
            if !moved.contains(&true) {
                break;
            }
        }
    }

    /// Looks at every replica of the brokers above their share once. Returns whether any has moved.
    fn pass(&mut self, pass: Pass) -> bool {
        let Pass { figure, must_fit } = pass;
        let mut offers = vec![Vec::new(); self.ids.len()];
        for (index, partition) in self.partitions.iter().enumerate() {
            let size = match figure {
                BYTES if must_fit => u64::MAX - partition.bytes,
                // The fewest bytes for what producers write.
                WRITES => (partition.bytes as f64 / partition.amounts[WRITES].max(1.0)) as u64,
                _ => partition.bytes,
            };
            for (position, broker) in partition.now.iter().enumerate() {
                let turn = (position + mixed(index)) % partition.now.len();
                offers[*broker].push((turn, size, index));
            }
        }
        let mut sources = (0..self.ids.len()).collect::<Vec<_>>();
        sources.sort_by(|a, b| self.figures[figure].excess(*b).total_cmp(&self.figures[figure].excess(*a)));
        let mut any = false;
        for from in sources {
            let offers = &mut offers[from];
            offers.sort_unstable();
            let mut targets = self.targets(figure, from);
            for (_, _, partition) in offers {
                if targets.is_empty() {
                    break;
                }
                if let Some(to) = self.best_target(pass, *partition, from, &targets) {
                    self.move_replica(*partition, from, to);
                    targets = self.targets(figure, from);
                    any = true;
                }
            }
        }
        any
    }

    /// The brokers that should get something from this one, the emptiest first.
    fn targets(&self, figure: usize, from: usize) -> Vec<usize> {
        let figure = &self.figures[figure];
        let mut targets = (0..self.ids.len()).filter(|to| figure.calls_for(from, *to)).collect::<Vec<_>>();
        let fullness = |broker: usize| figure.excess(broker) / figure.slack(broker, 1.0);
        targets.sort_by(|a, b| fullness(*a).total_cmp(&fullness(*b)));
        targets
    }

    fn best_target(&self, pass: Pass, partition: usize, from: usize, targets: &[usize]) -> Option<usize> {
        let amounts = self.partitions[partition].amounts;
        let bytes = &self.figures[BYTES];
        let fits = |to: usize| {
            let figure = &self.figures[pass.figure];
            // Half a replica more or less is as near as it gets.
            let half = amounts[pass.figure] / 2.0;
            let is_fitting = figure.excess(from) >= half && figure.excess(to) <= -half;
            // Other figures must not cost the balance of bytes, or the next plan would restore it.
            let there = bytes.excess(to) + amounts[BYTES];
            let limit = bytes.slack(to, NEARLY_DONE).max(bytes.excess(from));
            let keeps_bytes = pass.figure == BYTES || there <= limit;
            let is_meant = pass.figure != WRITES || self.is_for(WRITES, partition, from, to);
            keeps_bytes && is_meant && (is_fitting || !pass.must_fit)
        };
        let keeps_racks = |to: usize| {
            self.racks[from] == self.racks[to] || self.in_rack_of(to, partition) < self.in_rack_of(from, partition)
        };
        let may_go = |to: &usize| {
            fits(*to)
                && self.may_move(partition, *to)
                && keeps_racks(*to)
                && self.change(partition, from, *to) < -GAIN_MIN
        };
        targets.iter().copied().find(may_go)
    }

    /// The replicas of each partition that may change. A new replica is at the place of the one that it replaces.
    pub(super) fn into_lists(self) -> Vec<(&'a TopicPartition, Vec<BrokerId>)> {
        let ids = |brokers: &[usize]| brokers.iter().map(|broker| self.ids[*broker]).collect();
        self.partitions.iter().map(|partition| (partition.name, ids(&partition.now))).collect()
    }
}
