//! How commands reach a registry at a URL: proxies, tokens and redirects.

use std::{
    fs,
    io::BufRead as _,
    net::TcpListener,
    sync::{Arc, Mutex},
    thread,
};

use super::*;
use crate::remedies::site::run;

const EMPTY: (&str, &str) = ("200 OK", "[]");
const CHALLENGE: (&str, &str) = (
    "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"Milena\", charset=\"UTF-8\"",
    r#"{"error_code":401,"message":"Authenticate."}"#,
);

const CLUSTER_LOGIN: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required username=\"bob\" password=\"hush\";\n";

/// A registry or a proxy that records the heads of its requests.
struct Mock {
    port: u16,
    heads: Arc<Mutex<String>>,
}

impl Mock {
    /// Responds with a status line, which headers may follow, and a body.
    fn responding((status, body): (&'static str, &'static str)) -> Self {
        Self::start(move |mut stream| {
            _ = write!(
                stream,
                "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
        })
    }

    /// Accepts each CONNECT, and leads it to this port, whichever host it names.
    fn tunnel_to(port: u16) -> Self {
        Self::start(move |mut client| {
            let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
            client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").unwrap();
            for (from, to) in [(&client, &server), (&server, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(std::net::Shutdown::Both)));
            }
        })
    }

    fn start(serve: impl Fn(TcpStream) + Send + 'static) -> Self {
        let (listener, heads) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Mutex<String>>::default());
        let mock = Self { port: listener.local_addr().unwrap().port(), heads: Arc::clone(&heads) };
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let lines = io::BufReader::new(&stream).lines().map_while(Result::ok);
                let head = lines.take_while(|line| !line.is_empty()).map(|line| line + "\n").collect::<String>();
                heads.lock().unwrap().push_str(&head);
                serve(stream);
            }
        });
        mock
    }

    fn url(&self) -> String {
        Web(self.port).url()
    }

    fn as_proxy(&self) -> String {
        format!("proxy.host=127.0.0.1\nproxy.port={}\n", self.port)
    }

    /// The options of the JVM that send everything here. The empty list stops loopback from being exempt.
    fn as_jvm_proxy(&self, scheme: &str) -> String {
        format!("-D{scheme}.proxyHost=127.0.0.1 -D{scheme}.proxyPort={} -Dhttp.nonProxyHosts=", self.port)
    }

    /// The heads since the last call.
    fn take(&self) -> String {
        std::mem::take(&mut self.heads.lock().unwrap())
    }
}

/// Lists the subjects with these client configs and options of the JVM. Returns whether it succeeds, and its output.
fn list(configs: &str, jvm: &str, options: &str) -> (bool, String) {
    let (file, no_broker) = (tempfile::NamedTempFile::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    fs::write(&file, configs).unwrap();
    let config = if configs.is_empty() { String::new() } else { format!("--command-config {}", file.path().display()) };
    let servers = no_broker.local_addr().unwrap();
    let output = run(&format!("KAFKA_OPTS='{jvm}' milena -b {servers} schema list {config} {options}"), "");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!said.contains("hush"), "{said}");
    (output.status.success(), said)
}

#[test]
fn requests_go_through_the_configured_proxy() {
    let [registry, other, proxy] = [EMPTY; 3].map(Mock::responding);
    let (url, jvm) = (format!("schema.registry.url={}\n", registry.url()), proxy.as_jvm_proxy("http"));
    let prefixed = proxy.as_proxy().replace("proxy.", "schema.registry.proxy.");
    for (configs, jvm, options) in [
        (url.clone() + &proxy.as_proxy(), "", String::new()),
        (url.clone() + &prefixed, &other.as_jvm_proxy("http"), String::new()),
        (String::new(), &jvm, format!("--registry {}", registry.url())),
    ] {
        let (is_ok, said) = list(&configs, jvm, &options);
        assert!(is_ok && !said.contains("warning"), "{configs}: {said}");
        let heads = proxy.take();
        assert!(heads.starts_with(&format!("GET {}/schemas?", registry.url())), "{configs}: {heads}");
        assert!(heads.contains(&format!("host: 127.0.0.1:{}\n", registry.port)), "{heads}");
    }
    assert_eq!(registry.take() + &other.take(), "");

    let (is_ok, said) = list(&format!("{url}proxy.host=127.0.0.1\nproxy.port=-1"), "", "");
    assert!(is_ok && said.contains("ignoring unused configs: proxy.host, proxy.port"), "{said}");
    assert!(list(&url, jvm.trim_end_matches("-Dhttp.nonProxyHosts="), "").0, "loopback is exempt");
    assert!(list(&(url.clone() + &proxy.as_proxy()), "", &format!("--registry {}", other.url())).0);
    assert_eq!(proxy.take(), "");
    for (configs, reason) in [
        ("proxy.host=http://ann:hush@127.0.0.1\nproxy.port=1", "proxy.host must be"),
        ("proxy.host=127.0.0.1:1\nproxy.port=1", "proxy.host must be"),
        ("proxy.host=127.0.0.1\nproxy.port=65536", "proxy.port must be"),
    ] {
        let (is_ok, said) = list(&format!("{url}{configs}"), "", "");
        assert!(!is_ok && said.contains(reason), "{configs}: {said}");
    }
}

#[test]
fn a_proxy_that_rejects_a_request_is_named() {
    let [registry, proxy] = [EMPTY, ("407 Proxy Authentication Required", "")].map(Mock::responding);
    for url in [registry.url(), registry.url().replace("http", "https")] {
        let trust = format!("schema.registry.ssl.truststore.location={STORES}/trust.pem\n");
        let configs = format!("schema.registry.url={url}\nschema.registry.ssl.truststore.type=PEM\n{trust}");
        let (is_ok, said) = list(&(configs + &proxy.as_proxy()), "", "");
        assert!(!is_ok && said.contains(&format!("proxy 127.0.0.1:{}", proxy.port)) && said.contains("407"), "{said}");
    }
}

#[test]
fn cluster_credentials_never_pass_through_a_proxy_unencrypted() {
    let [registry, proxy] = [CHALLENGE; 2].map(Mock::responding);
    let configs = format!("{CLUSTER_LOGIN}schema.registry.url={}\n", registry.url());
    let inherited = format!("{configs}basic.auth.credentials.source=SASL_INHERIT\n");
    for (configs, reason) in [(configs, "without a proxy"), (inherited, "would pass unencrypted through the proxy")] {
        list(&configs, "", "");
        assert!(registry.take().contains("authorization: Basic"), "{configs}");
        for (more, jvm) in [(proxy.as_proxy(), String::new()), (String::new(), proxy.as_jvm_proxy("http"))] {
            let (is_ok, said) = list(&(configs.clone() + &more), &jvm, "");
            assert!(!is_ok && said.contains(reason), "{said}");
            assert!(!proxy.take().contains("authorization"), "{configs}");
        }
    }
}

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../io/tls/tests/stores");

#[test]
fn https_passes_through_a_tunnel_with_the_cluster_credentials() {
    let (mut site, port) = (Site::new(&[1]), free_port());
    let lines = format!(
        "listeners=PLAINTEXT://{},USERS://127.0.0.1:{},CONTROLLER://{}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nlistener.name.users.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"hush\";\n\
         milena.web.listener=127.0.0.1:{port}\nlistener.name.web.ssl.keystore.type=PEM\n\
         listener.name.web.ssl.keystore.location={STORES}/one.pem",
        site.address(1),
        free_port(),
        site.controller_address(1)
    );
    site.add(1, COMBINED, &lines);
    site.wait_for_brokers(1);
    let proxy = Mock::tunnel_to(port);
    let configs = format!(
        "{CLUSTER_LOGIN}schema.registry.url=https://127.0.0.1:{port}\nschema.registry.ssl.truststore.type=PEM\n\
         schema.registry.ssl.truststore.location={STORES}/trust.pem\n"
    );
    let (is_ok, said) = list(&configs, &proxy.as_jvm_proxy("https"), "--timeout 60");
    let heads = proxy.take();
    assert!(is_ok && heads.starts_with(&format!("CONNECT 127.0.0.1:{port} HTTP/1.1\n")), "{said}{heads}");
    assert!(!heads.contains("authorization"), "{heads}");
    let (is_ok, said) = list(&(configs.replace("trust.pem", "rsa-ca.pem") + &proxy.as_proxy()), "", "");
    assert!(!is_ok && said.contains("certificate"), "{said}");
}

#[test]
fn a_static_token_goes_only_to_the_registry_of_its_file() {
    let [registry, other] = [EMPTY; 2].map(Mock::responding);
    let configs = format!(
        "schema.registry.url={}\nbearer.auth.token=hush\nbearer.auth.logical.cluster=lsrc-1\n\
         schema.registry.bearer.auth.identity.pool.id=pool-1\n",
        registry.url()
    );
    for source in ["", "bearer.auth.credentials.source=STATIC_TOKEN"] {
        let (is_ok, said) = list(&format!("{configs}{source}"), "", "");
        assert!(is_ok && !said.contains("warning"), "{said}");
        let heads = registry.take();
        for header in ["authorization: Bearer hush", "target-sr-cluster: lsrc-1", "confluent-identity-pool-id: pool-1"]
        {
            assert!(heads.contains(header), "{heads}");
        }
    }
    for overriding in ["bearer.auth.credentials.source=OAUTHBEARER", "basic.auth.user.info=ann:a"] {
        let said = list(&format!("{configs}{overriding}"), "", "").1;
        assert!(said.contains("ignoring unused configs: bearer.auth.token"), "{said}");
    }
    assert!(list(&configs, "", &format!("--registry {}", other.url())).0);
    assert!(!(registry.take() + &other.take()).contains("hush"));
}

#[test]
fn a_rejected_token_is_left_out_if_the_registry_needs_none() {
    for status in ["401 Unauthorized", "403 Forbidden"] {
        let is_first = Mutex::new(true);
        let registry = Mock::start(move |mut stream| {
            let status = if std::mem::take(&mut *is_first.lock().unwrap()) { status } else { EMPTY.0 };
            _ = write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 2\r\n\r\n[]");
        });
        let (is_ok, said) = list("bearer.auth.token=hush", "", &format!("--registry {}", registry.url()));
        assert!(is_ok && registry.take().matches("Bearer hush").count() == 1, "{status}: {said}");
    }
}

#[test]
fn a_redirect_is_reported_without_its_query() {
    let registry = Mock::responding(("307 Temporary Redirect\r\nLocation: /v2/schemas?key=hush", ""));
    let (is_ok, said) = list("", "", &format!("--registry {}", registry.url()));
    assert!(!is_ok && said.contains("redirected with status 307 to /v2/schemas;"), "{said}");
    assert!(!registry.take().contains("/v2"));
}
