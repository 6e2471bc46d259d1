//! What the sender of a request may do.
//!
//! ACLs name topics, and requests often give only their ids. So [`Permissions`] keep the image that they judge by, and
//! grant nothing for an id that it lacks.
//!
//! Source: Kafka `AuthHelper`, `StandardAuthorizer`.

use std::sync::Arc;

use metadata::{
    Image,
    authorizer::{self, Acl, Asker, EVERYONE, Operation, Resource, ResourceKind, Rule, Verdict},
    config::Overrides,
};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    sorted::SortedSet,
    types::{Monotonic, Uuid},
};

use super::{LogLimit, Peer, Principal};

/// The most principals that the advice on `super.users` names.
const VOTERS_MAX: usize = 8;

/// The configs of the authorizer. The ACLs are in the metadata.
#[derive(Debug)]
pub struct Authorizer {
    super_users: SortedSet<String>,
    /// `allow.everyone.if.no.acl.found`
    by_default: bool,
    log_limit: LogLimit,
    /// Principals whose election requests were rejected before the metadata was loaded.
    voters: Mutex<SortedSet<String>>,
}

impl Authorizer {
    /// The authorizer that a node's file asks for. `None`: everybody may do everything.
    #[must_use]
    pub fn of_file(file: &Overrides) -> Option<Arc<Self>> {
        let text = |name: &str| file.get(name).map(|text| text.trim()).filter(|text| !text.is_empty());
        text("authorizer.class.name")?;
        let super_users = text("super.users").unwrap_or_default().split(';').map(str::trim);
        Some(Arc::new(Self {
            super_users: super_users.filter(|user| !user.is_empty()).map(str::to_owned).collect(),
            by_default: text("allow.everyone.if.no.acl.found").is_some_and(|text| text.eq_ignore_ascii_case("true")),
            log_limit: LogLimit::new(|principal, count| {
                let principal = principal.map_or_else(|| "other principals".to_owned(), printable);
                tracing::info!(
                    target: "kafka.authorizer.logger",
                    "denials of {principal} that were not logged: {count}"
                );
            }),
            voters: Mutex::default(),
        }))
    }

    /// Whether a principal such as `User:ann` may do everything.
    #[must_use]
    pub fn is_super_user(&self, principal: &str) -> bool {
        self.super_users.contains(principal)
    }

    /// `allow.everyone.if.no.acl.found`
    #[must_use]
    pub fn is_open_by_default(&self) -> bool {
        self.by_default
    }

    /// Logs how many denials of the last second were not logged.
    pub fn tick(&self, now: Monotonic) {
        self.log_limit.tick(now);
    }

    /// Records the sender of a rejected election request for the [advice](Self::advice). Returns whether it is new.
    pub fn note_rejected_voter(&self, peer: &Peer) -> bool {
        let mut voters = self.voters.lock();
        voters.len() < VOTERS_MAX && voters.insert(printable(&peer.acl_names().principal))
    }

    /// What to add to `super.users`, if a voter is missing there.
    pub fn advice(&self) -> Option<String> {
        let voters = self.voters.lock().iter().cloned().collect::<Vec<_>>();
        let line = self.super_users.iter().chain(&voters).map(String::as_str).collect::<Vec<_>>().join(";");
        let caution = match voters.contains(&Principal::anonymous().to_string()) {
            true => {
                " (this gives full access to every client on an unauthenticated listener; enabling \
                 authentication for controllers is safer)"
            }
            false => "",
        };
        (!voters.is_empty()).then(|| {
            format!(
                "super.users lacks {}, whose election requests this controller rejects: its metadata log is \
                 incomplete, or does not grant ClusterAction to that principal. If your controllers authenticate as \
                 that principal and elect no leader, set this on each of them{caution}: super.users={line}",
                voters.join(" and ")
            )
        })
    }
}

/// A name from a client must not begin a line of its own in the log.
fn printable(name: &str) -> String {
    name.replace(char::is_control, "?")
}

/// A client's principal and address, as ACLs name them.
#[derive(Debug)]
pub(super) struct AclNames {
    principal: String,
    host: String,
}

impl AclNames {
    pub(super) fn of(peer: &Peer) -> Self {
        Self { principal: peer.principal.to_string(), host: authorizer::host(peer.address.ip()) }
    }
}

/// What the sender of one request may do, by the metadata at that time.
#[derive(Clone, Debug)]
pub struct Permissions {
    authorizer: Arc<Authorizer>,
    image: Arc<Image>,
    names: Arc<AclNames>,
    api: &'static str,
    now: Monotonic,
}

impl Permissions {
    #[must_use]
    pub fn new(
        authorizer: &Arc<Authorizer>,
        image: Arc<Image>,
        peer: &Peer,
        api: &'static str,
        now: Monotonic,
    ) -> Self {
        Self { authorizer: Arc::clone(authorizer), image, names: peer.acl_names(), api, now }
    }

    /// The permissions of the same client later. A request that waits must not get what has been taken away since.
    #[must_use]
    pub fn refreshed(&self, image: Arc<Image>, now: Monotonic) -> Self {
        Self { image, now, ..self.clone() }
    }

    /// The permissions of the same client by other metadata, for an action that uses those.
    #[must_use]
    pub fn with_image(&self, image: Arc<Image>) -> Self {
        self.refreshed(image, self.now)
    }

    /// The metadata that these permissions follow from.
    #[must_use]
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// Who has these permissions: the principal and its address.
    #[must_use]
    pub fn owner(&self) -> String {
        format!("{} {}", self.names.principal, self.names.host)
    }

    /// The client's principal, such as `User:ann`.
    #[must_use]
    pub fn principal(&self) -> &str {
        &self.names.principal
    }

    /// Whether creating or deleting this ACL can change what the client may do.
    #[must_use]
    pub fn depend_on(&self, acl: &Acl) -> bool {
        // With `allow.everyone.if.no.acl.found`, an ACL for anybody takes the resource from everybody else.
        let applies = self.authorizer.by_default || [self.principal(), EVERYONE].contains(&&*acl.principal.to_text());
        applies && !self.authorizer.is_super_user(self.principal())
    }

    fn asker(&self) -> Asker<'_> {
        Asker { principal: &self.names.principal, host: &self.names.host }
    }

    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Verdict {
        if self.authorizer.is_super_user(&self.names.principal) {
            return Verdict { is_allowed: true, rule: Rule::SuperUser };
        }
        self.image.acls.decide(self.asker(), operation, resource, self.authorizer.by_default)
    }

    /// Whether the client may do something. Logs a denial.
    #[must_use]
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.log(&self.decide(operation, resource), operation, resource)
    }

    /// Like [`authorize`](Self::authorize), but only an ACL whose resource name begins with `namespace` decides. `None`
    /// if there is none, or if a broader deny ACL cancels it.
    #[must_use]
    pub fn may_within(&self, namespace: &str, operation: Operation, resource: Resource<'_>) -> Option<bool> {
        if self.authorizer.is_super_user(&self.names.principal) {
            return Some(self.authorize(operation, resource));
        }
        let verdict = self.image.acls.decide_within(namespace, self.asker(), operation, resource)?;
        match verdict.is_allowed {
            true => self.authorize(operation, resource).then_some(true),
            false => Some(self.log(&verdict, operation, resource)),
        }
    }

    fn log(&self, verdict: &Verdict, operation: Operation, resource: Resource<'_>) -> bool {
        // Tools search for exactly these words.
        let line = |permission| {
            format!(
                "Principal = {} is {permission} operation = {} from host = {} on resource = {}:LITERAL:{} \
                 for request = {} with resourceRefCount = 1 based on rule {}",
                printable(&self.names.principal),
                operation.name(),
                self.names.host,
                resource.kind.word(),
                printable(resource.name),
                self.api,
                verdict.rule
            )
        };
        if verdict.is_allowed {
            tracing::debug!(target: "kafka.authorizer.logger", "{}", line("Allowed"));
        } else if self.authorizer.log_limit.allows(&self.names.principal, self.now) {
            tracing::info!(target: "kafka.authorizer.logger", "{}", line("Denied"));
        }
        verdict.is_allowed
    }

    /// The same without a log line, where a no is no error.
    #[must_use]
    pub fn is_authorized(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.decide(operation, resource).is_allowed
    }

    /// Whether the client may write to some topic.
    #[must_use]
    pub fn may_write_anywhere(&self) -> bool {
        self.authorizer.is_super_user(&self.names.principal)
            || self.image.acls.may_write_anywhere(self.asker(), self.authorizer.by_default)
    }

    /// Whether ACLs let the client describe every topic, whatever its name.
    #[must_use]
    pub fn hides_no_topic(&self) -> bool {
        self.image.acls.hides_no_topic(self.asker())
    }

    /// Whether the client is another node of the cluster, as only those have this right.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.is_authorized(Operation::ClusterAction, Resource::CLUSTER)
    }

    /// Whether the client may see any resource of this kind. A quick no saves a look at each of them.
    #[must_use]
    pub fn sees_any(&self, kind: ResourceKind) -> bool {
        let knows = |principal| self.image.acls.knows(principal, kind);
        self.authorizer.by_default
            || self.authorizer.is_super_user(&self.names.principal)
            || knows(&self.names.principal)
            || knows(EVERYONE)
    }

    /// Which of `all` the client may do, as the bit field of Metadata and other responses.
    #[must_use]
    pub fn operations(&self, resource: Resource<'_>, all: i32) -> i32 {
        let bit = |operation: &Operation| 1i32 << operation.code();
        let asked = Operation::ALL.iter().filter(|operation| all & bit(operation) != 0);
        asked.filter(|operation| self.is_authorized(**operation, resource)).map(bit).sum()
    }

    /// The name of a topic, by which ACLs know it.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_ID. That error applies even if another part of this node knows the topic already, or still.
    pub fn topic_name(&self, id: Uuid) -> Result<&str, ErrorCode> {
        self.image.topics.by_id(id).map(|topic| &*topic.name).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)
    }

    /// Checks that the client may do something with a topic. Logs a denial.
    ///
    /// # Errors
    /// TOPIC_AUTHORIZATION_FAILED.
    pub fn check_topic(&self, operation: Operation, name: &str) -> Result<(), ErrorCode> {
        self.authorize(operation, Resource::topic(name)).then_some(()).ok_or(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
    }

    /// The same for a topic's id.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_ID or TOPIC_AUTHORIZATION_FAILED.
    pub fn check_topic_id(&self, operation: Operation, id: Uuid) -> Result<(), ErrorCode> {
        self.check_topic(operation, self.topic_name(id)?)
    }
}
