//! Share sessions: the broker remembers which partitions a member of a share group wants (KIP-932).
//!
//! A session belongs to a member of a group, and ends with its connection. Epoch 0 opens one, with all partitions. The
//! next requests have the epochs 1, 2, 3 and so on, and contain only the partitions to add or remove. Epoch -1 ends the
//! session, and releases everything that the member has acquired. ShareFetch and ShareAcknowledge share the epochs.
//!
//! Source: Kafka `ShareSessionCache`, `SharePartitionManager.newContext`, `acknowledgeSessionUpdate`.

use std::{net::SocketAddr, sync::Arc};

use indexmap::IndexMap;
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::Uuid,
};

use crate::fetch_session::next_epoch;

/// Opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// Ends a session.
pub const FINAL_EPOCH: i32 = -1;

/// A partition by the id of its topic.
pub type Key = (Uuid, i32);

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// The group.
    pub group: Arc<str>,
    /// The member.
    pub id: Arc<str>,
}

/// Why a request is refused as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionError {
    /// There is no such session.
    NotFound,
    /// The epoch is not the next one. The session does not change.
    WrongEpoch,
    /// There are too many sessions.
    LimitReached,
    /// A client that opens a session cannot have acquired anything yet.
    AcknowledgesAtOnce,
}

impl SessionError {
    /// Kafka's code.
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::SHARE_SESSION_NOT_FOUND,
            Self::WrongEpoch => ErrorCode::INVALID_SHARE_SESSION_EPOCH,
            Self::LimitReached => ErrorCode::SHARE_SESSION_LIMIT_REACHED,
            Self::AcknowledgesAtOnce => ErrorCode::INVALID_REQUEST,
        }
    }
}

#[derive(Debug)]
struct Session {
    /// The epoch that the next request must have.
    epoch: i32,
    connection: SocketAddr,
    /// The partitions. The value is whether the next answer must contain the partition, even without news.
    partitions: IndexMap<Key, bool, foldhash::fast::FixedState>,
}

/// The share sessions of a broker.
#[derive(Debug)]
pub struct ShareSessions {
    sessions: SortedMap<Member, Session>,
    by_connection: SortedMap<SocketAddr, Vec<Member>>,
    most: usize,
}

/// The parts of a ShareFetch that concern its session.
#[derive(Clone, Debug)]
pub struct Fetch {
    /// The epoch.
    pub epoch: i32,
    /// The partitions in the request.
    pub partitions: Vec<Key>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<Key>,
    /// Whether it acknowledges records.
    pub acknowledges: bool,
    /// The connection of the request.
    pub connection: SocketAddr,
}

impl ShareSessions {
    /// `most` is `group.share.max.share.sessions`.
    #[must_use]
    pub const fn new(most: usize) -> Self {
        Self { sessions: SortedMap::new(), by_connection: SortedMap::new(), most }
    }

    /// The number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there are no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Whether a member of the group has a session.
    #[must_use]
    pub fn has_group(&self, group: &Arc<str>) -> bool {
        let first = Member { group: Arc::clone(group), id: Arc::default() };
        self.sessions.range(first..).next().is_some_and(|(member, _)| member.group == *group)
    }

    /// The partitions that a ShareFetch wants. Each request begins with a different one, so that none is always last. A
    /// final request wants none.
    ///
    /// # Errors
    /// The whole request is refused.
    pub fn fetch(&mut self, member: &Member, request: Fetch) -> Result<Vec<Key>, SessionError> {
        match request.epoch {
            FINAL_EPOCH if self.sessions.contains_key(member) => Ok(Vec::new()),
            FINAL_EPOCH => Err(SessionError::NotFound),
            INITIAL_EPOCH if request.acknowledges => Err(SessionError::AcknowledgesAtOnce),
            INITIAL_EPOCH => {
                self.close(member);
                if self.sessions.len() >= self.most {
                    return Err(SessionError::LimitReached);
                }
                let partitions = request.partitions.into_iter().map(|key| (key, false)).collect::<IndexMap<_, _, _>>();
                let wanted = partitions.keys().copied().collect();
                let session = Session { epoch: next_epoch(INITIAL_EPOCH), connection: request.connection, partitions };
                self.by_connection.entry(request.connection).or_default().push(member.clone());
                self.sessions.insert(member.clone(), session);
                Ok(wanted)
            }
            epoch => {
                let session = self.next(member, epoch)?;
                for key in request.partitions {
                    session.partitions.entry(key).or_insert(true);
                }
                if !request.forgotten.is_empty() {
                    let forgotten = request.forgotten.into_iter().collect::<SortedSet<_>>();
                    session.partitions.retain(|key, _| !forgotten.contains(key));
                }
                let mut wanted = session.partitions.keys().copied().collect::<Vec<_>>();
                if !wanted.is_empty() {
                    let first = usize::try_from(epoch).unwrap_or(0) % wanted.len();
                    wanted.rotate_left(first);
                }
                Ok(wanted)
            }
        }
    }

    /// Checks the epoch of a ShareAcknowledge, and moves the session to the next one.
    ///
    /// # Errors
    /// The whole request is refused.
    pub fn acknowledge(&mut self, member: &Member, epoch: i32) -> Result<(), SessionError> {
        match epoch {
            INITIAL_EPOCH => Err(SessionError::WrongEpoch),
            FINAL_EPOCH if self.sessions.contains_key(member) => Ok(()),
            FINAL_EPOCH => Err(SessionError::NotFound),
            epoch => self.next(member, epoch).map(|_| ()),
        }
    }

    fn next(&mut self, member: &Member, epoch: i32) -> Result<&mut Session, SessionError> {
        let session = self.sessions.get_mut(member).ok_or(SessionError::NotFound)?;
        if session.epoch != epoch {
            return Err(SessionError::WrongEpoch);
        }
        session.epoch = next_epoch(epoch);
        Ok(session)
    }

    /// Whether an answer has to contain a partition. The first answer contains all. Later ones contain partitions that
    /// are new in the session, have records or an error, or had an error last time.
    pub fn is_told(&mut self, member: &Member, key: Key, has_records: bool, has_error: bool) -> bool {
        let owed = self.sessions.get_mut(member).and_then(|session| session.partitions.get_mut(&key));
        let is_owed = owed.is_none_or(|owed| std::mem::replace(owed, has_error));
        is_owed || has_records || has_error
    }

    /// Ends a session.
    ///
    /// # Returns
    /// Its partitions, in which the member may hold records; `None` if there was no session.
    pub fn close(&mut self, member: &Member) -> Option<Vec<Key>> {
        let session = self.sessions.remove(member)?;
        if let Some(members) = self.by_connection.get_mut(&session.connection) {
            members.retain(|other| other != member);
            if members.is_empty() {
                self.by_connection.remove(&session.connection);
            }
        }
        Some(session.partitions.into_keys().collect())
    }

    /// Ends the sessions of a closed connection.
    ///
    /// # Returns
    /// The members, with the partitions in which they may hold records.
    pub fn disconnected(&mut self, connection: &SocketAddr) -> Vec<(Member, Vec<Key>)> {
        let members = self.by_connection.get(connection).cloned().unwrap_or_default();
        members.into_iter().filter_map(|member| self.close(&member).map(|partitions| (member, partitions))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: Uuid = Uuid([7; 16]);

    fn member(id: &str) -> Member {
        Member { group: "g".into(), id: id.into() }
    }

    fn fetch(epoch: i32, partitions: &[i32]) -> Fetch {
        Fetch {
            epoch,
            partitions: partitions.iter().map(|index| (T, *index)).collect(),
            forgotten: Vec::new(),
            acknowledges: false,
            connection: ([127, 0, 0, 1], 9).into(),
        }
    }

    #[test]
    fn a_session_remembers_its_partitions_and_begins_with_another_one_each_time() {
        let mut sessions = ShareSessions::new(1);
        let keys = |indexes: &[i32]| Ok(indexes.iter().map(|index| (T, *index)).collect::<Vec<_>>());
        assert_eq!(sessions.fetch(&member("a"), fetch(0, &[0, 1])), keys(&[0, 1]));
        assert_eq!(sessions.fetch(&member("a"), fetch(1, &[2])), keys(&[1, 2, 0]));
        let forget = Fetch { forgotten: vec![(T, 1)], ..fetch(2, &[]) };
        assert_eq!(sessions.fetch(&member("a"), forget), keys(&[0, 2]));
        assert_eq!(sessions.fetch(&member("b"), fetch(0, &[0])), Err(SessionError::LimitReached));
    }

    #[test]
    fn fetches_and_acknowledgements_share_the_epochs() {
        let mut sessions = ShareSessions::new(9);
        assert_eq!(sessions.acknowledge(&member("a"), 1), Err(SessionError::NotFound));
        assert!(sessions.fetch(&member("a"), fetch(0, &[0])).is_ok());
        assert_eq!(sessions.acknowledge(&member("a"), 0), Err(SessionError::WrongEpoch));
        assert_eq!(sessions.acknowledge(&member("a"), 1), Ok(()));
        assert_eq!(sessions.fetch(&member("a"), fetch(1, &[])), Err(SessionError::WrongEpoch));
        assert!(sessions.fetch(&member("a"), fetch(2, &[])).is_ok());
        assert_eq!(sessions.acknowledge(&member("a"), FINAL_EPOCH), Ok(()));
        assert_eq!(sessions.close(&member("a")), Some(vec![(T, 0)]));
        assert_eq!(sessions.fetch(&member("a"), fetch(FINAL_EPOCH, &[])), Err(SessionError::NotFound));
    }

    #[test]
    fn a_session_ends_with_its_connection() {
        let mut sessions = ShareSessions::new(9);
        assert!(sessions.fetch(&member("a"), fetch(0, &[0])).is_ok());
        assert!(sessions.disconnected(&([127, 0, 0, 1], 8).into()).is_empty());
        assert_eq!(sessions.disconnected(&([127, 0, 0, 1], 9).into()), [(member("a"), vec![(T, 0)])]);
        assert!(sessions.is_empty() && sessions.by_connection.is_empty());
    }

    #[test]
    fn a_partition_is_mentioned_when_it_has_news() {
        let mut sessions = ShareSessions::new(9);
        assert!(sessions.fetch(&member("a"), fetch(0, &[0])).is_ok());
        assert!(sessions.fetch(&member("a"), fetch(1, &[1])).is_ok());
        let mut is_told = |index, records, error| sessions.is_told(&member("a"), (T, index), records, error);
        assert!(!is_told(0, false, false) && is_told(0, true, false));
        assert!(is_told(1, false, false) && !is_told(1, false, false), "it was new");
        assert!(is_told(1, false, true) && is_told(1, false, false), "the error is over");
    }
}
