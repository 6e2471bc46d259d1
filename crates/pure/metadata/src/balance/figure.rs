//! One figure of all brokers, such as bytes: how much each of them has, and how much is fair.
//!
//! A change is good if the sum of the squares of all differences gets smaller. Because every change has to do that,
//! none is ever taken back, and each search ends.

use super::CLOSE;

/// A change has to lower the sum of squares by this, so that rounding cannot cause one.
pub(super) const GAIN_MIN: f64 = 1e-9;

#[derive(Debug)]
pub(super) struct Figure {
    load: Vec<f64>,
    share: Vec<f64>,
    /// What differences are measured in.
    unit: f64,
    least: f64,
}

impl Figure {
    /// # Arguments
    /// - `load`, `share`: what each broker has, and what is fair.
    /// - `least`: with a smaller share than this, a broker's difference is measured as if it had this one.
    pub(super) fn new(load: Vec<f64>, share: Vec<f64>, least: f64) -> Self {
        let sharing = share.iter().filter(|share| **share > 0.0).count();
        let unit = (load.iter().sum::<f64>() / sharing.max(1) as f64).max(least);
        Self { load, share, unit, least }
    }

    pub(super) fn excess(&self, broker: usize) -> f64 {
        self.load[broker] - self.share[broker]
    }

    /// The difference that is `part` of a broker's share.
    pub(super) fn slack(&self, broker: usize, part: f64) -> f64 {
        self.share[broker].max(self.least) * part
    }

    pub(super) fn is_off(&self, broker: usize, part: f64) -> bool {
        self.excess(broker).abs() > self.slack(broker, part)
    }

    /// By how much the sum of squares changes if `amount` moves.
    pub(super) fn change(&self, amount: f64, from: usize, to: usize) -> f64 {
        2.0 * amount * (amount - self.excess(from) + self.excess(to)) / (self.unit * self.unit)
    }

    pub(super) fn pass_on(&mut self, amount: f64, from: usize, to: usize) {
        self.load[from] -= amount;
        self.load[to] += amount;
    }

    /// Whether one of the two is so far from its share that a move is worth it.
    pub(super) fn calls_for(&self, from: usize, to: usize) -> bool {
        let (over, under) = (self.excess(from), self.excess(to));
        over > under && (over > self.slack(from, CLOSE) || under < -self.slack(to, CLOSE))
    }
}
