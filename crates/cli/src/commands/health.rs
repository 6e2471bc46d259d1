//! `milena health`: asks the node in this container, and the thread in the node that answers.
//!
//! They meet at an abstract Unix socket. That needs no port, no login and no writable file, so it works with any
//! listeners, for any user, and on a read-only root. A question is one byte. The answer is `+` or `-`, and a text.

use std::{
    io::{self, Read as _, Write as _},
    os::unix::{
        fs::MetadataExt as _,
        net::{SocketAddr, UnixListener, UnixStream},
    },
    sync::{Arc, Mutex, Once, PoisonError, mpsc},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use client::escape;
use server::runtime::{self, Question, Server, Unhealthy};

use super::server::in_variables;
use crate::{image, platform, terminal::to_stdout};

/// Check the health of the node in this container
///
/// No address or credentials are required. By default, the check passes if the node has joined its cluster and accepts
/// clients. If several nodes run in the container or on the machine, all are checked. To check only one, set the same
/// MILENA_HEALTH_NAME for the node and its check.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Health {
    /// Pass even while the node is waiting for other nodes; use as a liveness probe
    #[arg(long, conflicts_with = "in_sync")]
    live: bool,
    /// Pass only if the node's replicas are also in sync; use as a StatefulSet's readiness probe
    #[arg(long)]
    in_sync: bool,
    /// How long to wait for a response
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = crate::units::timeout)]
    timeout: Duration,
}

const AFTER_HELP: &str = "\
Examples:
  milena health
  milena health --in-sync

Exit codes:
  0  the node is healthy
  1  the node is unhealthy or not running; see standard error
  2  the command line is invalid";

/// How many nodes can be checked under one name. Each takes the first free socket.
const NODES_MAX: u8 = 16;

const LIVE: u8 = b'l';
const SERVES: u8 = b's';
const IN_SYNC: u8 = b'i';
/// No question: a command in the container could not run.
const FAILED_COMMAND: u8 = b'c';

const ANSWER_BYTES_MAX: u64 = 16 << 10;

/// How long the node waits for a question, or for room for its answer.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(500);

/// The names of the sockets. Containers can share a network, and with it these names, but not their root directory.
fn addresses() -> io::Result<Vec<SocketAddr>> {
    let root = std::fs::metadata("/")?;
    let name = std::env::var("MILENA_HEALTH_NAME").unwrap_or_default();
    let address = |slot| platform::abstract_address(&format!("milena/{}/{}/{name}/{slot}", root.dev(), root.ino()));
    (0..NODES_MAX).map(address).collect()
}

/// The answers of all nodes that run here.
fn ask(question: u8, timeout: Duration) -> Result<Vec<String>> {
    ensure!(platform::HAS_ABSTRACT_SOCKETS, "`milena health` requires Linux; use `milena cluster describe` instead");
    let addresses = addresses().context("invalid health socket name; is MILENA_HEALTH_NAME too long?")?;
    let ask_one = move |mut stream: UnixStream| {
        let mut answer = String::new();
        stream.write_all(&[question])?;
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).map(|_| answer)
    };
    // Even a connect waits, once the queue of a stopped process is full.
    let (sender, receiver) = mpsc::channel::<io::Result<Vec<String>>>();
    thread::Builder::new().spawn(move || {
        let streams = addresses.iter().map(UnixStream::connect_addr);
        let streams = streams.filter(|it| !it.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::ConnectionRefused));
        _ = sender.send(streams.map(|stream| ask_one(stream?)).collect());
    })?;
    match receiver.recv_timeout(timeout) {
        Ok(Ok(answers)) => Ok(answers),
        // As a cause, a broken pipe would count as the end of this command's output, and so as success.
        Ok(Err(error)) => bail!("the node did not respond: {error}"),
        Err(_) => bail!("the node did not respond within {timeout:?}"),
    }
}

pub(crate) fn run(command: &Health) -> Result<()> {
    let question = match command {
        Health { live: true, .. } => LIVE,
        Health { in_sync: true, .. } => IN_SYNC,
        Health { .. } => SERVES,
    };
    let answers = ask(question, command.timeout)?;
    if answers.is_empty() {
        bail!("no node is running here; use `milena cluster describe` to check a remote cluster");
    }
    let mut failures = Vec::new();
    for answer in &answers {
        match answer.strip_prefix('+') {
            Some(text) => to_stdout(&escape::controls_except(text, &['\n'])),
            None => failures.push(answer.strip_prefix('-').unwrap_or("the node did not respond").trim_end()),
        }
    }
    if !failures.is_empty() {
        bail!("{}", failures.join("\n"));
    }
    Ok(())
}

/// Lets the node log that a command could not run. Few people look at the output of a health check.
pub(crate) fn log_failed_command() {
    _ = ask(FAILED_COMMAND, Duration::from_secs(2));
}

/// How far the process around a node has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Starting,
    /// Clients can connect.
    Open,
    Stopping,
}

/// The node's end of the socket.
#[derive(Clone)]
pub(super) struct Responder {
    health: runtime::Health,
    node: i32,
    cluster: String,
    stage: Arc<Mutex<Stage>>,
}

impl Responder {
    /// Answers until the process ends. A node runs without it, too.
    pub(super) fn start(server: &Server) -> Self {
        let stage = Arc::new(Mutex::new(Stage::Starting));
        let (node, cluster) = (server.node().broker_id.0, server.node().cluster_id.clone());
        let responder = Self { health: server.health(), node, cluster, stage };
        if let Err(error) = responder.clone().listen() {
            tracing::info!(%error, "`milena health` cannot check this node");
        }
        responder
    }

    pub(super) fn enter(&self, stage: Stage) {
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner) = stage;
    }

    fn listen(self) -> io::Result<()> {
        let free = addresses()?.iter().find_map(|address| UnixListener::bind_addr(address).ok());
        let listener = free.ok_or_else(|| io::Error::other("no socket is free"))?;
        let body = move || {
            for stream in listener.incoming() {
                match stream {
                    Ok(stream) => _ = self.answer(stream),
                    // The process has too many open files for now.
                    Err(_) => thread::sleep(CLIENT_TIMEOUT),
                }
            }
        };
        thread::Builder::new().name("health".to_owned()).spawn(body).map(drop)
    }

    fn answer(&self, mut stream: UnixStream) -> io::Result<()> {
        static LOGGED: Once = Once::new();
        stream.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        stream.set_write_timeout(Some(CLIENT_TIMEOUT))?;
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        let (question, state) = match byte[0] {
            LIVE => (Question::Live, "is running"),
            SERVES => (Question::Serves, "is ready"),
            IN_SYNC => (Question::InSync, "is ready, and in sync for all online partitions"),
            FAILED_COMMAND => {
                LOGGED.call_once(|| {
                    let line = image::HEALTH_CHECK;
                    tracing::warn!(
                        "a command requires a program that is not in this image; for a health check, use {line}"
                    );
                });
                return Ok(());
            }
            _ => return Ok(()),
        };
        let stage = *self.stage.lock().unwrap_or_else(PoisonError::into_inner);
        let verdict = self.health.ask(question).and_then(|warnings| match stage {
            Stage::Starting if question != Question::Live => {
                Err(Unhealthy::because("this node is opening its listeners"))
            }
            Stage::Stopping if question != Question::Live => Err(Unhealthy::because("this node is stopping")),
            _ => Ok(warnings),
        });
        let answer = match verdict {
            Ok(warnings) => format!("+node {} {state}\n{warnings}", self.node),
            Err(reason) => format!("-node {}: {}", self.node, self.explained(reason)),
        };
        stream.write_all(answer.as_bytes())
    }

    /// Why the node is not healthy, in the words of its user.
    fn explained(&self, Unhealthy { reason, has_cluster_id_mismatch }: Unhealthy) -> String {
        let mut reason = in_variables(&reason).unwrap_or(reason);
        if has_cluster_id_mismatch {
            reason.push_str(&format!(
                "This node's cluster ID is {}. Check the address, and give all nodes the same {}. If a new volume \
                 was formatted with the wrong ID, empty it",
                self.cluster,
                in_variables("CLUSTER_ID").as_deref().unwrap_or("cluster ID")
            ));
        }
        reason
    }
}
