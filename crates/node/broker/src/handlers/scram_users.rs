//! DescribeUserScramCredentials (key 50) and AlterUserScramCredentials (key 51), version 0: the users that log in by
//! SCRAM. Nobody gets their passwords, nor anything from which these could be found.
//!
//! A null or empty list asks for all users.

use protocol::{
    ErrorCode,
    messages::{
        alter_user_scram_credentials::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse},
        describe_user_scram_credentials::{
            CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
            DescribeUserScramCredentialsResult,
        },
    },
    sorted::{SortedMap, SortedSet},
    types::Now,
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn describe(
    node: &Node,
    _: &RequestContext<'_>,
    request: DescribeUserScramCredentialsRequest<'_>,
    _: Now,
) -> Reply<DescribeUserScramCredentialsResponse<'static>> {
    if !node.metadata_cache.is_loaded() {
        let (error_code, message) = super::NOT_LOADED;
        let error_message = Some(message.into());
        return DescribeUserScramCredentialsResponse { error_code, error_message, ..Default::default() }.into();
    }
    let image = node.image();
    let mut users = SortedMap::<_, Vec<CredentialInfo>>::new();
    for (name, mechanism, iterations) in image.scram.scram_users() {
        users.entry(name.clone()).or_default().push(CredentialInfo { mechanism, iterations });
    }
    let result = |user, credential_infos| DescribeUserScramCredentialsResult {
        user,
        error_message: None,
        credential_infos,
        ..DescribeUserScramCredentialsResult::default()
    };
    let asked = request.users.unwrap_or_default();
    let results = if asked.is_empty() {
        users.into_iter().map(|(name, infos)| result(name, infos)).collect()
    } else {
        let (mut seen, mut twice) = (SortedSet::new(), SortedSet::new());
        for user in asked {
            let name = user.name.into_owned();
            if !seen.insert(name.clone()) {
                twice.insert(name);
            }
        }
        let response = |name: protocol::types::Str<'static>| {
            let failed = |code, message: &str| DescribeUserScramCredentialsResult {
                error_code: code,
                error_message: Some(format!("{message}{name}").into()),
                ..result(name.clone(), Vec::new())
            };
            match users.get(&name) {
                _ if twice.contains(&name) => {
                    let message = "Cannot describe SCRAM credentials for the same user twice in a single request: ";
                    failed(ErrorCode::DUPLICATE_RESOURCE, message)
                }
                None => {
                    let message = "Attempt to describe a user credential that does not exist: ";
                    failed(ErrorCode::RESOURCE_NOT_FOUND, message)
                }
                Some(infos) => result(name.clone(), infos.clone()),
            }
        };
        seen.into_iter().map(response).collect()
    };
    DescribeUserScramCredentialsResponse { results, error_message: None, ..Default::default() }.into()
}

pub(crate) fn alter(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterUserScramCredentialsRequest<'_>,
    now: Now,
) -> Reply<Decision<AlterUserScramCredentialsResponse<'static>>> {
    node.controller.decide(&request, cx.audit_context(), now)
}
