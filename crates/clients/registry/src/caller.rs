//! The user behind a change, and that user's rights. The registry writes with a login of its own.

use std::{fmt, sync::Arc};

use crate::{ApiError, Code, TOPIC, subject};

/// An operation of Kafka's ACLs on a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Allows registering the topic's `-key` and `-value`. On `_schemas`, it allows everything.
    Write,
    /// Allows their deletes and configs.
    AlterConfigs,
}

/// ACLs for a subject are on the topic resource `_schemas:SUBJECT`, a name that no topic can have. Kafka's protocol
/// and tools have no resource type for subjects.
pub const SUBJECT_ACL_PREFIX: &str = "_schemas:";

type May = dyn Fn(Right, &str) -> bool + Send + Sync;

type SubjectAcls = dyn Fn(Right, &str) -> Option<bool> + Send + Sync;

#[derive(Clone)]
pub struct Caller {
    /// As the log names it: `User:ann`.
    pub principal: String,
    pub address: String,
    may: Option<Arc<May>>,
    subject_acls: Option<Arc<SubjectAcls>>,
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl Caller {
    /// Someone who may do all that the registry's own login may.
    pub fn trusted(principal: impl Into<String>, address: impl Into<String>) -> Self {
        Self { principal: principal.into(), address: address.into(), may: None, subject_acls: None }
    }

    /// Limits it to the topics for which `may` agrees.
    #[must_use]
    pub fn limited(self, may: impl Fn(Right, &str) -> bool + Send + Sync + 'static) -> Self {
        Self { may: Some(Arc::new(may)), ..self }
    }

    /// Lets `decide` allow or deny a resource that begins with [`SUBJECT_ACL_PREFIX`]. If it returns `None`, the ACLs
    /// on topics apply.
    #[must_use]
    pub fn with_subject_acls(self, decide: impl Fn(Right, &str) -> Option<bool> + Send + Sync + 'static) -> Self {
        Self { subject_acls: Some(Arc::new(decide)), ..self }
    }

    /// Checks a change of one subject, or of more than any topic's owner may change.
    pub(crate) fn check(&self, of: Option<(Right, &str)>) -> Result<(), ApiError> {
        let Some(may) = &self.may else { return Ok(()) };
        let denied = |why: String| Err(Code::FORBIDDEN.because(format!("{} is not authorized: {why}", self.principal)));
        // The settings of a context, or of the whole registry, affect other subjects.
        let of = of.filter(|(_, subject)| !subject::split(subject).1.is_empty());
        let mut alternatives = String::new();
        if let Some((right, subject)) = of {
            let resource = format!("{SUBJECT_ACL_PREFIX}{subject}");
            let operation = if right == Right::Write { "WRITE" } else { "ALTER_CONFIGS" };
            let decide = |resource: &str| self.subject_acls.as_ref().and_then(|decide| decide(right, resource));
            // A grant on a topic covers all contexts, so a deny ACL without a context has to as well.
            let unqualified = format!("{SUBJECT_ACL_PREFIX}{}", subject::split(subject).1);
            let is_denied_everywhere = unqualified != resource && decide(&unqualified) == Some(false);
            match decide(&resource) {
                _ if is_denied_everywhere => {
                    return denied(format!("an ACL denies {operation} on the topic '{unqualified}'"));
                }
                Some(true) => return Ok(()),
                Some(false) => return denied(format!("an ACL denies {operation} on the topic '{resource}'")),
                None => {}
            }
            alternatives = match subject::topic_of(subject) {
                Some(topic) if may(right, topic) => return Ok(()),
                Some(topic) => format!("{operation} on the topic '{topic}' or '{resource}', or "),
                None => format!("{operation} on the topic '{resource}', or "),
            };
        }
        // A denial is logged, so a permission that most users lack comes last.
        if may(Right::Write, TOPIC) {
            return Ok(());
        }
        denied(format!("this operation requires {alternatives}WRITE on the topic '{TOPIC}'"))
    }
}
