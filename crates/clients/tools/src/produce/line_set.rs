//! Some lines of an input, by number. Each partition is written by itself, so those that are written may have gaps.

use std::{fmt, ops::Range, str::FromStr};

use serde_json::{Value, json};
use tools_common::ToJson;

/// Ascending ranges with gaps between them. The first line is 1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LineSet(Vec<Range<u64>>);

impl LineSet {
    /// The first `count` lines.
    #[must_use]
    pub fn first(count: u64) -> Self {
        Self::of(std::iter::once(1..count.saturating_add(1)).collect())
    }

    pub(super) fn of(mut ranges: Vec<Range<u64>>) -> Self {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        Self(ranges)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of lines.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    #[must_use]
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    #[must_use]
    pub fn contains(&self, line: u64) -> bool {
        self.0.get(self.0.partition_point(|range| range.end <= line)).is_some_and(|range| range.start <= line)
    }

    #[must_use]
    pub fn with(&self, other: &Self) -> Self {
        Self::of([&self.0[..], &other.0].concat())
    }

    pub(super) fn without(&self, other: &Self) -> Self {
        let mut left = Vec::new();
        for range in &self.0 {
            let mut start = range.start;
            let holes = &other.0[other.0.partition_point(|hole| hole.end <= range.start)..];
            for hole in holes.iter().take_while(|hole| hole.start < range.end) {
                left.push(start..hole.start);
                start = hole.end;
            }
            left.push(start..range.end);
        }
        Self::of(left)
    }

    /// The text that [`FromStr`] reads.
    #[must_use]
    pub fn argument(&self) -> String {
        match &self.0[..] {
            [] => "0".to_owned(),
            [only] if only.start == 1 => (only.end - 1).to_string(),
            [only] => format!("{}-{}", only.start, only.end - 1),
            [first, ..] if is_like_a_number(&self.to_string()) => format!("{}-{self}", first.start),
            _ => self.to_string(),
        }
    }
}

/// Whether a text could also be one number with separators of thousands, as `22,704` could.
fn is_like_a_number(text: &str) -> bool {
    let has_digits = |group: &str, lengths: Range<usize>| lengths.contains(&group.len()) && !group.contains('-');
    text.split_once(',')
        .is_some_and(|(first, rest)| has_digits(first, 1..4) && rest.split(',').all(|group| has_digits(group, 3..4)))
}

/// Such as `1-20,23,30-31`.
impl fmt::Display for LineSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, range) in self.0.iter().enumerate() {
            write!(f, "{}{}", if i == 0 { "" } else { "," }, range.start)?;
            if range.end - range.start > 1 {
                write!(f, "-{}", range.end - 1)?;
            }
        }
        Ok(())
    }
}

impl FromStr for LineSet {
    type Err = &'static str;

    /// A number alone means so many lines from the start.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(count) = text.trim().parse() {
            return Ok(Self::first(count));
        }
        if is_like_a_number(text.trim()) {
            return Err("expected a number without commas, or single lines as ranges, such as 22-22,704-704");
        }
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let number = |text: &str| text.trim().parse::<u64>().ok().filter(|line| *line > 0);
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then_some(first..last.checked_add(1)?)
        };
        let ranges = text.split(',').map(range).collect::<Option<Vec<_>>>();
        ranges.map(Self::of).ok_or("expected a number of lines, or lines such as 1-100,105,110-120")
    }
}

impl ToJson for LineSet {
    fn to_json(&self) -> Value {
        self.0.iter().map(|range| json!({ "first": range.start, "last": range.end - 1 })).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_can_be_typed() {
        for (holes, left) in [("3-4,9,12-30", "1-2,5-8,10"), ("9", "10-10"), ("4-10", "3"), ("10", "0")] {
            let set = LineSet::first(10).without(&holes.parse().unwrap());
            assert_eq!(set.argument(), left);
            assert_eq!(left.parse(), Ok(set));
        }
    }
}
