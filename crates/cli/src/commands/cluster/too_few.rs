//! Explains a drain that would leave too few brokers.

use std::fmt;

use anyhow::Result;
use metadata::balance::{
    Plan, Role,
    drain::{Refusal, drain},
};
use protocol::{sorted::SortedSet, types::BrokerId};

use super::{survey::Survey, waits::some_of};
use crate::text;

/// Too few brokers would remain while some are down. No topic should give up replicas for that.
#[derive(Debug)]
pub(super) struct BrokersDown {
    refusal: Refusal,
    down: Vec<BrokerId>,
    /// How many brokers are still missing once these run.
    missing: usize,
}

impl fmt::Display for BrokersDown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (s, is) = if self.down.len() == 1 { ("", "is") } else { ("s", "are") };
        write!(f, "{}; start broker{s} {}, which {is} down or frozen", self.refusal, text::list(&self.down))?;
        match self.missing {
            0 => Ok(()),
            missing => write!(f, ", and {}", text::counted(missing as i64, "new broker")),
        }
    }
}

impl std::error::Error for BrokersDown {}

/// Plans a drain. If too few brokers would remain, the error names the topics, and the brokers that are down.
pub(super) fn plan(survey: &Survey) -> Result<Plan> {
    let cluster = &survey.cluster;
    let (refusal, replicas, left) = match drain(cluster) {
        Err(refusal @ Refusal::TooFewBrokers { replicas, left, .. }) => (refusal, replicas, left),
        plan => return Ok(plan?),
    };
    let with = |role| cluster.brokers.iter().filter(move |(_, broker)| broker.role == role).map(|(id, _)| id);
    let large = cluster.partitions.iter().filter(|(_, one)| {
        let free = with(Role::Open).filter(|id| !one.replicas.contains(id)).count();
        !one.stays && free < with(Role::Drained).filter(|id| one.replicas.contains(id)).count()
    });
    let topics = large.map(|(name, _)| name.topic.as_str()).collect::<SortedSet<_>>();
    let topics = some_of(&topics.iter().collect::<Vec<_>>());
    let down = survey.down().difference(&survey.up).copied().collect::<Vec<_>>();
    let error = match down.len() {
        0 => anyhow::Error::from(refusal),
        count => BrokersDown { refusal, down, missing: replicas.saturating_sub(left + count) }.into(),
    };
    Err(error.context(format!("cannot move {topics}")))
}
