//! The simulator's own requests, before and after the faults.

use protocol::{
    Decode, Encode,
    api::{self, FRAME_SIZE_LEN, Request},
    messages::incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
};

use super::{MS, World};
use crate::{
    host::{Host, collect_marks},
    outcome::{Check, Checked, Violation},
    wires::{Connection, End},
};

const TIMEOUT_MS: u64 = 30_000;

impl World {
    /// Sends a request on a connection of its own, and lets time pass until the response is there.
    pub(crate) fn ask<'r, R: Request<'r> + Encode>(
        &mut self,
        host: usize,
        request: &R,
        version: i16,
    ) -> Result<Vec<u8>, Violation> {
        let mut connection = Connection::new(host, End::World);
        connection.receive(api::request_frame(request, version, 0, None).expect("the version can express the request"));
        for _ in 0..TIMEOUT_MS {
            let host = &mut self.hosts[host];
            host.acts();
            let node = host.node.as_ref().ok_or_else(|| Check::Liveness.fails("a node is down"))?;
            let now = host.now(self.time_ns);
            let mut frames = collect_marks(&mut host.marks, || connection.step(node, now)).or_fail(Check::Responses)?;
            if let Some(frame) = frames.pop() {
                return Ok(frame);
            }
            self.call_workers();
            self.let_happen(MS)?;
        }
        Err(Check::Liveness.fails(format_args!("a request of API {} gets no response", R::KEY)))
    }

    pub(super) fn ask_controller<'r, R: Request<'r> + Encode>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<Vec<u8>, Violation> {
        let controller = self.hosts.iter().position(Host::decides);
        self.ask(controller.ok_or_else(|| Check::Liveness.fails("there is no controller"))?, request, version)
    }
}

/// Sets configs, or deletes those without a value. Without a `topic`, they are the cluster's defaults.
pub(crate) fn alter_configs(
    topic: Option<&'static str>,
    configs: impl IntoIterator<Item = (String, Option<String>)>,
) -> IncrementalAlterConfigsRequest<'static> {
    let configs = configs.into_iter().map(|(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: value.is_none().into(),
        value: value.map(Into::into),
    });
    let resource = AlterConfigsResource {
        resource_type: if topic.is_some() { 2 } else { 4 },
        resource_name: topic.unwrap_or_default().into(),
        configs: configs.collect(),
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// Reads a frame, with its size in front, as the response to `R`.
pub(crate) fn answer<'a, R>(frame: &'a [u8], version: i16) -> Result<R::Response, String>
where
    R: Request<'a>,
    R::Response: Decode<'a>,
{
    let decoded = api::decode_response::<R>(&frame[FRAME_SIZE_LEN..], version);
    decoded.map(|(_, answer)| answer).map_err(|error| format!("{error:?}"))
}
