//! What commands and pages do not know, they call unknown. `milena cluster wait` does not call it healthy.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use serde_json::Value;
use testkit::wait::eventually;

use super::{
    MILENA, Node,
    console::Console,
    remedies::site::{BROKER, COMBINED, Site, succeeds},
};

#[test]
fn wait_says_what_it_waits_for_and_what_remains() {
    let mut site = Site::new(&[1]);
    assert_eq!(site.run("cluster wait --timeout 1s", "").status.code(), Some(3));
    assert_eq!(site.run("cluster wait --ignore broker_dwon", "").status.code(), Some(2));
    site.add(1, COMBINED, "");
    site.add(2, BROKER, "");
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1:2");
    site.stop(2);
    site.problem("broker_down", "Broker 2 has been down");

    let output = site.run("cluster wait --timeout 5s", "");
    let [said, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.code() == Some(1) && said.contains("Start broker 2"), "{said}");
    assert!(error.contains("error: the cluster is not healthy after"), "{error}");
    let output = site.run("cluster wait --timeout 5s --ignore disk_full -o json", "");
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.status.code() == Some(1) && json["healthy"] == false, "{json}");
    assert_eq!(json["problems"][0]["kind"], "broker_down");
    site.ok("cluster wait --ignore broker_down,disk_full");

    let mut wait = Command::new(MILENA);
    wait.args(["cluster", "wait", "--timeout", "2m", "--ignore", "disk_full", "-b", &site.address(1)]);
    let mut wait = wait.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(wait.stderr.take().unwrap()).lines();
    let first = lines.next().unwrap().unwrap();
    assert!(first.starts_with("Waiting: 1 partition of orders is under-replicated"), "{first}");
    site.start(2);
    let output = wait.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout.starts_with(b"The cluster is healthy"));
    site.until(|| site.ok("topic list").find("healthy"));
}

#[test]
fn a_cluster_of_which_the_user_sees_only_a_part_is_not_called_well() {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    let file = |user| node.data.path().join(format!("{user}.properties")).to_str().unwrap().to_owned();
    let run = |user, line: &str| {
        let file = file(user);
        let output = node.run(&line.split(' ').chain(["--command-config", &file]).collect::<Vec<_>>(), "a\n");
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let admin = |line: &str| assert!(run("admin", line).0, "{line}");
    admin("produce orders --transactional-id import");
    admin("consume orders --group billing");
    let said = run("app", "cluster describe").1;
    assert!(said.contains("topics      none visible to this user") && !said.contains("● healthy"), "{said}");

    assert!(said.contains("controller  unknown"), "{said}");
    let json: Value = serde_json::from_str(&run("app", "cluster describe -o json").1).unwrap();
    assert!(json["controller"].is_null() && json["moving_partitions"].is_null(), "{json}");
    for said in [said, run("app", "cluster wait --ignore disk_full").1] {
        assert!(said.contains("acl add User:app describe-configs cluster`"), "{said}");
    }

    // Each right uncovers the next thing that is hidden.
    for (right, hidden) in [
        ("describe cluster", "topics: this user is not authorized to see 3 topics"),
        ("describe topic *", "broker configs"),
        ("describe-configs cluster", "committed offsets: billing"),
        ("describe group *", "transactional IDs"),
    ] {
        admin(&format!("acl add User:app {right}"));
        let said = eventually(|| Some(run("app", "cluster describe").1).filter(|said| said.contains(hidden)));
        assert!(said.contains("? not authorized") && !said.contains("● healthy"), "{said}");
        let (is_healthy, said) = run("app", "cluster wait --ignore disk_full");
        assert!(!is_healthy && said.contains("this user is not authorized to see all of it"), "{said}");
    }
    admin("acl add User:app describe transactional-id *");
    admin("acl add User:app describe-configs topic *");
    eventually(|| run("app", "cluster wait --ignore disk_full").0.then_some(()));

    // Old connections outlive a user.
    admin("user add viewer");
    let login = "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"viewer\" password=\"a\";";
    let app = fs::read_to_string(file("app")).unwrap();
    fs::write(file("viewer"), format!("{app}\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n")).unwrap();
    eventually(|| run("viewer", "topic list").0.then_some(()));
    let console = Console::with(&["-b", &node.address, "--command-config", &file("viewer")]);
    console.answered("/console");
    admin("user remove viewer");
    eventually(|| console.page("/console", "localhost").starts_with("HTTP/1.1 503").then_some(()));
}

#[test]
fn the_console_goes_on_without_its_bootstrap_server_and_marks_partial_sums() {
    let site = Site::of(&[1], &[2]);
    site.create("__consumer_offsets", "--replica-assignment 1");
    site.create("orders", "--replica-assignment 1,2");
    (0..2).for_each(|at| site.produce(&format!("orders -p {at}"), "a\n"));
    site.ok("group reset-offsets billing --topic orders --to-earliest --execute");
    let console = Console::with(&["-b", &site.address(2)]);
    assert!(console.answered("/metrics").contains("kafka_brokers 2\n"));
    succeeds(&format!("kill -STOP {}", site.pid(2)), "");
    site.until(|| {
        let page = console.page("/metrics", "localhost");
        assert!(page.starts_with("HTTP/1.1 200"), "{page}");
        page.contains("kafka_brokers 1\n").then_some(())
    });
    for path in ["/console/topics", "/console/groups"] {
        let page = console.answered(path);
        assert!(page.contains(">at least "), "{path}: {page}");
    }
    site.problem("partitions_offline", "Broker 2 has been down");
    let group: Value = serde_json::from_str(&site.ok("group describe billing -o json")).unwrap();
    assert_eq!(group["groups"][0]["open_transactions"], Value::Null);
}
