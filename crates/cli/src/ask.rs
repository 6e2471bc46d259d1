//! Questions to the person at the terminal.

use std::io::{self, BufRead as _, IsTerminal as _};

/// Whether someone can answer.
pub(crate) fn is_anyone_there() -> bool {
    io::stdin().is_terminal()
}

/// Asks a question. Everything but a yes means no.
pub(crate) fn agrees(question: &str) -> io::Result<bool> {
    crate::terminal::prompt(&format!("{question} [y/N] "));
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
