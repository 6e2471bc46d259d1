//! Reads CSV as spreadsheets save it, and converts each row to a line of [`Input::Json`](super::Input::Json).
//!
//! The header and blank rows become empty lines, so line numbers are the spreadsheet's row numbers.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use protocol::{sorted::SortedSet, text::decode_windows_1252};
use serde_json::{Map, Value, json};
use tools_common::schemas::Encoder;

mod typed;

use typed::TypedRows;

/// These bound the memory for input that is not CSV, or has an unclosed quote.
const HEADER_BYTES_MAX: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 100 << 20;
const COLUMNS_MAX: usize = 1 << 14;

/// Windows' `copy` command appends it when it joins files.
const DOS_END_OF_FILE: u8 = 0x1a;

/// The delimiters that are detected in the header.
const DELIMITERS: &[u8] = b",;\t";

#[derive(Clone, Debug, Default)]
pub struct CsvOptions {
    /// By default, a `sep=` line or the header decides.
    pub delimiter: Option<u8>,
    pub key_column: Option<String>,
    /// By default, the value is a JSON object of all columns.
    pub value_column: Option<String>,
    /// Whether an empty cell in the value column is null.
    pub tombstones: bool,
    /// The encoder of the values, whose schema gives the columns their types. Without one, all cells are strings.
    pub encoder: Option<Encoder>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// All text so far was ASCII.
    Undecided,
    Utf8,
    Windows1252,
}

/// The position within a field. The parser accepts any quoting, so a stray quote would silently merge rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quoting {
    Start,
    /// After nothing but spaces and tabs. A quote here does not open a quoted field.
    Spaces,
    Unquoted,
    Open,
    /// After a closing quote, or the first of two quotes that stand for one.
    Closed,
    TextAfterQuote,
}

impl Quoting {
    fn after(self, byte: u8, delimiters: &[u8]) -> Self {
        match (self, byte) {
            (Self::Open, b'"') => Self::Closed,
            (Self::Open, _) | (Self::Start | Self::Closed, b'"') => Self::Open,
            _ if matches!(byte, b'\r' | b'\n') || delimiters.contains(&byte) => Self::Start,
            (Self::Closed, _) => Self::TextAfterQuote,
            (Self::Start | Self::Spaces, b' ' | b'\t') => Self::Spaces,
            _ => Self::Unquoted,
        }
    }
}

/// The rows of an input without a byte-order mark. Invalid input is an error of kind `InvalidData`.
#[derive(Debug)]
pub struct CsvRows<R> {
    input: BufReader<Chain<Cursor<Vec<u8>>, R>>,
    parser: Reader,
    delimiter: u8,
    options: CsvOptions,
    typed: Option<TypedRows>,
    encoding: Encoding,
    columns: Option<Vec<String>>,
    /// The number of the current row.
    number: u64,
    /// Whether the last row ended with `\r`, so that a following `\n` belongs to it.
    is_after_cr: bool,
    /// Whether neither the user nor the input has indicated the delimiter.
    is_delimiter_assumed: bool,
    has_space_before_quote: bool,
    has_formatted_number: bool,
    warnings: Vec<String>,
}

fn invalid(problem: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

impl<R: BufRead> CsvRows<R> {
    /// Waits for the header.
    pub fn new(mut input: R, options: CsvOptions) -> io::Result<Self> {
        let (mut header, mut candidates) = sniff(&mut input)?;
        let mut is_after_cr = false;
        // Spreadsheets do not show this line, so it is not a row.
        if let [b's', b'e', b'p', b'=', declared, b'\r' | b'\n'] | [b'"', b's', b'e', b'p', b'=', declared, b'"', _] =
            header[..]
        {
            is_after_cr = header.ends_with(b"\r");
            (header, candidates) = (Vec::new(), vec![declared]);
        }
        let is_delimiter_assumed = options.delimiter.is_none() && candidates.is_empty();
        let delimiter = match (options.delimiter, candidates.as_slice()) {
            (Some(delimiter), _) | (None, &[delimiter]) => delimiter,
            (None, []) => b',',
            (None, several) => {
                let names = tools_common::human::list(several.iter().map(|byte| format!("'{}'", byte.escape_ascii())));
                return Err(invalid(format!(
                    "the header has several possible delimiters ({names}); choose one with --delimiter"
                )));
            }
        };
        let parser = ReaderBuilder::new().delimiter(delimiter).build();
        let input = BufReader::with_capacity(64 << 10, Cursor::new(header).chain(input));
        let encoding = Encoding::Undecided;
        let typed = options.encoder.clone().and_then(TypedRows::new);
        Ok(Self {
            input,
            parser,
            delimiter,
            options,
            typed,
            encoding,
            columns: None,
            number: 0,
            is_after_cr,
            is_delimiter_assumed,
            has_space_before_quote: false,
            has_formatted_number: false,
            warnings: Vec::new(),
        })
    }

    /// How the rows since the last call may have been misread. Each kind of warning occurs only once.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Whether another row has at least begun to arrive.
    #[must_use]
    pub fn has_buffered_row(&self) -> bool {
        self.input.buffer().trim_ascii_start().contains(&b'\n')
    }

    /// The line for the next row, or `None` at the end.
    pub fn next_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.number += 1;
        let Some(cells) = self.read_row()? else { return Ok(None) };
        let mut cells = self.decode(cells)?;
        if cells.iter().all(String::is_empty) {
            return Ok(Some(Vec::new()));
        }
        let Some(columns) = &self.columns else {
            if self.is_delimiter_assumed && cells.iter().any(|name| name.contains('|')) {
                self.warnings.push("the header is read as one column; to split it at '|', add --delimiter '|'".into());
            }
            self.columns = Some(self.check_header(&cells)?);
            return Ok(Some(Vec::new()));
        };
        let is_unnamed = |index: usize| columns.get(index).is_none_or(String::is_empty);
        if let Some(index) = (0..cells.len()).find(|index| !cells[*index].is_empty() && is_unnamed(*index)) {
            return Err(self.error(&format!("column {} has no name in the header; check the delimiter", index + 1)));
        }
        // Excel omits trailing empty cells in some rows.
        cells.resize(columns.len(), String::new());
        let named = || columns.iter().zip(&cells).filter(|(name, _)| !name.is_empty());
        let cell = |wanted: &Option<String>| named().find(|(name, _)| Some(*name) == wanted.as_ref()).map(|it| it.1);
        let value = match cell(&self.options.value_column) {
            Some(value) => (!(self.options.tombstones && value.is_empty())).then(|| value.clone()),
            None if let Some(typed) = &mut self.typed => {
                let row = named().map(|(name, cell)| (name.as_str(), cell.as_str())).collect::<Vec<_>>();
                let object = typed.object(&row);
                // Spreadsheets use semicolons where the comma is the decimal separator.
                let may_misread = |(name, cell): &&(&str, &str)| typed.may_misread(name, cell, self.delimiter == b';');
                if !self.has_formatted_number
                    && let Some((_, cell)) = row.iter().find(may_misread)
                {
                    self.has_formatted_number = true;
                    self.warnings.push(format!(
                        "row {}: {} may have a thousands separator, or be rounded; save numbers without formatting",
                        self.number,
                        cell.trim_ascii()
                    ));
                }
                Some(object)
            }
            None => {
                let object = named().map(|(name, cell)| (name.clone(), Value::from(cell.as_str())));
                Some(Value::Object(object.collect::<Map<_, _>>()).to_string())
            }
        };
        let key = cell(&self.options.key_column).filter(|key| !key.is_empty());
        Ok(Some(json!({ "key": key, "value": value }).to_string().into_bytes()))
    }

    fn error(&self, problem: &str) -> io::Error {
        invalid(format!("row {}: {problem}", self.number))
    }

    fn check_header(&self, cells: &[String]) -> io::Result<Vec<String>> {
        let columns = cells.iter().map(|name| name.trim().to_owned()).collect::<Vec<_>>();
        let mut names = SortedSet::new();
        if let Some(name) = columns.iter().find(|name| !name.is_empty() && !names.insert(name.as_str())) {
            return Err(self.error(&format!("the header has two columns named '{name}'")));
        }
        let mut wanted = self.options.key_column.iter().chain(&self.options.value_column);
        match wanted.find(|name| !names.contains(&name.as_str())) {
            Some(name) => Err(self.error(&format!(
                "the header has no column '{name}', only {}",
                tools_common::human::abridged(&columns)
            ))),
            None => Ok(columns),
        }
    }

    fn read_row(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        // The parser skips empty lines, but they count as rows.
        loop {
            let Some(byte) = self.input.fill_buf()?.first().copied() else { return Ok(None) };
            if !matches!(byte, b'\r' | b'\n') {
                break;
            }
            self.input.consume(1);
            let ends_last_row = self.is_after_cr && byte == b'\n';
            self.is_after_cr = byte == b'\r';
            if !ends_last_row {
                return Ok(Some(Vec::new()));
            }
        }
        let (mut cells, mut cell, mut size, mut output) = (Vec::new(), Vec::new(), 0, [0; 1024]);
        let (mut quoting, mut is_blank) = (Quoting::Start, true);
        loop {
            let buffer = self.input.fill_buf()?;
            let is_end = buffer.is_empty();
            // The parser would accept an unclosed quote at the end. A final newline reveals it by becoming cell text.
            let (result, read, written) = self.parser.read_field(if is_end { b"\n" } else { buffer }, &mut output);
            if !is_end {
                for byte in &buffer[..read] {
                    if quoting == Quoting::Spaces && *byte == b'"' && !self.has_space_before_quote {
                        self.has_space_before_quote = true;
                        self.warnings.push(format!(
                            "row {}: column {} has a space before its opening quote, so the quotes are read as text \
                             and do not protect delimiters; remove the space",
                            self.number,
                            cells.len() + 1
                        ));
                    }
                    quoting = quoting.after(*byte, &[self.delimiter]);
                    is_blank &= byte.is_ascii_whitespace() || [self.delimiter, DOS_END_OF_FILE].contains(byte);
                    if quoting == Quoting::TextAfterQuote {
                        let column = cells.len() + 1;
                        return Err(self.error(&format!(
                            "text follows the closing quote in column {column}; check the delimiter, look for an \
                             unclosed quote, and double any quote inside a quoted field"
                        )));
                    }
                }
                self.is_after_cr = buffer[..read].ends_with(b"\r");
                self.input.consume(read);
            }
            cell.extend_from_slice(&output[..written]);
            size += written;
            match result {
                ReadFieldResult::Field { record_end } => {
                    cells.push(std::mem::take(&mut cell));
                    if record_end {
                        return Ok(Some(if is_blank { Vec::new() } else { cells }));
                    }
                }
                _ if is_end && written > 0 => return Err(self.error("a quote is never closed")),
                _ if is_end => return Ok(None),
                _ => {}
            }
            if size > ROW_BYTES_MAX || cells.len() > COLUMNS_MAX {
                return Err(self.error("the row is too large; check for an unclosed quote"));
            }
        }
    }

    fn decode(&mut self, cells: Vec<Vec<u8>>) -> io::Result<Vec<String>> {
        if cells.iter().any(|cell| cell.contains(&0)) {
            return Err(self.error("the input is binary, or UTF-16 without a byte-order mark; save it as CSV UTF-8"));
        }
        if self.encoding == Encoding::Undecided && !cells.iter().all(|cell| cell.is_ascii()) {
            let is_utf8 = cells.iter().all(|cell| str::from_utf8(cell).is_ok());
            self.encoding = if is_utf8 { Encoding::Utf8 } else { Encoding::Windows1252 };
            if !is_utf8 {
                self.warnings.push("the input is not UTF-8, so it is read as Windows-1252".to_owned());
            }
        }
        let decode = |cell: Vec<u8>| match self.encoding {
            Encoding::Windows1252 => Ok(decode_windows_1252(&cell)),
            _ => String::from_utf8(cell).map_err(|_| self.error("invalid UTF-8, although earlier rows are UTF-8")),
        };
        cells.into_iter().map(decode).collect()
    }
}

/// Reads through the first non-blank line, and returns the input so far and the possible delimiters outside quotes.
fn sniff(input: &mut impl BufRead) -> io::Result<(Vec<u8>, Vec<u8>)> {
    let (mut text, mut candidates) = (Vec::new(), Vec::new());
    let (mut quoting, mut has_begun) = (Quoting::Start, false);
    for byte in input.bytes().take(HEADER_BYTES_MAX) {
        let byte = byte?;
        text.push(byte);
        quoting = quoting.after(byte, DELIMITERS);
        match byte {
            _ if quoting == Quoting::Open => {}
            b'\r' | b'\n' if has_begun => break,
            b'\r' | b'\n' => candidates.clear(),
            _ if DELIMITERS.contains(&byte) && !candidates.contains(&byte) => candidates.push(byte),
            _ => {}
        }
        has_begun |= !byte.is_ascii_whitespace();
    }
    Ok((text, candidates))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(input: &[u8], options: CsvOptions) -> Result<Vec<Value>, String> {
        let mut rows = CsvRows::new(BufReader::with_capacity(1, input), options).map_err(|error| error.to_string())?;
        let lines = std::iter::from_fn(|| rows.next_line().transpose()).collect::<io::Result<Vec<_>>>();
        let lines = lines.map_err(|error| error.to_string())?.into_iter().filter(|line| !line.is_empty());
        Ok(lines.map(|line| serde_json::from_slice::<Value>(&line).unwrap()["value"].take()).collect())
    }

    #[test]
    fn every_dialect_yields_the_same_records() {
        let expected = [r#"{"id":"007","note":"ü€ \"a\",;\nb"}"#, r#"{"id":"8","note":""}"#];
        let note = "\"ü€ \"\"a\"\",;\nb\"";
        for input in [
            format!("id,note\n007,{note}\n8,\n").as_bytes(),
            format!("id,note,\r\n007,{note},\r\n,,\r\n\r\n8").as_bytes(),
            format!("\"id\";\"note\"\r007;{note}\r8;\"\"").as_bytes(),
            format!("id\tnote\r\n007\t{note}\r\n8\t\r\n").as_bytes(),
            format!("sep=|\r\nid|note\r\n007|{note}\r\n8|").as_bytes(),
            format!("\"sep=;\"\nid;note\n007;{note}\n8;\n").as_bytes(),
            b"id;note\r\n007;\"\xfc\x80 \"\"a\"\",;\nb\"\r\n8;\r\n",
        ] {
            assert_eq!(values(input, CsvOptions::default()).unwrap(), expected, "{}", input.escape_ascii());
        }
        assert_eq!(values(b"", CsvOptions::default()), Ok(Vec::new()));
    }

    #[test]
    fn a_quote_inside_an_unquoted_field_is_text() {
        let read = values(b"5\";b\n5\" disk;a\"\"b\"\n", CsvOptions::default());
        assert_eq!(read.unwrap(), [r#"{"5\"":"5\" disk","b":"a\"\"b\""}"#]);
    }

    #[test]
    fn a_row_of_unquoted_whitespace_is_blank() {
        let read = values(b" \t\na;b\n   \r\n ; \n\" \";\n 1;\n  \n\x1a", CsvOptions::default());
        assert_eq!(read.unwrap(), [r#"{"a":" ","b":""}"#, r#"{"a":" 1","b":""}"#]);
    }

    #[test]
    fn an_ambiguous_header_requires_a_delimiter() {
        let input = b"Name, Vorname;Preis (netto, EUR)\nMeier, Ute;1,50\n";
        assert!(values(input, CsvOptions::default()).unwrap_err().contains("--delimiter"));
        let given = values(input, CsvOptions { delimiter: Some(b';'), ..<_>::default() });
        assert_eq!(given.unwrap(), [r#"{"Name, Vorname":"Meier, Ute","Preis (netto, EUR)":"1,50"}"#]);
        assert_eq!(values(b"\"a,b\";c\n1;2\n", CsvOptions::default()).unwrap(), [r#"{"a,b":"1","c":"2"}"#]);
    }

    #[test]
    fn malformed_input_is_reported_with_its_row() {
        for (input, problem) in [
            (&b"a,b\n1,\"2\n3,4\n"[..], "row 2: a quote is never closed"),
            (b"a,b\n1,\"", "row 2: a quote is never closed"),
            (b"a,b\n1,\"5 disk\n2,y\n3,\"z\"\n4,w\n", "row 2: text follows the closing quote in column 2"),
            (b"a,b\r\n  \r\n\"a\"b,c\r\n", "row 3: text follows the closing quote in column 1"),
            (b"a;b\n\"1\",2", "row 2: text follows the closing quote"),
            (b"a,\"\"b\n", "row 1: text follows the closing quote"),
            (b"a,b\n1,2\n1,2,3\n", "row 3: column 3 has no name"),
            (b"a,b\n\n\n1,2,3\n", "row 4: column 3 has no name"),
            (b"\r\na,b\r\n\r\n1,\"\r\n\r\n\"\r\n1,2,3\r\n", "row 5: column 3 has no name"),
            (b"a,b\r\r1,2,3\r", "row 3: column 3 has no name"),
            (b"sep=;\r\na;b\r\n\r\n1;2;3\r\n", "row 3: column 3 has no name"),
            (b"a,a\n", "row 1: the header has two columns named 'a'"),
            (b"x,y\n", "row 1: the header has no column 'a'"),
            (b"a\n\xc3\xbc\n\xfc\n", "row 3: invalid UTF-8"),
            (b"a\0,\0b\0", "row 1: the input is binary"),
            (&[b','; 20_000], "row 1: the row is too large"),
        ] {
            let error = values(input, CsvOptions { key_column: Some("a".into()), ..<_>::default() }).unwrap_err();
            assert!(error.starts_with(problem), "{error}");
        }
    }
}
