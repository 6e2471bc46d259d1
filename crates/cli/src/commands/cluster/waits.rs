//! Says why moves stand still, if the cluster shows a cause.

use std::time::Duration;

use metadata::balance::{Partition, Role};
use protocol::{sorted::SortedMap, types::TopicPartition};
use tokio::time::Instant;

use super::survey::Survey;
use crate::text;

/// Elections and changes of the ISR cause shorter waits, which end by themselves.
const NAMED_AFTER: Duration = Duration::from_secs(5);

/// Since when each cause has lasted; `None` once it has been named.
#[derive(Default)]
pub(super) struct Waits(SortedMap<String, Option<Instant>>);

impl Waits {
    /// A sentence for each new cause that holds up some of these partitions.
    pub(super) fn news(&mut self, survey: &Survey, moving: &[&TopicPartition], limit: u64) -> Vec<String> {
        let mut held_up = SortedMap::<String, Vec<&TopicPartition>>::new();
        for name in moving {
            if let Some(why) = survey.cluster.partitions.get(*name).and_then(|one| cause(survey, one, limit)) {
                held_up.entry(why).or_default().push(*name);
            }
        }
        self.0.retain(|why, _| held_up.contains_key(why));
        let mut news = Vec::new();
        for (why, names) in held_up {
            let since = self.0.entry(why.clone()).or_insert_with(|| Some(Instant::now()));
            if since.take_if(|since| since.elapsed() >= NAMED_AFTER).is_some() {
                news.push(match names.len() - 1 {
                    0 => format!("the move of {} stands still: {why}", names[0]),
                    more => {
                        format!("the moves of {} and {} more stand still: {why}", names[0], text::count(more as i64))
                    }
                });
            }
        }
        news
    }
}

fn cause(survey: &Survey, partition: &Partition, limit: u64) -> Option<String> {
    if partition.leader.is_none() {
        return Some("there is no leader to copy from".to_owned());
    }
    let down = |id| {
        let is_down = survey.cluster.brokers.get(id).is_none_or(|broker| broker.role == Role::Down);
        is_down.then(|| format!("broker {id} {}", survey.closed.get(id).unwrap_or(&"is down")))
    };
    if !partition.arriving.is_empty() {
        let stopped = (limit == 0).then(|| "the limit is 0, and --max sets another one".to_owned());
        return partition.arriving.iter().find_map(|(id, _)| down(id)).or(stopped);
    }
    let behind = partition.replicas.iter().find(|id| !partition.in_sync.contains(id))?;
    let state = down(behind).unwrap_or_else(|| format!("broker {behind} is not in sync"));
    Some(format!("{state}, and the number of replicas only falls once all that stay are in sync"))
}
