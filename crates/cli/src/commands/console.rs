//! `milena console`: the cluster in a browser, and its schema registry.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use client::ClusterOptions;
use metadata::{
    config::{
        ServerConfig,
        server::{Anonymous, Oidc, WEB, WebConfig},
        value::{Address, parse_address},
    },
    network::Network,
};
use registry::Registry;
use serde_json::json;
use server::{
    net::listener::listening,
    runtime::{Server, StopSignals},
};
use storage::{Disk as _, OsDisk};

use super::node::{connector::Connector, http_users::HttpUsers};
use crate::context::{Context, Shared};

/// The default port of a console.
const PORT: u16 = 8081;

/// How many connections it keeps, and which part of the limit on open files they may take.
const CONNECTIONS_MAX: usize = 1024;
const OPEN_FILES_SHARE: usize = 8;

/// Serve the web console for cluster health, topics, groups, records, users, brokers and schemas
///
/// If --command-config specifies a SASL protocol but no credentials, people log in as cluster users. Otherwise,
/// everyone shares the console's credentials, and --anonymous controls access: by default, the console is read-only and
/// shows no records to other machines. The same address serves the schema registry and the HTTP records API.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena console
  milena console -b kafka:9092 --command-config admin.properties
  milena console --anonymous pages,records,changes,schemas --name staging
  milena console --listen 0.0.0.0:8081
  milena console --listen 0.0.0.0:8081 --allow-host console.kafka.svc
  milena console -b kafka:9092 --anonymous schemas,schema-changes")]
pub(crate) struct Console {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// The address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8081")]
    listen: String,
    /// Additional host names that browsers may use for the console, comma-separated. IP addresses, localhost and this
    /// machine's name are always allowed
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', value_parser = host_name)]
    allow_host: Vec<String>,
    /// What anonymous users may access with the console's credentials: a list of pages, records, changes, schemas and
    /// schema-changes [default: pages,schemas, and on loopback also records]
    #[arg(long, value_name = "WHAT,…")]
    anonymous: Option<Anonymous>,
    /// The cluster name shown on each page [default: the cluster ID]
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,
    /// Addresses or networks of proxies whose X-Forwarded-Proto and X-Forwarded-For headers are trusted. Logging in
    /// from another machine requires a proxy that terminates TLS
    #[arg(long, value_name = "ADDRESS,…", value_delimiter = ',', value_parser = network)]
    proxy: Vec<Network>,
}

fn network(text: &str) -> Result<Network, &'static str> {
    Network::parse(text.trim()).ok_or("expected an IP address or a network, such as 10.0.0.0/8")
}

/// Parses a name as browsers send it. Any other text would never match.
fn host_name(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if is_name { Ok(name.to_owned()) } else { Err("expected a complete host name, without http://, a port or *") }
}

/// Serves the console until Ctrl-C, SIGTERM or SIGHUP.
pub(crate) async fn run(context: &mut Context, command: &Console) -> Result<()> {
    let Some(address) = parse_address(&command.listen) else {
        bail!(crate::failure::Usage(format!("--listen {}: expected HOST:PORT", command.listen)));
    };
    let mut signals = StopSignals::catch()?;
    let bound = listening(&address.host, address.port);
    let (socket, address) = bound.with_context(|| format!("cannot listen on {}", command.listen))?;
    let lacks_login = context.options().lacks_login == Some(true);
    let mut options = options(context.options(), address, registry(context.options(), !lacks_login));
    (options.name, options.proxies) = (command.name.clone(), command.proxy.clone());
    options.program.clone_from(&context.out.program);
    options.hosts.extend(command.allow_host.iter().cloned());
    options.anonymous = command.anonymous.unwrap_or(Anonymous { schema_changes: false, ..options.anonymous });
    if lacks_login {
        if command.anonymous.is_some_and(|open| open != Anonymous::default()) {
            bail!(crate::failure::Usage("--anonymous requires credentials in the --command-config file".to_owned()));
        }
        (options.own, options.authority) = (None, Some(web::Authority::Cluster(context.options().clone().into())));
        options.anonymous = Anonymous::default();
        options.anonymous_setting = |open| format!("If the console has its own credentials, --anonymous {open}");
    }
    if context.out.is_json() {
        context.out.json(&json!({ "url": url(address, false) }))?;
    } else {
        let what = if options.has_pages() { "console" } else { "schema registry" };
        context.out.line(format!("The {what} is at {}", url(address, false)))?;
        context.out.line("Ctrl-C stops it.")?;
    }
    context.out.flush()?;
    tokio::select! {
        ended = web::serve(socket, options) => Ok(ended?),
        _ = signals.next() => Ok(()),
    }
}

fn registry(cluster: &ClusterOptions, is_eager: bool) -> Registry {
    let cluster = cluster.clone();
    Registry::new(move || Ok(cluster.clone()), registry::Options { is_eager, timeout: None })
}

/// The settings for a cluster without logins.
fn options(cluster: &ClusterOptions, address: SocketAddr, registry: Registry) -> web::Options {
    let own = cluster.clone();
    web::Options {
        own: Some(Arc::new(move || Ok(own.clone()))),
        authority: None,
        authenticates_certificates: false,
        realm: address.port().to_string(),
        name: None,
        session_key: None,
        single_sign_on: None,
        is_readonly: false,
        registry,
        program: crate::terminal::program(Some(&cluster.bootstrap), None),
        hosts: vec![server::net::host::canonical_name()],
        anonymous: Anonymous::usual(address.ip().is_loopback()),
        anonymous_setting: |open| format!("--anonymous {open}"),
        shows_records_locally: false,
        is_secured: false,
        tls: None,
        proxies: Vec::new(),
        read_rate: web::READ_RATE,
        connections_max: CONNECTIONS_MAX.min(OsDisk.open_files_max() / OPEN_FILES_SHARE).max(1),
    }
}

/// Lets a console use the logins of the node that it runs in.
fn secure(options: &mut web::Options, server: &Server, only_address: Option<String>) {
    let (connector, config) = (Connector::new(server, only_address), &server.node().config);
    let has_users = config.listeners.iter().any(|listener| listener.protocol.has_logins())
        || config.web.as_ref().is_some_and(|web| web.oidc.is_some() || web.authenticates_certificates);
    let users = HttpUsers { connector: connector.clone(), clock: server.clock() };
    options.authority = has_users.then(|| web::Authority::Node(Arc::new(users)));
    (options.own, options.is_secured) = (Some(Arc::new(move || connector.as_node()) as _), true);
    options.realm.clone_from(&server.node().cluster_id);
    options.program += " --command-config FILE";
}

/// What to open in a browser.
fn url(address: SocketAddr, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    match address.ip() {
        ip if ip.is_loopback() || ip.is_unspecified() => format!("{scheme}://localhost:{}", address.port()),
        _ => format!("{scheme}://{address}"),
    }
}

/// Lets a listener show the certificates of one of the node's.
fn certificates(server: &Server, listener: &str) -> Arc<web::Certificates> {
    let (certificates, listener) = (Arc::clone(server.certificates()), listener.to_owned());
    Arc::new(move || certificates.server_configs(&listener))
}

/// The console and the registry of development nodes.
pub(super) struct Beside<'a> {
    pub(super) servers: String,
    /// The host of the nodes. In a container, nobody would reach loopback.
    pub(super) host: &'a str,
    /// By default, it takes the usual port, or another one if that is in use.
    pub(super) port: Option<u16>,
    pub(super) anonymous: Option<Anonymous>,
    /// The node, if it runs in this process.
    pub(super) node: Option<(&'a Server, &'a Registry)>,
    pub(super) is_secured: bool,
}

/// Where they are, as far as they are on.
#[derive(Default)]
pub(super) struct Urls {
    pub(super) console: Option<String>,
    pub(super) registry: Option<String>,
}

impl Beside<'_> {
    pub(super) fn bind(host: &str, port: u16) -> io::Result<(TcpListener, SocketAddr)> {
        listening(if host == "localhost" { "127.0.0.1" } else { host }, port)
    }

    /// Serves them for as long as the process runs.
    pub(super) fn start(self) -> Result<Urls> {
        let cluster = ClusterOptions::bootstrap(&self.servers)?;
        let (socket, address) = match Self::bind(self.host, self.port.unwrap_or(PORT)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && self.port.is_none() => Self::bind(self.host, 0)?,
            bound => bound?,
        };
        let registry = self.node.map_or_else(|| registry(&cluster, false), |(_, registry)| registry.clone());
        let mut options = options(&cluster, address, registry);
        let usual = if self.is_secured {
            Anonymous::default()
        } else {
            Anonymous { schema_changes: true, changes: address.ip().is_loopback(), ..options.anonymous }
        };
        (options.anonymous, options.is_secured) = (self.anonymous.unwrap_or(usual), self.is_secured);
        options.shows_records_locally = self.anonymous.is_none();
        if let Some((server, _)) = self.node.filter(|_| self.is_secured) {
            let listener = &server.node().config.inter_broker_listener_name;
            secure(&mut options, server, Some(self.servers.clone()));
            options.tls = (!address.ip().is_loopback()).then(|| certificates(server, listener));
        }
        let (url, open, has_pages) = (url(address, options.tls.is_some()), options.anonymous, options.has_pages());
        serve(socket, options)?;
        Ok(Urls { console: has_pages.then(|| url.clone()), registry: (open.schemas || self.is_secured).then_some(url) })
    }

    /// The same, as lines for people: a name and a value.
    pub(super) fn lines(self) -> Vec<(&'static str, String)> {
        match self.start() {
            Ok(Urls { console, registry }) => [("console", console), ("registry", registry)]
                .into_iter()
                .filter_map(|it| Some((it.0, it.1?)))
                .collect(),
            Err(error) => vec![("console", format!("not available: {error}"))],
        }
    }
}

/// The console and the registry of a node, before the node runs.
pub(super) struct OfNode {
    socket: TcpListener,
    address: SocketAddr,
    config: WebConfig,
    /// The node's listener that it asks. In containers, others may advertise addresses that only work outside.
    asks: String,
}

impl OfNode {
    /// Takes the address in `milena.web.listener`, if there is one.
    pub(super) fn bind(config: &ServerConfig) -> Result<Option<Self>> {
        let (Some(web), asks) = (config.web.clone(), config.inter_broker_listener_name.clone()) else {
            return Ok(None);
        };
        let Address { host, port } = &web.listener;
        let bound = listening(host, *port);
        let (socket, address) =
            bound.with_context(|| format!("milena.web.listener: cannot listen on {host}:{port}"))?;
        Ok(Some(Self { socket, address, config: web, asks }))
    }

    /// Serves them for as long as the process runs.
    pub(super) fn serve(self, server: &Server, registry: &Registry) -> Result<()> {
        let asked = server.listeners().iter().find(|listener| listener.name == self.asks);
        let asked = asked.map(|listener| listener.address.to_string()).unwrap_or_default();
        let WebConfig { hosts, read_rate, anonymous, proxies, name, is_readonly, session_key, oidc, .. } = self.config;
        let mut options = options(&ClusterOptions::bootstrap(&asked)?, self.address, registry.clone());
        options.hosts.extend(hosts);
        if self.config.is_secured {
            secure(&mut options, server, None);
        }
        let single_sign_on =
            oidc.map(|Oidc { issuer, client_id: id, client_secret: secret, scope, name, principal_claim }| {
                let client = web::OpenIdClient { issuer, id, secret, scope, jvm: server.node().config.jvm.clone() };
                web::SingleSignOn { name, client, principal_claim }
            });
        let options = web::Options {
            name,
            is_readonly,
            session_key,
            single_sign_on,
            authenticates_certificates: self.config.authenticates_certificates,
            anonymous: anonymous.unwrap_or(options.anonymous),
            anonymous_setting: anonymous_setting_of_node,
            tls: server.node().config.has_https(WEB).then(|| certificates(server, WEB)),
            proxies,
            read_rate,
            ..options
        };
        let (address, anonymous, has_pages) = (self.address, options.anonymous, options.has_pages());
        serve(self.socket, options)?;
        // Its ids then answer even if the first request comes in an outage.
        registry.refresh(std::time::Duration::ZERO, drop);
        match has_pages {
            true => tracing::info!(%address, %anonymous, "serving the console and the schema registry"),
            false => tracing::info!(%address, %anonymous, "serving the schema registry"),
        }
        Ok(())
    }
}

fn anonymous_setting_of_node(open: Anonymous) -> String {
    let is_in_kubernetes = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    match (super::server::is_from_variables(), is_in_kubernetes) {
        (false, _) => format!("milena.web.anonymous={open}"),
        (true, false) => format!("KAFKA_MILENA_WEB_ANONYMOUS={open}"),
        // The chart generates all such variables from its values, and rejects them in extraEnv.
        (true, true) => {
            format!("`web.anonymous: [{open}]` in Helm values (without Helm, KAFKA_MILENA_WEB_ANONYMOUS={open})")
        }
    }
}

/// Serves them on a thread of their own.
fn serve(socket: TcpListener, options: web::Options) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let body = move || {
        if let Err(error) = runtime.block_on(web::serve(socket, options)) {
            tracing::error!(%error, "the console failed");
        }
    };
    std::thread::Builder::new().name("web".to_owned()).spawn(body).map(drop)
}
