//! Starts, stops and kills one node of Milena or Apache Kafka.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::certificates::Tls;
use crate::kafka::Kafka;
use crate::logins::{self, Login};
use crate::ports::{self, LOOPBACK};
use crate::process::{self, Process, Signal};
use crate::wire;

/// The ID of every cluster that [`Node::format`] creates.
pub const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// How much of its log a node prints when a test fails.
const FAILURE_LOG_LINES: usize = 15;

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

/// A node with its own directory and ports. It is killed when dropped.
#[derive(Debug)]
pub struct Node {
    product: Product,
    home: PathBuf,
    host: String,
    port: u16,
    controller_port: u16,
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
    child: Option<Process>,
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
        let port = ports::reserve(2)?;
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

    /// A node whose `server.properties` the caller writes to `home`. Its controller has the port after `port`.
    #[must_use]
    pub fn configured(product: Product, home: &Path, port: u16) -> Node {
        Node {
            product,
            home: home.to_owned(),
            host: LOOPBACK.to_owned(),
            port,
            controller_port: port + 1,
            prefix: Vec::new(),
            advertised: None,
            login: None,
            tls: None,
            jaas: None,
            environment: Vec::new(),
            child: None,
        }
    }

    #[must_use]
    pub(crate) fn on_host(mut self, host: String) -> Node {
        self.host = host;
        self
    }

    /// The same node, where `prefix` begins the command that starts Milena.
    #[must_use]
    pub fn with_prefix(mut self, prefix: Vec<String>) -> Node {
        self.prefix = prefix;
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

    #[must_use]
    pub fn controller_address(&self) -> String {
        format!("{}:{}", self.host, self.controller_port)
    }

    /// Gives the controller another port. This does not change the node's `server.properties`.
    pub fn move_controller(&mut self) {
        self.controller_port = ports::free_port();
    }

    /// The directory of its files.
    #[must_use]
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Its `server.properties`.
    #[must_use]
    pub fn config(&self) -> PathBuf {
        self.home.join("server.properties")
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
        self.child.as_ref().map(|child| child.id())
    }

    /// Everything in its [log](Self::log) so far.
    #[must_use]
    pub fn read_log(&self) -> String {
        read_lossy(&self.log())
    }

    /// The command that formats its log directories.
    #[must_use]
    pub fn format_command(&self) -> Command {
        let mut command = match &self.product {
            Product::Milena(binary) => Command::new(binary),
            Product::Kafka(kafka) => kafka.program("storage"),
        };
        command.args(["format", "--cluster-id", CLUSTER_ID, "--config"]).arg(self.config());
        command
    }

    /// Formats its log directories, with more options for the formatter.
    ///
    /// # Errors
    /// The formatter fails.
    pub fn format(&self, options: &[&str]) -> Result<()> {
        let output = process::run(self.format_command().args(options), "", START_STOP_TIMEOUT)?;
        output.success().map(drop).with_context(|| format!("formatting {}", self.home.display()))
    }

    /// Starts the node and waits until it responds; returns how long that took.
    ///
    /// # Errors
    /// Fails if the node ends or does not become ready. The message shows the end of its log.
    pub fn start(&mut self) -> Result<Duration> {
        let begin = Instant::now();
        self.launch()?;
        self.wait_ready()?;
        Ok(begin.elapsed())
    }

    /// Waits until the node lists a broker in its metadata.
    ///
    /// # Errors
    /// As for [`Node::start`].
    pub fn wait_ready(&mut self) -> Result<()> {
        let (log, address) = (self.log(), self.address());
        let child = self.child.as_mut().context("the node is not running")?;
        wait_ready(&address, self.login, self.tls.as_ref(), child, &log)
    }

    /// Starts the node without waiting until it responds.
    ///
    /// # Errors
    /// Fails if it is running already, or if there is no such program.
    pub fn launch(&mut self) -> Result<()> {
        self.launch_with(&mut self.command()?)
    }

    /// Like [`Node::launch`], with a modified [command](Self::command) or a wrapper that executes it.
    ///
    /// # Errors
    /// As for [`Node::launch`].
    pub fn launch_with(&mut self, command: &mut Command) -> Result<()> {
        ensure!(self.child.is_none(), "the node is already running");
        self.child = Some(self.spawn(command)?);
        Ok(())
    }

    /// Like [`Node::launch_with`], but the caller owns the process.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn spawn(&self, command: &mut Command) -> Result<Process> {
        let log = File::options().create(true).append(true).open(self.log())?;
        Process::spawn(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log))
    }

    /// The command that runs the node.
    ///
    /// # Errors
    /// An Apache Kafka node has no `server.properties`.
    pub fn command(&self) -> Result<Command> {
        match &self.product {
            Product::Kafka(kafka) => self.kafka_command(kafka),
            Product::Milena(binary) => Ok(self.milena_command(binary)),
        }
    }

    fn kafka_command(&self, kafka: &Kafka) -> Result<Command> {
        let mut java = kafka.node(&self.home, &self.log())?;
        if let Some(options) = self.jaas_option() {
            java.env("JAVA_TOOL_OPTIONS", options);
        } else if self.login.is_some() {
            // Not in the file, which Milena uses too: only Apache Kafka needs these permissions.
            java.args(["--override", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]);
            let users = format!("super.users=User:{};User:{}", logins::NODE.user, logins::CLIENT.user);
            java.args(["--override", &users]);
        }
        Ok(java)
    }

    fn milena_command(&self, binary: &Path) -> Command {
        let mut words = self.prefix.iter().map(String::as_ref).chain([binary.as_os_str()]);
        let mut milena = Command::new(words.next().unwrap_or_default());
        milena.args(words);
        if self.config().exists() {
            milena.arg("server").arg("--config").arg(self.config());
        } else {
            milena.arg("dev").arg("--data-dir").arg(self.data()).args(["--port", &self.port.to_string()]);
            if let Some(address) = &self.advertised {
                milena.args(["--advertised", address]);
            }
        }
        milena.envs(self.environment.clone()).envs(self.jaas_option().map(|options| ("KAFKA_OPTS", options)));
        milena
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
        self.end(Signal::KILL).map(drop)
    }

    /// # Errors
    /// The node was not started.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.child.as_ref().map(|child| child.signal(signal)).context("the node is not running")
    }

    /// Sends a signal, and waits until the node has exited. It may have done so already.
    ///
    /// # Errors
    /// The node was not started, or does not exit.
    pub fn end(&mut self, signal: Signal) -> Result<ExitStatus> {
        let mut child = self.child.take().context("the node is not running")?;
        child.signal(signal);
        // Polling would delay a restart, which benchmarks measure.
        if signal == Signal::KILL {
            return Ok(child.wait()?);
        }
        process::wait(&mut child, START_STOP_TIMEOUT)?
            .with_context(|| format!("it does not exit: {}", tail(&self.log())))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = self.read_log();
            let name = self.home.file_name().unwrap_or_default().display();
            last_lines(&log, FAILURE_LOG_LINES).for_each(|line| println!("{name}: {line}"));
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
    last_lines(&read_lossy(log), 5).collect::<Vec<_>>().join(" / ")
}

/// Empty if the file does not exist yet.
fn read_lossy(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}

fn last_lines(text: &str, count: usize) -> impl Iterator<Item = &str> {
    text.lines().skip(text.lines().count().saturating_sub(count))
}
