//! Lists the transactional ids that match a filter, for administrators.

use std::{fmt, sync::Arc};

use protocol::{
    ErrorCode,
    sorted::SortedSet,
    types::{Now, ProducerId},
};

use super::{
    TransactionCoordinator,
    request::TransactionError,
    state::{Status, Transaction},
};

/// Which transactional ids to list: those that match all conditions.
#[derive(Clone, Copy)]
pub struct Filter<'a> {
    /// Those in one of these states; `None` for all.
    pub states: Option<&'a [Status]>,
    /// Those of one of these producers; `None` for all.
    pub producers: Option<&'a SortedSet<ProducerId>>,
    /// Those whose transaction began longer ago than this; `None` for all. As in Kafka, they include those that never
    /// had one.
    pub longer_than_ms: Option<i64>,
    /// Those whose name matches.
    pub matches: &'a dyn Fn(&str) -> bool,
    /// Reserves this many bytes of the memory limit for the whole response. Once it returns `false`, the limit is
    /// reached.
    pub room: &'a dyn Fn(usize) -> bool,
}

impl fmt::Debug for Filter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").field("states", &self.states).finish_non_exhaustive()
    }
}

/// A transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The transactional id.
    pub transactional_id: Arc<str>,
    /// Its producer.
    pub producer_id: ProducerId,
    /// How far its transaction is.
    pub status: Status,
}

impl TransactionCoordinator {
    pub(super) fn describe(&self, id: &str, room: &dyn Fn(usize) -> bool) -> Result<Box<Transaction>, ErrorCode> {
        let (_, transaction) = self.state.get(id).ok_or(TransactionError::NoSuchId.code())?;
        let bytes =
            |(topic, partitions): (&Arc<str>, &SortedSet<i32>)| topic.len() + partitions.len() * size_of::<i32>();
        let size = size_of::<Transaction>() + transaction.partitions.iter().map(bytes).sum::<usize>();
        if room(size) { Ok(Box::new(transaction.clone())) } else { Err(ErrorCode::INVALID_REQUEST) }
    }

    pub(super) fn list(&self, filter: &Filter<'_>, now: Now) -> Result<Vec<Listed>, ErrorCode> {
        let mut listed = Vec::new();
        for (id, transaction) in self.state.iter() {
            let age_ms = now.wall.0.saturating_sub(transaction.started.0);
            if filter.states.is_some_and(|states| !states.contains(&transaction.status))
                || filter.producers.is_some_and(|producers| !producers.contains(&transaction.producer_id))
                || filter.longer_than_ms.is_some_and(|limit| age_ms <= limit)
                || !(filter.matches)(id)
            {
                continue;
            }
            if !(filter.room)(size_of::<Listed>() + id.len()) {
                return Err(ErrorCode::INVALID_REQUEST);
            }
            let (producer_id, status) = (transaction.producer_id, transaction.status);
            listed.push(Listed { transactional_id: Arc::clone(id), producer_id, status });
        }
        Ok(listed)
    }
}
