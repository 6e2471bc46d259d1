//! Access control lists: adding, removing and listing ACLs, and explaining what they allow.

use client::Admin;
pub use client::admin::AclEntry;
use metadata::authorizer::Operation;
use tools_common::{Error, RequiredAcl, ResultExt as _};

mod alter;
mod authorizer;
mod check;
mod host;
mod spec;
#[cfg(test)]
mod tests;
mod warning;

pub use alter::{AddAcls, RemoveAcls, RemovedAcls};
pub use authorizer::AclGuard;
pub(crate) use check::has_range;
pub use check::{CHECK_CAVEAT, Decision, Reason, check};
pub use host::Host;
pub use spec::{Access, AclSpec, Principal, USER_PREFIX, parse_operation, parse_resource_type};
pub use warning::AclWarning;

/// The ACLs that name a principal, or all ACLs.
pub async fn list(admin: &Admin, principal: Option<&Principal>) -> Result<Vec<AclEntry>, Error> {
    admin.acls(principal.map(Principal::as_str)).await.requires([RequiredAcl::cluster(Operation::Describe)])
}
