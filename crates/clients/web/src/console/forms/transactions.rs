//! Ends an open or hanging transaction.

use protocol::types::{Offset, TopicPartition};
use tools::transaction::{Decision, EndPlan, TerminatePlan};

use super::{
    CommandLine, Done, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{html, site::Visit};

fn name(Visit { request, .. }: &Visit) -> String {
    match request.get("id") {
        "" => format!("in {}-{} at offset {}", request.get("topic"), request.get("partition"), request.get("offset")),
        id => id.to_owned(),
    }
}

pub(super) fn form(visit: &Visit) -> Form {
    let (request, back) = (&visit.request, "/console/transactions".into());
    let form = Form { title: format!("Resolve transaction {}", name(visit)), back, ..Form::default() };
    if !request.get("id").is_empty() {
        let intro = "Aborts the transaction and fences its producer. Consumers using read_committed skip its records.";
        return Form { intro: html!("<p>{}</p>", intro), ..form };
    }
    let [topic, partition, start] = ["topic", "partition", "offset"].map(|name| request.get(name));
    let intro = html!(
        "<p>If the producer's decision is unknown, the transaction may have been committed. Inspect <a href=\"{}\">its \
         records</a> before you choose.</p>",
        html::link("/console/records", &[("topics", topic), ("partition", partition), ("start", start), ("all", "1")])
    );
    let choices = [("", "Follow the producer's decision"), ("commit", "Commit"), ("abort", "Abort")];
    let choices = Control::Choice(choices.map(|(value, text)| (value.to_owned(), text.to_owned())).into());
    Form { intro, fields: vec![Field::new("decision", "Outcome", choices)], ..form }
}

pub(super) async fn end(visit: &Visit, input: &Input) -> Result<Proposal<'static>, FormError> {
    let (request, admin, name) = (&visit.request, connect(visit).await?, name(visit));
    let done = |decision: Decision| Done::new(format!("Transaction {name} was {}.", decision.done()));
    let [id, topic] = ["id", "topic"].map(|name| request.get(name));
    if !id.is_empty() {
        let (plan, done) = (TerminatePlan::new(&admin, id).await?, done(Decision::Abort));
        let proposal = Proposal::new(admin, plan, |terminated| done.details(vec![terminated.to_string()]));
        return Ok(proposal.command(CommandLine::new("transaction terminate", &[id])));
    }
    let [partition, offset] = ["partition", "offset"].map(|name| request.trimmed(name));
    let (Ok(index), Ok(start)) = (partition.parse(), offset.parse()) else {
        return wrong(format!("there is no hanging transaction {name}"));
    };
    let wanted = match input.get("decision") {
        "" => None,
        "commit" => Some(Decision::Commit),
        "abort" => Some(Decision::Abort),
        _ => return wrong("choose whether to commit or abort the transaction"),
    };
    let plan = EndPlan::new(&admin, TopicPartition::new(topic, index), Offset(start), wanted, false).await?;
    let command = if plan.decision() == Decision::Commit { "transaction commit" } else { "transaction abort" };
    let command = CommandLine::new(command, &[topic, partition]).option("--start-offset", offset);
    let done = done(plan.decision());
    Ok(Proposal::new(admin, plan, |_| done).command(command))
}
