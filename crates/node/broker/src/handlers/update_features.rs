//! UpdateFeatures (key 57), versions 0–2: sets the levels of features for the whole cluster.
//!
//! The rules are the controller's: [`metadata::controller::update_features`]. As in Apache Kafka, version 0 cannot
//! lower a level, whatever it says.
//!
//! The metadata quorum keeps `kraft.version`. It can rise from 0 to 1 once all voters have described themselves to the
//! leader, and never falls. The quorum checks this before the other levels are set. After them, it tries the addresses
//! that the voters advertise, and raises the level.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::controller::update_features::{KRAFT_VERSION, Reason, UpdateFeaturesError};
use protocol::{
    ErrorCode,
    messages::update_features::{UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse},
    types::{Monotonic, Now},
};
use quorum::{AddVoterError, Decision, NotController, Quorum, VoterProbe};
use raft::{KRAFT_VERSIONS, VoterChange, VoterChangeError};
use server_common::{
    BrokenPromise, DelayedOperation, PendingResult, Reply, RequestContext,
    logging::{AuditContext, Change, PendingChanges},
};

use crate::node::Node;

type Response = Decision<UpdateFeaturesResponse<'static>>;

/// The upgrade type of a request that only raises levels.
const UPGRADE: i8 = 1;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    mut request: UpdateFeaturesRequest<'_>,
    now: Now,
) -> Reply<Response> {
    let of_quorum = request.feature_updates.extract_if(.., |update| update.feature == KRAFT_VERSION).last();
    let Some(asked) = of_quorum.filter(|_| node.quorum.status().is_active) else {
        return node.controller.decide(&request, cx.audit_context(), now);
    };
    let (level, wanted) = (node.quorum.kraft_version(), asked.max_version_level);
    let is_upgrade = asked.upgrade_type == UPGRADE;
    let checked = match wanted {
        _ if !KRAFT_VERSIONS.contains(&wanted) => {
            let (node, levels) = (format!("Local controller {}", node.config.node_id), Some(KRAFT_VERSIONS));
            Err(refused(wanted, Reason::Unsupported { node, levels }))
        }
        _ if wanted == level => Ok(()),
        _ if wanted > level && is_upgrade => node.quorum.may_upgrade(now).map_err(|error| refuse(&error)),
        _ if wanted > level => Err(refused(wanted, Reason::Upgrade)),
        _ if is_upgrade => Err(refused(wanted, Reason::Downgrade)),
        _ => Err(refused(wanted, Reason::Quorum("Can't downgrade the version of this feature.".to_owned()))),
    };
    if let Err(refusal) = checked {
        return refusal.into();
    }
    let decided = node.controller.decide(&request, cx.audit_context(), now).map(|decision| {
        let mut response = decision?;
        if response.error_code == ErrorCode::NONE {
            let feature = KRAFT_VERSION.into();
            response.results.push(UpdatableFeatureResult { feature, error_message: None, ..Default::default() });
        }
        Ok(response)
    });
    if wanted == level || request.validate_only {
        return decided;
    }
    let (quorum, audit) = (Arc::clone(&node.quorum), cx.audit_context());
    match decided {
        Reply::Now(response) if is_done(&response) => {
            Reply::later(Upgrade { quorum, audit, stage: Stage::Decided(response) })
        }
        Reply::Later(wait) => Reply::later(Upgrade { quorum, audit, stage: Stage::Deciding(wait) }),
        other => other,
    }
}

fn refused(level: i16, reason: Reason) -> Response {
    Ok(UpdateFeaturesError { feature: KRAFT_VERSION.to_owned(), level, reason }.answer())
}

/// Whether the other levels are set.
fn is_done(response: &Response) -> bool {
    response.as_ref().is_ok_and(|response| response.error_code == ErrorCode::NONE)
}

fn refuse(error: &VoterChangeError) -> Response {
    match error {
        VoterChangeError::NotLeader => Err(NotController),
        error => refused(1, Reason::Quorum(error.to_string())),
    }
}

enum Stage {
    /// The other levels are being set.
    Deciding(Box<dyn DelayedOperation<Output = Response> + Send>),
    /// The other levels are set.
    Decided(Response),
    /// These voters have yet to respond at the addresses that they advertise.
    Greeting(Response, Vec<VoterProbe>),
    /// The log is being given the voters, which raises `kraft.version`.
    Upgrading(Response, PendingResult<Result<(), VoterChangeError>>, PendingChanges),
    Over,
}

/// Raises `kraft.version` once the other levels are set.
struct Upgrade {
    quorum: Arc<Quorum>,
    audit: AuditContext,
    stage: Stage,
}

impl DelayedOperation for Upgrade {
    type Output = Response;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Response, BrokenPromise>> {
        loop {
            match std::mem::replace(&mut self.stage, Stage::Over) {
                Stage::Deciding(mut wait) => match wait.poll(now, waker) {
                    Poll::Ready(Ok(response)) if is_done(&response) => self.stage = Stage::Decided(response),
                    Poll::Ready(result) => return Poll::Ready(result),
                    Poll::Pending => {
                        self.stage = Stage::Deciding(wait);
                        return Poll::Pending;
                    }
                },
                Stage::Decided(response) => match self.quorum.greet_untried(now) {
                    Ok(greetings) => self.stage = Stage::Greeting(response, greetings),
                    Err(AddVoterError::Refused(error)) => return Poll::Ready(Ok(refuse(&error))),
                    Err(error) => return Poll::Ready(Ok(refused(1, Reason::Quorum(error.to_string())))),
                },
                Stage::Greeting(response, mut greetings) if !greetings.is_empty() => {
                    let result = greetings[0].poll(now, waker)?;
                    if let Poll::Ready(Err(error)) = &result {
                        let reason = format!("Correct advertised.listeners of node {}: {error}", greetings[0].id());
                        return Poll::Ready(Ok(refused(1, Reason::Quorum(reason))));
                    }
                    greetings.drain(..usize::from(result.is_ready()));
                    self.stage = Stage::Greeting(response, greetings);
                    if result.is_pending() {
                        return Poll::Pending;
                    }
                }
                Stage::Greeting(response, _) => match self.quorum.change_voters(VoterChange::Upgrade, now) {
                    Ok(pending) => {
                        let change = Change::of("changed a feature", "feature", KRAFT_VERSION);
                        let change = change.old_value("0".to_owned()).new_value("1".to_owned());
                        self.stage = Stage::Upgrading(response, pending, self.audit.clone().begin(vec![change]));
                    }
                    Err(error) => return Poll::Ready(Ok(refuse(&error))),
                },
                Stage::Upgrading(response, mut pending, under_way) => {
                    return match pending.poll(waker) {
                        Poll::Ready(done) => Poll::Ready(done.map(|done| match done {
                            Ok(()) => {
                                under_way.done();
                                response
                            }
                            Err(error) => refuse(&error),
                        })),
                        Poll::Pending => {
                            self.stage = Stage::Upgrading(response, pending, under_way);
                            Poll::Pending
                        }
                    };
                }
                Stage::Over => return Poll::Ready(Err(BrokenPromise)),
            }
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        match &self.stage {
            Stage::Greeting(_, greetings) => greetings.first()?.deadline(),
            _ => None,
        }
    }
}
