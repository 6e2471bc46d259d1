use proptest::prelude::*;

use super::{build::*, *};

const LIMIT: usize = 1 << 20;

type Read = (i64, i64, String, Option<String>);

/// Offset, timestamp, key and value of all records in a batch.
fn read(batch: &StoredBatch<'_>) -> Result<Vec<Read>, LegacyError> {
    let bytes = batch.to_current(LIMIT)?;
    let batch = RecordBatch::new(&bytes).expect("it is one of v2");
    assert!(batch.crc_is_valid());
    let body = batch.decompress(LIMIT).expect("it was compressed here");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let read = batch.records(&body).map(|record| {
        let record = record.expect("a record");
        (record.offset.0, record.timestamp.0, text(record.key.unwrap_or_default()), record.value.map(text))
    });
    Ok(read.collect())
}

fn only(bytes: &[u8]) -> StoredBatch<'_> {
    next_stored(bytes).unwrap().unwrap().0
}

#[test]
fn both_formats_are_read_with_every_codec() {
    let bytes = log().concat();
    let (mut rest, mut found, mut next) = (&bytes[..], Vec::new(), 0);
    while let Some((batch, behind)) = next_stored(rest).unwrap() {
        assert!(batch.crc_is_valid());
        found.extend(read(&batch).unwrap());
        next = batch.header().next_offset().0;
        assert_eq!(next, found.len() as i64, "a batch ends with its last record");
        rest = behind;
    }
    let expected = (0..next).map(|offset| (offset, timestamp(offset), key(offset), value(offset)));
    assert_eq!((next, found), (20, expected.collect()));
}

#[test]
fn a_header_says_as_much_as_one_of_v2() {
    let batches = log();
    let told = |at: usize| {
        let header = *only(&batches[at]).header();
        let kind = (header.attributes.compression(), header.attributes.timestamp_type());
        (header.last_offset().0, header.max_timestamp.0, header.record_count, kind, header.size() == batches[at].len())
    };
    use CompressionType::{Gzip, None};
    use TimestampType::{CreateTime, LogAppendTime};
    assert_eq!(told(0), (0, -1, 1, (Some(None), CreateTime), true));
    assert_eq!(told(6), (12, 1012, -1, (Some(Gzip), CreateTime), true));
    assert_eq!(told(9), (17, APPENDED, 1, (Some(None), LogAppendTime), true));
}

#[test]
fn what_cannot_be_read_is_refused() {
    let refused = |bytes: Vec<u8>| read(&only(&bytes)).unwrap_err();
    let record = |offset| message(1, offset, 0, 7, None, Some(b"v"));
    let gzip = |inside: &[u8]| {
        let mut compressed = Vec::new();
        Compression::of(CompressionType::Gzip).compress(inside, &mut compressed);
        compressed
    };
    let around = |offset, inside: &[u8]| message(1, offset, 1, 7, None, Some(&gzip(inside)));
    assert_eq!(read(&only(&around(9, &[record(0), record(1)].concat()))).unwrap().len(), 2);
    assert_eq!(refused(around(9, &[record(1), record(0)].concat())), LegacyError::Malformed, "offsets fall");
    assert_eq!(refused(around(9, &record(10))), LegacyError::Malformed, "it begins below 0");
    assert_eq!(refused(around(9, &[])), LegacyError::Malformed, "nothing is inside");
    assert_eq!(refused(around(9, &around(0, &record(0)))), LegacyError::Malformed, "compressed twice");
    assert_eq!(refused(message(1, 9, 1, 7, None, None)), LegacyError::Malformed, "null");
    assert_eq!(refused(message(1, 9, 4, 7, None, Some(b"x"))), LegacyError::Malformed, "zstd is newer");
    assert!(matches!(refused(message(1, 9, 1, 7, None, Some(b"x"))), LegacyError::Decompress(_)));
    let bomb = around(9, &message(1, 0, 0, 7, None, Some(&vec![0; 2 * LIMIT])));
    assert_eq!(refused(bomb), LegacyError::Decompress(DecompressError::TooLarge { limit: LIMIT }));
}

proptest! {
    #[test]
    fn no_bytes_make_it_panic(
        at in 0..11usize, byte: prop::sample::Index, value: u8, cut: Option<prop::sample::Index>
    ) {
        let mut bytes = log().swap_remove(at);
        let byte = byte.index(bytes.len());
        let was = std::mem::replace(&mut bytes[byte], value);
        if let Some(cut) = cut {
            bytes.truncate(cut.index(bytes.len()));
        }
        if let Ok(Some((batch, rest))) = next_stored(&bytes) {
            let is_whole = rest.is_empty() && cut.is_none();
            // Offset and length are not covered by the checksum.
            prop_assert!(!is_whole || batch.crc_is_valid() == (byte < LENGTH_END || was == value));
            let _ = batch.to_current(LIMIT);
        }
    }
}
