//! The threads on which the library works.

use std::{io, path::Path, sync::mpsc};

use parking_lot::Mutex;
use storage::disk::{DiskError, Result};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::AbortHandle,
};

/// Two, so that answers are received while one computes the signature of a part.
const THREADS: usize = 2;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Tasks {
    handle: Handle,
    /// `None` once they are stopped.
    runtime: Mutex<Option<Runtime>>,
}

impl Tasks {
    pub(crate) fn new() -> io::Result<Self> {
        let runtime =
            Builder::new_multi_thread().worker_threads(THREADS).thread_name("objects").enable_all().build()?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Mutex::new(Some(runtime)) })
    }

    /// Starts a task.
    pub(crate) fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.handle.spawn(task);
    }

    /// Starts a task whose outcome somebody will wait for.
    pub(crate) fn begin<T: Send + 'static>(&self, task: impl Future<Output = Result<T>> + Send + 'static) -> Task<T> {
        let (sender, outcome) = mpsc::sync_channel(1);
        Task { outcome, handle: self.handle.spawn(async move { _ = sender.send(task.await) }).abort_handle() }
    }

    /// Ends all tasks, and lets later ones fail.
    pub(crate) fn stop(&self) {
        // Dropping a runtime would wait for its threads, and panic on the threads of another one.
        if let Some(runtime) = self.runtime.lock().take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A task that has begun. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Task<T> {
    outcome: mpsc::Receiver<Result<T>>,
    handle: AbortHandle,
}

impl<T> Task<T> {
    /// Blocks this thread until the task ends, which does `operation` on `path`.
    ///
    /// # Errors
    /// That of the task, or it was [stopped](Tasks::stop).
    pub(crate) fn wait(self, operation: &'static str, path: &Path) -> Result<T> {
        storage::blocking::during(|| self.outcome.recv()).unwrap_or_else(|_| {
            let stopped = io::Error::new(io::ErrorKind::Interrupted, "the node is stopping");
            Err(DiskError::new(operation, path, stopped))
        })
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.handle.abort();
    }
}
