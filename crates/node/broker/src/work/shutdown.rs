//! How a node leaves a cluster that continues without it.
//!
//! 1. The controller moves this broker's leaderships to other brokers. Clients still get responses, and learn the new
//!    leaders.
//! 2. Once the other brokers have applied that, this broker may stop.
//! 3. If this node leads the metadata quorum, it resigns and tells the other voters, so that they hold an election at
//!    once.
//!
//! Connections and workers stay until then; [`Node::close`] comes afterwards. A node that is the only voter has no one
//! to hand over to, and does everything in `close`.
//!
//! Source: Kafka `BrokerLifecycleManager.beginControlledShutdown`, `KafkaRaftClient.shutdown`.

use std::sync::Arc;

use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Now},
};
use quorum::AppendFailed;
use replica_manager::DataDir;
use storage::{DiskError, StoppedLog};

use crate::node::{CloseError, Leaving, Node};

const LOG_TARGET: &str = "milena_broker::work::leaving";

/// How long a node waits for a controller while no other replica of the metadata log responds either. Without a
/// majority there may never be a controller.
const ALONE_MS: u64 = 3000;

/// The same limit while other replicas respond. They will elect a controller, but Apache Kafka's voters take seconds
/// for that. If the node left without one, its partitions would have no leader until its session ends.
const WITHOUT_CONTROLLER_MS: u64 = 30_000;

/// How long a node waits for a controller that responds, but does not let it go. Apache Kafka has the same limit.
const LIMIT_MS: u64 = 5 * 60_000;

/// How long a former leader of the quorum waits until the other voters know that it has resigned.
const FAREWELL_MS: u64 = 500;

/// Why a node should leave without the controller's permission; `None` while it should wait.
///
/// # Arguments
/// - `since`: when the node first asked.
/// - `responded_at`: when the controller last responded.
/// - `heard_at`: when another replica of the metadata log last responded.
fn gives_up(since: Monotonic, responded_at: Monotonic, heard_at: Monotonic, now: Monotonic) -> Option<&'static str> {
    let is_over = |since: Monotonic, limit_ms| since.plus_ms(limit_ms) <= now;
    let last = since.max(responded_at);
    if is_over(last.max(heard_at), ALONE_MS) || is_over(last, WITHOUT_CONTROLLER_MS) {
        return Some("no controller is available for a controlled shutdown");
    }
    is_over(since, LIMIT_MS).then_some("controlled shutdown did not complete within five minutes")
}

/// How many heartbeats a node that is its own controller sends before it stops anyway. Two are enough.
const LEAVING_HEARTBEATS: usize = 10;

impl Node {
    /// Takes the next step to leave the cluster. Returns whether the node has left: call it every few milliseconds
    /// until then.
    pub fn leave(&self, now: Now) -> bool {
        if self.quorum.is_alone() || !self.may_join() {
            return true;
        }
        let stage = &mut *self.leaving.lock();
        if *stage == Leaving::Stays {
            *stage = Leaving::AsksToGo(now.mono);
        }
        if let Leaving::AsksToGo(since) = *stage {
            let membership = &self.controller_clients.lifecycle;
            if let Some(reason) = gives_up(since, membership.heard_at(), self.quorum.heard_at(), now.mono) {
                tracing::warn!(target: LOG_TARGET, "{reason}; shutting down anyway");
            } else if !membership.has_left() && self.hands_over() {
                membership.leave(now.mono);
                self.quorum.wake();
                return false;
            }
            self.quorum.say_farewell(now);
            *stage = Leaving::SaysFarewell(now.mono.plus_ms(FAREWELL_MS));
        }
        matches!(*stage, Leaving::SaysFarewell(until) if until <= now.mono) || self.quorum.has_said_farewell()
    }

    fn hands_over(&self) -> bool {
        metadata::config::BrokerLayers::of_file(&self.config.file).boolean("controlled.shutdown.enable")
    }

    /// Shuts down as Kafka does: syncs the logs, and marks each log directory as cleanly closed. A node that is the
    /// only voter fences itself first; any other has to [leave](Self::leave) before. No request may be running, and
    /// none may arrive.
    ///
    /// # Errors
    /// Something could not be written. The next start then recovers as after a crash.
    pub fn close(&self, now: Now) -> Result<(), CloseError> {
        let _waiting = storage::disk::wait_in_shortage();
        self.replicas.dirs.all().filter(|dir| !dir.is_offline()).for_each(|dir| dir.log_dir.make_room_to_stop());
        // The worker `raft` may have stopped last. Apply its commits while the logs are still open.
        self.follow_quorum(now);
        // After the stop, memory no longer has an intact copy of the metadata.
        self.quorum.repair(&self.metadata_cache, &self.replicas.failures, now);
        self.leave_alone(now);
        if let Some(reason) = self.trouble() {
            return Err(CloseError::Append(AppendFailed::Broken(reason)));
        }
        if !self.is_up() {
            // This run changed nothing but the metadata log, which every start recovers. Whether the other logs need
            // recovery depends on how the last run ended, and a new mark would hide that.
            self.quorum.stop(now)?;
            self.follow_quorum(now);
            return Ok(());
        }
        self.replicas.save_scrub_position();
        self.replicas.delete_late(now);
        self.replicas.resume_logs(now);
        let is_unclean = |dir: &Arc<DataDir>| dir.log_dir.clean_shutdown().is_none();
        if self.replicas.dirs.all().any(is_unclean) {
            // Marking the directory as clean must not hide a log that was never recovered.
            self.replicas.open_logs();
        }
        let mut too_full = self.replicas.topics.all_partitions();
        too_full.retain(|partition| partition.needs_space());
        let mut stopped = SortedMap::<String, Vec<StoppedLog>>::new();
        for (dir, copy) in self.replicas.mover.stop(&self.replicas, now) {
            stopped.entry(dir.name.clone()).or_default().push(copy);
        }
        for partition in self.replicas.topics.partitions() {
            partition.note_high_watermark();
            let dir = self.replicas.dirs.all().find(|dir| partition.dir().is_some_and(|its| Arc::ptr_eq(&its, dir)));
            match (partition.stop(), dir) {
                (Ok(log), Some(dir)) => stopped.entry(dir.name.clone()).or_default().push(log),
                (Ok(_), None) => {}
                (Err(error), _) => tracing::error!(target: LOG_TARGET, ?partition, %error, "cannot close a log"),
            }
        }
        let metadata_log = self.quorum.stop(now)?;
        self.follow_quorum(now);
        stopped.entry(self.replicas.dirs.metadata().name.clone()).or_default().push(metadata_log);
        let broker_epoch = self.controller_clients.lifecycle.epoch();
        let mut result = Ok(());
        for dir in self.replicas.dirs.all() {
            let stopped = stopped.remove(dir.name.as_str()).unwrap_or_default();
            if dir.is_offline() {
                tracing::warn!(target: LOG_TARGET, dir = dir.name, "skipped closing a failed log directory");
            } else if is_unclean(dir) && too_full.iter().any(|one| one.dir().is_some_and(|its| Arc::ptr_eq(&its, dir)))
            {
                let full = std::io::ErrorKind::StorageFull;
                result = Err(CloseError::Disk(DiskError::new("open all logs in", dir.log_dir.path(), full)));
            } else if let Err(error) = dir.log_dir.close(stopped, broker_epoch) {
                result = Err(CloseError::Disk(error));
            }
        }
        result
    }

    /// Lets this node's own controller fence it. Does nothing if the quorum has other voters.
    fn leave_alone(&self, now: Now) {
        if !self.quorum.is_alone() {
            return;
        }
        for _ in 0..LEAVING_HEARTBEATS {
            self.controller_clients.lifecycle.leave(now.mono);
            self.commit_metadata(now);
            if self.controller_clients.lifecycle.has_left() {
                return;
            }
        }
        tracing::warn!(
            target: LOG_TARGET,
            "the controller did not approve the controlled shutdown; shutting down anyway"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_waits_for_seconds_without_a_controller_and_for_five_minutes_with_one() {
        let at = |seconds: u64| Monotonic::default().plus_ms(seconds * 1000);
        let waits = |answered: u64, heard: u64, now: u64| gives_up(at(10), at(answered), at(heard), at(now)).is_none();
        assert!(waits(0, 0, 12) && !waits(0, 0, 13));
        assert!(waits(0, 39, 39) && !waits(0, 40, 40));
        assert!(waits(309, 309, 309) && !waits(310, 310, 310));
    }
}
