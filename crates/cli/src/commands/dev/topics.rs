//! `milena dev --topic NAME:PARTITIONS:REPLICAS:CONFIG=VALUE`: topics that are there from the start.

use std::str::FromStr;

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{ConfigChange, ConfigOp, NewTopic},
};
use metadata::topic_name;
use protocol::sorted::SortedSet;
use tools::topic::{self, AlterPlan, CreatePlan, Outcome};
use tools_common::{Plan as _, Unattended};

use super::Dev;
use crate::{commands::config::Assignment, failure::Usage, text::counted};

const SYNTAX: &str = "expected NAME[:PARTITIONS[:REPLICAS]][:CONFIG=VALUE]…, such as orders:3 or \
     users:1:cleanup.policy=compact; repeat --topic for another topic";

/// The value of one `--topic`. Commas separate several topics, unless there are configs, whose values may be lists.
#[derive(Clone, Debug)]
pub(super) struct Topics(pub(super) Vec<NewTopic>);

impl FromStr for Topics {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let has_configs = text.contains('=');
        text.split(|c| c == ',' && !has_configs).map(parse).collect::<Result<_, _>>().map(Self)
    }
}

fn parse(text: &str) -> Result<NewTopic, String> {
    let mut fields = text.split(':').map(str::trim);
    let name = fields.next().unwrap_or_default();
    if name.contains(['=', ',']) {
        return Err(SYNTAX.to_owned());
    }
    topic_name::check(name).map_err(|error| error.to_string())?;
    if topic_name::has_state_of_brokers(name) {
        return Err(
            "this internal topic is created automatically; use --override to change its broker configs".to_owned()
        );
    }
    let mut topic = NewTopic { name: name.to_owned(), ..NewTopic::default() };
    for field in fields {
        let field = if field == "compact" { "cleanup.policy=compact" } else { field };
        if let Ok(assignment) = field.parse::<Assignment>() {
            let (name, value) = assignment.config();
            if name.contains(',') || value.contains('=') {
                return Err(SYNTAX.to_owned());
            }
            topic.configs.insert(name, value);
            continue;
        }
        let number = field.parse::<i32>().ok().filter(|_| topic.configs.is_empty()).ok_or(SYNTAX)?;
        match (topic.partitions, topic.replication_factor) {
            _ if number < 1 => return Err("a topic requires at least 1 partition and 1 replica".to_owned()),
            (None, _) => topic.partitions = Some(number),
            (_, None) => topic.replication_factor = Some(i16::try_from(number).map_err(|_| SYNTAX)?),
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    Ok(topic)
}

/// Refuses what is wrong whatever the cluster has.
pub(super) fn check(command: &Dev) -> Result<()> {
    let topics = command.topics();
    let mut names = SortedSet::new();
    for NewTopic { name, replication_factor, configs, .. } in &topics {
        if !names.insert(name) {
            bail!(Usage(format!("--topic {name} is specified twice")));
        }
        if let Some(replicas) = replication_factor.filter(|replicas| *replicas > i16::from(command.nodes)) {
            bail!(Usage(format!("--topic {name}: {replicas} replicas require --nodes {replicas}")));
        }
        let is_tiered = configs.get("remote.storage.enable").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if is_tiered && command.remote.is_none() {
            bail!(Usage(format!("--topic {name}: remote.storage.enable=true requires --remote")));
        }
    }
    Ok(())
}

/// Creates the topics. One that an earlier start has left gets the partitions and configs that it lacks.
pub(super) async fn ensure(admin: &Admin, topics: &[NewTopic]) -> Result<()> {
    let plan = CreatePlan { topics: topics.to_vec(), if_not_exists: true };
    let created = plan.apply(admin, &Unattended).await?.into_result()?;
    for (wanted, creation) in topics.iter().zip(&created.items) {
        if matches!(creation.outcome, Outcome::Existed { .. }) {
            adapt(admin, wanted).await?;
        }
    }
    Ok(())
}

async fn adapt(admin: &Admin, wanted: &NewTopic) -> Result<()> {
    let name = &wanted.name;
    let found = admin.cluster().topic(name, false).await?;
    let counts = || found.partitions.iter().map(|partition| partition.replicas.len());
    let partitions = i32::try_from(found.partitions.len())?;
    let replicas = topic::replication_factors(&found, counts().min().unwrap_or(0));
    let lacks_partitions = wanted.partitions.filter(|wanted| *wanted > partitions);
    let has_other_replicas =
        wanted.replication_factor.is_some_and(|wanted| counts().any(|count| usize::try_from(wanted) != Ok(count)));
    if has_other_replicas || wanted.partitions.is_some_and(|wanted| wanted < partitions) {
        bail!(
            "topic '{name}' exists with {} and replication factor {replicas}; use --topic {name}:{partitions}, or \
             choose another --data-dir",
            counted(i64::from(partitions), "partition")
        );
    }
    let set = |(name, value): (&String, &String)| ConfigChange {
        name: name.clone(),
        op: ConfigOp::Set,
        value: Some(value.clone()),
    };
    let changes = wanted.configs.iter().map(set).collect();
    AlterPlan::new(admin, name, lacks_partitions, changes).await?.apply(admin, &Unattended).await?;
    Ok(())
}
