//! `milena.certificates`: a `stores` line and a `findings` line for each node, then a line for each certificate.

use std::{collections::BTreeMap, iter};

use super::{escape, fields, findings, first_lines};
use crate::{
    status::{CertificateStatus, KeyStoreCheck, KeyStoreFault, NodeStatus, PendingCertificate, StatusReport},
    types::BrokerId,
};

pub(super) fn format(report: &StatusReport) -> String {
    let nodes = || iter::once(&report.node).chain(&report.relayed);
    let checks = nodes().flat_map(|node| [format_key_stores(node), findings::format(node)]).flatten();
    let certificates =
        nodes().flat_map(|node| node.certificates.iter().map(move |one| format_certificate(node.node_id, one)));
    first_lines(checks.chain(certificates))
}

pub(super) fn parse(value: &str) -> BTreeMap<BrokerId, NodeStatus> {
    let mut nodes = BTreeMap::new();
    for line in value.lines() {
        let fields = fields(line);
        let (kind, id, rest) = match &fields[..] {
            [kind @ ("stores" | "findings"), id, rest @ ..] => (*kind, id, rest),
            [id, rest @ ..] => ("", id, rest),
            [] => continue,
        };
        let Ok(id) = id.parse().map(BrokerId) else { continue };
        let node = nodes.entry(id).or_insert_with(|| NodeStatus::new(id));
        match kind {
            "stores" => node.key_stores = parse_key_stores(rest),
            "findings" => findings::parse_into(node, rest),
            _ => node.certificates.extend(parse_certificate(rest)),
        }
    }
    nodes
}

fn format_certificate(node: BrokerId, one: &CertificateStatus) -> String {
    let flags = [('a', one.is_authority), ('t', one.is_in_trust_store), ('c', one.is_checked), ('n', one.is_for_nodes)];
    let flags: String = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
    let [listeners, subject, location] = [&*one.listeners.join(","), &*one.subject, &*one.location].map(escape);
    format!("{node}\t{}\t{flags}\t{listeners}\t{subject}\t{location}", one.expires_ms)
}

fn parse_certificate(fields: &[&str]) -> Option<CertificateStatus> {
    let [expires_ms, flags, listeners, subject, location, ..] = *fields else { return None };
    Some(CertificateStatus {
        subject: subject.to_owned(),
        expires_ms: expires_ms.parse().ok()?,
        is_authority: flags.contains('a'),
        is_in_trust_store: flags.contains('t'),
        is_checked: flags.contains('c'),
        is_for_nodes: flags.contains('n'),
        listeners: listeners.split(',').map(str::to_owned).collect(),
        location: location.to_owned(),
    })
}

fn format_key_stores(node: &NodeStatus) -> Option<String> {
    let KeyStoreCheck { age_ms, fault, pending } = node.key_stores.as_ref()?;
    let [reason, remedy] = fault.as_ref().map_or(["", ""], |fault| [&*fault.reason, &*fault.remedy]).map(escape);
    let pending: Vec<_> = pending.iter().map(|one| format!("{}={}", escape(&one.listener), one.expires_ms)).collect();
    Some(format!("stores\t{}\t{age_ms}\t{reason}\t{remedy}\t{}", node.node_id, pending.join(",")))
}

fn parse_key_stores(fields: &[&str]) -> Option<KeyStoreCheck> {
    let [age_ms, reason, remedy, ..] = *fields else { return None };
    let pending = fields.get(3).into_iter().flat_map(|all| all.split(',')).filter_map(|one| {
        let (listener, expires_ms) = one.rsplit_once('=')?;
        Some(PendingCertificate { listener: listener.to_owned(), expires_ms: expires_ms.parse().ok()? })
    });
    let fault = (!reason.is_empty()).then(|| KeyStoreFault { reason: reason.to_owned(), remedy: remedy.to_owned() });
    Some(KeyStoreCheck { age_ms: age_ms.parse().ok()?, fault, pending: pending.collect() })
}
