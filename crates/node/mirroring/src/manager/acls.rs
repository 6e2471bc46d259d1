//! A round that lists the source's ACLs, and applies the steps of [`plan`] in order.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use metadata::{
    MetadataVersion,
    mirror::{MirrorConfig, Phase},
};
use protocol::{
    messages::{
        create_acls::{AclCreation, CreateAclsRequest},
        delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
        describe_acls::{DescribeAclsRequest, DescribeAclsResponse},
        metadata::MetadataRequest,
    },
    status::{MirrorFault, MirrorFaultKind, SyncTask},
};

use self::plan::Binding;
use super::{
    METADATA_VERSION, MirrorContext,
    controller::{BATCH_MAX, ControllerCall, Write},
    fault, fault_of, require_cluster_id,
    rounds::{Round, Scope},
};
use crate::source_client::{self, SourceRequest, Target};

mod plan;

/// In a filter, the code that matches every value.
const ANY: i8 = 1;

type Encoder = fn(&[Binding<'_>]) -> Write;

#[derive(Default)]
pub(super) enum AclsRound {
    #[default]
    Start,
    Identifying(SourceRequest),
    Listing(SourceRequest),
    Writing {
        /// Each with whether it widens access, which is unsafe after a rejected change.
        calls: VecDeque<(ControllerCall, bool)>,
        was_rejected: bool,
    },
}

impl Round for AclsRound {
    const TASK: SyncTask = SyncTask::Acls;

    fn applies_to(mirror: &MirrorConfig) -> bool {
        mirror.phase == Phase::Active && !mirror.acl_principals.is_empty()
    }

    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        loop {
            *self = match self {
                Self::Start if !cx.has_authorizer => {
                    let detail = "this cluster has no authorizer; set authorizer.class.name";
                    return Poll::Ready(Err(fault(MirrorFaultKind::Unsupported, detail)));
                }
                Self::Start => {
                    cx.require_aligned(&scope.mirror)?;
                    let request = MetadataRequest::default();
                    Self::Identifying(cx.send(&mut scope.client, Target::Any, request, METADATA_VERSION))
                }
                Self::Identifying(request) => {
                    let response = ready!(cx.receive(&mut scope.client, request))?;
                    scope.client.update(&source_client::decode::<MetadataRequest<'_>>(&response)?)?;
                    require_cluster_id(&scope.mirror)?;
                    let request = DescribeAclsRequest {
                        resource_type_filter: ANY,
                        resource_name_filter: None,
                        pattern_type_filter: ANY,
                        principal_filter: None,
                        host_filter: None,
                        operation: ANY,
                        permission_type: ANY,
                    };
                    Self::Listing(cx.send(&mut scope.client, Target::Any, request, i16::MAX))
                }
                Self::Listing(request) => {
                    let response = ready!(cx.receive(&mut scope.client, request))?;
                    let listing = source_client::decode::<DescribeAclsRequest<'_>>(&response)?;
                    if !listing.error_code.is_none() {
                        return Poll::Ready(Err(source_client::rejected("DescribeAcls", listing.error_code)));
                    }
                    cx.require_aligned(&scope.mirror)?;
                    Self::Writing { calls: calls(cx, scope, &listing), was_rejected: false }
                }
                Self::Writing { calls, was_rejected } => {
                    while let Some((call, widens)) = calls.front_mut() {
                        if !(*widens && *was_rejected) {
                            let results = ready!(call.poll(cx))?;
                            let before = scope.faults.len();
                            let faults = results.iter().filter_map(|it| Some(fault_of(&it.resource, it.fault()?)));
                            scope.faults.extend(faults);
                            // A missing grant endangers nothing.
                            *was_rejected |= !*widens && scope.faults.len() > before;
                        }
                        calls.pop_front();
                    }
                    return Poll::Ready(Ok(()));
                }
            };
        }
    }
}

fn calls(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    listing: &DescribeAclsResponse<'_>,
) -> VecDeque<(ControllerCall, bool)> {
    let source = listing.resources.iter().flat_map(|resource| {
        resource.acls.iter().map(move |acl| Binding {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.borrowed(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.borrowed(),
            host: acl.host.borrowed(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    });
    let local = cx.image.acls.iter().map(|acl| Binding {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.borrowed(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.borrowed(),
        host: acl.host.borrowed(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    let mut plan = plan::plan(&scope.mirror, &scope.mirrors, source, local);
    // An older source stores such a grant but ignores it, and its ACLs do not show that.
    let is_in_effect = cx.image.metadata_version() >= MetadataVersion::ACL_RANGES;
    for grant in plan.new_grants.extract_if(.., |acl| is_in_effect && acl.has_range()) {
        let detail = format!("the source may ignore its ACL that allows {}; create it by hand", grant.host);
        scope.faults.push(fault_of(&grant.principal.to_text(), fault(MirrorFaultKind::Unsupported, detail)));
    }
    for (principal, other) in &plan.contested {
        let detail = format!("the mirror {other} also copies this principal's ACLs, so neither changes them");
        scope.faults.push(fault_of(principal, fault(MirrorFaultKind::Unsupported, detail)));
    }
    let (create, delete): (Encoder, Encoder) = (create, delete);
    let steps = [
        (&plan.new_denials, create, false),
        (&plan.new_grants, create, true),
        (&plan.old_grants, delete, false),
        (&plan.old_denials, delete, true),
    ];
    let calls = steps.into_iter().flat_map(|(acls, write, widens)| {
        acls.chunks(BATCH_MAX).map(move |batch| (ControllerCall::new(write(batch)), widens))
    });
    calls.collect()
}

fn create(acls: &[Binding<'_>]) -> Write {
    let creations = acls.iter().cloned().map(|acl| AclCreation {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.into_owned(),
        resource_pattern_type: acl.pattern_type,
        principal: acl.principal.into_owned(),
        host: acl.host.into_owned(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    Write::CreateAcls(CreateAclsRequest { creations: creations.collect() })
}

fn delete(acls: &[Binding<'_>]) -> Write {
    let filters = acls.iter().cloned().map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name.into_owned()),
        pattern_type_filter: acl.pattern_type,
        principal_filter: Some(acl.principal.into_owned()),
        host_filter: Some(acl.host.into_owned()),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    Write::DeleteAcls(DeleteAclsRequest { filters: filters.collect() })
}
