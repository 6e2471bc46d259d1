//! Finds what is missing between two segments, before anybody reads there.

use super::*;

fn stopped_log(disk: &FaultDisk) -> (Node, Vec<Offset>) {
    let mut node = Node::new(disk);
    let mut log = node.open(small());
    (0..60).for_each(|count| _ = append(&mut log, &batch(1 + count % 3)).unwrap());
    let bases = log.segment_bases().collect();
    node.stop(log);
    (node, bases)
}

/// The damaged offsets once all ends are checked.
fn checked(log: &Log) -> Vec<OffsetRange> {
    assert!(log.has_unchecked_ends());
    while let Some((_, Ok(mut check))) = log.end_check(Offset::ZERO) {
        check.run();
        log.end_checked(&check);
    }
    assert!(!log.has_unchecked_ends());
    log.damage().into_iter().map(|damage| damage.offsets).collect()
}

#[test]
fn a_deleted_segment_is_found_with_or_without_the_indexes_of_the_others() {
    for lost in 1..4 {
        for also in ["nothing", "index"] {
            let (mut node, bases) = stopped_log(&FaultDisk::new(1));
            let log = node.open(small());
            assert_eq!(checked(&log), []);
            node.stop(log);
            unlink(&node, |name| name.starts_with(&format!("{:020}", bases[lost].0)) || name.ends_with(also));
            let expected = bases[lost]..bases[lost + 1];
            assert_eq!(checked(&node.open(small())), [expected], "without segment {lost} and {also}");
        }
    }
}

#[test]
fn a_segment_that_was_cut_short_is_found_wherever_it_ends() {
    for size in (0..1700).step_by(53) {
        let (mut node, bases) = stopped_log(&FaultDisk::new(1));
        let path = node.path(&format!("{:020}.log", bases[1].0));
        node.disk.open(&path, Open::Existing).unwrap().truncate(size).unwrap();
        let damage = checked(&node.open(small()));
        assert!(matches!(&damage[..], [one] if one.start >= bases[1] && one.end == bases[2]), "{size}: {damage:?}");
    }
}

#[test]
fn a_check_says_nothing_about_a_log_that_was_cut_meanwhile() {
    let (mut node, bases) = stopped_log(&FaultDisk::new(1));
    let mut log = node.open(small());
    let mut check = log.end_check(bases[1]).unwrap().1.unwrap();
    log.truncate_to(bases[1].plus(3)).unwrap();
    check.run();
    (0..60).for_each(|_| _ = append(&mut log, &batch(1)).unwrap());
    log.end_checked(&check);
    assert_eq!(checked(&log), []);
}

#[test]
fn gaps_are_no_damage_once_the_checkpoint_of_the_cleaner_names_the_log() {
    let (mut node, bases) = stopped_log(&FaultDisk::new(1));
    unlink(&node, |name| name.starts_with(&format!("{:020}", bases[1].0)));
    let log = node.open(small());
    assert_eq!(checked(&log).len(), 1);
    log.quarantine_file().write().unwrap();
    node.stop(log);
    write_file(&*node.disk, &node.root.join("cleaner-offset-checkpoint"), b"0\n1\norders 0 0\n").unwrap();
    unlink(&node, |name| name == QUARANTINE_FILE);
    let log = node.open(small());
    assert!(!log.has_unchecked_ends() && log.damage().is_empty());
    assert!(read_all(&log).iter().any(|(base, _)| *base == bases[2].0));
}
