//! `COPY … TO STDOUT` in the text, CSV and binary formats.
//!
//! Source: PostgreSQL's manual, "COPY" and "Frontend/Backend Protocol".

mod parsing;

use datafusion::{arrow::datatypes::Schema, sql::sqlparser::tokenizer::Word};

pub(super) use self::parsing::parse;
use super::{
    error::{PgError, error},
    messages::Output,
    types::{self, Formats, PgType},
};
use crate::output::values::Cells;

/// The signature, no flags, and no header extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const BINARY_TRAILER: [u8; 2] = (-1_i16).to_be_bytes();

/// Alone on a line, this marks the end of the data.
const END_MARKER: &str = "\\.";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Text,
    Csv,
    Binary,
}

/// The columns of `FORCE_QUOTE`.
enum Quoted {
    All,
    Columns(Vec<Word>),
}

pub(super) struct Options {
    format: Format,
    header: bool,
    delimiter: u8,
    null: String,
    quote: u8,
    escape: u8,
    quoted: Quoted,
}

impl Options {
    fn of(format: Format) -> Self {
        let (delimiter, null) = if format == Format::Csv { (b',', "") } else { (b'\t', "\\N") };
        let quoted = Quoted::Columns(Vec::new());
        Self { format, header: false, delimiter, null: null.to_owned(), quote: b'"', escape: b'"', quoted }
    }

    pub(super) fn is_binary(&self) -> bool {
        self.format == Format::Binary
    }
}

/// Writes the messages of one `COPY`. Clients expect exactly one row in each.
pub(super) struct Encoder {
    options: Options,
    names: Vec<String>,
    types: Vec<PgType>,
    formats: Formats,
    always_quoted: Vec<bool>,
    /// The binary header, until it has been sent together with the first row.
    prefix: &'static [u8],
    text: String,
}

impl Encoder {
    pub(super) fn new(options: Options, schema: &Schema) -> Result<Self, PgError> {
        let names = schema.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
        let mut always_quoted = vec![matches!(options.quoted, Quoted::All); names.len()];
        if let Quoted::Columns(columns) = &options.quoted {
            for Word { value, quote_style, .. } in columns {
                let in_any_case = |name: &String| quote_style.is_none() && name.eq_ignore_ascii_case(value);
                let index = names.iter().position(|name| name == value).or_else(|| names.iter().position(in_any_case));
                let missing = || error("42703", format!("the FORCE_QUOTE column '{value}' is not in the result"));
                always_quoted[index.ok_or_else(missing)?] = true;
            }
        }
        Ok(Self {
            names,
            types: PgType::all(schema),
            formats: Formats(vec![options.is_binary().into()]),
            always_quoted,
            prefix: if options.is_binary() { BINARY_HEADER } else { &[] },
            text: String::new(),
            options,
        })
    }

    pub(super) fn begin(&self, output: &mut Output) {
        let format = u8::from(self.options.is_binary());
        output.put(b'H', |out| {
            out.push(format);
            out.extend((self.names.len() as u16).to_be_bytes());
            self.names.iter().for_each(|_| out.extend([0, format]));
        });
        if self.options.header {
            output.put(b'd', |out| {
                for (index, name) in self.names.iter().enumerate() {
                    out.extend((index > 0).then_some(self.options.delimiter));
                    self.put_text(name, false, out);
                }
                out.push(b'\n');
            });
        }
    }

    pub(super) fn put_row(&mut self, columns: &[Cells], row: usize, output: &mut Output) {
        output.put(b'd', |out| {
            if self.options.is_binary() {
                out.extend(std::mem::take(&mut self.prefix));
                return types::put_values(columns, row, &self.types, &self.formats, &mut self.text, out);
            }
            for (index, cells) in columns.iter().enumerate() {
                out.extend((index > 0).then_some(self.options.delimiter));
                if cells.is_null(row) {
                    out.extend(self.options.null.as_bytes());
                } else {
                    types::write_text(cells, row, &mut self.text);
                    self.put_text(&self.text, self.always_quoted[index], out);
                }
            }
            out.push(b'\n');
        });
    }

    pub(super) fn end(&self, output: &mut Output) {
        if self.options.is_binary() {
            output.put(b'd', |out| out.extend(self.prefix.iter().chain(&BINARY_TRAILER)));
        }
        output.signal(b'c');
    }

    fn put_text(&self, text: &str, is_always_quoted: bool, out: &mut Vec<u8>) {
        let Options { format, delimiter, quote, escape, .. } = self.options;
        let needs_quotes = || {
            text == self.options.null
                || text == END_MARKER && self.names.len() == 1
                || text.bytes().any(|byte| [delimiter, quote, b'\r', b'\n'].contains(&byte))
        };
        let is_quoted = format == Format::Csv && (is_always_quoted || needs_quotes());
        out.extend(is_quoted.then_some(quote));
        for byte in text.bytes() {
            match (format, byte) {
                (_, 0) => out.extend("\u{fffd}".as_bytes()),
                (Format::Text, 8..=13) => out.extend([b'\\', b"btnvfr"[usize::from(byte - 8)]]),
                (Format::Text, _) if byte == b'\\' || byte == delimiter => out.extend([b'\\', byte]),
                _ if is_quoted && (byte == quote || byte == escape) => out.extend([escape, byte]),
                _ => out.push(byte),
            }
        }
        out.extend(is_quoted.then_some(quote));
    }
}
