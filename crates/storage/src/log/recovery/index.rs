//! Loads the saved index of the active segment, so that a start after a kill does not have to read the part below the
//! recovery point.

use protocol::types::Offset;

use super::{DiskError, Log, OpenInput, SMALL_FILE_MAX};
use crate::{
    active_index,
    disk::read_file,
    scan::{Step, Walk},
    segment::Segment,
};

impl Log {
    /// Gives a segment that will be read the part of its index that [`active_index`] has saved.
    ///
    /// # Returns
    /// Where to start reading, and with which offset.
    pub(super) fn take_up_index(
        &self,
        segment: &mut Segment,
        size: u64,
        input: &OpenInput,
    ) -> Result<(u64, Offset), DiskError> {
        let begin = (0, segment.base);
        let Some(lineage) = input.lineage else { return Ok(begin) };
        let bytes = match read_file(&*self.shared.disk, &self.dir.join(active_index::FILE_NAME), SMALL_FILE_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.is_missing() => return Ok(begin),
            Err(error) => return Err(error),
        };
        let index = active_index::parse(&bytes, lineage, segment.base, input.recovery_point);
        let Some(last) = index.offsets.last().copied().filter(|last| u64::from(last.position) < size) else {
            return Ok(begin);
        };
        let file = segment.file(&self.shared, &self.dir)?;
        let (position, last_offset) = (u64::from(last.position), segment.base.plus(i64::from(last.relative_offset)));
        let (Step::Batch(first), Step::Batch(found)) =
            (Walk::headers(&*file, 0, size).step()?, Walk::headers(&*file, position, size).step()?)
        else {
            return Ok(begin);
        };
        if found.header.last_offset() != last_offset || !Walk::contents(&*file, position, size).crc_is_valid(&found)? {
            return Ok(begin);
        }
        segment.first_timestamp = Some(first.header.max_timestamp);
        segment.resume(index.into(), position);
        // The saved part contains no marker of an aborted transaction.
        segment.is_resumed = false;
        Ok((position, found.header.base_offset))
    }
}
