//! Resets the offsets of a group.

use client::instant;
use protocol::{sorted::SortedSet, types::Offset};
use tools::group::reset_offsets::{ResetPlan, Scope, Target};
use tools_common::{Change, Plan as _};

use super::{
    CommandLine, Done, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{console::exact_time, html, html::link, site::Visit};

pub(super) async fn form(visit: &Visit) -> Form {
    let id = visit.request.get("id");
    let offsets = async { visit.state.admin().await?.committed_offsets(id, None).await }.await;
    let topics = offsets.unwrap_or_default().into_keys().map(|partition| partition.topic).collect::<SortedSet<_>>();
    let only = topics.iter().next().filter(|_| topics.len() == 1).cloned().unwrap_or_default();
    let targets =
        [("the beginning", "Earliest"), ("the end", "Latest"), ("a time", "Timestamp"), ("an offset", "Offset")]
            .map(|(value, label)| (value.to_owned(), label.to_owned()));
    let fields = vec![
        Field::new("topic", "Topic", Control::Text)
            .with(only)
            .hint("Leave empty for all topics with committed offsets."),
        Field::new("to", "Reset to", Control::Choice(targets.into())),
        Field::new("at", "Time or offset", Control::Time).hint("For example, -1h, 2026-11-25 08:00 or 1042."),
        Field::new("partition", "Partition", Control::Number).hint("Leave empty for all partitions."),
    ];
    let back = link("/console/group", &[("id", id)]);
    Form { title: format!("Reset offsets for {id}"), back, fields, ..Form::default() }
}

pub(super) async fn reset(visit: &Visit, input: &Input) -> Result<Proposal<'static>, FormError> {
    let (id, topic, at) = (visit.request.get("id"), input.get("topic"), input.get("at"));
    let partition = crate::rest::number::<i32>("partition", input.get("partition"))?;
    let command =
        CommandLine::new("group reset-offsets", &[id]).option("--topic", topic).flag("--all-topics", topic.is_empty());
    let command = command.option("--partition", input.get("partition"));
    let (target, command) = match (input.get("to"), at.replace(',', "").parse::<i64>()) {
        _ if topic.is_empty() && partition.is_some() => return wrong("specify a topic for the partition"),
        ("a time", _) => {
            let time = instant::parse(at).map_err(str::to_owned)?;
            (Target::Datetime(time), command.option("--to-datetime", &instant::show(time)))
        }
        ("an offset", Ok(offset @ 0..)) => {
            (Target::Offset(Offset(offset)), command.option("--to-offset", &offset.to_string()))
        }
        ("an offset", _) => return wrong("the offset must be a non-negative integer"),
        _ if !at.is_empty() => return wrong("select Timestamp or Offset under 'Reset to', or clear 'Time or offset'"),
        ("the beginning", _) => (Target::Earliest, command.flag("--to-earliest", true)),
        ("the end", _) => (Target::Latest, command.flag("--to-latest", true)),
        _ => return wrong("select a position to reset to"),
    };
    let scope = if topic.is_empty() {
        Scope::AllTopics
    } else {
        Scope::Topics { names: &[topic], partitions: partition.as_slice() }
    };
    let summary = match target {
        Target::Datetime(time) => html!("<p>The group resumes at the first record from {} on.</p>", exact_time(time)),
        _ => <_>::default(),
    };
    let admin = connect(visit).await?;
    let mut plan = ResetPlan::new(&admin, id, scope, target).await?;
    // The end of a log and a relative time have moved on since the plan was shown.
    if let Some(shown) = input.pinned.as_array() {
        plan.restore(shown.iter().filter_map(|offset| offset.as_i64().map(Offset)));
    }
    // The fingerprint covers the partitions and their order, so the page needs only the numbers.
    let offsets = plan.moves.iter().map(|one| one.to.0).collect();
    let done = |plan: ResetPlan| {
        let lines = plan.changes().into_iter().map(|Change { subject, old, new }| format!("{subject}: {old} → {new}"));
        Done::new(format!("Reset the offsets of group {}.", plan.group)).details(lines.collect())
    };
    Ok(Proposal::new(admin, plan, done).summary(summary).command(command.flag("--execute", true)).pin(offsets))
}
