//! A node under test: we can start it, wait until it is ready, stop it, kill it and start it again.
//!
//! Milena and Apache Kafka are two ways to start a node. A client sees only an address.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::certificates::Tls;
use crate::kafka::Kafka;
use crate::logins::{self, Login};
use crate::{process, wire};

/// Time limit for a start or a stop. It is generous, because machines differ and we measure nothing here.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(300);

/// The broker to start.
#[derive(Clone, Debug)]
pub enum Product {
    /// `milena` from this binary: `milena dev`, or `milena server` if the directory has a `server.properties`.
    Milena(PathBuf),
    /// Apache Kafka.
    Kafka(Kafka),
}

impl Product {
    /// The binary of Milena; `None` for Apache Kafka.
    #[must_use]
    pub fn binary(&self) -> Option<&Path> {
        match self {
            Product::Milena(binary) => Some(binary),
            Product::Kafka(_) => None,
        }
    }
}

/// A node with its own directory and port. We kill it when we drop this.
#[derive(Debug)]
pub struct Node {
    product: Product,
    home: PathBuf,
    host: String,
    port: u16,
    /// Words before the command that starts Milena, for example to run it in another network.
    prefix: Vec<String>,
    /// The address for clients, if it differs from the node's own address.
    advertised: Option<String>,
    /// Who asks whether the node is ready, if clients have to log in.
    login: Option<Login>,
    /// How to encrypt connections to the node, if that is necessary.
    tls: Option<Tls>,
    /// The node's JAAS file.
    jaas: Option<PathBuf>,
    /// Additional environment variables for Milena.
    environment: Vec<(&'static str, String)>,
    child: Option<Child>,
}

impl Node {
    /// A node that will live in `home`, on a free port. Does not start it.
    ///
    /// # Errors
    /// Fails if no port is free, or if Apache Kafka cannot format the directory.
    pub fn new(product: Product, home: &Path) -> Result<Node> {
        Node::with_properties(product, home, &[])
    }

    /// Like [`Node::new`], with `properties`, lines of `name=value`. Milena ignores them unless it takes over later.
    ///
    /// # Errors
    /// Fails like [`Node::new`].
    pub fn with_properties(product: Product, home: &Path, properties: &[String]) -> Result<Node> {
        fs::create_dir_all(home)?;
        let port = free_port()?;
        if let Product::Kafka(kafka) = &product {
            kafka.format(home, port, properties)?;
        }
        Ok(Node::configured(product, home, port))
    }

    /// Like [`Node::new`], but the node tells its clients to connect to `address`.
    ///
    /// # Errors
    /// Fails like [`Node::new`].
    pub fn behind(product: Product, home: &Path, address: String) -> Result<Node> {
        let mut node = Node::with_properties(product, home, &[format!("advertised.listeners=PLAINTEXT://{address}")])?;
        node.advertised = Some(address);
        Ok(node)
    }

    /// A node that will live in `home`, which must have a `server.properties` and a formatted log directory.
    #[must_use]
    pub fn configured(product: Product, home: &Path, port: u16) -> Node {
        let (host, prefix) = ("127.0.0.1".to_owned(), Vec::new());
        Node {
            product,
            home: home.to_owned(),
            host,
            port,
            prefix,
            advertised: None,
            login: None,
            tls: None,
            jaas: None,
            environment: Vec::new(),
            child: None,
        }
    }

    /// The same node at another address, where `prefix` begins the command that starts Milena.
    #[must_use]
    pub fn at(mut self, host: String, prefix: Vec<String>) -> Node {
        (self.host, self.prefix) = (host, prefix);
        self
    }

    /// The same node, where everybody logs in [as it says there](logins::of_listeners). With Apache Kafka, nodes and
    /// clients then have their rights because they are super users.
    #[must_use]
    pub fn with_logins(mut self) -> Node {
        self.login = Some(logins::CLIENT);
        self
    }

    /// The same node, where everybody logs in as this JAAS file says, and an authorizer is in the configuration.
    #[must_use]
    pub fn with_jaas(mut self, file: PathBuf) -> Node {
        (self.login, self.jaas) = (Some(logins::ADMIN), Some(file));
        self
    }

    /// The same node, whose listener for clients uses TLS.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Node {
        self.tls = Some(tls);
        self
    }

    /// Sets environment variables for Milena, from the next start on.
    pub fn set_environment(&mut self, environment: Vec<(&'static str, String)>) {
        self.environment = environment;
    }

    /// Lets another product continue with the directory, port and properties from the next start on.
    ///
    /// # Panics
    /// Panics if the node is running.
    pub fn hand_over(&mut self, product: Product) {
        assert!(self.child.is_none(), "the node runs");
        self.product = product;
    }

    /// The address for clients.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// How to encrypt connections to the node, if that is necessary.
    #[must_use]
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// The log directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    /// The file with everything that the node has printed since its first start.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.home.join("node.log")
    }

    /// The process id, if the node is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Starts the node and waits until it responds; returns how long that took.
    ///
    /// # Errors
    /// Fails if the node ends or does not become ready. The message shows the end of its log.
    pub fn start(&mut self) -> Result<Duration> {
        let begin = Instant::now();
        self.launch()?;
        let (log, address) = (self.log(), self.address());
        let child = self.child.as_mut().context("the node is not running")?;
        wait_ready(&address, self.login, self.tls.as_ref(), child, &log)?;
        Ok(begin.elapsed())
    }

    /// Starts the node without waiting until it responds.
    ///
    /// # Errors
    /// Fails if it is running already, or if there is no such program.
    pub fn launch(&mut self) -> Result<()> {
        ensure!(self.child.is_none(), "the node is already running");
        let log = self.log();
        let child = match &self.product {
            Product::Kafka(kafka) => {
                let mut java = kafka.node(&self.home, &log)?;
                if let Some(options) = self.jaas_option() {
                    java.env("JAVA_TOOL_OPTIONS", options);
                } else if self.login.is_some() {
                    // Not in the file, which Milena uses too: this is about the rights that Apache Kafka wants.
                    java.args([
                        "--override",
                        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                    ]);
                    let users = format!("super.users=User:{};User:{}", logins::NODE.user, logins::CLIENT.user);
                    java.args(["--override", &users]);
                }
                java.spawn().context("starting java")?
            }
            Product::Milena(binary) => {
                let log = File::options().create(true).append(true).open(&log)?;
                let mut words = self.prefix.iter().map(String::as_ref).chain([binary.as_os_str()]);
                let mut milena = Command::new(words.next().unwrap_or_default());
                milena.args(words);
                let config = self.home.join("server.properties");
                if config.exists() {
                    milena.arg("server").arg("--config").arg(config);
                } else {
                    milena.arg("dev").arg("--data-dir").arg(self.data()).args(["--port", &self.port.to_string()]);
                    if let Some(address) = &self.advertised {
                        milena.args(["--advertised", address]);
                    }
                }
                milena
                    .envs(self.environment.clone())
                    .envs(self.jaas_option().map(|options| ("KAFKA_OPTS", options)))
                    .stdin(Stdio::null())
                    .stdout(log.try_clone()?)
                    .stderr(log)
                    .spawn()
                    .with_context(|| format!("starting {}", binary.display()))?
            }
        };
        self.child = Some(child);
        Ok(())
    }

    /// The option of Java that names the JAAS file.
    fn jaas_option(&self) -> Option<String> {
        self.jaas.as_ref().map(|file| format!("-Djava.security.auth.login.config={}", file.display()))
    }

    /// Checks that the node has not exited.
    ///
    /// # Errors
    /// Fails if it has. The message shows the end of its log.
    pub fn ensure_running(&mut self) -> Result<()> {
        if let Some(status) = self.child.as_mut().context("the node is not running")?.try_wait()? {
            self.child = None;
            bail!("the node ended unexpectedly ({status}): {}", tail(&self.log()));
        }
        Ok(())
    }

    /// Stops the node with SIGTERM; returns how long that took.
    ///
    /// # Errors
    /// Fails if the node has already ended, or does not end.
    pub fn stop(&mut self) -> Result<Duration> {
        self.ensure_running()?;
        let mut child = self.child.take().context("the node is not running")?;
        let begin = Instant::now();
        process::terminate(&mut child, START_STOP_TIMEOUT)?;
        Ok(begin.elapsed())
    }

    /// Kills the node with SIGKILL.
    ///
    /// # Errors
    /// Fails if the node has already ended.
    pub fn kill(&mut self) -> Result<()> {
        self.ensure_running()?;
        let mut child = self.child.take().context("the node is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Waits until the node at `address` lists a broker in its Metadata response. Logs in and encrypts if it has to.
///
/// # Errors
/// Fails if `child` ends, or after the time limit.
pub fn wait_ready(address: &str, login: Option<Login>, tls: Option<&Tls>, child: &mut Child, log: &Path) -> Result<()> {
    let begin = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            bail!("the node ended during its start ({status}): {}", tail(log));
        }
        match wire::broker_count(address, login, tls) {
            Ok(count) if count > 0 => return Ok(()),
            Ok(_) => {}
            Err(error) if begin.elapsed() > START_STOP_TIMEOUT => {
                bail!("the node is not ready after {} s ({error:#}): {}", START_STOP_TIMEOUT.as_secs(), tail(log));
            }
            Err(_) => {}
        }
        // Short, because this also measures the time until a node is ready.
        thread::sleep(Duration::from_millis(1));
    }
}

/// The end of a log, in one line.
#[must_use]
pub fn tail(log: &Path) -> String {
    let text = fs::read(log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(5)..].join(" / ")
}

/// Reserves a port for a node, and the next one for its controller.
///
/// # Errors
/// There is no such pair of ports.
pub fn free_port() -> Result<u16> {
    Ok(test_ports::reserve(2)?)
}

/// Reserves ports for a program that picks its own, and returns them as `LOW-HIGH`, both inclusive.
pub(crate) fn port_range(count: u16) -> Result<String> {
    let low = test_ports::reserve(count)?;
    Ok(format!("{low}-{}", low + count - 1))
}
