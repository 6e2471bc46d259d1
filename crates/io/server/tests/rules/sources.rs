//! Connections to the source of a mirror, and the trial connection before a mirror is created.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener},
    sync::Arc,
    task::{Poll, Waker},
};

use metadata::{
    image::Configs,
    mirror::{MirrorConfig, config_name},
};
use mirroring::{SourceClient, Target};
use protocol::{
    ErrorCode, Writer,
    api::{self, Api, ApiKey},
    messages::{
        alter_user_scram_credentials::{AlterUserScramCredentialsRequest, ScramCredentialUpsertion},
        api_versions::{ApiVersion, ApiVersionsResponse},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        metadata::MetadataRequest,
    },
    status::{MirrorFault, MirrorFaultKind},
    types::Monotonic,
};
use security::sasl::scram::Hash;
use server_common::{Notify, RawResponse, SourceId};
use testkit::wait::assert_eventually;

use crate::{requests::CLUSTER, server::TestServer};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

type Settings<'a> = &'a [(&'a str, &'a str)];

fn jaas(password: &str) -> String {
    format!(r#"{PLAIN} username="ann" password="{password}";"#)
}

/// A server whose first listener has this security protocol, and the certificate that it presents.
fn source(protocol: &str, more: &[(&'static str, &'static str)]) -> (TestServer, &'static str) {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (&*pair.cert.pem().leak(), &*pair.signing_key.serialize_pem().leak());
    let map = format!("OUTSIDE:{protocol},NODES:PLAINTEXT,CONTROLLER:PLAINTEXT");
    let settings = [
        ("listeners", "OUTSIDE://127.0.0.1:0,NODES://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
        ("listener.security.protocol.map", &*map.leak()),
        ("inter.broker.listener.name", "NODES"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.outside.plain.sasl.jaas.config", &*format!(r#"{PLAIN} user_ann="hunter2";"#).leak()),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", certificate),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", certificate),
    ];
    let mut server = TestServer::closed_in("c291cmNlLWNsdXN0ZXItMQ", &[&settings, more].concat(), |_| ());
    server.open();
    (server, certificate)
}

/// Sets keys of the mirror `dr`.
fn alter(server: &TestServer, servers: &str, settings: Settings<'_>, validate_only: bool) -> (ErrorCode, String) {
    let config = |(key, value): (&str, &str)| AlterableConfig {
        name: config_name("dr", key).into(),
        config_operation: 0,
        value: Some(value.to_owned().into()),
    };
    let configs = settings.iter().copied().chain([("bootstrap.servers", servers)]).map(config).collect();
    let resources = vec![AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs }];
    let response = server.connect().ask(1, &IncrementalAlterConfigsRequest { resources, validate_only });
    let result = &response.responses[0];
    (result.error_code, result.error_message.as_ref().map(ToString::to_string).unwrap_or_default())
}

fn mirrors(server: &TestServer) -> Vec<MirrorConfig> {
    MirrorConfig::all(&server.server().node().image())
}

fn client_of(address: SocketAddr, settings: Settings<'_>) -> SourceClient {
    let mut values: Configs = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    values.insert("bootstrap.servers".to_owned(), address.to_string());
    SourceClient::new(Arc::new(MirrorConfig::new("dr", &values).unwrap()))
}

/// Sends Metadata from `server`, and returns the connection with the outcome.
fn call(server: &TestServer, client: &mut SourceClient) -> (SourceId, Result<RawResponse, MirrorFault>) {
    let (outbox, start) = (&server.server().node().outbox, Monotonic::default());
    let mut request = client.send(outbox, Target::Any, MetadataRequest::default(), i16::MAX, start.plus_ms(600_000));
    let mut outcome = Poll::Pending;
    assert_eventually("a response", || {
        outcome = client.poll(&mut request, start, Waker::noop());
        outcome.is_ready()
    });
    let Poll::Ready(outcome) = outcome else { unreachable!() };
    (request.connection().unwrap(), outcome)
}

#[test]
fn a_mirror_is_created_only_if_its_own_settings_reach_another_cluster() {
    let (source, certificate) = source("SASL_SSL", &[]);
    let provider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    let mut config = Configs::new();
    config.insert("config.providers".to_owned(), "dir".to_owned());
    config.insert("config.providers.dir.class".to_owned(), provider.to_owned());
    let mut destination = TestServer::closed_in(CLUSTER, &[], |server| server.references.providers = config);
    destination.open();
    std::fs::write(source.dir().path().join("password"), "hunter2").unwrap();
    let reference = |name| format!("${{dir:{}:{name}}}", source.dir().path().display());
    let (address, by_name) = (source.address().to_string(), format!("localhost:{}", source.address().port()));
    let (right, wrong, missing) = (jaas(&reference("password")), jaas("hunter3"), jaas(&reference("missing")));
    let (secret_as_type, other) = (reference("password"), rcgen::generate_simple_self_signed([]).unwrap().cert.pem());
    let secured = [
        ("security.protocol", "SASL_SSL"),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", &*right),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", certificate),
    ];
    let with = |key, value| secured.map(|setting| if setting.0 == key { (key, value) } else { setting }).to_vec();
    for (servers, settings, expected) in [
        (&address, with("sasl.jaas.config", &*wrong), "cannot authenticate to its source"),
        (&address, with("sasl.jaas.config", &*missing), "sasl.jaas.config: ${dir:"),
        (&address, with("sasl.mechanism", "SCRAM-SHA-256"), "is not enabled"),
        (&address, with("ssl.truststore.certificates", &*other), "TLS handshake failed"),
        (&address, with("ssl.truststore.type", &*secret_as_type), "check the reference in ssl.truststore.type"),
        (&by_name, secured.to_vec(), "not for localhost"),
        (&address, vec![], "check that security.protocol matches"),
        (&destination.address().to_string(), vec![], "must be another cluster"),
        (&address, [&secured[..], &[("source.cluster.id", "recorded")]].concat(), "not recorded"),
    ] {
        let (code, message) = alter(&destination, servers, &settings, false);
        assert_eq!(code, ErrorCode::INVALID_CONFIG, "{expected}: {message}");
        assert!(message.contains(expected) && !message.contains("hunter"), "{expected}: {message}");
    }
    assert_eq!(alter(&destination, &address, &secured, true), (ErrorCode::NONE, String::new()));
    assert_eq!(mirrors(&destination), []);

    // The first server does not speak TLS.
    let servers = format!("{},{address}", destination.address());
    assert_eq!(alter(&destination, &servers, &secured, false), (ErrorCode::NONE, String::new()));
    assert_eventually("the mirror", || !mirrors(&destination).is_empty());
    assert_eq!(mirrors(&destination)[0].source_cluster_id.as_ref(), Some(&source.server().node().cluster_id));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (_, message) = alter(&destination, &listener.local_addr().unwrap().to_string(), &[], false);
    assert!(message.contains("set sasl.jaas.config again"), "{message}");
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err(), "the stored password was on its way to a new server");
}

#[test]
fn a_client_certificate_comes_from_the_mirror_and_never_from_the_node() {
    let (server, certificate) = source("SSL", &[("ssl.client.auth", "required")]);
    let trust =
        [("security.protocol", "SSL"), ("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", certificate)];
    assert!(call(&server, &mut client_of(server.address(), &trust)).1.is_err());
    let file = &server.server().node().config.file;
    let own = ["ssl.keystore.type", "ssl.keystore.key", "ssl.keystore.certificate.chain"].map(|key| (key, &*file[key]));
    call(&server, &mut client_of(server.address(), &[trust, own].concat())).1.unwrap();
}

#[test]
fn a_connection_outlives_its_sasl_session_with_each_mechanism() {
    const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let settings = [
        ("connections.max.reauth.ms", "3000"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER"),
        ("listener.name.outside.scram-sha-256.sasl.jaas.config", &*format!("{SCRAM};").leak()),
        (
            "listener.name.outside.oauthbearer.sasl.jaas.config",
            &*format!("{OAUTH} unsecuredLoginStringClaim_sub=node;").leak(),
        ),
    ];
    let (server, _) = source("SASL_PLAINTEXT", &settings);
    let user = ScramCredentialUpsertion {
        name: "ann".into(),
        mechanism: 1,
        iterations: 4096,
        salt: b"salt".to_vec().into(),
        salted_password: Hash::Sha256.salt("hunter2", b"salt", 4096).into(),
    };
    let request = AlterUserScramCredentialsRequest { upsertions: vec![user], ..Default::default() };
    let added = server.connect_to(server.server().listeners()[1].address).ask(0, &request);
    assert_eq!(added.results[0].error_code, ErrorCode::NONE);
    let modules = [
        ("PLAIN", jaas("hunter2")),
        ("SCRAM-SHA-256", jaas("hunter2").replace(PLAIN, SCRAM)),
        ("OAUTHBEARER", format!(r#"{OAUTH} unsecuredLoginStringClaim_sub="ann";"#)),
    ];
    let mut clients = modules.map(|(mechanism, module)| {
        let sasl =
            [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", mechanism), ("sasl.jaas.config", &module)];
        client_of(server.address(), &sasl)
    });
    let mut connections = || {
        clients.each_mut().map(|client| {
            let (connection, outcome) = call(&server, client);
            outcome.map(|_| connection).unwrap()
        })
    };
    let first = connections();
    Notify::default().pause(std::time::Duration::from_millis(3100));
    assert_eq!(connections(), first);
}

/// Runs `call` against a mock of Apache Kafka 2.1, which sends what `respond` returns for the correlation ID.
fn call_mock(server: &TestServer, respond: impl FnOnce(i32) -> Vec<u8> + Send) -> Result<RawResponse, MirrorFault> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut client = client_of(listener.local_addr().unwrap(), &[]);
    std::thread::scope(|scope| {
        scope.spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut reader = stream.try_clone().unwrap();
            let mut expect = |key: ApiKey, version: i16| {
                let mut size = [0; 4];
                reader.read_exact(&mut size).unwrap();
                let mut frame = vec![0; u32::from_be_bytes(size) as usize];
                reader.read_exact(&mut frame).unwrap();
                assert_eq!(frame[..4], [key.0.to_be_bytes(), version.to_be_bytes()].concat());
                assert!(frame[10..].starts_with(b"milena-mirror-dr"));
                i32::from_be_bytes(frame[4..8].try_into().unwrap())
            };
            let api_keys = vec![ApiVersion { api_key: ApiKey::METADATA.0, min_version: 0, max_version: 7 }];
            let (mut writer, versions) = (Writer::new(), ApiVersionsResponse { api_keys, ..Default::default() });
            let id = expect(ApiKey::API_VERSIONS, 0);
            api::write_response(&mut writer, Api::of(ApiKey::API_VERSIONS).unwrap(), 0, id, &versions).unwrap();
            stream.write_all(&writer.into_bytes()).unwrap();
            stream.write_all(&respond(expect(ApiKey::METADATA, 7))).unwrap();
            // The node closes the connection after a failure, and once the client is dropped.
            assert_eq!(stream.read(&mut [0]).unwrap_or(0), 0);
        });
        let (_, outcome) = call(server, &mut client);
        drop(client);
        outcome
    })
}

#[test]
fn responses_may_be_large_but_not_malformed() {
    let server = TestServer::with(&[]);
    let frame = |size: i32, id: i32, body| [&size.to_be_bytes()[..], &id.to_be_bytes(), &vec![0; body]].concat();
    assert_eq!(call_mock(&server, |id| frame((64 << 20) + 4, id, 64 << 20)).unwrap().version(), 7);
    for (size, offset, expected) in
        [(i32::MAX, 0, "invalid response size"), (-1, 0, "invalid response size"), (4, 1, "does not match")]
    {
        let fault = call_mock(&server, |id| frame(size, id + offset, 0)).unwrap_err();
        assert!(fault.kind == MirrorFaultKind::Unreachable && fault.detail.contains(expected), "{fault:?}");
    }
}
