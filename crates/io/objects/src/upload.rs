//! A new file. It is written from its start to its end, and each part leaves as soon as it is full, so a write may wait
//! for the store. Nobody sees the object before [`sync`](DiskFile::sync). If the file is dropped before that, the store
//! deletes the parts.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    mem,
    os::fd::BorrowedFd,
    path::Path,
    sync::Arc,
};

use object_store::multipart::PartId;
use parking_lot::Mutex;
use storage::disk::{DiskError, DiskFile, Result};
use tokio::time::Instant;

use crate::{disk::Place, tasks::Task};

/// A larger file is uploaded in parts of this size. S3 accepts 10,000 parts of at least 5 MiB.
pub(crate) const PART: usize = 8 << 20;

/// The most parts of a file that are in memory, and on their way.
const PARALLEL_MAX: usize = 4;

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Upload {
    place: Arc<Place>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// How many bytes were written.
    size: u64,
    /// The part that is not full yet.
    part: Vec<u8>,
    /// The id of the upload in parts, while the store has one.
    id: Option<String>,
    /// Each tells whether it was quick.
    under_way: VecDeque<Task<(PartId, bool)>>,
    sent: Vec<PartId>,
    /// How many parts in a row were quick. On a slow line, more parts at once would only make each of them slower.
    quick: usize,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    Complete,
    /// A part is missing, so the rest must never become an object.
    Failed,
}

impl Upload {
    pub(crate) fn new(place: Arc<Place>) -> Self {
        Self { place, state: Mutex::default() }
    }

    fn append(&self, state: &mut State, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            if state.part.len() == PART {
                self.send_part(state)?;
                state.part.reserve_exact(PART);
            }
            let (now, later) = bytes.split_at(bytes.len().min(PART - state.part.len()));
            state.part.extend_from_slice(now);
            state.size += now.len() as u64;
            bytes = later;
        }
        Ok(())
    }

    /// Sends the current part, and waits until there is room for another one.
    fn send_part(&self, state: &mut State) -> Result<()> {
        if state.id.is_none() {
            state.id = Some(self.place.ask("write", |place| async move { place.client().begin(&place.key).await })?);
        }
        let (id, index) = (state.id.clone().unwrap_or_default(), state.sent.len() + state.under_way.len());
        let bytes = mem::take(&mut state.part).into();
        state.under_way.push_back(self.place.begin("write", |place| async move {
            let began = Instant::now();
            let part = place.client().put_part(&place.key, &id, index, &bytes).await?;
            Ok((part, began.elapsed() < place.client().timeouts.silence))
        }));
        while state.under_way.len() > state.quick.min(PARALLEL_MAX - 1) {
            self.wait_for_part(state)?;
        }
        Ok(())
    }

    /// Waits for the oldest part that is on its way.
    fn wait_for_part(&self, state: &mut State) -> Result<()> {
        if let Some(task) = state.under_way.pop_front() {
            let (part, is_quick) = task.wait("write", self.path())?;
            state.sent.push(part);
            state.quick = if is_quick { state.quick + 1 } else { 0 };
        }
        Ok(())
    }

    fn finish(&self, state: &mut State) -> Result<()> {
        let Some(id) = state.id.clone() else {
            let bytes = mem::take(&mut state.part).into();
            return self.place.ask("write", |place| async move { place.client().put(&place.key, &bytes).await });
        };
        self.send_part(state)?;
        while !state.under_way.is_empty() {
            self.wait_for_part(state)?;
        }
        let (parts, size) = (mem::take(&mut state.sent), state.size);
        self.place.ask("write", |place| async move { place.client().complete(&place.key, &id, &parts, size).await })?;
        state.id = None;
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        state.under_way.clear();
        if let Some(id) = state.id.take() {
            let place = Arc::clone(&self.place);
            // If this fails too, the store keeps the parts, but no object.
            self.place.shared.tasks.start(async move { _ = place.client().abort(&place.key, &id).await });
        }
    }
}

impl DiskFile for Upload {
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> Result<()> {
        let mut state = self.state.lock();
        if state.phase != Phase::Open || position != state.size {
            return Err(self.place.unsupported("change"));
        }
        parts.iter().try_for_each(|bytes| self.append(&mut state, bytes)).inspect_err(|_| state.phase = Phase::Failed)
    }

    fn read_at(&self, _: u64, _: &mut [u8]) -> Result<usize> {
        Err(self.place.unsupported("read"))
    }

    fn size(&self) -> Result<u64> {
        Ok(self.state.lock().size)
    }

    fn sync(&self) -> Result<()> {
        let mut state = self.state.lock();
        let outcome = match state.phase {
            Phase::Open => self.finish(&mut state),
            Phase::Complete => Ok(()),
            Phase::Failed => {
                Err(DiskError::new("write", self.path(), io::Error::other("a part of the upload is missing")))
            }
        };
        state.phase = if outcome.is_ok() { Phase::Complete } else { Phase::Failed };
        outcome
    }

    fn truncate(&self, _: u64) -> Result<()> {
        Err(self.place.unsupported("truncate"))
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Ok(())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn path(&self) -> &Path {
        &self.place.path
    }

    fn near(self: Arc<Self>, _: u64, _: u64) -> Option<Arc<dyn DiskFile>> {
        None
    }

    fn bring_in(&self, _: u64, _: u64) -> Result<()> {
        Err(self.place.unsupported("read"))
    }
}
