//! The workers of [`mirroring.tasks`](mirroring).

use std::{cell::Cell, sync::Arc, task::Waker};

use mirroring::{MirrorContext, MirrorManager, MirrorTasks, OffsetCopier};
use protocol::types::Now;
use replica_manager::RemoteLog;
use server_common::Notify;

use super::{Step, ThrottleFn, Worker};
use crate::node::Node;

pub(super) fn workers(node: &Node) -> usize {
    usize::from(node.config.roles.broker && MirrorTasks::exist(&node.image()))
}

fn with_context(node: &Node, notify: &Arc<Notify>, now: Now, step: impl FnOnce(&MirrorContext<'_>) -> Step) -> Step {
    let generation = node.mirroring.tasks.generation();
    step(&MirrorContext {
        mirrors: &node.mirroring.tasks,
        generation,
        image: &node.image(),
        metadata_cache: &node.metadata_cache,
        channel: node.controller_channel(&Waker::from(Arc::clone(notify)), now),
        controller_waker: &node.publisher.waker(),
        coordinators: &node.coordinators,
        has_share_groups: node.has_share_groups(),
        new_topics: &node.controller_clients.auto_topic_creation,
        voters: &|| node.quorum.last_overview().voters.iter().map(|(id, _)| id.0).collect(),
        authorizer: node.clients.authorizer.as_deref(),
        has_remote_storage: node.remote.is_enabled(),
        now,
        next_step: Cell::new(None),
    })
}

impl Worker for MirrorManager {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        with_context(node, &node.mirroring.tasks.manager_notify, now, |cx| Self::step(self, cx))
    }
}

impl Worker for OffsetCopier {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        with_context(node, &node.mirroring.tasks.offsets_notify, now, |cx| Self::step(self, cx))
    }
}
