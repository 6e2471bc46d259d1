//! Requests address topics by name, so a plan has to notice by itself that a topic was deleted and recreated.

use client::{Admin, cluster::Topic};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Uuid,
};

use crate::Error;

/// The IDs of a plan's topics. It omits those that are missing or hidden: the change itself reports that better.
#[derive(Debug, Default, Hash)]
pub struct TopicIds(SortedMap<String, Uuid>);

impl TopicIds {
    pub async fn read(admin: &Admin, names: impl IntoIterator<Item = &str>) -> Result<Self, Error> {
        let names = names.into_iter().collect::<SortedSet<_>>().into_iter().collect::<Vec<_>>();
        if names.is_empty() {
            return Ok(Self::default());
        }
        let topics = admin.repeating(async || admin.topics(Some(&names)).await).await?;
        Ok(Self::of(topics.iter()))
    }

    pub fn of<'a>(topics: impl Iterator<Item = &'a Topic>) -> Self {
        Self(topics.filter(|topic| !topic.id.is_zero()).map(|topic| (topic.name.clone(), topic.id)).collect())
    }

    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        let now = Self::read(admin, self.0.keys().map(String::as_str)).await?;
        match now.0.iter().find(|(name, id)| self.0.get(*name) != Some(id)) {
            Some((name, _)) => {
                Err(Error::stale_plan(format!("topic '{name}' was deleted and recreated since the plan was made")))
            }
            None => Ok(()),
        }
    }
}
