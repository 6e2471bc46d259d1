//! Requests between replicas of the metadata log, on controller listeners: Vote (key 52), BeginQuorumEpoch (53),
//! EndQuorumEpoch (54), Fetch (1) of `__cluster_metadata`, FetchSnapshot (59) and UpdateRaftVoter (82).
//!
//! The rules are raft's; [`messages`](quorum) translates.

use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        begin_quorum_epoch::{BeginQuorumEpochRequest, BeginQuorumEpochResponse},
        end_quorum_epoch::{EndQuorumEpochRequest, EndQuorumEpochResponse},
        fetch::{FetchRequest, FetchResponse},
        fetch_snapshot::{FetchSnapshotRequest, FetchSnapshotResponse},
        update_raft_voter::{UpdateRaftVoterRequest, UpdateRaftVoterResponse},
        vote::{VoteRequest, VoteResponse},
    },
    types::Now,
};
use quorum::RequestOrigin;
use raft::message::{Answer, Response};
use server_common::{Peer, Reply, RequestContext, WithFileRanges};

use crate::node::Node;

macro_rules! handlers {
    ($($(#[$doc:meta])* $name:ident: $request:ident => $response:ident, $read:ident, $write:expr;)*) => {$(
        $(#[$doc])*
        pub(crate) fn $name(
            node: &Node,
            cx: &RequestContext<'_>,
            request: $request<'_>,
            now: Now,
        ) -> Reply<$response<'static>> {
            let request = match node.quorum.local_replica().$read(&request) {
                Ok(request) => request,
                Err(refusal) => return refusal.into(),
            };
            let via = RequestOrigin { version: cx.version(), listener: cx.peer.listener.to_string() };
            let write: fn(&RequestOrigin, Response) -> $response<'static> = $write;
            Reply::later(node.quorum.ask(request, now)).map(move |told| write(&via, told.response))
        }
    )*};
}

handlers! {
    /// Handles Vote.
    vote: VoteRequest => VoteResponse, read_vote, |via, response| via.vote(&response);
    /// Handles BeginQuorumEpoch.
    begin_quorum_epoch: BeginQuorumEpochRequest => BeginQuorumEpochResponse,
        read_begin_quorum_epoch, |via, response| via.begin_quorum_epoch(&response);
    /// Handles EndQuorumEpoch.
    end_quorum_epoch: EndQuorumEpochRequest => EndQuorumEpochResponse,
        read_end_quorum_epoch, |via, response| via.end_quorum_epoch(&response);
    /// Handles FetchSnapshot.
    fetch_snapshot: FetchSnapshotRequest => FetchSnapshotResponse,
        read_fetch_snapshot, |via, response| via.fetch_snapshot(response);
    /// Handles UpdateRaftVoter.
    update_voter: UpdateRaftVoterRequest => UpdateRaftVoterResponse,
        read_update_voter, |via, response| via.update_voter(&response);
}

/// Responds to a Vote that cannot be authorized yet, without passing it to Raft. The sender learns only this node's
/// epoch, which is how newly formatted voters find out that their cluster is new, and retries.
pub(crate) fn postpone_vote(node: &Node, peer: &Peer, version: i16) -> VoteResponse<'static> {
    let (error, epoch) = (ErrorCode::BROKER_NOT_AVAILABLE, node.quorum.status().epoch);
    let response = Response { error, epoch, leader: None, endpoints: Vec::new(), answer: Answer::Heard };
    RequestOrigin { version, listener: peer.listener.to_string() }.vote(&response)
}

/// Handles a Fetch of the metadata log. The records are sent from the file, because many replicas may wait for the same
/// ones.
pub(crate) fn fetch(
    node: &Node,
    cx: &RequestContext<'_>,
    request: FetchRequest<'_>,
    now: Now,
) -> Reply<WithFileRanges<FetchResponse<'static>>> {
    let request = match node.quorum.local_replica().read_fetch(&request) {
        Ok(request) => request,
        Err(message) => return WithFileRanges { message, ranges: Vec::new() }.into(),
    };
    let via = RequestOrigin { version: cx.version(), listener: cx.peer.listener.to_string() };
    Reply::later(node.quorum.ask(request, now)).map(move |told| {
        let mut message = via.fetch(told.response);
        let partition = message.responses.iter_mut().flat_map(|topic| &mut topic.partitions).next();
        if let (Some(partition), Some(range)) = (partition, &told.records) {
            partition.records = Some(Records::Elsewhere(range.len as usize));
        }
        WithFileRanges { message, ranges: told.records.into_iter().collect() }
    })
}
