//! Chooses the partition of a record in the same way as the Java client, so that both put the same key in the same
//! partition.
//!
//! For a record with a key, the murmur2 hash of the key decides. Records without a key go to the same partition until a
//! batch is full, and then to another one, so that batches fill up (KIP-480).
//!
//! Source: Kafka `BuiltInPartitioner`, `Utils.murmur2`.

use protocol::hash::murmur2;

/// The partition for a key, out of `count`.
///
/// # Panics
/// If `count` is not positive.
#[must_use]
pub fn partition_of(key: &[u8], count: i32) -> i32 {
    assert!(count > 0, "a topic has partitions");
    (murmur2(key) & 0x7fff_ffff) as i32 % count
}

/// A partition out of `count`, chosen by `draw`, which should differ from call to call.
///
/// # Panics
/// If `count` is not positive.
#[must_use]
pub fn any_partition(draw: i64, count: i32) -> i32 {
    assert!(count > 0, "a topic has partitions");
    draw.rem_euclid(i64::from(count)) as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_the_time_a_record_without_a_key_goes_to_a_partition_that_exists() {
        for now in [0, 1_781_619_200_000, 1_797_488_963_411, i64::MAX, -1] {
            assert!((0..3).contains(&any_partition(now, 3)), "{now}");
        }
    }
}
