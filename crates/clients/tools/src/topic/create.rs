//! Creates topics.

use std::convert::Infallible;

use client::{
    Admin,
    admin::{AdminError, CreatedTopic, NewTopic},
};
use protocol::ErrorCode;
use serde_json::{Value, json};
use tools_common::{
    Activity, Batch, BatchError, Change, Error, List, Operation, Plan, Progress, RequiredAcl, Resource, ToJson,
    Value as PlanValue, human,
};

use super::differences::{self, Difference};
use crate::{config::min_racks, tiered_storage};

/// The topics to create. The controller has the guards, and a dry run asks it.
#[derive(Debug)]
pub struct CreatePlan {
    pub topics: Vec<NewTopic>,
    /// Whether it is no error if a topic exists.
    pub if_not_exists: bool,
}

/// What has become of a new topic.
#[derive(Debug)]
pub struct Creation {
    pub name: String,
    pub outcome: Outcome,
}

#[derive(Debug)]
pub enum Outcome {
    /// It was created, or could be. `note` is what its configs mean that a user may not expect.
    Accepted {
        topic: CreatedTopic,
        dry_run: bool,
        note: Option<&'static str>,
    },
    /// `differences` is `None` if the topic could not be described.
    Existed {
        differences: Option<Vec<Difference>>,
    },
    Refused,
}

impl Plan for CreatePlan {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = Batch<Creation>;

    fn changes(&self) -> Vec<Change> {
        self.topics.iter().map(|new| Change::new(&new.name, PlanValue::None, PlanValue::State("created"))).collect()
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Batch<Creation>, Error> {
        Ok(self.send(admin, false).await)
    }
}

impl CreatePlan {
    /// Lets the controller validate the topics without creating them.
    pub async fn dry_run(self, admin: &Admin) -> Batch<Creation> {
        self.send(admin, true).await
    }

    async fn send(self, admin: &Admin, dry_run: bool) -> Batch<Creation> {
        let (mut results, mut refused) = (List::new("topics", Vec::new()), Vec::new());
        for new in self.topics {
            let failed = |error: AdminError| {
                let activity = Activity::CreateTopic { replication_factor: new.replication_factor.map(i64::from) };
                Error::from(error).during(activity).requires([RequiredAcl::topic(Operation::Create, &new.name)])
            };
            let outcome = match create(admin, &new, dry_run).await {
                Ok(mut topic) => {
                    // Old brokers do not repeat the numbers.
                    topic.partitions = topic.partitions.or(new.partitions);
                    topic.replication_factor = topic.replication_factor.or(new.replication_factor);
                    Outcome::Accepted { note: tiered_storage::note(&topic.configs), topic, dry_run }
                }
                Err(AdminError::Refused(refusal))
                    if self.if_not_exists && refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS =>
                {
                    // Creating a topic does not require the permission to describe it.
                    Outcome::Existed { differences: Box::pin(differences::find(admin, &new)).await.ok() }
                }
                Err(error @ AdminError::Refused(_)) => {
                    refused.push(failed(error).about(Resource::topic(&new.name)));
                    Outcome::Refused
                }
                Err(error) => {
                    let is_created = |one: &&Creation| matches!(one.outcome, Outcome::Accepted { .. });
                    let done = results.items.iter().filter(is_created).map(|one| one.name.as_str());
                    let error = match dry_run {
                        true => BatchError::Interrupted(failed(error).about(Resource::topic(&new.name))),
                        false => {
                            let open = format!("topic '{}'", new.name);
                            BatchError::interrupted("created", &done.collect::<Vec<_>>(), &open, failed(error))
                        }
                    };
                    return Batch { results, error: Some(error) };
                }
            };
            results.items.push(Creation { name: new.name, outcome });
        }
        Batch { results, error: BatchError::refused(refused) }
    }
}

async fn create(admin: &Admin, new: &NewTopic, dry_run: bool) -> Result<CreatedTopic, AdminError> {
    let configs = new.configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    Box::pin(min_racks::check_support(admin, configs)).await?;
    admin.create_topic(new, dry_run).await
}

/// What was created, as lines of text.
#[must_use]
pub fn creation_summary(creations: &[Creation]) -> Vec<String> {
    let (mut lines, mut first_note) = (Vec::new(), None);
    for Creation { name, outcome } in creations {
        match outcome {
            Outcome::Accepted { topic, dry_run, note } => {
                let mut what = Vec::new();
                what.extend(topic.partitions.map(|n| human::counted(i64::from(n), "partition")));
                what.extend(topic.replication_factor.map(|n| format!("replication factor {n}")));
                let verb = if *dry_run { "Would create" } else { "Created" };
                let colon = if what.is_empty() { "" } else { ": " };
                lines.push(format!("{verb} {name}{colon}{}", what.join(", ")));
                first_note = first_note.or(*note);
            }
            Outcome::Existed { differences } => lines.push(match differences.as_deref() {
                Some([]) => format!("{name} already exists"),
                Some(differences) => {
                    let differences: Vec<_> = differences.iter().map(Difference::to_string).collect();
                    format!("{name} already exists, and was not changed: {}", differences.join("; "))
                }
                None => format!("{name} already exists, but could not be described to compare its settings"),
            }),
            Outcome::Refused => {}
        }
    }
    lines.extend(first_note.map(str::to_owned));
    lines
}

impl ToJson for Creation {
    fn to_json(&self) -> Value {
        if let Outcome::Existed { differences } = &self.outcome {
            let differences = differences.as_ref().map(|all| all.iter().map(Difference::to_json).collect::<Vec<_>>());
            return json!({ "name": self.name, "created": false, "differences": differences });
        }
        let Outcome::Accepted { topic, dry_run, .. } = &self.outcome else {
            return json!({ "name": self.name, "created": false });
        };
        json!({
            "name": self.name,
            "created": !dry_run,
            "id": Some(topic.id).filter(|id| !id.is_zero()).map(|id| id.to_string()),
            "partitions": topic.partitions,
            "replication_factor": topic.replication_factor,
        })
    }
}
