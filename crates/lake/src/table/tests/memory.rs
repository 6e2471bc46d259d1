//! A store that fails before a call, after it, or carries it out much later.

use std::{collections::BTreeMap, io, ops::Range, sync::Arc};

use async_trait::async_trait;
use parking_lot::Mutex;

use crate::table::store::{Listed, Store};

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<String, (Vec<u8>, Listed)>,
    /// Writes whose callers have given up, and whether each may replace a file.
    late: Vec<(String, Vec<u8>, bool)>,
    /// How far its clock is ahead, in milliseconds.
    pub(super) ahead: i64,
    written: u64,
    random: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Memory {
    pub(super) state: Arc<Mutex<State>>,
    /// One of so many calls fails; 0 for none.
    fails_every: u64,
}

impl State {
    /// A number below a bound, by SplitMix64.
    pub(super) fn draw(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % bound
    }

    fn put(&mut self, url: &str, bytes: Vec<u8>, replaces: bool) -> bool {
        if !replaces && self.files.contains_key(url) {
            return false;
        }
        self.written += 1;
        let (name, modified) = (url.rsplit('/').next().unwrap().to_owned(), crate::table::now() + self.ahead);
        let listed = Listed { name, size: bytes.len() as u64, modified, tag: self.written.to_string() };
        self.files.insert(url.to_owned(), (bytes, listed));
        true
    }

    pub(super) fn arrive(&mut self) {
        if let Some((url, bytes, replaces)) = self.late.pop() {
            self.put(&url, bytes, replaces);
        }
    }
}

fn lost<T>() -> io::Result<T> {
    Err(io::ErrorKind::TimedOut.into())
}

impl Memory {
    pub(super) fn failing(seed: u64, fails_every: u64) -> Self {
        Self { state: Arc::new(Mutex::new(State { random: seed, ..State::default() })), fails_every }
    }

    pub(super) fn without_faults(&self) -> Self {
        Self { fails_every: 0, ..self.clone() }
    }

    /// Others get their turn before and after the call. `call` learns which of four faults it has, if any.
    async fn call<T>(&self, often: u64, call: impl FnOnce(&mut State, Option<u64>) -> io::Result<T>) -> io::Result<T> {
        tokio::task::yield_now().await;
        let result = {
            let mut state = self.state.lock();
            let fault = (self.fails_every > 0 && state.draw(self.fails_every) < often).then(|| state.draw(4));
            if fault == Some(0) { lost() } else { call(&mut state, fault) }
        };
        tokio::task::yield_now().await;
        result
    }

    async fn put(&self, url: &str, bytes: Vec<u8>, replaces: bool) -> io::Result<bool> {
        // The commits matter most.
        let often = if url.ends_with(".json") { self.fails_every / 2 } else { 1 };
        let put = |state: &mut State, fault| {
            if fault == Some(1) {
                state.late.push((url.to_owned(), bytes, replaces));
                return lost();
            }
            let is_written = state.put(url, bytes, replaces);
            match fault {
                None => Ok(is_written),
                // The library has sent it again, and has met its own file.
                Some(2) if !replaces => Ok(false),
                Some(_) => lost(),
            }
        };
        self.call(often, put).await
    }
}

#[async_trait]
impl Store for Memory {
    async fn read(&self, url: &str, bytes: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let read = |state: &mut State, _| {
            let (all, _) = state.files.get(url).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, url))?;
            Ok(bytes.map_or(&all[..], |bytes| &all[bytes.start as usize..bytes.end as usize]).to_vec())
        };
        self.call(1, read).await
    }

    async fn write(&self, url: &str, mut source: Box<dyn io::Read + Send>) -> io::Result<()> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes)?;
        self.put(url, bytes, true).await.map(drop)
    }

    async fn create(&self, url: &str, bytes: Vec<u8>) -> io::Result<bool> {
        self.put(url, bytes, false).await
    }

    async fn files(&self, folder: &str, prefix: &str) -> io::Result<Vec<Listed>> {
        let start = format!("{folder}/{prefix}");
        let list = |state: &mut State, _| {
            Ok(state.files.iter().filter(|(url, _)| url.starts_with(&start)).map(|(_, it)| it.1.clone()).collect())
        };
        self.call(1, list).await
    }

    async fn folders(&self, _: &str) -> io::Result<Vec<String>> {
        Ok(vec![super::NAME.to_owned()])
    }

    async fn delete(&self, url: &str) -> io::Result<()> {
        let delete = |state: &mut State, fault: Option<u64>| {
            state.files.remove(url);
            fault.map_or(Ok(()), |_| lost())
        };
        self.call(1, delete).await
    }
}
