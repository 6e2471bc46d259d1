//! Passes that alternate with those of a baseline, and the table of their ratios.

use anyhow::Result;

use crate::{
    rows::turns,
    table::{self, Spread},
};

/// Which of the two a pass measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Measured,
    Baseline,
}

/// What the median ratio should be.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Aim {
    AtLeast(f64),
    AtMost(f64),
    /// The line is only for information.
    None,
}

impl Aim {
    fn verdict(self, ratio: f64) -> String {
        let (text, is_met) = match self {
            Self::AtLeast(limit) => (format!("≥ {limit}"), ratio >= limit),
            Self::AtMost(limit) => (format!("≤ {limit}"), ratio <= limit),
            Self::None => return String::new(),
        };
        if is_met { text } else { text + ", missed" }
    }
}

#[derive(Debug)]
pub(crate) struct Line {
    what: String,
    aim: Aim,
    /// The measured figure and that of the baseline, for each round.
    pairs: Vec<(f64, f64)>,
}

impl Line {
    pub(crate) fn new(what: &str, aim: Aim, pairs: impl Iterator<Item = (f64, f64)>) -> Self {
        Self { what: what.to_owned(), aim, pairs: pairs.collect() }
    }
}

/// The `N` figures of the measured side and of the baseline, for each round.
#[derive(Debug)]
pub(crate) struct Rounds<const N: usize>(pub(crate) Vec<[[f64; N]; 2]>);

impl<const N: usize> Rounds<N> {
    /// Lets the two sides take turns.
    pub(crate) fn measure(what: &str, rounds: usize, mut pass: impl FnMut(Side) -> Result<[f64; N]>) -> Result<Self> {
        let mut all = Vec::new();
        for round in 0..=rounds {
            let mut both = [[0.0; N]; 2];
            for at in turns(round, 2) {
                both[at] = pass([Side::Measured, Side::Baseline][at])?;
            }
            eprintln!("Round {round}/{rounds} {what}: {:.2?}, baseline {:.2?}", both[0], both[1]);
            // The first round only warms up.
            if round > 0 {
                all.push(both);
            }
        }
        Ok(Self(all))
    }

    /// Compares the sides by one of their figures.
    pub(crate) fn line(&self, figure: usize, what: &str, aim: Aim) -> Line {
        Line::new(what, aim, self.0.iter().map(|[measured, baseline]| (measured[figure], baseline[figure])))
    }
}

pub(crate) fn print(title: &str, lines: &[Line]) {
    let cells = |line: &Line| {
        let median = |side: fn(&(f64, f64)) -> f64| {
            let median = Spread::of(line.pairs.iter().map(side)).median;
            format!("{median:.*}", if median < 10.0 { 2 } else { 0 })
        };
        let ratio = Spread::of(line.pairs.iter().map(|(measured, baseline)| measured / baseline));
        let (measured, baseline) = (median(|pair| pair.0), median(|pair| pair.1));
        vec![line.what.clone(), measured, baseline, ratio.to_string(), line.aim.verdict(ratio.median)]
    };
    let lines: Vec<_> = lines.iter().map(cells).collect();
    table::print(title, &["", "measured", "baseline", "ratio", "aim"], &lines);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_beyond_its_aim_is_marked() {
        assert_eq!(Aim::AtLeast(0.5).verdict(0.5), "≥ 0.5");
        assert_eq!(Aim::AtLeast(0.5).verdict(0.4), "≥ 0.5, missed");
        assert_eq!(Aim::AtMost(3.0).verdict(3.1), "≤ 3, missed");
        assert_eq!(Aim::AtMost(3.0).verdict(f64::NAN), "≤ 3, missed");
    }
}
