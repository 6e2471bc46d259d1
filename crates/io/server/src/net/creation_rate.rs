//! Limits how fast clients connect: by `max.connection.creation.rate`, and by the quota of their address.
//!
//! Source: KIP-612; Kafka `ConnectionQuotas`.

use std::{sync::Arc, time::Duration};

use metadata::image::quotas::QuotaType;
use parking_lot::Mutex;
use protocol::types::Monotonic;
use server_common::TokenBucket;
use tokio::{net::TcpStream, sync::Semaphore};

use super::Shared;

/// The most sockets that are held before they close. Further ones close at once.
const HELD_MAX: usize = 1000;

/// What the listeners of a node share.
#[derive(Debug)]
pub struct CreationRate {
    of_node: Mutex<TokenBucket>,
    held: Arc<Semaphore>,
}

impl Default for CreationRate {
    fn default() -> Self {
        Self { of_node: Mutex::default(), held: Arc::new(Semaphore::new(HELD_MAX)) }
    }
}

impl CreationRate {
    /// Closes a socket after a while, so that its client does not come back at once. It leaves most of the open files
    /// to those that are served.
    pub(super) fn refuse(&self, shared: &Shared, stream: TcpStream, after: Duration) {
        let has_files = HELD_MAX - self.held.available_permits() < shared.connection_limits.of_clients / 16;
        if let Some(permit) = Arc::clone(&self.held).try_acquire_owned().ok().filter(|_| has_files) {
            tokio::spawn(async move {
                tokio::time::sleep(after).await;
                drop((stream, permit));
            });
        }
    }

    /// Counts a connection for the rates of the node and of its listener. Returns how long the listener has to pause.
    pub(super) fn pause(
        &self,
        shared: &Shared,
        of_listener: &mut TokenBucket,
        rates: [Option<f64>; 2],
        now: Monotonic,
    ) -> Duration {
        let quotas = &shared.node.clients.quotas;
        let pause = |bucket: &mut TokenBucket, rate: f64| {
            bucket.fill(rate, quotas.burst(QuotaType::Connection), now);
            bucket.take(1.0);
            let pause = bucket.wait(rate).min(quotas.window());
            bucket.forgive(rate * quotas.window().as_secs_f64());
            pause
        };
        let of_node = rates[0].map(|rate| pause(&mut self.of_node.lock(), rate));
        of_node.max(rates[1].map(|rate| pause(of_listener, rate))).unwrap_or_default()
    }
}
