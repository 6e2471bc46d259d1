//! A broker under test.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use testkit::{
    certificates::{Certificates, Store, Tls},
    kafka::Kafka,
    node::{Node, Product},
    ports,
};

use crate::{usage::cpu_seconds, wire::Target};

/// Starts a broker, each time with an empty directory.
#[derive(Debug)]
pub(crate) struct Launch {
    /// Its name in the tables.
    pub(crate) name: String,
    product: Product,
    home: PathBuf,
    count: u32,
    /// For the listener of clients, if it uses TLS.
    pub(crate) certificates: Option<Certificates>,
}

impl Launch {
    /// A broker that keeps its files below `home`.
    pub(crate) fn new(name: &str, product: Product, home: &Path) -> Self {
        let home = home.join(name.replace([' ', '/'], "-"));
        Self { name: name.to_owned(), product, home, count: 0, certificates: None }
    }

    /// Whether this is Apache Kafka.
    pub(crate) fn is_kafka(&self) -> bool {
        matches!(self.product, Product::Kafka(_))
    }

    /// What it starts.
    pub(crate) fn product(&self) -> &Product {
        &self.product
    }

    /// A directory that nobody has used.
    pub(crate) fn new_home(&mut self) -> PathBuf {
        self.count += 1;
        self.home.join(self.count.to_string())
    }

    /// A new node with a new directory, formatted if necessary, not started yet.
    pub(crate) fn fresh(&mut self) -> Result<Node> {
        let home = self.new_home();
        let Some(certificates) = &self.certificates else { return Node::new(self.product.clone(), &home) };
        let port = ports::reserve(2)?;
        let mut lines = vec!["listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT".to_owned()];
        // The node is its own client, so it has to trust itself.
        let stores = certificates.node("", Store::Jks) + &certificates.trust("", Store::Jks);
        lines.extend(stores.lines().map(str::to_owned));
        // Milena uses the same files.
        Kafka::fetch()?.format(&home, port, &lines)?;
        Ok(Node::configured(self.product.clone(), &home, port).with_tls(certificates.client(false)))
    }
}

/// What a floor is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Floor {
    /// Moving records.
    Data,
    /// Commits of offsets, and transactions.
    Commits,
    /// Moving records, and copying them to two followers.
    Replicas,
}

#[derive(Debug)]
enum Process {
    Node(Box<Node>),
    /// The one that clients talk to comes first.
    Floor(Vec<Child>),
    Foreign,
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Self::Floor(children) = self {
            // Followers go first, or they would complain that their leader is gone.
            for child in children.iter_mut().rev() {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct System {
    /// Its name in the tables.
    pub(crate) name: String,
    /// Its address, and the versions it supports.
    pub(crate) target: Target,
    /// The process whose CPU time we measure.
    pub(crate) pid: u32,
    /// We kill the process when we drop this.
    process: Process,
}

impl System {
    /// Starts a broker with a new directory.
    pub(crate) fn start(launch: &mut Launch) -> Result<Self> {
        let mut node = launch.fresh()?;
        start(&mut node).with_context(|| format!("starting {}", launch.name))?;
        Self::of(&launch.name, node)
    }

    /// A node that is already running.
    pub(crate) fn of(name: &str, node: Node) -> Result<Self> {
        let pid = node.pid().context("the node is not running")?;
        let target = Target::ask(&node.address(), node.tls())?;
        Ok(Self { name: name.to_owned(), target, pid, process: Process::Node(Box::new(node)) })
    }

    fn node(&mut self) -> Result<&mut Node> {
        match &mut self.process {
            Process::Node(node) => Ok(node),
            Process::Floor(_) | Process::Foreign => bail!("{} was not started as a node", self.name),
        }
    }

    /// The broker's log directory.
    pub(crate) fn data(&mut self) -> Result<PathBuf> {
        Ok(self.node()?.data())
    }

    /// Ends the broker with `end` and starts it again; returns the moment of the start.
    pub(crate) fn restart(&mut self, end: impl FnOnce(&mut Node) -> Result<()>) -> Result<Instant> {
        let node = self.node()?;
        end(node)?;
        let begin = Instant::now();
        node.start()?;
        self.pid = node.pid().context("the node is not running")?;
        Ok(begin)
    }

    /// Starts the floor, with its files in `home`, which it creates.
    pub(crate) fn floor(home: &Path, floor: Floor) -> Result<Self> {
        fs::create_dir(home)?;
        let followers = if floor == Floor::Replicas { 2 } else { 0 };
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--serve-floor").arg(home).args((floor == Floor::Commits).then_some("--commits"));
        let mut child = command.args(["--followers", &followers.to_string()]).stdout(Stdio::piped()).spawn()?;
        let (pid, output) = (child.id(), child.stdout.take());
        let mut process = Process::Floor(vec![child]);
        let mut address = String::new();
        BufReader::new(output.context("the floor has no standard output")?).read_line(&mut address)?;
        let Process::Floor(children) = &mut process else { unreachable!("just made") };
        for number in 1..=followers {
            let home = home.join(format!("follower-{number}"));
            fs::create_dir(&home)?;
            let mut command = Command::new(std::env::current_exe()?);
            command.arg("--serve-floor").arg(home).args(["--follow", address.trim()]);
            let mut child = command.stdout(Stdio::piped()).spawn()?;
            let output = child.stdout.take();
            children.push(child);
            // It prints a line once it is connected. The leader takes its first connections for followers.
            let printed = BufReader::new(output.context("the floor has no standard output")?).lines().next();
            printed.context("a follower of the floor has ended")??;
        }
        let target = Target::ask(address.trim(), None).context("the floor does not respond")?;
        Ok(Self { name: "floor".to_owned(), target, pid, process })
    }

    /// All its processes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        match &self.process {
            Process::Floor(children) => children.iter().map(Child::id).collect(),
            Process::Node(_) | Process::Foreign => vec![self.pid],
        }
    }

    /// A broker that was running before this program started.
    pub(crate) fn running(address: &str, pid: u32, tls: Option<&Tls>) -> Result<Self> {
        ensure!(cpu_seconds(&pid.to_string()).is_ok(), "--pid {pid}: this machine has no such process");
        Ok(Self { name: address.to_owned(), target: Target::ask(address, tls)?, pid, process: Process::Foreign })
    }
}

/// Starts a node; returns the time until its first response that lists a broker.
pub(crate) fn start(node: &mut Node) -> Result<Duration> {
    node.start()
}
