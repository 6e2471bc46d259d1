//! A second cluster of one node, as the source of mirrors. Every address of a source leads to it.

use protocol::{
    Writer,
    api::{self, APIS, ApiKey},
    messages::api_versions::{ApiVersion, ApiVersionsResponse},
};
use server_common::{NoResponse, NodeApiVersions, OutgoingRequest, RawResponse};

use super::{Cluster, is_agreed};

pub(crate) struct Source {
    pub(crate) cluster: Cluster,
    /// Lower maximum versions, to imitate an older release.
    pub(crate) max_versions: &'static [(ApiKey, i16)],
    pub(crate) is_reachable: bool,
    /// Requests that wait for the next step, each with the index of its sender.
    pub(super) unsent: Vec<(usize, OutgoingRequest)>,
    /// The sender, correlation ID and version of each request, by its number at the source.
    in_flight: Vec<(u64, (usize, i32, i16))>,
}

impl Cluster {
    pub(crate) fn add_source(&mut self, settings: &[(&'static str, &'static str)]) {
        let mut cluster = Self::empty();
        // The source of a source keeps the default ID, and so stands in for the first cluster.
        if cluster.id == self.id {
            cluster.id = "dGhlIG90aGVyIGNsdXN0ZQ";
        }
        cluster.add(1, settings, &[], true);
        cluster.start(0);
        cluster.until("the source is up", is_agreed);
        let (unsent, in_flight) = (Vec::new(), Vec::new());
        self.source = Some(Box::new(Source { cluster, max_versions: &[], is_reachable: true, unsent, in_flight }));
    }

    pub(crate) fn source(&mut self) -> &mut Source {
        self.source.as_mut().expect("it has a source")
    }

    pub(super) fn step_source(&mut self) {
        let Some(mut source) = self.source.take() else { return };
        let mut responses = Vec::new();
        for (from, request) in std::mem::take(&mut source.unsent) {
            let limit = |key| source.max_versions.iter().find(|(api, _)| *api == key).map_or(i16::MAX, |it| it.1);
            let apis = APIS.iter().map(|api| (api.key, api.min, api.max.min(limit(api.key)))).collect::<Vec<_>>();
            let id = request.correlation_id;
            match request.frame(&NodeApiVersions::listed(apis.clone())) {
                _ if !source.is_reachable => responses.push(((from, id, 0), Err(NoResponse::Refused))),
                Err(error) => responses.push(((from, id, 0), Err(error))),
                Ok((_, version)) if request.api.key == ApiKey::API_VERSIONS => {
                    let listed = |(key, min_version, max_version): (ApiKey, _, _)| ApiVersion {
                        api_key: key.0,
                        min_version,
                        max_version,
                    };
                    let api_keys = apis.into_iter().map(listed).collect();
                    let (response, mut writer) =
                        (ApiVersionsResponse { api_keys, ..Default::default() }, Writer::new());
                    api::write_response(&mut writer, request.api, version, id, &response).expect("it fits");
                    responses.push(((from, id, version), Ok(writer.into_bytes())));
                }
                Ok((frame, version)) => {
                    let number = source.cluster.deliver(0, false, None, &frame);
                    source.in_flight.push((number, (from, id, version)));
                }
            }
        }
        source.cluster.step();
        for (number, bytes) in std::mem::take(&mut source.cluster.answers) {
            let request = source.in_flight.extract_if(.., |(sent, _)| *sent == number).next();
            responses.extend(request.map(|(_, request)| (request, Ok(bytes))));
        }
        for ((from, id, version), response) in responses {
            let response = response.map(|bytes| RawResponse::new(bytes, api::FRAME_SIZE_LEN, version));
            self.members[from].running.iter().zip([response]).for_each(|(to, it)| to.node.outbox.complete(id, it));
        }
        self.source = Some(source);
    }
}
