//! One worker's share of one mirror: its partitions, and a link to each source broker that leads some of them.

use std::sync::Arc;

use metadata::mirror::MirrorConfig;
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    status::MirrorFaultKind,
    types::{BrokerId, Monotonic},
};
use replica_manager::MirrorTerm;
use server_common::TokenBucket;

use super::{
    Context, Key, Tracked,
    link::{Link, Shared},
    roles::Roles,
    routes::{Route, Routed, Routes},
    slot::{Slot, Slots},
};
use crate::source_client::{SourceClient, Target};

pub(super) struct Source {
    config: Arc<MirrorConfig>,
    client: SourceClient,
    bucket: Arc<Mutex<TokenBucket>>,
    slots: Slots,
    routes: Routes,
    roles: Roles,
    links: SortedMap<BrokerId, Link>,
}

impl Source {
    pub(super) fn new(config: &Arc<MirrorConfig>, context: &Context<'_>) -> Self {
        Self {
            config: Arc::clone(config),
            client: SourceClient::new(Arc::clone(config)),
            bucket: context.copiers.bucket(&config.name),
            slots: Slots::default(),
            routes: Routes::default(),
            roles: Roles::default(),
            links: SortedMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(super) fn reconfigure(&mut self, config: &Arc<MirrorConfig>, now: Monotonic) {
        if config.max_bytes_per_second != self.config.max_bytes_per_second {
            self.bucket.lock().forgive(0.0);
        }
        self.config = Arc::clone(config);
        if !self.client.serves(config) {
            self.client = SourceClient::new(Arc::clone(config));
            (self.routes, self.roles, self.links) = Default::default();
            for key in self.slots.keys() {
                self.detach(key, now);
                self.routes.refresh(key.0, now);
            }
        }
    }

    pub(super) fn insert(&mut self, tracked: Arc<Tracked>, term: MirrorTerm, context: &Context<'_>) {
        let (key, now) = (tracked.partition.key(), context.now.mono);
        match self.slots.change(key).filter(|slot| Arc::ptr_eq(&slot.tracked, &tracked)) {
            Some(slot) if slot.term == term => return,
            Some(slot) => {
                let source_id = slot.term.mirror.source_topic_id;
                let is_same_source = source_id == term.mirror.source_topic_id && slot.term.mirror.is_read_only();
                slot.change_term(term, now);
                if !is_same_source {
                    self.detach(key, now);
                    self.routes.forget(key.0);
                }
            }
            None => {
                self.remove(key, context);
                self.slots.insert(key, Slot::new(tracked, term, now));
            }
        }
        self.routes.refresh(key.0, now);
    }

    pub(super) fn remove(&mut self, key: Key, context: &Context<'_>) {
        self.detach(key, context.now.mono);
        if self.slots.remove(key, context).is_some() && self.slots.of_topic(key.0).next().is_none() {
            self.routes.forget(key.0);
            self.roles.forget(key.0);
        }
    }

    fn detach(&mut self, key: Key, now: Monotonic) {
        let Some(slot) = self.slots.change(key) else { return };
        let Some(Route { leader, .. }) = slot.route.take() else { return };
        slot.copier.restart(now);
        slot.leave_session();
        if self.links.get_mut(&leader).is_some_and(|link| link.remove(key)) {
            self.links.remove(&leader);
            self.client.disconnect(Target::Broker(leader));
        }
    }

    fn reroute(&mut self, key: Key, routed: Routed, context: &Context<'_>) {
        let (Some(slot), now) = (self.slots.get(key), context.now.mono) else { return };
        let is_unreachable = slot.copier.fault().is_some_and(|fault| fault.kind == MirrorFaultKind::Unreachable);
        match routed {
            Routed::To(route) if slot.route != Some(route) => {
                self.detach(key, now);
                let Some(slot) = self.slots.change(key) else { return };
                slot.route = Some(route);
                slot.copier.restart(now);
                let link = self.links.entry(route.leader).or_insert_with(|| Link::new(route.leader, context));
                return link.insert(key, slot.tracked.partition.topic(), route.topic_id);
            }
            Routed::To(_) => {}
            Routed::Unknown(_) if slot.route.is_some() => return,
            Routed::Nowhere(fault) | Routed::Unknown(fault) => {
                self.detach(key, now);
                self.slots.change(key).into_iter().for_each(|slot| slot.fail(fault.clone(), now));
            }
        }
        if is_unreachable {
            // A broker that is cut off from its cluster keeps returning the same stale metadata.
            self.client.disconnect(Target::Any);
        }
    }

    /// Returns when to be called again, unless a response or a change comes first.
    pub(super) fn step(&mut self, context: &Context<'_>) -> Option<Monotonic> {
        let now = context.now.mono;
        for topic in self.roles.receive(&mut self.client, context) {
            let keys: Vec<_> = self.slots.of_topic(topic).map(|(key, _)| key).collect();
            keys.into_iter().for_each(|key| _ = self.slots.change(key));
        }
        for (key, routed) in self.routes.receive(&mut self.client, &self.config, &self.slots, context) {
            self.reroute(key, routed, context);
        }
        let rate = self.config.max_bytes_per_second.map(|rate| (&*self.bucket, rate));
        let mut shared = Shared { client: &mut self.client, slots: &mut self.slots, rate, context };
        self.links.values_mut().for_each(|link| link.receive(&mut shared));
        shared.slots.settle(now, |key, slot| {
            let need = slot.settle(&mut self.roles, context);
            if std::mem::take(&mut slot.is_route_suspect) {
                self.routes.retry(key.0, slot.copier.due(now), now);
            }
            if let Some(link) = slot.route.and_then(|route| self.links.get_mut(&route.leader)) {
                link.update(key, need, slot.copier.is_behind());
            }
        });
        let links = self.links.values_mut().filter_map(|link| link.send(&mut shared)).min();
        let routes = self.routes.send(&mut self.client, &self.slots, context);
        [links, routes, self.roles.send(&mut self.client, context), self.slots.due(now)].into_iter().flatten().min()
    }
}
