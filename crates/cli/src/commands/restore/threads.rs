//! Reads a store with many threads, and says how far it is. Nearly all the time goes into waiting for an object store.

use std::{
    panic::resume_unwind,
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use storage::DiskError;
use tiered_storage::{RestoreStage, StoreReader};

/// How many things are read at once. Each takes a connection, and up to 2 MiB of the cache of an object store.
const THREADS: usize = 32;

/// How often to say how far it is. A quick restore says nothing.
const EVERY: Duration = Duration::from_secs(3);

/// See the [module](self).
pub(super) struct Threads<S> {
    every: Duration,
    say: S,
}

impl<S: Fn(&str)> Threads<S> {
    /// `say` gets the lines for people.
    pub(super) fn new(say: S) -> Self {
        Self { every: EVERY, say }
    }
}

impl<S: Fn(&str)> StoreReader for Threads<S> {
    fn read_all<T: Sync, R: Send>(
        &self,
        stage: RestoreStage,
        items: &[T],
        read: impl Fn(&T) -> Result<R, DiskError> + Sync,
    ) -> Result<Vec<R>, DiskError> {
        let (next, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let work = || {
            let mut results = Vec::new();
            loop {
                let at = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(at) else { return Ok(results) };
                // After an error, the others begin nothing more.
                results.push((at, read(item).inspect_err(|_| next.store(items.len(), Ordering::Relaxed))?));
                done.fetch_add(1, Ordering::Relaxed);
            }
        };
        let results: Result<Vec<Vec<(usize, R)>>, DiskError> = thread::scope(|scope| {
            // Nothing is sent: the channel closes when the last thread ends.
            let (running, ended) = mpsc::channel::<()>();
            let spawn = |_| {
                let (running, work) = (running.clone(), &work);
                let work = move || {
                    let _running = running;
                    work()
                };
                thread::Builder::new().name("restore".to_owned()).spawn_scoped(scope, work).ok()
            };
            let threads: Vec<_> = (0..THREADS.min(items.len())).map_while(spawn).collect();
            drop(running);
            let began = Instant::now();
            while ended.recv_timeout(self.every) == Err(RecvTimeoutError::Timeout) {
                (self.say)(&progress(stage, done.load(Ordering::Relaxed), items.len(), began.elapsed()));
            }
            let results = threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
            // Something is left only if the system has refused every thread.
            results.chain([work()]).collect()
        });
        let mut results: Vec<_> = results?.into_iter().flatten().collect();
        results.sort_unstable_by_key(|(at, _)| *at);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }
}

fn progress(stage: RestoreStage, done: usize, count: usize, elapsed: Duration) -> String {
    let line = match stage {
        RestoreStage::Names => format!("Listed {done} of {count} partitions"),
        RestoreStage::Copies => format!("Read {done} of {count} remote segments"),
        RestoreStage::Markers => format!("Scanned {done} of {count} remote segments for aborted transactions"),
        RestoreStage::Ends => format!("Found the end offsets of {done} of {count} partitions"),
    };
    match (elapsed.as_millis() * (count - done) as u128).checked_div(done as u128) {
        None => line,
        Some(ms @ ..120_000) => format!("{line}, about {} s left", ms.div_ceil(1000)),
        Some(ms) => format!("{line}, about {} min left", ms / 60_000),
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io,
        path::Path,
        sync::{Barrier, OnceLock},
    };

    use super::*;

    #[test]
    fn copies_are_read_side_by_side_and_keep_their_order() {
        let (items, all) = ((0..3 * THREADS).collect::<Vec<_>>(), Barrier::new(THREADS));
        let read = Threads::new(|_| {}).read_all(RestoreStage::Copies, &items, |item| {
            all.wait();
            Ok(*item)
        });
        assert_eq!(read.unwrap(), items);
    }

    #[test]
    fn it_says_how_far_it_is_while_the_store_takes_long() {
        let said = OnceLock::new();
        let threads = Threads { every: Duration::from_millis(1), say: |line: &str| _ = said.set(line.to_owned()) };
        let read = threads.read_all(RestoreStage::Copies, &[1, 2], |_| Ok(said.wait().clone()));
        assert_eq!(read.unwrap(), ["Read 0 of 2 remote segments"; 2]);
        let line = |done| progress(RestoreStage::Copies, done, 1000, Duration::from_secs(30));
        assert_eq!(line(100), "Read 100 of 1000 remote segments, about 4 min left");
        assert_eq!(line(750), "Read 750 of 1000 remote segments, about 10 s left");
    }

    #[test]
    fn an_error_ends_the_reading() {
        let calls = AtomicUsize::new(0);
        let read = Threads::new(|_| {}).read_all(RestoreStage::Copies, &[(); 1000], |()| {
            calls.fetch_add(1, Ordering::Relaxed);
            Err::<(), _>(DiskError::new("read", Path::new("/a"), io::ErrorKind::TimedOut))
        });
        assert_eq!(read.unwrap_err().source.kind(), io::ErrorKind::TimedOut);
        assert!(calls.into_inner() <= THREADS);
    }
}
