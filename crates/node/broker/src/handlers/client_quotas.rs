//! DescribeClientQuotas (key 48) and AlterClientQuotas (key 49), versions 0–1: the quotas of the cluster (KIP-546).
//!
//! The rules for changes are the controller's: [`metadata::controller::quotas`].

use metadata::{
    controller::{Decide, Mutations},
    image::quotas::{CLIENT_ID, Entity, IP, QuotaType, USER},
};
use protocol::{
    ErrorCode,
    messages::{
        alter_client_quotas::{AlterClientQuotasRequest, AlterClientQuotasResponse},
        describe_client_quotas::{
            ComponentData, DescribeClientQuotasRequest, DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
        },
    },
    sorted::SortedSet,
    types::{Now, Str},
};
use quorum::Decision;
use server_common::{Reply, RequestContext};

use crate::node::Node;

/// How a part of an entity is matched.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn describe(
    node: &Node,
    _: &RequestContext<'_>,
    request: DescribeClientQuotasRequest<'_>,
    _: Now,
) -> Reply<DescribeClientQuotasResponse<'static>> {
    if let Err((error_code, message)) = check(&request.components) {
        let error_message = Some(message.into());
        return DescribeClientQuotasResponse { error_code, error_message, entries: None, throttle_time_ms: 0 }.into();
    }
    let fits = |component: &ComponentData<'_>, entity: &Entity| {
        let wanted = component.r#match.as_ref().map(Str::to_text);
        let name = entity.part(&component.entity_type.to_text());
        name.is_some_and(|name| component.match_type == ANY || name == wanted.as_deref())
    };
    let is_found = |entity: &Entity| {
        request.components.iter().all(|component| fits(component, entity))
            && (!request.strict || entity.parts().len() == request.components.len())
    };
    let image = node.image();
    let found = image.quotas.iter().filter(|(entity, ..)| is_found(entity)).collect::<Vec<_>>();
    let entries = found.chunk_by(|one, other| one.0 == other.0).map(|quotas| EntryData {
        entity: quotas[0].0.list(|entity_type, entity_name| EntityData { entity_type, entity_name }),
        values: quotas.iter().map(|&(_, key, value)| ValueData { key: key.to_owned().into(), value }).collect(),
    });
    DescribeClientQuotasResponse {
        entries: Some(entries.collect()),
        error_message: None,
        ..DescribeClientQuotasResponse::default()
    }
    .into()
}

fn check(components: &[ComponentData<'_>]) -> Result<(), (ErrorCode, &'static str)> {
    let invalid = |message| Err((ErrorCode::INVALID_REQUEST, message));
    let mut seen = SortedSet::new();
    for component in components {
        if component.entity_type.is_empty() {
            return invalid("Unexpected empty filter component entity type");
        }
        let Some(of) = [USER, CLIENT_ID, IP].into_iter().find(|of| component.entity_type == *of) else {
            return Err((ErrorCode::UNSUPPORTED_VERSION, "The entity type must be user, client-id or ip"));
        };
        if !seen.insert(of) {
            return invalid("Entity type cannot appear more than once in the filter");
        }
        match (component.match_type, &component.r#match) {
            (EXACT, None) => return invalid("Request specified MATCH_TYPE_EXACT, but set match string to null"),
            (DEFAULT | ANY, Some(_)) => return invalid("Only MATCH_TYPE_EXACT can have a match string"),
            (EXACT | DEFAULT | ANY, _) => {}
            _ => return invalid("Unknown match type"),
        }
    }
    match seen.contains(&IP) && seen.len() > 1 {
        true => invalid("Invalid entity filter component combination: ip cannot be combined with user or client-id"),
        false => Ok(()),
    }
}

pub(crate) fn alter(
    node: &Node,
    cx: &RequestContext<'_>,
    request: AlterClientQuotasRequest<'_>,
    now: Now,
) -> Reply<Decision<AlterClientQuotasResponse<'static>>> {
    node.controller.decide(&request, cx.audit_context(), now)
}

/// Decides on a request that creates or deletes partitions, within the `controller_mutation_rate` of its client.
///
/// # Arguments
/// - `refusable_since`: the first version that knows THROTTLING_QUOTA_EXCEEDED. Older ones do all, and then wait.
/// - `throttle_time_ms`: that field of the response.
pub(super) fn mutate<Q: Decide<Response: Send + 'static>>(
    node: &Node,
    cx: &RequestContext<'_>,
    request: &Q,
    refusable_since: i16,
    throttle_time_ms: fn(&mut Q::Response) -> &mut i32,
    now: Now,
) -> Reply<Decision<Q::Response>> {
    let Some(meter) = cx.quota_meter(&node.clients.quotas, QuotaType::Mutation, now.mono) else {
        return node.controller.decide(request, cx.audit_context(), now);
    };
    let balance = (cx.version() >= refusable_since).then(|| meter.balance(now.mono).0);
    let mut mutations = Mutations { balance, ..Mutations::default() };
    let reply = node.controller.decide_within(request, cx.audit_context(), &mut mutations, now);
    meter.count(mutations.spent as f64, now.mono);
    // A client that can be refused waits only then, as in Apache Kafka.
    let until = (balance.is_none() || mutations.is_refused).then(|| node.clients.quotas.charge(&meter, 0.0, now.mono));
    let wait = until.flatten().map(|until| until.since(now.mono));
    let ms = wait.map_or(0, |wait| i32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX));
    reply.map(move |decision| {
        decision.map(|mut response| {
            *throttle_time_ms(&mut response) = ms;
            response
        })
    })
}
