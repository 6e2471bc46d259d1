//! ACLs, and the users that log in by SCRAM.

use std::fmt;

use protocol::{
    ErrorCode,
    messages::{
        alter_user_scram_credentials::{
            AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
        },
        create_acls::{AclCreation, CreateAclsRequest},
        delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
        describe_acls::DescribeAclsRequest,
        describe_user_scram_credentials::DescribeUserScramCredentialsRequest,
    },
};
use security::sasl::scram::Hash;

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::cluster::{Attempt, ClusterError, Node, owned};

/// The code that stands for anything in a filter.
const ANY: i8 = 1;

/// An ACL, with Kafka's codes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclEntry {
    /// Such as `User:ann`.
    pub principal: String,
    pub resource_type: i8,
    pub pattern_type: i8,
    pub resource_name: String,
    pub operation: i8,
    /// 2 deny, 3 allow.
    pub permission: i8,
    /// `*` for any.
    pub host: String,
}

/// A user that logs in by SCRAM.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScramUser {
    pub name: String,
    pub mechanism: Hash,
    pub rounds: i32,
}

/// How a user is changed.
#[derive(Clone)]
pub enum ScramChange {
    /// Adds the user, or changes its password. It is salted already.
    Set {
        salt: Vec<u8>,
        salted: Vec<u8>,
        rounds: u32,
    },
    Delete,
}

/// Omits the salted password, which is enough to authenticate as the user.
impl fmt::Debug for ScramChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { rounds, .. } => f.debug_struct("Set").field("rounds", rounds).finish_non_exhaustive(),
            Self::Delete => f.write_str("Delete"),
        }
    }
}

impl Admin {
    /// The ACLs of a principal, or all.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn acls(&self, principal: Option<&str>) -> Result<Vec<AclEntry>, AdminError> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: principal.map(Into::into),
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<DescribeAclsRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| AclEntry {
                principal: owned(&acl.principal),
                resource_type: resource.resource_type,
                pattern_type: resource.pattern_type,
                resource_name: owned(&resource.resource_name),
                operation: acl.operation,
                permission: acl.permission_type,
                host: owned(&acl.host),
            })
        });
        let mut acls: Vec<_> = acls.collect();
        acls.sort();
        Ok(acls)
    }

    /// Creates ACLs. Those that exist stay.
    ///
    /// # Errors
    /// There was no response, or one of them was refused.
    pub async fn create_acls(&self, acls: &[AclEntry]) -> Result<(), AdminError> {
        let creation = |acl: &AclEntry| AclCreation {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name.clone().into(),
            resource_pattern_type: acl.pattern_type,
            principal: acl.principal.clone().into(),
            host: acl.host.clone().into(),
            operation: acl.operation,
            permission_type: acl.permission,
        };
        let request = CreateAclsRequest { creations: acls.iter().map(creation).collect() };
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<CreateAclsRequest<'_>>()?;
            let mut results =
                response.results.iter().map(|of| Refusal::check(of.error_code, of.error_message.as_ref()));
            let codes: Vec<_> = response.results.iter().map(|result| result.error_code).collect();
            Ok(Attempt::of(results.find(Result::is_err).unwrap_or(Ok(())), codes))
        });
        Ok(result.await??)
    }

    /// Deletes exactly these ACLs, and returns how many of them existed.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn delete_acls(&self, acls: &[AclEntry]) -> Result<usize, AdminError> {
        let filter = |acl: &AclEntry| DeleteAclsFilter {
            resource_type_filter: acl.resource_type,
            resource_name_filter: Some(acl.resource_name.clone().into()),
            pattern_type_filter: acl.pattern_type,
            principal_filter: Some(acl.principal.clone().into()),
            host_filter: Some(acl.host.clone().into()),
            operation: acl.operation,
            permission_type: acl.permission,
        };
        let request = DeleteAclsRequest { filters: acls.iter().map(filter).collect() };
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<DeleteAclsRequest<'_>>()?;
            let results = response.filter_results.iter();
            let result = results
                .map(|of| Refusal::check(of.error_code, of.error_message.as_ref()).map(|()| of.matching_acls.len()));
            let codes: Vec<_> = response.filter_results.iter().map(|result| result.error_code).collect();
            Ok(Attempt::of(result.sum::<Result<usize, _>>(), codes))
        });
        Ok(result.await??)
    }

    /// The users that log in by SCRAM.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn scram_users(&self) -> Result<Vec<ScramUser>, AdminError> {
        let request = DescribeUserScramCredentialsRequest { users: None };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<DescribeUserScramCredentialsRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let users = response.results.iter().flat_map(|user| {
            user.credential_infos.iter().filter_map(|info| {
                let mechanism = Hash::from_code(info.mechanism)?;
                Some(ScramUser { name: owned(&user.user), mechanism, rounds: info.iterations })
            })
        });
        let mut users: Vec<_> = users.collect();
        users.sort();
        Ok(users)
    }

    /// Changes a user that logs in by SCRAM.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn alter_scram_user(&self, name: &str, mechanism: Hash, change: ScramChange) -> Result<(), AdminError> {
        let (name, mechanism) = (name.into(), mechanism.code());
        let mut request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: Vec::new() };
        match change {
            ScramChange::Delete => request.deletions.push(ScramCredentialDeletion { name, mechanism }),
            ScramChange::Set { salt, salted, rounds } => request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism,
                iterations: i32::try_from(rounds).unwrap_or(i32::MAX),
                salt: salt.into(),
                salted_password: salted.into(),
            }),
        }
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<AlterUserScramCredentialsRequest<'_>>()?;
            let result = response.results.first();
            let checked =
                result.map_or(Err(unmentioned()), |of| Refusal::check(of.error_code, of.error_message.as_ref()));
            Ok(Attempt::of(checked, result.map(|result| result.error_code)))
        });
        Ok(result.await??)
    }
}

/// Whether a broker has no authorizer, so that there are no ACLs.
#[must_use]
pub fn is_disabled(refusal: &Refusal) -> bool {
    refusal.code == ErrorCode::SECURITY_DISABLED
}
