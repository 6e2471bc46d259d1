//! The forms that add, check and remove the ACLs of a user.

use metadata::authorizer::{Operation, ResourceKind};
use tools::acl::{self, Access, AclSpec, AddAcls, Principal, RemoveAcls};
use tools_common::AclExt;

use super::{
    CommandLine, Done, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    users::{target, whitespace_warning},
    wrong,
};
use crate::{
    console::users::{address, id_of},
    site::Visit,
};

fn form(visit: &Visit, title: &str) -> Form {
    let name = visit.request.get("name");
    Form { title: format!("{title} {name}"), back: address(name), ..Form::default() }
}

fn access_fields() -> Vec<Field> {
    let rights = ["produce", "consume"].into_iter().chain(Operation::ALL.iter().map(|operation| operation.word()));
    vec![
        Field::new("right", "Operation", Control::Choice(rights.map(|it| (it.to_owned(), it.to_owned())).collect()))
            .hint("The produce and consume options cover every operation that a producer or consumer requires."),
        Field::new("topic", "Topic", Control::Text).hint("Use * for all topics."),
        Field::new("group", "Group", Control::Text),
        Field::new("transactional", "Transactional ID", Control::Text),
        Field::new("cluster", "Cluster", Control::Check).hint("For an operation on the cluster itself."),
    ]
}

/// The group and the transactional id, exactly as typed. Unlike a topic name, they may contain whitespace.
fn exact_names(input: &Input) -> [Option<String>; 2] {
    ["group", "transactional"].map(|field| (!input.get(field).is_empty()).then(|| input.raw(field).to_owned()))
}

fn access(input: &Input) -> Result<Access, FormError> {
    let (right, [group, id]) = (input.get("right"), exact_names(input));
    let topic = Some(input.get("topic").to_owned()).filter(|topic| !topic.is_empty());
    let has_name = topic.is_some() || group.is_some() || id.is_some();
    let operation = acl::parse_operation(right);
    match (right, topic, group, id) {
        ("produce" | "consume", None, ..) => wrong(format!("{right} requires a topic")),
        // Otherwise, forgetting the name would grant the operation on the cluster.
        _ if input.is_checked("cluster") == has_name => {
            wrong("specify either a topic, group or transactional ID, or select Cluster")
        }
        ("produce", Some(topic), None, transactional_id) => Ok(Access::Produce { topic, transactional_id }),
        ("consume", Some(topic), group, None) => Ok(Access::Consume { topic, group }),
        ("produce" | "consume", ..) => wrong("a group applies only to consume, and a transactional ID only to produce"),
        (_, None, None, None) => Ok(Access::Cluster(operation?)),
        (_, Some(topic), None, None) => Ok(Access::Resource(operation?, ResourceKind::Topic, topic)),
        (_, None, Some(group), None) => Ok(Access::Resource(operation?, ResourceKind::Group, group)),
        (_, None, None, Some(id)) => Ok(Access::Resource(operation?, ResourceKind::TransactionalId, id)),
        _ => wrong("an operation applies to one resource; specify only one of topic, group and transactional ID"),
    }
}

fn spec(visit: &Visit, input: &Input) -> Result<AclSpec, FormError> {
    Ok(AclSpec {
        access: access(input)?,
        principal: Principal::user(target(visit)?),
        host: match input.get("from") {
            "" => None,
            text => Some(text.parse().map_err(|error| format!("invalid value '{text}' for Host: {error}"))?),
        },
        is_prefixed: input.is_checked("prefix"),
        is_deny: input.is_checked("deny"),
    })
}

pub(super) fn add_form(visit: &Visit) -> Form {
    let mut fields = access_fields();
    fields.push(Field::new("prefix", "Prefix", Control::Check).hint("Matches all names with this prefix."));
    fields.push(Field::new("deny", "Deny", Control::Check).hint("Takes precedence over any allow ACL."));
    Form { fields, button: Some("Add ACL"), ..form(visit, "Add an ACL for") }
}

pub(super) async fn add<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let spec = spec(visit, input)?;
    let admin = connect(visit).await?;
    let plan = AddAcls::new(&admin, &spec).await?;
    let mut advice = plan.advice(&visit.site.options.program);
    advice.extend(exact_names(input).iter().flatten().filter_map(|name| whitespace_warning(name)));
    let done =
        Done::new(format!("Added the {} for {}.", if spec.is_deny { "deny ACL" } else { "ACL" }, target(visit)?));
    Ok(Proposal::new(admin, plan, |added| done.details(added.iter().map(AclExt::sentence).chain(advice).collect())))
}

pub(super) fn check_form(visit: &Visit) -> Form {
    let mut fields = access_fields();
    fields.push(Field::new("from", "Host", Control::Text).hint("The client's IP address, for host-based ACLs."));
    Form { fields, button: Some("Check"), ..form(visit, "Check permissions for") }
}

pub(super) async fn check<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let AclSpec { principal, host, access, .. } = spec(visit, input)?;
    let decisions = acl::check(&connect(visit).await?, &principal, host.as_ref(), &access).await?;
    let mut lines = decisions.iter().map(ToString::to_string).collect::<Vec<_>>();
    lines.extend(exact_names(input).iter().flatten().filter_map(|name| whitespace_warning(name)));
    lines.push(acl::CHECK_CAVEAT.to_owned());
    Ok(Proposal::answer(lines))
}

pub(super) fn remove_form(visit: &Visit) -> Form {
    form(visit, "Remove an ACL from")
}

pub(super) async fn remove(visit: &Visit) -> Result<Proposal<'_>, FormError> {
    let (name, admin) = (target(visit)?, connect(visit).await?);
    let acls = acl::list(&admin, Some(&Principal::user(name))).await?;
    let Some(acl) = acls.into_iter().find(|acl| id_of(acl) == visit.request.get("right")) else {
        return wrong(format!("user {name} no longer has this ACL"));
    };
    let (done, spec) = (Done::new(format!("Removed from {name}: {}.", acl.summary())), AclSpec::of_entry(&acl));
    let plan = RemoveAcls::new(&admin, vec![acl]).await?;
    let proposal = Proposal::new(admin, plan, |removed| {
        let warnings = removed.warnings.iter().map(|warning| format!("warning: {warning}"));
        done.details([removed.to_string()].into_iter().chain(warnings).collect())
    });
    Ok(match spec {
        Some(spec) => proposal.command(remove_command(&spec)),
        None => proposal,
    })
}

fn remove_command(spec: &AclSpec) -> CommandLine {
    CommandLine::new("acl remove", &spec.operands().iter().map(String::as_str).collect::<Vec<_>>())
        .flag("--prefix", spec.is_prefixed)
        .flag("--deny", spec.is_deny)
        .option("--from", &spec.host.as_ref().map(ToString::to_string).unwrap_or_default())
}
