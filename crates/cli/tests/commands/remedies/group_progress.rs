//! `group describe`, the console, health checks, plans and metrics agree on the progress of a group.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use protocol::{
    Decode, Encode, ErrorCode,
    api::{Request, decode_response, request_frame},
    messages::{
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup},
        share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest},
        share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest},
        share_group_heartbeat::ShareGroupHeartbeatRequest,
    },
    types::{Offset, Timestamp, Uuid},
};
use serde_json::{Value, json};

use super::site::{COMBINED, Site};
use crate::console::Console;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

/// A node with the topic `jobs`, whose 200 records are three hours old.
fn site() -> Site {
    let mut site = Site::new(&[1]);
    site.add(
        1,
        COMBINED,
        "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1",
    );
    site.wait_for_brokers(1);
    site.create("jobs", "-p 1");
    site.produce("jobs --input json", &old_records());
    // This creates the offsets topic.
    site.run("group describe nobody", "");
    site
}

fn old_records() -> String {
    format!("{}\n", json!({ "value": "old", "timestamp": client::instant::now().0 - 3 * 3_600_000 })).repeat(200)
}

/// Stands in for the kinds of consumers that Milena's client does not implement.
struct Application {
    stream: TcpStream,
    share_epoch: i32,
}

impl Application {
    fn connect(site: &Site) -> Self {
        Self { stream: TcpStream::connect(site.address(1)).unwrap(), share_epoch: -1 }
    }

    fn call<'a, R: Request<'a, Response: Decode<'a>> + Encode>(&mut self, version: i16, request: &R) -> R::Response {
        self.stream.write_all(&request_frame(request, version, 1, Some("app".into())).unwrap()).unwrap();
        let mut size = [0; 4];
        self.stream.read_exact(&mut size).unwrap();
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.stream.read_exact(&mut frame).unwrap();
        decode_response::<R>(frame.leak(), version).unwrap().1
    }

    /// Commits without joining, as Flink does.
    fn commit(&mut self, site: &Site, offset: i64) {
        let partitions = vec![OffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: "jobs".into(), partitions, ..Default::default() }];
        let request = OffsetCommitRequest { group_id: "flink".into(), topics, ..Default::default() };
        site.until(|| self.call(9, &request).topics[0].partitions[0].error_code.is_none().then_some(()));
    }

    /// Joins the share group, and returns the id of the assigned topic.
    fn join(&mut self, site: &Site) -> Uuid {
        let request = ShareGroupHeartbeatRequest {
            group_id: "queue".into(),
            member_id: MEMBER.into(),
            subscribed_topic_names: Some(vec!["jobs".into()]),
            ..Default::default()
        };
        site.until(|| Some(self.call(1, &request).assignment?.topic_partitions.first()?.topic_id))
    }

    /// Acquires and acknowledges exactly this many deliveries.
    fn process(&mut self, site: &Site, mut deliveries: i64, acknowledge_type: i8) {
        let topic_id = self.join(site);
        while deliveries > 0 {
            let acquired = site.until(|| {
                self.share_epoch += 1;
                let request = ShareFetchRequest {
                    group_id: Some("queue".into()),
                    member_id: Some(MEMBER.into()),
                    share_session_epoch: self.share_epoch,
                    max_wait_ms: 500,
                    min_bytes: 1,
                    max_records: deliveries as i32,
                    batch_size: 500,
                    share_acquire_mode: 1,
                    topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }],
                    ..Default::default()
                };
                let acquired = self.call(2, &request).responses.pop()?.partitions.pop()?.acquired_records;
                (!acquired.is_empty()).then_some(acquired)
            });
            deliveries -= acquired.iter().map(|range| range.last_offset.0 - range.first_offset.0 + 1).sum::<i64>();
            let batches = acquired.iter().map(|range| AcknowledgementBatch {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                acknowledge_types: vec![acknowledge_type],
            });
            let partitions =
                vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: batches.collect() }];
            self.share_epoch += 1;
            let request = ShareAcknowledgeRequest {
                group_id: Some("queue".into()),
                member_id: Some(MEMBER.into()),
                share_session_epoch: self.share_epoch,
                is_renew_ack: false,
                topics: vec![AcknowledgeTopic { topic_id, partitions }],
            };
            assert_eq!(self.call(2, &request).responses[0].partitions[0].error_code, ErrorCode::NONE);
        }
    }
}

/// Waits until all views show this offset and lag, and returns the command's JSON.
#[track_caller]
fn all_views_show(site: &Site, group: &str, offset: i64, lag: i64) -> Value {
    let matching = |text: &str| {
        let described = serde_json::from_str::<Value>(text.get(text.find('{')?..=text.rfind('}')?)?).ok()?;
        let partition = &described["groups"][0]["offsets"][0];
        (partition["committed_offset"] == offset && partition["lag"] == lag).then(|| described["groups"][0].clone())
    };
    let described = site.until(|| matching(&site.ok(&format!("group describe {group} -o json"))));
    site.until(|| site.ok(&format!("group describe {group}")).find(&format!("lag      {lag} record")));
    let (console, path) = (Console::with(&["-b", &site.address(1)]), format!("/console/group?id={group}"));
    site.until(|| matching(&console.page(&path, "localhost\r\nAccept: application/json")));
    site.until(|| console.answered(&path).find(&format!("Lag</dt><dd>{lag}</dd>")));
    for (name, value) in [("current_offset", offset), ("lag", lag)] {
        let series = format!("kafka_consumergroup_{name}_sum{{consumergroup=\"{group}\",topic=\"jobs\"}} {value}\n");
        site.until(|| console.answered("/metrics").find(&series));
    }
    described
}

#[test]
fn all_views_agree_on_classic_and_consumer_groups() {
    let site = site();
    for protocol in ["classic", "consumer"] {
        site.ok(&format!("consume jobs --group {protocol} --group-protocol {protocol} --from-beginning -n 150"));
        let described = all_views_show(&site, protocol, 150, 50);
        assert!(described["activity"] == "stopped" && described["last_commit_ms"].is_i64(), "{described}");
    }
    site.problem("groups_abandoned", "classic and consumer");
}

#[test]
fn a_consumer_that_uses_assign_is_never_called_abandoned() {
    let mut site = site();
    let is_safe = |page: &str| !page.contains("group delete") && !page.contains("no longer exist");
    Application::connect(&site).commit(&site, 50);
    assert_eq!(all_views_show(&site, "flink", 50, 150)["activity"], "standalone");
    assert!(is_safe(&site.problem("groups_behind", "assign()").page));

    // A new coordinator knows when the group committed, but not who did.
    site.restart(1);
    let problem = site.problem("groups_without_members", "flink");
    assert!(is_safe(&problem.page) && problem.follow("group describe").contains("last committed"));
    let mut flink = Application::connect(&site);
    flink.commit(&site, 50);
    site.problem("groups_behind", "assign()");

    site.produce("jobs --transactional-id import", "last\n");
    flink.commit(&site, 201);
    site.until(|| site.ok("group describe flink").find("Only transaction markers remain"));
    assert_eq!(all_views_show(&site, "flink", 201, 0)["offsets"][0]["end_offset"], 202);
    site.until(|| (!site.ok("topic trim jobs --all --dry-run").contains("flink")).then_some(()));
    site.recovers_from("groups_behind");

    let groups = vec![OffsetFetchRequestGroup { group_id: "flink".into(), topics: None, ..Default::default() }];
    let group = flink.call(9, &OffsetFetchRequest { groups, ..Default::default() }).groups.remove(0);
    let tagged =
        [group.commits_tracked_since, group.last_standalone_commit, group.topics[0].partitions[0].commit_timestamp];
    assert_eq!(tagged, [Timestamp::NONE; 3], "only clients that opt in get tagged fields");
}

#[test]
fn changing_the_offsets_of_a_consumer_that_uses_assign_causes_a_warning() {
    let site = site();
    let warns = |command: &str| {
        let output = site.run(command, "");
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8(output.stderr).unwrap().contains("uses assign()")
    };
    for command in [
        "group reset-offsets GROUP -t jobs --to-earliest",
        "group reset-offsets GROUP -t jobs --to-earliest --execute -o json",
        "group delete-offsets GROUP -t jobs --dry-run",
        "group delete GROUP",
    ] {
        site.ok("group reset-offsets stopped -t jobs --to-offset 1 --execute");
        assert!(!warns(&command.replace("GROUP", "stopped")), "{command}");
        site.until(|| {
            Application::connect(&site).commit(&site, 50);
            warns(&command.replace("GROUP", "flink")).then_some(())
        });
    }
}

#[test]
fn all_views_agree_on_a_share_group() {
    let site = site();
    site.ok("config alter group queue --set share.auto.offset.reset=earliest --set share.delivery.count.limit=2");
    let mut consumer = Application::connect(&site);
    consumer.process(&site, 2, ACCEPT);
    all_views_show(&site, "queue", 2, 198);
    site.until(|| {
        consumer.join(&site);
        site.find("groups_behind", "queue")
    });
    consumer.process(&site, 198, ACCEPT);
    all_views_show(&site, "queue", 200, 0);

    site.produce("jobs", &"new\n".repeat(3));
    let age_ms = site.until(|| all_views_show(&site, "queue", 200, 3)["offsets"][0]["lag_ms"].as_i64());
    assert!(age_ms < 3 * 3_600_000, "the acknowledged records do not count");
    site.recovers_from("groups_behind");
    consumer.process(&site, 3, ACCEPT);
    assert!(!site.ok("topic trim jobs --all --yes").contains("queue"));
    assert_eq!(all_views_show(&site, "queue", 203, 0)["offsets"][0]["deleted_unread"], 0);

    site.produce("jobs", &"poison\n".repeat(20));
    consumer.process(&site, 2 * 20, RELEASE);
    assert_eq!(all_views_show(&site, "queue", 223, 0)["offsets"][0]["dropped_records"], 20);
    let described = site.problem("delivery_limit_reached", "20 records of jobs").follow("group describe");
    assert!(described.contains("20 records reached the delivery limit in jobs-0"), "{described}");
    site.until(|| site.log(1).find("records reached the delivery limit"));
    let console = Console::with(&["-b", &site.address(1)]);
    site.until(|| console.answered("/metrics").find("dropped_records{consumergroup=\"queue\",topic=\"jobs\"} 20\n"));
}

#[test]
fn a_share_group_shows_its_dead_letter_topic_and_what_is_wrong_with_it() {
    let site = site();
    site.ok("feature upgrade --yes");
    site.ok("config alter group queue --set share.auto.offset.reset=earliest");
    site.ok("config alter group queue --set errors.deadletterqueue.topic.name=dlq.jobs");
    let mut consumer = Application::connect(&site);
    consumer.process(&site, 1, ACCEPT);
    site.until(|| site.ok("group describe queue").find("dlq.jobs is unusable, because it does not exist"));

    site.create("dlq.jobs", "-p 1 --config errors.deadletterqueue.group.enable=true");
    site.until(|| site.ok("group describe queue").find("Failed records go to the dead-letter topic dlq.jobs."));
    consumer.process(&site, 2, REJECT);
    let group = all_views_show(&site, "queue", 3, 197);
    assert_eq!((&group["dead_letter_topic"], &group["dead_letter_fault"]), (&json!("dlq.jobs"), &Value::Null));
}
