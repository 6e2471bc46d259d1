//! Runs containers without an engine. Each is process 1 in the image's root, and has a network namespace on one bridge.
//!
//! The bridge has a namespace of its own, where clients and probes run. No namespace has a name or a way out, so the
//! machine's network stays as it is. `/etc/hosts` in the root stands for DNS.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{image::Image, succeeds};
use crate::package::output_of;

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints its process id as the machine sees it, and becomes the command that follows the six arguments.
const ENTER: &str = r#"
read -r pid rest < /proc/self/stat
echo "$pid"
root=$1 volume=$2 target=$3 mode=$4 user=$5 folder=$6
shift 6
mount --bind "$root" "$root"
mount --bind "$volume" "$root$target"
mount -t proc proc "$root/proc"
mount --bind /dev/null "$root/dev/null"
mount -o "remount,bind,$mode" "$root"
hostname "$HOSTNAME"
exec unshare --root "$root" --wd "$folder" --setuid "${user%:*}" --setgid "${user#*:}" "$@" >&2
"#;

/// Prints the answer to a GET of the path `$3` from host `$1` and port `$2`.
const GET: &str = r#"exec 3<>"/dev/tcp/$1/$2"; printf 'GET %s HTTP/1.1\r\nHost: %s\r\n\r\n' "$3" "$1:$2" >&3; cat <&3"#;

/// Whether this machine has the programs, and gives the rights.
pub(super) fn is_possible() -> bool {
    let network = "ip link add bridge type bridge; ip link add x type veth peer name y; ip rule add dport 1 prohibit";
    let steps = format!("{network}; hostname a; nsenter --version; chroot / true");
    succeeds("unshare", &["--net", "--uts", "--pid", "--fork", "--mount-proc", "sh", "-ec", &steps])
}

/// Repeats `attempt` until it succeeds. Most attempts start processes, so the pauses grow.
pub(super) fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(_) if begin.elapsed() < WAIT_TIMEOUT => {
                std::thread::sleep((begin.elapsed() / 4).clamp(Duration::from_millis(100), Duration::from_secs(1)));
            }
            result => return result.with_context(|| format!("waiting for {what}")),
        }
    }
}

/// A container, as a file describes it.
pub(super) struct Spec {
    pub(super) hostname: String,
    /// Its names in DNS.
    pub(super) names: Vec<String>,
    pub(super) command: Vec<String>,
    pub(super) variables: BTreeMap<String, String>,
    /// As `UID:GID`.
    pub(super) user: String,
    pub(super) is_read_only: bool,
    /// A folder of the machine, and its place in the container.
    pub(super) volume: (PathBuf, String),
}

/// A network namespace, and the process that keeps it until its input ends.
struct Namespace(Child);

impl Namespace {
    fn new() -> Result<Self> {
        let mut keeper = Command::new("unshare");
        keeper.args(["--net", "sh", "-ec", "ip link set lo up; echo $$; exec cat"]).stdin(Stdio::piped());
        Ok(Self(spawn(&mut keeper)?.0))
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.0.id().to_string(), program]);
        without_variables(&mut command);
        command
    }

    fn ip(&self, words: &str) -> Result<()> {
        output_of(self.command("ip").args(words.split(' '))).map(drop)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // This closes its input first.
        _ = self.0.wait();
    }
}

/// Keeps the machine's variables, such as `KAFKA_OPTS`, away from a command.
fn without_variables(command: &mut Command) -> &mut Command {
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
}

/// Starts a command that prints a process id once it is in its namespaces.
fn spawn(command: &mut Command) -> Result<(Child, String)> {
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("starting {command:?}"))?;
    let pid = BufReader::new(child.stdout.take().context("no standard output")?).lines().next();
    Ok((child, pid.with_context(|| format!("{command:?} has failed"))??))
}

pub(super) struct Engine<'a> {
    pub(super) image: &'a Image,
    /// For volumes and logs.
    pub(super) folder: &'a Path,
    bridge: Namespace,
    /// How many containers it has started. Each gets a new address.
    started: u8,
    /// The line of each host name in `/etc/hosts`.
    hosts: BTreeMap<String, String>,
}

impl<'a> Engine<'a> {
    pub(super) fn new(image: &'a Image, folder: &'a Path) -> Result<Self> {
        fs::create_dir_all(image.root.join("proc"))?;
        fs::create_dir_all(image.root.join("dev"))?;
        File::create(image.root.join("dev/null"))?;
        // A name may have several addresses.
        fs::write(image.root.join("etc/host.conf"), "multi on\n")?;
        let bridge = Namespace::new()?;
        for words in ["link add bridge type bridge", "addr add 10.77.0.254/24 dev bridge", "link set bridge up"] {
            bridge.ip(words)?;
        }
        Ok(Self { image, folder, bridge, started: 0, hosts: BTreeMap::new() })
    }

    /// Creates a volume as Docker does: as a copy of the image's folder `target`, with its owner and mode.
    pub(super) fn named_volume(&self, name: &str, target: &str) -> Result<PathBuf> {
        let volume = self.folder.join(name);
        output_of(Command::new("cp").arg("-a").arg(self.image.root.join(target.trim_start_matches('/'))).arg(&volume))?;
        Ok(volume)
    }

    /// Starts a container at a new address. Its names keep their old one until you [publish](Self::publish) it.
    ///
    /// It cannot connect to `closed_port` of any host until you [open](Container::open_port) that.
    pub(super) fn start<'s>(&mut self, spec: &'s Spec, closed_port: Option<&str>) -> Result<Container<'s>> {
        self.started += 1;
        let (network, number) = (Namespace::new()?, self.started);
        let address = format!("10.77.0.{number}");
        self.bridge.ip(&format!("link add host{number} type veth peer name eth0 netns {}", network.0.id()))?;
        self.bridge.ip(&format!("link set host{number} master bridge up"))?;
        network.ip(&format!("addr add {address}/24 dev eth0"))?;
        network.ip("link set eth0 up")?;
        if let Some(port) = closed_port {
            network.ip(&format!("rule add priority 1 dport {port} prohibit"))?;
        }
        let log = self.folder.join(format!("{number}-{}.log", spec.hostname));
        let mut command = network.command("unshare");
        command.args(["--mount", "--uts", "--pid", "--fork", "sh", "-ec", ENTER, "sh"]).arg(&self.image.root);
        command.arg(&spec.volume.0).arg(&spec.volume.1).arg(if spec.is_read_only { "ro" } else { "rw" });
        command.arg(&spec.user).arg(self.image.config.text("WorkingDir")?).args(&spec.command);
        command.env("HOSTNAME", &spec.hostname).envs(&spec.variables).stdin(Stdio::null()).stderr(File::create(&log)?);
        let (child, pid) = spawn(&mut command)?;
        Ok(Container { spec, address, child, pid, log, network })
    }

    /// Lets the names of a container lead to its address.
    pub(super) fn publish(&mut self, container: &Container<'_>) -> Result<()> {
        let line = format!("{} {}\n", container.address, container.spec.names.join(" "));
        self.hosts.insert(container.spec.hostname.clone(), line);
        let lines: String = self.hosts.values().map(String::as_str).collect();
        // No lookup may see half of the file.
        let (new, hosts) = (self.image.root.join("etc/hosts.new"), self.image.root.join("etc/hosts"));
        fs::write(&new, format!("127.0.0.1 localhost\n{lines}"))?;
        Ok(fs::rename(new, hosts)?)
    }

    /// The image's `milena`, as a client beside the containers.
    pub(super) fn client(&self) -> Command {
        let mut command = self.bridge.command("chroot");
        command.arg(&self.image.root).arg("/usr/bin/milena");
        command
    }

    /// The answer of a container to a GET, with its head.
    pub(super) fn get(&self, container: &Container<'_>, port: &str, path: &str) -> Result<String> {
        output_of(self.bridge.command("timeout").args([
            "60",
            "bash",
            "-ec",
            GET,
            "bash",
            &container.address,
            port,
            path,
        ]))
    }
}

/// It is killed when it is dropped.
pub(super) struct Container<'a> {
    pub(super) spec: &'a Spec,
    address: String,
    /// The parent of process 1, which ends with the same status.
    child: Child,
    pid: String,
    log: PathBuf,
    network: Namespace,
}

impl Container<'_> {
    /// Runs a command inside, as `docker exec` does. It must succeed.
    pub(super) fn exec(&self, words: &[impl AsRef<str>]) -> Result<String> {
        let (user, group) = self.spec.user.split_once(':').context("the user has no group")?;
        let mut command = Command::new("timeout");
        without_variables(&mut command).env("HOSTNAME", &self.spec.hostname).envs(&self.spec.variables);
        command.arg(WAIT_TIMEOUT.as_secs().to_string()).args(["nsenter", "--target", &self.pid]);
        command.args(["--net", "--mount", "--uts", "--pid", "--root", "--wd", "--setuid", user, "--setgid", group]);
        output_of(command.args(words.iter().map(AsRef::as_ref)))
    }

    pub(super) fn open_port(&self) -> Result<()> {
        self.network.ip("rule del priority 1")
    }

    /// Waits until `probe` succeeds. Fails at once if the container ends.
    pub(super) fn wait_for(&mut self, what: &str, probe: impl Fn(&Self) -> Result<()>) -> Result<()> {
        let ended = wait_for(&format!("{what} of {}", self.spec.hostname), || match self.child.try_wait()? {
            Some(status) => Ok(Some(status)),
            None => probe(self).map(|()| None),
        });
        let Some(status) = ended.with_context(|| self.last_lines())? else { return Ok(()) };
        bail!("{} has ended with {status}. {}", self.spec.hostname, self.last_lines())
    }

    /// Waits for a health check in Docker's form.
    pub(super) fn wait_until_healthy(&mut self, test: &[String]) -> Result<()> {
        ensure!(test.first().is_some_and(|form| form == "CMD"), "the health check needs a shell");
        self.wait_for("the health check", |container| container.exec(&test[1..]).map(drop))
    }

    /// Stops all these at once with SIGTERM. Each must end well.
    pub(super) fn stop(containers: Vec<Self>) -> Result<()> {
        output_of(Command::new("kill").args(containers.iter().map(|container| &container.pid)))?;
        for mut container in containers {
            let (name, status) = (&container.spec.hostname, container.wait()?);
            ensure!(status.success(), "{name} has ended with {status}. {}", container.last_lines());
        }
        Ok(())
    }

    /// Sends SIGTERM to process 1, and returns the log once the container has exited with any status.
    pub(super) fn terminate(mut self) -> Result<String> {
        output_of(Command::new("kill").arg(&self.pid))?;
        self.wait()?;
        Ok(self.log())
    }

    fn wait(&mut self) -> Result<ExitStatus> {
        wait_for(&format!("the end of {}", self.spec.hostname), || self.child.try_wait()?.context("it runs"))
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn last_lines(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        format!("Its log ends with:\n{}\n", lines[lines.len().saturating_sub(20)..].join("\n"))
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = succeeds("kill", &["-9", &self.pid]);
            _ = self.child.wait();
        }
    }
}
