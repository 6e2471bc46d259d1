//! Local retention deletes a segment only after its remote segment has been verified.

use std::path::{Path, PathBuf};

use protocol::ErrorCode;
use storage::disk::{Disk, FaultDisk};

use crate::{
    batches::batch,
    node::TestNode,
    tiers::{SETTINGS, TIERED, alter, copies, copy_at, numbers, read, settle},
};

/// A node with four segments on its disk, three of which have been uploaded.
fn uploaded() -> TestNode {
    let node = TestNode::with(&SETTINGS);
    node.topic("t", 1, &[TIERED[0], TIERED[1], TIERED[3]]);
    (0..4).for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    settle(&node);
    assert_eq!(copies(&node), 3);
    node
}

/// The remote segments that start at offset 1.
fn second_segments(disk: &FaultDisk, dir: &Path) -> Vec<PathBuf> {
    let names = disk.list(dir).expect("a directory").into_iter().map(|entry| entry.name);
    let names = names.filter(|name| name.starts_with("00000000000000000001") && name.ends_with(".log"));
    names.map(|name| dir.join(name)).collect()
}

#[test]
pub(crate) fn a_corrupt_remote_segment_is_replaced_before_the_local_one_is_deleted() {
    // The value, the base offset and the leader epoch of the batch; a checksum; the first epoch.
    for (extension, byte) in [("log", 67), ("log", 7), ("log", 15), ("snapshot", 3), ("leader_epoch_checkpoint", 4)] {
        let node = uploaded();
        let corrupt = copy_at(&node, 1);
        node.disk.flip_bit(&corrupt.with_extension(extension), byte, 1);
        assert_eq!(alter(&node, &[("local.retention.bytes", "0")]), ErrorCode::NONE);
        settle(&node);
        assert_eq!((node.segments("t"), node.node.remote.activity.failure()), (vec![3], None));
        let left = second_segments(&node.disk, corrupt.parent().expect("a directory"));
        assert!(left.len() == 1 && left[0] != corrupt, "byte {byte} of .{extension}: {left:?}");
        assert_eq!(read(&node.restart(), 0, 1), numbers(0..4));
    }
}

#[test]
fn uploads_that_are_always_corrupt_stop_and_are_reported() {
    let node = uploaded();
    let dir = copy_at(&node, 1).parent().expect("a directory").to_owned();
    assert_eq!(alter(&node, &[("local.retention.bytes", "0")]), ErrorCode::NONE);
    let mut corrupted = Vec::new();
    for _ in 0..60 {
        for upload in second_segments(&node.disk, &dir) {
            if !corrupted.contains(&upload) {
                node.disk.flip_bit(&upload, 67, 1);
                corrupted.push(upload);
            }
        }
        // The workers take turns, so that each upload is corrupt before it is verified.
        node.left_out.set("remote-copier");
        node.pass_ms(200);
        node.left_out.set("remote-inspector");
        node.pass_ms(200);
    }
    let uploads = second_segments(&node.disk, &dir);
    assert_eq!((node.segments("t"), uploads.len()), (vec![1, 2, 3], 3));
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains("the batch at byte 0 is corrupt"), "{failure}");
}
