//! What people type who know rpk, kcat or Kafka's tools, and units.

use std::process::{Command, Stdio};

use testkit::wait::eventually;

use super::{MILENA, Node};

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The exit code, standard output and standard error of a command.
pub(super) fn outcome(node: &Node, line: &str, input: &str) -> (i32, String, String) {
    let output = node.run(&words(line), input);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn the_spelling_of_other_tools_works() {
    let node = Node::start();
    node.ok(&words("topic create --topic orders --replicas 1 --partitions 1"));
    node.ok_with(&words("produce - -t orders -K:"), "k:a\nl:b\nm:c\n");
    for (line, printed) in [
        ("consume orders -f %k=%v;", "k=a;l=b;m=c;"),
        ("consume -t orders -o beginning -c 1", "a\n"),
        ("consume --topic=orders --offset start --max-messages 2", "a\nb\n"),
        ("consume orders -o -1", "c\n"),
        ("consume orders -o1:2", "b\n"),
    ] {
        assert_eq!(outcome(&node, line, ""), (0, printed.to_owned(), String::new()), "{line}");
    }
    let json = node.ok(&words("consume orders -o json"));
    assert_eq!([node.ok(&words("consume orders --format json")), node.ok(&words("consume orders -J"))], [&*json; 2]);
    let output = Command::new(MILENA).args(["--brokers", &node.address, "consume", "-t", "orders"]).output().unwrap();
    assert_eq!(output.stdout, b"a\nb\nc\n");

    for (line, warning) in [
        ("produce users -k user1", "to set a key, use --key"),
        ("consume orders --format text", "no record fields"),
        ("consume orders --format %v{hex}", "does not support modifiers"),
        ("consume orders --offset +1", "+1 means offset 1"),
        ("consume orders --group billing --key k", "also commits the offsets of filtered-out records"),
        ("consume orders -f json", "-f means --follow"),
        ("consume orders -f --from-beginning -n 1 --timeout 60", "--max-time"),
    ] {
        let (_, _, said) = outcome(&node, line, "a user1 b\n");
        assert!(said.starts_with("warning: ") && said.contains(warning), "{line}: {said}");
    }
    assert_eq!(outcome(&node, "produce users --key-separator user1", "a user1 b\n").2, "");
}

#[test]
fn other_commands_of_other_tools_get_milenas_form() {
    let run = |line: &str| Command::new(MILENA).args(words(line)).output().unwrap();
    for (line, form) in [
        ("-b h:1 -L", "milena cluster describe"),
        ("-C -b h:1 -t orders", "milena consume TOPIC"),
        ("topic produce orders -k key", "--key KEY"),
        ("topic --create --topic orders", "milena topic create"),
        ("topics --list", "milena topic list"),
        ("consume orders --property print.key=true", "--format"),
        ("consume orders -e", "stops at the end"),
        ("consume orders -o stored", "--group"),
        ("topic replicas orders --brokers 3,1,2", "provided:\n  --partition"),
        ("--brokers h:1 topic replicas orders --brokers 3,1,2 -p 0 --yess", "'--yess'"),
        ("cluster info", "milena cluster describe"),
        ("topic list -X sasl.password=hunter2", "--command-config"),
    ] {
        let output = run(line);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(2) && said.contains(form) && !said.contains("hunter2"), "{line}: {said}");
    }
    for (line, same) in [("help", "--help"), ("help topic", "topic --help"), ("topic help", "topic --help")] {
        assert!(run(line).status.success() && run(line).stdout == run(same).stdout, "{line}");
    }
}

#[test]
fn sizes_and_durations_take_units() {
    let node = Node::start();
    node.ok(&words("topic create orders -c retention.ms=7d --timeout 1m"));
    node.ok(&words("topic alter orders --set retention.bytes=10GiB --timeout 60"));
    node.ok(&words("config alter topic orders --set segment.bytes=100MB"));
    eventually(|| {
        let configs = &node.json(&words("topic describe orders"))["topics"][0]["configs"];
        let values = ["retention.ms", "retention.bytes", "segment.bytes"].map(|name| configs[name].clone());
        (values == ["604800000", "10737418240", "100000000"]).then_some(())
    });
    node.ok_with(&words("produce orders --transactional-id import --transaction-timeout 5m"), "a\n");
    let reset = node.json(&words("group reset-offsets billing --topic orders --to-datetime -1h"));
    assert_eq!(reset["offsets"][0]["new_offset"], 0);
    assert_eq!(node.fails(&words("topic alter orders --set retention.ms=1GB")).0, 1);
    assert_eq!(node.fails(&words("topic list --timeout 0")).0, 2);
}

#[test]
fn a_closed_pipe_is_no_panic() {
    for (line, code) in
        [("random-uuid", 0), ("--help", 0), ("topic --list", 2), ("topic list --command-config /nowhere", 1)]
    {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(MILENA);
        command.args(words(line)).stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(code), "{line}");
    }
}
