//! Prints the records that are wanted, and counts them.

use std::io::{self, Write};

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
        let mut handled = 0;
        for record in records {
            if self.is_done() {
                break;
            }
            handled += 1;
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
        out.flush()?;
        Ok(&records[..handled])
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
