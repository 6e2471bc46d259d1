//! What a replica of the metadata log does while its disk is full, including the reserve.
//!
//! | there is no room for | so |
//! |---|---|
//! | records, a snapshot or a truncation | it asks again twice a second, and stays a broker with the metadata it has |
//! | a decision of its own controller | it gives up the leadership, and the others elect a node that has room |
//! | the first records of an epoch | it does not stand for election, but still votes |
//! | its vote | it removes a file that holds some space for this, or else overwrites its last vote |
//!
//! The only voter of a quorum refuses changes until there is room.
//!
//! Apache Kafka's nodes stop. That takes away partitions that clients could still have read, and disks often fill up on
//! all nodes at the same time.

use std::io::IoSlice;

use protocol::types::Now;
use raft::{
    Input, QUORUM_STATE_FILE,
    message::{Answer, Response},
};
use storage::{
    DiskError,
    disk::{Open, replace_file},
    files,
};

use super::{Quorum, Replica, raft_client::Exchange};

const LOG_TARGET: &str = "milena_broker::quorum::room";

/// The space that is held for `quorum-state`.
const SPARE_BYTES: u64 = 64 << 10;

/// A disk writes this much whole or not at all.
const SECTOR_BYTES: usize = 512;

/// The most that the first records of an epoch take, including those that name the voters.
const START_BYTES: u64 = 16 << 10;

impl Replica {
    /// Whether this node has room for the first records of a leader.
    pub(super) fn has_room(&mut self, now: Now) -> bool {
        !matches!(self.log.ensure_room(START_BYTES, now.wall), Err(storage::AppendError::DiskFull))
    }

    /// Informs raft whether this node has room to lead.
    pub(super) fn look_for_room(&mut self, now: Now) {
        // The log of a new node has no file yet, and a leader has written its first records already.
        if self.raft.log_end().0 > 0 && !self.raft.is_leader() {
            let has_room = self.has_room(now);
            self.raft.note_room(has_room);
        }
    }
}

impl Quorum {
    /// Says so if the disk has too little space for a start.
    pub fn why_no_room(&self) -> Option<String> {
        let is_short = self.disk.space(&self.dir).is_ok_and(|(free, _)| free < SPARE_BYTES);
        (is_short || !self.replica.lock().log.has_room_to_cut(0)).then(|| self.advice_for_room())
    }

    pub fn advice_for_room(&self) -> String {
        let dir = self.dir.display();
        format!(
            "the disk of {dir} is full, including the reserve; free at least 1 MiB, or inodes if `df -i` shows none \
             available"
        )
    }

    /// Drops the data of a response if the log cannot take it now. Raft then repeats the request.
    pub(super) fn with_room(&self, mut response: Response, now: Now) -> Response {
        let (has_room, high_watermark) = match &response.answer {
            Answer::Records { bytes, high_watermark, .. } if !bytes.is_empty() => {
                let room = self.replica.lock().log.ensure_room(bytes.len() as u64, now.wall);
                (!matches!(room, Err(storage::AppendError::DiskFull)), *high_watermark)
            }
            Answer::Part { bytes, .. } => (self.replica.lock().log.has_room_to_cut(bytes.len() as u64), None),
            Answer::Diverging { .. } if self.has_bad_sectors() => {
                return Response { answer: Answer::NoRoom { high_watermark: None }, ..response };
            }
            Answer::Diverging { .. } => (self.replica.lock().log.has_room_to_cut(0), None),
            _ => return response,
        };
        let lagged = std::mem::replace(&mut self.replica.lock().lags_for_room, !has_room);
        match (lagged, has_room) {
            (false, false) => tracing::error!(
                target: LOG_TARGET,
                dir = %self.dir.display(),
                "the disk is full: this node cannot store metadata or count toward a majority of the voters until \
                 space is freed"
            ),
            (true, true) => tracing::info!(target: LOG_TARGET, "disk space is available for metadata again"),
            _ => {}
        }
        if !has_room {
            response.answer = Answer::NoRoom { high_watermark };
        }
        response
    }

    /// Gives up the leadership if there was no room for a decision.
    pub(super) fn give_way(&self, exchange: &mut Exchange, now: Now) {
        let (gives_way, epoch) = {
            let replica = &mut *self.replica.lock();
            (std::mem::take(&mut replica.gives_way), replica.raft.epoch())
        };
        if gives_way && !self.is_alone() {
            tracing::warn!(target: LOG_TARGET, "the disk is full: another controller must take over");
            self.step(exchange, Input::Resign { epoch }, now);
        }
        exchange.has_spare = exchange.has_spare || self.hold_spare();
    }

    /// Reserves the space for votes, or less if there is less. Returns whether there was any.
    pub(super) fn hold_spare(&self) -> bool {
        // It leaves half of the free space, because a node that cannot start frees none.
        self.allocate_spare(self.disk.space(&self.dir).map_or(SPARE_BYTES, |(free, _)| free / 2))
    }

    fn allocate_spare(&self, bytes_max: u64) -> bool {
        let mut sizes = (0..=3).map(|times| SPARE_BYTES >> times).filter(|bytes| *bytes <= bytes_max);
        let spare = self.disk.open(&self.dir.join(files::SPARE), Open::OrCreate);
        spare.is_ok_and(|file| sizes.any(|bytes| file.allocate(bytes).is_ok()))
    }

    /// Writes `quorum-state` durably, also on a full disk.
    pub(super) fn persist(&self, exchange: &mut Exchange, text: &str) -> Result<(), DiskError> {
        let path = self.dir.join(QUORUM_STATE_FILE);
        let replace = || replace_file(&*self.disk, &path, text.as_bytes());
        let mut replaced = self.with_reserve(replace);
        if replaced.as_ref().is_err_and(DiskError::is_full) && self.give_up_spare(exchange) {
            replaced = replace();
            // Before other files take the rest of the space.
            exchange.has_spare = self.allocate_spare(SPARE_BYTES);
        }
        match replaced {
            Err(error) if error.is_full() && self.overwrite_state(text) => Ok(()),
            replaced => replaced,
        }
    }

    /// Overwrites `quorum-state` in place, if it is a single sector. Returns whether that is durable.
    ///
    /// This needs no new file. XFS creates none unless some hundred KiB are free, and other programs may take whatever
    /// this node frees.
    fn overwrite_state(&self, text: &str) -> bool {
        let overwrite = || -> Result<bool, DiskError> {
            let file = self.disk.open(&self.dir.join(QUORUM_STATE_FILE), Open::Existing)?;
            let size = file.size()? as usize;
            if size.max(text.len()) > SECTOR_BYTES {
                return Ok(false);
            }
            if size < text.len() {
                // The size and the content do not reach the disk together. Readers ignore the padding.
                file.write_at(size as u64, &mut [IoSlice::new(&vec![b'\n'; text.len() - size])])?;
                file.sync()?;
            }
            file.write_at(0, &mut [IoSlice::new(format!("{text:\n<size$}").as_bytes())])?;
            file.sync().map(|()| true)
        };
        overwrite().unwrap_or(false)
    }

    /// Frees the space that is kept for votes. Returns whether there was any.
    fn give_up_spare(&self, exchange: &mut Exchange) -> bool {
        // The file may be left from before a restart, even if no space could be reserved since.
        exchange.has_spare = false;
        self.disk.unlink(&self.dir.join(files::SPARE)).is_ok()
    }
}
