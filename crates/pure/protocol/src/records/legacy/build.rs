//! Builds batches of the formats v0 and v1 for tests, from the description of the formats. Tests of other crates
//! include this file by its path.

use super::{Compression, CompressionType, Crc32};

/// The append time of the records in [`log`] that have LogAppendTime.
pub(crate) const APPENDED: i64 = 5000;

const LOG_APPEND_TIME: u8 = 1 << 3;

/// One record, or the wrapper around several.
pub(crate) fn message(
    magic: u8,
    offset: i64,
    attributes: u8,
    timestamp: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Vec<u8> {
    let mut covered = vec![magic, attributes];
    if magic == 1 {
        covered.extend(timestamp.to_be_bytes());
    }
    for field in [key, value] {
        covered.extend(field.map_or(-1, |field| field.len() as i32).to_be_bytes());
        covered.extend(field.unwrap_or_default());
    }
    let mut crc = Crc32::default();
    crc.update(&covered);
    let length = covered.len() as i32 + 4;
    [&offset.to_be_bytes()[..], &length.to_be_bytes(), &crc.value().to_be_bytes(), &covered].concat()
}

/// The key of the record at an offset of [`log`].
pub(crate) fn key(offset: i64) -> String {
    ["a", "b", "c", "d", "e"][offset as usize % 5].to_owned()
}

/// Its value; one is a tombstone.
pub(crate) fn value(offset: i64) -> Option<String> {
    (offset != 9).then(|| format!("value {offset}"))
}

/// Its timestamp.
pub(crate) fn timestamp(offset: i64) -> i64 {
    match offset {
        ..8 => -1,
        8..17 => 1000 + offset,
        _ => APPENDED,
    }
}

/// Some records of [`log`] as one batch.
fn batch(magic: u8, codec: CompressionType, attributes: u8, offsets: std::ops::RangeInclusive<i64>) -> Vec<u8> {
    let record = |outside: i64, offset: i64, attributes: u8| {
        let (key, value) = (key(offset), value(offset));
        let value = value.as_ref().map(String::as_bytes);
        message(magic, outside, attributes, timestamp(offset), Some(key.as_bytes()), value)
    };
    let (first, last) = offsets.clone().into_inner();
    if codec == CompressionType::None {
        assert_eq!(first, last, "without compression each record is a batch");
        return record(first, first, attributes);
    }
    // Since v1, they are numbered from 0.
    let inside = offsets.flat_map(|offset| record(if magic == 0 { offset } else { offset - first }, offset, 0));
    let mut compressed = Vec::new();
    Compression::of(codec).compress(&inside.collect::<Vec<_>>(), &mut compressed);
    if magic == 0 && codec == CompressionType::Lz4 {
        // Old clients wrote a wrong checksum in the frame's header.
        compressed[6] ^= 0xff;
    }
    message(magic, last, attributes | codec as u8, timestamp(last), None, Some(&compressed))
}

/// The batches of a log with twenty records, in both formats and with all their codecs.
pub(crate) fn log() -> Vec<Vec<u8>> {
    use CompressionType::{Gzip, Lz4, None, Snappy};
    vec![
        batch(0, None, 0, 0..=0),
        batch(0, Gzip, 0, 1..=3),
        batch(0, Snappy, 0, 4..=5),
        batch(0, Lz4, 0, 6..=7),
        batch(1, None, 0, 8..=8),
        batch(1, None, 0, 9..=9),
        batch(1, Gzip, 0, 10..=12),
        batch(1, Snappy, 0, 13..=14),
        batch(1, Lz4, 0, 15..=16),
        batch(1, None, LOG_APPEND_TIME, 17..=17),
        batch(1, Gzip, LOG_APPEND_TIME, 18..=19),
    ]
}
