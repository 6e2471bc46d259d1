//! Every right, with what each request gets without it and with it: `table.txt`, which says how to read it.

use std::ops::RangeInclusive;

use metadata::authorizer::{CLUSTER, Operation, ResourceKind};
use protocol::{
    api::{self, Api, RequestHeader, ResponseHeader},
    codec::{self, Reader, Writer},
    messages::create_acls::{AclCreation, CreateAclsRequest},
    registry,
    schema::MessageSchema,
    types::Uuid,
};
use server_common::{ListenerType, SERVED_APIS};

use super::{ALLOW, AUTHORIZER, LITERAL, messages};
use crate::node::{Got, TestNode};

/// A request, and who gets which answer.
struct Story {
    api: &'static Api,
    versions: RangeInclusive<i16>,
    /// The listeners to ask, as far as they serve the API.
    listeners: ListenerType,
    /// Whether it needs a node without the groups and transactions of other stories.
    is_alone: bool,
    settings: Vec<(&'static str, &'static str)>,
    /// What the super user asks for each new user.
    before: Vec<&'static str>,
    request: &'static str,
    answers: Vec<Answer>,
}

struct Answer {
    /// Whether a new user gets the permissions.
    is_new: bool,
    permissions: Vec<&'static str>,
    expected: Vec<(RangeInclusive<i16>, &'static str)>,
}

pub(super) fn range(text: &str) -> Option<RangeInclusive<i16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?)
}

pub(crate) fn api(name: &str) -> &'static Api {
    api::APIS.iter().find(|api| api.name == name).unwrap_or_else(|| panic!("there is no {name}"))
}

fn answer(line: &'static str) -> Answer {
    let (who, said) = line.split_once(" => ").unwrap_or_else(|| panic!("{line} has no answer"));
    let expected = said.split("; ").map(|said| {
        let in_some = said.strip_suffix(')').and_then(|said| said.rsplit_once(" ("));
        in_some.and_then(|(said, versions)| Some((range(versions)?, said))).unwrap_or((0..=i16::MAX, said))
    });
    let (is_new, permissions) = who.strip_prefix("or ").map_or((false, who), |permissions| (true, permissions));
    let permissions = permissions.split(", ").filter(|permission| *permission != "nobody");
    Answer { is_new, permissions: permissions.collect(), expected: expected.collect() }
}

fn story(paragraph: &'static str) -> Story {
    let mut lines = paragraph.lines();
    let mut head = lines.next().expect("a first line").splitn(3, ' ');
    let mut story = Story {
        api: api(head.next().expect("an API")),
        versions: head.next().and_then(range).expect("its versions"),
        listeners: match head.next() {
            None => ListenerType::Both,
            Some("on a broker") => ListenerType::Broker,
            Some("on a controller") => ListenerType::Controller,
            Some(other) => panic!("{other}"),
        },
        is_alone: false,
        settings: Vec::new(),
        before: Vec::new(),
        request: "",
        answers: Vec::new(),
    };
    for line in lines.map(str::trim) {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("alone", _) => story.is_alone = true,
            ("with", setting) => story.settings.push(setting.split_once('=').expect("a setting")),
            ("root", request) => story.before.push(request),
            ("ask", request) => story.request = request,
            _ => story.answers.push(answer(line)),
        }
    }
    story
}

/// The paragraphs of a file, without its comments.
pub(crate) fn paragraphs(file: &str) -> impl Iterator<Item = &'static str> + use<> {
    let lines = file.lines().filter(|line| !line.trim_start().starts_with('#'));
    // A line that begins further right continues the one before.
    let text: &'static str = lines.collect::<Vec<_>>().join("\n").replace("\n      ", " ").leak();
    text.split("\n\n").map(str::trim).filter(|paragraph| !paragraph.is_empty())
}

/// The id of the topic `ghost`, which does not exist.
pub(super) const GHOST: Uuid = Uuid([7; 16]);

fn schema(api: &Api, kind: &str) -> &'static MessageSchema {
    registry::find(&format!("{}{kind}", api.name)).expect("a message").schema
}

/// The frame of a request that is written as text.
pub(crate) fn frame(api: &Api, version: i16, request: &str, id_of: &dyn Fn(&str) -> Uuid) -> Vec<u8> {
    let mut message = (schema(api, "Request").body.new)();
    messages::Fill { version, id_of }.fill(&mut *message, &messages::parse(request), 0);
    let mut writer = Writer::new();
    let header =
        RequestHeader { api_key: api.key, api_version: version, correlation_id: 1, client_id: Some("tester".into()) };
    codec::encode(&header, &mut writer, api.request_header_version(version)).expect("a header");
    schema(api, "Request").encode(&*message, &mut writer, version).expect("a request");
    let body = writer.into_bytes();
    [&(body.len() as i32).to_be_bytes()[..], &body].concat()
}

/// The errors in an answer, which comes without its size.
pub(crate) fn show(api: &Api, version: i16, answer: &[u8], name_of: &dyn Fn(Uuid) -> String) -> String {
    let mut reader = Reader::new(answer);
    let _: ResponseHeader = codec::decode_from(&mut reader, api.response_header_version(version)).expect("a header");
    let answer = schema(api, "Response").decode(&mut reader, version).expect("an answer");
    messages::errors(&*answer, version, name_of).join(", ")
}

/// Sends a request that is written as text, and shows the answer.
pub(crate) fn ask(node: &TestNode, api: &Api, version: i16, request: &str) -> String {
    let image = node.node.image();
    let id_of = |name: &str| match name {
        "__cluster_metadata" => Uuid::ONE,
        name => image.topics.by_name(name).map_or(GHOST, |topic| topic.id),
    };
    let Got::Frame(frame) = node.exchange_frame(&frame(api, version, request, &id_of)) else {
        return "closed".to_owned();
    };
    let image = node.node.image();
    let name_of = |id: Uuid| match id {
        Uuid::ZERO => "no id".to_owned(),
        Uuid::ONE => "__cluster_metadata".to_owned(),
        GHOST => "ghost".to_owned(),
        id => image.topics.by_id(id).map_or("another", |topic| &topic.name).to_owned(),
    };
    show(api, version, &frame[api::FRAME_SIZE_LEN..], &name_of)
}

/// Adds an ACL such as `READ topic orders`.
pub(crate) fn allow(node: &TestNode, user: &str, right: &str) {
    let words = right.split(' ').collect::<Vec<_>>();
    let operation = Operation::ALL.iter().find(|operation| operation.name() == words[0]);
    let kind = match words[1] {
        "topic" => ResourceKind::Topic,
        "group" => ResourceKind::Group,
        "transaction" => ResourceKind::TransactionalId,
        "cluster" => ResourceKind::Cluster,
        "user" => ResourceKind::User,
        kind => panic!("{kind} in {right}"),
    };
    let acl = AclCreation {
        resource_type: kind.code(),
        resource_name: words.get(2).map_or(CLUSTER, |name| *name).to_owned().into(),
        resource_pattern_type: LITERAL,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.unwrap_or_else(|| panic!("{right}")).code(),
        permission_type: ALLOW,
    };
    let response = node.ask(3, &CreateAclsRequest { creations: vec![acl] });
    assert!(response.results[0].error_code.is_none(), "{right}");
}

const SETTINGS: &[(&str, &str)] = &[
    AUTHORIZER,
    ("super.users", "User:root"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.assignment.interval.ms", "0"),
];

/// A node with the topics `orders` and `bills`, and with all coordinators. The super user `root` is logged in.
pub(crate) fn node(settings: &[(&'static str, &'static str)]) -> TestNode {
    let mut node = TestNode::with(&[SETTINGS, settings].concat());
    node.log_in("root");
    node.topic("orders", 1, &[]);
    node.topic("bills", 1, &[]);
    // The first request for a coordinator creates its topic.
    for keys in ["keyType: 0, coordinatorKeys: g", "keyType: 1, coordinatorKeys: tx"] {
        ask(&node, api("FindCoordinator"), 6, keys);
    }
    ask(&node, api("FindCoordinator"), 6, "keyType: 2, coordinatorKeys: \"g:BwcHBwcHBwcHBwcHBwcHBw:0\"");
    node
}

/// A node that is asked on one of its listeners.
struct Stage {
    node: TestNode,
    is_controller: bool,
    /// How many users it has had.
    users: usize,
}

impl Stage {
    fn new(settings: &[(&'static str, &'static str)], is_controller: bool) -> Self {
        let node = node(settings);
        let node = if is_controller { node.on_controller() } else { node };
        Self { node, is_controller, users: 0 }
    }

    /// Tells a story, and notes which answers were others.
    fn tell(&mut self, story: &Story, wrong: &mut Vec<String>) {
        let name = story.api.name;
        let mut has_effect = vec![false; story.answers.len()];
        for version in story.versions.clone() {
            let mut answers = Vec::<String>::new();
            for (at, answer) in story.answers.iter().enumerate() {
                self.node.log_in("root");
                let is_new = at == 0 || answer.is_new;
                self.users += usize::from(is_new);
                let own = |text: &str| text.replace('%', &self.users.to_string());
                for request in story.before.iter().filter(|_| is_new) {
                    let request = own(request);
                    let mut words = request.splitn(3, ' ');
                    let mut word = || words.next().expect("a name, a version and a request");
                    ask(&self.node, api(word()), word().parse().expect("a version"), word());
                }
                let user = own("user-%");
                answer.permissions.iter().for_each(|permission| allow(&self.node, &user, &own(permission)));
                self.node.log_in(&user);
                let got = ask(&self.node, story.api, version, &own(story.request));
                let expected = answer.expected.iter().find(|(versions, _)| versions.contains(&version));
                let expected = own(expected.unwrap_or_else(|| panic!("{name} {version} has no answer")).1);
                let mut sorted = expected.split(", ").collect::<Vec<_>>();
                sorted.sort_unstable();
                if sorted.join(", ") != got {
                    let (on, permissions) =
                        (if self.is_controller { " on a controller" } else { "" }, &answer.permissions);
                    wrong.push(format!("{name} {version}{on}, {permissions:?}: {got}, and not {expected}"));
                }
                let without = if answer.is_new { answers.first() } else { answers.last() };
                has_effect[at] |= without != Some(&got);
                answers.push(got);
            }
        }
        for (answer, _) in story.answers.iter().zip(has_effect).filter(|(_, has_effect)| !has_effect) {
            wrong.push(format!("{name} {:?}: {:?} changes nothing", story.versions, answer.permissions));
        }
    }
}

pub(super) fn serves(on: ListenerType, is_controller: bool) -> bool {
    on == ListenerType::Both || is_controller == (on == ListenerType::Controller)
}

#[test]
fn each_right_admits_to_what_it_is_for_and_to_nothing_else() {
    let (mut wrong, mut told) = (Vec::new(), Vec::new());
    let mut stages = [false, true].map(|is_controller| Stage::new(&[], is_controller));
    for story in paragraphs(include_str!("table.txt")).map(story) {
        let (key, on) = SERVED_APIS.iter().find(|(key, _)| *key == story.api.key).expect("an API that is served");
        for shared in &mut stages {
            let is_controller = shared.is_controller;
            if !serves(*on, is_controller) || !serves(story.listeners, is_controller) {
                continue;
            }
            match story.is_alone || !story.settings.is_empty() {
                true => Stage::new(&story.settings, is_controller).tell(&story, &mut wrong),
                false => shared.tell(&story, &mut wrong),
            }
            told.extend(story.versions.clone().map(|version| (*key, is_controller, version)));
        }
    }
    for (key, on) in SERVED_APIS {
        let api = Api::of(*key).expect("an API");
        for is_controller in [false, true].into_iter().filter(|is_controller| serves(*on, *is_controller)) {
            let versions = (api.min..=api.max).filter(|version| !told.contains(&(*key, is_controller, *version)));
            let on = if is_controller { "controller" } else { "broker" };
            wrong.extend(versions.map(|version| format!("the table lacks {} {version} on a {on}", api.name)));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}
