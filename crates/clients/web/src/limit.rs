//! Concurrency limits that one user cannot exhaust for the others.

use std::sync::{Arc, Mutex};

use protocol::sorted::SortedMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::state::lock;

/// Each user can always hold one permit. Further ones count against both the user's limit and a shared pool.
pub(crate) struct Limit {
    per_user: usize,
    pool: Arc<Semaphore>,
    users: Mutex<SortedMap<String, Arc<Share>>>,
}

struct Share {
    first: Arc<Semaphore>,
    further: Arc<Semaphore>,
}

pub(crate) struct Permit {
    _own: OwnedSemaphorePermit,
    _pooled: Option<OwnedSemaphorePermit>,
    _share: Arc<Share>,
}

impl Limit {
    pub(crate) fn new(per_user: usize, pool: usize) -> Self {
        Self { per_user, pool: Semaphore::new(pool).into(), users: Mutex::default() }
    }

    fn share(&self, user: &str) -> Arc<Share> {
        let mut users = lock(&self.users);
        if let Some(share) = users.get(user) {
            return Arc::clone(share);
        }
        users.retain(|_, share| Arc::strong_count(share) > 1);
        let [first, further] = [1, self.per_user - 1].map(|permits| Semaphore::new(permits).into());
        Arc::clone(users.entry(user.to_owned()).or_insert(Share { first, further }.into()))
    }

    pub(crate) fn try_acquire(&self, user: &str) -> Option<Permit> {
        let (share, take) = (self.share(user), |of: &Arc<Semaphore>| Arc::clone(of).try_acquire_owned().ok());
        let (own, pooled) = match take(&share.first) {
            Some(first) => (first, None),
            None => (take(&share.further)?, Some(take(&self.pool)?)),
        };
        Some(Permit { _own: own, _pooled: pooled, _share: share })
    }

    pub(crate) async fn acquire(&self, user: &str) -> Permit {
        let share = self.share(user);
        let take = async |of: &Arc<Semaphore>| Arc::clone(of).acquire_owned().await.expect("it is never closed");
        let (own, pooled) = tokio::select! {
            biased;
            first = take(&share.first) => (first, None),
            further = async { (take(&share.further).await, Some(take(&self.pool).await)) } => further,
        };
        Permit { _own: own, _pooled: pooled, _share: share }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_user_gets_a_permit_whatever_the_others_hold() {
        let limit = Limit::new(3, 3);
        let all_of = |user| std::iter::from_fn(|| limit.try_acquire(user)).collect::<Vec<_>>();
        let (ann, bob, eve) = (all_of("ann"), all_of("bob"), all_of("eve"));
        assert_eq!([ann.len(), bob.len(), eve.len()], [3, 2, 1]);
        let waits = async |user| tokio::time::timeout(Duration::from_secs(1), limit.acquire(user)).await.is_err();
        assert_eq!([waits("ann").await, waits("eve").await, waits("joe").await], [true, true, false]);
        drop(ann);
        assert_eq!(all_of("eve").len(), 2);
    }
}
