//! Changes of retention and of the cleanup policy: their plans, and the grace period.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    process::{Command, Stdio},
};

use serde_json::json;
use testkit::wait::eventually;

use super::{MILENA, Node};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The standard error of a command that must succeed.
fn warnings(node: &Node, line: &str, input: &str) -> String {
    let output = node.run(&words(line), input);
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{line}: {text}");
    text
}

/// Input for `produce --input json`.
fn records(count: usize, age_days: i64) -> String {
    let timestamp = client::instant::now().0 - age_days * 86_400_000;
    format!("{}\n", json!({ "key": "k", "value": "v", "timestamp": timestamp })).repeat(count)
}

/// Runs a command at a terminal and types `reply`. Returns whether it succeeded, and its output.
fn at_a_terminal(node: &Node, line: &str, reply: &str) -> (bool, String) {
    after_a_pause(node, line, &[], reply)
}

/// The same, but other commands run while it waits at the prompt.
fn after_a_pause(node: &Node, line: &str, meanwhile: &[&str], reply: &str) -> (bool, String) {
    let line = format!("'{MILENA}' {line} -b {}", node.address);
    let mut script = Command::new("script");
    let mut process =
        script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut stdout, mut text) = (BufReader::new(process.stdout.take().unwrap()), Vec::new());
    while !meanwhile.is_empty() && !text.ends_with(b"[y/N]") {
        assert!(stdout.read_until(b']', &mut text).unwrap() > 0, "{line}: {}", String::from_utf8_lossy(&text));
    }
    meanwhile.iter().for_each(|line| drop(node.ok(&words(line))));
    writeln!(process.stdin.take().unwrap(), "{reply}").unwrap();
    stdout.read_to_end(&mut text).unwrap();
    (process.wait().unwrap().success(), String::from_utf8(text).unwrap())
}

#[test]
fn a_new_default_does_not_delete_from_a_topic_that_its_plan_did_not_show() {
    let node = Node::start();
    for (topic, config) in [("shown", "max.message.bytes=1MB"), ("exempt", "retention.ms=-1")] {
        node.ok(&["topic", "create", topic, "--config", config]);
        node.ok_with(&["produce", topic, "--input", "json"], &records(2, 1));
    }
    let shorten = "config alter broker default --set log.retention.ms=1h";
    let (is_done, text) = after_a_pause(&node, shorten, &["topic alter exempt --unset retention.ms"], "y");
    assert!(!is_done && text.contains("since the plan was made"), "{text}");
}

#[test]
fn a_plan_goes_stale_at_the_prompt_only_if_what_it_depends_on_changes() {
    let node = Node::start();
    node.ok(&words("topic create t -p 1"));
    node.ok(&words("group reset-offsets g -t t --to-earliest --execute"));
    let (shorten, recreate) = ("topic alter t --set retention.ms=1h", ["topic delete t", "topic create t -p 1"]);
    for (line, meanwhile, is_stale) in [
        ("group delete-offsets g --topic t", &["group reset-offsets g -t t --to-latest --execute"][..], true),
        (shorten, &["topic alter t --set retention.ms=-1"], true),
        ("config alter topic t --set retention.ms=1h", &["topic alter t --set retention.bytes=1GB"], true),
        ("topic alter t -p 3 --set retention.ms=1h", &["topic alter t -p 2"], true),
        ("topic trim t --all", &recreate, true),
        ("topic delete t __share_group_state --if-exists", &recreate, true),
        (shorten, &recreate, true),
        (shorten, &["topic alter t -p 2 --set max.message.bytes=1MB"], false),
    ] {
        node.ok_with(&words("produce t --input json"), &records(2, 1));
        let (is_done, text) = after_a_pause(&node, line, meanwhile, "y");
        assert_eq!((!is_done, text.contains("since the plan was made")), (is_stale, is_stale), "{line}: {text}");
    }
}

#[test]
fn the_plan_counts_the_records_and_lists_the_groups_that_have_not_read_them() {
    let node = Node::start();
    node.ok(&words("topic create orders -p 1 -c retention.ms=-1"));
    node.ok(&words("topic create heir -p 1"));
    node.ok_with(&words("produce orders --input json"), &(records(4, 30) + &records(6, 1) + &records(2, 0)));
    node.ok_with(&words("produce heir --input json"), &records(5, 1));
    node.ok(&words("group reset-offsets billing --topic orders --to-offset 3 --execute"));
    for (line, topic, deleted, compactable, unread) in [
        ("topic alter orders --set retention.ms=2592000", "orders", 10, 0, Some(7)),
        ("topic alter orders --unset retention.ms", "orders", 4, 0, Some(1)),
        ("topic alter orders --set retention.ms=60d", "orders", 0, 0, None),
        ("topic alter orders --set retention.bytes=1", "orders", 12, 0, Some(9)),
        ("topic alter orders --set retention.bytes=1GB", "orders", 0, 0, None),
        ("config alter topic orders --append cleanup.policy=compact", "orders", 0, 12, Some(9)),
        ("config alter broker default --set log.retention.ms=1h", "heir", 5, 0, None),
        ("config alter broker 1 --set log.retention.ms=1h", "heir", 5, 0, None),
    ] {
        let plan = &node.json(&words(&format!("{line} --dry-run")))["retention"];
        let groups: Vec<_> =
            unread.iter().map(|count| json!({ "group": "billing", "unread_records": count })).collect();
        let loss = json!({ "topic": topic, "records": deleted, "compactable_records": compactable, "groups": groups });
        assert_eq!((&plan["topics"], &plan["may_be_incomplete"]), (&json!([loss]), &json!(false)), "{line}");
    }
    assert_eq!(warnings(&node, "topic alter heir --set retention.ms=30d", ""), "");

    let typo = "topic alter orders --set retention.ms=2592000";
    let (is_done, text) = at_a_terminal(&node, typo, "n");
    assert!(!is_done && text.contains("no changes were made"), "{text}");
    let text = warnings(&node, typo, "");
    assert!(
        text.contains("(43 min) deletes up to 10 records") && text.contains("billing has not consumed 7"),
        "{text}"
    );
}

#[test]
fn an_import_of_expired_records_warns_and_asks_at_a_terminal() {
    let node = Node::start();
    let input = records(3, 30) + &records(1, 0);
    let text = warnings(&node, "produce copy -p 0 --input json", &input);
    assert!(text.contains("(7 days) deletes up to 3 records from copy") && text.contains("retention.ms=-1"), "{text}");
    for (topic, config) in [("kept", "retention.ms=-1"), ("stamped", "message.timestamp.type=LogAppendTime")] {
        node.ok(&["topic", "create", topic, "-c", config]);
        assert_eq!(warnings(&node, &format!("produce {topic} --input json"), &input), "");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, input).unwrap();
    for (reply, total) in [("n", 4), ("y", 8)] {
        let (is_done, text) =
            at_a_terminal(&node, &format!("produce copy {} --input json", file.path().display()), reply);
        assert!(is_done == (reply == "y") && text.contains("3 records older than"), "{text}");
        assert_eq!(node.ok(&["consume", "copy"]).lines().count(), total);
    }
}

#[test]
fn a_shorter_retention_applies_only_where_it_is_set() {
    let interval = "--override=log.retention.check.interval.ms=200";
    let node = Node::start_with(tempfile::tempdir().unwrap(), &[interval.as_ref()]);
    for (topic, config) in [("own", "retention.ms=-1"), ("heir", "cleanup.policy=delete"), ("kept", "retention.ms=-1")]
    {
        node.ok(&["topic", "create", topic, "-p", "1", "-c", config]);
        node.ok_with(&["produce", topic], "old\n");
    }
    node.ok(&["topic", "alter", "own", "--set", "retention.ms=1"]);
    eventually(|| (!node.segment("own-0", "log").exists()).then_some(()));
    assert_eq!(node.ok(&["consume", "heir"]), "old\n");
    node.ok(&["config", "alter", "broker", "default", "--set", "log.retention.ms=1"]);
    eventually(|| (!node.segment("heir-0", "log").exists()).then_some(()));
    assert_eq!(["own", "heir", "kept"].map(|topic| node.ok(&["consume", topic])), ["", "", "old\n"]);
}

#[test]
fn no_default_of_the_brokers_compacts_a_tiered_topic() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    node.ok(&["topic", "create", "orders", "-c", "remote.storage.enable=true"]);
    let compact = |broker| ["config", "alter", "broker", broker, "--set", "log.cleanup.policy=compact"];
    for broker in ["default", "1"] {
        let (_, said) = node.fails(&compact(broker));
        assert!(said.contains("topic orders") && said.contains("Set cleanup.policy=delete"), "{said}");
    }
    node.ok(&["topic", "alter", "orders", "--set", "cleanup.policy=delete"]);
    node.ok(&compact("default"));
    node.ok_with(&["produce", "orders"], "without a key\n");
}
