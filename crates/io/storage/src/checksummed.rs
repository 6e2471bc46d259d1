//! Lines of text with a checksum, for our own files. So each incomplete or damaged line can be detected on its own.

/// Adds the checksum and the newline to a line.
#[must_use]
pub fn with_checksum(line: &str) -> String {
    format!("{line} {:08x}\n", crc32c::crc32c(line.as_bytes()))
}

/// The lines of a file without their checksums and newlines; `None` for each invalid line.
pub fn verified_lines(bytes: &[u8]) -> impl Iterator<Item = Option<&str>> {
    bytes.split_inclusive(|&byte| byte == b'\n').map(verify)
}

fn verify(line: &[u8]) -> Option<&str> {
    let (line, crc) = std::str::from_utf8(line).ok()?.strip_suffix('\n')?.rsplit_once(' ')?;
    (crc == format!("{:08x}", crc32c::crc32c(line.as_bytes()))).then_some(line)
}
