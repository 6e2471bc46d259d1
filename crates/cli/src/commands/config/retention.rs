//! Shows what a stricter retention would delete. It writes to standard error, because scripts parse standard output.

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{ConfigChange, ConfigResource},
};
use serde_json::Value;
use tools::{
    ToJson, human,
    retention::{Grace, RetentionPlan, TopicLoss},
};

use crate::{ask, terminal::note};

/// How many topics, and groups of each topic, the text lists. JSON has all of them.
const LISTED_MAX: usize = 10;

/// The result of a config change, with its plan if retention has become stricter.
pub(crate) struct WithPlan<T>(pub(crate) T, pub(crate) Option<RetentionPlan>);

impl<T: ToJson> ToJson for WithPlan<T> {
    fn to_json(&self) -> Value {
        let mut json = self.0.to_json();
        if let Some(plan) = &self.1 {
            json["retention"] = plan.to_json();
        }
        json
    }
}

/// Shows what the changes would delete. At a terminal it then asks, unless `yes` is set.
pub(crate) async fn confirm(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
    yes: bool,
) -> Result<Option<RetentionPlan>> {
    let Some(plan) = RetentionPlan::of_change(admin, resource, changes).await else { return Ok(None) };
    show(&plan);
    if plan.may_lose_records() {
        match plan.grace {
            Grace::Millis(ms) => note!(
                "Deletion starts {} after the change. A looser config before then keeps the records.",
                human::duration(ms)
            ),
            Grace::Skipped => note!("A broker's disk is nearly full, so deletion may start within seconds."),
            Grace::Unsupported => note!("Not all brokers have a grace period, so deletion may start within seconds."),
            Grace::Unknown => note!("Cannot read all brokers' grace periods, so deletion may start within seconds."),
        }
        if !yes && ask::is_anyone_there() && !ask::agrees("Apply the change?")? {
            bail!("nothing has changed");
        }
    }
    Ok(Some(plan))
}

pub(crate) fn show(plan: &RetentionPlan) {
    let (listed, others) = plan.topics.split_at(plan.topics.len().min(LISTED_MAX));
    listed.iter().for_each(show_topic);
    if !others.is_empty() {
        note!(
            "The change also affects {}, with up to {}; --dry-run --output json lists all.",
            human::counted(others.len() as i64, "other topic"),
            human::counted(others.iter().map(TopicLoss::records).sum(), "record")
        );
    }
    for why in &plan.unknown {
        note!("warning: an unknown number of records may be deleted: {why}");
    }
    for why in plan.unknown_groups.iter().take(LISTED_MAX) {
        note!("The list of affected groups may be incomplete: {why}.");
    }
}

fn show_topic(loss: &TopicLoss) {
    let (name, policy) = (&loss.topic.name, loss.policy);
    let scope = if loss.is_complete { "" } else { ", in the partitions that could be checked" };
    let limits =
        [policy.ms.map(age_limit), policy.bytes.map(|it| format!("retention.bytes={it} ({})", human::size(it)))];
    let limits = limits.into_iter().flatten().collect::<Vec<_>>().join(" with ");
    if loss.expired > 0 {
        let bound = if policy.bytes.is_some() { "up to about" } else { "up to" };
        note!("warning: {limits} deletes {bound} {} from {name}{scope}.", human::counted(loss.expired, "record"));
    } else if !limits.is_empty() {
        match loss.is_complete {
            true => note!("{limits} deletes no records from {name} yet."),
            false => note!("warning: {limits} may delete records from {name}."),
        }
    }
    if loss.loses_last_values() {
        note!("Retention deletes all old records from the compacted topic {name}, also the last value of a key.");
        note!("To keep them, set retention.ms=-1 and retention.bytes=-1 on the topic.");
    }
    if loss.compactable > 0 {
        let what =
            if policy.compacts() { "overwritten values, tombstones and records without a key" } else { "tombstones" };
        note!(
            "warning: compaction deletes {what} among {} in {name}{scope}.",
            human::counted(loss.compactable, "record")
        );
    }
    for (group, records) in loss.unread.iter().take(LISTED_MAX) {
        note!("Group {group} has not read {} of these records.", human::count(*records));
    }
    if let more @ 1.. = loss.unread.len().saturating_sub(LISTED_MAX) {
        note!("This also affects {}.", human::counted(more as i64, "other group"));
    }
}

/// `retention.ms` with its value in a unit that makes a mistake obvious.
pub(crate) fn age_limit(ms: i64) -> String {
    format!("retention.ms={ms} ({})", human::duration(ms.unsigned_abs()))
}
