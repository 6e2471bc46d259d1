//! Commands and log lines say what is lost, what they wait for, and what they could not find out.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::FileExt as _,
    process::Stdio,
};

use serde_json::{Value, json};

use super::remedies::site::{BROKER, COMBINED, Site, shell, succeeds};

/// The exit code of a command, and its standard error.
fn said(site: &Site, words: &str, input: &str) -> (Option<i32>, String) {
    let output = site.run(words, input);
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

/// The standard error of a command that has to succeed.
#[track_caller]
fn warnings(site: &Site, words: &str) -> String {
    let (code, said) = said(site, words, "");
    assert_eq!(code, Some(0), "{words}: {said}");
    said
}

/// Broker 2 has the only replica of `orders`, whose first batch is corrupt.
fn with_damage() -> Site {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--replica-assignment 2 -c internal.segment.bytes=1");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| site.produce("orders", line));
    site.stop(2);
    let segment = fs::OpenOptions::new().write(true).open(site.path(2, "data/orders-0/00000000000000000000.log"));
    let segment = segment.unwrap();
    segment.write_all_at(b"?", segment.metadata().unwrap().len() - 2).unwrap();
    site.start(2);
    site.wait_for_brokers(2);
    site
}

#[test]
fn a_move_names_the_damaged_leader_that_holds_it_up() {
    let site = with_damage();
    let mut moving = shell(&format!("exec timeout 90 {}", site.line("topic replicas orders -r 2 --yes")));
    let mut moving = moving.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(moving.stderr.take().unwrap()).lines().map(Result::unwrap);
    let why = lines.find(|line| line.contains("the reassignment of orders-0 is stalled")).expect("it gives a reason");
    succeeds(&format!("kill {}", moving.id()), "");
    moving.wait().unwrap();
    assert!(why.contains("broker 2, has corrupt"), "{why}");
}

#[test]
fn the_description_of_a_topic_names_damaged_replicas() {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--replica-assignment 2 -c internal.segment.bytes=1");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| site.produce("orders", line));
    let damaged = |site: &Site| {
        let json: Value = serde_json::from_str(&site.ok("topic describe orders -o json")).unwrap();
        json["topics"][0]["partitions"][0].get("damaged_replicas").expect("it has this key").clone()
    };
    site.until(|| (damaged(&site) == json!([])).then_some(()));
    site.stop(2);
    fs::remove_file(site.path(2, "data/orders-0/00000000000000000001.log")).unwrap();
    site.start(2);
    site.until(|| (damaged(&site) == json!([2])).then_some(()));
    let page = site.ok("topic describe orders");
    assert!(page.contains("partition 0 has corrupt, missing or unusable files on broker 2"), "{page}");
}

#[test]
fn a_policy_that_lets_retention_delete_the_last_values_of_keys_has_a_warning() {
    let site = Site::of(&[1], &[]);
    site.create("prices", "-c cleanup.policy=compact");
    let warns = |words: &str| warnings(&site, words).contains("including a key's latest value");
    assert!(warns("topic alter prices --set cleanup.policy=compact,delete --dry-run"));
    assert!(warns("topic alter prices --unset cleanup.policy --dry-run"));
    assert!(!warns("topic alter prices --set cleanup.policy=compact,delete --set retention.ms=-1 --dry-run"));
    assert!(!warns("topic alter prices --set retention.ms=1d"));
    assert!(warns("config alter topic prices --append cleanup.policy=delete -o json"));
    site.until(|| site.ok("topic describe prices").find("compact,delete"));
    assert!(!warns("topic alter prices --set cleanup.policy=delete,compact"));
}

#[test]
fn the_groups_of_other_brokers_are_listed_while_one_is_frozen() {
    let mut site = Site::new(&[1]);
    // The frozen broker stays a coordinator.
    let lines = "offsets.topic.num.partitions=2\nbroker.session.timeout.ms=600000";
    [(1, COMBINED), (2, BROKER)].into_iter().for_each(|(id, roles)| site.add(id, roles, lines));
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1");
    // Their offsets are in different partitions.
    for group in ["a", "b"] {
        let reset = format!("group reset-offsets {group} --topic orders --to-earliest --execute");
        site.until(|| site.run(&reset, "").status.success().then_some(()));
    }
    succeeds(&format!("kill -STOP {}", site.pid(2)), "");
    let output = site.run("group list --timeout 5 -o json", "");
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("broker 2 did not respond"), "{said}");
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["groups"].as_array().unwrap().len(), 1, "{json}");
    assert!(json["may_be_incomplete"] == true && json["unanswered_brokers"] == json!([2]), "{json}");
}

#[test]
fn the_plan_of_a_trim_says_that_keys_lose_their_last_values() {
    let site = Site::of(&[1], &[]);
    site.create("prices", "-c cleanup.policy=compact,delete");
    site.produce("prices --key-separator :", "a:1\n");
    let plan = site.ok("topic trim prices --all --dry-run");
    assert!(plan.contains("loses its last value"), "{plan}");
}

#[test]
fn the_schemas_are_not_trimmed_or_deleted_without_a_warning() {
    let site = Site::of(&[1], &[]);
    site.create("_schemas", "");
    site.produce("_schemas", "a\n");
    for command in ["topic trim _schemas --all --dry-run", "topic delete _schemas"] {
        let said = warnings(&site, command);
        assert!(said.contains("schemas and their IDs"), "{command}: {said}");
    }
}

#[test]
fn the_log_says_why_retention_deletes_segments() {
    let site = Site::of(&[1], &[]);
    for (topic, command, reason) in [
        ("old", "topic alter old --set retention.ms=1", "time"),
        ("large", "topic alter large --set retention.bytes=1", "size"),
        ("trimmed", "topic trim trimmed --all --yes", "start offset"),
    ] {
        site.create(topic, "-c internal.segment.bytes=1");
        ["a\n", "b\n"].iter().for_each(|line| site.produce(topic, line));
        site.ok(command);
        let is_it = |line: &&str| line.contains("retention is deleting") && line.contains(&format!("{topic}-0"));
        let line = site.until(|| site.log(1).lines().find(is_it).map(str::to_owned));
        assert!(line.contains(&format!("reason=\"{reason}\"")), "{line}");
    }
}

#[test]
fn the_log_names_a_partition_whose_only_replica_was_on_a_lost_disk() {
    let mut site = Site::of(&[1], &[2]);
    for (topic, replicas) in [("single", "2"), ("pair", "1:2")] {
        site.create(topic, &format!("--replica-assignment {replicas}"));
        site.produce(topic, "a\n");
    }
    site.restart(2);
    site.stop(2);
    fs::rename(site.path(2, "data"), site.path(2, "aside")).unwrap();
    site.format(2, "--ignore-formatted");
    site.start(2);
    site.until(|| site.run("produce single", "b\n").status.success().then_some(()));
    assert_eq!(site.ok("consume single"), "b\n");
    let log = site.log(2);
    let lines = log.lines().filter(|line| line.contains("the only replica")).collect::<Vec<_>>();
    assert!(matches!(lines[..], [line] if line.contains("single-0")), "{log}");
}

#[test]
fn lines_to_skip_that_the_input_lacks_have_a_warning() {
    let site = Site::of(&[1], &[]);
    site.create("orders", "");
    for (options, warns) in [("--skip 3", true), ("--skip 2", false), ("--skip 1,5", true), ("", false)] {
        let (code, said) = said(&site, &format!("produce orders {options}"), "a\nb\n");
        assert!(code == Some(0) && said.contains("but the input has only 2 lines") == warns, "{options}: {said}");
    }
}

#[test]
fn a_value_with_a_wrong_unit_is_refused_with_the_right_ones() {
    let site = Site::of(&[1], &[]);
    site.create("orders", "");
    for (command, units) in [
        ("topic alter orders --set retention.ms=1M", "ms, s, m, h, d or w"),
        ("topic create other -c retention.bytes=7d", "KiB, MiB"),
    ] {
        let (code, said) = said(&site, command, "");
        assert!(code == Some(1) && said.contains(units), "{said}");
    }
}
