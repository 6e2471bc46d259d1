//! The voters, and how they are stored.
//!
//! There are two ways to define the voters. *Static*: every node has the same `controller.quorum.voters`, with ids but
//! no directories, and `kraft.version` is 0. *Dynamic*: the log itself contains the voters in a KRaftVoters record, and
//! `kraft.version` is 1. A dynamic voter is identified by its id *and* the id of its log directory, so that a node with
//! a new disk is not the same voter as the one that may have voted before. The log always takes precedence over the
//! configuration.
//!
//! Source: Kafka `VoterSet`, `ReplicaKey`, `QuorumConfig.parseVoterConnections`; KIP-853.

use std::ops::RangeInclusive;

use protocol::{
    sorted::SortedMap,
    stored::control::{self, KRaftVersionFeature, VotersRecord},
    types::{BrokerId, Str, Uuid},
};

/// The levels of `kraft.version` that this node supports.
pub const KRAFT_VERSIONS: RangeInclusive<i16> = 0..=1;

/// A replica of the metadata log: a node and its directory for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// `node.id`.
    pub id: BrokerId,
    /// `directory.id` of `meta.properties`; `None` if only the node is known, as for static voters.
    pub directory_id: Option<Uuid>,
}

impl ReplicaKey {
    /// A leader answers its fetches, and keeps no record of them.
    pub const ANONYMOUS: Self = Self { id: BrokerId(-1), directory_id: None };

    /// A replica under repair, which also fetches from followers. Kafka's brokers allow the same id to do that.
    pub const REPAIRING: Self = Self { id: BrokerId(-2), directory_id: None };

    /// From protocol fields where the zero id means "no directory".
    #[must_use]
    pub fn new(id: BrokerId, directory_id: Uuid) -> Self {
        Self { id, directory_id: (!directory_id.is_zero()).then_some(directory_id) }
    }

    /// The id of the directory, or the zero id if it is unknown.
    #[must_use]
    pub fn directory_id_or_zero(&self) -> Uuid {
        self.directory_id.unwrap_or_default()
    }
}

/// An address of a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name of the listener, for example `CONTROLLER`.
    pub name: String,
    /// A host name or address.
    pub host: String,
    /// The port; 0 in a configuration that lets the system choose one.
    pub port: u16,
}

/// A voter, as in the KRaftVoters record.
#[derive(Clone, Debug)]
pub struct Voter {
    /// Its identity.
    pub key: ReplicaKey,
    /// Its controller listeners. Their order has no meaning: Apache Kafka writes them in the order of a hash map.
    pub endpoints: Vec<Endpoint>,
    /// The levels of `kraft.version` that it supports.
    pub kraft_versions: RangeInclusive<i16>,
}

impl PartialEq for Voter {
    fn eq(&self, other: &Self) -> bool {
        let has_all = |one: &Self, of: &Self| of.endpoints.iter().all(|endpoint| one.endpoints.contains(endpoint));
        (self.key, &self.kraft_versions) == (other.key, &other.kraft_versions)
            && has_all(self, other)
            && has_all(other, self)
    }
}

impl Eq for Voter {}

/// The voters, sorted by id. Without voters, there can be no leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet(SortedMap<BrokerId, Voter>);

impl VoterSet {
    /// A set with only this voter.
    #[must_use]
    pub fn of(voter: Voter) -> Self {
        Self(SortedMap::from([(voter.key.id, voter)]))
    }

    /// Parses `controller.quorum.voters`: `id@host:port`, separated by commas. `listener` is the name of the controller
    /// listener, which is the same for all. An empty text is an empty set.
    ///
    /// # Errors
    /// The first invalid voter, or an id that occurs twice.
    pub fn from_static(text: &str, listener: &str) -> Result<Self, VotersError> {
        Self::parse(text, |entry| static_voter(entry, listener).ok_or_else(|| VotersError::Static(entry.to_owned())))
    }

    /// Parses the voters for a formatter: `id@host:port:directory`, separated by commas. Otherwise the same as
    /// [`from_static`](Self::from_static).
    ///
    /// # Errors
    /// The first invalid voter, or an id that occurs twice.
    pub fn from_initial(text: &str, listener: &str) -> Result<Self, VotersError> {
        Self::parse(text, |entry| initial_voter(entry, listener).ok_or_else(|| VotersError::Initial(entry.to_owned())))
    }

    fn parse(text: &str, voter: impl Fn(&str) -> Result<Voter, VotersError>) -> Result<Self, VotersError> {
        let mut voters = SortedMap::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let voter = voter(entry)?;
            let id = voter.key.id;
            if voters.insert(id, voter).is_some() {
                return Err(VotersError::Twice(id));
            }
        }
        Ok(Self(voters))
    }

    /// Converts a KRaftVoters record.
    #[must_use]
    pub fn from_record(record: &VotersRecord<'_>) -> Self {
        let voter = |voter: &control::Voter<'_>| {
            let endpoint = |endpoint: &control::Endpoint<'_>| Endpoint {
                name: endpoint.name.to_text().into_owned(),
                host: endpoint.host.to_text().into_owned(),
                port: endpoint.port,
            };
            let versions = &voter.kraft_version_feature;
            Voter {
                key: ReplicaKey::new(voter.voter_id, voter.voter_directory_id),
                endpoints: voter.endpoints.iter().map(endpoint).collect(),
                kraft_versions: versions.min_supported_version..=versions.max_supported_version,
            }
        };
        Self(record.voters.iter().map(|v| (v.voter_id, voter(v))).collect())
    }

    /// Converts the set to a KRaftVoters record.
    #[must_use]
    pub fn to_record(&self) -> VotersRecord<'_> {
        let voter = |voter: &'_ Voter| control::Voter {
            voter_id: voter.key.id,
            voter_directory_id: voter.key.directory_id_or_zero(),
            endpoints: voter
                .endpoints
                .iter()
                .map(|e| control::Endpoint {
                    name: Str::from(e.name.clone()),
                    host: Str::from(e.host.clone()),
                    port: e.port,
                })
                .collect(),
            kraft_version_feature: KRaftVersionFeature {
                min_supported_version: *voter.kraft_versions.start(),
                max_supported_version: *voter.kraft_versions.end(),
            },
        };
        VotersRecord { version: 0, voters: self.0.values().map(voter).collect() }
    }

    /// The voters, sorted by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Voter> {
        self.0.values()
    }

    /// The number of voters.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no voters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The smallest number of voters that is a majority.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// The description of a voter.
    #[must_use]
    pub fn get(&self, id: BrokerId) -> Option<&Voter> {
        self.0.get(&id)
    }

    /// Whether `key` may vote. A voter without a directory id matches any replica of that node.
    #[must_use]
    pub fn is_voter(&self, key: ReplicaKey) -> bool {
        let voter = self.0.get(&key.id);
        voter.is_some_and(|v| v.key.directory_id.is_none() || v.key.directory_id == key.directory_id)
    }

    /// Whether `key` is the only voter.
    #[must_use]
    pub fn is_only_voter(&self, key: ReplicaKey) -> bool {
        self.len() == 1 && self.is_voter(key)
    }

    /// The same set with this voter, which replaces a voter of the same node.
    #[must_use]
    pub(crate) fn with(&self, voter: Voter) -> Self {
        let mut voters = self.0.clone();
        voters.insert(voter.key.id, voter);
        Self(voters)
    }

    /// The same set without this node.
    #[must_use]
    pub(crate) fn without(&self, id: BrokerId) -> Self {
        Self(self.0.iter().filter(|(known, _)| **known != id).map(|(&id, voter)| (id, voter.clone())).collect())
    }

    /// The same set with a new description of `voter`; `None` if nothing changes.
    ///
    /// # Panics
    /// If `voter` is not in the set. Only a leader calls this for itself, and a leader is always a voter.
    #[must_use]
    pub fn updated(&self, voter: &Voter) -> Option<Self> {
        assert!(self.is_voter(voter.key), "only a voter's own description is updated");
        if self.0.get(&voter.key.id) == Some(voter) {
            return None;
        }
        Some(self.with(voter.clone()))
    }
}

fn static_voter(entry: &str, listener: &str) -> Option<Voter> {
    let (id, address) = entry.split_once('@')?;
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let id = id.parse().ok().filter(|&id: &i32| id >= 0)?;
    let port = port.parse().ok()?;
    (!host.is_empty()).then(|| Voter {
        key: ReplicaKey { id: BrokerId(id), directory_id: None },
        endpoints: vec![Endpoint { name: listener.to_owned(), host: host.to_owned(), port }],
        // A static voter has not described itself, so we can only assume the first level.
        kraft_versions: 0..=0,
    })
}

fn initial_voter(entry: &str, listener: &str) -> Option<Voter> {
    let (voter, directory) = entry.rsplit_once(':')?;
    let voter = static_voter(voter, listener)?;
    let directory = directory.parse().ok().filter(|directory: &Uuid| !directory.is_zero())?;
    let key = ReplicaKey { directory_id: Some(directory), ..voter.key };
    Some(Voter { key, kraft_versions: KRAFT_VERSIONS, ..voter })
}

/// Why a list of voters is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VotersError {
    /// Not `id@host:port`.
    #[error("'{0}' is not a valid voter: use id@host:port, as in 1@localhost:9093")]
    Static(String),
    /// Not `id@host:port:directory`.
    #[error(
        "'{entry}' is not a valid voter: use id@host:port:directory, as in 1@localhost:9093:{}",
        Uuid([7; 16]), entry = .0
    )]
    Initial(String),
    /// An id occurs twice.
    #[error("voter {0} is listed twice")]
    Twice(BrokerId),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_voters_are_read_as_kafka_reads_them() {
        let voters = VoterSet::from_static("1@localhost:9093, 2@[::1]:9094,", "CONTROLLER").unwrap();
        let seen: Vec<_> =
            voters.iter().map(|v| (v.key.id.0, v.endpoints[0].host.as_str(), v.endpoints[0].port)).collect();
        assert_eq!(seen, [(1, "localhost", 9093), (2, "::1", 9094)]);
        assert!(VoterSet::from_static("", "CONTROLLER").unwrap().is_empty());
        for wrong in ["1", "1@", "1@host", "@host:1", "-1@host:1", "x@host:1", "1@:1", "1@host:70000"] {
            assert_eq!(VoterSet::from_static(wrong, "C"), Err(VotersError::Static(wrong.to_owned())));
        }
        assert_eq!(VoterSet::from_static("1@a:1,1@b:1", "C"), Err(VotersError::Twice(BrokerId(1))));
    }

    #[test]
    fn initial_voters_have_directories() {
        let (one, two) = (Uuid([1; 16]), Uuid([2; 16]));
        let voters = VoterSet::from_initial(&format!("1@localhost:9093:{one}, 2@[::1]:9094:{two}"), "C").unwrap();
        let seen: Vec<_> = voters.iter().map(|v| (v.key.directory_id, v.endpoints[0].host.as_str())).collect();
        assert_eq!(seen, [(Some(one), "localhost"), (Some(two), "::1")]);
        for wrong in
            ["1@host:1", "1@host:1:", "1@host:1:short", &format!("1@host:x:{one}"), &format!("1@host:1:{}", Uuid::ZERO)]
        {
            assert_eq!(VoterSet::from_initial(wrong, "C"), Err(VotersError::Initial(wrong.to_owned())));
        }
    }

    #[test]
    fn a_voter_has_its_endpoints_in_any_order() {
        let endpoint = |name: &str| Endpoint { name: name.to_owned(), host: "h".to_owned(), port: 9093 };
        let voter = |names: &[&str]| Voter {
            key: ReplicaKey::new(BrokerId(1), Uuid([1; 16])),
            endpoints: names.iter().map(|name| endpoint(name)).collect(),
            kraft_versions: KRAFT_VERSIONS,
        };
        let voters = VoterSet::of(voter(&["CONTROLLER", "LOCAL"]));
        assert_eq!(voters.updated(&voter(&["LOCAL", "CONTROLLER"])), None);
        for other in [&["CONTROLLER"][..], &["CONTROLLER", "OTHER"], &["CONTROLLER", "LOCAL", "OTHER"]] {
            assert!(voters.updated(&voter(other)).is_some(), "{other:?}");
        }
    }

    #[test]
    fn a_replaced_disk_is_another_voter_unless_the_voters_are_static() {
        let (old, new) = (Uuid([1; 16]), Uuid([2; 16]));
        let key = |directory| ReplicaKey::new(BrokerId(1), directory);
        let voters = VoterSet::from_static("1@h:1", "C").unwrap();
        assert!(voters.is_only_voter(key(old)) && voters.is_only_voter(key(new)));
        let voters = VoterSet::of(Voter { key: key(old), endpoints: Vec::new(), kraft_versions: 0..=1 });
        assert!(voters.is_only_voter(key(old)) && !voters.is_voter(key(new)));
    }
}
