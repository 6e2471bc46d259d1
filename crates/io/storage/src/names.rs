//! The names of files and directories, which are part of Kafka's format.
//!
//! ```text
//! orders-0/                                      a partition
//! orders-0/00000000000000000042.log              its records from offset 42 on; likewise .index, .timeindex, .txnindex
//! orders-0/00000000000000000042.snapshot         its producers below offset 42
//! orders-0/00000000000000000000.log.deleted      waits to be removed
//! orders-0.<32 hex digits>-delete/               a removed partition; -stray: one without a topic; -future: a copy
//! that will replace a partition in another log directory
//! ```
//!
//! Source: Kafka `LogFileUtils`, `UnifiedLog.parseTopicPartitionName`.

use std::{fmt::Write as _, path::Path, path::PathBuf};

use protocol::types::{LeaderEpoch, Offset, TopicPartition, Uuid};

/// The longest name of a directory.
const DIR_NAME_MAX: usize = 255;

/// The kinds of files of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Log,
    Index,
    TimeIndex,
    TxnIndex,
    Snapshot,
}

impl Kind {
    /// All kinds.
    pub(crate) const ALL: [Self; 5] = [Self::Log, Self::Index, Self::TimeIndex, Self::TxnIndex, Self::Snapshot];

    const fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Index => "index",
            Self::TimeIndex => "timeindex",
            Self::TxnIndex => "txnindex",
            Self::Snapshot => "snapshot",
        }
    }

    /// The path of this file of the segment that begins at `base`.
    pub(crate) fn path(self, dir: &Path, base: Offset) -> PathBuf {
        dir.join(format!("{:020}.{}", base.0, self.extension()))
    }
}

/// The meaning of a name in a partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileName {
    /// A file of the segment that begins at this offset. For a snapshot, the offset is its end.
    Segment(Offset, Kind),
    /// Left over from something unfinished, or waiting to be deleted: not needed.
    Leftover,
    /// From a compaction that was not decided, with the offset of its segment.
    Cleaned(Offset),
    /// From a compaction that was decided, and will replace this file.
    Swap(Offset, Kind),
    /// `milena.start-<offset>`, with which earlier releases recorded the first segment.
    Start(Offset),
    /// `milena.segments.from-<offset>`: a segment list that could not be updated because the disk was full.
    DeferredList(Offset),
    /// `milena.compacted-<offset>-<epoch>`: the saved compaction basis.
    Basis(LeaderEpoch, Offset),
    /// A segment that was set aside until the log has been copied again.
    Outdated,
    /// Corrupt or truncated batches that were set aside for the operator.
    SetAside,
    /// Anything else.
    Other,
}

pub(crate) const START_PREFIX: &str = "milena.start-";
pub(crate) const DEFERRED_LIST_PREFIX: &str = "milena.segments.from-";
pub(crate) const BASIS_PREFIX: &str = "milena.compacted-";
pub(crate) const OUTDATED_PREFIX: &str = "milena.outdated-";
pub(crate) const TRUNCATED_PREFIX: &str = "milena.truncated-";
pub(crate) const CORRUPT_PREFIX: &str = "milena.corrupt-";

pub(crate) fn parse_file_name(name: &str) -> FileName {
    let offset_after = |prefix: &str| {
        let digits = name.strip_prefix(prefix)?;
        digits.parse().ok().filter(|offset: &i64| offset.to_string() == digits).map(Offset)
    };
    if let Some(start) = offset_after(START_PREFIX) {
        return FileName::Start(start);
    }
    if let Some(first) = offset_after(DEFERRED_LIST_PREFIX) {
        return FileName::DeferredList(first);
    }
    if let Some((end, epoch)) = name.strip_prefix(BASIS_PREFIX).and_then(|rest| rest.split_once('-'))
        && let (Ok(end @ 1..), Ok(epoch @ 0..)) = (end.parse::<i64>(), epoch.parse::<i32>())
        && name == format!("{BASIS_PREFIX}{end}-{epoch}")
    {
        return FileName::Basis(LeaderEpoch(epoch), Offset(end));
    }
    if name.starts_with(OUTDATED_PREFIX) {
        return FileName::Outdated;
    }
    if name.starts_with(TRUNCATED_PREFIX) || name.starts_with(CORRUPT_PREFIX) {
        return FileName::SetAside;
    }
    let is_ours =
        |name: &str| name.starts_with("milena.repair-") || matches!(name, "milena.segments" | "milena.active-index");
    if name.strip_suffix(".tmp").is_some_and(|name| {
        is_ours(name)
            || matches!(
                name,
                "leader-epoch-checkpoint" | "partition.metadata" | "milena.producers" | "milena.quarantine"
            )
    }) {
        return FileName::Leftover;
    }
    let Some((digits, rest)) = name.split_once('.') else { return FileName::Other };
    if digits.len() != 20 {
        return FileName::Other;
    }
    let (extension, suffix) =
        rest.split_once('.').map_or((rest, None), |(extension, suffix)| (extension, Some(suffix)));
    let kind = Kind::ALL.into_iter().find(|kind| kind.extension() == extension);
    match (digits.parse().ok().filter(|base: &i64| *base >= 0), kind, suffix) {
        (Some(base), Some(kind), None) => FileName::Segment(Offset(base), kind),
        (Some(_), Some(_), Some("deleted" | "tmp")) => FileName::Leftover,
        (Some(base), Some(_), Some("cleaned")) => FileName::Cleaned(Offset(base)),
        (Some(base), Some(kind), Some("swap")) => FileName::Swap(Offset(base), kind),
        _ => FileName::Other,
    }
}

/// The meaning of a directory in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DirName {
    /// A partition's log.
    Partition(TopicPartition),
    /// A deleted partition, whose files have to be deleted, with the id in its name.
    Deleted(Uuid),
    /// The copy of a partition that is being moved here, with the id in its name.
    Future(TopicPartition, Uuid),
    /// An unexpected partition, which we must not touch.
    Aside,
    /// Anything else.
    Other,
}

/// Parses the name of a directory.
pub(crate) fn parse_dir_name(name: &str) -> DirName {
    let renamed = |suffix: &str| {
        let (stem, id) = name.strip_suffix(suffix)?.rsplit_once('.')?;
        let is_id = id.len() == 32 && id.bytes().all(|c| c.is_ascii_hexdigit());
        let id = u128::from_str_radix(id, 16).ok().filter(|_| is_id)?;
        Some((stem, Uuid(id.to_be_bytes())))
    };
    if let Some((_, unique)) = renamed("-delete") {
        return DirName::Deleted(unique);
    }
    if renamed("-stray").is_some() {
        return DirName::Aside;
    }
    if let Some((stem, unique)) = renamed("-future") {
        return match parse_dir_name(stem) {
            DirName::Partition(partition) => DirName::Future(partition, unique),
            _ => DirName::Other,
        };
    }
    let Some((topic, partition)) = name.rsplit_once('-') else { return DirName::Other };
    let digits = !partition.is_empty() && partition.bytes().all(|c| c.is_ascii_digit());
    let legal =
        !topic.is_empty() && topic.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-'));
    match partition.parse() {
        Ok(partition) if digits && legal => DirName::Partition(TopicPartition::new(topic, partition)),
        _ => DirName::Other,
    }
}

/// The new name of the directory of a deleted partition; `unique` makes it unique.
pub(crate) fn deleted_dir_name(partition: &TopicPartition, unique: Uuid) -> String {
    renamed_dir_name(partition, unique, "-delete")
}

/// The new name of a directory that belongs to no topic; `unique` makes it unique.
pub(crate) fn stray_dir_name(partition: &TopicPartition, unique: Uuid) -> String {
    renamed_dir_name(partition, unique, "-stray")
}

/// The name of the directory for the copy of `partition` until it replaces the original; `unique` makes it unique.
pub(crate) fn future_dir_name(partition: &TopicPartition, unique: Uuid) -> String {
    renamed_dir_name(partition, unique, "-future")
}

/// Whether a name for the copy can contain the name of the partition. If the topic's name is very long, it cannot.
pub(crate) fn can_be_moved(partition: &TopicPartition) -> bool {
    matches!(parse_dir_name(&future_dir_name(partition, Uuid::ONE)), DirName::Future(found, _) if found == *partition)
}

fn renamed_dir_name(partition: &TopicPartition, unique: Uuid, what: &str) -> String {
    let mut suffix = String::from(".");
    for byte in unique.0 {
        write!(suffix, "{byte:02x}").expect("a String takes everything");
    }
    suffix.push_str(what);
    let mut name = partition.to_string();
    // Topic names are ASCII, so `truncate` cannot split a character.
    name.truncate(DIR_NAME_MAX - suffix.len());
    name + &suffix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_mean_what_they_mean_to_kafka() {
        let base = Offset(42);
        assert_eq!(Kind::TimeIndex.path(Path::new("/a"), base), Path::new("/a/00000000000000000042.timeindex"));
        for (name, meaning) in [
            ("00000000000000000042.log", FileName::Segment(base, Kind::Log)),
            ("00000000000000000042.snapshot", FileName::Segment(base, Kind::Snapshot)),
            ("00000000000000000042.index.deleted", FileName::Leftover),
            ("00000000000000000042.log.swap", FileName::Swap(Offset(42), Kind::Log)),
            ("00000000000000000042.timeindex.cleaned", FileName::Cleaned(Offset(42))),
            ("00000000000000000042-0000000003.checkpoint", FileName::Other),
            ("-0000000000000000042.log", FileName::Other),
            ("partition.metadata", FileName::Other),
            ("milena.compacted-42-3", FileName::Basis(LeaderEpoch(3), Offset(42))),
            ("milena.compacted-042-3", FileName::Other),
            ("milena.compacted-42--1", FileName::Other),
            ("milena.producers.tmp", FileName::Leftover),
        ] {
            assert_eq!(parse_file_name(name), meaning, "{name}");
        }
        let partition = TopicPartition::new("a-b.c", 7);
        assert_eq!(parse_dir_name("a-b.c-7"), DirName::Partition(partition.clone()));
        let deleted = deleted_dir_name(&partition, Uuid::ONE);
        assert_eq!(deleted, "a-b.c-7.00000000000000000000000000000001-delete");
        assert_eq!(parse_dir_name(&deleted), DirName::Deleted(Uuid::ONE));
        let future = future_dir_name(&partition, Uuid([0xab; 16]));
        assert_eq!(future, format!("a-b.c-7.{}-future", "ab".repeat(16)));
        assert_eq!(parse_dir_name(&future), DirName::Future(partition, Uuid([0xab; 16])));
        assert_eq!(parse_dir_name("a-7.00000000000000000000000000000001-stray"), DirName::Aside);
        for name in ["lost+found", "a", "-1", "a-", "a-x", "a-+1", "a b-1", "remote-log-index-cache"] {
            assert_eq!(parse_dir_name(name), DirName::Other, "{name}");
        }
        let long = deleted_dir_name(&TopicPartition::new("x".repeat(249), 12345), Uuid::ONE);
        assert_eq!(long.len(), 255);
        assert!(can_be_moved(&TopicPartition::new("x".repeat(213), 0)));
        assert!(!can_be_moved(&TopicPartition::new("x".repeat(214), 0)), "the name has 256 characters");
    }
}
