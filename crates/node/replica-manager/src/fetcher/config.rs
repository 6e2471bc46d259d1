//! The settings for fetching from leaders.

use std::net::{IpAddr, Ipv4Addr};

use metadata::Image;
use protocol::{backoff::ExponentialBackoff, types::Monotonic};
use replication::follower::fetch_size::{FetchSize, Limit};

use super::{FetchFanout, LinkId};
use crate::ReplicaManager;

/// The first pause after a disagreement about who leads. Each further pause is twice as long, up to
/// `replica.fetch.backoff.ms`.
const FIRST_PAUSE_MS: u64 = 10;

/// A link may exist in every kind. Half of a connection limit is left for other requests and for clients.
const CONNECTIONS_PER_LINK: usize = 2 * LinkId::KINDS;

/// An address without an override of `max.connections.per.ip`.
const ANY_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The broker's settings for fetching from leaders.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetcherConfig {
    pub fanout: FetchFanout,
    /// How many responses for reassignments a lane may write at once, and about as many for busy replicas.
    pub writers: usize,
    /// `replica.fetch.max.bytes` and `replica.fetch.response.max.bytes`.
    pub fetch_size: FetchSize,
    /// How many bytes the leader waits for: `replica.fetch.min.bytes`.
    pub min_bytes: i32,
    /// How long the leader waits for them: `replica.fetch.wait.max.ms`.
    pub wait_ms: i32,
    /// Whether a new replica of a tiered topic begins where the copies end: `follower.fetch.last.tiered.offset.enable`.
    pub begins_behind_all_copies: bool,
    /// How long a follower pauses after an error: `replica.fetch.backoff.ms`.
    backoff_ms: u64,
    /// How long a follower waits for a response: `replica.socket.timeout.ms`.
    timeout_ms: u64,
}

/// How many brokers this one may have to fetch from.
fn leaders(image: &Image) -> usize {
    image.cluster.brokers.len().saturating_sub(1).max(1)
}

impl ReplicaManager {
    /// Looks up configs, so call it once for many partitions.
    #[must_use]
    pub fn fetch_fanout(&self, image: &Image) -> FetchFanout {
        let layers = self.metadata_cache.config_layers(image);
        let positive = |name| layers.int(name).max(1) as usize;
        let responses_max = self.config.machine.request_bytes() as usize / positive("replica.fetch.response.max.bytes");
        // The leaders' limits are unknown, but brokers normally have the same configs.
        let limits = self.metadata_cache.connections_max(&self.config.inter_broker_listener_name, ANY_ADDRESS);
        let leaders = leaders(image);
        // The broker-wide limit exempts the inter-broker listener, unless that is the only one.
        let total = if self.config.listeners.len() == 1 { limits.total } else { usize::MAX };
        let connections_max = total.min(limits.of_listener).min(limits.of_address.saturating_mul(leaders));
        let links_max = responses_max.min(connections_max / CONNECTIONS_PER_LINK);
        FetchFanout::new(positive("num.replica.fetchers"), leaders, self.config.log_dirs.len(), links_max)
    }
}

impl FetcherConfig {
    /// The current settings.
    #[must_use]
    pub(crate) fn of(replicas: &ReplicaManager) -> Self {
        let image = replicas.metadata_cache.image();
        let layers = replicas.metadata_cache.config_layers(&image);
        let ms = |name: &str| u64::try_from(layers.int(name)).unwrap_or(0);
        let limit =
            |name: &str| Limit { bytes: usize::try_from(layers.int(name)).unwrap_or(0), is_fixed: layers.is_set(name) };
        let fanout = replicas.fetch_fanout(&image);
        let leaders_at_once = replicas.config.machine.follower_writers().div_ceil(fanout.lanes);
        Self {
            fanout,
            writers: fanout.fetchers * leaders(&image).min(leaders_at_once),
            fetch_size: FetchSize::new(limit("replica.fetch.max.bytes"), limit("replica.fetch.response.max.bytes")),
            min_bytes: layers.int("replica.fetch.min.bytes"),
            wait_ms: layers.int("replica.fetch.wait.max.ms"),
            begins_behind_all_copies: layers.boolean("follower.fetch.last.tiered.offset.enable"),
            backoff_ms: ms("replica.fetch.backoff.ms"),
            timeout_ms: ms("replica.socket.timeout.ms"),
        }
    }

    /// When to try again after an error.
    #[must_use]
    pub(crate) fn after_error(&self, now: Monotonic) -> Monotonic {
        // Never at once, even if the config is 0.
        now.plus_ms(self.backoff_ms.max(1))
    }

    /// When to try again after the leader and this node have disagreed about who leads, `times` times in a row.
    #[must_use]
    pub(crate) fn after_disagreement(&self, times: u32, now: Monotonic) -> Monotonic {
        now.plus_ms(ExponentialBackoff::new(FIRST_PAUSE_MS, self.backoff_ms.max(1)).delay_ms(times.saturating_sub(1)))
    }

    /// When to stop waiting for a response.
    #[must_use]
    pub(crate) fn deadline(&self, now: Monotonic) -> Monotonic {
        now.plus_ms(self.timeout_ms.max(1))
    }
}
