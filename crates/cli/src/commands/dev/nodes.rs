//! `milena dev --nodes N`: a cluster on this machine, each node a process of its own, so that one can be killed.
//!
//! ```text
//! milena-data/
//!   node-1/
//!     server.properties   what `milena server` starts it with, here or by hand
//!     output.log          what it has to say
//!     data/               its log directory
//!   node-2/ …
//! ```
//!
//! A node runs until its standard input ends. This process holds the other end, so the nodes stop with it, however it
//! ends.

use std::{
    fmt::Write as _,
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom},
    net::{TcpListener, TcpStream, ToSocketAddrs as _},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use client::{ClusterOptions, cluster::Topic};
use metadata::config::{server::DevNode, value::Address};
use protocol::types::{BrokerId, Uuid};
use quorum::{Formatter, InitialVoters};
use server::{
    net::Listener,
    runtime::{self, StartError},
};
use storage::{OsDisk, log_dir::read_meta_properties};

use super::{Dev, Dir, Remote, Stop, for_shell, json, listed, overrides, own_address, own_host, program, ready, shown};
use crate::{
    commands::restore,
    failure::Usage,
    terminal::{note, to_stdout},
};

/// The most nodes.
pub(super) const MAX: u8 = 9;

const OPEN: &str = "anyone on the network can use these nodes; they have no authentication";

/// How often to check whether the nodes are up, or have died.
const LOOKED_AT_EVERY: Duration = Duration::from_millis(5);

/// How long a stop may take before the nodes are killed.
const STOP: Duration = Duration::from_secs(20);

/// How much of a node's output to show after it has died.
const SHOWN_BYTES: u64 = 2000;

/// A node, and the process that it runs in.
struct Node {
    settings: DevNode,
    controller: Address,
    home: PathBuf,
    /// `None` once it has died.
    process: Option<Child>,
}

impl Node {
    fn id(&self) -> i32 {
        self.settings.id
    }

    fn config(&self) -> PathBuf {
        self.home.join("server.properties")
    }

    fn output(&self) -> PathBuf {
        self.home.join("output.log")
    }

    /// Where this machine reaches it.
    fn address(&self) -> String {
        own_address(&self.settings.broker.host, self.settings.broker.port)
    }

    fn for_json(&self) -> json::Node {
        json::Node {
            id: self.id(),
            pid: self.process.as_ref().map(Child::id),
            address: self.address(),
            controller: self.controller.to_string(),
            http: Some(self.settings.http.to_string()),
            config_file: Some(self.config().display().to_string()),
            log_file: Some(self.output().display().to_string()),
        }
    }

    /// The exit status of the node, once after it has died.
    fn end(&mut self) -> Result<Option<ExitStatus>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status = process.try_wait()?;
        if status.is_some() {
            self.process = None;
        }
        Ok(status)
    }

    /// The last error in the node's output, or its last line.
    fn last_words(&self) -> String {
        let read = || -> std::io::Result<String> {
            let mut file = File::open(self.output())?;
            let start = file.metadata()?.len().saturating_sub(SHOWN_BYTES);
            file.seek(SeekFrom::Start(start))?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        };
        let text = read().unwrap_or_default();
        let from = text
            .rfind(crate::failure::ERROR_PREFIX)
            .unwrap_or_else(|| text.trim_end().rfind('\n').map_or(0, |end| end + 1));
        text[from..].trim().to_owned()
    }
}

/// Runs the nodes until they are stopped.
pub(super) fn run(command: &Dev, dir: &Dir, remote: Option<&Remote>, stop: &mut Stop, began: Instant) -> Result<()> {
    if command.advertised.is_some() {
        return Err(Usage(
            "--advertised supports only a single node; each node of a cluster has its own address".to_owned(),
        )
        .into());
    }
    let free = (command.port == 0 || command.http_port == 0).then(|| FreePorts::claim(&command.host)).transpose()?;
    let (mut nodes, cluster_id) = prepare(command, free.as_ref(), &dir.path, remote)?;
    stop.catch_signals()?;
    let result = stop.unless_asked(async {
        for node in &mut nodes {
            node.process = Some(start(command, node)?);
        }
        wait_until_up(&mut nodes).await?;
        let servers = nodes.iter().map(Node::address).collect::<Vec<_>>();
        let options = servers.iter().map(|server| ClusterOptions::bootstrap(server)).collect::<Result<_, _>>()?;
        let topics = ready::prepare(command, options).await?;
        if command.output.is_json() {
            if !is_loopback(&nodes[0].settings.broker) {
                note!("warning: {OPEN}");
            }
            let ready = json::Ready {
                cluster_id: &cluster_id,
                bootstrap_servers: servers.join(","),
                nodes: nodes.iter().map(Node::for_json).collect(),
                topics: &topics,
                dir,
                remote,
                secure: None,
            };
            to_stdout(&ready.announce(command, None, began));
        } else {
            to_stdout(&page(command, &nodes, &topics, dir, remote, &cluster_id, began));
        }
        watch(command, &mut nodes).await
    });
    if result.is_none() && !command.output.is_json() {
        to_stdout("\nStopping all nodes\n");
    }
    // A clean stop may take some seconds, because each node lets the others take over. Temporary data do not need it.
    end(&mut nodes, !dir.is_ephemeral());
    result.unwrap_or(Ok(()))
}

/// The id of the cluster in `dir`, if there is one. Refuses a directory with another number of nodes.
fn cluster_id(dir: &Path, count: u8) -> Result<Option<String>> {
    if read_meta_properties(&OsDisk, dir)?.is_some() {
        bail!(
            "{} contains data from a single node; start it without --nodes, or choose another --data-dir",
            dir.display()
        );
    }
    match nodes_in(dir)? {
        None => Ok(None),
        Some((found, cluster_id)) if found == usize::from(count) => Ok(Some(cluster_id)),
        Some((found, _)) => bail!(
            "{} contains data from {found} nodes; start it with --nodes {found}, or choose another --data-dir",
            dir.display()
        ),
    }
}

/// The number of nodes with data in `dir`, and the id of their cluster.
pub(super) fn nodes_in(dir: &Path) -> Result<Option<(usize, String)>> {
    let homes = (1..).map(|id| home(dir, id)).take_while(|home| home.is_dir()).collect::<Vec<_>>();
    for home in &homes {
        if let Some(meta) = read_meta_properties(&OsDisk, &home.join("data"))? {
            return Ok(Some((homes.len(), meta.cluster_id)));
        }
    }
    Ok(None)
}

pub(super) fn home(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("node-{id}"))
}

/// Creates the directories and files of all nodes. The nodes listen on consecutive ports: first those for clients, then
/// for controllers, then for metrics.
///
/// # Returns
/// The nodes, and the id of their cluster.
fn prepare(
    command: &Dev,
    free: Option<&FreePorts>,
    dir: &Path,
    remote: Option<&Remote>,
) -> Result<(Vec<Node>, String)> {
    let count = command.nodes;
    let cluster_id = cluster_id(dir, count)?;
    let dir = std::path::absolute(dir)?;
    let (mut port, mut http_port) = (command.port, command.http_port);
    if let Some(free) = free {
        port = if port == 0 { free.first } else { port };
        http_port = if http_port == 0 { free.first + 2 * u16::from(count) } else { http_port };
    }
    let clients = ports(&command.host, port, count)?;
    let behind = port.checked_add(count.into()).ok_or_else(|| too_high(port, count))?;
    let controllers = ports(&command.host, behind, count)?;
    let http = ports("127.0.0.1", http_port, count)?;
    let at = |host: &str, port: u16| Address { host: host.to_owned(), port };
    let voters = controllers.iter().map(|port| at(own_host(&command.host), *port)).collect::<Vec<_>>();
    let mut nodes = Vec::new();
    for (i, id) in (0..usize::from(count)).zip(1..) {
        let home = home(&dir, id);
        let settings = DevNode {
            id,
            broker: at(&command.host, clients[i]),
            http: at("127.0.0.1", http[i]),
            data_dir: home.join("data").display().to_string(),
        };
        nodes.push(Node { settings, controller: voters[i].clone(), home, process: None });
    }
    let mut configs = Vec::new();
    for node in &nodes {
        let mut properties = node.settings.properties(&voters);
        if let Some(remote) = remote {
            remote.set(&mut properties);
        }
        let (config, notices) = overrides::apply(command, &mut properties)?;
        if configs.is_empty() {
            overrides::warn(&notices);
        }
        fs::create_dir_all(&node.home).with_context(|| format!("cannot create {}", node.home.display()))?;
        let file = node.config();
        let text = format!(
            "# Node {} of `milena dev --nodes {count}`. This file is overwritten at every startup.\n{properties}",
            node.id()
        );
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        configs.push(config);
    }
    // Do this last, so that the number of directories is that of the nodes as soon as one of them has data.
    if command.restore {
        let found = restore::find(&configs[0], None)?;
        let brokers = nodes.iter().map(|node| BrokerId(node.id())).collect::<Vec<_>>();
        for config in &configs {
            restore::format(config, &found, &brokers, InitialVoters::Elsewhere, quorum::latest_records())?;
        }
        command.say(&restore::report(&found));
        return Ok((nodes, found.cluster_id));
    }
    let cluster_id = cluster_id.unwrap_or_else(|| runtime::new_uuid().to_string());
    let now = runtime::Clock::start().now().wall;
    for config in &configs {
        let what =
            Formatter { cluster_id: &cluster_id, voters: InitialVoters::Elsewhere, records: quorum::latest_records() };
        quorum::format(&OsDisk, config, &what, true, &mut runtime::new_uuid, now)
            .with_context(|| format!("cannot prepare {}", config.metadata_log_dir))?;
    }
    Ok((nodes, cluster_id))
}

fn too_high(port: u16, count: u8) -> Usage {
    Usage(format!("not enough ports for {count} nodes starting at port {port}"))
}

/// A block of free ports, enough for all nodes.
///
/// The nodes listen only later, and a killed one may return. The ports are below the range from which the system picks,
/// so no other program gets one by chance. Another `milena dev` does not take them either: all blocks begin at a
/// multiple of their size, and belong to the process that listens on their last port.
struct FreePorts {
    first: u16,
    _claim: TcpListener,
}

impl FreePorts {
    const SIZE: u16 = 3 * MAX as u16 + 1;
    /// Ends where the range of the `test-ports` crate begins, whose reserved ports look free until they are used.
    const BLOCKS: std::ops::Range<u16> = 10_000_u16.div_ceil(Self::SIZE)..20_000 / Self::SIZE;

    fn claim(host: &str) -> Result<Self> {
        TcpListener::bind((host, 0)).with_context(|| format!("cannot listen on {host}"))?;
        let Uuid(random) = runtime::new_uuid();
        let skipped = usize::from(u16::from_be_bytes([random[0], random[1]])) % Self::BLOCKS.len();
        for block in Self::BLOCKS.cycle().skip(skipped).take(Self::BLOCKS.len()) {
            let (first, last) = (block * Self::SIZE, (block + 1) * Self::SIZE - 1);
            if let Ok(claim) = TcpListener::bind(("127.0.0.1", last))
                && (first..last).all(|port| TcpListener::bind((host, port)).is_ok())
            {
                return Ok(Self { first, _claim: claim });
            }
        }
        bail!("cannot find {} consecutive free ports; specify --port and --http-port", Self::SIZE)
    }
}

/// `count` consecutive ports from `first` on. Fails if one of them is in use.
fn ports(host: &str, first: u16, count: u8) -> Result<Vec<u16>> {
    let last = first.checked_add(u16::from(count) - 1);
    let last = last.ok_or_else(|| too_high(first, count))?;
    for port in first..=last {
        Listener::probe("of a node", host, port).map_err(StartError::from)?;
    }
    Ok((first..=last).collect())
}

fn start(command: &Dev, node: &Node) -> Result<Child> {
    let output = File::options().create(true).append(true).open(node.output());
    let output = output.with_context(|| format!("cannot write {}", node.output().display()))?;
    let mut process = Command::new(std::env::current_exe()?);
    process
        .args(["server", "--until-input-ends", "--config"])
        .arg(node.config())
        .args(command.log.arguments())
        .stdin(Stdio::piped())
        .stdout(output.try_clone()?)
        .stderr(output);
    // Ctrl-C goes only to this process, which then stops the nodes.
    std::os::unix::process::CommandExt::process_group(&mut process, 0);
    process.spawn().context("cannot start a node process")
}

/// Waits until all nodes serve clients. Fails if one of them does not start.
async fn wait_until_up(nodes: &mut [Node]) -> Result<()> {
    let mut waiting = nodes.iter().map(|node| node.settings.broker.clone()).collect::<Vec<_>>();
    while !waiting.is_empty() {
        for node in &mut *nodes {
            if let Some(status) = node.end()? {
                let said = node.last_words();
                bail!("node {} did not start ({status}): {}\n  {said}", node.id(), node.output().display());
            }
        }
        waiting.retain(|address| !accepts(address));
        tokio::time::sleep(LOOKED_AT_EVERY).await;
    }
    Ok(())
}

/// Reports nodes that die. Ends only if none is left.
async fn watch(command: &Dev, nodes: &mut [Node]) -> Result<()> {
    loop {
        tokio::time::sleep(LOOKED_AT_EVERY * 20).await;
        for i in 0..nodes.len() {
            if let Some(status) = nodes[i].end()? {
                let node = &nodes[i];
                let left = nodes.iter().filter(|node| node.process.is_some()).count();
                command.say(&format!(
                    "\nNode {} exited ({status}); {left} of {} still running. To restart it:\n  \
                     {} server --config {}\n",
                    node.id(),
                    nodes.len(),
                    program(),
                    for_shell(&node.config().display().to_string()),
                ));
                if left == 0 {
                    bail!("all nodes exited");
                }
            }
        }
    }
}

/// Whether clients can connect to a node, which means that it is up.
fn accepts(address: &Address) -> bool {
    let host = if matches!(address.host.as_str(), "0.0.0.0" | "::") { "localhost" } else { &address.host };
    let addresses = (host, address.port).to_socket_addrs();
    addresses.is_ok_and(|mut all| all.any(|address| TcpStream::connect_timeout(&address, STOP).is_ok()))
}

/// Ends all nodes. With `cleanly`, this kills only those that do not stop in time.
fn end(nodes: &mut [Node], cleanly: bool) {
    let mut processes = nodes.iter_mut().filter_map(|node| node.process.take()).collect::<Vec<_>>();
    if !cleanly {
        processes.iter_mut().for_each(|process| _ = process.kill());
    }
    processes.iter_mut().for_each(|process| drop(process.stdin.take()));
    let began = Instant::now();
    while began.elapsed() < STOP {
        processes.retain_mut(|process| matches!(process.try_wait(), Ok(None)));
        if processes.is_empty() {
            return;
        }
        thread::sleep(LOOKED_AT_EVERY);
    }
    for mut process in processes {
        note!("process {} did not stop; killing it", process.id());
        let _ = process.kill().and_then(|()| process.wait());
    }
}

/// Whether only this machine can connect.
fn is_loopback(address: &Address) -> bool {
    let addresses = (address.host.as_str(), address.port).to_socket_addrs();
    addresses.is_ok_and(|mut all| all.all(|address| address.ip().is_loopback()))
}

/// The page for the user: the addresses of the nodes, and commands to try.
fn page(
    command: &Dev,
    nodes: &[Node],
    topics: &[Topic],
    dir: &Dir,
    remote: Option<&Remote>,
    cluster_id: &str,
    began: Instant,
) -> String {
    let mut text =
        format!("Milena {}, {} nodes: each is broker and controller\n\n", env!("CARGO_PKG_VERSION"), nodes.len());
    for node in nodes {
        let pid = node.process.as_ref().map_or(0, Child::id);
        let DevNode { id, broker, http, .. } = &node.settings;
        _ = writeln!(text, "  node {id}      {broker}  pid {pid:<7}  http://{http}/metrics");
    }
    let servers = nodes.iter().map(Node::address).collect::<Vec<_>>();
    command.web(servers.join(","), None).lines().iter().for_each(|(name, url)| _ = writeln!(text, "  {name:<12}{url}"));
    let note = if dir.is_ephemeral() { ", deleted on exit" } else { "" };
    _ = writeln!(text, "  data        {}{note}; output in node-*/output.log", shown(&dir.path));
    if let Some(remote) = remote {
        _ = writeln!(text, "  remote      {}", remote.folder.display());
    }
    if !topics.is_empty() {
        _ = writeln!(text, "  topics      {}", listed(topics));
    }
    _ = writeln!(text, "  cluster     {cluster_id}");
    _ = writeln!(text, "  ready       in {} ms", began.elapsed().as_millis());
    if !is_loopback(&nodes[0].settings.broker) {
        _ = writeln!(text, "\n  Warning: {OPEN}.");
    }
    text.push_str(&lesson(nodes, &command.example()).unwrap_or_default());
    text.push_str("\nCtrl-C stops all of them.\n");
    text
}

/// Commands to copy that show the purpose of several nodes: one dies, and the others continue. This takes three nodes.
fn lesson(nodes: &[Node], topic: &str) -> Option<String> {
    let [first, second, third, ..] = nodes else { return None };
    let pid = third.process.as_ref()?.id();
    let replicas = [third, first, second].map(|node| node.id().to_string()).join(":");
    let milena = program();
    let Address { host, port } = &first.settings.broker;
    let at = super::options_for(own_host(host), *port);
    Some(format!(
        "\nTry this in another terminal. Node {leader} leads this topic; kill it, and the others take over:\n  \
         {milena} topic create {topic} --replica-assignment {replicas}{at}\n  \
         seq 1000 | {milena} produce {topic}{at}\n  \
         kill -9 {pid}\n  \
         seq 1001 2000 | {milena} produce {topic}{at}\n  \
         {milena} consume {topic} -n 2000{at} | tail -n 1\n  \
         {milena} cluster describe{at}\n",
        leader = third.id(),
    ))
}
