//! What ends `milena dev`: the usual signals, with `--ephemeral` all others, and on request the end of standard input.

use std::{
    io::{self, Read},
    process::ExitCode,
    sync::{Arc, OnceLock},
    thread,
};

use rustix::process::Signal;
use server::runtime::{Server, StopSignals};
use tokio::{
    runtime::{Builder, Runtime},
    signal::unix::{SignalKind, signal},
    sync::Notify,
};

use super::Dev;
use crate::platform;

/// The other signals that end a process, without those of a crash: after SIGSEGV, SIGBUS, SIGILL or SIGFPE, it cannot
/// go on.
const FATAL: &[Signal] = &[
    Signal::QUIT,
    Signal::TRAP,
    Signal::ABORT,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::XCPU,
    Signal::XFSZ,
    Signal::VTALARM,
    Signal::PROF,
    Signal::SYS,
];

/// Waits for a reason to stop, and runs what has to end then.
pub(super) struct Stop {
    runtime: Runtime,
    usual: Option<StopSignals>,
    asked: Arc<Asked>,
}

#[derive(Default)]
struct Asked {
    /// Set by the first reason to stop. Has its number if that is an unusual signal.
    by: OnceLock<Option<i32>>,
    notify: Notify,
}

impl Asked {
    fn set(&self, signal: Option<i32>) {
        _ = self.by.set(signal);
        self.notify.notify_one();
    }
}

/// An input that ends when there is a reason to stop.
struct UntilAsked(Arc<Asked>);

impl Read for UntilAsked {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.by.wait();
        Ok(0)
    }
}

impl Stop {
    /// Begins to watch. With `--ephemeral`, signals are caught before there is a directory. Without it, Ctrl-C still
    /// ends a long restore at once.
    pub(super) fn watch(command: &Dev) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name("dev").enable_all().build()?;
        let mut stop = Self { runtime, usual: None, asked: Arc::default() };
        if command.ephemeral {
            stop.catch_signals()?;
            stop.catch_unusual_signals();
        }
        if command.until_input_ends {
            let asked = Arc::clone(&stop.asked);
            thread::Builder::new().name("input".to_owned()).spawn(move || {
                // A read error counts as the end, too.
                _ = io::copy(&mut io::stdin(), &mut io::sink());
                asked.set(None);
            })?;
        }
        Ok(stop)
    }

    /// From now on, SIGTERM, SIGINT and SIGHUP do not kill the process.
    pub(super) fn catch_signals(&mut self) -> io::Result<()> {
        if self.usual.is_none() {
            let _entered = self.runtime.enter();
            self.usual = Some(StopSignals::catch()?);
        }
        Ok(())
    }

    fn catch_unusual_signals(&self) {
        let _entered = self.runtime.enter();
        let harmless = platform::harmless_signals();
        let all = FATAL.iter().map(|signal| signal.as_raw()).chain(platform::extra_fatal_signals());
        for number in all.filter(|number| (harmless >> (number - 1)) & 1 == 0) {
            // The C library keeps some real-time signals for itself.
            let Ok(mut caught) = signal(SignalKind::from_raw(number)) else { continue };
            let asked = Arc::clone(&self.asked);
            self.runtime.spawn(async move {
                if caught.recv().await.is_some() {
                    asked.set(Some(number));
                }
            });
        }
    }

    /// Lets a server stop for all these reasons. It catches the usual signals itself, and names them in its log.
    pub(super) fn apply_to(&mut self, server: &mut Server) -> io::Result<()> {
        self.catch_signals()?;
        server.catch_signals()?;
        // This notices a signal that came before the server caught any.
        self.unless_asked(async {});
        server.stop_at_end_of(UntilAsked(Arc::clone(&self.asked)))
    }

    /// Stops as if there were a signal.
    pub(super) fn ask(&self) {
        self.asked.set(None);
    }

    /// Runs `work`. Returns `None` if there is a reason to stop before it ends.
    pub(super) fn unless_asked<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let Self { runtime, usual, asked } = self;
        if asked.by.get().is_some() {
            return None;
        }
        runtime.block_on(async {
            tokio::select! {
                biased;
                Some(_) = async { Some(usual.as_mut()?.next().await) } => asked.set(None),
                () = asked.notify.notified() => {}
                done = work => return Some(done),
            }
            None
        })
    }

    /// After an unusual signal, this is what a shell shows for a process that has died of it.
    pub(super) fn exit_code(&self) -> ExitCode {
        let code = self.asked.by.get().copied().flatten().and_then(|signal| u8::try_from(128 + signal).ok());
        code.map_or(ExitCode::SUCCESS, ExitCode::from)
    }
}
