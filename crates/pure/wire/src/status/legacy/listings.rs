//! Lists that may be too long for one value. The first entry has the number of rows, and each row follows as another
//! entry with the same name.

use std::iter;

use super::fields;
use crate::{
    status::{Bounded, ClientConnections, ControllerEndpoint, QuotaEntityPart, QuotaUsage},
    types::BrokerId,
};

/// A quota entity has a field for each of these: empty if it lacks that part, `*` for the default, or `=` and a name.
const ENTITY_TYPES: [&str; 3] = ["user", "client-id", "ip"];

pub(super) fn format<T>(total: usize, rows: &[T], format_row: fn(&T) -> String) -> Vec<Option<String>> {
    iter::once(total.to_string()).chain(rows.iter().map(format_row)).map(Some).collect()
}

pub(super) fn parse<T>(
    mut values: impl Iterator<Item = String>,
    parse_row: fn(&[&str]) -> Option<T>,
) -> Option<Bounded<T>> {
    let total = values.next()?.parse::<usize>().ok()?;
    let items: Vec<T> = values.filter_map(|row| parse_row(&fields(&row))).collect();
    Some(Bounded { omitted: total.saturating_sub(items.len()), items })
}

fn escape(text: &str) -> String {
    text.replace('\t', r"\t")
}

pub(super) fn format_client(client: &ClientConnections) -> String {
    let ClientConnections { count, principal, host, listener, .. } = client;
    let names = [&client.client_id, &client.software_name, &client.software_version];
    let names = names.map(|name| escape(name.as_deref().unwrap_or_default())).join("\t");
    format!("{count}\t{}\t{host}\t{listener}\t{names}", escape(principal))
}

pub(super) fn parse_client(row: &[&str]) -> Option<ClientConnections> {
    let [count, principal, host, listener, ..] = *row else { return None };
    let name = |at: usize| row.get(at).copied().filter(|name| !name.is_empty()).map(str::to_owned);
    Some(ClientConnections {
        count: count.parse().ok()?,
        principal: principal.to_owned(),
        host: host.to_owned(),
        listener: listener.to_owned(),
        client_id: name(4),
        software_name: name(5),
        software_version: name(6),
    })
}

pub(super) fn format_endpoint(endpoint: &ControllerEndpoint) -> String {
    let ControllerEndpoint { node_id, listener, host, port } = endpoint;
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    format!("{node_id}\t{listener}://{host}:{port}")
}

pub(super) fn parse_endpoint(row: &[&str]) -> Option<ControllerEndpoint> {
    let [id, endpoint, ..] = *row else { return None };
    let (listener, address) = endpoint.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    Some(ControllerEndpoint {
        node_id: BrokerId(id.parse().ok()?),
        listener: listener.to_owned(),
        host: host.trim_matches(['[', ']']).to_owned(),
        port: port.parse().ok()?,
    })
}

pub(super) fn format_usage(usage: &QuotaUsage) -> String {
    let QuotaUsage { key, limit, rate, throttled, client, entity, .. } = usage;
    format!("{key}\t{limit}\t{rate}\t{throttled}\t{}\t{}", format_entity(client), format_entity(entity))
}

pub(super) fn parse_usage(row: &[&str]) -> Option<QuotaUsage> {
    let [key, limit, rate, throttled, ..] = *row else { return None };
    Some(QuotaUsage {
        key: key.to_owned(),
        limit: limit.parse().ok()?,
        rate: rate.parse().ok()?,
        throttled: throttled.parse().ok()?,
        is_throttled_now: None,
        client: parse_entity(row.get(4..7)?),
        entity: parse_entity(row.get(7..10)?),
    })
}

fn format_entity(parts: &[QuotaEntityPart]) -> String {
    let field = |entity_type: &str| match parts.iter().find(|part| part.entity_type == entity_type) {
        None => String::new(),
        Some(part) => part.name.as_ref().map_or_else(|| "*".to_owned(), |name| format!("={}", escape(name))),
    };
    ENTITY_TYPES.map(field).join("\t")
}

fn parse_entity(fields: &[&str]) -> Vec<QuotaEntityPart> {
    let present = ENTITY_TYPES.into_iter().zip(fields).filter(|(_, field)| !field.is_empty());
    let parts = present.map(|(entity_type, field)| QuotaEntityPart {
        entity_type: entity_type.to_owned(),
        name: field.strip_prefix('=').map(str::to_owned),
    });
    parts.collect()
}
