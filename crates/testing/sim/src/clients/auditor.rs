//! A reader with `read_committed`, for all partitions of a topic that transactions write to, from beginning to end.
//!
//! Source: Kafka `CompletedFetch.nextFetchedRecord`.

use protocol::{
    ErrorCode, api,
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData},
    records::{ControlRecordType, next_batch},
    sorted::SortedSet,
    types::{LeaderEpoch, Offset},
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::History,
    outcome::Check,
};

/// The version of Fetch.
pub(crate) const FETCH: i16 = 12;

/// Fetches the committed records of a partition from an offset on. The epoch makes sure that no follower answers in the
/// leader's place, because it may not have that offset yet.
pub(crate) fn fetch_committed(
    topic: &str,
    partition: usize,
    current_leader_epoch: LeaderEpoch,
    offset: i64,
) -> FetchRequest<'static> {
    let partition = FetchPartition {
        partition: partition as i32,
        current_leader_epoch,
        fetch_offset: Offset(offset),
        partition_max_bytes: 2_000,
        ..Default::default()
    };
    FetchRequest {
        max_wait_ms: 20,
        min_bytes: 1,
        max_bytes: 2_000,
        isolation_level: 1,
        topics: vec![FetchTopic { topic: topic.to_owned().into(), partitions: vec![partition], ..Default::default() }],
        ..Default::default()
    }
}

/// Calls `each` with the committed records in a response, from `position` on, and moves `position` behind them.
pub(crate) fn read_committed(
    position: &mut i64,
    data: &PartitionData<'_>,
    mut each: impl FnMut(i64, &[u8]) -> Result<(), String>,
) -> Result<(), String> {
    let mut to_come = data.aborted_transactions.clone().unwrap_or_default();
    to_come.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let mut aborted = SortedSet::new();
    let mut rest = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
    while let Ok(Some((batch, behind))) = next_batch(rest) {
        rest = behind;
        if !batch.crc_is_valid() || batch.next_offset() > data.last_stable_offset {
            return Err(format!("a batch at {} that must not be read", batch.base_offset));
        }
        while let Some(next) = to_come.pop_if(|next| next.first_offset <= batch.last_offset()) {
            aborted.insert(next.producer_id);
        }
        for record in batch.records(batch.body()) {
            let record = record.map_err(|error| format!("{error:?}"))?;
            if batch.attributes.is_control() {
                if record.key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::Abort) {
                    aborted.remove(&batch.producer_id);
                }
            } else if record.offset.0 >= *position && !aborted.contains(&batch.producer_id) {
                each(record.offset.0, record.value.unwrap_or_default())?;
            }
        }
        *position = (*position).max(batch.next_offset().0);
    }
    Ok(())
}

#[derive(Clone, Debug, Default)]
struct Place {
    position: i64,
    /// Whether the last fetch reached the end of the log, with no open transaction in the way.
    is_at_end: bool,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Auditor {
    links: Links<usize>,
    topic: usize,
    /// Whether the topic holds copies of another topic's records.
    has_copies: bool,
    places: Vec<Place>,
    /// The partition to fetch next.
    next: usize,
    pace_us: u64,
}

impl Auditor {
    /// Reads `topic`. `has_copies`: it holds copies of another topic's records.
    #[must_use]
    pub(crate) fn new(name: String, topic: usize, has_copies: bool, pace_us: u64, history: &History) -> Self {
        let places = vec![Place::default(); history.topics[topic].partitions.len()];
        Self { links: Links::new(name), topic, has_copies, places, next: 0, pace_us }
    }

    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if !self.links.is_free() {
            return;
        }
        let at = self.next;
        let leader = self.links.leader(cx, self.topic, at);
        let Some(leader) = leader.filter(|leader| self.links.reach(cx, *leader)) else { return };
        let name = cx.history.topics[self.topic].name.clone();
        let epoch = self.links.epoch(cx.history, self.topic, at);
        let request = fetch_committed(&name, at, epoch, self.places[at].position);
        self.links.send(cx, leader, &request, FETCH, at);
    }

    fn take(&mut self, at: usize, body: &[u8], cx: &mut Cx<'_>) -> Result<(), String> {
        let answer = api::decode_response::<FetchRequest<'_>>(body, FETCH).map_err(|error| format!("{error:?}"))?.1;
        let data = answer.responses.first().and_then(|topic| topic.partitions.first()).ok_or("nothing was answered")?;
        match data.error_code {
            ErrorCode::NONE => {
                let History { transactions, copies, .. } = &mut *cx.history;
                let Place { position, is_at_end } = &mut self.places[at];
                read_committed(position, data, |offset, value| {
                    if self.has_copies {
                        copies.was_read(transactions, at, offset, value)
                    } else {
                        transactions.was_read(at, offset, value)
                    }
                })?;
                *is_at_end = *position >= data.high_watermark.0;
                Ok(())
            }
            code if cx.history.may_refuse(code) => {
                self.links.doubt(cx);
                Ok(())
            }
            code => Err(format!("at {}: {code:?}", self.places[at].position)),
        }
    }
}

impl Client for Auditor {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if let Heard::Answer(_, at, body) = self.links.on(input, cx) {
            let before = self.places[at].position;
            if let Err(what) = self.take(at, &body, cx) {
                cx.history.fail(Check::Transactions, format!("{}: partition {at}: {what}", self.links.name()));
            }
            let has_advanced = self.places[at].position > before;
            // In the end, it must not linger at idle partitions while this one has a backlog.
            if !(cx.is_ending && has_advanced) {
                self.next = (at + 1) % self.places.len();
            }
            self.links.pause(cx, cx.consumer_pace_us(self.pace_us, has_advanced));
        }
        self.go_on(cx);
    }

    /// Whether it has read everything that was committed, up to the end of each partition.
    fn is_done(&self, history: &History) -> bool {
        let is_whole = if self.has_copies {
            history.copies.missing(&history.transactions).is_none()
        } else {
            history.transactions.are_read()
        };
        is_whole && self.places.iter().all(|place| place.is_at_end)
    }
}
