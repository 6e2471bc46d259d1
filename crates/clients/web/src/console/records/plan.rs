//! What the address of the page asks for: which partitions, which text, and how far back.

use std::time::Duration;

use client::{
    Cluster,
    admin::AdminError,
    consumer::Isolation,
    search::{FoundRecord, Wanted},
};
use http::Request;
use protocol::{
    sorted::SortedMap,
    types::{Timestamp, TopicPartition},
};
use tokio::sync::mpsc;
use tools_common::{DataType, schemas::Filter};

use super::{NEWEST, types};
use crate::{
    html::link,
    rest::{self, Start},
    search::{self, Cursor, Event, FIRST_MS, Outcome, Place, Query, Window},
    state::State,
};

/// So many records with the same time can be paged through.
pub(super) const SHOWN_MAX: usize = 100_000;

/// An address has an offset for each partition, and has to fit twice into the head of a request.
const EDGES_MAX: usize = 400;

/// How long [`Plan::collect`] may take. Nothing is sent before its end, so it cannot notice that its client has left.
pub(super) const COLLECT_TIMEOUT: Duration = Duration::from_secs(120);
pub(super) const TIMED_OUT: &str = "The search timed out. Select fewer topics or a shorter time range.";

type Collected = (Vec<FoundRecord>, Outcome, [Option<String>; 2]);

pub(super) struct Plan {
    /// Connections of its own.
    pub(super) cluster: Cluster,
    pub(super) query: Query,
    /// Whether it looks for a text or a condition, from the newest records back in time. Otherwise, it pages from a
    /// place on.
    pub(super) is_search: bool,
    pub(super) place: Place,
    /// Whether it reads only the partitions that the key maps to.
    pub(super) is_by_hash: bool,
    /// How far back the form says to look; 0 for any time.
    pub(super) minutes: i64,
    pub(super) cursor: Option<Cursor>,
    /// The names and patterns that no topic has.
    pub(super) unmatched: Vec<String>,
    /// Whether ACLs may hide topics that were asked for.
    pub(super) may_lack_topics: bool,
}

/// The fields of the form that can be wrong.
pub(super) struct Fields {
    filter: Filter,
    types: [Option<DataType>; 2],
    partition: Option<i32>,
    place: Place,
}

impl Fields {
    pub(super) fn of(request: &Request) -> Result<Self, String> {
        let edges = |name| request.trimmed(name).split('_').map(|at| at.parse().ok()).collect::<Option<Vec<i64>>>();
        let place = match (edges("older"), edges("newer"), request.trimmed("start")) {
            (Some(edges), ..) => Place::Before(edges),
            (_, Some(edges), _) => Place::From(edges),
            (.., "") => Place::End,
            (.., start) => Place::Start(Start::parse(start)?),
        };
        if !request.trimmed("follow").is_empty() && !matches!(place, Place::End) {
            return Err("Live tail always starts at the end of the log. Clear the 'Start at' field.".to_owned());
        }
        let filter = request.trimmed("where").parse::<Filter>().map_err(|why| why.to_string())?;
        let partition = rest::number("partition", request.trimmed("partition")).map_err(|problem| problem.message)?;
        Ok(Self { filter, types: types::of(request)?, partition, place })
    }
}

impl Plan {
    pub(super) async fn new(state: &State, request: &Request, fields: Fields) -> Result<Self, AdminError> {
        let Fields { filter, types, partition, place } = fields;
        let (cluster, admin) = (state.connect().await?, state.admin().await?);
        let patterns = || request.trimmed("topics").split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
        let mut topics = cluster.metadata(None, false).await?.topics;
        topics.retain(|topic| is_wanted(request.trimmed("topics"), &topic.name, topic.internal));
        let unmatched = patterns().filter(|pattern| !topics.iter().any(|topic| fits(pattern, &topic.name)));
        let unmatched = unmatched.map(str::to_owned).collect();
        // Brokers list only the topics that the user may see.
        let are_found = patterns().all(|name| topics.iter().any(|topic| topic.name == name));
        let may_lack_topics = !are_found && health::may_hide(&admin).await;
        let (text, is_key) = (request.trimmed("text"), !request.trimmed("key").is_empty());
        let ignores_case = !request.trimmed("ignore-case").is_empty();
        let key = types[0].map_or_else(|| Some(text.into()), |data_type| data_type.encode(text.as_bytes()).ok());
        // Keys that differ in case have different hashes.
        let key = key.filter(|_| request.trimmed("key") == "1" && !ignores_case);
        let mut partitions = SortedMap::new();
        for topic in &topics {
            // Clients put a key into one partition, so there is no need to read the others.
            let of_key = key.as_ref().map(|key| search::key_partitions(key, topic.partitions.len() as i32));
            let read = topic.partitions.iter().filter(|one| of_key.is_none_or(|of_key| of_key.contains(&one.index)));
            let read = read.filter(|one| partition.is_none_or(|index| index == one.index));
            partitions.extend(read.map(|one| (TopicPartition::new(topic.name.clone(), one.index), one.leader)));
        }
        let number = |name| request.trimmed(name).parse::<i64>().ok();
        let minutes = number("since").filter(|minutes| *minutes >= 0).unwrap_or(60);
        let since = if minutes == 0 { 0 } else { client::instant::now().0 - minutes.saturating_mul(60_000) };
        // Later pages go back as far as the first one, however long it was read.
        let since = number("from").unwrap_or(since).max(0);
        let cursor = number("before").zip(number("shown")).zip(number("within")).map(|((at, shown), end)| {
            let start = number("after").unwrap_or(at.saturating_sub(FIRST_MS).max(since.min(at)));
            Cursor {
                at: Timestamp(at),
                shown: usize::try_from(shown).unwrap_or(0).min(SHOWN_MAX),
                slice: (Timestamp(start.max(0)), Timestamp(end.max(0))),
            }
        });
        let isolation =
            if request.trimmed("all").is_empty() { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        let is_search = matches!(place, Place::End) && (is_key || !text.is_empty() || !filter.is_empty());
        let registry = state.registry();
        let query = Query {
            wanted: if ignores_case { Wanted::ignoring_case(text, is_key) } else { Wanted::new(text, is_key) },
            filter,
            types,
            is_export: false,
            registry,
            partitions,
            since: Timestamp(since),
            isolation,
        };
        let is_by_hash = key.is_some();
        Ok(Self { cluster, query, is_search, place, is_by_hash, minutes, cursor, unmatched, may_lack_topics })
    }

    /// All records of the page at once, and the result of [`Self::neighbours`].
    pub(super) async fn collect(&self, state: &State, request: &Request) -> Result<Collected, AdminError> {
        let collected = self.read_page(state, request).await;
        state.check_host(&self.cluster)?;
        Ok(collected)
    }

    async fn read_page(&self, state: &State, request: &Request) -> Collected {
        let Self { cluster, query, .. } = self;
        if !self.is_search {
            let window = search::browse(cluster, &state.pace, query, &self.place, NEWEST).await;
            let neighbours = Self::neighbours(request, &window);
            let outcome = Outcome { count: window.records.len(), next: None, has_older: false, gaps: window.gaps };
            return (window.records, outcome, neighbours);
        }
        let (events, mut received) = mpsc::channel(4);
        let collecting = async {
            let mut records = Vec::new();
            while let Some(event) = received.recv().await {
                if let Event::Found(found) = event {
                    records.extend(found);
                }
            }
            records
        };
        let searching = async {
            let outcome = search::search(cluster, &state.pace, query, self.cursor, &events).await;
            drop(events);
            outcome
        };
        let (records, outcome) = tokio::join!(collecting, searching);
        (records, outcome, [None, None])
    }

    /// The addresses of the pages with older and with newer records, if there are any.
    pub(super) fn neighbours(request: &Request, window: &Window) -> [Option<String>; 2] {
        [("older", &window.older), ("newer", &window.newer)].map(|(name, edges)| {
            let edges = edges.as_ref().filter(|edges| edges.len() <= EDGES_MAX)?;
            Some(link_but(request, &[(name, &edges.iter().map(i64::to_string).collect::<Vec<_>>().join("_"))]))
        })
    }

    /// The address of the page that goes on where a search has ended.
    pub(super) fn next_page(&self, request: &Request, outcome: &Outcome) -> Option<String> {
        let Cursor { at, shown, slice } = outcome.next.filter(|next| next.shown < SHOWN_MAX)?;
        let numbers = [at.0, shown as i64, slice.0.0, slice.1.0, self.query.since.0].map(|number| number.to_string());
        let names = ["before", "shown", "after", "within", "from"].into_iter();
        Some(link_but(request, &names.zip(numbers.iter().map(String::as_str)).collect::<Vec<_>>()))
    }
}

/// The address of the same search, except for some parameters.
pub(super) fn link_but(request: &Request, others: &[(&str, &str)]) -> String {
    let asked = ["text", "where", "topics", "partition", "start", "since", "key", "all", "ignore-case"];
    let asked = asked.into_iter().chain(types::PARAMETERS).map(|name| (name, request.trimmed(name)));
    let is_kept = |(name, value): &(&str, &str)| !value.is_empty() && others.iter().all(|(other, _)| other != name);
    link("/console/records", &asked.filter(is_kept).chain(others.iter().copied()).collect::<Vec<_>>())
}

/// Whether a name fits a pattern, in which `*` stands for anything.
fn fits(pattern: &str, name: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == name };
    let Some(mut name) = name.strip_prefix(first) else { return false };
    let mut parts = rest.split('*').collect::<Vec<_>>();
    let last = parts.pop().unwrap_or_default();
    for part in parts {
        match name.find(part) {
            Some(at) => name = &name[at + part.len()..],
            None => return false,
        }
    }
    name.ends_with(last)
}

/// Whether a topic is in a list of names and patterns. Kafka's own topics have to be named.
fn is_wanted(list: &str, name: &str, is_internal: bool) -> bool {
    list.split(',').map(str::trim).any(|one| fits(one, name) && !(is_internal && one.contains('*')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_anything() {
        for (pattern, name, does) in [
            ("orders*", "orders-eu", true),
            ("*", "x", true),
            ("orders", "orders-eu", false),
            ("*-eu", "orders-eu", true),
            ("o*s-*u", "orders-eu", true),
            ("a*a", "a", false),
            ("a*b*a", "aba", true),
            ("a*b*a", "ab", false),
        ] {
            assert_eq!(fits(pattern, name), does, "{pattern} {name}");
        }
    }

    #[test]
    fn names_and_patterns_can_be_listed() {
        let list = "orders*, payments-eu,__consumer_offsets";
        for name in ["orders-eu", "payments-eu", "__consumer_offsets"] {
            assert!(is_wanted(list, name, name.starts_with("__")), "{name}");
        }
        assert!(!is_wanted(list, "payments", false) && !is_wanted("*", "__consumer_offsets", true));
    }
}
