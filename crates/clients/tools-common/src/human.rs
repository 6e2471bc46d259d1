//! Numbers, sizes and durations for people.

use std::ops::Range;

/// A list such as `1,2,3`; a dash if it is empty.
pub fn list(things: impl IntoIterator<Item = impl ToString>) -> String {
    let all: Vec<String> = things.into_iter().map(|thing| thing.to_string()).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(",") }
}

/// The first few names, and how many more there are.
pub fn abridged(names: &[impl ToString]) -> String {
    const NAMES_MAX: usize = 5;
    let first = names.iter().take(NAMES_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        more => format!("{first} and {} more", count(more as i64)),
    }
}

/// A size in bytes, in the unit that makes the number smaller than 1,024.
#[must_use]
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= 1024.0 && unit < UNITS.len() - 1 {
        value /= 1024.0;
        unit += 1;
    }
    match (unit, value) {
        (0, _) => format!("{bytes} B"),
        (_, 100.0..) => format!("{value:.0} {}", UNITS[unit]),
        _ => format!("{value:.1} {}", UNITS[unit]),
    }
}

/// A number with thousands separators.
#[must_use]
pub fn count(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A duration, in the unit that makes it easy to read.
#[must_use]
pub fn duration(milliseconds: u64) -> String {
    match milliseconds {
        0..1_000 => format!("{milliseconds} ms"),
        1_000..120_000 => format!("{}.{} s", milliseconds / 1_000, milliseconds % 1_000 / 100),
        120_000..7_200_000 => format!("{} min", milliseconds / 60_000),
        7_200_000..172_800_000 => format!("{} h", milliseconds / 3_600_000),
        _ => format!("{} days", milliseconds / 86_400_000),
    }
}

/// `1 partition`, `2 partitions`.
#[must_use]
pub fn counted(number: i64, noun: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{} {noun}{s}", count(number))
}

/// Ascending numbers, such as `0-4,7`.
#[must_use]
pub fn ranges(numbers: &[i32]) -> String {
    let runs = numbers.chunk_by(|a, b| a + 1 == *b);
    let run = |run: &[i32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    runs.map(run).collect::<Vec<_>>().join(",")
}

/// The same in about `len` characters, such as `0-4,7 and 9 more`. No number or range is cut.
#[must_use]
pub fn first_ranges(numbers: &[i32], len: usize) -> String {
    let mut shown = 0;
    for run in numbers.chunk_by(|a, b| a + 1 == *b) {
        if shown > 0 && ranges(&numbers[..shown + run.len()]).len() > len {
            return format!("{} and {} more", ranges(&numbers[..shown]), count((numbers.len() - shown) as i64));
        }
        shown += run.len();
    }
    ranges(numbers)
}

/// Ranges of offsets with inclusive ends, such as `5-8, 12`.
#[must_use]
pub fn offset_ranges(ranges: &[Range<i64>]) -> String {
    let range = |range: &Range<i64>| match range.end.saturating_sub(1) {
        last if last > range.start => format!("{}-{last}", range.start),
        _ => range.start.to_string(),
    };
    ranges.iter().map(range).collect::<Vec<_>>().join(", ")
}

/// `offset 5`, `offsets 5-8, 12`.
#[must_use]
pub fn offsets(ranges: &[Range<i64>]) -> String {
    let is_one = matches!(ranges, [only] if only.end.saturating_sub(only.start) <= 1);
    format!("offset{} {}", if is_one { "" } else { "s" }, offset_ranges(ranges))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_that_fits() {
        let shown = [0, 999, 1_500, 119_999, 120_000, 7_200_000, 200_000_000].map(duration);
        assert_eq!(shown, ["0 ms", "999 ms", "1.5 s", "119.9 s", "2 min", "2 h", "2 days"]);
    }

    #[test]
    fn numbers_are_written_for_people() {
        assert_eq!([0, 1023, 1024, 1_500_000, 150 << 30].map(size), ["0 B", "1023 B", "1.0 KiB", "1.4 MiB", "150 GiB"]);
        assert_eq!([0, 999, 1000, -1_234_567].map(count), ["0", "999", "1,000", "-1,234,567"]);
        assert_eq!([1, 2000].map(|n| counted(n, "record")), ["1 record", "2,000 records"]);
        assert_eq!(ranges(&[0, 1, 2, 5, 7, 8]), "0-2,5,7-8");
        assert_eq!(
            [1, 5, 9].map(|len| first_ranges(&[0, 1, 2, 5, 7, 8], len)),
            ["0-2 and 3 more", "0-2,5 and 2 more", "0-2,5,7-8"]
        );
    }
}
