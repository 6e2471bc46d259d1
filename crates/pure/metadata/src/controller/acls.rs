//! CreateAcls and DeleteAcls.
//!
//! An ACL that exists is not created again. Filters of one request may find the same ACL, but it is removed only once:
//! a second record for it would end every standby controller of Apache Kafka.
//!
//! Source: Kafka `AclControlManager`, `AclApis`.

use protocol::{
    ErrorCode,
    messages::{
        create_acls::{AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse},
        delete_acls::{DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse},
    },
    sorted::SortedSet,
    stored::metadata::RemoveAccessControlEntryRecord,
    types::{Str, Uuid},
};

use super::{Controller, Decide, Outcome, Refuse, refuse::text, requests::Circumstances};
use crate::{
    authorizer::{Acl, CLUSTER, Operation, PatternType, Permission, ResourceKind, is_valid_host},
    image::acls::{AclFilter, filter::ANY_CODE},
};

/// The most ACLs that one request creates or deletes.
const ACLS_MAX: usize = 10_000;

/// The most filters in one DeleteAcls request.
const FILTERS_MAX: usize = 100_000;

/// The response lists an ACL once for each filter that matches it. This bounds the memory for the repetitions.
const REPEATED_BYTES_MAX: usize = 32 << 20;

/// Checks a new ACL.
fn check(acl: &AclCreation<'_>) -> Result<(), String> {
    let invalid =
        |field: &str, code: i8| Err(format!("Invalid {field} {}", if code == ANY_CODE { "ANY" } else { "UNKNOWN" }));
    if acl.resource_type == ResourceKind::Cluster.code() && acl.resource_name != *CLUSTER {
        return Err(format!("The only valid name for the CLUSTER resource is {CLUSTER}"));
    }
    if acl.resource_name.is_empty() {
        return Err("Invalid empty resource name".to_owned());
    }
    if ResourceKind::from_code(acl.resource_type).is_none() {
        return invalid("resourceType", acl.resource_type);
    }
    if PatternType::from_code(acl.resource_pattern_type).is_none() {
        return invalid("patternType", acl.resource_pattern_type);
    }
    if Operation::from_code(acl.operation).is_none() {
        return invalid("operation", acl.operation);
    }
    if Permission::from_code(acl.permission_type).is_none() {
        return invalid("permissionType", acl.permission_type);
    }
    if !acl.principal.as_bytes().contains(&b':') {
        return Err(format!(
            "Could not parse principal from `{}` (no colon is present separating the principal type from the principal \
             name)",
            acl.principal
        ));
    }
    if !is_valid_host(&acl.host.to_text()) {
        return Err("The host must be *, an IP address, or a range such as 10.0.0.0/8".to_owned());
    }
    Ok(())
}

/// A hash would do, but its order would be random.
fn sorted(acl: &Acl) -> (i8, i8, i8, i8, Vec<u8>, Vec<u8>, Vec<u8>) {
    let text = |text: &Str<'_>| text.as_bytes().to_vec();
    let (name, principal, host) = (text(&acl.resource_name), text(&acl.principal), text(&acl.host));
    (acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type, name, principal, host)
}

impl Controller {
    fn create_acls(
        &self,
        request: &CreateAclsRequest<'_>,
        ids: &mut dyn FnMut() -> Uuid,
    ) -> Outcome<CreateAclsResponse<'static>> {
        let (mut new, mut records, mut results) = (SortedSet::new(), Vec::new(), Vec::new());
        let exists = |acl: &Acl| self.image().acls.matching(acl.into()).next().is_some();
        for creation in &request.creations {
            let result = check(creation).map(|()| {
                let acl = Acl {
                    id: Uuid::ZERO,
                    resource_type: creation.resource_type,
                    resource_name: creation.resource_name.clone().into_owned(),
                    pattern_type: creation.resource_pattern_type,
                    principal: creation.principal.clone().into_owned(),
                    host: creation.host.clone().into_owned(),
                    operation: creation.operation,
                    permission_type: creation.permission_type,
                };
                if !exists(&acl) && new.insert(sorted(&acl)) {
                    records.push(Acl { id: ids(), ..acl }.into());
                }
            });
            results.push(match result {
                Ok(()) => AclCreationResult { error_message: None, ..AclCreationResult::default() },
                Err(message) => {
                    AclCreationResult { error_code: ErrorCode::INVALID_REQUEST, error_message: Some(message.into()) }
                }
            });
        }
        Outcome::atomic(records, CreateAclsResponse { results, throttle_time_ms: 0 })
    }

    /// Fails as soon as the request exceeds a limit, so that a rejected request costs no more than the largest valid
    /// one.
    fn delete_acls(
        &self,
        request: &DeleteAclsRequest<'_>,
    ) -> Result<Outcome<DeleteAclsResponse<'static>>, &'static str> {
        if request.filters.len() > FILTERS_MAX {
            return Err("A request can have at most 100000 filters.");
        }
        let (mut removed, mut filter_results, mut repeated_bytes) = (SortedSet::new(), Vec::new(), 0);
        for filter in request.filters.iter().map(AclFilter::from) {
            let mut result = DeleteAclsFilterResult { error_message: None, ..DeleteAclsFilterResult::default() };
            if let Err(message) = filter.check() {
                (result.error_code, result.error_message) = (ErrorCode::INVALID_REQUEST, text(message));
                filter_results.push(result);
                continue;
            }
            for acl in self.image().acls.matching(filter) {
                if !removed.insert(acl.id) {
                    let text_bytes = acl.resource_name.len() + acl.principal.len() + acl.host.len();
                    repeated_bytes += size_of::<DeleteAclsMatchingAcl<'_>>() + text_bytes;
                }
                if removed.len() > ACLS_MAX {
                    return Err("Cannot remove more than 10000 acls in a single delete operation.");
                }
                if repeated_bytes > REPEATED_BYTES_MAX {
                    return Err("The response would repeat more than 32 MiB of ACLs. Use fewer overlapping filters.");
                }
                result.matching_acls.push(deleted(acl));
            }
            filter_results.push(result);
        }
        let records = removed.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into()).collect();
        Ok(Outcome::atomic(records, DeleteAclsResponse { filter_results, throttle_time_ms: 0 }))
    }
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl<'static> {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::NONE,
        error_message: None,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

impl Refuse for CreateAclsRequest<'_> {
    type Response = CreateAclsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let refused = AclCreationResult { error_code, error_message: text(message) };
        CreateAclsResponse { results: vec![refused; self.creations.len()], throttle_time_ms: 0 }
    }
}

impl Refuse for DeleteAclsRequest<'_> {
    type Response = DeleteAclsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let refused = DeleteAclsFilterResult { error_code, error_message: text(message), matching_acls: Vec::new() };
        DeleteAclsResponse { filter_results: vec![refused; self.filters.len()], throttle_time_ms: 0 }
    }
}

impl Decide for CreateAclsRequest<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        if self.creations.len() > ACLS_MAX {
            return self.refused(ErrorCode::INVALID_REQUEST, "A request can create at most 10000 ACLs.");
        }
        controller.create_acls(self, around.ids)
    }
}

impl Decide for DeleteAclsRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.delete_acls(self).unwrap_or_else(|message| self.refused(ErrorCode::INVALID_REQUEST, message))
    }
}
