//! Errors when a log is opened, and warnings about what was repaired.

use std::{fmt, path::PathBuf};

use protocol::types::{OffsetRange, Uuid};

use crate::{
    disk::DiskError,
    log::{Damage, LostEnd},
    log_dir::NameConflict,
    scan::Flaw,
};

/// Why a log could not be opened. Its files have not changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory or all its segments are gone, although it had records.
    #[error("{dir} or its content is missing, but it had records")]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// A replicated log does not end where it should.
    #[error("{0}")]
    LostEnd(LostEnd),
    /// The directory belongs to another topic of the same name.
    #[error(
        "the directory {}",
        .found.map_or("has no topic ID".to_owned(), |id| format!("belongs to the topic with ID {id}"))
    )]
    OtherTopic {
        /// The id in `partition.metadata`; `None` if there is none and the owner of the records is unknown.
        found: Option<Uuid>,
    },
    /// The directory belongs to a topic whose name differs only in case.
    #[error("{0}")]
    NameConflict(NameConflict),
    /// The disk failed.
    #[error("{0}")]
    Disk(DiskError),
}

impl OpenError {
    /// Whether only space is missing, so that the log can be opened later.
    #[must_use]
    pub fn is_full(&self) -> bool {
        // After a failed sync, the content of the disk is unknown.
        matches!(self, Self::Disk(error) if error.is_full() && error.operation != "sync")
    }

    /// Whether the process could not open a file at the moment, so that the log can be opened later.
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Disk(error) if error.is_shortage())
    }
}

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// A problem that was found and repaired when a log or a log directory was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenWarning {
    /// A torn tail was removed.
    Cut {
        /// The segment's file.
        path: PathBuf,
        /// The new size of the file.
        position: u64,
        /// How many bytes were removed, including later segments.
        bytes: u64,
        /// What was wrong with the first one.
        flaw: Flaw,
    },
    /// Something that was on disk is damaged or missing. Everything else can be read.
    Damaged(Damage),
    /// The segment list is missing, so the segments were searched for gaps.
    MissingList {
        /// The file.
        path: PathBuf,
    },
    /// A compacted log without other replicas lacks these offsets, and the segment list that would show why is lost.
    UnverifiedGap(OffsetRange),
    /// A file was ignored.
    Ignored {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
}

impl fmt::Display for OpenWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cut { path, position, bytes, flaw } => {
                write!(f, "removed {bytes} bytes from position {position} of {}: {flaw}", path.display())
            }
            Self::Damaged(damage) => damage.fmt(f),
            Self::MissingList { path } => {
                write!(f, "{} is missing; checked the log for deleted segments", path.display())
            }
            Self::UnverifiedGap(offsets) => write!(
                f,
                "offsets {} to {} are unverified: either compaction removed them, or their segment was deleted",
                offsets.start,
                offsets.end.0 - 1
            ),
            Self::Ignored { path, reason } => write!(f, "ignored {}: {reason}", path.display()),
        }
    }
}
