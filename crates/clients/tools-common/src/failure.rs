//! What a user learns about a failed operation, in a terminal or in the console.
//!
//! - `diagnosis`: asks the cluster for the facts that tell the causes of an error apart.
//! - `hint`: pure rules from an error and these facts to a `Hint`.
//! - `render`: the text of all hints.

use std::error::Error as StdError;

use client::{Cluster, ClusterOptions, escape};
use serde_json::{Value, json};

use crate::{
    Error, ToJson,
    error::{ErrorKind, Operation, RequiredAcl},
};

mod diagnosis;
mod hint;
mod origin;
mod render;
#[cfg(test)]
mod tests;

pub use diagnosis::{Diagnosis, LOOKUP_TIMEOUT};
use hint::Hint;
pub use origin::Origin;

/// An error, rendered.
#[derive(Clone, Debug)]
pub struct Failure {
    pub message: String,
    /// What to do next. Commands are between backticks.
    pub hint: Option<String>,
    pub kind: ErrorKind,
    pub exit_code: u8,
    pub http_status: u16,
}

/// Who ran the operation, so that a hint names what they can change.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// `None` if the hint should name neither the servers nor the user.
    pub options: Option<&'a ClusterOptions>,
    pub origin: &'a Origin,
    /// How a suggested command begins, such as `milena -b kafka:9092`.
    pub program: &'a str,
}

impl Default for Caller<'_> {
    fn default() -> Self {
        static FLAGS: Origin = Origin { servers: None, login: None };
        Self { options: None, origin: &FLAGS, program: "milena" }
    }
}

impl Failure {
    #[must_use]
    pub fn new(diagnosis: &Diagnosis, caller: Caller<'_>) -> Self {
        let error = diagnosis.error();
        let lacks_sasl = caller.options.is_some_and(|options| options.connect.login.is_none());
        Self {
            message: error.to_string(),
            hint: Hint::of(diagnosis, lacks_sasl).and_then(|hint| render::hint(&hint, caller)),
            kind: error.kind(),
            exit_code: error.exit_code(),
            http_status: error.http_status(),
        }
    }

    /// With the hint that follows from the error alone.
    #[must_use]
    pub fn of(error: &(dyn StdError + 'static)) -> Self {
        Self::with_origin(error, &Origin::default())
    }

    /// The same, with a hint that names where the servers and the credentials are configured.
    #[must_use]
    pub fn with_origin(error: &(dyn StdError + 'static), origin: &Origin) -> Self {
        Self::new(&Error::from_chain(error).into(), Caller { origin, ..Caller::default() })
    }
}

impl ToJson for Failure {
    fn to_json(&self) -> Value {
        json!({ "error": self.message, "hint": self.hint, "exit_code": self.exit_code })
    }
}

/// Renders an error with its complete hint. `cluster` is the one that the operation used, if it could connect.
pub async fn explain(error: Error, options: &ClusterOptions, cluster: Option<&Cluster>, program: &str) -> Failure {
    let options = cluster.map_or(options, Cluster::options);
    let diagnosis = Diagnosis::new(error.after(&options.connect.last_change), cluster).await;
    let failure = Failure::new(&diagnosis, Caller { options: Some(options), program, ..Caller::default() });
    Failure { message: escape::with_program(&failure.message, program), ..failure }
}

/// The commands that let a user describe a whole cluster. One missing ACL hides that the next is missing too.
#[must_use]
pub fn acls_to_describe_cluster(options: &ClusterOptions) -> String {
    let acls = [
        RequiredAcl::cluster(Operation::Describe),
        RequiredAcl::cluster(Operation::DescribeConfigs),
        RequiredAcl::topic(Operation::Describe, "*"),
        RequiredAcl::topic(Operation::DescribeConfigs, "*"),
        RequiredAcl::group(Operation::Describe, "*"),
        RequiredAcl::transactional_id(Operation::Describe, "*"),
    ];
    render::grant_acls(&acls, false, options)
}

/// Whether the ACLs do not allow the request.
pub fn is_denied(error: &(impl Clone + Into<Error>)) -> bool {
    error.clone().into().is_denied()
}

/// Whether the topic or group does not exist.
pub fn is_absent(error: &(impl Clone + Into<Error>)) -> bool {
    error.clone().into().is_not_found()
}
