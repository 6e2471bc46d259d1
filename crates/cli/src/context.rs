//! The common parts of commands that talk to a cluster: the connection, the output, and the runtime.

use std::{
    cell::RefCell,
    io::{self, BufWriter, IsTerminal, Write},
    pin::Pin,
    process::ExitCode,
};

use anyhow::{Context as _, Result};
use client::{Admin, Cluster, ClusterOptions, escape};
pub(crate) use options::{OutputKind, Shared};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tools_common::{
    Batch, BatchError, List, Plan, Progress, ToJson,
    failure::{Caller, Diagnosis},
};

use crate::{failure, terminal, text::Table};

/// The state of a running command.
pub(crate) struct Context {
    options: ClusterOptions,
    /// The cluster that the command has connected to.
    connected: RefCell<Option<Cluster>>,
    pub(crate) out: Out,
    /// What the command has done before it failed, and how to go on. These lines follow the error, unless it is JSON.
    pub(crate) epilogue: Vec<String>,
    /// Whether the answer that it has printed is a no, so that it exits with 1.
    pub(crate) has_said_no: bool,
    /// Whether the command is about the cluster, so that its error says which one that is.
    pub(crate) is_about_cluster: bool,
}

impl Context {
    /// The commands that it suggests begin with `program`.
    fn new(options: ClusterOptions, program: String, json: bool) -> Self {
        let (out, connected) = (Out { program, ..Out::new(json) }, RefCell::default());
        Self { options, connected, out, epilogue: vec![], has_said_no: false, is_about_cluster: true }
    }

    /// The cluster that the command has connected to.
    pub(crate) fn connected(&self) -> Option<Cluster> {
        self.connected.borrow().clone()
    }

    /// How to connect to the cluster.
    pub(crate) fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// Whether the connection is encrypted.
    pub(crate) fn uses_tls(&self) -> bool {
        self.options.connect.tls.is_some()
    }

    /// Connects to the cluster.
    pub(crate) async fn cluster(&self) -> Result<Cluster> {
        self.connect(self.options.clone()).await
    }

    /// Connects to the cluster to write or read records. A silent broker does not end the operation: if a request
    /// `may_be_repeated`, it gets only a part of the time, and another broker takes over.
    pub(crate) async fn cluster_for_records(&self, may_be_repeated: bool) -> Result<Cluster> {
        let mut options = self.options.clone().with_failover();
        if !may_be_repeated {
            options.connect.request_timeout = self.options.connect.request_timeout;
        }
        // These commands say themselves what has become of their records.
        options.connect.last_change = client::connection::LastChange::default();
        self.connect(options).await
    }

    async fn connect(&self, options: ClusterOptions) -> Result<Cluster> {
        let cluster = Cluster::connect(options).await?;
        *self.connected.borrow_mut() = Some(cluster.clone());
        Ok(cluster)
    }

    /// Connects for a command whose `--timeout` limits a long wait. A silent broker must not use up all of it.
    pub(crate) async fn admin_for_waiting(&self) -> Result<Admin> {
        let (mut options, limit) = (self.options.clone(), std::time::Duration::from_secs(15));
        (options.retry_for, options.health_timeout) = (options.retry_for.min(limit), ClusterOptions::HEALTH_TIMEOUT);
        options.connect.request_timeout = options.connect.request_timeout.min(limit);
        Ok(Admin::new(self.connect(options).await?))
    }

    /// Connects to the cluster for administration.
    pub(crate) async fn admin(&self) -> Result<Admin> {
        Ok(Admin::new(self.cluster().await?))
    }
}

/// Runs a command, reports an error if it fails, and returns the exit code.
pub(crate) fn run(shared: &Shared, command: impl AsyncFnOnce(&mut Context) -> Result<()>) -> ExitCode {
    let json = shared.output.is_json();
    let target = match shared.target(&mut |warning| terminal::note!("warning: {warning}")).map_err(Into::into) {
        Ok(target) => target,
        Err(error) => return if json { failure::report(Err(error), json) } else { failure::report_lines(Err(error)) },
    };
    terminal::before_a_question(format!("Cluster: {target}"));
    let mut context = Context::new(target.options.clone(), target.program(), json);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(Err(error).context("cannot start"), json),
    };
    let failed = runtime.block_on(async {
        let result = command(&mut context).await;
        // A closed pipe must not hide that the command has failed.
        let flushed = context.out.flush();
        let Err(error) = result else {
            return flushed.err().map(|error| Diagnosis::from(tools_common::Error::from(error)));
        };
        let error = failure::classify(error).after(&context.options.connect.last_change);
        let is_about_cluster = context.is_about_cluster && !error.is_local_io();
        let error = if target.is_implied() && is_about_cluster { error.prefixed(&target) } else { error };
        Some(Diagnosis::new(error, context.connected.take().as_ref()).await)
    });
    drop(runtime);
    let caller = Caller { options: Some(&context.options), origin: &target.origin, program: &context.out.program };
    let exit_code = match failed {
        _ if context.has_said_no => ExitCode::FAILURE,
        Some(diagnosis) => failure::print(&diagnosis, caller, json, &[]),
        None => ExitCode::SUCCESS,
    };
    context.epilogue.iter().filter(|_| !json).for_each(|line| terminal::note!("{line}"));
    exit_code
}

/// Waits for Ctrl-C or SIGTERM.
pub(crate) async fn stopped() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = tokio::signal::ctrl_c() => result,
        _ = terminate.recv() => Ok(()),
    }
}

/// Passes events to a closure, and cancels on Ctrl-C or SIGTERM.
struct Interruptible<F>(RefCell<F>);

impl<E, F: FnMut(E)> Progress<E> for Interruptible<F> {
    fn report(&self, event: E) {
        self.0.borrow_mut()(event);
    }

    fn cancelled(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async {
            if stopped().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// Applies a plan until it ends or a signal arrives. Either way, the caller can say what it has done.
pub(crate) async fn until_stopped<P: Plan>(plan: P, admin: &Admin, report: impl FnMut(P::Event)) -> Result<P::Outcome> {
    let result = plan.apply(admin, &Interruptible(RefCell::new(report))).await.map_err(Into::into);
    // Signals no longer end the process by themselves, and the caller may wait for more answers.
    tokio::spawn(async {
        if stopped().await.is_ok() {
            std::process::exit(1);
        }
    });
    result
}

/// The output of a command. Only [`raw`](Self::raw) prints control characters as they are.
pub(crate) struct Out {
    json: bool,
    bold: bool,
    /// How a command begins that this one suggests.
    pub(crate) program: String,
    stdout: BufWriter<io::StdoutLock<'static>>,
}

impl Out {
    /// Standard output, for JSON or for text.
    pub(crate) fn new(json: bool) -> Self {
        let bold = io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        Self { json, bold, program: terminal::program(None, None), stdout: BufWriter::new(io::stdout().lock()) }
    }

    /// Whether JSON is wanted.
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Prints the result of an operation: its JSON, or else what `text` prints.
    pub(crate) fn print<T: ToJson>(&mut self, value: &T, text: impl FnOnce(&mut Self, &T) -> Result<()>) -> Result<()> {
        if self.json { Ok(self.json(&value.to_json())?) } else { text(self, value) }
    }

    /// Prints a plan that has been carried out. If that has failed, JSON still says whether it has begun.
    pub(crate) fn print_outcome<T: ToJson, R>(
        &mut self,
        plan: &T,
        result: Result<R>,
        text: impl FnOnce(&mut Self, R) -> Result<()>,
    ) -> Result<()> {
        if !self.json {
            return text(self, result?);
        }
        let printed = self.json(&plan.to_json());
        result?;
        Ok(printed?)
    }

    /// Prints what a batch has done, and then fails if a part of it has.
    pub(crate) fn print_batch<T: ToJson>(
        &mut self,
        Batch { results, error }: Batch<T>,
        text: fn(&mut Self, &List<T>) -> Result<()>,
    ) -> Result<()> {
        // A program would take the list for complete.
        if !(self.json && matches!(error, Some(BatchError::Interrupted(_)))) {
            self.print(&results, text)?;
        }
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Prints each item, with an empty line between them.
    pub(crate) fn paragraphs<T>(&mut self, items: &[T], text: fn(&mut Self, &T) -> Result<()>) -> Result<()> {
        for (i, item) in items.iter().enumerate() {
            if i > 0 {
                self.line("")?;
            }
            text(self, item)?;
        }
        Ok(())
    }

    /// Prints a line.
    pub(crate) fn line(&mut self, line: impl AsRef<str>) -> io::Result<()> {
        self.line_keeping(line.as_ref(), &[])
    }

    /// The same, but the control characters in `kept` are not escaped.
    pub(crate) fn line_keeping(&mut self, line: &str, kept: &[char]) -> io::Result<()> {
        writeln!(self.stdout, "{}", escape::controls_except(line, kept).trim_end())
    }

    /// Prints a line that suggests commands, each between backticks.
    pub(crate) fn advice(&mut self, line: impl AsRef<str>) -> io::Result<()> {
        self.line(escape::with_program(line.as_ref(), &self.program))
    }

    /// Prints a title, in bold on a terminal.
    pub(crate) fn title(&mut self, title: &str) -> io::Result<()> {
        if self.bold { writeln!(self.stdout, "\x1b[1m{}\x1b[0m", escape::controls(title)) } else { self.line(title) }
    }

    /// Prints a table, indented by `indent` spaces. An empty table prints nothing.
    pub(crate) fn table(&mut self, table: &Table, indent: usize) -> io::Result<()> {
        let mut lines = table.lines(indent).into_iter();
        if let Some(header) = lines.next() {
            self.title(&header)?;
        }
        lines.try_for_each(|line| self.line(line))
    }

    /// Prints JSON over several lines.
    pub(crate) fn json(&mut self, value: &Value) -> io::Result<()> {
        self.line_keeping(&format!("{value:#}"), &['\n'])
    }

    /// Standard output itself, for bytes as they are.
    pub(crate) fn raw(&mut self) -> &mut dyn Write {
        &mut self.stdout
    }

    /// Writes everything that was printed so far.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}
