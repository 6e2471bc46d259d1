use protocol::{
    records::{BatchBuilder, Compression, batch::patch_placement},
    types::Timestamp,
};

use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(4);
const END: i64 = 12;

struct Exact;

impl Epochs for Exact {
    fn recorded(&self, _: Offset) -> Option<LeaderEpoch> {
        Some(EPOCH)
    }

    fn allows(&self, _: Offset, epoch: LeaderEpoch) -> bool {
        epoch == EPOCH
    }
}

/// A batch with the two offsets from `base` on.
fn batch(base: i64, epoch: LeaderEpoch) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::default());
    (0..2).for_each(|_| builder.append(Timestamp(0), None, Some(&base.to_be_bytes()), &[]));
    let mut bytes = builder.build();
    patch_placement(&mut bytes, Offset(base), epoch);
    bytes
}

/// What a source has in place of one batch.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stored {
    Intact,
    Absent,
    BadCrc,
    OtherEpoch,
    Moved(i64),
}

/// A source that sends up to three batches at a time, without verifying them.
fn respond(log: &[Stored], offset: Offset) -> Vec<u8> {
    let batches =
        (0..END).step_by(2).zip(log).filter(|(base, stored)| base + 2 > offset.0 && **stored != Stored::Absent);
    let bytes = batches.take(3).flat_map(|(base, stored)| {
        let mut bytes = batch(base, if *stored == Stored::OtherEpoch { LeaderEpoch(3) } else { EPOCH });
        match stored {
            Stored::BadCrc => bytes[70] ^= 1,
            Stored::Moved(by) => patch_placement(&mut bytes, Offset(base + by), EPOCH),
            _ => {}
        }
        bytes
    });
    bytes.collect()
}

fn replica(id: usize) -> Source {
    Source::Replica { id: BrokerId(id as i32), is_in_sync: true }
}

/// Runs a search for the offsets 2 to 9, and returns the base offsets of the batches that it finds.
fn run(
    logs: &[Vec<Stored>],
    mode: Mode,
    own: Option<Compaction>,
    compaction: Option<Compaction>,
) -> (Search, Vec<i64>) {
    let wanted = Wanted {
        holes: std::iter::once(Offset(2)..Offset(10)).collect(),
        log_start: Offset::ZERO,
        compaction: own,
        ..Wanted::default()
    };
    run_for(wanted, logs, mode, compaction)
}

fn run_for(wanted: Wanted, logs: &[Vec<Stored>], mode: Mode, compaction: Option<Compaction>) -> (Search, Vec<i64>) {
    let mut search = Search::new(wanted, mode, (0..logs.len()).map(replica).collect());
    let mut found = Vec::new();
    while let Some((Source::Replica { id, .. }, offset)) = search.next_request() {
        let bytes = respond(&logs[id.0 as usize], offset);
        for piece in search.take(Response::Batches { bytes: &bytes, compaction }, &Exact) {
            for stored in parse(&bytes[piece.bytes.clone()], offset) {
                assert_eq!(bytes[piece.bytes.clone()][stored.bytes], batch(stored.offsets.start.0, EPOCH), "{logs:?}");
                found.push(stored.offsets.start.0);
            }
        }
    }
    found.sort_unstable();
    (search, found)
}

fn with(at: usize, stored: Stored) -> Vec<Stored> {
    (0..END as usize / 2).map(|other| if other == at { stored } else { Stored::Intact }).collect()
}

#[test]
pub(crate) fn a_hole_is_filled_with_the_right_batches_if_each_is_intact_somewhere() {
    let faults = [
        Stored::Absent,
        Stored::BadCrc,
        Stored::OtherEpoch,
        Stored::Moved(-2),
        Stored::Moved(1),
        Stored::Moved(2),
        Stored::Moved(64),
    ];
    let cases = || (1..5).flat_map(|at| faults.map(|fault| (at, fault)));
    for (one, other) in cases().flat_map(|one| cases().map(move |other| (one, other))) {
        let (search, found) = run(&[with(one.0, one.1), with(other.0, other.1)], Mode::Merge, None, None);
        let lost = (one.0 == other.0).then_some(2 * one.0 as i64);
        let expected: Vec<_> = [2, 4, 6, 8].into_iter().filter(|base| Some(*base) != lost).collect();
        assert_eq!(found, expected, "{one:?} {other:?}");
        assert_eq!(search.missing(), Vec::from_iter(lost.map(|base| Offset(base)..Offset(base + 2))));
    }
}

#[test]
fn an_empty_response_does_not_prove_that_records_are_lost() {
    let (search, found) = run(&[vec![Stored::Absent; 6]], Mode::Merge, None, None);
    assert_eq!((search.unavailable(), &found[..]), (&[replica(0)][..], &[][..]));
}

#[test]
fn compacted_logs_are_only_combined_if_neither_has_purged_what_the_other_needs() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    let compacted = [with(2, Stored::Absent)];
    for (own, source, expected, is_filled) in [
        (at(10, 10), at(10, 10), &[2, 6, 8][..], true),
        (at(0, 0), at(10, 2), &[2, 6, 8], true),
        // The gap may have been a tombstone for a record that this log still has.
        (at(0, 0), at(10, 6), &[2, 6, 8], false),
        (at(10, 0), None, &[2, 6, 8], false),
        // Or a commit marker for records that only those after the hole supersede.
        (at(10, 0), at(12, 12), &[2, 6, 8], false),
        // The source may have a record whose tombstone is gone here.
        (at(12, 12), at(10, 0), &[], false),
        (at(12, 12), None, &[], false),
    ] {
        let (search, found) = run(&compacted, Mode::Merge, own, source);
        assert_eq!((&found[..], search.missing().is_empty()), (expected, is_filled), "{own:?} {source:?}");
        assert_eq!(search.incompatible().is_empty(), is_filled);
        assert_eq!(run(&compacted, Mode::Replace, own, source).0.missing(), []);
    }
}

#[test]
fn a_batch_that_is_known_to_be_the_lost_one_is_taken_from_any_source() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    let crc = |base| BatchHeader::read(&batch(base, EPOCH)).expect("a batch").crc;
    // The batch at 4 was another version, and compaction had removed the one at 6.
    let lost_batches = [(Offset(2), crc(2)), (Offset(4), !crc(4)), (Offset(8), crc(8))].into_iter().collect();
    let holes = Vec::from([Offset(2)..Offset(10)]);
    let wanted = Wanted { holes, compaction: at(12, 12), lost_batches, ..Wanted::default() };
    for (stored, expected) in [(Stored::Intact, &[2, 8][..]), (Stored::OtherEpoch, &[8]), (Stored::BadCrc, &[8])] {
        assert_eq!(run_for(wanted.clone(), &[with(1, stored)], Mode::Merge, at(0, 0)).1, expected, "{stored:?}");
    }
}

#[test]
fn an_incompatible_source_is_only_used_for_the_holes_that_are_being_discarded() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    let (holes, discards) = (vec![Offset(2)..Offset(4), Offset(6)..Offset(8)], Vec::from([Offset(6)..Offset(8)]));
    let wanted = Wanted { holes, compaction: at(12, 12), discards, ..Wanted::default() };
    assert_eq!(run_for(wanted, &[with(0, Stored::Intact)], Mode::Merge, at(0, 0)).1, [6]);
}

#[test]
fn a_discard_does_not_copy_a_gap_that_may_have_had_the_marker_of_an_open_transaction() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    // How far this log is compacted and the source is purged, whether a transaction is open, and the result.
    for (cleaned, purged, is_open, is_copied) in
        [(0, 6, true, false), (0, 6, false, true), (6, 6, true, true), (0, 4, true, true)]
    {
        let holes = Vec::from([Offset(4)..Offset(6)]);
        let wanted = Wanted {
            discards: holes.clone(),
            holes,
            compaction: at(cleaned, 0),
            outside_transactions: (!is_open).then_some(Offset(4)),
            ..Wanted::default()
        };
        let (search, _) = run_for(wanted, &[with(2, Stored::Absent)], Mode::Merge, at(12, purged));
        assert_eq!(search.missing().is_empty(), is_copied, "{cleaned}, {purged}, {is_open}");
    }
}

#[test]
fn a_replica_with_unverified_batches_only_waits_for_a_discard_of_its_first_hole() {
    let wanted = Wanted { holes: vec![Offset(2)..Offset(4), Offset(6)..Offset(8)], ..Wanted::default() };
    let mut search = Search::new(wanted, Mode::Merge, vec![replica(1)]);
    search.take(Response::Lacks { until: Offset(4) }, &Exact);
    search.take(Response::Unverified { until: Offset(8) }, &Exact);
    assert!(search.awaits_other_discard(BrokerId(2), false) && !search.awaits_other_discard(BrokerId(2), true));
}

/// Otherwise two logs with holes could wait for each other forever, because a hole stops compaction.
#[test]
fn outside_transactions_a_log_only_has_to_be_compacted_to_the_end_of_its_hole() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    // The gap is in the second response.
    let compacted = [with(4, Stored::Absent)];
    for (cleaned, outside, is_filled) in [(10, Some(2), true), (9, Some(2), false), (10, None, false)] {
        let (holes, outside_transactions) = (Vec::from([Offset(2)..Offset(10)]), outside.map(Offset));
        let wanted = Wanted {
            holes,
            log_start: Offset::ZERO,
            compaction: at(cleaned, 0),
            outside_transactions,
            ..Wanted::default()
        };
        let (search, _) = run_for(wanted, &compacted, Mode::Merge, at(12, 12));
        assert_eq!(search.missing().is_empty(), is_filled, "cleaned to {cleaned}, {outside:?}");
    }
}

/// One source has a record whose tombstone the other has purged.
#[test]
fn the_sources_of_one_search_must_also_be_compatible_with_each_other() {
    let at = |cleaned, purged| Some(Compaction { cleaned: Offset(cleaned), purged: Offset(purged) });
    let restored = (with(4, Stored::BadCrc), at(0, 0));
    let purged = ([&with(1, Stored::BadCrc)[..4], &[Stored::Absent, Stored::Intact]].concat(), at(12, 12));
    for (sources, missing) in [([&restored, &purged], 8..10), ([&purged, &restored], 2..4)] {
        let holes = Vec::from([Offset(2)..Offset(10)]);
        let wanted = Wanted { holes, log_start: Offset::ZERO, compaction: at(12, 0), ..Wanted::default() };
        let mut search = Search::new(wanted, Mode::Merge, vec![replica(0), replica(1)]);
        while let Some((Source::Replica { id, .. }, offset)) = search.next_request() {
            let (log, compaction) = sources[id.0 as usize];
            search.take(Response::Batches { bytes: &respond(log, offset), compaction: *compaction }, &Exact);
        }
        assert_eq!(search.missing(), [Offset(missing.start)..Offset(missing.end)]);
    }
}

#[test]
fn a_replacement_ends_at_the_first_batch_that_its_source_cannot_provide() {
    let own = Some(Compaction { cleaned: Offset(12), purged: Offset(12) });
    for at in 1..5 {
        for fault in [Stored::BadCrc, Stored::OtherEpoch, Stored::Moved(64)] {
            assert_ne!(run(&[with(at, fault)], Mode::Replace, own, None).0.missing(), [], "{at} {fault:?}");
        }
    }
}

fn search_from(log_start: i64, source: Source) -> Search {
    let holes = std::iter::once(Offset(2)..Offset(6)).collect();
    Search::new(
        Wanted { holes, log_start: Offset(log_start), compaction: None, ..Wanted::default() },
        Mode::Merge,
        vec![source],
    )
}

#[test]
fn any_source_provides_the_batch_that_contains_the_log_start() {
    struct StartingAt(Offset);

    impl Epochs for StartingAt {
        fn recorded(&self, offset: Offset) -> Option<LeaderEpoch> {
            (offset >= self.0).then_some(EPOCH)
        }

        fn allows(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
            offset < self.0 || epoch == EPOCH
        }
    }

    for source in [Source::RemoteStore, replica(0), Source::Replica { id: BrokerId(0), is_in_sync: false }] {
        for stored in [Stored::Intact, Stored::OtherEpoch] {
            let (mut search, bytes) = (search_from(3, source), respond(&with(1, stored), Offset(3)));
            search.take(Response::Batches { bytes: &bytes, compaction: None }, &StartingAt(Offset(3)));
            assert_eq!(search.missing().is_empty(), stored == Stored::Intact, "{source:?} {stored:?}");
        }
    }
}

#[test]
fn only_a_verified_log_start_shows_that_a_hole_was_trimmed() {
    for (response, expected) in [
        (Response::Trimmed { log_start: Offset(4) }, Some((BrokerId(0), Offset(4)))),
        (Response::Lacks { until: Offset(4) }, None),
    ] {
        let mut search = search_from(0, replica(0));
        search.take(response, &Exact);
        assert_eq!((search.trimmed(), search.next_request()), (expected, Some((replica(0), Offset(4)))));
    }
}

#[test]
fn a_hole_is_not_trimmed_while_this_cluster_may_have_it() {
    let wanted = Wanted {
        holes: Vec::from([Offset(2)..Offset(4)]),
        log_start: Offset(0),
        compaction: None,
        ..Wanted::default()
    };
    for (source, response, is_trimmed) in [
        (replica(1), Response::Unavailable, false),
        (Source::RemoteStore, Response::Unavailable, false),
        (Source::Mirror, Response::Unavailable, true),
        (replica(1), Response::Lacks { until: Offset(9) }, true),
    ] {
        let mut search = Search::new(wanted.clone(), Mode::Merge, vec![replica(0), source]);
        search.take(Response::Trimmed { log_start: Offset(8) }, &Exact);
        search.take(response, &Exact);
        assert_eq!(search.trimmed(), is_trimmed.then_some((BrokerId(0), Offset(4))), "{source:?}");
    }
}

#[test]
fn an_epoch_that_may_have_ended_in_the_hole_needs_an_in_sync_source() {
    /// Rebuilt from the batches around the hole.
    struct Rebuilt;

    impl Epochs for Rebuilt {
        fn recorded(&self, offset: Offset) -> Option<LeaderEpoch> {
            Some(if offset < Offset(4) { EPOCH } else { LeaderEpoch(5) })
        }

        fn allows(&self, _: Offset, _: LeaderEpoch) -> bool {
            true
        }
    }

    for is_in_sync in [false, true] {
        let holes = std::iter::once(Offset(2)..Offset(4)).collect();
        let wanted = Wanted { holes, log_start: Offset::ZERO, compaction: None, ..Wanted::default() };
        let mut search = Search::new(wanted, Mode::Merge, vec![Source::Replica { id: BrokerId(0), is_in_sync }]);
        search.take(Response::Batches { bytes: &batch(2, EPOCH), compaction: None }, &Rebuilt);
        assert_eq!([search.missing().is_empty(), search.unavailable().is_empty()], [is_in_sync; 2]);
    }
}

#[test]
fn records_are_not_lost_while_a_batch_that_extends_beyond_the_hole_has_them() {
    let holes = std::iter::once(Offset(2)..Offset(5)).collect();
    let wanted = Wanted { holes, log_start: Offset::ZERO, compaction: None, ..Wanted::default() };
    let mut search = Search::new(wanted, Mode::Merge, vec![replica(0)]);
    while let Some((_, offset)) = search.next_request() {
        search.take(Response::Batches { bytes: &respond(&with(0, Stored::Intact), offset), compaction: None }, &Exact);
    }
    assert_eq!(search.missing(), [Offset(4)..Offset(5)]);
    assert_eq!(search.unavailable(), [replica(0)]);
}
