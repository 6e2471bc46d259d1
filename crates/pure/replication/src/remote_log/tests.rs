use super::*;

const NOW: Timestamp = Timestamp(1_000_000);
const END: Offset = Offset(1000);
const EPOCHS: Epochs<'static> = &[(LeaderEpoch(0), Offset(0))];

fn copy(id: u8, offsets: std::ops::Range<i64>, epochs: &[(i32, i64)]) -> Copy {
    Copy {
        id: Uuid([id; 16]),
        offsets: Offset(offsets.start)..Offset(offsets.end),
        epochs: epochs.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect(),
        newest: Timestamp(offsets.end),
        size: 100,
        has_aborted: Some(false),
        checksums: None,
        state: State::Copying,
        changed_at: NOW,
    }
}

fn change(id: u8, to: Option<State>) -> Record {
    Record::Changed { id: Uuid([id; 16]), to, at: NOW }
}

fn replay(copies: &mut Copies, record: Record) -> bool {
    copies.replay(record, Offset::ZERO)
}

/// Complete copies of these offsets, in epoch 0.
fn complete(all: &[(i64, i64)]) -> Copies {
    let mut copies = Copies::default();
    for (id, &(start, end)) in (1..).zip(all) {
        assert!(replay(&mut copies, Record::Began(copy(id, start..end, &[(0, start)]))));
        assert!(replay(&mut copies, change(id, Some(State::Copied))));
    }
    copies
}

fn serving(copies: &Copies, epochs: Epochs<'_>, offset: i64) -> Option<u8> {
    copies.serving(epochs, Offset(offset)).map(|serving| serving.copy.id.0[0])
}

#[test]
fn a_gap_is_found_whatever_was_asked_before() {
    let mut copies = complete(&[(0, 10), (10, 20), (30, 40), (40, 50)]);
    let asked =
        [(35, 50, None), (0, 20, None), (5, 50, Some(20)), (25, 50, Some(25)), (30, 60, Some(50)), (0, 40, Some(20))];
    for (start, end, gap) in asked.into_iter().chain(asked.into_iter().rev()) {
        assert_eq!(copies.first_gap(EPOCHS, Offset(start)..Offset(end)), gap.map(Offset), "{start}..{end}");
    }
    assert_eq!(copies.first_gap(EPOCHS, Offset(0)..Offset(20)), None);
    let mut expired = copies.clone();
    assert!(replay(&mut expired, change(2, Some(State::Deleting))));
    assert_eq!(expired.first_gap(EPOCHS, Offset(0)..Offset(20)), Some(Offset(10)));
    let other = [EPOCHS[0], (LeaderEpoch(1), Offset(15))];
    assert_eq!(copies.first_gap(&other, Offset(0)..Offset(20)), Some(Offset(15)), "the log has other records there");
}

#[test]
fn the_records_of_the_last_deleted_copy_stay_until_its_deletion_has_settled() {
    let mut copies = Copies::default();
    for (id, start) in [(1, 0), (2, 10), (3, 20)] {
        assert!(copies.replay(Record::Began(copy(id, start..start + 10, &[(0, start)])), Offset(id.into())));
        assert!(replay(&mut copies, change(id, Some(State::Copied))));
    }
    for (id, to) in [(2, Some(State::Deleting)), (1, Some(State::Deleting)), (1, None), (2, None)] {
        assert!(replay(&mut copies, change(id, to)));
    }
    assert_eq!([NOW.0 - 1, NOW.0].map(|at| copies.listed_from(Timestamp(at))), [Some(Offset(2)), Some(Offset(3))]);
}

#[test]
fn a_copy_counts_from_its_completion_until_its_deletion_begins() {
    let mut copies = Copies::default();
    assert!(!replay(&mut copies, change(1, Some(State::Copied))), "nobody began it");
    assert!(replay(&mut copies, Record::Began(copy(1, 0..10, &[(0, 0)]))));
    assert_eq!((serving(&copies, EPOCHS, 5), copies.copied(EPOCHS, Offset(0)..END)), (None, Offset(0)));
    assert!(replay(&mut copies, change(1, Some(State::Copied))));
    assert!(!replay(&mut copies, change(1, Some(State::Copied))), "a repeated record changes nothing");
    assert_eq!((serving(&copies, EPOCHS, 5), copies.copied(EPOCHS, Offset(0)..END)), (Some(1), Offset(10)));
    assert!(replay(&mut copies, change(1, Some(State::Deleting))));
    assert_eq!(serving(&copies, EPOCHS, 5), None);
    assert!(!replay(&mut copies, change(1, Some(State::Copied))), "a paused leader completes it too late");
    assert_eq!(serving(&copies, EPOCHS, 5), None);
    assert!(replay(&mut copies, change(1, None)));
    assert!(!replay(&mut copies, change(1, None)) && copies.iter().next().is_none());
    assert_eq!(copies.last(EPOCHS), Some(Offset(9)), "it was copied");
}

#[test]
fn a_copy_serves_only_the_epochs_that_the_log_has() {
    let mut copies = complete(&[(0, 10)]);
    // The leader of epoch 1 took over at 5, so the end of the first copy is not part of the log.
    let epochs = [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(1), Offset(5))];
    assert_eq!([4, 5].map(|offset| serving(&copies, &epochs, offset)), [Some(1), None]);
    assert_eq!((copies.copied(&epochs, Offset(0)..END), copies.last(&epochs)), (Offset(0), Some(Offset(4))));
    replay(&mut copies, Record::Began(copy(2, 0..12, &[(0, 0), (1, 5)])));
    replay(&mut copies, change(2, Some(State::Copied)));
    assert_eq!([4, 5, 11, 12].map(|offset| serving(&copies, &epochs, offset)), [Some(2), Some(2), Some(2), None]);
    assert_eq!((copies.copied(&epochs, Offset(0)..END), copies.last(&epochs)), (Offset(12), Some(Offset(11))));
}

fn segment(offsets: std::ops::Range<i64>) -> Segment {
    Segment { offsets: Offset(offsets.start)..Offset(offsets.end), size: 100, newest: Timestamp(offsets.end) }
}

#[test]
fn retention_counts_each_record_once_wherever_it_is() {
    let copies = complete(&[(0, 10), (10, 20), (20, 30)]);
    let local = [segment(20..30), segment(30..40), segment(40..50)];
    let expired = |start: i64, ms: i64, bytes: i64, until: i64, now: i64| {
        let retention = Retention { ms, bytes };
        copies.expired(EPOCHS, Offset(start), &local, retention, Offset(until), Timestamp(now)).0
    };
    assert_eq!(expired(0, -1, -1, 50, 1_000_000), 0);
    assert_eq!([500, 499, 300, 299].map(|bytes| expired(0, -1, bytes, 50, 0)), [0, 0, 20, 20]);
    assert_eq!(expired(0, -1, 200, 50, 0), 30);
    assert_eq!([10, 15, 25, 35].map(|age| expired(0, 0, -1, 50, 1 + age)), [10, 10, 20, 30]);
    assert_eq!(expired(0, 0, -1, 35, 1_000_000), 30, "the rest is not committed");
    assert_eq!(expired(15, 0, -1, 50, 21), 20);
}

#[test]
fn a_start_that_went_back_passes_what_was_deleted_and_nothing_else() {
    let mut copies = complete(&[(0, 10), (10, 20), (20, 30)]);
    let local = [segment(30..40)];
    let forever = Retention { ms: -1, bytes: -1 };
    for id in [1, 2] {
        replay(&mut copies, change(id, Some(State::Deleting)));
        replay(&mut copies, change(id, None));
    }
    assert_eq!(copies.expired(EPOCHS, Offset(0), &local, forever, Offset(40), NOW), Offset(20));
    let unknown = complete(&[(20, 30)]);
    let start = unknown.expired(EPOCHS, Offset(0), &local, forever, Offset(40), NOW);
    assert_eq!(start, Offset(0), "copies that are not known are not lost");
}

#[test]
fn the_start_passes_every_deleted_copy_in_whatever_order_a_former_leader_deleted_them() {
    let forever = Retention { ms: -1, bytes: -1 };
    for deleted in [&[2][..], &[3], &[1, 3], &[2, 3]] {
        let mut copies = complete(&[(0, 10), (10, 20), (20, 30), (30, 40)]);
        deleted.iter().for_each(|id| assert!(replay(&mut copies, change(*id, Some(State::Deleting)))));
        let expired = |local| copies.expired(EPOCHS, Offset(0), &[segment(local)], forever, Offset(50), NOW).0;
        assert_eq!(expired(40..50), 10 * i64::from(*deleted.last().unwrap()), "{deleted:?}");
        assert_eq!(expired(0..50), 0, "after an unclean election, the disk may have other records at these offsets");
    }
}

#[test]
fn offsets_without_a_copy_expire_with_the_next_records() {
    let (copies, local) = (complete(&[(10, 20), (30, 40)]), [segment(50..60)]);
    let expired = |ms, bytes, now| {
        copies.expired(EPOCHS, Offset(0), &local, Retention { ms, bytes }, Offset(60), Timestamp(now)).0
    };
    assert_eq!([20, 21, 41, NOW.0].map(|now| expired(0, -1, now)), [0, 20, 40, 60]);
    assert_eq!([300, 200, 100].map(|bytes| expired(-1, bytes, 0)), [0, 20, 40]);
}

#[test]
fn records_are_kafkas() {
    let key = (Uuid([9; 16]), 3);
    let records = [
        Record::Began(Copy { has_aborted: Some(true), ..copy(1, 5..10, &[(2, 5), (4, 7)]) }),
        Record::Began(Copy { checksums: Some([0, 1, u32::MAX, 7]), ..copy(1, 5..10, &[(2, 5)]) }),
        change(1, Some(State::Copied)),
        Record::Corrupt { id: Uuid([1; 16]), offsets: Offset(0)..Offset(7), is_discarded: true, at: NOW },
        change(1, Some(State::Deleting)),
        change(1, None),
    ];
    for record in records {
        let value = record.encode("orders", key, 1);
        assert_eq!(Record::decode(&value), Some((key, "orders".to_owned(), record)));
        assert_eq!((0..value.len()).find(|end| Record::decode(&value[..*end]).is_some()), None);
    }
}

#[test]
fn a_partition_has_its_records_where_kafka_looks_for_them() {
    // As Apache Kafka 4.3.1 answered.
    let id = |text: &str| text.parse::<Uuid>().expect("an id");
    for (topic, partition, of) in PARTITIONS {
        assert_eq!(metadata_partition((id(topic), *partition), 50), *of, "{topic}-{partition}");
    }
}

/// Topic id, partition, and the partition of `__remote_log_metadata` if that has 50.
const PARTITIONS: &[(&str, i32, i32)] = &[
    ("AAAAAAAAAAAAAAAAAAAAAg", 0, 47),
    ("_____________________w", 0, 6),
    ("tUsZBJGzyl1aFxX_8-FHoQ", 0, 44),
    ("HuiO6UCuf9_Zk-e-slLt_A", 0, 15),
    ("FU3jAa_KxOXtwm8WG_ukzg", 64, 14),
    ("pEDiZR2zROnI5gUGvfgctw", 125, 11),
    ("lsaX-7JYMGl5FN0tlzKV8Q", 216, 17),
    ("QSHI4JltpKZh9Ew1n8kXsw", 343, 36),
    ("xUxh7Z8CS6c4ToGOtpU52Q", 512, 17),
    ("UCGqk9eReITd3ahcrzRkxA", 729, 29),
    ("GnhQ6vlkQ-Bw86OzR3mrfg", 1000, 41),
    ("hcijCphJbLYaZNn_7iCkIg", 2147483647, 15),
];

#[test]
fn a_copy_stands_in_for_the_disk_only_once_the_log_has_all_its_records() {
    let copies = complete(&[(0, 10), (10, 20)]);
    let copied = |end| copies.copied(EPOCHS, Offset(0)..Offset(end)).0;
    assert_eq!([9, 10, 19, 20].map(copied), [0, 10, 10, 20], "another leader may still write other ones there");
}

#[test]
fn a_copy_that_the_store_lacks_serves_only_if_no_other_does() {
    let mut copies = complete(&[(0, 10), (10, 20), (8, 15)]);
    assert!(copies.set_missing(Uuid([2; 16]), true) && !copies.set_missing(Uuid([2; 16]), true));
    assert_eq!([12, 17].map(|offset| serving(&copies, EPOCHS, offset)), [Some(3), Some(2)]);
    assert_eq!(copies.copied(EPOCHS, Offset(0)..END), Offset(15));
    assert_eq!([15, 16].map(|end| copies.lost(EPOCHS, Offset(0)..Offset(end)).is_some()), [false, true]);
    assert!(copies.set_missing(Uuid([2; 16]), false));
    assert_eq!((serving(&copies, EPOCHS, 12), copies.copied(EPOCHS, Offset(0)..END)), (Some(2), Offset(20)));
}

proptest::proptest! {
    /// Leaders cut their segments at different offsets, and not every copy is completed.
    #[test]
    fn each_abort_marker_is_found_once_however_copies_overlap(
        drawn in proptest::collection::vec((0..40i64, 1..15i64, proptest::bool::weighted(0.8)), 1..12),
        markers in proptest::collection::btree_set(0..55i64, 0..6),
        from in 0..40i64,
        count in 0..40i64,
    ) {
        let mut copies = Copies::default();
        for (id, (start, len, is_complete)) in (1..).zip(drawn) {
            let has_aborted = Some(markers.range(start..start + len).next().is_some());
            replay(&mut copies, Record::Began(Copy { has_aborted, ..copy(id, start..start + len, &[(0, start)]) }));
            if is_complete {
                replay(&mut copies, change(id, Some(State::Copied)));
            }
        }
        let mut found = Vec::<&i64>::new();
        for (copy, offsets) in copies.with_aborted(EPOCHS, Offset(from)..Offset(from + count)) {
            assert_eq!(copy.state, State::Copied);
            assert!(copy.offsets.start <= offsets.start && offsets.end <= copy.offsets.end);
            found.extend(markers.range(offsets.start.0..offsets.end.0));
        }
        let expected = markers.range(from..from + count).filter(|marker| serving(&copies, EPOCHS, **marker).is_some());
        assert_eq!(found, expected.collect::<Vec<_>>());
    }
}

#[test]
fn a_replaced_leader_s_copy_does_not_serve_where_the_epochs_are_unknown() {
    let mut copies = Copies::default();
    for (id, offsets, epoch) in [(1, 100..300, 4), (2, 100..200, 5)] {
        assert!(replay(&mut copies, Record::Began(copy(id, offsets, &[(epoch, 100)]))));
        assert!(replay(&mut copies, change(id, Some(State::Copied))));
    }
    let epochs = |known| [(LeaderEpoch(known), Offset(100)), (LeaderEpoch::NONE, Offset(150))];
    assert_eq!([160, 260].map(|offset| serving(&copies, &epochs(5), offset)), [Some(2), None]);
    assert_eq!([160, 260].map(|offset| serving(&copies, &epochs(4), offset)), [None, Some(1)]);
}

#[test]
fn no_copy_serves_where_leaders_disagree_and_the_epochs_are_unknown() {
    for (offsets, later) in [(100..200, &[(4, 100), (5, 170)][..]), (170..200, &[(5, 170)])] {
        let mut copies = Copies::default();
        for copy in [copy(1, 100..300, &[(4, 100)]), copy(2, offsets, later)] {
            assert!(replay(&mut copies, Record::Began(copy.clone())));
            assert!(replay(&mut copies, change(copy.id.0[0], Some(State::Copied))));
        }
        for epochs in [&[(LeaderEpoch(4), Offset(100)), (LeaderEpoch::NONE, Offset(150))][..], &[]] {
            let first = copies.serving(epochs, Offset(120)).unwrap();
            assert_eq!(first.until, Offset(170), "{later:?}, {epochs:?}");
            assert_eq!([170, 199, 200].map(|offset| serving(&copies, epochs, offset)), [None, None, Some(1)]);
            let disputed = [169, 170, 199, 200, 300].map(|offset| copies.is_disputed(epochs, Offset(offset)));
            assert_eq!(disputed, [false, true, true, false, false]);
            assert_eq!(copies.start(epochs, Offset(300)), Offset(100));
            let (retention, now) = (Retention { ms: 1, bytes: -1 }, Timestamp(i64::MAX));
            assert_eq!(copies.expired(epochs, Offset(100), &[], retention, Offset(300), now), Offset(300));
        }
    }
}

#[test]
fn the_batch_that_the_log_starts_in_is_not_disputed() {
    // The second copy was uploaded after a trim, by a replaced leader, or both.
    for (start, epoch) in [(105, 4), (100, 5), (105, 5)] {
        let mut copies = Copies::default();
        for copy in [copy(1, 100..200, &[(4, 100)]), copy(2, 100..300, &[(epoch, start)])] {
            assert!(replay(&mut copies, Record::Began(copy.clone())));
            assert!(replay(&mut copies, change(copy.id.0[0], Some(State::Copied))));
        }
        let first = copies.serving(&[(LeaderEpoch(4), Offset(105))], Offset(100)).unwrap();
        assert_eq!((first.copy.id.0[0], first.until), (1, Offset(200)), "{start}, {epoch}");
    }
}

#[test]
fn a_late_copy_that_disputes_offsets_makes_them_a_gap() {
    let mut copies = Copies::default();
    for (copy, gap) in [(copy(1, 100..300, &[(4, 100)]), None), (copy(2, 170..200, &[(5, 170)]), Some(Offset(170)))] {
        assert!(replay(&mut copies, Record::Began(copy.clone())));
        assert!(replay(&mut copies, change(copy.id.0[0], Some(State::Copied))));
        assert_eq!(copies.first_gap(&[], Offset(100)..Offset(300)), gap);
    }
}

#[test]
fn later_records_show_whose_copy_serves_where_the_epochs_are_unknown() {
    type Case = (&'static [(i64, i64, &'static [(i32, i64)])], i32, Option<u8>);
    // More copies besides 1 and 2, which differ from 170 on; the log's epoch at 400; and the copy that serves 180.
    let cases: [Case; 9] = [
        (&[(300, 400, &[(5, 300)])], 5, Some(2)),
        (&[(300, 400, &[(4, 300)])], 7, None),
        (&[(300, 400, &[(4, 300), (6, 350)])], 6, Some(1)),
        (&[(300, 400, &[(4, 300)]), (300, 400, &[(5, 300)])], 5, Some(2)),
        (&[(300, 400, &[(4, 300)]), (300, 400, &[(5, 300)])], 4, Some(1)),
        (&[(300, 400, &[(4, 300)]), (300, 400, &[(5, 300)])], 7, None),
        (&[(300, 350, &[(5, 300)]), (350, 400, &[(5, 350)]), (350, 400, &[(6, 350)])], 5, Some(2)),
        (&[(300, 350, &[(5, 300)]), (350, 400, &[(5, 350)]), (350, 400, &[(6, 350)])], 6, None),
        (&[(300, 400, &[(6, 300)])], 6, None),
    ];
    for (later, known, expected) in cases {
        let mut copies = Copies::default();
        let rivals = [copy(1, 100..300, &[(4, 100)]), copy(2, 100..300, &[(4, 100), (5, 170)])];
        let others = (3..).zip(later).map(|(id, &(start, end, epochs))| copy(id, start..end, epochs));
        for copy in rivals.into_iter().chain(others) {
            assert!(replay(&mut copies, Record::Began(copy.clone())));
            assert!(replay(&mut copies, change(copy.id.0[0], Some(State::Copied))));
        }
        let known = (LeaderEpoch(known), Offset(400));
        for epochs in [&[known][..], &[(LeaderEpoch(4), Offset(100)), (LeaderEpoch::NONE, Offset(150)), known]] {
            assert_eq!(serving(&copies, epochs, 180), expected, "{later:?}, {epochs:?}");
            assert_eq!(copies.is_disputed(epochs, Offset(180)), expected.is_none(), "{later:?}, {epochs:?}");
        }
    }
}

#[test]
fn a_deposed_leader_does_not_decide_a_dispute_because_it_has_uploaded_more() {
    let mut copies = Copies::default();
    let deposed = [copy(1, 100..300, &[(4, 100)]), copy(3, 300..400, &[(4, 300)])];
    for copy in deposed.into_iter().chain([copy(2, 100..300, &[(4, 100), (5, 170)])]) {
        assert!(replay(&mut copies, Record::Began(copy.clone())));
        assert!(replay(&mut copies, change(copy.id.0[0], Some(State::Copied))));
    }
    // The log's own records from 300 on are only local, and it has lost the first five.
    let epochs = [(LeaderEpoch(5), Offset(305))];
    assert_eq!(serving(&copies, &epochs, 180), None);
    assert!(copies.is_disputed(&epochs, Offset(180)));
}
