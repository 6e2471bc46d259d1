//! How long the disks last while the store fails.
//!
//! A disk keeps every segment whose copy this node cannot see. So these bytes grow as fast as producers write, and the
//! disk is full when they have taken its free space.
//!
//! A store may also fail by never responding, as a file server does. Then the workers that call it say nothing, so this
//! runs in the worker that never does.

use std::time::Duration;

use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Uuid},
};
use replica_manager::ReplicaManager;

use super::{RemoteLogManager, activity::Cause};

const LOG_TARGET: &str = "milena_broker::replicas::remote::forecast";

/// How often to measure.
const EVERY_MS: u64 = 10_000;
/// A call that takes longer counts as a failure.
const SILENT: Duration = Duration::from_secs(60);
/// The log has the first forecast after this time, and then one every [`TELLS_EVERY_MS`].
const TELLS_AFTER_MS: u64 = 60_000;
const TELLS_EVERY_MS: u64 = 600_000;

/// What is wrong with the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFailure {
    pub reason: String,
    /// For how long something has been wrong.
    pub lasted: Duration,
    /// How long it takes until a disk is full; `None` if nothing is written.
    pub left: Option<Duration>,
}

/// See the [module](self).
#[derive(Default)]
pub(crate) struct DiskForecast {
    due: Monotonic,
    failing: Option<Failing>,
}

struct Failing {
    since: Monotonic,
    /// The bytes that each log directory had to keep then.
    kept: SortedMap<Uuid, u64>,
    left: Option<Duration>,
    tells_at: Monotonic,
}

impl RemoteLogManager {
    /// What is wrong with the store now, if anything.
    #[must_use]
    pub fn failure(&self, now: Monotonic) -> Option<StoreFailure> {
        let reason = self.activity.failure()?;
        let state = self.forecast.lock();
        let failing = state.failing.as_ref();
        let lasted = failing.map_or(Duration::ZERO, |failing| now.since(failing.since));
        Some(StoreFailure { reason, lasted, left: failing.and_then(|failing| failing.left) })
    }

    /// Measures again, if it is time. Returns when to call again at the latest.
    pub fn update_forecast(&self, replicas: &ReplicaManager, now: Monotonic) -> Monotonic {
        let due = self.forecast.lock().due;
        if now < due {
            return due;
        }
        if let Some(store) = &self.store
            && self.inspector.lock().asks_since().is_some_and(|since| now.since(since) > SILENT)
        {
            self.activity.record_failure(Cause::Store, format!("{store} is not responding"));
        }
        let kept = self.activity.failure().map(|_| kept(replicas));
        let room = |id: &Uuid| {
            let (free, total) = replicas.dirs.online().find(|dir| dir.id == *id)?.disk_bytes();
            let reserve = replicas.metadata_cache.long_config("milena.disk.reserve.bytes");
            (free >= 0).then(|| (free - reserve.min(total / 32)).max(0) as f64)
        };
        let rooms: SortedMap<Uuid, f64> = kept.iter().flatten().filter_map(|(id, _)| Some((*id, room(id)?))).collect();
        let mut state = self.forecast.lock();
        state.due = now.plus_ms(EVERY_MS);
        match (kept, &mut state.failing) {
            (None, failing) => *failing = None,
            (Some(kept), failing @ None) => {
                *failing = Some(Failing { since: now, kept, left: None, tells_at: now.plus_ms(TELLS_AFTER_MS) });
            }
            (Some(kept), Some(failing)) => {
                let seconds = now.since(failing.since).as_secs_f64();
                let left = |(id, bytes): (&Uuid, &u64)| {
                    let grown = bytes.saturating_sub(failing.kept.get(id).copied().unwrap_or(0));
                    Duration::try_from_secs_f64(rooms.get(id)? / grown as f64 * seconds).ok()
                };
                failing.left = kept.iter().filter_map(left).min().filter(|_| self.activity.may_keep_segments());
                if let Some(left) = failing.left.filter(|_| failing.tells_at <= now) {
                    failing.tells_at = now.plus_ms(TELLS_EVERY_MS);
                    tracing::warn!(target: LOG_TARGET, "remote storage is still failing: {}", describe_forecast(left));
                }
            }
        }
        state.due
    }
}

/// The bytes of tiered logs that must stay in each log directory.
fn kept(replicas: &ReplicaManager) -> SortedMap<Uuid, u64> {
    let mut kept = SortedMap::new();
    for partition in replicas.tiered_partitions() {
        if let Some(dir) = partition.dir() {
            *kept.entry(dir.id).or_default() += partition.kept_bytes();
        }
    }
    kept
}

/// How long the disks last, for people.
#[must_use]
pub fn describe_forecast(left: Duration) -> String {
    let time = match left.as_secs() / 60 {
        ..2 => return "at this rate, a disk is about to fill up".to_owned(),
        minutes @ ..120 => format!("{minutes} minutes"),
        minutes @ ..2880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", minutes / 1440),
    };
    format!("at this rate, a disk will be full in {time}")
}
