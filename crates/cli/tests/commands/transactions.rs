//! `milena produce --transactional-id`, and the consumers that get its records.

use std::{
    io::{Read as _, Write as _},
    process::{Child, Command, Stdio},
};

use testkit::{
    node::wait_ready,
    ports,
    wait::{assert_eventually, eventually_or},
};

use super::{MILENA, Node, SERVER_PROPERTIES, product, send_signal, with_file};

const COMMITTED: [&str; 4] = ["consume", "orders", "--isolation", "read_committed"];

/// `milena produce orders` with a transactional id. Its first line is written, and its input still open.
pub(super) fn begin(node: &Node, id: &str, line: &str) -> Child {
    let mut producer = Command::new(MILENA)
        .args(["produce", "orders", &format!("--transactional-id={id}"), "-b", &node.address])
        .args(["--transaction-timeout", "10m"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    writeln!(producer.stdin.as_mut().unwrap(), "{line}").unwrap();
    assert_eventually(&format!("{line} arrives"), || node.ok(&["consume", "orders"]).contains(line));
    producer
}

/// Waits until readers of committed records get exactly this. A producer learns that its transaction is committed
/// before the partitions do, so its records may appear a moment later.
fn assert_committed(node: &Node, expected: &str) {
    let explain = || format!("{:?} is there, not {expected:?}", node.ok(&COMMITTED));
    eventually_or(explain, || (node.ok(&COMMITTED) == expected).then_some(()));
}

pub(super) fn error_of(mut producer: Child) -> String {
    drop(producer.stdin.take());
    assert_eq!(producer.wait().unwrap().code(), Some(1));
    let mut text = String::new();
    producer.stderr.take().unwrap().read_to_string(&mut text).unwrap();
    text
}

/// Commits, aborts by Ctrl-C, and takes over from another producer.
fn transactions_are_read_whole_or_not_at_all(node: &Node) {
    node.ok(&["topic", "create", "orders", "-p", "1"]);
    let said = node.ok_with(&["produce", "orders", "--transactional-id", "import"], "a\nb\n");
    assert_eq!(said, "Wrote 2 records to orders in a committed transaction: partition 0 offsets 0-1\n");

    let producer = begin(node, "import", "aborted");
    node.ok_with(&["produce", "orders"], "c\n");
    assert_committed(node, "a\nb\n"); // c is behind an open transaction
    node.ok(&["consume", "orders", "--group", "waiting", "-n", "1"]);
    let said = node.ok(&["group", "describe", "waiting", "-o", "json"]);
    let (_, held) = said.split_once("open_transactions").unwrap();
    assert!(held.contains(r#""transactional_id": "import""#), "who holds back readers: {said}");
    send_signal("-INT", producer.id());
    let said = error_of(producer);
    assert!(said.contains("the transaction was aborted: interrupted"), "{said}");
    node.ok_with(&["produce", "orders", "--transactional-id", "import"], "d\n");
    assert_committed(node, "a\nb\nc\nd\n");
    assert_eq!(node.ok(&["consume", "orders"]), "a\nb\naborted\nc\nd\n");

    let old = begin(node, "import", "fenced");
    node.ok_with(&["produce", "orders", "--transactional-id", "import"], "e\n");
    let said = error_of(old);
    assert!(said.contains("another producer took over transactional ID 'import'"), "{said}");
    assert_committed(node, "a\nb\nc\nd\ne\n");
    assert_eq!(node.ok(&[&COMMITTED[..], &["--group", "billing"]].concat()), "a\nb\nc\nd\ne\n");

    let lost = begin(node, "import", "never ended");
    node.ok_with(&["produce", "orders"], "f\n");
    let said = node.ok(&["transaction", "terminate", "import"]);
    assert_eq!(said, "Aborted the transaction of import in orders-0\n");
    assert_committed(node, "a\nb\nc\nd\ne\nf\n");
    assert!(error_of(lost).contains("another producer took over transactional ID"));
    let (_, said) = node.fails(&["transaction", "terminate", "import"]);
    assert!(said.contains("has no open transaction"), "{said}");
}

#[test]
fn a_transaction_is_read_whole_or_not_at_all() {
    transactions_are_read_whole_or_not_at_all(&Node::start());
}

/// A node whose clients use the first protocol of transactions.
pub(super) fn first_protocol() -> Node {
    let data = tempfile::tempdir().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("{SERVER_PROPERTIES}log.dirs={}\n", data.path().display())).unwrap();
    let cluster_id = "4L6g3nShT-eMCtK--X86sw";
    let format = ["format", "--standalone", "--cluster-id", cluster_id, "--feature", "transaction.version=1"];
    let (said, is_fine) = with_file(&format, file.path());
    assert!(is_fine, "{said}");
    Node::start_on(data)
}

#[test]
fn a_transaction_of_the_first_protocol_is_read_whole_or_not_at_all() {
    let node = first_protocol();
    assert!(node.ok(&["cluster", "describe"]).contains("transaction.version 1"));
    transactions_are_read_whole_or_not_at_all(&node);
}

#[test]
fn a_line_that_is_no_record_aborts_the_transaction() {
    let node = Node::start();
    let args = ["produce", "orders", "--transactional-id", "import", "-k", ":"];
    let output = node.run(&args, &format!("{}no key\n", "k:v\n".repeat(5000)));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && said.contains("the transaction was aborted: line 5001"), "{said}");
    node.ok_with(&args, "k:w\n");
    assert_committed(&node, "w\n");
    let (code, said) = node.fails(&["produce", "orders", "--transactional-id", "import", "--acks", "1"]);
    assert!(code == 2 && said.contains("--acks all"), "{said}");
}

#[test]
fn a_node_with_the_configuration_of_the_packages_has_transactions() {
    let folder = tempfile::tempdir().unwrap();
    let server = testkit::node::Node::configured(product(), folder.path(), ports::reserve(2).unwrap());
    let (packaged, address) = (include_str!("../../../../packaging/server.properties"), server.address());
    let adapted = packaged.replace("=/var/lib/milena", &format!("={}", server.data().display())).replace(
        "\nlisteners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
        &format!("\nlisteners=PLAINTEXT://{address},CONTROLLER://{}", server.controller_address()),
    );
    std::fs::write(server.config(), adapted).unwrap();
    server.format(&["--standalone"]).unwrap();
    let mut process = server.spawn(&mut server.command().unwrap()).unwrap();
    wait_ready(&address, None, None, &mut process, &server.log()).unwrap();
    let node = Node { process, address, data: folder };
    node.ok_with(&["produce", "orders", "--transactional-id", "import"], "a\n");
    assert_committed(&node, "a\n");
}
