//! Moves the offsets of a group, and ends a transaction.

use client::{Admin, instant};
use protocol::{sorted::SortedSet, types::Offset};
use tools::{
    group::reset_offsets::{ResetPlan, Scope, Target},
    human,
    transaction::{self, Decision, TerminatePlan},
};

use super::{
    Change, Form,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    commands::{CommandError, Words},
    console::state_of,
    html,
    html::link,
    site::Visit,
};

async fn admin(visit: &Visit) -> Result<Admin, CommandError> {
    Ok(Admin::new(visit.state.connect().await.map_err(|error| CommandError::of(&error))?))
}

pub(super) async fn move_form(visit: &Visit) -> Form {
    let id = visit.request.get("id");
    let offsets = async { visit.state.admin().await?.committed_offsets(id, None).await }.await;
    let topics = offsets.unwrap_or_default().into_keys().map(|partition| partition.topic).collect::<SortedSet<_>>();
    let only = topics.iter().next().filter(|_| topics.len() == 1).cloned().unwrap_or_default();
    let targets = ["the beginning", "the end", "a time", "an offset"].map(|it| (it.to_owned(), it.to_owned()));
    let fields = vec![
        Field::new("topic", "Topic", Control::Text).with(only).hint("Empty for all that the group has offsets for."),
        Field::new("to", "To", Control::Choice(targets.into())),
        Field::new("at", "Time or offset", Control::Text).hint("Such as -1h, 2026-11-25T08:00:00Z or 1042."),
        Field::new("partition", "Partition", Control::Number).hint("Empty for all."),
    ];
    let back = link("/console/group", &[("id", id)]);
    Form { title: format!("Move the offsets of {id}"), back, fields, ..Form::default() }
}

pub(super) async fn move_offsets(visit: &Visit, input: &Input) -> Result<Change, CommandError> {
    let (id, topic, at) = (visit.request.get("id"), input.get("topic"), input.get("at"));
    let partition = crate::rest::number::<i32>("partition", input.get("partition"))?;
    let words =
        Words::new("group reset-offsets", &[id]).option("--topic", topic).flag("--all-topics", topic.is_empty());
    let words = words.option("--partition", input.get("partition"));
    let (target, words) = match (input.get("to"), at.replace(',', "").parse::<i64>()) {
        _ if topic.is_empty() && partition.is_some() => return wrong("a partition needs a topic"),
        ("a time", _) => {
            let time = instant::parse(at).map_err(str::to_owned)?;
            (Target::Datetime(time), words.option("--to-datetime", &instant::show(time)))
        }
        ("an offset", Ok(offset @ 0..)) => {
            (Target::Offset(Offset(offset)), words.option("--to-offset", &offset.to_string()))
        }
        ("an offset", _) => return wrong("the offset must be a whole number"),
        _ if !at.is_empty() => return wrong("choose a time or an offset under To, or clear the field Time or offset"),
        ("the beginning", _) => (Target::Earliest, words.flag("--to-earliest", true)),
        ("the end", _) => (Target::Latest, words.flag("--to-latest", true)),
        _ => return wrong("choose where to move them"),
    };
    let scope = if topic.is_empty() {
        Scope::AllTopics
    } else {
        Scope::Topics { names: &[topic], partitions: partition.as_slice() }
    };
    let plan = match ResetPlan::new(&admin(visit).await?, id, scope, target).await {
        Ok(plan) => plan,
        // The command knows which right is missing.
        Err(error) => {
            return Err(super::run(visit, &words, "").await.err().unwrap_or_else(|| CommandError::of(&error)));
        }
    };
    let rows = plan.moves.iter().map(|one| {
        let old = one.from.map_or_else(|| "none".to_owned(), |offset| human::count(offset.0));
        [one.partition.to_string(), old, format!("{} ({} unread)", human::count(one.to.0), human::count(one.lag))]
    });
    let follows_end = !matches!(target, Target::Earliest) && plan.moves.iter().any(|one| one.lag == 0);
    let warnings = [
        (plan.has_members, "The group has members. Stop them first, or the cluster refuses."),
        (follows_end, "Where this is the end, the group may also skip what is written until you press Apply."),
        (plan.may_be_incomplete, "ACLs may hide other topics of this group. Their offsets stay."),
    ];
    let warnings = warnings.into_iter().filter(|(is_so, _)| *is_so);
    Ok(Change {
        commands: vec![words.flag("--execute", true)],
        rows: rows.collect(),
        notes: warnings.map(|(_, text)| html!("<p>{} {}</p>", state_of("risk", "▲"), text)).collect(),
        pinned: if let Target::Datetime(time) = target { Some(("at".to_owned(), instant::show(time))) } else { None },
        // The end of a log moves on all the time.
        basis: Some(format!("{:?}", plan.moves.iter().map(|one| (&one.partition, one.from)).collect::<Vec<_>>())),
        status: format!("Moved the offsets of the group {id}."),
        ..Change::default()
    })
}

fn name(Visit { request, .. }: &Visit) -> String {
    match request.get("id") {
        "" => format!("in {}-{} at offset {}", request.get("topic"), request.get("partition"), request.get("offset")),
        id => id.to_owned(),
    }
}

pub(super) fn end_form(visit: &Visit) -> Form {
    let (request, back) = (&visit.request, "/console/transactions".into());
    let form = Form { title: format!("End the transaction {}", name(visit)), back, ..Form::default() };
    if !request.get("id").is_empty() {
        let intro = "This aborts it, and fences its producer. Readers of committed records never get its records.";
        return Form { intro: html!("<p>{}</p>", intro), ..form };
    }
    let [topic, partition, start] = ["topic", "partition", "offset"].map(|name| request.get(name));
    let intro = html!(
        "<p>If its producer's decision is not known, it may have been committed. Look at <a href=\"{}\">its \
         records</a> before you choose.</p>",
        html::link("/console/records", &[("topics", topic), ("partition", partition), ("start", start), ("all", "1")])
    );
    let choices = [("", "as its producer has decided"), ("commit", "commit its records"), ("abort", "drop them")];
    let choices = Control::Choice(choices.map(|(value, text)| (value.to_owned(), text.to_owned())).into());
    Form { intro, fields: vec![Field::new("decision", "End", choices)], ..form }
}

pub(super) async fn end(visit: &Visit, input: &Input) -> Result<Change, CommandError> {
    let (request, admin, name) = (&visit.request, admin(visit).await?, name(visit));
    let [id, topic, partition, offset] = ["id", "topic", "partition", "offset"].map(|name| request.get(name));
    let (words, old, decision) = if id.is_empty() {
        let found = transaction::find_hanging(&admin, &[topic]).await.map_err(|error| CommandError::of(&error))?.items;
        let place = |one: &transaction::BlockingTransaction| [one.open.partition.partition.into(), one.open.start.0];
        let Some(found) = found.iter().find(|one| place(one).map(|it: i64| it.to_string()) == [partition, offset])
        else {
            return wrong(format!("no transaction hangs {name}"));
        };
        let decision = match (input.get("decision"), found.decision) {
            ("", Some(decided)) => decided,
            ("commit", None | Some(Decision::Commit)) => Decision::Commit,
            ("abort", None | Some(Decision::Abort)) => Decision::Abort,
            (_, Some(decided)) => return wrong(format!("its producer has {} it", decided.done())),
            (_, None) => return wrong("its producer's decision is not known, so choose to commit or drop its records"),
        };
        let command = if decision == Decision::Commit { "transaction commit" } else { "transaction abort" };
        (Words::new(command, &[topic, partition]).option("--start-offset", offset), "hanging".to_owned(), decision)
    } else {
        let plan = TerminatePlan::new(&admin, id).await.map_err(|error| CommandError::of(&error))?;
        let since = plan.transaction().started.map(|at| format!(" since {}", instant::show(at))).unwrap_or_default();
        (Words::new("transaction terminate", &[id]), format!("open{since}"), Decision::Abort)
    };
    let (rows, status) = (
        vec![[name.clone(), old, decision.done().to_owned()]],
        format!("The transaction {name} is {}.", decision.done()),
    );
    Ok(Change { commands: vec![words], rows, status, ..Change::default() })
}
