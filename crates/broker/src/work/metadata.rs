//! Commits metadata: syncs the metadata log, publishes the new image, applies the change to the replicas and then to
//! the coordinators, and answers the requests that waited for it.
//!
//! Source: Kafka `BrokerMetadataPublisher`.

use metadata::{Delta, config::ResourceType};
use protocol::types::{Monotonic, Now, Offset};
use storage::{DiskError, SyncJob};

use crate::{
    controller::BeginError,
    node::Node,
    published::Committed,
    quorum::{AppendFailed, News},
};

impl Node {
    /// Keeps in touch with the quorum and the controller, and commits everything that the controller has decided.
    pub(super) fn commit_metadata(&self, now: Now) {
        self.keep_in_touch(now);
        while let Some(job) = self.quorum.begin_commit() {
            let result = job.run();
            if !self.end_commit(&job, result, now) {
                return;
            }
        }
    }

    /// Runs elections, handles responses of other nodes, continues this node's start, and sends heartbeats. Only one
    /// thread at a time may call it.
    ///
    /// # Returns
    /// When to call it again if nothing else happens first.
    pub(super) fn keep_in_touch(&self, now: Now) -> Option<Monotonic> {
        self.quorum.tick(now);
        self.follow_quorum(now);
        self.go_on_starting(now);
        self.talk(now);
        // The start may have waited for one of these responses.
        self.go_on_starting(now);
        if self.config.roles.controller {
            self.controller.notice_deaths(&self.published, &self.outbox, now);
        }
        let compare_at = self.controller.compare_logs(&self.outbox, now, &self.quorum.waker());
        self.controller.tick(now);
        self.logins.tick(now);
        if let Some(authorizer) = &self.authorizer {
            authorizer.tick(now.mono);
        }
        let catch_up_at = self.catch_up(now);
        let role = if self.talks() { self.broker.poll_timeout() } else { None };
        let due = [
            self.quorum.poll_timeout(),
            role,
            self.registrar.retry_at(now.mono),
            self.joiner.as_ref().and_then(|joiner| joiner.retry_at(now.mono)),
            self.start.retry_at.lock().filter(|at| *at > now.mono),
            self.controller.due(),
            self.controller.failure_detector.due(),
            compare_at,
            catch_up_at,
        ];
        due.into_iter().flatten().min()
    }

    /// Takes the result of a sync of the metadata log, publishes what it committed, and answers the requests that
    /// waited for that. Returns whether the sync succeeded.
    pub(super) fn end_commit(&self, job: &SyncJob, result: Result<(), DiskError>, now: Now) -> bool {
        let is_synced = self.quorum.end_commit(job, result, now);
        self.follow_quorum(now);
        self.quorum.ask_for_snapshot();
        self.go_on_starting(now);
        self.talk(now);
        is_synced
    }

    /// Gives up the leadership of the metadata quorum, if this node has it. The node may stand for election again.
    pub fn resign(&self, now: Now) {
        self.quorum.resign(now);
        self.follow_quorum(now);
    }

    /// Acts on news from the quorum: commits, and leadership gained or lost.
    pub(super) fn follow_quorum(&self, now: Now) {
        for news in self.quorum.take_news() {
            let followed = match news {
                News::Committed(high_watermark) => self.show_committed(high_watermark, now),
                News::Leads(epoch) => match self.controller.lead(epoch, &self.published, now) {
                    // Publish what was committed while there was no controller.
                    Ok(()) => self.show_committed(self.quorum.status().high_watermark, now),
                    // The process was paused, and another node was elected meanwhile.
                    Err(BeginError::Append(AppendFailed::NotLeader)) => Ok(()),
                    // `wake` lets the quorum give up the leadership.
                    Err(BeginError::Append(AppendFailed::NoRoom)) if !self.quorum.is_alone() => {
                        self.quorum.wake();
                        Ok(())
                    }
                    Err(error) => Err(AppendFailed::broken(&error)),
                },
                News::Resigned(epoch) => {
                    self.controller.resign(epoch);
                    Ok(())
                }
            };
            if let Err(error) = followed {
                self.quorum.failed(error);
            }
        }
    }

    fn show_committed(&self, high_watermark: Offset, now: Now) -> Result<(), AppendFailed> {
        let committed = self.controller.committed(high_watermark, &self.published);
        let (committed, answerable) = committed.map_err(|error| AppendFailed::broken(&error))?;
        for Committed { mark, image, delta } in committed {
            let someone_leaves = delta.brokers_changed.iter().any(|id| image.cluster.is_leaving(*id));
            self.published.publish(mark, image);
            self.metrics.unclean_elections.add(delta.unclean_elections);
            if delta.features_changed
                || delta.configs_changed.iter().any(|changed| changed.kind == ResourceType::Broker)
            {
                self.cordon_dirs(now);
                self.logins.configs.changed();
            }
            // Also while the node starts: it may have stopped before it had deleted their copies.
            let deleted = delta.topics_deleted.keys().chain(&delta.topics_passed);
            deleted.for_each(|id| self.replicas.remote.forget_topic(*id, now.mono));
            if self.is_up() {
                self.apply(&delta, now);
                if someone_leaves {
                    self.broker.membership.confirm(now.mono);
                }
            }
        }
        answerable.into_iter().for_each(|waiting| waiting.answer());
        Ok(())
    }

    /// Applies a change of the metadata to everything on this node. The new image is published already.
    pub fn apply(&self, delta: &Delta, now: Now) {
        // Followers hear of it before this node turns to the files of other partitions.
        if self.replicas.change_roles(delta, now) {
            self.call_followers(now.mono);
        }
        if self.replicas.change_places(delta, now) {
            self.call_followers(now.mono);
        }
        self.coordinators_apply(delta, now);
        self.note_places();
        if self.replicas.remote.missing_topic(&self.image()).is_some() {
            // The first topic became tiered, and its copies need `__remote_log_metadata`.
            self.replicas.remote.metadata.notify_one();
        }
    }
}
