//! The metadata image that all parts of this node use, and the configs that follow from it.
//!
//! Source: Kafka `KRaftMetadataCache`, `DynamicBrokerConfig`.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use metadata::{
    Delta, Image,
    config::{BrokerLayers, Overrides, per_address},
};
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Offset, Timestamp, Uuid},
};

mod catching_up;

use catching_up::CatchingUp;

/// Committed metadata up to some record, and the last changes.
#[derive(Debug)]
pub struct CommittedMetadata {
    /// Where the image ends in the metadata log.
    pub mark: MetadataPosition,
    pub image: Image,
    /// The changes since the previous image.
    pub delta: Delta,
}

/// The end of a batch in the metadata log. No metadata transaction reaches beyond it.
#[derive(Clone, Copy, Debug, Default)]
pub struct MetadataPosition {
    /// The offset of the next record.
    pub end: Offset,
    /// When the batch was appended.
    pub appended_at: Timestamp,
    /// The epoch of the controller that appended it.
    pub epoch: LeaderEpoch,
}

/// A state of a broker, such as being fenced, and how long it has lasted.
#[derive(Clone, Copy, Debug)]
struct TimedState {
    /// When it began; -1 if that record is not in the part of the metadata log that this node has read.
    at: Timestamp,
    /// The last controller that has written something since, and when it first did. Only times of the same controller
    /// are compared, because others may have wrong clocks.
    epoch: LeaderEpoch,
    since: Timestamp,
    /// The longest time that a single controller has seen it.
    for_ms: i64,
}

impl TimedState {
    fn is_at_least(&self, ms: u64) -> bool {
        u64::try_from(self.for_ms).is_ok_and(|long| long >= ms)
    }

    fn see(&mut self, mark: MetadataPosition) {
        if mark.appended_at == Timestamp::NONE {
            return;
        }
        if self.epoch != mark.epoch || self.since == Timestamp::NONE {
            (self.epoch, self.since) = (mark.epoch, mark.appended_at);
        }
        self.for_ms = self.for_ms.max(mark.appended_at.0.saturating_sub(self.since.0));
    }
}

/// Limits on connections.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// `max.connections`
    pub total: usize,
    /// `listener.name.<listener>.max.connections`
    pub of_listener: usize,
    /// `max.connections.per.ip`, or its override for the address.
    pub of_address: usize,
    /// `max.connection.creation.rate`, of the node and of the listener.
    pub rates: [Option<f64>; 2],
}

/// The current image.
pub struct MetadataCache {
    node_id: i32,
    incarnation_id: Uuid,
    file: Overrides,
    image: ArcSwap<Image>,
    offset: AtomicI64,
    is_loaded: AtomicBool,
    quotas_epoch: AtomicU64,
    /// Where `image` ends. Locked while both change.
    mark: Mutex<MetadataPosition>,
    fenced: Mutex<SortedMap<BrokerId, TimedState>>,
    /// The log directories of each broker, and for how long it has lost none.
    directories: Mutex<SortedMap<BrokerId, (Vec<Uuid>, TimedState)>>,
    /// The replicas of this broker that are not in sync yet.
    pub catching_up: CatchingUp,
}

/// Leaves out `file`, which may contain passwords.
impl fmt::Debug for MetadataCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataCache")
            .field("node_id", &self.node_id)
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}

impl MetadataCache {
    /// Starts with an empty image. `file` has the configs of the node's properties file.
    #[must_use]
    pub fn new(node_id: i32, incarnation_id: Uuid, file: Overrides) -> Self {
        let (image, mark, fenced) = (ArcSwap::default(), Mutex::default(), Mutex::default());
        Self {
            node_id,
            incarnation_id,
            file,
            image,
            offset: AtomicI64::new(0),
            is_loaded: AtomicBool::new(false),
            quotas_epoch: AtomicU64::new(0),
            mark,
            fenced,
            directories: Mutex::default(),
            catching_up: CatchingUp::new(BrokerId(node_id)),
        }
    }

    #[must_use]
    pub fn broker_id(&self) -> BrokerId {
        BrokerId(self.node_id)
    }

    /// Whether another process has since registered as this broker. If so, what the metadata assign to the broker is
    /// for that process, not for this one.
    #[must_use]
    pub fn is_replaced(&self, image: &Image) -> bool {
        image.cluster.broker(self.broker_id()).is_some_and(|known| known.incarnation_id != self.incarnation_id)
    }

    /// Publishes the image of a snapshot. Snapshots do not say when brokers were fenced.
    pub fn begin(&self, mark: MetadataPosition, image: Image) {
        self.note_brokers(&image, Timestamp::NONE, mark);
        self.catching_up.load(&image);
        self.publish(mark, image, &Delta::default());
    }

    /// Notes which brokers are fenced, and which log directories they have, after a batch of the metadata log.
    ///
    /// # Arguments
    /// - `at`: when those were fenced that were not before.
    pub fn note_brokers(&self, image: &Image, at: Timestamp, mark: MetadataPosition) {
        let mut fenced = self.fenced.lock();
        fenced.retain(|id, _| image.cluster.broker(*id).is_some_and(|broker| broker.fenced));
        let new = TimedState { at, epoch: mark.epoch, since: mark.appended_at, for_ms: 0 };
        for broker in image.cluster.brokers.values().filter(|broker| broker.fenced) {
            fenced.entry(broker.id).or_insert(new).see(mark);
        }
        let mut directories = self.directories.lock();
        directories.retain(|id, (known, _)| image.cluster.broker(*id).is_some_and(|now| !now.has_lost_log_dir(known)));
        for broker in image.cluster.brokers.values() {
            let (known, kept) = directories.entry(broker.id).or_insert((Vec::new(), new));
            known.clone_from(&broker.log_dirs);
            kept.see(mark);
        }
    }

    /// Notes a batch of the metadata log that changes no broker.
    pub fn note_time(&self, mark: MetadataPosition) {
        self.fenced.lock().values_mut().for_each(|fenced| fenced.see(mark));
        self.directories.lock().values_mut().for_each(|(_, kept)| kept.see(mark));
    }

    /// When a broker was fenced; `None` if it is not fenced, or the time is not known.
    #[must_use]
    pub fn fenced_at(&self, id: BrokerId) -> Option<Timestamp> {
        self.fenced.lock().get(&id).map(|fenced| fenced.at).filter(|at| *at != Timestamp::NONE)
    }

    /// The brokers that a controller has seen fenced for at least `ms` milliseconds.
    #[must_use]
    pub fn fenced_for(&self, ms: u64) -> Vec<BrokerId> {
        self.fenced.lock().iter().filter(|(_, fenced)| fenced.is_at_least(ms)).map(|(id, _)| *id).collect()
    }

    /// The brokers that a controller has seen losing no log directory for at least `ms` milliseconds.
    #[must_use]
    pub fn directories_kept_for(&self, ms: u64) -> Vec<BrokerId> {
        self.directories.lock().iter().filter(|(_, (_, kept))| kept.is_at_least(ms)).map(|(id, _)| *id).collect()
    }

    /// Makes `image` the current one for the whole node. `delta` has the changes since the previous image.
    pub fn publish(&self, mark: MetadataPosition, image: Image, delta: &Delta) {
        self.catching_up.apply(&image, delta);
        self.note_brokers(&image, mark.appended_at, mark);
        let mut at = self.mark.lock();
        let (is_same, has_quotas) = (image.quotas.is_copy_of(&self.image.load().quotas), !image.quotas.is_empty());
        self.image.store(Arc::new(image));
        if !is_same {
            self.quotas_epoch.store(if has_quotas { mark.end.0.unsigned_abs() + 1 } else { 0 }, Ordering::Release);
        }
        self.offset.store(mark.end.0, Ordering::Release);
        *at = mark;
    }

    /// Whether the image has all that was committed before this node started. Until then it is empty or an old
    /// snapshot: what it lacks may exist, and what it has may be gone. Ask this before taking the image.
    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Ordering::Acquire)
    }

    /// Notes that the image [is loaded](Self::is_loaded). It stays so.
    pub fn note_loaded(&self) {
        self.is_loaded.store(true, Ordering::Release);
    }

    /// The current image.
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// A number that grows when the quotas change; 0 while there are none. Ask this before taking the image.
    pub(crate) fn quotas_epoch(&self) -> u64 {
        self.quotas_epoch.load(Ordering::Acquire)
    }

    /// The offset after the last record of the [`image`](Self::image).
    #[must_use]
    pub fn offset(&self) -> Offset {
        Offset(self.offset.load(Ordering::Acquire))
    }

    /// The current image, and where it ends in the metadata log.
    #[must_use]
    pub fn latest(&self) -> (MetadataPosition, Arc<Image>) {
        let mark = self.mark.lock();
        (*mark, self.image.load_full())
    }

    /// The layers of this node's configs in `image`.
    #[must_use]
    pub fn config_layers<'a>(&'a self, image: &'a Image) -> BrokerLayers<'a> {
        image.configs.broker_layers(self.node_id, &self.file)
    }

    /// The current value of one of this node's `int` configs.
    #[must_use]
    pub fn int_config(&self, name: &str) -> i32 {
        self.config_layers(&self.image()).int(name)
    }

    /// The same for a `long` config.
    #[must_use]
    pub fn long_config(&self, name: &str) -> i64 {
        self.config_layers(&self.image()).long(name)
    }

    /// The limits on connections to this listener. They can be changed while the node runs, except for the listener of
    /// a controller: a limit that keeps the voters apart could never be changed back.
    #[must_use]
    pub fn connections_max(&self, listener: &str, address: std::net::IpAddr) -> ConnectionLimits {
        let image = self.image();
        let mut of_controller = self.file.get("controller.listener.names").into_iter().flat_map(|all| all.split(','));
        let is_controller = of_controller.any(|name| name.trim().eq_ignore_ascii_case(listener));
        let layers = if is_controller { BrokerLayers::of_file(&self.file) } else { self.config_layers(&image) };
        let limit = |name: &str| usize::try_from(layers.int(name)).unwrap_or(0);
        let own = |name: &str| layers.listener_text(listener, None, name).and_then(|text| text.trim().parse().ok());
        let rate = |rate: Option<usize>| rate.filter(|rate| *rate < i32::MAX as usize).map(|rate| rate as f64);
        let of_address = layers.text(per_address::OVERRIDES).and_then(|text| per_address::limit(text, address));
        ConnectionLimits {
            total: limit("max.connections"),
            of_listener: own("max.connections").unwrap_or(usize::MAX),
            rates: [Some(limit("max.connection.creation.rate")), own("max.connection.creation.rate")].map(rate),
            of_address: of_address.unwrap_or_else(|| limit("max.connections.per.ip")),
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::MetadataRecord;
    use protocol::stored::metadata::{ConfigRecord, RegisterBrokerRecord};

    use super::*;

    #[test]
    fn no_change_at_run_time_keeps_voters_from_each_other() {
        let mut image = Image::default();
        for (broker, name) in [("", "max.connections.per.ip"), ("1", "listener.name.controller.max.connections")] {
            let (resource_name, name, value) = (broker.into(), name.into(), Some("0".into()));
            let record = ConfigRecord { resource_type: 4, resource_name, name, value };
            image.replay(MetadataRecord::Config(record), &mut Delta::default()).unwrap();
        }
        let file = [("controller.listener.names", "OTHER, CONTROLLER"), ("max.connections.per.ip", "50")];
        let metadata_cache =
            MetadataCache::new(1, Uuid::ZERO, file.map(|(name, value)| (name.into(), value.into())).into());
        metadata_cache.publish(MetadataPosition::default(), image, &Delta::default());
        let limits = |listener| metadata_cache.connections_max(listener, [127, 0, 0, 1].into());
        assert_eq!(limits("PLAINTEXT").of_address, 0);
        assert_eq!((limits("CONTROLLER").of_address, limits("CONTROLLER").of_listener), (50, usize::MAX));
    }

    #[test]
    fn how_long_a_broker_has_been_fenced_is_what_one_controller_has_seen() {
        let record = RegisterBrokerRecord { broker_id: BrokerId(4), fenced: true, ..RegisterBrokerRecord::default() };
        let mut image = Image::default();
        image.replay(MetadataRecord::RegisterBroker(record), &mut Delta::default()).unwrap();
        let metadata_cache = MetadataCache::new(1, Uuid::ZERO, Overrides::default());
        let at = |epoch, ms| MetadataPosition { end: Offset(1), appended_at: Timestamp(ms), epoch: LeaderEpoch(epoch) };
        metadata_cache.publish(at(1, 1_000), image, &Delta::default());
        metadata_cache.note_time(at(1, 31_000));
        // The clock of the next controller is an hour ahead.
        metadata_cache.note_time(at(2, 3_600_000));
        metadata_cache.note_time(at(2, 3_639_000));
        assert_eq!(metadata_cache.fenced_for(40_000), []);
        metadata_cache.note_time(at(2, 3_640_000));
        assert_eq!(metadata_cache.fenced_for(40_000), [BrokerId(4)]);
        assert_eq!(metadata_cache.fenced_at(BrokerId(4)), Some(Timestamp(1_000)));
    }

    #[test]
    fn a_broker_has_kept_its_directories_since_it_last_lost_one() {
        let metadata_cache = MetadataCache::new(1, Uuid::ZERO, Overrides::default());
        let publish = |ms, dirs: &[u8]| {
            let log_dirs = dirs.iter().map(|byte| Uuid([*byte; 16])).collect();
            let record = RegisterBrokerRecord { broker_id: BrokerId(4), log_dirs, ..RegisterBrokerRecord::default() };
            let mut image = Image::default();
            image.replay(MetadataRecord::RegisterBroker(record), &mut Delta::default()).unwrap();
            metadata_cache.publish(
                MetadataPosition { end: Offset(1), appended_at: Timestamp(ms), epoch: LeaderEpoch(1) },
                image,
                &Delta::default(),
            );
            !metadata_cache.directories_kept_for(40_000).is_empty()
        };
        assert!(!publish(0, &[1]) && publish(40_000, &[1, 2]));
        assert!(!publish(50_000, &[1]) && !publish(89_999, &[1]) && publish(90_000, &[1]));
    }
}
