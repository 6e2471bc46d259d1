//! Opens the metadata log, and reads its committed records.
//!
//! The latest snapshot is committed. The log after it may end with records that never were, so the start reads only its
//! control records. The metadata records follow once the quorum says how far they are committed
//! ([`Quorum::committed_since`]).

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use metadata::{
    Delta, Image, MetadataRecord,
    config::{ResourceType, ServerConfig},
    image::{Loader, ReplayError},
    topic_name::CLUSTER_METADATA,
};
use parking_lot::Mutex;
use protocol::{
    records::RecordBatch,
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Now, Offset, Timestamp, TopicPartition, Uuid},
};
use raft::{
    Config, ControlState, ElectionState, Endpoint, Input, QUORUM_STATE_FILE, Raft, ReplicaKey, Snapshot, SnapshotId,
    Timers, VoterSet, format::BOOTSTRAP_FILE, snapshot::Retention,
};
use storage::{
    Checkpoint, DiskError, Log, LogConfig, LogDir, WalkError,
    disk::{Disk, read_file},
};

use super::{AppendFailed, Quorum, Replica, addresses::Fallback, configured::Configured, marks, messages::Here};
use crate::{
    notify::Notify,
    outbox::Outbox,
    published::{Committed, Mark, Published},
};

/// The largest snapshot that is read.
pub(super) const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

pub(super) const QUORUM_STATE_BYTES_MAX: u64 = 1 << 20;

/// The largest batch that is decompressed.
const DECOMPRESSED_MAX: usize = 64 << 20;

/// Why the metadata log cannot be used.
#[derive(Debug)]
pub enum LoadError {
    /// The log could not be opened.
    Log(storage::OpenError),
    /// Another file could not be used.
    Disk(DiskError),
    /// A file has invalid content.
    Content {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The log has an invalid record.
    Record {
        /// The offset of the record.
        offset: Offset,
        /// What is wrong with it.
        reason: String,
    },
    /// The latest snapshot cannot be read.
    DamagedSnapshot {
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The log cannot be read to its end.
    Damaged {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// Where and how.
        reason: String,
    },
    /// Nothing names the voters of the quorum.
    NoVoters {
        /// The log directory.
        dir: PathBuf,
    },
    /// This node is the only voter, but with the id of another directory.
    OtherDirectory {
        /// The log directory, whose `meta.properties` identifies this node.
        dir: PathBuf,
        /// The id of the directory, and the one that the metadata log names.
        directories: [Uuid; 2],
    },
    /// This node is the only voter and has had metadata, but its metadata log is empty.
    Gone {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// What shows that there were metadata.
        trace: PathBuf,
    },
    /// This node is the only voter, and its metadata log lacks committed records.
    Short {
        /// The directory of the metadata log.
        dir: PathBuf,
        /// Where the log ends.
        end: Offset,
        /// The file that says how far the log was committed.
        mark: PathBuf,
        /// What that file says.
        committed: Offset,
    },
    /// `controller.quorum.voters` names other nodes than at the last start.
    OtherVoters {
        /// The file that would confirm the change.
        file: PathBuf,
        /// The ids of the last start, and those of today.
        lists: [Vec<i32>; 2],
    },
    /// This node was formatted to found a cluster that other controllers have.
    ClusterExists,
    /// The log could not be written.
    Append(AppendFailed),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(error) => write!(f, "the metadata log cannot be opened: {error}"),
            Self::Disk(error) => error.fmt(f),
            Self::Content { path, reason } => write!(f, "{}: {reason}", path.display()),
            Self::Record { offset, reason } => write!(f, "the metadata log at offset {offset}: {reason}"),
            Self::DamagedSnapshot { path, reason } => write!(
                f,
                "the metadata snapshot {} is damaged or cut short: {reason}. Move that file away, and start this node \
                 again: an earlier snapshot and the log may have everything",
                path.display()
            ),
            Self::Damaged { dir, reason } => write!(
                f,
                "the metadata log cannot be read {reason}. If it is damaged or cut short, and other controllers have \
                 the metadata, move {} away on this node only, and start it again. Otherwise put that directory back \
                 from a backup",
                dir.display()
            ),
            Self::NoVoters { dir } => write!(
                f,
                "{}: there is no voter: format the directory with --standalone, or set controller.quorum.voters or \
                 controller.quorum.bootstrap.servers",
                dir.display()
            ),
            Self::OtherDirectory { dir, directories: [own, voter] } => write!(
                f,
                "{}: meta.properties says directory.id={own}, but the only voter of the metadata quorum is this node \
                 with the directory {voter}",
                dir.display()
            ),
            Self::Gone { dir, trace } => write!(
                f,
                "the metadata log {} is missing or empty, but {} shows that this node has had one. It knows no other \
                 controller, so it would forget all topics, users and ACLs. Put the metadata log back, correct \
                 metadata.log.dir, or name the other controllers. To begin a new cluster, format empty directories",
                dir.display(),
                trace.display()
            ),
            Self::Short { dir, end, mark, committed } => write!(
                f,
                "the metadata log {} ends at offset {end}, but it was committed up to {committed}: files are missing \
                 or cut short. This node knows no other controller, so it would forget the newer topics, users and \
                 ACLs. Put the files back. To give these changes up instead, delete {}",
                dir.display(),
                mark.display()
            ),
            Self::OtherVoters { file, lists: [before, now] } => write!(
                f,
                "controller.quorum.voters had the nodes {before:?} at the last start, and has {now:?} now. Nodes with \
                 different lists can elect two leaders, and lose records. Restore the list: `milena controller add` and \
                 `remove` change the voters safely. To change it anyway, stop all controllers, give all nodes the new \
                 list, and write \"{}\" into this file on each controller: {}",
                now.iter().map(i32::to_string).collect::<Vec<_>>().join(" "),
                file.display()
            ),
            Self::ClusterExists => f.write_str(
                "this node was formatted as the only voter of a new cluster, but one of its \
                 controller.quorum.bootstrap.servers has said that it has this cluster already. Empty its directories, \
                 format them with --no-initial-controllers, start it, and run `milena controller add` with its id. \
                 That needs a majority of the old disks; without one, see \"Lost disks\" in docs/clusters.md. If \
                 the old cluster is gone for good, delete __cluster_metadata-0/milena.refused",
            ),
            Self::Append(error) => write!(f, "the metadata log cannot be written: {error}"),
        }
    }
}

impl std::error::Error for LoadError {}

impl From<DiskError> for LoadError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// The result of [`load`].
#[derive(Debug)]
pub struct Loaded {
    pub quorum: Quorum,
    /// Where the latest snapshot ends, and its metadata.
    pub snapshot: (Mark, Image),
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
/// Nothing was written, except if a write failed.
pub fn load(
    dir: &LogDir,
    trace: impl FnOnce(bool) -> Option<PathBuf>,
    config: &ServerConfig,
    outbox: Arc<Outbox>,
    now: Now,
) -> Result<Loaded, LoadError> {
    let disk = Arc::clone(dir.disk());
    let path = dir.path().join(format!("{CLUSTER_METADATA}-0"));
    let node_id = BrokerId(config.node_id);
    let mut control = ControlState::new(static_voters(config));
    let snapshot = load_snapshot(&*disk, &path, |id, snapshot| {
        control.on_snapshot(id, snapshot).map_err(|error| error.to_string())
    })?;
    let snapshot_end = snapshot.0.end;
    let synced = dir.checkpoint(Checkpoint::RecoveryPoint, &partition()).unwrap_or(Offset::ZERO);
    let (mut log, warnings) = open_log(dir, config, snapshot_end, now).map_err(LoadError::Log)?;
    for warning in warnings {
        tracing::warn!(%warning, "opened the metadata log");
    }
    // The snapshot came from the leader, and this node stopped before it had truncated its own log.
    let damaged = |error: WalkError| match error {
        WalkError::Disk(error) => LoadError::Disk(error),
        WalkError::At { .. } => LoadError::Damaged { dir: path.clone(), reason: error.to_string() },
    };
    let is_outdated = log.end() < snapshot_end
        || epoch_at(&log, snapshot_end).map_err(damaged)?.is_some_and(|epoch| epoch < control.last_epoch());
    if log.start() > snapshot_end {
        let reason = format!("the log begins at offset {}, and no snapshot has what was before", log.start());
        return Err(damaged(WalkError::At { offset: snapshot_end, reason }));
    }
    if !is_outdated {
        let each = |batch: &RecordBatch<'_>| control.on_loaded(batch).map_err(|error| error.to_string());
        log.walk(log.start().max(snapshot_end), each).map_err(damaged)?;
    }
    let (end, committed) = (control.next_offset(), marks::read_committed(&*disk, &path));
    committed.inspect(|(end, epoch)| control.on_committed(*end, *epoch));
    // A power cut may take committed records too, but only those that this node had not synced, and so not confirmed.
    let committed = committed.map_or(Offset::ZERO, |(end, _)| end);
    let has_lost_records = committed > end && (synced > end || log.has_no_segment());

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
    let request_timeout_ms = timers.request_timeout_ms;
    let mut raft_config = Config {
        local: ReplicaKey::new(node_id, dir.meta().directory_id.unwrap_or_default()),
        endpoints: endpoints.collect(),
        bootstrap_servers: config.quorum_bootstrap_servers.len(),
        knows_others: knows_others(config),
        timers,
        seed: u64::from(config.node_id.unsigned_abs()),
        snapshot_bytes: config.quorum.max_record_bytes_between_snapshots.max(0) as u64,
        snapshot_interval_ms: config.quorum.max_snapshot_interval_ms.map_or(0, |ms| ms.max(0) as u64),
        is_recovering: false,
    };
    let election = load_election(&*disk, &path)?;
    let has_run = election.is_some() || end > snapshot_end;
    let (local, was_recovering) = (raft_config.local, marks::was_recovering(&*disk, &path, &mut control)?);
    let is_alone = control.voters().iter().all(|voter| voter.key.id == node_id)
        && (!control.voters().is_empty() || config.quorum_bootstrap_servers.is_empty());
    let bootstrap = load_bootstrap(&*disk, dir)?;
    if config.roles.controller
        && is_alone
        && end == Offset::ZERO
        && let Some(trace) = trace(bootstrap.iter().any(|record| matches!(record, MetadataRecord::Topic(_))))
    {
        return Err(LoadError::Gone { dir: path, trace });
    }
    if is_alone && end == Offset::ZERO && marks::is_refused(&*disk, &path) {
        return Err(LoadError::ClusterExists);
    }
    // The only voter commits nothing that it has not synced.
    if config.roles.controller && is_alone && committed > end {
        return Err(LoadError::Short { mark: path.join(marks::COMMITTED_FILE), dir: path, end, committed });
    }
    if control.voters().is_empty() && config.quorum_bootstrap_servers.is_empty() {
        return Err(LoadError::NoVoters { dir: dir.path().to_owned() });
    }
    if let [voter] = &control.voters().iter().collect::<Vec<_>>()[..]
        && config.roles.controller
        && voter.key.id == node_id
        && !control.voters().is_voter(local)
    {
        // This node would wait for itself forever.
        let directories = [local, voter.key].map(|key| key.directory_id_or_zero());
        return Err(LoadError::OtherDirectory { dir: dir.path().to_owned(), directories });
    }
    storage::log_dir::make_dirs(&*disk, &path)?;
    let ids = |voters: &VoterSet| voters.iter().map(|voter| voter.key.id.0).collect::<Vec<_>>();
    let (configured, named) = (ids(&static_voters(config)), ids(control.voters()));
    let list = (control.kraft_version() == 0).then(|| Configured::check(&*disk, &path, config)).transpose()?;
    let has_changed = list.as_ref().is_some_and(Configured::has_changed);
    let has_forgotten = was_recovering || has_changed || has_lost_records;
    raft_config.is_recovering = raft_config.must_recover(&control, election.as_ref(), has_forgotten);
    if raft_config.is_recovering {
        // Also if the file is there: the last start may have ended before it was synced.
        let begin = || marks::begin_recovery(&*disk, &path, &control, now.wall);
        match begin() {
            Err(error) if error.is_full() => {
                log.release_reserve();
                begin()
            }
            begun => begun,
        }?;
        let reason = match (has_changed, has_lost_records) {
            (true, _) => "has a new list of voters",
            (false, true) => "has lost records of its metadata log",
            (false, false) => "began with an empty disk",
        };
        tracing::info!("this controller {reason}, and counts once it has heard from all other voters");
    } else if was_recovering {
        marks::end_recovery(&*disk, &path)?;
    }
    // Only now: afterwards, nothing shows that records were lost.
    if is_outdated {
        log.truncate_fully(snapshot_end, now.wall)
            .map_err(|error| LoadError::Append(AppendFailed::Broken(error.to_string())))?;
    }
    list.inspect(|list| list.write(&*disk, control.voters()));
    if !configured.is_empty() && configured != named && !raft_config.is_recovering {
        tracing::warn!(
            ?configured,
            ?named,
            "the metadata log names other voters than controller.quorum.voters, which would count again after the loss of \
             this disk: replace it by controller.quorum.bootstrap.servers"
        );
    }
    let mut effects = Vec::new();
    let raft = Raft::start(raft_config, control, election, now, &mut effects);
    remove_leftovers(&*disk, &path)?;
    let retention = Retention { bytes: config.quorum.max_retention_bytes, ms: config.quorum.max_retention_ms };
    let here =
        Here { cluster_id: dir.meta().cluster_id.clone(), node_id, listener: config.controller_listener_name.clone() };
    let replica = Replica {
        raft,
        log,
        high_watermark: Offset::ZERO,
        committed_file: None,
        snapshot_wanted: false,
        asking: SortedMap::new(),
        news: Vec::new(),
        changing: None,
        lags_for_room: false,
        gives_way: false,
        commits: super::Commits::default(),
        electing_since: None,
    };
    let quorum = Quorum {
        replica: Mutex::new(replica),
        exchange: Mutex::default(),
        election_times: <_>::default(),
        outbox,
        greeted: Mutex::default(),
        fallback: Fallback::new(static_voters(config)),
        here,
        request_timeout_ms,
        work: Arc::default(),
        snapshots: Notify::default(),
        trouble: Mutex::default(),
        disk,
        dir: path,
        retention,
    };
    {
        let mut exchange = quorum.exchange.lock();
        exchange.has_spare = quorum.hold_spare();
        quorum.follow_effects(&mut exchange, effects, now);
        // After a clean stop there is nothing to sync, so nothing else informs raft of what is durable.
        let durable = quorum.replica.lock().log.durable();
        quorum.step(&mut exchange, Input::Synced { next: durable }, now);
    }
    Ok(Loaded { has_run, quorum, snapshot, bootstrap })
}

/// Whether a bootstrap server may be another node. A single node names itself, often as `localhost`.
fn knows_others(config: &ServerConfig) -> bool {
    let [only] = &config.quorum_bootstrap_servers[..] else { return !config.quorum_bootstrap_servers.is_empty() };
    let is_here = |ip: core::net::IpAddr| ip.is_loopback() || ip.is_unspecified();
    let is_loopback = only.host == "localhost" || only.host.parse().is_ok_and(is_here);
    let mut own = config.advertised_controller_listeners.iter();
    !is_loopback && !own.any(|own| own.host.eq_ignore_ascii_case(&only.host) && own.port == only.port)
}

fn static_voters(config: &ServerConfig) -> VoterSet {
    let text = config.quorum_voters.iter().map(|voter| format!("{}@{}", voter.id, voter.address));
    VoterSet::from_static(&text.collect::<Vec<_>>().join(","), &config.controller_listener_name).unwrap_or_default()
}

fn partition() -> TopicPartition {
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

/// The epoch of the record at `offset`, if there is one. Read from the record, because the file of epochs may be older.
fn epoch_at(log: &Log, offset: Offset) -> Result<Option<LeaderEpoch>, WalkError> {
    let mut epoch = None;
    let read = |at, bytes| Ok::<_, storage::ReadError>(log.read(at, bytes, log.end(), true)?.map(|found| found.range));
    storage::walk(log.start().max(offset), log.end().min(offset.plus(1)), read, |batch| {
        epoch.get_or_insert(batch.header().partition_leader_epoch);
        Ok(())
    })?;
    Ok(epoch)
}

fn load_election(disk: &dyn Disk, dir: &Path) -> Result<Option<ElectionState>, LoadError> {
    let path = dir.join(QUORUM_STATE_FILE);
    let bytes = match read_file(disk, &path, QUORUM_STATE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.is_missing() => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let text = String::from_utf8_lossy(&bytes);
    match ElectionState::parse(&text) {
        Ok(election) => Ok(Some(election)),
        Err(error) => Err(LoadError::Content { path, reason: error.to_string() }),
    }
}

/// Removes the remains of snapshots that were never finished.
fn remove_leftovers(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    for entry in disk.list(dir)?.iter().filter(|entry| raft::snapshot::is_leftover(&entry.name)) {
        disk.unlink(&dir.join(&entry.name))?;
    }
    Ok(())
}

/// Reads the latest snapshot, if there is one, and passes it to `each`.
pub(super) fn load_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    each: impl FnOnce(SnapshotId, &Snapshot<'_>) -> Result<(), String>,
) -> Result<(Mark, Image), LoadError> {
    let entries = match disk.list(dir) {
        Ok(entries) => entries,
        Err(error) if error.is_missing() => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let latest = entries.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name)).max();
    let Some(id) = latest else { return Ok(Default::default()) };
    let path = dir.join(id.file_name());
    let bytes = read_file(disk, &path, SNAPSHOT_BYTES_MAX)?;
    let wrong = |reason: String| LoadError::Content { path: path.clone(), reason };
    let damaged = |reason| LoadError::DamagedSnapshot { path: path.clone(), reason };
    let snapshot = Snapshot::read(&bytes).map_err(|error| damaged(error.to_string()))?;
    each(id, &snapshot).map_err(wrong)?;
    let mut image = Image::default();
    for value in snapshot.records() {
        let record = MetadataRecord::decode(value).map_err(|error| wrong(error.to_string()))?;
        image.replay(record, &mut Delta::default()).map_err(|error| wrong(error.to_string()))?;
    }
    Ok((Mark { end: id.end_offset, appended_at: snapshot.last_contained_log_timestamp, epoch: id.epoch }, image))
}

fn load_bootstrap(disk: &dyn Disk, dir: &LogDir) -> Result<Vec<MetadataRecord>, LoadError> {
    let path = dir.path().join(BOOTSTRAP_FILE);
    let bytes = match read_file(disk, &path, SNAPSHOT_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.is_missing() => return Ok(Vec::new()),
        Err(error) => return Err(error.into()),
    };
    let wrong = |reason: String| LoadError::Content { path: path.clone(), reason };
    let snapshot = Snapshot::read(&bytes).map_err(|error| wrong(error.to_string()))?;
    let records = snapshot.records().map(MetadataRecord::decode);
    records.collect::<Result<_, _>>().map_err(|error| wrong(error.to_string()))
}

impl From<WalkError> for LoadError {
    fn from(error: WalkError) -> Self {
        match error {
            WalkError::Disk(error) => Self::Disk(error),
            WalkError::At { offset, reason } => Self::Record { offset, reason },
        }
    }
}

impl Quorum {
    /// What is committed but not published yet, for a node whose controller is not active. `None` if there is nothing
    /// new.
    ///
    /// # Errors
    /// The log cannot be read, or has an invalid record.
    pub(crate) fn committed_since(
        &self,
        published: &Published,
        high_watermark: Offset,
    ) -> Result<Option<Committed>, LoadError> {
        let (mark, image) = published.latest();
        if high_watermark <= mark.end {
            return Ok(None);
        }
        let log_start = self.replica.lock().log.start();
        let (mut mark, mut image, mut delta) = (mark, (*image).clone(), Delta::default());
        if log_start > mark.end {
            let _waiting = storage::disk::wait_in_shortage();
            let old = std::mem::take(&mut image);
            (mark, image) = load_snapshot(&*self.disk, &self.dir, |_, _| Ok(()))?;
            delta = Delta::between(&old, &image);
            published.note_brokers(&image, Timestamp::NONE, mark);
        }
        let (mut loader, covered) = (Loader::resume(image), mark.end);
        self.replay(covered, high_watermark, |batch| {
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
            mark = Mark { end: header.next_offset(), appended_at: header.max_timestamp, epoch };
            match is_about_brokers {
                true => published.note_brokers(loader.image(), mark.appended_at, mark),
                false => published.note_time(mark),
            }
            Ok(())
        })?;
        // The next call reads the open transaction again from its beginning.
        mark.end = loader.transaction_began_at().unwrap_or(mark.end);
        Ok(Some(Committed { mark, image: loader.image().clone(), delta }))
    }

    /// The image of a snapshot that ends at `from`, with the configs of brokers and the users in the log behind it,
    /// whether they are committed or not.
    ///
    /// # Errors
    /// The log cannot be read.
    pub(crate) fn with_logged_access(&self, mut image: Image, from: Offset) -> Result<Image, LoadError> {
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

    /// Calls `each` with the batches of the log from one offset to another.
    ///
    /// # Errors
    /// The log cannot be read, or `each` returned an error.
    pub fn replay(
        &self,
        from: Offset,
        end: Offset,
        each: impl FnMut(&RecordBatch<'_>) -> Result<(), String>,
    ) -> Result<(), LoadError> {
        let _waiting = storage::disk::wait_in_shortage();
        let read = |at, bytes| {
            let found = self.replica.lock().log.read(at, bytes, end, true)?;
            Ok::<_, storage::ReadError>(found.map(|found| found.range))
        };
        Ok(storage::walk(from, end, read, each)?)
    }
}

/// Calls `replay` with the metadata records of a batch, from offset `covered` on.
pub(crate) fn replay_batch(
    replay: &mut dyn FnMut(Offset, MetadataRecord) -> Result<(), ReplayError>,
    batch: &RecordBatch<'_>,
    covered: Offset,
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
        let value = record.value.ok_or("a record without a value")?;
        let decoded = MetadataRecord::decode(value).map_err(|error| error.to_string())?;
        replay(record.offset, decoded).map_err(|error| error.to_string())?;
    }
    Ok(())
}
