//! Consumers cannot read old records: `cluster describe` says why, and its advice ends that.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::Value;
use testkit::wait::eventually;

use super::Node;

#[cfg(feature = "full")]
mod bucket;

/// Writes three records, of which the first two are only in the store afterwards.
fn fill(node: &Node) {
    let configs = ["remote.storage.enable=true", "internal.segment.bytes=1", "local.retention.bytes=0"];
    node.ok(&["topic", "create", "orders", "-p", "1", "-c", configs[0], "-c", configs[1], "-c", configs[2]]);
    ["a\n", "b\n", "c\n"].iter().for_each(|line| _ = node.ok_with(&["produce", "orders"], line));
    let local_start =
        || node.json(&["topic", "describe", "orders"])["topics"][0]["partitions"][0]["local_start_offset"].take();
    eventually(|| (local_start() == 2).then_some(()));
}

fn problems(node: &Node) -> Vec<Value> {
    let mut problems = node.json(&["cluster", "describe"])["problems"].as_array().unwrap().clone();
    problems.retain(|problem| problem["kind"] == "remote_storage_fails");
    problems
}

/// Lets a consumer fail, and waits for the one problem that has this reason.
fn problem_after_reading(node: &Node, reason: &str) -> Value {
    eventually(|| {
        let read = node.run(&["consume", "orders", "--from-beginning", "--timeout", "1"], "");
        assert_ne!(read.stdout, b"a\nb\nc\n");
        let [problem] = &problems(node)[..] else { return None };
        (problem["severity"] == "stopped" && problem.to_string().contains(reason)).then(|| problem.clone())
    })
}

/// Waits until the problem has ended without any consumer, and reads.
fn read_once_well(node: &Node) -> String {
    eventually(|| problems(node).is_empty().then_some(()));
    node.ok(&["consume", "orders", "--from-beginning"])
}

fn copies(folder: &Path) -> Vec<PathBuf> {
    let entries = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let files = entries(folder.join("kafka-tiered-storage")).flat_map(entries);
    let mut logs: Vec<_> = files.filter(|file| file.extension().is_some_and(|extension| extension == "log")).collect();
    logs.sort();
    logs
}

#[test]
fn a_damaged_copy_is_a_problem_until_it_is_put_back() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    fill(&node);
    let copy = copies(folder.path()).remove(0);
    let whole = fs::read(&copy).unwrap();
    fs::write(&copy, vec![0; whole.len()]).unwrap();
    let problem = problem_after_reading(&node, "is corrupt").to_string();
    assert!(problem.contains(copy.to_str().unwrap()) && problem.contains("Restore the remote segment"), "{problem}");
    let said = String::from_utf8(node.run(&["cluster", "drain", "1", "--dry-run"], "").stderr).unwrap();
    assert!(said.contains("tiered storage is failing on broker 1"), "{said}");
    fs::write(&copy, whole).unwrap();
    assert_eq!(read_once_well(&node), "a\nb\nc\n");
}

#[test]
fn the_command_for_a_lost_copy_gives_up_only_its_records() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    fill(&node);
    fs::remove_file(copies(folder.path()).remove(1)).unwrap();
    let problem = problem_after_reading(&node, "is missing").to_string();
    let command = problem.split('`').nth(1).unwrap().split(' ').skip_while(|word| *word != "topic");
    node.ok(&command.chain(["--yes"]).collect::<Vec<_>>());
    assert_eq!(read_once_well(&node), "a\nc\n");
}

#[cfg(feature = "full")]
#[test]
fn an_archived_object_and_a_disabled_key_are_problems_with_their_own_reasons() {
    let bucket = bucket::Bucket::start();
    let node = bucket.node();
    fill(&node);
    for (refusal, reason) in [
        (("403 Forbidden", "InvalidObjectState"), "the object is archived"),
        (("400 Bad Request", "KMS.DisabledException"), "encryption key is unavailable"),
    ] {
        bucket.refuse_segments(Some(refusal));
        let problem = problem_after_reading(&node, reason).to_string();
        assert!(!problem.contains("credentials") && !problem.contains("trim"), "nothing is lost: {problem}");
    }
    bucket.refuse_segments(None);
    assert_eq!(read_once_well(&node), "a\nb\nc\n");
}
