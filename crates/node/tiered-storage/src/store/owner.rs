//! Whether a store is the one with this cluster's copies.
//!
//! `milena.cluster` names the owner. If it is missing, a disk may not be mounted. Then nothing counts as lost, and
//! nothing is copied: what is written beneath a mount is out of reach once the disk is there again.
//!
//! The file alone proves little. An operator who has moved the store to a new disk often leaves the old folder beneath
//! the mount. So the store must also have the copy that was completed last. If that one is really lost, the operator
//! empties the file to vouch for the store. The node fills it again once the store has the last copy, and
//! notes from when on copies count as proof.

use std::path::Path;

use metadata::config::server::RemoteLayout;
use protocol::{bugs, types::Timestamp};
use storage::{Disk, DiskError, disk::read_file, log_dir::make_dirs};

use super::{RemoteStore, SegmentName, StoreError};

/// The name of the file.
pub(super) const OWNER: &str = "milena.cluster";

/// The line that it has if the copies are named as by Aiven's plugin.
const AIVEN: &str = "layout=aiven";

/// What the store should contain, according to the remote log metadata.
#[derive(Clone, Debug)]
pub(crate) enum ExpectedContent {
    /// This copy was completed last.
    Copy(SegmentName),
    /// No copy is complete, but there have been some; or the metadata have not been read to their end.
    Some,
    /// Nothing was ever copied.
    None,
}

/// What the file says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// Its id, its layout, and the time before which copies may be lost, as an operator has confirmed.
    Cluster(String, RemoteLayout, Option<Timestamp>),
    /// An operator has emptied the file, or a power cut has torn it.
    Unfinished,
    Nobody,
}

impl Owner {
    /// Reads the file. A person may have written it, with any editor.
    pub(super) fn read(disk: &dyn Disk, root: &Path) -> Result<Self, DiskError> {
        let bytes = match read_file(disk, &root.join(OWNER), 1024) {
            Err(error) if error.is_missing() => return Ok(Self::Nobody),
            read => read?,
        };
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let layout = if lines.clone().any(|line| line == AIVEN) { RemoteLayout::Aiven } else { RemoteLayout::Local };
        let since = lines.clone().find_map(|line| line.strip_prefix("since=")?.parse().ok()).map(Timestamp);
        Ok(match lines.find_map(|line| line.strip_prefix("cluster.id=")).map(str::trim) {
            None | Some("") => Self::Unfinished,
            Some(id) => Self::Cluster(id.chars().take(64).collect(), layout, since),
        })
    }
}

impl RemoteStore {
    /// The owner, unless it is another cluster.
    fn owner(&self) -> Result<Owner, StoreError> {
        let root = || self.root.clone();
        match Owner::read(&*self.disk, &self.root)? {
            Owner::Cluster(id, layout, _) if id == self.cluster_id && layout != self.layout.0 => {
                Err(StoreError::OtherLayout { root: root(), layout })
            }
            Owner::Cluster(id, ..) if id.len() < self.cluster_id.len() && self.cluster_id.starts_with(&id) => {
                Ok(Owner::Unfinished)
            }
            Owner::Cluster(id, ..) if id != self.cluster_id => Err(StoreError::OtherCluster { root: root(), id }),
            owner => Ok(owner),
        }
    }

    /// Checks that the store is there and belongs to this cluster.
    pub(super) fn check(&self, expected: &ExpectedContent) -> Result<(), StoreError> {
        self.judge(&self.owner()?, expected)
    }

    fn judge(&self, owner: &Owner, expected: &ExpectedContent) -> Result<(), StoreError> {
        match (owner, expected) {
            (Owner::Nobody, _) => Err(StoreError::Unmounted { root: self.root.clone() }),
            (Owner::Cluster(.., Some(since)), ExpectedContent::Copy(copy)) if copy.changed_at < *since => Ok(()),
            (Owner::Cluster(..), ExpectedContent::Copy(copy))
                if !bugs::on("old-folders-count") && !self.has(copy)? =>
            {
                Err(StoreError::Outdated { file: self.path(copy, "log") })
            }
            _ => Ok(()),
        }
    }

    fn has(&self, copy: &SegmentName) -> Result<bool, DiskError> {
        // If a single file is lost, the leader must be able to make another copy.
        let last = self.layout.files().last().expect("a copy has files");
        Ok(self.size(&self.path(copy, "log"))?.is_some() || self.size(&self.path(copy, last))?.is_some())
    }

    /// The time before which copies may be lost, if an operator has vouched for the store.
    pub(crate) fn vouched_for(&self) -> Result<Option<Timestamp>, StoreError> {
        Ok(match self.owner()? {
            Owner::Cluster(.., since) => since,
            Owner::Unfinished => Some(Timestamp(i64::MAX)),
            Owner::Nobody => None,
        })
    }

    /// The same as [`check`](Self::check), but takes a store without an owner, such as that of Apache Kafka: if it has
    /// the copy that is known, or if it has copies at all.
    ///
    /// # Arguments
    /// - `takes_empty`: whether to take any store if nothing was ever copied. If not, that is no error either.
    pub(crate) fn claim(&self, expected: &ExpectedContent, takes_empty: bool) -> Result<(), StoreError> {
        let owner = self.owner()?;
        let is_ours = || match (expected, &owner) {
            (_, Owner::Cluster(..)) => Ok(false),
            (ExpectedContent::Copy(copy), _) => self.has(copy),
            (_, Owner::Unfinished) => Ok(self.size(&self.root.join(OWNER))?.is_some()),
            (ExpectedContent::Some, _) => Ok(self.has_partitions()? || bugs::on("any-empty-folder-is-ours")),
            (ExpectedContent::None, _) => Ok::<_, DiskError>(takes_empty),
        };
        if !is_ours()? {
            return match expected {
                ExpectedContent::None if takes_empty => Ok(self.sync_owner()?),
                ExpectedContent::None => Ok(()),
                _ => self.judge(&owner, expected),
            };
        }
        let copies = self.layout.copies(&self.root);
        // An object store has every directory, but none above its root.
        if self.disk.list(&copies).is_err_and(|error| error.is_missing()) {
            make_dirs(&*self.disk, &copies)?;
        }
        let layout = if self.layout.0 == RemoteLayout::Aiven { format!("{AIVEN}\n") } else { String::new() };
        let since = match (&owner, expected) {
            (Owner::Unfinished, ExpectedContent::Copy(copy)) => format!("since={}\n", copy.changed_at.0),
            _ => String::new(),
        };
        let path = self.root.join(OWNER);
        // The id comes last, so that a torn file does not count.
        self.write(&path, format!("version=1\n{layout}{since}cluster.id={}\n", self.cluster_id).as_bytes())?;
        self.disk.sync_dir(&self.root)?;
        if !is_ours()? {
            // The mount has gone in between.
            self.disk.unlink(&path)?;
            return Err(StoreError::Unmounted { root: self.root.clone() });
        }
        Ok(())
    }

    /// Syncs the name of the file before the first copy begins: its writer may have failed or died before it did so.
    /// Once the remote log metadata know a copy, nobody takes an empty store.
    fn sync_owner(&self) -> Result<(), DiskError> {
        use std::io::ErrorKind::{InvalidInput, NotFound, PermissionDenied, ReadOnlyFilesystem, Unsupported};
        self.disk.sync_dir(&self.root)?;
        let Some(Err(error)) = self.root.parent().map(|parent| self.disk.sync_dir(parent)) else { return Ok(()) };
        match error.source.kind() {
            // We cannot have created the store in such a directory.
            InvalidInput | NotFound | PermissionDenied | ReadOnlyFilesystem | Unsupported => Ok(()),
            _ => Err(error),
        }
    }

    /// Whether anything was ever copied here. Apache Kafka leaves the directories of partitions behind.
    fn has_partitions(&self) -> Result<bool, DiskError> {
        match self.layout.partitions(&*self.disk, &self.root) {
            Err(error) if error.is_missing() => Ok(false),
            listed => Ok(!listed?.is_empty()),
        }
    }
}
