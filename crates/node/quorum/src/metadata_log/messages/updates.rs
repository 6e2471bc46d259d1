//! UpdateRaftVoter: a voter informs the leader of its addresses.

use protocol::{
    messages::update_raft_voter::{
        CurrentLeader, KRaftVersionFeature, Listener, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
    },
    types::{BrokerId, LeaderEpoch},
};
use raft::{
    ReplicaKey, Voter,
    message::{Answer, Request, Response},
};

use super::{LocalReplica, RequestOrigin, elections::read_endpoint, leader_id};

impl LocalReplica {
    pub(super) fn update_voter(&self, epoch: LeaderEpoch, voter: &Voter) -> UpdateRaftVoterRequest<'static> {
        let listeners = voter.endpoints.iter().map(|endpoint| Listener {
            name: endpoint.name.clone().into(),
            host: endpoint.host.clone().into(),
            port: endpoint.port,
        });
        UpdateRaftVoterRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            current_leader_epoch: epoch,
            voter_id: voter.key.id.0,
            voter_directory_id: voter.key.directory_id_or_zero(),
            listeners: listeners.collect(),
            kraft_version_feature: KRaftVersionFeature {
                min_supported_version: *voter.kraft_versions.start(),
                max_supported_version: *voter.kraft_versions.end(),
            },
        }
    }

    /// Reads an UpdateRaftVoter. Refuses a voter without the listener that other controllers use.
    ///
    /// # Errors
    /// The response that refuses it.
    pub fn read_update_voter(
        &self,
        request: &UpdateRaftVoterRequest<'_>,
    ) -> Result<Request, UpdateRaftVoterResponse<'static>> {
        let listeners = request.listeners.iter();
        let endpoints = listeners.map(|listener| read_endpoint(&listener.name, &listener.host, listener.port));
        let endpoints = endpoints.collect::<Vec<_>>();
        let is_reachable = endpoints.iter().any(|endpoint| endpoint.name == self.listener);
        let refuse = |error_code| UpdateRaftVoterResponse {
            throttle_time_ms: 0,
            error_code,
            current_leader: CurrentLeader {
                leader_id: BrokerId(-1),
                leader_epoch: LeaderEpoch::NONE,
                host: "".into(),
                port: -1,
            },
        };
        self.check(request.cluster_id.as_ref(), is_reachable.then_some(())).map_err(refuse)?;
        let levels = &request.kraft_version_feature;
        let voter = Voter {
            key: ReplicaKey::new(BrokerId(request.voter_id), request.voter_directory_id),
            endpoints,
            kraft_versions: levels.min_supported_version..=levels.max_supported_version,
        };
        Ok(Request::UpdateVoter { epoch: request.current_leader_epoch, voter })
    }

    /// Reads the response.
    pub(super) fn read_update_voter_response(&self, response: &UpdateRaftVoterResponse<'_>) -> Response {
        let leader = &response.current_leader;
        let node = u16::try_from(leader.port).ok().filter(|port| *port > 0);
        let node = node.map(|port| (leader.leader_id, leader.host.to_text().into_owned(), port));
        let (id, epoch) = (leader.leader_id, leader.leader_epoch);
        self.response(response.error_code, (id, epoch), node.into_iter(), Answer::Heard)
    }
}

impl RequestOrigin {
    /// Converts the response.
    #[must_use]
    pub fn update_voter(&self, response: &Response) -> UpdateRaftVoterResponse<'static> {
        let (host, port) =
            self.leader_address(response, 0).map_or_else(|| ("".into(), -1), |(_, host, port)| (host, i32::from(port)));
        let (leader_id, leader_epoch) = (leader_id(response), response.epoch);
        UpdateRaftVoterResponse {
            throttle_time_ms: 0,
            error_code: response.error,
            current_leader: CurrentLeader { leader_id, leader_epoch, host, port },
        }
    }
}
