//! Reads records from the log into files, and lets the columns grow with them.
//!
//! Rows are built a batch at a time. If a record needs a new column, its batch is built again with that. If it
//! needs another type, it is stored as a misfit, and a later rewrite decodes it again.

use std::{ops::Range, sync::Arc};

use client::{
    Cluster,
    cluster::Topic,
    consumer::{Chunk, ConsumeError, OffsetAndEpoch, RangeReader},
};
use datafusion::arrow::array::RecordBatch;
use protocol::types::{LeaderEpoch, Offset, TopicPartition};
use registry::codec::Part;
use tools_common::table_problem::Cause;

use super::{
    Columns, Offsets, Route, Table, TableError, by_name,
    census::Learner,
    commit::Change,
    convert::{Registry, SPECULATIVE_LOOKUPS},
    files::Files,
    keyed::Changes,
    upkeep::Sizes,
};
use crate::{
    drift::{Position, Tracker},
    rows::{
        Pushed, Rows,
        change::{self, Classifier},
        decode::{Decoder, Record},
        layout::{Layout, Values},
        stored::StoredRows,
    },
    sql::{Access, SqlError, User},
};

/// A backlog is committed after so many bytes of rows, or so many files.
const COMMITTED_BYTES: usize = 256 << 20;
const COMMITTED_FILES: usize = 1000;

const BATCH_ROWS: usize = 8192;

/// Where records come from.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) user: &'a User,
    pub(super) topic: &'a Topic,
    pub(super) access: Access,
}

/// Why a range was not read to its end.
pub(super) enum Stop {
    /// It is time for a commit.
    Full,
    /// The log has lost records that the table has. It goes on from there.
    Rewound { from: OffsetAndEpoch, to: OffsetAndEpoch },
    /// The rows so far are good.
    Unreadable(SqlError),
    /// The rows so far are good, but the table cannot apply the next record.
    Blocked(TableError),
}

/// The work for one commit.
pub(super) struct Append<'a> {
    source: Source<'a>,
    table: &'a Table,
    learner: Learner,
    /// How many more schemas it may look up for undecoded values.
    lookups: usize,
    sizes: Sizes,
    decoder: Decoder,
    columns: Columns,
    rows: Rows,
    route: Route,
    files: Files,
    change: Change,
    pub(super) offsets: Offsets,
    bytes: usize,
    keyed: Option<(Classifier, &'a mut Changes)>,
    /// Up to `offsets`, and including the batch that is being built.
    tracker: Tracker,
    provisional: Tracker,
}

fn builder(columns: &Columns, generation: i32) -> Result<(Rows, Route), TableError> {
    let layout = Layout::of_table(columns.mode(), columns.values.clone()).with_generation(generation);
    let route = Route::new(&columns.naming(&layout), columns.arrow()?.fields(), by_name);
    let all = (0..layout.schema().fields().len()).collect::<Vec<_>>();
    Ok((Rows::new(Arc::new(layout), &all)?, route))
}

impl<'a> Append<'a> {
    pub(super) fn new(
        source: Source<'a>,
        table: &'a Table,
        sizes: Sizes,
        decoder: Decoder,
        changes: Option<&'a mut Changes>,
    ) -> Result<Self, TableError> {
        let ((learner, columns), offsets) = (Learner::new(&table.metadata, &decoder)?, Offsets::of(&table.metadata)?);
        let ((rows, route), files) =
            (builder(&columns, offsets.generation())?, Files::new(table, &columns, sizes.row_group)?);
        let change = Change { begun: super::now(), ..Change::default() };
        assert_eq!(changes.is_some(), columns.mode().is_keyed());
        let keyed = changes.map(|changes| (Classifier::new(columns.mode()), changes));
        let tracker = table.tracker(&offsets)?;
        Ok(Self {
            source,
            table,
            learner,
            lookups: SPECULATIVE_LOOKUPS,
            sizes,
            decoder,
            columns,
            rows,
            route,
            files,
            change,
            offsets,
            bytes: 0,
            keyed,
            tracker,
            provisional: Tracker::default(),
        })
    }

    async fn adopt(&mut self, values: Values) -> Result<(), TableError> {
        let columns = self.columns.with(values)?;
        assert!(!columns.needs_rewrite, "an append leaves the existing files valid");
        if columns.schema != self.columns.schema {
            self.files.finish(&mut self.change.added).await?;
            self.files = Files::new(self.table, &columns, self.sizes.row_group)?;
        }
        (self.rows, self.route) = builder(&columns, self.offsets.generation())?;
        self.columns = columns;
        Ok(())
    }

    /// Reads a partition from the table's offset up to an end.
    pub(super) async fn read(
        &mut self,
        cluster: &Cluster,
        partition: i32,
        end: Offset,
    ) -> Result<Option<Stop>, TableError> {
        let topic = self.source.topic;
        let of = (TopicPartition::new(&topic.name, partition), topic.id);
        let reader = RangeReader::new(cluster, of, (self.offsets.get(partition), end), self.sizes.batch);
        let mut reader = reader.not_before(self.offsets.leader_min(partition));
        loop {
            let from = self.offsets.get(partition);
            let chunk = match reader.next().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return Ok(None),
                Err(ConsumeError::Truncated { .. }) => {
                    let to = reader.divergence().unwrap_or(end.min(reader.position().offset).into());
                    if to != from {
                        self.offsets.seek(partition, to, reader.leader_epoch());
                    }
                    if to.offset < from.offset {
                        self.tracker.rewind(Cause::LostRecords, noticed(partition, to.offset), from.offset.0);
                    }
                    return Ok(Some(Stop::Rewound { from, to }));
                }
                Err(error) => return Ok(Some(Stop::Unreadable(SqlError::of_topic(&topic.name, error)))),
            };
            if (LeaderEpoch(0)..from.epoch).contains(&reader.position().epoch) {
                super::sync::log(
                    &self.table.name,
                    &of_loss(partition, from, OffsetAndEpoch { offset: from.offset, ..reader.position() }),
                );
            }
            if !chunk.missed.is_empty() {
                self.offsets.missed += chunk.missed.end.0 - chunk.missed.start.0;
                self.offsets.seek(partition, chunk.missed.end.into(), reader.leader_epoch());
                self.tracker.mark(Cause::MissedRecords, noticed(partition, chunk.missed.end));
            }
            let stop = match self.take(partition, (&chunk, reader.position().epoch)).await {
                Err(TableError::Read(error)) => Some(Stop::Unreadable(error)),
                Err(error @ TableError::Truncate { offset, .. }) => {
                    self.offsets.keyed.get_or_insert_default().stopped_at = Some((partition, offset));
                    Some(Stop::Blocked(error))
                }
                stop => stop?,
            };
            if stop.is_some() {
                self.rows.finish()?;
                return Ok(stop);
            }
            if self.is_full() {
                return Ok(Some(Stop::Full));
            }
        }
    }

    fn is_full(&self) -> bool {
        self.bytes >= COMMITTED_BYTES
            || self.change.added.len() + self.files.count() >= COMMITTED_FILES
            || self.keyed.as_ref().is_some_and(|(_, changes)| changes.is_full())
    }

    /// The offset moves with each batch that goes to the files. The epoch is that of the chunk's last batch.
    async fn take(
        &mut self,
        partition: i32,
        (chunk, epoch): (&Chunk, LeaderEpoch),
    ) -> Result<Option<Stop>, TableError> {
        let mut left = chunk.offsets.clone();
        while let Some(grown) = self.build(partition, (chunk, epoch), &mut left).await? {
            self.rows.finish()?;
            self.adopt(grown).await?;
        }
        Ok((!left.is_empty()).then_some(Stop::Full))
    }

    /// Turns the records that are left into rows, until it is full. Returns the types that the next batch needs, if it
    /// lacks some.
    async fn build(
        &mut self,
        partition: i32,
        (chunk, epoch): (&Chunk, LeaderEpoch),
        left: &mut Range<Offset>,
    ) -> Result<Option<Values>, TableError> {
        let Source { user, topic, access } = self.source;
        let failed = |error| SqlError::of_topic(&topic.name, error);
        let mut records = 0;
        self.learner.forget();
        if let Some((_, changes)) = &mut self.keyed {
            changes.roll_back();
        }
        self.provisional.clone_from(&self.tracker);
        for batch in chunk.batches().map_err(failed)? {
            let batch = batch.map_err(failed)?;
            if batch.header.resets_producers() && left.contains(&batch.header.base_offset) {
                let (offset, timestamp) = (batch.header.base_offset.0, batch.header.max_timestamp.0);
                self.offsets.add_producer_reset(Position { partition, offset, timestamp });
            }
            for record in batch.records(left.clone()) {
                let record = Record::new(partition, &record.map_err(failed)?);
                if records >= BATCH_ROWS || self.rows.bytes() >= self.sizes.batch {
                    if let Some(values) = self.learner.grown(&self.columns.values) {
                        return Ok(Some(values));
                    }
                    left.start = Offset(record.offset);
                    self.flush(partition, left.start, batch.header.partition_leader_epoch).await?;
                    if self.is_full() {
                        return Ok(None);
                    }
                    records = 0;
                }
                records += 1;
                // A column of floats would round the doubles of a new schema without a word.
                let decodes = self.rows.decodes(Part::Value)
                    || self.keyed.as_ref().is_some_and(|(classifier, _)| classifier.decodes(&record, Part::Value));
                let is_new = decodes && self.decoder.lacks(&record, Part::Value).is_some();
                if is_new || self.decoder.lacks(&record, Part::Key).is_some() {
                    for part in Part::BOTH.into_iter().filter(|part| is_new || *part == Part::Key) {
                        user.schemas.prepare((access, &topic.name), &record, part, &mut self.decoder).await?;
                    }
                }
                let mut has_row = true;
                if let Some((classifier, changes)) = &mut self.keyed {
                    let (change, event) = classifier.classify(&record, &mut self.decoder);
                    if change == change::Change::Truncate && topic.partitions.len() > 1 {
                        if let Some(values) = self.learner.grown(&self.columns.values) {
                            return Ok(Some(values));
                        }
                        if left.start.0 < record.offset {
                            self.flush(partition, Offset(record.offset), batch.header.partition_leader_epoch).await?;
                        }
                        let table = self.table.name.clone();
                        return Err(TableError::Truncate { table, partition, offset: record.offset });
                    }
                    if self.columns.mode() == change::Mode::Debezium {
                        self.provisional.observe(record.position(), change, &event);
                    }
                    has_row = matches!(change, change::Change::Upsert(_));
                    changes.push(record.position(), change, event.has_old_key);
                    if let change::Change::Upsert(key) = change
                        && self.provisional.needs_key_check(record.position())
                    {
                        changes.push_snapshot_key(record.position(), key);
                    }
                }
                let is_misfit = has_row && self.rows.push(&record, &mut self.decoder) != Pushed::Fits;
                if self.decoder.take_new_envelope().is_some() || is_new || is_misfit {
                    self.learner.learn(&record, &mut self.decoder);
                }
            }
        }
        if let Some(values) = self.learner.grown(&self.columns.values) {
            return Ok(Some(values));
        }
        if !left.is_empty() {
            left.start = left.end;
            self.flush(partition, left.end, epoch).await?;
        }
        Ok(None)
    }

    async fn flush(&mut self, partition: i32, offset: Offset, epoch: LeaderEpoch) -> Result<(), TableError> {
        self.bytes += self.rows.bytes();
        let batch = self.rows.finish()?;
        self.count(&batch).await?;
        self.files.write(self.route.batch(&batch, &self.files.arrow)?).await?;
        if let Some((_, changes)) = &mut self.keyed {
            changes.confirm(partition, self.offsets.get(partition).offset.0..offset.0);
            self.tracker.clone_from(&self.provisional);
        }
        self.offsets.set(partition, OffsetAndEpoch { offset, epoch });
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn count(&mut self, batch: &RecordBatch) -> Result<(), TableError> {
        let rows = StoredRows::new(self.rows.layout(), batch);
        if !self.rows.layout().is_decoded() {
            let Source { user, topic, access } = self.source;
            let registry = Registry { user: Some(user), access, topic: &topic.name };
            registry.speculate(&rows, &mut self.decoder, &mut self.lookups).await;
        }
        Ok(self.learner.census.sample.count(&rows, &mut self.decoder)?)
    }

    /// Completes the files. After a failure, `result` has none, and they are deleted.
    pub(super) async fn finish(mut self, result: Result<(), TableError>) -> Result<(Change, Tracker), TableError> {
        let result = match result {
            Ok(()) => self.files.finish(&mut self.change.added).await,
            failed => failed,
        };
        if result.is_err() {
            self.files.abandon(&mut self.change.added);
            self.change.discard(self.table).await;
        }
        self.change.properties.push(self.learner.census.property());
        result.map(|()| {
            (Change { columns: Some(self.columns), offsets: Some(self.offsets), ..self.change }, self.tracker)
        })
    }
}

/// The position of something that no record shows.
pub(super) fn noticed(partition: i32, offset: Offset) -> Position {
    Position { partition, offset: offset.0, timestamp: super::now() }
}

/// The warning when a log turns out to be another than the one that was read.
pub(super) fn of_loss(partition: i32, from: OffsetAndEpoch, to: OffsetAndEpoch) -> String {
    let offset = to.offset;
    let what = match offset < from.offset {
        true => format!(
            "lost records starting at offset {offset}, possibly in an unclean leader election. The table keeps them, \
             and also receives the new records at those offsets"
        ),
        false => {
            format!("is missing the leader epoch that was read before offset {offset}, possibly because of compaction")
        }
    };
    let doubt = ". If records before that offset were replaced, the table is missing the replacements";
    format!("warning: partition {partition} {what}{}", if to.epoch == from.epoch { "" } else { doubt })
}
