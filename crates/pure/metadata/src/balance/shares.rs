//! How much of a figure, such as bytes, each broker should hold.
//!
//! The most even spread is not always the same amount for all. A partition has one replica in each rack, as far as the
//! number of racks allows, so a broker that is alone in its rack holds more than the others:
//!
//! ```text
//! two replicas, rack a: 1   b: 2 3   of 100 partitions:   broker 1 holds 100, 2 and 3 hold 50 each
//! ```
//!
//! So first the racks share what there is, each between the least and the most that the rule allows, and then the
//! brokers of a rack share its part.

use protocol::sorted::SortedMap;

/// How many steps it takes to find a level: more than a number has bits.
const STEPS: usize = 64;

/// Someone who gets a part: in proportion to `weight`, but between `least` and `most`.
#[derive(Clone, Copy, Debug)]
struct Part {
    weight: f64,
    least: f64,
    most: f64,
}

/// Divides `total` into parts.
fn divide(total: f64, parts: &[Part]) -> Vec<f64> {
    let at = |level: f64| parts.iter().map(move |part| (part.weight * level).max(part.least).min(part.most));
    let lightest = parts.iter().map(|part| part.weight).fold(f64::INFINITY, f64::min);
    let (mut low, mut high) = (0.0, total / lightest);
    for _ in 0..STEPS {
        let middle = f64::midpoint(low, high);
        if at(middle).sum::<f64>() < total { low = middle } else { high = middle }
    }
    at(high).collect()
}

/// The share of each broker.
///
/// # Arguments
/// - `brokers`: the rack and weight of each. Racks are numbered from 0, without gaps.
/// - `amounts`: how much there is of the partitions with each number of replicas, counting one replica of each.
pub(super) fn of(brokers: &[(usize, f64)], amounts: &SortedMap<usize, f64>) -> Vec<f64> {
    let mut racks = vec![(0, 0.0); brokers.iter().map(|(rack, _)| rack + 1).max().unwrap_or(0)];
    for (rack, weight) in brokers {
        racks[*rack].0 += 1;
        racks[*rack].1 += weight;
    }
    let mut parts = racks.iter().map(|(_, weight)| Part { weight: *weight, least: 0.0, most: 0.0 }).collect::<Vec<_>>();
    for (&replicas, amount) in amounts {
        // The most replicas of a partition that any rack needs to have.
        let held = |most: usize| racks.iter().map(|(brokers, _)| most.min(*brokers)).sum::<usize>();
        let most = (1..=replicas).find(|most| held(*most) >= replicas).unwrap_or(replicas);
        for (part, (brokers, _)) in parts.iter_mut().zip(&racks) {
            part.least += amount * (most - 1).min(*brokers) as f64;
            part.most += amount * most.min(*brokers) as f64;
        }
    }
    let total = amounts.iter().map(|(replicas, amount)| *replicas as f64 * amount).sum();
    let one_of_each = amounts.values().sum();
    let mut shares = vec![0.0; brokers.len()];
    for (rack, amount) in divide(total, &parts).into_iter().enumerate() {
        let members = || brokers.iter().enumerate().filter(|(_, broker)| broker.0 == rack);
        let parts = members().map(|(_, (_, weight))| Part { weight: *weight, least: 0.0, most: one_of_each });
        let parts = divide(amount, &parts.collect::<Vec<_>>());
        members().zip(parts).for_each(|((broker, _), part)| shares[broker] = part);
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn racks_and_disks_decide_what_is_fair() {
        let shares = |brokers: &[(usize, f64)], replicas| {
            let shares = of(brokers, &SortedMap::from_iter([(replicas, 60.0)]));
            shares.into_iter().map(f64::round).collect::<Vec<_>>()
        };
        assert_eq!(shares(&[(0, 1.0), (0, 1.0), (0, 1.0)], 1), [20.0; 3]);
        assert_eq!(shares(&[(0, 1.0), (1, 1.0), (1, 1.0)], 2), [60.0, 30.0, 30.0], "each rack has one replica");
        assert_eq!(shares(&[(0, 1.0), (1, 1.0), (1, 1.0)], 1), [20.0; 3], "any rack may have it");
        assert_eq!(shares(&[(0, 1.0), (1, 1.0), (1, 1.0)], 3), [60.0; 3]);
        assert_eq!(shares(&[(0, 2.0), (0, 1.0), (0, 1.0)], 1), [30.0, 15.0, 15.0], "a disk of twice the size");
        assert_eq!(shares(&[(0, 9.0), (0, 1.0), (0, 1.0)], 2), [60.0, 30.0, 30.0], "one replica of each at most");
        assert_eq!(shares(&[], 1), [0.0; 0]);
    }
}
