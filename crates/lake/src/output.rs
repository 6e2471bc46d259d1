//! Writes rows: as a table or in blocks for people, as a line of JSON each, or into a file.

mod file;
pub(crate) mod values;

use std::io::{self, IsTerminal as _, Write};

use client::escape;
use datafusion::arrow::{array::RecordBatch, datatypes::SchemaRef};
use unicode_width::UnicodeWidthStr as _;

pub(crate) use self::file::File;
use self::values::Cells;
use crate::sql::Answer;

/// How many rows decide the widths of a table. A wider value after them only shifts its own row.
const MEASURED_ROWS: usize = 10_000;

/// A single long value must not pad all other rows.
const PADDED_MAX: usize = 200;

#[derive(Debug)]
enum Form {
    Json,
    Table {
        widths: Vec<usize>,
    },
    /// The table would be wider than the terminal.
    Blocks {
        name_width: usize,
    },
    /// The plans of `EXPLAIN`, which have several lines.
    Plans,
}

#[derive(Debug)]
pub(crate) struct Printer {
    form: Form,
    schema: Option<SchemaRef>,
    rows: usize,
    text: String,
}

impl Printer {
    pub(crate) fn new(is_json: bool) -> Self {
        let form = if is_json { Form::Json } else { Form::Table { widths: Vec::new() } };
        Self { form, schema: None, rows: 0, text: String::new() }
    }

    /// Chooses the form by the first rows, and prints the header.
    pub(crate) fn begin(&mut self, answer: &Answer, out: &mut impl Write) -> io::Result<()> {
        let schema = self.schema.insert(answer.schema());
        let names = schema.fields().iter().map(|field| escape::controls(field.name()).into_owned()).collect::<Vec<_>>();
        if matches!(self.form, Form::Json) {
            return Ok(());
        }
        if answer.is_plan() {
            self.form = Form::Plans;
            return Ok(());
        }
        let mut widths = names.iter().map(|name| name.width()).collect::<Vec<_>>();
        let (name_width, mut left) = (widths.iter().copied().max().unwrap_or(0), MEASURED_ROWS);
        for batch in answer.held() {
            let rows = batch.num_rows().min(left);
            for (width, cells) in widths.iter_mut().zip(Cells::of_batch(batch).map_err(io::Error::other)?) {
                *width = (0..rows).fold(*width, |width, row| width.max(cell(&cells, row, &mut self.text).width()));
            }
            left -= rows;
        }
        let terminal = rustix::termios::tcgetwinsize(io::stdout()).ok().map(|size| usize::from(size.ws_col));
        let total = widths.iter().map(|width| width + 2).sum::<usize>();
        if widths.len() > 1
            && left < MEASURED_ROWS
            && terminal.is_some_and(|columns| columns > 0 && total > columns + 2)
        {
            self.form = Form::Blocks { name_width };
            return Ok(());
        }
        widths.iter_mut().for_each(|width| *width = PADDED_MAX.min(*width));
        let mut line = String::new();
        for ((name, width), field) in names.iter().zip(&widths).zip(schema.fields()) {
            pad(name, *width, field.data_type().is_numeric(), &mut line);
        }
        self.form = Form::Table { widths };
        let is_bold = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        if is_bold { writeln!(out, "\x1b[1m{}\x1b[0m", line.trim_end()) } else { writeln!(out, "{}", line.trim_end()) }
    }

    /// The same for more rows of the same query, if their columns are others.
    pub(crate) fn begin_again(&mut self, answer: &Answer, out: &mut impl Write) -> io::Result<()> {
        if self.schema == Some(answer.schema()) { Ok(()) } else { self.begin(answer, out) }
    }

    pub(crate) fn print(&mut self, batch: &RecordBatch, out: &mut impl Write) -> io::Result<()> {
        let (columns, mut line) = (Cells::of_batch(batch).map_err(io::Error::other)?, String::new());
        let fields = batch.schema_ref().fields();
        for row in 0..batch.num_rows() {
            line.clear();
            match &self.form {
                Form::Json => {
                    values::write_object(fields, &columns, row, &mut line);
                    writeln!(out, "{}", escape::controls(&line))?;
                }
                Form::Table { widths } => {
                    for ((cells, width), field) in columns.iter().zip(widths).zip(fields) {
                        pad(&cell(cells, row, &mut self.text), *width, field.data_type().is_numeric(), &mut line);
                    }
                    writeln!(out, "{}", line.trim_end_matches(' '))?;
                }
                Form::Blocks { name_width } => {
                    line.extend((self.rows > 0).then_some('\n'));
                    for (cells, field) in columns.iter().zip(fields) {
                        pad(&escape::controls(field.name()), *name_width, false, &mut line);
                        line.extend([&cell(cells, row, &mut self.text), "\n"]);
                    }
                    out.write_all(line.as_bytes())?;
                }
                Form::Plans => {
                    for cells in &columns {
                        cells.write_text(row, &mut line);
                        line.push('\n');
                    }
                    writeln!(out, "{}", escape::controls_except(line.replace('\n', "\n  ").trim_end(), &['\n']))?;
                }
            }
            self.rows += 1;
        }
        Ok(())
    }
}

fn cell<'a>(cells: &Cells, row: usize, room: &'a mut String) -> std::borrow::Cow<'a, str> {
    room.clear();
    if !cells.write_text(row, room) {
        room.push_str("NULL");
    }
    escape::controls(room)
}

fn pad(text: &str, width: usize, is_right: bool, line: &mut String) {
    let spaces = std::iter::repeat_n(' ', width.saturating_sub(text.width()));
    if is_right {
        line.extend(spaces);
        line.push_str(text);
    } else {
        line.push_str(text);
        line.extend(spaces);
    }
    line.push_str("  ");
}
