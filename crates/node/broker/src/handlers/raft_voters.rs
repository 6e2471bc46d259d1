//! AddRaftVoter (key 80), versions 0 and 1, and RemoveRaftVoter (81), version 0: change the voters of the metadata
//! quorum (KIP-853).
//!
//! - A new voter has to follow the metadata log already, its controller has to be registered, and the leader has to
//!   reach it at the given address. Otherwise the response is REQUEST_TIMED_OUT, as for everything that only needs more
//!   time, and the caller asks again.
//! - A voter is removed only if a majority of the others fetches. Otherwise the response is REQUEST_TIMED_OUT, too.
//! - Only one change can be under way. The response comes once it is committed, unless `ack_when_committed` is false.
//!
//! The rules are raft's: [`raft::VoterChangeError`].

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse},
        remove_raft_voter::{RemoveRaftVoterRequest, RemoveRaftVoterResponse},
    },
    types::{BrokerId, Now, Str},
};
use raft::{Endpoint, KRAFT_VERSIONS, ReplicaKey, Voter, VoterChange, VoterChangeError};

use quorum::{Decision, Quorum};
use security::Mechanism;
use server_common::{
    Destination, Reply, RequestContext,
    logging::{AuditContext, Change, ids},
};

use crate::node::Node;

type Refusal = (ErrorCode, String);

fn refusal(error: &VoterChangeError) -> Refusal {
    (error.code(), error.to_string())
}

fn check_cluster(node: &Node, cluster_id: Option<&Str<'_>>) -> Result<(), Refusal> {
    if cluster_id.is_some_and(|id| *id != *node.cluster_id) {
        let message = format!("this cluster's ID is {}", node.cluster_id);
        return Err((ErrorCode::INCONSISTENT_CLUSTER_ID, message));
    }
    Ok(())
}

/// Changes the voters. If `waits`, the reply comes once the change is committed.
fn change(
    quorum: &Quorum,
    change: VoterChange,
    waits: bool,
    audit: AuditContext,
    now: Now,
) -> Reply<Result<(), Refusal>> {
    let line = match &change {
        VoterChange::Add(voter) if waits => Change::of("added a voter", "controller", voter.key.id),
        VoterChange::Add(voter) => Change::of("began to add a voter", "controller", voter.key.id),
        VoterChange::Remove(key) => Change::of("removed a voter", "controller", key.id),
        VoterChange::Update(_) | VoterChange::Upgrade => unreachable!("these requests add or remove a voter"),
    };
    let voters = || ids(quorum.voters().into_iter().map(|(id, _)| id));
    let old = voters();
    let pending = match quorum.change_voters(change, now) {
        Ok(pending) => pending,
        Err(error) => return Err(refusal(&error)).into(),
    };
    let under_way = audit.begin(vec![line.old_value(old).new_value(voters())]);
    if !waits {
        under_way.done();
        return Ok(()).into();
    }
    Reply::later(pending).map(|done| done.map(|()| under_way.done()).map_err(|error| refusal(&error)))
}

/// The voter that a request describes, with the levels that its controller has registered, and its address for other
/// controllers.
fn voter(node: &Node, request: &AddRaftVoterRequest<'_>) -> Result<(Voter, Endpoint), Refusal> {
    check_cluster(node, request.cluster_id.as_ref())?;
    // The users of SCRAM are in the log that the voters must agree on first.
    let own = node.clients.logins.credentials(Destination::Bootstrap(0)).ok().flatten();
    if own.is_some_and(|own| matches!(own.mechanism, Mechanism::Scram(_))) {
        let message =
            "controllers cannot use SCRAM to authenticate to each other: set sasl.mechanism.controller.protocol=PLAIN";
        return Err((ErrorCode::INVALID_REQUEST, message.to_owned()));
    }
    let endpoints = request.listeners.iter().map(|listener| Endpoint {
        name: listener.name.to_text().into_owned(),
        host: listener.host.to_text().into_owned(),
        port: listener.port,
    });
    let endpoints = endpoints.collect::<Vec<_>>();
    let needed = &node.quorum.local_replica().listener;
    let Some(endpoint) = endpoints.iter().find(|endpoint| endpoint.name == *needed).cloned() else {
        return Err((ErrorCode::INVALID_REQUEST, format!("the voter has no listener {needed}")));
    };
    let image = node.image();
    let Some(known) = image.cluster.controllers.get(&request.voter_id) else {
        let message = format!("controller {} has not registered yet", request.voter_id);
        return Err((ErrorCode::REQUEST_TIMED_OUT, message));
    };
    metadata::gate::admit(&image, &known.features)
        .map_err(|error| (ErrorCode::UNSUPPORTED_VERSION, error.to_string()))?;
    let levels = known.features.iter().find(|(name, _)| *name == "kraft.version");
    let voter = Voter {
        key: ReplicaKey::new(BrokerId(request.voter_id), request.voter_directory_id),
        endpoints,
        kraft_versions: levels.map_or(KRAFT_VERSIONS, |(_, levels)| levels.clone()),
    };
    Ok((voter, endpoint))
}

pub(crate) fn add(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AddRaftVoterRequest<'_>,
    now: Now,
) -> Reply<Decision<AddRaftVoterResponse<'static>>> {
    let greeting = voter(node, &request).and_then(|(voter, at)| {
        let greeting = node.quorum.greet(voter, at, now);
        greeting.map_err(|error| (error.code(), error.to_string()))
    });
    let greeted = match greeting {
        Ok(greeting) => {
            Reply::later(greeting).map(|response| response.map_err(|error| (error.code(), error.to_string())))
        }
        Err(refusal) => Err(refusal).into(),
    };
    let (quorum, waits, audit) = (Arc::clone(&node.quorum), request.ack_when_committed, cx.audit_context());
    let done = greeted.and_then(now, move |greeted, now| match greeted {
        Ok(voter) => change(&quorum, VoterChange::Add(voter), waits, audit, now),
        Err(refusal) => Err(refusal).into(),
    });
    done.map(|done| {
        let (error_code, message) = done.err().unzip();
        Ok(AddRaftVoterResponse {
            throttle_time_ms: 0,
            error_code: error_code.unwrap_or(ErrorCode::NONE),
            error_message: message.map(Into::into),
        })
    })
}

pub(crate) fn remove(
    node: &Node,
    cx: &RequestContext<'_>,
    request: RemoveRaftVoterRequest<'_>,
    now: Now,
) -> Reply<Decision<RemoveRaftVoterResponse<'static>>> {
    let key = ReplicaKey::new(BrokerId(request.voter_id), request.voter_directory_id);
    let done = match check_cluster(node, request.cluster_id.as_ref()) {
        Ok(()) => {
            let (quorum, audit) = (Arc::clone(&node.quorum), cx.audit_context());
            Reply::later(node.quorum.call_roll(key, now)).and_then(now, move |checked, now| match checked {
                Ok(()) => change(&quorum, VoterChange::Remove(key), true, audit, now),
                Err(error) => Err(refusal(&error)).into(),
            })
        }
        Err(refusal) => Err(refusal).into(),
    };
    done.map(|done| {
        let (error_code, message) = done.err().unzip();
        Ok(RemoveRaftVoterResponse {
            throttle_time_ms: 0,
            error_code: error_code.unwrap_or(ErrorCode::NONE),
            error_message: message.map(Into::into),
        })
    })
}
