//! The forms that add and remove SCRAM users.

use tools::user::{self, RemoveUser, SetPassword};

use super::{
    CommandLine, Done, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{console::users::address, html, site::Visit};

const LIST: &str = "/console/users";

/// The exact name of the user that the form's URL is about.
pub(super) fn target(visit: &Visit) -> Result<&str, FormError> {
    match visit.request.get("name") {
        "" => wrong("the URL does not specify a user"),
        name => Ok(name),
    }
}

/// Names are never trimmed, because that could select another user or group. Pages do not show such whitespace.
pub(super) fn whitespace_warning(name: &str) -> Option<String> {
    (name.trim() != name)
        .then(|| format!("warning: the leading or trailing whitespace in '{name}' is part of the name"))
}

pub(super) fn add_form() -> Form {
    Form {
        title: "Add a user".to_owned(),
        back: LIST.to_owned(),
        intro: html!("<p>Creates SCRAM-SHA-512 credentials, or changes an existing user's password.</p>"),
        fields: vec![
            Field::new("name", "Name", Control::Text).required(),
            Field::new("password", "Password", Control::Password).required(),
        ],
        // It applies at once, because a preview page would have to carry the password.
        button: Some("Add user"),
        ..Form::default()
    }
}

pub(super) async fn add<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let (name, password) = (user::parse_name(input.raw("name")).unwrap_or_default(), input.raw("password"));
    if name.trim().is_empty() || password.is_empty() || password.contains(['\r', '\n']) {
        return wrong("a name and a single-line password are required");
    }
    let (admin, uses_tls) = (connect(visit).await?, visit.state.uses_tls()?);
    let plan = SetPassword::new(&admin, &name, password.into(), None, user::DEFAULT_ITERATIONS).await?;
    Ok(Proposal::new(admin, plan, move |outcome| {
        let details = outcome.lines(uses_tls).into_iter().chain(whitespace_warning(&name)).collect();
        Done::new(format!("Set the password for user {name}.")).details(details).then(address(&name))
    }))
}

pub(super) fn remove_form(visit: &Visit) -> Form {
    let name = visit.request.get("name");
    let intro = html!("<p>Removes the user's SCRAM credentials. ACLs and quotas are kept.</p>");
    Form { title: format!("Remove user {name}"), back: address(name), intro, ..Form::default() }
}

pub(super) async fn remove(visit: &Visit) -> Result<Proposal<'_>, FormError> {
    let (name, admin) = (target(visit)?, connect(visit).await?);
    let plan = RemoveUser::new(&admin, name, None).await?;
    let done = Done::new(format!("Removed user {name}.")).then(LIST);
    let proposal = Proposal::new(admin, plan, |outcome| done.details(outcome.lines()));
    Ok(proposal.command(CommandLine::new("user remove", &[name])))
}
