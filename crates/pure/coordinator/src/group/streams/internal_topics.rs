//! The topics of an application: whether all exist, how many partitions the missing ones need, and how many tasks there
//! are.
//!
//! | topic | partitions |
//! |---|---|
//! | source | it has to exist |
//! | repartition | as the application says; else as many as the largest topic from which it is filled |
//! | repartition, in a join | as many as the topics that it is joined with |
//! | changelog | as many as its subtopology has tasks |
//!
//! Source: Kafka `InternalTopicManager`, `RepartitionTopics`, `CopartitionedTopicsEnforcer`, `ChangelogTopics`.

use std::{fmt, sync::Arc};

use super::error::StreamsError;
use crate::group::{
    ClusterMetadata,
    state::streams::{Subtopology, Topology},
};
use protocol::{
    internal_topic::InternalTopic,
    sorted::{SortedMap, SortedSet},
};

/// The most names in a message.
const NAMES_MAX: usize = 3;

/// A topology, compared with the topics that exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Configured {
    /// How many tasks each subtopology has; `None` while that is unknown.
    pub tasks: Option<SortedMap<Arc<str>, i32>>,
    /// The partitions of the application's own topics.
    pub partitions: SortedMap<Arc<str>, i32>,
    /// Why the application cannot run yet.
    pub problem: Option<Problem>,
    /// The topics that have to be created.
    pub missing: Vec<InternalTopic>,
}

/// Why an application cannot run yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) enum Problem {
    /// Source topics do not exist.
    MissingSources(String),
    /// Topics have the wrong number of partitions.
    Partitions(String),
    /// Topics of the application do not exist yet.
    MissingInternal(String),
}

impl Problem {
    /// The number of the status in the response.
    pub(super) const fn code(&self) -> i8 {
        match self {
            Self::MissingSources(_) => 1,
            Self::Partitions(_) => 2,
            Self::MissingInternal(_) => 3,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MissingSources(names) => write!(f, "Source topics {names} are missing."),
            Self::MissingInternal(names) => write!(f, "Internal topics are missing: {names}"),
            Self::Partitions(reason) => f.write_str(reason),
        }
    }
}

/// Why the numbers of partitions cannot be decided.
enum Stop {
    Problem(Problem),
    Invalid(StreamsError),
}

impl From<Problem> for Stop {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

fn invalid(reason: impl Into<String>) -> Stop {
    Stop::Invalid(StreamsError::Topology(reason.into()))
}

/// Compares a topology with the topics. Fails if it cannot work with any topics.
pub(super) fn configure(topology: &Topology, topics: &dyn ClusterMetadata) -> Result<Configured, StreamsError> {
    let mut decision = Decision { topology, topics, decided: SortedMap::new() };
    match decision.configure() {
        Ok(configured) => Ok(configured),
        Err(Stop::Problem(problem)) => {
            Ok(Configured { tasks: None, partitions: SortedMap::new(), problem: Some(problem), missing: Vec::new() })
        }
        Err(Stop::Invalid(error)) => Err(error),
    }
}

struct Decision<'a> {
    topology: &'a Topology,
    topics: &'a dyn ClusterMetadata,
    /// The partitions of the application's own topics, as far as they are decided.
    decided: SortedMap<&'a str, i32>,
}

impl<'a> Decision<'a> {
    fn configure(&mut self) -> Result<Configured, Stop> {
        let topology = self.topology;
        let subtopologies = &topology.subtopologies;
        let sources: SortedSet<&Arc<str>> = subtopologies.values().flat_map(|of| &of.sources).collect();
        let missing: Vec<_> = sources.into_iter().filter(|topic| self.topics.topic_id(topic).is_none()).collect();
        if !missing.is_empty() {
            return Err(Problem::MissingSources(some_of(&missing)).into());
        }
        self.decide_repartition_topics()?;
        for of in subtopologies.values() {
            self.copartition(of)?;
        }
        let mut tasks = SortedMap::new();
        for (id, of) in subtopologies {
            let counts = of.read().map(|topic| self.partitions(topic)).collect::<Option<Vec<i32>>>();
            let most = counts.and_then(|counts| counts.into_iter().max());
            let most = most.ok_or_else(|| invalid(format!("No source topics found for subtopology {id}")))?;
            tasks.insert(Arc::clone(id), most);
            self.decided.extend(of.changelogs.iter().map(|topic| (&*topic.name, most)));
        }
        self.compare(tasks)
    }

    /// The partitions that a topic has, or will have.
    fn partitions(&self, topic: &str) -> Option<i32> {
        let existing = self.topics.topic_id(topic).map(|id| self.topics.partition_count(id));
        existing.or_else(|| self.decided.get(topic).copied())
    }

    /// Decides the partitions of repartition topics, beginning with those that source topics fill. Looks at each
    /// subtopology once.
    fn decide_repartition_topics(&mut self) -> Result<(), Stop> {
        let topology = self.topology;
        let subtopologies = &topology.subtopologies;
        let own = || subtopologies.values().flat_map(|of| &of.repartition_sources);
        if own().chain(subtopologies.values().flat_map(|of| &of.changelogs)).any(|topic| topic.partitions < 0) {
            return Err(invalid("an internal topic has a negative partition count"));
        }
        let fixed = own().filter(|topic| topic.partitions != 0);
        self.decided.extend(fixed.map(|topic| (&*topic.name, topic.partitions)));
        let mut known: Vec<&Arc<str>> =
            subtopologies.iter().filter(|(_, of)| self.largest(of).is_some()).map(|(id, _)| id).collect();
        let mut seen: SortedSet<&Arc<str>> = known.iter().copied().collect();
        let mut next = 0;
        while let Some(id) = known.get(next) {
            next += 1;
            let of = &subtopologies[*id];
            let Some(partitions) = self.largest(of) else { continue };
            for sink in &of.repartition_sinks {
                self.decided.entry(sink).or_insert(partitions);
                known.extend(self.topology.readers.get(sink).filter(|reader| seen.insert(*reader)));
            }
        }
        if subtopologies.values().flat_map(|of| &of.repartition_sinks).any(|topic| !self.decided.contains_key(&**topic))
        {
            return Err(invalid("the partition counts of repartition topics have a circular dependency"));
        }
        if own().any(|topic| !self.decided.contains_key(&*topic.name)) {
            return Err(invalid("a repartition topic is read but never written"));
        }
        Ok(())
    }

    /// The largest known number of partitions among the topics that a subtopology reads.
    fn largest(&self, of: &Subtopology) -> Option<i32> {
        let own = of.repartition_sources.iter().filter_map(|topic| self.decided.get(&*topic.name).copied());
        own.chain(of.sources.iter().filter_map(|topic| self.partitions(topic))).max()
    }

    /// Gives topics that are joined the same number of partitions.
    fn copartition(&mut self, of: &'a Subtopology) -> Result<(), Stop> {
        for (sources, repartitioned) in &of.copartitioned {
            let place = |index: &i16| usize::try_from(*index).unwrap_or(usize::MAX);
            let sources = sources.iter().map(|index| of.sources.get(place(index))).collect::<Option<SortedSet<_>>>();
            let own = repartitioned.iter().map(|index| of.repartition_sources.get(place(index)));
            let (Some(sources), Some(own)) = (sources, own.collect::<Option<Vec<_>>>()) else {
                return Err(invalid("a copartition group refers to an unknown topic"));
            };
            let fixed = own.iter().filter(|topic| topic.partitions != 0).map(|topic| &topic.name);
            // Numbers that cannot change decide: those of source topics, or else those that the application has fixed.
            let given: SortedSet<&Arc<str>> = if sources.is_empty() { fixed.collect() } else { sources };
            let counts: SortedMap<&Arc<str>, i32> =
                given.iter().filter_map(|topic| Some((*topic, self.partitions(topic)?))).collect();
            if counts.values().collect::<SortedSet<_>>().len() > 1 {
                let listed: Vec<String> = counts.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
                let listed = listed.join(", ");
                let reason = format!("Following topics do not have the same number of partitions: [{{{listed}}}]");
                return Err(Problem::Partitions(reason).into());
            }
            let Some(partitions) = counts.into_values().next().or_else(|| self.free_count(&own)) else { continue };
            if let Some(topic) = own.iter().find(|topic| topic.partitions != 0 && topic.partitions != partitions) {
                return Err(Problem::Partitions(format!(
                    "Number of partitions [{}] of repartition topic [{}] doesn't match number of partitions \
                     [{partitions}] of the source topic.",
                    topic.partitions, topic.name
                ))
                .into());
            }
            self.decided.extend(own.iter().map(|topic| (&*topic.name, partitions)));
        }
        Ok(())
    }

    /// The partition count for joined repartition topics, if nothing in their join fixes it.
    ///
    /// Apache Kafka takes the explicit count of any other repartition topic, and would not start the application after
    /// a rollback if ours differed. Existing topics keep theirs.
    fn free_count(&self, joined: &[&InternalTopic]) -> Option<i32> {
        let existing = joined.iter().filter_map(|topic| self.topics.topic_id(&topic.name));
        let all = self.topology.subtopologies.values().flat_map(|of| &of.repartition_sources);
        let explicit: SortedSet<i32> = all.map(|topic| topic.partitions).filter(|count| *count != 0).collect();
        (existing.map(|id| self.topics.partition_count(id)).max())
            .or_else(|| explicit.first().copied().filter(|_| explicit.len() == 1))
            .or_else(|| joined.iter().filter_map(|topic| self.partitions(&topic.name)).max())
    }

    /// Compares the application's own topics with those that exist.
    fn compare(&self, tasks: SortedMap<Arc<str>, i32>) -> Result<Configured, Stop> {
        let subtopologies = self.topology.subtopologies.values();
        let own: SortedMap<&Arc<str>, &InternalTopic> = subtopologies
            .flat_map(|of| of.repartition_sources.iter().chain(&of.changelogs))
            .map(|topic| (&topic.name, topic))
            .collect();
        let (mut partitions, mut missing) = (SortedMap::new(), Vec::new());
        for (name, topic) in own {
            let count = if topic.partitions == 0 { self.decided[&**name] } else { topic.partitions };
            partitions.insert(Arc::clone(name), count);
            match self.topics.topic_id(name).map(|id| self.topics.partition_count(id)) {
                None => missing.push(InternalTopic { partitions: count, ..topic.clone() }),
                Some(found) if found != count => {
                    return Err(Problem::Partitions(format!(
                        "Existing topic {name} has different number of partitions: expected {count}, found {found}"
                    ))
                    .into());
                }
                Some(_) => {}
            }
        }
        let names: Vec<_> = missing.iter().map(|topic| &topic.name).collect();
        let problem = (!missing.is_empty()).then(|| Problem::MissingInternal(some_of(&names)));
        Ok(Configured { tasks: Some(tasks), partitions, problem, missing })
    }
}

fn some_of(names: &[&Arc<str>]) -> String {
    let listed: Vec<&str> = names.iter().take(NAMES_MAX).map(|name| &***name).collect();
    let listed = listed.join(", ");
    match names.len().checked_sub(NAMES_MAX) {
        None | Some(0) => listed,
        Some(more) => format!("{listed} and {more} additional topics"),
    }
}
