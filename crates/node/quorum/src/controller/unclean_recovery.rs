//! Asks brokers where their logs end, for partitions whose in-sync replicas have all stopped uncleanly.
//!
//! It sends ListOffsets as a debugging client (replica id -2). Any broker serves that, even one of Apache Kafka, and
//! without leading the partition. The decisions are in `metadata::controller::unclean_recovery`.

use std::{sync::Arc, task::Waker};

use metadata::{
    Controller,
    controller::unclean_recovery::{LogEnd, PartitionKey, Question},
};
use protocol::{
    ErrorCode,
    backoff::ExponentialBackoff,
    messages::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now, OffsetRange, Timestamp},
};
use server_common::{Destination, NoResponse, Outbox, Purpose, RawResponse, RequestSlot};

use super::QuorumController;

/// How many logs to ask for at once. A broker that was killed opens them one after the other.
const LOGS_MAX: usize = 200;

/// How long a broker may take to open them.
const RESPONSE_TIMEOUT_MS: u64 = 60_000;

/// The backoff for a broker that did not respond, or did not report all partitions.
const RETRY_MS: u64 = 500;

/// The replica id of a debugging client.
const DEBUGGING: BrokerId = BrokerId(-2);

/// The timestamp that asks for the end of a log.
const LATEST: Timestamp = Timestamp(-1);

/// Questions, with the names of their topics.
type Named = Vec<(Question, Arc<str>)>;

/// The progress of the questions to one broker.
#[derive(Debug)]
struct Inquiry {
    /// The request in progress, with the broker epoch in which it was sent.
    slot: RequestSlot<(i64, Named)>,
    /// The last partition that the broker was asked for.
    after: Option<PartitionKey>,
    /// Whether the broker was asked for all partitions.
    is_done: bool,
    /// Whether it has failed to report some of them since the first page.
    is_incomplete: bool,
}

impl Inquiry {
    fn new() -> Self {
        let slot = RequestSlot::new(ExponentialBackoff::fixed(RETRY_MS));
        Self { slot, after: None, is_done: false, is_incomplete: false }
    }

    /// After the last page, plans another round if an earlier one was incomplete.
    fn end_page(&mut self, now: Monotonic) {
        if self.is_done && self.is_incomplete {
            self.slot.back_off(now);
        }
    }
}

/// The questions to all brokers.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    brokers: SortedMap<BrokerId, Inquiry>,
    /// The [version](Controller::unclean_recovery_version) of the partitions that they were asked for.
    version: Option<u64>,
}

impl Inquiries {
    /// Takes responses, and returns the partitions that they say something new about.
    fn listen(&mut self, controller: &mut Controller, now: Monotonic, waker: &Waker) -> Vec<PartitionKey> {
        let mut known = Vec::new();
        for (&id, inquiry) in &mut self.brokers {
            let Some((response, (epoch, partitions))) = inquiry.slot.poll(now, waker) else { continue };
            let (ends, unknown) = response.and_then(|response| ends(&response, &partitions)).unwrap_or_default();
            if ends.len() < partitions.len() || ends.iter().any(|(_, end)| end.is_none()) {
                inquiry.is_incomplete = true;
                inquiry.slot.back_off(now);
            }
            controller.note_log_ends(id, epoch, &ends);
            controller.note_unknown_logs(id, epoch, &unknown);
            known.extend(ends.into_iter().map(|(question, _)| question).chain(unknown).map(|question| question.key));
            inquiry.end_page(now);
        }
        known
    }

    /// Asks each broker the next question, if there is one.
    fn ask(&mut self, controller: &Controller, outbox: &Outbox, now: Monotonic, waker: &Waker) {
        let version = controller.unclean_recovery_version();
        let is_new = self.version.replace(version) != Some(version);
        let cluster = &controller.image().cluster;
        self.brokers.retain(|id, _| cluster.is_active(*id));
        for broker in cluster.brokers.values().filter(|broker| broker.is_active()) {
            let inquiry = self.brokers.entry(broker.id).or_insert_with(Inquiry::new);
            if is_new || inquiry.is_done && inquiry.is_incomplete && inquiry.slot.is_ready(now) {
                (inquiry.after, inquiry.is_done, inquiry.is_incomplete) = (None, false, false);
            }
            if inquiry.is_done || !inquiry.slot.is_ready(now) {
                continue;
            }
            inquiry.slot.end_backoff();
            let partitions = controller.logs_to_compare(broker.id, inquiry.after, LOGS_MAX);
            inquiry.is_done = partitions.len() < LOGS_MAX;
            let Some((last, _)) = partitions.last() else {
                inquiry.end_page(now);
                continue;
            };
            inquiry.after = Some(last.key);
            let destination = Destination::Broker { id: broker.id, purpose: Purpose::LogEnds };
            let mut asked = outbox.send(destination, question(&partitions), now.plus_ms(RESPONSE_TIMEOUT_MS));
            // Poll once, so that the response wakes the caller.
            if asked.poll(now, waker).is_pending() {
                inquiry.slot.send(asked, (broker.epoch, partitions));
            } else {
                (inquiry.after, inquiry.is_done, inquiry.is_incomplete) = (None, true, true);
                inquiry.slot.back_off(now);
            }
        }
    }

    /// When to go on, if no response arrives earlier.
    fn due(&self) -> Option<Monotonic> {
        self.brokers.values().filter_map(|inquiry| inquiry.slot.next_deadline(true)).min()
    }
}

fn question(partitions: &Named) -> ListOffsetsRequest<'static> {
    let topics = partitions.chunk_by(|(one, _), (next, _)| one.key.0 == next.key.0).map(|of_topic| {
        let partitions = of_topic.iter().map(|(question, _)| ListOffsetsPartition {
            partition_index: question.key.1,
            current_leader_epoch: question.leader_epoch,
            timestamp: LATEST,
            ..Default::default()
        });
        ListOffsetsTopic { name: of_topic[0].1.to_string().into(), partitions: partitions.collect() }
    });
    ListOffsetsRequest { replica_id: DEBUGGING, topics: topics.collect(), ..ListOffsetsRequest::default() }
}

/// Where logs end; `None` for one that has failed.
type Ends = Vec<(Question, Option<LogEnd>)>;

/// The ends of the logs in a response, as far as the broker has them, and the partitions that it does not know.
fn ends(raw: &RawResponse, partitions: &Named) -> Result<(Ends, Vec<Question>), NoResponse> {
    let response = raw.read::<ListOffsetsRequest<'_>>()?;
    let asked: SortedMap<(&str, i32), Question> =
        partitions.iter().map(|(question, name)| ((&**name, question.key.1), *question)).collect();
    let (mut ends, mut unknown) = (Vec::with_capacity(partitions.len()), Vec::new());
    for topic in &response.topics {
        let name = topic.name.to_text();
        for partition in &topic.partitions {
            let Some(&question) = asked.get(&(&*name, partition.partition_index)) else { continue };
            match partition.error_code {
                ErrorCode::NONE => ends.push((question, Some(partition.into()))),
                ErrorCode::KAFKA_STORAGE_ERROR => ends.push((question, None)),
                ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => unknown.push(question),
                // It cannot open its log yet, or does not know the epoch.
                _ => {}
            }
        }
    }
    Ok((ends, unknown))
}

impl QuorumController {
    /// See [`Controller::blocked_recoveries`]. Empty unless this controller is active.
    #[must_use]
    pub fn blocked_recoveries(&self) -> Vec<(PartitionKey, OffsetRange)> {
        self.lock_active()
            .as_ref()
            .map(|active| active.controller.blocked_recoveries(&active.sessions))
            .unwrap_or_default()
    }

    /// Compares the logs of partitions without a leader, if this node leads the quorum, and elects the replicas with
    /// the longest.
    ///
    /// # Returns
    /// When to call this again, unless `waker` is woken earlier.
    pub fn compare_logs(&self, outbox: &Outbox, now: Now, waker: &Waker) -> Option<Monotonic> {
        let mut locked = self.lock_active();
        let active = locked.as_mut()?;
        let known = active.inquiries.listen(&mut active.controller, now.mono, waker);
        for keys in known.chunks(LOGS_MAX) {
            let outcome = active.controller.elect_longest_logs(keys, &active.sessions);
            if outcome.records.is_empty() {
                continue;
            }
            match active.append(&self.quorum, outcome, super::ALL_DIED.into(), now) {
                Ok(_) => {}
                Err(super::AppendFailed::NotLeader) => return None,
                Err(error) => {
                    drop(locked);
                    self.quorum.failed(error);
                    return None;
                }
            }
        }
        active.inquiries.ask(&active.controller, outbox, now.mono, waker);
        active.inquiries.due()
    }
}
