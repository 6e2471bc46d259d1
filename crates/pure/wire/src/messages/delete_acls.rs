//! DeleteAcls: delete the ACLs that match filters.
//!
//! Source: KIP-140, KIP-290.

use crate::{ErrorCode, Message, types::Str};

/// DeleteAcls (key 31): delete the ACLs that match filters.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 31, versions = "1..=3", flexible = "2+", listeners = "broker, controller")]
pub struct DeleteAclsRequest<'a> {
    /// The filter.
    pub filters: Vec<DeleteAclsFilter<'a>>,
}

/// Which ACLs to delete.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteAclsFilter<'a> {
    /// The kind of resource to match: 1 any, 2 topic, 3 group, 4 cluster, 5 transactional id, 6 token, 7 user.
    pub resource_type_filter: i8,
    /// The resource name to match; null for any.
    #[field(nullable, default = Some(Default::default()))]
    pub resource_name_filter: Option<Str<'a>>,
    /// How to match names: 1 any, 2 all that apply to the name, 3 literal, 4 prefix.
    #[field(default = 3)]
    pub pattern_type_filter: i8,
    /// The principal to match; null for any.
    #[field(nullable, default = Some(Default::default()))]
    pub principal_filter: Option<Str<'a>>,
    /// The host to match; null for any.
    #[field(nullable, default = Some(Default::default()))]
    pub host_filter: Option<Str<'a>>,
    /// The ACL operation: 1 any, 2 all, 3 read, 4 write, 5 create, 6 delete, 7 alter, 8 describe, 9 cluster action, 10
    /// describe configs, 11 alter configs, 12 idempotent write, 13 create tokens, 14 describe tokens, 15 two-phase
    /// commit.
    pub operation: i8,
    /// 2 deny, 3 allow; 1 is any, in a filter.
    pub permission_type: i8,
}

/// The answer to [`DeleteAclsRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 31, versions = "1..=3", flexible = "2+")]
pub struct DeleteAclsResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The result for each filter, in order.
    pub filter_results: Vec<DeleteAclsFilterResult<'a>>,
}

/// One ACL that a filter matched.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteAclsMatchingAcl<'a> {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
    /// The kind of resource: 2 topic, 3 group, 4 cluster, 5 transactional id, 6 token, 7 user.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
    /// How to match the name of the resource: 3 literal, 4 prefix.
    #[field(default = 3)]
    pub pattern_type: i8,
    /// The principal, as `type:name`; `User:*` is everyone.
    pub principal: Str<'a>,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The ACL operation: 1 any, 2 all, 3 read, 4 write, 5 create, 6 delete, 7 alter, 8 describe, 9 cluster action, 10
    /// describe configs, 11 alter configs, 12 idempotent write, 13 create tokens, 14 describe tokens, 15 two-phase
    /// commit.
    pub operation: i8,
    /// 2 deny, 3 allow; 1 is any, in a filter.
    pub permission_type: i8,
}

/// The result for one filter.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DeleteAclsFilterResult<'a> {
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The error message, or null.
    #[field(nullable, default = Some(Default::default()))]
    pub error_message: Option<Str<'a>>,
    /// The ACLs the filter matched.
    pub matching_acls: Vec<DeleteAclsMatchingAcl<'a>>,
}
