//! The results of one dimension.

use std::fmt;

use crate::table;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cell {
    Value(f64),
    /// A cost that is smaller than the variation of the idle CPU that was subtracted from it.
    Noise,
    NotApplicable,
    Failed,
    TimedOut,
}

impl Cell {
    /// A cost from which idle CPU was subtracted.
    pub(super) fn cost(value: f64) -> Self {
        if value > 0.0 { Self::Value(value) } else { Self::Noise }
    }
}

impl From<f64> for Cell {
    fn from(value: f64) -> Self {
        Self::Value(value)
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            // Three significant digits.
            Self::Value(value) if value.fract() > 0.0 => {
                write!(f, "{value:.*}", (2.0 - value.log10().floor()).clamp(0.0, 6.0) as usize)
            }
            Self::Value(value) => write!(f, "{value}"),
            Self::Noise => f.write_str("below noise"),
            Self::NotApplicable => f.write_str("n/a"),
            Self::Failed => f.write_str("failed"),
            Self::TimedOut => f.write_str("timed out"),
        }
    }
}

/// The results of one system at one size.
#[derive(Debug, Default)]
pub(super) struct Results {
    pub(super) rows: Vec<(&'static str, Cell)>,
    /// Why the remaining rows were not measured.
    pub(super) ended: Option<Cell>,
    pub(super) errors: Vec<String>,
}

impl Results {
    fn cell(&self, row: &str) -> Cell {
        let found = self.rows.iter().find(|(name, _)| *name == row).map(|(_, cell)| *cell);
        found.or(self.ended).unwrap_or(Cell::NotApplicable)
    }
}

fn cells([small, large]: &[Results; 2], row: &str) -> [String; 3] {
    let (small, large) = (small.cell(row), large.cell(row));
    let ratio = match (small, large) {
        (Cell::Value(small), Cell::Value(large)) if small > 0.0 => format!("{:.2}", large / small),
        _ => String::new(),
    };
    [small.to_string(), large.to_string(), ratio]
}

pub(super) fn print(title: &str, sizes: [usize; 2], systems: &[(String, [Results; 2])]) {
    let all = || systems.iter().flat_map(|(_, results)| results);
    let mut rows = Vec::new();
    for (row, _) in all().flat_map(|results| &results.rows) {
        if !rows.contains(row) {
            rows.push(*row);
        }
    }
    let line = |row: &&str| {
        [(*row).to_owned()].into_iter().chain(systems.iter().flat_map(|(_, results)| cells(results, row))).collect()
    };
    let [small, large] = sizes;
    let columns =
        systems.iter().flat_map(|(name, _)| [format!("{name}, {small}"), format!("{name}, {large}"), "ratio".into()]);
    let columns = columns.collect::<Vec<_>>();
    let head = [""].into_iter().chain(columns.iter().map(String::as_str)).collect::<Vec<_>>();
    table::print(title, &head, &rows.iter().map(line).collect::<Vec<_>>());
    all().flat_map(|results| &results.errors).for_each(|error| println!("\n{error}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_was_not_measured_has_no_number_and_no_ratio() {
        let small = Results { rows: vec![("a", Cell::Value(0.01234)), ("b", Cell::Value(2.0))], ..Results::default() };
        let large = Results { rows: vec![("a", Cell::Value(123.4))], ended: Some(Cell::TimedOut), errors: Vec::new() };
        let results = [small, large];
        assert_eq!(cells(&results, "a"), ["0.0123", "123", "10000.00"]);
        assert_eq!(cells(&results, "b"), ["2", "timed out", ""]);
    }
}
