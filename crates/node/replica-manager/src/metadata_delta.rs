//! Follows the metadata: which partitions this node holds, and in which role.
//!
//! | the metadata say | then |
//! |---|---|
//! | a new partition, or one that was assigned to this node | it gets a directory and a log |
//! | another leader, or a later epoch | the partition changes its role while it runs |
//! | the topic is deleted, or this node is no longer a replica | the partition's directory is deleted |
//! | at the start: a directory is no partition of this node | it is renamed to `-stray`, and no longer used |
//!
//! A partition gets its directory when it is taken up
//! ([`LogDirs::place`](super::log_manager::log_dirs::LogDirs::place)). The first request opens its log, or
//! [`ReplicaManager::open_logs`]. If a node has one directory, the controller knows the place in advance. Otherwise the
//! node reports it afterwards, and repeats that until the controller has confirmed it.
//!
//! Source: Kafka `ReplicaManager.applyDelta`, `LogManager.isStrayReplica`.

use std::{sync::Arc, time::Duration};

use metadata::{
    Delta, Image,
    config::{Overrides, ResourceType, TopicConfig},
    image::{PartitionImage, TopicImage, directory},
    topic_name::{CLUSTER_METADATA, REMOTE_LOG_METADATA, SCHEMAS, has_state_of_brokers},
};
use protocol::{
    ErrorCode,
    types::{Now, TopicPartition, Uuid},
};
use server_common::LockTimeout;
use storage::{Assigned, Holding, UnfinishedMove};

use super::{
    ReplicaManager,
    log_manager::loading::LogOpener,
    partition::{OpenLog, Partition, PartitionConfig, PartitionState},
    topics::Topic,
};

const LOG_TARGET: &str = "milena_broker::replicas::assigned";

impl ReplicaManager {
    /// Takes up the partitions of this node when it starts.
    ///
    /// # Errors
    /// A partition is in two directories, and nothing shows which one is right.
    pub fn begin(&self, now: Now) -> Result<(), storage::LogDirError> {
        let image = self.metadata_cache.image();
        let unfinished = self.settle_moves(&image, now);
        self.dirs.settle_doubles(|id| self.assigned(&image, id), || self.random.uuid())?;
        self.set_strays_aside(&image);
        for topic in image.topics.iter() {
            self.place_topic(&image, topic, &mut topic.partitions.keys().copied(), false, now);
        }
        unfinished.iter().for_each(|unfinished| self.go_on_moving(unfinished));
        Ok(())
    }

    /// Changes the roles of partitions that this node keeps, after a change of the metadata was published. This waits
    /// for no file, because producers may wait for it.
    pub fn apply_role_changes(&self, delta: &Delta, now: Now) {
        let image = self.metadata_cache.image();
        // First, so that new leaders use the new settings.
        self.reconfigure(&image, delta, now);
        let fanout = self.fetch_fanout(&image);
        for (id, changed) in &delta.partitions_changed {
            let (Some(topic), Some(known)) = (image.topics.by_id(*id), self.topics.by_id(*id)) else { continue };
            for index in changed {
                let Some(here) = known.partition(*index) else { continue };
                let Some(term) = topic.partitions.get(index).and_then(|partition| self.term(&image, partition)) else {
                    continue;
                };
                let before = here.with_assigned_state(PartitionState::clone);
                self.follower_wakeups.note_term(here.key(), Some(&before), &term, now.mono);
                if before.is_leader && !term.is_leader && self.dirs.all().any(|dir| dir.is_impaired()) {
                    self.stalled.note_failover();
                }
                let effects = here.apply_state(term);
                here.with_assigned_state(|after| self.led.update(here, Some(&before), Some(after)));
                self.apply_effects(here, effects);
                self.fetchers.follow(here, fanout);
                self.listener.on_changed(here);
            }
        }
        self.follower_wakeups.end_waits();
        for broker in &delta.brokers_changed {
            for partition in &self.led.followed_by(*broker) {
                self.update_racks(&image, partition);
                // A broker that is fenced or has registered again does not join an ISR, and leaders do not wait for it.
                if partition.is_open() {
                    self.apply_effects(partition, partition.brokers_changed(&image));
                }
            }
        }
    }

    /// A broker's rack changes with its registration, which need not change the partition.
    fn update_racks(&self, image: &Image, partition: &Arc<Partition>) {
        let known = image.topics.by_id(partition.topic_id()).and_then(|topic| topic.partitions.get(&partition.index()));
        let Some(term) = known.and_then(|known| self.term(image, known)) else { return };
        if partition.with_assigned_state(|before| before.racks != term.racks) {
            self.apply_effects(partition, partition.apply_state(term));
        }
    }

    /// Takes up new partitions and deletes those that are gone, after a change of the metadata was published.
    pub fn apply_assignment_changes(&self, delta: &Delta, now: Now) {
        let image = self.metadata_cache.image();
        // First, because a new topic may have the name of a deleted one.
        for id in delta.topics_deleted.keys() {
            self.remove_schedule(*id);
            for partition in self.topics.remove(*id).iter().flat_map(|topic| topic.partitions()) {
                self.delete(partition, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, now);
            }
        }
        self.remote.on_topics_changed(&image);
        for (id, changed) in &delta.partitions_changed {
            if let Some(topic) = image.topics.by_id(*id) {
                self.place_topic(&image, topic, &mut changed.iter().copied(), true, now);
            }
        }
        self.follower_wakeups.end_waits();
        self.mover.metadata_changed();
    }

    /// The term of a partition for this node; `None` if it holds no replica.
    fn term(&self, image: &Image, partition: &PartitionImage) -> Option<PartitionState> {
        let broker = self.metadata_cache.broker_id();
        let mut term = partition.replicas.contains(&broker).then(|| PartitionState::of(image, partition, broker))?;
        if self.metadata_cache.is_replaced(image) {
            (term.leader, term.is_leader) = (None, false);
        }
        Some(term)
    }

    /// Takes up the partitions of a topic that are new to this node, and deletes those that have left it. Logs with
    /// records are opened later.
    ///
    /// # Arguments
    /// - `is_new`: whether none of the files of new partitions exist.
    pub(crate) fn place_topic(
        &self,
        image: &Image,
        topic: &Arc<TopicImage>,
        changed: &mut dyn Iterator<Item = i32>,
        is_new: bool,
        now: Now,
    ) {
        let known = self.topics.by_id(topic.id);
        if known.is_none() {
            self.start_schedule(image, topic, is_new, now.mono);
        }
        // Copy the table only if its entries change.
        let mut held = None;
        let (mut gone, mut config) = (Vec::new(), None);
        let fanout = self.fetch_fanout(image);
        for index in changed {
            let Some(partition) = topic.partitions.get(&index) else { continue };
            let here = known.as_ref().and_then(|known| known.partition(index));
            let term = self.term(image, partition);
            let term = term.filter(|_| here.is_some() || !self.stalled.is_in_the_way(&topic.name, index));
            // A log whose files are missing can recover once a reassignment gives the partition another replica.
            if let Some(here) = here.filter(|here| term.is_some() && here.is_offline())
                && partition.replicas.len() > 1
                && !here.has_lost_end()
                && !here.is_stalled(LockTimeout::Short)
                && here.open_again()
            {
                self.fetchers.follow(here, fanout);
            }
            if here.is_some() == term.is_some() {
                continue;
            }
            let held = held.get_or_insert_with(|| known.as_deref().map_or_else(Vec::new, Topic::table));
            held.resize(held.len().max(topic.partitions.len()), None);
            held[index as usize] = term.map(|term| {
                if is_new {
                    self.follower_wakeups.note_term((topic.id, index), None, &term, now.mono);
                }
                let config = config.get_or_insert_with(|| self.partition_config(image, topic.id, &topic.name, now));
                let partition = self.take_up(topic, index, term, config, is_new, now);
                partition.with_assigned_state(|term| self.led.update(&partition, None, Some(term)));
                self.fetchers.follow(&partition, fanout);
                self.listener.on_changed(&partition);
                partition
            });
            gone.extend(here);
        }
        let count = topic.partitions.len();
        if held.is_some() || known.as_ref().is_none_or(|known| known.count() != count) {
            let mut held = held.unwrap_or_else(|| known.as_deref().map_or_else(Vec::new, Topic::table));
            held.resize(count, None);
            self.topics.put(Topic::new(Arc::clone(&topic.name), topic.id, held));
        }
        // Requests do not find them any more.
        gone.iter().for_each(|partition| self.delete(partition, ErrorCode::NOT_LEADER_OR_FOLLOWER, now));
    }

    fn take_up(
        &self,
        topic: &TopicImage,
        index: i32,
        term: PartitionState,
        config: &Arc<PartitionConfig>,
        is_new: bool,
        now: Now,
    ) -> Arc<Partition> {
        let id = TopicPartition::new(&*topic.name, index);
        let assigned =
            topic.partitions[&index].directory(self.metadata_cache.broker_id()).unwrap_or(directory::MIGRATING);
        let wanted = self.mover.take_preferred(&id).unwrap_or(assigned);
        let has_others = topic.partitions[&index].replicas.len() > 1;
        let place = self.dirs.place(&id, topic.id, wanted, is_new, has_others);
        let is_empty = matches!(place, Some((_, Holding::Nothing)));
        let is_gone = || {
            let is_named = !matches!(assigned, directory::MIGRATING | directory::UNASSIGNED);
            is_named && self.dirs.are_all_online() && self.dirs.online().all(|dir| dir.id != assigned)
        };
        // The controller has no line for this, because no election could have chosen a better replica.
        if is_empty && !has_others && is_gone() {
            tracing::warn!(
                target: LOG_TARGET,
                partition = %id, directory = %assigned,
                "the only replica was in a missing log directory and is recreated empty: its records are lost unless \
                 they are in remote storage"
            );
        }
        let log = place.map(|(dir, _)| {
            dir.add_partition();
            if dir.id != assigned {
                self.placed(&dir, topic.id, index);
            }
            let opener = LogOpener {
                metadata_cache: Arc::clone(&self.metadata_cache),
                lost_ends: Arc::clone(&self.lost_ends),
                dir: Arc::clone(&dir),
                id,
                topic_id: topic.id,
                draw: self.random.u64(),
                unique: self.random.uuid(),
                now: now.wall,
            };
            let opener: OpenLog = Box::new(move |config, term| opener.open(config, term));
            (dir, opener)
        });
        let partition = Partition::new(Arc::clone(&topic.name), index, topic.id, term, Arc::clone(config), log);
        if is_empty {
            partition.open();
        }
        partition
    }

    /// Deletes a log that is no longer this node's. Requests that wait for it get `code`.
    pub(crate) fn delete(&self, partition: &Arc<Partition>, code: ErrorCode, now: Now) {
        self.mover.forget(partition);
        self.fetchers.forget(partition);
        self.listener.on_removed(partition);
        partition.with_assigned_state(|term| self.led.update(partition, Some(term), None));
        let Some((deleted, effects)) = partition.delete(self.random.uuid(), code) else {
            self.apply_effects(partition, partition.retire(code));
            return self.stalled.note_deletion(partition, code);
        };
        self.lost_ends.remove(partition.key());
        self.cleaner.forget(partition.key());
        self.dir_work.iter().for_each(|work| work.retention.lock().set(partition.key(), None));
        self.apply_effects(partition, effects);
        match deleted {
            Ok(Some(dir)) => self.discard_dir(dir, partition, now),
            Ok(None) => {}
            Err(error) => tracing::error!(target: LOG_TARGET, ?partition, error, "cannot delete a log"),
        }
        // After the deletion, the partition cannot move any more.
        partition.leave_dir();
    }

    /// Renames directories that are no partition of this node. A crash may have left them after a topic was deleted or
    /// a replica went elsewhere, or a person may have put them there. A later partition of the same name would begin
    /// with their records.
    fn set_strays_aside(&self, image: &Image) {
        for dir in self.dirs.online() {
            for id in dir.log_dir.partitions().into_iter().filter(|id| id.topic != CLUSTER_METADATA) {
                // A power cut can leave the manifest older than the directory. Set it aside only if both name another
                // topic.
                let is_its = |assigned: Assigned| {
                    dir.log_dir.holding(&id, assigned.topic_id) == Holding::Directory
                        || dir.log_dir.stored_topic_id(&id).map_or(true, |stored| stored == Some(assigned.topic_id))
                };
                if !self.assigned(image, &id).is_some_and(is_its) {
                    dir.set_aside(&id, self.random.uuid());
                }
            }
            let is_assigned = |id: &TopicPartition| id.topic == CLUSTER_METADATA || self.assigned(image, id).is_some();
            match dir.log_dir.forget_unassigned(is_assigned) {
                Ok(missing) => missing.iter().for_each(|partition| {
                    tracing::info!(target: LOG_TARGET, %partition, "a missing replica is no longer assigned here");
                }),
                Err(error) => _ = dir.log_dir.fail(&error),
            }
        }
    }

    /// What the metadata say of a partition, if it is this node's.
    fn assigned(&self, image: &Image, id: &TopicPartition) -> Option<Assigned> {
        let (topic, broker) = (image.topics.by_name(&id.topic)?, self.metadata_cache.broker_id());
        let partition = topic.partitions.get(&id.partition).filter(|known| known.replicas.contains(&broker))?;
        Some(Assigned { topic_id: topic.id, directory_id: partition.directory(broker).unwrap_or_default() })
    }

    /// Settles the moves between log directories that the last run of the node has begun. Returns those that should go
    /// on.
    fn settle_moves(&self, image: &Image, now: Now) -> Vec<UnfinishedMove> {
        let dirs = self.dirs.online().map(|dir| &dir.log_dir).collect::<Vec<_>>();
        let settled = storage::settle_moves(&dirs, self.dirs.are_all_online(), |id| self.assigned(image, id));
        settled.stale.into_iter().for_each(|dir| self.discard_leftover(dir, now));
        settled.unfinished
    }

    /// Goes on with a move that the last run of the node did not finish.
    fn go_on_moving(&self, unfinished: &UnfinishedMove) {
        let id = &unfinished.partition;
        let topic = self.topics.by_name(&id.topic);
        let partition = topic.as_ref().and_then(|topic| topic.partition(id.partition));
        let to = self.dirs.online().find(|dir| dir.id == unfinished.to);
        if let (Some(partition), Some(to)) = (partition, to) {
            self.mover.send(partition, to);
        }
    }

    pub(crate) fn topic_config(&self, image: &Image, name: &str) -> TopicConfig {
        let overrides = image.configs.topic(name).map(|configs| Overrides::clone(configs)).unwrap_or_default();
        let mut topic = TopicConfig::new(self.metadata_cache.config_layers(image), &overrides);
        if name == REMOTE_LOG_METADATA {
            // Ignore its configs and the defaults: a copy cannot be read once its record is deleted.
            (topic.retention_ms, topic.retention_bytes) = (-1, -1);
            (topic.cleanup_delete, topic.cleanup_compact) = (true, false);
        }
        topic
    }

    fn partition_config(&self, image: &Image, id: Uuid, name: &str, now: Now) -> Arc<PartitionConfig> {
        let layers = self.metadata_cache.config_layers(image);
        let producer_id_expiration_ms = layers.int("producer.id.expiration.ms").into();
        let lag_max = Duration::from_millis(u64::try_from(layers.long("replica.lag.time.max.ms")).unwrap_or(0));
        // Brokers and the schema registry read some of their own state as consumers.
        let verifies = layers.boolean("milena.read.verification") || has_state_of_brokers(name) || name == SCHEMAS;
        let topic = self.topic_config(image, name);
        let retention = self.update_schedule(id, &topic, now.mono);
        self.topics.set_tiered(id, topic.remote_storage);
        let remote = topic.remote_storage.then(|| Arc::clone(&self.remote));
        remote.iter().for_each(|remote| remote.on_tiered_topic(name));
        let grace_clock = Arc::clone(&self.urgent.grace_clock);
        Arc::new(PartitionConfig::new(
            topic,
            retention,
            grace_clock,
            producer_id_expiration_ms,
            lag_max,
            verifies,
            remote,
        ))
    }

    /// The partition's term in `image`, if it has a new leader epoch. A mirror topic's state must not take effect
    /// before that term, or a deposed leader could act on a state that its successor has not seen yet.
    fn next_epoch(&self, image: &Image, partition: &Partition) -> Option<PartitionState> {
        let current = image.topics.by_id(partition.topic_id())?.partitions.get(&partition.index())?;
        let term = self
            .term(image, current)
            .unwrap_or_else(|| PartitionState::of(image, current, self.metadata_cache.broker_id()));
        partition.with_assigned_state(|known| term.epoch > known.epoch).then_some(term)
    }

    fn reconfigure(&self, image: &Image, delta: &Delta, now: Now) {
        let changed = &delta.configs_changed;
        let own_id = self.metadata_cache.broker_id().0.to_string();
        let mut brokers = changed.iter().filter(|resource| resource.kind == ResourceType::Broker);
        let topics = if brokers.any(|broker| broker.name.is_empty() || broker.name == own_id) {
            // Its rest may be shorter now.
            self.cleaner.notify.notify_one();
            self.topics.all()
        } else {
            let topics = changed.iter().filter(|resource| resource.kind == ResourceType::Topic);
            topics.filter_map(|resource| self.topics.by_name(&resource.name)).collect()
        };
        let fanout = self.fetch_fanout(image);
        for topic in topics {
            let config = self.partition_config(image, topic.id, &topic.name, now);
            for partition in topic.partitions() {
                let becomes_tiered = config.remote.is_some() && partition.config().remote.is_none();
                self.urgent.note_config(partition, &config.topic);
                let is_mirrored = config.topic.mirror.is_some() || partition.config().topic.mirror.is_some();
                let term = is_mirrored.then(|| self.next_epoch(image, partition)).flatten();
                let effects = partition.set_config(Arc::clone(&config), term, self.random.u64());
                if let Some(dir) = partition.dir().filter(|_| becomes_tiered) {
                    // From now on, a restart believes a saved start that is below the first segment.
                    drop(self.log_starts.save(&dir));
                }
                self.apply_effects(partition, effects);
                // The partition may now have to sync before it fetches more, or need another connection.
                self.fetchers.follow(partition, fanout);
                self.listener.on_changed(partition);
            }
        }
    }
}
