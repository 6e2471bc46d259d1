//! `milena server --check`: the errors and warnings of a start, without starting.

use std::io::ErrorKind;

use anyhow::{Result, bail};
use server::runtime::{self, Obstacle};

use super::{
    Server,
    file::{self, Reading},
    format_hint,
};
use crate::context::Out;

/// Prints all errors and warnings. Fails if there are any.
pub(super) fn run(command: &Server) -> Result<()> {
    let path = command.config.display();
    let Reading { config, notices, .. } = file::read(&command.config, &command.overrides)?.for_start();
    let (notices, notes): (Vec<_>, Vec<_>) = notices.into_iter().partition(metadata::config::Notice::is_warning);
    let mut warnings: Vec<String> = notices.iter().map(ToString::to_string).collect();
    let mut errors: Vec<String> = Vec::new();
    let mut running = None;
    match &config {
        Ok(config) => {
            for obstacle in runtime::obstacles(config) {
                match obstacle {
                    Obstacle::Running { .. } => running = Some(obstacle.to_string()),
                    Obstacle::Offline(_) | Obstacle::Expiring(_) => warnings.push(obstacle.to_string()),
                    Obstacle::Start(error) if error.is_not_formatted() => {
                        let hint = format_hint(&command.config, config);
                        errors.push(format!("{error}{}", hint.replace('\n', "\n         ")));
                    }
                    Obstacle::Start(error) => errors.push(error.to_string()),
                }
            }
        }
        Err(wrong) => errors.extend(wrong.iter().map(ToString::to_string)),
    }
    let is_fine = errors.is_empty() && warnings.is_empty();
    let mut lines = vec![format!("{path}:{}", if is_fine { " no errors or warnings" } else { "" })];
    lines.extend(errors.iter().map(|error| format!("  error    {error}")));
    lines.extend(warnings.iter().map(|warning| format!("  warning  {warning}")));
    lines.extend(running.map(|running| format!("  note     {running}")));
    lines.extend(notes.iter().map(|note| format!("  note     {note}")));
    let mut out = Out::new(false);
    // Even if the reader closes the output early, the exit code shows whether there are errors.
    match out.line_keeping(&lines.join("\n"), &['\n']).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => return Err(error.into()),
        _ => {}
    }
    let count = |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    match (errors.len(), warnings.len()) {
        (0, 0) => Ok(()),
        (0, warnings) => bail!("{}; a node starts with this file", count(warnings, "warning")),
        (errors, 0) => bail!("{}; no node starts with this file", count(errors, "error")),
        (errors, warnings) => {
            bail!("{} and {}; no node starts with this file", count(errors, "error"), count(warnings, "warning"))
        }
    }
}
