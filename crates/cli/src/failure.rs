//! Prints why a command failed and what to do next, and returns its exit code.

pub(crate) use tools_common::{Listed, Usage};

use std::process::ExitCode;

use anyhow::Result;
use client::escape;
use tools_common::{
    ToJson as _,
    failure::{Caller, Diagnosis, Failure},
};

use crate::terminal;

/// Begins a fatal error. `milena dev` searches the output of its nodes for it.
pub(crate) const ERROR_PREFIX: &str = "error: ";

/// Recovers the typed error of a command.
pub(crate) fn classify(error: anyhow::Error) -> tools_common::Error {
    tools_common::Error::from_chain(error.as_ref())
}

/// Prints the error, if there is one, and returns the exit code.
pub(crate) fn report(result: Result<()>, json: bool) -> ExitCode {
    result.err().map_or(ExitCode::SUCCESS, |error| print(&classify(error).into(), Caller::default(), json, &[]))
}

/// The same for an error about the user's own files and options, which may have several lines.
pub(crate) fn report_lines(result: Result<()>) -> ExitCode {
    result.err().map_or(ExitCode::SUCCESS, |error| print(&classify(error).into(), Caller::default(), false, &['\n']))
}

/// Prints an error and its hint. All control characters in the message are escaped, except those in `kept`.
pub(crate) fn print(diagnosis: &Diagnosis, caller: Caller<'_>, json: bool, kept: &[char]) -> ExitCode {
    let error = diagnosis.error();
    if error.is_broken_pipe() {
        return ExitCode::SUCCESS;
    }
    let failure = Failure::new(diagnosis, caller);
    let text = if json {
        escape::controls(&failure.to_json().to_string()).into_owned()
    } else {
        let hint = failure.hint.iter().flat_map(|hint| hint.lines());
        let hint = hint.map(|line| format!("\n  {}", escape::controls(line))).collect::<String>();
        format!("{ERROR_PREFIX}{}{hint}", escape::with_program(&error.escaped(kept), caller.program))
    };
    terminal::to_stderr(&(text + "\n"));
    ExitCode::from(failure.exit_code)
}
