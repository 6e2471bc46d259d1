//! The encodings of properties files.
//!
//! Java reads every properties file as Latin-1. Editors write UTF-8, the Windows code page, or UTF-16 with a byte-order
//! mark. ASCII is the same in all but the last, so most entries have one reading. If an entry has two, both are kept: a
//! directory that Apache Kafka created has the name that Java read.
//!
//! A file that is not UTF-16 is first converted to characters byte by byte, as in Java; [`written`] then restores what
//! its author wrote. So a line in another encoding than the rest affects no other line.

use protocol::text::{Utf16, decode_lossy, decode_windows_1252};

/// The characters of a file, and whether each stands for one byte.
pub(super) fn characters(bytes: &[u8]) -> (String, bool) {
    match Utf16::detected(bytes) {
        Some(_) => (decode_lossy(bytes), false),
        None => (bytes.iter().copied().map(char::from).collect(), true),
    }
}

/// The byte-order mark of UTF-8 as [`characters`] returns it. Files that were joined have it in the middle, too.
pub(super) const MARK: &str = "\u{ef}\u{bb}\u{bf}";

/// The text as its author wrote it. Each character of `text` stands for a byte. The bytes are UTF-8 if that is valid,
/// otherwise Windows-1252, which is Latin-1 with letters and quotes instead of control characters.
pub(super) fn written(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    let bytes: Vec<u8> = text.chars().filter_map(|c| u8::try_from(c).ok()).collect();
    String::from_utf8(bytes).unwrap_or_else(|invalid| decode_windows_1252(invalid.as_bytes()))
}
