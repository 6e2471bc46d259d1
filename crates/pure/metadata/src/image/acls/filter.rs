//! The filters of DescribeAcls and DeleteAcls.
//!
//! Source: Kafka `AclBindingFilter`, `ResourcePatternFilter`.

use protocol::{
    messages::{delete_acls::DeleteAclsFilter, describe_acls::DescribeAclsRequest},
    types::Str,
};

use crate::authorizer::{Acl, Operation, PatternType, Permission, ResourceKind};

/// What a filter says of the fields of an ACL. The code 1 stands for any.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a Str<'a>>,
    pub pattern_type: i8,
    pub principal: Option<&'a Str<'a>>,
    pub host: Option<&'a Str<'a>>,
    pub operation: i8,
    pub permission_type: i8,
}

/// The code for anything in a filter.
pub(crate) const ANY_CODE: i8 = 1;
/// The pattern type for everything that applies to a name.
pub(crate) const MATCH: i8 = 2;

impl<'a> From<&'a DescribeAclsRequest<'a>> for AclFilter<'a> {
    fn from(request: &'a DescribeAclsRequest<'a>) -> Self {
        Self {
            resource_type: request.resource_type_filter,
            resource_name: request.resource_name_filter.as_ref(),
            pattern_type: request.pattern_type_filter,
            principal: request.principal_filter.as_ref(),
            host: request.host_filter.as_ref(),
            operation: request.operation,
            permission_type: request.permission_type,
        }
    }
}

impl<'a> From<&'a DeleteAclsFilter<'a>> for AclFilter<'a> {
    fn from(filter: &'a DeleteAclsFilter<'a>) -> Self {
        Self {
            resource_type: filter.resource_type_filter,
            resource_name: filter.resource_name_filter.as_ref(),
            pattern_type: filter.pattern_type_filter,
            principal: filter.principal_filter.as_ref(),
            host: filter.host_filter.as_ref(),
            operation: filter.operation,
            permission_type: filter.permission_type,
        }
    }
}

/// The filter that matches only this ACL and its duplicates.
impl<'a> From<&'a Acl> for AclFilter<'a> {
    fn from(acl: &'a Acl) -> Self {
        Self {
            resource_type: acl.resource_type,
            resource_name: Some(&acl.resource_name),
            pattern_type: acl.pattern_type,
            principal: Some(&acl.principal),
            host: Some(&acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
        }
    }
}

impl AclFilter<'_> {
    /// Checks the codes.
    ///
    /// # Errors
    /// Kafka's message.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_pattern =
            [ANY_CODE, MATCH].contains(&self.pattern_type) || PatternType::from_code(self.pattern_type).is_some();
        let is_kind = self.resource_type == ANY_CODE || ResourceKind::from_code(self.resource_type).is_some();
        if !is_pattern || !is_kind {
            return Err("Unknown patternFilter.");
        }
        let is_operation = self.operation == ANY_CODE || Operation::from_code(self.operation).is_some();
        let is_permission = self.permission_type == ANY_CODE || Permission::from_code(self.permission_type).is_some();
        if is_operation && is_permission { Ok(()) } else { Err("Unknown entryFilter.") }
    }
}
