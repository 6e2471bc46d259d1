//! Prints the records that are wanted, and counts them.

use std::{
    io::{self, Write},
    sync::LazyLock,
    thread,
};

use client::{
    consumer::{ConsumedRecord, Filter},
    escape, search,
};
use schema::json::escaped_len;

use super::{
    decoding::Decoding,
    format::{self, Format},
};
use crate::schemas::{Decoder, SchemaError};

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

#[derive(Debug)]
pub struct Printer {
    /// `None` for a line of JSON.
    format: Option<Format>,
    filter: Filter,
    max: Option<u64>,
    printed: u64,
    decoding: Option<Decoding>,
}

impl Printer {
    /// Prints at most `max` records that `filter` takes. Without a format, each is a line of JSON.
    #[must_use]
    pub fn new(format: Option<Format>, filter: Filter, max: Option<u64>) -> Self {
        Self { format, filter, max, printed: 0, decoding: None }
    }

    /// From now on, it prints keys and values that name a schema as plain JSON.
    pub fn decode_with(&mut self, decoder: Decoder) {
        self.decoding = Some(Decoding::new(decoder));
    }

    /// Gets the schemas of records that are about to be printed.
    ///
    /// # Errors
    /// The registry does not answer.
    pub async fn prepare(&mut self, records: &[ConsumedRecord]) -> Result<(), SchemaError> {
        let Some(decoding) = &mut self.decoding else { return Ok(()) };
        Ok(decoding.decoder.prepare(records).await?)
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
        self.decoding.iter_mut().for_each(|decoding| decoding.decode(record));
        let decoding = self.decoding.as_ref();
        self.filter.takes(record) || decoding.is_some_and(|it| self.filter.takes_parts(it.for_filter(record)))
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
                let decoder = self.decoding.as_ref().filter(|_| index > 0).and_then(|it| it.decoder.fork());
                let (format, filter) = (self.format.clone(), self.filter.clone());
                let render = decoder.map(|decoder| {
                    move || {
                        Self { decoding: Some(Decoding::new(decoder())), ..Self::new(format, filter, None) }
                            .render(share)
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
                let decoding = self.decoding.as_ref();
                self.printed += 1;
                match (&self.format, decoding) {
                    (Some(format), None) => {
                        format.write(record, [record.key.as_deref(), record.value.as_deref()], out)?
                    }
                    (Some(format), Some(decoding)) => format.write(record, decoding.parts(record), out)?,
                    (None, _) => {
                        let _lease = reserve_line(record, decoding).map_err(io::Error::other)?;
                        let mut line = format::json(record).to_string();
                        decoding.iter().for_each(|decoding| decoding.add_to_json(&mut line));
                        writeln!(out, "{}", escape::controls(&line))?;
                    }
                }
            }
        }
        Ok(records.len())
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
