//! Manages logs as files: directories and their free space, loading, flushing, retention, compaction and moves.
//!
//! Source: Kafka `LogManager`.

pub(crate) mod cleaner;
pub(crate) mod clock;
pub(crate) mod dir_assignments;
pub(crate) mod dir_moves;
pub(crate) mod dir_queues;
pub(crate) mod dirty_partitions;
pub(crate) mod disk_space;
pub(crate) mod leader_log_starts;
pub(crate) mod loading;
pub(crate) mod log_dirs;
pub(crate) mod log_start_offsets;
pub(crate) mod retention;
pub(crate) mod sync_queue;
pub(crate) mod trash;
pub(crate) mod withdrawal;
