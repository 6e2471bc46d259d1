//! Handshakes in memory, with the stores that `stores/make.sh` makes.

use std::path::Path;

use allocation_counter::measure;
use milena_tls::{self as tls, Acceptor, Connector, Problem, TlsError, rustls};
use security::ssl::SslConfig;

type Configs<'a> = &'a [(&'a str, &'a str)];

/// Reads configs. `@name` stands for a file in `stores`.
fn config(configs: Configs<'_>) -> SslConfig {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores");
    let value = |value: &str| match value.strip_prefix('@') {
        Some(file) => stores.join(file).to_str().unwrap().to_owned(),
        None => value.to_owned(),
    };
    let configs: Vec<_> = configs.iter().map(|(name, text)| (*name, value(text))).collect();
    SslConfig::read(|name| configs.iter().find(|(config, _)| *config == name).map(|(_, value)| value.as_str())).unwrap()
}

fn server(configs: Configs<'_>) -> Result<Acceptor, TlsError> {
    tls::server(&config(configs))
}

fn client(configs: Configs<'_>) -> Result<Connector, TlsError> {
    tls::client(&config(configs))
}

const ONE: Configs<'_> = &[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", "@one.pem")];
const TRUST: Configs<'_> = &[("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "@trust.pem")];

#[test]
fn a_client_connects_to_a_node_under_its_names_only() {
    let (server, client) = (server(ONE).unwrap(), client(TRUST).unwrap());
    for host in [None, Some("one.example"), Some("a.kafka.example"), Some("127.0.0.1")] {
        assert_eq!(tls::trial(&server, &client, host), Ok(()), "{host:?}");
    }
    for host in ["two.example", "kafka.example", "127.0.0.2", "::1"] {
        assert!(matches!(tls::trial(&server, &client, Some(host)), Err(TlsError::ByClient(_))), "{host}");
    }
}

#[test]
fn every_kind_of_store_is_read() {
    let client = client(TRUST).unwrap();
    let store = |file, password, key: Option<&'static str>| {
        let configs = [("ssl.keystore.location", file), ("ssl.keystore.password", password)];
        server(&configs.into_iter().chain(key.map(|key| ("ssl.key.password", key))).collect::<Vec<_>>())
    };
    let pem = |file| {
        server(&[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", file), ("ssl.key.password", "key-secret")])
    };
    for (name, server) in [
        ("JKS", store("@one.jks", "store-secret", Some("key-secret"))),
        ("PKCS#12 by Java 17", store("@one.p12", "store-secret", None)),
        ("PKCS#12 by Java 8", store("@one-java8.p12", "store-secret", None)),
        ("PKCS#12 by OpenSSL", store("@one-openssl.p12", "store-secret", None)),
        ("PKCS#12 by Bouncy Castle", store("@one-bc.p12", "store-secret", None)),
        ("the same with an empty password", store("@one-bc-empty.p12", "", None)),
        ("PKCS#12 by OpenSSL with an empty password", store("@one-empty.p12", "", None)),
        ("JCEKS", store("@one.jceks", "store-secret", None)),
        ("PEM with DES and MD5", pem("@one-encrypted-md5.pem")),
        ("PEM with AES", pem("@one-encrypted-aes.pem")),
        ("PEM with triple DES", pem("@one-encrypted-des.pem")),
        ("PEM with old triple DES", pem("@one-encrypted-old.pem")),
    ] {
        let server = server.unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(server.certificate.subject, "CN=one.example,O=Milena", "{name}");
        assert_eq!(tls::trial(&server, &client, Some("one.example")), Ok(()), "{name}");
    }
    let server = server(ONE).unwrap();
    let password = ("ssl.truststore.password", "store-secret");
    for configs in [
        &[("ssl.truststore.location", "@trust.jks"), password][..],
        &[("ssl.truststore.location", "@trust.jks")],
        &[("ssl.truststore.location", "@trust.p12"), password],
        &[("ssl.truststore.location", "@trust-java8.p12"), password],
        &[("ssl.truststore.location", "@one-bc-empty.p12"), ("ssl.truststore.password", "")],
        &[("ssl.truststore.location", "@trust.jks"), ("ssl.truststore.password", "")],
        // A key store trusts its own certificate, and needs no password for the key.
        &[("ssl.truststore.location", "@one.jks"), password],
    ] {
        let client = self::client(configs).unwrap_or_else(|error| panic!("{configs:?}: {error}"));
        assert_eq!(tls::trial(&server, &client, None), Ok(()), "{configs:?}");
    }
}

/// Java judges these certificates in the same way: `X509TrustManager.checkClientTrusted` with `trust.pem`.
#[test]
fn certificates_of_clients_are_judged_as_java_does_it() {
    let server = |auth| server(&[ONE, TRUST, &[("ssl.client.auth", auth)]].concat()).unwrap();
    let (required, requested) = (server("required"), server("requested"));
    let client = |file| client(&[TRUST, &[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", file)]].concat());
    for (file, is_good) in [
        ("@one.pem", true),
        ("@app.pem", true),
        ("@old.pem", true),
        ("@marked.pem", true),
        ("@late.pem", true),
        ("@expired.pem", false),
        // It would be every client's way to become anybody.
        ("@admin.pem", false),
    ] {
        let client = client(file).unwrap_or_else(|error| panic!("{file}: {error}"));
        for server in [&required, &requested] {
            assert_eq!(tls::trial(server, &client, None).is_ok(), is_good, "{file}");
        }
    }
    let anonymous = self::client(TRUST).unwrap();
    assert!(matches!(tls::trial(&required, &anonymous, None), Err(TlsError::ByServer(_))));
    assert_eq!(tls::trial(&requested, &anonymous, None), Ok(()));
}

#[test]
fn a_host_name_may_be_in_the_cn() {
    let server = server(&[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", "@old.pem")]).unwrap();
    let client = client(TRUST).unwrap();
    assert_eq!(tls::trial(&server, &client, Some("old.example")), Ok(()));
    assert!(tls::trial(&server, &client, Some("one.example")).is_err());
}

/// How a client that keeps its sessions connects for the second time.
fn second_handshake(server: &Acceptor) -> rustls::HandshakeKind {
    let mut client = client(&[ONE, TRUST].concat()).unwrap();
    std::sync::Arc::make_mut(&mut client.config).resumption = rustls::client::Resumption::default();
    let kinds = [(); 2].map(|()| {
        let name = client.server_name("one.example");
        let mut client = rustls::ClientConnection::new(client.config.clone(), name).unwrap();
        let mut server = rustls::ServerConnection::new(server.config.clone()).unwrap();
        connect(&mut client, &mut server);
        server.handshake_kind().unwrap()
    });
    kinds[1]
}

/// A resumed session would let in a certificate that has expired or was revoked since.
#[test]
fn sessions_are_only_resumed_where_clients_show_no_certificate() {
    use rustls::HandshakeKind::{Full, Resumed};
    for version in ["TLSv1.2", "TLSv1.3"] {
        for (auth, kind) in [("none", Resumed), ("requested", Full), ("required", Full)] {
            let more = [("ssl.client.auth", auth), ("ssl.enabled.protocols", version)];
            assert_eq!(second_handshake(&server(&[ONE, TRUST, &more].concat()).unwrap()), kind, "{more:?}");
        }
    }
}

/// Sends everything that both ends have to say, and returns how many bytes the server keeps.
fn connect(client: &mut rustls::ClientConnection, server: &mut rustls::ServerConnection) -> i64 {
    let (mut kept, mut bytes) = (0, Vec::with_capacity(64 << 10));
    while client.wants_write() || server.wants_write() {
        while client.wants_write() {
            client.write_tls(&mut bytes).unwrap();
        }
        let used = measure(|| {
            let mut sent = &bytes[..];
            while !sent.is_empty() {
                server.read_tls(&mut sent).unwrap();
                server.process_new_packets().unwrap();
            }
        });
        kept += used.bytes_current;
        bytes.clear();
        let used = measure(|| {
            while server.wants_write() {
                server.write_tls(&mut bytes).unwrap();
            }
        });
        kept += used.bytes_current;
        let mut sent = &bytes[..];
        while !sent.is_empty() {
            client.read_tls(&mut sent).unwrap();
            client.process_new_packets().unwrap();
        }
        bytes.clear();
    }
    kept
}

#[test]
fn an_idle_connection_is_small() {
    let server = server(&[ONE, TRUST, &[("ssl.client.auth", "required")]].concat()).unwrap();
    let client =
        client(&[TRUST, &[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", "@app.pem")]].concat()).unwrap();
    let name = client.server_name("one.example");
    let mut client = rustls::ClientConnection::new(client.config.clone(), name).unwrap();
    let mut connection = None;
    let begun = measure(|| connection = Some(rustls::ServerConnection::new(server.config.clone()).unwrap()));
    let mut connection = connection.unwrap();
    let kept = begun.bytes_current + connect(&mut client, &mut connection);
    let all = size_of_val(&connection) as i64 + kept;
    assert!(!connection.is_handshaking() && connection.peer_certificates().is_some());
    assert!(all < 8 << 10, "it has {all} bytes, {kept} of them apart from itself");
}

#[test]
fn what_people_get_wrong_is_named() {
    let store = |file, password| [("ssl.keystore.location", file), ("ssl.keystore.password", password)];
    let pem = |file| [("ssl.keystore.type", "PEM"), ("ssl.keystore.location", file)];
    let two = |file, key| [&pem(file)[..], &[("milena.ssl.key.location", key)]].concat();
    let elsewhere = "if the key is in a separate file, set milena.ssl.key.location";
    let stores = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores");
    for (configs, message) in [
        (vec![], "TLS requires a certificate: set ssl.keystore.location".to_owned()),
        (store("@none.jks", "x").to_vec(), format!("cannot read {stores}/none.jks: entity not found")),
        (
            store("@one.jks", "wrong").to_vec(),
            format!("{stores}/one.jks: the password is incorrect or the file is corrupt"),
        ),
        (
            store("@one.p12", "wrong").to_vec(),
            format!("{stores}/one.p12: the password is incorrect or the file is corrupt"),
        ),
        (
            store("@one.jks", "store-secret").to_vec(),
            format!("{stores}/one.jks: the private key password is incorrect; set ssl.key.password"),
        ),
        (store("@trust.jks", "store-secret").to_vec(), format!("{stores}/trust.jks: no private key found")),
        (store("@one.pem", "x").to_vec(), format!("{stores}/one.pem: the file is PEM; set the store type to PEM")),
        (
            store("@make.sh", "x").to_vec(),
            format!("{stores}/make.sh: the file is corrupt or is neither JKS nor PKCS#12"),
        ),
        (
            pem("@one.jks").to_vec(),
            format!(
                "{stores}/one.jks: the file is JKS or PKCS#12, not PEM; set the store type to PKCS12, which reads both"
            ),
        ),
        (pem("@trust.pem").to_vec(), format!("{stores}/trust.pem: no private key found; {elsewhere}")),
        (two("@one.pem", "@trust.pem"), format!("{stores}/trust.pem: no private key found")),
        (two("@one-sec1.key", "@one.pem"), format!("{stores}/one-sec1.key: no certificate found")),
        (
            two("@app.pem", "@one-sec1.key"),
            format!(
                "{stores}/one-sec1.key with {stores}/app.pem: the private key does not match the first certificate"
            ),
        ),
        (store("@one.p12", "").to_vec(), format!("{stores}/one.p12: the password is incorrect or the file is corrupt")),
        (
            pem("@one-encrypted-aes.pem").to_vec(),
            format!("{stores}/one-encrypted-aes.pem: the private key is encrypted; set ssl.key.password"),
        ),
        (
            [&pem("@one-encrypted-aes.pem")[..], &[("ssl.key.password", "wrong")]].concat(),
            format!("{stores}/one-encrypted-aes.pem: the private key password is incorrect; set ssl.key.password"),
        ),
        (
            [&pem("@one.pem")[..], &[("ssl.key.password", "x")]].concat(),
            format!("{stores}/one.pem: the private key is not encrypted; remove ssl.key.password"),
        ),
        (
            [&pem("@one.pem")[..], &[("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA")]].concat(),
            "none of ssl.cipher.suites can be used with ssl.enabled.protocols; Milena supports the TLS 1.3 suites and \
             TLS_ECDHE_… with GCM or CHACHA20, but not CBC, DHE or TLS_RSA_…"
                .to_owned(),
        ),
    ] {
        assert_eq!(server(&configs).unwrap_err().to_string(), message);
    }
    // Java trusts nothing in it.
    let openssl = [("ssl.truststore.location", "@trust-openssl.p12"), ("ssl.truststore.password", "store-secret")];
    let error = client(&openssl).unwrap_err().to_string();
    assert!(error.contains("trust-openssl.p12: Java trusts none of the certificates"), "{error}");
    // A listener that judges no certificates starts with it, and trusts none.
    let unused = tls::unused_client(&config(&openssl)).unwrap();
    assert!(tls::trial(&server(ONE).unwrap(), &unused, None).is_err());
    let rc4 = [&pem("@one-encrypted-rc4.pem")[..], &[("ssl.key.password", "key-secret")]].concat();
    assert!(server(&rc4).unwrap_err().to_string().contains("convert it with: openssl pkcs8"));
}

#[test]
fn a_key_must_be_that_of_the_certificate_and_of_use() {
    let read =
        |file: &str| std::fs::read_to_string(format!("{}/tests/stores/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (one, app) = (read("one.pem"), read("app.pem"));
    let with = |key: &str, certificates: &str| {
        let pem =
            [("ssl.keystore.type", "PEM"), ("ssl.keystore.key", key), ("ssl.keystore.certificate.chain", certificates)];
        server(&pem).map(|_| ()).map_err(|error| match error {
            TlsError::Store { problem, .. } => problem,
            other => panic!("{other}"),
        })
    };
    assert_eq!(with(&one, &one), Ok(()));
    // In a properties file, a text is one line.
    assert_eq!(with(&one.replace('\n', " "), &one.replace('\n', "\r\n")), Ok(()));
    assert_eq!(with(&app, &one), Err(Problem::OtherKey));
    assert_eq!(with(&one, &[&*one, &*app].concat()), Err(Problem::Order));
    assert_eq!(with(&[&*one, &*app].concat(), &one), Err(Problem::SeveralKeys));
    assert_eq!(with(&one.replace("PRIVATE", "DSA PRIVATE"), &one), Err(Problem::OldKeyFormat));
    assert_eq!(with(&one.replace("PRIVATE", "EC PRIVATE"), &one), Err(Problem::Key));
    let (pkcs1, sec1, rsa) = (read("rsa-pkcs1.key"), read("one-sec1.key"), read("rsa.pem"));
    assert_eq!([with(&pkcs1, &rsa), with(&sec1, &one)], [Ok(()), Ok(())]);
    assert_eq!([with(&pkcs1, &one), with(&sec1, &app)], [Err(Problem::OtherKey), Err(Problem::OtherKey)]);
    let encrypted = pkcs1.replacen("-----\n", "-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", 1);
    assert_eq!(with(&encrypted, &rsa), Err(Problem::OldKeyFormat));
    let p521 = read("p-521.pem");
    assert_eq!(
        [with(&p521, &p521), with(&read("../algorithms/key-p521.pem"), &p521)],
        [Ok(()), Err(Problem::OtherKey)]
    );
    for (file, what) in [
        ("rsa-1024.pem", "RSA with 1024 bits"),
        ("dsa.pem", "DSA"),
        ("../algorithms/key-rsa-2560.pem", "RSA with 2560 bits"),
    ] {
        assert_eq!(with(&read(file), &read(file)), Err(Problem::UnusableKey(what.to_owned())));
    }
}

#[test]
fn a_handshake_that_fails_says_what_to_do() {
    let certificate = |file| server(&[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", file)]).unwrap();
    let only_one = client(&[("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "@late.pem")]).unwrap();
    let rsa = client(&[("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "@rsa-ca.pem")]).unwrap();
    assert_eq!(tls::trial(&certificate("@rsa.pem"), &rsa, Some("one.example")), Ok(()));
    let client = client(TRUST).unwrap();
    let why = |server: &Acceptor, client, host| tls::trial(server, client, host).unwrap_err().to_string();
    let one = certificate("@one.pem");
    for (reason, expected) in [
        (why(&certificate("@expired.pem"), &client, None), "the certificate has expired"),
        (
            why(&one, &only_one, None),
            "the certificate is not signed by any CA in the truststore; add its CA to ssl.truststore.location",
        ),
        (
            why(&one, &client, Some("two.example")),
            "the certificate is for DNS:*.kafka.example, DNS:one.example, IP:127.0.0.1, and not for two.example",
        ),
        (why(&certificate("@old.pem"), &client, Some("::1")), "the certificate is for CN=old.example, and not for ::1"),
        (
            why(&certificate("@sha-1.pem"), &rsa, None),
            "the certificate has a weak signature, such as SHA-1; reissue it with SHA-256",
        ),
    ] {
        assert_eq!(reason, format!("the client rejected the server: {expected}"));
    }
    let required = server(&[ONE, TRUST, &[("ssl.client.auth", "required")]].concat()).unwrap();
    let expected = "the server rejected the client: the client sent no certificate; set ssl.keystore.location";
    assert!(why(&required, &client, None).starts_with(expected));
}

#[test]
fn keys_that_ring_lacks_work_at_both_ends() {
    for (key, versions) in [
        ("@../algorithms/key-p521.pem", &["TLSv1.2", "TLSv1.3"][..]),
        ("@../algorithms/key-pss.pem", &["TLSv1.3"]),
        ("@../algorithms/key-pss-sha384.pem", &["TLSv1.3"]),
    ] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let configs = [
                ("ssl.keystore.type", "PEM"),
                ("ssl.keystore.location", key),
                ("ssl.truststore.type", "PEM"),
                ("ssl.truststore.location", "@../algorithms/ca-p256.pem"),
                ("ssl.client.auth", "required"),
                ("ssl.enabled.protocols", version),
            ];
            match tls::trial(&server(&configs).unwrap(), &client(&configs).unwrap(), None) {
                Ok(()) => assert!(versions.contains(&version), "{key} with {version}"),
                Err(error) => {
                    let is_explained = error.to_string().contains("requires TLS 1.3");
                    assert!(!versions.contains(&version) && is_explained, "{key} with {version}: {error}");
                }
            }
        }
    }
}

#[test]
fn a_client_compares_a_host_name_that_ends_in_a_number() {
    let own = [("ssl.keystore.type", "PEM"), ("ssl.keystore.location", "@../algorithms/key-pss.pem")];
    let trust = [("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "@../algorithms/ca-p256.pem")];
    let (server, client) = (server(&own).unwrap(), client(&trust).unwrap());
    assert_eq!(tls::trial(&server, &client, Some("kafka.1")), Ok(()));
    let error = tls::trial(&server, &client, Some("kafka.2")).unwrap_err().to_string();
    assert!(error.ends_with("is for CN=kafka.1, and not for kafka.2"), "{error}");
    assert_eq!(["kafka.1", "kafka.2"].map(|host| tls::is_for_host(&config(&own), host)), [Some(true), Some(false)]);
}

#[test]
fn ssl_protocol_limits_only_clients() {
    let version = |of_server, of_client| {
        let server = server(&[ONE, &[("ssl.protocol", of_server)]].concat()).unwrap();
        let client = client(&[TRUST, &[("ssl.protocol", of_client)]].concat()).unwrap();
        let name = client.server_name("one.example");
        let mut client = rustls::ClientConnection::new(client.config.clone(), name).unwrap();
        connect(&mut client, &mut rustls::ServerConnection::new(server.config.clone()).unwrap());
        client.protocol_version().unwrap()
    };
    assert_eq!(version("TLSv1.2", "SSL"), rustls::ProtocolVersion::TLSv1_3);
    assert_eq!(version("SSL", "tlsv1.2"), rustls::ProtocolVersion::TLSv1_2);
}

#[test]
fn a_command_takes_new_files_for_its_next_connection() {
    let (dir, stores) = (tempfile::tempdir().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores"));
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| dir.path().join(name).to_str().unwrap().to_owned());
    // All these files differ in size, so it does not matter how coarse the clock of the file system is.
    let put = |store: &str, path: &str| std::fs::copy(stores.join(store), path).unwrap();
    put("expired.pem", &certificate);
    put("expired.pem", &key);
    let own = [ONE[0], ("ssl.keystore.location", &certificate), ("milena.ssl.key.location", &key)];
    let client = tls::renewing_client(&config(&[&own, TRUST].concat())).unwrap();
    let server = server(&[ONE, TRUST, &[("ssl.client.auth", "required")]].concat()).unwrap();
    let refusal = || tls::trial(&server, &client, None).err().map(|error| error.to_string());
    assert!(refusal().unwrap().ends_with("has expired"));
    put("one.pem", &certificate);
    assert!(refusal().unwrap().ends_with("has expired"), "half of the new pair is of no use");
    put("one-sec1.key", &key);
    assert_eq!(refusal(), None);
}

/// Only root may read everything, and many tests run as root.
#[test]
fn a_file_that_the_user_may_not_read_is_named_with_the_user() {
    let error = TlsError::Unreadable {
        path: "/etc/kafka/one.jks".into(),
        error: std::io::ErrorKind::PermissionDenied,
        user: "kafka".to_owned(),
    };
    assert_eq!(error.to_string(), "user kafka does not have permission to read /etc/kafka/one.jks: permission denied");
}

#[test]
fn a_large_file_is_not_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len((4 << 20) + 1).unwrap();
    let path = file.path().to_str().unwrap();
    let error = server(&[("ssl.keystore.location", path), ("ssl.keystore.password", "x")]).unwrap_err().to_string();
    assert_eq!(error, format!("{path}: the file is larger than 4 MiB or has more than 1000 entries"));
}

#[test]
fn a_store_has_a_thousand_entries_at_most() {
    let certificate = "-----BEGIN CERTIFICATE----- MAA= -----END CERTIFICATE-----\n";
    let trusted = |count| {
        let text = certificate.repeat(count);
        client(&[("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", &text)]).map(|_| ())
    };
    let (place, problem) = ("ssl.truststore.certificates".to_owned(), Problem::TooLarge);
    assert_eq!(trusted(1001), Err(TlsError::Store { place, problem }));
    assert_ne!(trusted(1000), trusted(1001));
}
