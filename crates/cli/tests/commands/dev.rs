//! `milena dev` as the broker of an application's tests.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use serde_json::{Value, json};

use super::{MILENA, send_signal};

mod leftovers;

/// `milena dev` as the fixtures start it, in `home`, which is also its temporary folder.
struct Dev {
    process: Child,
    stdout: BufReader<ChildStdout>,
    /// Its line of JSON, once that was read.
    ready: Value,
}

fn command(home: &Path, options: &str) -> Command {
    // A signal that the test has inherited as ignored would stay ignored.
    let mut command = Command::new("env");
    command.args(["--default-signal", MILENA, "dev", "--port", "0"]).args(options.split_whitespace());
    command.current_dir(home).env("TMPDIR", home).env_remove("MILENA_LOG");
    command
}

impl Dev {
    fn spawn(home: &Path, options: &str) -> Self {
        let mut command = command(home, &format!("--until-input-ends --output json {options}"));
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        Self { process, stdout, ready: Value::Null }
    }

    fn until_ready(mut self) -> Self {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        assert!(!line.is_empty(), "{:?}", self.end());
        self.ready = serde_json::from_str(&line).unwrap();
        self
    }

    fn start(home: &Path, options: &str) -> Self {
        Self::spawn(home, options).until_ready()
    }

    /// Closes its input. Returns its exit code and its standard error, and checks that it has printed nothing else.
    fn end(&mut self) -> (Option<i32>, String) {
        drop(self.process.stdin.take());
        let (mut rest, mut said) = (String::new(), String::new());
        self.process.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        self.stdout.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "");
        (self.process.wait().unwrap().code(), said)
    }

    fn text(&self, pointer: &str) -> &str {
        self.ready.pointer(pointer).and_then(Value::as_str).unwrap_or_else(|| panic!("{pointer}: {}", self.ready))
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        _ = self.process.wait();
    }
}

/// The JSON of a command, which must succeed.
fn ask(how: [&str; 2], words: &str) -> Value {
    let output = Command::new(MILENA).args(words.split(' ')).args(how).args(["-o", "json"]).output().unwrap();
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn kill(signal: &str, pid: &Value) {
    send_signal(&format!("-{signal}"), pid);
}

#[test]
fn every_node_has_the_configs_and_topics_when_the_line_comes() {
    for (nodes, options) in [(1, "--ephemeral"), (3, "--ephemeral --nodes 3"), (1, "--remote archive")] {
        let home = tempfile::tempdir().unwrap();
        let mut dev = Dev::start(
            home.path(),
            &format!(
                "{options} --override num.partitions=2 --set log.retention.ms=1h --topic orders:3,clicks \
                 --topic users:1:1:cleanup.policy=compact,delete:retention.ms=2d"
            ),
        );
        let topics = json!([
            { "name": "orders", "partitions": 3, "replication_factor": nodes, "min_replication_factor": nodes },
            { "name": "clicks", "partitions": 2, "replication_factor": nodes, "min_replication_factor": nodes },
            { "name": "users", "partitions": 1, "replication_factor": 1, "min_replication_factor": 1 },
        ]);
        assert_eq!(dev.ready["topics"], topics);
        assert_eq!(dev.ready["pid"], dev.process.id());
        assert!(dev.text("/console").starts_with("http://") && !dev.text("/console").ends_with(":8081"));
        assert!(Path::new(dev.text("/data_dir")).is_absolute());
        let servers: Vec<&str> = dev.text("/bootstrap_servers").split(',').collect();
        assert_eq!(servers.len(), nodes);
        for (id, server) in (1..).zip(servers) {
            assert_eq!(dev.ready["nodes"][id - 1]["address"], server);
            let listed = ask(["-b", server], "topic list --internal");
            let listed = listed["topics"].as_array().unwrap();
            for name in ["orders", "clicks", "users", "__consumer_offsets", "__transaction_state"] {
                assert!(listed.iter().any(|topic| topic["name"] == name && topic["leaderless"] == 0), "{name}");
            }
            let configs = ask(["-b", server], &format!("config describe broker {id} log.retention.ms"));
            assert!(configs.to_string().contains("\"3600000\""), "{configs}");
        }
        let at = ["-b", dev.text("/bootstrap_servers")];
        let configs = &ask(at, "topic describe users")["topics"][0]["configs"];
        assert_eq!([&configs["cleanup.policy"], &configs["retention.ms"]], ["compact,delete", "172800000"]);
        assert_eq!(ask(at, "group list")["groups"], json!([]));
        assert_eq!(ask(at, "cluster describe")["cluster_id"], dev.ready["cluster_id"]);
        assert_eq!(dev.end().0, Some(0));
    }
}

#[test]
fn a_second_start_adds_what_a_topic_lacks_and_refuses_to_take_partitions_away() {
    let home = tempfile::tempdir().unwrap();
    let mut first = Dev::start(home.path(), "--topic orders:2");
    let at = ["-b", first.text("/bootstrap_servers")];
    let id = ask(at, "topic describe orders")["topics"][0]["id"].clone();
    ask(at, "config alter broker default --set log.retention.ms=5000000");
    first.end();
    let mut second = Dev::start(home.path(), "--topic orders:3:compact --override log.retention.ms=1d");
    let topic = &ask(["-b", second.text("/bootstrap_servers")], "topic describe orders")["topics"][0];
    assert!(id.is_string() && topic["id"] == id, "{topic}");
    assert_eq!(topic["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(topic["configs"]["cleanup.policy"], "compact");
    let (_, said) = second.end();
    assert!(said.contains("--override log.retention.ms has no effect"), "{said}");
    let said = refused(home.path(), "--topic orders:2", 1);
    assert!(said.contains("exists with 3 partitions"), "{said}");
}

/// The error of a start that fails with this exit code.
fn refused(home: &Path, options: &str, code: i32) -> String {
    let mut dev = Dev::spawn(home, options);
    // Its input stays open, so only an error ends it.
    let mut line = String::new();
    dev.stdout.read_line(&mut line).unwrap();
    let (found, said) = dev.end();
    assert!(line.is_empty() && found == Some(code), "{options}: {found:?} {line} {said}");
    said
}

#[test]
fn wrong_configs_and_topics_end_the_start_and_leave_nothing() {
    let home = tempfile::tempdir().unwrap();
    for (options, code, expected) in [
        ("--override listeners=PLAINTEXT://127.0.0.1:0", 2, "use --host and --port"),
        ("--nodes 3 --set log.dir=elsewhere", 2, "use --data-dir"),
        ("--override milena.web.listener=127.0.0.1:0", 2, "does not support"),
        ("--secure -c listener.name.sasl_ssl.ssl.keystore.password=hunter2", 2, "--secure sets this itself"),
        ("--secure -X num.partitions=many", 2, "num.partitions"),
        ("--nodes 3 --config num.partition=3", 2, "did you mean num.partitions?"),
        ("--override my.own.thing=hunter2", 2, "unknown config my.own.thing"),
        ("--override KAFKA_NUM_PARTITIONS=3", 2, "config name from server.properties"),
        ("--config server.properties", 2, "milena server --config FILE"),
        ("--override offsets.topic.replication.factor=3", 2, "require --nodes 3"),
        ("--topic orders:1:3", 2, "require --nodes 3"),
        ("--topic orders:remote.storage.enable=true", 2, "requires --remote"),
        ("--topic orders:0", 2, "at least 1 partition"),
        ("--topic orders:three", 2, "such as orders:3"),
        ("--topic orders:3,cleanup.policy=compact", 2, "such as orders:3"),
        ("--topic orders --topic orders:2", 2, "twice"),
        ("--topic __consumer_offsets:1", 2, "topic is created automatically"),
        ("--topic orders:1:cleanup.policy=tidy", 1, "cleanup.policy"),
        ("--nodes 3 --topic orders:1:retention.mss=1", 1, "retention.mss"),
    ] {
        let said = refused(home.path(), &format!("--ephemeral {options}"), code);
        assert!(said.contains(expected) && !said.contains("hunter2"), "{options}: {said}");
        let last = serde_json::from_str::<Value>(said.lines().last().unwrap());
        assert!(last.is_ok_and(|error| error["exit_code"] == code), "{options}: {said}");
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0, "{options}");
    }
    let said = refused(home.path(), "--secure --override num.partitions=0", 2);
    assert_eq!(serde_json::from_str::<Value>(&said).unwrap()["exit_code"], 2);
    assert!(!home.path().join("milena-data/ca.key").exists(), "the next start would need --secure");
}

#[test]
fn topics_are_created_although_the_advertised_address_works_only_elsewhere() {
    let home = tempfile::tempdir().unwrap();
    // It never answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let elsewhere = silent.local_addr().unwrap().to_string();
    let dev = Dev::start(home.path(), &format!("--ephemeral --advertised {elsewhere} --topic orders:2"));
    assert_eq!(dev.text("/bootstrap_servers"), elsewhere);
    assert_eq!(dev.ready["topics"][0]["partitions"], 2);
}

#[test]
fn a_secured_node_names_its_logins_and_writes_files_for_librdkafka() {
    let home = tempfile::tempdir().unwrap();
    // The second start has another port.
    for _ in 0..2 {
        let dev = Dev::start(home.path(), "--secure --topic orders --override num.partitions=4");
        assert_eq!((&dev.ready["topics"][0]["partitions"], dev.ready["console"].is_string()), (&json!(4), true));
        assert!(Path::new(dev.text("/security/ca_file")).is_file());
        for (user, visible) in [("admin", 1), ("app", 0)] {
            let of = |key| dev.text(&format!("/security/users/{user}/{key}"));
            let file = fs::read_to_string(of("librdkafka_file")).unwrap();
            let password = file.lines().find_map(|line| line.strip_prefix("sasl.password=")).unwrap();
            assert!(!file.contains("jaas") && !dev.ready.to_string().contains(password));
            assert!(fs::read_to_string(of("java_file")).unwrap().contains(password));
            let listed = ask(["--command-config", of("librdkafka_file")], "topic list");
            assert_eq!(listed["topics"].as_array().unwrap().len(), visible);
        }
    }
}

#[test]
fn the_banner_lists_the_topics_and_suggests_another_one() {
    let home = tempfile::tempdir().unwrap();
    let mut command = command(home.path(), "--ephemeral --until-input-ends --topic orders:3");
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
    let banner = lines.take_while(|line| !line.starts_with("Ctrl-C")).collect::<Vec<_>>().join("\n");
    assert!(process.wait().unwrap().success());
    assert!(banner.contains("topics      orders (3 partitions)") && banner.contains("create new-orders"), "{banner}");
}
