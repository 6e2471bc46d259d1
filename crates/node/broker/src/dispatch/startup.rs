//! Authorizes requests that arrive before a controller has loaded the metadata.
//!
//! Loading the metadata takes a leader, so the quorum's own requests cannot wait for it. They are checked against the
//! ACLs in the local metadata log, unless that log may have lost records. All other requests need a super user.
//! `docs/decisions/startup-authorization.md` explains why this is safe.
//!
//! Kafka rejects other users with UNKNOWN_SERVER_ERROR, or fails their SCRAM exchange. Milena disconnects them, or
//! returns NOT_CONTROLLER for a forwarded request, so that they retry. DescribeAcls and DescribeConfigs also get
//! NOT_CONTROLLER, because "not loaded" must not look like "none".

use std::sync::Arc;

use metadata::{Delta, Image, MetadataRecord};
use protocol::{
    api::{Api, ApiKey},
    types::{LeaderEpoch, Now},
};
use quorum::replay_batch;
use server_common::{Authorizer, Peer, Permissions};

use crate::node::Node;

/// Why a request cannot be served before the metadata is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NotLoaded {
    Denied,
    /// The local log allows the request, but may have lost ACLs that would deny it.
    Unverified,
}

/// Whether a request is part of the Raft protocol.
pub(super) fn is_raft(peer: &Peer, key: ApiKey) -> bool {
    peer.is_controller_listener
        && (is_election(key) || matches!(key, ApiKey::FETCH | ApiKey::FETCH_SNAPSHOT | ApiKey::UPDATE_RAFT_VOTER))
}

fn is_election(key: ApiKey) -> bool {
    matches!(key, ApiKey::VOTE | ApiKey::BEGIN_QUORUM_EPOCH | ApiKey::END_QUORUM_EPOCH)
}

/// The permissions of a principal that is not a super user.
pub(super) fn authorize(
    node: &Node,
    authorizer: &Arc<Authorizer>,
    peer: &Peer,
    api: &Api,
    now: Now,
) -> Result<Permissions, NotLoaded> {
    if !is_raft(peer, api.key) {
        return Err(NotLoaded::Denied);
    }
    // Read these first: the epoch and the ACLs must be at least as recent.
    let awaited = node.quorum.awaited_voters();
    let is_intact = node.quorum.lost_offsets().is_none();
    let image = local_acls(node).ok_or(NotLoaded::Denied)?;
    let permissions = Permissions::new(authorizer, image, peer, api.name, now.mono);
    if !permissions.is_node() {
        if is_election(api.key)
            && authorizer.note_rejected_voter(peer)
            && let Some(advice) = authorizer.advice()
        {
            tracing::warn!("{advice}");
        }
        return Err(NotLoaded::Denied);
    }
    match awaited {
        None if is_intact => Ok(permissions),
        Some(awaited) if !awaited.is_empty() || node.quorum.voters().is_empty() => Err(NotLoaded::Unverified),
        // No voter has ever seen an election, so the cluster is new and cannot have ACLs.
        Some(_) if is_intact && node.quorum.status().epoch == LeaderEpoch(0) => Ok(permissions),
        _ => {
            // The others usually elect a leader without this node. If not, its startup report includes the advice.
            if is_election(api.key) {
                authorizer.note_rejected_voter(peer);
            }
            Err(NotLoaded::Unverified)
        }
    }
}

/// An image with the ACLs at the end of the local log, committed or not. `None` if they cannot be read right now.
fn local_acls(node: &Node) -> Option<Arc<Image>> {
    let mut cached = node.start.local_acls.lock();
    let status = node.quorum.status();
    let version = (status.epoch, status.high_watermark, status.log_end);
    if let Some((_, image)) = cached.as_ref().filter(|(cached, _)| *cached == version) {
        return Some(Arc::clone(image));
    }
    let (mark, metadata_cache) = node.metadata_cache.latest();
    if status.log_start > mark.end {
        // A snapshot from the leader is installed, but not published yet.
        return None;
    }
    let mut image = Image::clone(&metadata_cache);
    let mut replay = |_, record: MetadataRecord| match record {
        MetadataRecord::AccessControlEntry(_) | MetadataRecord::RemoveAccessControlEntry(_) => {
            image.replay(record, &mut Delta::default())
        }
        _ => Ok(()),
    };
    node.quorum.replay(mark.end, status.log_end, |batch| replay_batch(&mut replay, batch, mark.end)).ok()?;
    Some(Arc::clone(&cached.insert((version, Arc::new(image))).1))
}
