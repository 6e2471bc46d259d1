//! Creates, changes and deletes a topic, and discards its lost offsets.

use client::{
    admin::{ConfigResource, NewTopic, ResourceType},
    cluster::Topic,
};
use health::Total;
use tools::topic::{AlterPlan, CreatePlan, DeleteTopicsPlan, creation_summary, discard_lost::DiscardPlan};
use tools_common::{Plan as _, Unattended, config_units, human};

use super::{
    CommandLine, Done, Failure, Form, FormError, Preview, Proposal, configs, connect,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    html,
    html::{Html, link},
    site::Visit,
};

const LIST: &str = "/console/topics";

pub(super) fn address(name: &str) -> String {
    link("/console/topic", &[("name", name)])
}

/// A field that is empty, or has a number above 0.
fn number<T: TryFrom<i32>>(input: &Input, name: &str) -> Result<Option<T>, FormError> {
    let text = input.get(name);
    match text.parse::<i32>().ok().filter(|number| *number > 0).and_then(|number| T::try_from(number).ok()) {
        None if !text.is_empty() => wrong(format!("the number of {name} must be a positive integer")),
        number => Ok(number),
    }
}

/// The topic that a form is about. The metadata that pages have cached may describe its predecessor.
pub(super) async fn target(visit: &Visit) -> Result<Topic, Failure> {
    Ok(tools::topic::select_one(&visit.state.admin().await?, visit.request.get("name"), &[]).await?)
}

/// Ties a form to one topic, since a name can be reused.
pub(super) fn id_field(topic: &Topic) -> Field {
    Field::new("id", "", Control::Hidden).with(topic.id.to_string())
}

/// Checks the [`id_field`], unless a script has left it out. `verb` is what would have been done, such as `deleted`.
pub(super) fn check_id(visit: &Visit, form: &Form, input: &Input, verb: &str) -> Result<(), FormError> {
    if ["", form.current("id")].contains(&input.get("id")) {
        return Ok(());
    }
    let name = visit.request.get("name");
    wrong(format!("topic {name} was deleted and recreated, so nothing was {verb}; reload the form"))
}

pub(super) fn creation_form() -> Form {
    let usual = "Leave empty to use the cluster default.";
    let fields = vec![
        Field::new("name", "Name", Control::Text).required(),
        Field::new("partitions", "Partitions", Control::Number).hint(usual),
        Field::new("replicas", "Replication factor", Control::Number).hint(usual),
        configs::field(String::new()),
    ];
    Form { title: "Create a topic".into(), back: LIST.into(), fields, button: Some("Create topic"), ..Form::default() }
}

pub(super) async fn create(visit: &Visit, input: &Input) -> Result<Proposal<'static>, FormError> {
    let (name, configs) = (input.get("name"), configs::parse(input.raw("configs"))?.into_iter());
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: number(input, "partitions")?,
        replication_factor: number(input, "replicas")?,
        configs: configs.map(|(name, value)| (name.to_owned(), config_units::converted(name, value))).collect(),
        ..NewTopic::default()
    };
    let (plan, admin) = (CreatePlan { topics: vec![topic], if_not_exists: false }, connect(visit).await?);
    let done = Done::new(format!("Created topic {name}.")).then(address(name));
    Ok(Proposal::custom(Preview::of(&plan), async move {
        let created = plan.apply(&admin, &Unattended).await?.into_result()?;
        Ok(done.details(creation_summary(&created.items)))
    }))
}

pub(super) async fn change_form(visit: &Visit) -> Result<Form, Failure> {
    let name = visit.request.get("name");
    let topic = target(visit).await?;
    let hint = "Can only be increased. Adding partitions changes which partition a key maps to.";
    let fields = vec![
        Field::new("partitions", "Partitions", Control::Number)
            .with(topic.partitions.len().to_string())
            .hint(hint)
            .tracked(),
        configs::field(configs::own(visit, ResourceType::Topic, name).await?)
            .hint("One per line, such as retention.ms=7d. Remove a line to restore the default.")
            .tracked(),
        id_field(&topic),
    ];
    let help = usual_configs(visit, name).await?;
    Ok(Form { title: format!("Edit topic {name}"), back: address(name), fields, help, ..Form::default() })
}

/// The configs that people change most often, as the topic has them now.
async fn usual_configs(visit: &Visit, name: &str) -> Result<Html, Failure> {
    let names = ["retention.ms", "retention.bytes", "cleanup.policy", "min.insync.replicas", "max.message.bytes"];
    let resource = ConfigResource { kind: ResourceType::Topic, name: name.to_owned() };
    let entries = visit.state.admin().await?.describe_configs(&resource, Some(&names), true).await?;
    let entries = names.iter().filter_map(|name| entries.iter().find(|entry| entry.name == *name));
    Ok(html!(
        "<h2>Common configs</h2>{}<p><a href=\"{}\">All configs</a></p>",
        crate::console::configs::table_of(&entries.collect::<Vec<_>>()),
        link("/console/configs", &[("kind", "topic"), ("name", name)])
    ))
}

pub(super) async fn change(visit: &Visit, form: &Form, input: &Input) -> Result<Proposal<'static>, FormError> {
    check_id(visit, form, input, "changed")?;
    let (name, current) = (visit.request.get("name"), form.current("partitions").parse::<i32>().ok());
    let partitions = number(input, "partitions")?.filter(|count| Some(*count) != current);
    let changes = configs::difference(form.current("configs"), input.raw("configs"))?;
    if partitions.is_none() && changes.is_empty() {
        return wrong("the topic already has these settings, so there is nothing to change");
    }
    let count = partitions.map(|count| count.to_string()).unwrap_or_default();
    let command = CommandLine::new("topic alter", &[name]).option("--partitions", &count);
    let (command, admin) = (configs::with_options(command, &changes), connect(visit).await?);
    let mut plan = AlterPlan::new(&admin, name, partitions, changes).await?;
    let details = plan.dry_run(&admin).await?.summary();
    plan.record_baseline(&admin).await;
    let done = Done::new(format!("Updated topic {name}."));
    Ok(Proposal::new(admin, plan, |altered| done.details(altered.summary())).command(command).details(details))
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
        "<p>This topic has {} and is consumed by {}{}. <b>Deleting it cannot be undone.</b></p>",
        records,
        at_least,
        human::counted(readers.count() as i64, "group")
    );
    let field = Field::new("confirmed", "Topic name", Control::Text).required().hint("Type the name to confirm.");
    let id = id_field(&target(visit).await?);
    let (title, button) = (format!("Delete topic {name}"), Some("Delete topic"));
    Ok(Form { title, back: address(name), intro, fields: vec![field, id], button, ..Form::default() })
}

pub(super) async fn delete(visit: &Visit, form: &Form, input: &Input) -> Result<Proposal<'static>, FormError> {
    let name = visit.request.get("name");
    let plan = DeleteTopicsPlan::new(vec![name.to_owned()], false);
    // This form has no second step in which to accept a warning.
    if !plan.warnings().is_empty() {
        return wrong(format!("the cluster depends on {name}; run `milena topic delete` to see what would be lost"));
    }
    if input.get("confirmed") != name {
        return wrong(format!("the name does not match {name}, so nothing was deleted"));
    }
    check_id(visit, form, input, "deleted")?;
    let (admin, done) = (connect(visit).await?, Done::new(format!("Deleted topic {name}.")).then(LIST));
    Ok(Proposal::custom(Preview::of(&plan), async move {
        plan.apply(&admin, &Unattended).await?.into_result()?;
        Ok(done)
    }))
}

pub(super) fn discard_form(visit: &Visit) -> Form {
    let name = visit.request.get("name");
    let intro = html!(
        "<p>Consumers get an error at offsets that have no intact copy left. Once these are discarded, consumers skip \
         them. All other records are kept. <b>This cannot be undone.</b></p>"
    );
    let fields = vec![
        Field::new("partition", "Partition", Control::Number).hint("Leave empty for all partitions."),
        Field::new("force", "Force", Control::Check).hint("Discard even if that may commit aborted transactions."),
    ];
    Form { title: format!("Discard lost offsets in {name}"), back: address(name), intro, fields, ..Form::default() }
}

pub(super) async fn discard_lost(visit: &Visit, input: &Input) -> Result<Proposal<'static>, FormError> {
    let (name, partition) = (visit.request.get("name"), input.get("partition"));
    let partitions = match partition.parse() {
        Ok(index) => vec![index],
        Err(_) if partition.is_empty() => Vec::new(),
        Err(_) => return wrong("the partition must be an integer"),
    };
    let admin = connect(visit).await?;
    let is_forced = input.is_checked("force");
    let mut plan = DiscardPlan::new(&admin, name, &partitions, is_forced).await?;
    if plan.losses.is_empty() {
        return wrong(format!("no broker reports lost offsets in {name}"));
    }
    let (preview, done) = (Preview::of(&&mut plan), Done::new(format!("Discarded the lost offsets in {name}.")));
    let proposal = Proposal::custom(preview, async move {
        Box::pin(plan.apply(&admin, &Unattended)).await?;
        Ok(done)
    });
    let command = CommandLine::new("topic discard-lost", &[name]).option("--partition", partition);
    Ok(proposal.command(command.flag("--force", is_forced)))
}
