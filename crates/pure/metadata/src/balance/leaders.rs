//! Evens out how many partitions each broker leads, and how much producers write to these. This copies nothing: the
//! first replica in the list is the preferred leader, so another one takes its place.

use protocol::types::{BrokerId, TopicPartition};

use super::{
    CLOSE, Cluster, Role,
    figure::{Figure, GAIN_MIN},
};

/// How often all partitions are looked at. Two or three times are usual.
const ROUNDS_MAX: usize = 8;
/// The least shares in which differences are measured, of partitions and of writes.
const LEAST: [f64; 2] = [10.0, (1 << 20) as f64];

/// Changes which replica is first, where a broker leads much more or less than the others.
///
/// # Arguments
/// - `lists`: the replicas of the partitions that may change.
/// - `worth_it`: from this part of its share on, a difference is worth a change.
pub(super) fn level(cluster: &Cluster, lists: &mut [(&TopicPartition, Vec<BrokerId>)], worth_it: f64) {
    let open = cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Open);
    let open = open.map(|(id, _)| *id).collect::<Vec<_>>();
    let place = |id: &BrokerId| open.binary_search(id).ok();
    let written = |name: &TopicPartition| cluster.partitions[name].written as f64;
    let mut led = LEAST.map(|_| vec![0.0; open.len()]);
    let mut count = |replicas: &[BrokerId], written: f64, by: f64| {
        if let Some(leader) = replicas.first().and_then(place) {
            led[0][leader] += by;
            led[1][leader] += by * written;
        }
    };
    // Partitions that stay as they are have leaders, too.
    cluster.partitions.iter().for_each(|(name, partition)| count(&partition.replicas, written(name), 1.0));
    for (name, replicas) in &*lists {
        count(&cluster.partitions[*name].replicas, written(name), -1.0);
        count(replicas, written(name), 1.0);
    }
    let mut least = LEAST.into_iter();
    let mut figures = led.map(|load| {
        let share = load.iter().sum::<f64>() / open.len().max(1) as f64;
        Figure::new(load, vec![share; open.len()], least.next().expect("there is one for each figure"))
    });
    let is_off = |figures: &[Figure], broker, part| figures.iter().any(|figure| figure.is_off(broker, part));
    if !(0..open.len()).any(|broker| is_off(&figures, broker, worth_it)) {
        return;
    }
    for _ in 0..ROUNDS_MAX {
        let mut any = false;
        for (name, replicas) in &mut *lists {
            let amounts = [1.0, written(name)];
            let Some(from) = replicas.first().and_then(place) else { continue };
            let change = |to| figures.iter().zip(amounts).map(|(figure, amount)| figure.change(amount, from, to)).sum();
            let others = (1..replicas.len()).filter_map(|position| Some((position, place(&replicas[position])?)));
            let others = others.map(|(position, to)| (change(to), position, to));
            let Some((gain, position, to)) = others.min_by(|a: &(f64, _, _), b| a.0.total_cmp(&b.0)) else { continue };
            if gain < -GAIN_MIN && (is_off(&figures, from, CLOSE) || is_off(&figures, to, CLOSE)) {
                replicas.swap(0, position);
                figures.iter_mut().zip(amounts).for_each(|(figure, amount)| figure.pass_on(amount, from, to));
                any = true;
            }
        }
        if !any {
            break;
        }
    }
}
