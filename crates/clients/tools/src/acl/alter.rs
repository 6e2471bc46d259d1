//! Plans that add and remove ACLs. They list each ACL exactly, so applying one never affects an ACL it did not show.

use std::{convert::Infallible, fmt};

use client::{
    Admin,
    admin::{AdminError, is_disabled},
    cluster::ClusterError,
    escape::operands,
};
use metadata::authorizer::{EVERYONE, Operation};
use serde_json::json;
use tools_common::{
    AclExt as _, Change, Error, Fingerprint, Plan, Progress, RequiredAcl, ResultExt as _, ToJson, Value,
    failure::is_denied, human::counted,
};

use super::{AclEntry, AclGuard, AclSpec, AclWarning, Principal, list, warning};

fn required_acls() -> [RequiredAcl; 1] {
    [RequiredAcl::cluster(Operation::Alter)]
}

/// Adds ACLs. Adding one that exists has no effect.
#[derive(Debug)]
pub struct AddAcls {
    acls: Vec<AclEntry>,
    warnings: Vec<AclWarning>,
    suggestions: Vec<AclSpec>,
}

impl AddAcls {
    pub async fn new(admin: &Admin, spec: &AclSpec) -> Result<Self, Error> {
        let (mut warnings, suggestions) = warning::lint(spec);
        warnings.extend(warning::range_support(admin, spec).await.requires(required_acls())?);
        Ok(Self { acls: spec.entries(), warnings, suggestions })
    }

    /// The lines to show after applying: the warnings, and commands starting with `program` that correct the mistake.
    #[must_use]
    pub fn advice(&self, program: &str) -> Vec<String> {
        let mut lines = self.warnings.iter().map(|warning| format!("warning: {warning}")).collect::<Vec<_>>();
        if !self.warnings.is_empty() {
            lines.push("  To undo this, run `acl remove` with the same arguments.".to_owned());
        }
        if !self.suggestions.is_empty() {
            lines.push("  You may have meant:".to_owned());
            lines.extend(self.suggestions.iter().map(|spec| format!("    {}", spec.add_command(program))));
        }
        lines
    }
}

impl Plan for AddAcls {
    type Warning = AclWarning;
    type Event = Infallible;
    type Outcome = Vec<AclEntry>;

    fn changes(&self) -> Vec<Change> {
        self.acls.iter().map(|acl| Change::new(acl.summary(), Value::Unknown, Value::State("added"))).collect()
    }

    fn warnings(&self) -> Vec<AclWarning> {
        self.warnings.clone()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.acls)
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Vec<AclEntry>, Error> {
        admin.create_acls(&self.acls).await.map_err(|error| batch_error(error, &self.acls, "added"))?;
        Ok(self.acls)
    }
}

/// Removes ACLs.
#[derive(Debug)]
pub struct RemoveAcls {
    acls: Vec<AclEntry>,
    /// Determined up front: after the removal, the user may no longer list ACLs, or a broker may lag.
    warnings: Vec<AclWarning>,
}

impl RemoveAcls {
    /// Removes these ACLs. They need not be listed by a broker, whose metadata may lag behind the controller.
    pub async fn new(admin: &Admin, acls: Vec<AclEntry>) -> Result<Self, Error> {
        Ok(Self::from_listing(acls, list(admin, None).await.requires(required_acls())?)?)
    }

    /// Removes all ACLs that name the principal.
    pub async fn all_of(admin: &Admin, principal: &Principal) -> Result<Self, Error> {
        let listing = list(admin, None).await.requires(required_acls())?;
        let acls = listing.iter().filter(|acl| acl.principal == principal.as_str()).cloned().collect();
        let has_wildcard = listing.iter().any(|acl| acl.principal == EVERYONE && acl.is_allow());
        let mut plan = Self::from_listing(acls, listing)?;
        if has_wildcard && !principal.is_wildcard() {
            plan.warnings.push(AclWarning::WildcardPrincipalRemains(principal.clone()));
        }
        Ok(plan)
    }

    pub(super) fn from_listing(acls: Vec<AclEntry>, mut listing: Vec<AclEntry>) -> Result<Self, AclGuard> {
        listing.retain(|acl| !acls.contains(acl));
        Ok(Self { warnings: warning::remaining_access(&acls, &listing)?, acls })
    }
}

impl Plan for RemoveAcls {
    type Warning = AclWarning;
    type Event = Infallible;
    type Outcome = RemovedAcls;

    fn changes(&self) -> Vec<Change> {
        self.acls
            .iter()
            .map(|acl| Change::new(acl.summary(), Value::State("exists"), Value::State("removed")))
            .collect()
    }

    fn warnings(&self) -> Vec<AclWarning> {
        self.warnings.clone()
    }

    /// Includes the warnings: if the ACL has since become the last on its resource, removing it may open the resource.
    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(&self.acls, &self.warnings))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<RemovedAcls, Error> {
        let count = match self.acls.is_empty() {
            true => 0,
            false => admin.delete_acls(&self.acls).await.map_err(|error| batch_error(error, &self.acls, "removed"))?,
        };
        Ok(RemovedAcls { count, warnings: self.warnings })
    }
}

#[derive(Debug)]
pub struct RemovedAcls {
    /// How many of the planned ACLs existed.
    pub count: usize,
    pub warnings: Vec<AclWarning>,
}

impl fmt::Display for RemovedAcls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Removed {}", counted(self.count as i64, "ACL"))
    }
}

impl ToJson for RemovedAcls {
    fn to_json(&self) -> serde_json::Value {
        json!({ "removed": self.count })
    }
}

/// Reports that a request may be partly applied. The controller validates each ACL, but authorizes the whole request.
fn batch_error(error: AdminError, acls: &[AclEntry], verb: &str) -> Error {
    let is_unchanged = match &error {
        AdminError::Refused(refusal) => acls.len() == 1 || is_disabled(refusal) || is_denied(&error),
        AdminError::Cluster(cause) => !matches!(cause, ClusterError::Call(_)) || !cause.is_retriable(),
    };
    let error = Error::from(error).requires(required_acls());
    match acls.first() {
        Some(AclEntry { principal, .. }) if !is_unchanged => {
            error.prefixed(format!("some ACLs may have been {verb} (see `milena acl list {}`)", operands(&[principal])))
        }
        _ => error,
    }
}
