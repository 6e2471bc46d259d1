//! Converts the messages between replicas of `__cluster_metadata` to Kafka's requests and responses, and back.
//!
//! | [`raft::message`] | Kafka |
//! |---|---|
//! | `Vote`, `BeginQuorumEpoch`, `EndQuorumEpoch` | the APIs of these names ([`elections`]) |
//! | `Fetch` | Fetch of this one partition, by the id of its topic, from version 13 on ([`fetches`]) |
//! | `FetchSnapshot` | FetchSnapshot ([`fetches`]) |
//! | `UpdateVoter` | UpdateRaftVoter ([`updates`]) |
//!
//! The core knows neither the id of the cluster nor the names of partitions, so this module checks them. A request for
//! another cluster is refused with INCONSISTENT_CLUSTER_ID, one for another partition with INVALID_REQUEST. The core
//! checks everything else.
//!
//! Source: Kafka `RaftUtil`, `KafkaRaftClient`.

use protocol::{
    ErrorCode,
    messages::{
        begin_quorum_epoch::BeginQuorumEpochRequest, end_quorum_epoch::EndQuorumEpochRequest, fetch::FetchRequest,
        fetch_snapshot::FetchSnapshotRequest, update_raft_voter::UpdateRaftVoterRequest, vote::VoteRequest,
    },
    types::{BrokerId, LeaderEpoch, Monotonic, Str},
};
use raft::{
    Endpoint,
    message::{Answer, Request, Response},
};
use server_common::{Destination, NoResponse, Outbox, PendingResponse, RawResponse};

pub(crate) mod elections;
pub(crate) mod fetches;
pub(crate) mod updates;

#[cfg(test)]
mod tests;

/// What a replica needs to know of itself to read requests and write its own.
#[derive(Clone, Debug)]
pub struct LocalReplica {
    pub cluster_id: String,
    /// This node. The first versions of some requests name no receiver, so they are meant for the node that gets them.
    pub node_id: BrokerId,
    /// The name of the listener on which it asks other controllers.
    pub listener: String,
}

/// How a request arrived, which decides what its response can contain.
#[derive(Clone, Debug)]
pub struct RequestOrigin {
    pub version: i16,
    /// The name of the listener. The response has the leader's address for the same listener.
    pub listener: String,
}

impl LocalReplica {
    /// Sends a request to another node.
    #[must_use]
    pub fn ask(
        &self,
        outbox: &Outbox,
        destination: Destination,
        request: &Request,
        deadline: Monotonic,
    ) -> PendingResponse {
        match request {
            Request::Vote(vote) => outbox.send(destination, self.vote(vote), deadline),
            Request::BeginQuorumEpoch { leader, epoch, endpoints, voter } => {
                outbox.send(destination, self.begin_quorum_epoch(*leader, *epoch, endpoints, *voter), deadline)
            }
            Request::EndQuorumEpoch { leader, epoch, endpoints, successors } => {
                outbox.send(destination, self.end_quorum_epoch(*leader, *epoch, endpoints, successors), deadline)
            }
            Request::Fetch(fetch) => outbox.send(destination, self.fetch(fetch), deadline),
            Request::FetchSnapshot(fetch) => outbox.send(destination, self.fetch_snapshot(fetch), deadline),
            Request::UpdateVoter { epoch, voter } => {
                outbox.send(destination, self.update_voter(*epoch, voter), deadline)
            }
        }
    }

    /// Reads the response to `request`.
    ///
    /// # Errors
    /// [`NoResponse::Unreadable`] if the response is about something else, or contradicts itself.
    pub fn read(&self, request: &Request, raw: &RawResponse) -> Result<Response, NoResponse> {
        let response = match request {
            Request::Vote(_) => self.read_vote_response(&raw.read::<VoteRequest<'_>>()?),
            Request::BeginQuorumEpoch { .. } => {
                self.read_begin_quorum_epoch_response(&raw.read::<BeginQuorumEpochRequest<'_>>()?)
            }
            Request::EndQuorumEpoch { .. } => {
                self.read_end_quorum_epoch_response(&raw.read::<EndQuorumEpochRequest<'_>>()?)
            }
            Request::Fetch(fetch) => self.read_fetch_response(fetch.offset, &raw.read::<FetchRequest<'_>>()?),
            Request::FetchSnapshot(_) => self.read_fetch_snapshot_response(&raw.read::<FetchSnapshotRequest<'_>>()?),
            Request::UpdateVoter { .. } => {
                Some(self.read_update_voter_response(&raw.read::<UpdateRaftVoterRequest<'_>>()?))
            }
        };
        response.ok_or(NoResponse::Unreadable)
    }

    /// The partition that a request is about. Refuses a request for another cluster or another log. A request may omit
    /// the cluster.
    fn check<T>(&self, cluster_id: Option<&Str<'_>>, partition: Option<T>) -> Result<T, ErrorCode> {
        match cluster_id {
            Some(id) if *id != *self.cluster_id => Err(ErrorCode::INCONSISTENT_CLUSTER_ID),
            _ => partition.ok_or(ErrorCode::INVALID_REQUEST),
        }
    }

    /// Builds a response, with the address of the leader that it names.
    fn response(
        &self,
        error: ErrorCode,
        (leader, epoch): (BrokerId, LeaderEpoch),
        mut nodes: impl Iterator<Item = (BrokerId, String, u16)>,
        answer: Answer,
    ) -> Response {
        let leader = (leader.0 >= 0).then_some(leader);
        let address = nodes.find(|(id, ..)| Some(*id) == leader);
        let endpoint = address.map(|(_, host, port)| Endpoint { name: self.listener.clone(), host, port });
        Response { error, epoch, leader, endpoints: endpoint.into_iter().collect(), answer }
    }
}

/// A response without a partition, which contains only an error.
pub(super) fn refused(error: ErrorCode) -> Response {
    Response { error, epoch: LeaderEpoch::NONE, leader: None, endpoints: Vec::new(), answer: Answer::Heard }
}

/// The leader of a response, or -1.
fn leader_id(response: &Response) -> BrokerId {
    response.leader.unwrap_or(BrokerId(-1))
}

impl RequestOrigin {
    /// The leader's address, if it is known and `since` is not after the version of the request.
    fn leader_address(&self, response: &Response, since: i16) -> Option<(BrokerId, Str<'static>, u16)> {
        let endpoint = response.endpoints.iter().find(|endpoint| endpoint.name == self.listener);
        let (leader, endpoint) = response.leader.zip(endpoint).filter(|_| self.version >= since)?;
        Some((leader, endpoint.host.clone().into(), endpoint.port))
    }
}

/// The element of a list with exactly one.
fn only<T>(items: &[T]) -> Option<&T> {
    match items {
        [item] => Some(item),
        _ => None,
    }
}
