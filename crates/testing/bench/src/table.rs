//! Tables of numbers.

use std::fmt;

use anyhow::Result;

use crate::results;

/// The minimum, median and maximum of some numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Spread {
    pub(crate) min: f64,
    /// The middle number, or the mean of the two in the middle.
    pub(crate) median: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// There must be at least one number.
    pub(crate) fn of(numbers: impl IntoIterator<Item = f64>) -> Self {
        let mut numbers: Vec<f64> = numbers.into_iter().collect();
        numbers.sort_by(f64::total_cmp);
        let middle = numbers.len() / 2;
        let median =
            if numbers.len() % 2 == 1 { numbers[middle] } else { f64::midpoint(numbers[middle - 1], numbers[middle]) };
        Self { min: numbers[0], median, max: numbers[numbers.len() - 1] }
    }
}

impl fmt::Display for Spread {
    /// Prints `median (min … max)` with the requested precision, or a single number alone. NaN stands for a number that
    /// is not known.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = f.precision().unwrap_or(2);
        if self.min.is_nan() || self.max.is_nan() {
            return f.write_str("n/a");
        }
        if self.min == self.max {
            return write!(f, "{:.digits$}", self.median);
        }
        // `pad` would use the precision as a maximum width.
        write!(f, "{:.digits$} ({:.digits$} … {:.digits$})", self.median, self.min, self.max)
    }
}

/// Prints a title and a Markdown table, so that a page can include it as it is. Columns fit their content; the first is
/// left-aligned and the others right-aligned.
pub(crate) fn print(title: &str, head: &[&str], lines: &[Vec<String>]) {
    let width = |column: usize| {
        let cells = lines.iter().map(|line| line[column].chars().count());
        cells.chain([head[column].chars().count()]).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let print_line = |cells: &[&str]| {
        print!("| {:<width$} |", cells[0], width = widths[0]);
        for (cell, width) in cells.iter().zip(&widths).skip(1) {
            print!(" {cell:>width$} |");
        }
        println!();
    };
    println!("\n{title}\n");
    print_line(head);
    print!("|{}|", "-".repeat(widths[0] + 2));
    widths[1..].iter().for_each(|width| print!("{}:|", "-".repeat(width + 1)));
    println!();
    for line in lines {
        print_line(&line.iter().map(String::as_str).collect::<Vec<_>>());
    }
}

/// Which of two numbers is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Better {
    /// The smaller one: a cost.
    Less,
    /// The larger one: a rate.
    More,
    /// Neither; the column is only for information.
    Neither,
}

impl Better {
    /// How many times better `ours` is than `theirs`.
    fn ratio(self, ours: f64, theirs: f64) -> f64 {
        if self == Self::Less { theirs / ours } else { ours / theirs }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Column<'a> {
    pub(crate) head: &'a str,
    /// The number of decimal places.
    pub(crate) digits: usize,
    pub(crate) better: Better,
}

/// A system and its passes; each pass has one number per column.
pub(crate) type Measured = (String, Vec<Vec<f64>>);

/// Prints the results of some systems, and the ratios of the first to each of the others. We calculate a ratio for each
/// pair of passes that ran right after each other. The passes are also [saved](results).
pub(crate) fn compare(title: &str, columns: &[Column<'_>], measured: &[Measured]) -> Result<()> {
    let mut lines = Vec::new();
    for (name, passes) in measured {
        let cell = |(at, column): (usize, &Column<'_>)| {
            format!("{:.*}", column.digits, Spread::of(passes.iter().map(|pass| pass[at])))
        };
        lines.push([name.clone()].into_iter().chain(columns.iter().enumerate().map(cell)).collect());
    }
    if let Some(((our_name, ours), others)) = measured.split_first() {
        for (name, theirs) in others {
            let cell = |(at, column): (usize, &Column<'_>)| {
                let ratios = Spread::of(ours.iter().zip(theirs).map(|(a, b)| column.better.ratio(a[at], b[at])));
                if column.better == Better::Neither { String::new() } else { format!("{ratios:.2}") }
            };
            let name = format!("{our_name}, times as good as {name}");
            lines.push([name].into_iter().chain(columns.iter().enumerate().map(cell)).collect());
        }
    }
    let head: Vec<&str> = [""].into_iter().chain(columns.iter().map(|column| column.head)).collect();
    print(title, &head, &lines);
    results::save(title, columns, measured)
}

/// The CPU seconds per GiB of each system in one row.
#[derive(Clone, Debug)]
pub(crate) struct Cost {
    /// The work, such as "append, 16 KiB".
    pub(crate) what: String,
    /// The cost of each system.
    pub(crate) of: Vec<(String, Spread)>,
}

impl Cost {
    /// Takes the costs from this column of a comparison.
    pub(crate) fn new(what: &str, measured: &[Measured], column: usize) -> Self {
        let of = |(name, passes): &Measured| (name.clone(), Spread::of(passes.iter().map(|pass| pass[column])));
        Self { what: what.to_owned(), of: measured.iter().map(of).collect() }
    }
}

/// Prints the cost per GiB, with a line for each row and a column for each system.
pub(crate) fn sum_up(costs: &[Cost]) {
    let mut names: Vec<&str> = Vec::new();
    for (name, _) in costs.iter().flat_map(|cost| &cost.of) {
        if !names.contains(&name.as_str()) {
            names.push(name);
        }
    }
    let line = |cost: &Cost| {
        let cell = |name: &&str| {
            let found = cost.of.iter().find(|(system, _)| system == name);
            found.map_or_else(String::new, |(_, spread)| format!("{spread:.2}"))
        };
        [cost.what.clone()].into_iter().chain(names.iter().map(cell)).collect()
    };
    let lines: Vec<Vec<String>> = costs.iter().map(line).collect();
    print("CPU seconds of the broker per GiB", &[&[""], &names[..]].concat(), &lines);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_middle_is_between_the_two_in_the_middle() {
        assert_eq!(Spread::of([3.0, 1.0, 2.0]), Spread { min: 1.0, median: 2.0, max: 3.0 });
        assert_eq!(format!("{:.1}", Spread::of([4.0, 1.0, 2.0, 3.0])), "2.5 (1.0 … 4.0)");
        assert_eq!(format!("{:.1}", Spread::of([4.0])), "4.0");
    }

    #[test]
    fn what_is_not_known_is_no_number() {
        assert_eq!(Spread::of([1.0, f64::NAN, 2.0]).to_string(), "n/a");
    }

    #[test]
    fn a_ratio_above_one_is_good_for_us() {
        assert_eq!(Better::Less.ratio(2.0, 6.0), 3.0, "of a cost");
        assert_eq!(Better::More.ratio(6.0, 2.0), 3.0, "of a rate");
    }
}
