//! Tables and numbers for people.

pub(crate) use tools_common::human::{count, counted, duration, first_ranges, list, size};

use client::escape;
use unicode_width::UnicodeWidthStr as _;

/// How the cells of a column are aligned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Left,
    Right,
}

/// Rows under a header. Each column is as wide as its widest cell.
#[derive(Debug)]
pub(crate) struct Table {
    columns: Vec<(String, Side)>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these columns. If a name begins with `>`, the column is aligned to the right, for numbers.
    pub(crate) fn new(columns: &[&str]) -> Self {
        let column = |name: &&str| match name.strip_prefix('>') {
            Some(name) => (name.to_owned(), Side::Right),
            None => ((*name).to_owned(), Side::Left),
        };
        Self { columns: columns.iter().map(column).collect(), rows: Vec::new() }
    }

    /// Adds a row.
    ///
    /// # Panics
    /// If the number of cells differs from the number of columns.
    pub(crate) fn row(&mut self, cells: impl Into<Vec<String>>) {
        let cells = cells.into();
        assert_eq!(cells.len(), self.columns.len(), "a cell for each column");
        self.rows.push(cells.iter().map(|cell| escape::controls(cell).into_owned()).collect());
    }

    /// The header and the rows; nothing if there are no rows.
    pub(crate) fn lines(&self, indent: usize) -> Vec<String> {
        if self.rows.is_empty() {
            return Vec::new();
        }
        let width = |i: usize| {
            let cells = self.rows.iter().map(|row| row[i].width());
            cells.chain([self.columns[i].0.width()]).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let header: Vec<String> = self.columns.iter().map(|(name, _)| name.clone()).collect();
        let line = |cells: &Vec<String>| {
            let mut line = " ".repeat(indent);
            for ((cell, width), (_, side)) in cells.iter().zip(&widths).zip(&self.columns) {
                // The formatter pads by characters, but many Asian characters take two terminal columns.
                let padding = " ".repeat(width - cell.width());
                match side {
                    Side::Left => line.push_str(&format!("{cell}{padding}  ")),
                    Side::Right => line.push_str(&format!("{padding}{cell}  ")),
                }
            }
            line.trim_end().to_owned()
        };
        [&header].into_iter().chain(&self.rows).map(line).collect()
    }
}

/// Text without its middle, if it has more than `len` characters.
pub(crate) fn shortened(text: &str, len: usize) -> String {
    let count = text.chars().count();
    if count <= len {
        return text.to_owned();
    }
    let start = len / 3;
    let end = count - (len - start - 1);
    text.chars().take(start).chain(['…']).chain(text.chars().skip(end)).collect()
}

/// The value, or a dash.
pub(crate) fn or_dash(thing: Option<impl ToString>) -> String {
    thing.map_or_else(|| "-".to_owned(), |thing| thing.to_string())
}

/// The sum of some numbers, as `show` writes it. If one is unknown, the sum is only a minimum, and 0 becomes `unknown`.
pub(crate) fn total(parts: impl Iterator<Item = Option<i64>>, show: fn(i64) -> String, unknown: &str) -> String {
    match parts.fold((0, true), |(sum, is_whole), part| (sum + part.unwrap_or(0), is_whole && part.is_some())) {
        (sum, true) => show(sum),
        (0, false) => unknown.to_owned(),
        (sum, false) => format!("at least {}", show(sum)),
    }
}

/// Breaks text at spaces into lines of at most `width` columns; only a single word may be longer. A command
/// between backticks is one word: a part of it, copied alone, could do something else.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let command = rest.starts_with("`milena ").then(|| rest[1..].find('`')).flatten().map_or(0, |end| end + 1);
        let end = rest[command..].find(char::is_whitespace).map_or(rest.len(), |end| command + end);
        let word = &rest[..end];
        rest = rest[end..].trim_start();
        match lines.last_mut() {
            Some(line) if line.width() + 1 + word.width() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["TOPIC", ">SIZE"]);
        assert!(table.lines(0).is_empty());
        table.row(["orders".to_owned(), "1".to_owned()]);
        table.row(["zürich".to_owned(), "12345".to_owned()]);
        assert_eq!(table.lines(2), ["  TOPIC    SIZE", "  orders      1", "  zürich  12345"]);
    }

    #[test]
    fn a_list_without_anything_is_a_dash() {
        assert_eq!(list([1, 2]), "1,2");
        assert_eq!(list([0; 0]), "-");
    }

    #[test]
    fn a_long_name_keeps_its_start_and_its_end() {
        assert_eq!(shortened("zürich", 6), "zürich");
        assert_eq!(shortened("application-StreamThread-1", 12), "appl…hread-1");
    }

    #[test]
    fn text_is_broken_at_spaces() {
        assert_eq!(wrap("one two  three\nfour", 9), ["one two", "three", "four"]);
        assert_eq!(wrap("incomprehensible", 4), ["incomprehensible"]);
        assert_eq!(wrap("주문 주문", 8), ["주문", "주문"]);
        assert_eq!(wrap("run `milena a 'b  c'`. Then wait", 9), ["run", "`milena a 'b  c'`.", "Then wait"]);
    }
}
