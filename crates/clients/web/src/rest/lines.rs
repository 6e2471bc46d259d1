//! Renders records as lines until the response is full.

use std::{ops::ControlFlow, slice};

use budget::{Exceeded, Text};
use client::consumer::{ConsumeError, ConsumedRecord};
use protocol::types::TopicPartition;
use registry::Code;
use tools::consume::Printer;

use super::Problem;

/// A response ends with the line that takes it beyond this size.
pub(super) const BYTES_MAX: usize = 4 << 20;

pub(crate) struct Lines {
    printer: Printer,
    bytes_max: usize,
    text: Text,
}

impl Lines {
    pub(super) fn new(printer: Printer) -> Self {
        Self::up_to(printer, BYTES_MAX)
    }

    pub(crate) fn up_to(printer: Printer, bytes_max: usize) -> Self {
        Self { printer, bytes_max, text: Text::default() }
    }

    /// Adds as many records as fit. A lack of memory is an error only for the first record of the response.
    pub(crate) async fn add(&mut self, records: &[ConsumedRecord]) -> Result<ControlFlow<()>, Problem> {
        for record in records {
            // One record at a time, because each may name another large schema.
            let printed = match self.printer.prepare(slice::from_ref(record)).await {
                Err(error) if error.is(&[Code::BUSY]) => Err(Exceeded::Busy),
                Err(error) if !error.is(&[Code::REQUEST_TOO_LARGE]) => return Err(Problem::from(error)),
                // The line reports a schema that is too large as its decode error.
                _ => self.print(record),
            };
            match printed {
                Ok(()) if self.text.as_str().len() < self.bytes_max => {}
                Err(error) if self.text.as_str().is_empty() => {
                    let partition = TopicPartition::new(&*record.topic, record.partition);
                    return Err(Problem::from(ConsumeError::Memory { partition, offset: record.offset, error }));
                }
                _ => return Ok(ControlFlow::Break(())),
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn print(&mut self, record: &ConsumedRecord) -> Result<(), Exceeded> {
        let mut line = Vec::new();
        let (printed, failure) = budget::watch(|| self.printer.print(slice::from_ref(record), &mut line));
        failure.map_or(Ok(()), Err)?;
        printed.expect("writing to memory only fails for lack of budget");
        self.text.push(&String::from_utf8_lossy(&line))
    }

    pub(crate) fn into_text(self) -> String {
        self.text.into_string()
    }
}
