//! Which parts of a request its sender has the right to, for every API.
//!
//! Without an authorizer, nothing here runs. With one, a request is checked before its handler sees it. What is refused
//! is taken out, the handler serves the rest, and then the refused parts get their errors. So handlers know nothing of
//! permissions, except where a request asks for "all", or waits: those get the [`Permissions`] from the context.
//!
//! A check sees only the image of its [`Permissions`]. A topic that is not there is taken out as well, unless the
//! sender has the right for its name: the handler may know the topic already, or still. For the same reason, handlers
//! [find](super::find_partition) only partitions of that image.
//!
//! An API without an implementation of [`Authorize`] does not compile.
//!
//! Source: the `authorize…` calls in Kafka's `KafkaApis` and `ControllerApis`.

use std::ops::Deref;

use metadata::{
    authorizer::{Operation, Resource},
    mirror::MirrorConfig,
};
use protocol::{
    ErrorCode,
    api::ApiKey,
    types::{Monotonic, Str, Uuid},
};

use crate::node::Node;

mod cluster;
mod groups;
mod nodes;
mod records;
mod shares;
mod topics;
mod transactions;

/// Adds the refused parts to the response for the others.
type AddDenied<R> = Box<dyn FnOnce(R) -> R + Send>;

/// A request after the check.
pub(crate) enum Authorization<Q, R> {
    /// Nothing is refused.
    Allowed(Q),
    /// What is left of it.
    Partial(Q, AddDenied<R>),
    /// All of it is refused.
    Denied(R),
    /// All of it is refused, and the client expects no response.
    Close(&'static str),
}

/// A request that can be checked. `R` is its handler's response.
pub(crate) trait Authorize<R>: Sized {
    fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, R>;
}

/// What a check depends on.
pub(crate) struct AuthorizationContext<'a> {
    permissions: &'a Permissions,
    /// `delete.topic.enable`
    deletes_topics: bool,
    version: i16,
    /// Whether the request came to a controller's listener.
    is_controller: bool,
    peer: &'a Peer,
    now: Monotonic,
}

impl Deref for AuthorizationContext<'_> {
    type Target = Permissions;

    fn deref(&self) -> &Permissions {
        self.permissions
    }
}

impl AuthorizationContext<'_> {
    fn may_topic(&self, operation: Operation, name: &Str<'_>) -> bool {
        self.authorize(operation, Resource::topic(&name.to_text()))
    }

    /// Checks a topic that a request gives by name, or from the version `by_id` on by id.
    fn check_named(&self, operation: Operation, name: &Str<'_>, id: Uuid, by_id: i16) -> Result<(), ErrorCode> {
        if self.version >= by_id {
            self.check_topic_id(operation, id)
        } else {
            self.check_topic(operation, &name.to_text())
        }
    }

    fn may_group(&self, operation: Operation, id: &Str<'_>) -> bool {
        self.authorize(operation, Resource::group(&id.to_text()))
    }

    fn may_transact(&self, operation: Operation, id: &Str<'_>) -> bool {
        self.authorize(operation, Resource::transactional_id(&id.to_text()))
    }

    fn may_cluster(&self, operation: Operation) -> bool {
        self.authorize(operation, Resource::CLUSTER)
    }

    /// A mirror can create ACLs and send secrets to other hosts.
    fn may_change_mirrors(&self) -> bool {
        self.may_cluster(Operation::Alter) && self.may_cluster(Operation::AlterConfigs)
    }
}

/// What the manager of a mirror sends to the controller, apart from CreateTopics. ClusterAction suffices, which grants
/// nothing new: its holder can already forward any request in any principal's name.
const OF_MIRROR_MANAGERS: [ApiKey; 4] =
    [ApiKey::CREATE_PARTITIONS, ApiKey::INCREMENTAL_ALTER_CONFIGS, ApiKey::CREATE_ACLS, ApiKey::DELETE_ACLS];

/// Checks a request, if there is an authorizer.
pub(crate) fn check<Q: Authorize<R>, R>(
    node: &Node,
    cx: &RequestContext<'_>,
    permissions: Option<&Permissions>,
    request: Q,
    now: Monotonic,
) -> Authorization<Q, R> {
    match permissions {
        None => Authorization::Allowed(request),
        Some(permissions) => {
            let is_controller = cx.peer.is_controller_listener && cx.envelope.is_none();
            if is_controller
                && OF_MIRROR_MANAGERS.contains(&cx.header.api.key)
                && permissions.is_node()
                && MirrorConfig::exists_in(permissions.image())
            {
                return Authorization::Allowed(request);
            }
            let (deletes_topics, version, peer) = (node.config.logs.delete_topics, cx.version(), cx.peer);
            request.check(&AuthorizationContext { permissions, deletes_topics, version, is_controller, peer, now })
        }
    }
}

/// Passes the authorized part of a request to `handler`.
pub(crate) fn handle_authorized<Q, R>(
    node: &Node,
    cx: &RequestContext<'_>,
    request: Q,
    now: Monotonic,
    handler: impl FnOnce(Q) -> Reply<R>,
) -> Reply<R>
where
    Q: Authorize<R>,
    R: 'static,
{
    match check(node, cx, cx.permissions.as_ref(), request, now) {
        Authorization::Allowed(request) => handler(request),
        Authorization::Partial(request, add) => match handler(request) {
            Reply::NoResponse => Reply::Close("a request that has no response was partially denied"),
            reply => reply.map(add),
        },
        Authorization::Denied(response) => response.into(),
        Authorization::Close(reason) => Reply::Close(reason),
    }
}

/// The request without what was refused. `list` is where the response has the results.
fn part<Q, R: 'static, T: Send + 'static>(
    request: Q,
    refused: Vec<T>,
    list: fn(&mut R) -> &mut Vec<T>,
) -> Authorization<Q, R> {
    if refused.is_empty() {
        return Authorization::Allowed(request);
    }
    let add = move |mut response| {
        list(&mut response).extend(refused);
        response
    };
    Authorization::Partial(request, Box::new(add))
}

/// Takes out what is not allowed.
fn take_refused<T>(items: &mut Vec<T>, mut may: impl FnMut(&T) -> bool) -> Vec<T> {
    items.extract_if(.., |item| !may(item)).collect()
}

/// Takes out what fails a check, each with its error.
fn take_failed<T>(items: &mut Vec<T>, mut check: impl FnMut(&T) -> Result<(), ErrorCode>) -> Vec<(T, ErrorCode)> {
    let mut errors = Vec::new();
    let failed = take_refused(items, |item| check(item).map_err(|error| errors.push(error)).is_ok());
    failed.into_iter().zip(errors).collect()
}

/// Requests that are allowed or refused as a whole, with an error next to nothing else.
macro_rules! whole {
    ($($request:ty => $response:ty: $code:ident, $may:expr;)*) => {$(
        impl Authorize<$response> for $request {
            fn check(self, by: &AuthorizationContext<'_>) -> Authorization<Self, $response> {
                let may: fn(&Self, &AuthorizationContext<'_>) -> bool = $may;
                if may(&self, by) {
                    return Authorization::Allowed(self);
                }
                let mut response = <$response>::default();
                response.error_code = protocol::ErrorCode::$code;
                Authorization::Denied(response)
            }
        }
    )*};
}

/// Requests that everybody may send, or whose handlers check them.
macro_rules! open {
    ($($request:ty => $response:ty;)*) => {$(
        impl Authorize<$response> for $request {
            fn check(self, _: &AuthorizationContext<'_>) -> Authorization<Self, $response> {
                Authorization::Allowed(self)
            }
        }
    )*};
}

use server_common::{Peer, Permissions, Reply, RequestContext};
use {open, whole};
