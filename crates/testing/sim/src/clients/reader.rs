//! A reader without a group, for all partitions of some topics. Where the protocol version has them, it uses fetch
//! sessions, one with each leader.
//!
//! It reads on from its position and so sees every record once. Now and then it returns to the beginning, where it must
//! see the same records again.

use fastrand::Rng;
use protocol::{
    ErrorCode, api,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
    },
    records::next_batch,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp, Uuid},
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::History,
    random::pick,
};

/// The timestamp with which ListOffsets returns the first offset.
const EARLIEST: Timestamp = Timestamp(-2);

/// The timestamp with which ListOffsets returns the high watermark.
const LATEST: Timestamp = Timestamp(-1);

/// More than any batch in the simulator has.
const DECOMPRESSED_MAX: usize = 1 << 20;

#[derive(Debug)]
struct Place {
    topic: usize,
    partition: usize,
    position: i64,
    /// The last high watermark from this leader, with its epoch and the partition's losses at that time.
    high_watermark: Option<(LeaderEpoch, i64, u32)>,
    /// The highest high watermark from any leader, and the partition's losses at that time.
    highest: (i64, u32),
    wants_earliest: bool,
    /// Whether to ask for the latest offset. Readers in a cluster do that now and then: it must not fall when the
    /// leader changes.
    wants_latest: bool,
    /// Whether the position may have been out of range when it was last fetched.
    may_be_out_of_range: bool,
}

/// A fetch session with one node.
#[derive(Debug, Default)]
struct Session {
    /// The session's id and next epoch. 0 and 0 ask for a new session.
    id: (i32, i32),
    /// The position and leader epoch that the node knows for each place.
    told: SortedMap<usize, (i64, LeaderEpoch)>,
}

#[derive(Debug)]
enum Kept {
    Fetch,
    Earliest {
        place: usize,
    },
    /// The answer must be at least `least`, unless the partition has more than `losses` losses by then.
    Latest {
        place: usize,
        least: i64,
        losses: u32,
    },
}

/// A reader.
#[derive(Debug)]
pub(crate) struct Reader {
    links: Links<Kept>,
    version: i16,
    places: Vec<Place>,
    sessions: SortedMap<BrokerId, Session>,
    /// Places whose leader has refused, until the client has new metadata.
    refused: SortedSet<usize>,
    /// Whether it waits for a timer before the next request.
    is_resting: bool,
    max_bytes: i32,
    max_wait_ms: i32,
    pace_us: u64,
}

impl Reader {
    /// Reads `topics` from the beginning.
    #[must_use]
    pub(crate) fn new(name: String, topics: &[usize], pace_us: u64, history: &History, rng: &mut Rng) -> Self {
        let places = topics.iter().flat_map(|&topic| {
            (0..history.topics[topic].partitions.len()).map(move |partition| Place {
                topic,
                partition,
                position: 0,
                high_watermark: None,
                highest: (0, 0),
                wants_earliest: false,
                wants_latest: false,
                may_be_out_of_range: false,
            })
        });
        Self {
            links: Links::new(name),
            version: pick(rng, &[4, 7, 11, 12, 13, 17]),
            places: places.collect(),
            sessions: SortedMap::new(),
            refused: SortedSet::new(),
            is_resting: false,
            max_bytes: pick(rng, &[1, 3_000, 1 << 20]),
            max_wait_ms: pick(rng, &[0, 20, 500]),
            pace_us,
        }
    }

    fn positions(&self) -> Vec<i64> {
        self.places.iter().map(|place| place.position).collect()
    }

    /// Sends a request to each leader that has none in flight.
    fn go_on(&mut self, cx: &mut Cx<'_>) {
        let mut led = SortedMap::<BrokerId, Vec<usize>>::new();
        for (i, place) in self.places.iter().enumerate().filter(|(i, _)| !self.refused.contains(i)) {
            if let Some(leader) = self.links.leader(cx, place.topic, place.partition) {
                led.entry(leader).or_default().push(i);
            }
        }
        for (leader, places) in led {
            if self.links.reach(cx, leader) && self.links.under_way_to(leader) == 0 {
                let asks = |place: &Place| place.wants_earliest || place.wants_latest;
                match places.iter().find(|place| asks(&self.places[**place])) {
                    Some(place) => self.ask_for_offset(leader, *place, cx),
                    None => self.fetch(leader, &places, cx),
                }
            }
        }
    }

    fn ask_for_offset(&mut self, leader: BrokerId, place: usize, cx: &mut Cx<'_>) {
        let Place { topic, partition, wants_earliest, highest: (least, losses), .. } = self.places[place];
        // Name the epoch: a former leader that does not know about its successor would return less.
        let (timestamp, current_leader_epoch, kept) = if wants_earliest {
            (EARLIEST, LeaderEpoch::NONE, Kept::Earliest { place })
        } else {
            (LATEST, self.links.epoch(cx.history, topic, partition), Kept::Latest { place, least, losses })
        };
        let partitions = vec![ListOffsetsPartition {
            partition_index: partition as i32,
            current_leader_epoch,
            timestamp,
            ..Default::default()
        }];
        let name = Str::from(cx.history.topics[topic].name.clone());
        let topics = vec![ListOffsetsTopic { name, partitions }];
        let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..Default::default() };
        self.links.send(cx, leader, &request, 7, kept);
    }

    fn fetch(&mut self, leader: BrokerId, places: &[usize], cx: &mut Cx<'_>) {
        let session = self.sessions.entry(leader).or_default();
        if !session.told.keys().eq(places) {
            // The partitions have changed, so start a new session.
            *session = Session::default();
        }
        let is_full = session.id.1 <= 0;
        let mut topics = Vec::<FetchTopic<'static>>::new();
        for &i in places {
            let place = &mut self.places[i];
            let log = &cx.history.topics[place.topic].partitions[place.partition];
            place.may_be_out_of_range = log.may_be_out_of_range(place.position);
            let epoch = self.links.epoch(cx.history, place.topic, place.partition);
            let here = (place.position, epoch);
            if session.told.insert(i, here) == Some(here) && !is_full {
                continue;
            }
            let asked = FetchPartition {
                partition: place.partition as i32,
                current_leader_epoch: epoch,
                fetch_offset: Offset(place.position),
                partition_max_bytes: self.max_bytes,
                ..Default::default()
            };
            let topic = &cx.history.topics[place.topic];
            let (name, topic_id) =
                if self.version >= 13 { (Str::EMPTY, topic.id) } else { (Str::from(topic.name.clone()), Uuid::ZERO) };
            match topics.last_mut() {
                Some(last) if (&last.topic, last.topic_id) == (&name, topic_id) => last.partitions.push(asked),
                _ => topics.push(FetchTopic { topic: name, topic_id, partitions: vec![asked] }),
            }
        }
        let request = FetchRequest {
            max_wait_ms: self.max_wait_ms,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            session_id: session.id.0,
            session_epoch: session.id.1,
            topics,
            ..Default::default()
        };
        self.links.send(cx, leader, &request, self.version, Kept::Fetch);
    }

    fn fetched(&mut self, from: BrokerId, body: &[u8], cx: &mut Cx<'_>) {
        let response = match api::decode_response::<FetchRequest<'_>>(body, self.version) {
            Ok((_, response)) => response,
            Err(error) => return cx.history.violated(format!("{}: {error:?}", self.links.name())),
        };
        let session = self.sessions.entry(from).or_default();
        match response.error_code {
            ErrorCode::NONE if response.session_id != 0 => session.id = (response.session_id, session.id.1 + 1),
            // The node gave no session, or has dropped it. Start a new one.
            ErrorCode::NONE | ErrorCode::FETCH_SESSION_ID_NOT_FOUND => session.id = (0, 0),
            other => cx.history.violated(format!("{}: a fetch failed: {other:?}", self.links.name())),
        }
        self.take(from, &response, cx);
    }

    fn earliest(&mut self, i: usize, body: &[u8], cx: &mut Cx<'_>) {
        let answer = match api::decode_response::<ListOffsetsRequest<'_>>(body, 7) {
            Ok((_, answer)) => answer,
            Err(error) => return cx.history.violated(format!("{}: {error:?}", self.links.name())),
        };
        let answer = &answer.topics[0].partitions[0];
        match answer.error_code {
            ErrorCode::NONE => {
                self.places[i].position = answer.offset.0;
                self.places[i].wants_earliest = false;
            }
            code if cx.history.may_refuse(code) => {
                self.refused.insert(i);
                self.links.doubt(cx);
            }
            _ => cx.history.violated(format!("{}: no earliest offset: {answer:?}", self.links.name())),
        }
    }

    fn latest(&mut self, i: usize, (least, losses): (i64, u32), body: &[u8], cx: &mut Cx<'_>) {
        let answer = match api::decode_response::<ListOffsetsRequest<'_>>(body, 7) {
            Ok((_, answer)) => answer,
            Err(error) => return cx.history.violated(format!("{}: {error:?}", self.links.name())),
        };
        let answer = &answer.topics[0].partitions[0];
        self.places[i].wants_latest = false;
        let topic = &cx.history.topics[self.places[i].topic];
        match answer.error_code {
            ErrorCode::NONE
                if answer.offset.0 >= least || topic.partitions[self.places[i].partition].losses > losses => {}
            code if cx.history.may_refuse(code) => {
                self.refused.insert(i);
                self.links.doubt(cx);
            }
            _ => {
                let what = format!("{}: {} ends at least at {least}: {answer:?}", self.links.name(), topic.name);
                cx.history.violated(what);
            }
        }
    }

    fn take(&mut self, from: BrokerId, response: &FetchResponse<'_>, cx: &mut Cx<'_>) {
        for topic in &response.responses {
            for data in &topic.partitions {
                let place = self.places.iter().position(|place| {
                    let known = &cx.history.topics[place.topic];
                    (if self.version >= 13 { topic.topic_id == known.id } else { topic.topic == *known.name.as_str() })
                        && data.partition_index == place.partition as i32
                });
                let Some(i) = place else {
                    cx.history.violated(format!("{}: an answer nobody asked for", self.links.name()));
                    continue;
                };
                let place = &mut self.places[i];
                let asked = self.sessions.get(&from).and_then(|session| session.told.get(&i));
                if asked.is_some_and(|(position, _)| *position > place.position) {
                    // It has rewound meanwhile, with another leader.
                    continue;
                }
                let epoch = asked.map_or(LeaderEpoch::NONE, |(_, epoch)| *epoch);
                if cx.history.is_cluster && self.version < 9 {
                    // This version does not send the epoch, so the response may come from a later one.
                    place.high_watermark = None;
                }
                if !place.take(data, self.version, epoch, cx, self.links.name()) {
                    self.refused.insert(i);
                    self.links.doubt(cx);
                }
            }
        }
    }
}

impl Place {
    /// Takes the result of a fetch. Returns `false` after an error that is allowed.
    fn take(
        &mut self,
        data: &PartitionData<'_>,
        version: i16,
        epoch: LeaderEpoch,
        cx: &mut Cx<'_>,
        reader: &str,
    ) -> bool {
        let (topic, partition) = (self.topic, self.partition);
        let name = cx.history.topics[topic].name.clone();
        let log = &cx.history.topics[topic].partitions[partition];
        match data.error_code {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE if self.may_be_out_of_range || log.may_be_out_of_range(self.position) => {
                self.wants_earliest = true;
                return true;
            }
            code if cx.history.may_refuse(code) => return false,
            // This is how Fetch reports a storage error up to version 5.
            ErrorCode::NOT_LEADER_OR_FOLLOWER
                if version <= 5 && cx.history.may_refuse(ErrorCode::KAFKA_STORAGE_ERROR) =>
            {
                return false;
            }
            other => {
                let position = self.position;
                cx.history.violated(format!("{reader}: {name}-{partition} at {position}: {other:?}"));
                return true;
            }
        }
        let (told, losses) = (data.high_watermark.0, log.losses);
        // The next leader's high watermark may be lower, until it knows the followers' positions.
        if let Some((_, before, _)) =
            self.high_watermark.filter(|known| told < known.1 && (known.0, known.2) == (epoch, losses))
        {
            cx.history.violated(format!("{reader}: {name}-{partition}: high watermark {told} after {before}"));
        }
        self.high_watermark = Some((epoch, told, losses));
        self.highest = if self.highest.1 == losses { (self.highest.0.max(told), losses) } else { (told, losses) };
        cx.history.high_watermark(topic, partition, told);
        let mut rest = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        // The rest after the last complete batch was cut off at the size limit.
        while let Ok(Some((batch, behind))) = next_batch(rest) {
            rest = behind;
            let body = match batch.decompress(DECOMPRESSED_MAX) {
                Ok(body) if batch.crc_is_valid() => body,
                other => {
                    cx.history.violated(format!("{reader}: {name}-{partition}: a damaged batch: {other:?}"));
                    return true;
                }
            };
            for record in batch.records(&body) {
                let Ok(record) = record else {
                    cx.history.violated(format!("{reader}: {name}-{partition}: a damaged record"));
                    return true;
                };
                let offset = record.offset.0;
                if offset < self.position {
                    continue;
                }
                if offset > self.position || offset >= told {
                    let position = self.position;
                    cx.history.violated(format!("{reader}: {name}-{partition}: {offset} at {position}, below {told}"));
                }
                cx.history.was_read(topic, partition, offset, record.value.unwrap_or_default());
                self.position = offset + 1;
            }
        }
        true
    }
}

impl Client for Reader {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        if matches!(input, Input::Timer) {
            self.is_resting = false;
            // Only old records are in the remote store.
            if !cx.is_ending && cx.rng.u8(..if cx.history.has_tiers { 6 } else { 20 }) == 0 {
                let place = cx.rng.usize(..self.places.len());
                self.places[place].wants_earliest = true;
            }
            if cx.history.is_cluster && cx.rng.u8(..10) == 0 {
                let place = cx.rng.usize(..self.places.len());
                self.places[place].wants_latest = true;
            }
        }
        match self.links.on(input, cx) {
            Heard::Nothing => {}
            Heard::Leaders => self.refused.clear(),
            Heard::Lost(node, _) => drop(self.sessions.remove(&node)),
            Heard::Answer(from, kept, body) => {
                let before = self.positions();
                match kept {
                    Kept::Fetch => self.fetched(from, &body, cx),
                    Kept::Earliest { place } => self.earliest(place, &body, cx),
                    Kept::Latest { place, least, losses } => self.latest(place, (least, losses), &body, cx),
                }
                if !self.is_resting {
                    self.is_resting = true;
                    let after = cx.rng.u64(1..=cx.consumer_pace_us(self.pace_us, self.positions() != before));
                    cx.wake(after);
                }
            }
        }
        if !self.is_resting {
            self.go_on(cx);
        }
    }

    /// Whether it has read everything that was acknowledged.
    fn is_done(&self, history: &History) -> bool {
        self.places.iter().all(|place| {
            let log = &history.topics[place.topic].partitions[place.partition];
            !place.wants_earliest && place.position >= log.high_watermark
        })
    }
}
