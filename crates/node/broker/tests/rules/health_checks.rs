//! What a running node reports when its files are deleted, corrupted or made inaccessible.

use std::path::{Path, PathBuf};

use protocol::status::{DirectoryFault, LogFaultKind};
use storage::disk::{Disk, read_file, write_file};

use crate::{batches::batch, node::TestNode, requests::DIR};

const META: &str = "meta.properties";

/// A healthy node whose partition `t-0` has four segments of one record each.
fn node() -> TestNode {
    let node = TestNode::new();
    node.topic("t", 1, &[("internal.segment.bytes", "1"), ("retention.ms", "-1")]);
    (0..4).for_each(|_| _ = node.produced("t", batch(&["value"])));
    run(&node, 5);
    assert_eq!(node.segments("t"), [0, 1, 2, 3]);
    assert_eq!((dir_faults(&node), log_faults(&node)), (vec![], vec![]));
    node
}

fn run(node: &TestNode, seconds: u64) {
    (0..seconds).for_each(|_| node.pass_ms(1000));
}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

fn segment(base: i64) -> String {
    format!("t-0/{base:020}.log")
}

/// Like `rm -r`.
fn delete(node: &TestNode, name: &str) {
    let Ok(entries) = node.disk.list(&path(name)) else { return node.disk.unlink(&path(name)).unwrap() };
    entries.iter().for_each(|entry| delete(node, &format!("{name}/{}", entry.name)));
    node.disk.remove_dir(&path(name)).unwrap();
}

fn read(node: &TestNode, name: &str) -> Option<Vec<u8>> {
    read_file(&node.disk, &path(name), u64::MAX).ok()
}

fn dir_faults(node: &TestNode) -> Vec<DirectoryFault> {
    node.node.replicas.checks.directories(node.now().mono).faults
}

fn log_faults(node: &TestNode) -> Vec<LogFaultKind> {
    node.node.replicas.log_check().faults.items.iter().map(|fault| fault.kind).collect()
}

fn lost() -> Vec<DirectoryFault> {
    vec![DirectoryFault::MetaPropertiesMissing { dir: DIR.to_owned() }]
}

#[test]
fn a_deleted_meta_properties_is_reported_and_then_restored() {
    let node = node();
    let original = read(&node, META);
    delete(&node, META);
    run(&node, 1);
    assert_eq!((dir_faults(&node), read(&node, META)), (lost(), None));
    run(&node, 1);
    assert_eq!((dir_faults(&node), read(&node, META)), (vec![], original));
    assert_eq!(node.restart().all_values("t", 0).len(), 4);
}

#[test]
fn meta_properties_is_not_restored_if_more_is_gone() {
    for other in ["milena.manifest", "t-0", DIR] {
        let node = node();
        delete(&node, META);
        delete(&node, other);
        run(&node, 5);
        assert_eq!((dir_faults(&node), read(&node, META)), (lost(), None), "{other}");
    }
}

#[test]
fn a_log_with_unsynced_files_stays_online_when_its_log_directory_is_emptied() {
    let node = TestNode::new();
    node.topic("t", 1, &[]);
    node.produced("t", batch(&["value"]));
    for name in [META, "milena.manifest", "t-0"] {
        delete(&node, name);
    }
    run(&node, 5);
    assert_eq!(dir_faults(&node), lost());
}

#[test]
fn meta_properties_is_not_restored_while_segments_keep_disappearing() {
    let node = node();
    delete(&node, META);
    for base in 0..4 {
        delete(&node, &segment(base));
        run(&node, 1);
    }
    // A new segment does not bring the others back.
    write_file(&node.disk, &path(&segment(4)), &[]).unwrap();
    run(&node, 5);
    assert_eq!((dir_faults(&node), read(&node, META)), (lost(), None));
}

#[test]
fn meta_properties_is_not_written_into_another_directory_at_the_same_path() {
    let node = node();
    node.disk.rename(Path::new(DIR), &Path::new(DIR).with_extension("old")).unwrap();
    node.disk.create_dir(Path::new(DIR)).unwrap();
    write_file(&node.disk, &path("milena.manifest"), &[]).unwrap();
    for log in ["t-0", "__cluster_metadata-0"] {
        node.disk.create_dir(&path(log)).unwrap();
        write_file(&node.disk, &path(log).join("00000000000000000000.log"), &[]).unwrap();
    }
    run(&node, 5);
    assert_eq!((dir_faults(&node), read(&node, META)), (lost(), None));
}

#[test]
fn deleted_segments_are_restored_from_their_open_files() {
    for name in [segment(1), segment(3), "t-0".to_owned()] {
        let node = node();
        delete(&node, &name);
        run(&node, 4);
        assert_eq!((dir_faults(&node), log_faults(&node)), (vec![], vec![]), "{name}");
        node.produced("t", batch(&["value"]));
        assert_eq!(node.kill().all_values("t", 0).len(), 5, "{name}");
    }
}

#[test]
fn segments_that_were_deleted_before_the_start_are_reported() {
    let node = node();
    delete(&node, &segment(1));
    let node = node.kill();
    // A log is opened on first use.
    node.records("t", 0);
    run(&node, 3);
    assert_eq!(log_faults(&node), [LogFaultKind::Missing { first: 1, end: 2, is_skipped: false, is_copied: false }]);
}

#[test]
fn corrupt_records_are_reported() {
    let node = node();
    node.pass_ms(120_000);
    let file = path(&segment(1));
    node.disk.flip_bit(&file, node.disk.size(&file).unwrap() as usize - 2, 3);
    for _ in 0..100 {
        node.node.scrub(node.now());
        run(&node, 1);
    }
    assert_eq!(log_faults(&node), [LogFaultKind::Corrupt { first: 1, end: 2, is_copied: false }]);
}

#[test]
fn inaccessible_files_are_reported_until_they_are_fixed() {
    let node = node();
    let files = [path("__cluster_metadata-0/quorum-state"), path(&segment(0))];
    files.iter().for_each(|file| node.disk.set_denied(file, true));
    run(&node, 5);
    assert!(
        matches!(&dir_faults(&node)[..], [DirectoryFault::Inaccessible { path, .. }] if Path::new(path) == files[0])
    );
    assert_eq!(log_faults(&node), [LogFaultKind::Inaccessible]);
    files.iter().for_each(|file| node.disk.set_denied(file, false));
    run(&node, 5);
    assert_eq!((dir_faults(&node), log_faults(&node)), (vec![], vec![]));
}

#[test]
fn a_hung_check_shows_in_the_age_of_its_result() {
    let node = node();
    for (hung, age_ms) in [("dir-check", 7000), ("log-check", 0)] {
        node.left_out.set(hung);
        run(&node, 7);
        assert_eq!(node.node.replicas.checks.directories(node.now().mono).age_ms, Some(age_ms), "{hung}");
    }
}
