//! Users, with their rights and quotas. The list also has principals that only ACLs or quotas name.

use std::sync::Arc;

use client::admin::{AdminError, ScramUser, is_disabled};
use http::Request;
use metadata::authorizer::{ANY, EVERYONE, Resource};
use protocol::sorted::SortedMap;
use tools::{
    acl::{AclEntry, Principal, USER_PREFIX},
    quota::{self, Entity, Quota, USER},
};
use tools_common::{AclExt as _, failure::is_denied};

use super::{
    Failure, Page, action, count, heading,
    list::List,
    state_of,
    table::{Column, table},
    totals, unknown,
};
use crate::{
    html,
    html::{Html, link},
    state::State,
};

/// Each part is `None` if the cluster does not tell it, and `notes` say why.
struct Known {
    passwords: Option<Vec<ScramUser>>,
    acls: Option<Vec<AclEntry>>,
    quotas: Option<Vec<Quota>>,
    notes: Html,
}

fn part<T>(answer: Result<T, AdminError>, what: &str, who: &str, notes: &mut Html) -> Result<Option<T>, Failure> {
    notes.push(match &answer {
        Ok(_) => Html::default(),
        Err(AdminError::Refused(refusal)) if is_disabled(refusal) => {
            html!("<p>The cluster has no authorizer, so all operations are allowed.</p>")
        }
        Err(error) if is_denied(error) => unknown(&format!("The cluster does not allow {who} to view {what}.")),
        Err(AdminError::Refused(refusal)) => unknown(&format!("Cannot list {what}: {refusal}.")),
        Err(error) => return Err(error.clone().into()),
    });
    Ok(answer.ok())
}

impl Known {
    async fn of(state: &State) -> Result<Self, Failure> {
        let (admin, who, mut notes) = (state.admin().await?, state.who(), Html::default());
        let passwords = part(admin.scram_users().await, "SCRAM users", who, &mut notes)?;
        let acls = part(admin.acls(None).await, "ACLs", who, &mut notes)?;
        let quotas = part(quota::image(&admin).await, "quotas", who, &mut notes)?;
        Ok(Self { passwords, acls, quotas: quotas.map(|image| quota::all(&image)), notes })
    }

    fn password(&self, name: &str) -> Html {
        let Some(all) = &self.passwords else { return html!("?") };
        let own =
            all.iter().filter(|user| user.name == name).map(|user| user.mechanism.mechanism()).collect::<Vec<_>>();
        if own.is_empty() {
            html!("<span class=\"quiet\">no SCRAM credentials</span>")
        } else {
            html!("{}", own.join(", "))
        }
    }
}

pub(super) fn address(name: &str) -> String {
    link("/console/user", &[("name", name)])
}

fn principal(name: &str) -> String {
    Principal::user(name).to_string()
}

fn user_of(entity: &Entity) -> Option<&str> {
    entity.part(USER)?
}

pub(super) async fn list(state: &Arc<State>, request: &Request) -> Result<Page, Failure> {
    let (known, list) = (Known::of(state).await?, List::of("/console/users", request));
    // By principal: how many ACLs and quotas name it.
    let mut all = SortedMap::<String, [i64; 2]>::new();
    known.passwords.iter().flatten().for_each(|user| _ = all.entry(principal(&user.name)).or_default());
    known.acls.iter().flatten().for_each(|acl| all.entry(acl.principal.clone()).or_default()[0] += 1);
    let limited = known.quotas.iter().flatten().filter_map(|quota| user_of(&quota.entity));
    limited.for_each(|name| all.entry(principal(name)).or_default()[1] += 1);
    let is_whole = known.passwords.is_some();
    let (rows, around) = list.rows(all.into_iter().filter(|(name, _)| list.matches(name)).collect(), "user");
    let rows = rows.into_iter().map(|(principal, [acls, quotas])| {
        let name = principal.strip_prefix(USER_PREFIX);
        [
            linked(&principal),
            name.map(|name| known.password(name)).unwrap_or_default(),
            count(known.acls.as_ref().map(|_| acls)),
            count(known.quotas.as_ref().map(|_| quotas)),
        ]
    });
    let columns =
        [(Column::Name, "User"), (Column::State, "Credentials"), (Column::Figure, "ACLs"), (Column::Figure, "Quotas")];
    let main = html!(
        "{}{}{}{}{}<p class=\"quiet\">PLAIN, mTLS, OAuth and Kerberos users are listed only if they have an ACL or \
         a quota.</p>",
        heading("Users", [action(state, "/console/users/add", &[], "Add user")]),
        known.notes,
        list.form(),
        table("Users", columns, rows),
        if is_whole { around } else { Html::default() },
    );
    let other =
        Some(list.filter).filter(|name| !name.is_empty()).map(|name| name.strip_prefix(USER_PREFIX).unwrap_or(name));
    let other = other.map(|name| html!("<p><a href=\"{}\">View user {}</a></p>", address(name), name));
    Ok(Page::still("Users", html!("{}{}", main, other.unwrap_or_default())))
}

/// The ACLs that apply to a topic, for all principals.
pub(super) async fn of_topic(state: &Arc<State>, name: &str) -> Result<Page, Failure> {
    let (title, mut notes) = (format!("ACLs for topic {name}"), Html::default());
    let acls = part(state.admin().await?.acls(None).await, "ACLs", state.who(), &mut notes)?;
    let mut main = html!("{}{}{}", heading(&title, []), super::topics::tabs(name, "ACLs"), notes);
    if let Some(acls) = acls {
        let rows = acls.iter().filter(|acl| acl.matches_resource(Resource::topic(name))).map(|acl| {
            let [right, state] = right_and_state(acl);
            [linked(&acl.principal), state, right]
        });
        let rights =
            table("ACLs", [(Column::Name, "User"), (Column::State, "Permission"), (Column::Long, "Operation")], rows);
        let none = "No ACL applies to this topic. With allow.everyone.if.no.acl.found=true, it is open to everyone.";
        main.push(if rights == Html::default() { html!("<p>{}</p>", none) } else { rights });
        main.push(html!("<p class=\"quiet\">Users in super.users bypass ACLs.</p>"));
    }
    Ok(Page::still(title, main))
}

/// A principal, with a link to its page if it is a user.
fn linked(principal: &str) -> Html {
    let Some(name) = principal.strip_prefix(USER_PREFIX) else { return html!("{}", principal) };
    let shown = if principal == EVERYONE { "everyone (*)" } else { name };
    html!("<bdi><a href=\"{}\">{}</a></bdi>", address(name), shown)
}

fn right_and_state(acl: &AclEntry) -> [Html; 2] {
    [
        html!("<bdi>{}</bdi>", acl.action()),
        if acl.is_deny() { state_of("stopped", "■ denied") } else { state_of("well", "● allowed") },
    ]
}

/// Identifies one of a principal's ACLs in a URL.
pub(super) fn id_of(acl: &AclEntry) -> String {
    let AclEntry { permission, operation, resource_type, pattern_type, host, resource_name, .. } = acl;
    format!("{permission}.{operation}.{resource_type}.{pattern_type}.{host}~{resource_name}~")
}

pub(super) async fn page(state: &Arc<State>, name: &str) -> Result<Page, Failure> {
    if name.is_empty() {
        return Err(Failure::Missing("The URL does not specify a user.".to_owned()));
    }
    let (known, principal) = (Known::of(state).await?, principal(name));
    let form = |path: &str, text: &str| action(state, &format!("/console/user/{path}"), &[("name", name)], text);
    let check =
        html!("<a class=\"button\" href=\"{}\">Check permissions</a>", link("/console/user/check", &[("name", name)]));
    let mut forms = vec![form("allow", "Add ACL"), check];
    forms.extend((name != ANY).then(|| form("quotas", "Edit quotas")));
    let has_password = known.passwords.as_ref().is_none_or(|all| all.iter().any(|user| user.name == name));
    forms.extend(has_password.then(|| form("remove", "Remove user")));
    let figures = totals([("Principal", html!("<bdi>{}</bdi>", principal)), ("Credentials", known.password(name))]);
    let mut main = html!("{}{}{}", heading(name, forms), figures, known.notes);
    if let Some(acls) = &known.acls {
        let own = acls.iter().filter(|acl| acl.matches_principal(&principal)).collect::<Vec<_>>();
        let rows = own.iter().map(|acl| {
            let (text, [right, is_allowed]) = (acl.summary(), right_and_state(acl));
            let to = link("/console/user/revoke", &[("name", name), ("right", &id_of(acl))]);
            [
                right,
                is_allowed,
                match acl.principal == principal {
                    false => html!("<a href=\"{}\">applies to all users</a>", address(ANY)),
                    true if state.options.is_readonly => Html::default(),
                    true => html!("<a href=\"{}\" aria-label=\"Remove {}\">Remove</a>", to, text),
                },
            ]
        });
        let columns = [(Column::Name, "Operation"), (Column::State, "Permission"), (Column::Long, "Action")];
        let rights = if own.is_empty() { html!("<p>This user has no ACLs.</p>") } else { table("ACLs", columns, rows) };
        main.push(html!("<h2>ACLs</h2>{}<p class=\"quiet\">Users in super.users bypass ACLs.</p>", rights));
    }
    if let Some(all) = &known.quotas {
        let own = all.iter().filter(|quota| user_of(&quota.entity) == Some(name)).collect::<Vec<_>>();
        let rows = own
            .iter()
            .map(|it| [it.of.key(), &quota::amount(it.of, it.limit), &it.entity.to_string()].map(|it| html!("{}", it)));
        let columns = [(Column::Name, "Quota"), (Column::State, "Limit"), (Column::Long, "Entity")];
        let none = html!("<p>This user has no quotas. <a href=\"/console/quotas\">A default</a> may apply.</p>");
        main.push(html!("<h2>Quotas</h2>{}", if own.is_empty() { none } else { table("Quotas", columns, rows) }));
    }
    Ok(Page::still(name, main))
}
