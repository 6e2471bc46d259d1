//! The keys of control records, which brokers and quorums write between the data.
//!
//! A control batch contains only control records, and applications never see it. The key determines the type of the
//! value; [`stored::control`](crate::stored::control) has the values.
//!
//! Source: Kafka `ControlRecordType`; KIP-98, KIP-595, KIP-630, KIP-853.

/// The type of a control record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i16)]
pub enum ControlRecordType {
    /// A transaction was aborted.
    Abort = 0,
    /// A transaction was committed.
    Commit = 1,
    /// A new leader epoch begins.
    LeaderChange = 2,
    /// The start of a snapshot.
    SnapshotHeader = 3,
    /// The end of a complete snapshot.
    SnapshotFooter = 4,
    /// The level of `kraft.version`.
    KRaftVersion = 5,
    /// The voters of the quorum.
    KRaftVoters = 6,
    /// A mirror has stopped, so the producer IDs before this record belong to another cluster. The number is Milena's
    /// own, because Apache Kafka has not released KIP-1279's `MIRROR_PID_RESET`. Its clients skip unknown types.
    ProducerReset = 1279,
}

/// The version of the keys that Kafka writes.
const KEY_VERSION: i16 = 0;

impl ControlRecordType {
    /// The key of such a record: version 0 and the type, as an `i16` each.
    #[must_use]
    pub const fn key(self) -> [u8; 4] {
        let [a, b] = KEY_VERSION.to_be_bytes();
        let [c, d] = (self as i16).to_be_bytes();
        [a, b, c, d]
    }

    /// The type of the record with this key; `None` if the key is malformed or the type is unknown. Readers skip
    /// such records.
    ///
    /// Later versions of the key only append fields, so everything after the type is ignored.
    #[must_use]
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let &[a, b, c, d] = key.first_chunk()?;
        if i16::from_be_bytes([a, b]) < KEY_VERSION {
            return None;
        }
        Some(match i16::from_be_bytes([c, d]) {
            0 => Self::Abort,
            1 => Self::Commit,
            2 => Self::LeaderChange,
            3 => Self::SnapshotHeader,
            4 => Self::SnapshotFooter,
            5 => Self::KRaftVersion,
            6 => Self::KRaftVoters,
            1279 => Self::ProducerReset,
            _ => return None,
        })
    }
}
