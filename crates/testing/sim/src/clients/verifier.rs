//! A consumer that reads at random offsets from leaders and followers, looks up timestamps, and compares each response
//! with the [ledger](crate::history::Ledger). It may get errors, but no altered or aborted record, and must skip none.

use fastrand::Rng;
use protocol::{
    ErrorCode,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic},
    },
    records::next_batch,
    types::{BrokerId, Offset, Timestamp},
};

use super::{auditor::read_committed, transactor::read};
use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::{CommittedLog, History},
    outcome::Check,
    random::pick,
};

/// How many expired offsets a read may ask for.
const LAG_MAX: i64 = 10;

/// The versions of the requests.
pub(crate) const FETCH: i16 = 12;
pub(crate) const LIST_OFFSETS: i16 = 7;

/// One Fetch request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Read {
    pub(crate) offset: i64,
    pub(crate) is_read_committed: bool,
    pub(crate) max_bytes: i32,
}

impl Read {
    pub(crate) fn request(&self, log: &CommittedLog) -> FetchRequest<'static> {
        let partition = FetchPartition {
            partition: log.partition as i32,
            fetch_offset: Offset(self.offset),
            partition_max_bytes: self.max_bytes,
            ..Default::default()
        };
        let topic = FetchTopic { topic: log.name.clone().into(), partitions: vec![partition], ..Default::default() };
        FetchRequest {
            max_wait_ms: 50,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            isolation_level: self.is_read_committed.into(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Checks the response, and returns the consumer's next offset.
    pub(crate) fn check(&self, response: &FetchResponse<'_>, log: usize, history: &History) -> Result<i64, String> {
        let log = &history.ledger.logs[log];
        let data = response.responses.first().and_then(|topic| topic.partitions.first()).ok_or("an empty response")?;
        match data.error_code {
            ErrorCode::NONE => {}
            // A follower may be behind. The start of each log is checked after every event.
            ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(self.offset),
            code if history.may_refuse(code) => return Ok(self.offset),
            code => return Err(format!("{self:?} fails with {code:?}")),
        }
        let (mut next, mut received) = (self.offset, Vec::new());
        let mut rest = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        // The size limit may cut off the last batch.
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            if batch.base_offset.0 == log.end() && next <= log.end() && batch.next_offset() <= data.high_watermark {
                // The ledger is behind while the leader's directory is deleted.
                return Ok(self.offset);
            }
            match log.compare(&batch) {
                Ok(offsets) => received.extend(offsets),
                Err(_) if log.may_be_stale(&batch) => return Ok(self.offset),
                Err(problem) => return Err(format!("{self:?}: {problem}")),
            }
            if batch.next_offset().0 <= next {
                return Err(format!("{self:?} gets the batch at {} after offset {next}", batch.base_offset));
            }
            (next, rest) = (batch.next_offset().0, behind);
        }
        if next == self.offset && !rest.is_empty() {
            return Err(format!("{self:?} gets {} bytes that are no batch", rest.len()));
        }
        let mut passed = self.offset..next.min(log.end());
        if let Some(offset) = passed.find(|offset| !received.contains(offset) && !log.may_be_skipped(*offset)) {
            return Err(format!("{self:?} skips offset {offset}"));
        }
        if self.is_read_committed {
            let (mut position, mut delivered) = (self.offset, Vec::new());
            read_committed(&mut position, data, |offset, _| {
                delivered.push(offset);
                Ok(())
            })?;
            // A restarted replica acts on a marker before it is committed, because the coordinator has already decided.
            received.retain(|offset| !log.is_undecided(*offset) && !log.record(*offset).was_reopened);
            received.retain(|offset| !log.may_be_presumed_aborted(*offset) && !log.record(*offset).may_be_exposed);
            let mut records =
                received.iter().filter(|offset| **offset >= self.offset && !log.record(**offset).is_marker);
            if let Some(offset) = records.find(|offset| delivered.contains(offset) == log.record(**offset).is_aborted) {
                let what = if log.record(*offset).is_aborted { "gets the aborted" } else { "drops the committed" };
                return Err(format!("{self:?} {what} record at {offset}: {:?}", data.aborted_transactions));
            }
        }
        Ok(next)
    }
}

/// One ListOffsets request, for the timestamp of a committed record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lookup(Timestamp);

impl Lookup {
    pub(crate) fn draw(log: &CommittedLog, rng: &mut Rng) -> Option<Self> {
        let timestamp = log.record(rng.choice(0..log.end() as usize)? as i64).timestamp;
        // An abandoned offset has none, and -1 would ask for the end of the log.
        (timestamp != Timestamp::NONE).then_some(Self(timestamp))
    }

    pub(crate) fn request(&self, log: &CommittedLog) -> ListOffsetsRequest<'static> {
        let partitions = vec![ListOffsetsPartition {
            partition_index: log.partition as i32,
            timestamp: self.0,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic { name: log.name.clone().into(), partitions }];
        ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..Default::default() }
    }

    /// A consumer that starts at the returned offset must not miss a record of that time.
    pub(crate) fn check(
        &self,
        response: &ListOffsetsResponse<'_>,
        log: usize,
        history: &History,
    ) -> Result<(), String> {
        let log = &history.ledger.logs[log];
        let found = response.topics.first().and_then(|topic| topic.partitions.first()).ok_or("an empty response")?;
        match found.error_code {
            ErrorCode::NONE => {}
            ErrorCode::CORRUPT_MESSAGE if history.ledger.was_corrupted || history.a_disk_failed => return Ok(()),
            code if history.may_refuse(code) => return Ok(()),
            code => return Err(format!("{self:?} fails with {code:?}")),
        }
        let is_missed = |offset: &i64| {
            let record = log.record(*offset);
            record.timestamp >= self.0 && !record.is_marker && !log.may_be_skipped(*offset)
        };
        match (0..found.offset.0.min(log.end())).find(is_missed) {
            Some(offset) => Err(format!("{self:?} returns {}, and skips offset {offset}", found.offset)),
            None => Ok(()),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Read(Read),
    Lookup(Lookup),
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Verifier {
    links: Links<(usize, Request)>,
    pace_us: u64,
}

impl Verifier {
    pub(crate) fn new(name: String, pace_us: u64) -> Self {
        Self { links: Links::new(name), pace_us }
    }

    fn send(&mut self, cx: &mut Cx<'_>) {
        let log = cx.rng.usize(..cx.history.ledger.logs.len());
        let committed = &cx.history.ledger.logs[log];
        // A slow consumer falls behind retention, which a follower may not have heard of yet.
        let first = (committed.trim_requested - if committed.retention_ms.is_some() { LAG_MAX } else { 0 }).max(0);
        let (topic, partition, offsets) = (committed.topic, committed.partition, first..=committed.end());
        let lookup = Lookup::draw(committed, cx.rng).filter(|_| cx.rng.u8(..5) == 0);
        let anybody = pick(cx.rng, cx.nodes);
        let to =
            if lookup.is_some() || cx.rng.bool() { self.links.leader(cx, topic, partition) } else { Some(anybody) };
        let Some(to) = to.filter(|to| self.links.reach(cx, *to)) else {
            return self.links.pause(cx, self.pace_us);
        };
        if let Some(lookup) = lookup {
            let request = lookup.request(&cx.history.ledger.logs[log]);
            return self.links.send(cx, to, &request, LIST_OFFSETS, (log, Request::Lookup(lookup)));
        }
        let max_bytes = pick(cx.rng, &[1, 1_000, 1 << 20, 1 << 20]);
        let read = Read { offset: cx.rng.i64(offsets), is_read_committed: cx.rng.u8(..4) > 0, max_bytes };
        let request = read.request(&cx.history.ledger.logs[log]);
        self.links.send(cx, to, &request, FETCH, (log, Request::Read(read)));
    }
}

fn check(log: usize, request: Request, from: BrokerId, body: &[u8], history: &History) -> Result<(), String> {
    let committed = &history.ledger.logs[log];
    // A broker that is cut off cannot know that a newer leader has deleted expired remote segments.
    let is_outdated = committed.leader_epochs.get(&from).copied() < committed.last_leader_epoch;
    let misses_segment = |code: Option<ErrorCode>| {
        code == Some(ErrorCode::KAFKA_STORAGE_ERROR) && history.has_tiers && committed.trim_requested > 0 && is_outdated
    };
    match request {
        Request::Read(fetch) => {
            let response = read::<FetchRequest<'_>>(body, FETCH)?;
            let code = response.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).next();
            if misses_segment(code) { Ok(()) } else { fetch.check(&response, log, history).map(drop) }
        }
        Request::Lookup(lookup) => {
            let response = read::<ListOffsetsRequest<'_>>(body, LIST_OFFSETS)?;
            let code = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).next();
            if misses_segment(code) { Ok(()) } else { lookup.check(&response, log, history) }
        }
    }
}

impl Client for Verifier {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if let Heard::Answer(from, (log, request), body) = self.links.on(input, cx) {
            if let Err(problem) = check(log, request, from, &body, cx.history) {
                let name = &cx.history.ledger.logs[log].dir_name;
                cx.history.fail(Check::Reads, format!("{name} on broker {from}: {problem}"));
            }
            self.links.pause(cx, self.pace_us);
        }
        // After the faults, the nodes have to find the remaining corruption without a consumer's help.
        if self.links.is_free() && !cx.is_ending {
            self.send(cx);
        }
    }

    fn is_done(&self, _: &History) -> bool {
        true
    }
}
