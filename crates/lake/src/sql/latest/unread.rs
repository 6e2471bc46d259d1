//! Checks the records that a scan has skipped.
//!
//! A record in one partition can show that the rows of others are stale. A scan skips records if `LIMIT` ends it, if
//! a filter excludes partitions, or if the client stops fetching rows. The rows that it has returned still have to be
//! either right or flagged, so the skipped partitions are read too, only for the [`Audit`].

use std::sync::Arc;

use client::cluster::Topic;
use datafusion::{common::runtime::SpawnedTask, error::DataFusionError};
use futures::future::try_join_all;
use parking_lot::Mutex;

use super::{Share, audit::Audit, follows_table, reader::Reader, skip_synced};
use crate::{
    rows::{decode::Decoder, layout::Layout},
    sql::{SqlError, run::Run, scan::Source, schemas::Access, stored::Stored},
};

/// What a run remembers of a scan. It cannot own the [`Source`], because that owns the run.
#[derive(Debug)]
pub(in crate::sql) struct AuditedScan {
    topic: Topic,
    layout: Arc<Layout>,
    decoder: Decoder,
    access: Access,
    stored: Option<Arc<Stored>>,
    audit: Arc<Audit>,
    /// Dropped once every partition is checked, because an open cursor would otherwise keep its keys in memory.
    share: Mutex<Option<Share>>,
}

impl AuditedScan {
    pub(super) fn new(source: &Source, share: &Share) -> Self {
        Self {
            topic: source.topic.clone(),
            layout: Arc::clone(&source.layout),
            decoder: source.decoder.clone(),
            access: source.access,
            stored: source.stored.clone(),
            audit: Arc::clone(&share.audit),
            share: Mutex::new(Some(Share { logs: Vec::new(), files: None, ..share.clone() })),
        }
    }

    /// Whether [`Self::warnings`] has nothing left to read or compare.
    pub(in crate::sql) fn is_checked(&self) -> bool {
        !self.audit.has_rows() || self.share.lock().as_ref().is_none_or(is_checked)
    }

    /// The warnings for the rows that the scan has returned so far.
    pub(in crate::sql) async fn warnings(&self, run: &Arc<Run>) -> Vec<String> {
        let share = self.share.lock().clone();
        if let Some(share) = share.filter(|_| !self.is_checked()) {
            let source = Source {
                run: Arc::clone(run),
                topic: self.topic.clone(),
                layout: Arc::clone(&self.layout),
                decoder: self.decoder.clone(),
                access: self.access,
                stored: self.stored.clone(),
            };
            check(&Arc::new(source), &share).await;
        }
        self.share.lock().take_if(|share| is_checked(share));
        self.audit.warnings()
    }
}

fn is_checked(scan: &Share) -> bool {
    scan.audit.unchecked().is_empty() && scan.moved_keys.as_ref().is_none_or(|moved_keys| moved_keys.is_finished())
}

/// Reads the partitions that the audit of a scan has not checked, and completes the comparison of their keys. `scan` is
/// any of its shares.
///
/// The query does not need them for its rows, so a failure, such as an offline partition, is only a warning.
pub(super) async fn check(source: &Arc<Source>, scan: &Share) {
    let unchecked = scan.audit.unchecked();
    if !unchecked.is_empty()
        && let Err(error) = read_partitions(source, scan, &unchecked).await
    {
        source.run.note(Some(format!(
            "the result for topic '{}' may be stale, because the skipped partitions could not be checked: {error}",
            source.topic.name
        )));
        unchecked.into_iter().for_each(|partition| scan.audit.set_checked(partition));
    }
    if let Some(moved_keys) = &scan.moved_keys {
        moved_keys.finish(source).await;
    }
}

async fn read_partitions(source: &Arc<Source>, scan: &Share, partitions: &[i32]) -> Result<(), SqlError> {
    let user = &source.run.user;
    let lease = user.lease().await?;
    let logs = source.run.logs(&lease.cluster, &source.topic.name, partitions).await?;
    let (mut with_table, without_table) = logs.into_iter().partition::<Vec<_>, _>(|log| follows_table(source, log));
    skip_synced(&lease.cluster, source, &mut with_table).await?;
    lease.end();
    // Reading an append table could take far longer than the query.
    if !with_table.is_empty() && source.stored.as_ref().is_some_and(|stored| !stored.columns.mode().is_keyed()) {
        source.run.note(Some(format!(
            "the result for topic '{}' may be stale: the query skipped records that only its append table has\nRun \
             `milena table sync` with --mode {} to keep a table of the current rows.",
            source.topic.name,
            scan.mode.name()
        )));
    }

    let limits = user.engine.limits;
    for logs in [with_table, without_table] {
        let workers = limits.workers.min(logs.len());
        let check_share = |worker| {
            let logs = logs.iter().skip(worker).step_by(workers).cloned().collect();
            let share = Share { logs, files: None, bytes_max: limits.map_bytes / workers, ..scan.clone() };
            let task = SpawnedTask::spawn(read_share(Arc::clone(source), share));
            async { task.join_unwind().await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))? }
        };
        try_join_all((0..workers).map(check_share)).await?;
    }
    Ok(())
}

async fn read_share(source: Arc<Source>, share: Share) -> Result<(), SqlError> {
    let (user, mut decoder, mut text) = (&source.run.user, source.decoder.clone(), String::new());
    let buffers = user.engine.reservation("scan");
    buffers.grow(2 * user.engine.limits.fetch_bytes);
    let lease = user.lease().await?;
    let mut reader = Reader::new(&lease.cluster, &source, &share);
    while let Some(pass) = reader.next(&mut decoder).await? {
        for entry in &pass.entries {
            let record = entry.record(pass.log.partition);
            share.check_record(&source, (&record, entry.key()), &mut decoder, &mut text).await?;
        }
    }
    lease.end();
    Ok(())
}
