//! How a node starts, from an open metadata log to a broker that leads partitions.
//!
//! | until | the node |
//! |---|---|
//! | it has read all metadata committed before its start | only takes part in the quorum, and otherwise serves only super users |
//! | its listeners can use their dynamic configs | does not register as a broker, unless it is the only voter |
//! | it is registered and unfenced, and its own metadata say so | sends heartbeats |
//! | it has opened its partitions | is up: clients may connect |
//!
//! A node that is only a controller has no partitions, and is up as soon as it has read the metadata.
//!
//! Milena's own files in the log directories count only if the node's last registration was by the process that wrote
//! them. The metadata show that, so these files wait for the first step: see [`storage::LogDir::begin`].
//!
//! Source: Kafka `BrokerServer.startup`, `BrokerLifecycleManager`.

use std::sync::{Arc, atomic::Ordering};

use metadata::config::ServerConfig;
use protocol::types::{Now, Offset};
use storage::{Disk, disk::wait_in_shortage};

use crate::node::{Node, OpenError};

const LOG_TARGET: &str = "milena_broker::work::starting";

/// How long a start waits before it tries a full disk again.
const ROOM_RETRY_MS: u64 = 500;

impl Node {
    /// Opens the node that `config` describes on `disk`, which must be formatted: locks its directories and opens the
    /// metadata log.
    ///
    /// A node that is the only voter [is up](Self::is_up) when this returns: elected, registered, and with its
    /// partitions. Any other joins its cluster later, with the help of the workers `raft` and `metadata`.
    ///
    /// # Errors
    /// A log directory is unusable. The message says what to do about it.
    pub fn open(config: ServerConfig, disk: Arc<dyn Disk>, seed: u64, now: Now) -> Result<Self, OpenError> {
        Self::open_with_key(config, disk, seed, None, now)
    }

    /// Like [`open`](Self::open). Without a `key`, the node derives a predictable one from `seed`.
    ///
    /// # Errors
    /// A log directory is unusable.
    pub fn open_with_key(
        config: ServerConfig,
        disk: Arc<dyn Disk>,
        seed: u64,
        key: Option<security::node_key::NodeKey>,
        now: Now,
    ) -> Result<Self, OpenError> {
        let node = Self::assemble(config, disk, seed, key, now)?;
        if node.quorum.is_alone() {
            node.start_alone(now)?;
        }
        Ok(node)
    }

    /// Completes the start of a node that needs no other node.
    fn start_alone(&self, now: Now) -> Result<(), OpenError> {
        let _waiting = wait_in_shortage();
        while !self.is_up() {
            let goes_on = self.step_metadata_workers(now) || self.is_up();
            if let Some(error) = self.start.failed.lock().take() {
                let is_full = matches!(&error, OpenError::Disk(error) if error.is_full());
                return Err(self.quorum.why_no_room().filter(|_| is_full).map_or(error, OpenError::Register));
            }
            if !goes_on {
                let refusal =
                    self.controller_clients.lifecycle.refusal().map(|code| format!("the controller returned {code}"));
                let reason = self.quorum.why_no_room().or(refusal).or_else(|| self.trouble());
                return Err(OpenError::Register(
                    reason.unwrap_or_else(|| "the controller is not responding".to_owned()),
                ));
            }
        }
        Ok(())
    }

    /// Takes the next step of the start if its condition is met. `committed` is the high watermark that the node has
    /// to reach, once Raft has caught up with the leader.
    pub(super) fn go_on_starting(&self, committed: Option<Offset>, now: Now) {
        if self.is_up() || self.start.failed.lock().is_some() {
            return;
        }
        // A step of the start is not repeated, and a directory that it cannot read would be offline.
        let _waiting = wait_in_shortage();
        if let Err(error) = self.publisher.in_broker(|| self.try_to_go_on(committed, now)) {
            tracing::error!(target: LOG_TARGET, %error, "the node cannot start");
            *self.start.failed.lock() = Some(error);
        }
    }

    fn note_loaded(&self) {
        if !self.metadata_cache.is_loaded() {
            self.clients.logins.configs.caught_up();
            self.metadata_cache.note_loaded();
            *self.start.local_acls.lock() = None;
        }
    }

    fn try_to_go_on(&self, committed: Option<Offset>, now: Now) -> Result<(), OpenError> {
        let image = self.image();
        let registered = image.cluster.broker(self.broker_id);
        if !self.may_join() {
            if committed.is_none_or(|committed| self.metadata_offset() < committed) {
                return Ok(());
            }
            if self.start.retry_at.lock().is_some_and(|at| now.mono < at) {
                return Ok(());
            }
            let partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
            let used = partitions.filter_map(|partition| partition.directory(self.broker_id)).collect();
            let incarnation = self.controller_clients.lifecycle.incarnation();
            let last = registered.map(|last| &**last);
            match self.replicas.dirs.begin(last, &used, incarnation) {
                // No estimate comes first: a node frees nothing until it has started, so it must start if it can.
                Err(error) if error.is_full() && !self.quorum.is_alone() => {
                    *self.start.retry_at.lock() = Some(now.mono.plus_ms(ROOM_RETRY_MS));
                    // In the meantime it may become the active controller, so it needs the users and ACLs.
                    self.note_loaded();
                    return Ok(());
                }
                begun => begun?,
            }
            *self.start.retry_at.lock() = None;
            self.controller_clients.lifecycle.set_previous_epoch(self.replicas.dirs.previous_epoch(last));
            self.cordon_dirs(now);
            self.note_loaded();
            self.start.has_begun.store(true, Ordering::Release);
            return Ok(());
        }
        if !self.config.roles.broker {
            return self.take_up(now);
        }
        let epoch = self.controller_clients.lifecycle.epoch();
        if self.controller_clients.lifecycle.is_unfenced()
            && registered.is_some_and(|known| known.epoch == epoch && !known.fenced)
        {
            self.take_up(now)?;
        }
        Ok(())
    }

    /// Opens the partitions that the metadata assign to this broker.
    fn take_up(&self, now: Now) -> Result<(), OpenError> {
        // From now on the logs may change.
        for dir in self.replicas.dirs.all().filter(|dir| !dir.is_offline()) {
            if let Err(error) = dir.log_dir.forget_clean_shutdown() {
                dir.log_dir.fail(&error);
            }
        }
        self.replicas.dir_work.iter().for_each(|work| self.replicas.check_disk_space(work, now));
        self.replicas.begin(now)?;
        self.begin_coordinating();
        self.warn_of_overridden_configs();
        self.warn_of_unknown_configs(&metadata::Image::default());
        self.start.is_up.store(true, Ordering::Release);
        self.workers_changed.notify_one();
        self.note_places();
        Ok(())
    }

    /// Warns of the configs that this version cannot apply, unless an earlier image already had them.
    pub(super) fn warn_of_unknown_configs(&self, before: &metadata::Image) {
        for config in self.image().configs.unknown().filter(|config| !before.configs.has_unknown(&config.name)) {
            tracing::warn!(
                target: LOG_TARGET, config = config.name, resource = config.example, resources = config.resources,
                "this version does not know a dynamic config; it is kept, but has no effect"
            );
        }
    }

    fn warn_of_overridden_configs(&self) {
        let overridden = self.metadata_cache.config_layers(&self.image()).overridden_by_default();
        if overridden.is_empty() {
            return;
        }
        let ignored = overridden.iter().map(|config| &*config.static_name).collect::<Vec<_>>().join(", ");
        // The other nodes' files may differ, so only the CLI can tell which value to set.
        tracing::warn!(
            target: LOG_TARGET, ignored,
            "dynamic cluster defaults override configs in this node's file; `milena cluster describe` shows the fix"
        );
    }
}
