//! Collects the other replicas' [reports](TransactionReport) about offsets that are about to be discarded.

use std::task::Poll;

use protocol::{
    messages::describe_producers::{DescribeProducersRequest, PartitionResponse, TopicRequest},
    types::{BrokerId, Monotonic, OffsetRange},
};
use replication::repair::Source;
use server_common::{Destination, PendingResponse, Purpose};
use storage::{OpenTransaction, TransactionReport, UncommittedTransaction};

use super::{Context, sources::REPLICA_TIMEOUT_MS};
use crate::partition::Partition;

#[derive(Debug)]
pub(super) struct Inquiry {
    pub(super) offsets: OffsetRange,
    /// Each with its broker, and whether that is in sync.
    pending: Vec<(BrokerId, bool, PendingResponse)>,
    pub(super) reports: Vec<TransactionReport>,
    /// The brokers that did not provide one, and why.
    pub(super) failed: Vec<(BrokerId, String)>,
}

impl Inquiry {
    pub(super) fn send(cx: &Context<'_>, partition: &Partition, sources: &[Source], offsets: OffsetRange) -> Self {
        let topic =
            TopicRequest { name: partition.topic().to_owned().into(), partition_indexes: vec![partition.index()] };
        let request =
            DescribeProducersRequest { topics: vec![topic], discard_start: offsets.start, discard_end: offsets.end };
        let deadline = cx.now.mono.plus_ms(REPLICA_TIMEOUT_MS);
        let send = |source: &Source| {
            let Source::Replica { id, is_in_sync } = *source else { return None };
            let destination = Destination::Broker { id, purpose: Purpose::Repair };
            Some((id, is_in_sync, cx.outbox.send(destination, request.clone(), deadline)))
        };
        Self { offsets, pending: sources.iter().filter_map(send).collect(), reports: Vec::new(), failed: Vec::new() }
    }

    /// Takes the responses that have arrived. Returns when to poll again unless woken; `None` once it is complete.
    pub(super) fn poll(&mut self, cx: &Context<'_>) -> Option<Monotonic> {
        while let Some((broker, is_in_sync, pending)) = self.pending.last_mut() {
            let Poll::Ready(raw) = pending.poll(cx.now.mono, &cx.waker) else { return Some(pending.deadline()) };
            let response =
                raw.as_ref().map_err(|error| *error).and_then(|raw| raw.read::<DescribeProducersRequest<'_>>());
            match response.as_ref().map(|response| response.topics.first().and_then(|topic| topic.partitions.first())) {
                Ok(Some(data)) if data.error_code.is_none() => self.reports.push(report(data, *is_in_sync)),
                Ok(Some(data)) => self.failed.push((*broker, format!("it returned {}", data.error_code))),
                Ok(None) => self.failed.push((*broker, "its response is empty".to_owned())),
                Err(error) => self.failed.push((*broker, error.to_string())),
            }
            self.pending.pop();
        }
        None
    }
}

fn report(data: &PartitionResponse<'_>, is_in_sync: bool) -> TransactionReport {
    let open = data.open_transactions.iter().map(|open| OpenTransaction {
        producer_id: open.producer_id,
        producer_epoch: open.producer_epoch,
        last_batch: open.last_batch_offset,
        is_indexed: open.is_indexed,
    });
    let uncommitted = data.uncommitted_transactions.iter().map(|it| UncommittedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
        abort_offset: Some(it.abort_offset).filter(|offset| offset.0 >= 0),
    });
    // A replica that is out of sync may have other transactions at these offsets.
    let is_known = is_in_sync && data.knows_outcomes;
    TransactionReport {
        open: open.collect(),
        uncommitted: is_known.then(|| uncommitted.collect()),
        is_compacted: data.is_compacted,
    }
}
