//! What the log of the node says about a decision of the controller.
//!
//! The lines follow from the metadata before and after the decision. So a request that is refused, only validates or
//! changes nothing has none, and no kind of request has to describe itself.
//!
//! A change is logged only once it is committed. Coordinators report their changes as events instead.

use std::borrow::Cow;

use metadata::{
    Image, MetadataRecord,
    authorizer::Acl,
    config::ResourceType,
    image::{ConfigResource, PartitionImage, quotas::Entity},
};
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, Uuid},
};
use server_common::logging::AuditContext;

use super::DecisionOutcome;

mod audit;
mod state;

/// Why the controller decides.
#[derive(Debug)]
pub enum DecisionReason {
    /// A client has asked for it.
    Asked(AuditContext),
    /// A broker registers, and names the epoch in which it has last stopped cleanly.
    Registers { previous_epoch: i64 },
    /// Anything else, as a clause for the log.
    Other(Cow<'static, str>),
}

impl From<&'static str> for DecisionReason {
    fn from(text: &'static str) -> Self {
        Self::Other(text.into())
    }
}

/// What the records of a decision are about.
#[derive(Default)]
pub(super) struct Touched {
    /// Topics that were created or deleted, or have got partitions.
    topics: SortedSet<Uuid>,
    partitions: SortedSet<(Uuid, i32)>,
    configs: SortedSet<(ConfigResource, String)>,
    acls_added: Vec<Acl>,
    acls_removed: SortedSet<Uuid>,
    /// The names of users, with the codes of their mechanisms.
    users: SortedSet<(String, i8)>,
    tokens: SortedSet<String>,
    quotas: SortedSet<(Entity, String)>,
    features: SortedSet<String>,
    brokers: SortedSet<BrokerId>,
    unregistered_controllers: Vec<i32>,
}

impl Touched {
    pub(super) fn by(records: &[MetadataRecord]) -> Self {
        let mut touched = Self::default();
        records.iter().for_each(|record| touched.add(record));
        touched
    }

    /// Names every kind of record, so that a new one does not compile before it has its line.
    fn add(&mut self, record: &MetadataRecord) {
        use MetadataRecord as R;
        match record {
            R::Topic(r) => _ = self.topics.insert(r.topic_id),
            R::RemoveTopic(r) => _ = self.topics.insert(r.topic_id),
            R::Partition(r) => _ = self.topics.insert(r.topic_id),
            R::PartitionChange(r) => _ = self.partitions.insert((r.topic_id, r.partition_id)),
            R::Config(r) => {
                if let Some(kind) = ResourceType::from_code(r.resource_type) {
                    let resource = ConfigResource::new(kind, r.resource_name.to_text());
                    self.configs.insert((resource, r.name.to_text().into_owned()));
                }
            }
            R::AccessControlEntry(r) => self.acls_added.push(r.clone()),
            R::RemoveAccessControlEntry(r) => _ = self.acls_removed.insert(r.id),
            R::UserScramCredential(r) => _ = self.users.insert((r.name.to_text().into_owned(), r.mechanism)),
            R::RemoveUserScramCredential(r) => _ = self.users.insert((r.name.to_text().into_owned(), r.mechanism)),
            R::ClientQuota(r) => {
                let entity = Entity::of(r.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
                self.quotas.insert((entity, r.key.to_text().into_owned()));
            }
            R::FeatureLevel(r) => _ = self.features.insert(r.name.to_text().into_owned()),
            R::RegisterBroker(r) => _ = self.brokers.insert(r.broker_id),
            R::UnregisterBroker(r) => _ = self.brokers.insert(r.broker_id),
            R::BrokerRegistrationChange(r) => _ = self.brokers.insert(r.broker_id),
            R::FenceBroker(r) => _ = self.brokers.insert(r.id),
            R::UnfenceBroker(r) => _ = self.brokers.insert(r.id),
            R::DelegationToken(r) => _ = self.tokens.insert(r.token_id.to_string()),
            R::RemoveDelegationToken(r) => _ = self.tokens.insert(r.token_id.to_string()),
            R::UnregisterController(record) => self.unregistered_controllers.push(record.controller_id),
            // This controller never writes it.
            R::ZkMigrationState(_) => {}
            // These only keep the books.
            R::ProducerIds(_) | R::RegisterController(_) | R::ClearElr(_) | R::NoOp(_) => {}
            R::BeginTransaction(_) | R::EndTransaction(_) | R::AbortTransaction(_) => {}
        }
    }
}

/// A decision that is appended to the metadata log.
pub(super) struct Decided {
    pub(super) reason: DecisionReason,
    pub(super) touched: Touched,
    pub(super) before: Image,
    pub(super) after: Image,
}

/// A partition before and after a decision.
#[derive(Clone, Copy)]
struct Changed<'a> {
    topic: &'a str,
    index: i32,
    old: &'a PartitionImage,
    new: &'a PartitionImage,
}

impl Decided {
    /// Writes the lines.
    pub(super) fn log(&self, fate: DecisionOutcome) {
        let partitions = self.partitions();
        if let DecisionReason::Asked(audit) = &self.reason {
            for change in self.changes(audit.api, &partitions) {
                match fate {
                    DecisionOutcome::Committed => audit.log_change(&change),
                    DecisionOutcome::Unknown => audit.log_unconfirmed(&change),
                }
            }
        }
        if fate == DecisionOutcome::Committed {
            self.log_states(&partitions);
        }
    }

    /// The partitions that have changed, sorted by topic and index.
    fn partitions(&self) -> Vec<Changed<'_>> {
        let changed = self.touched.partitions.iter().filter_map(|&(id, index)| {
            let (old, new) = (self.before.topics.by_id(id)?, self.after.topics.by_id(id)?);
            let topic = &*new.name;
            Some(Changed { topic, index, old: old.partitions.get(&index)?, new: new.partitions.get(&index)? })
        });
        let mut changed = changed.collect::<Vec<_>>();
        changed.sort_by_key(|one| (one.topic, one.index));
        changed
    }
}

/// The replicas that a partition has once its reassignment has ended.
fn target(partition: &PartitionImage) -> Vec<BrokerId> {
    partition.replicas.iter().copied().filter(|id| !partition.removing_replicas.contains(id)).collect()
}
