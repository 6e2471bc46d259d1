//! Our own list of the partitions in a log directory: `milena.manifest`.
//!
//! A partition has no directory until its first record. So if a directory does not exist, either there are no records
//! yet, or the directory was deleted or lost. The two must never be confused, because an empty log could become the
//! leader, and acknowledged records would be lost permanently. The manifest shows which is the case.
//!
//! ```text
//! milena.manifest 1 <incarnation> <lineage> <registered> … <crc>
//! - generation:<id> 0 <crc>
//! + orders 0 <topic id> <crc>          the directory was created
//! = orders 0 <crc>                     it is on disk, with records: it must exist from now on
//! - list:0:orders 0 <crc>              it has no segment list, and its first segment has this offset
//! - list:?70:orders 0 <crc>            a question mark shows that this offset is unverified
//! - list:4711,5000:orders 0 <crc>      it has a segment list, with these `ListBounds` (and `stale`, if set)
//! - truncated:2:orders 0 <crc>         how often it was truncated
//! - epochs:0,0,90,7@90:orders 0 <crc>  its `EpochHistory` from offset 90 on
//! - foreign:changed:orders 0 <crc>     it is `Foreign`, until a line with `none` follows
//! - orders 0 <crc>                     it was deleted on purpose
//! ```
//!
//! Lines are appended while the node runs, and most are not synced: if a power cut removes one, we are only less
//! strict. So an invalid line and everything after it are ignored. A deletion is synced before its name is reused. If
//! the first line is invalid, the whole file is ignored. It is rewritten when about half of its lines are obsolete.
//!
//! The manifest also shows whether another program has used the directory in the meantime. Each start of a node has an
//! *incarnation* id, with which it registers in the metadata log. If the last registered id is the one in the manifest,
//! Milena was the last to run here, and our own files can be trusted. The same is true if it is the id that was
//! *registered* when the manifest was started: then that start ended before it could register. Its registration may
//! still have succeeded without reaching the metadata log here, so the next manifest lists its id too. As long as this
//! holds, the *lineage* stays the same; otherwise a new one begins. Our files in partition directories contain the
//! lineage, so they do not have to be written again at each start.
//!
//! This applies to the directory of the metadata log. Another directory may be offline for some starts and not know
//! about them. Its files can be trusted if it has the same lineage as the directory of the metadata log.
//!
//! Earlier releases continue the lineage, but do not maintain [segment lists](crate::segment_list). The *generation*
//! therefore identifies an unbroken series of starts that did. Its line looks like the removal of an impossible
//! partition, because those releases reject a manifest with other lines. They drop it when they write their own. The
//! lines about lists, truncations, epochs and foreign logs have the same form, so they never outlive a rollback to a
//! release that does not update them.

use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition, Uuid},
};

use crate::{
    checksummed::{verified_lines, with_checksum},
    epochs::EpochHistory,
};

/// The file's name in a log directory.
pub const FILE_NAME: &str = "milena.manifest";

const GENERATION_PREFIX: &str = "generation:";
const LIST_BOUNDS_PREFIX: &str = "list:";
const TRUNCATIONS_PREFIX: &str = "truncated:";
const EPOCHS_PREFIX: &str = "epochs:";
const FOREIGN_PREFIX: &str = "foreign:";

/// How many ids are listed. It is rare that more starts in a row end before they see their registration.
const REGISTERED_MAX: usize = 64;

/// What the manifest says about a partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManifestEntry {
    /// The topic's id.
    pub topic_id: Uuid,
    /// Whether the directory must exist.
    pub durable: bool,
}

/// What a log has to know even if its segment list is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListBounds {
    /// Whether the log has a saved list. Otherwise only its start is known.
    pub has_list: bool,
    /// A lower bound of the first segment's base offset.
    pub first: Offset,
    /// Whether the log starts at `first`, and that is not [verified](crate::Log::verified_start).
    pub is_unverified: bool,
    /// See [`Log::purged`](crate::Log::purged). An estimate would keep a repair from using the other replicas.
    pub purged: Offset,
    /// The start and end of the offsets whose transaction indexes have to be rebuilt, although they look intact.
    pub stale: Option<(Offset, Offset)>,
}

impl ListBounds {
    pub(crate) fn unlisted(first: Offset) -> Self {
        Self { has_list: false, first, is_unverified: false, purged: Offset::ZERO, stale: None }
    }

    fn parse(text: &str) -> Option<Self> {
        let (is_unverified, text) = text.strip_prefix('?').map_or((false, text), |numbers| (true, numbers));
        let numbers = text.split(',').map(|word| word.parse().ok()).collect::<Option<Vec<i64>>>()?;
        if let [first] = numbers[..] {
            return Some(Self { is_unverified, ..Self::unlisted(Offset(first)) });
        }
        let [first, purged, ref stale @ ..] = numbers[..] else { return None };
        Some(Self {
            has_list: true,
            first: Offset(first),
            is_unverified,
            purged: Offset(purged),
            stale: stale.last_chunk().map(|&[start, end]| (Offset(start), Offset(end))),
        })
    }

    fn to_text(self) -> String {
        let first = format!("{}{}", if self.is_unverified { "?" } else { "" }, self.first);
        if !self.has_list {
            return first;
        }
        let stale = self.stale.map(|(start, end)| format!(",{start},{end}")).unwrap_or_default();
        format!("{first},{}{stale}", self.purged)
    }
}

/// A log that was left by a crash outside the lineage, and has not been recovered since. Logs are opened after the
/// manifest is written, so a later start must not take such a log for ours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Foreign {
    /// The recovery points were [those that we left](crate::shared::Books::is_as_left).
    AsLeft,
    Changed,
}

impl Foreign {
    fn name(self) -> &'static str {
        match self {
            Self::AsLeft => "as-left",
            Self::Changed => "changed",
        }
    }
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The incarnation that wrote it.
    pub incarnation: Uuid,
    /// The first incarnation in an unbroken series.
    pub lineage: Uuid,
    /// The first incarnation in an unbroken series that maintained segment lists.
    pub generation: Option<Uuid>,
    /// The last registered incarnation when this one began (zero if there was none), and our incarnations that ended
    /// since.
    pub registered: Vec<Uuid>,
    /// The partitions with a directory.
    pub partitions: SortedMap<TopicPartition, ManifestEntry>,
    /// For each log with a segment list, including future logs.
    pub list_bounds: SortedMap<TopicPartition, ListBounds>,
    /// How often each log was truncated. A list with a lower count is from a backup that may have truncated records.
    /// Unlike the bounds, the count is kept while the log has no list.
    pub(crate) truncations: SortedMap<TopicPartition, u64>,
    /// For each log with synced records, including future logs.
    pub(crate) epochs: SortedMap<TopicPartition, EpochHistory>,
    /// Includes future logs.
    pub(crate) foreign: SortedMap<TopicPartition, Foreign>,
    /// Only in a file that was read: partitions whose directory was deleted, with the ids of their topics. The line may
    /// have reached the disk although the deletion did not.
    pub removed: SortedMap<TopicPartition, Uuid>,
}

/// A change to the list.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    Made(&'a TopicPartition, Uuid),
    Durable(&'a TopicPartition),
    Removed(&'a TopicPartition),
}

impl Change<'_> {
    /// The line for this change.
    pub(crate) fn to_line(self) -> String {
        with_checksum(&match self {
            Self::Made(partition, topic_id) => format!("+ {} {} {topic_id}", partition.topic, partition.partition),
            Self::Durable(partition) => format!("= {} {}", partition.topic, partition.partition),
            Self::Removed(partition) => format!("- {} {}", partition.topic, partition.partition),
        })
    }
}

pub(crate) fn list_bounds_line(partition: &TopicPartition, bounds: Option<ListBounds>) -> String {
    let bounds = bounds.map_or_else(|| "none".to_owned(), ListBounds::to_text);
    with_checksum(&format!("- {LIST_BOUNDS_PREFIX}{bounds}:{} {}", partition.topic, partition.partition))
}

pub(crate) fn truncations_line(partition: &TopicPartition, count: u64) -> String {
    with_checksum(&format!("- {TRUNCATIONS_PREFIX}{count}:{} {}", partition.topic, partition.partition))
}

/// The line that replaces a log's epochs from the offset `from` on.
pub(crate) fn epochs_line(partition: &TopicPartition, history: &EpochHistory, from: Offset) -> String {
    with_checksum(&format!("- {EPOCHS_PREFIX}{}:{} {}", history.text_from(from), partition.topic, partition.partition))
}

pub(crate) fn foreign_line(partition: &TopicPartition, foreign: Option<Foreign>) -> String {
    let name = foreign.map_or("none", Foreign::name);
    with_checksum(&format!("- {FOREIGN_PREFIX}{name}:{} {}", partition.topic, partition.partition))
}

impl Manifest {
    pub(crate) fn set_list_bounds(&mut self, partition: &TopicPartition, bounds: Option<ListBounds>) {
        match bounds {
            Some(bounds) => self.list_bounds.insert(partition.clone(), bounds),
            None => self.list_bounds.remove(partition),
        };
    }

    pub(crate) fn set_truncations(&mut self, partition: &TopicPartition, count: u64) {
        match count {
            0 => self.truncations.remove(partition),
            _ => self.truncations.insert(partition.clone(), count),
        };
    }

    pub(crate) fn apply(&mut self, change: Change<'_>) {
        match change {
            Change::Made(partition, topic_id) => {
                self.partitions.insert(partition.clone(), ManifestEntry { topic_id, durable: false });
            }
            Change::Durable(partition) => {
                if let Some(entry) = self.partitions.get_mut(partition) {
                    entry.durable = true;
                }
            }
            Change::Removed(partition) => {
                self.partitions.remove(partition);
                self.list_bounds.remove(partition);
                self.truncations.remove(partition);
                self.epochs.remove(partition);
                self.foreign.remove(partition);
            }
        }
    }

    /// The incarnations that may be the last registered one when the next incarnation begins.
    ///
    /// # Arguments
    /// - `last`: the last incarnation that is known to have registered.
    ///
    /// # Returns
    /// `None` if `last` belongs to another program.
    pub(crate) fn since(&self, last: Uuid) -> Option<Vec<Uuid>> {
        let mut ids = [&self.registered[..], &[self.incarnation]].concat();
        ids.drain(..ids.iter().rposition(|id| *id == last)?);
        let surplus = ids.len().saturating_sub(REGISTERED_MAX);
        ids.drain(1..=surplus);
        Some(ids)
    }

    /// The text of a new file.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut header = format!("milena.manifest 1 {} {}", self.incarnation, self.lineage);
        for id in &self.registered {
            header += &format!(" {id}");
        }
        let mut text = with_checksum(&header);
        if let Some(generation) = self.generation {
            text += &with_checksum(&format!("- {GENERATION_PREFIX}{generation} 0"));
        }
        for (partition, entry) in &self.partitions {
            text += &Change::Made(partition, entry.topic_id).to_line();
            if entry.durable {
                text += &Change::Durable(partition).to_line();
            }
        }
        text.extend(self.list_bounds.iter().map(|(partition, bounds)| list_bounds_line(partition, Some(*bounds))));
        text.extend(self.truncations.iter().map(|(partition, count)| truncations_line(partition, *count)));
        text.extend(self.epochs.iter().map(|(partition, history)| epochs_line(partition, history, Offset::ZERO)));
        text.extend(self.foreign.iter().map(|(partition, foreign)| foreign_line(partition, Some(*foreign))));
        text.into_bytes()
    }

    /// Parses a file; `None` if it is invalid.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut lines = verified_lines(bytes).map_while(|line| line);
        let header: Vec<_> = lines.next()?.split(' ').collect();
        let ["milena.manifest", "1", incarnation, lineage, ref registered @ ..] = header[..] else { return None };
        let mut manifest = Self {
            incarnation: incarnation.parse().ok()?,
            lineage: lineage.parse().ok()?,
            registered: registered.iter().map(|id| id.parse().ok()).collect::<Option<_>>()?,
            ..Self::default()
        };
        for line in lines {
            let words: Vec<_> = line.split(' ').collect();
            let partition = TopicPartition::new(*words.get(1)?, words.get(2)?.parse().ok()?);
            let change = match words[..] {
                ["+", _, _, topic_id] => Change::Made(&partition, topic_id.parse().ok()?),
                ["=", _, _] => Change::Durable(&partition),
                ["-", name, _] if let Some(id) = name.strip_prefix(GENERATION_PREFIX) => {
                    manifest.generation = id.parse().ok();
                    continue;
                }
                ["-", name, _] if let Some(rest) = name.strip_prefix(LIST_BOUNDS_PREFIX) => {
                    let (bounds, topic) = rest.split_once(':')?;
                    let partition = TopicPartition::new(topic, partition.partition);
                    manifest.set_list_bounds(&partition, ListBounds::parse(bounds));
                    continue;
                }
                ["-", name, _] if let Some(rest) = name.strip_prefix(TRUNCATIONS_PREFIX) => {
                    let (count, topic) = rest.split_once(':')?;
                    manifest.set_truncations(&TopicPartition::new(topic, partition.partition), count.parse().ok()?);
                    continue;
                }
                ["-", name, _] if let Some(rest) = name.strip_prefix(EPOCHS_PREFIX) => {
                    let (text, topic) = rest.split_once(':')?;
                    let partition = TopicPartition::new(topic, partition.partition);
                    manifest.epochs.entry(partition).or_default().apply_text(text)?;
                    continue;
                }
                ["-", name, _] if let Some(rest) = name.strip_prefix(FOREIGN_PREFIX) => {
                    let (name, topic) = rest.split_once(':')?;
                    let partition = TopicPartition::new(topic, partition.partition);
                    match [Foreign::AsLeft, Foreign::Changed].into_iter().find(|known| known.name() == name) {
                        Some(foreign) => manifest.foreign.insert(partition, foreign),
                        None => manifest.foreign.remove(&partition),
                    };
                    continue;
                }
                ["-", _, _] => {
                    let of = manifest.partitions.get(&partition).map(|entry| entry.topic_id);
                    manifest.removed.extend(of.map(|topic_id| (partition.clone(), topic_id)));
                    Change::Removed(&partition)
                }
                _ => return None,
            };
            manifest.apply(change);
        }
        Some(manifest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn manifest() -> Manifest {
        let (incarnation, lineage, registered) = (Uuid([1; 16]), Uuid([2; 16]), vec![Uuid([9; 16]), Uuid([8; 16])]);
        let mut manifest = Manifest { incarnation, lineage, registered, ..Manifest::default() };
        for partition in 0..3 {
            manifest.apply(Change::Made(&TopicPartition::new("a", partition), Uuid([3; 16])));
        }
        manifest.apply(Change::Durable(&TopicPartition::new("a", 1)));
        manifest
    }

    #[test]
    fn changes_added_to_the_file_count() {
        let mut expected = manifest();
        let mut bytes = expected.to_bytes();
        let (made, gone) = (TopicPartition::new("b", 0), TopicPartition::new("a", 1));
        for change in [Change::Made(&made, Uuid::ONE), Change::Durable(&made), Change::Removed(&gone)] {
            bytes.extend(change.to_line().bytes());
            expected.apply(change);
        }
        let read = Manifest::from_bytes(&bytes).unwrap();
        assert_eq!(read.removed, SortedMap::from([(gone, Uuid([3; 16]))]), "whose it was is known");
        assert_eq!(Manifest { removed: SortedMap::new(), ..read }, expected);
        assert_eq!(Manifest::from_bytes(&expected.to_bytes()), Some(expected));
    }

    proptest! {
        #[test]
        fn a_damaged_line_is_dropped_with_all_behind_it(line in 0..5usize, byte: prop::sample::Index, bit in 0..8u8) {
            let mut bytes = manifest().to_bytes();
            let lines: Vec<_> = bytes.split_inclusive(|&byte| byte == b'\n').map(<[u8]>::len).collect();
            let begin: usize = lines[..line].iter().sum();
            let whole = Manifest::from_bytes(&bytes[..begin]);
            bytes[begin + byte.index(lines[line])] ^= 1 << bit;
            prop_assert_eq!(whole.is_none(), line == 0);
            prop_assert_eq!(Manifest::from_bytes(&bytes), whole);
        }
    }
}
