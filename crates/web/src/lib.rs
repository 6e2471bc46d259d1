//! The web console: what is wrong with a cluster, and its topics, groups, brokers, transactions, configs and records.
//!
//! It gets what it shows from [`tools`], as a Kafka client, so it also shows clusters of Apache Kafka. Each page is
//! HTML that works without script.
//!
//! - `listener`: accepts browsers.
//! - [`html`]: pages in which all text stays text.
//! - `state`: what all pages share: the connection to the cluster, and its last snapshot.
//! - `console`: a file for each page.
//! - `metrics`: the whole cluster for Prometheus.
//! - `search`: finds records by their text.

use std::{io, net::TcpListener, sync::Arc};

use client::ClusterOptions;
use tokio::task::LocalSet;

mod console;
pub mod html;
mod listener;
mod metrics;
mod search;
mod state;

use state::State;

/// What searches read in a second unless someone says otherwise: a fraction of what a disk gives.
pub const READ_RATE: u64 = 64 * 1024 * 1024;

/// The settings of a console.
#[derive(Clone, Debug)]
pub struct Options {
    /// How to connect to the cluster.
    pub cluster: ClusterOptions,
    /// How the commands begin that pages suggest, such as `milena -b kafka:9092`.
    pub program: String,
    /// The names under which browsers may open the console, beside addresses and `localhost`.
    pub hosts: Vec<String>,
    /// Whether it shows records. Only people on this machine should see them.
    pub shows_records: bool,
    /// How many bytes of records all searches read in a second.
    pub read_rate: u64,
}

/// Serves the console on a socket that does not block, until the future is dropped.
///
/// # Errors
/// The socket failed.
pub async fn serve(socket: TcpListener, options: Options) -> io::Result<()> {
    let (socket, state) = (tokio::net::TcpListener::from_std(socket)?, Arc::new(State::new(options)));
    // One thread is enough for the pages, and leaves the others to the node.
    let pages = listener::serve(socket, move |request| console::answer(Arc::clone(&state), request));
    LocalSet::new().run_until(pages).await
}
