//! A minimal Kafka client for the source cluster of a mirror: bootstrapping, broker addresses, and connections.
//!
//! It never retries. Callers poll a [`SourceRequest`], and back off after a [`MirrorFault`].

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::mirror::MirrorConfig;
use protocol::{
    Decode, Encode, ErrorCode,
    api::{ApiKey, Request},
    messages::{api_versions::ApiVersionsResponse, metadata::MetadataResponse},
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
    types::{BrokerId, Monotonic},
};
use server_common::{NoResponse, Outbox, PendingResponse, RawResponse, SourceConnection, SourceId};

/// The APIs that a source needs, each with its lowest usable version, and whether only committed offsets need it.
const REQUIRED_APIS: [(ApiKey, &str, i16, bool); 6] = [
    // Reports the log start offset.
    (ApiKey::FETCH, "Fetch", 5, false),
    // Can be told not to create topics.
    (ApiKey::METADATA, "Metadata", 4, false),
    (ApiKey::LIST_OFFSETS, "ListOffsets", 1, false),
    (ApiKey::DESCRIBE_CONFIGS, "DescribeConfigs", 1, false),
    (ApiKey::LIST_GROUPS, "ListGroups", 0, true),
    // Returns all offsets of a group.
    (ApiKey::OFFSET_FETCH, "OffsetFetch", 2, true),
];

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// A bootstrap server or a known broker. After a failure it is the next one.
    Any,
    /// A broker from [`SourceClient::update`].
    Broker(BrokerId),
}

/// The connections of one task to one source. Create a new client when [`Self::serves`] is false.
#[derive(Debug)]
pub struct SourceClient {
    config: Arc<MirrorConfig>,
    brokers: SortedMap<BrokerId, (String, u16)>,
    connections: SortedMap<Target, SourceConnection>,
    next_server: usize,
}

/// A request to a source that awaits its response.
#[derive(Debug)]
pub struct SourceRequest {
    target: Target,
    sent: Result<(SourceId, PendingResponse), MirrorFault>,
    deadline: Monotonic,
}

impl SourceRequest {
    /// The caller has to poll again at this time.
    #[must_use]
    pub fn deadline(&self) -> Monotonic {
        self.deadline
    }

    /// The connection that carries the request. A different ID means that the source broker may have restarted.
    #[must_use]
    pub fn connection(&self) -> Option<SourceId> {
        self.sent.as_ref().ok().map(|(id, _)| *id)
    }
}

impl SourceClient {
    #[must_use]
    pub fn new(config: Arc<MirrorConfig>) -> Self {
        Self { config, brokers: SortedMap::new(), connections: SortedMap::new(), next_server: 0 }
    }

    /// Whether `config` has the same servers, credentials and cluster ID.
    pub(crate) fn serves(&self, config: &MirrorConfig) -> bool {
        let own = &self.config;
        (&own.bootstrap_servers, &own.security, &own.source_cluster_id)
            == (&config.bootstrap_servers, &config.security, &config.source_cluster_id)
    }

    /// The brokers in the last metadata.
    pub fn brokers(&self) -> impl Iterator<Item = BrokerId> {
        self.brokers.keys().copied()
    }

    /// Takes the brokers' addresses from a Metadata response.
    ///
    /// # Errors
    /// The response comes from another cluster than the mirror's.
    pub fn update(&mut self, metadata: &MetadataResponse<'_>) -> Result<(), MirrorFault> {
        let found = metadata.cluster_id.as_ref().map(|id| id.to_text().into_owned()).unwrap_or_default();
        if let Some(expected) = self.config.source_cluster_id.as_ref().filter(|expected| **expected != found) {
            self.brokers.clear();
            self.connections.clear();
            let detail = format!("the source's cluster ID is {}, not {expected}", found.escape_debug());
            return Err(MirrorFault { kind: MirrorFaultKind::ClusterChanged, detail });
        }
        let brokers = metadata.brokers.iter().filter_map(|broker| {
            Some((broker.node_id, (broker.host.to_text().into_owned(), u16::try_from(broker.port).ok()?)))
        });
        self.brokers = brokers.collect();
        self.connections.retain(|target, connection| match target {
            Target::Any => true,
            Target::Broker(id) => {
                let endpoint = connection.endpoint();
                self.brokers.get(id).is_some_and(|(host, port)| *host == endpoint.host && *port == endpoint.port)
            }
        });
        Ok(())
    }

    /// Sends a request in the latest version that both sides support, up to `max_version`.
    pub fn send<R>(
        &mut self,
        outbox: &Outbox,
        target: Target,
        request: R,
        max_version: i16,
        deadline: Monotonic,
    ) -> SourceRequest
    where
        R: Request<'static> + Encode + Send + 'static,
    {
        let sent = self.connect(outbox, target).map(|connection| {
            (connection.id(), outbox.send_with_max_version(connection.destination(), request, max_version, deadline))
        });
        SourceRequest { target, sent, deadline }
    }

    fn connect(&mut self, outbox: &Outbox, target: Target) -> Result<&SourceConnection, MirrorFault> {
        if self.connections.get(&target).is_none_or(|connection| connection.endpoint().failure().is_some()) {
            let address = match target {
                Target::Any => {
                    let count = self.config.bootstrap_servers.len() + self.brokers.len();
                    let index = self.next_server % count.max(1);
                    self.next_server = index + 1;
                    self.config.bootstrap_servers.iter().chain(self.brokers.values()).nth(index)
                }
                Target::Broker(id) => self.brokers.get(&id),
            };
            let (host, port) = address.cloned().ok_or_else(|| MirrorFault {
                kind: MirrorFaultKind::Unreachable,
                detail: "a source broker is offline".to_owned(),
            })?;
            self.connections.insert(target, outbox.connect_to_source(&self.config, host, port));
        }
        Ok(&self.connections[&target])
    }

    /// The response to `request`, which wakes `waker`. A failure closes the connection.
    pub fn poll(
        &mut self,
        request: &mut SourceRequest,
        now: Monotonic,
        waker: &Waker,
    ) -> Poll<Result<RawResponse, MirrorFault>> {
        let (id, pending) = request.sent.as_mut().map_err(|fault| fault.clone())?;
        pending.poll(now, waker).map_err(|error| {
            let is_current = self.connections.get(&request.target).is_some_and(|connection| connection.id() == *id);
            let Some(connection) = is_current.then(|| self.connections.remove(&request.target)).flatten() else {
                return no_response(error);
            };
            let endpoint = connection.endpoint();
            let fault = endpoint.failure().unwrap_or_else(|| no_response(error));
            MirrorFault {
                detail: format!("{}:{}: {}", endpoint.host.escape_debug(), endpoint.port, fault.detail),
                ..fault
            }
        })
    }

    /// Closes a connection that is no longer needed.
    pub(crate) fn disconnect(&mut self, target: Target) {
        self.connections.remove(&target);
    }
}

fn no_response(error: NoResponse) -> MirrorFault {
    let kind = match error {
        NoResponse::NotLoggedIn => MirrorFaultKind::Authentication,
        NoResponse::Unsupported => MirrorFaultKind::Unsupported,
        _ => MirrorFaultKind::Unreachable,
    };
    MirrorFault { kind, detail: error.to_string() }
}

/// Decodes a source's response to a request of type `R`.
///
/// # Errors
/// The response is malformed.
pub fn decode<'a, R>(response: &'a RawResponse) -> Result<R::Response, MirrorFault>
where
    R: Request<'a>,
    R::Response: Decode<'a>,
{
    response.read::<R>().map_err(no_response)
}

/// The fault for an error code that the source returned to `operation`, such as `Fetch`.
#[must_use]
pub fn rejected(operation: &str, error: ErrorCode) -> MirrorFault {
    let kind = match error {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => MirrorFaultKind::Authorization,
        ErrorCode::UNSUPPORTED_VERSION | ErrorCode::UNSUPPORTED_COMPRESSION_TYPE | ErrorCode::SECURITY_DISABLED => {
            MirrorFaultKind::Unsupported
        }
        _ => MirrorFaultKind::Unreachable,
    };
    MirrorFault { kind, detail: format!("{operation} failed at the source: {}", error.message()) }
}

/// The latest version of an API that a source supports.
pub(crate) fn max_version(versions: &ApiVersionsResponse<'_>, key: ApiKey) -> Option<i16> {
    versions.api_keys.iter().find(|api| api.api_key == key.0).map(|api| api.max_version)
}

/// Checks that a source supports all requests of a mirror.
///
/// # Errors
/// The first API that is missing or too old.
pub fn check_versions(versions: &ApiVersionsResponse<'_>, copies_offsets: bool) -> Result<(), MirrorFault> {
    let mut required = REQUIRED_APIS.into_iter().filter(|(.., is_for_offsets)| copies_offsets || !is_for_offsets);
    required.try_for_each(|(key, ..)| require_version(key, max_version(versions, key)))
}

pub(crate) fn require_version(key: ApiKey, found: Option<i16>) -> Result<(), MirrorFault> {
    let Some((_, name, min, is_for_offsets)) = REQUIRED_APIS.into_iter().find(|api| api.0 == key) else {
        return Ok(());
    };
    let detail = match found {
        Some(version) if version >= min => return Ok(()),
        Some(version) => format!("it supports {name} only up to version {version}, and mirrors need version {min}"),
        None => format!("it does not support {name}"),
    };
    let hint = if is_for_offsets { "; --groups '' copies only records" } else { "" };
    Err(MirrorFault { kind: MirrorFaultKind::Unsupported, detail: detail + hint })
}
