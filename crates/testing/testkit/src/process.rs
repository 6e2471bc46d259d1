//! Runs programs with a time limit, collects their output, and leaves none of them running.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::ops::{Deref, DerefMut};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

/// How often we check whether a process has ended.
const POLL: Duration = Duration::from_millis(10);

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// # Errors
    /// The program cannot be started.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        command.spawn().map(Self).with_context(|| format!("starting {}", command.get_program().display()))
    }

    /// Has no effect if the process has exited.
    pub fn signal(&self, signal: Signal) {
        let _ = kill_process(Pid::from_child(&self.0), signal);
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The result of a program that has ended.
#[derive(Debug)]
pub struct Output {
    /// The exit status.
    pub status: ExitStatus,
    /// Standard output; bytes that are not UTF-8 are replaced.
    pub stdout: String,
    /// Standard error, likewise.
    pub stderr: String,
}

impl Output {
    /// Standard output, if the program ended with success.
    ///
    /// # Errors
    /// Fails if the program failed, with the end of its output.
    pub fn success(self) -> Result<String> {
        ensure!(self.status.success(), "{}: {}", self.status, self.tail());
        Ok(self.stdout)
    }

    /// The last lines of both streams, in one line.
    #[must_use]
    pub fn tail(&self) -> String {
        let mut tail = String::new();
        for stream in [&self.stdout, &self.stderr] {
            let lines: Vec<&str> = stream.lines().filter(|line| !line.trim().is_empty()).collect();
            for line in &lines[lines.len().saturating_sub(6)..] {
                let separator = if tail.is_empty() { "" } else { " / " };
                let _ = write!(tail, "{separator}{}", line.trim());
            }
        }
        tail
    }
}

/// Runs `command` with `input` on its standard input, and waits until it ends.
///
/// # Errors
/// Fails if the program cannot start. After `limit`, kills the program and fails.
pub fn run(command: &mut Command, input: &str, limit: Duration) -> Result<Output> {
    let name = command.get_program().to_string_lossy().into_owned();
    // `milena` would take this login to the servers that a test names.
    let mut child = command
        .env_remove("MILENA_COMMAND_CONFIG")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("starting {name}"))?;
    let mut stdin = child.stdin.take().context("no standard input")?;
    let input = input.to_owned();
    // A program may end without reading its whole input. If that is a problem, its exit status shows it.
    let writer = thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let stdout = drain(child.stdout.take().context("no standard output")?);
    let stderr = drain(child.stderr.take().context("no standard error")?);
    let status = wait(&mut child, limit)?;
    if status.is_none() {
        child.kill()?;
        child.wait()?;
    }
    let joined = |handle: thread::JoinHandle<String>| handle.join().unwrap_or_default();
    let (stdout, stderr) = (joined(stdout), joined(stderr));
    let _ = writer.join();
    match status {
        Some(status) => Ok(Output { status, stdout, stderr }),
        None => {
            let output = Output { status: ExitStatus::default(), stdout, stderr };
            bail!("{name} was still running after {} s: {}", limit.as_secs(), output.tail())
        }
    }
}

fn drain(mut stream: impl Read + Send + 'static) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = stream.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Waits at most `limit` for the process to end; `None` if it is still running.
///
/// # Errors
/// Fails if the operating system reports an error.
pub fn wait(child: &mut Child, limit: Duration) -> Result<Option<ExitStatus>> {
    let start = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if start.elapsed() > limit {
            return Ok(None);
        }
        thread::sleep(POLL);
    }
}

/// Sends SIGTERM to the process and waits until it ends.
///
/// # Errors
/// After `limit`, kills the process and fails.
pub fn terminate(child: &mut Child, limit: Duration) -> Result<ExitStatus> {
    send(child.id(), Signal::TERM)?;
    match wait(child, limit)? {
        Some(status) => Ok(status),
        None => {
            child.kill()?;
            child.wait()?;
            bail!("still running {} s after SIGTERM, killed", limit.as_secs())
        }
    }
}

/// Sends a signal to the process with this id, which may have ended already.
///
/// # Errors
/// Fails if `pid` is not a process id.
pub fn send(pid: u32, signal: Signal) -> Result<()> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).with_context(|| format!("{pid} is not a process id"))?;
    let _ = kill_process(pid, signal);
    Ok(())
}

/// A program that runs in the background while we watch its output. We kill it when we drop this.
#[derive(Debug)]
pub struct Background {
    name: String,
    child: Process,
    seen: Arc<(Mutex<Vec<String>>, Condvar)>,
}

impl Background {
    /// Starts `command` and collects the lines of both its streams.
    ///
    /// # Errors
    /// Fails if the program cannot start.
    pub fn start(command: &mut Command) -> Result<Background> {
        let name = command.get_program().to_string_lossy().into_owned();
        let mut child = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let seen = Arc::new((Mutex::new(Vec::new()), Condvar::new()));
        gather(child.stdout.take().context("no standard output")?, Arc::clone(&seen));
        gather(child.stderr.take().context("no standard error")?, Arc::clone(&seen));
        Ok(Background { name, child, seen })
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until `found` returns something for the lines printed so far.
    ///
    /// # Errors
    /// Fails after `limit`. The message shows the last lines.
    pub fn wait_for<T>(&self, what: &str, limit: Duration, found: impl Fn(&[String]) -> Option<T>) -> Result<T> {
        let start = Instant::now();
        let (lines, news) = &*self.seen;
        let mut lines = lines.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            if let Some(value) = found(&lines) {
                return Ok(value);
            }
            let Some(left) = limit.checked_sub(start.elapsed()) else {
                let tail = lines[lines.len().saturating_sub(6)..].join(" / ");
                bail!("no {what} from {} after {} s: {tail}", self.name, limit.as_secs());
            };
            lines = news.wait_timeout(lines, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// All lines printed so far.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.seen.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Writes one line to the program's standard input.
    ///
    /// # Errors
    /// Fails if the program has closed it.
    pub fn tell(&mut self, line: &str) -> Result<()> {
        let stdin = self.child.stdin.as_mut().context("standard input is closed")?;
        writeln!(stdin, "{line}").with_context(|| format!("{} does not read its input", self.name))
    }

    /// Waits until the program ends.
    ///
    /// # Errors
    /// Fails if it is still running after `limit`.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        wait(&mut self.child, limit)?
            .with_context(|| format!("{} is still running after {} s", self.name, limit.as_secs()))
    }

    /// Sends SIGTERM to the program and waits until it ends.
    ///
    /// # Errors
    /// After `limit`, kills the program and fails.
    pub fn terminate(&mut self, limit: Duration) -> Result<ExitStatus> {
        terminate(&mut self.child, limit).with_context(|| self.name.clone())
    }
}

fn gather(stream: impl Read + Send + 'static, seen: Arc<(Mutex<Vec<String>>, Condvar)>) {
    thread::spawn(move || {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            let text = String::from_utf8_lossy(&line).trim_end().to_owned();
            line.clear();
            seen.0.lock().unwrap_or_else(PoisonError::into_inner).push(text);
            seen.1.notify_all();
        }
    });
}

/// Whether a program is installed, and succeeds with these arguments.
#[must_use]
pub fn succeeds(program: &str, args: &[&str]) -> bool {
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success())
}
