//! A map from each key of a partition to the bytes of its last record.
//!
//! A [`Change`] says which key a record has. A query names keys as `kafka_key` shows them.

use std::{
    collections::BTreeSet,
    hash::BuildHasher as _,
    sync::{Arc, LazyLock},
};

use hashbrown::HashTable;
use protocol::records::Header;

use super::superseded::bare_record;
use crate::rows::{
    Headers,
    change::Change,
    decode::{Record, parse_hex},
    keys::normalized,
};

/// Beside its bytes, an entry has a count of references, the allocator's header and rounding, and its place in the
/// sorted list of a query.
const ENTRY_OVERHEAD: usize = 16 + 16 + 32;

/// Passes end here: a share of keys this small that does not fit has no chance.
const HALVINGS_MAX: u32 = 16;

pub(super) fn hash(bytes: &[u8]) -> u64 {
    // Producers choose the keys, so they must not know the hashes.
    static STATE: LazyLock<foldhash::quality::RandomState> = LazyLock::new(Default::default);
    STATE.hash_one(bytes)
}

/// A record in one allocation: its offset and timestamp, and then its identity, key, value and the headers' names and
/// values, each behind its length. A length of `u32::MAX` is null, and an identity that equals the key is null.
#[derive(Clone, Debug)]
pub(super) struct Entry(Arc<[u8]>);

#[derive(Clone)]
struct Parts<'a>(&'a [u8]);

impl<'a> Iterator for Parts<'a> {
    type Item = Option<&'a [u8]>;

    fn next(&mut self) -> Option<Self::Item> {
        let (len, rest) = self.0.split_first_chunk()?;
        let len = Some(u32::from_le_bytes(*len)).filter(|len| *len != u32::MAX);
        let (part, rest) = rest.split_at(len.unwrap_or(0) as usize);
        self.0 = rest;
        Some(len.map(|_| part))
    }
}

impl Entry {
    fn new<'a>(record: &Record<'a, impl Headers<'a>>, identity: &[u8], room: &mut Vec<u8>) -> Self {
        room.clear();
        room.extend([record.offset, record.timestamp].map(i64::to_le_bytes).as_flattened());
        let headers = record.headers.clone().flat_map(|header| [Some(header.key), header.value]);
        let mut push = |part: Option<&[u8]>| {
            room.extend(part.map_or(u32::MAX, |part| part.len() as u32).to_le_bytes());
            room.extend_from_slice(part.unwrap_or_default());
        };
        push(Some(identity).filter(|identity| record.key != Some(*identity)));
        for part in [record.key, record.value].into_iter().chain(headers) {
            push(part);
        }
        Self(room[..].into())
    }

    fn number(&self, at: usize) -> i64 {
        self.0[at..].first_chunk().copied().map_or(0, i64::from_le_bytes)
    }

    pub(super) fn offset(&self) -> i64 {
        self.number(0)
    }

    /// The key of its [`Change`].
    pub(super) fn key(&self) -> &[u8] {
        Parts(&self.0[16..]).flatten().next().unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        self.0.len() + ENTRY_OVERHEAD
    }

    pub(super) fn record(&self, partition: i32) -> Record<'_, impl Headers<'_>> {
        let mut parts = Parts(&self.0[16..]);
        let (key, value) = (parts.nth(1).flatten(), parts.next().flatten());
        let headers = std::iter::from_fn(move || Some(Header { key: parts.next()??, value: parts.next()? }));
        Record { partition, offset: self.offset(), timestamp: self.number(8), key, value, headers }
    }
}

/// The keys that a query asks for.
#[derive(Debug)]
pub(crate) struct Keys {
    texts: BTreeSet<String>,
    /// The keys of changes that may be shown as one of the texts.
    bytes: BTreeSet<Vec<u8>>,
}

impl Keys {
    pub(super) fn new(texts: BTreeSet<String>) -> Self {
        let bytes = texts
            .iter()
            .flat_map(|text| {
                [Some(text.clone().into_bytes()), parse_hex(text), normalized(text.as_bytes()).map(String::into_bytes)]
            })
            .flatten()
            .collect();
        Self { texts, bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.texts.len()
    }
}

/// The keys whose hashes have `value` in `bits` of their bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Hashes {
    bits: u32,
    value: u64,
}

impl Hashes {
    pub(super) const ALL: Self = Self { bits: 0, value: 0 };

    /// The table uses the lowest and the highest bits.
    pub(super) fn contains(self, hash: u64) -> bool {
        (hash >> 32) & ((1 << self.bits) - 1) == self.value
    }

    /// Its two halves, unless it is too small.
    pub(super) fn split(self) -> Option<(Self, Self)> {
        let Self { bits, value } = self;
        let half = |value| Self { bits: bits + 1, value };
        (bits < HALVINGS_MAX).then(|| (half(value), half(value | 1 << bits)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Map {
    entries: HashTable<Entry>,
    /// For keys with a schema: the hash of the decoded text, and that of the bytes. Some may be outdated.
    decoded: HashTable<(u64, u64)>,
    /// Whether a key names a schema that was unknown. It may be known by now, so a lookup could miss it.
    has_undecoded: bool,
    /// Whether a table has older rows. Then a key without a row keeps an entry without a value, to hide its old row.
    follows_table: bool,
    /// Whether deletes keep such an entry anyway, because later queries compare them with the rows of other partitions.
    pub(super) keeps_deletes: bool,
    /// While it is set, a key that the query does not need also gets such an entry, so that a repeat can be found.
    pub(super) keeps_all_keys: bool,
    pub(super) is_truncated: bool,
    hashes: Hashes,
    start: i64,
    bytes: usize,
    room: Vec<u8>,
}

impl Map {
    pub(super) fn of(hashes: Hashes, follows_table: bool) -> Self {
        Self { hashes, follows_table, ..Self::default() }
    }

    /// A table that grows is there twice for a moment.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + (self.entries.allocation_size() + self.decoded.allocation_size()) / 2 * 3
    }

    /// Takes the next record. `decoded` is there if the key of the change has a schema, and has the text if that
    /// decodes it. Returns the key if the record is a wanted delete that leaves no entry.
    pub(super) fn put<'a, 'k>(
        &mut self,
        record: &Record<'a, impl Headers<'a>>,
        change: Change<'k>,
        decoded: Option<Option<&str>>,
        wanted: Option<&Keys>,
    ) -> Option<&'k [u8]> {
        let key = match change {
            Change::Upsert(key) | Change::Delete(key) => key,
            Change::Truncate => {
                self.is_truncated = true;
                self.retain(|_| false);
                return None;
            }
            Change::Skip => return None,
        };
        let own = hash(key);
        let is_wanted = wanted.is_none_or(|wanted| match decoded {
            Some(Some(text)) => wanted.texts.contains(text) || wanted.bytes.contains(key),
            _ => wanted.bytes.contains(key),
        });
        if !self.hashes.contains(own) {
            return None;
        }
        if let Ok(old) = self.entries.find_entry(own, |entry| entry.key() == key) {
            self.bytes -= old.remove().0.bytes();
        }
        let value = record.value.filter(|_| is_wanted && matches!(change, Change::Upsert(_)));
        if value.is_none() && !(self.follows_table || self.keeps_deletes || self.keeps_all_keys) {
            return is_wanted.then_some(key);
        }
        let entry = if is_wanted || self.follows_table {
            Entry::new(&Record { value, ..record.clone() }, key, &mut self.room)
        } else {
            let (offset, timestamp) = (record.offset, record.timestamp);
            Entry::new(&Record { offset, timestamp, ..bare_record(None, None) }, key, &mut self.room)
        };
        self.bytes += entry.bytes();
        self.entries.insert_unique(own, entry, |entry| hash(entry.key()));
        match decoded {
            Some(Some(text)) => {
                let pair = (hash(text.as_bytes()), own);
                self.decoded.entry(pair.0, |other| *other == pair, |pair| pair.0).or_insert(pair);
            }
            Some(None) => self.has_undecoded = true,
            None => {}
        }
        None
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.entries.find(hash(key), |entry| entry.key() == key)
    }

    fn retain(&mut self, is_kept: impl Fn(&Entry) -> bool) {
        self.entries.retain(|entry| is_kept(entry));
        self.entries.shrink_to_fit(|entry| hash(entry.key()));
        self.bytes = self.entries.iter().map(Entry::bytes).sum();
        self.decoded.retain(|(_, own)| self.entries.iter_hash(*own).any(|entry| hash(entry.key()) == *own));
        self.decoded.shrink_to_fit(|pair| pair.0);
    }

    /// Forgets the records that the log has deleted.
    pub(super) fn drop_below(&mut self, start: i64) {
        if start > self.start && !self.follows_table {
            self.start = start;
            self.retain(|entry| entry.offset() >= start);
        }
    }

    /// Gives up half of its keys, and returns them.
    pub(super) fn halve(&mut self) -> Option<Hashes> {
        let (own, other) = self.hashes.split()?;
        self.hashes = own;
        self.retain(|entry| own.contains(hash(entry.key())));
        Some(other)
    }

    /// All entries, or at least those with one of these keys; each once.
    pub(super) fn entries(&self, keys: Option<&Keys>) -> Vec<Entry> {
        let Some(keys) = keys.filter(|_| !self.has_undecoded && !self.follows_table) else {
            return self.entries.iter().cloned().collect();
        };
        let of_texts =
            keys.texts.iter().flat_map(|text| self.decoded.iter_hash(hash(text.as_bytes())).map(|pair| pair.1));
        let hashes = keys.bytes.iter().map(|key| hash(key)).chain(of_texts).collect::<BTreeSet<_>>();
        let found = |own: u64| self.entries.iter_hash(own).filter(move |entry| hash(entry.key()) == own);
        hashes.into_iter().flat_map(found).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn passes_together_have_the_last_value_of_each_key_once(
            records in prop::collection::vec((0..40_u8, prop::option::of(any::<u8>())), 0..200),
            entries_max in 3..50_usize,
        ) {
            let (mut open, mut found) = (vec![Hashes::ALL], Vec::new());
            while let Some(hashes) = open.pop() {
                let mut map = Map::of(hashes, false);
                for (offset, (key, value)) in (0..).zip(&records) {
                    let (key, value) = (Some(std::slice::from_ref(key)), value.as_ref().map(std::slice::from_ref));
                    let headers = [Header { key: b"h", value }].into_iter();
                    let change = value.map_or(Change::Delete(key.unwrap()), |_| Change::Upsert(key.unwrap()));
                    map.put(&Record { partition: 0, offset, timestamp: 7, key, value, headers }, change, None, None);
                    while map.entries.len() > entries_max {
                        open.push(map.halve().unwrap());
                    }
                }
                for entry in map.entries(None) {
                    let Record { key, value, headers, .. } = entry.record(0);
                    prop_assert_eq!(headers.collect::<Vec<_>>(), [Header { key: b"h", value }]);
                    found.extend(value.map(|value| (key.unwrap()[0], value[0])));
                }
            }
            found.sort_unstable();
            let last = records.into_iter().collect::<BTreeMap<_, _>>().into_iter();
            prop_assert_eq!(found, last.filter_map(|(key, value)| Some((key, value?))).collect::<Vec<_>>());
        }
    }
}
