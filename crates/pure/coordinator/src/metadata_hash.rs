//! The hash of the topics that a group reads. If it changes, the group needs a new assignment.
//!
//! It is stored in the group's metadata record. So it has to be the one that Apache Kafka computes: otherwise every
//! group would rebalance once when its coordinator moves from one to the other.
//!
//! Source: Kafka `Utils.computeTopicHash`, `Utils.computeGroupHash`, with `XXH3_64` of hash4j.

use protocol::types::Uuid;
use twox_hash::XxHash3_64;

/// Changes if the rules of the hash change.
const VERSION: u8 = 0;

/// The hash of a topic. For each partition, `racks` has the known racks of its replicas.
#[must_use]
pub fn topic_hash<'a>(id: Uuid, name: &str, racks: &[Vec<&'a str>]) -> i64 {
    let mut input = vec![VERSION];
    for half in id.0.as_chunks::<8>().0 {
        input.extend(u64::from_be_bytes(*half).to_le_bytes());
    }
    put_string(&mut input, name);
    put_int(&mut input, racks.len());
    for (partition, racks) in racks.iter().enumerate() {
        put_int(&mut input, partition);
        let mut racks: Vec<&'a str> = racks.clone();
        // As Java compares strings.
        racks.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
        for rack in racks {
            put_int(&mut input, rack.encode_utf16().count());
            put_string(&mut input, rack);
        }
    }
    XxHash3_64::oneshot(&input).cast_signed()
}

/// The hash of a group, from the hashes of the topics that exist, in the order of their names.
#[must_use]
pub fn group_hash(topics: impl IntoIterator<Item = i64>) -> i64 {
    let input: Vec<u8> = topics.into_iter().flat_map(i64::to_le_bytes).collect();
    if input.is_empty() { 0 } else { XxHash3_64::oneshot(&input).cast_signed() }
}

fn put_int(input: &mut Vec<u8>, value: usize) {
    input.extend(i32::try_from(value).expect("Kafka counts with i32").to_le_bytes());
}

fn put_string(input: &mut Vec<u8>, text: &str) {
    let before = input.len();
    input.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_int(input, (input.len() - before) / 2);
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2]);

    #[test]
    fn hashes_are_those_of_apache_kafka() {
        // The expected numbers are those of the classes of Apache Kafka 4.3.1.
        let topic = topic_hash(ID, "foo", &[vec![], vec![]]);
        assert_eq!(topic, -5_159_372_484_819_424_185);
        assert_eq!(group_hash([topic]), 7_735_322_124_282_634_187);
        assert_eq!(group_hash([]), 0);
    }

    #[test]
    fn a_hash_depends_on_everything_but_the_order_of_replicas() {
        let hash = topic_hash(ID, "foo", &[vec!["a", "b"], vec!["c"]]);
        assert_eq!(topic_hash(ID, "foo", &[vec!["b", "a"], vec!["c"]]), hash);
        for racks in [&[vec!["a", "b"], vec![]][..], &[vec!["a"], vec!["b", "c"]], &[vec!["ab"], vec!["c"]], &[]] {
            assert_ne!(topic_hash(ID, "foo", racks), hash);
        }
        assert_ne!(topic_hash(ID, "bar", &[vec!["a", "b"], vec!["c"]]), hash);
    }
}
