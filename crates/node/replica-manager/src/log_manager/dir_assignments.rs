//! The log directories that replicas were put into, until the broker reports them to the controller.

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Uuid};
use server_common::Notify;

/// The directories of partitions, by topic id and partition index.
type Dirs = SortedMap<(Uuid, i32), Uuid>;

/// See the [module](self).
#[derive(Debug, Default)]
pub struct DirAssignments {
    dirs: Mutex<Dirs>,
    /// Wakes the worker that reports them.
    pub notify: Notify,
}

impl DirAssignments {
    /// Notes the directory of a partition.
    pub(crate) fn add(&self, topic_id: Uuid, index: i32, dir: Uuid) {
        self.dirs.lock().insert((topic_id, index), dir);
        self.notify.notify_one();
    }

    /// Takes all entries out.
    #[must_use]
    pub fn take(&self) -> Dirs {
        std::mem::take(&mut *self.dirs.lock())
    }
}
