//! Prints the records that are wanted, and counts them.

use std::io::{self, Write};

use client::{
    consumer::{ConsumedRecord, Filter},
    escape,
};

use super::format::{self, Format};

#[derive(Debug)]
pub struct Printer {
    /// `None` for a line of JSON.
    format: Option<Format>,
    filter: Filter,
    max: Option<u64>,
    printed: u64,
}

impl Printer {
    /// Prints at most `max` records that `filter` takes. Without a format, each is a line of JSON.
    #[must_use]
    pub fn new(format: Option<Format>, filter: Filter, max: Option<u64>) -> Self {
        Self { format, filter, max, printed: 0 }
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

    /// Prints records and flushes. Returns the first ones, which it has printed or filtered out.
    ///
    /// # Errors
    /// Those of `out`.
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
            if self.filter.takes(record) {
                self.printed += 1;
                match &self.format {
                    Some(format) => out.write_all(&format.record(record))?,
                    None => writeln!(out, "{}", escape::controls(&format::json(record).to_string()))?,
                }
            }
        }
        out.flush()?;
        Ok(&records[..handled])
    }
}
