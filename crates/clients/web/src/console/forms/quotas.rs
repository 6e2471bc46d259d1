//! The form that changes the quotas of a user.

use tools::{
    acl::Principal,
    quota::{self, AlterQuotas, Entity, QuotaEdit, QuotaType, USER},
};

use super::{
    CommandLine, Done, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    users::target,
    wrong,
};
use crate::{
    console::{unknown, users::address},
    site::Visit,
};

/// The name, label and hint of each quota's field.
const FIELDS: [(QuotaType, &str, &str, &str); 4] = [
    (QuotaType::Produce, "produce", "Produce", "Bytes per second per broker, such as 10MiB. Leave empty for no quota."),
    (QuotaType::Fetch, "consume", "Consume", "Bytes per second per broker."),
    (QuotaType::Request, "time", "Request time", "Percentage of one thread per broker."),
    (QuotaType::Mutation, "partitions", "Partitions", "Partitions created or deleted per second."),
];

fn entity(user: &str) -> Entity {
    Entity::new([(USER, Some(user))])
}

pub(super) async fn form(visit: &Visit) -> Form {
    let name = visit.request.get("name");
    let image = async { quota::image(&visit.state.admin().await?).await }.await;
    let intro = image.as_ref().err().map(|error| unknown(&format!("Cannot read the current quotas: {error}.")));
    let fields = FIELDS.map(|(of, field, label, hint)| {
        let limit = image.as_ref().ok().and_then(|image| image.get(&entity(name), of.key()));
        let value = limit.map(|limit| quota::format_limit(of, limit)).unwrap_or_default();
        Field::new(field, label, Control::Text).with(value).tracked().hint(hint)
    });
    let (title, intro) = (format!("Edit quotas for {name}"), intro.unwrap_or_default());
    Form { title, back: address(name), intro, fields: fields.into(), ..Form::default() }
}

/// The fields are tracked, so only those that the user edited differ from the current limits.
pub(super) async fn change<'a>(visit: &'a Visit, form: &Form, input: &Input) -> Result<Proposal<'a>, FormError> {
    let (name, mut edits) = (target(visit)?, Vec::new());
    for (of, field, label, _) in FIELDS {
        let text = input.get(field);
        if text != form.current(field) {
            let limit = (!text.is_empty()).then(|| quota::parse_limit(of, text)).transpose();
            edits.push((of, limit.map_err(|error| format!("invalid value '{text}' for {label}: {error}"))?));
        }
    }
    if edits.is_empty() {
        return wrong("the quotas already have these values, so there is nothing to change");
    }
    let (commands, admin) = (commands(name, &edits), connect(visit).await?);
    let plan = AlterQuotas::new(entity(name), edits)?.with_current_limits(&admin).await?;
    let done = Done::new(format!("Updated the quotas for {name}."));
    let proposal = Proposal::new(admin, plan, |outcome| done.details(vec![outcome.to_string()]));
    Ok(commands.into_iter().fold(proposal, Proposal::command))
}

fn commands(user: &str, edits: &[QuotaEdit]) -> Vec<CommandLine> {
    // `--user` strips one `User:`, so only the principal is exact for every name.
    let command = |name| CommandLine::new(name, &[]).option("--user", Principal::user(user).as_str());
    let (mut set, mut remove) = (None, None);
    for &(of, limit) in edits {
        let option = quota::option(of);
        match limit.map(|limit| quota::format_limit(of, limit)) {
            Some(limit) => set = Some(set.unwrap_or_else(|| command("quota set")).option(option, &limit)),
            None => remove = Some(remove.unwrap_or_else(|| command("quota remove")).flag(option, true)),
        }
    }
    set.into_iter().chain(remove).collect()
}
