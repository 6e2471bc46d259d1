//! A server that speaks Postgres' protocol, for psql, Grafana, Metabase and JDBC.
//!
//! It only reads, and no statement touches a file. If its own settings have a login, each client's name and password
//! replace it, so the cluster decides what a client sees.
//!
//! - `messages`: the frames. `startup`: TLS and the login. `session`: the messages of queries.
//! - `commands`: what each kind of statement does. `settings`: `SET` and `SHOW`. `catalog`: `pg_catalog`.
//! - `syntax`, `copy`, `strings` and `session_functions`: SQL that only this server has. `transaction`: isolation.
//! - `types`: values on their way out, and `parameters` on their way in. `inference`: the types of parameters.

mod catalog;
mod commands;
mod copy;
mod error;
mod function;
mod inference;
mod messages;
mod nodes;
mod parameters;
mod session;
mod session_functions;
mod settings;
mod startup;
mod strings;
mod syntax;
mod transaction;
mod types;

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use client::ClusterOptions;
use datafusion::execution::SessionState;
use metadata::config::properties::Properties;
use options::Sql;
use parking_lot::Mutex;
use providers::Redaction;
use security::ssl::SslConfig;
use tokio::{
    net::TcpListener,
    sync::{Notify, Semaphore},
};
use tools_common::{error::Usage, schemas::Urls};

use crate::{
    shell::note,
    sql::{Engine, User},
};

const CONNECTIONS_MAX: usize = 100;
/// Those that have not logged in yet, beside these. They also bring the requests to cancel.
const STARTUPS_MAX: usize = 100;
/// How many queries run at a time. Others wait.
const QUERIES_MAX: usize = 8;
/// How long the columns that a user has seen outlive its last connection.
const USER_KEPT_FOR: Duration = Duration::from_secs(300);

struct Server {
    engine: Arc<Engine>,
    /// The engine's, with the functions that only this server has.
    state: SessionState,
    options: ClusterOptions,
    registry: Option<Urls>,
    tls: Option<tls::Acceptor>,
    catalog: catalog::Shared,
    connections: Arc<Semaphore>,
    queries: Semaphore,
    /// With the options that have their login, and when they last connected.
    users: Mutex<Vec<(ClusterOptions, Arc<User>, Instant)>>,
    /// By the id and the secret of a connection.
    cancels: Mutex<BTreeMap<[u8; 8], Arc<Notify>>>,
}

pub(crate) async fn serve(
    address: &str,
    command: &Sql,
    (engine, options, registry): (Arc<Engine>, ClusterOptions, Option<Urls>),
) -> Result<()> {
    let tls = command.listen_config.as_deref().map(acceptor).transpose()?;
    let mut stop = std::pin::pin!(crate::stopped()?);
    let listener = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    let own = listener.local_addr()?;
    // A client of Postgres cannot hand over a ticket.
    let has_logins = options.connect.login.as_ref().is_some_and(|own| own.mechanism != security::Mechanism::Gssapi);
    if !own.ip().is_loopback() {
        if has_logins && tls.is_none() {
            bail!(Usage(format!(
                "clients would send their passwords to {own} unencrypted; add --listen-config FILE with ssl.keystore.*"
            )));
        }
        let tls = options.connect.tls.as_ref();
        let has_certificate = tls.is_some_and(|tls| tls.config.client_auth_cert_resolver.has_certs());
        if !has_logins && (has_certificate || options.connect.login.is_some()) {
            bail!(Usage(format!(
                "anyone who can reach {own} would read with this process's {}; listen on 127.0.0.1, or authenticate \
                 with a password or a token",
                if options.connect.login.is_some() { "ticket" } else { "certificate" }
            )));
        }
    }
    // A wrong address or login shows now, and not to the first client.
    client::Cluster::connect(options.clone()).await?;
    let mut state = engine.state.clone();
    strings::register(&mut state)?;
    let (catalog, connections) =
        (catalog::Shared::new(&state, engine.dialect)?, Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let (queries, users, cancels) = (Semaphore::new(QUERIES_MAX), Mutex::default(), Mutex::default());
    let server =
        Arc::new(Server { engine, state, options, registry, tls, catalog, connections, queries, users, cancels });
    let (host, who) = (own.ip(), if has_logins { " -U USER" } else { "" });
    let host = if host.is_unspecified() { "localhost".to_owned() } else { host.to_string() };
    note(&format!("Listening on {own}. Connect with: psql -h {host} -p {}{who} milena", own.port()));
    if !has_logins && !own.ip().is_loopback() {
        note("warning: authentication is disabled, so anyone who can reach this address can read all topics");
    }
    let startups = Arc::new(Semaphore::new(STARTUPS_MAX));
    loop {
        let accept = async { (Arc::clone(&startups).acquire_owned().await, listener.accept().await) };
        match tokio::select! { accepted = accept => accepted, () = &mut stop => return Ok(()) } {
            (Ok(place), Ok((socket, peer))) => _ = tokio::spawn(startup::run(Arc::clone(&server), socket, peer, place)),
            // The process is out of files, or the client has gone.
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

fn acceptor(path: &Path) -> Result<tls::Acceptor> {
    let read = || {
        let mut properties =
            Properties::read(&tools_common::small_file::read(path)?).map_err(|error| error.to_string())?;
        let written = properties.clone();
        providers::resolve_for_client(&mut properties).map_err(|error| error.to_string())?;
        let others =
            properties.iter().filter(|it| !it.key.starts_with("ssl.") && !it.key.starts_with("config.providers"));
        if others.count() > 0 {
            note(&format!("warning: {}: configs other than ssl.* are ignored", path.display()));
        }
        let config = SslConfig::read(|name| properties.get(name)).map_err(|error| error.to_string());
        let acceptor = config.and_then(|config| tls::server(&config).map_err(|error| error.to_string()));
        acceptor.map_err(|why| Redaction::of(&written).hidden(&why).unwrap_or(why))
    };
    read().map_err(|why| anyhow!("--listen-config {}: {why}", path.display()))
}

impl Server {
    /// Asks the cluster whether this login is good. Connections with the same one share what they have learned.
    async fn user(&self, options: ClusterOptions) -> Result<Arc<User>, crate::sql::SqlError> {
        let new = User::connect(Arc::clone(&self.engine), options.clone(), self.registry.clone()).await?;
        let mut users = self.users.lock();
        let is_full = users.len() > CONNECTIONS_MAX;
        users.retain(|(_, user, at)| Arc::strong_count(user) > 1 || !is_full && at.elapsed() < USER_KEPT_FOR);
        if let Some((_, user, at)) = users.iter_mut().find(|(own, ..)| own.connect.login == options.connect.login) {
            *at = Instant::now();
            return Ok(Arc::clone(user));
        }
        users.push((options, Arc::clone(&new), Instant::now()));
        Ok(new)
    }
}
