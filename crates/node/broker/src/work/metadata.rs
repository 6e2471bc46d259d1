//! The worker `metadata` acts on what [Raft](super::raft) has committed: it publishes the new image, applies the
//! change to the replicas and then to the coordinators, and completes the requests that waited for it. It also runs the
//! controller's timers and the broker's requests to the controller. Any of this may take long.
//!
//! Source: Kafka `BrokerMetadataPublisher`.

use metadata::{Delta, config::ResourceType, topic_name::REMOTE_LOG_METADATA};
use protocol::types::{LeaderEpoch, Now, Offset};
use quorum::{AppendFailed, ControllerStartError, QuorumEvent};
use server_common::CommittedMetadata;

use super::Step;
use crate::node::Node;

impl Node {
    /// Does the work of `raft` and `metadata` until none is left, while these workers do not run.
    pub(super) fn commit_metadata(&self, now: Now) {
        while self.step_metadata_workers(now) {}
    }

    /// One round of [`commit_metadata`](Self::commit_metadata). Returns whether another may make progress.
    pub(super) fn step_metadata_workers(&self, now: Now) -> bool {
        self.keep_in_touch(now);
        let step = self.follow_metadata(now);
        match self.quorum.begin_commit() {
            Some(job) if self.quorum.end_commit(&job, job.run(), now) => true,
            Some(_) => {
                // The records themselves may have been committed.
                self.follow_quorum(now);
                false
            }
            None => step == Step::Again,
        }
    }

    /// One step of the worker `metadata`. Only one thread at a time may call it.
    pub(super) fn follow_metadata(&self, now: Now) -> Step {
        let raft_inputs = || (self.quorum.status().log_end, self.publisher.applied(), self.talks());
        let before = raft_inputs();
        // Read this first: Raft keeps committing, so a starting node might never reach the latest high watermark.
        let committed = self.quorum.caught_up_high_watermark();
        self.follow_quorum(now);
        self.go_on_starting(committed, now);
        let has_responded = self.talk(now) | self.controller.decide_heartbeats(&self.metrics);
        if self.config.roles.controller {
            self.controller.notice_deaths(&self.metadata_cache, &self.outbox, now);
        }
        let compare_at = self.controller.compare_logs(&self.outbox, now, &self.publisher.waker());
        self.controller.tick(now);
        self.clients.logins.tick(now);
        if let Some(authorizer) = &self.clients.authorizer {
            authorizer.tick(now.mono);
        }
        let catch_up_at = self.publisher.in_broker(|| self.catch_up(now));
        if has_responded || raft_inputs() != before {
            self.quorum.wake();
            return Step::Again;
        }
        let role = if self.talks() { self.controller_clients.poll_timeout() } else { None };
        let due = [
            role,
            self.registrar.retry_at(now.mono),
            self.auto_join.as_ref().and_then(|joiner| joiner.retry_at(now.mono)),
            self.start.retry_at.lock().filter(|at| *at > now.mono),
            self.controller.due(),
            self.controller.failure_detector.due(),
            compare_at,
            catch_up_at,
        ];
        due.into_iter().flatten().min().map_or(Step::Idle, Step::SleepUntil)
    }

    /// Handles the quorum's events: commits, and leadership gained or lost.
    pub(super) fn follow_quorum(&self, now: Now) {
        for event in self.quorum.take_events() {
            let followed = match event {
                QuorumEvent::Committed(high_watermark) => self.show_committed(high_watermark, now),
                QuorumEvent::Leads(epoch) => self.activate_controller(epoch, now),
                QuorumEvent::Resigned(epoch) => {
                    self.controller.resign(epoch);
                    Ok(())
                }
            };
            if let Err(error) = followed {
                self.quorum.failed(error);
            }
        }
    }

    /// Raft keeps running meanwhile, so the leadership may be lost, and the log truncated, at any point.
    fn activate_controller(&self, epoch: LeaderEpoch, now: Now) -> Result<(), AppendFailed> {
        let leading = || Some(self.quorum.status()).filter(|status| status.is_active && status.epoch == epoch);
        let Some(status) = leading() else { return Ok(()) };
        match self.controller.lead(epoch, &self.metadata_cache, now) {
            // Publish what was committed while there was no controller. A high watermark of a later epoch could cover
            // records of this controller that were truncated.
            Ok(()) => self.show_committed(status.high_watermark, now),
            Err(ControllerStartError::Append(AppendFailed::NotLeader)) => Ok(()),
            Err(ControllerStartError::Load(_)) if leading().is_none() => Ok(()),
            // `wake` lets the quorum give up the leadership.
            Err(ControllerStartError::Append(AppendFailed::NoRoom)) if !self.quorum.is_alone() => {
                self.quorum.wake();
                Ok(())
            }
            Err(error) => Err(AppendFailed::broken(&error)),
        }
    }

    fn show_committed(&self, high_watermark: Offset, now: Now) -> Result<(), AppendFailed> {
        let (committed, completed) = loop {
            let log_start = self.quorum.status().log_start;
            match self.controller.committed(high_watermark, &self.metadata_cache) {
                // A snapshot from the leader has replaced the records while they were being read.
                Err(_) if self.quorum.status().log_start != log_start => {}
                committed => break committed.map_err(|error| AppendFailed::broken(&error))?,
            }
        };
        for CommittedMetadata { mark, image, delta } in committed {
            let someone_leaves = delta.brokers_changed.iter().any(|id| image.cluster.is_leaving(*id));
            let before = self.image();
            self.metadata_cache.publish(mark, image, &delta);
            if !delta.configs_changed.is_empty() && self.is_up() {
                self.warn_of_unknown_configs(&before);
            }
            self.metrics.unclean_elections.add(delta.unclean_elections);
            if delta.features_changed
                || delta.configs_changed.iter().any(|changed| changed.kind == ResourceType::Broker)
            {
                self.cordon_dirs(now);
                self.clients.logins.configs.changed();
                self.workers_changed.notify_one();
            }
            // Also while the node starts: it may have stopped before it had deleted their copies.
            let deleted = delta.topics_deleted.keys().chain(&delta.topics_passed);
            deleted.for_each(|id| self.remote.forget_topic(*id, now.mono));
            if self.is_up() {
                self.publisher.in_broker(|| self.apply(&delta, now));
            }
            self.publisher.advance(mark.end, mark.end);
            if someone_leaves && self.is_up() {
                self.controller_clients.lifecycle.confirm(now.mono);
            }
        }
        self.publisher.advance(self.metadata_cache.offset(), high_watermark);
        self.quorum.note_published(self.metadata_cache.offset());
        self.quorum.ask_for_snapshot();
        completed.into_iter().for_each(|waiting| waiting.respond());
        Ok(())
    }

    /// Applies a change of the metadata to everything on this node. The new image is published already.
    pub fn apply(&self, delta: &Delta, now: Now) {
        // Followers hear of it before this node turns to the files of other partitions.
        self.replicas.apply_role_changes(delta, now);
        self.replicas.apply_assignment_changes(delta, now);
        self.coordinators_apply(delta, now);
        self.mirroring.tasks.apply(&self.image(), delta);
        self.note_places();
        let image = self.image();
        let may_have_new_leader =
            image.topics.id(REMOTE_LOG_METADATA).is_some_and(|id| delta.partitions_changed.contains_key(&id));
        // `__remote_log_metadata` is missing when the first topic becomes tiered.
        if may_have_new_leader || self.remote.missing_topic(&image).is_some() {
            self.remote.metadata.notify_one();
        }
    }
}
