//! Adds and removes users and their rights, and changes their quotas.

use metadata::authorizer::{ANY, Operation, host};
use tools::quota::{self, QuotaType};

use super::{
    Change, Form, Kind,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    commands::{CommandError, Words},
    console::{
        unknown,
        users::{address, id_of, is_prefix, own_quotas, principal, sentence, words},
    },
    html,
    html::Html,
    site::Visit,
};

const LIST: &str = "/console/users";

/// The quotas of a user: their fields, labels and hints.
const QUOTAS: [(QuotaType, &str, &str, &str); 4] = [
    (QuotaType::Produce, "produce", "Produce", "Bytes per second at each broker, such as 10MiB. Empty for no quota."),
    (QuotaType::Fetch, "consume", "Consume", "The same for reading."),
    (QuotaType::Request, "time", "Request time", "Percent of one thread of each broker."),
    (QuotaType::Mutation, "partitions", "Partitions", "How many it may create or delete in a second."),
];

fn fields_of_right(kind: Kind) -> Vec<Field> {
    let rights = ["produce", "consume"].into_iter().chain(Operation::ALL.iter().map(|operation| operation.word()));
    let mut fields = vec![
        Field::new("right", "Right", Control::Choice(rights.map(|it| (it.to_owned(), it.to_owned())).collect()))
            .hint("The first two stand for all that such a client needs."),
        Field::new("topic", "Topic", Control::Text).hint("* for all."),
        Field::new("group", "Group", Control::Text),
        Field::new("transactional", "Transactional id", Control::Text),
        Field::new("cluster", "Cluster", Control::Check).hint("For an operation on the cluster itself."),
    ];
    fields.extend(match kind {
        Kind::CheckRight => {
            vec![Field::new("from", "From", Control::Text).hint("The IP address of the client, if ACLs name any.")]
        }
        _ => vec![
            Field::new("prefix", "Prefix", Control::Check).hint("Counts for all names that begin like this."),
            Field::new("deny", "Deny", Control::Check).hint("Forbids it, whatever else allows it."),
        ],
    });
    fields
}

pub(super) fn form(kind: Kind, visit: &Visit) -> Form {
    let name = visit.request.get("name");
    let form = Form { back: address(name), ..Form::default() };
    match kind {
        Kind::AddUser => Form {
            title: "Add a user".to_owned(),
            back: LIST.to_owned(),
            intro: html!("<p>The user logs in by SCRAM-SHA-512. For a user who exists, this sets a new password.</p>"),
            fields: vec![
                Field::new("name", "Name", Control::Text).required(),
                Field::new("password", "Password", Control::Password).required(),
            ],
            button: Some("Add user"),
            ..Form::default()
        },
        Kind::AddRight => Form {
            title: format!("Add a right for {name}"),
            fields: fields_of_right(kind),
            button: Some("Add right"),
            ..form
        },
        Kind::CheckRight => Form {
            title: format!("Check a right of {name}"),
            fields: fields_of_right(kind),
            button: Some("Check"),
            ..form
        },
        Kind::RemoveRight => Form { title: format!("Remove a right of {name}"), ..form },
        _ => {
            let intro = html!("<p>This removes the passwords for SCRAM. The rights and quotas of this name stay.</p>");
            Form { title: format!("Remove the user {name}"), intro, ..form }
        }
    }
}

pub(super) fn add(input: &Input) -> Result<Change, CommandError> {
    let (name, password) = (input.get("name"), input.raw("password"));
    let name = name.strip_prefix("User:").unwrap_or(name);
    if name.is_empty() || password.is_empty() || password.contains(['\r', '\n']) {
        return wrong("a user needs a name, and a password of one line");
    }
    let (commands, status) = (vec![Words::new("user add", &[name])], format!("Set the password of the user {name}."));
    Ok(Change { commands, input: password.to_owned(), status, then: Some(address(name)), ..Change::default() })
}

pub(super) fn remove(visit: &Visit) -> Change {
    let name = visit.request.get("name");
    Change {
        commands: vec![Words::new("user remove", &[name])],
        rows: vec![[&*format!("the passwords of {name}"), "set", "removed"].map(str::to_owned)],
        status: format!("Removed the user {name}."),
        then: Some(LIST.to_owned()),
        ..Change::default()
    }
}

/// Adds a right, or checks it.
pub(super) fn right(kind: Kind, visit: &Visit, input: &Input) -> Result<Change, CommandError> {
    let (name, command) = (visit.request.get("name"), if kind == Kind::CheckRight { "acl check" } else { "acl add" });
    let ([right, topic, group, id], principal) =
        (["right", "topic", "group", "transactional"].map(|it| input.get(it)), principal(name));
    let (is_on_cluster, is_named) = (input.is_checked("cluster"), [topic, group, id] != [""; 3]);
    let words = match (right, topic, group, id) {
        ("produce" | "consume", "", ..) => return wrong(format!("{right} needs a topic")),
        // Otherwise a forgotten name would make an administrator.
        _ if is_on_cluster == is_named => {
            return wrong("name a topic, a group or a transactional id, or else tick Cluster");
        }
        ("produce", _, "", _) => Words::new(command, &[&principal, right, topic]).option("--transactional-id", id),
        ("consume", _, _, "") => Words::new(command, &[&principal, right, topic]).option("--group", group),
        ("produce" | "consume", ..) => return wrong("a group belongs to consume, and a transactional id to produce"),
        (_, "", "", "") => Words::new(command, &[&principal, right, "cluster"]),
        (_, _, "", "") => Words::new(command, &[&principal, right, "topic", topic]),
        (_, "", _, "") => Words::new(command, &[&principal, right, "group", group]),
        (_, "", "", _) => Words::new(command, &[&principal, right, "transactional-id", id]),
        _ => return wrong("an operation is on one thing; fill in only the topic, the group or the transactional id"),
    };
    let words = words.flag("--prefix", input.is_checked("prefix")).flag("--deny", input.is_checked("deny"));
    let status = format!("Added the {} for {name}.", if input.is_checked("deny") { "denial" } else { "right" });
    Ok(Change { commands: vec![words.option("--from", input.get("from"))], status, ..Change::default() })
}

pub(super) async fn revoke(visit: &Visit) -> Result<Change, CommandError> {
    let (name, id) = (visit.request.get("name"), visit.request.get("right"));
    let principal = principal(name);
    let acls = async { visit.state.admin().await?.acls(Some(&principal)).await }
        .await
        .map_err(|error| CommandError::of(&error))?;
    let Some(acl) = acls.iter().find(|acl| acl.principal == principal && id_of(acl) == id) else {
        return wrong(format!("the user {name} does not have this right any more"));
    };
    if acl.host != ANY && acl.host.parse().map(host).ok().as_ref() != Some(&acl.host) {
        return wrong("no client has a host in this spelling, so this right has no effect; `kafka-acls` removes it");
    }
    let [permission, operation, kind] = words(acl);
    let operands = [&*principal, &operation, &kind, &acl.resource_name];
    let words =
        Words::new("acl remove", &operands[..if kind == "cluster" { 3 } else { 4 }]).flag("--prefix", is_prefix(acl));
    let words =
        words.flag("--deny", permission == "deny").option("--from", if acl.host == ANY { "" } else { &acl.host });
    let (rows, status) =
        (vec![[sentence(acl), "there".into(), "removed".into()]], format!("Removed from {name}: {}.", sentence(acl)));
    Ok(Change { commands: vec![words], rows, status, ..Change::default() })
}

/// A limit as its option takes it, without rounding.
fn typed(of: QuotaType, limit: f64) -> String {
    let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)].map(|(unit, bits)| (unit, limit / f64::from(1 << bits)));
    let unit = units
        .into_iter()
        .find(|(_, count)| count.fract() == 0.0 && matches!(of, QuotaType::Produce | QuotaType::Fetch));
    unit.map_or_else(|| limit.to_string(), |(unit, count)| format!("{count}{unit}"))
}

pub(super) async fn quotas_form(visit: &Visit) -> Form {
    let name = visit.request.get("name");
    let own = async { own_quotas(&visit.state.admin().await?, name).await }.await;
    let intro = own.as_ref().err().map(|error| unknown(&format!("The quotas that it has cannot be read: {error}.")));
    let fields = QUOTAS.map(|(of, name, label, hint)| {
        let limit = own.iter().flatten().find(|(own, _)| *own == of).and_then(|(_, limit)| *limit);
        Field::new(name, label, Control::Text).with(limit.map(|limit| typed(of, limit)).unwrap_or_default()).hint(hint)
    });
    let (title, intro) = (format!("Change the quotas of {name}"), intro.unwrap_or_else(Html::default));
    Form { title, back: address(name), intro, fields: fields.into(), ..Form::default() }
}

pub(super) fn change_quotas(visit: &Visit, form: &Form, input: &Input) -> Result<Change, CommandError> {
    let name = visit.request.get("name");
    let command = |of| Words::new(of, &[]).option("--user", &principal(name));
    let (mut set, mut removed, mut rows) = (None, None, Vec::new());
    for (of, field, label, _) in QUOTAS.into_iter().filter(|(_, field, ..)| input.get(field) != form.current(field)) {
        let (option, new) = (quota::option(of), input.get(field));
        match new {
            "" => removed = Some(removed.unwrap_or_else(|| command("quota remove")).flag(option, true)),
            _ => set = Some(set.unwrap_or_else(|| command("quota set")).option(option, new)),
        }
        rows.push([label, form.current(field), new].map(|text| if text.is_empty() { "none" } else { text }.to_owned()));
    }
    if rows.is_empty() {
        return wrong("these are the quotas that it has, so there is nothing to change");
    }
    let commands = set.into_iter().chain(removed).collect();
    Ok(Change { commands, rows, status: format!("Changed the quotas of {name}."), ..Change::default() })
}
