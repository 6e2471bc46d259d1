//! Why the voters of the metadata quorum are not changed.

use health::DiskTrouble;
use protocol::types::BrokerId;
use tools_common::Guard;

#[derive(Debug, thiserror::Error)]
pub enum QuorumGuard {
    #[error("this cluster has no metadata quorum")]
    NoQuorum,
    #[error(
        "the quorum is static (controller.quorum.voters), so its voters cannot change; run `milena feature upgrade \
         kraft.version=1` to make it dynamic"
    )]
    StaticQuorum,
    #[error("node {0} is already a voter, but is not fetching the metadata log; start it, or restart it if it is hung")]
    VoterNotFetching(BrokerId),
    #[error(
        "node {0} is not fetching the metadata log; start it, or restart it if it is hung. If it is new, format it \
         with --no-initial-controllers and add a voter's address to controller.quorum.bootstrap.servers"
    )]
    ObserverNotFetching(BrokerId),
    #[error("each --listener requires a host that the other voters can reach")]
    ListenerWithoutHost,
    #[error("cannot discover the endpoint of controller {0}; specify it with --listener CONTROLLER://HOST:PORT")]
    UnknownListeners(BrokerId),
    #[error("node {0} is not a controller: its process.roles must include controller")]
    NotAController(BrokerId),
    #[error("node {0} is not a voter; `milena controller list` lists the voters")]
    NotAVoter(BrokerId),
    #[error("node {0} is the only voter; add another one first")]
    OnlyVoter(BrokerId),
    #[error("without node {id}, the quorum would have no majority because {}", are_down(down))]
    VotersDown { id: BrokerId, down: Vec<BrokerId> },
    #[error(
        "without node {id}, the quorum would have no majority because node {other} has a new disk; run `milena \
         cluster describe` for next steps"
    )]
    VoterDiskReplaced { id: BrokerId, other: BrokerId },
    #[error(
        "without node {id}, the quorum could lose its majority because a disk on node {other} {trouble}; fix that \
         first"
    )]
    VoterDiskUnhealthy { id: BrokerId, other: BrokerId, trouble: DiskTrouble },
}

impl Guard for QuorumGuard {}

fn are_down(ids: &[BrokerId]) -> String {
    let (nodes, are, them) = if ids.len() == 1 { ("node", "is", "it") } else { ("nodes", "are", "them") };
    let ids = ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    format!("{nodes} {ids} {are} down; start or remove {them} first")
}
