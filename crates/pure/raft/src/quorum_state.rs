//! The state that a voter must never forget: the file `quorum-state`.
//!
//! A node that has voted in an epoch must not vote for another candidate in it. A node that has led an epoch must not
//! lead it again with a shorter log. Both are true even after a restart, because the node syncs the election to disk
//! before it tells any other node about it. The file is one line of JSON in one of two versions:
//!
//! ```text
//! 0  {"clusterId":"","leaderId":1,"leaderEpoch":2,"votedId":-1,"appliedOffset":0,
//!     "currentVoters":[{"voterId":1}],"data_version":0}                                   kraft.version 0
//! 1  {"leaderId":1,"leaderEpoch":1,"votedId":-1,
//!     "votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}                       kraft.version 1
//! ```
//!
//! `-1` means "none". In version 0, the cluster id and the applied offset are written as in Kafka, but never read.
//!
//! Kafka reads only that line. Milena adds a second one with a checksum, because a flipped digit is still valid JSON.
//!
//! Source: Kafka `FileQuorumStateStore`, `ElectionState`.

use protocol::types::{BrokerId, LeaderEpoch, Uuid};
use serde_json::Value;

use crate::voters::{ReplicaKey, VoterSet};

/// The file's name, in the directory of the metadata log.
pub const QUORUM_STATE_FILE: &str = "quorum-state";

const CHECKSUM_PREFIX: &str = "crc32c=";

/// The state of the election in an epoch, as far as this replica knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionState {
    /// The epoch; 0 before the first election.
    pub epoch: LeaderEpoch,
    /// The winner, if known.
    pub leader: Option<BrokerId>,
    /// The candidate that got this replica's vote.
    pub voted: Option<ReplicaKey>,
}

impl ElectionState {
    /// Parses `quorum-state`. Unknown fields are ignored, and the checksum is optional.
    ///
    /// # Errors
    /// Anything that Kafka would not write. The replica has then forgotten its vote.
    pub fn parse(text: &str) -> Result<Self, QuorumStateError> {
        let line = first_line(text);
        if stored_checksum(text).is_some_and(|stored| stored != crc32c::crc32c(line.as_bytes())) {
            return Err(QuorumStateError::Checksum);
        }
        let value: Value = serde_json::from_str(line).map_err(|e| QuorumStateError::Json { column: e.column() })?;
        let version = number(&value, "data_version")?;
        if !(0..=1).contains(&version) {
            return Err(QuorumStateError::Version { version });
        }
        let epoch = number(&value, "leaderEpoch")?;
        // There must be a higher epoch for the next election.
        let epoch = i32::try_from(epoch).ok().filter(|epoch| (0..i32::MAX).contains(epoch));
        let epoch = epoch.ok_or(QuorumStateError::Field { name: "leaderEpoch" })?;
        let voted = match (id(&value, "votedId")?, version) {
            (None, _) => None,
            (Some(id), 0) => Some(ReplicaKey { id, directory_id: None }),
            (Some(id), _) => {
                let directory = value.get("votedDirectoryId").and_then(Value::as_str);
                let directory: Option<Uuid> = directory.and_then(|text| text.parse().ok());
                Some(ReplicaKey::new(id, directory.ok_or(QuorumStateError::Field { name: "votedDirectoryId" })?))
            }
        };
        Ok(Self { epoch: LeaderEpoch(epoch), leader: id(&value, "leaderId")?, voted })
    }

    /// The ids of the voters in a `quorum-state` of version 0, in ascending order; `None` if it does not list them.
    #[must_use]
    pub fn static_voters(text: &str) -> Option<Vec<i32>> {
        let value: Value = serde_json::from_str(first_line(text)).ok()?;
        let voters = value.get("currentVoters")?.as_array()?.iter();
        let mut ids: Vec<i32> = voters.map(|voter| Some(id(voter, "voterId").ok()??.0)).collect::<Option<_>>()?;
        ids.sort_unstable();
        Some(ids)
    }

    /// Formats `quorum-state` without a newline, as Kafka does at this level of `kraft.version`.
    #[must_use]
    pub fn to_text(&self, kraft_version: i16, voters: &VoterSet) -> String {
        let leader = self.leader.map_or(-1, |id| id.0);
        let voted = self.voted.map_or(-1, |key| key.id.0);
        let epoch = self.epoch;
        if kraft_version == 0 {
            let voters: Vec<_> = voters.iter().map(|voter| format!(r#"{{"voterId":{}}}"#, voter.key.id)).collect();
            format!(
                r#"{{"clusterId":"","leaderId":{leader},"leaderEpoch":{epoch},"votedId":{voted},"appliedOffset":0,"currentVoters":[{}],"data_version":0}}"#,
                voters.join(",")
            )
        } else {
            let directory = self.voted.map_or(Uuid::ZERO, |key| key.directory_id_or_zero());
            format!(
                r#"{{"leaderId":{leader},"leaderEpoch":{epoch},"votedId":{voted},"votedDirectoryId":"{directory}","data_version":1}}"#
            )
        }
    }

    /// Whether this replica voted for `key`. A vote without a directory id applies to the whole node.
    #[must_use]
    pub fn voted_for(&self, key: ReplicaKey) -> bool {
        self.voted.is_some_and(|voted| voted.id == key.id && (voted.directory_id.is_none() || voted == key))
    }
}

/// The content of `quorum-state` for the result of [`ElectionState::to_text`].
#[must_use]
pub fn with_checksum(line: &str) -> String {
    format!("{line}\n{CHECKSUM_PREFIX}{:08x}", crc32c::crc32c(line.as_bytes()))
}

fn stored_checksum(text: &str) -> Option<u32> {
    let digits = text.split_once('\n')?.1.strip_prefix(CHECKSUM_PREFIX)?.get(..8)?;
    u32::from_str_radix(digits, 16).ok()
}

/// A power cut may leave NULs behind the line, if the file was growing.
fn first_line(text: &str) -> &str {
    text.split(['\n', '\0']).next().unwrap_or_default()
}

fn number(value: &Value, name: &'static str) -> Result<i64, QuorumStateError> {
    value.get(name).and_then(Value::as_i64).ok_or(QuorumStateError::Field { name })
}

/// The id of a node; `None` for -1.
fn id(value: &Value, name: &'static str) -> Result<Option<BrokerId>, QuorumStateError> {
    match i32::try_from(number(value, name)?) {
        Ok(-1) => Ok(None),
        Ok(id) if id >= 0 => Ok(Some(BrokerId(id))),
        _ => Err(QuorumStateError::Field { name }),
    }
}

/// Why `quorum-state` is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumStateError {
    /// The first line does not match the checksum in the second.
    #[error("{QUORUM_STATE_FILE} does not match its checksum")]
    Checksum,
    /// The first line is not JSON.
    #[error("{QUORUM_STATE_FILE} is not JSON (column {column})")]
    Json {
        /// The position, counted from 1.
        column: usize,
    },
    /// The version is not supported.
    #[error("{QUORUM_STATE_FILE} has data_version {version}; only 0 and 1 are supported")]
    Version {
        /// The file's `data_version`.
        version: i64,
    },
    /// A field is missing or invalid.
    #[error("{QUORUM_STATE_FILE} has no valid '{name}'")]
    Field {
        /// Its name.
        name: &'static str,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OBSERVED: &str =
        r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;

    #[test]
    fn apache_kafka_s_file_is_read_and_written_byte_for_byte() {
        let state = ElectionState { epoch: LeaderEpoch(1), leader: Some(BrokerId(1)), voted: None };
        assert_eq!(ElectionState::parse(OBSERVED), Ok(state));
        assert_eq!(state.to_text(1, &VoterSet::default()), OBSERVED);
        for padding in ["\n\n", "\r\n", "\0\0"] {
            assert_eq!(ElectionState::parse(&format!("{OBSERVED}{padding}")), Ok(state));
        }
        let voters = VoterSet::from_static("1@a:1,2@b:2", "C").unwrap();
        assert_eq!(ElectionState::static_voters(OBSERVED), None);
        assert_eq!(ElectionState::static_voters(&state.to_text(0, &voters)), Some(vec![1, 2]));
        assert_eq!(
            state.to_text(0, &voters),
            r#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1},{"voterId":2}],"data_version":0}"#
        );
    }

    #[test]
    fn what_kafka_would_not_write_is_refused_and_named() {
        let with = |from: &str, to: &str| ElectionState::parse(&OBSERVED.replace(from, to));
        assert_eq!(ElectionState::parse(""), Err(QuorumStateError::Json { column: 0 }));
        assert_eq!(ElectionState::parse(&OBSERVED[..40]), Err(QuorumStateError::Json { column: 40 }));
        assert_eq!(ElectionState::parse("[]"), Err(QuorumStateError::Field { name: "data_version" }));
        assert_eq!(with(r#"n":1}"#, r#"n":2}"#), Err(QuorumStateError::Version { version: 2 }));
        for epoch in ["-1", "2147483647", "1.5", "null", "99999999999"] {
            let text = format!(r#""leaderEpoch":{epoch}"#);
            assert_eq!(with(r#""leaderEpoch":1"#, &text), Err(QuorumStateError::Field { name: "leaderEpoch" }));
        }
        assert_eq!(with(r#""leaderId":1"#, r#""leaderId":-2"#), Err(QuorumStateError::Field { name: "leaderId" }));
        assert_eq!(with(r#""votedId":-1,"#, ""), Err(QuorumStateError::Field { name: "votedId" }));
        let voted = OBSERVED.replace(r#""votedId":-1"#, r#""votedId":3"#).replace("AAAA\"", "AAA\"");
        assert_eq!(ElectionState::parse(&voted), Err(QuorumStateError::Field { name: "votedDirectoryId" }));
    }

    #[test]
    fn a_vote_without_a_directory_was_for_the_node() {
        let key = ReplicaKey::new(BrokerId(1), Uuid([7; 16]));
        let voted = |voted| ElectionState { epoch: LeaderEpoch(3), leader: None, voted };
        assert!(voted(Some(key)).voted_for(key));
        assert!(voted(Some(ReplicaKey { directory_id: None, ..key })).voted_for(key));
        assert!(!voted(Some(ReplicaKey::new(BrokerId(1), Uuid([8; 16])))).voted_for(key));
        assert!(!voted(None).voted_for(key));
    }

    proptest! {
        #[test]
        fn an_election_survives_its_file(
            epoch in 0..i32::MAX, leader in proptest::option::of(0..i32::MAX),
            voted in proptest::option::of((0..i32::MAX, any::<[u8; 16]>())), kraft_version in 0i16..=1,
        ) {
            let voted = voted.map(|(id, directory)| match kraft_version {
                0 => ReplicaKey { id: BrokerId(id), directory_id: None },
                _ => ReplicaKey::new(BrokerId(id), Uuid(directory)),
            });
            let state = ElectionState { epoch: LeaderEpoch(epoch), leader: leader.map(BrokerId), voted };
            prop_assert_eq!(ElectionState::parse(&state.to_text(kraft_version, &VoterSet::default())), Ok(state));
        }

        #[test]
        fn no_text_makes_the_reader_panic(
            text in any::<String>(), cut in 0..OBSERVED.len(), byte in any::<char>(),
        ) {
            let _ = ElectionState::parse(&text);
            let mut damaged = OBSERVED.to_owned();
            damaged.insert(cut, byte);
            let _ = ElectionState::parse(&damaged);
        }
    }
}
