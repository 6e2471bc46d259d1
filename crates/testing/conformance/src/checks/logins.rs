//! Clients connect in every way that Kafka has: with the right password and certificates they write and read, with a
//! wrong one they say so.
//!
//! A node alone shows that its answers are right. Only clients show that they understand them: which mechanism they
//! choose, how they end the exchange of SCRAM, and what their users get to read after a refusal.
//!
//! Clients find the node by its name, and then connect to its address, so its certificate has to have both.

use std::thread;

use anyhow::{Context as _, Result, bail, ensure};
use testkit::{
    certificates::{Certificates, Store, Tls},
    logins::{self, CLIENT, Login},
    node::Node,
    ports::{free_port, reserve},
};

use super::Context;
use crate::{
    clients::{CLIENTS, Client, Endpoint, Program},
    dependencies::{KAFKA, OPENSSL},
};

const SCRAM: Login = Login { mechanism: "SCRAM-SHA-512", ..CLIENT };
/// What a node answers to a wrong password. Most clients repeat it.
const REFUSAL: &str =
    "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512";

/// The ports of the node.
struct Ports {
    /// SASL_PLAINTEXT.
    plain: u16,
    /// SSL.
    open: u16,
    /// SSL, for clients with a certificate.
    known: u16,
    /// SASL_SSL.
    login: u16,
    /// SASL_SSL, for clients with a certificate.
    known_login: u16,
    /// SSL, with a certificate for another host.
    elsewhere: u16,
}

impl Ports {
    fn free() -> Result<Ports> {
        // The controller has the port after the first.
        let (plain, [open, known, login, known_login, elsewhere]) = (reserve(2)?, [(); 5].map(|()| free_port()));
        Ok(Ports { plain, open, known, login, known_login, elsewhere })
    }
}

pub fn run(cx: &mut Context) -> Result<()> {
    let (home, ports) = (cx.home.join("node"), Ports::free()?);
    OPENSSL.install()?;
    let certificates = Certificates::make(&home.join("certificates"))?;
    let properties = properties(&ports, &certificates);
    let properties = properties.lines().map(str::to_owned).collect::<Vec<_>>();
    let user = format!("SCRAM-SHA-512=[name={},password={}]", SCRAM.user, SCRAM.password);
    // Only the formatter of Apache Kafka suits both products.
    KAFKA.kafka()?.format_with(&home, ports.plain, &properties, &["--add-scram", &user])?;
    let mut node = Node::configured(cx.product()?, &home, ports.plain).with_logins();
    node.start()?;
    let (mut ready, mut results) = (Vec::new(), Vec::new());
    for client in CLIENTS {
        match client.install(&home) {
            // They use the Java client, and each of their calls starts a virtual machine.
            Ok(Program::Tools(_)) => {}
            Ok(program) => ready.push((client, program)),
            Err(error) => results.push((client.name, Err(error))),
        }
    }
    let (ports, certificates) = (&ports, &certificates);
    // Few wait for long, so the slowest one decides how long this takes.
    thread::scope(|scope| {
        let running = ready
            .iter()
            .map(|(client, program)| (client.name, scope.spawn(move || connect(client, program, ports, certificates))));
        let running = running.collect::<Vec<_>>();
        let end = |(name, running): (_, thread::ScopedJoinHandle<'_, _>)| {
            (name, running.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        };
        results.extend(running.into_iter().map(end));
    });
    cx.record_all(results);
    node.stop().map(drop)
}

/// Each listener with TLS has its certificate in a store of another format.
fn properties(ports: &Ports, certificates: &Certificates) -> String {
    let listeners = [
        ("PLAINTEXT", "SASL_PLAINTEXT", ports.plain),
        ("CONTROLLER", "SASL_PLAINTEXT", ports.plain + 1),
        ("OPEN", "SSL", ports.open),
        ("KNOWN", "SSL", ports.known),
        ("LOGIN", "SASL_SSL", ports.login),
        ("KNOWN_LOGIN", "SASL_SSL", ports.known_login),
        ("ELSEWHERE", "SSL", ports.elsewhere),
    ];
    let addresses = listeners.map(|(name, _, port)| format!("{name}://127.0.0.1:{port}")).join(",");
    let mut text = logins::of_listeners(&listeners.map(|(name, protocol, _)| (name, protocol)));
    text += &format!(
        "listeners={addresses}\n\
         advertised.listeners={addresses}\n\
         listener.name.known.ssl.client.auth=required\n\
         listener.name.known_login.ssl.client.auth=required\n"
    );
    let stores =
        [("open", Store::Jks), ("known", Store::Pkcs12), ("login", Store::Pkcs12), ("known_login", Store::Pem)];
    for (name, store) in stores {
        let prefix = format!("listener.name.{name}.");
        text += &(certificates.node(&prefix, store) + &certificates.trust(&prefix, store));
    }
    text + &certificates.elsewhere("listener.name.elsewhere.")
}

fn connect(client: &Client, program: &Program, ports: &Ports, certificates: &Certificates) -> Result<String> {
    let log_in = |what: &str, port: u16, login: Option<Login>, tls: Option<Tls>| {
        let prefix = format!("{}-{}-", client.name, what.replace(' ', "-"));
        program.log_in(&Endpoint { bootstrap: format!("localhost:{port}"), prefix, login, tls })
    };
    let [unknown, known] = [false, true].map(|is_known| Some(certificates.client(is_known)));
    for (what, port, login, tls) in [
        ("PLAIN", ports.plain, Some(CLIENT), None),
        ("TLS", ports.open, None, unknown.clone()),
        ("TLS and a certificate", ports.known, None, known.clone()),
        ("TLS and SCRAM", ports.login, Some(SCRAM), unknown.clone()),
        ("TLS and a certificate and PLAIN", ports.known_login, Some(CLIENT), known),
    ] {
        log_in(what, port, login, tls).context(what)?;
    }
    let [password, host, ca, alert] = refusals(client.name);
    let wrong = Login { password: "wrong", ..SCRAM };
    for (what, wanted, port, login, tls) in [
        ("a wrong password", password, ports.login, Some(wrong), unknown.clone()),
        ("a certificate of another host", host, ports.elsewhere, None, unknown.clone()),
        ("a certificate of an unknown CA", ca, ports.open, None, Some(certificates.untrusted())),
        ("no certificate", alert, ports.known, None, unknown),
    ] {
        // It goes on for half a minute, and then says only that it could not connect.
        if wanted.is_empty() {
            continue;
        }
        let Err(refusal) = log_in(what, port, login, tls) else { bail!("{what} is accepted") };
        ensure!(format!("{refusal:#}").contains(wanted), "{what}: {refusal:#}");
    }
    Ok("PLAIN, SCRAM, certificates, and wrong ones".to_owned())
}

/// What a client says about a wrong password, a node's certificate for another host, one by an unknown CA, and a node
/// that wants the client's certificate.
fn refusals(client: &str) -> [&'static str; 4] {
    const VERIFY_FAILED: &str = "certificate verify failed";
    match client {
        "java" => [
            REFUSAL,
            "No subject alternative DNS name",
            "unable to find valid certification path",
            "Received fatal alert",
        ],
        "kafka-go" => ["SASL Authentication Failed", "not localhost", "unknown authority", "remote error: tls: "],
        "kafkajs" => [REFUSAL, "does not match certificate's altnames", "unable to verify", "SSL alert"],
        "kafka-python" => ["", "Hostname mismatch", VERIFY_FAILED, "ALERT"],
        _ => [REFUSAL, VERIFY_FAILED, VERIFY_FAILED, "SSL alert"],
    }
}
