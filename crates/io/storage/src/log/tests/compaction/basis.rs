//! Tests which compaction basis a log reports to its copies.

use super::*;

fn append_three(log: &mut Log) {
    append(log, &keyed(&[("a", Some("1")), ("b", Some("2")), ("c", Some("3"))])).unwrap();
}

/// A copy rolls by size and time, so its gaps can be in its active segment.
#[test]
fn the_basis_covers_a_compacted_active_segment() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    log.note_source_cleaned(Offset(2)).unwrap();
    append_three(&mut log);
    assert_eq!(log.compaction_basis(log.end()), Some((EPOCH, Offset(2))));
}

/// A leader rejects a basis that it lacks, so its followers would start over forever.
#[test]
fn a_saved_basis_is_not_reported_once_the_log_has_passed_it_in_another_epoch() {
    let mut node = Node::new(&FaultDisk::new(1));
    let mut log = node.open(config());
    let saved = (LeaderEpoch(EPOCH.0 + 1), Offset(5));
    append_three(&mut log);
    log.save_basis(saved).unwrap();
    assert_eq!(log.compaction_basis(log.end()), Some(saved));
    append_three(&mut log);
    assert_eq!(log.compaction_basis(log.end()), None);
}
