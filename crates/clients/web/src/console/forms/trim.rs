//! Empties a topic.

use protocol::types::Offset;
use tools::topic::trim::{Before, TrimPlan};
use tools_common::{Plan as _, ResultExt as _, Unattended, human};

use super::{CommandLine, Done, Failure, Form, FormError, Input, Preview, Proposal, connect, topics, wrong};
use crate::{html, site::Visit};

/// How many groups the preview names.
const GROUPS_MAX: usize = 20;

pub(super) async fn form(visit: &Visit) -> Result<Form, Failure> {
    let name = visit.request.get("name");
    let intro = html!(
        "<p>This deletes all records, and keeps the topic, its configs and its groups. \
         <b>This cannot be undone.</b></p>"
    );
    let fields = vec![topics::id_field(&topics::target(visit).await?)];
    Ok(Form { title: format!("Empty topic {name}"), back: topics::address(name), intro, fields, ..Form::default() })
}

pub(super) async fn empty<'a>(visit: &'a Visit, form: &Form, input: &Input) -> Result<Proposal<'a>, FormError> {
    let name = visit.request.get("name");
    if name == registry::TOPIC {
        return wrong(format!("the cluster depends on {name}; without its records, {}", tools::topic::SCHEMAS_LOST));
    }
    topics::check_id(visit, form, input, "deleted")?;
    let admin = connect(visit).await?;
    let mut plan = TrimPlan::new(&admin, name, &[], Before::End).await?;
    // Records that were produced after the preview are kept. The fingerprint covers the partitions and their order.
    for (cut, shown) in plan.cuts.iter_mut().zip(input.pinned.as_array().into_iter().flatten()) {
        cut.new_start = Offset(shown.as_i64().unwrap_or(0)).min(cut.end).max(cut.start);
    }
    if plan.records() == 0 {
        return wrong(format!("{name} has no records to delete"));
    }
    let ends = plan.cuts.iter().map(|cut| cut.new_start.0).collect();
    let records = human::counted(plan.records(), "record");
    let summary = html!("<p>This permanently deletes up to {} by advancing these start offsets.</p>", records);
    let preview = Preview { warnings: warnings(&plan), ..Preview::of(&&mut plan) };
    let proposal = Proposal::custom(preview, async move {
        let result = Box::pin(plan.apply(&admin, &Unattended)).await;
        match plan.cuts.iter().all(|cut| cut.is_deleted == Some(false)) {
            true => result?,
            false => result.prefixed(format!("some records of {name} may have been deleted"))?,
        }
        plan.look_for_absent(&admin).await;
        Ok(Done::new(format!("Deleted up to {records} from {name}.")).details(out_of_sync(&plan).collect()))
    });
    Ok(proposal.summary(summary).command(CommandLine::new("topic trim", &[name]).flag("--all", true)).pin(ends))
}

fn out_of_sync(plan: &TrimPlan) -> impl Iterator<Item = String> {
    let risk = "Until it is, a trim may time out, and records may reappear if it leads.";
    plan.absent.iter().map(move |id| format!("Broker {id} is not in sync. {risk}"))
}

fn warnings(plan: &TrimPlan) -> Vec<String> {
    let unread = plan.unread.iter().take(GROUPS_MAX);
    let mut all = Vec::from_iter(
        unread.map(|(group, records)| format!("Group {group} has not consumed {} of them.", human::count(*records))),
    );
    if let Some(more @ 1..) = plan.unread.len().checked_sub(GROUPS_MAX) {
        all.push(format!("The same applies to {}.", human::counted(more as i64, "more group")));
    }
    let unknown = plan.unknown.iter().take(GROUPS_MAX);
    all.extend(unknown.map(|why| format!("Other groups may not have consumed them: {why}.")));
    all.extend(plan.transaction_warning());
    all.extend(out_of_sync(plan));
    all.extend(plan.is_compacted.then(|| "The topic is compacted, so every key loses its last value.".to_owned()));
    all
}
