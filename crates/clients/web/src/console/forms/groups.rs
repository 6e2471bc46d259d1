//! Deletes a group.

use health::group_progress::Activity;
use tools::{deletion::DeletePlan, group};
use tools_common::{Change, Fingerprint, Value, human};

use super::{CommandLine, Done, Form, FormError, Preview, Proposal, connect, wrong};
use crate::{html, html::link, site::Visit};

pub(super) fn deletion_form(visit: &Visit) -> Form {
    let id = visit.request.get("id");
    let intro = html!(
        "<p>This deletes the group and its committed offsets. A consumer that uses the group again starts at its \
         <code>auto.offset.reset</code> position. <b>This cannot be undone.</b></p>"
    );
    Form { title: format!("Delete group {id}"), back: link("/console/group", &[("id", id)]), intro, ..Form::default() }
}

pub(super) async fn delete(visit: &Visit) -> Result<Proposal<'_>, FormError> {
    let (id, admin) = (visit.request.get("id"), connect(visit).await?);
    let (report, error) = group::describe_briefly(&admin, id).await?;
    if let members @ 1.. = report.group.members.len() {
        let members = human::counted(members as i64, "active member");
        return wrong(format!("group {id} has {members}; stop its consumers before deleting it"));
    }
    let offsets = report.partitions.iter().filter_map(|one| Some((one, one.progress.committed?)));
    // A commit after the preview means that the group is in use, so it makes the plan stale. New lag does not.
    let committed = offsets.clone().map(|(one, offset)| (&one.partition, offset)).collect::<Vec<_>>();
    let mut changes = vec![Change::new(format!("group {id}"), Value::State("exists"), Value::State("deleted"))];
    changes.extend(offsets.map(|(one, offset)| {
        Change::new(&one.partition, Value::Offset { offset, lag: one.progress.lag }, Value::None)
    }));
    let in_use = (report.activity == Activity::Standalone).then(|| group::StandaloneConsumer { group: id.to_owned() });
    let mut warnings = Vec::from_iter(in_use.map(|consumer| consumer.to_string()));
    warnings.extend(error.map(|error| format!("Some offsets may be missing from this preview: {error}.")));
    let preview = Preview { changes, warnings, fingerprint: Fingerprint::of(&committed) };
    let proposal = Proposal::custom(preview, async move {
        DeletePlan::Groups(&[id]).apply(&admin).await.into_result()?;
        Ok(Done::new(format!("Deleted group {id}.")).then("/console/groups"))
    });
    Ok(proposal.command(CommandLine::new("group delete", &[id])))
}
