//! Finds the deletes that a table has synced before the row that they should have removed.
//!
//! Adding partitions moves keys, so a key's row and its delete can be in different partitions. A commit compares its
//! changes with all rows, and so notices that if the row comes first. But a backlog is synced one partition after the
//! other, and a delete leaves nothing to compare a later row with. So the table remembers where its partitions were
//! last in step, and reads the deletes since then again once it has caught up.

use std::{collections::BTreeSet, ops::Range};

use protocol::types::Offset;
use serde::{Deserialize, Serialize};

use super::{Changes, Keyed, Round};
use crate::{
    rows::{change::Change, decode::Decoder},
    sql::{Replay, User},
    table::{Columns, Offsets, TableError, commit::Base, deletes::DeleteFiles},
};

/// The records that were synced while older ones of another partition may have been waiting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    /// By partition: the first of these offsets.
    starts: Vec<i64>,
    /// The partitions in which they include a delete.
    pub(super) with_deletes: BTreeSet<i32>,
}

impl Backlog {
    pub(super) fn starting_at(offsets: &Offsets) -> Self {
        Self { starts: offsets.all(), with_deletes: BTreeSet::new() }
    }

    /// Its offsets in a partition that is synced up to `end`.
    pub(crate) fn range(&self, partition: i32, end: Offset) -> Range<Offset> {
        self.starts.get(partition as usize).map_or(Offset::ZERO, |start| Offset(*start)).min(end)..end
    }
}

impl Keyed {
    /// Whether the backlog deletes a key that has a live row in another partition.
    pub(super) async fn has_missed_deletes(
        &mut self,
        base: Base<'_>,
        (user, Round { cluster, topic, .. }): (&User, &Round<'_>),
        (backlog, offsets): (&Backlog, &Offsets),
    ) -> Result<bool, TableError> {
        let (access, columns) = (user.schemas.access(cluster).await?, Columns::of(&base.table.metadata)?);
        let mut decoder = Decoder::new(&user.schemas.versions(access, &topic.name).await?, columns.typing);
        let (mut deletes, fetch_bytes) = (self.resources.changes(), self.resources.sizes.batch);
        for &partition in &backlog.with_deletes {
            let range = (partition, backlog.range(partition, offsets.get(partition).offset));
            let mut replay = Replay::new((cluster, user, access), (topic, columns.mode()), range, fetch_bytes);
            while let Some(chunk) = replay
                .next(&mut decoder, |at, change| {
                    if let Change::Delete(_) = change {
                        deletes.push(partition, at.offset, change, false);
                    }
                })
                .await?
            {
                deletes.confirm(partition, chunk.offsets.start.0..chunk.offsets.end.0);
                if deletes.is_full()
                    && self.has_row_elsewhere(base, std::mem::replace(&mut deletes, self.resources.changes())).await?
                {
                    return Ok(true);
                }
            }
        }
        self.has_row_elsewhere(base, deletes).await
    }

    async fn has_row_elsewhere(&mut self, base: Base<'_>, changes: Changes) -> Result<bool, TableError> {
        let (table, keys, files) = (base.table, changes.finish().keys, base.manifests.files(base.table).await?);
        let existing = DeleteFiles::new(&files);
        self.index(table, &files).await?;
        for file in files.iter().filter(|file| file.is_data()) {
            let rows = self.indexes[&file.path].find(&keys)?.duplicated;
            if !rows.is_empty() && !rows.is_subset(&self.known_deletes(table, file, &existing).await?.positions) {
                return Ok(true);
            }
            tokio::task::yield_now().await;
        }
        Ok(false)
    }
}
