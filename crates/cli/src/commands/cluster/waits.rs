//! Says why moves stand still, if the cluster shows a cause.

use std::{fmt::Display, time::Duration};

use metadata::balance::{Partition, Role};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;
use tools::cluster::IF_RUNNING;

use super::{progress::STANDS_STILL, survey::Survey};
use crate::text;

/// Elections and changes of the ISR cause shorter waits, which end by themselves.
const NAMED_AFTER: Duration = Duration::from_secs(5);

/// How many names a sentence lists.
const NAMED_MAX: usize = 5;

/// Why a move stands still.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    why: String,
    /// The broker that has to return.
    down: Option<BrokerId>,
    /// Only copies are given up.
    is_copy: bool,
}

/// Since when each cause has lasted; `None` once it has been named.
#[derive(Default)]
pub(super) struct Waits(SortedMap<Cause, Option<Instant>>);

impl Waits {
    /// The lines about each new cause that holds up some of these partitions. Commands begin with `program`.
    /// `flawed` has the leaders that report damaged, missing or unusable files.
    pub(super) fn news(
        &mut self,
        survey: &Survey,
        moving: &[&TopicPartition],
        flawed: &SortedMap<TopicPartition, BrokerId>,
        limit: u64,
        program: &str,
    ) -> Vec<String> {
        let mut held_up = SortedMap::<Cause, Vec<&TopicPartition>>::new();
        for name in moving {
            let shown = survey.cluster.partitions.get(*name).and_then(|one| cause(survey, name, one, limit));
            let of_leader = |id: &BrokerId| Cause { why: of_flawed_leader(*id, program), down: None, is_copy: true };
            if let Some(cause) = shown.or_else(|| flawed.get(*name).map(of_leader)) {
                held_up.entry(cause).or_default().push(*name);
            }
        }
        self.0.retain(|cause, _| held_up.contains_key(cause));
        let mut news = Vec::new();
        for (cause, names) in held_up {
            let since = self.0.entry(cause.clone()).or_insert_with(|| Some(Instant::now()));
            if since.take_if(|since| since.elapsed() >= NAMED_AFTER).is_none() {
                continue;
            }
            let (moves, stand) = if names.len() == 1 { ("move", "stands") } else { ("moves", "stand") };
            news.push(format!("Warning: the {moves} of {} {stand} still: {}.", some_of(&names), cause.why));
            let stop = format!("`{program} cluster balance --stop`");
            news.push(match cause.down {
                Some(id) => format!("Start broker {id}, or cancel all moves with {stop} and run this command again."),
                None => format!("{stop} cancels all moves."),
            });
            news.extend(cause.down.map(|_| IF_RUNNING.to_owned()));
            news.push(match cause.is_copy {
                true => format!("The command gives up a copy that stands still for {}.", text::duration(STANDS_STILL)),
                false => "The command waits until you interrupt it.".to_owned(),
            });
        }
        news
    }
}

/// Why nothing can be copied from this leader.
pub(super) fn of_flawed_leader(id: BrokerId, program: &str) -> String {
    format!(
        "the leader, broker {id}, has damaged, missing or unusable files. `{program} cluster describe` says what helps"
    )
}

/// The first few names, and how many more there are.
pub(super) fn some_of(names: &[impl Display]) -> String {
    let first = names.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {} more", text::count(more as i64)),
    }
}

fn cause(survey: &Survey, name: &TopicPartition, partition: &Partition, limit: u64) -> Option<Cause> {
    let is_copy = !partition.arriving.is_empty();
    let because = |why: String| Cause { why, down: None, is_copy };
    if partition.leader.is_none() {
        return Some(because("there is no leader to copy from".to_owned()));
    }
    if let Some(id) = survey.unopened.get(name) {
        return Some(because(format!("broker {id} cannot open the log, and its server log says why")));
    }
    let down = |id: &BrokerId| {
        let is_down = survey.cluster.brokers.get(id).is_none_or(|broker| broker.role == Role::Down);
        is_down.then(|| match survey.closed.get(id).filter(|_| survey.up.contains(id)) {
            Some(state) => because(format!("broker {id} {state}")),
            // A broker that was killed is first the one and then the other, which is no news.
            None => Cause { why: format!("broker {id} is down or cannot be reached"), down: Some(*id), is_copy },
        })
    };
    if is_copy {
        let stopped = (limit == 0).then(|| because("the limit is 0, and --max sets another one".to_owned()));
        return partition.arriving.iter().find_map(|(id, _)| down(id)).or(stopped);
    }
    let behind = partition.replicas.iter().find(|id| !partition.in_sync.contains(id))?;
    let mut cause = down(behind).unwrap_or_else(|| because(format!("broker {behind} is not in sync")));
    cause.why += ", and the change only ends once all replicas that stay are in sync";
    Some(cause)
}
