//! Evaluates a list of ACLs with the brokers' own code, so that explanations cannot drift from real decisions.

use metadata::{
    Delta, Image, MetadataVersion,
    authorizer::{Acl, Asker, Operation, Resource, Rule},
    image::ReplayError,
};
use protocol::{stored::metadata::FeatureLevelRecord, types::Uuid};
use tools_common::Guard;

use super::AclEntry;

#[derive(Debug, thiserror::Error)]
pub enum AclGuard {
    #[error("cannot read the cluster's ACLs: {0}")]
    Unreadable(ReplayError),
}

impl Guard for AclGuard {}

pub(super) struct Authorizer<'a> {
    acls: &'a [AclEntry],
    /// The id of each record is its position in `acls`, counted from 1.
    image: Image,
}

impl<'a> Authorizer<'a> {
    pub(super) fn new(acls: &'a [AclEntry], version: MetadataVersion) -> Result<Self, AclGuard> {
        let mut image = Image::default();
        let level = FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level: version.0 };
        image.replay(level.into(), &mut Delta::default()).map_err(AclGuard::Unreadable)?;
        for (position, acl) in (1u128..).zip(acls) {
            let record = Acl {
                id: Uuid(position.to_be_bytes()),
                resource_type: acl.resource_type,
                resource_name: acl.resource_name.clone().into(),
                pattern_type: acl.pattern_type,
                principal: acl.principal.clone().into(),
                host: acl.host.clone().into(),
                operation: acl.operation,
                permission_type: acl.permission,
            };
            image.replay(record.into(), &mut Delta::default()).map_err(AclGuard::Unreadable)?;
        }
        Ok(Self { acls, image })
    }

    /// The ACL that allows or denies a request, if any does.
    pub(super) fn deciding_acl(
        &self,
        client: Asker<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<&'a AclEntry> {
        let Rule::Acl(record) = self.image.acls.decide(client, operation, resource, false).rule else { return None };
        self.acls.get(usize::try_from(u128::from_be_bytes(record.id.0)).ok()? - 1)
    }

    /// Whether an ACL of any principal matches the resource, so that `allow.everyone.if.no.acl.found` does not apply.
    pub(super) fn protects(&self, resource: Resource<'_>) -> bool {
        self.image.acls.is_about(resource)
    }
}
