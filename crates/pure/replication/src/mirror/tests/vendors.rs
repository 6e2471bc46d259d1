//! Sources that return the same records in other batches than Apache Kafka would.

use protocol::{
    records::{BatchHeader, builder::empty_batch},
    types::LeaderEpoch,
};

use super::*;

type Content = (Offset, Timestamp, Option<Vec<u8>>);

fn contents(batches: &[Vec<u8>]) -> Vec<Content> {
    let records = |batch: &Vec<u8>| {
        let batch = view(batch);
        let records = batch.records(batch.body()).map(Result::unwrap);
        records.map(|record| (record.offset, record.timestamp, record.value.map(<[u8]>::to_vec))).collect::<Vec<_>>()
    };
    batches.iter().flat_map(records).collect()
}

/// The same records in batches of `size`.
fn encoded_anew(log: &Log, size: usize) -> Log {
    let batch = |records: &[Content]| {
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(records[0].0);
        records.iter().for_each(|(_, timestamp, value)| batch.append(*timestamp, None, value.as_deref(), &[]));
        batch.build()
    };
    Log { batches: contents(&log.batches).chunks(size).map(batch).collect(), ..log.clone() }
}

proptest! {
    #[test]
    fn batch_boundaries_do_not_matter(
        (common, stranded, new) in (counts(30), counts(10), counts(10)),
        mode in prop_oneof![Just(Mode::Align), Just(Mode::Copy)],
        (our_size, their_size) in (1..9_usize, 1..9_usize),
    ) {
        let common = Log::of(&common);
        let ours = encoded_anew(&common.clone().and(&stranded, 1), our_size);
        let mut world = World::new(mode, ours, encoded_anew(&common.clone().and(&new, 2), their_size));
        if !stranded.is_empty() {
            // The last boundary of our batches before the first differing record.
            let cut = common.end.0 - common.end.0 % our_size as i64;
            world.fails(diverged(cut));
            world.ours.truncate(Offset(cut));
        }
        prop_assert_eq!(world.run(), None);
        prop_assert_eq!(contents(&world.ours.batches), contents(&world.source.batches));
    }

    #[test]
    fn a_repair_gets_exactly_the_records_of_its_hole(size in 1..9_usize, start in 0..10_i64, count in 1..10_i64) {
        let (source, hole) = (encoded_anew(&Log::of(&[3; 7]), size), Offset(start)..Offset(start + count));
        let response: Vec<u8> = source.from(hole.start).flatten().copied().collect();
        let bytes = for_repair(&response, hole.start, &hole, |_| LeaderEpoch(5)).unwrap();
        let batches = Batches::verify(&bytes, hole.start, hole.end).unwrap().unwrap();
        prop_assert!(batches.offsets == hole && batches.iter().all(|it| it.partition_leader_epoch == LeaderEpoch(5)));
        let batches = Vec::from_iter(batches.iter().map(|batch| batch.bytes().to_vec()));
        prop_assert_eq!(&contents(&batches)[..], &contents(&source.batches)[start as usize..][..count as usize]);
    }
}

#[test]
fn a_cleared_transactional_flag_and_a_removed_marker_are_no_divergence() {
    let ours = with_transaction(keyed(&[(1, false); 3], |_| true), 1, 3, ControlRecordType::Commit);
    let mut source = keyed(&[(1, false), (3, false), (4, false), (5, false)], |_| true);
    source.batches[2] = empty_batch(&BatchHeader::read(&source.batches[2]).unwrap());
    let mut world = World::new(Mode::Copy, ours, source).compacted();
    assert_eq!((world.run(), world.ours.end), (None, Offset(4)));
}

#[test]
fn equal_records_of_another_transactional_producer_are_a_divergence() {
    let log = || with_transaction(keyed(&[(1, false); 3], |_| true), 1, 3, ControlRecordType::Commit);
    let mut source = log();
    for batch in &mut source.batches[1..] {
        let header = BatchHeader { producer_id: ProducerId(8), ..BatchHeader::read(batch).unwrap() }.to_bytes();
        batch[..header.len()].copy_from_slice(&header);
        protocol::records::batch::patch_crc(batch);
    }
    World::new(Mode::Copy, log(), source).fails(diverged(1));
}
