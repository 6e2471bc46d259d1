//! Questions to the person at the terminal.

use std::io::{self, BufRead as _, IsTerminal as _};

use anyhow::{Result, bail};
use clap::Args;
use tools_common::ToJson;

use crate::{context::Out, failure::Usage};

/// The options of a command that shows its plan, and asks before it does something dangerous.
#[derive(Debug, Args)]
pub(crate) struct Consent {
    /// Skip the confirmation prompt; required without a terminal
    #[arg(short, long)]
    yes: bool,
    /// Show the plan without making changes
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
}

impl Consent {
    /// Whether consent comes from a prompt, at which a plan can go stale.
    pub(crate) fn is_interactive(&self) -> bool {
        !self.yes
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// With `--dry-run`, prints a plan and returns `true`.
    pub(crate) fn only_shows<T: ToJson>(
        &self,
        out: &mut Out,
        plan: &T,
        show: impl FnOnce(&mut Out, &T) -> Result<()>,
    ) -> Result<bool> {
        if self.dry_run {
            out.print(plan, |out, plan| {
                show(out, plan)?;
                Ok(out.line("No changes were made.")?)
            })?;
        }
        Ok(self.dry_run)
    }

    /// Shows a plan, and returns whether to carry it out. A no is a failure, or a shell would go on with the next
    /// command. JSON is printed only once, so without `--dry-run` the caller prints it in the end.
    pub(crate) fn is_given<T: ToJson>(
        &self,
        out: &mut Out,
        plan: &T,
        show: impl FnOnce(&mut Out, &T) -> Result<()>,
        question: &str,
    ) -> Result<bool> {
        if self.dry_run {
            return Ok(!self.only_shows(out, plan, show)?);
        }
        if !out.is_json() {
            // A closed pipe must not pass for success here, because nothing has been done yet.
            let shown = show(out, plan).and_then(|()| Ok(out.flush()?));
            shown.map_err(|error| {
                anyhow::anyhow!("no changes were made, because the plan could not be printed: {error}")
            })?;
        }
        if self.yes {
            return Ok(true);
        }
        if out.is_json() {
            bail!(Usage(
                "no changes were made: --output json requires --dry-run to show the plan, or --yes to apply it"
                    .to_owned()
            ));
        }
        if !is_anyone_there() {
            bail!(Usage("no changes were made: --yes is required without a terminal".to_owned()));
        }
        if !agrees(question)? {
            bail!("no changes were made");
        }
        Ok(true)
    }
}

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
