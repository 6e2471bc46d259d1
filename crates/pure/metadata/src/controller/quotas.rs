//! AlterClientQuotas: sets and removes quotas. An entry changes whole or not at all.
//!
//! Source: KIP-546; Kafka `ClientQuotaControlManager`, `ControllerMutationQuota`.

use protocol::{
    ErrorCode,
    messages::alter_client_quotas::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, OpData, RequestEntryData, ResponseEntityData,
        ResponseEntryData,
    },
    sorted::{SortedMap, SortedSet},
};

use super::{Controller, Decide, Outcome, Refuse, refuse::text, requests::Circumstances};
use crate::{
    MetadataRecord,
    image::quotas::{CLIENT_ID, Entity, IP, QuotaType, USER},
    topic_name::{self, shown},
};

/// What is left of a client's `controller_mutation_rate`. By default it has no limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutations {
    /// The partitions that it may create or delete before it is in debt. `None` if it is never refused: it has no such
    /// quota, or its version of the request lacks the error.
    pub balance: Option<f64>,
    /// The partitions that the decision creates or deletes.
    pub spent: usize,
    /// Whether a topic was refused for the debt.
    pub is_refused: bool,
}

impl Mutations {
    /// Counts the partitions of a topic. Returns `false` if the client is in debt already.
    pub(super) fn take(&mut self, topic: &str, partitions: usize) -> bool {
        if topic_name::has_state_of_brokers(topic) {
            return true;
        }
        let is_in_debt = self.balance.is_some_and(|balance| balance < self.spent as f64);
        self.is_refused |= is_in_debt;
        self.spent += if is_in_debt { 0 } else { partitions };
        !is_in_debt
    }
}

/// The message of THROTTLING_QUOTA_EXCEEDED.
pub(super) const IN_DEBT: &str =
    "The client exceeded its controller_mutation_rate quota. Retry after the throttle time.";

fn entity_of(entry: &RequestEntryData<'_>) -> Entity {
    Entity::of(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))
}

fn check_entity(entity: &Entity) -> Result<(), String> {
    let mut seen = SortedSet::new();
    for (of, name) in entity.parts() {
        if ![USER, CLIENT_ID, IP].contains(&of) {
            return Err(format!("Unhandled client quota entity type: {}", shown(of)));
        }
        if !seen.insert(of) {
            return Err(format!("The entity has two components of type {of}."));
        }
        if name == Some("") {
            return Err(format!("The {of} name cannot be empty. Use a null name for the default entity."));
        }
    }
    match entity.part(IP) {
        None if seen.is_empty() => Err("Invalid empty client quota entity".to_owned()),
        Some(_) if seen.len() > 1 => {
            Err("Invalid quota entity combination: an ip cannot have a user or a client-id.".to_owned())
        }
        Some(Some(name)) if entity.address().is_none() => Err(format!(
            "{} is not a valid IP or resolvable host. The only host name that Milena resolves is localhost.",
            shown(name)
        )),
        _ => Ok(()),
    }
}

fn check_value(entity: &Entity, key: &str, value: f64) -> Result<(), String> {
    let is_address = entity.part(IP).is_some();
    let fits = |of: &QuotaType| (*of == QuotaType::Connection) == is_address;
    let Some(of) = QuotaType::from_key(key).filter(fits) else {
        let known = QuotaType::ALL.into_iter().filter(fits).map(QuotaType::key).collect::<Vec<_>>();
        return Err(format!("Invalid configuration key {}. This entity supports {}.", shown(key), known.join(", ")));
    };
    let most = match of {
        QuotaType::Produce | QuotaType::Fetch => Some(i64::MAX as f64),
        QuotaType::Connection => Some(i32::MAX.into()),
        QuotaType::Request | QuotaType::Mutation => None,
    };
    match most {
        _ if value.is_nan() || value <= 0.0 => Err(format!("Quota {key} must be greater than 0")),
        Some(most) if value > most => Err(format!("Quota {key} is too large.")),
        Some(_) if (value - value.round()).abs() > 1e-6 => Err(format!("{key} cannot be a fractional value.")),
        _ => Ok(()),
    }
}

impl Controller {
    fn alter_quotas(&self, entity: &Entity, ops: &[OpData<'_>]) -> Result<Vec<MetadataRecord>, String> {
        // Apache Kafka may have left a quota for a host name.
        if ops.is_empty()
            || !ops.iter().all(|op| op.remove && self.image().quotas.get(entity, &op.key.to_text()).is_some())
        {
            check_entity(entity)?;
        }
        let (mut records, mut seen) = (Vec::new(), SortedSet::new());
        for op in ops {
            let (key, value) = (op.key.to_text(), (!op.remove).then_some(op.value));
            if !seen.insert(&op.key) {
                return Err(format!("Duplicate quota key {}", shown(&key)));
            }
            value.map_or(Ok(()), |value| check_value(entity, &key, value))?;
            if self.image().quotas.get(entity, &key) != value {
                records.push(entity.record(&key, value));
            }
        }
        Ok(records)
    }
}

fn result(entity: &Entity, error_code: ErrorCode, message: Option<&str>) -> ResponseEntryData<'static> {
    let entity = entity.list(|entity_type, entity_name| ResponseEntityData { entity_type, entity_name });
    ResponseEntryData { error_code, error_message: message.and_then(text), entity }
}

impl Decide for AlterClientQuotasRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        let mut entries = SortedMap::<_, Vec<_>>::new();
        for entry in &self.entries {
            entries.entry(entity_of(entry)).or_default().push(&entry.ops);
        }
        let mut outcome = Outcome::atomic(Vec::new(), AlterClientQuotasResponse::default());
        for (entity, ops) in entries {
            let altered = match ops[..] {
                [ops] => controller.alter_quotas(&entity, ops),
                _ => Err("Each entity must appear at most once.".to_owned()),
            };
            outcome.response.entries.push(match altered {
                Ok(records) => {
                    outcome.records.extend(records.into_iter().filter(|_| !self.validate_only));
                    result(&entity, ErrorCode::NONE, None)
                }
                Err(message) => result(&entity, ErrorCode::INVALID_REQUEST, Some(&message)),
            });
        }
        outcome
    }
}

impl Refuse for AlterClientQuotasRequest<'_> {
    type Response = AlterClientQuotasResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let entries = self.entries.iter().map(|entry| result(&entity_of(entry), error_code, Some(message)));
        AlterClientQuotasResponse { entries: entries.collect(), throttle_time_ms: 0 }
    }
}
