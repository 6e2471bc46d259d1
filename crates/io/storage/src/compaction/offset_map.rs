//! The newest offset of each key, in limited memory.
//!
//! The map stores only a 128-bit hash of each key, so an entry takes 24 bytes whatever the size of the key. If two keys
//! had the same hash, the last value of one would be lost. That does not happen by accident, but it could be done on
//! purpose: producers choose the keys, and it is possible to compute collisions of MD5, which Kafka uses. So we use a
//! hash with a secret (SipHash-2-4 with 128 bits), which is new for each cleaning.
//!
//! The table is an array with linear probing. It is as large as the records need, within the operator's limit
//! (`log.cleaner.dedupe.buffer.size`). When it is full, the cleaning ends there, and another one continues.
//!
//! Source: Kafka `SkimpyOffsetMap`.

use std::hint::black_box;

use protocol::types::Offset;

/// The size of an entry in bytes.
pub const ENTRY_SIZE: usize = size_of::<Entry>();

/// Stands for a key in the map that has [hashed](OffsetMap::hash_all) it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHash([u64; 2]);

#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: KeyHash,
    /// Negative if the entry is empty.
    offset: i64,
}

const EMPTY: Entry = Entry { hash: KeyHash([0; 2]), offset: -1 };

/// The newest offset of each key.
#[derive(Debug)]
pub struct OffsetMap {
    key: [u64; 2],
    slots: Vec<Entry>,
    /// The most keys that it can hold.
    keys_max: usize,
    keys: usize,
}

impl OffsetMap {
    /// An empty map.
    ///
    /// # Arguments
    /// - `bytes_max`: the most memory it may use; it always has space for at least one key.
    /// - `load_factor`: the share of that memory that may be filled.
    /// - `keys`: the most keys to expect; the map is not made larger than they need.
    /// - `secret`: the secret for the hash.
    #[must_use]
    pub fn new(bytes_max: usize, load_factor: f64, keys: u64, secret: [u64; 2]) -> Self {
        let load_factor = load_factor.clamp(0.01, 0.99);
        let wanted = (keys as f64 / load_factor).ceil().min(usize::MAX as f64) as usize;
        let slots = wanted.saturating_add(1).min(bytes_max / ENTRY_SIZE).max(2);
        let keys_max = ((slots as f64 * load_factor) as usize).clamp(1, slots - 1);
        Self { key: secret, slots: vec![EMPTY; slots], keys_max, keys: 0 }
    }

    /// Hashes the keys of some records, and loads their slots into the CPU's cache. The map is far larger than that
    /// cache, and loads that do not depend on each other overlap, while one lookup after another would wait for each.
    pub fn hash_all<'a>(&self, keys: impl IntoIterator<Item = Option<&'a [u8]>>) -> Vec<Option<KeyHash>> {
        let hashes: Vec<_> = keys.into_iter().map(|key| key.map(|key| self.hash(key))).collect();
        black_box(hashes.iter().flatten().fold(0, |all, hash| all ^ self.slots[self.home(*hash)].offset));
        hashes
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(siphash(self.key, key))
    }

    /// Sets the offset of a key, unless it has a higher one. Returns `false` if there is no space for another key.
    #[must_use]
    pub fn put(&mut self, hash: KeyHash, offset: Offset) -> bool {
        let at = self.find(hash);
        let slot = &mut self.slots[at];
        if slot.offset >= 0 {
            slot.offset = slot.offset.max(offset.0);
            return true;
        }
        if self.keys == self.keys_max {
            return false;
        }
        *slot = Entry { hash, offset: offset.0 };
        self.keys += 1;
        true
    }

    /// The newest offset of a key.
    #[must_use]
    pub fn get(&self, hash: KeyHash) -> Option<Offset> {
        let offset = self.slots[self.find(hash)].offset;
        (offset >= 0).then_some(Offset(offset))
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys
    }

    /// Whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys == 0
    }

    /// The share of `bytes_max` that is used, from 0 to 1.
    #[must_use]
    pub fn utilization(&self, bytes_max: usize) -> f64 {
        self.keys as f64 / (bytes_max / ENTRY_SIZE).max(1) as f64
    }

    /// Where the search for a key begins.
    fn home(&self, hash: KeyHash) -> usize {
        ((u128::from(hash.0[0]) * self.slots.len() as u128) >> 64) as usize
    }

    /// The slot of a key, or the slot that it would get.
    fn find(&self, hash: KeyHash) -> usize {
        let mut at = self.home(hash);
        while self.slots[at].offset >= 0 && self.slots[at].hash != hash {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }
}

/// SipHash-2-4 with a 128-bit output.
///
/// Source: Aumasson and Bernstein, "SipHash: a fast short-input PRF", and their reference code for the long output.
fn siphash(key: [u64; 2], data: &[u8]) -> [u64; 2] {
    let mut v = [
        key[0] ^ 0x736f_6d65_7073_6575,
        key[1] ^ 0x646f_7261_6e64_6f6d ^ 0xee,
        key[0] ^ 0x6c79_6765_6e65_7261,
        key[1] ^ 0x7465_6462_7974_6573,
    ];
    let (words, rest) = data.as_chunks::<8>();
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    last[7] = data.len() as u8;
    for word in words.iter().chain([&last]) {
        let word = u64::from_le_bytes(*word);
        v[3] ^= word;
        rounds(&mut v, 2);
        v[0] ^= word;
    }
    v[2] ^= 0xee;
    rounds(&mut v, 4);
    let first = v[0] ^ v[1] ^ v[2] ^ v[3];
    v[1] ^= 0xdd;
    rounds(&mut v, 4);
    [first, v[0] ^ v[1] ^ v[2] ^ v[3]]
}

fn rounds(v: &mut [u64; 4], count: usize) {
    for _ in 0..count {
        v[0] = v[0].wrapping_add(v[1]);
        v[1] = v[1].rotate_left(13) ^ v[0];
        v[0] = v[0].rotate_left(32);
        v[2] = v[2].wrapping_add(v[3]);
        v[3] = v[3].rotate_left(16) ^ v[2];
        v[0] = v[0].wrapping_add(v[3]);
        v[3] = v[3].rotate_left(21) ^ v[0];
        v[2] = v[2].wrapping_add(v[1]);
        v[1] = v[1].rotate_left(17) ^ v[2];
        v[2] = v[2].rotate_left(32);
    }
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_hash_is_siphash() {
        let key = [0x0706_0504_0302_0100, 0x0f0e_0d0c_0b0a_0908];
        let data: Vec<u8> = (0..16).collect();
        let hash = |len: usize| siphash(key, &data[..len]).map(u64::to_le_bytes).concat();
        let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        // The first vectors of the reference code.
        assert_eq!(hex(hash(0)), "a3817f04ba25a8e66df67214c7550293");
        assert_eq!(hex(hash(1)), "da87c1d86b99af44347659119b22fc45");
    }

    #[test]
    fn a_full_map_takes_what_it_knows_and_nothing_else() {
        let mut map = OffsetMap::new(10 * ENTRY_SIZE, 0.5, 1000, [1, 2]);
        for key in 0..5u8 {
            assert!(map.put(map.hash(&[key]), Offset(i64::from(key))));
        }
        assert!(!map.put(map.hash(b"another"), Offset(9)));
        assert!(map.put(map.hash(&[0]), Offset(7)) && map.put(map.hash(&[1]), Offset(0)));
        assert_eq!(
            [map.get(map.hash(&[0])), map.get(map.hash(&[1])), map.get(map.hash(b"another"))],
            [Some(Offset(7)), Some(Offset(1)), None]
        );
        let mut least = OffsetMap::new(0, 0.0, 0, [1, 2]);
        assert!(least.put(least.hash(b"a"), Offset(1)) && !least.put(least.hash(b"b"), Offset(2)));
    }

    proptest! {
        #[test]
        fn every_key_has_its_newest_offset(
            puts in prop::collection::vec((prop::collection::vec(any::<u8>(), 0..3), 0..100i64), 0..200),
            secret: [u64; 2],
        ) {
            let mut map = OffsetMap::new(usize::MAX, 0.9, puts.len() as u64, secret);
            let mut model = std::collections::BTreeMap::new();
            for (key, offset) in &puts {
                prop_assert!(map.put(map.hash(key), Offset(*offset)));
                let newest = model.entry(key.clone()).or_insert(*offset);
                *newest = (*newest).max(*offset);
            }
            prop_assert_eq!(map.len(), model.len());
            for (key, offset) in model {
                prop_assert_eq!(map.get(map.hash(&key)), Some(Offset(offset)));
            }
        }
    }
}
