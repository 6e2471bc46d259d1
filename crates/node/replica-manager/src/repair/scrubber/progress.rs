//! The file that lets a scrubber continue after a restart: `milena.scrub` or `milena.remote-scrub`, beside the metadata
//! log.
//!
//! It is one checksummed line of constant length that is overwritten in place and never synced. So it needs no free
//! space once it exists, and never delays other writes. If it is lost or corrupt, a new pass begins.

use std::io::IoSlice;

use protocol::types::{Offset, Timestamp};
use replication::remote_log::PartitionKey;
use storage::{
    DiskError, LogDir,
    checksummed::{verified_lines, with_checksum},
    disk::{Open, read_file},
};

const VERSION: &str = "1";
const LINE_CHARS: usize = 160;
const FILE_BYTES_MAX: u64 = 4096;

/// What the scrubber remembers across restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubProgress {
    /// When the current or last pass began.
    pub started: Option<Timestamp>,
    /// When the last complete pass ended.
    pub(crate) completed: Option<Timestamp>,
    pub is_running: bool,
    /// The partition that is being scrubbed; `None` during the metadata, which comes first.
    pub partition: Option<PartitionKey>,
    /// The base offset of the segment in that partition.
    pub offset: Offset,
    /// The bytes that this pass has read of earlier partitions, and of that one.
    pub(crate) bytes_before: u64,
    pub(crate) bytes_here: u64,
}

impl ScrubProgress {
    /// The start of a new pass.
    pub fn begin(&self, now: Timestamp) -> Self {
        Self { started: Some(now), completed: self.completed, is_running: true, ..Self::default() }
    }

    /// The end of this pass.
    pub fn complete(&self, now: Timestamp) -> Self {
        Self { started: self.started, completed: Some(now), ..Self::default() }
    }

    pub fn load(dir: &LogDir, name: &str) -> Self {
        let bytes = read_file(&**dir.disk(), &dir.path().join(name), FILE_BYTES_MAX).unwrap_or_default();
        verified_lines(&bytes).next().flatten().and_then(Self::parse).unwrap_or_default()
    }

    pub fn save(&self, dir: &LogDir, name: &str) -> Result<(), DiskError> {
        let time = |time: Option<Timestamp>| time.unwrap_or(Timestamp::NONE).0;
        let (topic_id, index) = self.partition.unwrap_or((<_>::default(), -1));
        let Self { is_running, offset, bytes_before, bytes_here, .. } = self;
        let (started, completed) = (time(self.started), time(self.completed));
        let line = format!(
            "{VERSION} {started} {completed} {is_running} {topic_id} {index} {offset} {bytes_before} {bytes_here}"
        );
        let file = dir.disk().open(&dir.path().join(name), Open::OrCreate)?;
        file.write_at(0, &mut [IoSlice::new(with_checksum(&format!("{line:LINE_CHARS$}")).as_bytes())])
    }

    fn parse(line: &str) -> Option<Self> {
        let fields = line.split_whitespace().collect::<Vec<_>>();
        let [VERSION, started, completed, is_running, topic_id, index, offset, before, here] = fields[..] else {
            return None;
        };
        let time = |text: &str| text.parse().ok().map(|ms| Some(Timestamp(ms)).filter(|at| *at != Timestamp::NONE));
        let partition: PartitionKey = (topic_id.parse().ok()?, index.parse().ok()?);
        Some(Self {
            started: time(started)?,
            completed: time(completed)?,
            is_running: is_running.parse().ok()?,
            partition: Some(partition).filter(|(_, index)| *index >= 0),
            offset: Offset(offset.parse().ok()?),
            bytes_before: before.parse().ok()?,
            bytes_here: here.parse().ok()?,
        })
    }
}
