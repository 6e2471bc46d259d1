//! How a node proves to other nodes that it belongs to the cluster.
//!
//! Each process generates a secret key, and registers the key's hash as its incarnation ID. Any node can then verify
//! the key against the metadata, whichever controller wrote it, and without a secret that operators must distribute.
//! Neither a principal nor an ACL would do: nodes may share a listener with clients, and super users have every ACL.

use std::{fmt, net::IpAddr};

use protocol::{messages::api_versions::NodeClaim, types::Uuid};
use sha2::{Digest as _, Sha256};

use crate::Principal;

/// RFC 9562 reserves version 8 for custom UUIDs. Apache Kafka and Milena 0.1 register version 4.
const UUID_VERSION: u8 = 8;

/// The secret of one node process.
#[derive(Clone)]
pub struct NodeKey(pub [u8; 16]);

impl NodeKey {
    #[must_use]
    pub fn incarnation_id(&self) -> Uuid {
        let mut id = [0; 16];
        id.copy_from_slice(&Sha256::digest(self.0)[..16]);
        // Kafka avoids IDs whose Base64 form begins with a dash.
        id[0] &= 0x7f;
        id[6] = (id[6] & 0x0f) | (UUID_VERSION << 4);
        id[8] = (id[8] & 0x3f) | 0x80;
        Uuid(id)
    }

    /// Whether the node that registered this incarnation ID has a key, and so accepts those of other nodes.
    #[must_use]
    pub fn is_behind(incarnation_id: Uuid) -> bool {
        incarnation_id.0[6] >> 4 == UUID_VERSION
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeKey").finish_non_exhaustive()
    }
}

/// What a node presents when it opens a connection.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub node_id: i32,
    pub key: NodeKey,
    /// The HTTP client whose ACLs and quotas apply to the connection, instead of the node's.
    pub on_behalf_of: Option<(Principal, IpAddr)>,
}

impl NodeIdentity {
    #[must_use]
    pub fn to_claim(&self) -> NodeClaim<'static> {
        let client = self.on_behalf_of.as_ref().map(|(principal, host)| (principal.to_string(), host.to_string()));
        let (principal, host) = client.unwrap_or_default();
        NodeClaim {
            node_id: self.node_id,
            key: self.key.0.to_vec().into(),
            client_principal: principal.into(),
            client_host: host.into(),
        }
    }

    /// `None` if the claim is malformed.
    #[must_use]
    pub fn from_claim(claim: &NodeClaim<'_>) -> Option<Self> {
        let on_behalf_of = match (&*claim.client_principal.to_text(), &*claim.client_host.to_text()) {
            ("", "") => None,
            (principal, host) => Some((Principal::parse(principal)?, host.parse().ok()?)),
        };
        Some(Self { node_id: claim.node_id, key: NodeKey(claim.key[..].try_into().ok()?), on_behalf_of })
    }
}
