//! DescribeAcls (key 29), CreateAcls (key 30) and DeleteAcls (key 31), versions 1–3: the ACLs of the cluster.
//!
//! Without an authorizer, all fail with SECURITY_DISABLED, as Apache Kafka does. Tools expect that error:
//! MirrorMaker, which copies ACLs by default, goes on without them.

use metadata::{controller::Refuse, image::acls::AclFilter};
use protocol::{
    ErrorCode,
    messages::{
        create_acls::{CreateAclsRequest, CreateAclsResponse},
        delete_acls::{DeleteAclsRequest, DeleteAclsResponse},
        describe_acls::{AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse},
    },
    sorted::SortedMap,
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext, ResponseBudget};

use crate::node::Node;

const DISABLED: &str = "this broker has no authorizer, so there are no ACLs";

pub(crate) fn describe(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeAclsRequest<'_>,
    _: Now,
) -> Reply<DescribeAclsResponse<'static>> {
    let refused = |error_code, message: &'static str| {
        DescribeAclsResponse { error_code, error_message: Some(message.into()), ..DescribeAclsResponse::default() }
            .into()
    };
    if node.clients.authorizer.is_none() {
        return refused(ErrorCode::SECURITY_DISABLED, DISABLED);
    }
    let filter = AclFilter::from(&request);
    if let Err(message) = filter.check() {
        return refused(ErrorCode::INVALID_REQUEST, message);
    }
    if !node.metadata_cache.is_loaded() {
        return refused(super::NOT_LOADED.0, super::NOT_LOADED.1);
    }
    let image = node.image();
    let mut resources = SortedMap::<_, Vec<AclDescription<'static>>>::new();
    for acl in image.acls.matching(filter) {
        if !cx.budget.try_reserve(size_of::<AclDescription<'_>>() + acl.principal.len() + acl.host.len()) {
            return refused(ErrorCode::INVALID_REQUEST, ResponseBudget::EXHAUSTED_MESSAGE);
        }
        let resource = (acl.resource_type, acl.pattern_type, acl.resource_name.clone());
        resources.entry(resource).or_default().push(AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        });
    }
    let resources = resources.into_iter().map(|((resource_type, pattern_type, resource_name), acls)| {
        DescribeAclsResource { resource_type, resource_name, pattern_type, acls }
    });
    DescribeAclsResponse { resources: resources.collect(), error_message: None, ..DescribeAclsResponse::default() }
        .into()
}

pub(crate) fn create(
    node: &Node,
    cx: &RequestContext<'_>,
    request: CreateAclsRequest<'_>,
    now: Now,
) -> Reply<Decision<CreateAclsResponse<'static>>> {
    match &node.clients.authorizer {
        None => Ok(request.refuse(ErrorCode::SECURITY_DISABLED, DISABLED)).into(),
        Some(_) => node.controller.decide(&request, cx.audit_context(), now),
    }
}

pub(crate) fn delete(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DeleteAclsRequest<'_>,
    now: Now,
) -> Reply<Decision<DeleteAclsResponse<'static>>> {
    match &node.clients.authorizer {
        None => Ok(request.refuse(ErrorCode::SECURITY_DISABLED, DISABLED)).into(),
        Some(_) => node.controller.decide(&request, cx.audit_context(), now),
    }
}
