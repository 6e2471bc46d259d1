//! Log starts that DeleteRecords has moved, until a checkpoint records them.
//!
//! A request may name thousands of partitions, and several clients may send one at the same time. So a log start moves
//! at once in memory, and a worker then writes the checkpoint of each log directory, once for all requests that wait
//! for it. Kafka Streams deletes records of all its repartition topics every 30 seconds.
//!
//! A follower tells its leader of a new start only once that is saved, too. Otherwise it could lead after a crash, and
//! serve records whose deletion was acknowledged.
//!
//! Source: Kafka `LogManager.checkpointLogStartOffsets`, which runs once a minute, so that a crash brings deleted
//! records back.

use std::sync::Arc;

use parking_lot::Mutex;
use protocol::ErrorCode;
use server_common::{Notify, PendingResult, Promise, promise};
use storage::{Checkpoint, disk::wait_in_shortage};

use crate::{
    fetcher::ReplicaFetcherManager,
    log_manager::log_dirs::{DataDir, LogDirs},
    partition::Partition,
};

const LOG_TARGET: &str = "milena_broker::replicas::log_starts";

/// The requests and followers that wait for the checkpoint of a log directory.
#[derive(Default)]
struct Waiting {
    requests: Vec<Promise<Result<(), ErrorCode>>>,
    followers: Vec<Arc<Partition>>,
}

/// Each log directory has its own queue and worker.
struct Queue {
    dir: Arc<DataDir>,
    waiting: Mutex<Waiting>,
    notify: Notify,
}

/// See the [module](self).
pub struct LogStartCheckpoints(Vec<Queue>);

impl std::fmt::Debug for LogStartCheckpoints {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogStartCheckpoints").finish_non_exhaustive()
    }
}

impl LogStartCheckpoints {
    pub(crate) fn new(dirs: &LogDirs) -> Self {
        let queue = |dir| Queue { dir: Arc::clone(dir), waiting: Mutex::default(), notify: Notify::default() };
        Self(dirs.all().map(queue).collect())
    }

    /// Wakes the worker of the directory with this index in [`LogDirs::all`].
    pub fn notify(&self, dir: usize) -> &Notify {
        &self.0[dir].notify
    }

    /// Asks for the checkpoint of a directory. The result is ready once all log starts that have moved so far survive a
    /// restart.
    #[must_use]
    pub fn save(&self, dir: &Arc<DataDir>) -> PendingResult<Result<(), ErrorCode>> {
        let (promise, pending) = promise();
        self.wait(dir, |waiting| waiting.requests.push(promise));
        pending
    }

    /// Asks for the checkpoint with the start of a follower's log.
    pub(crate) fn save_of_follower(&self, partition: &Arc<Partition>) {
        if let Some(dir) = partition.dir() {
            self.wait(&dir, |waiting| waiting.followers.push(Arc::clone(partition)));
        }
    }

    fn wait(&self, dir: &Arc<DataDir>, add: impl FnOnce(&mut Waiting)) {
        let queue = self.0.iter().find(|queue| Arc::ptr_eq(&queue.dir, dir)).expect("a directory of this node");
        add(&mut queue.waiting.lock());
        queue.notify.notify_one();
    }

    /// Writes the checkpoint of the directory with this index. Returns `false` if nothing waits for it.
    pub fn step(&self, dir: usize, fetchers: &ReplicaFetcherManager) -> bool {
        let Queue { dir, waiting, .. } = &self.0[dir];
        let Waiting { requests, followers } = std::mem::take(&mut *waiting.lock());
        if requests.is_empty() && followers.is_empty() {
            return false;
        }
        let starts: Vec<_> = followers.iter().map(|partition| partition.log_start()).collect();
        // Followers report their starts also after a failure.
        let _waiting = wait_in_shortage();
        let saved = dir.log_dir.save_checkpoint(Checkpoint::LogStart).map_err(|error| {
            tracing::error!(target: LOG_TARGET, %error, "cannot checkpoint log start offsets");
            ErrorCode::KAFKA_STORAGE_ERROR
        });
        requests.into_iter().for_each(|promise| promise.complete(saved));
        // Also after a failure: a follower whose disk is full must not keep operators from deleting records.
        for (partition, start) in followers.iter().zip(starts) {
            if !partition.start_is_saved(start) {
                // If its own retention has moved the start, nobody else asks for another checkpoint.
                self.save_of_follower(partition);
            }
            fetchers.saved(partition);
        }
        true
    }
}
