//! Percent-encoding in paths and queries (RFC 3986).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

const ALL_BUT_UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Encodes a path segment. One that has only dots is encoded too, because it would refer to a directory.
#[must_use]
pub fn encoded(text: &str) -> String {
    let is_dots = text.bytes().all(|byte| byte == b'.');
    utf8_percent_encode(text, if is_dots { NON_ALPHANUMERIC } else { ALL_BUT_UNRESERVED }).to_string()
}

/// Encodes the value of a query parameter.
#[must_use]
pub fn encoded_value(text: &str) -> String {
    utf8_percent_encode(text, ALL_BUT_UNRESERVED).to_string()
}

/// Decodes a name or value in a query or form, where a plus is a space.
pub(crate) fn decoded(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

/// Decodes a path segment, where a plus is itself. `None` if it is not UTF-8.
#[must_use]
pub fn decoded_segment(text: &str) -> Option<String> {
    Some(percent_decode_str(text).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_stay_as_they_are() {
        assert_eq!(encoded("a-_.~*+/% é"), "a-_.~%2A%2B%2F%25%20%C3%A9");
        assert_eq!([encoded(".."), encoded_value("..")], ["%2E%2E", ".."]);
        for text in ["a+b/c%d é", ".."] {
            assert_eq!(decoded_segment(&encoded(text)).as_deref(), Some(text));
        }
    }

    #[test]
    fn a_percent_sign_without_two_digits_stays() {
        assert_eq!(decoded("100%+%4%2B"), "100% %4+");
        assert_eq!(decoded_segment("a+%+1").as_deref(), Some("a+%+1"));
        assert_eq!(decoded_segment("%FF"), None);
    }
}
