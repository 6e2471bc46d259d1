//! Logs clients that use versions which this node does not serve, most often because Apache Kafka 4 has dropped them.
//! Each client is logged once for each API, because such clients reconnect every few seconds.

use std::ops::RangeInclusive;

use parking_lot::Mutex;
use protocol::{
    api::{Api, ApiKey, RequestHeader},
    sorted::SortedSet,
};

use super::Peer;

const LOG_TARGET: &str = "milena_broker::request::outdated";

/// How many clients are logged at most.
const CLIENTS_MAX: usize = 1000;

/// How much of a client's id is remembered and logged.
const CLIENT_ID_MAX: usize = 100;

/// The clients that were logged, each with the API.
#[derive(Debug, Default)]
pub struct OutdatedClients(Mutex<SortedSet<(String, ApiKey)>>);

impl OutdatedClients {
    /// Logs a client, unless it was logged before for the same API.
    pub fn report(&self, peer: &Peer, header: &RequestHeader<'_>, api: &Api, served: &RangeInclusive<i16>) {
        let id = header.client_id.as_ref().map(|id| id.to_text());
        let client: String = id.as_deref().unwrap_or_default().chars().take(CLIENT_ID_MAX).collect();
        let mut named = self.0.lock();
        if named.len() >= CLIENTS_MAX || !named.insert((client.clone(), api.key)) {
            return;
        }
        drop(named);
        let (address, version) = (peer.address.ip(), header.api_version);
        let served = format!("{} to {}", served.start(), served.end());
        tracing::warn!(
            target: LOG_TARGET,
            client,
            %address,
            api = api.name,
            version,
            served,
            "a client uses an unsupported API version: upgrade the client, or set the Kafka version in its \
             configuration"
        );
    }
}
