//! Decides how a replica may start, given everything on its disk. The driver reads, calls [`decide_start`], and only
//! then writes.
//!
//! A voter must not vote as if it had never known what it has forgotten:
//!
//! | the voter | so |
//! |---|---|
//! | knows where its log ended, and has less | it is *under repair*: it rejects candidates with less, and cannot lead |
//! | cannot know what it has acknowledged, or for whom it has voted | it is *recovering*: it first hears from all voters |
//! | has lost records, and is the only voter | it does not start |
//!
//! A [`SyncMark`] tells corruption from a crash. It is durable before the voter acknowledges a record, so invalid bytes
//! above it are a torn write that nobody relies on. Apache Kafka and earlier releases do not update the mark. After
//! they may have run, it is only a lower bound, and no invalid bytes count as a torn write.
//!
//! If Kafka took over from a killed node, the only sign is an epoch or a snapshot beyond the mark. A sole voter never
//! leaves these. A follower can, in a power cut, so it recovers, but does not insist on records that may exist nowhere.
//!
//! Storing the voters in the log (KIP-853) would not replace recovery: it does not cover two lost disks, and cannot be
//! undone.
//!
//! Source: R. Alagappan and others, "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018, for the idea.

use protocol::{
    bugs,
    types::{LeaderEpoch, Offset, Uuid},
};

use crate::{Config, ControlState, ElectionState, LogEnd};

#[cfg(test)]
mod tests;

/// How many epochs the only voter skips if it has forgotten its own. It may have led epochs whose records a power
/// failure took from its log, but which observers have fetched. Each of those took a restart, so there are few.
const SKIPPED_EPOCHS: i32 = 1000;

/// The content of a file. Bad sectors count as corruption. After any other read error, the driver does not start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stored<T> {
    /// There is no such file.
    #[default]
    Absent,
    /// The file exists, but its content is invalid.
    Corrupt,
    Valid(T),
}

impl<T> Stored<T> {
    /// The content, if it is valid.
    pub fn valid(self) -> Option<T> {
        match self {
            Self::Valid(content) => Some(content),
            Self::Absent | Self::Corrupt => None,
        }
    }
}

/// How far a replica has synced its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncMark {
    pub end: LogEnd,
    /// Whether the quorum had other voters. The remains of a corrupt log may be from before they were added.
    pub has_other_voters: bool,
    /// Whether the node stopped cleanly, so that any later write was another program's.
    pub is_closed: bool,
}

/// What a replica finds on its disk, apart from the intact part of its log.
#[derive(Clone, Copy, Debug, Default)]
pub struct DurableState {
    /// `quorum-state`.
    pub election: Stored<ElectionState>,
    pub synced: Stored<SyncMark>,
    /// The last mark before a full disk stopped the updates. Its end no longer holds.
    pub outdated_mark: Option<SyncMark>,
    /// The last high watermark that was saved. An operator deletes this file to accept a loss.
    pub committed: Stored<LogEnd>,
    /// From Kafka's checkpoint, which may be a minute old, or belong to a log that a backup has replaced.
    pub recovery_point: Option<Offset>,
    /// Whether invalid bytes follow the intact part of the log.
    pub has_invalid_tail: bool,
    /// Whether some of them are bad sectors, which may hide any number of intact batches.
    pub has_unreadable_tail: bool,
    /// The end of the intact batches after these.
    pub salvage_end: Option<LogEnd>,
    /// Whether those batches name several voters.
    pub has_salvaged_voters: bool,
    /// The start of the log, if no intact snapshot has the records before it.
    pub detached_start: Option<Offset>,
    /// The end of the latest intact snapshot.
    pub snapshot_end: Offset,
    /// The end of the latest snapshot, if that is corrupt.
    pub corrupt_snapshot: Option<LogEnd>,
    /// Whether an earlier start had to recover, and no [`Effect::Recovered`](crate::Effect::Recovered) followed.
    pub was_recovering: bool,
    /// Whether an earlier start ended with [`Effect::ClusterExists`](crate::Effect::ClusterExists).
    pub was_refused: bool,
    /// Whether files outside the metadata log show that this node has had metadata.
    pub had_metadata: bool,
    pub static_voters: StaticVoters,
}

/// How `controller.quorum.voters` compares with the last start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StaticVoters {
    #[default]
    Unchanged,
    Changed,
    /// Changed without the necessary confirmation.
    Unconfirmed,
}

/// How a replica starts. The driver makes this durable before it changes the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartMode {
    /// The content of `quorum-state`, or what replaces it.
    pub election: Option<ElectionState>,
    /// Why the replica is recovering, if it is.
    pub recovery: Option<RecoveryReason>,
    /// Where the log ended, if it is under repair.
    pub repair_until: Option<LogEnd>,
    /// Whether it gives up bytes that may be more than a torn write.
    pub discards: bool,
    /// Whether an operator has accepted a loss in vain, because the lost records name the other voters.
    pub cannot_accept_loss: bool,
}

/// Why a voter cannot know what it has promised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryReason {
    NewVoters,
    LostRecords,
    CorruptElection,
    EmptyDisk,
    Unfinished,
}

/// Why a replica must not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartError {
    /// The only voter has a corrupt `quorum-state`, which may have listed other static voters.
    CorruptElection,
    /// The latest snapshot is corrupt, the older files lack some of its records, and there is no other voter to ask.
    CorruptSnapshot,
    /// The only voter cannot read the end of its log, and nothing shows how much of it was committed.
    UnreadableLog,
    /// The log reached `until`, and there is no other voter to ask.
    LostRecords { until: Offset },
    /// The only voter has had metadata, but its log is empty.
    LostLog,
    /// The log would found a cluster that exists.
    ClusterExists,
    /// Nothing names a voter or a bootstrap server.
    NoVoters,
    /// The only voter is this node with the directory `voter`, so the node would wait for itself forever.
    OtherDirectory { voter: Uuid },
    /// See [`StaticVoters::Unconfirmed`].
    UnconfirmedVoters,
}

impl DurableState {
    /// Whether the sync mark covers every record that this replica has acknowledged.
    fn is_mark_current(&self) -> bool {
        let Stored::Valid(mark) = self.synced else { return false };
        let saved = self.committed.valid().map(|(_, offset)| offset).max(self.recovery_point);
        saved <= Some(mark.end.1)
            && (!mark.is_closed || self.salvage_end == Some(mark.end))
            && (mark.has_other_voters || !self.suggests_other_writer())
    }

    /// Whether there are salvaged batches beyond the sync mark, along with a later epoch or snapshot.
    fn suggests_other_writer(&self) -> bool {
        let (Stored::Valid(mark), Some((epoch, offset))) = (self.synced, self.salvage_end) else { return false };
        offset > mark.end.1 && (epoch > mark.end.0 || self.snapshot_end > mark.end.1)
    }

    /// How far a log that now ends at `end` has reached at least, if that is further.
    fn former_end(&self, end: LogEnd) -> Option<LogEnd> {
        let synced = self.synced.valid().map(|mark| mark.end);
        let mut ends = vec![synced, self.committed.valid(), self.corrupt_snapshot];
        ends.push(self.detached_start.map(|start| (end.0, start)));
        if self.has_invalid_tail && !self.is_mark_current() {
            ends.push(self.salvage_end.filter(|salvaged| salvaged.1 > end.1));
            ends.push(self.recovery_point.map(|point| (end.0, point)));
        }
        ends.into_iter().flatten().max().filter(|former| *former > end)
    }
}

/// Decides how a replica starts. `log` has processed the latest intact snapshot, and the intact batches that follow.
///
/// # Errors
/// The replica must not start, and must leave its log as it is.
pub fn decide_start(disk: &DurableState, log: &ControlState, config: &Config) -> Result<StartMode, StartError> {
    let (voters, local, end) = (log.voters(), config.local, log.end());
    let (is_controller, is_empty) = (!config.endpoints.is_empty(), end.1 == Offset::ZERO);
    let sees_loss = !bugs::on("corrupt-metadata-counts-as-torn");
    let names_only_itself = !voters.is_empty() && voters.iter().all(|voter| voter.key.id == local.id);
    // A leader may have truncated the log since an outdated mark, but not to before the voters that elected it.
    let with_peers = disk.outdated_mark.filter(|mark| names_only_itself && mark.has_other_voters && mark.end > end);
    let former_end = disk.former_end(end).max(with_peers.map(|mark| mark.end)).filter(|_| sees_loss);
    let is_suspect = former_end.is_some() || disk.has_invalid_tail || disk.recovery_point > Some(end.1);
    let has_gap = disk.has_invalid_tail && disk.salvage_end.is_some_and(|salvaged| salvaged.1 > end.1);
    let doubts_mark = !disk.is_mark_current() || has_gap && disk.suggests_other_writer();
    let has_unknown_loss = is_suspect && doubts_mark && sees_loss;

    let knows_nobody = voters.is_empty() && config.bootstrap_servers == 0;
    // Without a sync mark, an earlier one or the rest of the log shows the other voters, or else only the config does.
    let suggests_peers = disk.outdated_mark.is_some_and(|mark| mark.has_other_voters)
        || disk.has_salvaged_voters
        || is_empty && config.bootstrap_servers > 1;
    let had_peers = disk.synced.valid().map_or(suggests_peers, |mark| mark.has_other_voters);
    let has_lost_voters =
        names_only_itself && former_end.is_some() && disk.static_voters == StaticVoters::Unchanged && had_peers;
    let is_alone = knows_nobody || names_only_itself && !has_lost_voters;
    // The driver creates `committed` before `synced`. A voter that has lost the others would found a second quorum.
    let is_loss_confirmed = former_end.is_some() && disk.committed == Stored::Absent && disk.synced != Stored::Absent;
    let accepts_loss = is_loss_confirmed && !has_lost_voters;
    let repair_until = former_end.filter(|_| !accepts_loss);

    if is_controller && is_alone {
        let lost = repair_until.map(|(_, until)| StartError::LostRecords { until });
        let was_alone = log.kraft_version() > 0 || disk.synced.valid().is_some_and(|mark| !mark.has_other_voters);
        let errors = [
            disk.corrupt_snapshot.filter(|snapshot| *snapshot > end).map(|_| StartError::CorruptSnapshot),
            (disk.election == Stored::Corrupt && !was_alone).then_some(StartError::CorruptElection),
            lost.filter(|_| disk.has_invalid_tail),
            (disk.has_unreadable_tail && doubts_mark && !accepts_loss).then_some(StartError::UnreadableLog),
            (is_empty && disk.had_metadata).then_some(StartError::LostLog),
            lost,
        ];
        if let Some(error) = errors.into_iter().flatten().next() {
            return Err(error);
        }
    }
    if is_alone && is_empty && disk.was_refused {
        return Err(StartError::ClusterExists);
    }
    if knows_nobody {
        return Err(StartError::NoVoters);
    }
    if let Some(voter) = voters.get(local.id).filter(|_| is_controller && is_alone && !voters.is_voter(local)) {
        return Err(StartError::OtherDirectory { voter: voter.key.directory_id_or_zero() });
    }
    if disk.static_voters == StaticVoters::Unconfirmed {
        return Err(StartError::UnconfirmedVoters);
    }

    let reasons = [
        (disk.static_voters == StaticVoters::Changed, RecoveryReason::NewVoters),
        (has_unknown_loss || accepts_loss, RecoveryReason::LostRecords),
        (disk.election == Stored::Corrupt, RecoveryReason::CorruptElection),
        (disk.election == Stored::Absent || is_empty && repair_until.is_none(), RecoveryReason::EmptyDisk),
        (disk.was_recovering, RecoveryReason::Unfinished),
    ];
    let reason = reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason));
    // The only voter has voted for nobody else, so it only has to avoid the epochs that it has used.
    let replacement = (is_controller && is_alone && !is_empty && disk.election == Stored::Corrupt).then(|| {
        let (LeaderEpoch(last), _) = former_end.unwrap_or(end);
        let epoch = LeaderEpoch(last.saturating_add(SKIPPED_EPOCHS).min(i32::MAX - 1));
        ElectionState { epoch, leader: None, voted: None }
    });
    Ok(StartMode {
        election: disk.election.valid().or(replacement),
        recovery: reason.filter(|_| is_controller && !is_alone && !bugs::on("forgetful-voter-counts")),
        repair_until,
        discards: accepts_loss || (has_unknown_loss || has_gap) && repair_until.is_none(),
        cannot_accept_loss: is_loss_confirmed && has_lost_voters,
    })
}
