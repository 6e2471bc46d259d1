//! The cluster of a command, and the format of its output.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use client::ClusterOptions;
use tools_common::{
    profile::Profiles,
    target::{Naming, Target, TargetError},
};

use crate::units;

/// The help heading of the options that select a cluster and connect to it.
pub const CONNECTION_OPTIONS: &str = "Connection options";

/// The options of every command that talks to a cluster.
#[derive(Clone, Debug, Args)]
pub struct Shared {
    /// Comma-separated broker addresses; the first to respond is used [default: bootstrap.servers from
    /// --command-config, MILENA_BOOTSTRAP_SERVER, the current profile, or localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT,…", value_parser = ClusterOptions::bootstrap, global = true)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    bootstrap_server: Option<ClusterOptions>,
    /// A Kafka client properties file with connection and authentication configs [default: MILENA_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE", global = true)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    command_config: Option<PathBuf>,
    /// The profile that provides the cluster address and credentials, or 'none' [default: MILENA_PROFILE, or the
    /// current profile]
    #[arg(long, value_name = "NAME", global = true)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    profile: Option<String>,
    #[command(flatten)]
    pub output: OutputKind,
    /// How long to keep retrying, such as 500ms or 2m; the default unit is seconds. A longer timeout also gives slow
    /// brokers more time in health checks
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = units::timeout, global = true)]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    timeout: Duration,
    /// Whether a file with SASL need not say who logs in.
    #[arg(skip)]
    pub may_lack_login: bool,
}

impl Shared {
    /// The cluster that these options, the environment or a profile name.
    ///
    /// # Errors
    /// A file or a profile cannot be used.
    pub fn target(&self, warn: &mut dyn FnMut(String)) -> Result<Target, TargetError> {
        let mut options = ClusterOptions::bootstrap("localhost").expect("it is an address");
        options.lacks_login = self.may_lack_login.then_some(false);
        options.retry_for = self.timeout;
        options.health_timeout = health_timeout(self.timeout);
        options.connect.connect_timeout = options.connect.connect_timeout.min(self.timeout);
        options.connect.request_timeout = self.timeout;
        options.connect.client_id = "milena-cli".to_owned();
        options.connect.on_wait = note_wait;
        let flags = Naming {
            servers: self.bootstrap_server.as_ref().map(|options| options.bootstrap.join(",")),
            file: self.command_config.clone(),
            profile: self.profile.clone(),
        };
        Target::find(&flags, &Naming::of_environment(), &Profiles::of_user(), options, warn)
    }
}

/// Grows with `--timeout` from its default on. It has a limit, because a hung broker always costs all of it.
fn health_timeout(timeout: Duration) -> Duration {
    ClusterOptions::HEALTH_TIMEOUT.mul_f64((timeout.as_secs_f64() / 15.0).clamp(1.0, 8.0))
}

/// The option of every command that prints something.
#[derive(Clone, Debug, Args)]
pub struct OutputKind {
    /// The output format
    #[arg(short, long, value_name = "KIND", default_value = "text", global = true)]
    output: Output,
}

impl OutputKind {
    /// Whether JSON is wanted.
    #[must_use]
    pub fn is_json(&self) -> bool {
        self.output == Output::Json
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Human-readable text and tables
    Text,
    /// Machine-readable JSON, with keys that are stable across releases
    Json,
}

/// Says why a command is slow, once its waits add up to a few seconds.
fn note_wait(address: &str, wait: std::time::Duration) {
    use std::{
        io::Write as _,
        sync::atomic::{AtomicU64, Ordering},
    };
    const NOTED_MS: u64 = 3000;
    static WAITED_MS: AtomicU64 = AtomicU64::new(0);
    let ms = u64::try_from(wait.as_millis()).unwrap_or(0);
    let before = WAITED_MS.fetch_add(ms, Ordering::Relaxed);
    if before < NOTED_MS && before + ms >= NOTED_MS {
        // A disk that is nearly full causes waits of up to a second.
        let why = if ms > 1000 { "a quota" } else { "a quota or low disk space" };
        let wait = tools_common::human::duration(ms);
        _ = writeln!(
            std::io::stderr(),
            "note: {address} is throttling this command because of {why}; the throttle time is {wait}"
        );
    }
}
