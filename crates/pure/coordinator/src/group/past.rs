//! The state that uncommitted records have replaced. Requests that only need the committed state use it: lists,
//! descriptions, and reads of offsets that need not be stable.
//!
//! A classic group has live members beside its record, so both are kept. Offsets of open transactions are not kept,
//! because only requests that wait for the log look at them.
//!
//! Source: Kafka `GroupCoordinatorService`, where it calls `scheduleReadOperation`.

use std::sync::Arc;

use protocol::{
    DecodeError,
    codec::{self, Message},
    messages::list_groups::ListGroupsRequest,
    stored::{
        groups::{LegacyOffsetCommitKey, OffsetCommitKey},
        split_prefix,
    },
    types::{ProducerId, Str},
};

use super::{
    GroupCoordinator, ShareBody,
    classic::ClassicGroup,
    offsets::CommittedOffset,
    request::Body,
    state::{StoredGroup, group_of},
    text,
};
use crate::runtime::{Marker, Position, exchange};

/// The state before a record.
#[derive(Debug)]
pub enum Before {
    /// A group.
    Group(Box<GroupBefore>),
    /// A committed offset.
    Offset(Box<OffsetBefore>),
}

/// A group, if there was one.
#[derive(Debug)]
pub struct GroupBefore {
    id: Arc<str>,
    stored: Option<StoredGroup>,
    live: Option<Arc<ClassicGroup>>,
}

/// A committed offset, if there was one.
#[derive(Debug)]
pub struct OffsetBefore {
    group: Arc<str>,
    topic: Arc<str>,
    partition: i32,
    offset: Option<CommittedOffset>,
}

impl Before {
    /// Whether the response to a request depends on this.
    pub(super) fn is_seen_by(&self, request: &Body<'_>) -> bool {
        let id = match self {
            Self::Group(_) if matches!(request, Body::ListGroups(_)) => return true,
            Self::Group(before) => &before.id,
            Self::Offset(before) => &before.group,
        };
        request.group_ids().any(|asked| *asked.to_text() == **id)
    }
}

impl Body<'_> {
    /// Whether it only reads the committed state. A request for stable offsets or groups waits for everything that may
    /// still change them.
    pub(super) const fn asks_for_committed(&self) -> bool {
        matches!(
            self,
            Self::OffsetFetch { require_stable: false, .. }
                | Self::ListGroups(ListGroupsRequest { require_stable: false, .. })
                | Self::DescribeGroups(_)
                | Self::ConsumerGroupDescribe(_)
                | Self::ShareGroupDescribe(_)
                | Self::StreamsGroupDescribe(_)
                | Self::Share(_, ShareBody::Partitions)
        )
    }
}

impl GroupCoordinator {
    pub(super) fn keep_record(&self, at: Position, key: &[u8], before: &mut Vec<Before>) -> Result<(), DecodeError> {
        let (record_type, rest) = split_prefix(key)?;
        let (group, topic, partition) = match record_type {
            LegacyOffsetCommitKey::KEY => {
                let key = codec::decode_exact::<LegacyOffsetCommitKey<'_>>(rest, 0)?;
                (key.group, key.topic, key.partition)
            }
            OffsetCommitKey::KEY => {
                let key = codec::decode_exact::<OffsetCommitKey<'_>>(rest, 0)?;
                (key.group, key.topic, key.partition)
            }
            _ => {
                self.keep_group(&group_of(key)?, before);
                return Ok(());
            }
        };
        let known = self.state.group(&group.to_text());
        if known.is_none() {
            // The first offset creates the group.
            self.keep_group(&group, before);
        }
        if at.transaction.is_some() {
            return Ok(()); // It replaces nothing before the transaction is committed.
        }
        let group = known.map_or_else(|| text(&group), |(id, _)| Arc::clone(id));
        self.keep_offset(group, &topic.to_text(), partition, before);
        Ok(())
    }

    /// Keeps the offsets that a committed transaction is about to replace.
    pub(super) fn keep_offsets_of(&self, producer: ProducerId, marker: Marker, before: &mut Vec<Before>) {
        if marker == Marker::Commit {
            for (group, topic, partition) in self.state.offsets.of_transaction(producer) {
                self.keep_offset(Arc::clone(group), topic, partition, before);
            }
        }
    }

    fn keep_group(&self, id: &Str<'_>, before: &mut Vec<Before>) {
        let id = id.to_text();
        // The records of a batch are usually about one group.
        if matches!(before.last(), Some(Before::Group(last)) if *last.id == *id) {
            return;
        }
        let known = self.state.group(&id);
        before.push(Before::Group(Box::new(GroupBefore {
            id: known.map_or_else(|| (&*id).into(), |(id, _)| Arc::clone(id)),
            stored: known.map(|(_, group)| group.clone()),
            live: self.soft.groups.get(&*id).cloned(),
        })));
    }

    fn keep_offset(&self, group: Arc<str>, topic: &str, partition: i32, before: &mut Vec<Before>) {
        let (topic, offset) = self.state.offsets.known(&group, topic, partition);
        before.push(Before::Offset(Box::new(OffsetBefore { group, topic, partition, offset })));
    }

    pub(super) fn exchange_past(&mut self, before: &mut Before) {
        match before {
            Before::Group(before) => {
                self.state.exchange_group(&before.id, &mut before.stored);
                exchange(&mut self.soft.groups, &before.id, &mut before.live);
            }
            Before::Offset(before) => {
                let OffsetBefore { group, topic, partition, offset } = &mut **before;
                self.state.offsets.exchange(group, topic, *partition, offset);
            }
        }
    }
}
