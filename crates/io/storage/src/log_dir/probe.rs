//! Finds out whether a log directory has stalled.
//!
//! A probe overwrites and fsyncs one byte, so an idle directory shows a stall as soon as a busy one. A slow probe alone
//! proves nothing, because it may be queued behind other work. It counts only while no log completes the same kind of
//! call. Writes and fsyncs are separate: a frozen file system blocks only writes, and a hung device only fsyncs.

use std::{
    io::IoSlice,
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use super::LogDir;
use crate::{disk::Open, files};

/// A kind of call that can hang.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskCall {
    Write,
    Sync,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The call that the probe is in.
    pending: Mutex<Option<DiskCall>>,
    /// For each [`DiskCall`], whether one has completed since the last check.
    completed: [AtomicBool; 2],
}

impl Progress {
    pub(crate) fn note_completed(&self, call: DiskCall) {
        // Every append comes here. Reading first keeps the cache line shared between cores.
        let completed = &self.completed[call as usize];
        if !completed.load(Ordering::Relaxed) {
            completed.store(true, Ordering::Relaxed);
        }
    }
}

/// A probe that counts as pending until [`LogDir::end_probe`].
#[derive(Debug)]
#[must_use = "the directory looks stalled until the probe has ended"]
pub struct Probe(());

impl LogDir {
    /// Runs a probe, and blocks while the disk does. An error also shows that the disk responds, so it is ignored.
    pub fn probe(&self) -> Probe {
        let enter = |call| *self.shared.progress.pending.lock() = Some(call);
        enter(DiskCall::Write);
        _ = self.shared.disk.open(&self.shared.root.join(files::PROBE), Open::OrCreate).and_then(|file| {
            file.write_at(0, &mut [IoSlice::new(b"\n")])?;
            enter(DiskCall::Sync);
            file.sync()
        });
        Probe(())
    }

    /// This is a separate step, so that the simulator can let time pass before it.
    pub fn end_probe(&self, _: Probe) {
        *self.shared.progress.pending.lock() = None;
    }

    /// The call that the probe is waiting for, unless another one of that kind has completed since the last check.
    /// Never waits for the disk.
    #[must_use]
    pub fn check_stalled(&self) -> Option<DiskCall> {
        let Progress { pending, completed } = &self.shared.progress;
        let completed = completed.each_ref().map(|completed| completed.swap(false, Ordering::Relaxed));
        pending.lock().filter(|call| !completed[*call as usize])
    }
}
