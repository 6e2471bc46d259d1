//! The ACLs that a command needs. A broker names only the first right that is missing, and not always the useful one:
//! a producer without any ACL is "not authorized for the cluster".

use anyhow::Error;
use client::{
    ClusterOptions,
    escape::{for_shell, operands},
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::ErrorCode;
use tools::failure::{first, is_denied, refused_with};

use super::attempt::{Attempt, named};

/// The arguments of `acl add` behind the principal.
struct Right<'a> {
    words: Vec<&'a str>,
    option: Option<(&'static str, &'a str)>,
}

/// The commands that allow the user all that the command needs, if it was refused for a lack of rights.
pub(super) fn hint(error: &Error, attempt: &Attempt) -> Option<String> {
    if !is_denied(first(error.as_ref())) || attempt.command.is_empty() {
        return None;
    }
    Some(commands(attempt, needed(error, attempt)))
}

/// The commands that let the user see all of a cluster. One missing right hides that the next is missing, too.
pub(crate) fn to_see_all(options: &ClusterOptions) -> String {
    let rights: [&[&str]; 6] = [
        &["describe", "cluster"],
        &["describe-configs", "cluster"],
        &["describe", "topic", "*"],
        &["describe-configs", "topic", "*"],
        &["describe", "group", "*"],
        &["describe", "transactional-id", "*"],
    ];
    // Only hints about a login need to know where it came from.
    let attempt = Attempt::of(options, &tools::failure::Origin::default());
    commands(&attempt, rights.map(|words| Right { words: words.to_vec(), option: None }).into())
}

fn commands(attempt: &Attempt, rights: Vec<Right<'_>>) -> String {
    let principal = format!("User:{}", attempt.user.as_deref().unwrap_or("NAME"));
    let program = format!("milena -b {} --command-config ADMIN_FILE", for_shell(&attempt.servers));
    let mut lines = vec!["An administrator, whose login is in ADMIN_FILE, can allow it:".to_owned()];
    for Right { words, option } in rights {
        let operands = operands(&[&[principal.as_str()], &words[..]].concat());
        let arguments = match option {
            None => operands,
            // Behind `--` there are no options.
            Some((name, value)) if value.starts_with('-') || operands.starts_with('-') => {
                format!("{name}={} {operands}", for_shell(value))
            }
            Some((name, value)) => format!("{operands} {name} {}", for_shell(value)),
        };
        lines.push(format!("  `{program} acl add {arguments}`"));
    }
    if attempt.has_patterns() {
        lines.push("An ACL takes no pattern. With --prefix, it covers all names that begin alike.".to_owned());
    }
    if attempt.user.is_none() {
        lines.push("NAME comes from the certificate of this client. Without one, it is ANONYMOUS.".to_owned());
    }
    lines.push("If the user has these rights already, the cause is an ACL that denies, even for one name:".to_owned());
    lines.push(format!("  `{program} acl list`"));
    lines.join("\n")
}

fn needed<'a>(error: &Error, attempt: &'a Attempt) -> Vec<Right<'a>> {
    let right = |words: &[&'a str]| Right { words: words.to_vec(), option: None };
    // A command without names works on all.
    let on = |operation: &'a str, kind: &'a str, names: &[&'a str]| {
        let names = if names.is_empty() { &["*"] } else { names };
        names.iter().map(|name| right(&[operation, kind, *name])).collect::<Vec<_>>()
    };
    let cluster = |operation: &'a str| vec![right(&[operation, "cluster"])];
    let (topics, groups, ids) = (attempt.topics(), attempt.groups(), attempt.values(&["id", "ids"]));
    let client = |role: &'a str, option: &'static str, value: Option<&'a str>| {
        let topics = if topics.is_empty() { &["TOPIC"] } else { &topics[..] };
        let option = value.map(|value| (option, value));
        topics.iter().map(|topic| Right { words: vec![role, *topic], option }).collect::<Vec<_>>()
    };
    let on_configs = |operation: &'a str| match attempt.value("kind") {
        Some("topic") => on(operation, "topic", &topics),
        Some("group") => on(operation, "group", &groups),
        _ => cluster(operation),
    };
    let sight = || vec![on("read", "topic", &topics), on("describe", "transactional-id", &[])];
    let parts = match attempt.command.as_str() {
        "produce" => vec![client("produce", "--transactional-id", attempt.value("transactional_id"))],
        "group reset-offsets" if let Some(source) = attempt.value("to_group") => {
            vec![client("consume", "--group", attempt.value("group")), on("describe", "group", &[source])]
        }
        "consume" | "group reset-offsets" => vec![client("consume", "--group", attempt.value("group"))],
        // The others of a batch have been done.
        "topic create" => vec![on("create", "topic", &named(attempt.topics(), error.as_ref()))],
        "topic delete" => vec![on("delete", "topic", &named(attempt.topics(), error.as_ref()))],
        "topic trim" => vec![on("delete", "topic", &topics), on("describe-configs", "topic", &topics)],
        "group delete" => vec![on("delete", "group", &named(attempt.groups(), error.as_ref()))],
        "group delete-offsets" => vec![on("delete", "group", &groups), on("read", "topic", &topics)],
        "topic describe" => vec![on("describe", "topic", &topics), on("describe-configs", "topic", &topics)],
        "topic alter" => [(&["partitions"][..], "alter"), (&["set", "unset"], "alter-configs")]
            .into_iter()
            .filter(|(fields, _)| !attempt.values(fields).is_empty())
            .map(|(_, operation)| on(operation, "topic", &topics))
            .collect(),
        "topic elect" => vec![cluster("alter"), on("describe", "topic", &topics)],
        "config describe" => vec![on_configs("describe-configs")],
        "config alter" => vec![on_configs("alter-configs")],
        "transaction describe" => vec![on("describe", "transactional-id", &ids)],
        "transaction terminate" => vec![on("write", "transactional-id", &ids)],
        "transaction open" | "transaction find-hanging" => sight(),
        "transaction commit" | "transaction abort" => {
            sight().into_iter().chain([on("read", "topic", &[TRANSACTION_STATE]), cluster("alter")]).collect()
        }
        "acl add" | "acl remove" | "user add" | "user remove" | "controller add" | "controller remove"
        | "feature upgrade" | "feature downgrade" | "feature disable" => vec![cluster("alter")],
        "cluster remove" => vec![cluster("alter"), on("describe", "topic", &[])],
        "cluster can-stop" => vec![
            cluster("describe"),
            cluster("describe-configs"),
            on("describe", "topic", &[]),
            on("describe-configs", "topic", &[]),
        ],
        "cluster connections" | "quota list" | "quota check" => vec![cluster("describe-configs")],
        "quota set" => vec![cluster("alter-configs")],
        "quota remove" => vec![cluster("describe-configs"), cluster("alter-configs")],
        "cluster balance" | "cluster drain" | "topic replicas" => vec![
            cluster("alter"),
            cluster("alter-configs"),
            on("describe", "topic", &[]),
            on("alter-configs", "topic", &[]),
        ],
        _ => vec![match refused_with(first(error.as_ref())) {
            Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => on("describe", "topic", &topics),
            Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => on("describe", "group", &groups),
            Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) => on("describe", "transactional-id", &ids),
            _ => cluster("describe"),
        }],
    };
    parts.into_iter().flatten().collect()
}
