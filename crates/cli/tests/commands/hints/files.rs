//! Files as people save them, and what `--check` says about slips in them.

use std::fs;

use testkit::ports::free_address;

use super::{Server, Shell, after};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../io/tls/tests/stores");

/// Everything that `--check` says about a node with these further lines. They begin at line 10.
fn check(server: &Server, more: &str, variables: &str) -> (bool, String) {
    server
        .shell
        .write("checked.properties", server.shell.read("server.properties").trim_end().to_owned() + "\n" + more);
    server.shell.exactly(&format!("{variables} milena server --config checked.properties --check"))
}

fn formatted() -> Server {
    let server = Server::new(1, None, "");
    server.format();
    server
}

/// As `>` of PowerShell saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_slip_in_a_login_module_is_named_once_with_its_line() {
    let server = formatted();
    let logins = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
                  sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
                  sasl.mechanism.controller.protocol=PLAIN\n";
    let users = "username=\"node\" password=\"n1\" user_node=\"n1\";";
    let line = |listener| format!("listener.name.{listener}.plain.sasl.jaas.config={PLAIN} \\ \n  {users}\n");
    let file = format!("{logins}{}{}", line("plaintext"), line("controller"));
    let (_, said) = check(&server, &file, "");
    assert!(said.contains("line 14: whitespace after the trailing backslash"), "{said}");
    assert!(said.contains("line 16: listener.name.controller.plain.sasl.jaas.config: "), "{said}");
    assert_eq!(said.matches("must end with a semicolon").count(), 2, "{said}");
    let (is_ok, said) = check(&server, &file.replace("\\ \n", "\\\n"), "");
    assert!(is_ok, "{said}");

    let option = "KAFKA_OPTS=-Djava.security.auth.login.config=jaas.conf";
    server.shell.write("jaas.conf", utf16(&format!("KafkaServer {{\n  {PLAIN}\n  {users}\n}};\n")));
    let (is_ok, said) = check(&server, logins, option);
    assert!(is_ok, "{said}");
    server.shell.write("jaas.conf", utf16(&format!("KafkaServer {{\n  {PLAIN}\n  password=1;\n}};\n")));
    assert!(check(&server, logins, option).1.contains("jaas.conf: line 3: "));
}

#[test]
fn a_key_store_in_the_wrong_form_is_named() {
    let server = formatted();
    let check = |more: &str| {
        let tls = "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\nssl.keystore.type=PEM\n";
        let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={STORES}/trust.pem\n");
        check(&server, &format!("{tls}{trust}{more}\n"), "")
    };
    let pem = fs::read_to_string(format!("{STORES}/one.pem")).unwrap();
    server.shell.write("node.pem", utf16(&pem));
    let (_, said) = check("ssl.keystore.key=/etc/tls/tls.key\nssl.keystore.certificate.chain=/etc/tls/tls.crt");
    assert!(said.contains("expected inline PEM"), "{said}");
    let (is_ok, said) = check(&format!("{}=node.pem", after(&said, "specify it in ", 1)));
    assert!(is_ok, "{said}");

    for (label, named) in [("CERTIFICATE", "a DER certificate"), ("PRIVATE KEY", "a DER private key")] {
        let base64 = pem.split(&format!("BEGIN {label}-----")).nth(1).unwrap().split('-').next().unwrap();
        server.shell.write("node.der", tools_common::base64::decode(&base64.replace(['\r', '\n'], "")).unwrap());
        let (_, said) = check("ssl.keystore.location=node.der");
        assert!(said.contains(named), "{said}");
    }
    let store = format!("ssl.keystore.location={STORES}/one.p12");
    let kind = after(&check(&store).1, "the store type to ", 1);
    let (is_ok, said) = check(&format!("{store}\nssl.keystore.type={kind}\nssl.keystore.password=store-secret"));
    assert!(is_ok, "{said}");
}

#[test]
fn a_certificate_counts_under_the_names_of_librdkafka() {
    let (mut server, tls) = (Server::new(1, None, ""), free_address());
    server.restart_with(&format!(
        "listeners=PLAINTEXT://{},CONTROLLER://{},SSL://{tls}\nssl.client.auth=required\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL\n\
         ssl.keystore.type=PEM\nssl.keystore.location={STORES}/one.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={STORES}/trust.pem",
        server.address, server.controller
    ));
    let shell = Shell { dir: server.shell.dir.clone(), options: "--command-config kcat.conf".to_owned() };
    let file = format!("metadata.broker.list={tls}\nsecurity.protocol=ssl\nssl.ca.location={STORES}/trust.pem\n");
    shell.write("kcat.conf", &file);
    assert!(shell.fails("topic list").contains(&tls));
    shell.write(
        "kcat.conf",
        format!("{file}ssl.certificate.location={STORES}/app.pem\nssl.key.location={STORES}/app.pem"),
    );
    assert!(!shell.ok("topic list").contains("warning"));

    let said = shell.fails(&format!("topic list -b {}", tls.replace("127.0.0.1", "localhost")));
    assert!(said.contains("a hostname that is in the broker's certificate") && said.contains("127.0.0.1"), "{said}");
    // The resolver refuses this name without asking a server.
    assert!(shell.fails("topic list -b no..host:9092").contains("Check the hostname in"));
    shell.ok(&format!("topic list -b {tls}"));
}

#[test]
fn a_typing_error_is_found_among_ten_thousand_unknown_names() {
    let unknown = (0..10_000).map(|i| format!("some.plugin.option{i}=1\n")).collect::<String>();
    let (_, said) = check(&formatted(), &(unknown + "log.retension.ms=1\n"), "");
    assert!(said.contains("did you mean log.retention.ms?") && said.contains("1 error and 10000 warnings"));
}

#[test]
fn a_directory_of_a_cluster_with_zookeeper_stays_as_it_is() {
    let shell = &Server::new(1, None, "").shell;
    let data = shell.dir.join("data");
    fs::create_dir_all(data.join("orders-0")).unwrap();
    shell.write("data/meta.properties", "version=0\nbroker.id=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n");
    let (is_ok, said) = shell.exactly("timeout 60 milena server --config server.properties");
    assert!(!is_ok && said.contains("a ZooKeeper-based cluster"), "{said}");
    assert_eq!(data.read_dir().unwrap().count(), 2);
}
