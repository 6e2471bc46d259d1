//! Tests the list of workers, and a controller inside its node, in situations that no client can bring about.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use ::metadata::{
    Controller, MetadataRecord, Outcome,
    config::{ServerConfig, properties::Properties},
    controller::{Circumstances, Decide, Refuse},
};
use protocol::{
    ErrorCode,
    api::{FRAME_SIZE_LEN, request_frame},
    messages::{
        broker_heartbeat::BrokerHeartbeatRequest,
        broker_registration::{BrokerRegistrationRequest, Feature},
        create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse},
        vote::VoteRequest,
    },
    stored::metadata::ConfigRecord,
    types::{BrokerId, Monotonic, Now, Offset, Timestamp, Uuid},
};
use quorum::{Formatter, InitialVoters};
use server_common::{Peer, Random, Reply, ResponseAction};
use storage::disk::FaultDisk;

use super::LIST;
use crate::{dispatch::dispatch, node::Node};

const NOW: Now = Now { mono: Monotonic(0), wall: Timestamp(1_700_000_000_000) };

fn config() -> ServerConfig {
    let mut file = Properties::default();
    for (name, value) in [
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", "127.0.0.1:9093"),
        ("log.dirs", "/data"),
    ] {
        file.set(name, value);
    }
    ServerConfig::from_properties(&file).0.expect("a configuration that is right")
}

fn open(disk: &FaultDisk) -> Node {
    Node::open(config(), Arc::new(disk.clone()), disk.changes(), NOW).expect("it opens")
}

/// A decision that is larger than one batch.
struct Large {
    atomic: bool,
}

impl Refuse for Large {
    type Response = ErrorCode;

    fn refuse(&self, error: ErrorCode, _: &str) -> ErrorCode {
        error
    }
}

impl Decide for Large {
    fn decide(&self, _: &Controller, _: Circumstances<'_>) -> Outcome<ErrorCode> {
        let record = |i: usize| {
            MetadataRecord::from(ConfigRecord {
                resource_type: 4,
                resource_name: "1".into(),
                name: format!("of.a.plugin.{i}").into(),
                value: Some("v".repeat(32_000).into()),
            })
        };
        Outcome { records: (0..600).map(record).collect(), atomic: self.atomic, response: ErrorCode::NONE }
    }
}

fn formatted() -> FaultDisk {
    let (disk, random) = (FaultDisk::new(1), Random::from_seed(1));
    let format = Formatter {
        cluster_id: "bmFtZSBvZiBhIGNsdXN0ZQ",
        voters: InitialVoters::Standalone,
        records: quorum::default_records(),
    };
    quorum::format(&disk, &config(), &format, true, &mut || random.uuid(), NOW.wall).expect("it can be formatted");
    disk
}

#[test]
fn what_need_not_be_seen_together_is_written_in_as_many_batches_as_it_needs() {
    let disk = formatted();
    let node = open(&disk);
    node.commit_metadata(NOW);
    let before = node.quorum.status().log_end;
    let refused = node.controller.answer(&Large { atomic: true }, NOW);
    assert!(matches!(refused, Reply::Now(ErrorCode::POLICY_VIOLATION)), "it must be seen together");
    assert_eq!(node.quorum.status().log_end, before);
    assert!(matches!(node.controller.answer(&Large { atomic: false }, NOW), Reply::Later(_)));
    node.commit_metadata(NOW);
    assert_eq!(node.quorum.status().high_watermark, before.plus(600));
    assert_eq!(node.trouble(), None);
    drop(node);
    disk.kill();
    let configs = open(&disk).image().configs.iter().map(|(_, configs)| configs.len()).max();
    assert_eq!(configs, Some(600));
}

#[test]
fn a_silent_broker_is_fenced_but_not_for_a_pause_of_the_controller() {
    let node = open(&formatted());
    let id = BrokerId(2);
    let features = ::metadata::controller::features::supported(false);
    let features = features.into_iter().map(|(name, levels)| Feature {
        name: name.into(),
        min_supported_version: *levels.start(),
        max_supported_version: *levels.end(),
    });
    let registration = BrokerRegistrationRequest {
        broker_id: id,
        incarnation_id: Uuid([7; 16]),
        features: features.collect(),
        log_dirs: vec![Uuid([8; 16])],
        ..BrokerRegistrationRequest::default()
    };
    let mut now = NOW;
    let _ = node.controller.answer(&registration, now);
    node.commit_metadata(now);
    let broker_epoch = node.image().cluster.broker(id).expect("it is registered").epoch;
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: id,
        broker_epoch,
        current_metadata_offset: Offset(broker_epoch),
        ..BrokerHeartbeatRequest::default()
    };
    let _ = node.controller.answer(&heartbeat, now);
    node.commit_metadata(now);
    let is_active = |node: &Node| node.image().cluster.is_active(id);
    assert!(is_active(&node));
    // The process pauses for a minute.
    now.mono = now.mono.plus_ms(60_000);
    node.commit_metadata(now);
    assert!(is_active(&node), "it may have been heard otherwise");
    let resumed_at = now.mono;
    while is_active(&node) {
        let due = node.keep_in_touch(now).into_iter().chain(node.controller.due()).min();
        now.mono = due.expect("there is something to wait for").max(now.mono.plus_ms(1));
        node.commit_metadata(now);
    }
    assert_eq!(now.mono, resumed_at.plus_ms(9000));
    assert!(node.image().cluster.is_active(node.broker_id), "it hears itself");
}

fn create(node: &Node, name: &'static str, now: Now) -> Reply<CreateTopicsResponse<'static>> {
    let topic =
        CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    node.controller.answer(&CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() }, now)
}

fn code(reply: Reply<CreateTopicsResponse<'static>>, now: Now) -> Option<ErrorCode> {
    let response = match reply {
        Reply::Now(response) => response,
        Reply::Later(mut wait) => match wait.poll(now, Waker::noop()) {
            Poll::Ready(result) => result.ok()?,
            Poll::Pending => return None,
        },
        Reply::NoResponse | Reply::Close(_) => panic!("that is no answer"),
    };
    Some(response.topics[0].error_code)
}

#[test]
fn a_controller_that_resigns_says_so_to_who_waits_and_decides_again_once_it_is_elected() {
    let disk = formatted();
    let node = open(&disk);
    node.commit_metadata(NOW);
    let epoch = node.quorum.status().epoch;
    let asked = create(&node, "during", NOW);
    node.quorum.resign(NOW);
    node.follow_quorum(NOW);
    assert_eq!(code(asked, NOW), Some(ErrorCode::NOT_CONTROLLER));
    assert_eq!(code(create(&node, "meanwhile", NOW), NOW), Some(ErrorCode::NOT_CONTROLLER));

    // No other node stands for election.
    let mut later = NOW;
    while !node.quorum.status().is_active {
        later.mono = node.quorum.poll_timeout().expect("it stands again");
        node.commit_metadata(later);
    }
    assert!(node.quorum.status().epoch > epoch);
    assert!(
        node.image().topics.by_name("during").is_some(),
        "what was appended is committed with the first of the epoch"
    );
    assert!(node.replicas.topics.by_name("during").is_some(), "and the broker has it");
    let asked = create(&node, "afterwards", later);
    node.commit_metadata(later);
    assert_eq!(code(asked, later), Some(ErrorCode::NONE));
    let seen = (*node.image()).clone();
    drop(node);
    disk.kill();
    assert_eq!(
        open(&disk).image().topics.iter().map(|topic| &topic.name).collect::<Vec<_>>(),
        seen.topics.iter().map(|topic| &topic.name).collect::<Vec<_>>()
    );
}

#[test]
fn requests_that_wait_for_the_controller_leave_threads_for_raft_and_heartbeats() {
    let node = open(&formatted());
    let peer = Peer::new(([127, 0, 0, 1], 50_000).into(), "CONTROLLER".into(), true);
    let served = || {
        let frames = [
            request_frame(&CreateTopicsRequest::default(), 7, 0, None),
            request_frame(&BrokerHeartbeatRequest::default(), 1, 0, None),
            request_frame(&VoteRequest::default(), 0, 0, None),
        ];
        frames.map(|frame| {
            !matches!(dispatch(&node, &peer, &frame.unwrap()[FRAME_SIZE_LEN..], NOW), ResponseAction::Close(_))
        })
    };
    let mut permits = (0..2048).filter_map(|_| node.controller.admission.try_acquire()).collect::<Vec<_>>();
    assert_eq!(served(), [false, true, true]);
    permits.pop();
    assert_eq!(served(), [true; 3]);
}

#[test]
fn each_kind_of_work_has_a_name_of_its_own() {
    let mut names = LIST.iter().map(|work| work.name).collect::<Vec<_>>();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), LIST.len());
}
