//! The maps that a server keeps between queries.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicUsize},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use protocol::types::Uuid;

use super::{map::Map, partition::Partition};
use crate::{
    rows::{change::Mode, declared::Typing},
    sql::{scan::Source, schemas::Access},
};

/// How long a topic that was too large is not tried again.
const TOO_LARGE_FOR: Duration = Duration::from_secs(600);

/// Keys look different to a user who cannot decode them, and events look different under each typing.
type Name = (Uuid, String, Access, Mode, Typing);

#[derive(Debug)]
struct KeptTopic {
    partitions: BTreeMap<i32, Arc<tokio::sync::Mutex<Partition>>>,
    used: Instant,
    too_large_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(in crate::sql) struct Kept {
    topics: Mutex<BTreeMap<Name, KeptTopic>>,
    bytes: Arc<AtomicUsize>,
}

fn name(source: &Source) -> Name {
    (source.topic.id, source.topic.name.clone(), source.access, source.layout.mode, source.decoder.typing())
}

impl Kept {
    /// `None` if the topic is too large.
    pub(super) fn partition(&self, source: &Source, index: i32) -> Option<Arc<tokio::sync::Mutex<Partition>>> {
        let (mut topics, now) = (self.topics.lock(), Instant::now());
        let new = || KeptTopic { partitions: BTreeMap::new(), used: now, too_large_since: None };
        let topic = topics.entry(name(source)).or_insert_with(new);
        topic.used = now;
        if topic.too_large_since.is_some_and(|since| now - since < TOO_LARGE_FOR) {
            return None;
        }
        let new = || {
            let (memory, total) = (source.run.user.engine.reservation("latest"), Some(Arc::clone(&self.bytes)));
            Arc::new(Partition::new(Map::default(), memory, total).into())
        };
        Some(Arc::clone(topic.partitions.entry(index).or_insert_with(new)))
    }

    /// Drops the maps of the least recently used topic other than this one. Returns whether there was one.
    pub(super) fn evict(&self, source: &Source) -> bool {
        let (mut topics, own) = (self.topics.lock(), &name(source));
        let others = topics.iter().filter(|(name, topic)| *name != own && !topic.partitions.is_empty());
        let oldest = others.min_by_key(|(_, topic)| topic.used).map(|(name, _)| name.clone());
        oldest.and_then(|name| topics.remove(&name)).is_some()
    }

    pub(super) fn give_up(&self, source: &Source) {
        if let Some(topic) = self.topics.lock().get_mut(&name(source)) {
            (topic.partitions, topic.too_large_since) = (BTreeMap::new(), Some(Instant::now()));
        }
    }
}
