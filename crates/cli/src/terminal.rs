//! What a command tells its user beside its output, and the commands that it suggests.

use std::io::{self, Write as _};

use client::escape;

/// Prints a line to standard error, with its control characters escaped.
macro_rules! note {
    ($($format:tt)*) => {
        $crate::terminal::to_stderr(&format!("{}\n", ::client::escape::controls(&format!($($format)*))))
    };
}
pub(crate) use note;

/// Prints a question to standard error. The answer follows on the same line.
pub(crate) fn prompt(question: &str) {
    to_stderr(&escape::controls(question));
}

/// Prints text to standard error as it is. If nobody reads it, the command goes on.
pub(crate) fn to_stderr(text: &str) {
    _ = io::stderr().write_all(text.as_bytes());
}

/// How a suggested command begins: `milena`, and the options that lead to the same cluster as the same user.
pub(crate) fn program(servers: Option<&[String]>, command_config: Option<&str>) -> String {
    let option = |name: &str, value: &str| match value.starts_with('-') {
        true => format!(" {name}={}", escape::for_shell(value)),
        false => format!(" {name} {}", escape::for_shell(value)),
    };
    let servers = servers.map(|servers| option("-b", &servers.join(","))).unwrap_or_default();
    let file = command_config.map(|file| option("--command-config", file)).unwrap_or_default();
    format!("milena{servers}{file}")
}
