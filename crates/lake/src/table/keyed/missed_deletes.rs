//! Finds the deletes of a [backlog](super::backlog) whose key has a row in another partition.

use std::ops::Range;

use protocol::types::Offset;

use super::{Changes, Keyed, Round};
use crate::{
    rows::{change::Change, decode::Decoder},
    sql::{Replay, User},
    table::{Columns, TableError, commit::Base, deletes::DeleteFiles},
};

impl Keyed {
    /// Whether these ranges delete a key that has a live row in another partition.
    pub(super) async fn has_missed_deletes(
        &mut self,
        base: Base<'_>,
        (user, Round { cluster, topic, .. }): (&User, &Round<'_>),
        ranges: Vec<(i32, Range<Offset>)>,
    ) -> Result<bool, TableError> {
        let (access, columns) = (user.schemas.access(cluster).await?, Columns::of(&base.table.metadata)?);
        let mut decoder = Decoder::new(&user.schemas.versions(access, &topic.name).await?, columns.typing);
        let (mut deletes, fetch_bytes) = (self.resources.changes(), self.resources.sizes.batch);
        for range @ (partition, _) in ranges {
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
