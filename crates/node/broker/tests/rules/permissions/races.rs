//! Requests without a right, at every moment of the creation and the deletion of their topic: `races.txt`.
//!
//! A change reaches the parts of a node one after the other: the controller, the published image, the replicas and the
//! coordinators. A request can arrive between any two. Its thread can also be held up after it has taken the image for
//! its permissions. Whenever it arrives, it must get the answer for a topic that exists, or that for one that does not.

use std::{
    cell::Cell,
    net::SocketAddr,
    ops::RangeInclusive,
    sync::Arc,
    task::{Poll, Waker},
};

use broker::dispatch::dispatch_with_image;
use metadata::{Delta, Image};
use protocol::{
    ErrorCode,
    api::{self, Api, ApiKey},
    messages::envelope::EnvelopeRequest,
    registry,
    schema::Kind,
    types::{Now, Uuid},
};
use server_common::{FORWARDED_APIS, Peer, Principal, ResponseAction, SERVED_APIS};

use super::{
    messages,
    table::{self, GHOST, allow, api, paragraphs, range, serves},
};
use crate::{
    node::{Exchange, Got, TestNode},
    requests::decode_frame,
};

/// How a request reaches the node.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Broker,
    Controller,
    /// From a broker that forwards it.
    Envelope,
}

/// A paragraph of `races.txt`.
#[derive(Clone)]
struct Race {
    api: &'static Api,
    versions: RangeInclusive<i16>,
    user: &'static str,
    first: Option<&'static str>,
    request: &'static str,
}

impl Race {
    fn of(paragraph: &'static str) -> Self {
        let mut head = paragraph.lines().next().expect("a first line").split(' ');
        let mut word = || head.next().expect("an API, its versions and a user");
        let line = |start| paragraph.lines().find_map(|line| line.trim().strip_prefix(start));
        Self {
            api: api(word()),
            versions: range(word()).expect("its versions"),
            user: word(),
            first: line("first "),
            request: line("ask ").expect("a request"),
        }
    }

    /// Each version on each way.
    fn forms(&self) -> Vec<(i16, Way)> {
        let (_, on) = SERVED_APIS.iter().find(|(key, _)| *key == self.api.key).expect("an API that is served");
        let ways = [
            serves(*on, false).then_some(Way::Broker),
            serves(*on, true).then_some(Way::Controller),
            FORWARDED_APIS.contains(&self.api.key).then_some(Way::Envelope),
        ];
        self.versions.clone().flat_map(|version| ways.into_iter().flatten().map(move |way| (version, way))).collect()
    }
}

fn races() -> Vec<Race> {
    paragraphs(include_str!("races.txt")).map(Race::of).collect()
}

/// A node, and the topic that requests are about.
struct Track {
    node: TestNode,
    topic: String,
    id: Cell<Uuid>,
    requests: Cell<usize>,
}

impl Track {
    fn new() -> Self {
        let node = table::node(&[]);
        node.topic("open", 1, &[]);
        for user in ["viewer", "stranger"] {
            for right in ["ALL group *", "ALL transaction *", "READ topic open"] {
                allow(&node, user, right);
            }
        }
        allow(&node, "viewer", "DESCRIBE topic *");
        Self { node, topic: "raced".to_owned(), id: Cell::new(GHOST), requests: Cell::new(0) }
    }

    /// Sends a request whose permissions are those of `image`. The node does nothing else.
    fn send(&self, user: &str, api: &Api, (version, way): (i16, Way), request: &str, image: &Arc<Image>) -> Exchange {
        let request = request.replace('%', &self.topic).replace('$', &self.requests.get().to_string());
        let id_of = |name: &str| image.topics.id(name).filter(|_| name != self.topic).unwrap_or(self.id.get());
        let mut frame = table::frame(api, version, &request, &id_of);
        if way == Way::Envelope {
            let envelope = EnvelopeRequest {
                request_data: frame.split_off(api::FRAME_SIZE_LEN).into(),
                request_principal: Some(messages::principal(user).into()),
                client_host_address: vec![127, 0, 0, 1].into(),
            };
            frame = self.node.frame(0, &envelope);
        }
        let listener = if way == Way::Broker { "PLAINTEXT" } else { "CONTROLLER" };
        let peer = Peer::new(SocketAddr::from(([127, 0, 0, 1], 50_000)), listener.into(), way != Way::Broker)
            .with_principal(Principal::user(if way == Way::Envelope { "root" } else { user }));
        let (frame, now) = (&frame[api::FRAME_SIZE_LEN..], self.node.now());
        match dispatch_with_image(&self.node.node, &|| Arc::clone(image), &peer, frame, now) {
            ResponseAction::Send(response) => {
                Exchange::Done(Got::Frame(response.into_bytes().expect("the disk reads")))
            }
            ResponseAction::Delay(pending) => look(Exchange::Waiting(pending), now),
            _ => Exchange::Done(Got::Closed),
        }
    }

    /// Sends all forms of a request.
    fn send_all(&self, race: &Race, image: &Arc<Image>) -> Vec<Exchange> {
        let send = |form| {
            self.requests.set(self.requests.get() + 1);
            if let Some(first) = race.first {
                let mut words = first.splitn(3, ' ');
                let mut word = || words.next().expect("a name, a version and a request");
                self.send(race.user, api(word()), (word().parse().expect("a version"), Way::Broker), word(), image);
            }
            self.send(race.user, race.api, form, race.request, image)
        };
        race.forms().into_iter().map(send).collect()
    }

    /// Lets the node work until there is an answer, and shows its errors.
    fn finish(&self, api: &Api, (version, way): (i16, Way), sent: Exchange) -> String {
        let Got::Frame(mut frame) = self.node.finish(sent) else { return "closed".to_owned() };
        let answer = match way {
            Way::Envelope => decode_frame::<EnvelopeRequest<'_>>(0, frame).response_data.expect("an answer").to_vec(),
            _ => frame.split_off(api::FRAME_SIZE_LEN),
        };
        let open = self.node.node.image().topics.id("open");
        let name_of = |id| if Some(id) == open { "open" } else { "%" }.to_owned();
        table::show(api, version, &answer, &name_of).replace(&self.topic, "%")
    }

    fn finish_all(&self, race: &Race, sent: Vec<Exchange>) -> Vec<String> {
        race.forms().into_iter().zip(sent).map(|(form, sent)| self.finish(race.api, form, sent)).collect()
    }

    fn ask_all(&self, race: &Race) -> Vec<String> {
        self.finish_all(race, self.send_all(race, &self.node.node.image()))
    }

    /// Lets the super user ask for changes, which are committed together. Calls `at` at each moment on their way, with
    /// the image that a request has for its permissions.
    fn change(&self, changes: &[(&str, i16, &str)], mut at: impl FnMut(&'static str, &Arc<Image>)) {
        let node = &self.node.node;
        let (mark, before) = node.metadata_cache.latest();
        for (name, version, request) in changes {
            let sent = self.send("root", api(name), (*version, Way::Broker), request, &before);
            assert!(matches!(sent, Exchange::Waiting(_)), "{name} changes something");
        }
        let decided = node.controller.image().expect("it is active");
        self.id.set(decided.topics.id(&self.topic).unwrap_or(self.id.get()));
        at("decided", &before);
        for moment in ["being synced", "synced"] {
            self.node.work_once();
            assert_eq!(node.metadata_offset(), mark.end, "nothing is published yet");
            at(moment, &before);
        }
        // One step of a worker publishes the image and lets the replicas follow, so the test does the first half.
        node.metadata_cache.publish(mark, Image::clone(&decided), &Delta::default());
        at("published", &node.image());
        at("published after the check", &before);
        self.node.work();
        assert!(node.metadata_offset() > mark.end, "it is committed");
        at("followed", &node.image());
        at("followed after the check", &before);
    }

    fn exists(&self) -> bool {
        self.node.node.image().topics.by_name(&self.topic).is_some()
    }
}

/// Takes the answer if it is there.
fn look(exchange: Exchange, now: Now) -> Exchange {
    let Exchange::Waiting(mut pending) = exchange else { return exchange };
    match pending.poll(now, Waker::noop()) {
        Poll::Ready(Ok(response)) => Exchange::Done(Got::Frame(response.into_bytes().expect("the disk reads"))),
        Poll::Ready(Err(_)) => Exchange::Done(Got::Closed),
        Poll::Pending => Exchange::Waiting(pending),
    }
}

const CREATE: (&str, i16, &str) = ("CreateTopics", 7, "topics: {name: %, numPartitions: 1, replicationFactor: 1}");
const DELETE: (&str, i16, &str) = ("DeleteTopics", 5, "timeoutMs: 1000, topicNames: %");

fn has_error(answer: &str, codes: &[ErrorCode]) -> bool {
    answer.split([' ', ',']).any(|word| codes.iter().any(|code| word == code.0.to_string()))
}

const REFUSED: [ErrorCode; 2] = [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::CLUSTER_AUTHORIZATION_FAILED];
const UNKNOWN: [ErrorCode; 2] = [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::UNKNOWN_TOPIC_ID];

/// Returns what was wrong.
fn run(track: &Track, race: &Race) -> Vec<String> {
    let (name, mut wrong) = (race.api.name, Vec::new());
    let missing = track.ask_all(race);
    track.change(&[CREATE], |_, _| {});
    let present = track.ask_all(race);
    for ((form, missing), present) in race.forms().into_iter().zip(&missing).zip(&present) {
        // These versions have no error, and leave everything out.
        let is_empty = race.api.key == ApiKey::DESCRIBE_LOG_DIRS && form.0 < 3 && present == "0" && missing == "0";
        let is_refused = has_error(present, &REFUSED) && has_error(missing, &[REFUSED, UNKNOWN].concat());
        let is_unsupported = race.api.key == ApiKey::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE
            && [present, missing].iter().all(|response| has_error(response, &[ErrorCode::UNSUPPORTED_VERSION]));
        if !is_empty && !is_refused && !is_unsupported {
            wrong.push(format!("{name} {form:?} is not refused: {present}; without the topic: {missing}"));
        }
    }
    for (what, changes) in [("replaced", &[DELETE, CREATE][..]), ("deleted", &[DELETE]), ("created", &[CREATE])] {
        let (old, mut sent) = (track.id.get(), Vec::new());
        track.change(changes, |moment, image| {
            let new = track.id.get();
            for id in [old, new].into_iter().skip(usize::from(old == new)) {
                track.id.set(id);
                sent.push((moment, track.send_all(race, image)));
            }
        });
        for (moment, sent) in sent {
            let answers = race.forms().into_iter().zip(track.finish_all(race, sent)).enumerate();
            let others = answers.filter(|(at, (_, got))| ![&missing[*at], &present[*at]].contains(&got));
            wrong.extend(others.map(|(_, (form, got))| format!("{name} {form:?}, {what} and {moment}: {got}")));
        }
        if track.exists() == (what == "deleted") {
            wrong.push(format!("{name} has undone that the topic was {what}"));
            break;
        }
    }
    wrong
}

#[test]
fn no_moment_of_a_creation_or_deletion_gives_a_user_a_right_to_the_topic() {
    let (mut track, mut wrong) = (Track::new(), Vec::new());
    for (number, race) in races().iter().enumerate() {
        (track.topic, track.id) = (format!("raced-{number}"), Cell::new(GHOST));
        wrong.extend(run(&track, race));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// Whether a message has a field for topics, or for the name of any resource.
fn names_topics(kind: Kind, version: i16) -> bool {
    match kind {
        Kind::Array(item) => names_topics(*item, version),
        Kind::Struct(schema) => schema.fields.iter().filter(|field| field.versions.contains(version)).any(|field| {
            field.name.to_lowercase().contains("topic")
                || field.name.starts_with("resourceName")
                || names_topics(field.kind, version)
        }),
        _ => false,
    }
}

#[test]
fn every_version_of_every_api_that_names_a_topic_is_raced() {
    let (races, mut lacking) = (races(), Vec::new());
    for api in SERVED_APIS.iter().filter_map(|(key, _)| Api::of(*key)) {
        let body = registry::find(&format!("{}Request", api.name)).expect("a message").schema.body;
        let is_raced = |version: &i16| races.iter().any(|of| of.api.key == api.key && of.versions.contains(version));
        let versions = (api.min..=api.max).filter(|version| names_topics(Kind::Struct(body), *version));
        lacking.extend(versions.filter(|version| !is_raced(version)).map(|version| (api.name, version)));
    }
    assert!(lacking.is_empty(), "races.txt lacks {lacking:?}");
}

/// The requests of `ann` that read or write a partition, or describe a topic.
fn races_of_ann() -> Vec<Race> {
    let apis = ["Produce", "Fetch", "ListOffsets", "DeleteRecords", "OffsetForLeaderEpoch", "DescribeProducers"];
    let apis = [&apis[..], &["DescribeTopicPartitions", "DescribeConfigs"]].concat();
    let first = |name| races().into_iter().find(|race| race.api.name == name).expect("a race");
    apis.into_iter().map(|name| Race { user: "ann", ..first(name) }).collect()
}

/// Asserts that the requests of `ann` reach no topic at these moments.
fn assert_out_of_reach(track: &Track, changes: &[(&str, i16, &str)], moments: &[&str]) {
    let (races, mut sent, mut wrong) = (races_of_ann(), Vec::new(), Vec::new());
    track.change(changes, |moment, image| {
        if moments.contains(&moment) {
            sent.extend(races.iter().map(|race| (moment, race, track.send_all(race, image))));
        }
    });
    assert_eq!(sent.len(), races.len() * moments.len());
    for (moment, race, sent) in sent {
        let answers = race.forms().into_iter().zip(track.finish_all(race, sent));
        let others = answers.filter(|(_, got)| !has_error(got, &[REFUSED, UNKNOWN].concat()));
        wrong.extend(others.map(|(form, got)| format!("{} {form:?}, {moment}: {got}", race.api.name)));
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

const GRANT: (&str, i16, &str) = (
    "CreateAcls",
    3,
    "creations: {resourceType: 2, resourceName: %, resourcePatternType: 3, principal: \"User:ann\", host: *, \
     operation: 2, permissionType: 3}",
);
const REVOKE: (&str, i16, &str) = (
    "DeleteAcls",
    3,
    "filters: {resourceTypeFilter: 2, resourceNameFilter: %, patternTypeFilter: 3, principalFilter: null, \
     hostFilter: null, operation: 1, permissionType: 1}",
);

#[test]
fn a_right_that_begins_after_a_deletion_does_not_reach_the_deleted_topic() {
    let track = Track::new();
    track.change(&[CREATE], |_, _| {});
    assert_out_of_reach(&track, &[DELETE, GRANT], &["decided", "published", "followed"]);
}

#[test]
fn a_right_that_ends_before_a_creation_does_not_reach_the_new_topic() {
    let track = Track::new();
    track.change(&[GRANT], |_, _| {});
    assert_out_of_reach(&track, &[REVOKE, CREATE], &["decided", "published", "followed after the check"]);
}

#[test]
fn the_controller_judges_by_the_acls_that_its_decision_follows() {
    let track = Track::new();
    track.change(&[GRANT], |_, _| {});
    let deletion = races().into_iter().find(|race| race.api.key == ApiKey::DELETE_TOPICS).expect("a race");
    let (deletion, mut sent) = (Race { user: "ann", ..deletion }, Vec::new());
    track.change(&[REVOKE, CREATE], |_, image| sent.push(track.send_all(&deletion, image)));
    let answers = sent.into_iter().flat_map(|sent| track.finish_all(&deletion, sent)).collect::<Vec<_>>();
    assert!(track.exists() && answers.iter().all(|answer| answer == "% 29"), "{answers:?}");
}

#[test]
fn a_fetch_that_waits_gets_nothing_of_a_topic_that_came_and_is_going() {
    let track = Track::new();
    let (fetch, form) = (api("Fetch"), (13, Way::Broker));
    let request = "sessionEpoch: 0, maxWaitMs: 500, minBytes: 1, \
                   topics: {topicId: open/%, partitions: {partitionMaxBytes: 1000}}";
    let mut waiting = None;
    track.change(&[CREATE], |_, image| {
        waiting.get_or_insert_with(|| track.send("viewer", fetch, form, request, image));
    });
    assert!(matches!(waiting, Some(Exchange::Waiting(_))));
    track.node.produced("raced", crate::batches::batch(&["secret"]));
    let due = Now { mono: track.node.now().mono.plus_ms(500), ..track.node.now() };
    track.change(&[DELETE], |moment, _| {
        if moment == "published" {
            waiting = waiting.take().map(|waiting| look(waiting, due));
        }
    });
    assert_eq!(track.finish(fetch, form, waiting.expect("it was sent")), "% 100, open 0");
}
