//! Decodes text files as editors, shells and spreadsheets save them: in UTF-8, UTF-16 or Windows-1252.

/// The characters for the bytes 0x80 to 0x9f, where Windows-1252 differs from Latin-1. Five of them are undefined.
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘', '’',
    '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// The byte order of a UTF-16 text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Utf16 {
    Little,
    Big,
}

impl Utf16 {
    /// The order that a leading byte-order mark declares.
    #[must_use]
    pub fn declared(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xff, 0xfe, ..] => Some(Self::Little),
            [0xfe, 0xff, ..] => Some(Self::Big),
            _ => None,
        }
    }

    /// The declared order, or else the one that the zero byte of a leading Latin character reveals.
    #[must_use]
    pub fn detected(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [1..=0xff, 0, ..] => Some(Self::Little),
            [0, 1..=0xff, ..] => Some(Self::Big),
            _ => Self::declared(bytes),
        }
    }

    /// The code units. An odd last byte, such as a newline that a Unix tool has appended, is ignored.
    #[must_use]
    pub fn units(self, bytes: &[u8]) -> Vec<u16> {
        let unit = match self {
            Self::Little => u16::from_le_bytes,
            Self::Big => u16::from_be_bytes,
        };
        bytes.as_chunks().0.iter().copied().map(unit).collect()
    }

    /// The text, with U+FFFD for each unpaired surrogate. A byte-order mark is kept.
    #[must_use]
    pub fn decode_lossy(self, bytes: &[u8]) -> String {
        String::from_utf16_lossy(&self.units(bytes))
    }
}

/// UTF-8, or UTF-16 that has a byte-order mark. Returns the text without the mark, or `None` if it is invalid.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<String> {
    let text = match Utf16::declared(bytes) {
        Some(order) => String::from_utf16(&order.units(bytes)).ok()?,
        None => str::from_utf8(bytes).ok()?.to_owned(),
    };
    Some(without_mark(text))
}

/// Like [`decode`], but it also detects UTF-16 without a mark, and replaces invalid sequences with U+FFFD.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    without_mark(match Utf16::detected(bytes) {
        Some(order) => order.decode_lossy(bytes),
        None => String::from_utf8_lossy(bytes).into_owned(),
    })
}

/// Some converters add a second mark.
fn without_mark(mut text: String) -> String {
    text.drain(..text.len() - text.trim_start_matches('\u{feff}').len());
    text
}

/// Every byte is valid in Windows-1252, if the undefined ones are read as in Latin-1.
#[must_use]
pub fn decode_windows_1252(bytes: &[u8]) -> String {
    let character = |&byte: &u8| match byte {
        0x80..=0x9f => WINDOWS_1252[usize::from(byte - 0x80)],
        _ => char::from(byte),
    };
    bytes.iter().map(character).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Zürich 😀\r\n";

    fn utf16(text: &str) -> [Vec<u8>; 2] {
        [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| text.encode_utf16().flat_map(bytes).collect())
    }

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let marked = format!("\u{feff}{TEXT}");
        let [little, big] = utf16(&marked);
        for bytes in [TEXT.as_bytes(), marked.as_bytes(), &little, &big, &[&little[..], b"\n"].concat()] {
            assert_eq!(decode(bytes).as_deref(), Some(TEXT), "{bytes:x?}");
            assert_eq!(decode_lossy(bytes), TEXT, "{bytes:x?}");
        }
    }

    #[test]
    fn only_lossy_decoding_guesses_and_replaces() {
        for unmarked in utf16(TEXT) {
            assert_eq!((decode(&unmarked), decode_lossy(&unmarked).as_str()), (None, TEXT));
        }
        for invalid in [&b"a\xfc"[..], b"\xff\xfea\0\x3d\xd8", b"\xfe\xff\0a\xd8\x3d"] {
            assert_eq!((decode(invalid), decode_lossy(invalid).as_str()), (None, "a\u{fffd}"));
        }
    }

    #[test]
    fn windows_1252_differs_from_latin_1_only_in_its_control_characters() {
        assert_eq!(decode_windows_1252(b"\x7f\x80\x81\x9f\xa0\xfc"), "\x7f€\u{81}Ÿ\u{a0}ü");
    }
}
