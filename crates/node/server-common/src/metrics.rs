//! The counters of a node.
//!
//! Counting takes no lock, only a relaxed addition. Values that can be read from the state, such as the sizes and ends
//! of logs, are not counted here: `server::metrics` reads them at each scrape.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use protocol::api::{APIS, ApiKey};

mod connections;
mod histogram;
mod software;

pub use connections::{Client, ConnectionRegistration, Connections};
pub use histogram::{Histogram, Stopwatch, Times};
pub use software::{Software, SoftwareRegistration};

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The current count.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A counter for each API.
#[derive(Debug)]
pub struct PerApi(Vec<Counter>);

impl Default for PerApi {
    fn default() -> Self {
        Self(APIS.iter().map(|_| Counter::default()).collect())
    }
}

impl PerApi {
    /// Counts one request. Unknown APIs are not counted.
    pub fn count(&self, key: ApiKey) {
        if let Ok(i) = APIS.binary_search_by_key(&key, |api| api.key) {
            self.0[i].add(1);
        }
    }

    /// The name and count of each API.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        APIS.iter().zip(&self.0).map(|(api, counter)| (api.name, counter.get()))
    }
}

/// What clients have written and read: in one topic, or in all.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    /// Bytes of record batches produced.
    pub bytes_in: Counter,
    /// Records produced.
    pub messages_in: Counter,
    /// Bytes of record batches that consumers fetched.
    pub bytes_out: Counter,
    /// Batches to append.
    pub produce_requests: Counter,
    /// Batches that a log refused.
    pub produce_failures: Counter,
    /// Partitions that were read, also by followers.
    pub fetch_requests: Counter,
    /// Partitions that could not be read.
    pub fetch_failures: Counter,
}

/// What a node and the controllers send each other.
#[derive(Debug, Default)]
pub struct Channel {
    /// Requests to controllers.
    pub requests: Counter,
    /// Their responses.
    pub responses: Counter,
    /// Bytes of the requests.
    pub bytes_out: Counter,
    /// Bytes of the responses.
    pub bytes_in: Counter,
}

/// What the coordinators of one kind do.
#[derive(Debug, Default)]
pub struct CoordinatorMetrics {
    /// How long it takes to load a partition.
    pub load_times: Histogram,
    /// Writes that the log has refused.
    pub failed_writes: Counter,
    /// Transactions that were aborted for their timeout.
    pub timeouts: Counter,
    /// The times from the decision to commit a transaction until all its markers are written.
    pub commit_times: Histogram,
}

/// The node's counters.
#[derive(Debug, Default)]
pub struct Metrics {
    /// The traffic of all topics, also of those that have been deleted.
    pub traffic: TopicMetrics,
    /// Requests by API.
    pub requests: PerApi,
    /// Fetch requests of consumers.
    pub consumer_fetches: Counter,
    /// Fetch requests of followers.
    pub follower_fetches: Counter,
    /// Requests that could not be read.
    pub requests_refused: Counter,
    /// Bytes of record batches that followers fetched.
    pub replicated_out: Counter,
    /// How often partitions got a leader that may lack records.
    pub unclean_elections: Counter,
    /// Requests to controllers, and their responses.
    pub to_controllers: Channel,
    /// Which programs are connected.
    pub software: Arc<Software>,
    /// Who is connected.
    pub connections: Arc<Connections>,
    /// How often the controller took a live broker for dead.
    pub false_deaths: Counter,
}

impl Metrics {
    /// Counts something for a topic, if it still exists, and for all of them.
    pub fn count(&self, topic: Option<&TopicMetrics>, add: impl Fn(&TopicMetrics)) {
        add(&self.traffic);
        topic.into_iter().for_each(add);
    }
}
