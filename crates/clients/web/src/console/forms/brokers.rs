//! Balances the brokers, drains one, and stops that.

use protocol::types::BrokerId;
use tools::reassignment::{BalancePlan, DrainPlan, Event, Summary, UncordonPlan, cancel_all, parse_rate};
use tools_common::Plan;

use super::{
    CommandLine, Done, Form, FormError, Kind, Preview, Proposal, connect,
    fields::{Control, Field, Input},
};
use crate::{
    console::moves::{self, Transcript},
    html,
    html::{Html, link},
    site::Visit,
};

pub(super) fn form(kind: Kind, visit: &Visit) -> Form {
    let id = visit.request.get("id");
    let hint = "Bytes per second per broker, such as 100MiB. Leave empty to keep the cluster's throttle.";
    let (title, intro) = match kind {
        Kind::Balance => {
            ("Balance the cluster".to_owned(), "Distributes replicas and leaders evenly, without downtime.")
        }
        Kind::Drain => {
            (format!("Drain broker {id}"), "Cordons the broker and reassigns all of its replicas to other brokers.")
        }
        Kind::Refill => (
            format!("Uncordon broker {id}"),
            "The broker accepts new partitions again. Balance the cluster to move existing ones to it.",
        ),
        _ => ("Stop reassignments".to_owned(), "Cancels all reassignments, including those started by other tools."),
    };
    let limit =
        matches!(kind, Kind::Balance | Kind::Drain).then(|| Field::new("limit", "Throttle", Control::Text).hint(hint));
    let undo = html!(
        "<p>If you stopped a drain, <a href=\"{}\">uncordon the broker</a>.</p>",
        link("/console/brokers/refill", &[("id", id)])
    );
    let undo = if kind == Kind::Drain { undo } else { Html::default() };
    let (back, button) = ("/console/brokers".to_owned(), (kind == Kind::Stop).then_some("Stop"));
    let intro = html!("<p>{}</p>{}", intro, undo);
    Form { title, back, intro, fields: limit.into_iter().collect(), button, ..Form::default() }
}

pub(super) async fn balance<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let (rate, transcript) = (throttle_rate(input)?, Transcript::new(visit));
    let plan = BalancePlan::new(&connect(visit).await?, rate, &transcript).await?;
    let command = CommandLine::new("cluster balance", &[]).option("--max", input.get("limit")).flag("--yes", true);
    Ok(as_job(visit, "Balancing the cluster".to_owned(), plan, transcript).command(command))
}

pub(super) async fn drain<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let (id, rate, transcript) = (broker_id(visit)?, throttle_rate(input)?, Transcript::new(visit));
    let plan = DrainPlan::new(&connect(visit).await?, vec![id], rate, &transcript).await?;
    let command = CommandLine::new("cluster drain", &[&id.to_string()]).option("--max", input.get("limit"));
    Ok(as_job(visit, format!("Draining broker {id}"), plan, transcript).command(command.flag("--yes", true)))
}

pub(super) async fn uncordon(visit: &Visit) -> Result<Proposal<'_>, FormError> {
    let (id, admin) = (broker_id(visit)?, connect(visit).await?);
    let plan = UncordonPlan { brokers: vec![id] };
    plan.check_listed(&admin).await?;
    let details = plan.summary();
    let proposal = Proposal::custom(Preview::of(&plan), async move {
        let transcript = Transcript::new(visit);
        transcript.add(&plan.apply(&admin, &transcript).await?);
        Ok(Done::new(format!("Broker {id} accepts new partitions again.")).details(transcript.lines()))
    });
    Ok(proposal.details(details).command(CommandLine::new("cluster drain", &[&id.to_string()]).flag("--undo", true)))
}

pub(super) fn stop(visit: &Visit) -> Proposal<'_> {
    Proposal::custom(Preview::default(), async move {
        // Stop the job first, or it would start another batch.
        moves::stop(visit).await?;
        let transcript = Transcript::new(visit);
        let cancelled = cancel_all(&connect(visit).await?, &transcript).await?;
        transcript.add(&cancelled);
        cancelled.into_result()?;
        let status =
            "Stopped the reassignments. A partially drained broker gets no new partitions until you uncordon it.";
        Ok(Done::new(status).details(transcript.lines()))
    })
}

/// Proposes a plan that is applied in the background.
fn as_job<P>(visit: &Visit, title: String, plan: P, transcript: Transcript) -> Proposal<'_>
where
    P: Plan<Event = Event, Outcome: Summary, Warning: Summary> + Summary + 'static,
{
    transcript.add(&plan);
    let details = transcript.lines();
    let proposal = Proposal::custom(Preview::of(&plan), async move {
        plan.warnings().iter().for_each(|warning| transcript.add(warning));
        moves::start(visit, &title, connect(visit).await?, plan, transcript).await?;
        Ok(Done::new(format!("{title}: started.")))
    });
    proposal.details(details)
}

fn broker_id(visit: &Visit) -> Result<BrokerId, String> {
    let id = visit.request.get("id").trim();
    id.parse().map(BrokerId).map_err(|_| format!("'{id}' is not a valid broker ID"))
}

fn throttle_rate(input: &Input) -> Result<Option<u64>, String> {
    match input.get("limit").trim() {
        "" => Ok(None),
        text => parse_rate(text).map(Some).map_err(|error| format!("invalid value '{text}' for Throttle: {error}")),
    }
}
