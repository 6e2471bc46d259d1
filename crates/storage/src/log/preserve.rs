//! Truncates committed records without destroying them.
//!
//! A follower has to match its leader, even one that lacks committed records after an unclean election. Its own copy
//! may be the last, so it keeps the batches in files named `milena.truncated-*`, which Apache Kafka ignores.
//! Whole segments are renamed, and only the end of a segment that stays in the log is copied.

use std::{
    io::IoSlice,
    ops::Range,
    path::{Path, PathBuf},
};

use protocol::types::{LeaderEpoch, Offset};

use super::{AppendError, DiskError, Log, TruncateError};
use crate::{
    disk::{FileRange, Open},
    segment::Segment,
};

const COPY_BYTES: u64 = 1 << 20;

impl Log {
    /// Like [`truncate_to`](Self::truncate_to), but keeps the removed batches. See the [module](self).
    ///
    /// # Errors
    /// Also [`TruncateError::NotNow`] if there is no space for the copy.
    pub fn truncate_preserving(&mut self, to: Offset) -> Result<(), TruncateError> {
        self.check_open().map_err(TruncateError::Offline)?;
        let _waiting = self.begin_cut()?;
        self.preserve_partial_segment(to).map_err(|error| match self.shared.refusal(&error) {
            AppendError::Offline(reason) => TruncateError::Offline(reason),
            error => TruncateError::NotNow(error),
        })?;
        self.preserves_segments = true;
        let truncated = self.truncate_to(to);
        self.preserves_segments = false;
        truncated
    }

    /// Where the batches from `base` on are kept. The log end and its epoch tell two truncations at the same offset
    /// apart.
    pub(super) fn preserved_path(&self, base: Offset) -> PathBuf {
        let epoch = self.epochs.latest().unwrap_or(LeaderEpoch(0));
        self.dir.join(format!("milena.truncated-{:020}-{}-{epoch}", base.0, self.end))
    }

    fn preserve_partial_segment(&self, to: Offset) -> Result<(), DiskError> {
        let Some(at) = self.segment_of(to) else { return Ok(()) };
        let segment = &self.segments[at];
        let place = segment.locate_cut(&self.shared, &self.dir, to)?;
        let Some(place) = place.filter(|place| at == 0 || place.base.min(to) > segment.base) else { return Ok(()) };
        let path = self.preserved_path(place.base);
        if !self.shared.space.has_spare(segment.size - place.position) {
            return Err(DiskError::new("write", &path, std::io::ErrorKind::StorageFull));
        }
        self.copy_out(segment, place.position..segment.size, &path).inspect_err(|_| _ = self.shared.disk.unlink(&path))
    }

    fn copy_out(&self, segment: &Segment, bytes: Range<u64>, path: &Path) -> Result<(), DiskError> {
        let (file, copy) = (segment.file(&self.shared, &self.dir)?, self.shared.disk.open(path, Open::Empty)?);
        for position in bytes.clone().step_by(COPY_BYTES as usize) {
            let chunk = FileRange { file: file.clone(), position, len: COPY_BYTES.min(bytes.end - position) }.read()?;
            copy.write_at(position - bytes.start, &mut [IoSlice::new(&chunk)])?;
        }
        copy.sync()?;
        self.shared.disk.sync_dir(&self.dir)
    }
}
