//! Which part of a closed metadata log a snapshot covers.

use super::*;

/// A crash while a follower installs the leader's snapshot leaves that snapshot beside a log that may have diverged.
#[test]
fn a_log_continues_a_snapshot_only_if_both_have_the_same_epoch_at_its_end() {
    const LOG_EPOCH: i32 = 2;
    let dir = open(&formatted(1));
    let mut log = open_log(&dir, 0).unwrap();
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(NOW, None, Some(b"value"), &[]);
    let bytes = builder.build();
    for _ in 0..3 {
        let batch = RecordBatch::new(&bytes).unwrap();
        assert!(log.append_as_leader(&[batch], AppendOrigin::Client(None), LeaderEpoch(LOG_EPOCH), NOW)[0].is_ok());
    }
    assert!(sync(&mut log));

    for epoch in LOG_EPOCH - 1..=LOG_EPOCH + 1 {
        for end in 1..=3 {
            let tail = dir.read_raw_tail(&partition(0), (LeaderEpoch(epoch), Offset(end))).unwrap();
            assert_eq!(tail.offset == Offset(end), epoch == LOG_EPOCH, "a snapshot of epoch {epoch} up to {end}");
        }
    }
}
