//! Creates, changes and deletes a topic.

use client::admin::{ConfigResource, ResourceType};
use tools::{cluster::Total, human};

use super::{
    Change, Failure, Form, configs,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    commands::{CommandError, Words},
    html,
    html::{Html, link},
    site::Visit,
};

const LIST: &str = "/console/topics";

pub(super) fn address(name: &str) -> String {
    link("/console/topic", &[("name", name)])
}

/// A field that is empty, or has a number above 0.
fn number<'a>(input: &'a Input, name: &str) -> Result<&'a str, CommandError> {
    match input.get(name) {
        text if text.is_empty() || text.parse::<i32>().is_ok_and(|number| number > 0) => Ok(text),
        _ => wrong(format!("the number of {name} must be a whole number above 0")),
    }
}

pub(super) fn creation_form() -> Form {
    let usual = "Empty for the cluster's default.";
    let fields = vec![
        Field::new("name", "Name", Control::Text).required(),
        Field::new("partitions", "Partitions", Control::Number).hint(usual),
        Field::new("replicas", "Replicas", Control::Number).hint(usual),
        configs::field(String::new()),
    ];
    Form { title: "Create a topic".into(), back: LIST.into(), fields, button: Some("Create topic"), ..Form::default() }
}

pub(super) fn create(input: &Input) -> Result<Change, CommandError> {
    let name = input.get("name");
    // The command would take them for several names.
    if name.contains(',') {
        return wrong("the name of a topic has only letters, digits, '.', '_' and '-'");
    }
    let words = Words::new("topic create", &[name]).option("--partitions", number(input, "partitions")?);
    let words = words.option("--replication-factor", number(input, "replicas")?);
    let configs = configs::parse(input.raw("configs"))?.into_iter();
    let words = configs.fold(words, |words, (name, value)| words.option("--config", &format!("{name}={value}")));
    let (status, then) = (format!("Created the topic {name}."), Some(address(name)));
    Ok(Change { commands: vec![words], status, then, ..Change::default() })
}

pub(super) async fn change_form(visit: &Visit) -> Result<Form, Failure> {
    let name = visit.request.get("name");
    let partitions = visit.state.admin().await?.cluster().topic(name, false).await?.partitions.len();
    let hint = "The number can only grow. Records with the same key then go to other partitions than before.";
    let fields = vec![
        Field::new("partitions", "Partitions", Control::Number).with(partitions.to_string()).hint(hint),
        configs::field(configs::own(visit, ResourceType::Topic, name).await?)
            .hint("One in each line, such as retention.ms=7d. Remove a line to go back to the default."),
    ];
    let help = usual_configs(visit, name).await?;
    Ok(Form { title: format!("Change the topic {name}"), back: address(name), fields, help, ..Form::default() })
}

/// The configs that people change most often, as the topic has them now.
async fn usual_configs(visit: &Visit, name: &str) -> Result<Html, Failure> {
    let names = ["retention.ms", "retention.bytes", "cleanup.policy", "min.insync.replicas", "max.message.bytes"];
    let resource = ConfigResource { kind: ResourceType::Topic, name: name.to_owned() };
    let entries = visit.state.admin().await?.describe_configs(&resource, Some(&names), true).await?;
    let entries = names.iter().filter_map(|name| entries.iter().find(|entry| entry.name == *name));
    Ok(html!(
        "<h2>Usual configs</h2>{}<p><a href=\"{}\">All configs</a></p>",
        crate::console::configs::table_of(&entries.collect::<Vec<_>>()),
        link("/console/configs", &[("kind", "topic"), ("name", name)])
    ))
}

pub(super) fn change(visit: &Visit, form: &Form, input: &Input) -> Result<Change, CommandError> {
    let (name, old) = (visit.request.get("name"), form.current("partitions"));
    let new = Some(number(input, "partitions")?).filter(|new| *new != old).unwrap_or_default();
    let command = Words::new("topic alter", &[name]).option("--partitions", new);
    let mut change = configs::difference(command, form.current("configs"), input.raw("configs"))?;
    change.rows.splice(..0, (!new.is_empty()).then(|| ["partitions", old, new].map(str::to_owned)));
    if change.rows.is_empty() {
        return wrong("the topic is like this already, so there is nothing to change");
    }
    Ok(Change { status: format!("Changed the topic {name}."), ..change })
}

pub(super) async fn deletion_form(visit: &Visit) -> Result<Form, Failure> {
    let (name, cached, admin) = (visit.request.get("name"), visit.state.snapshot().await?, visit.state.admin().await?);
    let snapshot = &cached.report.snapshot;
    let (described, _) = tools::topic::describe_briefly(&admin, name, &snapshot.brokers).await?;
    let records = match Total::of(described.partitions.iter().map(|one| one.records())) {
        Some(Total { known, is_whole: true }) if described.may_have_gaps => {
            format!("up to {}", human::counted(known, "record"))
        }
        Some(Total { known, is_whole: true }) => human::counted(known, "record"),
        _ => "an unknown number of records".to_owned(),
    };
    let place = snapshot.topics.iter().position(|topic| topic.name == name);
    let readers = snapshot.groups.all.iter().filter(|one| snapshot.lag(one, |topic| Some(topic) == place).is_some());
    let at_least = if snapshot.may_lack_groups() || snapshot.is_restricted() { "at least " } else { "" };
    let intro = html!(
        "<p>It has {}, and is read by {}{}. <b>Deleting it cannot be undone.</b></p>",
        records,
        at_least,
        human::counted(readers.count() as i64, "group")
    );
    let field = Field::new("confirmed", "Name of the topic", Control::Text).required().hint("Type it to confirm.");
    let id = Field::new("id", "", Control::Hidden).with(admin.cluster().topic(name, false).await?.id.to_string());
    let (title, button) = (format!("Delete the topic {name}"), Some("Delete topic"));
    Ok(Form { title, back: address(name), intro, fields: vec![field, id], button, ..Form::default() })
}

pub(super) fn delete(visit: &Visit, form: &Form, input: &Input) -> Result<Change, CommandError> {
    let name = visit.request.get("name");
    if metadata::topic_name::is_internal(name)
        || ["_schemas", "__remote_log_metadata"].contains(&name)
        || name.contains(',')
    {
        return wrong(format!(
            "the cluster itself needs {name}; `milena topic delete` in a terminal says what would be lost"
        ));
    }
    if input.get("confirmed") != name {
        return wrong(format!("that is not the name {name}, so nothing was deleted"));
    }
    if !["", form.current("id")].contains(&input.get("id")) {
        return wrong(format!("someone has created {name} anew, so nothing was deleted; open this form again"));
    }
    let (status, then) = (format!("Deleted the topic {name}."), Some(LIST.to_owned()));
    Ok(Change { commands: vec![Words::new("topic delete", &[name])], status, then, ..Change::default() })
}
