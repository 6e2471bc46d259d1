//! Where the time of requests goes, and which errors they get.
//!
//! Source: Kafka `RequestMetrics`, `RequestChannel.Request.updateRequestMetrics`.

use std::collections::VecDeque;

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    api::{APIS, ApiKey},
    sorted::SortedMap,
    types::Monotonic,
};
use server_common::{ResponseFrame, metrics::Histogram};

/// The steps of a request, as Kafka's metrics name them, and all of them together.
pub const STEPS: [(&str, &str); 6] = [
    ("requestqueue", "queued before its handler starts"),
    ("local", "in its handler"),
    ("remote", "waiting for records, replicas, disks or other nodes"),
    ("responsequeue", "queued behind earlier responses"),
    ("responsesend", "sending the response"),
    ("total", "in total"),
];

/// A Fetch also counts as one of these.
const FETCHES: [&str; 2] = ["FetchConsumer", "FetchFollower"];

/// The times and errors of all requests to a node.
#[derive(Debug)]
pub struct RequestMetrics {
    times: Vec<[Histogram; STEPS.len()]>,
    errors: Mutex<SortedMap<(ApiKey, i16), u64>>,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self { times: (0..APIS.len() + FETCHES.len()).map(|_| <_>::default()).collect(), errors: Mutex::default() }
    }
}

impl RequestMetrics {
    /// The times of each kind of request, by [step](STEPS).
    pub fn times(&self) -> impl Iterator<Item = (&'static str, &[Histogram; STEPS.len()])> {
        APIS.iter().map(|api| api.name).chain(FETCHES).zip(&self.times)
    }

    pub fn errors(&self) -> Vec<(ApiKey, ErrorCode, u64)> {
        self.errors.lock().iter().map(|(&(api, code), count)| (api, ErrorCode(code), *count)).collect()
    }

    fn record(&self, Timed { api, is_follower, at }: &Timed) {
        let fetch = (*api == ApiKey::FETCH).then(|| APIS.len() + usize::from(*is_follower));
        for times in APIS.binary_search_by_key(api, |known| known.key).ok().into_iter().chain(fetch) {
            let [steps @ .., total] = &self.times[times];
            steps.iter().zip(at.windows(2)).for_each(|(step, at)| step.record(at[1].since(at[0])));
            total.record(at[5].since(at[0]));
        }
    }
}

/// A request, and when each of its steps began.
#[derive(Debug)]
struct Timed {
    api: ApiKey,
    is_follower: bool,
    at: [Monotonic; 6],
}

/// The requests of a connection whose responses have not left yet.
#[derive(Debug, Default)]
pub(super) struct RequestTimer {
    requests: VecDeque<Timed>,
    /// How many of them are being sent.
    sending: usize,
}

impl RequestTimer {
    /// Notes a request that was received, started and handled at these times.
    pub(super) fn on_handled(
        &mut self,
        metrics: &RequestMetrics,
        (frame, is_follower, is_answered): (&[u8], bool, bool),
        [received, started, handled]: [Monotonic; 3],
    ) {
        let api = ApiKey(frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key)));
        let timed = Timed { api, is_follower, at: [received, started, handled, handled, handled, handled] };
        if is_answered { self.requests.push_back(timed) } else { metrics.record(&timed) }
    }

    /// Notes that the next response goes to the socket.
    pub(super) fn on_send_start(&mut self, metrics: &RequestMetrics, response: &ResponseFrame, now: Monotonic) {
        let Some(Timed { api, at, .. }) = self.requests.get_mut(self.sending) else { return };
        (at[3], at[4]) = (response.ready_at.unwrap_or(at[2]), now);
        self.sending += 1;
        for (code, count) in &response.errors {
            *metrics.errors.lock().entry((*api, code.0)).or_default() += count;
        }
    }

    /// Notes that the socket has taken all of these. `now` is only called if there are any.
    pub(super) fn on_send_end(&mut self, metrics: &RequestMetrics, now: impl FnOnce() -> Monotonic) {
        if self.sending == 0 {
            return;
        }
        let now = now();
        for mut timed in self.requests.drain(..std::mem::take(&mut self.sending)) {
            timed.at[5] = now;
            metrics.record(&timed);
        }
    }
}
