//! Runs statements from the command line, from standard input or from a prompt.

mod prompt;

use std::{
    io::{self, BufWriter, IsTerminal as _, Read as _, Write as _},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use client::escape;
use datafusion::arrow::array::RecordBatch;
use options::Sql;
use tools_common::{Error, error::Usage, human, target::Target};

use crate::{
    output::{self, Printer},
    sql::{
        self, Answer, Progress, SqlError, User, Warning,
        follow::Follower,
        isolated,
        statement::{self, Statement},
    },
    stopped,
};

/// When a query begins to show its progress, and how often.
const PROGRESS_AFTER: Duration = Duration::from_secs(1);
const PROGRESS_EVERY: Duration = Duration::from_millis(250);

/// How many rows a terminal gets before Ctrl-C has its turn.
const PRINTED_ROWS: usize = 50;

/// Prints a line to standard error, with its control characters escaped.
pub(crate) fn note(line: &str) {
    _ = io::stderr().write_all(format!("{}\n", escape::controls(line)).as_bytes());
}

/// Prints a warning. Its later lines are a hint.
pub(crate) fn warn(warning: String) {
    for (index, line) in warning.lines().enumerate() {
        note(&format!("{}{line}", if index == 0 { "warning: " } else { "  " }));
    }
}

struct Shell<'a> {
    user: Arc<User>,
    target: &'a Target,
    is_json: bool,
}

pub(crate) async fn run(command: &Sql, target: &Target, user: Arc<User>) -> Result<()> {
    let shell = Shell { user, target, is_json: command.shared.output.is_json() };
    let text = match &command.statements {
        Some(text) => text.clone(),
        None if io::stdin().is_terminal() => return prompt::run(&shell).await,
        None => read_input()?,
    };
    if !command.follow {
        return shell.run(&text).await;
    }
    let [Statement::Query(query)] = &shell.parse(&text).await?[..] else {
        bail!(Usage("--follow requires exactly one query".to_owned()));
    };
    tokio::select! {
        result = isolated(shell.follow(query, command.from_beginning)) => result,
        () = stopped()? => Ok(()),
    }
}

/// Standard input as text, also as Windows saves it.
fn read_input() -> Result<String> {
    let mut bytes = Vec::new();
    // In UTF-16, the longest statements take twice their size.
    let input = io::stdin().take(2 * statement::BYTES_MAX as u64 + 4).read_to_end(&mut bytes);
    input.context("cannot read standard input")?;
    // Its size is the better reason, and it may be cut within a character.
    let is_too_long = bytes.len() > statement::BYTES_MAX && protocol::text::Utf16::declared(&bytes).is_none();
    let text = match is_too_long {
        true => Some(String::from_utf8_lossy(&bytes).into_owned()),
        false => protocol::text::decode(&bytes),
    };
    text.context("standard input is neither UTF-8 nor UTF-16")
}

impl Shell<'_> {
    async fn parse(&self, text: &str) -> Result<Vec<Statement>, SqlError> {
        let text = match text.trim().trim_end_matches(';').strip_prefix("\\d").map(str::trim) {
            Some("" | "t") => "SHOW TABLES".to_owned(),
            Some(name)
                if name.contains('"')
                    || ["latest.", "debezium.", "raw."].iter().any(|schema| name.starts_with(schema)) =>
            {
                format!("DESCRIBE {name}")
            }
            Some(name) => format!("DESCRIBE {}", sql::quoted(name)),
            None => text.to_owned(),
        };
        isolated(statement::parse_with_advice(&self.user, &text)).await
    }

    /// Runs statements up to the first that fails.
    async fn run(&self, text: &str) -> Result<()> {
        let mut stop = std::pin::pin!(stopped()?);
        for statement in self.parse(text).await? {
            // A signal must not leave temporary files behind.
            tokio::select! {
                result = isolated(self.answer(&statement)) => result?,
                () = &mut stop => bail!("interrupted; the result is incomplete"),
            }
        }
        Ok(())
    }

    async fn answer(&self, statement: &Statement) -> Result<()> {
        let mut file = match statement {
            Statement::Copy { file, format, .. } => Some(output::File::create(file, format.as_deref())?),
            _ => None,
        };
        let mut line = ProgressLine::new();
        let progress = Arc::clone(&line.progress);
        let mut answer = line.during(Answer::start(&self.user, &self.user.engine.state, statement, &progress)).await?;
        if self.is_json || file.is_some() {
            answer = answer.with_unique_names()?;
        }
        let written = self.write(&mut answer, file.as_mut(), &mut line).await;
        let warnings = line.during(warnings_after(answer, &written)).await?;
        drop(line);
        warnings.iter().for_each(|warning| self.warn(&warning.text));
        let rows = written?;
        // This comes last, because it replaces an older file.
        let Some(name) = file.map(output::File::finish).transpose()? else { return Ok(()) };
        let summary = match self.is_json {
            true => serde_json::json!({ "file": name, "rows": rows }).to_string(),
            false => format!("Wrote {} to {}", human::counted(rows as i64, "row"), escape::controls(&name)),
        };
        Ok(writeln!(io::stdout(), "{summary}").map_err(of_output)?)
    }

    /// Returns the number of rows.
    async fn write(
        &self,
        answer: &mut Answer,
        mut file: Option<&mut output::File>,
        line: &mut ProgressLine,
    ) -> Result<usize> {
        let (mut printer, mut out, mut rows) = (Printer::new(self.is_json), BufWriter::new(io::stdout()), 0);
        match &mut file {
            Some(file) => file.begin(&answer.schema())?,
            None => printer.begin(answer, &mut out).map_err(of_output)?,
        }
        while let Some(batch) = line.during(answer.next()).await? {
            rows += batch.num_rows();
            match &mut file {
                Some(file) => file.write(&batch)?,
                None => print(&mut printer, &batch, &mut out).await?,
            }
            // Rows on the terminal are progress enough.
            line.is_wanted &= file.is_some() || !io::stdout().is_terminal();
            out.flush().map_err(of_output)?;
            // The next rows may always be ready.
            tokio::task::yield_now().await;
        }
        out.flush().map_err(of_output)?;
        Ok(rows)
    }

    fn warn(&self, warning: &str) {
        warn(escape::with_program(warning, &self.target.program()));
    }

    async fn follow(&self, query: &datafusion::sql::sqlparser::ast::Statement, from_beginning: bool) -> Result<()> {
        let mut follower = Follower::new(&self.user, query, from_beginning).await?;
        let (mut printer, mut out, mut rows) = (Printer::new(self.is_json), BufWriter::new(io::stdout()), 0);
        let mut warned = Vec::new();
        while follower.limit.is_none_or(|limit| rows < limit) {
            let mut answer = follower.next(&mut |warning| self.warn(&warning)).await?;
            if self.is_json {
                answer = answer.with_unique_names()?;
            }
            let left = |rows| follower.limit.map_or(usize::MAX, |limit| limit - rows);
            let written = async {
                if answer.held().any(|batch| batch.num_rows() > 0) {
                    printer.begin_again(&answer, &mut out).map_err(of_output)?;
                }
                while left(rows) > 0
                    && let Some(batch) = answer.next().await?
                {
                    let batch = batch.slice(0, batch.num_rows().min(left(rows)));
                    rows += batch.num_rows();
                    print(&mut printer, &batch, &mut out).await?;
                    out.flush().map_err(of_output)?;
                }
                Ok(())
            };
            let written = written.await;
            let warnings = warnings_after(answer, &written).await?;
            warnings.iter().filter(|it| !warned.contains(*it)).for_each(|warning| self.warn(&warning.text));
            warned = warnings;
            written?;
        }
        Ok(())
    }
}

/// A reader such as `head` closes the pipe once it has its rows, and the warnings apply to those too.
async fn warnings_after<T>(answer: Answer, written: &Result<T>) -> Result<Vec<Warning>, SqlError> {
    if written.as_ref().is_err_and(|error| !Error::from_chain(error.as_ref()).is_broken_pipe()) {
        return Ok(Vec::new());
    }
    let warnings = answer.warnings();
    // This frees the memory of unfinished scans.
    drop(answer);
    warnings.await
}

async fn print(printer: &mut Printer, batch: &RecordBatch, out: &mut impl io::Write) -> io::Result<()> {
    let step = if io::stdout().is_terminal() { PRINTED_ROWS } else { usize::MAX };
    for first in (0..batch.num_rows()).step_by(step) {
        printer.print(&batch.slice(first, step.min(batch.num_rows() - first)), out).map_err(of_output)?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// A full disk on this machine must not read like one of a broker.
fn of_output(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write the output: {error}"))
}

/// The line on a terminal that says how far a long query is.
struct ProgressLine {
    progress: Arc<Progress>,
    begun: tokio::time::Instant,
    next: tokio::time::Instant,
    is_wanted: bool,
    is_shown: bool,
}

impl ProgressLine {
    fn new() -> Self {
        let (begun, is_wanted) = (tokio::time::Instant::now(), io::stderr().is_terminal());
        Self { progress: Arc::default(), begun, next: begun + PROGRESS_AFTER, is_wanted, is_shown: false }
    }

    async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(self.next), if self.is_wanted => self.show(),
                result = &mut work => {
                    if io::stdout().is_terminal() {
                        self.hide();
                    }
                    return result;
                }
            }
        }
    }

    fn show(&mut self) {
        let ((percent, bytes), seconds) = (self.progress.get(), self.begun.elapsed().as_secs());
        _ = write!(io::stderr(), "\r{percent}% read, {}, {seconds} s\x1b[K", human::size(bytes));
        (self.is_shown, self.next) = (true, tokio::time::Instant::now() + PROGRESS_EVERY);
    }

    fn hide(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.hide();
    }
}
