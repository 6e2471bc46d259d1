//! The connections and snapshots of the users who are active.

use std::{
    cell::RefCell,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use protocol::sorted::SortedMap;

use crate::{auth::User, state::State};

/// Beyond these, the least recently used state loses its connections, or its snapshot.
const STATES_MAX: usize = 256;
const UNUSED_MAX: Duration = Duration::from_secs(3600);
const SNAPSHOT_BYTES_MAX: usize = 128 << 20;

/// Requests share a state only if the brokers would treat them alike. ACLs name hosts, so the address is part of that.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    user: Vec<u8>,
    address: IpAddr,
    must_delegate: bool,
}

/// Each state, and the time of its last use.
#[derive(Default)]
pub(crate) struct States(RefCell<SortedMap<Key, (Arc<State>, Instant)>>);

impl States {
    pub(crate) fn get(&self, own: &State, user: &Arc<User>, address: IpAddr) -> Arc<State> {
        let key = match &**user {
            User::OfNode(of_node) => {
                let must_delegate = own.must_delegate(&of_node.principal, address);
                Key { user: user.id().into_bytes(), address, must_delegate }
            }
            User::OfCluster { fingerprint, .. } => Key { user: fingerprint.clone(), address, must_delegate: false },
        };
        let mut all = self.0.borrow_mut();
        all.retain(|_, (_, used)| used.elapsed() < UNUSED_MAX);
        if all.len() >= STATES_MAX && !all.contains_key(&key) {
            let oldest = all.values().map(|(_, used)| *used).min();
            all.retain(|_, (_, used)| Some(*used) != oldest);
        }
        let (state, used) = all.entry(key).or_insert_with(|| (own.of_user(user, address).into(), Instant::now()));
        *used = Instant::now();
        state.set_credentials(user);
        Arc::clone(state)
    }

    /// Keeps the snapshots of all users within their memory.
    pub(crate) fn trim(&self) {
        let mut all = self.0.borrow().values().cloned().collect::<Vec<_>>();
        all.sort_by_key(|(_, used)| std::cmp::Reverse(*used));
        let mut bytes = 0;
        for (at, (state, _)) in all.iter().enumerate() {
            bytes += state.snapshot_bytes();
            if at > 0 && bytes > SNAPSHOT_BYTES_MAX {
                state.drop_snapshot();
            }
        }
    }
}
