//! Reads everything that [`raft::start::decide_start`] needs, and writes nothing.

use std::path::{Path, PathBuf};

use metadata::{Image, MetadataRecord, config::ServerConfig};
use protocol::{
    records::next_batch,
    types::{Offset, Uuid},
};
use raft::{
    ControlState, ElectionState, QUORUM_STATE_FILE, QuorumStateError, Salvage, Snapshot, SnapshotId,
    format::BOOTSTRAP_FILE,
    salvage::intact_len,
    start::{DurableState, StartError, StaticVoters, Stored},
};
use server_common::MetadataPosition;
use storage::{Checkpoint, LogDir, disk::Disk, files, log_dir::RawTail};

use super::{
    LoadError,
    load::{
        QUORUM_STATE_BYTES_MAX, SNAPSHOT_BYTES_MAX, list_snapshots, partition, read_snapshot, replay_batch,
        static_voters,
    },
    marks::{self, read_optional},
    outline::Outline,
    static_voters::Configured,
    sync_mark,
};

const LOG_TARGET: &str = "milena_broker::quorum::inspection";

/// The content of the metadata log's directory.
pub(super) struct Inspection {
    pub(super) dir: PathBuf,
    pub(super) state: DurableState,
    /// Has processed `snapshot`, the intact part of `tail`, and `reattached`.
    pub(super) control: ControlState,
    /// The latest intact snapshot.
    pub(super) snapshot: (MetadataPosition, Image),
    /// The later ones, newest first, and what is wrong with each.
    pub(super) corrupt_snapshots: Vec<(PathBuf, String)>,
    pub(super) tail: RawTail,
    /// The length of the intact part of `tail`, and the offset at which it ends.
    pub(super) intact: (usize, Offset),
    /// The rest of `tail`, after whatever an earlier start has saved.
    pub(super) salvage: Salvage,
    /// Salvaged batches that continue the log, typically because the snapshot covers the corrupt ones.
    pub(super) reattached: Vec<u8>,
    pub(super) configured: Option<Configured>,
    pub(super) bootstrap: Vec<MetadataRecord>,
    election_error: Option<QuorumStateError>,
    trace: Option<PathBuf>,
}

impl Inspection {
    /// Whether any invalid bytes are worth saving.
    pub(super) fn has_salvage(&self) -> bool {
        self.salvage.bytes().len() as u64 > storage::TRUNCATION_REMNANT_BYTES
    }

    /// For `trace`, see [`load_quorum`](super::load_quorum).
    pub(super) fn read(
        log_dir: &LogDir,
        trace: impl FnOnce(bool) -> Option<PathBuf>,
        config: &ServerConfig,
    ) -> Result<Self, LoadError> {
        let (disk, dir) = (&**log_dir.disk(), log_dir.path().join(partition().to_string()));
        let election = read_election(disk, &dir)?;
        let mut state = DurableState {
            election: election.map_or(Stored::Absent, |parsed| parsed.map_or(Stored::Corrupt, Stored::Valid)),
            synced: marks::read_mark(disk, &dir.join(files::SYNCED), sync_mark::parse)?,
            outdated_mark: marks::read_mark(disk, &dir.join(files::SYNCED_OUTDATED), sync_mark::parse)?.valid(),
            committed: marks::read_committed(disk, &dir)?,
            recovery_point: log_dir.checkpoint(Checkpoint::RecoveryPoint, &partition()),
            was_refused: marks::exists(disk, &dir, files::REFUSED)?,
            ..DurableState::default()
        };

        let mut control = ControlState::new(static_voters(config));
        let (mut snapshot, mut corrupt_snapshots) = (<(MetadataPosition, Image)>::default(), Vec::new());
        let mut corrupt_bootstrap = None;
        for id in list_snapshots(disk, &dir)?.into_iter().rev() {
            match read_snapshot(disk, &dir, id, |it| control.on_snapshot(id, it).map_err(|error| error.to_string())) {
                Err(LoadError::DamagedSnapshot { path, reason }) if id == SnapshotId::BOOTSTRAP => {
                    corrupt_bootstrap = Some((path, reason));
                }
                Err(LoadError::DamagedSnapshot { path, reason }) => {
                    state.corrupt_snapshot.get_or_insert((id.epoch, id.end_offset));
                    corrupt_snapshots.push((path, reason));
                }
                read => {
                    snapshot = read?;
                    break;
                }
            }
        }

        let from = control.end();
        let tail = log_dir.read_raw_tail(&partition(), from)?;
        let known = state.synced.valid().map(|mark| mark.end).into_iter().chain(state.committed.valid());
        let (known, epoch) = (known.collect::<Vec<_>>(), state.election.valid().map(|election| election.epoch));
        let is_attached = tail.offset == from.1 && !tail.follows_gap;
        let len = if is_attached { intact_len(&tail.bytes, from, &known, epoch) } else { 0 };
        load_batches(&mut control, &tail.bytes[..len])?;
        let intact = (len, control.next_offset());
        let mut invalid = read_optional(disk, &dir.join(files::SALVAGE), u64::MAX)?.unwrap_or_default();
        invalid.extend_from_slice(&tail.bytes[len..]);
        let mut salvage = Salvage::new(invalid, &known);
        salvage.attach_to_snapshot(from);
        let reattached = salvage.continuing(control.end(), usize::MAX);
        load_batches(&mut control, &reattached)?;
        state.has_invalid_tail = len < tail.bytes.len();
        state.has_unreadable_tail = tail.read_error.is_some();
        state.snapshot_end = from.1;
        (state.salvage_end, state.has_salvaged_voters) = (salvage.end(), salvage.has_several_voters());
        state.detached_start = Some(tail.offset).filter(|start| *start > from.1);

        state.committed.valid().inspect(|(epoch, end)| control.on_committed(*end, *epoch));
        match corrupt_bootstrap {
            // No other replica can supply what the formatter wrote.
            Some((path, reason)) if !control.has_committed_voters() => {
                return Err(LoadError::DamagedSnapshot { path, reason });
            }
            corrupt => corrupt_snapshots.extend(corrupt),
        }
        state.was_recovering = marks::was_recovering(disk, &dir, &mut control)?;
        let configured = (control.kraft_version() == 0).then(|| Configured::read(disk, &dir, config)).transpose()?;
        state.static_voters = configured.as_ref().map_or(StaticVoters::Unchanged, Configured::status);
        // Only the first leader of a cluster uses these records.
        let may_found_cluster = config.roles.controller && control.next_offset() == Offset::ZERO;
        // Kafka 4.4 leaves them in the first snapshot (KIP-1170). They are not committed until they are in the log.
        let is_formatted = snapshot.0.end == Offset::ZERO && !builds_on_snapshot(&tail.bytes[..len]);
        let formatted = if is_formatted { std::mem::take(&mut snapshot.1).to_records() } else { Vec::new() };
        let bootstrap = match if formatted.is_empty() { read_bootstrap(log_dir) } else { Ok(formatted) } {
            Err(error @ LoadError::Content { .. }) if !may_found_cluster => {
                tracing::warn!(target: LOG_TARGET, %error, "ignoring a corrupt file that only a new cluster needs");
                Vec::new()
            }
            read => read?,
        };
        let mut outline = Outline::of(&snapshot.1);
        outline.read_log(&tail.bytes[..len], from.1);
        outline.or_bootstrap(if config.roles.controller { &bootstrap } else { &[] }).check(config)?;
        let is_restored = bootstrap.iter().any(|record| matches!(record, MetadataRecord::Topic(_)));
        let trace = if control.next_offset() == Offset::ZERO { trace(is_restored) } else { None };
        state.had_metadata = trace.is_some();
        let election_error = election.and_then(Result::err);
        Ok(Self {
            dir,
            state,
            control,
            snapshot,
            corrupt_snapshots,
            tail,
            intact,
            salvage,
            reattached,
            configured,
            bootstrap,
            election_error,
            trace,
        })
    }

    /// Adds the files that an operator needs to know to a decision about this state.
    pub(super) fn explain(mut self, error: StartError, log_dir: &LogDir) -> LoadError {
        let (dir, root) = (self.dir, log_dir.path().to_owned());
        match error {
            StartError::CorruptElection => {
                let error = self.election_error.expect("the file is corrupt");
                let reason = format!("{error}. If this node was already the only voter, delete the file");
                LoadError::Content { path: dir.join(QUORUM_STATE_FILE), reason }
            }
            StartError::CorruptSnapshot => {
                let (path, reason) = self.corrupt_snapshots.swap_remove(0);
                LoadError::DamagedSnapshot { path, reason }
            }
            StartError::LostRecords { until } => {
                let (end, mark) = (self.control.next_offset(), dir.join(files::COMMITTED));
                match self.tail.locate(self.intact.0).filter(|_| self.state.detached_start.is_none()) {
                    Some((segment, position)) => LoadError::Corrupt { segment, position, offsets: end..until, mark },
                    None => LoadError::Short { dir, end, mark, committed: until },
                }
            }
            StartError::UnreadableLog => LoadError::Disk(self.tail.read_error.expect("the log has bad sectors")),
            StartError::LostLog => LoadError::Gone { dir, trace: self.trace.expect("the node has had metadata") },
            StartError::ClusterExists => LoadError::ClusterExists,
            StartError::NoVoters => LoadError::NoVoters { dir: root },
            StartError::OtherDirectory { voter } => {
                let own = log_dir.meta().directory_id.unwrap_or(Uuid::ZERO);
                LoadError::OtherDirectory { dir: root, directories: [own, voter] }
            }
            StartError::UnconfirmedVoters => self.configured.and_then(Configured::error).expect("the lists differ"),
        }
    }
}

/// Whether a log lacks the bootstrap records at its start. Milena 0.2.0 took those of the first snapshot as committed,
/// and its log makes sense only on top of them.
fn builds_on_snapshot(mut log: &[u8]) -> bool {
    let mut first = None;
    while let (None, Ok(Some((batch, rest)))) = (&first, next_batch(log)) {
        let mut note = |_, record| {
            first.get_or_insert(record);
            Ok(())
        };
        _ = replay_batch(&mut note, &batch, Offset::ZERO);
        log = rest;
    }
    matches!(first, Some(record) if !matches!(record, MetadataRecord::BeginTransaction(_) | MetadataRecord::FeatureLevel(_)))
}

fn load_batches(control: &mut ControlState, mut bytes: &[u8]) -> Result<(), LoadError> {
    while let Ok(Some((batch, rest))) = next_batch(bytes) {
        let loaded = control.on_loaded(&batch);
        loaded.map_err(|error| LoadError::Record { offset: batch.base_offset, reason: error.to_string() })?;
        bytes = rest;
    }
    Ok(())
}

fn read_election(disk: &dyn Disk, dir: &Path) -> Result<Option<Result<ElectionState, QuorumStateError>>, LoadError> {
    let path = dir.join(QUORUM_STATE_FILE);
    let bytes = read_optional(disk, &path, QUORUM_STATE_BYTES_MAX)?;
    match bytes.map(|bytes| ElectionState::parse(&String::from_utf8_lossy(&bytes))) {
        // A newer program wrote it.
        Some(Err(error @ QuorumStateError::Version { .. })) => {
            Err(LoadError::Content { path, reason: error.to_string() })
        }
        parsed => Ok(parsed),
    }
}

fn read_bootstrap(dir: &LogDir) -> Result<Vec<MetadataRecord>, LoadError> {
    let path = dir.path().join(BOOTSTRAP_FILE);
    let Some(bytes) = read_optional(&**dir.disk(), &path, SNAPSHOT_BYTES_MAX)? else { return Ok(Vec::new()) };
    let wrong = |reason: String| LoadError::Content { path: path.clone(), reason };
    let snapshot = Snapshot::read(&bytes).map_err(|error| wrong(error.to_string()))?;
    let records = snapshot.records().map(MetadataRecord::decode);
    records.collect::<Result<_, _>>().map_err(|error| wrong(error.to_string()))
}
