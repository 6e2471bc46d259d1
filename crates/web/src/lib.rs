//! The web console: what is wrong with a cluster, and its topics, groups, brokers, transactions, configs, schemas
//! and records. The same listener serves the schema registry.
//!
//! It gets what it shows from [`tools`], as a Kafka client, so it also shows clusters of Apache Kafka. Each page is
//! HTML that works without script.
//!
//! - `listener`: accepts browsers and serializers. `api` lets these reach the registry, and `pages` those the console.
//! - [`html`]: pages in which all text stays text.
//! - `state`: what all pages share: the connection to the cluster, and its last snapshot.
//! - `console`: a file for each page.
//! - `metrics`: the whole cluster for Prometheus.
//! - `search`: finds records by their text.

use std::{io, net::TcpListener, sync::Arc};

use client::ClusterOptions;
use metadata::config::server::{Anonymous, Network};
use registry::Registry;
use tokio::task::LocalSet;

mod api;
mod console;
pub mod html;
mod listener;
mod metrics;
mod pages;
mod search;
mod state;

pub use api::Users;

/// What searches read in a second unless someone says otherwise: a fraction of what a disk gives.
pub const READ_RATE: u64 = 64 * 1024 * 1024;

/// What a listener shows to its next client; `None` if it has no certificate for now.
pub type Certificates = dyn Fn() -> Option<tls::ServerConfigs> + Send + Sync;

/// The settings of a console.
#[derive(Clone)]
pub struct Options {
    /// How to connect to the cluster.
    pub cluster: ClusterOptions,
    /// How the commands begin that pages suggest, such as `milena -b kafka:9092`.
    pub program: String,
    /// The names under which browsers may open the console, beside addresses and `localhost`.
    pub hosts: Vec<String>,
    pub registry: Registry,
    /// What works without a login, and how the line begins that changes that.
    pub anonymous: Anonymous,
    pub anonymous_setting: &'static str,
    /// Whether connections from this machine see records in any case.
    pub shows_records_locally: bool,
    /// Whether it belongs to a node with logins, ACLs or TLS.
    pub is_secured: bool,
    /// Who may log in to the registry.
    pub users: Option<Arc<dyn Users>>,
    pub tls: Option<Arc<Certificates>>,
    /// Whose `X-Forwarded-Proto` is believed.
    pub proxies: Vec<Network>,
    pub connections_max: usize,
    /// How many bytes of records all searches read in a second.
    pub read_rate: u64,
}

/// Serves the console on a socket that does not block, until the future is dropped.
///
/// # Errors
/// The socket failed.
pub async fn serve(socket: TcpListener, options: Options) -> io::Result<()> {
    LocalSet::new().run_until(listener::serve(tokio::net::TcpListener::from_std(socket)?, options)).await
}
