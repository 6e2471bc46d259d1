//! The metrics that clients push. A broker keeps the last push of each, for as long as its connection lasts.
//!
//! Source: KIP-714; Kafka `ClientMetricsManager`, `ClientMetricsInstance`.

use std::{
    hash::BuildHasher as _,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use metadata::{
    config::{ResourceType, client_metrics::Subscription},
    image::Configs,
};
use parking_lot::Mutex;
use protocol::{
    otlp::Point,
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Offset, Uuid},
};

use crate::metadata_cache::MetadataCache;

/// The most clients whose pushes a broker keeps, and the most memory for them.
const PUSHES_MAX: usize = 16_384;
const BYTES_MAX: usize = 64 << 20;

/// A push is shown for three intervals, and at least for this long.
const SHOWN_MS_MIN: u64 = 60_000;

/// What a client has to push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveSubscription {
    /// It changes with the rest.
    pub id: i32,
    pub metrics: Vec<String>,
    pub interval_ms: i32,
}

/// The last push of a client.
#[derive(Debug)]
pub struct Push {
    pub instance: Uuid,
    pub client_id: Arc<str>,
    pub user: Arc<str>,
    pub points: Vec<Point>,
    pub at: Monotonic,
    pub interval_ms: u64,
}

impl Push {
    /// What it takes here or on the page, where each point repeats whose it is.
    fn bytes(&self) -> usize {
        self.points.iter().map(|point| point.bytes() + self.client_id.len() + self.user.len()).sum()
    }

    fn is_shown(&self, now: Monotonic) -> bool {
        now < self.at.plus_ms((3 * self.interval_ms).max(SHOWN_MS_MIN))
    }
}

#[derive(Debug, Default)]
struct Pushes {
    /// Each with its bytes, by the number of its [`ClientInstance`].
    all: SortedMap<u64, (Arc<Push>, usize)>,
    bytes: usize,
    swept_at: Monotonic,
}

impl Pushes {
    fn remove(&mut self, number: u64) {
        self.bytes -= self.all.remove(&number).map_or(0, |(_, bytes)| bytes);
    }

    fn sweep(&mut self, now: Monotonic) {
        self.all.retain(|_, (push, _)| push.is_shown(now));
        (self.bytes, self.swept_at) = (self.all.values().map(|(_, bytes)| bytes).sum(), now);
    }
}

/// The subscriptions at an offset of the metadata log.
#[derive(Debug, Default)]
struct Subscriptions {
    offset: Option<Offset>,
    configs: Vec<Arc<Configs>>,
    all: Arc<Vec<Subscription>>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct ClientMetricsManager {
    subscriptions: Mutex<Subscriptions>,
    pushes: Mutex<Pushes>,
    instances: AtomicU64,
    dropped: AtomicU64,
}

impl ClientMetricsManager {
    fn subscriptions(&self, metadata_cache: &MetadataCache) -> Arc<Vec<Subscription>> {
        let known = &mut *self.subscriptions.lock();
        let offset = Some(metadata_cache.offset());
        if std::mem::replace(&mut known.offset, offset) != offset {
            let image = metadata_cache.image();
            let configs = image.configs.of_kind(ResourceType::ClientMetrics);
            let configs = configs.map(|(_, configs)| Arc::clone(configs)).collect::<Vec<_>>();
            if configs != known.configs {
                known.all = Arc::new(configs.iter().map(|configs| Subscription::of(configs)).collect());
                known.configs = configs;
            }
        }
        Arc::clone(&known.all)
    }

    /// The metrics of all subscriptions that match a client, at the shortest of their intervals.
    pub fn wanted(&self, metadata_cache: &MetadataCache, client: &[String; 6]) -> EffectiveSubscription {
        let (mut metrics, mut interval_ms) = (SortedSet::new(), None::<i32>);
        for subscription in
            self.subscriptions(metadata_cache).iter().filter(|subscription| subscription.matches(client))
        {
            metrics.extend(subscription.metrics.iter().cloned());
            interval_ms = Some(interval_ms.unwrap_or(Subscription::INTERVAL_MS).min(subscription.interval_ms));
        }
        // Each name begins with the empty prefix. franz-go does not know `*`.
        let metrics = if metrics.contains("*") { vec![String::new()] } else { metrics.into_iter().collect() };
        let interval_ms = interval_ms.unwrap_or(Subscription::INTERVAL_MS);
        let id = foldhash::quality::FixedState::default().hash_one((&metrics, interval_ms, &client[0])) as i32;
        EffectiveSubscription { id, metrics, interval_ms }
    }

    /// Counts points that are not kept.
    pub fn drop_points(&self, count: usize) {
        self.dropped.fetch_add(count as u64, Relaxed);
    }

    /// How many points were not kept.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// The last push of each client. One that has come back on another connection counts once.
    #[must_use]
    pub fn pushes(&self, now: Monotonic) -> Vec<Arc<Push>> {
        let mut pushes = self.pushes.lock();
        pushes.sweep(now);
        let mut all = pushes.all.values().map(|(push, _)| Arc::clone(push)).collect::<Vec<_>>();
        drop(pushes);
        all.sort_by(|one, other| (one.instance, &one.user, other.at).cmp(&(other.instance, &other.user, one.at)));
        all.dedup_by(|one, other| (one.instance, &one.user) == (other.instance, &other.user));
        all
    }
}

/// A client that has asked what to push, on its connection. Its push goes with it.
pub struct ClientInstance {
    telemetry: Arc<ClientMetricsManager>,
    number: u64,
    pub id: Uuid,
    /// The subscription for which the rest holds.
    pub subscription: i32,
    /// When it last got a response to GetTelemetrySubscriptions, or last pushed.
    pub heard_at: Option<Monotonic>,
    /// Whether it has pushed since its question. The first push may come at once.
    pub has_pushed: bool,
    pub has_ended: bool,
}

/// Leaves out the other clients.
impl std::fmt::Debug for ClientInstance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Instance").field("id", &self.id).finish_non_exhaustive()
    }
}

impl ClientInstance {
    pub fn new(telemetry: &Arc<ClientMetricsManager>, id: Uuid, subscription: i32) -> Self {
        let (telemetry, number) = (Arc::clone(telemetry), telemetry.instances.fetch_add(1, Relaxed));
        Self { telemetry, number, id, subscription, heard_at: None, has_pushed: false, has_ended: false }
    }

    /// Replaces its last push, if there is room.
    pub fn keep(&self, push: Push) {
        let (pushes, bytes) = (&mut *self.telemetry.pushes.lock(), push.bytes());
        pushes.remove(self.number);
        let fits = |pushes: &Pushes| pushes.all.len() < PUSHES_MAX && pushes.bytes + bytes <= BYTES_MAX;
        if !fits(pushes) && pushes.swept_at.plus_ms(1000) <= push.at {
            pushes.sweep(push.at);
        }
        // A few large pushes must not keep all others out.
        if !fits(pushes)
            && pushes.all.len() < PUSHES_MAX
            && let Some((&number, (largest, size))) = pushes.all.iter().max_by_key(|(_, (_, size))| *size)
            && *size > 2 * bytes
        {
            self.telemetry.drop_points(largest.points.len());
            pushes.remove(number);
        }
        if !fits(pushes) {
            return self.telemetry.drop_points(push.points.len());
        }
        pushes.bytes += bytes;
        pushes.all.insert(self.number, (Arc::new(push), bytes));
    }
}

impl Drop for ClientInstance {
    fn drop(&mut self) {
        self.telemetry.pushes.lock().remove(self.number);
    }
}
