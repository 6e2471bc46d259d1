//! Limits log lines that clients can cause, so that nobody fills the disk with them.

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Monotonic};

const LOG_TARGET: &str = "milena_broker::request::log_limit";

/// The most lines in a second, for one client and for all.
const LINES_MAX: (u32, u32) = (10, 100);

/// The most clients in a second whose lines are counted apart. Each can cause one more line, with its count.
const CLIENTS_MAX: usize = 200;

const SECOND_NS: u64 = 1_000_000_000;

/// The lines about one client in a second.
#[derive(Clone, Copy, Debug, Default)]
struct Lines {
    written: u32,
    left_out: u64,
}

#[derive(Debug, Default)]
struct Second {
    /// Which second it is.
    at: u64,
    written: u32,
    of: SortedMap<String, Lines>,
    /// The lines left out about clients beyond [`CLIENTS_MAX`].
    of_others: u64,
}

/// Logs how many lines about a client were left out. `None` stands for all that were not counted apart.
type Report = fn(Option<&str>, u64);

/// Counts the log lines of this second.
#[derive(Debug)]
pub struct LogLimit {
    second: Mutex<Second>,
    report: Report,
    /// For how long lines are counted together: a second, unless the limit is [per minute](Self::per_minute).
    window_ns: u64,
    /// The most lines in that time for all clients.
    total_max: u32,
}

impl Default for LogLimit {
    fn default() -> Self {
        Self::new(|client, count| {
            tracing::info!(
                target: LOG_TARGET, client, count,
                "suppressed log messages that exceeded the per-second limit"
            );
        })
    }
}

impl LogLimit {
    pub(super) fn new(report: Report) -> Self {
        Self { second: Mutex::default(), report, window_ns: SECOND_NS, total_max: LINES_MAX.1 }
    }

    /// A limit for things that repeat slowly, but for hours, such as the rebalances of a group. It counts by minutes.
    pub fn per_minute(report: Report) -> Self {
        Self { window_ns: 60 * SECOND_NS, total_max: 1000, ..Self::new(report) }
    }

    /// Whether there may be another line about `client`. If not, it is counted.
    pub fn allows(&self, client: &str, now: Monotonic) -> bool {
        self.tick(now);
        let second = &mut *self.second.lock();
        if second.of.len() >= CLIENTS_MAX && !second.of.contains_key(client) {
            second.of_others += 1;
            return false;
        }
        let lines = second.of.entry(client.to_owned()).or_default();
        let is_full = second.written >= self.total_max || lines.written >= LINES_MAX.0;
        if is_full {
            lines.left_out += 1;
        } else {
            (second.written, lines.written) = (second.written + 1, lines.written + 1);
        }
        !is_full
    }

    /// Once a second is over, logs how many of its lines were left out.
    pub fn tick(&self, now: Monotonic) {
        let (at, mut second) = (now.0 / self.window_ns, self.second.lock());
        // A request that has waited brings an earlier time.
        if at <= second.at {
            return;
        }
        let over = std::mem::replace(&mut *second, Second { at, ..Second::default() });
        drop(second);
        let counts = over.of.iter().map(|(client, lines)| (Some(client.as_str()), lines.left_out));
        for (client, count) in counts.chain([(None, over.of_others)]).filter(|(_, count)| *count > 0) {
            (self.report)(client, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    #[test]
    fn one_client_cannot_fill_the_log_nor_can_many() {
        let (limit, now) = (LogLimit::default(), Monotonic(5_000_000_000));
        let lines = |client: &str, now| (0..50).filter(|_| limit.allows(client, now)).count();
        assert_eq!((lines("a", now), lines("b", now)), (10, 10));
        assert_eq!(lines("a", Monotonic(4_000_000_000)), 0, "an earlier time begins nothing");
        let others: usize = (0..50).map(|client| lines(&client.to_string(), now)).sum();
        assert_eq!(others, 80);
        assert_eq!(lines("a", Monotonic(6_000_000_000)), 10, "the next second begins anew");
    }

    #[test]
    fn every_line_is_written_or_counted_and_the_counts_are_few() {
        thread_local!(static COUNTS: RefCell<Vec<(Option<String>, u64)>> = RefCell::default());
        let limit =
            LogLimit::new(|client, count| COUNTS.with_borrow_mut(|all| all.push((client.map(Into::into), count))));
        let lines = |client: usize| (0..12).filter(|_| limit.allows(&client.to_string(), Monotonic(0))).count() as u64;
        let written = (0..1000).map(lines).sum::<u64>();
        limit.tick(Monotonic(1_000_000_000));
        let counts = COUNTS.take();
        assert_eq!(written + counts.iter().map(|(_, count)| count).sum::<u64>(), 12_000);
        assert_eq!(counts.len(), CLIENTS_MAX + 1);
        assert_eq!((&counts[0], &counts[CLIENTS_MAX]), (&(Some("0".to_owned()), 2), &(None, 800 * 12)));
    }
}
