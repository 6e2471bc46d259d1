//! Prints or exports the records that are wanted, and counts them.

use std::{
    borrow::Cow,
    io::{self, Write},
    sync::LazyLock,
    thread,
};

use client::{
    consumer::{ConsumedRecord, Filter},
    escape, search,
};
use schema::json::escaped_len;
use serde_json::Value;
use tools_common::{
    RecordTypes,
    schemas::{Decoder, SchemaError},
};

use super::{
    csv,
    decoding::Decoding,
    format::{self, Format},
};

/// Decoding takes longer than fetching and writing together, so up to this many threads share a large poll.
static THREADS: LazyLock<usize> = LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from).min(4));

/// Fewer records are not worth starting a thread.
const SHARE_MIN: usize = 500;

/// How much output a thread buffers. Decoding can multiply the size of a record.
const BUFFER_MAX: usize = 8 << 20;

/// The output for the first records of a share.
#[derive(Default)]
struct Rendered {
    bytes: Vec<u8>,
    handled: usize,
    printed: u64,
}

#[derive(Clone, Debug)]
enum Style {
    Text { format: Format, unescapes: bool },
    JsonLines,
    Csv { has_header: bool },
}

#[derive(Debug)]
pub struct Printer {
    style: Style,
    filter: Filter,
    max: Option<u64>,
    printed: u64,
    decoding: Option<Decoding>,
}

impl Printer {
    /// Prints at most `max` records that `filter` takes. Without a format, each is a line of JSON.
    #[must_use]
    pub fn new(format: Option<Format>, filter: Filter, max: Option<u64>) -> Self {
        let style = format.map_or(Style::JsonLines, |format| Style::Text { format, unescapes: false });
        Self { style, filter, max, printed: 0, decoding: None }
    }

    /// Prints CSV that is safe to open in a spreadsheet. The first [`Self::print`] always adds the header.
    #[must_use]
    pub fn csv(filter: Filter, max: Option<u64>) -> Self {
        Self { style: Style::Csv { has_header: false }, ..Self::new(None, filter, max) }
    }

    /// From now on, a format string shows JSON escapes such as `\u00fc` as characters. This is for people only.
    pub fn unescape_json(&mut self) {
        if let Style::Text { unescapes, .. } = &mut self.style {
            *unescapes = true;
        }
    }

    /// From now on, it decodes the parts that have a type. A type takes precedence over a schema.
    pub fn decode_as(&mut self, types: RecordTypes) {
        if !types.is_empty() {
            self.decoding.get_or_insert_default().types = types;
        }
    }

    /// From now on, it prints keys and values that name a schema as plain JSON.
    pub fn decode_with(&mut self, decoder: Decoder) {
        self.decoding.get_or_insert_default().decoder = Some(decoder);
    }

    /// Gets the schemas of records that are about to be printed.
    ///
    /// # Errors
    /// The registry does not answer.
    pub async fn prepare(&mut self, records: &[ConsumedRecord]) -> Result<(), SchemaError> {
        let Some(decoder) = self.decoding.as_mut().and_then(|it| it.decoder.as_mut()) else { return Ok(()) };
        Ok(decoder.prepare(records).await?)
    }

    /// Why records were printed as they are, since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        self.decoding.as_mut().map(|decoding| std::mem::take(&mut decoding.warnings)).unwrap_or_default()
    }

    #[must_use]
    pub fn printed(&self) -> u64 {
        self.printed
    }

    /// Whether it has printed as many records as it may.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.max == Some(self.printed)
    }

    /// Decodes a record, and returns whether the filter takes it, as it is or decoded.
    pub(super) fn takes(&mut self, record: &ConsumedRecord) -> bool {
        let Some(decoding) = &mut self.decoding else { return self.filter.takes(record) };
        decoding.decode(record);
        decoding.for_filter(record).into_iter().any(|parts| self.filter.takes_parts(parts))
    }

    /// Prints records and flushes. Returns the first ones, which it has printed or filtered out.
    ///
    /// # Errors
    /// Those of `out`, or a line of JSON does not fit into the memory budget.
    pub fn print<'a>(
        &mut self,
        records: &'a [ConsumedRecord],
        out: &mut dyn Write,
    ) -> io::Result<&'a [ConsumedRecord]> {
        if let Style::Csv { has_header: has_header @ false } = &mut self.style {
            out.write_all(csv::HEADER.as_bytes())?;
            *has_header = true;
        }
        let handled = self.print_with(*THREADS, records, out)?;
        out.flush()?;
        Ok(&records[..handled])
    }

    /// Returns how many records it has printed or filtered out.
    fn print_with(&mut self, threads: usize, records: &[ConsumedRecord], out: &mut dyn Write) -> io::Result<usize> {
        let takes_all = self.max.is_none_or(|max| max - self.printed >= records.len() as u64);
        let threads = threads.min(records.len() / SHARE_MIN);
        // A memory budget does not extend to other threads.
        if threads < 2 || self.decoding.is_none() || !takes_all || budget::is_metered() {
            return self.print_each(records, out);
        }
        thread::scope(|scope| {
            let start = |(index, share)| {
                let decoding = self.decoding.as_ref().filter(|_| index > 0);
                let forked = decoding.and_then(|it| Some((it.decoder.as_ref()?.fork()?, it.types.clone())));
                let (style, filter) = (self.style.clone(), self.filter.clone());
                let render = forked.map(|(decoder, types)| {
                    move || {
                        let decoding = Some(Decoding::new(Some(decoder()), types));
                        Self { style, filter, max: None, printed: 0, decoding }.render(share)
                    }
                });
                (
                    share,
                    render
                        .and_then(|render| thread::Builder::new().stack_size(8 << 20).spawn_scoped(scope, render).ok()),
                )
            };
            let shares = records.chunks(records.len().div_ceil(threads)).enumerate().map(start).collect::<Vec<_>>();
            for (share, thread) in shares {
                let rendered = thread.map(|it| it.join().expect("decoding does not panic")).unwrap_or_default();
                out.write_all(&rendered.bytes)?;
                self.printed += rendered.printed;
                self.print_each(&share[rendered.handled..], out)?;
            }
            Ok(records.len())
        })
    }

    /// Stops before a record that cannot be decoded, so that the main thread reports those in order.
    fn render(mut self, records: &[ConsumedRecord]) -> Rendered {
        let mut rendered = Rendered::default();
        for record in records {
            let length = rendered.bytes.len();
            let result = self.print_each(std::slice::from_ref(record), &mut rendered.bytes);
            if result.is_err() || self.decoding.as_ref().is_some_and(|it| !it.warnings.is_empty()) {
                rendered.bytes.truncate(length);
                break;
            }
            (rendered.handled, rendered.printed) = (rendered.handled + 1, self.printed);
            if rendered.bytes.len() > BUFFER_MAX {
                break;
            }
        }
        rendered
    }

    fn print_each(&mut self, records: &[ConsumedRecord], out: &mut dyn Write) -> io::Result<usize> {
        for (handled, record) in records.iter().enumerate() {
            if self.is_done() {
                return Ok(handled);
            }
            if self.takes(record) {
                self.printed += 1;
                self.write(record, out)?;
            }
        }
        Ok(records.len())
    }

    /// Writes the record that was decoded last.
    fn write(&self, record: &ConsumedRecord, out: &mut dyn Write) -> io::Result<()> {
        let decoding = self.decoding.as_ref();
        let parts = decoding.map_or([record.key.as_deref(), record.value.as_deref()], |it| it.parts(record));
        let with_headers = || decoding.map_or(Cow::Borrowed(record), |it| it.with_headers(record));
        match &self.style {
            Style::Text { format, unescapes: false } => format.write(&with_headers(), parts, out),
            Style::Text { format, unescapes: true } => {
                let texts = parts.map(|part| Some(search::readable_json(str::from_utf8(part?).ok()?)));
                let parts = [0, 1].map(|index| texts[index].as_deref().map(str::as_bytes).or(parts[index]));
                format.write(&with_headers(), parts, out)
            }
            Style::Csv { .. } => {
                let _lease = reserve_line(record, decoding).map_err(io::Error::other)?;
                csv::write(&with_headers(), parts, out)
            }
            Style::JsonLines => {
                let _lease = reserve_line(record, decoding).map_err(io::Error::other)?;
                let mut object = format::json(record);
                for (index, data_type, text) in decoding.iter().flat_map(|it| &it.headers) {
                    let number = data_type.is_json_number(text).then(|| text.parse().ok()).flatten();
                    object["headers"][*index]["value_decoded"] = number.unwrap_or_else(|| Value::from(text.as_str()));
                }
                let mut line = object.to_string();
                decoding.iter().for_each(|decoding| decoding.add_to_json(&mut line));
                writeln!(out, "{}", escape::controls(&line))
            }
        }
    }
}

/// Reserves the JSON tree of a record and three copies of its line: as printed, as escaped, and in the output.
fn reserve_line(record: &ConsumedRecord, decoding: Option<&Decoding>) -> Result<budget::Lease, budget::Exceeded> {
    const HEADER_BYTES: usize = 1024;
    if !budget::is_metered() {
        return Ok(budget::Lease::default());
    }
    let stored: usize = search::parts(record).map(|part| escaped_len(part)).sum();
    // A header name that is not UTF-8 is printed both as text and in base64.
    let headers: usize = record.headers.iter().map(|(name, _)| HEADER_BYTES + 20 * name.len()).sum();
    budget::reserve(search::size(record) + 3 * stored + 4 * decoding.map_or(0, Decoding::size) + headers)
}
