//! Opens the logs after a start, in the background.
//!
//! After a clean shutdown, each log takes a few reads. After a crash, each log is checked from its recovery point on,
//! which may take a while: `num.recovery.threads.per.data.dir` threads work on each directory, and the server log shows
//! the progress. A request that needs a partition opens it at once.
//!
//! Source: Kafka `LogManager.loadLogs`.

use std::{fmt, time::Duration};

use protocol::types::{Monotonic, Now};

use super::{Step, ThrottleFn, Worker};
use crate::node::Node;

const LOG_TARGET: &str = "milena_broker::work::opener";

/// How often progress is logged.
const TOLD_EVERY_MS: u64 = 1000;

/// One worker that logs progress, and `num.recovery.threads.per.data.dir` for each directory.
pub(super) fn workers(node: &Node) -> usize {
    1 + node.replicas.recovery_threads() * node.config.log_dirs.len()
}

pub(super) fn worker(index: usize) -> Box<dyn Worker> {
    match index.checked_sub(1) {
        None => Box::<Teller>::default(),
        Some(index) => Box::new(Opening(index)),
    }
}

/// Opens the logs of one directory.
struct Opening(usize);

impl Worker for Opening {
    fn step(&mut self, node: &Node, _: Now, _: ThrottleFn<'_>) -> Step {
        if node.replicas.open_next(self.0) { Step::Again } else { Step::Done }
    }
}

/// Logs the progress.
#[derive(Default)]
struct Teller {
    begin: Option<Monotonic>,
}

impl Worker for Teller {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        let (open, all) = node.replicas.opened();
        if open >= all {
            return Step::Done;
        }
        if let Some(begin) = self.begin {
            let (elapsed, logs) = (now.mono.since(begin), (open, all));
            let progress = Progress { elapsed, logs, bytes: node.replicas.recovered_bytes() };
            tracing::info!(target: LOG_TARGET, "opening logs: {progress}; logs that clients request are opened first");
        }
        self.begin.get_or_insert(now.mono);
        Step::SleepUntil(now.mono.plus_ms(TOLD_EVERY_MS))
    }
}

/// How much of the work is done.
#[derive(Clone, Copy, Debug)]
struct Progress {
    elapsed: Duration,
    /// Open logs, and all logs.
    logs: (usize, usize),
    /// Bytes that were checked, and all bytes to check in the logs begun so far.
    bytes: (u64, u64),
}

impl Progress {
    /// The estimated time left, if the rest goes at the same speed.
    fn left(&self) -> Option<Duration> {
        let part = |done: f64, of: f64| if of > 0.0 { done / of } else { 1.0 };
        let bytes = part(self.bytes.0 as f64, self.bytes.1 as f64);
        // A log in progress counts for the part that is done.
        let begun = if bytes < 1.0 { bytes } else { 0.0 };
        let logs = part(self.logs.0 as f64 + begun, self.logs.1 as f64);
        let done = logs.min(bytes);
        (done > 0.0).then(|| self.elapsed.mul_f64(((1.0 - done) / done).min(1e6)))
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (open, logs) = self.logs;
        write!(f, "{open} of {logs} logs are open")?;
        if self.bytes.1 > 0 {
            let mib = |bytes: u64| bytes >> 20;
            write!(f, ", {} of {} MiB scanned", mib(self.bytes.0), mib(self.bytes.1))?;
        }
        match self.left() {
            Some(left) => write!(f, ", about {} s remaining", left.as_secs_f64().ceil()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_goes_by_what_is_slower_logs_or_bytes() {
        let after = |logs, bytes| Progress { elapsed: Duration::from_secs(10), logs, bytes };
        let text = |logs, bytes| after(logs, bytes).to_string();
        assert_eq!(text((2500, 10_000), (0, 0)), "2500 of 10000 logs are open, about 30 s remaining");
        let one = text((0, 1), (1 << 30, 4 << 30));
        assert_eq!(one, "0 of 1 logs are open, 1024 of 4096 MiB scanned, about 30 s remaining");
        let last = text((99, 100), (1 << 30, 4 << 30));
        assert_eq!(last, "99 of 100 logs are open, 1024 of 4096 MiB scanned, about 30 s remaining");
        assert_eq!(text((0, 5), (0, 4 << 20)), "0 of 5 logs are open, 0 of 4 MiB scanned");
    }
}
