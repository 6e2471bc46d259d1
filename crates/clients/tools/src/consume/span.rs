//! Where to start and where to end in each partition, as `--offset` says it.

use std::str::FromStr;

use client::{admin::OffsetSpec, instant};
use protocol::types::{Offset, Timestamp};

/// Where to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    At(OffsetSpec),
    /// This many records before the end.
    Last(i64),
}

/// The first record that is not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End(pub OffsetSpec);

/// A start, or a range `START:END`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub start: Start,
    pub end: Option<End>,
}

const HOW: &str = "expected an offset, -N, 'beginning', 'end', @TIME, or a range such as 10:20 or @-2h:@-1h";

impl FromStr for Start {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "beginning" | "earliest" | "start" | "oldest" => return Ok(Self::At(OffsetSpec::Earliest)),
            "end" | "latest" | "newest" => return Ok(Self::At(OffsetSpec::Latest)),
            "stored" => return Err("use --group GROUP to resume from a group's committed offsets"),
            _ if text.starts_with("e@") => return Err("use --until @TIME to specify an end time"),
            _ => {}
        }
        // kcat writes `s@`.
        if let Some(time) = text.strip_prefix('@').or_else(|| text.strip_prefix("s@")) {
            return Ok(Self::At(OffsetSpec::Timestamp(instant::parse(time)?)));
        }
        match text.parse::<i64>() {
            Ok(last) if last < 0 => Ok(Self::Last(last.saturating_neg())),
            Ok(offset) if !text.starts_with('-') => Ok(Self::At(OffsetSpec::Offset(Offset(offset)))),
            _ => Err(HOW),
        }
    }
}

impl FromStr for End {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(Start::At(OffsetSpec::Earliest) | Start::Last(_)) | Err(HOW) => {
                Err("expected an offset, 'end' or @TIME")
            }
            Ok(Start::At(spec)) => Ok(Self(spec)),
            Err(how) => Err(how),
        }
    }
}

impl FromStr for Span {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let how = match text.parse() {
            Ok(start) => return Ok(Self { start, end: None }),
            Err(how) => how,
        };
        // Times have colons, too. The longest start wins, so that a time keeps its minutes and seconds.
        let (start, end) =
            text.rmatch_indices(':').find_map(|(at, _)| range(&text[..at], &text[at + 1..])).ok_or(how)?;
        Self::new(start, end)
    }
}

fn range(start: &str, end: &str) -> Option<(Start, Option<End>)> {
    let is_time = start.starts_with('@');
    let start = if matches!(start, "" | "@") { Start::At(OffsetSpec::Earliest) } else { start.parse().ok()? };
    let end = match (start, instant::span(end.trim_start_matches('+'))) {
        _ if end.is_empty() => return Some((start, None)),
        (Start::At(OffsetSpec::Timestamp(from)), Some(length)) => {
            End(OffsetSpec::Timestamp(Timestamp(from.0.saturating_add(length))))
        }
        // As in rpk, one `@` counts for both ends.
        _ if is_time && end != "end" => End(OffsetSpec::Timestamp(instant::parse(end).ok()?)),
        // It would look like a length.
        _ if end.starts_with('+') => return None,
        _ => end.parse().ok()?,
    };
    Some((start, Some(end)))
}

impl Span {
    /// # Errors
    /// The end is before the start.
    pub fn new(start: Start, end: Option<End>) -> Result<Self, &'static str> {
        let is_backwards = match (start, end) {
            (Start::At(OffsetSpec::Offset(from)), Some(End(OffsetSpec::Offset(to)))) => to < from,
            (Start::At(OffsetSpec::Timestamp(from)), Some(End(OffsetSpec::Timestamp(to)))) => to < from,
            _ => false,
        };
        if is_backwards { Err("the range ends before it starts") } else { Ok(Self { start, end }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_an_offset_a_word_or_a_time() {
        let at = |spec| Ok(Start::At(spec));
        assert_eq!("beginning".parse(), at(OffsetSpec::Earliest));
        assert_eq!("end".parse(), at(OffsetSpec::Latest));
        assert_eq!("42".parse(), at(OffsetSpec::Offset(Offset(42))));
        assert_eq!("-10".parse(), Ok(Start::Last(10)));
        assert_eq!("@1604188800".parse(), at(OffsetSpec::Timestamp(Timestamp(1_604_188_800_000))));
        assert_eq!("@1970-01-01".parse(), at(OffsetSpec::Timestamp(Timestamp(0))));
        for text in ["", "-", "-0", "@", "@soon", "@5", "1x", "2:+5", "9223372036854775808"] {
            assert!(text.parse::<Span>().is_err(), "{text}");
        }
    }

    #[test]
    fn the_colons_of_a_time_do_not_end_it() {
        let minute = |minutes: i64| OffsetSpec::Timestamp(Timestamp(minutes * 60_000));
        let expected = Ok(Span { start: Start::At(minute(1)), end: Some(End(minute(3))) });
        for end in ["@1970-01-01T00:03:00Z", "1970-01-01T00:03", "2m", "+2m"] {
            for start in ["@1970-01-01T00:01", "@1970-01-01T01:01:00+01:00"] {
                assert_eq!(format!("{start}:{end}").parse(), expected, "{start}:{end}");
            }
        }
    }
}
