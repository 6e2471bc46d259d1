//! Tiered topics: `milena dev --remote`, and what the commands show of the folder.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use testkit::wait::assert_eventually;

use super::{MILENA, Node, nodes::Dev};

/// A segment for each batch, and as little as possible on the disk.
const TIERED: [&str; 6] =
    ["-c", "remote.storage.enable=true", "-c", "internal.segment.bytes=1", "-c", "local.retention.bytes=0"];

/// Where the disk begins, and what is copied next.
fn tiers(node: &Node) -> [Value; 2] {
    let partition = &node.json(&["topic", "describe", "orders"])["topics"][0]["partitions"][0];
    ["local_start_offset", "next_copy_offset"].map(|key| partition[key].clone())
}

fn wait_for(node: &Node, wanted: [Value; 2]) {
    assert_eventually(&format!("the tiers are {wanted:?}"), || tiers(node) == wanted);
}

/// The names of all files below a folder.
fn files(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let names = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path.display().to_string()] });
    names.collect()
}

#[test]
fn old_records_move_to_the_folder_and_are_read_from_there() {
    let home = tempfile::tempdir().unwrap();
    // What a user may type, though few will.
    let folder = home.path().join("new/C:\\my archive, \u{e9}t\u{e9} #1=x ");
    let options = ["--remote".as_ref(), folder.as_os_str()];
    let mut node = Node::start_with(tempfile::tempdir().unwrap(), &options);
    node.ok(&[&["topic", "create", "orders"], &TIERED[..]].concat());
    for line in ["a\n", "b\n", "c\n"] {
        node.ok_with(&["produce", "orders"], line);
    }
    wait_for(&node, [json!(2), json!(2)]);
    assert_eq!(files(&folder).iter().filter(|name| name.ends_with(".log")).count(), 2);
    // The log forgets a segment before its files are renamed.
    assert_eventually("the first segment has left the disk", || !node.segment("orders-0", "log").exists());
    assert_eq!(node.ok(&["consume", "orders", "--from-beginning"]), "a\nb\nc\n");
    let text = node.ok(&["topic", "describe", "orders"]);
    assert!(text.contains("LOCAL START") && text.contains("NEXT UPLOAD") && text.contains("on local disk"), "{text}");

    let _ = node.process.kill();
    let _ = node.process.wait();
    let data = std::mem::replace(&mut node.data, tempfile::tempdir().unwrap());
    let node = Node::start_with(data, &options);
    assert_eq!(node.ok(&["consume", "orders", "--from-beginning"]), "a\nb\nc\n");
}

#[test]
fn the_cluster_is_not_well_while_its_folder_is_away() {
    let home = tempfile::tempdir().unwrap();
    let (folder, away) = (home.path().join("archive"), home.path().join("away"));
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.as_os_str()]);
    node.ok(&[&["topic", "create", "orders"], &TIERED[..]].concat());
    ["a\n", "b\n"].iter().for_each(|line| _ = node.ok_with(&["produce", "orders"], line));
    wait_for(&node, [json!(1), json!(1)]);
    let problem = || {
        let output = node.run(&["cluster", "describe", "--output", "json"], "");
        let problems = serde_json::from_slice::<Value>(&output.stdout).unwrap()["problems"].take();
        problems.as_array().unwrap().iter().find(|problem| problem["kind"] == "remote_storage_fails").cloned()
    };
    assert_eq!(problem(), None);
    fs::rename(&folder, &away).unwrap();
    assert_eventually("the failure shows", || problem().is_some_and(|problem| problem.to_string().contains("mounted")));
    fs::rename(&away, &folder).unwrap();
    assert_eventually("it is over", || problem().is_none());
}

#[test]
fn tiering_a_topic_prints_that_the_disk_keeps_everything_by_default() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    let says = |args: &[&str]| node.ok(args).contains("set local.retention.ms or local.retention.bytes");
    let tiered = "remote.storage.enable=true";
    assert!(says(&["topic", "create", "all", "--set", tiered]));
    assert!(says(&["topic", "create", "more", "--set", tiered, "--dry-run"]));
    assert!(!says(&["topic", "create", "some", "--set", tiered, "--set", "local.retention.ms=1000"]));
    assert!(!says(&["topic", "create", "orders"]));
    assert_eq!(tiers(&node), [Value::Null, Value::Null]);

    assert!(!says(&["topic", "alter", "orders", "--set", "retention.ms=5000"]));
    assert!(says(&["topic", "alter", "orders", "--set", tiered, "--dry-run"]));
    assert!(says(&["config", "alter", "topic", "orders", "--set", tiered]));
    assert!(!says(&["topic", "alter", "orders", "--set", "max.message.bytes=5000"]));
    assert!(!says(&["topic", "alter", "orders", "--set", "local.retention.ms=1000"]));
    assert!(says(&["topic", "alter", "orders", "--unset", "local.retention.ms"]));
    node.json(&["config", "alter", "topic", "orders", "--set", tiered]);
}

#[test]
fn a_folder_that_cannot_be_used_is_refused_with_the_reason() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let file = home.path().join("file");
    fs::write(&file, "").unwrap();
    let dev = |options: &[&str]| {
        let output = Command::new(MILENA).args(["dev", "--port", "0"]).args(options).current_dir(&home).output();
        let output = output.unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    for (options, code, reason) in [
        (&["--remote", "archive", "--ephemeral"][..], 2, "deletes its data on exit"),
        #[cfg(not(feature = "full"))]
        (&["--remote", "s3://bucket"], 1, "this build does not support object stores"),
        (&["--remote", "data/archive-1", "--data-dir", "data"], 2, "outside the data directory"),
        (&["--remote", "file"], 1, "not a directory"),
    ] {
        let (found, text) = dev(options);
        assert!(found == Some(code) && text.contains(reason), "{options:?}: {text}");
    }
    assert!(!data.exists() && !home.path().join("archive").exists(), "nothing was made");
}

#[test]
fn a_new_node_restores_what_the_folder_has() {
    let folder = tempfile::tempdir().unwrap();
    let remote = ["--remote".as_ref(), folder.path().as_os_str()];
    let restore = [remote[0], remote[1], "--restore".as_ref()];
    let node = Node::start_with(tempfile::tempdir().unwrap(), &remote);
    node.ok(&[&["topic", "create", "orders"], &TIERED[..]].concat());
    for line in ["a\n", "b\n", "lost\n"] {
        node.ok_with(&["produce", "orders"], line);
    }
    wait_for(&node, [json!(2), json!(2)]);
    let id = node.json(&["topic", "describe", "orders"])["topics"][0]["id"].clone();
    drop(node);

    let node = Node::start_with(tempfile::tempdir().unwrap(), &restore);
    assert_eq!(node.ok(&["consume", "orders", "--from-beginning"]), "a\nb\n");
    node.ok_with(&["produce", "orders"], "c\n");
    let topic = &node.json(&["topic", "describe", "orders"])["topics"][0];
    assert_eq!((&topic["id"], &topic["configs"]["retention.ms"]), (&id, &json!("-1")));
    let mut node = node;
    let _ = node.process.kill();
    let _ = node.process.wait();
    let data = std::mem::replace(&mut node.data, tempfile::tempdir().unwrap());
    let output =
        Command::new(MILENA).args(["dev", "--port", "0", "--data-dir"]).arg(data.path()).args(restore).output();
    let said = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(said.contains("omit --restore"), "{said}");
    let node = Node::start_with(data, &remote);
    assert_eq!(node.ok(&["consume", "orders", "--from-beginning"]), "a\nb\nc\n");
}

#[test]
fn three_new_nodes_restore_what_the_folder_has_and_survive_the_death_of_one() {
    let folder = tempfile::tempdir().unwrap();
    let remote = ["--remote".as_ref(), folder.path().as_os_str()];
    let node = Node::start_with(tempfile::tempdir().unwrap(), &remote);
    node.ok(&[&["topic", "create", "orders", "--partitions", "3"], &TIERED[..]].concat());
    // The last segment of each partition is not copied.
    for (at, line) in ["a\n", "b\n", "c\n", "d\n", "e\n", "f\n", "lost\n", "lost\n", "lost\n"].iter().enumerate() {
        node.ok_with(&["produce", "orders", "--partition", &(at % 3).to_string()], line);
    }
    let copied = || files(folder.path()).iter().filter(|name| name.ends_with(".snapshot")).count();
    assert_eventually("the complete segments are copied", || copied() == 6);
    drop(node);

    let data = tempfile::tempdir().unwrap();
    let (_dev, lesson) = Dev::start_with(data.path(), &[remote[0], remote[1], "--restore".as_ref()]);
    let (_, address) = lesson.lines().last().unwrap().split_once("--bootstrap-server ").unwrap();
    let cluster = |args: &[&str]| {
        let output = Command::new(MILENA).args(args).args(["--bootstrap-server", address]).output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    let partitions = || {
        let (_, text) = cluster(&["topic", "describe", "orders", "--output", "json"]);
        let described: Value = serde_json::from_str(&text).unwrap_or_default();
        described["topics"][0]["partitions"].as_array().cloned().unwrap_or_default()
    };
    let in_sync = |of: &Value| of["isr"].as_array().map_or(0, Vec::len);
    assert_eventually("every node has every partition", || {
        partitions().iter().filter(|of| in_sync(of) == 3).count() == 3
    });
    let kill = lesson.lines().find(|line| line.contains("kill -9")).unwrap();
    assert!(Command::new("sh").args(["-ec", kill]).status().unwrap().success());
    assert_eventually("the others have the whole history", || {
        let (_, said) = cluster(&["consume", "orders", "--from-beginning"]);
        let mut lines = said.lines().collect::<Vec<_>>();
        lines.sort_unstable();
        lines == ["a", "b", "c", "d", "e", "f"]
    });
}

#[test]
fn the_check_of_the_store_names_what_is_missing_and_what_nobody_lists() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    let store = folder.path().display().to_string();
    node.ok(&[&["topic", "create", "orders"], &TIERED[..]].concat());
    for line in ["a\n", "b\n", "c\n"] {
        node.ok_with(&["produce", "orders"], line);
    }
    wait_for(&node, [json!(2), json!(2)]);
    let text = node.ok(&["storage", "check", &store]);
    assert!(text.contains("2 remote segments") && text.contains("matches the metadata"), "{text}");

    let log = files(folder.path()).into_iter().find(|name| name.ends_with(".log")).unwrap();
    let missing = || {
        let output = node.run(&["storage", "check", &store, "--output", "json"], "");
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["missing"].as_array().unwrap().len()
    };
    for (path, is_cut) in [(log.clone(), true), (log.replace(".log", ".snapshot"), false)] {
        let bytes = fs::read(&path).unwrap();
        if is_cut { fs::write(&path, &bytes[..10]) } else { fs::remove_file(&path) }.unwrap();
        assert_eq!(missing(), 1, "{path}");
        fs::write(&path, bytes).unwrap();
    }
    let (dir, name) = log.rsplit_once('/').unwrap();
    // Another id.
    let stray = format!("{dir}/{}AAAAAAAAAAAAAAAAAAAAAQ.log", &name[..21]);
    fs::rename(&log, &stray).unwrap();
    let output = node.run(&["storage", "check", &store, "--output", "json"], "");
    assert_eq!(output.status.code(), Some(1));
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&found["missing"][0]["file"], &found["unlisted"][0]["file"]), (&json!(log), &json!(stray)));
    assert_eq!((&found["copies"], &found["missing"][0]["topic"]), (&json!(2), &json!("orders")));

    fs::write(folder.path().join("milena.cluster"), "version=1\ncluster.id=another\n").unwrap();
    let output = node.run(&["storage", "check", &store], "");
    assert!(String::from_utf8_lossy(&output.stderr).contains("belongs to cluster another"));
}
