//! The child process `milena-kerberos`, which has MIT's library. It starts with the first call, and again if it has
//! ended or hangs. Its own source describes the messages.

use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use security::{
    kerberos::Identity,
    sasl::{Call, Failure, Reply},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::unix::pipe,
    sync::{mpsc, oneshot},
    time::{Instant, interval},
};

use crate::{Task, spawn};

const PROGRAM: &str = "milena-kerberos";

/// How long a call may take. Nodes give each other ten seconds for a connection.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The exit code of a program that lacks a library.
const NO_LIBRARY: i32 = 127;

/// A number that no other login of this process has.
pub fn new_login() -> u64 {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    COUNT.fetch_add(1, Ordering::Relaxed)
}

struct Request {
    login: u64,
    call: Call,
    data: Vec<u8>,
    reply: oneshot::Sender<Reply>,
}

/// The process for one principal.
#[derive(Debug)]
pub struct Kerberos {
    identity: Identity,
    requests: mpsc::UnboundedSender<Request>,
    _task: Task,
}

impl Kerberos {
    #[must_use]
    pub fn new(identity: &Identity) -> Self {
        let (requests, queue) = mpsc::unbounded_channel();
        let lacks_keytab = || {
            identity
                .keytab()
                .is_some_and(|path| File::open(path.trim_start_matches("WRFILE:").trim_start_matches("FILE:")).is_err())
        };
        let identity = identity.of_kinit.as_deref().filter(|_| lacks_keytab()).unwrap_or(identity);
        Self { identity: identity.clone(), requests, _task: Task(spawn(keep_running(identity.clone(), queue))) }
    }

    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// # Errors
    /// The library refuses, or the program does not run.
    pub async fn call(&self, login: u64, call: Call, data: Vec<u8>) -> Reply {
        let (own, (reply, replied)) = (self.identity.principal.as_deref().unwrap_or("this user"), oneshot::channel());
        let about = match (call, self.identity.keytab()) {
            (Call::Initiate, Some(keytab)) => {
                format!("{own} cannot obtain a ticket for {} with the keyTab {keytab}", String::from_utf8_lossy(&data))
            }
            (Call::Initiate, None) => format!("{own} has no ticket for {} from kinit", String::from_utf8_lossy(&data)),
            (Call::Accept, Some(keytab)) => format!("{own} cannot accept the ticket with the keyTab {keytab}"),
            (Call::Check, Some(keytab)) => format!("{own} cannot use the keyTab {keytab}"),
            _ => "Kerberos error".to_owned(),
        };
        _ = self.requests.send(Request { login, call, data, reply });
        let reply =
            replied.await.unwrap_or_else(|_| Err(Failure::Unavailable("the process is shutting down".to_owned())));
        reply.map_err(|failure| match failure {
            Failure::Refused(reason) => Failure::Refused(format!("{about}: {reason}")),
            Failure::Unavailable(reason) => Failure::Unavailable(format!("{about}: {reason}")),
        })
    }
}

/// It is killed when this is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

fn start(identity: &Identity) -> io::Result<(Process, pipe::Sender, pipe::Receiver)> {
    let beside = env::current_exe().ok().map(|own| own.with_file_name(PROGRAM)).filter(|path| path.exists());
    let mut command = Command::new(beside.unwrap_or_else(|| PathBuf::from(PROGRAM)));
    command.arg("--protocol=1").args(&identity.principal).envs(identity.environment.iter().cloned());
    // People debug the library that way, but the replies go there.
    if env::var("KRB5_TRACE").is_ok_and(|to| ["/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"].contains(&&*to)) {
        command.env("KRB5_TRACE", "/dev/stderr");
    }
    // A node that stops after Ctrl-C still logs in to others.
    command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = Process(command.spawn()?);
    let (input, output) = process.0.stdin.take().zip(process.0.stdout.take()).expect("both are pipes");
    Ok((process, pipe::Sender::from_owned_fd(input.into())?, pipe::Receiver::from_owned_fd(output.into())?))
}

/// The calls that wait for their replies, by login.
type Waiting = Mutex<BTreeMap<u64, (Call, Instant, oneshot::Sender<Reply>)>>;

async fn keep_running(identity: Identity, mut queue: mpsc::UnboundedReceiver<Request>) {
    while let Some(first) = queue.recv().await {
        let (mut process, input, output) = match start(&identity) {
            Ok(started) => started,
            Err(error) => {
                _ = first.reply.send(Err(match error.kind() {
                    io::ErrorKind::NotFound => Failure::Unavailable(format!(
                        "{PROGRAM} was not found next to this executable or in PATH. Milena's packages include it; to \
                         build it from source, install libkrb5-dev, libclang-dev and pkg-config, and run `cargo \
                         install --locked --path crates/kerberos`"
                    )),
                    _ => Failure::Unavailable(format!("cannot start {PROGRAM}: {error}")),
                }));
                continue;
            }
        };
        let waiting = Waiting::default();
        let hangs = tokio::select! {
            _ = send(input, first, &mut queue, &waiting) => false,
            _ = receive(output, &waiting) => false,
            () = until_it_hangs(&waiting) => true,
        };
        if queue.is_closed() {
            return;
        }
        _ = process.0.kill();
        let reason = match process.0.wait() {
            _ if hangs => format!("{PROGRAM} did not respond"),
            Ok(status) if status.code() == Some(NO_LIBRARY) => {
                format!("{PROGRAM} requires the package libgssapi-krb5-2")
            }
            Ok(status) => format!("{PROGRAM} exited with {status}"),
            Err(error) => format!("{PROGRAM} exited: {error}"),
        };
        tracing::warn!("{reason}; it will be restarted on the next authentication attempt");
        for (.., reply) in std::mem::take(&mut *lock(&waiting)).into_values() {
            _ = reply.send(Err(Failure::Unavailable(reason.clone())));
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn send(
    mut input: pipe::Sender,
    first: Request,
    queue: &mut mpsc::UnboundedReceiver<Request>,
    waiting: &Waiting,
) -> io::Result<()> {
    let mut next = Some(first);
    while let Some(Request { login, call, data, reply }) = next {
        lock(waiting).insert(login, (call, Instant::now(), reply));
        let length = (data.len() as u32).to_be_bytes();
        input.write_all(&[&length[..], &[call as u8], &login.to_be_bytes(), &data].concat()).await?;
        next = queue.recv().await;
    }
    Ok(())
}

async fn receive(output: pipe::Receiver, waiting: &Waiting) -> io::Result<()> {
    let mut output = BufReader::new(output);
    loop {
        let (length, code, login) = (output.read_u32().await?, output.read_u8().await?, output.read_u64().await?);
        let mut data = Vec::new();
        if !b"+?-".contains(&code) || (&mut output).take(length.into()).read_to_end(&mut data).await? != length as usize
        {
            return Ok(());
        }
        let Some((.., reply)) = lock(waiting).remove(&login) else { continue };
        _ = reply.send(match code {
            b'+' => Ok(data),
            b'?' => Err(Failure::Unavailable(String::from_utf8_lossy(&data).into_owned())),
            _ => Err(Failure::Refused(String::from_utf8_lossy(&data).into_owned())),
        });
    }
}

/// Meanwhile it fails the calls that wait too long for the KDC. A new process would lose the tickets that it has.
async fn until_it_hangs(waiting: &Waiting) {
    let mut ticks = interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        let mut waiting = lock(waiting);
        if waiting.values().any(|(call, since, _)| *call != Call::Initiate && since.elapsed() > TIMEOUT) {
            return;
        }
        for (_, (.., reply)) in waiting.extract_if(.., |_, (_, since, _)| since.elapsed() > TIMEOUT) {
            _ = reply.send(Err(Failure::Unavailable("the KDC did not respond".to_owned())));
        }
    }
}
