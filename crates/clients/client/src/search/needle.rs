//! Finds text in bytes, even if it is written with JSON escapes or, optionally, in another case.

use std::ops::Range;

use memchr::{memchr, memmem::Finder};

use super::escapes::escape;

/// A text to search for.
#[derive(Clone, Debug)]
pub struct Needle {
    /// Case-folded if `ignores_case` is set.
    finder: Finder<'static>,
    ignores_case: bool,
    /// Whether the text has characters that some JSON writers escape.
    may_be_escaped: bool,
}

/// Approximates Unicode's full case folding. The round trip through upper case equates `ß` with `ss`, and `ς` with `σ`.
/// `İ` lowercases to `i` and a combining dot, which is dropped so that it matches a plain `i`.
fn fold(c: char) -> impl Iterator<Item = char> {
    c.to_lowercase().flat_map(char::to_uppercase).flat_map(char::to_lowercase).filter(|c| *c != '\u{307}')
}

/// Texts that differ only in case have the same result.
#[must_use]
pub fn fold_case(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().flat_map(fold).collect() }
}

impl Needle {
    #[must_use]
    pub fn new(text: &str, ignores_case: bool) -> Self {
        let text = if ignores_case { fold_case(text) } else { text.to_owned() };
        // `\u00df` folds to plain letters.
        let may_be_escaped =
            ignores_case || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" -_.,:@".contains(&byte));
        Self { finder: Finder::new(text.as_bytes()).into_owned(), ignores_case, may_be_escaped }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.finder.needle().is_empty()
    }

    /// Whether `bytes` are the whole text.
    #[must_use]
    pub fn equals(&self, bytes: &[u8]) -> bool {
        match str::from_utf8(bytes) {
            Ok(text) if self.ignores_case => fold_case(text).as_bytes() == self.finder.needle(),
            _ => bytes == self.finder.needle(),
        }
    }

    /// The first range of `bytes` that represents the text.
    #[must_use]
    pub fn find(&self, bytes: &[u8]) -> Option<Range<usize>> {
        let range = |at| at..at + self.finder.needle().len();
        let literal = match self.ignores_case {
            false => self.finder.find(bytes).map(range),
            true if bytes.is_ascii() => self.finder.find(&bytes.to_ascii_lowercase()).map(range),
            true => self.find_normalized(bytes, false),
        };
        if literal.is_none() && self.may_be_escaped && memchr(b'\\', bytes).is_some() {
            return self.find_normalized(bytes, true);
        }
        literal
    }

    /// Normalization changes lengths, so a second pass maps the match back to the original bytes.
    fn find_normalized(&self, bytes: &[u8], unescapes: bool) -> Option<Range<usize>> {
        let (mut normalized, mut at) = (Vec::with_capacity(bytes.len()), 0);
        while at < bytes.len() {
            at += self.normalize_first(&bytes[at..], unescapes, &mut normalized);
        }
        let first = self.finder.find(&normalized)?;
        let (mut start, mut end) = (0, 0);
        normalized.clear();
        while normalized.len() < first + self.finder.needle().len() {
            end += self.normalize_first(&bytes[end..], unescapes, &mut normalized);
            if normalized.len() <= first {
                start = end;
            }
        }
        Some(start..end)
    }

    /// Appends the first character, or an invalid byte, to `out`. Returns its length in `bytes`.
    fn normalize_first(&self, bytes: &[u8], unescapes: bool, out: &mut Vec<u8>) -> usize {
        let decoded = match bytes[0] {
            b'\\' if unescapes => escape(bytes),
            0x80.. if self.ignores_case => {
                let chunk = bytes[..bytes.len().min(4)].utf8_chunks().next();
                chunk.and_then(|chunk| chunk.valid().chars().next()).map(|c| (c, c.len_utf8()))
            }
            _ => None,
        };
        let Some((c, len)) = decoded else {
            out.push(if self.ignores_case { bytes[0].to_ascii_lowercase() } else { bytes[0] });
            return 1;
        };
        let mut push = |c: char| out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        if self.ignores_case {
            fold(c).for_each(push)
        } else {
            push(c)
        }
        len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_includes_the_escapes_that_represent_the_text() {
        for (text, json, matched) in [
            ("Müller", r#"{"\u00e4":"M\u00FCller"}"#, Some(r"M\u00FCller")),
            ("a😀/", r"\ud83d a\ud83d\ude00\/b", Some(r"a\ud83d\ude00\/")),
            ("müller", "Müller", None),
            ("ü", r"\\u00fc", None),
            ("ü", r"\u00f", None),
            ("ü", "\\", None),
        ] {
            let found = Needle::new(text, false).find(json.as_bytes());
            assert_eq!(found.map(|found| &json[found]), matched, "{json}");
        }
    }

    #[test]
    fn ignoring_case_covers_unicode_and_reports_the_original_range() {
        for (text, haystack, matched) in [
            ("milk", "Oat MILK", Some("MILK")),
            ("müller", "İẞ MÜLLER!", Some("MÜLLER")),
            ("müller", r"\u0130 M\u00DCLLER!", Some(r"M\u00DCLLER")),
            ("STRASSE", "Hauptstraße 1", Some("straße")),
            ("strasse", r"Stra\u00dfe", Some(r"Stra\u00dfe")),
            ("ΟΔΟΣ", "η οδος", Some("οδος")),
            ("istanbul", "in İstanbul.", Some("İstanbul")),
            ("istanbul", r"in \u0130stanbul.", Some(r"\u0130stanbul")),
            ("İSTANBUL", "in Istanbul.", Some("Istanbul")),
            ("İstanbul", "in i\u{307}stanbul.", Some("i\u{307}stanbul")),
            ("DIYARBAKIR", "in Diyarbakır.", Some("Diyarbakır")),
            ("s", "aßb", Some("ß")),
            (r"c:\new", r"ä C:\NEW", Some(r"C:\NEW")),
            ("muller", "Müller", None),
        ] {
            let found = Needle::new(text, true).find(haystack.as_bytes());
            assert_eq!(found.map(|found| &haystack[found]), matched, "{haystack}");
        }
        assert_eq!(Needle::new("ü", true).find(b"\xff\xc3\xc3\x9c\xc3"), Some(2..4));
        assert!(Needle::new("Ärger", true).equals("äRGER".as_bytes()) && !Needle::new("a", true).equals(b"ab"));
    }
}
