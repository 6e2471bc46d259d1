//! What a command tells its user beside its output, and the commands that it suggests.

use std::{
    io::{self, Write as _},
    sync::Mutex,
};

use client::escape;
use tools_common::target::{self, Naming};

/// Prints a line to standard error, with its control characters escaped.
macro_rules! note {
    ($($format:tt)*) => {
        $crate::terminal::to_stderr(&format!("{}\n", ::client::escape::controls(&format!($($format)*))))
    };
}
pub(crate) use note;

/// The line before the first question.
static PREFACE: Mutex<Option<String>> = Mutex::new(None);

/// Sets a line that comes before the first question, if the command asks any.
pub(crate) fn before_a_question(line: String) {
    if let Ok(mut preface) = PREFACE.lock() {
        *preface = Some(line);
    }
}

/// Prints a question to standard error. The answer follows on the same line.
pub(crate) fn prompt(question: &str) {
    if let Some(line) = PREFACE.lock().ok().and_then(|mut preface| preface.take()) {
        note!("{line}");
    }
    to_stderr(&escape::controls(question));
}

/// Prints text to standard error as it is. If nobody reads it, the command goes on.
pub(crate) fn to_stderr(text: &str) {
    _ = io::stderr().write_all(text.as_bytes());
}

/// Prints text to standard output as it is, for a command that goes on if its reader has closed the pipe.
pub(crate) fn to_stdout(text: &str) {
    let mut stdout = io::stdout();
    _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// How a suggested command begins: `milena`, and the options that lead to the same cluster as the same user.
pub(crate) fn program(servers: Option<&[String]>, command_config: Option<&str>) -> String {
    let servers = servers.map(|servers| servers.join(","));
    target::program(&Naming { servers, file: command_config.map(Into::into), profile: None })
}
