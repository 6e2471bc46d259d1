//! The escapes of JSON (RFC 8259, section 7). Python writes `ü` as `\u00fc`, Go does that with `&`, and PHP writes `/`
//! as `\/`.

use std::borrow::Cow;

use crate::escape::is_control;

/// Applies [`unescape`] if the text starts like JSON. Elsewhere, as in a Windows path, a backslash is no escape.
#[must_use]
pub fn readable_json(text: &str) -> Cow<'_, str> {
    if text.trim_start().starts_with(['{', '[', '"']) { unescape(text) } else { text.into() }
}

/// Replaces the unnecessary escapes in JSON, or in a fragment of it, with their characters. The JSON keeps its meaning,
/// and gains no control characters.
#[must_use]
pub fn unescape(json: &str) -> Cow<'_, str> {
    if !json.contains('\\') {
        return json.into();
    }
    let (mut plain, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(at) = rest.find('\\') {
        let (c, len) = escape(&rest.as_bytes()[at..]).unwrap_or(('\\', 1));
        if is_control(c) || matches!(c, '"' | '\\') {
            plain.push_str(&rest[..at + len]);
        } else {
            plain.push_str(&rest[..at]);
            plain.push(c);
        }
        rest = &rest[at + len..];
    }
    (plain + rest).into()
}

/// The character and the length of the escape that `json` begins with.
pub(super) fn escape(json: &[u8]) -> Option<(char, usize)> {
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
    fn only_escapes_of_printable_characters_are_replaced() {
        assert_eq!(readable_json(r#"{"a":"M\u00FCller \ud83d\ude00\/"}"#), r#"{"a":"Müller 😀/"}"#);
        for kept in [r#""\\u00fc \u0022\" \u005c \n\u001b\u202e\u009b \ud83d \u00f\ü\"#, r"C:\u00fc"] {
            assert_eq!(readable_json(kept), kept);
        }
    }
}
