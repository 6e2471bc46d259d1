//! Warns if a row of a scan may have outlived its key, because the key has moved to another partition.

use std::io;

use parking_lot::Mutex;

use super::{
    duplicates::{Conflict, Duplicates, KEY_BYTES, Sighting},
    map::hash,
};
use crate::{
    drift::delete_time,
    rows::decode::as_text,
    sql::{SqlError, scan::Source},
    table::{KeySource, SyncedKey},
};

/// How many characters of a key a warning repeats.
const KEY_SHOWN_MAX: usize = 100;

/// Shared by all threads of a scan.
#[derive(Debug)]
pub(super) struct MovedKeys {
    state: Mutex<State>,
    /// What [`Self::finish`] is working on. It stays here if that call is cancelled.
    started: tokio::sync::Mutex<Pending>,
}

#[derive(Debug)]
struct State {
    /// `None` once there is a warning.
    duplicates: Option<Duplicates>,
    pending: Pending,
}

/// The work that is left for [`MovedKeys::finish`].
#[derive(Debug, Default, PartialEq, Eq)]
struct Pending {
    /// The lowest timestamp of the rows that have not been compared with a keyed table's newer records.
    oldest_row: Option<i64>,
    has_spilled_keys: bool,
}

impl Pending {
    fn add(&mut self, other: Self) {
        self.oldest_row = self.oldest_row.into_iter().chain(other.oldest_row).min();
        self.has_spilled_keys |= other.has_spilled_keys;
    }
}

impl MovedKeys {
    pub(super) fn new(bytes_max: usize) -> Self {
        let state = State { duplicates: Some(Duplicates::new(bytes_max / KEY_BYTES)), pending: Pending::default() };
        Self { state: Mutex::new(state), started: tokio::sync::Mutex::default() }
    }

    /// Takes a current row or a delete, from the log or from an append table.
    pub(super) fn add(&self, source: &Source, key: &[u8], mut sighting: Sighting) {
        if !sighting.is_live {
            sighting.timestamp = delete_time(sighting.timestamp);
        }
        let (hash, state) = (hash(key), &mut *self.state.lock());
        let Some(duplicates) = &mut state.duplicates else { return };
        let result = duplicates.add(hash, sighting);
        let oldest_row = sighting.is_live.then_some(sighting.timestamp);
        state.pending.add(Pending { oldest_row, has_spilled_keys: duplicates.has_spilled() });
        state.report(source, Some(key), result);
    }

    /// Takes a record of a keyed table, after all those of the log. The table's writer has compared its records with
    /// each other. But earlier releases did not commit the result, so rows are compared again as far as memory allows.
    pub(super) fn add_synced(&self, source: &Source, key: &[u8], sighting: Sighting) {
        let (hash, state) = (hash(key), &mut *self.state.lock());
        let Some(duplicates) = &mut state.duplicates else { return };
        let result = match sighting.is_live && !duplicates.is_full() {
            true => duplicates.add(hash, sighting),
            false => duplicates.compare(hash, sighting),
        };
        state.pending.has_spilled_keys |= duplicates.has_spilled();
        state.report(source, Some(key), result);
    }

    /// Whether only [`Self::finish`] can find a conflict.
    pub(super) fn has_spilled(&self) -> bool {
        self.state.lock().duplicates.as_ref().is_some_and(Duplicates::has_spilled)
    }

    pub(super) fn is_finished(&self) -> bool {
        let is_empty = |pending: &Pending| *pending == Pending::default();
        self.started.try_lock().is_ok_and(|started| is_empty(&started) && is_empty(&self.state.lock().pending))
    }

    /// Makes the comparisons that have to wait until every partition was read.
    pub(super) async fn finish(&self, source: &Source) {
        let mut started = self.started.lock().await;
        started.add(std::mem::take(&mut self.state.lock().pending));
        if let Some(oldest) = started.oldest_row.filter(|_| self.state.lock().duplicates.is_some())
            && let Err(error) = self.add_newer_records(source, oldest).await
        {
            self.state.lock().fail(source, &error);
        }
        let spilled = {
            let state = &mut *self.state.lock();
            started.has_spilled_keys |= std::mem::take(&mut state.pending.has_spilled_keys);
            state.duplicates.as_ref().filter(|_| started.has_spilled_keys).and_then(Duplicates::spilled)
        };
        if let Some(spilled) = spilled {
            let result = spilled.compare().await;
            self.state.lock().report(source, None, result);
        }
        *started = Pending::default();
    }

    /// A keyed table may have synced a key's last record before an older row of the log. The scan would not see that
    /// record if it is a delete, or if the query skips it.
    async fn add_newer_records(&self, source: &Source, oldest: i64) -> Result<(), SqlError> {
        let Some(stored) = source.stored.as_ref().filter(|it| it.columns.mode().is_keyed()) else { return Ok(()) };
        let (table, progress) = (&stored.table, &source.run.progress);
        let newer = KeySource::since((table, &stored.offsets), stored.manifests.files(table).await?, oldest)?;
        progress.add_work(newer.iter().map(|keys| keys.file.rows as i64).sum());
        for keys in newer {
            // A row may have been replaced since, so it only counts against older ones, like a delete.
            let add = |SyncedKey { partition, key, timestamp }: SyncedKey<'_>| {
                if timestamp >= oldest {
                    self.add_synced(source, key, Sighting { partition, timestamp, is_live: false });
                }
            };
            keys.read(table, add).await?;
            progress.add_done(keys.file.rows as i64, keys.file.size as i64);
        }
        Ok(())
    }
}

impl State {
    #[inline]
    fn report(&mut self, source: &Source, key: Option<&[u8]>, result: io::Result<Option<Conflict>>) {
        match result {
            Ok(None) => {}
            Ok(Some(conflict)) => self.warn(source, describe(&source.topic.name, key, conflict)),
            Err(error) => self.fail(source, &SqlError::Spill(error.to_string())),
        }
    }

    /// The query does not need the comparison for its rows, so a failure is only a warning.
    fn fail(&mut self, source: &Source, error: &SqlError) {
        let topic = &source.topic.name;
        let text =
            format!("the result for topic '{topic}' may be stale, because the check for moved keys failed: {error}");
        self.warn(source, [text].into_iter().chain(error.hint()).collect::<Vec<_>>().join("\n"));
    }

    fn warn(&mut self, source: &Source, warning: String) {
        source.run.note(self.duplicates.take().map(|_| warning));
    }
}

fn describe(topic: &str, key: Option<&[u8]>, conflict: Conflict) -> String {
    let key = key.map_or("a key".to_owned(), |key| {
        format!("key '{}'", as_text(key, &mut String::new()).chars().take(KEY_SHOWN_MAX).collect::<String>())
    });
    let (what, exception) = match conflict {
        Conflict::TwoRows(one, other) => (format!("partitions {one} and {other}"), ""),
        Conflict::MissedDelete { row, delete } => (
            format!("partition {row} that a later record in partition {delete} did not delete"),
            " If that record was a tombstone for such an old row, this one is current.",
        ),
    };
    format!(
        "{key} of topic '{topic}' has a row in {what}, and other keys may have too\nA record only replaces or deletes \
         a row in its own partition. Adding partitions or changing the schema of the key moves keys, and leaves their \
         old rows behind.{exception}"
    )
}
