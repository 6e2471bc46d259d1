//! Nodes that start from the variables of a compose file, and their health checks.

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::PathBuf,
    process::{Command, Stdio},
};

use tempfile::TempDir;
use testkit::{ports::free_port, process::Process, wait::eventually};

use super::{MILENA, spawn};

mod rights;
mod unused_volumes;
mod wrong_cluster;

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../io/tls/tests/stores");

/// A container with a volume, as far as a process can tell.
struct Container {
    node: Option<Process>,
    home: TempDir,
    variables: Vec<(String, String)>,
}

impl Container {
    /// `variables` has a line for each.
    fn new(variables: &str) -> Self {
        let mut container = Self { home: tempfile::tempdir().unwrap(), variables: Vec::new(), node: None };
        fs::create_dir_all(container.path("data/lost+found")).unwrap();
        let prefix = if variables.starts_with("KAFKA_CFG_") { "KAFKA_CFG" } else { "KAFKA" };
        container.set(&format!("{prefix}_LOG_DIRS={}\n{variables}", container.path("data").display()));
        container
    }

    fn set(&mut self, variables: &str) {
        let pairs = variables.lines().map(|line| line.trim().split_once('=').unwrap());
        self.variables.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(MILENA);
        command.arg0(words[0]).args(&words[1..]).current_dir(self.home.path()).stdin(Stdio::null());
        command.env_clear().envs(self.variables.iter().cloned()).env("MILENA_IMAGE", "1");
        command.env("MILENA_HEALTH_NAME", self.home.path().file_name().unwrap());
        command.env("MILENA_MOUNTINFO", self.path("mounts"));
        command
    }

    /// Lets these directories count as mounted volumes.
    fn mount(&self, names: &[&str]) {
        let line = |name: &&str| {
            fs::create_dir_all(self.path(name)).unwrap();
            format!("2 1 8:1 /source {} rw - ext4 /dev/sda1 rw\n", self.path(name).display())
        };
        fs::write(self.path("mounts"), names.iter().map(line).collect::<String>()).unwrap();
    }

    /// The exit code and all output of a program in the container.
    fn exec(&self, words: &[&str]) -> (i32, String) {
        let output = self.command(words).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn milena(&self, line: &str) -> (i32, String) {
        self.exec(&format!("milena {line}").split(' ').collect::<Vec<_>>())
    }

    fn ok(&self, line: &str) -> String {
        let (code, said) = self.milena(line);
        assert_eq!(code, 0, "{line}: {said}");
        said
    }

    /// Runs the image's own command.
    fn start(&mut self) {
        let log = File::create(self.path("log")).unwrap();
        self.node = Some(spawn(self.command(&["milena", "entrypoint"]).stderr(log)));
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    fn wait_until(&mut self, check: &str) {
        while self.milena(check).0 != 0 {
            let ended = self.node.as_mut().unwrap().try_wait().unwrap();
            assert!(ended.is_none(), "{}", self.log());
            eventually(|| (self.milena(check).0 == 0 || self.log().contains("error: ")).then_some(()));
        }
    }

    fn kill(&mut self) {
        self.node = None;
    }

    /// The error of a start that must fail. It uses `--check` first, so that a mistake does not leave a node running.
    fn refusal(&self) -> String {
        let (code, said) = self.milena("server --from-env --check");
        assert!(code == 1 && said.contains("the node cannot start with"), "{said}");
        let (code, said) = self.milena("entrypoint");
        assert_eq!(code, 1, "{said}");
        said
    }
}

/// The variables of a node for Apache's image.
fn apache(id: usize, port: u16, controllers: &[u16]) -> String {
    let voters: Vec<_> = (1..).zip(controllers).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    format!(
        "KAFKA_NODE_ID={id}
         KAFKA_PROCESS_ROLES=broker,controller
         KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}
         KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
         KAFKA_CONTROLLER_QUORUM_VOTERS={}",
        controllers[id - 1],
        voters.join(",")
    )
}

#[test]
fn a_node_follows_its_variables_and_keeps_its_data() {
    let port = free_port();
    let mut kafka = Container::new(&apache(1, port, &[free_port()]));
    kafka.set("CLUSTER_ID=my shop\nKAFKA_NUM_PARTITIONS=6\nKAFKA_HEAP_OPTS=-Xmx1g\nKAFKA_UI_PORT=tcp://127.0.0.1:80");
    assert!(kafka.ok("server --from-env --check").contains("will be formatted at startup"));
    assert!(!kafka.path("data/meta.properties").exists());
    assert_eq!(kafka.milena("health --live").0, 1);
    kafka.start();
    kafka.wait_until("health");
    assert!(kafka.log().contains("KAFKA_HEAP_OPTS: not needed") && !kafka.log().contains("KAFKA_UI"));
    kafka.ok(&format!("topic create orders -b 127.0.0.1:{port}"));
    kafka.kill();
    assert_eq!(kafka.milena("health").0, 1);
    kafka.start();
    kafka.wait_until("health");
    let topic = kafka.ok(&format!("topic describe orders -o json -b 127.0.0.1:{port}"));
    let topic: serde_json::Value = serde_json::from_str(&topic).unwrap();
    assert_eq!(topic["topics"][0]["partitions"].as_array().unwrap().len(), 6);
    kafka.kill();

    let voters = kafka.variables.iter().find(|(name, _)| name.ends_with("_VOTERS")).unwrap().1.clone();
    kafka.set(&format!("KAFKA_CONTROLLER_QUORUM_VOTERS=2@127.0.0.1:{},{voters}", free_port()));
    let changed = "KAFKA_CONTROLLER_QUORUM_VOTERS changed from nodes [1] to [1, 2] since the last startup";
    assert!(kafka.refusal().contains(changed) && kafka.milena("server --from-env --check").1.contains(changed));
    kafka.variables.pop();
    assert!(kafka.ok("server --from-env --check").contains("--check does not read the logs"));

    kafka.set("CLUSTER_ID=other");
    assert!(kafka.refusal().contains("belongs to cluster my shop; use that ID"));
    fs::remove_file(kafka.path("data/meta.properties")).unwrap();
    assert!(kafka.refusal().contains("has data (__cluster_metadata-0) but no meta.properties"));
    assert!(!kafka.path("data/meta.properties").exists());
    fs::remove_dir_all(kafka.path("data/__cluster_metadata-0")).unwrap();
    fs::write(kafka.path("data/meta.properties"), "version=0\nbroker.id=1\ncluster.id=other\n").unwrap();
    assert!(kafka.refusal().contains("contains data from a ZooKeeper-based cluster"));
}

#[test]
fn kafkas_tools_run_the_usual_commands_and_reject_the_rest() {
    let port = free_port();
    let mut kafka = Container::new(&apache(1, port, &[free_port()]));
    kafka.set("CLUSTER_ID=shop");
    let tool = |kafka: &Container, line: &str| {
        kafka.exec(&format!("{line} --bootstrap-server 127.0.0.1:{port}").split(' ').collect::<Vec<_>>())
    };
    assert_eq!(tool(&kafka, "kafka-topics --list").0, 1);
    kafka.start();
    eventually(|| kafka.log().contains("[KafkaServer id=1] started").then_some(()));
    // The readiness line must not precede readiness.
    kafka.ok("health");

    let create =
        "/opt/kafka/bin/kafka-topics.sh --create --topic orders --replication-factor 1 --config retention.ms=-1";
    assert_eq!(tool(&kafka, create).0, 0);
    fs::write(kafka.path("lines"), "a:tea\nb:milk\n").unwrap();
    let produce = "kafka-console-producer.sh --topic orders --property parse.key=true --property key.separator=:";
    let produce = format!("{produce} --broker-list 127.0.0.1:{port}");
    let mut producer = kafka.command(&produce.split(' ').collect::<Vec<_>>());
    assert!(producer.stdin(File::open(kafka.path("lines")).unwrap()).status().unwrap().success());

    let consume = "kafka-console-consumer.sh --topic orders --max-messages";
    let fields = "--property print.key=true --property print.offset=true --property key.separator=%";
    for (line, code, expected) in [
        (&*format!("{consume} 2 --from-beginning"), 0, "tea\nmilk\n"),
        (&format!("{consume} 1 --partition 0 --offset 1 {fields}"), 0, "Offset:1%b%milk\n"),
        (&format!("{consume} 1 --timeout-ms 5"), 1, "supports only the common options"),
        (&format!("{consume} 1 --property password=hunter2"), 1, "--property supports only"),
        (&format!("{consume} 1 --property print.key=maybe"), 1, "print.key must be true or false"),
        (create, 1, "already exists"),
        (&format!("{create} --if-not-exists"), 0, ""),
        ("kafka-topics --alter --topic orders --partitions 2", 0, ""),
        ("kafka-topics --describe --topic orders", 0, "retention.ms"),
        ("kafka-topics --describe --partitions 2", 1, "cannot be used with"),
        ("kafka-topics --create", 1, "--topic"),
        ("kafka-cluster cluster-id", 0, "Cluster ID: shop\n"),
        ("kafka-broker-api-versions", 0, "(id: 1 rack: null)"),
        ("cub kafka-ready hunter2", 1, "has no cub"),
    ] {
        let (actual, output) = tool(&kafka, line);
        assert!(actual == code && output.contains(expected) && !output.contains("hunter2"), "{line}: {output}");
    }
    assert!(kafka.log().contains(r#"test: ["CMD", "milena", "health"]"#));
    assert_eq!(tool(&kafka, "kafka-topics --list --exclude-internal"), (0, "orders\n".to_owned()));
    assert_eq!(tool(&kafka, "kafka-topics --delete --topic orders").0, 0);
    eventually(|| tool(&kafka, "kafka-topics --list --exclude-internal").1.is_empty().then_some(()));
}

#[test]
fn three_nodes_without_a_cluster_id_become_one_cluster_that_survives_a_lost_volume() {
    let (ports, controllers, http) = ([(); 3].map(|()| free_port()), [(); 3].map(|()| free_port()), free_port());
    let mut nodes = [1, 2, 3].map(|id| Container::new(&apache(id, ports[id - 1], &controllers)));
    nodes[0].set(&format!("KAFKA_MILENA_HTTP_LISTENER=127.0.0.1:{http}"));
    nodes[0].start();
    nodes[0].wait_until("health --live");
    let (code, said) = nodes[0].milena("health");
    assert!(code == 1 && said.contains("joining the cluster"), "{said}");
    for (path, status) in [("/health?live", "200"), ("/health", "503")] {
        let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", http)).unwrap(), String::new());
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {response}");
    }
    nodes[1..].iter_mut().for_each(Container::start);
    nodes.iter_mut().for_each(|node| node.wait_until("health --in-sync"));
    let at = format!("-b 127.0.0.1:{}", ports[0]);
    let create = format!("topic create orders --replication-factor 3 --if-not-exists {at}");
    nodes[0].wait_until(&create);
    nodes[0].kill();
    fs::remove_dir_all(nodes[0].path("data")).unwrap();
    nodes[0].start();
    nodes[0].wait_until("health --in-sync");
    assert!(nodes[0].ok(&format!("topic list {at}")).contains("orders"));
}

#[test]
fn bitnamis_users_and_stores_keep_others_out() {
    let [port, internal, controller] = [(); 3].map(|()| free_port());
    let mut kafka = Container::new(&format!(
        "KAFKA_CFG_NODE_ID=0
         KAFKA_CFG_PROCESS_ROLES=controller,broker
         KAFKA_CFG_LISTENERS=CLIENT://127.0.0.1:{port},INSIDE://127.0.0.1:{internal},QUORUM://127.0.0.1:{controller}
         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_SSL,INSIDE:SASL_PLAINTEXT,QUORUM:SASL_PLAINTEXT
         KAFKA_CFG_CONTROLLER_LISTENER_NAMES=QUORUM
         KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:{controller}
         KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INSIDE
         KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
         KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
         KAFKA_INTER_BROKER_USER=broker
         KAFKA_INTER_BROKER_PASSWORD=hunter1
         KAFKA_CONTROLLER_PASSWORD=hunter1
         KAFKA_CLIENT_USERS=ann,bob
         KAFKA_CLIENT_PASSWORDS_FILE=passwords
         KAFKA_CERTIFICATE_PASSWORD=store-secret
         KAFKA_MOUNTED_CONF_DIR=config"
    ));
    fs::write(kafka.path("passwords"), "hunter2,hunter3\r\n").unwrap();
    fs::create_dir_all(kafka.path("config/certs")).unwrap();
    for (from, to) in [("one.p12", "keystore"), ("trust.jks", "truststore")] {
        fs::copy(format!("{STORES}/{from}"), kafka.path(&format!("config/certs/kafka.{to}.jks"))).unwrap();
    }
    kafka.start();
    kafka.wait_until("health");
    for (mechanism, user, password, gets_in) in [
        ("PLAIN", "ann", "hunter2", true),
        ("SCRAM-SHA-512", "bob", "hunter3", true),
        ("PLAIN", "ann", "hunter3", false),
        ("SCRAM-SHA-256", "user", "bitnami", false),
    ] {
        let module = if mechanism == "PLAIN" { security::jaas::PLAIN } else { security::jaas::SCRAM };
        let file = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\nssl.endpoint.identification.algorithm=\n\
             ssl.truststore.type=PEM\nssl.truststore.location={STORES}/trust.pem\n\
             sasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";"
        );
        fs::write(kafka.path("client"), file).unwrap();
        let (code, said) = kafka.milena(&format!("topic list -b 127.0.0.1:{port} --command-config client"));
        assert_eq!(code == 0, gets_in, "{user}, {mechanism}: {said}");
    }
    assert!(!kafka.log().contains("hunter") && !kafka.log().contains("store-secret"));
    assert!(!kafka.log().contains("milena user"), "{}", kafka.log());

    kafka.kill();
    kafka.set("KAFKA_CLIENT_USERS=ann,eve");
    fs::write(kafka.path("passwords"), "hunter4,hunter5").unwrap();
    kafka.start();
    let log = eventually(|| Some(kafka.log()).filter(|log| log.contains("users are not defined")));
    for (user, what) in [("ann", "password differs"), ("eve", "add eve --mechanism"), ("bob", "user remove bob`")] {
        assert!(log.lines().any(|line| line.contains(&format!("\"{user}\"")) && line.contains(what)), "{user}: {log}");
    }
    assert!(!log.contains("hunter") && !log.contains("user=\"broker"), "{log}");
}

#[test]
fn an_empty_directory_beside_the_nodes_data_is_formatted_only_if_that_is_meant() {
    let variables = apache(1, free_port(), &[free_port()]);
    let beside = |old: &str, node: u8, cluster: &str| {
        let mut kafka = Container::new(&variables);
        kafka.set(&format!("CLUSTER_ID=shop\nKAFKA_LOG_DIRS={}", kafka.path("disk/kafka/new").display()));
        kafka.mount(&["disk/kafka", "other"]);
        fs::create_dir_all(kafka.path(old)).unwrap();
        let meta = format!("version=1\nnode.id={node}\ncluster.id={cluster}\n");
        fs::write(kafka.path(old).join("meta.properties"), meta).unwrap();
        kafka
    };
    for (old, node) in [("disk/kafka", 1), ("disk/kafka", 2), ("disk/kafka/data", 1), ("other/kafka/data", 1)] {
        let mut kafka = beside(old, node, "shop");
        let said = kafka.refusal();
        assert!(said.contains("KAFKA_LOG_DIRS: ") && !kafka.path("disk/kafka/new").exists(), "{old}: {said}");
        let line = said.split_whitespace().find(|word| word.starts_with("MILENA_")).unwrap();
        assert_eq!(line, format!("MILENA_IGNORE_DATA_IN={}", kafka.path(old).display()));
        kafka.set(line);
        assert!(kafka.ok("server --from-env --check").contains("will be formatted at startup"));
    }
    assert!(beside("disk/kafka/new/data", 1, "shop").refusal().contains("has data (data) but no meta.properties"));
    // Nodes may share a parent, even those of two clusters.
    beside("disk/kafka/2", 2, "shop").ok("server --from-env --check");
    let (_, said) = beside("disk/kafka/test", 1, "test").milena("server --from-env --check");
    assert!(said.contains("contains data from cluster test") && said.contains("valid, with "), "{said}");
}

#[test]
fn volumes_and_files_that_stay_unused_are_named() {
    let mut kafka = Container::new(&apache(1, free_port(), &[free_port()]));
    kafka.mount(&["scripts", "secrets"]);
    fs::write(kafka.path("scripts/topics.sh"), "").unwrap();
    kafka.ok("server --from-env --check");
    kafka.mount(&["kraft"]);
    let (code, said) = kafka.milena("server --from-env --check");
    assert!(code == 1 && said.contains("/kraft is unused") && said.contains("volume in KAFKA_LOG_DIRS"), "{said}");

    kafka.mount(&["data", "conf"]);
    fs::write(kafka.path("conf/kafka.properties"), "log.retention.hours=-1\nssl.key.password=hunter2\n").unwrap();
    let said = kafka.refusal();
    assert!(said.contains("(log.retention.hours, ssl.key.password)") && !said.contains("hunter2"), "{said}");
    kafka.set("KAFKA_LOG_RETENTION_HOURS=-1\nKAFKA_SSL_KEY_PASSWORD=hunter2");
    let (_, said) = kafka.milena("server --from-env --check");
    assert!(said.contains("kafka.properties: not read;") && said.contains("valid, with "), "{said}");
}

#[test]
fn each_directory_outside_the_volume_is_named_with_its_variable() {
    let mut kafka = Container::new(&apache(1, free_port(), &[free_port()]));
    kafka.mount(&["data"]);
    kafka.set("KAFKA_LOG_DIRS=data,second,data/../third\nKAFKA_METADATA_LOG_DIR=meta");
    let (_, said) = kafka.milena("server --from-env --check");
    for (dir, variable) in [("second", "LOG_DIRS"), ("data/../third", "LOG_DIRS"), ("meta", "METADATA_LOG_DIR")] {
        let start = format!("  warning  the data in {dir} will be lost");
        let is_named = |line: &str| line.starts_with(&start) && line.ends_with(&format!("in KAFKA_{variable}"));
        assert!(said.lines().any(is_named), "{dir}: {said}");
    }
    assert_eq!(said.matches("will be lost").count(), 3, "{said}");
    fs::write(kafka.path("data/meta.properties"), "version=1\nnode.id=1\ncluster.id=shop\n").unwrap();
    let said = kafka.refusal();
    assert!(said.contains("KAFKA_METADATA_LOG_DIR: data has data, but meta has no metadata"), "{said}");
}

#[test]
fn a_refusal_names_a_variable_that_is_set_or_says_to_add_it() {
    let variables = bitnami(&[free_port()]);
    let map = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT";
    let users = format!("{map}:SASL_PLAINTEXT\nKAFKA_INTER_BROKER_PASSWORD=a\nKAFKA_BROKER_PASSWORD=a");
    let tls = format!("{map}:SSL\nKAFKA_MOUNTED_CONF_DIR=.");
    for (more, expected) in [
        (users.clone(), "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL (not set): "),
        (
            "KAFKA_CFG_LISTENERS=KAFKA_LAN://127.0.0.1:1,CONTROLLER://127.0.0.1:2".to_owned(),
            "listener KAFKA_LAN; add it to KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP (not set)",
        ),
        (
            format!("{users}\nKAFKA_BROKER_USER=a,b"),
            "KAFKA_BROKER_PASSWORD requires one password for each user in KAFKA_BR",
        ),
        (tls.clone(), "kafka.keystore.jks also requires KAFKA_CERTIFICATE_PASSWORD"),
        (
            format!("{tls}\nKAFKA_CERTIFICATE_PASSWORD=store-secret\nJAVA_TOOL_OPTIONS_FILE=jvm"),
            "in JAVA_TOOL_OPTIONS_FILE",
        ),
        ("KAFKA_CFG_METADATA_LOG_DIR=jvm".to_owned(), "KAFKA_CFG_METADATA_LOG_DIR: cannot "),
        ("CLUSTER_ID_FILE=none".to_owned(), "CLUSTER_ID_FILE must point to a readable file"),
    ] {
        let kafka = Container::new(&format!("{variables}\n{more}"));
        fs::write(kafka.path("jvm"), "-Djdk.tls.server.protocols=TLSv1.3\n").unwrap();
        fs::create_dir(kafka.path("certs")).unwrap();
        for (from, to) in [("one.p12", "keystore"), ("trust.jks", "truststore")] {
            fs::copy(format!("{STORES}/{from}"), kafka.path(&format!("certs/kafka.{to}.jks"))).unwrap();
        }
        let said = kafka.refusal();
        assert!(said.contains(expected), "{more}: {said}");
    }
}

#[test]
fn health_names_the_variable_if_the_controllers_refuse_each_other() {
    let controllers = [free_port(), free_port()];
    let mut nodes = [1, 2].map(|id| Container::new(&apache(id, free_port(), &controllers)));
    for node in &mut nodes {
        node.set("KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        node.start();
    }
    let said = eventually(|| Some(nodes[0].milena("health").1).filter(|said| said.contains("User:ANONYMOUS")));
    assert!(said.contains("KAFKA_SUPER_USERS=User:ANONYMOUS"), "{said}");
    assert!(!said.contains("start node") && !said.contains("super.users") && !said.contains("the file"), "{said}");
}

/// The variables of a node for Bitnami's image.
fn bitnami(controllers: &[u16]) -> String {
    apache(1, free_port(), controllers).replace("KAFKA_", "KAFKA_CFG_")
}

#[test]
fn bitnamis_image_reads_the_log_directories_in_both_spellings() {
    let mut kafka = Container::new(&bitnami(&[free_port()]));
    kafka.variables[0].0 = "KAFKA_LOG_DIRS".to_owned();
    let said = kafka.ok("server --from-env --check");
    assert!(said.contains(&format!("{} will be formatted at startup", kafka.path("data").display())), "{said}");
}

#[test]
fn a_closed_volume_matters_only_if_it_is_for_the_data() {
    let kafka = Container::new(&apache(1, free_port(), &[free_port()]));
    kafka.mount(&["data", "backup"]);
    // Root enters every directory, so another user runs the check.
    let other = (fs::metadata(kafka.path("data")).unwrap().uid() == 0).then_some(65534);
    if ["", "data", "mounts"].iter().any(|name| chown(kafka.path(name), other, None).is_err()) {
        return;
    }
    let check_without = |dir: &str| {
        // That user may not reach the program by its path.
        let mut command = Command::new(if other.is_some() { "/proc/self/fd/0" } else { MILENA });
        command.arg0("milena").args(["server", "--from-env", "--check"]).stdin(File::open(MILENA).unwrap());
        command.env_clear().envs(kafka.command(&["milena"]).get_envs().map(|(name, value)| (name, value.unwrap())));
        if let Some(user) = other {
            command.uid(user).gid(user);
        }
        fs::set_permissions(kafka.path(dir), fs::Permissions::from_mode(0o000)).unwrap();
        let output = command.current_dir(kafka.path("")).output().unwrap();
        fs::set_permissions(kafka.path(dir), fs::Permissions::from_mode(0o700)).unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let said = check_without("backup");
    assert!(said.contains("will be formatted at startup") && !said.contains(".properties"), "{said}");
    let said = check_without("data");
    assert!(said.contains("KAFKA_LOG_DIRS: cannot write to ") && !said.contains(".properties"), "{said}");
}

#[test]
fn no_variable_beside_bitnamis_file_moves_the_node_in_its_cluster() {
    let controllers = [(); 3].map(|()| free_port());
    let variables = bitnami(&controllers);
    let beside_file = |more: &str| {
        let mut kafka = Container::new(&variables);
        let key = |name: &str| name["KAFKA_CFG_".len()..].to_lowercase().replace('_', ".");
        let lines: Vec<_> = kafka.variables.iter().map(|(name, value)| format!("{}={value}", key(name))).collect();
        fs::write(kafka.path("server.properties"), lines.join("\n")).unwrap();
        kafka.set(&format!("KAFKA_MOUNTED_CONF_DIR=.\n{more}"));
        kafka
    };
    let alone = format!("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:{}", controllers[0]);
    let servers = "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=127.0.0.1:1";
    for more in [&alone, servers, "KAFKA_CFG_PROCESS_ROLES=broker", "KAFKA_CFG_NODE_ID=2", "KAFKA_BROKER_ID=2"] {
        let (said, variable) = (beside_file(more).refusal(), more.split_once('=').unwrap().0);
        assert!(said.contains(&format!("{variable}: the old image ignores it when")), "{said}");
    }
    let same = beside_file("KAFKA_CFG_PROCESS_ROLES=controller,broker\nKAFKA_BROKER_ID=1");
    let (_, said) = same.milena("server --from-env --check");
    assert!(said.contains("will be formatted at startup"), "{said}");
}

#[test]
fn a_file_with_secrets_or_for_another_program_is_not_called_unread() {
    let mut kafka = Container::new(&apache(1, free_port(), &[free_port()]));
    kafka.mount(&["data", "secrets", "ksql-server.properties"]);
    let file = kafka.path("secrets/kafka.properties");
    fs::write(&file, "ssl.key.password=hunter2\n").unwrap();
    kafka.set(&format!(
        "KAFKA_CONFIG_PROVIDERS=file
         KAFKA_CONFIG_PROVIDERS_FILE_CLASS=org.apache.kafka.common.config.provider.FileConfigProvider
         KAFKA_SSL_KEY_PASSWORD=${{file:{}.old:ssl.key.password}}",
        file.display()
    ));
    assert!(kafka.refusal().contains("secrets/kafka.properties: not read"));
    kafka.set(&format!("KAFKA_SSL_KEY_PASSWORD=${{file:{}:ssl.key.password}}", file.display()));
    let (_, said) = kafka.milena("server --from-env --check");
    assert!(said.contains("will be formatted at startup") && !said.contains("not read"), "{said}");
}

#[test]
fn a_file_in_both_spellings_is_not_said_to_be_for_one_image() {
    let variables = apache(1, free_port(), &[free_port()]);
    let both = format!("{variables}\nKAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER");
    Container::new(&both).ok("server --from-env --check");
    for more in ["KAFKA_SUPER_USERS=User:a", "KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true", "KAFKA_CLIENT_USERS=a"] {
        let said = Container::new(&format!("{both}\n{more}")).refusal();
        assert!(
            said.contains(&format!("images read {}; keep one spelling", more.split_once('=').unwrap().0)),
            "{said}"
        );
        assert!(said.contains("the old image is unknown") && !said.contains("remove it"), "{said}");
    }
}

#[test]
fn health_names_a_wrong_cluster_id() {
    let controllers = [free_port(), free_port()];
    let mut nodes = [1, 2].map(|id| Container::new(&apache(id, free_port(), &controllers)));
    nodes[1].set("CLUSTER_ID=other");
    nodes.iter_mut().for_each(Container::start);
    let said = eventually(|| Some(nodes[1].milena("health").1).filter(|said| said.contains("CLUSTER_ID")));
    assert!(said.contains(&format!("127.0.0.1:{} belongs to another cluster", controllers[0])), "{said}");
    assert!(said.contains("This node's cluster ID is other"), "{said}");
}

#[test]
fn a_start_that_fails_names_the_line_to_change_and_formats_nothing() {
    let variables = apache(1, free_port(), &[free_port()]);
    let sasl = "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
                KAFKA_SASL_ENABLED_MECHANISMS=PLAIN\nKAFKA_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN";
    let tls = format!(
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL
         KAFKA_SSL_KEYSTORE_FILENAME={STORES}/one.p12\nKAFKA_SSL_KEYSTORE_PASSWORD=hunter2"
    );
    let empty = format!("{tls}\nKAFKA_SSL_KEYSTORE_PASSWORD=\nKAFKA_SSL_KEYSTORE_CREDENTIALS=/dev/null");
    let lax = format!("{tls}\nKAFKA_SSL_CLIENT_AUTH=required\nKAFKA_TLS_CONTROLLER_CLIENT_AUTH=none");
    let users =
        format!("{sasl}\nKAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG=hunter2\nKAFKA_CLIENT_USERS=eve");
    let servers = "KAFKA_CONTROLLER_QUORUM_VOTERS=\nKAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=127.0.0.1:1,127.0.0.1:2";
    for (more, expected) in [
        ("KAFKA_NUM_PARTITIONS=many", "KAFKA_NUM_PARTITIONS"),
        ("KAFKA_LOG_RETENSION_HOURS=3", "KAFKA_LOG_RETENSION_HOURS; did you mean KAFKA_LOG_RETENTION_HOURS?"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer", "KAFKA_AUTHORIZER_CLASS_NAME must be"),
        ("KAFKA_PROCESS_ROLES=\nKAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1", "KAFKA_ZOOKEEPER_CONNECT: "),
        (sasl, "add KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG="),
        (&tls, "KAFKA_SSL_KEYSTORE_PASSWORD: listener CONTROLLER"),
        (&empty, "KAFKA_SSL_KEYSTORE_CREDENTIALS: listener CONTROLLER"),
        (&empty, "KAFKA_SSL_KEYSTORE_CREDENTIALS points to an empty file"),
        (&lax, "KAFKA_TLS_CONTROLLER_CLIENT_AUTH: the old image ignores it"),
        (&users, "KAFKA_CLIENT_USERS: the old image ignores it"),
        ("KAFKA_CFG_OFFSETS_RETENTION_MINUTES=1", "KAFKA_CFG_OFFSETS_RETENTION_MINUTES: the old image ignores it"),
        (servers, "KAFKA_INITIAL_CONTROLLERS"),
    ] {
        let kafka = Container::new(&format!("{variables}\n{more}"));
        let said = kafka.refusal();
        assert!(said.contains(expected) && !said.contains("hunter2"), "{more}: {said}");
        assert!(!kafka.path("data/meta.properties").exists());
    }
}

#[test]
fn no_other_command_of_the_image_ignores_the_variables() {
    let mut kafka = Container::new("KAFKA_SASL_ENABLED_MECHANISMS=PLAIN");
    // Each of these would fail for another reason, too, so none leaves a node running.
    for (command, expected) in [
        ("dev --advertised nowhere", "would ignore KAFKA_LOG_DIRS, KAFKA_SASL_ENABLED_MECHANISMS"),
        ("server --config none", "add --from-env"),
    ] {
        let (code, said) = kafka.milena(command);
        assert!(code == 1 && said.contains(expected), "{command}: {said}");
    }
    kafka.variables.clear();
    kafka.set("KAFKA_OPTS=-Xmx1g\nKAFKA_SERVICE_HOST=127.0.0.1");
    let (mut dev, log) = (kafka.command(&["milena", "dev", "--port", "0"]), File::create(kafka.path("log")).unwrap());
    kafka.node = Some(spawn(dev.stdout(Stdio::null()).stderr(log)));
    kafka.wait_until("health");
}

#[test]
fn the_console_advises_a_helm_value_only_in_kubernetes() {
    for (more, advice) in [
        ("", ". KAFKA_MILENA_WEB_ANONYMOUS=pages,schemas allows"),
        ("\nKUBERNETES_SERVICE_HOST=127.0.0.1", ". `web.anonymous: [pages,schemas]` in Helm values"),
    ] {
        let (broker, controller, web) = (free_port(), free_port(), free_port());
        let mut container = Container::new(&format!(
            "KAFKA_NODE_ID=1
             KAFKA_PROCESS_ROLES=broker,controller
             KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}
             KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
             KAFKA_CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:{controller}
             KAFKA_MILENA_WEB_LISTENER=127.0.0.1:{web}
             KAFKA_MILENA_WEB_ANONYMOUS=pages{more}"
        ));
        container.start();
        let mut stream = eventually(|| TcpStream::connect(("127.0.0.1", web)).ok());
        stream.write_all(b"GET /subjects HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
        let response = std::io::read_to_string(stream).unwrap();
        assert!(response.contains(advice), "{response}");
    }
}
