//! Closes a partition while its log is [suspended](storage::Log::is_suspended), and reopens it once there is space.
//!
//! Meanwhile it is treated like a partition whose log [did not fit at startup](crate::log_manager::loading).

use std::{io, sync::atomic::Ordering};

use protocol::{ErrorCode, types::Now};
use storage::DiskError;

use super::{OpenPartition, Partition, PartitionEffects, Role, State};

const LOG_TARGET: &str = "milena_broker::replicas::partition::suspension";

impl Partition {
    pub(super) fn suspend(&self, inner: &mut OpenPartition) {
        if self.needs_space.swap(true, Ordering::AcqRel) {
            return;
        }
        self.is_open.store(false, Ordering::Release);
        self.dir().inspect(|dir| _ = dir.space.is_too_little());
        protocol::mark!("space.suspends-log");
        tracing::error!(
            target: LOG_TARGET,
            partition = ?self,
            "the disk or its quota filled up while segments were being changed: the replica is offline until space is \
             freed, and then recovers without a restart"
        );
        for (promise, response) in inner.role.refuse_all(ErrorCode::KAFKA_STORAGE_ERROR) {
            promise.complete(response);
        }
    }

    /// Tries to recover a suspended log. Returns `None` if it is not suspended, or stays so.
    pub(crate) fn resume(&self, now: Now) -> Option<PartitionEffects> {
        let mut state = self.lock();
        let State::Open(inner) = &mut *state else { return None };
        let dir = self.dir().filter(|_| inner.log.may_reopen())?;
        let end = inner.log.end();
        match dir.log_dir.reopen_log(&mut inner.log, inner.state.replicas.len() > 1, now.wall) {
            Ok(warnings) => warnings
                .iter()
                .for_each(|warning| tracing::warn!(target: LOG_TARGET, partition = ?self, %warning, "opened a log")),
            Err(error) if error.is_full() || error.is_shortage() => return None,
            Err(error) => {
                let source = io::Error::other(error.to_string());
                dir.log_dir.fail(&DiskError::new("recover a log in", dir.log_dir.path(), source));
                return None;
            }
        }
        let config = self.config.load();
        let high_watermark = inner.role.high_watermark().clamp(inner.log.local_start(), inner.log.end());
        if inner.role.leader().is_some() {
            inner.log.begin_epoch(inner.state.epoch);
            // The failed change may have been the truncation of a mirror topic. If nothing is gone, the leader keeps
            // its state, because an ISR change may still be pending.
            if inner.log.end() != end || inner.role.high_watermark() > end {
                inner.role =
                    Role::Leader(Box::new(config.leader(&self.topic, &inner.state, &inner.log, high_watermark)));
            }
        } else {
            inner.role = Role::Follower { high_watermark };
        }
        self.is_open.store(true, Ordering::Release);
        self.needs_space.store(false, Ordering::Release);
        self.schedule_all();
        Some(PartitionEffects { fetches_to_wake: inner.waiters.take_all(), ..PartitionEffects::sync() })
    }
}
