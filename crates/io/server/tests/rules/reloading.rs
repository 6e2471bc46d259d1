//! Stores and JAAS lines that were replaced while a node ran: they stay replaced, and references in them are resolved.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

use metadata::config::{BrokerLayers, ResourceType, ServerConfig, properties::Properties, resolved::Resolved};
use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    api::{FRAME_SIZE_LEN, request_frame},
    messages::{
        api_versions::ApiVersionsRequest,
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    stored::metadata::ConfigRecord,
    types::BrokerId,
};
use quorum::{Formatter, InitialVoters};
use security::{
    Credentials, Mechanism,
    login::{Login, Next},
    ssl::SslConfig,
};
use storage::disk::OsDisk;
use tempfile::TempDir;
use testkit::wait::assert_eventually;
use tls::rustls::{ClientConnection, StreamOwned};

use crate::{
    requests::{CLUSTER, START, new_id},
    server::{Client, WAIT_TIMEOUT},
};

/// The listeners' ports, as offsets from the cluster's first port. `ADMIN` has neither TLS nor logins.
const ADMIN: u16 = 0;
const CLIENTS: u16 = 1;
const CONTROLLER: u16 = 2;
const HTTP: u16 = 3;

const HEALTH: &[u8] = b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n";

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// The files of some nodes. `DIR` stands for their folder in all configs.
///
/// There are two CAs, `old` and `new`. `old.ca` trusts the first, `old.pem` is certified by it, and `both.ca` trusts
/// both. `old.crl` is its empty list, and `old-revoked.crl` revokes `old.pem`. The nodes begin with the first CA.
/// Providers may read the folder `secrets`.
struct Cluster {
    dir: TempDir,
    /// All nodes use the same ports, each on its own loopback address.
    first_port: u16,
    size: i32,
    /// The last lines of each node's file.
    more: String,
}

impl Cluster {
    fn new(size: i32, clients: &str, controller: &str, more: &str) -> Self {
        let first_port = testkit::ports::reserve(4).unwrap();
        let protocols = format!("ADMIN:PLAINTEXT,CLIENTS:{clients},CONTROLLER:{controller}");
        let more = format!("listener.security.protocol.map={protocols}\n{more}");
        let cluster = Self { dir: TempDir::new().unwrap(), first_port, size, more };
        std::fs::create_dir(cluster.dir.path().join("secrets")).unwrap();
        let both = ["old", "new"].map(|name| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            let (of_ca, key) = (rcgen::KeyPair::generate().unwrap(), rcgen::KeyPair::generate().unwrap());
            let ca = params.self_signed(&of_ca).unwrap().pem();
            let (issuer, mut own) = (rcgen::Issuer::new(params, of_ca), rcgen::CertificateParams::default());
            own.serial_number = Some(7.into());
            let own = own.signed_by(&key, &issuer).unwrap();
            cluster.write(&format!("{name}.crl"), &list(&issuer, &[]));
            cluster.write(&format!("{name}-revoked.crl"), &list(&issuer, &[7]));
            cluster.write(&format!("{name}.pem"), &(key.serialize_pem() + &own.pem()));
            cluster.write(&format!("{name}.ca"), &ca);
            ca
        });
        cluster.write("both.ca", &both.concat());
        cluster
    }

    fn in_dir(&self, text: &str) -> String {
        text.replace("DIR", &self.dir.path().display().to_string())
    }

    /// Replaces a file at once, so that no node sees half of it.
    fn write(&self, file: &str, text: &str) {
        let next = self.dir.path().join("next");
        std::fs::write(&next, text).unwrap();
        std::fs::rename(next, self.dir.path().join(file)).unwrap();
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(file)).unwrap()
    }

    fn address(&self, id: i32, port: u16) -> SocketAddr {
        format!("127.0.1.{id}:{}", self.first_port + port).parse().unwrap()
    }

    fn config(&self, id: i32) -> ServerConfig {
        let [admin, clients, controller, http] = [ADMIN, CLIENTS, CONTROLLER, HTTP].map(|port| self.address(id, port));
        let voters = (1..=self.size).map(|id| format!("{id}@{}", self.address(id, CONTROLLER))).collect::<Vec<_>>();
        let package = "org.apache.kafka.common.config.provider";
        let text = format!(
            "process.roles=broker,controller\nnode.id={id}\nlog.dirs=DIR/{id}\ncontroller.quorum.voters={}\n\
             listeners=ADMIN://{admin},CLIENTS://{clients},CONTROLLER://{controller}\nmilena.http.listener={http}\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=ADMIN\n\
             ssl.keystore.type=PEM\nssl.keystore.location=DIR/old.pem\nssl.endpoint.identification.algorithm=\n\
             ssl.truststore.type=PEM\nssl.truststore.location=DIR/old.ca\nssl.client.auth=required\n\
             sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             config.providers=file,dir\nconfig.providers.file.class={package}.FileConfigProvider\n\
             config.providers.file.param.allowed.paths=DIR/secrets\n\
             config.providers.dir.class={package}.DirectoryConfigProvider\n{}",
            voters.join(","),
            self.more
        );
        let mut file = Properties::parse(&self.in_dir(&text)).unwrap();
        let references = providers::resolve_for_node(&mut file).unwrap();
        ServerConfig { references, ..ServerConfig::from_properties(&file).0.unwrap() }
    }

    /// Starts a node. Only its controller's listener is open then.
    fn start(&self, id: i32) -> Server {
        let config = self.config(id);
        let format =
            Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records: quorum::default_records() };
        if !self.dir.path().join(id.to_string()).exists() {
            quorum::format(&OsDisk, &config, &format, true, &mut new_id, START.wall).unwrap();
        }
        Server::start(config).unwrap()
    }

    fn run<const N: usize>(&self, ids: [i32; N]) -> [Server; N] {
        ids.map(|id| self.start(id)).map(open)
    }

    /// Sets a config of the broker `id` at the broker `via`.
    fn set(&self, via: i32, id: i32, name: &str, value: &str) -> Result<(), String> {
        let mut result = Ok(());
        // On a busy machine, a voter may be silent for a while.
        assert_eventually("enough voters run", || {
            result = self.set_once(via, id, name, value);
            !result.as_ref().is_err_and(|refusal| refusal.contains("would lose its majority while"))
        });
        result
    }

    fn set_once(&self, via: i32, id: i32, name: &str, value: &str) -> Result<(), String> {
        let config = AlterableConfig {
            name: name.to_owned().into(),
            config_operation: 0,
            value: Some(self.in_dir(value).into()),
        };
        let resource = AlterConfigsResource {
            resource_type: ResourceType::Broker.code(),
            resource_name: id.to_string().into(),
            configs: vec![config],
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        let answer = Client::to(self.address(via, ADMIN)).ask(1, &request).responses.remove(0);
        match answer.error_code {
            ErrorCode::NONE => Ok(()),
            _ => Err(answer.error_message.unwrap_or_default().to_text().into_owned()),
        }
    }

    /// Whether a client with a certificate of one CA, that trusts some CAs, gets an answer.
    fn admits(&self, id: i32, port: u16, certified_by: &str, trusts: &str) -> bool {
        is_answered(&mut self.connect(id, port, certified_by, trusts), port)
    }

    fn connect(&self, id: i32, port: u16, certified_by: &str, trusts: &str) -> TlsStream {
        let (own, trusted) =
            (self.in_dir(&format!("DIR/{certified_by}.pem")), self.in_dir(&format!("DIR/{trusts}.ca")));
        let config = SslConfig::read(|name| match name {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM"),
            "ssl.keystore.location" => Some(own.as_str()),
            "ssl.truststore.location" => Some(trusted.as_str()),
            "ssl.endpoint.identification.algorithm" => Some(""),
            _ => None,
        });
        let connector = tls::client(&config.unwrap()).unwrap();
        let connection = ClientConnection::new(Arc::clone(&connector.config), connector.server_name("node")).unwrap();
        let socket = TcpStream::connect(self.address(id, port)).unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        StreamOwned::new(connection, socket)
    }

    /// The response of `/health`, without TLS.
    fn health(&self, id: i32) -> String {
        let (mut probe, mut response) = (TcpStream::connect(self.address(id, HTTP)).unwrap(), String::new());
        probe.write_all(HEALTH).unwrap();
        probe.read_to_string(&mut response).unwrap();
        response
    }

    /// The connection of a user who could log in.
    fn log_in(&self, id: i32, port: u16, user: &str, password: &str) -> Option<Client> {
        let credentials = Credentials::new(Mechanism::Plain, user.to_owned(), self.in_dir(password).into());
        let (mut login, mut frame) = Login::begin(&credentials, String::new(), 2);
        let mut client = Client::to(self.address(id, port));
        loop {
            client.send(&frame);
            match login.receive(&client.receive()?[FRAME_SIZE_LEN..]).ok()? {
                Next::Send(next) => frame = next,
                Next::Ask(question) => panic!("a password needs no {question:?}"),
                Next::Done { .. } => return Some(client),
            }
        }
    }
}

type TlsStream = StreamOwned<ClientConnection, TcpStream>;

fn is_answered(stream: &mut TlsStream, port: u16) -> bool {
    let mut start = [0; FRAME_SIZE_LEN];
    if port == HTTP {
        return stream.write_all(HEALTH).and_then(|()| stream.read_exact(&mut start)).is_ok();
    }
    let request = request_frame(&ApiVersionsRequest::default(), 0, 1, None).unwrap();
    stream.write_all(&request).and_then(|()| stream.read_exact(&mut start)).is_ok()
        && stream.read_exact(&mut vec![0; u32::from_be_bytes(start) as usize]).is_ok()
}

/// A list of revoked certificates, as PEM.
fn list(issuer: &rcgen::Issuer<'_, rcgen::KeyPair>, serials: &[u64]) -> String {
    let (this_update, next_update) = (rcgen::date_time_ymd(2020, 1, 1), rcgen::date_time_ymd(4000, 1, 1));
    let revoked = |serial: &u64| rcgen::RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: this_update,
        reason_code: None,
        invalidity_date: None,
    };
    let params = rcgen::CertificateRevocationListParams {
        this_update,
        next_update,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(revoked).collect(),
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    params.signed_by(issuer).unwrap().pem().unwrap()
}

fn open(mut server: Server) -> Server {
    assert_eventually("the node is up", || server.node().is_up());
    assert_eq!(server.open().unwrap(), None);
    server
}

fn stop<const N: usize>(servers: [Server; N]) {
    std::thread::scope(|scope| {
        for server in servers {
            scope.spawn(|| server.stop().unwrap());
        }
    });
}

#[test]
fn a_node_restarts_while_a_thread_still_refers_to_its_previous_run() {
    let cluster = Cluster::new(1, "PLAINTEXT", "PLAINTEXT", "");
    let servers = cluster.run([1]);
    let previous = Arc::clone(servers[0].node());
    stop(servers);
    let servers = cluster.run([1]);
    assert!(servers[0].node().is_up() && !Arc::ptr_eq(&previous, servers[0].node()));
    stop(servers);
}

#[test]
fn a_ca_that_was_removed_is_not_trusted_after_a_restart() {
    let own = "listener.name.http.ssl.keystore.location=DIR/old.pem\nlistener.name.http.ssl.client.auth=required";
    let cluster = Cluster::new(1, "SSL", "PLAINTEXT", own);
    let servers = cluster.run([1]);
    for listener in ["clients", "http"] {
        cluster.set(1, 1, &format!("listener.name.{listener}.ssl.truststore.location"), "DIR/new.ca").unwrap();
        cluster.set(1, 1, &format!("listener.name.{listener}.ssl.keystore.location"), "DIR/new.pem").unwrap();
    }
    stop(servers);
    let servers = cluster.run([1]);
    for port in [CLIENTS, HTTP] {
        assert!(!cluster.admits(1, port, "old", "both"), "{port}");
        assert!(cluster.admits(1, port, "new", "new"), "{port}");
    }
    stop(servers);
}

#[test]
fn a_certificate_that_is_revoked_loses_its_connections() {
    let more = "ssl.truststore.location=DIR/both.ca\nmilena.ssl.crl.location=DIR/lists\n\
                listener.name.controller.milena.ssl.crl.location=\n\
                listener.name.http.ssl.keystore.location=DIR/old.pem\nlistener.name.http.ssl.client.auth=required";
    let cluster = Cluster::new(1, "SSL", "SSL", more);
    let revoking = cluster.read("old.crl") + &cluster.read("new-revoked.crl");
    cluster.write("lists", &(cluster.read("old.crl") + &cluster.read("new.crl")));
    cluster.write("others", &revoking);
    let servers = cluster.run([1]);
    let connect = |port| ["old", "new"].map(|certified_by| cluster.connect(1, port, certified_by, "old"));
    let ask = |streams: &mut [TlsStream; 2]| streams.each_mut().map(|stream| is_answered(stream, CLIENTS));
    let (mut clients, mut nodes) = (connect(CLIENTS), connect(CONTROLLER));
    assert_eq!([ask(&mut clients), ask(&mut nodes)], [[true; 2]; 2]);

    // A store that cannot be used holds back no list.
    let trusted = cluster.read("both.ca");
    cluster.write("both.ca", "half a file");
    cluster.write("lists", &revoking);
    for port in [CLIENTS, HTTP] {
        assert_eventually("the list counts", || !cluster.admits(1, port, "new", "old"));
        assert!(cluster.admits(1, port, "old", "old"), "{port}");
    }
    assert_eventually("the revoked one is closed", || ask(&mut clients) == [true, false]);
    assert_eq!(ask(&mut nodes), [true; 2], "this listener has no lists");

    cluster.write("both.ca", &trusted);
    let config = "listener.name.controller.milena.ssl.crl.location";
    let refusal = cluster.set(1, 1, config, "DIR/none").unwrap_err();
    assert!(refusal.contains(&cluster.in_dir("milena.ssl.crl.location=DIR/none")), "{refusal}");
    cluster.set(1, 1, config, "DIR/others").unwrap();
    assert_eventually("the revoked one is closed", || ask(&mut nodes) == [true, false]);
    stop(servers);

    cluster.write("lists", "");
    let refusal = Server::start(cluster.config(1)).err().unwrap().to_string();
    assert!(refusal.contains(&cluster.in_dir("milena.ssl.crl.location=DIR/lists")), "{refusal}");
}

#[test]
fn a_finished_change_of_the_ca_between_nodes_survives_a_restart() {
    let cluster = Cluster::new(3, "SSL", "SSL", "inter.broker.listener.name=CLIENTS");
    let servers = cluster.run([1, 2, 3]);
    for (store, file, certified_by, trusts, is_admitted) in [
        ("truststore", "DIR/both.ca", "new", "old", true),
        ("keystore", "DIR/new.pem", "new", "new", true),
        ("truststore", "DIR/new.ca", "old", "new", false),
    ] {
        let all = [1, 2, 3].map(|id| [(id, "clients", CLIENTS), (id, "controller", CONTROLLER)]).concat();
        for (id, listener, _) in &all {
            cluster.set(*id, *id, &format!("listener.name.{listener}.ssl.{store}.location"), file).unwrap();
        }
        for (id, _, port) in all {
            assert_eventually(file, || cluster.admits(id, port, certified_by, trusts) == is_admitted);
        }
    }
    stop(servers);

    let first = cluster.start(1);
    assert!(!cluster.admits(1, CONTROLLER, "old", "both"), "without a quorum, its own disk tells it");
    assert!(cluster.admits(1, CONTROLLER, "new", "new"));
    let servers = [first, cluster.start(2), cluster.start(3)].map(open);
    for id in [1, 2, 3] {
        assert!(cluster.admits(id, CLIENTS, "new", "new") && !cluster.admits(id, CLIENTS, "old", "both"));
    }
    stop(servers);
}

#[test]
fn a_controller_closes_what_it_admitted_before_it_knew_of_a_change() {
    let name = "listener.name.controller.plain.sasl.jaas.config";
    let line = |users: &str| format!("{PLAIN} username=\"node\" password=\"n\" user_node=\"n\" {users};");
    let cluster = Cluster::new(3, "PLAINTEXT", "SASL_PLAINTEXT", &format!("{name}={}", line("user_ann=\"a\"")));
    let [first, second, third] = cluster.run([1, 2, 3]);
    cluster.set(3, 3, name, &line("user_bob=\"b\"")).unwrap();
    assert_eventually("it knows", || cluster.log_in(3, CONTROLLER, "bob", "b").is_some());
    stop([third]);
    assert_eventually("the others go on", || cluster.set(1, 3, name, &line("user_eve=\"e\"")).is_ok());
    stop([first, second]);

    let third = cluster.start(3);
    assert!(cluster.log_in(3, CONTROLLER, "ann", "a").is_none(), "its own disk tells it");
    let mut bob = cluster.log_in(3, CONTROLLER, "bob", "b").expect("it cannot know better");
    let servers = [cluster.start(1), cluster.start(2), third].map(open);
    bob.assert_closed("the metadata had replaced that line");
    assert!(cluster.log_in(3, CONTROLLER, "bob", "b").is_none() && cluster.log_in(3, CONTROLLER, "eve", "e").is_some());
    stop(servers);
}

#[test]
fn the_login_of_a_voter_stays_while_the_quorum_depends_on_it() {
    let name = "listener.name.controller.plain.sasl.jaas.config";
    let line = |more: &str| format!("{PLAIN} username=\"node\" password=\"n\" user_node=\"n\" {more};");
    let cluster = Cluster::new(3, "PLAINTEXT", "SASL_PLAINTEXT", &format!("{name}={}", line("")));
    let [first, second, third] = cluster.run([1, 2, 3]);
    stop([third]);
    let mut users = (0..).map(|at| line(&format!("user_u{at}=\"p\"")));
    assert_eventually("it is refused", || {
        let refusal = cluster.set_once(1, 1, name, &users.next().unwrap()).err();
        refusal.is_some_and(|refusal| refusal.contains("while node 3 is down"))
    });
    let [third] = cluster.run([3]);
    cluster.set(1, 1, name, &line("user_ann=\"a\"")).unwrap();
    stop([first, second, third]);
}

#[test]
fn a_login_line_that_cuts_a_node_off_is_refused_or_can_be_switched_off() {
    let name = "listener.name.controller.plain.sasl.jaas.config";
    let good = format!("{PLAIN} username=\"node\" password=\"n\" user_node=\"n\";");
    let nameless = format!("{PLAIN} user_node=\"n\";");
    let mut cluster = Cluster::new(3, "PLAINTEXT", "SASL_PLAINTEXT", &format!("{name}={good}\n"));
    let [first, second, third] = cluster.run([1, 2, 3]);
    assert!(cluster.set(3, 3, name, &nameless).unwrap_err().contains("this node has no credentials"));
    let mistyped = good.replace("password=\"n\"", "password=\"m\"");
    assert!(cluster.set(3, 3, name, &mistyped).unwrap_err().contains("does not match its user"));
    let mechanisms = "listener.name.controller.sasl.enabled.mechanisms";
    assert!(cluster.set(3, 3, mechanisms, "SCRAM-SHA-512").unwrap_err().contains("must be in"));
    // Another broker cannot try it.
    cluster.set(1, 3, name, &nameless).unwrap();
    let has_it = |server: &Server| {
        server.node().metadata_cache.config_layers(&server.node().image()).per_broker.contains_key(name)
    };
    assert_eventually("it is on the disk", || has_it(&third));
    stop([third]);
    cluster.more.push_str("milena.controller.listener.static=true\n");
    let [third] = cluster.run([3]);
    stop([first, second, third]);
}

#[test]
fn a_reference_that_names_nothing_usable_has_no_value_and_is_not_repeated() {
    let config = Cluster::new(1, "SSL", "PLAINTEXT", "").config(1);
    for (name, value) in [
        ("listener.name.clients.ssl.truststore.certificates", ""),
        ("listener.name.clients.ssl.truststore.location", "\n"),
        ("listener.name.clients.milena.ssl.crl.location", ""),
        ("listener.name.clients.ssl.keystore.location", "a.jkspassword=hunter2"),
        ("sasl.mechanism.inter.broker.protocol", "hunter2"),
        ("listener.name.clients.sasl.enabled.mechanisms", "PLAIN,hunter2"),
    ] {
        let own = [(name.to_owned(), "${file:f:key}".to_owned())].into();
        let layers = BrokerLayers { per_broker: &own, ..BrokerLayers::of_file(&config.file) };
        let configs = Resolved::new(&config, layers, None, &|_| Ok(value.to_owned()));
        assert!(matches!(configs.unresolved(), [one] if !one.to_string().contains("hunter2")), "{name}");
    }
}

#[test]
fn a_misspelt_config_of_tls_is_refused_at_run_time() {
    let cluster = Cluster::new(1, "SSL", "PLAINTEXT", "");
    let servers = cluster.run([1]);
    for (name, words) in [
        ("listener.name.cleints.milena.ssl.crl.location", "has no entry for CLEINTS"),
        ("listener.name.clients.milena.ssl.crl.locaton", "does not exist in Apache Kafka or Milena"),
        ("listeners.name.clients.ssl.truststore.location", "does not exist in Apache Kafka or Milena"),
        ("listener.name.ssl.truststore.location", "does not exist in Apache Kafka or Milena"),
    ] {
        assert!(cluster.set(1, 1, name, "DIR/old.crl").unwrap_err().contains(words), "{name}");
    }
    let folder = cluster.set(1, 1, "listener.name.clients.milena.ssl.crl.location", "DIR/secrets");
    assert!(folder.unwrap_err().contains("not a regular file"));
    stop(servers);
}

#[test]
fn references_count_for_a_listener_with_a_dot_in_its_name() {
    let cluster = Cluster::new(1, "PLAINTEXT", "PLAINTEXT", "");
    let (jaas, auth) = ("listener.name.in.a.plain.sasl.jaas.config", "listener.name.in.a.ssl.client.auth");
    let own = [(jaas, format!("{PLAIN} user_app=\"${{file:f:app}}\";")), (auth, "${file:f:auth}".to_owned())];
    let (config, own) = (cluster.config(1), own.map(|(name, value)| (name.to_owned(), value)).into());
    let layers = BrokerLayers { per_broker: &own, ..BrokerLayers::of_file(&config.file) };
    let configs = Resolved::new(&config, layers, None, &|_| Err("there is no such file".to_owned()));
    assert_eq!(config.logins(configs.layers()).password("IN.A", "app"), None);
    assert!(configs.missing_for_tls("IN.A").is_some() && configs.missing_for_tls("IN").is_none());
}

#[test]
fn a_listener_stays_closed_until_its_own_store_can_be_read() {
    let cluster = Cluster::new(1, "SSL", "SSL", "");
    let servers = cluster.run([1]);
    cluster.write("own.ca", &cluster.read("both.ca"));
    for listener in ["clients", "controller"] {
        cluster.set(1, 1, &format!("listener.name.{listener}.ssl.truststore.location"), "DIR/own.ca").unwrap();
    }
    stop(servers);
    cluster.write("own.ca", "damaged");

    let server = cluster.start(1);
    assert!(!cluster.admits(1, CONTROLLER, "old", "old"), "the store of the file does not count");
    let opening = std::thread::spawn(|| open(server));
    assert_eventually("other listeners open", || TcpStream::connect(cluster.address(1, ADMIN)).is_ok());
    let health = cluster.health(1);
    assert!(health.starts_with("HTTP/1.1 503") && health.contains("listener CLIENTS"), "{health}");
    assert_eq!(TcpStream::connect(cluster.address(1, CLIENTS)).unwrap_err().kind(), ErrorKind::ConnectionRefused);

    cluster.write("own.ca", &cluster.read("both.ca"));
    let server = opening.join().unwrap();
    assert!(cluster.admits(1, CLIENTS, "new", "old"));
    assert_eventually("the controller's, too", || cluster.admits(1, CONTROLLER, "new", "old"));
    stop([server]);
}

#[test]
fn a_broker_with_a_closed_listener_does_not_join_until_its_config_is_corrected() {
    let name = "listener.name.clients.ssl.truststore.location";
    let cluster = Cluster::new(3, "SSL", "PLAINTEXT", "");
    let [first, second, third] = cluster.run([1, 2, 3]);
    stop([third]);
    assert_eventually("the others go on", || cluster.set(1, 3, name, "DIR/none.ca").is_ok());
    let registration = || first.node().image().cluster.broker(BrokerId(3)).unwrap().epoch;
    let last = registration();

    let third = cluster.start(3);
    assert_eventually("it has read the config", || cluster.health(3).contains("listener CLIENTS"));
    // Meanwhile, it would have registered.
    for round in 0..20 {
        let value = (1_000_000 + round).to_string();
        assert_eventually("it is set", || cluster.set(1, 3, "log.retention.bytes", &value).is_ok());
        let node = third.node();
        assert_eventually("it follows", || {
            node.metadata_cache.config_layers(&node.image()).text("log.retention.bytes") == Some(&value)
        });
    }
    assert!(registration() == last && !third.node().is_up());
    cluster.set(1, 3, name, "DIR/new.ca").unwrap();
    let third = open(third);
    assert!(cluster.admits(3, CLIENTS, "new", "old") && !cluster.admits(3, CLIENTS, "old", "old"));
    stop([first, second, third]);
}

#[test]
fn the_text_of_a_reference_is_never_a_password() {
    let (name, reference) = ("listener.name.clients.plain.sasl.jaas.config", "${file:DIR/secrets/users:app}");
    let cluster = Cluster::new(1, "SASL_PLAINTEXT", "PLAINTEXT", &format!("{name}={PLAIN} user_ann=\"a\";"));
    let gets_in = |user, password| cluster.log_in(1, CLIENTS, user, password).is_some();
    let line = format!("{PLAIN} user_app=\"{reference}\";");
    let servers = cluster.run([1]);
    cluster.write("secrets/users", "app=first");
    assert!(cluster.set(1, 1, name, &line.replace('}', "")).unwrap_err().contains("missing its closing }"));
    cluster.set(1, 1, name, &line).unwrap();
    assert!(!gets_in("app", reference) && gets_in("app", "first"));
    let image = servers[0].node().image();
    assert_eq!(servers[0].node().metadata_cache.config_layers(&image).per_broker[name], cluster.in_dir(&line));

    cluster.write("secrets/users", "app=second");
    cluster.set(1, 1, name, &line).unwrap();
    assert_eventually("the same reference renews it", || gets_in("app", "second"));
    cluster.write("secrets/users", "");
    assert!(cluster.set(1, 1, name, &line).unwrap_err().contains("no line app="));
    assert!(gets_in("app", "second"), "the last value stays");

    stop(servers);
    let servers = cluster.run([1]);
    assert!(!gets_in("app", reference) && !gets_in("app", "") && !gets_in("ann", "a"));
    cluster.write("secrets/users", &format!("app=third\nline={PLAIN} user_app=\"fourth\";"));
    assert_eventually("the periodic check reads it", || gets_in("app", "third"));
    cluster.set(1, 1, name, "${file:DIR/secrets/users:line}").unwrap();
    assert!(gets_in("app", "fourth"));
    stop(servers);
}

#[test]
fn certificates_that_references_name_are_renewed() {
    let references = [("key", "${dir:DIR/secrets:tls.key}"), ("certificate.chain", "${dir:DIR/secrets:tls.crt}")];
    let references = references.map(|(name, value)| (format!("listener.name.clients.ssl.keystore.{name}"), value));
    let lines = references.each_ref().map(|(name, value)| format!("{name}={value}\n")).concat();
    let cluster = Cluster::new(1, "SSL", "PLAINTEXT", &format!("{lines}listener.name.clients.ssl.keystore.location="));
    let renew = |ca: &str| {
        let both = cluster.read(&format!("{ca}.pem"));
        let (key, certificate) = both.split_at(both.find("-----BEGIN CERTIFICATE").unwrap());
        cluster.write("secrets/tls.key", key);
        cluster.write("secrets/tls.crt", certificate);
    };
    renew("old");
    let servers = cluster.run([1]);
    renew("new");
    assert_eventually("in the file", || cluster.admits(1, CLIENTS, "old", "new"));
    references.iter().for_each(|(name, value)| cluster.set(1, 1, name, value).unwrap());
    renew("old");
    assert_eventually("in the metadata", || cluster.admits(1, CLIENTS, "old", "old"));
    stop(servers);
}

#[test]
fn a_user_who_alters_configs_reads_nothing_through_references() {
    let cluster = Cluster::new(1, "SASL_SSL", "PLAINTEXT", "");
    let secret = "hidden-value";
    cluster.write("outside", &format!("key={secret}"));
    cluster
        .write("secrets/values", &cluster.in_dir(&format!("key={secret}\nstore=DIR/{secret}.ca\njunk=DIR/{secret}")));
    cluster.write(&format!("{secret}.ca"), &cluster.read("new.ca"));
    cluster.write(secret, "no store");
    let servers = cluster.run([1]);
    let set = |name: &str, value: &str| cluster.set(1, 1, &format!("listener.name.clients.{name}"), value);
    let (allowed, jaas) = ("${file:DIR/secrets/values:key}", "plain.sasl.jaas.config");
    for (name, value, reason) in [
        ("ssl.truststore.location", allowed, "cannot read"),
        ("ssl.truststore.location", "${file:DIR/secrets/values:junk}", "cannot use TLS"),
        ("ssl.truststore.type", allowed, "use JKS"),
        ("ssl.enabled.protocols", allowed, "use TLSv1.2"),
        (jaas, allowed, "an invalid value"),
        (jaas, &format!("{allowed} required;"), "an invalid value"),
        (jaas, &format!("{PLAIN} user_a=\"${{file:DIR/outside:key}}\";"), "allowed.paths"),
        (jaas, &format!("{PLAIN} user_a=\"${{env:HOME}}\";"), "provider that is not listed"),
    ] {
        let message = set(name, value).expect_err(value);
        assert!(message.contains(reason) && !message.contains(secret), "{name}={value}: {message}");
    }
    for (name, value) in [
        ("config.providers", "env"),
        ("config.providers.file.param.allowed.paths", "/"),
        ("max.connections.per.ip.overrides", allowed),
    ] {
        cluster.set(1, 1, name, value).expect_err(name);
    }

    let store = "${file:DIR/secrets/values:store}";
    set("ssl.truststore.location", store).unwrap();
    let resource = DescribeConfigsResource {
        resource_type: ResourceType::Broker.code(),
        resource_name: "1".into(),
        ..DescribeConfigsResource::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], include_synonyms: true, ..Default::default() };
    let described = format!("{:?}", Client::to(cluster.address(1, ADMIN)).ask(4, &request));
    assert!(described.contains(&cluster.in_dir(store)) && !described.contains(secret));
    stop(servers);
}

#[test]
fn the_metrics_are_not_open_if_configs_ask_for_certificates() {
    let name = "listener.name.http.ssl.client.auth";
    let cluster = Cluster::new(1, "PLAINTEXT", "PLAINTEXT", "");
    let servers = cluster.run([1]);
    let advice = "listener.name.http.ssl.keystore.location";
    assert!(cluster.set(1, 1, name, "required").unwrap_err().contains(advice));
    stop(servers);
    let cluster = Cluster { more: format!("{}\n{name}=required", cluster.more), ..cluster };
    let message = Server::start(cluster.config(1)).unwrap_err().to_string();
    assert!(message.contains(name) && message.contains(advice), "{message}");
}

#[test]
fn a_plugin_that_apache_kafka_has_left_in_the_metadata_stops_the_start() {
    let cluster = Cluster::new(1, "PLAINTEXT", "PLAINTEXT", "");
    let name = "listener.name.clients.plain.sasl.server.callback.handler.class";
    let (resource_type, value) = (ResourceType::Broker.code(), Some("com.example.Hashes".into()));
    let mut records = quorum::default_records();
    records.push(ConfigRecord { resource_type, resource_name: "1".into(), name: name.into(), value }.into());
    let format = Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records };
    quorum::format(&OsDisk, &cluster.config(1), &format, true, &mut new_id, START.wall).unwrap();
    let mut server = cluster.start(1);
    let error = server.open().unwrap_err().to_string();
    assert!(error.contains(name), "{error}");
    assert!(TcpStream::connect(cluster.address(1, CLIENTS)).is_err());
    stop([server]);
}
