//! `milena produce --input csv`.

use std::io;

use clap::Args;
use tokio::sync::mpsc;
use tools::produce::{CsvOptions, CsvRows};
use tools_common::schemas::Encoder;

use super::{CHUNK_LINES, Chunk};
use crate::{input::Lines, terminal::note};

#[derive(Debug, Args)]
pub(super) struct Csv {
    /// With --input csv, the column that contains the key; an empty cell means no key
    #[arg(long, value_name = "NAME")]
    pub(super) key_column: Option<String>,
    /// With --input csv, the column that contains the value [default: a JSON object with all columns, as
    /// strings or with the types of --schema]
    #[arg(long, value_name = "NAME")]
    pub(super) value_column: Option<String>,
    /// With --input csv, the delimiter; use \t for a tab [default: detected from the header or a sep= line]
    #[arg(long, value_name = "CHAR", value_parser = delimiter)]
    delimiter: Option<u8>,
}

impl Csv {
    pub(super) fn is_given(&self) -> bool {
        self.key_column.is_some() || self.value_column.is_some() || self.delimiter.is_some()
    }

    pub(super) fn has_value_column(&self) -> bool {
        self.value_column.is_some()
    }

    pub(super) fn options(&self, tombstones: bool, encoder: Option<Encoder>) -> CsvOptions {
        let (key_column, value_column) = (self.key_column.clone(), self.value_column.clone());
        CsvOptions { delimiter: self.delimiter, key_column, value_column, tombstones, encoder }
    }
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        br"\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err(r"expected one ASCII character, or \t"),
    }
}

/// Sends a line for each row. Rows that are available at once are sent together.
pub(super) fn read_rows(input: Lines, options: CsvOptions, chunks: &mpsc::Sender<Chunk>) -> io::Result<()> {
    let mut rows = CsvRows::new(input.into_text()?, options)?;
    let mut lines = Vec::new();
    loop {
        let next = rows.next_line().map(|line| line.map(|line| lines.push(line)));
        for warning in rows.take_warnings() {
            note!("warning: {warning}");
        }
        let has_ended = !matches!(next, Ok(Some(())));
        if has_ended || lines.len() >= CHUNK_LINES || !rows.has_buffered_row() {
            let is_sent = chunks.blocking_send(Chunk::Lines(std::mem::take(&mut lines))).is_ok();
            if has_ended || !is_sent {
                return next.map(drop);
            }
        }
    }
}
