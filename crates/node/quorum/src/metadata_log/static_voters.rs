//! Keeps a change of `controller.quorum.voters` from losing metadata.
//!
//! Each node has its own list of static voters. While the lists differ, a majority of one and a majority of another may
//! have no voter in common. Both then elect a leader, and commit different metadata. A node cannot see the lists of the
//! others. But `quorum-state` has its own last list, also if Apache Kafka wrote it. A controller does not start with
//! other ids until someone writes them into `milena.voters`.
//!
//! After such a change, a majority of the new voters may lack committed records. So each has to
//! [recover](raft::start), like one with an empty disk.

use std::path::{Path, PathBuf};

use metadata::{config::ServerConfig, topic_name::CLUSTER_METADATA};
use protocol::types::LeaderEpoch;
use raft::{ElectionState, QUORUM_STATE_FILE, VoterSet, start::StaticVoters};
use storage::{
    disk::{Disk, replace_file},
    files,
};

use super::{LoadError, load::QUORUM_STATE_BYTES_MAX, marks};

const LOG_TARGET: &str = "milena_broker::quorum::configured";

/// Far more than the ids of all voters take.
const CONFIRMATION_BYTES_MAX: u64 = 4096;

/// Checks `controller.quorum.voters` against the last start, as a start does. Opens no log, and writes nothing.
///
/// # Errors
/// [`LoadError::OtherVoters`], or a file cannot be read.
pub fn check_voters(disk: &dyn Disk, config: &ServerConfig) -> Result<(), LoadError> {
    let dir = Path::new(&config.metadata_log_dir).join(format!("{CLUSTER_METADATA}-0"));
    Configured::read(disk, &dir, config)?.error().map_or(Ok(()), Err)
}

/// The voters of the last start from this metadata log directory. `None` unless it is known to have a static quorum.
#[must_use]
pub fn last_static_voters(disk: &dyn Disk, metadata_log_dir: &Path) -> Option<Vec<i32>> {
    let file = metadata_log_dir.join(format!("{CLUSTER_METADATA}-0")).join(QUORUM_STATE_FILE);
    ElectionState::static_voters(&read(disk, &file, QUORUM_STATE_BYTES_MAX).ok()?).filter(|voters| !voters.is_empty())
}

/// How the static voters compare with those of the last start.
pub(super) struct Configured {
    dir: PathBuf,
    /// The content of `quorum-state`, if that names other voters.
    outdated: Option<ElectionState>,
    /// The ids of the last start and of this one, if the change lacks its confirmation.
    unconfirmed: Option<[Vec<i32>; 2]>,
}

impl Configured {
    /// A controller needs a confirmation to start with other voters. A voter may become a broker: the others then
    /// have to confirm that.
    pub(super) fn read(disk: &dyn Disk, dir: &Path, config: &ServerConfig) -> Result<Self, LoadError> {
        let mut now: Vec<i32> = config.quorum_voters.iter().map(|voter| voter.id).collect();
        now.sort_unstable();
        let text = read(disk, &dir.join(QUORUM_STATE_FILE), QUORUM_STATE_BYTES_MAX)?;
        // Before the first election, there is nothing to lose.
        let election = ElectionState::parse(&text).ok().filter(|election| election.epoch > LeaderEpoch(0));
        let before = election.and(ElectionState::static_voters(&text));
        let Some(before) = before.filter(|before| !now.is_empty() && *before != now) else {
            return Ok(Self { dir: dir.to_owned(), outdated: None, unconfirmed: None });
        };
        // This node has not counted in any quorum, and will ask all others before it does.
        let is_newcomer = before.is_empty() && now.len() > 1 && marks::exists(disk, dir, files::RECOVERING)?;
        let file = dir.join(files::VOTERS);
        let is_unconfirmed =
            config.roles.controller && !is_newcomer && ids(&read(disk, &file, CONFIRMATION_BYTES_MAX)?) != now;
        Ok(Self { dir: dir.to_owned(), outdated: election, unconfirmed: is_unconfirmed.then_some([before, now]) })
    }

    pub(super) fn status(&self) -> StaticVoters {
        match (&self.unconfirmed, self.outdated) {
            (Some(_), _) => StaticVoters::Unconfirmed,
            (None, Some(_)) => StaticVoters::Changed,
            (None, None) => StaticVoters::Unchanged,
        }
    }

    pub(super) fn error(self) -> Option<LoadError> {
        Some(LoadError::OtherVoters { file: self.dir.join(files::VOTERS), lists: self.unconfirmed? })
    }

    /// Writes down the voters of this start, and removes the confirmation, so that it permits no later change.
    pub(super) fn write(&self, disk: &dyn Disk, voters: &VoterSet) {
        let written = self.outdated.map_or(Ok(()), |election| {
            let text = raft::quorum_state::with_checksum(&election.to_text(0, voters));
            replace_file(disk, &self.dir.join(QUORUM_STATE_FILE), text.as_bytes())
        });
        let file = self.dir.join(files::VOTERS);
        if let Err(error) = written.and_then(|()| if disk.size(&file).is_ok() { disk.unlink(&file) } else { Ok(()) }) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot save the configured voters");
        }
    }
}

/// The text of a file; empty if there is none.
fn read(disk: &dyn Disk, path: &Path, bytes_max: u64) -> Result<String, LoadError> {
    Ok(String::from_utf8_lossy(&marks::read_optional(disk, path, bytes_max)?.unwrap_or_default()).into_owned())
}

/// The numbers in a text, in ascending order. PowerShell writes UTF-16, which has a NUL beside each digit.
fn ids(text: &str) -> Vec<i32> {
    let text = text.replace('\0', "");
    let mut ids: Vec<i32> = text.split(|c: char| !c.is_ascii_digit()).flat_map(str::parse).collect();
    ids.sort_unstable();
    ids
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_confirmation_is_read_however_it_was_saved() {
        let utf16 = "\u{feff}1, 12\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        for bytes in [&b"1 12\n"[..], b"[12,1]", b"\xef\xbb\xbf1\r\n12\r\n", &utf16] {
            assert_eq!(super::ids(&String::from_utf8_lossy(bytes)), [1, 12]);
        }
    }
}
