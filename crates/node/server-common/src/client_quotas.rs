//! Keeps clients within their quotas. The metadata say which quota counts; a [`Meter`] says how much of it is used.
//!
//! A client above its quota is in debt. Its response has the time until the debt is paid, and its connection starts no
//! request before then. `dispatch` does both.
//!
//! A connection keeps its meters until the quotas or its client id change. While the cluster has no quotas, a request
//! only reads one number.
//!
//! Source: KIP-13, KIP-124, KIP-219, KIP-599, KIP-612; Kafka `ClientQuotaManager`, `ConnectionQuotas`.

use std::{hash::BuildHasher as _, net::IpAddr, sync::Arc, time::Duration};

use metadata::{
    config::BrokerLayers,
    image::quotas::{CLIENT_ID, Entity, QuotaType, USER},
};
use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Monotonic};

use crate::{logging::truncate, metadata_cache::MetadataCache, throttle::TokenBucket};

mod meter;

use meter::Key;
pub(crate) use meter::Meter;
pub use meter::{Reservation, Usage};

const LOG_TARGET: &str = "milena_broker::quotas";

/// The most meters of a node. Beyond that, the new client ids of a user share one.
const METERS_MAX: usize = 100_000;

/// The client id or address of such a meter.
const OTHERS: &str = "(others)";

/// Clients choose their ids. A longer one is cut, and gets its hash.
const NAME_BYTES_MAX: usize = 200;

/// How many lines in a second say that a client waits.
const LINES_PER_SECOND: f64 = 10.0;

/// What a connection has to do with quotas.
#[derive(Debug, Default)]
pub struct QuotaState {
    /// The quotas and the client id that `meters` are for.
    epoch: u64,
    client_id: Vec<u8>,
    /// By type. The outer `None` is for one that was not looked up.
    meters: [Option<Option<Arc<Meter>>>; 4],
    /// The meter that gets the time of the last request.
    pub timed: Option<Arc<Meter>>,
    /// Until when the last request mutes the connection, whenever it completes.
    pub muted_until: Monotonic,
    /// When its first Produce may start at the latest.
    pub first_produce_at: Option<Monotonic>,
    /// The bytes of that request while it waits, so that later connections wait behind it.
    pub reserved: Option<Reservation>,
    /// Set while its fetches read nothing: the end of the debt that the first of them has met. Then it is its turn,
    /// however much others have read since.
    pub fetch_throttled_until: Option<Monotonic>,
}

impl QuotaState {
    /// Forgets its meters, because it has another user now.
    pub(crate) fn clear_meters(&mut self) {
        self.epoch = 0;
    }
}

#[derive(Debug, Default)]
struct Table {
    meters: SortedMap<Key, Arc<Meter>>,
    swept_at: Monotonic,
}

/// The meters of a node.
#[derive(Debug)]
pub struct ClientQuotaManager {
    metadata_cache: Arc<MetadataCache>,
    /// `quota.window.size.seconds`
    window: Duration,
    /// How many seconds of its quota a meter holds: for mutations, and for all else.
    bursts: [f64; 2],
    table: Mutex<Table>,
    lines: Mutex<TokenBucket>,
}

fn shortened(name: &str) -> Arc<str> {
    if name.len() <= NAME_BYTES_MAX {
        return name.into();
    }
    let hash = foldhash::quality::FixedState::default().hash_one(name);
    format!("{}…{hash:016x}", &name[..name.floor_char_boundary(NAME_BYTES_MAX)]).into()
}

impl ClientQuotaManager {
    /// `file` has the configs of the node's file.
    #[must_use]
    pub fn new(metadata_cache: Arc<MetadataCache>, file: BrokerLayers<'_>) -> Self {
        let number = |name| f64::from(file.int(name));
        let window = number("quota.window.size.seconds");
        let of_mutations = number("controller.quota.window.num") * number("controller.quota.window.size.seconds");
        let bursts = [of_mutations, (number("quota.window.num") - 1.0).max(1.0) * window];
        Self {
            metadata_cache,
            window: Duration::from_secs_f64(window),
            bursts,
            table: <_>::default(),
            lines: <_>::default(),
        }
    }

    /// Whether the cluster has any quota.
    #[must_use]
    pub fn has_any(&self) -> bool {
        self.metadata_cache.quotas_epoch() > 0
    }

    /// How many seconds of its quota a client may use at once.
    #[must_use]
    pub fn burst(&self, of: QuotaType) -> f64 {
        self.bursts[usize::from(of != QuotaType::Mutation)]
    }

    /// The longest wait for the time in handlers, for a fetch, and for a connection.
    #[must_use]
    pub fn window(&self) -> Duration {
        self.window
    }

    /// The meter of a connection, if a quota of this type counts for it.
    pub fn meter(
        &self,
        tenant: &mut QuotaState,
        of: QuotaType,
        (user, client_id): (&str, &[u8]),
        now: Monotonic,
    ) -> Option<Arc<Meter>> {
        let epoch = self.metadata_cache.quotas_epoch();
        if epoch == 0 {
            return None;
        }
        if tenant.epoch != epoch || tenant.client_id != client_id {
            (tenant.epoch, tenant.meters) = (epoch, <_>::default());
            client_id.clone_into(&mut tenant.client_id);
        }
        let find = || {
            let client_id = String::from_utf8_lossy(client_id);
            let quota = self.metadata_cache.image().quotas.find(of, user, &client_id)?;
            // Clients share a meter if they agree in the parts that their quota names.
            let part = |of, name| quota.0.part(of).map(|_| shortened(name));
            let key = Key { of, user: part(USER, user), client_id: part(CLIENT_ID, &client_id), address: None };
            Some(self.shared(key, quota, epoch, now))
        };
        tenant.meters[of as usize].get_or_insert_with(find).clone()
    }

    fn shared(&self, mut key: Key, quota: (Entity, f64), epoch: u64, now: Monotonic) -> Arc<Meter> {
        let table = &mut *self.table.lock();
        if !table.meters.contains_key(&key) {
            let is_full = table.meters.len() >= METERS_MAX;
            if table.swept_at.plus_ms(if is_full { 1000 } else { 60_000 }) <= now {
                // The meters of the last minute are still shown, if there is room.
                let stays = |meter: &Arc<Meter>| !meter.is_full(now) || !is_full && meter.usage(now).is_some();
                table.meters.retain(|_, meter| Arc::strong_count(meter) > 1 || stays(meter));
                table.swept_at = now;
            }
            if table.meters.len() >= METERS_MAX {
                [&mut key.client_id, &mut key.address].into_iter().flatten().for_each(|name| *name = OTHERS.into());
            }
        }
        let burst = self.burst(key.of);
        let meter = table.meters.entry(key.clone()).or_insert_with(|| Arc::new(Meter::new(key, burst, now)));
        meter.follow(quota, epoch, now);
        Arc::clone(meter)
    }

    /// Counts what a client has used. Returns until when it has to wait.
    pub fn charge(&self, meter: &Meter, amount: f64, now: Monotonic) -> Option<Monotonic> {
        let (wait, should_log) = meter.charge(amount, self.window, now);
        if should_log {
            self.log(meter, wait, now);
        }
        (!wait.is_zero()).then(|| now + wait)
    }

    fn log(&self, meter: &Meter, wait: Duration, now: Monotonic) {
        if !self.lines.lock().try_take(LINES_PER_SECOND, 1.0, now) {
            return;
        }
        let (Key { of, user, client_id, address }, (entity, limit)) = (&meter.key, meter.quota());
        tracing::info!(
            target: LOG_TARGET,
            user = user.as_deref(),
            client_id = client_id.as_deref(),
            address = address.as_deref(),
            quota = of.key(),
            limit,
            of = truncate(&entity.to_string()),
            wait_ms = wait.as_millis(),
            "a client exceeded its quota"
        );
    }

    /// Counts a new connection. If its address is above its quota, it does not count, and this returns for how long to
    /// hold it before it is closed.
    #[must_use]
    pub fn connect(&self, address: IpAddr, now: Monotonic) -> Option<Duration> {
        let epoch = Some(self.metadata_cache.quotas_epoch()).filter(|epoch| *epoch > 0)?;
        let quota = self.metadata_cache.image().quotas.find_for_address(address)?;
        let address = Some(address.to_string().into());
        let key = Key { of: QuotaType::Connection, user: None, client_id: None, address };
        let meter = self.shared(key, quota, epoch, now);
        self.charge(&meter, 1.0, now).map(|until| until.since(now))
    }

    /// The use of each meter in the last minute, under the quotas of now. Those that wait most come first, then those
    /// that use most of their quota.
    #[must_use]
    pub fn usage(&self, now: Monotonic) -> Vec<Usage> {
        let meters = self.table.lock().meters.values().cloned().collect::<Vec<_>>();
        let quotas = &self.metadata_cache.image().quotas;
        let current = |usage: Usage| Some(Usage { limit: quotas.get(&usage.entity, usage.key.of.key())?, ..usage });
        let mut all = meters.iter().filter_map(|meter| current(meter.usage(now)?)).collect::<Vec<_>>();
        let share = |usage: &Usage| usage.rate / usage.limit;
        all.sort_by(|one, other| {
            let by_waits =
                other.waiting.total_cmp(&one.waiting).then(other.is_throttled_now.cmp(&one.is_throttled_now));
            by_waits.then(share(other).total_cmp(&share(one)))
        });
        all
    }
}
