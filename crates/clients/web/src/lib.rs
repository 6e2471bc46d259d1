//! The web console: a cluster's problems, topics, groups, records, users and brokers, with forms that change them. The
//! same listener takes and serves records over HTTP, and serves the schema registry.
//!
//! It is a Kafka client, so it also works with clusters of Apache Kafka, and their ACLs decide about each request. Each
//! page is HTML that works without script.
//!
//! - `listener`: accepts connections. `api` lets them reach the registry, and `pages` the console's thread.
//! - `memory`: the one memory budget that all requests share.
//! - `auth`: authenticates each request. `limit` keeps one user from crowding out the others.
//! - `site`: routes the requests of the console and the records API.
//! - `state`: the connections and the last snapshot of one user. `history` has the points of its charts.
//! - `console`: a file for each page. [`html`] keeps text from becoming markup.
//! - `console::forms`: shows each [`Plan`](tools_common::Plan), and applies it.
//! - `rest`: records over HTTP.
//! - `metrics`: the whole cluster for Prometheus.
//! - `search`: finds records, and pages through them.

use std::{io, net::TcpListener, sync::Arc};

use client::ClusterOptions;
use metadata::{config::server::Anonymous, network::Network};
use registry::Registry;
use security::Secret;
use tokio::task::LocalSet;

mod api;
mod auth;
mod console;
mod history;
pub mod html;
mod limit;
mod listener;
mod memory;
mod metrics;
mod pages;
mod rest;
mod seal;
mod search;
mod site;
mod state;

pub use auth::{Authenticated, Authority, Node, SaslLogin, SingleSignOn, TokenCheck};
pub use identity::openid::Client as OpenIdClient;

/// What searches read in a second unless someone says otherwise: a fraction of what a disk gives.
pub const READ_RATE: u64 = 64 * 1024 * 1024;

/// What a listener shows to its next client; `None` if it has no certificate for now.
pub type Certificates = dyn Fn() -> Option<tls::ServerConfigs> + Send + Sync;

/// How to connect to the cluster now, or why that is not possible.
pub type Connect = dyn Fn() -> Result<ClusterOptions, String> + Send + Sync;

/// The settings of a console.
#[derive(Clone)]
pub struct Options {
    /// With the console's own login, if it has one or needs none.
    pub own: Option<Arc<Connect>>,
    /// `None` if every request is anonymous.
    pub authority: Option<Authority>,
    /// Whether a TLS client certificate authenticates a request.
    pub authenticates_certificates: bool,
    /// What tells its cookies from those of other clusters on this host.
    pub realm: String,
    /// What pages call the cluster, in place of its id.
    pub name: Option<String>,
    pub session_key: Option<Secret>,
    /// Only a node's console supports it.
    pub single_sign_on: Option<SingleSignOn>,
    pub is_readonly: bool,
    /// How the commands begin that pages suggest, such as `milena -b kafka:9092`.
    pub program: String,
    /// The names under which browsers may open the console, beside addresses and `localhost`.
    pub hosts: Vec<String>,
    pub registry: Registry,
    /// What works without a login.
    pub anonymous: Anonymous,
    /// The setting with which an operator opens these parts, for advice.
    pub anonymous_setting: fn(Anonymous) -> String,
    /// Whether connections from this machine see records in any case.
    pub shows_records_locally: bool,
    /// Whether it belongs to a node with logins, ACLs or TLS.
    pub is_secured: bool,
    pub tls: Option<Arc<Certificates>>,
    /// Whose `X-Forwarded-For` and `X-Forwarded-Proto` are trusted.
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
