//! The part of a key, a value or a header that a page shows, and which of it people can read.

use std::ops::Range;

/// How many bytes are shown before a match that is far from the beginning.
const BEFORE_MATCH: usize = 256;

/// Fewer printable characters in a row are chance in binary data.
const RUN_MIN: usize = 4;

/// Some or all of the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    pub bytes: Vec<u8>,
    /// Where they begin in the whole.
    pub start: usize,
    /// The size of the whole.
    pub size: usize,
    /// Where the wanted text is in `bytes`.
    pub matched: Option<Range<usize>>,
}

/// A piece of an [`Excerpt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    Text(&'a str),
    /// The wanted text.
    Match(&'a str),
    /// Bytes that are no text.
    Bytes(&'a [u8]),
}

impl Excerpt {
    /// At most `max` bytes: the first ones, or else those around the match.
    pub(super) fn of(whole: Vec<u8>, matched: Option<Range<usize>>, max: usize) -> Self {
        let size = whole.len();
        if size <= max {
            return Self { bytes: whole, start: 0, size, matched };
        }
        // Not inside a character of UTF-8, or a text would no longer look like one.
        let boundary = |at: usize| {
            let is_inside = |at: &usize| whole.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
            (at.saturating_sub(3)..=at).rev().find(|at| !is_inside(at)).unwrap_or(at)
        };
        let far = matched.as_ref().filter(|matched| matched.end > max);
        let start = boundary(far.map_or(0, |matched| matched.start.saturating_sub(BEFORE_MATCH.min(max / 2))));
        let end = boundary(size.min(start + max));
        let matched = matched.map(|matched| matched.start.min(end) - start..matched.end.min(end) - start);
        Self { bytes: whole[start..end].to_vec(), start, size, matched }
    }

    /// Whether bytes follow that it does not have.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.start + self.bytes.len() < self.size
    }

    /// Where the wanted text begins in the whole.
    #[must_use]
    pub fn match_at(&self) -> Option<usize> {
        self.matched.as_ref().map(|matched| self.start + matched.start)
    }

    /// The bytes, if they are a text. A line of a log is one although it has codes for colours.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        let is_text = |text: &&str| text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\r' | '\t' | '\x1b'));
        std::str::from_utf8(&self.bytes).ok().filter(is_text)
    }

    /// All its bytes in order, split into what people can read and what they cannot.
    #[must_use]
    pub fn pieces(&self) -> Vec<Piece<'_>> {
        let matched =
            self.matched.clone().and_then(|at| Some((std::str::from_utf8(&self.bytes[at.clone()]).ok()?, at)));
        let (is_text, mut pieces) = (self.text().is_some(), Vec::new());
        let split = |range: Range<usize>, edge: Option<usize>| match std::str::from_utf8(&self.bytes[range.clone()]) {
            Ok("") => Vec::new(),
            Ok(text) if is_text => vec![Piece::Text(text)],
            _ => printable_runs(&self.bytes[range], edge),
        };
        match matched {
            None => return split(0..self.bytes.len(), None),
            Some((text, at)) => {
                pieces.extend(split(0..at.start, Some(at.start)));
                pieces.push(Piece::Match(text));
                pieces.extend(split(at.end..self.bytes.len(), Some(0)));
            }
        }
        pieces
    }
}

/// Splits binary data. A run that touches `edge` continues the match, so it may be short.
fn printable_runs(bytes: &[u8], edge: Option<usize>) -> Vec<Piece<'_>> {
    let (mut pieces, mut done, mut chunk_start) = (Vec::new(), 0, 0);
    for chunk in bytes.utf8_chunks() {
        let mut start = chunk_start;
        for line in chunk.valid().split_inclusive(char::is_control) {
            let run = line.trim_end_matches(char::is_control);
            let end = start + run.len();
            if run.chars().count() >= RUN_MIN || (!run.is_empty() && [Some(start), Some(end)].contains(&edge)) {
                pieces.extend((done < start).then(|| Piece::Bytes(&bytes[done..start])));
                pieces.push(Piece::Text(run));
                done = end;
            }
            start += line.len();
        }
        chunk_start = start + chunk.invalid().len();
    }
    pieces.extend((done < bytes.len()).then(|| Piece::Bytes(&bytes[done..])));
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_stays_a_text() {
        for begin in ["", "a", "ab"] {
            let whole = format!("{begin}{}x{}", "日".repeat(10), "日".repeat(10));
            let at = whole.find('x').unwrap();
            let first = Excerpt::of(whole.clone().into_bytes(), None, 16);
            assert!(first.text().unwrap().ends_with('日') && first.is_cut() && first.bytes.len() <= 16);
            let around = Excerpt::of(whole.into_bytes(), Some(at..at + 1), 16);
            assert!(around.text().unwrap().contains("日x日") && around.match_at() == Some(at), "{around:?}");
        }
    }

    #[test]
    fn binary_data_is_split_without_losing_a_byte() {
        let excerpt = Excerpt::of(b"\0ab\xffname\x01o-47x\x02".to_vec(), Some(11..13), 100);
        let (bytes, text) = (Piece::Bytes, Piece::Text);
        let expected = [bytes(b"\0ab\xff"), text("name"), bytes(b"\x01"), text("o-"), Piece::Match("47"), text("x")];
        assert_eq!(excerpt.pieces(), [&expected[..], &[bytes(b"\x02")]].concat());
    }
}
