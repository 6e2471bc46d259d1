//! What is wrong with a cluster, and why.
//!
//! A [`Picture`] is what all brokers answer at one moment. It takes few requests, sent side by side, however many
//! partitions and groups there are, and no silent broker holds it up. [`problems`] reads it, and asks nobody.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

mod ages;
mod behind;
mod brokers;
mod groups;
pub mod health;
mod picture;
mod problems;
mod sentence;
mod stores;
pub mod words;

pub use ages::ages_ms;
pub use behind::{Limits, Patient, explain};
pub use brokers::Brokers;
pub use groups::{Group, Groups, Offsets, Place, SlowGroup};
pub use picture::{Missing, Picture};
pub use problems::{Kind, Problem, Severity, problems};
pub use sentence::{Part, Sentence};
pub use stores::StoreFailure;

/// How long to wait for a broker's first answers. A picture is for finding problems, so silent brokers must not delay
/// it for long.
const PATIENCE: Duration = Duration::from_millis(2200);

/// Runs futures side by side, in this task, until all of them are done.
async fn side_by_side<T>(futures: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut running = futures.into_iter().map(|future| (Box::pin(future), None)).collect::<Vec<_>>();
    let all = poll_fn(|context| {
        for (future, done) in running.iter_mut().filter(|(_, done)| done.is_none()) {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                *done = Some(value);
            }
        }
        if running.iter().all(|(_, done)| done.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    });
    pin!(all).await;
    running.into_iter().filter_map(|(_, done)| done).collect()
}
