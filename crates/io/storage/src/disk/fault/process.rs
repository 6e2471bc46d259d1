//! The open files of the process that uses a [`FaultDisk`](super::FaultDisk), and when it cannot open another one.

use std::{cell::Cell, fmt, path::Path, sync::Arc};

use parking_lot::Mutex;
use rustix::io::Errno;

use crate::disk::{Descriptors, DiskError, Result};

/// Counts as an open file until it is dropped.
pub(super) type Descriptor = Arc<()>;

#[derive(Debug, Default)]
pub(super) struct Process {
    pub(super) descriptors: Descriptors,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Each open file has a clone.
    open: Descriptor,
    rename_interruption: Option<Interruption>,
    max: Option<usize>,
    shortage: Option<Shortage>,
    interruption: Option<Interruption>,
    write_interruption: Option<Interruption>,
}

/// What another thread does just before a file is opened or written.
struct Interruption {
    path_contains: String,
    act: Box<dyn FnOnce() + Send>,
}

impl fmt::Debug for Interruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interruption").field("path_contains", &self.path_contains).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Shortage {
    /// How many files can be opened before it begins.
    after: u64,
    /// How many files can be open while it lasts.
    left: usize,
}

impl Process {
    pub(super) fn max(&self) -> usize {
        self.state.lock().max.unwrap_or(usize::MAX)
    }

    pub(super) fn set_max(&self, max: usize) {
        self.state.lock().max = Some(max);
    }

    pub(super) fn run_short(&self, after: u64, left: usize) {
        self.state.lock().shortage = Some(Shortage { after, left });
    }

    pub(super) fn end_shortage(&self) {
        self.state.lock().shortage = None;
    }

    pub(super) fn before_open(&self, path_contains: String, act: Box<dyn FnOnce() + Send>) {
        self.state.lock().interruption = Some(Interruption { path_contains, act });
    }

    pub(super) fn before_write(&self, path_contains: String, act: Box<dyn FnOnce() + Send>) {
        self.state.lock().write_interruption = Some(Interruption { path_contains, act });
    }

    pub(super) fn begin_write(&self, path: &Path) {
        let is_due = |next: &mut Interruption| path.to_string_lossy().contains(&next.path_contains);
        let interruption = self.state.lock().write_interruption.take_if(is_due);
        if let Some(interruption) = interruption {
            (interruption.act)();
        }
    }

    /// The process has died. The next one has the same limit.
    pub(super) fn end(&self) {
        let state = &mut *self.state.lock();
        (state.open, state.shortage) = (Descriptor::default(), None);
    }

    pub(super) fn before_rename(&self, path_contains: String, act: Box<dyn FnOnce() + Send>) {
        self.state.lock().rename_interruption = Some(Interruption { path_contains, act });
    }

    pub(super) fn begin_rename(&self, from: &Path) {
        let is_due = |next: &mut Interruption| from.to_string_lossy().contains(&next.path_contains);
        let interruption = self.state.lock().rename_interruption.take_if(is_due);
        if let Some(interruption) = interruption {
            (interruption.act)();
        }
    }

    /// A descriptor for `operation` on `path`.
    ///
    /// No time passes on this disk. So a thread that waits in a shortage gets the next descriptor that another program
    /// closes, at once. Waiting does not help against the limit of the process.
    pub(super) fn take(&self, operation: &'static str, path: &Path) -> Result<Descriptor> {
        let is_due = |next: &mut Interruption| path.to_string_lossy().contains(&next.path_contains);
        let interruption = self.state.lock().interruption.take_if(is_due);
        if let Some(interruption) = interruption {
            (interruption.act)();
        }
        let has_waited = Cell::new(false);
        let take = || {
            let state = &mut *self.state.lock();
            let open = Arc::strong_count(&state.open) - 1;
            match &mut state.shortage {
                _ if state.max.is_some_and(|max| open >= max) => {
                    return Err(DiskError::new(operation, path, Errno::MFILE));
                }
                Some(Shortage { after: after @ 1.., .. }) => *after -= 1,
                Some(Shortage { left, .. }) if open >= *left && !has_waited.get() => {
                    return Err(DiskError::new(operation, path, Errno::NFILE));
                }
                _ => {}
            }
            Ok(Arc::clone(&state.open))
        };
        self.descriptors.open(take, || !has_waited.replace(true))
    }
}
