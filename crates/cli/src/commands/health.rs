//! The state of partitions and the problems of a cluster as JSON.

use client::report::{
    Missing, Part, Problem, Sentence,
    health::{Health, Why},
};
use protocol::{sorted::SortedMap, types::BrokerId};
use serde_json::{Value, json};

/// Replicas that are missing or slow, and the reasons.
pub(super) fn replicas(health: &Health, replicas: &SortedMap<BrokerId, Why>) -> Value {
    let replicas = replicas.iter().map(|(id, why)| {
        let lag = health.lags.get(id);
        json!({
            "broker": id.0,
            "reason": why.key(),
            "lag_records": lag.map(|lag| lag.records),
            "lag_bytes": lag.map(|lag| lag.bytes),
            "lag_ms": lag.and_then(|lag| lag.age_ms),
        })
    });
    replicas.collect()
}

/// The ids of brokers.
pub(super) fn ids(brokers: &[BrokerId]) -> Value {
    brokers.iter().map(|id| id.0).collect()
}

/// A problem: its sentences, and the names in them, none left out.
pub(super) fn problem(problem: &Problem) -> Value {
    let (mut topics, mut groups, mut brokers) = (Vec::new(), Vec::new(), Vec::new());
    for Sentence(parts) in [&problem.what, &problem.why] {
        for part in parts {
            match part {
                Part::Text(_) | Part::Name(_) => {}
                Part::Topics(names) => topics.extend(names),
                Part::Groups(names) => groups.extend(names),
                Part::Brokers(ids) => brokers.extend(ids.iter().map(|id| id.0)),
            }
        }
    }
    topics.sort();
    topics.dedup();
    brokers.sort_unstable();
    brokers.dedup();
    json!({
        "severity": problem.severity.key(),
        "kind": problem.kind.key(),
        "what": problem.what.to_string(),
        "why": problem.why.to_string(),
        "helps": problem.helps.to_string(),
        "since_ms": problem.since.map(|at| at.0),
        "topics": topics,
        "groups": groups,
        "brokers": brokers,
    })
}

/// A question that got no answer.
pub(super) fn missing(missing: &Missing) -> Value {
    json!({ "broker": missing.broker.map(|id| id.0), "what": missing.what, "error": missing.error })
}
