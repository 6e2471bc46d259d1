//! Connects `tools::reassignment` to the terminal: plans and outcomes on stdout, warnings and progress on stderr, and
//! Ctrl-C as cancellation.

use std::{
    cell::Cell,
    future::pending,
    io::{self, IsTerminal as _},
    pin::Pin,
    time::{Duration, Instant},
};

use anyhow::Result;
use client::{Admin, escape};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::Mutex,
};
use tools::reassignment::{Event, Status, Summary, Warning};
use tools_common::{Plan, Progress, ToJson};

use crate::{
    context::Out,
    terminal::{self, note},
};

/// The last line of a dry run.
pub(super) const UNCHANGED: &str = "No changes were made.";

/// How often to print the status if stderr is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const CLEAR_LINE: &str = "\r\x1b[K";

pub(super) fn print_summary(out: &mut Out, value: &impl Summary) -> Result<()> {
    Ok(value.summary().iter().try_for_each(|line| out.advice(line))?)
}

pub(super) fn print_dry_run(out: &mut Out, plan: &(impl Summary + ToJson)) -> Result<()> {
    if out.is_json() {
        let mut json = plan.to_json();
        json["executed"] = false.into();
        return Ok(out.json(&json)?);
    }
    print_summary(out, plan)?;
    Ok(out.line(UNCHANGED)?)
}

pub(super) struct Reporter {
    program: String,
    logged_at: Cell<Instant>,
    is_status_shown: Cell<bool>,
    /// Registered on first use, so that Ctrl-C still ends the process during planning and prompts. It is then kept, so
    /// that a signal between two phases is not lost.
    interrupt: Mutex<Option<io::Result<Signal>>>,
}

impl Reporter {
    pub(super) fn new(out: &Out) -> Self {
        let (is_status_shown, interrupt) = Default::default();
        Self { program: out.program.clone(), logged_at: Instant::now().into(), is_status_shown, interrupt }
    }

    pub(super) async fn apply<P: Plan<Event = Event>>(self, admin: &Admin, plan: P) -> Result<P::Outcome> {
        self.logged_at.set(Instant::now());
        let outcome = plan.apply(admin, &self).await;
        self.clear_status();
        Ok(outcome?)
    }

    pub(super) fn warn(&self, warnings: impl IntoIterator<Item = Warning>) {
        warnings.into_iter().for_each(|warning| self.note(&warning.summary()));
    }

    pub(super) fn note(&self, lines: &[String]) {
        self.clear_status();
        lines.iter().for_each(|line| note!("{}", escape::with_program(line, &self.program)));
    }

    fn show_status(&self, status: &Status) {
        if io::stderr().is_terminal() {
            terminal::to_stderr(&format!("{CLEAR_LINE}{}", escape::controls(&status.to_string())));
            self.is_status_shown.set(true);
        } else if self.logged_at.get().elapsed() >= LOG_INTERVAL {
            note!("{status}");
            self.logged_at.set(Instant::now());
        }
    }

    fn clear_status(&self) {
        if self.is_status_shown.take() {
            terminal::to_stderr(CLEAR_LINE);
        }
    }
}

impl Progress<Event> for Reporter {
    fn report(&self, event: Event) {
        match event {
            Event::Warning(warning) => self.warn([warning]),
            Event::Status(status) => self.show_status(&status),
        }
    }

    fn cancelled(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async {
            match self.interrupt.lock().await.get_or_insert_with(|| signal(SignalKind::interrupt())) {
                Ok(interrupt) => _ = interrupt.recv().await,
                // Without a handler, Ctrl-C ends the process.
                Err(_) => pending().await,
            }
        })
    }
}
