//! Lets a controller become a voter by itself: `controller.quorum.auto.join.enable`.
//!
//! The controller first follows the metadata log. Then it asks the leader to add it, and repeats that until the log
//! names it as a voter. If the log names the same node with another directory, its disk was replaced. That voter has to
//! be removed first, since it will never vote again.
//!
//! Source: KIP-853; Kafka `KafkaRaftClient.pollFollowerAsObserver`.

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    backoff::ExponentialBackoff,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, Listener},
        remove_raft_voter::RemoveRaftVoterRequest,
    },
    types::Monotonic,
};
use raft::{ReplicaKey, Voter, VoterChange};
use server_common::{ControllerChannel, RequestSlot};

const LOG_TARGET: &str = "milena_broker::controller::joining";

/// How long to wait before asking again: this node may have to catch up, or another change may be in progress.
const RETRY_MS: u64 = 1000;

/// See the [module](self).
#[derive(Debug)]
pub struct AutoJoin {
    cluster_id: String,
    /// With whether the request adds a voter.
    slot: Mutex<RequestSlot<bool>>,
}

impl AutoJoin {
    #[must_use]
    pub fn new(cluster_id: String) -> Self {
        Self { cluster_id, slot: Mutex::new(RequestSlot::new(ExponentialBackoff::fixed(RETRY_MS))) }
    }

    fn add(&self, voter: Voter) -> AddRaftVoterRequest<'static> {
        let listeners = voter.endpoints.into_iter().map(|endpoint| Listener {
            name: endpoint.name.into(),
            host: endpoint.host.into(),
            port: endpoint.port,
        });
        AddRaftVoterRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            timeout_ms: 30_000,
            voter_id: voter.key.id.0,
            voter_directory_id: voter.key.directory_id_or_zero(),
            listeners: listeners.collect(),
            ack_when_committed: true,
        }
    }

    fn remove(&self, key: ReplicaKey) -> RemoveRaftVoterRequest<'static> {
        RemoveRaftVoterRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            voter_id: key.id.0,
            voter_directory_id: key.directory_id_or_zero(),
        }
    }

    /// Asks for the change that this controller needs to become a voter; `None` if it is one. Returns whether a
    /// response has arrived.
    pub fn step(&self, channel: ControllerChannel<'_>, wish: Option<VoterChange>) -> bool {
        let slot = &mut *self.slot.lock();
        let response = channel.poll_response(slot);
        let has_response = response.is_some();
        if let Some((response, adds)) = response {
            let code = response.and_then(|response| match adds {
                true => Ok(response.read::<AddRaftVoterRequest<'_>>()?.error_code),
                false => Ok(response.read::<RemoveRaftVoterRequest<'_>>()?.error_code),
            });
            if code != Ok(ErrorCode::NONE) {
                tracing::info!(target: LOG_TARGET, ?code, "this controller is not a voter yet; retrying");
            }
            slot.back_off(channel.now());
        }
        if slot.is_ready(channel.now()) && channel.is_remote() {
            let adds = matches!(wish, Some(VoterChange::Add(_)));
            let pending = match wish {
                Some(VoterChange::Add(voter)) => channel.send_voter_change(self.add(voter)),
                Some(VoterChange::Remove(key)) => channel.send_voter_change(self.remove(key)),
                _ => None,
            };
            pending.into_iter().for_each(|pending| slot.send(pending, adds));
        }
        has_response
    }

    /// When to call [`step`](Self::step), if nothing happens earlier.
    pub fn retry_at(&self, now: Monotonic) -> Option<Monotonic> {
        let slot = self.slot.lock();
        slot.next_deadline(!slot.is_ready(now))
    }
}
