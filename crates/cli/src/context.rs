//! The common parts of commands that talk to a cluster: the connection, the output, and the runtime.

use std::{
    cell::RefCell,
    io::{self, BufWriter, IsTerminal, StdoutLock, Write},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use client::{Admin, Cluster, ClusterOptions, escape};
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tools::{
    List, ToJson, command_config,
    error::{Batch, BatchError},
};

use crate::{failure, terminal, text::Table};

/// The options of every command that talks to a cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct Shared {
    /// The address of a broker; separate several with commas, and the first that answers is used [default: the
    /// bootstrap.servers of --command-config, or localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT,…", value_parser = ClusterOptions::bootstrap, global = true)]
    bootstrap_server: Option<ClusterOptions>,
    /// A properties file that says how to connect and log in, as for Kafka's tools
    #[arg(long, value_name = "FILE", global = true)]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    output: OutputKind,
    /// How long to keep trying, in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=3600), global = true)]
    timeout: u64,
}

/// The option of every command that prints something.
#[derive(Clone, Debug, Args)]
pub(crate) struct OutputKind {
    /// The output format
    #[arg(short, long, value_name = "KIND", default_value = "text", global = true)]
    output: Output,
}

impl OutputKind {
    /// Whether JSON is wanted.
    pub(crate) fn is_json(&self) -> bool {
        self.output == Output::Json
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Tables and sentences, for people
    Text,
    /// JSON, for programs; its keys stay the same from release to release
    Json,
}

/// The state of a running command.
pub(crate) struct Context {
    options: ClusterOptions,
    /// The cluster that the command has connected to.
    connected: RefCell<Option<Cluster>>,
    pub(crate) out: Out,
}

impl Context {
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

    /// Connects to the cluster to write or read records. A silent broker does not end the operation: its request gets
    /// only a part of the time, and another broker takes over.
    pub(crate) async fn cluster_for_records(&self) -> Result<Cluster> {
        self.connect(self.options.clone().with_failover()).await
    }

    async fn connect(&self, options: ClusterOptions) -> Result<Cluster> {
        let cluster = Cluster::connect(options).await?;
        *self.connected.borrow_mut() = Some(cluster.clone());
        Ok(cluster)
    }

    /// Connects to the cluster for administration.
    pub(crate) async fn admin(&self) -> Result<Admin> {
        Ok(Admin::new(self.cluster().await?))
    }
}

/// Runs a command, reports an error if it fails, and returns the exit code.
pub(crate) fn run(shared: &Shared, command: impl AsyncFnOnce(&mut Context) -> Result<()>) -> ExitCode {
    let timeout = Duration::from_secs(shared.timeout);
    let here = || ClusterOptions::bootstrap("localhost:9092").expect("it is an address");
    let mut options = shared.bootstrap_server.clone().unwrap_or_else(here);
    options.retry_for = timeout;
    options.connect.connect_timeout = options.connect.connect_timeout.min(timeout);
    options.connect.request_timeout = timeout;
    options.connect.client_id = "milena-cli".to_owned();
    let json = shared.output.is_json();
    let warn = &mut |warning| terminal::note!("warning: {warning}");
    if let Some(file) = &shared.command_config
        && let Err(error) = command_config::apply(file, &mut options, shared.bootstrap_server.is_none(), warn)
    {
        let failed = Err(anyhow::Error::msg(error));
        return if json { failure::report(failed, json) } else { failure::report_lines(failed) };
    }
    let servers = shared.bootstrap_server.as_ref().map(|options| &options.bootstrap[..]);
    let file = shared.command_config.as_ref().map(|file| file.to_string_lossy());
    let out = Out { program: terminal::program(servers, file.as_deref()), ..Out::new(json) };
    let mut context = Context { options, connected: RefCell::default(), out };
    let result = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Err(error) => Err(error).context("cannot start"),
        Ok(runtime) => runtime.block_on(async {
            let result = command(&mut context).await;
            context.out.flush()?;
            let Err(error) = result else { return Ok(()) };
            Err(failure::explain(error, &context.options, context.connected.take()).await)
        }),
    };
    failure::report_as(&context.out.program, result, json)
}

/// Waits for Ctrl-C or SIGTERM.
pub(crate) async fn stopped() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        result = tokio::signal::ctrl_c() => result,
        _ = terminate.recv() => Ok(()),
    }
}

/// The output of a command. Only [`bytes`](Self::bytes) prints control characters as they are.
pub(crate) struct Out {
    json: bool,
    bold: bool,
    /// How a command begins that this one suggests.
    pub(crate) program: String,
    stdout: BufWriter<StdoutLock<'static>>,
}

impl Out {
    /// Standard output, for JSON or for text.
    pub(crate) fn new(json: bool) -> Self {
        let stdout = io::stdout();
        let bold = stdout.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        Self { json, bold, program: terminal::program(None, None), stdout: BufWriter::new(stdout.lock()) }
    }

    /// Whether JSON is wanted.
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Prints the result of an operation: its JSON, or else what `text` prints.
    pub(crate) fn print<T: ToJson>(&mut self, value: &T, text: impl FnOnce(&mut Self, &T) -> Result<()>) -> Result<()> {
        if self.json { Ok(self.json(&value.to_json())?) } else { text(self, value) }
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

    /// Prints bytes as they are.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stdout.write_all(bytes)
    }

    /// Writes everything that was printed so far.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}
