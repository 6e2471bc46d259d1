//! Deletes topics or groups. The brokers have the guards: they keep a group that has members, for example.

use client::{Admin, admin::AdminError};
use protocol::ErrorCode;
use serde_json::{Value, json};
use tools_common::{Activity, Batch, BatchError, Error, List, Operation, RequiredAcl, Resource, ToJson};

/// What to delete.
#[derive(Clone, Copy, Debug)]
pub enum DeletePlan<'a> {
    /// Topics with all their records. With `if_exists`, it is no error if one does not exist.
    Topics { names: &'a [&'a str], if_exists: bool },
    /// Groups with their offsets.
    Groups(&'a [&'a str]),
}

/// What has become of a topic or group.
#[derive(Debug)]
pub struct Deletion {
    /// The key of the name in JSON.
    key: &'static str,
    pub name: String,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Deleted,
    DidNotExist,
    Refused,
}

impl DeletePlan<'_> {
    pub async fn apply(self, admin: &Admin) -> Batch<Deletion> {
        let (mut answers, mut interrupted) = (Vec::new(), None);
        let (list, key, if_exists) = match self {
            Self::Topics { names, if_exists } => {
                match admin.delete_topics(names).await {
                    Ok(all) => answers = all,
                    Err(error) => {
                        let s = if names.len() == 1 { "" } else { "s" };
                        let error = Error::from(error).requires(RequiredAcl::topics(Operation::Delete, names));
                        interrupted = Some((format!("topic{s} '{}'", names.join("', '")), error));
                    }
                }
                ("topics", "name", if_exists)
            }
            Self::Groups(ids) => {
                for id in ids {
                    match admin.delete_group(id).await {
                        Ok(()) => answers.push(((*id).to_owned(), Ok(()))),
                        Err(AdminError::Refused(refusal)) => answers.push(((*id).to_owned(), Err(refusal))),
                        Err(error) => {
                            let error = Error::from(error).requires([RequiredAcl::group(Operation::Delete, id)]);
                            interrupted = Some((format!("group '{id}'"), error));
                            break;
                        }
                    }
                }
                ("groups", "group", false)
            }
        };
        let mut refused = Vec::new();
        let deletions = answers.into_iter().map(|(name, answer)| {
            let outcome = match answer {
                Ok(()) => Outcome::Deleted,
                Err(refusal) if if_exists && refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                    Outcome::DidNotExist
                }
                Err(refusal) => {
                    refused.push(self.refused(&name, refusal.into()));
                    Outcome::Refused
                }
            };
            Deletion { key, name, outcome }
        });
        let results: List<Deletion> = List::new(list, deletions.collect());
        let done = results.items.iter().filter(|one| one.outcome == Outcome::Deleted);
        let done = done.map(|one| one.name.as_str()).collect::<Vec<_>>();
        let interrupted = interrupted.map(|(open, error)| BatchError::interrupted("deleted", &done, &open, error));
        Batch { results, error: interrupted.or(BatchError::refused(refused)) }
    }

    fn refused(self, name: &str, error: Error) -> Error {
        let (resource, error) = match self {
            Self::Topics { .. } => (Resource::topic(name), error.during(Activity::DeleteTopic)),
            Self::Groups(_) => (Resource::group(name), error),
        };
        error.about(resource.clone()).requires([RequiredAcl::Operation(Operation::Delete, resource)])
    }
}

impl ToJson for Deletion {
    fn to_json(&self) -> Value {
        json!({ self.key: self.name, "deleted": self.outcome == Outcome::Deleted })
    }
}
