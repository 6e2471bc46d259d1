//! Certificates that expire, and `cluster can-stop` with nodes that take no new connections.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use serde_json::Value;
use tempfile::TempDir;
use testkit::{
    cluster::{Cluster, Quorum, Roles},
    ports::free_port,
    process::Signal,
    wait::eventually,
};

use super::{MILENA, product};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../io/tls/tests/stores");
const DAY: u64 = 86_400;
const CONTROLLER: i32 = 9;

const PROPERTIES: &str = "\
listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL
inter.broker.listener.name=SSL
default.replication.factor=2
ssl.keystore.type=PEM
";

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn in_days(days: u64) -> u64 {
    now() + days * DAY + 3600
}

/// The last second of a certificate, as Milena shows it.
fn date(end: u64) -> String {
    let time = date_time_ymd(1970, 1, 1) + Duration::from_secs(end);
    format!("{} {:02}:{:02}:{:02} UTC", time.date(), time.hour(), time.minute(), time.second())
}

fn params(name: &str, end: u64) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(end);
    params
}

struct Ca {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

impl Ca {
    fn new(name: &str, end: u64, above: Option<&Self>) -> Self {
        let (mut params, key) = (params(name, end), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = above.map_or_else(|| params.self_signed(&key), |above| params.signed_by(&key, &above.issuer));
        Self { pem: own.unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    /// A key store in PEM.
    fn certify(&self, name: &str, end: u64) -> String {
        let key = KeyPair::generate().unwrap();
        key.serialize_pem() + &params(name, end).signed_by(&key, &self.issuer).unwrap().pem()
    }
}

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// The files and the processes of a cluster.
struct Site {
    cluster: Cluster,
    dir: TempDir,
    root: Ca,
    /// For each ID, the port of its health checks.
    http: Vec<u16>,
}

impl Site {
    fn new(root_end: u64) -> Self {
        let (dir, root) = (tempfile::tempdir().unwrap(), Ca::new("Root", root_end, None));
        let builder = Cluster::builder(product(), dir.path()).size(CONTROLLER).voters(Quorum::Static, &[CONTROLLER]);
        let cluster = builder.properties(PROPERTIES).build().unwrap();
        let site = Self { dir, root, cluster, http: (0..=CONTROLLER).map(|_| free_port()).collect() };
        site.write("ca.pem", &site.root.pem);
        site.write("client.properties", &format!("security.protocol=SSL\n{}", site.trust()));
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path("new"), text).unwrap();
        fs::rename(self.path("new"), self.path(name)).unwrap();
    }

    fn trust(&self) -> String {
        format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", self.path("ca.pem").display())
    }

    fn store(&self, id: i32) -> String {
        self.path(&format!("{id}.pem")).display().to_string()
    }

    fn certify(&self, id: i32, end: u64) {
        self.write(&format!("{id}.pem"), &self.root.certify(&format!("node-{id}"), end));
    }

    /// Writes the file of a node with these lines for its key store, and formats it.
    fn prepare(&self, id: i32, key_store: &str) {
        let node = self.cluster.node(id);
        let (roles, listeners) = match id {
            CONTROLLER => (Roles::Controller, String::new()),
            _ => (Roles::Broker, format!("listeners=SSL://{}", node.address())),
        };
        let http = format!("milena.http.listener=127.0.0.1:{}", self.http[id as usize]);
        self.cluster.configure(id, roles, &format!("{listeners}\n{http}\n{key_store}\n{}", self.trust())).unwrap();
        node.format(&[]).unwrap();
    }

    fn config(&self, id: i32) -> PathBuf {
        self.cluster.node(id).config()
    }

    fn check(&self, id: i32) -> String {
        said(&self.cluster.node(id).command().unwrap().arg("--check").output().unwrap())
    }

    fn start(&mut self, id: i32) {
        self.cluster.node_mut(id).launch().unwrap();
    }

    /// Starts the controller and three brokers, whose certificates are there, and creates a topic.
    fn start_all(&mut self) {
        for id in [CONTROLLER, 1, 2, 3] {
            self.prepare(id, &format!("ssl.keystore.location={}", self.store(id)));
            self.start(id);
        }
        eventually(|| [1, 2, 3].iter().all(|id| self.health(*id).starts_with("HTTP/1.1 200")).then_some(()));
        let create = "topic create orders --replica-assignment 1:2:3,2:3:1 -c min.insync.replicas=2 --if-not-exists";
        eventually(|| self.run(create).status.success().then_some(()));
    }

    /// Waits for a line with all these words in the log of a node.
    fn logs(&self, id: i32, words: &[&str]) {
        let log = || self.cluster.node(id).read_log();
        eventually(|| log().lines().any(|line| words.iter().all(|word| line.contains(word))).then_some(()));
    }

    fn health(&self, id: i32) -> String {
        let mut answer = String::new();
        if let Ok(mut socket) = TcpStream::connect(("127.0.0.1", self.http[id as usize])) {
            let _ = socket.write_all(b"GET /health HTTP/1.1\r\n\r\n").and_then(|()| socket.read_to_string(&mut answer));
        }
        answer
    }

    fn run(&self, command: &str) -> Output {
        let mut milena = Command::new(MILENA);
        milena.args(command.split(' ')).args(["-b", &self.cluster.node(1).address(), "--command-config"]);
        milena.arg(self.path("client.properties")).output().unwrap()
    }

    /// Waits until the problems are as wanted. Those with disks depend on where the test runs.
    fn problems(&self, are_wanted: impl Fn(&[Value]) -> bool) -> Vec<Value> {
        eventually(|| {
            let report: Value = serde_json::from_slice(&self.run("cluster describe --output json").stdout).ok()?;
            let mut problems = report["problems"].as_array()?.clone();
            problems.retain(|problem| !problem["kind"].as_str().unwrap().starts_with("disk_"));
            are_wanted(&problems).then_some(problems)
        })
    }

    /// Waits for a problem of this kind that has all these words.
    fn problem(&self, kind: &str, words: &[&str]) -> Vec<Value> {
        let is_it = |one: &Value| one["kind"] == kind && words.iter().all(|word| one.to_string().contains(word));
        self.problems(|problems| problems.iter().any(is_it))
    }
}

#[test]
fn a_certificate_is_named_before_and_after_its_end_and_a_new_file_is_enough() {
    let mut site = Site::new(in_days(900));
    let (soon, later) = (in_days(10), in_days(20));
    [(1, in_days(31)), (2, soon), (3, in_days(400)), (CONTROLLER, later)]
        .into_iter()
        .for_each(|(id, end)| site.certify(id, end));
    site.start_all();
    let (file, of_controller) = (site.store(2), site.store(CONTROLLER));
    let words = ["broker 2", &file, &date(soon), "controller 9", &of_controller, &date(later)];
    let problems = site.problem("certificate_expires", &words);
    assert!(!Value::from(problems).to_string().contains("1.pem"), "31 days are enough");
    let checked = site.check(2);
    assert!(checked.contains(&format!("expires on {}: replace {file}", date(soon))), "{checked}");
    site.logs(CONTROLLER, &["WARN", &of_controller, "CN=node-9", &date(later)]);
    site.certify(CONTROLLER, in_days(400));

    site.certify(2, now() + 3000);
    eventually(|| said(&site.run("cluster can-stop 1")).find("The certificate of node 2 expires within an hour"));

    // A node takes no certificate that others would refuse, so this one has to be in use before it ends.
    let end = (0..).find_map(|attempt| {
        let end = now() + (7 << attempt);
        site.certify(2, end);
        eventually(|| (site.health(2).contains(&date(end)) || now() > end + 1).then_some(()));
        site.health(2).contains(&date(end)).then_some(end)
    });
    // The other nodes may not have asked for the new date yet.
    eventually(|| (now() > end.unwrap() + 1).then_some(()));
    let output = site.run("cluster can-stop 2");
    assert!(output.status.code() == Some(1) && said(&output).contains("has expired"), "{}", said(&output));
    let date = date(end.unwrap());
    let replace = format!("Replace {file} on broker 2");
    site.problem("certificate_expired", &["The certificate of broker 2 has expired", &replace, &date]);
    let problems = Value::from(site.problem("partitions_offline", &[&replace])).to_string();
    assert!(!problems.to_lowercase().contains("start broker"), "{problems}");
    site.logs(2, &["ERROR", "has expired", &file, "CN=node-2", &date]);
    let health = site.health(2);
    assert!(health.starts_with("HTTP/1.1 200"), "a probe must not restart it: {health}");
    assert!(health.contains("node 2") && health.contains(&format!("expired on {date}: replace 2.pem")), "{health}");
    assert!(!health.contains("CN=") && !health.contains(&file), "strangers can read it: {health}");
    assert!(site.check(2).contains(&format!("expired on {date}: replace {file}")), "{}", site.check(2));
    let described = said(&site.run("topic describe"));
    assert!(described.contains("cannot reach broker 2: its certificate has expired"), "{described}");
    assert!(!described.contains("acks=all are delayed") && !described.contains("is offline"), "{described}");
    for id in [1, 2] {
        let output = site.run(&format!("cluster can-stop {id}"));
        assert!(output.status.code() == Some(1) && said(&output).contains(&file), "{}", said(&output));
    }

    site.certify(2, in_days(400));
    site.problems(<[Value]>::is_empty);
    assert!(site.health(2).ends_with("\r\n\r\nok\n") && site.run("cluster can-stop 1 --wait").status.success());
}

#[test]
fn a_node_whose_certificate_has_expired_may_restart_with_one_that_has_other_names() {
    let mut site = Site::new(in_days(900));
    [1, 2, 3, CONTROLLER].into_iter().for_each(|id| site.certify(id, in_days(if id == 2 { 10 } else { 400 })));
    site.start_all();
    // A node takes no certificate that others would refuse, so this one has to be in use before it ends.
    let is_in_use = |end: &u64| {
        site.certify(2, *end);
        eventually(|| (site.health(2).contains(&date(*end)) || now() > end + 1).then_some(()));
        site.health(2).contains(&date(*end))
    };
    assert!((0..8).map(|attempt| now() + (7 << attempt)).any(|end| is_in_use(&end)));
    site.problem("certificate_expired", &[&format!("Replace {} on broker 2", site.store(2))]);
    assert_eq!(site.run("cluster can-stop 2").status.code(), Some(1));

    site.write("2.pem", &site.root.certify("renamed", in_days(400)));
    let problems =
        Value::from(site.problem("certificate_expired", &["its subject or SANs changed", "can-stop 2"])).to_string();
    assert!(
        !problems.contains("Replace")
            && !problems.contains("No restart is required")
            && !problems.contains("does not require a restart"),
        "{problems}"
    );
    eventually(|| said(&site.run("cluster can-stop 1")).find("which requires a restart"));
    eventually(|| site.run("cluster can-stop 2").status.success().then_some(()));
    site.restart(2);
    site.problems(<[Value]>::is_empty);
}

#[test]
fn no_node_may_stop_beside_a_frozen_broker_or_with_a_broken_key_store() {
    let mut site = Site::new(in_days(900));
    [1, 2, 3, CONTROLLER].into_iter().for_each(|id| site.certify(id, in_days(400)));
    site.start_all();
    assert!(site.run("cluster can-stop 2 --wait").status.success());
    site.cluster.node(3).signal(Signal::STOP).unwrap();
    let output = site.run("cluster can-stop 2");
    assert!(output.status.code() == Some(1) && said(&output).contains("cannot stop yet"), "{}", said(&output));
    site.cluster.node(3).signal(Signal::CONT).unwrap();
    assert!(site.run("cluster can-stop 2 --wait").status.success());

    // The node keeps its old certificate, but only until it stops.
    fs::write(site.store(2), "half a file").unwrap();
    refuses_restart(&site, 2, &[&site.store(2), "restore the old stores"]);
    site.certify(2, in_days(500));
    assert!(site.run("cluster can-stop 2 --wait").status.success());
}

/// Sees that `can-stop` refuses at once, as in a script that has just replaced a store, and that it is a problem.
fn refuses_restart(site: &Site, id: i32, words: &[&str]) {
    // On a busy machine, a node may answer too late. The command has to say so then.
    let output = eventually(|| {
        Some(site.run(&format!("cluster can-stop {id}")))
            .filter(|it| !said(it).contains("can restart with its certificates"))
    });
    let said = said(&output);
    println!("{said}");
    assert!(output.status.code() == Some(1) && said.contains("its keystore or truststore would be unusable"), "{said}");
    assert!(words.iter().all(|word| said.contains(word)), "{said}");
    site.problem("stores_unusable", &[&[&*format!("{id} would not work after a restart")], words].concat());
}

impl Site {
    /// Starts the controller and broker 1, which log in with their certificates.
    fn start_two(&mut self) {
        for id in [CONTROLLER, 1] {
            self.certify(id, in_days(400));
            let lines = format!(
                "ssl.keystore.location={}\nssl.client.auth=requested\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 super.users=User:node-1;User:node-9;User:ANONYMOUS",
                self.store(id)
            );
            self.prepare(id, &lines);
            self.start(id);
        }
        // Until the broker has asked the controller, it is not known what that one has in its files.
        let is_known = |said: String| said.contains("can stop.") && !said.contains("its certificates");
        eventually(|| is_known(said(&self.run("cluster can-stop 9"))).then_some(()));
    }

    fn restart(&mut self, id: i32) {
        assert!(self.run(&format!("cluster can-stop {id} --wait")).status.success());
        self.problems(|problems| problems.iter().all(|one| one["kind"] != "stores_unusable"));
        self.cluster.node_mut(id).stop().unwrap();
        self.start(id);
        eventually(|| self.run("topic create orders -r 1 --if-not-exists").status.success().then_some(()));
    }
}

#[test]
fn no_node_may_stop_with_a_certificate_that_others_would_refuse() {
    let mut site = Site::new(in_days(900));
    site.start_two();
    let (key, mut elsewhere) = (KeyPair::generate().unwrap(), params("node-1", in_days(400)));
    elsewhere.subject_alt_names = CertificateParams::new(["other.example".to_owned()]).unwrap().subject_alt_names;
    site.write("1.pem", &(key.serialize_pem() + &elsewhere.signed_by(&key, &site.root.issuer).unwrap().pem()));
    refuses_restart(
        &site,
        1,
        &[&format!("replace {} with a certificate that is also valid for 127.0.0.1", site.store(1))],
    );

    site.write("1.pem", &site.root.certify("stranger", in_days(400)));
    refuses_restart_soon(&site, 1, &["CN=stranger, which is not a super user", "a certificate for CN=node-1"]);
    site.certify(1, in_days(400));
    site.restart(1);
}

#[test]
fn a_node_gives_no_verdict_on_its_stores_once_its_file_names_others() {
    let mut site = Site::new(in_days(900));
    site.start_two();
    site.write("renewed.pem", &site.root.certify("node-1", in_days(500)));
    let text = fs::read_to_string(site.config(1)).unwrap();
    fs::write(site.config(1), text.replace(&site.store(1), site.path("renewed.pem").to_str().unwrap())).unwrap();
    fs::remove_file(site.store(1)).unwrap();
    let is_unknown = |said: String| said.contains("can stop.") && said.contains("can restart with its cert");
    eventually(|| is_unknown(said(&site.run("cluster can-stop 1"))).then_some(()));
    site.restart(1);
}

#[test]
fn a_node_that_checks_no_host_names_still_needs_its_own_for_clients() {
    let mut site = Site::new(in_days(900));
    for id in [CONTROLLER, 1] {
        site.certify(id, in_days(400));
        site.prepare(id, &format!("ssl.keystore.location={}\nssl.endpoint.identification.algorithm=", site.store(id)));
        site.start(id);
    }
    eventually(|| site.run("cluster can-stop 1").status.success().then_some(()));
    let (key, mut elsewhere) = (KeyPair::generate().unwrap(), params("node-1", in_days(400)));
    elsewhere.subject_alt_names = CertificateParams::new(["other.example".to_owned()]).unwrap().subject_alt_names;
    site.write("1.pem", &(key.serialize_pem() + &elsewhere.signed_by(&key, &site.root.issuer).unwrap().pem()));
    refuses_restart_soon(&site, 1, &["a certificate that is also valid for 127.0.0.1"]);
}

/// The same as [`refuses_restart`] while the node may still tell of an earlier flaw.
fn refuses_restart_soon(site: &Site, id: i32, words: &[&str]) {
    site.problem("stores_unusable", words);
    refuses_restart(site, id, words);
}

#[test]
fn a_controller_may_not_stop_with_the_stores_of_another_authority() {
    let mut site = Site::new(in_days(900));
    site.start_two();
    let (old, other) = (fs::read_to_string(site.store(CONTROLLER)).unwrap(), Ca::new("Other", in_days(900), None));
    site.write("9.pem", &other.certify("node-9", in_days(400)));
    refuses_restart(&site, CONTROLLER, &[]);
    // It would start with this, but the others would not trust it.
    site.write("ca.pem", &(other.pem + &site.root.pem));
    refuses_restart_soon(&site, CONTROLLER, &["restore the old stores", "both the old and the new CA"]);
    site.write("9.pem", &old);
    site.restart(CONTROLLER);
}

#[test]
fn no_node_may_stop_while_a_trust_store_lacks_the_authority_of_others() {
    let (mut site, new) = (Site::new(in_days(900)), Ca::new("New", in_days(900), None));
    let both = format!("{}{}", new.pem, site.root.pem);
    ["ca.pem", "own.pem"].into_iter().for_each(|name| site.write(name, &both));
    site.write("1.pem", &new.certify("node-1", in_days(400)));
    [2, 3, CONTROLLER].into_iter().for_each(|id| site.certify(id, in_days(400)));
    for id in [CONTROLLER, 1, 2, 3] {
        let trusted = site.path(if id == 1 { "own.pem" } else { "ca.pem" });
        let own = format!("listener.name.ssl.ssl.truststore.location={}", trusted.display());
        site.prepare(id, &format!("ssl.keystore.location={}\n{own}", site.store(id)));
        site.start(id);
    }
    eventually(|| [1, 2, 3].iter().all(|id| site.health(*id).starts_with("HTTP/1.1 200")).then_some(()));
    let create = "topic create orders --replica-assignment 2:3:1 -c min.insync.replicas=2 --if-not-exists";
    eventually(|| site.run(create).status.success().then_some(()));
    site.problems(<[Value]>::is_empty);

    // The open connections go on, and all replicas stay in sync.
    site.write("own.pem", &new.pem);
    let output = site.run("cluster can-stop 2");
    let refusal = said(&output);
    assert!(
        output.status.code() == Some(1) && refusal.contains("node 1 cannot complete a TLS handshake with node"),
        "{refusal}"
    );
    site.problem(
        "connections_fail",
        &["Broker 1 cannot complete a TLS handshake with brokers 2 and 3", "Keep an old CA"],
    );
    site.write("own.pem", &both);
    site.problems(<[Value]>::is_empty);
    let log = site.cluster.node(1).read_log();
    let counts = [
        "cannot use TLS with another node: the certificate is not signed by any CA",
        "can connect to another node again",
    ];
    assert_eq!(counts.map(|words| log.matches(words).count()), [2, 2], "{log}");
}

#[test]
fn a_node_may_stop_to_correct_a_host_that_its_certificate_lacks() {
    let mut site = Site::new(in_days(900));
    for (id, host) in [(CONTROLLER, None), (1, Some("127.0.0.1")), (2, Some("localhost"))] {
        site.certify(id, in_days(400));
        let listeners = host.map(|host| {
            let (clients, nodes) = (site.cluster.node(id).address(), free_port());
            format!(
                "listeners=SSL://{clients},NODES://127.0.0.1:{nodes}\ninter.broker.listener.name=NODES\n\
                 advertised.listeners=SSL://{clients},NODES://{host}:{nodes}\n\
                 listener.security.protocol.map=SSL:SSL,NODES:SSL,CONTROLLER:SSL"
            )
        });
        site.prepare(id, &format!("ssl.keystore.location={}\n{}", site.store(id), listeners.unwrap_or_default()));
        site.start(id);
    }
    eventually(|| {
        site.run("topic create orders --replica-assignment 1:2 --if-not-exists").status.success().then_some(())
    });
    site.problem(
        "connections_fail",
        &["Broker 1 cannot complete a TLS handshake with broker 2", "and not for localhost"],
    );
    let answer = eventually(|| Some(said(&site.run("cluster can-stop 2"))).filter(|it| it.contains("can stop.")));
    assert!(answer.contains("because node 1 cannot complete a TLS handshake with node 2"), "{answer}");
    assert_eq!(site.run("cluster can-stop 1").status.code(), Some(1));
}

#[test]
fn a_stale_keystore_in_the_file_is_harmless_while_dynamic_configs_override_it() {
    let mut site = Site::new(in_days(900));
    site.start_two();
    let newer = site.path("newer.pem");
    site.write("newer.pem", &site.root.certify("node-1", in_days(500)));
    for listener in ["ssl", "controller"] {
        let set = format!("--set listener.name.{listener}.ssl.keystore.location={}", newer.display());
        let output = site.run(&format!("config alter broker 1 {set}"));
        assert!(output.status.success(), "{}", said(&output));
    }
    fs::remove_file(site.store(1)).unwrap();
    site.restart(1);
    site.cluster.node_mut(1).kill().unwrap();
    assert!(!site.check(1).contains("cannot use TLS"), "{}", site.check(1));

    fs::rename(&newer, site.path("elsewhere.pem")).unwrap();
    assert!(site.check(1).contains("cannot use TLS"), "{}", site.check(1));
    site.certify(1, in_days(400));
    assert!(site.check(1).contains("the listener would stay closed"), "{}", site.check(1));
    fs::rename(site.path("elsewhere.pem"), &newer).unwrap();
    site.start(1);
    eventually(|| site.run("topic create refunds -r 1 --if-not-exists").status.success().then_some(()));
}

#[test]
fn no_node_may_stop_while_a_reference_in_its_file_cannot_be_resolved() {
    let mut site = Site::new(in_days(900));
    site.start_two();
    site.cluster.node_mut(1).stop().unwrap();
    let dir = site.dir.path().display().to_string();
    site.write("location", &site.store(1));
    let provider = format!(
        "\nconfig.providers=dir\n\
         config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
         config.providers.dir.param.allowed.paths={dir}\nssl.keystore.location=${{dir:{dir}:location}}\n"
    );
    fs::write(site.config(1), fs::read_to_string(site.config(1)).unwrap() + &provider).unwrap();
    site.start(1);
    eventually(|| site.run("topic create orders -r 1 --if-not-exists").status.success().then_some(()));
    fs::remove_file(site.path("location")).unwrap();
    refuses_restart_soon(&site, 1, &["cannot be resolved", "ssl.keystore.location"]);
    site.write("location", &site.store(1));
    site.restart(1);
}

#[test]
fn the_authorities_above_a_certificate_count_and_no_others() {
    let (root_end, middle_end) = (in_days(20), in_days(2));
    let site = Site::new(root_end);
    let middle = Ca::new("Middle", middle_end, Some(&site.root));
    site.write("1.pem", &(middle.certify("node-1", in_days(400)) + &middle.pem));
    site.write("ca.pem", &(Ca::new("Unused", in_days(1), None).pem + &site.root.pem));
    site.prepare(1, &format!("ssl.keystore.location={}", site.store(1)));
    let checked = site.check(1);
    for (name, end, file) in [("Middle", middle_end, "1.pem"), ("Root", root_end, "ca.pem")] {
        let (date, file) = (date(end), site.path(file));
        let line =
            format!("the CA CN={name} for listeners CONTROLLER, SSL expires on {date}: replace {}", file.display());
        assert!(checked.contains(&line), "{line}\n{checked}");
    }
    assert!(!checked.contains("Unused") && !checked.contains("CN=node-1"), "{checked}");
}

/// Writes a secret as the kubelet does: into a new directory, to which the link `..data` then points.
fn mount(site: &Site, version: &str, end: u64) {
    let store = site.root.certify("node-9", end);
    let (key, certificate) = store.split_at(store.find("-----BEGIN CERTIFICATE").unwrap());
    fs::create_dir(site.path(version)).unwrap();
    for (name, text) in [("tls.key", key), ("tls.crt", certificate)] {
        fs::write(site.path(version).join(name), text).unwrap();
        _ = symlink(format!("..data/{name}"), site.path(name));
    }
    symlink(version, site.path("..data_tmp")).unwrap();
    fs::rename(site.path("..data_tmp"), site.path("..data")).unwrap();
}

#[test]
fn a_secret_of_kubernetes_is_watched_and_renewed() {
    let mut site = Site::new(in_days(900));
    mount(&site, "..1", in_days(5));
    let [certificate, key] = ["tls.crt", "tls.key"].map(|name| site.path(name).display().to_string());
    site.prepare(CONTROLLER, &format!("ssl.keystore.location={certificate}\nmilena.ssl.key.location={key}"));
    assert!(site.check(CONTROLLER).contains(&format!("replace {certificate}")), "{}", site.check(CONTROLLER));
    site.start(CONTROLLER);
    eventually(|| site.health(CONTROLLER).contains("replace tls.crt").then_some(()));
    mount(&site, "..2", in_days(400));
    eventually(|| site.health(CONTROLLER).ends_with("\r\n\r\nok\n").then_some(()));
}

#[test]
fn a_client_gets_a_slow_key_exchange_only_if_it_has_no_other() {
    use tls::rustls::{
        ClientConfig, ClientConnection,
        NamedGroup::{X25519, secp384r1, secp521r1},
        RootCertStore,
        pki_types::{CertificateDer, pem::PemObject as _},
    };
    let mut site = Site::new(in_days(900));
    site.certify(CONTROLLER, in_days(400));
    site.prepare(CONTROLLER, &format!("ssl.keystore.location={}", site.store(CONTROLLER)));
    site.start(CONTROLLER);
    let own = [("ssl.truststore.type", "PEM"), ("ssl.truststore.certificates", &*site.root.pem)];
    let own = security::ssl::SslConfig::read(|name| own.iter().find(|(known, _)| *known == name).map(|(_, it)| *it));
    let (own, mut roots) = (tls::client(&own.unwrap()).unwrap(), RootCertStore::empty());
    roots.add(CertificateDer::from_pem_slice(site.root.pem.as_bytes()).unwrap()).unwrap();
    for offered in [&[X25519, secp384r1, secp521r1][..], &[secp384r1], &[secp521r1]] {
        let mut provider = (**own.config.crypto_provider()).clone();
        provider.kx_groups.retain(|group| offered.contains(&group.name()));
        let config = ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(roots.clone()).with_no_client_auth();
        let mut client = ClientConnection::new(config.into(), own.server_name("127.0.0.1")).unwrap();
        let address = site.cluster.node(CONTROLLER).controller_address();
        client.complete_io(&mut eventually(|| TcpStream::connect(&address).ok())).unwrap();
        assert_eq!(client.negotiated_key_exchange_group().map(|group| group.name()), Some(offered[0]));
    }
}

#[test]
fn check_names_what_keeps_nodes_or_clients_out() {
    let site = Site::new(in_days(900));
    site.certify(1, in_days(400));
    site.prepare(1, &format!("ssl.keystore.location={}", site.store(1)));
    let file = fs::read_to_string(site.config(1)).unwrap()
        + "listeners=SSL://127.0.0.1:1,OUT://127.0.0.1:2\n\
           listener.security.protocol.map=SSL:SSL,OUT:SSL,CONTROLLER:SSL\n";
    let check = |line: &str| {
        fs::write(site.config(1), format!("{file}{line}\n")).unwrap();
        site.check(1)
    };
    let none = |listener| check(&format!("listener.name.{listener}.ssl.endpoint.identification.algorithm=none"));
    assert!(!none("out").contains("algorithm"), "no node connects to it: {}", none("out"));
    assert!(none("ssl").contains("algorithm=none is invalid"), "{}", none("ssl"));
    let said = check("advertised.listeners=SSL://127.0.0.1:1,OUT://kafka.1:2");
    assert!(said.contains("kafka.1 ends in a number"), "{said}");
}

#[test]
fn the_two_files_of_cert_manager_work_as_they_are() {
    let mut site = Site::new(in_days(900));
    let fixture = |name| fs::read_to_string(Path::new(STORES).join(name)).unwrap();
    let key = KeyPair::from_pem(&fixture("rsa.pem")).unwrap();
    let certify = |site: &Site, end| {
        site.write("tls.crt", &params("node-9", end).signed_by(&key, &site.root.issuer).unwrap().pem());
    };
    certify(&site, in_days(5));
    site.write("tls.key", &fixture("rsa-pkcs1.key"));
    let dir = site.dir.path().display().to_string();
    let lines = format!(
        "config.providers=dir\n\
         config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
         config.providers.dir.param.allowed.paths={dir}\n\
         ssl.keystore.key=${{dir:{dir}:tls.key}}\nssl.keystore.certificate.chain=${{dir:{dir}:tls.crt}}"
    );
    site.prepare(CONTROLLER, &lines);
    assert!(site.check(CONTROLLER).contains(&format!("replace {dir}/tls.crt")), "{}", site.check(CONTROLLER));
    site.start(CONTROLLER);
    eventually(|| site.health(CONTROLLER).contains("replace tls.crt").then_some(()));
    certify(&site, in_days(400));
    eventually(|| site.health(CONTROLLER).ends_with("\r\n\r\nok\n").then_some(()));

    site.write("tls.key", &fixture("one-sec1.key"));
    site.write("tls.crt", &fixture("one.pem"));
    site.write("ca.pem", &fixture("trust.pem"));
    assert!(!site.check(CONTROLLER).contains("  error"), "{}", site.check(CONTROLLER));
}
