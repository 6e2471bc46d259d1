//! The client's half of a fetch session (KIP-227): it remembers what the leader knows about our partitions, so that a
//! request contains only changes.
//!
//! There is one request at a time. Between two requests, [`want`](FetchSession::want) and
//! [`leave`](FetchSession::leave) change what the next one asks for. Call neither while a request is under way, because
//! its answer refers to what it asked for ([`asked`](FetchSession::asked)).
//!
//! A session ends with a lost or unexpected answer. The next request then contains everything, and closes the old
//! session.
//!
//! The server's half is [`fetch_session`](crate::fetch_session).
//!
//! Source: Kafka `FetchSessionHandler`, `FetchMetadata`.

use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{Offset, Uuid},
};

use super::{EpochEnd, Position};
use crate::fetch_session::next_epoch;

/// A partition by the id of its topic.
pub type Key = (Uuid, i32);

/// What to fetch from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// Where to continue.
    pub position: Position,
    /// Where the follower's log begins.
    pub log_start: Offset,
    /// How far the follower has compacted it; -1 if the topic is not compacted.
    pub cleaned_offset: Offset,
    /// Its [compaction basis](super::compacted), until its log has reached that.
    pub compaction_basis: Option<EpochEnd>,
}

/// The parts of a request that depend on the session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchData {
    /// The session; 0 for none.
    pub id: i32,
    /// The number of the request in the session; 0 opens one.
    pub epoch: i32,
    /// The partitions that are new or have changed; all of them if the request opens a session.
    pub partitions: Vec<(Key, Wanted)>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<Key>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct FetchSession {
    id: i32,
    /// The epoch of the next request; 0 if that contains everything.
    epoch: i32,
    wanted: SortedMap<Key, Wanted>,
    /// Partitions in `wanted` that are new to the leader, or have another position there.
    changed: SortedSet<Key>,
    /// Partitions that the leader may know, but that are no longer wanted.
    forgotten: SortedSet<Key>,
    /// The last partition that got records. A full request begins after it, because an answer has limited space.
    last: Option<Key>,
}

impl FetchSession {
    /// Asks for a partition from the next request on, or changes its position.
    pub fn want(&mut self, key: Key, wanted: Wanted) {
        if self.wanted.insert(key, wanted) != Some(wanted) {
            self.changed.insert(key);
        }
        self.forgotten.remove(&key);
    }

    /// Stops asking for a partition.
    pub fn leave(&mut self, key: Key) {
        self.changed.remove(&key);
        if self.wanted.remove(&key).is_some() {
            self.forgotten.insert(key);
        }
    }

    /// What the last request asked for in a partition.
    #[must_use]
    pub fn asked(&self, key: Key) -> Option<&Wanted> {
        self.wanted.get(&key)
    }

    /// Whether nothing is wanted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// The next request. It must be followed by [`answered`](Self::answered) or [`lost`](Self::lost).
    pub fn request(&mut self) -> FetchData {
        let (changed, forgotten) = (std::mem::take(&mut self.changed), std::mem::take(&mut self.forgotten));
        if self.epoch != 0 {
            let changed = changed.into_iter().map(|key| (key, self.wanted[&key])).collect();
            let forgotten = forgotten.into_iter().collect();
            return FetchData { id: self.id, epoch: self.epoch, partitions: changed, forgotten };
        }
        let all = self.wanted.iter().map(|(&key, &wanted)| (key, wanted));
        let (mut partitions, others): (Vec<_>, Vec<_>) = all.partition(|(key, _)| Some(*key) > self.last);
        partitions.extend(others);
        FetchData { id: self.id, epoch: 0, partitions, forgotten: Vec::new() }
    }

    /// Takes an answer.
    ///
    /// # Arguments
    /// - `error`: the error of the whole answer.
    /// - `id`: the session in the answer.
    /// - `named`: its partitions, and whether they have records.
    ///
    /// # Returns
    /// Whether the partitions in the answer are valid. A partition that is missing has no news.
    #[must_use]
    pub fn answered(&mut self, error: ErrorCode, id: i32, named: impl IntoIterator<Item = (Key, bool)>) -> bool {
        if error != ErrorCode::NONE {
            self.id = if error == ErrorCode::FETCH_SESSION_ID_NOT_FOUND { 0 } else { self.id };
            self.epoch = 0;
            return false;
        }
        // Only a full response has to list every partition.
        let mut listed = (self.epoch == 0).then(SortedSet::new);
        let (mut last, mut is_expected) = (None, true);
        for (key, has_records) in named {
            is_expected &= self.wanted.contains_key(&key);
            last = last.max(has_records.then_some(key));
            if let Some(listed) = &mut listed {
                listed.insert(key);
            }
        }
        if !is_expected || listed.is_some_and(|listed| listed.len() < self.wanted.len()) {
            // Something is missing or unexpected, so the two halves do not agree on the session.
            self.lost();
            return false;
        }
        self.last = last.or(self.last);
        // Without an id, there is no session, or it was closed.
        (self.id, self.epoch) = if id == 0 { (0, 0) } else { (id, next_epoch(self.epoch)) };
        true
    }

    /// Call this if there was no answer, or an invalid one. What the leader remembers is unknown then.
    pub fn lost(&mut self) {
        self.epoch = 0;
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::LeaderEpoch;

    use super::*;
    use crate::fetch_session::{
        FetchContext, FetchPartition, FetchSessions, SentPartitionState, Session, SessionRequest, TopicKey,
    };

    fn key(partition: i32) -> Key {
        (Uuid([1; 16]), partition)
    }

    fn at(offset: i64) -> Wanted {
        let position = Position { epoch: LeaderEpoch(1), offset: Offset(offset), last_epoch: LeaderEpoch(0) };
        Wanted { position, log_start: Offset(0), cleaned_offset: Offset::NONE, compaction_basis: None }
    }

    fn with(partitions: i32) -> FetchSession {
        let mut session = FetchSession::default();
        (0..partitions).for_each(|partition| session.want(key(partition), at(0)));
        session
    }

    fn asks_for(data: &FetchData) -> Vec<i32> {
        data.partitions.iter().map(|((_, partition), _)| *partition).collect()
    }

    fn all(partitions: i32) -> Vec<(Key, bool)> {
        (0..partitions).map(|partition| (key(partition), false)).collect()
    }

    #[test]
    fn only_changes_are_sent_once_there_is_a_session() {
        let mut session = with(3);
        let first = session.request();
        assert_eq!((first.id, first.epoch, asks_for(&first)), (0, 0, vec![0, 1, 2]));
        assert!(session.answered(ErrorCode::NONE, 7, all(3)));
        session.want(key(0), at(0));
        session.want(key(1), at(5));
        session.leave(key(2));
        session.want(key(3), at(0));
        let second = session.request();
        assert_eq!((second.id, second.epoch, asks_for(&second)), (7, 1, vec![1, 3]));
        assert_eq!(second.forgotten, [key(2)]);
        assert!(session.answered(ErrorCode::NONE, 7, []), "no news are good news");
        assert_eq!(session.request(), FetchData { id: 7, epoch: 2, ..FetchData::default() });
    }

    #[test]
    fn a_partition_that_left_and_came_back_is_not_removed() {
        let mut session = with(1);
        session.request();
        assert!(session.answered(ErrorCode::NONE, 7, all(1)));
        session.leave(key(0));
        session.want(key(0), at(0));
        let data = session.request();
        assert_eq!((asks_for(&data), data.forgotten), (vec![0], vec![]));
    }

    #[test]
    fn after_a_lost_answer_everything_is_asked_for_again_and_the_old_session_is_closed() {
        let mut session = with(2);
        session.request();
        assert!(session.answered(ErrorCode::NONE, 7, all(2)));
        session.request();
        session.lost();
        let data = session.request();
        assert_eq!((data.id, data.epoch, asks_for(&data)), (7, 0, vec![0, 1]));
        assert!(!session.answered(ErrorCode::INVALID_FETCH_SESSION_EPOCH, 0, []));
        assert_eq!(session.request().id, 7);
        assert!(!session.answered(ErrorCode::FETCH_SESSION_ID_NOT_FOUND, 0, []));
        assert_eq!(session.request().id, 0);
    }

    #[test]
    fn an_answer_with_unknown_or_missing_partitions_does_not_count() {
        let mut session = with(2);
        session.request();
        assert!(!session.answered(ErrorCode::NONE, 7, all(1)), "one is missing");
        session.request();
        assert!(session.answered(ErrorCode::NONE, 7, all(2)));
        session.request();
        assert!(!session.answered(ErrorCode::NONE, 7, all(3)), "nobody asked for one");
        assert_eq!(session.request().epoch, 0);
    }

    #[test]
    fn without_a_session_each_partition_is_the_first_in_turn() {
        let mut session = with(3);
        for first in [0, 1, 2, 0] {
            let data = session.request();
            assert_eq!(asks_for(&data)[0], first);
            let named = (0..3).map(|partition| (key(partition), partition == first));
            assert!(session.answered(ErrorCode::NONE, 0, named));
        }
    }

    /// Both halves together: whatever changes, the leader knows what the follower wants.
    #[test]
    fn the_leader_knows_what_is_wanted() {
        let (mut client, mut server) = (with(4), FetchSessions::default());
        let now = protocol::types::Monotonic(0);
        let convert = |(key, wanted): (Key, Wanted)| FetchPartition {
            topic: TopicKey::Id(key.0),
            partition: key.1,
            offset: wanted.position.offset,
            max_bytes: 1,
            current_leader_epoch: wanted.position.epoch,
            last_fetched_epoch: wanted.position.last_epoch,
            log_start: wanted.log_start,
            cleaned_offset: wanted.cleaned_offset,
            compaction_basis: wanted.compaction_basis,
        };
        let told = SentPartitionState {
            error: ErrorCode::NONE,
            high_watermark: Offset(0),
            log_start: Offset(0),
            has_records: false,
            // So that the leader looks at all partitions each time.
            recheck: true,
        };
        let mut chance = 1_u32;
        for round in 0..500 {
            for _ in 0..3 {
                chance = chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let partition = key((chance >> 8) as i32 % 6);
                match chance >> 28 {
                    0..6 => client.leave(partition),
                    _ => client.want(partition, at(i64::from(chance >> 20) % 7)),
                }
            }
            let data = client.request();
            let request = SessionRequest { id: data.id, epoch: data.epoch, by_id: true };
            let forgotten = data.forgotten.iter().map(|key| (TopicKey::Id(key.0), key.1));
            let known = server.fetch(request, data.partitions.into_iter().map(convert).collect(), forgotten, now);
            let (mut known, id) = match known.expect("the session is known") {
                FetchContext::Full(all) => {
                    let answered = all.iter().map(|one| (one.clone(), told));
                    assert!(server.insert(round + 1, Session::new((), true, true, answered, now)));
                    (all, round + 1)
                }
                FetchContext::Incremental { due, has_others } => {
                    assert!(!has_others, "all are due");
                    (due.into_iter().map(|(_, wanted)| wanted).collect(), data.id)
                }
                FetchContext::Sessionless(_) => panic!("nobody asked for that"),
            };
            known.sort_by_key(|partition| partition.partition);
            let wanted = client.wanted.iter().map(|(&key, &wanted)| convert((key, wanted)));
            assert_eq!(known, wanted.collect::<Vec<_>>(), "in round {round}");
            if round % 50 == 49 {
                client.lost();
            } else {
                let named = known.iter().map(|partition| (key(partition.partition), false));
                assert!(client.answered(ErrorCode::NONE, id, named));
            }
        }
    }
}
