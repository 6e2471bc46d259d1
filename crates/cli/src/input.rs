//! Lines of text in the formats that editors, Windows and spreadsheets write.
//!
//! A line ends with `\n` or `\r\n`, and the last one may have no line end. A byte-order mark at the start is not text;
//! it shows that the rest is UTF-8 or UTF-16. We return lines in UTF-8 without line ends and byte-order mark. Other
//! bytes are not changed.

use std::{
    collections::VecDeque,
    io::{self, BufRead, BufReader, Cursor, Read},
};

use protocol::text::Utf16;

mod doubts;

pub(crate) use doubts::RECORDS_AS_JSON;

/// How many bytes to read at once.
const BUFFER_SIZE: usize = 64 * 1024;

/// The longest line, in MiB. No record can be larger.
const LINE_MIB_MAX: u64 = 256;

/// Up to this length, a line is kept without asking whether it can be of any use.
const SHORT_LINE_MAX: u64 = 1 << 20;

/// A line, unless it is too long to keep.
pub(crate) enum Line {
    Whole(Vec<u8>),
    /// Its length in bytes.
    TooLong(u64),
}

/// The source: standard input or a file.
type Source = Box<dyn Read + Send>;

pub(crate) struct Lines {
    input: BufReader<Source>,
    /// Whether only `\n` has a meaning.
    as_is: bool,
    is_begun: bool,
}

impl Lines {
    /// Reads the lines of a text.
    pub(crate) fn of_text(source: impl Read + Send + 'static) -> Self {
        Self { input: BufReader::with_capacity(BUFFER_SIZE, Box::new(source)), as_is: false, is_begun: false }
    }

    /// Reads exactly the bytes between two `\n`.
    pub(crate) fn as_they_are(source: impl Read + Send + 'static) -> Self {
        Self { as_is: true, ..Self::of_text(source) }
    }

    /// Waits for the start of the input. Returns `None` if it is empty, and else why it does not look like lines of
    /// text, if it does not.
    pub(crate) fn look(&mut self) -> io::Result<Option<Option<&'static str>>> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        self.begin()?;
        Ok(Some(if self.as_is { None } else { doubts::about(self.input.fill_buf()?) }))
    }

    /// The whole input with its line ends, but without a byte-order mark, and converted from UTF-16.
    pub(crate) fn into_text(mut self) -> io::Result<impl BufRead> {
        self.begin()?;
        Ok(self.input)
    }

    fn begin(&mut self) -> io::Result<()> {
        if std::mem::replace(&mut self.is_begun, true) || self.as_is { Ok(()) } else { self.heed_mark() }
    }

    /// The next line without its line end; `None` at the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        match self.next_within(&|| u64::MAX)? {
            Some(Line::Whole(line)) => Ok(Some(line)),
            Some(Line::TooLong(_)) => Err(too_long()),
            None => Ok(None),
        }
    }

    /// The same, but for a long line it asks `longest` how many bytes are worth keeping.
    pub(crate) fn next_within(&mut self, longest: &dyn Fn() -> u64) -> io::Result<Option<Line>> {
        if !self.is_begun {
            self.begin()?;
        }
        let mut line = Vec::new();
        let len = self.input.by_ref().take(SHORT_LINE_MAX).read_until(b'\n', &mut line)? as u64;
        if len == 0 {
            return Ok(None);
        }
        if len == SHORT_LINE_MAX && !line.ends_with(b"\n") {
            let longest = longest().clamp(SHORT_LINE_MAX, LINE_MIB_MAX << 20);
            self.input.by_ref().take(longest - len).read_until(b'\n', &mut line)?;
            if line.len() as u64 == longest && !line.ends_with(b"\n") {
                drop(line);
                let len = longest + self.input.by_ref().take((LINE_MIB_MAX << 20) - longest).skip_until(b'\n')? as u64;
                return if len == LINE_MIB_MAX << 20 { Err(too_long()) } else { Ok(Some(Line::TooLong(len))) };
            }
        }
        if line.pop_if(|last| *last == b'\n').is_some() && !self.as_is {
            line.pop_if(|last| *last == b'\r');
        }
        Ok(Some(Line::Whole(line)))
    }

    /// Whether the next line is available without waiting.
    pub(crate) fn has_next(&self) -> bool {
        self.input.buffer().contains(&b'\n')
    }

    /// Skips a byte-order mark, and remembers the encoding.
    fn heed_mark(&mut self) -> io::Result<()> {
        let mark_len = match self.input.fill_buf()?.first() {
            Some(0xef) => 3,
            Some(0xfe | 0xff) => 2,
            _ => return Ok(()),
        };
        let mut mark = Vec::new();
        self.input.by_ref().take(mark_len).read_to_end(&mut mark)?;
        // The mark of UTF-32 begins like that of UTF-16.
        if mark == [0xff, 0xfe] && self.input.fill_buf()?.starts_with(&[0, 0]) {
            self.input.by_ref().take(2).read_to_end(&mut mark)?;
        }
        let rest = std::mem::replace(&mut self.input, BufReader::with_capacity(0, Box::new(io::empty())));
        let source: Source = match Utf16::declared(&mark) {
            Some(order) if mark.len() == 2 => Box::new(Utf16Reader::new(rest, order)),
            None if mark == "\u{feff}".as_bytes() => Box::new(rest),
            _ => Box::new(Cursor::new(mark).chain(rest)),
        };
        self.input = BufReader::with_capacity(BUFFER_SIZE, source);
        Ok(())
    }
}

fn too_long() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a line is longer than {LINE_MIB_MAX} MiB"))
}

/// Converts UTF-16 to UTF-8.
struct Utf16Reader<R> {
    input: R,
    order: Utf16,
    /// Bytes that are not complete yet: half a unit, or half of a surrogate pair.
    rest: Vec<u8>,
    text: VecDeque<u8>,
}

impl<R: Read> Utf16Reader<R> {
    fn new(input: R, order: Utf16) -> Self {
        Self { input, order, rest: Vec::new(), text: VecDeque::new() }
    }
}

impl<R: Read> Read for Utf16Reader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;
        let broken = || {
            io::Error::new(io::ErrorKind::InvalidData, "the input starts as UTF-16 but contains invalid UTF-16 data")
        };
        while self.text.is_empty() {
            let mut bytes = [0; 8 * 1024];
            let len = self.input.read(&mut bytes)?;
            if len == 0 {
                return if self.rest.is_empty() { Ok(0) } else { Err(broken()) };
            }
            self.rest.extend_from_slice(&bytes[..len]);
            let mut units = self.order.units(&self.rest);
            units.pop_if(|last| HIGH_SURROGATES.contains(last));
            self.rest.drain(..2 * units.len());
            self.text.extend(String::from_utf16(&units).map_err(|_| broken())?.into_bytes());
        }
        self.text.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, as a slow pipe may.
    struct Slow(Cursor<Vec<u8>>);

    impl Read for Slow {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            let len = out.len().min(1);
            self.0.read(&mut out[..len])
        }
    }

    fn read(mut lines: Lines) -> io::Result<Vec<Vec<u8>>> {
        std::iter::from_fn(|| lines.next().transpose()).collect()
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let text = "Zürich\n\n😀 €\r inside";
        let windows = text.replace('\n', "\r\n");
        let expected: Vec<_> = text.split('\n').map(|line| line.as_bytes().to_vec()).collect();
        for saved in [
            text.as_bytes().to_vec(),
            windows.as_bytes().to_vec(),
            format!("{text}\n").into_bytes(),
            format!("{windows}\r\n").into_bytes(),
            format!("\u{feff}{windows}").into_bytes(),
            utf16(&windows, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(read(Lines::of_text(Cursor::new(saved.clone()))).unwrap(), expected, "{saved:x?}");
            assert_eq!(read(Lines::of_text(Slow(Cursor::new(saved.clone())))).unwrap(), expected, "{saved:x?}");
        }
    }

    #[test]
    fn bytes_that_are_no_text_pass() {
        for bytes in [&b"\xff"[..], b"\xef", b"\xef\xbbx", b"\xff\xff\xfe", b"caf\xe9\0"] {
            assert_eq!(read(Lines::of_text(Cursor::new(bytes))).unwrap(), [bytes], "{bytes:x?}");
        }
        assert!(read(Lines::of_text(Cursor::new(b""))).unwrap().is_empty());
        for cut in [&b"\xff\xfea"[..], b"\xff\xfe\x3d\xd8", b"\xff\xfe\x3d\xd8a\0"] {
            assert!(read(Lines::of_text(Cursor::new(cut))).is_err(), "{cut:x?}");
        }
    }

    #[test]
    fn a_line_without_an_end_does_not_fill_the_memory() {
        let error = read(Lines::of_text(io::repeat(b'x'))).unwrap_err();
        assert!(error.to_string().contains("256 MiB"), "{error}");
    }

    #[test]
    fn who_wants_bytes_gets_them() {
        let saved = b"\xef\xbb\xbfa\r\n\r\n\xff";
        assert_eq!(read(Lines::as_they_are(Cursor::new(saved))).unwrap(), [&b"\xef\xbb\xbfa\r"[..], b"\r", b"\xff"]);
    }
}
