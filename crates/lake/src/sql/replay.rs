//! Reads the keys of records that a keyed table has already synced.

use std::ops::Range;

use client::{
    Cluster,
    cluster::Topic,
    consumer::{Chunk, RangeReader},
};
use protocol::types::{Offset, TopicPartition};
use registry::codec::Part;

use super::{Access, SqlError, User};
use crate::{
    drift::Position,
    rows::{
        change::{Change, Classifier, Mode},
        decode::{Decoder, Record},
    },
};

pub(crate) struct Replay<'a> {
    user: &'a User,
    topic: &'a Topic,
    access: Access,
    partition: i32,
    reader: RangeReader<'a>,
    classifier: Classifier,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(
        (cluster, user, access): (&'a Cluster, &'a User, Access),
        (topic, mode): (&'a Topic, Mode),
        (partition, offsets): (i32, Range<Offset>),
        fetch_bytes: usize,
    ) -> Self {
        let name = (TopicPartition::new(&topic.name, partition), topic.id);
        let reader = RangeReader::new(cluster, name, (offsets.start.into(), offsets.end), fetch_bytes);
        Self { user, topic, access, partition, reader, classifier: Classifier::new(mode) }
    }

    /// Passes the changes of the next chunk to `visit`. It skips records that the topic has deleted since.
    pub(crate) async fn next(
        &mut self,
        decoder: &mut Decoder,
        mut visit: impl FnMut(Position, Change<'_>),
    ) -> Result<Option<Chunk>, SqlError> {
        let Self { user, topic, access, .. } = *self;
        let failed = |error| SqlError::of_topic(&topic.name, error);
        let Some(chunk) = self.reader.next().await.map_err(failed)? else { return Ok(None) };
        for batch in chunk.batches().map_err(failed)? {
            let batch = batch.map_err(failed)?;
            for record in batch.records(chunk.offsets.clone()) {
                let record = Record::new(self.partition, &record.map_err(failed)?);
                for part in Part::BOTH {
                    if self.classifier.decodes(&record, part) {
                        user.schemas.prepare((access, &topic.name), &record, part, decoder).await?;
                    }
                }
                visit(record.position(), self.classifier.classify(&record, decoder).0);
            }
        }
        tokio::task::yield_now().await;
        Ok(Some(chunk))
    }
}
