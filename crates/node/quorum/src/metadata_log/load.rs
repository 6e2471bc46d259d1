//! Opens the metadata log, and reads its committed records.
//!
//! The latest snapshot is committed. The log after it may end with records that never were, so the start reads only its
//! control records. The metadata records follow once the quorum says how far they are committed
//! ([`Quorum::committed_since`]).

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use metadata::{
    Delta, Image, MetadataRecord,
    config::{ResourceType, ServerConfig},
    controller::features,
    image::{Loader, ReplayError},
    topic_name::CLUSTER_METADATA,
};
use parking_lot::Mutex;
use protocol::{
    records::{RecordBatch, next_batch},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Now, Offset, Timestamp, TopicPartition},
};
use raft::{
    Config, Endpoint, Input, Loss, QUORUM_STATE_FILE, Raft, ReplicaKey, Snapshot, SnapshotId, Timers, VoterSet,
    snapshot::Retention,
    start::{RecoveryReason, StartError, StartMode, Stored, SyncMark, decide_start},
};
use server_common::{CommittedMetadata, DiskLock, MetadataCache, MetadataPosition, Notify, Outbox};
use storage::{
    Checkpoint, DiskError, Log, LogConfig, LogDir,
    disk::{Disk, replace_file, salvage_file},
    files,
};

use super::{
    AppendFailed, LoadError, Quorum, Replica, addresses::Fallback, checks::Checked, inspection::Inspection, marks,
    messages::LocalReplica, outline, sync_mark::SyncMarkFile,
};

const LOG_TARGET: &str = "milena_broker::quorum::load";

/// The largest snapshot that is read.
pub(super) const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

pub(super) const QUORUM_STATE_BYTES_MAX: u64 = 1 << 20;

/// How much of the log is read at a time.
const READ_BYTES: u32 = 1 << 20;

/// The largest batch that is decompressed.
const DECOMPRESSED_MAX: usize = 64 << 20;

/// The result of [`load_quorum`].
#[derive(Debug)]
pub struct LoadedQuorum {
    pub quorum: Quorum,
    /// Where the latest snapshot ends, and its metadata.
    pub snapshot: (MetadataPosition, Image),
    /// The records that the formatter left for the first controller of the cluster.
    pub bootstrap: Vec<MetadataRecord>,
    /// Whether a node has run on this directory before.
    pub has_run: bool,
}

/// Opens the metadata log of `dir`, and lets this node take part in the quorum. A sole voter is elected at once.
///
/// # Arguments
/// - `trace`: finds a file that shows that this node has had metadata, given whether the formatter has restored topics.
///
/// # Errors
/// The log is unchanged, except if a write failed.
pub fn load_quorum(
    dir: &LogDir,
    trace: impl FnOnce(bool) -> Option<PathBuf>,
    config: &ServerConfig,
    outbox: Arc<Outbox>,
    now: Now,
) -> Result<LoadedQuorum, LoadError> {
    let disk = Arc::clone(dir.disk());
    let mut raft_config = raft_config(dir, config);
    let (node_id, request_timeout_ms) = (raft_config.local.id, raft_config.timers.request_timeout_ms);
    let found = Inspection::read(dir, trace, config)?;
    let mut sync_mark = SyncMarkFile::new(found.dir.clone(), config.roles.controller);
    let mode = match decide_start(&found.state, &found.control, &raft_config) {
        Ok(mode) => mode,
        Err(error) => {
            if matches!(error, StartError::LostRecords { .. }) && found.state.synced == Stored::Absent {
                // Without a mark, the next start could not tell that an operator has deleted `milena.committed`.
                let end = (LeaderEpoch(0), Offset::ZERO);
                sync_mark.write(&*disk, SyncMark { end, has_other_voters: false, is_closed: true })?;
            }
            return Err(found.explain(error, dir));
        }
    };
    log_start(&found, mode);
    storage::log_dir::make_dirs(&*disk, &found.dir)?;
    // First, because nothing shows a loss once the log is truncated.
    if mode.recovery.is_some() {
        let is_new = found.control.next_offset() == Offset::ZERO && mode.repair_until.is_none();
        dir.with_reserve(|| marks::begin_recovery(&*disk, &found.dir, is_new.then_some(&found.control), now.wall))?;
    } else {
        marks::remove(&*disk, &found.dir, files::RECOVERING)?;
    }
    if let Some(end) = mode.repair_until {
        sync_mark.write(&*disk, SyncMark { end, has_other_voters: true, is_closed: false })?;
    }
    let log = open_intact_log(dir, &found, mode, config, now)?;

    let Inspection { dir: path, state, control, snapshot, salvage, configured, bootstrap, .. } = found;
    configured.inspect(|list| list.write(&*disk, control.voters()));
    raft_config.is_recovering = mode.recovery.is_some();
    raft_config.loss = mode.repair_until.map(|until| Loss { until, committed: state.committed.valid(), salvage });
    let (election, end) = (state.election.valid(), control.next_offset());
    let has_run = state.election != Stored::Absent || end > snapshot.0.end;
    let ids = |voters: &VoterSet| voters.iter().map(|voter| voter.key.id.0).collect::<Vec<_>>();
    let (configured, named) = (ids(&static_voters(config)), ids(control.voters()));
    if !configured.is_empty() && configured != named && !raft_config.is_recovering {
        tracing::warn!(
            target: LOG_TARGET,
            ?configured,
            ?named,
            "the voters in the metadata log differ from controller.quorum.voters, which would apply again if this \
             disk were lost: replace it with controller.quorum.bootstrap.servers"
        );
    }
    let election_file = marks::read_optional(&*disk, &path.join(QUORUM_STATE_FILE), QUORUM_STATE_BYTES_MAX)?;
    let election_file = election_file.filter(|_| election.is_some());
    let mut effects = Vec::new();
    let raft = Raft::start(raft_config, control, mode.election, now, &mut effects);
    remove_leftovers(&*disk, &path)?;
    let retention = Retention { bytes: config.quorum.max_retention_bytes, ms: config.quorum.max_retention_ms };
    let here = LocalReplica {
        cluster_id: dir.meta().cluster_id.clone(),
        node_id,
        listener: config.controller_listener_name.clone(),
    };
    let replica = Replica {
        raft,
        log,
        high_watermark: Offset::ZERO,
        marked: Offset::ZERO,
        committed_file: None,
        snapshot_wanted: false,
        snapshot_retry_at: None,
        corruption: None,
        is_rewrite_due: false,
        asking: SortedMap::new(),
        events: Vec::new(),
        changing: None,
        lags_for_room: false,
        gives_way: false,
        commits: super::Commits::default(),
        electing_since: None,
    };
    let quorum = Quorum {
        scrub_cursor: Mutex::default(),
        overview: Mutex::new(replica.overview(None)),
        replica: DiskLock::new(replica),
        exchange: Mutex::default(),
        election_times: <_>::default(),
        outbox,
        greeted: Mutex::default(),
        fallback: Fallback::new(static_voters(config)),
        here,
        request_timeout_ms,
        work: Arc::default(),
        checked: Mutex::new(Checked::new(end)),
        snapshots: Notify::default(),
        trouble: Mutex::default(),
        disk,
        dir: path,
        retention,
    };
    {
        let mut exchange = quorum.exchange.lock();
        exchange.sync_mark = sync_mark;
        exchange.election = election_file;
        quorum.mark_synced(&mut exchange, end).map_err(LoadError::Append)?;
        exchange.has_spare = quorum.hold_spare();
        quorum.follow_effects(&mut exchange, effects, now);
        quorum.step(&mut exchange, Input::Synced { next: end }, now);
    }
    Ok(LoadedQuorum { has_run, quorum, snapshot, bootstrap })
}

fn raft_config(dir: &LogDir, config: &ServerConfig) -> Config {
    let endpoints = config.advertised_controller_listeners.iter().map(|listener| Endpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
    });
    let timers = Timers {
        election_timeout_ms: config.quorum.election_timeout_ms,
        fetch_timeout_ms: config.quorum.fetch_timeout_ms,
        election_backoff_max_ms: config.quorum.election_backoff_max_ms,
        request_timeout_ms: config.quorum.request_timeout_ms,
        retry_backoff_ms: config.quorum.retry_backoff_ms,
    };
    Config {
        local: ReplicaKey::new(BrokerId(config.node_id), dir.meta().directory_id.unwrap_or_default()),
        endpoints: endpoints.collect(),
        bootstrap_servers: config.quorum_bootstrap_servers.len(),
        knows_others: knows_others(config),
        timers,
        seed: u64::from(config.node_id.unsigned_abs()),
        snapshot_bytes: config.quorum.max_record_bytes_between_snapshots.max(0) as u64,
        snapshot_interval_ms: config.quorum.max_snapshot_interval_ms.map_or(0, |ms| ms.max(0) as u64),
        is_recovering: false,
        loss: None,
    }
}

fn log_start(found: &Inspection, mode: StartMode) {
    let end = found.control.next_offset();
    for (file, reason) in &found.corrupt_snapshots {
        protocol::mark!("quorum.ignores-corrupt-snapshot");
        tracing::error!(target: LOG_TARGET, file = %file.display(), reason, "ignoring a corrupt metadata snapshot");
    }
    if let Some((file, position)) = found.tail.locate(found.intact.0) {
        protocol::mark!("quorum.finds-invalid-batch");
        tracing::warn!(
            target: LOG_TARGET, file = %file.display(), position,
            "the metadata log has an incomplete or invalid batch"
        );
    }
    if let Some((_, synced)) = mode.repair_until {
        protocol::mark!("quorum.finds-lost-records");
        tracing::error!(
            target: LOG_TARGET,
            %end,
            %synced,
            "synced records of the metadata log are corrupt or missing; fetching them from the controllers. Check this \
             disk"
        );
    } else if mode.discards && found.has_salvage() {
        let file = found.dir.join(files::DISCARDED);
        tracing::warn!(
            target: LOG_TARGET, %end, saved_in = %file.display(),
            "discarding the end of the metadata log, which may have been committed"
        );
    }
    if found.state.election == Stored::Corrupt && mode.recovery.is_none() {
        let file = found.dir.join(QUORUM_STATE_FILE);
        tracing::error!(target: LOG_TARGET, file = %file.display(), "replacing a corrupt file. Check this disk");
    }
    if mode.cannot_accept_loss {
        tracing::error!(
            target: LOG_TARGET,
            "milena.committed was deleted, but this node cannot accept the loss: the lost records list the other \
             voters, so it would form a second quorum. See docs/guides/data-recovery.md#corrupt-metadata"
        );
    }
    if let Some(reason) = mode.recovery {
        let reason = match reason {
            RecoveryReason::NewVoters => "has a new list of voters",
            RecoveryReason::LostRecords => "lost records from its metadata log",
            RecoveryReason::CorruptElection => "has a corrupt quorum-state file",
            RecoveryReason::EmptyDisk => "started with an empty disk",
            RecoveryReason::Unfinished => "is still recovering",
        };
        protocol::mark!("quorum.withholds-vote");
        tracing::info!(
            target: LOG_TARGET,
            "this controller {reason}, so it cannot vote until all other voters have responded"
        );
    }
}

/// Sets aside whatever is corrupt, and opens and syncs the rest of the log.
fn open_intact_log(
    dir: &LogDir,
    found: &Inspection,
    mode: StartMode,
    config: &ServerConfig,
    now: Now,
) -> Result<Log, LoadError> {
    let disk = &**dir.disk();
    let broken = |error: &dyn std::fmt::Display| LoadError::Append(AppendFailed::broken(error));
    let save = |name: &str| dir.with_reserve(|| replace_file(disk, &found.dir.join(name), found.salvage.bytes()));
    if found.state.has_invalid_tail && (mode.repair_until.is_some() || !found.reattached.is_empty()) {
        save(files::SALVAGE)?;
    }
    if mode.discards && found.has_salvage() {
        // An interrupted start has saved these bytes, together with the later segments that it then deleted.
        let saved = marks::read_optional(disk, &found.dir.join(files::DISCARDED), u64::MAX)?;
        if !saved.is_some_and(|saved| saved.starts_with(found.salvage.bytes())) {
            save(files::DISCARDED)?;
        }
    }
    for (path, _) in found.corrupt_snapshots.iter().rev() {
        disk.rename(path, &found.dir.join(files::CORRUPT_SNAPSHOT))?;
    }
    let ((len, end), snapshot_end) = (found.intact, found.snapshot.0.end);
    dir.truncate_raw_tail(&partition(), &found.tail, len, end)?;
    let (mut log, warnings) = open_log(dir, config, snapshot_end, now).map_err(LoadError::Log)?;
    for warning in warnings {
        tracing::warn!(target: LOG_TARGET, %warning, "opened the metadata log");
    }
    // Also if the snapshot came from the leader, and this node stopped before it had truncated its own log.
    if end == snapshot_end && (log.end() != end || found.state.has_invalid_tail) {
        log.truncate_fully(end, now.wall).map_err(|error| broken(&error))?;
    }
    if log.end() != end {
        let reason = format!("the names of its segments do not match their records, which end at offset {end}");
        return Err(LoadError::Record { offset: log.end(), reason });
    }
    if !found.reattached.is_empty() {
        log.append_as_follower(&found.reattached, now.wall).map_err(|error| broken(&error))?;
    }
    // Another program may have acknowledged any of these records, so the first mark has to cover them all.
    log.sync_only_records().map_err(|error| broken(&error))?;
    if mode.repair_until.is_none() {
        marks::remove(disk, &found.dir, files::SALVAGE)?;
    }
    Ok(log)
}

/// Whether a bootstrap server may be another node. A single node names itself, often as `localhost`.
fn knows_others(config: &ServerConfig) -> bool {
    let [only] = &config.quorum_bootstrap_servers[..] else { return !config.quorum_bootstrap_servers.is_empty() };
    let is_here = |ip: core::net::IpAddr| ip.is_loopback() || ip.is_unspecified();
    let is_loopback = only.host == "localhost" || only.host.parse().is_ok_and(is_here);
    let mut own = config.advertised_controller_listeners.iter();
    !is_loopback && !own.any(|own| own.host.eq_ignore_ascii_case(&only.host) && own.port == only.port)
}

pub(super) fn static_voters(config: &ServerConfig) -> VoterSet {
    let text = config.quorum_voters.iter().map(|voter| format!("{}@{}", voter.id, voter.address));
    VoterSet::from_static(&text.collect::<Vec<_>>().join(","), &config.controller_listener_name).unwrap_or_default()
}

pub(super) fn partition() -> TopicPartition {
    TopicPartition::new(CLUSTER_METADATA, 0)
}

fn open_log(
    dir: &LogDir,
    config: &ServerConfig,
    snapshot_end: Offset,
    now: Now,
) -> Result<(Log, Vec<storage::OpenWarning>), storage::OpenError> {
    // The checkpoint is outside the log's directory. Records that come from a backup must not count as deleted.
    if dir.checkpoint(Checkpoint::LogStart, &partition()).is_some_and(|start| start > snapshot_end) {
        dir.set_checkpoint(Checkpoint::LogStart, &partition(), snapshot_end);
    }
    let log_config = LogConfig {
        segment_bytes: config.quorum.log_segment_bytes,
        segment_ms: config.quorum.log_segment_ms,
        // Segments are removed with the snapshots that cover them, never by age or size alone.
        delete_old_segments: false,
        // The controller has decided before the log is written, so the log must not refuse the records.
        headroom: true,
        ..LogConfig::default()
    };
    dir.open_log(&partition(), Quorum::TOPIC_ID, log_config, now.wall)
}

/// Removes the remains of snapshots that were never finished.
fn remove_leftovers(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    for entry in disk.list(dir)?.iter().filter(|entry| raft::snapshot::is_leftover(&entry.name)) {
        disk.unlink(&dir.join(&entry.name))?;
    }
    Ok(())
}

/// The snapshots in `dir`, oldest first.
pub(super) fn list_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotId>, DiskError> {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.is_missing() => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut ids = entries.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name)).collect::<Vec<_>>();
    ids.sort_unstable();
    Ok(ids)
}

/// Reads the latest snapshot, if there is one.
pub(super) fn load_snapshot(disk: &dyn Disk, dir: &Path) -> Result<(MetadataPosition, Image), LoadError> {
    let Some(id) = list_snapshots(disk, dir)?.pop() else { return Ok(Default::default()) };
    read_snapshot(disk, dir, id, |_| Ok(()))
}

/// Reads a snapshot, and passes it to `each`.
pub(super) fn read_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    id: SnapshotId,
    each: impl FnOnce(&Snapshot<'_>) -> Result<(), String>,
) -> Result<(MetadataPosition, Image), LoadError> {
    let path = dir.join(id.file_name());
    let bytes = salvage_file(disk, &path, SNAPSHOT_BYTES_MAX)?;
    let wrong = |reason: String| LoadError::Content { path: path.clone(), reason };
    let damaged = |reason| LoadError::DamagedSnapshot { path: path.clone(), reason };
    let snapshot = Snapshot::read(&bytes).map_err(|error| damaged(error.to_string()))?;
    each(&snapshot).map_err(wrong)?;
    let mut image = Image::default();
    let replayed = snapshot.records().try_for_each(|value| {
        let record = MetadataRecord::decode(value).map_err(|error| wrong(error.to_string()))?;
        image.replay(record, &mut Delta::default()).map_err(|error| wrong(error.to_string()))
    });
    // The formatter's levels count only if this node founds the cluster.
    if id != SnapshotId::BOOTSTRAP {
        outline::check_known(&image.features)?;
    }
    replayed?;
    Ok((
        MetadataPosition { end: id.end_offset, appended_at: snapshot.last_contained_log_timestamp, epoch: id.epoch },
        image,
    ))
}

impl Quorum {
    /// What is committed but not published yet, for a node whose controller is not active. `None` if there is nothing
    /// new.
    ///
    /// # Errors
    /// The log cannot be read, or has an invalid record or an unsupported feature level.
    pub(crate) fn committed_since(
        &self,
        metadata_cache: &MetadataCache,
        high_watermark: Offset,
        unstable_features: bool,
    ) -> Result<Option<CommittedMetadata>, LoadError> {
        let (mark, image) = metadata_cache.latest();
        if high_watermark <= mark.end {
            return Ok(None);
        }
        let log_start = self.replica.lock().log.start();
        let (mut mark, mut image, mut delta) = (mark, (*image).clone(), Delta::default());
        if log_start > mark.end {
            let _waiting = storage::disk::wait_in_shortage();
            let old = std::mem::take(&mut image);
            (mark, image) = load_snapshot(&*self.disk, &self.dir)?;
            delta = Delta::between(&old, &image);
            image.name_changes = old.name_changes.after_gap();
            metadata_cache.note_brokers(&image, Timestamp::NONE, mark);
        }
        let (mut loader, covered) = (Loader::resume(image), mark.end);
        let replayed = self.replay(covered, high_watermark, |batch| {
            let mut is_about_brokers = false;
            let mut replay = |offset, record: MetadataRecord| {
                is_about_brokers |= matches!(
                    record,
                    MetadataRecord::RegisterBroker(_)
                        | MetadataRecord::UnregisterBroker(_)
                        | MetadataRecord::FenceBroker(_)
                        | MetadataRecord::UnfenceBroker(_)
                        | MetadataRecord::BrokerRegistrationChange(_)
                );
                loader.replay(offset, record, &mut delta)
            };
            replay_batch(&mut replay, batch, covered)?;
            let header = batch.header();
            let epoch = header.partition_leader_epoch;
            mark = MetadataPosition { end: header.next_offset(), appended_at: header.max_timestamp, epoch };
            match is_about_brokers {
                true => metadata_cache.note_brokers(loader.image(), mark.appended_at, mark),
                false => metadata_cache.note_time(mark),
            }
            Ok(())
        });
        if delta.features_changed {
            features::check(&loader.image().features, unstable_features).map_err(LoadError::Level)?;
        }
        replayed?;
        // The next call reads the open transaction again from its beginning.
        mark.end = loader.transaction_began_at().unwrap_or(mark.end);
        Ok(Some(CommittedMetadata { mark, image: loader.image().clone(), delta }))
    }

    /// The image of a snapshot that ends at `from`, with the configs of brokers and the users in the log behind it,
    /// whether they are committed or not.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn with_logged_access(&self, mut image: Image, from: Offset) -> Result<Image, LoadError> {
        let mut replay = |_, record: MetadataRecord| match &record {
            MetadataRecord::Config(config) if config.resource_type != ResourceType::Broker.code() => Ok(()),
            MetadataRecord::Config(_)
            | MetadataRecord::UserScramCredential(_)
            | MetadataRecord::RemoveUserScramCredential(_) => image.replay(record, &mut Delta::default()),
            _ => Ok(()),
        };
        let status = self.status();
        self.replay(status.log_start.max(from), status.log_end, |batch| {
            // An invalid record stops the node only once it is committed.
            _ = replay_batch(&mut replay, batch, from);
            Ok(())
        })?;
        Ok(image)
    }

    /// Calls `each` with the batches of the log from one offset to another. Unpublished ones come from memory.
    ///
    /// # Errors
    /// The log cannot be read, or `each` returned an error.
    pub fn replay(
        &self,
        from: Offset,
        end: Offset,
        mut each: impl FnMut(&RecordBatch<'_>) -> Result<(), String>,
    ) -> Result<(), LoadError> {
        let mut visit = |mut bytes: &[u8]| {
            while let Ok(Some((batch, rest))) = next_batch(bytes) {
                each(&batch).map_err(|reason| LoadError::Record { offset: batch.base_offset, reason })?;
                bytes = rest;
            }
            Ok(())
        };
        let unapplied = self.replica.lock().raft.unapplied(from..end);
        if let Some(batches) = unapplied {
            return batches.iter().try_for_each(|bytes| visit(bytes));
        }
        let _waiting = storage::disk::wait_in_shortage();
        let mut offset = from;
        while offset < end {
            let failed = |reason| LoadError::Record { offset, reason };
            let batches = {
                let replica = &mut *self.replica.lock();
                let offsets = offset..end.min(replica.log.end());
                self.read_log(replica, offsets, READ_BYTES).map_err(|error| failed(error.to_string()))?
            };
            let batches = batches.ok_or_else(|| failed(format!("no records found before the end offset {end}")))?;
            visit(&batches.bytes)?;
            offset = batches.next;
        }
        Ok(())
    }
}

/// Calls `replay` with the metadata records of a batch, from offset `covered` on.
pub fn replay_batch(
    replay: &mut dyn FnMut(Offset, MetadataRecord) -> Result<(), ReplayError>,
    batch: &RecordBatch<'_>,
    covered: Offset,
) -> Result<(), String> {
    each_value(batch, covered, |offset, value| {
        let record = MetadataRecord::decode(value).map_err(|error| error.to_string())?;
        replay(offset, record).map_err(|error| error.to_string())
    })
}

/// Calls `each` with the values of a batch's metadata records, from offset `covered` on.
pub(super) fn each_value(
    batch: &RecordBatch<'_>,
    covered: Offset,
    mut each: impl FnMut(Offset, &[u8]) -> Result<(), String>,
) -> Result<(), String> {
    if batch.header().attributes.is_control() {
        return Ok(());
    }
    let body = batch.decompress(DECOMPRESSED_MAX).map_err(|error| error.to_string())?;
    for record in batch.records(&body) {
        let record = record.map_err(|error| error.to_string())?;
        if record.offset < covered {
            continue;
        }
        each(record.offset, record.value.ok_or("a record without a value")?)?;
    }
    Ok(())
}
