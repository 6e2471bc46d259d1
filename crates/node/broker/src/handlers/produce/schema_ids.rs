//! Batches for topics that check schema ids. One with an id that this node does not know waits until the node has read
//! `_schemas` to its end: the producer may have registered the schema at another node a moment ago.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator_runtime::MemoryReservation;
use protocol::{
    ErrorCode,
    records::{
        ValidatedBatch,
        schema_ids::{self, SchemaIdUses, SubjectNameStrategy},
    },
    types::{Monotonic, Now},
};
use replica_manager::{Partition, PartitionConfig};
use server_common::{PendingResult, ResponseBudget, promise};

use super::{AppendInfo, ProduceError, ResponseBuilder, ResponseIndex};
use crate::node::{Node, Schemas};

/// The reader gives up earlier. This matters only if it is stuck.
const REFRESH_TIMEOUT_MS: u64 = 10_000;

/// The ids of a batch that are not known to be its topic's.
pub(super) struct UnknownSchemaIds {
    ids: SchemaIdUses,
    strategies: [Option<SubjectNameStrategy>; 2],
    schemas: Arc<dyn Schemas>,
}

impl UnknownSchemaIds {
    /// # Errors
    /// A record has no id.
    pub(super) fn find(
        node: &Node,
        partition: &Partition,
        config: &PartitionConfig,
        batch: &ValidatedBatch<'_>,
        now: Now,
    ) -> Result<Option<Self>, ProduceError> {
        let strategies = config.topic.schema_validation;
        if strategies == [None; 2] {
            return Ok(None);
        }
        let ids =
            schema_ids::find(&batch.bytes, strategies.map(|it| it.is_some()), config.rules.decompressed_bytes_max);
        let ids = ids.map_err(|error| ProduceError::Invalid { error, log_start: partition.log_start() })?;
        let schemas = Arc::clone(
            node.schemas
                .get()
                .ok_or_else(|| schemas_unavailable(partition, batch, "this node has no schema reader", now))?,
        );
        let mut unknown_schemas = Self { ids, strategies, schemas };
        unknown_schemas.remove_known(partition);
        Ok((!unknown_schemas.ids.is_empty()).then_some(unknown_schemas))
    }

    fn remove_known(&mut self, partition: &Partition) {
        self.ids.retain(|&(is_key, id), _| {
            let strategy = self.strategies[usize::from(!is_key)];
            !strategy.is_some_and(|strategy| self.schemas.accepts(partition.topic(), is_key, strategy, id))
        });
    }

    /// Decides, after the attempt to read `_schemas`.
    ///
    /// # Errors
    /// An id is not the topic's, or that is still not known.
    pub(super) fn check_after_refresh(
        &mut self,
        partition: &Partition,
        batch: &ValidatedBatch<'_>,
        read: &Result<(), String>,
        now: Now,
    ) -> Result<(), ProduceError> {
        self.remove_known(partition);
        match read {
            _ if self.ids.is_empty() => Ok(()),
            Ok(()) => Err(ProduceError::Invalid {
                error: schema_ids::unknown_ids_error(&self.ids),
                log_start: partition.log_start(),
            }),
            Err(why) => Err(schemas_unavailable(partition, batch, why, now)),
        }
    }
}

/// Clients retry this error after a while.
pub(super) fn schemas_unavailable(
    partition: &Partition,
    batch: &ValidatedBatch<'_>,
    why: &str,
    now: Now,
) -> ProduceError {
    partition.record_retriable_rejection(&batch.header, now.wall);
    let reason = format!("the topic validates schema IDs, but _schemas cannot be read: {why}").into();
    ProduceError::Unverified { code: ErrorCode::NOT_ENOUGH_REPLICAS, reason }
}

/// A batch that waits only for `_schemas`. It owns its bytes.
pub(super) struct BatchAwaitingSchemas {
    pub(super) partition: Arc<Partition>,
    pub(super) batch: ValidatedBatch<'static>,
    pub(super) guard: Option<storage::VerificationGuard>,
    pub(super) unknown_schemas: UnknownSchemaIds,
    pub(super) _memory: MemoryReservation,
}

/// The read of `_schemas` that a request waits for.
pub(super) struct SchemaRefresh {
    awaiting_schemas: Vec<(ResponseIndex, Box<BatchAwaitingSchemas>)>,
    refreshed: PendingResult<Result<(), String>>,
    pub(super) deadline: Monotonic,
}

impl SchemaRefresh {
    pub(super) fn begin(
        node: &Node,
        awaiting_schemas: Vec<(ResponseIndex, Box<BatchAwaitingSchemas>)>,
        now: Now,
    ) -> Self {
        let (done, refreshed) = promise();
        if let Some(schemas) = node.schemas.get() {
            schemas.refresh(done);
        }
        Self { awaiting_schemas, refreshed, deadline: now.mono.plus_ms(REFRESH_TIMEOUT_MS) }
    }

    /// Passes the batches whose ids are known by now to `write`, and returns how the read has ended.
    pub(super) fn poll(
        &mut self,
        builder: &mut ResponseBuilder,
        write: impl Fn(&BatchAwaitingSchemas, i16) -> Result<AppendInfo, ProduceError>,
        now: Now,
        waker: &Waker,
    ) -> Poll<Result<(), String>> {
        let read = match self.refreshed.poll(waker) {
            Poll::Pending if now.mono < self.deadline => return Poll::Pending,
            Poll::Ready(Ok(read)) => read,
            Poll::Pending | Poll::Ready(Err(_)) => Err("the read timed out".to_owned()),
        };
        for (position, mut batch) in self.awaiting_schemas.drain(..) {
            let appended = batch
                .unknown_schemas
                .check_after_refresh(&batch.partition, &batch.batch, &read, now)
                .and_then(|()| write(&batch, builder.acks));
            builder.set_result(position, appended, &ResponseBudget::new(RECORD_ERRORS_BYTES));
        }
        Poll::Ready(read)
    }
}

/// How much of a response may list the refused records of one batch.
pub(super) const RECORD_ERRORS_BYTES: usize = 4096;
