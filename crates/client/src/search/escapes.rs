//! Finds text that is written with the escapes of JSON (RFC 8259, section 7). Python writes `ü` as `\u00fc`, Go does
//! that with `&`, and PHP writes `/` as `\/`.

use std::ops::Range;

use memchr::{memchr, memmem::Finder};

/// The first bytes of `json` that stand for the text, with their escapes.
pub(super) fn find(text: &Finder<'_>, json: &[u8]) -> Option<Range<usize>> {
    memchr(b'\\', json)?;
    let (mut plain, mut rest) = (Vec::with_capacity(json.len()), json);
    while let Some(at) = memchr(b'\\', rest) {
        plain.extend_from_slice(&rest[..at]);
        let (c, len) = escape(&rest[at..]).unwrap_or(('\\', 1));
        plain.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[at + len..];
    }
    plain.extend_from_slice(rest);
    let start = written_len(json, text.find(&plain)?);
    Some(start..start + written_len(&json[start..], text.needle().len()))
}

/// How many bytes of `json` stand for its first `len` bytes of text.
fn written_len(json: &[u8], len: usize) -> usize {
    let (mut written, mut plain) = (0, 0);
    while plain < len && written < json.len() {
        let (of_text, of_json) = escape(&json[written..]).map_or((1, 1), |(c, len)| (c.len_utf8(), len));
        (written, plain) = (written + of_json, plain + of_text);
    }
    written
}

/// The character and the length of the escape that `json` begins with.
fn escape(json: &[u8]) -> Option<(char, usize)> {
    let c = match json.strip_prefix(b"\\")?.first()? {
        b'u' => {
            let units = std::iter::once(unit(json)?).chain(unit(&json[6..]));
            let c = char::decode_utf16(units).next()?.ok()?;
            return Some((c, 6 * c.len_utf16()));
        }
        byte @ (b'"' | b'\\' | b'/') => char::from(*byte),
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => return None,
    };
    Some((c, 2))
}

/// The number in a `\u` with four digits.
fn unit(json: &[u8]) -> Option<u16> {
    let digits = json.strip_prefix(b"\\u")?.get(..4)?;
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_has_the_escapes_that_stand_for_the_text() {
        for (text, json, matched) in [
            ("Müller", r#"{"\u00e4":"M\u00FCller"}"#, Some(r"M\u00FCller")),
            ("a😀/", r"\ud83d a\ud83d\ude00\/b", Some(r"a\ud83d\ude00\/")),
            ("ü", r"\\u00fc", None),
            ("ü", r"\u00f", None),
            ("ü", "\\", None),
        ] {
            let found = find(&Finder::new(text), json.as_bytes());
            assert_eq!(found.map(|found| &json[found]), matched, "{json}");
        }
    }
}
