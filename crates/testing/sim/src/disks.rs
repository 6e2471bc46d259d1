//! What a disk has, whether its node runs or not: the logs that a start would find there now.
//!
//! They are opened on a copy of the disk, so nobody notices.

use std::sync::Arc;

use metadata::Image;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, TopicPartition, Uuid},
};
use raft::{ElectionState, QUORUM_STATE_FILE, SnapshotId};
use replica_manager::{DataDir, LogDirs};
use server_common::Random;
use storage::{
    Holding, Log, LogConfig, LogDir,
    disk::{Disk, FaultDisk, read_file},
};

use crate::{
    history::value_of,
    host::{Host, true_time},
};

/// The logs of a disk.
pub(crate) struct Logs(Option<LogDirs>);

/// How far a log goes: the epoch of its last record, and its end. Of two replicas, the higher one has what both should
/// have.
pub(crate) type Reach = (LeaderEpoch, Offset);

impl Host {
    /// What its disk has, unless the power is cut. `image`: the newest metadata, which say whose files of ours are
    /// valid.
    pub(crate) fn logs(&self, image: &Image) -> Logs {
        self.logs_after(image, FaultDisk::kill)
    }

    /// What its disk has for sure, whatever comes.
    pub(crate) fn synced_logs(&self, image: &Image) -> Logs {
        self.logs_after(image, |disk| disk.crash_by(&mut |_| 0))
    }

    fn logs_after(&self, image: &Image, end: impl Fn(&FaultDisk)) -> Logs {
        let disk = self.disk.fork();
        // The copy has room, and nothing stops or fails there.
        FaultDisk::set_capacity(&disk, u64::MAX);
        disk.fill_after(0, 0);
        end(&disk);
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let opened = LogDirs::open(&disk, &self.config, &Random::from_seed(0)).map(|(dirs, _)| dirs);
        let last = image.cluster.broker(self.id()).map(|last| &**last);
        Logs(opened.ok().filter(|dirs| dirs.begin(last, &SortedSet::new(), Uuid([1; 16])).is_ok()))
    }
}

impl Logs {
    /// The id of the directory with the metadata log.
    pub(crate) fn directory(&self) -> Option<Uuid> {
        self.0.as_ref().map(|dirs| dirs.metadata().id)
    }

    /// In which epoch of the metadata quorum it has voted last, or knows of an election.
    pub(crate) fn election(&self) -> ElectionState {
        let read = |dir: &Arc<DataDir>| {
            let path = dir.log_dir.path().join("__cluster_metadata-0").join(QUORUM_STATE_FILE);
            let text = read_file(&**dir.log_dir.disk(), &path, 10_000).ok()?;
            ElectionState::parse(std::str::from_utf8(&text).ok()?).ok()
        };
        let none = ElectionState { epoch: LeaderEpoch(0), leader: None, voted: None };
        self.0.as_ref().and_then(|dirs| read(dirs.metadata())).unwrap_or(none)
    }

    /// Whether its controller began with an empty disk, and has not recovered.
    pub(crate) fn is_recovering(&self) -> bool {
        let is_marked = |dir: &Arc<DataDir>| {
            dir.log_dir.disk().size(&dir.log_dir.path().join("__cluster_metadata-0/milena.recovering")).is_ok()
        };
        self.election().epoch == LeaderEpoch(0) || self.0.as_ref().is_some_and(|dirs| is_marked(dirs.metadata()))
    }

    /// How far the metadata log goes.
    pub(crate) fn metadata_reach(&self) -> Reach {
        let partition = TopicPartition { topic: "__cluster_metadata".into(), partition: 0 };
        let of_dir = |dir: &LogDir| {
            let (log, _) = dir.open_log(&partition, Uuid::ZERO, LogConfig::default(), true_time(0).wall).ok()?;
            // Only its snapshot has the epoch of a log that ends there.
            let files = dir.disk().list(&dir.path().join(partition.to_string())).ok()?;
            let snapshots = files.iter().filter_map(|file| SnapshotId::from_file_name(&file.name));
            let at_end = snapshots.filter(|id| id.end_offset == log.end() && *id != SnapshotId::BOOTSTRAP);
            Some(at_end.map(|id| (id.epoch, id.end_offset)).fold(reach(&log), Reach::max))
        };
        self.0.as_ref().and_then(|dirs| of_dir(&dirs.metadata().log_dir)).unwrap_or((LeaderEpoch::NONE, Offset::ZERO))
    }

    fn open(&self, topic: &str, id: Uuid, partition: i32) -> Option<Log> {
        let partition = TopicPartition { topic: topic.into(), partition };
        let dirs = self.0.iter().flat_map(LogDirs::online);
        let mut dirs = dirs.filter(|dir| dir.log_dir.holding(&partition, id) == Holding::Directory);
        dirs.find_map(|dir| dir.log_dir.open_log(&partition, id, LogConfig::default(), true_time(0).wall).ok())
            .map(|(log, _)| log)
    }

    /// How far the log of a partition goes; `None` if there is none that ever had records.
    pub(crate) fn reach(&self, topic: &str, id: Uuid, partition: i32) -> Option<Reach> {
        Some(reach(&self.open(topic, id, partition)?)).filter(|(_, end)| *end > Offset::ZERO)
    }

    /// The records of a partition of the clients, by their offsets.
    pub(crate) fn records(&self, topic: &str, id: Uuid, partition: i32) -> SortedMap<i64, u64> {
        let mut records = SortedMap::new();
        let Some(log) = self.open(topic, id, partition) else { return records };
        let walked = log.walk(log.start(), |batch| {
            let body = batch.decompress(1 << 20).map_err(|error| format!("{error:?}"))?;
            let found = batch.records(&body).filter_map(Result::ok);
            records.extend(found.filter_map(|record| Some((record.offset.0, record.value.and_then(value_of)?))));
            Ok(())
        });
        drop(walked);
        records
    }
}

fn reach(log: &Log) -> Reach {
    let mut entries = log.epochs().entries().iter().rev();
    let last = entries.find(|entry| entry.start < log.end()).map_or(LeaderEpoch::NONE, |entry| entry.epoch);
    (last, log.end())
}
