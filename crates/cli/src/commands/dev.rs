//! `milena dev`: one node on this machine, or several, without any setup.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result, bail};
use broker::format::{self, Format, FormatError, Voters};
use clap::Args;
use client::escape::for_shell;
use metadata::config::{
    ServerConfig,
    server::Dev as DevConfig,
    value::{Address, parse_address},
};
use protocol::types::{BrokerId, Timestamp};
use server::runtime::{self, Server};
use storage::{OsDisk, log_dir::read_meta_properties};
use tracing_subscriber::filter::LevelFilter;

use super::{console, node, restore};
use crate::{
    failure::Usage,
    terminal::{note, to_stdout},
};
use remote::Remote;
use secure::Secure;

mod nodes;
mod remote;
mod secure;

/// Start a node on this machine, or several, without any setup
///
/// The node is both broker and controller. It creates topics when a client first uses them, starts consumer groups
/// without delay, and keeps one replica of its internal topics; three nodes keep three of every topic. The data stays
/// in --data-dir, and the next start continues with it.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Dev {
    /// The data directory; created if it does not exist
    #[arg(long, value_name = "DIR", default_value = "milena-data", conflicts_with = "ephemeral")]
    data_dir: PathBuf,
    /// Use a temporary data directory, and delete it at the end
    #[arg(long)]
    ephemeral: bool,
    /// A folder for old segments of topics with remote.storage.enable=true, or a URL such as s3://bucket/prefix
    #[arg(long, value_name = "DIR")]
    remote: Option<PathBuf>,
    /// Begin with the topics in the remote store of --remote, whose cluster must not run any more
    #[arg(long, requires = "remote")]
    restore: bool,
    /// Use TLS, logins and ACLs, and write a file for each of two users into the data directory; for one node only,
    /// so not with --nodes 3
    #[arg(long)]
    secure: bool,
    /// How many nodes to run, each a process of its own; three survive the death of any one
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// The address to listen on
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1", value_parser = host)]
    host: String,
    /// The port to listen on; the controller uses the next one, and several nodes the ports above. 0 picks free ports
    #[arg(long, value_name = "PORT", default_value_t = 9092)]
    port: u16,
    /// The address that clients connect to, if it differs from --host and --port; for one node only
    #[arg(long, value_name = "HOST:PORT")]
    advertised: Option<String>,
    /// The port for metrics and health checks, on 127.0.0.1; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    http_port: u16,
    #[command(flatten)]
    log: node::Log,
}

const AFTER_HELP: &str = "\
Examples:
  milena dev
  milena dev --remote ./archive
  milena dev --remote ./archive --restore --data-dir new-data
  milena dev --secure
  milena dev --nodes 3
  milena dev --port 0 --ephemeral
  milena dev --host 0.0.0.0 --advertised mymachine:9092

Exit codes:
  0  stopped by Ctrl-C, SIGTERM or SIGHUP
  1  the node could not start, or had to stop
  2  the command line is wrong";

/// Parses a host name or address without a port.
fn host(text: &str) -> Result<String, &'static str> {
    let is_ip = |text: &str| text.split('%').next().is_some_and(|ip| ip.parse::<IpAddr>().is_ok());
    let is_host = is_ip(text) || !(text.is_empty() || text.contains([':', '/']));
    if is_host { Ok(text.to_owned()) } else { Err("write a name or an address alone; the port is --port") }
}

/// Runs a node until it is stopped.
pub(crate) fn run(command: &Dev) -> Result<()> {
    let began = Instant::now();
    command.log.start(LevelFilter::WARN);
    if command.ephemeral && command.remote.is_some() {
        let reason = "the node deletes its data at the end, and without that nobody can read the remote store";
        return Err(Usage(format!("--remote and --ephemeral exclude each other: {reason}")).into());
    }
    if command.secure && command.nodes > 1 {
        return Err(Usage("--secure is for a single node; leave out --nodes".to_owned()).into());
    }
    let dir = if command.ephemeral { Dir::ephemeral()? } else { Dir::kept(command.data_dir.clone()) };
    let remote = command.remote.as_ref().map(|folder| Remote::prepare(folder, &dir.path)).transpose()?;
    if command.nodes > 1 {
        return nodes::run(command, command.nodes, &dir, remote.as_ref(), began);
    }
    if let Some((found, _)) = nodes::nodes_in(&dir.path)? {
        let dir = dir.path.display();
        bail!("{dir} has the data of {found} nodes; start it with --nodes {found}, or choose another --data-dir");
    }
    let advertised = match &command.advertised {
        Some(text) => {
            // A listener in server.properties has this prefix.
            let address = text.trim().strip_prefix("PLAINTEXT://").unwrap_or(text.trim());
            Some(parse_address(address).ok_or_else(|| Usage(format!("--advertised {text}: write HOST:PORT")))?)
        }
        None => None,
    };
    let mut hosts = vec![command.host.as_str()];
    hosts.extend(advertised.as_ref().map(|address| address.host.as_str()));
    let hosts: Vec<String> = hosts.into_iter().map(str::to_owned).collect();
    let http = Address { host: "127.0.0.1".to_owned(), port: command.http_port };
    let config = ServerConfig::dev(&DevConfig {
        host: command.host.clone(),
        port: command.port,
        advertised,
        data_dir: dir.path.display().to_string(),
        http: Some(http),
    });
    let config = match &remote {
        Some(remote) => config.and_then(|config| remote.with(&config)),
        None => config,
    };
    let config = config.map_err(|errors| node::config_errors(&errors, None))?;
    let secure = match command.secure {
        true => Some(Secure::prepare(&dir.path, &hosts)?),
        false if Secure::is_in(&dir.path) => {
            let dir = shown(&dir.path);
            bail!("{dir} belongs to a node with logins; add --secure, or delete {dir}/ca.key to open it to everybody");
        }
        false => None,
    };
    let config = match &secure {
        Some(secure) => secure.with(&config)?,
        None => config,
    };
    if command.restore {
        let found = restore::find(&config, None)?;
        let brokers = [BrokerId(config.node_id)];
        restore::format(&config, &found, &brokers, Voters::Standalone, format::default_records())?;
        to_stdout(&restore::report(&found));
    } else {
        format_if_new(&config)?;
    }
    let server = Server::start(config)?;
    node::run(server, |server| to_stdout(&banner(command, server, &dir, remote.as_ref(), secure.as_ref(), began)))
}

/// Formats a new directory, and leaves a formatted one as it is.
fn format_if_new(config: &ServerConfig) -> Result<()> {
    let prepare = || {
        let found = read_meta_properties(&OsDisk, Path::new(&config.metadata_log_dir)).map_err(FormatError::Dir)?;
        if found.is_some() {
            return Ok(());
        }
        let now: Timestamp = runtime::Clock::start().now().wall;
        let cluster_id = runtime::new_uuid().to_string();
        let wanted = Format { cluster_id: &cluster_id, voters: Voters::Standalone, records: format::default_records() };
        format::format(&OsDisk, config, &wanted, false, &mut runtime::new_uuid, now).map(|_| ())
    };
    prepare().with_context(|| format!("cannot prepare {}", config.metadata_log_dir))
}

/// A data directory, and whether to delete it at the end.
struct Dir {
    path: PathBuf,
    ephemeral: bool,
}

impl Dir {
    fn kept(path: PathBuf) -> Self {
        Self { path, ephemeral: false }
    }

    fn ephemeral() -> Result<Self> {
        let path = std::env::temp_dir().join(format!("milena-{}", runtime::new_uuid()));
        std::fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self { path, ephemeral: true })
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        if self.ephemeral
            && let Err(error) = std::fs::remove_dir_all(&self.path)
        {
            note!("cannot delete {}: {error}", self.path.display());
        }
    }
}

fn banner(
    command: &Dev,
    server: &Server,
    dir: &Dir,
    remote: Option<&Remote>,
    secure: Option<&Secure>,
    began: Instant,
) -> String {
    let broker = server.listeners().iter().find(|listener| !listener.is_controller);
    let controller = server.listeners().iter().find(|listener| listener.is_controller);
    let (broker, controller) = (broker.expect("a broker listens"), controller.expect("a controller listens"));
    let mut text = format!("Milena {}, one node: broker and controller\n\n", env!("CARGO_PKG_VERSION"));
    let mut line = |name: &str, value: String| text.push_str(&format!("  {name:<12}{value}\n"));
    line("Kafka", broker.address.to_string());
    line("controller", controller.address.to_string());
    // With logins, a browser would have to log in, too.
    if secure.is_none() {
        line("console", console::beside(&broker.address.to_string()));
    }
    if let Some(http) = server.http() {
        line("metrics", format!("http://{http}/metrics"));
    }
    let note = if dir.ephemeral { ", deleted at the end" } else { "" };
    line("data", format!("{}{note}", shown(&dir.path)));
    if let Some(remote) = remote {
        line("remote", remote.folder.display().to_string());
    }
    line("cluster", server.node().cluster_id.clone());
    line("ready", format!("in {} ms", began.elapsed().as_millis()));
    let is_loopback = broker.address.ip().is_loopback();
    if !is_loopback && secure.is_none() {
        text.push_str("\n  Warning: anyone on the network can use this node; it has no authentication.\n");
    }
    let program = program();
    let host = if broker.address.ip().is_unspecified() { "127.0.0.1" } else { &command.host };
    let at = options_for(host, broker.address.port());
    // Then the first files are in the remote store after some seconds.
    let tiered = if remote.is_some() { " --set remote.storage.enable=true --set local.retention.ms=10000" } else { "" };
    if let Some(secure) = secure {
        text.push_str(&secure.lesson(&program, &at, tiered));
        return text;
    }
    text.push_str(&format!(
        "\nTry, in another terminal:\n  \
         {program} topic create orders --partitions 3{tiered}{at}\n  \
         echo 'hello' | {program} produce orders{at}\n  \
         {program} consume orders --from-beginning -n 1{at}\n\n\
         Ctrl-C stops it.\n"
    ));
    text
}

/// The options that lead to a node, whichever cluster a profile or the environment names.
fn options_for(host: &str, port: u16) -> String {
    // A file that names no servers of its own counts beside this option.
    let has_login = tools::target::Naming::of_environment().file.is_some();
    format!("{} --bootstrap-server {host}:{port}", if has_login { " --profile none" } else { "" })
}

/// How to call this program again from a shell.
fn program() -> String {
    for_shell(&std::env::args().next().unwrap_or_else(|| "milena".to_owned()))
}

/// A path as a person would write it.
fn shown(path: &Path) -> String {
    if path.is_absolute() { path.display().to_string() } else { format!("./{}", path.display()) }
}
